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
struct Numbers {
    /// z, the scalar of R.
    short: Number,
    /// z k, the scalar of the key.
    long: Number,
    /// z s, the unreduced contribution to the scalar of the base point.
    base: U384,
}

impl Numbers {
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
        struct Prepared {
            /// One row of the base point per lane, followed by alternating registers of keys and of
            /// their R points.
            points: Vec<AddendRow>,
            /// `None` for a signature that is already invalid: a bad point encoding, or s out of
            /// range.
            numbers: Vec<Option<Numbers>>,
        }

        /// Returns the keys of up to one register of signatures. `xs` holds the x-coordinates of
        /// those that are valid points.
        #[$vector]
        fn keys_of(signed: &[Signed], xs: &[Option<[u8; 32]>]) -> Addends {
            let (mut all_x, mut all_y) = ([[0; 32]; LANES], [[0; 32]; LANES]);
            for (lane, (signed, x)) in signed.iter().zip(xs).enumerate() {
                (all_x[lane], all_y[lane]) = (x.unwrap_or_default(), signed.key);
            }
            let ((x, _), (y, _)) = (read(&all_x), read(&all_y));
            Plain { x, y }.addends()
        }

        impl Prepared {
            #[$vector]
            fn new(items: &[Signed], xs: &[Option<X>]) -> Self {
                let mut points = Vec::with_capacity(2 * items.len() + 3 * LANES);
                let base = [ED25519_BASEPOINT_COMPRESSED.0; LANES];
                let [(base, _), _] = decode([&base, &base]);
                base.addends().append_to(&mut points);
                let mut prepared = Self { points, numbers: Vec::with_capacity(items.len()) };
                let (mut coefficients, mut xs) = (coefficients(items), xs.chunks(PIECE));
                for piece in items.chunks(PIECE) {
                    let random = &mut [[0; 16]; PIECE][..piece.len()];
                    coefficients.fill(random.as_flattened_mut());
                    prepared.add(piece, xs.next().unwrap_or_default(), random);
                }
                prepared
            }

            /// Appends signatures. The number already present must be a multiple of `LANES`.
            #[$vector]
            fn add(&mut self, items: &[Signed], xs: &[Option<X>], random: &[[u8; 16]]) {
                let Self { points, numbers } = self;
                assert_eq!(numbers.len() % LANES, 0, "row indices require whole registers");
                let mut random = random.iter().zip(challenges(items));
                let keys: Vec<[u8; 32]> = items.iter().map(|signed| signed.key).collect();
                let rs = items.iter().map(|signed| signed.signature.as_chunks().0[0]);
                let rs = decode_all(&rs.collect::<Vec<_>>());
                let xs = x_of(&keys, xs);
                for (number, (chunk, (rs, good_rs))) in items.chunks(LANES).zip(rs).enumerate() {
                    let xs = &xs[number * LANES..][..chunk.len()];
                    keys_of(chunk, xs).append_to(points);
                    rs.addends().append_to(points);
                    for (lane, (signed, x)) in chunk.iter().zip(xs).enumerate() {
                        let is_point = x.is_some() && good_rs & (1 << lane) != 0;
                        let of =
                            |(z, k): (&_, _)| Numbers::of(signed, k, u128::from_le_bytes(*z) >> 1);
                        numbers.push(random.next().filter(|_| is_point).and_then(of));
                    }
                }
            }

            /// Returns whether the batch equation holds for the signatures in `from..to`, skipping
            /// those without scalars.
            #[$vector]
            fn holds(&self, passes: &mut Passes, from: usize, to: usize) -> bool {
                let numbers = &self.numbers[from..to];
                let base = Base::for_signatures(numbers.len(), LANES);
                let keys = (from..).map(|at| LANES + 2 * at - at % LANES);
                let all = keys.zip(numbers).filter_map(|(key, of)| Some((key, of.as_ref()?)));
                let mut terms = Vec::with_capacity(2 * numbers.len() + 1);
                terms.push(base.term(0, &Numbers::for_base(numbers.iter().flatten())));
                terms.extend(all.clone().map(|(key, of)| base.term(key, &of.long)));
                let long = terms.len();
                terms.extend(all.map(|(key, of)| base.term(key + LANES, &of.short)));
                passes.is_nothing(base, &self.points, &terms, long)
            }
        }

        /// Implements [`crate::verify_batch_with_hints`].
        #[$vector]
        pub fn verify_all(items: &[Signed], xs: &[Option<X>]) -> Vec<bool> {
            let prepared = Prepared::new(items, xs);
            let mut passes = Passes::default();
            let mut answers = settle(items, |from, to| prepared.holds(&mut passes, from, to));
            for (answer, numbers) in answers.iter_mut().zip(&prepared.numbers) {
                *answer &= numbers.is_some();
            }
            answers
        }

        /// Checks one batch equation, using buffers left over from a previous check.
        #[cfg(test)]
        #[$vector]
        pub fn holds(items: &[Signed], from: usize, to: usize) -> bool {
            let (prepared, mut passes) = (Prepared::new(items, &[]), Passes::default());
            prepared.holds(&mut passes, 0, items.len());
            prepared.holds(&mut passes, from, to)
        }

        /// Implements [`crate::cache_keys`].
        #[$vector]
        pub fn learn(keys: &[[u8; 32]]) {
            x_of(keys, &[]);
        }
    };
}

/// Instantiates the generic code for one field backend.
macro_rules! kind {
    ($name:ident: $lanes:ident, $vector:meta) => {
        mod $name {
            use super::challenge::challenges;
            use super::digits::{Base, Sorted, Step, Term};
            use super::element::{D, LIMBS, ONE, ROOT_OF_MINUS_ONE, TWO_D};
            use super::rows::{AddendRow, SumRow};
            use super::$lanes::{LANES, Lanes, Words, read_rows, write_rows};
            use super::{BITS_LONG, BITS_SHORT, Numbers, number};
            use crate::key_cache;
            use crate::{PIECE, Signed, X, coefficients, settle};
            use curve25519_dalek::constants::ED25519_BASEPOINT_COMPRESSED;

            points!($vector);
            sums!($vector);
            batches!($vector);
        }
    };
}
kind!(with_ifma: ifma, target_feature(enable = "avx512f,avx512dq,avx512ifma"));
kind!(with_fma8: fma8, target_feature(enable = "avx512f,avx512dq"));
kind!(with_fma4: fma4, target_feature(enable = "avx2,fma"));
#[cfg(test)]
kind!(with_twice4: twice4, target_feature(enable = "avx2,fma"));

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

/// All backends, fastest first.
pub const BACKENDS: [Backend; 3] = [
    Backend {
        is_supported: || {
            is_x86_feature_detected!("avx512f")
                && is_x86_feature_detected!("avx512dq")
                && is_x86_feature_detected!("avx512ifma")
        },
        verify: with_ifma::verify_all,
        cache_keys: with_ifma::learn,
        #[cfg(test)]
        holds: with_ifma::holds,
    },
    Backend {
        is_supported: || {
            is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512dq")
        },
        verify: with_fma8::verify_all,
        cache_keys: with_fma8::learn,
        #[cfg(test)]
        holds: with_fma8::holds,
    },
    Backend {
        is_supported: || is_x86_feature_detected!("avx2") && is_x86_feature_detected!("fma"),
        verify: with_fma4::verify_all,
        cache_keys: with_fma4::learn,
        #[cfg(test)]
        holds: with_fma4::holds,
    },
];
