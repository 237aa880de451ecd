//! The rows of a window partition, and their frames (section 4.2.8 of the PostgreSQL manual).

use super::buffer::RowBuffer;
use super::sort::compare_values;
use super::{Context, malformed};
use crate::bound::{Expr, Frame, FrameBound, FrameExclusion, FrameUnit};
use crate::plan::operator::Window;
use kanjo_sql_types::{Datum, Numeric, Result, SqlError, code};
use std::ops::Range;

/// The sorted rows of one partition.
pub(super) struct Partition<'a> {
    window: &'a Window,
    rows: &'a RowBuffer,
    /// The position in `rows` of each row.
    order: &'a [usize],
    /// The first row of each group of peers.
    peer_starts: Vec<usize>,
}

/// Returns the value of a frame's offset, if it has one.
fn offset(frame: &Frame, is_end: bool, context: &mut Context<'_>) -> Result<Datum> {
    let (bound, end) = if is_end { (&frame.end, "ending") } else { (&frame.start, "starting") };
    let FrameBound::Offset { offset, .. } = bound else { return Ok(Datum::Null) };
    let value = context.evaluate(offset)?;
    match &value {
        Datum::Null => Err(SqlError::new("22004", format!("frame {end} offset must not be null"))),
        Datum::Int(..0) if frame.unit != FrameUnit::Range => {
            Err(SqlError::new("22013", format!("frame {end} offset must not be negative")))
        }
        _ => Ok(value),
    }
}

/// Evaluates the offsets of the start and the end of a frame.
pub(super) fn offsets(frame: &Frame, context: &mut Context<'_>) -> Result<[Datum; 2]> {
    Ok([offset(frame, false, context)?, offset(frame, true, context)?])
}

fn check_range_offset(offset: &Datum) -> Result<()> {
    let is_invalid = match offset {
        Datum::Int(value) => *value < 0,
        Datum::Float(value) => *value < 0.0 || value.is_nan(),
        Datum::Numeric(value) => *value < Numeric::ZERO || value.is_nan(),
        Datum::Interval(value) => value.span() < 0,
        _ => false,
    };
    match is_invalid {
        true => {
            Err(SqlError::new("22013", "invalid preceding or following size in window function"))
        }
        false => Ok(()),
    }
}

impl<'a> Partition<'a> {
    /// Takes the first partition of the sorted rows at the positions `order`.
    pub(super) fn first(window: &'a Window, rows: &'a RowBuffer, order: &'a [usize]) -> Self {
        let keys = |at: &usize, count| rows.row(*at).get(..count);
        let count = window.spec.partition.len();
        let order =
            order.chunk_by(|a, b| keys(a, count) == keys(b, count)).next().unwrap_or_default();
        let peers = order.chunk_by(|a, b| keys(a, window.keys.len()) == keys(b, window.keys.len()));
        let peer_starts = peers
            .scan(0, |next, peers| Some(std::mem::replace(next, *next + peers.len())))
            .collect();
        Self { window, rows, order, peer_starts }
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    /// Makes a row the current one.
    pub(super) fn load(&self, row: usize, context: &mut Context<'_>) {
        let values =
            self.order.get(row).and_then(|at| self.rows.row(*at).get(self.window.keys.len()..));
        context.load(&self.window.saved, values.unwrap_or_default());
    }

    /// Evaluates an expression on a row.
    pub(super) fn evaluate(
        &self,
        expr: &Expr,
        row: usize,
        context: &mut Context<'_>,
    ) -> Result<Datum> {
        self.load(row, context);
        context.evaluate(expr)
    }

    /// Returns the number of a row's group of peers.
    pub(super) fn group(&self, row: usize) -> usize {
        self.peer_starts.partition_point(|start| *start <= row).saturating_sub(1)
    }

    fn group_start(&self, group: usize) -> usize {
        self.peer_starts.get(group).copied().unwrap_or(self.len())
    }

    pub(super) fn peers(&self, row: usize) -> Range<usize> {
        let group = self.group(row);
        self.group_start(group)..self.group_start(group + 1)
    }

    /// Returns the rows of a row's frame: those before the excluded ones, the row itself if only
    /// its ties are excluded, and those after.
    pub(super) fn frame(
        &self,
        frame: &Frame,
        offsets: &[Datum; 2],
        row: usize,
        context: &mut Context<'_>,
    ) -> Result<[Range<usize>; 3]> {
        let [start_offset, end_offset] = offsets;
        let start = self.edge(frame, (false, start_offset), row, context)?;
        let end = self.edge(frame, (true, end_offset), row, context)?.max(start);
        let (excluded, kept) = match frame.exclusion {
            FrameExclusion::NoOthers => (end..end, 0..0),
            FrameExclusion::CurrentRow => (row..row + 1, 0..0),
            FrameExclusion::Group => (self.peers(row), 0..0),
            FrameExclusion::Ties => (self.peers(row), row..row + 1),
        };
        Ok([0..excluded.start, kept, excluded.end..end]
            .map(|part| part.start.clamp(start, end)..part.end.clamp(start, end)))
    }

    /// Returns the first row of a frame, or the one after its last.
    fn edge(
        &self,
        frame: &Frame,
        (is_end, offset): (bool, &Datum),
        row: usize,
        context: &mut Context<'_>,
    ) -> Result<usize> {
        let (is_preceding, limit) = match if is_end { &frame.end } else { &frame.start } {
            FrameBound::Unbounded => return Ok(if is_end { self.len() } else { 0 }),
            FrameBound::CurrentRow => (false, None),
            FrameBound::Offset { is_preceding, limit, .. } => (*is_preceding, limit.as_ref()),
        };
        if let Some(limit) = limit {
            return self.range_edge(limit, (is_end, is_preceding, offset), row, context);
        }
        let distance = match offset {
            Datum::Int(distance) => usize::try_from(*distance).unwrap_or(usize::MAX),
            _ => 0,
        };
        let moved = |from: usize| {
            let from = from + usize::from(is_end);
            if is_preceding { from.saturating_sub(distance) } else { from.saturating_add(distance) }
        };
        Ok(match frame.unit {
            FrameUnit::Rows => moved(row).min(self.len()),
            FrameUnit::Range | FrameUnit::Groups => self.group_start(moved(self.group(row))),
        })
    }

    /// Finds an edge of a `RANGE` frame with an offset, where the sort key reaches `limit`.
    fn range_edge(
        &self,
        limit: &Expr,
        (is_end, is_preceding, offset): (bool, bool, &Datum),
        row: usize,
        context: &mut Context<'_>,
    ) -> Result<usize> {
        let key = self.window.keys.last().ok_or_else(|| malformed("a RANGE frame has no order"))?;
        let value_at =
            |at: &usize| self.rows.row(*at).get(self.window.keys.len() - 1).unwrap_or(&Datum::Null);
        let own = self.order.get(row).map_or(&Datum::Null, value_at);
        let limit = match own.is_null() {
            true => Ok(Datum::Null),
            false => check_range_offset(offset).and_then(|()| self.evaluate(limit, row, context)),
        };
        Ok(match limit {
            Ok(limit) => self.order.partition_point(|at| {
                let order = compare_values(key, value_at(at), &limit);
                order.is_lt() || is_end && order.is_eq()
            }),
            // The limit lies beyond all values of the type, but not beyond the NULLs.
            Err(error) if error.code == code::OUT_OF_RANGE => {
                self.order.partition_point(|at| match value_at(at).is_null() {
                    true => key.nulls_first,
                    false => !is_preceding,
                })
            }
            Err(error) => return Err(error),
        })
    }
}
