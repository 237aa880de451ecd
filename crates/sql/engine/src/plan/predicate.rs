//! Predicates: the conjuncts of `WHERE`, `ON` and `HAVING`, and what follows from them.

use super::expression::constant;
use super::operator::{Filter, Operator, Subplan, SubplanKind};
use super::usage::function_of;
use super::{ColumnSet, Planner};
use crate::bound::{ColumnId, Expr, ExprKind};
use kanjo_sql_types::builtins::{Comparison, comparison};
use kanjo_sql_types::{Datum, Result};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum size of an equality whose value is copied to other columns.
const PROPAGATED_SIZE_MAX: usize = 16;

/// A lowered condition.
#[derive(Clone)]
pub(super) struct Predicate {
    pub expr: Expr,
    /// The columns that it reads.
    pub columns: ColumnSet,
    pub is_volatile: bool,
    /// The number of its expressions.
    pub size: usize,
    cost: usize,
}

/// Expressions that replace columns.
pub(super) type Substitution = BTreeMap<ColumnId, Expr>;

pub(super) fn conjuncts(expr: &Expr) -> Vec<&Expr> {
    match &expr.kind {
        ExprKind::And(operands) => operands.iter().flat_map(conjuncts).collect(),
        _ => vec![expr],
    }
}

pub(super) fn column_of(expr: &Expr) -> Option<ColumnId> {
    match expr.kind {
        ExprKind::Column(id) => Some(id),
        _ => None,
    }
}

/// Recognises a comparison by the order of [`Datum`], and returns it with its operands.
pub(super) fn comparison_of(expr: &Expr) -> Option<(Comparison, &Expr, &Expr)> {
    let ExprKind::Call { function, args, .. } = &expr.kind else { return None };
    let [left, right] = args.as_slice() else { return None };
    Some((comparison(function)?, left, right))
}

pub(super) fn is_equality(expr: &Expr) -> bool {
    matches!(comparison_of(expr), Some((Comparison::Equal, ..)))
}

/// Returns whether a condition cannot be true if all `columns` are NULL.
pub(super) fn rejects_nulls(expr: &Expr, columns: &ColumnSet) -> bool {
    match &expr.kind {
        ExprKind::And(operands) => operands.iter().any(|operand| rejects_nulls(operand, columns)),
        ExprKind::Or(operands) => operands.iter().all(|operand| rejects_nulls(operand, columns)),
        ExprKind::IsNull { operand, is_negated: true } => is_null_with(operand, columns),
        ExprKind::Quantified { operator, left, is_all: false, .. } => {
            operator.is_strict && is_null_with(left, columns)
        }
        ExprKind::Subplan { args, .. } => args.iter().any(|arg| is_null_with(arg, columns)),
        _ => is_null_with(expr, columns),
    }
}

/// Returns whether an expression is NULL if all `columns` are.
fn is_null_with(expr: &Expr, columns: &ColumnSet) -> bool {
    match &expr.kind {
        ExprKind::Column(id) => columns.contains(id),
        ExprKind::Cast { operand, .. } | ExprKind::Not(operand) => is_null_with(operand, columns),
        ExprKind::Call { function, args, .. } => {
            function.is_strict && args.iter().any(|arg| is_null_with(arg, columns))
        }
        _ => false,
    }
}

/// Replaces columns by small expressions, except within subplans.
pub(super) fn substitute(expr: &mut Expr, substitution: &Substitution) {
    match column_of(expr).and_then(|id| substitution.get(&id)) {
        Some(replacement) => expr.kind = replacement.kind.clone(),
        None => {
            expr.operands_mut().into_iter().for_each(|operand| substitute(operand, substitution))
        }
    }
}

/// Collects the definitions that merely rename a column or are constant.
pub(super) fn aliases<'e>(definitions: impl Iterator<Item = &'e (ColumnId, Expr)>) -> Substitution {
    let is_alias = |expr: &Expr| matches!(expr.kind, ExprKind::Column(_) | ExprKind::Constant(_));
    definitions.filter(|(_, expr)| is_alias(expr)).cloned().collect()
}

/// Returns the conditions in the order in which PostgreSQL evaluates them: cheap ones first, and
/// equalities after others of the same cost.
pub(super) fn in_order(mut predicates: Vec<Predicate>) -> Vec<Expr> {
    predicates.sort_by_cached_key(|predicate| (predicate.cost, is_equality(&predicate.expr)));
    predicates.into_iter().map(|predicate| predicate.expr).collect()
}

pub(super) fn filter(input: Operator, predicates: Vec<Predicate>) -> Operator {
    match predicates.is_empty() {
        true => input,
        false => Filter { input, conditions: in_order(predicates) }.into(),
    }
}

/// Applies predicates that do not depend on the input.
pub(super) fn gate(input: Operator, predicates: Vec<Predicate>) -> Operator {
    match predicates.is_empty() {
        true => input,
        false => Operator::Gate(Arc::new(Filter { input, conditions: in_order(predicates) })),
    }
}

impl Planner<'_> {
    /// Describes a lowered condition.
    pub(super) fn predicate(&self, expr: Expr) -> Predicate {
        let usage = self.usage(&expr);
        Predicate {
            expr,
            columns: usage.free,
            is_volatile: usage.is_volatile,
            size: usage.size,
            cost: usage.cost,
        }
    }

    /// Lowers a condition and splits it into its conjuncts.
    pub(super) fn predicates(&mut self, condition: Option<Expr>) -> Result<Vec<Predicate>> {
        let Some(mut condition) = condition else { return Ok(Vec::new()) };
        self.lower(&mut condition)?;
        let mut parts: Vec<&Expr> = conjuncts(&condition);
        parts.retain(|part| constant(part) != Some(&Datum::Bool(true)));
        Ok(parts.into_iter().map(|part| self.predicate(part.clone())).collect())
    }

    /// Marks the columns of predicates as needed.
    pub(super) fn need(&mut self, predicates: &[Predicate]) {
        predicates.iter().for_each(|predicate| self.needed.extend(&predicate.columns));
    }

    /// Rewrites a predicate for an input, if it then reads none of the `hidden` columns.
    pub(super) fn translate(
        &self,
        predicate: &Predicate,
        substitution: &Substitution,
        hidden: &ColumnSet,
    ) -> Option<Predicate> {
        let mut expr = predicate.expr.clone();
        substitute(&mut expr, substitution);
        Some(self.predicate(expr)).filter(|translated| translated.columns.is_disjoint(hidden))
    }

    /// Removes the predicates that [`Planner::translate`] accepts, and returns their translations.
    pub(super) fn push_down(
        &self,
        predicates: &mut Vec<Predicate>,
        substitution: &Substitution,
        hidden: &ColumnSet,
    ) -> Vec<Predicate> {
        let mut pushed = Vec::new();
        predicates.retain(|predicate| {
            self.translate(predicate, substitution, hidden).map(|it| pushed.push(it)).is_none()
        });
        pushed
    }

    /// Returns whether an expression cannot fail, and so reveals nothing about the rows it sees.
    pub(super) fn is_leakproof(&self, expr: &Expr) -> bool {
        let is_safe = match &expr.kind {
            ExprKind::Constant(_)
            | ExprKind::Parameter(_)
            | ExprKind::Column(_)
            | ExprKind::And(_)
            | ExprKind::Or(_)
            | ExprKind::Not(_)
            | ExprKind::IsNull { .. }
            | ExprKind::IsBool { .. } => true,
            ExprKind::Subplan { index, .. } => match self.subplans.get(*index) {
                Some(Subplan { kind: SubplanKind::InArray(array), .. }) => self.is_leakproof(array),
                _ => false,
            },
            _ => function_of(expr).and_then(comparison).is_some(),
        };
        is_safe && expr.operands().into_iter().all(|operand| self.is_leakproof(operand))
    }

    /// Derives `b = value` from each `a = b` among `equalities` and `a = value` among `known`,
    /// transitively. A value reads none of the `own` columns.
    pub(super) fn propagate(
        &self,
        equalities: &[Predicate],
        known: &[Predicate],
        own: &ColumnSet,
    ) -> Result<Vec<Predicate>> {
        let small = known.iter().filter(|predicate| predicate.size <= PROPAGATED_SIZE_MAX);
        let fixed = small.filter_map(|predicate| self.hash_key(&predicate.expr, own));
        let mut values: BTreeMap<ColumnId, &Expr> =
            fixed.filter_map(|(key, value)| Some((column_of(key)?, value))).collect();
        let mut unvisited: Vec<(ColumnId, &Expr)> =
            values.iter().map(|(id, value)| (*id, *value)).collect();
        let mut derived = Vec::new();
        while let Some((source, value)) = unvisited.pop() {
            self.env.check_interrupt()?;
            for equality in equalities.iter().filter(|equality| equality.columns.contains(&source))
            {
                let Some((Comparison::Equal, left, right)) = comparison_of(&equality.expr) else {
                    continue;
                };
                let Some(sides) = column_of(left).zip(column_of(right)) else { continue };
                let target = if sides.0 == source { sides.1 } else { sides.0 };
                if own.contains(&target) && !values.contains_key(&target) {
                    values.insert(target, value);
                    unvisited.push((target, value));
                    let mut expr = equality.expr.clone();
                    let replaced = expr
                        .operands_mut()
                        .into_iter()
                        .filter(|side| column_of(side) == Some(source));
                    replaced.for_each(|side| *side = value.clone());
                    derived.push(self.predicate(expr));
                }
            }
        }
        Ok(derived)
    }
}
