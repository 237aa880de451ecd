//! The keyring: a process's view of the settings, with the keys that they name. It follows the
//! file, so a running server applies new limits and takes part in a rotation without a restart.
//!
//! # Invariants
//! - It fails closed: while the file is unusable, there is no view.
//! - A key that fails to open is tried again only when the file changes, because a token locks
//!   after a few wrong PINs.

use crate::directory::{Directory, KEY_NAME, KeyEntry, Settings};
use kanjo_auth::AuthError;
use kanjo_auth::files::{FileVersion, read_private, read_private_text};
use kanjo_client::keys::{KeyError, KeyFile, KeyStore, Passphrase};
use kanjo_custody::pkcs11::Pkcs11Error;
use kanjo_custody::{KeySource, SigningKey, SigningKeyError};
use kanjo_limits::RecentMap;
use kanjo_types::{PublicKey, UserId};
use parking_lot::Mutex;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum number of keys that are held at once: the old one and those of unfinished rotations.
const KEYS_MAX: usize = 8;
/// Minimum number of users for whom it is remembered that they have the newest key.
const ROTATED_CACHED: usize = 65_536;

/// A key cannot be opened or added.
#[derive(Debug, thiserror::Error)]
pub enum KeyringError {
    /// A file of the directory is missing or unusable.
    #[error(transparent)]
    Files(#[from] AuthError),
    /// A key file or a token is unusable.
    #[error(transparent)]
    Key(#[from] SigningKeyError),
    /// A key file or a token holds another key than the settings say.
    #[error("the key is not {1}, which the settings in {0} name")]
    WrongKey(PathBuf, PublicKey),
    /// The key to add is not new.
    #[error("the manager has used the key {0} before")]
    UsedKey(PublicKey),
    /// Too many rotations are unfinished.
    #[error("a manager holds at most {KEYS_MAX} keys; finish the rotation to the newest one")]
    TooManyKeys,
}

impl From<KeyError> for KeyringError {
    fn from(error: KeyError) -> Self {
        Self::Key(error.into())
    }
}

impl From<Pkcs11Error> for KeyringError {
    fn from(error: Pkcs11Error) -> Self {
        Self::Key(error.into())
    }
}

/// One version of the settings, with its keys.
pub(crate) struct Snapshot {
    pub settings: Settings,
    /// The keys of the settings that could be opened.
    pub keys: Vec<Arc<SigningKey>>,
    /// Whether a user had the newest key when it was last looked up.
    pub rotated: Mutex<RecentMap<UserId, bool>>,
}

impl Snapshot {
    fn new(settings: Settings, keys: Vec<Arc<SigningKey>>) -> Arc<Self> {
        let rotated = Mutex::new(RecentMap::new(ROTATED_CACHED));
        Arc::new(Self { settings, keys, rotated })
    }

    pub(crate) fn key(&self, public: PublicKey) -> Option<&Arc<SigningKey>> {
        self.keys.iter().find(|key| key.public() == public)
    }
}

/// The settings of a directory and its opened keys.
pub struct Keyring {
    pub(crate) directory: Directory,
    /// The passphrase or PIN of the keys that have no file for it.
    passphrase: Option<Passphrase>,
    loaded: Mutex<Arc<Loaded>>,
}

impl std::fmt::Debug for Keyring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Keyring").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl Keyring {
    /// Opens all keys that the directory's settings name.
    ///
    /// # Errors
    /// Returns [`KeyringError`] if one of them is unusable.
    pub fn open(
        directory: Directory,
        passphrase: Option<Passphrase>,
    ) -> Result<Self, KeyringError> {
        let ((file, version), settings) = (open_settings(&directory), directory.settings()?);
        let open = |entry| open_key(&directory, &settings, &entry, passphrase.as_ref());
        let keys = settings.keys().into_iter().map(open).collect::<Result<_, _>>()?;
        let loaded =
            Mutex::new(Arc::new(Loaded { file, version, snapshot: Snapshot::new(settings, keys) }));
        Ok(Self { directory, passphrase, loaded })
    }

    /// Returns the public key at a PKCS#11 URI. `pin_file` is as in a [`KeyEntry`].
    ///
    /// # Errors
    /// Returns [`KeyringError`] if the token or its key is unusable.
    pub fn key_in_token(
        &self,
        uri: &str,
        pin_file: Option<&Path>,
    ) -> Result<PublicKey, KeyringError> {
        let pin = passphrase_of(&self.directory, pin_file, self.passphrase.as_ref())?;
        Ok(KeySource::Pkcs11 { uri: uri.parse()?, pin }.open()?.public())
    }

    /// Copies a key file into the directory, unless it has or had that key. Returns its public key.
    ///
    /// # Errors
    /// Returns [`KeyringError`] if the settings cannot be read, or the file cannot be written.
    pub fn import(&self, key: KeyFile) -> Result<PublicKey, KeyringError> {
        let (settings, public) = (self.directory.settings()?, key.public());
        if settings.former_keys.contains(&public) {
            return Ok(public);
        }
        match KeyStore::new(self.directory.path()).save(&key.renamed(&settings.key_name(public))?) {
            Ok(_) | Err(KeyError::Exists(_)) => Ok(public),
            Err(error) => Err(error.into()),
        }
    }

    /// Starts a rotation by adding its key to the settings, once that key has been opened as a
    /// server will open it. Adding the newest key again only updates the file, which makes running
    /// servers try again to open it.
    ///
    /// # Errors
    /// Returns [`KeyringError`] if the key is unusable or not new. The settings are then unchanged.
    pub fn add(&self, entry: KeyEntry) -> Result<(), KeyringError> {
        let (snapshot, key) = (self.snapshot()?, entry.public_key);
        let settings = &snapshot.settings;
        if key != settings.newest_key() {
            if settings.all_keys().any(|used| used == key) {
                return Err(KeyringError::UsedKey(key));
            }
            if settings.keys().len() >= KEYS_MAX {
                return Err(KeyringError::TooManyKeys);
            }
            open_key(&self.directory, settings, &entry, self.passphrase.as_ref())?;
        } else if !settings.is_rotating() && settings.former_keys.is_empty() {
            return Err(KeyringError::UsedKey(key));
        }
        self.directory.update(|settings| {
            if settings.all_keys().all(|used| used != key) {
                settings.new_keys.push(entry);
            }
        })?;
        Ok(())
    }

    /// Makes a former key the only one again. The manager's user must have it on the ledger, as
    /// after a restore. That user is rotated first, so then no customer has a later key.
    ///
    /// # Errors
    /// Returns [`KeyringError`] if the key is unusable. The settings are then unchanged.
    pub fn return_to(&self, entry: KeyEntry) -> Result<(), KeyringError> {
        open_key(&self.directory, &self.snapshot()?.settings, &entry, self.passphrase.as_ref())?;
        self.directory.update(|settings| settings.return_to(entry))?;
        Ok(())
    }

    /// Returns the current settings and keys, at less cost than [`Keyring::snapshot`]: it asks only
    /// whether the file that was read has been changed or replaced. If that is the target of a
    /// link, it misses a new target until the next snapshot.
    pub(crate) fn recent(&self) -> Result<Arc<Snapshot>, AuthError> {
        let loaded = self.loaded.lock().clone();
        // A file that has been replaced has no name left.
        let metadata = loaded.file.as_ref().and_then(|it| it.metadata().ok());
        match metadata.filter(|it| it.nlink() > 0).map(|it| FileVersion::from(Ok(it))) {
            Some(version) if version == loaded.version => Ok(loaded.snapshot.clone()),
            _ => self.snapshot(),
        }
    }

    /// Returns the current settings and keys.
    pub(crate) fn snapshot(&self) -> Result<Arc<Snapshot>, AuthError> {
        let mut loaded = self.loaded.lock();
        if loaded.version != FileVersion::of(&self.directory.settings_path()) {
            let (file, version) = open_settings(&self.directory);
            let settings = self.directory.settings()?;
            let open = |entry: KeyEntry| {
                loaded.snapshot.key(entry.public_key).cloned().or_else(|| {
                    // The other keys keep working until the rotation replaces them.
                    open_key(&self.directory, &settings, &entry, self.passphrase.as_ref())
                        .inspect_err(|error| tracing::error!(%error, "cannot open a new key"))
                        .ok()
                })
            };
            let keys = settings.keys().into_iter().filter_map(open).collect();
            *loaded = Arc::new(Loaded { file, version, snapshot: Snapshot::new(settings, keys) });
        }
        Ok(loaded.snapshot.clone())
    }
}

/// A snapshot, with the file of its settings as that was just before they were read.
struct Loaded {
    file: Option<File>,
    version: FileVersion,
    snapshot: Arc<Snapshot>,
}

fn open_settings(directory: &Directory) -> (Option<File>, FileVersion) {
    let file = File::open(directory.settings_path()).ok();
    let version = file.as_ref().map_or(FileVersion::Unreadable, |it| it.metadata().into());
    (file, version)
}

/// Returns the passphrase or PIN in `file`, or else the one that the process was `given`.
fn passphrase_of(
    directory: &Directory,
    file: Option<&Path>,
    given: Option<&Passphrase>,
) -> Result<Passphrase, KeyringError> {
    let Some(file) = file else {
        return Ok(given
            .cloned()
            .ok_or_else(|| KeyError::PassphraseNeeded(KEY_NAME.to_owned()))?);
    };
    Ok(Passphrase::new(read_private_text(&directory.path().join(file))?.to_string())?)
}

/// Decrypts a key with the passphrase in `file`, or else the one that the process was `given`.
fn decrypt(
    key: &KeyFile,
    directory: &Directory,
    file: Option<&Path>,
    given: Option<&Passphrase>,
) -> Result<KeyFile, KeyringError> {
    let decrypted =
        passphrase_of(directory, file, given).and_then(|it| Ok(key.decrypt(Some(&it))?));
    let (Err(_), Some(file)) = (&decrypted, file) else { return decrypted };
    // Version 0.1.0 encrypted under any bytes, such as random ones, and replaced those that are not
    // UTF-8.
    let bytes = read_private(&directory.path().join(file))?;
    let text = String::from_utf8_lossy(&bytes);
    let replaced = Passphrase::new(text.trim_end_matches(['\r', '\n']).to_owned())?;
    key.decrypt(Some(&replaced)).or(decrypted)
}

fn open_key(
    directory: &Directory,
    settings: &Settings,
    entry: &KeyEntry,
    passphrase: Option<&Passphrase>,
) -> Result<Arc<SigningKey>, KeyringError> {
    let file = entry.passphrase_file.as_deref();
    let source = match &entry.pkcs11 {
        Some(uri) => KeySource::Pkcs11 {
            uri: uri.parse()?,
            pin: passphrase_of(directory, file, passphrase)?,
        },
        None => {
            let key = KeyStore::new(directory.path()).load(&settings.key_name(entry.public_key))?;
            KeySource::File(decrypt(&key, directory, file, passphrase)?)
        }
    };
    let key = Some(source.open()?).filter(|key| key.public() == entry.public_key);
    let wrong = || KeyringError::WrongKey(directory.path().to_owned(), entry.public_key);
    key.map(Arc::new).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::RANDOM_PASSPHRASE_COST;
    use kanjo_client::keys::Protection;
    use kanjo_types::signature::KeyKind;

    #[test]
    fn a_key_opens_with_its_passphrase_file_as_this_or_the_first_release_read_it() {
        let files = tempfile::tempdir().unwrap();
        let (directory, name) = (Directory::new(files.path()), Path::new("passphrase"));
        for (bytes, text) in [
            (&b"\xef\xbb\xbfwords\r\n"[..], "words"),
            (b"\xef\xbb\xbfwords\r\n", "\u{feff}words"),
            (b"\xff\xfew\0", "w"),
            (b"a\xe4b\n", "a\u{fffd}b"),
        ] {
            kanjo_auth::files::write_private(&files.path().join(name), bytes).unwrap();
            let passphrase = Passphrase::new(text.to_owned()).unwrap();
            let protection = Protection::Passphrase(&passphrase, RANDOM_PASSPHRASE_COST);
            let key = KeyFile::generate(KEY_NAME, KeyKind::Ed25519, protection).unwrap();
            assert!(!decrypt(&key, &directory, Some(name), None).unwrap().is_encrypted());
        }
    }
}
