//! Flushes: the sequencer freezes the changed rows between two blocks, the sealer adds the trees,
//! and the flusher writes them once that block is final.
//!
//! # Invariants
//! - The store holds the rows after one final block, or no [`Tip`] record. Its other
//!   [parts](kanjo_cache::Part) are of that block or of a later final one.
//! - In a cluster, the certificate of that block is on disk before the flush is.
//! - The block log has everything, so a flush that is lost only makes the next start slower.

use crate::storage::Tip;
use kanjo_cache::{Flush, Kind, Mark, Storage, StoreError};
use kanjo_ledger::Ledger;
use kanjo_proof::{HistoryTree, StateTree};
use kanjo_types::membership::Membership;
use std::sync::Arc;

/// What the flusher writes.
pub enum FlushJob {
    /// An executor's changes.
    State(Flush),
    /// A witness's entire state: the membership whose votes count above a block.
    Witness(Tip, Arc<Membership>),
}

impl FlushJob {
    /// Returns the flush to write to `storage`.
    #[must_use]
    pub fn into_flush(self, storage: &Arc<Storage>) -> Flush {
        match self {
            Self::State(flush) => flush,
            Self::Witness(tip, membership) => {
                let mut flush = Flush::new(storage, Some(mark_of(&tip)));
                flush.put(Kind::Witness, &(tip, &*membership));
                flush
            }
        }
    }
}

fn mark_of(&Tip { height, time_ms, .. }: &Tip) -> Mark {
    Mark { height, time_ms }
}

/// Keeps a state that no pipeline drives within its budget: applies its changed leaves to the
/// trees, writes a flush if one is due, and trims. `tip` is the final block that the state is at,
/// unless it is incomplete.
///
/// # Errors
/// Returns the store's error. The state is still usable, but above its budget.
pub fn settle(
    ledger: &mut Ledger,
    trees: &mut StateTree,
    history: Option<&mut HistoryTree>,
    tip: Option<&Tip>,
) -> Result<(), StoreError> {
    trees.update(&ledger.state_mut().take_leaves());
    let is_due = ledger.backing().needs_flush();
    let written = if is_due { write(ledger, trees, history, tip) } else { Ok(()) };
    ledger.state_mut().trim();
    trees.trim();
    written
}

/// Flushes a state whose trees are up to date; see [`settle`].
///
/// # Errors
/// Returns the store's error.
pub fn write(
    ledger: &mut Ledger,
    trees: &mut StateTree,
    history: Option<&mut HistoryTree>,
    tip: Option<&Tip>,
) -> Result<(), StoreError> {
    let mut flush = Flush::new(ledger.backing(), tip.map(mark_of));
    ledger.state_mut().freeze(&mut flush);
    trees.freeze(&mut flush);
    history.into_iter().for_each(|history| history.freeze(&mut flush));
    tip.inspect(|tip| flush.put(Kind::Tip, tip));
    flush.write()
}
