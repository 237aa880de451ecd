//! Parallel execution: each [sub-chain](kanjo_types::sub_chain) executes its payers'
//! [payments](crate::is_payment) on a thread of its own.
//!
//! ```text
//!  run:  a→b  c→d  b→e  f→g         1. admit in order, which fixes the positions
//!  wave 1:  a→b │ c→d  f→g          2. each sub-chain applies the rules and hashes the records
//!  wave 2:      │ b→e               3. install the wave's rows, and go on with the next wave
//! ```
//! A payment's [footprint](State::footprint) is known in advance, and so are its conflicts, as in
//! Calvin (Thomson et al., SIGMOD 2012). Its *wave* is the first after those of all earlier
//! payments that share a row with it. Nothing is locked, aborted or reordered.
//!
//! The record of a payment with a fee contains the hash of the fee receiver's previous state. Such
//! a payment is therefore in no earlier wave than the one before it, and the caller's thread hashes
//! the records of its wave. The sub-chains apply the rules and hash the journals.
//!
//! # Invariants
//! - The results equal those of calling [`Ledger::execute`] on the same transactions one by one,
//!   for every split and every interleaving of the threads.
//! - Tasks only read the tables. Debit and credit are installed together, by the caller's thread.

use crate::admission::{Payment, VerifiedTransaction};
use crate::execute::batch::{BATCH_MAX, Footprint, PaymentBatch, hash_records};
use crate::execute::{Attempt, Ledger};
use crate::state::{BlockContext, State};
use crate::transaction::log_budget::failure_charge;
use crate::transaction::write_set::WriteSet;
use crate::work::{self, BLOCK_WEIGHT_MAX, BLOCK_WORK_MAX, OPERATION, ROW_SCANNED};
use hashbrown::{HashMap, HashSet};
use kanjo_types::fast_path::FastPath;
use kanjo_types::invariant::guaranteed;
use kanjo_types::record::RowKey;
use kanjo_types::stored::Entry;
use kanjo_types::sub_chain::SubChains;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Hash, TokenId};

/// More than the work of a payment's four operations, its credit, its fee and its external id.
const PAYMENT_WORK_MAX: usize = 8 * OPERATION;
/// Under limits per user, a payment runs in parallel only if its two users have at most this many
/// wallets. They are counted in advance, and nobody is charged for that.
const WALLETS_MAX: usize = 16;

/// Maximum length of a run. Readers of the ledger wait for it, about a millisecond.
pub const PARALLEL_RUN_MAX: usize = 1_024;

/// The threads on which sub-chains execute.
pub trait SubChainThreads {
    /// Returns the smallest number of payments that is worth waking other threads for.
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

/// A payment that can be part of a run.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    transaction: &'a VerifiedTransaction,
    payment: Payment<'a>,
    footprint: Footprint,
    /// A bound on its work, in units.
    work_max: u64,
}

impl Candidate<'_> {
    /// Returns the wallets or users that no other payment of its wave may have.
    fn conflict_keys(&self) -> [([u8; 16], TokenId); 2] {
        let [(payer, token), (payee, _)] = self.payment.written();
        let ids = self.footprint.owners.map_or([payer.0, payee.0], |it| it.map(|owner| owner.0));
        ids.map(|id| (id, token))
    }
}

/// A payment that has been admitted.
struct ScheduledPayment<'a> {
    candidate: &'a Candidate<'a>,
    position: u32,
    author_record: Hash,
    wave: usize,
    sub_chain: usize,
}

/// What some payments of a wave have produced.
#[derive(Default)]
struct Executed {
    entries: Vec<Entry>,
    /// The position of each payment that failed, and its charge to the log budget.
    charges: Vec<(u32, u64)>,
    work: u64,
    weight: usize,
}

/// One sub-chain's payments of one wave.
pub struct SubChainTask<'a> {
    state: &'a State,
    block: BlockContext,
    payments: &'a [ScheduledPayment<'a>],
    /// Whether the wave has fees, so that its records are hashed afterwards.
    has_fees: bool,
    executed: Executed,
}

impl SubChainTask<'_> {
    /// Returns the number of payments.
    #[must_use]
    pub fn transfers(&self) -> usize {
        self.payments.len()
    }

    /// Executes the payments.
    pub fn run(&mut self) {
        let Self { state, block, payments, has_fees, executed } = self;
        let mut writes = WriteSet::default();
        executed.entries.reserve(payments.len());
        for payments in payments.chunks(BATCH_MAX) {
            state.states().warm(payments.iter().flat_map(|it| it.candidate.payment.states));
            let mut batch = PaymentBatch::with_capacity(payments.len());
            for &ScheduledPayment { candidate, position, author_record, .. } in payments {
                let Candidate { transaction, work_max, .. } = *candidate;
                let failure = state.run_operations(&mut writes, *block, transaction, None);
                assert!(writes.work.spent() <= work_max, "a payment's work has a known bound");
                executed.work += writes.work.spent();
                match failure {
                    None => executed.weight += writes.weight,
                    Some(_) => executed.charges.push((position, writes.log_charge)),
                }
                let attempt = Attempt { author_record, failure };
                state.add_to_batch(
                    &mut writes,
                    &mut batch,
                    *block,
                    position,
                    transaction,
                    &attempt,
                );
            }
            let mut entries = batch.hash_journals();
            if !*has_fees {
                hash_records(&mut entries, state.blinds_spent_states(*block));
            }
            executed.entries.append(&mut entries);
        }
    }
}

impl Ledger {
    /// Executes the longest prefix of `transactions` that consists of
    /// [payments](crate::PreparedTransaction::is_payment) between existing balances, up to
    /// [`PARALLEL_RUN_MAX`]. It ends early if the block could become full, or if failures could
    /// exhaust an author's log budget.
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
    fn execute_parallel_dyn(
        &mut self,
        block: BlockContext,
        position: u32,
        transactions: &mut dyn Iterator<Item = &VerifiedTransaction>,
        Parallelism { sub_chains, threads }: Parallelism<'_>,
    ) -> Vec<Result<Entry, RefusalError>> {
        if !sub_chains.is_split() || !FastPath::SimpleTransfers.enter() {
            return Vec::new();
        }
        let run = self.candidates(transactions.take(PARALLEL_RUN_MAX), block.time_ms);
        if run.len() < threads.transfers_min() {
            return Vec::new();
        }
        let (admissions, mut payments) = self.state.admit_run(block, position, &run, sub_chains);
        payments.sort_unstable_by_key(|it| (it.wave, it.sub_chain, it.position));
        let mut entries: Vec<Option<Entry>> = vec![None; payments.len()];
        let mut charges = HashMap::new();
        for wave in payments.chunk_by(|a, b| a.wave == b.wave) {
            for executed in self.run_wave(block, wave, threads) {
                self.state.changes.work += executed.work;
                self.state.changes.weight += executed.weight;
                charges.extend(executed.charges);
                for entry in executed.entries {
                    self.state.install_states(&entry);
                    let place = entries.get_mut((entry.record.position - position) as usize);
                    *guaranteed(place, "positions are consecutive") = Some(entry);
                }
            }
        }
        let mut entries = entries.into_iter();
        let result = |(admission, candidate): (Result<(), _>, &Candidate<'_>)| {
            admission?;
            let mut entry = guaranteed(entries.next().flatten(), "every task was run");
            let prepared = candidate.transaction.prepared();
            if let Some(charge) = charges.remove(&entry.record.position) {
                let author = prepared.transaction().body.author;
                self.state.charge_failure(block, &mut entry, author, charge);
                prepared.fingerprint().inspect(|key| self.state.windows.set_failure(key, &entry));
            } else {
                self.state.install_external_id(&entry, candidate.transaction);
            }
            Ok(entry)
        };
        admissions.into_iter().zip(&run).map(result).collect()
    }
}

impl State {
    /// Returns the leading payments that can be one run. Positions are fixed before the results are
    /// known, so no result may lead to the refusal of a later payment.
    fn candidates<'a>(
        &self,
        transactions: impl Iterator<Item = &'a VerifiedTransaction>,
        time_ms: u64,
    ) -> Vec<Candidate<'a>> {
        let (mut work, mut weight) = (self.changes.work, self.changes.weight);
        let (mut charges_max, mut external_ids) = (0, HashSet::new());
        let candidate = |transaction: &'a VerifiedTransaction| {
            let (prepared, footprint) =
                (transaction.prepared(), self.footprint(transaction, time_ms)?);
            let (payment, bytes) = (prepared.payment()?, prepared.raw().len());
            let wallets = |owner| self.committed().wallets_of(owner, payment.states[0].1);
            let wallets = footprint.owners.into_iter().flatten().flat_map(wallets);
            let scanned =
                Some(wallets.take(WALLETS_MAX + 1).count()).filter(|it| *it <= WALLETS_MAX)?;
            let own_work = PAYMENT_WORK_MAX + ROW_SCANNED * scanned;
            let work_max = (work::of_transaction(prepared.transaction(), bytes) + own_work) as u64;
            charges_max += failure_charge(bytes);
            let fits = work < BLOCK_WORK_MAX
                && weight < BLOCK_WEIGHT_MAX
                && payment.external_id.is_none_or(|key| external_ids.insert(key))
                && self.has_log_budget(prepared.transaction().body.author, charges_max, time_ms);
            work += work_max;
            weight += usize::from(payment.external_id.is_some());
            fits.then_some(Candidate { transaction, payment, footprint, work_max })
        };
        transactions.map_while(candidate).collect()
    }

    /// Admits a run in order and assigns the waves. No check here depends on a balance, so none
    /// depends on the result of an earlier payment.
    fn admit_run<'a>(
        &mut self,
        block: BlockContext,
        mut position: u32,
        run: &'a [Candidate<'a>],
        sub_chains: SubChains,
    ) -> (Vec<Result<(), RefusalError>>, Vec<ScheduledPayment<'a>>) {
        let mut admissions = Vec::with_capacity(run.len());
        let mut payments = Vec::with_capacity(run.len());
        let (mut last_waves, mut last_fee_wave) = (HashMap::with_capacity(2 * run.len()), 0);
        for candidate in run {
            admissions.push(self.admit(block, candidate.transaction).map(|author_record| {
                let (prepared, keys) =
                    (candidate.transaction.prepared(), candidate.conflict_keys());
                self.accept(block, prepared);
                // A repeat later in the run must find the key. A failure is filled in afterwards.
                self.remember_outcome(block, position, prepared, None);
                let earlier = keys.iter().filter_map(|key| last_waves.get(key));
                let mut wave = earlier.max().map_or(0, |last: &usize| last + 1);
                if candidate.footprint.has_fee {
                    wave = wave.max(last_fee_wave);
                    last_fee_wave = wave;
                }
                last_waves.extend(keys.map(|key| (key, wave)));
                let [(payer, _), _] = candidate.payment.states;
                let sub_chain = sub_chains.index_of(RowKey::wallet(payer).partition());
                payments.push(ScheduledPayment {
                    candidate,
                    position,
                    author_record,
                    wave,
                    sub_chain,
                });
                position += 1;
            }));
        }
        (admissions, payments)
    }

    /// Executes and hashes a wave, which is sorted by sub-chain, without changing a table.
    fn run_wave(
        &self,
        block: BlockContext,
        wave: &[ScheduledPayment<'_>],
        threads: &dyn SubChainThreads,
    ) -> Vec<Executed> {
        let has_fees = wave.iter().any(|it| it.candidate.footprint.has_fee);
        // A fee doubles the work of a payment, and its waves are short.
        let is_shared = wave.len() * if has_fees { 2 } else { 1 } >= threads.transfers_min();
        let task = |payments| SubChainTask {
            state: self,
            block,
            payments,
            has_fees,
            executed: Executed::default(),
        };
        let parts = wave.chunk_by(|a, b| !is_shared || a.sub_chain == b.sub_chain);
        let mut tasks: Vec<_> = parts.map(task).collect();
        if is_shared {
            threads.run(&mut tasks)
        } else {
            tasks.iter_mut().for_each(SubChainTask::run)
        }
        let parts = tasks.into_iter().map(|task| task.executed);
        if !has_fees {
            return parts.collect();
        }
        let mut all = Executed { entries: Vec::with_capacity(wave.len()), ..Executed::default() };
        for Executed { entries, charges, work, weight } in parts {
            all.entries.extend(entries);
            all.charges.extend(charges);
            (all.work, all.weight) = (all.work + work, all.weight + weight);
        }
        all.entries.sort_by_cached_key(|entry| entry.record.position);
        hash_records(&mut all.entries, self.blinds_spent_states(block));
        vec![all]
    }
}
