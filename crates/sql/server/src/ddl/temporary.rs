//! The rules of temporary relations (the reference page of `CREATE TABLE`).
//!
//! # Invariant
//! No permanent relation depends on a temporary one, which other sessions cannot see.

use super::drop::Object;
use super::{Editor, Place, state};
use crate::error::{Result, SqlError};
use crate::pg_catalog::oid;
use crate::query::StatementContext;
use crate::query::catalog::{Relation, TEMPORARY, schema_name};
use crate::session::transaction::{OnCommit, is_temporary};
use kanjo_sql_engine::bound::Dependencies;
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_types::{BaseType, Datum};
use kanjo_types::Hash;
use kanjo_types::relation::{ColumnDefault, ForeignKeyTarget, RelationKind, RelationRecord};
use std::sync::Arc;

fn invalid(message: &str) -> SqlError {
    SqlError::new(state::INVALID_TABLE, message)
}

/// Puts a name into the schema of temporary relations, unless it has another.
pub(super) fn temporary_name(name: QualifiedName) -> Result<QualifiedName> {
    match name.schema.as_deref().is_none_or(|schema| schema_name(schema) == TEMPORARY) {
        true => Ok(QualifiedName { schema: Some(TEMPORARY.to_owned()), ..name }),
        false => Err(invalid("cannot create temporary relation in non-temporary schema")),
    }
}

fn dependence_error() -> SqlError {
    SqlError::not_supported("a permanent relation cannot refer to a temporary one")
}

/// Checks that the foreign keys of a table stay on its side, and that the expressions of a
/// permanent one name nothing temporary.
pub(super) fn check_references(kind: &RelationKind, is_own_temporary: bool) -> Result<()> {
    let RelationKind::Table(table) = kind else { return Ok(()) };
    for (_, key) in table.foreign_keys() {
        let is_target_temporary =
            matches!(key.target, ForeignKeyTarget::Rows { relation, .. } if is_temporary(relation));
        if is_target_temporary != is_own_temporary {
            let own = if is_own_temporary { "temporary" } else { "permanent" };
            let message = format!("constraints on {own} tables may reference only {own} tables");
            return Err(invalid(&message));
        }
    }
    let defaults = table.columns.iter().filter_map(|column| match &column.default {
        ColumnDefault::Expression(text) | ColumnDefault::Generated(text) => Some(text),
        ColumnDefault::None | ColumnDefault::Identity { .. } => None,
    });
    let indexes = table.indexes.iter().flat_map(|index| {
        index.keys.iter().filter_map(|key| key.expression.as_ref()).chain(&index.predicate)
    });
    let mut named = defaults.chain(indexes).flat_map(|text| oid::regclasses(text));
    match !is_own_temporary && named.any(oid::is_temporary) {
        true => Err(dependence_error()),
        false => Ok(()),
    }
}

fn has_temporary_oid(value: &Datum) -> bool {
    match value {
        Datum::Int(number) => u32::try_from(*number).is_ok_and(oid::is_temporary),
        Datum::Array(array) => array.elements.iter().any(has_temporary_oid),
        _ => false,
    }
}

impl Editor {
    /// Returns the schema of a new view. As in PostgreSQL, it is temporary if it reads a temporary
    /// relation.
    pub(super) fn view_schema(&self, name: &QualifiedName, used: &Dependencies) -> Result<String> {
        let is_read = used.tables.keys().chain(&used.views).any(|it| oid::is_temporary(*it));
        if is_read && name.schema.is_none() {
            self.context.notice(format!("view \"{}\" will be a temporary view", name.name));
        }
        let name = if is_read { temporary_name(name.clone())? } else { name.clone() };
        let (schema, mut literals) = (self.creation_schema(&name)?, used.literals.iter());
        let is_named = literals
            .any(|(_, value, ty)| ty.base == BaseType::Regclass && has_temporary_oid(value));
        if is_named && schema != TEMPORARY { Err(dependence_error()) } else { Ok(schema) }
    }

    /// Records a new temporary relation.
    pub(super) fn create_temporary(
        &self,
        name: &str,
        kind: &RelationKind,
    ) -> Result<Arc<Relation>> {
        if crate::enums::labels_of(kind).is_some() {
            return Err(SqlError::not_supported("a temporary type is not supported"));
        }
        let session = &self.context.session;
        session.change_temporary(|temporary| {
            let number = temporary.next_number()?;
            let record = RelationRecord::new(number, self.user, (TEMPORARY, name), kind);
            temporary.define(session.process_id, Relation { record, hash: Hash::ZERO })
        })
    }

    /// Applies the `ON COMMIT` clause of a table that was just created.
    pub(super) fn set_on_commit(&self, place: Place<'_>, action: Option<OnCommit>) -> Result<()> {
        let Some(action) = action else { return Ok(()) };
        let table =
            self.catalog.named(place.schema, place.name).filter(|table| table.is_temporary());
        let table =
            table.ok_or_else(|| invalid("ON COMMIT can only be used on temporary tables"))?;
        self.context.session.change_temporary(|it| it.set_on_commit(table.record.number, action))
    }
}

/// Empties and drops the temporary tables whose `ON COMMIT` says so. This is allowed even if the
/// transaction has become read-only.
pub(crate) fn perform_commit_actions(context: &Arc<StatementContext>) -> Result<()> {
    let [emptied, dropped] = [OnCommit::DeleteRows, OnCommit::Drop]
        .map(|action| context.writes().temporary.with_action(action));
    if emptied.is_empty() && dropped.is_empty() {
        return Ok(());
    }
    let mut editor = Editor::new(context)?;
    for number in &emptied {
        let table = editor.relation(*number)?;
        let mut others = editor.catalog.references_to(*number).map(|(other, ..)| &other.record);
        if let Some(other) = others.find(|other| !emptied.contains(&other.number)) {
            let detail = format!(
                "Table \"{}\" references \"{}\", but they do not have the same ON COMMIT setting.",
                other.name, table.record.name
            );
            let message = "unsupported ON COMMIT and foreign key combination";
            return Err(SqlError::not_supported(message).detail(detail));
        }
        context.session.change_temporary(|temporary| temporary.truncate(&table))?;
    }
    editor.drop_objects(dropped.into_iter().map(Object::Relation).collect(), true)
}
