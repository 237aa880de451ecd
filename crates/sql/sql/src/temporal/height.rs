//! Resolves the argument of AS OF, a block number or a timestamp, to a block height.

use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::providers::Scope;
use crate::providers::scope::ask_node;
use crate::query::StatementContext;
use kanjo_sql_types::{Datum, Environment, Type, io};
use std::sync::Arc;

/// Resolves the text of the setting `kanjo.as_of`.
pub(crate) fn resolve_setting(context: &StatementContext, text: &str) -> Result<u64> {
    let point = io::parse_text(text, Type::INT8, context)
        .or_else(|_| io::parse_text(text, Type::TIMESTAMPTZ, context));
    resolve_height(context.scope()?, &point.map_err(|_| invalid_point(text))?, context)
}

fn invalid_point(what: &str) -> SqlError {
    SqlError::new(code::BAD_VALUE, format!("{what} is neither a block height nor a timestamp"))
        .hint("use a block height, or a timestamp such as '2026-01-31 12:00:00+00'")
}

/// Resolves a height, or a time to the newest block that is not later. The result does not exceed
/// the snapshot's height.
pub(crate) fn resolve_height(scope: &Scope, point: &Datum, env: &dyn Environment) -> Result<u64> {
    let newest = scope.snapshot.height();
    match point {
        Datum::Int(number) => match u64::try_from(*number) {
            Ok(height) if height <= newest => Ok(height),
            Ok(height) => Err(SqlError::new(
                code::BAD_VALUE,
                format!("there is no block {height} yet: the newest is {newest}"),
            )),
            Err(_) => Err(invalid_point(&number.to_string())),
        },
        Datum::Timestamp(time) => height_at_time(scope, time.unix_micros(), env),
        _ => Err(invalid_point("the value")),
    }
}

/// Binary-searches for the newest block that is not later than `time_us`. Block times never
/// decrease.
fn height_at_time(scope: &Scope, time_us: i64, env: &dyn Environment) -> Result<u64> {
    let is_later = |height| -> Result<bool> {
        let log = Arc::clone(&scope.storage.log);
        Ok(i128::from(ask_node(env, move || log.time_ms(height))?.sql()?) * 1_000
            > i128::from(time_us))
    };
    if is_later(0)? {
        let message = "the timestamp is before the ledger's genesis";
        return Err(SqlError::new(code::BAD_VALUE, message)
            .hint("to see the time of the genesis, run SELECT time FROM blocks WHERE height = 0"));
    }
    // Invariant: block `low` is not later; block `high` is later or does not exist yet.
    let (mut low, mut high) = (0, scope.snapshot.height().saturating_add(1));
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
