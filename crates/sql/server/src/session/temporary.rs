//! The life of a session's [temporary relations](TemporaryRelations) across transactions.
//!
//! # Invariants
//! - A transaction starts with the committed version, and replaces it only if its whole commit
//!   succeeds, including the part on the ledger.
//! - The session is charged for every version that a savepoint or cursor may still hold.

use super::Session;
use super::backend::Backend;
use super::memory::Reservation;
use super::transaction::TemporaryRelations;
use crate::error::{Result, SqlError, code};
use crate::query::StatementContext;
use crate::{ddl, dml};
use std::sync::Arc;

/// The temporary relations of a session, apart from the version in its transaction.
pub(super) struct TemporaryState {
    committed: TemporaryRelations,
    /// The version that takes effect if the commit in progress succeeds.
    prepared: Option<TemporaryRelations>,
    memory: Reservation,
}

impl TemporaryState {
    pub(super) fn new(memory: Reservation) -> Self {
        Self { committed: TemporaryRelations::default(), prepared: None, memory }
    }
}

impl Session {
    /// Changes the temporary relations. If the statement fails, the session undoes the change.
    ///
    /// The transaction is locked meanwhile.
    pub(crate) fn change_temporary<T>(
        &self,
        change: impl FnOnce(&mut TemporaryRelations) -> Result<T>,
    ) -> Result<T> {
        let mut transaction = self.transaction.lock();
        let relations = &mut Arc::make_mut(&mut transaction.writes).temporary;
        let before = relations.written_bytes();
        let changed = change(relations)?;
        // The rest is left to statements, so that a full session can still read and drop them.
        let bytes_max = self.engine.limits.statement_memory_bytes_max / 2;
        if relations.bytes() > bytes_max {
            let message = format!("temporary tables exceed the limit of {bytes_max} bytes");
            return Err(SqlError::new(code::OUT_OF_MEMORY, message)
                .hint("drop those that are no longer needed, or use a permanent table"));
        }
        let written_bytes = relations.written_bytes() - before;
        self.temporary.lock().memory.grow(written_bytes).map(|()| changed)
    }

    /// Gives a transaction that has not started the committed version.
    pub(super) fn start_temporary(&self) {
        let committed = self.temporary.lock().committed.clone();
        Arc::make_mut(&mut self.transaction.lock().writes).temporary = committed;
    }

    /// Checks the deferred constraints and performs the `ON COMMIT` actions, if the transaction has
    /// changed a temporary relation.
    pub(super) fn prepare_temporary(self: &Arc<Self>) -> Result<()> {
        let current = || self.transaction.lock().writes.temporary.clone();
        if current().is_same(&self.temporary.lock().committed) {
            return Ok(());
        }
        dml::prepare_commit(&StatementContext::new(self))?;
        ddl::perform_commit_actions(&StatementContext::new(self))?;
        self.temporary.lock().prepared = Some(current());
        Ok(())
    }

    /// Keeps or discards the changes of a transaction.
    pub(super) fn end_temporary(&self, is_committed: bool) {
        let mut state = self.temporary.lock();
        if let Some(prepared) = state.prepared.take().filter(|_| is_committed) {
            state.committed = prepared;
        }
        state.memory.shrink_to(state.committed.bytes());
        self.sequences.lock().forget_dropped(&state.committed);
    }
}

impl Backend {
    /// Releases the memory of the versions between the committed and the current one, if nothing
    /// holds them. Call it between statements.
    pub(super) fn release_temporary_versions(&self) {
        if self.savepoints.is_empty() && self.portals.values().all(|it| it.cursor().is_none()) {
            let current = self.session.transaction.lock().writes.temporary.bytes();
            let state = self.session.temporary.lock();
            state.memory.shrink_to(state.committed.bytes() + current);
        }
    }
}
