//! The rows that statements write: assigned values, defaults and generated columns (section 10.4).

use super::coercion::is_assignable;
use super::column::ColumnInfo;
use super::query::Unknowns;
use super::scope::Clause;
use super::{Binder, mismatch, syntax_error};
use crate::bound::{ColumnId, Expr, NewRow, Node, Query};
use crate::catalog::{Column, ColumnDefault, TableSchema};
use crate::syntax::ast::{self, ExprKind as Syntax, Overriding};
use crate::syntax::parse_expression;
use kanjo_sql_types::cast::Context;
use kanjo_sql_types::{Datum, Result, SqlError, code};

/// A column of the target with its position in the schema.
type Slot<'s> = (usize, &'s Column);

/// The value for a column, or `None` for `DEFAULT`.
type Value = Option<Expr>;

fn find_slot<'s>(schema: &'s TableSchema, name: &str) -> Result<Slot<'s>> {
    let found = visible(schema).find(|(_, column)| column.name == name);
    found.ok_or_else(|| {
        SqlError::new(
            code::NO_COLUMN,
            format!("column \"{name}\" of relation \"{}\" does not exist", schema.name),
        )
    })
}

fn visible(schema: &TableSchema) -> impl Iterator<Item = Slot<'_>> {
    schema.visible.iter().filter_map(|position| Some((*position, schema.columns.get(*position)?)))
}

/// Returns the columns for which an `INSERT` has `count` values.
fn insert_slots<'s>(
    schema: &'s TableSchema,
    names: &[String],
    count: usize,
) -> Result<Vec<Slot<'s>>> {
    let mut slots: Vec<Slot<'_>> =
        if names.is_empty() { visible(schema).take(count).collect() } else { Vec::new() };
    for name in names {
        let slot = find_slot(schema, name)?;
        if slots.iter().any(|(position, _)| *position == slot.0) {
            return Err(SqlError::new(
                "42701",
                format!("column \"{name}\" specified more than once"),
            ));
        }
        slots.push(slot);
    }
    match count.cmp(&slots.len()) {
        std::cmp::Ordering::Greater => {
            Err(syntax_error("INSERT has more expressions than target columns"))
        }
        std::cmp::Ordering::Less => {
            Err(syntax_error("INSERT has more target columns than expressions"))
        }
        std::cmp::Ordering::Equal => Ok(slots),
    }
}

impl<'a> Binder<'a> {
    /// Converts a value for storage in a column, or returns the column's default. That of a
    /// generated column is NULL, until [`Binder::complete_row`] computes it.
    fn stored_value(&mut self, value: Value, column: &Column, may_override: bool) -> Result<Expr> {
        let name = &column.name;
        let value = match (value, &column.default) {
            (None, ColumnDefault::Null | ColumnDefault::Generated(_)) => {
                return Ok(Expr {
                    modifier: column.modifier,
                    ..Expr::constant(Datum::Null, column.ty)
                });
            }
            (None, ColumnDefault::Expression(text) | ColumnDefault::AlwaysIdentity(text)) => {
                self.stored_expression(text, None)?
            }
            (Some(value), ColumnDefault::AlwaysIdentity(_)) if may_override => value,
            (Some(_), ColumnDefault::AlwaysIdentity(_) | ColumnDefault::Generated(_)) => {
                return Err(SqlError::new(
                    "428C9",
                    format!(
                        "cannot write a non-DEFAULT value to column \"{name}\", which is GENERATED ALWAYS"
                    ),
                ));
            }
            (Some(value), _) => value,
        };
        if !is_assignable(value.ty, column.ty) {
            let error = mismatch(format!(
                "column \"{name}\" is of type {} but expression is of type {}",
                column.ty, value.ty
            ));
            return Err(error.hint("You will need to rewrite or cast the expression."));
        }
        self.convert(value, column.ty, column.modifier, Context::Assignment)
    }

    /// Binds an expression of a table's definition.
    pub fn stored_expression(
        &mut self,
        text: &str,
        row: Option<(&TableSchema, &[ColumnId])>,
    ) -> Result<Expr> {
        parse_expression(text)
            .and_then(|parsed| self.standalone(&parsed, row))
            .map_err(|error| error.at(None))
    }

    /// Binds a list of values, in which `DEFAULT` is allowed.
    fn value_list(&mut self, list: &'a [ast::Expr]) -> Result<Vec<Value>> {
        let mut values = Vec::with_capacity(list.len());
        for item in list {
            match item.kind {
                Syntax::Default => values.push(None),
                _ => values.extend(self.expand(std::slice::from_ref(item))?.into_iter().map(Some)),
            }
        }
        Ok(values)
    }

    /// Binds the source of an `INSERT`, and returns its rows with the row to write for each.
    pub fn inserted_rows(
        &mut self,
        schema: &TableSchema,
        insert: &'a ast::Insert,
    ) -> Result<(Node, NewRow)> {
        let (input, values) = match &insert.source {
            Some(source @ ast::Query { body: ast::Body::Values(rows), .. }) if source.is_bare() => {
                match rows.as_slice() {
                    [row] => {
                        let values = self.in_clause(Clause::Expanding("VALUES"), |binder| {
                            binder.value_list(row)
                        })?;
                        let set_calls = std::mem::take(&mut self.level.set_calls);
                        (self.expand_sets(Node::unit(), set_calls)?, values)
                    }
                    _ => {
                        return self.in_clause(Clause::Plain("VALUES"), |binder| {
                            binder.inserted_values(schema, insert, rows)
                        });
                    }
                }
            }
            Some(source) => {
                let Query { root, columns } = self.query(source, Unknowns::Kept)?.query;
                (root, columns.into_iter().map(|id| Some(self.reference(id))).collect())
            }
            None => (Node::unit(), Vec::new()),
        };
        Ok((input, self.inserted_row(schema, insert, values)?))
    }

    /// Binds the `INSERT` of a `MERGE`.
    pub fn merged_row(&mut self, schema: &TableSchema, insert: &'a ast::Insert) -> Result<NewRow> {
        let values = match insert.source.as_ref().map(|source| &source.body) {
            Some(ast::Body::Values(rows)) => {
                self.value_list(rows.first().map_or(&[], Vec::as_slice))?
            }
            _ => Vec::new(),
        };
        self.inserted_row(schema, insert, values)
    }

    fn inserted_row(
        &mut self,
        schema: &TableSchema,
        insert: &ast::Insert,
        values: Vec<Value>,
    ) -> Result<NewRow> {
        let slots = insert_slots(schema, &insert.columns, values.len())?;
        let values = self.inserted_list(insert, &slots, values)?;
        self.complete_row(
            schema,
            slots.iter().map(|(position, _)| *position).zip(values).collect(),
            None,
            Vec::new(),
        )
    }

    fn inserted_list(
        &mut self,
        insert: &ast::Insert,
        slots: &[Slot<'_>],
        values: Vec<Value>,
    ) -> Result<Vec<Expr>> {
        if insert.overriding == Some(Overriding::UserValue) {
            return Err(SqlError::not_supported("OVERRIDING USER VALUE is not supported"));
        }
        values
            .into_iter()
            .zip(slots)
            .map(|(value, (_, column))| {
                self.stored_value(value, column, insert.overriding.is_some())
            })
            .collect()
    }

    /// Binds several rows of `VALUES`, each of which is converted for the target on its own.
    fn inserted_values(
        &mut self,
        schema: &TableSchema,
        insert: &ast::Insert,
        texts: &'a [Vec<ast::Expr>],
    ) -> Result<(Node, NewRow)> {
        let (mut slots, mut rows) = (Vec::new(), Vec::with_capacity(texts.len()));
        for text in texts {
            let values = self.value_list(text)?;
            if rows.is_empty() {
                slots = insert_slots(schema, &insert.columns, values.len())?;
            } else if values.len() != slots.len() {
                return Err(syntax_error("VALUES lists must all be the same length"));
            }
            rows.push(self.inserted_list(insert, &slots, values)?);
        }
        let columns = slots
            .iter()
            .map(|(_, column)| self.new_column(ColumnInfo::new(column.ty, column.modifier)))
            .collect::<Result<Vec<_>>>()?;
        let values = slots
            .iter()
            .zip(&columns)
            .map(|((position, _), id)| (*position, self.reference(*id)))
            .collect();
        Ok((Node::Values { rows, columns }, self.complete_row(schema, values, None, Vec::new())?))
    }

    /// Binds `SET`, and returns the row that replaces `old`.
    pub fn updated_row(
        &mut self,
        schema: &TableSchema,
        assignments: &'a [ast::Assignment],
        old: &[ColumnId],
    ) -> Result<NewRow> {
        let (mut steps, mut assigned) = (Vec::new(), Vec::<(usize, Expr)>::new());
        for assignment in assignments {
            let (names, values) = self.in_clause(Clause::Plain("UPDATE"), |binder| {
                binder.assignment(assignment, &mut steps)
            })?;
            if names.len() != values.len() {
                return Err(syntax_error("number of columns does not match number of values"));
            }
            for (name, value) in names.iter().zip(values) {
                let (position, column) = find_slot(schema, name)?;
                if assigned.iter().any(|(earlier, _)| *earlier == position) {
                    return Err(syntax_error(format!(
                        "multiple assignments to same column \"{name}\""
                    )));
                }
                assigned.push((position, self.stored_value(value, column, false)?));
            }
        }
        self.complete_row(schema, assigned, Some(old), steps)
    }

    fn assignment(
        &mut self,
        assignment: &'a ast::Assignment,
        steps: &mut Vec<(ColumnId, Expr)>,
    ) -> Result<(&'a [String], Vec<Value>)> {
        match assignment {
            ast::Assignment::Column(name, text) => Ok((
                std::slice::from_ref(name),
                vec![(text.kind != Syntax::Default).then(|| self.expr(text)).transpose()?],
            )),
            ast::Assignment::Row(names, ast::Expr { kind: Syntax::Row(list), .. }) => {
                Ok((names, self.value_list(list)?))
            }
            ast::Assignment::Row(names, ast::Expr { kind: Syntax::Subquery(query), .. }) => {
                let row = self.row_subquery(query).and_then(|row| self.define(row, steps))?;
                Ok((
                    names,
                    self.all_fields(self.reference(row))?
                        .into_iter()
                        .map(|(_, field)| Some(field))
                        .collect(),
                ))
            }
            ast::Assignment::Row(..) => Err(SqlError::not_supported(
                "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression",
            )),
        }
    }

    /// Completes the values of some positions with those of `old` or the defaults, and then
    /// computes the generated columns.
    fn complete_row(
        &mut self,
        schema: &TableSchema,
        values: Vec<(usize, Expr)>,
        old: Option<&[ColumnId]>,
        mut steps: Vec<(ColumnId, Expr)>,
    ) -> Result<NewRow> {
        let mut values: std::collections::BTreeMap<_, _> = values.into_iter().collect();
        let mut columns = Vec::with_capacity(schema.columns.len());
        for (position, column) in schema.columns.iter().enumerate() {
            let value = match (values.remove(&position), old.and_then(|old| old.get(position))) {
                (Some(value), _) => value,
                (None, Some(kept)) => {
                    columns.push(*kept);
                    continue;
                }
                (None, None) if schema.visible.contains(&position) => {
                    self.stored_value(None, column, false)?
                }
                (None, None) => Expr::constant(Datum::Null, column.ty),
            };
            columns.push(self.define(value, &mut steps)?);
        }
        for (position, column) in visible(schema) {
            let ColumnDefault::Generated(text) = &column.default else { continue };
            let value = self.stored_expression(text, Some((schema, &columns)))?;
            let value = self.convert(value, column.ty, column.modifier, Context::Assignment)?;
            let id = self.define(value, &mut steps)?;
            columns.iter_mut().skip(position).take(1).for_each(|slot| *slot = id);
        }
        Ok(NewRow { steps, columns })
    }
}
