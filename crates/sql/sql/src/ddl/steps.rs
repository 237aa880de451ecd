//! Type rules for expression steps. They mirror the type checker in `kanjo-ledger`.

use super::state;
use super::types::type_text;
use crate::error::{SqlError, code};
use kanjo_types::expression::{DEPTH_MAX, STEPS_MAX, Step};
use kanjo_types::relation::{ColumnType, PRECISION_MAX};
use kanjo_types::row::Value;

/// Minimum scale of a quotient.
const QUOTIENT_SCALE_MIN: u8 = 6;

type Result<T> = std::result::Result<T, SqlError>;

/// A compiled expression with its result type.
#[derive(Debug, Clone)]
pub(super) struct TypedSteps {
    pub steps: Vec<Step>,
    pub kind: ColumnType,
    /// Maximum stack depth during evaluation.
    pub depth: usize,
}

/// Builds the error for an expression that exceeds the limit on steps or stack depth.
pub(super) fn too_long() -> SqlError {
    let message = format!(
        "an expression can have at most {STEPS_MAX} steps and a stack depth of {DEPTH_MAX}"
    );
    SqlError::new(state::STATEMENT_TOO_COMPLEX, message)
}

/// Builds the error for operand types that an operator does not accept.
pub(super) fn no_operator(a: ColumnType, operator: &str, b: ColumnType) -> SqlError {
    let (a, b) = (type_text(a), type_text(b));
    let message = format!("operator does not exist: {a} {operator} {b}");
    SqlError::new(code::NO_FUNCTION, message).hint("add explicit type casts")
}

/// Compiles a constant.
pub(super) fn constant(kind: ColumnType, value: Value) -> TypedSteps {
    TypedSteps { steps: vec![Step::Constant { kind, value }], kind, depth: 1 }
}

/// Appends `step` to the steps of its operands.
pub(super) fn step(operands: Vec<TypedSteps>, step: Step, kind: ColumnType) -> Result<TypedSteps> {
    let depths = operands.iter().enumerate().map(|(before, operand)| before + operand.depth);
    let depth = depths.max().unwrap_or(1);
    let mut steps: Vec<Step> = operands.into_iter().flat_map(|operand| operand.steps).collect();
    steps.push(step);
    let fits = steps.len() <= STEPS_MAX && depth <= DEPTH_MAX;
    if fits { Ok(TypedSteps { steps, kind, depth }) } else { Err(too_long()) }
}

/// Appends NOT if `negated` is set.
pub(super) fn negated(expr: TypedSteps, negated: bool) -> Result<TypedSteps> {
    if negated { step(vec![expr], Step::Not, ColumnType::Boolean) } else { Ok(expr) }
}

/// Returns the scale of a numeric or integer type, and `None` for other types.
pub(super) fn scale_of(kind: ColumnType) -> Option<u8> {
    match kind {
        ColumnType::Numeric { scale, .. } => Some(scale),
        _ if kind.is_integer() => Some(0),
        _ => None,
    }
}

/// Returns whether values of the two types are comparable.
pub(super) fn can_compare(a: ColumnType, b: ColumnType) -> bool {
    a.compares_with(b) || (scale_of(a).is_some() && scale_of(b).is_some())
}

fn wider(a: ColumnType, b: ColumnType) -> ColumnType {
    match (a, b) {
        (ColumnType::Bigint, _) | (_, ColumnType::Bigint) => ColumnType::Bigint,
        (ColumnType::Integer, _) | (_, ColumnType::Integer) => ColumnType::Integer,
        _ => ColumnType::Smallint,
    }
}

/// Returns whether `kind` is a text type of any length.
pub(super) fn is_text(kind: ColumnType) -> bool {
    matches!(kind, ColumnType::Text(_))
}

/// Checks that the first expression is comparable with all others.
pub(super) fn check_comparable(all: &[TypedSteps], operator: &str) -> Result<()> {
    let Some((first, others)) = all.split_first() else { return Ok(()) };
    match others.iter().find(|other| !can_compare(first.kind, other.kind)) {
        Some(other) => Err(no_operator(first.kind, operator, other.kind)),
        None => Ok(()),
    }
}

/// Replaces a null boolean with `otherwise`.
pub(super) fn or_else(condition: TypedSteps, otherwise: bool) -> Result<TypedSteps> {
    let otherwise = constant(ColumnType::Boolean, Value::Boolean(otherwise));
    step(vec![condition, otherwise], Step::Coalesce(2), ColumnType::Boolean)
}

/// Compiles `coalesce`. For numbers, the result type is the widest integer or the numeric with the
/// largest scale.
pub(super) fn coalesce(all: Vec<TypedSteps>) -> Result<TypedSteps> {
    let count = u8::try_from(all.len()).map_err(|_| too_long())?;
    let Some(first) = all.first().map(|first| first.kind) else { return Err(too_long()) };
    let numbers = all.iter().map(|expr| scale_of(expr.kind)).collect::<Option<Vec<u8>>>();
    let (all, kind) = match numbers {
        Some(_) if all.iter().all(|expr| expr.kind.is_integer()) => {
            let kind = all.iter().fold(first, |kind, expr| wider(kind, expr.kind));
            (all, kind)
        }
        Some(scales) => {
            let scale = scales.into_iter().max().unwrap_or(0);
            let kind = ColumnType::Numeric { precision: PRECISION_MAX, scale };
            let cast = |expr: TypedSteps| match expr.kind {
                ColumnType::Numeric { scale: of, .. } if of == scale => Ok(expr),
                _ => step(vec![expr], Step::Cast(kind), kind),
            };
            (all.into_iter().map(cast).collect::<Result<Vec<TypedSteps>>>()?, kind)
        }
        None => {
            let other = all
                .iter()
                .find(|expr| expr.kind != first && !(is_text(expr.kind) && is_text(first)));
            if let Some(other) = other {
                let (a, b) = (type_text(first), type_text(other.kind));
                let message = format!("COALESCE types {a} and {b} cannot be matched");
                return Err(SqlError::new(code::TYPE_MISMATCH, message));
            }
            (all, if is_text(first) { ColumnType::Text(None) } else { first })
        }
    };
    step(all, Step::Coalesce(count), kind)
}

/// Returns the result type of an arithmetic step under the ledger's rules.
pub(super) fn arithmetic(step: &Step, a: ColumnType, b: ColumnType) -> Option<ColumnType> {
    let (scale_a, scale_b) = (scale_of(a)?, scale_of(b)?);
    if a.is_integer() && b.is_integer() {
        return Some(wider(a, b));
    }
    let larger = scale_a.max(scale_b);
    let scale = match step {
        Step::Multiply => scale_a.checked_add(scale_b)?,
        Step::Divide => larger.max(QUOTIENT_SCALE_MIN),
        _ => larger,
    };
    let fits = scale <= PRECISION_MAX;
    fits.then_some(ColumnType::Numeric { precision: PRECISION_MAX, scale })
}
