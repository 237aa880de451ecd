//! The indexes of user-defined tables that depend on their definitions: rows by their unique and
//! foreign keys, which are in the state store, and the relations by name and by reference, which
//! are in memory.
//!
//! # Invariants
//! - Execution, redo and the loading of a snapshot maintain the indexes alike, as they install
//!   versions. A rollback restores them exactly.
//! - A table has one index for each of its [`indexed_keys`]. It holds the latest values of all live
//!   rows that have that key. Under a lease it can have duplicates, and a new index can lack rows
//!   until the lease has passed [`LeaseState::Indexing`]. No rule consults it before that, because
//!   a snapshot fills it at once.
//! - No two indexes have the same id, so the entries of a dropped one can be freed gradually.

use crate::state::State;
use crate::state::indexes::padded;
use crate::state::relations::{live, possible_rows, working_rows};
use crate::state::table::Placement;
use crate::work::CONSTRAINT_KEY;
use kanjo_cache::{Head, Kind, OrderedMap, Pool, Space};
use kanjo_expression::{WorkBudget, unique_key_within};
use kanjo_types::hash::{self, TAG_ROW_KEY};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::{AuxiliaryRecord as _, Record, RowKey, Table};
use kanjo_types::relation::{Definition, LeaseState, RelationRecord, UniqueKey, UniqueKind};
use kanjo_types::row::{RowRecord, Value};
use kanjo_types::{Hash, RelationId, ResultCode, codec};
use std::collections::{BTreeMap, BTreeSet};

/// A short sort key, padded and followed by its length, or the digest of a long one. Indexes only
/// test for equality, so their size need not depend on the size of the values.
pub(crate) type KeyBytes = [u8; 32];

/// Number of entries of dropped indexes that are freed per block.
const FREED_PER_BLOCK_MAX: usize = 1_024;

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

/// Identifies an index: its table, the version of the table's record that created it, and its place
/// among that record's [`indexed_keys`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexId([u8; ID_BYTES]);

const ID_BYTES: usize = 4 + 8 + 2;
/// The length of a stored entry: its [`Section`], an [`IndexId`], [`KeyBytes`] and a row's key.
pub(crate) const KEY_ENTRY_BYTES: usize = 1 + ID_BYTES + 32 + 32;

/// An entry of [`KeyIndexes`].
pub(crate) type KeyEntry = [u8; KEY_ENTRY_BYTES];

/// What a [`KeyEntry`] says.
#[derive(Clone, Copy)]
enum Section {
    /// The index is dropped, and has entries left. These come first, so that their absence is known
    /// without a read.
    Dropped,
    /// The index exists. In place of a row's key bytes, it has the [digest](digest_of) of its key.
    Declared,
    /// A row has these key bytes.
    Rows,
}

fn entry(section: Section, parts: &[&[u8]], fill: u8) -> KeyEntry {
    padded(section as u8, parts, fill)
}

fn parts_of([_, rest @ ..]: &KeyEntry) -> (IndexId, KeyBytes, RowKey) {
    let parts = rest.split_first_chunk().and_then(|(id, rest)| {
        Some((IndexId(*id), *rest.first_chunk()?, RowKey(Hash(*rest.last_chunk()?))))
    });
    guaranteed(parts, "an entry has three parts")
}

/// Returns a digest that is equal for the keys of [the same index](is_same_index).
fn digest_of(key: &UniqueKey) -> KeyBytes {
    hash::digest_of(TAG_ROW_KEY, &(&key.columns, key.nulls_equal, &key.computed, &key.filter)).0
}

/// The rows of all user tables by their unique and foreign keys.
pub(crate) struct KeyIndexes(pub(super) OrderedMap<KEY_ENTRY_BYTES, ()>);

impl KeyIndexes {
    pub(crate) fn new(pool: &Pool, head: Head<KEY_ENTRY_BYTES>) -> Self {
        Self(OrderedMap::new(pool, Space::new(Kind::Indexes, 1, 0), head))
    }

    /// Returns the entries that start with `parts`.
    fn starting<'a>(
        &'a self,
        section: Section,
        parts: &[&[u8]],
    ) -> impl Iterator<Item = &'a KeyEntry> + use<'a> {
        self.0.range(&entry(section, parts, 0), entry(section, parts, u8::MAX)).map(|it| it.key)
    }

    /// Returns the indexes of a table, each with the digest of its key.
    fn declared(&self, table: RelationId) -> impl Iterator<Item = (IndexId, KeyBytes)> + '_ {
        let entries = self.starting(Section::Declared, &[&table.0.to_be_bytes()]);
        entries.map(parts_of).map(|(id, digest, _)| (id, digest))
    }

    /// Returns a table's index for a key.
    pub(crate) fn find(&self, table: RelationId, key: &UniqueKey) -> Option<IndexId> {
        let wanted = digest_of(key);
        self.declared(table).find(|(_, digest)| *digest == wanted).map(|(id, _)| id)
    }

    /// Returns the rows that have `bytes` in an index, in ascending order.
    pub(crate) fn rows(&self, id: IndexId, bytes: KeyBytes) -> impl Iterator<Item = RowKey> + '_ {
        self.starting(Section::Rows, &[&id.0, &bytes]).map(|entry| parts_of(entry).2)
    }

    /// Inserts an entry if `is_present`, and removes it otherwise. Returns whether that changed it.
    pub(super) fn set(&mut self, entry: KeyEntry, is_present: bool) -> bool {
        match is_present {
            true => self.0.insert(entry, ()) != Some(entry),
            false => self.0.remove(&entry).is_some(),
        }
    }
}

/// Returns the entries of a row version in some indexes of its table.
fn entries_of(
    indexes: &[(IndexId, UniqueKey)],
    definition: &Definition,
    row: Option<&RowRecord>,
) -> Vec<KeyEntry> {
    let entry_in = |(id, key): &(IndexId, UniqueKey)| {
        let (row, values) = row.and_then(|row| Some((row.key, row.values.as_ref()?)))?;
        // A row whose key cannot be computed fails validation.
        let bytes = index_key(definition, key, values, &WorkBudget::default()).ok()??;
        Some(entry(Section::Rows, &[&id.0, &bytes, &row.0.0], 0))
    };
    indexes.iter().filter_map(entry_in).collect()
}

/// The relations by their names and by their foreign keys.
#[derive(Default)]
pub(crate) struct RelationIndex {
    /// The relations that are not dropped, by schema and name.
    pub names: BTreeMap<(String, String), RelationId>,
    /// The relations that an open lease is about to create.
    pub unpublished: BTreeSet<RelationId>,
    pub(crate) references: References,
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
    /// Replaces a relation's `old` version by its `new` one.
    fn replace(&mut self, old: Option<&RelationRecord>, new: &RelationRecord) {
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
    }
}

impl State {
    /// Updates the indexes for a record version that is about to be installed.
    pub(crate) fn update_relation_indexes(&mut self, record: &Record, placement: Placement) {
        // A snapshot has one version of each row, and cannot be searched until it is complete.
        let is_restored = matches!(placement, Placement::Restored { .. });
        if let Record::Relation(new) = record {
            let old = (!is_restored).then(|| self.committed().recorded_relation(new.number));
            let old = old.flatten().map(|(old, _)| old.clone());
            self.relation_index.replace(old.as_ref(), new);
            let created = self.declare_indexes(new);
            old.inspect(|old| self.fill_indexes(old, new, created));
        } else if let Record::Row(row) = record {
            self.index_row(row, is_restored);
        }
    }

    fn set_key_entry(&mut self, entry: KeyEntry, is_present: bool) {
        if self.key_indexes.set(entry, is_present)
            && let Some(undo) = &mut self.undo
        {
            undo.current().key_entries.push((entry, is_present));
        }
    }

    /// Returns the indexes of a table's latest record.
    fn indexes_of(&self, record: &RelationRecord) -> Vec<(IndexId, UniqueKey)> {
        let with_id = |key| Some((self.key_indexes.find(record.number, &key)?, key));
        indexed_keys(record).into_iter().filter_map(with_id).collect()
    }

    /// Gives a table exactly the indexes of its new record, and returns those that it has created.
    fn declare_indexes(&mut self, record: &RelationRecord) -> Vec<(IndexId, UniqueKey)> {
        let mut unwanted: BTreeMap<KeyBytes, IndexId> =
            self.key_indexes.declared(record.number).map(|(id, digest)| (digest, id)).collect();
        let mut created = Vec::new();
        for (place, key) in (0u16..).zip(indexed_keys(record)) {
            let digest = digest_of(&key);
            if unwanted.remove(&digest).is_none() {
                let (table, version) = (record.number.0, record.links.version);
                let id = [&table.to_be_bytes()[..], &version.to_be_bytes(), &place.to_be_bytes()];
                let declaration = entry(Section::Declared, &[&id.concat(), &digest], 0);
                self.set_key_entry(declaration, true);
                created.push((parts_of(&declaration).0, key));
            }
        }
        for (digest, id) in unwanted {
            self.set_key_entry(entry(Section::Declared, &[&id.0, &digest], 0), false);
            self.set_key_entry(entry(Section::Dropped, &[&id.0], 0), true);
        }
        created
    }

    /// Adds the rows for which the transaction that wrote the `new` record was charged. A lease
    /// fills its indexes step by step. Without one, the `created` indexes are filled at once.
    fn fill_indexes(
        &mut self,
        old: &RelationRecord,
        new: &RelationRecord,
        created: Vec<(IndexId, UniqueKey)>,
    ) {
        let (from, to, indexes) = match (unindexed_from(old), new.open_lease()) {
            (Some(from), Some(_)) => (from, unindexed_from(new), self.indexes_of(new)),
            (None, Some(_)) => return,
            (_, None) => (RowKey::MIN, None, created),
        };
        let Some(definition) = working_rows(new).filter(|_| !indexes.is_empty()) else { return };
        let rows = self.committed().scan_relation(new.number, from);
        let rows = rows.take_while(|row| to.is_none_or(|to| row.key < to));
        let entries = rows.flat_map(|row| entries_of(&indexes, definition, live(&row.record)));
        for entry in entries.collect::<Vec<_>>() {
            self.set_key_entry(entry, true);
        }
    }

    /// Replaces the entries of a row's current version by those of the new one.
    fn index_row(&mut self, row: &RowRecord, is_restored: bool) {
        let Some((record, _)) = self.committed().recorded_relation(row.relation) else { return };
        let indexes = self.indexes_of(record);
        let Some(definition) = working_rows(record).filter(|_| !indexes.is_empty()) else { return };
        let old = (!is_restored).then(|| self.committed().row_before(row.key)).flatten();
        let old = entries_of(&indexes, definition, old.and_then(|old| live(&old.record)));
        let new = entries_of(&indexes, definition, Some(row));
        for entry in old.iter().filter(|entry| !new.contains(entry)) {
            self.set_key_entry(*entry, false);
        }
        for entry in new.iter().filter(|entry| !old.contains(entry)) {
            self.set_key_entry(*entry, true);
        }
    }

    /// Frees a bounded part of the dropped indexes. Freeing a large one whole would stall a block.
    pub(super) fn free_dropped_indexes(&mut self) {
        let mut room = FREED_PER_BLOCK_MAX;
        while room > 0
            && let Some(dropped) = self.key_indexes.0.head().first
            && dropped[0] == Section::Dropped as u8
        {
            let entries = self.key_indexes.starting(Section::Rows, &[&parts_of(&dropped).0.0]);
            let freed: Vec<KeyEntry> = entries.copied().chain([dropped]).take(room).collect();
            room -= freed.len();
            freed.into_iter().for_each(|entry| self.set_key_entry(entry, false));
        }
    }

    /// Rebuilds the index of relations from their records.
    pub(super) fn rebuild_relation_index(&mut self) {
        let mut index = RelationIndex::default();
        for stored in self.auxiliary(Table::Relations).scan(RowKey::MIN) {
            RelationRecord::from_record(&stored.record).inspect(|new| index.replace(None, new));
        }
        self.relation_index = index;
    }
}
