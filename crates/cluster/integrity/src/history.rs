//! Signing history: the most recently signed heights, stored compactly as runs of consecutive
//! heights that share a stamp (epoch or term).
//!
//! # Invariants
//! - Heights increase strictly from run to run.
//! - The lowest heights are evicted first.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::Hash;

/// Maximum number of runs. A gap in the heights or a new stamp starts a new run.
pub const RUNS_MAX: usize = 4;

/// The record of one signed height.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryEntry {
    /// The height.
    pub height: u64,
    /// The membership epoch of a vote, the term of a proposal.
    pub stamp: u64,
    /// The header of a vote, the content of a proposal.
    pub hash: Hash,
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct Run {
    first: u64,
    stamp: u64,
    hashes: Vec<Hash>,
}

impl Run {
    fn last(&self) -> u64 {
        self.first.saturating_add((self.hashes.len() as u64).saturating_sub(1))
    }
}

/// A bounded signing history; see the module documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct SigningHistory {
    runs: Vec<Run>,
}

impl SigningHistory {
    /// Returns the entry with the highest height.
    #[must_use]
    pub fn highest(&self) -> Option<HistoryEntry> {
        let run = self.runs.last()?;
        Some(HistoryEntry { height: run.last(), stamp: run.stamp, hash: *run.hashes.last()? })
    }

    /// Returns the entry at `height`, if it is still retained.
    #[must_use]
    pub fn find(&self, height: u64) -> Option<HistoryEntry> {
        let run = self.runs.iter().find(|run| run.first <= height && height <= run.last())?;
        let offset = usize::try_from(height - run.first).ok()?;
        Some(HistoryEntry { height, stamp: run.stamp, hash: *run.hashes.get(offset)? })
    }

    /// Appends an entry, which must be above all others, and evicts the lowest ones beyond `max`.
    pub fn push(&mut self, signed: HistoryEntry, max: usize) {
        match self.runs.last_mut() {
            Some(run)
                if run.stamp == signed.stamp
                    && run.last().checked_add(1) == Some(signed.height) =>
            {
                run.hashes.push(signed.hash);
            }
            _ => {
                let HistoryEntry { height, stamp, hash } = signed;
                self.runs.push(Run { first: height, stamp, hashes: vec![hash] });
            }
        }
        if self.runs.len() > RUNS_MAX {
            self.runs.remove(0);
        }
        while self.count() > max {
            self.evict_lowest();
        }
    }

    fn evict_lowest(&mut self) {
        if let Some(run) = self.runs.first_mut() {
            run.hashes.remove(0);
            run.first = run.first.saturating_add(1);
            if run.hashes.is_empty() {
                self.runs.remove(0);
            }
        }
    }

    fn count(&self) -> usize {
        self.runs.iter().map(|run| run.hashes.len()).sum()
    }

    /// Returns whether the invariants hold. Used to validate a history read from disk.
    #[must_use]
    pub fn is_valid(&self, max: usize) -> bool {
        let whole = |run: &Run| {
            !run.hashes.is_empty() && run.first.checked_add(run.hashes.len() as u64 - 1).is_some()
        };
        self.runs.len() <= RUNS_MAX
            && self.count() <= max
            && self.runs.iter().all(whole)
            && self.runs.is_sorted_by(|a, b| a.last() < b.first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Applies random (gap, new stamp, salt) steps and compares against an unbounded model.
        #[test]
        fn finds_only_pushed_entries_and_retains_the_latest_run(
            steps in proptest::collection::vec((0u64..3, any::<bool>(), any::<u8>()), 1..60),
            max in 1usize..20,
        ) {
            let (mut history, mut all) = (SigningHistory::default(), Vec::<HistoryEntry>::new());
            let (mut height, mut stamp, mut run) = (0, 0, 0usize);
            for (gap, other, salt) in steps {
                height += 1 + gap / 2;
                stamp += u64::from(other);
                let signed = HistoryEntry { height, stamp, hash: Hash([salt; 32]) };
                let follows = all.last().is_some_and(|last| (last.height + 1, last.stamp) == (height, stamp));
                run = if follows { run + 1 } else { 1 };
                history.push(signed, max);
                all.push(signed);
                prop_assert!(history.is_valid(max));
                prop_assert_eq!(history.highest(), Some(signed));
                for known in 0..=height + 1 {
                    if let Some(found) = history.find(known) {
                        prop_assert!(all.contains(&found));
                    }
                }
                for kept in all.iter().rev().take(run.min(max)) {
                    prop_assert_eq!(history.find(kept.height), Some(*kept));
                }
            }
        }
    }

    #[test]
    fn heights_near_u64_max_do_not_overflow() {
        let mut history = SigningHistory::default();
        for height in [0, u64::MAX - 1, u64::MAX] {
            history.push(HistoryEntry { height, stamp: 0, hash: Hash::ZERO }, 8);
            assert!(history.is_valid(8));
        }
        assert_eq!(history.highest().map(|signed| signed.height), Some(u64::MAX));
        assert!(history.find(1).is_none() && history.find(u64::MAX - 1).is_some());
    }
}
