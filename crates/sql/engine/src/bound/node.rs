//! Relational operators.

use super::{ColumnId, Expr};
use crate::catalog::{RowLock, Table};
use kanjo_sql_types::Type;
use kanjo_sql_types::function::Function;
use std::sync::Arc;

/// An operator tree with its result columns.
#[derive(Clone)]
pub struct Query {
    /// The rows.
    pub root: Node,
    /// The result columns, which `root` defines. Each occurs once.
    pub columns: Vec<ColumnId>,
}

/// Identifies a common table expression within a statement. Ids are dense, starting at 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct CteId(pub usize);

/// A relational operator. The columns of its inputs remain available above it, except where its
/// comment says otherwise, and except for inputs that are a [`Query`].
#[derive(Clone)]
#[allow(missing_docs, reason = "each variant's comment describes its fields")]
pub enum Node {
    /// The rows of a table, with one id for each column of its schema.
    Scan { table: Arc<dyn Table>, columns: Vec<ColumnId> },
    /// Literal rows. A query without `FROM` reads one row of no columns.
    Values { rows: Vec<Vec<Expr>>, columns: Vec<ColumnId> },
    /// The rows of functions side by side, the shorter ones padded with NULLs, and their number as
    /// a `bigint`. In a select list, this is the right side of a join, which must keep its order.
    Functions { calls: Vec<FunctionScan>, ordinality: Option<ColumnId> },
    /// The rows for which the condition is true.
    Filter { input: Box<Node>, condition: Expr },
    /// The rows of another user's view. Nothing that can fail is evaluated on the rows it hides.
    Barrier(Box<Node>),
    /// Adds columns, which are computed from those of the input.
    Project { input: Box<Node>, columns: Vec<(ColumnId, Expr)> },
    /// A join; without a condition, of all pairs. Only inner and left joins can be lateral.
    Join { kind: JoinKind, left: Box<Node>, right: Box<Node>, condition: Option<Expr> },
    /// Groups rows. Only its own columns are available above it.
    Aggregate(Box<Aggregate>),
    /// Adds the results of window functions.
    Window(Box<Window>),
    /// The first row for each value of the keys, in the order of the input.
    Distinct { input: Box<Node>, keys: Vec<Expr> },
    /// Sorts, keeping the order of equal rows.
    Sort { input: Box<Node>, keys: Vec<SortKey> },
    /// Locks the table rows from which each row comes, and drops it if one of them is skipped.
    Lock { input: Box<Node>, tables: Vec<LockedTable> },
    /// `OFFSET` and `LIMIT`: `bigint`s that do not refer to the input, and have no effect if NULL.
    /// If there are `ties`, further rows follow while these equal those of the last row.
    Limit { input: Box<Node>, offset: Option<Expr>, count: Option<Expr>, ties: Vec<Expr> },
    /// A set operation over inputs with equal column types. Only a union has more than two.
    SetOperation { operator: SetOperator, is_all: bool, inputs: Vec<Query>, columns: Vec<ColumnId> },
    /// Defines common table expressions for `body`. Each may read the earlier ones.
    With { ctes: Vec<Cte>, body: Box<Node> },
    /// The rows of a common table expression.
    CteScan { cte: CteId, columns: Vec<ColumnId> },
    /// A recursive union: the rows of `initial`, then those of `step` until it yields none.
    Recursive {
        cte: CteId,
        initial: Box<Query>,
        step: Box<Query>,
        is_all: bool,
        columns: Vec<ColumnId>,
    },
    /// Within the `step` of a recursive union, the rows of the previous iteration.
    WorkTable { cte: CteId, columns: Vec<ColumnId> },
    /// Changes a table. It occurs only below the `With` and `Project` at the top of the statement,
    /// or below those of a common table expression of that `With`.
    Modify(Box<Modify>),
}

/// A scan whose rows are locked.
#[derive(Clone)]
pub struct LockedTable {
    /// The table.
    pub table: Arc<dyn Table>,
    /// The scan's columns that identify a row.
    pub key: Vec<ColumnId>,
    /// The lock.
    pub lock: RowLock,
}

/// The kind of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are SQL's joins")]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

/// A set operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are SQL's operators")]
pub enum SetOperator {
    Union,
    Intersect,
    Except,
}

/// A call of a set-returning function.
#[derive(Clone)]
pub struct FunctionScan {
    /// The function, whose body is `Set`; or `Scalar`, for one row of one column.
    pub function: &'static Function,
    /// The arguments.
    pub args: Vec<Expr>,
    /// The resolved result type.
    pub result: Type,
    /// The result columns.
    pub columns: Vec<ColumnId>,
}

/// A key of a sort.
#[derive(Clone)]
pub struct SortKey {
    /// The value.
    pub expr: Expr,
    /// Whether greater values come first.
    pub is_descending: bool,
    /// Whether NULLs come first.
    pub nulls_first: bool,
}

/// `GROUP BY` and aggregates.
#[derive(Clone)]
pub struct Aggregate {
    /// The rows.
    pub input: Node,
    /// The grouping keys.
    pub keys: Vec<(ColumnId, Expr)>,
    /// The grouping sets, as positions in `keys`; other keys are NULL in a set's rows. A plain
    /// `GROUP BY` has one set of all keys. An empty set yields a row even if the input has none.
    pub sets: Vec<Vec<usize>>,
    /// The aggregates.
    pub calls: Vec<(ColumnId, AggregateCall)>,
    /// The calls of `GROUPING`.
    pub groupings: Vec<Grouping>,
}

/// `GROUPING(…)`: an `integer` with a bit for each key that is not in the row's grouping set.
#[derive(Clone)]
pub struct Grouping {
    /// The result.
    pub id: ColumnId,
    /// Positions in [`Aggregate::keys`]; the last is the lowest bit.
    pub keys: Vec<usize>,
}

/// A call of an aggregate or window function.
#[derive(Clone)]
pub struct AggregateCall {
    /// The function.
    pub function: &'static Function,
    /// The arguments. For `WITHIN GROUP`, only the direct ones, which refer to no column of the
    /// input, but may refer to the grouping keys.
    pub args: Vec<Expr>,
    /// The resolved result type.
    pub result: Type,
    /// Whether equal arguments count once. `order` then consists of all the arguments.
    pub is_distinct: bool,
    /// The order of the rows. For `WITHIN GROUP`, the one ordered argument.
    pub order: Vec<SortKey>,
    /// The condition of `FILTER`.
    pub filter: Option<Expr>,
}

/// Window functions that share a partitioning and an order.
#[derive(Clone)]
pub struct Window {
    /// The rows.
    pub input: Node,
    /// `PARTITION BY`.
    pub partition: Vec<Expr>,
    /// `ORDER BY`.
    pub order: Vec<SortKey>,
    /// The calls.
    pub calls: Vec<WindowCall>,
}

/// A call of a window function.
#[derive(Clone)]
pub struct WindowCall {
    /// The result.
    pub id: ColumnId,
    /// The call, without `DISTINCT` or an order.
    pub call: AggregateCall,
    /// The frame.
    pub frame: Frame,
}

/// A window frame (section 4.2.8).
#[derive(Clone)]
pub struct Frame {
    /// What offsets count.
    pub unit: FrameUnit,
    /// The first row.
    pub start: FrameBound,
    /// The last row.
    pub end: FrameBound,
    /// `EXCLUDE`.
    pub exclusion: FrameExclusion,
}

/// What the offsets of a frame count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are SQL's keywords")]
pub enum FrameUnit {
    Rows,
    Range,
    Groups,
}

/// The rows that a frame excludes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are SQL's keywords")]
pub enum FrameExclusion {
    NoOthers,
    CurrentRow,
    Group,
    Ties,
}

/// One end of a frame.
#[derive(Clone)]
pub enum FrameBound {
    /// The start or end of the partition.
    Unbounded,
    /// `CURRENT ROW`.
    CurrentRow,
    /// `offset PRECEDING` or `offset FOLLOWING`.
    Offset {
        /// The offset, which does not refer to the input. For `ROWS` and `GROUPS` it is a `bigint`.
        offset: Expr,
        /// Whether it is `PRECEDING`.
        is_preceding: bool,
    },
}

/// A common table expression.
#[derive(Clone)]
pub struct Cte {
    /// Its id.
    pub id: CteId,
    /// Its query.
    pub query: Query,
    /// The number of [`Node::CteScan`]s that read it.
    pub references: usize,
    /// `MATERIALIZED` or `NOT MATERIALIZED`, if given.
    pub is_materialized: Option<bool>,
    /// Whether it changes a table, and so runs to completion even if nothing reads it.
    pub writes: bool,
}

/// `INSERT`, `UPDATE`, `DELETE` or `MERGE`. It yields the input rows for which it changed a row.
#[derive(Clone)]
pub struct Modify {
    /// The target.
    pub table: Arc<dyn Table>,
    /// The rows. Unless this is an `INSERT`, they include a scan of the target.
    pub input: Node,
    /// The existing row, by schema position: the columns of that scan, or for `ON CONFLICT DO
    /// UPDATE` those that this operator defines for the conflicting row.
    pub old: Vec<ColumnId>,
    /// For each input row, the first action whose condition is true or absent is taken. Only
    /// `MERGE` has conditions or several actions.
    pub actions: Vec<(Option<Expr>, Action)>,
    /// Whether it is a `MERGE`, for which changing a row twice is an error (21000).
    pub is_merge: bool,
    /// The row as it was stored or deleted, by schema position, for `RETURNING`.
    pub stored: Vec<ColumnId>,
}

/// A change to one row.
#[derive(Clone)]
pub enum Action {
    /// Inserts a row.
    Insert(NewRow, Option<OnConflict>),
    /// Replaces the existing row.
    Update(NewRow),
    /// Deletes the existing row.
    Delete,
    /// Does nothing.
    Nothing,
}

/// A row to be written, including defaults and generated columns.
#[derive(Clone)]
pub struct NewRow {
    /// Columns that are computed in order; each may refer to the earlier ones.
    pub steps: Vec<(ColumnId, Expr)>,
    /// The row, by schema position: columns of `steps`, of the input or of the existing row.
    pub columns: Vec<ColumnId>,
}

/// `ON CONFLICT`. Its expressions refer to `excluded` by the columns of the inserted [`NewRow`].
#[derive(Clone)]
pub struct OnConflict {
    /// The unique indexes to check, as positions in the schema.
    pub indexes: Vec<usize>,
    /// The row of `DO UPDATE`, or `None` for `DO NOTHING`.
    pub update: Option<NewRow>,
    /// The `WHERE` of `DO UPDATE`.
    pub condition: Option<Expr>,
}

/// Lists the inputs and the expressions of an operator, by shared or by mutable reference.
macro_rules! parts {
    ($node:expr, $iter:ident $(, $mutable:tt)?) => {{
        let (mut inputs, mut exprs): (Vec<&$($mutable)? Node>, Vec<&$($mutable)? Expr>) = Default::default();
        let (mut calls, mut keys): (Vec<&$($mutable)? AggregateCall>, Vec<&$($mutable)? SortKey>) = Default::default();
        let mut definitions: Vec<&$($mutable)? (ColumnId, Expr)> = Vec::new();
        match $node {
            Node::Scan { .. } | Node::CteScan { .. } | Node::WorkTable { .. } => {}
            Node::Values { rows, .. } => exprs.extend(rows.$iter().flatten()),
            Node::Functions { calls, .. } => exprs.extend(calls.$iter().flat_map(|call| call.args.$iter())),
            Node::Filter { input, condition } => {
                inputs.push(input);
                exprs.push(condition);
            }
            Node::Barrier(input) | Node::Lock { input, .. } => inputs.push(input),
            Node::Project { input, columns } => {
                inputs.push(input);
                definitions.extend(columns);
            }
            Node::Join { left, right, condition, .. } => {
                inputs.extend([&$($mutable)? **left, &$($mutable)? **right]);
                exprs.extend(condition);
            }
            Node::Aggregate(aggregate) => {
                inputs.push(&$($mutable)? aggregate.input);
                definitions.extend(aggregate.keys.$iter());
                calls.extend(aggregate.calls.$iter().map(|(_, call)| call));
            }
            Node::Window(window) => {
                inputs.push(&$($mutable)? window.input);
                exprs.extend(window.partition.$iter());
                keys.extend(window.order.$iter());
                for WindowCall { call, frame: Frame { start, end, .. }, .. } in window.calls.$iter() {
                    calls.push(call);
                    for bound in [start, end] {
                        if let FrameBound::Offset { offset, .. } = bound {
                            exprs.push(offset);
                        }
                    }
                }
            }
            Node::Distinct { input, keys } => {
                inputs.push(input);
                exprs.extend(keys);
            }
            Node::Sort { input, keys: order } => {
                inputs.push(input);
                keys.extend(order);
            }
            Node::Limit { input, offset, count, ties } => {
                inputs.push(input);
                exprs.extend(offset.$iter().chain(count).chain(ties));
            }
            Node::SetOperation { inputs: queries, .. } => {
                inputs.extend(queries.$iter().map(|query| &$($mutable)? query.root));
            }
            Node::With { ctes, body } => {
                inputs.extend(ctes.$iter().map(|cte| &$($mutable)? cte.query.root));
                inputs.push(body);
            }
            Node::Recursive { initial, step, .. } => {
                inputs.extend([&$($mutable)? initial.root, &$($mutable)? step.root]);
            }
            Node::Modify(modify) => {
                inputs.push(&$($mutable)? modify.input);
                for (condition, action) in modify.actions.$iter() {
                    exprs.extend(condition);
                    match action {
                        Action::Insert(row, Some(OnConflict { update, condition, .. })) => {
                            exprs.extend(condition);
                            definitions.extend([row].into_iter().chain(update).flat_map(|row| row.steps.$iter()));
                        }
                        Action::Insert(row, None) | Action::Update(row) => definitions.extend(row.steps.$iter()),
                        Action::Delete | Action::Nothing => {}
                    }
                }
            }
        }
        for AggregateCall { args, order, filter, .. } in calls {
            exprs.extend(args.$iter().chain(filter));
            keys.extend(order);
        }
        exprs.extend(keys.into_iter().map(|key| &$($mutable)? key.expr));
        exprs.extend(definitions.into_iter().map(|(_, expr)| expr));
        (inputs, exprs)
    }};
}

impl Node {
    /// Returns one row of no columns.
    #[must_use]
    pub fn unit() -> Self {
        Self::Values { rows: vec![Vec::new()], columns: Vec::new() }
    }

    /// Returns the direct inputs, and the operator's own expressions in no particular order.
    #[must_use]
    pub fn parts(&self) -> (Vec<&Self>, Vec<&Expr>) {
        parts!(self, iter)
    }

    /// Returns the same as [`Node::parts`], mutably.
    pub fn parts_mut(&mut self) -> (Vec<&mut Self>, Vec<&mut Expr>) {
        parts!(self, iter_mut, mut)
    }

    /// Visits all expressions in this tree, as [`Expr::walk`] does.
    pub fn walk_expressions(&self, visit: &mut dyn FnMut(&Expr)) {
        let (inputs, exprs) = self.parts();
        inputs.into_iter().for_each(|input| input.walk_expressions(visit));
        exprs.into_iter().for_each(|expr| expr.walk(visit));
    }
}
