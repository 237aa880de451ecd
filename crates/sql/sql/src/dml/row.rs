//! Per-row operations: defaults, validation, key encoding and pending writes.

use super::constraints::unique_violation;
use super::lookup::{Fingerprint, fingerprint};
use super::{DmlContext, definition};
use crate::ddl::{self, Relation};
use crate::error::{SqlError, code};
use crate::providers::relation::{RowState, read_row};
use crate::query::catalog::check_privilege;
use crate::session::transaction::PendingWrite;
use kanjo_ledger::ops::tables::expression::{WorkBudget, holds};
use kanjo_types::Hash;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::relation::{Column, Constraint, Definition, RIGHT_SELECT};
use kanjo_types::row::{Value, row_key};
use std::sync::Arc;

/// Formats column values for an error detail: `(a, b)=(1, x)`.
pub(super) fn format_values(definition: &Definition, columns: &[u16], values: &[Value]) -> String {
    let names: Vec<&str> = columns
        .iter()
        .filter_map(|at| definition.columns.get(usize::from(*at)))
        .map(|column| column.name.as_str())
        .collect();
    let values = columns.iter().map(|at| {
        let kind = definition.type_of(*at);
        let text = kind.and_then(|kind| ddl::format_value(definition.value(values, *at), kind));
        text.unwrap_or_else(|| "null".to_owned())
    });
    format!("({})=({})", names.join(", "), values.collect::<Vec<String>>().join(", "))
}

/// Encodes the primary key of a row.
pub(super) fn key_of(relation: &Relation, values: &[Value]) -> Result<RowKey, SqlError> {
    let definition = definition(relation)?;
    let key = definition.values(values, &definition.primary);
    if key.clone().any(Value::is_null) {
        let null = definition.primary.iter().find(|at| definition.value(values, **at).is_null());
        let name = null.and_then(|at| definition.columns.get(usize::from(*at)));
        return Err(not_null_violation(relation, name.map_or("", |column| &column.name)));
    }
    row_key(relation.record.number, key).ok_or_else(|| {
        let message = "the primary key is too long: its encoding must not exceed 1,024 bytes";
        SqlError::new(code::LIMIT_EXCEEDED, message)
    })
}

fn not_null_violation(relation: &Relation, column: &str) -> SqlError {
    let table = &relation.record.name;
    let message = format!(
        "null value in column \"{column}\" of relation \"{table}\" violates not-null constraint"
    );
    SqlError::new("23502", message).subject(relation, None, Some(column))
}

/// Converts a ledger result code to an SQL error with the ledger's description.
pub(crate) fn result_error(result: ResultCode, context: &str) -> SqlError {
    let message = result.message();
    let message =
        if context.is_empty() { message.to_owned() } else { format!("{context}: {message}") };
    SqlError::new(result.sqlstate(), message)
}

impl DmlContext<'_> {
    /// Evaluates a column's default.
    pub(super) fn default_value(&self, column: &Column) -> Result<Value, SqlError> {
        ddl::default_value(column, &self.default_inputs()?)
    }

    /// Checks the single-row constraints that the ledger enforces: NOT NULL, types and CHECK.
    pub(super) fn check(&self, relation: &Relation, values: &[Value]) -> Result<(), SqlError> {
        let definition = definition(relation)?;
        for (column, value) in definition.columns.iter().zip(values) {
            if column.not_null && value.is_null() {
                return Err(not_null_violation(relation, &column.name));
            }
            column
                .kind
                .check(value)
                .map_err(|result| result_error(result, &format!("column \"{}\"", column.name)))?;
        }
        for constraint in &definition.constraints {
            let Constraint::Check { name, expression } = constraint else { continue };
            let is_satisfied = holds(expression, definition, values, &WorkBudget::default());
            let is_satisfied = is_satisfied
                .map_err(|result| result_error(result, &format!("constraint \"{name}\"")))?;
            if !is_satisfied {
                let table = &relation.record.name;
                let message = format!(
                    "new row for relation \"{table}\" violates check constraint \"{name}\""
                );
                let columns: Vec<u16> = (0u16..).take(definition.columns.len()).collect();
                // A cascade can reach tables that the author may not read.
                let may_see =
                    check_privilege(&relation.record, Some(self.author.user), RIGHT_SELECT).is_ok();
                let detail = match may_see {
                    true => {
                        format!("Failing row: {}.", format_values(definition, &columns, values))
                    }
                    false => "The row belongs to a table that you may not read.".to_owned(),
                };
                let hint = format!(
                    "the constraint is CHECK ({})",
                    ddl::expression_text(expression, definition)
                );
                let error = SqlError::new("23514", message).detail(detail).hint(hint);
                return Err(error.subject(relation, Some(name), None));
            }
        }
        Ok(())
    }

    /// Returns the row with `key` as the transaction sees it.
    pub(super) fn current_row(&self, key: RowKey) -> Result<RowState, SqlError> {
        read_row(&self.scope.snapshot, &self.drafts, key)
    }

    /// Adds a new row to the pending writes, failing if its key exists.
    pub(super) fn insert_row(
        &mut self,
        relation: &Arc<Relation>,
        values: Arc<Vec<Value>>,
    ) -> Result<(), SqlError> {
        let key = key_of(relation, &values)?;
        let (before, current_row) = self.current_row(key)?;
        if current_row.is_some() {
            // Record the read: a client that rolls back to a savepoint may act on this error.
            if let Some(reads) = &self.scope.reads {
                reads.lock().range(relation.record.number, key, key);
            }
            let definition = definition(relation)?;
            let detail = format_values(definition, &definition.primary, &values);
            let name = format!("{}_pkey", relation.record.name);
            return Err(unique_violation(relation, &name, &detail));
        }
        self.write_row(relation, key, before, Some(values))
    }

    pub(super) fn write_row(
        &mut self,
        relation: &Arc<Relation>,
        key: RowKey,
        before: Hash,
        values: Option<Arc<Vec<Value>>>,
    ) -> Result<(), SqlError> {
        let (number, definition) = (relation.record.number, definition(relation)?);
        if !self.written.contains_key(&key) {
            let old = self.current_row(key)?.1;
            self.written.insert(key, (Arc::clone(relation), old));
        }
        let fingerprints: Vec<Fingerprint> = match &values {
            Some(values) => definition
                .constraints
                .iter()
                .filter_map(|constraint| match constraint {
                    Constraint::Unique { columns, .. } | Constraint::Foreign { columns, .. } => {
                        Some(fingerprint(number, columns, definition.values(values, columns)))
                    }
                    Constraint::Check { .. } => None,
                })
                .collect(),
            None => Vec::new(),
        };
        let draft = PendingWrite { relation: number, before, values };
        let drafts = self.drafts();
        drafts.marks.extend(fingerprints.into_iter().map(|mark| (mark, key)));
        drafts.write(key, draft)
    }
}
