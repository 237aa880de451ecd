//! Chunked vector: a list that grows without moving its items.
//!
//! A `Vec` of a million rows grows by copying all of them, which stalls the current block, and can
//! hold twice the memory that it needs. This list leaves full chunks in place and allocates a new
//! one.

use borsh::io::{self, Read, Write};
use borsh::{BorshDeserialize, BorshSerialize};

/// Number of items in a full chunk.
const CHUNK_LEN: usize = 1 << 12;

/// A list stored in chunks of 4,096 items. All chunks except the last are full.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunked<T> {
    chunks: Vec<Vec<T>>,
}

impl<T> Default for Chunked<T> {
    fn default() -> Self {
        Self { chunks: Vec::new() }
    }
}

impl<T> Chunked<T> {
    /// Returns the number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        let last = self.chunks.last().map_or(0, Vec::len);
        self.chunks.len().saturating_sub(1) * CHUNK_LEN + last
    }

    /// Returns `true` if the list has no items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Returns the item at a zero-based index.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<&T> {
        self.chunks.get(index / CHUNK_LEN)?.get(index % CHUNK_LEN)
    }

    /// Returns a mutable reference to the item at a zero-based index.
    pub fn get_mut(&mut self, index: usize) -> Option<&mut T> {
        self.chunks.get_mut(index / CHUNK_LEN)?.get_mut(index % CHUNK_LEN)
    }

    /// Appends an item.
    pub fn push(&mut self, item: T) {
        match self.chunks.last_mut() {
            Some(last) if last.len() < CHUNK_LEN => last.push(item),
            // Most lists are short, so the first chunk is not preallocated.
            None => self.chunks.push(vec![item]),
            Some(_) => {
                let mut chunk = Vec::with_capacity(CHUNK_LEN);
                chunk.push(item);
                self.chunks.push(chunk);
            }
        }
    }

    /// Removes and returns the last item.
    pub fn pop(&mut self) -> Option<T> {
        let last = self.chunks.last_mut()?;
        let item = last.pop();
        if last.is_empty() {
            self.chunks.pop();
        }
        item
    }

    /// Iterates over all items.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flatten()
    }

    /// Iterates over the chunks. All except the last have 4,096 items.
    pub fn chunks(&self) -> impl Iterator<Item = &[T]> {
        self.chunks.iter().map(Vec::as_slice)
    }

    /// Returns the number of bytes allocated for items.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.capacity() * size_of::<T>()).sum()
    }
}

/// Uses the same encoding as `Vec`.
impl<T: BorshSerialize> BorshSerialize for Chunked<T> {
    fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
        let count = u32::try_from(self.len()).map_err(|_| io::ErrorKind::InvalidData)?;
        count.serialize(writer)?;
        self.iter().try_for_each(|item| item.serialize(writer))
    }
}

impl<T: BorshDeserialize> BorshDeserialize for Chunked<T> {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        let count = u32::deserialize_reader(reader)?;
        (0..count).map(|_| T::deserialize_reader(reader)).collect()
    }
}

impl<T> Extend<T> for Chunked<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        items.into_iter().for_each(|item| self.push(item));
    }
}

impl<T> FromIterator<T> for Chunked<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut list = Self::default();
        list.extend(items);
        list
    }
}

impl<'a, T> IntoIterator for &'a Chunked<T> {
    type Item = &'a T;
    type IntoIter = std::iter::Flatten<std::slice::Iter<'a, Vec<T>>>;

    fn into_iter(self) -> Self::IntoIter {
        self.chunks.iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_matches_vec() {
        for count in [0, 1, CHUNK_LEN, CHUNK_LEN + 1] {
            let plain: Vec<u16> = (0..count).map(|item| item as u16).collect();
            let list: Chunked<u16> = plain.iter().copied().collect();
            let bytes = borsh::to_vec(&list).unwrap();
            assert_eq!(bytes, borsh::to_vec(&plain).unwrap());
            assert_eq!(borsh::from_slice::<Chunked<u16>>(&bytes).unwrap(), list);
        }
    }

    #[test]
    fn push_get_and_pop_work_across_chunk_boundaries() {
        let mut list = Chunked::default();
        assert_eq!((list.is_empty(), list.len(), list.get(0)), (true, 0, None));
        for count in 1..=3 * CHUNK_LEN + 1 {
            list.push(count);
            assert_eq!(list.len(), count);
            assert_eq!((list.get(count - 1), list.get(count)), (Some(&count), None));
        }
        assert!(list.iter().copied().eq(1..=3 * CHUNK_LEN + 1));
        assert_eq!(
            list.chunks().map(<[_]>::len).collect::<Vec<_>>(),
            [CHUNK_LEN, CHUNK_LEN, CHUNK_LEN, 1]
        );
        if let Some(item) = list.get_mut(CHUNK_LEN) {
            *item = 0;
        }
        assert_eq!(list.get(CHUNK_LEN), Some(&0));
        for count in (0..=3 * CHUNK_LEN).rev() {
            assert!(list.pop().is_some());
            assert_eq!((list.len(), list.get(count)), (count, None));
        }
        assert_eq!((list.pop(), list.is_empty()), (None, true));
    }
}
