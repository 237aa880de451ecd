//! Scans of the tables that are derived from the block log.

use super::cursor::{BatchSize, batched};
use super::keys;
use super::logs::{self, Granularity, LogCell, LogTable, movement};
use super::names::LEDGER_SCHEMA;
use super::scope::{Scope, ask_node, scope_of};
use super::values::{check_read_only, index, read_columns, table_schema};
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use kanjo_api::zones::Order;
use kanjo_sql_engine::catalog::{
    Cursor, Index, KeyRange, Privilege, Row, ScanRequest, Table, TableSchema,
};
use kanjo_sql_types::Environment;
use kanjo_types::stored::{Block, Entry, decode_signed};
use kanjo_types::{SignedTransaction, TransactionId};
use std::collections::VecDeque;
use std::ops::{Bound, Range};
use std::sync::{Arc, LazyLock};

/// The estimate for a table that is read from a log, whose size is unknown. The planner then looks
/// rows up only for a few keys, because each look-up is a request to the node.
pub(crate) const LOGGED_ROWS: u64 = 50_000;
/// The position of the index on `height`. That on the transaction id follows it.
const BY_HEIGHT: usize = 0;
/// Maximum number of blocks that a backward scan holds.
const BLOCKS_BACK_MAX: usize = 16;

static DEFINITIONS: LazyLock<Vec<(LogTable, TableSchema)>> =
    LazyLock::new(|| logs::tables().into_iter().map(describe).collect());

fn describe(table: LogTable) -> (LogTable, TableSchema) {
    let columns =
        table.columns.iter().map(|column| column.kind.column(column.name, column.nullable));
    let mut schema = table_schema(LEDGER_SCHEMA, table.name, columns.collect());
    let by_height = Index { is_ordered: true, ..index(&schema, "height_idx", &["height"]) };
    let by_id = table.id.map(|id| Index { has_ranges: false, ..index(&schema, "id_idx", &[id]) });
    schema.indexes = [by_height].into_iter().chain(by_id).collect();
    (table, schema)
}

/// Returns the heights up to `newest` that ranges of a column `height` select, or all of them.
pub(crate) fn heights(ranges: Option<&[KeyRange]>, newest: u64) -> VecDeque<(u64, u64)> {
    let Some(ranges) = ranges else { return [(0, newest)].into() };
    let heights = |range: &KeyRange| match range.prefix.first() {
        Some(height) => keys::numbers(Bound::Included(height), Bound::Included(height), newest),
        None => keys::numbers(range.lower.as_ref(), range.upper.as_ref(), newest),
    };
    ranges.iter().filter_map(heights).collect()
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

/// A block, and the positions of those of its transactions that are read.
type Selection = (Arc<Block>, Range<usize>);

impl Table for LoggedTable {
    fn schema(&self) -> &TableSchema {
        self.schema
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        check_read_only(self.schema, privilege)
    }

    fn estimate_rows(&self, _: &dyn Environment) -> u64 {
        LOGGED_ROWS
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let (scope, table, is_read) =
            (Arc::clone(scope_of(env)?), self.definition, request.columns.to_vec());
        let newest = self.as_of.unwrap_or_else(|| scope.snapshot.height());
        let by_id = request.index.as_ref().filter(|scan| scan.index != BY_HEIGHT);
        let ids = by_id
            .map(|scan| scan.ranges.iter().filter_map(|range| keys::id(range.prefix.first()?)));
        let mut ids: Option<VecDeque<TransactionId>> = ids.map(Iterator::collect);
        let by_height = request.index.as_ref().filter(|scan| scan.index == BY_HEIGHT);
        let mut blocks = BlockScan::new(
            heights(by_height.map(|scan| scan.ranges.as_slice()), newest),
            by_height.is_some_and(|scan| scan.is_reversed),
        );
        let fill = move |env: &dyn Environment| {
            let selection = match ids.as_mut().map(VecDeque::pop_front) {
                Some(Some(id)) => Some(find(&scope, id, newest, env)?),
                Some(None) => None,
                None => blocks
                    .next(&scope, env)?
                    .map(|block| Some((Arc::clone(&block), 0..block.entries.len()))),
            };
            let rows = |selection: Option<Selection>| {
                selection.map_or(Ok(Vec::new()), |it| rows(table, &is_read, &scope, it))
            };
            selection.map(rows).transpose()
        };
        Ok(batched(fill, |row, _| Ok(Some(row))))
    }
}

/// Reads ranges of blocks, several with each request.
pub(crate) struct BlockScan {
    /// The heights that have not been requested, in ascending order.
    heights: VecDeque<(u64, u64)>,
    is_reversed: bool,
    /// The blocks that have been received but not returned, in ascending order.
    ahead: VecDeque<Arc<Block>>,
    size: BatchSize,
}

impl BlockScan {
    pub(crate) fn new(heights: VecDeque<(u64, u64)>, is_reversed: bool) -> Self {
        Self { heights, is_reversed, ahead: VecDeque::new(), size: BatchSize::default() }
    }

    pub(crate) fn next(
        &mut self,
        scope: &Scope,
        env: &dyn Environment,
    ) -> Result<Option<Arc<Block>>> {
        scope.snapshot.check().sql()?;
        let read = |from, to| {
            let log = Arc::clone(&scope.storage.log);
            ask_node(env, move || log.blocks(from, to))?.sql()
        };
        if self.is_reversed {
            if self.ahead.is_empty()
                && let Some((from, to)) = self.heights.pop_back()
            {
                let first =
                    from.max(to.saturating_sub(self.size.next().min(BLOCKS_BACK_MAX) as u64 - 1));
                while first + self.ahead.len() as u64 <= to {
                    self.ahead.extend(read(first + self.ahead.len() as u64, to)?);
                }
                self.heights.extend((first > from).then(|| (from, first - 1)));
            }
            return Ok(self.ahead.pop_back());
        }
        if self.ahead.is_empty()
            && let Some((from, to)) = self.heights.pop_front()
        {
            self.ahead = read(from, to.min(from + self.size.next() as u64 - 1))?.into();
            let next = from + self.ahead.len() as u64;
            if next <= to {
                self.heights.push_front((next, to));
            }
        }
        Ok(self.ahead.pop_front())
    }
}

/// Looks a transaction up in the node's index.
pub(super) fn find(
    scope: &Scope,
    id: TransactionId,
    newest: u64,
    env: &dyn Environment,
) -> Result<Option<Selection>> {
    let log = Arc::clone(&scope.storage.log);
    let Some(at) = ask_node(env, move || log.find(id))?.sql()?.filter(|at| at.height <= newest)
    else {
        return Ok(None);
    };
    let (block, position) = (scope.storage.past.block(at.height, env)?, at.position as usize);
    if block.entries.get(position).is_none_or(|entry| entry.record.id != id) {
        return Err(SqlError::new(
            code::IO,
            format!("the index has a wrong location for transaction {id}"),
        ));
    }
    Ok(Some((block, position..position + 1)))
}

pub(super) fn decode(entry: &Entry) -> Result<SignedTransaction> {
    let undecodable =
        |error| SqlError::new(code::IO, format!("cannot decode a transaction: {error}"));
    Ok(decode_signed(&entry.raw).map_err(undecodable)?.0)
}

fn rows(
    table: &LogTable,
    is_read: &[bool],
    scope: &Scope,
    (block, positions): Selection,
) -> Result<Vec<Row>> {
    let row = |entry, signed: Option<&_>, part| {
        read_columns(&table.columns, is_read, |column| {
            (column.get)(&LogCell { scope, block: &block, entry, signed, part })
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
    for entry in block.entries.get(positions).unwrap_or_default() {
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
        let operations = signed.body.operations.iter().enumerate();
        let parts: Vec<usize> = match table.granularity {
            Granularity::Movement => {
                operations.filter_map(|(at, operation)| movement(operation).map(|_| at)).collect()
            }
            _ => vec![0],
        };
        for part in parts {
            rows.push(row(Some(entry), Some(&signed), part)?);
        }
    }
    Ok(rows)
}
