//! Rollback and crash recovery: the two ways to the state at the last certified block.
//!
//! A rollback undoes the blocks that are not final in memory. Recovery loads the checkpoints,
//! redoes the rest of the log and rebuilds the state trees.
//!
//! # Invariants
//! - An executor's state is returned only if its root equals that of the last header.
//! - Each way falls back on a slower one: rollback, checkpoints and log, the log alone.

use crate::storage::Tip;
use crate::storage::blocks::FinalBlocks;
use crate::storage::checkpoint::CheckpointBases;
use crate::storage::witness::{self, WitnessState};
use crate::witness::RowsMismatch;
use borsh::BorshDeserialize;
use kanjo_ledger::block::genesis_block;
use kanjo_ledger::{AccountRows, Ledger, OtherRows, PartitionSnapshot, PreparedPartition};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::merkle::AppendTree;
use kanjo_proof::state::StateTree;
use kanjo_proof::{BaseLevel, BuiltTree};
use kanjo_store::checkpoint::{Checkpoint, CheckpointError, CheckpointStore, Payload, PayloadKind};
use kanjo_types::membership::Membership;
use kanjo_types::record::{PARTITIONS, Record, Table};
use kanjo_types::signature::cache_keys;
use kanjo_types::stored::Block;
use kanjo_types::{Access, Certificate, Genesis, Hash};
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read};
use std::ops::Range;
use std::sync::Arc;

/// The state cannot be recovered from the disk. `E` is the [reader's error](FinalBlocks::Error).
#[derive(Debug, thiserror::Error)]
pub enum RestoreError<E> {
    /// A block could not be read.
    #[error(transparent)]
    Block(E),
    /// A witness found a block whose membership row does not match its header.
    #[error(transparent)]
    Membership(#[from] RowsMismatch),
    /// Checkpoints could not be listed or read.
    #[error("checkpoints: {0}")]
    Checkpoint(#[from] CheckpointError),
    /// The state recovered from the log does not match the last header.
    #[error(
        "the state root after block {height} is {found}, but its header has {expected}; \
            the data is damaged: run 'kanjo verify', then restore this directory from a \
            backup"
    )]
    StateMismatch {
        /// Height of the last block.
        height: u64,
        /// The root of the recovered state.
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

/// The threads on which recovery works. The default methods use only the caller's.
pub trait Workers {
    /// Applies `work` to all items and passes the results to `consume` on this thread, in any
    /// order. Stops at the first error, and returns it.
    fn map_unordered<T: Copy + Sync + Send, O: Send, E>(
        &self,
        items: &[T],
        work: &(impl Fn(T) -> O + Sync),
        mut consume: impl FnMut(T, O) -> Result<(), E>,
    ) -> Result<(), E> {
        items.iter().try_for_each(|item| consume(*item, work(*item)))
    }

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

/// The way in which a state was recovered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// By a rollback in memory.
    Memory,
    /// From the checkpoints, if any, and the log.
    Disk {
        /// The lowest height that was redone for some partition.
        redone_from: u64,
    },
    /// By a slower way, because this faster one gave the wrong state root. That takes a bug, or
    /// damage that no checksum detected.
    Fallback(&'static str),
}

/// The state at the last certified block.
pub struct RecoveredState {
    /// The ledger. On a witness it stays at the genesis.
    pub ledger: Ledger,
    /// The ledger's state trees.
    pub trees: StateTree,
    /// The membership whose votes count above the last block.
    pub membership: Arc<Membership>,
    /// Transactions in all blocks.
    pub transactions: u64,
    /// The last header. It has no votes if not even the genesis is certified yet.
    pub last: SignedHeader,
    /// The checkpoints that incremental ones can build on.
    pub bases: CheckpointBases,
    /// The way in which the state was recovered.
    pub source: Source,
}

impl RecoveredState {
    fn at_genesis(genesis: &Genesis) -> Self {
        let (block, ledger, trees) = genesis_block(genesis);
        let membership = ledger.membership().clone();
        let last = SignedHeader { header: block.header, certificate: Certificate::no_votes() };
        let (bases, source) = (CheckpointBases::default(), Source::Disk { redone_from: 0 });
        Self { ledger, trees, membership, transactions: 0, last, bases, source }
    }

    /// Returns the last block as a tip.
    #[must_use]
    pub fn tip(&self) -> Tip {
        let header = &self.last.header;
        let (height, time_ms) = (header.height, header.time_ms);
        Tip { height, header_hash: header.hash(), time_ms, transactions: self.transactions }
    }
}

/// Recovers an executor's state: by rolling back `retained` if that is possible, or else from the
/// disk.
///
/// # Errors
/// Returns [`RestoreError`] if the log cannot be read or does not lead to the last header.
pub fn restore_executor<B: FinalBlocks>(
    genesis: &Genesis,
    blocks: &B,
    checkpoints: &CheckpointStore,
    retained: Option<RetainedState>,
    workers: &impl Workers,
) -> Result<RecoveredState, RestoreError<B::Error>> {
    let mut wrong = None;
    if let Some(state) = retained.and_then(|retained| roll_back(retained, blocks)) {
        let (found, expected) = (state.trees.root(), state.last.header.state_root);
        if found == expected {
            return Ok(state);
        }
        tracing::error!(%found, %expected, "the in-memory rollback gave the wrong state root");
        wrong = Some("the rollback");
    }
    let state = match restore(genesis, blocks, Some(checkpoints), workers) {
        Err(RestoreError::StateMismatch { .. }) => {
            tracing::warn!("the checkpoints do not match the log; recovering from the log alone");
            wrong = Some("the checkpoints");
            restore(genesis, blocks, None, workers)
        }
        restored => restored,
    }?;
    Ok(RecoveredState { source: wrong.map_or(state.source, Source::Fallback), ..state })
}

/// Recovers a witness's state from its checkpoint and the blocks above it.
///
/// # Errors
/// Returns [`RestoreError`] if the log cannot be read.
pub fn restore_witness<B: FinalBlocks>(
    genesis: &Genesis,
    blocks: &B,
    checkpoints: &CheckpointStore,
) -> Result<RecoveredState, RestoreError<B::Error>> {
    let state = RecoveredState::at_genesis(genesis);
    Ok(match witness::restore(genesis, blocks, checkpoints)? {
        Some(WitnessState { membership, transactions, last }) => {
            RecoveredState { membership, transactions, last, ..state }
        }
        None => state,
    })
}

/// Undoes the blocks that are not final. Returns `None` if that is impossible; the state must then
/// be read from disk.
fn roll_back(retained: RetainedState, blocks: &impl FinalBlocks) -> Option<RecoveredState> {
    let RetainedState { mut ledger, mut trees, tip } = retained;
    let height = blocks.next_height().checked_sub(1)?;
    if tip.height != height {
        tracing::info!(in_memory = tip.height, on_disk = height, "reading the ledger from disk");
        return None;
    }
    let Block { header, certificate, .. } = blocks.read(height).ok()?;
    let undone = ledger.rollback(height)?;
    trees.rollback(&undone.ends, &undone.leaves);
    tracing::info!(height, leaves = undone.leaves.len(), "rolled back blocks in memory");
    let (membership, transactions) = (ledger.membership().clone(), tip.transactions);
    let last = SignedHeader { header, certificate };
    let bases = CheckpointBases::default();
    let source = Source::Memory;
    Some(RecoveredState { ledger, trees, membership, transactions, last, bases, source })
}

/// Rebuilds the history tree from the header hashes in the log's sidecars and verifies it against
/// the last header.
///
/// # Errors
/// Returns [`RestoreError`] if the hashes cannot be read or do not match.
pub fn restore_history<B: FinalBlocks>(
    blocks: &B,
    last: &SignedHeader,
) -> Result<AppendTree, RestoreError<B::Error>> {
    let mut history = AppendTree::new();
    for hash in blocks.header_hashes(0..last.header.height).map_err(RestoreError::Block)? {
        history.push(Hash(hash));
    }
    let height = last.header.height;
    let (found, expected) = (history.root(), last.header.history_root);
    if found != expected {
        return Err(RestoreError::HistoryMismatch { height, found, expected });
    }
    history.push(last.header.hash());
    Ok(history)
}

/// Returns the data that shows that the log has lost its tail, and the height of that data.
/// Checkpoints and the index are written after finality, so neither can otherwise cover a block at
/// or above the log's `next_height`.
#[must_use]
pub fn evidence_of_lost_blocks(
    next_height: u64,
    checkpoints: &CheckpointStore,
    indexed: Option<u64>,
) -> Option<(&'static str, u64)> {
    let checkpointed = checkpoints.list().into_iter().map(|(_, height)| height).max();
    [("a checkpoint", checkpointed), ("the index", indexed)].into_iter().find_map(
        |(evidence, known)| Some((evidence, known.filter(|height| *height >= next_height)?)),
    )
}

/// Size of a read from a checkpoint. It is small enough to stay in the CPU cache.
const READ_BYTES: usize = 256 << 10;

/// A loaded partition checkpoint.
struct LoadedCheckpoint {
    height: u64,
    /// The height of the full checkpoint that holds the users and wallets.
    base_height: u64,
    transactions: u64,
    ready: PreparedPartition,
    /// The trees of the users and wallets.
    trees: Vec<(Table, BuiltTree)>,
}

/// The decoded content of a checkpoint or of its base: the transaction count up to its height, the
/// rows, and the base levels that save rehashing users and wallets.
type CheckpointParts = (u64, AccountRows, Option<OtherRows>, Vec<BaseLevel>);

/// Reads the base levels that follow a checkpoint's rows. Checkpoints of earlier builds have none.
fn base_levels(payload: &mut impl BufRead) -> io::Result<Vec<BaseLevel>> {
    if payload.fill_buf()?.is_empty() {
        return Ok(Vec::new());
    }
    let base_levels = BorshDeserialize::deserialize_reader(payload)?;
    // The store cannot detect trailing bytes, because this reader buffers more than it consumes.
    let is_at_end = payload.fill_buf()?.is_empty();
    is_at_end.then_some(base_levels).ok_or_else(|| io::Error::other("unexpected trailing bytes"))
}

/// Loads the newest valid checkpoint of a partition that is not above `tip_height`.
fn read_checkpoint(
    store: &CheckpointStore,
    partition: u16,
    tip_height: u64,
) -> Result<Option<LoadedCheckpoint>, CheckpointError> {
    let take = |payload: &mut Payload<'_>, part: PayloadKind<CheckpointParts>| {
        let mut payload = BufReader::with_capacity(READ_BYTES, payload as &mut dyn Read);
        let transactions = u64::deserialize_reader(&mut payload)?;
        let accounts = match part {
            PayloadKind::Base => {
                return Ok((transactions, AccountRows::read(&mut payload)?, None, Vec::new()));
            }
            PayloadKind::Full => AccountRows::read(&mut payload)?,
            PayloadKind::Incremental((_, accounts, ..)) => accounts,
        };
        Ok((
            transactions,
            accounts,
            Some(OtherRows::read(&mut payload)?),
            base_levels(&mut payload)?,
        ))
    };
    let loaded = store.read_at_most(partition, tip_height, take)?;
    for rejected in &loaded.rejected {
        let (path, reason) = (rejected.path.display(), &rejected.reason);
        tracing::warn!(%path, %reason, "bad checkpoint");
    }
    Ok(loaded.checkpoint.and_then(|Checkpoint { height, base, payload, .. }| {
        let (transactions, accounts, others, base_levels) = payload;
        let ready = PreparedPartition::from(PartitionSnapshot { accounts, others: others? });
        let trees = ready.trees(partition, base_levels);
        Some(LoadedCheckpoint {
            height,
            base_height: base.unwrap_or(height),
            transactions,
            ready,
            trees,
        })
    }))
}

/// Builds the state trees of all rows, reusing those in `built`.
fn build_trees(
    ledger: &Ledger,
    built: BTreeMap<(Table, u16), BuiltTree>,
    workers: &impl Workers,
) -> StateTree {
    let mut trees = StateTree::new();
    let partitions = || (0u16..).take(PARTITIONS);
    let missing = Table::ALL.into_iter().flat_map(|table| partitions().map(move |p| (table, p)));
    let missing: Vec<(Table, u16)> = missing.filter(|place| !built.contains_key(place)).collect();
    built.into_values().for_each(|built| trees.put(built));
    let build = |(table, partition): (Table, u16)| {
        BuiltTree::new(table, partition, ledger.leaves(table, partition))
    };
    let built = workers.map_unordered(&missing, &build, |_, built| {
        built.into_iter().for_each(|built| trees.put(built));
        Ok::<(), std::convert::Infallible>(())
    });
    match built {
        Ok(()) => trees,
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

/// Loads each partition from its checkpoint, then redoes the log from the lowest checkpoint on.
fn restore<B: FinalBlocks>(
    genesis: &Genesis,
    blocks: &B,
    checkpoints: Option<&CheckpointStore>,
    workers: &impl Workers,
) -> Result<RecoveredState, RestoreError<B::Error>> {
    if blocks.next_height() == 0 {
        // A member whose genesis is not certified yet.
        return Ok(RecoveredState::at_genesis(genesis));
    }
    let mut ledger = Ledger::new(genesis);
    let tip_height = blocks.next_height().saturating_sub(1);
    // The first height that each partition still needs.
    let mut needs_from = [0u64; PARTITIONS];
    let (mut counted_to, mut transactions) = (None, 0u64);
    let (mut built, bases) = (BTreeMap::new(), CheckpointBases::default());
    let read = |partition| {
        checkpoints.map_or(Ok(None), |store| read_checkpoint(store, partition, tip_height))
    };
    let partitions: Vec<u16> = (0u16..).take(PARTITIONS).collect();
    workers.map_unordered(&partitions, &read, |partition, found| {
        let Some(LoadedCheckpoint { height, base_height, transactions: counted, ready, trees }) =
            found?
        else {
            return Ok(());
        };
        ledger.load(partition, ready);
        // Record the base before the redo. If the redo changes a user or wallet, the next
        // checkpoint then sees the difference and is a full one.
        bases.record(partition, ledger.account_changes(partition), base_height);
        built.extend(trees.into_iter().map(|(table, tree)| ((table, partition), tree)));
        if let Some(needs_from) = needs_from.get_mut(usize::from(partition)) {
            *needs_from = height + 1;
        }
        if counted_to.is_none_or(|to| to < height) {
            (counted_to, transactions) = (Some(height), counted);
        }
        Ok::<(), CheckpointError>(())
    })?;
    let start = needs_from.iter().copied().min().unwrap_or(0).min(tip_height);
    tracing::info!(from = start, to = tip_height, "redoing the log");
    let mut last = None;
    workers.read_ahead(
        start..tip_height + 1,
        &|height| read_and_cache_keys(blocks, height),
        |height, block| {
            let block = block.map_err(RestoreError::Block)?;
            let changed = ledger.redo(&block, |partition| {
                needs_from.get(usize::from(partition)).is_none_or(|from| *from <= height)
            });
            changed.iter().for_each(|place| drop(built.remove(place)));
            if counted_to.is_none_or(|counted| height > counted) {
                transactions += u64::from(block.header.transactions);
            }
            last = Some(SignedHeader { header: block.header, certificate: block.certificate });
            Ok::<(), RestoreError<B::Error>>(())
        },
    )?;
    let Some(last) = last else { unreachable!("the last block is always read") };
    let trees = build_trees(&ledger, built, workers);
    let found = trees.root();
    let expected = last.header.state_root;
    if found != expected {
        return Err(RestoreError::StateMismatch { height: tip_height, found, expected });
    }
    let membership = ledger.membership().clone();
    let source = Source::Disk { redone_from: start };
    Ok(RecoveredState { ledger, trees, membership, transactions, last, bases, source })
}
