//! Whether two expressions are the same, as `GROUP BY`, `ORDER BY` and `DISTINCT` must know.

use super::Binder;
use crate::bound::{AggregateCall, Expr, SortKey, Subquery};
use std::ptr;

impl Binder<'_> {
    /// Compares two expressions of one query.
    pub fn is_same(&self, a: &Expr, b: &Expr) -> bool {
        // The same text has the same meaning throughout a query.
        let text = |it: &Subquery| it.query.columns.first().and_then(|id| self.subqueries.get(id));
        a.is_same_given(b, &mut Vec::new(), &|a, b| text(a).is_some() && text(a) == text(b))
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
}
