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

pub(crate) mod catch_up;
pub(crate) mod commit;
pub(crate) mod control;
pub(crate) mod credentials;
mod error;
pub(crate) mod fork;
pub(crate) mod handler;
pub(crate) mod history;
pub(crate) mod monitor;
mod options;
pub(crate) mod payee_names;
pub(crate) mod raft;
pub(crate) mod snapshot;
pub(crate) mod state;
pub(crate) mod status;
#[cfg(test)]
mod testing;

pub use error::{LeaveError, SignError};
pub(crate) use kanjo_replica::control::SentinelState;
pub use options::MemberOptions;
pub(crate) use state::ClusterState;
