//! The columns of history tables, and the versions of user tables' rows that they show.

use super::RetiredScan;
use super::walk::{ChainWalker, PendingVersion, rows_of};
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::providers::Scope;
use crate::providers::values::{Kind, Value};
use kanjo_sql_types::Environment;
use kanjo_types::record::{Record, Table};
use kanjo_types::relation::{Definition, RelationRecord};
use kanjo_types::row::{self, RowOrigin, RowRecord};
use kanjo_types::stored::{Block, Location, Row, decode_signed};
use std::collections::BTreeMap;

/// A row version as stored in the block log.
pub(super) struct LoggedVersion<'a> {
    pub block: &'a Block,
    pub at: Location,
    pub row: &'a Row,
}

/// A column of version metadata, which every history table has.
pub(super) struct MetaColumn {
    pub name: &'static str,
    pub kind: Kind,
    pub nullable: bool,
    pub get: fn(&LoggedVersion<'_>) -> Result<Value>,
}

const fn meta_column(
    name: &'static str,
    kind: Kind,
    nullable: bool,
    get: fn(&LoggedVersion<'_>) -> Result<Value>,
) -> MetaColumn {
    MetaColumn { name, kind, nullable, get }
}

pub(super) const META_COLUMNS: &[MetaColumn] = &[
    meta_column("deleted", Kind::Boolean, false, |logged| {
        Ok(Value::Boolean(is_deleted(&logged.row.record)))
    }),
    meta_column("version", Kind::Bigint, false, |logged| {
        Ok(Value::Bigint(logged.row.record.version()))
    }),
    meta_column("height", Kind::Bigint, false, |logged| Ok(Value::Bigint(logged.at.height))),
    meta_column("position", Kind::Bigint, false, |logged| {
        Ok(Value::Bigint(logged.at.position.into()))
    }),
    meta_column("time", Kind::Time, false, |logged| Ok(Value::Time(logged.block.header.time_ms))),
    meta_column("transaction_id", Kind::Text, true, |logged| {
        let entry = logged.block.entries.get(logged.at.position as usize);
        Ok(Value::option(entry, |entry| Value::text(entry.record.id)))
    }),
    meta_column("author", Kind::Text, true, |logged| {
        let Some(entry) = logged.block.entries.get(logged.at.position as usize) else {
            return Ok(Value::Null);
        };
        let (signed, _) = decode_signed(&entry.raw).map_err(|error| {
            SqlError::new(code::IO, format!("cannot decode a transaction: {error}"))
        })?;
        Ok(Value::text(signed.body.author))
    }),
    meta_column("record_hash", Kind::Text, false, |logged| Ok(Value::text(logged.row.hash))),
    meta_column("previous", Kind::Text, true, |logged| {
        Ok(Value::hash(logged.row.record.previous()))
    }),
    meta_column("transaction", Kind::Text, true, |logged| {
        Ok(Value::hash(logged.row.record.transaction()))
    }),
];

fn is_deleted(record: &Record) -> bool {
    matches!(record, Record::Row(row) if row.values.is_none())
}

fn record_of(row: &Row) -> Option<&RowRecord> {
    let Record::Row(record) = &row.record else { return None };
    Some(record)
}

/// Returns the key of a row that a version deletes, from the previous version. The other values are
/// NULL.
pub(super) fn deleted_key(
    row: &Row,
    table: &Definition,
    scope: &Scope,
    env: &dyn Environment,
) -> Result<Vec<row::Value>> {
    let Location { height, position } = row.previous_at;
    let block = scope.storage.past.block(height, env)?;
    let previous =
        rows_of(&block, position).iter().find(|before| before.hash == row.record.previous());
    let values = previous
        .and_then(record_of)
        .and_then(|previous| previous.values.as_ref())
        .ok_or_else(|| {
            SqlError::new(
                code::IO,
                format!("block {height} is missing the version that precedes a deletion"),
            )
        })?;
    let value = |at| {
        if table.key.contains(&at) { table.value(values, at).clone() } else { row::Value::Null }
    };
    Ok((0..).take(table.columns.len()).map(value).collect())
}

/// Decides which versions of a user table's rows ever took effect.
#[derive(Default)]
pub(super) struct Effects {
    /// Whether each lease was published, by its tag.
    published: BTreeMap<u64, bool>,
}

impl Effects {
    /// Returns the record of a version, unless it is bookkeeping of a lease, or was staged under
    /// one that was not published.
    pub(super) fn effective<'r>(
        &mut self,
        row: &'r Row,
        at: Location,
        table: &RelationRecord,
        scope: &Scope,
        env: &dyn Environment,
    ) -> Result<Option<&'r RowRecord>> {
        let Some(record) = record_of(row).filter(|record| !record.is_unpublished(table)) else {
            return Ok(None);
        };
        let is_effective = match record.origin {
            RowOrigin::Direct => true,
            RowOrigin::Confirmed | RowOrigin::Restored => false,
            RowOrigin::Staged { tag, .. } => match self.published.get(&tag) {
                Some(is_published) => *is_published,
                None => *self.published.entry(tag).or_insert(!is_undone(record, at, scope, env)?),
            },
        };
        Ok(is_effective.then_some(record))
    }
}

/// Returns whether the version after the one that was staged at `at` undoes it.
fn is_undone(
    staged: &RowRecord,
    at: Location,
    scope: &Scope,
    env: &dyn Environment,
) -> Result<bool> {
    let (key, mut walk) = (staged.key, ChainWalker::new(Table::Rows));
    // The row's versions end at its next retirement.
    let (mut scan, mut retired) =
        (RetiredScan::new(scope, Table::Rows, &[(key, key)], at.height), None);
    while retired.is_none()
        && let Some(versions) = scan.next_versions(scope, env)?
    {
        retired = versions.into_iter().next().map(|(_, version)| version);
    }
    let newest = retired.or(scope.snapshot.get(Table::Rows, &key).sql()?);
    if let Some(newest) = newest.filter(|newest| newest.number > staged.links.version) {
        walk.add(newest.at(), PendingVersion { key, hash: newest.hash, number: 0 });
    }
    while let Some(found) = walk.next(&scope.storage.past, env)? {
        let rows = rows_of(&found.block, found.at.position);
        for (pending, row) in
            found.versions.iter().filter_map(|(pending, at)| Some((*pending, rows.get(*at)?)))
        {
            if row.record.version() == staged.links.version + 1 {
                return Ok(record_of(row).is_some_and(|next| next.origin == RowOrigin::Restored));
            }
            walk.add_previous(pending, row);
        }
    }
    Ok(false)
}
