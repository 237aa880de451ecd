//! A directory of key files.

use super::{KEY_FILE_VERSION, KeyError, KeyFile, check_name};
use kanjo_runtime::files::{Readers, read_within};
use kanjo_runtime::text::UTF_8;
use kanjo_types::PublicKey;
use std::fs;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Maximum size of a key file, in bytes.
const FILE_BYTES_MAX: u64 = 16 << 10;

/// A directory with one `NAME.json` file per key.
#[derive(Debug, Clone)]
pub struct KeyStore {
    directory: PathBuf,
}

impl KeyStore {
    /// Returns the store in `directory`, which is created when the first key is saved.
    #[must_use]
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self { directory: directory.into() }
    }

    /// Returns the store's directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the path of the key `name`.
    ///
    /// # Errors
    /// [`KeyError::Name`] if the name is invalid.
    pub fn path(&self, name: &str) -> Result<PathBuf, KeyError> {
        check_name(name)?;
        Ok(self.directory.join(format!("{name}.json")))
    }

    /// Writes and fsyncs a new key file, and returns its path.
    ///
    /// # Errors
    /// [`KeyError::Exists`] if a key with this name exists, or [`KeyError::Io`].
    pub fn save(&self, key: &KeyFile) -> Result<PathBuf, KeyError> {
        let path = self.path(key.name())?;
        create_private_dir(&self.directory).map_err(io(&self.directory))?;
        let json = serde_json::to_vec_pretty(key).map_err(|error| KeyError::Damaged {
            path: path.clone(),
            problem: error.to_string(),
        })?;
        let json = Zeroizing::new([Zeroizing::new(json).as_slice(), b"\n"].concat());
        match kanjo_runtime::files::create(&path, &json, Readers::Owner) {
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
                Err(KeyError::Exists(key.name().to_owned()))
            }
            Err(error) => Err(io(&path)(error)),
            Ok(()) => Ok(path),
        }
    }

    /// Reads the key `name`.
    ///
    /// # Errors
    /// [`KeyError::Unknown`], [`KeyError::Version`], [`KeyError::Damaged`] or [`KeyError::Io`].
    pub fn load(&self, name: &str) -> Result<KeyFile, KeyError> {
        let path = self.path(name)?;
        match Self::load_file(&path) {
            Err(KeyError::Io { error, .. }) if error.kind() == std::io::ErrorKind::NotFound => {
                let directory = self.directory.clone();
                Err(KeyError::Unknown { name: name.to_owned(), directory })
            }
            other => other,
        }
    }

    /// Reads the key file at `path`, which need not be in a store.
    ///
    /// # Errors
    /// [`KeyError::Version`], [`KeyError::Damaged`] or [`KeyError::Io`].
    pub fn load_file(path: &Path) -> Result<KeyFile, KeyError> {
        let file = fs::File::open(path).and_then(|file| read_within(file, FILE_BYTES_MAX));
        let file = Zeroizing::new(file.map_err(io(path))?);
        let bytes = Zeroizing::new(UTF_8.decode(&file).0.into_owned().into_bytes());
        let path = path.to_path_buf();
        match serde_json::from_slice::<KeyFile>(&bytes) {
            Ok(key) if key.version == KEY_FILE_VERSION => Ok(key),
            Ok(key) => Err(KeyError::Version { path, version: key.version.into() }),
            Err(error) => Err(match crate::version::other_version(&bytes, KEY_FILE_VERSION) {
                Some(version) => KeyError::Version { path, version },
                None => KeyError::Damaged { path, problem: error.to_string() },
            }),
        }
    }

    /// Returns all keys, sorted by name. Files that are not valid key files are skipped.
    ///
    /// # Errors
    /// [`KeyError::Io`]. A missing directory counts as empty.
    pub fn list(&self) -> Result<Vec<KeyFile>, KeyError> {
        let entries = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
            other => other.map_err(io(&self.directory))?,
        };
        let mut keys = Vec::new();
        for entry in entries {
            let path = entry.map_err(io(&self.directory))?.path();
            if path.extension().is_some_and(|extension| extension == "json")
                && let Ok(key) = Self::load_file(&path)
            {
                keys.push(key);
            }
        }
        keys.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(keys)
    }

    /// Returns the key file with this public key, if there is one.
    ///
    /// # Errors
    /// [`KeyError::Io`].
    pub fn find(&self, public: &PublicKey) -> Result<Option<KeyFile>, KeyError> {
        Ok(self.list()?.into_iter().find(|key| key.public == *public))
    }
}

fn io(path: &Path) -> impl FnOnce(std::io::Error) -> KeyError + '_ {
    |error| KeyError::Io { path: path.to_path_buf(), error }
}

#[cfg(unix)]
fn create_private_dir(path: &Path) -> std::io::Result<()> {
    kanjo_auth::files::private_dir(path).map_err(std::io::Error::other)
}

#[cfg(not(unix))]
fn create_private_dir(path: &Path) -> std::io::Result<()> {
    fs::create_dir_all(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::Protection;
    use kanjo_types::signature::KeyKind;

    fn plain(name: &str) -> KeyFile {
        KeyFile::generate(name, KeyKind::Ed25519, Protection::Plain).expect("drawn")
    }

    #[test]
    fn keys_are_kept_private_and_never_overwritten() {
        let home = tempfile::tempdir().expect("temp dir");
        let store = KeyStore::new(home.path().join("keys"));
        assert!(store.list().expect("empty").is_empty());
        let key = plain("alice");
        let path = store.save(&key).expect("saved");
        assert!(matches!(store.save(&plain("alice")), Err(KeyError::Exists(_))));
        assert_eq!(store.load("alice").expect("there").public(), key.public());
        assert_eq!(store.find(&key.public()).expect("read").expect("there").name(), "alice");
        assert!(matches!(store.load("bob"), Err(KeyError::Unknown { .. })));
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            let mode = |path: &Path| fs::metadata(path).expect("there").permissions().mode();
            assert_eq!(mode(&path) & 0o777, 0o600);
            assert_eq!(mode(store.directory()) & 0o777, 0o700);
        }
    }

    #[test]
    fn damaged_files_are_named() {
        let home = tempfile::tempdir().expect("temp dir");
        let store = KeyStore::new(home.path());
        let path = store.save(&plain("alice")).expect("saved");
        let text = fs::read_to_string(&path).expect("read");
        for (damage, text) in [
            ("cut", text.get(..40).expect("longer").to_owned()),
            ("not a point", text.replace("ed25519:", "p256:")),
        ] {
            fs::write(&path, text).expect("write");
            assert!(matches!(store.load("alice"), Err(KeyError::Damaged { .. })), "{damage}");
        }
        // serde also reads a struct from an array of its fields.
        let key = plain("alice");
        let array = serde_json::json!([9, key.name, key.kind, key.public, key.secret]).to_string();
        let later = r#"{"version": 9, "new_field": 1}"#.to_owned();
        for text in [text.replace("\"version\": 1", "\"version\": 9"), later, array] {
            fs::write(&path, &text).expect("write");
            let loaded = store.load("alice");
            assert!(matches!(loaded, Err(KeyError::Version { version: 9, .. })), "{text}");
        }
        assert!(store.list().expect("read").is_empty());
    }
}
