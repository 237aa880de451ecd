//! Chooses how a table is read. An index only narrows the scan: all predicates are applied again.

use super::log::is_inverted;
use super::operator::{IndexAccess, KeySource, Scan};
use super::predicate::{Predicate, column_of, comparison_of, filter};
use super::{ColumnSet, OrderKey, Planned, Planner, Request};
use crate::bound::{ColumnId, Expr, ExprKind, JoinKind, Node, SetOperator};
use crate::catalog::{Index, Table, TableSchema};
use kanjo_sql_types::Type;
use kanjo_sql_types::builtins::{Comparison, comparison};
use kanjo_sql_types::cast::{self, Context};
use std::ops::Bound;
use std::sync::Arc;

/// A possible use of an index.
pub(super) struct Access {
    pub path: IndexAccess,
    /// Whether each value of the prefix finds at most one row.
    pub is_unique: bool,
    /// Whether the prefix, or else a bound, depends on other relations.
    pub has_correlated_prefix: bool,
    pub has_correlated_bound: bool,
    /// Whether it finds the rows of a log by keys that depend on no other relation.
    pub has_constant_keys: bool,
    /// How much it narrows the scan: 2 for each equality, 1 for each bound.
    pub score: usize,
    /// Whether `IS NULL` or the predicate of a partial index narrows the scan. Those often hold for
    /// most rows, so they decide only between uses that are otherwise equal.
    pub narrows_somewhat: bool,
}

/// The conditions on a scan, from which those on single columns are extracted.
pub(super) struct Conditions<'a> {
    pub planner: &'a Planner<'a>,
    pub predicates: &'a [&'a Predicate],
    /// The scan's columns.
    pub own: ColumnSet,
    /// Whether an index can serve `IS NULL`.
    pub finds_nulls: bool,
}

/// Recognises a comparison of a date or time column with a value of another such type, and returns
/// an inclusive comparison with the value in the column's type, to which it is rounded down.
fn across_types(expr: &Expr, column: ColumnId) -> Option<(Comparison, bool, Expr)> {
    let ExprKind::Call { function, args, .. } = &expr.kind else { return None };
    let [left, right] = args.as_slice() else { return None };
    let is_left = column_of(left) == Some(column);
    let (key, value) = if is_left { (left, right) } else { (right, left) };
    let is_monotonic = matches!(
        (key.ty, value.ty),
        (Type::DATE, Type::TIMESTAMP | Type::TIMESTAMPTZ)
            | (Type::TIMESTAMP | Type::TIMESTAMPTZ, Type::DATE)
            | (Type::TIMESTAMPTZ, Type::TIMESTAMP)
    );
    let comparison = match function.name {
        _ if !is_monotonic || column_of(key) != Some(column) => return None,
        "=" => Comparison::Equal,
        "<" | "<=" => Comparison::LessEqual,
        ">" | ">=" => Comparison::GreaterEqual,
        _ => return None,
    };
    let (operand, cast) = (Box::new(value.clone()), cast::find(value.ty, key.ty));
    Some((
        comparison,
        is_left,
        Expr::new(ExprKind::Cast { operand, cast, context: Context::Explicit }, key.ty),
    ))
}

impl Conditions<'_> {
    pub(super) fn is_value(&self, expr: &Expr) -> bool {
        self.planner.usage(expr).free.is_disjoint(&self.own)
    }

    /// Recognises a comparison of a column with a value, and returns it with whether the column is
    /// on the left.
    fn comparison(&self, expr: &Expr, column: ColumnId) -> Option<(Comparison, bool, Expr)> {
        let found = match comparison_of(expr) {
            Some((comparison, key, value)) if column_of(key) == Some(column) => {
                (comparison, true, value.clone())
            }
            Some((comparison, value, key)) if column_of(key) == Some(column) => {
                (comparison, false, value.clone())
            }
            _ => across_types(expr, column)?,
        };
        self.is_value(&found.2).then_some(found)
    }

    /// Returns the values to one of which a condition restricts a column.
    pub(super) fn values(&self, expr: &Expr, column: ColumnId) -> Option<Vec<KeySource>> {
        let source = match &expr.kind {
            ExprKind::And(operands) => {
                return operands.iter().find_map(|operand| self.values(operand, column));
            }
            ExprKind::Or(operands) => {
                let arms: Option<Vec<_>> =
                    operands.iter().map(|operand| self.values(operand, column)).collect();
                return Some(arms?.into_iter().flatten().collect());
            }
            ExprKind::Quantified { operator, left, array, is_all: false }
                if column_of(left) == Some(column) =>
            {
                let is_list =
                    comparison(operator) == Some(Comparison::Equal) && self.is_value(array);
                is_list.then(|| KeySource::Elements((**array).clone()))?
            }
            ExprKind::IsNull { operand, is_negated: false } => (self.finds_nulls
                && column_of(operand) == Some(column))
            .then_some(KeySource::Null)?,
            ExprKind::Subplan { index, args } => {
                let is_key = matches!(args.as_slice(), [key] if column_of(key) == Some(column));
                let free = &self.planner.subplans.get(*index)?.cache.free;
                (is_key && !free.iter().any(|id| self.own.contains(id)))
                    .then_some(KeySource::Members(*index))?
            }
            _ => match self.comparison(expr, column)? {
                (Comparison::Equal, _, value) => KeySource::Value(value),
                _ => return None,
            },
        };
        Some(vec![source])
    }

    /// Returns the predicates that read a column.
    fn on(&self, column: ColumnId) -> impl Iterator<Item = &Predicate> {
        self.predicates.iter().copied().filter(move |predicate| predicate.columns.contains(&column))
    }

    pub(super) fn access(&self, position: usize, index: &Index, columns: &[ColumnId]) -> Access {
        let mut path = IndexAccess::new(position, Vec::new());
        let (mut has_correlated_prefix, mut has_correlated_bound, mut score) = (false, false, 0);
        let is_correlated = |predicate: &Predicate| !predicate.columns.is_subset(&self.own);
        for &column in index.columns.iter().filter_map(|at| columns.get(*at)) {
            let choices = self
                .on(column)
                .filter_map(|it| Some((self.values(&it.expr, column)?, is_correlated(it))));
            if let Some((values, is_correlated)) =
                choices.min_by_key(|(values, _)| !is_single(values))
            {
                score += if matches!(values[..], [KeySource::Null]) { 0 } else { 2 };
                path.prefix.push(values);
                has_correlated_prefix |= is_correlated;
                continue;
            }
            for predicate in self.on(column) {
                let Some((comparison, is_left, value)) = self.comparison(&predicate.expr, column)
                else {
                    continue;
                };
                let (is_less, bound) = match comparison {
                    Comparison::Less => (true, Bound::Excluded(value)),
                    Comparison::LessEqual => (true, Bound::Included(value)),
                    Comparison::Greater => (false, Bound::Excluded(value)),
                    Comparison::GreaterEqual => (false, Bound::Included(value)),
                    Comparison::Equal | Comparison::NotEqual => continue,
                };
                let end = if is_less == is_left { &mut path.upper } else { &mut path.lower };
                if matches!(end, Bound::Unbounded) {
                    *end = bound;
                    has_correlated_bound |= is_correlated(predicate);
                    score += 1;
                }
            }
            break;
        }
        let is_complete = path.prefix.len() == index.columns.len();
        let score = if is_complete || index.has_ranges { score } else { 0 };
        let seeks_null = path.prefix.iter().any(|values| has_null(values));
        Access {
            path,
            is_unique: is_complete && index.is_unique && !seeks_null,
            narrows_somewhat: seeks_null && index.has_ranges,
            has_correlated_prefix,
            has_correlated_bound,
            has_constant_keys: false,
            score,
        }
    }
}

fn is_single(values: &[KeySource]) -> bool {
    matches!(values, [KeySource::Value(_) | KeySource::Null])
}

fn has_null(values: &[KeySource]) -> bool {
    values.iter().any(|value| matches!(value, KeySource::Null))
}

impl Access {
    /// Returns whether it finds at most one row.
    pub(super) fn is_single_row(&self) -> bool {
        self.is_unique && self.path.prefix.iter().all(|values| is_single(values))
    }

    /// Returns whether the index must be reversed to yield `order`, or `None` if it cannot.
    fn direction(
        &self,
        schema: &TableSchema,
        index: &Index,
        columns: &[ColumnId],
        order: &[OrderKey],
    ) -> Option<bool> {
        let mut wanted = order.to_vec();
        // A unique order decides further keys only if they are columns of the same row.
        let mut is_total = index.is_unique && order.iter().all(|key| columns.contains(&key.column));
        let mut direction = None;
        for (position, at) in index.columns.iter().enumerate() {
            let (column, not_null) =
                (*columns.get(*at)?, schema.columns.get(*at).is_some_and(|it| it.not_null));
            let values = self.path.prefix.get(position);
            is_total &= not_null || values.is_some_and(|values| !has_null(values));
            if !values.is_some_and(|values| is_single(values)) {
                let Some(key) = wanted.first() else { break };
                let has_nulls_right = not_null || key.nulls_first == key.is_descending;
                if key.column != column
                    || !has_nulls_right
                    || *direction.get_or_insert(key.is_descending) != key.is_descending
                {
                    return None;
                }
            }
            wanted.retain(|key| key.column != column);
        }
        (wanted.is_empty() || is_total).then_some(direction.unwrap_or(false))
    }
}

impl Planner<'_> {
    /// Returns the best use of an index for a scan, if the node is one and an index helps.
    pub(super) fn access(
        &self,
        node: &Node,
        predicates: &[&Predicate],
        order: &[OrderKey],
        is_limited: bool,
    ) -> Option<Access> {
        let Node::Scan { table, columns } = node else { return None };
        let schema = table.schema();
        let (own, finds_nulls) = (columns.iter().copied().collect(), schema.finds_nulls);
        let conditions = Conditions { planner: self, predicates, own, finds_nulls };
        if !schema.log_order.is_empty() {
            return conditions.log_access(schema, columns, order);
        }
        let usable = |mut access: Access, index: &Index, columns: &[ColumnId]| {
            if index.is_ordered
                && !order.is_empty()
                && let Some(is_reversed) = access.direction(schema, index, columns, order)
            {
                (access.path.is_ordered, access.path.is_reversed) = (true, is_reversed);
            }
            // Reading a whole table through a secondary index is slower than sorting it.
            let is_sorting = access.path.is_ordered && (is_limited || index.is_primary);
            (access.score > 0 || access.narrows_somewhat || is_sorting).then_some(access)
        };
        let candidates = schema.indexes.iter().enumerate().filter_map(|(position, index)| {
            if !index.columns.is_empty() {
                return usable(conditions.access(position, index, columns), index, columns);
            }
            let computed = table.computed_index(position, self.env)?;
            let (access, index, columns) =
                conditions.computed_access(position, index, computed, columns)?;
            usable(access, &index, &columns)
        });
        // Of equal candidates the last is the maximum, and earlier indexes are preferred.
        candidates.rev().max_by_key(|it| {
            (
                it.is_single_row(),
                it.is_unique,
                it.score,
                it.path.is_ordered,
                it.has_correlated_prefix,
                it.narrows_somewhat,
            )
        })
    }

    /// Plans a scan with its filter.
    pub(super) fn scan(
        &mut self,
        table: Arc<dyn Table>,
        columns: Vec<ColumnId>,
        access: Option<Access>,
        request: Request,
    ) -> Planned {
        self.need(&request.predicates);
        let is_read = columns.iter().map(|column| self.needed.contains(column)).collect();
        let is_ordered = access.as_ref().is_some_and(|access| access.path.is_ordered);
        let scan = Scan { table, columns, is_read, index: access.map(|access| access.path) };
        Planned { operator: filter(scan.into(), request.predicates), is_ordered }
    }
}

/// Returns whether an equality on a column of a tree would reach an index of each table below it.
/// The inverted indexes of logs count only if `with_inverted` is set.
pub(super) fn is_indexed(node: &Node, column: ColumnId, with_inverted: bool) -> bool {
    let is_indexed = |node: &Node, column| is_indexed(node, column, with_inverted);
    let through = |definitions: &[(ColumnId, Expr)], input: &Node| {
        let mut source = Some(column);
        for (id, expr) in definitions.iter().rev() {
            if source == Some(*id) {
                source = column_of(expr);
            }
        }
        source.is_some_and(|source| is_indexed(input, source))
    };
    match node {
        Node::Scan { table, columns } => table.schema().indexes.iter().any(|index| {
            let first = index.columns.first().and_then(|at| columns.get(*at));
            first == Some(&column)
                && (index.has_ranges || index.columns.len() == 1)
                && (with_inverted || !is_inverted(table.schema(), index))
        }),
        Node::Filter { input, .. } | Node::Barrier(input) | Node::Sort { input, .. } => {
            is_indexed(input, column)
        }
        Node::Project { input, columns } => through(columns, input),
        Node::Join { kind, left, right, .. } => {
            *kind != JoinKind::Full && (is_indexed(left, column) || is_indexed(right, column))
        }
        Node::Aggregate(aggregate) => {
            aggregate.sets.len() == 1 && through(&aggregate.keys, &aggregate.input)
        }
        Node::SetOperation { operator: SetOperator::Union, inputs, columns, .. } => {
            let at = columns.iter().position(|id| *id == column);
            inputs.iter().all(|input| {
                at.and_then(|at| input.columns.get(at))
                    .is_some_and(|id| is_indexed(&input.root, *id))
            })
        }
        _ => false,
    }
}
