//! Evaluates scalar expressions.

use super::{Context, malformed};
use crate::bound::{Expr, ExprKind};
use kanjo_sql_types::cast::apply_modifier;
use kanjo_sql_types::function::{Body, Call, Function};
use kanjo_sql_types::{Array, Datum, Modifier, Result, Type};
use std::sync::Arc;

/// Returns a boolean of SQL's three-valued logic.
pub(super) fn truth(value: &Datum) -> Option<bool> {
    match value {
        Datum::Bool(value) => Some(*value),
        _ => None,
    }
}

/// Computes the `OR` of the values that `next` yields if `decisive` is true, otherwise their `AND`.
pub(super) fn connect(
    decisive: bool,
    mut next: impl FnMut() -> Result<Option<Datum>>,
) -> Result<Datum> {
    let mut result = Datum::Bool(!decisive);
    while let Some(value) = next()? {
        match truth(&value) {
            Some(value) if value == decisive => return Ok(decisive.into()),
            Some(_) => {}
            None => result = Datum::Null,
        }
    }
    Ok(result)
}

impl Context<'_> {
    pub(super) fn evaluate(&mut self, expr: &Expr) -> Result<Datum> {
        match &expr.kind {
            ExprKind::Constant(value) => Ok(value.clone()),
            ExprKind::Column(id) => Ok(self.get(*id).clone()),
            ExprKind::Call { function, args, .. } => match args.as_slice() {
                [only] => self
                    .evaluate(only)
                    .and_then(|value| self.call(function, &[value], &[only.ty], expr.ty)),
                [left, right] => {
                    let values = [self.evaluate(left)?, self.evaluate(right)?];
                    self.call(function, &values, &[left.ty, right.ty], expr.ty)
                }
                args => self
                    .evaluate_all(args)
                    .and_then(|values| self.call(function, &values, &types_of(args), expr.ty)),
            },
            ExprKind::And(operands) | ExprKind::Or(operands) => {
                let mut operands = operands.iter();
                connect(matches!(expr.kind, ExprKind::Or(_)), || {
                    operands.next().map(|it| self.evaluate(it)).transpose()
                })
            }
            ExprKind::Subplan { index, args } => self.subplan(*index, args),
            _ => self.evaluate_other(expr),
        }
    }

    /// Evaluates the less frequent expressions, whose variables would slow the others down.
    fn evaluate_other(&mut self, expr: &Expr) -> Result<Datum> {
        Ok(match &expr.kind {
            ExprKind::Parameter(at) => self
                .state
                .parameters
                .get(*at)
                .cloned()
                .ok_or_else(|| malformed("a parameter has no value"))?,
            ExprKind::Cast { operand, cast, context } => {
                let mut value = self.evaluate(operand)?;
                if let Some(cast) = cast {
                    value = cast.apply(value, operand.ty, expr.ty, self.env)?;
                }
                if expr.modifier != Modifier::None && !value.is_null() {
                    value = apply_modifier(value, expr.ty, expr.modifier, *context)?;
                }
                self.track(value)?
            }
            ExprKind::CollateC(operand) => self.evaluate(operand)?,
            ExprKind::Let { id, value, body } => {
                let value = self.evaluate(value)?;
                self.set(*id, value);
                self.evaluate(body)?
            }
            ExprKind::Not(operand) => truth(&self.evaluate(operand)?).map(|value| !value).into(),
            ExprKind::IsNull { operand, is_negated } => match self.evaluate(operand)? {
                Datum::Record(record) => {
                    record.values.iter().all(|field| field.is_null() != *is_negated).into()
                }
                value => (value.is_null() != *is_negated).into(),
            },
            ExprKind::IsBool { operand, value, is_negated } => {
                ((truth(&self.evaluate(operand)?) == Some(*value)) != *is_negated).into()
            }
            ExprKind::IsDistinct { equal, left, right } => {
                match [self.evaluate(left)?, self.evaluate(right)?] {
                    [a, b] if a.is_null() || b.is_null() => (a.is_null() != b.is_null()).into(),
                    values => {
                        (truth(&self.call(equal, &values, &[left.ty, right.ty], Type::BOOL)?)
                            != Some(true))
                        .into()
                    }
                }
            }
            ExprKind::NullIf { equal, left, right } => {
                let values = [self.evaluate(left)?, self.evaluate(right)?];
                let is_equal =
                    truth(&self.call(equal, &values, &[left.ty, right.ty], Type::BOOL)?)
                        == Some(true);
                values.into_iter().next().filter(|_| !is_equal).into()
            }
            ExprKind::Quantified { operator, left, array, is_all } => {
                self.quantified(operator, left, array, *is_all)?
            }
            ExprKind::Case { branches, otherwise } => {
                for (condition, result) in branches {
                    if self.holds(condition)? {
                        return self.evaluate(result);
                    }
                }
                self.evaluate(otherwise)?
            }
            ExprKind::Coalesce(operands) => {
                let mut values = operands.iter().map(|operand| self.evaluate(operand));
                values.find(|value| !matches!(value, Ok(Datum::Null))).transpose()?.into()
            }
            ExprKind::Extreme { args, is_greatest } => {
                let values = self.evaluate_all(args)?.into_iter().filter(|value| !value.is_null());
                values
                    .reduce(|best, value| {
                        if value != best && (value > best) == *is_greatest { value } else { best }
                    })
                    .into()
            }
            _ => self.evaluate_composite(expr).and_then(|value| self.track(value))?,
        })
    }

    /// Evaluates the expressions that build arrays and rows or take them apart.
    fn evaluate_composite(&mut self, expr: &Expr) -> Result<Datum> {
        Ok(match &expr.kind {
            ExprKind::Array(elements) => Datum::array(self.evaluate_all(elements)?, self.env)?,
            ExprKind::Row { fields, values } => {
                Datum::record(Arc::clone(fields), self.evaluate_all(values)?, self.env)?
            }
            ExprKind::Field { record, index } => match self.evaluate(record)? {
                Datum::Record(record) => record.values.get(*index).cloned().into(),
                _ => Datum::Null,
            },
            ExprKind::Element { array, index } => match self.array(array)? {
                Some(array) => self.integer(index)?.map(|index| array.get(index)).into(),
                None => Datum::Null,
            },
            ExprKind::Slice { array, lower, upper } => {
                let Some(array) = self.array(array)? else { return Ok(Datum::Null) };
                let mut bound = |bound: &Option<Box<Expr>>| {
                    bound.as_ref().map(|bound| self.integer(bound)).transpose()
                };
                match (bound(lower)?, bound(upper)?) {
                    (Some(None), _) | (_, Some(None)) => Datum::Null,
                    (lower, upper) => array.slice(lower.flatten(), upper.flatten()).into(),
                }
            }
            _ => return Err(malformed("a subquery was not planned")),
        })
    }

    fn quantified(
        &mut self,
        operator: &Function,
        left: &Expr,
        array: &Expr,
        is_all: bool,
    ) -> Result<Datum> {
        let (value, types) = (self.evaluate(left)?, [left.ty, array.ty.element_or_self()]);
        let Some(array) = self.array(array)? else { return Ok(Datum::Null) };
        let mut elements = array.elements.iter();
        connect(!is_all, || {
            self.env.check_interrupt()?;
            elements
                .next()
                .map(|element| {
                    self.call(operator, &[value.clone(), element.clone()], &types, Type::BOOL)
                })
                .transpose()
        })
    }

    /// Calls a scalar function.
    pub(super) fn call(
        &mut self,
        function: &Function,
        args: &[Datum],
        types: &[Type],
        result: Type,
    ) -> Result<Datum> {
        match function.body {
            Body::Scalar(_) if function.is_strict && args.iter().any(Datum::is_null) => {
                Ok(Datum::Null)
            }
            Body::Scalar(body) => self.track(body(&Call { env: self.env, args, types, result })?),
            _ => Err(malformed("a function is not scalar")),
        }
    }

    /// Evaluates a list.
    pub(super) fn evaluate_all(&mut self, exprs: &[Expr]) -> Result<Vec<Datum>> {
        let mut values = Vec::with_capacity(exprs.len());
        self.evaluate_into(exprs, &mut values)?;
        Ok(values)
    }

    /// Does the same as [`Context::evaluate_all`], and reuses a vector.
    pub(super) fn evaluate_into<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        values: &mut Vec<Datum>,
    ) -> Result<()> {
        values.clear();
        for expr in exprs {
            values.push(self.evaluate(expr)?);
        }
        Ok(())
    }

    pub(super) fn holds(&mut self, condition: &Expr) -> Result<bool> {
        Ok(matches!(self.evaluate(condition)?, Datum::Bool(true)))
    }

    /// Returns whether all conditions are true, without evaluating those after one that is not.
    pub(super) fn all_hold<'e>(
        &mut self,
        conditions: impl IntoIterator<Item = &'e Expr>,
    ) -> Result<bool> {
        for condition in conditions {
            if !self.holds(condition)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Evaluates an integer, or NULL.
    pub(super) fn integer(&mut self, expr: &Expr) -> Result<Option<i64>> {
        match self.evaluate(expr)? {
            Datum::Int(value) => Ok(Some(value)),
            Datum::Null => Ok(None),
            _ => Err(malformed("a value is not an integer")),
        }
    }

    /// Evaluates an array, or NULL.
    pub(super) fn array(&mut self, expr: &Expr) -> Result<Option<Arc<Array>>> {
        match self.evaluate(expr)? {
            Datum::Array(array) => Ok(Some(array)),
            Datum::Null => Ok(None),
            _ => Err(malformed("a value is not an array")),
        }
    }
}

pub(super) fn types_of(exprs: &[Expr]) -> Vec<Type> {
    exprs.iter().map(Expr::ty).collect()
}
