//! Multi-buffer SHA-256: hashes many independent inputs at once with SIMD.
//!
//! # Role in the system
//! `kanjo-types::hash` and the trees of `kanjo-proof` use it for a block's records, receipts and
//! tree nodes. It hashes sixteen inputs at a time with AVX-512 (`avx512.rs`) or two with SHA-NI
//! (`sha_ni.rs`), and otherwise falls back to `sha2`. Single inputs go to `sha2` directly.
//!
//! # Invariants
//! - Digests equal those of `sha2` on every CPU.

#[cfg(target_arch = "x86_64")]
mod avx512;
#[cfg(target_arch = "x86_64")]
mod common;
#[cfg(target_arch = "x86_64")]
mod sha_ni;

use sha2::{Digest as _, Sha256};

/// A SHA-256 digest.
pub type Digest = [u8; 32];

/// Minimum number of inputs for the sixteen-lane backend. With fewer, most lanes would be idle and
/// pairs are faster.
#[cfg(target_arch = "x86_64")]
const WIDE_INPUTS_MIN: usize = 8;
/// Maximum input length for multi-buffer hashing. A longer input would keep all other lanes
/// waiting.
const MULTI_BUFFER_BYTES_MAX: usize = 1_024;

/// Returns `SHA-256(prefix ‖ input)` for each input.
#[must_use]
pub fn digests(prefix: &[u8], inputs: &[&[u8]]) -> Vec<Digest> {
    let is_short = |input: &&[u8]| input.len() <= MULTI_BUFFER_BYTES_MAX;
    if inputs.iter().all(is_short) {
        let singly = || inputs.iter().map(|input| digest(prefix, &[input])).collect();
        return multi_buffer(prefix, inputs).unwrap_or_else(singly);
    }
    let short: Vec<&[u8]> = inputs.iter().copied().filter(is_short).collect();
    let mut multi_buffer = multi_buffer(prefix, &short).into_iter().flatten();
    let digest_of = |input: &&[u8]| {
        let short = if is_short(input) { multi_buffer.next() } else { None };
        short.unwrap_or_else(|| digest(prefix, &[input]))
    };
    inputs.iter().map(digest_of).collect()
}

/// Returns `SHA-256(prefix ‖ parts…)`, computed by `sha2`.
///
/// Other crates call this instead of `sha2`, whose generic code is compiled with the caller's
/// optimisation level: in the dev profile, only this crate is optimised.
#[must_use]
pub fn digest(prefix: &[u8], parts: &[&[u8]]) -> Digest {
    let mut hasher = Sha256::new_with_prefix(prefix);
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize().into()
}

/// Hashes with the best multi-buffer backend. Returns `None` if none is faster than hashing one by
/// one.
#[cfg(target_arch = "x86_64")]
fn multi_buffer(prefix: &[u8], inputs: &[&[u8]]) -> Option<Vec<Digest>> {
    let wide = if inputs.len() < WIDE_INPUTS_MIN { None } else { avx512::digests(prefix, inputs) };
    wide.or_else(|| sha_ni::digests(prefix, inputs))
}
#[cfg(not(target_arch = "x86_64"))]
fn multi_buffer(_: &[u8], _: &[&[u8]]) -> Option<Vec<Digest>> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Generates lengths around block boundaries and around the multi-buffer limit.
    fn length() -> impl Strategy<Value = usize> {
        prop_oneof![4 => 0usize..300, 1 => 900usize..1_200]
    }

    /// The example of FIPS 180-2, appendix B.1. It holds for whichever backend the CPU has.
    #[test]
    fn every_lane_gives_the_published_digest() {
        let halves = [0xba7816bf_8f01cfea_414140de_5dae2223, 0xb00361a3_96177a9c_b410ff61_f20015ad];
        let expected = halves.map(u128::to_be_bytes).concat();
        assert_eq!(digests(b"a", &[b"bc".as_slice(); 19]).concat(), expected.repeat(19));
    }

    proptest! {
        #[test]
        fn multi_buffer_digests_match_sha2(
            lengths in prop::collection::vec(length(), 0..70),
            prefix in prop::collection::vec(any::<u8>(), 0..70),
            start in any::<u8>(),
        ) {
            let fill = |length: &usize| -> Vec<u8> {
                (0..*length).map(|at| (at as u8).wrapping_mul(37).wrapping_add(start)).collect()
            };
            let inputs: Vec<Vec<u8>> = lengths.iter().map(fill).collect();
            let inputs: Vec<&[u8]> = inputs.iter().map(Vec::as_slice).collect();
            let singly: Vec<Digest> = inputs.iter().map(|input| digest(&prefix, &[input])).collect();
            prop_assert_eq!(digests(&prefix, &inputs), singly);
        }
    }
}
