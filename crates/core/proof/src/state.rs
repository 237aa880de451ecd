//! The state commitment: 48 tables × 64 partitions, each an *indexed Merkle tree*.
//!
//! ```text
//! state root       SHA-256("kanjo/state/1" ‖ RFC 6962 root over 4,096 partition roots)
//!                     order: (table, partition) = (0,0) (0,1) … (0,63) (1,0) … (63,63);
//!                     tables 41 … 63 are unused: their roots are 32 zero bytes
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
//! `next` proves that a range is complete.
//!
//! # Cost
//! Updating a row changes one leaf; inserting one changes two (its own and its predecessor's). All
//! dirty leaves of a block are hashed in one batch, then the dirty nodes of each level across all
//! partitions, which keeps the SIMD lanes full ([`StateTree::update`]). Partitions can be updated
//! in parallel ([`StateTree::update_parallel`]).
//!
//! Only every third level is stored (`tree.rs`), and the largest tables do not store their leaves.
//! Instead, the caller supplies a changed leaf with the rest of its *leaf group*
//! ([`leaf_group_size`]), from which the lowest stored digest is recomputed. A user or wallet
//! therefore takes 5 bytes here and a wallet state 9, instead of 64 with all levels stored.
//!
//! # Invariants
//! - All roots are up to date after every call.
//! - The tree does not interpret keys. The ledger must ensure that `next` really is the next key.

use crate::lanes::{self, LEAF_BYTES};
use crate::merkle;
use crate::parallel;
pub use crate::parallel::UpdateTask;
use crate::path::StatePath;
pub use crate::tree::empty_subtree;
use crate::tree::{BaseLevel, Tree, leaf_digests, lowest_stored_level};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::hash::{TAG_PARTITION, TAG_STATE, digest};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::{PARTITIONS, RowKey, TABLES_MAX};
use kanjo_types::{Hash, Table};
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;

/// Number of tree positions in the state: one per partition of 64 tables. Partitions of the unused
/// tables have the zero root. A block hashes only the paths above the partitions that it changes.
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
    /// The next larger key in the partition; [`RowKey::MAX`] if there is none.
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

/// Returns the number of leaves in a leaf group of `table`. Groups start at multiples of this size,
/// and the last may be partial. An update to one leaf must supply its whole group.
#[must_use]
pub const fn leaf_group_size(table: Table) -> u32 {
    1 << lowest_stored_level(table)
}

/// Returns the leaf group that contains `slot`, given all leaves of a partition of `table`.
#[must_use]
pub fn leaf_group(table: Table, slot: u32, leaves: &[Leaf]) -> &[Leaf] {
    let group_size = leaf_group_size(table) as usize;
    let leaves = leaves.chunks(group_size).nth(slot as usize / group_size);
    leaves.unwrap_or_default()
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

/// Computes the root of a partition from the root of its tree.
#[must_use]
pub fn partition_root(table: Table, partition: u16, leaves: u64, tree_root: &Hash) -> Hash {
    let location = [&[table as u8][..], &partition.to_le_bytes(), &leaves.to_le_bytes()];
    let [table, partition, leaves] = location;
    digest(TAG_PARTITION, &[table, partition, leaves, &tree_root.0])
}

/// Computes the state root from the RFC 6962 root over all partition roots.
#[must_use]
pub fn state_root(over_partitions: &Hash) -> Hash {
    digest(TAG_STATE, &[&over_partitions.0])
}

/// The tree of one partition, prebuilt for [`StateTree::put`].
pub struct BuiltTree {
    location: usize,
    tree: Tree,
}

impl BuiltTree {
    /// Builds the tree from all leaves of a partition in slot order, starting with the bound leaf.
    /// Returns `None` if `partition` is above 63.
    ///
    /// # Panics
    /// Panics if there are no leaves or more than 2³².
    #[must_use]
    pub fn new(table: Table, partition: u16, leaves: impl Iterator<Item = Leaf>) -> Option<Self> {
        let location = tree_index(table, partition)?;
        Some(Self { location, tree: Tree::build(table, partition, leaves) })
    }

    /// Rebuilds the tree from its base level. `leaves` includes the bound leaf. The digests are not
    /// verified here; the caller must compare the state root.
    ///
    /// Returns `None` if the base level is from a tree of a different size or `partition` is above
    /// 63.
    #[must_use]
    pub fn from_base_level(
        table: Table,
        partition: u16,
        leaves: u64,
        base_level: BaseLevel,
    ) -> Option<Self> {
        let location = tree_index(table, partition)?;
        Some(Self { location, tree: Tree::from_base_level(table, leaves, base_level)? })
    }
}

/// The trees of all partitions of all tables.
#[derive(Clone)]
pub struct StateTree {
    partitions: Vec<Tree>,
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

impl StateTree {
    /// Creates the empty state, in which every partition has only its bound leaf.
    #[must_use]
    pub fn new() -> Self {
        // It takes over 10,000 hashes, and the simulator and the tests need it thousands of times.
        static EMPTY: LazyLock<StateTree> = LazyLock::new(StateTree::build_empty);
        EMPTY.clone()
    }

    fn build_empty() -> Self {
        let partitions = (0..Table::ALL.len() * PARTITIONS)
            .map(|tree| {
                let (table, partition) = tree_location(tree);
                Tree::build(table, partition, std::iter::once(Leaf::bound(RowKey::MAX)))
            })
            .collect();
        let mut state = Self { partitions, top: vec![Hash::ZERO; 2 * TREES], root: Hash::ZERO };
        state.refresh_top((0..TREES).collect());
        state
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
        tree.map_or(0, |partition| partition.leaves)
    }

    /// Returns the base level, from which a partition's tree can be
    /// [rebuilt](BuiltTree::from_base_level) without its leaves, or `None` if `partition` is above
    /// 63.
    #[must_use]
    pub fn base_level(&self, table: Table, partition: u16) -> Option<BaseLevel> {
        Some(self.partitions.get(tree_index(table, partition)?)?.base_level())
    }

    /// Returns the root of a partition, or `None` if `partition` is above 63.
    #[must_use]
    pub fn partition_root(&self, table: Table, partition: u16) -> Option<Hash> {
        let held = tree_index(table, partition).and_then(|tree| self.partitions.get(tree))?;
        Some(partition_root(table, partition, held.leaves, &held.root()))
    }

    /// Returns the state tree node above all partitions of a table.
    #[must_use]
    pub fn table_root(&self, table: Table) -> Hash {
        guaranteed(
            self.top.get(TREES / PARTITIONS + table as usize).copied(),
            "every table has a node",
        )
    }

    /// Applies the leaf updates of one block, in any order, and recomputes all roots. Every changed
    /// leaf must come with its whole [leaf group](leaf_group_size).
    ///
    /// # Panics
    /// Panics if a slot appears twice, a leaf group is incomplete, new slots leave a gap, or a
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
        let mut tasks = UpdateTask::split(&mut self.partitions, &order, max_tasks);
        run_tasks(&mut tasks);
        tasks.iter_mut().for_each(UpdateTask::update);
        self.refresh_top(parallel::trees_of(&order));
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
            // The positions of unused tables have no tree.
            let root = self.partitions.get(*position).map_or(Hash::ZERO, |partition| {
                let (table, number) = tree_location(*position);
                partition_root(table, number, partition.leaves, &partition.root())
            });
            *position += TREES;
            // Most partitions that a restart loads are empty, and change nothing above them.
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

    /// Replaces a partition's tree with one built from all its leaves in slot order, starting with
    /// the bound leaf. Used on restart.
    ///
    /// # Panics
    /// Panics if there are no leaves or more than 2³², or if `partition` is above 63.
    pub fn load_partition(
        &mut self,
        table: Table,
        partition: u16,
        leaves: impl Iterator<Item = Leaf>,
    ) {
        let built = BuiltTree::new(table, partition, leaves);
        assert!(built.is_some(), "partition {partition} is above 63");
        built.into_iter().for_each(|built| self.put(built));
    }

    /// Replaces a partition's tree with a prebuilt one.
    pub fn put(&mut self, BuiltTree { location, tree }: BuiltTree) {
        if let Some(old) = self.partitions.get_mut(location) {
            *old = tree;
        }
        self.refresh_top(vec![location]);
    }

    /// Returns the Merkle path from `slot` to the state root. `leaf_group` is the slot's whole
    /// [leaf group](leaf_group_size). Returns `None` if the slot does not exist or the group does
    /// not match the tree.
    #[must_use]
    pub fn path(
        &self,
        table: Table,
        partition: u16,
        slot: u32,
        leaf_group: &[Leaf],
    ) -> Option<StatePath> {
        let tree = tree_index(table, partition)?;
        let held = self.partitions.get(tree)?;
        if u64::from(slot) >= held.leaves {
            return None;
        }
        let leaf_group = leaf_digests(leaf_group.iter().map(|leaf| (leaf, table, partition)));
        let siblings = held.siblings(u64::from(slot), leaf_group)?;
        let mut partitions = Vec::with_capacity(TREES.ilog2() as usize);
        let mut position = TREES + tree;
        while position > 1 {
            partitions.push(*self.top.get(position ^ 1)?);
            position /= 2;
        }
        let leaves = held.leaves;
        Some(StatePath { table, partition, slot, leaves, siblings, partitions })
    }

    /// Returns the number of bytes allocated.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let trees: usize = self.partitions.iter().map(Tree::memory_bytes).sum();
        trees + self.top.capacity() * size_of::<Hash>()
    }
}
