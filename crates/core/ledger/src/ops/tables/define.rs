//! DDL: creating, altering and dropping relations.
//!
//! An operation checks, in this order: the relation exists; the signers are authorized; it has no
//! lease; its record is the one that the change was planned against; the change is valid in itself.
//! Names and foreign keys are [checked](super::references) at the end of the transaction.

use crate::ops::tables::purge::drop_relation;
use crate::ops::tables::write::permits;
use crate::ops::tables::{
    Failure, check_unlocked, current_relation, latest_relation, note, relation_before,
};
use crate::state::relation_index::references_of;
use crate::state::relations::working_rows;
use crate::transaction::{OperationResult, Transaction};
use crate::work::DEFINITION;
use kanjo_types::invariant::narrow;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::Table;
use kanjo_types::relation::{
    ACL_SCHEMA, COMMENT_BYTES_MAX, Definition, RELATION_ID_MAX, RELATIONS_MAX, RIGHT_REFERENCE,
    RelationChange, RelationKind, RelationRecord, check_table_grants,
};
use kanjo_types::{Hash, RelationId};

pub(crate) fn define(
    tx: &mut Transaction<'_>,
    relation: Option<RelationId>,
    expected: Hash,
    change: &RelationChange,
) -> OperationResult {
    let record = if let RelationChange::Create { schema, name, kind } = change {
        new_relation(tx, relation, expected, (schema, name), kind)?
    } else {
        let number = relation.ok_or(ResultCode::NoSuchRelation)?;
        let changed = changed_relation(tx, number, expected, change);
        changed.map_err(|code| note(tx, Failure::new(code, number)))?
    };
    stage_definition(tx, record);
    Ok(())
}

/// Creates a relation as another ledger had it, or gives one that has no rows yet its definition. A
/// dropped one only keeps its number taken.
pub(crate) fn carry_relation(tx: &mut Transaction<'_>, record: &RelationRecord) -> OperationResult {
    tx.charge_work(DEFINITION)?;
    let grantees = record.grants.iter().filter_map(|grant| grant.to);
    tx.check_users_known(&Vec::from_iter(grantees.chain([record.owner, record.creator])))?;
    check_table_grants(&record.grants)?;
    if record.comment.as_ref().is_some_and(|text| text.len() > COMMENT_BYTES_MAX) {
        return Err(ResultCode::LimitExceeded);
    }
    if !record.dropped {
        record.check_name()?;
        record.kind.check()?;
        record.table().map_or(Ok(()), kanjo_expression::check_patterns)?;
    }
    let next = tx.committed().count(Table::Relations) + tx.writes.relations.created as usize + 1;
    if record.number.0 as usize == next && record.number.0 <= RELATION_ID_MAX {
        tx.writes.relations.created += 1;
    } else if latest_relation(tx, record.number).is_none_or(|old| old.dropped)
        || tx.committed().rows_of(record.number).next().is_some()
    {
        return Err(ResultCode::CarryMismatch);
    }
    stage_definition(tx, record.clone());
    Ok(())
}

/// Writes a relation's record, whose name and definition are checked at the end.
pub(super) fn stage_definition(tx: &mut Transaction<'_>, record: RelationRecord) {
    tx.writes.relations.relations.insert(record.number, tx.operation());
    tx.writes.relations.references.extend(references_of(&record));
    tx.put(record);
}

/// Assigns the next relation number, and returns the record that the caller must write.
pub(super) fn new_relation(
    tx: &mut Transaction<'_>,
    wanted: Option<RelationId>,
    expected: Hash,
    name: (&str, &str),
    kind: &RelationKind,
) -> Result<RelationRecord, ResultCode> {
    if !tx.settings().open_tokens && !tx.settings().is_operator(&tx.author()) {
        return Err(ResultCode::NotPermitted);
    }
    let created = tx.writes.relations.created;
    let existing: u32 = narrow(tx.committed().count(Table::Relations), "relation ids have 32 bits");
    let number = RelationId(existing.saturating_add(created).saturating_add(1));
    if !expected.is_zero() || wanted.is_some_and(|wanted| wanted != number) {
        return Err(ResultCode::DefinitionChanged);
    }
    // The last quarter of both limits is reserved, so that users cannot lock operators out.
    let quarters = if tx.settings().is_operator(&tx.author()) { 4 } else { 3 };
    let live = tx.committed().relation_index().names.len()
        + tx.committed().relation_index().unpublished.len()
        + created as usize;
    if number.0 > RELATION_ID_MAX / 4 * quarters || live >= (RELATIONS_MAX / 4 * quarters) as usize
    {
        return Err(ResultCode::LimitExceeded);
    }
    let record = RelationRecord::new(number, tx.author(), name, kind);
    record.check_name()?;
    check_kind(tx, &record.kind, None)?;
    tx.writes.relations.created += 1;
    Ok(record)
}

fn changed_relation(
    tx: &mut Transaction<'_>,
    number: RelationId,
    expected: Hash,
    change: &RelationChange,
) -> Result<RelationRecord, ResultCode> {
    let record = current_relation(tx, number)?;
    let is_authorized = match record.schema == ACL_SCHEMA {
        true => tx.settings().is_operator(&tx.author()),
        false => tx.signed_by(&record.owner),
    };
    if !is_authorized {
        return Err(ResultCode::NotPermitted);
    }
    match change {
        // The owner must be able to take the rights of a user who keeps taking leases.
        RelationChange::SetGrants { .. } => {}
        RelationChange::Redefine { .. } if record.lease.is_some() => {
            return Err(ResultCode::TableLocked);
        }
        _ => check_unlocked(tx, record)?,
    }
    if relation_before(tx, number) != expected {
        return Err(ResultCode::DefinitionChanged);
    }
    let mut record = record.clone();
    match change {
        RelationChange::Redefine { kind } => {
            record.kind = replacing_kind(tx, &record, kind)?;
            let writes = &mut tx.writes.relations;
            if writes.rows_of(number).next().is_some() {
                writes.rescanned.insert(number);
            }
        }
        RelationChange::SetGrants { grants } => {
            let users: Vec<_> = grants.iter().filter_map(|grant| grant.to).collect();
            tx.check_users_known(&users)?;
            check_table_grants(grants)?;
            record.grants.clone_from(grants);
        }
        RelationChange::Rename { schema, name } => {
            record.schema.clone_from(schema);
            record.name.clone_from(name);
            record.check_name()?;
        }
        RelationChange::SetOwner { owner } => {
            tx.check_users_known(&[*owner])?;
            // A view reads with its owner's privileges, and its new owner might grant it unread.
            let may_give = tx.signed_by(owner) || tx.settings().is_operator(&tx.author());
            if matches!(record.kind, RelationKind::View(_)) && !may_give {
                return Err(ResultCode::NotPermitted);
            }
            record.give_to(*owner);
        }
        RelationChange::SetComment { comment } => {
            if comment.as_ref().is_some_and(|text| text.len() > COMMENT_BYTES_MAX) {
                return Err(ResultCode::LimitExceeded);
            }
            record.comment.clone_from(comment);
        }
        RelationChange::Drop => drop_relation(tx, &mut record),
        RelationChange::Create { .. } => return Err(ResultCode::BadDefinition),
    }
    Ok(record)
}

/// Validates a new definition for a relation, and returns it as it is stored.
pub(super) fn replacing_kind(
    tx: &Transaction<'_>,
    record: &RelationRecord,
    kind: &RelationKind,
) -> Result<RelationKind, ResultCode> {
    let kind = kind.resolved(record.number);
    check_kind(tx, &kind, working_rows(record))?;
    kind.check_replaces(&record.kind)?;
    Ok(kind)
}

/// Validates a definition in itself, and the right to reference the targets of its new foreign
/// keys. A target that does not exist yet can only be one that the author creates.
fn check_kind(
    tx: &Transaction<'_>,
    kind: &RelationKind,
    old: Option<&Definition>,
) -> OperationResult {
    kind.check()?;
    let RelationKind::Table(definition) = kind else { return Ok(()) };
    kanjo_expression::check_patterns(definition)?;
    for (_, key) in definition.foreign_keys() {
        let is_old =
            old.is_some_and(|old| old.foreign_keys().any(|(_, old)| old.is_equivalent(key)));
        let target = key.rows().and_then(|(target, _)| latest_relation(tx, target));
        let is_foreign =
            |target| working_rows(target).is_some() && !permits(tx, target, RIGHT_REFERENCE);
        if !is_old && target.is_some_and(is_foreign) {
            return Err(ResultCode::NotPermitted);
        }
    }
    Ok(())
}
