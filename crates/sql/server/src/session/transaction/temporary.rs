//! Temporary relations: the tables, views and sequences that belong to one session.
//!
//! Each is a [`WriteSet`] that is never committed, so statements read and change it like a table
//! that their transaction has created. They travel inside the transaction's write set, and so
//! follow its statements and savepoints.
//!
//! # Invariants
//! - They are in no other field of the write set, and in no read set. A transaction that changes
//!   only them is read-only for the ledger.
//! - Their numbers are [reserved](is_temporary). Different sessions use the same ones.
//! - Cloning takes constant time.

use super::WriteSet;
use crate::error::{Result, SqlError, code};
use crate::query::catalog::Relation;
use imbl::OrdMap;
use kanjo_types::record::RowKey;
use kanjo_types::relation::{RELATION_ID_MAX, SequenceCounter};
use kanjo_types::row::Value;
use kanjo_types::{Hash, RelationId};
use parking_lot::Mutex;
use std::sync::Arc;

/// The number of the first temporary relation. All greater numbers are temporary too.
pub(crate) const FIRST_TEMPORARY: u32 = u32::MAX - u16::MAX as u32;
/// Maximum number of temporary relations per session.
const RELATIONS_MAX: usize = 1_000;

const _: () = assert!(RELATION_ID_MAX < FIRST_TEMPORARY && RELATIONS_MAX < u16::MAX as usize);

/// Returns whether a number is that of a temporary relation.
pub(crate) fn is_temporary(relation: RelationId) -> bool {
    relation.0 >= FIRST_TEMPORARY
}

/// What a commit does to a temporary table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum OnCommit {
    #[default]
    PreserveRows,
    DeleteRows,
    Drop,
}

#[derive(Clone, Debug, Default)]
struct Entry {
    /// The definition and the rows.
    contents: WriteSet,
    on_commit: OnCommit,
    /// A sequence's counter. Versions share it, so that a rollback does not undo `nextval`.
    counter: Option<Arc<Mutex<SequenceCounter>>>,
}

/// One version of a session's temporary relations.
#[derive(Clone, Debug, Default)]
pub(crate) struct TemporaryRelations {
    entries: OrdMap<RelationId, Arc<Entry>>,
    /// The session's process id, in an allocation that identifies this version of the definitions.
    version: Option<Arc<i32>>,
    /// The offset of the last number. Clients cache by OID, so numbers are reused late.
    last_offset: u16,
    /// The estimated memory of this version.
    bytes: usize,
    /// The memory of all that was written, including what was replaced or deleted since.
    written_bytes: usize,
}

impl TemporaryRelations {
    /// Iterates over the relations.
    pub(crate) fn relations(&self) -> impl Iterator<Item = &Arc<Relation>> {
        self.entries.values().flat_map(|entry| entry.contents.relations.values())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the identity of the definitions, unless there are none.
    pub(crate) fn version(&self) -> Option<&Arc<i32>> {
        self.version.as_ref().filter(|_| !self.is_empty())
    }

    /// Returns whether nothing was changed between this version and another.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.is_empty() && other.is_empty() || self.entries.ptr_eq(&other.entries)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn written_bytes(&self) -> usize {
        self.written_bytes
    }

    /// Returns the definition and the rows of a relation.
    pub(crate) fn contents(&self, relation: RelationId) -> Option<&WriteSet> {
        self.entries.get(&relation).map(|entry| &entry.contents)
    }

    /// Returns the counter of a sequence.
    pub(crate) fn counter(&self, sequence: RelationId) -> Option<Arc<Mutex<SequenceCounter>>> {
        self.entries.get(&sequence)?.counter.clone()
    }

    /// Returns the tables to which a commit does `action`.
    pub(crate) fn with_action(&self, action: OnCommit) -> Vec<RelationId> {
        let entries = self.entries.iter().filter(|(_, entry)| entry.on_commit == action);
        entries.map(|(number, _)| *number).collect()
    }

    /// Returns an unused number for a new relation.
    pub(crate) fn next_number(&mut self) -> Result<RelationId> {
        if self.entries.len() >= RELATIONS_MAX {
            let message = format!("a session may have at most {RELATIONS_MAX} temporary relations");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message).hint("drop some of them"));
        }
        loop {
            self.last_offset = self.last_offset.wrapping_add(1);
            let number = RelationId(FIRST_TEMPORARY + u32::from(self.last_offset));
            if !self.entries.contains_key(&number) {
                return Ok(number);
            }
        }
    }

    /// Changes an entry, and accounts for its memory.
    fn change<T>(
        &mut self,
        number: RelationId,
        change: impl FnOnce(&mut Entry) -> Result<T>,
    ) -> Result<T> {
        let entry = self.entries.get_mut(&number).map(Arc::make_mut);
        let entry = entry.ok_or_else(|| SqlError::internal("a temporary relation is missing"))?;
        let before = entry.contents.bytes();
        let changed = change(entry);
        self.bytes = self.bytes + entry.contents.bytes() - before;
        self.written_bytes += entry.contents.bytes().saturating_sub(before);
        changed
    }

    /// Creates, alters or drops a relation of the session with this process id.
    pub(crate) fn define(&mut self, session: i32, relation: Relation) -> Result<Arc<Relation>> {
        let number = relation.record.number;
        self.version = Some(Arc::new(session));
        if relation.record.dropped {
            self.bytes -= self.entries.remove(&number).map_or(0, |entry| entry.contents.bytes());
            return Ok(Arc::new(relation));
        }
        // An earlier version may keep the old definition.
        let old = self.contents(number).and_then(|contents| contents.relations.get(&number));
        self.written_bytes += old.map_or(0, |old| WriteSet::definition_bytes(old));
        self.entries.entry(number).or_insert_with(|| {
            let counter = relation.sequence().ok().map(|it| Arc::new(Mutex::new(it.counter(None))));
            Arc::new(Entry { counter, ..Entry::default() })
        });
        self.change(number, |entry| entry.contents.define(relation))
    }

    /// Stores or deletes a row.
    pub(crate) fn write(
        &mut self,
        table: &Relation,
        key: RowKey,
        values: Option<Arc<Vec<Value>>>,
    ) -> Result<()> {
        // With two steps, the whole of a replacement counts as written.
        for values in [None].into_iter().chain(values.map(Some)) {
            self.change(table.record.number, |entry| {
                entry.contents.write(table, key, Hash::ZERO, values)
            })?;
        }
        Ok(())
    }

    /// Deletes all rows of a table.
    pub(crate) fn truncate(&mut self, table: &Relation) -> Result<()> {
        self.written_bytes += WriteSet::definition_bytes(table);
        self.change(table.record.number, |entry| {
            entry.contents = WriteSet::default();
            entry.contents.define(table.clone()).map(drop)
        })
    }

    pub(crate) fn set_on_commit(&mut self, table: RelationId, action: OnCommit) -> Result<()> {
        self.change(table, |entry| {
            entry.on_commit = action;
            Ok(())
        })
    }

    /// Gives a sequence a new counter. A rollback returns to the old one.
    pub(crate) fn restart(&mut self, sequence: RelationId, counter: SequenceCounter) -> Result<()> {
        self.change(sequence, |entry| {
            entry.counter = Some(Arc::new(Mutex::new(counter)));
            Ok(())
        })
    }

    /// Drops all relations.
    pub(crate) fn clear(&mut self) {
        (self.entries, self.bytes) = (OrdMap::new(), 0);
    }
}
