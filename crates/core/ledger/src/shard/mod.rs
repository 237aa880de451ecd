//! A ledger that holds only some partitions of the [sharded tables](kanjo_types::shard).
//!
//! The other partitions are *foreign*. For those, a table is a cache of rows that were *borrowed*
//! from their holders, and of keys that are known to be absent. Every executor applies every block,
//! so the cache stays current without invalidation.
//!
//! Reading what is neither held nor cached unwinds the stack with [`NotHeld`], as cancellation does
//! in Salsa. The caller [catches](catch) that, borrows the rows and tries again. The rules and
//! queries therefore need not know about shards, and none can mistake "not held" for "absent".
//!
//! # Invariants
//! - A cached row or absence is that of the ledger's current state.
//! - A cached wallet state has its wallet in the cache.
//! - A transaction that unwinds has changed nothing.

mod borrow;
mod draft;
mod execution;
mod placement;

pub use borrow::{BorrowError, BorrowedRows};
pub use draft::DraftError;
pub use execution::signer_keys;
pub use placement::{PartitionRebuild, RebuiltPartitions};

use crate::state::rows::{StateRow, UserRow, WalletRow};
use crate::state::table::Row as _;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::record::RowKey;
use kanjo_types::shard::Partitions;
use kanjo_types::{TokenId, UserId, WalletId};
use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// The number of final blocks by which a borrower and a holder may be apart.
pub(crate) const HEIGHTS_KEPT: u64 = 16;

/// The unit of borrowing. A key of wallet states includes their wallet.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize,
)]
pub enum ShardKey {
    /// A user.
    User(UserId),
    /// A wallet.
    Wallet(WalletId),
    /// A wallet's state in one token.
    State(WalletId, TokenId),
    /// A wallet's states in all tokens.
    States(WalletId),
}

impl ShardKey {
    /// Returns the partition of the rows.
    #[must_use]
    pub fn partition(self) -> u16 {
        match self {
            Self::User(user) => RowKey::user(user),
            Self::Wallet(id) | Self::State(id, _) | Self::States(id) => RowKey::wallet(id),
        }
        .partition()
    }

    /// Returns the widest key that includes this one's row.
    pub(crate) fn widened(self) -> Self {
        match self {
            Self::State(wallet, _) => Self::States(wallet),
            other => other,
        }
    }

    /// Returns this key, and that of its wallet if it is a key of states.
    fn with_wallet(self) -> impl Iterator<Item = Self> {
        let wallet = match self {
            Self::State(wallet, _) | Self::States(wallet) => Some(Self::Wallet(wallet)),
            _ => None,
        };
        wallet.into_iter().chain([self])
    }
}

/// The data that a read needed and this ledger does not have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotHeld {
    /// Rows that can be borrowed.
    #[error("{} rows are on other nodes", .0.len())]
    Rows(Vec<ShardKey>),
    /// The order or the tree of a partition, which only a holder has.
    #[error("partition {0} is on other nodes")]
    Partition(u16),
}

impl NotHeld {
    /// Unwinds to the nearest [`catch`]. This does not run the panic hook.
    #[cold]
    pub fn unwind(self) -> ! {
        resume_unwind(Box::new(self))
    }
}

/// Runs `read`, which must change nothing that it does not restore when it unwinds.
///
/// # Errors
/// Returns the data that it lacked.
pub fn catch<T>(read: impl FnOnce() -> T) -> Result<T, NotHeld> {
    let caught = catch_unwind(AssertUnwindSafe(read));
    caught.map_err(|cause| *cause.downcast().unwrap_or_else(|panic| resume_unwind(panic)))
}

/// Like [`catch`], for code that reads only by key, as all rules do.
///
/// # Errors
/// Returns the keys to borrow.
pub fn catch_rows<T>(read: impl FnOnce() -> T) -> Result<T, Vec<ShardKey>> {
    catch(read).map_err(|missing| match missing {
        NotHeld::Rows(keys) => keys,
        NotHeld::Partition(_) => unreachable!("a read by key scans no partition"),
    })
}

thread_local! {
    /// The keys that this thread has read, while it executes a transaction of a sharded ledger.
    static READS: RefCell<Option<Vec<ShardKey>>> = const { RefCell::new(None) };
}

pub(crate) fn note_read(key: ShardKey) {
    READS.with_borrow_mut(|reads| reads.iter_mut().for_each(|reads| reads.push(key)));
}

/// A row of a sharded table. The `wallet_slot` of a state is zero, because slots are local.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum ShardRow {
    /// A user.
    User(UserRow),
    /// A wallet.
    Wallet(WalletRow),
    /// A wallet state.
    State(StateRow),
}

impl ShardRow {
    pub(crate) fn state(row: &StateRow) -> Self {
        Self::State(StateRow { wallet_slot: 0, ..row.clone() })
    }

    /// Returns the row's key.
    #[must_use]
    pub fn key(&self) -> ShardKey {
        match self {
            Self::User(row) => ShardKey::User(row.id),
            Self::Wallet(row) => ShardKey::Wallet(row.id),
            Self::State(row) => ShardKey::State(row.wallet, row.token),
        }
    }

    fn height(&self) -> u64 {
        match self {
            Self::User(row) => row.location(),
            Self::Wallet(row) => row.location(),
            Self::State(row) => row.location(),
        }
        .height
    }

    fn version(&self) -> u64 {
        match self {
            Self::User(row) => row.version,
            Self::Wallet(row) => row.version.into(),
            Self::State(row) => row.version,
        }
    }
}

/// The state that only a sharded ledger has.
#[derive(Default)]
pub(crate) struct ShardState {
    pub foreign: Partitions,
    /// The writes to foreign partitions above `recent_after`, in order. They bring borrowed rows
    /// and rebuilt partitions up to date.
    recent: VecDeque<ShardRow>,
    recent_after: u64,
    /// The height of a rebuild in progress, above which `recent` is kept.
    pinned: Option<u64>,
    /// The keys read by those transactions of the current block that every endorser executes.
    reads: BTreeSet<ShardKey>,
}

impl ShardState {
    fn writes_above(&self, height: u64) -> impl Iterator<Item = &ShardRow> {
        self.recent.range(self.recent.partition_point(|row| row.height() <= height)..)
    }

    /// Forgets the writes up to `height`, unless a rebuild needs them.
    pub(crate) fn prune(&mut self, height: u64) {
        let height = height.min(self.pinned.unwrap_or(height)).max(self.recent_after);
        self.recent.drain(..self.recent.partition_point(|row| row.height() <= height));
        self.recent_after = height;
        // A bulk load or a rebuild leaves tens of megabytes.
        if self.recent.capacity() > 4 * self.recent.len() {
            self.recent.shrink_to(2 * self.recent.len());
        }
    }
}
