//! The protocol between node and sentinel: Borsh-encoded requests and responses, strictly
//! alternating.
//!
//! ```text
//!  node                                                sentinel
//!   │── Hello {version, chain, certificate} ─────────────▶│ measures the node's binary
//!   │◀── Welcome {vote key, measurement} / Refused ───────│
//!   │── Proposals / Votes / Notice / Evidence / Status ──▶│ guard, attestor, key
//!   │◀── Signatures / Votes / Statement / … / Refused ────│
//! ```
//!
//! # Invariants
//! - A message takes at most [`MESSAGE_MAX`] bytes, both encoded and decoded.

use crate::rules::{ProposalRequest, Refusal, VoteRequest};
use crate::signing::Status;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::Hash;
use kanjo_types::block::Vote;
use kanjo_types::id::ChainId;
use kanjo_types::membership::{NodeCertificate, Notice, NoticeSignature};

/// The protocol version.
pub const VERSION: u16 = 1;
/// Maximum size of a message, in bytes.
pub const MESSAGE_MAX: usize = 64 << 10;

/// A request from the node.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Request {
    /// Opens the session. Must be sent first and only once.
    Hello {
        /// The node's protocol [`VERSION`].
        version: u16,
        /// The ledger's chain id.
        chain: ChainId,
        /// The node's certificate.
        certificate: NodeCertificate,
    },
    /// Sign proposals.
    Proposals(Vec<ProposalRequest>),
    /// Sign votes.
    Votes {
        /// The voter's member number.
        member: u16,
        /// The headers to vote for.
        requests: Vec<VoteRequest>,
    },
    /// Sign a notice.
    Notice {
        /// The signer's member number.
        member: u16,
        /// The membership epoch.
        epoch: u64,
        /// The notice to sign.
        notice: Notice,
    },
    /// Produce attestation evidence.
    Evidence {
        /// The verifier's nonce.
        nonce: Vec<u8>,
    },
    /// Report the status.
    Status,
    /// Refuse all epochs below this one from now on. The reply is the status.
    EnterEpoch(u64),
}

/// A response from the sentinel.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Reply {
    /// Accepts the `Hello`.
    Welcome {
        /// The public vote key.
        vote_key: [u8; 32],
        /// SHA-256 of the node's binary.
        measurement: Hash,
    },
    /// The proposals' signatures, in request order.
    Signatures(Vec<[u8; 64]>),
    /// The signed votes, in request order.
    Votes(Vec<Vote>),
    /// The signature of a notice.
    Statement(NoticeSignature),
    /// Attestation evidence; see [`crate::evidence`].
    Evidence(Vec<u8>),
    /// The sentinel's status.
    Status(Status),
    /// The request was refused and nothing was signed.
    Refused(Refusal),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::{PROPOSALS_REMEMBERED, VOTES_REMEMBERED};
    use kanjo_types::codec::{from_bytes, to_bytes};
    use proptest::prelude::*;

    #[test]
    fn the_longest_batches_fit_a_message() {
        let vote =
            VoteRequest { epoch: 1, height: 2, header: Hash([3; 32]), challenge: Hash([4; 32]) };
        let votes = Request::Votes { member: 5, requests: vec![vote; VOTES_REMEMBERED] };
        let answer = Vote { voter: 5, answer: Hash([6; 32]), signature: [7; 64] };
        let answers = Reply::Votes(vec![answer; VOTES_REMEMBERED]);
        let proposal = ProposalRequest { term: 1, height: 2, content: Hash([3; 32]) };
        let proposals = Request::Proposals(vec![proposal; PROPOSALS_REMEMBERED]);
        for request in [votes, proposals] {
            assert!(to_bytes(&request).len() < MESSAGE_MAX / 4);
            assert_eq!(from_bytes(&to_bytes(&request)), Ok(request));
        }
        assert!(to_bytes(&answers).len() < MESSAGE_MAX / 4);
        let everybody = (0..kanjo_types::membership::MEMBERS_MAX as u16).collect();
        let notice = Notice::Eject { members: everybody };
        let eject = Request::Notice { member: 1, epoch: 2, notice };
        assert!(to_bytes(&eject).len() < MESSAGE_MAX);
    }

    proptest! {
        #[test]
        fn decoding_never_panics_and_accepts_only_canonical_input(
            kind in 0u8..8,
            mut bytes in proptest::collection::vec(any::<u8>(), 0..300),
        ) {
            if let Some(first) = bytes.first_mut() {
                *first = kind;
            }
            if let Ok(request) = from_bytes::<Request>(&bytes) {
                prop_assert_eq!(to_bytes(&request), bytes.clone());
            }
            if let Ok(reply) = from_bytes::<Reply>(&bytes) {
                prop_assert_eq!(to_bytes(&reply), bytes.clone());
            }
            let record = [&[crate::rules::RECORD_FORMAT], &bytes[..]].concat();
            if let Ok(state) = crate::rules::GuardState::from_record(&record) {
                prop_assert_eq!(state.to_record(), record);
            }
        }
    }
}
