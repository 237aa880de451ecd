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

pub mod archive;
pub mod audit;
mod audit_member;
mod background;
mod blocks;
pub mod clock;
mod cluster;
mod config;
mod content;
mod cores;
pub mod data;
mod entries;
mod evidence;
mod flow;
mod history;
mod http;
mod intake;
mod late;
mod measure;
mod memberships;
mod metrics;
mod node;
mod planner;
mod priority;
mod proofs;
mod release;
mod restart;
mod rows;
mod sealer;
mod sequencer;
mod shared;
mod spill;
mod subjects;
mod tables;
mod view;
mod writer;

pub use cluster::{MemberOptions, start_member};
pub use config::Config;
pub use kanjo_consensus::engine::RaftConfig;
pub use node::{
    MembershipHandle, RetainedState, RunningNode, StartError, StopError, StopReason, start,
    start_with,
};
pub use planner::{PlanFuture, PlanningError, SqlPlanner};
pub use spill::wait_for_cleanup;
