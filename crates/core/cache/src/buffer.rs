//! The write buffer of a [hashed map](crate::HashedMap): its changes in their stored form, in the
//! order in which they were made.
//!
//! Such an entry is written once and almost never read before its flush. As an object on the heap
//! it would miss the CPU cache when it is allocated, encoded and freed. Here it is appended while
//! it is fresh, and a million entries are freed at once.
//!
//! # Invariants
//! - The index names the last change of each key.

use crate::space::{Space, has_expired};
use crate::storage::{Source, order_of};
use crate::store::{Sink, StoreError};
use hashbrown::HashTable;

/// The sizes of the first chunk and of the largest, unless a change needs more, in bytes.
const CHUNK_BYTES_MIN: usize = 256;
const CHUNK_BYTES_MAX: usize = 64 << 10;

/// A key with its value, or with `None` if it was removed.
pub(crate) type Change<'a, const N: usize> = (&'a [u8; N], Option<&'a [u8]>);

/// Where a change is.
#[derive(Clone, Copy)]
struct Place {
    chunk: u32,
    start: u32,
}

/// An entry of the index. It has its hash, so that the index can grow without reading the keys.
#[derive(Clone, Copy)]
struct Slot {
    hash: u32,
    place: Place,
}

/// The table takes its buckets from the low bits of a hash, and its tags from the high ones.
fn spread(hash: u32) -> u64 {
    u64::from(hash) << u32::BITS | u64::from(hash)
}

/// Decodes the first change of `bytes`: the key, the value's length + 1 or else 0, and the value.
/// Also returns the bytes after it.
fn split_change<const N: usize>(bytes: &[u8]) -> Option<(Change<'_, N>, &[u8])> {
    let (key, rest) = bytes.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let length = u32::from_le_bytes(*length).checked_sub(1);
    let (value, rest) = rest.split_at_checked(length.unwrap_or(0) as usize)?;
    Some(((key, length.map(|_| value)), rest))
}

fn change_at<const N: usize>(chunks: &[Vec<u8>], Place { chunk, start }: Place) -> Change<'_, N> {
    let bytes = chunks.get(chunk as usize).and_then(|chunk| chunk.get(start as usize..));
    bytes.and_then(split_change).unwrap_or_else(|| unreachable!("a place has a change")).0
}

fn to_u32(number: usize) -> u32 {
    number.try_into().unwrap_or_else(|_| unreachable!("a value is far below 4 GiB"))
}

/// Changes of keys of `N` bytes. The caller hashes the keys.
#[derive(Clone, Default)]
pub(crate) struct Buffer<const N: usize> {
    chunks: Vec<Vec<u8>>,
    chunk_bytes: usize,
    index: HashTable<Slot>,
}

impl<const N: usize> Buffer<N> {
    pub(crate) fn is_empty(&self) -> bool {
        self.index.is_empty()
    }

    /// Returns the memory that it has taken, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.chunk_bytes + self.index.allocation_size()
    }

    /// Returns the last change of `key`.
    #[inline]
    pub(crate) fn find(&self, hash: u32, key: &[u8; N]) -> Option<Option<&[u8]>> {
        let change = |slot: &Slot| change_at::<N>(&self.chunks, slot.place);
        let slot = self.index.find(spread(hash), |it| it.hash == hash && change(it).0 == key)?;
        Some(change(slot).1)
    }

    /// Loads what looking for a key with `hash`, and adding it, will read into the CPU cache.
    #[inline]
    pub(crate) fn touch(&self, hash: u32) -> bool {
        !self.is_empty()
            && self.index.get_bucket(hash as usize & (self.index.num_buckets() - 1)).is_some()
    }

    /// Appends a change.
    #[inline]
    pub(crate) fn push(&mut self, hash: u32, (key, value): Change<'_, N>) {
        let Self { chunks, chunk_bytes, index } = self;
        let length = to_u32(value.map_or(0, |value| value.len() + 1)).to_le_bytes();
        let parts = [key, &length[..], value.unwrap_or_default()];
        let bytes = parts.iter().map(|part| part.len()).sum();
        let mut last = chunks.pop_if(|it| it.capacity() - it.len() >= bytes).unwrap_or_else(|| {
            let capacity = (*chunk_bytes).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX).max(bytes);
            *chunk_bytes += capacity;
            Vec::with_capacity(capacity)
        });
        let place = Place { chunk: to_u32(chunks.len()), start: to_u32(last.len()) };
        parts.iter().for_each(|part| last.extend_from_slice(part));
        chunks.push(last);
        let is_it = |it: &Slot| it.hash == hash && change_at::<N>(chunks, it.place).0 == key;
        index.entry(spread(hash), is_it, |it| spread(it.hash)).insert(Slot { hash, place });
    }

    /// Returns all changes, from the first on.
    pub(crate) fn changes(&self) -> impl Iterator<Item = Change<'_, N>> {
        self.chunks.iter().flat_map(|chunk| {
            let changes = std::iter::successors(split_change(chunk), |it| split_change(it.1));
            changes.map(|(change, _)| change)
        })
    }
}

impl<const N: usize> Source for Buffer<N> {
    fn write(&self, space: Space, time_ms: u64, sink: &mut Sink<'_>) -> Result<(), StoreError> {
        let numbered = self.changes().enumerate();
        let mut sorted = Vec::with_capacity(self.index.len());
        sorted.extend(numbered.map(|(number, (key, value))| ((order_of(key), key, number), value)));
        sorted.sort_unstable_by_key(|(order, _)| *order);
        let of_one_key =
            sorted.chunk_by(|((a, one, _), _), ((b, other, _), _)| (a, one) == (b, other));
        for &((_, key, _), value) in of_one_key.filter_map(<[_]>::last) {
            space.with_key(key, |key| match value {
                Some(value) if has_expired(key, value, time_ms) => Ok(()),
                _ => sink(key, value),
            })?;
        }
        Ok(())
    }
}
