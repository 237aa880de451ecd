//! The layout of a store's keys: three bytes that name a [`Space`], then a key within it.

use smallvec::SmallVec;

/// What the entries of a [`Space`] are. `spec/format-storage.md` describes their values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Kind {
    /// The record of the newest block that the state includes.
    Tip = 1,
    /// A witness's entire state.
    Witness,
    /// The ledger's totals, and the length and first key of each ordered map.
    LedgerHead,
    /// The size and root of each state tree.
    TreesHead,
    /// The number of headers in the history tree.
    HistoryHead,
    /// Header hashes, and the digests of the history tree above them.
    History,
    /// Rows by key.
    Rows,
    /// Keys by slot.
    Slots,
    /// Groups of digests of a state tree.
    Groups,
    /// The indexes that are derived from the rows, such as the timer queue.
    Indexes,
    /// Entries whose values start with their time of expiry; see [`Expiring`](crate::Expiring).
    Expiring,
    /// External ids by key.
    ExternalIds,
    /// The pages and branches of the sorted runs of a state tree.
    Runs,
}

/// A part of a store, whose entries have similar lifetimes.
///
/// A flush writes each part atomically, and [`Part::Rows`] last. After a crash, the others can
/// therefore be ahead of it. Redoing the blocks writes all such entries again and decides nothing
/// by them, so the state is right once the redo has passed
/// [`StateStore::reach`](crate::StateStore).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// Transaction ids, which expire within minutes.
    Ids,
    /// Idempotency keys, which expire after days.
    Keys,
    /// External ids, which never change.
    ExternalIds,
    /// Keys by slot and sorted runs, which are mostly appended.
    Slots,
    /// The digests of the state trees, which are few and change all the time.
    Digests,
    /// The rows, and all that must be of the same block as they are.
    Rows,
}

impl Part {
    /// All parts, in the order in which a flush writes them.
    pub const ALL: [Self; 6] =
        [Self::Ids, Self::Keys, Self::ExternalIds, Self::Slots, Self::Digests, Self::Rows];

    /// Returns whether the part is one map whose keys start with a hash. They are then in the order
    /// of their [positions](position_of), and seldom read again.
    #[must_use]
    pub fn is_hashed(self) -> bool {
        matches!(self, Self::Ids | Self::Keys | Self::ExternalIds)
    }

    /// Returns the part that has a key of the store.
    #[must_use]
    pub fn of(key: &[u8]) -> Self {
        match *key {
            [kind, 0, ..] if kind == Kind::Expiring as u8 => Self::Ids,
            [kind, ..] if kind == Kind::Expiring as u8 => Self::Keys,
            [kind, ..] if kind == Kind::ExternalIds as u8 => Self::ExternalIds,
            [kind, ..] if kind == Kind::Slots as u8 || kind == Kind::Runs as u8 => Self::Slots,
            [kind, ..] if kind == Kind::Groups as u8 => Self::Digests,
            _ => Self::Rows,
        }
    }
}

/// The keys of one cached map.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Space([u8; 3]);

impl Space {
    /// Creates the space of one partition of one `map` of a kind, for example of a table.
    ///
    /// # Panics
    /// Panics if `partition` is above 255.
    #[must_use]
    pub fn new(kind: Kind, map: u8, partition: u16) -> Self {
        let [high, partition] = partition.to_be_bytes();
        assert!(high == 0, "a partition number fits in a byte");
        Self([kind as u8, map, partition])
    }

    pub(crate) fn part(self) -> Part {
        Part::of(&self.0)
    }

    /// Returns the store's key for `key`.
    pub(crate) fn key(self, key: &[u8]) -> Vec<u8> {
        [&self.0, key].concat()
    }

    /// Calls `read` with the store's key for `key`, without an allocation.
    pub(crate) fn with_key<const N: usize, T>(
        self,
        key: &[u8; N],
        read: impl FnOnce(&[u8]) -> T,
    ) -> T {
        let mut stored = SmallVec::<[u8; 64]>::from_slice(&self.0);
        stored.extend_from_slice(key);
        read(&stored)
    }

    /// Returns the key within this space, or `None` if `stored` belongs to another.
    pub(crate) fn key_within<const N: usize>(self, stored: &[u8]) -> Option<[u8; N]> {
        stored.strip_prefix(&self.0)?.try_into().ok()
    }
}

impl From<Kind> for Space {
    fn from(kind: Kind) -> Self {
        Self::new(kind, 0, 0)
    }
}

/// Returns the first eight bytes of a store's key within its space, or 0 if it is shorter.
#[must_use]
pub fn position_of(key: &[u8]) -> u64 {
    let within = key.get(size_of::<Space>()..).and_then(<[u8]>::first_chunk);
    within.map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Returns the last ledger time at which a stored entry counts, in milliseconds.
#[must_use]
pub fn expiry_ms(key: &[u8], value: &[u8]) -> u64 {
    let expiry = value.first_chunk().filter(|_| key.first() == Some(&(Kind::Expiring as u8)));
    expiry.map_or(u64::MAX, |bytes| u64::from_le_bytes(*bytes))
}

/// Returns whether a stored entry has expired before `time_ms`. No later version of a key expires
/// earlier, so a store may drop such an entry without a tombstone.
#[must_use]
pub fn has_expired(key: &[u8], value: &[u8], time_ms: u64) -> bool {
    expiry_ms(key, value) < time_ms
}
