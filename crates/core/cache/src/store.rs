//! The interface of the key-value store that holds a ledger's state.

use crate::space::Part;
use std::sync::Arc;

/// A key with its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// Receives the entries of a write in ascending key order. A value of `None` removes its key.
pub type Sink<'a> = dyn FnMut(&[u8], Option<&[u8]>) -> Result<(), StoreError> + 'a;

/// A failure of a [`StateStore`].
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// Stored data is lost or wrong. The store must be rebuilt.
    #[error("the state store is damaged: {0}")]
    Damaged(Arc<dyn std::error::Error + Send + Sync>),
    /// Another release has written the store, so it must be rebuilt. Only opening reports this.
    #[error("the state store has the format of another release")]
    OtherFormat,
    /// The store cannot be used at present, for example because the disk is full.
    #[error("the state store cannot be used: {0}")]
    Unavailable(Arc<dyn std::error::Error + Send + Sync>),
}

impl StoreError {
    /// Creates a [`StoreError::Damaged`].
    pub fn damaged(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Damaged(cause.into().into())
    }

    /// Creates a [`StoreError::Unavailable`].
    pub fn unavailable(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Unavailable(cause.into().into())
    }
}

/// The final block whose state a write completes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// The block's height.
    pub height: u64,
    /// Its time, in milliseconds. The store may drop what [has expired](crate::has_expired) by
    /// then.
    pub time_ms: u64,
}

/// What a [`Read`] returns if its key has no entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Search {
    /// Nothing.
    Exact,
    /// The entry with the next lower key.
    OrBelow,
    /// The same, for a key that is probably new. No point read is tried first.
    Below,
}

/// A request for one entry.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Read {
    /// The key.
    pub key: Vec<u8>,
    /// What is wanted if it has no entry.
    pub search: Search,
}

/// An ordered key-value store. Any thread may read while one writes. Each read sees a write
/// entirely or not at all, and so does the store after a crash. A search need not leave the
/// [part](Part) of its key.
///
/// # Errors
/// Every method returns [`StoreError`] unless it knows its answer to be right.
pub trait StateStore: Send + Sync {
    /// Returns the value of `key`.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Returns `false` if the store knows that it lacks `key`, without reading the disk.
    fn may_have(&self, _key: &[u8]) -> bool {
        true
    }

    /// Returns the entry with the greatest key at or below `key`, which is in no
    /// [hashed](Part::is_hashed) part.
    fn floor(&self, key: &[u8]) -> Result<Option<Pair>, StoreError>;

    /// Returns the entries from `key` on, until their values add up to at least `bytes`.
    fn scan(&self, key: &[u8], bytes: usize) -> Result<Vec<Pair>, StoreError>;

    /// Durably writes the entries of `part` that `fill` passes to its sink, and `mark` if there is
    /// one.
    fn write(
        &self,
        part: Part,
        mark: Option<Mark>,
        fill: &mut dyn FnMut(&mut Sink<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError>;

    /// Returns the height of the newest mark of [`Part::Rows`].
    fn height(&self) -> Option<u64>;

    /// Returns the height of the highest mark of any part.
    fn reach(&self) -> Option<u64>;

    /// Removes all entries and the mark.
    fn clear(&self) -> Result<(), StoreError>;

    /// Records that the store is damaged, so that it is empty when it is next opened.
    fn condemn(&self);

    /// Performs one request.
    fn read(&self, Read { key, search }: &Read) -> Result<Option<Pair>, StoreError> {
        // A point read is several times cheaper than a seek.
        let exact = || Ok(self.get(key)?.map(|value| (key.clone(), value)));
        match search {
            Search::Exact => exact(),
            Search::OrBelow => exact()?.map_or_else(|| self.floor(key), |it| Ok(Some(it))),
            Search::Below => self.floor(key),
        }
    }

    /// Performs several requests, in any order or concurrently. The results are in their order.
    fn read_all(&self, reads: &[Read]) -> Result<Vec<Option<Pair>>, StoreError> {
        reads.iter().map(|read| self.read(read)).collect()
    }
}
