//! Decides whether proven rows determine a query's result.
//!
//! The server may read rows in another order than the client, so nothing may depend on that order.
//! The columns `height` and `position` of a built-in table are not part of its proven records: they
//! may be displayed, but not used.

use crate::providers::names::LEDGER_SCHEMA;
use kanjo_sql_engine::bound::{
    AggregateCall, ColumnId, Expr, ExprKind, Node, Statement, SubqueryKind,
};
use kanjo_sql_types::Type;
use kanjo_sql_types::function::Volatility;
use std::collections::BTreeSet;

/// The columns that give a version's location.
const UNPROVEN: [&str; 2] = ["height", "position"];
/// The aggregates whose results do not depend on the order of rows, unless they are floats.
const ORDER_INDEPENDENT: [&str; 8] =
    ["count", "sum", "min", "max", "avg", "bool_and", "bool_or", "every"];

/// Removes the `LIMIT` and `OFFSET` of the outermost query, and returns whether it had any.
pub(super) fn remove_limit(node: &mut Node) -> bool {
    match node {
        Node::With { body, .. } => remove_limit(body),
        Node::Limit { input, offset, count, .. } => {
            // Others could read unproven columns, which would then escape the check.
            let mut is_constant = true;
            offset.iter().chain(&*count).for_each(|it| {
                it.walk(&mut |it| is_constant &= !matches!(it.kind, ExprKind::Subquery(_)))
            });
            if is_constant {
                *node = std::mem::replace(input, Node::unit());
            }
            is_constant
        }
        _ => false,
    }
}

/// Returns the positions of the result columns that are not proven, or the reason why the result
/// cannot be proven at all.
pub(super) fn check(statement: &Statement) -> Result<Vec<usize>, String> {
    if let Some(function) =
        statement.dependencies.functions.iter().find(|it| it.volatility == Volatility::Volatile)
    {
        return Err(format!("{} does not depend on rows alone", function.name));
    }
    let mut checker = Checker::default();
    checker.node(&statement.query.root)?;
    let columns = statement.query.columns.iter().enumerate();
    Ok(columns.filter(|(_, id)| checker.unproven.contains(id)).map(|(at, _)| at).collect())
}

#[derive(Default)]
struct Checker {
    /// The columns that give a version's location.
    unproven: BTreeSet<ColumnId>,
}

fn order_dependence(call: &AggregateCall) -> Option<String> {
    match call.function.name {
        _ if matches!(call.result, Type::FLOAT4 | Type::FLOAT8) => {
            Some("a floating-point aggregate".to_owned())
        }
        name => (!ORDER_INDEPENDENT.contains(&name))
            .then(|| format!("{name} depends on the order of rows")),
    }
}

impl Checker {
    fn node(&mut self, node: &Node) -> Result<(), String> {
        let (inputs, mut exprs) = node.parts();
        inputs.into_iter().try_for_each(|input| self.node(input))?;
        match node {
            Node::Scan { table, columns } if table.schema().schema == LEDGER_SCHEMA => {
                let columns = columns.iter().zip(&table.schema().columns);
                self.unproven.extend(
                    columns
                        .filter(|(_, column)| UNPROVEN.contains(&column.name.as_str()))
                        .map(|(id, _)| id),
                );
            }
            Node::Project { columns, .. } => {
                exprs.clear();
                for (id, expr) in columns {
                    match expr.kind {
                        ExprKind::Column(source) if self.unproven.contains(&source) => {
                            self.unproven.extend([id])
                        }
                        _ => exprs.push(expr),
                    }
                }
            }
            Node::Lock { .. } => return Err("it locks rows".to_owned()),
            Node::Limit { .. } => return Err("LIMIT in a sub-query".to_owned()),
            Node::Window(_) => {
                return Err("window functions depend on the order of rows".to_owned());
            }
            Node::Distinct { input, .. } if matches!(**input, Node::Sort { .. }) => {
                return Err("DISTINCT ON depends on the order of rows".to_owned());
            }
            Node::Aggregate(aggregate) => aggregate
                .calls
                .iter()
                .find_map(|(_, call)| order_dependence(call))
                .map_or(Ok(()), Err)?,
            Node::SetOperation { inputs, .. } => {
                inputs.iter().try_for_each(|input| self.uses(&input.columns))?
            }
            Node::With { ctes, .. } => {
                ctes.iter().try_for_each(|cte| self.uses(&cte.query.columns))?
            }
            Node::Recursive { initial, step, .. } => {
                self.uses(&initial.columns).and(self.uses(&step.columns))?
            }
            _ => {}
        }
        exprs.into_iter().try_for_each(|expr| self.expr(expr))
    }

    fn expr(&mut self, expr: &Expr) -> Result<(), String> {
        match &expr.kind {
            ExprKind::Column(id) => self.uses(&[*id])?,
            ExprKind::Subquery(subquery) => {
                self.node(&subquery.query.root)?;
                match subquery.kind {
                    SubqueryKind::Exists => {}
                    SubqueryKind::Array => {
                        return Err("ARRAY(query) depends on the order of rows".to_owned());
                    }
                    SubqueryKind::Scalar | SubqueryKind::Any(_) => {
                        self.uses(&subquery.query.columns)?
                    }
                }
            }
            _ => {}
        }
        expr.operands().into_iter().try_for_each(|operand| self.expr(operand))
    }

    fn uses(&self, columns: &[ColumnId]) -> Result<(), String> {
        match columns.iter().any(|id| self.unproven.contains(id)) {
            true => Err("the height and position of a version are not proven".to_owned()),
            false => Ok(()),
        }
    }
}
