//! Key custody policy: restricts what the custodial key of a role may sign.
//!
//! Each transaction is checked as a whole, in one place, before it is signed. Signed payments count
//! against the limit for the day (UTC) unless the transaction is known to have had no effect.

use kanjo_types::relation::{RelationChange, StagingStep};
use kanjo_types::transaction::Operation;
use kanjo_types::{Amount, TokenId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) use kanjo_auth::audit::signing::DAY_MS;
pub use kanjo_auth::audit::signing::{Kind, TokenAmount, UnknownKind};

/// The signing policy of a role's key. The default permits everything.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Limits {
    /// The permitted kinds of operation; all kinds if empty.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub kinds: BTreeSet<Kind>,
    /// Maximum amount per payment, keyed by token symbol, in display units. Unless the map is
    /// empty, payments in unlisted tokens are refused.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub payment_max: BTreeMap<String, String>,
    /// Maximum total per day, in the same format as `payment_max`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub daily_max: BTreeMap<String, String>,
}

/// The signing policy forbids a transaction.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotAllowed(pub String);

/// Returns the kinds of the given operations.
#[must_use]
pub fn kinds(operations: &[Operation]) -> BTreeSet<Kind> {
    let mut kinds = BTreeSet::new();
    for operation in operations {
        match operation {
            Operation::Require { .. } | Operation::RequireUnchanged { .. } => {}
            Operation::Transfer { .. } => kinds.extend([Kind::Pay]),
            Operation::Write { .. } => kinds.extend([Kind::Write]),
            Operation::Define { change, .. } => kinds.extend([match change.as_ref() {
                RelationChange::SetGrants { .. } | RelationChange::SetOwner { .. } => Kind::Grant,
                _ => Kind::Define,
            }]),
            Operation::Stage { step } => match step.as_ref() {
                StagingStep::Begin { relations } => {
                    let kind = |redefines: bool| if redefines { Kind::Define } else { Kind::Write };
                    kinds.extend(relations.iter().map(|request| kind(request.kind.is_some())));
                }
                StagingStep::Write { .. } => kinds.extend([Kind::Write]),
                // These only complete what the key has signed before.
                _ => {}
            },
            _ => kinds.extend([Kind::Other]),
        }
    }
    kinds
}

/// Returns the total that the operations transfer in each token.
#[must_use]
pub fn paid(operations: &[Operation]) -> Vec<TokenAmount> {
    let mut sums: BTreeMap<TokenId, u128> = BTreeMap::new();
    for operation in operations {
        if let Operation::Transfer { token, amount, .. } = operation {
            let sum = sums.entry(*token).or_default();
            *sum = sum.saturating_add(amount.0);
        }
    }
    sums.into_iter().map(|(token, sum)| TokenAmount { token, amount: Amount(sum) }).collect()
}

/// A function that returns a token's symbol and number of decimal places.
pub type TokenLookup<'a> = &'a dyn Fn(TokenId) -> Option<(String, u8)>;

/// The amounts signed for, by day, role and token. Each day has its own totals, so a clock that
/// jumps to another day and back neither resets today's nor keeps tomorrow from starting.
#[derive(Debug, Default)]
pub struct DailySpending(Mutex<BTreeMap<u64, Day>>);

#[derive(Debug, Default)]
struct Day {
    sums: BTreeMap<(String, TokenId), u128>,
}

impl DailySpending {
    /// Checks that a role's key may sign the operations, and adds their payments to today's totals.
    ///
    /// # Errors
    /// Returns [`NotAllowed`] if the policy forbids them. The totals are then unchanged.
    pub fn authorize(
        &self,
        role: &str,
        limits: &Limits,
        operations: &[Operation],
        token_of: TokenLookup<'_>,
        now_ms: u64,
    ) -> Result<(), NotAllowed> {
        let unlimited = limits == &Limits::default();
        for kind in kinds(operations) {
            let is_named = limits.kinds.is_empty() && kind != Kind::Other;
            if !unlimited && !is_named && !limits.kinds.contains(&kind) {
                let message = format!(
                    "the key of role \"{role}\" may not sign this kind of operation ({kind})"
                );
                return Err(NotAllowed(message));
            }
        }
        let max_amount = |of: &BTreeMap<String, String>, token| amount(role, of, token, token_of);
        for operation in operations {
            let Operation::Transfer { token, amount, .. } = operation else { continue };
            if let Some(max_amount) = max_amount(&limits.payment_max, *token)?
                && *amount > max_amount
            {
                return Err(limit_exceeded(
                    role,
                    "one payment",
                    &limits.payment_max,
                    *token,
                    token_of,
                ));
            }
        }
        let mut days = self.0.lock();
        let day = days.entry(now_ms / DAY_MS).or_default();
        let paid = paid(operations);
        for TokenAmount { token, amount } in &paid {
            let before = day.sums.get(&(role.to_owned(), *token)).copied().unwrap_or(0);
            if let Some(max_amount) = max_amount(&limits.daily_max, *token)?
                && before.saturating_add(amount.0) > max_amount.0
            {
                return Err(limit_exceeded(role, "one day", &limits.daily_max, *token, token_of));
            }
        }
        day.add(role, &paid);
        Ok(())
    }

    /// Adds payments that were signed before a restart.
    pub fn add(&self, role: &str, paid: &[TokenAmount], time_ms: u64) {
        self.0.lock().entry(time_ms / DAY_MS).or_default().add(role, paid);
    }

    /// Subtracts the payments of a transaction that was signed at `time_ms` but had no effect.
    pub fn refund(&self, role: &str, paid: &[TokenAmount], time_ms: u64) {
        let mut days = self.0.lock();
        let Some(day) = days.get_mut(&(time_ms / DAY_MS)) else { return };
        for TokenAmount { token, amount } in paid {
            if let Some(sum) = day.sums.get_mut(&(role.to_owned(), *token)) {
                *sum = sum.saturating_sub(amount.0);
            }
        }
    }
}

impl Day {
    fn add(&mut self, role: &str, paid: &[TokenAmount]) {
        for TokenAmount { token, amount } in paid {
            let sum = self.sums.entry((role.to_owned(), *token)).or_default();
            *sum = sum.saturating_add(amount.0);
        }
    }
}

/// Returns the limit for a token, or `None` if no limits are set.
fn amount(
    role: &str,
    of: &BTreeMap<String, String>,
    token: TokenId,
    token_of: TokenLookup<'_>,
) -> Result<Option<Amount>, NotAllowed> {
    if of.is_empty() {
        return Ok(None);
    }
    let (symbol, decimals) = token_of(token)
        .ok_or_else(|| NotAllowed(format!("cannot pay: there is no token {}", token.0)))?;
    let Some(text) = of.get(&symbol) else {
        return Err(NotAllowed(format!("the key of role \"{role}\" may not pay in {symbol}")));
    };
    let max_amount = Amount::parse_decimal(text, decimals);
    let wrong = |error| NotAllowed(format!("invalid {symbol} limit for role \"{role}\": {error}"));
    max_amount.map(Some).map_err(wrong)
}

fn limit_exceeded(
    role: &str,
    of: &str,
    limits: &BTreeMap<String, String>,
    token: TokenId,
    token_of: TokenLookup<'_>,
) -> NotAllowed {
    let symbol = token_of(token).map_or_else(String::new, |(symbol, _)| symbol);
    let max_amount = limits.get(&symbol).map_or("0", String::as_str);
    NotAllowed(format!("the key of role \"{role}\" may pay at most {max_amount} {symbol} in {of}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // Tests may unwrap.
mod tests {
    use super::*;
    use kanjo_types::WalletId;

    fn pay(amount: u128) -> Operation {
        let (from, to) = (WalletId([1; 16]), WalletId([2; 16]));
        let reference = String::new();
        Operation::Transfer { token: TokenId(1), from, to, amount: Amount(amount), reference }
    }

    fn euro(token: TokenId) -> Option<(String, u8)> {
        (token == TokenId(1)).then(|| ("EUR".to_owned(), 2))
    }

    fn limits(payment: &str, day: &str) -> Limits {
        let of = |text: &str| BTreeMap::from([("EUR".to_owned(), text.to_owned())]);
        let kinds = BTreeSet::from([Kind::Pay]);
        Limits { kinds, payment_max: of(payment), daily_max: of(day) }
    }

    #[test]
    fn per_payment_and_daily_limits_are_enforced() {
        let (spent, limits) = (DailySpending::default(), limits("10.00", "15"));
        let allow = |amounts: &[u128], now_ms| {
            let operations: Vec<Operation> = amounts.iter().copied().map(pay).collect();
            spent.authorize("till", &limits, &operations, &euro, now_ms).is_ok()
        };
        assert!(!allow(&[1_001], 0), "exceeds the per-payment limit");
        assert!(!allow(&[800, 800], 0), "exceeds the daily limit in one transaction");
        assert!(allow(&[1_000], 0));
        assert!(!allow(&[501], 1), "signed payments count, refused ones do not");
        assert!(allow(&[500], 1));
        assert!(!allow(&[1], DAY_MS - 1));
        assert!(allow(&[1_000], DAY_MS), "a new day");
        assert!(!allow(&[1_000], 5), "a clock that moves backwards does not reset the total");
        spent.refund("till", &paid(&[pay(1_000)]), DAY_MS + 1);
        assert!(allow(&[1_000], DAY_MS + 2), "a refunded amount is available again");
        assert!(allow(&[1], 365 * DAY_MS), "the clock jumps ahead");
        assert!(!allow(&[1_000], DAY_MS + 3), "today's total survives the jump");
        assert!(allow(&[1_000], 2 * DAY_MS) && allow(&[1_000], 3 * DAY_MS), "later days start");
    }

    #[test]
    fn a_key_signs_only_permitted_kinds() {
        let (spent, limits) = (DailySpending::default(), limits("1", "1"));
        let rotate = Operation::CancelSchedule { schedule: Default::default() };
        let error =
            spent.authorize("till", &limits, std::slice::from_ref(&rotate), &euro, 0).unwrap_err();
        assert!(error.0.contains("other"), "{error}");
        assert!(spent.authorize("till", &Limits::default(), &[rotate], &euro, 0).is_ok());
        let other = Limits { kinds: BTreeSet::from([Kind::Write]), ..Limits::default() };
        assert!(spent.authorize("till", &other, &[pay(1)], &euro, 0).is_err());
        let nowhere = Limits { payment_max: limits.payment_max, ..Limits::default() };
        let error = spent.authorize("till", &nowhere, &[pay(1)], &|_| None, 0).unwrap_err();
        assert!(error.0.contains("no token"), "{error}");
    }
}
