//! Syntax tree traversal with dynamically dispatched visitors, to reduce compile time.
//!
//! The parser's traversal is monomorphized into hundreds of functions per visitor type. With all
//! visitors behind one type, they are compiled once rather than twenty times.

use datafusion::sql::sqlparser::ast::{
    Expr, ObjectName, Query, Select, Statement, TableFactor, ValueWithSpan, Visit, VisitMut,
    Visitor, VisitorMut,
};
use std::ops::ControlFlow;

/// A type-erased read-only visitor.
struct DynVisitor<'a>(&'a mut dyn Visitor<Break = ()>);
/// A type-erased mutating visitor.
struct DynVisitorMut<'a>(&'a mut dyn VisitorMut<Break = ()>);

/// Forwards each listed callback. A callback missing from the list never reaches any visitor.
macro_rules! forward_visits {
    ($($call:ident: $node:ty),+ $(,)?) => {
        impl Visitor for DynVisitor<'_> {
            type Break = ();
            $(fn $call(&mut self, node: &$node) -> ControlFlow<()> {
                self.0.$call(node)
            })+
        }

        impl VisitorMut for DynVisitorMut<'_> {
            type Break = ();
            $(fn $call(&mut self, node: &mut $node) -> ControlFlow<()> {
                self.0.$call(node)
            })+
        }
    };
}

forward_visits! {
    pre_visit_query: Query,
    post_visit_query: Query,
    pre_visit_select: Select,
    post_visit_select: Select,
    pre_visit_relation: ObjectName,
    post_visit_relation: ObjectName,
    pre_visit_table_factor: TableFactor,
    post_visit_table_factor: TableFactor,
    pre_visit_expr: Expr,
    post_visit_expr: Expr,
    pre_visit_statement: Statement,
    post_visit_statement: Statement,
    pre_visit_value: ValueWithSpan,
    post_visit_value: ValueWithSpan,
}

/// A syntax tree node that can be traversed.
pub(crate) trait Walk: Visit + VisitMut {
    /// Traverses the node with a read-only visitor.
    fn walk(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
        self.visit(&mut DynVisitor(visitor))
    }

    /// Traverses the node with a mutating visitor.
    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
        VisitMut::visit(self, &mut DynVisitorMut(visitor))
    }
}

impl<T: Visit + VisitMut> Walk for T {}
