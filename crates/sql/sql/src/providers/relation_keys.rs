//! Filter pushdown for user tables: converts predicates on the primary key into ranges of row keys.

use super::cells::value_of_scalar;
use super::keys::{Range, column_of, literal_of};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use kanjo_types::RelationId;
use kanjo_types::relation::{Column, Definition};
use kanjo_types::row::{Value, key_bounds, relation_bounds, row_key};

/// Maximum number of ranges per scan. Above it, a wider range is scanned instead.
const RANGES_MAX: usize = 1_024;

/// The constraints that filters put on one column.
#[derive(Debug, Default, Clone)]
struct ColumnBounds {
    /// The column equals one of these values.
    one_of: Option<Vec<Value>>,
    /// The inclusive lower bound.
    from: Option<Value>,
    /// The inclusive upper bound.
    to: Option<Value>,
}

/// Returns whether a filter narrows the key range. The ranges may be too wide, because the filter
/// is applied to every row again.
pub(crate) fn is_key_filter(filter: &Expr, definition: &Definition) -> bool {
    definition.primary.iter().any(|at| {
        let column = definition.columns.get(usize::from(*at));
        column.is_some_and(|column| column_bounds(filter, column).is_some())
    })
}

/// Returns key ranges that contain all rows matching the filters.
pub(crate) fn ranges(
    relation: RelationId,
    definition: &Definition,
    filters: &[Expr],
) -> Vec<Range> {
    let whole = || vec![relation_bounds(relation)];
    let mut prefixes: Vec<Vec<Value>> = vec![Vec::new()];
    for (position, at) in definition.primary.iter().enumerate() {
        let Some(column) = definition.columns.get(usize::from(*at)) else { return whole() };
        let all = filters.iter().filter_map(|filter| column_bounds(filter, column));
        let column_bounds =
            all.fold(ColumnBounds::default(), |merged, column_bounds| ColumnBounds {
                one_of: merged.one_of.or(column_bounds.one_of),
                from: merged.from.or(column_bounds.from),
                to: merged.to.or(column_bounds.to),
            });
        if let Some(values) = column_bounds.one_of {
            if prefixes.len().saturating_mul(values.len()) > RANGES_MAX {
                return bounded(relation, &prefixes, None, None).unwrap_or_else(whole);
            }
            prefixes = prefixes
                .iter()
                .flat_map(|prefix| {
                    values
                        .iter()
                        .map(move |value| [&prefix[..], std::slice::from_ref(value)].concat())
                })
                .collect();
            if position + 1 == definition.primary.len() {
                return exact(relation, &prefixes);
            }
            continue;
        }
        return bounded(relation, &prefixes, column_bounds.from, column_bounds.to)
            .unwrap_or_else(whole);
    }
    whole()
}

/// Returns single-key ranges for complete keys. Values that cannot form a key match no row.
fn exact(relation: RelationId, keys: &[Vec<Value>]) -> Vec<Range> {
    let found = keys.iter().filter_map(|key| row_key(relation, key.iter()));
    let mut ranges: Vec<Range> = found.map(|key| (key, key)).collect();
    ranges.sort_unstable();
    ranges.dedup();
    ranges
}

/// Returns the ranges for key prefixes, with bounds on the next column.
fn bounded(
    relation: RelationId,
    prefixes: &[Vec<Value>],
    from: Option<Value>,
    to: Option<Value>,
) -> Option<Vec<Range>> {
    let mut ranges = Vec::with_capacity(prefixes.len());
    for prefix in prefixes {
        let with = |value: &Option<Value>| {
            let more = value.iter().cloned();
            prefix.iter().cloned().chain(more).collect::<Vec<Value>>()
        };
        // A key that contains NULL equals no row.
        if let Some((from, to)) = key_bounds(relation, &with(&from), &with(&to))
            && from <= to
        {
            ranges.push((from, to));
        }
    }
    ranges.sort_unstable();
    let mut disjoint: Vec<Range> = Vec::with_capacity(ranges.len());
    for range in ranges {
        match disjoint.last_mut() {
            Some((_, end)) if range.0 <= *end => *end = (*end).max(range.1),
            _ => disjoint.push(range),
        }
    }
    Some(disjoint)
}

/// Extracts the constraints from a filter, if it involves only `column`.
fn column_bounds(filter: &Expr, column: &Column) -> Option<ColumnBounds> {
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            let (left, right) =
                (column_bounds(left, column)?.one_of?, column_bounds(right, column)?.one_of?);
            Some(ColumnBounds { one_of: Some([left, right].concat()), ..ColumnBounds::default() })
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            let (name, op, literal) = match (column_of(left), literal_of(right)) {
                (Some(name), Some(literal)) => (name, *op, literal),
                _ => (column_of(right)?, op.swap()?, literal_of(left)?),
            };
            if name.name != column.name {
                return None;
            }
            let value = value_of_scalar(literal, column.kind).ok()?;
            match op {
                Operator::Eq => {
                    Some(ColumnBounds { one_of: Some(vec![value]), ..ColumnBounds::default() })
                }
                Operator::Gt | Operator::GtEq => {
                    Some(ColumnBounds { from: Some(value), ..ColumnBounds::default() })
                }
                Operator::Lt | Operator::LtEq => {
                    Some(ColumnBounds { to: Some(value), ..ColumnBounds::default() })
                }
                _ => None,
            }
        }
        Expr::InList(list) if !list.negated => {
            if column_of(&list.expr)?.name != column.name {
                return None;
            }
            let literals = list.list.iter().map(|item| {
                literal_of(item).and_then(|literal| value_of_scalar(literal, column.kind).ok())
            });
            Some(ColumnBounds {
                one_of: Some(literals.collect::<Option<_>>()?),
                ..ColumnBounds::default()
            })
        }
        _ => None,
    }
}
