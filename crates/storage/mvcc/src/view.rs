//! One version of the whole store, and how blocks and index builds change it.
//!
//! # Invariants
//! - An index has exactly the entries of the rows below its `unbuilt` key, and may have those of
//!   others. It is maintained from its creation, so it can be filled in steps between blocks.
//! - Each row of a user table whose newest version is above the oldest snapshot has one change
//!   entry above that snapshot.

use crate::error::StoreError;
use crate::index::IndexDefinition;
use crate::keys::{self, IndexId, LIVE};
use crate::layers::Layers;
use crate::version::Version;
use borsh::{BorshDeserialize, BorshSerialize};
use imbl::OrdMap;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::Definition;
use kanjo_types::row::{relation_bounds, relation_of_key};
use kanjo_types::{RelationId, codec};
use std::sync::Arc;

/// The version of the keys and values. A store of another version is emptied.
const FORMAT: u8 = 1;
/// The number of rows that one step of building an index covers.
const BUILD_STEP_ROWS: usize = 512;
/// The number of indexes of a table that no committed definition needs. Open transactions and old
/// snapshots may need them.
const UNDECLARED_INDEXES_MAX: usize = 16;

/// What a block, or a page of the initial state, does to the rows.
#[derive(Debug, Clone, Default)]
pub struct Changes {
    /// The finished rows that leave the ledger's state. Their keys can be written again below.
    pub retired: Vec<(Table, RowKey)>,
    /// The new versions, in order.
    pub rows: Vec<(Table, RowKey, Version)>,
    /// Where the caller continues after these changes. It is stored atomically with them.
    pub cursor: Vec<u8>,
}

#[derive(Clone, BorshSerialize, BorshDeserialize)]
pub(crate) struct Index {
    pub id: IndexId,
    definition: IndexDefinition,
    /// While the index is incomplete, the first row that has not been added.
    unbuilt: Option<RowKey>,
}

/// What is known of the rows of a user table.
#[derive(Clone, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct TableState {
    /// The number of rows, without the deleted ones.
    pub rows: u64,
    /// A height above which no row was written.
    pub changed_at: u64,
    pub indexes: Vec<Index>,
}

/// What every flush writes besides the entries and the [`TableState`]s.
#[derive(Clone, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Summary {
    /// The height of the last block, or `None` while the initial state is loaded.
    pub height: Option<u64>,
    pub cursor: Vec<u8>,
    /// The number of rows in each table, by its number.
    counts: Vec<u64>,
    /// The height of the last block that changed a relation.
    pub relations_changed: u64,
    /// A height above which no row was retired.
    pub retirement_height: u64,
    pub next_index: IndexId,
}

/// The rows and indexes at one time. Cloning takes constant time.
#[derive(Clone, Default)]
pub(crate) struct View {
    pub layers: Layers,
    pub summary: Summary,
    pub tables: OrdMap<RelationId, Arc<TableState>>,
    /// The number of flushes that have begun since the store was opened.
    pub generation: u64,
    /// A height above which the tree has no block.
    pub flushed_height: u64,
}

impl View {
    /// Reads the view that the last flush has left in `layers`.
    pub(crate) fn open(layers: Layers) -> Result<Self, StoreError> {
        let Some(stored) = layers.get(keys::SUMMARY)? else {
            return Ok(Self { layers, ..Self::default() });
        };
        let other_format = || StoreError::Damaged("it has another format".to_owned());
        let stored = stored.strip_prefix(&[FORMAT]).ok_or_else(other_format)?;
        let (summary, tables): (Summary, Vec<(RelationId, TableState)>) =
            borsh::from_slice(stored)?;
        let tables = tables.into_iter().map(|(number, table)| (number, Arc::new(table))).collect();
        let flushed_height = summary.height.unwrap_or(0);
        Ok(Self { layers, summary, tables, generation: 0, flushed_height })
    }

    /// Returns the value from which [`Self::open`] reads this view.
    pub(crate) fn encode_summary(&self) -> Vec<u8> {
        let tables: Vec<_> = self.tables.iter().map(|(number, it)| (number, it.as_ref())).collect();
        codec::to_bytes(&(FORMAT, &self.summary, tables))
    }

    pub(crate) fn height(&self) -> u64 {
        self.summary.height.unwrap_or(0)
    }

    pub(crate) fn rows(&self, table: Table) -> u64 {
        self.summary.counts.get(table as usize).copied().unwrap_or(0)
    }

    pub(crate) fn get(&self, table: Table, key: RowKey) -> Result<Option<Version>, StoreError> {
        self.layers.get(&keys::row(table, key))?.map(|value| Version::decode(&value)).transpose()
    }

    /// Returns the id of an index, if that is complete.
    pub(crate) fn index(&self, relation: RelationId, wanted: &IndexDefinition) -> Option<IndexId> {
        let index = self.tables.get(&relation)?.indexes.iter().find(|it| it.definition == *wanted);
        index.filter(|index| index.unbuilt.is_none()).map(|index| index.id)
    }

    /// Returns an index that is incomplete, with its table.
    pub(crate) fn unbuilt_index(&self) -> Option<(RelationId, IndexDefinition)> {
        self.tables.iter().find_map(|(number, table)| {
            let index = table.indexes.iter().find(|index| index.unbuilt.is_some())?;
            Some((*number, index.definition.clone()))
        })
    }

    /// Returns the heights and keys of a table's changed rows, after the given ones.
    pub(crate) fn changes(
        &self,
        relation: RelationId,
        (height, key): (u64, RowKey),
        limit: usize,
    ) -> Result<Vec<(u64, RowKey)>, StoreError> {
        let first_height = height + u64::from(key == RowKey::MAX);
        if self.tables.get(&relation).is_none_or(|table| table.changed_at < first_height) {
            return Ok(Vec::new());
        }
        let mut layers = self.layers.clone();
        layers.tree.take_if(|_| self.flushed_height < first_height);
        let from = keys::after(&keys::change(relation, height, key));
        let entries = layers.entries(&(from..keys::change(relation, u64::MAX, RowKey::MAX)), false);
        let present = entries.filter(|entry| !matches!(entry, Ok((_, value)) if value.is_empty()));
        let change = |key: &[u8]| (keys::height_of_change(key).unwrap_or(0), keys::row_key_in(key));
        present.take(limit).map(|entry| Ok(change(&entry?.0))).collect()
    }

    /// Adds changes to the initial state. They may repeat or precede those that it has.
    pub(crate) fn load(&mut self, changes: Changes) -> Result<(), StoreError> {
        for (table, key) in changes.retired {
            let old = self.get(table, key)?;
            old.inspect(|old| self.replace(table, key, Some(old), None));
        }
        for (table, key, new) in changes.rows {
            let old = self.get(table, key)?;
            self.replace(table, key, old.as_ref(), Some(&new));
        }
        self.summary.cursor = changes.cursor;
        Ok(())
    }

    /// Ends loading, and creates the indexes of all tables.
    pub(crate) fn start(&mut self, height: u64) -> Result<(), StoreError> {
        (self.summary.height, self.summary.retirement_height) = (Some(height), height);
        let (layers, key) = (self.layers.clone(), |key| keys::row(Table::Relations, key));
        for entry in layers.entries(&(key(RowKey::MIN)..keys::after(&key(RowKey::MAX))), false) {
            self.declare_indexes(&Version::decode(&entry?.1)?);
        }
        Ok(())
    }

    /// Applies a block. No snapshot is below `oldest_height`.
    pub(crate) fn apply(
        &mut self,
        height: u64,
        changes: Changes,
        oldest_height: u64,
    ) -> Result<(), StoreError> {
        for (table, key) in changes.retired {
            self.layers.remove(keys::row(table, key));
            self.count(table, -1);
            self.summary.retirement_height = height;
        }
        for (table, key, new) in changes.rows {
            if table == Table::Rows {
                self.write_user_row(key, &new, oldest_height)?;
                continue;
            }
            // A payment needs no read, because only a new row has the first version.
            self.count(table, (new.number <= 1).into());
            self.layers.put(keys::row(table, key), &new.encode());
            if table == Table::Relations {
                self.summary.relations_changed = height;
                self.declare_indexes(&new);
            }
        }
        (self.summary.height, self.summary.cursor) = (Some(height), changes.cursor);
        Ok(())
    }

    fn count(&mut self, table: Table, change: i64) {
        self.summary.counts.resize(Table::ALL.len(), 0);
        if let Some(count) = self.summary.counts.get_mut(table as usize) {
            *count = count.saturating_add_signed(change);
        }
    }

    fn table_mut(&mut self, relation: RelationId) -> &mut TableState {
        Arc::make_mut(self.tables.entry(relation).or_default())
    }

    /// Replaces a row's version, and counts the row.
    fn replace(&mut self, table: Table, key: RowKey, old: Option<&Version>, new: Option<&Version>) {
        self.layers.put(keys::row(table, key), &new.map(Version::encode).unwrap_or_default());
        self.count(table, i64::from(new.is_some()) - i64::from(old.is_some()));
        let [was, is] = [old, new].map(|it| i64::from(it.is_some_and(|it| !it.is_deletion())));
        if table == Table::Rows && was != is {
            let state = self.table_mut(relation_of_key(key));
            state.rows = state.rows.saturating_add_signed(is - was);
        }
    }

    fn write_user_row(
        &mut self,
        key: RowKey,
        new: &Version,
        oldest_height: u64,
    ) -> Result<(), StoreError> {
        let (relation, height) = (relation_of_key(key), new.at().height);
        let old = if new.number > 1 { self.get(Table::Rows, key)? } else { None };
        self.replace(Table::Rows, key, old.as_ref(), Some(new));
        if let Some(old) = old.as_ref().filter(|old| old.at().height > oldest_height) {
            self.layers.remove_single(keys::change(relation, old.at().height, key));
        }
        self.layers.put(keys::change(relation, height, key), &[LIVE]);
        self.table_mut(relation).changed_at = height;
        for index in self.tables.get(&relation).iter().flat_map(|table| &table.indexes) {
            let [old, new] = [old.as_ref(), Some(new)].map(|it| index.definition.entries(key, it));
            for entry in old.iter().filter(|entry| !new.contains(entry)) {
                self.layers.remove(keys::index_entry(index.id, entry).0);
            }
            for entry in new.iter().filter(|entry| !old.contains(entry)) {
                let (key, value) = keys::index_entry(index.id, entry);
                self.layers.put(key, &value);
            }
        }
        Ok(())
    }

    /// Gives a table the indexes that this version of its record declares, and drops those that it
    /// has no use for. Compactions remove their entries.
    fn declare_indexes(&mut self, relation: &Version) {
        let Some(record) = relation.relation() else { return };
        let definition = record.table().filter(|_| !record.dropped);
        let declared = definition.map(IndexDefinition::of_table).unwrap_or_default();
        let is_needed = |index: &IndexDefinition| {
            declared.contains(index) || definition.is_some_and(|table| index.may_serve(table))
        };
        let table = self.table_mut(record.number);
        table.indexes.retain(|index| is_needed(&index.definition));
        if definition.is_none() && table.rows == 0 && table.changed_at == 0 {
            self.tables.remove(&record.number);
        }
        declared.into_iter().for_each(|index| self.create_index(record.number, index));
    }

    /// Creates an index, unless the table has it.
    fn create_index(&mut self, relation: RelationId, definition: IndexDefinition) {
        let id = self.summary.next_index;
        let table = self.table_mut(relation);
        if table.indexes.iter().all(|index| index.definition != definition) {
            let unbuilt = (table.rows > 0).then_some(relation_bounds(relation).0);
            table.indexes.push(Index { id, definition, unbuilt });
            self.summary.next_index += 1;
        }
    }

    /// Drops the oldest undeclared index of a table that has too many.
    fn limit_indexes(&mut self, relation: RelationId) -> Result<(), StoreError> {
        let record = self.get(Table::Relations, RowKey::relation(relation))?;
        let none = Definition::default();
        let table = record.as_ref().and_then(|it| it.relation()?.table()).unwrap_or(&none);
        let declared = IndexDefinition::of_table(table);
        let is_undeclared =
            |it: &&Index| !declared.contains(&it.definition) && !it.definition.may_serve(table);
        let indexes = &mut self.table_mut(relation).indexes;
        let excess = indexes.iter().rev().filter(is_undeclared).nth(UNDECLARED_INDEXES_MAX);
        let excess = excess.map(|index| index.id);
        indexes.retain(|index| Some(index.id) != excess);
        Ok(())
    }

    /// Creates an index if necessary, and adds the next rows to it.
    pub(crate) fn build_index(
        &mut self,
        relation: RelationId,
        definition: &IndexDefinition,
    ) -> Result<(), StoreError> {
        let next_index = self.summary.next_index;
        self.create_index(relation, definition.clone());
        if self.summary.next_index != next_index {
            self.limit_indexes(relation)?;
        }
        let mut indexes = self.table_mut(relation).indexes.iter();
        let found = indexes.find(|index| index.definition == *definition);
        let Some(&Index { id, unbuilt: Some(from), .. }) = found else { return Ok(()) };
        let (layers, last) = (self.layers.clone(), relation_bounds(relation).1);
        let range = keys::row(Table::Rows, from)..keys::after(&keys::row(Table::Rows, last));
        let (mut rows, mut added) = (layers.scan(range, false), 0);
        let unbuilt = loop {
            let Some((key, value)) = rows.next_entry()? else { break None };
            let key = keys::row_key_in(&key);
            let Some(value) = value.filter(|_| added < BUILD_STEP_ROWS) else { break Some(key) };
            for entry in definition.entries(key, Some(&Version::decode(&value)?)) {
                let (key, value) = keys::index_entry(id, &entry);
                self.layers.put(key, &value);
            }
            // A large row counts as several, so that a step fills only a part of the buffer.
            added += 1 + value.len() / 1_024;
        };
        let indexes = self.table_mut(relation).indexes.iter_mut();
        indexes.filter(|index| index.id == id).for_each(|index| index.unbuilt = unbuilt);
        Ok(())
    }
}
