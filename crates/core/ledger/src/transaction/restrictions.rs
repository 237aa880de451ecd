//! What can restrict a wallet: terms, freezes, suspension, revocation, closure, and being bound to
//! a zone.

use crate::state::State;
use crate::state::table::Row as _;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_types::bridge::BridgeRecord;
use kanjo_types::money::{Direction, FreezeTarget};
use kanjo_types::outcome::ResultCode;
use kanjo_types::quota::SuspensionRecord;
use kanjo_types::record::auxiliary::{
    ClosureRecord, Freeze, FreezeRecord, Links, RevocationRecord,
};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::zone::binding::{MirrorTokenRecord, is_zone_wallet_number};
use kanjo_types::{Amount, TokenId, UserId, WalletId, protocol};

/// The terms that the approver set for a wallet. The default applies if it set none.
#[derive(Clone, Copy, Default)]
pub(crate) struct Terms {
    pub approved: bool,
    pub class: u8,
    pub credit: Amount,
    pub floor: Amount,
}

impl Terms {
    /// Terms under which no debit lacks funds.
    pub(crate) const UNLIMITED: Self =
        Self { approved: false, class: 0, credit: Amount(u128::MAX), floor: Amount::ZERO };
}

impl Transaction<'_> {
    /// Returns the terms that the approver set for a wallet.
    pub(crate) fn terms(&self, wallet: WalletId, token: TokenId) -> Terms {
        match self.auxiliary_record(Table::Terms, RowKey::wallet_state(wallet, token)) {
            Some(Record::Terms(terms)) => Terms {
                approved: terms.approved,
                class: terms.class,
                credit: terms.credit,
                floor: terms.floor,
            },
            _ => Terms::default(),
        }
    }

    /// Returns whether a token can have freezes. The charter decides, because a policy that ends
    /// freezing lifts none.
    pub(crate) fn may_have_freezes(&self, token: TokenId) -> bool {
        let rules = self.policy_record(token).and_then(|record| record.rules.as_deref());
        rules.is_some_and(|rules| rules.charter.freezable)
    }

    /// Returns the payments that the freezes of `target` block now.
    pub(crate) fn blocked(&self, token: TokenId, target: FreezeTarget) -> Option<Direction> {
        let own = self.get::<FreezeRecord>(RowKey::freeze(token, target));
        let own = own.and_then(|it| it.blocked_at(self.time_ms()));
        let FreezeTarget::Wallet(wallet) = target else { return own };
        let inherited = self.inherited_freezes(token, wallet);
        inherited.map(|freeze| freeze.direction).chain(own).reduce(Direction::union)
    }

    /// Returns the freezes of the owner's wallet number 0 that were imposed before `wallet` was
    /// opened. They cover it too, or its owner could leave a freeze behind with a new wallet.
    fn inherited_freezes(&self, token: TokenId, wallet: WalletId) -> impl Iterator<Item = Freeze> {
        let applies = self.follows(protocol::SECOND) && self.may_have_rows(Table::Freezes);
        let main = applies.then(|| self.main_wallet_beside(wallet)).flatten();
        let key = main.map(|main| RowKey::freeze(token, FreezeTarget::Wallet(main)));
        let record = key.and_then(|key| self.get::<FreezeRecord>(key));
        record.into_iter().flat_map(|it| it.at(self.time_ms())).filter(move |freeze| {
            let imposed = self.committed().row(Table::Actions, RowKey::item(freeze.action.0));
            let opened = self.committed().wallet(wallet).map(|row| row.location());
            imposed.is_some_and(|imposed| opened.is_none_or(|it| it > imposed.location()))
        })
    }

    /// Returns the id of the owner's wallet number 0, unless that is `wallet`. It may not exist.
    pub(crate) fn main_wallet_beside(&self, wallet: WalletId) -> Option<WalletId> {
        let main = WalletId::derive(self.chain(), self.owner_of(wallet)?, 0);
        (main != wallet).then_some(main)
    }

    /// Returns a user's latest suspension or resumption, including pending writes.
    pub(crate) fn suspension(&self, user: UserId) -> Option<&SuspensionRecord> {
        self.get(RowKey::user(user))
    }

    pub(crate) fn is_suspended(&self, user: UserId) -> bool {
        self.suspension(user).is_some_and(|record| record.suspended)
    }

    /// Returns how often a user has revoked its standing authority, including pending writes.
    pub(crate) fn revocations(&self, user: UserId) -> u64 {
        self.get::<RevocationRecord>(RowKey::user(user)).map_or(0, |it| it.links.version)
    }

    /// Returns whether `user` has revoked its standing authority since a row was last written.
    /// Whatever the row says that the user has authorised is then void. A rule that writes such a
    /// row again must first remove that from it, or end the row.
    pub(crate) fn is_revoked(&self, user: UserId, row: (Table, RowKey)) -> bool {
        let revocation = (Table::Revocations, RowKey::user(user));
        let location = |(table, key)| Some(self.committed().row(table, key)?.location());
        self.may_have_rows(Table::Revocations)
            && !self.is_staged(row)
            && (self.is_staged(revocation) || location(revocation) > location(row))
    }

    /// Returns whether one transaction both changed an older row and revoked `user`'s authority.
    /// A change that came first could not know of the revocation, which still covers the row.
    pub(crate) fn was_revoked_with(&self, user: UserId, (table, key): (Table, RowKey)) -> bool {
        let revocation = self.committed().row(Table::Revocations, RowKey::user(user));
        revocation.is_some_and(|revocation| {
            let row = self.committed().row(table, key);
            row.is_some_and(|it| it.record.version() > 1 && it.location() == revocation.location())
        })
    }

    /// Like [`crate::State::is_closed`], including this transaction's pending writes.
    pub(crate) fn is_closed(&self, wallet: WalletId) -> bool {
        self.get::<ClosureRecord>(RowKey::wallet(wallet)).is_some_and(|it| it.closed)
    }

    pub(crate) fn stage_closure(&mut self, wallet: WalletId, closed: bool) {
        let (links, since_ms) = (Links::default(), self.time_ms());
        let record = ClosureRecord { wallet, links, closed, since_ms };
        self.put(record);
    }

    /// Opens a wallet again if it is closed.
    pub(crate) fn reopen(&mut self, wallet: WalletId) {
        if self.is_closed(wallet) {
            self.stage_closure(wallet, false);
        }
    }

    /// Checks that the wallets are open to ordinary payments in `token`: none is closed or a zone
    /// wallet, and the token is no mirror.
    pub(crate) fn check_open(&self, token: TokenId, wallets: &[WalletId]) -> OperationResult {
        self.check_not_zone_money(token, wallets)?;
        if self.writes.auxiliary.is_empty() && self.committed().is_empty(Table::Closures) {
            return Ok(());
        }
        let is_closed = |wallet: &WalletId| {
            self.current_state(*wallet, token).0 == Amount::ZERO && self.is_closed(*wallet)
        };
        if wallets.iter().any(is_closed) { Err(ResultCode::WalletClosed) } else { Ok(()) }
    }

    /// No transaction changes a bridge and does something else, so the committed rows suffice.
    fn any_bridge(&self, has: impl Fn(&BridgeRecord) -> bool) -> bool {
        self.work().add(ROW_SCANNED * self.committed().count(Table::Bridges));
        let mut rows = self.committed().all(Table::Bridges);
        rows.any(|row| matches!(&row.record, Record::Bridge(bridge) if has(bridge)))
    }

    /// Checks that a wallet is not the escrow of a bridge, whose funds back other people's money.
    pub(crate) fn check_not_escrow(&self, wallet: WalletId) -> OperationResult {
        let is_escrow = self.any_bridge(|bridge| bridge.escrow == wallet);
        if is_escrow { Err(ResultCode::EscrowWallet) } else { Ok(()) }
    }

    /// Returns whether a token is the guest of a bridge, which alone may change its supply.
    pub(crate) fn is_guest_token(&self, token: TokenId) -> bool {
        self.any_bridge(|bridge| bridge.guests.contains(&token))
    }

    pub(crate) fn mirror_token(&self, token: TokenId) -> Option<&MirrorTokenRecord> {
        self.get(RowKey::token(token))
    }

    /// Checks that the token is no mirror and none of the wallets is a zone wallet.
    pub(crate) fn check_not_zone_money(
        &self,
        token: TokenId,
        wallets: &[WalletId],
    ) -> OperationResult {
        if self.may_have_rows(Table::MirrorTokens) && self.mirror_token(token).is_some() {
            return Err(ResultCode::MirrorToken);
        }
        wallets.iter().try_for_each(|wallet| self.check_not_zone_wallet(*wallet))
    }

    pub(crate) fn check_not_zone_wallet(&self, wallet: WalletId) -> OperationResult {
        let is_zone_wallet = self.may_have_rows(Table::Bindings) && self.is_zone_wallet(wallet);
        if is_zone_wallet { Err(ResultCode::ZoneWallet) } else { Ok(()) }
    }

    /// The wallets of a transfer are already resolved, so for them this reads no row.
    pub(crate) fn is_zone_wallet(&self, wallet: WalletId) -> bool {
        if let Some(resolved) = self.writes.resolved_wallets.get(&wallet) {
            return resolved.is_zone_wallet;
        }
        match self.writes.wallets.get(&wallet) {
            Some(write) => is_zone_wallet_number(write.number),
            None => self.committed().wallet(wallet).is_some_and(|row| row.is_zone_wallet),
        }
    }
}

impl State {
    /// Returns the freezes that cover a wallet because it was opened while they were in force.
    #[must_use]
    pub fn inherited_freezes(&self, token: TokenId, wallet: WalletId) -> Vec<Freeze> {
        self.read_in(self.next_block(), |tx| tx.inherited_freezes(token, wallet).collect())
    }
}
