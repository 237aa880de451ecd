//! Evaluation of CHECK constraints and computed keys.
//!
//! Evaluation is deterministic across replicas: integer and decimal arithmetic is exact, floats are
//! only compared, text is compared bytewise, and nothing depends on Unicode tables or time zones.
//! [`kanjo_types::expression::Step`] defines the steps. A step whose operands it does not take
//! fails with [`ResultCode::BadDefinition`].
#![forbid(unsafe_code)]

mod budget;
mod calendar;
mod evaluate;
mod number;
mod pattern;
mod regex;
mod text;

pub use budget::{TRANSACTION_WORK_MAX, WorkBudget, key_work};
pub use evaluate::evaluate;
pub use regex::is_supported_pattern;

use kanjo_types::expression::{Expression, Step};
use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::{Definition, Rule, UniqueKey};
use kanjo_types::row::{Value, sort_key};

/// The work that computing one key of one row may take, in units. System transactions compute keys
/// too, and must not fail.
const KEY_WORK_MAX: u64 = 1 << 13;

type ValueResult = Result<Value, ResultCode>;

const ILL_TYPED: ResultCode = ResultCode::BadDefinition;

/// Returns whether a row satisfies a CHECK constraint, that is, whether the expression is true or
/// null.
///
/// # Errors
/// See [`evaluate`].
pub fn holds(
    expression: &Expression,
    definition: &Definition,
    values: &[Value],
    work: &WorkBudget,
) -> Result<bool, ResultCode> {
    Ok(evaluate::truth(&evaluate(expression, definition, values, work)?)? != Some(false))
}

/// Returns the [`sort_key`] of a row's unique key, or `None` if the constraint does not apply to
/// it.
///
/// # Errors
/// Those of [`evaluate`], and [`ResultCode::RowTooLarge`] if the key takes too much work to
/// compute.
pub fn unique_key(
    definition: &Definition,
    key: &UniqueKey,
    values: &[Value],
) -> Result<Option<Vec<u8>>, ResultCode> {
    unique_key_within(definition, key, values, &WorkBudget::default())
}

/// Like [`unique_key`]. It adds its work to `work`, on whose state the result does not depend.
///
/// # Errors
/// See [`unique_key`].
pub fn unique_key_within(
    definition: &Definition,
    key: &UniqueKey,
    values: &[Value],
    work: &WorkBudget,
) -> Result<Option<Vec<u8>>, ResultCode> {
    let computed = work.within(KEY_WORK_MAX, |work| {
        let value = |expression| evaluate(expression, definition, values, work);
        match key.filter.as_ref().map(value).transpose()? {
            Some(filter) if evaluate::truth(&filter)? != Some(true) => Ok(None),
            _ => key.computed.iter().map(value).collect::<Result<Vec<_>, _>>().map(Some),
        }
    });
    let too_large =
        |code| if code == ResultCode::WorkLimit { ResultCode::RowTooLarge } else { code };
    let Some(computed) = computed.map_err(too_large)? else { return Ok(None) };
    let parts = definition.values(values, &key.columns).chain(&computed);
    work.add(key_work(parts.clone()));
    Ok((key.nulls_equal || !parts.clone().any(Value::is_null)).then(|| sort_key(parts)))
}

/// Checks that the ledger can match all regular expressions of a definition.
///
/// # Errors
/// [`ResultCode::BadDefinition`].
pub fn check_patterns(definition: &Definition) -> Result<(), ResultCode> {
    let expressions = definition.constraints.iter().flat_map(|constraint| match &constraint.rule {
        Rule::Check { expression, .. } => vec![expression],
        Rule::Unique(key) => key.computed.iter().chain(&key.filter).collect(),
        Rule::Foreign(_) => Vec::new(),
    });
    let is_unsupported = |step: &Step| matches!(step, Step::Matches { pattern, .. } if !is_supported_pattern(pattern));
    if expressions.flat_map(|expression| &expression.0).any(is_unsupported) {
        Err(ILL_TYPED)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
