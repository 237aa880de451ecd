//! Casts with PostgreSQL's semantics.
//!
//! - Casting to an integer rounds rather than truncates.
//! - String literals are parsed into timestamps, dates, arrays and so on by PostgreSQL's rules.
//! - An unconstrained `numeric` preserves the scale of its input.
//! - Decimal division yields 16 decimal places.

use super::arrays;
use super::functions::named;
use super::types::{Functions, JSONB, NUMERIC, UUID, call, has_wire_type};
use crate::ddl::parse_value;
use crate::error::SqlError;
use crate::protocol::encode;
use crate::protocol::params;
use datafusion::arrow::datatypes::{DataType, FieldRef, TimeUnit};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions::math;
use datafusion::logical_expr::expr::Cast;
use datafusion::logical_expr::{Expr, ExprSchemable as _};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use kanjo_types::relation::ColumnType;
use kanjo_types::row::Value;
use pgwire::api::Type;

/// Rewrites a cast where DataFusion's behaviour differs from PostgreSQL's.
pub(super) fn cast(
    functions: &Functions,
    expr: Expr,
    field: FieldRef,
    schema: &DFSchema,
) -> Result<Transformed<Expr>> {
    if let Expr::Literal(ScalarValue::Utf8(Some(text)), _) = &expr
        && let Some(value) = parse_literal(text, &field)?
    {
        return Ok(Transformed::yes(Expr::Literal(value, None)));
    }
    let of = expr.get_type(schema).unwrap_or(DataType::Null);
    let same = |expr, field| Expr::Cast(Cast { expr: Box::new(expr), field });
    if of.is_null() {
        return Ok(Transformed::no(same(expr, field)));
    }
    if has_wire_type(&field, UUID) {
        return Ok(Transformed::yes(call(functions, named::UUID, vec![expr])?));
    }
    if has_wire_type(&field, JSONB) {
        return Ok(Transformed::yes(call(functions, named::JSONB, vec![expr])?));
    }
    if has_wire_type(&field, NUMERIC) {
        return Ok(match of {
            _ if is_decimal(&of) => Transformed::yes(expr),
            _ if of.is_integer() => {
                let whole = DataType::Decimal128(20, 0);
                Transformed::yes(Expr::Cast(Cast::new(Box::new(expr), whole)))
            }
            _ => Transformed::no(same(expr, field)),
        });
    }
    if field.data_type().is_integer() && (scale(&of) > 0 || of.is_floating()) && !is_round(&expr) {
        return Ok(Transformed::yes(same(math::round().call(vec![expr]), field)));
    }
    Ok(Transformed::no(same(expr, field)))
}

fn is_round(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(function) if function.func.name() == "round")
}

fn is_decimal(of: &DataType) -> bool {
    matches!(of, DataType::Decimal128(..) | DataType::Decimal256(..))
}

/// Returns the scale of a decimal type, or 0 for other types.
fn scale(of: &DataType) -> i8 {
    match of {
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => *scale,
        _ => 0,
    }
}

/// Parses a string literal as a value of the field's type. Returns `None` if DataFusion already
/// parses it as PostgreSQL does.
fn parse_literal(text: &str, field: &FieldRef) -> Result<Option<ScalarValue>, SqlError> {
    let of = field.data_type();
    let kind = match of {
        DataType::List(element) => {
            let values = arrays::value(&encode::field_type(element), text.as_bytes(), false)?;
            return Ok(Some(values.cast_to(of)?));
        }
        _ if has_wire_type(field, NUMERIC) => {
            return params::value(&Type::NUMERIC, Some(text.as_bytes()), false).map(Some);
        }
        DataType::Timestamp(..) => ColumnType::Timestamptz,
        DataType::Date32 => ColumnType::Date,
        DataType::Binary => ColumnType::Bytea,
        DataType::Boolean => ColumnType::Boolean,
        _ => return Ok(None),
    };
    let value = match (parse_value(kind, text)?, of) {
        (Value::Timestamp(time), DataType::Timestamp(_, zone)) => {
            ScalarValue::TimestampMicrosecond(Some(time), zone.clone()).cast_to(of)?
        }
        (Value::Date(days), _) => ScalarValue::Date32(Some(days)),
        (Value::Bytes(bytes), _) => ScalarValue::Binary(Some(bytes)),
        (Value::Boolean(value), _) => ScalarValue::Boolean(Some(value)),
        _ => return Ok(None),
    };
    Ok(Some(value))
}

/// The scale that a dividend needs for the quotient to have 16 decimal places.
const DIVIDEND_SCALE: i8 = 12;

/// Casts the left operand so that the operator gives the same result as in PostgreSQL.
pub(super) fn coerce_left_operand(
    op: &BinaryOperator,
    left: Expr,
    right: &Expr,
    schema: &DFSchema,
) -> Expr {
    let (Ok(left_type), Ok(right_type)) = (left.get_type(schema), right.get_type(schema)) else {
        return left;
    };
    let to = match op {
        // A date plus an interval is a timestamp.
        BinaryOperator::Plus | BinaryOperator::Minus
            if left_type == DataType::Date32 && matches!(right_type, DataType::Interval(_)) =>
        {
            DataType::Timestamp(TimeUnit::Microsecond, None)
        }
        BinaryOperator::Divide
            if is_decimal(&left_type) && (is_decimal(&right_type) || right_type.is_integer())
                || left_type.is_integer() && is_decimal(&right_type) =>
        {
            let (digits, scale) = match left_type {
                DataType::Decimal128(digits, scale) | DataType::Decimal256(digits, scale) => {
                    (digits, scale)
                }
                _ => (20, 0),
            };
            if scale >= DIVIDEND_SCALE {
                return left;
            }
            let more = DIVIDEND_SCALE.saturating_sub(scale).unsigned_abs();
            match digits.saturating_add(more) {
                // Prefer 128 bits: with the wider type, every product would gain as many places
                // again.
                digits @ ..=38 => DataType::Decimal128(digits, DIVIDEND_SCALE),
                digits => DataType::Decimal256(digits.min(76), DIVIDEND_SCALE),
            }
        }
        _ => return left,
    };
    Expr::Cast(Cast::new(Box::new(left), to))
}
