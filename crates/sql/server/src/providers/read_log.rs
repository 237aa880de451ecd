//! Scans of the tables that are derived from the block log.

use super::cursor::batched;
use super::log_index::{PaymentFilter, as_log};
use super::log_scan::{self, LogScan};
use super::logs::{self, Granularity, LogCell, LogTable, movements_of};
use super::names::LEDGER_SCHEMA;
use super::scope::{Scope, scope_of};
use super::values::{check_read_only, read_columns, table_schema};
use crate::error::{Result, SqlError, code};
use kanjo_api::zones::Order;
use kanjo_sql_engine::catalog::{Cursor, Privilege, Row, ScanRequest, Table, TableSchema};
use kanjo_sql_types::Environment;
use kanjo_types::SignedTransaction;
use kanjo_types::stored::{Block, Entry, decode_signed};
use std::sync::{Arc, LazyLock};

static DEFINITIONS: LazyLock<Vec<(LogTable, TableSchema)>> =
    LazyLock::new(|| logs::tables().into_iter().map(describe).collect());

fn describe(table: LogTable) -> (LogTable, TableSchema) {
    let columns =
        table.columns.iter().map(|column| column.kind.column(column.name, column.nullable));
    let schema = table_schema(LEDGER_SCHEMA, table.name, columns.collect());
    (table, as_log(schema, &["height", "position", "operation", "number"]))
}

/// A log table, up to the snapshot's height or an earlier one.
#[derive(Clone, Copy)]
pub(super) struct LoggedTable {
    definition: &'static LogTable,
    schema: &'static TableSchema,
    as_of: Option<u64>,
}

impl LoggedTable {
    pub(super) fn all(as_of: Option<u64>) -> impl Iterator<Item = Self> {
        DEFINITIONS.iter().map(move |(definition, schema)| Self { definition, schema, as_of })
    }
}

impl Table for LoggedTable {
    fn schema(&self) -> &TableSchema {
        self.schema
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        check_read_only(self.schema, privilege)
    }

    fn estimate_rows(&self, env: &dyn Environment) -> u64 {
        log_scan::estimate_rows(env)
    }

    fn is_scan_cheaper(&self, env: &dyn Environment) -> bool {
        log_scan::is_scan_cheaper(env)
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let (scope, table, is_read) =
            (Arc::clone(scope_of(env)?), self.definition, request.columns.to_vec());
        let mut blocks =
            LogScan::new(self.schema, request.index.as_ref(), self.as_of, &scope, env)?;
        if table.granularity == Granularity::Movement {
            let filter = PaymentFilter::new(self.schema, request.index.as_ref());
            return Ok(movements(table, is_read, scope, blocks, filter));
        }
        let fill = move |env: &dyn Environment| {
            let Some(block) = blocks.next(&scope, env)? else { return Ok(None) };
            Ok(Some(blocks.in_order(rows(table, &is_read, &scope, &block)?)))
        };
        Ok(batched(fill, |row, _| Ok(Some(row))))
    }
}

pub(super) fn decode(entry: &Entry) -> Result<SignedTransaction> {
    let undecodable =
        |error| SqlError::new(code::IO, format!("cannot decode a transaction: {error}"));
    Ok(decode_signed(&entry.raw).map_err(undecodable)?.0)
}

fn rows(table: &LogTable, is_read: &[bool], scope: &Scope, block: &Block) -> Result<Vec<Row>> {
    let row = |entry, signed: Option<&_>, part| {
        read_columns(&table.columns, is_read, |column| {
            (column.get)(&LogCell { scope: Some(scope), block, entry, signed, part })
        })
    };
    match table.granularity {
        Granularity::Block => return Ok(vec![row(None, None, 0)?]),
        Granularity::Vote => {
            return (0..block.certificate.votes.len()).map(|vote| row(None, None, vote)).collect();
        }
        Granularity::Transaction
        | Granularity::Movement
        | Granularity::Order
        | Granularity::EvmLog => {}
    }
    let mut rows = Vec::new();
    for entry in &block.entries {
        if table.granularity == Granularity::Order {
            let orders = entry.rows.iter().enumerate();
            for (part, _) in orders.filter(|(_, row)| Order::of(&row.record).is_some()) {
                rows.push(row(Some(entry), None, part)?);
            }
            continue;
        }
        if table.granularity == Granularity::EvmLog {
            for part in 0..entry.evm_receipt().map_or(0, |receipt| receipt.logs().count()) {
                rows.push(row(Some(entry), None, part)?);
            }
            continue;
        }
        let signed = decode(entry)?;
        rows.push(row(Some(entry), Some(&signed), 0)?);
    }
    Ok(rows)
}

/// Returns the rows of `transfers`. Unlike [`rows`], it converts only the operations that may be
/// needed, and each when it is reached, because one transaction can have thousands.
fn movements(
    table: &'static LogTable,
    is_read: Vec<bool>,
    scope: Arc<Scope>,
    mut blocks: LogScan,
    filter: PaymentFilter,
) -> Box<dyn Cursor> {
    let own = Arc::clone(&scope);
    let fill = move |env: &dyn Environment| {
        let Some(block) = blocks.next(&own, env)? else { return Ok(None) };
        let mut needed = Vec::new();
        for (at, entry) in block.entries.iter().enumerate() {
            let signed = Arc::new(decode(entry)?);
            for (part, it) in movements_of(&signed.body) {
                if filter.admits(it.from, it.to, it.reference) {
                    needed.push((Arc::clone(&block), at, Arc::clone(&signed), part));
                }
            }
        }
        Ok(Some(blocks.in_order(needed)))
    };
    batched(
        fill,
        move |(block, at, signed, part): (Arc<Block>, usize, Arc<SignedTransaction>, usize), _| {
            let (entry, signed) = (block.entries.get(at), Some(&*signed));
            let cell = LogCell { scope: Some(&scope), block: &block, entry, signed, part };
            read_columns(&table.columns, &is_read, |column| (column.get)(&cell)).map(Some)
        },
    )
}
