//! PostgreSQL compatibility layer for the places where DataFusion's dialect differs.
//!
//! ```text
//!  statement ─▶ normalize: names, IS DISTINCT FROM, rewrites ─▶ DataFusion planner ─▶ plan
//!                                                                 │ types, operators    │ values
//!                                                                 └─ functions ◀────────┘
//! ```
//! The syntax tree is rewritten before DataFusion plans it. Rewrites that depend on types happen
//! during and after planning. DataFusion rejects the remaining unsupported features with an error
//! that names them.

pub(crate) mod arrays;
mod casts;
mod distinct;
mod functions;
pub(crate) mod intervals;
mod json;
mod names;
mod patterns;
mod rewrite;
mod subquery_alias;
mod tokens;
pub(crate) mod types;

pub(crate) use names::{name, shown};
pub(crate) use tokens::tokens;

use datafusion::common::Result;
use datafusion::execution::{FunctionRegistry as _, SessionStateBuilder};
use datafusion::optimizer::AnalyzerRule;
use datafusion::optimizer::analyzer::Analyzer;
use datafusion::prelude::SessionContext;
use datafusion::sql::sqlparser::ast::Statement;
use std::sync::Arc;

/// Rewrites a statement so that DataFusion plans it as PostgreSQL would. Call once per statement.
pub(crate) fn normalize(statement: &mut Statement) {
    name(statement);
    rewrite(statement);
}

/// Like `normalize`, for the query of a view, whose columns other queries refer to by name.
pub(crate) fn normalize_view(statement: &mut Statement) {
    names::name_all(statement, false);
    rewrite(statement);
}

fn rewrite(statement: &mut Statement) {
    subquery_alias::name(statement);
    distinct::fix_precedence(statement);
    rewrite::rewrite(statement);
}

/// Installs the type planner and the value normalization rule. The rule runs before DataFusion's
/// type coercion, and again afterwards for the casts that coercion inserts.
pub(crate) fn configure(builder: SessionStateBuilder) -> SessionStateBuilder {
    let forms: Arc<dyn AnalyzerRule + Send + Sync> =
        Arc::new(types::NormalizeValues(functions::all()));
    let mut rules = Analyzer::new().rules;
    rules.insert(0, Arc::clone(&forms));
    rules.push(forms);
    builder.with_type_planner(Arc::new(types::PgTypePlanner)).with_analyzer_rules(rules)
}

/// Registers the functions and operators.
pub(crate) fn register(context: &SessionContext) -> Result<()> {
    let functions = functions::all();
    for function in functions.values() {
        context.register_udf(function.as_ref().clone());
    }
    patterns::register(context)?;
    let state = context.state_ref();
    state.write().register_expr_planner(Arc::new(types::PgOperatorPlanner(functions)))?;
    Ok(())
}
