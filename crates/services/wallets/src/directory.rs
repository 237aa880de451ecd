//! The directory of a Wallets Manager. It holds no customers and no payments: the ledger does.
//!
//! ```text
//! DIR/wallets-manager.json   the public keys, their PKCS#11 URIs if any, the clients' limits,
//!                            and the further ledgers with their credentials
//! DIR/genesis.json           the ledger, against which the nodes' proofs are verified
//! DIR/signing-key*.json      the key files, unless the keys are in a token
//! DIR/audit/                 the audit log of signatures, from which daily totals are restored
//! DIR/audit-rotation/        the audit log of the signatures that rotated the key
//! DIR/customers.cache        the customers that were looked up or created; only saves time
//! DIR/rotation.json          how far the rotation of a stolen key has come; only saves time
//! DIR/shared-settings.log    the settings as this directory last shared them with the others
//! DIR/webhooks/NAME/         a webhook's settings, secret, cursor and parked events
//! DIR/ledgers/NAME/          the cache of a further ledger's customers, and its authority
//! DIR/default-webhook.url    the URL that `init --webhook` was last given
//! DIR/api.key, node.key      its first API key, and its own for the nodes
//! DIR/auth/                  credentials, certificate and request logs, as for a node
//! ```

use crate::ledgers::LedgerEntry;
pub use kanjo_auth::client_of;
use kanjo_auth::files::{read_private_text, write_private};
use kanjo_auth::{AuthDir, AuthError};
use kanjo_custody::Limits;
use kanjo_types::{Access, ChainId, Genesis, PublicKey, UserId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::iter::once;
use std::path::{Path, PathBuf};

/// The name of the first key's file, without its extension.
pub const KEY_NAME: &str = "signing-key";
/// The name in [`Settings::limits`] that stands for every client without an entry.
pub const ANY_CLIENT: &str = "*";
const CHECKPOINT_FILE: &str = "rotation.json";

/// A key that the manager holds, and its location.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyEntry {
    /// The public key.
    pub public_key: PublicKey,
    /// The PKCS#11 URI, if the key is in a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pkcs11: Option<String>,
    /// The file with its passphrase or PIN, relative to the directory, unless the process is given
    /// that at its start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passphrase_file: Option<PathBuf>,
}

/// The contents of `wallets-manager.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The key of the manager's user and of its customers, or during a rotation the old one.
    public_key: PublicKey,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pkcs11: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    passphrase_file: Option<PathBuf>,
    /// The keys of unfinished rotations. The last one replaces all others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) new_keys: Vec<KeyEntry>,
    /// The keys that finished rotations have replaced, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_keys: Vec<PublicKey>,
    /// The former customers that a rotation has left behind. Whoever has their keys may have
    /// authorised anything, so they never become customers again.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub abandoned: BTreeSet<UserId>,
    /// The signing limits, by [client](client_of).
    pub limits: BTreeMap<String, Limits>,
    /// The ledgers that it serves besides its home.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ledgers: Vec<LedgerEntry>,
}

impl Settings {
    /// Returns the settings of a new manager, without limits.
    #[must_use]
    pub fn new(KeyEntry { public_key, pkcs11, passphrase_file }: KeyEntry) -> Self {
        let (new_keys, former_keys, abandoned, limits, ledgers) = Default::default();
        Self {
            public_key,
            pkcs11,
            passphrase_file,
            new_keys,
            former_keys,
            abandoned,
            limits,
            ledgers,
        }
    }

    /// Adds a ledger, or replaces the entry that has its name.
    pub fn set_ledger(&mut self, entry: LedgerEntry) {
        match self.ledgers.iter_mut().find(|it| it.name == entry.name) {
            Some(known) => *known = entry,
            None => self.ledgers.push(entry),
        }
    }

    /// Returns the keys that the manager holds, oldest first. Outside a rotation there is one.
    #[must_use]
    pub fn keys(&self) -> Vec<KeyEntry> {
        let (pkcs11, passphrase_file) = (self.pkcs11.clone(), self.passphrase_file.clone());
        let oldest = KeyEntry { public_key: self.public_key, pkcs11, passphrase_file };
        once(oldest).chain(self.new_keys.iter().cloned()).collect()
    }

    /// Returns whether a rotation has started and not finished.
    #[must_use]
    pub fn is_rotating(&self) -> bool {
        !self.new_keys.is_empty()
    }

    /// Returns the key that all customers have when no rotation is unfinished.
    #[must_use]
    pub fn newest_key(&self) -> PublicKey {
        self.new_keys.last().map_or(self.public_key, |key| key.public_key)
    }

    /// Returns the key from which the id of the manager's user derives.
    #[must_use]
    pub fn first_key(&self) -> PublicKey {
        self.former_keys.first().copied().unwrap_or(self.public_key)
    }

    fn held_keys(&self) -> impl Iterator<Item = PublicKey> {
        once(self.public_key).chain(self.new_keys.iter().map(|key| key.public_key))
    }

    /// Returns every key that the manager has or had.
    pub fn all_keys(&self) -> impl Iterator<Item = PublicKey> {
        self.former_keys.iter().copied().chain(self.held_keys())
    }

    /// Returns the key of `access`, if that is a single key that the manager holds.
    pub(crate) fn held_key(&self, access: &Access) -> Option<PublicKey> {
        self.held_keys().find(|key| *access == Access::Single(*key))
    }

    /// Returns whether `access` is a single key that the manager has or had.
    pub(crate) fn is_own(&self, access: &Access) -> bool {
        self.all_keys().any(|key| *access == Access::Single(key))
    }

    /// Returns the manager's own user, whose id derives from its first key.
    #[must_use]
    pub fn user(&self, chain: ChainId) -> UserId {
        UserId::derive(chain, &Access::Single(self.first_key()), 0)
    }

    /// Returns the name of a key's file, without its extension.
    #[must_use]
    pub fn key_name(&self, key: PublicKey) -> String {
        if key == self.first_key() {
            return KEY_NAME.to_owned();
        }
        let text = key.to_string();
        let digits = text.rsplit(':').next().unwrap_or_default();
        format!("{KEY_NAME}-{digits:.12}")
    }

    /// Turns the keys that are older than `key` into former keys.
    pub(crate) fn retire_before(&mut self, key: PublicKey) {
        let position = self.new_keys.iter().position(|it| it.public_key == key);
        for next in self.new_keys.drain(..position.map_or(0, |it| it + 1)) {
            self.former_keys.push(self.public_key);
            (self.public_key, self.pkcs11, self.passphrase_file) =
                (next.public_key, next.pkcs11, next.passphrase_file);
        }
    }

    /// Forgets the rotations since a former key, which a restore of the ledger has undone.
    pub(crate) fn return_to(&mut self, entry: KeyEntry) {
        let Some(position) = self.former_keys.iter().position(|it| *it == entry.public_key) else {
            return;
        };
        self.former_keys.truncate(position);
        self.new_keys.clear();
        (self.public_key, self.pkcs11, self.passphrase_file) =
            (entry.public_key, entry.pkcs11, entry.passphrase_file);
    }

    /// Returns the limits that apply to a client: its own, or else those of [`ANY_CLIENT`].
    #[must_use]
    pub fn limits_of(&self, client: &str) -> &Limits {
        static NONE: Limits = Limits {
            kinds: BTreeSet::new(),
            payment_max: BTreeMap::new(),
            daily_max: BTreeMap::new(),
        };
        self.limits.get(client).or_else(|| self.limits.get(ANY_CLIENT)).unwrap_or(&NONE)
    }

    /// Replaces the limits of a client, each given as pairs of a token and an amount. A limit
    /// without any pair stays in force, also if it was that of [`ANY_CLIENT`].
    pub fn set_limits(
        &mut self,
        client: &str,
        payment_max: &[(String, String)],
        daily_max: &[(String, String)],
    ) {
        let mut limits = self.limits_of(client).clone();
        let named = [(&mut limits.payment_max, payment_max), (&mut limits.daily_max, daily_max)];
        for (limit, amounts) in named.into_iter().filter(|(_, it)| !it.is_empty()) {
            *limit = amounts.iter().cloned().collect();
        }
        self.limits.insert(client.to_owned(), limits);
    }
}

/// The customers whose authority the rotation of a stolen key has revoked. The ledger shows that
/// too, but reading it there takes as long as rotating, while the thief can sign for the others.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Checkpoint {
    /// The new key.
    pub key: PublicKey,
    /// The highest id that is covered.
    pub up_to: UserId,
    /// The customers up to there who could not be rotated.
    pub except: BTreeSet<UserId>,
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

    /// Returns the directory of the audit log of rotations, which run beside the server.
    #[must_use]
    pub fn rotation_audit(&self) -> PathBuf {
        self.0.join("audit-rotation")
    }

    pub(crate) fn customer_cache(&self) -> PathBuf {
        self.0.join("customers.cache")
    }

    pub(crate) fn of_ledger(&self, name: &str) -> PathBuf {
        self.0.join("ledgers").join(name)
    }

    pub(crate) fn shared_settings(&self) -> PathBuf {
        self.0.join("shared-settings.log")
    }

    pub(crate) fn settings_path(&self) -> PathBuf {
        self.0.join(kanjo_auth::files::WALLETS_MANAGER_FILE)
    }

    /// Returns whether [`Directory::create`] has completed here.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.settings_path().exists()
    }

    /// Returns whether a process serves from this directory.
    ///
    /// # Errors
    /// Returns [`AuthError`] if its lock cannot be tried.
    pub fn is_served(&self) -> Result<bool, AuthError> {
        Ok(lock_audit(&self.audit())?.is_none())
    }

    /// Creates the directory, without a key file or credentials.
    ///
    /// # Errors
    /// Returns [`AuthError`] if it cannot be written.
    pub fn create(&self, genesis: &Genesis, settings: &Settings) -> Result<(), AuthError> {
        AuthDir::create(&self.0)?;
        write(&self.0.join("genesis.json"), genesis)?;
        write(&self.settings_path(), settings)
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

    pub(crate) fn checkpoint(&self) -> Result<Option<Checkpoint>, AuthError> {
        let path = self.0.join(CHECKPOINT_FILE);
        path.exists().then(|| read(&path)).transpose()
    }

    pub(crate) fn save_checkpoint(&self, checkpoint: &Checkpoint) -> Result<(), AuthError> {
        write(&self.0.join(CHECKPOINT_FILE), checkpoint)
    }

    /// Reads the genesis of its ledger.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the file is unreadable or invalid.
    pub fn genesis(&self) -> Result<Genesis, AuthError> {
        read(&self.0.join("genesis.json"))
    }
}

fn invalid(path: &Path) -> impl FnOnce(serde_json::Error) -> AuthError {
    |error| AuthError::Content { path: path.to_owned(), problem: error.to_string() }
}

pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Result<T, AuthError> {
    serde_json::from_str(&read_private_text(path)?).map_err(invalid(path))
}

pub(crate) fn write(path: &Path, value: &impl Serialize) -> Result<(), AuthError> {
    let json = serde_json::to_string_pretty(value).map_err(invalid(path))? + "\n";
    write_private(path, json.as_bytes())
}

/// Creates the directory of an audit log and locks it, or returns `None` if another process has.
/// Two writers would break the hash chain.
pub(crate) fn lock_audit(path: &Path) -> Result<Option<File>, AuthError> {
    let io = |source| AuthError::Io { path: path.to_owned(), source };
    kanjo_auth::files::private_dir(path)?;
    let lock = File::open(path).map_err(io)?;
    match lock.try_lock() {
        Ok(()) => Ok(Some(lock)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(io(error)),
    }
}
