//! The one interface through which rules read the state.
//!
//! It offers rows by key or by range, and the derived indexes. It hides slots and partitions, and
//! cannot change anything.

use crate::state::relation_index::{KeyIndexes, RelationIndex};
use crate::state::relations::live;
use crate::state::rows::{AuxiliaryRow, TokenRow, UserRow, WalletRow};
use crate::state::{BlockContext, State, partitions};
use kanjo_types::carry::OriginRecord;
use kanjo_types::crossing::ChannelRecord;
use kanjo_types::interbank::InterbankRecord;
use kanjo_types::membership::Membership;
use kanjo_types::protocol;
use kanjo_types::quota::QuotaRecord;
use kanjo_types::record::{AuxiliaryRecord, CoreTable, Record, RowKey, Table};
use kanjo_types::relation::RelationRecord;
use kanjo_types::row::relation_bounds;
use kanjo_types::{Address, Hash, RelationId, TokenId, UserId, WalletId};
use std::borrow::Cow;

/// The state as it was before the current transaction.
#[derive(Clone, Copy)]
pub(crate) struct Committed<'a>(pub(super) &'a State);

impl<'a> Committed<'a> {
    pub(crate) fn user(self, id: UserId) -> Option<&'a UserRow> {
        self.0.users.get(&id)
    }

    pub(crate) fn wallet(self, id: WalletId) -> Option<&'a WalletRow> {
        self.0.wallets.get(&id)
    }

    pub(crate) fn token(self, id: TokenId) -> Option<&'a TokenRow> {
        self.0.tokens.get(&id)
    }

    pub(crate) fn token_by_symbol(self, symbol: &str) -> Option<TokenId> {
        self.0.token_by_symbol(symbol)
    }

    /// Returns the hash of a wallet's state in a token, if it has one.
    pub(crate) fn state_hash(self, wallet: WalletId, token: TokenId) -> Option<Hash> {
        self.0.states.get(&(wallet, token)).map(|row| row.hash)
    }

    /// Returns the tokens in which a wallet has a state, in ascending order.
    pub(crate) fn tokens_of(self, wallet: WalletId) -> impl Iterator<Item = TokenId> {
        let states = self.0.states.range(&(wallet, TokenId(0)), &(wallet, TokenId(u32::MAX)));
        states.map(|row| row.token)
    }

    /// Returns a number that orders a wallet's tokens by when it first got each. A wallet's states
    /// share a partition and are never retired, so their slots are in that order.
    pub(crate) fn arrival(self, wallet: WalletId, token: TokenId) -> Option<u32> {
        let slot = |state: &State| state.states.slot_of(&(wallet, token));
        match &self.0.archive {
            Some(archive) => self.state_hash(wallet, token).and_then(|_| archive.current(slot)),
            None => slot(self.0),
        }
    }

    /// Returns whether the bank of `token` has set terms for another. Like a policy, its first
    /// terms take effect from the next transaction.
    pub(crate) fn is_deposit_token(self, token: TokenId) -> bool {
        !self.is_empty(Table::InterbankAgreements) && self.terms_of(token).next().is_some()
    }

    /// Returns whether the totals of a token are kept from the public in `block`. Those of a bank
    /// would show each payment to another bank.
    pub(crate) fn hides_totals(self, token: TokenId, block: BlockContext) -> bool {
        self.is_deposit_token(token) && self.protocol(block) >= protocol::SECOND
    }

    /// Returns the terms that the bank of `token` has set for others, in order of their tokens.
    pub(crate) fn terms_of(self, token: TokenId) -> impl Iterator<Item = &'a InterbankRecord> {
        let (first, last) = RowKey::range_of_token(token);
        let rows = self.range(Table::InterbankAgreements, first, last);
        rows.filter_map(|row| InterbankRecord::from_record(&row.record))
    }

    fn channels_in(
        self,
        (first, last): (RowKey, RowKey),
    ) -> impl Iterator<Item = &'a ChannelRecord> {
        let range = || self.range(Table::Channels, first, last);
        let rows = (!self.is_empty(Table::Channels)).then(range).into_iter().flatten();
        rows.filter_map(|row| ChannelRecord::from_record(&row.record))
    }

    pub(crate) fn channels_of(self, token: TokenId) -> impl Iterator<Item = &'a ChannelRecord> {
        self.channels_in(RowKey::range_of_token(token))
    }

    /// Returns all channels, in order of token.
    pub(crate) fn channels(self) -> impl Iterator<Item = &'a ChannelRecord> {
        self.channels_in(RowKey::all_channels())
    }

    /// Returns whether the guardians of `user` have approved a recovery that is still open.
    pub(crate) fn has_waiting_recovery(self, user: UserId) -> bool {
        self.0.indexes.has_waiting_recovery(user)
    }

    /// Returns a row of an auxiliary table.
    pub(crate) fn row(self, table: Table, key: RowKey) -> Option<&'a AuxiliaryRow> {
        self.0.auxiliary(table).get(&key)
    }

    pub(crate) fn get<R: AuxiliaryRecord>(self, key: RowKey) -> Option<&'a R> {
        self.record(R::TABLE, key).and_then(R::from_record)
    }

    pub(crate) fn record(self, table: Table, key: RowKey) -> Option<&'a Record> {
        self.row(table, key).map(|row| &row.record)
    }

    /// Returns the hash of a row of an auxiliary table, or zero if there is none.
    pub(crate) fn auxiliary_hash(self, table: Table, key: RowKey) -> Hash {
        self.row(table, key).map_or(Hash::ZERO, |row| row.hash)
    }

    /// Returns the rows from `first` to `last` in key order. Both must be in one partition.
    pub(crate) fn range(
        self,
        table: Table,
        first: RowKey,
        last: RowKey,
    ) -> impl Iterator<Item = &'a AuxiliaryRow> {
        self.0.auxiliary(table).range(&first, &last)
    }

    /// Returns the heights at which the rows from `first` to `last` of any table were written.
    pub(crate) fn heights(
        self,
        table: Table,
        first: RowKey,
        last: RowKey,
    ) -> Box<dyn Iterator<Item = u64> + 'a> {
        match table.as_core() {
            Some(CoreTable::Users) => Box::new(self.0.users.heights(first, last)),
            Some(CoreTable::Wallets) => Box::new(self.0.wallets.heights(first, last)),
            Some(CoreTable::Tokens) => Box::new(self.0.tokens.heights(first, last)),
            Some(CoreTable::WalletStates) => Box::new(self.0.states.heights(first, last)),
            None => Box::new(self.0.auxiliary(table).heights(first, last)),
        }
    }

    /// Returns all rows of a table, whose size must be bounded.
    pub(crate) fn all(self, table: Table) -> impl Iterator<Item = &'a AuxiliaryRow> {
        partitions().flat_map(move |partition| self.0.auxiliary(table).rows(partition))
    }

    pub(crate) fn user_count(self) -> usize {
        self.0.users().len()
    }

    pub(crate) fn origin(self) -> Option<&'a OriginRecord> {
        (!self.is_empty(Table::Origins)).then(|| self.get(RowKey::origin()))?
    }

    pub(crate) fn count(self, table: Table) -> usize {
        self.0.auxiliary(table).len()
    }

    pub(crate) fn is_empty(self, table: Table) -> bool {
        self.0.auxiliary(table).is_empty()
    }

    /// Returns the keys of a payer's active and waiting schedules, in ascending order.
    pub(crate) fn schedules_of(self, payer: UserId) -> impl Iterator<Item = RowKey> {
        self.0.indexes.schedules_of(payer)
    }

    /// Returns the keys of a wallet's open holds in a token, newest first.
    pub(crate) fn holds_of(self, wallet: WalletId, token: TokenId) -> impl Iterator<Item = RowKey> {
        self.0.indexes.holds_of(wallet, token)
    }

    /// Returns a user's wallets that have a state in `token`, whose charter has limits per user.
    pub(crate) fn wallets_of(self, user: UserId, token: TokenId) -> impl Iterator<Item = WalletId> {
        // The index loses no entry, so the current one serves an earlier state too.
        let current = |state: &State| Vec::from_iter(state.indexes.wallets_of(user, token));
        let past = self.0.archive.as_ref().map_or_else(Vec::new, |it| it.current(current));
        let wallets = self.0.indexes.wallets_of(user, token).chain(past);
        wallets.filter(move |wallet| self.state_hash(*wallet, token).is_some())
    }

    /// Returns all tokens.
    pub(crate) fn tokens(self) -> impl Iterator<Item = &'a TokenRow> {
        partitions().flat_map(move |partition| self.0.tokens.rows(partition))
    }

    pub(crate) fn may_deploy(self, from: Address) -> bool {
        self.0.may_deploy(from)
    }

    pub(crate) fn storage(self, address: Address, slot: Hash) -> Hash {
        self.0.storage(address, slot)
    }

    pub(crate) fn relation_index(self) -> &'a RelationIndex {
        &self.0.relation_index
    }

    /// Returns the rows of a user table whose latest version is above `height`, oldest first.
    pub(crate) fn changed_above(
        self,
        table: RelationId,
        height: u64,
    ) -> impl Iterator<Item = RowKey> + 'a {
        self.0.indexes.changed_above(table, height)
    }

    pub(crate) fn key_indexes(self) -> &'a KeyIndexes {
        &self.0.key_indexes
    }

    pub(crate) fn membership(self) -> &'a Membership {
        &self.0.membership
    }

    pub(crate) fn recorded_quota(self, user: UserId) -> QuotaRecord {
        self.get(RowKey::user(user)).cloned().unwrap_or_else(|| QuotaRecord::unused(user))
    }

    /// Returns a relation as it was before this transaction, even if it was dropped, and its row.
    pub(crate) fn recorded_relation(
        self,
        relation: RelationId,
    ) -> Option<(&'a RelationRecord, &'a AuxiliaryRow)> {
        let row = self.0.auxiliary(Table::Relations).get(&RowKey::relation(relation))?;
        Some((RelationRecord::from_record(&row.record)?, row))
    }

    /// Returns a row as it was before this transaction, unless it was deleted.
    pub(crate) fn row_before(self, key: RowKey) -> Option<&'a AuxiliaryRow> {
        self.0.auxiliary(Table::Rows).get(&key).filter(|row| live(&row.record).is_some())
    }

    /// See [`State::rows_between`].
    pub(crate) fn rows_between(
        self,
        relation: RelationId,
        from: RowKey,
        to: RowKey,
    ) -> impl Iterator<Item = &'a AuxiliaryRow> {
        self.0.rows_between(relation, from, to)
    }

    /// Returns all recorded rows of a table in ascending order, including tombstones.
    pub(crate) fn rows_of(self, relation: RelationId) -> impl Iterator<Item = &'a AuxiliaryRow> {
        self.rows_between(relation, RowKey::MIN, RowKey::MAX)
    }

    /// Works like [`Committed::rows_between`] up to the table's end, without filling the cache.
    pub(crate) fn scan_relation(
        self,
        relation: RelationId,
        from: RowKey,
    ) -> impl Iterator<Item = Cow<'a, AuxiliaryRow>> {
        let (first, last) = relation_bounds(relation);
        self.0.auxiliary(Table::Rows).scan(from.max(first)).take_while(move |row| row.key <= last)
    }

    pub(crate) fn membership_changed(self, block: BlockContext) -> bool {
        self.0.membership.height >= block.height
    }

    /// Returns the protocol version whose rules apply in `block`. An activation earlier in the
    /// same block does not count yet.
    pub(crate) fn protocol(self, block: BlockContext) -> u8 {
        // Every payment asks, so the usual case must not touch a reference count.
        if self.membership_changed(block) {
            return self.0.membership_at(block.height).protocol;
        }
        self.0.membership.protocol
    }
}
