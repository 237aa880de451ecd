//! Snapshots: the certified state at one height, which replaces the blocks below it.
//!
//! ```text
//!   0                        S                           tip
//!   ├─ folded into snapshot ─┼─ tail: at least a window ─┤
//! DIR/snapshots/S/manifest   what the chunks must hash to, with the header that certifies it
//! DIR/snapshots/S/chunks/    the chunks, stored as the blocks of a block log
//! ```
//! The state root covers the rows, and the timers, indexes and totals follow from those. It does
//! not cover the remembered transaction ids and idempotency keys. A snapshot therefore holds none,
//! and is only ever used with a tail so long that all of them have expired: crash recovery then
//! fills both windows from the tail's certified blocks.
//!
//! A standalone node may [remove](super::archive) blocks sooner than that. It therefore keeps the
//! ids and keys that still count in `DIR/snapshots/S/window/`, which it neither certifies nor
//! sends.
//!
//! # Invariants
//! - A member's durable certified tip is more than [`window_ms`] younger than every snapshot.
//! - The log holds every block from the newest snapshot's height on, including that one.
//! - A snapshot's directory is complete once it has its name, and never changes.

pub mod build;
pub mod format;
pub mod load;
mod rows;
mod shared;
pub mod staging;
pub mod window;

pub use format::InvalidSnapshot;

use crate::config::Config;
use crate::persist::blocks::{BlockReader, HeaderHashes, HistoryError};
use format::{ChunkRange, HISTORY_CHUNK_LEN, Manifest, StateChunk, Version};
use kanjo_cache::StoreError;
use kanjo_store::BlockRef;
use kanjo_store::disk::{Disk, create_dir_durably, replace_durably};
use kanjo_store::index::IndexError;
use kanjo_store::log::{
    AppendError, BlockLog, Condition, LogOptions, LogReader, OpenError, ReadError,
};
use kanjo_types::record::RowKey;
use kanjo_types::{ChainId, Genesis, Table, codec};
use parking_lot::RwLock;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

/// Maximum size of a segment of chunks. Opening a snapshot reads the last one.
const SEGMENT_BYTES_MAX: u64 = 8 << 20;
/// Snapshots kept by a running node. The older one lets a transfer finish.
const KEPT_MAX: usize = 2;

/// A snapshot could not be built, read or installed.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// A file could not be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Its content is wrong.
    #[error(transparent)]
    Invalid(#[from] InvalidSnapshot),
    /// The log does not start at the genesis, and no snapshot replaces the missing blocks.
    #[error("the log starts at block {0}, but no snapshot covers the blocks below it")]
    Missing(u64),
    /// The same on a standalone node, which has no peers.
    #[error(
        "blocks below {0} were pruned, and the snapshot that replaces them is missing or damaged. \
        Put 'snapshots' back into the data directory, or restore the node from a backup"
    )]
    Lost(u64),
    /// One of its logs could not be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// One of its logs could not be written.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// A chunk could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A block could not be read.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The temporary store for its rows failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A state that was rebuilt from the snapshot would not know all transactions that can still
    /// be repeated.
    #[error(
        "the state cannot be rebuilt from the snapshot at block {0}: the list of recent transactions \
        beside it is missing or damaged, so they could be paid twice. Put 'snapshots' \
        back into the data directory, or restore the node from a backup"
    )]
    WindowLost(u64),
    /// Its rows could not be indexed.
    #[error(transparent)]
    Index(#[from] IndexError),
    /// The disk has no space for it besides the reserve for operators.
    #[error("it would take the disk space that is reserved for operators")]
    Reserve,
    /// The node is stopping.
    #[error("the node is stopping")]
    Stopping,
}

pub(crate) fn io_error(path: &Path) -> impl FnOnce(io::Error) -> SnapshotError + '_ {
    move |source| SnapshotError::Io { path: path.to_owned(), source }
}

/// Returns for how long after a transaction its id or its idempotency key can matter, in
/// milliseconds.
pub fn window_ms(genesis: &Genesis) -> u64 {
    genesis.rules.replay_window_ms + genesis.rules.idempotency_window_ms
}

/// The place of a node's snapshots.
#[derive(Clone)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct SnapshotFiles {
    pub disk: Arc<dyn Disk>,
    /// The data directory.
    pub data: PathBuf,
    pub chain: ChainId,
    /// The segment size of the member's logs.
    pub segment_bytes: u64,
    /// The memory for building a snapshot, in bytes.
    pub memory_bytes: usize,
    /// The free disk space that building one must leave, in bytes.
    pub reserve_bytes: u64,
}

impl SnapshotFiles {
    /// Describes the snapshots in the configured data directory, without reading them.
    pub fn new(config: &Config, disk: Arc<dyn Disk>, chain: ChainId) -> Self {
        let segment_bytes = config.segment_bytes;
        let memory_bytes = config.cache_shares().snapshot;
        // The margin covers what a build and the logs write between two checks.
        let reserve_bytes =
            config.disk_reserve().saturating_add(config.disk_reserve().min(32 << 20) / 2);
        Self { disk, data: config.data.clone(), chain, segment_bytes, memory_bytes, reserve_bytes }
    }

    /// Describes the snapshots in the data directory `dir`, for a caller that builds none.
    pub fn read_only(dir: &Path, disk: Arc<dyn Disk>, chain: ChainId) -> Self {
        let (data, segment_bytes) = (dir.to_owned(), LogOptions::default().segment_bytes);
        Self { disk, data, chain, segment_bytes, memory_bytes: 0, reserve_bytes: 0 }
    }

    /// Fails if `bytes` more would take the disk's reserve.
    pub fn check_space(&self, bytes: usize) -> Result<(), SnapshotError> {
        let needed = self.reserve_bytes.saturating_add(bytes as u64);
        let is_short = crate::persist::data::disk_free(&self.data).is_some_and(|it| it < needed);
        if is_short { Err(SnapshotError::Reserve) } else { Ok(()) }
    }

    fn root(&self) -> PathBuf {
        self.data.join("snapshots")
    }

    fn path(&self, height: u64) -> PathBuf {
        self.root().join(format!("{height:020}"))
    }

    /// Returns the heights of the complete snapshots, in ascending order.
    fn heights(&self) -> Result<Vec<u64>, SnapshotError> {
        let root = self.root();
        if !root.exists() {
            return Ok(Vec::new());
        }
        let entries = fs::read_dir(&root).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let height = |entry: &fs::DirEntry| entry.file_name().to_str()?.parse().ok();
        let mut heights: Vec<u64> =
            entries.map_err(io_error(&root))?.iter().filter_map(height).collect();
        heights.sort_unstable();
        Ok(heights)
    }

    /// Opens the newest snapshot, if there is one.
    pub fn newest(&self) -> Result<Option<Snapshot>, SnapshotError> {
        self.heights()?.last().map(|height| self.open(*height)).transpose()
    }

    /// Works like [`Self::newest`], for a caller that fails only if it needs the snapshot.
    pub fn newest_or_warn(&self) -> Option<Snapshot> {
        self.newest()
            .inspect_err(|error| tracing::warn!(%error, "the newest snapshot cannot be opened"))
            .ok()?
    }

    /// Opens the newest snapshot that a standalone node's `blocks` continue. It may lack one only
    /// if it has pruned nothing.
    pub(crate) fn standalone(
        &self,
        genesis: &Genesis,
        blocks: &BlockReader,
    ) -> Result<Option<Snapshot>, SnapshotError> {
        // In a copy of a running node, a snapshot may be ahead of the log.
        let held = blocks.first_held()..blocks.next_height();
        for height in self.heights()?.into_iter().rev().filter(|height| held.contains(height)) {
            let logged = blocks.header_hashes(height..height + 1)?;
            let verified = self.open(height).and_then(|it| {
                it.manifest.verify(genesis)?;
                Ok(it)
            });
            match verified {
                Ok(it) if logged == [it.manifest.at.header.hash().0] => return Ok(Some(it)),
                Ok(_) => tracing::warn!(height, "a snapshot is of another history"),
                Err(error) => tracing::warn!(height, %error, "a snapshot cannot be opened"),
            }
        }
        if held.start == 0 { Ok(None) } else { Err(SnapshotError::Lost(held.start)) }
    }

    /// Returns the reader of a standalone node's log. If that was restored without its oldest
    /// blocks, their header hashes come from the snapshot.
    pub(crate) fn standalone_blocks(
        &self,
        genesis: &Genesis,
        log: LogReader,
    ) -> Result<BlockReader, SnapshotError> {
        let first = log.first_height();
        let blocks = BlockReader::new(self.chain, log, None);
        if first > 0
            && let Some(snapshot) = self.standalone(genesis, &blocks)?
        {
            return Ok(blocks.with_prefix(first, snapshot.header_hashes()));
        }
        Ok(blocks)
    }

    fn open(&self, height: u64) -> Result<Snapshot, SnapshotError> {
        let dir = self.path(height);
        let manifest = read_manifest(&dir)?;
        let chunks = self.open_chunks(&dir)?.reader();
        Ok(Snapshot { manifest, chunks })
    }

    /// Deletes all snapshots but those whose height passes `is_kept`.
    pub fn retain(&self, is_kept: impl Fn(u64) -> bool) -> Result<(), SnapshotError> {
        let old = self.heights()?.into_iter().filter(|height| !is_kept(*height));
        old.map(|old| self.path(old)).try_for_each(|path| remove_dir(&path))
    }

    fn open_log(&self, dir: &Path, options: LogOptions) -> Result<BlockLog, SnapshotError> {
        Ok(BlockLog::open(self.disk.clone(), dir, self.chain.0.0, options)?.0)
    }

    fn open_chunks(&self, dir: &Path) -> Result<BlockLog, SnapshotError> {
        let segment_bytes = self.file_bytes();
        self.open_log(&dir.join("chunks"), LogOptions { segment_bytes, first_height: 0 })
    }

    /// Returns the size of a file of chunks, in bytes.
    pub fn file_bytes(&self) -> u64 {
        self.segment_bytes.min(SEGMENT_BYTES_MAX)
    }

    /// Durably replaces the file at `path`.
    fn write(&self, path: &Path, bytes: &[u8]) -> Result<(), SnapshotError> {
        replace_durably(&*self.disk, path, bytes).map_err(io_error(path))
    }

    /// Stores a fetched snapshot in the place of all others. `fetch` returns verified chunks from
    /// a number on.
    pub fn import<E: From<SnapshotError>>(
        &self,
        manifest: &Manifest,
        fetch: &mut impl FnMut(u64) -> Result<Vec<Vec<u8>>, E>,
    ) -> Result<Snapshot, E> {
        let dir = self.root().join("building");
        remove_dir(&dir)?;
        let mut chunks = self.open_chunks(&dir)?;
        while chunks.next_height() < manifest.chunks() {
            let page = fetch(chunks.next_height())?;
            self.check_space(page.iter().map(Vec::len).sum())?;
            append_chunks(&mut chunks, &page)?;
        }
        drop(chunks);
        self.write(&dir.join("manifest"), &codec::to_bytes(manifest))?;
        self.retain(|_| false)?;
        self.rename(&dir, &self.path(manifest.height()))?;
        Ok(self.open(manifest.height())?)
    }

    /// Verifies the file of a snapshot that holds chunk `from`, and with the first one also the
    /// manifest. Returns the next file's first chunk, or `None` at the end.
    pub fn scrub(
        &self,
        genesis: &Genesis,
        snapshot: &Snapshot,
        from: u64,
    ) -> Result<Option<u64>, SnapshotError> {
        let dir = self.path(snapshot.height());
        let manifest = &snapshot.manifest;
        if from == 0 {
            manifest.verify(genesis)?;
            if codec::to_bytes(&read_manifest(&dir)?) != codec::to_bytes(manifest) {
                return Err(InvalidSnapshot::Manifest("its file has changed").into());
            }
        }
        let scrub = snapshot.chunks.scrub(from).map_err(io_error(&dir))?;
        let intact = scrub.filter(|scrub| scrub.condition == Condition::Intact);
        let intact =
            intact.ok_or(InvalidSnapshot::Chunk { number: from, why: "its file is damaged" })?;
        Ok(Some(intact.heights.end).filter(|next| *next < manifest.chunks()))
    }

    /// Durably renames a file or a directory, and creates the target's parent if needed.
    pub(super) fn rename(&self, from: &Path, to: &Path) -> Result<(), SnapshotError> {
        let rename = || {
            to.parent().map_or(Ok(()), |parent| create_dir_durably(&*self.disk, parent))?;
            self.disk.rename(from, to)?;
            let mut parents = [to, from].into_iter().filter_map(Path::parent);
            parents.try_for_each(|parent| self.disk.sync_dir(parent))
        };
        rename().map_err(io_error(to))
    }
}

fn read_manifest(dir: &Path) -> Result<Manifest, SnapshotError> {
    let path = dir.join("manifest");
    Ok(Manifest::decode(&fs::read(&path).map_err(io_error(&path))?)?)
}

/// Deletes a directory with its contents. A missing directory is not an error.
pub fn remove_dir(path: &Path) -> Result<(), SnapshotError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error(path)(error)),
        _ => Ok(()),
    }
}

/// Durably appends chunks to a snapshot's log. Frames stay small, so that looking up one row reads
/// little.
fn append_chunks(log: &mut BlockLog, chunks: &[Vec<u8>]) -> Result<(), SnapshotError> {
    const FRAME_BYTES_TARGET: usize = 512 << 10;
    let mut frame = Vec::new();
    let mut bytes = 0;
    for (height, chunk) in (log.next_height()..).zip(chunks) {
        frame.push(BlockRef { height, header_hash: [0; 32], bytes: chunk });
        bytes += chunk.len();
        if bytes >= FRAME_BYTES_TARGET {
            log.append(&std::mem::take(&mut frame))?;
            bytes = 0;
        }
    }
    log.append(&frame)?;
    Ok(())
}

fn read_chunk(chunks: &LogReader, number: u64) -> Result<Vec<u8>, SnapshotError> {
    Ok(chunks.read(number)?.ok_or(InvalidSnapshot::Chunk { number, why: "it is missing" })?)
}

/// A complete snapshot on this node's disk.
pub struct Snapshot {
    /// The description of its chunks.
    pub manifest: Manifest,
    chunks: LogReader,
}

impl Snapshot {
    /// Returns the height of the snapshot's block.
    pub fn height(&self) -> u64 {
        self.manifest.height()
    }

    /// Returns the bytes of a chunk.
    pub fn chunk(&self, number: u64) -> Result<Vec<u8>, SnapshotError> {
        read_chunk(&self.chunks, number)
    }

    /// Returns the rows of a state chunk, in slot order.
    pub(crate) fn versions(&self, number: u64) -> Result<Vec<Version>, SnapshotError> {
        Ok(self.linked_versions(number)?.into_iter().map(|(version, _)| version).collect())
    }

    /// Returns the rows of a state chunk in slot order, each with the next key of its leaf.
    fn linked_versions(&self, number: u64) -> Result<Vec<(Version, RowKey)>, SnapshotError> {
        let decode = |mut chunk: StateChunk| {
            // The first leaf may be the bound leaf, which has no row.
            let next = chunk.next.split_off(chunk.next.len().checked_sub(chunk.records.len())?);
            Some(chunk.into_versions(&self.manifest)?.into_iter().zip(next).collect())
        };
        let versions = codec::from_bytes(&self.chunk(number)?).ok().and_then(decode);
        Ok(versions.ok_or(InvalidSnapshot::Chunk { number, why: "it does not decode" })?)
    }

    /// Returns the row in `slot`, unless it was created after the snapshot.
    pub(crate) fn version(
        &self,
        table: Table,
        partition: u16,
        slot: u32,
    ) -> Result<Option<Version>, SnapshotError> {
        let Some((number, ChunkRange { first, .. })) =
            self.manifest.chunk_of(table, partition, slot)
        else {
            return Ok(None);
        };
        let versions = self.versions(number)?;
        Ok(slot.checked_sub(1.max(*first)).and_then(|at| versions.into_iter().nth(at as usize)))
    }

    /// Returns a reader of the hashes of the headers below the snapshot's height.
    pub fn header_hashes(&self) -> HeaderHashes {
        let chunks = self.chunks.clone();
        Arc::new(move |heights| {
            let mut hashes = Vec::new();
            for number in heights.start / HISTORY_CHUNK_LEN..heights.end.div_ceil(HISTORY_CHUNK_LEN)
            {
                let chunk = read_chunk(&chunks, number)?;
                let all = (number * HISTORY_CHUNK_LEN..).zip(chunk.as_chunks::<32>().0);
                hashes.extend(all.filter(|(at, _)| heights.contains(at)).map(|(_, hash)| *hash));
            }
            Ok(hashes)
        })
    }

    /// Completes `blocks`, whose certificates start at height `first_certified`, with `snapshot`,
    /// which it returns too.
    pub(crate) fn complete_log<'a>(
        snapshot: Option<&'a Self>,
        genesis: &Genesis,
        blocks: BlockReader,
        first_certified: u64,
    ) -> Result<(&'a Self, BlockReader), SnapshotError> {
        let first_held = blocks.first_held();
        let tip_ms = blocks.tip_time_ms()?;
        let is_usable = |it: &&Self| {
            it.height() >= first_held.max(first_certified)
                && it.manifest.at.header.time_ms.saturating_add(window_ms(genesis)) < tip_ms
        };
        let snapshot = snapshot.filter(is_usable).ok_or(SnapshotError::Missing(first_held))?;
        if first_certified == 0 {
            return Ok((snapshot, blocks));
        }
        blocks.set_signed_genesis(&snapshot.manifest.genesis);
        Ok((snapshot, blocks.with_prefix(first_certified, snapshot.header_hashes())))
    }
}

/// The snapshots of a running node, and the start of its log.
#[derive(Default)]
pub struct Snapshots {
    /// In ascending order of height.
    kept: RwLock<Vec<Arc<Snapshot>>>,
    first_held: AtomicU64,
}

impl Snapshots {
    /// Adds a standalone node's [usable snapshot](SnapshotFiles::standalone), and deletes the rest.
    pub fn open_standalone(
        &self,
        files: &SnapshotFiles,
        genesis: &Genesis,
        blocks: &BlockReader,
    ) -> Result<(), SnapshotError> {
        let height = files.standalone(genesis, blocks)?.map(|newest| self.push(newest));
        self.raise_first_held(blocks.first_held());
        files.retain(|kept| Some(kept) == height)
    }

    /// Returns the height of the newest snapshot; 0 if there is none.
    pub fn height(&self) -> u64 {
        self.newest().map_or(0, |newest| newest.height())
    }

    /// Returns the snapshot with the greatest height.
    pub fn newest(&self) -> Option<Arc<Snapshot>> {
        self.kept.read().last().cloned()
    }

    /// Returns the snapshots that are kept, oldest first.
    pub fn all(&self) -> Vec<Arc<Snapshot>> {
        self.kept.read().clone()
    }

    /// Adds the newest snapshot, and returns the height of the oldest that is still kept.
    pub fn push(&self, snapshot: Snapshot) -> u64 {
        let mut kept = self.kept.write();
        kept.push(Arc::new(snapshot));
        let surplus = kept.len().saturating_sub(KEPT_MAX);
        kept.drain(..surplus);
        kept.first().map_or(0, |oldest| oldest.height())
    }

    /// Forgets all snapshots, and keeps `replacement` instead.
    pub fn replace(&self, replacement: Option<Snapshot>) {
        *self.kept.write() = replacement.into_iter().map(Arc::new).collect();
    }

    /// Returns the height from which the node holds every block; 0 if it has all of them.
    pub fn first_held(&self) -> u64 {
        self.first_held.load(Ordering::Acquire)
    }

    /// Records that the blocks below `height` may be gone. The mark never falls.
    pub fn raise_first_held(&self, height: u64) {
        self.first_held.fetch_max(height, Ordering::AcqRel);
    }

    /// Returns the snapshot that replaces missing blocks, or `None` if none are missing.
    pub fn base(&self) -> Option<Arc<Snapshot>> {
        self.newest().filter(|_| self.first_held() > 0)
    }
}
