//! The schema model behind the catalog: tables and views with their columns, keys, indexes and
//! constraints.

use super::builtin::{BUILTIN_TABLES, BuiltinTable};
use super::oid;
use super::table::{self, PG_CATALOG};
use crate::ddl::{self, Relation};
use crate::error::SqlError;
use crate::pg_catalog::SCHEMAS;
use crate::protocol::encode;
use crate::providers::names::Database;
use crate::providers::scan::Scope;
use crate::query::catalog::Catalog;
use datafusion::arrow::datatypes::Schema;
use datafusion::catalog::CatalogProvider as _;
use kanjo_types::expression::Step;
use kanjo_types::relation::{
    ColumnType, Constraint as Defined, Definition, ForeignKeyTarget, Identity, LedgerTable,
    OnDelete, RelationKind, TableGrant,
};
use kanjo_types::{Hash, RelationId, UserId};
use parking_lot::Mutex;
use pgwire::api::Type;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A column.
pub(crate) struct Attribute {
    pub name: String,
    pub ty: Type,
    /// PostgreSQL's type modifier (precision or length), or -1 if there is none.
    pub modifier: i32,
    pub not_null: bool,
    pub default: Option<String>,
    /// `attidentity`: `a` for always, `d` for by default, empty if it is not an identity column.
    pub identity: &'static str,
}

/// An index as reported to clients. Every primary key and unique constraint has one.
pub(crate) struct Index {
    pub oid: u32,
    pub name: String,
    /// One-based column numbers.
    pub columns: Vec<i64>,
    pub is_unique: bool,
    pub is_primary: bool,
    pub nulls_distinct: bool,
}

pub(crate) enum ConstraintKind {
    Primary,
    Unique,
    Check(String),
    Foreign {
        table: u32,
        columns: Vec<i64>,
        /// The OID of the referenced key's index.
        index: u32,
        on_delete: &'static str,
    },
}

pub(crate) struct Constraint {
    pub oid: u32,
    pub name: String,
    pub columns: Vec<i64>,
    pub rule: ConstraintKind,
    /// For a primary key or unique constraint, its position in the table's `indexes`.
    pub index: Option<usize>,
}

/// A table or view.
pub(crate) struct RelationInfo {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    /// The owner; `None` for built-in tables.
    pub owner: Option<UserId>,
    pub grants: Vec<TableGrant>,
    pub columns: Vec<Attribute>,
    pub indexes: Vec<Index>,
    pub constraints: Vec<Constraint>,
    /// The defining query, if this is a view.
    pub query: Option<String>,
    /// Whether a foreign key starts or ends at this table. PostgreSQL implements foreign keys with
    /// triggers, so clients look for them only if `relhastriggers` is set.
    pub has_foreign_keys: bool,
}

impl RelationInfo {
    fn new(oid: u32, schema: &str, name: &str) -> Self {
        Self {
            oid,
            schema: schema.to_owned(),
            name: name.to_owned(),
            owner: None,
            grants: Vec::new(),
            columns: Vec::new(),
            indexes: Vec::new(),
            constraints: Vec::new(),
            query: None,
            has_foreign_keys: false,
        }
    }

    pub(crate) fn column(&self, number: i64) -> Option<&Attribute> {
        self.columns.get(usize::try_from(number).ok()?.checked_sub(1)?)
    }

    fn number(&self, name: &str) -> Option<i64> {
        let at = self.columns.iter().position(|column| column.name == name)?;
        i64::try_from(at + 1).ok()
    }

    /// Adds a primary key (`number` 0) or unique constraint, with its index.
    fn add_key(&mut self, number: usize, name: String, columns: Vec<i64>, nulls_distinct: bool) {
        let is_primary = number == 0;
        self.constraints.push(Constraint {
            oid: oid::constraint(self.oid, number),
            name: name.clone(),
            columns: columns.clone(),
            rule: if is_primary { ConstraintKind::Primary } else { ConstraintKind::Unique },
            index: Some(self.indexes.len()),
        });
        let oid = oid::index(self.oid, number);
        let index = Index { oid, name, columns, is_unique: true, is_primary, nulls_distinct };
        self.indexes.push(index);
    }
}

/// All tables and views at one height.
#[derive(Default)]
pub(crate) struct SchemaModel {
    pub(crate) entries: Vec<RelationInfo>,
    pub(crate) by_oid: HashMap<u32, usize>,
    pub(crate) by_name: BTreeMap<(String, String), usize>,
    /// The OID and name of each schema.
    pub(crate) schemas: Vec<(u32, String)>,
}

/// The schema of row histories. It repeats the name of every table, so it is hidden from clients
/// that look up a table by its name alone.
const HISTORY: &str = "kanjo_history";
/// Maximum number of views whose columns are reported, since each must be planned to find them.
const VIEWS_MAX: usize = 1_000;

impl SchemaModel {
    /// Builds the model from the definitions in `scope`. `database` must not enforce privileges.
    async fn read(database: &Database, scope: &Scope) -> Result<Self, SqlError> {
        let catalog = &scope.catalog;
        let mut entries: Vec<RelationInfo> = Vec::new();
        let mut views = 0;
        for schema in database.schema_names() {
            let provider = match database.schema(&schema) {
                Some(provider) if !SCHEMAS.contains(&&*schema) && schema != HISTORY => provider,
                _ => continue,
            };
            for name in provider.table_names() {
                let relation = catalog.named(&schema, &name);
                let is_view = relation.is_some_and(|relation| relation.record.table().is_none());
                views += usize::from(is_view);
                let needed = relation.is_none() || is_view && views <= VIEWS_MAX;
                // The limit on referenced views applies to each view separately.
                scope.view_expansions.store(0, Ordering::Relaxed);
                let planned = if needed { provider.table(&name).await } else { Ok(None) };
                // A view that can no longer be planned is listed without columns.
                let columns = planned.ok().flatten().map(|table| columns(&table.schema()));
                let mut entry = match relation {
                    Some(relation) => user_entry(relation),
                    None => builtin_entry(&schema, &name),
                };
                if let Some(columns) = columns {
                    entry.columns = columns;
                }
                entries.push(entry);
            }
        }
        Ok(Self::from_entries(entries, catalog))
    }

    /// Indexes the entries, adds the catalog's own tables, and resolves foreign keys.
    fn from_entries(mut entries: Vec<RelationInfo>, catalog: &Catalog) -> Self {
        entries.extend(table::tables().iter().map(catalog_entry));
        // The schema `kanjo` contains only functions.
        let schemas = SCHEMAS.iter().chain(&["kanjo", "public"]).map(|name| (*name).to_owned());
        let schemas = schemas.chain(entries.iter().map(|entry| entry.schema.clone()));
        let mut schemas: Vec<_> = schemas.map(|name| (oid::schema(&name), name)).collect();
        schemas.sort_unstable();
        schemas.dedup();
        let mut model = Self { entries, by_oid: HashMap::new(), by_name: BTreeMap::new(), schemas };
        for (at, entry) in model.entries.iter().enumerate() {
            model.by_oid.insert(entry.oid, at);
            model.by_name.insert((entry.schema.clone(), entry.name.clone()), at);
        }
        model.add_builtin_keys();
        model.add_user_foreign_keys(catalog);
        model.mark_foreign_keys();
        model
    }

    fn mark_foreign_keys(&mut self) {
        let mut linked = BTreeSet::new();
        for entry in &self.entries {
            for constraint in &entry.constraints {
                if let ConstraintKind::Foreign { table, .. } = constraint.rule {
                    linked.extend([entry.oid, table]);
                }
            }
        }
        self.entries
            .iter_mut()
            .for_each(|entry| entry.has_foreign_keys = linked.contains(&entry.oid));
    }

    /// Builds a model without the built-in ledger tables, for tests.
    #[cfg(test)]
    pub(crate) fn from_user_relations(catalog: &Catalog) -> Self {
        Self::from_entries(catalog.all().map(|relation| user_entry(relation)).collect(), catalog)
    }

    pub(crate) fn find(&self, schema: &str, name: &str) -> Option<&RelationInfo> {
        self.entries.get(*self.by_name.get(&(schema.to_owned(), name.to_owned()))?)
    }

    pub(crate) fn get(&self, oid: i64) -> Option<&RelationInfo> {
        self.entries.get(*self.by_oid.get(&u32::try_from(oid).ok()?)?)
    }

    /// Adds the keys of the built-in tables, and then the foreign keys that reference them.
    fn add_builtin_keys(&mut self) {
        for own in BUILTIN_TABLES {
            let Some(at) = self.by_name.get(&("public".to_owned(), own.name.to_owned())) else {
                continue;
            };
            let Some(entry) = self.entries.get_mut(*at) else { continue };
            let key: Vec<i64> = own.key.iter().filter_map(|name| entry.number(name)).collect();
            if !key.is_empty() {
                entry.add_key(0, format!("{}_pkey", own.name), key, true);
            }
            if let Some((column, number)) =
                own.unique.and_then(|name| Some((name, entry.number(name)?)))
            {
                entry.add_key(1, format!("{}_{column}_key", own.name), vec![number], true);
            }
        }
        for own in BUILTIN_TABLES {
            let foreign: Vec<Constraint> = self.references(own);
            let at = self.by_name.get(&("public".to_owned(), own.name.to_owned()));
            if let Some(entry) = at.and_then(|at| self.entries.get_mut(*at)) {
                entry.constraints.extend(foreign);
            }
        }
    }

    fn references(&self, own: &BuiltinTable) -> Vec<Constraint> {
        let foreign = own.references.iter().enumerate().filter_map(|(at, (column, target))| {
            let entry = self.find("public", own.name)?;
            let target = self.find("public", target)?;
            let index = target.indexes.first()?;
            let (table, columns, index) = (target.oid, index.columns.clone(), index.oid);
            Some(Constraint {
                oid: oid::constraint(entry.oid, 2 + at),
                name: format!("{}_{column}_fkey", own.name),
                columns: vec![entry.number(column)?],
                rule: ConstraintKind::Foreign { table, columns, index, on_delete: "a" },
                index: None,
            })
        });
        foreign.collect()
    }

    fn add_user_foreign_keys(&mut self, catalog: &Catalog) {
        for relation in catalog.all() {
            let Some(definition) = relation.record.table() else { continue };
            let constraints = definition.constraints.iter().enumerate();
            let foreign: Vec<Constraint> = constraints
                .filter_map(|(at, constraint)| match constraint {
                    Defined::Foreign { name, columns, target, on_delete } => Some(Constraint {
                        oid: oid::constraint(oid::relation(relation.record.number), 1 + at),
                        name: name.clone(),
                        columns: numbers(columns),
                        rule: self.foreign(catalog, relation, target, *on_delete)?,
                        index: None,
                    }),
                    _ => None,
                })
                .collect();
            let at = self.by_oid.get(&oid::relation(relation.record.number));
            if let Some(entry) = at.and_then(|at| self.entries.get_mut(*at)) {
                entry.constraints.extend(foreign);
            }
        }
    }

    fn foreign(
        &self,
        catalog: &Catalog,
        relation: &Relation,
        target: &ForeignKeyTarget,
        on_delete: OnDelete,
    ) -> Option<ConstraintKind> {
        let on_delete = match on_delete {
            OnDelete::Restrict => "a",
            OnDelete::Cascade => "c",
            OnDelete::SetNull => "n",
        };
        let (table, columns) = match target {
            ForeignKeyTarget::Rows { relation: target, columns } => {
                let own = relation.record.number;
                let target = if target.0 == 0 { own } else { *target };
                catalog.get(target)?;
                (self.get(oid::relation(target).into())?, numbers(columns))
            }
            ForeignKeyTarget::Ledger(table) => {
                let (name, is_symbol) = ledger_table(*table, relation, target)?;
                let entry = self.find("public", name)?;
                (entry, vec![entry.number(if is_symbol { "symbol" } else { "id" })?])
            }
        };
        let index = table.indexes.iter().find(|index| index.is_unique && index.columns == columns);
        let (index, table) = (index?.oid, table.oid);
        Some(ConstraintKind::Foreign { table, columns, index, on_delete })
    }
}

/// Returns the name of a referenced ledger table, and whether the reference is to a token's symbol.
fn ledger_table(
    table: LedgerTable,
    relation: &Relation,
    target: &ForeignKeyTarget,
) -> Option<(&'static str, bool)> {
    let definition = relation.record.table()?;
    let is_text = definition.constraints.iter().any(|constraint| match constraint {
        Defined::Foreign { columns, target: of, .. } if of == target => {
            let column = columns.first().and_then(|at| definition.columns.get(usize::from(*at)));
            column.is_some_and(|column| matches!(column.kind, ColumnType::Text(_)))
        }
        _ => false,
    });
    Some(match table {
        LedgerTable::Users => ("users", false),
        LedgerTable::Wallets => ("wallets", false),
        LedgerTable::Tokens => ("tokens", is_text),
        LedgerTable::PendingPayments => ("pending_payments", false),
        LedgerTable::Bundles => ("bundles", false),
        LedgerTable::Schedules => ("schedules", false),
        LedgerTable::Actions => ("actions", false),
        LedgerTable::Claims => ("claims", false),
    })
}

/// Converts zero-based column positions to one-based attribute numbers.
fn numbers(columns: &[u16]) -> Vec<i64> {
    columns.iter().map(|at| i64::from(*at) + 1).collect()
}

/// Converts the Arrow schema of a built-in table or a view to attributes.
fn columns(schema: &Schema) -> Vec<Attribute> {
    let of = |field: &Arc<datafusion::arrow::datatypes::Field>| Attribute {
        name: field.name().clone(),
        ty: encode::field_type(field),
        modifier: -1,
        not_null: !field.is_nullable(),
        default: None,
        identity: "",
    };
    schema.fields().iter().map(of).collect()
}

fn catalog_entry(table: &table::Table) -> RelationInfo {
    let columns = table.columns.iter().map(|column| Attribute {
        name: column.name.to_owned(),
        ty: column.ty.clone(),
        modifier: -1,
        not_null: false,
        default: None,
        identity: "",
    });
    RelationInfo {
        columns: columns.collect(),
        query: (table.schema != PG_CATALOG).then(String::new),
        ..RelationInfo::new(table.oid, table.schema, table.name)
    }
}

fn builtin_entry(schema: &str, name: &str) -> RelationInfo {
    let number = BUILTIN_TABLES.iter().position(|own| schema == "public" && own.name == name);
    let oid = number.map_or_else(|| oid::other(schema, name), oid::builtin);
    RelationInfo::new(oid, schema, name)
}

fn user_entry(relation: &Relation) -> RelationInfo {
    let record = &relation.record;
    let mut entry = RelationInfo {
        owner: Some(record.owner),
        grants: record.grants.clone(),
        ..RelationInfo::new(oid::relation(record.number), &record.schema, &record.name)
    };
    let definition = match &record.kind {
        RelationKind::Table(definition) => definition,
        RelationKind::View(query) => {
            entry.query = Some(query.clone());
            return entry;
        }
    };
    let is_key = |at: usize| definition.primary.iter().any(|key| usize::from(*key) == at);
    let columns = definition.columns.iter().enumerate();
    entry.columns = columns
        .map(|(at, column)| Attribute {
            name: column.name.clone(),
            ty: match column.kind {
                ColumnType::Text(Some(_)) => Type::VARCHAR,
                kind => encode::type_of_column(kind),
            },
            modifier: modifier(column.kind),
            not_null: column.not_null || is_key(at),
            default: column.default.as_ref().map(|of| ddl::expression_text(of, definition)),
            identity: match column.identity {
                Identity::None => "",
                Identity::ByDefault => "d",
                Identity::Always => "a",
            },
        })
        .collect();
    entry.add_key(0, ddl::primary_name(&record.name), numbers(&definition.primary), true);
    constraints(&mut entry, definition);
    let own = kanjo_types::relation::CONSTRAINTS_MAX + 1;
    entry.indexes.extend(record.indexes.iter().enumerate().map(|(at, index)| Index {
        oid: oid::index(oid::relation(record.number), own + at),
        name: index.name.clone(),
        columns: numbers(&index.columns),
        is_unique: false,
        is_primary: false,
        nulls_distinct: true,
    }));
    entry
}

/// Adds a table's unique and check constraints.
fn constraints(entry: &mut RelationInfo, definition: &Definition) {
    for (at, constraint) in definition.constraints.iter().enumerate() {
        match constraint {
            Defined::Unique { name, columns, nulls_distinct } => {
                entry.add_key(1 + at, name.clone(), numbers(columns), *nulls_distinct);
            }
            Defined::Check { name, expression } => {
                let columns = expression.0.iter().filter_map(|step| match step {
                    Step::Column(column) => Some(*column),
                    _ => None,
                });
                let mut columns: Vec<u16> = columns.collect();
                columns.sort_unstable();
                columns.dedup();
                entry.constraints.push(Constraint {
                    oid: oid::constraint(entry.oid, 1 + at),
                    name: name.clone(),
                    columns: numbers(&columns),
                    rule: ConstraintKind::Check(ddl::expression_text(expression, definition)),
                    index: None,
                });
            }
            Defined::Foreign { .. } => {}
        }
    }
}

fn modifier(kind: ColumnType) -> i32 {
    match kind {
        ColumnType::Numeric { precision, scale } => {
            (i32::from(precision) << 16 | i32::from(scale)) + 4
        }
        ColumnType::Text(Some(max)) => i32::try_from(max).map_or(-1, |max| max + 4),
        _ => -1,
    }
}

/// A cache key: the id and record hash of every relation.
type CacheKey = Vec<(RelationId, Hash)>;

/// A cache of the most recent model, since most blocks change no definitions.
#[derive(Default)]
pub(crate) struct SchemaCache(Mutex<Option<(CacheKey, Arc<SchemaModel>)>>);

impl SchemaCache {
    /// Returns the model for `scope`. Privileges are ignored, since everyone may see all
    /// definitions.
    pub(crate) async fn get(
        &self,
        scope: &Arc<Scope>,
        database: impl FnOnce(Arc<Scope>) -> Database,
    ) -> Result<Arc<SchemaModel>, SqlError> {
        let catalog = Arc::clone(&scope.catalog);
        let relations: CacheKey =
            catalog.all().map(|relation| (relation.record.number, relation.hash)).collect();
        // Uncommitted definitions have no record hash, so they cannot be cached.
        let is_cacheable = scope.writes.relations.is_empty();
        if is_cacheable
            && let Some((of, known)) = self.0.lock().as_ref()
            && *of == relations
        {
            return Ok(Arc::clone(known));
        }
        let described = Arc::new(Scope {
            enforce_privileges: false,
            reads: None,
            view_expansions: Arc::default(),
            resolved: Arc::default(),
            ..scope.as_ref().clone()
        });
        let model =
            Arc::new(SchemaModel::read(&database(Arc::clone(&described)), &described).await?);
        if is_cacheable {
            *self.0.lock() = Some((relations, Arc::clone(&model)));
        }
        Ok(model)
    }
}
