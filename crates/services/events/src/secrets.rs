//! Webhook secrets and signatures, as in Standard Webhooks.
//!
//! A secret file is private and has one `whsec_…` secret per line, newest first. The relay checks
//! it for every request and signs with every secret, so a rotation needs no restart, and the
//! receiver can switch at any time during it.

use crate::RelayError;
use crate::error::random;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kanjo_auth::files::{FileVersion, read_private_text, write_private};
use parking_lot::Mutex;
use ring::hmac;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

const PREFIX: &str = "whsec_";
/// The key sizes that the specification allows, in bytes.
const KEY_BYTES: RangeInclusive<usize> = 24..=64;
/// Maximum number of secrets in a file.
const SECRETS_MAX: usize = 4;

/// The secrets of a file, newest first.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
#[serde(from = "Vec<String>", into = "Vec<String>")]
pub struct Secrets(Zeroizing<Vec<String>>);

impl From<Vec<String>> for Secrets {
    fn from(secrets: Vec<String>) -> Self {
        Self(secrets.into())
    }
}

impl From<Secrets> for Vec<String> {
    fn from(secrets: Secrets) -> Self {
        secrets.0.to_vec()
    }
}

fn key_of(secret: &str) -> Option<Zeroizing<Vec<u8>>> {
    let key = secret.strip_prefix(PREFIX).and_then(|key| STANDARD.decode(key).ok());
    key.map(Zeroizing::new).filter(|key| KEY_BYTES.contains(&key.len()))
}

impl Secrets {
    /// Generates one secret.
    ///
    /// # Errors
    /// Fails if the operating system has no random numbers.
    pub fn generate() -> Result<Self, RelayError> {
        let key = Zeroizing::new(random::<32>()?);
        Ok(Self(vec![format!("{PREFIX}{}", STANDARD.encode(key.as_slice()))].into()))
    }

    /// Reads a secret file.
    ///
    /// # Errors
    /// Fails if other users can read the file, or it holds anything but one to four secrets.
    pub fn read(path: &Path) -> Result<Self, RelayError> {
        let text = read_private_text(path)?;
        let secrets = Self(text.split_whitespace().map(str::to_owned).collect::<Vec<_>>().into());
        if (1..=SECRETS_MAX).contains(&secrets.count())
            && secrets.0.iter().all(|it| key_of(it).is_some())
        {
            return Ok(secrets);
        }
        let expected = "expected one to four lines, each 'whsec_' and 24 to 64 bytes in Base64";
        Err(RelayError::file(path, expected))
    }

    /// Replaces a secret file atomically.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write(&self, path: &Path) -> Result<(), RelayError> {
        Ok(write_private(path, Zeroizing::new(self.0.join("\n") + "\n").as_bytes())?)
    }

    /// Adds a new secret, and keeps the others valid.
    ///
    /// # Errors
    /// Fails if there are four already.
    pub fn rotate(&mut self) -> Result<(), RelayError> {
        if self.count() >= SECRETS_MAX {
            return Err(RelayError::Setting(
                "the file has four secrets; retire the old ones first",
            ));
        }
        self.0.insert(0, Self::generate()?.newest().to_owned());
        Ok(())
    }

    /// Removes all secrets but the newest.
    pub fn retire(&mut self) {
        self.0.truncate(1);
    }

    /// Returns the newest secret.
    #[must_use]
    pub fn newest(&self) -> &str {
        self.0.first().map_or("", String::as_str)
    }

    /// Returns the number of secrets.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    fn keys(&self) -> Vec<hmac::Key> {
        let keys = self.0.iter().filter_map(|it| key_of(it));
        keys.map(|key| hmac::Key::new(hmac::HMAC_SHA256, &key)).collect()
    }
}

/// Signs requests with the secrets that a file has at that moment.
#[derive(Debug)]
pub(crate) struct Signer {
    file: PathBuf,
    keys: Mutex<(FileVersion, Vec<hmac::Key>)>,
}

impl Signer {
    pub(crate) fn open(file: PathBuf) -> Result<Self, RelayError> {
        let keys = Mutex::new((FileVersion::of(&file), Secrets::read(&file)?.keys()));
        Ok(Self { file, keys })
    }

    /// Returns the value of the header `webhook-signature`. The library of Standard Webhooks is
    /// not used for it, because its SHA-256 is slow; the tests verify with that library.
    pub(crate) fn sign(&self, id: &str, time_s: i64, body: &[u8]) -> Result<String, RelayError> {
        let (version, mut keys) = (FileVersion::of(&self.file), self.keys.lock());
        if keys.0 != version {
            *keys = (version, Secrets::read(&self.file)?.keys());
        }
        let content = [format!("{id}.{time_s}.").as_bytes(), body].concat();
        let sign = |key| format!("v1,{}", STANDARD.encode(hmac::sign(key, &content)));
        Ok(Vec::from_iter(keys.1.iter().map(sign)).join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Secrets, RelayError> {
        let dir = tempfile::tempdir().unwrap();
        write_private(&dir.path().join("secret"), text.as_bytes()).unwrap();
        Secrets::read(&dir.path().join("secret"))
    }

    /// The vector is the one that all reference libraries of Standard Webhooks test.
    #[test]
    fn a_signature_matches_the_reference_vector_during_a_rotation() {
        const SIGNATURE: &str = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("secret");
        Secrets::generate().unwrap().write(&file).unwrap();
        let signer = Signer::open(file.clone()).unwrap();
        let sign = |secrets: &Secrets| {
            secrets.write(&file).unwrap();
            let body = br#"{"test": 2432232314}"#;
            signer.sign("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, body).unwrap()
        };
        let mut secrets = read("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n").unwrap();
        assert_eq!(sign(&secrets), SIGNATURE);
        secrets.rotate().unwrap();
        let both = sign(&secrets);
        secrets.retire();
        assert_eq!(both, format!("{} {SIGNATURE}", sign(&secrets)));
    }

    #[test]
    fn empty_short_and_malformed_secrets_are_refused_without_being_shown() {
        for bad in ["", "whsec_", "whsec_c2hvcnQ=", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"] {
            let error = read(bad).err().expect(bad).to_string();
            assert!(!error.contains("c2hv") && !error.contains("MfKQ"), "{error}");
        }
    }
}
