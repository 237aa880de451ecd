//! Whether two expressions are the same, as `GROUP BY`, `ORDER BY` and `DISTINCT` must know.

use super::Binder;
use crate::bound::{AggregateCall, ColumnId, Expr, ExprKind, SortKey};
use std::mem::discriminant;
use std::ptr;

impl Binder<'_> {
    /// Compares two expressions of one query.
    pub fn is_same(&self, a: &Expr, b: &Expr) -> bool {
        self.is_same_given(a, b, &mut Vec::new())
    }

    pub fn are_same(&self, a: &[Expr], b: &[Expr]) -> bool {
        a.len() == b.len() && a.iter().zip(b).all(|(a, b)| self.is_same(a, b))
    }

    pub fn is_same_call(&self, a: &AggregateCall, b: &AggregateCall) -> bool {
        let is_same_key = |(a, b): (&SortKey, &SortKey)| {
            (a.is_descending, a.nulls_first) == (b.is_descending, b.nulls_first)
                && self.is_same(&a.expr, &b.expr)
        };
        ptr::eq(a.function, b.function)
            && (a.is_distinct, a.order.len()) == (b.is_distinct, b.order.len())
            && self.are_same(&a.args, &b.args)
            && self.are_same(a.filter.as_slice(), b.filter.as_slice())
            && a.order.iter().zip(&b.order).all(is_same_key)
    }

    /// `locals` pairs the columns that the two expressions define themselves.
    fn is_same_given(&self, a: &Expr, b: &Expr, locals: &mut Vec<(ColumnId, ColumnId)>) -> bool {
        use ExprKind as Kind;
        if (a.ty, a.modifier, discriminant(&a.kind)) != (b.ty, b.modifier, discriminant(&b.kind)) {
            return false;
        }
        let is_same_operation = match (&a.kind, &b.kind) {
            (Kind::Constant(a), Kind::Constant(b)) => a.is_identical(b),
            (Kind::Column(a), Kind::Column(b)) => a == b || locals.contains(&(*a, *b)),
            (Kind::Parameter(a), Kind::Parameter(b))
            | (Kind::Field { index: a, .. }, Kind::Field { index: b, .. }) => a == b,
            (Kind::Call { function: a, .. }, Kind::Call { function: b, .. }) => ptr::eq(*a, *b),
            (
                Kind::Quantified { operator: a, is_all: x, .. },
                Kind::Quantified { operator: b, is_all: y, .. },
            ) => ptr::eq(*a, *b) && x == y,
            (Kind::IsNull { is_negated: a, .. }, Kind::IsNull { is_negated: b, .. })
            | (Kind::Extreme { is_greatest: a, .. }, Kind::Extreme { is_greatest: b, .. }) => {
                a == b
            }
            (
                Kind::IsBool { value: a, is_negated: x, .. },
                Kind::IsBool { value: b, is_negated: y, .. },
            ) => (a, x) == (b, y),
            (Kind::Slice { lower: a, .. }, Kind::Slice { lower: b, .. }) => {
                a.is_some() == b.is_some()
            }
            (Kind::Row { fields: a, .. }, Kind::Row { fields: b, .. }) => a == b,
            (Kind::Let { id: a, .. }, Kind::Let { id: b, .. }) => {
                locals.push((*a, *b));
                true
            }
            // The same text has the same meaning throughout a query.
            (Kind::Subquery(a), Kind::Subquery(b)) => {
                locals.extend(a.query.columns.iter().copied().zip(b.query.columns.iter().copied()));
                let [x, y] = [a, b].map(|subquery| {
                    subquery.query.columns.first().and_then(|id| self.subqueries.get(id))
                });
                discriminant(&a.kind) == discriminant(&b.kind) && x.is_some() && x == y
            }
            // The types and operands determine the other operations.
            _ => true,
        };
        is_same_operation && {
            let (a, b) = (a.operands(), b.operands());
            a.len() == b.len()
                && a.into_iter().zip(b).all(|(a, b)| self.is_same_given(a, b, locals))
        }
    }
}
