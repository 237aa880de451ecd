//! Renumbering of the relations that a transaction has created.
//!
//! The ledger numbers relations consecutively. If others commit new ones first, those of an open
//! transaction move up, so that unrelated DDL does not conflict. Their OIDs move with them.

use super::Transaction;
use crate::dml::SessionSequences;
use crate::enums;
use crate::error::{Result, SqlError};
use crate::pg_catalog::oid;
use crate::query::catalog::Relation;
use kanjo_sql_types::enums::{pinned_oid, pinned_schema};
use kanjo_types::relation::{ColumnDefault, ForeignKeyTarget, RelationKind, Rule};
use kanjo_types::{Hash, RelationId};
use std::ops::RangeInclusive;
use std::sync::Arc;

struct Shift {
    numbers: RangeInclusive<RelationId>,
    distance: u32,
}

impl Shift {
    fn number(&self, number: RelationId) -> RelationId {
        RelationId(number.0 + if self.numbers.contains(&number) { self.distance } else { 0 })
    }

    /// Returns the new OID of a relation, if it moves.
    fn moved(&self, oid: u32) -> Option<u32> {
        let number = oid::relation_id(oid).filter(|number| self.numbers.contains(number))?;
        Some(oid::relation(self.number(number)))
    }

    fn expression(&self, text: &str) -> String {
        self.type_names(&oid::map_regclasses(text, |oid| self.moved(oid).unwrap_or(oid)))
    }

    /// Moves the OIDs in the pinned names of enums.
    fn type_names(&self, text: &str) -> String {
        let shifted =
            |part: &str| Some(pinned_schema(self.moved(pinned_oid(part)?)?).replace('"', ""));
        let parts = text.split('"').map(|part| shifted(part).unwrap_or_else(|| part.to_owned()));
        parts.collect::<Vec<_>>().join("\"")
    }

    /// Returns `None` for a view whose text may have an OID that moves, because the text does not
    /// say which of its literals are OIDs.
    fn relation(&self, relation: &Relation) -> Option<Relation> {
        let mut relation = relation.clone();
        let shift = |number: &mut RelationId| *number = self.number(*number);
        shift(&mut relation.record.number);
        match &mut relation.record.kind {
            RelationKind::Table(table) => {
                for constraint in &mut table.constraints {
                    enums::renumber(constraint, |number| self.number(number)).ok()?;
                    if let Rule::Foreign(key) = &mut constraint.rule
                        && let ForeignKeyTarget::Rows { relation, .. } = &mut key.target
                    {
                        shift(relation);
                    } else if let Rule::Check { sql, .. } = &mut constraint.rule {
                        *sql = self.expression(sql);
                    }
                }
                for index in &mut table.indexes {
                    let keys = index.keys.iter_mut().filter_map(|key| key.expression.as_mut());
                    for text in keys.chain(index.predicate.as_mut()) {
                        *text = self.expression(text);
                    }
                }
                for column in &mut table.columns {
                    if let ColumnDefault::Expression(text) | ColumnDefault::Generated(text) =
                        &mut column.default
                    {
                        *text = self.expression(text);
                    }
                }
            }
            RelationKind::View(view) => {
                let mut parts = view.query.split(['\'', '{', ',', '}']);
                if parts.any(|part| part.parse().is_ok_and(|oid| self.moved(oid).is_some())) {
                    return None;
                }
                view.query = self.type_names(&view.query);
                view.dependencies.iter_mut().for_each(|it| shift(&mut it.relation));
            }
            RelationKind::Sequence(sequence) => {
                sequence.owned_by.iter_mut().for_each(|owner| shift(&mut owner.relation));
            }
            RelationKind::Schema => {}
        }
        Some(relation)
    }
}

impl Transaction {
    /// Moves the new relations up so that the first has the number `next`, also in what the session
    /// knows about sequences. Returns false, and changes nothing, if that is impossible.
    pub(super) fn renumber(
        &mut self,
        next: RelationId,
        sequences: Option<&mut SessionSequences>,
    ) -> Result<bool> {
        let created = || self.writes.relations.values().filter(|it| it.hash.is_zero());
        let numbers = || created().map(|relation| relation.record.number);
        let Some((first, last)) = numbers().min().filter(|it| *it < next).zip(numbers().max())
        else {
            return Ok(true);
        };
        let shift = Shift { numbers: first..=last, distance: next.0 - first.0 };
        // Temporary relations do not follow a move.
        let temporary = &self.writes.temporary;
        let is_broken =
            |it: &Arc<Relation>| shift.relation(it).is_none_or(|new| new.record != it.record);
        if temporary.relations().any(is_broken) {
            return Ok(false);
        }
        let mut writes = Arc::clone(&self.writes);
        let shifted = Arc::make_mut(&mut writes);
        created().try_for_each(|relation| shifted.forget(relation))?;
        for old in self.writes.relations.values() {
            let Some(new) = shift.relation(old) else { return Ok(false) };
            let new = shifted.define(new)?;
            let has_moved = new.hash.is_zero() && !new.record.dropped;
            let Some(definition) = new.record.kind.rows().filter(|_| has_moved) else { continue };
            for values in
                self.writes.rows_of(old.record.number).filter_map(|(_, it)| it.values.clone())
            {
                let key = definition.row_key(new.record.number, &values);
                let key = key.ok_or_else(|| SqlError::internal("a pending row has no key"))?;
                shifted.write(&new, key, Hash::ZERO, Some(values))?;
            }
        }
        self.writes = writes;
        self.deferred.renumber(|number| shift.number(number));
        if let Some(sequences) = sequences {
            sequences.renumber(|number| shift.number(number));
        }
        Ok(true)
    }

    /// Renumbers the changes of a savepoint, which may be older than the snapshot.
    pub(in crate::session) fn renumber_restored(&mut self) {
        let Some(next) = self.isolation.next_relation else { return };
        if self.renumber(next, None) != Ok(true) {
            self.isolation.doom();
        }
    }
}
