//! The planner: turns a bound statement into a tree of operators.
//!
//! ```text
//!  rewrite     inlines single-use CTEs and the select lists of subqueries, defers costly columns
//!  relation    plans each operator from the top, pushing predicates down and pruning columns
//!  expression  folds constants and plans subqueries
//!  join        orders the relations of a FROM clause greedily, and picks hash or index look-ups
//!  access      chooses the index of a scan
//!  computed    matches conditions with partial indexes and those on expressions
//!  log         combines the indexes of a log
//! ```
//! # Invariants
//! - Planning takes polynomial time: each operator is planned once, without a search.
//! - The consumers of a column are planned before its producer, so `needed` tells a producer which
//!   columns to compute, and an operator that holds rows which to keep.
//! - A volatile expression is never moved to another operator, duplicated or dropped.
//! - Only predicates that cannot fail enter a view that hides rows.
//! - Where SQL leaves open whether an expression is evaluated, the planner follows PostgreSQL, so
//!   that the same statements fail.

mod access;
mod computed;
mod estimate;
mod explain;
mod expression;
mod join;
mod log;
pub(crate) mod operator;
mod predicate;
mod relation;
mod rewrite;
mod usage;

use crate::bound::{ColumnId, CteId, OutputColumn, Statement, StatementKind};
use crate::catalog::Table;
use kanjo_sql_types::{Datum, Environment, Result, Type};
use operator::{Cache, Operator, Subplan};
use predicate::Predicate;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum total size of the constants that folding computes, which a cached plan keeps.
const FOLDED_BYTES_MAX: usize = 8 << 20;
/// Maximum total size of the copies of predicates in the inputs of set operations.
const COPIES_SIZE_MAX: usize = 100_000;

type ColumnSet = BTreeSet<ColumnId>;
/// Tables and their numbers of rows, by OID.
type Estimates = BTreeMap<u32, (Arc<dyn Table>, u64)>;

/// An executable statement. It holds no rows and no snapshot.
pub struct Plan {
    pub(crate) root: Operator,
    /// The columns of the result.
    pub(crate) output: Vec<ColumnId>,
    pub(crate) subplans: Vec<Subplan>,
    /// The common table expressions that change tables.
    pub(crate) writing_ctes: Vec<CteId>,
    pub(crate) column_count: usize,
    /// The tables whose sizes decided a join order, with those sizes.
    estimates: Estimates,
    kind: StatementKind,
    columns: Option<Vec<OutputColumn>>,
    parameters: Vec<Type>,
    writes: bool,
}

/// Plans a statement.
///
/// # Errors
/// Fails if a constant expression does, if the statement is too complex, or on an interrupt.
pub fn plan(statement: Statement, env: &dyn Environment) -> Result<Plan> {
    let Statement { kind, mut query, columns, parameters, column_count, writes, .. } = statement;
    let census = rewrite::Census::of(&query)?;
    let mut planner = Planner {
        writes,
        first_generation: column_count,
        column_count: column_count + 2 * census.cte_count(),
        needed: query.columns.iter().copied().collect(),
        ..Planner::new(env)
    };
    planner.column_count = rewrite::rewrite(&planner, &census, &mut query)?;
    let root = planner.plan(query.root, Request::default())?.operator;
    let Planner { subplans, writing_ctes, column_count, estimates, .. } = planner;
    let output = query.columns;
    Ok(Plan {
        root,
        output,
        subplans,
        writing_ctes,
        column_count,
        estimates,
        kind,
        columns,
        parameters,
        writes,
    })
}

impl Plan {
    /// Returns the type of each parameter.
    #[must_use]
    pub fn parameters(&self) -> &[Type] {
        &self.parameters
    }

    /// Returns the result columns, or `None` if the statement returns no rows.
    #[must_use]
    pub fn columns(&self) -> Option<&[OutputColumn]> {
        self.columns.as_deref()
    }

    /// Returns the command.
    #[must_use]
    pub fn kind(&self) -> StatementKind {
        self.kind
    }

    /// Returns whether the statement changes a table.
    #[must_use]
    pub fn writes(&self) -> bool {
        self.writes
    }

    /// Returns whether a joined table has grown so much that another plan may be better.
    #[must_use]
    pub fn is_stale(&self, env: &dyn Environment) -> bool {
        self.estimates.values().any(|(table, rows)| table.estimate_rows(env) / 4 > *rows)
    }

    /// Returns the lines of `EXPLAIN`.
    #[must_use]
    pub fn explain(&self) -> Vec<String> {
        explain::lines(self)
    }
}

/// The state of planning one statement.
struct Planner<'a> {
    env: &'a dyn Environment,
    writes: bool,
    /// The first of the columns that [`Planner::generation`] returns.
    first_generation: usize,
    column_count: usize,
    cache_count: usize,
    folded_bytes_left: usize,
    copies_size_left: usize,
    /// The columns that the operators planned so far read.
    needed: ColumnSet,
    /// The values of the `Let`s that were folded.
    constants: BTreeMap<ColumnId, Datum>,
    /// The estimated size of each common table expression.
    cte_rows: BTreeMap<CteId, f64>,
    subplans: Vec<Subplan>,
    writing_ctes: Vec<CteId>,
    estimates: Estimates,
}

/// What an operator asks of its input.
#[derive(Default)]
struct Request {
    /// Conditions that the input must apply. None is volatile.
    predicates: Vec<Predicate>,
    /// An order that would save a sort.
    order: Vec<OrderKey>,
    /// Set if probably only the first rows are read.
    limit: Option<Limited>,
}

/// A limit above an operator.
#[derive(Clone, Copy)]
struct Limited {
    /// The column that will hold the number of rows to read, if no operator in between drops rows.
    total: Option<ColumnId>,
}

impl Limited {
    const INDIRECTLY: Self = Self { total: None };
}

/// A column of a requested order.
#[derive(Clone, Copy)]
struct OrderKey {
    column: ColumnId,
    is_descending: bool,
    nulls_first: bool,
}

/// The answer to a [`Request`].
struct Planned {
    operator: Operator,
    /// Whether the rows have the requested order.
    is_ordered: bool,
}

impl From<Operator> for Planned {
    fn from(operator: Operator) -> Self {
        Self { operator, is_ordered: false }
    }
}

impl From<Vec<Predicate>> for Request {
    fn from(predicates: Vec<Predicate>) -> Self {
        Self { predicates, ..Self::default() }
    }
}

impl<'a> Planner<'a> {
    fn new(env: &'a dyn Environment) -> Self {
        Self {
            env,
            writes: false,
            first_generation: 0,
            column_count: 0,
            cache_count: 0,
            folded_bytes_left: FOLDED_BYTES_MAX,
            copies_size_left: COPIES_SIZE_MAX,
            needed: ColumnSet::new(),
            constants: BTreeMap::new(),
            cte_rows: BTreeMap::new(),
            subplans: Vec::new(),
            writing_ctes: Vec::new(),
            estimates: Estimates::new(),
        }
    }

    /// Returns a column whose value changes whenever the rows of a common table expression, or of
    /// its work table, do. Their readers depend on it as on an outer column, which keeps caches
    /// right.
    fn generation(&self, cte: CteId, is_work_table: bool) -> ColumnId {
        ColumnId(self.first_generation + 2 * cte.0 + usize::from(is_work_table))
    }

    fn new_column(&mut self) -> ColumnId {
        self.column_count += 1;
        ColumnId(self.column_count - 1)
    }

    /// Allocates a cache for a result that depends on the `free` columns.
    fn new_cache(&mut self, free: &ColumnSet) -> Cache {
        self.cache_count += 1;
        Cache { slot: self.cache_count - 1, free: free.iter().copied().collect() }
    }

    /// Returns those of an input's columns that the operators above it read. It must be called
    /// before the input is planned.
    fn needed_of(&self, columns: &ColumnSet) -> Vec<ColumnId> {
        columns.intersection(&self.needed).copied().collect()
    }
}
