//! DELETE (including USING) and TRUNCATE.

use super::update::{Target, key_items, matching_rows};
use super::{DmlContext, Outcome};
use crate::ddl::Relation;
use crate::error::{SqlError, code};
use datafusion::sql::sqlparser::ast::{CascadeOption, Delete, FromTable, Truncate};
use kanjo_types::record::RowKey;
use kanjo_types::relation::{RIGHT_DELETE, RIGHT_SELECT};
use kanjo_types::row::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) async fn delete(
    context: &mut DmlContext<'_>,
    delete: Delete,
) -> Result<Outcome, SqlError> {
    if !delete.tables.is_empty() || !delete.order_by.is_empty() || delete.limit.is_some() {
        return Err(SqlError::not_supported(
            "DELETE with several tables, ORDER BY or LIMIT is not supported",
        ));
    }
    let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
    let [table] = from.as_slice() else {
        return Err(SqlError::not_supported("DELETE from several tables is not supported")
            .hint("use USING"));
    };
    let target = Target::of(table, "DELETE")?;
    let reads = delete.selection.is_some() || delete.returning.is_some() || delete.using.is_some();
    let rights = if reads { RIGHT_DELETE | RIGHT_SELECT } else { RIGHT_DELETE };
    let relation = context.table(target.name, rights)?;
    let items = key_items(&relation, &target.alias)?;
    let using = delete.using.clone().unwrap_or_default();
    let found =
        matching_rows(context, &relation, items, (&target.from, &using), delete.selection.clone())
            .await?;
    let keys: BTreeSet<RowKey> = found.keys().map(|(_, _, key)| key).collect();
    drop(found);
    let written = remove(context, &relation, keys)?;
    context.cascade_delete(&relation, written.clone()).await?;
    let returned = match &delete.returning {
        Some(items) => Some(context.returning(&relation, &target.alias, items, &written).await?),
        None => None,
    };
    Ok(Outcome { tag: "DELETE", rows: written.len(), returned, retry_on_duplicate: false })
}

/// Deletes the rows with `keys` and returns their old values.
fn remove(
    context: &mut DmlContext<'_>,
    relation: &Arc<Relation>,
    keys: BTreeSet<RowKey>,
) -> Result<Vec<Arc<Vec<Value>>>, SqlError> {
    let mut deleted = Vec::with_capacity(keys.len());
    for key in keys {
        let (before, values) = context.current_row(key)?;
        let Some(values) = values else { continue };
        context.write_row(relation, key, before, None)?;
        deleted.push(values);
    }
    Ok(deleted)
}

pub(super) async fn truncate(
    context: &mut DmlContext<'_>,
    truncate: &Truncate,
) -> Result<Outcome, SqlError> {
    if matches!(truncate.cascade, Some(CascadeOption::Cascade)) {
        return Err(SqlError::not_supported("TRUNCATE … CASCADE is not supported")
            .hint("list the referencing tables too: TRUNCATE a, b"));
    }
    if truncate.partitions.is_some() || truncate.on_cluster.is_some() {
        return Err(SqlError::new(code::SYNTAX, "TRUNCATE accepts only table names"));
    }
    for target in &truncate.table_names {
        let relation = context.table(&target.name, RIGHT_DELETE)?;
        let mut found = Vec::new();
        context
            .scan(&relation, true, |(key, before, _)| {
                found.push((key, before));
                Ok(())
            })
            .await?;
        for (key, before) in found {
            context.write_row(&relation, key, before, None)?;
        }
    }
    Ok(Outcome { tag: "TRUNCATE TABLE", rows: 0, returned: None, retry_on_duplicate: false })
}
