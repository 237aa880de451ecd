//! The placement: which member is to hold which old blocks.
//!
//! The heights between two consecutive powers of two are divided into 64 equal ranges, one for each
//! partition. For example, heights 512 to 1,023 form ranges of 8 blocks, and 1,024 to 2,047 ranges
//! of 16. A member's share therefore stays a short list of ranges, however long the chain grows.
//!
//! The partitions form a ring. To place them, list the ring once per copy, and cut that list into
//! one piece per member, in proportion to the members' disks. For example, call the thirds of the
//! ring A, B and C. Two copies give the list ABCABC, and three equal members get AB, CA and BC.
//!
//! # Invariants
//! - The partition of a block follows from its height alone.
//! - No piece is longer than the ring, so the copies of a partition are on different members.

use super::Heights;
use std::collections::BTreeMap;
use std::ops::Range;

/// The number of partitions of the history.
pub const PARTITIONS: usize = 64;
/// The distance on the ring between consecutive ranges. It divides the ring in the golden ratio,
/// so that any run of ranges is spread evenly over the members.
const RING_STEP: u64 = 25;

/// The partitions of each member. Bit p stands for partition p.
pub type Placement = BTreeMap<u16, u64>;
/// The bytes in each partition.
pub(super) type Sizes = [u64; PARTITIONS];
/// The capacity of each member, in any unit.
pub(super) type Capacities = BTreeMap<u16, u32>;

/// Returns the range that contains `height`, and its partition.
#[must_use]
pub fn range_of(height: u64) -> (Range<u64>, usize) {
    let shift = height.max(1).ilog2().saturating_sub(PARTITIONS.ilog2());
    let (number, start) = (height >> shift, height >> shift << shift);
    (start..start.saturating_add(1 << shift), (number * RING_STEP) as usize % PARTITIONS)
}

/// Returns the ranges that contain `heights`, clipped to those, with their partitions.
pub(super) fn ranges_in(mut heights: Range<u64>) -> impl Iterator<Item = (Range<u64>, usize)> {
    std::iter::from_fn(move || {
        let (range, partition) = range_of(heights.start);
        let start = std::mem::replace(&mut heights.start, range.end);
        (start < heights.end).then(|| (start..range.end.min(heights.end), partition))
    })
}

/// Returns those of `heights` that belong to a set of partitions.
pub(super) fn heights_of(partitions: u64, heights: Range<u64>) -> Heights {
    ranges_in(heights).filter(|(_, it)| partitions >> it & 1 == 1).map(|(range, _)| range).collect()
}

/// Places `copies` copies of every partition, or one per member if there are fewer.
fn place(members: &Capacities, sizes: &Sizes, copies: usize) -> Placement {
    let ring = (0..PARTITIONS).zip(sizes.map(|size| u128::from(size) + 1));
    let line: Vec<_> = ring.cycle().take(PARTITIONS * copies.min(members.len())).collect();
    let (mut rest, mut placement) = (line.as_slice(), Placement::new());
    let total: u128 = line.iter().take(PARTITIONS).map(|(_, size)| size).sum();
    for (member, capacity) in members {
        let later: Vec<u128> = members.range(member..).map(|it| u128::from(*it.1) + 1).collect();
        let size_left = rest.iter().map(|(_, size)| size).sum();
        let (share, mut taken) = (share_of(u128::from(*capacity) + 1, &later, size_left, total), 0);
        let fits = |(_, size): &&(usize, u128)| {
            taken += size;
            taken - size / 2 <= share
        };
        let least = rest.len().saturating_sub(PARTITIONS * (later.len() - 1));
        let (piece, after) =
            rest.split_at(rest.iter().take_while(fits).count().clamp(least, PARTITIONS));
        placement.insert(*member, piece.iter().map(|(partition, _)| 1 << partition).sum());
        rest = after;
    }
    placement
}

/// Returns the part of `size` for the capacity `own`, which is among `capacities`. No part exceeds
/// `limit`: what a very large disk cannot take is divided among the others.
fn share_of(own: u128, capacities: &[u128], mut size: u128, limit: u128) -> u128 {
    let mut larger: Vec<u128> = capacities.iter().copied().filter(|it| *it > own).collect();
    larger.sort_unstable();
    let mut total: u128 = capacities.iter().sum();
    while let Some(largest) = larger.pop_if(|largest| size * *largest / total > limit) {
        (size, total) = (size - limit, total - largest);
    }
    size * own / total
}

/// Returns whether every partition has `copies` holders, or all members if those are fewer.
pub(super) fn is_complete(placement: &Placement, copies: usize) -> bool {
    let holders = |partition| placement.values().filter(|held| *held >> partition & 1 == 1).count();
    (0..PARTITIONS).all(|partition| holders(partition) == copies.min(placement.len()))
}

/// Returns `current` if it suits the members, and otherwise a new placement. With `may_rebalance`,
/// it also returns the new one if that takes 4 % off the fullest member.
pub(super) fn revise(
    current: &Placement,
    members: &Capacities,
    sizes: &Sizes,
    copies: usize,
    may_rebalance: bool,
) -> Placement {
    let best = place(members, sizes, copies);
    let fullest = |placement: &Placement| {
        let fill = |(held, capacity): (&u64, &u32)| {
            let own = sizes.iter().enumerate().filter(|(partition, _)| held >> partition & 1 == 1);
            (own.map(|it| u128::from(*it.1) + 1).sum::<u128>() << 32) / (u128::from(*capacity) + 1)
        };
        placement.values().zip(members.values()).map(fill).max().unwrap_or(0)
    };
    let suits = current.keys().eq(members.keys()) && is_complete(current, copies);
    let is_unbalanced = may_rebalance && 25 * fullest(&best) < 24 * fullest(current);
    if suits && !is_unbalanced { current.clone() } else { best }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    const EVEN: Sizes = [1_000; PARTITIONS];

    fn members(capacities: &[u32]) -> Capacities {
        (0..).zip(capacities.iter().copied()).collect()
    }

    fn counts(placement: &Placement) -> Vec<u32> {
        placement.values().map(|held| held.count_ones()).collect()
    }

    #[test]
    fn shares_follow_capacity_and_size_with_hysteresis() {
        assert_eq!(counts(&place(&members(&[299, 99, 199, 199]), &EVEN, 2)), [48, 16, 32, 32]);
        assert_eq!(counts(&place(&members(&[99, 99, 9_999]), &EVEN, 2)), [32, 32, 64]);
        let (four, mut sizes) = (members(&[1; 4]), EVEN);
        let even = place(&four, &sizes, 2);
        sizes[0] = 3_000;
        assert_eq!(revise(&even, &four, &sizes, 2, true), even);
        sizes[0] = 63_000;
        assert_eq!(revise(&even, &four, &sizes, 2, false), even);
        assert_eq!(counts(&revise(&even, &four, &sizes, 2, true)), [1, 63, 1, 63]);
    }

    proptest! {
        #[test]
        fn each_of_three_members_holds_at_most_70_percent_in_few_ranges(
            height in prop_oneof![64..5_000u64, 64..1u64 << 40],
        ) {
            for held in place(&members(&[7; 3]), &EVEN, 2).values() {
                let share = heights_of(*held, 0..height);
                prop_assert!(share.len() * 10 <= height * 7 && share.ranges().count() < 1_000);
            }
        }

        #[test]
        fn every_partition_gets_exactly_its_copies(
            capacities in vec(prop_oneof![0..200u32, any::<u32>()], 1..40),
            sizes in vec(prop_oneof![0..10u64, any::<u64>()], PARTITIONS),
            copies in 1..9usize,
        ) {
            let (members, sizes) = (members(&capacities), sizes.try_into().unwrap());
            let placement = revise(&Placement::new(), &members, &sizes, copies, true);
            prop_assert!(placement.len() == members.len() && is_complete(&placement, copies));
        }
    }
}
