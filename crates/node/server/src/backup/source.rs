//! Backing up a data directory, whether or not its node is running.

use crate::backup::{Error, base, escrow};
use crate::member;
use kanjo_backup::{
    Backup, BackupError, BackupKey, FileList, Ledger, OPERATOR_HOME, Record, Source, Target, Tip,
    Writer,
};
use kanjo_node_data::clock::{Clock as _, SystemClock};
use kanjo_node_data::persist::read_only::{
    FinalLogs, ReadOnlyDisk, holds_block, is_cluster, is_running,
};
use kanjo_node_data::persist::{data, timelines, watermark};
use kanjo_node_data::query::payee_names;
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::history::{Absence, CertifiedEntry, Heights, History};
use kanjo_replica::storage::layout::history_path;
use kanjo_store::log::{LogReader, ReadError};
use kanjo_store::ranges::RangeStore;
use kanjo_types::stored::decode_head;
use kanjo_types::{ChainId, Genesis, Header, codec};
use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fs, io};

/// The directories that are backed up with all their content.
const DIRECTORIES: [&str; 4] = ["auth", "access", "wallets", payee_names::DIRECTORY];
/// The extensions of the files that are backed up from the top of the data directory.
const EXTENSIONS: [&str; 3] = [".json", ".key", ".toml"];
/// Maximum depth of a directory, which ends a cycle of symbolic links.
const DEPTH_MAX: usize = 8;
/// Timeout of [`newest_block`], so that an unreachable target does not hold up a recovery.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of [`check_continues`], within which a throttled target usually answers.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);

/// The files of an operator's home directory that belong in a standalone node's backup.
pub trait OperatorHome: Send + Sync {
    /// Returns the files for the ledger of `genesis`, by their paths below [`OPERATOR_HOME`].
    fn files(&self, genesis: &Genesis) -> FileList;

    /// Is told that the backup has `files`.
    fn stored(&self, files: &FileList);
}

/// The result of a backup.
#[derive(Debug, Clone)]
pub struct BackupReport {
    /// The ledger.
    pub chain: ChainId,
    /// The node whose files were stored.
    pub node: String,
    /// The newest block in the backup.
    pub tip: Option<Tip>,
    /// Bytes added to the backup.
    pub bytes_written: u64,
    /// Whether the node's vote key is in the backup.
    pub has_vote_key: bool,
}

/// Adds what is new in the data directory `dir` to the backup at `target`. `progress` is given the
/// number of blocks in the backup and on the node. With `has_retention`, a new backup starts from
/// the node's snapshot if the node lacks older blocks.
///
/// # Errors
/// Returns [`Error`]; the backup stays valid.
pub fn create(
    dir: &Path,
    target: &Target,
    key: &BackupKey,
    has_retention: bool,
    home: Option<Arc<dyn OperatorHome>>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<BackupReport, Error> {
    let mut session = Session { has_retention, home, ..Session::open(dir, target, key)? };
    session.writer.refresh()?;
    let is_running = is_running(dir);
    if !is_running {
        session.check_stopped_directory()?;
    }
    session.write(Some(is_running), progress)?;
    if session.writer.tip().is_none() {
        return Err(Error::NoBlocks);
    }
    Ok(BackupReport {
        chain: session.genesis.chain_id(),
        tip: session.writer.tip(),
        bytes_written: session.writer.bytes_written,
        has_vote_key: session.has_vote_key(),
        node: session.name,
    })
}

/// Returns the newest block in the backup of `chain` at `target`, if there is one.
///
/// # Errors
/// Fails if the backup is unreadable or foreign, or does not respond within 10 s.
pub fn newest_block(
    target: &Target,
    key: &BackupKey,
    chain: ChainId,
) -> Result<Option<Tip>, Error> {
    ask(target, key, chain, LOOKUP_TIMEOUT, |backup| Ok(backup.tip()?))
}

/// Opens the backup of `chain` and puts a question to it, unless that takes longer than `timeout`.
fn ask<T: Send + 'static>(
    target: &Target,
    key: &BackupKey,
    chain: ChainId,
    timeout: Duration,
    question: impl FnOnce(Backup) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let (sender, answer) = crossbeam_channel::bounded(1);
    let (target, key) = (target.clone(), key.clone());
    std::thread::spawn(move || {
        let backup = Backup::open(&target, &key, Some(chain)).map_err(Error::from);
        let _ = sender.send(backup.and_then(question));
    });
    answer.recv_timeout(timeout).map_err(|_| Error::Timeout(timeout))?
}

/// Compares a standalone node with its backup before it starts. Unlike the watermark, this detects
/// a restored disk snapshot.
///
/// # Errors
/// Returns [`Error::Behind`] if the backup has later blocks, and [`BackupError::Diverged`] if it
/// has other blocks. Any other error decides nothing.
pub fn check_continues(dir: &Path, target: &Target, key: &BackupKey) -> Result<(), Error> {
    let genesis = data::load_genesis(dir)?;
    if is_cluster(&genesis) {
        return Ok(());
    }
    let logs = FinalLogs::open(dir, &genesis, false)?;
    let next_height = logs.next_height;
    let tip = ask(target, key, genesis.chain_id(), CHECK_TIMEOUT, move |backup| {
        match backup.segment_from(next_height)? {
            Some(later) => Err(Error::Behind(later)),
            None => Ok(backup.tip_near(next_height)?),
        }
    });
    let Some(tip) = tip? else { return Ok(()) };
    if tip.height >= next_height {
        return Err(Error::Behind(tip.height));
    } else if final_record(&logs, tip.height)?.tip.header_hash != tip.header_hash {
        return Err(BackupError::Diverged(tip.height).into());
    }
    Ok(())
}

/// Returns the newest block of a stopped standalone node, unless its watermark, its state store or
/// `acknowledged` shows that there was a later one.
pub(super) fn complete_height(
    dir: &Path,
    genesis: &Genesis,
    acknowledged: u64,
) -> Result<u64, Error> {
    let heights = data::flushed_height(dir, genesis.chain_id()).into_iter();
    let heights = heights.chain(watermark::peek(dir).map(|it| it.height));
    let expected = heights.fold(acknowledged, u64::max);
    let found = FinalLogs::open(dir, genesis, false)?.next_height.saturating_sub(1);
    if expected > found { Err(Error::LacksBlocks { found, expected }) } else { Ok(found) }
}

/// Fails if `target` is in a part of `dir` that is backed up.
fn check_outside(dir: &Path, target: &Target) -> Result<(), Error> {
    let Target::Directory(path) = target else { return Ok(()) };
    let path = std::path::absolute(path).map_err(BackupError::io(path))?;
    let existing = path.ancestors().find_map(|it| it.canonicalize().ok());
    let mut parts = DIRECTORIES.iter().filter_map(|name| dir.join(name).canonicalize().ok());
    let parent = parts.find(|part| existing.as_ref().is_some_and(|it| it.starts_with(part)));
    parent.map_or(Ok(()), |part| Err(Error::NestedTarget(part)))
}

/// A data directory and its open backup.
pub(super) struct Session {
    dir: PathBuf,
    pub genesis: Genesis,
    name: String,
    sentinel_files: Vec<String>,
    has_escrow: bool,
    pub writer: Writer,
    /// The running member, through which blocks that its logs lack are read.
    pub history: Weak<History>,
    /// Whether the operator accepts a backup that lacks the oldest blocks.
    pub has_retention: bool,
    pub home: Option<Arc<dyn OperatorHome>>,
}

impl Session {
    pub(super) fn open(dir: &Path, target: &Target, key: &BackupKey) -> Result<Self, Error> {
        let genesis = data::load_genesis(dir)?;
        check_outside(dir, target)?;
        let read = |path: PathBuf| fs::read(&path).map_err(BackupError::io(&path));
        let (name, secret, sentinel_files) = if is_cluster(&genesis) {
            let file = member::read(dir)?;
            // A sentinel that was placed elsewhere is meant to be out of the node's reach.
            let is_inside = file.sentinel.dir == Path::new("sentinel");
            let files = kanjo_integrity::directory::portable_files(&dir.join("sentinel"))?;
            let files = files.iter().filter(|_| is_inside).map(|name| format!("sentinel/{name}"));
            (file.certificate.name, read(data::transport_key_path(dir))?, files.collect())
        } else {
            let name = genesis.voters.first().map(|voter| voter.name.clone()).unwrap_or_default();
            (name, read(data::vote_key_path(dir))?, Vec::new())
        };
        let ledger = Ledger { chain: genesis.chain_id(), genesis: read(data::genesis_path(dir))? };
        let writer = Writer::open(target, key, &ledger, &name, secret.trim_ascii())?;
        Ok(Self {
            dir: dir.to_owned(),
            genesis,
            name,
            sentinel_files,
            has_escrow: escrow::exists(dir, key),
            writer,
            history: Weak::new(),
            has_retention: false,
            home: None,
        })
    }

    /// Refuses a directory whose backup would hide that it has lost blocks, or replace newer files.
    fn check_stopped_directory(&self) -> Result<(), Error> {
        let Self { dir, genesis, .. } = self;
        if watermark::is_unconfirmed_copy(dir) && self.writer.has_files()? {
            return Err(Error::UnconfirmedCopy(dir.clone()));
        }
        if !is_cluster(genesis) {
            complete_height(dir, genesis, 0)?;
        }
        Ok(())
    }

    pub(super) fn has_vote_key(&self) -> bool {
        !is_cluster(&self.genesis) || !self.sentinel_files.is_empty() || self.has_escrow
    }

    /// Fails if the backup goes on with blocks that a restore has abandoned. Comparing headers
    /// would show that only once the node has made another block.
    fn check_timeline(&self, next_height: u64) -> Result<(), BackupError> {
        let Some(tip) = self.writer.tip().filter(|tip| tip.height >= next_height) else {
            return Ok(());
        };
        let restores = timelines::read(&self.dir).map_err(BackupError::io(&self.dir))?.0;
        let restore = restores.iter().find(|it| it.abandons(tip.height, tip.time_ms));
        restore.map_or(Ok(()), |restore| Err(BackupError::Diverged(restore.height + 1)))
    }

    /// Stores the node's newest snapshot as the base of a new backup, and returns its height.
    fn store_own_snapshot(&self, logs: &FinalLogs) -> Result<u64, Error> {
        let snapshot = base::files(&self.dir, ReadOnlyDisk, &self.genesis).newest()?;
        let snapshot = snapshot.ok_or(BackupError::Pruned(0))?;
        let tip_ms = final_record(logs, logs.next_height.saturating_sub(1))?.tip.time_ms;
        if tip_ms <= base::restorable_after_ms(&snapshot, &self.genesis) {
            return Err(Error::RecentSnapshot(snapshot.height()));
        }
        base::store(&self.writer.backup, &self.genesis, &snapshot)?;
        Ok(snapshot.height())
    }

    /// Stores the node's files. With `blocks`, which tells whether the node is running, stores the
    /// blocks first. Refresh the writer before, so that the logs are read after the backup's end.
    pub(super) fn write(
        &mut self,
        blocks: Option<bool>,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<(), Error> {
        let mut written = Ok(());
        if let Some(is_running) = blocks {
            let logs = FinalLogs::open(&self.dir, &self.genesis, is_running)?;
            if logs.certificates.is_none() && logs.next_height < self.writer.next_height() {
                return Err(Error::Behind(self.writer.next_height() - 1));
            }
            self.check_timeline(logs.log.next_height())?;
            let mut source = AllCopies {
                logs: &logs,
                dir: (history_path(&self.dir), self.genesis.chain_id()),
                ranges: OnceCell::new(),
                history: &self.history,
                first_height: 0,
            };
            if self.has_retention && self.writer.tip().is_none() && source.lacks_old_blocks()? {
                source.first_height = self.store_own_snapshot(&logs)?;
            }
            written =
                self.writer.write_blocks(&source, &mut |done| progress(done, logs.next_height));
        }
        // Store the node's files even if it has pruned blocks that the backup needs. After any
        // other error, do not: the node may be on a different history from the backup's.
        if matches!(written, Ok(()) | Err(BackupError::Pruned(_))) {
            self.write_files()?;
        }
        Ok(written?)
    }

    fn write_files(&mut self) -> Result<(), BackupError> {
        // The keys of a cluster's governors must not be with any one member.
        let home = self.home.as_ref().filter(|_| !is_cluster(&self.genesis));
        let from_home = home.map(|it| it.files(&self.genesis)).unwrap_or_default();
        let list = || {
            let mut names = self.sentinel_files.clone();
            list_files(&self.dir, "", &mut names)?;
            let own = names.into_iter().map(|name| (name.clone(), self.dir.join(name)));
            let others =
                from_home.iter().map(|(name, it)| (format!("{OPERATOR_HOME}/{name}"), it.clone()));
            Ok(own.chain(others).collect())
        };
        self.writer.write_files(&list, SystemClock.read().wall_ms)?;
        home.iter().for_each(|home| home.stored(&from_home));
        Ok(())
    }
}

/// Collects the files to back up below `prefix`, which is empty or ends with a slash.
fn list_files(root: &Path, prefix: &str, files: &mut Vec<String>) -> Result<(), BackupError> {
    let dir = root.join(prefix);
    let refuse = |why: &str| BackupError::io(&dir)(io::Error::other(why.to_owned()));
    if prefix.matches('/').count() > DEPTH_MAX {
        return Err(refuse("is nested too deeply"));
    }
    for entry in fs::read_dir(&dir).map_err(BackupError::io(&dir))? {
        let entry = entry.map_err(BackupError::io(&dir))?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        let is_wanted = match prefix {
            "" if name == "genesis.json" => false,
            "" => DIRECTORIES.contains(&&*name) || EXTENSIONS.iter().any(|it| name.ends_with(it)),
            _ => {
                let is_request_log = name.trim_start_matches("wallets/").starts_with("auth/access");
                !name.ends_with(".tmp") && !is_request_log
            }
        };
        if !is_wanted {
            continue;
        } else if entry.file_name().to_str().is_none() {
            return Err(refuse("holds a file whose name is not UTF-8"));
        }
        match fs::metadata(entry.path()) {
            Ok(about) if about.is_dir() => list_files(root, &format!("{name}/"), files)?,
            Ok(about) => files.extend(about.is_file().then_some(name)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(BackupError::io(&entry.path())(error)),
        }
    }
    Ok(())
}

fn unreadable(
    height: u64,
    source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> BackupError {
    BackupError::Source { height, source: source.into() }
}

fn read(log: &LogReader, height: u64) -> Result<Vec<u8>, BackupError> {
    match log.read(height) {
        Ok(Some(bytes)) => Ok(bytes),
        Ok(None) | Err(ReadError::Dropped { .. }) => Err(BackupError::Pruned(height)),
        Err(error) => Err(unreadable(height, error)),
    }
}

pub(super) fn final_record(logs: &FinalLogs, height: u64) -> Result<Record, BackupError> {
    let entry = read(&logs.log, height)?;
    let certificate = logs.certificates.as_ref().map(|log| read(log, height)).transpose()?;
    let header = if let Some(bytes) = &certificate {
        let signed: SignedHeader =
            codec::from_bytes(bytes).map_err(|error| unreadable(height, error))?;
        if height > 0 && signed.header.transactions > 0 && !holds_block(&entry, &signed) {
            return Err(unreadable(height, "it is not the block that was certified"));
        }
        signed.header
    } else {
        decode_head(&entry).map_err(|error| unreadable(height, error))?.0
    };
    Ok(record_of(&header, entry, certificate))
}

fn record_of(header: &Header, entry: Vec<u8>, certificate: Option<Vec<u8>>) -> Record {
    let parent = header.parents.first().copied().filter(|_| header.height > 0).unwrap_or_default();
    let tip = Tip { height: header.height, header_hash: header.hash(), time_ms: header.time_ms };
    Record { tip, parent, entry, certificate }
}

/// A node's logs, and the other places in which a member finds a block.
struct AllCopies<'a> {
    logs: &'a FinalLogs,
    /// The directory of the range files, which are opened only if the member is not at hand.
    dir: (PathBuf, ChainId),
    ranges: OnceCell<io::Result<RangeStore>>,
    history: &'a Weak<History>,
    first_height: u64,
}

impl AllCopies<'_> {
    fn ranges(&self) -> Result<&RangeStore, BackupError> {
        let (path, chain) = &self.dir;
        let open = || RangeStore::open(Arc::new(ReadOnlyDisk), path, None, chain.0.0);
        let opened = self.ranges.get_or_init(open).as_ref();
        opened.map_err(|error| BackupError::io(path)(io::Error::other(error.to_string())))
    }

    fn lacks_old_blocks(&self) -> Result<bool, BackupError> {
        let mut lacking = Heights::from(0..self.logs.log.first_held());
        if let Some(history) = self.history.upgrade() {
            // Older blocks cannot be added to a backup later. So fail for now, unless each block is
            // known to be either available or lost.
            let census = history.census();
            let unknown = if census.copies == 0 { &lacking } else { &census.unreachable };
            if let Some(height) = unknown.first() {
                return Err(unreadable(height, Absence::Unreachable));
            }
            return Ok(!census.lost.is_empty() || (census.expired_below > 0 && !lacking.is_empty()));
        }
        if let Ok(ranges) = self.ranges() {
            ranges.for_each(|file| lacking = lacking.without(&file.heights.clone().into()));
        }
        Ok(!lacking.is_empty())
    }
}

impl Source for AllCopies<'_> {
    fn first_height(&self) -> u64 {
        self.first_height
    }

    fn next_height(&self) -> u64 {
        self.logs.next_height
    }

    fn record(&self, height: u64) -> Result<Record, BackupError> {
        final_record(self.logs, height).or_else(|error| {
            let CertifiedEntry { signed, entry } =
                match self.history.upgrade().map(|it| it.read(height)) {
                    Some(Err(Absence::Pruned)) => return Err(BackupError::Pruned(height)),
                    Some(read) => read.map_err(|absence| unreadable(height, absence))?,
                    None => {
                        let bytes =
                            self.ranges()?.read(height).map_err(|it| unreadable(height, it))?;
                        CertifiedEntry::decode(height, bytes.ok_or(error)?)
                            .map_err(|it| unreadable(height, it))?
                    }
                };
            Ok(record_of(&signed.header, entry.stored().to_vec(), Some(codec::to_bytes(&signed))))
        })
    }
}
