//! The directory of a Wallets Manager. It holds no customers and no payments: the ledger does.
//!
//! ```text
//! DIR/wallets-manager.json   the public key, its PKCS#11 URI if it has one, the clients' limits
//! DIR/genesis.json           the ledger, against which the nodes' proofs are verified
//! DIR/signing-key.json       the key file, unless the key is in a token
//! DIR/audit/                 the audit log of signatures, from which daily totals are restored
//! DIR/auth/                  credentials, certificate and request logs, as for a node
//! ```

pub use kanjo_auth::client_of;
use kanjo_auth::files::{FileVersion, read_private, write_private};
use kanjo_auth::{AuthDir, AuthError};
use kanjo_custody::Limits;
use kanjo_types::{Genesis, PublicKey};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of the key file, without its extension.
pub const KEY_NAME: &str = "signing-key";
/// The name in [`Settings::limits`] that stands for every client without an entry.
pub const ANY_CLIENT: &str = "*";

/// The contents of `wallets-manager.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The key of the manager's user and of its customers.
    pub public_key: PublicKey,
    /// The PKCS#11 URI of that key, if it is in a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pkcs11: Option<String>,
    /// The signing limits, by [client](client_of).
    pub limits: BTreeMap<String, Limits>,
}

impl Settings {
    /// Returns the limits that apply to a client: its own, or else those of [`ANY_CLIENT`].
    #[must_use]
    pub fn limits_of(&self, client: &str) -> Limits {
        self.limits.get(client).or_else(|| self.limits.get(ANY_CLIENT)).cloned().unwrap_or_default()
    }
}

/// The directory of a Wallets Manager.
#[derive(Debug, Clone)]
pub struct Directory(PathBuf);

impl Directory {
    /// Returns the directory at `path`, which need not exist.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// Returns the directory's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the directory of the audit log of signatures.
    #[must_use]
    pub fn audit(&self) -> PathBuf {
        self.0.join("audit")
    }

    fn settings_path(&self) -> PathBuf {
        self.0.join(kanjo_auth::files::WALLETS_MANAGER_FILE)
    }

    /// Returns whether [`Directory::create`] has completed here.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.settings_path().exists()
    }

    /// Creates the directory, without a key file, credentials or limits.
    ///
    /// # Errors
    /// Returns [`AuthError`] if it cannot be written.
    pub fn create(
        &self,
        genesis: &Genesis,
        public_key: PublicKey,
        pkcs11: Option<String>,
    ) -> Result<(), AuthError> {
        AuthDir::create(&self.0)?;
        write(&self.0.join("genesis.json"), genesis)?;
        write(&self.settings_path(), &Settings { public_key, pkcs11, limits: BTreeMap::new() })
    }

    /// Reads the settings.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the file is unreadable, invalid or accessible to other users.
    pub fn settings(&self) -> Result<Settings, AuthError> {
        read(&self.settings_path())
    }

    /// Changes the settings atomically, and returns the new ones.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the file cannot be read or written.
    pub fn update(&self, change: impl FnOnce(&mut Settings)) -> Result<Settings, AuthError> {
        let lock = File::open(&self.0).and_then(|dir| dir.lock().map(|()| dir));
        let _lock = lock.map_err(|source| AuthError::Io { path: self.0.clone(), source })?;
        let mut settings = self.settings()?;
        change(&mut settings);
        write(&self.settings_path(), &settings).map(|()| settings)
    }

    pub(crate) fn genesis(&self) -> Result<Genesis, AuthError> {
        read(&self.0.join("genesis.json"))
    }
}

fn invalid(path: &Path) -> impl FnOnce(serde_json::Error) -> AuthError {
    |error| AuthError::Content { path: path.to_owned(), problem: error.to_string() }
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T, AuthError> {
    serde_json::from_slice(&read_private(path)?).map_err(invalid(path))
}

fn write(path: &Path, value: &impl Serialize) -> Result<(), AuthError> {
    let json = serde_json::to_string_pretty(value).map_err(invalid(path))? + "\n";
    write_private(path, json.as_bytes())
}

/// A running server's view of the limits, which are read again whenever their file changes.
#[derive(Debug)]
pub(crate) struct LimitCache {
    directory: Directory,
    loaded: Mutex<Option<(FileVersion, Arc<Settings>)>>,
}

impl LimitCache {
    pub(crate) fn new(directory: Directory) -> Self {
        Self { directory, loaded: Mutex::default() }
    }

    /// Returns a client's current limits. It fails closed: an unusable file is an error.
    pub(crate) fn of(&self, client: &str) -> Result<Limits, AuthError> {
        let version = FileVersion::of(&self.directory.settings_path());
        let mut loaded = self.loaded.lock();
        let settings = match &*loaded {
            Some((known, settings)) if *known == version => Arc::clone(settings),
            _ => Arc::clone(&loaded.insert((version, Arc::new(self.directory.settings()?))).1),
        };
        Ok(settings.limits_of(client))
    }
}
