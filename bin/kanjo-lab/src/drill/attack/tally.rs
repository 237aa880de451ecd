//! Counts an attack's requests and responses across its threads, and signals when to stop.

use kanjo_cli_kit::error::{CliError, CliResult};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Response label of a successful payment.
pub const DONE: &str = "done";

/// Interval at which a condition is checked, and the time after which it is given up on.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLL_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns whether `holds` becomes true within a minute.
pub fn eventually(mut holds: impl FnMut() -> CliResult<bool>) -> CliResult<bool> {
    let timeout = StopSignal::new(POLL_TIMEOUT);
    while !timeout.is_stopped() {
        if holds()? {
            return Ok(true);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(false)
}

/// Tells attacker threads to stop once the concurrent honest payments have finished.
pub struct StopSignal {
    stopped: AtomicBool,
    deadline: Instant,
}

impl StopSignal {
    /// Creates a signal that fires by itself after `timeout`.
    pub fn new(timeout: Duration) -> Self {
        Self { stopped: AtomicBool::new(false), deadline: Instant::now() + timeout }
    }

    /// Signals all threads to stop.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
    }

    /// Sleeps until the signal fires.
    pub fn wait(&self) {
        while !self.is_stopped() {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns whether the signal has fired.
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire) || Instant::now() >= self.deadline
    }
}

/// The requests an attack sent and the responses it received.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tally {
    /// Counts by request label and response label.
    pub responses: BTreeMap<(&'static str, String), u64>,
    /// Bytes sent.
    pub bytes: u64,
    /// Security violations: cases in which the attack succeeded.
    pub breaches: Vec<String>,
    /// Additional notes for the report.
    pub notes: Vec<String>,
    /// Amount the victim legitimately paid the attacker, since an attack may start from a genuine
    /// payment.
    pub authorized_amount: u128,
}

impl Tally {
    /// Counts one response.
    pub fn count(&mut self, sent: &'static str, met: impl Into<String>) {
        *self.responses.entry((sent, met.into())).or_default() += 1;
    }

    /// Records `breach` unless the defence has held.
    pub fn require(&mut self, has_held: bool, breach: impl Into<String>) {
        if !has_held {
            self.breaches.push(breach.into());
        }
    }

    /// Merges two tallies.
    #[must_use]
    pub fn merge(mut self, other: Self) -> Self {
        for (key, count) in other.responses {
            *self.responses.entry(key).or_default() += count;
        }
        self.bytes += other.bytes;
        self.breaches.extend(other.breaches);
        self.notes.extend(other.notes);
        self.authorized_amount += other.authorized_amount;
        self
    }

    /// Returns the number of responses counted.
    pub fn sent(&self) -> u64 {
        self.responses.values().sum()
    }

    /// Records every successful payment in this tally as a breach.
    #[must_use]
    pub fn expect_no_success(mut self) -> Self {
        let done = self.responses.iter().filter(|((_, met), _)| met == DONE);
        let breaches: Vec<String> =
            done.map(|((sent, _), count)| format!("{sent}: succeeded {count} times")).collect();
        self.breaches.extend(breaches);
        self
    }
}

/// Runs `work` on `threads` threads, passing each its index, and merges their tallies.
pub fn run_threads(threads: usize, work: impl Fn(usize) -> Tally + Sync) -> CliResult<Tally> {
    let work = &work;
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            (0..threads).map(|number| scope.spawn(move || work(number))).collect();
        let joined: Vec<_> = threads.into_iter().map(|thread| thread.join().ok()).collect();
        joined.into_iter().try_fold(Tally::default(), |all, part| match part {
            Some(part) => Ok(all.merge(part)),
            None => Err(panicked()),
        })
    })
}

/// Returns the error for a panicked attacker thread.
pub fn panicked() -> CliError {
    CliError::new("attack", "an attacker thread panicked")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tallies_merge_and_a_success_is_a_breach() {
        let all = run_threads(3, |number| {
            let mut tally = Tally { bytes: 7, ..Tally::default() };
            tally.count("a forged payment", "bad_signature");
            if number == 1 {
                tally.count("a forged payment", DONE);
            }
            tally
        });
        let all = all.expect("counted");
        assert_eq!((all.sent(), all.bytes), (4, 21));
        assert_eq!(
            all.clone().expect_no_success().breaches,
            ["a forged payment: succeeded 1 times"]
        );
        assert!(all.breaches.is_empty());
    }

    #[test]
    fn the_signal_fires_on_stop_or_at_the_deadline() {
        let until = StopSignal::new(Duration::from_secs(60));
        assert!(!until.is_stopped());
        until.stop();
        assert!(until.is_stopped());
        assert!(StopSignal::new(Duration::ZERO).is_stopped());
    }
}
