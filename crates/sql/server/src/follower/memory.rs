//! The memory limit of the follower's copy of the rows.
//!
//! # Invariants
//! - While rows are loaded, nothing else runs, so the heap's size is their real memory.
//! - Afterwards the heap also holds statements, indexes and old versions. They never stop the
//!   follower: the store's estimate of its growth must confirm that the rows are too large.

use super::FollowError;
use kanjo_api::RowCounts;
use kanjo_mvcc::MvccStore;
use kanjo_types::record::{CoreTable, Table};

/// The share of the limit from which a warning is logged, in percent.
const WARNING_PERCENT: usize = 80;

/// The memory that the copy of the rows may take.
#[derive(Debug, Clone, Copy)]
pub struct RowMemory {
    /// The limit, in bytes.
    pub bytes_max: usize,
    /// Returns the bytes that the process has allocated.
    pub heap_bytes: fn() -> usize,
}

impl RowMemory {
    /// No limit.
    pub const UNLIMITED: Self = Self { bytes_max: usize::MAX, heap_bytes: || 0 };

    fn check(self, bytes: usize) -> Result<(), FollowError> {
        if bytes > self.bytes_max {
            return Err(FollowError::OutOfMemory { bytes });
        }
        Ok(())
    }

    /// Checks that what is loaded fits together with the node's rows that are still missing. Those
    /// count with their least size, so that a ledger that fits is not refused.
    pub(super) fn check_loading(
        self,
        store: &MvccStore,
        counts: &RowCounts,
    ) -> Result<(), FollowError> {
        let missing_bytes = Table::ALL.into_iter().map(|table| {
            let count = usize::try_from(count_of(counts, table)).unwrap_or(usize::MAX);
            count.saturating_sub(store.rows(table)).saturating_mul(MvccStore::row_bytes_min(table))
        });
        self.check(missing_bytes.fold((self.heap_bytes)(), usize::saturating_add))
    }
}

fn count_of(counts: &RowCounts, table: Table) -> u64 {
    match table.as_core() {
        Some(CoreTable::Users) => counts.users,
        Some(CoreTable::Wallets) => counts.wallets,
        Some(CoreTable::WalletStates) => counts.wallet_states,
        Some(CoreTable::Tokens) => counts.tokens,
        None => counts.auxiliary.get(table.name()).copied().unwrap_or(0),
    }
}

/// Tracks the memory of the rows after they are loaded.
pub(super) struct MemoryMonitor {
    limit: RowMemory,
    /// The heap's size at the end of loading.
    loaded_bytes: usize,
    /// The store's estimate at that time.
    loaded_estimate_bytes: usize,
    has_warned: bool,
}

impl MemoryMonitor {
    /// Measures a store that has just been loaded.
    pub(super) fn new(limit: RowMemory, store: &MvccStore) -> Self {
        let loaded_bytes = (limit.heap_bytes)();
        tracing::info!(mib = loaded_bytes.div_ceil(1 << 20), "SQL has loaded the ledger's rows");
        Self { limit, loaded_bytes, loaded_estimate_bytes: store.row_bytes(), has_warned: false }
    }

    /// Checks that the rows still fit, and warns once before they do not.
    pub(super) fn check(&mut self, store: &MvccStore) -> Result<(), FollowError> {
        let estimate =
            (self.loaded_bytes + store.row_bytes()).saturating_sub(self.loaded_estimate_bytes);
        let bytes = estimate.min((self.limit.heap_bytes)());
        self.limit.check(bytes)?;
        if !self.has_warned && bytes > self.limit.bytes_max / 100 * WARNING_PERCENT {
            self.has_warned = true;
            tracing::warn!(
                mib = bytes >> 20,
                limit_mib = self.limit.bytes_max >> 20,
                "SQL will stop when the ledger's rows reach their memory limit; raise \
                 --sql-memory-mib"
            );
        }
        Ok(())
    }
}
