//! The definitions of secondary indexes over the rows of user tables.
//!
//! An entry is the sort key of a row's values, a zero byte, and the row key.
//!
//! # Invariants
//! - A definition computes a row's entry from the row alone, so it finds the entry of an old
//!   version whatever has become of the table.
//! - A staged version also has an entry for the values that it replaces. A reader therefore accepts
//!   an entry only if the values that it sees have that entry.

use crate::version::Version;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::expression::Expression;
use kanjo_types::record::RowKey;
use kanjo_types::relation::{Column, ColumnType, Definition, Index, KEY_COLUMNS_MAX, UniqueKey};
use kanjo_types::row::{Value, sort_key};

/// The position of a row in an index.
pub type IndexEntry = Box<[u8]>;

/// What an index contains. Two are equal if they have the same entries.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub struct IndexDefinition {
    key: UniqueKey,
    /// Of the table, only the values that the key's columns have in rows that were written before
    /// those were added.
    added: Definition,
    /// The declaration from whose text the key was compiled, if the table lacks its programs.
    source: Option<Index>,
}

impl PartialEq for IndexDefinition {
    fn eq(&self, other: &Self) -> bool {
        (&self.key, &self.added) == (&other.key, &other.added)
    }
}

/// Iterates over the columns of a table's unique keys, indexes and foreign keys, as far as those
/// cover all rows and consist only of columns.
fn plain_keys(table: &Definition) -> impl Iterator<Item = Vec<u16>> {
    let unique = table.unique_keys().filter(|(_, key)| key.is_plain());
    let declared =
        table.indexes.iter().filter(|index| index.is_plain()).map(Index::leading_columns);
    let foreign = table.foreign_keys().map(|(_, key)| key.columns.clone());
    let others = declared.chain(foreign).map(|it| IndexDefinition::stored_columns(table, it));
    unique.map(|(_, key)| key.columns.clone()).chain(others)
}

impl IndexDefinition {
    /// The sort key of the rows on which an expression of the key fails. It follows all others.
    pub const UNKNOWN_KEY: [u8; 1] = [0xff];

    /// Describes the index of a table's rows by the columns and programs of `key`.
    #[must_use]
    pub fn new(table: &Definition, key: &UniqueKey) -> Self {
        let programs = key.computed.iter().chain(&key.filter);
        let mut added = Definition::default();
        for at in key.columns.iter().copied().chain(programs.flat_map(Expression::columns)) {
            let Some(value) = table.column(at).and_then(|it| it.added.as_ref()) else { continue };
            let width = added.columns.len().max(usize::from(at) + 1);
            added.columns.resize(width, Column::new("", ColumnType::Text));
            if let Some(column) = added.columns.get_mut(usize::from(at)) {
                column.added = Some(value.clone());
            }
        }
        let key = UniqueKey { kind: Default::default(), nulls_equal: true, ..key.clone() };
        Self { key, added, source: None }
    }

    /// Returns the columns by which an index on `columns` is sorted. Unless they are unique, a
    /// primary key of one integer or UUID follows them. The index then serves a queue's
    /// `WHERE state = 'new' ORDER BY id LIMIT 1` without sorting.
    #[must_use]
    pub fn stored_columns(table: &Definition, mut columns: Vec<u16>) -> Vec<u16> {
        let is_short = |column: &Column| {
            !column.is_array && (column.kind.is_integer() || column.kind == ColumnType::Uuid)
        };
        if let [key] = table.key[..]
            && table.column(key).is_some_and(|column| column.is_visible() && is_short(column))
            && (1..KEY_COLUMNS_MAX).contains(&columns.len())
            && !columns.contains(&key)
            && table.unique_over(&columns).is_none()
        {
            columns.push(key);
        }
        columns
    }

    /// Describes the index that serves searches by `columns`. Keys that begin with the same columns
    /// share the index of the longest one.
    #[must_use]
    pub fn covering(table: &Definition, columns: &[u16]) -> Self {
        let keys = plain_keys(table).chain([table.key.clone()]);
        let longest = keys.filter(|key| key.starts_with(columns)).max_by_key(Vec::len);
        let columns = longest.unwrap_or_else(|| columns.to_vec());
        Self::new(table, &UniqueKey { columns, ..UniqueKey::default() })
    }

    /// Names the declaration that the key was compiled from. The index is dropped with it.
    #[must_use]
    pub fn declared_by(self, source: &Index) -> Self {
        Self { source: Some(source.clone()), ..self }
    }

    /// Returns the indexes that a table has from their declaration on. Others are built when they
    /// are first needed: that of the row key, and those whose programs the table does not have.
    #[must_use]
    pub fn of_table(table: &Definition) -> Vec<Self> {
        let plain = plain_keys(table).map(|columns| Self::covering(table, &columns));
        let plain = plain.filter(|index| index.key.columns != table.key);
        let computed = table.unique_keys().filter(|(_, key)| !key.is_plain());
        let mut indexes = Vec::new();
        for index in plain.chain(computed.map(|(_, key)| Self::new(table, key))) {
            if !indexes.contains(&index) {
                indexes.push(index);
            }
        }
        indexes
    }

    /// Returns whether an index that is not [of the table](Self::of_table) can still serve it.
    pub(crate) fn may_serve(&self, table: &Definition) -> bool {
        let leading =
            table.indexes.iter().map(|it| Self::stored_columns(table, it.leading_columns()));
        let leading = leading.chain([table.key.clone()]);
        let mut plain = leading.filter(|columns| !columns.is_empty());
        self.source.as_ref().is_some_and(|source| table.indexes.contains(source))
            || plain.any(|columns| *self == Self::covering(table, &columns))
    }

    /// Returns the columns by whose values the entries are sorted, unless the key has expressions.
    #[must_use]
    pub fn columns(&self) -> Option<&[u16]> {
        self.key.computed.is_empty().then_some(&self.key.columns)
    }

    /// Returns the sort key of a row, or `None` if a partial index leaves the row out. A row on
    /// which the index's condition fails is not left out.
    #[must_use]
    pub fn sort_key(&self, values: &[Value]) -> Option<Vec<u8>> {
        let plain = |columns| sort_key(self.added.values(values, columns));
        if self.key.is_plain() {
            return Some(plain(&self.key.columns));
        }
        kanjo_expression::unique_key(&self.added, &self.key, values)
            .unwrap_or_else(|_| Some(self.columns().map_or(Self::UNKNOWN_KEY.into(), plain)))
    }

    /// Returns the entry of a row, if it has one. Entries sort by value, and then by row key.
    #[must_use]
    pub fn entry(&self, key: RowKey, values: &[Value]) -> Option<IndexEntry> {
        Some([&self.sort_key(values)?[..], &[0], &key.0.0].concat().into())
    }

    pub(crate) fn entries(&self, key: RowKey, version: Option<&Version>) -> Vec<IndexEntry> {
        let rows = version.and_then(Version::row).into_iter();
        let values =
            rows.flat_map(|row| row.values.iter().chain(row.replaced().map(|old| &old.values)));
        values.filter_map(|values| self.entry(key, values)).collect()
    }
}
