//! The syntax tree of queries and data changes. Names are folded; nothing is resolved.

use crate::bound::{FrameExclusion, FrameUnit, JoinKind, SetOperator};
use crate::catalog::{QualifiedName, RowLock};
use kanjo_sql_types::SqlError;

/// A place in the query string, in characters, starting at 1. All positions are equal, so that
/// trees are compared by their content.
#[derive(Clone, Copy, Debug, Default)]
pub struct Position(pub usize);

impl PartialEq for Position {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Position {
    /// Gives this position to an error that has none.
    #[must_use]
    pub fn locate(self, error: SqlError) -> SqlError {
        let position = error.position.or(Some(self.0));
        error.at(position)
    }
}

/// A whole statement is a query, whose body may be a data change.
pub type Statement = Query;

/// A query or data change with the clauses that surround it.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    pub(crate) with: Option<With>,
    pub(crate) body: Body,
    pub(crate) order: Vec<OrderItem>,
    pub(crate) offset: Option<Expr>,
    pub(crate) limit: Option<Expr>,
    pub(crate) with_ties: bool,
    /// Each clause such as `FOR UPDATE`, with the names after `OF`.
    pub(crate) locks: Vec<(RowLock, Vec<String>)>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct With {
    pub is_recursive: bool,
    pub ctes: Vec<Cte>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Cte {
    pub alias: Alias,
    pub is_materialized: Option<bool>,
    pub query: Query,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Body {
    Select(Box<Select>),
    Values(Vec<Vec<Expr>>),
    /// Set operations that apply from left to right.
    SetOperations(Box<Query>, Vec<SetOperand>),
    Change(Box<Change>),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SetOperand {
    pub operator: SetOperator,
    pub is_all: bool,
    pub query: Query,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Select {
    /// The expressions of `DISTINCT ON`; none for `DISTINCT`.
    pub distinct: Option<Vec<Expr>>,
    pub items: Vec<SelectItem>,
    pub from: Vec<FromItem>,
    pub condition: Option<Expr>,
    pub group: Vec<GroupItem>,
    pub is_group_distinct: bool,
    pub having: Option<Expr>,
    pub windows: Vec<(String, Window)>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SelectItem {
    pub expr: Expr,
    pub alias: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct OrderItem {
    pub expr: Expr,
    pub is_descending: bool,
    pub nulls_first: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum GroupItem {
    /// An expression, a parenthesized list or `()`.
    Keys(Vec<Expr>),
    Rollup(Vec<Vec<Expr>>),
    Cube(Vec<Vec<Expr>>),
    Sets(Vec<GroupItem>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Window {
    pub base: Option<String>,
    pub partition: Vec<Expr>,
    pub order: Vec<OrderItem>,
    pub frame: Option<Frame>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Over {
    Name(String),
    Window(Window),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Frame {
    pub unit: FrameUnit,
    pub start: FrameBound,
    pub end: FrameBound,
    pub exclusion: FrameExclusion,
}

/// One end of a frame. Without an offset, it is `UNBOUNDED`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum FrameBound {
    Preceding(Option<Expr>),
    CurrentRow,
    Following(Option<Expr>),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Alias {
    pub name: String,
    pub columns: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct FromItem {
    pub source: Source,
    pub alias: Option<Alias>,
    pub position: Position,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Source {
    Table {
        name: QualifiedName,
        as_of: Option<Box<Expr>>,
    },
    Query {
        query: Box<Query>,
        is_lateral: bool,
    },
    /// `types` are those of the alias's columns, if it is a column definition list.
    Functions {
        calls: Vec<Expr>,
        has_ordinality: bool,
        types: Vec<TypeName>,
    },
    Join(Box<Join>),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Join {
    pub kind: JoinKind,
    pub left: FromItem,
    pub right: FromItem,
    pub constraint: JoinConstraint,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum JoinConstraint {
    Cross,
    On(Expr),
    Using { columns: Vec<String>, alias: Option<String> },
    Natural,
}

/// `INSERT`, `UPDATE`, `DELETE` or `MERGE`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Change {
    pub table: QualifiedName,
    pub alias: Option<String>,
    pub position: Position,
    pub kind: ChangeKind,
    pub returning: Option<Vec<SelectItem>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ChangeKind {
    Insert(Insert, Option<OnConflict>),
    Update { assignments: Vec<Assignment>, from: Vec<FromItem>, condition: Option<Expr> },
    Delete { using: Vec<FromItem>, condition: Option<Expr> },
    Merge { source: FromItem, condition: Expr, clauses: Vec<MergeClause> },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Insert {
    pub columns: Vec<String>,
    pub overriding: Option<Overriding>,
    /// `None` for `DEFAULT VALUES`.
    pub source: Option<Query>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Overriding {
    SystemValue,
    UserValue,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct OnConflict {
    pub target: Option<ConflictTarget>,
    /// `None` for `DO NOTHING`.
    pub assignments: Option<Vec<Assignment>>,
    pub condition: Option<Expr>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ConflictTarget {
    Columns(Vec<Expr>, Option<Expr>),
    Constraint(String),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Assignment {
    Column(String, Expr),
    Row(Vec<String>, Expr),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MergeClause {
    pub is_matched: bool,
    pub condition: Option<Expr>,
    pub action: MergeAction,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum MergeAction {
    Insert(Insert),
    Update(Vec<Assignment>),
    Delete,
    Nothing,
}

/// The name of a type. SQL's own spellings are translated to the names in `pg_type`.
#[derive(Clone, Debug, PartialEq)]
pub struct TypeName {
    /// The name of the type or of its elements.
    pub name: QualifiedName,
    /// The numbers between parentheses.
    pub modifiers: Vec<i64>,
    /// The fields of an `interval`, such as `day to second`.
    pub fields: Option<&'static str>,
    /// Whether it is an array.
    pub is_array: bool,
    /// The place of the name.
    pub position: Position,
}

/// An expression.
#[derive(Clone, Debug, PartialEq)]
pub struct Expr {
    pub(crate) kind: ExprKind,
    /// Its place, or that of its operator.
    pub position: Position,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ExprKind {
    Null,
    Bool(bool),
    /// A number, with its sign.
    Number(String),
    String(String),
    Parameter(usize),
    Default,
    /// A dotted name.
    Name(Vec<String>),
    /// `*`, after the names that qualify it.
    Star(Vec<String>),
    /// `(record).field`, or `(record).*`.
    Field(Box<Expr>, Option<String>),
    Element(Box<Expr>, Box<Expr>),
    Slice {
        array: Box<Expr>,
        lower: Option<Box<Expr>>,
        upper: Option<Box<Expr>>,
    },
    Cast(Box<Expr>, Box<TypeName>),
    Collate(Box<Expr>, QualifiedName),
    Prefix(String, Box<Expr>),
    Infix(String, Box<Expr>, Box<Expr>),
    /// `ANY` or `ALL` of an array, or of a subquery if `right` is one. `IN (query)` is `= ANY`.
    Quantified {
        operator: String,
        left: Box<Expr>,
        right: Box<Expr>,
        is_all: bool,
    },
    In {
        operand: Box<Expr>,
        list: Vec<Expr>,
        is_negated: bool,
    },
    Between {
        operands: Box<[Expr; 3]>,
        is_symmetric: bool,
        is_negated: bool,
    },
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    IsNull {
        operand: Box<Expr>,
        is_negated: bool,
    },
    /// `IS TRUE`, `IS FALSE` or, without a value, `IS UNKNOWN`.
    IsBool {
        operand: Box<Expr>,
        value: Option<bool>,
        is_negated: bool,
    },
    IsDistinct(Box<Expr>, Box<Expr>),
    Case {
        operand: Option<Box<Expr>>,
        branches: Vec<(Expr, Expr)>,
        otherwise: Option<Box<Expr>>,
    },
    Call(Box<Call>),
    /// A construct that is written like a call, by its keyword.
    Special(Special, Vec<Expr>),
    /// A value that is written as a keyword, such as `current_date`, with its precision.
    Keyword(&'static str, Option<i64>),
    Array(Vec<Expr>),
    Row(Vec<Expr>),
    Subquery(Box<Query>),
    Exists(Box<Query>),
    ArraySubquery(Box<Query>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Special {
    Coalesce,
    Greatest,
    Least,
    NullIf,
    Grouping,
}

impl Special {
    pub const ALL: [Self; 5] =
        [Self::Coalesce, Self::Greatest, Self::Least, Self::NullIf, Self::Grouping];

    pub fn keyword(self) -> &'static str {
        match self {
            Self::Coalesce => "coalesce",
            Self::Greatest => "greatest",
            Self::Least => "least",
            Self::NullIf => "nullif",
            Self::Grouping => "grouping",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Call {
    pub name: QualifiedName,
    pub args: Vec<Expr>,
    /// The names of the last arguments.
    pub arg_names: Vec<String>,
    pub is_star: bool,
    pub is_distinct: bool,
    pub order: Vec<OrderItem>,
    pub within_group: Vec<OrderItem>,
    pub filter: Option<Expr>,
    pub over: Option<Over>,
}

impl Call {
    /// Creates a call with positional arguments and no clauses.
    pub fn plain(name: QualifiedName, args: Vec<Expr>) -> Self {
        let (arg_names, order, within_group) = Default::default();
        Self {
            name,
            args,
            arg_names,
            is_star: false,
            is_distinct: false,
            order,
            within_group,
            filter: None,
            over: None,
        }
    }
}

impl From<Body> for Query {
    fn from(body: Body) -> Self {
        Self {
            with: None,
            body,
            order: Vec::new(),
            offset: None,
            limit: None,
            with_ties: false,
            locks: Vec::new(),
        }
    }
}

impl Query {
    /// Returns whether its body is an `INSERT`, `UPDATE`, `DELETE` or `MERGE`.
    #[must_use]
    pub fn is_change(&self) -> bool {
        matches!(self.body, Body::Change(_))
    }

    /// Returns whether it is a query or has `RETURNING`.
    #[must_use]
    pub fn returns_rows(&self) -> bool {
        !matches!(&self.body, Body::Change(change) if change.returning.is_none())
    }

    /// Returns whether it has no clause besides its body.
    pub(crate) fn is_bare(&self) -> bool {
        self.with.is_none()
            && self.order.is_empty()
            && self.offset.is_none()
            && self.limit.is_none()
            && self.locks.is_empty()
    }
}
