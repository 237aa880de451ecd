//! `CREATE TYPE … AS ENUM`, `ALTER TYPE`, and the objects that depend on a type.
//!
//! # Invariants
//! - A table has the current labels of its types whenever its owner changes it or one of them, so
//!   that its checks are compiled for the labels that its rows have.
//! - No column on either side of a foreign key stores a label that has been renamed, because the
//!   ledger compares the stored texts.

use super::drop::{Dependence, Object};
use super::statement::{Action, LabelChange};
use super::{Editor, Place, names, state};
use crate::enums::{self, EnumColumns};
use crate::error::{Result, SqlError, code};
use crate::pg_catalog::oid;
use crate::query::catalog::Relation;
use crate::session::locks::Mode;
use kanjo_sql_engine::bound::{ColumnId, Expr, ExprKind};
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_engine::syntax::ast::TypeName;
use kanjo_sql_types::enums::{Labels, RANK_STEP, pinned_schema};
use kanjo_sql_types::{Modifier, Type};
use kanjo_types::RelationId;
use kanjo_types::relation::{ColumnDefault, Definition, RelationKind, Rule};
use std::sync::Arc;

pub(super) fn type_exists(name: &str) -> SqlError {
    SqlError::new(state::DUPLICATE_OBJECT, format!("type \"{name}\" already exists"))
}

fn label_exists(label: &str) -> SqlError {
    SqlError::new(state::DUPLICATE_OBJECT, format!("enum label \"{label}\" already exists"))
}

/// Returns the labels after a change. A new one gets the rank between those of its neighbours.
fn changed_labels(old: &Labels, change: &LabelChange) -> Result<Labels> {
    let mut labels = old.to_pairs();
    let find = |text: &str| {
        old.all().iter().position(|label| label.text == text).ok_or_else(|| {
            SqlError::new(code::BAD_VALUE, format!("\"{text}\" is not an existing enum label"))
        })
    };
    let (LabelChange::Add { label, .. } | LabelChange::Rename { to: label, .. }) = change;
    Labels::check_text(label)?;
    let check_new = || old.named(label).map_or(Ok(()), |_| Err(label_exists(label)));
    match change {
        LabelChange::Rename { from, .. } => {
            let at = find(from).and_then(|at| check_new().map(|()| at))?;
            labels.iter_mut().skip(at).take(1).for_each(|(text, _)| text.clone_from(label));
        }
        LabelChange::Add { neighbour, .. } => {
            check_new()?;
            let at = match neighbour {
                Some((text, is_after)) => find(text)? + usize::from(*is_after),
                None => labels.len(),
            };
            let rank_at = |at: usize| labels.get(at).map(|(_, rank)| *rank);
            let rank = match (at.checked_sub(1).and_then(rank_at), rank_at(at)) {
                (Some(before), Some(after)) => before.midpoint(after),
                (None, Some(after)) => after - RANK_STEP,
                (before, None) => before.unwrap_or(0) + RANK_STEP,
            };
            labels.insert(at, (label.clone(), rank));
        }
    }
    Labels::new(labels)
}

impl Editor {
    /// Resolves the type of a column.
    pub(super) fn data_type(&self, name: &TypeName) -> Result<(Type, Modifier)> {
        name.resolve(&*self.context.names(), self.context.as_ref())
    }

    pub(super) fn enums_of(&self, definition: &Definition) -> EnumColumns {
        EnumColumns::of(definition, &self.catalog)
    }

    /// Locks the types of a table that is being defined. `ALTER TYPE` and `DROP TYPE` must see all
    /// tables that use a type, so they wait for this transaction, or it for them.
    pub(super) fn lock_types(&self, kind: &RelationKind) -> Result<()> {
        let RelationKind::Table(table) = kind else { return Ok(()) };
        for ty in enums::types_of(table).filter_map(|number| self.catalog.get(number)) {
            self.context.session.lock_table(ty, Mode::RowShare, true)?;
        }
        Ok(())
    }

    /// Checks that the name of a type is free. In PostgreSQL, each table and view is also a type.
    fn check_type_free(&self, schema: &str, name: &str) -> Result<()> {
        match self.catalog.named(schema, name) {
            Some(relation) if relation.sequence().is_err() => Err(type_exists(name)),
            _ => self.check_free(schema, name),
        }
    }

    pub(super) fn create_type(&mut self, place: Place<'_>, labels: &[String]) -> Result<()> {
        self.check_type_free(place.schema, place.name)?;
        let ranks = (1..).map(|number: i64| number.saturating_mul(RANK_STEP));
        let labels = Labels::new(labels.iter().cloned().zip(ranks).collect())?;
        self.create(place, &enums::type_definition(&labels)?).map(drop)
    }

    /// Resolves the name of one of the user's own types.
    pub(super) fn find_own_type(&self, name: &QualifiedName) -> Result<Arc<Relation>> {
        let scope = self.context.scope()?;
        let found = scope.find_type(name).filter(|ty| !ty.is_array);
        let Some(number) = found.and_then(|ty| oid::relation_id(ty.oid())) else {
            if scope.find_type(name).is_some() || self.find(name, "type").is_ok() {
                let message = format!("{} is not an enum", name.name);
                return Err(SqlError::new(state::WRONG_OBJECT_TYPE, message));
            }
            return Err(match &name.schema {
                Some(schema) if !names::is_reserved(schema) && !self.catalog.has_schema(schema) => {
                    names::no_schema(schema)
                }
                _ => SqlError::new(
                    state::NO_OBJECT,
                    format!("type \"{}\" does not exist", name.name),
                ),
            });
        };
        let relation = self.relation(number)?;
        self.check_owner(&relation).map(|()| relation)
    }

    pub(super) fn alter_type(&mut self, name: &QualifiedName, actions: &[Action]) -> Result<()> {
        let relation = self.find_own_type(name)?;
        let (number, record) = (relation.record.number, &relation.record);
        match actions {
            [Action::Label(change)] => self.change_labels(number, change),
            [Action::Rename(name)] => {
                self.check_type_free(&record.schema, name)?;
                self.change(number, |record| record.name.clone_from(name)).map(drop)
            }
            [Action::SetSchema(schema)] => {
                if *schema != record.schema {
                    self.check_type_free(schema, &record.name)?;
                }
                self.set_schema(&relation, schema)
            }
            [Action::SetOwner(role)] => self.set_owner(&relation, self.role(role)?),
            _ => Err(SqlError::not_supported("this form of ALTER TYPE is not supported")),
        }
    }

    fn change_labels(&mut self, number: RelationId, change: &LabelChange) -> Result<()> {
        let old = self.context.scope()?.enum_labels(oid::relation(number))?;
        let labels = match (changed_labels(&old, change), change) {
            (Err(error), LabelChange::Add { if_not_exists, .. })
                if error.code == state::DUPLICATE_OBJECT =>
            {
                return self.fail_unless(*if_not_exists, error);
            }
            (labels, _) => labels?,
        };
        let kind = enums::type_definition(&labels)?;
        self.change(number, |record| record.kind = kind)?;
        let (own, others): (Vec<_>, Vec<_>) =
            self.tables_with_type(number).into_iter().partition(|it| it.record.owner == self.user);
        for table in &others {
            let definition = table.table()?;
            let sources = definition.foreign_keys().map(|(_, key)| &key.columns[..]);
            let references = self.catalog.references_to(table.record.number);
            let targets = references.filter_map(|(.., key)| Some(key.rows()?.1));
            if sources.chain(targets).any(|columns| self.stores_renamed(definition, columns)) {
                let message = "cannot rename a label while a table of another owner has the type in a foreign key";
                return Err(SqlError::new(state::DEPENDENT_OBJECTS, message)
                    .hint("Drop that foreign key first, or add a new label instead."));
            }
        }
        if !others.is_empty() {
            self.context
                .notice("tables of other owners store new labels after their next ALTER TABLE");
        }
        own.iter().try_for_each(|table| self.update_labels(table.record.number))
    }

    /// Returns whether one of a table's `columns` stores a label that its type has renamed.
    pub(super) fn stores_renamed(&self, table: &Definition, columns: &[u16]) -> bool {
        let renamed = self.enums_of(table).only_renamed();
        columns.iter().any(|position| renamed.get(*position).is_some())
    }

    /// Returns the tables that have a column of a type.
    pub(super) fn tables_with_type(&self, number: RelationId) -> Vec<Arc<Relation>> {
        let has_type = |table| self.enums_of(table).of_type(number).next().is_some();
        self.catalog.all().filter(|it| it.record.table().is_some_and(has_type)).cloned().collect()
    }

    /// Gives the enum columns of a relation the current labels of their types, if they lack them.
    pub(super) fn update_labels(&mut self, number: RelationId) -> Result<()> {
        let Ok(mut draft) = self.draft(number) else { return Ok(()) };
        let (columns, mut renamed) = (self.enums_of(&draft.definition), Vec::new());
        let stale = columns.all().iter().filter(|it| it.stored.all() != it.current.all());
        columns.remove_other_checks(&mut draft.definition);
        for column in stale.clone() {
            enums::declare(&mut draft.definition, column.position, column.ty, &self.catalog)?;
            if column.renamed().next().is_some() {
                let value = ExprKind::Column(ColumnId(column.position.into()));
                renamed.push((column.position, Expr::new(value, column.ty)));
            }
        }
        if stale.count() > 0 {
            self.recompile(&mut draft)?;
        } else if draft.definition == *draft.relation.table()? {
            return Ok(());
        }
        if renamed.is_empty() { self.save(draft) } else { self.rewrite(draft, &renamed) }.map(drop)
    }

    /// Returns the user's objects that depend on a type.
    pub(super) fn type_dependents(&self, number: RelationId) -> Vec<(Object, Dependence)> {
        let (pin, mut found) = (pinned_schema(oid::relation(number)), Vec::new());
        let own = self.catalog.all().filter(|it| it.record.owner == self.user);
        for record in own.filter(|it| !self.catalog.is_type(it)).map(|it| &it.record) {
            let (id, names_type) = (record.number, |text: &String| text.contains(&pin));
            if matches!(&record.kind, RelationKind::View(view) if names_type(&view.query)) {
                found.push((Object::Relation(id), Dependence::Normal));
            }
            let Some(table) = record.table() else { continue };
            let columns = self.enums_of(table);
            let mut parts: Vec<_> =
                columns.of_type(number).map(|at| Object::Column(id, at)).collect();
            parts.extend(table.visible().filter_map(|(at, column)| match &column.default {
                ColumnDefault::Expression(text) if names_type(text) => {
                    Some(Object::Default(id, at))
                }
                ColumnDefault::Generated(text) if names_type(text) => Some(Object::Column(id, at)),
                _ => None,
            }));
            for constraint in table.constraints.iter().filter(|it| !enums::is_hidden(it)) {
                let depends =
                    matches!(&constraint.rule, Rule::Check { sql, .. } if names_type(sql));
                parts.extend(depends.then(|| Object::Constraint(id, constraint.name.clone())));
            }
            for index in &table.indexes {
                let keys = index.keys.iter().filter_map(|key| key.expression.as_ref());
                let depends = keys.chain(&index.predicate).any(names_type);
                parts.extend(depends.then(|| Object::Index(id, index.name.clone())));
            }
            found.extend(parts.into_iter().map(|part| (part, Dependence::Normal)));
        }
        found
    }

    /// Returns what dropping a type drops. Columns of other owners remain, as `text`.
    pub(super) fn type_objects(&self, name: &QualifiedName, cascade: bool) -> Result<Vec<Object>> {
        let number = self.find_own_type(name)?.record.number;
        if self.tables_with_type(number).iter().any(|table| table.record.owner != self.user) {
            if !cascade {
                let message =
                    format!("cannot drop type {} because other objects depend on it", name.name);
                return Err(SqlError::new(state::DEPENDENT_OBJECTS, message)
                    .hint("With CASCADE, the columns in tables of other owners become text."));
            }
            self.context.notice("the columns in tables of other owners become text");
        }
        Ok(vec![Object::Relation(number)])
    }
}
