//! INSERT … ON CONFLICT.

use super::returning::to_batch;
use super::row::{format_values, key_of};
use super::update::{Assignments, apply_assignments, assignments};
use super::{
    DmlContext, aliased, column, column_ref, definition, fold_ident, parse_select, query, quoted,
    split_name,
};
use crate::ddl::Relation;
use crate::error::{SqlError, code};
use crate::providers::cells::value_at;
use crate::walk::Walk as _;
use datafusion::arrow::array::AsArray as _;
use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field, Int64Type, Schema};
use datafusion::catalog::{MemTable, TableProvider};
use datafusion::sql::sqlparser::ast::{ConflictTarget, Expr, OnConflict, OnConflictAction};
use kanjo_types::invariant::narrow;
use kanjo_types::record::RowKey;
use kanjo_types::relation::Constraint;
use kanjo_types::row::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The column that pairs a proposed row with the existing row it conflicts with.
const PAIR: &str = "kanjo_pair";
/// Names of the temporary tables of existing rows and of proposed rows.
const EXISTING: &str = "\u{1}there";
const PROPOSED: &str = "\u{1}new";

/// A planned `ON CONFLICT` clause.
pub(super) struct ConflictPlan {
    /// The conflict targets: the columns of each primary key or unique constraint to check.
    keys: Vec<Vec<u16>>,
    update: Option<(Assignments, Option<Expr>)>,
}

impl ConflictPlan {
    pub(super) fn new(relation: &Relation, on: &OnConflict) -> Result<Self, SqlError> {
        let definition = definition(relation)?;
        let unique = definition.constraints.iter().filter_map(|constraint| match constraint {
            Constraint::Unique { name, columns, .. } => Some((name.as_str(), columns.clone())),
            _ => None,
        });
        let primary = format!("{}_pkey", relation.record.name);
        let all = std::iter::once((primary.as_str(), definition.primary.clone())).chain(unique);
        let keys: Vec<Vec<u16>> = match &on.conflict_target {
            None => all.map(|(_, columns)| columns).collect(),
            Some(ConflictTarget::Columns(names)) => {
                let wanted = names.iter().map(|name| column(relation, &fold_ident(name)));
                let wanted: BTreeSet<u16> = wanted.collect::<Result<_, SqlError>>()?;
                let fits = |columns: &Vec<u16>| {
                    columns.iter().copied().collect::<BTreeSet<u16>>() == wanted
                };
                all.map(|(_, columns)| columns).find(fits).into_iter().collect()
            }
            Some(ConflictTarget::OnConstraint(name)) => {
                let wanted = split_name(name)?.1;
                all.filter(|(name, _)| *name == wanted)
                    .map(|(_, columns)| columns)
                    .take(1)
                    .collect()
            }
        };
        if keys.is_empty() {
            let message =
                "there is no unique or exclusion constraint matching the ON CONFLICT specification";
            return Err(SqlError::new("42P10", message));
        }
        let update = match &on.action {
            OnConflictAction::DoNothing => None,
            OnConflictAction::DoUpdate(_) if on.conflict_target.is_none() => {
                let message =
                    "ON CONFLICT DO UPDATE requires inference specification or constraint name";
                return Err(SqlError::new(code::SYNTAX, message));
            }
            OnConflictAction::DoUpdate(update) => {
                Some((assignments(relation, &update.assignments)?, update.selection.clone()))
            }
        };
        Ok(Self { keys, update })
    }
}

/// Returns the key of the existing row that conflicts with `values`. If there is none, the ledger
/// verifies at commit that none has appeared since.
async fn find_conflict(
    context: &DmlContext<'_>,
    relation: &Relation,
    plan: &ConflictPlan,
    values: &[Value],
) -> Result<Option<RowKey>, SqlError> {
    let definition = definition(relation)?;
    for columns in &plan.keys {
        let wanted: Vec<&Value> = definition.values(values, columns).collect();
        if definition.primary == *columns {
            let key = key_of(relation, values)?;
            context.record_read(relation, key);
        }
        if wanted.iter().any(|value| value.is_null()) {
            continue;
        }
        if let Some((key, _, _)) = context.find_rows(relation, columns, &wanted, 1).await?.first() {
            context.record_read(relation, *key);
            return Ok(Some(*key));
        }
    }
    Ok(None)
}

/// Inserts the rows that do not conflict and applies the conflict action to the others. Returns the
/// written rows and their count.
pub(super) async fn insert(
    context: &mut DmlContext<'_>,
    relation: &Arc<Relation>,
    alias: &str,
    plan: &ConflictPlan,
    rows: Vec<Vec<Value>>,
) -> Result<(Vec<Arc<Vec<Value>>>, usize), SqlError> {
    let mut written = Vec::with_capacity(rows.len());
    let mut pairs: Vec<(RowKey, Arc<Vec<Value>>)> = Vec::new();
    let mut affected: BTreeSet<RowKey> = BTreeSet::new();
    for values in rows {
        let values = Arc::new(values);
        context.check(relation, &values)?;
        match find_conflict(context, relation, plan, &values).await? {
            None => {
                context.insert_row(relation, Arc::clone(&values))?;
                affected.insert(key_of(relation, &values)?);
                written.push(values);
            }
            Some(_) if plan.update.is_none() => {}
            Some(key) => {
                if !affected.insert(key) {
                    let message = "ON CONFLICT DO UPDATE command cannot affect row a second time";
                    let definition = definition(relation)?;
                    let detail = format_values(definition, &definition.primary, &values);
                    return Err(SqlError::new("21000", message).detail(detail));
                }
                pairs.push((key, values));
            }
        }
    }
    if let Some((set, selection)) = &plan.update
        && !pairs.is_empty()
    {
        written.extend(update(context, relation, alias, (set, selection.as_ref()), &pairs).await?);
    }
    let count = written.len();
    Ok((written, count))
}

/// Builds a temporary table of `rows`, with the pair index as its first column.
fn paired_table(
    relation: &Relation,
    rows: &[Arc<Vec<Value>>],
) -> Result<Arc<dyn TableProvider>, SqlError> {
    let plain = to_batch(relation, rows)?;
    let mut fields = vec![Field::new(PAIR, DataType::Int64, false)];
    fields.extend(plain.schema().fields().iter().map(|field| field.as_ref().clone()));
    let schema = Arc::new(Schema::new(fields));
    let numbers: Int64Array = (0i64..).take(rows.len()).collect::<Vec<i64>>().into();
    let mut arrays: Vec<ArrayRef> = vec![Arc::new(numbers)];
    arrays.extend(plain.columns().iter().cloned());
    let rows = RecordBatch::try_new(Arc::clone(&schema), arrays)?;
    Ok(Arc::new(MemTable::try_new(schema, vec![vec![rows]])?))
}

async fn update(
    context: &mut DmlContext<'_>,
    relation: &Arc<Relation>,
    alias: &str,
    (set, selection): (&Assignments, Option<&Expr>),
    pairs: &[(RowKey, Arc<Vec<Value>>)],
) -> Result<Vec<Arc<Vec<Value>>>, SqlError> {
    let mut old = Vec::with_capacity(pairs.len());
    for (key, _) in pairs {
        old.push(context.current_row(*key)?.1.unwrap_or_default());
    }
    let new: Vec<Arc<Vec<Value>>> = pairs.iter().map(|(_, values)| Arc::clone(values)).collect();
    let mut scope = context.current_scope();
    scope.local_tables.insert(EXISTING.to_owned(), paired_table(relation, &old)?);
    scope.local_tables.insert(PROPOSED.to_owned(), paired_table(relation, &new)?);
    let (name, pair, there, new) =
        (quoted(alias), quoted(PAIR), quoted(EXISTING), quoted(PROPOSED));
    let mut select = parse_select(&format!(
        "SELECT 1 FROM {there} AS {name} JOIN {new} AS \"excluded\" \
         ON {name}.{pair} = \"excluded\".{pair}"
    ))?;
    // An unqualified column name refers to the existing row, not to `excluded`.
    let exprs = set.iter().filter_map(|(_, expr)| expr.as_ref());
    let exprs = exprs.map(|expr| qualify(expr, relation, alias));
    let items = std::iter::once(column_ref(alias, PAIR)).chain(exprs);
    select.projection = aliased(items);
    select.selection = selection.map(|selection| qualify(selection, relation, alias));
    let batches = context.engine.query_all(&Arc::new(scope), query(select)?).await?;
    let mut changes = Vec::new();
    for batch in &batches {
        let numbers =
            batch.columns().first().and_then(|array| array.as_primitive_opt::<Int64Type>());
        let numbers = numbers.ok_or_else(|| {
            SqlError::new(code::INTERNAL, "the ON CONFLICT query returned no pair index")
        })?;
        for row in 0..batch.num_rows() {
            let number: usize = narrow(numbers.value(row), "pairs are numbered from 0");
            let pair = pairs.get(number).zip(old.get(number));
            let ((key, _), old) = pair.ok_or_else(|| {
                SqlError::new(
                    code::INTERNAL,
                    "the ON CONFLICT query returned an unknown pair index",
                )
            })?;
            let values = apply_assignments(context, relation, old, set, |position, column| {
                let array = batch.columns().get(1 + position);
                let array =
                    array.ok_or_else(|| SqlError::new(code::INTERNAL, "a value is missing"))?;
                value_at(array.as_ref(), row, column.kind)
            })
            .await?;
            changes.push((*key, Arc::new(values)));
        }
    }
    let mut written = Vec::with_capacity(changes.len());
    for (key, values) in changes {
        context.check(relation, &values)?;
        if key_of(relation, &values)? != key {
            return Err(SqlError::not_supported(
                "ON CONFLICT DO UPDATE cannot change the primary key",
            ));
        }
        let (before, _) = context.current_row(key)?;
        context.write_row(relation, key, before, Some(Arc::clone(&values)))?;
        written.push(values);
    }
    Ok(written)
}

/// Qualifies bare column names outside subqueries with the alias of the target table.
fn qualify(expr: &Expr, relation: &Relation, alias: &str) -> Expr {
    use datafusion::sql::sqlparser::ast::{Ident, Query, VisitorMut};
    use std::ops::ControlFlow;
    /// The table's columns, its alias, and the current subquery depth.
    struct Qualify<'a>(&'a [kanjo_types::relation::Column], &'a str, usize);
    impl VisitorMut for Qualify<'_> {
        type Break = ();
        fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
            self.2 += 1;
            ControlFlow::Continue(())
        }
        fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
            self.2 = self.2.saturating_sub(1);
            ControlFlow::Continue(())
        }
        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let Expr::Identifier(ident) = expr
                && self.2 == 0
                && self.0.iter().any(|column| column.name == fold_ident(ident))
            {
                let alias = Ident::with_quote('"', self.1);
                *expr = Expr::CompoundIdentifier(vec![alias, ident.clone()]);
            }
            ControlFlow::Continue(())
        }
    }
    let mut expr = expr.clone();
    let columns = relation.record.table().map_or(&[][..], |definition| &definition.columns);
    let _ = expr.walk_mut(&mut Qualify(columns, alias, 0));
    expr
}
