//! An experimental fuzzy extractor: it derives the same seed from noisy readings of one biometric
//! embedding, such as that of a face.
//!
//! ```text
//!  enroll:     rotation = a random one that turns the readings' direction into a sparse codeword
//!  reproduce:  rotation × new reading ─▶ its largest coordinates and their signs ─▶ codeword
//!  both:       seed = hash of the codeword, keyed by the passphrase
//! ```
//! This is IronMask (Kim et al., CVPR 2021). In addition, the passphrase flips the signs of the
//! coordinates, so that without it the rotation is a uniformly random one.
//! `docs/concepts/biometric-keys.md` has the error rates and what a sketch leaks.
//!
//! # Invariants
//! - Randomness and the passphrase's key come from the caller, so every function is deterministic.
//! - [`reproduce`] can return a wrong seed. The caller must compare the public key.
//! - No reading of the population that was given to [`enroll`] reproduces the seed.
#![forbid(unsafe_code)]
#![allow(clippy::float_arithmetic, reason = "sensors give real numbers; no ledger rule uses this")]

use nalgebra::{DMatrix, DVector};
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng as _;
use rand_distr::{Distribution as _, StandardNormal};
use std::ops::RangeInclusive;
use zeroize::Zeroizing;

/// The permitted number of features. A rotation has the square of that many numbers.
pub const FEATURES: RangeInclusive<usize> = 128..=512;
/// The fewest readings of the owner for an enrolment. With one, a sixth of its attempts failed.
pub const OWNER_READINGS_MIN: usize = 5;
/// The fewest readings of other people.
pub const POPULATION_MIN: usize = 20;
/// The number of a codeword's coordinates that are not zero. More reject the owner more often, and
/// fewer accept strangers.
const PLACES: usize = 8;

/// A 32-byte secret.
pub type Secret = Zeroizing<[u8; 32]>;

/// The reason why readings are unusable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FeatureError {
    /// The length is not supported.
    #[error("a reading has {0} features; 128 to 512 are needed")]
    Count(usize),
    /// A value is not a finite number.
    #[error("a feature is infinite, too large or not a number")]
    NotFinite,
    /// A reading says nothing about a person, like that of a model that has found no face.
    #[error("all features of a reading are equal; check that the model has found a face")]
    Blank,
    /// Two readings, or a reading and the sketch, have different lengths.
    #[error("a reading has {found} features, but {expected} are expected")]
    Mismatch {
        /// The length of the first or the enrolled readings.
        expected: usize,
        /// The length of this one.
        found: usize,
    },
    /// An enrolment has too few different readings.
    #[error(
        "an enrolment needs at least 5 different readings of the owner, and 20 of other people"
    )]
    TooFew,
    /// The owner could not use the key.
    #[error("the owner's readings differ too much; they must all be of one person, and clear")]
    Inconsistent,
    /// Someone else could use the key.
    #[error("reading {0} of the population would reproduce the key; it must not be the owner's")]
    StrangerMatches(usize),
    /// The sketch has a wrong length, or a value that is no number.
    #[error("the sketch is damaged")]
    Damaged,
}

/// One or more readings, each a vector of real numbers such as a face embedding.
pub struct Readings(Vec<DVector<f32>>);

impl Readings {
    /// Checks that there are readings, all of one supported length.
    ///
    /// # Errors
    /// Returns [`FeatureError`] if they are unusable.
    pub fn new(readings: &[Vec<f32>]) -> Result<Self, FeatureError> {
        let expected = readings.first().map_or(0, Vec::len);
        if !FEATURES.contains(&expected) {
            return Err(FeatureError::Count(expected));
        }
        let readings = Self(readings.iter().map(|it| DVector::from_column_slice(it)).collect());
        readings.check_length(expected)?;
        if !readings.0.iter().all(|it| it.norm_squared().is_finite()) {
            return Err(FeatureError::NotFinite);
        }
        let is_blank = readings.0.iter().any(|it| it.min() >= it.max());
        if is_blank { Err(FeatureError::Blank) } else { Ok(readings) }
    }

    /// Returns whether at least `count` of the readings differ from each other.
    fn has_distinct(&self, count: usize) -> bool {
        let mut distinct = Vec::new();
        self.0.iter().any(|reading| {
            distinct.extend(Some(reading).filter(|it| !distinct.contains(it)));
            distinct.len() >= count
        })
    }

    fn check_length(&self, expected: usize) -> Result<(), FeatureError> {
        let other = self.0.iter().map(DVector::len).find(|found| *found != expected);
        other.map_or(Ok(()), |found| Err(FeatureError::Mismatch { expected, found }))
    }
}

/// What reproduces a seed, together with a reading and the passphrase.
pub struct Helper {
    /// The mean of the population. A model's embeddings of all faces point in nearly one direction,
    /// so only their differences from it tell people apart.
    centre: DVector<f32>,
    rotation: DMatrix<f32>,
}

impl Helper {
    /// Returns the centre, and then the columns of the rotation, as little-endian 32-bit floats.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        self.centre.iter().chain(&self.rotation).flat_map(|it| it.to_le_bytes()).collect()
    }

    /// Reads what [`Helper::to_bytes`] wrote.
    ///
    /// # Errors
    /// Returns [`FeatureError::Damaged`] for any other bytes.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, FeatureError> {
        let values: Vec<_> = bytes.as_chunks().0.iter().map(|it| f32::from_le_bytes(*it)).collect();
        let count = values.len().isqrt();
        let is_valid = FEATURES.contains(&count)
            && bytes.len() == 4 * count * (count + 1)
            && values.iter().all(|it| it.is_finite());
        if !is_valid {
            return Err(FeatureError::Damaged);
        }
        let (centre, rotation) = values.split_at(count);
        let rotation = DMatrix::from_column_slice(count, count, rotation);
        Ok(Self { centre: DVector::from_column_slice(centre), rotation })
    }

    fn decode(&self, readings: &[DVector<f32>], key: &Secret) -> DVector<f32> {
        nearest_codeword(&(&self.rotation * direction(readings, &self.centre, key)))
    }
}

/// Enrolls the `owner`'s readings. Returns the seed and its helper data.
///
/// `population` has one reading each of other people. `key` is derived from the passphrase with a
/// fresh salt, and `random` selects the codeword and the rotation.
///
/// # Errors
/// Returns [`FeatureError`] if there are too few readings, if most of the owner's would not
/// reproduce the seed, or if one of the population would.
pub fn enroll(
    owner: &Readings,
    population: &Readings,
    key: &Secret,
    random: &Secret,
) -> Result<(Secret, Helper), FeatureError> {
    let count = owner.0.first().map_or(0, DVector::len);
    population.check_length(count)?;
    if !owner.has_distinct(OWNER_READINGS_MIN) || !population.has_distinct(POPULATION_MIN) {
        return Err(FeatureError::TooFew);
    }
    let centre = population.0.iter().sum::<DVector<f32>>() / population.0.len() as f32;
    let mut random = ChaCha20Rng::from_seed(**random);
    let codeword =
        nearest_codeword(&DVector::from_fn(count, |_, _| StandardNormal.sample(&mut random)));
    let from = random_basis(&direction(&owner.0, &centre, key), &mut random);
    let helper =
        Helper { centre, rotation: random_basis(&codeword, &mut random) * from.transpose() };
    let matches = |it: &DVector<f32>| helper.decode(std::slice::from_ref(it), key) == codeword;
    if 2 * owner.0.iter().filter(|it| matches(it)).count() <= owner.0.len() {
        return Err(FeatureError::Inconsistent);
    }
    if let Some(index) = population.0.iter().position(matches) {
        return Err(FeatureError::StrangerMatches(index + 1));
    }
    Ok((seed(&codeword, key), helper))
}

/// Returns the seed to which readings of one person lead. It is the enrolled one only if the key is
/// the same and the readings are close enough.
///
/// # Errors
/// Returns [`FeatureError::Mismatch`] if the helper data is for another number of features.
pub fn reproduce(
    readings: &Readings,
    key: &Secret,
    helper: &Helper,
) -> Result<Secret, FeatureError> {
    readings.check_length(helper.centre.len())?;
    Ok(seed(&helper.decode(&readings.0, key), key))
}

/// Returns the mean direction of readings from `centre`, with the signs that `key` flips.
fn direction(readings: &[DVector<f32>], centre: &DVector<f32>, key: &Secret) -> DVector<f32> {
    let mut flips = Zeroizing::new(vec![0; centre.len()]);
    blake3::Hasher::new_keyed(key).update(b"kanjo biometric signs").finalize_xof().fill(&mut flips);
    let signs = flips.iter().map(|byte| if byte & 1 == 0 { 1.0 } else { -1.0 });
    let units = readings.iter().map(|it| (it - centre).normalize());
    units.sum::<DVector<f32>>().component_mul(&DVector::from_iterator(centre.len(), signs))
}

/// Returns the vector that is 1 or -1 in the [`PLACES`] largest coordinates of `point`, and else 0.
fn nearest_codeword(point: &DVector<f32>) -> DVector<f32> {
    let mut places: Vec<_> = point.iter().copied().enumerate().collect();
    places.sort_by(|(_, a), (_, b)| b.abs().total_cmp(&a.abs()));
    places.truncate(PLACES);
    DVector::from_fn(point.len(), |index, _| {
        places.iter().find(|(place, _)| *place == index).map_or(0.0, |(_, value)| value.signum())
    })
}

/// Returns an orthonormal basis whose first column has the direction of `first`, and that is
/// otherwise uniformly random (Mezzadri 2007). nalgebra's factor R has a positive diagonal, as that
/// needs.
fn random_basis(first: &DVector<f32>, random: &mut ChaCha20Rng) -> DMatrix<f32> {
    let mut columns =
        DMatrix::from_fn(first.len(), first.len(), |_, _| StandardNormal.sample(random));
    columns.set_column(0, first);
    columns.qr().q()
}

fn seed(codeword: &DVector<f32>, key: &Secret) -> Secret {
    let symbol = |value: &f32| u8::from(*value > 0.0) + 2 * u8::from(*value < 0.0);
    let symbols = Zeroizing::new(codeword.iter().map(symbol).collect::<Vec<_>>());
    let mut hasher = blake3::Hasher::new_keyed(key);
    Zeroizing::new(hasher.update(b"kanjo biometric seed").update(&symbols).finalize().into())
}
