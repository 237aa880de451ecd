//! DROP of tables, views, indexes and schemas.

use super::names::{self, IndexKind, ReferencingTable};
use super::{DdlChange, DdlPlan, NameResolver, Relation, state, view};
use crate::error::{SqlError, code};
use datafusion::sql::sqlparser::ast::{ObjectName, ObjectType};
use kanjo_types::RelationId;
use kanjo_types::relation::{RelationChange, RelationKind};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Result<T> = std::result::Result<T, SqlError>;

/// The relations to drop, by id.
type DropSet = BTreeMap<u32, Arc<Relation>>;

pub(super) fn drop(
    what: ObjectType,
    of: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    names: &dyn NameResolver,
) -> Option<Result<DdlPlan>> {
    Some(match what {
        ObjectType::Table => relations("DROP TABLE", of, if_exists, cascade, names),
        ObjectType::View => relations("DROP VIEW", of, if_exists, cascade, names),
        ObjectType::Index => indexes(of, if_exists, cascade, names),
        ObjectType::Schema => schemas(of, cascade, names),
        ObjectType::Role | ObjectType::User => return None,
        other => drop_unsupported(other, of, if_exists),
    })
}

/// Handles DROP for a kind of object that Kanjo does not have: an error, or a notice with IF
/// EXISTS.
fn drop_unsupported(what: ObjectType, of: &[ObjectName], if_exists: bool) -> Result<DdlPlan> {
    let word = what.to_string().to_lowercase();
    let missing = |name: &ObjectName| format!("{word} \"{name}\" does not exist");
    if if_exists {
        let notices = of.iter().map(|name| missing(name) + ", skipping").collect();
        let tag = match what {
            ObjectType::Sequence => "DROP SEQUENCE",
            ObjectType::MaterializedView => "DROP MATERIALIZED VIEW",
            ObjectType::Type => "DROP TYPE",
            ObjectType::Collation => "DROP COLLATION",
            _ => "DROP",
        };
        return Ok(DdlPlan { tag, changes: vec![], notices });
    }
    let message = of.first().map(missing).unwrap_or_default();
    Err(SqlError::new(state::UNDEFINED, message)
        .hint(format!("Kanjo has no objects of type {word}")))
}

fn relations(
    tag: &'static str,
    of: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    names: &dyn NameResolver,
) -> Result<DdlPlan> {
    let mut notices = Vec::new();
    let mut dropped = DropSet::new();
    for name in of {
        let found = match names::find(name, names) {
            Ok(found) => found,
            Err(error) if if_exists && error.code == code::NO_TABLE => {
                let (_, name) = names::split(name)?;
                let word = if tag == "DROP VIEW" { "view" } else { "table" };
                notices.push(format!("{word} \"{name}\" does not exist, skipping"));
                continue;
            }
            Err(error) => return Err(error),
        };
        let (word, other) = match found.record.kind {
            RelationKind::Table(_) => ("DROP TABLE", "table"),
            RelationKind::View(_) => ("DROP VIEW", "view"),
        };
        if word != tag {
            let (name, wanted) =
                (&found.record.name, if other == "view" { "table" } else { "view" });
            let message = format!("\"{name}\" is not a {wanted}");
            let hint = format!("Use {word} to remove a {other}.");
            return Err(SqlError::new(state::WRONG_OBJECT_TYPE, message).hint(hint));
        }
        dropped.insert(found.record.number.0, found);
    }
    let changes = changes(&dropped, cascade, &mut notices, names)?;
    Ok(DdlPlan { tag, changes, notices })
}

/// Plans dropping relations. First drops the foreign keys from surviving tables, then the
/// relations, each before those that it references.
fn changes(
    dropped: &DropSet,
    cascade: bool,
    notices: &mut Vec<String>,
    names: &dyn NameResolver,
) -> Result<Vec<DdlChange>> {
    let mut changes = Vec::new();
    // References among the relations being dropped.
    let mut referencing: BTreeMap<u32, Vec<ReferencingTable>> = BTreeMap::new();
    for (number, relation) in dropped {
        let all = names::referencing(RelationId(*number), names);
        let (inside, outside) =
            all.into_iter().partition(|(other, _)| dropped.contains_key(&other.record.number.0));
        referencing.insert(*number, inside);
        drop_keys(relation, outside, cascade, notices, &mut changes)?;
    }
    let mut remaining: BTreeSet<u32> = dropped.keys().copied().collect();
    while let Some(first) = remaining.first().copied() {
        let is_referenced = |number: &u32| {
            let others = referencing.get(number).into_iter().flatten();
            others.clone().any(|(other, _)| remaining.contains(&other.record.number.0))
        };
        let free = remaining.iter().find(|number| !is_referenced(number)).copied();
        // Break a reference cycle by dropping the remaining foreign keys to the first relation.
        let number = free.unwrap_or(first);
        if free.is_none() {
            for (other, keys) in referencing.get(&number).into_iter().flatten() {
                if remaining.contains(&other.record.number.0) {
                    changes.extend(keys.iter().map(|name| {
                        let name = name.clone();
                        DdlChange::alter(
                            other.record.number,
                            RelationChange::DropConstraint { name },
                        )
                    }));
                }
            }
            referencing.remove(&number);
        }
        changes.push(DdlChange::alter(RelationId(number), RelationChange::Drop));
        remaining.remove(&number);
    }
    Ok(changes)
}

/// Drops the foreign keys from surviving tables to a dropped table. Fails without CASCADE.
fn drop_keys(
    relation: &Relation,
    outside: Vec<ReferencingTable>,
    cascade: bool,
    notices: &mut Vec<String>,
    changes: &mut Vec<DdlChange>,
) -> Result<()> {
    let table = &relation.record.name;
    for (other, keys) in outside {
        for name in keys {
            let of = format!("constraint {name} on table {}", other.record.name);
            if !cascade {
                let message =
                    format!("cannot drop table {table} because other objects depend on it");
                return Err(SqlError::new(state::DEPENDENT_OBJECTS_EXIST, message).hint(format!(
                    "{of} depends on table {table}; use DROP ... CASCADE to drop the dependent \
                     objects too"
                )));
            }
            notices.push(format!("drop cascades to {of}"));
            changes.push(DdlChange::alter(
                other.record.number,
                RelationChange::DropConstraint { name },
            ));
        }
    }
    Ok(())
}

fn indexes(
    of: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    names: &dyn NameResolver,
) -> Result<DdlPlan> {
    let mut defined = DdlPlan::new("DROP INDEX");
    for name in of {
        let (schema, name) = names::split(name)?;
        match names::index_named(&schema, &name, names) {
            None if if_exists => {
                defined.notices.push(format!("index \"{name}\" does not exist, skipping"));
            }
            None => {
                let message = format!("index \"{name}\" does not exist");
                return Err(SqlError::new(state::UNDEFINED, message));
            }
            Some((table, IndexKind::Index)) => {
                let change = RelationChange::DropIndex { name };
                defined.changes.push(DdlChange::alter(table.record.number, change));
            }
            Some((table, IndexKind::Unique)) => {
                let (mut changes, mut notices) = drop_constraint(&table, &name, cascade, names)?;
                defined.changes.append(&mut changes);
                defined.notices.append(&mut notices);
            }
            Some((table, IndexKind::Primary)) => {
                let table = &table.record.name;
                let message = format!(
                    "cannot drop index {name} because constraint {name} on table {table} requires it"
                );
                return Err(SqlError::new(state::DEPENDENT_OBJECTS_EXIST, message)
                    .hint("a primary key cannot be dropped"));
            }
        }
    }
    Ok(defined)
}

/// Drops a constraint and, with CASCADE, the foreign keys that depend on it.
pub(super) fn drop_constraint(
    relation: &Relation,
    name: &str,
    cascade: bool,
    names: &dyn NameResolver,
) -> Result<(Vec<DdlChange>, Vec<String>)> {
    use kanjo_types::relation::{Constraint, ForeignKeyTarget};
    let record = &relation.record;
    let definition = names::table(relation)?;
    let (mut changes, mut notices) = (Vec::new(), Vec::new());
    if let Some(Constraint::Unique { columns, .. }) = definition.constraint(name) {
        let same = |other: &&Constraint| match other {
            Constraint::Unique { name: of, columns: others, .. } => of != name && others == columns,
            _ => false,
        };
        let is_other_key = definition.primary == *columns
            || definition.constraints.iter().any(|other| same(&other));
        let needs = |of: &&Constraint| match of {
            Constraint::Foreign {
                target: ForeignKeyTarget::Rows { relation, columns: to },
                ..
            } => *relation == record.number && to == columns && !is_other_key,
            _ => false,
        };
        let mut all = names.all();
        all.sort_by_key(|other| other.record.number.0);
        for other in &all {
            let other_constraints =
                other.record.table().map(|of| &of.constraints[..]).unwrap_or_default();
            for key in other_constraints.iter().filter(|key| needs(key)) {
                let of = format!("constraint {} on table {}", key.name(), other.record.name);
                if !cascade {
                    let message = format!(
                        "cannot drop constraint {name} on table {} because other objects depend on it",
                        record.name
                    );
                    return Err(SqlError::new(state::DEPENDENT_OBJECTS_EXIST, message).hint(format!(
                        "{of} depends on it; use DROP ... CASCADE to drop the dependent objects too"
                    )));
                }
                notices.push(format!("drop cascades to {of}"));
                let change = RelationChange::DropConstraint { name: key.name().to_owned() };
                changes.push(DdlChange::alter(other.record.number, change));
            }
        }
    }
    let change = RelationChange::DropConstraint { name: name.to_owned() };
    changes.push(DdlChange::alter(record.number, change));
    Ok((changes, notices))
}

fn schemas(of: &[ObjectName], cascade: bool, names: &dyn NameResolver) -> Result<DdlPlan> {
    let mut notices = Vec::new();
    let mut dropped = DropSet::new();
    for name in of {
        let schema = view::schema(name)?;
        names::check_permitted(&schema, "")?;
        let mut inside = names.all();
        inside.retain(|relation| relation.record.schema == schema);
        inside.sort_by_key(|relation| relation.record.number.0);
        let Some(first) = inside.first() else {
            notices.push(format!("schema \"{schema}\" is empty, nothing to do"));
            continue;
        };
        if !cascade {
            let (word, first) = (first.record.kind.label(), &first.record.name);
            let message = format!("cannot drop schema {schema} because other objects depend on it");
            return Err(SqlError::new(state::DEPENDENT_OBJECTS_EXIST, message).hint(format!(
                "{word} {first} is in it; use DROP ... CASCADE to drop the dependent objects too"
            )));
        }
        for relation in inside {
            let (word, name) = (relation.record.kind.label(), &relation.record.name);
            notices.push(format!("drop cascades to {word} {name}"));
            dropped.insert(relation.record.number.0, relation);
        }
    }
    let changes = changes(&dropped, cascade, &mut notices, names)?;
    Ok(DdlPlan { tag: "DROP SCHEMA", changes, notices })
}
