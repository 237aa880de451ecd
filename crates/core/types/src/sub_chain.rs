//! Sub-chains: the parts into which the chain splits under load.
//!
//! ```text
//!  height    7         8          9         10
//!                 ┌─ 0–31 ◀─┬─  0–15 ◀─┐
//!          block ◀┤         └─ 16–31 ◀─┼─ block     the join names all three as parents
//!                 └─ 32–63 ◀── 32–63 ◀─┘
//! ```
//! A sub-chain is a range of the 64 partitions, and holds the transactions whose
//! [payers](crate::stored::Entry::partition) are in it.
//! Its [`SubBlock`] at each height is part of that height's header, so the sub-chains advance in
//! step and one certificate makes them all final. A payment from one sub-chain to another is one
//! transaction, and therefore atomic.
//!
//! # Invariants
//! - A header has no sub-blocks, or 2 to [`SUB_CHAINS_MAX`] that cover all partitions in order.
//! - Every sub-block is a parent of a sub-block or of the header at the next height.
//! - The split affects no receipt, row or state root.

use crate::block::Header;
use crate::hash::{self, Hash, TAG_SUB_BLOCK};
use crate::invariant::narrow;
use crate::row_key::PARTITIONS;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// Maximum number of sub-chains. Each adds 76 bytes to the header, and so to every proof.
pub const SUB_CHAINS_MAX: usize = 16;

const PARTITION_END: u16 = 64;
const _: () = assert!(PARTITION_END as usize == PARTITIONS && PARTITIONS == u64::BITS as usize);

/// The block of one sub-chain at one height.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct SubBlock {
    /// First partition of the sub-chain, from 0.
    pub first_partition: u16,
    /// Last partition of the sub-chain, at most 63.
    pub last_partition: u16,
    /// Hashes of the previous height's sub-blocks that share a partition with this one, or of its
    /// header if the chain was not split.
    pub parents: Vec<Hash>,
    /// Number of the block's transactions that belong to these partitions.
    pub transactions: u32,
    /// RFC 6962 root over the hashes of their transaction records, in block order.
    pub transactions_root: Hash,
}

impl SubBlock {
    /// Returns the hash of the sub-block. Its parents bind it to one chain and height.
    #[must_use]
    pub fn hash(&self) -> Hash {
        hash::digest_of(TAG_SUB_BLOCK, self)
    }

    /// Returns the sub-chain's partitions.
    #[must_use]
    pub fn partitions(&self) -> RangeInclusive<u16> {
        self.first_partition..=self.last_partition
    }
}

/// A division of the partitions into sub-chains. The default is the unsplit chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubChains {
    /// Bit p is set if a sub-chain other than the first starts at partition p.
    boundaries: u64,
}

impl SubChains {
    /// Returns the sub-chains of a header, or `None` if its sub-blocks are not 2 to
    /// [`SUB_CHAINS_MAX`] ranges that cover the partitions in order.
    #[must_use]
    pub fn of(header: &Header) -> Option<Self> {
        let Some((_, later)) = header.sub_blocks.split_first() else {
            return Some(Self::default());
        };
        let split = |chains: Self, block: &SubBlock| chains.split_at(block.first_partition);
        let chains = later.iter().try_fold(Self::default(), split)?;
        let ranges = header.sub_blocks.iter().map(SubBlock::partitions);
        (chains.is_split() && chains.ranges().eq(ranges)).then_some(chains)
    }

    /// Starts another sub-chain at `partition`. Returns `None` if one starts there already, the
    /// partition does not exist, or there would be too many.
    #[must_use]
    pub fn split_at(self, partition: u16) -> Option<Self> {
        let bit = 1u64.checked_shl(partition.into()).filter(|_| partition > 0)?;
        let is_possible = self.boundaries & bit == 0 && self.count() < SUB_CHAINS_MAX;
        is_possible.then_some(Self { boundaries: self.boundaries | bit })
    }

    /// Joins the sub-chain that starts at `partition`, which is below 64, with the one before it.
    #[must_use]
    pub fn join_at(self, partition: u16) -> Self {
        Self { boundaries: self.boundaries & !(1 << partition) }
    }

    /// Returns whether there is more than one chain.
    #[must_use]
    pub fn is_split(self) -> bool {
        self.boundaries != 0
    }

    /// Returns the number of chains, which is 1 if the chain is not split.
    #[must_use]
    pub fn count(self) -> usize {
        self.boundaries.count_ones() as usize + 1
    }

    /// Returns the index of the sub-chain that contains `partition`, which is below 64.
    #[must_use]
    pub fn index_of(self, partition: u16) -> usize {
        (self.boundaries << (PARTITION_END - 1 - partition)).count_ones() as usize
    }

    /// Returns the partitions of each chain, in ascending order.
    pub fn ranges(self) -> impl Iterator<Item = RangeInclusive<u16>> {
        let (mut first, mut rest) = (0, self.boundaries);
        (0..self.count()).map(move |_| {
            let end: u16 = narrow(rest.trailing_zeros(), "a word has 64 bits");
            rest &= rest.wrapping_sub(1);
            std::mem::replace(&mut first, end)..=end - 1
        })
    }
}

impl Header {
    /// Returns the `parents` of this header's child: `own_hash`, and this header's sub-blocks if
    /// the child joins them.
    #[must_use]
    pub fn parents_of_child(&self, own_hash: Hash, child: SubChains) -> Vec<Hash> {
        let joined = self.sub_blocks.iter().filter(|_| !child.is_split());
        std::iter::once(own_hash).chain(joined.map(SubBlock::hash)).collect()
    }

    /// Returns the `parents` of the sub-block with these partitions in this header's child.
    #[must_use]
    pub fn parents_of_sub_block(&self, own_hash: Hash, range: &RangeInclusive<u16>) -> Vec<Hash> {
        if self.sub_blocks.is_empty() {
            return vec![own_hash];
        }
        let overlaps = |block: &&SubBlock| {
            block.first_partition <= *range.end() && *range.start() <= block.last_partition
        };
        self.sub_blocks.iter().filter(overlaps).map(SubBlock::hash).collect()
    }

    /// Returns whether this header and its sub-blocks have exactly the parents that follow from
    /// `parent`, whose hash is `parent_hash`.
    #[must_use]
    pub fn is_linked_to(&self, parent: &Self, parent_hash: Hash) -> bool {
        let is_linked = |block: &SubBlock| {
            block.parents == parent.parents_of_sub_block(parent_hash, &block.partitions())
        };
        let expected = SubChains::of(self).map(|own| parent.parents_of_child(parent_hash, own));
        expected.as_ref() == Some(&self.parents) && self.sub_blocks.iter().all(is_linked)
    }
}
