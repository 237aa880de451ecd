//! Membership tracking on a witness.
//!
//! A witness executes nothing and holds no balances, but it must know whose votes count. It reads
//! membership changes from the rows of the blocks in its log, after checking the rows against the
//! roots in the header, which the executors certify.

use kanjo_ledger::block::roots_of;
use kanjo_types::Record;
use kanjo_types::membership::Membership;
use kanjo_types::stored::Block;
use std::sync::Arc;

/// Maximum number of heights between two flushes of a witness, which bounds the work of a
/// restart.
pub const FLUSH_INTERVAL: u64 = 8_192;

/// The rows of a block are not those that its header commits to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the rows of block {0} do not match the roots in its header")]
pub struct RowsMismatch(pub u64);

/// Returns the membership that `block` created, if any.
///
/// # Errors
/// Returns [`RowsMismatch`] if the block's rows do not match its header.
pub fn membership_created_by(block: &Block) -> Result<Option<Arc<Membership>>, RowsMismatch> {
    let rows = block.entries.iter().flat_map(|entry| &entry.rows);
    let memberships = rows.filter_map(|row| match &row.record {
        Record::Membership(membership) => Some(membership),
        _ => None,
    });
    let Some(newest) = memberships.last() else { return Ok(None) };
    if roots_of(block).receipts != block.header.receipts_root {
        return Err(RowsMismatch(block.header.height));
    }
    Ok(Some(Arc::new((**newest).clone())))
}
