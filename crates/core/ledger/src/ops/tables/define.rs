//! DDL: creating, altering and dropping relations.
//!
//! An operation checks, in this order: the relation exists; the signers are authorized; it has no
//! lease; its record is the one that the change was planned against; the change is valid in itself.
//! Names and foreign keys are [checked](super::references) at the end of the transaction.

use super::index::references_of;
use super::write::permits;
use super::{Failure, working_rows};
use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::ledger::Ledger;
use kanjo_types::invariant::narrow;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{Record, Table};
use kanjo_types::relation::{
    COMMENT_BYTES_MAX, Definition, RELATION_ID_MAX, RELATIONS_MAX, RIGHT_REFERENCE, RelationChange,
    RelationKind, RelationRecord, check_table_grants,
};
use kanjo_types::{Hash, RelationId};

impl Ledger {
    pub(crate) fn define(
        &mut self,
        ctx: &ExecutionContext<'_>,
        relation: Option<RelationId>,
        expected: Hash,
        change: &RelationChange,
    ) -> OperationResult {
        let record = if let RelationChange::Create { schema, name, kind } = change {
            self.new_relation(ctx, (relation, expected), (schema, name), kind)?
        } else {
            let number = relation.ok_or(ResultCode::NoSuchRelation)?;
            let changed = self.changed_relation(ctx, number, expected, change);
            changed.map_err(|code| self.note(Failure::new(code, number)))?
        };
        self.stage_definition(ctx, record);
        Ok(())
    }

    /// Writes a relation's record, whose name and definition are checked at the end.
    pub(super) fn stage_definition(&mut self, ctx: &ExecutionContext<'_>, record: RelationRecord) {
        self.write_set.relations.relations.insert(record.number, ctx.number);
        self.write_set.relations.references.extend(references_of(&record));
        self.stage_auxiliary(Record::Relation(Box::new(record)));
    }

    /// Assigns the next relation number, and returns the record that the caller must write.
    pub(super) fn new_relation(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (wanted, expected): (Option<RelationId>, Hash),
        name: (&str, &str),
        kind: &RelationKind,
    ) -> Result<RelationRecord, ResultCode> {
        if !self.open_tokens && !self.is_operator(&ctx.author) {
            return Err(ResultCode::NotPermitted);
        }
        let created = self.write_set.relations.created;
        let existing: u32 =
            narrow(self.auxiliary(Table::Relations).len(), "relation ids have 32 bits");
        let number = RelationId(existing.saturating_add(created).saturating_add(1));
        if !expected.is_zero() || wanted.is_some_and(|wanted| wanted != number) {
            return Err(ResultCode::DefinitionChanged);
        }
        // The last quarter of both limits is reserved, so that users cannot lock operators out.
        let quarters = if self.is_operator(&ctx.author) { 4 } else { 3 };
        let live = self.relation_index.names.len()
            + self.relation_index.unpublished.len()
            + created as usize;
        if number.0 > RELATION_ID_MAX / 4 * quarters
            || live >= (RELATIONS_MAX / 4 * quarters) as usize
        {
            return Err(ResultCode::LimitExceeded);
        }
        let record = RelationRecord::new(number, ctx.author, name, kind);
        record.check_name()?;
        self.check_kind(ctx, &record.kind, None)?;
        self.write_set.relations.created += 1;
        Ok(record)
    }

    fn changed_relation(
        &mut self,
        ctx: &ExecutionContext<'_>,
        number: RelationId,
        expected: Hash,
        change: &RelationChange,
    ) -> Result<RelationRecord, ResultCode> {
        let record = self.current_relation(number)?;
        if !ctx.signed_by(&record.owner) {
            return Err(ResultCode::NotPermitted);
        }
        match change {
            // The owner must be able to take the rights of a user who keeps taking leases.
            RelationChange::SetGrants { .. } => {}
            RelationChange::Redefine { .. } if record.lease.is_some() => {
                return Err(ResultCode::TableLocked);
            }
            _ => self.check_unlocked(record)?,
        }
        if self.relation_before(number) != expected {
            return Err(ResultCode::DefinitionChanged);
        }
        let mut record = record.clone();
        match change {
            RelationChange::Redefine { kind } => {
                record.kind = self.replacing_kind(ctx, &record, kind)?;
                let writes = &mut self.write_set.relations;
                if writes.rows_of(number).next().is_some() {
                    writes.rescanned.insert(number);
                }
            }
            RelationChange::SetGrants { grants } => {
                let users: Vec<_> = grants.iter().filter_map(|grant| grant.to).collect();
                self.check_users_known(&users)?;
                check_table_grants(grants)?;
                record.grants.clone_from(grants);
            }
            RelationChange::Rename { schema, name } => {
                record.schema.clone_from(schema);
                record.name.clone_from(name);
                record.check_name()?;
            }
            RelationChange::SetOwner { owner } => {
                self.check_users_known(&[*owner])?;
                record.give_to(*owner);
            }
            RelationChange::SetComment { comment } => {
                if comment.as_ref().is_some_and(|text| text.len() > COMMENT_BYTES_MAX) {
                    return Err(ResultCode::LimitExceeded);
                }
                record.comment.clone_from(comment);
            }
            RelationChange::Drop => self.drop_relation(ctx, &mut record),
            RelationChange::Create { .. } => return Err(ResultCode::BadDefinition),
        }
        Ok(record)
    }

    /// Validates a new definition for a relation, and returns it as it is stored.
    pub(super) fn replacing_kind(
        &self,
        ctx: &ExecutionContext<'_>,
        record: &RelationRecord,
        kind: &RelationKind,
    ) -> Result<RelationKind, ResultCode> {
        let kind = kind.resolved(record.number);
        self.check_kind(ctx, &kind, working_rows(record))?;
        kind.check_replaces(&record.kind)?;
        Ok(kind)
    }

    /// Validates a definition in itself, and the right to reference the targets of its new foreign
    /// keys. A target that does not exist yet can only be one that the author creates.
    fn check_kind(
        &self,
        ctx: &ExecutionContext<'_>,
        kind: &RelationKind,
        old: Option<&Definition>,
    ) -> OperationResult {
        kind.check()?;
        let RelationKind::Table(definition) = kind else { return Ok(()) };
        kanjo_expression::check_patterns(definition)?;
        for (_, key) in definition.foreign_keys() {
            let is_old =
                old.is_some_and(|old| old.foreign_keys().any(|(_, old)| old.is_equivalent(key)));
            let target = key.rows().and_then(|(target, _)| self.latest_relation(target));
            let is_foreign =
                |target| working_rows(target).is_some() && !permits(ctx, target, RIGHT_REFERENCE);
            if !is_old && target.is_some_and(is_foreign) {
                return Err(ResultCode::NotPermitted);
            }
        }
        Ok(())
    }
}
