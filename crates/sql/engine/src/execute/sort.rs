//! Stable sorting, which can be interrupted.

use super::buffer::RowBuffer;
use super::{Context, Rows, open};
use crate::bound::{ColumnId, SortKey};
use crate::plan::operator::{Operator, Sort};
use kanjo_sql_types::{Datum, Environment, Result};
use std::cmp::Ordering;
use std::sync::Arc;

/// The number of rows that are sorted between two checks for interrupts.
const RUN_ROWS: usize = 512;

/// Compares two values of a sort key.
pub(super) fn compare_values(key: &SortKey, a: &Datum, b: &Datum) -> Ordering {
    let is_reversed = if a.is_null() || b.is_null() { key.nulls_first } else { key.is_descending };
    if is_reversed { b.cmp(a) } else { a.cmp(b) }
}

/// Returns the positions of rows that begin with the values of `keys`, in sorted order.
pub(super) fn order(
    rows: &RowBuffer,
    keys: &[SortKey],
    env: &dyn Environment,
) -> Result<Vec<usize>> {
    let compare = |a: &usize, b: &usize| {
        let values = keys.iter().zip(rows.row(*a).iter().zip(rows.row(*b)));
        values
            .map(|(key, (a, b))| compare_values(key, a, b))
            .find(|order| order.is_ne())
            .unwrap_or(Ordering::Equal)
    };
    let mut order: Vec<usize> = (0..rows.len()).collect();
    for run in order.chunks_mut(RUN_ROWS) {
        env.check_interrupt()?;
        run.sort_by(compare);
    }
    let (mut width, mut merged) = (RUN_ROWS, Vec::new());
    while width < order.len() {
        for pair in order.chunks(2 * width) {
            let (mut left, mut right) = pair.split_at(width.min(pair.len()));
            let is_sorted =
                left.last().zip(right.first()).is_none_or(|(a, b)| compare(a, b).is_le());
            while !is_sorted && let (Some(a), Some(b)) = (left.first(), right.first()) {
                env.check_interrupt()?;
                merged.extend(if compare(a, b).is_le() {
                    left.split_off_first()
                } else {
                    right.split_off_first()
                });
            }
            merged.extend(left.iter().chain(right));
        }
        std::mem::swap(&mut order, &mut merged);
        merged.clear();
        width *= 2;
    }
    Ok(order)
}

/// Reads and sorts an input. Each row holds the values of `keys` and then those of `saved`. With a
/// limit, only that many rows are kept.
pub(super) fn sorted(
    input: &Operator,
    (keys, saved): (&[SortKey], &[ColumnId]),
    limit: Option<usize>,
    context: &mut Context<'_>,
) -> Result<(RowBuffer, Vec<usize>)> {
    let (mut input, mut rows, mut key) =
        (open(input, context)?, RowBuffer::new(context.memory()), Vec::new());
    let limit = limit.unwrap_or(usize::MAX);
    while input(context)? {
        context.evaluate_into(keys.iter().map(|key| &key.expr), &mut key)?;
        rows.push(key.drain(..).chain(context.values(saved)))?;
        if rows.len() >= limit.saturating_mul(2).max(RUN_ROWS) {
            let all = std::mem::replace(&mut rows, RowBuffer::new(context.memory()));
            let first = order(&all, keys, context.env)?.into_iter().take(limit);
            first.into_iter().try_for_each(|at| rows.push(all.row(at).iter().cloned()))?;
        }
    }
    let order = order(&rows, keys, context.env)?;
    Ok((rows, order))
}

pub(super) fn sort(sort: Arc<Sort>, context: &mut Context<'_>) -> Result<Rows> {
    let limit = match sort.limit.map(|id| context.get(id)) {
        Some(Datum::Int(limit)) => usize::try_from(*limit).ok(),
        _ => None,
    };
    let (rows, order) = sorted(&sort.input, (&sort.keys, &sort.saved), limit, context)?;
    let mut order = order.into_iter();
    Ok(Box::new(move |context| {
        context.env.check_interrupt()?;
        let Some(at) = order.next() else { return Ok(false) };
        context.load(&sort.saved, rows.row(at).get(sort.keys.len()..).unwrap_or_default());
        Ok(true)
    }))
}
