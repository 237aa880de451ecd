//! Transaction blocks and savepoints.
//!
//! ```text
//!          statement            BEGIN              error
//!  Idle ─────────────▶ Implicit ─────▶ Explicit ◀─────────▶ Failed
//!   ▲                     │               │    ROLLBACK TO     │
//!   └─────────────────────┴───────────────┴────────────────────┘
//!      Sync, end of the query, or error;  COMMIT or ROLLBACK
//! ```
//! # Invariants
//! - A failed statement may leave part of its writes in the write set, but they are never
//!   committed: the transaction ends, or returns to a savepoint.
//! - A rollback to a savepoint keeps the read set, because the client has seen those reads.

use super::backend::Backend;
use super::notice::Severity;
use super::settings::Pending;
use super::transaction::commit::{self, CommitFailure};
use super::transaction::{WriteSet, idempotency};
use crate::dml::{self, Deferred};
use crate::error::{Result, SqlError, code};
use crate::query::StatementContext;
use crate::query::command::{Command, Modes};
use std::sync::Arc;

/// Maximum number of savepoints that are open at once.
const SAVEPOINTS_MAX: usize = 4_096;

/// The state of a session's transaction block.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Block {
    /// No statement has run since the last transaction.
    Idle,
    /// A transaction that ends with the query string, or at the next Sync.
    Implicit,
    Explicit,
    Failed,
}

/// The state to which a savepoint returns, and a statement that restarts.
#[derive(Clone)]
pub(super) struct SavedState {
    writes: Arc<WriteSet>,
    deferred: Deferred,
    settings: Pending,
    /// The serial number of the next portal.
    portal: u64,
}

/// A named state of a transaction.
pub(super) struct Savepoint {
    name: String,
    state: SavedState,
    /// The first step of the locks that were taken after it.
    locks: u64,
}

impl Backend {
    /// Returns the status that `ReadyForQuery` reports.
    pub(crate) fn status(&self) -> u8 {
        match self.block {
            Block::Idle | Block::Implicit => b'I',
            Block::Explicit => b'T',
            Block::Failed => b'E',
        }
    }

    /// Returns whether no transaction is in progress.
    pub(crate) fn is_idle(&self) -> bool {
        self.block == Block::Idle
    }

    /// Fails in an aborted transaction, unless the command ends that state.
    pub(crate) fn check_not_failed(&self, command: Option<&Command>) -> Result<()> {
        if self.block != Block::Failed || command.is_some_and(Command::ends_failure) {
            return Ok(());
        }
        let message =
            "current transaction is aborted, commands ignored until end of transaction block";
        Err(SqlError::new(code::IN_FAILED_TRANSACTION, message))
    }

    /// Starts an implicit transaction, unless one is in progress.
    pub(super) fn start_transaction(&mut self) {
        if self.is_idle() {
            self.block = Block::Implicit;
            self.session.transaction.lock().start = Some(self.session.statement_time());
        }
    }

    /// Drops a snapshot that only served to prepare statements. Call it before waiting for the
    /// client, whose next statement must see all that is final by then.
    pub(crate) fn pause(&mut self) {
        if self.is_idle() {
            std::mem::take(&mut *self.session.transaction.lock());
            self.session.start_temporary();
        }
    }

    /// Returns whether later statements belong to the same transaction.
    pub(super) fn is_in_block(&self) -> bool {
        self.block == Block::Explicit || self.is_in_batch
    }

    pub(super) fn outside_block(command: &str) -> SqlError {
        SqlError::new("25P01", format!("{command} can only be used in transaction blocks"))
    }

    /// Fails with 25001 within a transaction block.
    pub(super) fn refuse_in_block(&self, command: &str) -> Result<()> {
        let message = format!("{command} cannot run inside a transaction block");
        if self.is_in_block() { Err(SqlError::new("25001", message)) } else { Ok(()) }
    }

    pub(super) fn begin(&mut self, modes: &Modes) -> Result<()> {
        if self.block == Block::Explicit {
            let warning = SqlError::new("25001", "there is already a transaction in progress");
            self.session.notify(Severity::Warning, warning);
        }
        self.block = Block::Explicit;
        self.set_modes(modes, "")
    }

    /// Sets the parameters of the modes, with a prefix to their names.
    pub(super) fn set_modes(&self, modes: &Modes, prefix: &str) -> Result<()> {
        let context = StatementContext::new(&self.session);
        modes
            .iter()
            .try_for_each(|(name, it)| context.set(&format!("{prefix}{name}"), Some(it), false))
    }

    /// Runs `COMMIT` or `ROLLBACK`, and returns the command tag.
    pub(super) fn end(&mut self, commits: bool, chains: bool) -> Result<&'static str> {
        let commits = commits && self.block != Block::Failed;
        let tag = if commits { "COMMIT" } else { "ROLLBACK" };
        if self.block == Block::Implicit {
            if chains {
                return Err(Self::outside_block(&format!("{tag} AND CHAIN")));
            }
            let warning = SqlError::new("25P01", "there is no transaction in progress");
            self.session.notify(Severity::Warning, warning);
        }
        let settings = self.session.settings();
        let read_only = if settings.is_read_only { "on" } else { "off" };
        if commits {
            self.commit()?
        } else {
            self.end_transaction(false)
        }
        if chains {
            self.start_transaction();
            self.begin(&vec![
                ("transaction_read_only", read_only),
                ("transaction_isolation", settings.isolation),
            ])?;
        }
        Ok(tag)
    }

    /// Ends the transaction unless it is an explicit one.
    pub(crate) fn commit_implicit(&mut self) -> Result<(), CommitFailure> {
        match self.block {
            Block::Idle | Block::Implicit => self.commit(),
            Block::Explicit | Block::Failed => Ok(()),
        }
    }

    /// Commits, or rolls back if that fails.
    fn commit(&mut self) -> Result<(), CommitFailure> {
        // An error or panic from here on ends the block.
        self.block = Block::Implicit;
        let committed = self.submit();
        self.end_transaction(committed.is_ok());
        committed
    }

    fn submit(&mut self) -> Result<(), CommitFailure> {
        let session = &self.session;
        self.portals.retain(|_, portal| portal.declaration.as_ref().is_some_and(|it| it.is_held));
        for portal in self.portals.values().filter(|portal| portal.serial >= self.first_portal) {
            portal.cursor().map(|cursor| cursor.borrow_mut().store_all()).transpose()?;
        }
        session.prepare_temporary()?;
        if !session.has_writes() {
            return Ok(());
        }
        dml::prepare_commit(&StatementContext::new(session))?;
        let retry_on_duplicate = session.transaction.lock().retry_on_duplicate;
        let for_client = |failure: CommitFailure| failure.for_client(retry_on_duplicate);
        let _ticket = session.validate().map_err(for_client)?;
        // This is the last point at which the transaction can be cancelled.
        session.interrupt.check_now()?;
        let snapshot = session.snapshot()?;
        let transaction = std::mem::take(&mut *session.transaction.lock());
        drop((transaction.snapshot, transaction.isolation));
        let (writes, reads) = (&transaction.writes, transaction.reads.lock());
        let commit =
            || commit::commit(&session.engine, &session.login.role, snapshot, writes, &reads);
        let committed = idempotency::once(session, writes, || commit().map_err(for_client))?;
        // Whoever gets the locks next must find the changes in the store. If that is stuck, the
        // ledger's own check remains.
        if let Some((height, _)) = committed {
            _ = session.engine.store.wait_for_height(height, super::CATCH_UP_MAX);
        }
        let mut last = session.last_commit.lock();
        *last = committed.or(*last);
        Ok(())
    }

    fn end_transaction(&mut self, is_committed: bool) {
        if !is_committed {
            self.portals.retain(|_, portal| portal.serial < self.first_portal);
        }
        self.first_portal = self.next_portal;
        self.savepoints.clear();
        self.block = Block::Idle;
        self.session.end_temporary(is_committed);
        self.pause();
        self.session.settings.lock().end_transaction(is_committed);
        self.session.release_transaction_locks(0);
    }

    /// Aborts the transaction after an error, or only its part since the last savepoint.
    pub(crate) fn fail(&mut self) {
        let is_explicit = matches!(self.block, Block::Explicit | Block::Failed);
        match self.savepoints.is_empty() {
            true => self.end_transaction(false),
            false => self.restore_last_savepoint(),
        }
        if is_explicit {
            self.block = Block::Failed;
        }
    }

    pub(super) fn savepoint(&mut self, name: &str) -> Result<()> {
        if self.block != Block::Explicit {
            return Err(Self::outside_block("SAVEPOINT"));
        } else if self.savepoints.len() >= SAVEPOINTS_MAX {
            let message =
                format!("a transaction may have at most {SAVEPOINTS_MAX} open savepoints");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        let locks = self.session.locks.lock().next_step();
        self.savepoints.push(Savepoint { name: name.to_owned(), state: self.save(), locks });
        Ok(())
    }

    pub(super) fn save(&self) -> SavedState {
        let transaction = self.session.transaction.lock();
        SavedState {
            writes: Arc::clone(&transaction.writes),
            deferred: transaction.deferred.clone(),
            settings: self.session.settings.lock().pending.clone(),
            portal: self.next_portal,
        }
    }

    fn find_savepoint(&self, name: &str, command: &str) -> Result<usize> {
        if self.block == Block::Implicit {
            return Err(Self::outside_block(command));
        }
        let found = self.savepoints.iter().rposition(|savepoint| savepoint.name == name);
        found.ok_or_else(|| SqlError::new("3B001", format!("savepoint \"{name}\" does not exist")))
    }

    /// Removes a savepoint and all later ones.
    pub(super) fn release(&mut self, name: &str) -> Result<()> {
        self.savepoints.truncate(self.find_savepoint(name, "RELEASE SAVEPOINT")?);
        Ok(())
    }

    /// Undoes everything since a savepoint, which stays.
    pub(super) fn roll_back_to(&mut self, name: &str) -> Result<()> {
        self.savepoints.truncate(self.find_savepoint(name, "ROLLBACK TO SAVEPOINT")? + 1);
        self.restore_last_savepoint();
        self.block = Block::Explicit;
        Ok(())
    }

    fn restore_last_savepoint(&mut self) {
        let Some(savepoint) = self.savepoints.last() else { return };
        self.session.release_transaction_locks(savepoint.locks);
        self.restore(&savepoint.state.clone());
    }

    pub(super) fn restore(&mut self, state: &SavedState) {
        self.portals.retain(|_, portal| portal.serial < state.portal);
        self.session.settings.lock().pending = state.settings.clone();
        let mut transaction = self.session.transaction.lock();
        transaction.writes = Arc::clone(&state.writes);
        transaction.deferred = state.deferred.clone();
        transaction.renumber_restored();
    }
}
