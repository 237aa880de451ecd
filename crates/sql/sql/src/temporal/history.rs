//! The `kanjo_history` schema, which has a table of all row versions for each table.
//!
//! If the filters select few keys, their version chains are followed back from the newest version.
//! Otherwise the block log is scanned once over the requested heights.

use super::current_relation;
use super::versions::{HistoryBatchBuilder, HistoryTable};
use super::walk::{Cancellation, ChainWalker, PendingVersion, rows_of};
use crate::ddl::Relation;
use crate::error::{SqlError, code};
use crate::providers::keys::{self, Range};
use crate::providers::names::ScopeSource;
use crate::providers::read_log::{heights, is_height_filter};
use crate::providers::read_rows::{projected, scope};
use crate::providers::relation_keys;
use crate::providers::rows;
use crate::providers::scan::{BatchReader, ScanExec, ScanPartition, Scope, impl_sync_scan};
use crate::query::catalog::check_privilege;
use async_trait::async_trait;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{SchemaProvider, Session, TableProvider};
use datafusion::common::Result;
use datafusion::common::stats::Precision;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::RIGHT_SELECT;
use kanjo_types::stored::{Block, Location};
use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, Weak};

/// The name of the schema.
pub(crate) const HISTORY: &str = "kanjo_history";

/// Maximum number of rows whose version chains are followed. Above it, the log is scanned.
const KEYS_MAX: usize = 1 << 14;
/// A batch ends after the transaction or block in which it reaches this many versions.
const BATCH_ROWS: usize = 1_024;

/// The schema provider for `kanjo_history`.
pub(crate) struct HistorySchema {
    pub source: Arc<dyn ScopeSource>,
}

impl fmt::Debug for HistorySchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("History")
    }
}

/// Returns the name of a relation's history table. It includes the schema unless that is `public`
/// and the name has no dot.
fn name_of(relation: &Relation) -> String {
    let record = &relation.record;
    match record.schema == "public" && !record.name.contains('.') {
        true => record.name.clone(),
        false => format!("{}.{}", record.schema, record.name),
    }
}

#[async_trait]
impl SchemaProvider for HistorySchema {
    fn table_names(&self) -> Vec<String> {
        let mut names: Vec<String> =
            rows::tables().iter().map(|table| table.name.to_owned()).collect();
        if let Ok(scope) = self.source.scope() {
            let tables = scope.catalog.all().filter(|relation| relation.record.table().is_some());
            names.extend(tables.map(|relation| name_of(relation)));
        }
        names
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let scope = self.source.scope()?;
        let history_table = match rows::tables().into_iter().find(|table| table.name == name) {
            Some(table) => scope.check_reads_ledger(name).map(|()| HistoryTable::ledger(table))?,
            None => {
                let relation = scope.catalog.all().find(|relation| name_of(relation) == name);
                let Some(relation) = relation else { return Ok(None) };
                if scope.enforce_privileges {
                    let present = current_relation(&scope, relation)?;
                    check_privilege(&present.record, scope.user, RIGHT_SELECT)?;
                    scope.record_relation(relation);
                }
                let Some(history_table) = HistoryTable::relation(relation) else { return Ok(None) };
                history_table
            }
        };
        Ok(Some(Arc::new(HistoryProvider {
            history_table: Arc::new(history_table),
            as_of: scope.as_of,
        })))
    }

    fn table_exist(&self, name: &str) -> bool {
        self.table_names().iter().any(|known| known == name)
    }
}

struct HistoryProvider {
    history_table: Arc<HistoryTable>,
    as_of: Option<u64>,
}

impl fmt::Debug for HistoryProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HistoryProvider({:?})", self.history_table)
    }
}

impl TableProvider for HistoryProvider {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.history_table.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let of = |filter: &&Expr| {
            let narrows = self.history_table.has_height && is_height_filter(filter)
                || match &self.history_table.relation {
                    Some(relation) => relation
                        .record
                        .table()
                        .is_some_and(|table| relation_keys::is_key_filter(filter, table)),
                    None => keys::ranges(&[*filter], self.history_table.key).exact == [true],
                };
            match narrows {
                true => TableProviderFilterPushDown::Inexact,
                false => TableProviderFilterPushDown::Unsupported,
            }
        };
        Ok(filters.iter().map(of).collect())
    }

    impl_sync_scan!();
}

impl HistoryProvider {
    fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let scope = scope(state)?;
        let (schema, columns) = projected(&self.history_table.schema, projection)?;
        let ranges = match &self.history_table.relation {
            Some(relation) => {
                let table = relation.record.table();
                let table = table
                    .ok_or_else(|| SqlError::new(code::INTERNAL, "relation is not a table"))?;
                relation_keys::ranges(relation.record.number, table, filters)
            }
            None => {
                keys::ranges(&filters.iter().collect::<Vec<_>>(), self.history_table.key).ranges
            }
        };
        if let (Some(reads), Some(relation), None) =
            (&scope.reads, &self.history_table.relation, self.as_of)
        {
            let (number, mut reads) = (relation.record.number, reads.lock());
            ranges.iter().for_each(|(from, to)| reads.range(number, *from, *to));
        }
        let newest = self.as_of.unwrap_or_else(|| scope.snapshot.height());
        let (from, to) = match self.history_table.has_height {
            true => heights(filters, newest),
            false => (0, newest),
        };
        let is_full_scan = ranges == [self.history_table.full_range()];
        let rows = Precision::Inexact(if is_full_scan {
            scope.snapshot.rows(self.history_table.table)
        } else {
            1
        });
        let history_table = Arc::clone(&self.history_table);
        let part = HistoryPart {
            history_table,
            schema: Arc::clone(&schema),
            columns,
            scope,
            ranges,
            is_full_scan,
            from,
            to,
        };
        Ok(Arc::new(ScanExec::new("history", schema, vec![Arc::new(part)], limit, rows)))
    }
}

#[derive(Clone)]
struct HistoryPart {
    history_table: Arc<HistoryTable>,
    schema: SchemaRef,
    columns: Vec<usize>,
    scope: Arc<Scope>,
    /// Sorted and non-overlapping.
    ranges: Vec<Range>,
    is_full_scan: bool,
    /// The first and last height, inclusive.
    from: u64,
    to: u64,
}

impl fmt::Debug for HistoryPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { history_table, ranges, from, to, .. } = self;
        write!(f, "HistoryPart({history_table:?}, {} ranges, {from} to {to})", ranges.len())
    }
}

impl ScanPartition for HistoryPart {
    fn open(&self) -> Box<dyn BatchReader> {
        Box::new(HistoryReader {
            part: self.clone(),
            strategy: None,
            cancellation: Cancellation::default(),
        })
    }

    fn is_blocking(&self) -> bool {
        true
    }
}

/// The strategy for finding versions.
enum ScanStrategy {
    /// Follow the version chains back from the newest versions.
    Keys(ChainWalker),
    /// Scan the log, continuing at this height.
    Log(u64),
}

struct HistoryReader {
    part: HistoryPart,
    strategy: Option<ScanStrategy>,
    cancellation: Cancellation,
}

impl HistoryPart {
    fn strategy(&self) -> std::result::Result<ScanStrategy, SqlError> {
        if self.is_full_scan {
            return Ok(ScanStrategy::Log(self.from));
        }
        let table = self.history_table.table;
        let mut walk = ChainWalker::new(&self.scope.past, table);
        let mut count = 0;
        for (low, high) in &self.ranges {
            let left = KEYS_MAX - count;
            let found = self.scope.snapshot.scan(table, Bound::Included(*low), *high, left);
            let (rows, more) = found?;
            if more.is_some() {
                return Ok(ScanStrategy::Log(self.from));
            }
            count += rows.len();
            for (key, version) in rows {
                walk.add(version.at(), PendingVersion { key, hash: version.hash, number: 0 });
            }
        }
        Ok(ScanStrategy::Keys(walk))
    }

    fn contains(&self, table: Table, key: RowKey) -> bool {
        let at = self.ranges.partition_point(|(_, high)| *high < key);
        table == self.history_table.table && self.ranges.get(at).is_some_and(|(low, _)| *low <= key)
    }

    /// Adds the matching versions that a block wrote.
    fn scan_block(
        &self,
        block: &Block,
        builder: &mut HistoryBatchBuilder<'_>,
    ) -> std::result::Result<(), SqlError> {
        let height = block.header.height;
        let positions = if height == 0 { 1 } else { block.header.transactions };
        for position in 0..positions {
            for row in rows_of(block, position) {
                if row.record.table_and_key().is_some_and(|(table, key)| self.contains(table, key))
                {
                    builder.push(block, Location { height, position }, row)?;
                }
            }
        }
        Ok(())
    }
}

impl BatchReader for HistoryReader {
    fn next(&mut self) -> std::result::Result<Option<RecordBatch>, SqlError> {
        let Self { part, strategy, cancellation } = self;
        let strategy = match strategy {
            Some(strategy) => strategy,
            None => strategy.insert(part.strategy()?),
        };
        let mut builder = HistoryBatchBuilder::new(&part.history_table, &part.columns, &part.scope);
        while builder.rows < BATCH_ROWS {
            cancellation.check()?;
            match strategy {
                ScanStrategy::Log(next) if *next > part.to => break,
                ScanStrategy::Log(next) => {
                    let block = part.scope.past.block(*next)?;
                    part.scan_block(&block, &mut builder)?;
                    *next += 1;
                }
                ScanStrategy::Keys(walk) => {
                    let Some(found) = walk.next()? else { break };
                    let rows = rows_of(&found.block, found.at.position);
                    for (pending, row_index) in found.versions {
                        let Some(row) = rows.get(row_index) else { continue };
                        if (part.from..=part.to).contains(&found.at.height) {
                            builder.push(&found.block, found.at, row)?;
                        }
                        if found.at.height >= part.from {
                            walk.add_previous(pending, row);
                        }
                    }
                }
            }
        }
        match builder.rows {
            0 => Ok(None),
            _ => builder.finish(&part.schema).map(Some),
        }
    }

    fn set_consumer(&mut self, waiting: Weak<()>) {
        self.cancellation = Cancellation::new(waiting);
    }
}
