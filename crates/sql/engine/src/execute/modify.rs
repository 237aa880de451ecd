//! `INSERT`, `UPDATE`, `DELETE` and `MERGE`. Scans see the rows as of the start of the statement,
//! so changes are applied while the input is read.

use super::{Context, Rows, open};
use crate::bound::{self, Action, NewRow, OnConflict};
use crate::catalog::{LockStrength, LockWait, Row, RowLock, TableWriter};
use crate::plan::operator::Modify;
use kanjo_sql_types::{Result, SqlError};
use std::sync::Arc;

pub(super) fn modify(modify: Arc<Modify>, context: &mut Context<'_>) -> Result<Rows> {
    let mut writer = Some(modify.spec.table.writer(context.env)?);
    let mut input = open(&modify.input, context)?;
    Ok(Box::new(move |context| {
        while let Some(writer) = writer.as_deref_mut()
            && input(context)?
        {
            if let Some(stored) = change(&modify.spec, writer, context)? {
                context.set_all(&modify.spec.stored, stored);
                return Ok(true);
            }
        }
        context.state.writers.extend(writer.take());
        Ok(false)
    }))
}

fn new_row(row: &NewRow, context: &mut Context<'_>) -> Result<Row> {
    context.define(&row.steps)?;
    Ok(context.values(&row.columns).collect())
}

fn changed_twice(command: &str) -> SqlError {
    SqlError::new("21000", format!("{command} command cannot affect row a second time"))
}

/// Takes the action for the current input row, and returns the row that it stored or deleted.
fn change(
    spec: &bound::Modify,
    writer: &mut dyn TableWriter,
    context: &mut Context<'_>,
) -> Result<Option<Row>> {
    for (condition, action) in &spec.actions {
        if !context.all_hold(condition)? {
            continue;
        }
        let old = |context: &Context<'_>| context.values(&spec.old).collect::<Row>();
        let changed = match action {
            Action::Nothing => return Ok(None),
            Action::Insert(row, on_conflict) => {
                return insert(spec, new_row(row, context)?, on_conflict.as_ref(), writer, context);
            }
            Action::Update(row) => {
                writer.update(&old(context), new_row(row, context)?, context.env)?
            }
            Action::Delete => {
                let old = old(context);
                writer.delete(&old, context.env)?.then_some(old)
            }
        };
        return if changed.is_none() && spec.is_merge {
            Err(changed_twice("MERGE"))
        } else {
            Ok(changed)
        };
    }
    Ok(None)
}

fn insert(
    spec: &bound::Modify,
    row: Row,
    on_conflict: Option<&OnConflict>,
    writer: &mut dyn TableWriter,
    context: &mut Context<'_>,
) -> Result<Option<Row>> {
    let existing = on_conflict
        .map(|clause| writer.conflict(&row, &clause.indexes, context.env))
        .transpose()?
        .flatten();
    let Some((clause, existing)) = on_conflict.zip(existing) else {
        return writer.insert(row, context.env).map(Some);
    };
    let Some(update) = &clause.update else { return Ok(None) };
    if existing.is_own {
        let hint = "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.";
        return Err(changed_twice("ON CONFLICT DO UPDATE").hint(hint));
    }
    // The row is locked even if the condition leaves it as it is.
    let key = spec.table.schema().lock_key().iter().filter_map(|at| existing.row.get(*at));
    let lock = RowLock { strength: LockStrength::NoKeyUpdate, wait: LockWait::Wait };
    spec.table.lock_row(&key.cloned().collect::<Row>(), lock, context.env)?;
    context.load(&spec.old, &existing.row);
    if !context.all_hold(&clause.condition)? {
        return Ok(None);
    }
    writer.update(&existing.row, new_row(update, context)?, context.env)
}
