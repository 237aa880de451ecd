//! DDL: translates SQL definitions (tables, constraints, indexes, views, grants) into ledger
//! operations.
//!
//! ```text
//! Statement ──plan──▶ DdlPlan { tag, changes, notices } ──▶ `define` operations of a transaction
//!               │
//!               └── NameResolver: the relations, as the session sees them
//! ```
//! This module does not access the ledger. It plans against the session's view of the catalog, and
//! the ledger validates the result again. Errors are still raised here, so that they can name the
//! column or constraint.
//!
//! # Differences from PostgreSQL
//! - Every table needs a primary key, which is always named `<table>_pkey`.
//! - A bare `numeric` is `numeric(38,9)`, `json` is `jsonb`, and `char(n)` is rejected.
//! - `serial` is an identity column, without a separate sequence.
//! - The ledger checks constraints at COMMIT regardless of DEFERRABLE, and the primary key
//!   immediately.
//! - ON DELETE NO ACTION means RESTRICT. There are no ON UPDATE actions, since a row never changes
//!   its primary key.
//! - A unique index is a unique constraint. Other indexes matter only to query planners.
//! - A schema exists implicitly while it contains a relation.
//! - A view is stored as query text, so nothing prevents dropping the tables it reads.

mod alter;
mod constraint;
mod expression;
mod grant;
mod index;
mod literal;
mod names;
mod steps;
mod table;
mod text;
mod time;
mod types;
mod view;

pub(crate) use alter::parse_set_schema;
pub(crate) use expression::default_value;
pub(crate) use literal::{format_value, parse_value};
pub(crate) use names::{RESERVED_TABLES, primary_name};
pub(crate) use text::{RESERVED, expression_text, quoted_name, quoted_text};
pub(crate) use types::type_text;

use crate::error::SqlError;
use datafusion::sql::sqlparser::ast::{Ident, Statement};
use kanjo_types::relation::{RelationChange, RelationRecord};
use kanjo_types::{Hash, RelationId, UserId};
use std::sync::Arc;

/// SQLSTATE codes that are specific to DDL.
mod state {
    pub(super) const INVALID_DATETIME_FORMAT: &str = "22007";
    pub(super) const DATETIME_FIELD_OVERFLOW: &str = "22008";
    pub(super) const DEPENDENT_OBJECTS_EXIST: &str = "2BP01";
    pub(super) const NOT_PERMITTED: &str = "42501";
    pub(super) const DUPLICATE_COLUMN: &str = "42701";
    pub(super) const UNDEFINED: &str = "42704";
    pub(super) const DUPLICATE: &str = "42710";
    pub(super) const WRONG_OBJECT_TYPE: &str = "42809";
    pub(super) const INVALID_FOREIGN_KEY: &str = "42830";
    pub(super) const CANNOT_CAST: &str = "42846";
    pub(super) const RESERVED: &str = "42939";
    pub(super) const RELATION_EXISTS: &str = "42P07";
    pub(super) const INVALID_TABLE_DEFINITION: &str = "42P16";
    pub(super) const STATEMENT_TOO_COMPLEX: &str = "54001";
    pub(super) const NAME_TOO_LONG: &str = "42622";
    pub(super) const TOO_MANY_COLUMNS: &str = "54011";
}

/// A relation as a session sees it.
#[derive(Debug, Clone)]
pub(crate) struct Relation {
    pub record: RelationRecord,
    /// Hash of the record before the session's transaction; zero if the transaction created the
    /// relation.
    pub hash: Hash,
}

/// The catalog look-ups that DDL planning needs. Names are already case-folded.
pub(crate) trait NameResolver {
    /// Returns the named relation, unless it has been dropped.
    fn find(&self, schema: &str, name: &str) -> Option<Arc<Relation>>;
    /// Returns all relations that have not been dropped.
    fn all(&self) -> Vec<Arc<Relation>>;
    /// Returns the id that the next relation will get.
    fn next_number(&self) -> RelationId;
    /// Resolves an SQL role, or a user id in text form (`kju1…`), to a ledger user.
    fn user(&self, role: &str) -> Option<UserId>;
}

/// One `define` operation of the ledger. `relation: None` creates a relation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DdlChange {
    pub relation: Option<RelationId>,
    pub change: RelationChange,
}

impl DdlChange {
    fn create(change: RelationChange) -> Self {
        Self { relation: None, change }
    }

    fn alter(relation: RelationId, change: RelationChange) -> Self {
        Self { relation: Some(relation), change }
    }
}

/// The planned effect of a DDL statement.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DdlPlan {
    /// The command tag reported to the client.
    pub tag: &'static str,
    /// The changes to apply, in order and in one transaction. Empty if there is nothing to do.
    pub changes: Vec<DdlChange>,
    /// Notices for the client.
    pub notices: Vec<String>,
}

impl DdlPlan {
    fn new(tag: &'static str) -> Self {
        Self { tag, ..Self::default() }
    }

    fn notice(mut self, text: impl Into<String>) -> Self {
        self.notices.push(text.into());
        self
    }
}

/// Plans a DDL statement.
///
/// Returns `None` for any other statement, including those that manage roles.
pub(crate) fn plan(
    statement: &Statement,
    names: &dyn NameResolver,
) -> Option<Result<DdlPlan, SqlError>> {
    Some(match statement {
        Statement::CreateTable(create) => table::create(create, names),
        Statement::CreateIndex(create) => index::create(create, names),
        Statement::CreateView(create) => view::create(create, names),
        Statement::CreateSchema { schema_name, .. } => view::create_schema(schema_name),
        Statement::AlterTable(alter) => alter::alter(alter, names),
        Statement::Drop { object_type, if_exists, names: of, cascade, .. } => {
            return drop::drop(*object_type, of, *if_exists, *cascade, names);
        }
        Statement::Grant(grant) => grant::grant(grant, names),
        Statement::Revoke(revoke) => grant::revoke(revoke, names),
        other => {
            let (what, why) = unsupported(other)?;
            Err(SqlError::not_supported(format!("{what} is not supported")).hint(why))
        }
    })
}

/// Returns the name of an unsupported DDL statement, and a hint with an alternative.
fn unsupported(statement: &Statement) -> Option<(&'static str, &'static str)> {
    Some(match statement {
        Statement::Comment { .. } => ("COMMENT ON", "the ledger does not store comments"),
        Statement::AlterView { .. } => ("ALTER VIEW", "use CREATE OR REPLACE VIEW"),
        Statement::AlterIndex { .. } => ("ALTER INDEX", "drop the index and create another"),
        Statement::AlterSchema(_) => ("ALTER SCHEMA", "use ALTER TABLE … SET SCHEMA"),
        Statement::CreateSequence { .. } => {
            ("CREATE SEQUENCE", "use a column GENERATED BY DEFAULT AS IDENTITY")
        }
        Statement::CreateType { .. } | Statement::AlterType(_) => {
            ("a user-defined type", "use text with CHECK (x IN (…))")
        }
        Statement::CreateDomain(_) | Statement::DropDomain(_) => {
            ("a domain", "use CHECK constraints")
        }
        Statement::CreateFunction(_)
        | Statement::AlterFunction(_)
        | Statement::DropFunction(_)
        | Statement::CreateProcedure { .. }
        | Statement::DropProcedure { .. } => (
            "a user-defined function",
            "replicas do not run SQL: compute the value in the application",
        ),
        Statement::CreateTrigger(_) | Statement::DropTrigger(_) => {
            ("a trigger", "make the additional changes in the same transaction")
        }
        Statement::CreatePolicy(_) | Statement::AlterPolicy(_) | Statement::DropPolicy(_) => {
            ("row level security", "grant privileges on a view instead")
        }
        Statement::CreateExtension(_) | Statement::DropExtension(_) => {
            ("an extension", "no extensions are available")
        }
        Statement::CreateDatabase { .. } => ("CREATE DATABASE", "each ledger is a single database"),
        Statement::CreateCollation(_) | Statement::AlterCollation(_) => {
            ("a collation", "text is compared bytewise")
        }
        Statement::CreateOperator(_)
        | Statement::CreateOperatorClass(_)
        | Statement::CreateOperatorFamily(_)
        | Statement::DropOperator(_)
        | Statement::DropOperatorClass(_)
        | Statement::DropOperatorFamily(_) => {
            ("a user-defined operator", "only built-in operators are available")
        }
        _ => return None,
    })
}

/// Folds an unquoted identifier to ASCII lower case, as PostgreSQL does.
fn fold(name: &Ident) -> String {
    match name.quote_style {
        Some(_) => name.value.clone(),
        None => name.value.to_ascii_lowercase(),
    }
}

/// Truncates a text for use in a message.
fn truncated(text: &str) -> String {
    const CHARACTERS_MAX: usize = 80;
    let mut characters = text.chars();
    let mut out: String = characters.by_ref().take(CHARACTERS_MAX).collect();
    if characters.next().is_some() {
        out.push('…');
    }
    out
}

mod drop;
#[cfg(test)]
mod expression_tests;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
