//! Shared settings: what the processes of one Wallets Manager keep at the nodes, beside the
//! credentials. `spec/format-shared-settings.md` has the formats.
//!
//! ```text
//!  process ─ Update ─▶ node ◀── anti-entropy ──▶ node ─ Page ─▶ process
//! ```
//! They are a map of last-writer-wins registers, one map for each owner. To a node, a value is
//! opaque: its owner has encrypted and authenticated it.
//!
//! # Invariants
//! - Merging is commutative, associative and idempotent, so an old copy undoes nothing.
//! - A node takes an [`Update`] only with the signature of the owner's present key.

mod file;
mod store;

pub use store::{Changes, OWNER_BYTES_MAX, Store, StoreError};

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::hash::{self, Tag};
use kanjo_types::{ChainId, Hash, PublicKey, UserId};
use std::fmt;
use std::str::FromStr;

/// The path at which a node serves the shared settings.
pub const PATH: &str = "/v1/shared-settings";
/// Maximum length of an entry's name, in bytes.
pub const NAME_BYTES_MAX: usize = 256;
/// Maximum size of an entry's value, in bytes.
pub const VALUE_BYTES_MAX: usize = 512 << 10;
/// A page or an update ends with the entry that takes it above this size, in bytes.
pub const PAGE_BYTES: usize = 256 << 10;
/// Maximum number of [positions](Position) in a request: one for each node that may answer it.
pub const POSITIONS_MAX: usize = 32;

const TAG_UPDATE: Tag = Tag(b"kanjo/settings/1");
const TAG_REVOKED: Tag = Tag(b"kanjo/revoked/1\0");

/// One version of a setting. Of two with the same name, the greater one wins.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
pub struct Entry {
    /// The name, which nodes can read.
    pub name: String,
    /// Its writer's time in microseconds since 1970-01-01 UTC, or one more than its predecessor's
    /// version if that is greater.
    pub version: u64,
    /// The time from which it is forgotten, in milliseconds since 1970-01-01 UTC.
    pub expires_ms: Option<u64>,
    /// Whether it is kept only in memory.
    pub is_volatile: bool,
    /// The value.
    pub value: Vec<u8>,
}

impl Entry {
    /// Returns about how much memory it takes in a store, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        3 * self.name.len() + self.value.len() + 256
    }

    fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|it| it <= now_ms)
    }
}

/// Hides the value, which in a manager's own copy is not encrypted.
impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.version)
    }
}

/// How far a reader has followed one run of one node. Text form: `RUN-CHANGE-REVOCATION`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Position {
    /// A random number that the node draws at each start.
    pub run: u64,
    /// The number of the last change of the settings.
    pub change: u64,
    /// The number of the last change of the node's credentials.
    pub revocation: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.run, self.change, self.revocation)
    }
}

/// A text is not a [`Position`].
#[derive(Debug, thiserror::Error)]
#[error("a position is three numbers with hyphens between them")]
pub struct ParsePositionError;

impl FromStr for Position {
    type Err = ParsePositionError;

    fn from_str(text: &str) -> Result<Self, ParsePositionError> {
        match text.splitn(3, '-').map(str::parse).collect::<Vec<_>>()[..] {
            [Ok(run), Ok(change), Ok(revocation)] => Ok(Self { run, change, revocation }),
            _ => Err(ParsePositionError),
        }
    }
}

/// A credential that the nodes have revoked. A manager that admits the same key revokes it too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Revocation {
    /// The [`Revocation::digest`] of its fingerprint.
    pub key: Hash,
    /// Whether it spares the credentials that it has created.
    pub keeps_created: bool,
}

impl Revocation {
    /// Returns the hash by which a revocation names a key. Unlike the fingerprint, it answers no
    /// [challenge](crate::challenge).
    #[must_use]
    pub fn digest(fingerprint: crate::Fingerprint) -> Hash {
        use crate::Fingerprint::{CertificateSha256, KeySha256, UrlTokenSha256};
        let (KeySha256(hash) | CertificateSha256(hash) | UrlTokenSha256(hash)) = fingerprint;
        hash::digest_of(TAG_REVOKED, &hash)
    }
}

/// What has changed at a node since a [`Position`].
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub struct Page {
    /// The owner's key on the ledger, unless it has several.
    pub key: Option<PublicKey>,
    /// The entries, in the order of their changes.
    pub entries: Vec<Entry>,
    /// The revocations among the node's own credentials.
    pub revocations: Vec<Revocation>,
    /// The position after these.
    pub position: Position,
    /// Whether more entries follow.
    pub has_more: bool,
}

/// New entries of one owner. Repeating it has no effect.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub struct Update {
    /// The entries.
    pub entries: Vec<Entry>,
    /// The owner's signature of [`Update::digest`].
    pub signature: [u8; 64],
}

impl Update {
    /// Returns what `owner` signs to store `entries`.
    #[must_use]
    pub fn digest(chain: ChainId, owner: UserId, entries: &[Entry]) -> Hash {
        hash::digest_of(TAG_UPDATE, &(chain, owner, entries))
    }
}

impl crate::Gate {
    /// Returns the shared settings, which only a node has.
    #[must_use]
    pub fn shared_settings(&self) -> &Store {
        &self.shared_settings
    }

    /// Returns the random number that tells this run of the server from all others.
    #[must_use]
    pub fn run(&self) -> u64 {
        self.store.run
    }

    /// Returns the next page of the entries of `owner` whose names start with `prefix`, for a
    /// reader that has come as far as one of `positions`. `key` is the owner's.
    #[must_use]
    pub fn settings_page(
        &self,
        owner: UserId,
        key: Option<PublicKey>,
        prefix: &str,
        positions: &[Position],
    ) -> Page {
        let seen = positions.iter().find(|it| it.run == self.run()).copied().unwrap_or_default();
        let is_wanted = |of, entry: &Entry| of == owner && entry.name.starts_with(prefix);
        let Changes { entries, change, has_more } =
            self.shared_settings.changes(seen.change, is_wanted);
        let index = self.store.index();
        let changed = index.changed_after(seen.revocation).into_iter().map(|(_, it)| it);
        let revocations = changed.filter(|it| it.revoked_ms.is_some()).map(|it| Revocation {
            key: Revocation::digest(it.fingerprint),
            keeps_created: it.keeps_created,
        });
        Page {
            key,
            entries: entries.into_iter().map(|(_, entry)| entry).collect(),
            revocations: revocations.collect(),
            position: Position { run: self.run(), change, revocation: index.last_change },
            has_more,
        }
    }
}
