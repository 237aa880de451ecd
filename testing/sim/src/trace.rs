//! The event trace: a running hash over all events, and the most recent lines for debugging.

use crate::time;
use kanjo_types::Hash;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::VecDeque;

#[derive(Default)]
struct State {
    hasher: Sha256,
    lines: VecDeque<String>,
    count: u64,
}

/// The event log of a run. Two runs with the same seed have the same hash.
pub struct Trace {
    state: Mutex<State>,
    /// Number of lines retained.
    lines_max: usize,
    /// Whether to print every line immediately.
    live: bool,
}

impl Trace {
    /// Creates a trace that retains the last `lines_max` lines and, if `live`, also prints each to
    /// stderr.
    #[must_use]
    pub fn new(lines_max: usize, live: bool) -> Self {
        Self { state: Mutex::default(), lines_max, live }
    }

    /// Records an event.
    pub fn record(&self, text: impl AsRef<str>) {
        let line = format!("{:>12} {}", time::millis_since_start(), text.as_ref());
        if self.live {
            eprintln!("{line}");
        }
        let mut state = self.state.lock();
        state.hasher.update(line.as_bytes());
        state.hasher.update(b"\n");
        state.count += 1;
        if state.lines.len() >= self.lines_max {
            state.lines.pop_front();
        }
        state.lines.push_back(line);
    }

    /// Returns the hash over all events so far.
    #[must_use]
    pub fn hash(&self) -> Hash {
        Hash(self.state.lock().hasher.clone().finalize().into())
    }

    /// Returns the number of events.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.state.lock().count
    }

    /// Returns the most recent events.
    #[must_use]
    pub fn tail(&self) -> Vec<String> {
        self.state.lock().lines.iter().cloned().collect()
    }
}
