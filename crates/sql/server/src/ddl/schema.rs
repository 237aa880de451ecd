//! Schemas and databases.
//!
//! A database other than the default one is the schema of its name. A schema exists while it is
//! declared or contains a relation, and `public` always does. Only the owner of a declared schema,
//! and those to whom it grants `CREATE`, can create relations in it.

use super::drop::Object;
use super::statement::{Action, NewSchema, ObjectKind};
use super::{Editor, Place, names, state};
use crate::error::{Result, SqlError, code};
use crate::query::catalog::{PUBLIC, Relation};
use kanjo_types::relation::RelationKind;
use std::sync::Arc;

/// The databases that always exist, and whose default schema is `public`.
const DEFAULT_DATABASES: [&str; 2] = [crate::query::engine::DATABASE, "postgres"];

fn check_name(name: &str) -> Result<()> {
    match names::is_reserved(name) {
        true => Err(SqlError::new("42939", format!("unacceptable schema name \"{name}\""))),
        false => Ok(()),
    }
}

fn schema_exists(name: &str) -> SqlError {
    SqlError::new("42P06", format!("schema \"{name}\" already exists"))
}

impl Editor {
    pub(super) fn create_schema(
        &mut self,
        NewSchema { name, if_not_exists, owner, is_database }: &NewSchema,
    ) -> Result<()> {
        let exists = self.catalog.has_schema(name);
        if *is_database && (exists || DEFAULT_DATABASES.contains(&name.as_str())) {
            return Err(SqlError::new("42P04", format!("database \"{name}\" already exists")));
        }
        // Rails dumps these with the extension that they belong to.
        if !is_database && owner.is_none() && matches!(name.as_str(), "kanjo" | "kanjo_log") {
            return self.fail_unless(true, schema_exists(name));
        }
        check_name(name)?;
        // Scripts start afresh by dropping `public` and creating it again.
        if name == PUBLIC && !if_not_exists && self.catalog.in_schema(name).next().is_none() {
            return Ok(());
        }
        if exists {
            return self.fail_unless(*if_not_exists, schema_exists(name));
        }
        let owner = owner.as_ref().map_or(Ok(self.user), |role| self.role(role))?;
        let declaration = self.create(Place { schema: name, name: "" }, &RelationKind::Schema)?;
        self.set_owner(&declaration, owner)
    }

    /// Returns the declaration of one of the user's schemas. `command` is for the error.
    pub(super) fn declaration(&self, schema: &str, command: &str) -> Result<Arc<Relation>> {
        self.check_schema(schema)?;
        let found = self.find_declaration(schema);
        let undeclared = || {
            SqlError::not_supported(format!(
                "{command} is not supported for the schema {schema}, which has no owner"
            ))
        };
        let declaration = found.ok_or_else(undeclared)?;
        self.check_owner(declaration).map(|()| Arc::clone(declaration))
    }

    pub(super) fn alter_schema(&mut self, schema: &str, actions: &[Action]) -> Result<()> {
        let declaration = self.declaration(schema, "ALTER SCHEMA")?;
        match actions {
            [Action::SetOwner(role)] => self.set_owner(&declaration, self.role(role)?),
            [Action::Rename(name)] if self.catalog.has_schema(name) => Err(schema_exists(name)),
            [Action::Rename(name)] => {
                check_name(name)?;
                let contents: Vec<_> =
                    self.catalog.in_schema(schema).map(|relation| relation.record.number).collect();
                contents.into_iter().try_for_each(|it| {
                    self.change(it, |record| record.schema.clone_from(name)).map(drop)
                })
            }
            _ => Err(SqlError::new(code::SYNTAX, "ALTER SCHEMA takes RENAME TO or OWNER TO")),
        }
    }

    /// Returns what dropping a schema or database drops.
    pub(super) fn schema_objects(
        &self,
        kind: ObjectKind,
        name: &str,
        cascade: bool,
    ) -> Result<Vec<Object>> {
        if kind == ObjectKind::Database {
            if name == self.context.database() || DEFAULT_DATABASES.contains(&name) {
                return Err(SqlError::new(
                    "55006",
                    format!("cannot drop the open or default database \"{name}\""),
                ));
            }
            if name == PUBLIC || !self.catalog.has_schema(name) {
                return Err(SqlError::new(
                    state::NO_DATABASE,
                    format!("database \"{name}\" does not exist"),
                ));
            }
        }
        self.check_schema(name)?;
        self.catalog.in_schema(name).try_for_each(|relation| self.check_owner(relation))?;
        let contents = self
            .catalog
            .in_schema(name)
            .filter(|relation| relation.record.kind != RelationKind::Schema);
        match contents.count() {
            0 => {}
            _ if kind == ObjectKind::Database => {}
            count if cascade => self
                .context
                .notice(format!("drop cascades to the {count} relation(s) in schema {name}")),
            _ => {
                let message =
                    format!("cannot drop schema {name} because other objects depend on it");
                return Err(SqlError::new(state::DEPENDENT_OBJECTS, message)
                    .hint("Use DROP ... CASCADE to drop the dependent objects too."));
            }
        }
        Ok(self
            .catalog
            .in_schema(name)
            .map(|relation| Object::Relation(relation.record.number))
            .collect())
    }
}
