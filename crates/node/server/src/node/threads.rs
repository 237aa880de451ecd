//! The node's threads, grouped by the phase of the shutdown in which they are joined.
//!
//! # Invariants
//! - A panic on any of these threads fails the node, unless the state store has failed: the node is
//!   then restarted.

use crate::node::{StartError, StopError};
use kanjo_cache::Storage;
use kanjo_node_data::health::HealthMonitor;
use std::sync::Arc;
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
    storage: Arc<Storage>,
    running: Vec<(Group, &'static str, JoinHandle<()>)>,
}

impl Threads {
    pub(super) fn new(health: HealthMonitor, storage: Arc<Storage>) -> Self {
        Self { health, storage, running: Vec::new() }
    }

    pub(super) fn spawn(
        &mut self,
        group: Group,
        name: &'static str,
        work: impl FnOnce() + Send + 'static,
    ) -> Result<(), StartError> {
        let (health, storage) = (self.health.clone(), self.storage.clone());
        let guarded = move || {
            let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
            match outcome.map_err(|_| storage.failure()) {
                Ok(()) => {}
                Err(Some(failure)) => health.request_restart(&failure.to_string()),
                // An invariant is broken, so nothing more may be built on this state.
                Err(None) => health.fail(format!("the {name} thread panicked")),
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
