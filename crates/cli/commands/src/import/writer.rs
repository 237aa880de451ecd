//! Writes the batches of an import, several at a time, and reads each back from its block.

use super::batch::{Batch, Phase};
use super::plan::{Plan, Presence, Recorded};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::keyring::Keyring;
use kanjo_cli_kit::output::text::{grouped, note};
use kanjo_cli_kit::submit::{SendOutcome, submit};
use kanjo_types::journal::{Posting, PostingKind};
use kanjo_types::stored::IndexedBlock;
use kanjo_types::{Operation, Record, SignedAmount};
use serde::Serialize;
use std::collections::HashSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Number of transactions in flight.
const WORKERS: usize = 4;
/// The time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The control totals of an import, or of a part of it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(super) struct Totals {
    pub accounts: u64,
    pub entries: u64,
    /// The credits less the debits.
    #[serde(rename = "sum_minor")]
    pub sum: SignedAmount,
}

impl Totals {
    fn add(&mut self, other: Self) -> CliResult {
        (self.accounts, self.entries) =
            (self.accounts + other.accounts, self.entries + other.entries);
        self.sum = self.sum.checked_add(other.sum).ok_or_else(|| bad_block("a sum overflows"))?;
        Ok(())
    }
}

fn bad_block(reason: impl std::fmt::Display) -> CliError {
    CliError::new("bad_response", format!("a block of the import cannot be read: {reason}"))
}

/// What has been done so far.
struct Progress {
    totals: Totals,
    batches: usize,
    reported_at: Instant,
    error: Option<CliError>,
}

/// Signs and submits a transaction of the sponsor, and returns where it was recorded.
pub(super) fn send(
    plan: &Plan,
    keyring: &Keyring,
    operations: Vec<Operation>,
) -> CliResult<Recorded> {
    match submit(&plan.client, &keyring.sign(plan.sponsor, operations)?)? {
        SendOutcome::Recorded { id, height, position, .. } => Ok(Recorded { id, height, position }),
        SendOutcome::Drafted { .. } => Err(CliError::new("bad_response", "nothing was recorded")),
    }
}

/// Writes a batch unless that is done, and returns its transaction if it has one.
fn write(plan: &Plan, keyring: &Keyring, batch: &Batch) -> CliResult<Option<Recorded>> {
    if let Some(written) = plan.written.get(batch.number).copied().flatten() {
        return Ok(Some(written));
    }
    let operations = plan.operations(batch);
    if operations.is_empty() {
        return Ok(None);
    }
    // A transaction of a killed run can arrive late, and then makes this one fail.
    let sent = send(plan, keyring, operations);
    sent.or_else(|error| plan.find(batch).ok().flatten().ok_or(error)).map(Some)
}

/// Returns the rows and postings of a transaction. Its raw block is much cheaper to read than the
/// JSON of its evidence, but needs the scope `replicate`.
fn effects(plan: &Plan, at: Recorded) -> CliResult<(Vec<Record>, Vec<Posting>)> {
    if !plan.reads_blocks {
        let postings = plan.client.evidence(at.id)?.postings().into_values().cloned().collect();
        return Ok((plan.client.transaction(at.id)?.rows, postings));
    }
    let bytes = plan.client.feed_blocks(at.height, 1)?.blocks.pop().unwrap_or_default();
    let entry = IndexedBlock::new(bytes).and_then(|it| it.entry(at.position)).map_err(bad_block)?;
    Ok((entry.rows.into_iter().map(|row| row.record).collect(), entry.stored_postings))
}

/// Returns what the ledger has recorded for a batch.
fn read_back(plan: &Plan, batch: &Batch, at: Option<Recorded>) -> CliResult<Totals> {
    let (mut totals, mut created) = (Totals::default(), HashSet::new());
    if let Some(at) = at {
        let (rows, postings) = effects(plan, at)?;
        created.extend(rows.iter().filter_map(|row| match row {
            Record::Wallet(wallet) => Some(wallet.id),
            _ => None,
        }));
        let postings = postings.iter();
        for it in postings.filter(|it| it.kind == PostingKind::Import && it.token == plan.token.id)
        {
            let sum = SignedAmount::from(it.amount);
            let sum = if it.from.wallet().is_some() { sum.negated() } else { sum };
            totals.add(Totals { accounts: 0, entries: 1, sum })?;
        }
    }
    let parts = batch.parts.iter().filter(|_| batch.phase == Phase::Accounts);
    let targets = parts.map(|part| plan.account(part.account).1);
    let present = targets.filter(|it| it.presence != Presence::New || created.contains(&it.wallet));
    Ok(Totals { accounts: present.count() as u64, ..totals })
}

/// Writes all batches that are missing, and returns the totals that the ledger has for all.
pub(super) fn write_all(plan: &Plan, keyring: &Keyring) -> CliResult<Totals> {
    let (totals, reported_at) = (Totals::default(), Instant::now());
    let progress = Mutex::new(Progress { totals, batches: 0, reported_at, error: None });
    let lock = || progress.lock().unwrap_or_else(PoisonError::into_inner);
    for phase in plan.batches.chunk_by(|a, b| a.phase == b.phase) {
        let next = AtomicUsize::new(0);
        let work = || {
            while lock().error.is_none() {
                let Some(batch) = phase.get(next.fetch_add(1, Ordering::Relaxed)) else { break };
                let totals = write(plan, keyring, batch).and_then(|at| read_back(plan, batch, at));
                let mut progress = lock();
                match totals.and_then(|it| progress.totals.add(it)) {
                    Ok(()) => progress.advance(plan),
                    Err(error) => progress.error = progress.error.take().or(Some(error)),
                }
            }
        };
        std::thread::scope(|scope| (0..WORKERS).for_each(|_| drop(scope.spawn(work))));
    }
    let mut progress = lock();
    progress.error.take().map_or(Ok(progress.totals), Err)
}

impl Progress {
    fn advance(&mut self, plan: &Plan) {
        self.batches += 1;
        if self.batches == 1 || self.reported_at.elapsed() >= PROGRESS_INTERVAL {
            self.reported_at = Instant::now();
            let [accounts, entries] = [self.totals.accounts, self.totals.entries].map(grouped);
            let (done, all) = (self.batches, plan.batches.len());
            note(&format!(
                "  {done} of {all} transactions: {accounts} accounts, {entries} entries"
            ));
        }
    }
}
