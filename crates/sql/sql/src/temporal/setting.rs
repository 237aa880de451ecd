//! `SET kanjo.as_of`: pins all statements of a session or transaction to one height.

use super::{PointInTime, resolve_height};
use crate::error::{SqlError, code};
use crate::query::engine::Engine;
use crate::query::statement::Command;
use crate::session::Session;
use datafusion::sql::sqlparser::ast::{
    ContextModifier, Expr, ObjectName, Reset, ResetStatement, Set, Statement, Value,
};

/// The name of the setting.
const NAME: &str = "kanjo.as_of";

fn is_as_of(name: &ObjectName) -> bool {
    name.to_string().eq_ignore_ascii_case(NAME)
}

/// Parses a SET or RESET that affects `kanjo.as_of`. Returns `None` for other statements.
pub(crate) fn setting(statement: &Statement) -> Result<Option<Command>, SqlError> {
    match statement {
        Statement::Set(Set::SingleAssignment { scope, variable, values, .. })
            if is_as_of(variable) =>
        {
            let [value] = values.as_slice() else { return Err(invalid_value()) };
            let text = match value {
                Expr::Identifier(word) if word.value.eq_ignore_ascii_case("default") => None,
                Expr::Value(value) => match &value.value {
                    Value::SingleQuotedString(text) | Value::Number(text, _) => Some(text.clone()),
                    _ => return Err(invalid_value()),
                },
                _ => return Err(invalid_value()),
            };
            let text = text.filter(|text| !text.trim().is_empty());
            let local = matches!(scope, Some(ContextModifier::Local));
            Ok(Some(Command::AsOf { text, local }))
        }
        Statement::Reset(ResetStatement { reset }) => Ok(match reset {
            Reset::ALL => Some(Command::Discard("RESET")),
            Reset::ConfigurationParameter(name) if is_as_of(name) => {
                Some(Command::AsOf { text: None, local: false })
            }
            Reset::ConfigurationParameter(_) => None,
        }),
        _ => Ok(None),
    }
}

fn invalid_value() -> SqlError {
    SqlError::new(code::BAD_VALUE, "kanjo.as_of must be a block height or a quoted timestamp")
        .hint("SET kanjo.as_of = '2026-01-31 12:00:00+00', or DEFAULT for the newest block")
}

/// Applies the setting to the session, or only to the open transaction if `local` is set.
pub(crate) async fn set(
    engine: &Engine,
    session: &Session,
    text: Option<&str>,
    local: bool,
) -> Result<(), SqlError> {
    let height = match text {
        Some(text) => {
            let newest = session.snapshot(engine).await?.height();
            Some(resolve_height(&engine.past, PointInTime::parse(text)?, newest).await?)
        }
        None => None,
    };
    if !local {
        *session.as_of.lock() = height;
        return Ok(());
    }
    match session.transaction.lock().as_mut() {
        Some(open) => open.as_of = height,
        None => {
            let message = "SET LOCAL can only be used in transaction blocks";
            return Err(SqlError::new("25P01", message));
        }
    }
    Ok(())
}

/// Fails if the session is pinned to a past height, where writes are not allowed.
pub(crate) fn refuse_changes(session: &Session) -> Result<(), SqlError> {
    match session.as_of() {
        Some(height) => {
            let message = format!("cannot write while the session reads as of block {height}");
            Err(SqlError::new("25006", message).hint("SET kanjo.as_of = DEFAULT"))
        }
        None => Ok(()),
    }
}
