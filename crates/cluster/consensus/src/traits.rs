//! Traits through which the Raft layer calls the node: proposal signing, proposal validation and
//! delivery of committed entries.

use crate::entry::{Content, EntryHead};
use kanjo_transport::bus::BoxFuture;
use kanjo_types::hash::Hash;

/// A request to sign a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProposalRequest {
    /// The leader's term.
    pub term: u64,
    /// Height of the entry.
    pub height: u64,
    /// [`Content::digest`](crate::entry::Content::digest).
    pub content: Hash,
}

/// A failure to sign proposals.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposalSignerError {
    /// The sentinel has already signed a different proposal for this term and height.
    #[error("the sentinel refused to sign: {0}")]
    Refused(String),
    /// The sentinel is unreachable.
    #[error("the sentinel is unreachable: {0}")]
    Unreachable(String),
}

/// Signs the entries that this node proposes as leader. Backed by the node's sentinel.
///
/// An error stops Raft, because a leader that cannot sign must not lead, so implementations should
/// retry for a long time before giving up, and [say so](Self::is_blocked) meanwhile.
pub trait ProposalSigner: Send + Sync {
    /// Signs the [`proposal_digest`](kanjo_types::block::proposal_digest) of each request, in
    /// order.
    fn sign(
        &self,
        requests: Vec<ProposalRequest>,
    ) -> BoxFuture<'static, Result<Vec<[u8; 64]>, ProposalSignerError>>;

    /// Returns whether signing is blocked on an unreachable sentinel. Raft then sends no
    /// heartbeats, so that another node takes over, and rejects incoming RPCs instead of queueing
    /// them.
    fn is_blocked(&self) -> bool {
        false
    }
}

/// The reason an entry from another node must not be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposalError {
    /// The proposer is not in any membership that this node knows.
    #[error("proposer {0} is not a known member")]
    UnknownProposer(u16),
    /// The signature does not verify with the proposer's vote key.
    #[error("entry {index} is not signed by the sentinel of {proposer}")]
    BadSignature {
        /// The entry's log index.
        index: u64,
        /// The claimed proposer.
        proposer: u16,
    },
    /// The block is dated too far ahead of this node's clock.
    #[error("entry {0} is dated ahead of this node's clock")]
    FutureTime(u64),
    /// This node is shutting down and can no longer check entries.
    #[error("this node is stopping")]
    Stopping,
}

/// Validates entries received from another node before they are appended.
pub trait ProposalCheck: Send + Sync {
    /// Checks one entry. `from` is the sending leader, which may differ from the proposer.
    ///
    /// # Errors
    /// Returns the reason why the entry must not be appended.
    fn check(&self, from: u16, entry: &EntryHead) -> Result<(), ProposalError>;

    /// Returns whether a block dated `time_ms` may be appended. `is_committed` is the leader's
    /// claim.
    fn accepts_time(&self, time_ms: u64, is_committed: bool) -> bool;
}

/// A log entry that Raft has committed and that can no longer change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedEntry {
    /// The log index, which is also the height.
    pub index: u64,
    /// Term of the leader that wrote it.
    pub term: u64,
    /// Member number of the proposer.
    pub proposer: u16,
    /// Signature of the proposer's sentinel. The height's challenge is derived from it.
    pub signature: [u8; 64],
    /// The entry's payload.
    pub content: Content,
}

/// A consumer of committed entries.
pub trait Sink: Send + Sync {
    /// Handles a committed entry. Called in height order, starting after the `applied` height
    /// passed to [`RaftNode::start`](crate::raft::RaftNode::start). Raft awaits the future before
    /// delivering the next entry, which gives a slow consumer backpressure.
    fn committed(&self, entry: CommittedEntry) -> BoxFuture<'static, ()>;
}
