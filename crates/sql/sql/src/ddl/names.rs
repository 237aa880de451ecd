//! Name handling: resolution, reserved names, and the constraint names that PostgreSQL would
//! generate.

use super::{NameResolver, Relation, fold, state};
use crate::error::{SqlError, code};
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use kanjo_types::RelationId;
use kanjo_types::relation::{
    Constraint, Definition, LedgerTable, RELATION_NAME_MAX, check_relation_name,
};
use std::sync::Arc;

/// The schema of unqualified names.
const DEFAULT_SCHEMA: &str = "public";

/// Names of the built-in ledger tables in the schema `public`.
pub(crate) const RESERVED_TABLES: &[&str] = &[
    "actions",
    "attributes",
    "authorities",
    "balances",
    "blocks",
    "bundles",
    "certificates",
    "claims",
    "freezes",
    "memberships",
    "netting_accounts",
    "netting_limits",
    "nettings",
    "pending_payments",
    "quotas",
    "receipts",
    "relations",
    "reversals",
    "rows",
    "schedules",
    "suspensions",
    "terms",
    "tokens",
    "transactions",
    "transfers",
    "users",
    "wallet_states",
    "wallets",
];

/// Returns whether `schema` is closed to user relations.
fn is_reserved_schema(schema: &str) -> bool {
    schema.starts_with("pg_")
        || matches!(schema, "information_schema" | "kanjo" | "kanjo_history" | "kanjo_log")
}

/// Returns whether the name belongs to a built-in ledger table or lies in a reserved schema.
pub(super) fn is_reserved(schema: &str, name: &str) -> bool {
    is_reserved_schema(schema) || (schema == DEFAULT_SCHEMA && RESERVED_TABLES.contains(&name))
}

/// Returns the named built-in table, if a foreign key may reference it.
pub(super) fn ledger_table(schema: &str, name: &str) -> Option<LedgerTable> {
    Some(match name {
        _ if schema != DEFAULT_SCHEMA && schema != "kanjo" => return None,
        "users" => LedgerTable::Users,
        "wallets" => LedgerTable::Wallets,
        "tokens" => LedgerTable::Tokens,
        "pending_payments" => LedgerTable::PendingPayments,
        "bundles" => LedgerTable::Bundles,
        "schedules" => LedgerTable::Schedules,
        "actions" => LedgerTable::Actions,
        "claims" => LedgerTable::Claims,
        _ => return None,
    })
}

/// Folds and validates the name of a new object.
pub(super) fn new_name(name: &Ident) -> Result<String, SqlError> {
    let name = fold(name);
    match check_relation_name(&name) {
        Ok(()) => Ok(name),
        Err(_) if name.len() > RELATION_NAME_MAX => {
            let shown = super::truncated(&name);
            let message = format!("the name \"{shown}\" is longer than {RELATION_NAME_MAX} bytes");
            Err(SqlError::new(state::NAME_TOO_LONG, message))
        }
        Err(_) => {
            Err(SqlError::new("42602", "a name must have 1 to 63 bytes and no control characters"))
        }
    }
}

/// Splits a name into schema and name, and validates both.
pub(super) fn split(name: &ObjectName) -> Result<(String, String), SqlError> {
    let parts: Option<Vec<&Ident>> = name.0.iter().map(|part| part.as_ident()).collect();
    match parts.as_deref() {
        Some([name]) => Ok((DEFAULT_SCHEMA.to_owned(), new_name(name)?)),
        Some([schema, name]) => Ok((new_name(schema)?, new_name(name)?)),
        _ => {
            let message = format!("cross-database references are not implemented: \"{name}\"");
            Err(SqlError::not_supported(message))
        }
    }
}

/// Formats a name for messages, omitting the default schema.
pub(super) fn shown(schema: &str, name: &str) -> String {
    if schema == DEFAULT_SCHEMA { name.to_owned() } else { format!("{schema}.{name}") }
}

/// Resolves the name of a relation that is to be modified.
pub(super) fn find(name: &ObjectName, names: &dyn NameResolver) -> Result<Arc<Relation>, SqlError> {
    let (schema, name) = split(name)?;
    if let Some(found) = names.find(&schema, &name) {
        return Ok(found);
    }
    if is_reserved(&schema, &name) {
        let message = format!("permission denied: \"{name}\" is a built-in ledger table");
        return Err(SqlError::new(state::NOT_PERMITTED, message)
            .hint("built-in tables change only through ledger transactions"));
    }
    Err(no_relation(&schema, &name))
}

pub(super) fn no_relation(schema: &str, name: &str) -> SqlError {
    let shown = shown(schema, name);
    SqlError::new(code::NO_TABLE, format!("relation \"{shown}\" does not exist"))
}

/// Returns the definition of a table, or error 42809 for a view.
pub(super) fn table(relation: &Relation) -> Result<&Definition, SqlError> {
    relation.record.table().ok_or_else(|| {
        let message = format!("\"{}\" is not a table", relation.record.name);
        SqlError::new(state::WRONG_OBJECT_TYPE, message)
    })
}

/// Checks that a name is not reserved. The caller checks whether it is already in use.
pub(super) fn check_permitted(schema: &str, name: &str) -> Result<(), SqlError> {
    if is_reserved_schema(schema) {
        let message = format!("schema \"{schema}\" is reserved");
        return Err(SqlError::new(state::RESERVED, message)
            .hint("choose another schema; it is created implicitly with its first table"));
    }
    if is_reserved(schema, name) {
        return Err(SqlError::new(
            state::RELATION_EXISTS,
            format!("relation \"{name}\" already exists"),
        )
        .hint("it is a built-in ledger table; choose another name or schema"));
    }
    Ok(())
}

pub(super) fn already_exists(name: &str) -> SqlError {
    SqlError::new(state::RELATION_EXISTS, format!("relation \"{name}\" already exists"))
}

/// Returns the name of a table's primary key constraint.
pub(crate) fn primary_name(table: &str) -> String {
    build_name(table, None, "pkey")
}

/// The kind of object that an index name denotes.
pub(super) enum IndexKind {
    Index,
    Unique,
    Primary,
}

/// Returns the table in `schema` that has the named index, and the kind of that index.
pub(super) fn index_named(
    schema: &str,
    name: &str,
    names: &dyn NameResolver,
) -> Option<(Arc<Relation>, IndexKind)> {
    let in_schema = names.all().into_iter().filter(|relation| relation.record.schema == schema);
    in_schema
        .filter_map(|relation| Some((index_kind(&relation, name)?, relation)))
        .min_by_key(|(_, relation)| relation.record.number.0)
        .map(|(what, relation)| (relation, what))
}

fn index_kind(relation: &Relation, name: &str) -> Option<IndexKind> {
    let definition = relation.record.table()?;
    if relation.record.indexes.iter().any(|index| index.name == name) {
        return Some(IndexKind::Index);
    }
    if matches!(definition.constraint(name), Some(Constraint::Unique { .. })) {
        return Some(IndexKind::Unique);
    }
    (primary_name(&relation.record.name) == name).then_some(IndexKind::Primary)
}

/// Returns whether a relation or index in `schema` has this name.
pub(super) fn is_taken(schema: &str, name: &str, names: &dyn NameResolver) -> bool {
    names.find(schema, name).is_some()
        || is_reserved(schema, name)
        || index_named(schema, name, names).is_some()
}

/// Generates a name as PostgreSQL does: `table_columns_label`, truncating the longer of the first
/// two parts to fit, with a numeric suffix if the name is taken.
pub(super) fn generate(
    table: &str,
    columns: Option<&str>,
    label: &str,
    is_taken: impl Fn(&str) -> bool,
) -> String {
    let first = build_name(table, columns, label);
    // The bound exceeds the number of constraints, indexes and relations that a schema can hold.
    let numbered = (1..=1_000_000u32).map(|number| {
        let label = format!("{label}{number}");
        build_name(table, columns, &label)
    });
    std::iter::once(first.clone()).chain(numbered).find(|name| !is_taken(name)).unwrap_or(first)
}

fn build_name(table: &str, columns: Option<&str>, label: &str) -> String {
    let (mut table, mut columns) = (table.to_owned(), columns.map(str::to_owned));
    loop {
        let name = match &columns {
            Some(columns) => format!("{table}_{columns}_{label}"),
            None => format!("{table}_{label}"),
        };
        if name.len() <= RELATION_NAME_MAX {
            return name;
        }
        let longer = columns.as_mut().filter(|columns| columns.len() >= table.len());
        if longer.unwrap_or(&mut table).pop().is_none() {
            return name;
        }
    }
}

/// A table with the names of some of its foreign keys.
pub(super) type ReferencingTable = (Arc<Relation>, Vec<String>);

/// Returns the other tables that reference relation `number`, sorted by id, with the names of those
/// foreign keys.
pub(super) fn referencing(number: RelationId, names: &dyn NameResolver) -> Vec<ReferencingTable> {
    let mut found: Vec<_> = names
        .all()
        .into_iter()
        .filter(|relation| relation.record.number != number)
        .filter_map(|relation| {
            let of = relation.record.table()?;
            let keys = of.constraints.iter().filter(|of| target(of) == Some(number));
            let keys: Vec<String> = keys.map(|key| key.name().to_owned()).collect();
            (!keys.is_empty()).then_some((relation, keys))
        })
        .collect();
    found.sort_by_key(|(relation, _)| relation.record.number.0);
    found
}

/// Returns the user table that a foreign key references.
pub(super) fn target(constraint: &Constraint) -> Option<RelationId> {
    use kanjo_types::relation::ForeignKeyTarget;
    match constraint {
        Constraint::Foreign { target: ForeignKeyTarget::Rows { relation, .. }, .. } => {
            Some(*relation)
        }
        _ => None,
    }
}
