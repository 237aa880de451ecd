//! The executor: pulls rows through the operators of a plan, one at a time.
//!
//! A running operator is a closure that sets the registers of its columns and returns whether there
//! was another row. Its state is on the heap, so an execution can be suspended after any row and
//! resumed on another thread.
//!
//! # Invariants
//! - Every source of rows checks for interrupts, so every loop over rows does.
//! - Every row that is held is charged to the statement, and released when its holder is dropped.
//!   So is every large value that is computed, wherever it is held.
//! - An operator is not called again after it has ended or failed.

mod aggregate;
mod buffer;
mod cte;
mod expression;
mod frame;
mod join;
mod large_values;
mod modify;
mod scan;
mod set;
mod sort;
mod spill;
mod stream;
mod subplan;
mod window;

use crate::bound::{ColumnId, CteId, Expr, StatementKind};
use crate::catalog::{Row, TableWriter};
use crate::plan::Plan;
use crate::plan::operator::{Operator, Subplan};
use buffer::{Memory, RowBuffer};
use kanjo_sql_types::{Datum, Environment, Result, SqlError};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A running operator.
type Rows = Box<dyn FnMut(&mut Context<'_>) -> Result<bool> + Send>;

/// A statement in progress.
pub struct Execution {
    plan: Arc<Plan>,
    env: Arc<dyn Environment>,
    state: State,
    /// `None` after the last row or an error.
    rows: Option<Rows>,
    rows_changed: u64,
}

/// What the operators of one execution share.
#[derive(Default)]
struct State {
    /// The current value of each column.
    registers: Vec<Datum>,
    parameters: Vec<Datum>,
    caches: BTreeMap<usize, subplan::Cached>,
    ctes: BTreeMap<CteId, cte::Materialized>,
    work_tables: BTreeMap<CteId, Arc<RowBuffer>>,
    /// The last value of a generation column.
    generation: i64,
    large_values: large_values::LargeValues,
    /// The writers that have made all their changes.
    writers: Vec<Box<dyn TableWriter>>,
}

/// What a running operator or an expression can reach.
struct Context<'a> {
    env: &'a dyn Environment,
    /// The same environment, for what outlives the call. A lone expression holds no rows.
    shared_env: Option<&'a Arc<dyn Environment>>,
    subplans: &'a [Subplan],
    state: &'a mut State,
}

impl Execution {
    /// Starts a statement. One that writes runs to its end here, and keeps its result.
    ///
    /// # Errors
    /// Fails if the statement does.
    pub fn start(
        plan: Arc<Plan>,
        parameters: Vec<Datum>,
        env: Arc<dyn Environment>,
    ) -> Result<Self> {
        let registers = vec![Datum::Null; plan.column_count];
        let mut state = State { registers, parameters, ..State::default() };
        let context = &mut Context {
            env: &*env,
            shared_env: Some(&env),
            subplans: &plan.subplans,
            state: &mut state,
        };
        let (rows, rows_changed) = match plan.writes() {
            true => complete(&plan, context)?,
            false => (open(&plan.root, context)?, 0),
        };
        Ok(Self { plan, env, state, rows: Some(rows), rows_changed })
    }

    /// Returns the next row of the result.
    ///
    /// # Errors
    /// Fails if the statement does. There are no rows after that.
    pub fn next_row(&mut self) -> Result<Option<Row>> {
        let Self { plan, env, state, .. } = self;
        let Some(rows) = &mut self.rows else { return Ok(None) };
        let context =
            &mut Context { env: &**env, shared_env: Some(env), subplans: &plan.subplans, state };
        let row =
            rows(context).map(|has_row| has_row.then(|| context.values(&plan.output).collect()));
        if !matches!(row, Ok(Some(_))) {
            (self.rows, self.state) = Default::default();
        }
        row
    }

    /// Returns the number of rows that the statement's own command has changed.
    #[must_use]
    pub fn rows_changed(&self) -> u64 {
        self.rows_changed
    }
}

/// Runs a statement that writes, and returns its result and the number of rows it changed.
fn complete(plan: &Plan, context: &mut Context<'_>) -> Result<(Rows, u64)> {
    let (mut result, mut count) = (RowBuffer::new(context.memory()), 0);
    let mut rows = open(&plan.root, context)?;
    while rows(context)? {
        count += u64::from(plan.kind() != StatementKind::Select);
        if plan.columns().is_some() {
            result.push(context.values(&plan.output))?;
        }
    }
    // PostgreSQL completes the unread ones in reverse order.
    for cte in plan.writing_ctes.iter().rev() {
        while cte::fetch(*cte, context)? {}
    }
    for writer in std::mem::take(&mut context.state.writers) {
        writer.finish(context.env)?;
    }
    Ok((stream::replay(Arc::new(result), plan.output.as_slice().into()), count))
}

/// Evaluates an expression without subqueries, in which column `i` is `row[i]`.
///
/// # Errors
/// Fails if the expression does.
pub fn evaluate(expr: &Expr, row: &[Datum], env: &dyn Environment) -> Result<Datum> {
    let state = &mut State { registers: row.to_vec(), ..State::default() };
    Context { env, shared_env: None, subplans: &[], state }.evaluate(expr)
}

/// Starts an operator. One that must see all its input before its first row reads it here.
fn open(operator: &Operator, context: &mut Context<'_>) -> Result<Rows> {
    match operator {
        Operator::Scan(it) => scan::scan(Arc::clone(it), context),
        Operator::Values(it) => Ok(scan::values(Arc::clone(it))),
        Operator::Functions(it) => scan::functions(Arc::clone(it), context),
        Operator::Filter(it) => stream::filter(Arc::clone(it), context),
        Operator::Gate(it) => stream::gate(it, context),
        Operator::Project(it) => stream::project(Arc::clone(it), context),
        Operator::Distinct(it) => stream::distinct(Arc::clone(it), context),
        Operator::Lock(it) => stream::lock(Arc::clone(it), context),
        Operator::Limit(it) => stream::limit(Arc::clone(it), context),
        Operator::Join(it) => join::join(Arc::clone(it), context),
        Operator::Lookup(it) => join::lookup(Arc::clone(it), context),
        Operator::AdaptiveLookup(it) => join::adaptive_lookup(it, context),
        Operator::FullJoin(it) => join::full_join(Arc::clone(it), context),
        Operator::Aggregate(it) => aggregate::aggregate(Arc::clone(it), context),
        Operator::Window(it) => window::window(Arc::clone(it), context),
        Operator::Sort(it) => sort::sort(Arc::clone(it), context),
        Operator::SetOperation(it) => set::set_operation(Arc::clone(it), context),
        Operator::With(it) => cte::with(it, context),
        Operator::CteScan(id, columns) => Ok(cte::scan(*id, Arc::clone(columns))),
        Operator::Recursive(it) => cte::recursive(Arc::clone(it), context),
        Operator::WorkTable(id, columns) => cte::work_table(*id, Arc::clone(columns), context),
        Operator::Modify(it) => modify::modify(Arc::clone(it), context),
    }
}

/// Returns the error for a plan that breaks an invariant.
fn malformed(what: &str) -> SqlError {
    SqlError::internal(format!("the plan is malformed: {what}"))
}

impl Context<'_> {
    fn get(&self, id: ColumnId) -> &Datum {
        self.state.registers.get(id.0).unwrap_or(&Datum::Null)
    }

    fn set(&mut self, id: ColumnId, value: Datum) {
        let registers = &mut self.state.registers;
        match registers.get_mut(id.0) {
            Some(register) => *register = value,
            None => {
                registers.resize(id.0, Datum::Null);
                registers.push(value);
            }
        }
    }

    /// Returns the current values of columns.
    fn values<'c>(&'c self, columns: &'c [ColumnId]) -> impl Iterator<Item = Datum> + 'c {
        columns.iter().map(|id| self.get(*id).clone())
    }

    /// Sets columns to values. Columns for which there is no value become NULL.
    fn set_all(&mut self, columns: &[ColumnId], values: impl IntoIterator<Item = Datum>) {
        let mut values = values.into_iter();
        columns.iter().for_each(|id| self.set(*id, values.next().unwrap_or_default()));
    }

    /// Sets columns to the first values of a held row.
    fn load(&mut self, columns: &[ColumnId], row: &[Datum]) {
        self.set_all(columns, row.iter().cloned());
    }

    fn copy(&mut self, from: &[ColumnId], to: &[ColumnId]) {
        from.iter().zip(to).for_each(|(from, to)| self.set(*to, self.get(*from).clone()));
    }

    fn memory(&self) -> Memory {
        Memory::new(self.shared_env.cloned())
    }
}
