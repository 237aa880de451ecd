//! A Kanjo node: the pipeline from a request to a final block, and the read path.
//!
//! ```text
//!  HTTP ──▶ admission ───▶ sequencer ─────▶ sealer ───────────▶ writer ──────▶ replies, streams
//!           decode,        order, dedup,    roots, state tree,  one append,    └▶ indexer
//!           signatures     execute, link    header, vote,       one fsync      └▶ state store
//!           (all cores)    (one thread)     encode (one)        (one)
//! ```
//! Stages are threads joined by bounded channels. Blocks are pipelined: while one is written, the
//! next is sealed and the one after it is executed. When a later stage is slow, backpressure makes
//! the earlier ones build larger blocks.
//!
//! # Modules
//! A module may import only those listed before it; `cargo xtask lint` checks the sources against
//! this table. Each thread is given its channels and the handles that it uses, and only `node`
//! knows all of them.
//!
//! | module | contents | handle |
//! |---|---|---|
//! | `binary_hash`, `parallel`, `priority` | small helpers | |
//! | `backup_status` | metrics of the continuous backup | [`BackupStatus`] |
//! | `config`, `clock`, `activity`, `metrics` | settings, time, counters | `NodeClock`, `Metrics` |
//! | `health` | failure, rollback and the stop signal | `HealthMonitor` |
//! | `persist` | data directory, recovery, index, flushes, snapshots | `BlockStore`, `Pacing` |
//! | `audit` | re-execution of a node's log | |
//! | `query` | rows, history and proofs | `Reader` |
//! | `pipeline` | admission, sequencer, sealer, writer, publisher | `PipelineHandle` |
//! | `cluster` | Raft adapters, votes, failover, membership changes | `ClusterState` |
//! | `http` | the API | |
//! | `messaging` | the consumer of a broker's transaction queue | `Consumer` |
//! | `node` | wiring, startup and shutdown | [`RunningNode`] |
//! | `member` | a member's directory, discovery, restart after a rollback | `Supervisor` |
//! | `disaster` | recovery from one survivor, signed by the governors | `RecoveryPlan` |
//! | `backup` | backup, restore, continuous backup | `ContinuousBackup` |
//!
//! # Invariants
//! - Nothing is acknowledged, returned or streamed before its block is certified and on disk.
//!   Readers read the current tables and then wait until the newest version they saw is final.
//! - A payer's funds are debited at execution, ahead of finality, so they cannot be spent twice
//!   while the block is in flight. Blocks become final in order.
//! - After a failed write the node accepts no more transactions and reports why; crash recovery
//!   determines what is on disk.
//! - A stopped node frees its ledger and closes its files, so that a rollback can reopen them.
//! - All ledger writes of this process go through `kanjo-store`.
#![forbid(unsafe_code)]

mod activity;
pub mod audit;
pub mod backup;
mod backup_status;
mod binary_hash;
pub mod clock;
mod cluster;
mod config;
pub mod disaster;
mod health;
mod http;
pub mod member;
mod messaging;
mod metrics;
mod node;
mod parallel;
pub mod persist;
mod pipeline;
mod priority;
mod query;

pub use backup_status::BackupStatus;
pub use cluster::{LeaveError, MemberOptions, SignError};
pub use config::{BrokerConfig, Config, RetentionPolicy, SnapshotPolicy, Sponsor};
pub use kanjo_consensus::raft::RaftConfig;
pub use kanjo_limits::Limits;
pub use node::{RunningNode, StartError, StopError, StopReason, start, start_with};
pub use persist::recovery::OpenLedgerError;
