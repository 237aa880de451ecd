//! Durable state: flushes, the decision how a member starts, and loading.
//!
//! These modules reach files only through the stores that they are given, and start no threads. The
//! node passes stores on the real disk, the simulator stores on a faulty one.

pub mod blocks;
pub mod flush;
pub mod layout;
pub mod load;
pub mod start;

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::{Hash, Header};

/// The newest final block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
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
    /// Returns the tip at `header`, up to which there are `transactions`.
    #[must_use]
    pub fn at(header: &Header, transactions: u64) -> Self {
        let height = header.height;
        let time_ms = header.time_ms;
        Self { height, header_hash: header.hash(), time_ms, transactions }
    }

    /// Advances to the next final block.
    pub fn advance(&mut self, header: &Header, header_hash: Hash) {
        let transactions = self.transactions + u64::from(header.transactions);
        *self = Self { height: header.height, header_hash, time_ms: header.time_ms, transactions };
    }
}
