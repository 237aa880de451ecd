//! Loss detection at start. A member's Raft state, its sentinel and its watermark each record how
//! far it had come, so one that was lost or restored is behind the others. For example, a log that
//! ends at height 300 has lost entries if the sentinel has voted at height 500.

use super::{Incarnations, LocalState};
use borsh::{BorshDeserialize, BorshSerialize};

/// The reason why a member cannot show that its state is current.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize, thiserror::Error)]
pub enum Loss {
    /// There is no watermark.
    #[error("its directory is new or has been wiped")]
    NoState,
    /// The watermark is not in the file that it was written to.
    #[error("its directory is a copy, or has been restored from a backup")]
    Copied,
    /// The election vote is missing or old.
    #[error("its Raft vote is for term {found}, but it had reached term {expected}")]
    TermBehind {
        /// The term on disk.
        found: u64,
        /// The term that it had reached.
        expected: u64,
    },
    /// The end of the log is missing.
    #[error("its log ends at height {found}, but it had reached height {expected}")]
    LogBehind {
        /// The height of the last entry.
        found: u64,
        /// The height that it had reached.
        expected: u64,
    },
    /// The sentinel's state is older than the node's, or than a certificate that a peer holds.
    #[error("it voted at height {height}, but its sentinel has no record of that")]
    ForgottenVote {
        /// The height of the vote.
        height: u64,
    },
    /// A peer knows a later incarnation of this member.
    #[error("a copy of its directory has run since this one did")]
    Superseded,
    /// A file that records its votes or acknowledged entries failed its checksum.
    #[error("its Raft vote, its watermark, its timelines or the end of its log was damaged")]
    Damaged,
}

/// A member's durable record of how far it had come. It trails the true state and never leads it.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Watermark {
    /// Set from the detection of a loss until the member has recovered.
    pub loss: Option<Loss>,
    /// The term of the election vote.
    pub term: u64,
    /// The highest entry that is final and durable.
    pub height: u64,
    /// The highest height that the sentinel has voted for.
    pub voted: Option<u64>,
    /// The end of the log at the last recovery. Forgotten votes up to here are accounted for.
    pub recovered_to: u64,
    /// The other voters held the certificates below this height at the last recovery, so this
    /// member need not vote there.
    pub votes_from: u64,
    /// The incarnations of this member and of its peers.
    pub incarnations: Incarnations,
}

impl Watermark {
    /// Returns whether this watermark must be durable before the member acts on it, given the
    /// `stored` one. Other changes may be written later.
    #[must_use]
    pub fn is_urgent(&self, stored: &Self) -> bool {
        self.loss != stored.loss || self.incarnations != stored.incarnations
    }

    /// Returns the loss that a starting member has suffered, if any.
    pub(super) fn detect_loss(&self, is_copy: bool, local: &LocalState) -> Option<Loss> {
        let LocalState { log, sentinel, .. } = local;
        let term = self.term.max(log.last.term).max(sentinel.proposed_term);
        let height = self.height.max(sentinel.voted.unwrap_or(0));
        if self.loss.is_some() {
            self.loss
        } else if is_copy {
            Some(Loss::Copied)
        } else if log.last.height < height {
            Some(Loss::LogBehind { found: log.last.height, expected: height })
        } else if log.term < term {
            Some(Loss::TermBehind { found: log.term, expected: term })
        } else {
            let forgotten = self.voted.filter(|voted| sentinel.voted < Some(*voted));
            forgotten.map(|height| Loss::ForgottenVote { height })
        }
    }
}
