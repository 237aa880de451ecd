//! Name resolution.
//!
//! A name without a schema is looked up among the temporary relations, in `pg_catalog`, in the
//! search path, and then among the ledger's tables in `kanjo`. So an application can have its own
//! `users`, but nobody can pass a table off as the ledger's to others: it hides a built-in one only
//! for its owner, unless that is an operator.

use super::access::{AccessTable, LOG_SCHEMA};
use super::journal::JournalTable;
use super::movements::MOVEMENTS;
use super::payments::{PAYMENT_STATUSES, PaymentTable};
use super::read_log::LoggedTable;
use super::read_rows::StateTable;
use super::relation::UserTable;
use super::scope::{Scope, scope_of};
use super::tracked::TrackedTable;
use super::trial_balance::TrialBalanceTable;
use crate::error::{Result, SqlError, code};
use crate::proofs::Verifier;
use crate::query::StatementContext;
use crate::query::catalog::{Relation, check_privilege};
use crate::query::functions::FUNCTIONS;
use crate::temporal::{self, HISTORY_SCHEMA, HistoryTable};
use crate::{ddl, dml, pg_catalog};
use kanjo_sql_engine::catalog::{self as engine, Catalog, QualifiedName, Table, View};
use kanjo_sql_types::function::Function;
use kanjo_sql_types::{Datum, Environment, Type};
use kanjo_types::relation::{ACL_SCHEMA, RIGHT_SELECT, RelationKind};
use std::sync::Arc;

/// The schema of the ledger's own tables.
pub(crate) const LEDGER_SCHEMA: &str = "kanjo";
/// The built-in table whose current rows everyone may read, as over HTTP.
pub(crate) const PUBLIC_TABLE: &str = "tokens";
const PG_CATALOG: &str = "pg_catalog";

/// What a name refers to.
pub(crate) enum Named {
    /// A user's table, view or sequence.
    User(Arc<Relation>),
    /// One of the ledger's tables, or the audit log.
    Builtin(Arc<dyn Table>),
    /// A table of the system catalog.
    System(Arc<dyn Table>),
}

/// Returns the ledger's tables, as they are now or as they were at a height.
pub(crate) fn ledger_tables(as_of: Option<u64>) -> impl Iterator<Item = Arc<dyn Table>> {
    let state = StateTable::all(as_of).map(|table| Arc::new(table) as Arc<dyn Table>);
    let logged = LoggedTable::all(as_of).map(|table| Arc::new(table) as Arc<dyn Table>);
    let accounts: [Arc<dyn Table>; 4] = [
        Arc::new(JournalTable { as_of }),
        Arc::new(TrialBalanceTable { as_of }),
        Arc::new(PaymentTable { definition: &PAYMENT_STATUSES, as_of }),
        Arc::new(PaymentTable { definition: &MOVEMENTS, as_of }),
    ];
    state.chain(logged).chain(accounts)
}

/// Returns the ledger's tables and the audit log.
pub(crate) fn builtin_tables() -> Vec<Arc<dyn Table>> {
    ledger_tables(None).chain([Arc::new(AccessTable::new()) as Arc<dyn Table>]).collect()
}

impl Scope {
    /// Resolves a name, without checking privileges.
    pub(crate) fn find(&self, name: &QualifiedName) -> Option<Named> {
        if let Some(schema) = &name.schema {
            return self.find_in(schema, &name.name);
        }
        let builtin = self.find_in(LEDGER_SCHEMA, &name.name);
        let is_trusted = |named: &Named| match named {
            Named::User(relation) if builtin.is_some() && !relation.is_temporary() => {
                // Anyone can give a table away, so its creator must be trusted too.
                let users = [relation.record.owner, relation.record.creator];
                users.into_iter().all(|user| {
                    Some(user) == self.user || self.storage.authenticator.is_operator(user)
                })
            }
            _ => true,
        };
        let schemas = self.searched_schemas();
        schemas.filter_map(|schema| self.find_in(schema, &name.name)).find(is_trusted).or(builtin)
    }

    fn find_in(&self, schema: &str, name: &str) -> Option<Named> {
        match schema {
            LEDGER_SCHEMA => {
                ledger_tables(self.as_of).find(|it| it.schema().name == name).map(Named::Builtin)
            }
            LOG_SCHEMA => (name == "access").then(|| Named::Builtin(Arc::new(AccessTable::new()))),
            HISTORY_SCHEMA | ACL_SCHEMA => None,
            _ if pg_catalog::SCHEMAS.contains(&schema) => {
                pg_catalog::table(schema, name).map(Named::System)
            }
            _ => self.catalog.named(schema, name).cloned().map(Named::User),
        }
    }

    /// Resolves a name that is given as one string, in which a dot may follow the schema.
    pub(crate) fn find_dotted(&self, name: &str) -> Option<Named> {
        let mut splits =
            name.match_indices('.').filter_map(|(at, _)| name.get(..at).zip(name.get(at + 1..)));
        let unqualified = || self.find(&QualifiedName { schema: None, name: name.to_owned() });
        splits.find_map(|(schema, name)| self.find_in(schema, name)).or_else(unqualified)
    }
}

/// Resolves names for the binder, and checks privileges.
pub(crate) struct Resolver {
    /// `None` for the scope of the statement, which is created only if a name needs it.
    scope: Option<Arc<Scope>>,
    /// Whether the names are those of a permanent view, which must not read temporary relations.
    is_permanent: bool,
}

/// Returns the resolver for a statement's own text.
pub(crate) fn for_statement(_: &StatementContext) -> Arc<dyn Catalog> {
    Arc::new(Resolver { scope: None, is_permanent: false })
}

impl Resolver {
    pub(crate) fn new(scope: Arc<Scope>) -> Arc<Self> {
        Arc::new(Self { scope: Some(scope), is_permanent: false })
    }
}

impl Catalog for Resolver {
    fn relation(
        &self,
        name: &QualifiedName,
        as_of: Option<&Datum>,
        env: &dyn Environment,
    ) -> Result<engine::Relation> {
        let mut scope = Arc::clone(self.scope.as_ref().map_or_else(|| scope_of(env), Ok)?);
        if let Some(point) = as_of {
            scope = Arc::new(scope.at(temporal::resolve_height(&scope, point, env)?, env)?);
        }
        let is_history = name.schema.as_deref() == Some(HISTORY_SCHEMA);
        let named = if is_history { scope.find_dotted(&name.name) } else { scope.find(name) };
        let verifier = Verifier::of(env);
        verifier.map_or(Ok(()), |verifier| {
            verifier.check_name(name, named.as_ref(), as_of.is_some())
        })?;
        let table: Option<Arc<dyn Table>> = match named {
            Some(Named::User(relation)) if relation.is_temporary() && self.is_permanent => None,
            Some(Named::User(it)) if it.is_temporary() && (is_history || scope.as_of.is_some()) => {
                let message = format!("the temporary relation \"{}\" has no history", name.name);
                return Err(SqlError::not_supported(message)
                    .hint("apply FOR SYSTEM_TIME AS OF only to the permanent tables"));
            }
            Some(Named::User(relation)) => {
                let present = temporal::current_relation(&scope, &relation)?;
                // Enforcing privileges is the server's job, not that of a verifying client.
                let scope = if verifier.is_some() {
                    Arc::new(Scope { user: Some(present.record.owner), ..Scope::clone(&scope) })
                } else {
                    scope.clone()
                };
                scope.record_definitions(&[relation.record.number]);
                match &relation.record.kind {
                    RelationKind::Table(_) if is_history => {
                        check_privilege(&present.record, scope.user, RIGHT_SELECT)?;
                        Some(Arc::new(HistoryTable::of_relation(relation, &scope)))
                    }
                    _ if is_history => None,
                    RelationKind::Table(_) => {
                        Some(Arc::new(UserTable::new(relation, present, &scope)?))
                    }
                    RelationKind::View(_) => {
                        return view(&relation, &present, &scope, env).map(engine::Relation::View);
                    }
                    RelationKind::Sequence(_) if scope.as_of.is_some() => {
                        return Err(SqlError::not_supported(
                            "reading a sequence as of a past block is not supported",
                        ));
                    }
                    RelationKind::Sequence(_) => Some(dml::sequence_table(&relation, scope.user)),
                    RelationKind::Schema => None,
                }
            }
            Some(Named::Builtin(table)) => {
                let name = &table.schema().name.clone();
                // No grant opens the audit log, which checks for an operator itself.
                let is_audit_log = table.schema().schema == LOG_SCHEMA && scope.grants.is_some();
                if (name != PUBLIC_TABLE || is_history) && !is_audit_log {
                    scope.check_reads_builtin(name)?;
                }
                // Neither the past nor this server's audit log can conflict with a transaction.
                let is_tracked = scope.as_of.is_none() && table.schema().schema == LEDGER_SCHEMA;
                let table = match is_history {
                    true => StateTable::named(name, None)
                        .map(|table| Arc::new(HistoryTable::of_state(table, scope.as_of)) as _),
                    false => Some(table),
                };
                table.map(|table| match is_tracked {
                    true => Arc::new(TrackedTable::new(table, name, is_history)) as _,
                    false => table,
                })
            }
            Some(Named::System(table)) => (!is_history).then_some(table),
            None => None,
        };
        table
            .map(engine::Relation::Table)
            .ok_or_else(|| no_relation(name, scope.as_of.filter(|_| as_of.is_some())))
    }

    fn user_type(&self, name: &QualifiedName, env: &dyn Environment) -> Result<Option<Type>> {
        let scope = self.scope.as_ref().map_or_else(|| scope_of(env), Ok)?;
        let found = scope.find_type(name);
        let number = found.and_then(Type::enum_oid).and_then(pg_catalog::oid::relation_id);
        scope.record_definitions(number.as_slice());
        Ok(found)
    }

    fn functions(&self, name: &QualifiedName) -> &'static [Function] {
        match name.schema.as_deref() {
            _ if name.name.contains('.') => &[],
            None | Some(PG_CATALOG) => FUNCTIONS.named(&name.name),
            Some(schema) => FUNCTIONS.named(&format!("{schema}.{}", name.name)),
        }
    }
}

/// Describes a view. As in PostgreSQL, it reads with its owner's privileges.
fn view(
    relation: &Relation,
    present: &Relation,
    scope: &Scope,
    env: &dyn Environment,
) -> Result<View> {
    check_privilege(&present.record, scope.user, RIGHT_SELECT)?;
    let RelationKind::View(view) = &relation.record.kind else {
        return Err(SqlError::internal("a relation is not a view"));
    };
    let is_permanent = !relation.is_temporary();
    let owner = if is_permanent { Some(present.record.owner) } else { scope.user };
    // A grant covers the current query. An earlier one may show more, also through another view.
    let is_current = matches!(&present.record.kind, RelationKind::View(current)
        if current.query == view.query && current.dependencies == view.dependencies);
    if !is_current && scope_of(env)?.user != owner {
        let message =
            format!("permission denied for an earlier definition of view {}", relation.record.name);
        return Err(SqlError::new(code::NOT_PERMITTED, message).hint("only its owner may use that"));
    }
    let owners_scope = Some(Arc::new(Scope { user: owner, ..scope.clone() }));
    let resolver = Arc::new(Resolver { scope: owners_scope, is_permanent });
    Ok(View {
        oid: pg_catalog::oid::relation(relation.record.number),
        query: view.query.clone(),
        columns: view.columns.iter().map(|column| column.name.clone()).collect(),
        is_barrier: owner != scope.user,
        catalog: ddl::view_catalog(view, resolver, Arc::clone(&scope.catalog)),
    })
}

fn no_relation(name: &QualifiedName, height: Option<u64>) -> SqlError {
    let schema = name.schema.as_ref().map(|schema| format!("{schema}.")).unwrap_or_default();
    let when = height.map(|height| format!(" at height {height}")).unwrap_or_default();
    SqlError::new(
        code::NO_TABLE,
        format!("relation \"{schema}{}\" does not exist{when}", name.name),
    )
}
