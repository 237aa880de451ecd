//! Type inference for prepared writes: parameter types and result columns.

use crate::ddl::Relation;
use crate::dialect;
use crate::dml::{fold_ident, pay, returning, split_name};
use crate::error::SqlError;
use crate::protocol::encode;
use crate::protocol::params;
use crate::providers::cells;
use crate::providers::scan::Scope;
use crate::query::engine::Engine;
use crate::walk::Walk as _;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::MemTable;
use datafusion::sql::sqlparser::ast::{
    Assignment, AssignmentTarget, BinaryOperator, Expr, FromTable, ObjectName, OnConflictAction,
    OnInsert, SelectItem, SetExpr, Statement, TableFactor, TableObject, TableWithJoins, Visitor,
};
use kanjo_types::relation::ColumnType;
use pgwire::api::Type;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Maximum number of parameters, as in the PostgreSQL protocol.
const PARAMETERS_MAX: usize = 65_535;

/// Inferred parameter types, by parameter number.
type ParameterTypes = BTreeMap<usize, Type>;

/// Returns the parameter types of a write, and the schema of the rows that it returns, if any.
pub(crate) async fn change(
    engine: &Engine,
    scope: &Arc<Scope>,
    statement: &Statement,
) -> Result<(Vec<Type>, Option<SchemaRef>), SqlError> {
    let target = target(scope, statement);
    let mut found = ParameterTypes::new();
    if let Some((relation, _)) = &target {
        found = from_columns(relation, statement);
    }
    let count = count(statement);
    if count > PARAMETERS_MAX {
        return Err(SqlError::new(crate::error::code::LIMIT_EXCEEDED, "too many parameters"));
    }
    let fallback = from_plan(engine, scope, statement).await?;
    let types = (1..=count).map(|number| {
        let known = found.remove(&number).or_else(|| fallback.get(&number).cloned());
        known.unwrap_or(Type::TEXT)
    });
    let types = types.collect();
    if pay::is_payment(statement) {
        return Ok((types, Some(pay::schema())));
    }
    let returned = match (returning_of(statement), &target) {
        (Some(items), Some((relation, alias))) => {
            Some(schema(engine, scope, relation, alias, items).await?)
        }
        _ => None,
    };
    Ok((types, returned))
}

/// Infers parameter types by planning the query inside a write: the arguments of a payment, or the
/// source of an INSERT.
async fn from_plan(
    engine: &Engine,
    scope: &Arc<Scope>,
    statement: &Statement,
) -> Result<ParameterTypes, SqlError> {
    let mut found = ParameterTypes::new();
    let query = match statement {
        _ if pay::is_payment(statement) => {
            let (query, arguments) = pay::arguments_of(statement)?;
            if let Some(number) = arguments.get(3).and_then(params::number) {
                found.insert(number, Type::NUMERIC);
            }
            query
        }
        Statement::Insert(insert) => match &insert.source {
            Some(query) if !matches!(query.body.as_ref(), SetExpr::Values(_)) => {
                Statement::Query(query.clone())
            }
            _ => return Ok(found),
        },
        _ => return Ok(found),
    };
    let plan = engine.plan(scope, query).await?;
    let mut more = dialect::types::parameters(&plan)?;
    for (name, of) in plan.get_parameter_fields()? {
        let number = name.strip_prefix('$').and_then(|number| number.parse().ok());
        if let (Some(number), Some(of)) = (number, of.or_else(|| more.remove(&name))) {
            found.entry(number).or_insert_with(|| encode::field_type(&of));
        }
    }
    Ok(found)
}

/// Returns the highest parameter number.
fn count(statement: &Statement) -> usize {
    struct MaxParameter(usize);
    impl Visitor for MaxParameter {
        type Break = ();
        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            self.0 = self.0.max(params::number(expr).unwrap_or(0));
            ControlFlow::Continue(())
        }
    }
    let mut highest = MaxParameter(0);
    let _ = statement.walk(&mut highest);
    highest.0
}

/// Returns the target table of a write and its alias in the statement.
fn target(scope: &Scope, statement: &Statement) -> Option<(Arc<Relation>, String)> {
    let find = |name: &ObjectName, alias: Option<String>| {
        let (schema, name) = split_name(name).ok()?;
        let relation = scope.catalog.table(&schema, &name).ok()?;
        Some((Arc::clone(relation), alias.unwrap_or(name)))
    };
    let of_table = |table: &TableWithJoins| match &table.relation {
        TableFactor::Table { name, alias, .. } => {
            find(name, alias.as_ref().map(|alias| fold_ident(&alias.name)))
        }
        _ => None,
    };
    match statement {
        Statement::Insert(insert) => match &insert.table {
            TableObject::TableName(name) => {
                find(name, insert.table_alias.as_ref().map(|alias| fold_ident(&alias.alias)))
            }
            _ => None,
        },
        Statement::Update(update) => of_table(&update.table),
        Statement::Delete(delete) => {
            let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
            from.first().and_then(of_table)
        }
        _ => None,
    }
}

fn returning_of(statement: &Statement) -> Option<&[SelectItem]> {
    match statement {
        Statement::Insert(insert) => insert.returning.as_deref(),
        Statement::Update(update) => update.returning.as_deref(),
        Statement::Delete(delete) => delete.returning.as_deref(),
        _ => None,
    }
}

async fn schema(
    engine: &Engine,
    scope: &Arc<Scope>,
    relation: &Relation,
    alias: &str,
    items: &[SelectItem],
) -> Result<SchemaRef, SqlError> {
    let mut scope = scope.as_ref().clone();
    if let Some(definition) = relation.record.table() {
        let empty = MemTable::try_new(cells::schema(definition), vec![vec![]])?;
        scope.local_tables.insert(returning::WRITTEN.to_owned(), Arc::new(empty));
    }
    let plan = engine.plan(&Arc::new(scope), returning::query(alias, items)?).await?;
    Ok(Arc::new(plan.schema().as_arrow().clone()))
}

/// Infers parameter types from the target table's columns, for INSERT values, SET values and
/// comparisons.
fn from_columns(relation: &Relation, statement: &Statement) -> ParameterTypes {
    let Some(definition) = relation.record.table() else { return ParameterTypes::new() };
    let kind = |name: &str| {
        definition.columns.iter().find(|column| column.name == name).map(|column| column.kind)
    };
    let mut found = ParameterTypes::new();
    let mut infer = |expr: &Expr, of: Option<ColumnType>| {
        if let (Some(number), Some(of)) = (params::number(expr), of) {
            found.insert(number, encode::type_of_column(of));
        }
    };
    let sets = |assignments: &[Assignment], infer: &mut dyn FnMut(&Expr, Option<ColumnType>)| {
        for assignment in assignments {
            match (&assignment.target, &assignment.value) {
                (AssignmentTarget::ColumnName(name), value) => {
                    infer(value, split_name(name).ok().and_then(|(_, name)| kind(&name)));
                }
                (AssignmentTarget::Tuple(names), Expr::Tuple(values)) => {
                    for (name, value) in names.iter().zip(values) {
                        infer(value, split_name(name).ok().and_then(|(_, name)| kind(&name)));
                    }
                }
                _ => {}
            }
        }
    };
    match statement {
        Statement::Insert(insert) => {
            let names: Vec<String> = match insert.columns.is_empty() {
                true => definition.columns.iter().map(|column| column.name.clone()).collect(),
                false => insert
                    .columns
                    .iter()
                    .map(|name| split_name(name).map_or_else(|_| String::new(), |(_, name)| name))
                    .collect(),
            };
            let body = insert.source.as_ref().map(|query| query.body.as_ref());
            let rows: Vec<&[Expr]> = match body {
                Some(SetExpr::Values(values)) => {
                    values.rows.iter().map(|row| row.content.as_slice()).collect()
                }
                _ => Vec::new(),
            };
            for row in rows {
                row.iter().zip(&names).for_each(|(expr, name)| infer(expr, kind(name)));
            }
            if let Some(SetExpr::Select(select)) = body {
                for (item, name) in select.projection.iter().zip(&names) {
                    if let SelectItem::UnnamedExpr(expr) = item {
                        infer(expr, kind(name));
                    }
                }
            }
            if let Some(OnInsert::OnConflict(on)) = &insert.on
                && let OnConflictAction::DoUpdate(update) = &on.action
            {
                sets(&update.assignments, &mut infer);
            }
        }
        Statement::Update(update) => sets(&update.assignments, &mut infer),
        _ => {}
    }
    from_comparisons(statement, &kind, &mut found);
    found
}

/// Infers the types of parameters that are compared with columns.
fn from_comparisons(
    statement: &Statement,
    kind: &dyn Fn(&str) -> Option<ColumnType>,
    found: &mut ParameterTypes,
) {
    struct ComparisonVisitor<'a> {
        kind: &'a dyn Fn(&str) -> Option<ColumnType>,
        found: &'a mut ParameterTypes,
    }
    impl ComparisonVisitor<'_> {
        fn of(&self, expr: &Expr) -> Option<ColumnType> {
            match expr {
                Expr::Identifier(ident) => (self.kind)(&fold_ident(ident)),
                Expr::CompoundIdentifier(parts) => (self.kind)(&fold_ident(parts.last()?)),
                Expr::Nested(inner) => self.of(inner),
                _ => None,
            }
        }

        fn infer(&mut self, expr: &Expr, of: Option<ColumnType>) {
            if let (Some(number), Some(of)) = (params::number(expr), of) {
                self.found.entry(number).or_insert_with(|| encode::type_of_column(of));
            }
        }
    }
    impl Visitor for ComparisonVisitor<'_> {
        type Break = ();
        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            match expr {
                Expr::BinaryOp { left, op, right } if has_same_type_operands(op) => {
                    let (left_type, right_type) = (self.of(left), self.of(right));
                    self.infer(right, left_type);
                    self.infer(left, right_type);
                }
                Expr::InList { expr, list, .. } => {
                    let of = self.of(expr);
                    list.iter().for_each(|item| self.infer(item, of));
                }
                Expr::Between { expr, low, high, .. } => {
                    let of = self.of(expr);
                    self.infer(low, of);
                    self.infer(high, of);
                }
                _ => {}
            }
            ControlFlow::Continue(())
        }
    }
    let _ = statement.walk(&mut ComparisonVisitor { kind, found });
}

fn has_same_type_operands(op: &BinaryOperator) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, Minus, Multiply, NotEq, Plus};
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq | Plus | Minus | Multiply)
}
