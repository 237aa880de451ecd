//! The node as the [`Host`] of the control plane: real time, the mesh, the block store, and the
//! channels to the pipeline's threads.

use crate::cluster::ClusterState;
use crate::cluster::commit::finality::Event;
use crate::cluster::control::leader_probe::LeaderProbe;
use crate::pipeline::sequencer::ToSequencer;
use crossbeam_channel::Sender;
use kanjo_node_data::clock::NodeClock;
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::persist::store::BlockStore;
use kanjo_replica::clock::LedgerClock;
use kanjo_replica::control::manager::ManagerError;
use kanjo_replica::control::signing::ToSign;
use kanjo_replica::control::{ControlState, Effect, Host};
use kanjo_transport::bus::Bus;
use kanjo_types::membership::{Notice, NoticeSignature};
use kanjo_types::{ChainId, Hash};
use openraft_rt_tokio::TokioRuntime;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Interval at which connections are checked.
const CONNECTION_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The parts of a node that the control plane acts on.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct NodeHost {
    pub cluster: Arc<ClusterState>,
    pub store: Arc<BlockStore>,
    pub clock: Arc<NodeClock>,
    pub health: HealthMonitor,
    pub finality: Sender<Event>,
    pub sequencer: Sender<ToSequencer>,
    pub signer: Sender<ToSign>,
}

impl NodeHost {
    /// Probes a silent leader and disconnects removed members, until the runtime shuts down.
    pub async fn check_connections(self: Arc<Self>) {
        let mut probe = LeaderProbe::default();
        loop {
            let leader = self.cluster.raft().and_then(|raft| raft.status().leader);
            probe.poll(&self.cluster, leader, &self.finality);
            self.cluster.disconnect_removed();
            tokio::time::sleep(CONNECTION_CHECK_INTERVAL).await;
        }
    }

    fn report_disk(&self, is_full: bool) {
        if is_full && self.health.mark_storage_full() {
            tracing::error!("the disk is full; this node accepts nothing until space is freed");
        } else if !is_full && self.health.clear_storage_full() {
            tracing::warn!("disk space is available again");
        }
    }
}

impl Host for NodeHost {
    type Runtime = TokioRuntime;

    fn state(&self) -> &ControlState<TokioRuntime> {
        &self.cluster
    }

    fn bus(&self) -> &dyn Bus {
        &*self.cluster.bus
    }

    fn reachable(&self) -> BTreeSet<u16> {
        self.cluster.reachable()
    }

    fn chain(&self) -> ChainId {
        self.store.log.chain()
    }

    fn binary_hash(&self) -> Hash {
        self.cluster.binary_hash()
    }

    fn next_final(&self) -> u64 {
        self.store.log.next_height()
    }

    fn tip(&self) -> (u64, u64) {
        let tip = self.store.tip();
        (tip.height, tip.time_ms)
    }

    fn storage(&self) -> &kanjo_cache::Storage {
        &self.store.storage
    }

    fn with_clock<T>(&self, work: impl FnOnce(&mut LedgerClock) -> T) -> T {
        work(&mut self.clock.now())
    }

    fn is_stopping(&self) -> bool {
        self.health.stopping()
    }

    fn perform(&self, effect: Effect) {
        // A channel is closed only while the node stops.
        match effect {
            Effect::Pause(drained) => {
                let _ = self.sequencer.send(ToSequencer::Pause);
                let _ = self.sequencer.send(ToSequencer::Barrier(drained));
            }
            Effect::Resume => drop(self.finality.send(Event::Resume)),
            Effect::Role(term) => drop(self.finality.send(Event::Role { term })),
            Effect::Fetched(signed) => drop(self.finality.send(Event::Fetched(signed))),
            Effect::Notice(notice, signatures) => {
                let _ = self.sequencer.send(ToSequencer::Notice(notice, signatures));
            }
            Effect::Sign(request) => drop(self.signer.send(request)),
            Effect::Connect(effective) => self.cluster.set_effective_membership(effective),
            Effect::DiskFull(is_full) => self.report_disk(is_full),
            Effect::Suspect(member, why) => self.cluster.record_suspicion(member, why),
            Effect::Rollback(reason) => self.health.request_rollback(reason, None),
            Effect::RaftStopped(reason) => {
                if self.health.current().is_running() {
                    self.health.fail(format!("Raft stopped: {reason}"));
                }
            }
            Effect::Fail(reason) => self.health.fail(reason),
        }
    }

    fn try_notice(
        &self,
        notice: Notice,
        signatures: Vec<NoticeSignature>,
    ) -> Result<(), ManagerError> {
        match self.sequencer.try_send(ToSequencer::Notice(notice, signatures)) {
            Ok(()) => Ok(()),
            Err(error) if error.is_full() => Err(ManagerError::Overloaded),
            Err(_) => Err(ManagerError::Stopping),
        }
    }

    async fn run_blocking<T, W>(work: W) -> Option<T>
    where
        T: Send + 'static,
        W: FnOnce() -> T + Send + 'static,
    {
        tokio::task::spawn_blocking(work).await.ok()
    }
}
