//! The interpreter that executes catalog query plans.

use super::aggregate::{compare_rows, set_operation};
use super::plan::{Body, Comparison, JoinStep, Node, Plan, Select, Source, SubqueryKind};
use super::value::{self, Datum};
use crate::error::{SqlError, code};
use crate::pg_catalog::tables::context::CatalogContext;
use crate::pg_catalog::tables::table::{RowId, Table};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use regex::{Regex, RegexBuilder};
use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) type Row = Vec<Datum>;

/// Maximum number of rows that one statement may examine: a few seconds of work.
const STEPS_MAX: u64 = 100_000_000;
/// Number of steps between checks for cancellation.
const CANCEL_CHECK_INTERVAL: u64 = 4_096;
/// Maximum number of cached regular expressions.
const PATTERNS_MAX: usize = 256;
/// Maximum size of a computed value: bytes for text, elements for an array.
pub(crate) const VALUE_SIZE_MAX: usize = 1 << 20;
/// Maximum size of a compiled regular expression, in bytes.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// The current row, linked to the current rows of the enclosing queries.
#[derive(Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub row: &'a [Datum],
    pub outer: Option<&'a Frame<'a>>,
}

/// The rows of a source.
enum Rows {
    Table(&'static Table, Rc<Vec<RowId>>),
    Materialized(Rc<Vec<Row>>),
}

/// A hash index from the values of a column to row positions.
type HashIndex = HashMap<Datum, Vec<usize>>;

/// The cache key of a source: `(true, table OID)` or `(false, plan id)`.
type SourceKey = (bool, usize);

pub(crate) struct Interpreter<'a> {
    context: &'a CatalogContext,
    parameters: &'a [Datum],
    /// Set when the query is cancelled.
    cancelled: &'a AtomicBool,
    /// This statement's reservation in the shared memory pool.
    memory: MemoryReservation,
    steps: Cell<u64>,
    items: RefCell<HashMap<u32, Rc<Vec<RowId>>>>,
    results: RefCell<HashMap<usize, Rc<Vec<Row>>>>,
    lists: RefCell<HashMap<usize, Datum>>,
    indexes: RefCell<HashMap<(SourceKey, usize), Rc<HashIndex>>>,
    patterns: RefCell<HashMap<(String, bool), Rc<Regex>>>,
}

fn limit_exceeded(message: String) -> SqlError {
    SqlError::new(code::LIMIT_EXCEEDED, message).hint("query fewer tables at a time")
}

/// Builds an array. Nested arrays are rejected, since the size of their text form could not be
/// bounded.
pub(crate) fn list(items: Vec<Datum>) -> Result<Datum, SqlError> {
    if items.iter().any(|item| matches!(item, Datum::List(_))) {
        return Err(SqlError::not_supported("arrays of arrays are not supported in the catalog"));
    }
    check_size(Datum::list(items))
}

/// Rejects a computed text or array that exceeds the size limit.
pub(crate) fn check_size(made: Datum) -> Result<Datum, SqlError> {
    let length = made.as_str().map_or(made.items().len(), str::len);
    match length > VALUE_SIZE_MAX {
        true => Err(limit_exceeded(format!("a value exceeds {VALUE_SIZE_MAX} bytes or elements"))),
        false => Ok(made),
    }
}

impl<'a> Interpreter<'a> {
    pub(crate) fn new(
        context: &'a CatalogContext,
        parameters: &'a [Datum],
        stop: &'a AtomicBool,
        memory: &Arc<dyn MemoryPool>,
    ) -> Self {
        Self {
            context,
            parameters,
            cancelled: stop,
            memory: MemoryConsumer::new("catalog").register(memory),
            steps: Cell::new(0),
            items: RefCell::default(),
            results: RefCell::default(),
            lists: RefCell::default(),
            indexes: RefCell::default(),
            patterns: RefCell::default(),
        }
    }

    /// Executes a top-level plan and returns all its rows.
    pub(crate) fn execute(&self, plan: &Plan) -> Result<Rc<Vec<Row>>, SqlError> {
        self.rows(plan, None)
    }

    pub(crate) fn tick(&self) -> Result<(), SqlError> {
        let steps = self.steps.get() + 1;
        self.steps.set(steps);
        if steps > STEPS_MAX {
            return Err(limit_exceeded(format!("the query examines more than {STEPS_MAX} rows")));
        }
        if steps.is_multiple_of(CANCEL_CHECK_INTERVAL) && self.cancelled.load(Ordering::Relaxed) {
            return Err(SqlError::canceled("user request"));
        }
        Ok(())
    }

    fn rows(&self, plan: &Plan, outer: Option<&Frame<'_>>) -> Result<Rc<Vec<Row>>, SqlError> {
        if plan.is_uncorrelated
            && let Some(cached) = self.results.borrow().get(&plan.id)
        {
            return Ok(Rc::clone(cached));
        }
        let mut rows = match &plan.body {
            Body::Select(select) => self.select(select, outer)?,
            Body::Values(rows) => {
                let frame = Frame { row: &[], outer };
                let row =
                    |row: &Vec<Node>| row.iter().map(|node| self.value(node, &frame)).collect();
                rows.iter().map(row).collect::<Result<_, SqlError>>()?
            }
            Body::SetOperation { left, right, kind } => {
                set_operation(&self.rows(left, outer)?, &self.rows(right, outer)?, *kind)
            }
        };
        rows.sort_by(|a, b| compare_rows(a, b, &plan.order));
        let count = |node: &Option<Node>| match node {
            None => Ok(None),
            Some(node) => {
                let value = self.value(node, &Frame { row: &[], outer })?;
                Ok::<_, SqlError>(value.as_int().map(|count| usize::try_from(count).unwrap_or(0)))
            }
        };
        if let Some(offset) = count(&plan.offset)? {
            rows.drain(..offset.min(rows.len()));
        }
        if let Some(limit) = count(&plan.limit)? {
            rows.truncate(limit);
        }
        rows.iter_mut().for_each(|row| row.truncate(plan.columns.len()));
        let rows = Rc::new(rows);
        if plan.is_uncorrelated {
            self.results.borrow_mut().insert(plan.id, Rc::clone(&rows));
        }
        Ok(rows)
    }

    fn select(&self, select: &Select, outer: Option<&Frame<'_>>) -> Result<Vec<Row>, SqlError> {
        let mut row = vec![Datum::Null; select.width];
        let (mut buffered, mut done) = (Vec::new(), Vec::new());
        let must_buffer = select.groups.is_some() || !select.windows.is_empty();
        if self.all_true(&select.conditions, &row, outer)? {
            let mut emit = |row: &mut Row| match must_buffer {
                true => self.push_row(&mut buffered, row.clone()),
                false => self.project(select, row, outer, &mut done),
            };
            self.step(&select.steps, &mut row, outer, &mut emit)?;
        }
        if let Some(groups) = &select.groups {
            buffered = self.group_rows(select, groups, buffered, outer)?;
        }
        for window in &select.windows {
            self.row_number(window, &mut buffered, outer)?;
        }
        for mut row in buffered {
            self.project(select, &mut row, outer, &mut done)?;
        }
        if select.is_distinct {
            let mut cached = HashSet::new();
            done.retain(|row| cached.insert(row.clone()));
        }
        Ok(done)
    }

    fn push_row(&self, rows: &mut Vec<Row>, row: Row) -> Result<(), SqlError> {
        self.memory.try_grow(row_bytes(&row))?;
        rows.push(row);
        Ok(())
    }

    /// Evaluates the select list and emits one output row, or several if it has set-returning
    /// functions.
    fn project(
        &self,
        select: &Select,
        row: &mut Row,
        outer: Option<&Frame<'_>>,
        done: &mut Vec<Row>,
    ) -> Result<(), SqlError> {
        let output = |row: &Row, done: &mut Vec<Row>| {
            let frame = Frame { row, outer };
            let cells = select.output.iter().map(|node| self.value(node, &frame));
            self.push_row(done, cells.collect::<Result<Row, SqlError>>()?)
        };
        if select.series.is_empty() {
            return output(row, done);
        }
        let mut series = Vec::with_capacity(select.series.len());
        for (slot, function, arguments) in &select.series {
            series.push((*slot, function.rows(&self.values(arguments, &Frame { row, outer })?)?));
        }
        for at in 0..series.iter().map(|(_, rows)| rows.len()).max().unwrap_or(0) {
            self.tick()?;
            for (slot, rows) in &series {
                let value = match rows.get(at).map(Vec::as_slice) {
                    None => Datum::Null,
                    Some([value]) => value.clone(),
                    Some(fields) => Datum::list(fields.iter().cloned()),
                };
                put(row, *slot, value);
            }
            output(row, done)?;
        }
        Ok(())
    }

    /// Runs the first join step, and recurses into the remaining steps for each matching row.
    fn step(
        &self,
        steps: &[JoinStep],
        row: &mut Row,
        outer: Option<&Frame<'_>>,
        emit: &mut dyn FnMut(&mut Row) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        let Some((step, others)) = steps.split_first() else { return emit(row) };
        let (source, cache_key) = self.source(&step.source, row, outer)?;
        let places = match &step.lookup {
            None => None,
            Some((column, node)) => {
                let wanted = self.value(node, &Frame { row, outer })?;
                Some(self.find(&source, cache_key, *column, &wanted)?)
            }
        };
        let count = match (&places, &source) {
            (Some(places), _) => places.len(),
            (None, Rows::Table(_, items)) => items.len(),
            (None, Rows::Materialized(rows)) => rows.len(),
        };
        let mut found = false;
        for at in 0..count {
            self.tick()?;
            let at = places.as_ref().map_or(Some(at), |places| places.get(at).copied());
            let Some(at) = at else { continue };
            for (slot, column) in &step.slots {
                put(row, *slot, self.cell(&source, at, *column));
            }
            if !self.all_true(step.left_join_on.as_deref().unwrap_or_default(), row, outer)? {
                continue;
            }
            found = true;
            if self.all_true(&step.conditions, row, outer)? {
                self.step(others, row, outer, emit)?;
            }
        }
        if let (Rows::Materialized(rows), None) = (&source, cache_key) {
            // These rows are not cached, so release their memory.
            self.memory.shrink(rows.iter().map(row_bytes).sum());
        }
        if !found && step.left_join_on.is_some() {
            step.slots.iter().for_each(|(slot, _)| put(row, *slot, Datum::Null));
            if self.all_true(&step.conditions, row, outer)? {
                self.step(others, row, outer, emit)?;
            }
        }
        Ok(())
    }

    /// Returns the rows of a source, and its cache key if the rows are reusable.
    fn source(
        &self,
        source: &Source,
        row: &Row,
        outer: Option<&Frame<'_>>,
    ) -> Result<(Rows, Option<SourceKey>), SqlError> {
        Ok(match source {
            Source::Table(table) => {
                let mut items = self.items.borrow_mut();
                let items =
                    items.entry(table.oid).or_insert_with(|| Rc::new((table.items)(self.context)));
                (Rows::Table(table, Rc::clone(items)), Some((true, table.oid as usize)))
            }
            Source::Plan(plan) => {
                let rows = self.rows(plan, Some(&Frame { row, outer }))?;
                (Rows::Materialized(rows), plan.is_uncorrelated.then_some((false, plan.id)))
            }
            Source::Series(series, arguments, with_numbers) => {
                let mut rows = series.rows(&self.values(arguments, &Frame { row, outer })?)?;
                if *with_numbers {
                    (1..).zip(&mut rows).for_each(|(number, row)| row.push(Datum::count(number)));
                }
                self.memory.try_grow(rows.iter().map(row_bytes).sum())?;
                (Rows::Materialized(Rc::new(rows)), None)
            }
        })
    }

    fn cell(&self, rows: &Rows, at: usize, column: usize) -> Datum {
        match rows {
            Rows::Table(table, items) => {
                items.get(at).map_or(Datum::Null, |item| table.value(self.context, *item, column))
            }
            Rows::Materialized(rows) => {
                let cell = rows.get(at).and_then(|row| row.get(column));
                cell.cloned().unwrap_or(Datum::Null)
            }
        }
    }

    /// Returns the positions of the rows whose `column` equals `wanted`. Builds a hash index for
    /// cacheable sources.
    fn find(
        &self,
        rows: &Rows,
        cache_key: Option<SourceKey>,
        column: usize,
        wanted: &Datum,
    ) -> Result<Vec<usize>, SqlError> {
        if wanted.is_null() {
            return Ok(Vec::new());
        }
        let count = match rows {
            Rows::Table(_, items) => items.len(),
            Rows::Materialized(rows) => rows.len(),
        };
        let Some(cache_key) = cache_key else {
            let is_match = |at: &usize| self.cell(rows, *at, column) == *wanted;
            return Ok((0..count).filter(is_match).collect());
        };
        let cached = self.indexes.borrow().get(&(cache_key, column)).map(Rc::clone);
        let places = match cached {
            Some(cached) => cached,
            None => {
                let mut places = HashIndex::new();
                for at in 0..count {
                    self.tick()?;
                    places.entry(self.cell(rows, at, column)).or_default().push(at);
                }
                let places = Rc::new(places);
                self.indexes.borrow_mut().insert((cache_key, column), Rc::clone(&places));
                places
            }
        };
        Ok(places.get(wanted).cloned().unwrap_or_default())
    }

    fn all_true(
        &self,
        conditions: &[Node],
        row: &Row,
        outer: Option<&Frame<'_>>,
    ) -> Result<bool, SqlError> {
        for condition in conditions {
            if !self.value(condition, &Frame { row, outer })?.is_true() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(crate) fn values(&self, nodes: &[Node], frame: &Frame<'_>) -> Result<Row, SqlError> {
        nodes.iter().map(|node| self.value(node, frame)).collect()
    }

    pub(crate) fn value(&self, node: &Node, frame: &Frame<'_>) -> Result<Datum, SqlError> {
        let value = |node: &Node| self.value(node, frame);
        Ok(match node {
            Node::Constant(value) => value.clone(),
            Node::Parameter(at) => self.parameters.get(*at).cloned().unwrap_or(Datum::Null),
            Node::Slot(out, slot) => {
                let outer = (0..*out).try_fold(frame, |frame, _| frame.outer);
                let cell = outer.and_then(|frame| frame.row.get(*slot));
                cell.cloned().unwrap_or(Datum::Null)
            }
            Node::Call(function, arguments) => {
                let arguments = self.values(arguments, frame)?;
                match function.strict && arguments.iter().any(Datum::is_null) {
                    true => Datum::Null,
                    false => check_size((function.call)(self.context, &arguments)?)?,
                }
            }
            Node::Cast(inner, from, to) => value::cast(value(inner)?, from, to, self.context)?,
            Node::Compare(comparison, left, right) => {
                self.compare(*comparison, &value(left)?, &value(right)?)?
            }
            Node::Quantified { comparison, left, right, all } => {
                self.quantified(*comparison, &value(left)?, &value(right)?, *all)?
            }
            Node::IsDistinct(left, right) => Datum::Bool(value(left)? != value(right)?),
            Node::IsNull(inner) => Datum::Bool(value(inner)?.is_null()),
            Node::And(left, right) => match value(left)? {
                Datum::Bool(false) => Datum::Bool(false),
                left => logical_and(left, value(right)?),
            },
            Node::Or(left, right) => match value(left)? {
                Datum::Bool(true) => Datum::Bool(true),
                left => match value(right)? {
                    Datum::Bool(false) => left,
                    right => right,
                },
            },
            Node::Not(inner) => match value(inner)? {
                Datum::Bool(value) => Datum::Bool(!value),
                _ => Datum::Null,
            },
            Node::Array(items) => list(self.values(items, frame)?)?,
            Node::Subscript(of, number, first) => {
                let (of, number) = (value(of)?, value(number)?);
                let at = number.as_int().and_then(|number| number.checked_sub(*first));
                let at = at.and_then(|at| usize::try_from(at).ok());
                at.and_then(|at| of.items().get(at)).cloned().unwrap_or(Datum::Null)
            }
            Node::Query(kind, plan) => self.query(*kind, plan, frame)?,
            other => self.conditional(other, frame)?,
        })
    }

    /// Evaluates conditional expressions (`CASE`, `COALESCE`, `NULLIF`) and `BETWEEN`.
    fn conditional(&self, node: &Node, frame: &Frame<'_>) -> Result<Datum, SqlError> {
        let value = |node: &Node| self.value(node, frame);
        Ok(match node {
            Node::Case(branches, otherwise) => {
                for (test, result) in branches {
                    if value(test)?.is_true() {
                        return value(result);
                    }
                }
                value(otherwise)?
            }
            Node::Switch(operand, branches, otherwise) => {
                let operand = value(operand)?;
                for (test, result) in branches {
                    if !operand.is_null() && value(test)? == operand {
                        return value(result);
                    }
                }
                value(otherwise)?
            }
            Node::Between(of, low, high) => {
                let of = value(of)?;
                let above = self.compare(Comparison::GreaterEqual, &of, &value(low)?)?;
                logical_and(above, self.compare(Comparison::LessEqual, &of, &value(high)?)?)
            }
            Node::NullIf(first, other) => {
                let first = value(first)?;
                if first == value(other)? { Datum::Null } else { first }
            }
            Node::Coalesce(all) => {
                for node in all {
                    let found = value(node)?;
                    if !found.is_null() {
                        return Ok(found);
                    }
                }
                Datum::Null
            }
            _ => return Err(SqlError::new(code::INTERNAL, "unexpected kind of expression")),
        })
    }

    fn query(&self, kind: SubqueryKind, plan: &Plan, frame: &Frame<'_>) -> Result<Datum, SqlError> {
        if kind == SubqueryKind::Array
            && let Some(cached) = self.lists.borrow().get(&plan.id)
        {
            return Ok(cached.clone());
        }
        let rows = self.rows(plan, Some(frame))?;
        let first = |row: &Row| row.first().cloned().unwrap_or(Datum::Null);
        match kind {
            SubqueryKind::Exists => Ok(Datum::Bool(!rows.is_empty())),
            SubqueryKind::Value if rows.len() > 1 => {
                let message = "more than one row returned by a subquery used as an expression";
                Err(SqlError::new("21000", message))
            }
            SubqueryKind::Value => Ok(rows.first().map_or(Datum::Null, first)),
            SubqueryKind::Array => {
                let made = list(rows.iter().map(first).collect())?;
                if plan.is_uncorrelated {
                    self.lists.borrow_mut().insert(plan.id, made.clone());
                }
                Ok(made)
            }
        }
    }

    fn quantified(
        &self,
        comparison: Comparison,
        left: &Datum,
        right: &Datum,
        all: bool,
    ) -> Result<Datum, SqlError> {
        let Datum::List(items) = right else { return Ok(Datum::Null) };
        let mut result = Datum::Bool(all);
        for item in items.iter() {
            match self.compare(comparison, left, item)? {
                Datum::Bool(value) if value != all => return Ok(Datum::Bool(value)),
                Datum::Bool(_) => {}
                _ => result = Datum::Null,
            }
        }
        Ok(result)
    }

    fn compare(
        &self,
        comparison: Comparison,
        left: &Datum,
        right: &Datum,
    ) -> Result<Datum, SqlError> {
        if left.is_null() || right.is_null() {
            return Ok(Datum::Null);
        }
        Ok(Datum::Bool(match comparison {
            Comparison::Equal => left == right,
            Comparison::NotEqual => left != right,
            Comparison::Less => left < right,
            Comparison::LessEqual => left <= right,
            Comparison::Greater => left > right,
            Comparison::GreaterEqual => left >= right,
            Comparison::Like(any) => self.matches(left, right, any, true)?,
            Comparison::NotLike(any) => !self.matches(left, right, any, true)?,
            Comparison::Matches(any) => self.matches(left, right, any, false)?,
            Comparison::NotMatches(any) => !self.matches(left, right, any, false)?,
        }))
    }

    fn matches(
        &self,
        text: &Datum,
        pattern: &Datum,
        ignore_case: bool,
        is_like: bool,
    ) -> Result<bool, SqlError> {
        let (Some(text), Some(pattern)) = (text.as_str(), pattern.as_str()) else {
            return Err(SqlError::new(
                code::NO_FUNCTION,
                "pattern matching requires text operands",
            ));
        };
        let pattern = if is_like { value::like_to_regex(pattern) } else { pattern.to_owned() };
        let key = (pattern, ignore_case);
        if let Some(cached) = self.patterns.borrow().get(&key) {
            return Ok(cached.is_match(text));
        }
        let mut builder = RegexBuilder::new(&key.0);
        builder.case_insensitive(ignore_case).size_limit(PATTERN_BYTES_MAX);
        let made = builder.build().map_err(|error| {
            SqlError::new("2201B", format!("invalid regular expression: {error}"))
        })?;
        let is_match = made.is_match(text);
        let mut patterns = self.patterns.borrow_mut();
        if patterns.len() >= PATTERNS_MAX {
            patterns.clear();
        }
        patterns.insert(key, Rc::new(made));
        Ok(is_match)
    }
}

/// Three-valued `AND`: false if either side is false, otherwise null if either is null.
fn logical_and(left: Datum, right: Datum) -> Datum {
    match (left, right) {
        (Datum::Bool(true), other) | (other, Datum::Bool(true)) => other,
        (Datum::Bool(false), _) | (_, Datum::Bool(false)) => Datum::Bool(false),
        _ => Datum::Null,
    }
}

pub(crate) fn put(row: &mut Row, slot: usize, value: Datum) {
    if let Some(place) = row.get_mut(slot) {
        *place = value;
    }
}

/// Estimates the size of a row in bytes.
fn row_bytes(row: &Row) -> usize {
    let of = |value: &Datum| value.as_str().map_or(size_of_val(value.items()), str::len);
    size_of::<Row>() + size_of_val(row.as_slice()) + row.iter().map(of).sum::<usize>()
}
