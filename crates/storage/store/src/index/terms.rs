//! The inverted index: finds the transactions that have a *term*, such as a wallet that they pay.
//!
//! Every payment has several terms, and an LSM entry for each would slow payments down. Terms are
//! therefore hashed into 4,096 buckets, and one entry holds a chunk of a bucket's occurrences, at
//! ten bytes each. A search reads the bucket of its term.
//!
//! # Invariants
//! - A search misses no transaction. It can return one whose term only has the same bucket and
//!   fingerprint, which are 44 bits together.
//! - The chunks of a bucket hold whole blocks and do not overlap. A flush writes them atomically
//!   with the height at which they end, and the terms of lower blocks are not recorded again.

use super::{Index, IndexEntry, IndexError, Keyspace, MemoryLayers, concat_key};

const BUCKET_BITS: u32 = 12;
/// Number of occurrences from which a chunk takes no further block.
const CHUNK_OCCURRENCES: usize = 256;
/// The encoded size of an occurrence: its fingerprint, its height in the chunk, and its position.
const OCCURRENCE_BYTES: usize = 4 + 2 + 4;

/// Bucket ‖ first height.
type ChunkKey = [u8; 2 + 8];

/// A term of one transaction.
#[derive(Clone, Copy)]
struct Occurrence {
    height: u64,
    position: u32,
    fingerprint: u32,
}

/// Returns the bucket and the fingerprint of a term.
fn split(term: u64) -> (u16, u32) {
    ((term >> (u64::BITS - BUCKET_BITS)) as u16, term as u32)
}

fn chunk_key(bucket: u16, height: u64) -> ChunkKey {
    concat_key([&bucket.to_be_bytes(), &height.to_be_bytes(), &[]])
}

fn decode_chunk<'a>(
    key: &[u8],
    value: &'a [u8],
) -> Option<impl DoubleEndedIterator<Item = Occurrence> + use<'a>> {
    let first = u64::from_be_bytes(*key.last_chunk()?);
    let (occurrences, []) = value.as_chunks::<OCCURRENCE_BYTES>() else { return None };
    Some(occurrences.iter().map(move |&[f0, f1, f2, f3, h0, h1, position @ ..]| Occurrence {
        height: first.saturating_add(u16::from_be_bytes([h0, h1]).into()),
        position: u32::from_be_bytes(position),
        fingerprint: u32::from_be_bytes([f0, f1, f2, f3]),
    }))
}

/// Removes the first chunk from the occurrences of a bucket, and encodes it.
fn take_chunk(bucket: u16, occurrences: &mut &[Occurrence]) -> Option<(ChunkKey, Vec<u8>)> {
    let first = occurrences.first()?.height;
    let mut value = Vec::new();
    for block in occurrences.chunk_by(|a, b| a.height == b.height) {
        let is_full = value.len() >= CHUNK_OCCURRENCES * OCCURRENCE_BYTES;
        let (Ok(height), false) = (u16::try_from(block.first()?.height - first), is_full) else {
            break;
        };
        for it in block {
            value.extend(it.fingerprint.to_be_bytes());
            value.extend(height.to_be_bytes());
            value.extend(it.position.to_be_bytes());
        }
    }
    *occurrences = occurrences.get(value.len() / OCCURRENCE_BYTES..)?;
    Some((chunk_key(bucket, first), value))
}

/// Returns the height of a chunk's last block, or `None` if the chunk is malformed.
pub(super) fn last_height(key: &[u8], value: &[u8]) -> Option<u64> {
    Some(decode_chunk(key, value)?.next_back()?.height)
}

/// The occurrences that have not been flushed, by bucket and in the order of the log.
#[derive(Default)]
pub(super) struct TermBuffer {
    buckets: Vec<Vec<Occurrence>>,
    len: usize,
}

impl TermBuffer {
    pub(super) fn bytes(&self) -> usize {
        self.len * size_of::<Occurrence>()
    }

    fn bucket_mut(&mut self, bucket: u16) -> Option<&mut Vec<Occurrence>> {
        self.buckets.resize_with(1 << BUCKET_BITS, Vec::new);
        self.buckets.get_mut(usize::from(bucket))
    }

    /// Inserts the occurrences of earlier blocks.
    pub(super) fn prepend(&mut self, earlier: &Self) {
        for (bucket, occurrences) in (0..).zip(&earlier.buckets) {
            if let Some(own) = self.bucket_mut(bucket) {
                own.splice(..0, occurrences.iter().copied());
            }
        }
        self.len += earlier.len;
    }

    /// Returns the keys and values of a run, in order.
    pub(super) fn entries(&self) -> impl Iterator<Item = (ChunkKey, Vec<u8>)> {
        (0..).zip(&self.buckets).flat_map(|(bucket, occurrences)| {
            let mut rest = occurrences.as_slice();
            std::iter::from_fn(move || take_chunk(bucket, &mut rest))
        })
    }
}

impl MemoryLayers {
    /// Buffers the terms among the entries of a block, unless they have been recorded before.
    pub(super) fn buffer_terms(&mut self, height: u64, entries: &[IndexEntry]) {
        if height < self.progress.terms_end {
            return;
        }
        let buffer = &mut self.buffer.terms;
        for entry in entries {
            let &IndexEntry::Term { term, position } = entry else { continue };
            let (bucket, fingerprint) = split(term);
            if let Some(occurrences) = buffer.bucket_mut(bucket) {
                occurrences.push(Occurrence { height, position, fingerprint });
            }
            buffer.len += 1;
            self.progress.terms_end = height.saturating_add(1);
        }
    }
}

/// The result of [`Index::search`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TermMatches {
    /// The first and the last height that were searched.
    pub heights: (u64, u64),
    /// The heights and positions of the transactions, in ascending order.
    pub locations: Vec<(u64, u32)>,
}

/// A search in progress. Its heights shrink whenever it has examined enough of one source.
struct Search {
    matches: TermMatches,
    is_descending: bool,
    examined_max: usize,
}

impl Search {
    /// Examines further occurrences of a source, and returns whether it needs more of them.
    fn examine(
        &mut self,
        mut occurrences: impl DoubleEndedIterator<Item = Occurrence>,
        fingerprint: u32,
        examined: &mut usize,
    ) -> bool {
        let TermMatches { heights: (from, to), locations } = &mut self.matches;
        let is_descending = self.is_descending;
        while let Some(it) =
            if is_descending { occurrences.next_back() } else { occurrences.next() }
        {
            if !(*from..=*to).contains(&it.height) {
                if (it.height < *from) == is_descending {
                    return false;
                }
                continue;
            }
            *examined += 1;
            if *examined >= self.examined_max {
                *(if is_descending { &mut *from } else { &mut *to }) = it.height;
            }
            locations.extend((it.fingerprint == fingerprint).then_some((it.height, it.position)));
        }
        true
    }
}

impl Index {
    /// Finds the transactions that have one of the `terms`, from the lowest of the inclusive
    /// `heights` on, or from the highest. It stops at the end of a block once it has examined about
    /// `examined_max` occurrences for a term. It may also return a few other transactions.
    pub fn search(
        &self,
        terms: &[u64],
        heights: (u64, u64),
        is_descending: bool,
        examined_max: usize,
    ) -> Result<TermMatches, IndexError> {
        let matches = TermMatches { heights, locations: Vec::new() };
        let mut search = Search { matches, is_descending, examined_max };
        for (bucket, fingerprint) in terms.iter().copied().map(split) {
            // Memory comes first, so that a concurrent flush cannot hide an occurrence.
            for buffer in self.memory.read().layers() {
                let all = buffer.terms.buckets.get(usize::from(bucket)).map_or(&[][..], |it| it);
                let (from, to) = search.matches.heights;
                let within = all.partition_point(|it| it.height < from)
                    ..all.partition_point(|it| it.height <= to);
                search.examine(
                    all.get(within).unwrap_or_default().iter().copied(),
                    fingerprint,
                    &mut 0,
                );
            }
            self.search_chunks(&mut search, bucket, fingerprint)?;
        }
        let TermMatches { heights, mut locations } = search.matches;
        locations.retain(|(height, _)| (heights.0..=heights.1).contains(height));
        locations.sort_unstable();
        locations.dedup();
        Ok(TermMatches { heights, locations })
    }

    fn search_chunks(
        &self,
        search: &mut Search,
        bucket: u16,
        fingerprint: u32,
    ) -> Result<(), IndexError> {
        let (from, to) = search.matches.heights;
        let mut first = chunk_key(bucket, from);
        if let Some(earlier) = self.range(Keyspace::Terms, chunk_key(bucket, 0)..=first).next_back()
        {
            first = earlier?.0;
        }
        let mut chunks = self.range(Keyspace::Terms, first..=chunk_key(bucket, to.max(from)));
        let mut examined = 0;
        while let Some(chunk) =
            if search.is_descending { chunks.next_back() } else { chunks.next() }
        {
            let (key, value) = chunk?;
            let occurrences =
                decode_chunk(&key, &value).ok_or_else(|| self.malformed(Keyspace::Terms))?;
            if !search.examine(occurrences, fingerprint, &mut examined) {
                break;
            }
        }
        Ok(())
    }
}
