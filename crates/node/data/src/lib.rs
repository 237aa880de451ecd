//! A node's data: its directory, the reads that it serves, and the audit of its log.
//!
//! Nothing here orders or replicates transactions. This is the lowest of the node's four crates, so
//! it also has the configuration, clock, health and metrics that all of them use.
//!
//! # Modules
//! A module may import only those listed before it; `cargo xtask lint` checks that.
//!
//! | module | contents | handle |
//! |---|---|---|
//! | `binary_hash`, `start_progress`, `parallel`, `priority` | small helpers | |
//! | `backup_status` | metrics of the continuous backup | `BackupStatus` |
//! | `config`, `clock`, `activity`, `metrics` | settings, time, counters | `NodeClock`, `Metrics` |
//! | `health` | failure, rollback and the stop signal | `HealthMonitor` |
//! | `persist` | data directory, repair, index, flushes, snapshots | `BlockStore`, `Pacing` |
//! | `audit` | re-execution of a node's log | |
//! | `query` | rows, history and proofs | `Reader` |
//! | `api_error` | the responses for failed reads | |
//!
//! # Invariants
//! - A query returns only final data. It reads the current tables, and then waits until the newest
//!   version that it saw is final.
//! - All ledger writes of this process go through `kanjo-store`.
#![forbid(unsafe_code)]

pub mod activity;
pub mod api_error;
pub mod audit;
pub mod backup_status;
pub mod binary_hash;
pub mod clock;
pub mod config;
pub mod health;
pub mod metrics;
pub mod parallel;
pub mod persist;
pub mod priority;
pub mod query;
pub mod start_progress;
