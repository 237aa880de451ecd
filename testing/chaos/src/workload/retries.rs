//! Retries of requests that a fault has interrupted.

use super::lock;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::ClientError;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Why an attempt has no result.
pub enum Setback {
    /// A fault explains it, so the attempt is repeated.
    Temporary(CliError),
    /// No fault may cause this.
    Fatal(CliError),
}

impl From<ClientError> for Setback {
    fn from(error: ClientError) -> Self {
        if error.is_temporary() { Self::Temporary(error.into()) } else { Self::Fatal(error.into()) }
    }
}

impl From<CliError> for Setback {
    fn from(error: CliError) -> Self {
        Self::Fatal(error)
    }
}

/// A retry policy, which counts the attempts that it repeats.
pub struct Retries {
    timeout: Duration,
    backoff: Duration,
    counts: Mutex<BTreeMap<String, u64>>,
    is_aborted: AtomicBool,
}

impl Retries {
    /// Creates a policy that waits `backoff` between attempts, and gives up after `timeout`.
    pub fn new(timeout: Duration, backoff: Duration) -> Self {
        Self { timeout, backoff, counts: Mutex::default(), is_aborted: AtomicBool::new(false) }
    }

    /// Repeats `attempt` until it has a result.
    ///
    /// # Errors
    /// Returns a fatal error at once, and a temporary one after the timeout or an abort.
    pub fn run<T>(&self, mut attempt: impl FnMut() -> Result<T, Setback>) -> CliResult<T> {
        let deadline = Instant::now() + self.timeout;
        loop {
            match attempt() {
                Ok(value) => return Ok(value),
                Err(Setback::Fatal(error)) => return Err(error),
                Err(Setback::Temporary(error)) if self.timeout.is_zero() || self.is_aborted() => {
                    return Err(error);
                }
                Err(Setback::Temporary(error)) if Instant::now() > deadline => {
                    let message = format!("no outcome in {:?}: {}", self.timeout, error.message);
                    return Err(CliError { message, ..error });
                }
                Err(Setback::Temporary(error)) => {
                    *lock(&self.counts).entry(error.code).or_default() += 1;
                }
            }
            std::thread::sleep(self.backoff);
        }
    }

    /// Returns the number of repeated attempts, by the code of their error.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        lock(&self.counts).clone()
    }

    /// Makes the current attempts the last ones.
    pub fn abort(&self) {
        self.is_aborted.store(true, Ordering::Release);
    }

    /// Returns whether [`Self::abort`] has been called.
    pub fn is_aborted(&self) -> bool {
        self.is_aborted.load(Ordering::Acquire)
    }
}
