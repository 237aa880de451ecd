//! Validation before a commit. The ledger records a failed transaction for ever, so a conflict that
//! this server can see is reported without submitting anything.
//!
//! # Invariants
//! - A commit waits for the earlier ones of this server that could make it fail, and is then
//!   validated against their outcome.
//! - It waits for nothing else while it is listed as in flight, so these waits cannot deadlock.

use super::commit::{self, CommitFailure};
use super::conflicts::is_selected;
use super::{ReadSet, WriteSet};
use crate::error::Result;
use crate::session::Session;
use crate::session::locks::lock_timeout;
use kanjo_mvcc::Snapshot;
use kanjo_types::RelationId;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use parking_lot::{Condvar, Mutex};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The write sets of the commits that are in flight, by their tickets.
#[derive(Default)]
pub(crate) struct CommitsInFlight {
    commits: Mutex<BTreeMap<u64, Arc<WriteSet>>>,
    next_ticket: AtomicU64,
    ended: Condvar,
}

/// Lists a commit as in flight until it is dropped.
pub(in crate::session) struct Ticket<'a> {
    list: &'a CommitsInFlight,
    number: u64,
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.list.commits.lock().remove(&self.number);
        self.list.ended.notify_all();
    }
}

impl CommitsInFlight {
    /// Lists a commit, and returns the earlier ones.
    fn enter(&self, writes: &Arc<WriteSet>) -> (Ticket<'_>, BTreeMap<u64, Arc<WriteSet>>) {
        let mut commits = self.commits.lock();
        let (number, earlier) = (self.next_ticket.fetch_add(1, Ordering::Relaxed), commits.clone());
        commits.insert(number, Arc::clone(writes));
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

impl Session {
    /// Moves the transaction to the latest snapshot, and replaces its read set by the conditions of
    /// its commit. Keep the ticket until the store has the outcome.
    pub(in crate::session) fn validate(&self) -> Result<Option<Ticket<'_>>, CommitFailure> {
        let Some(user) = self.login.user.filter(|_| self.takes_locks()) else { return Ok(None) };
        self.lock_paying_wallets()?;
        loop {
            let writes = Arc::clone(&self.transaction.lock().writes);
            let (ticket, earlier) = self.engine.commits.enter(&writes);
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
    /// one takes a lease.
    fn await_earlier(&self, own: &WriteSet, earlier: BTreeMap<u64, Arc<WriteSet>>) -> Result<()> {
        if earlier.is_empty() {
            return Ok(());
        }
        let (conditions, catalog) =
            (self.conditions(), self.engine.catalogs.at(&*self.snapshot()?)?);
        let (tables, creates) = (self.tables_used(&conditions), own.creates());
        let selections: Vec<_> = conditions.selections().filter(|(_, it)| !it.is_empty()).collect();
        for (ticket, other) in earlier {
            let has_lease = commit::is_large(own) || commit::is_large(&other);
            let is_blocked =
                |table| other.relations.contains_key(table) || has_lease && other.modifies(*table);
            let changes_reads = || {
                selections.iter().any(|(table, selections)| {
                    let definition = catalog.get(*table).and_then(|it| it.record.kind.rows());
                    other.rows_of(*table).any(|(key, row)| {
                        let row = (*key, row.values.as_ref().map(|values| values.as_slice()));
                        definition
                            .is_some_and(|definition| is_selected(selections, definition, row))
                    })
                })
            };
            if creates && other.creates() || tables.iter().any(is_blocked) || changes_reads() {
                self.interrupt
                    .wait(Duration::MAX, |it| self.engine.commits.await_end(ticket, it))?;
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
