//! Resolves the names and types of a statement, by chapter 10 of the PostgreSQL manual.
//!
//! # Invariants
//! - Each expression of the text is bound once. An operand that is needed twice is shared through
//!   [`ExprKind::Let`](crate::bound::ExprKind::Let), unless it is a constant, parameter or column.
//! - Every node and column is counted by [`Binder::tick`], which checks for interrupts and charges
//!   memory, so that views cannot expand without bound.
//! - The depth of the result is bounded by [`DEPTH_MAX`] and [`LINKS_MAX`].

mod call;
mod change;
mod coercion;
mod column;
mod comparison;
mod composite;
mod cte;
mod equality;
mod expression;
mod grouping;
mod join;
mod locking;
mod overload;
mod query;
mod scope;
mod select;
mod source;
#[cfg(test)]
mod tests;
mod units;
mod window;
mod written_row;

use crate::bound::{ColumnId, Dependencies, Expr, OutputColumn, Statement, StatementKind};
use crate::catalog::{Catalog, TableSchema};
use crate::syntax::ast;
use column::ColumnInfo;
use kanjo_sql_types::cast::Context;
use kanjo_sql_types::enums::with_type_names;
use kanjo_sql_types::function::Volatility;
use kanjo_sql_types::{Datum, Environment, Modifier, Result, SqlError, Type, code};
use query::Unknowns;
use scope::{Clause, Level, Range};
use std::collections::HashMap;
use std::sync::Arc;

/// The maximum depth of recursion, through views.
const DEPTH_MAX: usize = 1_500;
/// The maximum number of nodes that deepen the tree without recursion, such as the joins of a list.
const LINKS_MAX: usize = 20_000;
/// The memory that is charged for a node or column.
const NODE_BYTES: usize = 192;
/// The least memory that is charged at once.
const BATCH_BYTES: usize = 32 << 10;

/// Binds a query or data change. `parameters` has the types that the client has declared.
///
/// # Errors
/// PostgreSQL's error for an invalid statement, or 0A000 for one that is not supported.
pub fn statement(
    statement: &ast::Statement,
    parameters: &[Option<Type>],
    catalog: &Arc<dyn Catalog>,
    env: &dyn Environment,
) -> Result<Statement> {
    statement_with_values(statement, parameters, &[], catalog, env)
}

/// Binds a statement whose parameter values are known. One that
/// [needs them](Dependencies::needs_values) must be bound in this way before it is executed.
///
/// # Errors
/// As [`statement`].
pub fn statement_with_values(
    statement: &ast::Statement,
    parameters: &[Option<Type>],
    values: &[Datum],
    catalog: &Arc<dyn Catalog>,
    env: &dyn Environment,
) -> Result<Statement> {
    let parameters = parameters.iter().map(|declared| declared.unwrap_or(Type::UNKNOWN)).collect();
    let mut state = State { parameters, values: values.to_vec(), ..State::default() };
    let mut binder = Binder::new(&mut state, catalog.clone(), env);
    binder.is_statement = true;
    let bound = binder.query(statement, Unknowns::AsText);
    env.release_memory(state.reserved_bytes);
    let query::Relation { query, names } = bound.map_err(|error| with_type_names(error, env))?;
    if let Some(index) = state.parameters.iter().position(|ty| *ty == Type::UNKNOWN) {
        return Err(SqlError::new(
            "42P18",
            format!("could not determine data type of parameter ${}", index + 1),
        ));
    }
    let kind = match &statement.body {
        ast::Body::Change(change) => match change.kind {
            ast::ChangeKind::Insert(..) => StatementKind::Insert,
            ast::ChangeKind::Update { .. } => StatementKind::Update,
            ast::ChangeKind::Delete { .. } => StatementKind::Delete,
            ast::ChangeKind::Merge { .. } => StatementKind::Merge,
        },
        _ => StatementKind::Select,
    };
    let columns = names.into_iter().zip(&query.columns).map(|(name, id)| {
        let ColumnInfo { ty, modifier, origin, .. } = *state.column(*id);
        OutputColumn { name, ty, modifier, origin }
    });
    Ok(Statement {
        kind,
        columns: statement.returns_rows().then(|| columns.collect()),
        query,
        column_count: state.columns.len(),
        parameters: state.parameters,
        writes: state.writes,
        locks_rows: state.locks_rows,
        volatility: state.volatility.unwrap_or(Volatility::Immutable),
        dependencies: state.dependencies,
    })
}

/// Binds an expression without subqueries, aggregates or parameters, such as a default or a check.
/// `ColumnId(i)` is column `i` of `row`. The result is converted as for storage in `target`.
///
/// # Errors
/// As [`statement`].
pub fn expression(
    expression: &ast::Expr,
    row: Option<&TableSchema>,
    target: Option<(Type, Modifier)>,
    catalog: &Arc<dyn Catalog>,
    env: &dyn Environment,
) -> Result<Expr> {
    let mut state = State::default();
    let mut binder = Binder::new(&mut state, catalog.clone(), env);
    let bound =
        row.map(|schema| Ok((schema, binder.table_columns(schema)?))).transpose().and_then(|row| {
            let value = binder.standalone(
                expression,
                row.as_ref().map(|(schema, ids)| (*schema, ids.as_slice())),
            )?;
            match target {
                Some((ty, modifier)) => binder.convert(value, ty, modifier, Context::Assignment),
                None => binder.known(value),
            }
        });
    env.release_memory(state.reserved_bytes);
    bound.map_err(|error| with_type_names(error, env))
}

/// What is gathered about a whole statement, including its views and defaults.
#[derive(Default)]
struct State {
    /// By [`ColumnId`].
    columns: Vec<ColumnInfo>,
    /// `unknown` until a type is inferred.
    parameters: Vec<Type>,
    /// The values of the parameters, if they are known.
    values: Vec<Datum>,
    dependencies: Dependencies,
    volatility: Option<Volatility>,
    writes: bool,
    locks_rows: bool,
    /// The OIDs of the views that are being expanded.
    views: Vec<u32>,
    level_count: usize,
    cte_count: usize,
    link_count: usize,
    depth: usize,
    reserved_bytes: usize,
    unreserved_bytes: usize,
}

/// Binds one text: the statement, a view or a default.
struct Binder<'a> {
    state: &'a mut State,
    catalog: Arc<dyn Catalog>,
    env: &'a dyn Environment,
    /// Whether the text is the statement itself, which alone has parameters and changes tables.
    is_statement: bool,
    /// The innermost query.
    level: Level<'a>,
    /// The queries around it, outermost first.
    outer: Vec<Level<'a>>,
    /// The text of each subquery of an expression, by its first column.
    subqueries: HashMap<ColumnId, &'a ast::Query>,
    /// The name of the column of each scalar subquery, by the address of its text.
    subquery_names: HashMap<*const ast::Query, String>,
    /// The place of each string literal, by the address of its value, which is kept alive here.
    literals: HashMap<*const u8, (Arc<str>, ast::Position)>,
}

impl<'a> Binder<'a> {
    fn new(state: &'a mut State, catalog: Arc<dyn Catalog>, env: &'a dyn Environment) -> Self {
        let level = Level::new(state);
        let (outer, subqueries, subquery_names, literals) = Default::default();
        Self {
            state,
            catalog,
            env,
            is_statement: false,
            level,
            outer,
            subqueries,
            subquery_names,
            literals,
        }
    }

    /// Binds an expression that is not part of a query, over the columns of a row.
    fn standalone(
        &mut self,
        expression: &ast::Expr,
        row: Option<(&TableSchema, &[ColumnId])>,
    ) -> Result<Expr> {
        let mut binder = Binder::new(self.state, self.catalog.clone(), self.env);
        binder.level.clause = Clause::Standalone;
        binder.level.ranges.extend(row.map(|(schema, ids)| Range::of_table(schema, ids)));
        binder.expr(expression)
    }

    /// Counts a node or column.
    fn tick(&mut self) -> Result<()> {
        self.charge(NODE_BYTES).and_then(|()| self.env.check_interrupt())
    }

    /// Charges memory to the statement, in batches.
    fn charge(&mut self, bytes: usize) -> Result<()> {
        self.state.unreserved_bytes += bytes;
        if self.state.unreserved_bytes >= BATCH_BYTES {
            self.env.reserve_memory(self.state.unreserved_bytes)?;
            self.state.reserved_bytes += std::mem::take(&mut self.state.unreserved_bytes);
        }
        Ok(())
    }

    /// Creates a constant from a value that was parsed, which can be much larger than its text.
    fn constant(&mut self, value: Datum, ty: Type) -> Result<Expr> {
        self.charge(value.heap_bytes()).map(|()| Expr::constant(value, ty))
    }

    /// Counts a node that is put on top of a tree in a loop.
    fn link(&mut self) -> Result<()> {
        self.state.link_count += 1;
        if self.state.link_count > LINKS_MAX { Err(too_complex()) } else { self.tick() }
    }

    /// Takes one step of recursion.
    fn nested<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.state.depth >= DEPTH_MAX {
            return Err(too_complex());
        }
        self.tick()?;
        self.state.depth += 1;
        let bound = bind(self);
        self.state.depth -= 1;
        bound
    }

    fn note_volatility(&mut self, volatility: Volatility) {
        self.state.volatility = self.state.volatility.max(Some(volatility));
    }
}

fn too_complex() -> SqlError {
    SqlError::new(code::TOO_COMPLEX, "the statement is too complex")
}

fn syntax_error(message: impl Into<String>) -> SqlError {
    SqlError::new(code::SYNTAX, message)
}

/// Creates the error for an invalid column reference.
fn invalid_reference(message: impl Into<String>) -> SqlError {
    SqlError::new("42P10", message)
}

fn mismatch(message: impl Into<String>) -> SqlError {
    SqlError::new(code::TYPE_MISMATCH, message)
}
