//! The locks on tables, rows, values, definitions and wallets, and `LOCK TABLE`.
//!
//! A statement that has waited for one of them may have to [restart](crate::session::restart).

use super::{Grant, Key, Lock, Mode};
use crate::error::{Result, SqlError, SqlResultExt as _};
use crate::pg_catalog::oid;
use crate::query::StatementContext;
use crate::query::catalog::Relation;
use crate::session::Session;
use crate::session::backend::Backend;
use crate::session::transaction::conflicts::is_redefined;
use kanjo_sql_engine::catalog::{self as engine, LockWait, Privilege, QualifiedName, RowLock};
use kanjo_types::relation::RelationRecord;
use kanjo_types::{Operation, RelationId};
use std::collections::BTreeSet;

/// The number of locks from which a transaction takes no more for constraints. A bulk load then
/// needs no memory for them, and learns of a conflict at its commit.
const CONSTRAINT_LOCKS_MAX: usize = 16_384;

fn unavailable(what: &str, name: &str) -> SqlError {
    SqlError::new("55P03", format!("could not obtain lock on {what} \"{name}\""))
}

impl Session {
    /// Locks a table, and returns whether its rows need locks of their own.
    pub(crate) fn lock_table(&self, table: &Relation, mode: Mode, waits: bool) -> Result<bool> {
        // Nobody else sees a table that the transaction has created.
        if table.hash.is_zero() || !self.takes_locks() {
            return Ok(false);
        }
        let number = table.record.number;
        let is_outdated = match self.acquire(Key::Table(number).with(mode), waits)? {
            Grant::Denied => return Err(unavailable("relation", &table.record.name)),
            Grant::AlreadyHeld => false,
            Grant::Immediate if mode < Mode::Share => false,
            Grant::Immediate => !self.snapshot()?.later_changes(number, None, 1).sql()?.is_empty(),
            Grant::AfterWait => true,
        };
        if is_outdated {
            self.abandon_attempt()?;
        }
        Ok(self.locks.lock().modes(Key::Table(number), u64::MAX).all(|mode| mode < Mode::Exclusive))
    }

    /// Waits while another transaction has locked a relation against readers.
    pub(in crate::session) fn await_readable(&self, relation: RelationId) -> Result<()> {
        match self.pass(Key::Table(relation).with(Mode::Read), true)? {
            Grant::AfterWait => self.abandon_attempt(),
            _ => Ok(()),
        }
    }

    /// Locks a row of a table, or a wallet. Returns false if it is to be skipped.
    pub(crate) fn lock_row(&self, key: Key, lock: RowLock, table: &str) -> Result<bool> {
        let is_wallet = matches!(key, Key::Wallet(..));
        match self.acquire(key.with(lock.strength.into()), lock.wait == LockWait::Wait)? {
            Grant::Denied if lock.wait == LockWait::SkipLocked => return Ok(false),
            Grant::Denied => return Err(unavailable("row in relation", table)),
            Grant::AfterWait => self.note_wait(),
            // The store does not list the wallets that have changed, so any block may have.
            Grant::Immediate if is_wallet => self.note_wait(),
            Grant::Immediate | Grant::AlreadyHeld => {}
        }
        Ok(true)
    }

    /// Returns whether the transaction still takes locks for constraints.
    pub(crate) fn locks_constraints(&self) -> bool {
        self.locks.lock().transaction.len() < CONSTRAINT_LOCKS_MAX
    }

    /// Acquires a lock that a change implies.
    pub(crate) fn lock_implicitly(&self, lock: Lock) -> Result<()> {
        if self.takes_locks() && self.acquire(lock, true)? == Grant::AfterWait {
            self.note_wait();
        }
        Ok(())
    }

    /// Waits for a transaction that is adding or removing a unique value.
    pub(crate) fn await_value(&self, value: Key) -> Result<()> {
        if self.pass(value.with(Mode::Share), true)? == Grant::AfterWait {
            self.note_wait();
        }
        Ok(())
    }

    /// Locks the name that a relation is about to get.
    pub(crate) fn lock_name(&self, schema: &str, name: &str) -> Result<()> {
        self.lock_implicitly(Key::name(schema, name).with(Mode::Exclusive))
    }

    /// Locks a relation whose record is about to change. A change of grants waits for no writer,
    /// because the owner must be able to revoke the privileges of one that never ends.
    pub(crate) fn lock_definition(&self, old: &Relation, new: &RelationRecord) -> Result<()> {
        if (&old.record.schema, &old.record.name) != (&new.schema, &new.name) {
            self.lock_name(&new.schema, &new.name)?;
        }
        if is_redefined(&old.record, new) {
            self.lock_table(old, Mode::Definition, true)?;
        }
        match old.hash.is_zero() {
            true => Ok(()),
            false => self.lock_implicitly(Key::Record(new.number).with(Mode::Exclusive)),
        }
    }

    /// Locks the wallets of the transaction's payments for its commit. Payments share these locks,
    /// except that one that depends on the ledger's tables has the payer's balance to itself.
    pub(in crate::session) fn lock_paying_wallets(&self) -> Result<()> {
        let (Some(user), transaction) = (self.login.user, self.transaction.lock()) else {
            return Ok(());
        };
        let shared = Mode::RowExclusive;
        let payer = if transaction.reads.lock().reads_ledger() { Mode::Exclusive } else { shared };
        let mut locks = BTreeSet::new();
        for operation in transaction.writes.operations() {
            let Operation::Transfer { token, from, to, .. } = *operation else { continue };
            for (wallet, mode) in [(from, payer), (to, shared)] {
                locks.insert(Key::Wallet(user, wallet, None).with(shared));
                locks.insert(Key::Wallet(user, wallet, Some(token)).with(mode));
            }
        }
        drop(transaction);
        // All commits take the keys in one order, and the stronger mode first, so they cannot
        // deadlock with each other.
        locks.into_iter().rev().try_for_each(|lock| self.lock_implicitly(lock))
    }
}

impl Backend {
    /// Runs `LOCK TABLE`.
    pub(in crate::session) fn lock_tables(
        &self,
        names: &[QualifiedName],
        mode: Mode,
        waits: bool,
    ) -> Result<()> {
        if !self.is_in_block() {
            return Err(Self::outside_block("LOCK TABLE"));
        }
        let (session, context) = (&self.session, StatementContext::new(&self.session));
        let only_reads = mode == Mode::AccessShare;
        if !only_reads {
            if context.as_of().is_some() || session.login.is_on_reader {
                context.check_writable("LOCK TABLE")?;
            }
            session.check_takes_locks()?;
            if mode.excludes_writers() {
                session.rely_on_locks();
            }
        }
        for name in names {
            let table = match context.names().relation(name, None, &*context)? {
                engine::Relation::Table(table) => table,
                engine::Relation::View(_) if only_reads => continue,
                engine::Relation::View(_) => {
                    let message = "locking a view is supported only in ACCESS SHARE mode";
                    return Err(SqlError::not_supported(message).hint("lock its tables"));
                }
            };
            let check = |privilege| table.check_privilege(privilege);
            let may_write = check(Privilege::Update).or_else(|_| check(Privilege::Delete));
            let is_held = may_write.is_ok() && session.takes_locks() && context.as_of().is_none();
            match mode {
                Mode::AccessShare => check(Privilege::Select)?,
                Mode::RowExclusive => check(Privilege::Insert).or(may_write)?,
                _ => may_write?,
            }
            let catalog = &context.scope()?.catalog;
            let relation = oid::relation_id(table.schema().oid).and_then(|it| catalog.get(it));
            let Some(relation) = relation else { continue };
            // A reader's snapshot keeps the table for it. Holding the lock would block DDL, and
            // with that the writers who queue behind it.
            let read = Key::Table(relation.record.number).with(Mode::Read);
            if is_held || !only_reads {
                session.lock_table(relation, mode, waits)?;
            } else if session.pass(read, waits)? == Grant::Denied {
                return Err(unavailable("relation", &name.name));
            }
        }
        Ok(())
    }
}
