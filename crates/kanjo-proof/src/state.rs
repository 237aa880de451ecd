//! The state commitment: 20 tables × 64 partitions, each an *indexed Merkle tree*.
//!
//! ```text
//! state root       SHA-256("kanjo/state/1" ‖ RFC 6962 root over 2,048 partition roots)
//!                     order: (table, partition) = (0,0) (0,1) … (0,63) (1,0) … (31,63);
//!                     there are no tables 20 … 31: their roots are 32 zero bytes
//! partition root   SHA-256("kanjo/part/1" ‖ table u8 ‖ partition u16 ‖ leaves u64 ‖ tree root)
//! tree root        depth = smallest d with 2^d ≥ leaves;  absent leaves are 32 zero bytes
//!                        ·
//!                     /     \           node = BLAKE3(node key; left ‖ right)
//!                   ·         ·
//!                 /   \     /   \
//! slot           0     1   2     3      leaf = BLAKE3(leaf key; key ‖ next ‖ row ‖ place)
//! key           MIN    k   c     t      place = table u8 ‖ partition u16 ‖ 29 zero bytes
//! next           c     t   k    MAX     integers little-endian
//! ```
//! Slot 0 is the *bound leaf*; rows take the slots 1, 2, … in the order in which they were made and
//! keep them. `next` is the next key of the partition, so the leaves are also a list by ascending
//! key: one leaf with `key < x < next` proves that there is no `x`, and a run of leaves linked by
//! `next` is complete.
//!
//! # Cost
//! A change of a row touches one leaf, a new row two (its own and the one that pointed past it).
//! The dirty leaves of a whole block are hashed together, then the dirty nodes of each level over
//! all partitions together, so that the vector lanes are full ([`StateTree::update`]). Partitions
//! can be shared among threads ([`StateTree::update_in_shares`]).
//!
//! Every third level is kept (`tree.rs`), and not the lowest: whoever changes a leaf gives its
//! neighbours with it ([`leaves_together`]), from which all is computed that is below. So a user or
//! wallet takes 5 bytes here and a wallet state 9, where all levels would take 64.
//!
//! # Invariants
//! - Roots are up to date after every call.
//! - The tree does not know keys: that `next` really is the next key is the ledger's duty.

use crate::lanes::{self, LEAF_BYTES};
use crate::merkle;
use crate::path::StatePath;
use crate::share;
pub use crate::share::Share;
pub use crate::tree::empty_subtree;
use crate::tree::{Floor, Tree, leaf_digests, lowest_kept};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::hash::{TAG_PARTITION, TAG_STATE, digest};
use kanjo_types::record::{PARTITIONS, RowKey};
use kanjo_types::{Hash, Table};
use serde::{Deserialize, Serialize};

/// Places for trees in a state: one for each partition of 32 tables. Partitions of the tables
/// that there are not (20 … 31) have the zero root.
pub const TREES: usize = 32 * PARTITIONS;
/// Most leaves of a partition: slots have 32 bits.
pub const LEAVES_MAX: u64 = 1 << 32;

// The partition roots form a complete tree with room for every table.
const _: () = assert!(TREES.is_power_of_two() && Table::ALL.len() * PARTITIONS <= TREES);

/// What the tree commits about a row.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct Leaf {
    /// Key of the row; [`RowKey::MIN`] in the bound leaf.
    pub key: RowKey,
    /// The next larger key of the partition; [`RowKey::MAX`] in the leaf of the largest.
    pub next: RowKey,
    /// Hash of the current version of the row; zero in the bound leaf.
    pub row: Hash,
}

impl Leaf {
    /// The bound leaf of a partition whose smallest key is `first` ([`RowKey::MAX`] when it has no
    /// rows).
    #[must_use]
    pub fn bound(first: RowKey) -> Self {
        Self { key: RowKey::MIN, next: first, row: Hash::ZERO }
    }

    /// Digest of this leaf in a partition of a table.
    #[must_use]
    pub fn digest(&self, table: Table, partition: u16) -> Hash {
        Hash(lanes::hash_leaf(&self.bytes(table as u8, partition)))
    }

    pub(crate) fn bytes(&self, table: u8, partition: u16) -> [u8; LEAF_BYTES] {
        let mut place = [0u8; 32];
        let [low, high] = partition.to_le_bytes();
        place.iter_mut().zip([table, low, high]).for_each(|(to, from)| *to = from);
        let mut bytes = [0u8; LEAF_BYTES];
        let (chunks, _) = bytes.as_chunks_mut::<32>();
        let parts = [&self.key.0.0, &self.next.0.0, &self.row.0, &place];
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
    /// What the slot holds from now on.
    pub leaf: Leaf,
}

/// How many leaves of a table's partitions come together: those with slots from a multiple of this
/// on, as far as there are any. Whoever changes one of them gives them all.
#[must_use]
pub const fn leaves_together(table: Table) -> u32 {
    1 << lowest_kept(table)
}

/// Of all leaves of a partition of a table, those that come together with that of `slot`.
#[must_use]
pub fn beside(table: Table, slot: u32, leaves: &[Leaf]) -> &[Leaf] {
    let together = leaves_together(table) as usize;
    let leaves = leaves.chunks(together).nth(slot as usize / together);
    leaves.unwrap_or_default()
}

/// Levels above the leaves of a tree of `leaves` ≥ 1 leaves.
pub(crate) fn tree_depth(leaves: u64) -> u32 {
    u64::BITS - leaves.saturating_sub(1).leading_zeros()
}

/// Position of a partition of a table among all trees; `None` above 63.
pub(crate) fn tree_index(table: Table, partition: u16) -> Option<usize> {
    let partition = usize::from(partition);
    (partition < PARTITIONS).then(|| table as usize * PARTITIONS + partition)
}

fn place_of(tree: usize) -> (Table, u16) {
    let table = Table::ALL.get(tree / PARTITIONS).copied().unwrap_or(Table::WalletStates);
    (table, u16::try_from(tree % PARTITIONS).unwrap_or(0))
}

/// Root of a partition of a table.
#[must_use]
pub fn partition_root(table: Table, partition: u16, leaves: u64, tree_root: &Hash) -> Hash {
    let place = [&[table as u8][..], &partition.to_le_bytes(), &leaves.to_le_bytes()];
    let [table, partition, leaves] = place;
    digest(TAG_PARTITION, &[table, partition, leaves, &tree_root.0])
}

/// State root above the RFC 6962 root of all partition roots.
#[must_use]
pub fn state_root(over_partitions: &Hash) -> Hash {
    digest(TAG_STATE, &[&over_partitions.0])
}

/// The tree of a partition, built ahead for [`StateTree::put`].
pub struct BuiltTree {
    place: usize,
    tree: Tree,
}

impl BuiltTree {
    /// From all leaves of a partition, the bound leaf first, then rows in order of slots; `None`
    /// when the partition is above 63.
    ///
    /// # Panics
    /// When there is no leaf, or more than 2³².
    #[must_use]
    pub fn new(table: Table, partition: u16, leaves: impl Iterator<Item = Leaf>) -> Option<Self> {
        let place = tree_index(table, partition)?;
        Some(Self { place, tree: Tree::build(table, partition, leaves) })
    }

    /// From the lowest digests of a tree that had as many leaves, with the bound leaf; `None` when
    /// it had not, or the partition is above 63. They are taken as they are: the state root shows
    /// whether they are right.
    #[must_use]
    pub fn above(table: Table, partition: u16, leaves: u64, floor: Floor) -> Option<Self> {
        let place = tree_index(table, partition)?;
        Some(Self { place, tree: Tree::above(table, leaves, floor)? })
    }
}

/// The trees of all partitions of all tables.
#[derive(Clone)]
pub struct StateTree {
    partitions: Vec<Tree>,
    /// The RFC 6962 tree over the partition roots, as a heap: node 1 is its root, nodes 2n and 2n +
    /// 1 are below node n, and the digest of the leaf of tree t is node 1,024 + t.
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
    /// The state without rows: every partition has its bound leaf alone.
    #[must_use]
    pub fn new() -> Self {
        let partitions = (0..Table::ALL.len() * PARTITIONS)
            .map(|tree| {
                let (table, partition) = place_of(tree);
                Tree::build(table, partition, std::iter::once(Leaf::bound(RowKey::MAX)))
            })
            .collect();
        let mut state = Self { partitions, top: vec![Hash::ZERO; 2 * TREES], root: Hash::ZERO };
        state.refresh_top((0..TREES).collect());
        state
    }

    /// The root that goes into the header.
    #[must_use]
    pub fn root(&self) -> Hash {
        self.root
    }

    /// Leaves of a partition, the bound leaf included; so also its next free slot. 0 above
    /// partition 63.
    #[must_use]
    pub fn leaves(&self, table: Table, partition: u16) -> u64 {
        let tree = tree_index(table, partition).and_then(|tree| self.partitions.get(tree));
        tree.map_or(0, |partition| partition.leaves)
    }

    /// With what the tree of a partition can be built [again](BuiltTree::above) without its leaves;
    /// `None` above partition 63.
    #[must_use]
    pub fn floor(&self, table: Table, partition: u16) -> Option<Floor> {
        Some(self.partitions.get(tree_index(table, partition)?)?.floor())
    }

    /// Root of a partition, as it goes into the state root; `None` above partition 63.
    #[must_use]
    pub fn partition_root(&self, table: Table, partition: u16) -> Option<Hash> {
        let held = tree_index(table, partition).and_then(|tree| self.partitions.get(tree))?;
        Some(partition_root(table, partition, held.leaves, &held.root()))
    }

    /// The node of the state tree above all partitions of a table.
    #[must_use]
    pub fn table_root(&self, table: Table) -> Hash {
        self.top.get(TREES / PARTITIONS + table as usize).copied().unwrap_or_default()
    }

    /// Sets the leaves of one block, in any order, and brings all roots up to date. Leaves that
    /// come [together](leaves_together) with a changed one are given with it.
    ///
    /// # Panics
    /// When a slot is given twice, when one is missing beside a changed one, when new slots leave a
    /// gap after the existing ones, or when a partition is above 63: the caller's books are wrong,
    /// and a root over them must not go into a header.
    pub fn update(&mut self, updates: &[LeafUpdate]) {
        self.update_in_shares(updates, 1, |_| {});
    }

    /// As [`StateTree::update`], with the partitions in up to `most` shares of about as many leaves
    /// each. `spread` may [update](Share::update) them on threads of its own, in any order; what it
    /// leaves undone is done afterwards. The roots are the same.
    ///
    /// # Panics
    /// As for [`StateTree::update`].
    pub fn update_in_shares(
        &mut self,
        updates: &[LeafUpdate],
        most: usize,
        spread: impl FnOnce(&mut [Share<'_>]),
    ) {
        let order = share::in_order(updates);
        let mut shares = Share::split(&mut self.partitions, &order, most);
        spread(&mut shares);
        shares.iter_mut().for_each(Share::update);
        self.refresh_top(share::trees_of(&order));
    }

    /// Follows rows that were taken back: `ends` are partitions that lost their last leaves, with
    /// how many they have now; `updates` are leaves that changed, as in [`StateTree::update`].
    ///
    /// # Panics
    /// As for [`StateTree::update`].
    pub fn take_back(&mut self, ends: &[(Table, u16, u64)], updates: &[LeafUpdate]) {
        for (table, partition, leaves) in ends {
            if let Some(tree) = tree_index(*table, *partition) {
                Share::cut(&mut self.partitions, tree, *leaves);
                self.refresh_top(vec![tree]);
            }
        }
        self.update(updates);
    }

    /// Recomputes the partition roots of `trees` (ascending), what is above them, and the state
    /// root.
    fn refresh_top(&mut self, trees: Vec<usize>) {
        let mut dirty = trees;
        for position in &mut dirty {
            let (table, number) = place_of(*position);
            let root = self.partitions.get(*position).map_or(Hash::ZERO, |partition| {
                partition_root(table, number, partition.leaves, &partition.root())
            });
            *position += TREES;
            if let Some(place) = self.top.get_mut(*position) {
                *place = merkle::leaf(&root);
            }
        }
        while dirty.first().is_some_and(|position| *position > 1) {
            dirty.iter_mut().for_each(|position| *position /= 2);
            dirty.dedup();
            for position in &dirty {
                let below = (self.top.get(2 * position), self.top.get(2 * position + 1));
                let (Some(left), Some(right)) = below else { continue };
                let digest = merkle::node(left, right);
                if let Some(place) = self.top.get_mut(*position) {
                    *place = digest;
                }
            }
        }
        self.root = state_root(&self.top.get(1).copied().unwrap_or_default());
    }

    /// Replaces a partition by all its leaves, the bound leaf first, then rows in order of slots
    /// (restart).
    ///
    /// # Panics
    /// When there is no leaf, more than 2³², or the partition is above 63.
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

    /// Replaces a partition by one that was built ahead.
    pub fn put(&mut self, BuiltTree { place, tree }: BuiltTree) {
        if let Some(old) = self.partitions.get_mut(place) {
            *old = tree;
        }
        self.refresh_top(vec![place]);
    }

    /// The way from a slot to the state root. `beside` are the leaves that come
    /// [together](leaves_together) with that of the slot, itself included. `None` when there is no
    /// such slot, or others are beside it.
    #[must_use]
    pub fn path(
        &self,
        table: Table,
        partition: u16,
        slot: u32,
        beside: &[Leaf],
    ) -> Option<StatePath> {
        let tree = tree_index(table, partition)?;
        let held = self.partitions.get(tree)?;
        if u64::from(slot) >= held.leaves {
            return None;
        }
        let beside = leaf_digests(beside.iter().map(|leaf| (leaf, table, partition)));
        let siblings = held.siblings(u64::from(slot), beside)?;
        let mut partitions = Vec::with_capacity(TREES.ilog2() as usize);
        let mut position = TREES + tree;
        while position > 1 {
            partitions.push(*self.top.get(position ^ 1)?);
            position /= 2;
        }
        let leaves = held.leaves;
        Some(StatePath { table, partition, slot, leaves, siblings, partitions })
    }

    /// Bytes of memory held.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let trees: usize = self.partitions.iter().map(Tree::memory_bytes).sum();
        trees + self.top.capacity() * size_of::<Hash>()
    }
}
