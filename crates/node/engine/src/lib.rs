//! A node's engine: the pipeline from a request to a final block, and its replication.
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
//! A module may import only those listed before it; `cargo xtask lint` checks that.
//!
//! | module | contents | handle |
//! |---|---|---|
//! | `pipeline` | admission, sequencer, sealer, writer, publisher | `PipelineHandle` |
//! | `cluster` | Raft adapters, votes, failover, membership changes | `ClusterState` |
//!
//! # Invariants
//! - Nothing is acknowledged or streamed before its block is certified and on disk.
//! - A payer's funds are debited at execution, ahead of finality, so they cannot be spent twice
//!   while the block is in flight. Blocks become final in order.
//! - After a failed write the node accepts no more transactions and reports why; crash recovery
//!   determines what is on disk.
#![forbid(unsafe_code)]

pub mod cluster;
pub mod pipeline;
