//! The write set of an SQL transaction: its changes that are not on the ledger yet.

use crate::ddl::{DdlChange, Relation};
use crate::dml::lookup::Fingerprint;
use crate::error::{SqlError, code};
use crate::query::catalog::Catalog;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::relation::{
    Constraint, Definition, ForeignKeyTarget, RelationChange, RelationKind, RelationRecord,
};
use kanjo_types::row::{RowChange, Value};
use kanjo_types::transaction::{Operation, TRANSACTION_BYTES_MAX};
use kanjo_types::{Hash, RelationId, UserId, codec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The pending state of one row.
#[derive(Debug, Clone)]
pub(crate) struct PendingWrite {
    pub relation: RelationId,
    /// The hash of the row's record before the transaction; zero if it did not exist.
    pub before: Hash,
    /// The new values; `None` if the row is deleted.
    pub values: Option<Arc<Vec<Value>>>,
}

/// All pending changes of a transaction.
#[derive(Debug, Clone, Default)]
pub(crate) struct WriteSet {
    /// The relations that it created or altered, in their new state.
    pub relations: BTreeMap<RelationId, Arc<Relation>>,
    defines: Vec<(RelationId, RelationChange)>,
    pub rows: BTreeMap<RowKey, PendingWrite>,
    /// Fingerprints of constrained values, with the rows that have or had those values.
    pub marks: BTreeSet<(Fingerprint, RowKey)>,
    payments: Vec<Operation>,
    bytes: usize,
}

/// The size of a row change excluding its values: key, hash and tags.
const CHANGE_OVERHEAD_BYTES: usize = 80;

impl WriteSet {
    pub(crate) fn is_empty(&self) -> bool {
        self.defines.is_empty() && self.rows.is_empty() && self.payments.is_empty()
    }

    /// Records the new values of a row, or its deletion.
    pub(crate) fn write(&mut self, key: RowKey, pending: PendingWrite) -> Result<(), SqlError> {
        let bytes = pending.values.as_ref().map_or(0, |values| codec::length(values.as_ref()));
        self.charge_bytes(CHANGE_OVERHEAD_BYTES + bytes)?;
        if pending.before.is_zero() && pending.values.is_none() {
            self.rows.remove(&key);
        } else {
            self.rows.insert(key, pending);
        }
        Ok(())
    }

    /// Records a payment operation.
    pub(crate) fn pay(&mut self, operation: Operation) -> Result<(), SqlError> {
        self.charge_bytes(codec::length(&operation))?;
        self.payments.push(operation);
        Ok(())
    }

    /// Returns the relations whose definition or rows it changes.
    pub(crate) fn tables(&self) -> BTreeSet<RelationId> {
        let of_rows = self.rows.values().map(|pending| pending.relation);
        of_rows.chain(self.relations.keys().copied()).collect()
    }

    /// Returns the number of payments.
    pub(crate) fn payments(&self) -> usize {
        self.payments.len()
    }

    fn charge_bytes(&mut self, bytes: usize) -> Result<(), SqlError> {
        self.bytes += bytes;
        if self.bytes > TRANSACTION_BYTES_MAX {
            let message = format!(
                "the transaction's changes exceed {TRANSACTION_BYTES_MAX} bytes, the limit \
                    for one ledger transaction"
            );
            let hint = "split it into smaller transactions";
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message).hint(hint));
        }
        Ok(())
    }

    /// Records a DDL change and returns the relation's number.
    pub(crate) fn define(
        &mut self,
        catalog: &Catalog,
        author: UserId,
        change: DdlChange,
    ) -> Result<RelationId, SqlError> {
        self.charge_bytes(codec::length(&change.change))?;
        let (number, relation) = match (change.relation, &change.change) {
            (None, RelationChange::Create { schema, name, kind }) => {
                let number = self.next_number(catalog);
                let record = RelationRecord {
                    number,
                    links: Links::default(),
                    schema: schema.clone(),
                    name: name.clone(),
                    owner: author,
                    creator: author,
                    kind: resolved(kind.clone(), number),
                    grants: Vec::new(),
                    indexes: Vec::new(),
                    dropped: false,
                    purge: None,
                };
                (number, Relation { record, hash: Hash::ZERO })
            }
            (Some(number), _) => {
                let uncommitted = self.relations.get(&number);
                let found = uncommitted.or_else(|| catalog.get(number)).ok_or_else(|| {
                    let message = format!("relation {} does not exist", number.0);
                    SqlError::new(code::NO_TABLE, message)
                })?;
                let mut relation = found.as_ref().clone();
                apply(&mut relation.record, &change.change);
                (number, relation)
            }
            (None, _) => {
                let message = "a DDL change neither creates nor names a relation";
                return Err(SqlError::new(code::INTERNAL, message));
            }
        };
        self.relations.insert(number, Arc::new(relation));
        self.defines.push((number, change.change));
        Ok(number)
    }

    /// Returns the next free relation number. One statement can create several relations, which its
    /// catalog does not know about.
    fn next_number(&self, catalog: &Catalog) -> RelationId {
        let last = self.relations.keys().next_back().map_or(0, |number| number.0);
        RelationId(catalog.next_number().0.max(last.saturating_add(1)))
    }

    /// Returns the hash of a relation's record before the transaction.
    fn base_hash(&self, catalog: &Catalog, number: RelationId) -> Hash {
        let uncommitted = self.relations.get(&number);
        uncommitted.or_else(|| catalog.get(number)).map_or(Hash::ZERO, |relation| relation.hash)
    }

    /// Returns whether it changes any row of the relation.
    pub(crate) fn modifies(&self, number: RelationId) -> bool {
        self.rows.values().any(|pending| pending.relation == number)
    }

    /// Returns the operations of the ledger transaction: DDL, then row changes by table, then
    /// payments.
    pub(crate) fn operations(&self, catalog: &Catalog) -> Vec<Operation> {
        let mut ops = Vec::new();
        let defines = self.defines.iter().map(|(number, change)| {
            let expected = self.base_hash(catalog, *number);
            Operation::Define {
                relation: Some(*number),
                expected,
                change: Box::new(change.clone()),
            }
        });
        ops.extend(defines);
        let mut tables: BTreeMap<RelationId, Vec<RowChange>> = BTreeMap::new();
        for (key, pending) in &self.rows {
            let relation = self.relations.get(&pending.relation);
            let relation = relation.or_else(|| catalog.get(pending.relation));
            let Some(definition) = relation.and_then(|relation| relation.record.table()) else {
                continue;
            };
            tables.entry(pending.relation).or_default().push(row_change(*key, pending, definition));
        }
        ops.extend(tables.into_iter().map(|(relation, mut changes)| {
            // Deletes come first, so that they free keys for updates and inserts.
            changes.sort_by_key(|change| match change {
                RowChange::Delete { .. } => 0,
                RowChange::Update { .. } => 1,
                RowChange::Insert { .. } => 2,
            });
            Operation::Write { relation, definition: self.base_hash(catalog, relation), changes }
        }));
        ops.extend(self.payments.iter().cloned());
        ops
    }
}

fn row_change(key: RowKey, pending: &PendingWrite, definition: &Definition) -> RowChange {
    let Some(values) = &pending.values else {
        return RowChange::Delete { key, expected: pending.before };
    };
    // A column may have been added since the row was written.
    let columns = (0u16..).take(definition.columns.len());
    let values = columns.map(|column| definition.value(values, column).clone()).collect();
    match pending.before.is_zero() {
        true => RowChange::Insert { values },
        false => RowChange::Update { key, expected: pending.before, values },
    }
}

/// Resolves self-referencing foreign keys to the table's number, as the ledger does.
fn resolved(mut kind: RelationKind, number: RelationId) -> RelationKind {
    if let RelationKind::Table(definition) = &mut kind {
        definition.constraints.iter_mut().for_each(|constraint| resolve(constraint, number));
    }
    kind
}

fn resolve(constraint: &mut Constraint, number: RelationId) {
    if let Constraint::Foreign { target: ForeignKeyTarget::Rows { relation, .. }, .. } = constraint
        && relation.0 == 0
    {
        *relation = number;
    }
}

/// Applies a DDL change so that later statements see it. The ledger validates the change at commit.
fn apply(record: &mut RelationRecord, change: &RelationChange) {
    let number = record.number;
    if let RelationKind::Table(definition) = &mut record.kind {
        match change {
            RelationChange::AddColumn { column } => definition.columns.push(column.clone()),
            RelationChange::AddConstraint { constraint } => {
                let mut constraint = constraint.clone();
                resolve(&mut constraint, number);
                definition.constraints.push(constraint);
            }
            RelationChange::DropConstraint { name } => {
                definition.constraints.retain(|constraint| constraint.name() != name);
            }
            _ => {}
        }
    }
    match change {
        RelationChange::AddIndex { index } => record.indexes.push(index.clone()),
        RelationChange::DropIndex { name } => record.indexes.retain(|index| index.name != *name),
        RelationChange::SetGrants { grants } => record.grants.clone_from(grants),
        RelationChange::Rename { schema, name } => {
            record.schema.clone_from(schema);
            record.name.clone_from(name);
        }
        RelationChange::SetOwner { owner } => record.give_to(*owner),
        RelationChange::Drop => record.dropped = true,
        _ => {}
    }
}
