//! `CREATE SEQUENCE`, `ALTER SEQUENCE`, and the sequences of serial and identity columns.

use super::editor::Draft;
use super::statement::SequenceOptions;
use super::{Editor, Place, names, state};
use crate::dml;
use crate::error::{Result, SqlError, code};
use crate::query::catalog::Relation;
use crate::values;
use kanjo_sql_types::Type;
use kanjo_types::RelationId;
use kanjo_types::relation::{
    Column, ColumnDefault, ColumnType, RelationKind, Sequence, SequenceOwner,
};

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(code::BAD_VALUE, message)
}

fn range(kind: ColumnType) -> (i64, i64) {
    match kind {
        ColumnType::Smallint => (i16::MIN.into(), i16::MAX.into()),
        ColumnType::Integer => (i32::MIN.into(), i32::MAX.into()),
        _ => (i64::MIN, i64::MAX),
    }
}

fn check_within(sequence: &Sequence, option: &str, value: i64) -> Result<()> {
    if value < sequence.min {
        return Err(invalid(format!(
            "{option} value ({value}) cannot be less than MINVALUE ({})",
            sequence.min
        )));
    }
    if value > sequence.max {
        return Err(invalid(format!(
            "{option} value ({value}) cannot be greater than MAXVALUE ({})",
            sequence.max
        )));
    }
    Ok(())
}

/// Applies options to a sequence, or to the defaults if it is new.
fn configure(old: Option<&Sequence>, options: &SequenceOptions) -> Result<Sequence> {
    let kind = match options.ty {
        None => old.map_or(ColumnType::Bigint, |old| old.kind),
        Some(Type::INT2) => ColumnType::Smallint,
        Some(Type::INT4) => ColumnType::Integer,
        Some(Type::INT8) => ColumnType::Bigint,
        Some(_) => {
            return Err(invalid(
                "the type of a sequence or identity column must be smallint, integer, or bigint",
            ));
        }
    };
    let increment = options.increment.or(old.map(|old| old.increment)).unwrap_or(1);
    let (lowest, highest) = range(kind);
    // A bound that was that of the old type follows the new one.
    let min = old.map(|old| if old.min == range(old.kind).0 { lowest } else { old.min });
    let max = old.map(|old| if old.max == range(old.kind).1 { highest } else { old.max });
    let min = options.min.unwrap_or(min).unwrap_or(if increment > 0 { 1 } else { lowest });
    let max = options.max.unwrap_or(max).unwrap_or(if increment > 0 { highest } else { -1 });
    let sequence = Sequence {
        kind,
        increment,
        min,
        max,
        start: options.start.or(old.map(|old| old.start)).unwrap_or(if increment > 0 {
            min
        } else {
            max
        }),
        cache: options.cache.or(old.map(|old| old.cache)).unwrap_or(1),
        cycle: options.cycles.or(old.map(|old| old.cycle)).unwrap_or(false),
        owned_by: old.and_then(|old| old.owned_by),
    };
    let problems = [
        (increment == 0, "INCREMENT must not be zero".to_owned()),
        (
            min < lowest || max > highest,
            "MINVALUE or MAXVALUE is out of range for the sequence's data type".to_owned(),
        ),
        (min >= max, format!("MINVALUE ({min}) must be less than MAXVALUE ({max})")),
        (sequence.cache <= 0, format!("CACHE ({}) must be greater than zero", sequence.cache)),
    ];
    if let Some((_, problem)) = problems.into_iter().find(|(is_present, _)| *is_present) {
        return Err(invalid(problem));
    }
    check_within(&sequence, "START", sequence.start).map(|()| sequence)
}

impl Editor {
    pub(super) fn create_sequence(
        &mut self,
        place: Place<'_>,
        options: &SequenceOptions,
    ) -> Result<()> {
        let sequence = Sequence {
            owned_by: self.owning_column(place.schema, options, None)?,
            ..configure(None, options)?
        };
        self.add_sequence(place, sequence, options).map(drop)
    }

    fn add_sequence(
        &mut self,
        place: Place<'_>,
        sequence: Sequence,
        options: &SequenceOptions,
    ) -> Result<RelationId> {
        let relation = self.create(place, &RelationKind::Sequence(sequence))?;
        self.context.session.sequences.lock().forget(relation.record.number);
        if let Some(Some(first)) = options.restart {
            check_within(&sequence, "RESTART", first)?;
            dml::reset_sequence(&relation, Some(first), &self.context)?;
        }
        Ok(relation.record.number)
    }

    /// Creates the sequence of a serial or identity column. `like` gives the options not given.
    pub(super) fn create_owned_sequence(
        &mut self,
        draft: &Draft,
        position: u16,
        options: &SequenceOptions,
        like: Option<&Sequence>,
    ) -> Result<RelationId> {
        let (column, schema) = (draft.column(position)?, &draft.relation.record.schema);
        if options.ty.is_some() || options.owned_by.is_some() {
            return Err(SqlError::new(code::SYNTAX, "conflicting or redundant options"));
        }
        let name = match &options.name {
            Some(name) if name.schema.as_ref().is_some_and(|other| other != schema) => {
                return Err(other_schema());
            }
            Some(name) => name.name.clone(),
            None => names::generate(draft.name(), &[&column.name], "seq", |name| {
                self.is_taken(schema, name)
            }),
        };
        let typed = SequenceOptions { ty: Some(values::sql_type(column).0), ..options.clone() };
        let owned_by = Some(SequenceOwner { relation: draft.number(), column: position });
        self.add_sequence(
            Place { schema, name: &name },
            Sequence { owned_by, ..configure(like, &typed)? },
            options,
        )
    }

    /// Resolves `OWNED BY`, or returns `old` if there is none.
    fn owning_column(
        &self,
        schema: &str,
        options: &SequenceOptions,
        old: Option<SequenceOwner>,
    ) -> Result<Option<SequenceOwner>> {
        if options.name.is_some() {
            return Err(SqlError::new(code::SYNTAX, "invalid sequence option SEQUENCE NAME"));
        }
        let Some(owner) = &options.owned_by else { return Ok(old) };
        let Some((table, column)) = owner else { return Ok(None) };
        let draft = Draft::of(&self.find_own(table)?)?;
        if draft.relation.record.schema != schema {
            return Err(other_schema());
        }
        let column = draft.position(column)?;
        match draft.column(column)?.default {
            ColumnDefault::Identity { .. } => Err(second_sequence()),
            _ => Ok(Some(SequenceOwner { relation: draft.number(), column })),
        }
    }

    /// Returns the table and the column that own a sequence.
    pub(super) fn owner_of(&self, sequence: &Relation) -> Option<(&Relation, &Column)> {
        let SequenceOwner { relation, column } = sequence.sequence().ok()?.owned_by?;
        let table = self
            .catalog
            .get(relation)
            .filter(|table| table.record.owner == sequence.record.owner)?;
        Some((table, table.record.table()?.column(column)?))
    }

    pub(super) fn is_identity_sequence(&self, sequence: &Relation) -> bool {
        self.owner_of(sequence)
            .is_some_and(|(_, column)| matches!(column.default, ColumnDefault::Identity { .. }))
    }

    pub(super) fn alter_sequence(
        &mut self,
        relation: &Relation,
        options: &SequenceOptions,
    ) -> Result<()> {
        self.check_owner(relation)?;
        if options.owned_by.is_some() && self.is_identity_sequence(relation) {
            return Err(SqlError::not_supported("cannot change ownership of identity sequence"));
        }
        let old = relation.sequence()?;
        let configured = configure(Some(old), options)?;
        if configured != *old || options.restart.is_some() {
            let restart = options.restart.map(|first| first.unwrap_or(configured.start));
            let counter = dml::reset_sequence(relation, restart, &self.context)?;
            check_within(&configured, "RESTART", counter.last_value)?;
        }
        let owned_by = self.owning_column(&relation.record.schema, options, old.owned_by)?;
        let kind = RelationKind::Sequence(Sequence { owned_by, ..configured });
        self.change(relation.record.number, |record| record.kind = kind).map(drop)
    }
}

/// An identity column draws from the first sequence that it owns.
pub(super) fn second_sequence() -> SqlError {
    SqlError::not_supported("an identity column that owns another sequence is not supported")
}

fn other_schema() -> SqlError {
    SqlError::new(state::WRONG_STATE, "sequence must be in same schema as table it is linked to")
}
