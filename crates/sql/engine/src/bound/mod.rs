//! The bound statement: a tree of relational operators and typed expressions, without names.
//!
//! # Invariants
//! - Every column has a [`ColumnId`] that is unique in the statement and defined in one place.
//!   Expressions refer to columns only by id, so a subtree can be moved without renumbering.
//! - A subtree may refer to columns of the enclosing queries, and the right side of a join to those
//!   of its left side (`LATERAL`). Such references are not marked.
//! - All conversions are explicit. Values that an operator compares with each other have one type,
//!   which has equality or an order as needed, so the order of [`Datum`] applies.
//! - Aggregates, window functions and set-returning functions occur only in their operators.

mod equality;
mod expression;
mod node;
mod text;

pub use expression::{CallForm, Expr, ExprKind, Subquery, SubqueryKind};
pub use node::{
    Action, Aggregate, AggregateCall, Cte, CteId, Frame, FrameBound, FrameExclusion, FrameUnit,
    FunctionScan, Grouping, JoinKind, LockedTable, Modify, NewRow, Node, OnConflict, Query,
    SetOperator, SortKey, Window, WindowCall,
};

use crate::catalog::QualifiedName;
use crate::syntax::ast::Position;
use kanjo_sql_types::function::{Function, Volatility};
use kanjo_sql_types::{Datum, Modifier, Type};
use std::collections::{BTreeMap, BTreeSet};

/// Identifies a column within a statement. Ids are dense, starting at 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ColumnId(pub usize);

/// A query or a data-modifying statement.
#[derive(Clone)]
pub struct Statement {
    /// The command.
    pub kind: StatementKind,
    /// The rows. Unless this is a `SELECT`, there is one for each changed row, and they have no
    /// columns without `RETURNING`.
    pub query: Query,
    /// The result columns, or `None` if the statement returns no rows.
    pub columns: Option<Vec<OutputColumn>>,
    /// The type of each parameter.
    pub parameters: Vec<Type>,
    /// The number of column ids in use.
    pub column_count: usize,
    /// Whether it contains a [`Node::Modify`].
    pub writes: bool,
    /// Whether it contains a [`Node::Lock`].
    pub locks_rows: bool,
    /// The greatest volatility of its functions and casts.
    pub volatility: Volatility,
    /// The objects that it names.
    pub dependencies: Dependencies,
}

/// The command of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are SQL's commands")]
pub enum StatementKind {
    Select,
    Insert,
    Update,
    Delete,
    Merge,
}

/// A column of a statement's result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputColumn {
    /// The name.
    pub name: String,
    /// The type.
    pub ty: Type,
    /// The type modifier.
    pub modifier: Modifier,
    /// The table's OID and the column's number, starting at 1, if it is a column of a table.
    pub origin: Option<(u32, i16)>,
}

/// The objects that a statement uses.
#[derive(Clone, Debug, Default)]
pub struct Dependencies {
    /// The OIDs of the tables that its own text names, with the positions of the columns it reads.
    pub tables: BTreeMap<u32, BTreeSet<usize>>,
    /// The OIDs of the tables whose primary key lets its own text use an ungrouped column.
    pub grouped_keys: BTreeSet<u32>,
    /// The OIDs of the views that its own text names.
    pub views: BTreeSet<u32>,
    /// The names of those tables and views, each at the place where its `[ONLY] name` starts.
    pub names: Vec<(Position, QualifiedName)>,
    /// The user-defined types that its own text names, each at the place of its name.
    pub types: Vec<(Position, Type)>,
    /// The string literals of its own text whose values depend on the session, such as `'now'` or
    /// a `timestamptz`, and those of `regclass` and of enums, with their values. As in PostgreSQL,
    /// a cached plan keeps them.
    pub literals: Vec<(Position, Datum, Type)>,
    /// The functions and operators that it calls, also through views.
    pub functions: Vec<&'static Function>,
    /// Whether it has `FOR SYSTEM_TIME`, which binding resolves. Such a statement must not be
    /// cached.
    pub reads_past: bool,
    /// Whether `FOR SYSTEM_TIME` has a parameter whose value was not given. Such a statement can be
    /// described, but not executed.
    pub needs_values: bool,
}
