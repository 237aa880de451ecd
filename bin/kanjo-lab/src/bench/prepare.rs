//! Untimed benchmark steps: creating accounts and signing payments beforehand, and totalling the
//! receivers' balances afterwards.

use super::accounts::{Chunk, Workload};
use super::payment_file::{self, PaymentFile, Writer};
use indicatif::ProgressBar;
use kanjo_api::SubmitOutcome;
use kanjo_cli_devnet::load::{PreparedRequest, Source, cores, on_all_cores, on_threads};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::Client;
use std::path::Path;
use std::time::{Duration, Instant};

/// In-flight requests per core during account creation. A cluster's latency is many times its
/// processing time.
const IN_FLIGHT_PER_CORE: usize = 3;

/// Payments ready to be sent.
pub struct PreparedPayments {
    /// Source of the signed requests.
    pub requests: Box<dyn Source>,
    /// Whether the payments were signed in an earlier run.
    pub reused: bool,
    /// Time taken to create the accounts and sign the payments.
    pub setup: Duration,
}

/// Signed requests held in memory.
struct MemorySource(Vec<PreparedRequest>);

impl Source for MemorySource {
    fn request(&self, position: usize) -> CliResult<Option<kanjo_cli_devnet::load::Request<'_>>> {
        self.0.as_slice().request(position)
    }
}

/// Creates all accounts and signs all payments, on all cores.
pub fn run(
    ctx: &Context,
    bench: &Workload,
    client: &Client,
    file: Option<&Path>,
) -> CliResult<PreparedPayments> {
    let start = Instant::now();
    submit(client, &bench.receivers())?;
    let cached = file.map(|path| PaymentFile::open(path, bench)).transpose()?.flatten();
    let writer = match (file, &cached) {
        (Some(path), None) => Some(Writer::create(path, bench)?),
        _ => None,
    };
    let sign = cached.is_none();
    let count =
        usize::try_from(bench.config.chunk_count()).map_err(|e| CliError::new("bench", e))?;
    let bar = super::bar(ctx, "Accounts", bench.config.accounts);
    let results = on_threads(IN_FLIGHT_PER_CORE * cores(), count, |position| {
        let Chunk { setup, payments, accounts } = bench.chunk(position as u64, sign)?;
        submit(client, &setup)?;
        bar.inc(accounts);
        match &writer {
            Some(writer) => writer.append(&payments).map(|()| Vec::new()),
            None => Ok(payments),
        }
    });
    bar.finish_and_clear();
    let results = results?;
    let requests: Box<dyn Source> = match (cached, writer, file) {
        (Some(cached), _, _) => Box::new(cached),
        (None, Some(writer), Some(path)) => {
            writer.finish()?;
            Box::new(PaymentFile::open(path, bench)?.ok_or_else(|| payment_file::damaged(path))?)
        }
        _ => Box::new(MemorySource(results.into_iter().flatten().collect())),
    };
    Ok(PreparedPayments { requests, reused: !sign, setup: start.elapsed() })
}

/// Creates all accounts without signing any payments.
pub fn accounts(bench: &Workload, client: &Client, bar: &ProgressBar) -> CliResult {
    accounts_after(0, bench, client, bar)
}

/// Works like [`accounts`] on a ledger that already has the first `existing` accounts.
pub fn accounts_after(
    existing: u64,
    bench: &Workload,
    client: &Client,
    bar: &ProgressBar,
) -> CliResult {
    let size = bench.config.chunk_size();
    let count = bench.config.accounts.saturating_sub(existing).div_ceil(size);
    let count = usize::try_from(count).map_err(|e| CliError::new("bench", e))?;
    let results = on_threads(IN_FLIGHT_PER_CORE * cores(), count, |position| {
        let first = existing + position as u64 * size + 1;
        let Chunk { setup, accounts, .. } = bench.chunk_from(first, false)?;
        submit(client, &setup)?;
        bar.inc(accounts);
        Ok(())
    });
    results.map(|_| ())
}

/// Submits setup transactions and fails unless all of them succeed.
pub fn submit(client: &Client, frame: &[u8]) -> CliResult {
    let answer = client.submit_frames(frame)?;
    let failed = answer.outcomes.iter().find(
        |outcome| !matches!(outcome, SubmitOutcome::Recorded { result, .. } if result.is_ok()),
    );
    failed
        .map_or(Ok(()), |outcome| Err(CliError::new("setup", format!("setup failed: {outcome:?}"))))
}

/// Returns the total balance of all receivers.
pub fn received(bench: &Workload, client: &Client) -> CliResult<u128> {
    let count = usize::try_from(bench.config.receivers).map_err(|e| CliError::new("bench", e))?;
    let held = on_all_cores(count, |position| {
        let view = client.wallet(bench.receiver(position as u64))?;
        Ok(view.balances.iter().fold(0u128, |sum, held| sum.saturating_add(held.balance.gain())))
    })?;
    Ok(held.into_iter().fold(0u128, u128::saturating_add))
}
