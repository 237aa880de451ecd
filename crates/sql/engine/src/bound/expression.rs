//! Typed scalar expressions.

use super::{ColumnId, Query};
use kanjo_sql_types::cast::{Cast, Context};
use kanjo_sql_types::function::{Function, Volatility};
use kanjo_sql_types::{Datum, Modifier, RecordField, Type};
use std::sync::Arc;

/// An expression with its type.
#[derive(Clone)]
pub struct Expr {
    /// The operation.
    pub kind: ExprKind,
    /// The type of the result.
    pub ty: Type,
    /// The type modifier that the result is known to satisfy.
    pub modifier: Modifier,
}

/// The operation of an [`Expr`].
#[derive(Clone)]
#[allow(missing_docs, reason = "each variant's comment describes its fields")]
pub enum ExprKind {
    /// A value.
    Constant(Datum),
    /// A parameter; `$1` is 0.
    Parameter(usize),
    /// A column.
    Column(ColumnId),
    /// A scalar function or operator. Defaults are filled in, and named arguments are in order.
    Call { function: &'static Function, args: Vec<Expr>, form: CallForm },
    /// Converts a value that is not NULL with `cast`, if any, and then applies the expression's
    /// modifier, if any, as `context` demands.
    Cast { operand: Box<Expr>, cast: Option<Cast>, context: Context },
    /// `COLLATE "C"`, which evaluates to its operand.
    CollateC(Box<Expr>),
    /// Evaluates `value` once, as the column `id` of `body`.
    Let { id: ColumnId, value: Box<Expr>, body: Box<Expr> },
    /// `AND` of any number of operands.
    And(Vec<Expr>),
    /// `OR` of any number of operands.
    Or(Vec<Expr>),
    /// `NOT`.
    Not(Box<Expr>),
    /// `IS [NOT] NULL`. A record is null if all its fields are, and not null if none is.
    IsNull { operand: Box<Expr>, is_negated: bool },
    /// `IS [NOT] TRUE` or `IS [NOT] FALSE`.
    IsBool { operand: Box<Expr>, value: bool, is_negated: bool },
    /// `IS DISTINCT FROM`, where `equal` compares two values that are not NULL.
    IsDistinct { equal: &'static Function, left: Box<Expr>, right: Box<Expr> },
    /// `NULLIF`: NULL if `equal` is true of the operands, otherwise `left`.
    NullIf { equal: &'static Function, left: Box<Expr>, right: Box<Expr> },
    /// `left op ANY (array)` or `left op ALL (array)`. `IN` lists also take this form.
    Quantified { operator: &'static Function, left: Box<Expr>, array: Box<Expr>, is_all: bool },
    /// `CASE`: the result of the first branch whose condition is true.
    Case { branches: Vec<(Expr, Expr)>, otherwise: Box<Expr> },
    /// `COALESCE`.
    Coalesce(Vec<Expr>),
    /// `GREATEST` or `LEAST`, which skip NULLs.
    Extreme { args: Vec<Expr>, is_greatest: bool },
    /// `ARRAY[…]`.
    Array(Vec<Expr>),
    /// `array[index]`, where the index is an `integer`.
    Element { array: Box<Expr>, index: Box<Expr> },
    /// `array[lower:upper]`, where the bounds are `integer`s.
    Slice { array: Box<Expr>, lower: Option<Box<Expr>>, upper: Option<Box<Expr>> },
    /// A row value.
    Row { fields: Arc<[RecordField]>, values: Vec<Expr> },
    /// A field of a record, or NULL if the record is.
    Field { record: Box<Expr>, index: usize },
    /// A subquery.
    Subquery(Box<Subquery>),
    /// Only in plans: the result of a planned subquery, or of a look-up of `args` in its rows.
    Subplan { index: usize, args: Vec<Expr> },
}

/// How a call is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallForm {
    /// `name(arguments)`.
    Function,
    /// A prefix or infix operator.
    Operator,
    /// A keyword, such as `CURRENT_TIMESTAMP`.
    Keyword(&'static str),
}

/// A query in an expression.
#[derive(Clone)]
pub struct Subquery {
    /// How its rows become a value.
    pub kind: SubqueryKind,
    /// The query.
    pub query: Query,
}

/// How the rows of a [`Subquery`] become a value.
#[derive(Clone)]
pub enum SubqueryKind {
    /// The only column of the only row: NULL if there is no row, 21000 if there are several.
    Scalar,
    /// Whether there is a row.
    Exists,
    /// The array of the values of the only column.
    Array,
    /// The `OR`, over all rows, of a test that refers to the query's columns. `x IN (query)` has
    /// the test `x = column`, where `x` is not volatile; `x op ALL (query)` is `NOT` of this with a
    /// negated test.
    Any(Expr),
}

/// Lists the operands of an expression, by shared or by mutable reference.
macro_rules! operands {
    ($kind:expr, $iter:ident $(, $mutable:tt)?) => {
        match $kind {
            ExprKind::Constant(_) | ExprKind::Parameter(_) | ExprKind::Column(_) => Vec::new(),
            ExprKind::Call { args, .. }
            | ExprKind::And(args)
            | ExprKind::Or(args)
            | ExprKind::Coalesce(args)
            | ExprKind::Extreme { args, .. }
            | ExprKind::Array(args)
            | ExprKind::Subplan { args, .. }
            | ExprKind::Row { values: args, .. } => args.$iter().collect(),
            ExprKind::Cast { operand, .. }
            | ExprKind::CollateC(operand)
            | ExprKind::Not(operand)
            | ExprKind::IsNull { operand, .. }
            | ExprKind::IsBool { operand, .. }
            | ExprKind::Field { record: operand, .. } => vec![&$($mutable)? **operand],
            ExprKind::Let { value: left, body: right, .. }
            | ExprKind::IsDistinct { left, right, .. }
            | ExprKind::NullIf { left, right, .. }
            | ExprKind::Quantified { left, array: right, .. }
            | ExprKind::Element { array: left, index: right } => {
                vec![&$($mutable)? **left, &$($mutable)? **right]
            }
            ExprKind::Case { branches, otherwise } => {
                let branches = branches.$iter().flat_map(|(condition, result)| [condition, result]);
                branches.chain([&$($mutable)? **otherwise]).collect()
            }
            ExprKind::Slice { array, lower, upper } => {
                let operands = [array].into_iter().chain(lower).chain(upper);
                operands.map(|operand| &$($mutable)? **operand).collect()
            }
            ExprKind::Subquery(subquery) => match &$($mutable)? subquery.kind {
                SubqueryKind::Any(test) => vec![test],
                SubqueryKind::Scalar | SubqueryKind::Exists | SubqueryKind::Array => Vec::new(),
            },
        }
    };
}

impl Expr {
    /// Creates an expression without a type modifier.
    #[must_use]
    pub fn new(kind: ExprKind, ty: Type) -> Self {
        Self { kind, ty, modifier: Modifier::None }
    }

    /// Creates a constant.
    pub fn constant(value: impl Into<Datum>, ty: Type) -> Self {
        Self::new(ExprKind::Constant(value.into()), ty)
    }

    /// Creates a reference to a column.
    #[must_use]
    pub fn column(id: ColumnId, ty: Type) -> Self {
        Self::new(ExprKind::Column(id), ty)
    }

    /// Returns the type of the result.
    #[must_use]
    pub fn ty(&self) -> Type {
        self.ty
    }

    /// Returns the direct operands, which include the test of a subquery but not its query.
    #[must_use]
    pub fn operands(&self) -> Vec<&Self> {
        operands!(&self.kind, iter)
    }

    /// Returns the same as [`Expr::operands`], mutably.
    pub fn operands_mut(&mut self) -> Vec<&mut Self> {
        operands!(&mut self.kind, iter_mut, mut)
    }

    /// Returns whether it can be written twice: it has no subquery and no volatile call.
    #[must_use]
    pub fn is_repeatable(&self) -> bool {
        match &self.kind {
            ExprKind::Subquery(_) => false,
            ExprKind::Call { function, .. } if function.volatility == Volatility::Volatile => false,
            _ => self.operands().into_iter().all(Self::is_repeatable),
        }
    }

    /// Visits this expression and all within it, including those of subqueries, parents first.
    pub fn walk(&self, visit: &mut dyn FnMut(&Self)) {
        visit(self);
        if let ExprKind::Subquery(subquery) = &self.kind {
            subquery.query.root.walk_expressions(visit);
        }
        self.operands().into_iter().for_each(|operand| operand.walk(visit));
    }
}
