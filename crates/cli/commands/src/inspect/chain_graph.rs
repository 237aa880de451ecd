//! The text graph of splits and joins in `kanjo block list`. As in `git log --graph`, the newest
//! block is on top. A sub-chain is drawn in the lane of its first partition.

use kanjo_api::BlockSummary;
use std::collections::BTreeSet;

/// Returns the first partition of each of a block's chains.
pub(super) fn starts(block: &BlockSummary) -> BTreeSet<u16> {
    block.sub_blocks.iter().map(|it| it.first_partition).chain([0]).collect()
}

/// The lanes of a list of blocks.
pub(super) struct ChainGraph(Vec<u16>);

impl ChainGraph {
    /// Returns `None` if no block is split or a join.
    pub(super) fn new(blocks: &[BlockSummary]) -> Option<Self> {
        let lanes: BTreeSet<u16> = blocks.iter().flat_map(starts).collect();
        let is_needed = lanes.len() > 1 || blocks.iter().any(|block| block.parents.len() > 1);
        is_needed.then(|| Self(lanes.into_iter().collect()))
    }

    /// Draws a block's row.
    pub(super) fn nodes(&self, block: &BlockSummary) -> String {
        let own = starts(block);
        let nodes = self.0.iter().map(|lane| if own.contains(lane) { "●" } else { " " });
        nodes.collect::<Vec<_>>().join(" ")
    }

    /// Draws the row between two blocks, if their sub-chains differ.
    pub(super) fn edges(&self, newer: &BlockSummary, older: &BlockSummary) -> Option<String> {
        let (up, down) = (starts(newer), starts(older));
        // A lane that only one of the blocks has branches off the nearest common lane on its left.
        let continues_after = |lane: u16| {
            let next = up.union(&down).find(|other| **other > lane);
            next.is_some_and(|next| up.contains(next) != down.contains(next))
        };
        let cell =
            |lane: &u16| match (up.contains(lane), down.contains(lane), continues_after(*lane)) {
                (true, true, true) => "├─",
                (true, true, false) => "│ ",
                (true, false, true) => "┴─",
                (true, false, false) => "╯ ",
                (false, true, true) => "┬─",
                (false, true, false) => "╮ ",
                (false, false, true) => "──",
                (false, false, false) => "  ",
            };
        (up != down).then(|| self.0.iter().map(cell).collect::<String>().trim_end().to_owned())
    }
}
