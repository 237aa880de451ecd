//! The file of one run: its entries in a static B-tree, and then its filter.
//!
//! ```text
//! block     length u32 ‖ height u8 ‖ entries ‖ checksum u64
//! entry     key length u8 ‖ value length + 1, or 0 for a removal, u32 ‖ key ‖ value
//! ```
//! A block of height 0 has the run's entries. A higher one has, for each block below it, the last
//! key and the offset. Each block follows its children, so a file is written and merged in one
//! pass.
//!
//! # Invariants
//! - A checksum also covers its offset and the run's salt, so an intact block of another place or
//!   of another run is refused.

use super::filter::{self, Probe};
use borsh::{BorshDeserialize, BorshSerialize};
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The size from which a block takes no further entry.
const BLOCK_BYTES: usize = 3 << 10;
/// The size of a read that almost always has a whole block, and of one of many blocks in turn.
const POINT_READ_BYTES: usize = 4 << 10;
const SEQUENTIAL_READ_BYTES: usize = 256 << 10;
const HEAD_BYTES: usize = 5;
const CHECKSUM_BYTES: usize = 8;
/// The size of a page of the filter in the file.
const PAGE_BYTES: usize = filter::PAGE_BYTES + CHECKSUM_BYTES;

/// A key with its value, or with `None` if it was removed.
pub(super) type Entry<'a> = (&'a [u8], Option<&'a [u8]>);

pub(super) fn damaged(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// What the manifest says of a run.
#[derive(Clone, Copy, Default, BorshSerialize, BorshDeserialize)]
pub(super) struct Layout {
    pub salt: u64,
    pub entries: u64,
    /// The last ledger time at which any entry counts, in milliseconds.
    pub expires_ms: u64,
    /// The offset of the highest block, and the end of that, where the filter begins.
    root: u64,
    pub data_bytes: u64,
}

impl Layout {
    fn filter_pages(&self) -> u64 {
        filter::pages_for(self.entries)
    }

    pub(super) fn filter_bytes(&self) -> u64 {
        self.filter_pages() * PAGE_BYTES as u64
    }

    /// Returns the contents of `bytes`, which were read at `offset` and end with their checksum.
    fn verified<'a>(&self, bytes: &'a [u8], offset: u64) -> io::Result<&'a [u8]> {
        let split = bytes.split_last_chunk();
        let intact = split.filter(|(contents, sum)| **sum == self.checksum(contents, offset));
        Ok(intact.ok_or_else(|| damaged("wrong checksum in a run"))?.0)
    }

    fn checksum(&self, contents: &[u8], offset: u64) -> [u8; CHECKSUM_BYTES] {
        xxh3_64_with_seed(contents, self.salt ^ offset).to_le_bytes()
    }
}

/// Removes the first entry from those of a verified block.
fn take_entry<'a>(entries: &mut &'a [u8]) -> Option<Entry<'a>> {
    let (&[key_bytes, value @ ..], rest) = entries.split_first_chunk::<5>()?;
    *entries = rest;
    let key = entries.split_off(..usize::from(key_bytes))?;
    match u32::from_le_bytes(value).checked_sub(1) {
        Some(value_bytes) => Some((key, Some(entries.split_off(..value_bytes as usize)?))),
        None => Some((key, None)),
    }
}

/// An immutable file of sorted entries.
pub(super) struct Run {
    file: File,
    pub layout: Layout,
}

impl Run {
    /// Opens a run, and checks that it is the one that `layout` describes.
    pub(super) fn open(file: File, layout: Layout) -> io::Result<Self> {
        if file.metadata()?.len() != layout.data_bytes + layout.filter_bytes() {
            return Err(damaged("a run has the wrong length"));
        }
        let run = Self { file, layout };
        Cursor::new(&run).read_block(layout.root)?;
        Ok(run)
    }

    /// Reads pages of the filter, and returns them without their checksums.
    fn read_pages(&self, pages: Range<u64>) -> io::Result<Vec<filter::Page>> {
        let offsets = pages.map(|page| self.layout.data_bytes + page * PAGE_BYTES as u64);
        let mut bytes = vec![[0; PAGE_BYTES]; offsets.clone().count()];
        self.file.read_exact_at(bytes.as_flattened_mut(), offsets.clone().next().unwrap_or(0))?;
        let page = |(bytes, offset): (&[u8; PAGE_BYTES], _)| {
            Ok(filter::Page::from_bytes(self.layout.verified(bytes, offset)?))
        };
        bytes.iter().zip(offsets).map(page).collect()
    }

    /// Reads the whole filter.
    pub(super) fn read_filter(&self) -> io::Result<Vec<filter::Page>> {
        let (pages, step) = (self.layout.filter_pages(), SEQUENTIAL_READ_BYTES / PAGE_BYTES);
        let mut filter = Vec::with_capacity(pages as usize);
        for first in (0..pages).step_by(step) {
            filter.append(&mut self.read_pages(first..pages.min(first + step as u64))?);
        }
        Ok(filter)
    }

    /// Returns whether the filter in the file lets a key pass.
    pub(super) fn may_have(&self, probe: &Probe) -> io::Result<bool> {
        let (page, block) = probe.place(self.layout.filter_pages());
        Ok(self.read_pages(page..page + 1)?.iter().all(|page| page.has(block, probe)))
    }

    /// Returns a cursor at the first entry whose key is at least `key`.
    pub(super) fn seek(&self, key: &[u8]) -> io::Result<Cursor<'_>> {
        let (mut cursor, mut offset) = (Cursor::new(self), self.layout.root);
        loop {
            let height = cursor.read_block(offset)?;
            while cursor.entry().is_some_and(|(own, _)| own < key) {
                cursor.skip_entry();
            }
            let Some((_, Some(child))) = cursor.entry().filter(|_| height > 0) else {
                return Ok(cursor);
            };
            offset = child.try_into().map(u64::from_le_bytes).map_err(io::Error::other)?;
        }
    }
}

/// A position among the entries of a run.
pub(super) struct Cursor<'a> {
    run: &'a Run,
    /// A part of the file, and its offset.
    buffer: Vec<u8>,
    start: u64,
    /// The size of the next read. It grows, because most cursors read a single entry.
    read_bytes: usize,
    /// The entries in the buffer that are left of the current block.
    rest: Range<usize>,
}

impl<'a> Cursor<'a> {
    fn new(run: &'a Run) -> Self {
        Self { run, buffer: Vec::new(), start: 0, read_bytes: POINT_READ_BYTES, rest: 0..0 }
    }

    /// Returns the place in the buffer of `length` bytes at `offset`.
    fn fill(&mut self, offset: u64, length: usize) -> io::Result<Range<usize>> {
        let left = self.run.layout.data_bytes.saturating_sub(offset) as usize;
        if length > left {
            return Err(damaged("a block reaches beyond its run"));
        }
        if offset < self.start || offset + length as u64 > self.start + self.buffer.len() as u64 {
            self.buffer.resize(length.max(self.read_bytes).min(left), 0);
            self.run.file.read_exact_at(&mut self.buffer, offset)?;
            self.start = offset;
        }
        let at = (offset - self.start) as usize;
        Ok(at..at + length)
    }

    /// Moves to the first entry of the block at `offset`, and returns the block's height.
    fn read_block(&mut self, offset: u64) -> io::Result<u8> {
        let head = self.fill(offset, HEAD_BYTES)?;
        let head = self.buffer.get(head).and_then(<[u8]>::first_chunk).copied();
        let [length @ .., height]: [u8; HEAD_BYTES] = head.unwrap_or_default();
        let length = u32::from_le_bytes(length) as usize;
        let block = self.fill(offset, HEAD_BYTES + length + CHECKSUM_BYTES)?;
        self.run.layout.verified(self.buffer.get(block.clone()).unwrap_or_default(), offset)?;
        self.rest = block.start + HEAD_BYTES..block.end - CHECKSUM_BYTES;
        Ok(height)
    }

    /// Returns the current entry, or `None` at the end.
    pub(super) fn entry(&self) -> Option<Entry<'_>> {
        take_entry(&mut self.buffer.get(self.rest.clone())?)
    }

    fn skip_entry(&mut self) {
        let mut rest = self.buffer.get(self.rest.clone()).unwrap_or_default();
        self.rest.start = self.rest.end - take_entry(&mut rest).map_or(0, |_| rest.len());
    }

    /// Moves to the next entry.
    pub(super) fn advance(&mut self) -> io::Result<()> {
        self.skip_entry();
        while self.rest.is_empty()
            && let next = self.start + (self.rest.end + CHECKSUM_BYTES) as u64
            && next < self.run.layout.data_bytes
        {
            self.read_bytes = SEQUENTIAL_READ_BYTES.min(2 * self.read_bytes);
            if self.read_block(next)? > 0 {
                self.rest.start = self.rest.end;
            }
        }
        Ok(())
    }
}

/// A block that is being filled.
#[derive(Default)]
struct OpenBlock {
    /// The head, which is not set yet, and the entries.
    bytes: Vec<u8>,
    last_key: Range<usize>,
}

/// Writes a run.
pub(super) struct Writer {
    file: BufWriter<File>,
    layout: Layout,
    /// The open block of each height.
    blocks: Vec<OpenBlock>,
}

impl Writer {
    pub(super) fn new(file: File, salt: u64) -> Self {
        let file = BufWriter::with_capacity(SEQUENTIAL_READ_BYTES, file);
        Self { file, layout: Layout { salt, ..Layout::default() }, blocks: Vec::new() }
    }

    /// Adds the entry with the next higher key.
    pub(super) fn push(&mut self, entry @ (key, value): Entry<'_>) -> io::Result<()> {
        // A removal must outlive the entries that it hides.
        let expires_ms = value.map_or(u64::MAX, |value| kanjo_cache::expiry_ms(key, value));
        self.layout.expires_ms = self.layout.expires_ms.max(expires_ms);
        self.layout.entries += 1;
        self.push_at(0, entry)
    }

    fn push_at(&mut self, height: usize, (key, value): Entry<'_>) -> io::Result<()> {
        if self.blocks.get(height).is_some_and(|it| it.bytes.len() >= BLOCK_BYTES) {
            self.close(height)?;
        }
        self.blocks.resize_with(self.blocks.len().max(height + 1), OpenBlock::default);
        let Some(OpenBlock { bytes, last_key }) = self.blocks.get_mut(height) else {
            return Ok(());
        };
        bytes.resize(bytes.len().max(HEAD_BYTES), 0);
        let value_bytes = u32::try_from(value.map_or(0, |it| it.len() + 1));
        bytes.push(key.len().try_into().map_err(io::Error::other)?);
        bytes.extend(value_bytes.map_err(io::Error::other)?.to_le_bytes());
        *last_key = bytes.len()..bytes.len() + key.len();
        bytes.extend_from_slice(key);
        bytes.extend_from_slice(value.unwrap_or_default());
        Ok(())
    }

    /// Appends contents with their checksum at `offset`, and returns the offset after them.
    fn append(&mut self, contents: &[u8], offset: u64) -> io::Result<u64> {
        self.file.write_all(contents)?;
        self.file.write_all(&self.layout.checksum(contents, offset))?;
        Ok(offset + (contents.len() + CHECKSUM_BYTES) as u64)
    }

    /// Writes the open block of `height`, and returns it. It is the root until another follows.
    fn write_block(&mut self, height: usize) -> io::Result<OpenBlock> {
        let mut block = self.blocks.get_mut(height).map(std::mem::take).unwrap_or_default();
        let length = u32::try_from(block.bytes.len() - HEAD_BYTES).map_err(io::Error::other)?;
        let head = length.to_le_bytes().into_iter().chain([height as u8]);
        block.bytes.iter_mut().zip(head).for_each(|(to, from)| *to = from);
        self.layout.root = self.layout.data_bytes;
        self.layout.data_bytes = self.append(&block.bytes, self.layout.root)?;
        Ok(block)
    }

    /// Writes the open block of `height`, and lists it in the one above.
    fn close(&mut self, height: usize) -> io::Result<()> {
        let OpenBlock { mut bytes, last_key } = self.write_block(height)?;
        let offset = self.layout.root.to_le_bytes();
        self.push_at(height + 1, (bytes.get(last_key).unwrap_or_default(), Some(&offset)))?;
        bytes.clear();
        self.blocks
            .get_mut(height)
            .into_iter()
            .for_each(|it| it.bytes = std::mem::take(&mut bytes));
        Ok(())
    }

    /// Completes the run durably. Returns `None` if it has no entry.
    pub(super) fn finish(mut self) -> io::Result<Option<Run>> {
        if self.blocks.is_empty() {
            return Ok(None);
        }
        let mut height = 0;
        while height + 1 < self.blocks.len() {
            self.close(height)?;
            height += 1;
        }
        self.write_block(height)?;
        self.file.flush()?;
        // The size of the filter depends on the number of entries, so it takes a second pass.
        let run = Run { file: self.file.get_ref().try_clone()?, layout: self.layout };
        let (mut cursor, mut offset) = (run.seek(&[])?, run.layout.data_bytes);
        let pages = run.layout.filter_pages();
        for number in 0..pages {
            let mut page = filter::Page::default();
            while let Some(probe) = cursor.entry().map(|(key, _)| Probe::of(key))
                && let (own, block) = probe.place(pages)
                && own <= number
            {
                assert_eq!(own, number, "the keys of a part are in the order of their hashes");
                page.insert(block, &probe);
                cursor.advance()?;
            }
            offset = self.append(&page.to_bytes(), offset)?;
        }
        self.file.flush()?;
        run.file.sync_data()?;
        Ok(Some(run))
    }
}
