//! Eight-lane GF(2²⁵⁵ − 19) arithmetic with AVX-512 IFMA, one element per lane.
//!
//! An element has five 51-bit limbs, with headroom above them. IFMA multiplies two 52-bit values
//! and adds either half of the product to an accumulator.
//!
//! # Bounds
//! Every function accepts limbs below 2⁵² and returns *tight* limbs, below 2⁵¹ + 2¹⁵. The high half
//! of a product has weight 2⁵² while the next limb has weight 2⁵¹, so it is added twice.
//!
//! In memory, each word is one limb.
// Fixed-length index loops mirror the formulas.
#![allow(clippy::indexing_slicing, clippy::needless_range_loop)]

pub use super::avx512::{LANES, Words};
use super::avx512::{load, store, transposed};
use super::element::{BITS, Constant, LIMBS, MASK};
use super::rows::Row;
use core::arch::x86_64::{
    __m512i, _mm512_add_epi64, _mm512_alignr_epi64, _mm512_and_si512, _mm512_madd52hi_epu64,
    _mm512_madd52lo_epu64, _mm512_mask_blend_epi64, _mm512_mask_sub_epi64, _mm512_mullo_epi64,
    _mm512_or_si512, _mm512_set1_epi64, _mm512_setzero_si512 as zeros, _mm512_slli_epi64,
    _mm512_srli_epi64, _mm512_sub_epi64, _mm512_test_epi64_mask, _mm512_testn_epi64_mask,
};

/// The limbs of 4p, added before a subtraction so that no limb underflows.
const FOUR_P: [i64; LIMBS] = [4 * (MASK - 18), 4 * MASK, 4 * MASK, 4 * MASK, 4 * MASK];

/// Eight field elements, one per lane.
#[derive(Clone, Copy)]
pub struct Lanes([__m512i; LIMBS]);

rows!(target_feature(enable = "avx512f,avx512dq,avx512ifma"));

#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
#[inline]
fn mask() -> __m512i {
    _mm512_set1_epi64(MASK)
}

impl Lanes {
    /// Broadcasts an element to all lanes.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn splat(of: Constant) -> Self {
        let mut out = [zeros(); LIMBS];
        for at in 0..LIMBS {
            out[at] = _mm512_set1_epi64(of[at]);
        }
        Self(out)
    }

    /// Creates elements from limbs below 2⁵², one word per lane.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn from_limbs(limbs: &[Words; LIMBS]) -> Self {
        let mut out = [zeros(); LIMBS];
        for at in 0..LIMBS {
            out[at] = load(&limbs[at]);
        }
        Self(out)
    }

    /// Returns the in-memory representation.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn words(&self) -> [Words; LIMBS] {
        let mut out = [[0; LANES]; LIMBS];
        for at in 0..LIMBS {
            store(&mut out[at], self.0[at]);
        }
        out
    }

    /// Returns `self`: in this backend every result is already a valid input to any function.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn tight(self) -> Self {
        self
    }

    /// Reduces limbs below 2⁶² to tight ones, by carrying each limb's bits above 51 into the next.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    fn carried(self) -> Self {
        let Self([a, b, c, d, e]) = self;
        let low_bits = |limb| _mm512_and_si512(limb, mask());
        let carry = |limb| _mm512_srli_epi64::<BITS>(limb);
        Self([
            // 2²⁵⁵ ≡ 19.
            _mm512_madd52lo_epu64(low_bits(a), carry(e), _mm512_set1_epi64(19)),
            _mm512_add_epi64(low_bits(b), carry(a)),
            _mm512_add_epi64(low_bits(c), carry(b)),
            _mm512_add_epi64(low_bits(d), carry(c)),
            _mm512_add_epi64(low_bits(e), carry(d)),
        ])
    }

    /// Returns the sum.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn plus(self, other: Self) -> Self {
        let mut out = self.0;
        for at in 0..LIMBS {
            out[at] = _mm512_add_epi64(out[at], other.0[at]);
        }
        Self(out).carried()
    }

    /// Returns the difference.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn minus(self, other: Self) -> Self {
        let mut out = self.0;
        for at in 0..LIMBS {
            let biased = _mm512_add_epi64(out[at], _mm512_set1_epi64(FOUR_P[at]));
            out[at] = _mm512_sub_epi64(biased, other.0[at]);
        }
        Self(out).carried()
    }

    /// Reduces the ten limbs of a product, given as sums of low halves and of high halves.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    fn folded(low: [__m512i; 9], high: [__m512i; 9]) -> Self {
        let zero = zeros();
        let mut wide = [zero; 10];
        for at in 0..10 {
            let own = if at < 9 { low[at] } else { zero };
            let below = if at > 0 { high[at - 1] } else { zero };
            wide[at] = _mm512_add_epi64(own, _mm512_slli_epi64::<1>(below));
        }
        let mut out = [zero; LIMBS];
        for at in 0..LIMBS {
            // Each is below 15 · 2⁵², so the sum is below 2⁶¹.
            let above = _mm512_mullo_epi64(wide[at + LIMBS], _mm512_set1_epi64(19));
            out[at] = _mm512_add_epi64(wide[at], above);
        }
        Self(out).carried()
    }

    /// Sets `self` to `a · b`.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn set_product(&mut self, a: &Self, b: &Self) {
        let (mut low, mut high) = ([zeros(); 9], [zeros(); 9]);
        for i in 0..LIMBS {
            for j in 0..LIMBS {
                low[i + j] = _mm512_madd52lo_epu64(low[i + j], a.0[i], b.0[j]);
                high[i + j] = _mm512_madd52hi_epu64(high[i + j], a.0[i], b.0[j]);
            }
        }
        *self = Self::folded(low, high);
    }

    /// Squares in place. Each cross product is computed once and doubled.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn square(&mut self) {
        let (mut low, mut high) = ([zeros(); 9], [zeros(); 9]);
        for i in 0..LIMBS {
            for j in i + 1..LIMBS {
                low[i + j] = _mm512_madd52lo_epu64(low[i + j], self.0[i], self.0[j]);
                high[i + j] = _mm512_madd52hi_epu64(high[i + j], self.0[i], self.0[j]);
            }
        }
        for at in 0..9 {
            low[at] = _mm512_slli_epi64::<1>(low[at]);
            high[at] = _mm512_slli_epi64::<1>(high[at]);
        }
        for i in 0..LIMBS {
            low[2 * i] = _mm512_madd52lo_epu64(low[2 * i], self.0[i], self.0[i]);
            high[2 * i] = _mm512_madd52hi_epu64(high[2 * i], self.0[i], self.0[i]);
        }
        *self = Self::folded(low, high);
    }

    /// Selects `other` in the lanes of the mask `choice`.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn select(self, choice: u8, other: Self) -> Self {
        let mut out = self.0;
        for at in 0..LIMBS {
            out[at] = _mm512_mask_blend_epi64(choice, out[at], other.0[at]);
        }
        Self(out)
    }

    /// Negates the lanes of the mask `choice`.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn negated_where(self, choice: u8) -> Self {
        let mut out = self.0;
        for at in 0..LIMBS {
            // Subtract from 2p. Limbs are tight, so the difference neither underflows nor reaches
            // 2⁵².
            let twice_p = _mm512_set1_epi64(if at == 0 { (1 << 52) - 38 } else { (1 << 52) - 2 });
            out[at] = _mm512_mask_sub_epi64(out[at], choice, twice_p, out[at]);
        }
        Self(out)
    }

    /// Returns the canonical form (below p) of each element.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    fn canonical(self) -> Self {
        // After carrying, the value is below 2p. It is at least p if adding 19 reaches 2²⁵⁵.
        let Self(mut limbs) = self.carried();
        let mut carry = _mm512_set1_epi64(19);
        for limb in limbs {
            carry = _mm512_srli_epi64::<BITS>(_mm512_add_epi64(limb, carry));
        }
        limbs[0] = _mm512_madd52lo_epu64(limbs[0], carry, _mm512_set1_epi64(19));
        for at in 0..LIMBS {
            let carry = _mm512_srli_epi64::<BITS>(limbs[at]);
            limbs[at] = _mm512_and_si512(limbs[at], mask());
            if at + 1 < LIMBS {
                limbs[at + 1] = _mm512_add_epi64(limbs[at + 1], carry);
            }
        }
        Self(limbs)
    }

    /// Returns the limbs of the canonical form, one word per lane.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn limbs(self) -> [Words; LIMBS] {
        self.canonical().words()
    }

    /// Returns the mask of lanes that are zero.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn are_zero(self) -> u8 {
        let Self([first, rest @ ..]) = self.canonical();
        let all = rest.into_iter().fold(first, |all, limb| _mm512_or_si512(all, limb));
        _mm512_testn_epi64_mask(all, all)
    }

    /// Returns the mask of lanes whose canonical form is odd.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn are_odd(self) -> u8 {
        _mm512_test_epi64_mask(self.canonical().0[0], _mm512_set1_epi64(1))
    }

    /// Rotates the lanes: lane `i` receives lane `i + BY`, wrapping around.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    pub fn rotated<const BY: i32>(self) -> Self {
        let mut out = self.0;
        for limb in &mut out {
            *limb = _mm512_alignr_epi64::<BY>(*limb, *limb);
        }
        Self(out)
    }
}
