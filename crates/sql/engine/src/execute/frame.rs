//! The rows of a window partition, and their frames (section 4.2.8 of the PostgreSQL manual).

use super::buffer::Memory;
use super::sort::compare_values;
use super::spill::{RowRef, RowStore};
use super::{Context, malformed};
use crate::bound::{Expr, Frame, FrameBound, FrameExclusion, FrameUnit};
use crate::plan::operator::Window;
use kanjo_sql_types::in_range::RangeOffset;
use kanjo_sql_types::{Datum, Environment, Result, SqlError};
use std::ops::Range;

/// The sorted rows of one partition.
pub(super) struct Partition<'a> {
    window: &'a Window,
    rows: &'a RowStore,
    /// Its positions in `rows`.
    positions: Range<usize>,
    /// The first row of each group of peers.
    peer_starts: Vec<usize>,
    memory: Memory,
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

/// An end of a call's frame in one partition.
pub(super) enum Edge {
    /// The start or end of the partition.
    Unbounded,
    /// A number of rows or groups of peers, and whether they precede the current row.
    Steps(usize, bool),
    /// The position for each row, in a `RANGE` frame with an offset.
    Positions(Vec<usize>, #[allow(dead_code, reason = "it releases memory when dropped")] Memory),
}

impl<'a> Partition<'a> {
    /// Takes the partition of the sorted rows that begins at position `start`.
    pub(super) fn at(
        window: &'a Window,
        rows: &'a RowStore,
        start: usize,
        context: &Context<'_>,
    ) -> Result<Self> {
        let (mut peer_starts, mut memory) = (vec![0], context.memory());
        let (mut previous, mut end) = (rows.row(start)?, start + 1);
        while end < rows.len() {
            context.env.check_interrupt()?;
            let row = rows.row(end)?;
            let mut keys = previous.iter().zip(row.iter()).take(window.keys.len());
            match keys.position(|(a, b)| a != b) {
                Some(key) if key < window.spec.partition.len() => break,
                Some(_) => {
                    memory.grow(size_of::<usize>())?;
                    peer_starts.push(end - start);
                }
                None => {}
            }
            (previous, end) = (row, end + 1);
        }
        Ok(Self { window, rows, positions: start..end, peer_starts, memory })
    }

    pub(super) fn len(&self) -> usize {
        self.positions.len()
    }

    fn row(&self, row: usize) -> Result<RowRef<'a>> {
        self.rows.row(self.positions.start + row)
    }

    /// Makes a row the current one.
    pub(super) fn load(&self, row: usize, context: &mut Context<'_>) -> Result<()> {
        let row = self.row(row)?;
        context.load(&self.window.saved, row.get(self.window.keys.len()..).unwrap_or_default());
        Ok(())
    }

    /// Evaluates an expression on a row.
    pub(super) fn evaluate(
        &self,
        expr: &Expr,
        row: usize,
        context: &mut Context<'_>,
    ) -> Result<Datum> {
        self.load(row, context)?;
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
    pub(super) fn frame(&self, frame: &Frame, edges: &[Edge; 2], row: usize) -> [Range<usize>; 3] {
        let [start, end] = edges;
        let start = self.position(start, frame.unit, false, row);
        let end = self.position(end, frame.unit, true, row).max(start);
        let (excluded, kept) = match frame.exclusion {
            FrameExclusion::NoOthers => (end..end, 0..0),
            FrameExclusion::CurrentRow => (row..row + 1, 0..0),
            FrameExclusion::Group => (self.peers(row), 0..0),
            FrameExclusion::Ties => (self.peers(row), row..row + 1),
        };
        [0..excluded.start, kept, excluded.end..end]
            .map(|part| part.start.clamp(start, end)..part.end.clamp(start, end))
    }

    /// Returns the first row of a frame, or the one after its last.
    fn position(&self, edge: &Edge, unit: FrameUnit, is_end: bool, row: usize) -> usize {
        let (distance, is_preceding) = match edge {
            Edge::Unbounded => return if is_end { self.len() } else { 0 },
            Edge::Positions(positions, _) => {
                return positions.get(row).copied().unwrap_or(self.len());
            }
            Edge::Steps(distance, is_preceding) => (*distance, *is_preceding),
        };
        let moved = |from: usize| {
            let from = from + usize::from(is_end);
            if is_preceding { from.saturating_sub(distance) } else { from.saturating_add(distance) }
        };
        match unit {
            FrameUnit::Rows => moved(row).min(self.len()),
            FrameUnit::Range | FrameUnit::Groups => self.group_start(moved(self.group(row))),
        }
    }

    /// Prepares the start and the end of a frame, given the values of its offsets.
    pub(super) fn edges(
        &self,
        frame: &Frame,
        [start, end]: &[Datum; 2],
        env: &dyn Environment,
    ) -> Result<[Edge; 2]> {
        let edge = |bound: &FrameBound, is_end, offset: &Datum| match (bound, offset) {
            (FrameBound::Unbounded, _) => Ok(Edge::Unbounded),
            (FrameBound::CurrentRow, _) => Ok(Edge::Steps(0, false)),
            (FrameBound::Offset { is_preceding, .. }, _) if frame.unit == FrameUnit::Range => {
                let mut memory = self.memory.sibling();
                memory.grow(self.len() * size_of::<usize>())?;
                let positions = self.range_positions(is_end, *is_preceding, offset, env)?;
                Ok(Edge::Positions(positions, memory))
            }
            (FrameBound::Offset { is_preceding, .. }, Datum::Int(distance)) => {
                Ok(Edge::Steps(usize::try_from(*distance).unwrap_or(usize::MAX), *is_preceding))
            }
            (FrameBound::Offset { .. }, _) => Err(malformed("an offset is not a number")),
        };
        Ok([edge(&frame.start, false, start)?, edge(&frame.end, true, end)?])
    }

    /// Finds an edge of a `RANGE` frame for each row. As in PostgreSQL, it never moves back, even
    /// though adding a month or a day to a later timestamp can give an earlier one.
    fn range_positions(
        &self,
        is_end: bool,
        is_preceding: bool,
        offset: &Datum,
        env: &dyn Environment,
    ) -> Result<Vec<usize>> {
        let key = self.window.keys.last().ok_or_else(|| malformed("a RANGE frame has no order"))?;
        let value_at = |row| -> Result<Datum> {
            Ok(self.row(row)?.get(self.window.keys.len() - 1).cloned().unwrap_or_default())
        };
        let is_subtracted = is_preceding != key.is_descending;
        let offset = RangeOffset { ty: key.expr.ty, offset, is_subtracted };
        let (mut positions, mut position) = (Vec::with_capacity(self.len()), 0);
        for row in 0..self.len() {
            let own = &value_at(row)?;
            while position < self.len() {
                let value = &value_at(position)?;
                env.check_interrupt()?;
                let order = match value.is_null() || own.is_null() {
                    true => compare_values(key, value, own),
                    false if key.is_descending => offset.compare(value, own, env)?.reverse(),
                    false => offset.compare(value, own, env)?,
                };
                if order.is_gt() || order.is_eq() && !is_end {
                    break;
                }
                position += 1;
            }
            positions.push(position);
        }
        Ok(positions)
    }
}
