//! `UNION`, `INTERSECT` and `EXCEPT`.

use super::buffer::KeyTable;
use super::stream::{no_rows, retain};
use super::{Context, Rows, open};
use crate::bound::SetOperator;
use crate::plan::operator::SetOperation;
use kanjo_sql_types::{Datum, Result};
use std::ops::Range;
use std::sync::Arc;

/// Yields the rows of some inputs in turn.
fn append(set: Arc<SetOperation>, mut inputs: Range<usize>) -> Rows {
    let (mut current, mut rows) = (0, no_rows());
    Box::new(move |context| {
        while !rows(context)? {
            let Some((at, input)) = inputs.next().and_then(|at| Some((at, set.inputs.get(at)?)))
            else {
                return Ok(false);
            };
            (current, rows) = (at, open(&input.root, context)?);
        }
        set.inputs
            .get(current)
            .into_iter()
            .for_each(|input| context.copy(&input.columns, &set.columns));
        Ok(true)
    })
}

pub(super) fn set_operation(set: Arc<SetOperation>, context: &mut Context<'_>) -> Result<Rows> {
    let streamed = if set.operator == SetOperator::Union { set.inputs.len() } else { 1 };
    let left = append(Arc::clone(&set), 0..streamed);
    if set.operator == SetOperator::Union && set.is_all {
        return Ok(left);
    }
    // For each distinct row, the number of its occurrences on the right that are not used up.
    let (mut rows, mut counts) = (KeyTable::new(context.memory()), Vec::<u64>::new());
    let mut right = append(Arc::clone(&set), streamed..set.inputs.len());
    let mut row: Vec<Datum> = Vec::new();
    while right(context)? {
        row.splice(.., context.values(&set.columns));
        match counts.get_mut(rows.insert(&row)?.0) {
            Some(count) => *count += 1,
            None => counts.push(1),
        }
    }
    Ok(retain(left, move |context| {
        row.splice(.., context.values(&set.columns));
        if set.operator != SetOperator::Intersect && !set.is_all {
            return Ok(rows.insert(&row)?.1);
        }
        let count = rows.find(&row).and_then(|at| counts.get_mut(at)).filter(|count| **count > 0);
        let is_on_right =
            count.map(|count| *count = if set.is_all { *count - 1 } else { 0 }).is_some();
        Ok(is_on_right == (set.operator == SetOperator::Intersect))
    }))
}
