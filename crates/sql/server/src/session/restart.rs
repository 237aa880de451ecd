//! Statement restart. A statement locks rows as it finds them in its snapshot. If one has changed
//! since, the statement is undone and runs again in a newer snapshot.
//!
//! ```text
//!  refresh ─▶ attempt ─▶ are its locks current? ─▶ result
//!                ▲                │ no
//!                └── refresh ◀── undo
//! ```
//! # Invariants
//! - In read committed, a statement sees all that this server had committed when it began.
//! - The client sees nothing of an abandoned attempt, and its reads are not conditions.
//! - Its locks are kept until the statement ends, so the next attempt does not lose the same race.
//! - A statement that locks has computed all its rows when its attempt ends.

use super::Session;
use super::backend::Backend;
use super::transaction::{Transaction, serialization_failure};
use crate::error::{Result, SqlError};
use kanjo_types::outcome::ResultCode;

/// What is known about the running attempt.
#[derive(Clone, Copy, Default)]
pub(crate) struct Attempt {
    /// Whether another transaction may have committed while it waited for a lock.
    has_waited: bool,
    is_abandoned: bool,
}

impl Session {
    /// Makes the statement restart if a block has arrived by its end.
    pub(super) fn note_wait(&self) {
        if let Some(attempt) = &mut self.transaction.lock().attempt {
            attempt.has_waited = true;
        }
    }

    /// Fails, so that the statement restarts at once. Does nothing during `COPY FROM` and `COMMIT`,
    /// which cannot.
    pub(super) fn abandon_attempt(&self) -> Result<()> {
        let mut transaction = self.transaction.lock();
        let Some(attempt) = &mut transaction.attempt else { return Ok(()) };
        attempt.is_abandoned = true;
        Err(serialization_failure(ResultCode::RowChanged))
    }

    /// Refreshes the snapshot for an attempt, given the step at which the statement began. Unless
    /// it `asks_node`, it may lack the latest commits of other clients of the ledger.
    fn refresh_for_attempt(&self, step: u64, asks_node: bool) -> Result<()> {
        if !asks_node && !self.is_behind() {
            return Ok(());
        }
        let snapshot = if asks_node { self.newest_snapshot()? } else { self.local_snapshot()? };
        self.refresh(snapshot, step)?.map(serialization_failure).map_or(Ok(()), Err)
    }
}

fn is_lock_failure(error: &SqlError) -> bool {
    ["55P03", "40P01"].contains(&&*error.code)
}

impl Backend {
    /// Handles a violated constraint in a transaction whose earlier reads are stale, which may be
    /// the cause. Its earlier changes could not commit anyway, so it is told to retry. A client
    /// that has set a savepoint expects to lose a race for a key, and gets the violation.
    fn explain_violation(&self, error: SqlError, has_writes: bool) -> SqlError {
        let is_race = error.code.starts_with("23") && self.session.transaction.lock().is_doomed();
        match is_race && has_writes && self.savepoints.is_empty() {
            true => serialization_failure(ResultCode::RowChanged),
            false => error,
        }
    }

    /// Runs a statement that uses tables, as often as it takes.
    pub(super) fn restartable<T>(&mut self, run: impl Fn(&mut Self) -> Result<T>) -> Result<T> {
        let session = &std::sync::Arc::clone(&self.session);
        if session.login.is_planner {
            return run(self);
        }
        let first = session.locks.lock().next_step();
        let has_writes = session.has_writes();
        let (has_snapshot, is_fixed, asks_node) = {
            let Transaction { isolation, snapshot, has_queried, .. } =
                &mut *session.transaction.lock();
            isolation.follow(&session.settings());
            // A serializable transaction keeps the snapshot of its first query while it can.
            let is_fixed = isolation.is_serializable && snapshot.is_some() && *has_queried;
            // A request to the node is saved if the statement's preparation has just made one, and
            // between the writes of a transaction, whose commit checks them anyway.
            (snapshot.is_some(), is_fixed, isolation.relies_on_locks || *has_queried && !has_writes)
        };
        if has_snapshot && !is_fixed {
            session.refresh_for_attempt(first, asks_node)?;
        }
        loop {
            let (state, notices) = (self.save(), session.notices.lock().len());
            let reads = session.save_reads();
            session.transaction.lock().attempt = Some(Attempt::default());
            let result = run(self);
            let attempt = session.transaction.lock().attempt.take().unwrap_or_default();
            let may_restart = !result.as_ref().is_err_and(is_lock_failure);
            let conflicts = may_restart && !attempt.is_abandoned && session.has_outdated_locks()?;
            let is_behind = may_restart && attempt.has_waited && !is_fixed && session.is_behind();
            if !(attempt.is_abandoned || conflicts || is_behind) {
                session.release_abandoned_locks(first);
                return result.map_err(|error| self.explain_violation(error, has_writes));
            }
            drop(result);
            self.restore(&state);
            session.restore_reads(reads);
            session.notices.lock().truncate(notices);
            session.interrupt.check_now()?;
            if conflicts || !is_fixed {
                session.refresh_for_attempt(first, false)?;
            }
            session.locks.lock().next_step();
        }
    }
}
