//! The load generator of the demo, the benchmarks, the drills, the chaos runs and the process
//! tests.
//!
//! [`drive`] is the core: it runs concurrent connections, numbers their requests and paces them.
//! [`run`] uses it to send prepared requests and measure their latency. Fault tests call [`drive`]
//! directly, because they generate requests as they go and expect some to fail.
//!
//! Each connection has one request in flight, and the node responds once all of its payments are
//! final and durable. That response time is the latency of each payment in the request. At a fixed
//! rate, latency is measured from the scheduled send time, which avoids coordinated omission.

use hdrhistogram::Histogram;
use kanjo_api::{SubmitOutcome, frames};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::{Client, ClientError};
use kanjo_types::{SignedTransaction, codec};
use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// A request body of framed, signed transactions.
pub struct Request<'a> {
    /// The encoded frames.
    pub bytes: Cow<'a, [u8]>,
    /// Number of transactions.
    pub transactions: usize,
    /// Number of payments. Exceeds `transactions` if the transactions are batches.
    pub payments: u64,
}

/// A sequence of requests.
pub trait Source: Sync {
    /// Returns the request at `position`, or `None` past the end.
    fn request(&self, position: usize) -> CliResult<Option<Request<'_>>>;
}

/// A prepared request held in memory.
pub struct PreparedRequest {
    /// The encoded frames.
    pub bytes: Vec<u8>,
    /// Number of transactions.
    pub transactions: usize,
    /// Number of payments.
    pub payments: u64,
}

impl PreparedRequest {
    /// Frames transactions that are one payment each.
    pub fn of(signed: &[SignedTransaction]) -> Self {
        let mut bytes = Vec::new();
        signed.iter().for_each(|one| frames::append(&codec::to_bytes(one), &mut bytes));
        Self { bytes, transactions: signed.len(), payments: signed.len() as u64 }
    }
}

impl From<PreparedRequest> for Request<'_> {
    fn from(PreparedRequest { bytes, transactions, payments }: PreparedRequest) -> Self {
        Self { bytes: bytes.into(), transactions, payments }
    }
}

impl Source for [PreparedRequest] {
    fn request(&self, position: usize) -> CliResult<Option<Request<'_>>> {
        Ok(self.get(position).map(|ready| Request {
            bytes: Cow::Borrowed(&ready.bytes),
            transactions: ready.transactions,
            payments: ready.payments,
        }))
    }
}

/// The results of a load run.
pub struct Outcome {
    /// Time from the first request to the last response.
    pub elapsed: Duration,
    /// Number of payments that succeeded and are final.
    pub payments: u64,
    /// Number of transactions that were refused or failed.
    pub failed: u64,
    /// Description of the first refusal or failure.
    pub first_failure: Option<String>,
    /// Microseconds from a request's actual or scheduled send time to its response, with one sample
    /// per payment.
    pub latency_us: Histogram<u64>,
}

impl Outcome {
    /// Fails if a transaction was refused or has failed.
    pub fn require_success(&self) -> CliResult {
        let failed = |failure| Err(CliError::new("bench", format!("an order failed: {failure}")));
        self.first_failure.as_ref().map_or(Ok(()), failed)
    }

    /// Returns the latency at `quantile` (0 to 1), in microseconds.
    pub fn latency_at(&self, quantile: f64) -> u64 {
        self.latency_us.value_at_quantile(quantile)
    }
}

/// Creates a latency histogram with three significant digits and a range of ten minutes.
pub fn histogram() -> CliResult<Histogram<u64>> {
    Histogram::new_with_bounds(1, 600_000_000, 3).map_err(|error| CliError::new("histogram", error))
}

struct LoadState<'a, S: Source + ?Sized> {
    options: &'a LoadOptions<'a>,
    source: &'a S,
    payments: AtomicU64,
    failed: AtomicU64,
    first_failure: Mutex<Option<String>>,
    progress: &'a (dyn Fn(LoadProgress) + Sync),
}

/// A progress report, made for each response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoadProgress {
    /// The request's position in its [`Source`].
    pub position: usize,
    /// Payments completed so far, across all requests.
    pub total: u64,
    /// Payments in this request.
    pub payments: u64,
    /// Transactions of this request that were refused or failed.
    pub failed: u64,
    /// Microseconds since this request's actual or scheduled send time.
    pub latency_us: u64,
}

/// Options of a load run.
pub struct LoadOptions<'a> {
    /// Clients to send through, in round-robin order.
    pub clients: &'a [Client],
    /// Number of connections, each with one request in flight.
    pub connections: usize,
    /// Fixed send rate. With `None`, each connection sends as soon as it has its previous response.
    pub pace: Option<Pace>,
}

/// A fixed payment rate. Latency is measured from each request's scheduled time, so a slow response
/// also counts against the requests queued behind it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    /// Payments per second.
    pub rate: u64,
    /// Payments in each request.
    pub each: u64,
}

impl Pace {
    /// Returns the scheduled send time of the request at `position`, relative to the start.
    fn due(self, position: usize) -> Duration {
        let before = (position as u64).saturating_mul(self.each);
        Duration::from_micros(before.saturating_mul(1_000_000) / self.rate.max(1))
    }
}

/// A connection's turn to send one request.
#[derive(Debug, Clone, Copy)]
pub struct Turn {
    /// Number of the request, counted from 0 across all connections.
    pub position: usize,
    due: Option<Instant>,
}

impl Turn {
    /// Sleeps until the request is due, and returns the time from which its latency counts.
    pub fn wait(self) -> Instant {
        let Some(due) = self.due else { return Instant::now() };
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        due
    }
}

/// Runs one thread per element of `connections`, which calls `send` with that element until `send`
/// breaks or fails. Returns the elements once all threads have ended.
///
/// # Errors
/// Returns the first connection's error, if any failed.
///
/// # Panics
/// Passes on a panic of `send`.
pub fn drive<C: Send>(
    connections: Vec<C>,
    pace: Option<Pace>,
    send: impl Fn(&mut C, Turn) -> CliResult<ControlFlow<()>> + Sync,
) -> CliResult<Vec<C>> {
    let (start, next) = (Instant::now(), AtomicUsize::new(0));
    let work = |mut connection: C| loop {
        let position = next.fetch_add(1, Ordering::Relaxed);
        let turn = Turn { position, due: pace.map(|pace| start + pace.due(position)) };
        if send(&mut connection, turn)?.is_break() {
            return Ok(connection);
        }
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = connections.into_iter().map(|it| scope.spawn(|| work(it))).collect();
        let joined = threads.into_iter().map(|thread| thread.join());
        joined
            .map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Sends all requests from `source`, calling `progress` for each response.
///
/// # Errors
/// Fails if a request gets no valid response. Refused payments only count in [`Outcome::failed`].
pub fn run<S: Source + ?Sized>(
    options: &LoadOptions<'_>,
    source: &S,
    progress: &(dyn Fn(LoadProgress) + Sync),
) -> CliResult<Outcome> {
    let shared = LoadState {
        options,
        source,
        payments: AtomicU64::new(0),
        failed: AtomicU64::new(0),
        first_failure: Mutex::new(None),
        progress,
    };
    let mut latency_us = histogram()?;
    let connections = vec![latency_us.clone(); options.connections.max(1)];
    let start = Instant::now();
    let parts = drive(connections, options.pace, |latency, turn| send(&shared, latency, turn))?;
    let elapsed = start.elapsed();
    for part in parts {
        latency_us.add(part).map_err(|error| CliError::new("histogram", error))?;
    }
    let first_failure = shared.first_failure.into_inner().unwrap_or_default();
    Ok(Outcome {
        elapsed,
        payments: shared.payments.into_inner(),
        failed: shared.failed.into_inner(),
        first_failure,
        latency_us,
    })
}

fn send<S: Source + ?Sized>(
    shared: &LoadState<'_, S>,
    latency: &mut Histogram<u64>,
    turn: Turn,
) -> CliResult<ControlFlow<()>> {
    let Some(request) = shared.source.request(turn.position)? else {
        return Ok(ControlFlow::Break(()));
    };
    let clients = shared.options.clients;
    let client = clients
        .get(turn.position % clients.len().max(1))
        .ok_or_else(|| CliError::new("load", "no nodes to send payments to"))?;
    let from = turn.wait();
    let answer = client.submit_frames(&request.bytes)?;
    let us = u64::try_from(from.elapsed().as_micros()).unwrap_or(u64::MAX).max(1);
    latency.saturating_record_n(us, request.payments.max(1));
    let failed = count(shared, &request, &answer.outcomes)?;
    let total = shared.payments.load(Ordering::Relaxed);
    let (position, payments) = (turn.position, request.payments);
    (shared.progress)(LoadProgress { position, total, payments, failed, latency_us: us });
    Ok(ControlFlow::Continue(()))
}

/// Adds the outcomes of a request to the totals, and returns how many are not successes.
fn count<S: Source + ?Sized>(
    shared: &LoadState<'_, S>,
    request: &Request<'_>,
    outcomes: &[SubmitOutcome],
) -> CliResult<u64> {
    if outcomes.len() != request.transactions {
        return Err(CliError::new(
            "bad_response",
            format!("{} outcomes for {} transactions", outcomes.len(), request.transactions),
        ));
    }
    let failed = outcomes.iter().filter(|outcome| !succeeded(outcome)).count() as u64;
    let transactions = request.transactions.max(1) as u64;
    let each = request.payments / transactions;
    let payments = if failed == 0 { request.payments } else { each * (transactions - failed) };
    shared.payments.fetch_add(payments, Ordering::Relaxed);
    if failed > 0 {
        shared.failed.fetch_add(failed, Ordering::Relaxed);
        if let (Some(outcome), Ok(mut first)) =
            (outcomes.iter().find(|outcome| !succeeded(outcome)), shared.first_failure.lock())
        {
            first.get_or_insert_with(|| describe(outcome));
        }
    }
    Ok(failed)
}

fn succeeded(outcome: &SubmitOutcome) -> bool {
    matches!(outcome, SubmitOutcome::Recorded { result, .. } if result.is_ok())
}

fn describe(outcome: &SubmitOutcome) -> String {
    match outcome {
        SubmitOutcome::Recorded { id, result, .. } => format!("{result} (transaction {id})"),
        SubmitOutcome::Refused { refusal, field } => format!("{refusal} (field: {field})"),
    }
}

/// Returns the number of threads for CPU-bound work: one per core.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

/// Runs `work` for each index in `0..count` on all cores, and returns the results in index order.
pub fn on_all_cores<T: Send>(
    count: usize,
    work: impl Fn(usize) -> CliResult<T> + Sync,
) -> CliResult<Vec<T>> {
    on_threads(cores(), count, work)
}

/// Works like [`on_all_cores`] with the given number of threads. Use more threads than cores for
/// I/O-bound work.
pub fn on_threads<T: Send>(
    threads: usize,
    count: usize,
    work: impl Fn(usize) -> CliResult<T> + Sync,
) -> CliResult<Vec<T>> {
    let workers = std::iter::repeat_with(Vec::new).take(threads.max(1)).collect();
    let parts = drive(workers, None, |results, Turn { position, .. }| {
        if position >= count {
            return Ok(ControlFlow::Break(()));
        }
        results.push((position, work(position)?));
        Ok(ControlFlow::Continue(()))
    })?;
    let mut all: Vec<(usize, T)> = parts.into_iter().flatten().collect();
    all.sort_unstable_by_key(|(position, _)| *position);
    Ok(all.into_iter().map(|(_, results)| results).collect())
}

/// Submits one transaction with [`Client::submit`], which may join it with those of other threads,
/// or several as one request, so that fault tests cover both ways.
///
/// # Errors
/// Fails if the request gets no response, or is refused as a whole.
pub fn submit(
    client: &Client,
    transactions: &[SignedTransaction],
) -> Result<Vec<SubmitOutcome>, ClientError> {
    if let [one] = transactions {
        return client.submit(one).map(|outcome| vec![outcome]);
    }
    let mut bytes = Vec::new();
    transactions.iter().for_each(|it| frames::append(&codec::to_bytes(it), &mut bytes));
    client.submit_frames(&bytes).map(|response| response.outcomes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_due_at_their_rate() {
        let at = |rate, each, position| Pace { rate, each }.due(position);
        assert_eq!(at(1_000, 5, 0), Duration::ZERO);
        assert_eq!(at(1_000, 5, 200), Duration::from_secs(1));
        assert_eq!(at(10_000, 50, 3), Duration::from_millis(15));
    }

    #[test]
    fn work_on_all_cores_keeps_its_order() {
        let squares = on_all_cores(1_000, |n| Ok(n * n)).expect("done");
        assert!(squares.iter().enumerate().all(|(n, square)| n * n == *square));
        let failed =
            on_all_cores(10, |n| if n == 7 { Err(CliError::new("seven", "no")) } else { Ok(n) });
        assert_eq!(failed.map(|_| ()).expect_err("fails").code, "seven");
    }
}
