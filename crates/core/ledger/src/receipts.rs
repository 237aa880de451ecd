//! The hashes of receipts, which both headers and the evidence for reversals contain.

use kanjo_proof::merkle;
use kanjo_types::Hash;
use kanjo_types::block::Receipt;
use kanjo_types::stored::{Entry, Row};

/// Returns the Merkle root over the hashes of record versions.
#[must_use]
pub fn rows_root(rows: &[Row]) -> Hash {
    let hashes: Vec<Hash> = rows.iter().map(|row| row.hash).collect();
    merkle::root(&hashes)
}

/// Returns the hash of an entry's receipt.
#[must_use]
pub fn receipt_hash(entry: &Entry) -> Hash {
    entry.receipt(rows_root(&entry.rows)).hash()
}

/// Computes [`receipt_hash`] for a batch of entries.
#[must_use]
pub fn receipt_hashes(entries: &[Entry]) -> Vec<Hash> {
    let rows: Vec<Hash> =
        entries.iter().flat_map(|entry| &entry.rows).map(|row| row.hash).collect();
    let counts: Vec<usize> = entries.iter().map(|entry| entry.rows.len()).collect();
    let receipts = entries.iter().zip(merkle::roots(&rows, &counts));
    Receipt::hashes(receipts.map(|(entry, root)| entry.receipt(root)))
}
