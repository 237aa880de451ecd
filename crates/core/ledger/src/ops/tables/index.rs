//! In-memory indexes over user-defined tables: relation names, unique keys and foreign keys.
//!
//! # Invariants
//! - The indexes are derived from the rows. They are [stale](RelationIndex::stale) during crash
//!   recovery, when partitions are at different heights, and are rebuilt before the next
//!   transaction or block.
//! - `tables` has an index for each unique constraint and each foreign key to rows of every table
//!   that is not dropped. Each index holds all live rows, except those that a null exempts from the
//!   constraint.

use super::{live, relation_of};
use crate::ledger::Ledger;
use kanjo_types::hash::{self, TAG_ROW_KEY};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{Constraint, Definition, ForeignKeyTarget, RelationRecord};
use kanjo_types::row::Value;
use kanjo_types::{RelationId, codec};
use std::collections::{BTreeMap, BTreeSet};

/// The encoded values of a row's key columns, or their digest if they are long.
pub(super) type KeyBytes = Vec<u8>;

/// Maximum length of a key that is stored as it is. A digest takes one byte more.
const PLAIN_KEY_BYTES_MAX: usize = 32;
/// Number of entries of dropped indexes that are freed per block.
const FREED_PER_BLOCK_MAX: usize = 16_384;

/// Returns the index key of these values. Indexes only test for equality, so a digest serves for a
/// long key, and the size of an index does not depend on the size of the values.
pub(super) fn key_bytes(values: &[&Value]) -> KeyBytes {
    let bytes = codec::to_bytes(&values);
    if bytes.len() <= PLAIN_KEY_BYTES_MAX {
        return bytes;
    }
    [&hash::digest(TAG_ROW_KEY, &[b"index", &bytes]).0[..], &[0]].concat()
}

/// An index of rows by the values in a constraint's columns.
pub(super) enum ConstraintIndex {
    /// A unique constraint: one row per key.
    Unique(BTreeMap<KeyBytes, RowKey>),
    /// A foreign key: the referencing rows for each key.
    Foreign(BTreeSet<(KeyBytes, RowKey)>),
}

/// All indexes over user-defined tables.
#[derive(Default)]
pub(crate) struct RelationIndex {
    /// Whether the indexes must be rebuilt.
    pub stale: bool,
    /// Rows written by the current transaction, if it also adds constraints. The new indexes must
    /// hold the new versions of these rows and not the old ones.
    pub changing: BTreeSet<RowKey>,
    /// The relations that are not dropped, by schema and name.
    pub names: BTreeMap<(String, String), RelationId>,
    /// The constraint indexes, by table and constraint name.
    tables: BTreeMap<RelationId, BTreeMap<String, ConstraintIndex>>,
    /// For each table, the tables that reference it.
    referencing_tables: BTreeMap<RelationId, BTreeSet<RelationId>>,
    /// Indexes of dropped tables and constraints. Freeing a large one at once would stall a block.
    retired: Vec<ConstraintIndex>,
}

/// Encodes the values in `columns`. Returns `None` if one is null and `nulls_count` is false, in
/// which case the constraint does not apply to the row.
pub(super) fn key_of(
    definition: &Definition,
    values: &[Value],
    columns: &[u16],
    nulls_count: bool,
) -> Option<KeyBytes> {
    let values: Vec<&Value> = definition.values(values, columns).collect();
    let applies = nulls_count || !values.iter().any(|value| value.is_null());
    applies.then(|| key_bytes(&values))
}

impl ConstraintIndex {
    /// Returns an empty index, or `None` if this kind of constraint needs none.
    fn empty(constraint: &Constraint) -> Option<Self> {
        match constraint {
            Constraint::Unique { .. } => Some(Self::Unique(BTreeMap::new())),
            Constraint::Foreign { target: ForeignKeyTarget::Rows { .. }, .. } => {
                Some(Self::Foreign(BTreeSet::new()))
            }
            _ => None,
        }
    }

    /// Inserts a row if `is_present`, and removes it otherwise.
    fn put(&mut self, key: KeyBytes, row: RowKey, is_present: bool) {
        match self {
            Self::Unique(rows) if is_present => drop(rows.insert(key, row)),
            // Another row may have taken over the key in the same transaction.
            Self::Unique(rows) if rows.get(&key) == Some(&row) => drop(rows.remove(&key)),
            Self::Unique(_) => {}
            Self::Foreign(rows) if is_present => drop(rows.insert((key, row))),
            Self::Foreign(rows) => drop(rows.remove(&(key, row))),
        }
    }
}

/// Returns the key under which a row is indexed for a constraint.
pub(super) fn constraint_key(
    definition: &Definition,
    constraint: &Constraint,
    values: &[Value],
) -> Option<KeyBytes> {
    match constraint {
        Constraint::Unique { columns, nulls_distinct, .. } => {
            key_of(definition, values, columns, !nulls_distinct)
        }
        Constraint::Foreign { columns, .. } => key_of(definition, values, columns, false),
        Constraint::Check { .. } => None,
    }
}

impl RelationIndex {
    /// Frees a bounded part of the dropped indexes.
    pub(crate) fn free_retired(&mut self) {
        for _ in 0..FREED_PER_BLOCK_MAX {
            let is_empty = match self.retired.last_mut() {
                Some(ConstraintIndex::Unique(rows)) => rows.pop_last().is_none(),
                Some(ConstraintIndex::Foreign(rows)) => rows.pop_last().is_none(),
                None => return,
            };
            if is_empty {
                self.retired.pop();
            }
        }
    }

    /// Returns the row that has `key` in a unique constraint.
    pub(super) fn unique(&self, of: RelationId, constraint: &str, key: &[u8]) -> Option<RowKey> {
        match self.tables.get(&of)?.get(constraint)? {
            ConstraintIndex::Unique(rows) => rows.get(key).copied(),
            ConstraintIndex::Foreign(_) => None,
        }
    }

    /// Returns the rows whose foreign key has the value `key`.
    pub(super) fn referencing<'a>(
        &'a self,
        of: RelationId,
        constraint: &str,
        key: &'a [u8],
    ) -> impl Iterator<Item = RowKey> + 'a {
        let found = self.tables.get(&of).and_then(|table| table.get(constraint));
        let rows = found.and_then(|index| match index {
            ConstraintIndex::Foreign(rows) => Some(rows),
            ConstraintIndex::Unique(_) => None,
        });
        let from = (key.to_vec(), RowKey::MIN);
        let rows = rows.into_iter().flat_map(move |rows| rows.range(from.clone()..));
        rows.take_while(move |(other, _)| other == key).map(|(_, row)| *row)
    }

    /// Returns the tables with a foreign key to table `of`, excluding pending writes.
    pub(super) fn referencing_tables(
        &self,
        of: RelationId,
    ) -> impl Iterator<Item = RelationId> + '_ {
        self.referencing_tables.get(&of).into_iter().flatten().copied()
    }

    fn remove_relation(&mut self, old: &RelationRecord) {
        let name = (old.schema.clone(), old.name.clone());
        if self.names.get(&name) == Some(&old.number) {
            self.names.remove(&name);
        }
        for tables in self.referencing_tables.values_mut() {
            tables.remove(&old.number);
        }
        self.referencing_tables.retain(|_, tables| !tables.is_empty());
    }

    /// Updates the indexes for a new version of a relation. `rows` are the relation's rows.
    fn index_relation<'a>(
        &mut self,
        old: Option<&RelationRecord>,
        new: &RelationRecord,
        rows: impl Iterator<Item = &'a Record>,
    ) {
        if let Some(old) = old.filter(|old| !old.dropped) {
            self.remove_relation(old);
        }
        let number = new.number;
        if !new.dropped {
            self.names.insert((new.schema.clone(), new.name.clone()), number);
        }
        let Some(definition) = new.table() else {
            self.retired.extend(self.tables.remove(&number).unwrap_or_default().into_values());
            return;
        };
        for constraint in &definition.constraints {
            if let Constraint::Foreign { target: ForeignKeyTarget::Rows { relation, .. }, .. } =
                constraint
            {
                self.referencing_tables.entry(*relation).or_default().insert(number);
            }
        }
        let mut before = self.tables.remove(&number).unwrap_or_default();
        let old = old.and_then(RelationRecord::table);
        let is_old = |constraint: &&Constraint| {
            old.and_then(|old| old.constraint(constraint.name())) == Some(*constraint)
        };
        let (kept, new): (Vec<_>, Vec<_>) = definition.constraints.iter().partition(is_old);
        let kept = kept.into_iter().filter_map(|of| before.remove_entry(of.name()));
        let mut indexes: BTreeMap<String, ConstraintIndex> = kept.collect();
        self.retired.extend(before.into_values());
        let mut created: Vec<(&Constraint, ConstraintIndex)> =
            new.into_iter().filter_map(|of| Some((of, ConstraintIndex::empty(of)?))).collect();
        if !created.is_empty() {
            let changing = &self.changing;
            for row in rows.filter_map(live).filter(|row| !changing.contains(&row.key)) {
                let values = row.values.as_deref().unwrap_or_default();
                for (constraint, index) in &mut created {
                    if let Some(key) = constraint_key(definition, constraint, values) {
                        index.put(key, row.key, true);
                    }
                }
            }
        }
        indexes.extend(created.into_iter().map(|(of, index)| (of.name().to_owned(), index)));
        self.tables.insert(number, indexes);
    }

    /// Adds a row version to its table's indexes if `is_present`, and removes it otherwise.
    fn index_row(&mut self, definition: &Definition, record: &Record, is_present: bool) {
        let Some(row) = live(record) else { return };
        let Some(indexes) = self.tables.get_mut(&row.relation) else { return };
        let values = row.values.as_deref().unwrap_or_default();
        for constraint in &definition.constraints {
            if let Some(index) = indexes.get_mut(constraint.name())
                && let Some(key) = constraint_key(definition, constraint, values)
            {
                index.put(key, row.key, is_present);
            }
        }
    }
}

impl Ledger {
    /// Updates the indexes for a record version that is about to be installed.
    pub(crate) fn update_relation_index(&mut self, table: Table, key: RowKey, record: &Record) {
        if self.relation_index.stale || !matches!(table, Table::Relations | Table::Rows) {
            return;
        }
        let mut index = std::mem::take(&mut self.relation_index);
        let old = self.auxiliary(table).get(&key).map(|row| &row.record);
        match record {
            Record::Relation(relation) => {
                let rows = self.rows_of(relation.number).map(|row| &row.record);
                index.index_relation(old.and_then(relation_of), relation, rows);
            }
            Record::Row(row) => {
                let relation = self.auxiliary(Table::Relations);
                let relation = relation.get(&RowKey::relation(row.relation));
                let relation = relation.and_then(|of| relation_of(&of.record));
                if let Some(definition) = relation.and_then(RelationRecord::table) {
                    old.into_iter().for_each(|old| index.index_row(definition, old, false));
                    index.index_row(definition, record, true);
                }
            }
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
        for partition in crate::ledger::partitions() {
            for row in self.auxiliary(Table::Relations).rows(partition) {
                if let Some(relation) = relation_of(&row.record) {
                    let rows = self.rows_of(relation.number).map(|row| &row.record);
                    index.index_relation(None, relation, rows);
                }
            }
        }
        self.relation_index = index;
    }
}
