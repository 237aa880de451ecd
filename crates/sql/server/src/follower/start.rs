//! The start of a follower: resumes its store at the stored cursor, or copies the node's rows.
//!
//! # Invariants
//! - A store is served only after the node has confirmed the block at its cursor, as its tip or as
//!   the parent of the next block.
//! - Each page and block is stored together with the cursor, so an interrupted copy continues.

use super::{Cursor, Feed, FollowError, RETRY_DELAY};
use kanjo_api::feed::{FeedRow, FeedTip, RowContent};
use kanjo_mvcc::{Changes, Content, MvccStore, StoreError, Version};
use kanjo_types::codec;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::Location;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time for which a node may stay at one height below the store's. A member of a cluster is
/// briefly behind after its restart, whereas one whose files were replaced may be so for good.
const NODE_LAG_WAIT: Duration = Duration::from_secs(15);

/// Where a follower keeps its copy of the rows.
#[derive(Debug, Clone)]
pub struct StoreConfig {
    /// The directory. The follower creates it, and may delete it.
    pub directory: PathBuf,
    /// The limits of the store.
    pub limits: kanjo_mvcc::Limits,
}

/// What a follower that is starting does at present.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Progress {
    /// It waits for the node to respond, or to reach the height of the store.
    #[default]
    Waiting,
    /// It copies the node's rows.
    Copying {
        /// The number of rows in the store.
        done: u64,
        /// The number of rows that the node had at the start.
        total: u64,
    },
    /// It applies the blocks that the store lacks.
    CatchingUp {
        /// The height of the store.
        height: u64,
        /// The height to reach.
        target: u64,
    },
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Waiting => f.write_str("it is waiting for its node"),
            Self::Copying { done, total } => {
                write!(f, "it has copied {done} of the ledger's {} rows", total.max(done))
            }
            Self::CatchingUp { height, target } => {
                write!(f, "it has applied {height} of the ledger's {target} blocks")
            }
        }
    }
}

/// Returns whether copying the rows again overcomes an error.
fn needs_new_copy(error: &FollowError) -> bool {
    matches!(error, FollowError::Diverged(_) | FollowError::Store(StoreError::Damaged(_)))
        || matches!(error, FollowError::Node(cause) if cause.code() == Some("dropped"))
}

impl Feed {
    /// Opens the store and brings it up to the node's tip.
    pub(super) fn open_store(
        &self,
        config: &StoreConfig,
        report: &dyn Fn(Progress),
    ) -> Result<(MvccStore, Cursor), FollowError> {
        let open = || {
            let store = MvccStore::open(&config.directory, config.limits)?;
            self.update(&store, report).map(|cursor| (store, cursor))
        };
        match open() {
            Err(error) if needs_new_copy(&error) => {
                tracing::warn!(%error, "SQL copies the ledger's rows again");
                MvccStore::delete(&config.directory)?;
                open()
            }
            result => result,
        }
    }

    fn update(&self, store: &MvccStore, report: &dyn Fn(Progress)) -> Result<Cursor, FollowError> {
        report(Progress::Waiting);
        let tip = self.retry(|| self.tip())?;
        let mut cursor = match &store.cursor()[..] {
            [] => Cursor {
                chain: self.chain,
                timeline: self.client.timeline(),
                height: tip.height,
                header_hash: tip.header_hash,
                next_page: Some(0),
                consistent_from: tip.height,
            },
            stored => self.check(borsh::from_slice(stored).map_err(StoreError::from)?, tip)?,
        };
        *self.applied.lock() = (cursor.height, cursor.header_hash);
        self.copy_rows(store, &mut cursor, report)?;
        let target = self.retry(|| self.tip())?.height.max(cursor.consistent_from);
        loop {
            if cursor.height >= cursor.consistent_from && !store.is_started() {
                store.start(cursor.height)?;
            }
            if cursor.height >= target {
                return Ok(cursor);
            }
            report(Progress::CatchingUp { height: cursor.height, target });
            self.apply_next(store, &mut cursor)?;
        }
    }

    /// Checks that the node's history can include a stored cursor.
    fn check(&self, cursor: Cursor, mut tip: FeedTip) -> Result<Cursor, FollowError> {
        let diverged = FollowError::Diverged(cursor.height);
        if (cursor.chain, cursor.timeline) != (self.chain, self.client.timeline()) {
            return Err(diverged);
        }
        let mut advanced_at = Instant::now();
        while tip.height < cursor.height.max(cursor.consistent_from) {
            if advanced_at.elapsed() > NODE_LAG_WAIT {
                return Err(diverged);
            }
            std::thread::sleep(RETRY_DELAY);
            let before = std::mem::replace(&mut tip, self.retry(|| self.tip())?);
            if tip.height > before.height {
                advanced_at = Instant::now();
            }
        }
        match tip.height == cursor.height && tip.header_hash != cursor.header_hash {
            true => Err(diverged),
            false => Ok(cursor),
        }
    }

    /// Copies the remaining pages of the feed's fuzzy snapshot.
    fn copy_rows(
        &self,
        store: &MvccStore,
        cursor: &mut Cursor,
        report: &dyn Fn(Progress),
    ) -> Result<(), FollowError> {
        if cursor.next_page.is_none() {
            return Ok(());
        }
        let counts = self.retry(|| Ok(self.client.status()?))?.rows;
        let core = [counts.users, counts.wallets, counts.tokens, counts.wallet_states];
        let total = core.iter().chain(counts.auxiliary.values()).sum();
        while let Some(at) = cursor.next_page {
            let done = Table::ALL.into_iter().map(|table| store.rows(table) as u64).sum();
            report(Progress::Copying { done, total });
            let page = self.retry(|| Ok(self.client.feed_rows(at)?))?;
            self.check_chain(page.chain)?;
            let heights = page.rows.iter().map(|row| row.height);
            cursor.consistent_from = heights.fold(cursor.consistent_from, u64::max);
            cursor.next_page = page.next;
            let rows = page.rows.into_iter().map(copied_row).collect();
            store.load(Changes { retired: Vec::new(), rows, cursor: codec::to_bytes(cursor) })?;
        }
        Ok(())
    }
}

fn copied_row(row: FeedRow) -> (Table, RowKey, Version) {
    let content = match row.content {
        RowContent::User(access, sponsor) => Content::User(Arc::new((access, sponsor))),
        RowContent::Wallet(owner) => Content::Wallet(owner),
        RowContent::WalletState(balance, extra) => Content::state(balance, extra.as_deref()),
        RowContent::Record(record) => Content::Record(record.into()),
    };
    let at = Location { height: row.height, position: row.position };
    (row.table, row.key, Version::new(row.version, row.hash, at, content))
}
