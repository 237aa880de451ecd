//! The operators that pass rows on one by one.

use super::buffer::{KeyTable, RowBuffer};
use super::{Context, Rows, open};
use crate::bound::{ColumnId, Expr, LockedTable};
use crate::plan::operator::{Distinct, Filter, Limit, Lock, Project};
use kanjo_sql_types::{Datum, Result, SqlError};
use std::sync::Arc;

pub(super) fn no_rows() -> Rows {
    Box::new(|_| Ok(false))
}

/// Yields the rows for which `keep` returns true.
pub(super) fn retain(
    mut input: Rows,
    mut keep: impl FnMut(&mut Context<'_>) -> Result<bool> + Send + 'static,
) -> Rows {
    Box::new(move |context| {
        while input(context)? {
            if keep(context)? {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

/// Yields held rows.
pub(super) fn replay(rows: Arc<RowBuffer>, columns: Arc<[ColumnId]>) -> Rows {
    let mut positions = 0..rows.len();
    Box::new(move |context| {
        context.env.check_interrupt()?;
        Ok(positions.next().map(|at| context.load(&columns, rows.row(at))).is_some())
    })
}

pub(super) fn filter(filter: Arc<Filter>, context: &mut Context<'_>) -> Result<Rows> {
    Ok(retain(open(&filter.input, context)?, move |context| context.all_hold(&filter.conditions)))
}

pub(super) fn gate(gate: &Filter, context: &mut Context<'_>) -> Result<Rows> {
    if context.all_hold(&gate.conditions)? { open(&gate.input, context) } else { Ok(no_rows()) }
}

impl Context<'_> {
    /// Computes columns in order.
    pub(super) fn define(&mut self, columns: &[(ColumnId, Expr)]) -> Result<()> {
        for (id, expr) in columns {
            let value = self.evaluate(expr)?;
            self.set(*id, value);
        }
        Ok(())
    }
}

pub(super) fn project(project: Arc<Project>, context: &mut Context<'_>) -> Result<Rows> {
    Ok(retain(open(&project.input, context)?, move |context| {
        context.define(&project.columns).map(|()| true)
    }))
}

pub(super) fn distinct(distinct: Arc<Distinct>, context: &mut Context<'_>) -> Result<Rows> {
    let (mut seen, mut key) = (KeyTable::new(context.memory()), Vec::new());
    Ok(retain(open(&distinct.input, context)?, move |context| {
        context.evaluate_into(&distinct.keys, &mut key)?;
        Ok(seen.insert(&key)?.1)
    }))
}

pub(super) fn lock(spec: Arc<Lock>, context: &mut Context<'_>) -> Result<Rows> {
    Ok(retain(open(&spec.input, context)?, move |context| {
        for LockedTable { table, key, lock } in &spec.tables {
            let key: Vec<Datum> = context.values(key).collect();
            if !table.lock_row(&key, *lock, context.env)? {
                return Ok(false);
            }
        }
        Ok(true)
    }))
}

pub(super) fn limit(limit: Arc<Limit>, context: &mut Context<'_>) -> Result<Rows> {
    let mut number = |expr: &Option<Expr>, code, clause| match expr
        .as_ref()
        .map(|expr| context.integer(expr))
        .transpose()?
        .flatten()
    {
        Some(..0) => Err(SqlError::new(code, format!("{clause} must not be negative"))),
        number => Ok(number),
    };
    let mut skipped = number(&limit.offset, "2201X", "OFFSET")?.unwrap_or(0);
    let count = number(&limit.count, "2201W", "LIMIT")?;
    if count == Some(0) {
        return Ok(no_rows());
    }
    let total =
        count.filter(|_| limit.ties.is_empty()).and_then(|count| count.checked_add(skipped));
    context.set(limit.total, total.into());
    let (mut input, mut left) = (open(&limit.input, context)?, count.unwrap_or(i64::MAX));
    let mut last: Vec<Datum> = Vec::new();
    Ok(Box::new(move |context| {
        if left == 0 {
            return Ok(!limit.ties.is_empty()
                && input(context)?
                && context.evaluate_all(&limit.ties)? == last);
        }
        for _ in 0..=std::mem::take(&mut skipped) {
            if !input(context)? {
                return Ok(false);
            }
        }
        left -= 1;
        if left == 0 {
            last = context.evaluate_all(&limit.ties)?;
        }
        Ok(true)
    }))
}
