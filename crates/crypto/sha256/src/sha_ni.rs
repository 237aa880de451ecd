//! Two-way interleaved SHA-256 (FIPS 180-4) with the SHA-NI instructions.
//!
//! Each of these instructions depends on the previous one, so a second input can fill the latency.

// Word indices have fixed bounds.
#![allow(clippy::indexing_slicing)]

use crate::Digest;
use crate::common::{BLOCK, INITIAL_HASH, ROUND_CONSTANTS, blocks, write_padded};
use core::arch::x86_64::{
    __m128i as Words, _mm_add_epi32 as add, _mm_alignr_epi8 as shift, _mm_extract_epi32,
    _mm_set_epi32, _mm_set_epi64x, _mm_sha256msg1_epu32, _mm_sha256msg2_epu32,
    _mm_sha256rnds2_epu32 as two_rounds, _mm_shuffle_epi8, _mm_shuffle_epi32,
};

/// The state in the layout that SHA-NI expects: a b e f and c d g h, with the last word in the
/// lowest lane.
type State = [Words; 2];

/// Returns `SHA-256(prefix ‖ input)` for each input, or `None` if the CPU lacks SHA-NI.
pub fn digests(prefix: &[u8], inputs: &[&[u8]]) -> Option<Vec<Digest>> {
    let has_sse = is_x86_feature_detected!("sse4.1") && is_x86_feature_detected!("ssse3");
    if !(has_sse && is_x86_feature_detected!("sha")) {
        return None;
    }
    let mut out = Vec::with_capacity(inputs.len());
    // Double buffering: the next pair is padded before the current one is hashed. Loading bytes
    // right after they were stored in different sizes would stall store forwarding.
    let longest = inputs.iter().map(|input| input.len()).max().unwrap_or(0);
    let max_blocks = blocks(prefix.len() + longest);
    let mut buffer = vec![[0; BLOCK]; 4 * max_blocks];
    let (mut this, mut next) = buffer.split_at_mut(2 * max_blocks);
    let (pairs, last) = inputs.as_chunks::<2>();
    let mut pairs = pairs.iter();
    let mut counts = pairs.next().map(|pair| pad(prefix, pair, this));
    while let Some([first, second]) = counts {
        counts = pairs.next().map(|pair| pad(prefix, pair, next));
        // SAFETY: the CPU supports the target features that the function is compiled for.
        #[allow(unsafe_code)]
        let digests = unsafe { hash_pair(&this[..first], &this[first..first + second]) };
        out.extend(digests);
        std::mem::swap(&mut this, &mut next);
    }
    out.extend(last.iter().map(|input| crate::digest(prefix, &[input])));
    Some(out)
}

/// Writes two padded inputs consecutively and returns the number of blocks of each.
fn pad(prefix: &[u8], inputs: &[&[u8]; 2], buffer: &mut [[u8; BLOCK]]) -> [usize; 2] {
    let mut start = 0;
    inputs.map(|input| {
        let length = prefix.len() + input.len();
        let padded = &mut buffer[start..start + blocks(length)];
        // Only these blocks need zeroing. The others are overwritten completely.
        padded[length / BLOCK] = [0; BLOCK];
        padded[padded.len() - 1] = [0; BLOCK];
        write_padded(prefix, input, padded.as_flattened_mut());
        start += padded.len();
        padded.len()
    })
}

/// Returns the digests of two padded inputs.
#[target_feature(enable = "sha,sse4.1")]
fn hash_pair(first: &[[u8; BLOCK]], second: &[[u8; BLOCK]]) -> [Digest; 2] {
    let [a, b, c, d, e, f, g, h] = INITIAL_HASH.map(u32::cast_signed);
    let start = [_mm_set_epi32(a, b, e, f), _mm_set_epi32(c, d, g, h)];
    let mut states = [start; 2];
    for (first, second) in first.iter().zip(second) {
        compress(&mut states, [first, second]);
    }
    // Hash the remaining blocks of the longer input.
    let common = first.len().min(second.len());
    let [one, other] = &mut states;
    for (state, blocks) in [(one, first), (other, second)] {
        for block in blocks.iter().skip(common) {
            compress(std::array::from_mut(state), [block]);
        }
    }
    states.map(|state| digest_of(state))
}

/// Compresses one block of each input into its state (FIPS 180-4, 6.2.2).
#[target_feature(enable = "sha,sse4.1")]
#[inline]
fn compress<const N: usize>(states: &mut [State; N], blocks: [&[u8; BLOCK]; N]) {
    let before = *states;
    let mut words = blocks.map(|block| load_words(block));
    for (sixteen, rounds) in ROUND_CONSTANTS.as_chunks::<16>().0.iter().enumerate() {
        for (at, rounds) in rounds.as_chunks::<4>().0.iter().enumerate() {
            let [w0, w1, w2, w3] = rounds.map(u32::cast_signed);
            let rounds = _mm_set_epi32(w3, w2, w1, w0);
            for (state, words) in states.iter_mut().zip(&mut words) {
                if sixteen > 0 {
                    let [second, third, last] = [1, 2, 3].map(|after| words[(at + after) % 4]);
                    let next =
                        add(_mm_sha256msg1_epu32(words[at], second), shift::<4>(last, third));
                    words[at] = _mm_sha256msg2_epu32(next, last);
                }
                let sum = add(words[at], rounds);
                let [abef, cdgh] = *state;
                let middle = two_rounds(cdgh, abef, sum);
                *state = [two_rounds(abef, middle, _mm_shuffle_epi32::<0x0e>(sum)), middle];
            }
        }
    }
    for (state, before) in states.iter_mut().zip(before) {
        *state = [add(state[0], before[0]), add(state[1], before[1])];
    }
}

/// Loads the sixteen words of a block, four per register.
#[target_feature(enable = "sse4.1")]
#[inline]
fn load_words(block: &[u8; BLOCK]) -> [Words; 4] {
    let (halves, _) = block.as_chunks::<8>();
    let big_endian = _mm_set_epi64x(0x0c0d_0e0f_0809_0a0b, 0x0405_0607_0001_0203);
    std::array::from_fn(|at| {
        let (low, high) = (halves[2 * at], halves[2 * at + 1]);
        _mm_shuffle_epi8(
            _mm_set_epi64x(i64::from_le_bytes(high), i64::from_le_bytes(low)),
            big_endian,
        )
    })
}

#[target_feature(enable = "sse4.1")]
fn digest_of([abef, cdgh]: State) -> Digest {
    let [a, b, e, f] = extract_words(abef);
    let [c, d, g, h] = extract_words(cdgh);
    let mut digest = [0; 32];
    let (words, _) = digest.as_chunks_mut::<4>();
    words.iter_mut().zip([a, b, c, d, e, f, g, h]).for_each(|(to, of)| *to = of.to_be_bytes());
    digest
}

/// Extracts the four words of a register, highest lane first.
#[target_feature(enable = "sse4.1")]
fn extract_words(words: Words) -> [i32; 4] {
    let (a, b) = (_mm_extract_epi32::<3>(words), _mm_extract_epi32::<2>(words));
    [a, b, _mm_extract_epi32::<1>(words), _mm_extract_epi32::<0>(words)]
}
