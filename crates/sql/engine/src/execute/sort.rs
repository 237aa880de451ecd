//! Stable sorting, which can be interrupted. Rows that take too much memory are sorted by an
//! external merge sort: sorted runs go to a temporary file, and are merged in one pass.

use super::buffer::RowBuffer;
use super::spill::{RowFile, RowRef, RowStore};
use super::{Context, Rows, open};
use crate::bound::{ColumnId, SortKey};
use crate::plan::operator::{Operator, Sort};
use kanjo_sql_types::{Datum, Environment, Result, SqlError};
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

/// The number of rows that are sorted between two checks for interrupts.
const RUN_ROWS: usize = 512;

/// Compares two values of a sort key.
pub(super) fn compare_values(key: &SortKey, a: &Datum, b: &Datum) -> Ordering {
    let is_reversed = if a.is_null() || b.is_null() { key.nulls_first } else { key.is_descending };
    if is_reversed { b.cmp(a) } else { a.cmp(b) }
}

/// Compares two rows that begin with the values of `keys`.
fn compare_rows(keys: &[SortKey], a: &[Datum], b: &[Datum]) -> Ordering {
    let mut orders =
        keys.iter().zip(a.iter().zip(b)).map(|(key, (a, b))| compare_values(key, a, b));
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

/// Returns the positions of rows that begin with the values of `keys`, in sorted order.
pub(super) fn order(
    rows: &RowBuffer,
    keys: &[SortKey],
    env: &dyn Environment,
) -> Result<Vec<usize>> {
    let compare = |a: &usize, b: &usize| compare_rows(keys, rows.row(*a), rows.row(*b));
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

/// Merges the sorted `runs` of a file.
fn merge(
    file: &RowFile,
    runs: &[Range<usize>],
    keys: &[SortKey],
    context: &Context<'_>,
) -> Result<RowStore> {
    let mut merged = RowStore::new(context.env.spill_bytes(), context.memory());
    // The next row and the remaining positions of each run, with the least row last. Of equal rows,
    // the one at the lower position came first.
    let mut heads: Vec<(RowRef<'static>, Range<usize>)> = Vec::new();
    let advance = |heads: &mut Vec<(RowRef<'static>, Range<usize>)>,
                   mut run: Range<usize>,
                   previous: Option<RowRef<'static>>| {
        let Some(at) = run.next() else { return Ok(()) };
        let row = file.row_after(at, previous)?;
        let place = heads.partition_point(|(other, rest)| {
            compare_rows(keys, other, &row).then(rest.start.cmp(&run.start)).is_gt()
        });
        heads.insert(place, (row, run));
        Ok::<_, SqlError>(())
    };
    runs.iter().try_for_each(|run| advance(&mut heads, run.clone(), None))?;
    while let Some((row, run)) = heads.pop() {
        context.env.check_interrupt()?;
        merged.push(row.iter().cloned(), context.env)?;
        advance(&mut heads, run, Some(row))?;
    }
    Ok(merged)
}

/// Reads and sorts an input. Each row holds the values of `keys` and then those of `saved`. With a
/// limit, only that many rows are sure to be kept, and reading ends when the `presorted` first keys
/// show that no further row can be among them.
pub(super) fn sorted(
    input: &Operator,
    keys: &[SortKey],
    saved: &[ColumnId],
    limit: Option<usize>,
    presorted: usize,
    context: &mut Context<'_>,
) -> Result<RowStore> {
    let (mut input, mut rows, mut key) =
        (open(input, context)?, RowBuffer::new(context.memory()), Vec::new());
    let (limit, mut bytes_max) = (limit.unwrap_or(usize::MAX), context.env.spill_bytes());
    let (mut file, mut runs, mut count, mut last) = (None, Vec::new(), 0, Vec::new());
    let write_run = |file: &mut RowFile, rows: &RowBuffer, env: &dyn Environment| {
        file.append(order(rows, keys, env)?.into_iter().take(limit).map(|at| rows.row(at)), env)
    };
    while input(context)? {
        context.evaluate_into(keys.iter().map(|key| &key.expr), &mut key)?;
        count += 1;
        if count == limit {
            last = key.iter().take(presorted).cloned().collect();
        } else if !key.starts_with(&last) {
            break;
        }
        rows.push(key.drain(..).chain(context.values(saved)))?;
        if rows.len() >= limit.saturating_mul(2).max(RUN_ROWS) {
            let all = std::mem::replace(&mut rows, RowBuffer::new(context.memory()));
            let first = order(&all, keys, context.env)?.into_iter().take(limit);
            first.into_iter().try_for_each(|at| rows.push(all.row(at).iter().cloned()))?;
        }
        if rows.memory.used() > bytes_max {
            file = file.or_else(|| RowFile::new(bytes_max, context.memory(), context.env));
            let Some(file) = &mut file else {
                bytes_max = usize::MAX;
                continue;
            };
            runs.push(write_run(file, &rows, context.env)?);
            rows = RowBuffer::new(context.memory());
        }
    }
    let Some(mut file) = file else {
        let order = order(&rows, keys, context.env)?;
        return Ok(RowStore::ordered(rows, order));
    };
    runs.push(write_run(&mut file, &rows, context.env)?);
    drop(rows);
    merge(&file, &runs, keys, context)
}

pub(super) fn sort(sort: Arc<Sort>, context: &mut Context<'_>) -> Result<Rows> {
    let limit = match sort.limit.map(|id| context.get(id)) {
        Some(Datum::Int(limit)) => usize::try_from(*limit).ok(),
        _ => None,
    };
    let rows = sorted(&sort.input, &sort.keys, &sort.saved, limit, sort.presorted, context)?;
    let mut positions = 0..rows.len();
    Ok(Box::new(move |context| {
        context.env.check_interrupt()?;
        let Some(at) = positions.next() else { return Ok(false) };
        context.load(&sort.saved, rows.row(at)?.get(sort.keys.len()..).unwrap_or_default());
        Ok(true)
    }))
}
