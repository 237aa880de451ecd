//! The table `kanjo_mirror.records`: current rows in the ledger's own encoding.
//!
//! It holds the fuzzy snapshot until that is consistent. Afterwards it keeps the rows from which
//! others are derived later, so that the mirror needs no copy of them in memory.

use super::builtin;
use super::copy::{Layout, Line};
use super::database::{Database, bigint, unsigned};
use super::error::{MirrorError, Result};
use super::ledger::DecodedBlock;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::RelationRecord;
use kanjo_types::row::{RowOrigin, relation_bounds};
use kanjo_types::stored::{Location, Row};
use kanjo_types::{Hash, RelationId, codec};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The tables whose records are kept after the snapshot.
pub(super) const KEPT: [Table; 5] =
    [Table::Tokens, Table::Books, Table::Refunds, Table::Relations, Table::Rows];

/// Number of records that a scan holds. A row of a user table has up to 128 KiB.
const PAGE_RECORDS: usize = 512;

/// Returns the name of the table.
pub(super) fn name(database: &Database) -> String {
    database.schemas.name("kanjo_mirror.records")
}

/// Returns whether the mirror has a ledger table in any form.
pub(super) fn is_mirrored(table: Table) -> bool {
    KEPT.contains(&table) || builtin::state_tables().any(|it| it.table == table)
}

/// A version of a row, and where it was written.
pub(super) struct RowVersion<'a> {
    pub row: Cow<'a, Row>,
    pub at: Location,
}

impl RowVersion<'_> {
    pub(super) fn new(record: Record, at: Location) -> Self {
        Self { row: Cow::Owned(Row::new(record, Location::default())), at }
    }
}

/// Rows of one table.
pub(super) type Versions<'a> = BTreeMap<RowKey, RowVersion<'a>>;

/// The net effect of some blocks on the mirrored tables.
#[derive(Default)]
pub(super) struct Changes<'a> {
    /// The last version of each row that was written.
    pub written: BTreeMap<Table, Versions<'a>>,
    /// The deleted rows of user tables that have left the state.
    pub retired: BTreeSet<RowKey>,
}

impl<'a> Changes<'a> {
    pub(super) fn of(blocks: &'a [DecodedBlock]) -> Self {
        let mut changes = Self::default();
        for (row, at) in blocks.iter().flat_map(DecodedBlock::rows) {
            let Some((table, key)) = row.record.table_and_key() else { continue };
            if table == Table::Rows {
                changes.retired.extend(row.retired.as_ref().map(|retired| retired.key));
                changes.retired.remove(&key);
            }
            let version = RowVersion { row: Cow::Borrowed(row), at };
            changes.written.entry(table).or_default().insert(key, version);
        }
        changes.written.retain(|table, _| is_mirrored(*table));
        changes
    }

    /// Iterates over the records that were written to a table.
    pub(super) fn records(&self, table: Table) -> impl Iterator<Item = &Record> {
        self.written.get(&table).into_iter().flat_map(Versions::values).map(|it| &it.row.record)
    }

    /// Applies the changes to the records of the tables that pass `filter`.
    pub(super) fn store(&self, database: &Database, filter: fn(Table) -> bool) -> Result<()> {
        for (table, versions) in self.written.iter().filter(|(table, _)| filter(**table)) {
            let rows = versions.iter().map(|(key, it)| StoredRecord::of(*key, it));
            replace(database, *table, &rows.collect::<Vec<_>>())?;
        }
        delete(database, &name(database), &of_table(Table::Rows), &self.retired)
    }
}

/// A row of the table.
pub(super) struct StoredRecord<'a> {
    pub key: RowKey,
    pub at: Location,
    pub hash: Hash,
    /// `None` while the snapshot has only the hash.
    pub record: Option<&'a Record>,
}

impl<'a> StoredRecord<'a> {
    pub(super) fn of(key: RowKey, RowVersion { row, at }: &'a RowVersion<'_>) -> Self {
        Self { key, at: *at, hash: row.hash, record: Some(&row.record) }
    }

    pub(super) fn line<'l>(&self, table: Table, line: &'l mut Line) -> &'l str {
        let Self { key, at, hash, record } = self;
        line.start().bytes(&key.0.0).plain(table as u8);
        line.plain(at.height).plain(at.position).plain(hash);
        match record {
            Some(Record::Row(row)) if let RowOrigin::Staged { tag, .. } = row.origin => {
                line.plain(tag)
            }
            _ => line.null(),
        };
        match record {
            Some(record) => line.bytes(&codec::to_bytes(record)).as_str(),
            None => line.null().as_str(),
        }
    }
}

pub(super) fn layout(database: &Database) -> Layout {
    let columns = ["kanjo_key", "kind", "height", "position", "record_hash", "lease_tag", "record"];
    Layout::new(name(database), 1, columns)
}

/// Returns the condition for the records of a table.
pub(super) fn of_table(table: Table) -> String {
    format!("kind = {}", table as u8)
}

/// Returns the condition for an inclusive range of keys.
pub(super) fn between(keys: RangeInclusive<RowKey>) -> String {
    format!("kanjo_key BETWEEN '\\x{}' AND '\\x{}'", keys.start().0, keys.end().0)
}

/// Returns the keys of a user table's rows.
pub(super) fn keys_of(relation: RelationId) -> RangeInclusive<RowKey> {
    let (low, high) = relation_bounds(relation);
    low..=high
}

/// Converts keys for a parameter of type `bytea[]`.
pub(super) fn key_bytes<'k>(keys: impl IntoIterator<Item = &'k RowKey>) -> Vec<&'k [u8]> {
    keys.into_iter().map(|key| key.0.0.as_slice()).collect()
}

/// Deletes the rows with these keys from any of the mirror's tables, if they meet `condition`.
pub(super) fn delete<'k>(
    database: &Database,
    table: &str,
    condition: &str,
    keys: impl IntoIterator<Item = &'k RowKey>,
) -> Result<()> {
    let keys = key_bytes(keys);
    if !keys.is_empty() {
        let statement = format!("DELETE FROM {table} WHERE {condition} AND kanjo_key = ANY($1)");
        database.execute(&statement, &[&keys])?;
    }
    Ok(())
}

/// Inserts or replaces records, which have distinct keys.
pub(super) fn replace(database: &Database, table: Table, rows: &[StoredRecord<'_>]) -> Result<()> {
    delete(database, &name(database), &of_table(table), rows.iter().map(|it| &it.key))?;
    let mut line = Line::default();
    database.copy_in(&layout(database), |sink| {
        rows.iter().try_for_each(|it| sink(it.line(table, &mut line)))
    })
}

/// Reads the key and the location from a row of `records` or of a state table.
pub(super) fn place_of(row: &tokio_postgres::Row) -> Result<(RowKey, Location)> {
    let key = row.try_get::<_, &[u8]>("kanjo_key")?.try_into();
    let key = RowKey(Hash(key.map_err(|_| MirrorError::Damaged("a key"))?));
    let position = u32::try_from(unsigned(row, "position")?).unwrap_or(u32::MAX);
    Ok((key, Location { height: unsigned(row, "height")?, position }))
}

/// Decodes the column `record`.
pub(super) fn record_of(row: &tokio_postgres::Row) -> Result<Record> {
    let bytes = row.try_get::<_, Option<&[u8]>>("record")?.unwrap_or_default();
    codec::from_bytes(bytes).map_err(|_| MirrorError::Damaged("a record"))
}

/// Iterates over the relations among some records.
pub(super) fn relations<'a>(
    records: impl Iterator<Item = &'a Record>,
) -> impl Iterator<Item = &'a RelationRecord> {
    records.filter_map(|record| match record {
        Record::Relation(relation) => Some(relation.as_ref()),
        _ => None,
    })
}

/// Returns the records of a table that exist among these keys.
pub(super) fn get<'k>(
    database: &Database,
    table: Table,
    keys: impl IntoIterator<Item = &'k RowKey>,
) -> Result<Vec<Record>> {
    let (keys, kind) = (key_bytes(keys), of_table(table));
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    let query =
        format!("SELECT record FROM {} WHERE {kind} AND kanjo_key = ANY($1)", name(database));
    database.query(&query, &[&keys])?.iter().map(record_of).collect()
}

/// Passes a table's records in a range of keys to `visit`, a page at a time. With a `lease_tag`, it
/// passes only the rows that were staged under that lease.
pub(super) fn scan(
    database: &Database,
    table: Table,
    keys: RangeInclusive<RowKey>,
    lease_tag: Option<u64>,
    mut visit: impl FnMut(&Versions<'_>) -> Result<()>,
) -> Result<()> {
    let staged =
        lease_tag.map(|tag| format!("AND lease_tag = {}", bigint(tag))).unwrap_or_default();
    let query = format!(
        "SELECT kanjo_key, height, position, record FROM {}
         WHERE {} AND kanjo_key > $1 AND kanjo_key <= $2 {staged}
         ORDER BY kanjo_key LIMIT {PAGE_RECORDS}",
        name(database),
        of_table(table)
    );
    // The lower bound of a table or of a relation is never a row's key.
    let (mut after, to) = keys.into_inner();
    loop {
        let mut page = Versions::new();
        for row in database.query(&query, &[&after.0.0.as_slice(), &to.0.0.as_slice()])? {
            let (key, at) = place_of(&row)?;
            page.insert(key, RowVersion::new(record_of(&row)?, at));
            after = key;
        }
        visit(&page)?;
        if page.len() < PAGE_RECORDS {
            return Ok(());
        }
    }
}

/// All keys of a table.
pub(super) const ALL_KEYS: RangeInclusive<RowKey> = RowKey::MIN..=RowKey::MAX;
