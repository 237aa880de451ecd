//! Growth budgets: a leaky bucket for each author, which bounds how fast its successful
//! transactions grow the log and the state.
//!
//! The buckets are in the leader's memory, so a payment writes no row for them, and a restart or a
//! failover empties them. A charge is known only after execution. A transaction is therefore
//! admitted while the bucket is not full, and what overflows delays the author's next one.
//!
//! # Invariants
//! - Only a transaction that is recorded as successful is charged, and only to its author. So
//!   neither a forgery nor a replay uses anyone's budget.
//! - A transaction that the ledger would answer with an earlier outcome is never refused here.
//! - An author's limit is read at most once per block, and not at all while its level is low.
//! - At most [`AUTHORS_MAX`] buckets are kept. To have one forgotten, an attacker must fill half as
//!   many others at least as high.

use kanjo_ledger::{BlockContext, GROWTH_BYTES_MIN, PreparedTransaction, State};
use kanjo_types::UserId;
use kanjo_types::outcome::Refusal;
use kanjo_types::quota::{RETRY_IN, is_nearly_exhausted};
use kanjo_types::transaction::RefusalError;
use std::collections::HashMap;

/// The time in which a bucket drains by its limit, in milliseconds.
const PERIOD_MS: u64 = 3_600_000;
/// The number of buckets at which the emptier half is forgotten. They take about 4 MiB.
const AUTHORS_MAX: usize = 28_000;

#[derive(Clone, Copy)]
struct Bucket {
    /// The level in bytes, times [`PERIOD_MS`], so that draining never rounds.
    scaled_level: u64,
    /// The block time as of which the level is stated.
    time_ms: u64,
    /// The author's limit in bytes, as it was read in the block at `height`.
    limit: u64,
    height: u64,
}

impl Bucket {
    fn level(&self) -> u64 {
        self.scaled_level / PERIOD_MS
    }

    fn drain(&mut self, limit: u64, time_ms: u64) {
        let drained = limit.saturating_mul(time_ms.saturating_sub(self.time_ms));
        self.scaled_level = self.scaled_level.saturating_sub(drained);
        self.time_ms = self.time_ms.max(time_ms);
    }

    /// Returns whether the level is far below every limit.
    fn is_low(&self) -> bool {
        !is_nearly_exhausted(self.level(), GROWTH_BYTES_MIN)
    }
}

/// The buckets of the authors who have added most of late.
#[derive(Default)]
pub(crate) struct GrowthBudgets(HashMap<UserId, Bucket>);

impl GrowthBudgets {
    /// Returns whether `author` is known to have budget left, without a look at the ledger. If not,
    /// [`GrowthBudgets::check`] decides.
    pub(crate) fn is_available(&self, author: &UserId, block: BlockContext) -> bool {
        let has_room = |it: &Bucket| it.height == block.height && it.level() < it.limit;
        self.0.get(author).is_none_or(|bucket| bucket.is_low() || has_room(bucket))
    }

    /// Checks that a transaction, whose signatures have been verified, may be executed.
    pub(crate) fn check(
        &mut self,
        state: &State,
        transaction: &PreparedTransaction,
        block: BlockContext,
    ) -> Result<(), RefusalError> {
        let (body, time_ms) = (&transaction.transaction().body, block.time_ms);
        let limit = || state.growth_limit(body.author, time_ms);
        let Some(wait_s) = self.wait_s(body.author, block, limit) else { return Ok(()) };
        let is_used = |key: &str| state.outcome_of_key(body.author, key, time_ms).is_some();
        // The ledger refuses these itself, and a repeat then gets its first outcome.
        let is_refused = body.idempotency_key.as_deref().is_some_and(is_used)
            || state.check_validity(transaction, time_ms).is_err();
        if is_refused || !state.uses_growth_budget(body) {
            return Ok(());
        }
        let field = format!("body.author: its quota log_bytes is used up, {RETRY_IN}{wait_s} s");
        Err(RefusalError::new(Refusal::GrowthBudgetExceeded, field))
    }

    /// Returns the seconds until the bucket of `author` is no longer full, if it is.
    fn wait_s(
        &mut self,
        author: UserId,
        block: BlockContext,
        limit: impl FnOnce() -> u64,
    ) -> Option<u64> {
        let bucket = self.0.get_mut(&author).filter(|bucket| !bucket.is_low())?;
        if bucket.height != block.height {
            (bucket.limit, bucket.height) = (limit(), block.height);
        }
        bucket.drain(bucket.limit, block.time_ms);
        let excess = bucket.level().checked_sub(bucket.limit)?;
        Some(excess.saturating_mul(PERIOD_MS / 1_000) / bucket.limit + 1)
    }

    /// Adds `bytes` to the bucket of `author`, and returns whether that is nearly full. `limit`
    /// reads the author's limit.
    pub(crate) fn charge(
        &mut self,
        author: UserId,
        bytes: u64,
        block: BlockContext,
        limit: impl FnOnce() -> u64,
    ) -> bool {
        let time_ms = block.time_ms;
        if self.0.len() >= AUTHORS_MAX {
            self.evict(time_ms);
        }
        let empty = Bucket { scaled_level: 0, time_ms, limit: GROWTH_BYTES_MIN, height: 0 };
        let bucket = self.0.entry(author).or_insert(empty);
        // A bucket that is not low has just been drained by its own limit.
        bucket.drain(GROWTH_BYTES_MIN, time_ms);
        bucket.scaled_level = bucket.scaled_level.saturating_add(bytes.saturating_mul(PERIOD_MS));
        if bucket.is_low() {
            return false;
        }
        if bucket.height != block.height {
            (bucket.limit, bucket.height) = (limit(), block.height);
        }
        is_nearly_exhausted(bucket.level(), bucket.limit)
    }

    /// Forgets the emptier half of the buckets, and all that are as full as their median.
    #[cold]
    fn evict(&mut self, time_ms: u64) {
        let level = |mut bucket: Bucket| {
            bucket.drain(bucket.limit, time_ms);
            bucket.scaled_level
        };
        let mut levels: Vec<u64> = self.0.values().copied().map(level).collect();
        let median = *levels.select_nth_unstable(self.0.len() / 2).1;
        self.0.retain(|_, bucket| level(*bucket) > median);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u64 = 4 * GROWTH_BYTES_MIN;
    const EVE: UserId = UserId([0xee; 16]);

    fn block(time_ms: u64) -> BlockContext {
        BlockContext { height: time_ms + 1, time_ms }
    }

    /// Sends transactions of 1 KiB until one is refused, and returns their size.
    fn flood(budgets: &mut GrowthBudgets, time_ms: u64) -> u64 {
        let mut bytes = 0;
        while budgets.wait_s(EVE, block(time_ms), || LIMIT).is_none() {
            budgets.charge(EVE, 1_024, block(time_ms), || LIMIT);
            bytes += 1_024;
        }
        bytes
    }

    #[test]
    fn a_burst_is_followed_by_the_limit_per_hour_however_often_it_is_checked() {
        let mut budgets = GrowthBudgets::default();
        assert_eq!(flood(&mut budgets, 0), LIMIT);
        assert!(!budgets.is_available(&EVE, block(0)));
        let trickle: u64 = (1..=PERIOD_MS / 64).map(|ms| flood(&mut budgets, ms)).sum();
        assert_eq!(trickle, LIMIT / 64);
        assert_eq!(flood(&mut budgets, 9 * PERIOD_MS), LIMIT);
    }

    #[test]
    fn an_overdraft_is_waited_for_and_a_higher_limit_applies_from_the_next_block() {
        let mut budgets = GrowthBudgets::default();
        budgets.charge(EVE, LIMIT + LIMIT / 2, block(0), || LIMIT);
        assert_eq!(budgets.wait_s(EVE, block(0), || LIMIT), Some(1_801));
        assert_eq!(budgets.wait_s(EVE, block(1), || 2 * LIMIT), None);
        assert!(budgets.is_available(&EVE, block(1)) && !budgets.is_available(&EVE, block(2)));
    }

    #[test]
    fn the_warning_comes_at_four_fifths_and_a_small_author_costs_no_read() {
        let mut budgets = GrowthBudgets::default();
        let unread = || unreachable!("the limit is read");
        assert!(!budgets.charge(EVE, LIMIT / 8, block(0), unread));
        assert_eq!(budgets.wait_s(EVE, block(0), unread), None);
        assert!(!budgets.charge(EVE, LIMIT / 8 * 5, block(0), || LIMIT));
        assert!(budgets.charge(EVE, LIMIT / 8, block(0), || LIMIT));
    }

    #[test]
    fn many_other_authors_neither_fill_the_memory_nor_empty_a_full_bucket() {
        let mut budgets = GrowthBudgets::default();
        flood(&mut budgets, 0);
        for number in 0..3 * AUTHORS_MAX as u128 {
            budgets.charge(UserId(number.to_le_bytes()), 1_024, block(0), || LIMIT);
            assert!(budgets.0.len() <= AUTHORS_MAX);
        }
        assert_eq!(flood(&mut budgets, 0), 0);
    }
}
