//! The columns of history tables, and the versions of user tables' rows that they show.

use super::RetiredScan;
use super::definitions::{Definitions, WrittenRow};
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::providers::Scope;
use crate::providers::values::{Kind, Value};
use kanjo_api::history::{LinkedVersion, VersionLink, walk_back};
use kanjo_sql_types::Environment;
use kanjo_types::record::{Record, Table};
use kanjo_types::relation::RelationRecord;
use kanjo_types::row::{RowOrigin, RowRecord};
use kanjo_types::stored::{Block, Location, Row, decode_signed};
use std::collections::BTreeMap;

/// A row version as stored in the block log.
pub(super) struct LoggedVersion<'a> {
    pub block: &'a Block,
    pub at: Location,
    pub row: &'a Row,
    /// Its values, if it is a row of a user table.
    pub written: Option<&'a WrittenRow>,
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
    meta_column("transaction_hash", Kind::Text, true, |logged| {
        Ok(Value::hash(logged.row.record.transaction()))
    }),
];

/// The further column of the history of a user table.
pub(super) const AS_WRITTEN: MetaColumn = meta_column("as_written", Kind::Jsonb, false, |logged| {
    Ok(Value::option(logged.written, |it| Value::Jsonb(it.as_written())))
});

fn is_deleted(record: &Record) -> bool {
    matches!(record, Record::Row(row) if row.values.is_none())
}

fn row_record(record: &Record) -> Option<&RowRecord> {
    let Record::Row(record) = record else { return None };
    Some(record)
}

/// Returns the values of a version that was written at `at`. Those of a deletion are the key of
/// the version before it.
pub(super) fn written_row(
    (row, record): (&Row, &RowRecord),
    at: Location,
    definitions: &mut Definitions,
    scope: &Scope,
    env: &dyn Environment,
) -> Result<WrittenRow> {
    if let Some(values) = record.values.clone() {
        let definition = definitions.of(at, &record.origin, scope, env)?;
        return Ok(WrittenRow { definition, values, is_deletion: false });
    }
    let previous = VersionLink::before(row).map(|link| scope.storage.past.version(link, env));
    let previous = previous.transpose()?;
    let previous = previous.as_ref().and_then(|it| row_record(&it.view.record));
    let Some((values, origin)) = previous.and_then(|it| Some((it.values.clone()?, &it.origin)))
    else {
        let height = row.previous_at.height;
        let message = format!("block {height} is missing the version that precedes a deletion");
        return Err(SqlError::new(code::IO, message));
    };
    let definition = definitions.of(row.previous_at, origin, scope, env)?;
    Ok(WrittenRow { definition, values, is_deletion: true })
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
        let Some(record) = row_record(&row.record).filter(|record| !record.is_unpublished(table))
        else {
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
    let key = staged.key;
    // The row's versions end at its next retirement.
    let mut scan = RetiredScan::new(scope, Table::Rows, &[(key, key)], at.height);
    let mut retired = None;
    while retired.is_none()
        && let Some(versions) = scan.next_versions(scope, env)?
    {
        retired = versions.into_iter().next().map(|(_, version)| version);
    }
    let newest = retired.or(scope.snapshot.get(Table::Rows, &key).sql()?);
    let Some(newest) = newest.filter(|it| it.number > staged.links.version) else {
        return Ok(false);
    };
    let start = VersionLink { table: Table::Rows, key, at: newest.at(), hash: Some(newest.hash) };
    let is_next = |it: &LinkedVersion| it.view.record.version() == staged.links.version + 1;
    let next = walk_back(start, |link| scope.storage.past.version(link, env), is_next)?;
    let next = next.as_ref().and_then(|it| row_record(&it.view.record));
    Ok(next.is_some_and(|it| it.origin == RowOrigin::Restored))
}
