//! Startup of the parts that single nodes and cluster members have in common.

use crate::node::member::MemberThreads;
use crate::node::threads::{Group, Threads};
use crate::node::{RunningNode, StartError};
use crossbeam_channel::{Receiver, Sender, bounded, unbounded};
use kanjo_auth::Gate;
use kanjo_node_data::clock::{Clock, NodeClock};
use kanjo_node_data::config::{Config, RetentionPolicy};
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::metrics::{Metrics, Stage};
use kanjo_node_data::persist::archive::Archiver;
use kanjo_node_data::persist::data::{self, DataError, disk_free};
use kanjo_node_data::persist::flusher::Flusher;
use kanjo_node_data::persist::indexer::{IndexQueue, Indexer};
use kanjo_node_data::persist::open::{OpenLedgerError, OpenedLedger};
use kanjo_node_data::persist::pacing::{Pacing, Unpaced};
use kanjo_node_data::persist::protocol::ActiveProtocol;
use kanjo_node_data::persist::snapshot::{SnapshotFiles, window};
use kanjo_node_data::persist::store::BlockStore;
use kanjo_node_data::persist::timelines;
use kanjo_node_data::persist::watermark::WatermarkFile;
use kanjo_node_data::priority::lower_priority;
use kanjo_node_data::query::lost_rows;
use kanjo_node_data::query::memberships::MembershipProofCache;
use kanjo_node_data::query::payee_names::PayeeNames;
use kanjo_node_data::query::reader::Reader;
use kanjo_node_data::query::retention::needed_from_height;
use kanjo_node_data::query::reversal_proof::{HeaderSource, PendingHeaders};
use kanjo_node_data::query::tables::TableQueryQueue;
use kanjo_node_engine::cluster::ClusterState;
use kanjo_node_engine::cluster::catch_up::CatchUpDetector;
use kanjo_node_engine::pipeline::PipelineHandle;
use kanjo_node_engine::pipeline::admission::{Admission, AdmissionContext, Lane};
use kanjo_node_engine::pipeline::disk_reserve::DiskReserve;
use kanjo_node_engine::pipeline::publish::{
    BlockStreams, Publisher, WriteBehind, WriteBehindQueues,
};
use kanjo_node_engine::pipeline::sealer::{CertifyMode, NextStage, SealerThread};
use kanjo_node_engine::pipeline::sequencer::{self, Batch, SequencerHandles, ToSequencer};
use kanjo_node_engine::pipeline::sub_chains::SubChainPool;
use kanjo_node_http::Api;
use kanjo_proof::state::StateTree;
use kanjo_replica::pipeline::STAGE_QUEUE;
use kanjo_replica::pipeline::sealer::Sealer;
use kanjo_replica::pipeline::sequencer::{BlockLimits, Sequencer};
use kanjo_store::log::{BlockLog, Preparer};
use kanjo_types::membership::Notice;
use kanjo_types::protocol;
use parking_lot::RwLock;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Number of messages queued for the sequencer.
const SEQUENCER_QUEUE: usize = 1_024;
/// Number of final blocks by which a slow stream may lag.
const STREAM_QUEUE: usize = 64;
/// Time by which a standalone node's watermark may trail its log.
const WATERMARK_INTERVAL: Duration = Duration::from_secs(1);

/// A guard that stops the threads of a startup that failed halfway. Threads blocked on a channel
/// end when the builder is dropped.
struct StartupGuard(Option<(HealthMonitor, Arc<Admission>)>);

impl Drop for StartupGuard {
    fn drop(&mut self) {
        if let Some((health, admission)) = &self.0 {
            admission.close();
            health.stop_threads();
        }
    }
}

/// A node that is being started. It lives only until [`Self::finish`], and no thread refers to it.
pub(super) struct NodeBuilder {
    pub config: Config,
    pub reader: Arc<Reader>,
    pub pipeline: PipelineHandle,
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
    pub pacing: Arc<dyn Pacing>,
    pub pending_headers: PendingHeaders,
    pub threads: Threads,
    cluster: Option<Arc<ClusterState>>,
    retained_trees: Receiver<StateTree>,
    cleanup: StartupGuard,
}

impl NodeBuilder {
    /// Starts admission, the sequencer and the sealer, whose output goes to `next`.
    pub(super) fn new(
        config: Config,
        clock: Arc<dyn Clock>,
        opened: OpenedLedger,
        cluster: Option<Arc<ClusterState>>,
        certify_mode: CertifyMode,
        next: NextStage,
    ) -> Result<Self, StartError> {
        let membership = cluster.as_ref().map(|cluster| cluster.membership());
        let voters = membership.map_or(1, |membership| membership.voters().count());
        let clock = Arc::new(NodeClock::open(&config, clock, &opened.last.header, voters));
        let protocol = Arc::new(ActiveProtocol::new(&config.data));
        let active = protocol.advance(opened.membership.protocol);
        active.map_err(|error| OpenLedgerError::Data(error.into()))?;
        let OpenedLedger { genesis, mut ledger, trees, history, blocks, index, tip, .. } = opened;
        if cluster.as_ref().is_some_and(|cluster| !cluster.is_witness) {
            ledger.state_mut().enable_undo(tip.height);
        }
        let epoch = ledger.membership().epoch;
        let pacing: Arc<dyn Pacing> = match cluster.clone() {
            Some(cluster) => Arc::new(CatchUpDetector { cluster, log: blocks.clone() }),
            None => Arc::new(Unpaced),
        };
        let timelines = timelines::read(&config.data)
            .map_err(|source| DataError::Io { path: timelines::path(&config.data), source })
            .map_err(OpenLedgerError::from)?;
        let ledger = Arc::new(RwLock::new(ledger));
        let reader = Arc::new(Reader {
            payee_names: Arc::new(PayeeNames::new(&config.data, &ledger)),
            indexed_blocks: Default::default(),
            timelines: Arc::new(RwLock::new(timelines)),
            genesis,
            ledger,
            history: Arc::new(RwLock::new(history)),
            store: Arc::new(BlockStore::new(
                blocks,
                index,
                opened.store,
                opened.storage.clone(),
                tip,
            )),
            protocol,
            clock,
            memberships: MembershipProofCache::default(),
        });
        let health = HealthMonitor::default();
        let admission = Arc::<Admission>::default();
        let (sequencer, messages) = bounded(SEQUENCER_QUEUE);
        let (to_sealer, batches) = bounded(STAGE_QUEUE);
        let (retain_trees, retained_trees) = bounded(1);
        let streams = BlockStreams::new(STREAM_QUEUE);
        let reserve = Arc::new(DiskReserve::new(&reader.genesis));
        let mut builder = Self {
            config,
            reader,
            pipeline: PipelineHandle { admission: admission.clone(), reserve, sequencer, streams },
            metrics: Arc::default(),
            pacing,
            pending_headers: PendingHeaders::default(),
            threads: Threads::new(health.clone(), opened.storage),
            cluster,
            retained_trees,
            cleanup: StartupGuard(Some((health.clone(), admission))),
            health: health.clone(),
        };
        builder.start_disk_monitor()?;
        builder.start_admission()?;
        builder.start_sequencer(messages, to_sealer)?;
        let me = certify_mode.me();
        let history = builder.reader.history.clone();
        let sealer =
            Sealer { me, history, trees, epoch, last: opened.last, transactions: tip.transactions };
        let thread = SealerThread {
            metrics: builder.metrics.clone(),
            batches,
            next,
            cores: builder.config.verify_threads(),
            certify_mode,
            table_queries: TableQueryQueue::default(),
        };
        builder.start_sealer(thread, sealer, retain_trees)?;
        Ok(builder)
    }

    fn is_witness(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_witness)
    }

    /// Starts the thread that compares the free disk space with the reserve for operators. A member
    /// reports the result to its peers, and takes theirs into account.
    fn start_disk_monitor(&mut self) -> Result<(), StartError> {
        let dir = self.config.data.clone();
        let reserve_bytes = self.config.disk_reserve();
        let cluster = self.cluster.clone();
        let clock = self.reader.clock.clone();
        let measure = move || {
            let is_low = disk_free(&dir).is_some_and(|free| free < reserve_bytes);
            let Some(cluster) = &cluster else { return is_low };
            let now_ms = clock.now().reading().monotonic_ms;
            let membership = cluster.membership();
            let mut watchdog = cluster.watchdog.lock();
            watchdog.set_disk_low(is_low);
            is_low || watchdog.needs_low_disk(&membership, cluster.me, now_ms)
        };
        let reserve = self.pipeline.reserve.clone();
        let health = self.health.clone();
        self.threads.spawn(Group::Background, "disk", move || reserve.monitor(&health, measure))
    }

    fn start_admission(&mut self) -> Result<(), StartError> {
        kanjo_types::signature::limit_key_cache(self.config.cache_shares().keys);
        let context = AdmissionContext {
            chain: self.reader.chain(),
            reader: self.reader.clone(),
            ledger: self.reader.ledger.clone(),
            reserve: self.pipeline.reserve.clone(),
            health: self.health.clone(),
            metrics: self.metrics.clone(),
        };
        for _ in 0..self.config.verify_threads() {
            for (lane, name) in [(Lane::Fast, "signature"), (Lane::Slow, "slow-lane")] {
                let PipelineHandle { admission, sequencer, .. } = self.pipeline.clone();
                let context = context.clone();
                self.threads.spawn(Group::Admission, name, move || {
                    if lane == Lane::Slow {
                        lower_priority();
                    }
                    admission.work(lane, &context, &sequencer);
                })?;
            }
        }
        Ok(())
    }

    fn start_sequencer(
        &mut self,
        messages: Receiver<ToSequencer>,
        sealer: Sender<Batch>,
    ) -> Result<(), StartError> {
        let store = &self.reader.store;
        let health = &self.health;
        let pending = self.pending_headers.clone();
        let split = self.config.split_policy();
        let pool = SubChainPool::new(split.sub_chains_max, self.metrics.clone());
        let handles = SequencerHandles {
            cluster: self.cluster.clone().map(|it| it as _),
            cpu_clock: Default::default(),
            pool: pool.map_err(StartError::Thread)?,
            messages,
            sealer,
            store: store.clone(),
            headers: HeaderSource { pending, store: store.clone(), health: health.clone() },
            clock: self.reader.clock.clone(),
            health: health.clone(),
            metrics: self.metrics.clone(),
        };
        let limits = BlockLimits {
            interval: Duration::from_millis(self.config.block_interval_ms),
            closes_early: self.config.closes_blocks_early,
            transactions_max: self.config.block_transactions_max,
            bytes_max: self.config.block_bytes_max,
            unfinalized_bytes_min: match self.cluster {
                Some(_) => kanjo_replica::pipeline::UNFINALIZED_BYTES_MIN,
                None => usize::MAX,
            },
            split,
            flush_interval: (!self.is_witness())
                .then(|| Duration::from_secs(self.config.flush_interval_s)),
        };
        let leads = self.cluster.is_none();
        let machine =
            Sequencer::new(handles, self.reader.ledger.clone(), store.tip(), limits, leads);
        self.threads.spawn(Group::Producer, "sequencer", move || sequencer::run(machine))
    }

    /// Starts the sealer. If it ends because of a rollback, its state trees go to `retain`.
    fn start_sealer(
        &mut self,
        thread: SealerThread,
        sealer: Sealer,
        retain: Sender<StateTree>,
    ) -> Result<(), StartError> {
        let health = self.health.clone();
        self.threads.spawn(Group::Producer, "sealer", move || {
            let trees = thread.run(sealer);
            if health.is_rolling_back() {
                // The receiver is gone if the startup has failed.
                let _ = retain.send(trees);
            }
        })
    }

    /// Starts the indexer, the flusher and the maintenance of the block log `log`, and returns
    /// their queues.
    pub(super) fn start_write_behind(
        &mut self,
        log: &BlockLog,
        files: SnapshotFiles,
    ) -> Result<WriteBehindQueues, StartError> {
        self.prepare_segments_of(log.preparer())?;
        self.start_clock_monitor()?;
        let (index, index_queue) = IndexQueue::new();
        let reader = self.reader.clone();
        let indexer = Indexer {
            lost_rows: Box::new(move |index, at| lost_rows::index_entries(&reader, index, at)),
            is_witness: self.is_witness(),
            standalone_dir: self.cluster.is_none().then(|| self.config.data.clone()),
            store: self.reader.store.clone(),
            pacing: self.pacing.clone(),
            health: self.health.clone(),
            metrics: self.metrics.clone(),
        };
        self.threads.spawn(Group::Background, "index", move || indexer.run(&index_queue))?;
        let (flushes, flush_queue) = unbounded();
        let flusher = Flusher {
            storage: self.reader.store.storage.clone(),
            store: self.reader.store.state.clone(),
            health: self.health.clone(),
            metrics: self.metrics.clone(),
        };
        let maintainer = flusher.clone();
        self.threads
            .spawn(Group::Background, "flush", move || flusher.write_flushes(&flush_queue))?;
        self.threads.spawn(Group::Background, "state", move || maintainer.maintain())?;
        // A member's blocks are deleted by its compactor, which knows what a snapshot replaces.
        // Of a sharded history, the keeper puts only this member's share into the archive.
        let is_sharded = self.reader.genesis.cluster.copies.is_some();
        let is_applicable = |policy: &RetentionPolicy| {
            self.cluster.is_none() || (policy.to.is_some() && !is_sharded)
        };
        if let Some(policy) = self.config.archiving.clone().filter(is_applicable) {
            let archiver = Archiver {
                policy,
                snapshot_interval: self.config.snapshots.interval_transactions.get(),
                log: log.preparer(),
                files,
                backup: self.config.backup.clone(),
            };
            let reader = self.reader.clone();
            let health = self.health.clone();
            let work = move || {
                let needed_from = |before_ms| needed_from_height(&reader, before_ms);
                archiver.run(&reader.genesis, &reader.store, &reader.clock, &health, needed_from);
            };
            self.threads.spawn(Group::Background, "archive", work)?;
        }
        Ok(WriteBehindQueues { index, flushes })
    }

    /// Warns if a standalone node that has pruned could not rebuild its state.
    pub(super) fn check_snapshot(&mut self, files: SnapshotFiles) -> Result<(), StartError> {
        let Some(snapshot) = self.reader.store.snapshots.base() else { return Ok(()) };
        let reader = self.reader.clone();
        self.threads.spawn(Group::Background, "window", move || {
            lower_priority();
            let checked = window::check(&files, &reader.genesis, &reader.store.log, &snapshot);
            if let Err(error) = checked {
                tracing::warn!(%error, "this node could not recover from the loss of its state store");
            }
        })
    }

    fn start_clock_monitor(&mut self) -> Result<(), StartError> {
        let reader = self.reader.clone();
        let health = self.health.clone();
        self.threads.spawn(Group::Background, "clock", move || {
            reader.clock.monitor(|| (!health.stopping()).then(|| reader.tip().time_ms));
        })
    }

    /// Starts a thread that keeps a standalone node's watermark current. A log that is later
    /// replaced by an older one is then behind it.
    pub(super) fn start_watermark(&mut self, mut file: WatermarkFile) -> Result<(), StartError> {
        let store = self.reader.store.clone();
        let health = self.health.clone();
        self.threads.spawn(Group::Background, "watermark", move || {
            let mut due = Instant::now();
            while !health.stopping() {
                if Instant::now() >= due {
                    file.advance(store.tip().height);
                    due = Instant::now() + WATERMARK_INTERVAL;
                }
                std::thread::sleep(Duration::from_millis(20));
            }
            file.advance(store.tip().height);
        })
    }

    /// Starts a thread that announces the protocol versions of a standalone node's binary, if the
    /// ledger records others. It repeats that, because no block is made while the clock is wrong.
    pub(super) fn announce_protocol(&mut self) -> Result<(), StartError> {
        let voter = data::load_voter(&self.config.data, &self.reader.genesis);
        let voter = voter.map_err(OpenLedgerError::from)?;
        let member = voter.position;
        let protocol = protocol::newest();
        let reader = self.reader.clone();
        let health = self.health.clone();
        let sequencer = self.pipeline.sequencer.clone();
        self.threads.spawn(Group::Background, "protocol", move || {
            while !health.stopping() {
                let membership = reader.ledger.read().membership().clone();
                if membership.member(member).is_none_or(|it| it.protocol == protocol) {
                    return;
                }
                let notice = Notice::Support { member, protocol };
                let signature = voter.sign(reader.chain(), membership.epoch, &notice);
                let _ = sequencer.try_send(ToSequencer::Notice(notice, vec![signature]));
                health.sleep(Duration::from_secs(1));
            }
        })
    }

    /// Starts a thread that preallocates the next segment of a log.
    pub(super) fn prepare_segments_of(&mut self, preparer: Preparer) -> Result<(), StartError> {
        let pacing = self.pacing.clone();
        let health = self.health.clone();
        let metrics = self.metrics.clone();
        let work = move || prepare_segments(&preparer, &*pacing, &health, &metrics);
        self.threads.spawn(Group::Background, "segments", work)
    }

    /// Returns the publisher, for the stage that makes blocks final.
    pub(super) fn publisher(&self, write_behind: WriteBehind) -> Publisher {
        Publisher {
            store: self.reader.store.clone(),
            streams: self.pipeline.streams.clone(),
            metrics: self.metrics.clone(),
            protocol: self.reader.protocol.clone(),
            health: self.health.clone(),
            write_behind,
        }
    }

    /// Starts the consumer of the transaction queue, if there is one.
    fn start_messaging(&mut self) -> Result<(), StartError> {
        let Some(config) = self.config.broker.clone().filter(|it| it.transactions) else {
            return Ok(());
        };
        let consumer = crate::messaging::Consumer {
            config,
            auth: kanjo_auth::AuthDir::of(&self.config.data),
            reader: self.reader.clone(),
            cluster: self.cluster.clone(),
            health: self.health.clone(),
        };
        let runtime = super::member::runtime("kanjo-broker", 1)?;
        self.threads.spawn(Group::Background, "messaging", move || consumer.run(runtime))
    }

    /// Starts the HTTP server and returns the running node.
    pub(super) fn finish(
        mut self,
        listener: TcpListener,
        gate: Arc<Gate>,
        member: Option<MemberThreads>,
    ) -> Result<RunningNode, StartError> {
        let address = listener
            .local_addr()
            .map_err(|source| StartError::Listen { address: self.config.listen, source })?;
        let retained_listener = member.is_some().then(|| listener.try_clone()).transpose();
        let retained_listener = retained_listener.map_err(StartError::Thread)?;
        self.start_messaging()?;
        let Self { reader, pipeline, cluster, health, metrics, threads, retained_trees, .. } = self;
        let url = format!("{}://{address}", gate.scheme());
        let api = Api::new(
            reader.clone(),
            pipeline.clone(),
            cluster.clone(),
            health.clone(),
            metrics,
            &self.config,
            gate,
        )?
        .with_credentials(member.as_ref().map(|member| member.credentials.clone()));
        let http = kanjo_node_http::serve(listener, api).map_err(StartError::Thread)?;
        self.cleanup.0 = None;
        Ok(RunningNode {
            reader,
            pipeline,
            cluster,
            health,
            address,
            url,
            listener: retained_listener,
            http: Some(http),
            threads,
            member,
            retained_trees,
            restart: None,
        })
    }
}

/// Preallocates the next log segment, so that appends do not wait for it.
fn prepare_segments(
    preparer: &Preparer,
    pacing: &dyn Pacing,
    health: &HealthMonitor,
    metrics: &Metrics,
) {
    let cpu = metrics.thread(Stage::Background);
    while !health.stopping() {
        preparer.set_catching_up(pacing.is_catching_up());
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
