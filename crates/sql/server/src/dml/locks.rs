//! The locks that changes and constraint checks take.
//!
//! | Action | Locks |
//! |---|---|
//! | Updating or deleting a row | The row |
//! | Adding or removing a unique value | The value, whether or not a row has it |
//! | Referencing a row | The row, against a change of its keys |
//! | Removing a referenced key | The referencing value, only so that a new reference is noticed |

use super::Store;
use crate::enums::EnumColumns;
use crate::error::Result;
use crate::providers::LiveRow;
use crate::query::catalog::Relation;
use crate::session::locks::{Key, Mode, keeps_keys};
use kanjo_sql_engine::catalog::{LockStrength, LockWait, RowLock};
use kanjo_sql_types::Datum;
use kanjo_types::record::RowKey;
use kanjo_types::relation::Constraint;
use kanjo_types::row::{Value, sort_key};

impl Store<'_> {
    /// Locks a row by the values of its key. Returns false if it is to be skipped.
    pub(crate) fn lock_row(
        self,
        table: &Relation,
        enums: &EnumColumns,
        key: &[Datum],
        lock: RowLock,
    ) -> Result<bool> {
        let (session, key) = (&self.context.session, Store::key_of(table, enums, key)?);
        let is_locked = !session.lock_table(table, Mode::RowShare, true)?
            || session.lock_row(Key::Row(key), lock, &table.record.name)?;
        // Such a search records nothing itself, and the lock may be weak or released early.
        if is_locked && lock.wait == LockWait::SkipLocked {
            self.record_row(table, key);
        }
        Ok(is_locked)
    }

    /// Locks what an insertion, update or deletion changes.
    pub(super) fn lock_change(
        self,
        table: &Relation,
        old: Option<&LiveRow>,
        new: Option<&[Value]>,
    ) -> Result<()> {
        let (session, definition) = (&self.context.session, table.table()?);
        if !session.lock_table(table, Mode::RowExclusive, true)? {
            return Ok(());
        }
        if let Some(old) = old.filter(|old| !old.before.is_zero()) {
            let is_kept = new.is_some_and(|new| keeps_keys(definition, &old.values, new));
            let strength = if is_kept { LockStrength::NoKeyUpdate } else { LockStrength::Update };
            session.lock_implicitly(Key::Row(old.key).with(strength.into()))?;
        }
        if !session.locks_constraints() {
            return Ok(());
        }
        let [old, new] = [old.map(|old| old.values.as_slice()), new].map(|row| {
            row.map(|row| Key::unique_values(table.record.number, definition, row))
                .unwrap_or_default()
        });
        let mut changed =
            old.iter().chain(&new).filter(|key| old.contains(key) != new.contains(key));
        changed.try_for_each(|key| session.lock_implicitly(key.clone().with(Mode::Exclusive)))
    }

    /// Locks the row that a foreign key references.
    pub(super) fn lock_target(self, table: &Relation, row: RowKey) -> Result<()> {
        self.lock_for_constraint(table, Key::Row(row), LockStrength::KeyShare.into())
    }

    /// Locks the value of a foreign key whose target is removed.
    pub(super) fn lock_reference(
        self,
        table: &Relation,
        constraint: &Constraint,
        values: &[Value],
    ) -> Result<()> {
        let key = Key::value(table.record.number, constraint, &sort_key(values));
        self.lock_for_constraint(table, key, Mode::Share)
    }

    fn lock_for_constraint(self, table: &Relation, key: Key, mode: Mode) -> Result<()> {
        let session = &self.context.session;
        match session.lock_table(table, Mode::RowShare, true)? && session.locks_constraints() {
            true => session.lock_implicitly(key.with(mode)),
            false => Ok(()),
        }
    }
}
