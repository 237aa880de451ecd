//! Locks (section 13.3 of the PostgreSQL manual). They exclude only sessions of this server.
//! Against other writers, the locked rows become conditions of the commit.
//!
//! A session counts *steps*: each savepoint and each attempt at a statement starts one. A lock
//! notes the steps in which it was first and last requested, by which it is released early.
//!
//! # Invariants
//! - The manager counts exactly the acquisitions that the sessions list in their [`HeldLocks`].
//! - A commit is in the store before its locks are released, so the next holder can see it.
//! - A session that cannot commit holds only advisory locks.

mod key;
mod manager;
mod relations;

pub(crate) use key::{Key, Lock, Mode, keeps_keys};
pub(crate) use manager::{LockManager, lock_timeout};

use super::Session;
use super::notice::Severity;
use super::transaction::memory::Reservation;
use crate::error::{Result, SqlError, code};
use kanjo_types::RelationId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of acquisitions of advisory locks that a session holds.
const ADVISORY_MAX: usize = 4_096;
/// The memory of a lock, in the session and in the manager.
const LOCK_BYTES: usize = 256;

/// The locks of one session.
#[derive(Default)]
pub(super) struct HeldLocks {
    /// The acquisitions that outlast transactions, oldest first, each with its step.
    session: Vec<(Lock, u64)>,
    transaction: BTreeMap<Lock, Steps>,
    step: u64,
    /// The last step in which a lock of the transaction was requested.
    last_request: u64,
    memory: Reservation,
}

#[derive(Clone, Copy)]
struct Steps {
    first: u64,
    last: u64,
}

/// The result of a request for a lock.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Grant {
    AlreadyHeld,
    Immediate,
    AfterWait,
    Denied,
}

impl HeldLocks {
    /// Iterates over the transaction's locks with keys from `from` to `to` that it got before
    /// `step`.
    fn range(&self, from: Key, to: Key, step: u64) -> impl Iterator<Item = &Lock> {
        let held = self.transaction.range(from.with(Mode::Read)..=to.with(Mode::AccessExclusive));
        held.filter(move |(_, steps)| steps.first < step).map(|(lock, _)| lock)
    }

    /// Iterates over the modes in which the transaction got a key before `step`.
    pub(super) fn modes(&self, key: Key, step: u64) -> impl Iterator<Item = Mode> {
        self.range(key.clone(), key, step).map(|lock| lock.mode)
    }

    /// Returns whether the transaction got a lock on any value of a table before `step`.
    pub(super) fn has_values(&self, table: RelationId, step: u64) -> bool {
        self.range(Key::Value(table, 0), Key::Value(table, u64::MAX), step).next().is_some()
    }

    /// Iterates over the tables that the transaction got for more than reading before `step`.
    pub(super) fn tables(&self, step: u64) -> impl Iterator<Item = RelationId> {
        let locks = self.range(Key::Table(RelationId(0)), Key::Table(RelationId(u32::MAX)), step);
        locks.filter_map(|lock| match lock.key {
            Key::Table(table) if lock.mode > Mode::AccessShare => Some(table),
            _ => None,
        })
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Lock> {
        self.transaction.keys()
    }

    /// Starts a step, and returns its number.
    pub(super) fn next_step(&mut self) -> u64 {
        self.step += 1;
        self.step
    }

    /// Returns whether the current step has requested a lock.
    pub(super) fn is_step_locking(&self) -> bool {
        self.last_request == self.step
    }
}

impl Session {
    /// Returns whether the session can commit. If not, its changes take no locks, because a reader
    /// must not be able to block writers.
    pub(super) fn takes_locks(&self) -> bool {
        let role = self.engine.roles.get(&self.login.role);
        !self.login.is_planner && role.is_some_and(|role| role.key.is_some())
    }

    /// Refuses an explicit row or table lock that the session would not take.
    pub(super) fn check_takes_locks(&self) -> Result<()> {
        if self.login.is_planner {
            return Err(SqlError::not_supported("locks need a SQL connection"));
        }
        let message =
            || format!("role \"{}\" is read-only, and cannot take locks", self.login.role);
        if self.takes_locks() { Ok(()) } else { Err(SqlError::new(code::NOT_PERMITTED, message())) }
    }

    /// Returns the longest wait for a lock.
    pub(super) fn lock_wait_max(&self) -> Duration {
        self.settings().lock_timeout.unwrap_or(Duration::MAX)
    }

    /// Gets one acquisition from the manager.
    fn request(&self, lock: &Lock, waits: bool) -> Result<Grant> {
        let (manager, id) = (&self.engine.locks, self.process_id);
        if manager.try_acquire(id, lock) {
            return Ok(Grant::Immediate);
        } else if !waits {
            return Ok(Grant::Denied);
        }
        manager.acquire(id, lock, &self.interrupt, self.lock_wait_max()).map(|()| Grant::AfterWait)
    }

    /// Acquires a lock until the end of the transaction.
    fn acquire(&self, lock: Lock, waits: bool) -> Result<Grant> {
        let held = &mut *self.locks.lock();
        held.last_request = held.step;
        if let Some(steps) = held.transaction.get_mut(&lock) {
            steps.last = held.step;
            return Ok(Grant::AlreadyHeld);
        }
        held.memory.memory.get_or_init(|| Arc::clone(&self.engine.uncommitted));
        held.memory.grow_to((held.transaction.len() + 1) * LOCK_BYTES)?;
        let grant = self.request(&lock, waits)?;
        if grant != Grant::Denied {
            held.transaction.insert(lock, Steps { first: held.step, last: held.step });
        }
        Ok(grant)
    }

    /// Waits until a lock is free, without holding it afterwards.
    fn pass(&self, lock: Lock, waits: bool) -> Result<Grant> {
        if self.login.is_planner || self.engine.locks.is_free(self.process_id, &lock) {
            return Ok(Grant::Immediate);
        }
        let grant = self.request(&lock, waits)?;
        self.engine.locks.release(self.process_id, (grant != Grant::Denied).then_some(lock));
        Ok(grant)
    }

    /// Acquires an advisory lock until the end of the transaction or session. Returns false if it
    /// is taken and `waits` is not set.
    pub(super) fn lock(&self, lock: Lock, is_transactional: bool, waits: bool) -> Result<bool> {
        let is_full = {
            let held = self.locks.lock();
            let advisory = held.all().take_while(|it| matches!(it.key, Key::Advisory(..))).count();
            held.session.len() + advisory >= ADVISORY_MAX
                && !(is_transactional && held.transaction.contains_key(&lock))
        };
        if is_full {
            let message = format!("a session may hold at most {ADVISORY_MAX} advisory locks");
            return Err(SqlError::new(code::OUT_OF_MEMORY, message));
        }
        let grant = match is_transactional {
            true => self.acquire(lock.clone(), waits)?,
            false => self.request(&lock, waits)?,
        };
        if grant == Grant::Denied {
            return Ok(false);
        } else if !is_transactional {
            let held = &mut *self.locks.lock();
            held.session.push((lock, held.step));
        }
        self.rely_on_locks();
        Ok(true)
    }

    /// Releases one acquisition of a session-level lock, and returns whether there was one.
    pub(super) fn unlock(&self, lock: &Lock) -> bool {
        let mut held = self.locks.lock();
        let Some(at) = held.session.iter().rposition(|(held, _)| held == lock) else {
            let message = format!("you don't own a lock of type {}", lock.mode.name());
            self.notify(Severity::Warning, SqlError::new("01000", message));
            return false;
        };
        self.engine.locks.release(self.process_id, [held.session.remove(at).0]);
        true
    }

    /// Releases all session-level locks.
    pub(super) fn unlock_all(&self) {
        let locks = std::mem::take(&mut self.locks.lock().session);
        self.engine.locks.release(self.process_id, locks.into_iter().map(|(lock, _)| lock));
    }

    /// Releases the locks that the transaction got from `step` on.
    pub(super) fn release_transaction_locks(&self, step: u64) {
        let held = &mut *self.locks.lock();
        if held.last_request >= step {
            let later = held.transaction.extract_if(.., |_, steps| steps.first >= step);
            self.engine.locks.release(self.process_id, later.map(|(lock, _)| lock));
        }
        if held.transaction.is_empty() {
            held.memory = Reservation::default();
        }
    }

    /// Releases the locks that only abandoned attempts at a statement have requested. `first` is
    /// the step of its first attempt.
    pub(super) fn release_abandoned_locks(&self, first: u64) {
        let held = &mut *self.locks.lock();
        let abandoned = first..held.step;
        if abandoned.is_empty() {
            return;
        }
        let session = held.session.extract_if(.., |(_, step)| abandoned.contains(step));
        let transaction = held.transaction.extract_if(.., |_, steps| {
            abandoned.contains(&steps.first) && abandoned.contains(&steps.last)
        });
        let locks = session.map(|(lock, _)| lock).chain(transaction.map(|(lock, _)| lock));
        self.engine.locks.release(self.process_id, locks);
    }
}
