//! Name resolution: maps a table name to a built-in table, a user table or view, or a
//! statement-local table.

use super::relation::RelationProvider;
use super::scan::Scope;
use crate::ddl::Relation;
use crate::error::{SqlError, code};
use crate::limits::Limits;
use crate::pg_catalog::{self, CatalogSchema};
use crate::query::catalog::check_privilege;
use crate::query::engine::{self, ScopeCatalog};
use crate::temporal::{self, AsOfRelation, HISTORY, HistorySchema};
use async_trait::async_trait;
use datafusion::catalog::view::ViewTable;
use datafusion::catalog::{CatalogProvider, MemoryCatalogProvider, SchemaProvider, TableProvider};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::execution::SessionState;
use datafusion::sql::parser;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kanjo_types::relation::{RIGHT_SELECT, RelationKind};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Maximum number of view expansions per statement, counting every reference.
const VIEWS_MAX: usize = 200;
/// Maximum nesting depth of views.
const VIEW_DEPTH_MAX: usize = 16;

/// Provides the scope in which names are resolved.
pub(crate) trait ScopeSource: Send + Sync {
    fn scope(&self) -> Result<Arc<Scope>, SqlError>;
    fn base(&self) -> Option<Arc<SessionState>>;
}

/// The scope and session state of one statement.
pub(crate) struct StatementSource {
    pub scope: Arc<Scope>,
    pub base: Arc<SessionState>,
}

impl ScopeSource for StatementSource {
    fn scope(&self) -> Result<Arc<Scope>, SqlError> {
        Ok(Arc::clone(&self.scope))
    }

    fn base(&self) -> Option<Arc<SessionState>> {
        Some(Arc::clone(&self.base))
    }
}

/// The database's catalog provider.
pub(crate) struct Database {
    /// The fixed schemas, which hold the built-in tables.
    pub fixed: Arc<MemoryCatalogProvider>,
    pub source: Arc<dyn ScopeSource>,
    /// The current nesting depth of view expansion.
    pub depth: usize,
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Database")
    }
}

impl CatalogProvider for Database {
    fn schema_names(&self) -> Vec<String> {
        let mut names = self.fixed.schema_names();
        names.push(HISTORY.to_owned());
        names.extend(pg_catalog::SCHEMAS.map(str::to_owned));
        if let Ok(scope) = self.source.scope() {
            names.extend(scope.catalog.schemas());
        }
        names.sort_unstable();
        names.dedup();
        names
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        let fixed = self.fixed.schema(name);
        if let Some(name) = pg_catalog::SCHEMAS.into_iter().find(|known| *known == name) {
            let (scope, base) = (self.source.scope().ok()?, self.source.base()?);
            scope.check_reads_ledger(name).ok()?;
            let worlds = Arc::new(ScopeCatalog { scope, base, fixed: Arc::clone(&self.fixed) });
            return Some(Arc::new(CatalogSchema { name, source: worlds }));
        }
        if name == HISTORY {
            return Some(Arc::new(HistorySchema { source: Arc::clone(&self.source) }));
        }
        let known = fixed.is_some()
            || self
                .source
                .scope()
                .is_ok_and(|scope| scope.catalog.schemas().iter().any(|schema| schema == name));
        known.then(|| {
            Arc::new(Schema {
                name: name.to_owned(),
                fixed,
                database: Arc::clone(&self.fixed),
                source: Arc::clone(&self.source),
                depth: self.depth,
            }) as Arc<dyn SchemaProvider>
        })
    }

    fn register_schema(
        &self,
        name: &str,
        schema: Arc<dyn SchemaProvider>,
    ) -> Result<Option<Arc<dyn SchemaProvider>>> {
        self.fixed.register_schema(name, schema)
    }
}

/// A schema with its built-in and user tables.
struct Schema {
    name: String,
    fixed: Option<Arc<dyn SchemaProvider>>,
    database: Arc<MemoryCatalogProvider>,
    source: Arc<dyn ScopeSource>,
    depth: usize,
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Schema({})", self.name)
    }
}

#[async_trait]
impl SchemaProvider for Schema {
    fn table_names(&self) -> Vec<String> {
        let mut names = self.fixed.as_ref().map_or_else(Vec::new, |fixed| fixed.table_names());
        if let Ok(scope) = self.source.scope() {
            let of_schema = scope.catalog.all().map(|relation| &relation.record);
            let of_schema = of_schema.filter(|record| record.schema == self.name);
            names.extend(of_schema.map(|record| record.name.clone()));
        }
        names
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        self.find(name).await
    }

    fn table_exist(&self, name: &str) -> bool {
        self.table_names().iter().any(|known| known == name)
    }
}

impl Schema {
    fn find<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        self.resolve(name).boxed()
    }

    async fn resolve(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let scope = self.source.scope()?;
        if let Some(local_table) = scope.local_tables.get(name) {
            return Ok(Some(Arc::clone(local_table)));
        }
        if let Some(fixed) = &self.fixed
            && let Some(found) = fixed.table(name).await?
        {
            if name != "tokens" {
                scope.check_reads_ledger(name)?;
            }
            return Ok(Some(temporal::provider_as_of(found, scope.as_of)));
        }
        if self.name == "public" && name.starts_with("pg_") {
            // As in PostgreSQL, `pg_catalog` tables resolve without a schema.
            let database = Database {
                fixed: Arc::clone(&self.database),
                source: Arc::clone(&self.source),
                depth: self.depth,
            };
            let catalog = database.schema("pg_catalog");
            return match catalog {
                Some(catalog) => catalog.table(name).await,
                None => Ok(None),
            };
        }
        let Some(relation) = scope.catalog.named(&self.name, name).cloned() else {
            return Ok(None);
        };
        let present = temporal::current_relation(&scope, &relation)?;
        if scope.enforce_privileges {
            check_privilege(&present.record, scope.user, RIGHT_SELECT)?;
            scope.record_relation(&relation);
        }
        match (&relation.record.kind, scope.as_of) {
            (RelationKind::Table(_), Some(height)) => {
                let provider = AsOfRelation::new(relation, height);
                Ok(provider.map(|provider| Arc::new(provider) as Arc<dyn TableProvider>))
            }
            (RelationKind::Table(_), None) => {
                let provider = RelationProvider::new(relation);
                Ok(provider.map(|provider| Arc::new(provider) as Arc<dyn TableProvider>))
            }
            // When only describing the database, skip views that cannot be planned.
            (RelationKind::View(query), _) => match self.view(&scope, &present, query).await {
                Err(_) if !scope.enforce_privileges => Ok(None),
                view => view.map(Some),
            },
        }
    }

    /// Plans a view. As in PostgreSQL, it reads with its owner's privileges.
    async fn view(
        &self,
        scope: &Arc<Scope>,
        relation: &Relation,
        query: &str,
    ) -> Result<Arc<dyn TableProvider>> {
        let record = &relation.record;
        let expansions = scope.view_expansions.fetch_add(1, Ordering::Relaxed);
        if self.depth >= VIEW_DEPTH_MAX || expansions >= VIEWS_MAX {
            let message = format!(
                "cannot expand view \"{}\": views are recursive, nested too deeply or too \
                    numerous",
                record.name
            );
            return Err(SqlError::new(code::TOO_COMPLEX, message).into());
        }
        let base = self.source.base().ok_or_else(|| {
            DataFusionError::Internal("view expansion outside a statement".to_owned())
        })?;
        crate::query::statement::check_limits(query, &Limits::default())?;
        let owner_scope = Arc::new(Scope {
            user: Some(record.owner),
            local_tables: BTreeMap::new(),
            ..scope.as_ref().clone()
        });
        let state = engine::with_start_time(engine::session_state(
            &base,
            &self.database,
            &owner_scope,
            self.depth + 1,
        ));
        let mut statement = crate::dml::statement(query)?;
        crate::dialect::normalize_view(&mut statement);
        let statement = parser::Statement::Statement(Box::new(statement));
        let plan = Box::pin(state.statement_to_plan(statement)).await?;
        Ok(Arc::new(ViewTable::new(plan, Some(query.to_owned()))))
    }
}
