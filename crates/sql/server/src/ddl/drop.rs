//! `DROP`, and the dependencies between objects (section 5.14).
//!
//! Views and defaults of other users are not dependents. Anyone could otherwise keep a table from
//! being dropped, and only their owners can drop them. They fail when they are used.

use super::alter::check_kind;
use super::constraint::is_index;
use super::editor::Draft;
use super::statement::ObjectKind;
use super::{Editor, names, state};
use crate::error::{Result, SqlError};
use crate::pg_catalog::oid;
use crate::query::catalog::{Relation, TEMPORARY};
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_types::Environment as _;
use kanjo_types::RelationId;
use kanjo_types::relation::{
    Column, ColumnDefault, ColumnState, RelationKind, Rule, UniqueKind, View,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Something that can be dropped.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Object {
    Relation(RelationId),
    Column(RelationId, u16),
    Default(RelationId, u16),
    /// Also the constraint that stands for a unique index.
    Constraint(RelationId, String),
    Index(RelationId, String),
}

impl Object {
    fn relation(&self) -> RelationId {
        let (Self::Relation(id)
        | Self::Column(id, _)
        | Self::Default(id, _)
        | Self::Constraint(id, _)
        | Self::Index(id, _)) = self;
        *id
    }
}

/// Whether a dependent is dropped with its object, or only with `CASCADE`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dependence {
    Automatic,
    Normal,
}

impl Editor {
    pub(super) fn drop_named(
        &mut self,
        kind: ObjectKind,
        names: &[QualifiedName],
        if_exists: bool,
        cascade: bool,
    ) -> Result<()> {
        let mut objects = Vec::new();
        for name in names {
            match self.objects_named(kind, name, cascade) {
                Ok(found) => objects.extend(found),
                Err(error) => self.fail_unless(if_exists && names::is_missing(&error), error)?,
            }
        }
        self.drop_objects(objects, cascade)
    }

    fn objects_named(
        &self,
        kind: ObjectKind,
        name: &QualifiedName,
        cascade: bool,
    ) -> Result<Vec<Object>> {
        let required = |what: &str, by: String| {
            SqlError::new(
                state::DEPENDENT_OBJECTS,
                format!("cannot drop {what} {} because {by} requires it", name.name),
            )
        };
        match kind {
            ObjectKind::Schema | ObjectKind::Database => {
                self.schema_objects(kind, &name.name, cascade)
            }
            ObjectKind::Type => self.type_objects(name, cascade),
            ObjectKind::Absent(label) => {
                let state = if label.contains(' ') {
                    crate::error::code::NO_TABLE
                } else {
                    state::NO_OBJECT
                };
                Err(SqlError::new(state, format!("{label} \"{}\" does not exist", name.name)))
            }
            ObjectKind::Index => {
                let table = self.find_index(name)?;
                if !table.table()?.indexes.iter().any(|index| index.name == name.name) {
                    return Err(required(
                        "index",
                        format!("constraint {} on table {}", name.name, table.record.name),
                    ));
                }
                Ok(vec![Object::Index(table.record.number, name.name.clone())])
            }
            ObjectKind::Table | ObjectKind::View | ObjectKind::Sequence => {
                let relation = self.find(name, kind.label())?;
                check_kind(&relation, kind)?;
                self.check_owner(&relation)?;
                match self.owner_of(&relation).filter(|_| self.is_identity_sequence(&relation)) {
                    Some((table, column)) => Err(required(
                        "sequence",
                        format!("column {} of table {}", column.name, table.record.name),
                    )),
                    None => Ok(vec![Object::Relation(relation.record.number)]),
                }
            }
        }
    }

    pub(super) fn is_view_or_column(&self, object: &Object) -> bool {
        let is_view =
            |relation: &Arc<Relation>| matches!(relation.record.kind, RelationKind::View(_));
        matches!(object, Object::Column(..))
            || self.catalog.get(object.relation()).is_some_and(is_view)
    }

    /// Returns the user's views that pass a test.
    fn views(&self, test: impl Fn(&View) -> bool) -> Vec<(Object, Dependence)> {
        let own = self
            .catalog
            .all()
            .filter(|relation| !self.catalog.is_type(relation))
            .map(|relation| &relation.record)
            .filter(|record| record.owner == self.user);
        let views =
            own.filter(|record| matches!(&record.kind, RelationKind::View(view) if test(view)));
        views.map(|record| (Object::Relation(record.number), Dependence::Normal)).collect()
    }

    /// Returns whether a view's `GROUP BY` relies on the primary key of a table.
    fn groups_by_key(&self, view: &View, table: RelationId) -> bool {
        view.dependencies.iter().any(|it| it.relation == table)
            && self
                .bind_view(view)
                .is_ok_and(|bound| bound.dependencies.grouped_keys.contains(&oid::relation(table)))
    }

    /// Returns the objects that depend directly on one.
    pub(super) fn dependents(&self, object: &Object) -> Result<Vec<(Object, Dependence)>> {
        let (number, relation) = (object.relation(), self.relation(object.relation())?);
        let references = |test: &dyn Fn(&[u16]) -> bool| -> Vec<_> {
            let keys = self
                .catalog
                .references_to(number)
                .filter(|(.., key)| key.rows().is_some_and(|(_, to)| test(to)));
            keys.map(|(table, key, _)| {
                (Object::Constraint(table.record.number, key.name.clone()), Dependence::Normal)
            })
            .collect()
        };
        let sequences = self.catalog.owned_sequences(&relation.record);
        let sequences = sequences.map(|(column, it)| {
            (column, (Object::Relation(it.record.number), Dependence::Automatic))
        });
        Ok(match object {
            Object::Relation(_) if self.catalog.is_type(&relation) => self.type_dependents(number),
            Object::Relation(_) => {
                // This is how stored expressions name a relation.
                let literal = format!("'{}'", oid::relation(number));
                let views = self.views(|view| {
                    view.query.contains(&literal)
                        || view.dependencies.iter().any(|it| it.relation == number)
                });
                let sequences = sequences.map(|(_, sequence)| sequence).collect();
                [sequences, references(&|_| true), self.defaults_with(&literal), views].concat()
            }
            Object::Column(_, position) => {
                let sequences = sequences
                    .filter(|(column, _)| column == position)
                    .map(|(_, sequence)| sequence)
                    .collect();
                let views = self.views(|view| {
                    view.dependencies
                        .iter()
                        .any(|it| it.relation == number && it.columns.contains(position))
                });
                [
                    sequences,
                    self.parts_with_column(&relation, *position)?,
                    references(&|to| to.contains(position)),
                    views,
                ]
                .concat()
            }
            Object::Constraint(_, name) => {
                match relation.table()?.constraint(name).map(|constraint| &constraint.rule) {
                    Some(Rule::Unique(key)) if key.is_plain() => {
                        let mut others = relation
                            .table()?
                            .unique_keys()
                            .filter(|(other, _)| other.name != *name);
                        let is_replaced = others
                            .any(|(_, other)| other.is_plain() && other.columns == key.columns);
                        let views = self.views(|view| {
                            key.kind == UniqueKind::Primary && self.groups_by_key(view, number)
                        });
                        [references(&|columns| columns == key.columns && !is_replaced), views]
                            .concat()
                    }
                    _ => Vec::new(),
                }
            }
            Object::Index(_, name) => {
                let key =
                    relation.table()?.constraint(name).filter(|constraint| is_index(constraint));
                Vec::from_iter(
                    key.map(|_| (Object::Constraint(number, name.clone()), Dependence::Automatic)),
                )
            }
            Object::Default(..) => Vec::new(),
        })
    }

    /// Returns the defaults of the user's tables that contain a text.
    fn defaults_with(&self, literal: &str) -> Vec<(Object, Dependence)> {
        let own = self
            .catalog
            .all()
            .map(|relation| &relation.record)
            .filter(|record| record.owner == self.user);
        let columns = own.flat_map(|record| {
            record.table().into_iter().flat_map(|it| it.visible()).map(|it| (record.number, it))
        });
        let found = columns.filter(|(_, (_, column))| matches!(&column.default, ColumnDefault::Expression(text) if text.contains(literal)));
        found
            .map(|(table, (position, _))| (Object::Default(table, position), Dependence::Normal))
            .collect()
    }

    /// Returns the constraints, indexes and generated columns of a table that involve a column.
    fn parts_with_column(
        &self,
        relation: &Arc<Relation>,
        position: u16,
    ) -> Result<Vec<(Object, Dependence)>> {
        let draft = Draft::of(relation)?;
        let (number, table) = (draft.number(), self.schema_of(&draft));
        let constraints =
            draft.definition.constraints.iter().filter(|constraint| match &constraint.rule {
                Rule::Unique(key) => key.columns.contains(&position),
                Rule::Foreign(key) => key.columns.contains(&position),
                Rule::Check { expression, .. } => {
                    expression.columns().any(|column| column == position)
                }
            });
        let mut parts: Vec<_> = constraints
            .map(|it| (Object::Constraint(number, it.name.clone()), Dependence::Automatic))
            .collect();
        for index in &draft.definition.indexes {
            let is_involved = self.index_reads(index, &table, position)?;
            parts.extend(
                is_involved
                    .then(|| (Object::Index(number, index.name.clone()), Dependence::Automatic)),
            );
        }
        for (other, column) in draft.definition.visible() {
            let ColumnDefault::Generated(text) = &column.default else { continue };
            parts.extend(
                self.reads_column(text, &table, position)?
                    .then_some((Object::Column(number, other), Dependence::Normal)),
            );
        }
        Ok(parts)
    }

    fn describe(&self, object: &Object) -> String {
        let Some(Relation { record, .. }) = self.catalog.get(object.relation()).map(Arc::as_ref)
        else {
            return String::new();
        };
        let column = |at: &u16| {
            record.table().and_then(|table| table.column(*at)).map_or("", |column| &column.name)
        };
        let is_visible = self.search_path.contains(&record.schema) || record.schema == TEMPORARY;
        let table = format!(
            "{} {}{}",
            crate::enums::kind_label(record),
            if is_visible { String::new() } else { format!("{}.", record.schema) },
            record.name
        );
        match object {
            Object::Relation(_) => table,
            Object::Column(_, at) => format!("column {} of {table}", column(at)),
            Object::Default(_, at) => format!("default value for column {} of {table}", column(at)),
            Object::Constraint(_, name) => format!("constraint {name} on {table}"),
            Object::Index(_, name) => format!("index {name}"),
        }
    }

    /// Drops objects with their dependents. Without `cascade`, all must be automatic ones.
    pub(super) fn drop_objects(&mut self, targets: Vec<Object>, cascade: bool) -> Result<()> {
        let mut expected: BTreeSet<Object> = targets.iter().cloned().collect();
        let (mut all, mut queue, mut cascaded) =
            (expected.clone(), VecDeque::from(targets.clone()), Vec::new());
        while let Some(object) = queue.pop_front() {
            self.context.check_interrupt()?;
            for (dependent, dependence) in self.dependents(&object)? {
                expected.extend((dependence == Dependence::Automatic).then(|| dependent.clone()));
                if all.insert(dependent.clone()) {
                    cascaded.push((dependent.clone(), object.clone()));
                    queue.push_back(dependent);
                }
            }
        }
        let is_part_of_dropped = |it: &Object| match it {
            Object::Relation(_) => false,
            Object::Default(table, column) if all.contains(&Object::Column(*table, *column)) => {
                true
            }
            _ => all.contains(&Object::Relation(it.relation())),
        };
        cascaded.retain(|(dependent, _)| {
            !expected.contains(dependent) && !is_part_of_dropped(dependent)
        });
        if !cascade && !cascaded.is_empty() {
            let what = match &targets[..] {
                [one] => format!("{} because other objects depend on it", self.describe(one)),
                _ => "desired object(s) because other objects depend on them".to_owned(),
            };
            let lines = cascaded
                .iter()
                .map(|(it, on)| format!("{} depends on {}", self.describe(it), self.describe(on)));
            return Err(SqlError::new(state::DEPENDENT_OBJECTS, format!("cannot drop {what}"))
                .detail(lines.collect::<Vec<_>>().join("\n"))
                .hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        match &cascaded[..] {
            [] => {}
            [(one, _)] => self.context.notice(format!("drop cascades to {}", self.describe(one))),
            many => self.context.notice(format!("drop cascades to {} other objects", many.len())),
        }
        let mut by_relation: BTreeMap<RelationId, Vec<&Object>> = BTreeMap::new();
        all.iter()
            .filter(|it| !is_part_of_dropped(it))
            .for_each(|it| by_relation.entry(it.relation()).or_default().push(it));
        by_relation.into_iter().try_for_each(|(number, objects)| self.remove(number, &objects))
    }

    /// Drops a relation, or parts of a table.
    fn remove(&mut self, number: RelationId, objects: &[&Object]) -> Result<()> {
        if let [Object::Relation(_)] = objects {
            return self.change(number, |record| record.dropped = true).map(drop);
        }
        let mut draft = self.draft(number)?;
        let has_natural_key = |draft: &Draft| {
            draft
                .definition
                .primary_key()
                .is_some_and(|(_, key)| key.columns == draft.definition.key)
        };
        let had_natural_key = has_natural_key(&draft);
        for object in objects {
            match object {
                Object::Column(_, position) => {
                    let column = draft.column_mut(*position)?;
                    let (kind, added) = (column.kind, column.added.take());
                    *column = Column {
                        state: ColumnState::Dropped,
                        added,
                        ..Column::new(&column.name, kind)
                    };
                }
                Object::Default(_, position) => {
                    draft.column_mut(*position)?.default = ColumnDefault::None
                }
                Object::Constraint(_, name) => {
                    draft.definition.constraints.retain(|constraint| constraint.name != *name)
                }
                Object::Index(_, name) => {
                    draft.definition.indexes.retain(|index| index.name != *name)
                }
                Object::Relation(_) => {}
            }
        }
        let has_key_columns =
            draft.definition.key.iter().all(|position| draft.column(*position).is_ok());
        if has_key_columns && had_natural_key == has_natural_key(&draft) {
            return self.save(draft).map(drop);
        }
        // The rows were stored under their primary key, which need no longer be unique.
        draft.definition.key = Vec::from_iter(u16::try_from(draft.definition.columns.len()));
        draft.definition.columns.push(Column::row_id());
        self.rewrite(draft, &[]).map(drop)
    }
}
