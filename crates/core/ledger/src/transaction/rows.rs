//! The rows as a transaction sees them: its own pending writes first, then the committed state.

use crate::state::table::Row as _;
use crate::transaction::cost::Cost;
use crate::transaction::write_set::{UserWrite, WalletWrite, WriteKey};
use crate::transaction::{OperationResult, Transaction};
use crate::work;
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::{Policy, TokenRules};
use kanjo_types::record::{AuxiliaryRecord, Record, RowKey, Table, TokenRecord};
use kanjo_types::zone::client::ClientRecord;
use kanjo_types::{
    Access, ActionId, Amount, ClientId, Hash, PaymentId, TokenId, TransactionId, UserId, WalletId,
};

/// How a new token is named and displayed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct TokenDescription<'a> {
    pub symbol: &'a str,
    pub name: &'a str,
    pub decimals: u8,
}

impl Transaction<'_> {
    pub(crate) fn user_known(&self, id: &UserId) -> bool {
        self.writes.users.position(id).is_some() || self.state.users().contains(id)
    }

    pub(crate) fn check_users_known(&self, users: &[UserId]) -> OperationResult {
        if users.iter().all(|user| self.user_known(user)) {
            Ok(())
        } else {
            Err(ResultCode::UnknownUser)
        }
    }

    pub(crate) fn sponsor_of(&self, id: &UserId) -> Option<UserId> {
        let write = self.writes.users.get(id).map(|write| write.sponsor);
        write.or_else(|| self.state.users().get(id).map(|row| row.sponsor))
    }

    /// Returns whether two users had the same keys before this transaction.
    pub(crate) fn have_same_keys(&self, one: UserId, other: UserId) -> bool {
        let [one, other] =
            [one, other].map(|id| self.state.users().get(&id).map(|row| &row.access));
        one.is_some() && one == other
    }

    /// Returns the transaction of the payment that an earlier operation has refunded, if it has.
    pub(crate) fn refunded_by(&self, operation: u32) -> Option<TransactionId> {
        let postings = &self.writes.postings;
        let first = postings.get(postings.partition_point(|it| it.operation < operation))?;
        match (first.operation == operation, first.kind, first.item) {
            (true, PostingKind::Refund, Some(Item::Payment(paid))) => Some(paid.transaction),
            _ => None,
        }
    }

    /// Returns the id of the next movement. Its fee comes after it.
    pub(crate) fn next_payment_id(&self) -> PaymentId {
        let posting = narrow(self.postings().len(), "the work budget bounds the postings");
        PaymentId { transaction: self.id(), posting }
    }

    /// Returns whether this ledger has an action. That of a freeze is never retired.
    pub(crate) fn has_action(&self, id: ActionId) -> bool {
        self.auxiliary_record(Table::Actions, RowKey::item(id.0)).is_some()
    }

    /// Stages a new version of a user.
    pub(crate) fn stage_user(&mut self, user: UserId, write: UserWrite) {
        if let Some(existing) = self.writes.users.get_mut(&user) {
            *existing = write;
        } else {
            self.writes.users.push(user, write);
            self.writes.order.push(WriteKey::User(user));
        }
    }

    /// Returns the owner of a wallet, including this transaction's pending writes. Writes nothing.
    pub(crate) fn owner_of(&self, wallet: WalletId) -> Option<UserId> {
        let write = self.writes.wallets.get(&wallet).map(|write| write.owner);
        let resolved = || self.writes.resolved_wallets.get(&wallet).map(|it| it.owner);
        write.or_else(resolved).or_else(|| self.committed().wallet(wallet).map(|row| row.owner))
    }

    /// Stages a wallet that does not exist yet.
    pub(crate) fn stage_wallet(&mut self, id: WalletId, write: WalletWrite) {
        self.writes.wallets.push(id, write);
        self.writes.order.push(WriteKey::Wallet(id));
    }

    /// Returns the latest record of a token, including this transaction's pending writes.
    pub(crate) fn token_record(&self, token: TokenId) -> Option<&TokenRecord> {
        if !self.writes.tokens.is_empty()
            && let Some(write) = self.writes.tokens.get(&token)
        {
            return Some(write);
        }
        self.committed().token(token).map(|row| &row.record)
    }

    /// Returns the token record whose policy applies to this transaction. A policy change takes
    /// effect only from the next transaction, so that records always refer to the policy under
    /// which they were created.
    pub(super) fn policy_record(&self, token: TokenId) -> Option<&TokenRecord> {
        let recorded = self.committed().token(token).map(|row| &row.record);
        recorded.or_else(|| self.writes.tokens.get(&token))
    }

    /// Returns the policy in force at `time_ms`, or `None` if the token is unknown or has no rules.
    pub(crate) fn policy(&self, token: TokenId, time_ms: u64) -> Option<&Policy> {
        let rules = self.policy_record(token)?.rules.as_deref();
        rules.map(|rules| rules.at(time_ms))
    }

    /// Stages a token under the next id, and returns that id. The caller must check authorization.
    pub(crate) fn stage_new_token(
        &mut self,
        TokenDescription { symbol, name, decimals }: TokenDescription<'_>,
        issuer: UserId,
        policy: &Policy,
    ) -> Result<TokenId, ResultCode> {
        let taken = self.state.token_by_symbol(symbol).is_some()
            || self.writes.new_symbols.contains(symbol);
        if taken {
            return Err(ResultCode::SymbolTaken);
        }
        let number = u32::try_from(self.state.tokens().len() + self.writes.new_symbols.len() + 1);
        let id = number.ok().filter(|number| *number < u32::MAX).map(TokenId);
        let id = id.ok_or(ResultCode::TokensExhausted)?;
        let record = TokenRecord {
            id,
            version: 1,
            symbol: symbol.to_owned(),
            name: name.to_owned(),
            decimals,
            issuer,
            issued: Amount::ZERO,
            redeemed: Amount::ZERO,
            rules: TokenRules::new(policy),
            previous: Hash::ZERO,
            transaction: Hash::ZERO,
            issuer_record: Hash::ZERO,
        };
        self.writes.tokens.push(id, record);
        self.writes.new_symbols.insert(symbol.to_owned());
        self.writes.order.push(WriteKey::Token(id));
        Ok(id)
    }

    /// Returns the latest version of an auxiliary row. Its type determines the table.
    pub(crate) fn get<R: AuxiliaryRecord>(&self, key: RowKey) -> Option<&R> {
        self.auxiliary_record(R::TABLE, key).and_then(R::from_record)
    }

    /// Like [`Transaction::get`], for a table that is known only at run time.
    pub(crate) fn auxiliary_record(&self, table: Table, key: RowKey) -> Option<&Record> {
        if !self.writes.auxiliary.is_empty()
            && let Some(write) = self.writes.auxiliary.get(&(table, key))
        {
            return Some(write);
        }
        self.committed().record(table, key)
    }

    pub(crate) fn may_have_rows(&self, table: Table) -> bool {
        !self.committed().is_empty(table) || !self.writes.auxiliary.is_empty()
    }

    /// Stages a new version of an auxiliary row, and charges its weight, work and quotas.
    pub(crate) fn put(&mut self, record: impl Into<Record>) {
        let record = record.into();
        let (table, key) = guaranteed(record.table_and_key(), "a rule puts only rows of tables");
        self.put_at(table, key, record);
    }

    /// Works like [`Transaction::put`], for a record whose key is known.
    pub(crate) fn put_at(&mut self, table: Table, key: RowKey, record: Record) {
        let cost = Cost::of(&record);
        self.writes.weight = self.writes.weight.saturating_add(cost.weight);
        self.work().add(work::of_record(cost.bytes));
        self.account_for(table, key, &record, &cost);
        self.stage_version(table, key, record);
    }

    /// Stages a new version of an auxiliary row free of charge. Sets its version number and the
    /// link to the previous version; the link to the transaction is set on commit.
    pub(super) fn stage_version(&mut self, table: Table, key: RowKey, mut record: Record) {
        let old = self.committed().row(table, key);
        let version = old.map_or(0, |row| row.record.version()) + 1;
        let previous = old.map_or(Hash::ZERO, |row| row.hash());
        if let Some(links) = record.links_mut() {
            *links = kanjo_types::record::auxiliary::Links {
                version,
                previous,
                transaction: Hash::ZERO,
            };
        }
        if let Some(existing) = self.writes.auxiliary.get_mut(&(table, key)) {
            *existing = record;
        } else {
            self.writes.auxiliary.push((table, key), record);
            self.writes.order.push(WriteKey::Auxiliary(table, key));
        }
    }

    /// Returns whether this transaction has written an auxiliary row.
    pub(crate) fn is_staged(&self, row: (Table, RowKey)) -> bool {
        self.writes.auxiliary.position(&row).is_some()
    }

    /// Returns the auxiliary rows that this transaction has written, in order of first write.
    pub(crate) fn staged(&self) -> impl Iterator<Item = &((Table, RowKey), Record)> {
        self.writes.auxiliary.iter()
    }

    /// Returns a zone's client if this transaction has already written it. Its size is fixed and it
    /// holds no quota, so further changes need no accounting.
    pub(crate) fn staged_client(&mut self, id: ClientId) -> Option<&mut ClientRecord> {
        match self.writes.auxiliary.get_mut(&(Table::ZoneClients, RowKey::item(id.0)))? {
            Record::ZoneClient(client) => Some(client),
            _ => None,
        }
    }

    /// Returns the tokens that this transaction has written.
    pub(crate) fn staged_tokens(&self) -> impl Iterator<Item = &(TokenId, TokenRecord)> {
        self.writes.tokens.iter()
    }

    /// Returns the keys of the wallet states that this transaction has written.
    pub(crate) fn staged_states(&self) -> impl Iterator<Item = (WalletId, TokenId)> {
        self.writes.states.iter().map(|(key, _)| *key)
    }

    /// Returns the latest keys of a user.
    pub(crate) fn keys_of(&self, user: UserId) -> Option<&Access> {
        let write = self.writes.users.get(&user).map(|write| &write.access);
        write.or_else(|| self.committed().user(user).map(|row| &row.access))
    }
}
