//! Custodial keys: decrypted from a key file, or held by a PKCS#11 token.

use crate::pkcs11::{Pkcs11Error, Pkcs11Key, Pkcs11Uri};
use kanjo_client::keys::{KeyError, KeyFile, Passphrase};
use kanjo_types::signature::SecretKey;
use kanjo_types::{Hash, PublicKey};
use serde::{Deserialize, Serialize};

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
                SigningKey { public: key.public(), secret: Secret::Pkcs11(key) }
            }
        })
    }
}

/// A key that a [`Custodian`](crate::Custodian) can sign with.
#[derive(Debug)]
pub struct SigningKey {
    public: PublicKey,
    secret: Secret,
}

#[derive(Debug)]
enum Secret {
    Memory(SecretKey),
    Pkcs11(Pkcs11Key),
}

impl From<SecretKey> for SigningKey {
    fn from(key: SecretKey) -> Self {
        Self { public: key.public(), secret: Secret::Memory(key) }
    }
}

impl SigningKey {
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
