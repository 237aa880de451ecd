//! DDL: creating, altering and dropping user-defined tables and views.
//!
//! Checks run in this order: the relation exists; the signers are authorized; the definition is the
//! one that the change was planned against; the names involved exist or are free; the new
//! definition is valid.

use super::{Violation, foreign_keys};
use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::{CONSTRAINT_KEY, ROW_SCANNED};
use crate::ledger::Ledger;
use crate::ops::tables::expression::{check_condition, check_default};
use kanjo_types::invariant::narrow;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, Table};
use kanjo_types::relation::{
    CONSTRAINTS_MAX, Column, Constraint, DEFINITION_BYTES_MAX, Definition, ForeignKeyTarget, Index,
    QUERY_BYTES_MAX, RELATION_ID_MAX, RELATIONS_MAX, RIGHT_REFERENCE, RelationChange, RelationKind,
    RelationRecord, check_relation_name, check_table_grants,
};
use kanjo_types::row::Value;
use kanjo_types::{Hash, RelationId, codec};

impl Ledger {
    pub(crate) fn define(
        &mut self,
        ctx: &ExecutionContext<'_>,
        relation: Option<RelationId>,
        expected: Hash,
        change: &RelationChange,
    ) -> OperationResult {
        if let RelationChange::Create { schema, name, kind } = change {
            return self.create_relation(ctx, relation, expected, (schema, name), kind);
        }
        let number = relation.ok_or(ResultCode::NoSuchRelation)?;
        let result = self.change_relation(ctx, number, expected, change);
        if result.is_err() && self.write_set.relations.violation.is_none() {
            self.write_set.relations.violation = Some(Violation::of(number));
        }
        result
    }

    fn create_relation(
        &mut self,
        ctx: &ExecutionContext<'_>,
        wanted: Option<RelationId>,
        expected: Hash,
        (schema, name): (&str, &str),
        kind: &RelationKind,
    ) -> OperationResult {
        if !self.open_tokens && !self.is_operator(&ctx.author) {
            return Err(ResultCode::NotPermitted);
        }
        let existing: u32 =
            narrow(self.auxiliary(Table::Relations).len(), "relation ids have 32 bits");
        let next = existing.saturating_add(self.write_set.relations.created).saturating_add(1);
        let number = RelationId(next);
        if !expected.is_zero() || wanted.is_some_and(|wanted| wanted != number) {
            return Err(ResultCode::DefinitionChanged);
        }
        // The last quarter of both limits is reserved, so that users cannot lock operators out.
        let quarters = if self.is_operator(&ctx.author) { 4 } else { 3 };
        let live = self.relation_index.names.len() + self.write_set.relations.created as usize;
        if next > RELATION_ID_MAX / 4 * quarters || live >= (RELATIONS_MAX / 4 * quarters) as usize
        {
            return Err(ResultCode::LimitExceeded);
        }
        self.check_name_free(schema, name)?;
        let mut kind = kind.clone();
        match &mut kind {
            RelationKind::Table(definition) => {
                resolve_self(definition, number);
                if definition.columns.iter().any(|column| column.added.is_some()) {
                    return Err(ResultCode::BadDefinition);
                }
                check_definition(definition)?;
                self.check_targets(ctx, number, definition, &definition.constraints)?;
                let names = definition.constraints.iter().map(Constraint::name);
                self.register_new_constraints(ctx, number, names.map(str::to_owned).collect());
            }
            RelationKind::View(query) if query.len() > QUERY_BYTES_MAX => {
                return Err(ResultCode::LimitExceeded);
            }
            RelationKind::View(_) => {}
        }
        self.write_set.relations.created += 1;
        self.stage_relation(RelationRecord {
            number,
            links: Links::default(),
            schema: schema.to_owned(),
            name: name.to_owned(),
            owner: ctx.author,
            creator: ctx.author,
            kind,
            grants: Vec::new(),
            indexes: Vec::new(),
            dropped: false,
            purge: None,
        });
        Ok(())
    }

    fn change_relation(
        &mut self,
        ctx: &ExecutionContext<'_>,
        number: RelationId,
        expected: Hash,
        change: &RelationChange,
    ) -> OperationResult {
        let record = self.current_relation(number).ok_or(ResultCode::NoSuchRelation)?;
        if !ctx.signed_by(&record.owner) {
            return Err(ResultCode::NotPermitted);
        }
        if self.relation_before(number) != expected {
            return Err(ResultCode::DefinitionChanged);
        }
        let mut record = record.clone();
        match change {
            RelationChange::AddColumn { column } => self.add_column(&mut record, column)?,
            RelationChange::AddConstraint { constraint } => {
                self.add_constraint(ctx, &mut record, constraint)?;
            }
            RelationChange::DropConstraint { name } => self.drop_constraint(&mut record, name)?,
            RelationChange::AddIndex { index } => add_index(&mut record, index)?,
            RelationChange::DropIndex { name } => {
                let before = record.indexes.len();
                record.indexes.retain(|index| index.name != *name);
                if record.indexes.len() == before {
                    return Err(ResultCode::UnknownConstraint);
                }
            }
            RelationChange::SetGrants { grants } => {
                let users: Vec<_> = grants.iter().filter_map(|grant| grant.to).collect();
                self.check_users_known(&users)?;
                check_table_grants(grants)?;
                record.grants.clone_from(grants);
            }
            RelationChange::Rename { schema, name } => {
                self.check_name_free(schema, name)?;
                record.schema.clone_from(schema);
                record.name.clone_from(name);
            }
            RelationChange::SetOwner { owner } => {
                self.check_users_known(&[*owner])?;
                record.give_to(*owner);
            }
            RelationChange::Drop => self.drop_relation(ctx, &mut record)?,
            RelationChange::Create { .. } => return Err(ResultCode::BadDefinition),
        }
        self.stage_relation(record);
        Ok(())
    }

    fn stage_relation(&mut self, record: RelationRecord) {
        self.write_set.relations.relations.insert(record.number);
        self.stage_auxiliary(Record::Relation(Box::new(record)));
    }

    /// Registers new constraints, to be validated against all rows at the end of the transaction.
    fn register_new_constraints(
        &mut self,
        ctx: &ExecutionContext<'_>,
        number: RelationId,
        names: Vec<String>,
    ) {
        let new = names.into_iter().map(|name| ((number, name), ctx.number));
        self.write_set.relations.constraints.extend(new);
    }

    fn check_name_free(&self, schema: &str, name: &str) -> OperationResult {
        check_relation_name(schema)?;
        check_relation_name(name)?;
        let recorded = self.relation_index.names.get(&(schema.to_owned(), name.to_owned()));
        let mut others = self.write_set.relations.relations.iter().chain(recorded);
        let has_name = |number: &RelationId| {
            let record = self.current_relation(*number);
            record.is_some_and(|record| record.schema == schema && record.name == name)
        };
        if others.any(has_name) { Err(ResultCode::RelationExists) } else { Ok(()) }
    }

    /// Returns the tables with a foreign key to table `number`, including pending writes.
    pub(super) fn referencing_tables(
        &self,
        number: RelationId,
    ) -> Result<Vec<RelationId>, ResultCode> {
        let written = self.write_set.relations.relations.iter().copied();
        let mut found: Vec<_> =
            self.relation_index.referencing_tables(number).chain(written).collect();
        self.write_set.work.charge(CONSTRAINT_KEY * found.len())?;
        found.sort_unstable();
        found.dedup();
        found.retain(|other| {
            let definition = self.current_table(*other);
            definition.is_some_and(|of| foreign_keys(of, number).next().is_some())
        });
        Ok(found)
    }

    fn add_column(&self, record: &mut RelationRecord, column: &Column) -> OperationResult {
        let number = record.number;
        let definition = table_mut(record)?;
        let is_null = column.added.as_ref().is_none_or(Value::is_null);
        definition.columns.push(column.clone());
        check_definition(definition)?;
        if column.not_null && is_null && self.has_rows(number)? {
            return Err(ResultCode::NullValue);
        }
        Ok(())
    }

    fn has_rows(&self, number: RelationId) -> Result<bool, ResultCode> {
        let written = self.write_set.relations.rows.keys().copied();
        let recorded = self.rows_of(number).map(|row| row.key);
        for key in written.chain(recorded) {
            self.write_set.work.charge(ROW_SCANNED)?;
            if self.current_row(key).is_some_and(|row| row.relation == number) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn add_constraint(
        &mut self,
        ctx: &ExecutionContext<'_>,
        record: &mut RelationRecord,
        constraint: &Constraint,
    ) -> OperationResult {
        let number = record.number;
        let definition = table_mut(record)?;
        definition.constraints.push(constraint.clone());
        resolve_self(definition, number);
        check_definition(definition)?;
        let new = definition.constraints.last().into_iter();
        self.check_targets(ctx, number, definition, new)?;
        self.register_new_constraints(ctx, number, vec![constraint.name().to_owned()]);
        Ok(())
    }

    /// Drops a constraint. Fails for a unique key that a foreign key references, unless another key
    /// has the same columns.
    fn drop_constraint(&mut self, record: &mut RelationRecord, name: &str) -> OperationResult {
        let number = record.number;
        let definition = table_mut(record)?;
        let position = definition.constraints.iter().position(|of| of.name() == name);
        definition.constraints.remove(position.ok_or(ResultCode::UnknownConstraint)?);
        for other in self.referencing_tables(number)? {
            let of_other =
                if other == number { Some(&*definition) } else { self.current_table(other) };
            let mut keys = of_other.into_iter().flat_map(|of| foreign_keys(of, number));
            if keys.any(|(_, _, columns)| !is_key(definition, columns)) {
                return Err(ResultCode::RelationInUse);
            }
        }
        self.write_set.relations.constraints.remove(&(number, name.to_owned()));
        Ok(())
    }

    /// Validates the targets of the foreign keys among `new`.
    fn check_targets<'a>(
        &self,
        ctx: &ExecutionContext<'_>,
        number: RelationId,
        definition: &Definition,
        new: impl IntoIterator<Item = &'a Constraint>,
    ) -> OperationResult {
        for constraint in new {
            if let Constraint::Foreign {
                columns,
                target: ForeignKeyTarget::Rows { relation, columns: to },
                ..
            } = constraint
            {
                self.check_target(ctx, (number, definition, columns), *relation, to)?;
            }
        }
        Ok(())
    }

    /// Checks that a foreign key references a primary or unique key with compatible column types,
    /// and that a signer has the right to reference that table.
    fn check_target(
        &self,
        ctx: &ExecutionContext<'_>,
        (number, definition, columns): (RelationId, &Definition, &[u16]),
        target: RelationId,
        to: &[u16],
    ) -> OperationResult {
        let of_target = if target == number {
            definition
        } else {
            let record = self.current_relation(target).ok_or(ResultCode::NoSuchRelation)?;
            let of_target = record.table().ok_or(ResultCode::NotATable)?;
            if !ctx.signers().any(|signer| record.permits(&signer, RIGHT_REFERENCE)) {
                return Err(ResultCode::NotPermitted);
            }
            of_target
        };
        let types_fit = columns.iter().zip(to).all(|(from, to)| {
            match (definition.type_of(*from), of_target.type_of(*to)) {
                (Some(from), Some(to)) => from.compares_with(to),
                _ => false,
            }
        });
        if types_fit && is_key(of_target, to) { Ok(()) } else { Err(ResultCode::BadDefinition) }
    }
}

/// Validates the parts of a definition that do not depend on other tables.
fn check_definition(definition: &Definition) -> OperationResult {
    definition.check()?;
    if codec::length(definition) > DEFINITION_BYTES_MAX {
        return Err(ResultCode::LimitExceeded);
    }
    for column in &definition.columns {
        if let Some(default) = &column.default {
            check_default(default, column.kind)?;
        }
    }
    for constraint in &definition.constraints {
        if let Constraint::Check { expression, .. } = constraint {
            check_condition(expression, definition)?;
        }
    }
    Ok(())
}

/// Returns `true` if `columns` are those of the primary key or of a unique constraint.
fn is_key(definition: &Definition, columns: &[u16]) -> bool {
    definition.primary == columns || definition.unique_over(columns).is_some()
}

fn table_mut(record: &mut RelationRecord) -> Result<&mut Definition, ResultCode> {
    match &mut record.kind {
        RelationKind::Table(definition) => Ok(definition),
        RelationKind::View(_) => Err(ResultCode::NotATable),
    }
}

/// Replaces relation number 0, which marks a self-referencing foreign key, with `number`.
fn resolve_self(definition: &mut Definition, number: RelationId) {
    for constraint in &mut definition.constraints {
        if let Constraint::Foreign { target: ForeignKeyTarget::Rows { relation, .. }, .. } =
            constraint
            && relation.0 == 0
        {
            *relation = number;
        }
    }
}

fn add_index(record: &mut RelationRecord, index: &Index) -> OperationResult {
    let definition = table_mut(record)?;
    check_relation_name(&index.name)?;
    definition.check_columns(&index.columns)?;
    if record.indexes.iter().any(|other| other.name == index.name) {
        return Err(ResultCode::BadDefinition);
    }
    if record.indexes.len() >= CONSTRAINTS_MAX {
        return Err(ResultCode::LimitExceeded);
    }
    record.indexes.push(index.clone());
    Ok(())
}
