//! The columns that an expression or operator tree reads and defines.

use super::{ColumnSet, Planner};
use crate::bound::{Action, Expr, ExprKind, NewRow, Node};
use crate::catalog::DeferredColumn;
use kanjo_sql_types::function::{Function, Volatility};

/// A summary of an expression or operator tree.
#[derive(Default)]
pub(super) struct Usage {
    /// The columns that it reads but does not define.
    pub free: ColumnSet,
    /// The columns that it defines, including internal ones.
    pub defined: ColumnSet,
    pub is_volatile: bool,
    pub is_recursive: bool,
    /// The approximate cost of evaluation, in function calls.
    pub cost: usize,
    /// The number of its expressions and operators.
    pub size: usize,
}

/// The cost that a subquery adds, which is more than that of any ordinary expression.
pub(super) const SUBQUERY_COST: usize = 1_000;

/// Returns the function that an expression calls itself.
pub(super) fn function_of(expr: &Expr) -> Option<&'static Function> {
    match &expr.kind {
        ExprKind::Call { function, .. }
        | ExprKind::IsDistinct { equal: function, .. }
        | ExprKind::NullIf { equal: function, .. }
        | ExprKind::Quantified { operator: function, .. } => Some(function),
        _ => None,
    }
}

/// Returns whether an expression fetches a [`DeferredColumn`].
pub(super) fn is_deferred(expr: &Expr) -> bool {
    function_of(expr).is_some_and(|function| function.name == DeferredColumn::FUNCTION)
}

/// Returns the volatility of an expression's own function or cast, if it has one.
pub(super) fn own_volatility(expr: &Expr) -> Option<Volatility> {
    match &expr.kind {
        ExprKind::Cast { cast, .. } => cast.map(|cast| cast.volatility),
        _ => function_of(expr).map(|function| function.volatility),
    }
}

impl Usage {
    fn finish(mut self) -> Self {
        self.free.retain(|column| !self.defined.contains(column));
        self
    }
}

impl Planner<'_> {
    pub(super) fn usage(&self, expr: &Expr) -> Usage {
        let mut usage = Usage::default();
        self.add_expr(expr, &mut usage);
        usage.finish()
    }

    pub(super) fn usage_of_node(&self, node: &Node) -> Usage {
        let mut usage = Usage::default();
        self.add_node(node, &mut usage);
        usage.finish()
    }

    fn add_expr(&self, expr: &Expr, usage: &mut Usage) {
        usage.size += 1;
        if let Some(volatility) = own_volatility(expr) {
            usage.cost += if is_deferred(expr) { SUBQUERY_COST } else { 1 };
            usage.is_volatile |= volatility == Volatility::Volatile;
        }
        match &expr.kind {
            ExprKind::Column(id) => usage.free.extend([id]),
            ExprKind::Let { id, .. } => usage.defined.extend([id]),
            ExprKind::Subquery(subquery) => {
                usage.cost += SUBQUERY_COST;
                self.add_node(&subquery.query.root, usage);
            }
            ExprKind::Subplan { index, args } => {
                if let Some(subplan) = self.subplans.get(*index) {
                    usage.free.extend(&subplan.cache.free);
                    // An uncorrelated subquery is evaluated once, and is a constant from then on.
                    let is_correlated = !subplan.cache.free.is_empty();
                    usage.is_volatile |= subplan.is_volatile && is_correlated;
                    usage.cost += if is_correlated { SUBQUERY_COST } else { 2 * args.len() };
                }
            }
            _ => {}
        }
        expr.operands().into_iter().for_each(|operand| self.add_expr(operand, usage));
    }

    fn add_node(&self, node: &Node, usage: &mut Usage) {
        usage.size += 1;
        let (inputs, exprs) = node.parts();
        inputs.into_iter().for_each(|input| self.add_node(input, usage));
        exprs.into_iter().for_each(|expr| self.add_expr(expr, usage));
        let defined = &mut usage.defined;
        match node {
            Node::Scan { columns, .. }
            | Node::Values { columns, .. }
            | Node::SetOperation { columns, .. } => {
                defined.extend(columns);
            }
            Node::Functions { calls, ordinality } => {
                defined.extend(calls.iter().flat_map(|call| &call.columns).chain(ordinality));
                usage.is_volatile |=
                    calls.iter().any(|call| call.function.volatility == Volatility::Volatile);
            }
            Node::Project { columns, .. } => defined.extend(columns.iter().map(|(id, _)| id)),
            Node::Aggregate(aggregate) => {
                defined.extend(aggregate.keys.iter().map(|(id, _)| id));
                defined.extend(aggregate.calls.iter().map(|(id, _)| id));
                defined.extend(aggregate.groupings.iter().map(|grouping| grouping.id));
            }
            Node::Window(window) => defined.extend(window.calls.iter().map(|call| call.id)),
            Node::With { ctes, .. } => {
                defined.extend(ctes.iter().map(|cte| self.generation(cte.id, false)))
            }
            Node::CteScan { cte, columns } | Node::WorkTable { cte, columns } => {
                defined.extend(columns);
                usage.free.insert(self.generation(*cte, matches!(node, Node::WorkTable { .. })));
            }
            Node::Recursive { cte, columns, .. } => {
                defined.extend(columns.iter().chain([&self.generation(*cte, true)]));
                usage.is_recursive = true;
            }
            Node::Modify(modify) => {
                defined.extend(modify.old.iter().chain(&modify.stored));
                let rows = modify.actions.iter().flat_map(|(_, action)| action.rows());
                defined.extend(rows.flat_map(|row| &row.steps).map(|(id, _)| id));
                usage.is_volatile = true;
            }
            Node::Lock { .. } => usage.is_volatile = true,
            Node::Filter { .. }
            | Node::Barrier(_)
            | Node::Join { .. }
            | Node::Distinct { .. }
            | Node::Sort { .. }
            | Node::Limit { .. } => {}
        }
    }
}

impl Action {
    /// Returns the rows that the action may write.
    pub(super) fn rows(&self) -> Vec<&NewRow> {
        match self {
            Self::Insert(row, conflict) => {
                [row].into_iter().chain(conflict.iter().flat_map(|it| &it.update)).collect()
            }
            Self::Update(row) => vec![row],
            Self::Delete | Self::Nothing => Vec::new(),
        }
    }
}
