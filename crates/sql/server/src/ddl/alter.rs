//! `ALTER` and `COMMENT`.

use super::column::column_error;
use super::drop::Object;
use super::editor::Draft;
use super::statement::{self, Action, ColumnAction, ObjectKind, Part};
use super::table::{check_distinct, in_creation_order};
use super::{Editor, names, state};
use crate::enums;
use crate::error::{Result, SqlError, code};
use crate::query::catalog::{Relation, TEMPORARY, schema_name};
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_types::relation::{COMMENT_BYTES_MAX, RelationKind, Rule, View, ViewColumn};
use kanjo_types::{RelationId, UserId};
use std::sync::Arc;

/// Returns when PostgreSQL performs an action, whatever its place in the statement.
fn pass(action: &Action) -> u8 {
    use ColumnAction::{DropExpression, DropIdentity, SetDefault, SetNotNull, SetType};
    match action {
        Action::DropColumn { .. } | Action::DropConstraint { .. } => 0,
        Action::AlterColumn(
            _,
            SetDefault(None) | SetNotNull(false) | DropIdentity { .. } | DropExpression { .. },
        ) => 0,
        Action::AlterColumn(_, SetType(..)) => TYPE_PASS,
        Action::AddColumn { .. } => 2,
        Action::AlterColumn(_, SetNotNull(true)) => 3,
        Action::AddConstraint(new)
            if matches!(new.rule, statement::Rule::Primary(_) | statement::Rule::Unique { .. }) =>
        {
            4
        }
        Action::SetOwner(_) => 6,
        _ => 5,
    }
}

const TYPE_PASS: u8 = 1;

/// Checks that a relation is of the kind that a statement names.
pub(super) fn check_kind(relation: &Relation, kind: ObjectKind) -> Result<()> {
    if enums::kind_label(&relation.record) == kind.label() {
        Ok(())
    } else {
        Err(names::wrong_kind(&relation.record.name, kind))
    }
}

impl Editor {
    pub(super) fn alter(
        &mut self,
        kind: ObjectKind,
        name: &QualifiedName,
        if_exists: bool,
        actions: &[Action],
    ) -> Result<()> {
        let found = match kind {
            ObjectKind::Schema => return self.alter_schema(&name.name, actions),
            ObjectKind::Type => return self.alter_type(name, actions),
            ObjectKind::Index => self.find_index(name),
            _ => self.find_own(name),
        };
        let relation = match (found, kind, actions) {
            (Err(error), ..) => {
                return self.fail_unless(if_exists && names::is_missing(&error), error);
            }
            (Ok(table), ObjectKind::Index, [Action::Rename(to)]) => {
                return self.rename_index(Draft::of(&table)?, &name.name, to);
            }
            (Ok(_), ObjectKind::Index, _) => {
                return Err(SqlError::not_supported("ALTER INDEX supports only RENAME TO"));
            }
            // `ALTER TABLE` also accepts views and sequences.
            (Ok(relation), ObjectKind::Table, _) => relation,
            (Ok(relation), ..) => check_kind(&relation, kind).map(|()| relation)?,
        };
        let (number, mut actions) = (relation.record.number, Vec::from_iter(actions));
        self.update_labels(number)?;
        actions.sort_by_key(|action| pass(action));
        let mut constraints = Vec::new();
        for same_pass in actions.chunk_by(|a, b| pass(a) == pass(b)) {
            let types = same_pass.iter().filter_map(|action| match action {
                Action::AlterColumn(name, ColumnAction::SetType(ty, using)) => {
                    Some((name.as_str(), ty, using.as_ref()))
                }
                _ => None,
            });
            if same_pass.iter().any(|action| pass(action) == TYPE_PASS) {
                self.set_types(number, &types.collect::<Vec<_>>())?;
                continue;
            }
            for action in same_pass {
                match action {
                    Action::AddColumn { column, if_not_exists } => {
                        let is_new = self.add_column(number, column, *if_not_exists)?;
                        constraints.extend(column.constraints.iter().filter(|_| is_new));
                    }
                    _ => self.perform(&self.relation(number)?, action)?,
                }
            }
            in_creation_order(constraints.drain(..))
                .iter()
                .try_for_each(|new| self.add_constraint(number, new))?;
        }
        Ok(())
    }

    fn perform(&mut self, relation: &Arc<Relation>, action: &Action) -> Result<()> {
        let (record, number) = (&relation.record, relation.record.number);
        match action {
            Action::Rename(name) => {
                self.check_free(&record.schema, name)?;
                self.change(number, |record| record.name.clone_from(name)).map(drop)
            }
            Action::SetSchema(schema) => self.set_schema(relation, schema),
            Action::SetOwner(role) => self.set_owner(relation, self.role(role)?),
            Action::Sequence(options) => self.alter_sequence(relation, options),
            Action::RenameColumn { from, to } => self.rename_column(relation, from, to),
            Action::AlterColumn(name, action) => self.alter_column(number, name, action),
            Action::AddConstraint(new) => self.add_constraint(number, new),
            Action::DropColumn { name, if_exists, cascade } => match Draft::of(relation)?
                .position(name)
            {
                Ok(position) => self.drop_objects(vec![Object::Column(number, position)], *cascade),
                Err(error) => self.fail_unless(*if_exists, error),
            },
            Action::DropConstraint { name, if_exists, cascade } => {
                match Draft::of(relation)?.constraint_mut(name) {
                    Ok(_) => {
                        self.drop_objects(vec![Object::Constraint(number, name.clone())], *cascade)
                    }
                    Err(error) => self.fail_unless(*if_exists, error),
                }
            }
            // Every constraint is valid.
            Action::ValidateConstraint(name) => Draft::of(relation)?.constraint_mut(name).map(drop),
            Action::AlterConstraint(name, deferral) => {
                let mut draft = Draft::of(relation)?;
                let constraint = draft.constraint_mut(name)?;
                if !matches!(constraint.rule, Rule::Foreign(_)) {
                    return Err(SqlError::new(
                        state::WRONG_OBJECT_TYPE,
                        format!("constraint \"{name}\" is not a foreign key constraint"),
                    ));
                }
                constraint.deferral = *deferral;
                self.save(draft).map(drop)
            }
            Action::RenameConstraint { from, to } => {
                let mut draft = Draft::of(relation)?;
                if let Rule::Unique(_) = draft.constraint_mut(from)?.rule {
                    return self.rename_index(draft, from, to);
                }
                draft.check_constraint_free(to)?;
                draft.constraint_mut(from)?.name.clone_from(to);
                self.save(draft).map(drop)
            }
            Action::AddColumn { .. } | Action::Label(_) => Ok(()),
        }
    }

    /// Renames an index together with its constraint.
    fn rename_index(&mut self, mut draft: Draft, from: &str, to: &str) -> Result<()> {
        self.check_free(&draft.relation.record.schema, to)?;
        if draft.definition.unique_keys().any(|(constraint, _)| constraint.name == from) {
            draft.check_constraint_free(to)?;
        }
        let keys = draft
            .definition
            .constraints
            .iter_mut()
            .filter(|constraint| matches!(constraint.rule, Rule::Unique(_)));
        let names = keys
            .map(|key| &mut key.name)
            .chain(draft.definition.indexes.iter_mut().map(|index| &mut index.name));
        names.filter(|name| *name == from).for_each(|name| to.clone_into(name));
        self.save(draft).map(drop)
    }

    fn rename_column(&mut self, relation: &Arc<Relation>, from: &str, to: &str) -> Result<()> {
        if let RelationKind::View(view) = &relation.record.kind {
            return self.change_view_column(relation.record.number, view, from, |column| {
                to.clone_into(&mut column.name)
            });
        }
        let mut draft = Draft::of(relation)?;
        let position = draft.position(from)?;
        if draft.position(to).is_ok() {
            return Err(column_error(state::DUPLICATE_COLUMN, &draft, to, "already exists"));
        }
        self.rename_in(&mut draft, position, to)?;
        self.save(draft).map(drop)
    }

    fn change_view_column(
        &mut self,
        number: RelationId,
        view: &View,
        name: &str,
        change: impl FnOnce(&mut ViewColumn),
    ) -> Result<()> {
        let mut view = view.clone();
        let column = view.columns.iter_mut().find(|column| column.name == name);
        change(column.ok_or_else(|| {
            SqlError::new(code::NO_COLUMN, format!("column \"{name}\" does not exist"))
        })?);
        check_distinct(view.columns.iter().map(|column| &column.name))?;
        self.change(number, |record| record.kind = RelationKind::View(view)).map(drop)
    }

    /// Returns a relation and the sequences that it owns, which share its schema and its owner.
    fn with_sequences(&self, relation: &Arc<Relation>, change: &str) -> Result<Vec<Arc<Relation>>> {
        if let Some((table, _)) = self.owner_of(relation) {
            let (name, table) = (&relation.record.name, &table.record.name);
            return Err(SqlError::not_supported(format!(
                "cannot change {change} of sequence \"{name}\""
            ))
            .detail(format!("Sequence \"{name}\" is linked to table \"{table}\".")));
        }
        let sequences =
            self.catalog.owned_sequences(&relation.record).map(|(_, sequence)| sequence);
        Ok(sequences.chain([relation]).cloned().collect())
    }

    pub(super) fn set_schema(&mut self, relation: &Arc<Relation>, schema: &str) -> Result<()> {
        if relation.is_temporary() || schema_name(schema) == TEMPORARY {
            let message = "cannot move objects into or out of temporary schemas";
            return Err(SqlError::not_supported(message));
        }
        self.check_may_create(schema)?;
        if relation.record.schema == schema {
            return Ok(());
        }
        for moved in self.with_sequences(relation, "schema")? {
            let indexes = moved.record.table().into_iter().flat_map(names::index_names);
            indexes
                .chain([moved.record.name.as_str()])
                .try_for_each(|name| self.check_free(schema, name))?;
            self.change(moved.record.number, |record| schema.clone_into(&mut record.schema))?;
        }
        Ok(())
    }

    pub(super) fn set_owner(&mut self, relation: &Arc<Relation>, owner: UserId) -> Result<()> {
        if relation.record.owner == owner {
            return Ok(());
        }
        if relation.is_temporary() {
            return Err(SqlError::not_supported("a temporary relation cannot be given away"));
        }
        if matches!(relation.record.kind, RelationKind::View(_))
            && !self.context.engine.authenticator.is_operator(self.user)
        {
            let message = "only an operator can give a view or type to another user";
            return Err(SqlError::new(code::NOT_PERMITTED, message)
                .hint("A view reads with its owner's privileges. Let that user create it."));
        }
        let given = self.with_sequences(relation, "owner")?;
        given.iter().try_for_each(|it| {
            self.change(it.record.number, |record| record.give_to(owner)).map(drop)
        })
    }

    pub(super) fn comment(
        &mut self,
        kind: ObjectKind,
        name: &QualifiedName,
        part: &Part,
        text: Option<String>,
    ) -> Result<()> {
        if text.as_ref().is_some_and(|text| text.len() > COMMENT_BYTES_MAX) {
            return Err(SqlError::new(
                code::LIMIT_EXCEEDED,
                format!("a comment can have at most {COMMENT_BYTES_MAX} bytes"),
            ));
        }
        let relation = match kind {
            ObjectKind::Schema | ObjectKind::Database => self.declaration(&name.name, "COMMENT")?,
            ObjectKind::Index => self.find_index(name)?,
            ObjectKind::Type => self.find_own_type(name)?,
            _ => self.find_own(name)?,
        };
        let number = relation.record.number;
        if let (Part::Column(column), RelationKind::View(view)) = (part, &relation.record.kind) {
            return self.change_view_column(number, view, column, |column| column.comment = text);
        }
        if matches!(part, Part::Whole) && kind != ObjectKind::Index {
            check_kind(
                &relation,
                if kind == ObjectKind::Database { ObjectKind::Schema } else { kind },
            )?;
            return self.change(number, |record| record.comment = text).map(drop);
        }
        let mut draft = Draft::of(&relation)?;
        match part {
            Part::Column(column) => draft.column_mut(draft.position(column)?)?.comment = text,
            Part::Constraint(constraint) => draft.constraint_mut(constraint)?.comment = text,
            Part::Whole => {
                match draft.definition.indexes.iter_mut().find(|index| index.name == name.name) {
                    Some(index) => index.comment = text,
                    None => {
                        return Err(SqlError::not_supported(
                            "a comment on the index of a constraint is not supported",
                        ));
                    }
                }
            }
        }
        self.save(draft).map(drop)
    }
}
