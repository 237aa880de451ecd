//! Startup and shutdown of a cluster member: transport, commit path, Raft and control plane, in
//! that order.

use crate::node::builder::NodeBuilder;
use crate::node::snapshots::SnapshotStartup;
use crate::node::threads::{Group, Threads};
use crate::node::{Carryover, RunningNode, StartError, bind};
use crossbeam_channel::{Receiver, Sender, unbounded};
use kanjo_broker::{BrokerBus, BrokerHandler};
use kanjo_consensus::log::LogParts;
use kanjo_consensus::raft::{RaftNode, RaftParts};
use kanjo_integrity::client::Signer;
use kanjo_node_data::clock::Clock;
use kanjo_node_data::config::Config;
use kanjo_node_data::persist::blocks::UnpersistedCertificates;
use kanjo_node_data::persist::data;
use kanjo_node_data::persist::open::{self, MemberWriteLogs, OpenedLedger};
use kanjo_node_data::persist::watermark::WatermarkFile;
use kanjo_node_engine::cluster::commit::block_verifier::BlockVerifier;
use kanjo_node_engine::cluster::commit::certificate_writer::CertificateWriter;
use kanjo_node_engine::cluster::commit::finality::{Event, FinalityThread, Proposal};
use kanjo_node_engine::cluster::commit::finality_gossip::{self, CertificateFetcher};
use kanjo_node_engine::cluster::commit::signing::{SigningThread, ToSign};
use kanjo_node_engine::cluster::control::attestation::Appraiser;
use kanjo_node_engine::cluster::control::capacity;
use kanjo_node_engine::cluster::control::host::NodeHost;
use kanjo_node_engine::cluster::control::recovery::RecoveryFiles;
use kanjo_node_engine::cluster::control::telemetry::{self, LocalResources};
use kanjo_node_engine::cluster::credentials::CredentialSync;
use kanjo_node_engine::cluster::fork::{self, ForkDetector};
use kanjo_node_engine::cluster::handler::{Router, Routes};
use kanjo_node_engine::cluster::monitor::Monitor;
use kanjo_node_engine::cluster::raft::{FinalitySink, propose};
use kanjo_node_engine::cluster::state::{LocalInfo, peers, reachable};
use kanjo_node_engine::cluster::{ClusterState, LeaveError, MemberOptions};
use kanjo_node_engine::pipeline::in_flight::InFlightLimiter;
use kanjo_node_engine::pipeline::publish::{WriteBehind, WriteBehindQueues};
use kanjo_node_engine::pipeline::sealer::CertifyMode;
use kanjo_replica::control::Timeouts;
use kanjo_replica::control::leadership::{SentinelSignatureCheck, watch_role};
use kanjo_replica::control::manager::{Manager, ToManager};
use kanjo_replica::control::recovery::RecoveryTask;
use kanjo_replica::control::signing::SentinelProposalSigner;
use kanjo_replica::control::watchdog::WatchdogTask;
use kanjo_replica::departure::Departure;
use kanjo_replica::finality::{Finality, InitialState};
use kanjo_replica::pipeline::verifier::Verifier;
use kanjo_replica::recovery::{Identity, SentinelMarks};
use kanjo_store::disk::{Disk, create_dir_durably};
use kanjo_store::log::BlockLog;
use kanjo_transport::Bus;
use kanjo_transport::keys::TransportKey;
use kanjo_transport::mesh::{Limits as MeshLimits, Mesh, MeshConfig};
use kanjo_types::governors::Governors;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::{Member, Membership};
use kanjo_types::{Genesis, Hash};
use openraft_rt_tokio::TokioRuntime;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;

/// The connections to the other members.
struct Transport {
    runtime: Runtime,
    mesh: Arc<Mesh>,
    router: Arc<Router>,
}

/// The inputs of the commit path.
struct CommitPath {
    finality: Sender<Event>,
    signer: Sender<ToSign>,
    limiter: Arc<InFlightLimiter>,
}

/// The parts of a member that run alongside the pipeline.
pub(super) struct MemberThreads {
    raft: RaftNode<TokioRuntime>,
    raft_runtime: Runtime,
    transport: Transport,
    commit: CommitPath,
    host: Arc<NodeHost>,
    pub credentials: Arc<CredentialSync>,
    recovery: Option<tokio::task::JoinHandle<()>>,
}

/// Starts the member whose data is in `config.data`. After a rollback, `void` lists the blocks
/// whose local execution differed from the leader's.
///
/// # Errors
/// Returns [`StartError`]; nothing is left running.
pub(crate) fn start_member(
    config: Config,
    options: &MemberOptions,
    mut signer: Box<dyn Signer>,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    void: BTreeSet<(u64, Hash)>,
    mut carryover: Carryover,
) -> Result<RunningNode, StartError> {
    let evidence = fork::evidence_path(&config.data);
    if evidence.exists() {
        return Err(StartError::Forked(evidence));
    }
    let marks = SentinelMarks::from(signer.status().map_err(StartError::Sentinel)?);
    let listener = carryover.listener.take().map_or_else(|| bind(&config), Ok)?;
    let snapshots = SnapshotStartup::open(&config, &disk, &mut carryover)?;
    let unpersisted = UnpersistedCertificates::default();
    let vote_key = signer.vote_key();
    let is_witness = |genesis: &Genesis| {
        let provided = options.membership.clone();
        let provided = provided.unwrap_or_else(|| Arc::new(Membership::from_genesis(genesis)));
        find(&provided, &vote_key).is_some_and(|(_, me)| !me.executes())
    };
    let (opened, logs) = open::open_member(
        &config,
        disk.clone(),
        unpersisted.clone(),
        is_witness,
        carryover.state,
        snapshots.newest.as_ref(),
    )?;
    let gate = super::open_gate(&config, &listener)?;
    let watermark = WatermarkFile::open(&config.data).map_err(StartError::Watermark)?;
    let (manager, inbox) = mpsc::unbounded_channel();
    let (transport, cluster) =
        start_transport(&config, options, &mut *signer, &opened, unpersisted, manager)?;

    let (finality, events) = unbounded();
    let (to_signer, requests) = unbounded();
    let commit = CommitPath { finality, signer: to_signer, limiter: limiter_for(&cluster) };
    let initial = initial_state(&opened, &cluster, void);
    let applied =
        (!initial.last.certificate.votes.is_empty()).then_some(initial.last.header.height);
    let certify_mode = CertifyMode::Cluster { me: cluster.me, limiter: commit.limiter.clone() };
    let to_finality = commit.finality.clone();
    let next = Box::new(move |batch| to_finality.send(Event::Sealed(Box::new(batch))).is_ok());
    let mut builder =
        NodeBuilder::new(config, clock, opened, Some(cluster.clone()), certify_mode, next)?;
    let files = snapshots.files.clone();
    snapshots.start(&mut builder, &cluster, &logs, transport.runtime.handle())?;
    let MemberWriteLogs { log, certificates, .. } = logs;
    let queues = builder.start_write_behind(&log, files)?;
    let write_behind =
        commit.start_certificate_writer(&mut builder, &cluster, certificates, &log, queues)?;
    commit.start_signing(&mut builder, &cluster, signer, requests, &log)?;
    let proposals = commit.start_finality(&mut builder, &cluster, initial, events, write_behind)?;

    let dir = data::raft_path(&builder.config.data);
    create_dir_durably(&*disk, &dir)
        .map_err(|source| StartError::RaftDirectory { path: dir.clone(), source })?;
    let host = commit.host(&builder, &cluster);
    let parts = commit.raft_parts(&builder, &host, applied, LogParts { log, dir, disk });
    let raft_config = options.raft.clone();
    let raft_config = if cluster.is_witness { raft_config.for_witness() } else { raft_config };
    let raft_runtime = runtime("kanjo-raft", 1)?;
    let raft = RaftNode::<TokioRuntime>::start_on(&raft_runtime, raft_config, parts)
        .map_err(StartError::Raft)?;

    let credentials = Arc::new(CredentialSync::new(gate.clone(), cluster.clone()));
    let mut member =
        MemberThreads { raft, raft_runtime, transport, commit, host, credentials, recovery: None };
    member.start_recovery(&builder, &cluster, watermark, vote_key, marks)?;
    member.connect_raft(&builder, &cluster, proposals);
    member.start_monitor(&builder, cluster.clone());
    member.start_control_plane(&builder, cluster, options, inbox);
    builder.finish(listener, gate, Some(member))
}

fn find<'a>(membership: &'a Membership, vote_key: &[u8; 32]) -> Option<(u16, &'a Member)> {
    membership.numbered().find(|(_, member)| member.certificate.vote_key == *vote_key)
}

pub(super) fn runtime(name: &'static str, threads: usize) -> Result<Runtime, StartError> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name(name)
        .enable_all()
        .build()
        .map_err(StartError::Thread)
}

/// Returns a limiter that follows the delay of the member's links.
fn limiter_for(cluster: &Arc<ClusterState>) -> Arc<InFlightLimiter> {
    let cluster = cluster.clone();
    Arc::new(InFlightLimiter::new(move || cluster.in_flight_limit()))
}

/// Finds this node in the newest known membership, which it returns too.
pub(super) fn mesh_config(
    config: &Config,
    options: &MemberOptions,
    genesis: &Genesis,
    loaded: &Arc<Membership>,
    vote_key: [u8; 32],
) -> Result<(MeshConfig, Arc<Membership>), StartError> {
    // Used for connections and proposal signatures only; the ledger alone decides which votes
    // count.
    let newest = match &options.membership {
        Some(provided) if provided.epoch > loaded.epoch => provided.clone(),
        _ => loaded.clone(),
    };
    let (me, own) =
        find(&newest, &vote_key).ok_or_else(|| StartError::NoMember(hex::encode(vote_key)))?;
    let known: Vec<String> = newest.members.iter().map(|it| it.certificate.name.clone()).collect();
    if let Some(name) = options.peer_via.keys().find(|name| !known.contains(name)) {
        return Err(StartError::UnknownPeer { name: name.clone(), known });
    }
    let key = TransportKey::read(&data::transport_key_path(&config.data));
    let mesh_config = MeshConfig {
        chain: genesis.chain_id().0.0,
        me,
        key: key.map_err(StartError::TransportKey)?,
        listen: match options.peer_listen {
            Some(listen) => listen.to_string(),
            None => own.certificate.address.clone(),
        },
        peers: peers(&newest, me, &[], Some(&options.peer_via)),
        limits: MeshLimits::default(),
    };
    Ok((mesh_config, newest))
}

/// Connects this node to the other members.
fn start_transport(
    config: &Config,
    options: &MemberOptions,
    signer: &mut dyn Signer,
    opened: &OpenedLedger,
    unpersisted: UnpersistedCertificates,
    manager: mpsc::UnboundedSender<ToManager>,
) -> Result<(Transport, Arc<ClusterState>), StartError> {
    let (mesh_config, newest) =
        mesh_config(config, options, &opened.genesis, &opened.membership, signer.vote_key())?;
    let me = mesh_config.me;
    // It encrypts every block once for each peer.
    let threads = (kanjo_node_data::parallel::cores() / 4).max(2);
    let runtime = runtime("kanjo-transport", threads)?;
    let router = Arc::new(Router::default());
    let (mesh, bus) = runtime.block_on(start_bus(config, mesh_config, router.clone()))?;
    let cluster = Arc::new(ClusterState::new(me, newest, unpersisted, bus, manager));
    cluster.set_transport(mesh.clone());
    cluster.set_local(LocalInfo {
        binary_hash: signer.measurement(),
        attestor: signer.status().ok().map(|status| status.attestor.name()),
        role_mask: options.roles.as_ref().map(|roles| telemetry::mask(roles)),
        peer_via: options.peer_via.clone(),
    });
    if let Some(provided) = &options.membership {
        cluster.learn(provided.clone());
    }
    Ok((Transport { runtime, mesh, router }, cluster))
}

/// Starts the direct connections and, if it is configured, the route through the broker.
async fn start_bus(
    config: &Config,
    mesh: MeshConfig,
    router: Arc<Router>,
) -> Result<(Arc<Mesh>, Arc<dyn Bus>), StartError> {
    let Some(config) = config.broker.as_ref().filter(|it| it.votes) else {
        let mesh = Mesh::start(mesh, router).await.map_err(StartError::Transport)?;
        return Ok((mesh.clone(), mesh));
    };
    let me = mesh.me;
    let handler = BrokerHandler::new(router);
    let mesh = Mesh::start(mesh, handler.clone()).await.map_err(StartError::Transport)?;
    let bus = Arc::new(BrokerBus::new(me, mesh.clone(), handler, config.broker.clone()));
    tokio::spawn(bus.clone().run());
    Ok((mesh, bus))
}

/// Returns the state in which the finality state machine resumes.
fn initial_state(
    opened: &OpenedLedger,
    cluster: &ClusterState,
    void: BTreeSet<(u64, Hash)>,
) -> InitialState {
    InitialState {
        me: cluster.me,
        is_witness: cluster.is_witness,
        binary_hash: cluster.binary_hash(),
        last: opened.last.clone(),
        history: opened.history.edge().clone(),
        membership: opened.membership.clone(),
        governors: Governors::of(&opened.genesis),
        void,
    }
}

impl CommitPath {
    /// Starts the certificate writer, and returns the route through it to `queues`.
    fn start_certificate_writer(
        &self,
        builder: &mut NodeBuilder,
        cluster: &Arc<ClusterState>,
        log: BlockLog,
        entries: &BlockLog,
        queues: WriteBehindQueues,
    ) -> Result<WriteBehind, StartError> {
        builder.prepare_segments_of(log.preparer())?;
        cluster.persisted_to.store(log.next_height(), Ordering::Release);
        let (sender, jobs) = unbounded();
        let writer = CertificateWriter {
            cluster: cluster.clone(),
            health: builder.health.clone(),
            metrics: builder.metrics.clone(),
            log,
            entries: entries.reader(),
            jobs,
            finality: self.finality.clone(),
            write_behind: queues,
        };
        builder.threads.spawn(Group::Stage, "certificates", move || writer.run())?;
        Ok(WriteBehind::AfterCertificates(sender))
    }

    fn start_signing(
        &self,
        builder: &mut NodeBuilder,
        cluster: &Arc<ClusterState>,
        signer: Box<dyn Signer>,
        requests: Receiver<ToSign>,
        log: &BlockLog,
    ) -> Result<(), StartError> {
        let signing = SigningThread {
            log: log.reader(),
            health: builder.health.clone(),
            metrics: builder.metrics.clone(),
            cluster: cluster.clone(),
            requests,
            finality: self.finality.clone(),
            signer,
        };
        builder.threads.spawn(Group::Stage, "signing", move || signing.run())
    }

    /// Starts the block verifier and the finality thread, and returns the blocks to propose.
    fn start_finality(
        &self,
        builder: &mut NodeBuilder,
        cluster: &Arc<ClusterState>,
        initial: InitialState,
        events: Receiver<Event>,
        write_behind: WriteBehind,
    ) -> Result<mpsc::UnboundedReceiver<Proposal>, StartError> {
        let (to_verifier, heights) = unbounded();
        let verifier = BlockVerifier {
            verifier: Verifier {
                chain: builder.reader.chain(),
                ledger: builder.reader.ledger.clone(),
                threads: builder.config.verify_threads(),
            },
            pacing: builder.pacing.clone(),
            health: builder.health.clone(),
            metrics: builder.metrics.clone(),
            heights,
            sequencer: builder.pipeline.sequencer.clone(),
        };
        builder.threads.spawn(Group::Stage, "verifier", move || verifier.run())?;
        let (proposals, to_propose) = mpsc::unbounded_channel();
        let finality = FinalityThread {
            health: builder.health.clone(),
            metrics: builder.metrics.clone(),
            data: builder.config.data.clone(),
            pending_headers: builder.pending_headers.clone(),
            cluster: cluster.clone(),
            events,
            sequencer: builder.pipeline.sequencer.clone(),
            verifier: to_verifier,
            signer: self.signer.clone(),
            proposals,
            publisher: builder.publisher(write_behind),
            limiter: self.limiter.clone(),
            newest: Some(initial.last.clone()).filter(|last| !last.certificate.votes.is_empty()),
            machine: Finality::new(initial),
            started_at: Instant::now(),
            finish_by: None,
        };
        builder.threads.spawn(Group::Finality, "finality", move || finality.run())?;
        Ok(to_propose)
    }

    /// Returns what the control plane acts on.
    fn host(&self, builder: &NodeBuilder, cluster: &Arc<ClusterState>) -> Arc<NodeHost> {
        Arc::new(NodeHost {
            cluster: cluster.clone(),
            store: builder.reader.store.clone(),
            clock: builder.reader.clock.clone(),
            health: builder.health.clone(),
            finality: self.finality.clone(),
            sequencer: builder.pipeline.sequencer.clone(),
            signer: self.signer.clone(),
        })
    }

    /// Returns Raft's dependencies. `applied` is the last certified height. Raft is owned by the
    /// cluster state, so they hold the host weakly.
    fn raft_parts(
        &self,
        builder: &NodeBuilder,
        host: &Arc<NodeHost>,
        applied: Option<u64>,
        log: LogParts,
    ) -> RaftParts {
        let cluster = &host.cluster;
        RaftParts {
            id: cluster.me,
            genesis_voters: narrow(
                builder.reader.genesis.voters.len(),
                "a genesis has at most 1,024 voters",
            ),
            applied,
            log,
            bus: cluster.bus.clone(),
            signer: Arc::new(SentinelProposalSigner(Arc::downgrade(host))),
            check: Arc::new(SentinelSignatureCheck(Arc::downgrade(host))),
            sink: Arc::new(FinalitySink::new(self.finality.clone())),
        }
    }
}

impl MemberThreads {
    /// Routes peer traffic and proposals to Raft, and its leadership changes to finality.
    fn connect_raft(
        &self,
        builder: &NodeBuilder,
        cluster: &Arc<ClusterState>,
        proposals: mpsc::UnboundedReceiver<Proposal>,
    ) {
        let raft = &self.raft;
        let finality = &self.commit.finality;
        builder.reader.store.log.set_raft_log(&raft.log());
        self.transport.router.open(Routes::new(
            &builder.reader,
            cluster.clone(),
            raft.clone(),
            finality.clone(),
            self.commit.signer.clone(),
            self.credentials.clone(),
        ));
        self.raft_runtime.spawn(propose(
            raft.clone(),
            cluster.clone(),
            proposals,
            finality.clone(),
        ));
        self.raft_runtime.spawn(watch_role(self.host.clone(), raft.clone()));
        cluster.set_raft(raft.clone());
    }

    /// Starts the task that decides how far Raft, which is still suspended, takes part, and the one
    /// that brings the credentials up to date.
    fn start_recovery(
        &mut self,
        builder: &NodeBuilder,
        cluster: &Arc<ClusterState>,
        watermark: WatermarkFile,
        vote_key: [u8; 32],
        marks: SentinelMarks,
    ) -> Result<(), StartError> {
        let forks = ForkDetector {
            store: builder.reader.store.clone(),
            cluster: cluster.clone(),
            health: builder.health.clone(),
            genesis: Arc::new(Membership::from_genesis(&builder.reader.genesis)),
            data: builder.config.data.clone(),
        };
        let key = TransportKey::read(&data::transport_key_path(&builder.config.data));
        let key = key.map_err(StartError::TransportKey)?;
        let store = &builder.reader.store;
        let secret = key.derive("kanjo 2026 member API key v1");
        self.transport.runtime.spawn(self.credentials.clone().run(Arc::downgrade(store), secret));
        let secret = Hash(key.derive("kanjo 2026 recovery v1"));
        let identity = Identity { number: cluster.me, vote_key, secret };
        let host = self.host.clone();
        let raft = self.raft.clone();
        let task = RecoveryFiles::new(watermark, builder.reader.timelines.clone(), forks)
            .and_then(|files| RecoveryTask::new(host, raft, files, identity, marks))
            .map_err(StartError::Watermark)?;
        self.recovery = Some(self.transport.runtime.spawn(task.run(Timeouts::default().survey)));
        Ok(())
    }

    /// Starts attestation, finality gossip, telemetry, the watchdog and the manager.
    fn start_control_plane(
        &self,
        builder: &NodeBuilder,
        cluster: Arc<ClusterState>,
        options: &MemberOptions,
        inbox: mpsc::UnboundedReceiver<ToManager>,
    ) {
        let runtime = &self.transport.runtime;
        let store = &builder.reader.store;
        let mesh = self.transport.mesh.clone();
        let chain = builder.reader.chain();
        let reachable: Arc<dyn Fn() -> BTreeSet<u16> + Send + Sync> =
            Arc::new(move || reachable(&mesh));
        let appraiser = Appraiser { chain, cluster: cluster.clone(), reachable };
        runtime.spawn(appraiser.run());
        runtime.spawn(finality_gossip::announce(store.clone(), cluster.clone()));
        let log = store.log.clone();
        let raft = self.raft.clone();
        let fetcher = CertificateFetcher {
            cluster: cluster.clone(),
            next_height: Arc::new(move || log.next_height()),
            committed: Arc::new(move || raft.status().committed),
            finality: self.commit.finality.clone(),
        };
        runtime.spawn(fetcher.run());
        let resources = LocalResources {
            verify_threads: builder.config.verify_threads(),
            data: builder.config.data.clone(),
        };
        runtime.spawn(capacity::run(cluster, store.clone(), resources, options.prefer_capacity));
        let host = &self.host;
        let raft = &self.raft;
        runtime.spawn(host.clone().check_connections());
        let quorum_timeout = options.raft.quorum_timeout();
        runtime
            .spawn(WatchdogTask { host: host.clone(), raft: raft.clone(), quorum_timeout }.run());
        let timeouts = Timeouts { eject_after: options.eject_after, ..Timeouts::default() };
        runtime.spawn(Manager::new(host.clone(), raft.clone(), timeouts).run(inbox));
    }

    /// Starts logging and counting the cluster's events, and timing the appends to the Raft log.
    fn start_monitor(&self, builder: &NodeBuilder, cluster: Arc<ClusterState>) {
        let metrics = builder.metrics.clone();
        self.raft.log().observe_appends(move |bytes, took| metrics.record_append(bytes, took));
        let store = builder.reader.store.clone();
        let metrics = builder.metrics.clone();
        self.transport.runtime.spawn(Monitor { cluster, store, metrics }.run());
    }

    /// Prepares a planned shutdown.
    pub(super) fn leave(&self, departure: Departure) -> Result<(), LeaveError> {
        let left = self.host.cluster.depart(departure);
        left.blocking_recv().map_err(|_| LeaveError::ManagerStopped)?
    }

    /// Bounds the time for which a shutdown waits for blocks that do not become final.
    pub(super) fn drain(&self) {
        self.commit.limiter.drain(Duration::from_secs(5));
    }

    /// Abandons the in-flight blocks: they will not become final in this run.
    pub(super) fn abort(&self) {
        self.commit.limiter.close();
        let _ = self.commit.finality.send(Event::Stop);
    }

    /// Joins the sequencer and the sealer, lets finality drain, then stops Raft and the transport.
    /// The remaining stages end with them.
    pub(super) fn stop(self, threads: &mut Threads) {
        let joined = threads.join(Group::Producer);
        let _ = self.commit.finality.send(Event::Finish);
        if let Err(error) = joined.and(threads.join(Group::Finality)) {
            tracing::error!(%error, "a pipeline stage failed");
        }
        self.host.cluster.is_raft_stopping.store(true, Ordering::Release);
        self.raft_runtime.block_on(self.raft.stop());
        self.transport.mesh.close();
        self.transport.router.close();
        let _ = self.commit.signer.send(ToSign::Stop);
        if let Some(recovery) = self.recovery {
            // It may be writing the watermark. On a slow disk, that write would outlast the runtime
            // and overlap with those of the next start.
            recovery.abort();
            let _ = self.transport.runtime.block_on(recovery);
        }
        self.transport.runtime.shutdown_timeout(Duration::from_secs(1));
        self.raft_runtime.shutdown_timeout(Duration::from_secs(1));
    }
}
