//! Cluster member: the node's pipeline, replicated with Raft (`kanjo-consensus`).
//!
//! ```text
//!  leader:    admission ─▶ sequencer ─▶ sealer ─▶ finality ─▶ Raft ── committed ─▶ finality
//!  follower:  Raft ── committed ─▶ finality ─▶ verifier ─▶ sequencer ─▶ sealer ─▶ finality
//!
//!  both:      finality ── committed and executed ─▶ signer ── vote ─▶ all members
//!             finality ── quorum of votes ─▶ certificate ─▶ publisher, certificate writer
//! ```
//! Leader and followers run the same threads; leadership only determines where blocks come from. A
//! witness uses only Raft and finality.

pub mod catch_up;
pub mod commit;
pub mod control;
pub mod credentials;
mod error;
pub mod fork;
pub mod handler;
pub mod history;
pub mod monitor;
mod options;
pub mod payee_names;
pub mod raft;
pub mod shared_settings;
pub mod snapshot;
pub mod state;
pub mod status;
#[cfg(test)]
mod testing;

pub use error::{LeaveError, SignError};
pub use kanjo_replica::control::SentinelState;
pub use options::MemberOptions;
pub use state::ClusterState;
