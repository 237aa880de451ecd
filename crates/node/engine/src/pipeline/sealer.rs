//! The sealer thread: drives the [sealer](kanjo_replica::pipeline::sealer) of `kanjo-replica`,
//! spreads its hashing over the cores, and answers the queries for proofs and table roots.

use crate::pipeline::in_flight::InFlightLimiter;
use crate::pipeline::sequencer::{Batch, StateQuery};
use crossbeam_channel::Receiver;
use kanjo_node_data::metrics::{Metrics, Stage};
use kanjo_node_data::persist::data::Voter;
use kanjo_node_data::persist::indexer::{add_index_entries, is_slow_to_index};
use kanjo_node_data::query::proofs::{PendingProof, ResolvedQuery};
use kanjo_node_data::query::tables::{PendingTables, TableQueryQueue};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::state::{LeafUpdate, StateTree};
use kanjo_replica::pipeline::sealer::{self, Environment, Sealer, Summary};
use kanjo_store::index::IndexEntry;
use kanjo_types::Hash;
use kanjo_types::block::{Certificate, Header};
use kanjo_types::stored::Entry;
use std::sync::Arc;

/// Minimum number of leaves that justifies another thread: about a millisecond of hashing.
const LEAVES_PER_THREAD_MIN: usize = 4_096;

pub(crate) type SealedBatch = sealer::SealedBatch<SealedSummary, Answers>;
pub(crate) type SealedBlock = sealer::SealedBlock<SealedSummary>;

/// The data that the stages after the sealer need from a block's entries.
#[derive(Default)]
pub struct SealedSummary {
    /// The block's index entries.
    pub index_items: Vec<IndexEntry>,
    /// Whether some of them are missing, so that the indexer must read the block from the log.
    pub is_incomplete: bool,
    /// The number of payments that the block made.
    pub payments: u64,
}

impl Summary for SealedSummary {
    fn with_capacity(entries: usize) -> Self {
        // A simple payment has an id and three terms.
        Self { index_items: Vec::with_capacity(4 * entries), ..Self::default() }
    }

    fn add(&mut self, entries: &[Entry]) {
        self.is_incomplete |= entries.iter().any(is_slow_to_index);
        let entries = entries.iter().filter(|entry| !is_slow_to_index(entry));
        self.payments += add_index_entries(entries, &mut self.index_items);
    }
}

/// The responses to a batch's queries, which wait until its block is final.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Answers {
    pub proofs: Vec<PendingProof>,
    pub tables: Vec<PendingTables>,
}

/// The way in which blocks are certified.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub enum CertifyMode {
    /// By this node alone; the certificate is stored in the block.
    SingleNode {
        voter: Voter,
        /// SHA-256 of the running binary.
        measurement: Hash,
    },
    /// By the cluster; local blocks are subject to the in-flight limit.
    Cluster { me: u16, limiter: Arc<InFlightLimiter> },
}

impl CertifyMode {
    /// Returns this node's member number.
    pub fn me(&self) -> u16 {
        match self {
            Self::SingleNode { voter, .. } => voter.position,
            Self::Cluster { me, .. } => *me,
        }
    }
}

/// Passes a batch to the writer or, in a cluster, to the finality thread. Returns `false` if that
/// stage has stopped.
pub type NextStage = Box<dyn Fn(SealedBatch) -> bool + Send>;

/// The channels and handles of the sealer thread.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct SealerThread {
    pub metrics: Arc<Metrics>,
    pub batches: Receiver<Batch>,
    pub next: NextStage,
    /// The number of signature verification threads.
    pub cores: usize,
    pub certify_mode: CertifyMode,
    pub table_queries: TableQueryQueue,
}

impl SealerThread {
    /// Runs until the input or output channel is closed. Returns the state trees, so that a
    /// rollback can undo them in memory.
    pub fn run(mut self, mut sealer: Sealer) -> StateTree {
        let metrics = self.metrics.clone();
        let cpu = metrics.thread(Stage::Tree);
        while let Ok(batch) = self.batches.recv() {
            let sealed = sealer.seal(batch, &mut self);
            if let (CertifyMode::Cluster { limiter, .. }, Some(block)) =
                (&self.certify_mode, &sealed.block)
                && block.is_local
                && !limiter.acquire(block.bytes.len())
            {
                break;
            }
            if !(self.next)(sealed) {
                break;
            }
            cpu.lap();
        }
        sealer.trees
    }
}

impl Environment for SealerThread {
    type Summary = SealedSummary;
    type Query = StateQuery<ResolvedQuery>;
    type Answers = Answers;

    /// A large block's partitions are spread over half of the cores; the others are left to verify
    /// and execute the next blocks.
    fn update_trees(&self, trees: &mut StateTree, leaves: &[LeafUpdate]) -> Hash {
        let metrics = &self.metrics;
        let threads = (leaves.len() / LEAVES_PER_THREAD_MIN).min(self.cores / 2);
        trees.update_parallel(leaves, threads, |shares| {
            let [own, others @ ..] = shares else { return };
            std::thread::scope(|scope| {
                for share in others {
                    // If the thread cannot be spawned, its share is processed on this thread
                    // afterwards.
                    let _ = std::thread::Builder::new().spawn_scoped(scope, || {
                        let cpu = metrics.thread(Stage::Tree);
                        share.update();
                        cpu.lap();
                    });
                }
                own.update();
            });
        });
        trees.root()
    }

    fn certify(&self, epoch: u64, header: &Header) -> Certificate {
        let CertifyMode::SingleNode { voter, measurement } = &self.certify_mode else {
            return Certificate::no_votes();
        };
        voter.certify(measurement, epoch, header)
    }

    fn answer(
        &mut self,
        queries: Vec<Self::Query>,
        trees: &StateTree,
        last: &SignedHeader,
    ) -> Answers {
        let (mut proofs, mut tables) = (Vec::new(), Vec::new());
        for query in queries {
            match query {
                StateQuery::Proof(query) => proofs.extend(query.prove(trees, last)),
                StateQuery::Tables(query) => tables.push(query),
            }
        }
        Answers { proofs, tables: self.table_queries.poll(tables, &last.header, trees) }
    }
}
