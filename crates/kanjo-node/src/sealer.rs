//! The sealer: roots over a block's transactions, receipts and state, the header, the bytes. On a
//! ledger of one node also the vote. For a block that another node made it compares instead: header
//! and bytes must be the same.

use crate::background::PartitionCopy;
use crate::cluster::finality::Event;
use crate::content::{self, Body, Content, Notes};
use crate::data::Voter;
use crate::flow::Flow;
use crate::metrics::Stage;
use crate::proofs::PendingProof;
use crate::sequencer::{Batch, BatchBlock, Origin};
use crate::shared::{Reply, Shared};
use crate::tables::{PendingTables, WaitingTables};
use bytes::Bytes;
use crossbeam_channel::{Receiver, Sender};
use kanjo_ledger::block::Roots;
use kanjo_ledger::recompute::Difference;
use kanjo_ledger::{BlockContext, BlockEffects};
use kanjo_proof::state::{LeafUpdate, StateTree};
use kanjo_proof::trust::SignedHeader;
use kanjo_types::Hash;
use kanjo_types::block::{
    Certificate, HEADER_VERSION, Header, Vote, challenge, integrity_answer, vote_digest,
};
use kanjo_types::membership::Membership;
use kanjo_types::stored::Entry;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Leaves for which another thread is worth its start: about a millisecond of hashing.
const SHARE_LEAVES_MIN: usize = 4_096;

/// A block ready to be written or voted for, with everything that waits for it.
pub(crate) struct Sealed {
    pub block: Option<SealedBlock>,
    pub replies: Vec<Reply>,
    pub proofs: Vec<PendingProof>,
    pub tables: Vec<PendingTables>,
    pub copies: Vec<PartitionCopy>,
    pub marks: Vec<oneshot::Sender<()>>,
}

pub(crate) struct SealedBlock {
    pub header: Header,
    pub hash: Hash,
    /// Of a block made here: its encoding.
    pub bytes: Bytes,
    pub content: Content,
    pub notes: Notes,
    /// Made here, and in a cluster still to be proposed.
    pub is_made: bool,
    /// The membership after the block.
    pub membership: Arc<Membership>,
    /// What this node computed otherwise than the block's leader.
    pub difference: Option<Difference>,
}

/// Who certifies.
pub(crate) enum Sealing {
    /// This node alone: the certificate is in the block.
    Alone {
        voter: Voter,
        /// SHA-256 of the program that runs.
        measurement: Hash,
    },
    /// The cluster; blocks made here wait for room.
    Cluster { me: u16, flow: Arc<Flow> },
}

/// Who gets sealed batches.
pub(crate) enum Next {
    /// On a ledger of one node.
    Writer(Sender<Sealed>),
    /// In a cluster.
    Finality(Sender<Event>),
}

impl Next {
    /// False when nobody is there any more.
    fn send(&self, sealed: Sealed) -> bool {
        match self {
            Self::Writer(writer) => writer.send(sealed).is_ok(),
            Self::Finality(events) => events.send(Event::Sealed(Box::new(sealed))).is_ok(),
        }
    }
}

pub(crate) struct Sealer {
    pub shared: Arc<Shared>,
    pub batches: Receiver<Batch>,
    pub next: Next,
    pub trees: StateTree,
    /// As many as check signatures.
    pub cores: usize,
    pub sealing: Sealing,
    /// The membership that decides on the next height.
    pub epoch: u64,
    pub last: SignedHeader,
    pub waiting: WaitingTables,
}

/// The vote of `voter` over a header, as the only voter: nobody proposed the block to it. The
/// answer is made in the process, for the program that it runs.
pub(crate) fn certify(
    voter: &Voter,
    measurement: &Hash,
    epoch: u64,
    header: &Header,
) -> Certificate {
    let hash = header.hash();
    let parent = header.parents.first().copied().unwrap_or_default();
    let seed = challenge(&parent, &[]);
    let answer = integrity_answer(measurement, &voter.certificate, &seed, &hash);
    let signature = voter.key.sign(&vote_digest(epoch, header.height, &hash, &answer));
    Certificate { epoch, votes: vec![Vote { voter: voter.position, answer, signature }] }
}

impl Sealer {
    /// Works until nothing comes any more, or nobody takes what is sealed. What a member has to
    /// take back, it takes back from these trees.
    pub(crate) fn run(mut self) {
        self.work();
        if self.shared.is_rewinding() {
            *self.shared.left_trees.lock() = Some(self.trees);
        }
    }

    fn work(&mut self) {
        let cpu = self.shared.metrics.thread(Stage::Tree);
        while let Ok(batch) = self.batches.recv() {
            let block = batch.block.map(|block| self.seal(block));
            let proofs = batch.proofs.into_iter();
            let proofs = proofs.filter_map(|query| query.prove(&self.trees, &self.last)).collect();
            let tables = self.waiting.look(batch.tables, &self.last.header, &self.trees);
            let Batch { replies, mut copies, marks, .. } = batch;
            copies.iter_mut().for_each(|copy| copy.note_trees(&self.trees));
            let sealed = Sealed { block, replies, proofs, tables, copies, marks };
            if let (Sealing::Cluster { flow, .. }, Some(block)) = (&self.sealing, &sealed.block)
                && block.is_made
                && !flow.enter(block.bytes.len())
            {
                return;
            }
            if !self.next.send(sealed) {
                return;
            }
            cpu.lap();
        }
    }

    fn seal(&mut self, block: BatchBlock) -> SealedBlock {
        let BatchBlock { context, entries, effects, origin, membership } = block;
        let (header, certificate, bytes, notes, difference) = match &origin {
            Origin::Made => {
                let (body, roots, notes) = Body::of(&entries, self.shared.cluster.is_some());
                let header = self.header(context, &entries, roots, effects, self.me());
                let certificate = self.certificate(&header);
                let bytes = body.behind(&header, &certificate);
                (header, certificate, bytes, notes, None)
            }
            Origin::Empty(placed) => (
                placed.header.clone(),
                Certificate::no_votes(),
                Bytes::new(),
                Notes::default(),
                None,
            ),
            Origin::Replayed(placed, bytes) => {
                let is_own = placed.header.producer == self.me();
                let (is_same, roots, notes) =
                    content::compare(&placed.header, &entries, bytes, is_own);
                let header = self.header(context, &entries, roots, effects, placed.header.producer);
                let difference = difference(&placed.header, &header, is_same);
                (header, Certificate::no_votes(), Bytes::new(), notes, difference)
            }
        };
        let are_wanted = self.shared.view.is_some() || self.shared.blocks.receiver_count() > 0;
        let content = match &origin {
            Origin::Made if !are_wanted => Content::encoded(bytes.clone()),
            Origin::Replayed(_, bytes) if !are_wanted => Content::encoded(bytes.clone()),
            _ => Content::kept(entries),
        };
        let hash = header.hash();
        {
            let mut history = self.shared.history.write();
            assert_eq!(history.len(), context.height, "the history holds every earlier header");
            history.push(hash);
        }
        self.last = SignedHeader { header: header.clone(), certificate };
        self.epoch = membership.epoch;
        SealedBlock {
            header,
            hash,
            bytes,
            content,
            notes,
            is_made: matches!(origin, Origin::Made),
            membership,
            difference,
        }
    }

    fn me(&self) -> u16 {
        match &self.sealing {
            Sealing::Alone { voter, .. } => voter.position,
            Sealing::Cluster { me, .. } => *me,
        }
    }

    fn certificate(&self, header: &Header) -> Certificate {
        let Sealing::Alone { voter, measurement } = &self.sealing else {
            return Certificate::no_votes();
        };
        certify(voter, measurement, self.epoch, header)
    }

    /// The partitions of a large block are shared among half of the cores: signatures and execution
    /// of the next blocks need the others.
    fn update_trees(&mut self, leaves: &[LeafUpdate]) {
        let metrics = &self.shared.metrics;
        let threads = (leaves.len() / SHARE_LEAVES_MIN).min(self.cores / 2);
        self.trees.update_in_shares(leaves, threads, |shares| {
            let [own, others @ ..] = shares else { return };
            std::thread::scope(|scope| {
                for share in others {
                    // When no thread is to be had, the share is done here afterwards.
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

    /// The header that follows from what was executed.
    fn header(
        &mut self,
        context: BlockContext,
        entries: &[Entry],
        roots: Roots,
        effects: BlockEffects,
        producer: u16,
    ) -> Header {
        self.update_trees(&effects.leaves);
        Header {
            version: HEADER_VERSION,
            chain: self.shared.chain,
            height: context.height,
            parents: vec![self.last.header.hash()],
            time_ms: context.time_ms,
            producer,
            transactions: u32::try_from(entries.len()).unwrap_or(u32::MAX),
            transactions_root: roots.transactions,
            receipts_root: roots.receipts,
            state_root: self.trees.root(),
            history_root: self.shared.history.read().root(),
            fees: effects.fees,
            supply: effects.supply,
        }
    }
}

/// The first part of a header that differs, or the bytes, unless they are the same.
fn difference(found: &Header, computed: &Header, is_same: bool) -> Option<Difference> {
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
    // The same header over other bytes: what the leader wrote beside it is not what it signed.
    let (what, found, computed) =
        differs.unwrap_or(("the encoding", found.hash(), computed.hash()));
    Some(Difference::Result { what, found, computed })
}
