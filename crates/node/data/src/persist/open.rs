//! Opening a data directory: opens its logs, state store and index, and
//! [loads](kanjo_replica::storage::load) the state from them.

use crate::binary_hash::measurement;
use crate::config::Config;
use crate::parallel::AllCores;
use crate::persist::blocks::{BlockReader, ClusterLogs, HistoryError, UnpersistedCertificates};
use crate::persist::data::{self, DataError, Voter};
use crate::persist::reindex;
use crate::persist::repair::{self, Damage};
use crate::persist::snapshot::load::SnapshotBase;
use crate::persist::snapshot::window::Recent;
use crate::persist::snapshot::{Snapshot, SnapshotError, SnapshotFiles, remove_dir};
use crate::persist::store::Tip;
use crate::priority::run_at_low_priority;
use kanjo_cache::{Storage, StoreError};
use kanjo_ledger::Ledger;
use kanjo_ledger::block::genesis_block;
use kanjo_proof::HistoryTree;
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::state::StateTree;
use kanjo_replica::history::{History, salvage};
use kanjo_replica::storage::load::{self, FoundBase, LoadError, LoadedState, Loader};
use kanjo_replica::storage::start::{self, Contents, DiskState, Evidence, Start};
use kanjo_runtime::files::Readers;
use kanjo_store::BlockRef;
use kanjo_store::disk::Disk;
use kanjo_store::index::{BUFFER_BYTES, Index, IndexError};
use kanjo_store::log::{AppendError, BlockLog, LogOptions, LogReader, OpenError, ReadError};
use kanjo_store::state::DiskStore;
use kanjo_types::membership::Membership;
use kanjo_types::stored::{Block, encode_block};
use kanjo_types::{ChainId, Genesis};
use std::borrow::Borrow;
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
    /// The state store could not be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The index could not be opened or rebuilt.
    #[error("index: {0}")]
    Index(#[from] IndexError),
    /// A snapshot could not be installed or loaded.
    #[error("snapshot: {0}")]
    Snapshot(#[from] SnapshotError),
    /// The state could not be loaded from the state store and the log.
    #[error(transparent)]
    Load(#[from] LoadError<HistoryError>),
    /// The log ends below a height that was already final.
    #[error(
        "the block log has {blocks} blocks, but {evidence} was written at height {height}, after \
            that block was final: acknowledged blocks are missing from the end of the log. \
            Restore the log from another copy. To accept the loss instead, remove 'state' \
            and 'index' first"
    )]
    LostBlocks {
        /// The number of blocks in the log, including the genesis.
        blocks: u64,
        /// The data that shows the loss: the state store or the index.
        evidence: &'static str,
        /// The height of that data.
        height: u64,
    },
    /// A member's logs end below a height that was already final, or their repair was interrupted.
    #[error("final blocks or certificates are missing from the logs in {0}")]
    MemberLostBlocks(PathBuf),
    /// A member's damaged files could not be replaced.
    #[error("cannot repair this member's data: {0}")]
    Repair(std::io::Error),
    /// A member's range files could not be listed.
    #[error("history: {0}")]
    Ranges(std::io::Error),
    /// The genesis has several voters, so the ledger cannot run as a single node.
    #[error("the genesis names {0} voters; a single node can only run a ledger with one voter")]
    NeedsCluster(usize),
}

impl OpenLedgerError {
    /// Returns the damage behind this error, if a member's peers could repair it.
    pub fn damage(&self) -> Option<Damage> {
        use SnapshotError::{History, Invalid, Missing, Open, Read};
        let of_snapshot = |error: &SnapshotError| {
            let is_damaged = matches!(error, Missing(_) | Invalid(_))
                && !matches!(error, Invalid(super::InvalidSnapshot::Protocol(_)))
                || matches!(error, Read(error) if error.damaged_height().is_some());
            is_damaged.then_some(Damage::Snapshot)
        };
        match self {
            Self::Log(error) | Self::Snapshot(Open(error)) => {
                error.is_damage().then_some(Damage::Logs)
            }
            Self::MemberLostBlocks(_) => Some(Damage::Logs),
            Self::Read(error)
            | Self::History(HistoryError::Read(error))
            | Self::Snapshot(History(HistoryError::Read(error)))
            | Self::Load(LoadError::Block(HistoryError::Read(error))) => {
                error.damaged_height().map(Damage::Block)
            }
            Self::Snapshot(error) => of_snapshot(error),
            Self::History(HistoryError::Snapshot(error))
            | Self::Load(LoadError::Block(HistoryError::Snapshot(error))) => of_snapshot(error),
            Self::Data(_)
            | Self::Append(_)
            | Self::History(_)
            | Self::Store(_)
            | Self::Index(_)
            | Self::Load(_)
            | Self::LostBlocks { .. }
            | Self::Repair(_)
            | Self::Ranges(_)
            | Self::NeedsCluster(_) => None,
        }
    }
}

/// An opened ledger, with its state loaded.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct OpenedLedger {
    pub genesis: Genesis,
    pub ledger: Ledger,
    pub trees: StateTree,
    pub history: HistoryTree,
    pub blocks: BlockReader,
    pub index: Arc<Index>,
    pub store: Arc<DiskStore>,
    pub storage: Arc<Storage>,
    pub tip: Tip,
    /// The membership whose votes count above the tip.
    pub membership: Arc<Membership>,
    /// The newest final header. It has no votes if not even the genesis is certified yet.
    pub last: SignedHeader,
}

/// The logs that a cluster member writes to.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct MemberWriteLogs {
    /// The block log, which is handed to Raft.
    pub log: BlockLog,
    pub certificates: BlockLog,
    pub history: Arc<History>,
}

/// The state that a member retains across a rollback.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct RetainedState {
    pub state: load::RetainedState,
    pub store: Arc<DiskStore>,
    pub index: Arc<Index>,
}

/// Returns the options of the node's logs.
pub fn log_options(config: &Config) -> LogOptions {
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

/// Opens the single-node ledger in `config.data`. Writes block 0 on the first start.
pub fn open(
    config: &Config,
    disk: Arc<dyn Disk>,
) -> Result<(OpenedLedger, BlockLog, Voter), OpenLedgerError> {
    let dir = &config.data;
    let genesis = data::load_genesis(dir)?;
    if genesis.voters.len() != 1 {
        return Err(OpenLedgerError::NeedsCluster(genesis.voters.len()));
    }
    let voter = data::load_voter(dir, &genesis)?;
    let chain = genesis.chain_id();
    let mut log = open_log(config, &disk, chain, &data::log_path(dir))?;
    reindex::install(dir)?;
    let index = open_index(config)?;
    check_nothing_lost(dir, chain, log.next_height(), index.indexed_height())?;
    if log.next_height() == 0 {
        let (mut block, _, _) = genesis_block(&genesis);
        block.certificate = voter.certify(&measurement(config.binary_hash), 0, &block.header);
        append_block(&mut log, &block)?;
    }
    let files = SnapshotFiles::new(config, disk, chain);
    let blocks = files.standalone_blocks(&genesis, log.reader())?;
    let store = Arc::new(open_store(config, chain)?);
    let base = || base_of(files.standalone(&genesis, &blocks)?, &files, &genesis, &blocks);
    let load = |base| load_state(config, &genesis, &blocks, &store, base, Role::Executor(None));
    let state = match load(&base) {
        // A complete log does not need the snapshot.
        Err(LoadError::Block(HistoryError::Snapshot(error))) if blocks.first_held() == 0 => {
            tracing::warn!(%error, "rebuilding the state from the log alone");
            load(&|| Ok(None))
        }
        loaded => loaded,
    }?;
    Ok((opened(genesis, state, blocks, index, store), log, voter))
}

/// The files from which a member's start is decided.
struct MemberFiles {
    log: BlockLog,
    certificates: BlockLog,
    index: Arc<Index>,
}

impl MemberFiles {
    fn open(
        config: &Config,
        disk: &Arc<dyn Disk>,
        chain: ChainId,
        retained_index: Option<Arc<Index>>,
    ) -> Result<Self, OpenLedgerError> {
        let dir = &config.data;
        let log = open_log(config, disk, chain, &data::log_path(dir))?;
        let certificates = open_log(config, disk, chain, &data::certificates_path(dir))?;
        // The index holds only final blocks, which a rollback never undoes.
        let index = retained_index.filter(|_| !reindex::is_pending(dir));
        reindex::install(dir)?;
        let index = index.map_or_else(|| open_index(config), Ok)?;
        Ok(Self { log, certificates, index })
    }

    fn describe(&self, dir: &Path, chain: ChainId) -> DiskState {
        let heights = |log: &BlockLog| log.reader().first_held()..log.next_height();
        DiskState::Open(Contents {
            is_salvaging: repair::marker_path(dir).exists(),
            entries: heights(&self.log),
            certificates: heights(&self.certificates),
            flushed: data::flushed_height(dir, chain),
            indexed: self.index.indexed_height(),
        })
    }
}

/// Opens a cluster member's ledger and loads the state up to the last certified height. Later
/// entries in the Raft log are executed once Raft reports them as committed. A witness gets only
/// the genesis state.
///
/// If [`start::decide`] asks for a repair, the error has a [damage](OpenLedgerError::damage).
pub fn open_member(
    config: &Config,
    disk: Arc<dyn Disk>,
    unpersisted: UnpersistedCertificates,
    is_witness: impl FnOnce(&Genesis) -> bool,
    retained: Option<RetainedState>,
    snapshot: Option<&Snapshot>,
) -> Result<(OpenedLedger, MemberWriteLogs), OpenLedgerError> {
    let dir = &config.data;
    let genesis = data::load_genesis(dir)?;
    let chain = genesis.chain_id();
    repair::remove_damaged_slots(&disk, dir).map_err(OpenLedgerError::Repair)?;
    let retained = retained.filter(|it| it.state.ledger.backing().failure().is_none());
    let (retained, index) = retained.map(|it| ((it.state, it.store), it.index)).unzip();
    let open_files = || MemberFiles::open(config, &disk, chain, index);
    let files = (!repair::is_setting_aside(dir)).then(open_files).transpose()?;
    let found = files.as_ref().map_or(DiskState::SettingAside, |it| it.describe(dir, chain));
    let (Start::Load { needs_snapshot }, Some(files)) = (start::decide(&found), files) else {
        return Err(OpenLedgerError::MemberLostBlocks(dir.clone()));
    };
    let MemberFiles { mut log, certificates, index } = files;
    let certified = certificates.next_height();
    salvage::truncate_damaged_tail(&mut log, certified, &mut || repair::record_loss(dir))
        .map_err(OpenLedgerError::Repair)?;
    let mut logs =
        ClusterLogs::new(certificates.reader(), open_genesis_log(config, &disk, &genesis)?);
    logs.unpersisted = unpersisted;
    let mut blocks = BlockReader::new(chain, log.reader(), Some(logs));
    // Raft cannot start without the entry that was applied last.
    certified.checked_sub(1).map(|tip| blocks.entry(tip)).transpose()?;
    let mut base = None;
    if needs_snapshot {
        let first_certified = certificates.reader().first_held();
        let (snapshot, completed) =
            Snapshot::complete_log(snapshot, &genesis, blocks, first_certified)?;
        repair::rebuild_voters(&disk, dir, snapshot, &completed)?;
        base = Some(snapshot);
        blocks = completed;
    }
    let (retained, store) = retained.unzip();
    let files = SnapshotFiles::new(config, disk.clone(), chain);
    let store = store.map_or_else(|| open_store(config, chain).map(Arc::new), Ok)?;
    let base = || base_of(base, &files, &genesis, &blocks);
    let role = if is_witness(&genesis) { Role::Witness } else { Role::Executor(retained) };
    let state = load_state(config, &genesis, &blocks, &store, &base, role)?;
    let history = blocks
        .open_history(&disk, dir, config.archive(), &genesis)
        .map_err(OpenLedgerError::Ranges)?;
    history.add_memberships(snapshot.map_or(&[], |it| &it.manifest.memberships));
    let mut ledger = opened(genesis, state, blocks, index, store);
    ledger.blocks = ledger.blocks.with_history(history.clone());
    Ok((ledger, MemberWriteLogs { log, certificates, history }))
}

/// Opens the log that holds a member's block 0, and writes it if it is missing or damaged.
pub fn open_genesis_log(
    config: &Config,
    disk: &Arc<dyn Disk>,
    genesis: &Genesis,
) -> Result<LogReader, OpenLedgerError> {
    let path = data::genesis_log_path(&config.data);
    // The smallest segment, which grows to fit its one block.
    let options = LogOptions { segment_bytes: 1_024, first_height: 0 };
    let open = || BlockLog::open(disk.clone(), &path, genesis.chain_id().0.0, options);
    let (mut log, _) = match open() {
        Err(error) if error.is_damage() => {
            tracing::warn!(%error, "writing block 0 again from the genesis");
            remove_dir(&path)?;
            open()
        }
        opened => opened,
    }?;
    if log.next_height() == 0 {
        append_block(&mut log, &genesis_block(genesis).0)?;
    }
    Ok(log.reader())
}

fn append_block(log: &mut BlockLog, block: &Block) -> Result<(), OpenLedgerError> {
    let header_hash = block.header.hash().0;
    let bytes = encode_block(block);
    log.append(&[BlockRef { height: block.header.height, header_hash, bytes: &bytes }])?;
    Ok(())
}

fn base_of<'a>(
    snapshot: Option<impl Borrow<Snapshot> + 'a>,
    files: &'a SnapshotFiles,
    genesis: &'a Genesis,
    blocks: &'a BlockReader,
) -> FoundBase<'a, HistoryError> {
    let Some(snapshot) = snapshot else { return Ok(None) };
    let recent = Recent { files, genesis, blocks, time_ms: blocks.tip_time_ms()? };
    Ok(Some(Box::new(SnapshotBase { snapshot, recent })))
}

/// What a node keeps of the state. An executor may have one to roll back.
enum Role {
    Executor(Option<load::RetainedState>),
    Witness,
}

fn load_state<'a>(
    config: &Config,
    genesis: &'a Genesis,
    blocks: &'a BlockReader,
    store: &Arc<DiskStore>,
    base: &'a (dyn Fn() -> FoundBase<'a, HistoryError> + Sync),
    role: Role,
) -> Result<LoadedState, LoadError<HistoryError>> {
    let first_height = blocks.first_held();
    let budget = config.cache_shares().state;
    run_at_low_priority(|| {
        let store = store.clone();
        let workers = &AllCores;
        let loader = Loader { genesis, blocks, first_height, store, budget, base, workers };
        match role {
            Role::Executor(retained) => loader.executor(retained),
            Role::Witness => loader.witness(),
        }
    })
}

fn opened(
    genesis: Genesis,
    LoadedState { storage, ledger, trees, history, membership, tip, last, .. }: LoadedState,
    blocks: BlockReader,
    index: Arc<Index>,
    store: Arc<DiskStore>,
) -> OpenedLedger {
    OpenedLedger {
        genesis,
        ledger,
        trees,
        history,
        blocks,
        index,
        store,
        storage,
        tip,
        membership,
        last,
    }
}

pub(crate) fn open_store(config: &Config, chain: ChainId) -> Result<DiskStore, StoreError> {
    let path = data::state_path(&config.data);
    if !data::has_state_of(&config.data, chain) {
        let claim = || {
            // The directory itself may be a mount point.
            std::fs::create_dir_all(&path)?;
            for entry in std::fs::read_dir(&path)? {
                let entry = entry?.path();
                if entry.is_dir() {
                    std::fs::remove_dir_all(entry)
                } else {
                    std::fs::remove_file(entry)
                }?;
            }
            kanjo_runtime::files::replace(
                &data::state_chain_path(&config.data),
                &chain.0.0,
                Readers::Owner,
            )
        };
        claim().map_err(|error| StoreError::unavailable(format!("{}: {error}", path.display())))?;
    }
    let (store, damage) = DiskStore::open(&path, config.cache_shares().store_blocks)?;
    damage.inspect(|error| tracing::warn!(%error, "rebuilding the state store"));
    Ok(store)
}

fn open_index(config: &Config) -> Result<Arc<Index>, OpenLedgerError> {
    let path = data::index_path(&config.data);
    // Smaller runs would cost more in compactions than their memory is worth.
    let buffer_bytes = kanjo_limits::Memory::of_process().scale(BUFFER_BYTES).max(BUFFER_BYTES / 4);
    let open = || Index::open_with(&path, config.cache_shares().index_blocks, buffer_bytes);
    // The index's compaction thread inherits the priority of the thread that opens it.
    let opened = run_at_low_priority(|| {
        open().or_else(|error| {
            tracing::warn!(%error, "rebuilding the index");
            drop(Index::rebuild(&path)?);
            open()
        })
    });
    Ok(Arc::new(opened?))
}

/// Checks that the log in the data directory `dir` has not lost its tail.
pub(crate) fn check_nothing_lost(
    dir: &Path,
    chain: ChainId,
    next_height: u64,
    indexed: Option<u64>,
) -> Result<(), OpenLedgerError> {
    let flushed = data::flushed_height(dir, chain);
    let lost = start::evidence_of_lost_blocks(next_height, flushed, indexed);
    let Some(Evidence { source, height }) = lost else { return Ok(()) };
    Err(OpenLedgerError::LostBlocks { blocks: next_height, evidence: source, height })
}
