//! Gives each subquery in FROM a unique alias, to work around a bug in DataFusion 55. Without
//! aliases, its optimizer treats the two projections in `SELECT a + 1 AS a FROM (SELECT a + 1 AS a
//! FROM t)` as duplicates and adds only once.

use crate::walk::Walk as _;
use datafusion::sql::sqlparser::ast::{Ident, Statement, TableAlias, TableFactor, VisitorMut};
use std::ops::ControlFlow;

/// Holds the number of aliases assigned so far.
#[derive(Default)]
struct AliasSubqueries(usize);

impl VisitorMut for AliasSubqueries {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Derived { alias: alias @ None, .. } = factor {
            self.0 += 1;
            // The space avoids clashes with user tables.
            let name = Ident::with_quote('"', format!("sub-query {}", self.0));
            *alias = Some(TableAlias { explicit: true, name, columns: Vec::new(), at: None });
        }
        ControlFlow::Continue(())
    }
}

pub(super) fn name(statement: &mut Statement) {
    let _ = statement.walk_mut(&mut AliasSubqueries::default());
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::array::AsArray as _;
    use datafusion::arrow::datatypes::Int64Type;
    use datafusion::config::Dialect;
    use datafusion::prelude::SessionContext;
    use datafusion::sql::parser;

    #[tokio::test]
    async fn identical_nested_projections_are_both_applied() {
        let sql = "SELECT a + 1 AS a FROM (SELECT a + 1 AS a FROM (SELECT column1 AS a FROM (VALUES (1))))";
        let context = SessionContext::new();
        let state = context.state();
        let parsed = state.sql_to_statement(sql, &Dialect::PostgreSQL).unwrap();
        let parser::Statement::Statement(mut statement) = parsed else { panic!("not a query") };
        name(&mut statement);
        let plan = state.statement_to_plan(parser::Statement::Statement(statement)).await.unwrap();
        let rows = context.execute_logical_plan(plan).await.unwrap().collect().await.unwrap();
        assert_eq!(rows[0].column(0).as_primitive::<Int64Type>().value(0), 3);
    }
}
