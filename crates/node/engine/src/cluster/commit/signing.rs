//! The signing thread: drives [`Signing`], whose calls to the sentinel block.

use crate::cluster::ClusterState;
use crate::cluster::commit::finality::Event;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use kanjo_integrity::client::Signer;
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::metrics::{Metrics, Stage};
pub use kanjo_replica::control::signing::ToSign;
use kanjo_replica::control::signing::{Signing, Step};
use std::sync::Arc;

/// The signing thread.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct SigningThread {
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
    pub cluster: Arc<ClusterState>,
    pub requests: Receiver<ToSign>,
    pub finality: Sender<Event>,
    pub signer: Box<dyn Signer>,
    /// The Raft log, as far as it is durable.
    pub log: kanjo_store::log::LogReader,
}

impl SigningThread {
    /// Runs until the channel is closed or the node stops.
    pub fn run(self) {
        let cpu = self.metrics.thread(Stage::Certificate);
        let mut signing = Signing::new(self.signer);
        loop {
            let first = match self.requests.recv_timeout(signing.patience()) {
                Err(RecvTimeoutError::Disconnected) => return,
                first => first.ok(),
            };
            let requests = first.into_iter().chain(self.requests.try_iter());
            match signing.step(&self.cluster.control, requests, self.log.next_height()) {
                Step::Continue => {}
                Step::Signed(votes) => {
                    self.cluster.publish_votes(&*self.cluster.bus, &votes);
                    let _ = self.finality.send(Event::Signed(votes));
                }
                Step::Retry(delay) if !self.health.stopping() => std::thread::sleep(delay),
                Step::Retry(_) | Step::Stop => return,
            }
            if signing.has_forgotten_votes() && !self.health.stopping() {
                self.health.request_rollback("the sentinel has forgotten votes", None);
            }
            cpu.lap();
        }
    }
}
