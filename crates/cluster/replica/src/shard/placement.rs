//! The placement: which executor is to hold which partitions.
//!
//! The partitions form a ring. A line that goes round it once per copy is cut into one piece per
//! executor, with a load in proportion to that executor's capacity. With three equal executors and
//! two copies, the pieces are AB, CA and BC.
//!
//! # Invariants
//! - No piece is longer than the ring, so the copies of a partition are on different executors.

use kanjo_types::record::PARTITIONS;
use kanjo_types::shard::Partitions;
use std::collections::BTreeMap;

/// The partitions of each executor.
pub(super) type Placement = BTreeMap<u16, Partitions>;
/// The load of each partition, in any unit.
pub(super) type Loads = [u64; PARTITIONS];
/// The capacity of each executor, which is at least 1.
pub(super) type Capacities = BTreeMap<u16, u64>;

/// Places `copies` copies of every partition, or one per executor if there are fewer.
pub(super) fn place(executors: &Capacities, loads: &Loads, copies: usize) -> Placement {
    let ring = Partitions::ALL.iter().zip(loads.map(u128::from));
    let line: Vec<_> = ring.cycle().take(PARTITIONS * copies.min(executors.len())).collect();
    let (mut rest, mut placement) = (line.as_slice(), Placement::new());
    for (member, capacity) in executors {
        let (later, capacity_left) =
            executors.range(member..).fold((0, 0), |(count, sum), (_, it)| (count + 1, sum + it));
        let load_left: u128 = rest.iter().map(|(_, load)| load).sum();
        let (share, mut taken) = (load_left * u128::from(*capacity) / u128::from(capacity_left), 0);
        let fits = |(_, load): &&(u16, u128)| {
            taken += load;
            taken - load / 2 <= share
        };
        let least = rest.len().saturating_sub(PARTITIONS * (later - 1));
        let (piece, after) =
            rest.split_at(rest.iter().take_while(fits).count().clamp(least, PARTITIONS));
        placement.insert(*member, piece.iter().map(|(partition, _)| *partition).collect());
        rest = after;
    }
    placement
}

/// Returns `current` while it suits the executors, and a new placement would take less than a fifth
/// off the busiest one. Otherwise returns the new one. Moves are expensive.
pub(super) fn revise(
    current: &Placement,
    executors: &Capacities,
    loads: &Loads,
    copies: usize,
) -> Placement {
    let best = place(executors, loads, copies);
    let covered = |count| Partitions::covered(current.values().copied(), count);
    let copies = copies.min(executors.len());
    let suits = current.keys().eq(executors.keys())
        && covered(copies) == Partitions::ALL
        && covered(copies + 1).is_empty();
    let peak = |placement: &Placement| {
        let load = |held: &Partitions| {
            held.iter().filter_map(|it| loads.get(usize::from(it))).sum::<u64>()
        };
        placement
            .values()
            .zip(executors.values())
            .map(|(held, capacity)| load(held) / capacity)
            .max()
            .unwrap_or(0)
    };
    if suits && 5 * peak(&best) > 4 * peak(current) { current.clone() } else { best }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    const EVEN: Loads = [1_000; PARTITIONS];

    fn executors(capacities: &[u64]) -> Capacities {
        (0..).zip(capacities.iter().copied()).collect()
    }

    fn texts(placement: &Placement) -> Vec<String> {
        placement.values().map(ToString::to_string).collect()
    }

    #[test]
    fn three_executors_hold_ab_ca_and_bc() {
        assert_eq!(texts(&place(&executors(&[2; 3]), &EVEN, 2)), ["0-42", "0-21, 43-63", "22-63"]);
    }

    #[test]
    fn shares_follow_capacity_and_load_with_hysteresis() {
        assert_eq!(
            texts(&place(&executors(&[3, 1, 2, 2]), &EVEN, 2)),
            ["0-47", "48-63", "0-31", "32-63"]
        );
        let (four, mut loads) = (executors(&[1; 4]), EVEN);
        let even = place(&four, &loads, 2);
        loads[0] = 9_000;
        assert_eq!(revise(&even, &four, &loads, 2), even);
        loads[0] = 63_000;
        assert_eq!(texts(&revise(&even, &four, &loads, 2)), ["0", "1-63", "0", "1-63"]);
    }

    proptest! {
        #[test]
        fn every_partition_gets_exactly_its_copies(
            capacities in vec(1..200u64, 1..40),
            loads in vec(prop_oneof![0..10u64, 0..1u64 << 40], PARTITIONS),
            copies in 1..9usize,
        ) {
            let placement = place(&executors(&capacities), &loads.try_into().unwrap(), copies);
            for partition in Partitions::ALL.iter() {
                let holders = placement.values().filter(|held| held.contains(partition));
                prop_assert_eq!(holders.count(), copies.min(capacities.len()));
            }
        }
    }
}
