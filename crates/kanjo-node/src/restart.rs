//! Opening a data directory: checkpoints, the rest of the log, trees, and the check against the
//! last header.

use crate::background::Bases;
use crate::blocks::{Blocks, ClusterLogs, Recent};
use crate::cluster::witness::{self, Known};
use crate::config::Config;
use crate::cores::{in_any_order, in_order};
use crate::data::{self, DataError, Voter};
use crate::history::HistoryError;
use crate::measure::measurement;
use crate::node::StateLeft;
use crate::priority::behind_others;
use crate::sealer::certify;
use crate::shared::Tip;
use crate::spill::SpillFile;
use borsh::BorshDeserialize;
use kanjo_ledger::block::genesis_block;
use kanjo_ledger::spill::Spill;
use kanjo_ledger::spill::saved::{Reading, Saved};
use kanjo_ledger::{Ledger, OtherRows, ReadyPartition, SavedAccounts};
use kanjo_proof::merkle::AppendTree;
use kanjo_proof::state::StateTree;
use kanjo_proof::trust::SignedHeader;
use kanjo_proof::{BuiltTree, Floor};
use kanjo_store::BlockRef;
use kanjo_store::checkpoint::{Checkpoint, CheckpointError, CheckpointStore, Part, Payload, Place};
use kanjo_store::disk::{Disk, DiskFile};
use kanjo_store::index::{Index, IndexError};
use kanjo_store::log::{AppendError, BlockLog, LogOptions, OpenError, ReadError};
use kanjo_types::membership::Membership;
use kanjo_types::record::{PARTITIONS, Record, Table};
use kanjo_types::signature::learn_keys;
use kanjo_types::stored::{Block, encode_block};
use kanjo_types::{Access, Certificate, ChainId, Genesis, Hash};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The ledger in a directory can't be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenLedgerError {
    /// The directory, the genesis or the vote key.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The block log.
    #[error("block log: {0}")]
    Log(#[from] OpenError),
    /// The first block could not be written.
    #[error("block log: {0}")]
    Append(#[from] AppendError),
    /// A block could not be read.
    #[error("block log: {0}")]
    Read(#[from] ReadError),
    /// A block could not be decoded.
    #[error("{0}")]
    History(String),
    /// Checkpoints could not be listed or read.
    #[error("checkpoints: {0}")]
    Checkpoint(#[from] CheckpointError),
    /// The index could not be opened or made anew.
    #[error("index: {0}")]
    Index(#[from] IndexError),
    /// The state made from the log is not the one the last header commits to.
    #[error(
        "after block {height} the state root is {found}, the block says {expected}; the data is damaged: \
         run 'kanjo verify', then restore this directory from a backup"
    )]
    StateMismatch {
        /// Height of the last block.
        height: u64,
        /// Root made from the log.
        found: Hash,
        /// Root in the header.
        expected: Hash,
    },
    /// The header hashes in the log's tables are not those that the last header commits to.
    #[error(
        "the header hashes kept beside the log give history root {found}, block {height} says {expected}; \
         remove the .idx files of the log, they are made anew from it"
    )]
    HistoryMismatch {
        /// Height of the last block.
        height: u64,
        /// Root over the kept hashes.
        found: Hash,
        /// Root in the header.
        expected: Hash,
    },
    /// The log ends below what was final before.
    #[error(
        "the block log ends at height {log_end:?}, but {evidence} was written at height {height}, after that \
         block was final: acknowledged blocks are missing from the end of the log. Restore the log from \
         another copy. Only if the loss is to be accepted, remove 'checkpoints' and 'index' first"
    )]
    LostBlocks {
        /// Newest height in the log; none when it is empty.
        log_end: Option<u64>,
        /// What tells.
        evidence: &'static str,
        /// The height it knows.
        height: u64,
    },
    /// More voters than this node alone can stand for.
    #[error(
        "the genesis names {0} voters; a single node certifies blocks alone only with one voter"
    )]
    NeedsCluster(usize),
}

impl From<HistoryError> for OpenLedgerError {
    fn from(error: HistoryError) -> Self {
        Self::History(error.to_string())
    }
}

/// An open ledger.
pub(crate) struct Opened {
    pub genesis: Genesis,
    pub ledger: Ledger,
    pub trees: StateTree,
    pub history: AppendTree,
    pub blocks: Blocks,
    pub index: Arc<Index>,
    pub checkpoints: CheckpointStore,
    pub bases: Bases,
    pub tip: Tip,
    /// Whose votes count above the tip.
    pub membership: Arc<Membership>,
    /// The newest final header; without votes when not even the genesis is certified yet.
    pub last: SignedHeader,
    /// Taken by whoever starts the node.
    pub kind: Option<OpenedAs>,
}

/// What is written to.
pub(crate) enum OpenedAs {
    /// A ledger of one node.
    Alone { log: BlockLog, voter: Voter },
    /// A member of a cluster: the engine opens its log itself, from the same directory.
    Member { log: BlockLog, certificates: BlockLog },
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
            "a write that never finished was cut from the end of the log; nothing acknowledged was in it"
        );
    }
    Ok(log)
}

/// Opens the ledger in `config.data` that this node keeps alone, writing block 0 on the first
/// start.
pub(crate) fn open(config: &Config, disk: Arc<dyn Disk>) -> Result<Opened, OpenLedgerError> {
    let dir = &config.data;
    let genesis = data::load_genesis(dir)?;
    if genesis.voters.len() != 1 {
        return Err(OpenLedgerError::NeedsCluster(genesis.voters.len()));
    }
    let voter = data::load_voter(dir, &genesis)?;
    let chain = genesis.chain_id();
    let mut log = open_log(config, &disk, chain, &data::log_path(dir))?;
    let spill = SpillFile::within(Arc::clone(&disk), dir, "rows.tmp");
    let checkpoints = CheckpointStore::open(disk, &data::checkpoints_path(dir), chain.0.0)?;
    let index = open_index(&data::index_path(dir))?;
    check_nothing_lost(log.next_height(), &checkpoints, index.indexed_height())?;
    if log.next_height() == 0 {
        let (mut block, _, _) = genesis_block(&genesis);
        block.certificate = certify(&voter, &measurement(), 0, &block.header);
        append_block(&mut log, &block)?;
    }
    let blocks = Blocks::new(chain, log.reader(), None);
    let kind = OpenedAs::Alone { log, voter };
    restored(genesis, blocks, index, checkpoints, kind, &spill)
}

/// Opens the ledger of a member of a cluster: state up to the last certified height. What the
/// engine's log holds above is executed when the engine says that it is committed. A witness gets
/// no state but that of the genesis.
pub(crate) fn open_member(
    config: &Config,
    disk: Arc<dyn Disk>,
    recent: Recent,
    is_witness: impl FnOnce(&Genesis) -> bool,
    left: &mut Option<StateLeft>,
) -> Result<Opened, OpenLedgerError> {
    let left = left.take();
    let dir = &config.data;
    let genesis = data::load_genesis(dir)?;
    let chain = genesis.chain_id();
    let log = open_log(config, &disk, chain, &data::log_path(dir))?;
    let certificates = open_log(config, &disk, chain, &data::certificates_path(dir))?;
    let mut genesis_log = open_log(config, &disk, chain, &data::genesis_log_path(dir))?;
    let spill = SpillFile::within(Arc::clone(&disk), dir, "rows.tmp");
    let checkpoints = CheckpointStore::open(disk, &data::checkpoints_path(dir), chain.0.0)?;
    let index = match &left {
        // It knows final blocks only, and none of those is taken back.
        Some(left) => Arc::clone(&left.index),
        None => open_index(&data::index_path(dir))?,
    };
    check_nothing_lost(certificates.next_height(), &checkpoints, index.indexed_height())?;
    if log.next_height() < certificates.next_height() {
        return Err(OpenLedgerError::LostBlocks {
            log_end: log.next_height().checked_sub(1),
            evidence: "a certificate",
            height: certificates.next_height() - 1,
        });
    }
    if genesis_log.next_height() == 0 {
        append_block(&mut genesis_log, &genesis_block(&genesis).0)?;
    }
    let logs =
        ClusterLogs { certificates: certificates.reader(), recent, genesis: genesis_log.reader() };
    let blocks = Blocks::new(chain, log.reader(), Some(logs));
    let kind = OpenedAs::Member { log, certificates };
    if !is_witness(&genesis) {
        return match left.and_then(|left| taken_back(left, &blocks)) {
            Some(restored) => opened(genesis, restored, blocks, index, checkpoints, kind),
            None => restored(genesis, blocks, index, checkpoints, kind, &spill),
        };
    }
    let (block, ledger, trees) = genesis_block(&genesis);
    let known = witness::restore(&genesis, &blocks, &checkpoints)?.unwrap_or_else(|| Known {
        membership: ledger.membership().clone(),
        transactions: 0,
        last: SignedHeader { header: block.header, certificate: Certificate::no_votes() },
    });
    let Known { membership, transactions, last } = known;
    let bases = Bases::default();
    let restored = Restored { ledger, trees, membership, transactions, last, bases };
    opened(genesis, restored, blocks, index, checkpoints, kind)
}

fn append_block(log: &mut BlockLog, block: &Block) -> Result<(), OpenLedgerError> {
    let header_hash = block.header.hash().0;
    let bytes = encode_block(block);
    log.append(&[BlockRef { height: block.header.height, header_hash, bytes: &bytes }])?;
    Ok(())
}

fn restored(
    genesis: Genesis,
    blocks: Blocks,
    index: Arc<Index>,
    checkpoints: CheckpointStore,
    kind: OpenedAs,
    spill: &Arc<dyn Spill>,
) -> Result<Opened, OpenLedgerError> {
    let restored = behind_others(|| match restore(&genesis, &blocks, Some(&checkpoints), spill) {
        Err(OpenLedgerError::StateMismatch { .. }) => {
            tracing::warn!("checkpoints don't fit the log; restoring from the log alone");
            restore(&genesis, &blocks, None, spill)
        }
        restored => restored,
    })?;
    opened(genesis, restored, blocks, index, checkpoints, kind)
}

fn opened(
    genesis: Genesis,
    restored: Restored,
    blocks: Blocks,
    index: Arc<Index>,
    checkpoints: CheckpointStore,
    kind: OpenedAs,
) -> Result<Opened, OpenLedgerError> {
    let Restored { ledger, trees, membership, transactions, last, bases } = restored;
    let history = restore_history(&blocks, &last)?;
    let tip = Tip {
        height: last.header.height,
        header_hash: last.header.hash(),
        time_ms: last.header.time_ms,
        transactions,
    };
    let kind = Some(kind);
    Ok(Opened {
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
        kind,
    })
}

/// The state that this node had in memory, without what the cluster did not commit. `None` when
/// that can't be taken back, or does not give what the last certified header says: then the disk is
/// read.
fn taken_back(left: StateLeft, blocks: &Blocks) -> Option<Restored> {
    let StateLeft { mut ledger, mut trees, tip, .. } = left;
    let height = blocks.next_height().checked_sub(1)?;
    if tip.height != height {
        tracing::info!(in_memory = tip.height, on_disk = height, "reading the ledger from disk");
        return None;
    }
    let Block { header, certificate, .. } = blocks.read(height).ok()?;
    let taken = ledger.take_back(height)?;
    trees.take_back(&taken.ends, &taken.leaves);
    let (found, expected) = (trees.root(), header.state_root);
    if found != expected {
        tracing::error!(height, %found, %expected, "blocks were not taken back as they should be");
        return None;
    }
    tracing::info!(height, leaves = taken.leaves.len(), "blocks were taken back in memory");
    let (membership, transactions) = (ledger.membership().clone(), tip.transactions);
    let last = SignedHeader { header, certificate };
    let bases = Bases::default();
    Some(Restored { ledger, trees, membership, transactions, last, bases })
}

/// The tree over all header hashes, as the log's tables give them; the last header tells whether
/// they are right.
fn restore_history(blocks: &Blocks, last: &SignedHeader) -> Result<AppendTree, OpenLedgerError> {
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
    // The index has a thread that merges its runs, with the priority of the one that opens it.
    let opened = behind_others(|| {
        Index::open(path).or_else(|error| {
            tracing::warn!(%error, "the index is damaged; making it anew");
            Index::rebuild(path)
        })
    });
    Ok(Arc::new(opened?))
}

/// Checkpoints and index are written behind finality, so neither can know a block that the log does
/// not hold, unless the log has lost its end.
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

/// State and what belongs to it at the end of the log.
struct Restored {
    ledger: Ledger,
    trees: StateTree,
    membership: Arc<Membership>,
    transactions: u64,
    last: SignedHeader,
    bases: Bases,
}

/// A checkpoint as it was read.
struct Found {
    height: u64,
    /// Height of the whole one that holds users and wallets.
    whole: u64,
    transactions: u64,
    ready: ReadyPartition,
    /// Trees of tables whose rows leave memory when it is loaded.
    trees: Vec<(Table, BuiltTree)>,
}

/// Of a checkpoint, or of the one that it builds on: transactions up to its height, rows, and what
/// spares hashing the trees of users and wallets.
type Parts = (u64, SavedAccounts, Option<OtherRows>, Vec<Floor>);

/// What follows the rows of a checkpoint; nothing in those of earlier builds.
fn floors(payload: &mut Reading<'_>) -> io::Result<Vec<Floor>> {
    if payload.ahead(1)?.is_empty() {
        return Ok(Vec::new());
    }
    let floors = BorshDeserialize::deserialize_reader(payload)?;
    // The store can't tell: more is read from it than is taken.
    let is_all = payload.ahead(1)?.is_empty();
    is_all.then_some(floors).ok_or_else(|| io::Error::other("bytes are left over"))
}

/// Rows that stay in a checkpoint.
struct InCheckpoint(Arc<dyn DiskFile>);

impl Saved for InCheckpoint {
    fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(bytes, at)
    }
}

/// What stands first in a whole checkpoint.
fn accounts(
    payload: &mut Reading<'_>,
    file: Arc<dyn DiskFile>,
) -> io::Result<(u64, SavedAccounts)> {
    let transactions = u64::deserialize_reader(payload)?;
    let file: Arc<dyn Saved> = Arc::new(InCheckpoint(file));
    Ok((transactions, SavedAccounts::read(payload, &file)?))
}

/// The newest good checkpoint of a partition that is not above the end of the log.
fn read_checkpoint(
    store: &CheckpointStore,
    partition: u16,
    tip_height: u64,
) -> Result<Option<Found>, CheckpointError> {
    let take = |payload: &mut Payload<'_>, part: Part<Parts>| match part {
        Part::Whole(Place { file, at }) => {
            let mut payload = Reading::new(payload, at);
            let (transactions, accounts) = accounts(&mut payload, file)?;
            let others = OtherRows::read(&mut payload)?;
            Ok((transactions, accounts, Some(others), floors(&mut payload)?))
        }
        Part::Base(Place { file, at }) => {
            let (transactions, accounts) = accounts(&mut Reading::new(payload, at), file)?;
            Ok((transactions, accounts, None, Vec::new()))
        }
        Part::Newer((_, accounts, ..)) => {
            // Nothing stays in this file, so places in it don't matter.
            let mut payload = Reading::new(payload, 0);
            let transactions = u64::deserialize_reader(&mut payload)?;
            let others = OtherRows::read(&mut payload)?;
            Ok((transactions, accounts, Some(others), floors(&mut payload)?))
        }
    };
    let loaded = store.read_at_most(partition, tip_height, take)?;
    for rejected in &loaded.rejected {
        tracing::warn!(path = %rejected.path.display(), reason = %rejected.reason, "bad checkpoint");
    }
    Ok(loaded.checkpoint.and_then(|Checkpoint { height, base, payload, .. }| {
        let (transactions, accounts, others, floors) = payload;
        let ready = ReadyPartition::new(accounts, others?);
        let trees = ready.trees(partition, floors);
        Some(Found { height, whole: base.unwrap_or(height), transactions, ready, trees })
    }))
}

/// The state trees of all rows; some were built before.
fn build_trees(ledger: &Ledger, built: BTreeMap<(Table, u16), BuiltTree>) -> StateTree {
    let mut trees = StateTree::new();
    let partitions = || (0u16..).take(PARTITIONS);
    let places = Table::ALL.into_iter().flat_map(|table| partitions().map(move |p| (table, p)));
    let places: Vec<(Table, u16)> = places.filter(|place| !built.contains_key(place)).collect();
    built.into_values().for_each(|built| trees.put(built));
    let build = |(table, partition): (Table, u16)| {
        BuiltTree::new(table, partition, ledger.leaves(table, partition))
    };
    let built = in_any_order(&places, &build, |_, built| {
        built.into_iter().for_each(|built| trees.put(built));
        Ok::<(), std::convert::Infallible>(())
    });
    match built {
        Ok(()) => trees,
    }
}

/// A block, whose new users' keys are looked at before their rows are made: see
/// [`Hint`](kanjo_types::signature::Hint).
fn read_learning(blocks: &Blocks, height: u64) -> Result<Block, HistoryError> {
    let block = blocks.read(height)?;
    let rows = block.entries.iter().flat_map(|entry| &entry.rows).chain(&block.genesis_rows);
    let access = rows.filter_map(|row| match &row.record {
        Record::User(user) => Some(&user.access),
        _ => None,
    });
    learn_keys(access.flat_map(Access::keys));
    Ok(block)
}

/// Partitions from their checkpoints, then the log from the lowest of them on.
fn restore(
    genesis: &Genesis,
    blocks: &Blocks,
    checkpoints: Option<&CheckpointStore>,
    spill: &Arc<dyn Spill>,
) -> Result<Restored, OpenLedgerError> {
    if blocks.next_height() == 0 {
        // A member whose first votes are still to come.
        let (block, mut ledger, trees) = genesis_block(genesis);
        ledger.spill_to(spill);
        let membership = ledger.membership().clone();
        let last = SignedHeader { header: block.header, certificate: Certificate::no_votes() };
        let (transactions, bases) = (0, Bases::default());
        return Ok(Restored { ledger, trees, membership, transactions, last, bases });
    }
    let mut ledger = Ledger::new(genesis);
    ledger.spill_to(spill);
    let tip_height = blocks.next_height().saturating_sub(1);
    // The first height that a partition still needs.
    let mut needs_from = [0u64; PARTITIONS];
    let (mut counted_to, mut transactions) = (None, 0u64);
    let (mut built, bases) = (BTreeMap::new(), Bases::default());
    let read = |partition| {
        checkpoints.map_or(Ok(None), |store| read_checkpoint(store, partition, tip_height))
    };
    let partitions: Vec<u16> = (0u16..).take(PARTITIONS).collect();
    in_any_order(&partitions, &read, |partition, found| {
        let Some(Found { height, whole, transactions: counted, ready, trees }) = found? else {
            return Ok(());
        };
        ledger.load(partition, ready);
        // What the log changes below is counted.
        bases.note(partition, ledger.account_changes(partition), whole);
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
    tracing::info!(from = start, to = tip_height, "putting the log's rows in place");
    let mut last = None;
    in_order(start..tip_height + 1, &|height| read_learning(blocks, height), |height, block| {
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
    })?;
    let last = last.ok_or_else(|| OpenLedgerError::History("the log holds no block".to_owned()))?;
    let trees = build_trees(&ledger, built);
    let found = trees.root();
    let expected = last.header.state_root;
    if found != expected {
        return Err(OpenLedgerError::StateMismatch { height: tip_height, found, expected });
    }
    let membership = ledger.membership().clone();
    Ok(Restored { ledger, trees, membership, transactions, last, bases })
}
