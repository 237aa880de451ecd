//! Spilling to disk: keeps most user and wallet rows out of memory once there are many. It is
//! off unless [`Ledger::spill_to`](crate::Ledger::spill_to) is called.
//!
//! ```text
//! chunk 0        chunk 1        …   the last chunk
//! keys, backing  keys, backing      rows              ◀── new rows
//!     │              │
//!     └──▶ spill file: 4,096 fixed-size rows, each with a checksum     recent: row cache
//! ```
//! These rows are usually written once. They are read when their user pays, for checkpoints, and
//! when a neighbouring leaf is added to the state trees. A ledger with millions of accounts
//! therefore keeps only their keys in memory, and the rows in a temporary file that is private to
//! the process. After a restart they are recovered from checkpoints and the log like all other
//! rows, and most stay in the checkpoint files ([`lazy`]).
//!
//! # Invariants
//! - A read returns exactly what was written, or it panics. Nothing is executed on corrupted rows.
//! - The last chunk is always in memory.
//! - Whether a row is in memory never affects results.

pub mod lazy;

use crate::state::table::{LEAF_GROUP_MAX, Row, Rows};
use hashbrown::DefaultHashBuilder;
use kanjo_proof::chunked::{CHUNK_LEN, Chunked};
use kanjo_types::Hash;
use kanjo_types::invariant::guaranteed;
use lazy::LazyChunk;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::BuildHasher as _;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A partition with more chunks than this keeps only its last chunk in memory. That corresponds to
/// a table of about two million rows.
const CHUNKS_IN_MEMORY: usize = 8;
/// Size of a partition's row cache, in rows.
const ROW_CACHE_LEN: usize = 1 << 11;
/// Rows per read. Bulk payments to or from many accounts often follow the order in which the
/// accounts were created.
const BLOCK_ROWS: usize = 16;
/// Size of a partition's block cache, in blocks.
const BLOCK_CACHE_LEN: usize = 32;
/// Limit on the changed rows of a chunk that is backed by a checkpoint. Beyond it the chunk is
/// rewritten to the spill file, which is too expensive to do for each change.
const CHANGED_MAX: usize = 128;
/// Size of the checksum before each row, in bytes.
const CHECKSUM_BYTES: usize = 8;
/// Maximum size of a spilled row, including its checksum, in bytes.
const ROW_BYTES_MAX: usize = 160;

/// Private temporary storage for spilled rows. Its contents need not outlive the process.
pub trait Spill: Send + Sync {
    /// Allocates space for `bytes`, writes them and returns their offset.
    ///
    /// # Errors
    /// An I/O error, for example if the disk is full. The rows then stay in memory.
    fn put(&self, bytes: &[u8]) -> io::Result<u64>;

    /// Overwrites allocated bytes at offset `at`.
    ///
    /// # Errors
    /// An I/O error, after which the previous contents may be lost.
    fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()>;

    /// Fills `bytes` with the data at offset `at`.
    ///
    /// # Errors
    /// An I/O error.
    fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()>;

    /// Frees space that [`put`](Spill::put) allocated.
    fn free(&self, at: u64, bytes: usize);
}

/// The space of one chunk in the spill file. It is freed on drop.
struct Extent {
    spill: Arc<dyn Spill>,
    at: u64,
    bytes: usize,
}

impl Drop for Extent {
    fn drop(&mut self) {
        self.spill.free(self.at, self.bytes);
    }
}

/// The storage of a chunk that is not in memory.
enum Backing {
    Extent(Extent),
    Checkpoint(LazyChunk),
}

enum Chunk<R: Row> {
    InMemory(Vec<R>),
    OnDisk { keys: Vec<R::Key>, backing: Backing },
}

impl<R: Row> Chunk<R> {
    fn len(&self) -> usize {
        match self {
            Self::InMemory(rows) => rows.len(),
            Self::OnDisk { keys, .. } => keys.len(),
        }
    }
}

/// A direct-mapped cache of recently read rows, indexed by the low bits of their position.
type RowCache<R> = Vec<Mutex<Option<(usize, R)>>>;

/// Locks the cache entry that `number` maps to. Returns `None` if the cache is empty, as it is
/// while all rows are in memory.
fn lock_cache_entry<T>(number: usize, entries: &[Mutex<T>]) -> Option<MutexGuard<'_, T>> {
    let backing = entries.get(number.checked_rem(entries.len())?)?;
    Some(backing.lock().unwrap_or_else(PoisonError::into_inner))
}

/// A block of consecutive rows in their on-disk encoding.
struct Block {
    /// The block's index within the partition.
    number: usize,
    /// Boxed, so that the numbers of all cached blocks lie close together in memory.
    bytes: Box<[u8; BLOCK_ROWS * ROW_BYTES_MAX]>,
}

/// The rows of one partition, of which all but the last chunk may be on disk.
pub struct SpillableRows<R: Row> {
    chunks: Vec<Chunk<R>>,
    spill: Option<Arc<dyn Spill>>,
    /// In-memory overrides for rows of on-disk chunks: rows that are too large for their slot,
    /// could not be written, or are newer than the checkpoint.
    overrides: BTreeMap<usize, R>,
    recent: RowCache<R>,
    /// A direct-mapped cache of recently read blocks, indexed by the low bits of their number.
    blocks: Vec<Mutex<Option<Block>>>,
    /// The randomly seeded hasher for the checksums.
    hasher: DefaultHashBuilder,
}

impl<R: Row> Default for SpillableRows<R> {
    fn default() -> Self {
        Self {
            chunks: Vec::new(),
            spill: None,
            overrides: BTreeMap::new(),
            recent: Vec::new(),
            blocks: Vec::new(),
            hasher: DefaultHashBuilder::default(),
        }
    }
}

/// Keeps all rows in memory.
impl<R: Row> From<Chunked<R>> for SpillableRows<R> {
    fn from(rows: Chunked<R>) -> Self {
        let chunks = rows.into_chunks().into_iter().map(Chunk::InMemory).collect();
        Self { chunks, ..Self::default() }
    }
}

impl<R: Row> SpillableRows<R> {
    /// Enables spilling: from now on, rows move to `spill` when there are many.
    pub fn spill_to(&mut self, spill: &Arc<dyn Spill>) {
        self.spill = Some(Arc::clone(spill));
        self.spill_chunks();
    }

    /// Appends the on-disk encoding of a row: its checksum, its bytes and zero padding. If the row
    /// is too large, appends only zeros and returns `None`.
    fn append(&self, at: usize, row: &R, bytes: &mut Vec<u8>) -> Option<()> {
        let start = bytes.len();
        bytes.extend([0; CHECKSUM_BYTES]);
        let fits = row.serialize(bytes).is_ok() && bytes.len() <= start + R::SPILLED_BYTES;
        if !fits {
            bytes.truncate(start);
        }
        bytes.resize(start + R::SPILLED_BYTES, 0);
        if !fits {
            return None;
        }
        let (check, rest) = bytes.get_mut(start..)?.split_first_chunk_mut::<CHECKSUM_BYTES>()?;
        *check = self.checksum(at, rest);
        Some(())
    }

    /// Computes a row's checksum. It covers the position too, so a misplaced row is detected.
    fn checksum(&self, at: usize, bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
        self.hasher.hash_one((at, bytes)).to_le_bytes()
    }

    fn decode(&self, at: usize, bytes: &[u8]) -> R {
        let (check, mut rest) =
            bytes.split_first_chunk::<CHECKSUM_BYTES>().unwrap_or((&[0; CHECKSUM_BYTES], &[]));
        let row = (self.checksum(at, rest) == *check).then(|| R::deserialize(&mut rest).ok());
        #[allow(clippy::expect_used)] // Nothing may be executed on a corrupted row.
        row.flatten().expect("a spilled row is read back unchanged")
    }

    /// Decodes consecutive rows starting at position `first`, applying the overrides.
    fn decode_all(&self, first: usize, bytes: &[u8]) -> impl Iterator<Item = Cow<'_, R>> {
        let rows = (first..).zip(bytes.chunks(R::SPILLED_BYTES));
        rows.map(|(at, bytes)| match self.overrides.get(&at) {
            Some(row) => Cow::Borrowed(row),
            None => Cow::Owned(self.decode(at, bytes)),
        })
    }

    fn read(extent: &Extent, offset: usize, bytes: &mut [u8]) {
        let read = extent.spill.read(extent.at + offset as u64, bytes);
        assert!(read.is_ok(), "can't read rows from the spill file: {read:?}");
    }

    /// Spills all chunks but the last, if there are many.
    fn spill_chunks(&mut self) {
        if self.spill.is_none() || self.chunks.len() <= CHUNKS_IN_MEMORY {
            return;
        }
        self.init_caches();
        for number in 0..self.chunks.len() - 1 {
            // If the disk is full, the rows stay in memory. The next new chunk triggers a retry.
            if self.spill_chunk(number).is_err() {
                return;
            }
        }
    }

    fn spill_chunk(&mut self, number: usize) -> io::Result<()> {
        let (Some(spill), Some(Chunk::InMemory(rows))) = (&self.spill, self.chunks.get(number))
        else {
            return Ok(());
        };
        let mut bytes = Vec::with_capacity(rows.len() * R::SPILLED_BYTES);
        let mut overrides = Vec::new();
        for (at, row) in (number * CHUNK_LEN..).zip(rows) {
            if self.append(at, row, &mut bytes).is_none() {
                overrides.push((at, row.clone()));
            }
        }
        let keys = rows.iter().map(R::key).collect();
        let at = spill.put(&bytes)?;
        let backing = Backing::Extent(Extent { spill: Arc::clone(spill), at, bytes: bytes.len() });
        self.overrides.extend(overrides);
        if let Some(chunk) = self.chunks.get_mut(number) {
            *chunk = Chunk::OnDisk { keys, backing };
        }
        Ok(())
    }

    fn overrides_of(&self, chunk: usize) -> impl Iterator<Item = (&usize, &R)> {
        self.overrides.range(chunk * CHUNK_LEN..(chunk + 1) * CHUNK_LEN)
    }

    /// Moves a chunk with many changed rows from its checkpoint to the spill file.
    fn move_to_spill(&mut self, number: usize) {
        let Some(rows) = self.read_chunk(number).map(Cow::into_owned) else { return };
        self.overrides.retain(|at, _| at / CHUNK_LEN != number);
        if let Some(chunk) = self.chunks.get_mut(number) {
            *chunk = Chunk::InMemory(rows);
        }
        self.clear_caches();
        // If the disk is full, the rows stay in memory.
        let _ = self.spill_chunk(number);
    }

    fn init_caches(&mut self) {
        assert!(R::SPILLED_BYTES <= ROW_BYTES_MAX, "a spilled row fits in the read buffer");
        if self.recent.is_empty() {
            self.recent.resize_with(ROW_CACHE_LEN, Mutex::default);
            self.blocks.resize_with(BLOCK_CACHE_LEN, Mutex::default);
        }
    }

    fn clear_caches(&mut self) {
        self.recent.iter_mut().for_each(|recent| *recent = Mutex::default());
        self.blocks.iter_mut().for_each(|block| *block = Mutex::default());
    }

    /// Returns the row at position `at` if its chunk is in memory.
    pub(crate) fn in_memory(&self, at: usize) -> Option<&R> {
        match self.chunks.get(at / CHUNK_LEN)? {
            Chunk::InMemory(rows) => rows.get(at % CHUNK_LEN),
            Chunk::OnDisk { .. } => None,
        }
    }

    /// Returns `true` if any rows may be on disk.
    #[cfg(test)]
    fn has_spilled(&self) -> bool {
        !self.recent.is_empty()
    }

    fn recent(&self, at: usize) -> Option<MutexGuard<'_, Option<(usize, R)>>> {
        lock_cache_entry(at, &self.recent)
    }

    fn block(&self, number: usize) -> Option<MutexGuard<'_, Option<Block>>> {
        lock_cache_entry(number, &self.blocks)
    }

    fn row_of(&self, block: &Block, at: usize, backing: &Backing) -> R {
        match backing {
            Backing::Checkpoint(saved) => saved.row(&*block.bytes, at % BLOCK_ROWS),
            Backing::Extent(_) => {
                let start = at % BLOCK_ROWS * R::SPILLED_BYTES;
                let bytes = block.bytes.get(start..start + R::SPILLED_BYTES);
                self.decode(at, guaranteed(bytes, "a block holds BLOCK_ROWS rows"))
            }
        }
    }

    /// Returns a row from the block cache.
    fn row_from_cached_block(&self, at: usize, backing: &Backing) -> Option<R> {
        let cached = self.block(at / BLOCK_ROWS)?;
        let block = cached.as_ref().filter(|block| block.number == at / BLOCK_ROWS)?;
        Some(self.row_of(block, at, backing))
    }

    /// Reads a row from disk and caches its block.
    fn fetch(&self, at: usize, backing: &Backing) -> R {
        let (number, first) = (at / BLOCK_ROWS, at % BLOCK_ROWS);
        // Hold no lock during the read, and reuse the buffer of the block being evicted.
        let old = self.block(number).and_then(|mut cached| cached.take());
        let new = || Block { number, bytes: Box::new([0; BLOCK_ROWS * ROW_BYTES_MAX]) };
        let mut block = old.unwrap_or_else(new);
        block.number = number;
        let before = at % CHUNK_LEN - first;
        match backing {
            Backing::Checkpoint(saved) => {
                saved.read_block(&self.hasher, before / BLOCK_ROWS, &mut *block.bytes);
            }
            Backing::Extent(extent) => {
                let bytes = block.bytes.get_mut(..BLOCK_ROWS * R::SPILLED_BYTES);
                Self::read(
                    extent,
                    before * R::SPILLED_BYTES,
                    guaranteed(bytes, "a block holds BLOCK_ROWS rows"),
                );
            }
        }
        let row = self.row_of(&block, at, backing);
        if let Some(mut cached) = self.block(number) {
            *cached = Some(block);
        }
        row
    }

    fn row_on_disk(&self, at: usize, backing: &Backing) -> Cow<'_, R> {
        if let Some(row) = self.overrides.get(&at) {
            return Cow::Borrowed(row);
        }
        // Try the block cache first: it is small enough to stay in the CPU cache, and sequential
        // reads would otherwise evict everything else from `recent`.
        if let Some(row) = self.row_from_cached_block(at, backing) {
            return Cow::Owned(row);
        }
        let recent = self.recent(at);
        if let Some((of, row)) = recent.as_deref().and_then(Option::as_ref)
            && *of == at
        {
            return Cow::Owned(row.clone());
        }
        drop(recent);
        let row = self.fetch(at, backing);
        if let Some(mut recent) = self.recent(at) {
            *recent = Some((at, row.clone()));
        }
        Cow::Owned(row)
    }

    /// Returns the hashes of consecutive rows within one chunk.
    fn hashes_in_chunk(&self, at: Range<usize>) -> SmallVec<[Hash; LEAF_GROUP_MAX]> {
        let first = at.start % CHUNK_LEN;
        let (count, extent) = match self.chunks.get(at.start / CHUNK_LEN) {
            Some(Chunk::OnDisk { keys, backing: Backing::Extent(extent) }) => {
                (at.len().min(keys.len() - first), extent)
            }
            // On-disk chunks are always full, so all of these rows exist.
            Some(Chunk::OnDisk { backing, .. }) => {
                let row = |at| {
                    self.row_from_cached_block(at, backing)
                        .unwrap_or_else(|| self.fetch(at, backing))
                };
                let saved = |at| row(at).hash();
                return at
                    .map(|at| self.overrides.get(&at).map_or_else(|| saved(at), R::hash))
                    .collect();
            }
            Some(Chunk::InMemory(rows)) => {
                return rows.iter().skip(first).take(at.len()).map(R::hash).collect();
            }
            None => return SmallVec::new(),
        };
        let mut bytes = [0; LEAF_GROUP_MAX * ROW_BYTES_MAX];
        let bytes = guaranteed(
            bytes.get_mut(..count * R::SPILLED_BYTES),
            "a leaf group fits in the buffer",
        );
        Self::read(extent, first * R::SPILLED_BYTES, bytes);
        self.decode_all(at.start, bytes).map(|row| row.hash()).collect()
    }

    /// Returns all rows of a chunk.
    fn read_chunk(&self, number: usize) -> Option<Cow<'_, [R]>> {
        let extent = match self.chunks.get(number)? {
            Chunk::InMemory(rows) => return Some(Cow::Borrowed(rows)),
            Chunk::OnDisk { backing: Backing::Checkpoint(saved), .. } => {
                let mut rows: Vec<R> = saved.rows(&self.hasher);
                for (at, row) in self.overrides_of(number) {
                    rows.get_mut(at % CHUNK_LEN)?.clone_from(row);
                }
                return Some(Cow::Owned(rows));
            }
            Chunk::OnDisk { backing: Backing::Extent(extent), .. } => extent,
        };
        let mut bytes = vec![0; extent.bytes];
        Self::read(extent, 0, &mut bytes);
        Some(Cow::Owned(self.decode_all(number * CHUNK_LEN, &bytes).map(Cow::into_owned).collect()))
    }
}

impl<R: Row> Rows<R> for SpillableRows<R> {
    type RowRef<'a> = Cow<'a, R>;

    fn count(&self) -> usize {
        let last = self.chunks.last().map_or(0, Chunk::len);
        self.chunks.len().saturating_sub(1) * CHUNK_LEN + last
    }

    fn get(&self, at: usize) -> Option<Cow<'_, R>> {
        match self.chunks.get(at / CHUNK_LEN)? {
            Chunk::InMemory(rows) => rows.get(at % CHUNK_LEN).map(Cow::Borrowed),
            Chunk::OnDisk { keys, backing } => {
                (at % CHUNK_LEN < keys.len()).then(|| self.row_on_disk(at, backing))
            }
        }
    }

    fn key(&self, at: usize) -> Option<R::Key> {
        match self.chunks.get(at / CHUNK_LEN)? {
            Chunk::InMemory(rows) => rows.get(at % CHUNK_LEN).map(R::key),
            Chunk::OnDisk { keys, .. } => keys.get(at % CHUNK_LEN).copied(),
        }
    }

    fn hashes(&self, at: Range<usize>) -> SmallVec<[Hash; LEAF_GROUP_MAX]> {
        // Split the range at the chunk boundary: the rows of one chunk are read together.
        let end = at.start.next_multiple_of(CHUNK_LEN).max(at.start + 1).min(at.end);
        let parts = [at.start..end, end..at.end];
        parts.into_iter().flat_map(|part| self.hashes_in_chunk(part)).collect()
    }

    fn replace(&mut self, at: usize, row: R) -> Option<R> {
        if let Chunk::InMemory(rows) = self.chunks.get_mut(at / CHUNK_LEN)? {
            return rows.get_mut(at % CHUNK_LEN).map(|backing| std::mem::replace(backing, row));
        }
        let old = self.get(at)?.into_owned();
        if let Some(mut recent) = self.recent(at) {
            *recent = None;
        }
        if let Some(mut block) = self.block(at / BLOCK_ROWS) {
            *block = None;
        }
        let Chunk::OnDisk { backing: Backing::Extent(extent), .. } =
            self.chunks.get(at / CHUNK_LEN)?
        else {
            self.overrides.insert(at, row);
            if self.overrides_of(at / CHUNK_LEN).count() > CHANGED_MAX {
                self.move_to_spill(at / CHUNK_LEN);
            }
            return Some(old);
        };
        let mut bytes = Vec::with_capacity(R::SPILLED_BYTES);
        let encoded = self.append(at, &row, &mut bytes);
        let offset = (at % CHUNK_LEN * R::SPILLED_BYTES) as u64;
        let written = encoded.map(|()| extent.spill.write(extent.at + offset, &bytes));
        match written {
            Some(Ok(())) => drop(self.overrides.remove(&at)),
            _ => drop(self.overrides.insert(at, row)),
        }
        Some(old)
    }

    fn push(&mut self, row: R) {
        match self.chunks.last_mut() {
            Some(Chunk::InMemory(last)) if last.len() < CHUNK_LEN => last.push(row),
            // Most tables are small, so the first chunk grows on demand.
            None => self.chunks.push(Chunk::InMemory(vec![row])),
            Some(_) => {
                let mut chunk = Vec::with_capacity(CHUNK_LEN);
                chunk.push(row);
                self.chunks.push(Chunk::InMemory(chunk));
                self.spill_chunks();
            }
        }
    }

    fn pop(&mut self) -> Option<R> {
        let Some(Chunk::InMemory(last)) = self.chunks.last_mut() else { return None };
        let row = last.pop();
        if last.is_empty() {
            self.chunks.pop();
            // Load the new last chunk back into memory.
            if let Some(number) = self.chunks.len().checked_sub(1)
                && let Some(Cow::Owned(rows)) = self.read_chunk(number)
                && let Some(chunk) = self.chunks.get_mut(number)
            {
                *chunk = Chunk::InMemory(rows);
                drop(self.overrides.split_off(&(number * CHUNK_LEN)));
                self.clear_caches();
            }
        }
        row
    }

    fn chunks(&self) -> impl Iterator<Item = Cow<'_, [R]>> {
        (0..self.chunks.len()).filter_map(|number| self.read_chunk(number))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::state::rows::{PackedLocation, UserRow};
    use kanjo_types::signature::KeyHint;
    use kanjo_types::{Access, Hash, PublicKey, UserId};
    use std::sync::atomic::{AtomicBool, Ordering};

    /// An in-memory spill file whose writes can be made to fail.
    #[derive(Default)]
    pub struct MemorySpill {
        all: Mutex<Vec<u8>>,
        free: Mutex<Vec<u64>>,
        fails: AtomicBool,
    }

    impl Spill for MemorySpill {
        fn put(&self, bytes: &[u8]) -> io::Result<u64> {
            let free = self.free.lock().unwrap().pop();
            let at = free.unwrap_or(self.all.lock().unwrap().len() as u64);
            self.write(at, bytes).map(|()| at)
        }

        fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
            if self.fails.load(Ordering::Relaxed) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let (at, mut all) = (at as usize, self.all.lock().unwrap());
            let end = all.len().max(at + bytes.len());
            all.resize(end, 0);
            all[at..at + bytes.len()].copy_from_slice(bytes);
            Ok(())
        }

        fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()> {
            bytes.copy_from_slice(&self.all.lock().unwrap()[at as usize..][..bytes.len()]);
            Ok(())
        }

        fn free(&self, at: u64, _: usize) {
            self.free.lock().unwrap().push(at);
        }
    }

    fn hint(byte: u8) -> KeyHint {
        borsh::from_slice(&[byte; 32]).unwrap()
    }

    /// Returns a user row. Every hundredth has too many keys to fit in a spilled row.
    pub fn row(number: usize) -> UserRow {
        let key = |last: u8| {
            let mut key = [number as u8; 32];
            key[30] = (number >> 8) as u8;
            key[31] = last;
            PublicKey::Ed25519(key)
        };
        let access = match number.is_multiple_of(100) {
            true => Access::Shared { threshold: 1, keys: vec![key(1), key(2)] },
            false => Access::Single(key(1)),
        };
        let mut id = [0; 16];
        id[..8].copy_from_slice(&number.to_be_bytes());
        UserRow {
            id: UserId(id),
            access,
            hint: hint(number as u8),
            sponsor: UserId([7; 16]),
            version: number as u64,
            hash: Hash([number as u8; 32]),
            at: PackedLocation::default(),
        }
    }

    fn filled(count: usize, spill: &Arc<dyn Spill>) -> (SpillableRows<UserRow>, Vec<UserRow>) {
        let mut rows = SpillableRows::default();
        rows.spill_to(spill);
        let all: Vec<UserRow> = (0..count).map(row).collect();
        all.iter().for_each(|row| rows.push(row.clone()));
        (rows, all)
    }

    pub fn check(rows: &SpillableRows<UserRow>, all: &[UserRow]) {
        assert_eq!(rows.count(), all.len());
        for at in (7..all.len() + 8).step_by(8) {
            let hashes = all.iter().skip(at).take(8).map(Row::hash);
            assert!(rows.hashes(at..at + 8).into_iter().eq(hashes));
        }
        assert!(rows.chunks().flat_map(Cow::into_owned).eq(all.iter().cloned()));
        for at in (0..all.len()).step_by(97).chain([all.len()]).chain(0..3) {
            // Hints always compare equal, so compare the encoded bytes.
            let bytes = |row: &UserRow| borsh::to_vec(row).unwrap();
            assert_eq!(rows.get(at).as_deref().map(bytes), all.get(at).map(bytes));
            assert_eq!(rows.key(at), all.get(at).map(Row::key));
        }
    }

    const COUNT: usize = CHUNKS_IN_MEMORY * CHUNK_LEN + 3;

    #[test]
    fn spilling_does_not_change_rows() {
        let spill: Arc<dyn Spill> = Arc::new(MemorySpill::default());
        let (rows, all) = filled(COUNT - 3, &spill);
        assert!(!rows.has_spilled());
        check(&rows, &all);
        let (mut rows, mut all) = filled(COUNT, &spill);
        assert!(rows.has_spilled());
        check(&rows, &all);
        // One row grows, one shrinks, and one keeps its size.
        for (at, number) in [(50, 400), (100, 401), (5_000, 403), (COUNT - 1, 404)] {
            let new = UserRow { id: all[at].id, ..row(number) };
            assert_eq!(rows.get(at).as_deref(), Some(&all[at]));
            assert_eq!(rows.replace(at, new.clone()), Some(std::mem::replace(&mut all[at], new)));
            assert!((at - 1..=at + 1).all(|at| rows.get(at).as_deref() == all.get(at)));
        }
        check(&rows, &all);
        // Pop across a chunk boundary, then push again.
        for _ in 0..CHUNK_LEN + 10 {
            assert_eq!(rows.pop(), all.pop());
        }
        check(&rows, &all);
        for number in all.len()..COUNT + CHUNK_LEN {
            rows.push(row(number));
            all.push(row(number));
        }
        check(&rows, &all);
    }

    #[test]
    fn rows_stay_in_memory_while_the_disk_is_full() {
        let bytes = Arc::new(MemorySpill::default());
        let spill: Arc<dyn Spill> = Arc::clone(&bytes) as _;
        bytes.fails.store(true, Ordering::Relaxed);
        let (mut rows, mut all) = filled(COUNT, &spill);
        check(&rows, &all);
        assert!(bytes.all.lock().unwrap().is_empty());
        bytes.fails.store(false, Ordering::Relaxed);
        rows.spill_to(&spill);
        assert!(!bytes.all.lock().unwrap().is_empty());
        bytes.fails.store(true, Ordering::Relaxed);
        let new = UserRow { id: all[1].id, ..row(9) };
        assert_eq!(rows.replace(1, new.clone()), Some(std::mem::replace(&mut all[1], new)));
        check(&rows, &all);
    }

    /// Reads a row after `change` has corrupted the spill file.
    fn read_after(change: impl FnOnce(&mut Vec<u8>)) {
        let bytes = Arc::new(MemorySpill::default());
        let spill: Arc<dyn Spill> = Arc::clone(&bytes) as _;
        let (rows, _) = filled(COUNT, &spill);
        change(&mut bytes.all.lock().unwrap());
        rows.get(1);
    }

    #[test]
    #[should_panic(expected = "read back unchanged")]
    fn corrupted_row_panics() {
        read_after(|bytes| bytes[UserRow::SPILLED_BYTES + 60] ^= 1);
    }

    #[test]
    #[should_panic(expected = "read back unchanged")]
    fn misplaced_row_panics() {
        let row = UserRow::SPILLED_BYTES;
        read_after(|bytes| bytes.copy_within(row..3 * row, 0));
    }
}
