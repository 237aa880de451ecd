//! Common table expressions, which are computed only as far as they are read.

use super::buffer::{KeyTable, RowBuffer};
use super::stream::replay;
use super::{Context, Rows, malformed, open};
use crate::bound::{ColumnId, CteId};
use crate::plan::operator::{Query, Recursive, With};
use kanjo_sql_types::{Datum, Result};
use std::sync::Arc;

/// The rows of a common table expression so far.
pub(super) struct Materialized {
    rows: RowBuffer,
    /// The query and, once it has started, its rows. `None` after the last row.
    source: Option<(Query, Option<Rows>)>,
}

impl Context<'_> {
    /// Invalidates the caches that depend on a generation column.
    fn advance_generation(&mut self, column: ColumnId) {
        self.state.generation += 1;
        self.set(column, Datum::Int(self.state.generation));
    }

    fn cte(&mut self, id: CteId) -> Result<&mut Materialized> {
        self.state
            .ctes
            .get_mut(&id)
            .ok_or_else(|| malformed("a common table expression is read outside its WITH"))
    }
}

pub(super) fn with(with: &With, context: &mut Context<'_>) -> Result<Rows> {
    for (id, generation, query) in &with.ctes {
        context.advance_generation(*generation);
        let rows = RowBuffer::new(context.memory());
        context.state.ctes.insert(*id, Materialized { rows, source: Some((query.clone(), None)) });
    }
    open(&with.body, context)
}

/// Computes another row of a common table expression, and returns whether there was one.
pub(super) fn fetch(id: CteId, context: &mut Context<'_>) -> Result<bool> {
    let Some((query, rows)) = context.cte(id)?.source.take() else { return Ok(false) };
    let mut rows = rows.map_or_else(|| open(&query.root, context), Ok)?;
    if !rows(context)? {
        return Ok(false);
    }
    let row: Vec<Datum> = context.values(&query.columns).collect();
    let cte = context.cte(id)?;
    cte.source = Some((query, Some(rows)));
    cte.rows.push(row).map(|()| true)
}

pub(super) fn scan(id: CteId, columns: Arc<[ColumnId]>) -> Rows {
    let mut next = 0;
    Box::new(move |context| {
        context.env.check_interrupt()?;
        if next == context.cte(id)?.rows.len() && !fetch(id, context)? {
            return Ok(false);
        }
        let row = context.cte(id)?.rows.row(next).to_vec();
        context.set_all(&columns, row);
        next += 1;
        Ok(true)
    })
}

pub(super) fn recursive(union: Arc<Recursive>, context: &mut Context<'_>) -> Result<Rows> {
    let (mut rows, mut is_initial) = (open(&union.initial.root, context)?, true);
    let (mut produced, mut seen) =
        (RowBuffer::new(context.memory()), KeyTable::new(context.memory()));
    Ok(Box::new(move |context| {
        loop {
            if !rows(context)? {
                if produced.len() == 0 {
                    return Ok(false);
                }
                let previous = std::mem::replace(&mut produced, RowBuffer::new(context.memory()));
                context.state.work_tables.insert(union.cte, Arc::new(previous));
                context.advance_generation(union.generation);
                (rows, is_initial) = (open(&union.step.root, context)?, false);
                continue;
            }
            let query = if is_initial { &union.initial } else { &union.step };
            let row: Vec<Datum> = context.values(&query.columns).collect();
            if union.is_all || seen.insert(&row)?.1 {
                context.load(&union.columns, &row);
                return produced.push(row).map(|()| true);
            }
        }
    }))
}

pub(super) fn work_table(
    id: CteId,
    columns: Arc<[ColumnId]>,
    context: &Context<'_>,
) -> Result<Rows> {
    let rows = context
        .state
        .work_tables
        .get(&id)
        .ok_or_else(|| malformed("a work table is read outside its recursion"))?;
    Ok(replay(Arc::clone(rows), columns))
}
