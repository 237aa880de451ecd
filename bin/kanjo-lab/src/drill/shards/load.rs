//! The drill's load generator: random payments at a rate that can change.
//!
//! # Invariants
//! - A signed request is resent, byte for byte, until all its payments are acknowledged. The
//!   expected balances are therefore exact once the load has drained.

use super::TIMEOUT;
use crate::bench::apps::payments::RandomPayments;
use crate::drill::recorder::Recorder;
use crate::drill::responses::{Payment, Response};
use kanjo_api::SubmitOutcome;
use kanjo_cli_devnet::load::{LoadProgress, Pace, PreparedRequest, drive};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::Client;
use kanjo_types::{Refusal, ResultCode, SignedTransaction, TransactionId};
use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Requests per second. The rate of payments determines their size.
pub const REQUESTS_PER_SECOND: u64 = 10;
/// Connections, each with one request in flight.
const CONNECTIONS: usize = 8;
/// A request that is this far behind its schedule is skipped, so that no burst follows a pause.
const LATENESS_MAX: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The settings and the results of the load.
#[derive(Default)]
pub struct LoadState {
    /// Payments per second. At 0, the load ends once the requests in flight are acknowledged.
    pub rate: u64,
    /// Whether to end without waiting for those requests.
    pub is_aborted: bool,
    /// The nodes that take requests in turn.
    pub nodes: Vec<Client>,
    /// The acknowledged payments, in the order of the responses.
    pub payments: Vec<Payment>,
    /// The number of requests that were resent, by error code.
    pub retries: BTreeMap<String, u64>,
}

/// The state that the connections share with the drill.
pub struct Load {
    pub recorder: Recorder,
    state: Mutex<LoadState>,
}

impl Load {
    /// Prepares a load of `rate` payments per second, and starts the recorder's clock.
    pub fn new(nodes: Vec<Client>, rate: u64) -> Self {
        let state = Mutex::new(LoadState { rate, nodes, ..LoadState::default() });
        Self { recorder: Recorder::new(), state }
    }

    /// Locks the state.
    pub fn state(&self) -> MutexGuard<'_, LoadState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends payments until the rate is 0 or the load is aborted. An error aborts it.
    pub fn run(&self, accounts: &mut RandomPayments) -> CliResult {
        let (accounts, pace) = (Mutex::new(accounts), Pace { rate: REQUESTS_PER_SECOND, each: 1 });
        let finished = drive(vec![(); CONNECTIONS], Some(pace), |(), turn| {
            let due = turn.wait();
            let count = self.state().rate.div_ceil(REQUESTS_PER_SECOND) as usize;
            if count == 0 || self.state().is_aborted {
                return Ok(ControlFlow::Break(()));
            }
            if due.elapsed() <= LATENESS_MAX {
                let signed = accounts.lock().unwrap_or_else(PoisonError::into_inner).sign(count);
                let sent = signed.and_then(|signed| self.send(&signed, turn.position));
                sent.inspect_err(|_| self.state().is_aborted = true)?;
            }
            Ok(ControlFlow::Continue(()))
        });
        finished.map(drop)
    }

    /// Sends one request to one node after another, from the one at `position`.
    fn send(&self, signed: &[SignedTransaction], mut position: usize) -> CliResult {
        let (request, sent_at) = (PreparedRequest::of(signed), Instant::now());
        let mut acknowledged = HashSet::new();
        while let Some(node) = self.node(position) {
            let code = match node.submit_frames(&request.bytes) {
                Ok(response) => match self.record(response.outcomes, sent_at, &mut acknowledged)? {
                    Some(refusal) => refusal.code().to_owned(),
                    None => break,
                },
                Err(error) if error.is_temporary() => error.code().unwrap_or("unreachable").into(),
                Err(error) => return Err(error.into()),
            };
            if sent_at.elapsed() > TIMEOUT {
                let message = format!("payments still fail with {code} after {TIMEOUT:?}");
                return Err(CliError::new("payment", message));
            }
            *self.state().retries.entry(code).or_default() += 1;
            position += 1;
            std::thread::sleep(RETRY_DELAY);
        }
        Ok(())
    }

    /// Returns the node whose turn it is, unless the load is aborted.
    fn node(&self, position: usize) -> Option<Client> {
        let state = self.state();
        let node = state.nodes.get(position.checked_rem(state.nodes.len())?);
        node.filter(|_| !state.is_aborted).cloned()
    }

    /// Records the first acknowledgement of each payment. Returns a temporary refusal, if any.
    fn record(
        &self,
        outcomes: Vec<SubmitOutcome>,
        sent_at: Instant,
        acknowledged: &mut HashSet<TransactionId>,
    ) -> CliResult<Option<Refusal>> {
        let (mut state, mut temporary) = (self.state(), None);
        let (before, answered_at) = (state.payments.len() as u64, Instant::now());
        for outcome in outcomes {
            match outcome {
                SubmitOutcome::Recorded { result: ResultCode::Ok, id, height, .. } => {
                    let response = Response::Acknowledged(height);
                    let payment = Payment { id, site: 0, sent_at, answered_at, response };
                    state.payments.extend(acknowledged.insert(id).then_some(payment));
                }
                SubmitOutcome::Refused { refusal, .. }
                    if refusal.is_temporary() && refusal != Refusal::UnknownAuthor =>
                {
                    temporary = Some(refusal);
                }
                other => {
                    return Err(CliError::new("payment", format!("a payment failed: {other:?}")));
                }
            }
        }
        let (total, latency_us) =
            (state.payments.len() as u64, sent_at.elapsed().as_micros() as u64);
        self.recorder.record_response(LoadProgress { total, payments: total - before, latency_us });
        Ok(temporary)
    }

    /// Returns the longest time without an acknowledgement from `since` until now.
    pub fn longest_pause(&self, since: Instant) -> Duration {
        let state = self.state();
        let times = state.payments.iter().map(|it| it.answered_at).filter(|at| *at > since);
        let gaps = [since].into_iter().chain(times.clone()).zip(times.chain([Instant::now()]));
        gaps.map(|(from, to)| to - from).max().unwrap_or_default()
    }
}
