//! Daily totals of the amounts that each role has had signed.
//!
//! # Invariants
//! - Each day (UTC) has its own totals, so a clock that jumps to another day and back neither
//!   resets today's nor keeps tomorrow from starting.
//! - The ledger executes at most one of the transactions that share an idempotency key, so they
//!   count once, until all of them are known to have had no effect.
//! - Where the totals are in doubt, they are too high rather than too low.

use crate::policy::PolicyError;
use kanjo_auth::audit::signing::{DAY_MS, TokenAmount};
use kanjo_limits::RecentMap;
use kanjo_types::hash::{self, Tag};
use kanjo_types::{Amount, Hash, TokenId, UserId};
use std::collections::BTreeMap;

/// Minimum number of recent idempotency keys that are remembered.
const REPEATS_REMEMBERED: usize = 65_536;
const TAG_SPENDING: Tag = Tag(b"kanjo/spending/1");

/// The amounts of one signed transaction.
#[derive(Debug, Clone)]
pub(crate) struct Spending {
    pub role: String,
    pub author: UserId,
    pub idempotency_key: Option<String>,
    pub paid: Vec<TokenAmount>,
    pub time_ms: u64,
}

impl Spending {
    pub(crate) fn day(&self) -> u64 {
        self.time_ms / DAY_MS
    }

    /// Returns a digest that all repeats of this spending on its day share, if it can have any.
    fn repeat_id(&self) -> Option<Hash> {
        let key = self.idempotency_key.as_ref().filter(|_| !self.paid.is_empty())?;
        let paid: Vec<_> = self.paid.iter().map(|paid| (paid.token, paid.amount)).collect();
        Some(hash::digest_of(TAG_SPENDING, &(self.day(), &self.role, self.author, key, paid)))
    }
}

/// The transactions that were signed with one idempotency key and the same amounts.
#[derive(Debug, Clone, Copy, Default)]
struct Repeats {
    /// Those that may have had an effect.
    count: u64,
    /// The time at which their amounts were last added to the totals.
    charged_ms: u64,
}

/// Amounts in smallest units, by token.
pub type Amounts = BTreeMap<TokenId, u128>;

/// The totals of one role on one day.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    /// What this process answers for.
    pub own: Amounts,
    /// What other processes do.
    pub elsewhere: Amounts,
}

#[derive(Debug)]
pub(crate) struct DailyTotals {
    totals: BTreeMap<u64, BTreeMap<String, Totals>>,
    repeats: RecentMap<Hash, Repeats>,
    /// For how long after a signature the ledger certainly takes another one for a repeat.
    repeat_window_ms: u64,
}

impl DailyTotals {
    pub(crate) fn new(repeat_window_ms: u64) -> Self {
        let repeats = RecentMap::new(REPEATS_REMEMBERED);
        Self { totals: BTreeMap::new(), repeats, repeat_window_ms }
    }

    pub(crate) fn of(&mut self, day: u64, role: &str) -> &mut Totals {
        self.totals.entry(day).or_default().entry(role.to_owned()).or_default()
    }

    /// Returns the roles that have totals on `day`.
    pub(crate) fn roles(&self, day: u64) -> Vec<String> {
        self.totals.get(&day).into_iter().flat_map(BTreeMap::keys).cloned().collect()
    }

    /// Returns the totals that would result from adding `paid` to those of `role` on `day`.
    pub(crate) fn with(&self, day: u64, role: &str, paid: &[TokenAmount]) -> Vec<TokenAmount> {
        let totals = self.totals.get(&day).and_then(|roles| roles.get(role));
        let sum = |&TokenAmount { token, amount }| {
            let parts = totals.into_iter().flat_map(|it| [&it.own, &it.elsewhere]);
            let parts = parts.filter_map(|amounts| amounts.get(&token).copied());
            TokenAmount { token, amount: Amount(parts.fold(amount.0, u128::saturating_add)) }
        };
        paid.iter().map(sum).collect()
    }

    /// Counts a spending, if `check` accepts each total that results.
    pub(crate) fn add(
        &mut self,
        spending: &Spending,
        check: impl Fn(TokenAmount) -> Result<(), PolicyError>,
    ) -> Result<(), PolicyError> {
        let id = spending.repeat_id();
        let mut repeats = id.and_then(|id| self.repeats.get(&id).copied()).unwrap_or_default();
        let age_ms = spending.time_ms.saturating_sub(repeats.charged_ms);
        if repeats.count == 0 || age_ms >= self.repeat_window_ms {
            let totals = self.with(spending.day(), &spending.role, &spending.paid);
            totals.into_iter().try_for_each(check)?;
            self.change(spending, u128::saturating_add);
            repeats.charged_ms = spending.time_ms;
        }
        if let Some(id) = id {
            *self.repeats.entry(id, Repeats::default) =
                Repeats { count: repeats.count + 1, ..repeats };
        }
        Ok(())
    }

    /// Rolls back a spending whose transaction had no effect.
    pub(crate) fn remove(&mut self, spending: &Spending) {
        if let Some(id) = spending.repeat_id() {
            let repeats = self.repeats.entry(id, Repeats::default);
            let was_last = repeats.count == 1;
            repeats.count = repeats.count.saturating_sub(1);
            if !was_last {
                return;
            }
        }
        self.change(spending, u128::saturating_sub);
    }

    fn change(&mut self, spending: &Spending, combine: fn(u128, u128) -> u128) {
        let day = spending.day();
        if !self.totals.contains_key(&day) {
            // A clock that has jumped further than this may come back.
            self.totals
                .retain(|it, _| !(day.saturating_sub(30)..day.saturating_sub(2)).contains(it));
        }
        for paid in &spending.paid {
            let total = self.of(day, &spending.role).own.entry(paid.token).or_default();
            *total = combine(*total, paid.amount.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spending(amount: u128, key: Option<&str>, time_ms: u64) -> Spending {
        Spending {
            role: "till".to_owned(),
            author: UserId::default(),
            idempotency_key: key.map(str::to_owned),
            paid: vec![TokenAmount { token: TokenId(1), amount: Amount(amount) }],
            time_ms,
        }
    }

    /// Adds a spending under a daily limit of 15.
    fn add(totals: &mut DailyTotals, spending: &Spending) -> bool {
        let refusal = || PolicyError::UnknownToken(TokenId(1));
        totals
            .add(spending, |total| (total.amount.0 <= 15).then_some(()).ok_or_else(refusal))
            .is_ok()
    }

    #[test]
    fn each_day_has_its_own_total() {
        let mut totals = DailyTotals::new(0);
        let mut add = |amount, time_ms| add(&mut totals, &spending(amount, None, time_ms));
        assert!(add(10, 0) && !add(6, 1));
        assert!(add(5, 1), "a refused amount does not count");
        assert!(!add(1, DAY_MS - 1) && add(10, DAY_MS));
        assert!(!add(10, 5), "a clock that moves backwards does not reset the total");
        assert!(add(1, 365 * DAY_MS) && !add(10, DAY_MS + 3), "nor does one that jumps ahead");
        assert!(add(10, 2 * DAY_MS));
    }

    #[test]
    fn repeats_count_once_until_none_can_have_had_an_effect() {
        let mut totals = DailyTotals::new(1_000);
        let (repeat, other) = (spending(10, Some("a"), 0), spending(10, Some("b"), 0));
        assert!(add(&mut totals, &repeat) && add(&mut totals, &repeat));
        assert!(!add(&mut totals, &spending(11, Some("a"), 0)), "another amount is no repeat");
        assert!(
            !add(&mut totals, &spending(10, Some("a"), 1_000)),
            "the ledger may have forgotten"
        );
        totals.remove(&repeat);
        assert!(!add(&mut totals, &other));
        totals.remove(&repeat);
        assert!(add(&mut totals, &other) && !add(&mut totals, &repeat));
    }
}
