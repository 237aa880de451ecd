//! Runs nodes, sentinels and gateways as child processes on this machine.
//!
//! This is the one launcher behind `kanjo cluster dev`, the benchmarks, the drills, the chaos runs
//! and the process tests.
//!
//! ```text
//!  Cluster ──▶ Member ──▶ Process (node), Process (sentinel)
//!  ZoneNetwork ──▶ a Cluster or one node per zone, relayers, the bank link, the core bank
//! ```
//!
//! # Invariants
//! - Every child's standard input is a pipe from this process, and every server started here exits
//!   when that pipe closes. So no child outlives this process, even if it is killed.

mod cluster;
mod process;
mod service;
mod zone_load;
mod zone_setup;
mod zones;

pub use cluster::{Binaries, Cluster, Component, Member};
pub(crate) use process::sentinel_command;
pub use process::{Process, gateway_command, node_command};
pub use zone_load::Customer;
pub use zone_setup::{ACCOUNTS, DEPOSIT_TOKEN, GOODS_TOKEN, ISSUER, MIRROR_TOKEN};
pub use zones::{BankAddresses, Zone, ZoneNetwork, ZonePlan};
