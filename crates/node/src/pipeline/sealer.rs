//! The sealer: computes a block's transaction, receipt and state roots, builds its header and
//! encodes it. On a single-node ledger it also signs the vote. For a block from another leader, it
//! checks that header and encoding are identical instead.

use crate::metrics::{Metrics, Stage};
use crate::persist::checkpointer::PartitionCheckpoint;
use crate::persist::data::Voter;
use crate::pipeline::block_summary::{self, EncodedBody, SealedSummary};
use crate::pipeline::in_flight::InFlightLimiter;
use crate::pipeline::sequencer::{Batch, Origin, UnsealedBlock};
use crate::pipeline::submission::Reply;
use crate::query::proofs::PendingProof;
use crate::query::tables::{PendingTables, TableQueryQueue};
use bytes::Bytes;
use crossbeam_channel::Receiver;
use kanjo_ledger::block::Roots;
use kanjo_ledger::block::validate::BlockMismatch;
use kanjo_ledger::{BlockContext, BlockEffects};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::merkle::AppendTree;
use kanjo_proof::state::{LeafUpdate, StateTree};
use kanjo_types::block::{Certificate, HEADER_VERSION, Header};
use kanjo_types::invariant::narrow;
use kanjo_types::membership::Membership;
use kanjo_types::stored::Entry;
use kanjo_types::{ChainId, Hash};
use parking_lot::RwLock;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Minimum number of leaves that justifies another thread: about a millisecond of hashing.
const LEAVES_PER_THREAD_MIN: usize = 4_096;

/// A batch whose block is ready to be written or voted for, with everything that waits for it.
pub(crate) struct SealedBatch {
    pub block: Option<SealedBlock>,
    pub replies: Vec<Reply>,
    pub proofs: Vec<PendingProof>,
    pub tables: Vec<PendingTables>,
    pub checkpoints: Vec<PartitionCheckpoint>,
    pub barriers: Vec<oneshot::Sender<()>>,
}

pub(crate) struct SealedBlock {
    pub header: Header,
    pub hash: Hash,
    /// The encoded block, if it was produced locally.
    pub bytes: Bytes,
    pub summary: SealedSummary,
    /// Whether the block was produced locally; in a cluster it still has to be proposed.
    pub is_local: bool,
    /// The membership after the block.
    pub membership: Arc<Membership>,
    /// How the local result differs from the proposer's, if it does.
    pub difference: Option<BlockMismatch>,
}

/// The way in which blocks are certified.
pub(crate) enum CertifyMode {
    /// By this node alone; the certificate is stored in the block.
    SingleNode {
        voter: Voter,
        /// SHA-256 of the running binary.
        measurement: Hash,
    },
    /// By the cluster; local blocks are subject to the in-flight limit.
    Cluster { me: u16, limiter: Arc<InFlightLimiter> },
}

/// Passes a batch to the writer or, in a cluster, to the finality thread. Returns `false` if that
/// stage has stopped.
pub(crate) type NextStage = Box<dyn Fn(SealedBatch) -> bool + Send>;

/// The sealer thread.
pub(crate) struct Sealer {
    pub chain: ChainId,
    /// The tree over all header hashes, which only this stage extends.
    pub history: Arc<RwLock<AppendTree>>,
    /// Checked for subscribers, which need a block's decoded entries.
    pub metrics: Arc<Metrics>,
    pub batches: Receiver<Batch>,
    pub next: NextStage,
    pub trees: StateTree,
    /// The number of signature verification threads.
    pub cores: usize,
    pub certify_mode: CertifyMode,
    /// The epoch of the membership that votes on the next height.
    pub epoch: u64,
    pub last: SignedHeader,
    pub table_queries: TableQueryQueue,
}

impl Sealer {
    /// Runs until the input or output channel is closed. Returns the state trees, so that a
    /// rollback can undo them in memory.
    pub(crate) fn run(mut self) -> StateTree {
        self.work();
        self.trees
    }

    fn work(&mut self) {
        let cpu = self.metrics.thread(Stage::Tree);
        while let Ok(batch) = self.batches.recv() {
            let block = batch.block.map(|block| self.seal(block));
            let proofs = batch.proofs.into_iter();
            let proofs = proofs.filter_map(|query| query.prove(&self.trees, &self.last)).collect();
            let tables = self.table_queries.poll(batch.tables, &self.last.header, &self.trees);
            let Batch { replies, mut checkpoints, barriers, .. } = batch;
            checkpoints
                .iter_mut()
                .for_each(|checkpoint| checkpoint.capture_base_levels(&self.trees));
            let sealed = SealedBatch { block, replies, proofs, tables, checkpoints, barriers };
            if let (CertifyMode::Cluster { limiter, .. }, Some(block)) =
                (&self.certify_mode, &sealed.block)
                && block.is_local
                && !limiter.acquire(block.bytes.len())
            {
                return;
            }
            if !(self.next)(sealed) {
                return;
            }
            cpu.lap();
        }
    }

    fn seal(&mut self, block: UnsealedBlock) -> SealedBlock {
        let UnsealedBlock { context, entries, effects, origin, membership } = block;
        let voters = self.last.header.next_membership_hash(&membership);
        let (header, certificate, bytes, summary, difference) = match &origin {
            Origin::Local => {
                let (body, roots, summary) = EncodedBody::encode(&entries);
                let header = self.header(context, &entries, roots, effects, voters, self.me());
                let certificate = self.certificate(&header);
                let bytes = body.with_head(&header, &certificate);
                (header, certificate, bytes, summary, None)
            }
            Origin::Empty(assigned) => (
                assigned.header.clone(),
                Certificate::no_votes(),
                Bytes::new(),
                SealedSummary::default(),
                None,
            ),
            Origin::Remote(assigned, bytes) => {
                let (is_same, roots, summary) =
                    block_summary::compare(&assigned.header, &entries, bytes);
                let header = self.header(
                    context,
                    &entries,
                    roots,
                    effects,
                    voters,
                    assigned.header.producer,
                );
                let difference = difference(&assigned.header, &header, is_same);
                (header, Certificate::no_votes(), Bytes::new(), summary, difference)
            }
        };
        let hash = header.hash();
        {
            let mut history = self.history.write();
            assert_eq!(history.len(), context.height, "the history holds every earlier header");
            history.push(hash);
        }
        self.last = SignedHeader { header: header.clone(), certificate };
        self.epoch = membership.epoch;
        SealedBlock {
            header,
            hash,
            bytes,
            summary,
            is_local: matches!(origin, Origin::Local),
            membership,
            difference,
        }
    }

    fn me(&self) -> u16 {
        match &self.certify_mode {
            CertifyMode::SingleNode { voter, .. } => voter.position,
            CertifyMode::Cluster { me, .. } => *me,
        }
    }

    fn certificate(&self, header: &Header) -> Certificate {
        let CertifyMode::SingleNode { voter, measurement } = &self.certify_mode else {
            return Certificate::no_votes();
        };
        voter.certify(measurement, self.epoch, header)
    }

    /// Updates the state trees. A large block's partitions are spread over half of the cores; the
    /// others are left to verify and execute the next blocks.
    fn update_trees(&mut self, leaves: &[LeafUpdate]) {
        let metrics = &self.metrics;
        let threads = (leaves.len() / LEAVES_PER_THREAD_MIN).min(self.cores / 2);
        self.trees.update_parallel(leaves, threads, |shares| {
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
    }

    /// Updates the state trees and builds the header of an executed block.
    fn header(
        &mut self,
        context: BlockContext,
        entries: &[Entry],
        roots: Roots,
        effects: BlockEffects,
        membership_hash: Hash,
        producer: u16,
    ) -> Header {
        self.update_trees(&effects.leaves);
        Header {
            version: HEADER_VERSION,
            chain: self.chain,
            height: context.height,
            parents: vec![self.last.header.hash()],
            time_ms: context.time_ms,
            producer,
            transactions: narrow(entries.len(), "blocks are bounded"),
            transactions_root: roots.transactions,
            receipts_root: roots.receipts,
            state_root: self.trees.root(),
            history_root: self.history.read().root(),
            membership_hash,
            fees: effects.fees,
            supply: effects.supply,
        }
    }
}

/// Returns the first difference between the proposed and the computed block, or `None` if they are
/// identical.
fn difference(found: &Header, computed: &Header, is_same: bool) -> Option<BlockMismatch> {
    if found == computed && is_same {
        return None;
    }
    let parts = [
        ("the transactions root", found.transactions_root, computed.transactions_root),
        ("the receipts root", found.receipts_root, computed.receipts_root),
        ("the state root", found.state_root, computed.state_root),
        ("the header", found.hash(), computed.hash()),
    ];
    let differs = parts.into_iter().find(|(_, found, computed)| found != computed);
    // Same header but different bytes: the leader's block body is not what it signed.
    let (what, found, computed) =
        differs.unwrap_or(("the encoding", found.hash(), computed.hash()));
    Some(BlockMismatch::Result { what, found, computed })
}
