//! What DDL does to existing rows: it validates, rewrites or deletes them.

use super::Editor;
use super::editor::Draft;
use crate::dml::{self, Store, Violations};
use crate::enums::EnumColumns;
use crate::error::{Result, SqlError};
use crate::query::catalog::{Relation, check_privilege};
use crate::session::locks::Mode;
use crate::session::transaction::next_row_id;
use kanjo_sql_engine::bound::Expr;
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_engine::execute;
use kanjo_sql_types::Environment as _;
use kanjo_types::relation::{Column, ColumnState, Constraint, Definition, RIGHT_DELETE, Rule};
use kanjo_types::row::Value;
use kanjo_types::{Hash, RelationId};
use std::collections::HashSet;
use std::sync::Arc;

/// The memory of an entry of a set of keys apart from the key, in bytes.
const ENTRY_BYTES: usize = 48;

/// Checks `NOT NULL` for a value of an existing row.
fn check_not_null(violations: Violations<'_>, column: &Column, value: &Value) -> Result<()> {
    if !(column.not_null && value.is_null()) || column.is_dropped() {
        return Ok(());
    }
    let message = format!(
        "column \"{}\" of relation \"{}\" contains null values",
        column.name, violations.relation.record.name
    );
    Err(violations.about_column(SqlError::new("23502", message), column))
}

fn duplicated(violations: Violations<'_>, name: &str, columns: &[u16], key: &[Value]) -> SqlError {
    let error = SqlError::new("23505", format!("could not create unique index \"{name}\""));
    violations.with_key(violations.about(error, name), columns, key, "is duplicated")
}

impl Editor {
    /// Returns whether a table has no rows. If so, the commit depends on it.
    pub(super) fn is_empty(&self, table: &Relation) -> Result<bool> {
        let store = self.store()?;
        let is_empty = store.find(table, &[], &[], 1)?.is_empty();
        if is_empty {
            store.record(|reads| reads.all(table.record.number));
        }
        Ok(is_empty)
    }

    /// Checks that no row has NULL in those of the columns that are `NOT NULL`.
    pub(super) fn validate_columns(&self, table: &Relation, columns: &[u16]) -> Result<()> {
        let (store, definition) = (self.store()?, table.table()?);
        store.scan(table, |row| {
            let mut columns = columns.iter().filter_map(|at| {
                Some((definition.column(*at)?, definition.value(&row.values, *at)))
            });
            columns.try_for_each(|(column, value)| {
                check_not_null(Violations { store, relation: table }, column, value)
            })
        })
    }

    /// Checks that all rows satisfy a constraint.
    pub(super) fn validate(&self, table: &Relation, constraint: &Constraint) -> Result<()> {
        let (store, definition, name) = (self.store()?, table.table()?, &constraint.name);
        let (violations, mut keys, mut bytes) =
            (Violations { store, relation: table }, HashSet::new(), 0);
        let result = store.scan(table, |row| {
            let project =
                |columns| definition.values(&row.values, columns).cloned().collect::<Vec<_>>();
            match &constraint.rule {
                Rule::Check { .. } if violations.satisfies(constraint, &row.values)? => Ok(()),
                Rule::Check { .. } => {
                    let message = format!(
                        "check constraint \"{name}\" of relation \"{}\" is violated by some row",
                        table.record.name
                    );
                    Err(violations.about(SqlError::new("23514", message), name))
                }
                Rule::Foreign(key) => {
                    let values = project(&key.columns);
                    if store.has_target(key, &values)? {
                        Ok(())
                    } else {
                        Err(violations.no_target(name, key, &values))
                    }
                }
                Rule::Unique(unique) => {
                    let Some(key) = violations.unique_key(unique, &row.values)? else {
                        return Ok(());
                    };
                    self.context.reserve_memory(ENTRY_BYTES + key.len())?;
                    bytes += ENTRY_BYTES + key.len();
                    if keys.insert(key) {
                        Ok(())
                    } else {
                        Err(duplicated(
                            violations,
                            name,
                            &unique.columns,
                            &project(&unique.columns),
                        ))
                    }
                }
            }
        });
        self.context.release_memory(bytes);
        result
    }

    /// Saves a definition and writes the rows that change. Each of the `computed` columns gets the
    /// value of an expression over the old row, and a new hidden column gets a row id.
    pub(super) fn rewrite(
        &mut self,
        draft: Draft,
        computed: &[(u16, Expr)],
    ) -> Result<Arc<Relation>> {
        // The old rows must be read with the old definition, in the step before the change.
        let (before, old, writes) =
            (Arc::clone(&self.context), Arc::clone(&draft.relation), self.context.writes());
        self.check_owner(&old)?;
        self.context.session.lock_table(&old, Mode::Definition, true)?;
        let (new, scope) = (self.save(draft)?, before.scope()?);
        let (store, from, to) = (self.store()?, old.table()?, new.table()?);
        store.record(|reads| reads.all(new.record.number));
        let scan = |visit: &mut dyn FnMut(crate::providers::LiveRow) -> Result<()>| {
            crate::providers::all_rows(scope, &writes, &old, before.as_ref(), visit)
        };
        let moves =
            from.key != to.key || computed.iter().any(|(position, _)| to.key.contains(position));
        if moves {
            scan(&mut |row| store.write(&new, row.key, row.before, None))?;
        }
        let violations = Violations { store, relation: &new };
        let enums = [from, to].map(|table| self.enums_of(table));
        scan(&mut |row| {
            let values = self.rewritten(from, to, &enums, &row.values, computed)?;
            to.columns
                .iter()
                .zip(&values)
                .try_for_each(|(column, value)| check_not_null(violations, column, value))?;
            if !moves && values == *row.values {
                return Ok(());
            }
            let key = Store::key(&new, &values)?;
            if moves && store.row(new.record.number, key)?.is_some() {
                let name =
                    to.unique_over(&to.key).map_or("row key", |(constraint, _)| &constraint.name);
                return Err(duplicated(
                    violations,
                    name,
                    &to.key,
                    &to.values(&values, &to.key).cloned().collect::<Vec<_>>(),
                ));
            }
            store.write(
                &new,
                key,
                if moves { Hash::ZERO } else { row.before },
                Some(Arc::new(values)),
            )
        })?;
        Ok(Arc::clone(&new))
    }

    fn rewritten(
        &self,
        from: &Definition,
        to: &Definition,
        [old_enums, enums]: &[EnumColumns; 2],
        old: &[Value],
        computed: &[(u16, Expr)],
    ) -> Result<Vec<Value>> {
        let row = if computed.is_empty() { Vec::new() } else { old_enums.to_row(from, old)? };
        let value = |(position, column): (u16, &Column)| match computed
            .iter()
            .find(|(at, _)| *at == position)
        {
            Some((_, expr)) => {
                let datum = execute::evaluate(expr, &row, self.context.as_ref())?;
                enums.to_value(&datum, position, column)
            }
            None if column.is_dropped() => Ok(Value::Null),
            None if column.state == ColumnState::Hidden && from.column(position).is_none() => {
                Ok(next_row_id())
            }
            None => Ok(to.value(old, position).clone()),
        };
        (0..).zip(&to.columns).map(value).collect()
    }

    pub(super) fn truncate(
        &mut self,
        names: &[QualifiedName],
        restarts: bool,
        cascade: bool,
    ) -> Result<()> {
        let mut tables =
            names.iter().map(|name| self.find(name, "relation")).collect::<Result<Vec<_>>>()?;
        let mut numbers: HashSet<RelationId> = HashSet::new();
        tables.retain(|table| numbers.insert(table.record.number));
        let mut next = 0;
        while let Some(table) = tables.get(next).cloned() {
            next += 1;
            table.table()?;
            self.context.check_may_change(&table, "TRUNCATE")?;
            check_privilege(&table.record, Some(self.user), RIGHT_DELETE)?;
            for (other, ..) in self
                .catalog
                .references_to(table.record.number)
                .filter(|(it, ..)| numbers.insert(it.record.number))
            {
                let (name, target) = (&other.record.name, &table.record.name);
                if !cascade {
                    return Err(SqlError::not_supported(
                        "cannot truncate a table referenced in a foreign key constraint",
                    )
                    .detail(format!("Table \"{name}\" references \"{target}\"."))
                    .hint(format!(
                        "Truncate table \"{name}\" at the same time, or use TRUNCATE ... CASCADE."
                    )));
                }
                self.context.notice(format!("truncate cascades to table \"{name}\""));
                tables.push(Arc::clone(other));
            }
        }
        let store = self.store()?;
        for table in &tables {
            self.context.session.lock_table(table, Mode::Definition, true)?;
            store.record(|reads| reads.all(table.record.number));
            match table.is_temporary() {
                true => self.context.session.change_temporary(|it| it.truncate(table))?,
                false => store.scan(table, |row| store.write(table, row.key, row.before, None))?,
            }
            for (_, sequence) in self.catalog.owned_sequences(&table.record).filter(|_| restarts) {
                self.check_owner(sequence)?;
                dml::reset_sequence(sequence, Some(sequence.sequence()?.start), &self.context)?;
            }
        }
        Ok(())
    }
}
