//! The table `kanjo_log.access`: this server's audit log of logins and signatures. Only operators
//! of the ledger may read it.

use super::cursor::batched;
use super::scope::scope_of;
use super::values::{Kind, Value, check_read_only, read_columns, table_schema};
use crate::error::{Result, SqlError, code};
use kanjo_access::audit::reader::{AuditEntry, AuditError, AuditReader};
use kanjo_sql_engine::catalog::{Cursor, Privilege, ScanRequest, Table, TableSchema};
use kanjo_sql_types::Environment;

/// The schema of the table.
pub(super) const LOG_SCHEMA: &str = "kanjo_log";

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

pub(super) struct AccessTable(TableSchema);

impl AccessTable {
    pub(super) fn new() -> Self {
        let columns = COLUMNS.iter().map(|(name, kind, nullable, _)| kind.column(name, *nullable));
        Self(table_schema(LOG_SCHEMA, "access", columns.collect()))
    }
}

fn unreadable(error: AuditError) -> SqlError {
    tracing::error!(%error, "cannot read the audit log");
    SqlError::new(code::IO, "cannot read the audit log")
        .hint("run `kanjo access check` for details")
}

impl Table for AccessTable {
    fn schema(&self) -> &TableSchema {
        &self.0
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        check_read_only(&self.0, privilege)
    }

    fn estimate_rows(&self, _: &dyn Environment) -> u64 {
        super::log_scan::LOGGED_ROWS
    }

    /// Checks the session's own user, so that not even an operator's view shows the log to others.
    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let scope = scope_of(env)?;
        let authenticator = &scope.storage.authenticator;
        if !scope.user.is_some_and(|user| authenticator.is_operator(user)) {
            let hint = "only operators of the ledger may read the audit log";
            return Err(
                SqlError::new(code::NOT_PERMITTED, "permission denied for table access").hint(hint)
            );
        }
        let lines = authenticator.audit_log().map(|log| AuditReader::open(log.directory()));
        let (mut lines, is_read) =
            (lines.transpose().map_err(unreadable)?, request.columns.to_vec());
        Ok(batched(
            move |_| {
                Ok(lines
                    .as_mut()
                    .and_then(Iterator::next)
                    .transpose()
                    .map_err(unreadable)?
                    .map(|line| [line]))
            },
            move |line, _| read_columns(COLUMNS, &is_read, |(.., get)| Ok(get(&line))).map(Some),
        ))
    }
}
