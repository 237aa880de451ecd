//! Read-only access to a data directory, which a node may be using at the same time.
//!
//! # Invariants
//! - Nothing is locked, written or removed. The repairs that opening a log makes are discarded.
//! - A log's last frame is synced before it is used, so a crash cannot roll back what was read.

use crate::persist::data;
use kanjo_proof::light_client::SignedHeader;
use kanjo_store::disk::{Disk, DiskFile, DiskLock, RealDisk};
use kanjo_store::log::{BlockLog, LogOptions, LogReader, OpenError};
use kanjo_types::{ChainId, Genesis, codec};
use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Attempts to open a log. A scan that overlaps an append can look like corruption, and a file can
/// be archived between the listing and the read; real damage is still there the next time.
pub(crate) const OPEN_ATTEMPTS: u32 = 5;

/// The real file system, with every modification discarded.
pub struct ReadOnlyDisk;

/// A file that is open for reading, or `None` for one that would have been created.
struct ReadOnlyFile(Option<File>);

impl DiskLock for ReadOnlyDisk {}

impl DiskFile for ReadOnlyFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.as_ref().map_or(Ok(0), |file| DiskFile::read_at(file, buf, offset))
    }

    fn write_at(&self, data: &[u8], _: u64) -> io::Result<usize> {
        Ok(data.len())
    }

    fn sync_data(&self) -> io::Result<()> {
        use io::ErrorKind::{InvalidInput, ReadOnlyFilesystem};
        match self.0.as_ref().map_or(Ok(()), File::sync_data) {
            // Read-only media have nothing to sync.
            Err(error) if matches!(error.kind(), InvalidInput | ReadOnlyFilesystem) => Ok(()),
            synced => synced,
        }
    }

    fn byte_len(&self) -> io::Result<u64> {
        self.0.as_ref().map_or(Ok(0), DiskFile::byte_len)
    }
}

impl Disk for ReadOnlyDisk {
    fn create(&self, _: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(ReadOnlyFile(None)))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        if kanjo_store::disk::is_object_url(path) {
            return kanjo_backup::archive::open_object(path);
        }
        Ok(Arc::new(ReadOnlyFile(Some(File::open(path)?))))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        if dir.try_exists()? { RealDisk.list(dir) } else { Ok(Vec::new()) }
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, _: &Path) -> io::Result<Box<dyn DiskLock>> {
        Ok(Box::new(Self))
    }
}

/// Returns whether a node holds the lock of the block log in `dir`.
#[must_use]
pub fn is_running(dir: &Path) -> bool {
    let Ok(lock) = File::open(data::log_path(dir).join("LOCK")) else { return false };
    let locked = lock.try_lock_shared();
    // Unlock explicitly. A process that another thread is spawning briefly shares this descriptor,
    // and would keep the lock after it is closed here.
    let _ = lock.unlock();
    matches!(locked, Err(TryLockError::WouldBlock))
}

/// Returns whether the nodes of this ledger keep a Raft log and a certificate log.
pub fn is_cluster(genesis: &Genesis) -> bool {
    genesis.voters.iter().any(|voter| voter.endpoint.is_some())
}

/// The final blocks of a data directory at one moment.
pub struct FinalLogs {
    /// The block log, which on a member is also the Raft log.
    pub log: LogReader,
    /// `None` on a standalone node.
    pub certificates: Option<LogReader>,
    /// The height after the last block that is final and completely on disk.
    pub next_height: u64,
}

fn open_log(dir: &Path, chain: ChainId) -> Result<LogReader, OpenError> {
    let open = || BlockLog::open(Arc::new(ReadOnlyDisk), dir, chain.0.0, LogOptions::default());
    let mut opened = open();
    for _ in 1..OPEN_ATTEMPTS {
        if opened.is_err() {
            std::thread::sleep(Duration::from_millis(20));
            opened = open();
        }
    }
    opened.map(|(log, _)| log.reader())
}

impl FinalLogs {
    /// Opens the logs in `dir` without changing them. `is_running` says whether a node has them
    /// open.
    pub fn open(dir: &Path, genesis: &Genesis, is_running: bool) -> Result<Self, OpenError> {
        let chain = genesis.chain_id();
        let certificates = is_cluster(genesis).then(|| data::certificates_path(dir));
        let certificates = certificates.map(|dir| open_log(&dir, chain)).transpose()?;
        let log = open_log(&data::log_path(dir), chain)?;
        let mut logs = Self { next_height: log.next_height(), log, certificates };
        if let Some(certificates) = &logs.certificates {
            // A certificate can reach the disk before its entry.
            logs.next_height = logs.next_height.min(certificates.next_height());
            while is_running && logs.next_height > 1 && logs.may_be_stale(logs.next_height - 1) {
                logs.next_height -= 1;
            }
        }
        Ok(logs)
    }

    /// Returns whether the entry at `height` may be a deposed leader's that is about to be
    /// replaced. A block that matches its certificate vouches for all entries before it (Raft's log
    /// matching), but an empty header matches any entry. A read error is left to the caller's read.
    fn may_be_stale(&self, height: u64) -> bool {
        let check = || {
            let signed = self.certificates.as_ref()?.read(height).ok()??;
            let signed: SignedHeader = codec::from_bytes(&signed).ok()?;
            let entry = self.log.read(height).ok()??;
            Some(signed.header.transactions == 0 || !holds_block(&entry, &signed))
        };
        check().unwrap_or(false)
    }
}

/// Returns whether the Raft entry `stored` holds the block with this header.
pub fn holds_block(stored: &[u8], signed: &SignedHeader) -> bool {
    use kanjo_consensus::entry::{Content, Entry};
    let Ok(entry) = Entry::decode(signed.header.height, stored.to_vec().into()) else {
        return false;
    };
    let Content::Block(block) = entry.content() else { return false };
    kanjo_types::stored::decode_head(block).is_ok_and(|(header, _)| header == signed.header)
}
