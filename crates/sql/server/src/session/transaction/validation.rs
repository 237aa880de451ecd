//! Validation before a commit. The ledger records a failed transaction for ever, so a conflict that
//! this server can see is reported without submitting anything.
//!
//! # Invariants
//! - A commit waits for the earlier ones of this server that could make it fail, and is then
//!   validated against their outcome.
//! - It also waits, for a while, for those whose [backstop](super::isolation) it would break.
//! - It waits for nothing else while it is listed as in flight, so these waits cannot deadlock.

use super::commit::{self, CommitFailure};
use super::conflicts::{RowDiff, is_selected};
use super::{ReadSet, WriteSet};
use crate::error::Result;
use crate::query::catalog::Catalog;
use crate::session::Session;
use crate::session::locks::lock_timeout;
use kanjo_mvcc::Snapshot;
use kanjo_types::RelationId;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::row::RowSelection;
use parking_lot::{Condvar, Mutex};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The number of ledger transactions that are remembered. An older one counts as another server's,
/// which can only add conflicts.
const RECORDED_MAX: usize = 1 << 16;
/// The time and the number of blocks after both of which a commit stops waiting for backstops,
/// because a reader must not be able to hold up writers.
const BACKSTOP_WAIT: Duration = Duration::from_secs(1);
const BACKSTOP_WAIT_BLOCKS: u64 = 16;

/// The relations that a transaction has used, each with the rows that it has read.
type Selections = [(RelationId, Vec<RowSelection>)];

/// A commit that is in flight.
#[derive(Clone)]
struct Commit {
    writes: Arc<WriteSet>,
    backstop: Arc<Selections>,
}

/// The commits of this server.
#[derive(Default)]
pub(crate) struct LocalCommits {
    /// Those that are in flight, by their tickets.
    commits: Mutex<BTreeMap<u64, Commit>>,
    next_ticket: AtomicU64,
    ended: Condvar,
    /// The heights and positions of the latest successful ledger transactions.
    recorded: Mutex<BTreeSet<(u64, u32)>>,
}

/// Lists a commit as in flight until it is dropped.
pub(in crate::session) struct Ticket<'a> {
    list: &'a LocalCommits,
    number: u64,
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.list.commits.lock().remove(&self.number);
        self.list.ended.notify_all();
    }
}

impl LocalCommits {
    /// Remembers a successful ledger transaction of this server.
    pub(super) fn record(&self, height: u64, position: u32) {
        let mut recorded = self.recorded.lock();
        recorded.insert((height, position));
        if recorded.len() > RECORDED_MAX {
            recorded.pop_first();
        }
    }

    /// Returns whether this server has written the new version of a row.
    pub(super) fn have_written(&self, row: &RowDiff<'_>) -> bool {
        // The store can have a block before its submitter knows. A commit is recorded while it is
        // still listed, so in this order it cannot be missed.
        let is_in_flight =
            self.commits.lock().values().any(|it| it.writes.rows.contains_key(&row.key));
        is_in_flight
            || row.at.is_some_and(|at| self.recorded.lock().contains(&(at.height, at.position)))
    }

    /// Lists a commit, and returns the earlier ones.
    fn enter(&self, commit: Commit) -> (Ticket<'_>, BTreeMap<u64, Commit>) {
        let mut commits = self.commits.lock();
        let (number, earlier) = (self.next_ticket.fetch_add(1, Ordering::Relaxed), commits.clone());
        commits.insert(number, commit);
        (Ticket { list: self, number }, earlier)
    }

    fn await_end(&self, ticket: u64, timeout: Duration) -> Option<()> {
        let mut commits = self.commits.lock();
        self.ended.wait_while_for(&mut commits, |commits| commits.contains_key(&ticket), timeout);
        (!commits.contains_key(&ticket)).then_some(())
    }
}

fn is_leased(snapshot: &Snapshot, tables: &BTreeSet<RelationId>) -> bool {
    tables.iter().any(|table| {
        let version = snapshot.get(Table::Relations, &RowKey::relation(*table)).ok().flatten();
        version.is_some_and(|it| it.relation().is_some_and(|record| record.lease.is_some()))
    })
}

/// Returns whether writes change any of the selected rows.
fn changes_rows(writes: &WriteSet, selections: &Selections, catalog: &Catalog) -> bool {
    selections.iter().filter(|(_, it)| !it.is_empty()).any(|(table, selections)| {
        let definition = catalog.get(*table).and_then(|it| it.record.kind.rows());
        writes.rows_of(*table).any(|(key, row)| {
            let values = row.values.as_ref().map(|values| values.as_slice());
            definition.is_some_and(|definition| is_selected(selections, definition, *key, values))
        })
    })
}

impl Session {
    /// Moves the transaction to the latest snapshot, and replaces its read set by the conditions of
    /// its commit. Keep the ticket until the store has the outcome.
    pub(in crate::session) fn validate(&self) -> Result<Option<Ticket<'_>>, CommitFailure> {
        let Some(user) = self.login.user.filter(|_| self.takes_locks()) else { return Ok(None) };
        self.lock_paying_wallets()?;
        loop {
            let writes = Arc::clone(&self.transaction.lock().writes);
            let backstop = self.transaction.lock().backstop().unwrap_or_default();
            let commit =
                Commit { writes: Arc::clone(&writes), backstop: backstop.selections().collect() };
            let (ticket, earlier) = self.engine.commits.enter(commit);
            self.await_earlier(&writes, earlier)?;
            // Any server can take the next relation number.
            let latest =
                if writes.creates() { self.newest_snapshot()? } else { self.local_snapshot()? };
            let conflict = self.refresh(latest, u64::MAX)?;
            let (snapshot, is_doomed) = (self.snapshot()?, self.transaction.lock().is_doomed());
            if let Some(result) = conflict.or(is_doomed.then_some(ResultCode::RowChanged)) {
                // A retry cannot help a transaction whose reads no condition can state.
                let writes = Arc::clone(&self.transaction.lock().writes);
                self.transaction.lock().reads.lock().ledger.conditions(&snapshot, &writes)?;
                return Err(commit::foreseen(result, &snapshot, user, &writes));
            }
            let conditions = self.conditions();
            let tables = self.tables_used(&conditions);
            if !is_leased(&snapshot, &tables) {
                *self.transaction.lock().reads.lock() = conditions;
                return Ok(Some(ticket));
            }
            drop(ticket);
            self.await_leases(&tables)?;
        }
    }

    /// Returns the relations on which a lease or a new record would make the commit fail.
    fn tables_used(&self, conditions: &ReadSet) -> BTreeSet<RelationId> {
        self.locks.lock().tables(u64::MAX).chain(conditions.relations()).collect()
    }

    /// Waits for the earlier commits whose success would make this one fail, or the reverse if this
    /// one takes a lease or they have a backstop.
    fn await_earlier(&self, own: &WriteSet, earlier: BTreeMap<u64, Commit>) -> Result<()> {
        if earlier.is_empty() {
            return Ok(());
        }
        let (conditions, catalog) =
            (self.conditions(), self.engine.catalogs.at(&*self.snapshot()?)?);
        let (tables, creates) = (self.tables_used(&conditions), own.creates());
        let selections: Vec<_> = conditions.selections().collect();
        let (start, height) = (Instant::now(), self.engine.store.height());
        let is_overdue = || {
            start.elapsed() > BACKSTOP_WAIT
                && self.engine.store.height() > height + BACKSTOP_WAIT_BLOCKS
        };
        for (ticket, Commit { writes: other, backstop }) in earlier {
            let has_lease = commit::is_large(own) || commit::is_large(&other);
            let blocks = |writes: &WriteSet, table: RelationId| {
                writes.relations.contains_key(&table) || has_lease && writes.modifies(table)
            };
            let must_wait = creates && other.creates()
                || tables.iter().any(|table| blocks(&other, *table))
                || changes_rows(&other, &selections, &catalog);
            let breaks_backstop = || {
                backstop.iter().any(|(table, _)| blocks(own, *table))
                    || changes_rows(own, &backstop, &catalog)
            };
            if must_wait || breaks_backstop() {
                self.interrupt.wait(Duration::MAX, |slice| {
                    let gives_up = !must_wait && is_overdue();
                    if gives_up { Some(()) } else { self.engine.commits.await_end(ticket, slice) }
                })?;
            }
        }
        Ok(())
    }

    /// Waits until none of the tables has a lease.
    fn await_leases(&self, tables: &BTreeSet<RelationId>) -> Result<()> {
        let ended =
            self.interrupt.wait(self.lock_wait_max(), |slice| match self.local_snapshot() {
                Ok(snapshot) if is_leased(&snapshot, tables) => {
                    _ = self.engine.store.wait_for_height(snapshot.height() + 1, slice);
                    None
                }
                other => Some(other.map(drop)),
            });
        ended?.ok_or_else(lock_timeout)?
    }
}
