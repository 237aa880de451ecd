//! Conversions: of unknown literals and parameters, for storage (section 10.4), and to a common
//! type (section 10.5).

use super::{Binder, mismatch};
use crate::bound::{Expr, ExprKind};
use kanjo_sql_types::cast::{self, Context};
use kanjo_sql_types::{BaseType, Category, Datum, Modifier, Result, SqlError, Type, code, io};

pub(super) fn is_implicit(from: Type, to: Type) -> bool {
    cast::find(from, to).is_some_and(|cast| cast.context == Context::Implicit)
}

pub(super) fn is_assignable(from: Type, to: Type) -> bool {
    cast::find(from, to).is_some_and(|cast| cast.context <= Context::Assignment)
}

/// Chooses the type to which the inputs of a construct such as `UNION` or `CASE` are converted.
pub(super) fn common_type(construct: &str, types: impl IntoIterator<Item = Type>) -> Result<Type> {
    let mut known = types.into_iter().filter(|ty| *ty != Type::UNKNOWN);
    let first = known.next().unwrap_or(Type::TEXT);
    known.try_fold(first, |chosen, next| {
        if chosen.category() != next.category() {
            return Err(mismatch(format!(
                "{construct} types {chosen} and {next} cannot be matched"
            )));
        }
        Ok(if !chosen.is_preferred() && is_implicit(chosen, next) && !is_implicit(next, chosen) {
            next
        } else {
            chosen
        })
    })
}

/// Returns the modifier that all inputs have, if they also have the common type.
pub(super) fn common_modifier(
    ty: Type,
    inputs: impl IntoIterator<Item = (Type, Modifier)>,
) -> Modifier {
    let modifiers =
        inputs.into_iter().map(|(own, modifier)| if own == ty { modifier } else { Modifier::None });
    modifiers.reduce(|a, b| if a == b { a } else { Modifier::None }).unwrap_or_default()
}

/// Returns the array type of an element type.
pub(super) fn array_of(element: Type) -> Result<Type> {
    match element.array() {
        _ if element.element().is_some() => Err(kanjo_sql_types::array::multidimensional()),
        array if array.oid() == 0 => Err(SqlError::new(
            "42704",
            format!("could not find array type for data type {element}"),
        )),
        array => Ok(array),
    }
}

pub(super) fn check_equality(ty: Type) -> Result<()> {
    check_operator(ty.has_equality(), "an equality", ty)
}

pub(super) fn check_ordering(ty: Type) -> Result<()> {
    check_operator(ty.has_ordering(), "an ordering", ty)
}

fn check_operator(exists: bool, kind: &str, ty: Type) -> Result<()> {
    if exists {
        Ok(())
    } else {
        Err(SqlError::new(
            code::NO_FUNCTION,
            format!("could not identify {kind} operator for type {ty}"),
        ))
    }
}

/// Returns whether the value of a literal depends on the session, as `'today'` does.
fn is_transient(text: &str, ty: Type) -> bool {
    ty.base == BaseType::Timestamptz
        || (ty.element_or_self().is_oid_alias() && text.parse::<u32>().is_err())
        || (ty.element_or_self().category() == Category::DateTime
            && text.contains(['o', 'O', 'y', 'Y']))
}

impl Binder<'_> {
    /// Converts a value to a type and modifier.
    pub fn convert(
        &mut self,
        expr: Expr,
        ty: Type,
        modifier: Modifier,
        context: Context,
    ) -> Result<Expr> {
        let expr = if expr.ty == Type::UNKNOWN && ty != Type::UNKNOWN {
            self.infer(expr, ty)?
        } else {
            expr
        };
        if expr.ty == ty
            && (expr.modifier == modifier
                || (modifier == Modifier::None && context != Context::Explicit))
        {
            return Ok(expr);
        }
        let from = expr.ty;
        let Some(found) = cast::find(from, ty).filter(|found| found.context <= context) else {
            return Err(match context {
                Context::Assignment => mismatch(format!(
                    "a value of type {ty} is needed, but the expression is of type {from}"
                )),
                _ => SqlError::new("42846", format!("cannot cast type {from} to {ty}")),
            });
        };
        self.note_volatility(found.volatility);
        Ok(Expr {
            kind: ExprKind::Cast {
                operand: expr.into(),
                cast: (from != ty).then_some(found),
                context,
            },
            ty,
            modifier,
        })
    }

    /// Converts a value implicitly.
    pub fn coerce(&mut self, expr: Expr, ty: Type) -> Result<Expr> {
        self.convert(expr, ty, Modifier::None, Context::Implicit)
    }

    /// Converts the argument of a construct that takes only one type, such as `WHERE`.
    pub fn require(&mut self, expr: Expr, ty: Type, construct: &str) -> Result<Expr> {
        if !is_assignable(expr.ty, ty) {
            return Err(mismatch(format!(
                "argument of {construct} must be type {ty}, not type {}",
                expr.ty
            )));
        }
        self.convert(expr, ty, Modifier::None, Context::Assignment)
    }

    /// Takes a value of unknown type as `text`.
    pub fn known(&mut self, expr: Expr) -> Result<Expr> {
        if expr.ty == Type::UNKNOWN { self.infer(expr, Type::TEXT) } else { Ok(expr) }
    }

    /// Gives a type to a literal or parameter.
    fn infer(&mut self, expr: Expr, ty: Type) -> Result<Expr> {
        let kind = match expr.kind {
            ExprKind::Constant(Datum::Text(text)) => {
                let position = self.literals.get(&text.as_ptr()).map(|(_, position)| *position);
                let value = io::parse_text(&text, ty, self.env)
                    .map_err(|error| error.at(position.map(|position| position.0)))?;
                if is_transient(&text, ty)
                    || matches!(ty.base, BaseType::Regclass | BaseType::Enum(_))
                {
                    self.state.dependencies.literals.extend(
                        position
                            .filter(|_| self.is_statement)
                            .map(|position| (position, value.clone(), ty)),
                    );
                }
                return self.constant(value, ty);
            }
            ExprKind::Parameter(index) => {
                match self.state.parameters.get_mut(index) {
                    Some(inferred) if [Type::UNKNOWN, ty].contains(inferred) => *inferred = ty,
                    _ => {
                        return Err(SqlError::new(
                            "42P08",
                            format!("inconsistent types deduced for parameter ${}", index + 1),
                        ));
                    }
                }
                ExprKind::Parameter(index)
            }
            ExprKind::CollateC(operand) => ExprKind::CollateC(self.infer(*operand, ty)?.into()),
            null @ ExprKind::Constant(_) => null,
            _ => {
                return Err(SqlError::not_supported(
                    "a computed value of type unknown is not supported",
                ));
            }
        };
        Ok(Expr::new(kind, ty))
    }

    /// Converts the inputs of a construct to their common type.
    pub fn unify(
        &mut self,
        construct: &str,
        exprs: Vec<Expr>,
    ) -> Result<(Vec<Expr>, Type, Modifier)> {
        let ty = common_type(construct, exprs.iter().map(Expr::ty))?;
        let modifier = common_modifier(ty, exprs.iter().map(|expr| (expr.ty, expr.modifier)));
        Ok((
            exprs.into_iter().map(|expr| self.coerce(expr, ty)).collect::<Result<_>>()?,
            ty,
            modifier,
        ))
    }
}
