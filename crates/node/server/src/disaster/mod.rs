//! Disaster recovery: continues a cluster from one survivor after its quorum is lost for good.
//!
//! ```text
//!  survivor's log   … certified │ not certified │ Raft voters │ `Recover` notice │ new voters …
//!                               └──── the governors sign each of these headers ──┘
//! ```
//! [`prepare`] computes those headers from the stopped survivor's directory, governors
//! [sign](DisasterPlan::sign) them anywhere, and [`apply`] appends the entries and certificates.
//! The survivor then leads Raft alone, and promotes each new member once it has the log.
//!
//! # Invariants
//! - Nothing is removed from the survivor's logs. An entry without a certificate is kept, because
//!   the lost members may have acknowledged it.
//! - The survivor's sentinel signs no header of a recovery, and none of its heights afterwards.
//! - [`apply`] writes only what it has computed itself. The certificates come last, so it can be
//!   repeated after a crash.

mod plan;
mod survivor;

pub use plan::DisasterPlan;
pub use survivor::{DisasterRequest, apply, check_stopped, prepare};

use crate::member::MemberError;
use kanjo_integrity::client::SignerError;
use kanjo_ledger::ops::governance::membership::NoticeError;
use kanjo_node_data::audit::Finding;
use kanjo_types::ChainId;
use kanjo_types::membership::CertificateError;
use kanjo_types::quorum::Quorum;

/// A recovery was refused, or could not be written.
#[derive(Debug, thiserror::Error)]
pub enum DisasterError {
    /// The survivor's node is running.
    #[error("the node is running")]
    Running,
    /// The survivor cannot compute or lead blocks.
    #[error("the survivor is a witness, or not a member; it must be an executor of this cluster")]
    NotExecutor,
    /// The genesis names nobody who could sign.
    #[error("the genesis does not give enough governors an Ed25519 key to sign a recovery")]
    NoGovernors,
    /// The survivor's data does not pass the audit.
    #[error("the survivor's data is invalid{}: {} {}",
        .0.height.map(|it| format!(" at block {it}")).unwrap_or_default(), .0.record, .0.problem)]
    Invalid(Finding),
    /// The survivor's log is much older than its sentinel.
    #[error("the sentinel has voted at height {voted}, but the log ends at height {available}")]
    SentinelAhead {
        /// The sentinel's highest vote.
        voted: u64,
        /// The end of the log.
        available: u64,
    },
    /// The survivor and the new members are too few.
    #[error("the survivor and the new members could not meet the quorum floor of {0}")]
    Floor(Quorum),
    /// The ledger does not accept the new membership.
    #[error(transparent)]
    Membership(#[from] NoticeError),
    /// The plan contradicts itself.
    #[error("the plan is damaged: {0}")]
    Malformed(&'static str),
    /// The plan is for another ledger.
    #[error("the plan is for ledger {found}, but this is ledger {expected}")]
    OtherLedger {
        /// The chain id of the genesis.
        expected: ChainId,
        /// The chain id in the plan.
        found: ChainId,
    },
    /// The plan is for another member. Holds its name.
    #[error("the plan continues from {0}, not from this member")]
    OtherSurvivor(String),
    /// The plan does not continue the survivor's log. Holds the first height that differs.
    #[error("the plan does not continue this member's log: they differ at height {0}")]
    OtherHistory(u64),
    /// The recovery is already part of the history. Holds its height.
    #[error("this recovery has already been applied, as block {0}")]
    AlreadyApplied(u64),
    /// The key is not one that can sign.
    #[error("the key is not an Ed25519 key that the genesis gives a governor")]
    NotGovernor,
    /// The governors' signatures are too few or invalid.
    #[error("block {height}: {source}")]
    Signatures {
        /// The height of the header.
        height: u64,
        /// The cause.
        source: CertificateError,
    },
    /// The member's directory or its sentinel is unusable.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The sentinel did not sign.
    #[error(transparent)]
    Sentinel(#[from] SignerError),
    /// A log or another file cannot be read or written.
    #[error(transparent)]
    Storage(Box<dyn std::error::Error + Send + Sync>),
}

fn storage(error: impl std::error::Error + Send + Sync + 'static) -> DisasterError {
    DisasterError::Storage(Box::new(error))
}
