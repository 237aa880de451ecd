//! Resolves the argument of AS OF, a block number or a timestamp, to a block height.

use crate::error::{Result, SqlError, code};
use crate::providers::Scope;
use crate::providers::log_scan::first_height_from;
use crate::query::StatementContext;
use kanjo_sql_types::{Datum, Environment, Type, io};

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
        Datum::Timestamp(time) => {
            if let Some(reads) = &scope.reads
                && time.unix_micros() >= env.transaction_time().unix_micros()
            {
                reads.lock().ledger.add_unchecked("a read as of now() or a later time");
            }
            height_at_time(scope, time.unix_micros(), env)
        }
        _ => Err(invalid_point("the value")),
    }
}

/// Returns the newest block that is not later than `time_us`.
fn height_at_time(scope: &Scope, time_us: i64, env: &dyn Environment) -> Result<u64> {
    let later_ms = u64::try_from(time_us).map_or(0, |time_us| time_us / 1_000 + 1);
    match first_height_from(scope, later_ms, env)? {
        (0, _) => {
            Err(SqlError::new(code::BAD_VALUE, "the timestamp is before the ledger's genesis")
                .hint(
                    "to see the time of the genesis, run SELECT time FROM blocks WHERE height = 0",
                ))
        }
        (later, true) => Ok(scope.snapshot.height().min(later - 1)),
        (later, false) => Err(SqlError::new(
            code::IO,
            format!("the timestamp is before block {later}, and earlier blocks were pruned"),
        )),
    }
}
