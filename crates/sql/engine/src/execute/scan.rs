//! The sources of rows: tables, `VALUES` and functions.

use super::buffer::Memory;
use super::expression::types_of;
use super::subplan::Content;
use super::{Context, Rows};
use crate::bound::{Expr, FunctionScan};
use crate::catalog::{IndexScan, KeyRange, ScanRequest, TableSchema};
use crate::plan::operator::{Functions, IndexAccess, KeySource, Scan, Values};
use kanjo_sql_types::function::{Body, Call, RowSet};
use kanjo_sql_types::{Datum, Result};
use std::ops::Bound;
use std::sync::Arc;

/// Maximum number of combinations of values of several index columns. Beyond it, fewer columns are
/// used.
const COMBINATIONS_MAX: usize = 1 << 16;

pub(super) fn scan(scan: Arc<Scan>, context: &mut Context<'_>) -> Result<Rows> {
    let mut memory = context.memory();
    let index = match &scan.index {
        Some(access) => index_scan(access, scan.table.schema(), &mut memory, context)?,
        None => None,
    };
    let mut cursor = scan.table.scan(ScanRequest { columns: &scan.is_read, index }, context.env)?;
    Ok(Box::new(move |context| {
        let _ranges = &memory;
        context.env.check_interrupt()?;
        let Some(row) = cursor.next_row(context.env)? else { return Ok(false) };
        let read = scan.columns.iter().zip(row).zip(&scan.is_read).filter(|(_, is_read)| **is_read);
        read.for_each(|((id, value), _)| context.set(*id, value));
        Ok(true)
    }))
}

/// Computes the ranges of an index access, unless its index cannot serve them.
fn index_scan(
    access: &IndexAccess,
    schema: &TableSchema,
    memory: &mut Memory,
    context: &mut Context<'_>,
) -> Result<Option<IndexScan>> {
    let (ranges, is_complete) = ranges(access, context)?;
    memory
        .grow(ranges.len() * (size_of::<KeyRange>() + size_of::<Datum>() * access.prefix.len()))?;
    let mut conditions = Vec::new();
    for alternatives in &access.conditions {
        let scans = alternatives.iter().map(|it| index_scan(it, schema, memory, context));
        conditions.extend(scans.collect::<Result<Option<Vec<_>>>>()?);
    }
    let IndexAccess { index, is_ordered, is_reversed, .. } = *access;
    let is_served = is_complete || schema.indexes.get(index).is_some_and(|it| it.has_ranges);
    Ok(is_served.then_some(IndexScan { index, ranges, is_ordered, is_reversed, conditions }))
}

/// Returns the ranges of an index access in ascending order, and whether they use all its columns.
fn ranges(access: &IndexAccess, context: &mut Context<'_>) -> Result<(Vec<KeyRange>, bool)> {
    let mut ranges =
        vec![KeyRange { prefix: Vec::new(), lower: Bound::Unbounded, upper: Bound::Unbounded }];
    for sources in &access.prefix {
        let values = key_values(sources, context)?;
        if ranges.len() > 1
            && values.len() > 1
            && ranges.len().saturating_mul(values.len()) > COMBINATIONS_MAX
        {
            return Ok((ranges, false));
        }
        let extended = |range: &KeyRange, value: &Datum| KeyRange {
            prefix: range.prefix.iter().chain([value]).cloned().collect(),
            lower: Bound::Unbounded,
            upper: Bound::Unbounded,
        };
        ranges = ranges
            .iter()
            .flat_map(|range| values.iter().map(|value| extended(range, value)))
            .collect();
    }
    let mut bound = |bound: &Bound<Expr>| -> Result<_> {
        Ok(match bound {
            Bound::Included(value) => Bound::Included(context.evaluate(value)?),
            Bound::Excluded(value) => Bound::Excluded(context.evaluate(value)?),
            Bound::Unbounded => Bound::Unbounded,
        })
    };
    let bounds = [bound(&access.lower)?, bound(&access.upper)?];
    if bounds
        .iter()
        .any(|bound| matches!(bound, Bound::Included(Datum::Null) | Bound::Excluded(Datum::Null)))
    {
        ranges.clear();
    }
    ranges.iter_mut().for_each(|range| [range.lower, range.upper] = bounds.clone());
    Ok((ranges, true))
}

/// Returns the distinct values in ascending order. NULL is last, and equals no computed value.
fn key_values(sources: &[KeySource], context: &mut Context<'_>) -> Result<Vec<Datum>> {
    let mut values = Vec::new();
    for source in sources {
        match source {
            KeySource::Value(value) => values.push(context.evaluate(value)?),
            KeySource::Null => {}
            KeySource::Elements(array) => values
                .extend(context.array(array)?.iter().flat_map(|array| &array.elements).cloned()),
            KeySource::Members(index) => {
                if let Content::Set(set) = context.content(*index)? {
                    values.extend_from_slice(set.members.keys.values());
                }
            }
        }
        if values.len() > COMBINATIONS_MAX {
            context
                .memory()
                .grow(values.len() * (size_of::<KeyRange>() + 2 * size_of::<Datum>()))?;
        }
    }
    values.retain(|value| !value.is_null());
    values.sort_unstable();
    values.dedup();
    values.extend(sources.iter().any(|it| matches!(it, KeySource::Null)).then_some(Datum::Null));
    Ok(values)
}

pub(super) fn values(values: Arc<Values>) -> Rows {
    let mut next = 0;
    Box::new(move |context| {
        context.env.check_interrupt()?;
        let Some(row) = values.rows.get(next) else { return Ok(false) };
        next += 1;
        let row = context.evaluate_all(row)?;
        context.set_all(&values.columns, row);
        Ok(true)
    })
}

pub(super) fn functions(functions: Arc<Functions>, context: &mut Context<'_>) -> Result<Rows> {
    let sets = functions.calls.iter().map(|call| Ok(call_set(call, context)?.fuse()));
    let (mut sets, mut number) = (sets.collect::<Result<Vec<_>>>()?, 0);
    Ok(Box::new(move |context| {
        context.env.check_interrupt()?;
        let mut has_row = false;
        for (call, set) in functions.calls.iter().zip(&mut sets) {
            let row = set.next().transpose()?;
            has_row |= row.is_some();
            context.set_all(&call.columns, row.unwrap_or_default());
        }
        number += 1;
        functions.ordinality.into_iter().for_each(|id| context.set(id, Datum::Int(number)));
        Ok(has_row)
    }))
}

fn call_set(call: &FunctionScan, context: &mut Context<'_>) -> Result<RowSet> {
    let (args, types) = (context.evaluate_all(&call.args)?, types_of(&call.args));
    match call.function.body {
        Body::Set(_) if call.function.is_strict && args.iter().any(Datum::is_null) => {
            Ok(Box::new(std::iter::empty()))
        }
        Body::Set(body) => {
            body(&Call { env: context.env, args: &args, types: &types, result: call.result })
        }
        _ => Ok(Box::new(std::iter::once(Ok(vec![context.call(
            call.function,
            &args,
            &types,
            call.result,
        )?])))),
    }
}
