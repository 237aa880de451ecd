//! Changes of the partitions that a ledger holds. Every member has the block log, so a partition is
//! rebuilt from the local disk, and no peer is trusted or even needed for it.

use super::{BorrowError, ShardRow};
use crate::admission::resolved::Generation;
use crate::ledger::{Ledger, PartitionSnapshot};
use crate::state::rows::{StateRow, UserRow, WalletRow};
use crate::state::table::IndexedRows;
use kanjo_proof::{BuiltTree, StateTree};
use kanjo_types::shard::{Partitions, SHARDED_TABLES};
use kanjo_types::stored::{Block, Location};
use kanjo_types::{Genesis, TokenId};

/// The sharded rows of one partition, or its cache.
pub(super) struct ShardPartition {
    number: u16,
    users: IndexedRows<UserRow>,
    wallets: IndexedRows<WalletRow>,
    states: IndexedRows<StateRow>,
}

/// Partitions that are being rebuilt from a snapshot and the log.
pub struct PartitionRebuild {
    ledger: Ledger,
    partitions: Partitions,
    next_height: u64,
}

/// Rebuilt partitions with their trees.
pub struct RebuiltPartitions {
    rows: Vec<ShardPartition>,
    trees: Vec<BuiltTree>,
    height: u64,
}

impl PartitionRebuild {
    /// Starts before the genesis block.
    #[must_use]
    pub fn new(genesis: &Genesis, partitions: Partitions) -> Self {
        Self { ledger: Ledger::new(genesis), partitions, next_height: 0 }
    }

    /// Starts one partition from a snapshot. All must then start from that snapshot's `height`.
    pub fn load(&mut self, partition: u16, rows: PartitionSnapshot, height: u64) {
        self.ledger.load(partition, rows);
        self.next_height = height + 1;
    }

    /// Returns the height of the next block to apply.
    #[must_use]
    pub fn next_height(&self) -> u64 {
        self.next_height
    }

    /// Applies the next block.
    ///
    /// # Panics
    /// Panics if it is not the next one.
    pub fn apply(&mut self, block: &Block) {
        let height = block.header.height;
        assert_eq!(height, self.next_height, "blocks are applied in order");
        let written = block.entries.iter().map(|entry| (entry.record.position, &entry.rows));
        for (position, rows) in written.chain([(0, &block.genesis_rows)]) {
            for row in rows {
                if let Some((table, key)) = row.record.table_and_key()
                    && SHARDED_TABLES.contains(&table)
                    && self.partitions.contains(key.partition())
                {
                    self.ledger.install(row, Location { height, position }, block.header.time_ms);
                }
            }
        }
        self.ledger.clear_block_changes();
        self.next_height += 1;
    }

    /// Hashes all rows. At least the genesis block must have been applied.
    #[must_use]
    pub fn finish(self) -> RebuiltPartitions {
        let Self { mut ledger, partitions, next_height } = self;
        let trees_of =
            |at| SHARDED_TABLES.map(|table| BuiltTree::new(table, at, ledger.leaves(table, at)));
        let trees = partitions.iter().flat_map(trees_of).flatten().collect();
        RebuiltPartitions {
            rows: ledger.take_partitions(partitions),
            trees,
            height: next_height - 1,
        }
    }
}

impl Ledger {
    /// Replaces the sharded rows of `partitions` by empty caches, and returns them.
    pub(super) fn take_partitions(&mut self, partitions: Partitions) -> Vec<ShardPartition> {
        self.generation = Generation::new();
        let take = |number| ShardPartition {
            number,
            users: self.users.load(number, IndexedRows::empty_cache()),
            wallets: self.wallets.load(number, IndexedRows::empty_cache()),
            states: self.states.load(number, IndexedRows::empty_cache()),
        };
        partitions.iter().map(take).collect()
    }

    pub(super) fn put_partitions(&mut self, partitions: Vec<ShardPartition>) {
        self.generation = Generation::new();
        for ShardPartition { number, users, wallets, states } in partitions {
            self.users.load(number, users);
            self.wallets.load(number, wallets);
            self.states.load(number, states);
        }
    }

    /// Drops the sharded rows of `partitions`, between blocks, with the ledger at `height`.
    pub fn release_partitions(&mut self, partitions: Partitions, height: u64) {
        self.take_partitions(partitions);
        self.shard.foreign = self.shard.foreign | partitions;
        // The recent writes lack those to these partitions.
        self.shard.pinned = None;
        self.shard.prune(height);
    }

    /// Keeps the foreign writes after those of `rebuild` until it is [acquired](Self::acquire).
    /// Returns `false` if some are gone, so that the rebuild must first apply more blocks.
    pub fn pin(&mut self, rebuild: &PartitionRebuild) -> bool {
        let height = rebuild.next_height.checked_sub(1);
        self.shard.pinned = height.filter(|height| *height >= self.shard.recent_after);
        self.shard.pinned.is_some()
    }

    /// Ends a [pin](Self::pin) whose rebuild was not acquired.
    pub fn unpin(&mut self) {
        self.shard.pinned = None;
    }

    /// Holds rebuilt foreign partitions from now on, between blocks. The caller must check that the
    /// root of `trees` is unchanged, which proves every row.
    ///
    /// # Errors
    /// [`BorrowError::TooOld`] if the rebuild was not [pinned](Self::pin). Nothing has changed.
    pub fn acquire(
        &mut self,
        rebuilt: RebuiltPartitions,
        trees: &mut StateTree,
    ) -> Result<(), BorrowError> {
        if self.shard.pinned.take() != Some(rebuilt.height) {
            return Err(BorrowError::TooOld(rebuilt.height));
        }
        let partitions: Partitions = rebuilt.rows.iter().map(|it| it.number).collect();
        assert!((partitions & self.held()).is_empty(), "only foreign partitions are rebuilt");
        self.put_partitions(rebuilt.rows);
        self.shard.foreign = self.shard.foreign - partitions;
        rebuilt.trees.into_iter().for_each(|tree| trees.put(tree));
        let later = self.shard.writes_above(rebuilt.height);
        let later: Vec<ShardRow> =
            later.filter(|row| partitions.contains(row.key().partition())).cloned().collect();
        let mut changed: Vec<_> =
            later.into_iter().flat_map(|row| self.store_row(row).changed()).collect();
        changed.sort_unstable();
        trees.update(&self.changed_leaves(&changed));
        partitions.iter().for_each(|partition| self.spill_partition(partition));
        Ok(())
    }

    /// Sets the circulating totals of `tokens`, or of all, to their supplies. A ledger with foreign
    /// partitions cannot add up the balances, so it checks that each block which it executes
    /// changes them by as much as the supply.
    pub(crate) fn rebase_supply(&mut self, tokens: Option<Vec<TokenId>>) {
        for token in tokens.unwrap_or_else(|| {
            (1..).take(self.tokens.len().max(self.symbols.len())).map(TokenId).collect()
        }) {
            let supply =
                self.tokens.get(&token).map_or(0, |it| it.record.issued.0 - it.record.redeemed.0);
            self.adjust_circulating(token, self.circulating(token), supply);
        }
    }
}
