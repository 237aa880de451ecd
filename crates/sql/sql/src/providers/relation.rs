//! User tables, as they are now or as they were at a height.

use super::cursor::{KeyScan, batched};
use super::keys::{Range, merged};
use super::row_scan::{RowScan, Search, Source, Stored, ValueRange};
use super::scope::{Scope, scope_of};
use crate::dml;
use crate::error::Result;
use crate::query::catalog::{Relation, check_privilege};
use crate::values::{exact_value, table_schema, to_datum};
use kanjo_sql_engine::catalog::{
    Cursor, Index, IndexScan, KeyRange, Privilege, Row, ScanRequest, Table, TableSchema,
    TableWriter,
};
use kanjo_sql_types::{Datum, Environment};
use kanjo_types::UserId;
use kanjo_types::record;
use kanjo_types::relation::{Definition, RIGHT_DELETE, RIGHT_INSERT, RIGHT_SELECT, RIGHT_UPDATE};
use kanjo_types::row::{Decimal, Value, relation_bounds};
use std::ops::Bound;
use std::sync::Arc;

/// A user table, as one user has resolved it.
pub(super) struct UserTable {
    relation: Arc<Relation>,
    schema: TableSchema,
    /// The version of the relation whose privileges apply.
    present: Arc<Relation>,
    user: Option<UserId>,
    as_of: Option<u64>,
}

impl UserTable {
    pub(super) fn new(
        relation: Arc<Relation>,
        present: Arc<Relation>,
        scope: &Scope,
    ) -> Result<Self> {
        let mut schema = table_schema(&relation, &scope.catalog);
        add_indexes(&mut schema, relation.table()?, scope.as_of.is_none());
        Ok(Self { relation, schema, present, user: scope.user, as_of: scope.as_of })
    }
}

/// Completes the unique indexes, whose positions `ON CONFLICT` relies on, and appends the others.
/// Past rows can only be searched by their row key.
fn add_indexes(schema: &mut TableSchema, table: &Definition, is_current: bool) {
    let declared = table.indexes.iter().map(|index| (&index.name, index.leading_columns()));
    let foreign =
        table.foreign_keys().map(|(constraint, key)| (&constraint.name, key.columns.clone()));
    for (name, columns) in declared.chain(foreign) {
        // The stored text of JSON does not sort as its value does.
        let columns = columns
            .into_iter()
            .take_while(|at| table.column(*at).is_some_and(|it| it.kind.is_keyable()));
        let columns: Vec<usize> = columns.map(usize::from).collect();
        if !schema.indexes.iter().any(|index| index.columns == columns) {
            let name = name.clone();
            schema.indexes.push(Index {
                name,
                columns,
                is_primary: false,
                is_unique: false,
                is_constraint: false,
                has_ranges: false,
                is_ordered: false,
            });
        }
    }
    for index in schema.indexes.iter_mut().filter(|index| !index.columns.is_empty()) {
        index.has_ranges = is_current || schema.row_key.starts_with(&index.columns);
        index.is_ordered = is_current;
        if !index.has_ranges && !index.is_primary {
            index.columns.clear();
        }
    }
}

/// Converts a value by which a column is searched, unless the ledger has no such value.
fn search_value(datum: &Datum, table: &Definition, column: Option<&u16>) -> Option<Value> {
    let value = exact_value(datum, table.column(*column?)?)?;
    let is_too_long = matches!(&value, Value::Numeric(text) if Decimal::parse(text).is_none());
    (!is_too_long).then_some(value)
}

/// Converts the ranges of a scan over some columns. A bound that cannot be converted is left out.
fn value_ranges(ranges: &[KeyRange], table: &Definition, columns: &[u16]) -> Vec<ValueRange> {
    let convert = |range: &KeyRange| {
        let prefix = range
            .prefix
            .iter()
            .enumerate()
            .map(|(at, datum)| search_value(datum, table, columns.get(at)));
        let bound = |bound: &Bound<Datum>| match bound
            .as_ref()
            .map(|it| search_value(it, table, columns.get(range.prefix.len())))
        {
            Bound::Included(Some(value)) => Bound::Included(value),
            Bound::Excluded(Some(value)) => Bound::Excluded(value),
            _ => Bound::Unbounded,
        };
        Some(ValueRange {
            prefix: prefix.collect::<Option<_>>()?,
            lower: bound(&range.lower),
            upper: bound(&range.upper),
        })
    };
    ranges.iter().filter_map(convert).collect()
}

/// Returns the row keys that contain the given ranges of a table's key, or all of them.
pub(crate) fn key_ranges(relation: &Relation, ranges: Option<&[KeyRange]>) -> Result<Vec<Range>> {
    let (table, number) = (relation.table()?, relation.record.number);
    let Some(ranges) = ranges else { return Ok(vec![relation_bounds(number)]) };
    Ok(merged(
        value_ranges(ranges, table, &table.key)
            .iter()
            .filter_map(|range| range.row_keys(number, table)),
    ))
}

/// Converts the columns of a stored row that are read.
pub(crate) fn read_values(table: &Definition, values: &[Value], is_read: &[bool]) -> Result<Row> {
    let mut row = Vec::with_capacity(is_read.len());
    for ((at, column), is_read) in (0..).zip(&table.columns).zip(is_read) {
        row.push(if *is_read && !column.is_dropped() {
            to_datum(table.value(values, at), column)?
        } else {
            Datum::Null
        });
    }
    Ok(row)
}

impl Table for UserTable {
    fn schema(&self) -> &TableSchema {
        &self.schema
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        let right = match privilege {
            Privilege::Select => RIGHT_SELECT,
            Privilege::Insert => RIGHT_INSERT,
            Privilege::Update => RIGHT_UPDATE,
            Privilege::Delete => RIGHT_DELETE,
        };
        check_privilege(&self.present.record, self.user, right)
    }

    fn estimate_rows(&self, env: &dyn Environment) -> u64 {
        let number = self.relation.record.number;
        let pending =
            |scope: &Scope| if scope.writes.modifies(number) { scope.writes.rows.len() } else { 0 };
        scope_of(env).map_or(0, |scope| scope.snapshot.relation_rows(number) + pending(scope))
            as u64
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let (scope, relation) = (Arc::clone(scope_of(env)?), Arc::clone(&self.relation));
        let index = request
            .index
            .as_ref()
            .and_then(|scan| Some((scan, self.schema.indexes.get(scan.index)?)));
        let index = index.filter(|(_, index)| index.has_ranges);
        let (own, is_read) = (Arc::clone(&relation), request.columns.to_vec());
        let convert = move |row: Stored| {
            row.values(&own.record)
                .map(|values| read_values(own.table()?, values, &is_read))
                .transpose()
        };
        if let Some(height) = self.as_of {
            let ranges = key_ranges(&relation, index.map(|(scan, _)| scan.ranges.as_slice()))?;
            let mut scan = KeyScan::new(record::Table::Rows, ranges, false, env);
            return Ok(batched(
                move |env| scan.next_rows(&scope, Some(height), env),
                move |(_, version), _| convert(Stored::Committed(version)),
            ));
        }
        let columns = index.iter().flat_map(|(_, index)| &index.columns);
        let (columns, table): (Vec<u16>, _) =
            (columns.filter_map(|at| u16::try_from(*at).ok()).collect(), relation.table()?);
        let search = index.map(|(IndexScan { ranges, is_ordered, is_reversed, .. }, _)| Search {
            columns: &columns,
            ranges: value_ranges(ranges, table, &columns),
            is_ordered: *is_ordered,
            is_reversed: *is_reversed,
        });
        let mut scan = RowScan::new(source(&scope, &relation), search, env)?;
        Ok(batched(
            move |_| scan.next_batch(source(&scope, &relation)),
            move |(_, row), _| convert(row),
        ))
    }

    fn writer(&self, env: &dyn Environment) -> Result<Box<dyn TableWriter>> {
        dml::writer(&self.relation, env)
    }
}

fn source<'a>(scope: &'a Scope, relation: &'a Relation) -> Source<'a> {
    Source { scope, writes: &scope.writes, relation, is_recorded: true }
}
