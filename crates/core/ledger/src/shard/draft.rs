//! An endorser's check of a draft.
//!
//! A successful transfer between existing balances is *divisible*: each of its checks concerns one
//! wallet, so the holders of payer, payee and fee receiver each check their side and need no
//! foreign row. Only the payer's holders verify the signature.
//!
//! Every endorser executes all other transactions in full, on the rows that come with the draft,
//! and compares those of its own partitions with its tables.
//!
//! # Invariants
//! - If a correct holder of every partition accepts a draft, its entries are those of serial
//!   execution on the whole state.

use super::{BorrowError, BorrowedRows, NotHeld, ShardRow, catch};
use crate::admission::VerifiedTransaction;
use crate::block::validate::{
    BlockMismatch, CheckedTransaction, HeaderSource, check_block, execute_checked, recheck,
};
use crate::execute::context::ExecutionContext;
use crate::execute::work;
use crate::ledger::{BlockContext, BlockEffects, Ledger};
use kanjo_types::journal::Posting;
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Block, Entry, Row, StateKeys};
use kanjo_types::{Operation, SignedTransaction, TransactionBody, codec};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The reason why an executor does not endorse a draft.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DraftError {
    /// A transaction is invalid.
    #[error(transparent)]
    Transaction(#[from] BlockMismatch),
    /// A result is wrong.
    #[error("transaction {0} has a different result here")]
    Result(u32),
    /// The header's fees are wrong.
    #[error("its fees differ")]
    Fees,
    /// A row that came with the draft is wrong.
    #[error("its rows differ from those that are held here")]
    Rows,
    /// The rows cannot be used.
    #[error(transparent)]
    Borrow(#[from] BorrowError),
    /// A row is missing from the draft.
    #[error("it lacks a row that a transaction reads")]
    Incomplete,
    /// The rows that came with the draft break an invariant of the ledger.
    #[error("its rows are inconsistent")]
    Inconsistent,
    /// A local read failed, which says nothing about the draft.
    #[error("cannot read a header that a transaction refers to")]
    UnreadableHeader,
}

/// Returns whether an entry claims to be a divisible transfer.
pub(super) fn is_divisible(entry: &Entry, body: &TransactionBody) -> bool {
    let [Operation::Transfer { from, .. }] = body.operations.as_slice() else { return false };
    entry.result.is_ok()
        && entry.rows.len() == 2 + entry.stored_postings.len()
        && entry.rows.iter().all(|row| row.state().is_some_and(|state| state.version > 1))
        && RowKey::wallet(*from).partition() == entry.author_partition()
}

fn context_of(block: &Block) -> BlockContext {
    BlockContext { height: block.header.height, time_ms: block.header.time_ms }
}

impl Ledger {
    /// Applies an endorsed block without checking it.
    pub fn apply_endorsed(&mut self, block: &Block) -> BlockEffects {
        self.begin_block(context_of(block));
        block.entries.iter().for_each(|entry| self.redo_entry(entry, |_| true));
        self.rebase_touched_supplies();
        BlockEffects { fees: block.header.fees.clone(), ..self.end_block() }
    }

    /// Checks a draft as far as it concerns the held partitions, and applies all of it. The caller
    /// must check the rest of the header.
    ///
    /// # Errors
    /// Returns the first [`DraftError`]. The ledger must then be rolled back.
    pub fn apply_draft(
        &mut self,
        block: &Block,
        rows: BorrowedRows,
        headers: &mut HeaderSource<'_, DraftError>,
    ) -> Result<BlockEffects, DraftError> {
        let (held, parent) = (self.held(), block.header.height - 1);
        let own_keys: Vec<_> =
            rows.keys.iter().copied().filter(|key| held.contains(key.partition())).collect();
        let claimed = rows.rows.iter().filter(|row| held.contains(row.key().partition()));
        if !rows.keys.is_sorted_by(|a, b| a < b) || !claimed.eq(&self.rows_at(&own_keys, parent)?) {
            return Err(DraftError::Rows);
        }
        // The draft's foreign rows are unproven, so they get a cache that readers never see.
        let borrowed =
            rows.keys.iter().map(|key| key.partition()).filter(|it| !held.contains(*it)).collect();
        let cache = self.take_partitions(borrowed);
        self.cache_rows(rows, parent)?;
        // Forged rows can trip the ledger's assertions, which must not stop this node.
        let checked = catch_unwind(AssertUnwindSafe(|| self.check_entries(block, headers)));
        self.write_set.clear();
        let effects = checked.map_err(|cause| match cause.is::<NotHeld>() {
            true => DraftError::Incomplete,
            false => DraftError::Inconsistent,
        })??;
        self.put_partitions(cache);
        self.shard.reads.clear();
        let is_stale =
            |row: &&ShardRow| borrowed.contains(row.key().partition()) && self.is_known(row.key());
        for row in self.shard.writes_above(parent).filter(is_stale).cloned().collect::<Vec<_>>() {
            if matches!(&row, ShardRow::State(it) if self.wallets.find_local(&it.wallet).is_none())
            {
                return Err(DraftError::Inconsistent);
            }
            self.store_row(row);
        }
        if effects.fees == block.header.fees { Ok(effects) } else { Err(DraftError::Fees) }
    }

    fn check_entries(
        &mut self,
        block: &Block,
        headers: &mut HeaderSource<'_, DraftError>,
    ) -> Result<BlockEffects, DraftError> {
        let (context, held) = (context_of(block), self.held());
        self.begin_block(context);
        let due = self.run_timers(context).map_err(|_| DraftError::Result(0))?;
        let entries = block.entries.strip_prefix(due.as_slice()).ok_or(DraftError::Result(0))?;
        let transfer_of = |entry: &Entry| {
            let signed = codec::from_bytes::<SignedTransaction>(&entry.raw).ok();
            signed.filter(|signed| is_divisible(entry, &signed.body))
        };
        let entries: Vec<_> = entries.iter().map(|entry| (entry, transfer_of(entry))).collect();
        let is_verified_here = |(entry, transfer): &&(&Entry, Option<_>)| {
            transfer.is_none() || held.contains(entry.author_partition())
        };
        let raws = entries.iter().filter(is_verified_here).map(|(entry, _)| entry.raw.clone());
        let mut verified = check_block(self.chain(), raws.collect(), |batch| {
            for (prepared, keys) in batch {
                *keys = catch(|| self.author_keys(prepared.transaction())).ok().flatten();
            }
        })?;
        for pair @ (entry, transfer) in &entries {
            let position = entry.record.position;
            let is_same =
                match (transfer, is_verified_here(&pair).then(|| verified.take(0)).flatten()) {
                    (None, Some(checked)) => {
                        execute_checked(self, context, position, checked, headers)? == **entry
                    }
                    (None, None) | (_, Some(CheckedTransaction::System(_))) => false,
                    (Some(transfer), None) => self.apply_sides(context, entry, transfer),
                    (Some(transfer), Some(CheckedTransaction::Verified(verified))) => {
                        self.admits(context, entry, &verified)
                            && self.apply_sides(context, entry, transfer)
                    }
                    (Some(transfer), Some(CheckedTransaction::NeedsRecheck(prepared))) => {
                        self.admits(context, entry, &recheck(self, position, prepared)?)
                            && self.apply_sides(context, entry, transfer)
                    }
                };
            if !is_same {
                return Err(DraftError::Result(position));
            }
        }
        Ok(self.end_block())
    }

    fn admits(
        &mut self,
        block: BlockContext,
        entry: &Entry,
        verified: &VerifiedTransaction,
    ) -> bool {
        self.admit(block, verified) == Ok(entry.record.author_record)
    }

    /// Runs the held sides of a single transfer without committing them. If they pass, returns the
    /// distinct wallet states that the transfer changes, in order.
    pub fn run_held_sides(
        &mut self,
        block: BlockContext,
        entry: &Entry,
        signed: &SignedTransaction,
    ) -> Option<StateKeys> {
        let [operation @ Operation::Transfer { token, from, to, amount, .. }] =
            signed.body.operations.as_slice()
        else {
            return None;
        };
        let (id, author) = (entry.record.id, signed.body.author);
        let ctx = ExecutionContext { block, id, number: 0, author, parties: &[], headers: &[] };
        self.write_set.clear();
        self.write_set.work.add(work::of_transaction(signed, entry.raw.len()) + work::OPERATION);
        self.write_set.postings.extend(Posting::implied_by(0, operation));
        let fee_receiver = self.transfer_held_sides(&ctx, *token, *from, *to, *amount).ok()?;
        let keys = [*from, *to].into_iter().chain(fee_receiver).map(|wallet| (wallet, *token));
        (from != to && fee_receiver != Some(*to)).then(|| keys.collect())
    }

    /// Checks the held sides of a divisible transfer. If they are right, applies all of it.
    fn apply_sides(
        &mut self,
        block: BlockContext,
        entry: &Entry,
        signed: &SignedTransaction,
    ) -> bool {
        let keys = self.run_held_sides(block, entry, signed);
        let Some(keys @ [(_, token), ..]) = keys.as_deref() else { return false };
        let is_same = entry.failed_operation.is_none()
            && entry.stored_postings == self.write_set.stored_postings()
            && keys.iter().copied().eq(entry
                .rows
                .iter()
                .filter_map(Row::state)
                .map(|state| state.key()))
            && entry.rows.iter().all(|row| self.is_foreign_or_staged(entry, row));
        if is_same {
            self.block_work += self.transaction_work();
            let (fees, circulating) =
                (std::mem::take(&mut self.write_set.fees), self.circulating(*token));
            self.add_fees(&fees);
            self.redo_entry(entry, |_| true);
            // Every side is checked against the same amount and fee, so together they add nothing.
            self.adjust_circulating(*token, self.circulating(*token), circulating);
        }
        is_same
    }

    /// Returns whether a state of `entry` is the one in the write set, with the right links.
    fn is_foreign_or_staged(&self, entry: &Entry, row: &Row) -> bool {
        let Some(state) = row.state() else { return false };
        let Some(write) = self.write_set.states.get(&state.key()) else {
            return !self.holds_wallet(state.wallet);
        };
        // Decoding has computed the hashes from the same fields.
        let (mut expected, _) = self.state_row(state.key(), write, None, entry.hash, row.implied);
        expected.set_journal(state.journal);
        let mut spent = entry.record.spent.iter().filter(|spent| spent.state == state.previous);
        Row { hash: row.hash, ..expected } == *row
            && spent.all(|spent| Some(spent.transaction) == write.before.map(|it| it.transaction))
    }
}
