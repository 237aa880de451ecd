//! Commit of a successful transaction: turns its write set into new record versions.

use crate::state::rows::{WalletRow, WalletSummary};
use crate::state::table::Row as _;
use crate::state::{BlockContext, State};
use crate::transaction::money::balance::{PreviousState, StateWrite};
use crate::transaction::relations::LinkTarget;
use crate::transaction::retirement::SlotChooser;
use crate::transaction::write_set::{WriteKey, WriteSet};
use bytes::Bytes;
use kanjo_types::fast_path::FastPath;
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Posting, hash_journals};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{
    Record, RowKey, SpentState, StateExtra, Table, TransactionRecord, UserRecord, WalletRecord,
    WalletStateRecord,
};
use kanjo_types::row::RowRecord;
use kanjo_types::stored::{Entry, ImpliedKeys, Location, Row, hash_rows, spent_states};
use kanjo_types::transaction::carried;
use kanjo_types::{Hash, Operation, TokenId, TransactionId, UserId, WalletId, protocol};

/// For each written wallet state, whether it is the next one that the operations name.
type NamedRows = smallvec::SmallVec<[bool; 2]>;

/// The parts of a user or system transaction that are needed to record it.
pub(crate) struct TransactionParts<'a> {
    pub raw: &'a Bytes,
    pub id: TransactionId,
    pub witness: Hash,
    pub author_record: Hash,
    pub operations: &'a [Operation],
}

impl<'a> TransactionParts<'a> {
    /// Builds the transaction record.
    pub(crate) fn record(
        &self,
        block: BlockContext,
        position: u32,
        spent: Vec<SpentState>,
    ) -> TransactionRecord {
        TransactionRecord {
            id: self.id,
            witness: self.witness,
            height: block.height,
            position,
            time_ms: block.time_ms,
            author_record: self.author_record,
            spent,
        }
    }
}

/// Converts a failure into the result code and the index of the failed operation.
pub(crate) fn result_of(failure: Option<(ResultCode, u32)>) -> (ResultCode, Option<u32>) {
    failure.map_or((ResultCode::Ok, None), |(code, number)| (code, Some(number)))
}

impl State {
    /// Returns whether the transactions of `block` [blind](SpentState::blind) what they spend.
    pub(crate) fn blinds_spent_states(&self, block: BlockContext) -> bool {
        self.committed().protocol(block) >= protocol::SECOND
    }

    /// Builds the transaction's entry and, if it succeeded, commits the write set.
    pub(crate) fn conclude(
        &mut self,
        write_set: &WriteSet,
        block: BlockContext,
        position: u32,
        parts: &TransactionParts<'_>,
        failure: Option<(ResultCode, u32)>,
    ) -> Entry {
        let (spent, named) =
            if failure.is_none() { write_set.spent(parts.operations) } else { Default::default() };
        let mut record = parts.record(block, position, spent);
        let carried = carried(parts.operations).filter(|_| failure.is_none());
        record.time_ms = carried.map_or(record.time_ms, |it| it.time_ms);
        if self.blinds_spent_states(block) {
            record.spent.iter_mut().for_each(SpentState::blind);
        }
        let hash = record.hash();
        self.executed_height = block.height;
        if failure.is_some() && write_set.survives_failure {
            assert!(write_set.postings.is_empty(), "a failed transaction moves no money");
        }
        let (rows, stored_postings) = if failure.is_none() || write_set.survives_failure {
            let stored = if carried.is_some() { Vec::new() } else { write_set.stored_postings() };
            (self.commit(write_set, &record, hash, &named), stored)
        } else {
            Default::default()
        };
        let (result, failed_operation) = result_of(failure);
        Entry {
            raw: parts.raw.clone(),
            record,
            hash,
            result,
            failed_operation,
            rows,
            stored_postings,
        }
    }

    /// Creates the new record versions and installs them in the tables. `named` indicates, for each
    /// written wallet state, whether it is the next one that the operations name.
    fn commit(
        &mut self,
        write_set: &WriteSet,
        record: &TransactionRecord,
        transaction: Hash,
        named: &[bool],
    ) -> Vec<Row> {
        write_set.assert_postings_explain_states();
        let at = Location { height: record.height, position: record.position };
        let count = write_set.order.len() + write_set.states.iter().count();
        let mut rows = Vec::with_capacity(count);
        let slot_chooser = SlotChooser::new(write_set, record.time_ms);
        // Each row is installed before the next is built, because a row contains the hashes of
        // those that it refers to: a new wallet, that of an owner created just before it.
        for written in &write_set.order {
            let version = match written {
                WriteKey::User(id) => self.user_row(*id, write_set, transaction),
                WriteKey::Wallet(id) => self.wallet_row(*id, write_set, transaction),
                WriteKey::Token(id) => self.token_row(*id, write_set, transaction),
                WriteKey::Auxiliary(table, key) => {
                    self.auxiliary_row(*table, *key, write_set, transaction, &slot_chooser)
                }
            };
            let row = guaranteed(version, "a pending write and the rows that it names exist");
            self.install(&row, at, record.time_ms);
            rows.push(row);
        }
        let others = rows.len();
        rows.extend(self.state_rows(write_set, transaction, named));
        // The wallet states of one transaction do not refer to each other, so they can be hashed
        // together.
        let (_, states) = rows.split_at_mut(others);
        hash_journals(record, &write_set.postings, states);
        hash_rows(states);
        states.iter().for_each(|row| self.install(row, at, record.time_ms));
        assert_eq!(rows.len(), count, "every pending write produced a version");
        self.add_fees(&write_set.fees);
        self.add_to_outbox(record, &write_set.postings, &write_set.outgoing);
        rows
    }

    /// Builds the rows of a [payment](crate::admission::Payment), without their hashes and their
    /// links to the transaction.
    pub(crate) fn payment_rows(&self, write_set: &WriteSet, named: &[bool]) -> Vec<Row> {
        write_set.assert_postings_explain_states();
        let mut rows = Vec::with_capacity(write_set.order.len() + named.len());
        let external_ids =
            write_set.auxiliary.iter().filter(|(key, _)| key.0 == Table::ExternalIds);
        rows.extend(external_ids.map(|(_, record)| Row {
            record: record.clone(),
            hash: Hash::ZERO,
            previous_at: Location::default(),
            implied: false,
            retired: None,
        }));
        let crosses = write_set.postings.first().is_some_and(|it| it.to.ledger().is_some());
        let parties: &[bool] = if crosses { &[true] } else { &[true, true] };
        let is_expected = rows.len() == write_set.order.len()
            && matches!(
                (named.strip_prefix(parties), &write_set.fees[..]),
                (Some([]), []) | (Some([false]), [_])
            )
            && write_set.postings.len() == 1 + write_set.fees.len();
        assert!(is_expected, "a payment writes its balances, its fee and its external id at most");
        rows.extend(self.state_rows(write_set, Hash::ZERO, named));
        rows
    }

    /// Builds the next versions of the written wallet states, without their hashes.
    fn state_rows(
        &self,
        write_set: &WriteSet,
        transaction: Hash,
        named: &[bool],
    ) -> impl Iterator<Item = Row> {
        write_set.states.iter().zip(named).map(move |((key, write), named)| {
            let wallet = write_set.resolved_wallets.get(&key.0).copied();
            self.state_row(*key, write, wallet, transaction, *named)
        })
    }

    /// Builds the next version of a wallet state, without its hash and that of its journal.
    fn state_row(
        &self,
        (wallet, token): (WalletId, TokenId),
        write: &StateWrite,
        resolved: Option<WalletSummary>,
        transaction: Hash,
        named: bool,
    ) -> Row {
        let resolved = resolved.or_else(|| self.wallets().get(&wallet).map(WalletRow::summary));
        let resolved = guaranteed(resolved, "the wallet of a written state exists");
        let before = write.before;
        let record = Record::WalletState(WalletStateRecord {
            wallet,
            token,
            version: before.map_or(0, |before| before.version) + 1,
            balance: write.balance(),
            extra: write.extra().canonical(),
            previous: before.map_or(Hash::ZERO, |before| before.hash),
            transaction,
            wallet_record: resolved.hash,
            journal: Hash::ZERO,
        });
        let previous_at = before.map_or_else(Location::default, |before| before.at);
        Row { hash: Hash::ZERO, record, previous_at, implied: named, retired: None }
    }

    fn user_row(&self, id: UserId, write_set: &WriteSet, transaction: Hash) -> Option<Row> {
        let write = write_set.users.get(&id)?;
        let old = self.users().get(&id);
        let record = Record::User(UserRecord {
            id,
            version: old.map_or(0, |row| row.version) + 1,
            access: write.access.clone(),
            sponsor: write.sponsor,
            previous: old.map_or(Hash::ZERO, |row| row.hash),
            transaction,
        });
        let previous_at = old.map_or_else(Location::default, |row| row.at.into());
        Some(Row::new(record, previous_at))
    }

    fn wallet_row(&self, id: WalletId, write_set: &WriteSet, transaction: Hash) -> Option<Row> {
        let write = write_set.wallets.get(&id)?;
        let owner = self.users().get(&write.owner)?;
        let record = Record::Wallet(WalletRecord {
            id,
            version: 1,
            owner: write.owner,
            number: write.number,
            previous: Hash::ZERO,
            transaction,
            owner_record: owner.hash(),
        });
        Some(Row::new(record, Location::default()))
    }

    fn token_row(&self, id: TokenId, write_set: &WriteSet, transaction: Hash) -> Option<Row> {
        let mut record = write_set.tokens.get(&id)?.clone();
        let issuer = self.users().get(&record.issuer)?;
        record.transaction = transaction;
        record.issuer_record = issuer.hash();
        let old = self.tokens().get(&id);
        let previous_at = old.map_or_else(Location::default, |row| row.at.into());
        Some(Row::new(Record::Token(record.into()), previous_at))
    }

    fn auxiliary_row(
        &self,
        table: Table,
        key: RowKey,
        write_set: &WriteSet,
        transaction: Hash,
        slot_chooser: &SlotChooser<'_>,
    ) -> Option<Row> {
        let mut record = write_set.auxiliary.get(&(table, key))?.clone();
        record.links_mut()?.transaction = transaction;
        // A version that repeats an earlier one brings its links along.
        if let Record::Row(row) = &mut record
            && row.references.is_empty()
        {
            row.references = self.references(row, write_set);
        }
        let old = self.auxiliary(table).get(&key);
        let previous_at = old.map_or_else(Location::default, |row| row.location());
        let retired = if old.is_none() { slot_chooser.choose(self, table, key) } else { None };
        Some(Row { retired: retired.map(Box::new), ..Row::new(record, previous_at) })
    }

    /// Returns the hash links of a written row, whose targets must already be installed.
    pub(crate) fn references(&self, row: &RowRecord, writes: &WriteSet) -> Vec<Hash> {
        let relation =
            self.committed().auxiliary_hash(Table::Relations, RowKey::relation(row.relation));
        let links = writes.relations.links.get(&row.key).into_iter().flatten();
        let hash_of = |link: &LinkTarget| match link {
            LinkTarget::Null => None,
            LinkTarget::User(user) => self.users().get(user).map(|row| row.hash()),
            LinkTarget::Wallet(wallet) => self.wallets().get(wallet).map(|row| row.hash()),
            LinkTarget::Token(token) => self.tokens().get(token).map(|row| row.hash()),
            LinkTarget::Auxiliary(table, key) => {
                Some(self.committed().auxiliary_hash(*table, *key))
            }
        };
        let targets = links.map(|link| hash_of(link).unwrap_or(Hash::ZERO));
        std::iter::once(relation).chain(targets).collect()
    }
}

impl WriteSet {
    /// Moves the postings to the end of `all`.
    pub(crate) fn drain_postings(&mut self, all: &mut Vec<Posting>) {
        all.append(&mut self.postings);
    }

    /// Returns the spent states and, for each written state, whether it is the next one that the
    /// operations name.
    pub(crate) fn spent(&self, operations: &[Operation]) -> (Vec<SpentState>, NamedRows) {
        if FastPath::SimpleTransfers.enter()
            && let Some(plain) = self.spent_by_single_transfer(operations)
        {
            return plain;
        }
        let mut walk = ImpliedKeys::new(operations);
        let writes = || self.states.iter();
        let named: NamedRows = writes().map(|(key, _)| walk.is_next(*key)).collect();
        let kept = writes()
            .zip(&named)
            .map(|((key, write), named)| (*key, *named && write.extra().canonical().is_none()));
        let spent_of = |key| {
            let before = self.states.get(&key)?.before?;
            Some(SpentState { state: before.hash, transaction: before.transaction })
        };
        let spent = spent_states(operations, kept).into_iter().filter_map(spent_of).collect();
        (spent, named)
    }

    /// Fast path of `spent` for a single transfer that touched only its two wallets. Builds no
    /// intermediate lists.
    pub(super) fn spent_by_single_transfer(
        &self,
        operations: &[Operation],
    ) -> Option<(Vec<SpentState>, NamedRows)> {
        let [Operation::Transfer { token, from, to, .. }] = operations else { return None };
        let mut writes = self.states.iter();
        let (payer, payee) = (writes.next()?, writes.next()?);
        let plain = writes.next().is_none()
            && payer.0 == (*from, *token)
            && payee.0 == (*to, *token)
            && *payer.1.extra() == StateExtra::default()
            && *payee.1.extra() == StateExtra::default();
        let spent_of = |before: PreviousState| SpentState {
            state: before.hash,
            transaction: before.transaction,
        };
        let spent = || payer.1.before.map(spent_of).into_iter().collect();
        plain.then(|| (spent(), smallvec::smallvec![true, true]))
    }
}
