//! A startup self-test of the SIMD cryptography against the library implementations.
//!
//! The SIMD backends are selected by CPU feature, so a node may run code on a CPU, hypervisor or
//! compiler that no test has covered. A backend that accepted a forged signature or computed a
//! wrong digest would fork that node from its cluster, or corrupt a standalone ledger.
//!
//! # Invariants
//! - The test is deterministic, and takes a few milliseconds.
//! - It exercises the code that [`crate::fast_path`] selects, with batches large enough for SIMD.

use crate::hash::{self, Hash};
use crate::invariant::guaranteed;
use crate::signature::{self, KeyKind, SecretKey, SignatureCheck};
use kanjo_ed25519::SIMD_BATCH_MIN;

/// A fast path disagrees with its reference implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SelfTestError {
    /// Batch verification differs from `ed25519-zebra`.
    #[error("SIMD signature verification gives wrong results on this CPU")]
    Signatures,
    /// Multi-buffer hashing differs from `sha2`.
    #[error("SIMD SHA-256 gives wrong results on this CPU")]
    Hashing,
}

/// Runs the self-test.
///
/// # Errors
/// The first fast path that gave a wrong result.
pub fn run() -> Result<(), SelfTestError> {
    check_hashing(hash::sha256_all)?;
    check_signatures(signature::verify_batch)
}

/// Hashes inputs of every length up to several blocks, in batches that select each backend.
fn check_hashing(hash_all: impl Fn(&[u8], &[&[u8]]) -> Vec<Hash>) -> Result<(), SelfTestError> {
    const PREFIX: &[u8] = b"self-test";
    let bytes: Vec<u8> = (0..=u8::MAX).map(|byte| byte.wrapping_mul(167)).collect();
    let inputs: Vec<&[u8]> = (0..bytes.len()).filter_map(|start| bytes.get(start..)).collect();
    let expected = |input: &&[u8]| Hash(kanjo_sha256::digest(PREFIX, &[input]));
    let mut batches = [3, 37].into_iter().flat_map(|size| inputs.chunks(size));
    let is_right =
        batches.all(|batch| hash_all(PREFIX, batch).into_iter().eq(batch.iter().map(expected)));
    is_right.then_some(()).ok_or(SelfTestError::Hashing)
}

/// Verifies a valid batch, and then the same batch with one forgery in each part of a signature.
fn check_signatures(
    verify_all: impl Fn(&[SignatureCheck]) -> Vec<bool>,
) -> Result<(), SelfTestError> {
    let sign = |seed: u8| {
        let key = SecretKey::from_seed(KeyKind::Ed25519, [seed; 32]);
        let (key, digest) =
            (guaranteed(key.ok(), "every seed is an Ed25519 key"), Hash([!seed; 32]));
        SignatureCheck { key: key.public(), digest, signature: key.sign(&digest) }
    };
    // Not a multiple of any lane count, so that the last register is partly filled.
    const COUNT: usize = 37;
    const { assert!(COUNT >= SIMD_BATCH_MIN, "the SIMD code must be tested") };
    let valid: Vec<SignatureCheck> = (0..).map(sign).take(COUNT).collect();
    let forgeries: [fn(&mut SignatureCheck, SignatureCheck); 4] = [
        |check, other| check.key = other.key,
        |check, other| check.digest = other.digest,
        |check, other| check.signature[..32].copy_from_slice(&other.signature[..32]),
        |check, other| check.signature[32..].copy_from_slice(&other.signature[32..]),
    ];
    let mut is_right = verify_all(&valid) == vec![true; valid.len()];
    for (position, forge) in (0..).step_by(12).zip(forgeries) {
        let mut batch = valid.clone();
        forge(guaranteed(batch.get_mut(position), "the batch has 37 signatures"), sign(u8::MAX));
        is_right &= verify_all(&batch).into_iter().eq((0..batch.len()).map(|at| at != position));
    }
    is_right.then_some(()).ok_or(SelfTestError::Signatures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_cpu_passes() {
        assert_eq!(run(), Ok(()));
    }

    #[test]
    fn a_verifier_that_misses_the_last_lane_or_rejects_everything_is_detected() {
        let misses_last = |checks: &[SignatureCheck]| {
            let mut results = signature::verify_batch(checks);
            *results.last_mut().expect("not empty") = true;
            results
        };
        assert_eq!(check_signatures(misses_last), Err(SelfTestError::Signatures));
        assert_eq!(check_signatures(|all| vec![false; all.len()]), Err(SelfTestError::Signatures));
    }

    #[test]
    fn a_hash_that_is_wrong_for_one_length_is_detected() {
        let faulty = |prefix: &[u8], inputs: &[&[u8]]| {
            let digests = hash::sha256_all(prefix, inputs).into_iter().zip(inputs);
            digests
                .map(|(digest, input)| if input.len() == 119 { Hash::ZERO } else { digest })
                .collect()
        };
        assert_eq!(check_hashing(faulty), Err(SelfTestError::Hashing));
    }
}
