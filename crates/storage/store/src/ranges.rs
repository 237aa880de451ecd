//! The range store: immutable files of consecutive old blocks. Unlike a log, it can hold any set
//! of heights, and gain or lose some in the middle.
//!
//! ```text
//! DIR/START-END-SUM.blk   blocks START to END − 1; SUM tells apart files of the same heights
//! DIR/START-END-SUM.ref   empty: that file is in the archive
//!
//! file   := KANJORNG │ version u64 │ (blocks + 1) × offset u64 │ blocks × record
//! record := bytes │ BLAKE3-128, keyed with the chain id, of the height and the bytes
//! ```
//! # Invariants
//! - A height is listed only after its file is durable and has been read back.
//! - Each block has a checksum of its own, so damage affects only the blocks that it touches.
//! - Nothing in an archive is replaced or deleted.

use crate::ChainId;
use crate::bytes::{checksum, hex};
use crate::disk::{Disk, DiskFile, create_dir_durably, is_object_url, replace_durably};
use crate::log::{Condition, ReadError, Scrub};
use parking_lot::{Mutex, RwLock};
use rangemap::RangeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const HEADER: &[u8; 16] = b"KANJORNG\x01\0\0\0\0\0\0\0";

/// A file of the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeFile {
    /// The heights of its blocks.
    pub heights: Range<u64>,
    /// Its size on the local disk: 0 if it is in the archive.
    pub bytes: u64,
    name: String,
}

impl RangeFile {
    /// Returns whether its blocks are in the archive.
    pub fn is_archived(&self) -> bool {
        self.name.ends_with(".ref")
    }
}

fn parse_name(name: &str) -> Option<Range<u64>> {
    let mut parts = name.strip_suffix(".blk").or(name.strip_suffix(".ref"))?.split('-');
    let heights: Range<u64> = parts.next()?.parse().ok()?..parts.next()?.parse().ok()?;
    (!heights.is_empty()).then_some(heights)
}

/// A set of old blocks; see the [module](self). Any thread may read, and one may write.
pub struct RangeStore {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    archive: Option<PathBuf>,
    chain_id: ChainId,
    files: RwLock<RangeMap<u64, RangeFile>>,
    /// The archived file that was read last. Opening an object takes a request.
    last_opened: Mutex<Option<(PathBuf, Arc<dyn DiskFile>)>>,
}

impl RangeStore {
    /// Opens or creates the store in `dir`. With `archive`, new files go there. The caller must
    /// exclude other writers.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        archive: Option<PathBuf>,
        chain_id: ChainId,
    ) -> io::Result<Self> {
        create_dir_durably(&*disk, dir)?;
        let mut found = Vec::new();
        for name in disk.list(dir)? {
            if name.ends_with(".tmp") {
                disk.remove(&dir.join(name))?;
            } else if let Some(heights) = parse_name(&name) {
                let bytes = disk.open(&dir.join(&name)).and_then(|it| it.byte_len()).unwrap_or(0);
                found.push(RangeFile { heights, bytes, name });
            }
        }
        found.sort_by_key(|file| std::cmp::Reverse(file.heights.end - file.heights.start));
        let mut files = RangeMap::new();
        for file in found {
            if files.overlaps(&file.heights) {
                // A crash interrupted `remove_damaged`, and the original is still there.
                disk.remove(&dir.join(file.name))?;
            } else {
                files.insert(file.heights.clone(), file);
            }
        }
        disk.sync_dir(dir)?;
        let (dir, files, last_opened) = (dir.to_owned(), RwLock::new(files), Mutex::default());
        Ok(Self { disk, dir, archive, chain_id, files, last_opened })
    }

    /// Calls `visit` for each file, in the order of their heights. It must not change the store.
    pub fn for_each(&self, visit: impl FnMut(&RangeFile)) {
        self.files.read().iter().map(|(_, file)| file).for_each(visit);
    }

    /// Returns the first file that ends above `height`.
    pub fn file_from(&self, height: u64) -> Option<RangeFile> {
        self.files.read().overlapping(height..u64::MAX).next().map(|(_, file)| file.clone())
    }

    /// Returns the block at `height`, or `None` if the store does not hold it.
    ///
    /// # Errors
    /// Fails if the block is damaged, or in an archive that is unavailable.
    pub fn read(&self, height: u64) -> Result<Option<Vec<u8>>, ReadError> {
        let Some(file) = self.files.read().get(&height).cloned() else { return Ok(None) };
        self.read_in(&file, height).map(Some)
    }

    fn path(&self, file: &RangeFile) -> PathBuf {
        let archive = self.archive.as_ref().filter(|_| file.is_archived());
        archive.unwrap_or(&self.dir).join(&file.name).with_extension("blk")
    }

    fn sum(&self, height: u64, bytes: &[u8]) -> [u8; 16] {
        let (mut hasher, mut sum) = (blake3::Hasher::new_keyed(&self.chain_id), [0; 16]);
        hasher.update(&height.to_le_bytes()).update(bytes).finalize_xof().fill(&mut sum);
        sum
    }

    fn read_in(&self, file: &RangeFile, height: u64) -> Result<Vec<u8>, ReadError> {
        let path = self.path(file);
        let cached = self.last_opened.lock().take_if(|(last, _)| *last == path);
        let offset = HEADER.len() as u64 + 8 * (height - file.heights.start);
        let read = || -> io::Result<Option<Vec<u8>>> {
            let handle = cached.map_or_else(|| self.disk.open(&path), |(_, it)| Ok(it))?;
            let mut bounds = [[0; 8]; 2];
            handle.read_exact_at(bounds.as_flattened_mut(), offset)?;
            let [start, end] = bounds.map(u64::from_le_bytes);
            if start.saturating_add(16) > end || end > handle.byte_len()? {
                return Ok(None);
            }
            let mut bytes = vec![0; (end - start) as usize];
            handle.read_exact_at(&mut bytes, start)?;
            if is_object_url(&path) {
                *self.last_opened.lock() = Some((path.clone(), handle));
            }
            let sum = bytes.split_off(bytes.len() - 16);
            Ok((sum == self.sum(height, &bytes)).then_some(bytes))
        };
        match read() {
            Ok(Some(bytes)) => Ok(bytes),
            Ok(None) => {
                let what = "the block does not match its checksum".to_owned();
                Err(ReadError::Corrupt { path, offset, height, what })
            }
            Err(source) if file.is_archived() && source.kind() != io::ErrorKind::UnexpectedEof => {
                Err(ReadError::ArchiveUnavailable { path, height, source })
            }
            Err(source) => Err(ReadError::Io { what: "read", path, height, source }),
        }
    }

    /// Durably adds consecutive blocks from height `start` on. No blocks are a no-op.
    ///
    /// # Errors
    /// Fails on an I/O error; the store is then unchanged.
    ///
    /// # Panics
    /// Panics if the store already holds one of the heights.
    pub fn insert(&self, start: u64, blocks: &[Vec<u8>]) -> io::Result<()> {
        let Some(file) = self.write(start, blocks)? else { return Ok(()) };
        let mut files = self.files.write();
        assert!(!files.overlaps(&file.heights), "only missing blocks are inserted");
        files.insert(file.heights.clone(), file);
        Ok(())
    }

    fn write(&self, start: u64, blocks: &[Vec<u8>]) -> io::Result<Option<RangeFile>> {
        if blocks.is_empty() {
            return Ok(None);
        }
        let (mut out, mut offset) = (HEADER.to_vec(), HEADER.len() + 8 * (blocks.len() + 1));
        for size in [0].into_iter().chain(blocks.iter().map(|it| it.len() + 16)) {
            offset += size;
            out.extend((offset as u64).to_le_bytes());
        }
        for (height, block) in (start..).zip(blocks) {
            out.extend_from_slice(block);
            out.extend(self.sum(height, block));
        }
        let (end, sum) = (start + blocks.len() as u64, hex(checksum(&out).split_at(8).0));
        let (kind, bytes) =
            if self.archive.is_some() { ("ref", 0) } else { ("blk", offset as u64) };
        let name = format!("{start:020}-{end:020}-{sum}.{kind}");
        let file = RangeFile { heights: start..end, bytes, name };
        if let Some(archive) = self.archive.as_ref().filter(|it| !is_object_url(it)) {
            // Files under a mount point whose volume is absent would be hidden by the next mount.
            let earlier =
                self.files.read().iter().map(|it| it.1).find(|it| it.is_archived()).cloned();
            earlier.map(|earlier| self.disk.open(&self.path(&earlier))).transpose()?;
            create_dir_durably(&*self.disk, archive)?;
        }
        replace_durably(&*self.disk, &self.path(&file), &out)?;
        if self.scrub(&file)?.condition != Condition::Intact {
            self.disk.remove(&self.path(&file))?;
            return Err(io::Error::other(format!("{} does not read back", file.name)));
        }
        if file.is_archived() {
            replace_durably(&*self.disk, &self.dir.join(&file.name), &[])?;
        }
        Ok(Some(file))
    }

    /// Reads a block, and returns `None` if it is damaged.
    fn read_if_intact(&self, file: &RangeFile, height: u64) -> io::Result<Option<Vec<u8>>> {
        match self.read_in(file, height) {
            Err(error) if error.damaged_height().is_some() => Ok(None),
            read => read.map(Some).map_err(io::Error::other),
        }
    }

    /// Verifies every block of a file.
    ///
    /// # Errors
    /// Fails on an I/O error that does not mean damage.
    pub fn scrub(&self, file: &RangeFile) -> io::Result<Scrub> {
        if let Ok(handle) = self.disk.open(&self.path(file)) {
            handle.evict_from_cache(0, file.bytes);
        }
        let mut damaged = Vec::new();
        for height in file.heights.clone() {
            damaged.extend(self.read_if_intact(file, height)?.is_none().then_some(height));
        }
        let condition =
            if damaged.is_empty() { Condition::Intact } else { Condition::Damaged(damaged) };
        Ok(Scrub { heights: file.heights.clone(), bytes: file.bytes, condition })
    }

    /// Removes the damaged blocks of a file and keeps the others, so that the gaps can be filled.
    ///
    /// # Errors
    /// Fails on an I/O error; no intact block is lost.
    pub fn remove_damaged(&self, file: &RangeFile) -> io::Result<()> {
        let (mut parts, mut start, mut run) = (Vec::new(), file.heights.start, Vec::new());
        for height in file.heights.clone() {
            if let Some(block) = self.read_if_intact(file, height)? {
                run.push(block);
            } else {
                parts.extend(self.write(start, &std::mem::take(&mut run))?);
                start = height + 1;
            }
        }
        if start == file.heights.start {
            return Ok(());
        }
        parts.extend(self.write(start, &run)?);
        self.replace(file, parts)
    }

    /// Removes a file. One in the archive stays there.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn remove(&self, file: &RangeFile) -> io::Result<()> {
        self.replace(file, Vec::new())
    }

    fn replace(&self, file: &RangeFile, parts: Vec<RangeFile>) -> io::Result<()> {
        match self.disk.remove(&self.dir.join(&file.name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut files = self.files.write();
        files.remove(file.heights.clone());
        files.extend(parts.into_iter().map(|part| (part.heights.clone(), part)));
        drop(files);
        self.disk.sync_dir(&self.dir)
    }
}
