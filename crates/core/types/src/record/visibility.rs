//! The vocabulary in which tables and operations declare who may read them, and the longer rules.
//!
//! The declarations apply to clients that read only their own data. `kanjo-auth` evaluates them,
//! and adds the wider scopes and the grants of user tables.

use super::Table;
use super::auxiliary::{ActionRecord, ActionStatus};
use crate::id::{ClientId, NettingId, TokenId, UserId, WalletId};
use crate::money::{AdminAction, FreezeTarget, Leg, Role, Scope};
use crate::zone::order::Payee;
use crate::zone::packet::{PacketReceipt, PacketRecord};
use crate::zone::payload::ZonePayload;

/// The users and zones for which a client reads, as the current state describes them.
pub trait Audience {
    /// Returns whether `user` is one of the users.
    fn is(&self, user: UserId) -> bool;

    /// Returns whether any of `users` is one of the users.
    fn is_any<'a>(&self, users: impl IntoIterator<Item = &'a UserId>) -> bool {
        users.into_iter().any(|user| self.is(*user))
    }

    /// Returns whether one of the users owns `wallet`.
    fn owns(&self, wallet: WalletId) -> bool;

    /// Returns whether an authority record grants `role` to one of the users.
    fn holds(&self, scope: Scope, role: Role) -> bool;

    /// Returns whether one of the users is a member of `netting`. Members read its whole bulletin
    /// board, on which amounts are commitments.
    fn is_member(&self, netting: NettingId) -> bool;

    /// Returns whether one of the users mirrors `user` of the zone that `token` comes from.
    fn is_mirror_of(&self, token: TokenId, user: UserId) -> bool;

    /// Returns whether the client may read the rows that belong to a zone.
    fn reads_zone(&self, client: ClientId) -> bool;

    /// Returns whether the client may read the item of `table` that has this id.
    fn reads_item(&self, table: Table, id: [u8; 16]) -> bool;
}

/// Who may look up a key or a range of keys, and so learn the history of its rows or that there are
/// none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyVisibility {
    /// Everyone.
    Public,
    /// For a single key, whoever may read the current version of its row. This reveals the least.
    Content,
    /// The user with whose id the key starts.
    User,
    /// As [`Self::User`] or [`Self::Content`].
    UserOrContent,
    /// The owner of the wallet with whose id the key starts.
    Wallet,
    /// As [`Self::Wallet`], and for a single balance also the readers of the zone that it is bound
    /// to.
    WalletOrZone,
    /// As [`Self::User`], [`Self::Wallet`] or [`Self::Content`].
    OwnerOrContent,
    /// For a single key, the user with whose id it ends. Nothing else counts, so that the key of an
    /// external id does not reveal whose id it is.
    Namespace,
    /// The readers of the zone with whose id the key starts. The parties to a packet get no right
    /// to its slot, whose earlier versions are other users' packets.
    Zone,
    /// The owner, and the readers of the zone, in the key of a binding.
    Binding,
    /// Whoever may select from the user table. This also restricts clients that read all built-in
    /// tables.
    Grants,
}

impl FreezeTarget {
    pub(super) fn concerns(self, who: &impl Audience) -> bool {
        match self {
            Self::Wallet(wallet) => who.owns(wallet),
            Self::User(user) => who.is(user),
            Self::Token => false,
        }
    }
}

impl Leg {
    pub(crate) fn concerns(&self, who: &impl Audience) -> bool {
        who.owns(self.from) || who.owns(self.to)
    }
}

impl ActionRecord {
    /// Returns whether `who` decides on the action, or may know of it. An action against a wallet
    /// has the reason, so its target sees only the effect. A user must see a recovery to veto it.
    pub(super) fn concerns(&self, who: &impl Audience) -> bool {
        let is_affected = match self.action {
            AdminAction::Recover { user, .. } | AdminAction::SetGuardians { user, .. } => {
                who.is(user)
            }
            _ if self.status != ActionStatus::Done => false,
            AdminAction::Issue { to: wallet, .. } | AdminAction::Redeem { from: wallet, .. } => {
                who.owns(wallet)
            }
            AdminAction::Freeze { .. }
            | AdminAction::Unfreeze { .. }
            | AdminAction::Seize { .. }
            | AdminAction::SetTerms { .. }
            | AdminAction::Reverse { .. }
            | AdminAction::Book { .. }
            | AdminAction::Reinstate { .. }
            | AdminAction::CancelClaim { .. }
            | AdminAction::SetPolicy { .. }
            | AdminAction::SetRole { .. }
            | AdminAction::ClosePeriod { .. }
            | AdminAction::Audit { .. } => false,
        };
        let holds = |role: &Role| who.holds(self.action.scope(), *role);
        is_affected
            || who.is(self.maker)
            || who.is_any(&self.approved_by)
            || who.holds(self.action.scope(), self.action.role())
            || self.action.affected_roles().iter().any(holds)
            || self.action.further_roles().iter().any(holds)
            || self.action.consenting_wallet().is_some_and(|wallet| who.owns(wallet))
    }
}

impl PacketRecord {
    /// Returns whether `who` pays or receives money or goods in an order of this ledger.
    pub(super) fn concerns(&self, who: &impl Audience) -> bool {
        self.reservation().is_some_and(|held| {
            who.is(held.payer)
                || who.is_any(&held.payee)
                || held.goods.iter().any(|it| it.leg.concerns(who))
        })
    }
}

impl PacketReceipt {
    /// Returns whether `who` is the payer or the payee of an order from a business zone.
    pub(super) fn concerns(&self, who: &impl Audience) -> bool {
        let Some(ZonePayload::Order(order)) = ZonePayload::decode(&self.packet.payload) else {
            return false;
        };
        who.is(order.payer)
            || match order.payee {
                Payee::User(user) => who.is(user),
                Payee::Wallet(wallet) => who.owns(wallet),
            }
    }
}
