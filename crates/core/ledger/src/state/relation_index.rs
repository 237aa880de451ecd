//! In-memory indexes over user-defined tables: relation names, unique keys, foreign keys, the
//! heights at which rows changed, and the items that they mention.
//!
//! # Invariants
//! - The indexes are derived from the rows. They are [stale](RelationIndex::stale) after a start,
//!   during crash recovery and after a rollback. They are rebuilt
//!   before the next transaction.
//! - A table has one index for each of its [`indexed_keys`]. It holds the latest values of all live
//!   rows that have that key. Under a lease it can have duplicates, and a new index can lack rows
//!   until the lease has passed [`LeaseState::Indexing`]. No rule consults it before that, because
//!   a rebuild fills it at once.
//! - `changes` holds exactly the rows that were written in a later block than their table's record.

use crate::state::State;
use crate::state::committed::Committed;
use crate::state::relations::{live, mentioned_items, possible_rows, working_rows};
use crate::state::rows::AuxiliaryRow;
use crate::state::table::Row as _;
use crate::work::CONSTRAINT_KEY;
use kanjo_expression::{WorkBudget, unique_key_within};
use kanjo_types::hash::{self, TAG_ROW_KEY};
use kanjo_types::invariant::narrow;
use kanjo_types::record::{AuxiliaryRecord as _, Record, RowKey, Table};
use kanjo_types::relation::{Definition, LeaseState, RelationRecord, UniqueKey, UniqueKind};
use kanjo_types::row::{RowRecord, Value};
use kanjo_types::{RelationId, ResultCode, codec};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// A short sort key, padded and followed by its length, or the digest of a long one. Indexes only
/// test for equality, so their size need not depend on the size of the values.
pub(crate) type KeyBytes = [u8; 32];
/// Rows by key.
pub(crate) type Entries = BTreeSet<(KeyBytes, RowKey)>;

/// Number of entries of dropped indexes that are freed per block.
const FREED_PER_BLOCK_MAX: usize = 16_384;

pub(crate) fn key_bytes(sort_key: &[u8]) -> KeyBytes {
    let (mut bytes, last) = match sort_key.len() {
        length @ ..32 => (std::array::from_fn(|at| sort_key.get(at).copied().unwrap_or(0)), length),
        _ => (hash::digest(TAG_ROW_KEY, &[b"index", sort_key]).0, 32),
    };
    bytes[31] = narrow(last, "the length is at most 32");
    bytes
}

/// Returns the key under which a row is indexed, or `None` if it has none, and adds the work.
pub(crate) fn index_key(
    definition: &Definition,
    key: &UniqueKey,
    values: &[Value],
    work: &WorkBudget,
) -> Result<Option<KeyBytes>, ResultCode> {
    // Finding the index compares the expressions of keys.
    work.add(CONSTRAINT_KEY + if key.is_plain() { 0 } else { codec::length(key) });
    Ok(unique_key_within(definition, key, values, work)?.map(|key| key_bytes(&key)))
}

/// Returns whether two keys give the same index.
pub(crate) fn is_same_index(a: &UniqueKey, b: &UniqueKey) -> bool {
    (&a.columns, a.nulls_equal, &a.computed, &a.filter)
        == (&b.columns, b.nulls_equal, &b.computed, &b.filter)
}

/// Returns the key by which the rows with a foreign key over `columns` are indexed.
pub(crate) fn plain_key(columns: &[u16]) -> UniqueKey {
    UniqueKey::new(UniqueKind::Constraint, columns.to_vec())
}

/// Returns whether the row key serves as the index for `key`.
pub(crate) fn is_row_key(definition: &Definition, key: &UniqueKey) -> bool {
    key.is_plain() && key.columns == definition.key
}

/// Returns the keys by which a table is indexed, whether its lease is published or not.
pub(crate) fn indexed_keys(record: &RelationRecord) -> Vec<UniqueKey> {
    let mut keys: Vec<UniqueKey> = Vec::new();
    for definition in possible_rows(record) {
        let unique = definition.unique_keys().map(|(_, key)| key.clone());
        let foreign = definition.foreign_keys().filter(|(_, key)| key.rows().is_some());
        for key in unique.chain(foreign.map(|(_, key)| plain_key(&key.columns))) {
            if !is_row_key(definition, &key) && !keys.iter().any(|other| is_same_index(other, &key))
            {
                keys.push(key);
            }
        }
    }
    keys
}

/// Adds the work of indexing a row, or of removing it from the indexes, which commit does.
pub(crate) fn add_indexing_work(
    definition: &Definition,
    keys: &[UniqueKey],
    values: &[Value],
    work: &WorkBudget,
) {
    keys.iter().for_each(|key| _ = index_key(definition, key, values, work));
}

/// Returns the key from which a table's rows may be missing from its new indexes, if any can be.
pub(crate) fn unindexed_from(record: &RelationRecord) -> Option<RowKey> {
    match record.open_lease().filter(|lease| lease.checks_all)?.state {
        LeaseState::Writing => Some(RowKey::MIN),
        LeaseState::Indexing(from) => Some(from),
        _ => None,
    }
}

/// The indexes of one table.
#[derive(Default)]
struct TableIndexes {
    keys: Vec<(UniqueKey, Entries)>,
    /// The rows by the height of their latest version.
    changes: BTreeSet<(u64, RowKey)>,
}

/// Inserts a row version into indexes if `is_present`, and removes it otherwise.
fn index_row(
    indexes: &mut [(UniqueKey, Entries)],
    definition: &Definition,
    row: &RowRecord,
    is_present: bool,
) {
    let Some(values) = &row.values else { return };
    for (key, entries) in indexes {
        // A row whose key cannot be computed fails validation.
        if let Ok(Some(key)) = index_key(definition, key, values, &WorkBudget::default()) {
            let _ = if is_present {
                entries.insert((key, row.key))
            } else {
                entries.remove(&(key, row.key))
            };
        }
    }
}

/// All indexes over user-defined tables.
#[derive(Default)]
pub(crate) struct RelationIndex {
    /// Whether the indexes must be rebuilt.
    pub stale: bool,
    /// The relations that are not dropped, by schema and name.
    pub names: BTreeMap<(String, String), RelationId>,
    /// The relations that an open lease is about to create.
    pub unpublished: BTreeSet<RelationId>,
    tables: BTreeMap<RelationId, TableIndexes>,
    pub(crate) references: References,
    /// The number of times that each item is [mentioned](mentioned_items), unless that is zero.
    mentions: BTreeMap<(Table, RowKey), u64>,
    /// Discarded indexes, which iterating frees. Freeing a large one at once would stall a block.
    retired: Vec<Box<dyn Iterator<Item = ()> + Send + Sync>>,
}

/// Each table with each table that references it, in that order.
pub(crate) type References = BTreeSet<(RelationId, RelationId)>;

/// Returns the [`References`] of one referencing table.
pub(crate) fn references_of(
    record: &RelationRecord,
) -> impl Iterator<Item = (RelationId, RelationId)> {
    let keys = possible_rows(record).flat_map(Definition::foreign_keys);
    keys.filter_map(|(_, key)| Some((key.rows()?.0, record.number)))
}

impl RelationIndex {
    /// Returns whether a user table holds the id of an item.
    pub(crate) fn mentions(&self, item: (Table, RowKey)) -> bool {
        self.mentions.contains_key(&item)
    }

    /// Counts the mentions of a record in place of those of its `old` version.
    fn count_mentions(&mut self, old: Option<&Record>, new: &Record) {
        mentioned_items(new).for_each(|item| *self.mentions.entry(item).or_default() += 1);
        for item in old.into_iter().flat_map(mentioned_items) {
            if let Entry::Occupied(mut count) = self.mentions.entry(item) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
        }
    }

    /// Removes a row that has left the state. A deleted row has neither index keys nor mentions.
    pub(crate) fn forget(&mut self, retired: &AuxiliaryRow) {
        if let Record::Row(row) = &retired.record
            && let Some(table) = self.tables.get_mut(&row.relation)
        {
            table.changes.remove(&(retired.location().height, row.key));
        }
    }

    /// Frees a bounded part of the discarded indexes.
    pub(crate) fn free_retired(&mut self) {
        for _ in 0..FREED_PER_BLOCK_MAX {
            let Some(entries) = self.retired.last_mut() else { return };
            if entries.next().is_none() {
                self.retired.pop();
            }
        }
    }

    fn retire<T: Send + Sync + 'static>(&mut self, entries: BTreeSet<T>) {
        if !entries.is_empty() {
            self.retired.push(Box::new(entries.into_iter().map(drop)));
        }
    }

    /// Returns a table's index for a key.
    pub(crate) fn entries(&self, of: RelationId, key: &UniqueKey) -> Option<&Entries> {
        let found = self.tables.get(&of)?.keys.iter().find(|(other, _)| is_same_index(other, key));
        found.map(|(_, entries)| entries)
    }

    /// Returns the rows written above `height`, which must be at least that of the table's record.
    pub(crate) fn changed_above(
        &self,
        of: RelationId,
        height: u64,
    ) -> impl Iterator<Item = RowKey> + '_ {
        let from = (height.saturating_add(1), RowKey::MIN);
        let table = self.tables.get(&of).into_iter();
        table.flat_map(move |table| table.changes.range(from..)).map(|(_, key)| *key)
    }

    /// Updates the indexes for a new version of a relation.
    fn index_relation(
        &mut self,
        rows: Committed<'_>,
        old: Option<&RelationRecord>,
        new: &RelationRecord,
    ) {
        let number = new.number;
        let name_of = |record: &RelationRecord| (record.schema.clone(), record.name.clone());
        if let Some(old) = old {
            references_of(old).for_each(|pair| _ = self.references.remove(&pair));
            // Another relation may have taken over the name in the same transaction.
            if self.names.get(&name_of(old)) == Some(&number) {
                self.names.remove(&name_of(old));
            }
        }
        self.references.extend(references_of(new));
        self.names.extend((!new.dropped).then(|| (name_of(new), number)));
        self.unpublished.remove(&number);
        self.unpublished.extend((new.dropped && new.open_lease().is_some()).then_some(number));
        let TableIndexes { keys: before, changes } =
            self.tables.remove(&number).unwrap_or_default();
        self.retire(changes);
        let wanted = indexed_keys(new);
        let (mut keys, unwanted): (Vec<_>, Vec<_>) = before
            .into_iter()
            .partition(|(key, _)| wanted.iter().any(|other| is_same_index(key, other)));
        unwanted.into_iter().for_each(|(_, entries)| self.retire(entries));
        let Some(definition) = working_rows(new) else { return };
        let kept = keys.len();
        let is_new = |key: &UniqueKey| !keys.iter().any(|(other, _)| is_same_index(key, other));
        let created: Vec<_> =
            wanted.into_iter().filter(is_new).map(|key| (key, Entries::new())).collect();
        keys.extend(created);
        // A lease fills its indexes step by step. Otherwise new ones are filled at once.
        let (from, to, filled) = match (old.and_then(unindexed_from), old.and(new.open_lease())) {
            (Some(from), Some(_)) => (from, unindexed_from(new), &mut keys[..]),
            (None, Some(_)) => (RowKey::MIN, None, Default::default()),
            (_, None) => (RowKey::MIN, None, keys.get_mut(kept..).unwrap_or_default()),
        };
        if !filled.is_empty() {
            let rows = rows.scan_relation(number, from);
            for row in rows.take_while(|row| to.is_none_or(|to| row.key < to)) {
                live(&row.record).inspect(|row| index_row(filled, definition, row, true));
            }
        }
        self.tables.insert(number, TableIndexes { keys, changes: BTreeSet::new() });
    }

    /// Updates the indexes for a new version of a row, which is written at `height`.
    fn index_version(
        &mut self,
        rows: Committed<'_>,
        old: Option<&AuxiliaryRow>,
        row: &RowRecord,
        height: u64,
    ) {
        let Some((record, at)) = rows.recorded_relation(row.relation) else { return };
        let Some((table, definition)) =
            self.tables.get_mut(&row.relation).zip(working_rows(record))
        else {
            return;
        };
        if let Some(old) = old {
            table.changes.remove(&(old.location().height, row.key));
            live(&old.record)
                .into_iter()
                .for_each(|old| index_row(&mut table.keys, definition, old, false));
        }
        table.changes.extend((height > at.location().height).then_some((height, row.key)));
        index_row(&mut table.keys, definition, row, true);
    }
}

impl State {
    /// Updates the indexes for a record version that is about to be installed at `height`.
    pub(crate) fn update_relation_index(&mut self, record: &Record, height: u64) {
        if self.relation_index.stale || !matches!(record, Record::Relation(_) | Record::Row(_)) {
            return;
        }
        let mut index = std::mem::take(&mut self.relation_index);
        let old = record.table_and_key().and_then(|(table, key)| self.auxiliary(table).get(&key));
        index.count_mentions(old.map(|old| &old.record), record);
        match record {
            Record::Relation(new) => {
                let old = self.committed().recorded_relation(new.number).map(|(old, _)| old);
                index.index_relation(self.committed(), old, new);
            }
            Record::Row(row) => index.index_version(self.committed(), old, row, height),
            _ => {}
        }
        self.relation_index = index;
    }

    /// Rebuilds the indexes from the rows if they are stale.
    pub(crate) fn rebuild_stale_indexes(&mut self) {
        if !self.relation_index.stale {
            return;
        }
        let mut index = RelationIndex::default();
        for stored in self.auxiliary(Table::Rows).scan(RowKey::MIN) {
            index.count_mentions(None, &stored.record);
        }
        for stored in self.auxiliary(Table::Relations).scan(RowKey::MIN) {
            index.count_mentions(None, &stored.record);
            let Some(relation) = RelationRecord::from_record(&stored.record) else { continue };
            index.index_relation(self.committed(), None, relation);
            if let Some(table) = index.tables.get_mut(&relation.number) {
                let rows = self.committed().scan_relation(relation.number, RowKey::MIN);
                let written = rows.map(|row| (row.location().height, row.key));
                table.changes = written.filter(|(at, _)| *at > stored.location().height).collect();
            }
        }
        self.relation_index = index;
    }
}
