//! Deterministic simulation testing: a whole cluster in one process, with simulated time, network,
//! disks and randomness.
//!
//! ```text
//!             ┌─────────────── SimRuntime: one thread, virtual time, seeded ───────────────┐
//!  clients,   │ member 0      member 1      member 2      … (byzantine.rs: one of them)    │
//!  gateways ─▶│  Raft, finality, sequencer, sealer, signer, manager, … (member/)           │
//!             │  FaultyDisk: log, certificates, state store, the sentinel's guard          │
//!             │      └────────────┴── net.rs ───┴── loss, delay, partitions                │
//!             │ plan.rs, cluster.rs: crashes, torn writes, full disks, membership changes  │
//!             └──────────────┬─────────────────────────────────────────────────────────────┘
//!                            ▼
//!               checker.rs: invariants, checked after every final height
//! ```
//! Raft, the log, the ledger, vote aggregation, the double-sign guard and proofs are the production
//! code. The node's threads are modelled as tasks ([`member`]) that follow the same rules.
//!
//! # Invariants
//! - A seed replays a run exactly: the hash over all events is the same each time.
//! - Nothing here uses the real clock, system randomness, a real disk or threads.
#![forbid(unsafe_code)]

pub mod byzantine;
pub mod checker;
pub mod clients;
pub mod clocks;
pub mod cluster;
pub mod collusion;
pub mod context;
mod equivocator;
pub mod error;
pub mod failover;
pub mod fixtures;
mod gateway;
pub mod history;
pub mod latency;
pub mod member;
pub mod net;
mod panics;
pub mod plan;
pub mod proofs;
pub mod rng;
pub mod run;
pub mod stress;
pub mod time;
pub mod trace;
mod workload;

// The workload's generators are those of the ledger's property tests and of the zones' tests.
#[path = "../../../crates/core/ledger/tests/it/common/mod.rs"]
mod common;
#[path = "../../zones/tests/it/economy.rs"]
#[allow(dead_code, clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "test code")]
#[allow(clippy::indexing_slicing, reason = "test code")]
mod economy;
#[path = "../../../crates/core/ledger/tests/it/random/mod.rs"]
#[allow(dead_code, unused_imports, reason = "the simulator uses only the generators")]
mod random;

pub use context::InjectedBug;
pub use run::{Options, Report, simulate};
