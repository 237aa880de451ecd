//! The count of copies, as one member sees it after a round.

use super::placement::ranges_in;
use super::{Heights, Status};
use std::collections::BTreeMap;
use std::ops::Range;

/// The state of the cluster's history. Before the first round, `copies` is 0.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Census {
    /// The number of copies that the oldest blocks should have.
    pub copies: usize,
    /// The number of live members that hold the block that has the fewest.
    pub copies_min: usize,
    /// The height below which every member's retention time has passed. Those blocks are not
    /// counted.
    pub expired_below: u64,
    /// The height after the last block that all members have pruned.
    pub first_available: u64,
    /// The blocks of which no member has a copy.
    pub lost: Heights,
    /// The blocks that no live member holds, and that are not known to be lost.
    pub unreachable: Heights,
    /// The blocks that are damaged on this member's disk, from `first_available` on.
    pub damaged: Heights,
    /// The number of blocks that this member has yet to copy.
    pub to_fetch: u64,
    /// The number of damaged files that this member has rewritten since its start.
    pub repairs: u64,
    /// The number of complete passes of its scrubber since then.
    pub scrubs: u64,
    /// The height below which it may delete its logs.
    pub releasable_below: u64,
    /// The height below which the blocks are sharded.
    pub sharded_below: u64,
    /// Whether all live members follow one placement, and have nothing to fetch or to release.
    pub is_settled: bool,
    /// The live members, if the history is sharded.
    pub holders: BTreeMap<u16, Holder>,
}

impl Census {
    /// Returns the height from which every block should be readable through this member.
    #[must_use]
    pub fn complete_from(&self) -> u64 {
        self.expired_below.max(self.lost.end())
    }
}

/// One member's share of a sharded history. Bit p of a set stands for partition p.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holder {
    /// The partitions that the placement gives it.
    pub assigned: u64,
    /// Those of them that it holds completely, and those that it has yet to release.
    pub held: u64,
    /// The size of its range files.
    pub bytes: u64,
}

impl Holder {
    pub(super) fn new(status: &Status, assigned: u64, sharded: Range<u64>) -> Self {
        let missing = Heights::from(sharded).without(&status.held);
        let incomplete = missing.ranges().flat_map(ranges_in).fold(0, |set, it| set | 1 << it.1);
        let stored =
            (0..).zip(status.sizes).fold(0, |set, (it, size)| set | u64::from(size > 0) << it);
        let bytes = status.sizes.into_iter().fold(0, u64::saturating_add);
        Self { assigned, held: (assigned & !incomplete) | (stored & !assigned), bytes }
    }
}
