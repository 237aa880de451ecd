//! The state commitment: up to 64 tables × 64 partitions, each an *indexed Merkle tree*.
//!
//! ```text
//! state root       SHA-256("kanjo/state/1" ‖ RFC 6962 root over 4,096 partition roots)
//!                     order: (table, partition) = (0,0) (0,1) … (0,63) (1,0) … (63,63);
//!                     the tables that do not exist yet are empty, so adding one changes no root
//! partition root   SHA-256("kanjo/part/1" ‖ table u8 ‖ partition u16 ‖ leaves u64 ‖ tree root)
//! tree root        depth = smallest d with 2^d ≥ leaves;  absent leaves are 32 zero bytes
//!                        ·
//!                     /     \           node = BLAKE3(node key; left ‖ right)
//!                   ·         ·
//!                 /   \     /   \
//! slot           0     1   2     3      leaf = BLAKE3(leaf key; key ‖ next ‖ row′ ‖ location)
//! key           MIN    k   c     t      location = table u8 ‖ partition u16 ‖ 29 zero bytes
//! next           c     t   k    MAX     row′ = BLAKE3(row key; row); integers little-endian
//! ```
//! Slot 0 is the *bound leaf*. A new row takes the next slot or that of a retired row, and never
//! moves. `next` is the next larger key in the partition, so the leaves also form a sorted linked
//! list: one leaf with `key < x < next` proves that `x` is absent, and a run of leaves linked by
//! `next` proves that a range is complete. External ids are in [sorted runs](crate::runs) instead.
//!
//! # Cost
//! Updating a row changes one leaf; inserting one changes two (its own and its predecessor's). All
//! dirty leaves of a block are hashed in one batch, then the dirty nodes of each level across all
//! partitions, which keeps the SIMD lanes full ([`StateTree::update`]). Partitions can be updated
//! in parallel ([`StateTree::update_parallel`]).
//!
//! Only every third level is stored (`tree.rs`). The digests are in the state store behind a cache,
//! and take 37 bytes per row there. Only the partition roots are always in memory.
//!
//! # Invariants
//! - All roots are up to date after every call.
//! - The tree does not interpret keys. The ledger must ensure that `next` really is the next key.

use crate::lanes::{self, LEAF_BYTES};
use crate::merkle;
use crate::parallel;
pub use crate::parallel::UpdateTask;
use crate::path::StatePath;
use crate::runs;
use crate::tree::{Summary, Tree};
pub use crate::tree::{empty_subtree, siblings_of_first};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_cache::{Flush, Kind, Pool, Prefetch, Shard as _, Storage};
use kanjo_types::hash::{TAG_PARTITION, TAG_PARTITION_WITH_RUNS, TAG_STATE, digest};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::{PARTITIONS, RowKey, TABLES_MAX};
use kanjo_types::{Hash, Table};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

/// Number of tree positions in the state: one per partition of 64 tables. Those of the reserved
/// tables are [empty](reserved_roots). A block hashes only the paths above those that it changes.
pub const TREES: usize = TABLES_MAX * PARTITIONS;
/// Maximum number of leaves in a partition, because slots are 32-bit.
pub const LEAVES_MAX: u64 = 1 << 32;

// The partition roots form a perfect binary tree with a position for every table.
const _: () = assert!(TREES.is_power_of_two() && Table::ALL.len() * PARTITIONS <= TREES);

/// A state tree leaf: the commitment to one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// Key of the row; [`RowKey::MIN`] in the bound leaf.
    pub key: RowKey,
    /// The next larger key among the partition's linked rows; [`RowKey::MAX`] if there is none, and
    /// [`runs::UNLINKED`] if this row is not linked.
    pub next: RowKey,
    /// Hash of the current version of the row; zero in the bound leaf.
    pub row: Hash,
}

impl Leaf {
    /// Returns the bound leaf of a partition whose smallest key is `first` ([`RowKey::MAX`] if the
    /// partition is empty).
    #[must_use]
    pub fn bound(first: RowKey) -> Self {
        Self { key: RowKey::MIN, next: first, row: Hash::ZERO }
    }

    /// Returns the leaf as it is hashed, and as a proof shows it without its row.
    #[must_use]
    pub fn blind(&self) -> BlindedLeaf {
        self.with_blinded_row(lanes::blind_row(&self.row.0))
    }

    pub(crate) fn with_blinded_row(&self, blinded_row: [u8; 32]) -> BlindedLeaf {
        BlindedLeaf { key: self.key, next: self.next, blinded_row: Hash(blinded_row) }
    }
}

/// A leaf that hides the hash of its row.
///
/// A proof of absence or of a range shows the leaf of a neighbour. With the hash of one version of
/// the neighbour's row, a payer would know every field of the next version but the balance, and
/// could find that by trial.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct BlindedLeaf {
    /// [`Leaf::key`].
    pub key: RowKey,
    /// [`Leaf::next`].
    pub next: RowKey,
    /// A hash of [`Leaf::row`].
    pub blinded_row: Hash,
}

impl BlindedLeaf {
    /// Returns the digest of this leaf in the given table and partition.
    #[must_use]
    pub fn digest(&self, table: Table, partition: u16) -> Hash {
        Hash(lanes::hash_leaf(&self.bytes(table as u8, partition)))
    }

    pub(crate) fn bytes(&self, table: u8, partition: u16) -> [u8; LEAF_BYTES] {
        let mut location = [0u8; 32];
        let [low, high] = partition.to_le_bytes();
        location.iter_mut().zip([table, low, high]).for_each(|(to, from)| *to = from);
        let mut bytes = [0u8; LEAF_BYTES];
        let (chunks, _) = bytes.as_chunks_mut::<32>();
        let parts = [&self.key.0.0, &self.next.0.0, &self.blinded_row.0, &location];
        chunks.iter_mut().zip(parts).for_each(|(to, from)| *to = *from);
        bytes
    }
}

/// A leaf that is new or changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeafUpdate {
    /// Table of the row.
    pub table: Table,
    /// Partition of the row.
    pub partition: u16,
    /// Slot of the row: an existing one, or the next free one.
    pub slot: u32,
    /// The new content of the slot.
    pub leaf: Leaf,
}

/// Returns the number of levels above the leaves in a tree of `leaves` ≥ 1 leaves.
pub(crate) fn tree_depth(leaves: u64) -> u32 {
    u64::BITS - leaves.saturating_sub(1).leading_zeros()
}

/// Returns the global index of a partition's tree, or `None` if `partition` is above 63.
pub(crate) fn tree_index(table: Table, partition: u16) -> Option<usize> {
    let partition = usize::from(partition);
    (partition < PARTITIONS).then(|| table as usize * PARTITIONS + partition)
}

fn tree_location(tree: usize) -> (Table, u16) {
    let table =
        guaranteed(Table::ALL.get(tree / PARTITIONS).copied(), "only trees of tables are in use");
    (table, narrow(tree % PARTITIONS, "there are 64 partitions"))
}

/// Computes the root of a partition from the root of its tree, and the digest of its runs if it has
/// any.
#[must_use]
pub fn partition_root(
    table: Table,
    partition: u16,
    leaves: u64,
    tree_root: &Hash,
    runs: Option<Hash>,
) -> Hash {
    numbered_partition_root(table as u8, partition, leaves, tree_root, runs)
}

fn numbered_partition_root(
    table: u8,
    partition: u16,
    leaves: u64,
    tree_root: &Hash,
    runs: Option<Hash>,
) -> Hash {
    let (tag, runs) = match &runs {
        Some(Hash(runs)) => (TAG_PARTITION_WITH_RUNS, &runs[..]),
        None => (TAG_PARTITION, &[][..]),
    };
    digest(tag, &[&[table], &partition.to_le_bytes(), &leaves.to_le_bytes(), &tree_root.0, runs])
}

/// Returns the partition roots of the table numbers that are reserved for later protocol versions.
/// They are those of empty tables, which old headers must already have committed to.
#[must_use]
pub fn reserved_roots() -> &'static [Hash] {
    static ROOTS: LazyLock<Vec<Hash>> = LazyLock::new(|| {
        let root = |tree: usize| {
            let table = narrow(tree / PARTITIONS, "there are 64 tables");
            let partition = narrow(tree % PARTITIONS, "there are 64 partitions");
            let bound = Leaf::bound(RowKey::MAX).blind().bytes(table, partition);
            numbered_partition_root(table, partition, 1, &Hash(lanes::hash_leaf(&bound)), None)
        };
        (Table::ALL.len() * PARTITIONS..TREES).map(root).collect()
    });
    &ROOTS
}

/// Computes the state root from the RFC 6962 root over all partition roots.
#[must_use]
pub fn state_root(over_partitions: &Hash) -> Hash {
    digest(TAG_STATE, &[&over_partitions.0])
}

/// What a flush stores of each open tree besides its digests, with the tree's index.
type Heads = Vec<(u16, Summary, Option<runs::Head>)>;

/// The trees of all partitions of all tables. A method that must read the store
/// [unwinds](Storage::guard) if that fails.
pub struct StateTree {
    pool: Pool,
    partitions: Vec<Tree>,
    /// Whether the last update had to read groups from the store.
    is_cold: bool,
    /// The RFC 6962 tree over the partition roots, in heap layout: node 1 is the root, the children
    /// of node n are 2n and 2n + 1, and the leaf of tree t is node `TREES` + t.
    top: Vec<Hash>,
    root: Hash,
}

impl std::fmt::Debug for StateTree {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "StateTree({})", self.root)
    }
}

impl Default for StateTree {
    fn default() -> Self {
        Self::new()
    }
}

/// Returns the summary of a tree that has only its bound leaf.
fn empty_summary(tree: usize) -> Summary {
    let (table, partition) = tree_location(tree);
    Summary { leaves: 1, root: Leaf::bound(RowKey::MAX).blind().digest(table, partition).0 }
}

impl StateTree {
    /// Creates the empty state, in which every partition has only its bound leaf. It keeps all its
    /// digests in memory.
    #[must_use]
    pub fn new() -> Self {
        Self::open(&Storage::in_memory())
    }

    /// Opens the trees as of the last flush to `storage`, or empty ones if there was none.
    #[must_use]
    pub fn open(storage: &Arc<Storage>) -> Self {
        // It takes over 10,000 hashes, and the simulator and the tests need it thousands of times.
        static EMPTY: LazyLock<(Vec<Summary>, Vec<Hash>)> = LazyLock::new(|| {
            let summaries: Vec<_> = (0..Table::ALL.len() * PARTITIONS).map(empty_summary).collect();
            let top = vec![Hash::ZERO; 2 * TREES];
            let mut empty = StateTree::with(&Storage::in_memory(), &summaries, top);
            empty.refresh_top((0..TREES).collect());
            (summaries, empty.top)
        });
        let mut state = Self::with(storage, &EMPTY.0, EMPTY.1.clone());
        let stored: Heads = storage.record_of(Kind::TreesHead).unwrap_or_default();
        for (index, summary, head) in &stored {
            let tree = state.open_tree(usize::from(*index));
            tree.summary = *summary;
            tree.runs.iter_mut().zip(*head).for_each(|(runs, head)| runs.head = head);
        }
        state.refresh_top(stored.iter().map(|(index, ..)| usize::from(*index)).collect());
        state
    }

    fn with(storage: &Arc<Storage>, summaries: &[Summary], top: Vec<Hash>) -> Self {
        let closed = |summary: &Summary| Tree { summary: *summary, groups: None, runs: None };
        let partitions = summaries.iter().map(closed).collect();
        Self { pool: storage.trees(), partitions, is_cold: true, top, root: Hash::ZERO }
    }

    fn open_tree(&mut self, index: usize) -> &mut Tree {
        let tree = guaranteed(self.partitions.get_mut(index), "only trees of tables are in use");
        tree.open(&self.pool, tree_location(index));
        tree
    }

    /// Adds the changes since the last durable flush to `flush`.
    pub fn freeze(&mut self, flush: &mut Flush) {
        let durable: Heads = self.pool.storage().record_of(Kind::TreesHead).unwrap_or_default();
        for (index, _, head) in durable {
            let runs = self.open_tree(usize::from(index)).runs.iter_mut();
            runs.zip(head).for_each(|(runs, head)| runs.collect(head));
        }
        let mut heads = Heads::new();
        for (index, Tree { summary, groups, runs }) in (0u16..).zip(&mut self.partitions) {
            if let Some(groups) = groups {
                groups.freeze(flush);
                runs.iter_mut().for_each(|runs| runs.nodes.freeze(flush));
                heads.push((index, *summary, runs.as_ref().map(|runs| runs.head)));
            }
        }
        flush.put(Kind::TreesHead, &heads);
    }

    /// Evicts digests until the cache is within its budget.
    pub fn trim(&mut self) {
        self.pool.trim(|visit| {
            for Tree { groups, runs, .. } in &mut self.partitions {
                groups.iter_mut().for_each(|groups| visit(&mut **groups));
                runs.iter_mut().for_each(|runs| visit(&mut runs.nodes));
            }
        });
    }

    /// Returns the state root, which goes into the block header.
    #[must_use]
    pub fn root(&self) -> Hash {
        self.root
    }

    /// Returns the number of leaves in a partition including the bound leaf, which is also its next
    /// free slot. Returns 0 if `partition` is above 63.
    #[must_use]
    pub fn leaves(&self, table: Table, partition: u16) -> u64 {
        let tree = tree_index(table, partition).and_then(|tree| self.partitions.get(tree));
        tree.map_or(0, |partition| partition.summary.leaves)
    }

    /// Returns the root of a partition, or `None` if `partition` is above 63.
    #[must_use]
    pub fn partition_root(&self, table: Table, partition: u16) -> Option<Hash> {
        let held = tree_index(table, partition).and_then(|tree| self.partitions.get(tree))?;
        Some(held.root((table, partition)))
    }

    /// Returns the state tree node above all partitions of a table.
    #[must_use]
    pub fn table_root(&self, table: Table) -> Hash {
        guaranteed(
            self.top.get(TREES / PARTITIONS + table as usize).copied(),
            "every table has a node",
        )
    }

    /// Applies the leaf updates of one block, in any order, and recomputes all roots.
    ///
    /// # Panics
    /// Panics if a slot appears twice, new slots leave a gap, or a
    /// partition is above 63. The caller's state is then inconsistent, and its root must not reach
    /// a header.
    pub fn update(&mut self, updates: &[LeafUpdate]) {
        self.update_parallel(updates, 1, |_| {});
    }

    /// Updates like [`StateTree::update`], with the partitions split into up to `max_tasks` tasks
    /// of similar leaf count. `run_tasks` may [run](UpdateTask::update) them on its own threads in
    /// any order; those that it skips run afterwards. The roots do not depend on the split.
    ///
    /// # Panics
    /// Panics under the same conditions as [`StateTree::update`].
    pub fn update_parallel(
        &mut self,
        updates: &[LeafUpdate],
        max_tasks: usize,
        run_tasks: impl FnOnce(&mut [UpdateTask<'_>]),
    ) {
        let order = parallel::sort_updates(updates);
        let trees = parallel::trees_of(&order);
        trees.iter().for_each(|tree| _ = self.open_tree(*tree));
        let cached = self.pool.storage().usage().reads;
        if self.is_cold {
            self.prefetch(updates);
        }
        let mut tasks = UpdateTask::split(&mut self.partitions, &order, max_tasks);
        run_tasks(&mut tasks);
        tasks.iter_mut().for_each(UpdateTask::update);
        self.is_cold = self.pool.storage().usage().reads != cached;
        self.refresh_top(trees);
    }

    /// Reads the groups that `updates` need together, so that the disk can work on many at once.
    fn prefetch(&self, updates: &[LeafUpdate]) {
        let name = |prefetch: &mut Prefetch| {
            for update in updates {
                let tree = tree_index(update.table, update.partition);
                let tree = tree.and_then(|tree| self.partitions.get(tree));
                tree.iter().for_each(|tree| tree.prefetch(update.slot.into(), prefetch));
            }
        };
        let mut prefetch = Prefetch::default();
        name(&mut prefetch);
        if prefetch.read() {
            name(&mut prefetch);
        }
    }

    /// Applies a rollback. `ends` lists the truncated partitions with their new leaf counts, and
    /// `updates` lists the changed leaves, as in [`StateTree::update`].
    ///
    /// # Panics
    /// Panics under the same conditions as [`StateTree::update`].
    pub fn rollback(&mut self, ends: &[(Table, u16, u64)], updates: &[LeafUpdate]) {
        for (table, partition, leaves) in ends {
            if let Some(tree) = tree_index(*table, *partition) {
                UpdateTask::truncate(&mut self.partitions, tree, *leaves);
                self.refresh_top(vec![tree]);
            }
        }
        self.update(updates);
    }

    /// Recomputes the partition roots of `trees` (in ascending order), their ancestors and the
    /// state root.
    fn refresh_top(&mut self, trees: Vec<usize>) {
        let mut dirty = trees;
        dirty.retain_mut(|position| {
            let root = match self.partitions.get(*position) {
                Some(tree) => tree.root(tree_location(*position)),
                None => {
                    let reserved = reserved_roots().get(*position - self.partitions.len());
                    *guaranteed(reserved, "every position has a tree or is reserved")
                }
            };
            *position += TREES;
            let leaf = merkle::leaf(&root);
            self.top.get_mut(*position).is_some_and(|old| std::mem::replace(old, leaf) != leaf)
        });
        while dirty.first().is_some_and(|position| *position > 1) {
            dirty.iter_mut().for_each(|position| *position /= 2);
            dirty.dedup();
            for position in &dirty {
                let below = (self.top.get(2 * position), self.top.get(2 * position + 1));
                let (Some(left), Some(right)) = below else { continue };
                let digest = merkle::node(left, right);
                if let Some(location) = self.top.get_mut(*position) {
                    *location = digest;
                }
            }
        }
        self.root = state_root(&guaranteed(self.top.get(1).copied(), "node 1 is the root"));
    }

    /// Replaces a partition's tree with one of these leaves, which are in slot order and start with
    /// the bound leaf.
    ///
    /// # Panics
    /// Panics if there are no leaves, or if `partition` is above 63.
    pub fn load_partition(
        &mut self,
        table: Table,
        partition: u16,
        leaves: impl Iterator<Item = Leaf>,
    ) {
        let update = |(slot, leaf)| LeafUpdate { table, partition, slot, leaf };
        let updates: Vec<_> = (0..).zip(leaves).map(update).collect();
        assert!(!updates.is_empty(), "a partition has its bound leaf");
        self.rollback(&[(table, partition, 1)], &updates);
    }

    /// Returns the Merkle path from `slot` to the state root, or `None` if the slot does not exist.
    #[must_use]
    pub fn path(&self, table: Table, partition: u16, slot: u32) -> Option<StatePath> {
        let tree = tree_index(table, partition)?;
        let held = self.partitions.get(tree)?;
        if u64::from(slot) >= held.summary.leaves {
            return None;
        }
        let mut siblings = held.siblings(u64::from(slot));
        siblings.extend(held.runs_digest());
        let mut partitions = Vec::with_capacity(TREES.ilog2() as usize);
        let mut position = TREES + tree;
        while position > 1 {
            partitions.push(*self.top.get(position ^ 1)?);
            position /= 2;
        }
        let leaves = held.summary.leaves;
        Some(StatePath { table, partition, slot, leaves, siblings, partitions })
    }

    /// Works like [`StateTree::path`] for the linked leaf below `range`. The path also shows all
    /// unlinked keys in that range, so it must be short.
    #[must_use]
    pub fn path_below(
        &self,
        table: Table,
        slot: u32,
        range: &RangeInclusive<RowKey>,
    ) -> Option<StatePath> {
        let partition = range.start().partition();
        let mut path = self.path(table, partition, slot)?;
        let tree = self.partitions.get(tree_index(table, partition)?)?;
        if let Some(runs) = tree.runs.as_ref().filter(|runs| runs.digest().is_some()) {
            path.siblings.pop();
            path.siblings.extend(runs.opening(range));
        }
        Some(path)
    }
}
