//! Durable state: checkpoints, rollback and crash recovery.
//!
//! These modules reach files only through the [`Disk`](kanjo_store::disk::Disk) that their stores
//! were opened on, and start no threads. The node passes the real disk, the simulator a faulty one.

pub mod blocks;
pub mod checkpoint;
pub mod layout;
pub mod restore;
pub mod witness;

use kanjo_types::{Hash, Header};

/// The newest final block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tip {
    /// The block's height.
    pub height: u64,
    /// The hash of its header.
    pub header_hash: Hash,
    /// Its time, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// Transactions in all final blocks.
    pub transactions: u64,
}

impl Tip {
    /// Advances to the next final block.
    pub fn advance(&mut self, header: &Header, header_hash: Hash) {
        let transactions = self.transactions + u64::from(header.transactions);
        *self = Self { height: header.height, header_hash, time_ms: header.time_ms, transactions };
    }
}
