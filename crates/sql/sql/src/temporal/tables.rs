//! Name resolution for temporal queries: historical catalogs, current privileges and per-table AS
//! OF scopes.

use super::walk::{Cancellation, chunk_rows, rows_at};
use super::{CachedLog, height, syntax};
use crate::ddl::Relation;
use crate::dml::split_name;
use crate::error::{SqlError, code};
use crate::providers::scan::Scope;
use crate::providers::{LogProvider, RowProvider};
use crate::query::catalog::Catalog;
use crate::query::engine::Engine;
use crate::walk::Walk as _;
use datafusion::catalog::TableProvider;
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, ObjectNamePart, Statement, TableAlias, TableFactor, TableVersion, VisitorMut,
};
use kanjo_mvcc::{Content, Snapshot};
use kanjo_types::record::{Record, RowKey, Table};
use std::any::Any;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

/// Returns the catalog as of a height.
pub(crate) async fn catalog(
    past: &Arc<CachedLog>,
    snapshot: &Arc<Snapshot>,
    height: u64,
) -> Result<Arc<Catalog>, SqlError> {
    if let Some(cached) = past.cached_catalog(height) {
        return Ok(cached);
    }
    let (past, snapshot) = (Arc::clone(past), Arc::clone(snapshot));
    let read = tokio::task::spawn_blocking(move || {
        let table = Table::Relations;
        let (mut relations, mut next) = (Vec::new(), Some(Bound::Unbounded));
        while let Some(from) = next {
            let (rows, on) = snapshot.scan(table, from, RowKey::MAX, chunk_rows(table))?;
            relations.extend(rows_at(&past, table, height, rows, &Cancellation::default())?);
            next = on;
        }
        let catalog = Arc::new(Catalog::from_rows(&relations));
        past.cache_catalog(height, &catalog);
        Ok(catalog)
    });
    read.await.map_err(|error| SqlError::new(code::INTERNAL, error.to_string()))?
}

/// Pins one of the ledger's built-in tables to a height, if one is given.
pub(crate) fn provider_as_of(
    provider: Arc<dyn TableProvider>,
    as_of: Option<u64>,
) -> Arc<dyn TableProvider> {
    let Some(height) = as_of else { return provider };
    let any = provider.as_ref() as &dyn Any;
    if let Some(table) = any.downcast_ref::<RowProvider>() {
        return Arc::new(table.at(height));
    }
    if let Some(table) = any.downcast_ref::<LogProvider>() {
        return Arc::new(table.at(height));
    }
    provider
}

/// Returns the current version of a relation, even if it was dropped. Its current owner and
/// privileges apply, not the historical ones.
pub(crate) fn current_relation(
    scope: &Scope,
    relation: &Arc<Relation>,
) -> Result<Arc<Relation>, SqlError> {
    if scope.as_of.is_none() {
        return Ok(Arc::clone(relation));
    }
    let key = RowKey::relation(relation.record.number);
    let found = scope.snapshot.get(Table::Relations, &key)?;
    if let Some(version) = found
        && let Content::Record(record) = &version.content
        && let Record::Relation(record) = record.as_ref()
    {
        let record = record.as_ref().clone();
        return Ok(Arc::new(Relation { record, hash: version.hash }));
    }
    Err(SqlError::new(code::INTERNAL, "a historical relation has no current version"))
}

/// A table reference with an AS OF clause.
struct AsOfTable {
    schema: String,
    name: String,
    time: Expr,
}

/// Gives each table reference with an AS OF clause a unique name.
#[derive(Default)]
struct RenameAsOfTables {
    as_of_tables: Vec<AsOfTable>,
    failure: Option<SqlError>,
}

/// Returns the internal name of a table reference with an AS OF clause.
fn label(table: &str, number: usize) -> String {
    format!("{table}\u{1}{number}")
}

impl VisitorMut for RenameAsOfTables {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        let TableFactor::Table { name, alias, version, .. } = factor else {
            return ControlFlow::Continue(());
        };
        let Some(version) = version.take() else { return ControlFlow::Continue(()) };
        let TableVersion::ForSystemTimeAsOf(time) = version else {
            let message =
                "only FOR SYSTEM_TIME AS OF is supported for reading a past version of a table";
            self.failure = Some(SqlError::not_supported(message));
            return ControlFlow::Break(());
        };
        let (schema, table) = match split_name(name) {
            Ok(names) => names,
            Err(error) => {
                self.failure = Some(error);
                return ControlFlow::Break(());
            }
        };
        if alias.is_none()
            && let Some(ObjectNamePart::Identifier(ident)) = name.0.last()
        {
            // Columns can still be qualified with the original table name.
            let ident = Ident::with_quote('"', ident.value.clone());
            let (explicit, columns, at) = (true, Vec::new(), None);
            *alias = Some(TableAlias { explicit, name: ident, columns, at });
        }
        *name = syntax::name(&label(&table, self.as_of_tables.len()));
        self.as_of_tables.push(AsOfTable { schema, name: table, time });
        ControlFlow::Continue(())
    }
}

/// Resolves the tables that have AS OF clauses, and returns a scope in which they are
/// statement-local tables.
pub(crate) async fn resolve(
    engine: &Engine,
    scope: &Arc<Scope>,
    statement: &mut Statement,
) -> Result<Arc<Scope>, SqlError> {
    let mut rename = RenameAsOfTables::default();
    let _ = statement.walk_mut(&mut rename);
    if let Some(error) = rename.failure {
        return Err(error);
    }
    if rename.as_of_tables.is_empty() {
        return Ok(Arc::clone(scope));
    }
    let mut local_tables = scope.local_tables.clone();
    let mut scopes: BTreeMap<u64, Arc<Scope>> = BTreeMap::new();
    for (number, AsOfTable { schema, name, time }) in rename.as_of_tables.into_iter().enumerate() {
        let height = height::of_expr(engine, scope, &time).await?;
        let as_of_scope = match scopes.get(&height) {
            Some(as_of_scope) => Arc::clone(as_of_scope),
            None => Arc::new(at(scope, height).await?),
        };
        let table = engine.table(&as_of_scope, &schema, &name).await?.ok_or_else(|| {
            let message = format!("relation \"{name}\" does not exist at height {height}");
            SqlError::new(code::NO_TABLE, message)
        })?;
        scopes.insert(height, as_of_scope);
        local_tables.insert(label(&name, number), table);
    }
    Ok(Arc::new(Scope { local_tables, ..scope.as_ref().clone() }))
}

/// Returns a scope that resolves names and reads rows as of `height`, which must not exceed the
/// snapshot's height.
pub(crate) async fn at(scope: &Scope, height: u64) -> Result<Scope, SqlError> {
    let catalog = catalog(&scope.past, &scope.snapshot, height).await?;
    Ok(Scope {
        as_of: Some(height),
        catalog,
        writes: Arc::default(),
        reads: None,
        local_tables: BTreeMap::new(),
        ..scope.clone()
    })
}
