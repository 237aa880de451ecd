//! The scan operator that feeds record batches to DataFusion, and the scope that a statement reads
//! from.

use crate::ddl::Relation;
use crate::error::SqlError;
use crate::query::catalog::Catalog;
use crate::query::engine::CatalogMetadata;
use crate::session::transaction::{ReadSet, WriteSet};
use crate::temporal::CachedLog;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::array::RecordBatchOptions;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{ColumnStatistics, Result, Statistics};
use datafusion::error::DataFusionError;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
};
use futures_util::stream;
use kanjo_auth::policy::{Reach, Rows, Viewer};
use kanjo_mvcc::{Content, LogSource, Snapshot};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Hash, RelationId, UserId, WalletId};
use parking_lot::Mutex;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};

use super::values::LedgerColumnBuilder;

/// Implements `TableProvider::scan` with the table's synchronous `plan_scan`. It is written by hand
/// to save compile time: for each `async fn` that holds an expression, the compiler checks all of
/// the expression's types.
macro_rules! impl_sync_scan {
    () => {
        fn scan<'life0, 'life1, 'life2, 'life3, 'async_trait>(
            &'life0 self,
            state: &'life1 dyn datafusion::catalog::Session,
            projection: Option<&'life2 Vec<usize>>,
            filters: &'life3 [datafusion::logical_expr::Expr],
            limit: Option<usize>,
        ) -> futures_util::future::BoxFuture<
            'async_trait,
            datafusion::common::Result<
                std::sync::Arc<dyn datafusion::physical_plan::ExecutionPlan>,
            >,
        >
        where
            'life0: 'async_trait,
            'life1: 'async_trait,
            'life2: 'async_trait,
            'life3: 'async_trait,
            Self: 'async_trait,
        {
            let plan = self.plan_scan(state, projection, filters, limit);
            Box::pin(std::future::ready(plan))
        }
    };
}
pub(crate) use impl_sync_scan;

/// The data that a statement can read: an MVCC snapshot, the block log up to its height, and the
/// transaction's pending writes.
#[derive(Clone)]
pub(crate) struct Scope {
    pub snapshot: Arc<Snapshot>,
    pub log: Arc<dyn LogSource>,
    /// Block log access for temporal queries.
    pub past: Arc<CachedLog>,
    /// If set, names and rows are resolved as of this height instead of the snapshot's.
    pub as_of: Option<u64>,
    pub writes: Arc<WriteSet>,
    /// The read set, if reads become preconditions of a commit.
    pub reads: Option<Arc<Mutex<ReadSet>>>,
    pub catalog: Arc<Catalog>,
    /// The user on whose behalf the statement reads.
    pub user: Option<UserId>,
    /// How much of the built-in tables the client reads. A view does not widen it.
    pub reach: Reach,
    /// Whether privileges are checked. They are not when tables are only being described.
    pub enforce_privileges: bool,
    /// Statement-local tables, by name.
    pub local_tables: BTreeMap<String, Arc<dyn TableProvider>>,
    /// The user tables and views that were resolved, with the hashes of their definitions.
    pub resolved: Arc<Mutex<BTreeSet<(RelationId, Hash)>>>,
    /// If set, collects the key ranges that are scanned.
    pub scanned: Option<Arc<Mutex<ScannedRanges>>>,
    /// The number of view expansions so far.
    pub view_expansions: Arc<AtomicUsize>,
    /// The state for system catalog tables.
    pub metadata: Arc<CatalogMetadata>,
}

/// The key ranges that a statement scans.
#[derive(Debug, Default)]
pub(crate) struct ScannedRanges(pub Vec<(Table, RowKey, RowKey)>);

/// The current rows of a snapshot, for the authorisation rule. A row that cannot be read counts as
/// absent, which grants nothing.
pub(crate) struct SnapshotRows<'a>(pub &'a Snapshot);

impl Rows for SnapshotRows<'_> {
    fn owner(&self, wallet: WalletId) -> Option<UserId> {
        match self.0.get(Table::Wallets, &RowKey::wallet(wallet)).ok()??.content {
            Content::Wallet(owner) => Some(owner),
            _ => None,
        }
    }

    fn record(&self, table: Table, key: RowKey) -> Option<Cow<'_, Record>> {
        match &self.0.get(table, &key).ok()??.content {
            Content::Record(record) => Some(Cow::Owned(record.as_ref().clone())),
            _ => None,
        }
    }
}

impl Scope {
    /// Returns the client's right to read.
    pub(crate) fn viewer(&self) -> Viewer<'_> {
        Viewer { reach: self.reach, users: self.user.as_slice() }
    }

    /// Checks that the client may use `name`, which reads the built-in tables of all users.
    pub(crate) fn check_reads_ledger(&self, name: &str) -> Result<(), SqlError> {
        if self.viewer().reads_ledger() || !self.enforce_privileges {
            return Ok(());
        }
        let message = format!("permission denied for {name}: it needs the scope read-all");
        Err(SqlError::new(crate::error::code::NOT_PERMITTED, message))
    }

    /// Records ranges that are about to be scanned.
    pub(crate) fn record_ranges(&self, table: Table, ranges: &[(RowKey, RowKey)]) {
        if let Some(scanned) = &self.scanned {
            scanned.lock().0.extend(ranges.iter().map(|(from, to)| (table, *from, *to)));
        }
    }

    /// Records that a user table or view was resolved. Historical reads are skipped, because they
    /// cannot change.
    pub(crate) fn record_relation(&self, relation: &Relation) {
        if self.as_of.is_none() {
            let number = relation.record.number;
            self.resolved.lock().insert((number, relation.hash));
            if let Some(reads) = &self.reads {
                reads.lock().relation(number);
            }
        }
    }
}

/// A reader for one partition of a scan.
pub(crate) trait BatchReader: Send {
    /// Returns the next batch, or `None` at the end.
    fn next(&mut self) -> Result<Option<RecordBatch>, SqlError>;

    /// Passes a handle that expires when the consumer is dropped. Readers poll it, because reading
    /// blocks cannot be interrupted.
    fn set_consumer(&mut self, _consumer: Weak<()>) {}
}

/// One partition of a table scan.
pub(crate) trait ScanPartition: fmt::Debug + Send + Sync {
    fn open(&self) -> Box<dyn BatchReader>;
    /// Returns whether reading it performs blocking disk I/O.
    fn is_blocking(&self) -> bool;
}

/// The physical plan node for a table scan.
#[derive(Debug)]
pub(crate) struct ScanExec {
    table: &'static str,
    parts: Vec<Arc<dyn ScanPartition>>,
    limit: Option<usize>,
    rows: Precision<usize>,
    properties: Arc<PlanProperties>,
}

impl ScanExec {
    pub(crate) fn new(
        table: &'static str,
        schema: SchemaRef,
        parts: Vec<Arc<dyn ScanPartition>>,
        limit: Option<usize>,
        rows: Precision<usize>,
    ) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(parts.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self { table, parts, limit, rows, properties: Arc::new(properties) }
    }
}

impl DisplayAs for ScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ScanExec: table={}, parts={}", self.table, self.parts.len())?;
        if let Some(limit) = self.limit {
            write!(f, ", limit={limit}")?;
        }
        Ok(())
    }
}

impl ExecutionPlan for ScanExec {
    fn name(&self) -> &'static str {
        "ScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, number: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let part = self.parts.get(number).cloned();
        let part = part
            .ok_or_else(|| DataFusionError::Internal(format!("scan has no partition {number}")))?;
        let schema = self.schema();
        let is_blocking = part.is_blocking();
        let batches =
            stream::try_unfold((part.open(), self.limit), move |(reader, left)| async move {
                if left == Some(0) {
                    return Ok::<_, DataFusionError>(None);
                }
                let (reader, batch) = read(reader, is_blocking).await?;
                Ok(batch.map(|batch| {
                    let batch = match left {
                        Some(left) if batch.num_rows() > left => batch.slice(0, left),
                        _ => batch,
                    };
                    let left = left.map(|left| left.saturating_sub(batch.num_rows()));
                    (batch, (reader, left))
                }))
            });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }

    fn partition_statistics(&self, partition: Option<usize>) -> Result<Arc<Statistics>> {
        let num_rows = match partition {
            Some(_) => Precision::Absent,
            None => self.rows,
        };
        let fields = self.schema().fields().len();
        Ok(Arc::new(Statistics {
            num_rows,
            total_byte_size: Precision::Absent,
            column_statistics: vec![ColumnStatistics::new_unknown(); fields],
        }))
    }
}

/// Reads one batch, on a blocking thread if it involves disk I/O.
async fn read(
    mut reader: Box<dyn BatchReader>,
    is_blocking: bool,
) -> Result<(Box<dyn BatchReader>, Option<RecordBatch>)> {
    if !is_blocking {
        // Yield so that the statement can be cancelled between batches.
        tokio::task::yield_now().await;
        let batch = reader.next()?;
        return Ok((reader, batch));
    }
    let consumer = Arc::new(());
    reader.set_consumer(Arc::downgrade(&consumer));
    let work = move || reader.next().map(|batch| (reader, batch));
    let done = tokio::task::spawn_blocking(work).await;
    drop(consumer);
    let done = done.map_err(|error| DataFusionError::Execution(error.to_string()))?;
    Ok(done?)
}

/// Builds a record batch of `rows` rows from column builders.
pub(crate) fn batch(
    schema: &SchemaRef,
    columns: Vec<LedgerColumnBuilder>,
    rows: usize,
) -> Result<RecordBatch, SqlError> {
    let arrays = columns.into_iter().map(LedgerColumnBuilder::finish).collect();
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), arrays, &options)?)
}
