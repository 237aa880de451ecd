//! Plans the reading of [logs](TableSchema::log_order): conditions on several indexes at once,
//! their order, and joins.
//!
//! A look-up in a log reads whole blocks, so many look-ups cost more than a scan. An inner join
//! therefore collects its keys and searches for all of them at once. Any other repeated look-up is
//! [adaptive](super::operator::AdaptiveLookup).

use super::access::{Access, Conditions};
use super::operator::{IndexAccess, KeySource, Operator, SubplanKind};
use super::predicate::{Predicate, column_of, substitute};
use super::{ColumnSet, OrderKey, Planner};
use crate::bound::{ColumnId, Expr, ExprKind, Node};
use crate::catalog::{Index, TableSchema};
use kanjo_sql_types::Type;
use kanjo_sql_types::builtins::{Comparison, comparison};

/// Maximum size of a value that is copied into each comparison that shares it.
const SHARED_SIZE_MAX: usize = 16;

/// Returns whether an index is an inverted index of a log.
pub(super) fn is_inverted(schema: &TableSchema, index: &Index) -> bool {
    !schema.log_order.is_empty() && index.is_ordered && !index.has_ranges
}

/// Returns the indexes of a log, each with its position and its column in a scan.
fn indexes<'s>(
    schema: &'s TableSchema,
    columns: &'s [ColumnId],
) -> impl Iterator<Item = (usize, &'s Index, ColumnId)> {
    let all = schema.indexes.iter().enumerate();
    all.filter_map(move |(at, index)| Some((at, index, *columns.get(*index.columns.first()?)?)))
}

/// Returns the number of first keys of an order that a scan of a log can yield.
fn served_keys(schema: &TableSchema, columns: &[ColumnId], order: &[OrderKey]) -> usize {
    let mut stored = schema.log_order.iter().filter_map(|at| columns.get(*at)).peekable();
    let is_served = |key: &&OrderKey| {
        let never_decreases =
            || indexes(schema, columns).any(|(_, index, id)| index.has_ranges && id == key.column);
        order.first().is_some_and(|first| first.is_descending == key.is_descending)
            && (stored.next_if_eq(&&key.column).is_some() || never_decreases())
    };
    order.iter().take_while(is_served).count()
}

/// Returns the number of first keys of an order that a log in a tree can yield.
pub(super) fn presorted_keys(node: &Node, order: &[OrderKey]) -> usize {
    match node {
        Node::Scan { table, columns } if !table.schema().log_order.is_empty() => {
            served_keys(table.schema(), columns, order)
        }
        Node::Project { input, columns } => {
            let source = |key: &OrderKey| {
                let definition = columns.iter().find(|(id, _)| *id == key.column);
                let column = definition.and_then(|(_, expr)| column_of(expr)).unwrap_or(key.column);
                OrderKey { column, ..*key }
            };
            presorted_keys(input, &order.iter().map(source).collect::<Vec<_>>())
        }
        Node::Filter { input, .. } | Node::Barrier(input) => presorted_keys(input, order),
        Node::Join { left, right, .. } => {
            presorted_keys(left, order).max(presorted_keys(right, order))
        }
        _ => 0,
    }
}

impl Conditions<'_> {
    /// Returns what follows from an expression for the indexes that need a whole key: conditions,
    /// each of which lists its alternatives.
    fn keys(
        &self,
        expr: &Expr,
        schema: &TableSchema,
        columns: &[ColumnId],
    ) -> Vec<Vec<IndexAccess>> {
        let exact = || indexes(schema, columns).filter(|(_, index, _)| !index.has_ranges);
        let on_one_column: Vec<_> = exact()
            .filter_map(|(at, _, id)| {
                Some(vec![IndexAccess::new(at, vec![self.values(expr, id)?])])
            })
            .collect();
        let can_combine = |arm: &Vec<IndexAccess>| {
            let mut used = arm.iter().map(|access| schema.indexes.get(access.index));
            used.all(|index| index.is_some_and(|index| is_inverted(schema, index)))
        };
        let arms: Option<Vec<Vec<IndexAccess>>> = match &expr.kind {
            ExprKind::And(operands) => {
                return operands.iter().flat_map(|it| self.keys(it, schema, columns)).collect();
            }
            // `value IN (a, b)` evaluates its left side once.
            ExprKind::Let { id, value, body }
                if self.planner.usage(value).size <= SHARED_SIZE_MAX =>
            {
                let mut body = (**body).clone();
                substitute(&mut body, &[(*id, (**value).clone())].into());
                let is_replaced = !self.planner.usage(&body).free.contains(id);
                return if is_replaced { self.keys(&body, schema, columns) } else { Vec::new() };
            }
            _ if !on_one_column.is_empty() => return on_one_column,
            ExprKind::Or(operands) => operands
                .iter()
                .map(|arm| self.keys(arm, schema, columns).into_iter().find(can_combine))
                .collect(),
            ExprKind::Quantified { operator, left, array, is_all: false }
                if comparison(operator) == Some(Comparison::Equal) && self.is_value(left) =>
            {
                let ExprKind::Array(elements) = &array.kind else { return Vec::new() };
                let arm = |element: &Expr| {
                    let (at, ..) = exact().find(|(.., id)| Some(*id) == column_of(element))?;
                    let value = KeySource::Value((**left).clone());
                    Some(vec![IndexAccess::new(at, vec![vec![value]])]).filter(can_combine)
                };
                elements.iter().map(arm).collect()
            }
            _ => None,
        };
        arms.into_iter().map(|arms| arms.into_iter().flatten().collect()).collect()
    }

    /// Returns the use of all indexes of a log that narrow a scan, or that give it its order.
    pub(super) fn log_access(
        &self,
        schema: &TableSchema,
        columns: &[ColumnId],
        order: &[OrderKey],
    ) -> Option<Access> {
        let ranged = indexes(schema, columns).filter(|(_, index, _)| index.has_ranges);
        let mut ranged = ranged.map(|(at, index, _)| self.access(at, index, columns));
        let mut access = ranged.next()?;
        for other in ranged.filter(|other| other.score > 0) {
            access.has_correlated_prefix |= other.has_correlated_prefix;
            access.has_correlated_bound |= other.has_correlated_bound;
            access.path.conditions.push(vec![other.path]);
        }
        for predicate in self.predicates {
            let keys = self.keys(&predicate.expr, schema, columns);
            match predicate.columns.is_subset(&self.own) {
                true => access.has_constant_keys |= !keys.is_empty(),
                false => access.has_correlated_prefix |= !keys.is_empty(),
            }
            access.path.conditions.extend(keys);
        }
        let path = &mut access.path;
        if let Some(first) = order.first()
            && served_keys(schema, columns, order) == order.len()
        {
            (path.is_ordered, path.is_reversed) = (true, first.is_descending);
        }
        (path.is_ordered || path.is_bounded() || !path.conditions.is_empty()).then_some(access)
    }
}

impl Planner<'_> {
    /// Returns a semi-join reduction for a log that is joined to `left` by a column with an
    /// inverted index: the predicate that this column has one of the values in `left`. Evaluating
    /// it runs
    /// `left`, which depends on the `outer` columns.
    pub(super) fn reduction(
        &mut self,
        log: &Node,
        conditions: &[Predicate],
        left: &Operator,
        outer: &ColumnSet,
    ) -> Option<Predicate> {
        let Node::Scan { table, columns } = log else { return None };
        let (schema, own): (_, ColumnSet) = (table.schema(), columns.iter().copied().collect());
        let mut keys = conditions.iter().filter_map(|it| self.hash_key(&it.expr, &own));
        let (key, probe) = keys.find(|(key, probe)| {
            let mut indexes = indexes(schema, columns);
            indexes.any(|(_, index, id)| is_inverted(schema, index) && Some(id) == column_of(key))
                && !self.usage(probe).free.is_subset(outer)
        })?;
        let rows = SubplanKind::InRows(left.clone(), vec![probe.clone()]);
        let is_member = self.add_subplan(rows, vec![key.clone()], outer, false);
        Some(self.predicate(Expr::new(is_member, Type::BOOL)))
    }
}
