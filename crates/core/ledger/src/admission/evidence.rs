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

/// The decoded size that evidence may have however dense it is, in bytes.
const DECODED_BYTES_ALLOWED: usize = 64 << 10;

/// Decodes evidence, which happens before its sender is authenticated. Genuine evidence consists
/// mostly of hashes and signatures, so it is never dense.
fn decode<T: borsh::BorshDeserialize>(evidence: &[u8]) -> Result<T, codec::DecodeError> {
    let limit = DECODED_BYTES_ALLOWED + evidence.len() * codec::DENSE_RATIO;
    codec::from_bytes_within(evidence, limit).map(|(value, _)| value)
}

fn invalid(why: impl std::fmt::Display) -> RefusalError {
    RefusalError::new(Refusal::InvalidEvidence, format!("body.operations[0].evidence: {why}"))
}

/// Returns roughly how many milliseconds [`check`] takes; 0 for a transaction without evidence.
pub(crate) fn cost_ms(transaction: &SignedTransaction) -> usize {
    let (bytes, votes) = match transaction.body.operations.first() {
        Some(Operation::RelayPackets { evidence, .. }) => {
            (evidence.len(), decode(evidence).map(|it| PacketEvidence::votes(&it)))
        }
        Some(Operation::ReportMisbehaviour { evidence, .. }) => {
            (evidence.len(), decode(evidence).map(|it| Misbehaviour::votes(&it)))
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
            let evidence = decode::<PacketEvidence>(evidence).map_err(invalid)?;
            // A member that lacks a table cannot decode the evidence.
            let mut tables = evidence.proof.ranges.iter().map(|range| range.table);
            if let Some(table) = tables.find(|it| it.protocol() > transaction.body.version) {
                let field = format!("body.version: must be {}", table.protocol());
                return Err(RefusalError::new(Refusal::UnsupportedVersion, field));
            }
            evidence.check().map_err(invalid)
        }
        Some(Operation::ReportMisbehaviour { evidence, .. }) => {
            decode::<Misbehaviour>(evidence).map_err(invalid)?.check().map_err(invalid)
        }
        _ => Ok(()),
    }
}
