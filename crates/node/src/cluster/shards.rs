//! The node as the [host](ShardHost) of the sharding code, and its executor thread.

use crate::cluster::control::host::NodeHost;
use crate::metrics::Stage;
use crate::persist::snapshot::SnapshotError;
use crate::pipeline::sealer::SealerThread;
use crate::pipeline::sequencer::{SequencerHandles, StateQuery, ToSequencer};
use crate::query::proofs::{ProofAnswer, ProofQuery};
use crate::query::shards::{HolderQuery, Holders, held_slot};
use bytes::Bytes;
use crossbeam_channel::RecvTimeoutError;
use kanjo_ledger::Ledger;
use kanjo_ledger::shard::{BorrowedRows, PartitionRebuild, ShardKey};
use kanjo_replica::pipeline::sealer::Sealer;
use kanjo_replica::pipeline::sequencer::{Action, Sequencer};
use kanjo_replica::shard::borrow::borrow;
use kanjo_replica::shard::executor::{ShardExecutor, ShardMessage};
use kanjo_replica::shard::{ShardError, ShardHost, Shards};
use kanjo_transport::bus::{BoxFuture, Topic};
use kanjo_types::shard::Partitions;
use kanjo_types::stored::Block;
use kanjo_types::{Genesis, codec};
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};

/// Timeout of a query to one holder.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of borrows that readers may have in flight. The connections' other slots stay free for
/// Raft and the executor.
pub(crate) const BORROWS_MAX: usize = 8;

/// The parts of a sharded executor that its tasks, its peers and its readers use.
pub(crate) struct NodeShards {
    pub control: Arc<NodeHost>,
    pub shards: Shards,
    pub ledger: Arc<RwLock<Ledger>>,
    pub genesis: Genesis,
    pub capacity: u16,
    pub runtime: Handle,
    pub borrows: Semaphore,
}

impl ShardHost for NodeShards {
    type Control = NodeHost;
    type ReadError = SnapshotError;

    fn control(&self) -> &NodeHost {
        &self.control
    }

    fn shards(&self) -> &Shards {
        &self.shards
    }

    fn ledger(&self) -> &RwLock<Ledger> {
        &self.ledger
    }

    fn capacity(&self) -> u16 {
        self.capacity
    }

    fn tell_executor(&self, message: ShardMessage) {
        let _ = self.control.sequencer.try_send(ToSequencer::Shard(message));
    }

    fn start_rebuild(&self, partitions: Partitions) -> Result<PartitionRebuild, SnapshotError> {
        let mut rebuild = PartitionRebuild::new(&self.genesis, partitions);
        let Some(snapshot) = self.control.store.snapshots.newest() else { return Ok(rebuild) };
        for partition in partitions.iter() {
            rebuild.load(partition, snapshot.ledger_rows(partition)?, snapshot.height());
        }
        Ok(rebuild)
    }

    fn read_block(&self, height: u64) -> Result<Block, SnapshotError> {
        Ok(self.control.store.log.read(height)?)
    }
}

impl NodeShards {
    /// Serves a request on [`Topic::ShardQueries`]: a final height, and a query.
    pub(crate) async fn serve_query(&self, body: &[u8]) -> Result<Bytes, ShardError> {
        let (height, query) = codec::from_bytes(body)?;
        let answer = tokio::time::timeout(QUERY_TIMEOUT, self.answer(height, query)).await;
        answer.map_err(|_| ShardError::NotReady)?.map(Bytes::from).ok_or(ShardError::NotHeld)
    }

    /// Checks a response to a query that was sent at `height`, as far as that needs no foreign row.
    async fn is_plausible(
        &self,
        query: &HolderQuery,
        height: u64,
        response: &[u8],
    ) -> Option<bool> {
        Some(match query {
            // The snapshot's row in that slot is compared with the key.
            HolderQuery::Slot(..) => codec::from_bytes::<Option<u32>>(response).is_ok(),
            HolderQuery::Keys(scan) => {
                let rows = self.shards.view.lock().rows([scan.partition()].into_iter().collect());
                scan.may_give(&codec::from_bytes::<Vec<_>>(response).ok()?, rows.into_iter().max()?)
            }
            HolderQuery::Proof(target, _) => {
                let (answer, store) =
                    (codec::from_bytes::<ProofAnswer>(response).ok()?, self.control.store.clone());
                let (at, mut tip, key) = (
                    answer.at.header.height,
                    store.watch_tip(),
                    target.key().filter(|_| target.ranges().is_empty()),
                );
                tokio::time::timeout(QUERY_TIMEOUT, tip.wait_for(|tip| tip.height >= at))
                    .await
                    .ok()?
                    .ok()?;
                let check = move || {
                    Some(
                        store.log.signed_header(at).ok()?.header == answer.at.header
                            && answer.is_sound(key),
                    )
                };
                at >= height && self.runtime.spawn_blocking(check).await.ok()??
            }
        })
    }

    async fn answer(&self, height: u64, query: HolderQuery) -> Option<Vec<u8>> {
        self.control.store.watch_tip().wait_for(|tip| tip.height >= height).await.ok()?;
        let ledger = Arc::clone(&self.ledger);
        let read = match query {
            HolderQuery::Keys(scan) => self
                .runtime
                .spawn_blocking(move || Some(codec::to_bytes(&scan.run(&ledger.read())?))),
            HolderQuery::Slot(table, key) => self.runtime.spawn_blocking(move || {
                Some(codec::to_bytes(&held_slot(&ledger.read_recursive(), table, key)?))
            }),
            HolderQuery::Proof(target, at) => {
                let (reply, answer) = oneshot::channel();
                let query = StateQuery::Proof(ProofQuery { target: target.bounded()?, reply });
                self.control.sequencer.try_send(ToSequencer::QueryAt(at, query)).ok()?;
                return Some(codec::to_bytes(&answer.await.ok()?));
            }
        };
        read.await.ok()?
    }
}

impl Holders for NodeShards {
    fn state(&self) -> &Shards {
        &self.shards
    }

    fn runtime(&self) -> Option<&Handle> {
        use crate::health::Health::{Running, StorageFull};
        matches!(self.control.health.current(), Running | StorageFull).then_some(&self.runtime)
    }

    fn borrow(
        &self,
        keys: Vec<ShardKey>,
    ) -> BoxFuture<'_, Result<(BorrowedRows, u64), ShardError>> {
        Box::pin(async move {
            let _permit = self.borrows.acquire().await;
            borrow(self, keys).await
        })
    }

    fn ask(&self, partitions: Partitions, query: HolderQuery) -> BoxFuture<'_, Option<Bytes>> {
        let cluster = &self.control.cluster;
        let height = self.control.store.tip().height;
        let body = Bytes::from(codec::to_bytes(&(height, &query)));
        let holders = self.shards.view.lock().holders_of_all(partitions);
        Box::pin(async move {
            for holder in holders {
                let response = if holder == cluster.me {
                    self.serve_query(&body).await.ok()
                } else {
                    cluster
                        .bus
                        .call(holder, Topic::ShardQueries, body.clone(), QUERY_TIMEOUT)
                        .await
                        .ok()
                };
                if let Some(response) = response
                    && self.is_plausible(&query, height, &response).await == Some(true)
                {
                    return Some(response);
                }
            }
            None
        })
    }
}

/// The sequencer and the sealer of a sharded executor, which share one thread.
pub(crate) struct ExecutorThread {
    pub sequencer: Sequencer<SequencerHandles>,
    pub sealer: Sealer,
    pub output: SealerThread,
}

impl ExecutorThread {
    /// Returns the thread's work, which ends when the sequencer or the next stage stops.
    pub(crate) fn prepare(self, host: Arc<NodeShards>) -> impl FnOnce() {
        let Self { sequencer, sealer, mut output } = self;
        let sealer = Arc::new(Mutex::new(sealer));
        let mut executor = ShardExecutor::new(host.clone(), sequencer, sealer.clone());
        move || {
            let (cpu, health) = (output.metrics.thread(Stage::Execution), &host.control.health);
            // The host keeps the channel open, also if the startup fails.
            while !health.stopping() {
                match host.runtime.block_on(executor.next_action()) {
                    Action::Seal(batch) => {
                        if !output.seal(&mut sealer.lock(), batch) {
                            return;
                        }
                        cpu.lap();
                    }
                    Action::Receive(deadline) => match executor.sequencer.env.receive(deadline) {
                        Ok(message) => executor.on_message(message),
                        Err(RecvTimeoutError::Timeout) => executor.sequencer.on_timeout(),
                        Err(RecvTimeoutError::Disconnected) => return,
                    },
                    Action::Rollback(why) => health.request_rollback(&why.reason, why.void),
                    Action::Stop => return,
                }
            }
        }
    }
}
