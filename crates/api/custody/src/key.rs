//! Custodial keys: decrypted from a key file, or held by a PKCS#11 token.

use crate::pkcs11::{Pkcs11Error, Pkcs11Key, Pkcs11Uri};
use kanjo_auth::shared_settings::{Entry, Update};
use kanjo_client::keys::{KeyError, KeyFile, Passphrase};
use kanjo_types::hash::{self, Tag};
use kanjo_types::signature::SecretKey;
use kanjo_types::{ChainId, Hash, PublicKey, UserId};
use serde::{Deserialize, Serialize};
use std::sync::OnceLock;
use zeroize::Zeroizing;

/// Nothing else is hashed with this tag, so no request can make a key sign that digest.
const TAG_SEALING: Tag = Tag(b"kanjo/sealing/1\0");

/// Everything that a process needs to use a key. It holds secrets: do not store it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum KeySource {
    /// A key file that has been decrypted.
    File(KeyFile),
    /// A key in a token.
    Pkcs11 {
        /// The module, the token and the key.
        uri: Pkcs11Uri,
        /// The user PIN of the token.
        pin: Passphrase,
    },
}

/// A custodial key cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum SigningKeyError {
    /// The key file is still encrypted, or damaged.
    #[error(transparent)]
    File(#[from] KeyError),
    /// The token or its key is unusable.
    #[error(transparent)]
    Pkcs11(#[from] Pkcs11Error),
}

impl KeySource {
    /// Opens the key. For a token, this loads its module into the calling process.
    ///
    /// # Errors
    /// Returns [`SigningKeyError`] if the key cannot sign.
    pub fn open(&self) -> Result<SigningKey, SigningKeyError> {
        Ok(match self {
            Self::File(file) => file.unlock(None)?.into(),
            Self::Pkcs11 { uri, pin } => {
                let key = Pkcs11Key::open(uri, pin)?;
                SigningKey::new(key.public(), Secret::Pkcs11(key))
            }
        })
    }
}

/// A key that a [`Custodian`](crate::Custodian) can sign with.
pub struct SigningKey {
    public: PublicKey,
    secret: Secret,
    sealing_key: OnceLock<Zeroizing<[u8; 32]>>,
}

impl std::fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SigningKey").field("public", &self.public).finish_non_exhaustive()
    }
}

enum Secret {
    Memory(SecretKey),
    Pkcs11(Pkcs11Key),
}

impl From<SecretKey> for SigningKey {
    fn from(key: SecretKey) -> Self {
        Self::new(key.public(), Secret::Memory(key))
    }
}

impl SigningKey {
    fn new(public: PublicKey, secret: Secret) -> Self {
        Self { public, secret, sealing_key: OnceLock::new() }
    }

    /// Returns a symmetric key that every holder of this key gets, and nobody else.
    ///
    /// # Errors
    /// Returns [`Pkcs11Error`] if the token fails.
    pub fn sealing_key(&self) -> Result<&[u8; 32], Pkcs11Error> {
        if let Some(known) = self.sealing_key.get() {
            return Ok(known);
        }
        let seed = match (&self.secret, self.public) {
            // A token's ECDSA signatures are random. All others are deterministic.
            (Secret::Pkcs11(key), PublicKey::P256(_)) => key.stored_secret()?,
            _ => Zeroizing::new(self.sign(&hash::digest(TAG_SEALING, &[]))?.to_vec()),
        };
        Ok(self.sealing_key.get_or_init(|| hash::digest(TAG_SEALING, &[&seed]).0.into()))
    }

    /// Signs shared settings for `owner`, whose key this is.
    ///
    /// # Errors
    /// Returns [`Pkcs11Error`] if the token fails.
    pub fn sign_settings(
        &self,
        chain: ChainId,
        owner: UserId,
        entries: Vec<Entry>,
    ) -> Result<Update, Pkcs11Error> {
        let signature = self.sign(&Update::digest(chain, owner, &entries))?;
        Ok(Update { entries, signature })
    }

    /// Returns the public key.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        self.public
    }

    pub(crate) fn sign(&self, digest: &Hash) -> Result<[u8; 64], Pkcs11Error> {
        match &self.secret {
            Secret::Memory(key) => Ok(key.sign(digest)),
            Secret::Pkcs11(key) => key.sign(digest),
        }
    }
}
