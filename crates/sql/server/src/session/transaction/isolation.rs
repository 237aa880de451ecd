//! Isolation levels, and the refresh that moves a transaction to a newer snapshot.
//!
//! The level decides which reads must still hold at the commit:
//!
//! | | Ledger's tables, locked rows | Queries | Searches for rows to lock |
//! |---|---|---|---|
//! | Serializable, or it pays | yes | yes | yes |
//! | Read committed | yes | no | no |
//! | The same, relying on locks | yes | against other servers | no |
//!
//! Locks exclude only the sessions of this server. So what a lock holder has queried may be changed
//! by those, as in PostgreSQL, but by nobody else: that check is the *backstop* of its locks. A
//! transaction that changes a definition relies on the locks that it takes for that.
//!
//! Whether a transaction pays is known only at its end, so all reads are recorded.
//!
//! # Invariants
//! - Each kind of reads either holds in the current snapshot, or is marked as stale for good.
//! - What the transaction has written or locked holds in the current snapshot.
//! - A serializable transaction is never refreshed past a change to something that it has read.

use super::conflicts::{Conflict, compare};
use super::{LocalCommits, ReadSet, Transaction, commit};
use crate::error::{Result, SqlResultExt as _};
use crate::session::Session;
use crate::session::locks::Key;
use crate::session::settings::Settings;
use kanjo_mvcc::Snapshot;
use kanjo_types::RelationId;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::row::relation_of_key;
use std::sync::Arc;

/// The reason why a statement reads a user table.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    Query,
    /// To find the rows that it locks or changes.
    Search,
}

/// The reads of user tables and their definitions, which not every level makes conditions.
#[derive(Clone, Default)]
pub(crate) struct TableReads {
    queries: ReadSet,
    searches: ReadSet,
}

impl TableReads {
    pub(crate) fn of(&mut self, purpose: Purpose) -> &mut ReadSet {
        match purpose {
            Purpose::Query => &mut self.queries,
            Purpose::Search => &mut self.searches,
        }
    }
}

/// Who has changed what a transaction has read.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ChangedBy {
    #[default]
    Nobody,
    ThisServer,
    Others,
}

/// The kinds of reads that a refresh has found changed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Staleness {
    /// Those that are conditions at every level.
    required: bool,
    queries: ChangedBy,
    searches: bool,
}

/// The isolation of one transaction.
#[derive(Default)]
pub(crate) struct Isolation {
    pub is_serializable: bool,
    /// Whether the client has asked for a lock.
    pub relies_on_locks: bool,
    stale: Staleness,
    /// The oldest snapshot from which an open cursor may still add reads, if not the current one.
    cursor_snapshot: Option<Arc<Snapshot>>,
    /// The first free relation number, if a refresh has found it changed.
    pub(super) next_relation: Option<RelationId>,
}

impl Isolation {
    /// Takes the level from the settings. A rollback to a savepoint cannot lower it.
    pub(in crate::session) fn follow(&mut self, settings: &Settings) {
        self.is_serializable |= settings.is_serializable();
    }

    /// Makes the commit fail.
    pub(super) fn doom(&mut self) {
        self.stale.required = true;
    }
}

impl Transaction {
    /// Returns whether all its reads are conditions.
    fn is_serializable(&self) -> bool {
        self.isolation.is_serializable || self.writes.payments() > 0
    }

    fn has_backstop(&self) -> bool {
        let relies_on_locks = self.isolation.relies_on_locks || !self.writes.relations.is_empty();
        relies_on_locks && !self.is_serializable()
    }

    /// Returns the queries that are conditions only as the backstop of locks. A staged commit has
    /// none, because this server's writers cannot wait that long. It is checked before it starts.
    pub(super) fn backstop(&self) -> Option<ReadSet> {
        (self.has_backstop() && !commit::is_large(&self.writes))
            .then(|| self.table_reads.lock().queries.clone())
    }

    /// Returns whether a read that would be a condition of the commit is stale.
    pub(in crate::session) fn is_doomed(&self) -> bool {
        let Staleness { required, queries, searches } = self.isolation.stale;
        let fails_queries = match queries {
            ChangedBy::Nobody => false,
            ChangedBy::ThisServer => self.is_serializable(),
            ChangedBy::Others => self.is_serializable() || self.has_backstop(),
        };
        required || fails_queries || searches && self.is_serializable()
    }

    /// Returns the reads that would be stale in a newer snapshot. `oldest` is that of the cursors.
    fn staleness(
        &self,
        [oldest, old, new]: [&Snapshot; 3],
        local: &LocalCommits,
    ) -> Result<Staleness> {
        let (stale, tables) = (self.isolation.stale, self.table_reads.lock());
        let holds = |tolerated| tables.queries.holds_in(oldest, new, tolerated);
        let queries = match stale.queries {
            ChangedBy::Nobody if holds(None)? => ChangedBy::Nobody,
            ChangedBy::Nobody | ChangedBy::ThisServer if holds(Some(local))? => {
                ChangedBy::ThisServer
            }
            ChangedBy::Nobody | ChangedBy::ThisServer | ChangedBy::Others => ChangedBy::Others,
        };
        Ok(Staleness {
            required: stale.required || !self.reads.lock().holds_in(oldest, new, None)?,
            queries,
            searches: stale.searches || !tables.searches.holds_in(old, new, None)?,
        })
    }

    /// Forgets the queries of redefined relations. They are marked as stale, and the backstop
    /// cannot state them in the new columns.
    fn forget_redefined(&self, old: &Snapshot, new: &Snapshot) {
        self.table_reads.lock().queries.retain(|relation| {
            let conflict = compare(relation, old, new, |diff| {
                Ok(diff.is_redefined_for_queries().then_some(ResultCode::DefinitionChanged))
            });
            !matches!(conflict, Ok(Some(_)))
        });
    }

    /// Forgets the reads of relations that it has created, whose numbers others may have taken.
    fn forget_own_relations(&self, old: &Snapshot) {
        let is_shared = |it| !matches!(old.get(Table::Relations, &RowKey::relation(it)), Ok(None));
        let TableReads { queries, searches } = &mut *self.table_reads.lock();
        for reads in [queries, searches, &mut *self.reads.lock()] {
            reads.retain(is_shared);
        }
    }
}

/// A copy of everything that a transaction has read.
pub(in crate::session) struct SavedReads {
    reads: ReadSet,
    tables: TableReads,
}

impl Session {
    /// Notes that the transaction has asked for a lock.
    pub(in crate::session) fn rely_on_locks(&self) {
        self.transaction.lock().isolation.relies_on_locks = true;
    }

    /// Returns a copy of everything that the transaction has read.
    pub(in crate::session) fn save_reads(&self) -> SavedReads {
        let transaction = self.transaction.lock();
        let reads = transaction.reads.lock().clone();
        SavedReads { reads, tables: transaction.table_reads.lock().clone() }
    }

    /// Forgets the reads since a copy was made, of which the client must have seen nothing.
    pub(in crate::session) fn restore_reads(&self, saved: SavedReads) {
        let transaction = self.transaction.lock();
        *transaction.reads.lock() = saved.reads;
        *transaction.table_reads.lock() = saved.tables;
    }

    /// Returns whether the store has blocks that the transaction's snapshot lacks.
    pub(in crate::session) fn is_behind(&self) -> bool {
        let height = self.transaction.lock().snapshot.as_ref().map(|it| it.height());
        height.is_some_and(|height| height < self.engine.store.height())
    }

    /// Takes a snapshot without asking the node. It has every commit of this server that has ended.
    pub(in crate::session) fn local_snapshot(&self) -> Result<Arc<Snapshot>> {
        self.engine.store.snapshot().sql().map(Arc::new)
    }

    /// Moves the transaction to a newer snapshot, unless there is a conflict. The locks that it got
    /// from `step` on do not count, because their statement runs again.
    pub(in crate::session) fn refresh(&self, new: Arc<Snapshot>, step: u64) -> Result<Conflict> {
        let old = self.snapshot()?;
        if new.height() == old.height()
            && self.transaction.lock().isolation.cursor_snapshot.is_none()
        {
            return Ok(None);
        } else if let Some(conflict) = self.find_conflict(&old, &new, step)? {
            return Ok(Some(conflict));
        }
        let transaction = &mut *self.transaction.lock();
        let oldest = Arc::clone(transaction.isolation.cursor_snapshot.as_ref().unwrap_or(&old));
        let stale = transaction.staleness([&oldest, &old, &new], &self.engine.commits)?;
        if transaction.isolation.is_serializable && stale != Staleness::default() {
            return Ok(Some(ResultCode::RowChanged));
        }
        if new.relations_changed() > old.height() {
            let next = self.engine.catalogs.at(&new)?.next_number();
            if !transaction.renumber(next, Some(&mut self.sequences.lock()))? {
                return Ok(Some(ResultCode::DefinitionChanged));
            }
            transaction.forget_own_relations(&old);
            transaction.forget_redefined(&old, &new);
            transaction.isolation.next_relation = Some(next);
        }
        // Between attempts, only the scope of a cursor shares the read set.
        let has_cursor = Arc::strong_count(&transaction.reads) > 1;
        transaction.isolation.cursor_snapshot = has_cursor.then_some(oldest);
        (transaction.isolation.stale, transaction.snapshot) = (stale, Some(new));
        Ok(None)
    }

    /// Returns the reads that are conditions of the commit, including the rows and tables that the
    /// transaction has locked against writers.
    pub(super) fn conditions(&self) -> ReadSet {
        let transaction = self.transaction.lock();
        let mut conditions = transaction.reads.lock().clone();
        if let Some(backstop) = transaction.backstop() {
            conditions.add_relations(&backstop);
        }
        let tables = transaction.table_reads.lock();
        if transaction.is_serializable() {
            conditions.add_relations(&tables.queries);
            conditions.add_relations(&tables.searches);
        }
        for lock in self.locks.lock().all().filter(|lock| lock.mode.excludes_writers()) {
            match lock.key {
                Key::Table(table) => conditions.all(table),
                Key::Row(key) if !transaction.writes.rows.contains_key(&key) => {
                    conditions.range(relation_of_key(key), key, key);
                }
                _ => {}
            }
        }
        conditions
    }
}
