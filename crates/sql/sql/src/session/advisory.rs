//! Advisory locks (section 13.3.5 of the PostgreSQL manual). They exclude only sessions of this
//! server, and are not on the ledger.
//!
//! # Invariants
//! - The table counts exactly the acquisitions that the sessions list in their [`HeldLocks`].
//! - A session does not wait if that would close a cycle of waiting sessions.

use super::Session;
use super::notice::Severity;
use crate::error::{Result, SqlError, code};
use parking_lot::{Condvar, Mutex};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of acquisitions that a session holds.
const HELD_MAX: usize = 4_096;

/// What is locked. As in PostgreSQL, one `bigint` and two `integer`s name different locks.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub database: Arc<str>,
    pub number: i64,
    pub second: Option<i64>,
}

/// A lock in a mode.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Lock {
    pub key: Key,
    pub is_shared: bool,
}

/// The acquisitions of one session, oldest first.
#[derive(Default)]
pub(super) struct HeldLocks {
    session: Vec<Lock>,
    transaction: Vec<Lock>,
}

/// The locks of all sessions.
#[derive(Default)]
pub(crate) struct AdvisoryLocks {
    table: Mutex<LockTable>,
    released: Condvar,
}

#[derive(Default)]
struct LockTable {
    /// The number of acquisitions by key, process id, and whether they are shared.
    held: BTreeMap<(Key, i32, bool), usize>,
    waiting: BTreeMap<i32, Lock>,
}

impl LockTable {
    /// Returns the other sessions that hold the lock in a conflicting mode.
    fn blockers(&self, id: i32, lock: &Lock) -> impl Iterator<Item = i32> {
        let holders = (lock.key.clone(), i32::MIN, false)..=(lock.key.clone(), i32::MAX, true);
        self.held.range(holders).filter_map(move |((_, holder, is_shared), _)| {
            (*holder != id && !(*is_shared && lock.is_shared)).then_some(*holder)
        })
    }

    fn try_acquire(&mut self, id: i32, lock: &Lock) -> bool {
        let is_free = self.blockers(id, lock).next().is_none();
        if is_free {
            *self.held.entry((lock.key.clone(), id, lock.is_shared)).or_default() += 1;
        }
        is_free
    }

    fn would_deadlock(&self, id: i32, lock: &Lock) -> bool {
        let (mut seen, mut next) = (BTreeSet::new(), Vec::from_iter(self.blockers(id, lock)));
        while let Some(other) = next.pop() {
            if let Some(wanted) = self.waiting.get(&other).filter(|_| seen.insert(other)) {
                next.extend(self.blockers(other, wanted));
            }
            if other == id {
                return true;
            }
        }
        false
    }
}

impl AdvisoryLocks {
    fn release(&self, id: i32, locks: Vec<Lock>) {
        if locks.is_empty() {
            return;
        }
        let mut table = self.table.lock();
        for lock in locks {
            let entry = (lock.key, id, lock.is_shared);
            if let Some(count @ 2..) = table.held.remove(&entry) {
                table.held.insert(entry, count - 1);
            }
        }
        self.released.notify_all();
    }

    fn acquire(&self, session: &Session, lock: &Lock) -> Result<()> {
        let id = session.process_id;
        {
            let mut table = self.table.lock();
            if table.would_deadlock(id, lock) {
                return Err(SqlError::new("40P01", "deadlock detected"));
            }
            table.waiting.insert(id, lock.clone());
        }
        let timeout = session.settings().lock_timeout.unwrap_or(Duration::MAX);
        let acquired = session.interrupt.wait(timeout, |slice| {
            let mut table = self.table.lock();
            let is_blocked = |table: &mut LockTable| table.blockers(id, lock).next().is_some();
            self.released.wait_while_for(&mut table, is_blocked, slice);
            table.try_acquire(id, lock).then(|| table.waiting.remove(&id))
        });
        self.table.lock().waiting.remove(&id);
        let late = || SqlError::new("55P03", "canceling statement due to lock timeout");
        acquired?.map(drop).ok_or_else(late)
    }
}

impl Session {
    /// Acquires a lock until the end of the transaction or session. Returns false if it is taken
    /// and `waits` is not set.
    pub(super) fn lock(&self, lock: Lock, is_transactional: bool, waits: bool) -> Result<bool> {
        let (locks, mut held) = (&self.engine.advisory_locks, self.locks.lock());
        if is_transactional && held.transaction.contains(&lock) {
            return Ok(true);
        }
        if held.session.len() + held.transaction.len() >= HELD_MAX {
            let message = format!("a session may hold at most {HELD_MAX} advisory locks");
            return Err(SqlError::new(code::OUT_OF_MEMORY, message));
        }
        if waits {
            locks.acquire(self, &lock)?;
        } else if !locks.table.lock().try_acquire(self.process_id, &lock) {
            return Ok(false);
        }
        if is_transactional { &mut held.transaction } else { &mut held.session }.push(lock);
        Ok(true)
    }

    /// Releases one acquisition of a session-level lock, and returns whether there was one.
    pub(super) fn unlock(&self, lock: &Lock) -> bool {
        let mut held = self.locks.lock();
        let Some(at) = held.session.iter().rposition(|held| held == lock) else {
            let mode = if lock.is_shared { "ShareLock" } else { "ExclusiveLock" };
            let message = format!("you don't own a lock of type {mode}");
            self.notify(Severity::Warning, SqlError::new("01000", message));
            return false;
        };
        self.engine.advisory_locks.release(self.process_id, vec![held.session.remove(at)]);
        true
    }

    /// Releases all session-level locks.
    pub(super) fn unlock_all(&self) {
        let locks = std::mem::take(&mut self.locks.lock().session);
        self.engine.advisory_locks.release(self.process_id, locks);
    }

    /// Returns the number of transaction-level locks.
    pub(super) fn transaction_locks(&self) -> usize {
        self.locks.lock().transaction.len()
    }

    /// Releases all transaction-level locks but the `kept` oldest.
    pub(super) fn release_transaction_locks(&self, kept: usize) {
        let held = &mut self.locks.lock().transaction;
        self.engine.advisory_locks.release(self.process_id, held.split_off(kept.min(held.len())));
    }
}
