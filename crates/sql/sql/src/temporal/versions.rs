//! The columns of history tables, and the construction of their record batches.

use super::walk::rows_of;
use crate::ddl::Relation;
use crate::error::{SqlError, code};
use crate::providers::cells::{self, UserColumnBuilder};
use crate::providers::keys::{KeyPart, Range};
use crate::providers::read_rows::cache_token;
use crate::providers::rows::{Cell, RowTable, TokenCache};
use crate::providers::scan::Scope;
use crate::providers::values::{Kind, LedgerColumnBuilder, Value};
use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use kanjo_mvcc::Version;
use kanjo_types::invariant::narrow;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::Definition;
use kanjo_types::row::{self, relation_bounds};
use kanjo_types::stored::{Block, Location, Row, decode_signed};
use std::fmt;
use std::sync::Arc;

/// A row version as stored in the block log.
struct LoggedVersion<'a> {
    block: &'a Block,
    at: Location,
    row: &'a Row,
}

/// A column of version metadata, which every history table has.
struct MetaColumn {
    name: &'static str,
    kind: Kind,
    nullable: bool,
    get: fn(&LoggedVersion<'_>) -> Result<Value, SqlError>,
}

const fn meta_column(
    name: &'static str,
    kind: Kind,
    nullable: bool,
    get: fn(&LoggedVersion<'_>) -> Result<Value, SqlError>,
) -> MetaColumn {
    MetaColumn { name, kind, nullable, get }
}

const META_COLUMNS: &[MetaColumn] = &[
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

/// The source of a history table's column.
#[derive(Clone, Copy)]
enum ColumnSource {
    /// A column of the base table.
    Table(usize),
    /// One of [`META_COLUMNS`].
    MetaColumn(usize),
}

/// A history table: all row versions of a base table.
pub(super) struct HistoryTable {
    pub table: Table,
    pub schema: SchemaRef,
    /// The key columns, if the base table is a built-in one.
    pub key: &'static [KeyPart],
    /// The base table, if it is a user table.
    pub relation: Option<Arc<Relation>>,
    /// Whether the column named `height` is the version's height rather than a user column.
    pub has_height: bool,
    ledger: Option<Arc<RowTable>>,
    columns: Vec<ColumnSource>,
}

impl fmt::Debug for HistoryTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.ledger.as_ref().map(|table| table.name);
        let relation = self.relation.as_ref().map(|relation| relation.record.name.as_str());
        f.write_str(name.or(relation).unwrap_or_default())
    }
}

impl HistoryTable {
    /// Creates the history table of a built-in table, which already has most of the metadata
    /// columns.
    pub(super) fn ledger(table: Arc<RowTable>) -> Self {
        let mut columns: Vec<ColumnSource> =
            (0..table.columns.len()).map(ColumnSource::Table).collect();
        let own = table.columns.iter();
        let own = own.map(|own| Field::new(own.name, own.kind.data_type(), own.nullable));
        let mut fields: Vec<Field> = own.collect();
        for (at, meta_column) in META_COLUMNS.iter().enumerate() {
            if fields.iter().all(|field| field.name() != meta_column.name) {
                fields.push(Field::new(
                    meta_column.name,
                    meta_column.kind.data_type(),
                    meta_column.nullable,
                ));
                columns.push(ColumnSource::MetaColumn(at));
            }
        }
        Self {
            table: table.table,
            schema: Arc::new(Schema::new(fields)),
            key: table.key,
            relation: None,
            has_height: true,
            ledger: Some(table),
            columns,
        }
    }

    /// Creates the history table of a user table, or returns `None` for a view. A metadata column
    /// gets the prefix `kanjo_` if the table already has a column of that name.
    pub(super) fn relation(relation: &Arc<Relation>) -> Option<Self> {
        let definition = relation.record.table()?;
        let own = definition.columns.iter().enumerate();
        let mut columns: Vec<ColumnSource> =
            (0..definition.columns.len()).map(ColumnSource::Table).collect();
        let is_key = |at: usize| definition.primary.iter().any(|key| usize::from(*key) == at);
        let mut fields: Vec<Field> =
            own.map(|(at, column)| cells::field(column).with_nullable(!is_key(at))).collect();
        let mut has_height = true;
        for (at, meta_column) in META_COLUMNS.iter().enumerate() {
            let mut name = meta_column.name.to_owned();
            while fields.iter().any(|field| *field.name() == name) {
                name.insert_str(0, "kanjo_");
                has_height &= meta_column.name != "height";
            }
            fields.push(Field::new(name, meta_column.kind.data_type(), meta_column.nullable));
            columns.push(ColumnSource::MetaColumn(at));
        }
        Some(Self {
            table: Table::Rows,
            schema: Arc::new(Schema::new(fields)),
            key: &[],
            relation: Some(Arc::clone(relation)),
            has_height,
            ledger: None,
            columns,
        })
    }

    /// Returns the key range of the whole table.
    pub(super) fn full_range(&self) -> Range {
        match &self.relation {
            Some(relation) => relation_bounds(relation.record.number),
            None => (RowKey::MIN, RowKey::MAX),
        }
    }

    fn definition(&self) -> Option<&Definition> {
        self.relation.as_ref()?.record.table()
    }
}

/// A builder for the values of one column.
enum ColumnBuilder {
    User(UserColumnBuilder),
    Ledger(LedgerColumnBuilder),
}

impl ColumnBuilder {
    fn finish(self) -> ArrayRef {
        match self {
            Self::User(cells) => cells.finish(),
            Self::Ledger(values_builder) => values_builder.finish(),
        }
    }
}

/// A builder for a record batch of versions.
pub(super) struct HistoryBatchBuilder<'a> {
    history_table: &'a HistoryTable,
    scope: &'a Scope,
    tokens: TokenCache,
    columns: Vec<(ColumnSource, ColumnBuilder)>,
    pub rows: usize,
}

fn table_mismatch() -> SqlError {
    SqlError::new(code::INTERNAL, "a row version does not match its history table")
}

impl<'a> HistoryBatchBuilder<'a> {
    pub(super) fn new(
        history_table: &'a HistoryTable,
        columns: &[usize],
        scope: &'a Scope,
    ) -> Self {
        let builder = |from: &ColumnSource| match from {
            ColumnSource::MetaColumn(at) => {
                let kind = META_COLUMNS.get(*at).map_or(Kind::Text, |meta_column| meta_column.kind);
                Some(ColumnBuilder::Ledger(LedgerColumnBuilder::new(kind)))
            }
            ColumnSource::Table(at) => match &history_table.ledger {
                Some(table) => {
                    let kind = table.columns.get(*at)?.kind;
                    Some(ColumnBuilder::Ledger(LedgerColumnBuilder::new(kind)))
                }
                None => {
                    let kind = history_table.definition()?.columns.get(*at)?.kind;
                    Some(ColumnBuilder::User(UserColumnBuilder::new(kind)))
                }
            },
        };
        let columns = columns.iter().filter_map(|at| history_table.columns.get(*at));
        let columns = columns.filter_map(|from| Some((*from, builder(from)?))).collect();
        Self { history_table, scope, tokens: TokenCache::new(), columns, rows: 0 }
    }

    pub(super) fn push(&mut self, block: &Block, at: Location, row: &Row) -> Result<(), SqlError> {
        let (_, key) = row.record.table_and_key().ok_or_else(table_mismatch)?;
        let version = Version::from_record(&row.record, row.hash, at).ok_or_else(table_mismatch)?;
        if self.history_table.ledger.is_some() && self.history_table.table == Table::WalletStates {
            cache_token(self.scope, &key, &mut self.tokens)?;
        }
        let values = match self.history_table.ledger {
            Some(_) => Vec::new(),
            None => self.values(row)?,
        };
        let logged = LoggedVersion { block, at, row };
        let cell = Cell { key: &key, version: &version, stored: Some(row), tokens: &self.tokens };
        for (from, builder) in &mut self.columns {
            match (*from, builder) {
                (ColumnSource::MetaColumn(at), ColumnBuilder::Ledger(values_builder)) => {
                    let meta_column = META_COLUMNS.get(at).ok_or_else(table_mismatch)?;
                    values_builder.push((meta_column.get)(&logged)?)?;
                }
                (ColumnSource::Table(at), ColumnBuilder::Ledger(values_builder)) => {
                    let table = self.history_table.ledger.as_ref();
                    let column =
                        table.and_then(|table| table.columns.get(at)).ok_or_else(table_mismatch)?;
                    values_builder.push((column.get)(&cell)?)?;
                }
                (ColumnSource::Table(at), ColumnBuilder::User(cells)) => {
                    cells.push(values.get(at).unwrap_or(&row::Value::Null))?;
                }
                (ColumnSource::MetaColumn(_), ColumnBuilder::User(_)) => {
                    return Err(table_mismatch());
                }
            }
        }
        self.rows += 1;
        Ok(())
    }

    /// Returns the column values of a version of a user table's row. For a tombstone, only the
    /// primary key is set, taken from the previous version.
    fn values(&self, row: &Row) -> Result<Vec<row::Value>, SqlError> {
        let definition = self.history_table.definition().ok_or_else(table_mismatch)?;
        let Record::Row(record) = &row.record else { return Err(table_mismatch()) };
        let of = |values: &[row::Value], at: usize| {
            definition.value(values, narrow(at, "a table has fewer than 2^16 columns")).clone()
        };
        let columns = 0..definition.columns.len();
        if let Some(values) = &record.values {
            return Ok(columns.map(|at| of(values, at)).collect());
        }
        let Location { height, position } = row.previous_at;
        let block = self.scope.past.block(height)?;
        let rows = rows_of(&block, position).iter();
        let before = rows.filter(|before| before.hash == row.record.previous());
        let mut values = before.filter_map(|before| match &before.record {
            Record::Row(before) => before.values.as_ref(),
            _ => None,
        });
        let values = values.next().ok_or_else(|| {
            SqlError::new(
                code::IO,
                format!("block {height} is missing the version that precedes a deletion"),
            )
        })?;
        let is_key = |at: usize| definition.primary.iter().any(|key| usize::from(*key) == at);
        let value = |at| if is_key(at) { of(values, at) } else { row::Value::Null };
        Ok(columns.map(value).collect())
    }

    pub(super) fn finish(self, schema: &SchemaRef) -> Result<RecordBatch, SqlError> {
        let arrays = self.columns.into_iter().map(|(_, builder)| builder.finish()).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows));
        Ok(RecordBatch::try_new_with_options(Arc::clone(schema), arrays, &options)?)
    }
}
