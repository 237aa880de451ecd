//! The binder: turns a statement into a catalog query plan by resolving names, inferring types and
//! choosing the join order.

use super::expression::TypedExpr;
use super::function::{self, SetFunction};
use super::join_order::order_joins;
use super::plan::{
    Aggregate, Body, GroupKey, Grouping, Node, OutputColumn, Plan, Select, SetOperation, SortKey,
    SubqueryKind, Window,
};
use super::source::rename;
use super::value::Datum;
use crate::dml::fold_ident;
use crate::error::{SqlError, code};
use crate::pg_catalog::tables::table::{self, Table};
use crate::walk::Walk as _;
use datafusion::sql::sqlparser::ast::{
    self, Distinct, Expr, GroupByExpr, Ident, LimitClause, ObjectName, OrderByKind, Query,
    SelectItem, SelectItemQualifiedWildcardKind, SetExpr, SetOperator, SetQuantifier, Statement,
    Visitor,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};
use pgwire::api::Type;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The reason a query could not be bound.
pub(crate) enum BindError {
    /// The query reads other tables or uses unsupported features, and falls back to DataFusion.
    Unsupported,
    Invalid(SqlError),
}

impl From<SqlError> for BindError {
    fn from(error: SqlError) -> Self {
        Self::Invalid(error)
    }
}

pub(crate) type BindResult<T> = Result<T, BindError>;

/// Returns whether a statement references a catalog table, function or `reg*` type.
pub(crate) fn references_catalog(statement: &Statement) -> bool {
    struct CatalogFinder;
    impl Visitor for CatalogFinder {
        type Break = ();
        fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<()> {
            let parts: Vec<String> = name_parts(relation);
            let is_catalog_item = match &parts[..] {
                [name] => table::find(None, name).is_some(),
                [.., schema, _] => crate::pg_catalog::SCHEMAS.contains(&schema.as_str()),
                [] => false,
            };
            if is_catalog_item { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        }
        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            let is_catalog_item = match expr {
                Expr::Function(function) => {
                    let parts = name_parts(&function.name);
                    let name = parts.last().map(String::as_str).unwrap_or_default();
                    let schema = parts.first().filter(|_| parts.len() > 1);
                    let is_catalog =
                        schema.is_some_and(|of| crate::pg_catalog::SCHEMAS.contains(&&**of));
                    is_catalog || function::is_catalog_function(name)
                }
                Expr::Cast { data_type, .. } => data_type
                    .to_string()
                    .to_lowercase()
                    .trim_start_matches("pg_catalog.")
                    .starts_with("reg"),
                _ => false,
            };
            if is_catalog_item { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        }
    }
    matches!(statement, Statement::Query(_)) && statement.walk(&mut CatalogFinder).is_break()
}

/// Tokenizes `text` with every `OPERATOR(pg_catalog.=)` replaced by the plain operator, since the
/// parser does not accept that syntax everywhere. Returns `None` if there is no such operator.
pub(crate) fn with_plain_operators(text: &str) -> Option<Vec<Token>> {
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize().ok()?;
    let tokens = tokens.into_iter().filter(|token| !matches!(token, Token::Whitespace(_)));
    let tokens: Vec<Token> = tokens.collect();
    let is = |token: &Token, name: &str| match token {
        Token::Word(word) => word.value.eq_ignore_ascii_case(name),
        _ => false,
    };
    let (mut plain, mut rest, mut found) = (Vec::with_capacity(tokens.len()), &tokens[..], false);
    while let Some((first, others)) = rest.split_first() {
        rest = match rest {
            [word, Token::LParen, schema, Token::Period, operator, Token::RParen, others @ ..]
                if is(word, "operator") && is(schema, table::PG_CATALOG) =>
            {
                found = true;
                plain.push(operator.clone());
                others
            }
            _ => {
                plain.push(first.clone());
                others
            }
        };
    }
    found.then_some(plain)
}

/// Returns the parts of a qualified name, with unquoted parts folded to lower case.
pub(crate) fn name_parts(name: &ObjectName) -> Vec<String> {
    name.0.iter().filter_map(|part| part.as_ident()).map(fold_ident).collect()
}

/// A `FROM` item, as seen by name resolution.
pub(crate) struct FromItem {
    pub name: String,
    pub columns: Vec<OutputColumn>,
    /// Columns that `USING` has merged with those of an earlier source.
    pub merged: Vec<String>,
    pub table: Option<&'static Table>,
}

/// The name scope of one `SELECT` that is being bound.
#[derive(Default)]
pub(crate) struct SelectScope {
    pub sources: Vec<FromItem>,
    /// The (source, column) held by each slot; `None` for computed values.
    slots: Vec<Option<(usize, usize)>>,
    /// Bitmask of the sources referenced since it was last reset.
    pub referenced: u64,
    is_correlated: bool,
    pub aggregates: Vec<Aggregate>,
    pub windows: Vec<Window>,
    pub series: Vec<(usize, SetFunction, Vec<Node>)>,
}

impl SelectScope {
    /// Allocates a slot for a computed value.
    pub(crate) fn slot(&mut self) -> usize {
        self.slots.push(None);
        self.slots.len() - 1
    }

    pub(crate) fn slot_of(&mut self, source: usize, column: usize) -> usize {
        self.referenced |= 1 << source;
        let known = self.slots.iter().position(|slot| *slot == Some((source, column)));
        known.unwrap_or_else(|| {
            self.slots.push(Some((source, column)));
            self.slots.len() - 1
        })
    }
}

#[derive(Default)]
pub(crate) struct Binder {
    pub levels: Vec<SelectScope>,
    /// The common table expressions in scope.
    pub ctes: Vec<(String, Arc<Plan>)>,
    pub parameters: Vec<Type>,
    plans: usize,
}

impl Binder {
    pub(crate) fn level(&mut self) -> BindResult<&mut SelectScope> {
        self.levels.last_mut().ok_or(BindError::Unsupported)
    }

    /// Resolves a column reference, searching from the innermost scope outwards.
    pub(crate) fn column(&mut self, parts: &[String]) -> BindResult<TypedExpr> {
        let (source, name) = match parts {
            [name] => (None, name),
            [.., source, name] => (Some(source), name),
            [] => return Err(BindError::Unsupported),
        };
        for depth in 0..self.levels.len() {
            let position = self.levels.len() - 1 - depth;
            let Some(level) = self.levels.get_mut(position) else { continue };
            let Some((at, column)) = level.find(source, name)? else { continue };
            let Some(visible) = level.sources.get(at) else { continue };
            let Some(column) = column else {
                let oid = visible.table.map_or(0, |table| table.oid);
                return Ok(TypedExpr { node: Node::Constant(Datum::int(oid)), ty: Type::OID });
            };
            let of = visible.columns.get(column).map_or(Type::UNKNOWN, |column| column.ty.clone());
            let slot = level.slot_of(at, column);
            self.levels.iter_mut().skip(position + 1).for_each(|level| level.is_correlated = true);
            return Ok(TypedExpr { node: Node::Slot(depth, slot), ty: of });
        }
        let message = match source {
            Some(source) => format!("column {source}.{name} does not exist"),
            None => format!("column \"{name}\" does not exist"),
        };
        Err(SqlError::new(code::NO_COLUMN, message).into())
    }

    pub(crate) fn plan(&mut self, query: &Query) -> BindResult<Plan> {
        let known = self.ctes.len();
        let is_plain = query.fetch.is_none()
            && query.locks.is_empty()
            && query.for_clause.is_none()
            && query.pipe_operators.is_empty()
            && query.with.as_ref().is_none_or(|with| !with.recursive);
        if !is_plain {
            return Err(BindError::Unsupported);
        }
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            let mut plan = self.plan(&cte.query)?;
            if !plan.is_uncorrelated {
                return Err(BindError::Unsupported);
            }
            rename(&mut plan.columns, &cte.alias);
            self.ctes.push((fold_ident(&cte.alias.name), Arc::new(plan)));
        }
        let order = match query.order_by.as_ref().map(|order| &order.kind) {
            None => &[][..],
            Some(OrderByKind::Expressions(order)) => order,
            Some(OrderByKind::All(_)) => return Err(BindError::Unsupported),
        };
        let mut plan = self.body(&query.body, order)?;
        match &query.limit_clause {
            None => {}
            Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
                plan.limit = limit.as_ref().map(|limit| self.count(limit)).transpose()?;
                let offset = offset.as_ref().map(|offset| self.count(&offset.value));
                plan.offset = offset.transpose()?;
            }
            Some(_) => return Err(BindError::Unsupported),
        }
        self.ctes.truncate(known);
        Ok(plan)
    }

    fn count(&mut self, expr: &Expr) -> BindResult<Node> {
        let count = self.expression(expr)?;
        Ok(self.coerce(count, &Type::INT8).node)
    }

    fn new_plan(&mut self, columns: Vec<OutputColumn>, body: Body, is_uncorrelated: bool) -> Plan {
        self.plans += 1;
        Plan {
            id: self.plans,
            columns,
            body,
            order: Vec::new(),
            offset: None,
            limit: None,
            is_uncorrelated,
        }
    }

    fn body(&mut self, body: &SetExpr, order: &[ast::OrderByExpr]) -> BindResult<Plan> {
        match body {
            SetExpr::Select(select) => self.select(select, order),
            SetExpr::Query(query) if order.is_empty() => self.plan(query),
            SetExpr::Values(values) => {
                let mut rows = Vec::new();
                let mut columns: Vec<OutputColumn> = Vec::new();
                self.levels.push(SelectScope::default());
                for row in &values.rows {
                    let mut cells = Vec::new();
                    for (at, cell) in row.content.iter().enumerate() {
                        let cell = self.expression(cell)?;
                        match columns.get(at) {
                            None => {
                                let name = format!("column{}", at + 1);
                                columns.push(OutputColumn { name, ty: cell.ty.clone() });
                                cells.push(cell.node);
                            }
                            Some(column) => {
                                let of = column.ty.clone();
                                cells.push(self.coerce(cell, &of).node);
                            }
                        }
                    }
                    rows.push(cells);
                }
                let level = self.levels.pop().ok_or(BindError::Unsupported)?;
                let mut plan = self.new_plan(columns, Body::Values(rows), !level.is_correlated);
                plan.order = order_by_output(&plan.columns, order)?;
                Ok(plan)
            }
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let all = *set_quantifier == SetQuantifier::All;
                let kind = match (op, all) {
                    (SetOperator::Union, true) => SetOperation::All,
                    (SetOperator::Union, false) => SetOperation::Union,
                    (SetOperator::Except, false) => SetOperation::Except,
                    (SetOperator::Intersect, false) => SetOperation::Intersect,
                    _ => return Err(BindError::Unsupported),
                };
                let (left, right) = (self.body(left, &[])?, self.body(right, &[])?);
                if left.columns.len() != right.columns.len() {
                    let message =
                        "each query of a set operation must have the same number of columns";
                    return Err(SqlError::new(code::SYNTAX, message).into());
                }
                let columns = left.columns.iter().zip(&right.columns).map(|(left, right)| {
                    let of = if left.ty == Type::UNKNOWN { &right.ty } else { &left.ty };
                    OutputColumn { name: left.name.clone(), ty: of.clone() }
                });
                let (columns, is_uncorrelated) =
                    (columns.collect(), left.is_uncorrelated && right.is_uncorrelated);
                let both =
                    Body::SetOperation { left: Arc::new(left), right: Arc::new(right), kind };
                let mut plan = self.new_plan(columns, both, is_uncorrelated);
                plan.order = order_by_output(&plan.columns, order)?;
                Ok(plan)
            }
            _ => Err(BindError::Unsupported),
        }
    }

    fn select(&mut self, select: &ast::Select, order: &[ast::OrderByExpr]) -> BindResult<Plan> {
        let is_plain = select.into.is_none()
            && select.top.is_none()
            && select.lateral_views.is_empty()
            && select.qualify.is_none()
            && select.named_window.is_empty()
            && !matches!(select.distinct, Some(Distinct::On(_)));
        if !is_plain {
            return Err(BindError::Unsupported);
        }
        self.levels.push(SelectScope::default());
        let (mut unplaced, mut conditions) = (Vec::new(), Vec::new());
        for from in &select.from {
            self.from(from, &mut unplaced, &mut conditions)?;
        }
        if let Some(condition) = &select.selection {
            self.conditions(condition, &mut conditions)?;
        }
        let (mut columns, mut output) = (Vec::new(), Vec::new());
        for item in &select.projection {
            self.item(item, &mut columns, &mut output)?;
        }
        let by = self.groups(&select.group_by, select, &columns)?;
        let having = select.having.as_ref().map(|having| self.expression(having)).transpose()?;
        let order = self.order(order, select, &columns, &mut output)?;
        let level = self.levels.pop().ok_or(BindError::Unsupported)?;
        let is_grouped = !level.aggregates.is_empty() || !by.is_empty() || having.is_some();
        let having = having.map(|having| having.node);
        let groups = is_grouped.then_some(Grouping { by, aggregates: level.aggregates, having });
        let (conditions, steps) = order_joins(unplaced, conditions, &level.slots);
        let body = Select {
            width: level.slots.len(),
            conditions,
            steps,
            groups,
            windows: level.windows,
            series: level.series,
            output,
            is_distinct: matches!(select.distinct, Some(Distinct::Distinct)),
        };
        let mut plan = self.new_plan(columns, Body::Select(Box::new(body)), !level.is_correlated);
        plan.order = order;
        Ok(plan)
    }

    fn groups(
        &mut self,
        by: &GroupByExpr,
        select: &ast::Select,
        columns: &[OutputColumn],
    ) -> BindResult<Vec<GroupKey>> {
        let GroupByExpr::Expressions(by, modifiers) = by else {
            return Err(BindError::Unsupported);
        };
        if !modifiers.is_empty() {
            return Err(BindError::Unsupported);
        }
        let mut keys = Vec::new();
        for expr in by {
            keys.push(match self.output_column(expr, select, columns)? {
                Some(at) => GroupKey::Output(at),
                None => GroupKey::Expression(self.expression(expr)?.node),
            });
        }
        Ok(keys)
    }

    /// Returns the output column that `expr` refers to by position, by alias, or by being the same
    /// expression.
    fn output_column(
        &self,
        expr: &Expr,
        select: &ast::Select,
        columns: &[OutputColumn],
    ) -> BindResult<Option<usize>> {
        let at = position(expr, columns)?;
        if at.is_some() || select.projection.len() != columns.len() {
            return Ok(at);
        }
        Ok(select.projection.iter().position(|item| item_expr(item) == Some(expr)))
    }

    fn order(
        &mut self,
        order: &[ast::OrderByExpr],
        select: &ast::Select,
        columns: &[OutputColumn],
        output: &mut Vec<Node>,
    ) -> BindResult<Vec<SortKey>> {
        let mut by = Vec::new();
        for expr in order {
            let at = match self.output_column(&expr.expr, select, columns)? {
                Some(at) => at,
                None => {
                    output.push(self.expression(&expr.expr)?.node);
                    output.len() - 1
                }
            };
            by.push(sort_key(at, expr));
        }
        Ok(by)
    }

    /// Binds one item of the select list, which may expand to several columns.
    fn item(
        &mut self,
        item: &SelectItem,
        columns: &mut Vec<OutputColumn>,
        output: &mut Vec<Node>,
    ) -> BindResult<()> {
        let (expr, name) = match item {
            SelectItem::UnnamedExpr(expr) => (expr, super::expression::name(expr)),
            SelectItem::ExprWithAlias { expr, alias } => (expr, fold_ident(alias)),
            SelectItem::Wildcard(_) => return self.expand_wildcard(None, columns, output),
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(of), _) => {
                let source = name_parts(of).pop();
                return self.expand_wildcard(source.as_deref(), columns, output);
            }
            _ => return Err(BindError::Unsupported),
        };
        let TypedExpr { node, ty: of } = self.expression(expr)?;
        columns.push(OutputColumn { name, ty: of });
        output.push(node);
        Ok(())
    }

    /// Expands `*` or `source.*`.
    fn expand_wildcard(
        &mut self,
        source: Option<&str>,
        columns: &mut Vec<OutputColumn>,
        output: &mut Vec<Node>,
    ) -> BindResult<()> {
        let level = self.level()?;
        let mut found = false;
        for at in 0..level.sources.len() {
            let Some(visible) = level.sources.get(at) else { continue };
            if source.is_some_and(|source| source != visible.name) {
                continue;
            }
            found = true;
            let kept =
                visible.columns.iter().cloned().enumerate().filter(|(_, column)| {
                    source.is_some() || !visible.merged.contains(&column.name)
                });
            for (column, named) in kept.collect::<Vec<_>>() {
                columns.push(named);
                output.push(Node::Slot(0, level.slot_of(at, column)));
            }
        }
        match (found, source) {
            (false, Some(source)) => {
                let message = format!("missing FROM-clause entry for table \"{source}\"");
                Err(SqlError::new(code::NO_TABLE, message).into())
            }
            _ => Ok(()),
        }
    }

    /// Binds a subquery in an expression.
    pub(crate) fn subquery(&mut self, query: &Query, kind: SubqueryKind) -> BindResult<TypedExpr> {
        let plan = self.plan(query)?;
        let of = match (kind, plan.columns.first()) {
            (SubqueryKind::Exists, _) => Type::BOOL,
            (_, None) => return Err(BindError::Unsupported),
            (SubqueryKind::Value, Some(column)) => column.ty.clone(),
            (SubqueryKind::Array, Some(column)) => super::expression::array_of(&column.ty),
        };
        if kind != SubqueryKind::Exists && plan.columns.len() != 1 {
            let message = "subquery must return only one column";
            return Err(SqlError::new(code::SYNTAX, message).into());
        }
        Ok(TypedExpr { node: Node::Query(kind, Arc::new(plan)), ty: of })
    }
}

impl SelectScope {
    /// Returns the source and column index of a name. A column of `None` stands for `tableoid`.
    fn find(
        &self,
        source: Option<&String>,
        name: &str,
    ) -> BindResult<Option<(usize, Option<usize>)>> {
        let mut found = None;
        for (at, visible) in self.sources.iter().enumerate() {
            if source.is_some_and(|source| *source != visible.name) {
                continue;
            }
            let column = visible.columns.iter().position(|column| column.name == name);
            let column = match column {
                Some(_) if source.is_none() && visible.merged.iter().any(|of| of == name) => {
                    continue;
                }
                Some(column) => Some(column),
                None if name == "tableoid" && visible.table.is_some() => None,
                None => continue,
            };
            if found.is_some() && source.is_none() {
                let message = format!("column reference \"{name}\" is ambiguous");
                return Err(SqlError::new(code::AMBIGUOUS, message).into());
            }
            found = found.or(Some((at, column)));
        }
        Ok(found)
    }
}

/// Returns the expression of a select list item.
fn item_expr(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

/// Returns the output column that a position or a name refers to.
fn position(expr: &Expr, columns: &[OutputColumn]) -> BindResult<Option<usize>> {
    match expr {
        Expr::Value(value) => {
            let ast::Value::Number(number, _) = &value.value else { return Ok(None) };
            let number: usize = number.to_string().parse().map_err(|_| BindError::Unsupported)?;
            let at = number.checked_sub(1).filter(|at| *at < columns.len());
            at.map(Some).ok_or_else(|| {
                let message = format!("ORDER BY position {number} is not in select list");
                SqlError::new("42P10", message).into()
            })
        }
        Expr::Identifier(name) => Ok(named(name, columns)),
        _ => Ok(None),
    }
}

fn named(name: &Ident, columns: &[OutputColumn]) -> Option<usize> {
    let name = fold_ident(name);
    columns.iter().position(|column| column.name == name)
}

fn sort_key(at: usize, expr: &ast::OrderByExpr) -> SortKey {
    let descending = expr.options.asc == Some(false);
    SortKey { column: at, descending, nulls_first: expr.options.nulls_first.unwrap_or(descending) }
}

/// Binds an `ORDER BY` that can refer only to output columns.
fn order_by_output(
    columns: &[OutputColumn],
    order: &[ast::OrderByExpr],
) -> BindResult<Vec<SortKey>> {
    let by = order.iter().map(|expr| {
        let at = position(&expr.expr, columns)?.ok_or(BindError::Unsupported)?;
        Ok(sort_key(at, expr))
    });
    by.collect()
}
