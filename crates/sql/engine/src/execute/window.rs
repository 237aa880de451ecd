//! Window functions (section 9.22 of the PostgreSQL manual).
//!
//! The input is sorted once, and the results are computed one partition at a time. An aggregate
//! keeps its state while the frame only grows, so running and whole-partition frames take linear
//! time. A sliding frame is aggregated again for each row. The rows and the results may be in
//! temporary files.

use super::aggregate::{Accumulated, Aggregator};
use super::buffer::Memory;
use super::expression::types_of;
use super::frame::{Edge, Partition, offsets};
use super::sort::sorted;
use super::spill::RowStore;
use super::{Context, Rows, malformed};
use crate::bound::{Expr, FrameBound, WindowCall};
use crate::plan::operator::Window;
use kanjo_sql_types::function::{Body, WindowFunction};
use kanjo_sql_types::{Datum, Result, SqlError, Type};
use std::ops::Range;
use std::sync::Arc;

pub(super) fn window(window: Arc<Window>, context: &mut Context<'_>) -> Result<Rows> {
    let offsets = window
        .spec
        .calls
        .iter()
        .map(|call| offsets(&call.frame, context))
        .collect::<Result<Vec<_>>>()?;
    let rows = sorted(&window.input, &window.keys, &window.saved, None, 0, context)?;
    let result_bytes_max = context.env.spill_bytes() / (2 * window.spec.calls.len().max(1));
    // The results of each call for the rows `current`.
    let (mut results, mut current, mut next) = (Vec::<RowStore>::new(), 0..0, 0);
    Ok(Box::new(move |context| {
        context.env.check_interrupt()?;
        if next == rows.len() {
            return Ok(false);
        }
        if next == current.end {
            let partition = Partition::at(&window, &rows, next, context)?;
            current = next..next + partition.len();
            results.clear();
            for (call, offsets) in window.spec.calls.iter().zip(&offsets) {
                let edges = partition.edges(&call.frame, offsets, context.env)?;
                let mut values = RowStore::new(result_bytes_max, context.memory());
                Computation { call, edges, partition: &partition }.run(&mut values, context)?;
                results.push(values);
            }
        }
        context.load(&window.saved, rows.row(next)?.get(window.keys.len()..).unwrap_or_default());
        for (call, results) in window.spec.calls.iter().zip(&results) {
            let at =
                if runs_backwards(call) { current.end - 1 - next } else { next - current.start };
            context.load(&[call.id], &results.row(at)?);
        }
        next += 1;
        Ok(true)
    }))
}

/// Returns whether a call's frame grows from the last row to the first, and its result does not
/// depend on the order in which rows are added.
fn runs_backwards(WindowCall { call, frame, .. }: &WindowCall) -> bool {
    let is_exact = !matches!(call.result, Type::FLOAT4 | Type::FLOAT8);
    let shrinks =
        matches!(frame.end, FrameBound::Unbounded) && !matches!(frame.start, FrameBound::Unbounded);
    shrinks && is_exact && matches!(call.function.name, "count" | "sum" | "avg")
}

/// One call on one partition.
struct Computation<'a> {
    call: &'a WindowCall,
    edges: [Edge; 2],
    partition: &'a Partition<'a>,
}

impl Computation<'_> {
    fn run(&self, results: &mut RowStore, context: &mut Context<'_>) -> Result<()> {
        let Body::Window(function) = self.call.call.function.body else {
            return self.aggregates(results, context);
        };
        for row in 0..self.partition.len() {
            context.env.check_interrupt()?;
            results.push([self.value(function, row, context)?], context.env)?;
        }
        Ok(())
    }

    fn frame(&self, row: usize) -> [Range<usize>; 3] {
        self.partition.frame(&self.call.frame, &self.edges, row)
    }

    fn arg(&self, at: usize) -> Result<&Expr> {
        self.call.call.args.get(at).ok_or_else(|| malformed("a window function lacks an argument"))
    }

    /// Evaluates an integer argument on a row.
    fn integer(&self, at: usize, row: usize, context: &mut Context<'_>) -> Result<Option<i64>> {
        self.partition.load(row, context)?;
        context.integer(self.arg(at)?)
    }

    #[allow(clippy::float_arithmetic, reason = "percent_rank and cume_dist are floats")]
    fn value(
        &self,
        function: WindowFunction,
        row: usize,
        context: &mut Context<'_>,
    ) -> Result<Datum> {
        let (partition, count) = (self.partition, self.partition.len());
        let ordinal = |position: usize| Datum::Int(position as i64 + 1);
        let source = match function {
            WindowFunction::RowNumber => return Ok(ordinal(row)),
            WindowFunction::Rank => return Ok(ordinal(partition.peers(row).start)),
            WindowFunction::DenseRank => return Ok(ordinal(partition.group(row))),
            WindowFunction::PercentRank => {
                return Ok(Datum::Float(
                    partition.peers(row).start as f64 / (count - 1).max(1) as f64,
                ));
            }
            WindowFunction::CumeDist => {
                return Ok(Datum::Float(partition.peers(row).end as f64 / count as f64));
            }
            WindowFunction::Ntile => {
                let Some(buckets) = self.integer(0, 0, context)? else {
                    // PostgreSQL would start counting at the first row whose argument is not NULL.
                    let refusal =
                        "ntile with an argument that is NULL only in some rows is not supported";
                    return match self.integer(0, row, context)? {
                        None => Ok(Datum::Null),
                        Some(_) => Err(SqlError::not_supported(refusal)),
                    };
                };
                let buckets = positive(buckets, "22014", "ntile")?;
                // The first `larger` buckets have one row more than the others.
                let (size, larger) = (count / buckets, count % buckets);
                return Ok(ordinal(if row < larger * (size + 1) {
                    row / (size + 1)
                } else {
                    (row - larger) / size
                }));
            }
            WindowFunction::Lag | WindowFunction::Lead => {
                let distance = if self.call.call.args.len() > 1 {
                    self.integer(1, row, context)?
                } else {
                    Some(1)
                };
                let Some(distance) = distance else { return Ok(Datum::Null) };
                let distance = if function == WindowFunction::Lag { -distance } else { distance };
                let source =
                    usize::try_from(row as i64 + distance).ok().filter(|source| *source < count);
                if let (None, Some(default)) = (source, self.call.call.args.get(2)) {
                    return partition.evaluate(default, row, context);
                }
                source
            }
            WindowFunction::FirstValue => self.frame(row).into_iter().flatten().next(),
            WindowFunction::LastValue => self.frame(row).into_iter().flatten().next_back(),
            WindowFunction::NthValue => {
                let Some(number) = self.integer(1, row, context)? else { return Ok(Datum::Null) };
                let number = positive(number, "22016", "nth_value")?;
                self.frame(row).into_iter().flatten().nth(number - 1)
            }
        };
        source.map_or(Ok(Datum::Null), |source| partition.evaluate(self.arg(0)?, source, context))
    }

    fn aggregates(&self, results: &mut RowStore, context: &mut Context<'_>) -> Result<()> {
        let (call, count) = (&self.call.call, self.partition.len());
        let aggregator = Aggregator { call, types: &types_of(&call.args) };
        let (mut args, mut value) = (Vec::new(), Datum::Null);
        let mut known: Option<(Accumulated, Memory, [Range<usize>; 3])> = None;
        let is_backwards = runs_backwards(self.call);
        for row in (0..count).map(|row| if is_backwards { count - 1 - row } else { row }) {
            context.env.check_interrupt()?;
            let frame = self.frame(row);
            let reusable = known.take().and_then(|(state, memory, old)| {
                Some((state, memory, added(&old, &frame, is_backwards)?))
            });
            let is_new = reusable.is_none();
            let (mut state, mut memory, added) = match reusable {
                Some(reusable) => reusable,
                None => {
                    let mut memory = context.memory();
                    (aggregator.start(&mut memory)?, memory, frame.clone())
                }
            };
            let has_changed = is_new || added.iter().any(|part| !part.is_empty());
            for source in added.into_iter().flatten() {
                context.env.check_interrupt()?;
                self.partition.load(source, context)?;
                if context.all_hold(&call.filter)? {
                    context.evaluate_into(&call.args, &mut args)?;
                    aggregator.add(&mut state, &args, &mut memory, context.env)?;
                }
            }
            if has_changed {
                value = aggregator.finish(&state, context)?;
            }
            results.push([value.clone()], context.env)?;
            known = Some((state, memory, frame));
        }
        Ok(())
    }
}

/// Returns the rows by which a frame extends an older one at its end, or at its start if
/// `is_backwards`. Returns `None` if it is no such extension.
fn added(
    old: &[Range<usize>; 3],
    new: &[Range<usize>; 3],
    is_backwards: bool,
) -> Option<[Range<usize>; 3]> {
    let whole = |[first, own, last]: &[Range<usize>; 3]| {
        (own.is_empty() && last.is_empty()).then(|| first.clone())
    };
    let (old, new) = (whole(old)?, whole(new)?);
    let added = match is_backwards {
        true => (new.end == old.end && new.start <= old.start).then_some(new.start..old.start)?,
        false => (new.start == old.start && new.end >= old.end).then_some(old.end..new.end)?,
    };
    Some([added, 0..0, 0..0])
}

fn positive(number: i64, code: &'static str, function: &str) -> Result<usize> {
    let number = usize::try_from(number).ok().filter(|number| *number > 0);
    number.ok_or_else(|| {
        SqlError::new(code, format!("argument of {function} must be greater than zero"))
    })
}
