//! Block construction: the Merkle roots over transactions and receipts, and the genesis block.

pub mod chain;
pub mod validate;

pub use crate::receipts::{receipt_hash, receipt_hashes, rows_root};

use crate::execute::Ledger;
use crate::genesis::genesis_rows;
use crate::state::partitions;
use crate::transaction::cost::Cost;
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::merkle;
use kanjo_proof::proof::{MembershipProof, ProvenReceipt};
use kanjo_proof::state::StateTree;
use kanjo_types::block::{Certificate, HEADER_VERSION, Header, SupplyChange};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::journal::Posting;
use kanjo_types::record::{Record, Table};
use kanjo_types::stored::{Block, Entry, genesis_receipt};
use kanjo_types::sub_chain::{SubBlock, SubChains};
use kanjo_types::{Genesis, Hash, Membership, codec};

/// Estimated bytes per unit of write weight: one auxiliary record part and the wallet states that
/// change with it.
const WEIGHT_BYTES: usize = 512;
/// Computing the roots reads each entry several times. A chunk of this many entries stays in the
/// CPU cache meanwhile.
const ENTRIES_PER_CHUNK: usize = 128;

/// The Merkle roots of a block's transactions and receipts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Roots {
    /// The root over the hashes of the transaction records.
    pub transactions: Hash,
    /// The root over the hashes of the receipts.
    pub receipts: Hash,
}

/// Estimates an entry's size in a block, in bytes: the transaction and its postings, plus the
/// records other than wallet states that it changed, with an allowance for the balances that
/// changed with them.
#[must_use]
pub fn estimated_bytes(entry: &Entry) -> usize {
    let other_rows = entry.rows.iter().filter(|row| !matches!(row.record, Record::WalletState(_)));
    let weight: usize = other_rows.map(|row| Cost::of(&row.record).weight).sum();
    // What leaves for another ledger is in a packet too.
    let size = |it: &Posting| codec::length(it) * if it.to.ledger().is_some() { 2 } else { 1 };
    let postings: usize = entry.stored_postings.iter().map(size).sum();
    (entry.raw.len() + postings).saturating_add(weight.saturating_mul(WEIGHT_BYTES))
}

/// Computes the Merkle roots over `entries`.
#[must_use]
pub fn roots(entries: &[Entry]) -> Roots {
    roots_with_visitor(entries, |_| {})
}

/// Like [`roots`], but also passes all entries to `visit`, in order and in chunks, while they are
/// in the CPU cache.
pub fn roots_with_visitor(entries: &[Entry], mut visit: impl FnMut(&[Entry])) -> Roots {
    let mut transactions = Vec::with_capacity(entries.len());
    let mut receipts = Vec::with_capacity(entries.len());
    for chunk in entries.chunks(ENTRIES_PER_CHUNK) {
        visit(chunk);
        transactions.extend(chunk.iter().map(|entry| entry.hash));
        receipts.extend(receipt_hashes(chunk));
    }
    Roots { transactions: merkle::root(&transactions), receipts: merkle::root(&receipts) }
}

/// Builds the sub-blocks of the child of `parent` that has these entries; none if it is not split.
#[must_use]
pub fn sub_blocks(parent: &Header, sub_chains: SubChains, entries: &[Entry]) -> Vec<SubBlock> {
    if !sub_chains.is_split() {
        return Vec::new();
    }
    let mut hashes = vec![Vec::new(); sub_chains.count()];
    for entry in entries {
        let own = hashes.get_mut(sub_chains.index_of(entry.partition()));
        guaranteed(own, "the sub-chains cover all partitions").push(entry.hash);
    }
    let parent_hash = parent.hash();
    let blocks = sub_chains.ranges().zip(hashes).map(|(range, hashes)| SubBlock {
        first_partition: *range.start(),
        last_partition: *range.end(),
        parents: parent.parents_of_sub_block(parent_hash, &range),
        transactions: narrow(hashes.len(), "a header counts transactions in 32 bits"),
        transactions_root: merkle::root(&hashes),
    });
    blocks.collect()
}

/// Computes the Merkle roots of any block, including the genesis block.
#[must_use]
pub fn roots_of(block: &Block) -> Roots {
    if block.header.height > 0 {
        return roots(&block.entries);
    }
    let rows = &block.genesis_rows;
    let receipt = genesis_receipt(block.header.chain, rows.len(), rows_root(rows));
    Roots { transactions: merkle::root(&[]), receipts: merkle::root(&[receipt.hash()]) }
}

/// Returns `true` if `header` is an empty header ([`Header::empty`]). Only the hash links advance
/// at such a height: the ledger does not begin or end a block, and no timers fire.
#[must_use]
pub fn is_empty(header: &Header, parent: &Header, parent_hash: Hash, history_root: Hash) -> bool {
    *header == Header::empty(parent, parent_hash, history_root, header.producer)
}

/// Builds the proof, against the block's signed header, of the membership that the block created. A
/// light client uses it to advance to the next epoch. Returns `None` if the block created no
/// membership.
#[must_use]
pub fn membership_proof(block: &Block) -> Option<MembershipProof> {
    let find = |entry: &Entry| {
        entry.rows.iter().position(|row| matches!(row.record, Record::Membership(_)))
    };
    let mut found = block.entries.iter().enumerate();
    let (position, entry, index) =
        found.find_map(|(position, entry)| Some((position, entry, find(entry)?)))?;
    let Record::Membership(membership) = &entry.rows.get(index)?.record else { return None };
    let rows: Vec<Hash> = entry.rows.iter().map(|row| row.hash).collect();
    let receipts = receipt_hashes(&block.entries);
    Some(MembershipProof {
        at: SignedHeader { header: block.header.clone(), certificate: block.certificate.clone() },
        membership: membership.as_ref().clone(),
        index: u32::try_from(index).ok()?,
        path: merkle::inclusion(&rows, index)?,
        receipt: ProvenReceipt {
            receipt: entry.receipt(rows_root(&entry.rows)),
            position: u32::try_from(position).ok()?,
            path: merkle::inclusion(&receipts, position)?,
        },
    })
}

/// Builds the state trees of a small ledger from its rows, in memory.
#[must_use]
pub fn build_trees(ledger: &Ledger) -> StateTree {
    let mut trees = StateTree::new();
    for table in Table::ALL {
        for partition in partitions().filter(|it| ledger.leaves_of(table).rows_in(*it) > 0) {
            trees.load_partition(table, partition, ledger.leaves(table, partition));
        }
    }
    trees
}

/// Returns block 0 (without votes), and in memory the ledger after it and its state trees.
#[must_use]
pub fn genesis_block(genesis: &Genesis) -> (Block, Ledger, StateTree) {
    let rows = genesis_rows(genesis);
    let certificate = Certificate::no_votes();
    let supply = rows.iter().filter_map(|row| match &row.record {
        kanjo_types::Record::Token(token) => {
            Some(SupplyChange { token: token.id, issued: token.issued, redeemed: token.redeemed })
        }
        _ => None,
    });
    let header = Header {
        version: HEADER_VERSION,
        chain: genesis.chain_id(),
        height: 0,
        parents: Vec::new(),
        time_ms: genesis.time_ms,
        producer: 0,
        transactions: 0,
        transactions_root: Hash::ZERO,
        receipts_root: Hash::ZERO,
        state_root: Hash::ZERO,
        history_root: merkle::root(&[]),
        membership_hash: Membership::from_genesis(genesis).hash(),
        fees: Vec::new(),
        supply: supply.collect(),
        sub_blocks: Vec::new(),
    };
    let mut block = Block { header, certificate, entries: Vec::new(), genesis_rows: rows };
    let roots = roots_of(&block);
    let mut ledger = Ledger::new(genesis);
    ledger.state_mut().redo(&block);
    let mut trees = StateTree::new();
    trees.update(&ledger.state_mut().take_leaves());
    block.header.transactions_root = roots.transactions;
    block.header.receipts_root = roots.receipts;
    block.header.state_root = trees.root();
    (block, ledger, trees)
}
