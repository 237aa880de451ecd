//! Appraisal of another member's attestation evidence: the verifier role of RFC 9334, as a pure
//! function.
//!
//! ```text
//!   verifier ── fresh nonce ──▶ member ──▶ its sentinel ──▶ attestor (quote)
//!      ▲                                                        │
//!      └──────────────── evidence ◀─────────────────────────────┘
//!   appraise(evidence, nonce, certificate, allowed binaries, previous appraisal)
//! ```
//!
//! # Invariants
//! - A claim is trusted only if the vote key in the member's certificate signed it for this nonce.
//! - A sentinel's counter and highest vote never decrease. A decrease reveals a rollback, and the
//!   evidence is rejected.

use crate::attestor::AttestorKind;
use crate::evidence::{self, Claims, EvidenceError, TrustAnchor};
use crate::tpm::{AttestationKey, Pcrs};
use kanjo_types::Hash;
use kanjo_types::id::ChainId;
use kanjo_types::membership::{Attestor, NodeCertificate, Register};

/// The verifier's inputs to an appraisal.
#[derive(Clone, Copy, Debug)]
pub struct AppraisalContext<'a> {
    /// The ledger's chain id.
    pub chain: ChainId,
    /// The member's certificate in the latest membership.
    pub certificate: &'a NodeCertificate,
    /// The nonce sent with the request.
    pub nonce: &'a [u8],
    /// The previous appraisal for the same certificate, if any.
    pub before: Option<&'a Appraisal>,
}

/// The result of a successful appraisal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Appraisal {
    /// The kind of attestor behind the evidence.
    pub attestor: AttestorKind,
    /// Whether the certificate pins an attestor. If not, the attestation was not verified.
    pub is_pinned: bool,
    /// SHA-256 of the node's binary.
    pub measurement: Hash,
    /// The monotonic counter value in the guard's record.
    pub count: u64,
    /// The highest height voted for.
    pub highest_vote: Option<u64>,
}

/// The reason evidence was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppraisalError {
    /// The encoding, signature, nonce or attestation is invalid.
    #[error(transparent)]
    Evidence(#[from] EvidenceError),
    /// The sentinel is bound to a different ledger.
    #[error("the sentinel is bound to a different ledger")]
    Chain,
    /// The certificate that the node presented to its sentinel is not the one in the ledger.
    #[error("the node uses a certificate that differs from the one in the ledger")]
    Certificate,
    /// The binary is not among the ledger's allowed measurements.
    #[error("the node runs binary {0}, which the ledger does not allow")]
    BinaryNotAllowed(Hash),
    /// The counter decreased, so the guard's record was rolled back.
    #[error("the sentinel's counter fell from {before} to {now}: its record was rolled back")]
    CounterRolledBack {
        /// The value at the previous appraisal.
        before: u64,
        /// The current value.
        now: u64,
    },
    /// The highest vote decreased, so the guard's record was rolled back.
    #[error(
        "the sentinel's highest vote fell from {before} to {now:?}: its record was rolled back"
    )]
    VotesRolledBack {
        /// The height at the previous appraisal.
        before: u64,
        /// The current height.
        now: Option<u64>,
    },
}

/// Appraises evidence. `allows` returns whether the ledger allows a binary hash.
///
/// # Errors
/// Returns the first check that fails.
pub fn appraise(
    evidence: &[u8],
    context: AppraisalContext<'_>,
    allows: impl FnOnce(&Hash) -> bool,
) -> Result<Appraisal, AppraisalError> {
    let AppraisalContext { chain, certificate, nonce, before } = context;
    let key = &certificate.vote_key;
    let claims = match certificate.attestor.as_ref().map(trust_anchor) {
        Some(trust_anchor) => evidence::verify(evidence, key, nonce, &trust_anchor)?,
        None => evidence::read_with_nonce(evidence, key, nonce)?,
    };
    if claims.chain != chain {
        return Err(AppraisalError::Chain);
    }
    if claims.certificate != certificate.hash(chain) {
        return Err(AppraisalError::Certificate);
    }
    if !allows(&claims.measurement) {
        return Err(AppraisalError::BinaryNotAllowed(claims.measurement));
    }
    check_count(&claims, before)?;
    Ok(Appraisal {
        attestor: claims.kind(),
        is_pinned: certificate.attestor.is_some(),
        measurement: claims.measurement,
        count: claims.count,
        highest_vote: claims.highest_vote,
    })
}

fn check_count(claims: &Claims, before: Option<&Appraisal>) -> Result<(), AppraisalError> {
    let Some(before) = before else { return Ok(()) };
    if claims.count < before.count {
        return Err(AppraisalError::CounterRolledBack { before: before.count, now: claims.count });
    }
    // `None` orders below every height.
    if claims.highest_vote < before.highest_vote {
        let (before, now) = (before.highest_vote.unwrap_or_default(), claims.highest_vote);
        return Err(AppraisalError::VotesRolledBack { before, now });
    }
    Ok(())
}

/// Converts a certificate's pinned attestor into the verifier's trust anchor.
fn trust_anchor(attestor: &Attestor) -> TrustAnchor {
    match attestor {
        Attestor::Software { key } => TrustAnchor::Software { key: *key },
        Attestor::Tpm2 { key, registers } => {
            let pcrs: Pcrs = registers.iter().map(|one| (one.number, one.value)).collect();
            TrustAnchor::Tpm2 { key: AttestationKey::from_bytes(key), pcrs }
        }
    }
}

/// Converts a trust anchor into the attestor field of a node certificate.
#[must_use]
pub fn pinned(trust_anchor: &TrustAnchor) -> Attestor {
    match trust_anchor {
        TrustAnchor::Software { key } => Attestor::Software { key: *key },
        TrustAnchor::Tpm2 { key, pcrs } => {
            let register = |(number, value): (&u8, &Hash)| {
                let (number, value) = (*number, *value);
                Register { number, value }
            };
            let registers = pcrs.iter().map(register).collect();
            Attestor::Tpm2 { key: key.to_bytes(), registers }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attestor::{Attestation, qualifying, session_hash, software};
    use ed25519_zebra::{SigningKey, VerificationKeyBytes};
    use kanjo_types::membership::MemberKind;

    const CHAIN: ChainId = ChainId(Hash([3; 32]));
    const NONCE: &[u8] = b"a nonce!";

    fn public(seed: u8) -> [u8; 32] {
        VerificationKeyBytes::from(&SigningKey::from([seed; 32])).into()
    }

    fn certificate() -> NodeCertificate {
        NodeCertificate {
            name: "one".to_owned(),
            kind: MemberKind::Executor,
            vote_key: public(7),
            transport_key: [9; 32],
            address: "a:1".to_owned(),
            api: "http://a".to_owned(),
            attestor: Some(Attestor::Software { key: public(8) }),
        }
    }

    fn claims() -> Claims {
        let session = session_hash(&public(7));
        let statement = software::statement(&qualifying(&session, NONCE));
        let signature = SigningKey::from([8; 32]).sign(&statement).to_bytes();
        Claims {
            nonce: NONCE.to_vec(),
            measurement: Hash([1; 32]),
            certificate: certificate().hash(CHAIN),
            chain: CHAIN,
            count: 4,
            highest_vote: Some(5),
            session,
            attestation: Attestation::Software { key: public(8), signature },
        }
    }

    fn sign_and_appraise(
        claims: &Claims,
        certificate: &NodeCertificate,
        before: Option<&Appraisal>,
    ) -> Result<Appraisal, AppraisalError> {
        let evidence = claims.sign(&SigningKey::from([7; 32]));
        let context = AppraisalContext { chain: CHAIN, certificate, nonce: NONCE, before };
        appraise(&evidence, context, |program| *program == Hash([1; 32]))
    }

    #[test]
    fn evidence_is_checked_against_the_members_certificate() {
        let good = Appraisal {
            attestor: AttestorKind::Software,
            is_pinned: true,
            measurement: Hash([1; 32]),
            count: 4,
            highest_vote: Some(5),
        };
        assert_eq!(sign_and_appraise(&claims(), &certificate(), None), Ok(good.clone()));
        let other = Claims { chain: ChainId(Hash([4; 32])), ..claims() };
        assert_eq!(sign_and_appraise(&other, &certificate(), None), Err(AppraisalError::Chain));
        let other = Claims { measurement: Hash([2; 32]), ..claims() };
        let refused = Err(AppraisalError::BinaryNotAllowed(Hash([2; 32])));
        assert_eq!(sign_and_appraise(&other, &certificate(), None), refused);
        let moved = NodeCertificate { address: "b:1".to_owned(), ..certificate() };
        assert_eq!(sign_and_appraise(&claims(), &moved, None), Err(AppraisalError::Certificate));
        let pinned = Some(Attestor::Software { key: public(9) });
        let other = NodeCertificate { attestor: pinned, ..certificate() };
        let refused = Err(EvidenceError::SoftwareAttestor.into());
        assert_eq!(sign_and_appraise(&claims(), &other, None), refused);
        let register = Register { number: 0, value: Hash([0; 32]) };
        let tpm = Attestor::Tpm2 { key: [4; 64], registers: vec![register] };
        let other = NodeCertificate { attestor: Some(tpm), ..certificate() };
        let wrong = EvidenceError::Attestor { expected: "tpm2", found: "software" };
        assert_eq!(sign_and_appraise(&claims(), &other, None), Err(wrong.into()));
    }

    #[test]
    fn other_claims_are_checked_without_a_pinned_attestor() {
        let bare = NodeCertificate { attestor: None, ..certificate() };
        let fitting = Claims { certificate: bare.hash(CHAIN), ..claims() };
        let appraised = sign_and_appraise(&fitting, &bare, None).unwrap();
        assert!(!appraised.is_pinned);
        let replayed = Claims { nonce: b"another!".to_vec(), ..fitting };
        assert_eq!(sign_and_appraise(&replayed, &bare, None), Err(EvidenceError::Nonce.into()));
    }

    #[test]
    fn a_decreased_counter_or_highest_vote_is_rejected() {
        let before = sign_and_appraise(&claims(), &certificate(), None).unwrap();
        assert!(
            sign_and_appraise(&claims(), &certificate(), Some(&before)).is_ok(),
            "it may stay the same"
        );
        let older = Claims { count: 3, ..claims() };
        let refused = Err(AppraisalError::CounterRolledBack { before: 4, now: 3 });
        assert_eq!(sign_and_appraise(&older, &certificate(), Some(&before)), refused);
        for now in [None, Some(4)] {
            let older = Claims { highest_vote: now, ..claims() };
            let refused = Err(AppraisalError::VotesRolledBack { before: 5, now });
            assert_eq!(sign_and_appraise(&older, &certificate(), Some(&before)), refused);
        }
    }

    #[test]
    fn pinned_attestors_round_trip() {
        let pcrs = Pcrs::from([(0, Hash([1; 32])), (7, Hash([2; 32]))]);
        let key = AttestationKey { x: [1; 32], y: [2; 32] };
        for one in [TrustAnchor::Tpm2 { key, pcrs }, TrustAnchor::Software { key: [5; 32] }] {
            assert_eq!(trust_anchor(&pinned(&one)), one);
        }
    }
}
