//! The rows of a statement's result, read forwards as they are computed or, after `SCROLL`, in any
//! order.

use super::Session;
use super::memory::Reservation;
use crate::error::{Result, SqlError};
use crate::query::command::{Direction, Scroll};
use kanjo_sql_engine::bound::OutputColumn;
use kanjo_sql_engine::catalog::Row;
use kanjo_sql_engine::execute::Execution;
use kanjo_sql_types::{Datum, Timestamp};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::{Arc, Weak};

/// The columns of a result.
pub(crate) type Columns = Rc<[OutputColumn]>;

/// A cursor that a portal and a `FETCH` from it share.
pub(crate) type SharedCursor = Rc<RefCell<Cursor>>;

/// What `DECLARE` said about a cursor.
pub(crate) struct Declaration {
    pub name: String,
    pub query: String,
    /// Whether the cursor outlasts its transaction.
    pub is_held: bool,
    pub scrolls: bool,
    pub time: Timestamp,
}

impl Session {
    /// Lists a cursor for as long as the result is kept.
    pub(super) fn list_cursor(&self, declaration: Declaration) -> Arc<Declaration> {
        let (declaration, mut listed) = (Arc::new(declaration), self.cursors.lock());
        listed.retain(|cursor| cursor.strong_count() > 0);
        listed.push(Arc::downgrade(&declaration));
        declaration
    }

    /// Returns the open cursors, for `pg_cursors`.
    pub(crate) fn declared_cursors(&self) -> Vec<Arc<Declaration>> {
        self.cursors.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

/// Where rows come from.
pub(crate) enum Source {
    Execution(Box<Execution>),
    /// Some rows of a cursor over an execution.
    Fetch(SharedCursor, Steps),
    Rows(std::vec::IntoIter<Row>),
    /// Computing a row has failed. Reading on after `ROLLBACK TO` would skip it.
    Failed,
}

/// A number of rows in one direction.
#[derive(Clone, Copy)]
pub(crate) struct Steps {
    count: u64,
    is_backward: bool,
}

/// A position in a result.
pub(crate) struct Cursor {
    pub columns: Columns,
    /// The command tag, without a row count.
    pub command: &'static str,
    pub scroll: Scroll,
    session: Arc<Session>,
    /// The rows that have not been computed yet.
    source: Option<Source>,
    /// The rows that were computed: all if the cursor scrolls, and otherwise those not yet read.
    stored: VecDeque<Row>,
    memory: Reservation,
    /// The number of the current row. It is 0 before the first row.
    position: usize,
    is_past_end: bool,
}

fn row_bytes(row: &Row) -> usize {
    let values = row.iter().map(|value| size_of::<Datum>() + value.heap_bytes());
    2 * size_of::<Row>() + values.sum::<usize>()
}

impl Cursor {
    pub(crate) fn new(
        session: &Arc<Session>,
        command: &'static str,
        columns: Columns,
        source: Source,
    ) -> Self {
        Self {
            columns,
            command,
            scroll: Scroll::Unspecified,
            session: Arc::clone(session),
            source: Some(source),
            stored: VecDeque::new(),
            memory: session.memory.reservation(),
            position: 0,
            is_past_end: false,
        }
    }

    /// Returns the command tag for a number of rows.
    pub(crate) fn tag(&self, rows: u64) -> String {
        match self.command {
            "SHOW" | "EXPLAIN" => self.command.to_owned(),
            command => format!("{command} {rows}"),
        }
    }

    fn compute(&mut self) -> Result<Option<Row>> {
        let Some(source) = &mut self.source else { return Ok(None) };
        let mut source = std::mem::replace(source, Source::Failed);
        let row = match &mut source {
            Source::Execution(execution) => execution.next_row()?,
            Source::Fetch(cursor, steps) => cursor.borrow_mut().step(steps)?,
            Source::Rows(rows) => rows.next(),
            Source::Failed => return Err(SqlError::new("55000", "the cursor has failed")),
        };
        self.source = row.is_some().then_some(source);
        Ok(row)
    }

    fn store_next(&mut self) -> Result<bool> {
        let Some(row) = self.compute()? else { return Ok(false) };
        self.memory.grow(row_bytes(&row)).inspect_err(|_| self.source = Some(Source::Failed))?;
        self.stored.push_back(row);
        Ok(true)
    }

    /// Computes all remaining rows, after which the cursor no longer needs its transaction.
    pub(crate) fn store_all(&mut self) -> Result<()> {
        while self.store_next()? {
            self.session.interrupt.check()?;
        }
        Ok(())
    }

    /// Moves to the next row.
    pub(crate) fn next_row(&mut self) -> Result<Option<Row>> {
        self.session.interrupt.check()?;
        if self.is_past_end {
            return Ok(None);
        }
        let row = if self.scroll == Scroll::Yes {
            if self.position == self.stored.len() {
                self.store_next()?;
            }
            self.stored.get(self.position).cloned()
        } else if let Some(row) = self.stored.pop_front() {
            self.memory.shrink(row_bytes(&row));
            Some(row)
        } else {
            self.compute()?
        };
        self.position += 1;
        self.is_past_end = row.is_none();
        Ok(row)
    }

    fn check_scrolls(&self) -> Result<()> {
        let error = match self.scroll {
            Scroll::Yes => return Ok(()),
            Scroll::No => SqlError::new("55000", "cursor can only scan forward"),
            Scroll::Unspecified => {
                SqlError::not_supported("scanning backward without SCROLL is not supported")
            }
        };
        Err(error.hint("Declare it with SCROLL option to enable backward scan."))
    }

    fn previous_row(&mut self) -> Result<Option<Row>> {
        self.check_scrolls()?;
        (self.position, self.is_past_end) = (self.position.saturating_sub(1), false);
        Ok(self.position.checked_sub(1).and_then(|at| self.stored.get(at)).cloned())
    }

    /// Takes one of the steps, if any is left.
    fn step(&mut self, steps: &mut Steps) -> Result<Option<Row>> {
        let Some(count) = steps.count.checked_sub(1) else { return Ok(None) };
        steps.count = count;
        if steps.is_backward { self.previous_row() } else { self.next_row() }
    }

    /// Takes all the steps, and returns the number of rows passed.
    pub(crate) fn skip(&mut self, mut steps: Steps) -> Result<u64> {
        let mut rows = 0;
        while self.step(&mut steps)?.is_some() {
            rows += 1;
        }
        Ok(rows)
    }

    /// Moves to where a `FETCH` starts, and returns the steps that give its rows.
    pub(crate) fn seek(&mut self, direction: Direction) -> Result<Steps> {
        let steps = |count: i64| Steps { count: count.unsigned_abs(), is_backward: count < 0 };
        let position = i64::try_from(self.position).unwrap_or(i64::MAX);
        let distance = match direction {
            Direction::Count(0) | Direction::Relative(0) => 0,
            Direction::Count(count) => return Ok(steps(count)),
            Direction::Relative(distance) => distance,
            Direction::Absolute(row @ 0..) => row - position,
            Direction::Absolute(from_end) => {
                self.check_scrolls()?;
                self.skip(steps(i64::MAX))?;
                from_end
            }
        };
        if distance != 0 {
            self.skip(steps(distance - distance.signum()))?;
            return Ok(steps(distance.signum()));
        }
        let is_on_row = self.position > 0 && !self.is_past_end;
        self.skip(steps(-i64::from(is_on_row)))?;
        Ok(steps(is_on_row.into()))
    }
}
