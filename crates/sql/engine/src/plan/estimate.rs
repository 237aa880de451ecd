//! Rough estimates of row counts. The only statistic is the size of each table.

#![allow(clippy::float_arithmetic, reason = "estimates do not affect results")]

use super::Planner;
use super::expression::constant;
use super::predicate::{conjuncts, is_equality};
use crate::bound::{Expr, Node};
use kanjo_sql_types::Datum;
use std::sync::Arc;

/// Smaller tables count as this large, because they may grow while a plan is cached.
const TABLE_ROWS_MIN: u64 = 100;
/// The assumed size of the result of a function or of a recursion.
const UNKNOWN_ROWS: f64 = 50.0;

/// Returns the share of rows that satisfy a condition.
pub(super) fn selectivity(condition: &Expr) -> f64 {
    if is_equality(condition) { 0.02 } else { 0.3 }
}

impl Planner<'_> {
    /// Estimates the number of rows of a tree, and notes the table sizes on which that rests.
    pub(super) fn estimate(&mut self, node: &Node) -> f64 {
        let inputs: Vec<f64> =
            node.parts().0.into_iter().map(|input| self.estimate(input)).collect();
        let last = inputs.last().copied().unwrap_or(UNKNOWN_ROWS);
        let rows = match node {
            Node::Scan { table, .. } => {
                let rows = table.estimate_rows(self.env).max(TABLE_ROWS_MIN);
                self.estimates.insert(table.schema().oid, (Arc::clone(table), rows));
                rows as f64
            }
            Node::Values { rows, .. } => rows.len() as f64,
            Node::CteScan { cte, .. } => self.cte_rows.get(cte).copied().unwrap_or(UNKNOWN_ROWS),
            Node::Filter { condition, .. } => {
                last * conjuncts(condition).into_iter().map(selectivity).product::<f64>()
            }
            Node::Join { .. } => inputs.into_iter().fold(1.0, f64::max),
            Node::SetOperation { .. } => inputs.into_iter().sum(),
            Node::Aggregate(aggregate) if aggregate.keys.is_empty() => 1.0,
            Node::Limit { count: Some(count), .. } => {
                let count = count.operands().first().copied().unwrap_or(count);
                match constant(count) {
                    Some(Datum::Int(count)) => last.min(*count as f64),
                    _ => last.min(UNKNOWN_ROWS),
                }
            }
            Node::Aggregate(_) | Node::Distinct { .. } => last / 10.0,
            _ => last,
        };
        rows.max(1.0)
    }
}
