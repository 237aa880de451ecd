//! Reversal proofs: inclusion proofs of an earlier transaction's postings, verified against the
//! hash of its block header.
//!
//! ```text
//! header hash (known to the ledger) → header → receipts root → path → receipt
//! receipt → transaction record (id, height, position)
//!   → rows root → path → a wallet state → the postings that touch it
//! ```
//! The ledger state holds no history, so a reversal's last approver supplies the proof. Nothing in
//! it is trusted unless it follows from the header hash, and nothing else that the transaction did
//! has to be in it.

use crate::receipts::{receipt_hashes, rows_root};
use kanjo_proof::merkle::{self, AppendTree, Subtrees as _};
use kanjo_types::block::Header;
use kanjo_types::journal::{PostingIndex, StateJournal};
use kanjo_types::money::{ReversalEvidence, StateEvidence};
use kanjo_types::record::{Record, TransactionRecord};
use kanjo_types::stored::Entry;
use kanjo_types::{Hash, TransactionId};

/// Builds the proof of all postings of the transaction at `position`, from its block's header and
/// entries. Returns `None` if there is no such transaction.
#[must_use]
pub fn build(header: &Header, entries: &[Entry], position: u32) -> Option<ReversalEvidence> {
    let position = usize::try_from(position).ok()?;
    let entry = entries.get(position)?;
    let postings = entry.postings().ok()?;
    let postings = PostingIndex::new(&postings);
    let mut tree = AppendTree::new();
    entry.rows.iter().for_each(|row| tree.push(row.hash));
    let mut states = Vec::new();
    for (index, row) in (0u32..).zip(&entry.rows) {
        let Some(state) = row.state() else { continue };
        states.push(StateEvidence {
            index,
            path: tree.inclusion(index.into(), tree.len())?,
            state: state.clone(),
            postings: StateJournal::new(&entry.record, &postings, state.key()).postings,
        });
    }
    Some(ReversalEvidence {
        header: header.clone(),
        record: entry.record.clone(),
        receipt: entry.receipt(rows_root(&entry.rows)),
        path: merkle::inclusion(&receipt_hashes(entries), position)?,
        states,
    })
}

/// Returns whether all of `evidence` is proven for the transaction `id`, given the header hashes of
/// earlier blocks in ascending order of height.
pub(super) fn is_proven(
    evidence: &ReversalEvidence,
    id: TransactionId,
    headers: &[(u64, Hash)],
) -> bool {
    let ReversalEvidence { header, record, receipt, path, states } = evidence;
    let TransactionRecord { height, position, time_ms, .. } = *record;
    let is_included = |leaf, index: u32, size: u32, path: &[Hash], root| {
        merkle::verify_inclusion(leaf, index.into(), size.into(), path, root).is_ok()
    };
    let is_state_proven = |it: &StateEvidence| {
        let postings = it.postings.clone();
        let journal = StateJournal { transaction: id, height, position, time_ms, postings };
        let leaf = Record::WalletState(it.state.clone()).hash();
        journal.hash() == it.state.journal
            && is_included(leaf, it.index, receipt.rows, &it.path, receipt.rows_root)
    };
    headers.binary_search(&(height, header.hash())).is_ok()
        && (record.id, receipt.id, receipt.transaction) == (id, id, record.hash())
        && is_included(receipt.hash(), position, header.transactions, path, header.receipts_root)
        && states.iter().all(is_state_proven)
}
