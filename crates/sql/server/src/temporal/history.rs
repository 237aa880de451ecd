//! The schema `kanjo_history`, which has a table of all row versions for each table.
//!
//! If a scan selects few keys, their version chains are followed back from the newest version.
//! Otherwise the block log is scanned once over the requested heights. A change of a table's key
//! ends all its chains, so the blocks up to that change are scanned in either case.

use super::RetiredScan;
use super::definitions::Definitions;
use super::versions::{AS_WRITTEN, Effects, LoggedVersion, META_COLUMNS, MetaColumn, written_row};
use super::walk::ChainWalker;
use crate::enums::EnumColumns;
use crate::error::{Result, SqlError, SqlResultExt as _};
use crate::pg_catalog::oid;
use crate::providers::cursor::batched;
use crate::providers::keys::Range;
use crate::providers::log_scan::{BlockScan, LOGGED_ROWS, heights};
use crate::providers::read_rows::{StateReader, StateTable};
use crate::providers::relation::key_ranges;
use crate::providers::scope::{Scope, scope_of};
use crate::providers::values::{check_read_only, index, read_columns};
use crate::query::catalog::Relation;
use crate::session::transaction::Purpose;
use crate::values::table_schema;
use kanjo_api::history::rows_at;
use kanjo_mvcc::Version;
use kanjo_sql_engine::catalog::{
    self, ColumnDefault, Cursor, Index, Privilege, Row, ScanRequest, TableSchema,
};
use kanjo_sql_types::{Environment, Type};
use kanjo_types::record::Table;
use kanjo_types::row::relation_bounds;
use kanjo_types::stored::{Block, Location};
use std::ops::Bound;
use std::sync::{Arc, OnceLock};

/// The name of the schema.
pub(crate) const HISTORY_SCHEMA: &str = "kanjo_history";

/// Maximum number of rows whose version chains are followed. Above it, the log is scanned.
const KEYS_MAX: usize = 1 << 14;
/// The positions of the indexes.
const BY_KEY: usize = 0;
const BY_HEIGHT: usize = 1;

/// All row versions of a table: its own columns, followed by those that describe the version.
pub(crate) struct HistoryTable {
    base: Base,
    schema: TableSchema,
    added: Vec<&'static MetaColumn>,
    as_of: Option<u64>,
    /// Computed by the first search by key.
    former_keys: OnceLock<Option<FormerKeys>>,
}

/// The versions that a user table stored before its key last changed.
#[derive(Clone, Copy)]
struct FormerKeys {
    /// Their first and last height.
    heights: (u64, u64),
    /// All row keys of the table.
    keys: Range,
}

enum Base {
    State(StateTable),
    User(Arc<Relation>),
}

impl HistoryTable {
    /// Creates the history of a built-in table, which already has most of the added columns.
    pub(crate) fn of_state(table: StateTable, as_of: Option<u64>) -> Self {
        let key =
            table.schema.indexes.first().map(|index| index.columns.clone()).unwrap_or_default();
        // Its scans read the blocks anyway.
        let schema = TableSchema { row_key: key, deferred: Vec::new(), ..table.schema.clone() };
        Self::new(Base::State(table), schema, as_of)
    }

    /// Creates the history of a user table. An added column gets the prefix `kanjo_` if the table
    /// has a column of that name.
    pub(crate) fn of_relation(relation: Arc<Relation>, scope: &Scope) -> Self {
        let mut schema = table_schema(&relation, &scope.catalog);
        schema
            .columns
            .iter_mut()
            .for_each(|column| (column.not_null, column.default) = (false, ColumnDefault::Null));
        // Old versions have labels that their enum may no longer have.
        let enums = schema.columns.iter_mut().filter(|column| column.ty.enum_oid().is_some());
        enums.for_each(|column| column.ty = Type::TEXT);
        Self::new(Base::User(relation), schema, scope.as_of)
    }

    fn new(base: Base, mut schema: TableSchema, as_of: Option<u64>) -> Self {
        let (mut added, mut height) = (Vec::new(), String::new());
        let as_written = matches!(base, Base::User(_)).then_some(&AS_WRITTEN);
        for column in META_COLUMNS.iter().chain(as_written) {
            let is_taken = |name: &str| {
                schema
                    .visible
                    .iter()
                    .filter_map(|at| schema.columns.get(*at))
                    .any(|it| it.name == name)
            };
            let mut name = column.name.to_owned();
            while matches!(base, Base::User(_)) && is_taken(&name) {
                name.insert_str(0, "kanjo_");
            }
            if column.name == "height" {
                height.clone_from(&name);
            }
            if !is_taken(&name) {
                added.push(column);
                schema.visible.push(schema.columns.len());
                schema.columns.push(column.kind.column(&name, column.nullable));
            }
        }
        let by_key =
            Index { columns: std::mem::take(&mut schema.row_key), ..index(&schema, "key", &[]) };
        let is_height =
            |at: &&usize| schema.columns.get(**at).is_some_and(|column| column.name == height);
        let by_height = Index {
            columns: schema.visible.iter().filter(is_height).copied().collect(),
            ..index(&schema, "height_idx", &[])
        };
        let (oid, indexes) = (oid::history(schema.oid), vec![by_key, by_height]);
        Self {
            base,
            schema: TableSchema { oid, schema: HISTORY_SCHEMA.to_owned(), indexes, ..schema },
            added,
            as_of,
            former_keys: OnceLock::new(),
        }
    }

    /// Returns the versions that a search by key would miss, if there can be any.
    fn former_keys(&self, scope: &Scope, env: &dyn Environment) -> Result<Option<FormerKeys>> {
        let Base::User(relation) = &self.base else { return Ok(None) };
        if let Some(known) = self.former_keys.get() {
            return Ok(*known);
        }
        let (number, newest) = (relation.record.number, self.as_of.unwrap_or(u64::MAX));
        let definitions = Definitions::new(number, scope)?;
        let heights = definitions.former_key_heights(relation.table()?, newest, scope, env)?;
        let found = heights.map(|heights| FormerKeys { heights, keys: relation_bounds(number) });
        Ok(*self.former_keys.get_or_init(|| found))
    }
}

impl catalog::Table for HistoryTable {
    fn schema(&self) -> &TableSchema {
        &self.schema
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        check_read_only(&self.schema, privilege)
    }

    fn estimate_rows(&self, _: &dyn Environment) -> u64 {
        LOGGED_ROWS
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let scope = Arc::clone(scope_of(env)?);
        let ranges_of = |index| {
            request
                .index
                .as_ref()
                .filter(|scan| scan.index == index)
                .map(|scan| scan.ranges.as_slice())
        };
        let (own, added) =
            request.columns.split_at(request.columns.len().saturating_sub(self.added.len()));
        let (table, ranges, base) = match &self.base {
            Base::State(StateTable { definition, .. }) => {
                let reader = StateReader::new(definition, own, Arc::clone(&scope), env);
                (
                    definition.table,
                    definition.key_ranges(ranges_of(BY_KEY)),
                    BaseReader::State(reader),
                )
            }
            Base::User(relation) => {
                let ranges = key_ranges(relation, &EnumColumns::default(), ranges_of(BY_KEY))?;
                let number = relation.record.number;
                if self.as_of.is_none() {
                    scope.record(Purpose::Query, number, ranges.len(), |reads| {
                        ranges.iter().for_each(|(from, to)| reads.range(number, *from, *to))
                    });
                }
                let reader = BaseReader::User {
                    relation: Arc::clone(relation),
                    is_read: own.to_vec(),
                    effects: Effects::default(),
                    definitions: Definitions::new(number, &scope)?,
                };
                (Table::Rows, ranges, reader)
            }
        };
        let newest = self.as_of.unwrap_or_else(|| scope.snapshot.height());
        let (mut walk, former) = match ranges_of(BY_KEY) {
            Some(_) => (chains(&scope, table, &ranges, env)?, self.former_keys(&scope, env)?),
            None => (None, None),
        };
        let scanned = match walk {
            Some(_) => {
                former.map(|it| (it.heights.0, it.heights.1.min(newest))).into_iter().collect()
            }
            None => heights(ranges_of(BY_HEIGHT), newest),
        };
        let mut blocks = BlockScan::new(scanned, false);
        let former_in =
            move |block: &Block| former.filter(|it| block.header.height <= it.heights.1);
        let mut reader = Reader {
            scope: Arc::clone(&scope),
            base,
            added: self.added.clone(),
            is_read: added.to_vec(),
        };
        let fill = move |env: &dyn Environment| {
            if let Some(chains) = &mut walk
                && let Some(mut found) = step(chains, &scope, newest, env)?
            {
                found.retain(|it| former_in(&it.block).is_none());
                return Ok(Some(found));
            }
            walk = None;
            Ok(blocks.next(&scope, env)?.map(|block| match former_in(&block) {
                Some(former) => written(&block, table, &[former.keys]),
                None => written(&block, table, &ranges),
            }))
        };
        Ok(batched(fill, move |version, env| reader.row(&version, env)))
    }
}

/// A version in the log.
struct Logged {
    block: Arc<Block>,
    /// The position of its transaction.
    position: u32,
    /// Its index among the transaction's rows.
    index: usize,
}

/// Starts a walk from the newest versions of the rows in some ranges, retired ones included,
/// unless there are too many or the node cannot tell.
fn chains(
    scope: &Scope,
    table: Table,
    ranges: &[Range],
    env: &dyn Environment,
) -> Result<Option<ChainWalker>> {
    let mut walk = ChainWalker::new(table, 0);
    let mut left = KEYS_MAX;
    for (low, high) in ranges {
        let (mut rows, None) =
            scope.snapshot.scan(table, Bound::Included(*low), *high, left).sql()?
        else {
            return Ok(None);
        };
        let mut retired = RetiredScan::new(scope, table, &[(*low, *high)], 0);
        // An item that is in the state has never been retired.
        let is_one_item =
            table.retires_items() && low.0.0.first_chunk::<16>() == high.0.0.first_chunk();
        if !is_one_item || rows.is_empty() {
            while rows.len() <= left
                && let Some(versions) = retired.next_versions(scope, env)?
            {
                rows.extend(versions);
            }
        }
        if rows.len() > left || rows.is_empty() && retired.is_incomplete {
            return Ok(None);
        }
        left -= rows.len();
        rows.iter().for_each(|(key, version)| walk.add(0, *key, version));
    }
    Ok(Some(walk))
}

/// Returns the next versions of a walk that are not above `newest`.
fn step(
    walk: &mut ChainWalker,
    scope: &Scope,
    newest: u64,
    env: &dyn Environment,
) -> Result<Option<Vec<Logged>>> {
    let Some(found) = walk.next(&scope.storage.past, env)? else { return Ok(None) };
    let versions = found.versions.iter().filter(|_| found.at.height <= newest);
    let position = found.at.position;
    let logged = versions.map(|&(_, index)| Logged { block: found.block.clone(), position, index });
    Ok(Some(logged.collect()))
}

/// Returns the versions that a block wrote within sorted ranges of a table's keys.
fn written(block: &Arc<Block>, table: Table, ranges: &[Range]) -> Vec<Logged> {
    let is_selected = |(of, key)| {
        of == table
            && ranges
                .get(ranges.partition_point(|(_, high)| *high < key))
                .is_some_and(|(low, _)| *low <= key)
    };
    let positions = if block.header.height == 0 { 1 } else { block.header.transactions };
    let rows = (0..positions).flat_map(|position| {
        rows_at(block, position).iter().enumerate().map(move |(at, row)| (position, at, row))
    });
    let selected = rows.filter(|(.., row)| row.record.table_and_key().is_some_and(is_selected));
    selected.map(|(position, index, _)| Logged { block: block.clone(), position, index }).collect()
}

/// Computes the columns of versions.
struct Reader {
    scope: Arc<Scope>,
    base: BaseReader,
    added: Vec<&'static MetaColumn>,
    /// For each added column, whether it is read.
    is_read: Vec<bool>,
}

enum BaseReader {
    State(StateReader),
    User { relation: Arc<Relation>, is_read: Vec<bool>, effects: Effects, definitions: Definitions },
}

impl Reader {
    fn row(
        &mut self,
        Logged { block, position, index }: &Logged,
        env: &dyn Environment,
    ) -> Result<Option<Row>> {
        let mismatch = || SqlError::internal("a row version does not match its history table");
        let at = Location { height: block.header.height, position: *position };
        let row = rows_at(block, *position).get(*index).ok_or_else(mismatch)?;
        let mut written = None;
        let mut values = match &mut self.base {
            BaseReader::State(reader) => {
                let version = Version::from_record(&row.record, row.hash, at);
                let ((_, key), version) =
                    row.record.table_and_key().zip(version).ok_or_else(mismatch)?;
                reader.row(&key, &version, Some(row), env)?
            }
            BaseReader::User { relation, is_read, effects, definitions } => {
                let Some(record) =
                    effects.effective(row, at, &relation.record, &self.scope, env)?
                else {
                    return Ok(None);
                };
                let row = written_row((row, record), at, definitions, &self.scope, env)?;
                written.insert(row).in_columns_of(relation.table()?, is_read)?
            }
        };
        values.extend(read_columns(&self.added, &self.is_read, |column| {
            (column.get)(&LoggedVersion { block, at, row, written: written.as_ref() })
        })?);
        Ok(Some(values))
    }
}
