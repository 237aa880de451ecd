//! A process's own copy of the shared entries, in the clear, and its anti-entropy with the nodes.
//!
//! ```text
//!  nodes ── pull ─▶ inbox ── accept, once it is applied ─▶ base ◀─ write
//!    ▲                                                      │
//!    └─────────────────────── push, if unsent ──────────────┘
//! ```
//! # Invariants
//! - No version goes back, so a node cannot undo what this process has seen.
//! - A node that lacks an entry of the base, as after a restore, gets it again.

use super::link::{Link, Received};
use super::{Result, SharingError};
use crate::keyring::Snapshot;
use kanjo_auth::now_ms;
use kanjo_auth::shared_settings::{Entry, PAGE_BYTES, Revocation, Store};
use kanjo_types::PublicKey;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// Maximum number of requests in one pull or push: enough for a full store in both directions.
const PAGES_MAX: usize = 2_048;

/// For how long an entry is kept.
#[derive(Debug, Clone, Copy)]
pub(super) enum Lifetime {
    Permanent,
    Limited(Duration),
    /// It is kept only in memory, and for at most this long.
    Volatile(Duration),
}

/// Returns a time as a version, in microseconds.
pub(super) fn version_at(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

pub(super) struct Replica {
    link: Link,
    /// The entries that this process has written or applied. An empty value is a deletion.
    base: Store,
    /// Later ones, which it has yet to apply.
    inbox: BTreeMap<String, Entry>,
    /// The names of the base's entries that the nodes may lack.
    unsent: BTreeSet<String>,
    revocations: Vec<Revocation>,
    has_restarted: bool,
}

impl Replica {
    pub(super) fn new(link: Link, base: Store) -> Self {
        let (inbox, unsent, revocations, has_restarted) = Default::default();
        Self { link, base, inbox, unsent, revocations, has_restarted }
    }

    /// Returns the key that the manager had on the ledger at the last exchange.
    pub(super) fn key(&self) -> Option<PublicKey> {
        self.link.key
    }

    pub(super) fn get(&self, name: &str) -> Option<Arc<Entry>> {
        self.base.get(self.link.owner, name)
    }

    /// Returns the entries of the base whose names start with `prefix`.
    pub(super) fn list(&self, prefix: &str) -> Vec<Arc<Entry>> {
        self.base.list(self.link.owner, prefix)
    }

    /// Returns those of the inbox.
    pub(super) fn incoming(&self, prefix: &str) -> impl Iterator<Item = &Entry> {
        let later = self.inbox.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        later.map(|(_, entry)| entry).take_while(move |it| it.name.starts_with(prefix))
    }

    /// Moves an entry from the inbox to the base.
    pub(super) fn accept(&mut self, name: &str) {
        if let Some(entry) = self.inbox.remove(name) {
            self.unsent.remove(name);
            self.base.put(self.link.owner, entry);
        }
    }

    /// Accepts all entries whose names start with `prefix`, and returns their names.
    pub(super) fn accept_all(&mut self, prefix: &str) -> Vec<String> {
        let names = Vec::from_iter(self.incoming(prefix).map(|it| it.name.clone()));
        names.iter().for_each(|name| self.accept(name));
        names
    }

    /// Writes a version that supersedes all that this process has seen.
    pub(super) fn write(&mut self, name: &str, value: Vec<u8>, lifetime: Lifetime) {
        self.write_as_of(None, name, value, lifetime);
    }

    /// Does the same for a change that was made at an earlier `time`, which is a version.
    pub(super) fn write_as_of(
        &mut self,
        time: Option<u64>,
        name: &str,
        value: Vec<u8>,
        lifetime: Lifetime,
    ) {
        let time = version_at(SystemTime::now()).min(time.unwrap_or(u64::MAX));
        let incoming = self.inbox.remove(name).map(|it| it.version);
        let seen = incoming.max(self.get(name).map(|it| it.version));
        let version = time.max(seen.map_or(0, |it| it.saturating_add(1)));
        let expires_ms = match lifetime {
            Lifetime::Permanent => None,
            Lifetime::Limited(time) | Lifetime::Volatile(time) => {
                Some(now_ms() + 1_000 * time.as_secs())
            }
        };
        let is_volatile = matches!(lifetime, Lifetime::Volatile(_));
        self.send(Entry { name: name.to_owned(), version, expires_ms, is_volatile, value });
    }

    /// Writes an entry, unless the base has that value.
    pub(super) fn update(&mut self, name: &str, value: Vec<u8>, lifetime: Lifetime) {
        if self.get(name).map_or(!value.is_empty(), |it| it.value != value) {
            self.write(name, value, lifetime);
        }
    }

    /// Sends the base's entry again, in place of the nodes' version `stored`. Any later change wins
    /// over it.
    pub(super) fn reseal(&mut self, entry: &Entry, stored: u64) {
        self.send(Entry { version: stored.saturating_add(1), ..entry.clone() });
    }

    fn send(&mut self, entry: Entry) {
        self.unsent.insert(entry.name.clone());
        self.base.put(self.link.owner, entry);
    }

    pub(super) fn is_unsent(&self, name: &str) -> bool {
        self.unsent.contains(name)
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub(super) fn take_revocations(&mut self) -> Vec<Revocation> {
        std::mem::take(&mut self.revocations)
    }

    /// Returns whether a node has answered since the last call that may have lost entries.
    pub(super) fn take_restart(&mut self) -> bool {
        std::mem::take(&mut self.has_restarted)
    }

    /// Forgets what has expired, and makes the base durable.
    pub(super) fn save(&mut self) -> Result<()> {
        let now_ms = now_ms();
        self.base.expire(now_ms);
        self.inbox.retain(|_, it| it.expires_ms.is_none_or(|at| at > now_ms));
        Ok(self.base.save()?)
    }

    /// Takes in a page, and returns whether more follow.
    fn receive(&mut self, page: Received) -> bool {
        if page.is_first {
            self.has_restarted = true;
            self.unsent.extend(self.list("").iter().map(|it| it.name.clone()));
        }
        self.revocations.extend(page.revocations);
        for entry in page.entries {
            let own = self.get(&entry.name);
            if own.as_ref().is_some_and(|own| own.version > entry.version) {
                continue;
            }
            self.unsent.remove(&entry.name);
            let is_known = own.is_some_and(|own| *own == entry);
            if !is_known && self.inbox.get(&entry.name).is_none_or(|it| it.version <= entry.version)
            {
                self.inbox.insert(entry.name.clone(), entry);
            }
        }
        for stored in page.unreadable {
            let own = self.get(&stored.name).filter(|own| own.version <= stored.version);
            // A forged version from the far future must not become this process's own.
            if let Some(own) = own.filter(|_| stored.version <= version_at(SystemTime::now())) {
                self.reseal(&own, stored.version);
            }
        }
        page.has_more
    }

    /// Reads all of one node's changes.
    pub(super) fn pull(&mut self, snapshot: &Snapshot) -> Result<()> {
        for _ in 0..PAGES_MAX {
            let page = self.link.exchange(snapshot, None)?;
            if !self.receive(page) {
                return Ok(());
            }
        }
        Err(SharingError::Endless)
    }

    /// Gives a majority of the nodes all unsent entries, in the order of their names, and then
    /// reads all that this majority has.
    pub(super) fn push(&mut self, snapshot: &Snapshot) -> Result<()> {
        let mut is_listing = false;
        for _ in 0..PAGES_MAX {
            let (mut entries, mut bytes) = (Vec::new(), 0);
            // The rest of a listing may show that the node has them.
            while !is_listing
                && bytes <= PAGE_BYTES
                && let Some(name) = self.unsent.pop_first()
            {
                entries.extend(self.get(&name).inspect(|it| bytes += it.bytes()));
            }
            let page = self.link.exchange(snapshot, Some(&entries)).inspect_err(|_| {
                self.unsent.extend(entries.iter().map(|it| it.name.clone()));
            })?;
            is_listing = self.receive(page);
            if !is_listing && self.unsent.is_empty() {
                return Ok(());
            }
        }
        Err(SharingError::Endless)
    }
}
