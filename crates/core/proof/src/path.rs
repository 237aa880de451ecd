//! The Merkle path from one row to the state root of a header.

use crate::merkle::{self, MerkleError};
use crate::state::{BlindedLeaf, TREES, partition_root, tree_depth, tree_index};
use crate::{lanes, runs, state};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::record::RowKey;
use kanjo_types::{Hash, Table};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// The location of a leaf and the sibling digests on its path to the state root.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct StatePath {
    /// Table of the row.
    pub table: Table,
    /// Partition of the row: 0 … 63.
    pub partition: u16,
    /// Slot of the leaf. Slot 0 is the bound leaf; rows take 1, 2, … in order of creation.
    pub slot: u32,
    /// Number of leaves in the partition, including the bound leaf: 1 … 2³².
    pub leaves: u64,
    /// BLAKE3 sibling digests up to the root of the partition's tree, one per level, lowest first.
    /// If the partition has sorted runs, their digest follows, or in a lower bound their opening.
    pub siblings: Vec<Hash>,
    /// RFC 6962 path of the partition root among the 4,096 of all tables, lowest first: 12 hashes.
    pub partitions: Vec<Hash>,
}

/// An error in the structure of a state path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StatePathError {
    /// The partition number is above 63.
    #[error("partition {0} is out of range 0 to 63")]
    Partition(u16),
    /// The leaf count is zero or exceeds the number of slots.
    #[error("invalid leaf count {0}; a partition has 1 to 2^32 leaves")]
    Leaves(u64),
    /// The slot is outside the partition.
    #[error("slot {slot} is out of range for a partition of {leaves} leaves")]
    Slot {
        /// The slot in the path.
        slot: u32,
        /// The leaf count in the path.
        leaves: u64,
    },
    /// The number of siblings differs from the depth of the tree.
    #[error(
        "the path has {found} siblings, but a partition of {leaves} leaves has {needed} levels"
    )]
    Depth {
        /// Actual number of siblings.
        found: usize,
        /// The leaf count in the path.
        leaves: u64,
        /// Required number of siblings.
        needed: u32,
    },
    /// The opening of the partition's sorted runs is malformed, or is that of another range.
    #[error("it does not show the keys that the partition's sorted runs have in the range")]
    Opening,
    /// The path above the partition root is invalid.
    #[error("in the tree of partition roots: {0}")]
    Partitions(#[from] MerkleError),
}

impl StatePath {
    /// Computes the state root, assuming that this path's slot holds `leaf`.
    ///
    /// # Errors
    /// Returns [`StatePathError`] if the location or the number of digests is invalid.
    pub fn root(&self, leaf: &BlindedLeaf) -> Result<Hash, StatePathError> {
        match self.split_siblings() {
            (siblings, [runs]) => self.root_with(leaf, siblings, Some(*runs)),
            _ => self.root_with(leaf, &self.siblings, None),
        }
    }

    /// Computes the state root for the lower bound of `range`. Also returns the keys of the
    /// unlinked rows in that range, in ascending order.
    ///
    /// # Errors
    /// Returns [`StatePathError`] as [`StatePath::root`] does, or if the runs are not opened.
    pub fn root_below(
        &self,
        leaf: &BlindedLeaf,
        range: &RangeInclusive<RowKey>,
    ) -> Result<(Hash, Vec<RowKey>), StatePathError> {
        let (siblings, opening @ [_, ..]) = self.split_siblings() else {
            return Ok((self.root_with(leaf, &self.siblings, None)?, Vec::new()));
        };
        let (runs, keys) = runs::open(opening, range).ok_or(StatePathError::Opening)?;
        Ok((self.root_with(leaf, siblings, Some(runs))?, keys))
    }

    /// Returns the siblings in the tree, and what follows them about its runs.
    fn split_siblings(&self) -> (&[Hash], &[Hash]) {
        let split = self.siblings.split_at_checked(tree_depth(self.leaves) as usize);
        split.filter(|_| self.table == runs::TABLE).unwrap_or((&self.siblings, &[]))
    }

    fn root_with(
        &self,
        leaf: &BlindedLeaf,
        siblings: &[Hash],
        runs: Option<Hash>,
    ) -> Result<Hash, StatePathError> {
        let tree = tree_index(self.table, self.partition)
            .ok_or(StatePathError::Partition(self.partition))?;
        if !(1..=state::LEAVES_MAX).contains(&self.leaves) {
            return Err(StatePathError::Leaves(self.leaves));
        }
        if u64::from(self.slot) >= self.leaves {
            return Err(StatePathError::Slot { slot: self.slot, leaves: self.leaves });
        }
        let needed = tree_depth(self.leaves);
        if siblings.len() != needed as usize {
            let found = siblings.len();
            return Err(StatePathError::Depth { found, leaves: self.leaves, needed });
        }
        let mut digest = leaf.digest(self.table, self.partition).0;
        let mut bits = self.slot;
        for sibling in siblings {
            digest = if bits & 1 == 0 {
                lanes::hash_node(&digest, &sibling.0)
            } else {
                lanes::hash_node(&sibling.0, &digest)
            };
            bits >>= 1;
        }
        let root = partition_root(self.table, self.partition, self.leaves, &Hash(digest), runs);
        let over_all = merkle::root_from_path(root, tree as u64, TREES as u64, &self.partitions)?;
        Ok(state::state_root(&over_all))
    }
}
