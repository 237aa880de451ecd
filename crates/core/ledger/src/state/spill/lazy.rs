//! Lazy loading: rows that stay in the checkpoint file after startup and are read on demand.
//!
//! The users and wallets of a large ledger take gigabytes. Startup reads them once, to collect
//! their keys and to check the file's integrity. Keeping the decoded rows and writing them to the
//! spill file would be the slowest part of startup.
//!
//! # Invariants
//! - The file is never written. Changed rows stay in memory until their chunk moves to the spill
//!   file.
//! - A later read returns exactly what the file held at startup, or it panics.

use super::{BLOCK_ROWS, Backing, CHUNKS_IN_MEMORY, Chunk, ROW_BYTES_MAX, SpillableRows};
use crate::state::table::Row;
use borsh::BorshDeserialize as _;
use hashbrown::DefaultHashBuilder;
use kanjo_proof::chunked::CHUNK_LEN;
use kanjo_types::invariant::guaranteed;
use std::hash::BuildHasher as _;
use std::io::{self, Read};
use std::sync::Arc;

/// A checkpoint file that does not change while this handle exists.
pub trait RowFile: Send + Sync {
    /// Fills `bytes` with the data at offset `at`.
    ///
    /// # Errors
    /// An I/O error.
    fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()>;
}

/// Minimum size of a read, in bytes. It is small enough to stay in the CPU cache.
const READ_BYTES: usize = 256 << 10;

/// A buffered reader over a [`RowFile`] that tracks its offset and can peek ahead. It is not
/// generic, so the code that decodes millions of rows is compiled, fully optimized, in this crate.
pub struct RowReader<'a> {
    source: &'a mut dyn Read,
    /// The data read from offset `at` onwards, of which `consumed` bytes have been consumed.
    buffer: Vec<u8>,
    at: u64,
    consumed: usize,
}

impl<'a> RowReader<'a> {
    /// Creates a reader. `at` is the file offset of the next byte of `source`.
    pub fn new(source: &'a mut dyn Read, at: u64) -> Self {
        Self { source, buffer: Vec::new(), at, consumed: 0 }
    }

    /// Returns the next `count` bytes without consuming them, or fewer at the end of the file.
    ///
    /// # Errors
    /// An I/O error from the source.
    #[inline]
    pub fn peek(&mut self, count: usize) -> io::Result<&[u8]> {
        if self.buffer.len() - self.consumed < count {
            self.fill(count.max(READ_BYTES))?;
        }
        let rest = self.buffer.get(self.consumed..).unwrap_or_default();
        Ok(rest.get(..count).unwrap_or(rest))
    }

    #[cold]
    fn fill(&mut self, count: usize) -> io::Result<()> {
        self.buffer.drain(..self.consumed);
        self.at += std::mem::take(&mut self.consumed) as u64;
        let missing = count - self.buffer.len();
        self.source.take(missing as u64).read_to_end(&mut self.buffer).map(drop)
    }
}

impl Read for RowReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.peek(out.len())?.read(out)?;
        self.consumed += count;
        Ok(count)
    }

    #[inline]
    fn read_exact(&mut self, out: &mut [u8]) -> io::Result<()> {
        self.peek(out.len())?.read_exact(out)?;
        self.consumed += out.len();
        Ok(())
    }
}

/// A full chunk of fixed-size rows stored contiguously in a checkpoint file.
pub(super) struct LazyChunk {
    file: Arc<dyn RowFile>,
    at: u64,
    row_bytes: usize,
    /// One checksum per block of rows.
    checksums: Vec<u64>,
}

impl LazyChunk {
    /// Indexes the rows in `bytes`, which are at file offset `at`, and returns their keys. Returns
    /// `None` unless they form a full chunk of rows of `row_bytes` each.
    fn find<R: Row>(
        hasher: &DefaultHashBuilder,
        bytes: &[u8],
        row_bytes: usize,
        at: u64,
        file: &Arc<dyn RowFile>,
    ) -> Option<(Vec<R::Key>, Self)> {
        let key = |mut bytes: &[u8]| {
            let row = R::deserialize(&mut bytes).ok()?;
            bytes.is_empty().then(|| row.key())
        };
        let keys: Vec<_> = bytes.chunks(row_bytes).map(key).collect::<Option<_>>()?;
        let checksums = bytes.chunks(BLOCK_ROWS * row_bytes).map(|block| hasher.hash_one(block));
        let checksums = checksums.collect();
        (bytes.len() == CHUNK_LEN * row_bytes)
            .then(|| (keys, Self { file: Arc::clone(file), at, row_bytes, checksums }))
    }

    /// Fills `bytes` with blocks, starting at block `first`, and verifies their checksums.
    fn read(&self, hasher: &DefaultHashBuilder, first: usize, bytes: &mut [u8]) {
        let block_bytes = BLOCK_ROWS * self.row_bytes;
        let read = self.file.read(self.at + (first * block_bytes) as u64, bytes);
        assert!(read.is_ok(), "can't read rows from the checkpoint: {read:?}");
        let found = bytes.chunks(block_bytes).map(|block| hasher.hash_one(block));
        let same =
            found.eq(self.checksums.iter().skip(first).take(bytes.len() / block_bytes).copied());
        assert!(same, "rows in the checkpoint are unchanged since startup");
    }

    /// Reads one block into the start of `bytes`.
    pub(super) fn read_block(&self, hasher: &DefaultHashBuilder, number: usize, bytes: &mut [u8]) {
        let bytes = bytes.get_mut(..BLOCK_ROWS * self.row_bytes);
        self.read(hasher, number, guaranteed(bytes, "a block holds BLOCK_ROWS rows"));
    }

    /// Decodes one row of a block that was read.
    pub(super) fn row<R: Row>(&self, block: &[u8], number: usize) -> R {
        let row = block.chunks(self.row_bytes).nth(number).map(|mut row| R::deserialize(&mut row));
        #[allow(clippy::expect_used)] // The row was decoded at startup, and its block is unchanged.
        row.and_then(Result::ok).expect("a row in a checkpoint can be decoded")
    }

    /// Reads all rows of the chunk.
    pub(super) fn rows<R: Row>(&self, hasher: &DefaultHashBuilder) -> Vec<R> {
        let mut bytes = vec![0; CHUNK_LEN * self.row_bytes];
        self.read(hasher, 0, &mut bytes);
        (0..CHUNK_LEN).map(|number| self.row(&bytes, number)).collect()
    }
}

impl<R: Row> SpillableRows<R> {
    /// Reads a list of rows from a checkpoint. If there are many and `file` is given, most stay in
    /// it.
    ///
    /// # Errors
    /// An I/O error from `source`, or an error if the bytes are not a valid list of rows.
    pub fn from_checkpoint(
        source: &mut RowReader<'_>,
        file: Option<&Arc<dyn RowFile>>,
    ) -> io::Result<Self> {
        let count = u32::deserialize_reader(source)? as usize;
        let mut rows = Self::default();
        let file = file.filter(|_| count.div_ceil(CHUNK_LEN) > CHUNKS_IN_MEMORY);
        if file.is_some() {
            rows.init_caches();
        }
        for first in (0..count).step_by(CHUNK_LEN) {
            let length = CHUNK_LEN.min(count - first);
            let found = match file {
                Some(file) if first + length < count => rows.try_lazy_chunk(source, file)?,
                _ => None,
            };
            let chunk = match found {
                Some(chunk) => chunk,
                None => {
                    let rows = (0..length).map(|_| R::deserialize_reader(source));
                    Chunk::InMemory(rows.collect::<io::Result<_>>()?)
                }
            };
            rows.chunks.push(chunk);
        }
        Ok(rows)
    }

    /// Consumes the next full chunk if it can stay in the file. Otherwise consumes nothing and
    /// returns `None`.
    fn try_lazy_chunk(
        &self,
        source: &mut RowReader<'_>,
        file: &Arc<dyn RowFile>,
    ) -> io::Result<Option<Chunk<R>>> {
        let at = source.at + source.consumed as u64;
        let first = source.peek(ROW_BYTES_MAX)?;
        let mut rest = first;
        let Ok(row_bytes @ 1..) = R::deserialize(&mut rest).map(|_| first.len() - rest.len())
        else {
            return Ok(None);
        };
        let bytes = source.peek(CHUNK_LEN * row_bytes)?;
        let found = LazyChunk::find::<R>(&self.hasher, bytes, row_bytes, at, file);
        let Some((keys, saved)) = found else { return Ok(None) };
        source.consumed += CHUNK_LEN * row_bytes;
        Ok(Some(Chunk::OnDisk { keys, backing: Backing::Checkpoint(saved) }))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{MemorySpill, check, row};
    use super::*;
    use crate::state::rows::UserRow;
    use crate::state::spill::{CHANGED_MAX, Spill};
    use crate::state::table::Rows as _;
    use kanjo_types::{Access, PublicKey};
    use std::sync::Mutex;

    struct File(Mutex<Vec<u8>>);

    impl RowFile for File {
        fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()> {
            bytes.copy_from_slice(&self.0.lock().unwrap()[at as usize..][..bytes.len()]);
            Ok(())
        }
    }

    const COUNT: usize = (CHUNKS_IN_MEMORY + 2) * CHUNK_LEN + 5;
    /// The file contents before and after the rows.
    const BEFORE: &[u8] = b"before";
    const AFTER: &[u8] = b"after";

    /// Returns rows of equal size, except for a few in the second chunk.
    fn rows() -> Vec<UserRow> {
        let plain =
            |number| UserRow { access: Access::Single(PublicKey::Ed25519([7; 32])), ..row(number) };
        let is_odd = |number: usize| number / CHUNK_LEN == 1 && number.is_multiple_of(1_000);
        (0..COUNT).map(|number| if is_odd(number) { row(number) } else { plain(number) }).collect()
    }

    fn saved(all: &[UserRow]) -> (SpillableRows<UserRow>, Arc<File>) {
        let bytes = [BEFORE, &borsh::to_vec(all).unwrap(), AFTER].concat();
        let file = Arc::new(File(Mutex::new(bytes.clone())));
        let mut source = &bytes[BEFORE.len()..];
        let mut source = RowReader::new(&mut source, BEFORE.len() as u64);
        let rows =
            SpillableRows::from_checkpoint(&mut source, Some(&(Arc::clone(&file) as _))).unwrap();
        let mut rest = Vec::new();
        source.read_to_end(&mut rest).unwrap();
        assert_eq!(rest, AFTER);
        (rows, file)
    }

    fn lazy_chunks(rows: &SpillableRows<UserRow>) -> usize {
        let stays = |chunk: &&Chunk<_>| {
            matches!(chunk, Chunk::OnDisk { backing: Backing::Checkpoint(_), .. })
        };
        rows.chunks.iter().filter(stays).count()
    }

    #[test]
    fn lazy_rows_match_and_changes_leave_the_file_untouched() {
        let all = rows();
        let (few, _) = saved(&all[..CHUNKS_IN_MEMORY * CHUNK_LEN]);
        assert_eq!((lazy_chunks(&few), few.has_spilled()), (0, false));
        check(&few, &all[..CHUNKS_IN_MEMORY * CHUNK_LEN]);
        for has_spill in [true, false] {
            let mut all = all.clone();
            let (mut rows, file) = saved(&all);
            // All chunks stay in the file except the one with mixed row sizes and the last one.
            assert_eq!((lazy_chunks(&rows), rows.has_spilled()), (CHUNKS_IN_MEMORY + 1, true));
            check(&rows, &all);
            let before = file.0.lock().unwrap().clone();
            let spill: Arc<dyn Spill> = Arc::new(MemorySpill::default());
            if has_spill {
                rows.spill_to(&spill);
            }
            check(&rows, &all);
            // Change a few rows in several chunks, and enough in one chunk to move it out of the
            // file.
            let few = [50, 51, 50, CHUNK_LEN + 1, COUNT - 100];
            let many = 5 * CHUNK_LEN..5 * CHUNK_LEN + CHANGED_MAX + 3;
            for (at, number) in few.into_iter().chain(many).zip(400..) {
                let new = UserRow { id: all[at].id, ..row(number) };
                assert_eq!(rows.get(at).as_deref(), Some(&all[at]));
                assert_eq!(
                    rows.replace(at, new.clone()),
                    Some(std::mem::replace(&mut all[at], new))
                );
                assert_eq!(rows.get(at).as_deref(), Some(&all[at]));
            }
            assert_eq!(lazy_chunks(&rows), CHUNKS_IN_MEMORY);
            check(&rows, &all);
            // Pop across a chunk boundary, then push again.
            for _ in 0..CHUNK_LEN + 10 {
                assert_eq!(rows.pop(), all.pop());
            }
            for number in all.len()..COUNT + CHUNK_LEN {
                rows.push(row(number));
                all.push(row(number));
            }
            check(&rows, &all);
            assert_eq!(*file.0.lock().unwrap(), before);
        }
    }

    #[test]
    fn all_rows_are_loaded_into_memory_without_a_file() {
        let all = rows();
        let bytes = borsh::to_vec(&all).unwrap();
        let mut source = &bytes[..];
        let rows =
            SpillableRows::from_checkpoint(&mut RowReader::new(&mut source, 0), None).unwrap();
        assert_eq!((lazy_chunks(&rows), rows.has_spilled()), (0, false));
        check(&rows, &all);
    }

    #[test]
    #[should_panic(expected = "unchanged since startup")]
    fn corrupted_checkpoint_panics() {
        let (rows, file) = saved(&rows());
        file.0.lock().unwrap()[1_000] ^= 1;
        rows.get(1);
    }

    #[test]
    fn truncated_list_is_rejected() {
        let bytes = borsh::to_vec(&rows()).unwrap();
        let file: Arc<dyn RowFile> = Arc::new(File(Mutex::default()));
        for length in [0, 3, 4, 100, 1_000, 700_000, bytes.len() - 1] {
            let mut source = &bytes[..length];
            let mut source = RowReader::new(&mut source, 0);
            assert!(SpillableRows::<UserRow>::from_checkpoint(&mut source, Some(&file)).is_err());
        }
    }
}
