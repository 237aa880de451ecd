//! Offline audit: re-executes the ledger from the genesis and compares the results with the log.
//!
//! For each block it verifies the parent link, the history root, the certificate, every signature,
//! the execution of every transaction, the system transactions due at the block's time, every
//! record version with its links, the transaction, receipt and state roots, the supplies and the
//! fees. The node's derived state (state store, index) is not trusted. The audit reports the first
//! error. Its own state is in memory as far as it fits, and otherwise in a temporary store.
//!
//! # Invariants
//! - The audit takes no [fast path](kanjo_types::fast_path) on any of its threads, so it checks
//!   them independently: it executes one transaction at a time, verifies each signature with the
//!   reference library and hashes with `sha2`.

pub mod member;
mod signatures;
mod snapshot;
pub mod stream;
mod uncertified;

use crate::parallel::read_ahead;
use crate::persist::blocks::{BlockReader, MemberLogs};
use crate::persist::data::{self, DataError};
use crate::persist::open::check_nothing_lost;
use crate::persist::read_only::{FinalLogs, OPEN_ATTEMPTS, ReadOnlyDisk, is_cluster, is_running};
use crate::persist::snapshot::{SnapshotFiles, window};
use crate::persist::watermark;
use kanjo_cache::{Storage, StoreError};
use kanjo_ledger::block::{genesis_block, is_empty, roots_of, sub_blocks};
use kanjo_ledger::ops::governance::membership::{is_recovery, notice_of};
use kanjo_ledger::{BlockContext, Ledger, VerifiedTransaction};
use kanjo_proof::light_client::{LightClient, SignedHeader, VerifiedHeader};
use kanjo_proof::{HistoryTree, StateTree, Subtrees as _};
use kanjo_replica::storage::Tip;
use kanjo_replica::storage::flush::{self, settle};
use kanjo_store::disk::Disk;
use kanjo_store::log::{BlockLog, LogOptions, LogReader, OpenError, ReadError};
use kanjo_store::state::TemporaryStore;
use kanjo_types::block::{HEADER_VERSION, Header};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::membership::Membership;
use kanjo_types::protocol::{self, UnsupportedProtocol};
use kanjo_types::stored::{Block, Entry, decode_block};
use kanjo_types::sub_chain::SubChains;
use kanjo_types::transaction::LEDGER;
use kanjo_types::{ChainId, Genesis, Hash, fast_path};
use serde::Serialize;
use signatures::{ValidSignatures, check_signatures, check_signatures_parallel};
use std::path::{Path, PathBuf};
use std::slice;
use std::sync::Arc;
use std::time::Duration;

/// Number of transactions whose signatures are verified in parallel before they are executed.
const CHUNK_LEN: usize = 2_048;

/// Pause before an audit that follows a node looks for new blocks. Each look opens the logs anew.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(3);

/// Byte range of the author in an encoded transaction, after the version and the chain id.
const AUTHOR_RANGE: std::ops::Range<usize> = 33..49;

/// The [`Finding::record`] of an audit that has stopped because it lacks a protocol version.
pub const PROTOCOL: &str = "protocol";

/// The progress of an audit.
#[derive(Debug, Clone, Copy)]
pub struct Progress {
    /// Blocks checked.
    pub blocks_done: u64,
    /// Blocks in the log.
    pub blocks_total: u64,
    /// Transactions checked.
    pub transactions: u64,
    /// The current phase.
    pub phase: &'static str,
}

/// The first error that an audit found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The block's height.
    pub height: Option<u64>,
    /// The transaction's position in the block.
    pub position: Option<u32>,
    /// The affected record or field.
    pub record: String,
    /// A description of the error.
    pub problem: String,
}

/// Where an audit keeps its state.
#[derive(Debug, Clone)]
pub struct Workspace {
    /// The memory for the state, in bytes.
    pub cache_bytes: usize,
    /// The directory in which a temporary store is created if the state does not fit.
    pub scratch: PathBuf,
}

impl Default for Workspace {
    fn default() -> Self {
        let cache_bytes = kanjo_limits::Memory::of_process().scale(1 << 30);
        Self { cache_bytes, scratch: std::env::temp_dir() }
    }
}

/// The hashes of the headers that an audit has verified. They keep its temporary store alive.
#[derive(Clone, Default)]
pub struct HeaderHashes(Option<Arc<(HistoryTree, Arc<Storage>)>>);

impl HeaderHashes {
    /// Returns the hash of the header at `height`, or `None` if that was not verified.
    ///
    /// # Errors
    /// Returns [`AuditError::Scratch`] if the temporary store cannot be read.
    pub fn get(&self, height: u64) -> Result<Option<Hash>, AuditError> {
        let Some((history, storage)) = self.0.as_deref() else { return Ok(None) };
        Ok(storage.guard(|| history.header_hash(height))?)
    }

    fn root(&self) -> Option<Hash> {
        self.0.as_deref().map(|(history, _)| history.root())
    }
}

impl PartialEq for HeaderHashes {
    fn eq(&self, other: &Self) -> bool {
        self.root() == other.root()
    }
}

impl Eq for HeaderHashes {}

impl std::fmt::Debug for HeaderHashes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("HeaderHashes").field(&self.root()).finish()
    }
}

/// The result of an audit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Number of blocks verified.
    pub blocks: u64,
    /// Number of transactions verified.
    pub transactions: u64,
    /// Whether the audit found no error.
    pub ok: bool,
    /// Whether the error is that data is missing rather than wrong, as in a copy of a running node.
    pub is_incomplete: bool,
    /// The first error, if any.
    pub first_error: Option<Finding>,
    /// The chain id according to the genesis file. Compare it with the chain id that you expect.
    pub chain: ChainId,
    /// The hash of the last verified header. Compare it with one obtained earlier or from another
    /// source.
    pub header_hash: Option<Hash>,
    /// The hashes of all headers up to that one, by height.
    #[serde(skip)]
    pub header_hashes: HeaderHashes,
    /// The height of that header. On a running member, it precedes any empty blocks at the end.
    pub height: Option<u64>,
    /// The snapshot from which execution started, if the log lacks the oldest blocks. The blocks up
    /// to its height were not executed, and are not counted.
    pub snapshot: Option<SnapshotReport>,
    /// The disaster recoveries in the ledger: the last of each run of headers that governors
    /// certified in one epoch, with those who signed.
    pub recoveries: Vec<VerifiedHeader>,
}

/// A snapshot whose rows match a header that is certified from the genesis.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct SnapshotReport {
    /// The height of that header.
    pub height: u64,
    /// Number of rows verified.
    pub rows: u64,
}

/// The audit could not run.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// The directory holds no ledger or no valid genesis.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The ledger needs a newer release, which says nothing about whether it is right.
    #[error(transparent)]
    Protocol(#[from] UnsupportedProtocol),
    /// The log is in use or can't be opened at all.
    #[error("block log: {0}")]
    Log(OpenError),
    /// An archived block is unreachable, which says nothing about whether it is right.
    #[error(transparent)]
    Archive(ReadError),
    /// The temporary store failed, which says nothing about the ledger either.
    #[error("the audit's temporary files: {0}")]
    Scratch(#[from] StoreError),
}

pub(crate) fn finding_for(record: impl Into<String>, problem: impl Into<String>) -> Finding {
    Finding { height: None, position: None, record: record.into(), problem: problem.into() }
}

/// Returns a finding about `record` unless both values are equal.
pub fn compare<T: PartialEq + std::fmt::Debug>(
    record: &str,
    found: &T,
    expected: &T,
) -> Result<(), Finding> {
    if found == expected {
        return Ok(());
    }
    Err(finding_for(record, format!("is {found:?}, recomputed {expected:?}")))
}

/// Audits the ledger in `dir` without modifying it. If a node is running there, the audit covers
/// the blocks that are final when it starts.
///
/// # Errors
/// Returns [`AuditError`] if the ledger cannot be opened. Damaged data is reported as a
/// [`Finding`], not as an error.
pub fn verify(dir: &Path, progress: &mut dyn FnMut(Progress)) -> Result<Report, AuditError> {
    verify_in(dir, &Workspace::default(), progress)
}

/// Works like [`verify`], in the given workspace.
///
/// # Errors
/// See [`verify`].
pub fn verify_in(
    dir: &Path,
    workspace: &Workspace,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report, AuditError> {
    verify_live(dir, workspace, false, progress)
}

/// Works like [`verify`] for a restored directory, and leaves the state that it has computed there,
/// so that the node need not rebuild it.
///
/// # Errors
/// See [`verify`].
pub fn verify_and_keep(
    dir: &Path,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report, AuditError> {
    let (config, chain) = (crate::config::Config::new(dir), data::load_genesis(dir)?.chain_id());
    let store = crate::persist::open::open_store(&config, chain)?;
    let storage = TemporaryStore::storage_in(store, Workspace::default().cache_bytes);
    audit(dir, &storage, Arc::new(ReadOnlyDisk), Extent::Kept, progress)
}

/// Works like [`verify_in`], but goes on with new blocks until the node has stopped.
///
/// # Errors
/// See [`verify`].
pub fn follow(
    dir: &Path,
    workspace: &Workspace,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report, AuditError> {
    verify_live(dir, workspace, true, progress)
}

/// Returns the height up to which the blocks are final, if a node is running in `dir`.
fn live_end(dir: &Path) -> Result<Option<u64>, AuditError> {
    if !is_running(dir) {
        return Ok(None);
    }
    let logs = FinalLogs::open(dir, &data::load_genesis(dir)?, true).map_err(AuditError::Log)?;
    Ok(Some(logs.next_height))
}

fn verify_live(
    dir: &Path,
    workspace: &Workspace,
    follows: bool,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report, AuditError> {
    let end = live_end(dir)?;
    let extent = end.map_or(Extent::Stopped, |end| Extent::Live { end, follows });
    let mut attempt = || audit(dir, &workspace.storage(), Arc::new(ReadOnlyDisk), extent, progress);
    if end.is_none() {
        return attempt();
    }
    let mut outcome = attempt();
    for _ in 1..OPEN_ATTEMPTS {
        if !outcome.as_ref().is_ok_and(|report| report.blocks > 0) {
            outcome = attempt();
        }
    }
    outcome
}

/// Runs [`verify`] on the given disk, for a stopped node. A torn write is truncated.
///
/// # Errors
/// See [`verify`].
pub fn verify_on(
    dir: &Path,
    disk: Arc<dyn Disk>,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report, AuditError> {
    audit(dir, &Workspace::default().storage(), disk, Extent::Stopped, progress)
}

/// How far an audit goes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// To the end of a stopped node's log.
    Stopped,
    /// The same, and the state is then written to its store.
    Kept,
    /// To the height below `end` of a running node, unless it `follows` that node.
    Live { end: u64, follows: bool },
}

fn audit(
    dir: &Path,
    storage: &Arc<Storage>,
    disk: Arc<dyn Disk>,
    extent: Extent,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report, AuditError> {
    let audit = || audit_with(dir, storage, disk, extent, progress);
    let report = storage.guard(|| fast_path::disabled(audit))?;
    storage.failure().map_or(report, |failure| Err(failure.clone().into()))
}

impl Workspace {
    fn storage(&self) -> Arc<Storage> {
        TemporaryStore::storage(&self.scratch, self.cache_bytes)
    }
}

fn audit_with(
    dir: &Path,
    storage: &Arc<Storage>,
    disk: Arc<dyn Disk>,
    extent: Extent,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report, AuditError> {
    let (mut end, follows) = match extent {
        Extent::Live { end, follows } => (Some(end), follows),
        Extent::Stopped | Extent::Kept => (None, false),
    };
    let genesis = data::load_genesis(dir)?;
    let mut report = Report::new(genesis.chain_id());
    let light_client = match LightClient::new(&genesis) {
        Ok(light_client) => light_client,
        Err(error) => {
            report.fail(None, finding_for("genesis", error.to_string()));
            return Ok(report);
        }
    };
    let mut auditor = Auditor::new(&genesis, light_client, storage);
    let mut check = |end, report: &mut Report| {
        check_logs(dir, &disk, &genesis, end, &mut auditor, report, progress)
    };
    let mut checked = check(end, &mut report);
    while follows && end.is_some() && report.ok && checked.is_ok() {
        std::thread::sleep(FOLLOW_INTERVAL);
        end = live_end(dir)?;
        let before = report.clone();
        for _ in 0..OPEN_ATTEMPTS {
            report.clone_from(&before);
            checked = check(end, &mut report);
            // Only a failure to open the logs is tried again. It leaves the auditor unchanged.
            if !matches!(checked, Ok(None) | Err(AuditError::Log(_))) {
                break;
            }
        }
    }
    let Some(next_height) = checked? else { return Ok(report) };
    report.recoveries = std::mem::take(&mut auditor.recoveries);
    report.header_hash = auditor.last.as_ref().map(|(hash, _)| *hash);
    report.height = auditor.last.as_ref().map(|(_, header)| header.height);
    if report.ok {
        check_end(dir, end.is_some(), next_height, &auditor, &mut report);
    }
    if let Some((_, last)) = auditor.last.as_ref().filter(|_| report.ok && extent == Extent::Kept) {
        let tip = Tip::at(last, auditor.earlier_transactions + report.transactions);
        let Auditor { ledger, trees, history, .. } = &mut auditor;
        flush::write(ledger, trees, Some(history), Some(&tip))?;
    }
    report.header_hashes = HeaderHashes(Some(Arc::new((auditor.history, storage.clone()))));
    Ok(report)
}

/// Opens the logs, and checks the blocks below `live_end` that `auditor` has not seen. Returns the
/// height after the last, or `None` if the logs are too damaged to open.
fn check_logs(
    dir: &Path,
    disk: &Arc<dyn Disk>,
    genesis: &Genesis,
    live_end: Option<u64>,
    auditor: &mut Auditor,
    report: &mut Report,
    progress: &mut dyn FnMut(Progress),
) -> Result<Option<u64>, AuditError> {
    let chain = report.chain;
    let options = LogOptions { first_height: 0, ..LogOptions::default() };
    let log_dir = data::log_path(dir);
    let log = match BlockLog::open(disk.clone(), &log_dir, chain.0.0, options) {
        Ok((log, _)) => log,
        Err(error @ OpenError::Corrupt { .. }) => {
            report.fail_to_open("block log", &error);
            return Ok(None);
        }
        Err(error) => return Err(AuditError::Log(error)),
    };
    let reader = log.reader();
    let (log_end, end) = (reader.next_height(), live_end.unwrap_or(u64::MAX));
    if is_cluster(genesis) && !report.has_member_logs(dir, &**disk) {
        return Ok(None);
    }
    if (1..reader.first_held()).contains(&auditor.next_height()) {
        let problem = "was pruned before the audit had reached it";
        report.fail(Some(auditor.next_height()), finding_for("block", problem));
        report.is_incomplete = true;
        return Ok(Some(log_end));
    }
    let files = SnapshotFiles::read_only(dir, disk.clone(), chain);
    let next_height = if data::has_certificate_log(dir) {
        let logs = match MemberLogs::open(dir, disk, chain, reader) {
            Ok(logs) => logs,
            Err(error @ OpenError::Corrupt { .. }) => {
                report.fail_to_open("certificates", &error);
                return Ok(None);
            }
            Err(error) => return Err(AuditError::Log(error)),
        };
        logs.check_blocks(&files, genesis, end, auditor, report, progress);
        report.is_incomplete =
            report.first_error.as_ref().and_then(|it| it.height) >= Some(log_end);
        logs.next_height()
    } else {
        check_blocks(&reader, &files, genesis, end, auditor, report, progress);
        reader.next_height()
    };
    auditor.unsupported.map_or(Ok(()), Err)?;
    if let Some(height) = report.first_error.as_ref().and_then(|finding| finding.height)
        && let Err(error @ ReadError::ArchiveUnavailable { .. }) = log.read(height)
    {
        return Err(AuditError::Archive(error));
    }
    Ok(Some(next_height.min(end)))
}

impl Report {
    fn new(chain: ChainId) -> Self {
        Self {
            blocks: 0,
            transactions: 0,
            ok: true,
            is_incomplete: false,
            first_error: None,
            chain,
            header_hash: None,
            header_hashes: HeaderHashes::default(),
            height: None,
            snapshot: None,
            recoveries: Vec::new(),
        }
    }

    fn fail_to_open(&mut self, log: &str, error: &OpenError) {
        // A blank frame before a written one: the copy read the file while it was appended to.
        self.is_incomplete = error.to_string().contains("a later frame was begun");
        self.fail(None, finding_for(log, error.to_string()));
    }

    /// Fails unless `dir` has the logs that a cluster member keeps beside its Raft log.
    fn has_member_logs(&mut self, dir: &Path, disk: &dyn Disk) -> bool {
        let logs = [data::certificates_path(dir), data::genesis_log_path(dir)];
        let is_missing = |log: &&std::path::PathBuf| disk.list(log).is_ok_and(|it| it.is_empty());
        let Some(missing) = logs.iter().find(is_missing) else { return true };
        let problem = "is missing, but a cluster member's log cannot be verified without it";
        self.fail(None, finding_for(missing.display().to_string(), problem));
        self.is_incomplete = true;
        false
    }

    pub(crate) fn fail(&mut self, height: Option<u64>, finding: Finding) {
        self.ok = false;
        self.first_error = Some(Finding { height, ..finding });
    }
}

fn check_blocks(
    reader: &LogReader,
    files: &SnapshotFiles,
    genesis: &Genesis,
    end: u64,
    auditor: &mut Auditor,
    report: &mut Report,
    progress: &mut dyn FnMut(Progress),
) {
    let total = reader.next_height().min(end);
    if total == 0 {
        report.fail(None, finding_for("block log", "holds no block, not even the genesis"));
    }
    let chain = auditor.light_client.chain();
    if reader.first_held() > 0 && auditor.next_height() == 0 {
        let blocks = BlockReader::new(chain, reader.clone(), None);
        let (base, start) = (files.standalone(genesis, &blocks), |base| {
            window::check(files, genesis, &blocks, &base)?;
            auditor.start_from(&base, genesis, progress)
        });
        match base.and_then(|base| base.map(start).transpose()) {
            Ok(snapshot) => report.snapshot = snapshot,
            Err(error) => return report.fail(None, auditor.snapshot_finding(&error)),
        }
    }
    let first = auditor.next_height();
    let read = |height| {
        let read = reader.read_block(height);
        let found = read.map_err(|error| finding_for("block", error.to_string()))?;
        let found = found.ok_or_else(|| finding_for("block", "is missing"))?;
        let block = decode_block(&found.bytes, chain);
        Ok((
            block.map_err(|error| finding_for("block", error.to_string()))?,
            Hash(found.header_hash),
        ))
    };
    let check = |height: u64, (block, header_hash): &(Block, Hash)| {
        let transactions = auditor.check_block(height, block)?;
        let hash = auditor.last_hash();
        compare("header hash in the log", header_hash, &hash)?;
        let stored = reader.header_hashes(height..height + 1);
        let stored = stored
            .map_err(|error| finding_for("header hash in the log's sidecar", error.to_string()))?;
        compare("header hash in the log's sidecar", &stored, &vec![hash.0])?;
        Ok(transactions)
    };
    check_all(first..total, &read, check, report, progress);
}

/// Checks `heights` in order, while other threads read ahead.
pub(crate) fn check_all<T: Send>(
    heights: std::ops::Range<u64>,
    read: &(impl Fn(u64) -> Result<T, Finding> + Sync),
    mut check: impl FnMut(u64, &T) -> Result<u32, Finding>,
    report: &mut Report,
    progress: &mut dyn FnMut(Progress),
) {
    let read = |height| fast_path::disabled(|| read(height));
    let total = report.blocks + heights.end.saturating_sub(heights.start);
    let checked = read_ahead(heights, &read, |height, read| {
        let transactions = read.and_then(|read| check(height, &read));
        report.transactions += u64::from(transactions.map_err(|finding| (height, finding))?);
        report.blocks += 1;
        let (blocks_done, transactions) = (report.blocks, report.transactions);
        progress(Progress { blocks_done, blocks_total: total, transactions, phase: "blocks" });
        Ok(())
    });
    if let Err((height, finding)) = checked {
        report.fail(Some(height), finding);
    }
}

/// Checks the token supplies, and that the log has not lost its tail.
fn check_end(
    dir: &Path,
    is_running: bool,
    next_height: u64,
    auditor: &Auditor,
    report: &mut Report,
) {
    if let Err(mismatch) = auditor.ledger.audit_supply() {
        return report
            .fail(next_height.checked_sub(1), finding_for("supply", mismatch.to_string()));
    } else if is_running {
        // A running node may have flushed blocks that the audit has not read.
        return;
    }
    let lost = check_nothing_lost(dir, report.chain, next_height, None).err();
    let lost = lost.map(|lost| lost.to_string()).or_else(|| {
        // Compare the watermark only on a standalone node that was not restored. A restore can end
        // early on purpose, and a member's watermark counts entries, not certificates.
        let mark = watermark::peek(dir).filter(|_| !data::has_certificate_log(dir))?;
        (mark.loss.is_none() && mark.height >= next_height).then(|| {
            format!("acknowledged blocks are missing: the node had reached block {}", mark.height)
        })
    });
    if let Some(problem) = lost {
        report.fail(Some(next_height), finding_for("block log", problem));
        report.is_incomplete = true;
    }
}

fn sub_chains_of(header: &Header) -> Result<SubChains, Finding> {
    let problem = "do not cover the partitions in order";
    SubChains::of(header).ok_or_else(|| finding_for("header.sub_blocks", problem))
}

/// Executes a log again, block by block, and compares the results with the stored ones.
pub struct Auditor {
    light_client: LightClient,
    genesis_block: Option<Block>,
    ledger: Ledger,
    trees: StateTree,
    /// The verified headers. Reversal proofs are checked against them.
    history: HistoryTree,
    last: Option<(Hash, Header)>,
    recoveries: Vec<VerifiedHeader>,
    /// The number of transactions up to the snapshot that the audit started from.
    earlier_transactions: u64,
    /// The protocol version at which the audit had to stop.
    unsupported: Option<UnsupportedProtocol>,
}

impl Auditor {
    fn new(genesis: &Genesis, light_client: LightClient, storage: &Arc<Storage>) -> Self {
        Self {
            light_client,
            genesis_block: Some(genesis_block(genesis).0),
            ledger: Ledger::open(genesis, storage),
            trees: StateTree::open(storage),
            history: HistoryTree::open(storage, 0),
            last: None,
            recoveries: Vec::new(),
            earlier_transactions: 0,
            unsupported: None,
        }
    }

    /// Returns the membership whose votes count at `height`, the next height to check.
    pub(crate) fn membership_at(&self, height: u64) -> Arc<Membership> {
        self.ledger.membership_at(height)
    }

    /// Returns the height of the next block to check.
    pub(crate) fn next_height(&self) -> u64 {
        self.last.as_ref().map_or(0, |(_, header)| header.height + 1)
    }

    /// Returns the hash of the last verified header, or zeros before the first.
    pub(crate) fn last_hash(&self) -> Hash {
        self.last.as_ref().map(|(hash, _)| *hash).unwrap_or_default()
    }

    /// Checks one block and returns its number of transactions.
    pub(crate) fn check_block(&mut self, height: u64, block: &Block) -> Result<u32, Finding> {
        self.guarded(|auditor| auditor.check_certified(height, block))?
    }

    /// Runs `work`, and reports a failure of the temporary store.
    fn guarded<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> Result<T, Finding> {
        let storage = self.ledger.backing().clone();
        storage.guard(|| work(self)).map_err(|it| finding_for("temporary files", it.to_string()))
    }

    /// Keeps the state within its budget.
    fn settle(&mut self) {
        let settled = settle(&mut self.ledger, &mut self.trees, Some(&mut self.history), None);
        settled.unwrap_or_else(|error| self.ledger.backing().fail(error));
    }

    fn check_certified(&mut self, height: u64, block: &Block) -> Result<u32, Finding> {
        let header = &block.header;
        let hash = header.hash();
        let signed =
            SignedHeader { header: header.clone(), certificate: block.certificate.clone() };
        let verified = self.light_client.check(&signed);
        let verified =
            verified.map_err(|error| finding_for("header or certificate", error.to_string()))?;
        if block.certificate.is_recovery() {
            // Report every run of blocks that governors certified, even without a recovery notice.
            // Otherwise they could certify ordinary blocks without the audit showing it.
            self.recoveries
                .pop_if(|last| last.epoch == verified.epoch && last.height + 1 == height);
            self.recoveries.push(verified);
        } else if is_recovery(&block.entries) {
            return Err(finding_for("certificate", "of a recovery is not the governors'"));
        }
        if let Some(expected) = self.genesis_block.take() {
            compare("genesis header", header, &expected.header)?;
            compare("genesis rows", &block.genesis_rows, &expected.genesis_rows)?;
            self.ledger.state_mut().redo(&expected);
        } else {
            self.check_links(height, header)?;
            if !self.is_empty(header) {
                self.execute(block)?;
            }
        }
        self.push(header, hash)?;
        Ok(header.transactions)
    }

    /// Moves past a block that has been checked.
    fn push(&mut self, header: &Header, hash: Hash) -> Result<(), Finding> {
        self.learn_membership()?;
        self.history.push(hash);
        self.settle();
        self.last = Some((hash, header.clone()));
        Ok(())
    }

    fn parent(&self) -> &(Hash, Header) {
        guaranteed(self.last.as_ref(), "the genesis or a snapshot is checked first")
    }

    fn check_links(&self, height: u64, header: &Header) -> Result<(), Finding> {
        let (parent_hash, parent) = self.parent();
        compare("header.version", &header.version, &HEADER_VERSION)?;
        compare("header.height", &header.height, &height)?;
        let parents = parent.parents_of_child(*parent_hash, sub_chains_of(header)?);
        compare("header.parents", &header.parents, &parents)?;
        compare("header.history_root", &header.history_root, &self.history.root())?;
        if header.time_ms < parent.time_ms {
            return Err(finding_for("header.time_ms", "is before the parent's"));
        }
        let membership = self.ledger.membership_at(height);
        if membership.member(header.producer).is_none() {
            return Err(finding_for(
                "header.producer",
                format!("is {}, which is not a member", header.producer),
            ));
        }
        if header.transactions == 0 && !self.is_empty(header) {
            let problem = "is zero, but the rest of the header is not that of an empty block";
            return Err(finding_for("header.transactions", problem));
        }
        Ok(())
    }

    /// Returns whether `header` is an empty height, such as a new leader's blank entry or a
    /// reconfiguration.
    fn is_empty(&self, header: &Header) -> bool {
        self.last
            .as_ref()
            .is_some_and(|(hash, last)| is_empty(header, last, *hash, self.history.root()))
    }

    /// Passes a membership created by this block to the light client; it votes on the following
    /// blocks.
    fn learn_membership(&mut self) -> Result<(), Finding> {
        let newest = self.ledger.membership();
        if newest.epoch > self.light_client.epoch() {
            let learnt = self.light_client.add_trusted(Arc::clone(newest));
            learnt.map_err(|error| finding_for("membership", error.to_string()))?;
        }
        self.unsupported = protocol::check(newest.protocol).err();
        self.unsupported.map_or(Ok(()), |error| Err(finding_for(PROTOCOL, error.to_string())))
    }

    fn execute(&mut self, block: &Block) -> Result<(), Finding> {
        let header = &block.header;
        let context = BlockContext { height: header.height, time_ms: header.time_ms };
        self.ledger.state_mut().begin_block(context);
        let timers = self.ledger.run_timers(context);
        check_system_transactions(&timers, &block.entries)?;
        let mut rest = block.entries.get(timers.len()..).unwrap_or_default();
        let sends = rest.last().is_some_and(|it| is_system(it) && notice_of(&it.raw).is_none());
        let sent = sends.then(|| rest.split_off_last()).flatten();
        // Membership notices are checked one by one, because they have no author signature.
        for group in rest.chunk_by(|a, b| !is_system(a) && !is_system(b)) {
            for chunk in group.chunks(CHUNK_LEN) {
                match chunk {
                    [entry] if is_system(entry) => self.check_notice(context, entry)?,
                    _ => self.execute_chunk(context, chunk)?,
                }
            }
        }
        let position = narrow(timers.len() + rest.len(), "a header counts transactions in 32 bits");
        match (self.ledger.send_packets(context, position), sent) {
            (Some(due), _) => check_system_transactions(&[due], sent.map_or(&[], slice::from_ref))?,
            (None, Some(entry)) => self.check_notice(context, entry)?,
            (None, None) => {}
        }
        let effects = self.ledger.state_mut().end_block();
        let roots = roots_of(block);
        compare("header.transactions_root", &header.transactions_root, &roots.transactions)?;
        compare("header.receipts_root", &header.receipts_root, &roots.receipts)?;
        compare("header.supply", &header.supply, &effects.supply)?;
        compare("header.fees", &header.fees, &effects.fees)?;
        let (_, parent) = self.parent();
        let expected = sub_blocks(parent, sub_chains_of(header)?, &block.entries);
        compare("header.sub_blocks", &header.sub_blocks, &expected)?;
        let voters = parent.next_membership_hash(self.ledger.membership());
        compare("header.membership_hash", &header.membership_hash, &voters)?;
        self.trees.update(&effects.leaves);
        compare("header.state_root", &header.state_root, &self.trees.root())
    }

    /// Returns the hashes of the earlier headers that a transaction's reversal proofs refer to.
    /// The auditor holds all of them, so only heights that are not earlier are left out.
    fn headers_for(&self, verified: &VerifiedTransaction) -> Vec<(u64, Hash)> {
        let wanted = verified.required_header_heights().into_iter();
        let known = |height| Some((height, self.history.header_hash(height)?));
        wanted.filter_map(known).collect()
    }

    /// Re-executes a membership notice and compares the result.
    fn check_notice(&mut self, context: BlockContext, entry: &Entry) -> Result<(), Finding> {
        let Some((notice, statements)) = notice_of(&entry.raw) else {
            let problem = "is a system transaction that was not due at this position";
            return Err(with_position(entry, finding_for("transaction", problem)));
        };
        let position = entry.record.position;
        let recomputed = self.ledger.apply_notice(context, position, notice, statements);
        let recomputed = recomputed
            .map_err(|error| with_position(entry, finding_for("notice", error.to_string())))?;
        compare("transaction", &entry.raw, &recomputed.raw)
            .and_then(|()| compare_entries(entry, &recomputed))
            .map_err(|finding| with_position(entry, finding))
    }

    fn execute_chunk(&mut self, context: BlockContext, entries: &[Entry]) -> Result<(), Finding> {
        let mut valid = ValidSignatures::default();
        for (entry, verified) in
            entries.iter().zip(check_signatures_parallel(&self.ledger, entries))
        {
            // The author may have been created, or its keys changed, earlier in this chunk, so a
            // failure counts only against the current keys.
            let mut verified =
                verified.map_or_else(|| check_signatures(&self.ledger, entry, &mut valid), Ok)?;
            verified.set_headers(self.headers_for(&verified));
            let executed = self.ledger.execute(context, entry.record.position, &verified);
            executed
                .map_err(|error| finding_for("transaction", error.to_string()))
                .and_then(|executed| compare_entries(entry, &executed))
                .map_err(|finding| with_position(entry, finding))?;
        }
        Ok(())
    }
}

/// Checks that `entries` start with the system transactions that were `due` there.
fn check_system_transactions(due: &[Entry], entries: &[Entry]) -> Result<(), Finding> {
    let mut found = entries.iter();
    for expected in due {
        let check = |found: Option<&Entry>| {
            let Some(found) = found else {
                let id = expected.record.id;
                return Err(finding_for("system transaction", format!("{id} is missing")));
            };
            compare("system transaction id", &found.record.id, &expected.record.id)?;
            compare("system transaction", &found.raw, &expected.raw)?;
            compare_entries(found, expected)
        };
        check(found.next()).map_err(|finding| with_position(expected, finding))?;
    }
    Ok(())
}

/// Returns whether the ledger itself is the author.
fn is_system(entry: &Entry) -> bool {
    entry.raw.get(AUTHOR_RANGE) == Some(&LEDGER.0)
}

fn with_position(entry: &Entry, finding: Finding) -> Finding {
    Finding { position: Some(entry.record.position), ..finding }
}

fn compare_entries(found: &Entry, expected: &Entry) -> Result<(), Finding> {
    compare("receipt.result", &found.result, &expected.result)?;
    compare("receipt.failed_operation", &found.failed_operation, &expected.failed_operation)?;
    compare("transaction record", &found.record, &expected.record)?;
    compare("number of rows", &found.rows.len(), &expected.rows.len())?;
    for (number, (found, expected)) in found.rows.iter().zip(&expected.rows).enumerate() {
        compare(&format!("row {number}"), found, expected)?;
    }
    compare("transaction hash", &found.hash, &expected.hash)
}
