//! The checks of a single row, and PostgreSQL's errors for violated constraints.

use super::Store;
use crate::error::{Result, SqlError, code};
use crate::query::catalog::Relation;
use crate::session::transaction::result_error;
use crate::values;
use kanjo_expression::{WorkBudget, holds, unique_key};
use kanjo_sql_types::{ErrorSubject, io};
use kanjo_types::codec;
use kanjo_types::expression::{Expression, Step};
use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::{
    Column, ColumnType, Constraint, ForeignKey, ForeignKeyTarget, Rule, UniqueKey,
};
use kanjo_types::row::{ROW_BYTES_MAX, Value};
use std::collections::BTreeSet;

/// Maximum number of bytes of a value that an error shows of a row.
const SHOWN_BYTES_MAX: usize = 64;

/// Describes the operands for which the ledger cannot compute a step.
fn limitation(step: &Step) -> Option<&'static str> {
    Some(match step {
        Step::Lower | Step::Upper => "lower, upper or ILIKE on a cased letter outside Latin-1",
        Step::Matches { .. } => "a character class or case-insensitive match outside ASCII",
        Step::Like => "a LIKE pattern that ends with a backslash",
        Step::Substring => "a substring of negative length",
        Step::Add
        | Step::Subtract
        | Step::Extract(_)
        | Step::Cast(ColumnType::Date | ColumnType::Timestamp(_)) => {
            "arithmetic on an infinity or on a year after 9999"
        }
        _ => return None,
    })
}

/// Finds and describes the violations of one table's constraints.
#[derive(Clone, Copy)]
pub(crate) struct Violations<'a> {
    pub store: Store<'a>,
    pub relation: &'a Relation,
}

impl Violations<'_> {
    /// Checks `NOT NULL`, the ledger's limits and `CHECK` for a new row.
    pub(crate) fn check_row(self, row: &[Value]) -> Result<()> {
        let (definition, table) = (self.relation.table()?, &self.relation.record.name);
        for ((position, column), value) in (0..).zip(&definition.columns).zip(row) {
            if !value.is_null() {
                let subject = || format!("column \"{}\"", column.name);
                column.check_value(value).map_err(|result| result_error(result, &subject()))?;
            } else if !column.is_dropped()
                && (column.not_null || definition.key.contains(&position))
            {
                let name = &column.name;
                let message = format!(
                    "null value in column \"{name}\" of relation \"{table}\" violates not-null constraint"
                );
                return Err(
                    self.with_row(self.about_column(SqlError::new("23502", message), column), row)
                );
            }
        }
        if row.iter().map(codec::length).sum::<usize>() > ROW_BYTES_MAX {
            let message =
                format!("a row of \"{table}\" is too big: the limit is {ROW_BYTES_MAX} bytes");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        // PostgreSQL checks them in the order of their names.
        let outcomes = definition.constraints.iter().map(|it| (it, self.satisfies(it, row)));
        match outcomes.filter(|(_, holds)| *holds != Ok(true)).min_by_key(|(it, _)| &it.name) {
            None => Ok(()),
            Some((_, Err(error))) => Err(error),
            Some((Constraint { name, .. }, Ok(_))) => {
                let message = format!(
                    "new row for relation \"{table}\" violates check constraint \"{name}\""
                );
                Err(self.with_row(self.about(SqlError::new("23514", message), name), row))
            }
        }
    }

    /// Returns false if this is a `CHECK` constraint that the row violates.
    pub(crate) fn satisfies(self, constraint: &Constraint, row: &[Value]) -> Result<bool> {
        let Rule::Check { expression, .. } = &constraint.rule else { return Ok(true) };
        let result = holds(expression, self.relation.table()?, row, &WorkBudget::default());
        result.map_err(|result| self.not_evaluated(result, &constraint.name, [expression]))
    }

    /// Returns the bytes that no other row may have for this key, unless the row is exempt.
    pub(crate) fn unique_key(self, key: &UniqueKey, row: &[Value]) -> Result<Option<Vec<u8>>> {
        let definition = self.relation.table()?;
        unique_key(definition, key, row).map_err(|result| {
            let known = definition.unique_keys().find(|(_, other)| *other == key);
            let name = known.map_or("", |(constraint, _)| &constraint.name);
            self.not_evaluated(result, name, key.computed.iter().chain(&key.filter))
        })
    }

    /// Returns the error for a row on which the programs of a constraint fail.
    fn not_evaluated<'e>(
        self,
        result: ResultCode,
        name: &str,
        programs: impl IntoIterator<Item = &'e Expression>,
    ) -> SqlError {
        let subject = format!("constraint \"{name}\"");
        let steps = programs.into_iter().flat_map(|program| &program.0);
        let causes = Vec::from_iter(steps.filter_map(limitation).collect::<BTreeSet<_>>());
        if result != ResultCode::NotComputable || causes.is_empty() {
            return result_error(result, &subject);
        }
        let message = format!("{} is not supported in {subject}", causes.join(", or "));
        self.about(SqlError::not_supported(message), name)
    }

    fn subject(self) -> ErrorSubject {
        let record = &self.relation.record;
        ErrorSubject {
            schema: record.schema.clone(),
            table: record.name.clone(),
            ..ErrorSubject::default()
        }
    }

    /// Adds the fields that name the table and a constraint.
    pub(crate) fn about(self, error: SqlError, constraint: &str) -> SqlError {
        error.subject(ErrorSubject { constraint: Some(constraint.to_owned()), ..self.subject() })
    }

    /// Adds the fields that name the table and a column.
    pub(crate) fn about_column(self, error: SqlError, column: &Column) -> SqlError {
        error.subject(ErrorSubject { column: Some(column.name.clone()), ..self.subject() })
    }

    fn text(self, value: &Value, column: &Column) -> String {
        let datum = values::to_datum(value, column).ok().filter(|datum| !datum.is_null());
        let text = datum
            .and_then(|it| io::to_text(&it, values::sql_type(column).0, self.store.context).ok());
        text.unwrap_or_else(|| values::value_text(value, column))
    }

    fn with_row(self, error: SqlError, row: &[Value]) -> SqlError {
        let (Ok(definition), true) = (self.relation.table(), self.store.may_read(self.relation))
        else {
            return error;
        };
        let shown = definition.visible().map(|(position, column)| {
            let mut text = self.text(definition.value(row, position), column);
            if text.len() > SHOWN_BYTES_MAX {
                text.replace_range(text.floor_char_boundary(SHOWN_BYTES_MAX).., "...");
            }
            text
        });
        error.detail(format!("Failing row contains ({}).", shown.collect::<Vec<_>>().join(", ")))
    }

    /// Adds the detail `Key (a, b)=(1, x) <predicate>.`
    pub(crate) fn with_key(
        self,
        error: SqlError,
        columns: &[u16],
        key: &[Value],
        predicate: &str,
    ) -> SqlError {
        let definition = self.relation.table().ok().filter(|_| self.store.may_read(self.relation));
        let Some(definition) = definition.filter(|_| !columns.is_empty()) else {
            return error.detail(format!("Key {predicate}."));
        };
        let columns = columns.iter().filter_map(|position| definition.column(*position));
        let (names, texts): (Vec<_>, Vec<_>) = columns
            .zip(key)
            .map(|(column, value)| (column.name.as_str(), self.text(value, column)))
            .unzip();
        error.detail(format!("Key ({})=({}) {predicate}.", names.join(", "), texts.join(", ")))
    }

    pub(crate) fn duplicate(self, name: &str, columns: &[u16], key: &[Value]) -> SqlError {
        let message = format!("duplicate key value violates unique constraint \"{name}\"");
        self.with_key(
            self.about(SqlError::new("23505", message), name),
            columns,
            key,
            "already exists",
        )
    }

    /// Returns whether a key has a target only as PostgreSQL compares it with `char(n)` columns.
    fn has_padded_target(self, key: &ForeignKey, values: &[Value]) -> Result<bool> {
        let Some((target, columns)) = key.rows() else { return Ok(false) };
        let target = self.store.scope.catalog.get(target).and_then(|it| it.record.table());
        let trim = |(value, at): (&Value, &u16)| match (value, target.and_then(|it| it.column(*at)))
        {
            (Value::Text(text), Some(Column { kind: ColumnType::Char(_), .. })) => {
                Value::Text(text.trim_end_matches(' ').to_owned())
            }
            _ => value.clone(),
        };
        let trimmed: Vec<_> = values.iter().zip(columns).map(trim).collect();
        Ok(trimmed != values && self.store.has_target(key, &trimmed)?)
    }

    /// Returns the error for a row whose foreign key has no target.
    pub(crate) fn no_target(self, name: &str, key: &ForeignKey, values: &[Value]) -> SqlError {
        if self.has_padded_target(key, values) == Ok(true) {
            let message = "trailing spaces in a foreign key to a char(n) column are not supported";
            return self.about(SqlError::not_supported(message), name);
        }
        let table = &self.relation.record.name;
        let message = format!(
            "insert or update on table \"{table}\" violates foreign key constraint \"{name}\""
        );
        let target = match &key.target {
            ForeignKeyTarget::Rows { relation, .. } => {
                self.store.scope.catalog.get(*relation).map_or("", |target| &target.record.name)
            }
            ForeignKeyTarget::Ledger(table) => crate::ddl::ledger_table_name(*table),
        };
        let predicate = format!("is not present in table \"{target}\"");
        self.with_key(
            self.about(SqlError::new("23503", message), name),
            &key.columns,
            values,
            &predicate,
        )
    }

    /// Returns the error for the removal of a target that a row of this table references.
    pub(super) fn still_referenced(
        self,
        name: &str,
        key: &ForeignKey,
        values: &[Value],
    ) -> SqlError {
        let target = key
            .rows()
            .and_then(|(target, columns)| Some((self.store.scope.catalog.get(target)?, columns)));
        let Some((target, columns)) = target else { return self.no_target(name, key, values) };
        let (parent, table) = (&target.record.name, &self.relation.record.name);
        let message = format!(
            "update or delete on table \"{parent}\" violates foreign key constraint \"{name}\" on table \"{table}\""
        );
        let (error, predicate) = (
            SqlError::new("23503", message),
            format!("is still referenced from table \"{table}\""),
        );
        Violations { relation: target, ..self }.with_key(
            self.about(error, name),
            columns,
            values,
            &predicate,
        )
    }
}
