//! Checkpoints: the state of one partition at one height, so that a restart does not redo the
//! whole log. Partitions are checkpointed one by one, each at its own height; a restart loads
//! each and redoes the log from the lowest.
//!
//! ```text
//! p00007-00000000000000000812.ckpt
//! ┌──────────┬─────────┬───────────┬──────┬──────────┬────────┬─────────┬──────────┬────────┐
//! │ KANJOCKP │ version │ partition │ kind │ chain id │ height │ payload │ payload  │ BLAKE3 │
//! │ 8        │ u16     │ u16       │ u32  │ 32       │ u64    │ …       │ length 8 │ 32     │
//! └──────────┴─────────┴───────────┴──────┴──────────┴────────┴─────────┴──────────┴────────┘
//! p00007-00000000000000000930-00000000000000000812.ckpt: without what did not change since 812
//! ```
//! Kind 0 is whole. One of kind 1 builds on a whole one, whose height (u64) comes before its
//! payload, and stands in its name, so that it is known which files are still needed.
//!
//! Invariants:
//! - a checkpoint gets its name only after it was synced;
//! - the newest two of a partition are kept, with what they build on, so that a damaged one has a
//!   predecessor;
//! - a damaged checkpoint never keeps a node from starting while the log is whole: the older one,
//!   or none, is used and more of the log is redone;
//! - a file that has its name is never written to again: a node may go on reading it ([`Place`]).

use crate::ChainId;
use crate::bytes::{Bytes, hex};
use crate::disk::{Disk, DiskFile, PIECE_BYTES, create_dir_durably};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Read, Take, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const MAGIC: [u8; 8] = *b"KANJOCKP";
const VERSION: u16 = 2;
const HEADER_BYTES: usize = 56;
/// Kinds: all there is, and what changed since another.
const WHOLE: u32 = 0;
const NEWER: u32 = 1;
const FOOTER_BYTES: usize = 40;
const SUM_BYTES: usize = 32;
/// A file is read in pieces of so many bytes.
const READ_BYTES: usize = 256 << 10;
/// Bytes from which on the system is told that what was read won't be read again.
const FORGOTTEN_MIN: u64 = 4 << 20;
/// Checkpoints kept for each partition.
pub const KEPT_PER_PARTITION: usize = 2;

/// A checkpoint that was loaded and verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint<T = Vec<u8>> {
    /// The partition it belongs to.
    pub partition: u16,
    /// The state contains everything up to and including this height.
    pub height: u64,
    /// The height of the whole one that it builds on, if it is not whole itself.
    pub base: Option<u64>,
    /// What the caller wrote: its bytes, or what was made of them.
    pub payload: T,
}

/// Why bytes are not a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// Too short, or not a checkpoint at all.
    #[error("it is not a checkpoint: {0}")]
    NotACheckpoint(&'static str),
    /// A format this build does not read.
    #[error("format version {0} is not known, this build reads {VERSION}")]
    Version(u16),
    /// The content is damaged.
    #[error("it does not match its BLAKE3 checksum")]
    Checksum,
    /// The system, or the caller, can't read it.
    #[error("it cannot be read: {0}")]
    Read(String),
    /// It is whole, but not the one that its name or the caller says.
    #[error("it is of {what} {found}, expected {expected}")]
    Foreign {
        /// The field that differs.
        what: &'static str,
        /// What the file says.
        found: String,
        /// What it should say.
        expected: String,
    },
}

/// A checkpoint file that could not be used; the log makes up for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejected {
    /// The file.
    pub path: PathBuf,
    /// Why.
    pub reason: String,
}

/// The outcome of loading a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loaded<T = Vec<u8>> {
    /// The newest good checkpoint; `None` means: redo from the start of the log.
    pub checkpoint: Option<Checkpoint<T>>,
    /// Newer ones that are damaged or foreign. Worth a warning, not a failure.
    pub rejected: Vec<Rejected>,
}

/// Why checkpoints were not opened, written or loaded.
#[derive(Debug, thiserror::Error)]
#[error("cannot {what} {path}: {source}", path = path.display())]
pub struct CheckpointError {
    /// What was tried.
    pub what: &'static str,
    /// On which file or directory.
    pub path: PathBuf,
    /// What the system said.
    pub source: io::Error,
}

/// Checkpoints of a partition, each with the height of the one that it builds on.
type Heights = BTreeMap<u64, Option<u64>>;

/// Where a payload is found again. The file is never changed, and stays there as long as this is
/// held, even when the checkpoint is removed.
pub struct Place {
    /// The checkpoint's file.
    pub file: Arc<dyn DiskFile>,
    /// Where in it the payload begins.
    pub at: u64,
}

/// Which part of a partition's state is read.
pub enum Part<T> {
    /// All of it.
    Whole(Place),
    /// What a newer checkpoint lacks; what that one has may be left unread.
    Base(Place),
    /// The rest, after this came of the base.
    Newer(T),
}

/// The checkpoints in one directory.
pub struct CheckpointStore {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    chain_id: ChainId,
    heights: Mutex<BTreeMap<u16, Heights>>,
    /// Found damaged by `load`; they do not count among the two that are kept.
    damaged: Mutex<BTreeSet<PathBuf>>,
}

/// The chain and the content of a checkpoint file.
pub type Decoded<T = Vec<u8>> = (ChainId, Checkpoint<T>);

/// Decodes and verifies a checkpoint file. Never panics, whatever the bytes.
pub fn decode(mut bytes: &[u8]) -> Result<Decoded, DecodeError> {
    let length = bytes.len() as u64;
    read(&mut bytes, length, false, whole)
}

fn whole(payload: &mut Payload<'_>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    payload.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The payload of a checkpoint while it is read. Each piece is hashed, and then decoded, while it
/// is in the processor's caches.
pub type Payload<'a> = BufReader<Take<&'a mut dyn Read>>;

/// Hashes what is read.
struct HashingReader<'a> {
    source: &'a mut dyn Read,
    hasher: blake3::Hasher,
}

impl Read for HashingReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(out)?;
        self.hasher.update(out.get(..count).unwrap_or_default());
        Ok(count)
    }
}

/// Reads a file of `length` bytes; `take` makes of the payload what is wanted, and may leave some
/// of it if `is_base`. It sees bytes before their checksum is known to be right, so it must bear
/// any.
fn read<T>(
    source: &mut dyn Read,
    length: u64,
    is_base: bool,
    take: impl FnOnce(&mut Payload<'_>) -> io::Result<T>,
) -> Result<Decoded<T>, DecodeError> {
    let failed = |error: io::Error| DecodeError::Read(error.to_string());
    let short = || DecodeError::NotACheckpoint("it is too short");
    let payload_length = length.checked_sub((HEADER_BYTES + FOOTER_BYTES) as u64);
    let payload_length = payload_length.ok_or_else(short)?;
    let mut source = HashingReader { source, hasher: blake3::Hasher::new() };
    let mut header = [0; HEADER_BYTES];
    source.read_exact(&mut header).map_err(failed)?;
    let mut fields = Bytes::new(&header);
    if fields.array().ok_or_else(short)? != MAGIC {
        return Err(DecodeError::NotACheckpoint("it does not start with KANJOCKP"));
    }
    let version = fields.u16().ok_or_else(short)?;
    if version != VERSION {
        return Err(DecodeError::Version(version));
    }
    let mut parse = || -> Option<_> {
        Some((fields.u16()?, fields.u32()?, fields.array::<32>()?, fields.u64()?))
    };
    let (partition, kind, chain_id, height) = parse().ok_or_else(short)?;
    let mut base = [0; 8];
    let (base, payload_length) = match kind {
        WHOLE => (None, payload_length),
        NEWER => {
            let rest = payload_length.checked_sub(base.len() as u64).ok_or_else(short)?;
            source.read_exact(&mut base).map_err(failed)?;
            (Some(u64::from_le_bytes(base)), rest)
        }
        _ => return Err(DecodeError::NotACheckpoint("its kind is not known")),
    };
    let rest: &mut dyn Read = &mut source;
    let mut payload = BufReader::with_capacity(READ_BYTES, rest.take(payload_length));
    let taken = take(&mut payload);
    let surplus = io::copy(&mut payload, &mut io::sink()).map_err(failed)?;
    let (mut found_length, mut sum) = ([0; 8], [0; SUM_BYTES]);
    source.read_exact(&mut found_length).map_err(failed)?;
    let HashingReader { source, hasher } = source;
    source.read_exact(&mut sum).map_err(failed)?;
    let is_whole = u64::from_le_bytes(found_length) == payload_length;
    if !is_whole || *hasher.finalize().as_bytes() != sum {
        return Err(DecodeError::Checksum);
    }
    let payload = taken.map_err(failed)?;
    if surplus > 0 && !is_base {
        return Err(DecodeError::Read(format!("{surplus} bytes follow what it should hold")));
    }
    Ok((chain_id, Checkpoint { partition, height, base, payload }))
}

/// Reads a file from its start.
struct FromStart {
    file: Arc<dyn DiskFile>,
    at: u64,
}

impl Read for FromStart {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(out, self.at)?;
        self.at += count as u64;
        Ok(count)
    }
}

/// Hashes and buffers what goes to a file.
struct HashingWriter<'a> {
    file: &'a dyn DiskFile,
    hasher: blake3::Hasher,
    buffer: Vec<u8>,
    written: u64,
}

impl HashingWriter<'_> {
    fn flush_buffer(&mut self) -> io::Result<()> {
        self.hasher.update(&self.buffer);
        self.file.write_all_at(&self.buffer, self.written)?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

impl Write for HashingWriter<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let room = PIECE_BYTES.saturating_sub(self.buffer.len());
        let taken = data.get(..room).unwrap_or(data);
        self.buffer.extend_from_slice(taken);
        if self.buffer.len() >= PIECE_BYTES {
            self.flush_buffer()?;
            self.file.sync_data()?;
        }
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn file_name(partition: u16, height: u64, base: Option<u64>) -> String {
    let base = base.map(|base| format!("-{base:020}")).unwrap_or_default();
    format!("p{partition:05}-{height:020}{base}.ckpt")
}

fn parse_name(name: &str) -> Option<(u16, u64, Option<u64>)> {
    let mut parts = name.strip_prefix('p')?.strip_suffix(".ckpt")?.split('-');
    let (partition, height) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let base = parts.next().map(str::parse).transpose().ok()?;
    (file_name(partition, height, base) == name).then_some((partition, height, base))
}

/// Those that are kept for their own sake, the newest first, and not only as the base of others.
fn kept<'a>(
    heights: &'a Heights,
    is_good: impl Fn(u64, Option<u64>) -> bool + 'a,
) -> impl Iterator<Item = (u64, Option<u64>)> + 'a {
    let all = heights.iter().rev().map(|(height, base)| (*height, *base));
    all.filter(move |(height, base)| is_good(*height, *base)).take(KEPT_PER_PARTITION)
}

impl CheckpointStore {
    /// Opens the checkpoints in `dir`, creating it if needed, and removes half-written ones.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        chain_id: ChainId,
    ) -> Result<Self, CheckpointError> {
        let at = |what: &'static str, path: &Path| {
            let path = path.to_owned();
            move |source: io::Error| CheckpointError { what, path, source }
        };
        create_dir_durably(&*disk, dir).map_err(at("create", dir))?;
        let mut heights: BTreeMap<u16, Heights> = BTreeMap::new();
        for name in disk.list(dir).map_err(at("list", dir))? {
            if name.ends_with(".tmp") {
                let path = dir.join(&name);
                disk.remove(&path).map_err(at("remove", &path))?;
            } else if let Some((partition, height, base)) = parse_name(&name) {
                heights.entry(partition).or_default().insert(height, base);
            }
        }
        disk.sync_dir(dir).map_err(at("sync", dir))?;
        let (heights, damaged) = (Mutex::new(heights), Mutex::default());
        Ok(Self { disk, dir: dir.to_owned(), chain_id, heights, damaged })
    }

    /// Writes the checkpoint of a partition; `fill` writes the payload, in pieces of any size. With
    /// a `base` it holds only what changed since the whole checkpoint of that height. Durable when
    /// this returns `Ok`; after an error the earlier checkpoints are untouched.
    /// Different partitions may be written from different threads at once.
    pub fn write(
        &self,
        partition: u16,
        height: u64,
        base: Option<u64>,
        fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), CheckpointError> {
        let path = self.path(partition, height, base);
        if base.is_some_and(|base| !self.is_whole(partition, base)) {
            let source = io::Error::new(io::ErrorKind::NotFound, "what it builds on is gone");
            return Err(CheckpointError { what: "write", path, source });
        }
        let temporary = path.with_extension("ckpt.tmp");
        let written = self
            .write_file(&temporary, partition, height, base, fill)
            .and_then(|()| self.disk.rename(&temporary, &path));
        if let Err(source) = written {
            // Gives the space back; if that fails too, opening the store removes it.
            let _ = self.disk.remove(&temporary);
            return Err(CheckpointError { what: "write", path, source });
        }
        let synced = self.disk.sync_dir(&self.dir);
        self.damaged.lock().remove(&path);
        synced.map_err(|source| CheckpointError { what: "sync the name of", path, source })?;
        self.heights.lock().entry(partition).or_default().insert(height, base);
        self.remove_old(partition);
        Ok(())
    }

    fn path(&self, partition: u16, height: u64, base: Option<u64>) -> PathBuf {
        self.dir.join(file_name(partition, height, base))
    }

    /// Is there a whole checkpoint of this height that is not known to be damaged?
    fn is_whole(&self, partition: u16, height: u64) -> bool {
        let all = self.heights.lock();
        let found = all.get(&partition).and_then(|heights| heights.get(&height));
        found == Some(&None) && !self.damaged.lock().contains(&self.path(partition, height, None))
    }

    fn write_file(
        &self,
        path: &Path,
        partition: u16,
        height: u64,
        base: Option<u64>,
        fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let file = self.disk.create(path)?;
        let hasher = blake3::Hasher::new();
        let buffer = Vec::with_capacity(PIECE_BYTES);
        let mut writer = HashingWriter { file: &*file, hasher, buffer, written: 0 };
        writer.buffer.extend(MAGIC);
        writer.buffer.extend(VERSION.to_le_bytes());
        writer.buffer.extend(partition.to_le_bytes());
        writer.buffer.extend(if base.is_some() { NEWER } else { WHOLE }.to_le_bytes());
        writer.buffer.extend(self.chain_id);
        writer.buffer.extend(height.to_le_bytes());
        assert_eq!(writer.buffer.len(), HEADER_BYTES);
        writer.buffer.extend(base.into_iter().flat_map(u64::to_le_bytes));
        let header = writer.buffer.len() as u64;
        fill(&mut writer)?;
        let length = writer.written + writer.buffer.len() as u64 - header;
        writer.buffer.extend(length.to_le_bytes());
        writer.flush_buffer()?;
        let sum = writer.hasher.finalize();
        file.write_all_at(sum.as_bytes(), writer.written)?;
        file.sync_data()
    }

    /// Removes all but the newest two good checkpoints and what they build on. Failing is harmless:
    /// they only take space, and the next write tries again.
    fn remove_old(&self, partition: u16) {
        let mut all = self.heights.lock();
        let mut damaged = self.damaged.lock();
        let Some(heights) = all.get_mut(&partition) else { return };
        let is_good = |height, base| !damaged.contains(&self.path(partition, height, base));
        let needed: BTreeSet<u64> = kept(heights, is_good)
            .flat_map(|(height, base)| [Some(height), base])
            .flatten()
            .collect();
        heights.retain(|height, base| {
            let path = self.path(partition, *height, *base);
            let stays = needed.contains(height) || self.disk.remove(&path).is_err();
            if !stays {
                damaged.remove(&path);
            }
            stays
        });
    }

    /// Loads the newest good checkpoint of a partition.
    pub fn load(&self, partition: u16) -> Result<Loaded, CheckpointError> {
        self.load_at_most(partition, u64::MAX)
    }

    /// Loads the newest good checkpoint that is not above `height_max`: one above the end of
    /// the log must not be used, it contains blocks that the log cannot vouch for.
    pub fn load_at_most(&self, partition: u16, height_max: u64) -> Result<Loaded, CheckpointError> {
        self.read_at_most(partition, height_max, |payload, _| whole(payload))
    }

    /// As [`CheckpointStore::load_at_most`], with what `take` makes of the payload, whose bytes are
    /// never in memory all at once. It must bear any bytes: whether they are right shows at their
    /// end. A checkpoint that it can't read is rejected like a damaged one. Of one that builds on
    /// another, the other is read first.
    pub fn read_at_most<T>(
        &self,
        partition: u16,
        height_max: u64,
        take: impl Fn(&mut Payload<'_>, Part<T>) -> io::Result<T>,
    ) -> Result<Loaded<T>, CheckpointError> {
        let heights: Vec<(u64, Option<u64>)> = {
            let all = self.heights.lock();
            let heights = all.get(&partition).into_iter().flatten().rev();
            let heights = heights.map(|(height, base)| (*height, *base));
            heights.filter(|(height, _)| *height <= height_max).collect()
        };
        let mut loaded = Loaded { checkpoint: None, rejected: Vec::new() };
        for (height, base) in heights {
            match self.read_with_base(partition, height, base, &take) {
                Ok(checkpoint) => {
                    loaded.checkpoint = Some(checkpoint);
                    break;
                }
                Err(rejected) => {
                    let mut damaged = self.damaged.lock();
                    damaged.insert(self.path(partition, height, base));
                    damaged.insert(rejected.path.clone());
                    loaded.rejected.push(rejected);
                }
            }
        }
        Ok(loaded)
    }

    fn read_with_base<T>(
        &self,
        partition: u16,
        height: u64,
        base: Option<u64>,
        take: impl Fn(&mut Payload<'_>, Part<T>) -> io::Result<T>,
    ) -> Result<Checkpoint<T>, Rejected> {
        let Some(base) = base else {
            let take = |payload: &mut Payload<'_>, place| take(payload, Part::Whole(place));
            return self.read_file(partition, height, None, false, take);
        };
        let take_base = |payload: &mut Payload<'_>, place| take(payload, Part::Base(place));
        let part = Part::Newer(self.read_file(partition, base, None, true, take_base)?.payload);
        self.read_file(partition, height, Some(base), false, |payload, _| take(payload, part))
    }

    fn read_file<T>(
        &self,
        partition: u16,
        height: u64,
        base: Option<u64>,
        is_base: bool,
        take: impl FnOnce(&mut Payload<'_>, Place) -> io::Result<T>,
    ) -> Result<Checkpoint<T>, Rejected> {
        let path = self.path(partition, height, base);
        let reject =
            |error: DecodeError| Rejected { path: path.clone(), reason: error.to_string() };
        let failed = |error: io::Error| reject(DecodeError::Read(error.to_string()));
        let file = self.disk.open(&path).map_err(failed)?;
        let length = file.byte_len().map_err(failed)?;
        // Before the payload of one that builds on another stands the height of that.
        let at = (HEADER_BYTES + base.map_or(0, |base| base.to_le_bytes().len())) as u64;
        let place = Place { file: Arc::clone(&file), at };
        let mut unread = 0;
        let take = |payload: &mut Payload<'_>| {
            take(payload, place).inspect(|_| unread = payload.get_ref().limit())
        };
        let found = read(&mut FromStart { file: Arc::clone(&file), at: 0 }, length, is_base, take);
        // Nobody comes back to a newer one, or to what it replaces of its base. In the system's
        // cache they would take gigabytes of fresh memory, which costs more than reading them.
        let spent = if base.is_some() { length } else { unread };
        if spent >= FORGOTTEN_MIN {
            file.forget(length - spent, spent);
        }
        let (chain_id, checkpoint) = found.map_err(reject)?;
        let foreign = |what, found: String, expected: String| {
            Err(reject(DecodeError::Foreign { what, found, expected }))
        };
        if chain_id != self.chain_id {
            return foreign("chain", hex(&chain_id), hex(&self.chain_id));
        }
        if checkpoint.partition != partition {
            return foreign("partition", checkpoint.partition.to_string(), partition.to_string());
        }
        if checkpoint.height != height {
            return foreign("height", checkpoint.height.to_string(), height.to_string());
        }
        if checkpoint.base != base {
            let say = |base: Option<u64>| base.map_or("none".to_owned(), |base| base.to_string());
            return foreign("base", say(checkpoint.base), say(base));
        }
        Ok(checkpoint)
    }

    /// Partitions and heights for which there are checkpoints, good or not, but for those that are
    /// there only because newer ones build on them.
    pub fn list(&self) -> Vec<(u16, u64)> {
        let all = self.heights.lock();
        let of_partition = |(partition, heights): (&u16, &Heights)| {
            let mut found: Vec<(u16, u64)> =
                kept(heights, |_, _| true).map(|(height, _)| (*partition, height)).collect();
            found.reverse();
            found
        };
        all.iter().flat_map(of_partition).collect()
    }
}
