//! Infix operators, and the comparisons of rows, lists and subqueries (sections 9.2, 9.23, 9.24).

use super::coercion::{array_of, common_type, is_implicit};
use super::expression::{Shared, boolean, subquery};
use super::overload::Resolved;
use super::query::{Relation, project};
use super::{Binder, syntax_error};
use crate::bound::{Expr, ExprKind, Query, SubqueryKind};
use crate::syntax::ast::{self, ExprKind as Syntax};
use kanjo_sql_types::function::Function;
use kanjo_sql_types::{Datum, Result, SqlError, Type};

/// One side of a comparison. Two row constructors are compared field by field.
#[derive(Clone)]
enum Operand {
    Value(Expr),
    Row(Vec<Expr>),
}

/// Combines tests with `AND` or `OR`.
pub(super) fn combine(is_and: bool, tests: Vec<Expr>) -> Expr {
    match <[Expr; 1]>::try_from(tests) {
        Ok([only]) => only,
        Err(tests) => boolean(if is_and { ExprKind::And(tests) } else { ExprKind::Or(tests) }),
    }
}

fn pairs(
    left: Vec<Expr>,
    right: Vec<Expr>,
) -> Result<impl DoubleEndedIterator<Item = (Expr, Expr)>> {
    match left.len() == right.len() {
        true => Ok(left.into_iter().zip(right)),
        false => Err(syntax_error("unequal number of entries in row expressions")),
    }
}

impl<'a> Binder<'a> {
    fn operand(&mut self, expr: &'a ast::Expr) -> Result<Operand> {
        match &expr.kind {
            Syntax::Row(fields) => self.expand(fields).map(Operand::Row),
            _ => self.expr(expr).map(Operand::Value),
        }
    }

    /// Binds an operand that is compared several times.
    fn shared_operand(&mut self, expr: &'a ast::Expr, shared: &mut Shared) -> Result<Operand> {
        match self.operand(expr)? {
            Operand::Value(value) => self.share(value, shared).map(Operand::Value),
            Operand::Row(fields) => fields
                .into_iter()
                .map(|field| self.share(field, shared))
                .collect::<Result<_>>()
                .map(Operand::Row),
        }
    }

    fn value(&mut self, operand: Operand) -> Result<Expr> {
        match operand {
            Operand::Value(value) => Ok(value),
            Operand::Row(fields) => self.row(fields),
        }
    }

    pub fn infix(
        &mut self,
        symbol: &str,
        left: &'a ast::Expr,
        right: &'a ast::Expr,
    ) -> Result<Expr> {
        let left = self.operand(left)?;
        let (Operand::Row(_), Syntax::Subquery(query)) = (&left, &right.kind) else {
            return self.operand(right).and_then(|right| self.compare(symbol, left, right));
        };
        let mut shared = Shared::default();
        let row = self.row_subquery(query).and_then(|row| self.share(row, &mut shared))?;
        let fields = self.all_fields(row)?.into_iter().map(|(_, field)| field).collect();
        self.compare(symbol, left, Operand::Row(fields)).map(|test| shared.around(test))
    }

    /// Binds a subquery whose only row is taken as a record.
    pub fn row_subquery(&mut self, text: &'a ast::Query) -> Result<Expr> {
        let Query { root, columns } = self.subquery(text)?.query;
        let (row, mut computed) =
            (self.row(columns.iter().map(|id| self.reference(*id)).collect())?, Vec::new());
        let id = self.define(row, &mut computed)?;
        self.subqueries.insert(id, text);
        Ok(subquery(
            SubqueryKind::Scalar,
            Query { root: project(root, computed), columns: vec![id] },
            Type::RECORD,
        ))
    }

    fn compare(&mut self, symbol: &str, left: Operand, right: Operand) -> Result<Expr> {
        self.tick()?;
        match (left, right) {
            (Operand::Row(left), Operand::Row(right)) => self.compare_rows(symbol, left, right),
            (left, right) => {
                let args = vec![self.value(left)?, self.value(right)?];
                self.operator(symbol, args)
            }
        }
    }

    fn compare_rows(&mut self, symbol: &str, left: Vec<Expr>, right: Vec<Expr>) -> Result<Expr> {
        let mut pairs = pairs(left, right)?;
        let (left, right) = pairs
            .next_back()
            .ok_or_else(|| SqlError::not_supported("cannot compare rows of zero length"))?;
        let mut test = self.operator(symbol, vec![left, right])?;
        let (weak, strict) = match symbol {
            "<" | "<=" => ("<=", "<"),
            ">" | ">=" => (">=", ">"),
            "=" | "<>" => {
                let tests = pairs.map(|(left, right)| {
                    self.compare(symbol, Operand::Value(left), Operand::Value(right))
                });
                return Ok(combine(symbol == "=", tests.chain([Ok(test)]).collect::<Result<_>>()?));
            }
            _ if pairs.next().is_none() => return Ok(test),
            _ => {
                return Err(SqlError::not_supported(format!(
                    "could not determine interpretation of row comparison operator {symbol}"
                )));
            }
        };
        // `a <= x AND (a < x OR rest)`, whose first part can use an index.
        for (left, right) in pairs.rev() {
            self.link()?;
            let mut shared = Shared::default();
            let args = vec![self.share(left, &mut shared)?, self.share(right, &mut shared)?];
            let decides = combine(false, vec![self.operator(strict, args.clone())?, test]);
            test = shared.around(combine(true, vec![self.operator(weak, args)?, decides]));
        }
        Ok(test)
    }

    /// Resolves `=` for a construct that treats NULL in its own way.
    pub fn equality(
        &mut self,
        left: Expr,
        right: Expr,
    ) -> Result<(&'static Function, Box<Expr>, Box<Expr>)> {
        let Resolved { function, args, .. } = self.resolve_operator("=", vec![left, right])?;
        let [left, right] =
            args.try_into().map_err(|_| SqlError::internal("an operator lost an operand"))?;
        Ok((function, left.into(), right.into()))
    }

    pub fn is_distinct(&mut self, left: &'a ast::Expr, right: &'a ast::Expr) -> Result<Expr> {
        let (left, right) = match (self.operand(left)?, self.operand(right)?) {
            (Operand::Row(left), Operand::Row(right)) => (left, right),
            (left, right) => (vec![self.value(left)?], vec![self.value(right)?]),
        };
        let is_null = |expr: &Expr| {
            expr.ty == Type::UNKNOWN && matches!(expr.kind, ExprKind::Constant(Datum::Null))
        };
        let tests = pairs(left, right)?.map(|(left, right)| {
            let (value, other) = if is_null(&left) { (right, left) } else { (left, right) };
            // A comparison with NULL needs no equality operator.
            if is_null(&other) && value.ty != Type::RECORD {
                return Ok(boolean(ExprKind::IsNull { operand: value.into(), is_negated: true }));
            }
            self.equality(value, other)
                .map(|(equal, left, right)| boolean(ExprKind::IsDistinct { equal, left, right }))
        });
        Ok(combine(false, tests.collect::<Result<_>>()?))
    }

    pub fn between(
        &mut self,
        [operand, low, high]: &'a [ast::Expr; 3],
        is_symmetric: bool,
        is_negated: bool,
    ) -> Result<Expr> {
        let mut shared = Shared::default();
        let operand = self.shared_operand(operand, &mut shared)?;
        let mut ranges = Vec::new();
        if is_symmetric {
            let (low, high) =
                (self.shared_operand(low, &mut shared)?, self.shared_operand(high, &mut shared)?);
            ranges.extend([(low.clone(), high.clone()), (high, low)]);
        } else {
            ranges.push((self.operand(low)?, self.operand(high)?));
        }
        let (above, below) = if is_negated { ("<", ">") } else { (">=", "<=") };
        let tests = ranges.into_iter().map(|(low, high)| {
            Ok(combine(
                !is_negated,
                vec![
                    self.compare(above, operand.clone(), low)?,
                    self.compare(below, operand.clone(), high)?,
                ],
            ))
        });
        Ok(shared.around(combine(is_negated, tests.collect::<Result<_>>()?)))
    }

    /// Binds `IN (list)`. As in PostgreSQL, the items that refer to no column of the query form an
    /// array if they have a common type with the operand; the others are compared one by one.
    pub fn in_list(
        &mut self,
        operand: &'a ast::Expr,
        list: &'a [ast::Expr],
        is_negated: bool,
    ) -> Result<Expr> {
        let symbol = if is_negated { "<>" } else { "=" };
        let mut shared = Shared::default();
        let operand = self.shared_operand(operand, &mut shared)?;
        let (mut constants, mut others) = (Vec::new(), Vec::new());
        for item in list {
            match self.operand(item)? {
                Operand::Value(value) if !self.refers_to(&value, |_| true) => constants.push(value),
                other => others.push(other),
            }
        }
        let mut tests = Vec::new();
        if let (Operand::Value(value), 2..) = (&operand, constants.len()) {
            let types = || [value].into_iter().chain(&constants).map(Expr::ty);
            let common = common_type("IN", types())
                .ok()
                .filter(|ty| *ty != Type::RECORD && types().all(|own| is_implicit(own, *ty)));
            if let Some((ty, Ok(array))) = common.map(|ty| (ty, array_of(ty))) {
                let elements =
                    constants.drain(..).map(|item| self.coerce(item, ty)).collect::<Result<_>>()?;
                tests.push(self.quantified(
                    symbol,
                    value.clone(),
                    Expr::new(ExprKind::Array(elements), array),
                    is_negated,
                )?);
            }
        }
        for item in constants.into_iter().map(Operand::Value).chain(others) {
            tests.push(self.compare(symbol, operand.clone(), item)?);
        }
        Ok(shared.around(combine(is_negated, tests)))
    }

    pub fn any_or_all(
        &mut self,
        symbol: &str,
        left: &'a ast::Expr,
        right: &'a ast::Expr,
        is_all: bool,
    ) -> Result<Expr> {
        let Syntax::Subquery(query) = &right.kind else {
            let (left, array) = (self.expr(left)?, self.expr(right)?);
            return self.quantified(symbol, left, array, is_all);
        };
        let Relation { query, .. } = self.subquery(query)?;
        let fields = match self.operand(left)? {
            Operand::Value(value) => vec![value],
            Operand::Row(fields) => fields,
        };
        if fields.len() != query.columns.len() {
            return Err(syntax_error(format!(
                "subquery has too {} columns",
                if fields.len() < query.columns.len() { "many" } else { "few" }
            )));
        }
        let mut shared = Shared::default();
        let fields = fields.into_iter().map(|field| {
            if field.is_repeatable() { Ok(field) } else { self.share(field, &mut shared) }
        });
        let fields = fields.collect::<Result<_>>()?;
        let test = self.compare_rows(
            symbol,
            fields,
            query.columns.iter().map(|id| self.reference(*id)).collect(),
        )?;
        let test = self.require(test, Type::BOOL, "ANY or ALL")?;
        let negate = |test: Expr| if is_all { boolean(ExprKind::Not(test.into())) } else { test };
        Ok(shared.around(negate(subquery(SubqueryKind::Any(negate(test)), query, Type::BOOL))))
    }
}
