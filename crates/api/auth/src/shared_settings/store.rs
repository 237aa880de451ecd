//! One replica of the shared settings, in memory and in a file.
//!
//! # Invariants
//! - A change is in effect before it is saved, so that a full disk delays no revocation.
//! - An owner has at most [`OWNER_BYTES_MAX`], and all together [`STORE_BYTES_MAX`].

use super::file::{LogFile, Record};
use super::{Entry, NAME_BYTES_MAX, PAGE_BYTES, VALUE_BYTES_MAX};
use crate::AuthError;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::UserId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::Arc;

/// Maximum size of one owner's entries, in bytes.
pub const OWNER_BYTES_MAX: usize = 128 << 20;
/// Maximum size of all entries, in bytes.
const STORE_BYTES_MAX: usize = 512 << 20;

/// An entry was not taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// Its name or value is too long.
    #[error("a name has at most {NAME_BYTES_MAX} bytes, and a value {VALUE_BYTES_MAX}")]
    TooLarge,
    /// Its owner, or the store, has no room for it.
    #[error("the shared settings are full: 128 MiB for one user, and 512 MiB in all")]
    Full,
}

/// A page of the entries that have changed in a store.
#[derive(Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Changes {
    /// The entries with their owners, in the order of their changes.
    pub entries: Vec<(UserId, Entry)>,
    /// The number of the last change that they cover.
    pub change: u64,
    /// Whether more follow.
    pub has_more: bool,
}

#[derive(Debug, Default)]
struct Owned {
    /// Each entry with the number of its change.
    entries: BTreeMap<String, (u64, Arc<Entry>)>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct State {
    owners: BTreeMap<UserId, Owned>,
    by_change: BTreeMap<u64, Record>,
    /// The time of expiry and the number of each change that has one.
    expiries: BTreeSet<(u64, u64)>,
    /// The changes that the file lacks.
    unsaved: BTreeSet<u64>,
    last_change: u64,
    bytes: usize,
}

impl State {
    fn get(&self, owner: UserId, name: &str) -> Option<&(u64, Arc<Entry>)> {
        self.owners.get(&owner)?.entries.get(name)
    }

    fn remove(&mut self, change: u64) {
        let Some((owner, entry)) = self.by_change.remove(&change) else { return };
        self.unsaved.remove(&change);
        self.expiries.remove(&(entry.expires_ms.unwrap_or(0), change));
        self.bytes -= entry.bytes();
        if let Some(owned) = self.owners.get_mut(&owner) {
            owned.entries.remove(&entry.name);
            owned.bytes -= entry.bytes();
        }
    }

    fn put(&mut self, owner: UserId, entry: Arc<Entry>) {
        if let Some(&(change, _)) = self.get(owner, &entry.name) {
            self.remove(change);
        }
        self.last_change += 1;
        let (change, owned) = (self.last_change, self.owners.entry(owner).or_default());
        self.unsaved.extend((!entry.is_volatile).then_some(change));
        self.expiries.extend(entry.expires_ms.map(|at| (at, change)));
        self.bytes += entry.bytes();
        owned.bytes += entry.bytes();
        owned.entries.insert(entry.name.clone(), (change, entry.clone()));
        self.by_change.insert(change, (owner, entry));
    }

    fn merge(&mut self, owner: UserId, entry: Entry) -> Result<(), StoreError> {
        if entry.name.len() > NAME_BYTES_MAX || entry.value.len() > VALUE_BYTES_MAX {
            return Err(StoreError::TooLarge);
        }
        let old = self.get(owner, &entry.name).map(|(_, old)| &**old);
        if old >= Some(&entry) {
            return Ok(());
        }
        let growth = entry.bytes().saturating_sub(old.map_or(0, Entry::bytes));
        let owned = self.owners.get(&owner).map_or(0, |it| it.bytes);
        if owned + growth > OWNER_BYTES_MAX || self.bytes + growth > STORE_BYTES_MAX {
            return Err(StoreError::Full);
        }
        self.put(owner, Arc::new(entry));
        Ok(())
    }
}

/// The entries of any number of owners. The default is empty, and has no file.
#[derive(Debug, Default)]
pub struct Store {
    state: Mutex<State>,
    /// It is locked for the whole of a write, which readers do not wait for.
    file: Mutex<Option<LogFile>>,
}

impl Store {
    /// Reads the file at `path`, if it exists. No other process may write it.
    ///
    /// # Errors
    /// Returns [`AuthError`] if it is unreadable. Damaged lines are skipped.
    pub fn open(path: PathBuf) -> Result<Self, AuthError> {
        let ((file, records), mut state) = (LogFile::open(path)?, State::default());
        records.into_iter().for_each(|(owner, entry)| state.put(owner, entry));
        state.unsaved.clear();
        Ok(Self { state: Mutex::new(state), file: Mutex::new(Some(file)) })
    }

    /// Returns the entry with this name.
    #[must_use]
    pub fn get(&self, owner: UserId, name: &str) -> Option<Arc<Entry>> {
        self.state.lock().get(owner, name).map(|(_, entry)| entry.clone())
    }

    /// Returns the entries whose names start with `prefix`, by name.
    #[must_use]
    pub fn list(&self, owner: UserId, prefix: &str) -> Vec<Arc<Entry>> {
        let state = self.state.lock();
        let range = (Bound::Included(prefix), Bound::Unbounded);
        let owned = state.owners.get(&owner).into_iter();
        let following = owned.flat_map(|it| it.entries.range::<str, _>(range));
        let matching = following.take_while(|(name, _)| name.starts_with(prefix));
        matching.map(|(_, (_, entry))| entry.clone()).collect()
    }

    /// Returns the size of all entries, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// Replaces an entry, whichever version it has.
    pub fn put(&self, owner: UserId, entry: Entry) {
        self.state.lock().put(owner, Arc::new(entry));
    }

    /// Takes those of `entries` that win over this store's, and have not expired.
    ///
    /// # Errors
    /// Returns the last [`StoreError`]. The other entries have been taken.
    pub fn merge(
        &self,
        entries: impl IntoIterator<Item = (UserId, Entry)>,
        now_ms: u64,
    ) -> Result<(), StoreError> {
        let (mut state, mut result) = (self.state.lock(), Ok(()));
        for (owner, entry) in entries.into_iter().filter(|(_, it)| !it.has_expired(now_ms)) {
            result = state.merge(owner, entry).and(result);
        }
        result
    }

    /// Returns the first page of the entries that have changed after the change `number`, and that
    /// `is_wanted` selects.
    pub fn changes(&self, number: u64, is_wanted: impl Fn(UserId, &Entry) -> bool) -> Changes {
        let state = self.state.lock();
        let (mut page, mut bytes) = (Changes::default(), 0);
        let later = state.by_change.range((Bound::Excluded(number), Bound::Unbounded));
        for (change, (owner, entry)) in later.filter(|(_, (owner, it))| is_wanted(*owner, it)) {
            if bytes > PAGE_BYTES {
                return Changes { has_more: true, ..page };
            }
            bytes += entry.bytes();
            page.change = *change;
            page.entries.push((*owner, Entry::clone(entry)));
        }
        Changes { change: state.last_change, ..page }
    }

    /// Forgets the entries that have expired.
    pub fn expire(&self, now_ms: u64) {
        let mut state = self.state.lock();
        while let Some(&(_, change)) = state.expiries.first().filter(|(at, _)| *at <= now_ms) {
            state.remove(change);
        }
    }

    /// Makes all changes durable. Concurrent calls share a write.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the file cannot be written. The next call tries again.
    pub fn save(&self) -> Result<(), AuthError> {
        let mut file = self.file.lock();
        let mut state = self.state.lock();
        let (unsaved, alive_bytes) = (std::mem::take(&mut state.unsaved), state.bytes);
        let new: Vec<_> =
            unsaved.iter().filter_map(|it| state.by_change.get(it).cloned()).collect();
        drop(state);
        let all = || {
            let state = self.state.lock();
            state.by_change.values().filter(|(_, it)| !it.is_volatile).cloned().collect()
        };
        file.as_mut().map_or(Ok(()), |file| file.save(&new, alive_bytes, all))
    }
}
