//! The stateless half of checking evidence from another zone, which runs with the signatures.
//!
//! Leaders, followers and audits all pass through [`check`] before they execute a transaction, so
//! execution verifies neither a signature nor a Merkle path.

use kanjo_proof::evidence::{Misbehaviour, PacketEvidence, VOTES_MAX};
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Operation, SignedTransaction, codec};

/// The votes that can be verified in about a millisecond.
const VOTES_PER_MS: usize = 16;
/// The bytes of Merkle proofs that can be verified in about a millisecond.
const BYTES_PER_MS: usize = 128 << 10;

fn invalid(why: impl std::fmt::Display) -> RefusalError {
    RefusalError::new(Refusal::InvalidEvidence, format!("body.operations[0].evidence: {why}"))
}

/// Returns roughly how many milliseconds [`check`] takes; 0 for a transaction without evidence.
pub(crate) fn cost_ms(transaction: &SignedTransaction) -> usize {
    let (bytes, votes) = match transaction.body.operations.first() {
        Some(Operation::RelayPackets { evidence, .. }) => {
            (evidence.len(), codec::from_bytes(evidence).map(|it| PacketEvidence::votes(&it)))
        }
        Some(Operation::ReportMisbehaviour { evidence, .. }) => {
            (evidence.len(), codec::from_bytes(evidence).map(|it| Misbehaviour::votes(&it)))
        }
        _ => return 0,
    };
    1 + bytes / BYTES_PER_MS + votes.unwrap_or_default().min(VOTES_MAX) / VOTES_PER_MS
}

/// Verifies that a transaction's evidence is consistent. Only its first operation can have any.
///
/// # Errors
/// [`Refusal::InvalidEvidence`], with the reason in the field.
pub(crate) fn check(transaction: &SignedTransaction) -> Result<(), RefusalError> {
    match transaction.body.operations.first() {
        Some(Operation::RelayPackets { evidence, .. }) => {
            codec::from_bytes::<PacketEvidence>(evidence).map_err(invalid)?.check().map_err(invalid)
        }
        Some(Operation::ReportMisbehaviour { evidence, .. }) => {
            codec::from_bytes::<Misbehaviour>(evidence).map_err(invalid)?.check().map_err(invalid)
        }
        _ => Ok(()),
    }
}
