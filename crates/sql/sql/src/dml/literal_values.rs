//! Fast path for `VALUES` lists of literals, the most common form of INSERT, which bypasses
//! DataFusion's planner.
//!
//! Each literal must get the value and type that DataFusion would give it, because the target
//! column rounds, casts and validates by type. If a column's values would need coercion to a common
//! type, DataFusion is used instead.

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{Expr, Query, SetExpr, UnaryOperator, Value as Literal};
use std::mem::discriminant;

/// Maximum number of digits that DataFusion represents as a 128-bit decimal.
const DIGITS_MAX: usize = 38;

/// Returns the rows of a query that consists only of literals, or `None` for any other query.
pub(super) fn rows(query: &Query) -> Option<Vec<Vec<ScalarValue>>> {
    let Query { with: None, order_by: None, limit_clause: None, fetch: None, .. } = query else {
        return None;
    };
    let SetExpr::Values(values) = query.body.as_ref() else { return None };
    let row = |exprs: &[Expr]| exprs.iter().map(literal).collect::<Option<Vec<ScalarValue>>>();
    let rows = values.rows.iter().map(|exprs| row(&exprs.content));
    let rows = rows.collect::<Option<Vec<_>>>()?;
    let mut kinds = vec![ScalarValue::Null; rows.first()?.len()];
    for row in &rows {
        if row.len() != kinds.len() {
            return None;
        }
        for (kind, value) in kinds.iter_mut().zip(row).filter(|(_, value)| !value.is_null()) {
            if kind.is_null() {
                kind.clone_from(value);
            } else if !is_same_type(kind, value) {
                return None;
            }
        }
    }
    Some(rows)
}

/// Returns whether two values have the same type, so that no coercion is needed.
fn is_same_type(one: &ScalarValue, other: &ScalarValue) -> bool {
    match (one, other) {
        (ScalarValue::Decimal128(_, _, one), ScalarValue::Decimal128(_, _, other)) => one == other,
        _ => discriminant(one) == discriminant(other),
    }
}

fn literal(expr: &Expr) -> Option<ScalarValue> {
    match expr {
        Expr::Value(value) => match &value.value {
            Literal::Null => Some(ScalarValue::Null),
            Literal::Boolean(value) => Some(ScalarValue::Boolean(Some(*value))),
            Literal::SingleQuotedString(text) => Some(ScalarValue::Utf8(Some(text.clone()))),
            Literal::Number(text, false) => number(text, false),
            _ => None,
        },
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match expr.as_ref() {
            Expr::Value(value) => match &value.value {
                Literal::Number(text, false) => number(text, true),
                _ => None,
            },
            _ => None,
        },
        _ => None,
    }
}

/// Parses a 64-bit integer or a decimal.
fn number(text: &str, is_negative: bool) -> Option<ScalarValue> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = format!("{whole}{fraction}");
    if digits.len() > DIGITS_MAX || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits: i128 = digits.parse().ok()?;
    let digits = if is_negative { -digits } else { digits };
    if text.contains('.') {
        let places = i8::try_from(fraction.len()).ok()?;
        return Some(ScalarValue::Decimal128(Some(digits), 38, places));
    }
    Some(ScalarValue::Int64(Some(i64::try_from(digits).ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::sql::sqlparser::ast::Statement;

    fn read(values: &str) -> Option<Vec<Vec<ScalarValue>>> {
        match crate::dml::statement(values).unwrap() {
            Statement::Query(query) => rows(&query),
            other => panic!("{other}"),
        }
    }

    #[test]
    fn literals_are_parsed_without_the_planner() {
        let text = |text: &str| ScalarValue::Utf8(Some(text.to_owned()));
        let decimal = |digits, places| ScalarValue::Decimal128(Some(digits), 38, places);
        let read = read("VALUES (1, 'a''b', NULL, -2.50, true), (-3, 'c', 'd', 0.01, NULL)");
        let expected = [
            vec![
                ScalarValue::Int64(Some(1)),
                text("a'b"),
                ScalarValue::Null,
                decimal(-250, 2),
                ScalarValue::Boolean(Some(true)),
            ],
            vec![
                ScalarValue::Int64(Some(-3)),
                text("c"),
                text("d"),
                decimal(1, 2),
                ScalarValue::Null,
            ],
        ];
        assert_eq!(read.unwrap(), expected);
    }

    #[test]
    fn other_queries_fall_back_to_datafusion() {
        for values in [
            "VALUES (1 + 1)",
            "VALUES (now())",
            "VALUES (CAST('1' AS int))",
            "VALUES (1), (2.5)",
            "VALUES (1.5), (2.25)",
            "VALUES (1), ('a')",
            "VALUES (1), (2, 3)",
            "VALUES (9223372036854775808)",
            "VALUES (1e3)",
            "VALUES (1), (2) ORDER BY 1",
            "VALUES (1), (2) LIMIT 1",
            "SELECT 1",
        ] {
            assert_eq!(read(values), None, "{values}");
        }
    }
}
