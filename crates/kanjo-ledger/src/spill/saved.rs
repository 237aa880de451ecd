//! Rows that stay where a start finds them: in a checkpoint.
//!
//! Users and wallets of a large ledger are gigabytes there. They are read once, for their keys and
//! to see that the file is whole. To decode all, keep them, and write them to a file of this
//! process took longer than anything else in a start.
//!
//! # Invariants
//! - Nothing writes to the file: changed rows are in memory, until their piece is taken out of it.
//! - What is read later is what was there at the start, or the reader panics.

use super::{BLOCK_ROWS, PIECES_IN_MEMORY, Piece, Place, ROW_BYTES_MAX, Spilled};
use crate::table::Row;
use borsh::BorshDeserialize as _;
use hashbrown::DefaultHashBuilder;
use kanjo_proof::chunked::PIECE;
use std::hash::BuildHasher as _;
use std::io::{self, Read};
use std::sync::Arc;

/// A file that holds rows and does not change as long as this is held.
pub trait Saved: Send + Sync {
    /// Fills `bytes` with what stands from `at` on.
    ///
    /// # Errors
    /// Of the file.
    fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()>;
}

/// Bytes that are read at a time, at least: they stay in the processor's caches.
const READ_BYTES: usize = 256 << 10;

/// Reads from a [`Saved`] file, knows where it is, and can look ahead. It is not generic, so what
/// decodes millions of rows from it is compiled in this crate, with all optimisations.
pub struct Reading<'a> {
    source: &'a mut dyn Read,
    /// What was read from `at` on, and how much of it is taken.
    buffer: Vec<u8>,
    at: u64,
    taken: usize,
}

impl<'a> Reading<'a> {
    /// The next byte of `source` stands at `at`.
    pub fn new(source: &'a mut dyn Read, at: u64) -> Self {
        Self { source, buffer: Vec::new(), at, taken: 0 }
    }

    /// The next `count` bytes, which are not taken; fewer at the end.
    ///
    /// # Errors
    /// Of the source.
    #[inline]
    pub fn ahead(&mut self, count: usize) -> io::Result<&[u8]> {
        if self.buffer.len() - self.taken < count {
            self.fill(count.max(READ_BYTES))?;
        }
        let rest = self.buffer.get(self.taken..).unwrap_or_default();
        Ok(rest.get(..count).unwrap_or(rest))
    }

    #[cold]
    fn fill(&mut self, count: usize) -> io::Result<()> {
        self.buffer.drain(..self.taken);
        self.at += std::mem::take(&mut self.taken) as u64;
        let missing = count - self.buffer.len();
        self.source.take(missing as u64).read_to_end(&mut self.buffer).map(drop)
    }
}

impl Read for Reading<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.ahead(out.len())?.read(out)?;
        self.taken += count;
        Ok(count)
    }

    #[inline]
    fn read_exact(&mut self, out: &mut [u8]) -> io::Result<()> {
        self.ahead(out.len())?.read_exact(out)?;
        self.taken += out.len();
        Ok(())
    }
}

/// The rows of a full piece, side by side and of one length.
pub(super) struct SavedPiece {
    file: Arc<dyn Saved>,
    at: u64,
    row_bytes: usize,
    /// One for each block of rows.
    checks: Vec<u64>,
}

impl SavedPiece {
    /// Finds the rows in `bytes`, which stand at `at`, and their keys; nothing when they are not of
    /// one length.
    fn find<R: Row>(
        hasher: &DefaultHashBuilder,
        bytes: &[u8],
        row_bytes: usize,
        at: u64,
        file: &Arc<dyn Saved>,
    ) -> Option<(Vec<R::Key>, Self)> {
        let key = |mut bytes: &[u8]| {
            let row = R::deserialize(&mut bytes).ok()?;
            bytes.is_empty().then(|| row.key())
        };
        let keys: Vec<_> = bytes.chunks(row_bytes).map(key).collect::<Option<_>>()?;
        let checks = bytes.chunks(BLOCK_ROWS * row_bytes).map(|block| hasher.hash_one(block));
        let checks = checks.collect();
        (bytes.len() == PIECE * row_bytes)
            .then(|| (keys, Self { file: Arc::clone(file), at, row_bytes, checks }))
    }

    /// Fills `bytes` with blocks from the number `first` on.
    fn read(&self, hasher: &DefaultHashBuilder, first: usize, bytes: &mut [u8]) {
        let block_bytes = BLOCK_ROWS * self.row_bytes;
        let read = self.file.read(self.at + (first * block_bytes) as u64, bytes);
        assert!(read.is_ok(), "rows in a checkpoint can't be read: {read:?}");
        let found = bytes.chunks(block_bytes).map(|block| hasher.hash_one(block));
        let same =
            found.eq(self.checks.iter().skip(first).take(bytes.len() / block_bytes).copied());
        assert!(same, "rows in a checkpoint are as they were at the start");
    }

    /// Reads one block, to the front of `bytes`.
    pub(super) fn read_block(&self, hasher: &DefaultHashBuilder, number: usize, bytes: &mut [u8]) {
        let bytes = bytes.get_mut(..BLOCK_ROWS * self.row_bytes);
        self.read(hasher, number, bytes.unwrap_or_default());
    }

    /// A row of a block that was read.
    pub(super) fn row<R: Row>(&self, block: &[u8], number: usize) -> R {
        let row = block.chunks(self.row_bytes).nth(number).map(|mut row| R::deserialize(&mut row));
        #[allow(clippy::expect_used)] // It was decoded at the start, and its block is the same.
        row.and_then(Result::ok).expect("a row in a checkpoint can be decoded")
    }

    /// All rows.
    pub(super) fn rows<R: Row>(&self, hasher: &DefaultHashBuilder) -> Vec<R> {
        let mut bytes = vec![0; PIECE * self.row_bytes];
        self.read(hasher, 0, &mut bytes);
        (0..PIECE).map(|number| self.row(&bytes, number)).collect()
    }
}

impl<R: Row> Spilled<R> {
    /// Rows as a checkpoint holds them: as a list. Where there are many, most of them stay there.
    ///
    /// # Errors
    /// Of the source, and for bytes that are no such list.
    pub fn saved(source: &mut Reading<'_>, file: &Arc<dyn Saved>) -> io::Result<Self> {
        let count = u32::deserialize_reader(source)? as usize;
        let mut rows = Self::default();
        let are_many = count.div_ceil(PIECE) > PIECES_IN_MEMORY;
        if are_many {
            rows.remember_reads();
        }
        for first in (0..count).step_by(PIECE) {
            let length = PIECE.min(count - first);
            let stays = are_many && first + length < count;
            let found = if stays { rows.find_piece(source, file)? } else { None };
            let piece = match found {
                Some(piece) => piece,
                None => {
                    let rows = (0..length).map(|_| R::deserialize_reader(source));
                    Piece::Here(rows.collect::<io::Result<_>>()?)
                }
            };
            rows.pieces.push(piece);
        }
        Ok(rows)
    }

    /// The next full piece, if it can stay where it is; else nothing is taken from `source`.
    fn find_piece(
        &self,
        source: &mut Reading<'_>,
        file: &Arc<dyn Saved>,
    ) -> io::Result<Option<Piece<R>>> {
        let at = source.at + source.taken as u64;
        let first = source.ahead(ROW_BYTES_MAX)?;
        let mut rest = first;
        let Ok(row_bytes @ 1..) = R::deserialize(&mut rest).map(|_| first.len() - rest.len())
        else {
            return Ok(None);
        };
        let bytes = source.ahead(PIECE * row_bytes)?;
        let found = SavedPiece::find::<R>(&self.hasher, bytes, row_bytes, at, file);
        let Some((keys, saved)) = found else { return Ok(None) };
        source.taken += PIECE * row_bytes;
        Ok(Some(Piece::Away { keys, place: Place::Saved(saved) }))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Bytes, check, row};
    use super::*;
    use crate::rows::UserRow;
    use crate::spill::{CHANGED_MAX, Spill};
    use crate::table::Rows as _;
    use kanjo_types::{Access, PublicKey};
    use std::sync::Mutex;

    struct File(Mutex<Vec<u8>>);

    impl Saved for File {
        fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()> {
            bytes.copy_from_slice(&self.0.lock().unwrap()[at as usize..][..bytes.len()]);
            Ok(())
        }
    }

    const COUNT: usize = (PIECES_IN_MEMORY + 2) * PIECE + 5;
    /// What stands before the rows, and after them.
    const BEFORE: &[u8] = b"before";
    const AFTER: &[u8] = b"after";

    /// Rows of one length, but for some of the second piece.
    fn rows() -> Vec<UserRow> {
        let plain =
            |number| UserRow { access: Access::Single(PublicKey::Ed25519([7; 32])), ..row(number) };
        let is_odd = |number: usize| number / PIECE == 1 && number.is_multiple_of(1_000);
        (0..COUNT).map(|number| if is_odd(number) { row(number) } else { plain(number) }).collect()
    }

    fn saved(all: &[UserRow]) -> (Spilled<UserRow>, Arc<File>) {
        let bytes = [BEFORE, &borsh::to_vec(all).unwrap(), AFTER].concat();
        let file = Arc::new(File(Mutex::new(bytes.clone())));
        let mut source = &bytes[BEFORE.len()..];
        let mut source = Reading::new(&mut source, BEFORE.len() as u64);
        let rows = Spilled::saved(&mut source, &(Arc::clone(&file) as _)).unwrap();
        let mut rest = Vec::new();
        source.read_to_end(&mut rest).unwrap();
        assert_eq!(rest, AFTER);
        (rows, file)
    }

    fn stay(rows: &Spilled<UserRow>) -> usize {
        let stays = |piece: &&Piece<_>| matches!(piece, Piece::Away { place: Place::Saved(_), .. });
        rows.pieces.iter().filter(stays).count()
    }

    #[test]
    fn rows_in_a_checkpoint_are_the_same_and_change_elsewhere() {
        let all = rows();
        let (few, _) = saved(&all[..PIECES_IN_MEMORY * PIECE]);
        assert_eq!((stay(&few), few.is_used()), (0, false));
        check(&few, &all[..PIECES_IN_MEMORY * PIECE]);
        for has_room in [true, false] {
            let mut all = all.clone();
            let (mut rows, file) = saved(&all);
            // Neither the one with rows of other lengths nor the last.
            assert_eq!((stay(&rows), rows.is_used()), (PIECES_IN_MEMORY + 1, true));
            check(&rows, &all);
            let before = file.0.lock().unwrap().clone();
            let spill: Arc<dyn Spill> = Arc::new(Bytes::default());
            if has_room {
                rows.spill_to(&spill);
            }
            check(&rows, &all);
            // A few of some pieces, and enough of one for it to be taken out.
            let few = [50, 51, 50, PIECE + 1, COUNT - 100];
            let many = 5 * PIECE..5 * PIECE + CHANGED_MAX + 3;
            for (at, number) in few.into_iter().chain(many).zip(400..) {
                let new = UserRow { id: all[at].id, ..row(number) };
                assert_eq!(rows.get(at).as_deref(), Some(&all[at]));
                assert_eq!(
                    rows.replace(at, new.clone()),
                    Some(std::mem::replace(&mut all[at], new))
                );
                assert_eq!(rows.get(at).as_deref(), Some(&all[at]));
            }
            assert_eq!(stay(&rows), PIECES_IN_MEMORY);
            check(&rows, &all);
            // Past the end of the last piece, and back again.
            for _ in 0..PIECE + 10 {
                assert_eq!(rows.pop(), all.pop());
            }
            for number in all.len()..COUNT + PIECE {
                rows.push(row(number));
                all.push(row(number));
            }
            check(&rows, &all);
            assert_eq!(*file.0.lock().unwrap(), before);
        }
    }

    #[test]
    #[should_panic(expected = "as they were at the start")]
    fn a_changed_byte_in_a_checkpoint_stops() {
        let (rows, file) = saved(&rows());
        file.0.lock().unwrap()[1_000] ^= 1;
        rows.get(1);
    }

    #[test]
    fn half_a_list_is_refused() {
        let bytes = borsh::to_vec(&rows()).unwrap();
        let file: Arc<dyn Saved> = Arc::new(File(Mutex::default()));
        for length in [0, 3, 4, 100, 1_000, 700_000, bytes.len() - 1] {
            let mut source = &bytes[..length];
            let mut source = Reading::new(&mut source, 0);
            assert!(Spilled::<UserRow>::saved(&mut source, &file).is_err());
        }
    }
}
