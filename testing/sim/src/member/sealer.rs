//! The sealer task, which computes roots, headers and block encodings. Models the node's
//! `sealer.rs`.

use super::sequencer::{Batch, BatchBlock, Origin, Reply};
use super::start;
use super::{Event, Member};
use crate::time::sleep;
use bytes::Bytes;
use kanjo_ledger::block::roots;
use kanjo_ledger::{BlockContext, BlockEffects};
use kanjo_proof::merkle::Frontier;
use kanjo_types::block::HEADER_VERSION;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::Membership;
use kanjo_types::stored::{Entry, append_entry, append_head, append_tail, is_stored_as};
use kanjo_types::{Certificate, Hash, Header};
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;

/// A sealed batch, with the replies and barriers that wait for it.
pub(crate) struct SealedBatch {
    pub block: Option<SealedBlock>,
    pub replies: Vec<Reply>,
    pub barriers: Vec<oneshot::Sender<()>>,
}

/// A block that this node proposed or re-executed.
pub(crate) struct SealedBlock {
    pub header: Header,
    pub hash: Hash,
    /// The encoding, for a locally proposed block only.
    pub bytes: Bytes,
    pub is_local: bool,
    pub membership: Arc<Membership>,
    /// A description of how this node's result differs from the leader's, if it does.
    pub difference: Option<String>,
    /// The state root of this node's own trees.
    pub computed: Hash,
}

/// State of the sealer task.
pub(crate) struct Sealer {
    pub member: Arc<Member>,
    pub history: Frontier,
}

impl Sealer {
    pub(crate) async fn run(mut self, mut batches: UnboundedReceiver<Batch>) {
        while let Some(batch) = batches.recv().await {
            if !self.member.is_alive() {
                return;
            }
            sleep(self.member.rng.micros(20, 600)).await;
            let is_local =
                batch.block.as_ref().is_some_and(|block| matches!(block.origin, Origin::Proposed));
            if is_local {
                // The permit is returned when the block is final. The semaphore is closed when the
                // node stops.
                let Ok(permit) = self.member.in_flight.acquire().await else { return };
                permit.forget();
            }
            if !self.member.is_alive() {
                return;
            }
            let block = batch.block.map(|block| self.seal(block));
            let sealed = SealedBatch { block, replies: batch.replies, barriers: batch.barriers };
            let _ = self.member.inboxes.finality.send(Event::Sealed(Box::new(sealed)));
        }
    }

    fn seal(&mut self, block: BatchBlock) -> SealedBlock {
        let BatchBlock { context, entries, effects, origin, membership } = block;
        let (header, bytes, difference, computed) = match &origin {
            Origin::Proposed => {
                let (header, computed) =
                    self.header(context, &entries, effects, &membership, self.member.me);
                let bytes = encode(&header, &entries);
                (header, bytes, None, computed)
            }
            Origin::Empty(placed) => {
                let computed = self.member.sealed.lock().trees.root();
                (placed.header.clone(), Bytes::new(), None, computed)
            }
            Origin::Replayed(placed, content) => {
                let producer = placed.header.producer;
                let (header, computed) =
                    self.header(context, &entries, effects, &membership, producer);
                let same = header == placed.header
                    && is_stored_as(&header, &Certificate::no_votes(), &entries, content);
                let difference = (!same).then(|| {
                    format!("re-executing the block at {} gave a different result", context.height)
                });
                (placed.header.clone(), Bytes::new(), difference, computed)
            }
        };
        let hash = header.hash();
        self.history.push(hash);
        self.member.sealed.lock().last = header.clone();
        let is_local = matches!(origin, Origin::Proposed);
        SealedBlock { header, hash, bytes, is_local, membership, difference, computed }
    }

    /// Returns the header derived from the execution results, and the actual state root.
    fn header(
        &self,
        context: BlockContext,
        entries: &[Entry],
        effects: BlockEffects,
        membership: &Membership,
        producer: u16,
    ) -> (Header, Hash) {
        let roots = roots(entries);
        let mut sealed = self.member.sealed.lock();
        sealed.trees.update(&effects.leaves);
        let computed = sealed.trees.root();
        let mut state_root = computed;
        if start::lies(&self.member) {
            // Simulate a balance that was corrupted in memory.
            state_root.0 = state_root.0.map(|byte| !byte);
        }
        let header = Header {
            version: HEADER_VERSION,
            chain: self.member.sim.chain,
            height: context.height,
            parents: vec![sealed.last.hash()],
            time_ms: context.time_ms,
            producer,
            transactions: narrow(entries.len(), "a block holds a bounded number of transactions"),
            transactions_root: roots.transactions,
            receipts_root: roots.receipts,
            state_root,
            history_root: self.history.root(),
            membership_hash: sealed.last.next_membership_hash(membership),
            fees: effects.fees,
            supply: effects.supply,
        };
        (header, computed)
    }
}

fn encode(header: &Header, entries: &[Entry]) -> Bytes {
    let mut bytes = Vec::new();
    append_head(header, &Certificate::no_votes(), &mut bytes);
    entries.iter().for_each(|entry| append_entry(entry, &mut bytes));
    append_tail(&[], &mut bytes);
    Bytes::from(bytes)
}
