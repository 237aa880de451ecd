//! Matches the conditions of a scan with a partial index, or with one on expressions.
//!
//! Each indexed expression becomes an imaginary column, which replaces it in a copy of the
//! conditions. The index is then chosen like one on columns.
//!
//! # Invariants
//! - A partial index is used only if the conditions imply its predicate.

use super::Planner;
use super::access::{Access, Conditions};
use super::expression::constant;
use super::operator::KeySource;
use super::predicate::{Predicate, column_of, conjuncts, rejects_nulls, substitute};
use crate::bound::{ColumnId, Expr, ExprKind};
use crate::catalog::{ComputedIndex, Index};
use crate::execute::evaluate;
use kanjo_sql_types::Datum;
use kanjo_sql_types::builtins::comparison;

/// The greatest number of values of a column for which a predicate is evaluated.
const TRIED_VALUES_MAX: usize = 32;
/// The first id for the columns that an index's expressions define. No statement has so many.
const OWN_COLUMNS_START: usize = usize::MAX / 2;

fn is_same(indexed: &Expr, expr: &Expr) -> bool {
    indexed.is_same_given(expr, &mut Vec::new(), &|_, _| false)
}

/// Makes an index's expression read the `columns` of a scan instead of those of its table.
fn renumber(expr: &mut Expr, columns: &[ColumnId]) {
    if let ExprKind::Column(id) | ExprKind::Let { id, .. } = &mut expr.kind {
        *id = columns.get(id.0).copied().unwrap_or(ColumnId(OWN_COLUMNS_START + id.0));
    }
    expr.operands_mut().into_iter().for_each(|operand| renumber(operand, columns));
}

/// Replaces each occurrence of an indexed expression by its imaginary column.
fn replace_keys(expr: &mut Expr, keys: &[(ColumnId, Expr)]) {
    match keys.iter().find(|(_, key)| is_same(key, expr)) {
        Some((id, _)) => expr.kind = ExprKind::Column(*id),
        None => expr.operands_mut().into_iter().for_each(|operand| replace_keys(operand, keys)),
    }
}

/// Returns the values of an index column if they are few and constant.
fn constants(sources: &[KeySource]) -> Option<Vec<Datum>> {
    let mut values = Vec::new();
    for source in sources {
        match source {
            KeySource::Value(value) => values.push(constant(value)?.clone()),
            KeySource::Null => values.push(Datum::Null),
            KeySource::Elements(array) => {
                let Datum::Array(array) = constant(array)? else { return None };
                values.extend(array.elements.iter().take(TRIED_VALUES_MAX + 1).cloned());
            }
            KeySource::Members(_) => return None,
        }
    }
    (values.len() <= TRIED_VALUES_MAX).then_some(values)
}

impl Conditions<'_> {
    /// Returns the use of a computed index, with a description whose columns are positions in the
    /// returned list. That list begins with the `columns` of the scan.
    pub(super) fn computed_access(
        &self,
        position: usize,
        listed: &Index,
        computed: ComputedIndex,
        columns: &[ColumnId],
    ) -> Option<(Access, Index, Vec<ColumnId>)> {
        // The conditions have their constants folded, so the index's expressions must too.
        let mut folder = Planner::new(self.planner.env);
        let mut prepare = |mut expr: Expr| {
            renumber(&mut expr, columns);
            folder.lower(&mut expr).ok().filter(|()| folder.subplans.is_empty()).map(|()| expr)
        };
        let is_partial = computed.predicate.is_some();
        if let Some(predicate) = computed.predicate {
            let predicate = prepare(predicate)?;
            conjuncts(&predicate).into_iter().all(|it| self.imply(it)).then_some(())?;
        }
        let (mut columns, mut keys, mut positions) = (columns.to_vec(), Vec::new(), Vec::new());
        for key in computed.keys {
            let key = prepare(key)?;
            let known = column_of(&key).and_then(|id| columns.iter().position(|it| *it == id));
            positions.push(known.unwrap_or(columns.len()));
            if known.is_none() {
                let id = ColumnId(usize::MAX - keys.len());
                columns.push(id);
                keys.push((id, key));
            }
        }
        let replace = |predicate: &&Predicate| {
            let mut expr = predicate.expr.clone();
            replace_keys(&mut expr, &keys);
            self.planner.predicate(expr)
        };
        let replaced: Vec<_> = self.predicates.iter().map(replace).collect();
        let (predicates, own) =
            (replaced.iter().collect::<Vec<_>>(), columns.iter().copied().collect());
        let ComputedIndex { is_unique, is_ordered, .. } = computed;
        let index = Index { columns: positions, is_unique, is_ordered, ..listed.clone() };
        let conditions = Conditions { predicates: &predicates, own, ..*self };
        let mut access = conditions.access(position, &index, &columns);
        // A unique index usually covers most rows, such as all that are not marked as deleted.
        access.narrows_somewhat |= is_partial && (!is_unique || access.score > 0);
        Some((access, index, columns))
    }

    /// Returns whether the conditions imply an expression over the scan's columns.
    fn imply(&self, wanted: &Expr) -> bool {
        if self.predicates.iter().any(|known| is_same(wanted, &known.expr)) {
            return true;
        }
        if let ExprKind::Or(arms) = &wanted.kind
            && arms.iter().any(|arm| conjuncts(arm).into_iter().all(|it| self.imply(it)))
        {
            return true;
        }
        let read = self.planner.usage(wanted).free;
        let Some(&column) = read.first().filter(|_| read.len() == 1) else { return false };
        if matches!(&wanted.kind, ExprKind::IsNull { operand, is_negated: true } if column_of(operand).is_some())
        {
            return self.predicates.iter().any(|known| rejects_nulls(&known.expr, &read));
        }
        let holds_for = |value: Datum| {
            let mut expr = wanted.clone();
            substitute(&mut expr, &[(column, Expr::constant(value, wanted.ty))].into());
            evaluate(&expr, &[], self.planner.env) == Ok(Datum::Bool(true))
        };
        let mut possible = self.predicates.iter().filter_map(|it| self.values(&it.expr, column));
        // Only comparisons give the same result for all equal values, such as 1.0 and 1.00.
        self.only_compares(wanted)
            && possible.any(|it| constants(&it).is_some_and(|it| it.into_iter().all(holds_for)))
    }

    fn only_compares(&self, expr: &Expr) -> bool {
        match &expr.kind {
            ExprKind::Quantified { operator, left, array, .. } => {
                comparison(operator).is_some()
                    && self.only_compares(left)
                    && constant(array).is_some()
            }
            _ => self.planner.is_leakproof(expr),
        }
    }
}
