//! What names refer to: the levels of nested queries, and their ranges.

use super::column::Role;
use super::composite::record;
use super::cte::CteEntry;
use super::window::Windows;
use super::{Binder, State, invalid_reference, syntax_error};
use crate::bound::{AggregateCall, ColumnId, Expr, ExprKind, FunctionScan, LockedTable};
use crate::catalog::{Table, TableSchema};
use crate::syntax::DATABASE;
use crate::syntax::ast;
use kanjo_sql_types::{Datum, Result, SqlError, Type, code};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The columns that every table has in PostgreSQL.
const SYSTEM_COLUMNS: &[&str] = &["cmax", "cmin", "ctid", "tableoid", "xmax", "xmin"];
/// Maximum number of columns that the error for an unknown one lists.
const HINTED_COLUMNS_MAX: usize = 40;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct LevelId(usize);

/// The clause that is being bound, which determines the kinds of function that are allowed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Clause {
    /// The select list, `ORDER BY` or `DISTINCT ON`: all kinds.
    Output,
    /// `HAVING` or a window definition: aggregates.
    Grouped(&'static str),
    /// Set-returning functions.
    Expanding(&'static str),
    /// None.
    Plain(&'static str),
    /// Outside a query: none, and no subqueries.
    Standalone,
}

impl Clause {
    pub fn name(self) -> &'static str {
        match self {
            Self::Output => "the select list",
            Self::Grouped(name) | Self::Expanding(name) | Self::Plain(name) => name,
            Self::Standalone => "this expression",
        }
    }
}

/// One query, with what its expressions have called for so far.
pub(super) struct Level<'a> {
    pub id: LevelId,
    pub clause: Clause,
    pub ranges: Vec<Range>,
    /// The number of leading ranges that cannot be seen from the part that is being bound.
    pub hidden: usize,
    /// The scans that its locking clauses apply to.
    pub locked: Vec<LockedTable>,
    /// The markers of its outer joins.
    pub markers: BTreeSet<ColumnId>,
    pub ctes: Vec<CteEntry>,
    /// Whether its `FROM` has the recursive reference of a common table expression.
    pub is_recursive: bool,
    pub aggregates: Vec<(ColumnId, AggregateCall)>,
    /// Arguments of aggregates that are computed beforehand.
    pub aggregate_inputs: Vec<(ColumnId, Expr)>,
    pub groupings: Vec<(ColumnId, Vec<Expr>)>,
    pub windows: Windows<'a>,
    pub set_calls: Vec<FunctionScan>,
}

impl Level<'_> {
    pub fn new(state: &mut State) -> Self {
        state.level_count += 1;
        Self {
            id: LevelId(state.level_count),
            clause: Clause::Plain("FROM"),
            ranges: Vec::new(),
            hidden: 0,
            locked: Vec::new(),
            markers: BTreeSet::new(),
            ctes: Vec::new(),
            is_recursive: false,
            aggregates: Vec::new(),
            aggregate_inputs: Vec::new(),
            groupings: Vec::new(),
            windows: Windows::default(),
            set_calls: Vec::new(),
        }
    }

    fn visible(&self) -> impl Iterator<Item = &Range> {
        self.ranges.iter().skip(self.hidden)
    }
}

/// A table, subquery, function or join of `FROM`.
#[derive(Clone, Default)]
pub(super) struct Range {
    /// A join has none, unless it has an alias.
    pub name: Option<String>,
    /// The schema, if the name is that of a table or view.
    pub schema: Option<String>,
    /// The columns of `*`.
    pub columns: Vec<(String, ColumnId)>,
    pub system_columns: Vec<(String, ColumnId)>,
    /// Whether its columns need its name, because a join stands for them.
    pub is_joined: bool,
    /// Whether it can be seen but not used, as the left side of a right join from the right side.
    pub is_forbidden: bool,
    /// Whether it is a function of one column, which its name then stands for.
    pub is_scalar: bool,
    /// On the nullable side of an outer join, a column that is NULL if it had no row.
    pub marker: Option<ColumnId>,
    pub table: Option<Arc<dyn Table>>,
    /// The columns of the table's primary key.
    pub key: Vec<ColumnId>,
    /// For a table, view or subquery, the numbers of all column ids that were created for it.
    pub ids: Option<std::ops::Range<usize>>,
}

impl Range {
    pub fn of_table(schema: &TableSchema, ids: &[ColumnId]) -> Self {
        let named = |positions: &[usize]| {
            let column = |position: &usize| {
                Some((schema.columns.get(*position)?.name.clone(), *ids.get(*position)?))
            };
            positions.iter().filter_map(column).collect::<Vec<_>>()
        };
        let key =
            schema.indexes.iter().filter(|index| index.is_primary).flat_map(|index| &index.columns);
        Self {
            name: Some(schema.name.clone()),
            schema: Some(schema.schema.clone()),
            columns: named(&schema.visible),
            system_columns: named(&schema.system_columns),
            key: key.filter_map(|position| ids.get(*position).copied()).collect(),
            ..Self::default()
        }
    }

    pub fn all_columns(&self) -> impl Iterator<Item = &(String, ColumnId)> {
        self.columns.iter().chain(&self.system_columns)
    }

    pub fn rename(&mut self, alias: &ast::Alias) -> Result<()> {
        (self.name, self.schema) = (Some(alias.name.clone()), None);
        rename_columns(self.columns.iter_mut().map(|(name, _)| name), alias)
    }

    fn check_use(&self) -> Result<&Self> {
        let name = self.name.as_deref().unwrap_or("unnamed_join");
        match self.is_forbidden {
            true => Err(invalid_reference(format!(
                "invalid reference to FROM-clause entry for table \"{name}\""
            ))),
            false => Ok(self),
        }
    }
}

/// Gives the first columns the names that an alias lists.
pub(super) fn rename_columns<'n>(
    names: impl ExactSizeIterator<Item = &'n mut String>,
    alias: &ast::Alias,
) -> Result<()> {
    let (available, specified) = (names.len(), alias.columns.len());
    if specified > available {
        let message = format!(
            "table \"{}\" has {available} columns available but {specified} columns specified",
            alias.name
        );
        return Err(invalid_reference(message));
    }
    names.zip(&alias.columns).for_each(|(name, new)| name.clone_from(new));
    Ok(())
}

/// Finds the only column of a name in some ranges.
fn find_column<'r>(
    ranges: impl Iterator<Item = &'r Range>,
    name: &str,
) -> Result<Option<ColumnId>> {
    let mut matches = ranges.flat_map(|range| {
        range.all_columns().filter(|(own, _)| own == name).map(move |(_, id)| (range, *id))
    });
    match (matches.next(), matches.next()) {
        (Some(_), Some(_)) => {
            Err(SqlError::new(code::AMBIGUOUS, format!("column reference \"{name}\" is ambiguous")))
        }
        (Some((range, id)), None) => range.check_use().map(|_| Some(id)),
        (None, _) => Ok(None),
    }
}

impl<'a> Binder<'a> {
    /// Binds a query in a level of its own.
    pub fn in_level<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let level = Level::new(self.state);
        self.outer.push(std::mem::replace(&mut self.level, level));
        let bound = bind(self);
        if let Some(level) = self.outer.pop() {
            self.level = level;
        }
        bound
    }

    pub fn in_clause<T>(
        &mut self,
        clause: Clause,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let previous = std::mem::replace(&mut self.level.clause, clause);
        let bound = bind(self);
        self.level.clause = previous;
        bound
    }

    /// Binds a part that cannot see the first ranges.
    pub fn hiding<T>(
        &mut self,
        hidden: usize,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let previous = std::mem::replace(&mut self.level.hidden, hidden);
        let bound = bind(self);
        self.level.hidden = previous;
        bound
    }

    /// Returns the levels, innermost first.
    pub fn levels(&self) -> impl Iterator<Item = &Level<'a>> {
        [&self.level].into_iter().chain(self.outer.iter().rev())
    }

    pub fn levels_mut(&mut self) -> impl Iterator<Item = &mut Level<'a>> {
        [&mut self.level].into_iter().chain(self.outer.iter_mut().rev())
    }

    pub fn add_range(&mut self, range: Range) -> Result<()> {
        for (_, id) in range.all_columns() {
            self.tick()?;
            self.set_owner(*id, self.level.id, Role::Input);
        }
        let conflicts = |other: &Range| {
            other.name == range.name
                && (other.schema == range.schema
                    || other.schema.is_none()
                    || range.schema.is_none())
        };
        if let Some(name) = range.name.as_ref().filter(|_| self.level.ranges.iter().any(conflicts))
        {
            return Err(SqlError::new(
                "42712",
                format!("table name \"{name}\" specified more than once"),
            ));
        }
        self.level.ranges.push(range);
        Ok(())
    }

    /// Finds an unqualified column of the innermost query.
    pub fn local_column(&self, name: &str) -> Result<Option<ColumnId>> {
        find_column(self.level.visible().filter(|range| !range.is_joined), name)
    }

    fn range(&self, qualifier: &[String]) -> Result<&Range> {
        let (schema, name) = match qualifier {
            [name] => (None, name),
            [schema, name] => (Some(schema), name),
            [database, schema, name] if database == DATABASE => (Some(schema), name),
            _ => {
                let message = "a reference to another database is not supported";
                return Err(SqlError::not_supported(message));
            }
        };
        let is_in = |schema: &String, own: &String| {
            own == schema || schema == "pg_temp" && own.starts_with("pg_temp_")
        };
        for level in self.levels() {
            let mut found = level.visible().filter(|range| {
                range.name.as_ref() == Some(name)
                    && schema
                        .is_none_or(|it| range.schema.as_ref().is_some_and(|own| is_in(it, own)))
            });
            match (found.next(), found.next()) {
                (Some(_), Some(_)) => {
                    return Err(SqlError::new(
                        "42P09",
                        format!("table reference \"{name}\" is ambiguous"),
                    ));
                }
                (Some(range), None) => return range.check_use(),
                (None, _) => {}
            }
        }
        Err(SqlError::new(
            code::NO_TABLE,
            format!("missing FROM-clause entry for table \"{name}\""),
        ))
    }

    /// Binds a dotted name: a column, or else a whole row.
    pub fn name(&mut self, parts: &[String]) -> Result<Expr> {
        let Some((name, qualifier)) = parts.split_last() else {
            return Err(syntax_error("empty name"));
        };
        let unknown = || {
            let shown = if qualifier.is_empty() { format!("\"{name}\"") } else { parts.join(".") };
            SqlError::new(code::NO_COLUMN, format!("column {shown} does not exist"))
        };
        // `amount`, written for `amount_minor`, must not silently mean a column of an outer query.
        let find = |ranges: Vec<&Range>| match find_column(ranges.iter().copied(), name) {
            Ok(None) => self
                .suffix_hint(ranges.iter().flat_map(|range| &range.columns), name)
                .map(|hint| Err(unknown().hint(hint))),
            found => found.transpose(),
        };
        let found = match qualifier {
            [] => self
                .levels()
                .find_map(|level| find(level.visible().filter(|it| !it.is_joined).collect())),
            _ => find(vec![self.range(qualifier)?]),
        };
        match found.transpose()? {
            Some(id) => self.read(id),
            None if self.range(parts).is_ok() => self.whole_row(parts),
            None if SYSTEM_COLUMNS.contains(&name.as_str()) => {
                Err(SqlError::not_supported(format!("the system column {name} is not supported")))
            }
            None if qualifier.is_empty() => {
                let mut error = unknown();
                let ranges = self.level.visible().filter(|range| !range.is_joined);
                let known = ranges.flat_map(|range| &range.columns).take(HINTED_COLUMNS_MAX);
                let known = known.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");
                error.hint = (!known.is_empty()).then(|| format!("available columns: {known}"));
                Err(error)
            }
            None => Err(unknown()),
        }
    }

    /// Expands `*` or `name.*`.
    pub fn star(&mut self, qualifier: &[String]) -> Result<Vec<(String, Expr)>> {
        let columns: Vec<_> = match qualifier {
            [] if self.level.ranges.is_empty() => {
                return Err(syntax_error("SELECT * with no tables specified is not valid"));
            }
            [] => self
                .level
                .visible()
                .filter(|range| !range.is_joined)
                .flat_map(|range| range.columns.clone())
                .collect(),
            _ => self.range(qualifier)?.columns.clone(),
        };
        columns.into_iter().map(|(name, id)| Ok((name, self.read(id)?))).collect()
    }

    /// Binds a range as a value, which is NULL if an outer join found no row of it.
    pub fn whole_row(&mut self, qualifier: &[String]) -> Result<Expr> {
        let Range { is_scalar, marker, .. } = *self.range(qualifier)?;
        let mut columns = self.star(qualifier)?;
        if let Some((_, value)) = columns.pop_if(|_| is_scalar) {
            return Ok(value);
        }
        let row = record(columns);
        let Some(marker) = marker else { return Ok(row) };
        let otherwise = Expr::constant(Datum::Null, Type::RECORD).into();
        Ok(Expr::new(
            ExprKind::Case { branches: vec![(self.read(marker)?, row)], otherwise },
            Type::RECORD,
        ))
    }
}
