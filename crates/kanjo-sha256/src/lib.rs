//! SHA-256 of many inputs at a time (mission M23).
//!
//! # Place in the flow
//! `kanjo-types::hash` and the trees of `kanjo-proof` bring the records, receipts and nodes of a
//! block. Where the processor has AVX-512 they are hashed here sixteen at a time (`lanes.rs`),
//! where it has SHA-NI two at a time (`pairs.rs`), and elsewhere by `sha2`, one after the other.
//! Single inputs go to `sha2` directly.
//!
//! # Invariants
//! - Digests are those of `sha2`, whatever the processor is.

#[cfg(target_arch = "x86_64")]
mod lanes;
#[cfg(target_arch = "x86_64")]
mod pairs;
#[cfg(target_arch = "x86_64")]
mod words;

use sha2::{Digest as _, Sha256};

/// A digest.
pub type Digest = [u8; 32];

/// Fewer inputs are faster in pairs: most lanes would have nothing to do.
#[cfg(target_arch = "x86_64")]
const TOGETHER_MIN: usize = 8;
/// So are longer ones: among short ones they keep all other lanes waiting.
const TOGETHER_BYTES_MAX: usize = 1_024;

/// `SHA-256(prefix ‖ input)` of each input.
#[must_use]
pub fn digests(prefix: &[u8], inputs: &[&[u8]]) -> Vec<Digest> {
    let is_short = |input: &&[u8]| input.len() <= TOGETHER_BYTES_MAX;
    if inputs.iter().all(is_short) {
        let singly = || inputs.iter().map(|input| digest(prefix, input)).collect();
        return together(prefix, inputs).unwrap_or_else(singly);
    }
    let short: Vec<&[u8]> = inputs.iter().copied().filter(is_short).collect();
    let mut together = together(prefix, &short).into_iter().flatten();
    let digest_of = |input: &&[u8]| {
        let short = if is_short(input) { together.next() } else { None };
        short.unwrap_or_else(|| digest(prefix, input))
    };
    inputs.iter().map(digest_of).collect()
}

fn digest(prefix: &[u8], input: &[u8]) -> Digest {
    Sha256::new().chain_update(prefix).chain_update(input).finalize().into()
}

/// `None` where it is no faster than one by one.
#[cfg(target_arch = "x86_64")]
fn together(prefix: &[u8], inputs: &[&[u8]]) -> Option<Vec<Digest>> {
    let wide = if inputs.len() < TOGETHER_MIN { None } else { lanes::digests(prefix, inputs) };
    wide.or_else(|| pairs::digests(prefix, inputs))
}
#[cfg(not(target_arch = "x86_64"))]
fn together(_: &[u8], _: &[&[u8]]) -> Option<Vec<Digest>> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Around the ends of blocks, and around what is too long.
    fn length() -> impl Strategy<Value = usize> {
        prop_oneof![4 => 0usize..300, 1 => 900usize..1_200]
    }

    proptest! {
        #[test]
        fn many_are_hashed_as_one_by_one(
            lengths in prop::collection::vec(length(), 0..70),
            prefix in prop::collection::vec(any::<u8>(), 0..70),
            start in any::<u8>(),
        ) {
            let fill = |length: &usize| -> Vec<u8> {
                (0..*length).map(|at| (at as u8).wrapping_mul(37).wrapping_add(start)).collect()
            };
            let inputs: Vec<Vec<u8>> = lengths.iter().map(fill).collect();
            let inputs: Vec<&[u8]> = inputs.iter().map(Vec::as_slice).collect();
            let singly: Vec<Digest> = inputs.iter().map(|input| digest(&prefix, input)).collect();
            prop_assert_eq!(digests(&prefix, &inputs), singly);
        }
    }
}
