//! Queries and data changes with their cached plans.
//!
//! # Invariants
//! - A plan is reused only with the current catalog and the search path for which it was made,
//!   and its definitions enter the read set each time. A session's user never changes.
//! - A new plan of a prepared statement has the parameters and result columns of the first one.

use crate::dml;
use crate::error::{Result, SqlError};
use crate::providers::scope::Scope;
use crate::query::StatementContext;
use crate::query::catalog::Catalog;
use crate::session::cursor::Columns;
use crate::session::transaction::is_temporary;
use kanjo_sql_engine::bind;
use kanjo_sql_engine::bound::OutputColumn;
use kanjo_sql_engine::plan::{self, Plan};
use kanjo_sql_engine::syntax::{self, Parser, ast};
use kanjo_sql_types::{Datum, Type};
use kanjo_types::RelationId;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::{Arc, Weak};

/// The message by which drivers recognise that they must prepare a statement again.
pub(crate) const RESULT_TYPE_CHANGED: &str = "cached plan must not change result type";

/// A `SELECT`, `INSERT`, `UPDATE`, `DELETE` or `MERGE`.
pub(crate) struct Query {
    text: String,
    /// The syntax tree until the first plan. It is large, so a later plan parses the text again.
    syntax: Cell<Option<Box<ast::Statement>>>,
    planned: RefCell<Option<Rc<Planned>>>,
    /// Whether the client may know its columns before it runs.
    is_prepared: Cell<bool>,
}

/// A plan, with what it depends on.
pub(crate) struct Planned {
    pub plan: Arc<Plan>,
    pub columns: Option<Columns>,
    /// Whether it changes rows or pays.
    pub is_write: bool,
    /// Whether it has `FOR UPDATE` or `FOR SHARE`.
    pub locks_rows: bool,
    is_reusable: bool,
    /// How its names were resolved, if it has any.
    names: Option<Resolution>,
}

struct Resolution {
    catalog: Weak<Catalog>,
    search_path: Arc<[String]>,
    definitions: Vec<RelationId>,
}

impl Query {
    /// Reads a statement.
    pub(crate) fn parse(parser: &mut Parser) -> Result<Rc<Self>> {
        let start = parser.mark();
        let syntax = Cell::new(Some(Box::new(parser.statement()?)));
        let text = parser.text_since(start).to_owned();
        Ok(Rc::new(Self {
            text,
            syntax,
            planned: RefCell::default(),
            is_prepared: Cell::new(false),
        }))
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Returns the latest plan, which may be out of date.
    pub(crate) fn last_plan(&self) -> Option<Rc<Planned>> {
        self.planned.borrow().clone()
    }

    /// Makes the first plan, given the declared types of some parameters.
    pub(crate) fn prepare(
        &self,
        context: &StatementContext,
        declared: &[Option<Type>],
    ) -> Result<Rc<Planned>> {
        self.is_prepared.set(true);
        Ok(self.keep(self.make_plan(context, declared, &[])?))
    }

    /// Returns a plan that is valid for the statement's context and the values of its parameters.
    pub(crate) fn plan(&self, context: &StatementContext, values: &[Datum]) -> Result<Rc<Planned>> {
        let planned = match self.last_plan() {
            None => self.make_plan(context, &[], values)?,
            Some(last) if last.reuse(context)? => return Ok(last),
            Some(last) => {
                let types: Vec<_> = last.plan.parameters().iter().copied().map(Some).collect();
                let planned = self.make_plan(context, &types, values)?;
                if self.is_prepared.get() && !planned.shape().eq(last.shape()) {
                    let error = SqlError::not_supported(RESULT_TYPE_CHANGED);
                    return Err(error.hint("prepare the statement again"));
                }
                planned
            }
        };
        Ok(self.keep(planned))
    }

    fn keep(&self, planned: Planned) -> Rc<Planned> {
        Rc::clone(self.planned.borrow_mut().insert(Rc::new(planned)))
    }

    fn make_plan(
        &self,
        context: &StatementContext,
        types: &[Option<Type>],
        values: &[Datum],
    ) -> Result<Planned> {
        let syntax =
            self.syntax.take().map_or_else(|| syntax::parse_statement(&self.text), |it| Ok(*it))?;
        let mut bound =
            bind::statement_with_values(&syntax, types, values, &context.names(), context)?;
        drop(syntax);
        let resolution = |scope: &Arc<Scope>| Resolution {
            catalog: Arc::downgrade(&scope.catalog),
            search_path: Arc::clone(context.search_path_setting()),
            definitions: scope.resolved(),
        };
        Ok(Planned {
            columns: bound.columns.as_deref().map(Columns::from),
            is_write: dml::check_statement(&mut bound)? || bound.writes,
            locks_rows: bound.locks_rows,
            // The catalog of a past height does not change when a privilege is revoked.
            is_reusable: !bound.dependencies.reads_past && context.as_of().is_none(),
            names: context.used_scope().map(resolution),
            plan: Arc::new(plan::plan(bound, context)?),
        })
    }
}

impl Planned {
    /// Returns the user-defined relations that it uses.
    pub(crate) fn relations(&self) -> &[RelationId] {
        self.names.as_ref().map_or(&[], |names| &names.definitions)
    }

    /// Returns whether it names a temporary relation.
    pub(crate) fn uses_temporary(&self) -> bool {
        self.relations().iter().any(|it| is_temporary(*it))
    }

    /// Returns whether the plan is still valid, and if so records that its definitions were read.
    fn reuse(&self, context: &StatementContext) -> Result<bool> {
        let Some(names) = self.names.as_ref().filter(|_| self.is_reusable) else {
            return Ok(self.is_reusable);
        };
        let scope = context.scope()?;
        let is_valid = std::ptr::eq(names.catalog.as_ptr(), Arc::as_ptr(&scope.catalog))
            && names.search_path == *context.search_path_setting()
            && context.as_of().is_none()
            && !self.plan.is_stale(context);
        if is_valid {
            scope.record_definitions(&names.definitions);
        }
        Ok(is_valid)
    }

    /// Returns what a client relies on when it decodes the result.
    fn shape(&self) -> impl Iterator<Item = OutputColumn> {
        let columns = self.columns.iter().flat_map(|columns| columns.iter());
        columns.map(|column| OutputColumn { origin: None, ..column.clone() })
    }
}
