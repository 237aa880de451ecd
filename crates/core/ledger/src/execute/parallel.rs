//! Parallel execution: each [sub-chain](kanjo_types::sub_chain) executes its payers' transfers on a
//! thread of its own.
//!
//! ```text
//!  run:  a→b  c→d  b→e  f→g         1. admit in order, which fixes the positions
//!  wave 1:  a→b │ c→d  f→g          2. each sub-chain applies the rules and hashes the records
//!  wave 2:      │ b→e               3. install the wave's rows, and go on with the next wave
//! ```
//! A transfer names the only two rows that it can change, so its conflicts are known in advance, as
//! in Calvin (Thomson et al., SIGMOD 2012). Its *wave* is the first after those of all earlier
//! transfers that share a row with it. Nothing is locked, aborted or reordered.
//!
//! Transfers with a fee are excluded. The record of each contains the hash of the fee receiver's
//! previous state, so they form one serial chain. So are transfers under limits per user, which
//! read the other wallets of both users, and those in a token with credit outstanding, which can
//! change the record of a debt.
//!
//! # Invariants
//! - The results equal those of calling [`Ledger::execute`] on the same transactions one by one,
//!   for every split and every interleaving of the threads.
//! - Tasks only read the tables. Debit and credit are installed together, by the caller's thread.

use crate::admission::{PreparedTransaction, VerifiedTransaction};
use crate::execute::batch::{BATCH_MAX, TransferBatch};
use crate::execute::{Attempt, Ledger};
use crate::state::{BlockContext, State};
use crate::transaction::log_budget::failure_charge;
use crate::transaction::write_set::WriteSet;
use crate::work::{self, OPERATION};
use hashbrown::HashMap;
use kanjo_types::fast_path::FastPath;
use kanjo_types::invariant::guaranteed;
use kanjo_types::record::RowKey;
use kanjo_types::stored::Entry;
use kanjo_types::sub_chain::SubChains;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Amount, Hash, Operation, TokenId, WalletId};

type StateKey = (WalletId, TokenId);

/// Maximum length of a run. Readers of the ledger wait for it, about a millisecond.
pub const PARALLEL_RUN_MAX: usize = 1_024;

/// The threads on which sub-chains execute.
pub trait SubChainThreads {
    /// Returns the smallest number of transfers that is worth waking other threads for.
    fn transfers_min(&self) -> usize;
    /// [Runs](SubChainTask::run) every task, in any order or concurrently, and waits for all.
    fn run(&self, tasks: &mut [SubChainTask<'_>]);
}

/// The sub-chains of a block, and their threads.
#[derive(Clone, Copy)]
pub struct Parallelism<'a> {
    /// The sub-chains.
    pub sub_chains: SubChains,
    /// The threads.
    pub threads: &'a dyn SubChainThreads,
}

/// A transfer that has been admitted.
struct ScheduledTransfer<'a> {
    transaction: &'a VerifiedTransaction,
    position: u32,
    author_record: Hash,
    wave: usize,
    sub_chain: usize,
}

/// One sub-chain's transfers of one wave.
pub struct SubChainTask<'a> {
    state: &'a State,
    block: BlockContext,
    transfers: &'a [ScheduledTransfer<'a>],
    results: Vec<TransferBatch>,
}

impl SubChainTask<'_> {
    /// Returns the number of transfers.
    #[must_use]
    pub fn transfers(&self) -> usize {
        self.transfers.len()
    }

    /// Executes the transfers.
    pub fn run(&mut self) {
        let mut writes = WriteSet::default();
        let run = |batch| self.state.run_transfers(&mut writes, self.block, batch);
        self.results = self.transfers.chunks(BATCH_MAX).map(run).collect();
    }
}

impl Ledger {
    /// Executes the longest prefix of `transactions` that consists of single transfers between
    /// existing balances that use no other rows, up to [`PARALLEL_RUN_MAX`]. It ends
    /// early if the block becomes full, or if failures could exhaust an author's log budget.
    ///
    /// Returns the result of [`Ledger::execute`] for each. Positions are assigned from `position`
    /// onwards, skipping refused transactions. Returns an empty list if the chain is not split or
    /// the prefix is too short.
    pub fn execute_parallel<'a>(
        &mut self,
        block: BlockContext,
        position: u32,
        mut transactions: impl Iterator<Item = &'a VerifiedTransaction>,
        parallelism: Parallelism<'_>,
    ) -> Vec<Result<Entry, RefusalError>> {
        self.execute_parallel_dyn(block, position, &mut transactions, parallelism)
    }

    /// Not generic, so that it is compiled once, with this crate's optimisation level.
    fn execute_parallel_dyn<'a>(
        &mut self,
        block: BlockContext,
        position: u32,
        transactions: &mut dyn Iterator<Item = &'a VerifiedTransaction>,
        Parallelism { sub_chains, threads }: Parallelism<'_>,
    ) -> Vec<Result<Entry, RefusalError>> {
        if !sub_chains.is_split() || !FastPath::SimpleTransfers.enter() {
            return Vec::new();
        }
        // Positions are fixed before the results are known, so no failure may lead to a refusal.
        let mut charges_max = 0;
        let with_keys = |it: &'a VerifiedTransaction| {
            let keys = self.parallel_keys(it, block.time_ms)?;
            charges_max += failure_charge(it.prepared().raw().len());
            let author = it.prepared().transaction().body.author;
            self.has_log_budget(author, charges_max, block.time_ms).then_some((it, keys))
        };
        let run: Vec<_> = transactions.take(PARALLEL_RUN_MAX).map_while(with_keys).collect();
        if run.len() < threads.transfers_min() {
            return Vec::new();
        }
        let (admissions, mut transfers) = self.state.admit_run(block, position, &run, sub_chains);
        transfers.sort_unstable_by_key(|it| (it.wave, it.sub_chain, it.position));
        let mut entries: Vec<Option<Entry>> = vec![None; transfers.len()];
        let mut keep = |entry: Entry| {
            let place = entries.get_mut((entry.record.position - position) as usize);
            *guaranteed(place, "positions are consecutive") = Some(entry);
        };
        for wave in transfers.chunk_by(|a, b| a.wave == b.wave) {
            for batch in self.run_wave(block, wave, threads) {
                self.state.install_batch(batch).into_iter().for_each(&mut keep);
            }
        }
        let mut entries = entries.into_iter();
        let result =
            |(admission, (transaction, _)): (Result<(), _>, &(&VerifiedTransaction, _))| {
                admission?;
                let mut entry = guaranteed(entries.next().flatten(), "every task was run");
                let (prepared, has_failed) = (transaction.prepared(), !entry.result.is_ok());
                let author = prepared.transaction().body.author;
                if has_failed && !self.is_operator(&author) {
                    let charge = failure_charge(prepared.raw().len());
                    self.state.charge_failure(block, &mut entry, author, charge);
                }
                if let (Some(key), true) = (prepared.fingerprint(), has_failed) {
                    self.state.windows.set_failure(key, &entry);
                }
                Ok(entry)
            };
        admissions.into_iter().zip(&run).map(result).collect()
    }

    /// Executes a wave, which is sorted by sub-chain, without changing a table.
    fn run_wave(
        &mut self,
        block: BlockContext,
        wave: &[ScheduledTransfer<'_>],
        threads: &dyn SubChainThreads,
    ) -> Vec<TransferBatch> {
        if wave.len() < threads.transfers_min() {
            let run = |batch| self.state.run_transfers(&mut self.writes, block, batch);
            return wave.chunks(BATCH_MAX).map(run).collect();
        }
        let task = |transfers| SubChainTask { state: self, block, transfers, results: Vec::new() };
        let mut tasks: Vec<_> =
            wave.chunk_by(|a, b| a.sub_chain == b.sub_chain).map(task).collect();
        threads.run(&mut tasks);
        tasks.into_iter().flat_map(|task| task.results).collect()
    }
}

impl State {
    /// Returns the keys of the only two rows that a transaction can change, if there are such.
    fn parallel_keys(
        &self,
        transaction: &VerifiedTransaction,
        time_ms: u64,
    ) -> Option<[StateKey; 2]> {
        let operations = &transaction.prepared().transaction().body.operations;
        let [Operation::Transfer { token, from, to, .. }] = operations.as_slice() else {
            return None;
        };
        let rules = self.tokens().get(token).and_then(|row| row.record.rules.as_deref());
        let uses_other_rows = rules.is_some_and(|rules| {
            let policy = rules.at(time_ms);
            policy.fee.is_some() || policy.limits_per_user || rules.credit > Amount::ZERO
        });
        if uses_other_rows || from == to || !self.are_signers_current(transaction) {
            return None;
        }
        let keys = [(*from, *token), (*to, *token)];
        // A state exists until a rollback, which starts a new generation.
        let were_found =
            transaction.resolved_states().is_some() && self.is_current(transaction.resolved());
        (were_found || keys.iter().all(|key| self.states().contains(key))).then_some(keys)
    }

    /// Admits a run in order and assigns the waves. No check here depends on a balance, so none
    /// depends on the result of an earlier transfer.
    fn admit_run<'a>(
        &mut self,
        block: BlockContext,
        mut position: u32,
        run: &[(&'a VerifiedTransaction, [StateKey; 2])],
        sub_chains: SubChains,
    ) -> (Vec<Result<(), RefusalError>>, Vec<ScheduledTransfer<'a>>) {
        let mut admissions = Vec::with_capacity(run.len());
        let mut transfers = Vec::with_capacity(run.len());
        let mut last_waves: HashMap<StateKey, usize> = HashMap::with_capacity(2 * run.len());
        for (transaction, keys) in run {
            if self.is_block_full() {
                break;
            }
            admissions.push(self.admit(block, transaction).map(|author_record| {
                let prepared = transaction.prepared();
                self.accept(block, prepared);
                self.changes.work += transfer_work(prepared);
                // A repeat later in the run must find the key. A failure is filled in afterwards.
                self.remember_outcome(block, position, prepared, None);
                let earlier = keys.iter().filter_map(|key| last_waves.get(key));
                let wave = earlier.max().map_or(0, |last| last + 1);
                last_waves.extend(keys.map(|key| (key, wave)));
                let author = RowKey::user(prepared.transaction().body.author);
                let sub_chain = sub_chains.index_of(author.partition());
                transfers.push(ScheduledTransfer {
                    transaction,
                    position,
                    author_record,
                    wave,
                    sub_chain,
                });
                position += 1;
            }));
        }
        (admissions, transfers)
    }

    fn run_transfers(
        &self,
        writes: &mut WriteSet,
        block: BlockContext,
        transfers: &[ScheduledTransfer<'_>],
    ) -> TransferBatch {
        self.states()
            .warm(transfers.iter().filter_map(|it| it.transaction.resolved_states()).flatten());
        let mut batch = TransferBatch::with_capacity(transfers.len());
        for &ScheduledTransfer { transaction, position, author_record, .. } in transfers {
            let failure = self.run_operations(writes, block, transaction, None);
            let charged = transfer_work(transaction.prepared());
            assert_eq!(writes.work.spent(), charged, "a transfer's work is known in advance");
            self.add_to_batch(
                writes,
                &mut batch,
                block,
                position,
                transaction,
                &Attempt { author_record, failure },
            );
        }
        batch.hash();
        batch
    }
}

/// Returns the whole price of a single transfer between existing balances without a fee.
fn transfer_work(transfer: &PreparedTransaction) -> u64 {
    (work::of_transaction(transfer.transaction(), transfer.raw().len()) + OPERATION) as u64
}
