//! The items of `FROM`: tables, views, subqueries and functions (section 7.2.1).

use super::column::ColumnInfo;
use super::query::{Relation, Unknowns};
use super::scope::{Clause, Range};
use super::select::check_target_count;
use super::{Binder, State, syntax_error};
use crate::bound::{ColumnId, Expr, ExprKind, FunctionScan, JoinKind, Node};
use crate::catalog::{self, Privilege, QualifiedName, Table, View};
use crate::execute::evaluate;
use crate::syntax::{self, ast};
use kanjo_sql_types::function::Param;
use kanjo_sql_types::{Category, Datum, Modifier, Result, SqlError, Type, cast, code, io, json};
use std::sync::Arc;

/// The maximum nesting of views.
const VIEW_DEPTH_MAX: usize = 64;

fn range_of(relation: Relation, name: Option<&String>) -> (Node, Range) {
    let columns = relation.names.into_iter().zip(relation.query.columns).collect();
    (relation.query.root, Range { name: name.cloned(), columns, ..Range::default() })
}

impl<'a> Binder<'a> {
    /// Binds a `FROM` list, and joins it to `first`.
    pub fn sources(
        &mut self,
        first: Option<Node>,
        items: &'a [ast::FromItem],
    ) -> Result<Option<Node>> {
        items.iter().try_fold(first, |left, item| {
            self.link()?;
            let right = self.source(item)?;
            Ok(Some(match left {
                Some(left) => Node::Join {
                    kind: JoinKind::Inner,
                    left: left.into(),
                    right: right.into(),
                    condition: None,
                },
                None => right,
            }))
        })
    }

    /// Binds an item, and adds its ranges to the level. The last of them has all its columns.
    pub fn source(&mut self, item: &'a ast::FromItem) -> Result<Node> {
        let bind = |binder: &mut Self| {
            let first_id = binder.state.columns.len();
            let (node, mut range) = match &item.source {
                ast::Source::Table { name, as_of } => {
                    binder.named_source(name, as_of.as_deref(), item.position)
                }
                ast::Source::Query { .. } if item.alias.is_none() => {
                    Err(syntax_error("subquery in FROM must have an alias"))
                }
                ast::Source::Query { query, is_lateral } => {
                    let hidden =
                        if *is_lateral { binder.level.hidden } else { binder.level.ranges.len() };
                    binder
                        .hiding(hidden, |binder| binder.query(query, Unknowns::AsText))
                        .map(|relation| range_of(relation, None))
                }
                ast::Source::Functions { calls, has_ordinality, types } => {
                    match (&item.alias, types.as_slice()) {
                        (Some(alias), [_, ..]) => {
                            binder.defined_records(calls, *has_ordinality, &alias.columns, types)
                        }
                        (alias, _) => binder.functions(calls, *has_ordinality, alias.as_ref()),
                    }
                }
                ast::Source::Join(join) => binder.join(join, item.alias.is_some()),
            }?;
            let is_lockable = match &item.source {
                ast::Source::Table { .. } => {
                    !matches!(node, Node::CteScan { .. } | Node::WorkTable { .. })
                }
                ast::Source::Query { .. } => true,
                ast::Source::Functions { .. } | ast::Source::Join(_) => false,
            };
            range.ids = is_lockable.then_some(first_id..binder.state.columns.len());
            item.alias.iter().try_for_each(|alias| range.rename(alias))?;
            binder.add_range(range).map(|()| node)
        };
        self.nested(bind).map_err(|error| item.position.locate(error))
    }

    fn named_source(
        &mut self,
        name: &QualifiedName,
        as_of: Option<&'a ast::Expr>,
        position: ast::Position,
    ) -> Result<(Node, Range)> {
        if name.schema.is_none()
            && let Some(relation) = self.cte_scan(&name.name)?
        {
            return match as_of {
                Some(_) => Err(SqlError::not_supported(
                    "FOR SYSTEM_TIME AS OF is not supported for a WITH query",
                )),
                None => Ok(range_of(relation, Some(&name.name))),
            };
        }
        let as_of = as_of.map(|time| self.system_time(time)).transpose()?.flatten();
        if self.is_statement {
            self.state.dependencies.names.push((position, name.clone()));
        }
        match self.catalog.relation(name, as_of.as_ref(), self.env)? {
            catalog::Relation::Table(table) => {
                table.check_privilege(Privilege::Select)?;
                let (columns, range) = self.table_range(&table)?;
                Ok((Node::Scan { table, columns }, range))
            }
            catalog::Relation::View(view) => {
                let (node, range) = range_of(self.view(&view, &name.name)?, Some(&name.name));
                Ok((node, Range { schema: name.schema.clone(), ..range }))
            }
        }
    }

    /// Creates the columns of a row of a table, and the range that names them.
    pub fn table_range(&mut self, table: &Arc<dyn Table>) -> Result<(Vec<ColumnId>, Range)> {
        let schema = table.schema();
        if self.is_statement {
            self.state.dependencies.tables.entry(schema.oid).or_default();
        }
        let columns = self.table_columns(schema)?;
        let range = Range { table: Some(table.clone()), ..Range::of_table(schema, &columns) };
        Ok((columns, range))
    }

    /// Evaluates the block height or time of `FOR SYSTEM_TIME AS OF`, unless it needs a parameter
    /// whose value is not known yet.
    fn system_time(&mut self, text: &'a ast::Expr) -> Result<Option<Datum>> {
        // A state of its own keeps the column ids small, as `evaluate` needs.
        let mut state = State {
            parameters: std::mem::take(&mut self.state.parameters),
            depth: self.state.depth,
            ..State::default()
        };
        let mut binder = Binder::new(&mut state, self.catalog.clone(), self.env);
        (binder.is_statement, binder.level.clause) = (self.is_statement, Clause::Standalone);
        let bound = binder.expr(text).and_then(|time| binder.known(time));
        (self.state.parameters, self.state.dependencies.reads_past) = (state.parameters, true);
        self.state.reserved_bytes += state.reserved_bytes;
        let mut time = bound?;
        if !substitute(&mut time, &self.state.values) {
            self.state.dependencies.needs_values = true;
            return Ok(None);
        }
        let message = "FOR SYSTEM_TIME AS OF takes a block height or a timestamp";
        let invalid = || SqlError::new(code::BAD_VALUE, message);
        match evaluate(&time, &[], self.env)? {
            Datum::Null => Err(invalid()),
            height @ Datum::Int(_) => Ok(height),
            Datum::Text(text) => io::parse_text(&text, Type::INT8, self.env)
                .or_else(|_| io::parse_text(&text, Type::TIMESTAMPTZ, self.env))
                .map_err(|_| invalid()),
            value if time.ty.category() == Category::DateTime => {
                cast::cast(value, time.ty, Type::TIMESTAMPTZ, self.env)
            }
            _ => Err(invalid()),
        }
        .map(Some)
    }

    fn view(&mut self, view: &View, name: &str) -> Result<Relation> {
        if self.state.views.contains(&view.oid) {
            return Err(SqlError::new(
                "42P17",
                format!("infinite recursion detected in rules for relation \"{name}\""),
            ));
        }
        if self.state.views.len() >= VIEW_DEPTH_MAX {
            return Err(super::too_complex());
        }
        if self.is_statement {
            self.state.dependencies.views.insert(view.oid);
        }
        // Positions in the view's text mean nothing to the client.
        let text = syntax::parse_text(&view.query, |parser| {
            parser.query().inspect(|_| _ = parser.eat(";"))
        })
        .map_err(|error| error.at(None))?;
        self.state.views.push(view.oid);
        let bound =
            Binder::new(self.state, view.catalog.clone(), self.env).query(&text, Unknowns::AsText);
        self.state.views.pop();
        let mut relation = bound.map_err(|error| match error.at(None) {
            error if error.code == code::NO_COLUMN && error.context.is_none() => {
                error.context(format!("the query of view \"{name}\""))
            }
            error => error,
        })?;
        if !view.columns.is_empty() {
            relation.query.columns.truncate(view.columns.len());
            relation.names.clone_from(&view.columns);
        }
        for (number, id) in (1..).zip(&relation.query.columns) {
            if let Some(info) = self.state.columns.get_mut(id.0) {
                info.origin = Some((view.oid, number));
            }
        }
        if view.is_barrier {
            relation.query.root = Node::Barrier(relation.query.root.into());
        }
        Ok(relation)
    }

    /// Binds a function or `ROWS FROM`. `unnest` of several arrays stands for one call for each.
    fn functions(
        &mut self,
        texts: &'a [ast::Expr],
        has_ordinality: bool,
        alias: Option<&ast::Alias>,
    ) -> Result<(Node, Range)> {
        let mut scans = Vec::new();
        self.in_clause(Clause::Expanding("functions in FROM"), |binder| {
            for text in texts {
                match &text.kind {
                    ast::ExprKind::Call(call)
                        if call.name.name == "unnest"
                            && call.args.len() > 1
                            && call.arg_names.is_empty() =>
                    {
                        for array in &call.args {
                            let value =
                                binder.exprs([array]).and_then(|args| binder.apply(call, args))?;
                            scans.push((binder.column_name(text), binder.function_scan(value)?));
                        }
                    }
                    _ => {
                        let value = binder.known_expr(text)?;
                        scans.push((binder.column_name(text), binder.function_scan(value)?));
                    }
                }
            }
            Ok(())
        })?;
        let is_single = scans.len() == 1;
        let mut range =
            Range { name: scans.first().map(|(name, _)| name.clone()), ..Range::default() };
        let mut calls = Vec::new();
        for (name, scan) in scans {
            let name = alias.filter(|_| is_single).map_or(name, |alias| alias.name.clone());
            match scan {
                Scan::Call(call) => {
                    let names = call
                        .function
                        .columns
                        .iter()
                        .map(|(name, _)| (*name).to_owned())
                        .chain([name]);
                    range.columns.extend(names.zip(call.columns.iter().copied()));
                    calls.push(call);
                }
                Scan::Value(value) if is_single && !has_ordinality => {
                    let id = self.column_for(&value)?;
                    let range = Range { columns: vec![(name, id)], is_scalar: true, ..range };
                    return Ok((
                        Node::Values { rows: vec![vec![value]], columns: vec![id] },
                        range,
                    ));
                }
                Scan::Value(_) => {
                    return Err(SqlError::not_supported(
                        "this expression is not supported in ROWS FROM or WITH ORDINALITY",
                    ));
                }
            }
        }
        let ordinality = has_ordinality
            .then(|| self.new_column(ColumnInfo::new(Type::INT8, Modifier::None)))
            .transpose()?;
        range.columns.extend(ordinality.map(|id| ("ordinality".into(), id)));
        range.is_scalar = range.columns.len() == 1;
        Ok((Node::Functions { calls, ordinality }, range))
    }

    /// Binds a function such as `jsonb_to_recordset`, which receives the column definition list as
    /// a further argument.
    fn defined_records(
        &mut self,
        texts: &'a [ast::Expr],
        has_ordinality: bool,
        names: &[String],
        types: &[ast::TypeName],
    ) -> Result<(Node, Range)> {
        self.in_clause(Clause::Expanding("functions in FROM"), |binder| binder.exprs(texts))?;
        let call =
            self.level.set_calls.pop().filter(|call| {
                returns_anonymous_records(call) && texts.len() == 1 && !has_ordinality
            });
        let Some(mut call) = call.filter(|_| self.level.set_calls.is_empty()) else {
            return Err(SqlError::not_supported(
                "a column definition list is not supported for this function",
            ));
        };
        check_target_count(names.len())?;
        let (mut definitions, mut range) = (Vec::new(), Range::default());
        for (name, written) in names.iter().zip(types) {
            if range.columns.iter().any(|(earlier, _)| earlier == name) {
                return Err(SqlError::new(
                    "42701",
                    format!("column name \"{name}\" specified more than once"),
                ));
            }
            let (ty, modifier) = self.data_type(written)?;
            range.columns.push((name.clone(), self.new_column(ColumnInfo::new(ty, modifier))?));
            definitions.push((name.clone(), ty, modifier));
        }
        call.args.push(Expr::constant(json::column_definitions(definitions), Type::RECORD));
        call.columns = range.columns.iter().map(|(_, id)| *id).collect();
        Ok((Node::Functions { calls: vec![call], ordinality: None }, range))
    }

    /// Turns a bound item of `FROM` into a scan, taking the set-returning call that it registered.
    fn function_scan(&mut self, value: Expr) -> Result<Scan> {
        let set_call = self.level.set_calls.pop();
        match (set_call, value.kind) {
            (Some(call), _) if call.columns.len() == 1 && call.result == Type::RECORD => {
                Err(SqlError::not_supported(
                    "a function in FROM that returns records without a column definition list is not supported",
                ))
            }
            (Some(call), ExprKind::Column(_) | ExprKind::Row { .. })
                if self.level.set_calls.is_empty() =>
            {
                Ok(Scan::Call(call))
            }
            (Some(_), _) => Err(SqlError::not_supported(
                "set-returning functions must appear at top level of FROM",
            )),
            (None, _) if value.ty == Type::RECORD => Err(SqlError::not_supported(
                "a function in FROM that returns one record is not supported",
            )),
            (None, ExprKind::Call { function, args, .. }) => {
                let columns = vec![self.new_column(ColumnInfo::new(value.ty, Modifier::None))?];
                Ok(Scan::Call(FunctionScan { function, args, result: value.ty, columns }))
            }
            (None, kind) => Ok(Scan::Value(Expr { kind, ty: value.ty, modifier: value.modifier })),
        }
    }
}

/// A function in `FROM`, or a construct that is written like one.
enum Scan {
    Call(FunctionScan),
    Value(Expr),
}

fn returns_anonymous_records(call: &FunctionScan) -> bool {
    call.function.result == Param::Of(Type::RECORD) && call.function.columns.is_empty()
}

/// Replaces parameters by their values, and returns whether all have one.
fn substitute(expr: &mut Expr, values: &[Datum]) -> bool {
    if let ExprKind::Parameter(index) = expr.kind {
        return values
            .get(index)
            .map(|value| expr.kind = ExprKind::Constant(value.clone()))
            .is_some();
    }
    expr.operands_mut().into_iter().all(|operand| substitute(operand, values))
}
