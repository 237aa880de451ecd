//! COPY FROM: inserts the rows that a client has sent.

use super::insert::{complete_row, targets, with_column};
use super::{DmlContext, Outcome, definition, fold_ident};
use crate::ddl::parse_value;
use crate::error::{SqlError, code};
use crate::protocol::copy::{CopyPlan, CopySubject};
use kanjo_types::relation::RIGHT_INSERT;
use kanjo_types::row::Value;
use std::sync::Arc;

/// A `COPY FROM` statement with its data.
pub(crate) struct CopyInput {
    pub plan: CopyPlan,
    pub bytes: Vec<u8>,
    /// Whether the client sent more data than the size limit allows.
    pub is_too_long: bool,
}

/// Parses the data and adds its rows to the transaction's pending writes.
pub(crate) async fn copy(
    context: &mut DmlContext<'_>,
    data: &CopyInput,
) -> Result<Outcome, SqlError> {
    let CopySubject::Table(name, columns) = &data.plan.subject else {
        return Err(SqlError::new(code::SYNTAX, "COPY FROM needs a table"));
    };
    let relation = context.table(name, RIGHT_INSERT)?;
    let columns = targets(&relation, columns.iter().map(fold_ident).collect())?;
    let definition = definition(&relation)?;
    let mut count = 0;
    let mut numbered = false;
    for (line, fields) in data.plan.form.rows(&data.bytes)? {
        if fields.len() != columns.len() {
            let (found, wanted) = (fields.len(), columns.len());
            let message = format!("line {line} has {found} fields instead of {wanted}");
            return Err(SqlError::new("22P04", message));
        }
        let mut values = Vec::with_capacity(columns.len());
        for (at, field) in columns.iter().zip(fields) {
            let Some(column) = definition.columns.get(usize::from(*at)) else { continue };
            let value = match field {
                None => Value::Null,
                Some(text) => parse_value(column.kind, &text)
                    .map_err(|error| with_line(with_column(error, &column.name), line))?,
            };
            values.push(Some(value));
        }
        let (values, used_identity) = complete_row(context, &relation, &columns, values)
            .await
            .map_err(|error| with_line(error, line))?;
        numbered |= used_identity;
        context.check(&relation, &values).map_err(|error| with_line(error, line))?;
        context.insert_row(&relation, Arc::new(values)).map_err(|error| with_line(error, line))?;
        count += 1;
    }
    context.check_statement().await?;
    Ok(Outcome { tag: "COPY", rows: count, returned: None, retry_on_duplicate: numbered })
}

fn with_line(error: SqlError, line: usize) -> SqlError {
    let message = format!("line {line}: {}", error.message);
    SqlError { message, ..error }
}
