//! The Raft node: wraps openraft behind the interface that Kanjo's node uses.
//!
//! ```text
//!  propose(block) ─────▶ ┌──────────┐ ──▶ Sink::committed(entry), in height order
//!  change_voters, … ───▶ │ RaftNode │ ──▶ subscribe(): role, term, leader, voters, progress
//!  handle(request) ────▶ └──────────┘ ──▶ Bus
//! ```
//! # Guarantees
//! - Committed entries are delivered in height order, without gaps, and never change.
//! - A proposed block lands at its intended height, is dropped, or becomes **void**: a concurrent
//!   membership change can push it to a greater height. Wait until all proposals are committed
//!   before changing voters.
//! - The log holds a prefix of the blocks proposed in a term, in call order. When
//!   [`RaftStatus::term`] or [`RaftStatus::role`] changes, uncommitted proposals may be lost; the
//!   next committed entries show which.
//! - A new leader's first entry is blank and takes a height.

use crate::entry::{ENTRY_BYTES_MAX, ENTRY_HEAD_BYTES, Entry, Proposal};
use crate::log::{Log, LogParts, LogReader, LogTasks, WriteMode};
use crate::network::RpcError;
use crate::network::{Network, Server};
use crate::participation::Participation;
use crate::reconfiguration::{Reconfigurator, TargetConfig, finish_interrupted};
use crate::replication::Reorderer;
use crate::state_machine::StateMachine;
use crate::traits::{ProposalCheck, ProposalSigner, Sink};
use crate::types::{Leader, LeaderVote, Types, entry_id};
use bytes::Bytes;
use futures_util::FutureExt as _;
use kanjo_transport::bus::{BoxFuture, Bus, Topic};
use openraft::alias::{SerdeInstantOf, WatchReceiverOf, WatchSenderOf};
use openraft::async_runtime::watch::{WatchReceiver, WatchSender};
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use openraft::type_config::TypeConfigExt;
use openraft::vote::RaftLeaderId;
use openraft::{AsyncRuntime, Raft, RaftMetrics, ServerState, SnapshotPolicy};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::oneshot;

/// Capacity of Raft's input queue, shared by proposals and incoming RPCs.
const REQUEST_QUEUE_MAX: u64 = 256;

/// Required by openraft, although Raft transfers no state.
const SNAPSHOT_TIMEOUT_MS: u64 = 10_000;

/// Raft settings. Times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftConfig {
    /// Interval between the leader's heartbeats.
    pub heartbeat_ms: u64,
    /// Lower bound of the randomised election timeout. A follower starts an election once the
    /// leader has been silent for `election_max_ms` plus a random time between the two bounds.
    pub election_min_ms: u64,
    /// Upper bound of the election timeout, and the leader lease: a follower votes for no other
    /// node for this long after it last heard from the leader.
    pub election_max_ms: u64,
    /// The time for which an append may make no progress, including the follower's fsync. On a bus
    /// that loses messages, the last append before a pause is resent after this long.
    pub append_timeout_ms: u64,
    /// Maximum entries per AppendEntries request.
    pub entries_per_append: u64,
    /// Whether the log is written by a dedicated thread or by a task.
    pub write_mode: WriteMode,
}

impl Default for RaftConfig {
    fn default() -> Self {
        Self {
            heartbeat_ms: 50,
            // On a busy machine a leader can stall for 250 ms. Deposing a healthy leader costs more
            // than waiting slightly longer for a failed one.
            election_min_ms: 500,
            election_max_ms: 1_000,
            append_timeout_ms: 500,
            entries_per_append: 256,
            write_mode: WriteMode::Thread,
        }
    }
}

impl RaftConfig {
    /// Adapts the settings for a witness, which starts elections last because executors should
    /// lead. `election_max_ms` is unchanged: it is also the lease during which this node withholds
    /// its vote, so raising it would delay every failover that needs that vote.
    #[must_use]
    pub fn for_witness(self) -> Self {
        Self { election_min_ms: self.election_max_ms.saturating_sub(1), ..self }
    }

    /// Returns how long a leader may go without a response from a quorum before it steps down. Its
    /// lease has expired by then, so Raft has stopped accepting proposals.
    #[must_use]
    pub fn quorum_timeout(&self) -> Duration {
        Duration::from_millis(self.election_max_ms.saturating_mul(3) / 2)
    }

    fn to_openraft(&self) -> Result<openraft::Config, openraft::ConfigError> {
        openraft::Config {
            cluster_name: "kanjo".to_owned(),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_min_ms,
            election_timeout_max: self.election_max_ms,
            max_payload_entries: self.entries_per_append,
            max_append_entries: Some(self.entries_per_append),
            // Backpressure: further proposals wait.
            api_channel_size: Some(REQUEST_QUEUE_MAX),
            // The node decides when to purge; see `RaftNode::purge`.
            snapshot_policy: SnapshotPolicy::Never,
            replication_lag_threshold: u64::MAX,
            max_in_snapshot_log_to_keep: u64::MAX,
            install_snapshot_timeout: SNAPSHOT_TIMEOUT_MS,
            // Pre-vote keeps a rejoining node from deposing a healthy leader.
            enable_pre_vote: Some(true),
            // A leader that has lost its quorum stops sending, so the others can elect a new one.
            quorum_loss_probe_interval: Some(self.election_max_ms.saturating_mul(2)),
            backoff: "20ms 40ms 80ms ..1s".to_owned(),
            // The sentinel may have signed a proposal that never reached the disk, so a restarted
            // leader must not resume its old term.
            enable_leader_restore: Some(false),
            // See `set_participation`.
            enable_elect: false,
            // A follower that has lost its disk catches up under the same leader.
            allow_log_reversion: Some(true),
            ..openraft::Config::default()
        }
        .validate()
    }
}

/// A node's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Receives entries but does not vote.
    Learner,
    /// Receives entries and votes.
    Follower,
    /// Is running for election.
    Candidate,
    /// Orders and replicates entries.
    Leader,
    /// Raft has stopped; see [`RaftStatus::stopped`].
    Stopped,
}

/// A snapshot of the Raft node's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// This node's role.
    pub role: Role,
    /// The current term.
    pub term: u64,
    /// The current leader, if known.
    pub leader: Option<u16>,
    /// Height of the last entry in this node's log.
    pub last_log: Option<u64>,
    /// The highest height that this node knows to be committed.
    pub committed: Option<u64>,
    /// The voters: one set, or the old and new sets during joint consensus.
    pub voters: Vec<BTreeSet<u16>>,
    /// Members that receive entries but do not vote.
    pub learners: BTreeSet<u16>,
    /// Leader only: each node's match index, the height up to which its durable log is known to
    /// match the leader's.
    pub progress: BTreeMap<u16, Option<u64>>,
    /// The fatal error that stopped Raft, if any.
    pub stopped: Option<String>,
}

impl RaftStatus {
    /// Returns whether a joint configuration is in effect.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        self.voters.len() > 1
    }
}

/// An error from a Raft operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsensusError {
    /// This node is not the leader. Holds the leader, if known.
    #[error("this node is not the leader; the leader is {0:?}")]
    NotLeader(Option<u16>),
    /// The block does not fit in one log entry.
    #[error("the block has {found} bytes, but a log entry holds at most {max}")]
    TooLarge {
        /// The block's size in bytes.
        found: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// Another membership change is in progress.
    #[error("another change of voters is in progress")]
    InProgress,
    /// Raft rejected the request.
    #[error("refused: {0}")]
    Refused(String),
    /// Raft has stopped.
    #[error("Raft has stopped: {0}")]
    Stopped(String),
}

/// The identity, storage and callbacks that a Raft node is started with.
pub struct RaftParts {
    /// This node's member number.
    pub id: u16,
    /// Number of voters in the genesis: members 0 … n − 1.
    pub genesis_voters: u16,
    /// The height up to which the node has applied entries; the sink receives the later ones.
    /// `None` starts with the genesis entry at height 0.
    pub applied: Option<u64>,
    /// The log storage.
    pub log: LogParts,
    /// The transport to other nodes.
    pub bus: Arc<dyn Bus>,
    /// Signs this node's proposals through its sentinel.
    pub signer: Arc<dyn ProposalSigner>,
    /// Validates the proposals of other nodes.
    pub check: Arc<dyn ProposalCheck>,
    /// The consumer of committed entries.
    pub sink: Arc<dyn Sink>,
}

/// A watch channel receiver for [`RaftStatus`].
pub type StatusReceiver<R> = WatchReceiverOf<Types<R>, RaftStatus>;

/// A cloneable handle to a running Raft node; see the [module](self).
pub struct RaftNode<R: AsyncRuntime> {
    inner: Arc<Inner<R>>,
}

struct Inner<R: AsyncRuntime> {
    id: u16,
    raft: Raft<Types<R>, StateMachine<R>>,
    server: Server<R>,
    changes: Arc<Reconfigurator<R>>,
    reader: LogReader,
    state: StatusReceiver<R>,
    /// See [`RaftNode::allow_campaigns`].
    allows_campaigns: Mutex<bool>,
    /// Resolves once the state machine has been dropped and has released its files.
    machine_dropped: Mutex<Option<oneshot::Receiver<()>>>,
    log_tasks: Mutex<Option<LogTasks<R>>>,
    /// The dedicated Raft thread, if there is one.
    thread: Mutex<Option<JoinHandle<()>>>,
    /// Stops the dedicated Raft thread, if there is one.
    shutdown: Mutex<Option<oneshot::Sender<()>>>,
}

impl<R: AsyncRuntime> Clone for RaftNode<R> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
    }
}

fn start_error(error: impl std::fmt::Display) -> ConsensusError {
    ConsensusError::Stopped(error.to_string())
}

impl<R: AsyncRuntime> RaftNode<R> {
    /// Starts Raft on the current runtime, [suspended](Self::set_participation).
    ///
    /// # Errors
    /// Returns [`ConsensusError::Stopped`] if the log cannot be opened or the configuration is
    /// invalid.
    pub async fn start(config: RaftConfig, parts: RaftParts) -> Result<Self, ConsensusError> {
        let RaftParts { id, genesis_voters, applied, log, bus, signer, check, sink } = parts;
        let genesis = Entry::genesis(genesis_voters);
        let to_openraft = config.to_openraft().map_err(start_error)?;
        let (mut log, history) =
            Log::<R>::open(id, log, Some(&genesis), signer.clone(), config.write_mode)
                .map_err(start_error)?;
        let reader = log.reader();
        let log_tasks = Mutex::new(log.take_tasks());
        let (machine, machine_dropped) =
            StateMachine::new(&reader, history, applied, sink).map_err(start_error)?;
        let machine_dropped = Mutex::new(Some(machine_dropped));
        let append_timeout = Duration::from_millis(config.append_timeout_ms);
        let network = Network {
            id,
            bus,
            log: reader.clone(),
            signer: signer.clone(),
            append_timeout,
            runtime: PhantomData,
        };
        let raft = Raft::new(u64::from(id), Arc::new(to_openraft), network, log, machine);
        let raft = raft.await.map_err(start_error)?;
        let (log, hold_max) = (reader.clone(), append_timeout / 2);
        let participation = Mutex::new(Participation::Suspended);
        let server = Server {
            raft: raft.clone(),
            check,
            signer,
            genesis,
            log,
            throttle_max: hold_max,
            participation,
            reorderer: Reorderer::default(),
        };
        let (sender, state) =
            Types::<R>::watch_channel(status_from_metrics(&raft.metrics().borrow_watched()));
        let changes = Arc::new(Reconfigurator::new(raft.clone()));
        drop(R::spawn(publish_status::<R>(raft.metrics(), sender, Arc::downgrade(&changes))));
        let end = Mutex::new(None);
        let inner = Inner {
            id,
            raft,
            server,
            changes,
            reader,
            state,
            allows_campaigns: Mutex::new(true),
            machine_dropped,
            log_tasks,
            thread: Mutex::new(None),
            shutdown: end,
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Sets how far this node takes part in Raft. A node that leads already stays the leader.
    pub fn set_participation(&self, participation: Participation) {
        *self.inner.server.participation.lock() = participation;
        self.update_campaigning(|_| {});
    }

    /// Durably gives up this node's vote in `term` and all earlier terms, in which it may have
    /// voted before it lost its disk. It can still follow the leader of `term`.
    ///
    /// # Errors
    /// Returns [`ConsensusError::Stopped`] if Raft has stopped.
    pub async fn raise_term(&self, term: u64) -> Result<(), ConsensusError> {
        // Spend the term's vote on a candidate that does not exist. The request claims the newest
        // possible log and a leadership transfer, so neither the log check nor a lease refuses it.
        let vote = LeaderVote::new(term, u64::from(u16::MAX));
        let last_log_id = Some(entry_id(u64::MAX, 0));
        let request = VoteRequest { vote, last_log_id, leadership_transfer: true };
        self.inner.raft.vote(request).await.map(drop).map_err(start_error)
    }

    /// Asks Raft to stop reading the entries below height `below`, which a snapshot of the node
    /// covers. Raft waits for replication that uses them, so repeat the call until
    /// [`LogReader::purged_below`] has reached it.
    ///
    /// # Errors
    /// Returns [`ConsensusError::Stopped`] if Raft has stopped or the log cannot be read.
    pub async fn purge(&self, below: u64) -> Result<(), ConsensusError> {
        self.inner.reader.request_purge(below).map_err(start_error)?;
        self.inner.raft.trigger().snapshot().await.map_err(start_error)?;
        self.inner.raft.trigger().purge_log(below).await.map_err(start_error)
    }

    /// Returns whether appends are blocked by a full disk. They resume when space is available.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.inner.reader.is_disk_full()
    }

    /// Returns this node's member number.
    #[must_use]
    pub fn id(&self) -> u16 {
        self.inner.id
    }

    /// Returns a reader for the Raft log.
    #[must_use]
    pub fn log(&self) -> LogReader {
        self.inner.reader.clone()
    }

    /// Subscribes to status changes.
    #[must_use]
    pub fn subscribe(&self) -> StatusReceiver<R> {
        self.inner.state.clone()
    }

    /// Returns the current status.
    #[must_use]
    pub fn status(&self) -> RaftStatus {
        self.inner.state.borrow_watched().clone()
    }

    /// Returns the time since each node last responded to this leader, or `None` for a node that
    /// has not responded in this term. The map is empty on a non-leader.
    #[must_use]
    pub fn time_since_response(&self) -> BTreeMap<u16, Option<Duration>> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let now = Types::<R>::now();
        let heartbeats = metrics.heartbeat.iter().flatten();
        let silence = |(node, at): (&u64, &Option<SerdeInstantOf<Types<R>>>)| {
            let node = u16::try_from(*node).ok()?;
            Some((node, at.as_ref().map(|at| now - **at)))
        };
        heartbeats.filter_map(silence).collect()
    }

    /// Returns the time since a quorum last acknowledged this leader, or `None` if this node does
    /// not lead or has not been acknowledged yet.
    #[must_use]
    pub fn quorum_silence(&self) -> Option<Duration> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.membership_config.membership().voter_ids().eq([u64::from(self.inner.id)]) {
            return (metrics.state == ServerState::Leader).then_some(Duration::ZERO);
        }
        metrics.last_quorum_acked.as_ref().map(|at| Types::<R>::now() - **at)
    }

    /// Ends this node's leadership in `term`. openraft never does that without a successor.
    ///
    /// # Errors
    /// Returns [`ConsensusError::Stopped`] if Raft has stopped.
    pub async fn step_down(&self, term: u64) -> Result<(), ConsensusError> {
        self.raise_term(term.saturating_add(1)).await
    }

    /// Allows or forbids this node to start elections. It still votes for others.
    pub fn allow_campaigns(&self, is_allowed: bool) {
        self.update_campaigning(|allows_campaigns| *allows_campaigns = is_allowed);
    }

    /// Applies `change`, and returns whether this node may now start elections.
    fn update_campaigning(&self, change: impl FnOnce(&mut bool)) -> bool {
        let mut is_allowed = self.inner.allows_campaigns.lock();
        change(&mut is_allowed);
        let may = *is_allowed && *self.inner.server.participation.lock() == Participation::Full;
        self.inner.raft.runtime_config().elect(may);
        may
    }

    /// Returns the height and time of the last block in the log, unless that is committed.
    ///
    /// # Errors
    /// Fails if the log cannot be read.
    pub fn last_uncommitted_block(&self) -> std::io::Result<Option<(u64, u64)>> {
        let RaftStatus { committed, last_log, .. } = self.status();
        for height in uncommitted(committed, last_log).rev() {
            let entry = self.inner.reader.entry(height)?;
            if let Some(time_ms) = entry.and_then(|entry| entry.content().time_ms()) {
                return Ok(Some((height, time_ms)));
            }
        }
        Ok(None)
    }

    /// Handles an RPC from another node on the `append`, `elect`, `transfer` or `snapshot` topic.
    pub fn handle(
        &self,
        from: u16,
        topic: Topic,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, RpcError>> {
        let inner = self.inner.clone();
        Box::pin(async move { inner.server.handle(from, topic, body).await })
    }

    /// Handles a one-way message on the `elect` topic: a heartbeat with a new commit index. Never
    /// waits, and drops the message if Raft's queue is full.
    pub fn handle_message(&self, from: u16, body: Bytes) {
        // The first poll queues the heartbeat. Only the response is left to wait for.
        let handling = self.inner.server.handle(from, Topic::Elect, body);
        drop(tokio::task::unconstrained(handling).now_or_never());
    }

    /// Submits a block to the log, after those proposed earlier in `term`. Do not call this
    /// concurrently. Success only means that the block was queued: it is accepted once it is
    /// committed.
    ///
    /// # Errors
    /// - [`ConsensusError::NotLeader`] if this node knows that it is not the leader of `term`.
    /// - [`ConsensusError::TooLarge`] if the block does not fit in one entry.
    /// - [`ConsensusError::Stopped`] if Raft has stopped.
    pub async fn propose(
        &self,
        term: u64,
        height: u64,
        proposal: Proposal,
    ) -> Result<(), ConsensusError> {
        let max = ENTRY_BYTES_MAX - ENTRY_HEAD_BYTES;
        let found = proposal.bytes.len();
        if found > max {
            return Err(ConsensusError::TooLarge { found, max });
        }
        let state = self.status();
        if state.role != Role::Leader || state.term != term {
            return Err(ConsensusError::NotLeader(
                state.leader.filter(|leader| *leader != self.id()),
            ));
        }
        tracing::trace!(term, height, %proposal, "propose");
        let write = self.inner.raft.write(proposal).with_leader(Leader::new(term));
        write.await.map_err(start_error)
    }

    /// Sets the voters and learners, and stops replicating to all other nodes. Completes any
    /// interrupted change first, and uses joint consensus if needed. On return the change is
    /// committed and delivered to the sink.
    ///
    /// Each step takes a height: none if nothing changes, two for a change of voters, and one more
    /// to remove nodes.
    ///
    /// # Errors
    /// Returns [`ConsensusError::NotLeader`], [`ConsensusError::InProgress`],
    /// [`ConsensusError::Refused`] or [`ConsensusError::Stopped`]. Some steps may have been
    /// applied; retry on the leader.
    pub async fn change_voters(
        &self,
        voters: BTreeSet<u16>,
        learners: BTreeSet<u16>,
    ) -> Result<(), ConsensusError> {
        let wanted = |numbers: BTreeSet<u16>| numbers.into_iter().map(u64::from).collect();
        self.inner
            .changes
            .change(&TargetConfig { voters: wanted(voters), learners: wanted(learners) })
            .await
    }

    /// Adds a node as a learner. Does nothing if it is already a voter or learner.
    ///
    /// # Errors
    /// See [`RaftNode::change_voters`].
    pub async fn add_learner(&self, node: u16) -> Result<(), ConsensusError> {
        self.inner.changes.add_learner(u64::from(node)).await
    }

    /// Starts a leadership transfer to another voter. Watch the status for the outcome.
    ///
    /// # Errors
    /// Returns [`ConsensusError::Stopped`] if Raft has stopped.
    pub async fn transfer_leader(&self, to: u16) -> Result<(), ConsensusError> {
        self.inner.raft.trigger().transfer_leader(u64::from(to)).await.map_err(start_error)
    }

    /// Releases the lease of `leader` so that this node can vote for another candidate immediately,
    /// and starts an election if `campaign` is set.
    ///
    /// Used for fast failover when the connections to the leader break, instead of waiting for the
    /// election timeout. Nodes that still hear from the leader deny their votes, so a healthy
    /// leader stays in office.
    ///
    /// # Errors
    /// Returns [`ConsensusError::Stopped`] if Raft has stopped.
    pub async fn release_leader(&self, leader: u16, campaign: bool) -> Result<(), ConsensusError> {
        let raft = &self.inner.raft;
        let vote = raft.metrics().borrow_watched().vote;
        if *vote.leader_id().node_id() != u64::from(leader) {
            return Ok(());
        }
        // A leadership transfer to a non-existent node makes openraft release the lease, which
        // frees this node's vote.
        let nobody = u64::MAX;
        let left = TransferLeaderRequest::new(vote, nobody, None);
        let _ = raft.handle_transfer_leader(left).await.map_err(start_error)?;
        if campaign && self.update_campaigning(|_| {}) {
            raft.trigger().elect(true).await.map_err(start_error)?;
        }
        Ok(())
    }

    /// Stops Raft. On return the log is closed and may be reopened.
    ///
    /// Awaiting this inside the sink or the proposal signer deadlocks, because Raft waits for them.
    pub async fn stop(&self) {
        // An error only means that Raft had already stopped.
        let _ = self.inner.raft.shutdown().await;
        let machine_dropped = self.inner.machine_dropped.lock().take();
        if let Some(machine_dropped) = machine_dropped {
            // The sender signals by being dropped.
            let _ = machine_dropped.await;
        }
        drop(self.inner.shutdown.lock().take());
        let log_tasks = self.inner.log_tasks.lock().take();
        if let Some(log_tasks) = log_tasks {
            log_tasks.join().await;
        }
        let thread = self.inner.thread.lock().take();
        if let Some(thread) = thread {
            // A panic has already been reported by the thread itself.
            let _ = thread.join();
        }
    }
}

impl RaftNode<TokioRuntime> {
    /// Runs [`RaftNode::start`] on `runtime`, and blocks until Raft is running. This function is
    /// not generic, so openraft is compiled here and not again in the caller's crate.
    ///
    /// # Errors
    /// See [`RaftNode::start`].
    pub fn start_on(
        runtime: &tokio::runtime::Runtime,
        config: RaftConfig,
        parts: RaftParts,
    ) -> Result<Self, ConsensusError> {
        runtime.block_on(Self::start(config, parts))
    }

    /// Starts Raft on a dedicated thread and runtime, so that the node's other work never delays a
    /// heartbeat. Blocks until Raft is running.
    ///
    /// # Errors
    /// See [`RaftNode::start`].
    pub fn start_thread(config: RaftConfig, parts: RaftParts) -> Result<Self, ConsensusError> {
        let (started, result) = std::sync::mpsc::sync_channel(1);
        let (end, ended) = oneshot::channel::<()>();
        let run = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
            let runtime = match runtime {
                Ok(runtime) => runtime,
                Err(error) => return drop(started.send(Err(start_error(error)))),
            };
            runtime.block_on(async {
                let engine = Self::start(config, parts).await;
                let runs = engine.is_ok();
                // Cannot fail: the caller is waiting for the result.
                drop(started.send(engine));
                if runs {
                    // The sender is dropped when the node is stopped or dropped.
                    let _ = ended.await;
                }
            });
        };
        let name = "kanjo-engine".to_owned();
        let thread = std::thread::Builder::new().name(name).spawn(run).map_err(start_error)?;
        let engine = result.recv().map_err(start_error)??;
        *engine.inner.thread.lock() = Some(thread);
        *engine.inner.shutdown.lock() = Some(end);
        Ok(engine)
    }
}

async fn publish_status<R: AsyncRuntime>(
    mut metrics: WatchReceiverOf<Types<R>, RaftMetrics<Types<R>>>,
    sender: WatchSenderOf<Types<R>, RaftStatus>,
    changes: Weak<Reconfigurator<R>>,
) {
    loop {
        let state = status_from_metrics::<R>(&metrics.borrow_and_update());
        if state.role == Role::Leader && state.is_joint() {
            changes.upgrade().inspect(finish_interrupted);
        }
        sender.send_if_different(state);
        if metrics.changed().await.is_err() {
            let mut state = status_from_metrics::<R>(&metrics.borrow_and_update());
            state.role = Role::Stopped;
            sender.send_if_different(state);
            return;
        }
    }
}

fn status_from_metrics<R: AsyncRuntime>(metrics: &RaftMetrics<Types<R>>) -> RaftStatus {
    let number = |node: u64| u16::try_from(node).ok();
    let voters = metrics.membership_config.membership();
    let sets = voters.get_joint_config().iter();
    let progress = metrics.replication.iter().flatten();
    let stopped = metrics.running_state.as_ref().err().map(ToString::to_string);
    RaftStatus {
        role: match metrics.state {
            _ if stopped.is_some() => Role::Stopped,
            ServerState::Learner => Role::Learner,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Leader => Role::Leader,
            ServerState::Shutdown => Role::Stopped,
        },
        term: metrics.current_term,
        leader: metrics.current_leader.and_then(number),
        last_log: metrics.last_log_index,
        committed: metrics.cluster_committed.map(|id| id.index),
        voters: sets.map(|set| set.iter().copied().filter_map(number).collect()).collect(),
        learners: voters.learner_ids().filter_map(number).collect(),
        progress: progress
            .filter_map(|(node, id)| Some((number(*node)?, id.map(|id| id.index))))
            .collect(),
        stopped,
    }
}

/// Returns the heights after `committed`, up to `last_log`. Raft reports neither until its first
/// round, and the log may no longer hold entry 0 then.
fn uncommitted(committed: Option<u64>, last_log: Option<u64>) -> std::ops::Range<u64> {
    let after = |height: Option<u64>| height.map_or(0, |height| height + 1);
    after(committed)..after(last_log)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_entry_is_uncommitted_before_raft_has_reported_its_log() {
        assert!(uncommitted(None, None).is_empty());
        assert!(uncommitted(Some(7), Some(7)).is_empty());
        assert_eq!(uncommitted(None, Some(0)), 0..1);
        assert_eq!(uncommitted(Some(4), Some(7)), 5..8);
    }
}
