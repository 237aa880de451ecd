//! Differential fuzzing of signature verification: batch results must equal single results.
//!
//! The SIMD backends take only batches of [`SIMD_BATCH_MIN`] signatures or more, and a mutated
//! signature is almost never valid. The input's signatures are therefore also inserted among valid
//! ones, at positions that the input chooses, and that batch goes to every backend of this CPU.

use kanjo_ed25519::{SIMD_BATCH_MIN, Signed};
use kanjo_types::signature::{KeyKind, SecretKey, SignatureCheck, verify, verify_batch};
use kanjo_types::{Hash, PublicKey};
use std::sync::LazyLock;

/// Maximum number of signatures taken from one input, which bounds its run time. By themselves
/// they are too few for SIMD, and so test the portable code.
const CHECKS_MAX: usize = SIMD_BATCH_MIN - 1;
/// One byte for the kind and position, 33 for the key, 32 for the digest, 64 for the signature.
const CHECK_BYTES: usize = 1 + 33 + 32 + 64;

/// Enough valid signatures for a SIMD batch.
static VALID: LazyLock<Vec<SignatureCheck>> = LazyLock::new(|| {
    let sign = |seed: u8| {
        let (key, digest) =
            (SecretKey::from_seed(KeyKind::Ed25519, [seed; 32]).ok()?, Hash([seed; 32]));
        Some(SignatureCheck { key: key.public(), digest, signature: key.sign(&digest) })
    };
    (0..=u8::MAX).filter_map(sign).take(2 * SIMD_BATCH_MIN).collect()
});

fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut array = [0; N];
    array.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
    array
}

/// Returns a signature and its position in the batch.
fn read(chunk: &[u8]) -> (SignatureCheck, usize) {
    let (&kind, rest) = chunk.split_first().unwrap_or((&0, &[]));
    let (key, rest) = rest.split_at_checked(33).unwrap_or((rest, &[]));
    let (digest, signature) = rest.split_at_checked(32).unwrap_or((rest, &[]));
    let key = match kind {
        1 => PublicKey::P256(array(key)),
        2 => PublicKey::Secp256k1(array(key)),
        _ => PublicKey::Ed25519(array(key)),
    };
    let check = SignatureCheck { key, digest: Hash(array(digest)), signature: array(signature) };
    (check, usize::from(kind))
}

/// Verifies signatures one by one and in batches, and asserts that the results match.
pub fn verify_signatures(data: &[u8]) {
    let mut small = Vec::new();
    let mut large: Vec<(SignatureCheck, bool)> = VALID.iter().map(|check| (*check, true)).collect();
    for (check, position) in data.chunks(CHECK_BYTES).take(CHECKS_MAX).map(read) {
        let is_valid = verify(&check.key, &check.digest, &check.signature);
        small.push((check, is_valid));
        large.insert(position % (large.len() + 1), (check, is_valid));
    }
    let (checks, single): (Vec<SignatureCheck>, Vec<bool>) = small.into_iter().unzip();
    assert!(verify_batch(&checks) == single, "batch and single verification disagree");

    let ed25519 = |(check, is_valid): (SignatureCheck, bool)| match check.key {
        PublicKey::Ed25519(key) => {
            Some((Signed { key, message: check.digest.0, signature: check.signature }, is_valid))
        }
        _ => None,
    };
    let (batch, single): (Vec<Signed>, Vec<bool>) = large.into_iter().filter_map(ed25519).unzip();
    assert!(batch.len() >= SIMD_BATCH_MIN, "the batch is too small for SIMD");
    for (backend, results) in kanjo_ed25519::verify_with_each_backend(&batch).iter().enumerate() {
        assert!(*results == single, "backend {backend} and single verification disagree");
    }
}
