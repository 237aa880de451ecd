//! The engine's [`TableWriter`] for user-defined tables.

use super::changes::{Changes, duplicate};
use super::store::project;
use super::{Store, Violations};
use crate::enums::EnumColumns;
use crate::error::{Result, SqlError};
use crate::providers::LiveRow;
use crate::query::catalog::Relation;
use crate::session::locks::{Key, Mode};
use crate::session::transaction::{Purpose, WriteSet, next_row_id};
use crate::values;
use kanjo_sql_engine::catalog::{Conflict, Row, TableWriter};
use kanjo_sql_types::{Datum, Environment};
use kanjo_types::record::RowKey;
use kanjo_types::relation::{Column, ColumnState, Deferral, UniqueKey};
use kanjo_types::row::{Value, relation_of_key, sort_key};
use std::sync::Arc;

struct Writer {
    relation: Arc<Relation>,
    enums: Arc<EnumColumns>,
    changes: Changes,
}

/// Starts a statement's changes to a table. The caller has checked the privileges.
pub(crate) fn writer(
    relation: &Arc<Relation>,
    enums: &Arc<EnumColumns>,
    env: &dyn Environment,
) -> Result<Box<dyn TableWriter>> {
    let store = Store::of(env)?;
    store.context.check_may_change(relation, "a change")?;
    relation.table()?;
    store.context.session.lock_table(relation, Mode::RowExclusive, true)?;
    let (relation, enums) = (Arc::clone(relation), Arc::clone(enums));
    Ok(Box::new(Writer { relation, enums, changes: Changes::default() }))
}

/// Returns whether the statement has written the row. Each write stores a new `Arc`.
fn is_written(store: Store<'_>, key: RowKey) -> bool {
    let version = |writes: &WriteSet| {
        let row = writes.holding(relation_of_key(key)).rows.get(&key);
        row.map(|row| row.values.as_ref().map(Arc::as_ptr))
    };
    version(&store.context.writes()) != version(&store.scope.writes)
}

impl Writer {
    /// Converts a row for storage. Hidden columns keep their values in `old`, or get a row id.
    fn stored(&self, row: &[Datum], old: Option<&LiveRow>) -> Result<Vec<Value>> {
        let definition = self.relation.table()?;
        let value =
            |((position, column), datum): ((u16, &Column), &Datum)| match (column.state, old) {
                (ColumnState::Visible, _) => self.enums.to_value(datum, position, column),
                (ColumnState::Hidden, Some(old)) => {
                    Ok(definition.value(&old.values, position).clone())
                }
                (ColumnState::Hidden, None) if definition.key == [position] => Ok(next_row_id()),
                _ => Ok(Value::Null),
            };
        (0..).zip(&definition.columns).zip(row).map(value).collect()
    }

    /// Returns the stored version of a row that the statement has read, unless it has written it.
    fn unwritten(&self, store: Store<'_>, row: &[Datum]) -> Result<Option<LiveRow>> {
        let (definition, number) = (self.relation.table()?, self.relation.record.number);
        let key = definition.key.iter().filter_map(|position| row.get(usize::from(*position)));
        let key = Store::key_of(&self.relation, &self.enums, key)?;
        if is_written(store, key) { Ok(None) } else { store.row(number, key) }
    }

    /// Records that no row has this key, so that a concurrent insertion is a conflict.
    fn record_absence(&self, store: Store<'_>, key: &UniqueKey, row: &[Value]) -> Result<()> {
        let (number, values) =
            (self.relation.record.number, project(&self.relation, row, &key.columns)?);
        if key.columns == self.relation.table()?.key {
            store.record_row(&self.relation, Store::key(&self.relation, row)?);
        } else if key.is_plain() && !values.iter().any(Value::is_null) {
            let bytes = sort_key(&values);
            store.scope.record(Purpose::Search, number, 1, |reads| {
                reads.values(number, &key.columns, &bytes, &bytes);
            });
        }
        Ok(())
    }
}

impl TableWriter for Writer {
    fn insert(&mut self, row: Row, env: &dyn Environment) -> Result<Row> {
        self.changes.put(Store::of(env)?, &self.relation, None, self.stored(&row, None)?)?;
        Ok(row)
    }

    fn update(&mut self, old: &[Datum], new: Row, env: &dyn Environment) -> Result<Option<Row>> {
        let store = Store::of(env)?;
        let Some(old) = self.unwritten(store, old)? else { return Ok(None) };
        self.changes.put(store, &self.relation, Some(&old), self.stored(&new, Some(&old))?)?;
        Ok(Some(new))
    }

    fn delete(&mut self, old: &[Datum], env: &dyn Environment) -> Result<bool> {
        let store = Store::of(env)?;
        let Some(old) = self.unwritten(store, old)? else { return Ok(false) };
        self.changes.delete(store, &self.relation, old).map(|()| true)
    }

    fn conflict(
        &mut self,
        row: &[Datum],
        indexes: &[usize],
        env: &dyn Environment,
    ) -> Result<Option<Conflict>> {
        let (store, definition) = (Store::of(env)?, self.relation.table()?);
        let (violations, row) =
            (Violations { store, relation: &self.relation }, self.stored(row, None)?);
        violations.check_row(&row)?;
        store.context.retry_on_duplicate();
        let arbiters =
            values::unique_indexes(definition).enumerate().filter(|(at, _)| indexes.contains(at));
        for (_, (constraint, key)) in arbiters {
            if constraint.deferral != Deferral::NotDeferrable {
                let message =
                    "ON CONFLICT does not support deferrable unique constraints as arbiters";
                return Err(violations.about(SqlError::new("55000", message), &constraint.name));
            }
            if let Some(other) = duplicate(violations, key, None, &row)? {
                store.record_row(&self.relation, other.key);
                if let Some(value) = violations.unique_key(key, &row)? {
                    let value = Key::value(self.relation.record.number, constraint, &value);
                    store.context.session.await_value(value)?;
                }
                let row = self.enums.to_row(definition, &other.values)?;
                return Ok(Some(Conflict { row, is_own: is_written(store, other.key) }));
            }
            self.record_absence(store, key, &row)?;
        }
        Ok(None)
    }

    fn finish(self: Box<Self>, env: &dyn Environment) -> Result<()> {
        self.changes.finish(Store::of(env)?)
    }
}
