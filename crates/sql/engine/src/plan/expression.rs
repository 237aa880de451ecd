//! Prepares expressions for execution: folds constants and plans subqueries.
//!
//! Folding follows PostgreSQL: `1/0` fails even if no row is read, unless it is in an arm of
//! `CASE`, `COALESCE`, `AND` or `OR` that a constant excludes.

use super::operator::{Lookup, Subplan, SubplanKind};
use super::predicate::{comparison_of, conjuncts};
use super::usage::own_volatility;
use super::{ColumnSet, Planner, Request};
use crate::bound::{Expr, ExprKind, Node, Subquery, SubqueryKind};
use crate::execute::evaluate;
use kanjo_sql_types::builtins::{Comparison, comparison};
use kanjo_sql_types::function::{Function, Volatility};
use kanjo_sql_types::{Datum, Modifier, Result, Type};

/// A constant list up to this length is searched rather than hashed.
const LINEAR_SEARCH_MAX: usize = 8;

pub(super) fn constant(expr: &Expr) -> Option<&Datum> {
    match &expr.kind {
        ExprKind::Constant(value) => Some(value),
        _ => None,
    }
}

fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::constant(Datum::Null, Type::UNKNOWN))
}

/// Returns whether a conversion leaves every value as it is.
fn is_relabelling(expr: &Expr) -> bool {
    let ExprKind::Cast { operand, cast, .. } = &expr.kind else { return false };
    let widens = matches!(
        (operand.ty, expr.ty),
        (Type::INT2, Type::INT4) | (Type::INT2 | Type::INT4, Type::INT8)
    );
    expr.modifier == Modifier::None && (widens || cast.is_none_or(|cast| cast.convert.is_none()))
}

impl Planner<'_> {
    /// Lowers an operator's own expressions, and marks the columns that they read as needed.
    pub(super) fn lower_own(&mut self, node: &mut Node) -> Result<()> {
        node.parts_mut().1.into_iter().try_for_each(|expr| self.lower_needed(expr))
    }

    pub(super) fn lower_needed(&mut self, expr: &mut Expr) -> Result<()> {
        self.lower(expr)?;
        self.needed.extend(self.usage(expr).free);
        Ok(())
    }

    /// Folds constants and replaces subqueries by subplans.
    pub(super) fn lower(&mut self, expr: &mut Expr) -> Result<()> {
        self.env.check_interrupt()?;
        let replacement = match &mut expr.kind {
            ExprKind::Constant(_) | ExprKind::Parameter(_) | ExprKind::Subplan { .. } => None,
            ExprKind::Column(id) => {
                self.constants.get(id).map(|value| Expr::constant(value.clone(), expr.ty))
            }
            ExprKind::CollateC(operand) => self.lower(operand).map(|()| Some(take(operand)))?,
            ExprKind::Let { id, value, body } => {
                self.lower(value)?;
                self.constants.extend(constant(value).map(|value| (*id, value.clone())));
                self.lower(body)?;
                self.constants.remove(id).map(|_| take(body))
            }
            ExprKind::And(operands) => self.lower_connective(operands, false)?,
            ExprKind::Or(operands) => self.lower_connective(operands, true)?,
            ExprKind::Case { branches, otherwise } => self.lower_case(branches, otherwise)?,
            ExprKind::Coalesce(operands) => self.lower_coalesce(operands, expr.ty)?,
            ExprKind::Subquery(_) => {
                if let ExprKind::Subquery(subquery) =
                    std::mem::replace(&mut expr.kind, ExprKind::Parameter(0))
                {
                    expr.kind = self.lower_subquery(*subquery)?;
                }
                None
            }
            _ => {
                expr.operands_mut().into_iter().try_for_each(|operand| self.lower(operand))?;
                self.fold(expr)?
            }
        };
        if let Some(replacement) = replacement {
            *expr = replacement;
        }
        Ok(())
    }

    /// Simplifies an expression whose operands are lowered.
    fn fold(&mut self, expr: &mut Expr) -> Result<Option<Expr>> {
        let operands = expr.operands();
        let has_null = operands.iter().any(|operand| constant(operand).is_some_and(Datum::is_null));
        // PostgreSQL passes variadic arguments as an array, which is not NULL if one of them is.
        let is_strict = |function: &Function| function.is_strict && !function.is_variadic;
        if has_null && matches!(&expr.kind, ExprKind::Call { function, .. } if is_strict(function))
        {
            return Ok(Some(Expr::constant(Datum::Null, expr.ty)));
        }
        let is_immutable = own_volatility(expr).is_none_or(|own| own == Volatility::Immutable);
        if is_immutable && operands.iter().all(|operand| constant(operand).is_some()) {
            let value = evaluate(expr, &[], self.env)?;
            if let Some(left) = self.folded_bytes_left.checked_sub(value.heap_bytes()) {
                self.folded_bytes_left = left;
                return Ok(Some(Expr::constant(value, expr.ty)));
            }
        }
        let is_relabelling = is_relabelling(expr);
        Ok(match &mut expr.kind {
            ExprKind::Cast { operand, .. }
                if is_relabelling
                    && matches!(operand.kind, ExprKind::Column(_) | ExprKind::Parameter(_)) =>
            {
                Some(Expr::new(take(operand).kind, expr.ty))
            }
            ExprKind::Quantified { operator, left, array, is_all } => {
                let wanted = if *is_all { Comparison::NotEqual } else { Comparison::Equal };
                let usage = self.usage(array);
                let is_short = matches!(constant(array), Some(Datum::Array(array)) if array.elements.len() <= LINEAR_SEARCH_MAX);
                if comparison(operator) != Some(wanted)
                    || is_short
                    || usage.is_volatile
                    || !usage.free.is_empty()
                {
                    return Ok(None);
                }
                let test = self.add_subplan(
                    SubplanKind::InArray(take(array)),
                    vec![take(left)],
                    &usage.free,
                    false,
                );
                let test = Expr::new(test, Type::BOOL);
                Some(if *is_all {
                    Expr::new(ExprKind::Not(Box::new(test)), Type::BOOL)
                } else {
                    test
                })
            }
            _ => None,
        })
    }

    /// Lowers `OR` if `decisive` is true, otherwise `AND`.
    fn lower_connective(
        &mut self,
        operands: &mut Vec<Expr>,
        decisive: bool,
    ) -> Result<Option<Expr>> {
        for mut operand in std::mem::take(operands) {
            self.lower(&mut operand)?;
            match constant(&operand) {
                Some(Datum::Bool(value)) if *value == decisive => return Ok(Some(operand)),
                Some(Datum::Bool(_)) => {}
                _ => operands.push(operand),
            }
        }
        Ok(match operands.len() {
            0 => Some(Expr::constant(!decisive, Type::BOOL)),
            1 => operands.pop(),
            // The constants that remain are NULL.
            _ if operands.iter().all(|operand| constant(operand).is_some()) => operands.pop(),
            _ => None,
        })
    }

    fn lower_case(
        &mut self,
        branches: &mut Vec<(Expr, Expr)>,
        otherwise: &mut Expr,
    ) -> Result<Option<Expr>> {
        for (mut condition, mut result) in std::mem::take(branches) {
            self.lower(&mut condition)?;
            match constant(&condition) {
                Some(Datum::Bool(true)) => {
                    *otherwise = result;
                    break;
                }
                Some(_) => {}
                None => {
                    self.lower(&mut result)?;
                    branches.push((condition, result));
                }
            }
        }
        self.lower(otherwise)?;
        Ok(branches.is_empty().then(|| take(otherwise)))
    }

    fn lower_coalesce(&mut self, operands: &mut Vec<Expr>, ty: Type) -> Result<Option<Expr>> {
        for mut operand in std::mem::take(operands) {
            self.lower(&mut operand)?;
            let is_null = constant(&operand).map(Datum::is_null);
            if is_null != Some(true) {
                operands.push(operand);
            }
            if is_null == Some(false) {
                break;
            }
        }
        Ok((operands.len() <= 1)
            .then(|| operands.pop().unwrap_or_else(|| Expr::constant(Datum::Null, ty))))
    }

    fn lower_subquery(&mut self, Subquery { kind, query }: Subquery) -> Result<ExprKind> {
        let mut usage = self.usage_of_node(&query.root);
        let mut args = Vec::new();
        let kind = match kind {
            SubqueryKind::Scalar => SubplanKind::Scalar(self.plan_query(query, Vec::new())?),
            SubqueryKind::Array => SubplanKind::Array(self.plan_query(query, Vec::new())?),
            SubqueryKind::Exists => {
                SubplanKind::Exists(self.plan(query.root, Request::default())?.operator)
            }
            SubqueryKind::Any(mut test) => {
                self.lower(&mut test)?;
                let own = self.usage(&test);
                self.needed.extend(own.free.intersection(&usage.defined));
                let saved = self.needed_of(&usage.defined);
                let mut input = self.plan(query.root, Request::default())?.operator;
                if let Some((keys, probes)) = self.hash_keys(&test, &usage.defined) {
                    args = probes;
                    SubplanKind::InRows(input, keys)
                } else {
                    if usage.free.is_empty() {
                        let (cache, keys, probes) =
                            (self.new_cache(&usage.free), Vec::new(), Vec::new());
                        input = Lookup {
                            input,
                            keys,
                            probes,
                            saved,
                            cache,
                            is_optional: !usage.is_volatile,
                        }
                        .into();
                    }
                    usage.free.extend(own.free.difference(&usage.defined));
                    usage.is_volatile |= own.is_volatile;
                    SubplanKind::Any(input, test)
                }
            }
        };
        Ok(self.add_subplan(kind, args, &usage.free, usage.is_volatile))
    }

    /// Splits a test that consists of equalities into their sides over the `inner` columns and
    /// their other sides.
    fn hash_keys(&self, test: &Expr, inner: &ColumnSet) -> Option<(Vec<Expr>, Vec<Expr>)> {
        let pair = |conjunct| {
            self.hash_key(conjunct, inner).map(|(key, probe)| (key.clone(), probe.clone()))
        };
        conjuncts(test).into_iter().map(pair).collect()
    }

    /// Recognises an equality of an expression over the `inner` columns and one over other columns.
    pub(super) fn hash_key<'e>(
        &self,
        expr: &'e Expr,
        inner: &ColumnSet,
    ) -> Option<(&'e Expr, &'e Expr)> {
        let (Comparison::Equal, left, right) = comparison_of(expr)? else { return None };
        [(left, right), (right, left)].into_iter().find(|(key, probe)| {
            let (key, probe) = (self.usage(key), self.usage(probe));
            let is_inner = !key.free.is_empty() && key.free.is_subset(inner);
            is_inner && probe.free.is_disjoint(inner) && !key.is_volatile && !probe.is_volatile
        })
    }

    pub(super) fn add_subplan(
        &mut self,
        kind: SubplanKind,
        args: Vec<Expr>,
        free: &ColumnSet,
        is_volatile: bool,
    ) -> ExprKind {
        let cache = self.new_cache(free);
        self.subplans.push(Subplan { kind, cache, is_volatile });
        ExprKind::Subplan { index: self.subplans.len() - 1, args }
    }
}
