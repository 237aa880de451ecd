//! Fixes the precedence of `IS DISTINCT FROM`. The parser reads `a IS DISTINCT FROM b AND c` as `a
//! IS DISTINCT FROM (b AND c)`; this pass reassociates AND, OR and NOT correctly.

use crate::walk::Walk as _;
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Statement, UnaryOperator, VisitorMut};
use std::collections::VecDeque;
use std::ops::ControlFlow;

/// Reassociates the affected expressions of a statement. Idempotent.
pub(super) fn fix_precedence(statement: &mut Statement) {
    struct FixPrecedence;
    impl VisitorMut for FixPrecedence {
        type Break = ();
        // Pre-order: a rebuilt expression has no misparsed operand left.
        fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if is_misparsed(expr) {
                let mut parts = VecDeque::new();
                split(std::mem::replace(expr, Expr::Tuple(Vec::new())), &mut parts);
                if let Some(whole) = join(&mut parts, Precedence::Or) {
                    *expr = whole;
                }
            }
            ControlFlow::Continue(())
        }
    }
    let _ = statement.walk_mut(&mut FixPrecedence);
}

/// The precedence of a logical operator, lowest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    Or,
    And,
    Not,
}

/// An element of a flattened condition.
enum Part {
    Operand(Expr),
    Operator(Precedence),
}

fn is_logical(expr: &Expr) -> bool {
    matches!(expr, Expr::BinaryOp { op: BinaryOperator::And | BinaryOperator::Or, .. })
}

/// Returns whether an `IS [NOT] DISTINCT FROM` has absorbed an AND or OR into its right operand.
fn is_misparsed(expr: &Expr) -> bool {
    match expr {
        Expr::BinaryOp { left, op: BinaryOperator::And | BinaryOperator::Or, right } => {
            is_misparsed(left) || is_misparsed(right)
        }
        Expr::UnaryOp { op: UnaryOperator::Not, expr } => is_misparsed(expr),
        Expr::IsDistinctFrom(_, right) | Expr::IsNotDistinctFrom(_, right) => {
            is_logical(right) || is_misparsed(right)
        }
        _ => false,
    }
}

fn split(expr: Expr, parts: &mut VecDeque<Part>) {
    match expr {
        Expr::BinaryOp { left, op: op @ (BinaryOperator::And | BinaryOperator::Or), right } => {
            split(*left, parts);
            let precedence =
                if op == BinaryOperator::And { Precedence::And } else { Precedence::Or };
            parts.push_back(Part::Operator(precedence));
            split(*right, parts);
        }
        Expr::UnaryOp { op: UnaryOperator::Not, expr } => {
            parts.push_back(Part::Operator(Precedence::Not));
            split(*expr, parts);
        }
        Expr::IsDistinctFrom(left, right) => {
            split_comparison(left, *right, parts, Expr::IsDistinctFrom);
        }
        Expr::IsNotDistinctFrom(left, right) => {
            split_comparison(left, *right, parts, Expr::IsNotDistinctFrom);
        }
        other => parts.push_back(Part::Operand(other)),
    }
}

/// Compares with the first operand after FROM only, and appends the rest to `parts`.
fn split_comparison(
    left: Box<Expr>,
    right: Expr,
    parts: &mut VecDeque<Part>,
    make: fn(Box<Expr>, Box<Expr>) -> Expr,
) {
    let mut rest = VecDeque::new();
    split(right, &mut rest);
    match rest.pop_front() {
        Some(Part::Operand(first)) => {
            parts.push_back(Part::Operand(make(left, Box::new(first))));
            parts.append(&mut rest);
        }
        // NOT directly after FROM: the whole expression is the operand.
        first => {
            rest.extend(first);
            rest.rotate_right(1);
            if let Some(right) = join(&mut rest, Precedence::Or) {
                parts.push_back(Part::Operand(make(left, Box::new(right))));
            }
        }
    }
}

/// Rebuilds an expression by precedence climbing, from operators of at least `min_precedence`.
fn join(parts: &mut VecDeque<Part>, min_precedence: Precedence) -> Option<Expr> {
    let mut whole = match parts.pop_front()? {
        Part::Operand(expr) => expr,
        Part::Operator(_) => {
            let expr = Box::new(join(parts, Precedence::Not)?);
            Expr::UnaryOp { op: UnaryOperator::Not, expr }
        }
    };
    while let Some(Part::Operator(precedence)) = parts.front() {
        let precedence = *precedence;
        if precedence < min_precedence || precedence == Precedence::Not {
            break;
        }
        parts.pop_front();
        let (op, next) = match precedence {
            Precedence::Or => (BinaryOperator::Or, Precedence::And),
            _ => (BinaryOperator::And, Precedence::Not),
        };
        let right = Box::new(join(parts, next)?);
        whole = Expr::BinaryOp { left: Box::new(whole), op, right };
    }
    Some(whole)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dml::statement;

    #[test]
    fn is_distinct_from_takes_one_operand() {
        let cases = [
            ("a IS DISTINCT FROM b AND c", "(a IS DISTINCT FROM b) AND c"),
            ("a IS NOT DISTINCT FROM b OR c AND d", "(a IS NOT DISTINCT FROM b) OR (c AND d)"),
            ("x AND a IS DISTINCT FROM b OR c", "(x AND (a IS DISTINCT FROM b)) OR c"),
            ("NOT a IS DISTINCT FROM b AND c", "(NOT (a IS DISTINCT FROM b)) AND c"),
            ("x OR a IS DISTINCT FROM b AND c", "x OR ((a IS DISTINCT FROM b) AND c)"),
            (
                "a IS DISTINCT FROM b AND c IS DISTINCT FROM d OR e",
                "((a IS DISTINCT FROM b) AND (c IS DISTINCT FROM d)) OR e",
            ),
            ("a IS DISTINCT FROM (b AND c)", "a IS DISTINCT FROM (b AND c)"),
            ("a IS DISTINCT FROM b + d AND c", "(a IS DISTINCT FROM b + d) AND c"),
        ];
        for (written, expected) in cases {
            let of = |text: &str| {
                let mut parsed = statement(&format!("SELECT {text}")).unwrap();
                fix_precedence(&mut parsed);
                parsed
            };
            assert_eq!(
                strip_parentheses(of(written)),
                strip_parentheses(of(expected)),
                "{written}"
            );
        }
    }

    /// Removes the parentheses from a statement; the tree already encodes the grouping.
    fn strip_parentheses(mut statement: Statement) -> Statement {
        struct StripParentheses;
        impl VisitorMut for StripParentheses {
            type Break = ();
            fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
                if let Expr::Nested(inner) = expr {
                    *expr = inner.as_ref().clone();
                }
                ControlFlow::Continue(())
            }
        }
        let _ = statement.walk_mut(&mut StripParentheses);
        statement
    }
}
