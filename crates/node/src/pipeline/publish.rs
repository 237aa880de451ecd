//! Post-commit publishing: once a block is final, sends the replies, advances the tip, and feeds
//! streams, the MVCC store, the index and checkpoints.

use crate::cluster::commit::witness;
use crate::persist::background::{IndexJob, PartitionCheckpoint};
use crate::persist::mvcc_feed::MvccUpdate;
use crate::pipeline::block_summary::SealedSummary;
use crate::pipeline::entry_pool::Entries;
use crate::pipeline::sealer::{SealedBatch, SealedBlock};
use crate::query::proofs;
use crate::shared::{FinalBlock, Health, Shared, Tip};
use crossbeam_channel::Sender;
use kanjo_api::{BlockSummary, SubmitOutcome};
use kanjo_proof::light_client::SignedHeader;
use kanjo_types::membership::Membership;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Publishes everything that was waiting for finality.
pub(crate) struct Publisher {
    pub shared: Arc<Shared>,
    pub write_behind: WriteBehind,
}

/// The route by which write-behind work reaches the indexer and the checkpointer.
pub(crate) enum WriteBehind {
    /// Directly, because the block log already holds the certificates.
    Direct { index: Sender<IndexJob>, checkpoints: Sender<PartitionCheckpoint> },
    /// Through the certificate writer: neither may contain a height whose certificate a crash could
    /// lose.
    AfterCertificates(Sender<PersistJob>),
}

/// The write-behind work of a final height.
#[derive(Default)]
pub(crate) struct PersistJob {
    pub signed: Option<SignedHeader>,
    /// The height and the summary of its entries.
    pub index: Option<(u64, SealedSummary)>,
    pub checkpoints: Vec<PartitionCheckpoint>,
}

impl Publisher {
    /// Publishes a batch whose block, and every earlier one, is final.
    pub(crate) fn publish_batch(&self, mut sealed: SealedBatch, signed: Option<SignedHeader>) {
        let index = sealed.block.take().map(|block| self.publish_block(block));
        proofs::send_pending(&mut sealed);
        let completed: usize = sealed.replies.iter().map(|reply| reply.outcomes.len()).sum();
        let refused = sealed.replies.iter().flat_map(|reply| &reply.outcomes);
        let refused =
            refused.filter(|(_, outcome)| matches!(outcome, SubmitOutcome::Refused { .. })).count();
        self.shared.metrics.refused.fetch_add(refused as u64, Ordering::Relaxed);
        self.shared.in_flight.fetch_sub(completed, Ordering::AcqRel);
        sealed.replies.into_iter().for_each(crate::shared::Reply::send);
        self.persist(PersistJob { signed, index, checkpoints: sealed.checkpoints });
    }

    /// Advances the tip to a final height that has no batch: the genesis, or any height on a
    /// witness. `witness_membership` is the membership that a witness must checkpoint.
    pub(crate) fn advance_tip(
        &self,
        signed: &SignedHeader,
        witness_membership: Option<Arc<Membership>>,
    ) {
        let header = &signed.header;
        self.shared.tip.send_modify(|tip| {
            *tip = Tip {
                height: header.height,
                header_hash: header.hash(),
                time_ms: header.time_ms,
                transactions: tip.transactions + u64::from(header.transactions),
            };
        });
        let is_empty = header.transactions == 0 && header.height > 0;
        let index = is_empty.then(|| (header.height, SealedSummary::default()));
        if is_empty {
            self.feed_mvcc(header.height, &Arc::default());
        }
        let transactions = self.shared.tip().transactions;
        let checkpoint = witness_membership
            .map(|membership| witness::new_checkpoint(header.height, transactions, membership));
        let checkpoints = checkpoint.into_iter().collect();
        self.persist(PersistJob { signed: Some(signed.clone()), index, checkpoints });
    }

    /// Sends a block to the MVCC store. If the queue is full, the feeder reads it from the log
    /// instead.
    fn feed_mvcc(&self, height: u64, entries: &Arc<Entries>) {
        if let Some((_, blocks)) = &self.shared.mvcc {
            let _ = blocks.try_send(MvccUpdate { height, entries: Arc::clone(entries) });
        }
    }

    fn persist(&self, job: PersistJob) {
        match &self.write_behind {
            WriteBehind::Direct { index, checkpoints } => {
                dispatch_write_behind(&self.shared, job, index, checkpoints)
            }
            WriteBehind::AfterCertificates(certificate_writer) => {
                // The receiver is gone only when the node is stopping.
                let _ = certificate_writer.send(job);
            }
        }
    }

    fn publish_block(&self, block: SealedBlock) -> (u64, SealedSummary) {
        let SealedBlock { header, hash, content, summary: notes, .. } = block;
        let metrics = &self.shared.metrics;
        metrics.blocks.fetch_add(1, Ordering::Relaxed);
        metrics.transactions.fetch_add(u64::from(header.transactions), Ordering::Relaxed);
        self.shared.tip.send_modify(|tip| {
            *tip = Tip {
                height: header.height,
                header_hash: hash,
                time_ms: header.time_ms,
                transactions: tip.transactions + u64::from(header.transactions),
            };
        });
        if let Some(entries) = content.decoded() {
            self.feed_mvcc(header.height, entries);
        }
        if self.shared.blocks.receiver_count() > 0 {
            let summary = BlockSummary {
                height: header.height,
                time_ms: header.time_ms,
                producer: header.producer,
                producer_name: self.shared.producer_name(header.producer),
                transactions: header.transactions,
                fees: header.fees,
                hash,
            };
            let _ = self.shared.blocks.send(Arc::new(FinalBlock { summary, content }));
        }
        (header.height, notes)
    }
}

/// Passes a job to the indexer and the checkpointer.
pub(crate) fn dispatch_write_behind(
    shared: &Shared,
    job: PersistJob,
    index: &Sender<IndexJob>,
    checkpoints: &Sender<PartitionCheckpoint>,
) {
    // If the queue is full, the indexer reads the block from the log, so finality never waits for
    // it.
    if let Some((height, SealedSummary { index_items: facts, .. })) = job.index {
        // Index entries are a tenth of the size of their block, so many blocks can be queued.
        let _ = index.try_send(IndexJob { height, index_items: facts });
    }
    for checkpoint in job.checkpoints {
        // The log has everything, so a checkpoint is dropped rather than delaying finality when the
        // queue is full. At shutdown it is worth waiting, because each checkpoint speeds up the
        // next start.
        if shared.health() == Health::Stopping {
            let _ = checkpoints.send(checkpoint);
        } else {
            let _ = checkpoints.try_send(checkpoint);
        }
    }
}
