//! The write set of an SQL transaction: its changes that are not on the ledger yet.
//!
//! It holds the final state of each changed relation and row, not the statements that led there.
//! The ledger checks final states too, so DDL and DML can come in any order.
//!
//! # Invariants
//! - Cloning takes constant time, so that every statement and savepoint can keep its own version.
//! - `indexes` holds exactly the live pending rows, for each index that their table declares.

use super::TemporaryRelations;
use super::memory::{Reservation, UncommittedMemory};
use crate::error::{Result, SqlError, code};
use crate::query::catalog::{Catalog, Relation};
use imbl::{OrdMap, OrdSet, Vector};
use kanjo_mvcc::{IndexDefinition, IndexEntry, row_key_in};
use kanjo_types::record::RowKey;
use kanjo_types::relation::{Definition, RelationKind, RelationRecord};
use kanjo_types::row::{Value, relation_bounds, relation_of_key};
use kanjo_types::transaction::{OPERATIONS_MAX, Operation};
use kanjo_types::{Date, Hash, RelationId, UserId, codec};
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

/// The memory of a pending row apart from its values, and of an index entry apart from its content,
/// in bytes.
const ROW_BYTES: usize = 160;
const ENTRY_BYTES: usize = 64;

/// The pending state of one row.
#[derive(Debug, Clone)]
pub(crate) struct PendingWrite {
    /// The hash of the row's record before the transaction; zero if it did not exist.
    pub before: Hash,
    /// The new values, possibly without columns that were added later; `None` if it is deleted.
    pub values: Option<Arc<Vec<Value>>>,
}

/// The entries of pending rows in an index.
type PendingIndex = (Arc<IndexDefinition>, OrdSet<IndexEntry>);

/// All pending changes of a transaction.
#[derive(Debug, Clone, Default)]
pub(crate) struct WriteSet {
    /// The relations that it created, altered or dropped, in their new state.
    pub relations: OrdMap<RelationId, Arc<Relation>>,
    pub rows: OrdMap<RowKey, PendingWrite>,
    indexes: OrdMap<RelationId, Vec<PendingIndex>>,
    /// The payments, and before some of them the operations that set their value dates.
    pub(super) payments: Vector<Operation>,
    /// The last of those value dates, and their number.
    value_dates: (Option<Date>, usize),
    /// The idempotency key of the ledger transaction.
    pub idempotency_key: Option<Arc<str>>,
    /// The estimated memory of this version.
    bytes: usize,
    /// The memory of the largest version.
    reservation: Arc<Reservation>,
    /// The session's temporary relations, which no other field and no commit includes.
    pub temporary: TemporaryRelations,
}

/// Returns a value for a table's hidden row id. Ids increase in the order of the calls, so rows are
/// scanned in the order of their insertion.
pub(crate) fn next_row_id() -> Value {
    use std::hash::{BuildHasher as _, RandomState};
    use std::sync::atomic::{AtomicU64, Ordering};
    static LAST: AtomicU64 = AtomicU64::new(0);
    // Separates the ids of different servers.
    static PROCESS: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(0));
    LAST.fetch_max(kanjo_client::now_ms() << 16, Ordering::Relaxed);
    let counter = LAST.fetch_add(1, Ordering::Relaxed);
    Value::Uuid((u128::from(counter) << 64 | u128::from(*PROCESS)).to_be_bytes())
}

fn empty_indexes(definition: &Definition) -> Vec<PendingIndex> {
    let declared = IndexDefinition::of_table(definition).into_iter();
    declared.map(|index| (index.into(), OrdSet::new())).collect()
}

/// Adds a row to the indexes or removes it, and returns the memory that it takes.
fn index_row(
    indexes: &mut [PendingIndex],
    key: RowKey,
    pending: &PendingWrite,
    is_present: bool,
) -> usize {
    let Some(values) = &pending.values else { return ROW_BYTES };
    let mut bytes = ROW_BYTES + values.iter().map(Value::memory_bytes).sum::<usize>();
    for (index, entries) in indexes {
        let Some(entry) = index.entry(key, values) else { continue };
        bytes += ENTRY_BYTES + entry.len();
        drop(if is_present { entries.insert(entry) } else { entries.remove(&entry) });
    }
    bytes
}

impl WriteSet {
    /// Returns whether it changes nothing on the ledger.
    pub(crate) fn is_empty(&self) -> bool {
        self.relations.is_empty() && self.rows.is_empty() && self.payments.is_empty()
    }

    /// Returns the write set that has the pending rows of a relation, which may be temporary.
    pub(crate) fn holding(&self, relation: RelationId) -> &Self {
        self.temporary.contents(relation).unwrap_or(self)
    }

    /// Returns the estimated memory of this version.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the estimated memory of a definition.
    pub(super) fn definition_bytes(relation: &Relation) -> usize {
        ROW_BYTES + 4 * codec::length(&relation.record)
    }

    /// Makes this write set, and all its versions, count against a limit.
    pub(crate) fn within(&mut self, memory: &Arc<UncommittedMemory>) -> &mut Self {
        self.reservation.memory.get_or_init(|| Arc::clone(memory));
        self
    }

    /// Returns the number of payments.
    pub(crate) fn payments(&self) -> usize {
        self.payments.len() - self.value_dates.1
    }

    /// Iterates over the operations of the payments.
    pub(crate) fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.payments.iter()
    }

    /// Returns whether it creates a relation.
    pub(super) fn creates(&self) -> bool {
        self.relations.values().any(|relation| relation.hash.is_zero())
    }

    /// Removes a relation that it has created, with its rows.
    pub(super) fn forget(&mut self, relation: &Relation) -> Result<()> {
        let number = relation.record.number;
        for key in self.rows_of(number).map(|(key, _)| *key).collect::<Vec<_>>() {
            self.write(relation, key, Hash::ZERO, None)?;
        }
        self.relations.remove(&number);
        self.indexes.remove(&number);
        Ok(())
    }

    /// Returns a table's pending rows, including deletions, in key order.
    pub(crate) fn rows_of(
        &self,
        relation: RelationId,
    ) -> impl DoubleEndedIterator<Item = (&RowKey, &PendingWrite)> {
        let (first, last) = relation_bounds(relation);
        self.rows.range(first..=last)
    }

    /// Returns whether it changes any row of the relation.
    pub(crate) fn modifies(&self, relation: RelationId) -> bool {
        self.rows_of(relation).next().is_some()
    }

    /// Returns the relations whose definition or rows it changes.
    pub(crate) fn tables(&self) -> BTreeSet<RelationId> {
        let with_rows = self.indexes.keys().filter(|relation| self.modifies(**relation));
        with_rows.chain(self.relations.keys()).copied().collect()
    }

    /// Returns the keys of pending rows, among which are all whose entry in an index is from `from`
    /// to before `to`. Unless the table declares that index, these are all its pending rows.
    pub(crate) fn rows_by(
        &self,
        relation: RelationId,
        index: &IndexDefinition,
        from: &[u8],
        to: &[u8],
    ) -> Vec<RowKey> {
        let mut indexes = self.indexes.get(&relation).into_iter().flatten();
        let Some((_, entries)) = indexes.find(|(declared, _)| **declared == *index) else {
            return self.rows_of(relation).map(|(key, _)| *key).collect();
        };
        let entries = entries.range(IndexEntry::from(from)..IndexEntry::from(to));
        entries.map(|entry| row_key_in(entry)).collect()
    }

    /// Records the new values of a row of a table or sequence, or its deletion. `before` is the
    /// hash of its record in the snapshot, or zero; it is ignored if the row is already pending.
    pub(crate) fn write(
        &mut self,
        relation: &Relation,
        key: RowKey,
        before: Hash,
        values: Option<Arc<Vec<Value>>>,
    ) -> Result<()> {
        let number = relation.record.number;
        let definition = relation.record.kind.rows().filter(|_| relation_of_key(key) == number);
        let definition = definition.ok_or_else(|| SqlError::internal("a row has no table"))?;
        let indexes = self.indexes.entry(number).or_insert_with(|| empty_indexes(definition));
        let mut pending = PendingWrite { before, values };
        if let Some(old) = self.rows.get(&key) {
            self.bytes = self.bytes.saturating_sub(index_row(indexes, key, old, false));
            pending.before = old.before;
        }
        if pending.before.is_zero() && pending.values.is_none() {
            self.rows.remove(&key);
        } else {
            self.bytes += index_row(indexes, key, &pending, true);
            self.rows.insert(key, pending);
        }
        self.reservation.grow_to(self.bytes)
    }

    /// Records a payment operation. A value date applies to all that follows it in a ledger
    /// transaction, so the payments without one must come first.
    pub(crate) fn pay(&mut self, operation: Operation, value_date: Option<Date>) -> Result<()> {
        if value_date != self.value_dates.0 {
            let date = value_date.ok_or_else(|| {
                SqlError::not_supported("only dated payments can follow a dated one")
                    .hint("make the others first, or in another transaction")
            })?;
            self.push_payment(Operation::ValueDate { date })?;
            self.value_dates = (value_date, self.value_dates.1 + 1);
        }
        self.push_payment(operation)
    }

    fn push_payment(&mut self, operation: Operation) -> Result<()> {
        if self.payments.len() >= OPERATIONS_MAX {
            let message = format!("a transaction may make at most {OPERATIONS_MAX} payments");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        self.bytes += ROW_BYTES + codec::length(&operation);
        self.payments.push_back(operation);
        self.reservation.grow_to(self.bytes)
    }

    /// Returns the number of the next relation to be created. One statement can create several,
    /// which its catalog does not know about.
    pub(crate) fn next_number(&self, catalog: &Catalog) -> RelationId {
        let last = self.relations.get_max().map_or(0, |(number, _)| number.0);
        RelationId(catalog.next_number().0.max(last.saturating_add(1)))
    }

    /// Creates a relation. Foreign keys to relation 0 reference the table itself.
    pub(crate) fn create(
        &mut self,
        catalog: &Catalog,
        author: UserId,
        schema: &str,
        name: &str,
        kind: &RelationKind,
    ) -> Result<Arc<Relation>> {
        let record = RelationRecord::new(self.next_number(catalog), author, (schema, name), kind);
        self.define(Relation { record, hash: Hash::ZERO })
    }

    /// Records the new state of a relation: any of its name, definition, grants, owner, comment and
    /// `dropped`. `relation.hash` remains that of its record before the transaction.
    pub(crate) fn define(&mut self, relation: Relation) -> Result<Arc<Relation>> {
        let (record, number) = (&relation.record, relation.record.number);
        if !record.dropped {
            let is_valid = record.check_name().and(record.kind.check());
            is_valid.map_err(|result| super::result_error(result, &record.name))?;
        }
        let size = Self::definition_bytes;
        self.bytes += size(&relation);
        self.bytes -= self.relations.get(&number).map_or(0, |old| size(old).min(self.bytes));
        if let Some(definition) = record.kind.rows() {
            self.reindex(number, definition);
        }
        let relation = Arc::new(relation);
        self.relations.insert(number, Arc::clone(&relation));
        self.reservation.grow_to(self.bytes).map(|()| relation)
    }

    /// Adapts the indexes of a table's pending rows to its new definition.
    fn reindex(&mut self, number: RelationId, definition: &Definition) {
        let Some(old) = self.indexes.remove(&number) else { return };
        let mut indexes = empty_indexes(definition);
        let removed = old.iter().filter(|(indexed, _)| indexes.iter().all(|(it, _)| it != indexed));
        let freed = removed.flat_map(|(_, entries)| entries).map(|it| ENTRY_BYTES + it.len());
        self.bytes = self.bytes.saturating_sub(freed.sum());
        for (index, entries) in &mut indexes {
            if let Some((_, kept)) = old.iter().find(|(indexed, _)| indexed == index) {
                entries.clone_from(kept);
                continue;
            }
            let live =
                self.rows_of(number).filter_map(|(key, row)| Some((*key, row.values.as_ref()?)));
            entries.extend(live.filter_map(|(key, row)| index.entry(key, row)));
            self.bytes += entries.iter().map(|it| ENTRY_BYTES + it.len()).sum::<usize>();
        }
        self.indexes.insert(number, indexes);
    }
}
