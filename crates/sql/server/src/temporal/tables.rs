//! The definitions of relations for temporal queries: past ones name the columns, and current ones
//! decide the privileges.

use crate::error::{Result, SqlError, SqlResultExt as _};
use crate::providers::Scope;
use crate::providers::cursor::KeyScan;
use crate::query::catalog::{Catalog, Relation};
use kanjo_sql_types::Environment;
use kanjo_types::record::{RowKey, Table};
use std::sync::Arc;

/// Returns the catalog as of a height.
pub(crate) fn catalog_at(
    scope: &Scope,
    height: u64,
    env: &dyn Environment,
) -> Result<Arc<Catalog>> {
    if let Some(cached) = scope.storage.past.cached_catalog(height) {
        return Ok(cached);
    }
    let mut scan = KeyScan::new(Table::Relations, vec![(RowKey::MIN, RowKey::MAX)], false, env);
    let mut relations = Vec::new();
    while let Some(rows) = scan.next_rows(scope, Some(height), env)? {
        relations.extend(rows);
    }
    let catalog = Arc::new(Catalog::from_rows(&relations));
    scope.storage.past.cache_catalog(height, &catalog);
    Ok(catalog)
}

/// Returns the current version of a relation, even if it was dropped. Its current owner and
/// privileges apply, not the historical ones.
pub(crate) fn current_relation(scope: &Scope, relation: &Arc<Relation>) -> Result<Arc<Relation>> {
    if scope.as_of.is_none() {
        return Ok(Arc::clone(relation));
    }
    let version =
        scope.snapshot.get(Table::Relations, &RowKey::relation(relation.record.number)).sql()?;
    let current = version.and_then(|version| {
        Some(Relation { record: version.relation()?.clone(), hash: version.hash })
    });
    current
        .map(Arc::new)
        .ok_or_else(|| SqlError::internal("a historical relation has no current version"))
}
