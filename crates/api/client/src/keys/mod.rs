//! Key files, which store private keys encrypted under a passphrase or, on request, in plain form.
//!
//! ```text
//! { "version": 1, "name": "alice", "kind": "ed25519", "public": "ed25519:9f…",
//!   "secret": { "encrypted": {
//!       "kdf":  { "name": "argon2id", "memory_kib": 65536, "passes": 3, "lanes": 1, "salt": "…" },
//!       "aead": "xchacha20poly1305", "nonce": "…", "ciphertext": "…" } } }
//! ```
//! An unencrypted file has `"secret": { "plain": "…" }`. The secret is the key's 32-byte seed. The
//! kind and the public key are the AEAD's associated data, so a file whose public key was replaced
//! fails to decrypt.
//!
//! # Invariants
//! - Files are created with mode 0600 in a directory with mode 0700, and are never overwritten.
//! - Seeds, passphrases and derived keys are zeroized on drop and never printed.
//! - KDF parameters read from a file are bounded, so that a crafted file cannot exhaust memory.

mod seal;
mod sketch;
mod store;

pub use kanjo_biometric::Readings;
pub use sketch::{Sketch, SketchError};
pub use store::KeyStore;

use kanjo_api::spreadsheet::BYTE_ORDER_MARK;
use kanjo_types::PublicKey;
use kanjo_types::signature::{KeyKind, SecretKey};
use seal::EncryptedSeed;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

/// The only supported version of the key file format.
pub const KEY_FILE_VERSION: u8 = 1;

/// An error from creating, reading or unlocking a key file.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The name is not a valid key name.
    #[error(
        "invalid key name '{0}': use 1 to 64 characters from a-z, A-Z, 0-9, '-', '_' and \
            '.', not starting with '.' or '-'"
    )]
    Name(String),
    /// A key with this name already exists.
    #[error("the key '{0}' already exists and will not be overwritten; choose another name")]
    Exists(String),
    /// There is no key with this name.
    #[error("there is no key '{name}' in {directory}")]
    Unknown {
        /// The requested name.
        name: String,
        /// The directory that was searched.
        directory: PathBuf,
    },
    /// The file is not a valid key file.
    #[error("{path} is not a key file: {problem}")]
    Damaged {
        /// Path of the file.
        path: PathBuf,
        /// Description of the problem.
        problem: String,
    },
    /// The key file has an unsupported format version.
    #[error("{path} has version {version}; this software supports version {KEY_FILE_VERSION}")]
    Version {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u64,
    },
    /// The file is encrypted and no passphrase was given.
    #[error("the key '{0}' is encrypted; its passphrase is needed")]
    PassphraseNeeded(String),
    /// The passphrase is wrong or the file was modified. The two cases are indistinguishable.
    #[error("cannot unlock the key '{0}': the passphrase is wrong, or the file was modified")]
    WrongPassphrase(String),
    /// The passphrase is empty.
    #[error("the passphrase is empty")]
    EmptyPassphrase,
    /// The OS random number generator failed.
    #[error("the OS random number generator failed: {0}")]
    NoRandomness(String),
    /// The key could not be derived from the passphrase.
    #[error("deriving the key from the passphrase failed: {0}")]
    Derivation(String),
    /// Reading or writing failed.
    #[error("{path}: {error}")]
    Io {
        /// Path of the file or directory.
        path: PathBuf,
        /// The underlying error.
        error: std::io::Error,
    },
}

/// A passphrase. It is zeroized on drop and never printed.
#[derive(Clone, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct Passphrase(String);

impl Passphrase {
    /// Wraps a non-empty passphrase.
    ///
    /// # Errors
    /// [`KeyError::EmptyPassphrase`].
    pub fn new(text: String) -> Result<Self, KeyError> {
        if text.is_empty() { Err(KeyError::EmptyPassphrase) } else { Ok(Self(text)) }
    }

    /// Returns the secret text.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl std::fmt::Debug for Passphrase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Passphrase(…)")
    }
}

/// Argon2id parameters, which set the cost of each passphrase guess.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KdfCost {
    /// Memory cost, in KiB.
    pub memory_kib: u32,
    /// Number of passes over the memory.
    pub passes: u32,
    /// Degree of parallelism.
    pub lanes: u32,
}

impl Default for KdfCost {
    fn default() -> Self {
        Self { memory_kib: 65_536, passes: 3, lanes: 1 }
    }
}

/// The way in which a new key is stored.
#[derive(Debug, Clone, Copy)]
pub enum Protection<'a> {
    /// Encrypted under a passphrase.
    Passphrase(&'a Passphrase, KdfCost),
    /// Unencrypted: anyone who can read the file can use the key.
    Plain,
}

/// A key in its on-disk form.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyFile {
    version: u8,
    name: String,
    kind: KeyKind,
    public: PublicKey,
    secret: Secret,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Secret {
    Encrypted(EncryptedSeed),
    Plain(PlainSeed),
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Encrypted(_) => "Encrypted(…)",
            Self::Plain(_) => "Plain(…)",
        })
    }
}

#[derive(Clone, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
#[serde(transparent)]
struct PlainSeed(#[serde(with = "hex::serde")] [u8; 32]);

impl KeyFile {
    /// Generates a random key.
    ///
    /// # Errors
    /// [`KeyError`] if the name is invalid, or if the random number generator or the key derivation
    /// fails.
    pub fn generate(
        name: &str,
        kind: KeyKind,
        protection: Protection<'_>,
    ) -> Result<Self, KeyError> {
        // A random seed is an invalid ECDSA key with probability at most 2^-32, so three attempts
        // are enough.
        let mut seed = Zeroizing::new([0u8; 32]);
        for _ in 0..3 {
            getrandom::fill(seed.as_mut_slice())
                .map_err(|error| KeyError::NoRandomness(error.to_string()))?;
            if SecretKey::from_seed(kind, *seed).is_ok() {
                return Self::from_seed(name, kind, &seed, protection);
            }
        }
        Err(KeyError::NoRandomness("it produced an invalid key three times in a row".to_owned()))
    }

    /// Creates a key file from a given seed.
    ///
    /// # Errors
    /// [`KeyError`] if the name or seed is invalid, or if the key derivation fails.
    pub fn from_seed(
        name: &str,
        kind: KeyKind,
        seed: &Zeroizing<[u8; 32]>,
        protection: Protection<'_>,
    ) -> Result<Self, KeyError> {
        check_name(name)?;
        let key = SecretKey::from_seed(kind, **seed)
            .map_err(|error| KeyError::Derivation(error.to_string()))?;
        let public = key.public();
        let secret = match protection {
            Protection::Plain => Secret::Plain(PlainSeed(**seed)),
            Protection::Passphrase(passphrase, cost) => Secret::Encrypted(seal::seal(
                seed,
                passphrase.0.as_bytes(),
                cost,
                &associated_data(kind, &public),
            )?),
        };
        Ok(Self { version: KEY_FILE_VERSION, name: name.to_owned(), kind, public, secret })
    }

    /// Returns the same key under another name.
    ///
    /// # Errors
    /// [`KeyError::Name`].
    pub fn renamed(self, name: &str) -> Result<Self, KeyError> {
        check_name(name).map(|()| Self { name: name.to_owned(), ..self })
    }

    /// Returns the key's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the key's signature algorithm.
    #[must_use]
    pub fn kind(&self) -> KeyKind {
        self.kind
    }

    /// Returns the public key.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        self.public
    }

    /// Returns whether unlocking needs a passphrase.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        matches!(self.secret, Secret::Encrypted(_))
    }

    /// Returns the secret key, decrypting it if necessary.
    ///
    /// # Errors
    /// [`KeyError::PassphraseNeeded`], or [`KeyError::WrongPassphrase`] if the passphrase is wrong
    /// or the file was modified.
    pub fn unlock(&self, passphrase: Option<&Passphrase>) -> Result<SecretKey, KeyError> {
        self.open(passphrase).map(|(key, _)| key)
    }

    /// Returns an unencrypted copy, for handing the key to another process. Do not store it.
    ///
    /// # Errors
    /// See [`KeyFile::unlock`].
    pub fn decrypt(&self, passphrase: Option<&Passphrase>) -> Result<Self, KeyError> {
        let (_, seed) = self.open(passphrase)?;
        Ok(Self { secret: Secret::Plain(seed), ..self.clone() })
    }

    fn open(&self, passphrase: Option<&Passphrase>) -> Result<(SecretKey, PlainSeed), KeyError> {
        let wrong = || KeyError::WrongPassphrase(self.name.clone());
        let seed = match &self.secret {
            Secret::Plain(seed) => Zeroizing::new(seed.0),
            Secret::Encrypted(sealed) => {
                let passphrase =
                    passphrase.ok_or_else(|| KeyError::PassphraseNeeded(self.name.clone()))?;
                let associated_data = associated_data(self.kind, &self.public);
                let open = |text: &str| seal::open(sealed, text.as_bytes(), &associated_data);
                match open(&passphrase.0)? {
                    Some(seed) => seed,
                    // Version 0.1.0 took a file's byte order mark for a part of the passphrase.
                    None => open(&Zeroizing::new([BYTE_ORDER_MARK, &passphrase.0].concat()))?
                        .ok_or_else(wrong)?,
                }
            }
        };
        let key = SecretKey::from_seed(self.kind, *seed).map_err(|_| wrong())?;
        if key.public() == self.public { Ok((key, PlainSeed(*seed))) } else { Err(wrong()) }
    }
}

/// Returns the AEAD associated data for a key file.
fn associated_data(kind: KeyKind, public: &PublicKey) -> Vec<u8> {
    format!("kanjo/key-file/{KEY_FILE_VERSION}/{kind:?}/{public}").into_bytes()
}

/// Validates a key name, which becomes a file name.
fn check_name(name: &str) -> Result<(), KeyError> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let is_valid = (1..=64).contains(&name.len())
        && !name.starts_with(['.', '-'])
        && name.bytes().all(allowed);
    if is_valid { Ok(()) } else { Err(KeyError::Name(name.chars().take(80).collect())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHEAP: KdfCost = KdfCost { memory_kib: 64, passes: 1, lanes: 1 };

    #[test]
    fn a_key_encrypted_under_a_byte_order_mark_and_words_opens_with_the_words() {
        let passphrase = |text: &str| Passphrase::new(text.to_owned()).unwrap();
        let protection = Protection::Passphrase(&passphrase("\u{feff}tall green"), CHEAP);
        let key = KeyFile::generate("ann", KeyKind::Ed25519, protection).unwrap();
        assert_eq!(key.unlock(Some(&passphrase("tall green"))).unwrap().public(), key.public());
        assert!(key.unlock(Some(&passphrase("tall"))).is_err());
    }

    fn passphrase(text: &str) -> Passphrase {
        Passphrase::new(text.to_owned()).expect("not empty")
    }

    #[test]
    fn a_key_survives_encryption_and_json() {
        let secret = passphrase("correct horse");
        for kind in [KeyKind::Ed25519, KeyKind::P256, KeyKind::Secp256k1] {
            let protection = Protection::Passphrase(&secret, CHEAP);
            let file = KeyFile::generate("alice", kind, protection).expect("drawn");
            let json = serde_json::to_string(&file).expect("json");
            let back: KeyFile = serde_json::from_str(&json).expect("json");
            let key = back.unlock(Some(&secret)).expect("opens");
            assert_eq!(key.public(), file.public());
            assert!(matches!(back.unlock(None), Err(KeyError::PassphraseNeeded(_))));
            let wrong = passphrase("correct horsf");
            assert!(matches!(back.unlock(Some(&wrong)), Err(KeyError::WrongPassphrase(_))));
        }
    }

    #[test]
    fn tampering_with_the_file_is_detected() {
        let secret = passphrase("p");
        let protection = Protection::Passphrase(&secret, CHEAP);
        let file = KeyFile::generate("alice", KeyKind::Ed25519, protection).expect("drawn");
        let other = KeyFile::generate("eve", KeyKind::Ed25519, Protection::Plain).expect("drawn");
        let mut exchanged = file.clone();
        exchanged.public = other.public;
        assert!(exchanged.unlock(Some(&secret)).is_err(), "public key replaced");
        let json = serde_json::to_value(&file).expect("json");
        let paths = ["/nonce", "/ciphertext", "/kdf/salt"];
        for path in paths {
            let mut changed = json.clone();
            let field = changed.pointer_mut(&format!("/secret/encrypted{path}")).expect("there");
            let text = field.as_str().expect("text").to_owned();
            let first = if text.starts_with('0') { "1" } else { "0" };
            *field = format!("{first}{}", &text[1..]).into();
            let changed: KeyFile = serde_json::from_value(changed).expect("still a key file");
            assert!(changed.unlock(Some(&secret)).is_err(), "{path}");
        }
    }

    #[test]
    fn excessive_kdf_memory_is_rejected() {
        let secret = passphrase("p");
        let protection = Protection::Passphrase(&secret, CHEAP);
        let file = KeyFile::generate("alice", KeyKind::Ed25519, protection).expect("drawn");
        let mut json = serde_json::to_value(&file).expect("json");
        *json.pointer_mut("/secret/encrypted/kdf/memory_kib").expect("there") = u32::MAX.into();
        let greedy: KeyFile = serde_json::from_value(json).expect("still a key file");
        assert!(matches!(greedy.unlock(Some(&secret)), Err(KeyError::Derivation(_))));
    }

    #[test]
    fn secrets_are_never_printed() {
        let seed = Zeroizing::new([0xab; 32]);
        let file = KeyFile::from_seed("a", KeyKind::Ed25519, &seed, Protection::Plain);
        assert!(!format!("{file:?}{:?}", passphrase("abab")).contains("abab"));
    }

    #[test]
    fn names_stay_inside_the_directory() {
        for bad in ["", "..", "a/b", ".hidden", "a b", "-x", "é"] {
            assert!(matches!(check_name(bad), Err(KeyError::Name(_))), "{bad}");
        }
        assert!(check_name("alice-2.old_key").is_ok());
    }
}
