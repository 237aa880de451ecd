//! The operators of a plan.
//!
//! An execution has one register for each [`ColumnId`]. An operator yields a row by setting the
//! registers of its columns, so outer and lateral references need no mechanism of their own.
//! Operators are shared, because a running one keeps its description.

use crate::bound::{self, ColumnId, CteId, Expr, FunctionScan, SetOperator, SortKey};
use crate::catalog::Table;
use std::ops::Bound;
use std::sync::Arc;

/// A source of rows.
#[derive(Clone)]
pub(crate) enum Operator {
    Scan(Arc<Scan>),
    Values(Arc<Values>),
    Functions(Arc<Functions>),
    Filter(Arc<Filter>),
    /// A filter that does not depend on its input, and is evaluated once before it.
    Gate(Arc<Filter>),
    Project(Arc<Project>),
    Join(Arc<Join>),
    Lookup(Arc<Lookup>),
    AdaptiveLookup(Arc<AdaptiveLookup>),
    FullJoin(Arc<FullJoin>),
    Aggregate(Arc<Aggregate>),
    Window(Arc<Window>),
    Distinct(Arc<Distinct>),
    Sort(Arc<Sort>),
    Lock(Arc<Lock>),
    Limit(Arc<Limit>),
    SetOperation(Arc<SetOperation>),
    With(Arc<With>),
    CteScan(CteId, Arc<[ColumnId]>),
    Recursive(Arc<Recursive>),
    WorkTable(CteId, Arc<[ColumnId]>),
    Modify(Arc<Modify>),
}

macro_rules! operator_from {
    ($($name:ident),*) => {$(
        impl From<$name> for Operator {
            fn from(operator: $name) -> Self {
                Self::$name(Arc::new(operator))
            }
        }
    )*};
}

operator_from! {
    Scan, Values, Functions, Filter, Project, Join, Lookup, FullJoin, Aggregate, Window, Distinct,
    Sort, Lock, Limit, SetOperation, With, Recursive, Modify, AdaptiveLookup
}

/// An operator with its result columns.
#[derive(Clone)]
pub(crate) struct Query {
    pub root: Operator,
    pub columns: Vec<ColumnId>,
}

/// The place of a result that stays valid while the `free` columns keep their values.
pub(crate) struct Cache {
    pub slot: usize,
    pub free: Vec<ColumnId>,
}

pub(crate) struct Scan {
    pub table: Arc<dyn Table>,
    pub columns: Vec<ColumnId>,
    /// For each column, whether it is read.
    pub is_read: Vec<bool>,
    pub index: Option<IndexAccess>,
}

/// The part of an index that contains all rows that a scan needs.
pub(crate) struct IndexAccess {
    /// The position in the table's schema.
    pub index: usize,
    /// The possible values of each of the first columns.
    pub prefix: Vec<Vec<KeySource>>,
    /// The bounds of the next column.
    pub lower: Bound<Expr>,
    pub upper: Bound<Expr>,
    /// Whether it yields the order that was requested.
    pub is_ordered: bool,
    pub is_reversed: bool,
    /// In a log, the alternatives of each condition that its other indexes serve.
    pub conditions: Vec<Vec<IndexAccess>>,
}

impl IndexAccess {
    /// Returns the access to the rows with one of the `prefix` values of each first column.
    pub(crate) fn new(index: usize, prefix: Vec<Vec<KeySource>>) -> Self {
        let (lower, upper, conditions) = (Bound::Unbounded, Bound::Unbounded, Vec::new());
        Self { index, prefix, lower, upper, is_ordered: false, is_reversed: false, conditions }
    }

    /// Returns whether its own index narrows the scan.
    pub(crate) fn is_bounded(&self) -> bool {
        !self.prefix.is_empty()
            || !matches!((&self.lower, &self.upper), (Bound::Unbounded, Bound::Unbounded))
    }
}

/// Values of an index column, which are computed when the scan starts.
pub(crate) enum KeySource {
    Value(Expr),
    /// NULL, which `IS NULL` asks for.
    Null,
    /// The elements of an array.
    Elements(Expr),
    /// The members of a subplan's set.
    Members(usize),
}

pub(crate) struct Values {
    pub rows: Vec<Vec<Expr>>,
    pub columns: Vec<ColumnId>,
}

pub(crate) struct Functions {
    pub calls: Vec<FunctionScan>,
    pub ordinality: Option<ColumnId>,
}

pub(crate) struct Filter {
    pub input: Operator,
    pub conditions: Vec<Expr>,
}

pub(crate) struct Project {
    pub input: Operator,
    /// Computed in order; each may refer to the earlier ones.
    pub columns: Vec<(ColumnId, Expr)>,
}

/// Runs `right`, which includes the join conditions, for each row of `left`.
pub(crate) struct Join {
    pub left: Operator,
    pub right: Operator,
    /// For a left join, the columns that are NULL if `right` yields no row.
    pub padded: Option<Vec<ColumnId>>,
}

/// Keeps the rows of its input in a hash table, and yields those whose `keys` equal the `probes`.
/// As the right side of a join it makes a hash join. Without keys, it yields all rows.
pub(crate) struct Lookup {
    pub input: Operator,
    pub keys: Vec<Expr>,
    pub probes: Vec<Expr>,
    /// The columns that are kept.
    pub saved: Vec<ColumnId>,
    pub cache: Cache,
    /// Whether the input is filtered instead the first time, and if it does not fit in memory.
    pub is_optional: bool,
}

/// Looks rows of a log up through its indexes until that has cost as much as a scan, and from then
/// on in a hash table, if one can be built.
pub(crate) struct AdaptiveLookup {
    pub table: Arc<dyn Table>,
    pub indexed: Operator,
    /// The same rows from `lookup`.
    pub hashed: Operator,
    pub lookup: Arc<Lookup>,
}

pub(crate) struct FullJoin {
    pub left: Operator,
    /// The columns that are NULL in the right side's unmatched rows.
    pub padded: Vec<ColumnId>,
    pub right: Lookup,
    /// The conditions other than the keys.
    pub conditions: Vec<Expr>,
}

pub(crate) struct Aggregate {
    pub input: Operator,
    /// The description, whose own input is empty.
    pub spec: bound::Aggregate,
}

pub(crate) struct Window {
    pub input: Operator,
    /// The description, whose own input is empty.
    pub spec: bound::Window,
    /// The partition keys followed by the order.
    pub keys: Vec<SortKey>,
    pub saved: Vec<ColumnId>,
}

pub(crate) struct Distinct {
    pub input: Operator,
    pub keys: Vec<Expr>,
}

pub(crate) struct Sort {
    pub input: Operator,
    pub keys: Vec<SortKey>,
    pub saved: Vec<ColumnId>,
    /// The column in which a [`Limit`] says how many rows it will read.
    pub limit: Option<ColumnId>,
    /// The number of first keys by which the input is in order already.
    pub presorted: usize,
}

pub(crate) struct Lock {
    pub input: Operator,
    pub tables: Vec<bound::LockedTable>,
}

pub(crate) struct Limit {
    pub input: Operator,
    pub offset: Option<Expr>,
    pub count: Option<Expr>,
    pub ties: Vec<Expr>,
    /// Receives the number of rows that will be read, or NULL if that is unknown.
    pub total: ColumnId,
}

pub(crate) struct SetOperation {
    pub operator: SetOperator,
    pub is_all: bool,
    pub inputs: Vec<Query>,
    pub columns: Vec<ColumnId>,
}

pub(crate) struct With {
    /// The id, generation column and query of each common table expression.
    pub ctes: Vec<(CteId, ColumnId, Query)>,
    pub body: Operator,
}

pub(crate) struct Recursive {
    pub cte: CteId,
    /// The generation column of the work table.
    pub generation: ColumnId,
    pub initial: Query,
    pub step: Query,
    pub is_all: bool,
    pub columns: Vec<ColumnId>,
}

pub(crate) struct Modify {
    pub input: Operator,
    /// The description, whose own input is empty.
    pub spec: bound::Modify,
}

/// What an [`ExprKind::Subplan`](bound::ExprKind::Subplan) evaluates.
pub(crate) struct Subplan {
    pub kind: SubplanKind,
    pub cache: Cache,
    pub is_volatile: bool,
}

pub(crate) enum SubplanKind {
    Scalar(Query),
    Exists(Operator),
    Array(Query),
    /// The `OR` of a test over all rows.
    Any(Operator, Expr),
    /// `IN` over a hash table of the keys of all rows.
    InRows(Operator, Vec<Expr>),
    /// `IN` over a hash table of an array's elements.
    InArray(Expr),
}
