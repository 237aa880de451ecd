//! Batch execution: runs conflict-free simple transfers as a batch and hashes their records in SIMD
//! lanes.
//!
//! ```text
//!  transfer 1 ─▶ executed ─┐                 ┌▶ 4 hashes ─┐           ┌▶ rows installed
//!  transfer 2 ─▶ executed ─┼▶ records, links ┼▶ 4 hashes  ├─ batched ─┼▶ rows installed
//!  transfer 3 ─▶ executed ─┘                 └▶ 4 hashes ─┘           └▶ rows installed
//! ```
//! Each transfer is executed in order, like any other transaction. Because no two touch the same
//! wallet state, no record contains the hash of another transfer's record, so they can be hashed in
//! parallel. Hashing dominates the cost of executing a transfer.
//!
//! # Invariants
//! - The results equal those of calling [`Ledger::execute`] on the same transactions one by one.

use crate::admission::VerifiedTransaction;
use crate::execute::{Attempt, Ledger};
use crate::state::{BlockContext, State};
use crate::transaction::commit::{TransactionParts, result_of};
use crate::transaction::write_set::WriteSet;
use kanjo_types::Hash;
use kanjo_types::fast_path::FastPath;
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Posting, shared_hashes};
use kanjo_types::record::{Record, TransactionRecord};
use kanjo_types::stored::{Entry, Location};
use kanjo_types::transaction::RefusalError;
use smallvec::SmallVec;
use std::hint::black_box;

/// Maximum batch size. This many hashes fill the widest SIMD registers.
pub(super) const BATCH_MAX: usize = 16;

type Payments<'a> = SmallVec<[&'a VerifiedTransaction; BATCH_MAX]>;

/// Conflict-free transfers that are executed but not installed.
pub(super) struct TransferBatch {
    entries: Vec<Entry>,
    /// The posting of each successful transfer.
    postings: Vec<Posting>,
}

impl TransferBatch {
    pub(super) fn with_capacity(transfers: usize) -> Self {
        Self { entries: Vec::with_capacity(transfers), postings: Vec::with_capacity(transfers) }
    }

    /// Hashes the transaction records and journals, then the wallet states that link to them.
    pub(super) fn hash(&mut self) {
        let Self { entries, postings, .. } = self;
        let paid = entries.iter().filter(|entry| entry.result.is_ok());
        assert_eq!(paid.clone().count(), postings.len(), "a successful transfer has one posting");
        let journals = shared_hashes(paid.map(|entry| &entry.record).zip(&*postings));
        let paid = entries.iter_mut().filter(|entry| entry.result.is_ok());
        for (entry, journal) in paid.zip(journals) {
            entry.rows.iter_mut().for_each(|row| row.set_journal(journal));
        }
        let hashes = TransactionRecord::hashes(entries.iter().map(|entry| &entry.record));
        for (entry, hash) in entries.iter_mut().zip(hashes) {
            entry.hash = hash;
            for row in &mut entry.rows {
                if let Record::WalletState(state) = &mut row.record {
                    state.transaction = hash;
                }
            }
        }
        let rows = entries.iter().flat_map(|entry| &entry.rows);
        let hashes = Record::hashes(rows.map(|row| &row.record));
        let rows = entries.iter_mut().flat_map(|entry| &mut entry.rows);
        rows.zip(hashes).for_each(|(row, hash)| row.hash = hash);
    }
}

impl Ledger {
    /// Executes the longest prefix of `transactions`, up to the batch size, that consists of simple
    /// transfers between distinct wallets. It ends early if the block becomes full, and after
    /// a failure, whose charge decides whether the next one can be recorded.
    ///
    /// Returns the result of [`Ledger::execute`] for each. Positions are assigned from `position`
    /// onwards, skipping refused transactions. Returns an empty list if the first transaction must
    /// be executed alone.
    pub fn execute_batch<'a>(
        &mut self,
        block: BlockContext,
        position: u32,
        mut transactions: impl Iterator<Item = &'a VerifiedTransaction>,
    ) -> Vec<Result<Entry, RefusalError>> {
        self.execute_batch_dyn(block, position, &mut transactions)
    }

    /// Not generic, so that it is compiled once, with this crate's optimisation level.
    fn execute_batch_dyn(
        &mut self,
        block: BlockContext,
        position: u32,
        transactions: &mut dyn Iterator<Item = &VerifiedTransaction>,
    ) -> Vec<Result<Entry, RefusalError>> {
        let transfers = self.conflict_free_transfers(transactions);
        if transfers.len() < 2 || !FastPath::SimpleTransfers.enter() {
            return Vec::new();
        }
        let mut batch = TransferBatch::with_capacity(transfers.len());
        let mut admissions = SmallVec::<[_; BATCH_MAX]>::new();
        let (mut next, mut failed_author) = (position, None);
        for transaction in transfers {
            if self.is_block_full() || failed_author.is_some() {
                break;
            }
            admissions.push(self.attempt(block, next, transaction, None).map(|attempt| {
                self.state.add_to_batch(
                    &mut self.writes,
                    &mut batch,
                    block,
                    next,
                    transaction,
                    &attempt,
                );
                next = next.saturating_add(1);
                let author = || transaction.prepared().transaction().body.author;
                failed_author = attempt.failure.map(|_| author());
            }));
        }
        batch.hash();
        let mut entries = self.state.install_batch(batch);
        if let (Some(author), Some(entry)) = (failed_author, entries.last_mut()) {
            self.state.charge_failure(block, entry, author, self.writes.log_charge);
        }
        let mut entries = entries.into_iter();
        let mut entry = |()| guaranteed(entries.next(), "an admitted transfer has an entry");
        admissions.into_iter().map(|admission| admission.map(&mut entry)).collect()
    }
}

impl State {
    /// Returns the leading simple transfers of `transactions` that have no wallet state in common.
    fn conflict_free_transfers<'a>(
        &self,
        transactions: impl Iterator<Item = &'a VerifiedTransaction>,
    ) -> Payments<'a> {
        let mut touched: SmallVec<[_; 2 * BATCH_MAX]> = SmallVec::new();
        // The keys alone reveal conflicts, without reading the rows.
        let is_conflict_free = |transaction: &&VerifiedTransaction| {
            let Some([payer, payee]) = transaction.resolved_states() else { return false };
            let is_conflict_free =
                payer != payee && !touched.contains(&payer) && !touched.contains(&payee);
            touched.extend([payer, payee]);
            is_conflict_free
        };
        let mut next: Payments<'a> =
            transactions.take(BATCH_MAX).take_while(is_conflict_free).collect();
        // If the first must run alone, skip the prefetch: the others will be offered again.
        if next.len() < 2 || !next.first().is_some_and(|first| self.is_simple_transfer(first)) {
            return Payments::new();
        }
        self.touch_payments(&next);
        next.truncate(next.iter().take_while(|payment| self.is_simple_transfer(payment)).count());
        next
    }

    /// Returns `true` if the transaction is a transfer that can change only its two wallet states:
    /// both exist and have no extra fields, the token has no rules, and the signers' keys are
    /// unchanged since verification.
    fn is_simple_transfer(&self, transaction: &VerifiedTransaction) -> bool {
        let Some([payer, payee]) = transaction.resolved_states() else { return false };
        let is_plain = |key| self.states().get(&key).is_some_and(|row| row.extra.is_none());
        let has_rules = || self.tokens().get(&payer.1).is_none_or(|row| row.record.rules.is_some());
        is_plain(payer) && is_plain(payee) && !has_rules() && self.are_signers_current(transaction)
    }

    /// Installs the wallet states of a hashed batch, and returns its entries.
    pub(super) fn install_batch(&mut self, batch: TransferBatch) -> Vec<Entry> {
        for Entry { record, rows, .. } in &batch.entries {
            let at = Location { height: record.height, position: record.position };
            for row in rows {
                // The versions were built before any was installed. If two transfers had a wallet
                // state in common, the second would overwrite the first, and money would be lost.
                let state = guaranteed(row.state(), "a simple transfer writes only wallet states");
                let current = self.states().get(&state.key()).map(|current| current.hash);
                assert_eq!(current, Some(state.previous), "a batch has no conflicts");
                self.install(row, at, record.time_ms);
            }
        }
        batch.entries
    }

    /// Loads into the CPU cache what these payments need: their wallet states, their [pre-resolved
    /// reads](crate::state::resolved), and the places of their ids.
    pub(super) fn touch_payments(&self, payments: &[&VerifiedTransaction]) {
        self.states().warm(payments.iter().filter_map(|it| it.resolved_states()).flatten());
        // During catch-up the reads were resolved long ago and have left the cache.
        black_box(payments.iter().fold(0, |all, payment| all ^ payment.resolved().touch()));
        self.windows
            .warm(payments.iter().map(|it| (it.prepared().id(), it.prepared().fingerprint())));
    }

    /// Adds the transfer in the write set to `batch`, with its hashes left at zero.
    pub(super) fn add_to_batch(
        &self,
        writes: &mut WriteSet,
        batch: &mut TransferBatch,
        block: BlockContext,
        position: u32,
        transaction: &VerifiedTransaction,
        attempt: &Attempt,
    ) {
        let parts = TransactionParts::from_verified(transaction, attempt.author_record);
        let (mut spent, mut rows) = (Vec::new(), Vec::new());
        if attempt.failure.is_none() {
            let (spends, named) = writes.spent(parts.operations);
            let (states, posting) = self.transfer_rows(writes, named);
            (spent, rows) = (spends, states);
            batch.postings.push(posting);
        }
        let record = parts.record(block, position, spent);
        let (result, failed_operation) = result_of(attempt.failure);
        let raw = parts.raw.clone();
        let (hash, stored_postings) = (Hash::ZERO, Vec::new());
        batch.entries.push(Entry {
            raw,
            record,
            hash,
            result,
            failed_operation,
            rows,
            stored_postings,
        });
    }
}
