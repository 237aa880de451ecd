//! Sketch files, from which a biometric reading and a passphrase reproduce a key. Experimental.
//!
//! # Invariants
//! - A sketch holds neither the key nor the features.
//! - Reproduction returns the enrolled key or an error, never another key.

use super::seal::{Kdf, random};
use super::{KdfCost, KeyError, KeyFile, Passphrase, Protection};
use kanjo_biometric::{FeatureError, Helper, Readings, Secret};
use kanjo_types::PublicKey;
use kanjo_types::signature::KeyKind;
use serde::{Deserialize, Serialize};

/// The current version of the sketch format.
const VERSION: u8 = 2;

/// An error from enrolling or reproducing a biometric key.
#[derive(Debug, thiserror::Error)]
pub enum SketchError {
    /// The sketch is from another version of the format.
    #[error("the sketch has version {0}, but only version {VERSION} is supported")]
    Version(u8),
    /// The reading or the passphrase is wrong. The two cases are indistinguishable.
    #[error("the reading is too far from the enrolled one, or the passphrase is wrong")]
    NoMatch,
    /// The reading is unusable.
    #[error(transparent)]
    Features(#[from] FeatureError),
    /// Deriving or encrypting the key failed.
    #[error(transparent)]
    Key(#[from] KeyError),
}

/// The helper data of a biometric Ed25519 key.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sketch {
    version: u8,
    public: PublicKey,
    kdf: Kdf,
    #[serde(with = "hex::serde")]
    sketch: Vec<u8>,
}

impl Sketch {
    /// Derives a new key from the `owner`'s readings, which `population` tells apart from other
    /// people's. Returns its sketch, and the key encrypted under the same passphrase.
    ///
    /// # Errors
    /// [`SketchError::Features`] if the readings are unusable. [`SketchError::Key`] if the name is
    /// invalid, or if the random number generator fails.
    pub fn enroll(
        name: &str,
        owner: &Readings,
        population: &Readings,
        passphrase: &Passphrase,
    ) -> Result<(Self, KeyFile), SketchError> {
        let kdf = Kdf::new(KdfCost::default())?;
        let mask_key = kdf.derive(passphrase.expose().as_bytes())?;
        let (seed, helper) =
            kanjo_biometric::enroll(owner, population, &mask_key, &Secret::new(random()?))?;
        let key = key_file(name, &seed, passphrase)?;
        Ok((Self { version: VERSION, public: key.public(), kdf, sketch: helper.to_bytes() }, key))
    }

    /// Reproduces the enrolled key from another reading, encrypted under the passphrase.
    ///
    /// # Errors
    /// [`SketchError::NoMatch`] if the reading or the passphrase is wrong.
    pub fn reproduce(
        &self,
        name: &str,
        readings: &Readings,
        passphrase: &Passphrase,
    ) -> Result<KeyFile, SketchError> {
        if self.version != VERSION {
            return Err(SketchError::Version(self.version));
        }
        let mask_key = self.kdf.derive(passphrase.expose().as_bytes())?;
        let seed =
            kanjo_biometric::reproduce(readings, &mask_key, &Helper::from_bytes(&self.sketch)?)?;
        let key = key_file(name, &seed, passphrase)?;
        if key.public() == self.public { Ok(key) } else { Err(SketchError::NoMatch) }
    }
}

fn key_file(name: &str, seed: &Secret, passphrase: &Passphrase) -> Result<KeyFile, KeyError> {
    let protection = Protection::Passphrase(passphrase, KdfCost::default());
    KeyFile::from_seed(name, KeyKind::Ed25519, seed, protection)
}
