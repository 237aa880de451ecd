//! Post-commit publishing: once a block is final, sends the replies, advances the tip, and feeds
//! streams, the index and the state store.

use crate::pipeline::sealer::{SealedBatch, SealedBlock, SealedSummary};
use crate::pipeline::submission::Reply;
use crossbeam_channel::Sender;
use kanjo_api::SubmitOutcome;
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::metrics::Metrics;
use kanjo_node_data::persist::indexer::IndexQueue;
use kanjo_node_data::persist::protocol::ActiveProtocol;
use kanjo_node_data::persist::store::BlockStore;
use kanjo_node_data::query::proofs::PendingProof;
use kanjo_node_data::query::tables::PendingTables;
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::storage::flush::FlushJob;
use kanjo_types::Header;
use kanjo_types::membership::Membership;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::broadcast;

/// The channel on which block streams receive the headers of final blocks.
pub type BlockStreams = broadcast::Sender<Arc<Header>>;

/// Publishes everything that was waiting for finality.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Publisher {
    pub store: Arc<BlockStore>,
    pub streams: BlockStreams,
    pub metrics: Arc<Metrics>,
    pub protocol: Arc<ActiveProtocol>,
    pub health: HealthMonitor,
    pub write_behind: WriteBehind,
}

/// The route by which write-behind work reaches the indexer and the flusher.
pub enum WriteBehind {
    /// Directly, because the block log already holds the certificates.
    Direct(WriteBehindQueues),
    /// Through the certificate writer: neither may contain a height whose certificate a crash could
    /// lose.
    AfterCertificates(Sender<PersistJob>),
}

/// The write-behind work of a final height.
#[derive(Default)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct PersistJob {
    pub signed: Option<SignedHeader>,
    /// The height and the summary of its entries.
    pub index: Option<(u64, SealedSummary)>,
    pub flush: Option<FlushJob>,
}

impl Publisher {
    /// Publishes a batch whose block, and every earlier one, is final.
    pub(crate) fn publish_batch(&self, mut sealed: SealedBatch, signed: Option<SignedHeader>) {
        let index = sealed.block.take().map(|block| self.publish_block(block));
        sealed.answers.proofs.into_iter().for_each(PendingProof::send);
        sealed.answers.tables.into_iter().for_each(PendingTables::send);
        let refused = sealed.replies.iter().flat_map(|reply| &reply.outcomes);
        let refused =
            refused.filter(|(_, outcome)| matches!(outcome, SubmitOutcome::Refused { .. })).count();
        self.metrics.refused.fetch_add(refused as u64, Ordering::Relaxed);
        sealed.replies.into_iter().for_each(Reply::send);
        self.persist(PersistJob { signed, index, flush: sealed.flush.map(FlushJob::State) });
    }

    /// Advances the tip to a final height that has no batch: the genesis, or any height on a
    /// witness. `witness_membership` is the membership that a witness must flush.
    pub(crate) fn advance_tip(
        &self,
        signed: &SignedHeader,
        witness_membership: Option<Arc<Membership>>,
    ) {
        let header = &signed.header;
        witness_membership.iter().for_each(|membership| self.follow_protocol(membership));
        self.store.advance_tip(header, header.hash());
        self.metrics.sub_blocks.store(header.sub_blocks.len() as u64, Ordering::Relaxed);
        let is_empty = header.transactions == 0 && header.height > 0;
        let index = is_empty.then(|| (header.height, SealedSummary::default()));
        let flush = witness_membership.map(|it| FlushJob::Witness(self.store.tip(), it));
        self.persist(PersistJob { signed: Some(signed.clone()), index, flush });
    }

    /// Records the protocol version of a final membership, and stops a node that lacks it.
    fn follow_protocol(&self, membership: &Membership) {
        if let Err(error) = self.protocol.advance(membership.protocol) {
            self.health.fail(error.to_string());
        }
    }

    fn persist(&self, job: PersistJob) {
        match &self.write_behind {
            WriteBehind::Direct(queues) => queues.dispatch(job),
            WriteBehind::AfterCertificates(certificate_writer) => {
                // The receiver is gone only when the node is stopping.
                let _ = certificate_writer.send(job);
            }
        }
    }

    fn publish_block(&self, block: SealedBlock) -> (u64, SealedSummary) {
        let SealedBlock { header, hash, summary, membership, .. } = block;
        self.follow_protocol(&membership);
        let metrics = &self.metrics;
        metrics.blocks.fetch_add(1, Ordering::Relaxed);
        metrics.sub_blocks.store(header.sub_blocks.len() as u64, Ordering::Relaxed);
        metrics.transactions.fetch_add(u64::from(header.transactions), Ordering::Relaxed);
        metrics.activity.record_block(header.transactions, summary.payments);
        let height = header.height;
        self.store.advance_tip(&header, hash);
        if self.streams.receiver_count() > 0 {
            let _ = self.streams.send(Arc::new(header));
        }
        (height, summary)
    }
}

/// The queues of the indexer and the flusher, which end when this is dropped.
pub struct WriteBehindQueues {
    /// The queue of the indexer.
    pub index: IndexQueue,
    /// Unbounded, because only one flush of an executor exists at a time.
    pub flushes: Sender<FlushJob>,
}

impl WriteBehindQueues {
    /// Passes a job to the indexer and the flusher.
    pub(crate) fn dispatch(&self, job: PersistJob) {
        if let Some((height, SealedSummary { index_items, is_incomplete: false, .. })) = job.index {
            self.index.offer(height, index_items);
        }
        // The receiver is gone only when the node is stopping.
        job.flush.into_iter().for_each(|flush| drop(self.flushes.send(flush)));
    }
}
