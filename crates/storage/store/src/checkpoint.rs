//! Checkpoints: the state of one partition at one height, so that recovery need not redo the whole
//! log. Checkpointing is fuzzy: each partition is saved at its own height, and recovery redoes the
//! log from the lowest of them.
//!
//! ```text
//! p00007-00000000000000000812.ckpt
//! ┌──────────┬─────────┬───────────┬──────┬──────────┬────────┬─────────┬──────────┬────────┐
//! │ KANJOCKP │ version │ partition │ kind │ chain id │ height │ payload │ payload  │ BLAKE3 │
//! │ 8        │ u16     │ u16       │ u32  │ 32       │ u64    │ …       │ length 8 │ 32     │
//! └──────────┴─────────┴───────────┴──────┴──────────┴────────┴─────────┴──────────┴────────┘
//! p00007-00000000000000000930-00000000000000000812.ckpt: incremental, based on height 812
//! ```
//! Kind 0 is a full checkpoint. Kind 1 is incremental and based on a full one. The base's height
//! precedes the payload (as a `u64`) and is also part of the file name, so a directory listing
//! shows which files are still needed.
//!
//! # Invariants
//! - A checkpoint is renamed to its final name only after fsync.
//! - The newest two checkpoints of a partition are retained, with their bases, so that a corrupt
//!   one has a fallback.
//! - While the log is complete, a corrupt checkpoint never prevents startup: recovery uses an older
//!   one, or none, and redoes more of the log.
//! - A file is immutable once renamed.

use crate::ChainId;
use crate::bytes::hex;
use crate::cursor::Cursor;
use crate::disk::{Disk, DiskFile, SYNC_CHUNK_BYTES, create_dir_durably};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Read, Take, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const MAGIC: [u8; 8] = *b"KANJOCKP";
const VERSION: u16 = 2;
const HEADER_BYTES: usize = 56;
/// Checkpoint kinds: full and incremental.
const FULL: u32 = 0;
const INCREMENTAL: u32 = 1;
const FOOTER_BYTES: usize = 40;
const SUM_BYTES: usize = 32;
/// Size of the read buffer.
const READ_BYTES: usize = 256 << 10;
/// Minimum size of a range that is evicted from the page cache after it has been read.
const EVICT_BYTES_MIN: u64 = 4 << 20;
/// Number of checkpoints retained per partition.
pub const RETAINED_PER_PARTITION: usize = 2;

/// A checkpoint that was loaded and verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint<T = Vec<u8>> {
    /// The partition number.
    pub partition: u16,
    /// The state includes all blocks up to and including this height.
    pub height: u64,
    /// The height of the base checkpoint, if this one is incremental.
    pub base: Option<u64>,
    /// The payload, as raw bytes or as decoded by the caller.
    pub payload: T,
}

/// The reason a checkpoint cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The data is truncated or not a checkpoint.
    #[error("not a checkpoint: {0}")]
    NotACheckpoint(&'static str),
    /// The format version is unsupported.
    #[error("unsupported format version {0}; this build reads version {VERSION}")]
    Version(u16),
    /// The content is corrupt.
    #[error("it does not match its BLAKE3 checksum")]
    Checksum,
    /// Reading the file or decoding its payload failed.
    #[error("it cannot be read: {0}")]
    Read(String),
    /// The checkpoint is intact but does not match its file name or the expected chain.
    #[error("it is for {what} {found}, expected {expected}")]
    Mismatch {
        /// The field that differs.
        what: &'static str,
        /// The value in the file.
        found: String,
        /// The expected value.
        expected: String,
    },
}

/// An unusable checkpoint file. Recovery falls back to an older one or to the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectedCheckpoint {
    /// The file's path.
    pub path: PathBuf,
    /// The reason it was rejected.
    pub reason: String,
}

/// The outcome of loading a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadOutcome<T = Vec<u8>> {
    /// The newest valid checkpoint. `None` means that the log must be redone from its start.
    pub checkpoint: Option<Checkpoint<T>>,
    /// Newer checkpoints that are corrupt or mismatched. They warrant a warning, not a failure.
    pub rejected: Vec<RejectedCheckpoint>,
}

/// An I/O error in the checkpoint store.
#[derive(Debug, thiserror::Error)]
#[error("cannot {what} {path}: {source}", path = path.display())]
pub struct CheckpointError {
    /// The operation that failed.
    pub what: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// The underlying error.
    pub source: io::Error,
}

/// A partition's checkpoints: maps each height to its base's height, if incremental.
type Heights = BTreeMap<u64, Option<u64>>;

/// The role of the payload being read.
pub enum PayloadKind<T> {
    /// A full checkpoint, read on its own.
    Full,
    /// The base of an incremental checkpoint. Trailing data that the latter replaces may be left
    /// unread.
    Base,
    /// An incremental checkpoint, with the result of decoding its base.
    Incremental(T),
}

/// The checkpoints stored in one directory.
pub struct CheckpointStore {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    chain_id: ChainId,
    heights: Mutex<BTreeMap<u16, Heights>>,
    /// Files that `load` found corrupt. They do not count towards the two that are retained.
    damaged: Mutex<BTreeSet<PathBuf>>,
}

/// A checkpoint file's chain id and content.
pub type DecodedCheckpoint<T = Vec<u8>> = (ChainId, Checkpoint<T>);

/// Decodes and verifies a checkpoint file. Never panics on any input.
pub fn decode(mut bytes: &[u8]) -> Result<DecodedCheckpoint, DecodeError> {
    let length = bytes.len() as u64;
    read(&mut bytes, length, false, read_payload)
}

fn read_payload(payload: &mut Payload<'_>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    payload.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// A streaming reader of a checkpoint's payload. Each chunk is hashed and then decoded while it is
/// still in the CPU cache.
pub type Payload<'a> = BufReader<Take<&'a mut dyn Read>>;

/// A reader that hashes all data it returns.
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

/// Reads a checkpoint file of `length` bytes. `parse_payload` decodes the payload and may stop
/// early if `is_base`. It runs before the checksum is verified, so it must tolerate arbitrary
/// input.
fn read<T>(
    source: &mut dyn Read,
    length: u64,
    is_base: bool,
    parse_payload: impl FnOnce(&mut Payload<'_>) -> io::Result<T>,
) -> Result<DecodedCheckpoint<T>, DecodeError> {
    let failed = |error: io::Error| DecodeError::Read(error.to_string());
    let short = || DecodeError::NotACheckpoint("it is too short");
    let payload_length = length.checked_sub((HEADER_BYTES + FOOTER_BYTES) as u64);
    let payload_length = payload_length.ok_or_else(short)?;
    let mut source = HashingReader { source, hasher: blake3::Hasher::new() };
    let mut header = [0; HEADER_BYTES];
    source.read_exact(&mut header).map_err(failed)?;
    let mut fields = Cursor::new("checkpoint header", &header);
    if fields.array().map_err(|_| short())? != MAGIC {
        return Err(DecodeError::NotACheckpoint("it does not start with KANJOCKP"));
    }
    let version = fields.u16().map_err(|_| short())?;
    if version != VERSION {
        return Err(DecodeError::Version(version));
    }
    let mut parse = || -> Option<_> {
        Some((
            fields.u16().ok()?,
            fields.u32().ok()?,
            fields.array::<32>().ok()?,
            fields.u64().ok()?,
        ))
    };
    let (partition, kind, chain_id, height) = parse().ok_or_else(short)?;
    let mut base = [0; 8];
    let (base, payload_length) = match kind {
        FULL => (None, payload_length),
        INCREMENTAL => {
            let rest = payload_length.checked_sub(base.len() as u64).ok_or_else(short)?;
            source.read_exact(&mut base).map_err(failed)?;
            (Some(u64::from_le_bytes(base)), rest)
        }
        _ => return Err(DecodeError::NotACheckpoint("unknown checkpoint kind")),
    };
    let rest: &mut dyn Read = &mut source;
    let mut payload = BufReader::with_capacity(READ_BYTES, rest.take(payload_length));
    let consumed = parse_payload(&mut payload);
    let surplus = io::copy(&mut payload, &mut io::sink()).map_err(failed)?;
    let (mut found_length, mut sum) = ([0; 8], [0; SUM_BYTES]);
    source.read_exact(&mut found_length).map_err(failed)?;
    let HashingReader { source, hasher } = source;
    source.read_exact(&mut sum).map_err(failed)?;
    let is_whole = u64::from_le_bytes(found_length) == payload_length;
    if !is_whole || *hasher.finalize().as_bytes() != sum {
        return Err(DecodeError::Checksum);
    }
    let payload = consumed.map_err(failed)?;
    if surplus > 0 && !is_base {
        return Err(DecodeError::Read(format!(
            "{surplus} bytes follow the end of the decoded payload"
        )));
    }
    Ok((chain_id, Checkpoint { partition, height, base, payload }))
}

/// A sequential reader over a file with positioned reads.
struct SequentialReader {
    file: Arc<dyn DiskFile>,
    offset: u64,
}

impl Read for SequentialReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(out, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

/// A buffered writer that hashes its output and syncs after each chunk.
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
        let space = SYNC_CHUNK_BYTES.saturating_sub(self.buffer.len());
        let consumed = data.get(..space).unwrap_or(data);
        self.buffer.extend_from_slice(consumed);
        if self.buffer.len() >= SYNC_CHUNK_BYTES {
            self.flush_buffer()?;
            self.file.sync_data()?;
        }
        Ok(consumed.len())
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

/// Returns the checkpoints retained in their own right (not only as a base), newest first.
fn retained<'a>(
    heights: &'a Heights,
    is_good: impl Fn(u64, Option<u64>) -> bool + 'a,
) -> impl Iterator<Item = (u64, Option<u64>)> + 'a {
    let all = heights.iter().rev().map(|(height, base)| (*height, *base));
    all.filter(move |(height, base)| is_good(*height, *base)).take(RETAINED_PER_PARTITION)
}

impl CheckpointStore {
    /// Opens the store in `dir`, creating the directory if needed and removing partially written
    /// files.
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

    /// Durably writes a partition's checkpoint. `fill` streams the payload. With `base`, the
    /// checkpoint is incremental and holds only what changed since the full checkpoint at that
    /// height.
    ///
    /// After an error, earlier checkpoints are intact. Different partitions may be written
    /// concurrently.
    pub fn write(
        &self,
        partition: u16,
        height: u64,
        base: Option<u64>,
        fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), CheckpointError> {
        let path = self.path(partition, height, base);
        if base.is_some_and(|base| !self.has_full(partition, base)) {
            let source = io::Error::new(io::ErrorKind::NotFound, "its base checkpoint is missing");
            return Err(CheckpointError { what: "write", path, source });
        }
        let temporary = path.with_extension("ckpt.tmp");
        let written = self
            .write_file(&temporary, partition, height, base, fill)
            .and_then(|()| self.disk.rename(&temporary, &path));
        if let Err(source) = written {
            // Free the space. If this fails too, the next `open` removes the file.
            let _ = self.disk.remove(&temporary);
            return Err(CheckpointError { what: "write", path, source });
        }
        let synced = self.disk.sync_dir(&self.dir);
        self.damaged.lock().remove(&path);
        synced.map_err(|source| CheckpointError {
            what: "sync the directory entry of",
            path,
            source,
        })?;
        self.heights.lock().entry(partition).or_default().insert(height, base);
        self.remove_old(partition);
        Ok(())
    }

    fn path(&self, partition: u16, height: u64, base: Option<u64>) -> PathBuf {
        self.dir.join(file_name(partition, height, base))
    }

    /// Returns whether there is a full checkpoint at this height that is not known to be corrupt.
    fn has_full(&self, partition: u16, height: u64) -> bool {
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
        let buffer = Vec::with_capacity(SYNC_CHUNK_BYTES);
        let mut writer = HashingWriter { file: &*file, hasher, buffer, written: 0 };
        writer.buffer.extend(MAGIC);
        writer.buffer.extend(VERSION.to_le_bytes());
        writer.buffer.extend(partition.to_le_bytes());
        writer.buffer.extend(if base.is_some() { INCREMENTAL } else { FULL }.to_le_bytes());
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

    /// Removes all but the newest two valid checkpoints and their bases. Failures only waste space,
    /// and the next write retries.
    fn remove_old(&self, partition: u16) {
        let mut all = self.heights.lock();
        let mut damaged = self.damaged.lock();
        let Some(heights) = all.get_mut(&partition) else { return };
        let is_good = |height, base| !damaged.contains(&self.path(partition, height, base));
        let needed: BTreeSet<u64> = retained(heights, is_good)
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

    /// Loads the newest valid checkpoint of a partition.
    pub fn load(&self, partition: u16) -> Result<LoadOutcome, CheckpointError> {
        self.load_at_most(partition, u64::MAX)
    }

    /// Loads the newest valid checkpoint at or below `height_max`. A checkpoint beyond the end of
    /// the log must not be used, because it includes blocks that the log does not have.
    pub fn load_at_most(
        &self,
        partition: u16,
        height_max: u64,
    ) -> Result<LoadOutcome, CheckpointError> {
        self.read_at_most(partition, height_max, |payload, _| read_payload(payload))
    }

    /// Streams the checkpoint that [`CheckpointStore::load_at_most`] would load through
    /// `parse_payload`, without holding the whole payload in memory. An incremental checkpoint's
    /// base is read first.
    ///
    /// `parse_payload` must tolerate arbitrary input, because the checksum is verified only at the
    /// end. If it fails, the checkpoint is rejected like a corrupt one.
    pub fn read_at_most<T>(
        &self,
        partition: u16,
        height_max: u64,
        parse_payload: impl Fn(&mut Payload<'_>, PayloadKind<T>) -> io::Result<T>,
    ) -> Result<LoadOutcome<T>, CheckpointError> {
        let heights: Vec<(u64, Option<u64>)> = {
            let all = self.heights.lock();
            let heights = all.get(&partition).into_iter().flatten().rev();
            let heights = heights.map(|(height, base)| (*height, *base));
            heights.filter(|(height, _)| *height <= height_max).collect()
        };
        let mut loaded = LoadOutcome { checkpoint: None, rejected: Vec::new() };
        for (height, base) in heights {
            match self.read_with_base(partition, height, base, &parse_payload) {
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
        parse_payload: impl Fn(&mut Payload<'_>, PayloadKind<T>) -> io::Result<T>,
    ) -> Result<Checkpoint<T>, RejectedCheckpoint> {
        let Some(base) = base else {
            let parse_payload =
                |payload: &mut Payload<'_>| parse_payload(payload, PayloadKind::Full);
            return self.read_file(partition, height, None, false, parse_payload);
        };
        let parse_base = |payload: &mut Payload<'_>| parse_payload(payload, PayloadKind::Base);
        let part = PayloadKind::Incremental(
            self.read_file(partition, base, None, true, parse_base)?.payload,
        );
        self.read_file(partition, height, Some(base), false, |payload| parse_payload(payload, part))
    }

    fn read_file<T>(
        &self,
        partition: u16,
        height: u64,
        base: Option<u64>,
        is_base: bool,
        parse_payload: impl FnOnce(&mut Payload<'_>) -> io::Result<T>,
    ) -> Result<Checkpoint<T>, RejectedCheckpoint> {
        let path = self.path(partition, height, base);
        let reject = |error: DecodeError| RejectedCheckpoint {
            path: path.clone(),
            reason: error.to_string(),
        };
        let failed = |error: io::Error| reject(DecodeError::Read(error.to_string()));
        let file = self.disk.open(&path).map_err(failed)?;
        let length = file.byte_len().map_err(failed)?;
        let mut unread = 0;
        let parse_payload = |payload: &mut Payload<'_>| {
            parse_payload(payload).inspect(|_| unread = payload.get_ref().limit())
        };
        let found = read(
            &mut SequentialReader { file: Arc::clone(&file), offset: 0 },
            length,
            is_base,
            parse_payload,
        );
        // An incremental checkpoint, and the part of its base that it replaces, are never read
        // again. Caching them would take gigabytes of fresh memory, which costs more than the read.
        let evictable = if base.is_some() { length } else { unread };
        if evictable >= EVICT_BYTES_MIN {
            file.evict_from_cache(length - evictable, evictable);
        }
        let (chain_id, checkpoint) = found.map_err(reject)?;
        let mismatch = |what, found: String, expected: String| {
            Err(reject(DecodeError::Mismatch { what, found, expected }))
        };
        if chain_id != self.chain_id {
            return mismatch("chain", hex(&chain_id), hex(&self.chain_id));
        }
        if checkpoint.partition != partition {
            return mismatch("partition", checkpoint.partition.to_string(), partition.to_string());
        }
        if checkpoint.height != height {
            return mismatch("height", checkpoint.height.to_string(), height.to_string());
        }
        if checkpoint.base != base {
            let describe =
                |base: Option<u64>| base.map_or("none".to_owned(), |base| base.to_string());
            return mismatch("base", describe(checkpoint.base), describe(base));
        }
        Ok(checkpoint)
    }

    /// Deletes the checkpoints that reads have rejected, and returns their number.
    pub fn remove_rejected(&self) -> Result<usize, CheckpointError> {
        let damaged = std::mem::take(&mut *self.damaged.lock());
        for (partition, heights) in &mut *self.heights.lock() {
            heights
                .retain(|height, base| !damaged.contains(&self.path(*partition, *height, *base)));
        }
        for path in &damaged {
            match self.disk.remove(path) {
                Err(source) if source.kind() != io::ErrorKind::NotFound => {
                    return Err(CheckpointError { what: "remove", path: path.clone(), source });
                }
                _ => {}
            }
        }
        Ok(damaged.len())
    }

    /// Lists the (partition, height) of all checkpoints, valid or not, except those retained only
    /// as a base.
    pub fn list(&self) -> Vec<(u16, u64)> {
        let all = self.heights.lock();
        let of_partition = |(partition, heights): (&u16, &Heights)| {
            let mut found: Vec<(u16, u64)> =
                retained(heights, |_, _| true).map(|(height, _)| (*partition, height)).collect();
            found.reverse();
            found
        };
        all.iter().flat_map(of_partition).collect()
    }
}
