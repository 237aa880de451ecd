//! The splitter: decides from the measured load into which [sub-chains](kanjo_types::sub_chain) the
//! leader's next block is split.
//!
//! Once a second, a sub-chain above the split rate is divided at the median of its load. Neighbours
//! are joined once they have together stayed below half of that rate for five seconds. The gap
//! between the two rates is the hysteresis that keeps a steady load from splitting and joining in
//! turn.
//!
//! Each header records the decision. Nobody recomputes it, so members may have different settings.

use kanjo_types::record::PARTITIONS;
use kanjo_types::stored::Entry;
use kanjo_types::sub_chain::SubChains;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// The interval over which load is measured.
const WINDOW: Duration = Duration::from_secs(1);
/// The time for which load must stay low before sub-chains are joined.
const JOIN_DELAY: Duration = Duration::from_secs(5);

/// The settings for splitting the chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SplitPolicy {
    /// Maximum number of sub-chains. With 1, the chain never splits.
    pub sub_chains_max: usize,
    /// The payments per second above which a chain or sub-chain splits.
    pub split_rate: u64,
}

/// The splitter state machine; see the [module](self).
pub(crate) struct Splitter {
    policy: SplitPolicy,
    sub_chains: SubChains,
    window_start: Instant,
    /// The payments of the current window, by the payer's partition.
    payments: [u64; PARTITIONS],
    /// The start of the low load on both sides of a boundary, by the partition after it.
    low_since: BTreeMap<u16, Instant>,
}

impl Splitter {
    pub(crate) fn new(policy: SplitPolicy, now: Instant) -> Self {
        let (sub_chains, low_since) = Default::default();
        Self { policy, sub_chains, window_start: now, payments: [0; PARTITIONS], low_since }
    }

    pub(crate) fn sub_chains(&self) -> SubChains {
        self.sub_chains
    }

    /// Returns the time of the next decision.
    pub(crate) fn window_end(&self) -> Instant {
        self.window_start + WINDOW
    }

    /// Counts the payments between two existing balances, which may have a fee and an external id.
    /// Other entries cannot be executed in parallel, so they are no reason to split.
    pub(crate) fn count(&mut self, entries: &[Entry]) {
        if self.policy.sub_chains_max < 2 {
            return;
        }
        for entry in entries {
            let first_state = entry.rows.iter().take_while(|row| row.state().is_none()).count();
            if let Some([payer, payee] | [payer, payee, _]) = entry.rows.get(first_state..)
                && first_state <= 1
                && payer.implied
                && payee.state().is_some_and(|state| state.version > 1)
                && let Some(count) = self.payments.get_mut(usize::from(entry.partition()))
            {
                *count += 1;
            }
        }
    }

    /// Splits and joins, if the window has ended. Call it only between blocks.
    pub(crate) fn update(&mut self, now: Instant) {
        if now < self.window_end() {
            return;
        }
        let limit =
            u128::from(self.policy.split_rate) * (now - self.window_start).as_millis() / 1_000;
        let limit = u64::try_from(limit).unwrap_or(u64::MAX);
        self.join(limit / 2, now);
        self.split(limit);
        (self.window_start, self.payments) = (now, [0; PARTITIONS]);
    }

    fn load(&self, range: RangeInclusive<u16>) -> u64 {
        range.filter_map(|partition| self.payments.get(usize::from(partition))).sum()
    }

    fn join(&mut self, limit: u64, now: Instant) {
        // The first partition of the previous sub-chain, with all that has just been joined to it.
        let mut first = 0;
        for range in self.sub_chains.ranges().skip(1) {
            let (boundary, last) = range.into_inner();
            let since = self.low_since.remove(&boundary).unwrap_or(self.window_start);
            let is_low = self.load(first..=last) <= limit;
            if is_low && now >= since + JOIN_DELAY {
                self.sub_chains = self.sub_chains.join_at(boundary);
                continue;
            }
            self.low_since.extend(is_low.then_some((boundary, since)));
            first = boundary;
        }
    }

    fn split(&mut self, limit: u64) {
        let with_load = |range: RangeInclusive<u16>| (self.load(range.clone()), range.into_inner());
        let mut busy: Vec<_> =
            self.sub_chains.ranges().map(with_load).filter(|(load, _)| *load > limit).collect();
        busy.sort_by_key(|(load, _)| Reverse(*load));
        for (load, (first, last)) in busy {
            let smaller_half = |at: &u16| self.load(*at..=last).min(load - self.load(*at..=last));
            // A load that is all in one partition cannot be divided.
            let median =
                (first + 1..=last).max_by_key(smaller_half).filter(|at| smaller_half(at) > 0);
            if self.sub_chains.count() < self.policy.sub_chains_max
                && let Some(split) = median.and_then(|at| self.sub_chains.split_at(at))
            {
                self.sub_chains = split;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn splitter(sub_chains_max: usize) -> Splitter {
        Splitter::new(SplitPolicy { sub_chains_max, split_rate: 640 }, Instant::now())
    }

    /// Runs for `seconds` with `rate` payments per second in each partition of `range`. Returns the
    /// first partition of each sub-chain.
    fn run(
        splitter: &mut Splitter,
        seconds: u32,
        range: RangeInclusive<usize>,
        rate: u64,
    ) -> Vec<u16> {
        for _ in 0..seconds {
            splitter.payments[range.clone()].fill(rate);
            splitter.update(splitter.window_end());
        }
        splitter.sub_chains().ranges().map(|range| *range.start()).collect()
    }

    #[test]
    fn the_chain_splits_with_rising_load_and_joins_after_a_delay() {
        let splitter = &mut splitter(16);
        assert_eq!(run(splitter, 9, 0..=63, 10), [0]);
        assert_eq!(run(splitter, 1, 0..=63, 30), [0, 32]);
        assert_eq!(run(splitter, 9, 0..=63, 30), [0, 16, 32, 48]);
        assert_eq!(run(splitter, 9, 0..=63, 11), [0, 16, 32, 48], "hysteresis");
        assert_eq!(run(splitter, 4, 0..=63, 0), [0, 16, 32, 48]);
        run(splitter, 1, 0..=63, 30);
        assert_eq!(run(splitter, 4, 0..=63, 10), [0, 16, 32, 48], "a burst restarts the delay");
        assert_eq!(run(splitter, 1, 0..=63, 10), [0, 32]);
        assert_eq!(run(splitter, 5, 0..=63, 0), [0]);
    }

    #[test]
    fn boundaries_follow_the_load_within_the_limit() {
        let three = &mut splitter(3);
        assert_eq!(run(three, 9, 0..=7, 1_000), [0, 2, 4]);
        assert_eq!(run(three, 20, 56..=63, 1_000).last(), Some(&60));
        assert_eq!(run(&mut splitter(3), 9, 5..=5, 100_000), [0], "one payer");
        assert_eq!(run(&mut splitter(64), 9, 0..=63, 100_000).len(), 16);
    }

    #[test]
    fn a_long_window_does_not_inflate_the_rate() {
        let mut splitter = splitter(2);
        splitter.payments.fill(30);
        splitter.update(splitter.window_start + 3 * WINDOW);
        assert!(!splitter.sub_chains().is_split());
    }
}
