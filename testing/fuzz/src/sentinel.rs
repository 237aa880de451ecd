//! Fuzz targets for the sentinel's inputs: node messages, its persisted guard state, attestation
//! reports and TPM responses.

use kanjo_integrity::appraisal::{AppraisalContext, appraise};
use kanjo_integrity::evidence::{Claims, EVIDENCE_MAX};
use kanjo_integrity::message::{Reply, Request};
use kanjo_integrity::rules::GuardState;
use kanjo_integrity::tpm::quote::read_attest;
use kanjo_integrity::tpm::wire::{Reader, response};
use kanjo_integrity::tpm::{Pcrs, command};
use kanjo_types::id::ChainId;
use kanjo_types::membership::{MemberKind, NodeCertificate};
use kanjo_types::{Hash, codec};

/// Fuzzes a message between node and sentinel, in either direction.
pub fn sentinel_message(data: &[u8]) {
    if let Ok(request) = codec::from_bytes::<Request>(data) {
        assert!(codec::to_bytes(&request) == data, "a request has two encodings");
    }
    if let Ok(reply) = codec::from_bytes::<Reply>(data) {
        assert!(codec::to_bytes(&reply) == data, "a reply has two encodings");
    }
}

/// Fuzzes the persisted state of the double-sign guard.
pub fn guard_record(data: &[u8]) {
    match GuardState::from_record(data) {
        Ok(state) => assert!(state.to_record() == data, "a record has two encodings"),
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

/// Fuzzes the claims of an attestation report without checking its signature, then asserts that
/// appraisal rejects the unsigned report.
pub fn sentinel_claims(data: &[u8]) {
    match Claims::from_bytes(data) {
        Ok(claims) => {
            assert!(
                data.len() <= EVIDENCE_MAX && claims.to_bytes() == data,
                "the claims are too long or have two encodings"
            );
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
    let certificate = NodeCertificate {
        name: "one".to_owned(),
        kind: MemberKind::Executor,
        vote_key: [7; 32],
        transport_key: [9; 32],
        address: "a:1".to_owned(),
        api: "http://a".to_owned(),
        attestor: None,
    };
    let chain = ChainId(Hash([3; 32]));
    let known =
        AppraisalContext { chain, certificate: &certificate, nonce: &[6; 16], before: None };
    let refused = appraise(data, known, |_| true).is_err();
    assert!(refused, "an unsigned report was accepted");
}

/// Fuzzes a TPM response, parsed as the reply to each command.
pub fn tpm_response(data: &[u8]) {
    for makes_handle in [false, true] {
        let parameters = response(data, makes_handle).map_or(data, |response| response.parameters);
        for bytes in [data, parameters] {
            let mut values = Pcrs::new();
            if let Ok(registers) = command::read_pcrs(bytes, &mut values) {
                assert!(
                    values.len() <= registers.count_ones() as usize,
                    "more PCR values than selected registers"
                );
            }
            let _ = command::read_attestation_key(&mut Reader::new(bytes));
            let _ = command::read_counter(bytes);
            let _ = command::read_nv_public(bytes);
            if let Ok(quote) = command::read_quote(bytes) {
                let _ = read_attest(&quote.attest);
            }
        }
    }
}
