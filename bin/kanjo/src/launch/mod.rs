//! Runs nodes, sentinels and gateways as child processes on this machine.
//!
//! This is the one launcher behind `kanjo cluster dev`, the benchmarks, the drills, the chaos runs
//! and the process tests.
//!
//! ```text
//!  Cluster ──▶ Member ──▶ Process (node), Process (sentinel)
//! ```
//!
//! # Invariants
//! - Every child's standard input is a pipe from this process, and every server started here exits
//!   when that pipe closes. So no child outlives this process, even if it is killed.

mod cluster;
mod process;

pub use cluster::{Binaries, Cluster, Component, Member};
pub use process::{Process, gateway_command, node_command};
