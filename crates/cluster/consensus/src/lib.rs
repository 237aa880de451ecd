//! Consensus: Raft orders the blocks, and quorum certificates over their results make them final.
//!
//! ```text
//!  leader                        follower                  every replica
//!  propose ─▶ Raft (openraft) ─▶ checks the proposal's  ┌─▶ Sink::committed
//!  sentinel signs                signature              │   execute; the sentinel
//!  (term, height, content)       write + fsync          │   signs the header
//!  write + fsync                       │                │        │ topic `votes`
//!        │                             │                │        ▼
//!        └── on a majority's disks ────┴── committed ───┘   certificate: final
//! ```
//! Every Raft log entry is one height. Index 0 is the genesis. Blank entries and Raft membership
//! changes also take one height each, with an empty header that every node derives identically.
//!
//! # Invariants
//! - Raft index == block height. Entries are stored in a `kanjo_store` block log, which serves as
//!   both the Raft log and the ledger's log (`entry.rs`, `log`).
//! - No entry is appended without the signature of its proposer's sentinel, and a leader's sentinel
//!   signs only one content per (term, height).
//! - Entries and election votes are durable before they are acknowledged to Raft.
//! - A restarted leader can only lead again in a new term.
//! - Two conflicting certificates cannot form at a height as long as each sentinel signs only one
//!   header per height (`aggregator.rs`).
//! - Raft transfers no state. A follower behind a purged log fetches a certified snapshot by
//!   itself, and the leader only asks whether it has arrived (`network.rs`).
//! - Production and simulation share this code: it is generic over the async runtime, which is its
//!   only source of time and randomness.
#![forbid(unsafe_code)]

pub mod aggregator;
pub mod entry;
pub mod log;
mod network;
pub mod participation;
pub mod raft;
mod reconfiguration;
mod replication;
mod state_machine;
pub mod traits;
pub mod types;
pub mod vote;
mod wire;

pub use crate::network::RpcError;
pub use kanjo_store::cursor::DecodeError;
pub use kanjo_transport::bus;
