//! Writes a backup's blocks into the logs of a data directory.
//!
//! # Invariants
//! - The logs hold only authenticated blocks, in one history, so an interrupted download can go on
//!   from their end. That end must be the backup's block at that height, or they are discarded.

use crate::backup::members::Members;
use crate::backup::restore::{RestorePoint, write_file};
use crate::backup::source::final_record;
use crate::backup::{Error, base};
use kanjo_backup::{Backup, BackupError, Damage, NodeBackup, Record, Tip};
use kanjo_consensus::entry::Entry;
use kanjo_ledger::block::genesis_block;
use kanjo_node_data::audit::Progress;
use kanjo_node_data::persist::data;
use kanjo_node_data::persist::read_only::{FinalLogs, is_cluster};
use kanjo_node_data::persist::snapshot::Snapshot;
use kanjo_runtime::files::rename;
use kanjo_store::BlockRef;
use kanjo_store::disk::RealDisk;
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_types::Genesis;
use kanjo_types::stored::encode_block;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The directory, within a staging directory, that has the logs until they are complete.
pub(super) const PARTIAL: &str = ".download";
/// Blocks are appended in groups of about this size. A read decodes its whole group.
const GROUP_BYTES: usize = 256 << 10;
/// Segment size of the log that holds only block 0.
const GENESIS_SEGMENT_BYTES: u64 = 64 << 10;

/// The ledger as of the restore point.
pub(super) struct RestoredLedger {
    pub genesis: Genesis,
    /// The snapshot at the first block, unless that is the genesis.
    pub base: Option<Snapshot>,
    pub tip: Tip,
    pub members: Members,
}

impl RestoredLedger {
    pub(super) fn first_height(&self) -> u64 {
        self.base.as_ref().map_or(0, Snapshot::height)
    }

    /// Fails if `node`, whose files are in `dir`, has the name of a member but not its key.
    pub(super) fn check_identity(&self, node: &NodeBackup, dir: &Path) -> Result<(), Error> {
        if is_cluster(&self.genesis) && self.members.is_impostor(node.name(), dir) {
            return Err(Error::Impostor { name: node.name().to_owned(), id: node.id.clone() });
        }
        Ok(())
    }

    /// Returns the names of the current members that are not among `nodes`.
    pub(super) fn members_without<'a>(
        &self,
        nodes: impl Iterator<Item = &'a NodeBackup>,
    ) -> Vec<String> {
        let present: Vec<&str> = nodes.map(NodeBackup::name).collect();
        let names = self.members.current().map(|member| &member.certificate.name);
        names.filter(|name| !present.contains(&name.as_str())).cloned().collect()
    }
}

/// Works like [`download`], and makes sure that a node can start from the result.
pub(super) fn write_ledger(
    backup: &Backup,
    dir: &Path,
    staging: &Path,
    point: RestorePoint,
    progress: &mut dyn FnMut(Progress),
) -> Result<RestoredLedger, Error> {
    let ledger = download(backup, dir, staging, point, progress)?;
    let RestoredLedger { genesis, base: Some(base), tip, .. } = &ledger else { return Ok(ledger) };
    let after_ms = base::restorable_after_ms(base, genesis);
    if tip.time_ms <= after_ms {
        return Err(Error::Expired(after_ms));
    }
    Ok(ledger)
}

/// Writes the genesis, the base and the logs up to `point` into `dir`. If the storage fails, the
/// blocks so far stay in `staging` for the next call.
pub(super) fn download(
    backup: &Backup,
    dir: &Path,
    staging: &Path,
    point: RestorePoint,
    progress: &mut dyn FnMut(Progress),
) -> Result<RestoredLedger, Error> {
    let ledger = backup.ledger();
    let genesis = serde_json::from_slice::<Genesis>(&ledger.genesis).ok();
    let genesis = genesis.filter(|it| it.check().is_ok() && it.chain_id() == ledger.chain);
    let genesis = genesis.ok_or_else(|| malformed("ledger"))?;
    let (first, files) = (backup.first_height()?, base::files(dir, RealDisk, &genesis));
    let base = (first > 0).then(|| base::fetch(backup, &genesis, first, &files)).transpose()?;
    let partial = staging.join(PARTIAL);
    let download = Download { backup, genesis: &genesis, base: base.as_ref(), first, point };
    let outcome = download.write_logs(&partial, progress);
    if outcome.is_ok() {
        for entry in fs::read_dir(&partial).map_err(BackupError::io(&partial))? {
            let entry = entry.map_err(BackupError::io(&partial))?;
            rename(&entry.path(), &dir.join(entry.file_name())).map_err(BackupError::io(dir))?;
        }
    }
    if !matches!(outcome, Err(Error::Repository(BackupError::Storage(_)))) {
        discard(&partial)?;
    }
    let (tip, members) = outcome?;
    write_file(&data::genesis_path(dir), [Ok(&ledger.genesis)])?;
    Ok(RestoredLedger { genesis, base, tip, members })
}

fn discard(partial: &Path) -> Result<(), BackupError> {
    match fs::remove_dir_all(partial) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(BackupError::io(partial)),
    }
}

fn malformed(object: &str) -> BackupError {
    BackupError::Damaged { object: object.to_owned(), damage: Damage::Malformed }
}

struct Download<'a> {
    backup: &'a Backup,
    genesis: &'a Genesis,
    base: Option<&'a Snapshot>,
    /// The height of the first block.
    first: u64,
    point: RestorePoint,
}

impl Download<'_> {
    /// Returns whether a block is after the restore point.
    fn is_beyond(&self, tip: Tip) -> bool {
        match self.point {
            RestorePoint::Latest => false,
            RestorePoint::Height(height) => tip.height > height,
            RestorePoint::Time(time_ms) => tip.time_ms > time_ms,
        }
    }

    /// Reads the logs that an earlier download has left. Returns their last block and the members
    /// as of it, unless they are of no use for this download.
    fn earlier(&self, partial: &Path) -> Result<Option<(Tip, Members)>, Error> {
        let read = || {
            let logs = FinalLogs::open(partial, self.genesis, false).ok()?;
            let is_whole = logs.log.first_held() == self.first && logs.next_height > self.first;
            let tip = is_whole.then(|| final_record(&logs, logs.next_height - 1))?.ok()?.tip;
            let mut members = Members::new(self.genesis, self.base);
            for height in (self.first..logs.next_height).filter(|_| is_cluster(self.genesis)) {
                members.follow(&final_record(&logs, height).ok()?)?;
            }
            (!self.is_beyond(tip)).then_some((tip, members))
        };
        let Some((tip, members)) = partial.exists().then(read).flatten() else { return Ok(None) };
        match self.backup.block(tip.height) {
            Err(error @ BackupError::Storage(_)) => Err(error.into()),
            stored => Ok((stored.ok().flatten() == Some(tip)).then_some((tip, members))),
        }
    }

    /// Writes the logs into `partial`, and returns the last block and the members as of it.
    fn write_logs(
        &self,
        partial: &Path,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<(Tip, Members), Error> {
        let &Self { backup, genesis, base, first, point } = self;
        let (mut tip, mut members) = match self.earlier(partial)? {
            Some((tip, members)) => (Some(tip), members),
            None => discard(partial).map(|()| (None, Members::new(genesis, base)))?,
        };
        let mut logs = LogWriter::open(partial, genesis, first)?;
        // Only for the progress bar: a damaged end does not prevent restoring an earlier point.
        let blocks_total = backup.tip().ok().flatten().map_or(0, |it| it.height.saturating_add(1));
        let (mut group, mut bytes, mut is_reached) = (Vec::new(), 0, false);
        // The last block that is there is read again, so that the next is checked against it.
        let read = backup.read_blocks(tip.map_or(first, |it| it.height), |record| {
            if self.is_beyond(record.tip) {
                is_reached = true;
                return Ok(false);
            }
            let refuse = || malformed(&format!("with block {}", record.tip.height));
            let at_base = base.filter(|_| tip.is_none()).map(|it| &it.manifest.at.header);
            if at_base.is_some_and(|it| (it.height, it.hash()) != (first, record.tip.header_hash)) {
                return Err(refuse().into());
            }
            members.follow(&record).ok_or_else(refuse)?;
            members.check_protocol()?;
            let blocks_done = record.tip.height + 1;
            is_reached = point == RestorePoint::Height(record.tip.height);
            (tip, bytes) = (Some(record.tip), bytes + record.entry.len());
            group.push(record);
            if bytes >= GROUP_BYTES {
                logs.append(&std::mem::take(&mut group))?;
                bytes = 0;
                progress(Progress {
                    blocks_done,
                    blocks_total,
                    transactions: 0,
                    phase: "download",
                });
            }
            Ok::<_, Error>(!is_reached)
        });
        read.and(logs.append(&group))?;
        let after_ms = base.map(|base| base::restorable_after_ms(base, genesis));
        let tip = tip.ok_or(after_ms.map_or(Error::BeforeGenesis, Error::Expired))?;
        if !is_reached && ![RestorePoint::Latest, RestorePoint::Time(tip.time_ms)].contains(&point)
        {
            return Err(Error::AfterEnd(tip));
        }
        Ok((tip, members))
    }
}

/// The logs of a directory that is being restored.
struct LogWriter {
    log: BlockLog,
    certificates: Option<BlockLog>,
}

/// Appends the blocks that a log lacks. After an interruption, two logs can differ in length.
fn append_new(log: &mut BlockLog, blocks: &[BlockRef<'_>]) -> Result<(), Error> {
    let (_, new) = blocks.split_at(blocks.partition_point(|it| it.height < log.next_height()));
    Ok(log.append(new).map(drop)?)
}

impl LogWriter {
    fn open(dir: &Path, genesis: &Genesis, first_height: u64) -> Result<Self, Error> {
        let open = |path: PathBuf, options| {
            BlockLog::open(Arc::new(RealDisk), &path, genesis.chain_id().0.0, options)
                .map(|it| it.0)
        };
        let (options, mut certificates) =
            (LogOptions { first_height, ..LogOptions::default() }, None);
        if is_cluster(genesis) {
            let block = genesis_block(genesis).0;
            let (header_hash, bytes) = (block.header.hash().0, encode_block(&block));
            let small = LogOptions { segment_bytes: GENESIS_SEGMENT_BYTES, first_height: 0 };
            let mut log = open(data::genesis_log_path(dir), small)?;
            append_new(&mut log, &[BlockRef { height: 0, header_hash, bytes: &bytes }])?;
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
        append_new(&mut self.log, &entries)?;
        self.certificates.as_mut().map_or(Ok(()), |log| append_new(log, &certificates))
    }
}
