//! A server's view of its credentials file, which is read again whenever it changes.
//!
//! # Invariants
//! - A request that starts after the file was replaced is judged by the new file.
//! - It fails closed: while the file is unusable, none of its credentials is accepted, and once it
//!   has held a client's credential, removing it does not admit anonymous requests again.

use crate::AuthError;
use crate::credentials::{Credential, Credentials, Fingerprint};
use crate::files::FileVersion;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The credentials of one version of the file.
#[derive(Debug, Default)]
pub(crate) struct Index {
    pub by_name: BTreeMap<String, Credential>,
    names: BTreeMap<Fingerprint, String>,
    /// Whether this version or an earlier one had a client's credential.
    pub has_clients: bool,
}

impl Index {
    fn new(file: &Credentials, had_clients: bool) -> Self {
        let all = || file.all().iter();
        Self {
            by_name: all().map(|it| (it.name.clone(), it.clone())).collect(),
            names: all().map(|it| (it.fingerprint, it.name.clone())).collect(),
            has_clients: had_clients || file.has_clients(),
        }
    }

    pub(crate) fn find(&self, fingerprint: &Fingerprint) -> Option<&Credential> {
        self.by_name.get(self.names.get(fingerprint)?)
    }

    /// Describes how `self` differs from `before`, one line per credential.
    fn changes(&self, before: &Self) -> Vec<String> {
        let mut changes = Vec::new();
        for (name, new) in &self.by_name {
            let what = match before.by_name.get(name) {
                None => "created",
                Some(old) if old == new => continue,
                Some(old) if old.revoked_ms.is_none() && new.revoked_ms.is_some() => "revoked",
                Some(_) => "changed",
            };
            let users = new.users.iter().map(|user| format!(" {user}")).collect::<String>();
            changes.push(format!("{what} {name}: {}{users}", new.scopes));
        }
        let removed = before.by_name.keys().filter(|name| !self.by_name.contains_key(*name));
        changes.extend(removed.map(|name| format!("removed {name}")));
        changes
    }
}

#[derive(Debug)]
struct Loaded {
    version: FileVersion,
    /// The newest version that was usable.
    index: Arc<Index>,
    is_usable: bool,
}

#[derive(Debug)]
pub(crate) struct CredentialStore {
    path: Option<PathBuf>,
    loaded: Mutex<Loaded>,
}

impl CredentialStore {
    /// Reads the file at `path`. Without one, there are no credentials.
    pub(crate) fn open(path: Option<PathBuf>) -> Result<Self, AuthError> {
        let version = path.as_deref().map_or(FileVersion::Missing, FileVersion::of);
        let file = path.as_deref().map(Credentials::read).transpose()?.unwrap_or_default();
        let index = Arc::new(Index::new(&file, false));
        Ok(Self { path, loaded: Mutex::new(Loaded { version, index, is_usable: true }) })
    }

    pub(crate) fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// Returns the current credentials, or `None` while the file is unusable. Passes a description
    /// of each change to `record`.
    pub(crate) fn current(&self, record: impl Fn(String)) -> Option<Arc<Index>> {
        let version = self.path.as_deref().map_or(FileVersion::Missing, FileVersion::of);
        let mut loaded = self.loaded.lock();
        if let Some(path) = self.path.as_deref().filter(|_| version != loaded.version) {
            match Credentials::read(path) {
                Ok(file) => {
                    let index = Arc::new(Index::new(&file, loaded.index.has_clients));
                    index.changes(&loaded.index).into_iter().for_each(record);
                    *loaded = Loaded { version, index, is_usable: true };
                }
                Err(error) => {
                    if loaded.is_usable {
                        tracing::error!(%error, "cannot read the credentials: refusing requests");
                        record(format!("unusable: {error}"));
                    }
                    loaded.is_usable = false;
                    // A failure to open the file, unlike bad content, may pass by itself.
                    if !matches!(error, AuthError::Io { .. }) {
                        loaded.version = version;
                    }
                }
            }
        }
        loaded.is_usable.then(|| Arc::clone(&loaded.index))
    }
}
