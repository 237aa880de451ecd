//! Chaos testing: fault injection on a cluster of real processes under load.
//!
//! ```text
//!  clients ──▶ nodes ◀── every connection goes through a fault proxy ──▶ nodes
//!     │          └ nodes and sentinels are processes; each node has its own data
//!     │                ▲ SIGKILL, SIGSTOP, SIGTERM, partitions, delays, full disks, one at a time
//!     └ every response is recorded, and checked against all nodes at the end
//! ```
//! The simulator ([`kanjo-sim`](../kanjo_sim/index.html)) covers far more scenarios per second and
//! replays them deterministically. This crate tests what the simulator replaces: processes,
//! sockets, files, the kernel's full-disk behaviour and client retries.
//!
//! [`run`] does all of that with payments. The soak, shards and regions drills use the same
//! [`workload`] and [`checker`], and the soak also the [`Injector`].
//!
//! # Invariants checked in every run
//! - Those of the [`checker`]: every executor has exactly what the clients were told.
//! - All executors have the same state, and each one's data passes verification.
//! - Within a minute after a fault ends, all nodes are voting and payments succeed.
//! - No process exits unexpectedly, except a sentinel whose disk is full.
#![forbid(unsafe_code)]

mod bit_flip;
pub mod checker;
mod cluster;
mod faults;
mod injector;
mod proxy;
mod run;
mod small_disk;
mod violations;
pub mod workload;

pub use cluster::{Cluster, ProcessIds};
pub use faults::{Fault, FaultGroup, FaultSequence};
pub use injector::Injector;
pub use proxy::Link;
pub use run::{Options, run};

use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Display;

/// An error in the harness itself that prevents the run from continuing.
#[derive(Debug, thiserror::Error)]
#[error("{context}: {cause}")]
pub struct HarnessError {
    context: String,
    cause: String,
}

impl HarnessError {
    /// Creates an error from what was being done and why it failed.
    pub fn new(context: impl Display, cause: impl Display) -> Self {
        Self { context: context.to_string(), cause: cause.to_string() }
    }
}

impl From<kanjo_cli_kit::error::CliError> for HarnessError {
    fn from(error: kanjo_cli_kit::error::CliError) -> Self {
        let hint = error.hint.map(|hint| format!(" ({hint})")).unwrap_or_default();
        Self::new(error.code, error.message + &hint)
    }
}

impl From<HarnessError> for kanjo_cli_kit::error::CliError {
    fn from(error: HarnessError) -> Self {
        Self::new("drill", error)
    }
}

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// Seed for faults and payments. Timing depends on the machine and is not reproducible.
    pub seed: u64,
    /// Duration of the load, in seconds.
    pub seconds: u64,
    /// Number of injections of each fault.
    pub faults: BTreeMap<String, u64>,
    /// Number of payments acknowledged as recorded.
    pub acknowledged: u64,
    /// Number of refused payments, by code.
    pub refused: BTreeMap<String, u64>,
    /// Number of payments whose outcome the client did not learn, by reason.
    pub unknown: BTreeMap<String, u64>,
    /// Number of unacknowledged payments that were nevertheless recorded.
    pub unknown_recorded: u64,
    /// Final height.
    pub height: u64,
    /// Longest gap between acknowledged payments while a majority was available, and when it began,
    /// in milliseconds.
    pub longest_gap_with_majority_ms: (u64, u64),
    /// Longest such gap that overlaps a period without a majority, and when it began.
    pub longest_gap_without_majority_ms: (u64, u64),
    /// Longest time from the end of a fault until all nodes were voting again.
    pub longest_recovery_ms: u64,
    /// Number of full-disk faults that the node reported in its status.
    pub storage_full_reported: u64,
    /// Number of sentinel exits caused by a full disk.
    pub sentinel_exits_on_full_disk: u32,
    /// Number of in-memory rollbacks of uncommitted blocks.
    pub rollbacks: u64,
    /// Faults that this machine could not inject, with the reason.
    pub not_run: Vec<String>,
    /// Invariant violations.
    pub violations: Vec<String>,
}
