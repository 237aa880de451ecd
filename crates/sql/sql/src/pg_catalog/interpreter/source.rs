//! Binding of the `FROM` clause: sources and join conditions.

use super::bind::{BindError, BindResult, Binder, FromItem, name_parts};
use super::expression::{TypedExpr, symbol};
use super::function::SetFunction;
use super::join_order::{Condition, UnplacedSource};
use super::plan::{Comparison, Node, OutputColumn, Source};
use super::value;
use crate::dml::fold_ident;
use crate::error::{SqlError, code};
use crate::pg_catalog::tables::table;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, JoinConstraint, JoinOperator, ObjectName, TableAlias,
    TableFactor, TableWithJoins,
};
use pgwire::api::Type;
use std::sync::Arc;

/// Maximum number of sources in one `SELECT`, so that a set of them fits a `u64` bitmask.
const SOURCES_MAX: usize = 64;

impl Binder {
    pub(crate) fn from(
        &mut self,
        from: &TableWithJoins,
        unplaced: &mut Vec<UnplacedSource>,
        conditions: &mut Vec<Condition>,
    ) -> BindResult<()> {
        self.source(&from.relation, unplaced, conditions)?;
        for join in &from.joins {
            let (constraint, is_left) = match &join.join_operator {
                JoinOperator::Join(on) | JoinOperator::Inner(on) | JoinOperator::CrossJoin(on) => {
                    (on, false)
                }
                JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => (on, true),
                _ => return Err(BindError::Unsupported),
            };
            if is_left && matches!(join.relation, TableFactor::NestedJoin { .. }) {
                return Err(BindError::Unsupported);
            }
            self.source(&join.relation, unplaced, conditions)?;
            let mut on = Vec::new();
            match constraint {
                JoinConstraint::On(condition) => self.conditions(condition, &mut on)?,
                JoinConstraint::Using(columns) => self.using(columns, &mut on)?,
                JoinConstraint::None => {}
                JoinConstraint::Natural => return Err(BindError::Unsupported),
            }
            match unplaced.last_mut() {
                Some(last) if is_left => last.left_join_on = Some(on),
                _ => conditions.extend(on),
            }
        }
        Ok(())
    }

    /// Binds `USING (columns)` as equalities with the same-named columns of earlier sources.
    fn using(&mut self, columns: &[ObjectName], on: &mut Vec<Condition>) -> BindResult<()> {
        for name in columns.iter().filter_map(|column| name_parts(column).pop()) {
            let level = self.level()?;
            let last = level.sources.len().saturating_sub(1);
            let find = |source: &FromItem| source.columns.iter().position(|of| of.name == name);
            let before = level.sources.iter().take(last).position(|source| find(source).is_some());
            let left = before.and_then(|at| Some((at, find(level.sources.get(at)?)?)));
            let right = level.sources.get(last).and_then(find);
            let (Some((at, column)), Some(own)) = (left, right) else {
                let message = format!("column \"{name}\" specified in USING clause does not exist");
                return Err(SqlError::new(code::NO_COLUMN, message).into());
            };
            let left = Node::Slot(0, level.slot_of(at, column));
            let right = Node::Slot(0, level.slot_of(last, own));
            if let Some(source) = level.sources.get_mut(last) {
                source.merged.push(name);
            }
            let node = Node::Compare(Comparison::Equal, Box::new(left), Box::new(right));
            on.push(Condition { node, left: 1 << at, right: 1 << last });
        }
        Ok(())
    }

    /// Splits `expr` into its conjuncts and binds each one.
    pub(crate) fn conditions(
        &mut self,
        expr: &Expr,
        conditions: &mut Vec<Condition>,
    ) -> BindResult<()> {
        match expr {
            Expr::Nested(inner) => return self.conditions(inner, conditions),
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
                self.conditions(left, conditions)?;
                return self.conditions(right, conditions);
            }
            Expr::BinaryOp { left, op, right } if symbol(op) == "=" => {
                let (left, left_sources) = self.bind_with_sources(left)?;
                let (right, right_sources) = self.bind_with_sources(right)?;
                let node = self.bind_comparison(Comparison::Equal, left, right)?.node;
                conditions.push(Condition { node, left: left_sources, right: right_sources });
            }
            _ => {
                let (condition, left) = self.bind_with_sources(expr)?;
                let node = self.coerce(condition, &Type::BOOL).node;
                conditions.push(Condition { node, left, right: 0 });
            }
        }
        Ok(())
    }

    /// Binds an expression and returns it with a bitmask of the sources that it references.
    fn bind_with_sources(&mut self, expr: &Expr) -> BindResult<(TypedExpr, u64)> {
        let before = std::mem::take(&mut self.level()?.referenced);
        let bound = self.expression(expr)?;
        let level = self.level()?;
        let touched = level.referenced;
        level.referenced |= before;
        Ok((bound, touched))
    }

    fn source(
        &mut self,
        factor: &TableFactor,
        unplaced: &mut Vec<UnplacedSource>,
        conditions: &mut Vec<Condition>,
    ) -> BindResult<()> {
        let before = std::mem::take(&mut self.level()?.referenced);
        let (source, visible) = match factor {
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                return self.from(table_with_joins, unplaced, conditions);
            }
            TableFactor::Table { name, alias, args: None, version: None, .. } => {
                self.table(name, alias.as_ref())?
            }
            TableFactor::Derived { subquery, alias, .. } => {
                let plan = self.plan(subquery)?;
                let visible = visible(plan.columns.clone(), alias.as_ref(), "");
                (Source::Plan(Arc::new(plan)), visible)
            }
            TableFactor::Table { name, alias, args: Some(args), with_ordinality, .. } => {
                self.series(name, &args.args, *with_ordinality, alias.as_ref())?
            }
            TableFactor::Function { name, args, with_ordinality, alias, .. } => {
                self.series(name, args, *with_ordinality, alias.as_ref())?
            }
            TableFactor::UNNEST { alias, array_exprs, with_ordinality, .. } => {
                let [array] = &array_exprs[..] else { return Err(BindError::Unsupported) };
                let array = self.expression(array)?;
                function_source(
                    SetFunction::Unnest,
                    "unnest",
                    vec![array],
                    *with_ordinality,
                    alias.as_ref(),
                )
            }
            _ => return Err(BindError::Unsupported),
        };
        let level = self.level()?;
        if level.sources.len() >= SOURCES_MAX {
            let message = format!("more than {SOURCES_MAX} tables in one FROM clause");
            return Err(SqlError::new(code::TOO_COMPLEX, message).into());
        }
        unplaced.push(UnplacedSource {
            source,
            dependencies: level.referenced,
            left_join_on: None,
        });
        level.referenced |= before;
        level.sources.push(visible);
        Ok(())
    }

    fn table(
        &self,
        name: &ObjectName,
        alias: Option<&TableAlias>,
    ) -> BindResult<(Source, FromItem)> {
        let parts = name_parts(name);
        let (schema, name) = match &parts[..] {
            [name] => (None, name),
            [.., schema, name] => (Some(schema.as_str()), name),
            [] => return Err(BindError::Unsupported),
        };
        if schema.is_none()
            && let Some((_, plan)) = self.ctes.iter().rev().find(|(known, _)| known == name)
        {
            let visible = visible(plan.columns.clone(), alias, name);
            return Ok((Source::Plan(Arc::clone(plan)), visible));
        }
        let table = table::find(schema, name).ok_or(BindError::Unsupported)?;
        let columns = table.columns.iter();
        let columns =
            columns.map(|of| OutputColumn { name: of.name.to_owned(), ty: of.ty.clone() });
        let mut visible = visible(columns.collect(), alias, name);
        visible.table = Some(table);
        Ok((Source::Table(table), visible))
    }

    /// Binds a function used as a table.
    fn series(
        &mut self,
        name: &ObjectName,
        arguments: &[FunctionArg],
        with_ordinality: bool,
        alias: Option<&TableAlias>,
    ) -> BindResult<(Source, FromItem)> {
        let name = name_parts(name).pop().ok_or(BindError::Unsupported)?;
        let arguments = self.arguments(arguments)?;
        let first = arguments.first().map_or(Type::UNKNOWN, |first| first.ty.clone());
        let (series, arguments) = match SetFunction::named(&name, &first) {
            Some(series) => (series, arguments),
            None => (SetFunction::Scalar, vec![self.call(&name, arguments)?]),
        };
        Ok(function_source(series, &name, arguments, with_ordinality, alias))
    }
}

fn function_source(
    series: SetFunction,
    name: &str,
    arguments: Vec<TypedExpr>,
    with_ordinality: bool,
    alias: Option<&TableAlias>,
) -> (Source, FromItem) {
    let first = arguments.first().map_or(Type::UNKNOWN, |first| first.ty.clone());
    let item = value::item_type(&first).cloned().unwrap_or(Type::TEXT);
    // A single result column is named after the function or its alias.
    let default_name = alias.map_or_else(|| name.to_owned(), |alias| fold_ident(&alias.name));
    let columns = series.columns(&first, &item).into_iter().map(|(name, of)| OutputColumn {
        name: if name.is_empty() { default_name.clone() } else { name.to_owned() },
        ty: of,
    });
    let mut columns: Vec<OutputColumn> = columns.collect();
    if with_ordinality {
        columns.push(OutputColumn { name: "ordinality".to_owned(), ty: Type::INT8 });
    }
    let arguments = arguments.into_iter().map(|argument| argument.node).collect();
    (Source::Series(series, arguments, with_ordinality), visible(columns, alias, name))
}

fn visible(mut columns: Vec<OutputColumn>, alias: Option<&TableAlias>, name: &str) -> FromItem {
    if let Some(alias) = alias {
        rename(&mut columns, alias);
    }
    let name = alias.map_or_else(|| name.to_owned(), |alias| fold_ident(&alias.name));
    FromItem { name, columns, merged: Vec::new(), table: None }
}

pub(crate) fn rename(columns: &mut [OutputColumn], alias: &TableAlias) {
    for (column, new) in columns.iter_mut().zip(&alias.columns) {
        column.name = fold_ident(&new.name);
    }
}
