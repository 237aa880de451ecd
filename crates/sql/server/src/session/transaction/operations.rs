//! The conversion of a read set and a write set into ledger operations.

use super::{PendingWrite, ReadSet, WriteSet};
use crate::error::{Result, SqlError, SqlResultExt as _};
use kanjo_mvcc::{Content, Snapshot};
use kanjo_types::money::Condition;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{
    Definition, LeaseRequest, RIGHT_SELECT, RelationChange, RelationKind, RelationRecord, Rule,
    View,
};
use kanjo_types::row::{ByteRange, RowChange, RowSelection, Value};
use kanjo_types::{Hash, Operation, RelationId, UserId};
use std::collections::BTreeMap;

/// A relation that the transaction changes.
pub(super) struct ChangedRelation {
    /// Its record before the transaction. For a new one, the record that creating it gives.
    old: RelationRecord,
    /// The hash of that record; zero for a new one.
    hash: Hash,
    pub new: RelationRecord,
}

/// All that is needed to commit a transaction.
pub(super) struct Changes<'a> {
    pub writes: &'a WriteSet,
    pub relations: BTreeMap<RelationId, ChangedRelation>,
    /// The preconditions, each with its relation if it has one.
    pub conditions: Vec<(Option<RelationId>, Operation)>,
}

/// Returns a relation's record in a snapshot, and its hash.
pub(super) fn recorded(
    snapshot: &Snapshot,
    number: RelationId,
) -> Result<Option<(RelationRecord, Hash)>> {
    let version = snapshot.get(Table::Relations, &RowKey::relation(number)).sql()?;
    Ok(version.and_then(|version| match &version.content {
        Content::Record(record) => match record.as_ref() {
            Record::Relation(record) => Some((record.as_ref().clone(), version.hash)),
            _ => None,
        },
        _ => None,
    }))
}

impl<'a> Changes<'a> {
    pub(super) fn new(
        snapshot: &Snapshot,
        user: UserId,
        writes: &'a WriteSet,
        reads: &ReadSet,
    ) -> Result<Self> {
        let mut changes = Self { writes, relations: BTreeMap::new(), conditions: Vec::new() };
        for number in writes.tables() {
            let new = writes.relations.get(&number).map(|relation| relation.record.clone());
            let (old, hash) = match (recorded(snapshot, number)?, &new) {
                (Some(found), _) => found,
                (None, Some(new)) => (as_created(new, user), Hash::ZERO),
                (None, None) => return Err(SqlError::internal("a changed row has no table")),
            };
            let new = new.unwrap_or_else(|| old.clone());
            changes.relations.insert(number, ChangedRelation { old, hash, new });
        }
        for (number, selections) in reads.selections() {
            let Some((record, hash)) = recorded(snapshot, number)? else { continue };
            let rows = changes.rows_read(&record, user, selections);
            let condition = if !rows.is_empty() {
                Operation::RequireUnchanged { relation: number, height: snapshot.height(), rows }
            } else if writes.modifies(number) {
                // The changes carry the hash of the definition.
                continue;
            } else {
                Operation::Require { condition: Condition::RelationIs { relation: number, hash } }
            };
            changes.conditions.push((Some(number), condition));
        }
        for condition in reads.ledger.conditions(snapshot, writes)? {
            changes.conditions.push((None, Operation::Require { condition }));
        }
        Ok(changes)
    }

    /// Returns the selections that the ledger must check, in a form that `user` may submit.
    fn rows_read(
        &self,
        record: &RelationRecord,
        user: UserId,
        mut selections: Vec<RowSelection>,
    ) -> Vec<RowSelection> {
        // An update or delete already carries the row's expected hash.
        let is_implied = |range: &ByteRange| {
            let pending = range.single_key().and_then(|key| self.writes.rows.get(&key));
            pending.is_some_and(|pending| !pending.before.is_zero())
        };
        let is_dropped =
            self.relations.get(&record.number).is_some_and(|changed| changed.new.dropped);
        for selection in selections.iter_mut().filter(|of| of.columns.is_empty() && !is_dropped) {
            selection.ranges.retain(|range| !is_implied(range));
        }
        selections.retain(|selection| !selection.ranges.is_empty());
        // The ledger knows neither the added columns, nor how changed types compare.
        let is_redefined =
            self.relations.get(&record.number).is_some_and(|of| of.new.kind != record.kind);
        // A view can read a table that its user may not search.
        let may_search = record.permits(&user, RIGHT_SELECT) && !is_redefined;
        match may_search || selections.iter().all(|selection| selection.single_keys().is_some()) {
            true => selections,
            false => vec![RowSelection::all()],
        }
    }

    /// Returns the operations of a commit in a single ledger transaction, or none if nothing
    /// changes.
    pub(super) fn single_transaction(&self) -> Vec<Operation> {
        let mut operations = Vec::new();
        for relation in self.relations.values() {
            let RelationRecord { schema, name, kind, .. } = relation.old.clone();
            let create = RelationChange::Create { schema, name, kind };
            operations.extend(relation.hash.is_zero().then(|| relation.define(Hash::ZERO, create)));
            operations.extend(
                relation.redefinition().map(|change| relation.define(relation.hash, change)),
            );
        }
        for (number, relation) in &self.relations {
            let changes: Vec<RowChange> = self.row_changes(relation).collect();
            if !changes.is_empty() {
                operations.push(Operation::Write {
                    relation: *number,
                    definition: relation.hash,
                    changes,
                });
            }
        }
        operations.extend(self.relations.values().flat_map(|of| of.other_changes(of.hash)));
        operations.extend(self.writes.payments.iter().cloned());
        if operations.is_empty() {
            return operations;
        }
        self.conditions.iter().map(|(_, condition)| condition.clone()).chain(operations).collect()
    }

    /// Returns the row changes of one relation.
    pub(super) fn row_changes(
        &self,
        relation: &'a ChangedRelation,
    ) -> impl Iterator<Item = RowChange> + 'a {
        let definition = relation.new.kind.rows().filter(|_| !relation.new.dropped);
        let writes = self.writes;
        definition.into_iter().flat_map(move |definition| {
            writes
                .rows_of(relation.new.number)
                .map(move |(key, row)| row_change(*key, row, definition))
        })
    }

    /// Returns the relations that a staged commit leases: all that have or may get rows, and all
    /// new ones, because their numbers are consecutive.
    pub(super) fn lease_requests(&self) -> Vec<LeaseRequest> {
        let leased =
            self.relations.values().filter(|of| of.hash.is_zero() || of.old.kind.rows().is_some());
        let request = |ChangedRelation { old, hash, new }: &ChangedRelation| {
            let mut kind = if new.dropped { old.kind.clone() } else { new.kind.clone() };
            // A table that is about to be dropped must not hold on to the rows of others.
            if let (RelationKind::Table(definition), true) = (&mut kind, new.dropped) {
                definition
                    .constraints
                    .retain(|constraint| !matches!(constraint.rule, Rule::Foreign(_)));
            }
            LeaseRequest {
                relation: old.number,
                expected: *hash,
                name: hash.is_zero().then(|| (old.schema.clone(), old.name.clone())),
                kind: (hash.is_zero() || kind != old.kind).then_some(kind),
            }
        };
        leased.map(request).collect()
    }

    /// Returns the operations that publish a lease on `leased` and make all other changes.
    pub(super) fn final_transaction(
        &self,
        publish: Operation,
        leased: &[RelationId],
    ) -> Vec<Operation> {
        let is_free =
            |relation: &Option<RelationId>| relation.is_none_or(|of| !leased.contains(&of));
        let conditions = self.conditions.iter().filter(|(relation, _)| is_free(relation));
        let mut operations: Vec<Operation> =
            conditions.map(|(_, condition)| condition.clone()).collect();
        operations.push(publish);
        for (number, relation) in &self.relations {
            if leased.contains(number) {
                operations.extend(relation.other_changes(Hash::ZERO));
            } else {
                operations.extend(
                    relation.redefinition().map(|change| relation.define(relation.hash, change)),
                );
                operations.extend(relation.other_changes(relation.hash));
            }
        }
        operations.extend(self.writes.payments.iter().cloned());
        operations
    }
}

/// Returns the record that the ledger makes when `user` creates a relation.
fn as_created(new: &RelationRecord, user: UserId) -> RelationRecord {
    match new.dropped {
        // It only has to use up its number.
        true => RelationRecord::new(
            new.number,
            user,
            ("public", "dropped"),
            &RelationKind::View(View::default()),
        ),
        false => RelationRecord::new(new.number, user, (&new.schema, &new.name), &new.kind),
    }
}

impl ChangedRelation {
    fn define(&self, expected: Hash, change: RelationChange) -> Operation {
        Operation::Define { relation: Some(self.old.number), expected, change: Box::new(change) }
    }

    fn redefinition(&self) -> Option<RelationChange> {
        let is_redefined = !self.new.dropped && self.new.kind != self.old.kind;
        is_redefined.then(|| RelationChange::Redefine { kind: self.new.kind.clone() })
    }

    /// Returns the changes other than those of the definition and the rows. A change of owner comes
    /// last, because it ends the author's rights.
    fn other_changes(&self, expected: Hash) -> Vec<Operation> {
        let Self { old, new, .. } = self;
        let RelationRecord { schema, name, grants, comment, owner, .. } = new.clone();
        let changes = match new.dropped {
            true => vec![Some(RelationChange::Drop)],
            false => vec![
                (schema != old.schema || name != old.name)
                    .then_some(RelationChange::Rename { schema, name }),
                (comment != old.comment).then_some(RelationChange::SetComment { comment }),
                (grants != old.grants).then_some(RelationChange::SetGrants { grants }),
                (owner != old.owner).then_some(RelationChange::SetOwner { owner }),
            ],
        };
        changes.into_iter().flatten().map(|change| self.define(expected, change)).collect()
    }
}

fn row_change(key: RowKey, pending: &PendingWrite, definition: &Definition) -> RowChange {
    let Some(values) = &pending.values else {
        return RowChange::Delete { key, expected: pending.before };
    };
    // Columns may have been added or dropped since the row was written.
    let value =
        |at| definition.column(at).map_or(Value::Null, |_| definition.value(values, at).clone());
    let values = (0u16..).take(definition.columns.len()).map(value).collect();
    match pending.before.is_zero() {
        true => RowChange::Insert { values },
        false => RowChange::Update { key, expected: pending.before, values },
    }
}
