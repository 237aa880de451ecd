//! Whether two expressions are the same.

use super::{ColumnId, Expr, ExprKind, Subquery};
use std::mem::discriminant;
use std::ptr;

impl Expr {
    /// Compares two expressions. `locals` pairs the columns of the first with those that stand for
    /// them in the second. `is_same_query` compares the queries of two subqueries.
    pub(crate) fn is_same_given(
        &self,
        other: &Self,
        locals: &mut Vec<(ColumnId, ColumnId)>,
        is_same_query: &dyn Fn(&Subquery, &Subquery) -> bool,
    ) -> bool {
        use ExprKind as Kind;
        let (a, b) = (self, other);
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
            (Kind::Subquery(a), Kind::Subquery(b)) => {
                locals.extend(a.query.columns.iter().copied().zip(b.query.columns.iter().copied()));
                discriminant(&a.kind) == discriminant(&b.kind) && is_same_query(a, b)
            }
            (Kind::Subplan { .. }, _) => false,
            // The types and operands determine the other operations.
            _ => true,
        };
        is_same_operation && {
            let (a, b) = (a.operands(), b.operands());
            a.len() == b.len()
                && a.into_iter().zip(b).all(|(a, b)| a.is_same_given(b, locals, is_same_query))
        }
    }
}
