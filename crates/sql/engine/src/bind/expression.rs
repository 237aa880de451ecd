//! Value expressions (section 4.2), other than calls, comparisons, rows and arrays.

use super::coercion::{array_of, check_ordering};
use super::column::Role;
use super::query::{Relation, Unknowns};
use super::scope::Clause;
use super::{Binder, mismatch, syntax_error};
use crate::bound::{ColumnId, Expr, ExprKind, Query, Subquery, SubqueryKind};
use crate::catalog::QualifiedName;
use crate::syntax::ast::{self, ExprKind as Syntax, Special};
use kanjo_sql_types::cast::Context;
use kanjo_sql_types::datetime::IntervalField;
use kanjo_sql_types::{Datum, Interval, Modifier, Numeric, Result, SqlError, Type};
use std::sync::Arc;

/// The protocol counts parameters in 16 bits.
const PARAMETERS_MAX: usize = 65_535;

/// Operands that are evaluated once and used several times.
#[derive(Default)]
pub(super) struct Shared(Vec<(ColumnId, Expr)>);

impl Shared {
    pub fn around(self, body: Expr) -> Expr {
        self.0.into_iter().rev().fold(body, |body, (id, value)| {
            let (ty, modifier) = (body.ty, body.modifier);
            Expr {
                kind: ExprKind::Let { id, value: value.into(), body: body.into() },
                ty,
                modifier,
            }
        })
    }
}

pub(super) fn boolean(kind: ExprKind) -> Expr {
    Expr::new(kind, Type::BOOL)
}

pub(super) fn subquery(kind: SubqueryKind, query: Query, ty: Type) -> Expr {
    Expr::new(ExprKind::Subquery(Box::new(Subquery { kind, query })), ty)
}

fn interval_field(name: &str) -> IntervalField {
    match name {
        "year" => IntervalField::Year,
        "month" => IntervalField::Month,
        "day" => IntervalField::Day,
        "hour" => IntervalField::Hour,
        "minute" => IntervalField::Minute,
        _ => IntervalField::Second,
    }
}

impl<'a> Binder<'a> {
    pub fn expr(&mut self, expr: &'a ast::Expr) -> Result<Expr> {
        self.nested(|binder| binder.expr_kind(expr)).map_err(|error| expr.position.locate(error))
    }

    pub fn exprs(&mut self, exprs: impl IntoIterator<Item = &'a ast::Expr>) -> Result<Vec<Expr>> {
        exprs.into_iter().map(|expr| self.expr(expr)).collect()
    }

    /// Binds an expression whose type is `text` if nothing else determines it.
    pub fn known_expr(&mut self, expr: &'a ast::Expr) -> Result<Expr> {
        self.expr(expr).and_then(|bound| self.known(bound))
    }

    /// Binds the argument of a construct that takes only one type.
    pub fn typed_expr(&mut self, expr: &'a ast::Expr, ty: Type, construct: &str) -> Result<Expr> {
        let bound = self.expr(expr)?;
        self.require(bound, ty, construct).map_err(|error| expr.position.locate(error))
    }

    /// Binds the condition of a clause such as `WHERE`.
    pub fn condition(
        &mut self,
        expr: Option<&'a ast::Expr>,
        clause: Clause,
    ) -> Result<Option<Expr>> {
        expr.map(|expr| {
            self.in_clause(clause, |binder| binder.typed_expr(expr, Type::BOOL, clause.name()))
        })
        .transpose()
    }

    fn expr_kind(&mut self, expr: &'a ast::Expr) -> Result<Expr> {
        match &expr.kind {
            Syntax::Null => Ok(Expr::constant(Datum::Null, Type::UNKNOWN)),
            Syntax::Bool(value) => Ok(Expr::constant(*value, Type::BOOL)),
            Syntax::Number(text) => self.number(text),
            Syntax::String(text) => self.literal(text.as_str().into(), expr.position),
            Syntax::Parameter(number) => self.parameter(*number),
            Syntax::Default => Err(syntax_error("DEFAULT is not allowed in this context")),
            Syntax::Name(parts) => self.name(parts),
            Syntax::Star(qualifier) => self.whole_row(qualifier),
            Syntax::Field(record, name) => self.field(record, name.as_deref()),
            Syntax::Element(array, index) => self.element(array, index),
            Syntax::Slice { array, lower, upper } => {
                self.slice(array, lower.as_deref(), upper.as_deref())
            }
            Syntax::Cast(operand, name) => self.cast(operand, name),
            Syntax::Collate(operand, name) => self.collate(operand, name),
            Syntax::Prefix(symbol, operand) => {
                self.exprs([&**operand]).and_then(|args| self.operator(symbol, args))
            }
            Syntax::Infix(symbol, left, right) => self.infix(symbol, left, right),
            Syntax::Quantified { operator, left, right, is_all } => {
                self.any_or_all(operator, left, right, *is_all)
            }
            Syntax::In { operand, list, is_negated } => self.in_list(operand, list, *is_negated),
            Syntax::Between { operands, is_symmetric, is_negated } => {
                self.between(operands, *is_symmetric, *is_negated)
            }
            Syntax::And(operands) => self.logical(operands, "AND", ExprKind::And),
            Syntax::Or(operands) => self.logical(operands, "OR", ExprKind::Or),
            Syntax::Not(operand) => self
                .typed_expr(operand, Type::BOOL, "NOT")
                .map(|operand| boolean(ExprKind::Not(operand.into()))),
            Syntax::IsNull { operand, is_negated } => self.expr(operand).map(|operand| {
                boolean(ExprKind::IsNull { operand: operand.into(), is_negated: *is_negated })
            }),
            Syntax::IsBool { operand, value, is_negated } => {
                self.is_bool(operand, *value, *is_negated)
            }
            Syntax::IsDistinct(left, right) => self.is_distinct(left, right),
            Syntax::Case { operand, branches, otherwise } => {
                self.case(operand.as_deref(), branches, otherwise.as_deref())
            }
            Syntax::Call(call) => self.call(call),
            Syntax::Special(special, args) => self.special(*special, args),
            Syntax::Keyword(keyword, precision) => self.keyword(keyword, *precision),
            Syntax::Array(elements) => self.array(elements),
            Syntax::Row(fields) => self.expand(fields).and_then(|values| self.row(values)),
            Syntax::Subquery(query) => self.value_subquery(query, false),
            Syntax::ArraySubquery(query) => self.value_subquery(query, true),
            Syntax::Exists(query) => self
                .subquery(query)
                .map(|inner| subquery(SubqueryKind::Exists, inner.query, Type::BOOL)),
        }
    }

    fn number(&mut self, text: &str) -> Result<Expr> {
        match text.parse::<i64>() {
            Ok(value) if i32::try_from(value).is_ok() => Ok(Expr::constant(value, Type::INT4)),
            Ok(value) => Ok(Expr::constant(value, Type::INT8)),
            Err(_) => self.constant(Numeric::parse(text)?.into(), Type::NUMERIC),
        }
    }

    fn literal(&mut self, text: Arc<str>, position: ast::Position) -> Result<Expr> {
        self.literals.insert(text.as_ptr(), (text.clone(), position));
        self.constant(Datum::Text(text), Type::UNKNOWN)
    }

    fn parameter(&mut self, number: usize) -> Result<Expr> {
        if !self.is_statement || !(1..=PARAMETERS_MAX).contains(&number) {
            return Err(SqlError::new("42P02", format!("there is no parameter ${number}")));
        }
        let types = &mut self.state.parameters;
        types.resize(types.len().max(number), Type::UNKNOWN);
        Ok(Expr::new(
            ExprKind::Parameter(number - 1),
            types.get(number - 1).copied().unwrap_or(Type::UNKNOWN),
        ))
    }

    /// Returns an expression that is cheap to clone and has the same value.
    pub fn share(&mut self, expr: Expr, shared: &mut Shared) -> Result<Expr> {
        if expr.ty == Type::UNKNOWN
            || matches!(
                expr.kind,
                ExprKind::Constant(_) | ExprKind::Parameter(_) | ExprKind::Column(_)
            )
        {
            return Ok(expr);
        }
        self.link()?;
        self.define(expr, &mut shared.0).map(|id| self.reference(id))
    }

    fn logical(
        &mut self,
        operands: &'a [ast::Expr],
        name: &str,
        build: fn(Vec<Expr>) -> ExprKind,
    ) -> Result<Expr> {
        let operands = operands.iter().map(|operand| self.typed_expr(operand, Type::BOOL, name));
        Ok(boolean(build(operands.collect::<Result<_>>()?)))
    }

    fn is_bool(
        &mut self,
        operand: &'a ast::Expr,
        value: Option<bool>,
        is_negated: bool,
    ) -> Result<Expr> {
        let operand = self.typed_expr(operand, Type::BOOL, "IS")?.into();
        Ok(boolean(match value {
            Some(value) => ExprKind::IsBool { operand, value, is_negated },
            None => ExprKind::IsNull { operand, is_negated },
        }))
    }

    /// Resolves a type name.
    pub fn data_type(&mut self, name: &ast::TypeName) -> Result<(Type, Modifier)> {
        let (ty, modifier) = name.resolve(&*self.catalog, self.env)?;
        if self.is_statement && ty.enum_oid().is_some() {
            // The brackets of an array are not part of the name.
            let named = Type { is_array: ty.is_array && !name.is_array, ..ty };
            self.state.dependencies.types.push((name.position, named));
        }
        Ok((ty, modifier))
    }

    fn cast(&mut self, operand: &'a ast::Expr, name: &ast::TypeName) -> Result<Expr> {
        if let (Syntax::String(text), Some(fields), false) =
            (&operand.kind, name.fields, name.is_array)
        {
            let (first, last) = fields.split_once(" to ").unwrap_or((fields, fields));
            let value = Expr::constant(
                Interval::parse_qualified(text, interval_field(first), interval_field(last))?,
                Type::INTERVAL,
            );
            return self.convert(
                value,
                Type::INTERVAL,
                Modifier::new(Type::INTERVAL, &name.modifiers)?,
                Context::Explicit,
            );
        }
        let (ty, modifier) = self.data_type(name)?;
        let value = match &operand.kind {
            Syntax::Array(elements) if ty.is_array || ty == Type::OIDVECTOR => {
                self.array_as(elements, ty, modifier)?
            }
            // PostgreSQL leaves such a field without a type, so that most uses of the record fail.
            Syntax::Row(fields)
                if ty == Type::RECORD
                    && fields.iter().any(|it| matches!(it.kind, Syntax::String(_))) =>
            {
                let message = "casting a row with an untyped literal to record is not supported";
                return Err(SqlError::not_supported(message).hint("Cast the literal to a type."));
            }
            _ => self.expr(operand)?,
        };
        self.convert(value, ty, modifier, Context::Explicit)
    }

    /// All supported collations sort by code point. "C" differs in that only ASCII has letters.
    fn collate(&mut self, operand: &'a ast::Expr, name: &QualifiedName) -> Result<Expr> {
        let mut operand = self.expr(operand)?;
        if !operand.ty.is_collatable() && operand.ty != Type::UNKNOWN {
            return Err(mismatch(format!("collations are not supported by type {}", operand.ty)));
        }
        if let ExprKind::CollateC(inner) = operand.kind {
            operand = *inner;
        }
        let (ty, modifier) = (operand.ty, operand.modifier);
        match (name.schema.as_deref().unwrap_or("pg_catalog"), name.name.as_str()) {
            ("pg_catalog", "C" | "POSIX" | "ucs_basic") => {
                Ok(Expr { kind: ExprKind::CollateC(operand.into()), ty, modifier })
            }
            ("pg_catalog", "default" | "C.utf8") if !self.is_c_collated(&operand) => Ok(operand),
            (_, name) => {
                Err(SqlError::not_supported(format!("collation \"{name}\" is not supported here")))
            }
        }
    }

    fn case(
        &mut self,
        operand: Option<&'a ast::Expr>,
        branches: &'a [(ast::Expr, ast::Expr)],
        otherwise: Option<&'a ast::Expr>,
    ) -> Result<Expr> {
        let mut shared = Shared::default();
        let operand = operand
            .map(|operand| {
                self.known_expr(operand).and_then(|value| self.share(value, &mut shared))
            })
            .transpose()?;
        let (mut conditions, mut results) = (Vec::new(), Vec::new());
        for (condition, result) in branches {
            let mut test = self.expr(condition)?;
            if let Some(operand) = &operand {
                test = self.operator("=", vec![operand.clone(), test])?;
            }
            conditions.push(self.require(test, Type::BOOL, "CASE/WHEN")?);
            results.push(self.expr(result)?);
        }
        // The type of ELSE is considered first.
        results.insert(
            0,
            otherwise.map_or(Ok(Expr::constant(Datum::Null, Type::UNKNOWN)), |otherwise| {
                self.expr(otherwise)
            })?,
        );
        let (mut results, ty, modifier) = self.unify("CASE", results)?;
        let otherwise = results.remove(0).into();
        let kind =
            ExprKind::Case { branches: conditions.into_iter().zip(results).collect(), otherwise };
        self.conditional("CASE", shared.around(Expr { kind, ty, modifier }))
    }

    /// Checks that no operand of a conditional expression returns a set.
    fn conditional(&self, name: &str, expr: Expr) -> Result<Expr> {
        match !self.level.set_calls.is_empty()
            && self.refers_to(&expr, |role| matches!(role, Role::Set(_)))
        {
            true => Err(SqlError::not_supported(format!(
                "set-returning functions are not allowed in {name}"
            ))),
            false => Ok(expr),
        }
    }

    fn special(&mut self, special: Special, args: &'a [ast::Expr]) -> Result<Expr> {
        let args = self.exprs(args)?;
        let name = special.keyword().to_uppercase();
        match special {
            Special::Grouping => self.grouping(args),
            Special::NullIf => {
                let [left, right] =
                    args.try_into().map_err(|_| syntax_error("NULLIF takes two arguments"))?;
                let (equal, left, right) = self.equality(left, right)?;
                Ok(Expr {
                    ty: left.ty,
                    modifier: left.modifier,
                    kind: ExprKind::NullIf { equal, left, right },
                })
            }
            Special::Coalesce => {
                let (args, ty, modifier) = self.unify(&name, args)?;
                self.conditional(&name, Expr { kind: ExprKind::Coalesce(args), ty, modifier })
            }
            Special::Greatest | Special::Least => {
                let (args, ty, modifier) = self.unify(&name, args)?;
                check_ordering(ty)?;
                Ok(Expr {
                    kind: ExprKind::Extreme { args, is_greatest: special == Special::Greatest },
                    ty,
                    modifier,
                })
            }
        }
    }

    /// Binds a query within an expression.
    pub fn subquery(&mut self, query: &'a ast::Query) -> Result<Relation> {
        if self.level.clause == Clause::Standalone {
            return Err(SqlError::not_supported("cannot use subquery in this expression"));
        }
        let inner = self.query(query, Unknowns::AsText)?;
        self.subqueries.extend(inner.query.columns.first().map(|id| (*id, query)));
        Ok(inner)
    }

    fn value_subquery(&mut self, text: &'a ast::Query, is_array: bool) -> Result<Expr> {
        let Relation { query, mut names } = self.subquery(text)?;
        let [id] = *query.columns.as_slice() else {
            return Err(syntax_error("subquery must return only one column"));
        };
        let Expr { ty, modifier, .. } = self.reference(id);
        self.subquery_names.extend(names.pop().map(|name| (std::ptr::from_ref(text), name)));
        let (kind, ty) = if is_array {
            (SubqueryKind::Array, array_of(ty)?)
        } else {
            (SubqueryKind::Scalar, ty)
        };
        Ok(Expr { modifier, ..subquery(kind, query, ty) })
    }
}
