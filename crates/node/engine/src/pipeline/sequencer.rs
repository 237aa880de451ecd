//! The sequencer thread: drives the [sequencer](kanjo_replica::pipeline::sequencer) of
//! `kanjo-replica` with the node's clocks and channels.

use crate::pipeline::sub_chains::SubChainPool;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use kanjo_ledger::{Ledger, SubChainThreads};
use kanjo_node_data::clock::NodeClock;
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::metrics::{CpuClock, Metrics, Stage};
use kanjo_node_data::persist::index_keys;
use kanjo_node_data::persist::store::BlockStore;
use kanjo_node_data::query::proofs::{ProofQuery, ResolvedQuery};
use kanjo_node_data::query::reversal_proof::HeaderSource;
use kanjo_node_data::query::tables::TableQuery;
use kanjo_replica::pipeline::quorum_guard::LiveMembers;
use kanjo_replica::pipeline::sequencer::{
    self, Action, CONFIRMATIONS, Environment, Message, Sequencer,
};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Hash, Table};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// A message to the sequencer.
pub type ToSequencer = Message<StateQuery>;
/// The sealer's input.
pub type Batch = sequencer::Batch<StateQuery<ResolvedQuery>>;

/// A query that travels through the pipeline, because rows, trees and header must be of one height.
pub enum StateQuery<P = ProofQuery> {
    /// A query for a proof of rows.
    Proof(P),
    /// A query for the roots of all tables at a height.
    Tables(TableQuery),
}

/// What the sequencer needs to know of its cluster.
pub trait ClusterView: Send + Sync {
    /// Returns the current limit on blocks in flight.
    fn in_flight_limit(&self) -> usize;
    /// Returns the members that can vote now.
    fn live_members(&self) -> LiveMembers;
}

/// The channels and handles of the sequencer thread.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct SequencerHandles {
    pub messages: Receiver<ToSequencer>,
    pub sealer: Sender<Batch>,
    pub store: Arc<BlockStore>,
    pub headers: HeaderSource,
    pub clock: Arc<NodeClock>,
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
    pub pool: SubChainPool,
    pub cpu_clock: CpuClock,
    /// `None` on a single-node ledger.
    pub cluster: Option<Arc<dyn ClusterView>>,
}

impl Environment for SequencerHandles {
    type Query = StateQuery;
    type Resolved = StateQuery<ResolvedQuery>;

    fn resolve(query: StateQuery, ledger: &Ledger) -> Self::Resolved {
        match query {
            StateQuery::Proof(query) => StateQuery::Proof(query.resolve(ledger)),
            StateQuery::Tables(query) => StateQuery::Tables(query),
        }
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn cpu_time(&mut self) -> Duration {
        self.cpu_clock.read()
    }

    fn block_time_ms(&self, last_ms: u64) -> Option<u64> {
        self.clock.now().block_time_ms(last_ms).ok()
    }

    fn final_height(&self) -> u64 {
        self.store.tip().height
    }

    fn header_hash(&self, height: u64) -> Option<Hash> {
        self.headers.hash(height)
    }

    fn require_final(&self, height: u64) -> Result<(), RefusalError> {
        self.headers.wait_final(height)
    }

    fn has_messages(&self) -> bool {
        !self.messages.is_empty()
    }

    fn is_sealer_busy(&self) -> bool {
        self.sealer.is_full()
    }

    fn in_flight_target(&self) -> Option<usize> {
        Some(kanjo_replica::pipeline::in_flight_target(self.cluster.as_ref()?.in_flight_limit()))
    }

    fn live_members(&self) -> Option<LiveMembers> {
        Some(self.cluster.as_ref()?.live_members())
    }

    fn threads(&self) -> &dyn SubChainThreads {
        &self.pool
    }
}

/// Returns the height of the last contract call if it was an Ethereum transaction, whose
/// confirmations a restart may have interrupted. After a crash, the index may not know of it yet.
fn unconfirmed_height(store: &BlockStore) -> Option<u64> {
    let newest = store.index.rows_of(&index_keys::all(), Table::EvmReceipts as u8, 1, None);
    let (at, hash) =
        newest.ok()?.pop().filter(|(at, _)| at.height + CONFIRMATIONS > store.tip().height)?;
    let block = store.log.logs_only().read(at.height).ok()?;
    // The receipt of any other transaction has its id.
    (block.entries.get(at.position as usize)?.record.id.0.0 != hash).then_some(at.height)
}

/// Runs until the sequencer stops or one of its channels is closed.
pub fn run(mut sequencer: Sequencer<SequencerHandles>) {
    let metrics = sequencer.env.metrics.clone();
    let cpu = metrics.thread(Stage::Execution);
    sequencer.confirm(unconfirmed_height(&sequencer.env.store));
    loop {
        match sequencer.next_action() {
            Action::Seal(batch) => {
                let work = batch.block.as_ref().map_or(0, |block| block.work);
                metrics.work.fetch_add(work, Ordering::Relaxed);
                if sequencer.env.sealer.send(batch).is_err() {
                    return;
                }
                cpu.lap();
            }
            Action::Receive(deadline) => {
                let messages = &sequencer.env.messages;
                let received = match deadline {
                    Some(deadline) => messages.recv_deadline(deadline),
                    None => messages.recv().map_err(RecvTimeoutError::from),
                };
                match received {
                    Ok(message) => sequencer.on_message(message),
                    Err(RecvTimeoutError::Timeout) => sequencer.on_timeout(),
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
            Action::Wait => {
                metrics.flush_waits.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(1));
            }
            Action::Rollback(why) => sequencer.env.health.request_rollback(&why.reason, why.void),
            Action::Stop => return,
        }
    }
}
