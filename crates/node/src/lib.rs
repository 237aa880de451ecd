//! A Kanjo node: the pipeline from a request to a final block, and the read path.
//!
//! ```text
//!  HTTP ──▶ admission ───▶ sequencer ─────▶ sealer ───────────▶ writer ──────▶ replies, streams
//!           decode,        order, dedup,    roots, state tree,  one append,    └▶ indexer
//!           signatures     execute, link    header, vote,       one fsync      └▶ checkpoints
//!           (all cores)    (one thread)     encode (one)        (one)
//! ```
//! Stages are threads joined by bounded channels. Blocks are pipelined: while one is written, the
//! next is sealed and the one after it is executed. When a later stage is slow, backpressure makes
//! the earlier ones build larger blocks.
//!
//! # Invariants
//! - Nothing is acknowledged, returned or streamed before its block is certified and on disk.
//!   Readers read the current tables and then wait until the newest version they saw is final.
//! - A payer's funds are debited at execution, ahead of finality, so they cannot be spent twice
//!   while the block is in flight. Blocks become final in order.
//! - After a failed write the node accepts no more transactions and reports why; crash recovery
//!   determines what is on disk.
//! - All ledger writes of this process go through `kanjo-store`.
#![forbid(unsafe_code)]

pub mod audit;
mod binary_hash;
pub mod clock;
mod cluster;
mod config;
mod http;
pub mod member;
mod metrics;
mod node;
mod parallel;
pub mod persist;
mod pipeline;
mod planner;
mod priority;
mod query;
mod shared;

pub use cluster::MemberOptions;
pub use config::Config;
pub use kanjo_consensus::raft::RaftConfig;
pub use node::{RunningNode, StartError, StopError, StopReason, start, start_with};
pub use persist::spill::wait_for_cleanup;
pub use planner::{PlanFuture, PlanningError, SqlPlanner};
