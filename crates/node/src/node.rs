//! Node lifecycle: starts and stops the node's threads in the right order.

use crate::binary_hash::measurement;
use crate::clock::{Clock, SystemClock};
use crate::cluster::{ClusterState, MemberThreads};
use crate::config::Config;
use crate::http;
use crate::metrics::{Metrics, Stage};
use crate::persist::archive::run_archiver;
use crate::persist::background::{
    InFlightToken, IndexJob, PartitionCheckpoint, run_checkpoint_scheduler, run_checkpointer,
    run_indexer,
};
use crate::persist::mvcc_feed::{self, MvccUpdate, NodeLogSource};
pub use crate::persist::recovery::OpenLedgerError;
use crate::persist::recovery::{self, RecoveredLedger, WriteLogs};
use crate::pipeline::admission::Admission;
use crate::pipeline::publish::{Publisher, WriteBehind};
use crate::pipeline::sealer::{CertifyMode, NextStage, Sealer};
use crate::pipeline::sequencer::{Batch, Sequencer};
use crate::pipeline::writer::Writer;
use crate::planner::SqlPlanner;
use crate::query::tables::TableQueryQueue;
use crate::shared::{Health, Shared, Tip, ToSequencer};
use crossbeam_channel::{Receiver, Sender, bounded};
use kanjo_ledger::Ledger;
use kanjo_mvcc::{LogSource, MvccStore};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::state::StateTree;
use kanjo_store::checkpoint::CheckpointStore;
use kanjo_store::disk::{Disk, RealDisk};
use kanjo_store::index::Index;
use kanjo_store::log::Preparer;
use kanjo_types::membership::Membership;
use kanjo_types::record::PARTITIONS;
use kanjo_types::{ChainId, Genesis, Hash};
use parking_lot::{Mutex, RwLock};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::{broadcast, watch};

/// The node could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The ledger could not be opened.
    #[error(transparent)]
    Open(#[from] OpenLedgerError),
    /// The address could not be bound.
    #[error(
        "can't listen on {address}: {source}; is another node running there? Use --listen to \
        choose another address"
    )]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// A thread could not be started.
    #[error("can't start a thread: {0}")]
    Thread(io::Error),
    /// The sentinel's vote key belongs to no member.
    #[error(
        "the sentinel's vote key {0} belongs to no member of this ledger; have the node admitted first"
    )]
    NoMember(String),
    /// A cluster-specific component could not start.
    #[error("{0}")]
    Member(String),
}

/// The node did not stop cleanly. Acknowledged transactions are still safe.
#[derive(Debug, thiserror::Error)]
pub enum StopError {
    /// The node had already failed.
    #[error("the node had already failed: {0}")]
    Failed(String),
    /// A thread panicked.
    #[error("a thread of the node panicked: {0}")]
    Panicked(&'static str),
}

/// A running node. Dropping it without [`RunningNode::stop`] leaves its threads running.
pub struct RunningNode {
    shared: Arc<Shared>,
    address: SocketAddr,
    /// A duplicate of the HTTP listener, which keeps the address bound across a
    /// [rollback](StopReason::Rollback).
    listener: Option<TcpListener>,
    admission: Arc<Admission>,
    sequencer: Sender<ToSequencer>,
    http: Option<http::Server>,
    workers: Vec<(&'static str, JoinHandle<()>)>,
    stages: Vec<(&'static str, JoinHandle<()>)>,
    background: Vec<(&'static str, JoinHandle<()>)>,
    member: Option<MemberThreads>,
}

/// The reason why a node stopped on its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StopReason {
    /// A failure that needs an operator's attention.
    Failed(String),
    /// The in-memory ledger diverged from the committed log. A
    /// [`Supervisor`](crate::member::Supervisor) restarts the node from the last final block.
    Rollback {
        /// A description of the divergence.
        reason: String,
        /// Height and header hash of a block whose local execution gave a different result.
        void: Option<(u64, Hash)>,
    },
}

impl std::fmt::Display for StopReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Failed(reason) => f.write_str(reason),
            Self::Rollback { reason, .. } => {
                write!(f, "the ledger must roll back to the last final block: {reason}")
            }
        }
    }
}

/// The in-memory state that a member retains across a rollback. Blocks that are not final still
/// have to be undone.
pub(crate) struct RetainedState {
    pub(crate) ledger: Ledger,
    pub(crate) trees: StateTree,
    pub(crate) tip: Tip,
    pub(crate) index: Arc<Index>,
    /// The HTTP listener, which the next start reuses. Clients that connect meanwhile wait in its
    /// backlog.
    pub(crate) listener: Option<TcpListener>,
}

/// Number of blocks queued between two stages.
const STAGE_QUEUE: usize = 2;
/// Number of blocks queued for the indexer. The index entries of a block full of new accounts take
/// a few megabytes.
const INDEX_QUEUE: usize = 64;
/// Number of blocks queued for the MVCC store.
const MVCC_QUEUE: usize = 32;
/// Number of partition checkpoints queued for writing.
const CHECKPOINT_QUEUE: usize = 2;
/// Number of partition checkpoints held in memory during shutdown, and how long to wait for one to
/// reach the disk. The wait is bounded because they are written only after finality, which a member
/// may never observe.
const SHUTDOWN_CHECKPOINTS_MAX: usize = 4;
const SHUTDOWN_CHECKPOINT_WAIT: Duration = Duration::from_secs(5);
/// Number of messages queued for the sequencer.
const SEQUENCER_QUEUE: usize = 1_024;
/// Number of final blocks by which a slow stream may lag.
const STREAM_QUEUE: usize = 64;

/// A guard that stops the threads of a startup that failed halfway. Threads blocked on a channel
/// end when it is dropped.
struct StartupGuard(Option<Arc<Shared>>);

impl Drop for StartupGuard {
    fn drop(&mut self) {
        if let Some(shared) = &self.0 {
            shared.stop.store(true, Ordering::Release);
        }
    }
}

pub(crate) type Thread = (&'static str, JoinHandle<()>);

pub(crate) fn spawn(
    name: &'static str,
    shared: &Arc<Shared>,
    work: impl FnOnce() + Send + 'static,
) -> Result<Thread, StartError> {
    let shared = shared.clone();
    let guarded = move || {
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        if outcome.is_err() {
            // An invariant is broken, so nothing more may be built on this state.
            shared.fail(format!("the {name} thread panicked"));
        }
    };
    let handle = std::thread::Builder::new().name(format!("kanjo-{name}")).spawn(guarded);
    handle.map(|handle| (name, handle)).map_err(StartError::Thread)
}

/// Binds the HTTP API's address.
pub(crate) fn bind(address: SocketAddr) -> Result<TcpListener, StartError> {
    TcpListener::bind(address).map_err(|source| StartError::Listen { address, source })
}

/// Starts the single-node ledger in `config.data`.
///
/// # Errors
/// Returns [`StartError`]; nothing is left running.
pub fn start(config: Config) -> Result<RunningNode, StartError> {
    start_with(config, Arc::new(RealDisk), Arc::new(SystemClock))
}

/// Runs [`start`] with the given disk and clock, for fault-injection tests.
///
/// # Errors
/// See [`start`].
pub fn start_with(
    config: Config,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
) -> Result<RunningNode, StartError> {
    let listener = bind(config.listen)?;
    let mut opened = recovery::open(&config, disk)?;
    let Some(WriteLogs::SingleNode { log, voter }) = opened.kind.take() else {
        return Err(StartError::Member(
            "the data directory was opened as a cluster member".to_owned(),
        ));
    };
    let sealing = CertifyMode::SingleNode { voter, measurement: measurement() };
    let mut builder = NodeBuilder::new(config, clock, opened, None, sealing)?;
    let (to_writer, sealed) = bounded(STAGE_QUEUE);
    builder.start_sealer(NextStage::Writer(to_writer))?;
    builder.prepare_segments_of(log.preparer())?;
    builder.archive_old_segments_of(log.preparer());
    let (index, checkpoint_queue) = builder.start_write_behind()?;
    let shared = builder.shared.clone();
    let publisher = Publisher {
        shared: shared.clone(),
        write_behind: WriteBehind::Direct { index, checkpoints: checkpoint_queue },
    };
    let writer = Writer { shared: shared.clone(), log, sealed, publisher };
    builder.stages.push(spawn("writer", &shared, move || writer.run())?);
    builder.finish(listener, None)
}

/// A builder for the parts that single nodes and cluster members have in common.
pub(crate) struct NodeBuilder {
    pub shared: Arc<Shared>,
    admission: Arc<Admission>,
    sequencer: Sender<ToSequencer>,
    /// The sealer's inputs, until it is started.
    sealer_inputs: Option<(Receiver<Batch>, StateTree, CertifyMode, SignedHeader, u64)>,
    checkpoints: Option<CheckpointStore>,
    /// The log whose old segments are archived.
    archived: Option<Preparer>,
    workers: Vec<Thread>,
    pub stages: Vec<Thread>,
    background: Vec<Thread>,
    cleanup: StartupGuard,
}

impl NodeBuilder {
    /// Creates the builder and starts admission and the sequencer.
    pub(crate) fn new(
        config: Config,
        clock: Arc<dyn Clock>,
        opened: RecoveredLedger,
        cluster: Option<Arc<ClusterState>>,
        sealing: CertifyMode,
    ) -> Result<Self, StartError> {
        let RecoveredLedger {
            genesis, mut ledger, trees, history, blocks, index, checkpoints, ..
        } = opened;
        if cluster.as_ref().is_some_and(|cluster| !cluster.is_witness) {
            ledger.enable_undo(opened.tip.height);
        }
        let is_single_node = cluster.is_none();
        let epoch = ledger.membership().epoch;
        let (view, mvcc_queue) = load_mvcc_store(&config, &ledger, opened.tip.height);
        let shared = Arc::new(Shared {
            chain: genesis.chain_id(),
            config,
            genesis,
            clock,
            ledger: RwLock::new(ledger),
            tip: watch::Sender::new(opened.tip),
            health: watch::Sender::new(Health::Running),
            history: RwLock::new(history),
            log: blocks,
            index,
            blocks: broadcast::Sender::new(STREAM_QUEUE),
            metrics: Metrics::default(),
            in_flight: AtomicUsize::new(0),
            checkpoint_us: AtomicU64::new(0),
            bases: opened.bases,
            stop: AtomicBool::new(false),
            pending_headers: RwLock::default(),
            retained_trees: Mutex::default(),
            planner: RwLock::default(),
            memberships: crate::query::memberships::MembershipProofCache::default(),
            mvcc: view,
            cluster,
        });
        let cleanup = StartupGuard(Some(shared.clone()));
        let (to_sequencer, messages) = bounded(SEQUENCER_QUEUE);
        let (to_sealer, batches) = bounded(STAGE_QUEUE);
        let (admission, jobs, slow_lane) = Admission::new(shared.clone());
        let mut workers = Vec::new();
        for _ in 0..shared.config.verify_threads() {
            let (jobs, shared_, sequencer) = (jobs.clone(), shared.clone(), to_sequencer.clone());
            workers.push(spawn("signature", &shared, move || jobs.work(&shared_, &sequencer))?);
            let (slow_lane, shared_, sequencer) =
                (slow_lane.clone(), shared.clone(), to_sequencer.clone());
            workers.push(spawn("late", &shared, move || slow_lane.work(&shared_, &sequencer))?);
        }
        let background = match &shared.mvcc {
            Some((view, _)) => {
                let (view, shared_) = (Arc::clone(view), shared.clone());
                let work = move || mvcc_feed::run_feeder(&shared_, &view, &mvcc_queue);
                vec![spawn("view", &shared, work)?]
            }
            None => Vec::new(),
        };
        let sequencer = Sequencer::new(shared.clone(), messages, to_sealer, is_single_node);
        let stages = vec![spawn("sequencer", &shared, move || sequencer.run())?];
        Ok(Self {
            shared,
            admission: Arc::new(admission),
            sequencer: to_sequencer,
            sealer_inputs: Some((batches, trees, sealing, opened.last, epoch)),
            checkpoints: Some(checkpoints),
            archived: None,
            workers,
            stages,
            background,
            cleanup,
        })
    }

    /// Returns a sender to the sequencer.
    pub(crate) fn sequencer(&self) -> Sender<ToSequencer> {
        self.sequencer.clone()
    }

    /// Starts the sealer.
    pub(crate) fn start_sealer(&mut self, next: NextStage) -> Result<(), StartError> {
        let Some((batches, trees, sealing, last, epoch)) = self.sealer_inputs.take() else {
            return Ok(());
        };
        let (shared, waiting) = (self.shared.clone(), TableQueryQueue::default());
        let cores = shared.config.verify_threads();
        let sealer = Sealer {
            shared,
            batches,
            next,
            trees,
            cores,
            certify_mode: sealing,
            epoch,
            last,
            table_queries: waiting,
        };
        self.stages.push(spawn("sealer", &self.shared, move || sealer.run())?);
        Ok(())
    }

    /// Starts the indexer and the checkpointer, and returns their queues.
    pub(crate) fn start_write_behind(
        &mut self,
    ) -> Result<(Sender<IndexJob>, Sender<PartitionCheckpoint>), StartError> {
        let (to_index, index_queue) = bounded(INDEX_QUEUE);
        let (to_checkpointer, checkpoint_queue) = bounded(CHECKPOINT_QUEUE);
        let (for_index, for_checkpointer, for_clock) =
            (self.shared.clone(), self.shared.clone(), self.shared.clone());
        let sequencer = self.sequencer.clone();
        let index = move || run_indexer(&for_index, &index_queue);
        self.background.push(spawn("index", &self.shared, index)?);
        if let Some(store) = self.checkpoints.take().map(Arc::new) {
            let for_archive = store.clone();
            let work = move || run_checkpointer(&for_checkpointer, &store, &checkpoint_queue);
            self.background.push(spawn("checkpoints", &self.shared, work)?);
            if let (Some(log), Some(archiving)) =
                (self.archived.take(), self.shared.config.archiving.clone())
            {
                let shared = self.shared.clone();
                let work = move || run_archiver(&shared, &log, &for_archive, &archiving);
                self.background.push(spawn("archive", &self.shared, work)?);
            }
        }
        if !self.shared.is_witness() {
            let clock = move || run_checkpoint_scheduler(&for_clock, &sequencer);
            self.background.push(spawn("clock", &self.shared, clock)?);
        }
        Ok((to_index, to_checkpointer))
    }

    /// Selects the log whose old segments are archived, if archiving is configured. Call it before
    /// [`Self::start_write_behind`].
    pub(crate) fn archive_old_segments_of(&mut self, log: Preparer) {
        self.archived = Some(log);
    }

    /// Starts a thread that preallocates the next segment of a log.
    pub(crate) fn prepare_segments_of(&mut self, preparer: Preparer) -> Result<(), StartError> {
        let shared = self.shared.clone();
        let work = move || prepare_segments(&shared, &preparer);
        self.background.push(spawn("segments", &self.shared, work)?);
        Ok(())
    }

    /// Starts the HTTP server and returns the running node.
    pub(crate) fn finish(
        mut self,
        listener: TcpListener,
        member: Option<MemberThreads>,
    ) -> Result<RunningNode, StartError> {
        let address = listener
            .local_addr()
            .map_err(|source| StartError::Listen { address: self.shared.config.listen, source })?;
        let retained_listener = member.is_some().then(|| listener.try_clone()).transpose();
        let retained_listener = retained_listener.map_err(StartError::Thread)?;
        let (shared, admission) = (self.shared.clone(), self.admission.clone());
        let http = http::serve(listener, shared, admission, self.sequencer.clone())
            .map_err(StartError::Thread)?;
        self.cleanup.0 = None;
        Ok(RunningNode {
            shared: self.shared,
            address,
            listener: retained_listener,
            admission: self.admission,
            sequencer: self.sequencer,
            http: Some(http),
            workers: self.workers,
            stages: self.stages,
            background: self.background,
            member,
        })
    }
}

/// Loads the MVCC store from the opened ledger and creates the channel that feeds it. Without SQL
/// there is no store and the channel is unused.
#[allow(clippy::type_complexity)] // The type appears only here.
fn load_mvcc_store(
    config: &Config,
    ledger: &Ledger,
    height: u64,
) -> (Option<(Arc<MvccStore>, Sender<MvccUpdate>)>, Receiver<MvccUpdate>) {
    let (to_mvcc, mvcc_queue) = bounded(MVCC_QUEUE);
    if !config.mvcc {
        return (None, mvcc_queue);
    }
    let view = Arc::new(MvccStore::new(kanjo_mvcc::Limits::default()));
    mvcc_feed::load(&view, ledger, height);
    (Some((view, to_mvcc)), mvcc_queue)
}

/// Preallocates the next log segment, so that appends do not wait for it.
fn prepare_segments(shared: &Shared, preparer: &kanjo_store::log::Preparer) {
    let cpu = shared.metrics.thread(Stage::Background);
    while !shared.stopping() {
        preparer.set_catching_up(shared.is_catching_up());
        if !preparer.is_ready()
            && let Err(error) = preparer.prepare_next()
        {
            tracing::warn!(%error, "cannot preallocate the next log segment");
            std::thread::sleep(Duration::from_millis(500));
        }
        cpu.lap();
        std::thread::sleep(Duration::from_millis(20));
    }
}

pub(crate) fn join(threads: Vec<Thread>) -> Result<(), StopError> {
    let mut panicked = None;
    for (name, handle) in threads {
        if handle.join().is_err() {
            panicked = Some(name);
        }
    }
    panicked.map_or(Ok(()), |name| Err(StopError::Panicked(name)))
}

impl RunningNode {
    /// Installs the planner that serves SQL planning requests from clients that hold their own
    /// keys.
    pub fn set_planner(&self, planner: Arc<dyn SqlPlanner>) {
        *self.shared.planner.write() = Some(planner);
    }

    /// Returns the address of the HTTP API.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the ledger's chain id.
    #[must_use]
    pub fn chain(&self) -> ChainId {
        self.shared.chain
    }

    /// Returns the height of the newest final block.
    #[must_use]
    pub fn height(&self) -> u64 {
        self.shared.tip().height
    }

    /// Blocks until the node stops on its own, for example after a disk error, and returns the
    /// reason.
    #[must_use]
    pub fn wait_stopped(&self) -> StopReason {
        loop {
            if let Some(stop_reason) = self.stop_reason() {
                return stop_reason;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns the MVCC store that SQL reads, if it is [enabled](Config::mvcc).
    #[must_use]
    pub fn mvcc_store(&self) -> Option<Arc<MvccStore>> {
        self.shared.mvcc.as_ref().map(|(view, _)| Arc::clone(view))
    }

    /// Returns the log of final blocks, for SQL.
    #[must_use]
    pub fn log(&self) -> Arc<dyn LogSource> {
        Arc::new(NodeLogSource(Arc::downgrade(&self.shared)))
    }

    /// Returns the reason why the node has stopped on its own, if it has.
    #[must_use]
    pub fn stop_reason(&self) -> Option<StopReason> {
        match self.shared.health() {
            Health::Stopped(reason) => Some(StopReason::Failed(reason)),
            Health::RollingBack { reason, void } => Some(StopReason::Rollback { reason, void }),
            Health::Running | Health::StorageFull | Health::Stopping => None,
        }
    }

    /// Returns whether the node has stopped on its own.
    #[must_use]
    pub fn has_stopped(&self) -> bool {
        self.stop_reason().is_some()
    }

    /// Returns whether this node is an executor that leads its cluster.
    #[must_use]
    pub fn leads(&self) -> bool {
        let leads = |cluster: &Arc<ClusterState>| {
            cluster.leading_term.load(Ordering::Acquire) != 0 && !cluster.is_witness
        };
        self.shared.cluster.as_ref().is_some_and(leads)
    }

    /// Returns the newest membership known to this node, or `None` on a single-node ledger.
    #[must_use]
    pub fn membership(&self) -> Option<Arc<Membership>> {
        self.shared.cluster.as_ref().map(|cluster| cluster.membership())
    }

    /// Returns the cluster state, or `None` on a single-node ledger.
    pub(crate) fn cluster(&self) -> Option<&Arc<ClusterState>> {
        self.shared.cluster.as_ref()
    }

    pub(crate) fn genesis(&self) -> &Genesis {
        &self.shared.genesis
    }

    /// Leaves the quorum before a planned shutdown. The other members continue with a smaller
    /// quorum, and this node rejoins automatically when it is restarted. Does nothing on a
    /// single-node ledger.
    ///
    /// # Errors
    /// Returns the reason if the cluster did not accept it; stopping is still safe.
    pub fn leave(&self) -> Result<(), String> {
        self.member.as_ref().map_or(Ok(()), MemberThreads::leave)
    }

    /// Stops a member that must [roll back](StopReason::Rollback), like [`RunningNode::stop`], and
    /// returns its in-memory state for the next start. Returns `None` if the state could not be
    /// retained.
    ///
    /// # Errors
    /// See [`RunningNode::stop`].
    pub(crate) fn stop_for_rollback(mut self) -> Result<Option<RetainedState>, StopError> {
        let shared = self.shared.clone();
        let listener = self.listener.take().filter(|_| shared.is_rolling_back());
        self.stop()?;
        let trees = shared.retained_trees.lock().take();
        Ok(trees.map(|trees| {
            let empty = Ledger::new(&shared.genesis);
            let ledger = std::mem::replace(&mut *shared.ledger.write(), empty);
            RetainedState {
                ledger,
                trees,
                tip: shared.tip(),
                index: shared.index.clone(),
                listener,
            }
        }))
    }

    /// Checkpoints all partitions, a few at a time, because together they are as large as the
    /// state.
    fn checkpoint_all(&self) {
        let (in_flight, mut waits) = (InFlightToken::default(), true);
        for partition in (0u16..).take(PARTITIONS) {
            let copy = ToSequencer::Checkpoint(partition, in_flight.clone());
            if self.sequencer.send(copy).is_err() {
                return;
            }
            let deadline = Instant::now() + SHUTDOWN_CHECKPOINT_WAIT;
            while waits && Arc::strong_count(&in_flight) > SHUTDOWN_CHECKPOINTS_MAX {
                std::thread::sleep(Duration::from_millis(1));
                waits = Instant::now() < deadline;
            }
        }
    }

    /// Shuts down gracefully: stops accepting requests, finalizes the in-flight blocks, and
    /// checkpoints the state for a fast restart.
    ///
    /// # Errors
    /// Returns [`StopError`] if the node had already failed or a thread panicked.
    pub fn stop(mut self) -> Result<(), StopError> {
        // Drop the duplicate, so that connections are refused once the server has ended.
        drop(self.listener.take());
        // Keep an earlier failure visible.
        let was_running = self.shared.health.send_if_modified(|health| {
            let running = matches!(health, Health::Running | Health::StorageFull);
            if running {
                *health = Health::Stopping;
            }
            running
        });
        self.admission.close();
        if let Some(member) = &self.member
            && !was_running
        {
            member.abort();
        }
        let workers = join(std::mem::take(&mut self.workers));
        if was_running && !self.shared.is_witness() {
            self.checkpoint_all();
        }
        // The sequencer may be gone already when the node has failed.
        let _ = self.sequencer.send(ToSequencer::Stop);
        if let Some(member) = self.member.take() {
            member.stop(&mut self.stages);
        }
        let stages = join(std::mem::take(&mut self.stages));
        self.shared.stop.store(true, Ordering::Release);
        match self.http.take() {
            Some(http) if self.shared.is_rolling_back() => http.stop_for_restart(),
            Some(http) => http.stop(),
            None => {}
        }
        let background = join(std::mem::take(&mut self.background));
        match self.shared.health() {
            // The node may have failed during shutdown, for example because the disk was still
            // full.
            Health::Stopped(reason) => Err(StopError::Failed(reason)),
            _ => workers.and(stages).and(background),
        }
    }
}
