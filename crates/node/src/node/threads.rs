//! The node's threads, grouped by the phase of the shutdown in which they are joined.
//!
//! # Invariants
//! - A panic on any of these threads fails the node.

use crate::health::HealthMonitor;
use crate::node::{StartError, StopError};
use std::thread::JoinHandle;

/// The threads that a shutdown joins together, in the order in which it does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Group {
    /// Signature verification workers.
    Admission,
    /// The sequencer and the sealer.
    Producer,
    /// A member's finality thread.
    Finality,
    /// The remaining pipeline stages.
    Stage,
    /// Write-behind and maintenance.
    Background,
}

/// The threads of one node.
pub(super) struct Threads {
    health: HealthMonitor,
    running: Vec<(Group, &'static str, JoinHandle<()>)>,
}

impl Threads {
    pub(super) fn new(health: HealthMonitor) -> Self {
        Self { health, running: Vec::new() }
    }

    pub(super) fn spawn(
        &mut self,
        group: Group,
        name: &'static str,
        work: impl FnOnce() + Send + 'static,
    ) -> Result<(), StartError> {
        let health = self.health.clone();
        let guarded = move || {
            let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
            if outcome.is_err() {
                // An invariant is broken, so nothing more may be built on this state.
                health.fail(format!("the {name} thread panicked"));
            }
        };
        let handle = std::thread::Builder::new().name(format!("kanjo-{name}")).spawn(guarded);
        self.running.push((group, name, handle.map_err(StartError::Thread)?));
        Ok(())
    }

    /// Waits for the threads of a group to end.
    pub(super) fn join(&mut self, group: Group) -> Result<(), StopError> {
        let mut panicked = None;
        for (_, name, handle) in self.running.extract_if(.., |(of, ..)| *of == group) {
            if handle.join().is_err() {
                panicked = Some(name);
            }
        }
        panicked.map_or(Ok(()), |name| Err(StopError::Panicked(name)))
    }
}
