//! State and message types shared by the pipeline stages and the readers.

use crate::clock::Clock;
use crate::cluster::{ClusterState, status};
use crate::config::Config;
use crate::metrics::Metrics;
use crate::persist::background::{CheckpointBases, InFlightToken};
use crate::persist::blocks::BlockReader;
use crate::persist::mvcc_feed::MvccUpdate;
use crate::pipeline::block_summary::BlockContent;
use crate::pipeline::sequencer::CommittedBlock;
use crate::planner::PlannerSlot;
use crate::query::proofs::ProofQuery;
use crate::query::tables::TableQuery;
use bytes::{Bytes, BytesMut};
use crossbeam_channel::Sender;
use kanjo_api::{BlockSummary, SubmitOutcome};
use kanjo_ledger::Ledger;
use kanjo_mvcc::MvccStore;
use kanjo_proof::merkle::AppendTree;
use kanjo_proof::state::StateTree;
use kanjo_store::index::Index;
use kanjo_types::membership::{Notice, NoticeSignature};
use kanjo_types::stored::Entry;
use kanjo_types::{ChainId, Genesis, Hash, TransactionId};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use tokio::sync::{OwnedSemaphorePermit, broadcast, oneshot, watch};

/// The newest final block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tip {
    pub height: u64,
    pub header_hash: Hash,
    pub time_ms: u64,
    /// Transactions in all final blocks.
    pub transactions: u64,
}

/// The node's health.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Health {
    Running,
    StorageFull,
    Stopping,
    /// The node has failed, for example after a disk error, for the given reason.
    Stopped(String),
    /// The in-memory ledger has diverged from the cluster and is rolled back to the last final
    /// block.
    RollingBack {
        reason: String,
        /// Height and header hash of a block whose local execution gave a different result.
        void: Option<(u64, Hash)>,
    },
}

impl Health {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::StorageFull => "storage_full",
            Self::Stopping => "stopping",
            Self::Stopped(_) => "stopped",
            Self::RollingBack { .. } => "rolling_back",
        }
    }
}

/// Lag, in heights, above which a member is in catch-up. It exceeds the number of heights in flight
/// at any network latency.
const CATCH_UP_LAG: u64 = 128;

/// A final block for the streams.
pub(crate) struct FinalBlock {
    pub summary: BlockSummary,
    pub content: BlockContent,
}

pub(crate) struct Shared {
    pub config: Config,
    pub genesis: Genesis,
    pub chain: ChainId,
    pub clock: Arc<dyn Clock>,
    pub ledger: RwLock<Ledger>,
    pub tip: watch::Sender<Tip>,
    pub health: watch::Sender<Health>,
    /// The tree over all header hashes, including sealed headers that are not final yet.
    pub history: RwLock<AppendTree>,
    pub log: BlockReader,
    pub index: Arc<Index>,
    pub blocks: broadcast::Sender<Arc<FinalBlock>>,
    pub metrics: Metrics,
    pub in_flight: AtomicUsize,
    /// The time taken to write the last partition checkpoint, in microseconds.
    pub checkpoint_us: AtomicU64,
    /// The bases for incremental checkpoints.
    pub bases: CheckpointBases,
    pub stop: AtomicBool,
    /// Hashes of headers that are committed but not final; empty on a single-node ledger.
    pub pending_headers: RwLock<BTreeMap<u64, Hash>>,
    /// The state trees that the sealer hands over for a rollback.
    pub retained_trees: Mutex<Option<StateTree>>,
    /// Cached membership proofs.
    pub memberships: crate::query::memberships::MembershipProofCache,
    /// The MVCC store and the queue that feeds it; `None` without SQL.
    pub mvcc: Option<(Arc<MvccStore>, Sender<MvccUpdate>)>,
    /// The cluster state; `None` on a single-node ledger.
    pub cluster: Option<Arc<ClusterState>>,
    /// The SQL planner, if SQL is served alongside this node.
    pub planner: PlannerSlot,
}

impl Shared {
    pub(crate) fn tip(&self) -> Tip {
        *self.tip.borrow()
    }

    /// Returns the ledger's time: the clock, but never earlier than the newest final block.
    pub(crate) fn time_ms(&self) -> u64 {
        self.clock.now_ms().max(self.tip().time_ms)
    }

    pub(crate) fn health(&self) -> Health {
        self.health.borrow().clone()
    }

    /// Returns whether this node is a witness, which holds the log but no state.
    pub(crate) fn is_witness(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_witness)
    }

    /// Returns whether this member is in catch-up, which takes priority over all other work. The
    /// local log alone cannot tell: replication is throttled to the speed of execution, so few
    /// entries wait there.
    pub(crate) fn is_catching_up(&self) -> bool {
        let committed = self.cluster.as_ref().map_or(0, |it| it.catch_up_target());
        self.log.unfinalized_count().max(committed.saturating_sub(self.log.next_height()))
            > CATCH_UP_LAG
    }

    pub(crate) fn stopping(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    pub(crate) fn is_rolling_back(&self) -> bool {
        matches!(*self.health.borrow(), Health::RollingBack { .. })
    }

    /// Records that the certificates below `next_height` are on disk.
    pub(crate) fn set_certificates_persisted(&self, next_height: u64) {
        if let Some(cluster) = &self.cluster {
            cluster.persisted_to.store(next_height, Ordering::Release);
        }
    }

    /// Marks the disk as full. Returns `true` if it was not marked before.
    pub(crate) fn mark_storage_full(&self) -> bool {
        self.health.send_if_modified(|health| {
            let was_running = *health == Health::Running;
            if was_running {
                *health = Health::StorageFull;
            }
            was_running
        })
    }

    /// Clears the disk-full mark. Returns `true` if it was set.
    pub(crate) fn clear_storage_full(&self) -> bool {
        self.health.send_if_modified(|health| {
            let was_full = *health == Health::StorageFull;
            if was_full {
                *health = Health::Running;
            }
            was_full
        })
    }

    pub(crate) fn fail(&self, reason: String) {
        tracing::error!(%reason, "the node has stopped accepting transactions");
        self.health.send_replace(Health::Stopped(reason));
        self.stop.store(true, Ordering::Release);
    }

    /// Stops the node for a rollback, because the in-memory ledger has diverged from the committed
    /// log; the process then restarts it. `void` is a block whose local execution gave a different
    /// result.
    pub(crate) fn request_rollback(&self, reason: &str, void: Option<(u64, Hash)>) {
        tracing::warn!(%reason, ?void, "rolling back to the last final block");
        let health = |health: &mut Health| {
            let is_first = !matches!(health, Health::Stopped(_) | Health::RollingBack { .. });
            if is_first {
                *health = Health::RollingBack { reason: reason.to_owned(), void };
            }
            is_first
        };
        self.health.send_if_modified(health);
        self.stop.store(true, Ordering::Release);
    }

    pub(crate) fn producer_name(&self, producer: u16) -> String {
        if let Some(cluster) = &self.cluster {
            return status::name_of(&cluster.membership(), producer);
        }
        let voter = self.genesis.voters.get(usize::from(producer));
        voter.map_or_else(|| producer.to_string(), |voter| voter.name.clone())
    }
}

/// An in-flight submit request, which collects an outcome for each of its transactions.
pub(crate) struct Submission {
    /// The total size of all frames. Transactions are slices of the request body, so each keeps all
    /// of it alive.
    bytes: usize,
    outcomes: Mutex<Vec<Option<SubmitOutcome>>>,
    remaining: AtomicUsize,
    done: Mutex<Option<oneshot::Sender<Vec<SubmitOutcome>>>>,
    /// Whether one of its jobs went to the slow lane, so that all its later jobs must wait.
    pub is_deferred: AtomicBool,
    /// The request's share of the body budget. It is released when the last transaction has an
    /// outcome, even if the client has disconnected.
    _permit: Option<OwnedSemaphorePermit>,
}

/// Maximum ratio of a request's size to that of the recorded transactions that keep it in memory.
const RETAINED_RATIO_MAX: usize = 4;

impl Submission {
    pub(crate) fn new(
        raws: &[Bytes],
        permit: Option<OwnedSemaphorePermit>,
    ) -> (Arc<Self>, oneshot::Receiver<Vec<SubmitOutcome>>) {
        let (sender, receiver) = oneshot::channel();
        let count = raws.len();
        let submission = Self {
            bytes: raws.iter().map(|raw| size_of::<u32>() + raw.len()).sum(),
            outcomes: Mutex::new(vec![None; count]),
            remaining: AtomicUsize::new(count),
            done: Mutex::new(Some(sender)),
            is_deferred: AtomicBool::new(false),
            _permit: permit,
        };
        (Arc::new(submission), receiver)
    }

    /// Copies a job's recorded transactions into their own buffer, unless they are a large part of
    /// the request. Entries outlive the request's permit, and one payment must not keep megabytes
    /// of refused ones in memory.
    pub(crate) fn detach(&self, entries: &mut [Entry]) {
        let recorded: usize = entries.iter().map(|entry| entry.raw.len()).sum();
        if recorded * RETAINED_RATIO_MAX >= self.bytes {
            return;
        }
        let mut own = BytesMut::with_capacity(recorded);
        for entry in entries {
            own.extend_from_slice(&entry.raw);
            entry.raw = own.split().freeze();
        }
    }

    /// Sets outcomes, and responds to the request once all are set.
    pub(crate) fn complete(&self, outcomes: impl IntoIterator<Item = (usize, SubmitOutcome)>) {
        let mut completed = 0usize;
        {
            let mut slots = self.outcomes.lock();
            for (position, outcome) in outcomes {
                if let Some(slot @ None) = slots.get_mut(position) {
                    *slot = Some(outcome);
                    completed += 1;
                }
            }
        }
        if completed > 0 && self.remaining.fetch_sub(completed, Ordering::AcqRel) == completed {
            let all = std::mem::take(&mut *self.outcomes.lock());
            if let Some(done) = self.done.lock().take() {
                // The client may have disconnected; its transactions are still recorded.
                let _ = done.send(all.into_iter().flatten().collect());
            }
        }
    }
}

/// Outcomes of one submission that are waiting for a block to become final.
pub(crate) struct Reply {
    pub submission: Arc<Submission>,
    pub outcomes: Vec<(usize, SubmitOutcome)>,
}

impl Reply {
    pub(crate) fn send(self) {
        self.submission.complete(self.outcomes);
    }
}

/// A message to the sequencer.
pub(crate) enum ToSequencer {
    Checked(crate::pipeline::admission::CheckedJob),
    /// A job that has come through the slow lane.
    SlowLane(crate::pipeline::admission::CheckedJob),
    /// A membership notice; only a leader records it.
    Notice(Notice, Vec<NoticeSignature>),
    /// A height that the cluster has committed.
    Committed(Box<CommittedBlock>),
    /// Notify the sender once all blocks produced so far are committed.
    Barrier(oneshot::Sender<()>),
    /// Close the open block and produce no more until resumed.
    Pause,
    /// Resume after a pause.
    Resume,
    /// This node leads and has executed everything committed before its term.
    Lead,
    /// This node no longer leads.
    Follow,
    Proof(ProofQuery),
    /// A query for the roots of all tables at a height.
    Tables(TableQuery),
    /// Checkpoint a partition at the next block boundary.
    Checkpoint(u16, InFlightToken),
    Stop,
}

/// Returns the outcome of a recorded transaction.
pub(crate) fn recorded(entry: &Entry) -> SubmitOutcome {
    SubmitOutcome::Recorded {
        id: TransactionId(entry.record.id.0),
        height: entry.record.height,
        position: entry.record.position,
        result: entry.result,
        failed_operation: entry.failed_operation,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::entry_pool::tests::entry;

    #[test]
    fn one_payment_does_not_keep_a_request_of_refused_ones_in_memory() {
        for (recorded, is_copied) in [(2, true), (60, false)] {
            let request: Bytes = (0..100).flat_map(|number| [number; 200]).collect();
            let raws: Vec<Bytes> = request.chunks(200).map(|raw| request.slice_ref(raw)).collect();
            let (submission, _) = Submission::new(&raws, None);
            let mut entries: Vec<Entry> = raws.into_iter().take(recorded).map(entry).collect();
            submission.detach(&mut entries);
            assert_eq!(request.is_unique(), is_copied);
            assert!(entries.iter().zip(request.chunks(200)).all(|(entry, raw)| entry.raw == raw));
        }
    }
}
