//! The drill's load: random payments at a rate that can change.
//!
//! # Invariants
//! - A payment is resent, byte for byte, until it is acknowledged. No outcome is therefore unknown
//!   once the load has drained.

use super::TIMEOUT;
use crate::drill::recorder::Recorder;
use kanjo_chaos::workload::{Retries, Submitter, Workload};
use kanjo_cli_devnet::load::Pace;
use kanjo_cli_kit::error::CliResult;
use kanjo_client::Client;
use kanjo_types::ResultCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Requests per second. The rate of payments determines their size.
pub const REQUESTS_PER_SECOND: u64 = 10;
/// Connections, each with one request in flight.
const CONNECTIONS: usize = 8;
/// A request that is this far behind its schedule is skipped, so that no burst follows a pause.
const LATENESS_MAX: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The state that the connections share with the drill.
pub struct Load {
    pub workload: Workload,
    pub submitter: Submitter,
    /// Payments per second.
    pub rate: AtomicU64,
    pub recorder: Recorder,
}

impl Load {
    /// Prepares a load of `rate` payments per second, and starts the recorder's clock.
    pub fn new(workload: Workload, nodes: Vec<Client>, rate: u64) -> Self {
        let submitter = workload.submitter(nodes, Arc::new(Retries::new(TIMEOUT, RETRY_DELAY)));
        Self { workload, submitter, rate: rate.into(), recorder: Recorder::default() }
    }

    /// Sends payments until the workload is stopped. An error stops it.
    pub fn run(&self) -> CliResult {
        let pace = Pace { rate: REQUESTS_PER_SECOND, each: 1 };
        self.workload.run(vec![(); CONNECTIONS], pace, LATENESS_MAX, 0, |(), rng| {
            let payments = self.rate.load(Ordering::Relaxed).div_ceil(REQUESTS_PER_SECOND);
            let drafts: Vec<_> = (0..payments).map(|_| self.workload.payment(rng)).collect();
            let sent_at = Instant::now();
            let receipts = match self.submitter.submit_all(&drafts) {
                // This error must not hide the one for which the drill has aborted the load.
                Err(_) if self.submitter.retries.is_aborted() => return Ok(()),
                receipts => receipts?,
            };
            let latency_us = sent_at.elapsed().as_micros() as u64;
            self.recorder.record_response(None, payments, 0, latency_us);
            receipts.into_iter().try_for_each(|it| it.require(ResultCode::Ok).map(drop))
        })
    }

    /// Ends the load without waiting until the requests in flight are acknowledged.
    pub fn abort(&self) {
        self.workload.stop();
        self.submitter.retries.abort();
    }
}
