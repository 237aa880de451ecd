//! DDL: changes the definitions of relations in the transaction's write set.
//!
//! ```text
//!  parse ─▶ Ddl ─▶ execute ─▶ Editor ─▶ new states of relations and rows ─▶ write set
//! ```
//! A statement runs in steps, each of which sees the catalog that the previous one left. Types and
//! expressions go through the engine's binder.
//!
//! # Invariants
//! - Only its owner changes a relation. The ledger checks that at commit too, but later statements
//!   of the transaction would already rely on the change.
//! - Existing rows are checked against a new constraint at once, so that the error names the row.

mod alter;
mod check;
mod column;
mod compiled_index;
mod constraint;
mod drop;
mod editor;
mod enums;
mod expression;
mod grant;
mod index;
mod names;
mod parse;
mod rows;
mod schema;
mod sequence;
mod statement;
mod table;
mod temporary;
mod view;

pub(crate) use compiled_index::CompiledIndex;
pub(crate) use constraint::ledger_table_name;
pub(crate) use expression::expression_sql;
pub(crate) use parse::{parse, parse_select_into};
pub(crate) use statement::Ddl;
pub(crate) use temporary::perform_commit_actions;
pub(crate) use view::{view_catalog, view_sql};

use crate::error::Result;
use crate::query::StatementContext;
use editor::Editor;
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_types::enums::with_type_names;
use statement::{Command, NewRelation, NewSchema, ObjectKind};
use std::sync::Arc;

/// The schema and the name of a new relation.
#[derive(Clone, Copy)]
struct Place<'a> {
    schema: &'a str,
    name: &'a str,
}

/// The SQLSTATE codes that are specific to DDL.
mod state {
    pub(super) const DEPENDENT_OBJECTS: &str = "2BP01";
    pub(super) const NO_DATABASE: &str = "3D000";
    pub(super) const NO_SCHEMA: &str = "3F000";
    pub(super) const DUPLICATE_COLUMN: &str = "42701";
    pub(super) const NO_OBJECT: &str = "42704";
    pub(super) const DUPLICATE_OBJECT: &str = "42710";
    pub(super) const WRONG_OBJECT_TYPE: &str = "42809";
    pub(super) const INVALID_FOREIGN_KEY: &str = "42830";
    pub(super) const DUPLICATE_RELATION: &str = "42P07";
    pub(super) const INVALID_TABLE: &str = "42P16";
    pub(super) const INVALID_OBJECT: &str = "42P17";
    pub(super) const TOO_MANY_COLUMNS: &str = "54011";
    pub(super) const WRONG_STATE: &str = "55000";
}

impl Ddl {
    /// Returns the name of the command, if PostgreSQL refuses it inside a transaction block.
    pub(crate) fn standalone_command(&self) -> Option<&str> {
        match &self.command {
            Command::CreateIndex(index) if index.is_concurrent => Some("CREATE INDEX CONCURRENTLY"),
            Command::CreateSchema(NewSchema { is_database: true, .. })
            | Command::Drop { kind: ObjectKind::Database, .. } => Some(&self.tag),
            _ => None,
        }
    }
}

/// Executes a statement, and returns its command tag.
pub(crate) fn execute(ddl: &Ddl, context: &Arc<StatementContext>) -> Result<String> {
    perform(ddl, context).map_err(|error| with_type_names(error, context.as_ref()))
}

fn perform(ddl: &Ddl, context: &Arc<StatementContext>) -> Result<String> {
    if let Command::SetConstraints { names, is_deferred } = &ddl.command {
        return constraint::set_modes(context, names, *is_deferred).map(|()| ddl.tag.clone());
    }
    context.check_read_write(&ddl.tag)?;
    let mut editor = Editor::new(context)?;
    match &ddl.command {
        Command::Create { name, if_not_exists, relation } => {
            if let Some(tag) = editor.create_relation(name, *if_not_exists, relation)? {
                return Ok(tag);
            }
        }
        Command::CreateIndex(index) => editor.create_index(index)?,
        Command::CreateSchema(schema) => editor.create_schema(schema)?,
        Command::Alter { kind, name, if_exists, actions } => {
            editor.alter(*kind, name, *if_exists, actions)?
        }
        Command::Drop { kind, names, if_exists, cascade } => {
            editor.drop_named(*kind, names, *if_exists, *cascade)?
        }
        Command::Comment { kind, name, part, text } => {
            editor.comment(*kind, name, part, text.clone())?
        }
        Command::Grant(grant) => editor.grant(grant)?,
        Command::Truncate { names, restarts, cascade } => {
            editor.truncate(names, *restarts, *cascade)?
        }
        Command::Extension | Command::SetConstraints { .. } => {}
    }
    Ok(ddl.tag.clone())
}

impl Editor {
    /// Creates a relation or a type. Returns the command tag if it is not the statement's own.
    fn create_relation(
        &mut self,
        name: &QualifiedName,
        if_not_exists: bool,
        relation: &NewRelation,
    ) -> Result<Option<String>> {
        if let NewRelation::View(view) = relation {
            return self.create_view(name, view).map(|()| None);
        }
        let schema = self.creation_schema(name)?;
        let place = Place { schema: &schema, name: &name.name };
        match relation {
            _ if if_not_exists && self.is_taken(&schema, place.name) => {
                self.skip(&names::already_exists(place.name))
            }
            NewRelation::Table(elements, on_commit) => {
                self.create_table(place, elements)?;
                self.set_on_commit(place, *on_commit)?;
            }
            NewRelation::TableAs { columns, query, with_data, on_commit } => {
                let tag = self.create_table_as(place, columns, query, *with_data)?;
                return self.set_on_commit(place, *on_commit).map(|()| Some(tag));
            }
            NewRelation::Sequence(options) => self.create_sequence(place, options)?,
            NewRelation::Enum(labels) => self.create_type(place, labels)?,
            NewRelation::View(_) => {}
        }
        Ok(None)
    }
}
