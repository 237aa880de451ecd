//! Stack-based evaluator for expressions over a row.

use super::{ILL_TYPED, ValueResult, WorkBudget, calendar, number, text};
use crate::budget::EXPRESSION_STEP;
use kanjo_types::expression::{Expression, Step};
use kanjo_types::invariant::narrow;
use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::{ColumnType, Definition};
use kanjo_types::row::{Value, sort_key};
use std::borrow::Cow;
use std::cmp::Ordering;

/// A value on the stack, or an error that takes effect only if a later step needs the value.
type Operand<'a> = Result<Cow<'a, Value>, ResultCode>;

/// The additional price of comparing values by their sort keys.
const KEY_COMPARISON: usize = 12;

/// Evaluates an expression over a row.
///
/// # Errors
/// - [`ResultCode::ArithmeticOverflow`] or [`ResultCode::DivisionByZero`] from arithmetic.
/// - [`ResultCode::OutOfRange`] from casts.
/// - [`ResultCode::NotComputable`] where the ledger cannot know PostgreSQL's result.
/// - [`ResultCode::WorkLimit`] if the work budget is exhausted.
/// - [`ResultCode::BadDefinition`] if the expression is ill-typed.
pub fn evaluate(
    expression: &Expression,
    definition: &Definition,
    values: &[Value],
    work: &WorkBudget,
) -> ValueResult {
    let mut stack: Vec<Operand<'_>> = Vec::new();
    for step in &expression.0 {
        work.add(EXPRESSION_STEP);
        let operands = stack.split_off(stack.len().checked_sub(step.arity()).ok_or(ILL_TYPED)?);
        stack.push(match step {
            Step::Column(column) => Ok(Cow::Borrowed(definition.value(values, *column))),
            Step::Constant(value) => Ok(Cow::Borrowed(value)),
            Step::And | Step::Or | Step::Case | Step::Coalesce => select(step, operands),
            _ => operands.into_iter().collect::<Result<Vec<_>, _>>().and_then(|operands| {
                apply(step, &operands.iter().map(AsRef::as_ref).collect::<Vec<_>>(), work)
                    .map(Cow::Owned)
            }),
        });
        work.check()?;
    }
    stack.pop().ok_or(ILL_TYPED)?.map(Cow::into_owned)
}

/// Converts a value to three-valued logic, where `None` is null.
pub(super) fn truth(value: &Value) -> Result<Option<bool>, ResultCode> {
    match value {
        Value::Boolean(value) => Ok(Some(*value)),
        Value::Null => Ok(None),
        _ => Err(ILL_TYPED),
    }
}

/// Evaluates a step whose result is one of its operands.
fn select<'a>(step: &Step, operands: Vec<Operand<'a>>) -> Operand<'a> {
    let mut operands = operands.into_iter();
    let mut next = || operands.next().unwrap_or(Err(ILL_TYPED));
    let (a, b, c) = (next()?, next(), next());
    match step {
        Step::Coalesce if a.is_null() => b,
        Step::Coalesce => Ok(a),
        Step::Case if truth(&a)? == Some(true) => b,
        Step::Case => c,
        _ => {
            let decisive = Some(*step == Step::Or);
            if truth(&a)? == decisive {
                return Ok(a);
            }
            let b = b?;
            Ok(if truth(&b)? == decisive || !a.is_null() { b } else { a })
        }
    }
}

fn apply(step: &Step, operands: &[&Value], work: &WorkBudget) -> ValueResult {
    let has_null = operands.iter().any(|operand| operand.is_null());
    match (step, operands) {
        (Step::IsNull, _) => return Ok(Value::Boolean(has_null)),
        (Step::IsDistinct, [a, b]) if has_null => {
            return Ok(Value::Boolean(a.is_null() != b.is_null()));
        }
        _ if has_null => return Ok(Value::Null),
        _ => work.charge(operands.iter().map(|operand| operand.variable_bytes()).sum())?,
    }
    let test = |a, b, test: fn(Ordering) -> bool| Ok(Value::Boolean(test(compare(a, b, work)?)));
    match (step, operands) {
        (Step::Equal, [a, b]) => test(a, b, Ordering::is_eq),
        (Step::NotEqual | Step::IsDistinct, [a, b]) => test(a, b, Ordering::is_ne),
        (Step::Less, [a, b]) => test(a, b, Ordering::is_lt),
        (Step::LessEqual, [a, b]) => test(a, b, Ordering::is_le),
        (Step::Greater, [a, b]) => test(a, b, Ordering::is_gt),
        (Step::GreaterEqual, [a, b]) => test(a, b, Ordering::is_ge),
        (Step::In(list), [value]) => is_in(value, list, work),
        (Step::Not, [Value::Boolean(value)]) => Ok(Value::Boolean(!value)),
        (Step::Cast(ColumnType::Integer), [Value::Boolean(value)]) => {
            Ok(Value::Integer(i64::from(*value)))
        }
        (Step::Cardinality, [Value::Array(array)]) => Ok(count(array.0.len())),
        (Step::OctetLength, [Value::Bytes(bytes)]) => Ok(count(bytes.len())),
        (Step::JsonType, [Value::Json(json)]) => Ok(Value::Text(json_type(json).to_owned())),
        (Step::Negate, [Value::Float(bits)]) => Ok(Value::Float(bits ^ 1 << 63)),
        (Step::Abs, [Value::Float(bits)]) => Ok(Value::Float(bits & !(1 << 63))),
        (_, [Value::Text(first), others @ ..]) => text::apply(step, first, others, work),
        (
            Step::Add,
            [
                a @ (Value::Integer(_) | Value::Interval { .. }),
                b @ (Value::Date(_) | Value::Timestamp(_)),
            ],
        ) => calendar::apply(step, &[b, a]),
        (_, [Value::Date(_) | Value::Timestamp(_) | Value::Time(_), ..]) => {
            calendar::apply(step, operands)
        }
        _ => number::apply(step, operands, work),
    }
}

pub(super) fn count(count: usize) -> Value {
    Value::Integer(narrow(count, "a value is shorter than 2^63 bytes"))
}

fn is_in(value: &Value, list: &[Value], work: &WorkBudget) -> ValueResult {
    let mut result = Value::Boolean(false);
    for other in list {
        work.charge(1 + other.variable_bytes())?;
        if other.is_null() {
            result = Value::Null;
        } else if compare(value, other, work)?.is_eq() {
            return Ok(Value::Boolean(true));
        }
    }
    Ok(result)
}

fn compare(a: &Value, b: &Value, work: &WorkBudget) -> Result<Ordering, ResultCode> {
    let numeric = |integer: &i64| Value::Numeric(integer.to_string());
    match (a, b) {
        (Value::Integer(a), Value::Integer(b)) => Ok(a.cmp(b)),
        (Value::Text(a), Value::Text(b)) => Ok(a.cmp(b)),
        (Value::Integer(a), Value::Numeric(_)) => compare(&numeric(a), b, work),
        (Value::Numeric(_), Value::Integer(b)) => compare(a, &numeric(b), work),
        _ if matches!(a, Value::Json(_))
            || std::mem::discriminant(a) != std::mem::discriminant(b) =>
        {
            Err(ILL_TYPED)
        }
        _ => {
            work.charge(KEY_COMPARISON + (a.variable_bytes() + b.variable_bytes()) / 4)?;
            Ok(sort_key([a]).cmp(&sort_key([b])))
        }
    }
}

fn json_type(json: &str) -> &'static str {
    match json.trim_ascii_start().bytes().next() {
        Some(b'{') => "object",
        Some(b'[') => "array",
        Some(b'"') => "string",
        Some(b't' | b'f') => "boolean",
        Some(b'n') => "null",
        _ => "number",
    }
}
