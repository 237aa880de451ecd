//! Snapshot transfer: a new or far-behind member fetches certified state instead of executing all
//! history. [`kanjo_node_data::persist::snapshot`] has the format, and why the tail is needed.
//!
//! ```text
//!  joining member                                  any peer, on the topic `snapshot`
//!  Offer ────────────────────────────────────────▶ its snapshots, the start and end of its log
//!  Manifest ── verified from the genesis ────────▶
//!  Chunks ──── each against the manifest ────────▶
//!  Blocks ──── each against its certificate ─────▶
//!  restart within the process: install, crash recovery, then Raft
//! ```
//! The server keeps no state per client, so a transfer can continue with another peer.

pub mod client;
pub mod compactor;
mod deadline;
pub mod replacement;
pub mod server;
mod tail;

use kanjo_api::cluster::RecoveryView;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// The state of this member's transfer that other threads see.
#[derive(Default)]
pub struct TransferState {
    pauses_replication: AtomicBool,
    progress: Mutex<Option<RecoveryView>>,
}

impl TransferState {
    /// Returns whether log entries are refused, because a snapshot is about to replace the log.
    pub(crate) fn pauses_replication(&self) -> bool {
        self.pauses_replication.load(Ordering::Acquire)
    }

    /// Pauses or resumes the replication of the log to this member.
    pub fn pause_replication(&self, pauses: bool) {
        self.pauses_replication.store(pauses, Ordering::Release);
    }

    /// Describes the transfer, if this member needs one.
    pub(crate) fn view(&self) -> Option<RecoveryView> {
        self.progress.lock().clone()
    }

    fn show(&self, reason: String, waiting_for: String) {
        let state = "catching_up".to_owned();
        *self.progress.lock() = Some(RecoveryView { state, reason, waiting_for });
    }

    fn clear(&self) {
        *self.progress.lock() = None;
        self.pause_replication(false);
    }
}
