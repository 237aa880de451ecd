//! SIMD backends for batch verification, selected by runtime CPU feature detection.
#![allow(clippy::indexing_slicing)] // Indices refer to one batch.

mod challenge;
mod digits;
#[macro_use]
mod doubles;
mod element;
#[macro_use]
mod rows;
mod fma4;
mod fma8;
mod ifma;
#[macro_use]
mod point;
mod avx512;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod twice4;
#[macro_use]
mod msm;

use crate::{Signed, X};
use crypto_bigint::{NonZero, U128, U256, U384, U448, U512, U640, U704};
use digits::Number;

/// Bits of a scalar below twice the group order.
const BITS_LONG: usize = 254;
/// Bits of a random coefficient.
const BITS_SHORT: usize = 127;

/// The group order (RFC 8032, 5.1).
const ORDER: NonZero<U256> = NonZero::<U256>::new_unwrap(U256::from_words([
    0x5812_631a_5cf5_d3ed,
    0x14de_f9de_a2f7_9cd6,
    0,
    1 << 60,
]));

/// The scalars that one signature contributes to the batch equation.
struct BatchScalars {
    /// z, the scalar of R.
    short: Number,
    /// z k, the scalar of the key.
    long: Number,
    /// z s, the unreduced contribution to the scalar of the base point.
    base: U384,
}

impl BatchScalars {
    fn of(signed: &Signed, k: [u64; 8], z: u128) -> Option<Self> {
        let s = U256::from_words(number(&signed.signature.as_chunks().0[1]));
        if s >= *ORDER {
            return None;
        }
        let z = U128::from_u128(z);
        let long = reduced(&U512::from_words(k).concatenating_mul(&z));
        Some(Self { short: z.resize().to_words(), long, base: s.concatenating_mul(&z) })
    }

    /// Returns −Σ z s, the scalar of the base point. There are fewer than 2¹²⁸ terms, so the sum
    /// fits.
    fn for_base<'a>(all: impl Iterator<Item = &'a Self>) -> Number {
        let sum = all.fold(U512::ZERO, |sum, numbers| sum.wrapping_add(&numbers.base.resize()));
        ORDER.wrapping_sub(&sum.rem_vartime(&ORDER)).to_words()
    }
}

/// Partially reduces a number below 2⁶³⁹ modulo the group order, to below twice the order (Barrett
/// 1986).
fn reduced(number: &U640) -> Number {
    const INVERSE: U448 = U704::ONE.shl_vartime(640).div_rem_vartime(&ORDER).0.resize();
    let [_, _, _, upper @ ..] = number.to_words();
    // The estimated quotient is at most one too small.
    let (_, quotient) = U448::from_words(upper).widening_mul(&INVERSE);
    let (number, quotient): (U256, U256) = (number.resize(), quotient.resize());
    number.wrapping_sub(&quotient.wrapping_mul(ORDER.as_ref())).to_words()
}

/// Parses a scalar from little-endian bytes.
fn number(bytes: &[u8; 32]) -> Number {
    let (words, _) = bytes.as_chunks();
    [0, 1, 2, 3].map(|at| u64::from_le_bytes(words[at]))
}

/// Defines batch verification on top of `sums!`. `$vector` is the `target_feature` attribute.
macro_rules! batches {
    ($vector:meta) => {
        struct PreparedBatch {
            /// One row of the base point per lane, followed by alternating registers of keys and of
            /// their R points.
            points: Vec<NielsRow>,
            /// `None` for a signature that is already invalid: a bad point encoding, or s out of
            /// range.
            numbers: Vec<Option<BatchScalars>>,
        }

        /// Returns the keys of up to one register of signatures. `xs` holds the x-coordinates of
        /// those that are valid points.
        #[$vector]
        fn keys_of(signed: &[Signed], xs: &[Option<[u8; 32]>]) -> NielsPoints {
            let (mut all_x, mut all_y) = ([[0; 32]; LANES], [[0; 32]; LANES]);
            for (lane, (signed, x)) in signed.iter().zip(xs).enumerate() {
                (all_x[lane], all_y[lane]) = (x.unwrap_or_default(), signed.key);
            }
            let ((x, _), (y, _)) = (read(&all_x), read(&all_y));
            AffinePoints { x, y }.to_niels()
        }

        impl PreparedBatch {
            #[$vector]
            fn new(items: &[Signed], xs: &[Option<X>]) -> Self {
                let mut points = Vec::with_capacity(2 * items.len() + 3 * LANES);
                let base = [ED25519_BASEPOINT_COMPRESSED.0; LANES];
                let [(base, _), _] = decode([&base, &base]);
                base.to_niels().append_to(&mut points);
                let mut prepared = Self { points, numbers: Vec::with_capacity(items.len()) };
                let (mut coefficients, mut xs) = (coefficients(items), xs.chunks(CHUNK));
                for chunk in items.chunks(CHUNK) {
                    let random = &mut [[0; 16]; CHUNK][..chunk.len()];
                    coefficients.fill(random.as_flattened_mut());
                    prepared.add(chunk, xs.next().unwrap_or_default(), random);
                }
                prepared
            }

            /// Appends signatures. The number already present must be a multiple of `LANES`.
            #[$vector]
            fn add(&mut self, items: &[Signed], xs: &[Option<X>], random: &[[u8; 16]]) {
                let Self { points, numbers } = self;
                assert_eq!(numbers.len() % LANES, 0, "row indices require shifted registers");
                let mut random = random.iter().zip(challenges(items));
                let keys: Vec<[u8; 32]> = items.iter().map(|signed| signed.key).collect();
                let rs = items.iter().map(|signed| signed.signature.as_chunks().0[0]);
                let rs = decode_all(&rs.collect::<Vec<_>>());
                let xs = key_xs(&keys, xs);
                for (number, (chunk, (rs, good_rs))) in items.chunks(LANES).zip(rs).enumerate() {
                    let xs = &xs[number * LANES..][..chunk.len()];
                    keys_of(chunk, xs).append_to(points);
                    rs.to_niels().append_to(points);
                    for (lane, (signed, x)) in chunk.iter().zip(xs).enumerate() {
                        let is_point = x.is_some() && good_rs & (1 << lane) != 0;
                        let of = |(z, k): (&_, _)| {
                            BatchScalars::of(signed, k, u128::from_le_bytes(*z) >> 1)
                        };
                        numbers.push(random.next().filter(|_| is_point).and_then(of));
                    }
                }
            }

            /// Returns whether the batch equation holds for the signatures in `from..to`, skipping
            /// those without scalars.
            #[$vector]
            fn holds(&self, buffers: &mut MsmBuffers, from: usize, to: usize) -> bool {
                let numbers = &self.numbers[from..to];
                let window = Window::for_signatures(numbers.len(), LANES);
                let keys = (from..).map(|at| LANES + 2 * at - at % LANES);
                let all = keys.zip(numbers).filter_map(|(key, of)| Some((key, of.as_ref()?)));
                let mut terms = Vec::with_capacity(2 * numbers.len() + 1);
                terms.push(window.term(0, &BatchScalars::for_base(numbers.iter().flatten())));
                terms.extend(all.clone().map(|(key, of)| window.term(key, &of.long)));
                let long = terms.len();
                terms.extend(all.map(|(key, of)| window.term(key + LANES, &of.short)));
                buffers.sums_to_identity(window, &self.points, &terms, long)
            }
        }

        /// Implements [`crate::verify_batch_with_hints`].
        #[$vector]
        pub fn verify_all(items: &[Signed], xs: &[Option<X>]) -> Vec<bool> {
            let prepared = PreparedBatch::new(items, xs);
            let mut buffers = MsmBuffers::default();
            let mut results = bisect(items, |from, to| prepared.holds(&mut buffers, from, to));
            for (result, numbers) in results.iter_mut().zip(&prepared.numbers) {
                *result &= numbers.is_some();
            }
            results
        }

        /// Checks one batch equation, using buffers left over from a previous check.
        #[cfg(test)]
        #[$vector]
        pub fn holds(items: &[Signed], from: usize, to: usize) -> bool {
            let (prepared, mut buffers) = (PreparedBatch::new(items, &[]), MsmBuffers::default());
            prepared.holds(&mut buffers, 0, items.len());
            prepared.holds(&mut buffers, from, to)
        }

        /// Implements [`crate::cache_keys`].
        #[$vector]
        pub fn cache_keys(keys: &[[u8; 32]]) {
            key_xs(keys, &[]);
        }
    };
}

/// Instantiates the generic code for one field backend.
macro_rules! backend {
    ($name:ident: $lanes:ident, $vector:meta) => {
        mod $name {
            use super::challenge::challenges;
            use super::digits::{SortedTerms, Step, Term, Window};
            use super::element::{D, LIMBS, ONE, ROOT_OF_MINUS_ONE, TWO_D};
            use super::rows::{NielsRow, SumRow};
            use super::$lanes::{LANES, Lanes, Words, read_rows, write_rows};
            use super::{BITS_LONG, BITS_SHORT, BatchScalars, number};
            use crate::key_cache;
            use crate::{CHUNK, Signed, X, bisect, coefficients};
            use curve25519_dalek::constants::ED25519_BASEPOINT_COMPRESSED;

            points!($vector);
            sums!($vector);
            batches!($vector);
        }
    };
}
backend!(with_ifma: ifma, target_feature(enable = "avx512f,avx512dq,avx512ifma"));
backend!(with_fma8: fma8, target_feature(enable = "avx512f,avx512dq"));
backend!(with_fma4: fma4, target_feature(enable = "avx2,fma"));
#[cfg(test)]
backend!(with_twice4: twice4, target_feature(enable = "avx2,fma"));

/// A SIMD implementation of this crate's operations for one instruction set.
pub struct Backend {
    /// Returns whether this CPU supports the instruction set.
    is_supported: fn() -> bool,
    verify: unsafe fn(&[Signed], &[Option<X>]) -> Vec<bool>,
    cache_keys: unsafe fn(&[[u8; 32]]),
    #[cfg(test)]
    holds: unsafe fn(&[Signed], usize, usize) -> bool,
}

impl Backend {
    /// Runs [`crate::verify_batch_with_hints`]. Returns `None` if the CPU lacks the instructions.
    pub fn verify(&self, items: &[Signed], xs: &[Option<X>]) -> Option<Vec<bool>> {
        // SAFETY: the CPU supports the target features that the function is compiled for.
        #[allow(unsafe_code)]
        (self.is_supported)().then(|| unsafe { (self.verify)(items, xs) })
    }

    /// Runs [`crate::cache_keys`]. Returns `None` if the CPU lacks the instructions.
    pub fn cache_keys(&self, keys: &[[u8; 32]]) -> Option<()> {
        // SAFETY: the CPU supports the target features that the function is compiled for.
        #[allow(unsafe_code)]
        (self.is_supported)().then(|| unsafe { (self.cache_keys)(keys) })
    }
}

/// Returns whether the CPU supports AVX2 and FMA.
fn has_avx2() -> bool {
    is_x86_feature_detected!("avx2") && is_x86_feature_detected!("fma")
}

/// Returns whether the CPU supports AVX-512 F and DQ. Code compiled for them also uses AVX2 and
/// FMA, which a hypervisor can mask separately.
fn has_avx512() -> bool {
    has_avx2() && is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512dq")
}

/// All backends, fastest first.
pub const BACKENDS: [Backend; 3] = [
    Backend {
        is_supported: || has_avx512() && is_x86_feature_detected!("avx512ifma"),
        verify: with_ifma::verify_all,
        cache_keys: with_ifma::cache_keys,
        #[cfg(test)]
        holds: with_ifma::holds,
    },
    Backend {
        is_supported: has_avx512,
        verify: with_fma8::verify_all,
        cache_keys: with_fma8::cache_keys,
        #[cfg(test)]
        holds: with_fma8::holds,
    },
    Backend {
        is_supported: has_avx2,
        verify: with_fma4::verify_all,
        cache_keys: with_fma4::cache_keys,
        #[cfg(test)]
        holds: with_fma4::holds,
    },
];
