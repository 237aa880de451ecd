//! Eight-lane backend for [floating-point field arithmetic](super::doubles) (AVX-512 F and DQ).
// Fixed-length index loops mirror the formulas.
#![allow(clippy::indexing_slicing, clippy::needless_range_loop)]
// All floating-point results here are exact.
#![allow(clippy::float_arithmetic)]

use super::avx512::{self, load as load_ints, store as store_ints};
pub use super::avx512::{LANES, Words};
use super::doubles::{
    LIMB_BIAS, LOW, P_OFFSET, PRODUCT_INIT, SQUARE_INIT, TOP, TWO_POW_52_BITS, WEIGHTS,
};
use super::element::{BITS, Constant, LIMBS, MASK};
use super::rows::Row;
use core::arch::asm;
use core::arch::x86_64::{
    __m512d as Doubles, __m512i as Ints, _mm512_add_epi64 as add_ints, _mm512_add_pd as add,
    _mm512_and_si512 as and, _mm512_castpd_si512 as bits, _mm512_castsi512_pd as doubles,
    _mm512_fmadd_pd as multiply_add, _mm512_mask_blend_pd as blend, _mm512_mask_xor_pd,
    _mm512_mul_epu32 as multiply_low, _mm512_or_si512 as or, _mm512_set1_epi64 as splat_int,
    _mm512_set1_pd as splat, _mm512_setzero_pd as zeros, _mm512_setzero_si512 as zero_ints,
    _mm512_slli_epi64 as shift_left, _mm512_srli_epi64 as shift_right, _mm512_sub_pd as subtract,
    _mm512_test_epi64_mask, _mm512_testn_epi64_mask,
};

doubles!(target_feature(enable = "avx512f,avx512dq"), zmm_reg);
rows!(target_feature(enable = "avx512f,avx512dq"));

/// Negates the lanes of the mask `choice`.
#[target_feature(enable = "avx512f,avx512dq")]
#[inline]
fn negated(choice: u8, own: Doubles) -> Doubles {
    _mm512_mask_xor_pd(own, choice, own, splat(-0.0))
}

/// Returns the mask of lanes that are zero.
#[target_feature(enable = "avx512f,avx512dq")]
#[inline]
fn zero_lanes(lanes: Ints) -> u8 {
    _mm512_testn_epi64_mask(lanes, lanes)
}

/// Returns the mask of lanes that are odd.
#[target_feature(enable = "avx512f,avx512dq")]
#[inline]
fn odd_lanes(lanes: Ints) -> u8 {
    _mm512_test_epi64_mask(lanes, splat_int(1))
}

/// Loads eight words into a register.
#[target_feature(enable = "avx512f,avx512dq")]
#[inline]
fn load(from: &Words) -> Doubles {
    doubles(load_ints(from))
}

/// Stores a register into eight words.
#[target_feature(enable = "avx512f,avx512dq")]
#[inline]
fn store(to: &mut Words, lanes: Doubles) {
    store_ints(to, bits(lanes));
}

/// Transposes an 8 × 8 matrix of words.
#[target_feature(enable = "avx512f,avx512dq")]
#[inline]
fn transposed(mut rows: [Doubles; LANES]) -> [Doubles; LANES] {
    let mut ints = [zero_ints(); LANES];
    for at in 0..LANES {
        ints[at] = bits(rows[at]);
    }
    let columns = avx512::transposed(ints);
    for at in 0..LANES {
        rows[at] = doubles(columns[at]);
    }
    rows
}
