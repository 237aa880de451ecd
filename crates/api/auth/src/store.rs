//! A server's replica of the credentials.
//!
//! ```text
//!  credentials.json ─┐
//!  the API ──────────┼─▶ merge ─▶ index ─▶ known-credentials.json
//!  other members ────┘              └────▶ changes, for members and gateways
//! ```
//! A server only reads `credentials.json`, which may be shared or read-only. It keeps all that it
//! has ever seen in a file of its own, so replacing the first with an old copy changes nothing.
//!
//! # Invariants
//! - A request that starts [`FILE_CHECK_INTERVAL`] after `credentials.json` was replaced is judged
//!   with its contents. [`Credentials::write`] returns only after that time.
//! - It fails closed: while that file is unusable, no credential is accepted.
//! - The set stays below [`SET_BYTES_MAX`], except for revocations, which are always accepted.

use crate::AuthError;
use crate::challenge::Hint;
use crate::credentials::{Credential, Credentials, FILE_CHECK_INTERVAL, Fingerprint, file_text};
use crate::files::{FILE_BYTES_MAX, FileVersion, write_private};
use kanjo_types::Hash;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

/// Maximum size of a server's credentials as JSON, in bytes. The rest of a file is for revocations.
pub const SET_BYTES_MAX: usize = FILE_BYTES_MAX as usize / 2;
/// A page of changes ends with the credential that takes it above this size, in bytes.
const PAGE_BYTES: usize = 128 << 10;

/// A position in the changes of one server's credentials. The default is before the first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Cursor {
    /// A random number that the server draws at each start.
    pub run: u64,
    /// The number of the last change that the holder has seen in that run.
    pub change: u64,
}

/// A page of the credentials that have changed at a server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Changes {
    /// Their current copies.
    pub credentials: Vec<Credential>,
    /// The position after them.
    pub cursor: Cursor,
    /// Whether more changes follow.
    pub has_more: bool,
}

/// One version of the set, for lookups.
#[derive(Debug, Default)]
pub(crate) struct Index {
    pub set: Credentials,
    positions: BTreeMap<Fingerprint, usize>,
    /// The number of each credential's last change, in the order of `set`.
    changes: Vec<u64>,
    /// Each credential as JSON, in the same order, so that a change encodes only what it changes.
    lines: Vec<Arc<str>>,
    pub last_change: u64,
    pub bytes: usize,
    pub has_clients: bool,
}

impl Index {
    fn new(set: Credentials, before: &Self) -> Self {
        let (mut positions, mut changes, mut lines, mut last_change) =
            (BTreeMap::new(), Vec::new(), Vec::new(), before.last_change);
        for (position, new) in set.all().iter().enumerate() {
            // Two servers can register one certificate under two names. Any revocation counts.
            if new.revoked_ms.is_some() || !positions.contains_key(&new.fingerprint) {
                positions.insert(new.fingerprint, position);
            }
            let old = before.set.position(&new.name);
            let unchanged = old.filter(|old| before.set.all().get(*old) == Some(new));
            let change = unchanged.and_then(|old| before.changes.get(old).copied());
            last_change += u64::from(change.is_none());
            changes.push(change.unwrap_or(last_change));
            let line = unchanged.and_then(|old| before.lines.get(old).cloned());
            lines.push(line.unwrap_or_else(|| new.line()));
        }
        let (bytes, has_clients) = (lines.iter().map(|it| it.len() + 2).sum(), set.has_clients());
        Self { set, positions, changes, lines, last_change, bytes, has_clients }
    }

    /// Returns the set as the text of a credentials file.
    pub(crate) fn text(&self) -> String {
        file_text(&self.lines)
    }

    pub(crate) fn find(&self, fingerprint: &Fingerprint) -> Option<&Credential> {
        self.set.all().get(*self.positions.get(fingerprint)?)
    }

    /// Returns the hash of the API key that starts with `hint`.
    pub(crate) fn key_hash(&self, hint: Hint) -> Option<Hash> {
        let mut least = Hash([0; 32]);
        *least.0.first_chunk_mut()? = hint;
        let (found, _) = self.positions.range(Fingerprint::KeySha256(least)..).next()?;
        let Fingerprint::KeySha256(hash) = found else { return None };
        hash.0.starts_with(&hint).then_some(*hash)
    }

    /// Returns the credentials that have changed after the change `number`, oldest change first.
    pub(crate) fn changed_after(&self, number: u64) -> Vec<(u64, &Credential)> {
        if number >= self.last_change {
            return Vec::new();
        }
        let all = self.changes.iter().copied().zip(self.set.all());
        let mut changed: Vec<_> = all.filter(|(change, _)| *change > number).collect();
        changed.sort_by_key(|(change, _)| *change);
        changed
    }

    fn merged(&self, copies: impl IntoIterator<Item = Credential>) -> Self {
        let mut set = self.set.clone();
        set.merge(copies);
        Self::new(set, self)
    }

    /// Describes how `new` differs from this version's copy, for the audit log.
    fn describe(&self, new: &Credential) -> String {
        let what = match self.set.named(&new.name) {
            old if new.revoked_ms.is_some() && old.is_none_or(|it| it.revoked_ms.is_none()) => {
                "revoked"
            }
            None => "created",
            Some(old) if old.fingerprint != new.fingerprint => "replaced",
            Some(_) => "changed",
        };
        let users: String = new.users.iter().map(|user| format!(" {user}")).collect();
        let creator = new.created_by.iter().map(|name| format!(", created by {name}"));
        format!("{what} {}: {}{users}{}", new.name, new.scopes, creator.collect::<String>())
    }
}

#[derive(Debug)]
struct Loaded {
    version: FileVersion,
    /// The time at which `version` was last compared with the file.
    checked_at: Option<Instant>,
    /// The names in the last usable version of the file.
    listed: Vec<String>,
    index: Arc<Index>,
    is_usable: bool,
    /// Whether the server's own file may differ from `index`.
    is_dirty: bool,
}

impl Loaded {
    /// Merges `copies`, or only their revocations if the set is full.
    fn merge(
        &mut self,
        mut copies: Vec<Credential>,
        record: impl Fn(String),
    ) -> Result<(), AuthError> {
        let old = Arc::clone(&self.index);
        copies.retain(|copy| old.set.named(&copy.name).is_none_or(|own| own.join(copy) != *own));
        if copies.is_empty() {
            return Ok(());
        }
        let (mut new, mut result) = (old.merged(copies.iter().cloned()), Ok(()));
        if new.bytes > SET_BYTES_MAX {
            let revocation =
                |copy: &Credential| Some(old.set.named(&copy.name)?.with_revocation_of(copy));
            let revoked = old.merged(copies.iter().filter_map(revocation));
            if revoked.set != new.set {
                (new, result) = (revoked, Err(AuthError::TooManyCredentials));
            }
        }
        new.changed_after(old.last_change).into_iter().for_each(|it| record(old.describe(it.1)));
        self.is_dirty |= new.last_change > old.last_change;
        self.index = Arc::new(new);
        result
    }

    /// Merges a version of the credentials file, and warns of the edits that have no effect.
    fn load(&mut self, file: &Credentials, record: impl Fn(String)) {
        if let Err(error) = self.merge(file.all().to_vec(), record) {
            tracing::error!(%error, "the new credentials in the credentials file are not in use");
        }
        let known = |name: &str| self.index.set.named(name).filter(|it| it.revoked_ms.is_none());
        let removed = self.listed.iter().filter(|name| file.named(name).is_none());
        for name in removed.filter(|name| known(name).is_some()) {
            tracing::warn!(
                name,
                "a credential has left the file, but is valid until it is revoked"
            );
        }
        let rights = |it: &Credential| (it.fingerprint, it.scopes, it.users.len(), it.expires_ms);
        for listed in file.all() {
            if known(&listed.name).is_some_and(|known| rights(known) != rights(listed)) {
                tracing::warn!(
                    name = listed.name,
                    "the file has another key or more rights under this name, which are ignored; \
                    create a credential with a new name"
                );
            }
        }
        self.listed = file.all().iter().map(|it| it.name.clone()).collect();
    }
}

#[derive(Debug)]
pub(crate) struct CredentialStore {
    /// The file that others write.
    source: Option<PathBuf>,
    /// The file that this server writes.
    known: Option<PathBuf>,
    pub run: u64,
    loaded: Mutex<Loaded>,
    /// Whether the last attempt to write `known` has failed. It is locked during each attempt.
    has_failed: Mutex<bool>,
}

impl CredentialStore {
    /// Reads both files, where they exist. Writes nothing.
    pub(crate) fn open(source: Option<PathBuf>, known: Option<PathBuf>) -> Result<Self, AuthError> {
        let read = |path: Option<&Path>| path.map_or(Ok(Credentials::default()), Credentials::read);
        let index = Arc::new(Index::new(read(known.as_deref())?, &Index::default()));
        let version = source.as_deref().map_or(FileVersion::Missing, FileVersion::of);
        let mut loaded = Loaded {
            version,
            checked_at: None,
            listed: Vec::new(),
            index,
            is_usable: true,
            is_dirty: false,
        };
        loaded.load(&read(source.as_deref())?, drop);
        let run = getrandom::u64().map_err(|_| AuthError::Randomness)? >> 1;
        Ok(Self { source, known, run, loaded: Mutex::new(loaded), has_failed: Mutex::new(false) })
    }

    /// Returns the current credentials, or `None` while the file is unusable. Passes a description
    /// of each change to `record`.
    pub(crate) fn current(&self, record: impl Fn(String)) -> Option<Arc<Index>> {
        let (mut loaded, now) = (self.loaded.lock(), Instant::now());
        let mut version = loaded.version;
        if !loaded.is_usable || loaded.checked_at.is_none_or(|at| now - at >= FILE_CHECK_INTERVAL) {
            loaded.checked_at = Some(now);
            version = self.source.as_deref().map_or(FileVersion::Missing, FileVersion::of);
        }
        if let Some(path) = self.source.as_deref().filter(|_| version != loaded.version) {
            match Credentials::read(path) {
                Ok(file) => {
                    loaded.load(&file, record);
                    // A command that revokes a key writes this server's own file too.
                    (loaded.version, loaded.is_usable, loaded.is_dirty) = (version, true, true);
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

    /// Returns the credentials, also while the file is unusable.
    pub(crate) fn index(&self) -> Arc<Index> {
        Arc::clone(&self.loaded.lock().index)
    }

    /// Merges the copies that `change` derives from the current credentials, and saves the result.
    /// Nothing else changes between the two. Returns the versions before and after.
    ///
    /// The change is in effect even if it cannot be saved, so that a full disk delays no
    /// revocation.
    pub(crate) fn update<E: From<AuthError>>(
        &self,
        change: impl FnOnce(&Index) -> Result<Vec<Credential>, E>,
        record: impl Fn(String),
    ) -> Result<[Arc<Index>; 2], E> {
        let mut loaded = self.loaded.lock();
        let before = Arc::clone(&loaded.index);
        let (merged, after) = (loaded.merge(change(&before)?, record), Arc::clone(&loaded.index));
        drop(loaded);
        self.save().and(merged)?;
        Ok([before, after])
    }

    /// Writes the credentials to the server's own file, unless they are there already.
    pub(crate) fn save(&self) -> Result<(), AuthError> {
        let mut has_failed = self.has_failed.lock();
        let is_due = std::mem::take(&mut self.loaded.lock().is_dirty) || *has_failed;
        let Some(path) = self.known.as_deref().filter(|_| is_due) else { return Ok(()) };
        let written = write_private(path, self.index().text().as_bytes());
        if let Some(error) = written.as_ref().err().filter(|_| !*has_failed) {
            tracing::error!(%error, "cannot save the credentials; a restart would lose changes");
        }
        *has_failed = written.is_err();
        written
    }

    /// Returns the first page of changes after `cursor`. One of another run gets all credentials.
    pub(crate) fn changes(&self, cursor: Cursor) -> Changes {
        let (index, seen) = (self.index(), if cursor.run == self.run { cursor.change } else { 0 });
        let mut page = Changes::default();
        let (mut bytes, mut change) = (0, seen);
        for (number, credential) in index.changed_after(seen) {
            if bytes > PAGE_BYTES {
                page.has_more = true;
                break;
            }
            bytes += serde_json::to_vec(credential).map_or(0, |json| json.len());
            change = number;
            page.credentials.push(credential.clone());
        }
        Changes { cursor: Cursor { run: self.run, change }, ..page }
    }
}
