//! Sixteen-lane SHA-256 (FIPS 180-4) with AVX-512, one input per lane.
//!
//! Wider registers cannot speed up a single input, because each round depends on the previous one.
//! But a ledger block has thousands of independent records.
// Lane, word and round indices have fixed bounds.
#![allow(clippy::indexing_slicing, clippy::needless_range_loop)]

use crate::Digest;
use crate::common::{BLOCK, INITIAL_HASH, ROUND_CONSTANTS, blocks, write_padded};
use core::arch::x86_64::{
    __m512i as Lanes, _mm512_add_epi32 as add, _mm512_loadu_si512, _mm512_permutex2var_epi32,
    _mm512_ror_epi32 as rotate_right, _mm512_set1_epi32, _mm512_setr_epi32,
    _mm512_srli_epi32 as shift_right, _mm512_storeu_si512,
    _mm512_ternarylogic_epi32 as ternary_logic,
};

/// Number of inputs hashed at once.
const LANES: usize = 16;

/// Truth tables for the ternary-logic instruction.
const XOR: i32 = 0x96;
const CHOICE: i32 = 0xca;
const MAJORITY: i32 = 0xe8;

/// Returns `SHA-256(prefix ‖ input)` for each input, or `None` if the CPU lacks AVX-512.
pub fn digests(prefix: &[u8], inputs: &[&[u8]]) -> Option<Vec<Digest>> {
    // Code compiled for AVX-512 may also use AVX2, which a hypervisor can mask separately.
    if !(is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx2")) {
        return None;
    }
    let mut out = Vec::with_capacity(inputs.len());
    let mut padded = Vec::new();
    for inputs in inputs.chunks(LANES) {
        // SAFETY: the CPU supports the target features that the function is compiled for.
        #[allow(unsafe_code)]
        let digests = unsafe { sixteen(prefix, inputs, &mut padded) };
        out.extend_from_slice(&digests[..inputs.len()]);
    }
    Some(out)
}

/// Returns the digests of up to sixteen inputs. `padded` is a reusable scratch buffer.
#[target_feature(enable = "avx512f")]
fn sixteen(prefix: &[u8], inputs: &[&[u8]], padded: &mut Vec<u8>) -> [Digest; LANES] {
    let mut block_counts = [0; LANES];
    for (end, input) in block_counts.iter_mut().zip(inputs) {
        *end = blocks(prefix.len() + input.len());
    }
    let max_blocks = block_counts.into_iter().max().unwrap_or(0);
    padded.clear();
    padded.resize(LANES * max_blocks * BLOCK, 0);
    for ((message, end), input) in
        padded.chunks_exact_mut(max_blocks * BLOCK).zip(block_counts).zip(inputs)
    {
        write_padded(prefix, input, &mut message[..end * BLOCK]);
    }
    let mut state = [_mm512_set1_epi32(0); 8];
    for at in 0..8 {
        state[at] = _mm512_set1_epi32(INITIAL_HASH[at] as i32);
    }
    let mut out = [[0; 32]; LANES];
    for block in 0..max_blocks {
        let mut words = [_mm512_set1_epi32(0); 16];
        for lane in 0..LANES {
            words[lane] = load(&padded.as_chunks().0[lane * max_blocks + block]);
        }
        transpose(&mut words);
        compress(&mut state, words);
        if block_counts.contains(&(block + 1)) {
            let (mut words, mut digests) = (state, [[0; 32]; LANES]);
            transpose(&mut words);
            for (two, words) in digests.as_flattened_mut().as_chunks_mut().0.iter_mut().zip(words) {
                store(two, words);
            }
            for lane in (0..LANES).filter(|lane| block_counts[*lane] == block + 1) {
                out[lane] = digests[lane];
            }
        }
    }
    out
}

/// Transposes the registers: all first words, then all second words, and so on. Uses one perfect
/// shuffle of the two halves per bit of the register index.
#[target_feature(enable = "avx512f")]
#[inline]
fn transpose<const N: usize>(registers: &mut [Lanes; N]) {
    let first = _mm512_setr_epi32(0, 16, 1, 17, 2, 18, 3, 19, 4, 20, 5, 21, 6, 22, 7, 23);
    let second = add(first, _mm512_set1_epi32(8));
    for _ in 0..N.ilog2() {
        let before = *registers;
        for at in 0..N / 2 {
            let (a, b) = (before[at], before[N / 2 + at]);
            registers[2 * at] = _mm512_permutex2var_epi32(a, first, b);
            registers[2 * at + 1] = _mm512_permutex2var_epi32(a, second, b);
        }
    }
}

/// Unrolls a loop over 0 … 15, so that the words stay in registers and need no moves between
/// rounds.
macro_rules! sixteen_times {
    (|$at:ident| $body:block) => {
        sixteen_times!($at, $body, 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15)
    };
    ($at:ident, $body:block, $($number:literal)*) => {
        $({
            let $at: usize = $number;
            $body
        })*
    };
}

/// Compresses one block per lane into the state (FIPS 180-4, 6.2.2).
#[target_feature(enable = "avx512f")]
fn compress(state: &mut [Lanes; 8], mut w: [Lanes; 16]) {
    let [mut a, mut b, mut c, mut d, mut e, mut f, mut g, mut h] = *state;
    for (sixteen, rounds) in ROUND_CONSTANTS.as_chunks::<16>().0.iter().enumerate() {
        if sixteen > 0 {
            sixteen_times!(|at| {
                let (near, far) = (w[(at + 14) % 16], w[(at + 1) % 16]);
                let near = ternary_logic::<XOR>(
                    rotate_right::<17>(near),
                    rotate_right::<19>(near),
                    shift_right::<10>(near),
                );
                let far = ternary_logic::<XOR>(
                    rotate_right::<7>(far),
                    rotate_right::<18>(far),
                    shift_right::<3>(far),
                );
                w[at] = add(add(w[at], far), add(w[(at + 9) % 16], near));
            });
        }
        sixteen_times!(|at| {
            let round = _mm512_set1_epi32(rounds[at] as i32);
            let sigma_e = ternary_logic::<XOR>(
                rotate_right::<6>(e),
                rotate_right::<11>(e),
                rotate_right::<25>(e),
            );
            let chosen = add(ternary_logic::<CHOICE>(e, f, g), sigma_e);
            let first = add(add(h, add(w[at], round)), chosen);
            let sigma_a = ternary_logic::<XOR>(
                rotate_right::<2>(a),
                rotate_right::<13>(a),
                rotate_right::<22>(a),
            );
            let second = add(sigma_a, ternary_logic::<MAJORITY>(a, b, c));
            (h, g, f, e) = (g, f, e, add(d, first));
            (d, c, b, a) = (c, b, a, add(first, second));
        });
    }
    for (state, new) in state.iter_mut().zip([a, b, c, d, e, f, g, h]) {
        *state = add(*state, new);
    }
}

/// Reverses the byte order of each word.
#[target_feature(enable = "avx512f")]
#[inline]
fn byte_swapped(words: Lanes) -> Lanes {
    ternary_logic::<CHOICE>(
        _mm512_set1_epi32(0x00ff_00ff),
        rotate_right::<24>(words),
        rotate_right::<8>(words),
    )
}

/// Loads big-endian words.
#[target_feature(enable = "avx512f")]
#[inline]
fn load(from: &[u8; BLOCK]) -> Lanes {
    // SAFETY: the reference is valid for a 64-byte read, and the load needs no alignment.
    #[allow(unsafe_code)]
    byte_swapped(unsafe { _mm512_loadu_si512(from.as_ptr().cast()) })
}

/// Stores big-endian words: the inverse of [`load`].
#[target_feature(enable = "avx512f")]
#[inline]
fn store(to: &mut [u8; BLOCK], words: Lanes) {
    // SAFETY: the reference is valid for a 64-byte write, and the store needs no alignment.
    #[allow(unsafe_code)]
    unsafe {
        _mm512_storeu_si512(to.as_mut_ptr().cast(), byte_swapped(words));
    }
}
