//! The final part of the chain: its tip, its blocks and their index.
//!
//! # Invariants
//! - Only the publisher advances the tip, and only to a block that is final.
//! - The index may lag behind the tip, but never contains a block that is not final.

use crate::clock::NodeClock;
use crate::persist::blocks::BlockReader;
use crate::persist::index_keys::first_indexed;
use crate::persist::snapshot::Snapshots;
use kanjo_cache::Storage;
use kanjo_store::index::Index;
use kanjo_store::state::DiskStore;
use kanjo_types::{Hash, Header};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::watch;

pub use kanjo_replica::storage::Tip;

/// The final blocks of a running node.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct BlockStore {
    pub log: BlockReader,
    pub index: Arc<Index>,
    pub snapshots: Snapshots,
    /// The state store, and the same with its caches.
    pub state: Arc<DiskStore>,
    pub storage: Arc<Storage>,
    /// The progress of the [replacement](super::reindex) of the index.
    pub reindexed_to: AtomicU64,
    tip: watch::Sender<Tip>,
}

impl BlockStore {
    /// Combines the files of an opened ledger, whose newest final block is `tip`.
    pub fn new(
        log: BlockReader,
        index: Arc<Index>,
        state: Arc<DiskStore>,
        storage: Arc<Storage>,
        tip: Tip,
    ) -> Self {
        Self {
            log,
            index,
            state,
            storage,
            snapshots: Snapshots::default(),
            reindexed_to: AtomicU64::new(0),
            tip: watch::Sender::new(tip),
        }
    }

    /// Returns whether the index has a gap that other members can fill. An executor then builds a
    /// [replacement](super::reindex).
    pub fn index_lacks_available_blocks(&self) -> bool {
        self.log.history().is_some()
            && first_indexed(&self.index).is_ok_and(|first| first > self.log.complete_from())
    }

    /// Returns the newest final block.
    pub fn tip(&self) -> Tip {
        *self.tip.borrow()
    }

    /// Returns a receiver that is woken when a block becomes final.
    pub fn watch_tip(&self) -> watch::Receiver<Tip> {
        self.tip.subscribe()
    }

    /// Makes the block with this header and header hash the newest final one.
    pub fn advance_tip(&self, header: &Header, header_hash: Hash) {
        self.tip.send_modify(|tip| tip.advance(header, header_hash));
    }

    /// Returns the ledger's time: that of the next block or, while the clock is not trusted, that
    /// of the newest final one.
    pub(crate) fn time_ms(&self, clock: &NodeClock) -> u64 {
        let last_ms = self.tip().time_ms;
        clock.now().block_time_ms(last_ms).unwrap_or(last_ms)
    }
}
