//! A running node, and its shutdown.

use crate::node::member::MemberThreads;
use crate::node::threads::{Group, Threads};
use crate::node::{StartError, StopError};
use crossbeam_channel::Receiver;
use kanjo_ledger::Ledger;
use kanjo_node_data::health::{Health, HealthMonitor};
use kanjo_node_data::persist::open::RetainedState;
use kanjo_node_data::query::reader::Reader;
use kanjo_node_engine::cluster::{ClusterState, LeaveError};
use kanjo_node_engine::pipeline::PipelineHandle;
use kanjo_node_engine::pipeline::sequencer::ToSequencer;
use kanjo_proof::state::StateTree;
use kanjo_replica::departure::Departure;
use kanjo_replica::storage::load;
use kanjo_types::membership::Membership;
use kanjo_types::{ChainId, Genesis, Hash};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// How long a shutdown waits for a flush in progress before it gives up its own. A flush is written
/// only after finality, which a member may never observe.
const SHUTDOWN_FLUSH_WAIT: Duration = Duration::from_secs(5);

/// Starts a stopped standalone node again.
type Restart = Box<dyn FnOnce() -> Result<RunningNode, StartError> + Send + Sync>;

/// A running node. Dropping it without [`RunningNode::stop`] leaves its threads running.
pub struct RunningNode {
    pub(super) reader: Arc<Reader>,
    pub(super) pipeline: PipelineHandle,
    pub(super) cluster: Option<Arc<ClusterState>>,
    pub(crate) health: HealthMonitor,
    pub(super) address: SocketAddr,
    pub(super) url: String,
    /// A duplicate of the HTTP listener, which keeps the address bound across a
    /// [rollback](StopReason::Rollback).
    pub(super) listener: Option<TcpListener>,
    pub(super) http: Option<kanjo_node_http::Server>,
    pub(super) threads: Threads,
    pub(super) member: Option<MemberThreads>,
    /// The state trees that the sealer hands over for a rollback.
    pub(super) retained_trees: Receiver<StateTree>,
    pub(super) restart: Option<Restart>,
}

/// The reason why a node stopped on its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StopReason {
    /// A failure that needs an operator's attention.
    Failed(String),
    /// The in-memory ledger diverged from the committed log, or its state store failed. A
    /// [`Supervisor`](crate::member::Supervisor), or for a standalone node
    /// [`RunningNode::restart`], starts it again from the last final block.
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

/// The parts of a member that a rollback carries over to the next start.
#[derive(Default)]
pub(crate) struct Carryover {
    /// The in-memory state. Without it, the state is read from disk.
    pub state: Option<RetainedState>,
    /// The HTTP listener. Clients that connect meanwhile wait in its backlog.
    pub listener: Option<TcpListener>,
}

impl RunningNode {
    /// Returns the address of the HTTP API.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the URL of the HTTP API, with the address that it listens on.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the ledger's chain id.
    #[must_use]
    pub fn chain(&self) -> ChainId {
        self.reader.chain()
    }

    /// Returns the height of the newest final block.
    #[must_use]
    pub fn height(&self) -> u64 {
        self.reader.tip().height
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

    /// Returns the reason why the node has stopped on its own, if it has.
    #[must_use]
    pub fn stop_reason(&self) -> Option<StopReason> {
        match self.health.current() {
            Health::Stopped(reason) => Some(StopReason::Failed(reason)),
            Health::RollingBack { reason, void } => Some(StopReason::Rollback { reason, void }),
            Health::Running | Health::StorageFull | Health::Stopping => None,
        }
    }

    /// Returns a function that tells whether anything still holds this node's ledger, block store
    /// or cluster state. For leak tests: it must return `false` once the node is stopped.
    #[doc(hidden)]
    pub fn leak_probe(&self) -> impl Fn() -> bool + use<> {
        let ledger = Arc::downgrade(&self.reader.ledger);
        let store = Arc::downgrade(&self.reader.store);
        let cluster = self.cluster.as_ref().map(Arc::downgrade).unwrap_or_default();
        move || ledger.strong_count() + store.strong_count() + cluster.strong_count() > 0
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
        self.cluster.as_ref().is_some_and(leads)
    }

    /// Returns the newest membership known to this node, or `None` on a single-node ledger.
    #[must_use]
    pub fn membership(&self) -> Option<Arc<Membership>> {
        self.cluster.as_ref().map(|cluster| cluster.membership())
    }

    /// Returns the cluster state, or `None` on a single-node ledger.
    pub(crate) fn cluster(&self) -> Option<&Arc<ClusterState>> {
        self.cluster.as_ref()
    }

    pub(crate) fn watch_tip(
        &self,
    ) -> tokio::sync::watch::Receiver<kanjo_node_data::persist::store::Tip> {
        self.reader.store.watch_tip()
    }

    pub(crate) fn history(&self) -> Option<&Arc<kanjo_replica::history::History>> {
        self.reader.store.log.history()
    }

    pub(crate) fn genesis(&self) -> &Genesis {
        &self.reader.genesis
    }

    /// Gives up this node's vote until it is restarted and rejoins. Does nothing on a single-node
    /// ledger.
    ///
    /// # Errors
    /// Returns [`LeaveError`] if the quorum floor needs this node or the cluster did not accept the
    /// notice; stopping is still safe.
    pub fn leave(&self) -> Result<(), LeaveError> {
        self.member.as_ref().map_or(Ok(()), |member| member.leave(Departure::Leave))
    }

    /// Prepares a planned shutdown: hands over leadership, and leaves the quorum only if that helps
    /// the other members. Does nothing on a single-node ledger.
    ///
    /// # Errors
    /// Returns [`LeaveError`] if that failed; stopping is still safe.
    pub fn prepare_stop(&self) -> Result<(), LeaveError> {
        self.member.as_ref().map_or(Ok(()), |member| member.leave(Departure::Stop))
    }

    /// Stops a member that must [roll back](StopReason::Rollback), like [`RunningNode::stop`], and
    /// returns the parts that the next start reuses.
    pub(crate) fn stop_for_rollback(mut self) -> Result<Carryover, StopError> {
        let reader = self.reader.clone();
        let trees = self.retained_trees.clone();
        let listener = self.listener.take().filter(|_| self.health.is_rolling_back());
        self.stop()?;
        let state = trees.try_recv().ok().map(|trees| {
            let empty = Ledger::new(&reader.genesis);
            let ledger = std::mem::replace(&mut *reader.ledger.write(), empty);
            let state = load::RetainedState { ledger, trees, tip: reader.tip() };
            RetainedState {
                state,
                store: reader.store.state.clone(),
                index: reader.store.index.clone(),
            }
        });
        Ok(Carryover { state, listener })
    }

    /// Stops a standalone node that must [roll back](StopReason::Rollback), and starts it again on
    /// the same address. That rebuilds a damaged state store. Returns `None` for a cluster member.
    ///
    /// # Errors
    /// Returns [`StartError`]; nothing is left running.
    pub fn restart(mut self) -> Option<Result<Self, StartError>> {
        let start = self.restart.take();
        if let Err(error) = self.stop() {
            tracing::warn!(%error, "the node did not stop cleanly for the restart");
        }
        start.map(|start| start())
    }

    /// Makes the sequencer end with a flush.
    fn prepare_last_flush(&self) {
        let deadline = Instant::now() + SHUTDOWN_FLUSH_WAIT;
        let sequencer = &self.pipeline.sequencer;
        let is_sent = sequencer.send(ToSequencer::FlushAtStop).is_ok();
        let is_busy = || !sequencer.is_empty() || self.reader.store.storage.is_flushing();
        while is_sent && is_busy() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Shuts down gracefully: stops accepting requests, finalizes the in-flight blocks, and
    /// flushes the state for a fast restart.
    ///
    /// # Errors
    /// Returns [`StopError`] if the node had already failed or a thread panicked.
    pub fn stop(mut self) -> Result<(), StopError> {
        // Drop the duplicate, so that connections are refused once the server has ended.
        drop(self.listener.take());
        let was_running = self.health.begin_shutdown();
        self.pipeline.admission.close();
        match &self.member {
            Some(member) if was_running => member.drain(),
            Some(member) => member.abort(),
            None => {}
        }
        let workers = self.threads.join(Group::Admission);
        if was_running && !self.cluster.as_ref().is_some_and(|cluster| cluster.is_witness) {
            self.prepare_last_flush();
        }
        // The sequencer may be gone already when the node has failed.
        let _ = self.pipeline.sequencer.send(ToSequencer::Stop);
        if let Some(member) = self.member.take() {
            member.stop(&mut self.threads);
        }
        let stages = self.threads.join(Group::Producer).and(self.threads.join(Group::Stage));
        self.health.stop_threads();
        match self.http.take() {
            Some(http) if self.health.is_rolling_back() => http.stop_for_restart(),
            Some(http) => http.stop(),
            None => {}
        }
        let background = self.threads.join(Group::Background);
        match self.health.current() {
            // The node may have failed during shutdown, for example because the disk was still
            // full.
            Health::Stopped(reason) => Err(StopError::Failed(reason)),
            _ => workers.and(stages).and(background),
        }
    }
}
