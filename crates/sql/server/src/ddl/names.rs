//! The names in DDL statements: their resolution, and those that PostgreSQL generates.

use super::grant::RIGHT_CREATE;
use super::statement::{ObjectKind, RoleName};
use super::{Editor, state};
use crate::error::{Result, SqlError, code};
use crate::providers::Named;
use crate::query::catalog::{PUBLIC, Relation, TEMPORARY, schema_name};
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_types::UserId;
use kanjo_types::relation::{ACL_SCHEMA, Definition, RELATION_NAME_MAX, is_builtin_schema};
use std::sync::Arc;

/// Returns whether a schema belongs to the system.
pub(super) fn is_reserved(schema: &str) -> bool {
    is_builtin_schema(schema) || schema == ACL_SCHEMA
}

pub(super) fn already_exists(name: &str) -> SqlError {
    SqlError::new(state::DUPLICATE_RELATION, format!("relation \"{name}\" already exists"))
}

pub(super) fn no_schema(name: &str) -> SqlError {
    SqlError::new(state::NO_SCHEMA, format!("schema \"{name}\" does not exist"))
}

pub(super) fn wrong_kind(name: &str, kind: ObjectKind) -> SqlError {
    let article = if kind == ObjectKind::Index { "an" } else { "a" };
    SqlError::new(state::WRONG_OBJECT_TYPE, format!("\"{name}\" is not {article} {}", kind.label()))
}

/// Returns whether an error of [`Editor::find`] is one that `IF EXISTS` tolerates.
pub(super) fn is_missing(error: &SqlError) -> bool {
    [code::NO_TABLE, state::NO_SCHEMA, state::NO_DATABASE, state::NO_OBJECT].contains(&&*error.code)
}

/// Iterates over the names of a table's indexes, including those of its keys, with repetitions.
pub(super) fn index_names(definition: &Definition) -> impl Iterator<Item = &str> {
    let keys = definition.unique_keys().map(|(constraint, _)| constraint.name.as_str());
    keys.chain(definition.indexes.iter().map(|index| index.name.as_str()))
}

/// Generates `table_columns_label`. The longer of the first two parts is shortened to fit, and the
/// label is numbered until the name is free.
pub(super) fn generate(
    table: &str,
    columns: &[&str],
    label: &str,
    is_taken: impl Fn(&str) -> bool,
) -> String {
    let columns = columns.join("_");
    let candidate = |number: u32| {
        let label = if number == 0 { label.to_owned() } else { format!("{label}{number}") };
        let room = RELATION_NAME_MAX - label.len() - 1 - usize::from(!columns.is_empty());
        let second = columns.len().min((room / 2).max(room.saturating_sub(table.len())));
        let prefix = |text: &str, bytes| {
            text.get(..text.floor_char_boundary(bytes)).unwrap_or_default().to_owned()
        };
        let parts = [prefix(table, room - second), prefix(&columns, second), label];
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("_")
    };
    (0..u32::MAX).map(candidate).find(|name| !is_taken(name)).unwrap_or_default()
}

impl Editor {
    /// Checks that a schema exists and is not reserved.
    pub(super) fn check_schema(&self, schema: &str) -> Result<()> {
        if is_reserved(schema) {
            return Err(denied(schema));
        }
        if self.catalog.has_schema(schema) { Ok(()) } else { Err(no_schema(schema)) }
    }

    /// Checks that the user may put relations into a schema. Only a declared one is restricted.
    pub(super) fn check_may_create(&self, schema: &str) -> Result<()> {
        self.context.check_writable("a change")?;
        self.check_schema(schema)?;
        match self.find_declaration(schema) {
            Some(declaration) if !declaration.record.permits(&self.user, RIGHT_CREATE) => {
                Err(denied(schema))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn find_declaration<'a>(&'a self, schema: &'a str) -> Option<&'a Arc<Relation>> {
        self.catalog
            .in_schema(schema)
            .next()
            .filter(|first| first.record.name.is_empty() && schema != PUBLIC)
    }

    /// Returns the schema in which a relation of this name is created.
    pub(super) fn creation_schema(&self, name: &QualifiedName) -> Result<String> {
        let mut path = self.search_path.iter();
        let first = || path.find(|schema| is_reserved(schema) || self.catalog.has_schema(schema));
        let schema = name.schema.as_ref().or_else(first);
        let schema = schema.ok_or_else(|| {
            SqlError::new(state::NO_SCHEMA, "no schema has been selected to create in")
        })?;
        match schema_name(schema) {
            TEMPORARY => Ok(TEMPORARY.to_owned()),
            _ => self.check_may_create(schema).map(|()| schema.clone()),
        }
    }

    /// Returns the table in a schema that has an index of this name.
    fn index_in(&self, schema: &str, name: &str) -> Option<Arc<Relation>> {
        let has_index = |table: &Definition| index_names(table).any(|index| index == name);
        self.catalog
            .in_schema(schema)
            .find(|relation| relation.record.table().is_some_and(has_index))
            .cloned()
    }

    /// Returns whether a relation or index has this name.
    pub(super) fn is_taken(&self, schema: &str, name: &str) -> bool {
        self.catalog.named(schema, name).is_some() || self.index_in(schema, name).is_some()
    }

    pub(super) fn check_free(&self, schema: &str, name: &str) -> Result<()> {
        if self.catalog.named_type(schema, name).is_some() {
            return Err(super::enums::type_exists(name));
        }
        if self.is_taken(schema, name) { Err(already_exists(name)) } else { Ok(()) }
    }

    /// Returns whether any table of a schema has a constraint of this name.
    pub(super) fn has_constraint(&self, schema: &str, name: &str) -> bool {
        self.catalog
            .in_schema(schema)
            .any(|relation| relation.record.table().is_some_and(|it| it.constraint(name).is_some()))
    }

    /// Resolves the name of a user-defined relation. `label` is what the error calls it.
    pub(super) fn find(&self, name: &QualifiedName, label: &str) -> Result<Arc<Relation>> {
        let shown = name.schema.iter().chain([&name.name]).cloned().collect::<Vec<_>>().join(".");
        let missing = SqlError::new(code::NO_TABLE, format!("{label} \"{shown}\" does not exist"));
        match (self.context.scope()?.find(name), &name.schema) {
            (Some(Named::User(relation)), _) => Ok(relation),
            (Some(_), Some(_)) => {
                let message = format!("permission denied: \"{shown}\" is a built-in table");
                Err(SqlError::new(code::NOT_PERMITTED, message))
            }
            (Some(_), None) => {
                Err(missing.hint("the built-in table of this name cannot be changed"))
            }
            (None, Some(schema)) if !is_reserved(schema) && !self.catalog.has_schema(schema) => {
                Err(no_schema(schema))
            }
            (None, _) if self.table_of_index(name).is_some() => {
                Err(wrong_kind(&name.name, ObjectKind::Table))
            }
            (None, _) => Err(missing),
        }
    }

    /// Resolves the name of one of the user's own relations.
    pub(super) fn find_own(&self, name: &QualifiedName) -> Result<Arc<Relation>> {
        let relation = self.find(name, "relation")?;
        self.check_owner(&relation).map(|()| relation)
    }

    fn table_of_index(&self, name: &QualifiedName) -> Option<Arc<Relation>> {
        let schemas = self.context.scope().ok()?.schemas_for(name);
        schemas.into_iter().find_map(|schema| self.index_in(schema, &name.name))
    }

    /// Resolves the name of an index to its table, which must be the user's own.
    pub(super) fn find_index(&self, name: &QualifiedName) -> Result<Arc<Relation>> {
        match (self.table_of_index(name), self.find(name, "index")) {
            (Some(table), _) => self.check_owner(&table).map(|()| table),
            (None, Ok(_)) => Err(wrong_kind(&name.name, ObjectKind::Index)),
            (None, Err(error)) if error.code == code::NO_TABLE => {
                Err(SqlError::new(state::NO_OBJECT, &error.message))
            }
            (None, Err(error)) => Err(error),
        }
    }

    /// Resolves a role, or a user id in text form. `None` stands for `PUBLIC`.
    pub(super) fn grantee(&self, role: &RoleName) -> Result<Option<UserId>> {
        match role {
            RoleName::Current => Ok(Some(self.user)),
            RoleName::Public => Ok(None),
            RoleName::Named(name) => {
                let user = self.context.engine.roles.user(name).or_else(|| name.parse().ok());
                user.map(Some).ok_or_else(|| no_role(name))
            }
        }
    }

    pub(super) fn role(&self, role: &RoleName) -> Result<UserId> {
        self.grantee(role)?.ok_or_else(|| no_role("public"))
    }
}

fn denied(schema: &str) -> SqlError {
    SqlError::new(code::NOT_PERMITTED, format!("permission denied for schema {schema}"))
}

fn no_role(name: &str) -> SqlError {
    SqlError::new(state::NO_OBJECT, format!("role \"{name}\" does not exist"))
}
