//! The sealer: computes a block's transaction, receipt and state roots, builds its header and
//! encodes it. On a single-node ledger it also signs the vote. For a block from another leader, it
//! checks that header and encoding are identical instead.

use crate::finality::{self, ExecutedBlock};
use crate::pipeline::encoding::{self, EncodedBody};
use crate::pipeline::sequencer::{Batch, Origin, UnsealedBlock};
use crate::pipeline::submission::Reply;
use crate::storage::Tip;
use bytes::Bytes;
use kanjo_cache::{Flush, Kind};
use kanjo_ledger::block::validate::BlockMismatch;
use kanjo_ledger::block::{Roots, sub_blocks};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::state::{LeafUpdate, StateTree};
use kanjo_proof::{HistoryTree, Subtrees as _};
use kanjo_types::Hash;
use kanjo_types::block::{Certificate, HEADER_VERSION, Header};
use kanjo_types::invariant::narrow;
use kanjo_types::membership::Membership;
use kanjo_types::stored::Entry;
use parking_lot::RwLock;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The data that the stages after the sealer need from a block's entries. It is extracted while the
/// entries are in the CPU cache.
pub trait Summary {
    /// Creates an empty summary for a block of this many entries.
    fn with_capacity(entries: usize) -> Self;
    /// Adds the next entries.
    fn add(&mut self, entries: &[Entry]);
}

impl Summary for () {
    fn with_capacity(_: usize) {}
    fn add(&mut self, _: &[Entry]) {}
}

/// What the sealer needs from its driver.
pub trait Environment {
    /// The summary of a block.
    type Summary: Summary;
    /// A query that the sequencer has resolved.
    type Query;
    /// The answers to a batch's queries.
    type Answers;

    /// Applies a block's leaves to the trees, on any number of threads, and returns the state root.
    fn update_trees(&self, trees: &mut StateTree, leaves: &[LeafUpdate]) -> Hash;
    /// Returns the certificate to store in a local block, which has no votes in a cluster.
    fn certify(&self, epoch: u64, header: &Header) -> Certificate;
    /// Answers a batch's queries from the trees at the header `last`.
    fn answer(
        &mut self,
        queries: Vec<Self::Query>,
        trees: &StateTree,
        last: &SignedHeader,
    ) -> Self::Answers;
}

/// A batch whose block is ready to be written or voted for, with everything that waits for it.
pub struct SealedBatch<S, A> {
    /// The block, if there is one.
    pub block: Option<SealedBlock<S>>,
    /// The outcomes of the block's transactions, and the refusals.
    pub replies: Vec<Reply>,
    /// The answers to the queries.
    pub answers: A,
    /// The flush to write once all earlier blocks are final.
    pub flush: Option<Flush>,
    /// Barriers to notify once all blocks produced before them are committed.
    pub barriers: Vec<oneshot::Sender<()>>,
}

/// A block with its header.
pub struct SealedBlock<S> {
    /// The header that this replica computed.
    pub header: Header,
    /// The header's hash.
    pub hash: Hash,
    /// The encoded block, if it was produced locally.
    pub bytes: Bytes,
    /// The summary of the entries.
    pub summary: S,
    /// Whether the block was produced locally; in a cluster it still has to be proposed.
    pub is_local: bool,
    /// The membership after the block.
    pub membership: Arc<Membership>,
    /// How the local result differs from the proposer's, if it does.
    pub difference: Option<BlockMismatch>,
}

impl<S, A> finality::Batch for SealedBatch<S, A> {
    type Barrier = oneshot::Sender<()>;

    fn block(&self) -> Option<ExecutedBlock> {
        let block = self.block.as_ref()?;
        Some(ExecutedBlock {
            height: block.header.height,
            hash: block.hash,
            bytes: block.bytes.clone(),
            is_local: block.is_local,
            membership: block.membership.clone(),
            difference: block.difference.as_ref().map(ToString::to_string),
        })
    }

    fn take_barriers(&mut self) -> Vec<Self::Barrier> {
        std::mem::take(&mut self.barriers)
    }
}

/// The sealer state machine; see the [module](self).
pub struct Sealer {
    /// This node's member number, which local blocks carry as their producer.
    pub me: u16,
    /// The tree over all header hashes, which only this stage extends.
    pub history: Arc<RwLock<HistoryTree>>,
    /// The state trees at `last`.
    pub trees: StateTree,
    /// The epoch of the membership that votes on the next height.
    pub epoch: u64,
    /// The last sealed header.
    pub last: SignedHeader,
    /// Transactions in all blocks up to that one.
    pub transactions: u64,
}

impl Sealer {
    /// Seals the next batch of the sequencer.
    ///
    /// # Panics
    /// Panics if its block does not follow the last one.
    pub fn seal<E: Environment>(
        &mut self,
        batch: Batch<E::Query>,
        env: &mut E,
    ) -> SealedBatch<E::Summary, E::Answers> {
        let Batch { block, replies, queries, mut flush, barriers } = batch;
        let block = block.map(|block| self.seal_block(block, env));
        let answers = env.answer(queries, &self.trees, &self.last);
        if let Some(flush) = &mut flush {
            flush.put(Kind::Tip, &Tip::at(&self.last.header, self.transactions));
            self.trees.freeze(flush);
            self.history.write().freeze(flush);
        }
        self.trees.trim();
        SealedBatch { block, replies, answers, flush, barriers }
    }

    fn seal_block<E: Environment>(
        &mut self,
        block: UnsealedBlock,
        env: &E,
    ) -> SealedBlock<E::Summary> {
        let mut summary = E::Summary::with_capacity(block.entries.len());
        let summarize = |entries: &[Entry]| summary.add(entries);
        let (header, certificate, bytes, difference) = match &block.origin {
            Origin::Local => {
                let (body, roots) = EncodedBody::encode(&block.entries, summarize);
                let header = self.header(&block, roots, self.me, env);
                let certificate = env.certify(self.epoch, &header);
                let bytes = body.with_head(&header, &certificate);
                (header, certificate, bytes, None)
            }
            Origin::Empty(assigned) => {
                (assigned.header.clone(), Certificate::no_votes(), Bytes::new(), None)
            }
            Origin::Remote(assigned, bytes) => {
                let proposed = &assigned.header;
                let (is_same, roots) =
                    encoding::compare(proposed, &block.entries, bytes, summarize);
                let header = self.header(&block, roots, proposed.producer, env);
                let difference = difference(proposed, &header, is_same);
                (header, Certificate::no_votes(), Bytes::new(), difference)
            }
        };
        let UnsealedBlock { context, origin, membership, .. } = block;
        let hash = header.hash();
        {
            let mut history = self.history.write();
            assert_eq!(history.len(), context.height, "the history holds every earlier header");
            history.push(hash);
        }
        self.last = SignedHeader { header: header.clone(), certificate };
        self.epoch = membership.epoch;
        self.transactions += u64::from(header.transactions);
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

    /// Updates the state trees and builds the header of an executed block.
    fn header(
        &mut self,
        block: &UnsealedBlock,
        roots: Roots,
        producer: u16,
        env: &impl Environment,
    ) -> Header {
        let UnsealedBlock { context, entries, effects, membership, sub_chains, .. } = block;
        let parent = &self.last.header;
        let state_root = env.update_trees(&mut self.trees, &effects.leaves);
        Header {
            version: HEADER_VERSION,
            chain: parent.chain,
            height: context.height,
            parents: parent.parents_of_child(parent.hash(), *sub_chains),
            time_ms: context.time_ms,
            producer,
            transactions: narrow(entries.len(), "blocks are bounded"),
            transactions_root: roots.transactions,
            receipts_root: roots.receipts,
            state_root,
            history_root: self.history.read().root(),
            membership_hash: parent.next_membership_hash(membership),
            fees: effects.fees.clone(),
            supply: effects.supply.clone(),
            sub_blocks: sub_blocks(parent, *sub_chains, entries),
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
