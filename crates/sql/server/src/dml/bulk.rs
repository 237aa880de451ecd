//! Insertion of rows that no bound statement computes, as for `COPY FROM`.

use crate::error::{Result, SqlError, code};
use crate::query::StatementContext;
use kanjo_sql_engine::catalog::{
    Column, ColumnDefault, Privilege, QualifiedName, Relation, Row, TableSchema, TableWriter,
};
use kanjo_sql_engine::{bind, bound, execute, syntax};
use kanjo_sql_types::cast::{self, Context};
use kanjo_sql_types::{Datum, Environment};
use std::sync::Arc;

/// The expressions that complete a row: some defaults, and then all generated columns.
pub(crate) struct Defaults(Vec<(usize, bound::Expr)>);

impl Defaults {
    pub(crate) fn new(
        schema: &TableSchema,
        is_missing: impl Fn(usize) -> bool,
        context: &StatementContext,
    ) -> Result<Self> {
        let (mut defaults, mut generated, names) = (Vec::new(), Vec::new(), context.names());
        for (position, column) in schema.columns.iter().enumerate() {
            let (list, text, row) = match &column.default {
                ColumnDefault::Generated(text) => (&mut generated, text, Some(schema)),
                ColumnDefault::Expression(text) | ColumnDefault::AlwaysIdentity(text)
                    if is_missing(position) =>
                {
                    (&mut defaults, text, None)
                }
                _ => continue,
            };
            let (syntax, target) =
                (syntax::parse_expression(text)?, Some((column.ty, column.modifier)));
            let expr = bind::expression(&syntax, row, target, &names, context)?;
            super::pay::check_stored(&expr)?;
            list.push((position, expr));
        }
        defaults.append(&mut generated);
        Ok(Self(defaults))
    }

    pub(crate) fn apply(&self, row: &mut Row, env: &dyn Environment) -> Result<()> {
        for (position, expr) in &self.0 {
            let value = execute::evaluate(expr, row, env)?;
            row.get_mut(*position).into_iter().for_each(|slot| *slot = value.clone());
        }
        Ok(())
    }
}

/// One statement's insertion of rows that have values for some columns of a table.
pub(crate) struct BulkInsert {
    context: Arc<StatementContext>,
    writer: Box<dyn TableWriter>,
    columns: Vec<Column>,
    /// The position of each of `columns` in the table.
    positions: Vec<usize>,
    width: usize,
    defaults: Defaults,
    count: u64,
}

impl BulkInsert {
    /// Starts an insertion into the named columns, or if there are none, all that are not
    /// generated.
    pub(crate) fn new(
        table: &QualifiedName,
        names: &[String],
        context: &Arc<StatementContext>,
    ) -> Result<Self> {
        let Relation::Table(table) = context.names().relation(table, None, context.as_ref())?
        else {
            return Err(SqlError::new("42809", format!("cannot copy to view \"{}\"", table.name)));
        };
        table.check_privilege(Privilege::Insert)?;
        let schema = table.schema();
        let visible =
            || schema.visible.iter().filter_map(|at| Some((*at, schema.columns.get(*at)?)));
        let is_generated = |column: &Column| matches!(column.default, ColumnDefault::Generated(_));
        let mut given: Vec<_> =
            visible().filter(|(_, column)| names.is_empty() && !is_generated(column)).collect();
        for name in names {
            let error = |code, problem: &str| {
                Err(SqlError::new(code, format!("column \"{name}\" {problem}")))
            };
            match visible().find(|(_, column)| column.name == *name) {
                None => {
                    return error(
                        code::NO_COLUMN,
                        &format!("of relation \"{}\" does not exist", schema.name),
                    );
                }
                Some((_, column)) if is_generated(column) => {
                    return error("42P10", "is a generated column");
                }
                Some((at, _)) if given.iter().any(|(other, _)| *other == at) => {
                    return error("42701", "specified more than once");
                }
                Some(found) => given.push(found),
            }
        }
        let (positions, columns): (Vec<_>, _) =
            given.into_iter().map(|(at, column)| (at, column.clone())).unzip();
        Ok(Self {
            writer: table.writer(context.as_ref())?,
            defaults: Defaults::new(schema, |at| !positions.contains(&at), context)?,
            context: Arc::clone(context),
            columns,
            positions,
            width: schema.columns.len(),
            count: 0,
        })
    }

    /// Returns the columns for which each row has a value.
    pub(crate) fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Inserts a row. The values have the columns' types; their modifiers are applied here.
    pub(crate) fn insert(&mut self, values: Vec<Datum>) -> Result<()> {
        let (env, mut row) = (self.context.as_ref(), vec![Datum::Null; self.width]);
        env.check_interrupt()?;
        for ((value, column), position) in
            values.into_iter().zip(&self.columns).zip(&self.positions)
        {
            if let Some(slot) = row.get_mut(*position) {
                *slot =
                    cast::apply_modifier(value, column.ty, column.modifier, Context::Assignment)?;
            }
        }
        self.defaults.apply(&mut row, env)?;
        self.writer.insert(row, env)?;
        self.count += 1;
        Ok(())
    }

    /// Ends the statement, and returns the number of rows.
    pub(crate) fn finish(self) -> Result<u64> {
        self.writer.finish(self.context.as_ref()).map(|()| self.count)
    }
}
