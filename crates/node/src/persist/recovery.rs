//! Crash recovery: loads the checkpoints, redoes the rest of the log, rebuilds the state trees and
//! verifies them against the last header.

use crate::binary_hash::measurement;
use crate::config::Config;
use crate::parallel::{map_unordered, read_ahead};
use crate::persist::blocks::{BlockReader, ClusterLogs, HistoryError, UnpersistedCertificates};
use crate::persist::checkpointer::CheckpointBases;
use crate::persist::data::{self, DataError, Voter};
use crate::persist::snapshot::{Snapshot, SnapshotError};
use crate::persist::spill::SpillFile;
use crate::persist::store::Tip;
use crate::persist::witness::{self, WitnessState};
use crate::priority::run_at_low_priority;
use borsh::BorshDeserialize;
use kanjo_ledger::block::genesis_block;
use kanjo_ledger::state::spill::Spill;
use kanjo_ledger::state::spill::lazy::{RowFile, RowReader};
use kanjo_ledger::{CheckpointAccounts, Ledger, OtherRows, PreparedPartition};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::merkle::AppendTree;
use kanjo_proof::state::StateTree;
use kanjo_proof::{BaseLevel, BuiltTree};
use kanjo_replica::witness::RowsMismatch;
use kanjo_store::BlockRef;
use kanjo_store::checkpoint::{
    Checkpoint, CheckpointError, CheckpointStore, Payload, PayloadKind, PayloadLocation,
};
use kanjo_store::disk::{Disk, DiskFile};
use kanjo_store::index::{Index, IndexError};
use kanjo_store::log::{AppendError, BlockLog, LogOptions, OpenError, ReadError};
use kanjo_types::membership::Membership;
use kanjo_types::record::{PARTITIONS, Record, Table};
use kanjo_types::signature::cache_keys;
use kanjo_types::stored::{Block, encode_block};
use kanjo_types::{Access, Certificate, ChainId, Genesis, Hash};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The ledger in a directory can't be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenLedgerError {
    /// The directory, the genesis or the vote key is unusable.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The block log could not be opened.
    #[error("block log: {0}")]
    Log(#[from] OpenError),
    /// The first block could not be written.
    #[error("block log: {0}")]
    Append(#[from] AppendError),
    /// A block could not be read.
    #[error("block log: {0}")]
    Read(#[from] ReadError),
    /// A block could not be decoded.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// A witness found a block whose membership row does not match its header.
    #[error(transparent)]
    Membership(#[from] RowsMismatch),
    /// Checkpoints could not be listed or read.
    #[error("checkpoints: {0}")]
    Checkpoint(#[from] CheckpointError),
    /// The index could not be opened or rebuilt.
    #[error("index: {0}")]
    Index(#[from] IndexError),
    /// A snapshot could not be installed or loaded.
    #[error("snapshot: {0}")]
    Snapshot(#[from] SnapshotError),
    /// The state recovered from the log does not match the last header.
    #[error(
        "the state root after block {height} is {found}, but its header has {expected}; \
            the data is damaged: run 'kanjo verify', then restore this directory from a \
            backup"
    )]
    StateMismatch {
        /// Height of the last block.
        height: u64,
        /// The root of the recovered state.
        found: Hash,
        /// The root in the header.
        expected: Hash,
    },
    /// The header hashes in the log's sidecars do not match the last header.
    #[error(
        "the header hashes in the log's sidecars give history root {found}, but block \
            {height} has {expected}; remove the .idx files of the log so that they are \
            rebuilt"
    )]
    HistoryMismatch {
        /// Height of the last block.
        height: u64,
        /// The root over the stored hashes.
        found: Hash,
        /// The root in the header.
        expected: Hash,
    },
    /// The log ends below a height that was already final.
    #[error(
        "the block log ends at height {log_end:?}, but {evidence} was written at height \
            {height}, after that block was final: acknowledged blocks are missing from the end \
            of the log. Restore the log from another copy. To accept the loss instead, remove \
            'checkpoints' and 'index' first"
    )]
    LostBlocks {
        /// The newest height in the log; `None` if it is empty.
        log_end: Option<u64>,
        /// The data that shows the loss: a checkpoint or the index.
        evidence: &'static str,
        /// The height of that data.
        height: u64,
    },
    /// A member's logs end below a height that was already final.
    #[error(
        "final blocks or certificates are missing from the end of the logs in {0}. Move 'log', \
            'certificates', 'checkpoints', 'index' and 'engine' out of that directory; the member \
            then recovers from the others"
    )]
    MemberLostBlocks(PathBuf),
    /// The genesis has several voters, so the ledger cannot run as a single node.
    #[error("the genesis names {0} voters; a single node can only run a ledger with one voter")]
    NeedsCluster(usize),
}

/// A recovered ledger.
pub(crate) struct RecoveredLedger {
    pub genesis: Genesis,
    pub ledger: Ledger,
    pub trees: StateTree,
    pub history: AppendTree,
    pub blocks: BlockReader,
    pub index: Arc<Index>,
    pub checkpoints: CheckpointStore,
    pub bases: CheckpointBases,
    pub tip: Tip,
    /// The membership whose votes count above the tip.
    pub membership: Arc<Membership>,
    /// The newest final header. It has no votes if not even the genesis is certified yet.
    pub last: SignedHeader,
}

/// The logs that a cluster member writes to.
pub(crate) struct MemberWriteLogs {
    /// The block log, which is handed to Raft.
    pub log: BlockLog,
    pub certificates: BlockLog,
}

/// The in-memory state that a member retains across a rollback. Blocks that are not final still
/// have to be undone.
pub(crate) struct RetainedState {
    pub ledger: Ledger,
    pub trees: StateTree,
    pub tip: Tip,
    pub index: Arc<Index>,
}

fn log_options(config: &Config) -> LogOptions {
    LogOptions { segment_bytes: config.segment_bytes, first_height: 0 }
}

fn open_log(
    config: &Config,
    disk: &Arc<dyn Disk>,
    chain: ChainId,
    path: &Path,
) -> Result<BlockLog, OpenLedgerError> {
    let (log, report) = BlockLog::open(disk.clone(), path, chain.0.0, log_options(config))?;
    if report.truncated_bytes > 0 {
        tracing::warn!(
            bytes = report.truncated_bytes,
            path = %path.display(),
            "truncated a torn write at the end of the log; it contained nothing that was \
                acknowledged"
        );
    }
    Ok(log)
}

/// Returns the spill file if spilling is enabled. Always removes one left by an earlier run.
fn open_spill(config: &Config, disk: &Arc<dyn Disk>) -> Option<Arc<dyn Spill>> {
    let spill = SpillFile::in_dir(Arc::clone(disk), &config.data, "rows.tmp");
    config.spill_rows.then_some(spill)
}

/// Opens the single-node ledger in `config.data`. Writes block 0 on the first start.
pub(crate) fn open(
    config: &Config,
    disk: Arc<dyn Disk>,
) -> Result<(RecoveredLedger, BlockLog, Voter), OpenLedgerError> {
    let dir = &config.data;
    let genesis = data::load_genesis(dir)?;
    if genesis.voters.len() != 1 {
        return Err(OpenLedgerError::NeedsCluster(genesis.voters.len()));
    }
    let voter = data::load_voter(dir, &genesis)?;
    let chain = genesis.chain_id();
    let mut log = open_log(config, &disk, chain, &data::log_path(dir))?;
    let spill = open_spill(config, &disk);
    let checkpoints = CheckpointStore::open(disk, &data::checkpoints_path(dir), chain.0.0)?;
    let index = open_index(&data::index_path(dir))?;
    check_nothing_lost(log.next_height(), &checkpoints, index.indexed_height())?;
    if log.next_height() == 0 {
        let (mut block, _, _) = genesis_block(&genesis);
        block.certificate = voter.certify(&measurement(), 0, &block.header);
        append_block(&mut log, &block)?;
    }
    let blocks = BlockReader::new(chain, log.reader(), None);
    Ok((restored(genesis, blocks, index, checkpoints, spill.as_ref())?, log, voter))
}

/// Opens a cluster member's ledger and recovers the state up to the last certified height. Later
/// entries in the Raft log are executed once Raft reports them as committed. A witness gets only
/// the genesis state.
pub(crate) fn open_member(
    config: &Config,
    disk: Arc<dyn Disk>,
    unpersisted: UnpersistedCertificates,
    is_witness: impl FnOnce(&Genesis) -> bool,
    retained: Option<RetainedState>,
    snapshot: Option<&Snapshot>,
) -> Result<(RecoveredLedger, MemberWriteLogs), OpenLedgerError> {
    let dir = &config.data;
    let genesis = data::load_genesis(dir)?;
    let chain = genesis.chain_id();
    let log = open_log(config, &disk, chain, &data::log_path(dir))?;
    let certificates = open_log(config, &disk, chain, &data::certificates_path(dir))?;
    let mut genesis_log = open_log(config, &disk, chain, &data::genesis_log_path(dir))?;
    let spill = open_spill(config, &disk);
    let checkpoints = CheckpointStore::open(disk, &data::checkpoints_path(dir), chain.0.0)?;
    let index = match &retained {
        // The index holds only final blocks, which a rollback never undoes.
        Some(retained) => Arc::clone(&retained.index),
        None => open_index(&data::index_path(dir))?,
    };
    if log.next_height() < certificates.next_height()
        || check_nothing_lost(certificates.next_height(), &checkpoints, index.indexed_height())
            .is_err()
    {
        return Err(OpenLedgerError::MemberLostBlocks(dir.clone()));
    }
    if genesis_log.next_height() == 0 {
        append_block(&mut genesis_log, &genesis_block(&genesis).0)?;
    }
    let logs = ClusterLogs {
        certificates: certificates.reader(),
        unpersisted,
        genesis: genesis_log.reader(),
    };
    let mut blocks = BlockReader::new(chain, log.reader(), Some(logs));
    let is_witness = is_witness(&genesis);
    let first = (kanjo_consensus::log::first_held(&log.reader()), certificates.first_height());
    if first != (0, 0) {
        let base;
        (base, blocks) = Snapshot::complete_log(snapshot, &genesis, blocks, first)?;
        base.seed_checkpoints(&checkpoints, &genesis, first.0, is_witness)?;
    }
    let write_logs = MemberWriteLogs { log, certificates };
    if !is_witness {
        let recovered = match retained.and_then(|retained| roll_back_retained(retained, &blocks)) {
            Some(restored) => opened(genesis, restored, blocks, index, checkpoints),
            None => restored(genesis, blocks, index, checkpoints, spill.as_ref()),
        }?;
        return Ok((recovered, write_logs));
    }
    let (block, ledger, trees) = genesis_block(&genesis);
    let known =
        witness::restore(&genesis, &blocks, &checkpoints)?.unwrap_or_else(|| WitnessState {
            membership: ledger.membership().clone(),
            transactions: 0,
            last: SignedHeader { header: block.header, certificate: Certificate::no_votes() },
        });
    let WitnessState { membership, transactions, last } = known;
    let bases = CheckpointBases::default();
    let restored = RecoveredState { ledger, trees, membership, transactions, last, bases };
    Ok((opened(genesis, restored, blocks, index, checkpoints)?, write_logs))
}

fn append_block(log: &mut BlockLog, block: &Block) -> Result<(), OpenLedgerError> {
    let header_hash = block.header.hash().0;
    let bytes = encode_block(block);
    log.append(&[BlockRef { height: block.header.height, header_hash, bytes: &bytes }])?;
    Ok(())
}

fn restored(
    genesis: Genesis,
    blocks: BlockReader,
    index: Arc<Index>,
    checkpoints: CheckpointStore,
    spill: Option<&Arc<dyn Spill>>,
) -> Result<RecoveredLedger, OpenLedgerError> {
    let restored =
        run_at_low_priority(|| match restore(&genesis, &blocks, Some(&checkpoints), spill) {
            Err(OpenLedgerError::StateMismatch { .. }) => {
                tracing::warn!(
                    "the checkpoints do not match the log; recovering from the log alone"
                );
                restore(&genesis, &blocks, None, spill)
            }
            restored => restored,
        })?;
    opened(genesis, restored, blocks, index, checkpoints)
}

fn opened(
    genesis: Genesis,
    restored: RecoveredState,
    blocks: BlockReader,
    index: Arc<Index>,
    checkpoints: CheckpointStore,
) -> Result<RecoveredLedger, OpenLedgerError> {
    let RecoveredState { ledger, trees, membership, transactions, last, bases } = restored;
    let history = restore_history(&blocks, &last)?;
    let tip = Tip {
        height: last.header.height,
        header_hash: last.header.hash(),
        time_ms: last.header.time_ms,
        transactions,
    };
    Ok(RecoveredLedger {
        genesis,
        ledger,
        trees,
        history,
        blocks,
        index,
        checkpoints,
        bases,
        tip,
        membership,
        last,
    })
}

/// Undoes the blocks that are not final in the retained state. Returns `None` if that is impossible
/// or the result does not match the last certified header; the state must then be read from disk.
fn roll_back_retained(retained: RetainedState, blocks: &BlockReader) -> Option<RecoveredState> {
    let RetainedState { mut ledger, mut trees, tip, .. } = retained;
    let height = blocks.next_height().checked_sub(1)?;
    if tip.height != height {
        tracing::info!(in_memory = tip.height, on_disk = height, "reading the ledger from disk");
        return None;
    }
    let Block { header, certificate, .. } = blocks.read(height).ok()?;
    let undone = ledger.rollback(height)?;
    trees.rollback(&undone.ends, &undone.leaves);
    let (found, expected) = (trees.root(), header.state_root);
    if found != expected {
        tracing::error!(height, %found, %expected, "the in-memory rollback gave the wrong state root");
        return None;
    }
    tracing::info!(height, leaves = undone.leaves.len(), "rolled back blocks in memory");
    let (membership, transactions) = (ledger.membership().clone(), tip.transactions);
    let last = SignedHeader { header, certificate };
    let bases = CheckpointBases::default();
    Some(RecoveredState { ledger, trees, membership, transactions, last, bases })
}

/// Rebuilds the history tree from the header hashes in the log's sidecars and verifies it against
/// the last header.
fn restore_history(
    blocks: &BlockReader,
    last: &SignedHeader,
) -> Result<AppendTree, OpenLedgerError> {
    let mut history = AppendTree::new();
    for hash in blocks.header_hashes(0..last.header.height)? {
        history.push(Hash(hash));
    }
    let height = last.header.height;
    let (found, expected) = (history.root(), last.header.history_root);
    if found != expected {
        return Err(OpenLedgerError::HistoryMismatch { height, found, expected });
    }
    history.push(last.header.hash());
    Ok(history)
}

fn open_index(path: &Path) -> Result<Arc<Index>, OpenLedgerError> {
    // The index's compaction thread inherits the priority of the thread that opens it.
    let opened = run_at_low_priority(|| {
        Index::open(path).or_else(|error| {
            tracing::warn!(%error, "the index is damaged; rebuilding it");
            Index::rebuild(path)
        })
    });
    Ok(Arc::new(opened?))
}

/// Checks that the log has not lost its tail. Checkpoints and the index are written after finality,
/// so neither can otherwise cover a block that the log lacks.
pub(crate) fn check_nothing_lost(
    next_height: u64,
    checkpoints: &CheckpointStore,
    indexed: Option<u64>,
) -> Result<(), OpenLedgerError> {
    let checkpointed = checkpoints.list().into_iter().map(|(_, height)| height).max();
    for (evidence, known) in [("a checkpoint", checkpointed), ("the index", indexed)] {
        if let Some(height) = known.filter(|height| *height >= next_height) {
            let log_end = next_height.checked_sub(1);
            return Err(OpenLedgerError::LostBlocks { log_end, evidence, height });
        }
    }
    Ok(())
}

/// The recovered state at the end of the log.
struct RecoveredState {
    ledger: Ledger,
    trees: StateTree,
    membership: Arc<Membership>,
    transactions: u64,
    last: SignedHeader,
    bases: CheckpointBases,
}

/// A loaded partition checkpoint.
struct LoadedCheckpoint {
    height: u64,
    /// The height of the full checkpoint that holds the users and wallets.
    base_height: u64,
    transactions: u64,
    ready: PreparedPartition,
    /// The trees of the tables whose rows do not stay in memory after loading.
    trees: Vec<(Table, BuiltTree)>,
}

/// The decoded content of a checkpoint or of its base: the transaction count up to its height, the
/// rows, and the base levels that save rehashing users and wallets.
type CheckpointParts = (u64, CheckpointAccounts, Option<OtherRows>, Vec<BaseLevel>);

/// Reads the base levels that follow a checkpoint's rows. Checkpoints of earlier builds have none.
fn base_levels(payload: &mut RowReader<'_>) -> io::Result<Vec<BaseLevel>> {
    if payload.peek(1)?.is_empty() {
        return Ok(Vec::new());
    }
    let base_levels = BorshDeserialize::deserialize_reader(payload)?;
    // The store cannot detect trailing bytes, because this reader buffers more than it consumes.
    let is_at_end = payload.peek(1)?.is_empty();
    is_at_end.then_some(base_levels).ok_or_else(|| io::Error::other("unexpected trailing bytes"))
}

/// Rows that are read lazily from a checkpoint file.
struct CheckpointFile(Arc<dyn DiskFile>);

impl RowFile for CheckpointFile {
    fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(bytes, at)
    }
}

/// Reads the transaction count and the accounts at the start of a full checkpoint. If `file` is
/// given, rows may stay in it.
fn accounts(
    payload: &mut RowReader<'_>,
    file: Option<Arc<dyn DiskFile>>,
) -> io::Result<(u64, CheckpointAccounts)> {
    let transactions = u64::deserialize_reader(payload)?;
    let file = file.map(|file| Arc::new(CheckpointFile(file)) as Arc<dyn RowFile>);
    Ok((transactions, CheckpointAccounts::read(payload, file.as_ref())?))
}

/// Loads the newest valid checkpoint of a partition that is not above `tip_height`. With
/// `is_lazy`, the rows of large tables stay in the file.
fn read_checkpoint(
    store: &CheckpointStore,
    partition: u16,
    tip_height: u64,
    is_lazy: bool,
) -> Result<Option<LoadedCheckpoint>, CheckpointError> {
    let take = |payload: &mut Payload<'_>, part: PayloadKind<CheckpointParts>| match part {
        PayloadKind::Full(PayloadLocation { file, offset: at }) => {
            let mut payload = RowReader::new(payload, at);
            let (transactions, accounts) = accounts(&mut payload, is_lazy.then_some(file))?;
            let others = OtherRows::read(&mut payload)?;
            Ok((transactions, accounts, Some(others), base_levels(&mut payload)?))
        }
        PayloadKind::Base(PayloadLocation { file, offset: at }) => {
            let (transactions, accounts) =
                accounts(&mut RowReader::new(payload, at), is_lazy.then_some(file))?;
            Ok((transactions, accounts, None, Vec::new()))
        }
        PayloadKind::Incremental((_, accounts, ..)) => {
            // Nothing is read lazily from this file, so its offsets do not matter.
            let mut payload = RowReader::new(payload, 0);
            let transactions = u64::deserialize_reader(&mut payload)?;
            let others = OtherRows::read(&mut payload)?;
            Ok((transactions, accounts, Some(others), base_levels(&mut payload)?))
        }
    };
    let loaded = store.read_at_most(partition, tip_height, take)?;
    for rejected in &loaded.rejected {
        tracing::warn!(path = %rejected.path.display(), reason = %rejected.reason, "bad checkpoint");
    }
    Ok(loaded.checkpoint.and_then(|Checkpoint { height, base, payload, .. }| {
        let (transactions, accounts, others, base_levels) = payload;
        let ready = PreparedPartition::new(accounts, others?);
        let trees = ready.trees(partition, base_levels);
        Some(LoadedCheckpoint {
            height,
            base_height: base.unwrap_or(height),
            transactions,
            ready,
            trees,
        })
    }))
}

/// Builds the state trees of all rows, reusing those in `built`.
fn build_trees(ledger: &Ledger, built: BTreeMap<(Table, u16), BuiltTree>) -> StateTree {
    let mut trees = StateTree::new();
    let partitions = || (0u16..).take(PARTITIONS);
    let missing = Table::ALL.into_iter().flat_map(|table| partitions().map(move |p| (table, p)));
    let missing: Vec<(Table, u16)> = missing.filter(|place| !built.contains_key(place)).collect();
    built.into_values().for_each(|built| trees.put(built));
    let build = |(table, partition): (Table, u16)| {
        BuiltTree::new(table, partition, ledger.leaves(table, partition))
    };
    let built = map_unordered(&missing, &build, |_, built| {
        built.into_iter().for_each(|built| trees.put(built));
        Ok::<(), std::convert::Infallible>(())
    });
    match built {
        Ok(()) => trees,
    }
}

/// Reads a block and decompresses its new users' keys before their rows are created; see
/// [`KeyHint`](kanjo_types::signature::KeyHint).
fn read_and_cache_keys(blocks: &BlockReader, height: u64) -> Result<Block, HistoryError> {
    let block = blocks.read(height)?;
    let rows = block.entries.iter().flat_map(|entry| &entry.rows).chain(&block.genesis_rows);
    let access = rows.filter_map(|row| match &row.record {
        Record::User(user) => Some(&user.access),
        _ => None,
    });
    cache_keys(access.flat_map(Access::keys));
    Ok(block)
}

/// Loads each partition from its checkpoint, then redoes the log from the lowest checkpoint on.
fn restore(
    genesis: &Genesis,
    blocks: &BlockReader,
    checkpoints: Option<&CheckpointStore>,
    spill: Option<&Arc<dyn Spill>>,
) -> Result<RecoveredState, OpenLedgerError> {
    if blocks.next_height() == 0 {
        // A member whose genesis is not certified yet.
        let (block, mut ledger, trees) = genesis_block(genesis);
        if let Some(spill) = spill {
            ledger.spill_to(spill);
        }
        let membership = ledger.membership().clone();
        let last = SignedHeader { header: block.header, certificate: Certificate::no_votes() };
        let (transactions, bases) = (0, CheckpointBases::default());
        return Ok(RecoveredState { ledger, trees, membership, transactions, last, bases });
    }
    let mut ledger = Ledger::new(genesis);
    if let Some(spill) = spill {
        ledger.spill_to(spill);
    }
    let tip_height = blocks.next_height().saturating_sub(1);
    // The first height that each partition still needs.
    let mut needs_from = [0u64; PARTITIONS];
    let (mut counted_to, mut transactions) = (None, 0u64);
    let (mut built, bases) = (BTreeMap::new(), CheckpointBases::default());
    let read = |partition| {
        checkpoints.map_or(Ok(None), |store| {
            read_checkpoint(store, partition, tip_height, spill.is_some())
        })
    };
    let partitions: Vec<u16> = (0u16..).take(PARTITIONS).collect();
    map_unordered(&partitions, &read, |partition, found| {
        let Some(LoadedCheckpoint { height, base_height, transactions: counted, ready, trees }) =
            found?
        else {
            return Ok(());
        };
        ledger.load(partition, ready);
        // Record the base before the redo, so that the log's changes count against it.
        bases.record(partition, ledger.account_changes(partition), base_height);
        built.extend(trees.into_iter().map(|(table, tree)| ((table, partition), tree)));
        if let Some(needs_from) = needs_from.get_mut(usize::from(partition)) {
            *needs_from = height + 1;
        }
        if counted_to.is_none_or(|to| to < height) {
            (counted_to, transactions) = (Some(height), counted);
        }
        Ok::<(), CheckpointError>(())
    })?;
    let start = needs_from.iter().copied().min().unwrap_or(0).min(tip_height);
    tracing::info!(from = start, to = tip_height, "redoing the log");
    let mut last = None;
    read_ahead(
        start..tip_height + 1,
        &|height| read_and_cache_keys(blocks, height),
        |height, block| {
            let block = block?;
            let changed = ledger.redo(&block, |partition| {
                needs_from.get(usize::from(partition)).is_none_or(|from| *from <= height)
            });
            changed.iter().for_each(|place| drop(built.remove(place)));
            if counted_to.is_none_or(|counted| height > counted) {
                transactions += u64::from(block.header.transactions);
            }
            last = Some(SignedHeader { header: block.header, certificate: block.certificate });
            Ok::<(), OpenLedgerError>(())
        },
    )?;
    let last = last.ok_or(HistoryError::Missing(tip_height))?;
    let trees = build_trees(&ledger, built);
    let found = trees.root();
    let expected = last.header.state_root;
    if found != expected {
        return Err(OpenLedgerError::StateMismatch { height: tip_height, found, expected });
    }
    let membership = ledger.membership().clone();
    Ok(RecoveredState { ledger, trees, membership, transactions, last, bases })
}
