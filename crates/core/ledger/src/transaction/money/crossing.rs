//! Money that leaves for another ledger. The payer's rules apply here, as to any movement, and the
//! payee's when it arrives.
//!
//! # Invariant
//! No payment changes what decides whether the next may leave, so crossings run in batches too.

use crate::state::outbox::Outgoing;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{OPERATION, ROW_SCANNED};
use kanjo_types::crossing::{ChannelRecord, IN_TRANSIT_MAX, Message, RouteRecord, RouteSubject};
use kanjo_types::journal::{Account, Posting};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::zone::client::{ClientRecord, ClientStatus};
use kanjo_types::{Amount, ClientId, TokenId, UserId, WalletId};

/// Who pays in a transaction that has made a payment to another ledger.
#[derive(Clone, Copy, Default)]
pub(crate) struct SolePayer {
    user: Option<UserId>,
    /// The number of postings that have been examined.
    examined: usize,
}

impl<'a> Transaction<'a> {
    /// Returns whether this ledger shares any token with another.
    pub(crate) fn has_channels(&self) -> bool {
        !self.committed().is_empty(Table::Channels)
    }

    /// Returns the other ledger that this transaction has named for a wallet that is not here.
    #[inline]
    pub(crate) fn located(&self, wallet: WalletId) -> Option<ClientId> {
        self.writes.located.get(&wallet).copied().filter(|_| self.owner_of(wallet).is_none())
    }

    /// Returns the route of a hold, schedule or payment whose other party, `wallet`, is not here.
    pub(crate) fn route_to(&self, wallet: WalletId, subject: RouteSubject) -> Option<&RouteRecord> {
        let is_remote = self.has_channels() && self.owner_of(wallet).is_none();
        is_remote.then(|| self.get(RowKey::route(subject)))?
    }

    /// Returns the channel to a token's home ledger, unless this ledger is its home.
    pub(crate) fn channel_home(&self, token: TokenId) -> Option<&'a ChannelRecord> {
        let channels = self.committed().channels_of(token);
        channels.take_while(|it| it.currency.home != self.chain()).find(|it| it.leads_home())
    }

    pub(crate) fn check_at_home(&self, token: TokenId) -> OperationResult {
        self.channel_home(token).map_or(Ok(()), |_| Err(ResultCode::NotHomeLedger))
    }

    /// Returns the account to which redeemed money goes.
    pub(crate) fn issuance_of(&self, token: TokenId) -> Account {
        let home = self.channel_home(token);
        home.map_or(Account::Issuance, |it| Account::Remote { ledger: it.client, wallet: None })
    }

    /// Returns the credit outstanding that the other ledgers have reported to a token's home.
    pub(super) fn credit_elsewhere(&self, token: TokenId) -> Amount {
        let reported = self.committed().channels_of(token).map(|it| it.credit.0);
        Amount(reported.fold(0, u128::saturating_add))
    }

    /// Checks that a user's keys do not follow those on another ledger.
    pub(crate) fn check_not_followed(&self, user: UserId) -> OperationResult {
        if !self.has_channels() {
            return Ok(());
        }
        self.work().add(ROW_SCANNED * self.committed().count(Table::Channels));
        let mut followed =
            self.committed().channels().filter(|it| it.leads_home()).flat_map(|it| &it.users);
        if followed.any(|it| it.id == user) { Err(ResultCode::NotHomeLedger) } else { Ok(()) }
    }

    /// Checks that a channel takes a payment of `amount`.
    pub(crate) fn check_channel(
        &self,
        token: TokenId,
        ledger: ClientId,
        amount: Amount,
    ) -> OperationResult {
        let channel = self.get::<ChannelRecord>(RowKey::channel(token, ledger));
        let channel = channel.ok_or(ResultCode::NoChannel)?;
        let client = self.get::<ClientRecord>(RowKey::item(ledger.0));
        let is_trusted = client.is_some_and(|it| it.status(self.time_ms()) == ClientStatus::Active);
        if channel.halt.is_some() || !is_trusted {
            return Err(ResultCode::ChannelHalted);
        }
        let is_full = channel.unacknowledged().0 >= IN_TRANSIT_MAX;
        if is_full || amount > channel.daily_limit { Err(ResultCode::ChannelLimit) } else { Ok(()) }
    }

    /// Checks that a movement may leave this ledger, if it does, or issue and redeem on it.
    #[inline]
    pub(super) fn check_ledgers(&mut self, movement: &Movement) -> OperationResult {
        let Posting { token, from, to, .. } = movement.posting;
        if from.changes_supply() || to.changes_supply() {
            self.check_at_home(token)?;
        }
        let Account::Remote { ledger, wallet } = to else { return Ok(()) };
        self.check_departure(movement, ledger, wallet)
    }

    fn check_departure(
        &mut self,
        movement: &Movement,
        ledger: ClientId,
        wallet: Option<WalletId>,
    ) -> OperationResult {
        self.work().add(OPERATION);
        // Whoever has that wallet here would be shown a payment that it did not get.
        let is_here = wallet.is_some_and(|it| self.owner_of(it).is_some());
        if !movement.reason.can_cross() || self.value_date.is_some() || is_here {
            return Err(ResultCode::OtherLedger);
        }
        // A thief must not keep the money because the channel is halted or full. It waits there.
        if movement.reason == MoveReason::Reversal {
            return Ok(());
        }
        self.check_channel(movement.posting.token, ledger, movement.posting.amount)?;
        if wallet.and(movement.posting.from.wallet()).is_some() {
            self.sole_payer.get_or_insert_default();
        }
        Ok(())
    }

    /// Checks that one user pays all of a transaction with a payment to another ledger. That may
    /// come back, and whoever had paid in exchange for it would have paid for nothing.
    #[inline]
    pub(crate) fn check_sole_payer(&mut self) -> OperationResult {
        let Some(SolePayer { mut user, examined }) = self.sole_payer else { return Ok(()) };
        for wallet in self.postings().iter().skip(examined).filter_map(|it| it.from.wallet()) {
            let owner = self.owner_of_actor(wallet);
            if *user.get_or_insert(owner) != owner {
                return Err(ResultCode::OtherLedger);
            }
        }
        self.sole_payer = Some(SolePayer { user, examined: self.postings().len() });
        Ok(())
    }

    /// Sends a message that is no credit. Those follow from the postings.
    pub(crate) fn send(&mut self, token: TokenId, client: ClientId, message: Message) {
        self.work().add(OPERATION);
        self.writes.outgoing.push(Outgoing { token, client, message });
    }
}
