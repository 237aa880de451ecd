//! The table `kanjo_log.access`: this server's audit log of logins and signatures. Only operators
//! of the ledger may read it.

use super::read_rows::{projected, scope};
use super::scan::{BatchReader, ScanExec, ScanPartition, batch, impl_sync_scan};
use super::schema;
use super::values::{Kind, LedgerColumnBuilder, Value};
use crate::error::{SqlError, code};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{MemorySchemaProvider, SchemaProvider, Session, TableProvider};
use datafusion::common::Result;
use datafusion::common::stats::Precision;
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use kanjo_access::audit::reader::{AuditEntry, AuditReader};
use kanjo_access::handshake::Authenticator;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

/// Number of audit log entries per batch.
const BATCH_ROWS: usize = 1_024;

/// A column's name, kind, nullability and accessor.
type Column = (&'static str, Kind, bool, fn(&AuditEntry) -> Value);

const COLUMNS: &[Column] = &[
    ("number", Kind::Bigint, false, |line| Value::Bigint(line.number)),
    ("time", Kind::Time, false, |line| Value::Time(line.time_ms)),
    ("event", Kind::Text, false, |line| Value::text(&line.event)),
    ("role", Kind::Text, true, |line| Value::option(line.role.as_ref(), Value::text)),
    ("address", Kind::Text, true, |line| Value::option(line.address.as_ref(), Value::text)),
    ("user_id", Kind::Text, true, |line| Value::option(line.user, Value::text)),
    ("transaction_id", Kind::Text, true, |line| Value::option(line.transaction, Value::text)),
    ("kinds", Kind::Text, true, |line| match line.kinds.is_empty() {
        true => Value::Null,
        false => Value::json(&line.kinds),
    }),
    ("paid", Kind::Text, true, |line| match line.paid.is_empty() {
        true => Value::Null,
        false => Value::json(&line.paid),
    }),
    ("detail", Kind::Text, true, |line| Value::option(line.detail.as_ref(), Value::text)),
    ("previous", Kind::Text, true, |line| Value::hash(line.previous)),
];

/// Builds the schema `kanjo_log`.
pub(crate) fn log_schema(authenticator: &Arc<Authenticator>) -> Result<Arc<dyn SchemaProvider>> {
    let tables = MemorySchemaProvider::new();
    let columns = COLUMNS.iter().map(|(name, kind, nullable, _)| (*name, *kind, *nullable));
    let table = AccessTable { authenticator: Arc::clone(authenticator), schema: schema(columns) };
    tables.register_table("access".to_owned(), Arc::new(table))?;
    Ok(Arc::new(tables))
}

#[derive(Debug)]
struct AccessTable {
    authenticator: Arc<Authenticator>,
    schema: SchemaRef,
}

impl TableProvider for AccessTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    impl_sync_scan!();
}

impl AccessTable {
    fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let user = scope(state)?.user;
        if !user.is_some_and(|user| self.authenticator.is_operator(user)) {
            let message = "permission denied for table access";
            let hint = "only operators of the ledger may read the audit log";
            return Err(SqlError::new(code::NOT_PERMITTED, message).hint(hint).into());
        }
        let (schema, columns) = projected(&self.schema, projection)?;
        let directory = self.authenticator.audit_log().map(|record| record.directory().to_owned());
        let part = AccessPart { directory, schema: Arc::clone(&schema), columns };
        let parts: Vec<Arc<dyn ScanPartition>> = vec![Arc::new(part)];
        Ok(Arc::new(ScanExec::new("access", schema, parts, limit, Precision::Absent)))
    }
}

#[derive(Clone)]
struct AccessPart {
    directory: Option<PathBuf>,
    schema: SchemaRef,
    columns: Vec<usize>,
}

impl fmt::Debug for AccessPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AccessPart")
    }
}

impl ScanPartition for AccessPart {
    fn open(&self) -> Box<dyn BatchReader> {
        Box::new(AccessReader { part: self.clone(), lines: None })
    }

    fn is_blocking(&self) -> bool {
        true
    }
}

struct AccessReader {
    part: AccessPart,
    lines: Option<AuditReader>,
}

impl BatchReader for AccessReader {
    fn next(&mut self) -> Result<Option<RecordBatch>, SqlError> {
        let Some(directory) = &self.part.directory else { return Ok(None) };
        let unreadable = |error: kanjo_access::audit::reader::AuditError| {
            tracing::error!(%error, "cannot read the audit log");
            let hint = "run `kanjo access check` for details";
            SqlError::new(code::IO, "cannot read the audit log").hint(hint)
        };
        let lines = match &mut self.lines {
            Some(lines) => lines,
            None => self.lines.insert(AuditReader::open(directory).map_err(unreadable)?),
        };
        let columns = self.part.columns.iter().filter_map(|at| COLUMNS.get(*at));
        let mut builders: Vec<_> =
            columns.map(|(_, kind, _, get)| (LedgerColumnBuilder::new(*kind), get)).collect();
        let mut rows = 0;
        for line in lines.take(BATCH_ROWS) {
            let line = line.map_err(unreadable)?;
            builders.iter_mut().try_for_each(|(column, get)| column.push(get(&line)))?;
            rows += 1;
        }
        if rows == 0 {
            return Ok(None);
        }
        let columns = builders.into_iter().map(|(column, _)| column).collect();
        batch(&self.part.schema, columns, rows).map(Some)
    }
}
