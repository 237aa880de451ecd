//! Startup and shutdown of a cluster member.

use crate::clock::Clock;
use crate::cluster::ClusterState;
use crate::cluster::commit::block_verifier::BlockVerifier;
use crate::cluster::commit::certificate_writer::CertificateWriter;
use crate::cluster::commit::finality::{Event, FinalityThread, Proposal};
use crate::cluster::commit::finality_gossip;
use crate::cluster::commit::finality_gossip::CertificateFetcher;
use crate::cluster::commit::signing::{SentinelProposalSigner, SigningThread, ToSign};
use crate::cluster::control::attestation::Appraiser;
use crate::cluster::control::manager::{Manager, ManagerState, ToManager};
use crate::cluster::control::telemetry;
use crate::cluster::handler::{Router, Routes};
use crate::cluster::state::{LocalInfo, peers, reachable};
use crate::config::Config;
use crate::node::{NodeBuilder, RetainedState, RunningNode, StartError, Thread, join, spawn};
use crate::persist::data;
use crate::persist::recovery::{self, WriteLogs};
use crate::pipeline::in_flight::InFlightLimiter;
use crate::pipeline::publish::{Publisher, WriteBehind};
use crate::pipeline::sealer::{CertifyMode, NextStage};
use crossbeam_channel::{Sender, unbounded};
use kanjo_api::cluster::NodeRole;
use kanjo_consensus::entry::{self, Content, EntryHead};
use kanjo_consensus::log::LogParts;
use kanjo_consensus::raft::{RaftConfig, RaftNode, RaftParts};
use kanjo_consensus::traits::{CommittedEntry, ProposalCheck, ProposalError, Sink};
use kanjo_proof::merkle::Frontier;
use kanjo_replica::finality::{Finality, InitialState};
use kanjo_sentinel::client::Signer;
use kanjo_store::disk::Disk;
use kanjo_transport::bus::{BoxFuture, Bus};
use kanjo_transport::keys::TransportKey;
use kanjo_transport::mesh::{Limits as MeshLimits, Mesh, MeshConfig};
use kanjo_types::membership::{Member, Membership};
use kanjo_types::signature::verify;
use kanjo_types::{ChainId, Genesis, Hash, PublicKey};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft_rt_tokio::TokioRuntime;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, mpsc, oneshot};

/// Memory budget for committed entries that await execution, in KiB. Without it, a replica in
/// catch-up would hold hundreds of megabytes of entries, and as much again in decoded transactions.
const COMMITTED_BUDGET_KIB: u32 = 48 << 10;
/// Minimum cost of an entry, which limits their number to 256.
const ENTRY_COST_MIN_KIB: u32 = COMMITTED_BUDGET_KIB / 256;

/// Returns an entry's share of the budget. An oversized entry takes all of it.
fn cost_kib(entry: &CommittedEntry) -> u32 {
    let bytes = match &entry.content {
        Content::Block(content) => content.len(),
        _ => 0,
    };
    u32::try_from(bytes >> 10).unwrap_or(u32::MAX).clamp(ENTRY_COST_MIN_KIB, COMMITTED_BUDGET_KIB)
}

/// The settings of a cluster member, in addition to its [`Config`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberOptions {
    /// The address on which to accept peer connections. Defaults to the address in this member's
    /// certificate.
    pub peer_listen: Option<SocketAddr>,
    /// Time after which an unreachable voter is ejected, provided that this shrinks the quorum.
    pub eject_after: Duration,
    /// Raft timing parameters.
    pub raft: RaftConfig,
    /// The roles that this node accepts; all if `None`.
    pub roles: Option<Vec<NodeRole>>,
    /// Whether to transfer leadership to a voter that has had more than twice this node's capacity
    /// for a while.
    pub prefer_capacity: bool,
    /// The newest membership known from another source. It lets a new node find itself and its
    /// peers before it has executed the blocks that admitted it.
    pub membership: Option<Arc<Membership>>,
    /// Address overrides by member name, for peers reached through a tunnel or NAT.
    pub peer_via: BTreeMap<String, String>,
}

impl Default for MemberOptions {
    fn default() -> Self {
        let eject_after = Duration::from_secs(5);
        Self {
            peer_listen: None,
            eject_after,
            raft: RaftConfig::default(),
            roles: None,
            prefer_capacity: false,
            membership: None,
            peer_via: BTreeMap::new(),
        }
    }
}

/// The parts of a member that run alongside the pipeline.
pub(crate) struct MemberThreads {
    raft: RaftNode<TokioRuntime>,
    raft_runtime: Runtime,
    transport_runtime: Runtime,
    mesh: Arc<Mesh>,
    router: Arc<Router>,
    finality: Sender<Event>,
    limiter: Arc<InFlightLimiter>,
    manager: mpsc::UnboundedSender<ToManager>,
    signer: Sender<ToSign>,
}

impl MemberThreads {
    /// Leaves the quorum, if the other members can continue without this node.
    pub(crate) fn leave(&self) -> Result<(), String> {
        let (reply, retained) = oneshot::channel();
        if self.manager.send(ToManager::Leave(reply)).is_err() {
            return Err("the cluster manager has stopped".to_owned());
        }
        retained.blocking_recv().map_err(|_| "the cluster manager has stopped".to_owned())?
    }

    /// Abandons the in-flight blocks: they will not become final in this run.
    pub(crate) fn abort(&self) {
        self.limiter.close();
        let _ = self.finality.send(Event::Stop);
    }

    /// Joins the sequencer and the sealer, lets finality drain, then stops Raft and the transport.
    /// The remaining stages end with them.
    pub(crate) fn stop(self, stages: &mut Vec<Thread>) {
        let is_producer = |(name, _): &Thread| matches!(*name, "sequencer" | "sealer");
        let producers: Vec<Thread> = stages.extract_if(.., |stage| is_producer(stage)).collect();
        let joined = join(producers);
        let _ = self.finality.send(Event::Finish);
        let is_finality = |(name, _): &Thread| *name == "finality";
        let finality: Vec<Thread> = stages.extract_if(.., |stage| is_finality(stage)).collect();
        if let Err(error) = joined.and(join(finality)) {
            tracing::error!(%error, "a pipeline stage failed");
        }
        self.raft_runtime.block_on(self.raft.stop());
        self.mesh.close();
        self.router.close();
        let _ = self.signer.send(ToSign::Stop);
        self.transport_runtime.shutdown_timeout(Duration::from_secs(1));
        self.raft_runtime.shutdown_timeout(Duration::from_secs(1));
    }
}

/// Delivers committed entries to the finality thread, with backpressure from execution.
struct FinalitySink {
    events: Sender<Event>,
    budget: Arc<Semaphore>,
}

impl Sink for FinalitySink {
    fn committed(&self, entry: CommittedEntry) -> BoxFuture<'static, ()> {
        let (events, budget) = (self.events.clone(), self.budget.clone());
        Box::pin(async move {
            // The semaphore is never closed.
            if let Ok(permit) = budget.acquire_many_owned(cost_kib(&entry)).await {
                let _ = events.send(Event::Committed(Box::new(entry), permit));
            }
        })
    }
}

/// Accepts only proposals signed by a known member's sentinel. A height's epoch is unknown until it
/// is executed, so this check does not restrict which member leads; Raft's own rules do.
struct SentinelSignatureCheck {
    chain: ChainId,
    /// Weak to avoid a reference cycle: the cluster state owns Raft, which owns this check.
    cluster: Weak<ClusterState>,
}

impl ProposalCheck for SentinelSignatureCheck {
    fn check(&self, _from: u16, entry: &EntryHead) -> Result<(), ProposalError> {
        if entry.index == 0 {
            return Ok(());
        }
        let known = self.cluster.upgrade().ok_or(ProposalError::Stopping)?.effective_membership();
        let member =
            known.member(entry.proposer).ok_or(ProposalError::UnknownProposer(entry.proposer))?;
        let key = PublicKey::Ed25519(member.certificate.vote_key);
        if verify(&key, &entry.proposal(self.chain), &entry.signature) {
            return Ok(());
        }
        Err(ProposalError::BadSignature { index: entry.index, proposer: entry.proposer })
    }
}

fn find<'a>(membership: &'a Membership, vote_key: &[u8; 32]) -> Option<(u16, &'a Member)> {
    membership.numbered().find(|(_, member)| member.certificate.vote_key == *vote_key)
}

fn runtime(name: &'static str, threads: usize) -> Result<Runtime, StartError> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name(name)
        .enable_all()
        .build()
        .map_err(StartError::Thread)
}

/// Starts the member whose data is in `config.data`.
///
/// After a rollback, `void` lists the blocks whose local execution differed from the leader's, and
/// `retained` supplies the state so that it need not be read from disk.
///
/// # Errors
/// Returns [`StartError`]; nothing is left running.
#[allow(clippy::too_many_lines)] // One wiring sequence; splitting it would hide the order.
pub(crate) fn start_member(
    config: Config,
    options: &MemberOptions,
    mut signer: Box<dyn Signer>,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    void: BTreeSet<(u64, Hash)>,
    retained: &mut Option<RetainedState>,
) -> Result<RunningNode, StartError> {
    let dir = config.data.clone();
    let kept = retained.as_mut().and_then(|retained| retained.listener.take());
    let listener = kept.map_or_else(|| crate::node::bind(config.listen), Ok)?;
    let unpersisted = Arc::new(RwLock::default());
    let vote_key = signer.vote_key();
    let is_witness = |genesis: &Genesis| {
        let provided = options.membership.clone();
        let provided = provided.unwrap_or_else(|| Arc::new(Membership::from_genesis(genesis)));
        find(&provided, &vote_key).is_some_and(|(_, me)| !me.executes())
    };
    let unpersisted_ = Arc::clone(&unpersisted);
    let mut opened =
        recovery::open_member(&config, disk.clone(), unpersisted_, is_witness, retained)?;
    let chain = opened.genesis.chain_id();
    let membership = opened.membership.clone();
    // Used for connections and proposal signatures only; the ledger alone decides which votes
    // count.
    let newest = match &options.membership {
        Some(provided) if provided.epoch > membership.epoch => provided.clone(),
        _ => membership.clone(),
    };
    let me = find(&newest, &vote_key)
        .map(|(number, _)| number)
        .ok_or(StartError::NoMember(hex::encode(vote_key)))?;
    let transport_key = TransportKey::read(&data::transport_key_path(&dir))
        .map_err(|error| StartError::Member(error.to_string()))?;
    let raft_runtime = runtime("kanjo-engine", 1)?;
    let transport_runtime = runtime("kanjo-transport", 2)?;
    let router = Arc::new(Router::default());
    let own = newest.member(me).map(|member| member.certificate.address.clone());
    let listen = match options.peer_listen {
        Some(listen) => listen.to_string(),
        None => own.unwrap_or_default(),
    };
    let mesh_config = MeshConfig {
        chain: chain.0.0,
        me,
        key: transport_key,
        listen,
        peers: peers(&newest, me, &[], Some(&options.peer_via)),
        limits: MeshLimits::default(),
    };
    let mesh = transport_runtime
        .block_on(Mesh::start(mesh_config, router.clone()))
        .map_err(|error| StartError::Member(format!("transport: {error}")))?;
    let bus: Arc<dyn Bus> = mesh.clone();
    let (notice_sender, notices) = mpsc::unbounded_channel();
    let cluster = ClusterState::new(me, newest, unpersisted.clone(), bus.clone(), notice_sender);
    let cluster = Arc::new(cluster);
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

    let Some(WriteLogs::Member { log, certificates }) = opened.kind.take() else {
        return Err(StartError::Member(
            "the data directory was opened as a single-node ledger".to_owned(),
        ));
    };
    let limiter = Arc::new(InFlightLimiter::default());
    let genesis_voters = u16::try_from(opened.genesis.voters.len()).unwrap_or(u16::MAX);
    let last = opened.last.clone();
    let is_certified = !last.certificate.votes.is_empty();
    let mut frontier = Frontier::default();
    let earlier = opened.blocks.header_hashes(0..last.header.height);
    earlier.map_err(recovery::OpenLedgerError::from)?.into_iter().for_each(|hash| {
        frontier.push(Hash(hash));
    });
    frontier.push(last.header.hash());

    let mut builder = NodeBuilder::new(
        config,
        clock,
        opened,
        Some(cluster.clone()),
        CertifyMode::Cluster { me, limiter: limiter.clone() },
    )?;
    let shared = builder.shared.clone();
    builder.prepare_segments_of(log.preparer())?;
    builder.archive_old_segments_of(log.preparer());
    builder.prepare_segments_of(certificates.preparer())?;

    let (events, finality_events) = unbounded();
    let (to_verifier, heights) = unbounded();
    let (to_signer, to_sign) = unbounded::<ToSign>();
    let (proposals, to_propose) = mpsc::unbounded_channel();
    let (to_certificate_writer, kept) = unbounded();
    let sequencer = builder.sequencer();
    let signing = SigningThread {
        shared: shared.clone(),
        cluster: cluster.clone(),
        requests: to_sign,
        finality: events.clone(),
        signer,
    };
    let verifier = BlockVerifier { shared: shared.clone(), heights, sequencer: sequencer.clone() };
    let (index, checkpoints) = builder.start_write_behind()?;
    cluster.persisted_to.store(certificates.next_height(), Ordering::Release);
    let certificate_writer = CertificateWriter {
        shared: shared.clone(),
        log: certificates,
        jobs: kept,
        unpersisted,
        finality: events.clone(),
        index,
        checkpoints,
    };
    let released = is_certified.then(|| last.clone());
    let next_height = released.as_ref().map_or(0, |signed| signed.header.height + 1);
    let applied = next_height.checked_sub(1);
    let initial_state = InitialState {
        me,
        is_witness: cluster.is_witness,
        binary_hash: cluster.binary_hash(),
        last,
        history: frontier,
        membership,
        void,
    };
    let finality = FinalityThread {
        shared: shared.clone(),
        cluster: cluster.clone(),
        events: finality_events,
        sequencer: sequencer.clone(),
        verifier: to_verifier,
        signer: to_signer.clone(),
        proposals,
        publisher: Publisher {
            shared: shared.clone(),
            write_behind: WriteBehind::AfterCertificates(to_certificate_writer),
        },
        limiter: limiter.clone(),
        machine: Finality::new(initial_state),
        newest: released,
        started_at: Instant::now(),
        finish_by: None,
    };
    // The sealer's output goes to finality as events.
    builder.start_sealer(NextStage::Finality(events.clone()))?;
    builder.stages.push(spawn("signing", &shared, move || signing.run())?);
    builder.stages.push(spawn("replay", &shared, move || verifier.run())?);
    builder.stages.push(spawn("certificates", &shared, move || certificate_writer.run())?);
    builder.stages.push(spawn("finality", &shared, move || finality.run())?);

    let raft_dir = data::raft_path(&dir);
    kanjo_store::disk::create_dir_durably(&*disk, &raft_dir)
        .map_err(|error| StartError::Member(format!("{}: {error}", raft_dir.display())))?;
    let parts = RaftParts {
        id: me,
        genesis_voters,
        applied,
        log: LogParts { log, dir: raft_dir, disk },
        bus,
        signer: Arc::new(SentinelProposalSigner {
            requests: to_signer.clone(),
            shared: Arc::downgrade(&shared),
            cluster: Arc::downgrade(&cluster),
        }),
        check: Arc::new(SentinelSignatureCheck { chain, cluster: Arc::downgrade(&cluster) }),
        sink: Arc::new(FinalitySink {
            events: events.clone(),
            budget: Arc::new(Semaphore::new(COMMITTED_BUDGET_KIB as usize)),
        }),
    };
    let raft_config = options.raft.clone();
    let raft_config = if cluster.is_witness { raft_config.for_witness() } else { raft_config };
    let raft = raft_runtime
        .block_on(RaftNode::<TokioRuntime>::start(raft_config, parts))
        .map_err(|error| StartError::Member(error.to_string()))?;
    let (to_manager, inbox) = mpsc::unbounded_channel();
    router.open(Routes::new(
        &shared,
        cluster.clone(),
        raft.clone(),
        events.clone(),
        to_manager.clone(),
        to_signer.clone(),
    ));
    raft_runtime.spawn(propose(raft.clone(), cluster.clone(), to_propose, events.clone()));
    raft_runtime.spawn(watch_role(raft.clone(), cluster.clone(), events.clone()));
    cluster.set_raft(raft.clone());
    cluster.set_manager(to_manager.clone());
    let links = mesh.clone();
    let reachable: Arc<dyn Fn() -> BTreeSet<u16> + Send + Sync> =
        Arc::new(move || reachable(&links));
    let appraiser = Appraiser { chain, cluster: cluster.clone(), reachable: reachable.clone() };
    transport_runtime.spawn(appraiser.run());
    transport_runtime.spawn(finality_gossip::announce(shared.clone(), cluster.clone()));
    let (log, progress) = (shared.log.clone(), raft.clone());
    let certificates = CertificateFetcher {
        cluster: cluster.clone(),
        next_height: Arc::new(move || log.next_height()),
        committed: Arc::new(move || progress.status().committed),
        finality: events.clone(),
    };
    transport_runtime.spawn(certificates.run());
    let manager = Manager {
        shared: shared.clone(),
        cluster,
        raft: raft.clone(),
        finality: events.clone(),
        sequencer,
        signer: to_signer.clone(),
        inbox,
        notices,
        reachable,
        eject_after: options.eject_after,
        prefer_capacity: options.prefer_capacity,
        state: ManagerState::default(),
    };
    transport_runtime.spawn(manager.run());
    let threads = MemberThreads {
        raft,
        raft_runtime,
        transport_runtime,
        mesh,
        router,
        finality: events,
        limiter,
        manager: to_manager,
        signer: to_signer,
    };
    builder.finish(listener, Some(threads))
}

/// Proposes blocks to Raft in order, in the term in which this node leads.
async fn propose(
    raft: RaftNode<TokioRuntime>,
    cluster: Arc<ClusterState>,
    mut proposals: mpsc::UnboundedReceiver<Proposal>,
    finality: Sender<Event>,
) {
    while let Some(proposal) = proposals.recv().await {
        let Proposal { height, header, bytes } = proposal;
        let term = cluster.leading_term.load(Ordering::Acquire);
        let proposed = raft.propose(term, height, entry::Proposal { header, bytes }).await;
        if let Err(error) = proposed {
            tracing::warn!(height, %error, "failed to propose a block");
            let _ = finality.send(Event::Role { term: None });
        }
    }
}

/// Keeps [`ClusterState::leading_term`] and [`ClusterState::committed`] up to date, and notifies
/// the finality thread of leadership changes.
async fn watch_role(
    raft: RaftNode<TokioRuntime>,
    cluster: Arc<ClusterState>,
    finality: Sender<Event>,
) {
    let (mut state, mut signing_blocked) = (raft.subscribe(), cluster.watch_signing());
    loop {
        // A leader that cannot get its proposals signed counts as no longer leading.
        let is_blocked = *signing_blocked.borrow_and_update();
        let (leads, term) = {
            let state = state.borrow_and_update();
            cluster.committed.store(state.committed.unwrap_or(0), Ordering::Relaxed);
            (state.role == kanjo_consensus::raft::Role::Leader && !is_blocked, state.term)
        };
        let leading = if leads { term } else { 0 };
        let before = cluster.leading_term.swap(leading, Ordering::AcqRel);
        if before != leading {
            tracing::info!(term, leads, "leadership");
            if before != 0 {
                let _ = finality.send(Event::Role { term: None });
            }
            if leads {
                let _ = finality.send(Event::Role { term: Some(term) });
            }
        }
        let is_over = tokio::select! {
            changed = state.changed() => changed.is_err(),
            changed = signing_blocked.changed() => changed.is_err(),
        };
        if is_over {
            return;
        }
    }
}
