//! The follower: keeps an MVCC store equal to a node's final rows, through the node's
//! [replication feed](kanjo_api::feed).
//!
//! ```text
//!  node ── rows (once), then blocks (long poll) ──▶ follower thread ──▶ MVCC store on disk
//!    ▲                                                                     │
//!    └──── tip, old blocks, transaction look-ups ◀── RemoteLog ◀── statement
//! ```
//! # Invariants
//! - The store holds only final data, so a node's restart or rollback never invalidates it. The
//!   follower reconnects and continues at the next height.
//! - Every block applied names the previous one as its parent. A node of another ledger, or with
//!   another history, timeline or an unknown protocol version, stops the follower for good.
//! - Read-your-writes: each statement asks the node for its tip and waits until the store has
//!   reached it. If the node is unreachable the statement fails; stale rows are never served.

mod remote_log;
mod start;

pub use start::{Progress, StoreConfig};

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_api::feed::{BATCH_BLOCKS_MAX, FeedTip};
use kanjo_client::{Client, ClientAuth, ClientError};
use kanjo_mvcc::{Changes, LogSource, MvccStore, StoreError, Version};
use kanjo_types::codec::{self, DecodeError};
use kanjo_types::protocol::{self, UnsupportedProtocol};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::{Block, Location, decode_block};
use kanjo_types::{ChainId, Hash};
use parking_lot::Mutex;
use remote_log::RemoteLog;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// Delay before a failed request is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum size of a response. The genesis block, which has no size limit, must fit.
const RESPONSE_BYTES_MAX: u64 = 256 << 20;

/// The follower cannot start or continue.
#[derive(Debug, Clone, thiserror::Error)]
pub enum FollowError {
    /// A request to the node failed.
    #[error(transparent)]
    Node(#[from] ClientError),
    /// The node serves another ledger.
    #[error("the node serves the ledger with chain id {found}, not {expected}")]
    OtherChain {
        /// The chain id that is being followed.
        expected: ChainId,
        /// The node's chain id.
        found: ChainId,
    },
    /// The node's history is not the one that was followed so far.
    #[error("the node's history differs at height {0}; was it restored from a backup?")]
    Diverged(u64),
    /// The ledger needs a newer release.
    #[error(transparent)]
    Protocol(#[from] UnsupportedProtocol),
    /// The node sent a block that cannot be decoded.
    #[error("the node sent an invalid block {height}: {source}")]
    InvalidBlock {
        /// The block's height.
        height: u64,
        /// The cause.
        source: Arc<DecodeError>,
    },
    /// The copy of the rows cannot be read or written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The follower's thread could not be started.
    #[error("cannot start the follower's thread: {0}")]
    Thread(Arc<std::io::Error>),
    /// The follower was dropped, or its thread panicked.
    #[error("the follower has stopped")]
    Stopped,
}

/// A running follower. Dropping it stops it.
pub struct Follower {
    feed: Arc<Feed>,
    store: Arc<MvccStore>,
}

impl Follower {
    /// Brings the store in `config` up to date with the ledger `chain` at `url`, and then follows
    /// its final blocks on a new thread. The credential in `auth` needs the scope `replicate`.
    ///
    /// The store continues where it was last flushed. If it is new, damaged or from another
    /// history, all rows are copied. This blocks until then, calls `report` after each step, and
    /// waits for as long as the node is unreachable.
    ///
    /// # Errors
    /// Returns [`FollowError`] if the node serves another ledger or refuses the feed, or if the
    /// store cannot be written.
    pub fn start(
        url: &str,
        auth: &ClientAuth,
        chain: ChainId,
        config: &StoreConfig,
        report: &dyn Fn(Progress),
    ) -> Result<Self, FollowError> {
        let feed = Arc::new(Feed {
            client: feed_client(url, auth)?,
            chain,
            applied: Mutex::default(),
            failure: OnceLock::new(),
            is_unreachable: AtomicBool::new(false),
        });
        let (store, cursor) = feed.open_store(config, report)?;
        let store = Arc::new(store);
        let follower = Self { feed, store };
        // The thread owns a second handle, so that a panic there also marks the feed as stopped.
        let own = Self { feed: Arc::clone(&follower.feed), store: follower.store() };
        let work = move || {
            let Err(error) = own.feed.follow(&own.store, cursor);
            own.feed.fail(error);
            drop(own);
        };
        let thread = std::thread::Builder::new().name("kanjo-follower".to_owned()).spawn(work);
        thread.map_err(|error| FollowError::Thread(Arc::new(error)))?;
        Ok(follower)
    }

    /// Returns the store of rows.
    #[must_use]
    pub fn store(&self) -> Arc<MvccStore> {
        Arc::clone(&self.store)
    }

    /// Returns the node's block log.
    #[must_use]
    pub fn log(&self) -> Arc<dyn LogSource> {
        Arc::new(RemoteLog(Arc::clone(&self.feed)))
    }

    /// Returns the reason why the follower has stopped for good, if it has. All statements fail
    /// from then on; a new follower continues, or copies the rows again.
    #[must_use]
    pub fn failure(&self) -> Option<FollowError> {
        self.store.failure().map(FollowError::from).or_else(|| self.feed.failure.get().cloned())
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.feed.fail(FollowError::Stopped);
    }
}

/// The point in a ledger's history up to which a store is filled. It is stored with the rows.
#[derive(BorshSerialize, BorshDeserialize)]
struct Cursor {
    chain: ChainId,
    timeline: Option<u64>,
    /// The height and header hash of the block after which the next one is applied.
    height: u64,
    header_hash: Hash,
    /// While the rows are copied, the feed's cursor of the next page.
    next_page: Option<u64>,
    /// The greatest height of a copied row. The store is consistent from this height on.
    consistent_from: u64,
}

/// The connection to the node, shared by the follower's thread and the statements.
struct Feed {
    client: Client,
    chain: ChainId,
    /// The height and header hash of the newest block that was applied.
    applied: Mutex<(u64, Hash)>,
    failure: OnceLock<FollowError>,
    /// Whether the current outage has been logged.
    is_unreachable: AtomicBool,
}

impl Feed {
    /// Stops the follower. The first reason is kept.
    fn fail(&self, error: FollowError) {
        let _ = self.failure.set(error);
    }

    fn check_running(&self) -> Result<(), FollowError> {
        self.failure.get().map_or(Ok(()), |failure| Err(failure.clone()))
    }

    fn check_chain(&self, found: ChainId) -> Result<(), FollowError> {
        if found == self.chain {
            return Ok(());
        }
        Err(FollowError::OtherChain { expected: self.chain, found })
    }

    fn tip(&self) -> Result<FeedTip, FollowError> {
        let tip = self.client.feed_tip()?;
        self.check_chain(tip.chain)?;
        protocol::check(tip.protocol)?;
        Ok(tip)
    }

    /// Fetches up to `limit` blocks starting at `from`; none if `from` is not final yet.
    fn blocks(&self, from: u64, limit: usize) -> Result<Vec<Block>, FollowError> {
        fetch_blocks(&self.client, self.chain, from, limit)
    }

    /// Repeats `request` for as long as it fails for a temporary reason.
    fn retry<T>(&self, request: impl Fn() -> Result<T, FollowError>) -> Result<T, FollowError> {
        loop {
            self.check_running()?;
            match request() {
                Err(FollowError::Node(error)) if error.is_temporary() => {
                    if !self.is_unreachable.swap(true, Ordering::Relaxed) {
                        tracing::warn!(%error, "SQL is unavailable until the node responds");
                    }
                    std::thread::sleep(RETRY_DELAY);
                }
                result => {
                    self.is_unreachable.store(false, Ordering::Relaxed);
                    return result;
                }
            }
        }
    }

    fn follow(&self, store: &MvccStore, mut cursor: Cursor) -> Result<Infallible, FollowError> {
        loop {
            self.apply_next(store, &mut cursor)?;
        }
    }

    /// Waits briefly for the blocks after `cursor`, and applies them.
    fn apply_next(&self, store: &MvccStore, cursor: &mut Cursor) -> Result<(), FollowError> {
        let asked = Instant::now();
        let blocks = self.retry(|| self.blocks(cursor.height + 1, BATCH_BLOCKS_MAX))?;
        let is_started = store.is_started();
        for block in &blocks {
            if !block.header.parents.contains(&cursor.header_hash) {
                return Err(FollowError::Diverged(cursor.height));
            }
            (cursor.height, cursor.header_hash) = (block.header.height, block.header.hash());
            // Before the block becomes visible, so that a statement that sees it can check it.
            *self.applied.lock() = (cursor.height, cursor.header_hash);
            let (retired, rows) = (retired_by(block).collect(), rows_of(block).collect());
            let changes = Changes { retired, rows, cursor: codec::to_bytes(cursor) };
            match is_started {
                true => store.apply(cursor.height, changes)?,
                // This may overwrite a copied row with an older version. A later block restores it.
                false => store.load(changes)?,
            }
        }
        if blocks.is_empty() {
            // A node that has stalled ends long polls at once.
            std::thread::sleep(RETRY_DELAY.saturating_sub(asked.elapsed()));
        }
        Ok(())
    }
}

/// Returns a client for the feed, whose requests fail once the ledger has been restored.
pub fn feed_client(url: &str, auth: &ClientAuth) -> Result<Client, ClientError> {
    let limits = kanjo_client::Limits {
        // Enough to replace a stale pooled connection. A statement should fail soon.
        attempts: 3,
        response_bytes_max: RESPONSE_BYTES_MAX,
        ..kanjo_client::Limits::default()
    };
    Ok(Client::with_auth(url, limits, auth)?.keeping_timeline())
}

/// Fetches and decodes up to `limit` blocks of the ledger `chain`, starting at `from`.
pub fn fetch_blocks(
    client: &Client,
    chain: ChainId,
    from: u64,
    limit: usize,
) -> Result<Vec<Block>, FollowError> {
    let batch = client.feed_blocks(from, limit)?;
    if batch.chain != chain {
        return Err(FollowError::OtherChain { expected: chain, found: batch.chain });
    }
    protocol::check(batch.protocol)?;
    let decode = |(bytes, height): (&Vec<u8>, u64)| match decode_block(bytes, chain) {
        Ok(block) if block.header.height == height => Ok(block),
        Ok(_) => Err(FollowError::Diverged(height)),
        Err(source) => Err(FollowError::InvalidBlock { height, source: Arc::new(source) }),
    };
    batch.blocks.iter().zip(from..).take(limit).map(decode).collect()
}

/// Returns the rows that a block retires. It can write their keys only afterwards.
fn retired_by(block: &Block) -> impl Iterator<Item = (Table, RowKey)> {
    let rows = block.entries.iter().flat_map(|entry| &entry.rows);
    rows.filter_map(|row| {
        let key = row.retired.as_ref()?.key;
        Some((row.record.table_and_key()?.0, key))
    })
}

/// Returns the row versions that a block writes, in order.
fn rows_of(block: &Block) -> impl Iterator<Item = (Table, RowKey, Version)> {
    block.entries.iter().flat_map(|entry| {
        let at = Location { height: block.header.height, position: entry.record.position };
        entry.rows.iter().filter_map(move |row| {
            let (table, key) = row.record.table_and_key()?;
            Some((table, key, Version::from_record(&row.record, row.hash, at)?))
        })
    })
}
