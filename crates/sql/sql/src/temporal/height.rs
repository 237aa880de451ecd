//! Resolves the argument of AS OF, a block number or a timestamp, to a block height.

use super::CachedLog;
use crate::ddl::parse_value;
use crate::dml::aliased;
use crate::error::{SqlError, code};
use crate::providers::cells::value_of_scalar;
use crate::providers::scan::Scope;
use crate::query::engine::Engine;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{Expr, Statement, Value as Literal};
use kanjo_types::relation::ColumnType;
use kanjo_types::row::Value;
use std::sync::Arc;

/// The point in time at which a temporal query reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PointInTime {
    /// The state after this block.
    Height(u64),
    /// The state after the newest block that is not later than this time, in microseconds since the
    /// Unix epoch.
    Time(i64),
}

impl PointInTime {
    /// Parses a height or a timestamp.
    pub(crate) fn parse(text: &str) -> Result<Self, SqlError> {
        let text = text.trim();
        if let Ok(height) = text.parse() {
            return Ok(Self::Height(height));
        }
        match parse_value(ColumnType::Timestamptz, text) {
            Ok(Value::Timestamp(time)) => Ok(Self::Time(time)),
            _ => Err(invalid_point(text)),
        }
    }

    fn from_scalar(scalar: &ScalarValue) -> Result<Self, SqlError> {
        if let Some(Some(text)) = scalar.try_as_str() {
            return Self::parse(text);
        }
        if scalar.data_type().is_numeric() {
            let whole = scalar.to_string().parse::<u64>();
            return whole.map(Self::Height).map_err(|_| invalid_point(&scalar.to_string()));
        }
        match value_of_scalar(scalar, ColumnType::Timestamptz) {
            Ok(Value::Timestamp(time)) => Ok(Self::Time(time)),
            _ => Err(invalid_point(&scalar.to_string())),
        }
    }

    /// Evaluates an expression that has no column references.
    async fn of_expr(engine: &Engine, scope: &Arc<Scope>, expr: &Expr) -> Result<Self, SqlError> {
        match expr {
            Expr::Value(value) => match &value.value {
                Literal::Number(digits, _) => return Self::parse(digits),
                Literal::SingleQuotedString(text) => return Self::parse(text),
                Literal::Placeholder(_) => return Err(parameter_unsupported()),
                _ => {}
            },
            _ if expr.to_string().contains('$') => return Err(parameter_unsupported()),
            _ => {}
        }
        let mut select = crate::dml::parse_select("SELECT 1")?;
        select.projection = aliased(std::iter::once(expr.clone()));
        let statement: Statement = crate::dml::query(select)?;
        let batches = Box::pin(engine.query_all(scope, statement)).await?;
        let column = batches.first().filter(|batch| batch.num_rows() == 1);
        let column = column.and_then(|batch| batch.columns().first());
        let column = column.ok_or_else(|| invalid_point("an empty result"))?;
        Self::from_scalar(&ScalarValue::try_from_array(column, 0)?)
    }
}

fn invalid_point(what: &str) -> SqlError {
    SqlError::new(code::BAD_VALUE, format!("{what} is neither a block height nor a timestamp"))
        .hint("use a block height, or a timestamp such as '2026-01-31 12:00:00+00'")
}

fn parameter_unsupported() -> SqlError {
    SqlError::not_supported("a parameter in FOR SYSTEM_TIME AS OF is not supported")
        .hint("write the height or timestamp as a literal, or run SET kanjo.as_of = '…' first")
}

/// Resolves the expression of a `FOR SYSTEM_TIME AS OF` clause to a height.
pub(super) async fn of_expr(
    engine: &Engine,
    scope: &Arc<Scope>,
    expr: &Expr,
) -> Result<u64, SqlError> {
    let point = PointInTime::of_expr(engine, scope, expr).await?;
    resolve_height(&scope.past, point, scope.snapshot.height()).await
}

/// Resolves a point in time to a height. `newest` is the highest readable height.
pub(crate) async fn resolve_height(
    past: &Arc<CachedLog>,
    point: PointInTime,
    newest: u64,
) -> Result<u64, SqlError> {
    match point {
        PointInTime::Height(height) if height > newest => {
            let message = format!("there is no block {height} yet: the newest is {newest}");
            Err(SqlError::new(code::BAD_VALUE, message))
        }
        PointInTime::Height(height) => Ok(height),
        PointInTime::Time(time_us) => {
            let past = Arc::clone(past);
            let found =
                tokio::task::spawn_blocking(move || height_at_time(&past, time_us, newest)).await;
            found.map_err(|error| SqlError::new(code::INTERNAL, error.to_string()))?
        }
    }
}

/// Binary-searches for the newest block that is not later than `time_us`. Block times never
/// decrease.
fn height_at_time(past: &CachedLog, time_us: i64, newest: u64) -> Result<u64, SqlError> {
    let is_later = |height| -> Result<bool, SqlError> {
        Ok(i128::from(past.time_ms(height)?) * 1_000 > i128::from(time_us))
    };
    if is_later(0)? {
        let message = "the timestamp is before the ledger's genesis";
        return Err(SqlError::new(code::BAD_VALUE, message)
            .hint("to see the time of the genesis, run SELECT time FROM blocks WHERE height = 0"));
    }
    // Invariant: block `low` is not later; block `high` is later or does not exist yet.
    let (mut low, mut high) = (0, newest.saturating_add(1));
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if is_later(middle)? {
            high = middle;
        } else {
            low = middle;
        }
    }
    Ok(low)
}
