//! Rows that are not all in memory: those of users and wallets, once there are many.
//!
//! ```text
//! piece 0        piece 1        …   the last piece
//! keys, place    keys, place        rows              ◀── new rows
//!     │              │
//!     └──▶ spill: 4,096 rows of equal size, each with a check         recent: rows read lately
//! ```
//! Such a row is written once, and read when its user pays, for checkpoints, and when a neighbour
//! in the state trees is new. So a ledger of millions of accounts keeps their keys in memory, and
//! the rows in a file that belongs to this process alone. After a restart they come from
//! checkpoints and log, as all others do, and most stay in the checkpoints ([`saved`]).
//!
//! # Invariants
//! - What is read is what was written, or the reader panics: nothing is executed on other rows.
//! - The last piece is in memory.
//! - Whether a row is in memory changes no answer.

pub mod saved;

use crate::table::{Row, Rows, TOGETHER_MAX};
use hashbrown::DefaultHashBuilder;
use kanjo_proof::chunked::{Chunked, PIECE};
use kanjo_types::Hash;
use saved::SavedPiece;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::BuildHasher as _;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A partition with more pieces keeps only the last in memory: that of a table of two million rows
/// and more.
const PIECES_IN_MEMORY: usize = 8;
/// Rows of a partition that were read lately and are remembered.
const RECENT: usize = 1 << 11;
/// Rows that are read together: whoever pays many accounts, or has them pay, often does it in the
/// order in which they were made.
const BLOCK_ROWS: usize = 16;
/// Such blocks of a partition that are remembered.
const BLOCKS: usize = 32;
/// Changed rows of a piece that is in a checkpoint. With more it is written anew, which takes too
/// long to do it for one.
const CHANGED_MAX: usize = 128;
/// Bytes of the check before each row.
const CHECK: usize = 8;
/// Most bytes of a row there, its check included.
const ROW_BYTES_MAX: usize = 160;

/// Room outside of memory that nobody else uses. Nothing in it is needed after the process has
/// ended.
pub trait Spill: Send + Sync {
    /// Finds room for `bytes` and writes them; gives back where they are.
    ///
    /// # Errors
    /// When there is no room: then the rows stay in memory.
    fn put(&self, bytes: &[u8]) -> io::Result<u64>;

    /// Writes over some of them.
    ///
    /// # Errors
    /// Of the file. What was there before may be lost.
    fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()>;

    /// Fills `bytes` with what was written from `at` on.
    ///
    /// # Errors
    /// Of the file.
    fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()>;

    /// Room that was [put](Spill::put) to use is free again.
    fn free(&self, at: u64, bytes: usize);
}

/// Rows of a piece outside of memory, as long as it is needed.
struct Room {
    spill: Arc<dyn Spill>,
    at: u64,
    bytes: usize,
}

impl Drop for Room {
    fn drop(&mut self) {
        self.spill.free(self.at, self.bytes);
    }
}

/// Where the rows of a piece are that is not in memory.
enum Place {
    Room(Room),
    Saved(SavedPiece),
}

enum Piece<R: Row> {
    Here(Vec<R>),
    Away { keys: Vec<R::Key>, place: Place },
}

impl<R: Row> Piece<R> {
    fn len(&self) -> usize {
        match self {
            Self::Here(rows) => rows.len(),
            Self::Away { keys, .. } => keys.len(),
        }
    }
}

/// Rows read lately, by the last bits of their position.
type Recent<R> = Vec<Mutex<Option<(usize, R)>>>;

/// Where something with this number is remembered; nowhere while all rows are in memory.
fn place_of<T>(number: usize, places: &[Mutex<T>]) -> Option<MutexGuard<'_, T>> {
    let place = places.get(number.checked_rem(places.len())?)?;
    Some(place.lock().unwrap_or_else(PoisonError::into_inner))
}

/// Rows that were read together, as they are outside of memory.
struct Block {
    /// Of all in the partition.
    number: usize,
    /// Apart, so that a look at the number finds it among those of the other blocks.
    bytes: Box<[u8; BLOCK_ROWS * ROW_BYTES_MAX]>,
}

/// The rows of a partition.
pub struct Spilled<R: Row> {
    pieces: Vec<Piece<R>>,
    spill: Option<Arc<dyn Spill>>,
    /// Rows of pieces that are away, which take more room than there is for one, could not be
    /// written, or are newer than in the checkpoint.
    kept: BTreeMap<usize, R>,
    recent: Recent<R>,
    /// Blocks read lately, by the last bits of their number.
    blocks: Vec<Mutex<Option<Block>>>,
    /// Seeds the checks.
    hasher: DefaultHashBuilder,
}

impl<R: Row> Default for Spilled<R> {
    fn default() -> Self {
        Self {
            pieces: Vec::new(),
            spill: None,
            kept: BTreeMap::new(),
            recent: Vec::new(),
            blocks: Vec::new(),
            hasher: DefaultHashBuilder::default(),
        }
    }
}

/// All in memory.
impl<R: Row> From<Chunked<R>> for Spilled<R> {
    fn from(rows: Chunked<R>) -> Self {
        let pieces = rows.into_pieces().into_iter().map(Piece::Here).collect();
        Self { pieces, ..Self::default() }
    }
}

impl<R: Row> Spilled<R> {
    /// From here on, rows go there when there are many.
    pub fn spill_to(&mut self, spill: &Arc<dyn Spill>) {
        self.spill = Some(Arc::clone(spill));
        self.put_away();
    }

    /// Appends a row as it is outside of memory: its check, its bytes, and zeros. `None`, and only
    /// zeros, when it takes too much room.
    fn append(&self, at: usize, row: &R, bytes: &mut Vec<u8>) -> Option<()> {
        let start = bytes.len();
        bytes.extend([0; CHECK]);
        let fits = row.serialize(bytes).is_ok() && bytes.len() <= start + R::SPILLED_BYTES;
        if !fits {
            bytes.truncate(start);
        }
        bytes.resize(start + R::SPILLED_BYTES, 0);
        if !fits {
            return None;
        }
        let (check, rest) = bytes.get_mut(start..)?.split_first_chunk_mut::<CHECK>()?;
        *check = self.check(at, rest);
        Some(())
    }

    /// Differs for other bytes, and for the same ones at another place.
    fn check(&self, at: usize, bytes: &[u8]) -> [u8; CHECK] {
        self.hasher.hash_one((at, bytes)).to_le_bytes()
    }

    fn decoded(&self, at: usize, bytes: &[u8]) -> R {
        let (check, mut rest) = bytes.split_first_chunk::<CHECK>().unwrap_or((&[0; CHECK], &[]));
        let row = (self.check(at, rest) == *check).then(|| R::deserialize(&mut rest).ok());
        #[allow(clippy::expect_used)] // Nothing may be executed on another row.
        row.flatten().expect("a row that was put outside of memory comes back as it was")
    }

    /// Rows that were read together, from the position `first` on.
    fn all_decoded(&self, first: usize, bytes: &[u8]) -> impl Iterator<Item = Cow<'_, R>> {
        let rows = (first..).zip(bytes.chunks(R::SPILLED_BYTES));
        rows.map(|(at, bytes)| match self.kept.get(&at) {
            Some(row) => Cow::Borrowed(row),
            None => Cow::Owned(self.decoded(at, bytes)),
        })
    }

    fn read(room: &Room, offset: usize, bytes: &mut [u8]) {
        let read = room.spill.read(room.at + offset as u64, bytes);
        assert!(read.is_ok(), "rows outside of memory can't be read: {read:?}");
    }

    /// Puts away all pieces but the last, when there are many.
    fn put_away(&mut self) {
        if self.spill.is_none() || self.pieces.len() <= PIECES_IN_MEMORY {
            return;
        }
        self.remember_reads();
        for number in 0..self.pieces.len() - 1 {
            // Without room they stay, and it is tried again with the next piece.
            if self.put_piece_away(number).is_err() {
                return;
            }
        }
    }

    fn put_piece_away(&mut self, number: usize) -> io::Result<()> {
        let (Some(spill), Some(Piece::Here(rows))) = (&self.spill, self.pieces.get(number)) else {
            return Ok(());
        };
        let mut bytes = Vec::with_capacity(rows.len() * R::SPILLED_BYTES);
        let mut kept = Vec::new();
        for (at, row) in (number * PIECE..).zip(rows) {
            if self.append(at, row, &mut bytes).is_none() {
                kept.push((at, row.clone()));
            }
        }
        let keys = rows.iter().map(R::key).collect();
        let at = spill.put(&bytes)?;
        let place = Place::Room(Room { spill: Arc::clone(spill), at, bytes: bytes.len() });
        self.kept.extend(kept);
        if let Some(piece) = self.pieces.get_mut(number) {
            *piece = Piece::Away { keys, place };
        }
        Ok(())
    }

    fn kept_of(&self, piece: usize) -> impl Iterator<Item = (&usize, &R)> {
        self.kept.range(piece * PIECE..(piece + 1) * PIECE)
    }

    /// Takes a piece out of a checkpoint, since many of its rows have changed.
    fn take_out(&mut self, number: usize) {
        let Some(rows) = self.whole(number).map(Cow::into_owned) else { return };
        self.kept.retain(|at, _| at / PIECE != number);
        if let Some(piece) = self.pieces.get_mut(number) {
            *piece = Piece::Here(rows);
        }
        self.forget_reads();
        // Without room the rows stay in memory.
        let _ = self.put_piece_away(number);
    }

    fn remember_reads(&mut self) {
        assert!(R::SPILLED_BYTES <= ROW_BYTES_MAX, "rows are read into a buffer of this size");
        if self.recent.is_empty() {
            self.recent.resize_with(RECENT, Mutex::default);
            self.blocks.resize_with(BLOCKS, Mutex::default);
        }
    }

    fn forget_reads(&mut self) {
        self.recent.iter_mut().for_each(|recent| *recent = Mutex::default());
        self.blocks.iter_mut().for_each(|block| *block = Mutex::default());
    }

    /// The row at a position, if its piece is in memory.
    pub(crate) fn in_memory(&self, at: usize) -> Option<&R> {
        match self.pieces.get(at / PIECE)? {
            Piece::Here(rows) => rows.get(at % PIECE),
            Piece::Away { .. } => None,
        }
    }

    /// Are any rows outside of memory?
    #[cfg(test)]
    fn is_used(&self) -> bool {
        !self.recent.is_empty()
    }

    fn recent(&self, at: usize) -> Option<MutexGuard<'_, Option<(usize, R)>>> {
        place_of(at, &self.recent)
    }

    fn block(&self, number: usize) -> Option<MutexGuard<'_, Option<Block>>> {
        place_of(number, &self.blocks)
    }

    fn row_of(&self, block: &Block, at: usize, place: &Place) -> R {
        match place {
            Place::Saved(saved) => saved.row(&*block.bytes, at % BLOCK_ROWS),
            Place::Room(_) => {
                let start = at % BLOCK_ROWS * R::SPILLED_BYTES;
                let bytes = block.bytes.get(start..start + R::SPILLED_BYTES);
                self.decoded(at, bytes.unwrap_or_default())
            }
        }
    }

    /// A row of a block that was read lately.
    fn in_block(&self, at: usize, place: &Place) -> Option<R> {
        let known = self.block(at / BLOCK_ROWS)?;
        let block = known.as_ref().filter(|block| block.number == at / BLOCK_ROWS)?;
        Some(self.row_of(block, at, place))
    }

    /// A row from outside of memory; its block is remembered.
    fn fetched(&self, at: usize, place: &Place) -> R {
        let (number, first) = (at / BLOCK_ROWS, at % BLOCK_ROWS);
        // Nobody waits for a read. It goes into the memory of the block whose place it takes.
        let old = self.block(number).and_then(|mut known| known.take());
        let new = || Block { number, bytes: Box::new([0; BLOCK_ROWS * ROW_BYTES_MAX]) };
        let mut block = old.unwrap_or_else(new);
        block.number = number;
        let before = at % PIECE - first;
        match place {
            Place::Saved(saved) => {
                saved.read_block(&self.hasher, before / BLOCK_ROWS, &mut *block.bytes);
            }
            Place::Room(room) => {
                let bytes = block.bytes.get_mut(..BLOCK_ROWS * R::SPILLED_BYTES);
                Self::read(room, before * R::SPILLED_BYTES, bytes.unwrap_or_default());
            }
        }
        let row = self.row_of(&block, at, place);
        if let Some(mut known) = self.block(number) {
            *known = Some(block);
        }
        row
    }

    fn away(&self, at: usize, place: &Place) -> Cow<'_, R> {
        if let Some(row) = self.kept.get(&at) {
            return Cow::Borrowed(row);
        }
        // Blocks first: they are few enough to be near the processor, and rows that are read in
        // their order would push all others out of `recent`.
        if let Some(row) = self.in_block(at, place) {
            return Cow::Owned(row);
        }
        let recent = self.recent(at);
        if let Some((of, row)) = recent.as_deref().and_then(Option::as_ref)
            && *of == at
        {
            return Cow::Owned(row.clone());
        }
        drop(recent);
        let row = self.fetched(at, place);
        if let Some(mut recent) = self.recent(at) {
            *recent = Some((at, row.clone()));
        }
        Cow::Owned(row)
    }

    /// Hashes of neighbouring rows of one piece.
    fn neighbours(&self, at: Range<usize>) -> SmallVec<[Hash; TOGETHER_MAX]> {
        let first = at.start % PIECE;
        let (count, room) = match self.pieces.get(at.start / PIECE) {
            Some(Piece::Away { keys, place: Place::Room(room) }) => {
                (at.len().min(keys.len() - first), room)
            }
            // What is away is a full piece, which these are part of.
            Some(Piece::Away { place, .. }) => {
                let row = |at| self.in_block(at, place).unwrap_or_else(|| self.fetched(at, place));
                let saved = |at| row(at).hash();
                return at
                    .map(|at| self.kept.get(&at).map_or_else(|| saved(at), R::hash))
                    .collect();
            }
            Some(Piece::Here(rows)) => {
                return rows.iter().skip(first).take(at.len()).map(R::hash).collect();
            }
            None => return SmallVec::new(),
        };
        let mut bytes = [0; TOGETHER_MAX * ROW_BYTES_MAX];
        let bytes = bytes.get_mut(..count * R::SPILLED_BYTES).unwrap_or_default();
        Self::read(room, first * R::SPILLED_BYTES, bytes);
        self.all_decoded(at.start, bytes).map(|row| row.hash()).collect()
    }

    /// All rows of a piece.
    fn whole(&self, number: usize) -> Option<Cow<'_, [R]>> {
        let room = match self.pieces.get(number)? {
            Piece::Here(rows) => return Some(Cow::Borrowed(rows)),
            Piece::Away { place: Place::Saved(saved), .. } => {
                let mut rows: Vec<R> = saved.rows(&self.hasher);
                for (at, row) in self.kept_of(number) {
                    rows.get_mut(at % PIECE)?.clone_from(row);
                }
                return Some(Cow::Owned(rows));
            }
            Piece::Away { place: Place::Room(room), .. } => room,
        };
        let mut bytes = vec![0; room.bytes];
        Self::read(room, 0, &mut bytes);
        Some(Cow::Owned(self.all_decoded(number * PIECE, &bytes).map(Cow::into_owned).collect()))
    }
}

impl<R: Row> Rows<R> for Spilled<R> {
    type Held<'a> = Cow<'a, R>;

    fn count(&self) -> usize {
        let last = self.pieces.last().map_or(0, Piece::len);
        self.pieces.len().saturating_sub(1) * PIECE + last
    }

    fn get(&self, at: usize) -> Option<Cow<'_, R>> {
        match self.pieces.get(at / PIECE)? {
            Piece::Here(rows) => rows.get(at % PIECE).map(Cow::Borrowed),
            Piece::Away { keys, place } => (at % PIECE < keys.len()).then(|| self.away(at, place)),
        }
    }

    fn key(&self, at: usize) -> Option<R::Key> {
        match self.pieces.get(at / PIECE)? {
            Piece::Here(rows) => rows.get(at % PIECE).map(R::key),
            Piece::Away { keys, .. } => keys.get(at % PIECE).copied(),
        }
    }

    fn hashes(&self, at: Range<usize>) -> SmallVec<[Hash; TOGETHER_MAX]> {
        // Those of a piece are read together.
        let end = at.start.next_multiple_of(PIECE).max(at.start + 1).min(at.end);
        let parts = [at.start..end, end..at.end];
        parts.into_iter().flat_map(|part| self.neighbours(part)).collect()
    }

    fn replace(&mut self, at: usize, row: R) -> Option<R> {
        if let Piece::Here(rows) = self.pieces.get_mut(at / PIECE)? {
            return rows.get_mut(at % PIECE).map(|place| std::mem::replace(place, row));
        }
        let old = self.get(at)?.into_owned();
        if let Some(mut recent) = self.recent(at) {
            *recent = None;
        }
        if let Some(mut block) = self.block(at / BLOCK_ROWS) {
            *block = None;
        }
        let Piece::Away { place: Place::Room(room), .. } = self.pieces.get(at / PIECE)? else {
            self.kept.insert(at, row);
            if self.kept_of(at / PIECE).count() > CHANGED_MAX {
                self.take_out(at / PIECE);
            }
            return Some(old);
        };
        let mut bytes = Vec::with_capacity(R::SPILLED_BYTES);
        let encoded = self.append(at, &row, &mut bytes);
        let offset = (at % PIECE * R::SPILLED_BYTES) as u64;
        let written = encoded.map(|()| room.spill.write(room.at + offset, &bytes));
        match written {
            Some(Ok(())) => drop(self.kept.remove(&at)),
            _ => drop(self.kept.insert(at, row)),
        }
        Some(old)
    }

    fn push(&mut self, row: R) {
        match self.pieces.last_mut() {
            Some(Piece::Here(last)) if last.len() < PIECE => last.push(row),
            // Most tables are short, so the first piece grows with what is in it.
            None => self.pieces.push(Piece::Here(vec![row])),
            Some(_) => {
                let mut piece = Vec::with_capacity(PIECE);
                piece.push(row);
                self.pieces.push(Piece::Here(piece));
                self.put_away();
            }
        }
    }

    fn pop(&mut self) -> Option<R> {
        let Some(Piece::Here(last)) = self.pieces.last_mut() else { return None };
        let row = last.pop();
        if last.is_empty() {
            self.pieces.pop();
            // What is last now comes back.
            if let Some(number) = self.pieces.len().checked_sub(1)
                && let Some(Cow::Owned(rows)) = self.whole(number)
                && let Some(piece) = self.pieces.get_mut(number)
            {
                *piece = Piece::Here(rows);
                drop(self.kept.split_off(&(number * PIECE)));
                self.forget_reads();
            }
        }
        row
    }

    fn pieces(&self) -> impl Iterator<Item = Cow<'_, [R]>> {
        (0..self.pieces.len()).filter_map(|number| self.whole(number))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::rows::{At, UserRow};
    use kanjo_types::signature::Hint;
    use kanjo_types::{Access, Hash, PublicKey, UserId};
    use std::sync::atomic::{AtomicBool, Ordering};

    /// Bytes in memory that can be out of order.
    #[derive(Default)]
    pub struct Bytes {
        all: Mutex<Vec<u8>>,
        free: Mutex<Vec<u64>>,
        fails: AtomicBool,
    }

    impl Spill for Bytes {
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

    fn hint(byte: u8) -> Hint {
        borsh::from_slice(&[byte; 32]).unwrap()
    }

    /// Every hundredth user has more keys than there is room for.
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
            at: At::default(),
        }
    }

    fn filled(count: usize, spill: &Arc<dyn Spill>) -> (Spilled<UserRow>, Vec<UserRow>) {
        let mut rows = Spilled::default();
        rows.spill_to(spill);
        let all: Vec<UserRow> = (0..count).map(row).collect();
        all.iter().for_each(|row| rows.push(row.clone()));
        (rows, all)
    }

    pub fn check(rows: &Spilled<UserRow>, all: &[UserRow]) {
        assert_eq!(rows.count(), all.len());
        for at in (7..all.len() + 8).step_by(8) {
            let hashes = all.iter().skip(at).take(8).map(Row::hash);
            assert!(rows.hashes(at..at + 8).into_iter().eq(hashes));
        }
        assert!(rows.pieces().flat_map(Cow::into_owned).eq(all.iter().cloned()));
        for at in (0..all.len()).step_by(97).chain([all.len()]).chain(0..3) {
            // All hints are equal, but for their bytes.
            let bytes = |row: &UserRow| borsh::to_vec(row).unwrap();
            assert_eq!(rows.get(at).as_deref().map(bytes), all.get(at).map(bytes));
            assert_eq!(rows.key(at), all.get(at).map(Row::key));
        }
    }

    const COUNT: usize = PIECES_IN_MEMORY * PIECE + 3;

    #[test]
    fn rows_are_the_same_wherever_they_are() {
        let spill: Arc<dyn Spill> = Arc::new(Bytes::default());
        let (rows, all) = filled(COUNT - 3, &spill);
        assert!(!rows.is_used());
        check(&rows, &all);
        let (mut rows, mut all) = filled(COUNT, &spill);
        assert!(rows.is_used());
        check(&rows, &all);
        // One becomes larger, one smaller, one stays as large.
        for (at, number) in [(50, 400), (100, 401), (5_000, 403), (COUNT - 1, 404)] {
            let new = UserRow { id: all[at].id, ..row(number) };
            assert_eq!(rows.get(at).as_deref(), Some(&all[at]));
            assert_eq!(rows.replace(at, new.clone()), Some(std::mem::replace(&mut all[at], new)));
            assert!((at - 1..=at + 1).all(|at| rows.get(at).as_deref() == all.get(at)));
        }
        check(&rows, &all);
        // Past the end of the last piece, and back again.
        for _ in 0..PIECE + 10 {
            assert_eq!(rows.pop(), all.pop());
        }
        check(&rows, &all);
        for number in all.len()..COUNT + PIECE {
            rows.push(row(number));
            all.push(row(number));
        }
        check(&rows, &all);
    }

    #[test]
    fn rows_stay_in_memory_while_there_is_no_room_for_them() {
        let bytes = Arc::new(Bytes::default());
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

    /// Reads a row after the bytes outside of memory were changed.
    fn read_after(change: impl FnOnce(&mut Vec<u8>)) {
        let bytes = Arc::new(Bytes::default());
        let spill: Arc<dyn Spill> = Arc::clone(&bytes) as _;
        let (rows, _) = filled(COUNT, &spill);
        change(&mut bytes.all.lock().unwrap());
        rows.get(1);
    }

    #[test]
    #[should_panic(expected = "comes back as it was")]
    fn a_changed_byte_stops() {
        read_after(|bytes| bytes[UserRow::SPILLED_BYTES + 60] ^= 1);
    }

    #[test]
    #[should_panic(expected = "comes back as it was")]
    fn a_row_at_the_place_of_another_stops() {
        let row = UserRow::SPILLED_BYTES;
        read_after(|bytes| bytes.copy_within(row..3 * row, 0));
    }
}
