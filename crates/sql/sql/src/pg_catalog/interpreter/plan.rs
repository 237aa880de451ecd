//! The executable plan of a catalog query.
//!
//! A `SELECT` runs as a nested-loop join, in the order chosen by the binder. The columns it needs
//! from all sources are stored in one row of *slots*, along with computed values (aggregates,
//! window functions and set-returning functions).

use super::function::{Function, SetFunction};
use super::value::Datum;
use crate::pg_catalog::tables::table::Table;
use pgwire::api::Type;
use std::sync::Arc;

/// A comparison operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessEqual,
    Greater,
    GreaterEqual,
    /// `LIKE`, or `ILIKE` if `true`.
    Like(bool),
    NotLike(bool),
    /// A regular expression match, case-insensitive if `true`.
    Matches(bool),
    NotMatches(bool),
}

/// The way an expression uses a subquery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SubqueryKind {
    /// A scalar subquery.
    Value,
    /// `EXISTS`.
    Exists,
    /// All values of its single column, as an array.
    Array,
}

/// An expression.
pub(crate) enum Node {
    Constant(Datum),
    Parameter(usize),
    /// A slot reference: the number of enclosing queries to go up, and the slot index.
    Slot(usize, usize),
    Call(&'static Function, Vec<Node>),
    Cast(Box<Node>, Type, Type),
    Compare(Comparison, Box<Node>, Box<Node>),
    /// An `ANY` or `ALL` comparison with the elements of an array.
    Quantified {
        comparison: Comparison,
        left: Box<Node>,
        right: Box<Node>,
        all: bool,
    },
    IsDistinct(Box<Node>, Box<Node>),
    IsNull(Box<Node>),
    And(Box<Node>, Box<Node>),
    Or(Box<Node>, Box<Node>),
    Not(Box<Node>),
    Case(Vec<(Node, Node)>, Box<Node>),
    /// `CASE x WHEN …`: selects the first branch whose value equals the operand.
    Switch(Box<Node>, Vec<(Node, Node)>, Box<Node>),
    Between(Box<Node>, Box<Node>, Box<Node>),
    /// `NULLIF`: the first value, or null if it equals the second.
    NullIf(Box<Node>, Box<Node>),
    Coalesce(Vec<Node>),
    Array(Vec<Node>),
    /// An array element: the array, the subscript, and the array's lower bound.
    Subscript(Box<Node>, Box<Node>, i64),
    Query(SubqueryKind, Arc<Plan>),
}

/// The name and type of an output column.
#[derive(Debug, Clone)]
pub(crate) struct OutputColumn {
    pub name: String,
    pub ty: Type,
}

/// A sort key: its column, direction and null ordering.
#[derive(Clone, Copy)]
pub(crate) struct SortKey {
    pub column: usize,
    pub descending: bool,
    pub nulls_first: bool,
}

/// A query plan. Its rows may have extra, unnamed columns that serve only as sort keys.
pub(crate) struct Plan {
    /// The key under which its results are cached while the statement runs.
    pub id: usize,
    pub columns: Vec<OutputColumn>,
    pub body: Body,
    pub order: Vec<SortKey>,
    pub offset: Option<Node>,
    pub limit: Option<Node>,
    /// Whether it references no enclosing query, in which case it runs only once.
    pub is_uncorrelated: bool,
}

pub(crate) enum Body {
    Select(Box<Select>),
    Values(Vec<Vec<Node>>),
    /// A set operation on two queries.
    SetOperation {
        left: Arc<Plan>,
        right: Arc<Plan>,
        kind: SetOperation,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SetOperation {
    All,
    Union,
    Except,
    Intersect,
}

/// A source of rows.
pub(crate) enum Source {
    Table(&'static Table),
    Plan(Arc<Plan>),
    /// A set-returning function, `WITH ORDINALITY` if `true`.
    Series(SetFunction, Vec<Node>, bool),
}

/// One level of the nested-loop join.
pub(crate) struct JoinStep {
    pub source: Source,
    /// The (slot, column) pairs to fill from each source row.
    pub slots: Vec<(usize, usize)>,
    /// An equality look-up: the column and the value to find.
    pub lookup: Option<(usize, Node)>,
    /// The `ON` conditions of a `LEFT JOIN`. If no row matches, the slots are set to null.
    pub left_join_on: Option<Vec<Node>>,
    /// Filters applied after the join.
    pub conditions: Vec<Node>,
}

pub(crate) struct Select {
    /// Number of slots in a row.
    pub width: usize,
    /// Conditions that reference no source.
    pub conditions: Vec<Node>,
    pub steps: Vec<JoinStep>,
    pub groups: Option<Grouping>,
    pub windows: Vec<Window>,
    /// The set-returning functions in the select list, with their slots.
    pub series: Vec<(usize, SetFunction, Vec<Node>)>,
    pub output: Vec<Node>,
    pub is_distinct: bool,
}

/// A grouping key: an output column or another expression.
pub(crate) enum GroupKey {
    Output(usize),
    Expression(Node),
}

pub(crate) struct Grouping {
    pub by: Vec<GroupKey>,
    pub aggregates: Vec<Aggregate>,
    pub having: Option<Node>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AggregateKind {
    Count,
    Min,
    Max,
    Sum,
    Array,
    Text,
    And,
    Or,
}

pub(crate) struct Aggregate {
    pub slot: usize,
    pub kind: AggregateKind,
    /// The arguments; empty for `count(*)`.
    pub arguments: Vec<Node>,
    pub filter: Option<Node>,
    pub is_distinct: bool,
    /// The expressions that order the input, descending if `true`.
    pub order: Vec<(Node, bool)>,
}

/// `row_number()`.
pub(crate) struct Window {
    pub slot: usize,
    pub partition_by: Vec<Node>,
    pub order: Vec<(Node, bool)>,
}
