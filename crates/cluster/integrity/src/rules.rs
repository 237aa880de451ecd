//! Double-sign protection rules: a pure state machine without I/O, clock or keys.
//!
//! # Invariants
//! - Votes: at most one (epoch, header) is ever allowed per height. Heights only increase, except
//!   that the last [`VOTES_REMEMBERED`] may be requested again with the same epoch and header.
//! - Epochs only increase. Nothing new is signed for an epoch below the newest one that the node
//!   has voted in or announced, so a former voter cannot extend an epoch that has ended.
//! - Proposals: at most one content is ever allowed per (term, height). Terms only increase. Within
//!   the current term, the last [`PROPOSALS_REMEMBERED`] heights may be requested again with the
//!   same content.
//! - A batch is allowed or refused as a whole.
//!
//! A request for a height that has left the history is refused, so eviction can cost liveness but
//! never safety.

use crate::history::{HistoryEntry, SigningHistory};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::Hash;
use kanjo_types::id::ChainId;

/// Number of voted heights that can be signed again, and the maximum votes per batch. A node must
/// not vote further than this ahead of its stored certificates, or after a crash it could not
/// repeat the missing votes.
pub const VOTES_REMEMBERED: usize = 64;
/// Number of proposed heights of the current term that can be signed again, and the maximum
/// proposals per batch. With 64 of each, the state would not fit in a 4,096-byte record.
pub const PROPOSALS_REMEMBERED: usize = 52;
/// Format version: the first byte of a guard's record.
pub const RECORD_FORMAT: u8 = 1;
/// Maximum size of a record, in bytes.
pub const RECORD_MAX: usize = 4_096;

/// A request to vote for a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct VoteRequest {
    /// Membership epoch of the height.
    pub epoch: u64,
    /// The height voted on.
    pub height: u64,
    /// Hash of the header that this replica computed.
    pub header: Hash,
    /// Challenge of the height ([`kanjo_types::block::challenge`]).
    pub challenge: Hash,
}

/// A request to sign a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct ProposalRequest {
    /// The leader's term.
    pub term: u64,
    /// The entry's height.
    pub height: u64,
    /// Digest of the log entry's content.
    pub content: Hash,
}

/// The reason the sentinel refuses a request.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, thiserror::Error)]
pub enum Refusal {
    /// The vote would be a double sign: a different header or epoch was signed at this height.
    #[error("height {height} is already signed: header {header} in epoch {epoch}")]
    ConflictingVote {
        /// The height.
        height: u64,
        /// The epoch that was signed.
        epoch: u64,
        /// The header that was signed.
        header: Hash,
    },
    /// The height is below the highest vote and not in the signing history.
    #[error(
        "height {height} is below the highest signed height, {highest}, and is not in the \
            signing history"
    )]
    StaleVote {
        /// The requested height.
        height: u64,
        /// The highest signed height.
        highest: u64,
    },
    /// Different content was already proposed at this term and height.
    #[error("term {term}, height {height} is already proposed, with content {content}")]
    ConflictingProposal {
        /// The term.
        term: u64,
        /// The height.
        height: u64,
        /// The content that was signed.
        content: Hash,
    },
    /// The term is below that of the latest signed proposal.
    #[error("term {term} is stale: this sentinel has signed a proposal in term {highest}")]
    StaleTerm {
        /// The requested term.
        term: u64,
        /// The highest term with a signed proposal.
        highest: u64,
    },
    /// The height is below the term's highest proposal and not in the signing history.
    #[error(
        "in term {term}, height {height} is below the highest proposed height, {highest}, \
            and is not in the signing history"
    )]
    StaleProposal {
        /// The term.
        term: u64,
        /// The requested height.
        height: u64,
        /// The highest height proposed in this term.
        highest: u64,
    },
    /// The request is for a different ledger.
    #[error("this sentinel signs for ledger {bound} only, not for {requested}")]
    OtherChain {
        /// The ledger that the sentinel is bound to.
        bound: ChainId,
        /// The requested ledger.
        requested: ChainId,
    },
    /// The batch exceeds the size limit.
    #[error("{found} requests in a batch; at most {max} are allowed")]
    BatchTooLarge {
        /// The limit.
        max: u32,
        /// The batch's size.
        found: u32,
    },
    /// This member may not sign the notice.
    #[error("member {member} may not sign this notice: {why}")]
    Notice {
        /// The requested signer.
        member: u16,
        /// The reason.
        why: String,
    },
    /// The certificate is invalid or does not match the sentinel's and node's keys.
    #[error("the node's certificate was rejected: {0}")]
    Certificate(String),
    /// The nonce has an invalid length.
    #[error("the nonce has {found} bytes; it must have 8 to 64")]
    Nonce {
        /// The nonce's length in bytes.
        found: u32,
    },
    /// The node uses an unsupported protocol version.
    #[error("unsupported protocol version {requested}; this sentinel supports version {supported}")]
    Version {
        /// The node's version.
        requested: u16,
        /// The sentinel's version.
        supported: u16,
    },
    /// The session did not start with `Hello`, or `Hello` was sent twice.
    #[error("a session must start with exactly one Hello message")]
    Greeting,
    /// The node's binary could not be measured, so the sentinel cannot attest to it.
    #[error("cannot measure the node's binary: {0}")]
    Measurement(String),
    /// The guard or its attestor failed. The sentinel signs nothing until it is restarted.
    #[error("the sentinel signs nothing until it is restarted: {0}")]
    Stopped(String),
    /// The attestor failed to produce evidence. Signing is unaffected.
    #[error("the attestor failed to produce evidence: {0}")]
    Attestor(String),
    /// The epoch has ended.
    #[error("epoch {epoch} has ended: this sentinel knows epoch {newest}")]
    StaleEpoch {
        /// The requested epoch.
        epoch: u64,
        /// The newest epoch that the sentinel knows.
        newest: u64,
    },
}

/// The guard's persistent state.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct GuardState {
    /// The public vote key that this state protects.
    pub key: [u8; 32],
    /// The ledger, bound permanently by the first session.
    pub chain: Option<ChainId>,
    /// The attestor's counter value that matches this record.
    pub count: u64,
    /// Heights signed since the last durable counter increment.
    pub signed_since: u64,
    /// The newest membership epoch that the node has voted in or announced.
    epoch: u64,
    /// Recent votes, stamped with their membership epoch.
    voted: SigningHistory,
    /// Recent proposals of the highest term, stamped with that term.
    proposed: SigningHistory,
}

/// A malformed guard record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the guard's record is malformed: {0}")]
pub struct RecordError(String);

impl GuardState {
    /// Creates the state of a key that has signed nothing.
    #[must_use]
    pub fn new(key: [u8; 32], count: u64) -> Self {
        let (voted, proposed) = (SigningHistory::default(), SigningHistory::default());
        Self { key, chain: None, count, signed_since: 0, epoch: 0, voted, proposed }
    }

    /// Returns the newest known epoch.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Records that `epoch` has begun. This only restricts signing, so it needs no proof.
    pub fn enter_epoch(&mut self, epoch: u64) {
        self.epoch = self.epoch.max(epoch);
    }

    /// Checks that `epoch` has not ended.
    ///
    /// # Errors
    /// Returns [`Refusal::StaleEpoch`].
    pub fn check_epoch(&self, epoch: u64) -> Result<(), Refusal> {
        if epoch < self.epoch {
            return Err(Refusal::StaleEpoch { epoch, newest: self.epoch });
        }
        Ok(())
    }

    /// Returns the highest vote, whose stamp is its epoch.
    #[must_use]
    pub fn highest_vote(&self) -> Option<HistoryEntry> {
        self.voted.highest()
    }

    /// Returns the highest proposal, whose stamp is its term.
    #[must_use]
    pub fn highest_proposal(&self) -> Option<HistoryEntry> {
        self.proposed.highest()
    }

    /// Binds the state to a ledger. Returns `true` if it was unbound.
    ///
    /// # Errors
    /// Returns [`Refusal::OtherChain`] if it is bound to a different ledger.
    pub fn bind(&mut self, chain: ChainId) -> Result<bool, Refusal> {
        match self.chain {
            None => {
                self.chain = Some(chain);
                Ok(true)
            }
            Some(bound) if bound == chain => Ok(false),
            Some(bound) => Err(Refusal::OtherChain { bound, requested: chain }),
        }
    }

    /// Authorises and records a vote. Returns `false` if it repeats a recorded one.
    ///
    /// # Errors
    /// Returns [`Refusal::StaleEpoch`], [`Refusal::ConflictingVote`] or [`Refusal::StaleVote`].
    pub fn vote(&mut self, request: &VoteRequest) -> Result<bool, Refusal> {
        let VoteRequest { epoch, height, header, .. } = *request;
        let requested = HistoryEntry { height, stamp: epoch, hash: header };
        let highest = match self.voted.highest() {
            Some(highest) if height <= highest.height => highest.height,
            _ => {
                self.check_epoch(epoch)?;
                self.enter_epoch(epoch);
                self.voted.push(requested, VOTES_REMEMBERED);
                return Ok(true);
            }
        };
        match self.voted.find(height) {
            Some(signed) if signed == requested => Ok(false),
            Some(HistoryEntry { stamp: epoch, hash: header, .. }) => {
                Err(Refusal::ConflictingVote { height, epoch, header })
            }
            None => Err(Refusal::StaleVote { height, highest }),
        }
    }

    /// Authorises and records a proposal. Returns `false` if it repeats a recorded one.
    ///
    /// # Errors
    /// Returns [`Refusal::StaleTerm`], [`Refusal::ConflictingProposal`] or
    /// [`Refusal::StaleProposal`].
    pub fn propose(&mut self, request: &ProposalRequest) -> Result<bool, Refusal> {
        let ProposalRequest { term, height, content } = *request;
        let requested = HistoryEntry { height, stamp: term, hash: content };
        let highest = match self.proposed.highest() {
            Some(highest) if term < highest.stamp => {
                return Err(Refusal::StaleTerm { term, highest: highest.stamp });
            }
            Some(highest) if term == highest.stamp && height <= highest.height => highest.height,
            Some(highest) if term == highest.stamp => {
                self.proposed.push(requested, PROPOSALS_REMEMBERED);
                return Ok(true);
            }
            _ => {
                self.proposed = SigningHistory::default();
                self.proposed.push(requested, PROPOSALS_REMEMBERED);
                return Ok(true);
            }
        };
        match self.proposed.find(height) {
            Some(signed) if signed == requested => Ok(false),
            Some(HistoryEntry { hash: content, .. }) => {
                Err(Refusal::ConflictingProposal { term, height, content })
            }
            None => Err(Refusal::StaleProposal { term, height, highest }),
        }
    }

    /// Encodes the state as a format byte followed by Borsh.
    #[must_use]
    pub fn to_record(&self) -> Vec<u8> {
        let mut record = vec![RECORD_FORMAT];
        kanjo_types::codec::append(self, &mut record);
        record
    }

    /// Decodes a record.
    ///
    /// # Errors
    /// Returns [`RecordError`] if the record is malformed, has another format or violates an
    /// invariant.
    pub fn from_record(record: &[u8]) -> Result<Self, RecordError> {
        let refused = |why: &str| RecordError(why.to_owned());
        let Some((&RECORD_FORMAT, rest)) = record.split_first() else {
            return Err(refused("unsupported format; expected format 1"));
        };
        let state: Self =
            kanjo_types::codec::from_bytes(rest).map_err(|error| RecordError(error.to_string()))?;
        if !state.voted.is_valid(VOTES_REMEMBERED) || !state.proposed.is_valid(PROPOSALS_REMEMBERED)
        {
            return Err(refused("the signing history is out of order or too long"));
        }
        Ok(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::hash::{TAG_HEADER, digest};

    fn header(salt: u64) -> Hash {
        digest(TAG_HEADER, &[&salt.to_le_bytes()])
    }

    fn vote(epoch: u64, height: u64, salt: u64) -> VoteRequest {
        VoteRequest { epoch, height, header: header(salt), challenge: Hash::ZERO }
    }

    fn proposal(term: u64, height: u64, salt: u64) -> ProposalRequest {
        ProposalRequest { term, height, content: header(salt) }
    }

    #[test]
    fn one_header_per_height_and_repeats_are_allowed() {
        let mut state = GuardState::new([1; 32], 0);
        assert_eq!(state.vote(&vote(0, 5, 1)), Ok(true));
        assert_eq!(state.vote(&vote(0, 5, 1)), Ok(false));
        let other = Refusal::ConflictingVote { height: 5, epoch: 0, header: header(1) };
        assert_eq!(state.vote(&vote(0, 5, 2)), Err(other.clone()));
        assert_eq!(state.vote(&vote(1, 5, 1)), Err(other), "the epoch is part of the vote");
        assert_eq!(state.vote(&vote(0, 7, 3)), Ok(true), "gaps are allowed");
        assert_eq!(
            state.vote(&vote(0, 6, 3)),
            Err(Refusal::StaleVote { height: 6, highest: 7 }),
            "a skipped height is refused permanently"
        );
        assert_eq!(state.vote(&vote(0, 5, 1)), Ok(false), "still in the history");
    }

    #[test]
    fn an_epoch_that_has_ended_gets_no_new_votes() {
        let mut state = GuardState::new([1; 32], 0);
        assert_eq!(state.vote(&vote(1, 5, 1)), Ok(true));
        assert_eq!(state.vote(&vote(0, 6, 1)), Err(Refusal::StaleEpoch { epoch: 0, newest: 1 }));
        // The member leaves at height 5 and never votes in epoch 2.
        state.enter_epoch(2);
        state.enter_epoch(1);
        let mut state = GuardState::from_record(&state.to_record()).unwrap();
        assert_eq!(state.vote(&vote(1, 6, 1)), Err(Refusal::StaleEpoch { epoch: 1, newest: 2 }));
        assert_eq!(state.vote(&vote(1, 5, 1)), Ok(false), "a lost certificate can be recreated");
        assert_eq!(state.vote(&vote(3, 9, 1)), Ok(true), "the member rejoins");
    }

    #[test]
    fn evicted_heights_are_refused() {
        let mut state = GuardState::new([1; 32], 0);
        for height in 0..=VOTES_REMEMBERED as u64 {
            state.vote(&vote(0, height, height)).unwrap();
            state.propose(&proposal(3, height, height)).unwrap();
        }
        let highest = VOTES_REMEMBERED as u64;
        assert_eq!(state.vote(&vote(0, 0, 0)), Err(Refusal::StaleVote { height: 0, highest }));
        assert_eq!(state.vote(&vote(0, 1, 1)), Ok(false));
        assert_eq!(
            state.propose(&proposal(3, 0, 0)),
            Err(Refusal::StaleProposal { term: 3, height: 0, highest })
        );
        let kept = highest - PROPOSALS_REMEMBERED as u64;
        assert!(state.propose(&proposal(3, kept, kept)).is_err());
        assert_eq!(state.propose(&proposal(3, kept + 1, kept + 1)), Ok(false));
    }

    #[test]
    fn one_proposal_per_term_and_height_and_terms_never_decrease() {
        let mut state = GuardState::new([1; 32], 0);
        assert_eq!(state.propose(&proposal(2, 10, 1)), Ok(true));
        assert_eq!(state.propose(&proposal(2, 10, 1)), Ok(false));
        let other = Refusal::ConflictingProposal { term: 2, height: 10, content: header(1) };
        assert_eq!(state.propose(&proposal(2, 10, 2)), Err(other));
        assert_eq!(state.propose(&proposal(3, 9, 2)), Ok(true), "a new term may begin lower");
        assert_eq!(
            state.propose(&proposal(2, 10, 1)),
            Err(Refusal::StaleTerm { term: 2, highest: 3 })
        );
    }

    #[test]
    fn a_sentinel_serves_one_ledger() {
        let mut state = GuardState::new([1; 32], 0);
        let (a, b) = (ChainId(header(1)), ChainId(header(2)));
        assert_eq!(state.bind(a), Ok(true));
        assert_eq!(state.bind(a), Ok(false));
        assert_eq!(state.bind(b), Err(Refusal::OtherChain { bound: a, requested: b }));
    }

    #[test]
    fn records_round_trip_and_malformed_ones_are_rejected() {
        let mut state = GuardState::new([1; 32], 7);
        state.vote(&vote(0, 5, 1)).unwrap();
        state.vote(&vote(0, 6, 1)).unwrap();
        state.propose(&proposal(2, 10, 1)).unwrap();
        let record = state.to_record();
        assert_eq!(GuardState::from_record(&record), Ok(state.clone()));
        assert!(GuardState::from_record(&[]).is_err());
        assert!(GuardState::from_record(&[&[2], &record[1..]].concat()).is_err());
        assert!(GuardState::from_record(&[&record[..], &[0]].concat()).is_err());
    }

    #[test]
    fn the_longest_record_fits_a_slot() {
        let mut state = GuardState::new([1; 32], u64::MAX);
        state.bind(ChainId(header(1))).unwrap();
        for step in 0..200 {
            // Leave occasional gaps to reach the maximum number of runs.
            let height = step + step / 30;
            state.vote(&vote(step / 40, height, step)).unwrap();
            state.propose(&proposal(1, height, step)).unwrap();
        }
        let longest = state.to_record().len();
        assert!((3_800..=RECORD_MAX).contains(&longest), "{longest}");
        assert_eq!(GuardState::from_record(&state.to_record()), Ok(state));
    }
}
