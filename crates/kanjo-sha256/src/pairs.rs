//! SHA-256 (FIPS 180-4) of two inputs at a time, with the instructions made for it (SHA-NI).
//!
//! Such an instruction waits for the one before and leaves room for another: that of a second
//! input.

// Words have fixed numbers.
#![allow(clippy::indexing_slicing)]

use crate::Digest;
use crate::words::{BLOCK, ROUNDS, START, blocks, write_padded};
use core::arch::x86_64::{
    __m128i as Words, _mm_add_epi32 as add, _mm_alignr_epi8 as shift, _mm_extract_epi32,
    _mm_set_epi32, _mm_set_epi64x, _mm_sha256msg1_epu32, _mm_sha256msg2_epu32,
    _mm_sha256rnds2_epu32 as two_rounds, _mm_shuffle_epi8, _mm_shuffle_epi32,
};

/// The state as the instructions want it: a b e f, and c d g h, the last one first.
type State = [Words; 2];

/// `SHA-256(prefix ‖ input)` of each input; `None` where the processor can't do it.
pub fn digests(prefix: &[u8], inputs: &[&[u8]]) -> Option<Vec<Digest>> {
    if !(is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1")) {
        return None;
    }
    let mut out = Vec::with_capacity(inputs.len());
    // Room for two pairs. One is written before the one ahead of it is hashed: what is read at once
    // in other pieces than it was written in has to wait.
    let longest = inputs.iter().map(|input| input.len()).max().unwrap_or(0);
    let each = blocks(prefix.len() + longest);
    let mut room = vec![[0; BLOCK]; 4 * each];
    let (mut this, mut next) = room.split_at_mut(2 * each);
    let (pairs, last) = inputs.as_chunks::<2>();
    let mut pairs = pairs.iter();
    let mut counts = pairs.next().map(|pair| pad(prefix, pair, this));
    while let Some([first, second]) = counts {
        counts = pairs.next().map(|pair| pad(prefix, pair, next));
        // SAFETY: the processor has the instructions that the function is compiled for.
        #[allow(unsafe_code)]
        let digests = unsafe { pair_of(&this[..first], &this[first..first + second]) };
        out.extend(digests);
        std::mem::swap(&mut this, &mut next);
    }
    out.extend(last.iter().map(|input| crate::digest(prefix, input)));
    Some(out)
}

/// Writes two inputs with their padding, one behind the other; gives how many blocks each has.
fn pad(prefix: &[u8], inputs: &[&[u8]; 2], room: &mut [[u8; BLOCK]]) -> [usize; 2] {
    let mut start = 0;
    inputs.map(|input| {
        let length = prefix.len() + input.len();
        let padded = &mut room[start..start + blocks(length)];
        // The others are written in full.
        padded[length / BLOCK] = [0; BLOCK];
        padded[padded.len() - 1] = [0; BLOCK];
        write_padded(prefix, input, padded.as_flattened_mut());
        start += padded.len();
        padded.len()
    })
}

/// The digests of two padded inputs.
#[target_feature(enable = "sha,sse4.1")]
fn pair_of(first: &[[u8; BLOCK]], second: &[[u8; BLOCK]]) -> [Digest; 2] {
    let [a, b, c, d, e, f, g, h] = START.map(u32::cast_signed);
    let start = [_mm_set_epi32(a, b, e, f), _mm_set_epi32(c, d, g, h)];
    let mut states = [start; 2];
    for (first, second) in first.iter().zip(second) {
        compress(&mut states, [first, second]);
    }
    // What the longer one has more.
    let common = first.len().min(second.len());
    let [one, other] = &mut states;
    for (state, blocks) in [(one, first), (other, second)] {
        for block in blocks.iter().skip(common) {
            compress(std::array::from_mut(state), [block]);
        }
    }
    states.map(|state| digest_of(state))
}

/// Takes a block of each input into its state (FIPS 180-4, 6.2.2).
#[target_feature(enable = "sha,sse4.1")]
#[inline]
fn compress<const N: usize>(states: &mut [State; N], blocks: [&[u8; BLOCK]; N]) {
    let before = *states;
    let mut words = blocks.map(|block| words_of(block));
    for (sixteen, rounds) in ROUNDS.as_chunks::<16>().0.iter().enumerate() {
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

/// Sixteen words of a block, four to a register.
#[target_feature(enable = "sse4.1")]
#[inline]
fn words_of(block: &[u8; BLOCK]) -> [Words; 4] {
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
    let [a, b, e, f] = words_in(abef);
    let [c, d, g, h] = words_in(cdgh);
    let mut digest = [0; 32];
    let (words, _) = digest.as_chunks_mut::<4>();
    words.iter_mut().zip([a, b, c, d, e, f, g, h]).for_each(|(to, of)| *to = of.to_be_bytes());
    digest
}

/// The last one first.
#[target_feature(enable = "sse4.1")]
fn words_in(words: Words) -> [i32; 4] {
    let (a, b) = (_mm_extract_epi32::<3>(words), _mm_extract_epi32::<2>(words));
    [a, b, _mm_extract_epi32::<1>(words), _mm_extract_epi32::<0>(words)]
}
