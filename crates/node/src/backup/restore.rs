//! Restoring and auditing a backup. A restore is built in a staging directory beside its
//! destination, audited there, and then renamed.

use crate::audit::{self, Progress, Report};
use crate::backup::Error;
use crate::persist::read_only::{FinalLogs, is_cluster, is_running};
use crate::persist::{data, watermark};
use kanjo_backup::{Backup, BackupError, Damage, Key, NodeBackup, Record, RestoreKey, Tip};
use kanjo_consensus::entry::Entry;
use kanjo_ledger::block::genesis_block;
use kanjo_store::BlockRef;
use kanjo_store::disk::{Disk as _, RealDisk};
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_types::Genesis;
use kanjo_types::stored::encode_block;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Blocks are appended in groups of about this size. A read decodes its whole group.
const GROUP_BYTES: usize = 256 << 10;
/// Segment size of the log that holds only block 0.
const GENESIS_SEGMENT_BYTES: u64 = 64 << 10;

/// The last block to restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestorePoint {
    /// The newest one.
    Latest,
    /// The one at this height.
    Height(u64),
    /// The newest one that is not after this time, in milliseconds since 1970-01-01 UTC.
    Time(u64),
}

/// What to restore, and where.
#[derive(Debug, Clone, Copy)]
pub enum Destination<'a> {
    /// The node with this name or id, or the only one, into this directory.
    Node(Option<&'a str>, &'a Path),
    /// Every node, each into a subdirectory of this one.
    Site(&'a Path),
}

/// The options of [`restore`].
#[derive(Debug, Clone, Copy)]
pub struct RestoreOptions<'a> {
    /// What to restore, and where.
    pub destination: Destination<'a>,
    /// The last block. Keys, credentials and audit logs are always the newest.
    pub point: RestorePoint,
    /// Whether to re-execute all blocks first.
    pub audits: bool,
}

/// A restored node.
#[derive(Debug, Clone)]
pub struct RestoredNode {
    /// Its name.
    pub name: String,
    /// Its data directory.
    pub dir: PathBuf,
    /// Whether its vote key was in the backup.
    pub has_vote_key: bool,
}

/// The result of [`restore`].
#[derive(Debug, Clone)]
pub struct RestoreReport {
    /// The last restored block.
    pub tip: Tip,
    /// Whether the nodes are cluster members.
    pub is_cluster: bool,
    /// The nodes.
    pub nodes: Vec<RestoredNode>,
}

/// Restores one node or a whole site.
///
/// # Errors
/// Returns [`Error`]; the destination is unchanged then.
pub fn restore(
    backup: &Backup,
    key: &RestoreKey,
    options: &RestoreOptions<'_>,
    progress: &mut dyn FnMut(Progress),
) -> Result<RestoreReport, Error> {
    let (Destination::Node(_, root) | Destination::Site(root)) = options.destination;
    let nodes = select(backup, options.destination)?;
    let staging = Staging::create(root)?;
    let dir_in = |root: &Path, node: &NodeBackup| match options.destination {
        Destination::Node(..) => root.to_owned(),
        Destination::Site(_) => root.join(directory_name(node)),
    };
    let dirs: Vec<PathBuf> = nodes.iter().map(|node| dir_in(&staging.path, node)).collect();
    let mut restored = Vec::new();
    for (node, dir) in nodes.iter().zip(&dirs) {
        create_dir(dir)?;
        // First, so that not even the remains of an interrupted restore can sign.
        watermark::mark_restored(dir, 0).map_err(BackupError::io(dir))?;
        for (path, chunks) in backup.files(node, key)?.iter() {
            write_file(&dir.join(path), chunks)?;
        }
        let has_sentinel = dir.join("sentinel/vote.key").exists();
        if has_sentinel {
            kanjo_sentinel::directory::restore_guard(&dir.join("sentinel"))?;
        }
        let has_vote_key = has_sentinel || data::vote_key_path(dir).exists();
        let (name, dir) = (node.name().to_owned(), dir_in(root, node));
        restored.push(RestoredNode { name, dir, has_vote_key });
    }
    let (genesis, tip) = write_ledger(backup, &dirs, options.point, progress)?;
    if !is_cluster(&genesis) {
        // What the backup shows to have existed must not be confirmed away by a wrong height.
        let mentioned = nodes.iter().map(|node| node.next_height().saturating_sub(1));
        let newest = backup.tip().ok().flatten().map(|tip| tip.height);
        let known = mentioned.chain(newest).fold(tip.height, u64::max);
        for dir in &dirs {
            watermark::mark_restored(dir, known).map_err(BackupError::io(dir))?;
        }
    }
    if let Some(dir) = dirs.first().filter(|_| options.audits) {
        let report = audit::verify(dir, progress)?;
        if !report.ok {
            return Err(Error::Invalid(Box::new(report)));
        }
    }
    staging.publish(root)?;
    Ok(RestoreReport { tip, is_cluster: is_cluster(&genesis), nodes: restored })
}

/// Audits a backup by restoring its blocks into the empty directory `scratch`. A restore key also
/// checks every node's files.
///
/// # Errors
/// Returns [`Error`] for a damaged backup. Invalid blocks are reported in the [`Report`].
pub fn verify(
    backup: &Backup,
    key: &Key,
    scratch: &Path,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report, Error> {
    for node in select(backup, Destination::Site(scratch))? {
        if let Key::Restore(key) = key {
            let files = backup.files(&node, key)?;
            files.iter().flat_map(|(_, chunks)| chunks).try_for_each(|chunk| chunk.map(drop))?;
        }
    }
    write_ledger(backup, &[scratch.to_owned()], RestorePoint::Latest, progress)?;
    Ok(audit::verify(scratch, progress)?)
}

/// Lets the restored or copied standalone node in `dir` sign again, and returns its height.
/// `original_height` is the newest block that the original acknowledged; `None` accepts any loss.
///
/// # Errors
/// Fails if the directory lacks that block or one that its backup or watermark mentions, is in use,
/// or is a cluster member's.
pub fn confirm(dir: &Path, original_height: Option<u64>) -> Result<u64, Error> {
    let genesis = data::load_genesis(dir)?;
    if is_cluster(&genesis) {
        return Err(Error::NotStandalone(dir.to_owned()));
    } else if is_running(dir) {
        return Err(Error::Busy(dir.to_owned()));
    }
    let found = FinalLogs::open(dir, &genesis, false)?.next_height.saturating_sub(1);
    let expected = original_height.map(|it| it.max(watermark::known_height(dir).unwrap_or(0)));
    if let Some(expected) = expected.filter(|expected| *expected > found) {
        return Err(Error::LacksBlocks { found, expected });
    }
    data::mark_original(dir)?;
    Ok(found)
}

/// Returns the node's name, or its id if the name is unsafe as a directory's.
fn directory_name(node: &NodeBackup) -> &str {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if !node.name().is_empty() && node.name().chars().all(is_safe) { node.name() } else { &node.id }
}

fn select(backup: &Backup, destination: Destination<'_>) -> Result<Vec<NodeBackup>, Error> {
    let (mut nodes, mut damage) = (Vec::new(), None);
    for node in backup.nodes()? {
        match node {
            Ok(node) => nodes.push(node),
            Err(error) => damage = Some(error),
        }
    }
    nodes.sort_by(|a, b| a.name().cmp(b.name()));
    let all: Vec<String> = nodes.iter().map(|it| format!("{} ({})", it.name(), it.id)).collect();
    if let Destination::Node(Some(wanted), _) = destination {
        nodes.retain(|node| node.name() == wanted || node.id == wanted);
        // Damage to another node's files does not prevent this restore.
        damage = damage.filter(|_| nodes.is_empty());
    }
    let is_unambiguous = match destination {
        Destination::Node(..) => nodes.len() == 1,
        Destination::Site(_) => nodes.chunk_by(|a, b| a.name() == b.name()).all(|it| it.len() == 1),
    };
    match damage {
        Some(error) => Err(error.into()),
        None if all.is_empty() => Err(Error::NoNodes),
        None if is_unambiguous => Ok(nodes),
        None => Err(Error::ChooseNode(all)),
    }
}

fn create_dir(dir: &Path) -> Result<(), BackupError> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(BackupError::io(dir))
}

fn write_file<T: AsRef<[u8]>>(
    path: &Path,
    chunks: impl IntoIterator<Item = Result<T, BackupError>>,
) -> Result<(), BackupError> {
    path.parent().map_or(Ok(()), create_dir)?;
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let mut file = file.map_err(BackupError::io(path))?;
    for chunk in chunks {
        file.write_all(chunk?.as_ref()).map_err(BackupError::io(path))?;
    }
    file.sync_all().map_err(BackupError::io(path))
}

/// Writes the genesis and the logs up to `point` into each of `dirs`.
fn write_ledger(
    backup: &Backup,
    dirs: &[PathBuf],
    point: RestorePoint,
    progress: &mut dyn FnMut(Progress),
) -> Result<(Genesis, Tip), Error> {
    let ledger = backup.ledger();
    let genesis = serde_json::from_slice::<Genesis>(&ledger.genesis).ok();
    let genesis = genesis.filter(|it| it.check().is_ok() && it.chain_id() == ledger.chain);
    let genesis = genesis.ok_or_else(|| malformed("ledger"))?;
    let logs = dirs.iter().map(|dir| LogWriter::create(dir, &genesis));
    let mut logs = logs.collect::<Result<Vec<_>, _>>()?;
    // Only for the progress bar: a damaged end does not prevent restoring an earlier point.
    let blocks_total = backup.tip().ok().flatten().map_or(0, |tip| tip.height.saturating_add(1));
    let (mut group, mut bytes, mut tip, mut is_reached) = (Vec::new(), 0, None, false);
    backup.read_blocks(|record| {
        if matches!(point, RestorePoint::Time(time_ms) if record.tip.time_ms > time_ms) {
            is_reached = true;
            return Ok(false);
        }
        let blocks_done = record.tip.height + 1;
        is_reached = point == RestorePoint::Height(record.tip.height);
        (tip, bytes) = (Some(record.tip), bytes + record.entry.len());
        group.push(record);
        if bytes >= GROUP_BYTES {
            logs.iter_mut().try_for_each(|log| log.append(&group))?;
            (group, bytes) = (Vec::new(), 0);
            progress(Progress { blocks_done, blocks_total, transactions: 0, phase: "download" });
        }
        Ok::<_, Error>(!is_reached)
    })?;
    let tip = tip.ok_or(Error::BeforeGenesis)?;
    if !is_reached && ![RestorePoint::Latest, RestorePoint::Time(tip.time_ms)].contains(&point) {
        return Err(Error::AfterEnd(tip));
    }
    logs.iter_mut().try_for_each(|log| log.append(&group))?;
    for dir in dirs {
        write_file(&data::genesis_path(dir), [Ok(&ledger.genesis)])?;
    }
    Ok((genesis, tip))
}

fn malformed(object: &str) -> BackupError {
    BackupError::Damaged { object: object.to_owned(), damage: Damage::Malformed }
}

/// The logs of a directory that is being restored.
struct LogWriter {
    log: BlockLog,
    certificates: Option<BlockLog>,
}

impl LogWriter {
    fn create(dir: &Path, genesis: &Genesis) -> Result<Self, Error> {
        let open = |path: PathBuf, options| {
            BlockLog::open(Arc::new(RealDisk), &path, genesis.chain_id().0.0, options)
                .map(|it| it.0)
        };
        let (options, mut certificates) = (LogOptions::default(), None);
        if is_cluster(genesis) {
            let block = genesis_block(genesis).0;
            let (header_hash, bytes) = (block.header.hash().0, encode_block(&block));
            let small = LogOptions { segment_bytes: GENESIS_SEGMENT_BYTES, ..options };
            let mut log = open(data::genesis_log_path(dir), small)?;
            log.append(&[BlockRef { height: 0, header_hash, bytes: &bytes }])?;
            certificates = Some(open(data::certificates_path(dir), options)?);
        }
        Ok(Self { log: open(data::log_path(dir), options)?, certificates })
    }

    fn append(&mut self, records: &[Record]) -> Result<(), Error> {
        let (mut entries, mut certificates) = (Vec::new(), Vec::new());
        for Record { tip, entry, certificate, .. } in records {
            let (height, header_hash) = (tip.height, tip.header_hash.0);
            let mut block = BlockRef { height, header_hash, bytes: entry };
            let refuse = || malformed(&format!("with block {height}"));
            if self.certificates.is_some() {
                let bytes = certificate.as_ref().ok_or_else(refuse)?;
                certificates.push(BlockRef { bytes, ..block });
                let entry = Entry::decode(height, entry.clone().into()).map_err(|_| refuse())?;
                block.header_hash = entry.digest().0;
            }
            entries.push(block);
        }
        self.log.append(&entries)?;
        self.certificates.as_mut().map(|log| log.append(&certificates)).transpose()?;
        Ok(())
    }
}

/// The locked directory in which a restore is built. It is removed unless it is published.
struct Staging {
    path: PathBuf,
    parent: PathBuf,
    is_published: bool,
    _lock: File,
}

impl Staging {
    fn create(destination: &Path) -> Result<Self, Error> {
        let in_use = || Error::DestinationInUse(destination.to_owned());
        let absolute = std::path::absolute(destination).map_err(BackupError::io(destination))?;
        let (parent, name) = absolute.parent().zip(absolute.file_name()).ok_or_else(in_use)?;
        create_dir(parent)?;
        if let Ok(about) = fs::symlink_metadata(destination) {
            let is_empty = fs::read_dir(destination).is_ok_and(|mut it| it.next().is_none());
            let is_mounted = fs::metadata(parent).is_ok_and(|parent| parent.dev() != about.dev());
            if !about.is_dir() || !is_empty || is_mounted {
                return Err(in_use());
            }
        }
        let path = parent.join(format!(".{}.kanjo-restore", name.display()));
        create_dir(&path)?;
        let lock = File::open(&path).map_err(BackupError::io(&path))?;
        lock.try_lock().map_err(|_| Error::Busy(destination.to_owned()))?;
        // Remove what an interrupted restore has left.
        for entry in fs::read_dir(&path).map_err(BackupError::io(&path))? {
            let old = entry.map_err(BackupError::io(&path))?.path();
            let removed =
                if old.is_dir() { fs::remove_dir_all(&old) } else { fs::remove_file(&old) };
            removed.map_err(BackupError::io(&old))?;
        }
        Ok(Self { path, parent: parent.to_owned(), is_published: false, _lock: lock })
    }

    fn publish(mut self, destination: &Path) -> Result<(), BackupError> {
        sync_directories(&self.path).map_err(BackupError::io(&self.path))?;
        fs::rename(&self.path, destination).map_err(BackupError::io(destination))?;
        self.is_published = true;
        RealDisk.sync_dir(&self.parent).map_err(BackupError::io(&self.parent))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if !self.is_published {
            // The next restore to this destination tries again.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

fn sync_directories(dir: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            sync_directories(&entry.path())?;
        }
    }
    RealDisk.sync_dir(dir)
}
