//! The roles file: login roles with their SCRAM verifiers. Passwords are never stored.
//!
//! # Invariant
//! A verifier that was removed or replaced never logs in again. Its id is kept in the roles file
//! and in a second file beside it, so an old copy of the first does not bring it back.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kanjo_custody::Limits;
use kanjo_runtime::files::Readers;
use kanjo_types::UserId;
use pgwire::api::auth::sasl::scram::{ScramSecret, gen_salted_password};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

const VERSION: u8 = 1;
/// The PBKDF2 iteration count. It is the same for all roles, so that unknown roles are
/// indistinguishable from known ones.
const ITERATIONS: usize = 15_000;
const SALT_BYTES: usize = 16;
/// Maximum size of the roles file.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The roles file is unusable.
#[derive(Debug, thiserror::Error)]
pub enum RolesError {
    /// The file cannot be read or written.
    #[error("{path}: {error}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// The file's contents are invalid.
    #[error("{path} is not a valid roles file: {error}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: String,
    },
    /// The operating system's random number generator failed.
    #[error("cannot generate random bytes: {0}")]
    NoRandomness(getrandom::Error),
}

/// A SCRAM verifier, serialized as PostgreSQL stores it: `SCRAM-SHA-256$<iterations>:<salt>$<stored
/// key>:<server key>`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Verifier {
    iterations: usize,
    salt: Vec<u8>,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Verifier")
    }
}

impl From<Verifier> for String {
    fn from(verifier: Verifier) -> Self {
        let Verifier { iterations, salt, stored_key, server_key } = verifier;
        let [salt, stored, server] = [salt, stored_key, server_key].map(|of| STANDARD.encode(of));
        format!("SCRAM-SHA-256${iterations}:{salt}${stored}:{server}")
    }
}

impl TryFrom<String> for Verifier {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let wrong = "expected a password verifier of the form SCRAM-SHA-256$<iterations>:<salt>$<key>:<key>";
        let parts = || {
            let (head, keys) = text.strip_prefix("SCRAM-SHA-256$")?.split_once('$')?;
            let ((iterations, salt), (stored, server)) =
                (head.split_once(':')?, keys.split_once(':')?);
            let iterations = iterations.parse().ok().filter(|many| *many >= 4_096)?;
            let bytes = |text: &str| STANDARD.decode(text).ok();
            let key = |text: &str| bytes(text).filter(|key| key.len() == 32);
            Some(Self {
                iterations,
                salt: bytes(salt).filter(|salt| !salt.is_empty())?,
                stored_key: key(stored)?,
                server_key: key(server)?,
            })
        };
        parts().ok_or(wrong)
    }
}

impl Verifier {
    /// Derives a verifier from a password, with a random salt.
    ///
    /// # Errors
    /// Returns [`RolesError::NoRandomness`] if the salt cannot be generated.
    pub fn from_password(password: &str) -> Result<Self, RolesError> {
        let mut salt = vec![0; SALT_BYTES];
        getrandom::fill(&mut salt).map_err(RolesError::NoRandomness)?;
        let salted = gen_salted_password(password, &salt, ITERATIONS);
        match ScramSecret::verifier_from_salted_password(salt, salted, ITERATIONS) {
            ScramSecret::Verifier { salt, iterations, stored_key, server_key } => {
                Ok(Self { iterations, salt, stored_key, server_key })
            }
            ScramSecret::SaltedPassword { .. } => {
                Err(RolesError::NoRandomness(getrandom::Error::UNSUPPORTED))
            }
        }
    }

    /// Returns its salt, which is random and public, and so identifies it.
    pub(crate) fn id(&self) -> String {
        hex::encode(&self.salt)
    }

    fn secret(&self) -> ScramSecret {
        ScramSecret::Verifier {
            salt: self.salt.clone(),
            iterations: self.iterations,
            stored_key: self.stored_key.clone(),
            server_key: self.server_key.clone(),
        }
    }
}

/// A login role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleEntry {
    /// The verifier for the role's password.
    pub password: Verifier,
    /// Path or PKCS#11 URI of the role's custodial key. A role without a key is read-only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
    /// The user that the role acts as. Defaults to the user that was registered with the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<UserId>,
    /// The key's signing policy.
    #[serde(default)]
    pub limits: Limits,
    /// Whether the role reads all built-in tables, whatever their grants.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_all: bool,
}

/// The contents of the SQL server's roles file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleFile {
    version: u8,
    /// The seed for the mock salt and keys of unknown roles, which are stable and match no
    /// password.
    mock_auth_nonce: String,
    /// The roles by name.
    pub roles: BTreeMap<String, RoleEntry>,
    /// The ids of the verifiers that were removed or replaced, and the marks of [`Self::add`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) revoked: BTreeSet<String>,
}

fn revoked_path(roles: &Path) -> PathBuf {
    roles.with_file_name("revoked.json")
}

/// Reads a JSON file. Returns `None` if it does not exist.
fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, RolesError> {
    let io = |error| RolesError::Io { path: path.to_owned(), error };
    let damaged = |error: String| RolesError::Damaged { path: path.to_owned(), error };
    let length = match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other.map_err(io)?.len(),
    };
    if length > FILE_BYTES_MAX {
        return Err(damaged(format!("it is larger than {FILE_BYTES_MAX} bytes")));
    }
    let bytes = fs::read(path).map_err(io)?;
    serde_json::from_slice(&bytes).map(Some).map_err(|error| damaged(error.to_string()))
}

/// Replaces a JSON file atomically. Only its owner can read it.
fn write(path: &Path, content: &impl Serialize) -> Result<(), RolesError> {
    let io = |error| RolesError::Io { path: path.to_owned(), error };
    let json = serde_json::to_vec_pretty(content).map_err(|error| io(error.into()))?;
    if let Some(directory) = path.parent() {
        kanjo_auth::files::private_dir(directory).map_err(std::io::Error::other).map_err(io)?;
    }
    kanjo_runtime::files::replace(path, &json, Readers::Owner).map_err(io)
}

impl RoleFile {
    /// Creates an empty roles file in memory.
    ///
    /// # Errors
    /// Returns [`RolesError::NoRandomness`] if the seed cannot be generated.
    pub fn new() -> Result<Self, RolesError> {
        let mut mock_auth_nonce = [0u8; 32];
        getrandom::fill(&mut mock_auth_nonce).map_err(RolesError::NoRandomness)?;
        let mock_auth_nonce = hex::encode(mock_auth_nonce);
        Ok(Self {
            version: VERSION,
            mock_auth_nonce,
            roles: BTreeMap::new(),
            revoked: BTreeSet::new(),
        })
    }

    /// Reads the file, without the roles whose verifiers are revoked. Returns `None`
    /// if it does not exist.
    ///
    /// # Errors
    /// Returns [`RolesError`] if the file is unreadable, too large or invalid.
    pub fn load(path: &Path) -> Result<Option<Self>, RolesError> {
        let Some(mut file) = read::<Self>(path)? else { return Ok(None) };
        if file.version != VERSION {
            let error = format!("version {} is unknown", file.version);
            return Err(RolesError::Damaged { path: path.to_owned(), error });
        }
        file.revoked.extend(read::<Vec<String>>(&revoked_path(path))?.unwrap_or_default());
        file.roles.retain(|_, role| !file.revoked.contains(&role.password.id()));
        Ok(Some(file))
    }

    /// Removes a role and revokes its verifier. Returns whether it existed.
    pub fn remove(&mut self, name: &str) -> bool {
        self.roles.remove(name).map(|role| self.revoked.insert(role.password.id())).is_some()
    }

    /// Replaces the file atomically. Only its owner can read it.
    ///
    /// # Errors
    /// Returns [`RolesError::Io`] if writing or renaming fails.
    pub fn save(&self, path: &Path) -> Result<(), RolesError> {
        self.save_revocations(path)?;
        write(path, self)
    }

    /// Writes the revocations beside the roles file at `path`, unless they are there.
    pub(crate) fn save_revocations(&self, path: &Path) -> Result<(), RolesError> {
        let path = revoked_path(path);
        let saved: BTreeSet<String> = read(&path)?.unwrap_or_default();
        if saved.is_superset(&self.revoked) {
            Ok(())
        } else {
            write(&path, &(&saved | &self.revoked))
        }
    }

    /// Returns the SCRAM secret for a role. An unknown role gets a mock secret that matches no
    /// password, in the same format and with the same timing.
    pub(crate) fn secret(&self, name: &str) -> ScramSecret {
        let derive = |of: &str| {
            let parts = [self.mock_auth_nonce.as_str(), of, name];
            let digest = parts.iter().fold(Sha256::new(), |digest, part| {
                digest.chain_update(part.len().to_be_bytes()).chain_update(part)
            });
            digest.finalize().to_vec()
        };
        let mut salt = derive("salt");
        salt.truncate(SALT_BYTES);
        let (stored_key, server_key) = (derive("stored"), derive("server"));
        let unknown = Verifier { iterations: ITERATIONS, salt, stored_key, server_key };
        self.roles.get(name).map_or(&unknown, |role| &role.password).secret()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // Tests may unwrap.
mod tests {
    use super::*;

    #[test]
    fn the_roles_file_holds_no_password() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("access/roles.json");
        assert!(RoleFile::load(&path).unwrap().is_none());
        let mut file = RoleFile::new().unwrap();
        let password = Verifier::from_password("correct horse").unwrap();
        let role = RoleEntry {
            password,
            key: None,
            user: None,
            limits: Limits::default(),
            read_all: false,
        };
        file.roles.insert("shop".to_owned(), role);
        file.save(&path).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains("SCRAM-SHA-256$15000:") && !text.contains("horse"), "{text}");
        let mode = std::os::unix::fs::MetadataExt::mode(&fs::metadata(&path).unwrap());
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(RoleFile::load(&path).unwrap(), Some(file));
        fs::write(&path, text.replace("15000", "1")).unwrap();
        assert!(matches!(RoleFile::load(&path), Err(RolesError::Damaged { .. })));
    }

    #[test]
    fn an_old_file_brings_back_no_removed_role_on_any_server_that_saw_the_removal() {
        let dir = tempfile::tempdir().unwrap();
        let [here, there] = ["here", "there"].map(|it| dir.path().join(it).join("roles.json"));
        let mut file = RoleFile::new().unwrap();
        for name in ["kept", "left"] {
            let password = Verifier::from_password("correct horse").unwrap();
            let role = RoleEntry {
                password,
                key: None,
                user: None,
                limits: Limits::default(),
                read_all: false,
            };
            file.roles.insert(name.to_owned(), role);
        }
        [&here, &there].into_iter().for_each(|path| file.save(path).unwrap());
        let old = fs::read(&here).unwrap();
        assert!(file.remove("left"));
        file.save(&here).unwrap();
        fs::copy(&here, &there).unwrap();
        RoleFile::load(&there).unwrap().unwrap().save_revocations(&there).unwrap();
        for path in [here, there] {
            fs::write(&path, &old).unwrap();
            let roles = RoleFile::load(&path).unwrap().unwrap().roles;
            assert_eq!(Vec::from_iter(roles.keys()), ["kept"]);
        }
    }

    #[test]
    fn an_unknown_role_looks_like_a_known_one() {
        let file = RoleFile::new().unwrap();
        let of = |name: &str| match file.secret(name) {
            ScramSecret::Verifier { salt, iterations, .. } => (salt, iterations),
            ScramSecret::SaltedPassword { .. } => unreachable!("expected a verifier"),
        };
        assert_eq!(of("nobody"), of("nobody"), "the same salt each time");
        assert_ne!(of("nobody").0, of("noone").0);
        assert_eq!((of("nobody").0.len(), of("nobody").1), (SALT_BYTES, ITERATIONS));
    }
}
