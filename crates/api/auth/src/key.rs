//! API keys: 256 random bits behind a prefix that secret scanners can look for.

use crate::AuthError;
use crate::credentials::Fingerprint;
use crate::files::{read_private_text, write_private};
use kanjo_types::Hash;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::path::Path;
use zeroize::Zeroizing;

pub(crate) const PREFIX: &str = "kanjo_sk_";
/// The prefix of a [URL token](crate::url_token).
pub(crate) const URL_PREFIX: &str = "kanjo_rpc_";
const SECRET_BYTES: usize = 32;

/// An API key. Its `Debug` form hides it, and its memory is zeroized on drop.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ApiKey(Zeroizing<String>);

impl ApiKey {
    /// Generates a key.
    ///
    /// # Errors
    /// Returns [`AuthError::Randomness`].
    pub fn generate() -> Result<Self, AuthError> {
        Self::generate_for(false)
    }

    /// Generates a key or, if it `is_url_token`, one that only Ethereum's JSON-RPC accepts.
    ///
    /// # Errors
    /// Returns [`AuthError::Randomness`].
    pub fn generate_for(is_url_token: bool) -> Result<Self, AuthError> {
        let mut secret = Zeroizing::new([0; SECRET_BYTES]);
        getrandom::fill(secret.as_mut_slice()).map_err(|_| AuthError::Randomness)?;
        Ok(Self::of(if is_url_token { URL_PREFIX } else { PREFIX }, &secret))
    }

    fn of(prefix: &str, secret: &[u8; SECRET_BYTES]) -> Self {
        let digits = Zeroizing::new(hex::encode(secret));
        Self(Zeroizing::new([prefix, &digits].concat()))
    }

    /// Derives the key of the credential `name` from a uniformly random `secret`.
    pub(crate) fn derive(secret: &[u8; SECRET_BYTES], name: &str) -> Self {
        let digest = Sha256::new().chain_update(name).chain_update(secret).finalize();
        Self::of(PREFIX, &Zeroizing::new(digest.into()))
    }

    /// Reads a key from a file that only its owner can open.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the file is unreadable, accessible to others or holds no key.
    pub fn read(path: &Path) -> Result<Self, AuthError> {
        read_private_text(path)?.parse().map_err(|error| AuthError::content(path, error))
    }

    /// Writes the key to a file of mode 0600.
    ///
    /// # Errors
    /// Returns [`AuthError::Io`].
    pub fn write(&self, path: &Path) -> Result<(), AuthError> {
        write_private(path, Zeroizing::new([self.expose(), "\n"].concat()).as_bytes())
    }

    /// Reads the key in `path`, after generating it if the file does not exist.
    pub(crate) fn read_or_generate(path: &Path) -> Result<Self, AuthError> {
        if !path.exists() {
            Self::generate()?.write(path)?;
        }
        Self::read(path)
    }

    /// Returns the secret text.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns the value of an `Authorization` header, marked as sensitive.
    #[must_use]
    pub fn header(&self) -> http::HeaderValue {
        let value = http::HeaderValue::try_from(["Bearer ", self.expose()].concat());
        let mut value = value.unwrap_or(http::HeaderValue::from_static("Bearer"));
        value.set_sensitive(true);
        value
    }

    /// Returns what a server stores. The key is too random to be guessed from a plain hash.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        let hash = Hash(Sha256::digest(self.0.as_bytes()).into());
        if self.is_url_token() {
            Fingerprint::UrlTokenSha256(hash)
        } else {
            Fingerprint::KeySha256(hash)
        }
    }

    pub(crate) fn is_url_token(&self) -> bool {
        self.0.starts_with(URL_PREFIX)
    }
}

impl std::str::FromStr for ApiKey {
    type Err = AuthError;

    fn from_str(text: &str) -> Result<Self, AuthError> {
        let text = text.trim();
        let digits =
            text.strip_prefix(PREFIX).or(text.strip_prefix(URL_PREFIX)).unwrap_or_default();
        if digits.len() != 2 * SECRET_BYTES || !digits.bytes().all(|it| it.is_ascii_hexdigit()) {
            return Err(AuthError::NotAKey);
        }
        Ok(Self(Zeroizing::new(text.to_owned())))
    }
}

impl TryFrom<String> for ApiKey {
    type Error = AuthError;

    fn try_from(text: String) -> Result<Self, AuthError> {
        Zeroizing::new(text).parse()
    }
}

impl From<ApiKey> for String {
    fn from(key: ApiKey) -> Self {
        key.expose().to_owned()
    }
}

impl std::fmt::Debug for ApiKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ApiKey(hidden)")
    }
}
