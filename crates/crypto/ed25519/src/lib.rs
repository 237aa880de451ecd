//! Ed25519 batch verification with SIMD.
//!
//! # Role in the system
//! `kanjo-types::signature` passes in the batches that a node's admission stage collects, typically
//! a few hundred signatures by as many keys. They are verified with one curve point per SIMD lane:
//! eight lanes with AVX-512, four with AVX2 and FMA. Other CPUs fall back to the batch verifier of
//! `ed25519-zebra`.
//!
//! # Verification equation
//! A signature (R, s) by key A on a message is valid if 8 s B = 8 R + 8 k A, where k = SHA-512(R,
//! A, message) (ZIP 215). A batch is checked with one random linear combination, using 127-bit
//! coefficients z: 8 Σ (z R + z k A) − 8 (Σ z s) B = 0.
//!
//! # Invariants
//! - The result for each signature equals that of single verification with `ed25519-zebra`, so
//!   nodes agree regardless of their CPU.
//! - Coefficients are derived from a hash of the whole batch (Fiat–Shamir), so results are
//!   deterministic. A false accept has probability 2⁻¹²⁷, and there are no false rejects.
//! - All inputs are public, so the code is not constant-time.
//! - Decompressed keys are cached, here (`key_cache.rs`) and by callers ([`cached_key_x`]). Caching
//!   affects only speed, never results.

use ed25519_zebra::{Signature, VerificationKey, VerificationKeyBytes, batch};
use rand_chacha::rand_core::SeedableRng as _;

/// A signature to verify, with its key and message.
#[derive(Debug, Clone, Copy)]
pub struct Signed {
    /// The signer's public key.
    pub key: [u8; 32],
    /// The signed message.
    pub message: [u8; 32],
    /// The signature.
    pub signature: [u8; 64],
}

/// Signatures processed per chunk, sized so that intermediate values stay in the CPU cache.
const CHUNK: usize = 256;
/// Batches smaller than this are verified one by one, since batching would be no faster.
const BATCH_MIN: usize = 8;
/// Smallest batch for which the SIMD backends amortise the cost of their tables.
pub const SIMD_BATCH_MIN: usize = 16;

/// Returns whether one signature is valid.
#[must_use]
pub fn verify(signed: &Signed) -> bool {
    VerificationKey::try_from(signed.key)
        .and_then(|key| key.verify(&Signature::from_bytes(&signed.signature), &signed.message))
        .is_ok()
}

/// Verifies a batch. The result at position i equals that of [`verify`] for item i.
///
/// A failing batch is bisected, so k invalid signatures among n cost about k · log n additional
/// checks. A run of invalid signatures is verified one by one instead.
#[must_use]
pub fn verify_batch(items: &[Signed]) -> Vec<bool> {
    verify_batch_with_hints(items, &[])
}

/// Verifies a batch like [`verify_batch`], using point-decompression hints. `xs[i]`, if present, is
/// the [x-coordinate](cached_key_x) of item i's key; `xs` may be shorter than `items`. A wrong hint
/// costs time but never changes a result.
#[must_use]
#[cfg_attr(not(target_arch = "x86_64"), allow(unused_variables))]
pub fn verify_batch_with_hints(items: &[Signed], xs: &[Option<X>]) -> Vec<bool> {
    #[cfg(target_arch = "x86_64")]
    if items.len() >= SIMD_BATCH_MIN
        && let Some(results) = simd::BACKENDS.iter().find_map(|backend| backend.verify(items, xs))
    {
        return results;
    }
    portable(items)
}

/// Verifies a batch with the portable code and then with each SIMD backend that this CPU supports,
/// for differential testing. [`verify_batch`] uses only the fastest.
#[must_use]
pub fn verify_with_each_backend(items: &[Signed]) -> Vec<Vec<bool>> {
    let results = std::iter::once(portable(items));
    #[cfg(target_arch = "x86_64")]
    let results =
        results.chain(simd::BACKENDS.iter().filter_map(|backend| backend.verify(items, &[])));
    results.collect()
}

/// The little-endian x-coordinate of a key's point, which the compressed encoding omits.
pub type X = [u8; 32];

/// Keeps the cache of decompressed keys from growing beyond `bytes`; by default 128 MiB.
#[cfg_attr(not(target_arch = "x86_64"), allow(unused_variables))]
pub fn limit_key_cache(bytes: usize) {
    #[cfg(target_arch = "x86_64")]
    key_cache::limit(bytes);
}

/// Returns the x-coordinate of a recently decompressed key, for the caller to store as a hint.
/// Returns `None` if the key is not cached.
#[must_use]
#[cfg_attr(not(target_arch = "x86_64"), allow(unused_variables))]
pub fn cached_key_x(key: &[u8; 32]) -> Option<X> {
    #[cfg(target_arch = "x86_64")]
    return key_cache::get(key);
    #[cfg(not(target_arch = "x86_64"))]
    None
}

/// Decompresses `keys` with SIMD and caches them, which speeds up later calls to [`verify_batch`]
/// and [`is_key`]. Does nothing on CPUs without a SIMD backend.
pub fn cache_keys(keys: &[[u8; 32]]) {
    #[cfg(target_arch = "x86_64")]
    if !keys.is_empty() {
        simd::BACKENDS.iter().find_map(|backend| backend.cache_keys(keys));
    }
}

/// Returns whether `key` is a curve point that is not of small order. Anyone could sign for a
/// small-order key.
#[must_use]
pub fn is_key(key: &[u8; 32]) -> bool {
    #[cfg(target_arch = "x86_64")]
    if key_cache::get(key).is_some() {
        return true;
    }
    is_key_uncached(key)
}

/// Like [`is_key`], but always decompresses the key, using `curve25519-dalek`.
#[must_use]
pub fn is_key_uncached(key: &[u8; 32]) -> bool {
    let point = curve25519_dalek::edwards::CompressedEdwardsY(*key).decompress();
    point.is_some_and(|point| !point.is_small_order())
}

/// Implements [`verify_batch`] without SIMD backends, for any CPU.
fn portable(items: &[Signed]) -> Vec<bool> {
    let mut seed = [0; 32];
    coefficients(items).fill(&mut seed);
    let queued: Vec<batch::Item> = items.iter().map(queued).collect();
    let holds = |from: usize, to: usize| {
        let mut verifier = batch::Verifier::new();
        queued.iter().take(to).skip(from).for_each(|item| verifier.queue(item.clone()));
        verifier.verify(rand_chacha::ChaCha8Rng::from_seed(seed)).is_ok()
    };
    bisect(items, holds)
}

fn queued(signed: &Signed) -> batch::Item {
    let key = VerificationKeyBytes::from(signed.key);
    batch::Item::from((key, Signature::from_bytes(&signed.signature), &signed.message))
}

/// Finds the invalid signatures by bisection. `holds(from, to)` checks the batch equation on a
/// range.
fn bisect(items: &[Signed], mut holds: impl FnMut(usize, usize) -> bool) -> Vec<bool> {
    let mut results = vec![true; items.len()];
    // Ranges still to check, each with whether it is already known to contain an invalid signature.
    let mut pending = vec![(0, items.len(), false)];
    // Whether the last signatures that were verified one by one included an invalid one.
    let mut is_in_bad_run = false;
    while let Some((from, to, known_invalid)) = pending.pop() {
        if to - from < BATCH_MIN {
            let some = items.iter().zip(&mut results).take(to).skip(from);
            some.for_each(|(signed, result)| *result = verify(signed));
            is_in_bad_run = results.get(from..to).is_some_and(|some| some.contains(&false));
        } else if is_in_bad_run {
            // Among many invalid signatures every batch check fails, and costs more than it saves.
            pending
                .extend([(from + BATCH_MIN - 1, to, false), (from, from + BATCH_MIN - 1, false)]);
        } else if known_invalid || !holds(from, to) {
            let middle = from.midpoint(to);
            let first_holds = middle - from >= BATCH_MIN && holds(from, middle);
            pending.push((middle, to, first_holds));
            if !first_holds {
                pending.push((from, middle, middle - from >= BATCH_MIN));
            }
        }
    }
    results
}

/// Returns a stream of coefficients that is unpredictable until all of `items` are fixed
/// (Fiat–Shamir).
fn coefficients(items: &[Signed]) -> blake3::OutputReader {
    let mut hasher = blake3::Hasher::new_derive_key("kanjo 2026 signature batch coefficients");
    // Hash large buffers, so that BLAKE3 can process several chunks in parallel.
    let mut bytes = Vec::with_capacity(128 * items.len().min(CHUNK));
    for chunk in items.chunks(CHUNK) {
        bytes.clear();
        for Signed { key, message, signature } in chunk {
            bytes.extend_from_slice(key);
            bytes.extend_from_slice(message);
            bytes.extend_from_slice(signature);
        }
        hasher.update(&bytes);
    }
    hasher.finalize_xof()
}

#[cfg(target_arch = "x86_64")]
mod key_cache;
#[cfg(target_arch = "x86_64")]
mod simd;
#[cfg(test)]
mod tests;
