//! An experimental fuzzy extractor: it derives the same seed from noisy readings of one biometric
//! feature vector (Dodis, Ostrovsky, Reyzin and Smith 2008).
//!
//! ```text
//!  enroll:     bits = signs of the features    sketch = bits ⊕ repeated codeword ⊕ mask
//!  reproduce:  new reading ⊕ sketch ⊕ mask ─▶ decode ─▶ codeword ─▶ the enrolled bits
//!  both:       seed = hash of the bits, keyed by the passphrase
//! ```
//! This is the code-offset construction (Juels and Wattenberg 1999) over the CCSDS telecommand LDPC
//! codes. The mask is a key stream from the passphrase. `docs/concepts/biometric-keys.md` has the
//! error rates and what a sketch leaks.
//!
//! # Invariants
//! - Randomness and the passphrase's key come from the caller, so every function is deterministic.
//! - [`reproduce`] can return a wrong seed. The caller must compare the public key.
#![forbid(unsafe_code)]
#![allow(clippy::float_arithmetic, reason = "sensors give real numbers; no ledger rule uses this")]

use labrador_ldpc::LDPCCode;
use std::ops::RangeInclusive;
use zeroize::Zeroizing;

/// The permitted number of features.
pub const FEATURES: RangeInclusive<usize> = 128..=4_096;
/// Iterations of the min-sum decoder. More do not lower the false reject rate measurably.
const ITERATIONS_MAX: usize = 50;

/// A 32-byte secret.
pub type Secret = Zeroizing<[u8; 32]>;

/// The reason why a feature vector is unusable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FeatureError {
    /// The length is not supported.
    #[error("there are {0} features; a multiple of 8 from 128 to 4,096 is needed")]
    Count(usize),
    /// A value is not a finite number.
    #[error("a feature is infinite, too large or not a number")]
    NotFinite,
    /// Most values are on one side of the mean, so unrelated vectors would match.
    #[error("over 70 % of the features are on one side of their mean; standardise each feature")]
    Unbalanced,
    /// The sketch is for vectors of another length.
    #[error("there are {found} features, but {enrolled} were enrolled")]
    Mismatch {
        /// The length of the enrolled vector.
        enrolled: usize,
        /// The length of this vector.
        found: usize,
    },
}

/// One reading of a biometric: real numbers, such as a face embedding, or the bits of an iris code.
pub struct Features {
    /// The values less their mean, scaled to at most 1. A sign is a bit; a magnitude its
    /// confidence.
    values: Zeroizing<Vec<f64>>,
}

impl Features {
    /// Normalises a reading, whose offset and scale do not matter.
    ///
    /// # Errors
    /// Returns [`FeatureError`] if the vector is unusable.
    pub fn new(values: &[f64]) -> Result<Self, FeatureError> {
        let count = values.len();
        if !FEATURES.contains(&count) || !count.is_multiple_of(8) {
            return Err(FeatureError::Count(count));
        }
        let mean = values.iter().sum::<f64>() / count as f64;
        let largest = values.iter().fold(0.0, |largest, value| (value - mean).abs().max(largest));
        if !mean.is_finite() || !largest.is_finite() {
            return Err(FeatureError::NotFinite);
        }
        let above = values.iter().filter(|value| **value > mean).count();
        if above.min(count - above) * 10 < count * 3 {
            return Err(FeatureError::Unbalanced);
        }
        Ok(Self { values: Zeroizing::new(values.iter().map(|it| (it - mean) / largest).collect()) })
    }

    fn bits(&self) -> Zeroizing<Vec<u8>> {
        let byte =
            |values: &[f64]| values.iter().fold(0, |byte, it| byte << 1 | u8::from(*it > 0.0));
        Zeroizing::new(self.values.chunks(8).map(byte).collect())
    }

    /// Returns the longest code that fits twice, or else the shortest. The rate, and with it the
    /// tolerated noise, is then similar for most lengths.
    fn code(&self) -> LDPCCode {
        match self.values.len() {
            ..512 => LDPCCode::TC128,
            512..1_024 => LDPCCode::TC256,
            _ => LDPCCode::TC512,
        }
    }
}

/// Enrolls a reading. Returns the seed and the sketch, which has one bit per feature.
///
/// `key` is derived from the passphrase with a fresh salt, and `random` selects the codeword.
#[must_use]
pub fn enroll(features: &Features, key: &Secret, random: &Secret) -> (Secret, Vec<u8>) {
    let (bits, codeword) = (features.bits(), encode(features.code(), random.as_slice()));
    let sketch = xor(&xor(&bits, &codeword), &mask(key, bits.len()));
    (seed(&bits, key), sketch.to_vec())
}

/// Returns the seed that a reading and a sketch lead to. It is the enrolled one only if the key is
/// the same and the reading is close enough.
///
/// # Errors
/// Returns [`FeatureError::Mismatch`] if the sketch is for another number of features.
pub fn reproduce(features: &Features, key: &Secret, sketch: &[u8]) -> Result<Secret, FeatureError> {
    let (enrolled, found) = (sketch.len() * 8, features.values.len());
    if enrolled != found {
        return Err(FeatureError::Mismatch { enrolled, found });
    }
    let (code, offset) = (features.code(), xor(sketch, &mask(key, sketch.len())));
    let offset_bits = offset.iter().flat_map(|byte| (0..8).rev().map(move |at| byte >> at & 1));
    // The decoder takes log-likelihood ratios, in which a negative value means a one.
    let votes = features.values.iter().zip(offset_bits);
    let mut votes = votes.map(|(value, bit)| if bit == 1 { *value } else { -value }).peekable();
    let mut ratios = Zeroizing::new(vec![0.0; code.n()]);
    while votes.peek().is_some() {
        ratios.iter_mut().zip(&mut votes).for_each(|(ratio, vote)| *ratio += vote);
    }
    let mut decoded = Zeroizing::new(vec![0; code.output_len()]);
    let mut working = Zeroizing::new(vec![0.0; code.decode_ms_working_len()]);
    let mut parities = Zeroizing::new(vec![0; code.decode_ms_working_u8_len()]);
    // Even if it does not converge, the message bits may be right.
    code.decode_ms(&ratios, &mut decoded, &mut working, &mut parities, ITERATIONS_MAX);
    Ok(seed(&xor(&offset, &encode(code, &decoded)), key))
}

/// Returns the codeword whose message is the start of `bytes`.
fn encode(code: LDPCCode, bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    let mut codeword = Zeroizing::new(vec![0; code.n() / 8]);
    codeword.iter_mut().zip(bytes).take(code.k() / 8).for_each(|(to, from)| *to = *from);
    code.encode(&mut codeword);
    codeword
}

/// Returns `bytes` ⊕ `pattern`, repeating the pattern as needed.
fn xor(bytes: &[u8], pattern: &[u8]) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(bytes.iter().zip(pattern.iter().cycle()).map(|(a, b)| a ^ b).collect())
}

fn mask(key: &Secret, length: usize) -> Zeroizing<Vec<u8>> {
    let mut mask = Zeroizing::new(vec![0; length]);
    blake3::Hasher::new_keyed(key).update(b"kanjo biometric mask").finalize_xof().fill(&mut mask);
    mask
}

fn seed(bits: &[u8], key: &Secret) -> Secret {
    let mut hasher = blake3::Hasher::new_keyed(key);
    Zeroizing::new(hasher.update(b"kanjo biometric seed").update(bits).finalize().into())
}
