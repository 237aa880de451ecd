//! Loading the state at the last certified block, by the fastest way that is possible.
//!
//! A rollback undoes the blocks that are not final in memory. A resumption opens the state store
//! and redoes the blocks after its last flush. A rebuild empties the store, and fills it from a
//! snapshot and the log, or from the log alone.
//!
//! # Invariants
//! - An executor's state is returned only if its root equals that of the last header.
//! - No block or snapshot is read whose protocol version this build does not support.
//! - Each way falls back on the next, and all of them stay within the budget of the cache.

use crate::storage::Tip;
use crate::storage::blocks::FinalBlocks;
use crate::storage::flush::settle;
use crate::witness::{RowsMismatch, membership_created_by};
use kanjo_cache::{Budget, Flush, Kind, StateStore, Storage, StoreError};
use kanjo_ledger::Ledger;
use kanjo_ledger::block::genesis_block;
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::{HistoryTree, StateTree, Subtrees as _};
use kanjo_types::membership::Membership;
use kanjo_types::protocol::{self, UnsupportedProtocol};
use kanjo_types::record::Record;
use kanjo_types::signature::cache_keys;
use kanjo_types::stored::Block;
use kanjo_types::{Access, Genesis, Hash, Header};
use std::ops::Range;
use std::sync::Arc;

/// The number of header hashes that are read, and flushed, at a time.
const HASHES_PER_READ: u64 = 1 << 15;
/// The number of transactions after which a long redo reports its progress.
const PROGRESS_TRANSACTIONS: u64 = 1 << 19;

/// The state cannot be loaded from the disk. `E` is the [reader's error](FinalBlocks::Error).
#[derive(Debug, thiserror::Error)]
pub enum LoadError<E> {
    /// A block could not be read.
    #[error(transparent)]
    Block(E),
    /// A witness found a block whose membership row does not match its header.
    #[error(transparent)]
    Membership(#[from] RowsMismatch),
    /// The ledger needs a newer release.
    #[error(transparent)]
    Protocol(#[from] UnsupportedProtocol),
    /// The state store cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The state loaded from the log does not match the last header.
    #[error(
        "the state root after block {height} is {found}, but its header has {expected}; \
            the data is damaged: run 'kanjo verify', then restore this directory from a \
            backup"
    )]
    StateMismatch {
        /// Height of the last block.
        height: u64,
        /// The root of the loaded state.
        found: Hash,
        /// The root in the header.
        expected: Hash,
    },
    /// The header hashes in the log's sidecars do not match the last header.
    #[error(
        "the header hashes in the log's sidecars give history root {found}, but block \
            {height} has {expected}; remove the .idx files of the log so that they are \
            rebuilt"
    )]
    HistoryMismatch {
        /// Height of the last block.
        height: u64,
        /// The root over the stored hashes.
        found: Hash,
        /// The root in the header.
        expected: Hash,
    },
}

/// The threads on which loading works. The default method uses only the caller's.
pub trait Workers {
    /// Reads `heights` and passes the results to `consume` on this thread, in order. Stops at the
    /// first error, and returns it.
    fn read_ahead<O: Send, E>(
        &self,
        mut heights: Range<u64>,
        read: &(impl Fn(u64) -> O + Sync),
        mut consume: impl FnMut(u64, O) -> Result<(), E>,
    ) -> Result<(), E> {
        heights.try_for_each(|height| consume(height, read(height)))
    }
}

/// A snapshot from which a state can be rebuilt. `E` is the [reader's error](FinalBlocks::Error).
pub trait Base<E> {
    /// Returns the block after which it holds the state.
    fn tip(&self) -> Tip;

    /// Returns the membership whose votes count above that block, unless it is the genesis's.
    fn membership(&self) -> Option<Membership>;

    /// Adds its rows, and the ids and keys that still count, to an empty ledger. Calls `settle`
    /// after every few.
    fn load(&self, ledger: &mut Ledger, settle: &mut dyn FnMut(&mut Ledger)) -> Result<(), E>;
}

/// A [`Base`], if there is one.
pub type FoundBase<'a, E> = Result<Option<Box<dyn Base<E> + 'a>>, E>;

/// The in-memory state that a member retains across a rollback. Blocks that are not final still
/// have to be undone.
pub struct RetainedState {
    /// The ledger, with its undo log.
    pub ledger: Ledger,
    /// The state trees, which may lag behind the ledger.
    pub trees: StateTree,
    /// The newest block that was final.
    pub tip: Tip,
}

/// The way in which a state was loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// By a rollback in memory.
    Memory,
    /// From the state store and the blocks after it.
    Store,
    /// From a snapshot and the log, or the log alone, because the store was empty or damaged.
    Rebuilt,
    /// By a slower way, because this faster one gave the wrong state root. That takes a bug, or
    /// damage that no checksum detected.
    Fallback(&'static str),
}

/// The state at the last certified block.
pub struct LoadedState {
    /// The storage of the ledger and the trees, or of a witness's state.
    pub storage: Arc<Storage>,
    /// The ledger. On a witness it stays at the genesis, in memory.
    pub ledger: Ledger,
    /// The ledger's state trees.
    pub trees: StateTree,
    /// The tree over the hashes of all headers.
    pub history: HistoryTree,
    /// The membership whose votes count above the last block.
    pub membership: Arc<Membership>,
    /// The last block.
    pub tip: Tip,
    /// Its header. It has no votes if not even the genesis is certified yet.
    pub last: SignedHeader,
    /// The way in which the state was loaded.
    pub source: Source,
}

type Loaded<T, B> = Result<T, LoadError<<B as FinalBlocks>::Error>>;

/// What a state is loaded from.
pub struct Loader<'a, B: FinalBlocks, W> {
    /// The genesis.
    pub genesis: &'a Genesis,
    /// The final blocks.
    pub blocks: &'a B,
    /// The lowest height that `blocks` can read.
    pub first_height: u64,
    /// The state store.
    pub store: Arc<dyn StateStore>,
    /// The budget of its caches.
    pub budget: Budget,
    /// The snapshot that a rebuild starts from. It is needed unless `first_height` is 0.
    pub base: &'a dyn Fn() -> FoundBase<'a, B::Error>,
    /// The threads.
    pub workers: &'a W,
}

impl<B: FinalBlocks, W: Workers> Loader<'_, B, W> {
    /// Loads an executor's state: by rolling back `retained` if that is possible, or else from
    /// the disk.
    ///
    /// # Errors
    /// Returns [`LoadError`] if the log cannot be read or does not lead to the last header.
    pub fn executor(&self, retained: Option<RetainedState>) -> Loaded<LoadedState, B> {
        let mut wrong = None;
        let retained = retained.filter(|it| it.ledger.backing().failure().is_none());
        if let Some(retained) = retained {
            let storage = retained.ledger.backing().clone();
            match storage.guard(|| self.roll_back(retained)) {
                Ok(Ok(Some(state))) => return Ok(state),
                Ok(Err(error @ LoadError::StateMismatch { .. })) => {
                    tracing::error!(%error, "the in-memory rollback gave the wrong state root");
                    wrong = Some("the rollback");
                }
                Ok(Ok(None) | Err(_)) | Err(_) => {}
            }
        }
        let resumed = match self.attempt(|storage| self.resume(storage)) {
            Err(LoadError::StateMismatch { .. }) => {
                tracing::warn!("the state store does not match the log; rebuilding it");
                wrong = Some("the state store");
                None
            }
            resumed => resumed?,
        };
        let state = match resumed {
            Some(state) => state,
            None => self.with_empty_store(|storage| self.rebuild(storage))?,
        };
        Ok(LoadedState { source: wrong.map_or(state.source, Source::Fallback), ..state })
    }

    /// Loads a witness's state, which is only the membership and a transaction count.
    ///
    /// # Errors
    /// Returns [`LoadError`] if the log cannot be read.
    pub fn witness(&self) -> Loaded<LoadedState, B> {
        let resume = |storage: &Arc<Storage>| {
            let stored = storage.record_of::<(Tip, Membership)>(Kind::Witness);
            let Some((tip, membership)) = stored else { return Ok(None) };
            let follow = || self.follow(storage, tip, membership, Source::Store);
            self.continues(&tip)?.then(follow).transpose()
        };
        let rebuild = |storage: &Arc<Storage>| {
            let base = (self.base)().map_err(LoadError::Block)?;
            let membership = base.as_ref().and_then(|base| base.membership());
            let membership = membership.unwrap_or_else(|| Membership::from_genesis(self.genesis));
            let tip = base.map_or_else(|| Tip::at(&self.genesis_header(), 0), |base| base.tip());
            self.follow(storage, tip, membership, Source::Rebuilt)
        };
        self.attempt(resume)?.map_or_else(|| self.with_empty_store(rebuild), Ok)
    }

    /// Runs `load` on the store as it is. Returns `None` if the store turns out to be damaged.
    fn attempt(
        &self,
        load: impl FnOnce(&Arc<Storage>) -> Loaded<Option<LoadedState>, B>,
    ) -> Loaded<Option<LoadedState>, B> {
        let storage = Storage::new(self.store.clone(), self.budget);
        match storage.guard(|| load(&storage)) {
            Err(error @ StoreError::Damaged(_)) => {
                tracing::warn!(%error, "rebuilding the state store");
                Ok(None)
            }
            loaded => loaded?,
        }
    }

    /// Empties the store, and runs `load`.
    fn with_empty_store(
        &self,
        load: impl FnOnce(&Arc<Storage>) -> Loaded<LoadedState, B>,
    ) -> Loaded<LoadedState, B> {
        self.store.clear()?;
        let storage = Storage::new(self.store.clone(), self.budget);
        storage.guard(|| load(&storage))?
    }

    fn genesis_header(&self) -> Header {
        genesis_block(self.genesis).0.header
    }

    /// Returns the last final header, or that of the genesis if not even that is certified.
    fn last(&self) -> Loaded<SignedHeader, B> {
        let Some(height) = self.blocks.next_height().checked_sub(1) else {
            let Block { header, certificate, .. } = genesis_block(self.genesis).0;
            return Ok(SignedHeader { header, certificate });
        };
        self.blocks.signed_header(height).map_err(LoadError::Block)
    }

    /// Returns whether `tip` is a block of this log, which holds all later ones.
    fn continues(&self, tip: &Tip) -> Loaded<bool, B> {
        if tip.height + 1 < self.first_height || tip.height >= self.blocks.next_height() {
            return Ok(false);
        }
        let logged = self.blocks.header_hashes(tip.height..tip.height + 1);
        Ok(logged.map_err(LoadError::Block)? == [tip.header_hash.0])
    }

    /// Undoes the blocks that are not final. Returns `None` if that is impossible.
    fn roll_back(&self, retained: RetainedState) -> Loaded<Option<LoadedState>, B> {
        let RetainedState { mut ledger, mut trees, tip } = retained;
        if tip.height + 1 != self.blocks.next_height() {
            tracing::info!(in_memory = tip.height, "reading the ledger from disk");
            return Ok(None);
        }
        let Some(undone) = ledger.state_mut().rollback(tip.height) else { return Ok(None) };
        trees.rollback(&undone.ends, &undone.leaves);
        tracing::info!(tip.height, leaves = undone.leaves.len(), "rolled back blocks in memory");
        self.finish(ledger, trees, tip.transactions, Source::Memory).map(Some)
    }

    /// Continues from the store's last flush. Returns `None` if it has none that the log continues.
    fn resume(&self, storage: &Arc<Storage>) -> Loaded<Option<LoadedState>, B> {
        let Some(tip) = storage.record_of::<Tip>(Kind::Tip) else { return Ok(None) };
        // Parts of an interrupted flush are right only once its blocks have been redone.
        if !self.continues(&tip)? || self.store.reach() >= Some(self.blocks.next_height()) {
            return Ok(None);
        }
        let ledger = Ledger::open(self.genesis, storage);
        self.redo(ledger, StateTree::open(storage), tip, Source::Store).map(Some)
    }

    fn rebuild(&self, storage: &Arc<Storage>) -> Loaded<LoadedState, B> {
        let mut ledger = Ledger::open(self.genesis, storage);
        let mut trees = StateTree::open(storage);
        let tip = match (self.base)().map_err(LoadError::Block)? {
            Some(base) => {
                base.membership().map_or(Ok(()), |it| protocol::check(it.protocol))?;
                let mut settle = |ledger: &mut Ledger| {
                    settle(ledger, &mut trees, None, None).unwrap_or_else(|it| storage.fail(it));
                };
                base.load(&mut ledger, &mut settle).map_err(LoadError::Block)?;
                base.tip()
            }
            None => {
                let (block, ..) = genesis_block(self.genesis);
                ledger.state_mut().redo(&block);
                Tip::at(&block.header, 0)
            }
        };
        ledger.state_mut().recovered_to(tip.height, tip.time_ms);
        self.redo(ledger, trees, tip, Source::Rebuilt)
    }

    /// Redoes the blocks after `tip`.
    fn redo(
        &self,
        mut ledger: Ledger,
        mut trees: StateTree,
        mut tip: Tip,
        source: Source,
    ) -> Loaded<LoadedState, B> {
        let heights = tip.height + 1..self.blocks.next_height();
        let blocks = self.blocks;
        tracing::info!(from = heights.start, to = heights.end, ?source, "redoing the log");
        let mut can_flush = true;
        let read = |height| read_and_cache_keys(blocks, height);
        self.workers.read_ahead(heights.clone(), &read, |height, block| {
            protocol::check(ledger.membership().protocol)?;
            let block = block.map_err(LoadError::Block)?;
            let before = tip.transactions;
            ledger.state_mut().redo(&block);
            tip.advance(&block.header, block.header.hash());
            if before / PROGRESS_TRANSACTIONS != tip.transactions / PROGRESS_TRANSACTIONS {
                tracing::info!(height, to = heights.end, "redoing the log");
            }
            match can_flush.then(|| settle(&mut ledger, &mut trees, None, Some(&tip))) {
                // A node must be able to start on a full disk. These changes were in its memory
                // before, so they fit.
                Some(Err(StoreError::Unavailable(_))) if source == Source::Store => {
                    can_flush = false
                }
                Some(settled) => settled?,
                None => {
                    trees.update(&ledger.state_mut().take_leaves());
                    ledger.state_mut().trim();
                    trees.trim();
                }
            }
            Ok::<(), LoadError<B::Error>>(())
        })?;
        trees.update(&ledger.state_mut().take_leaves());
        self.finish(ledger, trees, tip.transactions, source)
    }

    /// Compares a state with the last header.
    fn finish(
        &self,
        ledger: Ledger,
        trees: StateTree,
        transactions: u64,
        source: Source,
    ) -> Loaded<LoadedState, B> {
        protocol::check(ledger.membership().protocol)?;
        let last = self.last()?;
        let storage = ledger.backing().clone();
        let height = last.header.height;
        let found = trees.root();
        let expected = last.header.state_root;
        if found != expected {
            return Err(LoadError::StateMismatch { height, found, expected });
        }
        let history = self.history(&storage, &last.header)?;
        let membership = ledger.membership().clone();
        let tip = Tip::at(&last.header, transactions);
        Ok(LoadedState { storage, ledger, trees, history, membership, tip, last, source })
    }

    /// Brings a witness's state up to the last block.
    fn follow(
        &self,
        storage: &Arc<Storage>,
        Tip { height, mut transactions, .. }: Tip,
        membership: Membership,
        source: Source,
    ) -> Loaded<LoadedState, B> {
        let mut membership = Arc::new(membership);
        protocol::check(membership.protocol)?;
        for height in height + 1..self.blocks.next_height() {
            let block = self.blocks.read(height).map_err(LoadError::Block)?;
            transactions += u64::from(block.header.transactions);
            membership = membership_created_by(&block)?.unwrap_or(membership);
            protocol::check(membership.protocol)?;
        }
        let last = self.last()?;
        let (_, ledger, trees) = genesis_block(self.genesis);
        let history = self.history(storage, &last.header)?;
        let tip = Tip::at(&last.header, transactions);
        let storage = storage.clone();
        Ok(LoadedState { storage, ledger, trees, history, membership, tip, last, source })
    }

    /// Completes the stored history tree from the header hashes in the log's sidecars, and verifies
    /// it against the last header.
    fn history(&self, storage: &Arc<Storage>, last: &Header) -> Loaded<HistoryTree, B> {
        let height = last.height;
        let expected = last.history_root;
        let complete = |len_max| {
            let mut history = HistoryTree::open(storage, len_max);
            for from in (history.len()..height).step_by(HASHES_PER_READ as usize) {
                let to = height.min(from + HASHES_PER_READ);
                let hashes = self.blocks.header_hashes(from..to).map_err(LoadError::Block)?;
                hashes.into_iter().for_each(|hash| history.push(Hash(hash)));
                if to < height {
                    let mut flush = Flush::new(storage, None);
                    history.freeze(&mut flush);
                    flush.write()?;
                }
            }
            match history.root() {
                found if found == expected => Ok(history),
                found => Err(LoadError::HistoryMismatch { height, found, expected }),
            }
        };
        let mut history = match complete(height) {
            Err(LoadError::HistoryMismatch { .. }) => complete(0),
            completed => completed,
        }?;
        history.push(last.hash());
        Ok(history)
    }
}

/// Reads a block and decompresses its new users' keys before their rows are created; see
/// [`KeyHint`](kanjo_types::signature::KeyHint).
fn read_and_cache_keys<B: FinalBlocks>(blocks: &B, height: u64) -> Result<Block, B::Error> {
    let block = blocks.read(height)?;
    let rows = block.entries.iter().flat_map(|entry| &entry.rows).chain(&block.genesis_rows);
    let access = rows.filter_map(|row| match &row.record {
        Record::User(user) => Some(&user.access),
        _ => None,
    });
    cache_keys(access.flat_map(Access::keys));
    Ok(block)
}
