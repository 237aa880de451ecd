//! Secondary indexes over the rows of user tables.
//!
//! An entry is the sort key of a row's values, a zero byte, and the row key. Indexes belong to the
//! partition of their table and change under its lock.
//!
//! # Invariants
//! - A complete index has an entry for every retained version of every row, and for the values that
//!   a staged version replaces. It therefore serves every snapshot. A reader accepts an entry only
//!   if the version that it sees has that entry.
//! - An entry is removed with the last version that has it.
//! - An index is maintained from its creation, so it can be filled in steps between blocks.

use crate::version::Version;
use crate::version_chain::VersionChain;
use kanjo_types::record::RowKey;
use kanjo_types::relation::Definition;
use kanjo_types::row::{Value, relation_bounds, relation_of_key, sort_key};
use kanjo_types::{Hash, RelationId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Instant;

/// The number of rows that one step of building an index covers.
const BUILD_STEP_ROWS: usize = 1_024;
/// The memory of an entry besides its bytes.
const ENTRY_OVERHEAD_BYTES: usize = 48;

/// The position of a row in an index.
pub type IndexEntry = Box<[u8]>;

/// What an index contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexDefinition {
    relation: RelationId,
    /// Each column, with its value in the rows that were written before it was added.
    columns: Vec<(u16, Value)>,
}

impl IndexDefinition {
    /// Describes an index over some columns of a table.
    #[must_use]
    pub fn new(relation: RelationId, table: &Definition, columns: &[u16]) -> Self {
        let columns = columns.iter().map(|column| (*column, table.value(&[], *column).clone()));
        Self { relation, columns: columns.collect() }
    }

    /// Returns the entry of a row. Entries sort by their values, and then by row key.
    #[must_use]
    pub fn entry(&self, key: RowKey, values: &[Value]) -> IndexEntry {
        let columns = self.columns.iter();
        let values = columns.map(|(at, added)| values.get(usize::from(*at)).unwrap_or(added));
        [&sort_key(values)[..], &[0], &key.0.0].concat().into()
    }

    pub(crate) fn relation(&self) -> RelationId {
        self.relation
    }

    /// Returns whether a table still has an index or constraint that this index serves.
    pub(crate) fn is_declared_by(&self, table: &Definition) -> bool {
        let columns: Vec<u16> = self.columns.iter().map(|(column, _)| *column).collect();
        indexed_columns(table).any(|declared| declared == columns)
    }

    fn entries(&self, key: RowKey, version: &Version) -> impl Iterator<Item = IndexEntry> {
        let rows = version.row().into_iter();
        let values =
            rows.flat_map(|row| row.values.iter().chain(row.replaced().map(|old| &old.values)));
        values.map(move |values| self.entry(key, values))
    }
}

/// Returns the row key with which an entry ends.
pub(crate) fn key_of(entry: &[u8]) -> RowKey {
    RowKey(Hash(entry.last_chunk().copied().unwrap_or_default()))
}

pub(crate) struct Index {
    pub definition: IndexDefinition,
    pub entries: BTreeSet<IndexEntry>,
    /// While the index is incomplete, the first row that has not been added.
    pub unbuilt: Option<RowKey>,
    pub bytes: usize,
    pub last_used: Mutex<Instant>,
}

impl Index {
    fn add(&mut self, key: RowKey, version: &Version) {
        for entry in self.definition.entries(key, version) {
            let bytes = entry.len() + ENTRY_OVERHEAD_BYTES;
            self.bytes += if self.entries.insert(entry) { bytes } else { 0 };
        }
    }

    fn remove(&mut self, key: RowKey, dropped: &Version, chain: &VersionChain) {
        for entry in self.definition.entries(key, dropped) {
            let mut kept =
                chain.versions().flat_map(|version| self.definition.entries(key, version));
            if !kept.any(|kept| kept == entry) && self.entries.remove(&entry) {
                self.bytes -= entry.len() + ENTRY_OVERHEAD_BYTES;
            }
        }
    }
}

/// The indexes of a partition's tables.
#[derive(Default)]
pub(crate) struct Indexes(BTreeMap<RelationId, Vec<Index>>);

impl Indexes {
    pub(crate) fn all(&self) -> impl Iterator<Item = &Index> {
        self.0.values().flatten()
    }

    pub(crate) fn get(&self, definition: &IndexDefinition) -> Option<&Index> {
        self.0.get(&definition.relation)?.iter().find(|index| index.definition == *definition)
    }

    fn of_row(&mut self, key: RowKey) -> impl Iterator<Item = &mut Index> {
        self.0.get_mut(&relation_of_key(key)).into_iter().flatten()
    }

    /// Indexes a new version.
    pub(crate) fn add(&mut self, key: RowKey, version: &Version) {
        self.of_row(key).for_each(|index| index.add(key, version));
    }

    /// Removes the entries of a version that `chain` has dropped.
    pub(crate) fn remove(&mut self, key: RowKey, dropped: &Version, chain: &VersionChain) {
        self.of_row(key).for_each(|index| index.remove(key, dropped, chain));
    }

    /// Creates an index if necessary, and adds the next rows to it.
    pub(crate) fn build(
        &mut self,
        definition: &IndexDefinition,
        rows: &BTreeMap<RowKey, VersionChain>,
    ) {
        let (first, last) = relation_bounds(definition.relation);
        let is_new = self.get(definition).is_none();
        let indexes = self.0.entry(definition.relation).or_default();
        indexes.extend(is_new.then(|| Index {
            definition: definition.clone(),
            entries: BTreeSet::new(),
            unbuilt: Some(first),
            bytes: 0,
            last_used: Mutex::new(Instant::now()),
        }));
        let Some(index) = indexes.iter_mut().find(|index| index.definition == *definition) else {
            return;
        };
        let Some(from) = index.unbuilt else { return };
        let mut rows = rows.range((Bound::Included(from), Bound::Included(last)));
        for (key, chain) in rows.by_ref().take(BUILD_STEP_ROWS) {
            chain.versions().for_each(|version| index.add(*key, version));
        }
        index.unbuilt = rows.next().map(|(key, _)| *key);
        *index.last_used.get_mut() = Instant::now();
    }

    /// Removes and returns the indexes of a table that `select` accepts, so that the caller can
    /// free them without holding the lock.
    pub(crate) fn take(
        &mut self,
        relation: RelationId,
        select: impl Fn(&IndexDefinition) -> bool,
    ) -> Vec<Index> {
        let indexes = self.0.get_mut(&relation).into_iter();
        indexes
            .flat_map(|indexes| indexes.extract_if(.., |index| select(&index.definition)))
            .collect()
    }
}

/// Iterates over the lists of columns by which a table's rows are searched: its row key, and the
/// leading columns of its unique keys, declared indexes and foreign keys.
pub fn indexed_columns(table: &Definition) -> impl Iterator<Item = Vec<u16>> {
    let unique = table.unique_keys().map(|(_, key)| key.columns.clone());
    let declared = table.indexes.iter().map(|index| index.leading_columns());
    let foreign = table.foreign_keys().map(|(_, key)| key.columns.clone());
    [table.key.clone()].into_iter().chain(unique).chain(declared).chain(foreign)
}
