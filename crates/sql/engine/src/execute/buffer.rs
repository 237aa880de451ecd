//! Containers for held rows, which charge their memory to the statement.

use hashbrown::{DefaultHashBuilder, HashTable};
use kanjo_sql_types::{Datum, Environment, Result};
use std::hash::BuildHasher as _;
use std::sync::Arc;

/// The largest step in which memory is reserved ahead of its use.
const STEP_BYTES_MAX: usize = 64 << 10;
/// The overhead of one allocation: reference counts, and the allocator's header and rounding.
pub(super) const ALLOCATION_BYTES: usize = 32;

/// Memory that is charged to the statement until this is dropped.
pub(super) struct Memory {
    env: Option<Arc<dyn Environment>>,
    used: usize,
    reserved: usize,
}

impl Memory {
    pub(super) fn new(env: Option<Arc<dyn Environment>>) -> Self {
        Self { env, used: 0, reserved: 0 }
    }

    /// Returns a new charge to the same statement.
    pub(super) fn sibling(&self) -> Self {
        Self::new(self.env.clone())
    }

    pub(super) fn used(&self) -> usize {
        self.used
    }

    /// Charges memory. Fails with 53200.
    pub(super) fn grow(&mut self, bytes: usize) -> Result<()> {
        self.used += bytes;
        if let Some(env) = self.env.as_ref().filter(|_| self.used > self.reserved) {
            let step = self.used - self.reserved + self.reserved.min(STEP_BYTES_MAX);
            env.reserve_memory(step)?;
            self.reserved += step;
        }
        Ok(())
    }

    /// Accounts for an object whose size has changed.
    pub(super) fn resize(&mut self, before: usize, after: usize) -> Result<()> {
        self.used = self.used.saturating_sub(before);
        self.grow(after)
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        if let Some(env) = self.env.as_ref().filter(|_| self.reserved > 0) {
            env.release_memory(self.reserved);
        }
    }
}

/// Returns the memory that holding a value takes.
pub(super) fn bytes_of(value: &Datum) -> usize {
    match value.heap_bytes() {
        0 => size_of::<Datum>(),
        bytes => size_of::<Datum>() + bytes + ALLOCATION_BYTES,
    }
}

/// Rows of equal width.
pub(super) struct RowBuffer {
    values: Vec<Datum>,
    width: usize,
    len: usize,
    pub memory: Memory,
}

impl RowBuffer {
    pub(super) fn new(memory: Memory) -> Self {
        Self { values: Vec::new(), width: 0, len: 0, memory }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Appends a row. It also charges two words, for an index or a sort over the rows.
    pub(super) fn push(&mut self, row: impl IntoIterator<Item = Datum>) -> Result<()> {
        let (start, mut bytes) = (self.values.len(), 2 * size_of::<usize>());
        self.values.extend(row.into_iter().inspect(|value| bytes += bytes_of(value)));
        (self.width, self.len) = (self.values.len() - start, self.len + 1);
        self.memory.grow(bytes)
    }

    /// Returns a row, or no values if there is no such row.
    pub(super) fn row(&self, at: usize) -> &[Datum] {
        self.values.get(at * self.width..(at + 1) * self.width).unwrap_or_default()
    }

    /// Returns the values of all rows.
    pub(super) fn values(&self) -> &[Datum] {
        &self.values
    }
}

/// A set of keys, which are numbered in the order in which they were first seen. NULLs are equal.
pub(super) struct KeyTable {
    pub keys: RowBuffer,
    numbers: HashTable<usize>,
    hasher: DefaultHashBuilder,
}

impl KeyTable {
    pub(super) fn new(memory: Memory) -> Self {
        Self {
            keys: RowBuffer::new(memory),
            numbers: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
        }
    }

    pub(super) fn find(&self, key: &[Datum]) -> Option<usize> {
        self.numbers.find(self.hasher.hash_one(key), |at| self.keys.row(*at) == key).copied()
    }

    /// Returns the number of a key, and whether it is new.
    pub(super) fn insert(&mut self, key: &[Datum]) -> Result<(usize, bool)> {
        let Self { keys, numbers, hasher } = self;
        let hash = hasher.hash_one(key);
        if let Some(found) = numbers.find(hash, |at| keys.row(*at) == key) {
            return Ok((*found, false));
        }
        keys.push(key.iter().cloned())?;
        numbers.insert_unique(hash, keys.len() - 1, |at| hasher.hash_one(keys.row(*at)));
        Ok((keys.len() - 1, true))
    }
}
