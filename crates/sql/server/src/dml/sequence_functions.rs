//! The SQL functions of sequences, and a sequence as a table.

use super::sequence::Counter;
use super::{Store, sequence_state};
use crate::error::{Result, SqlError, code};
use crate::pg_catalog::oid;
use crate::query::StatementContext;
use crate::query::catalog::{Relation, check_privilege};
use kanjo_sql_engine::catalog::{
    Column, ColumnDefault, Cursor, Privilege, Row, ScanRequest, Table, TableSchema,
};
use kanjo_sql_engine::syntax::quote_identifier;
use kanjo_sql_types::function::{Call, Function};
use kanjo_sql_types::{Datum, Environment, Modifier, Type};
use kanjo_types::relation::{RIGHT_INSERT, RIGHT_SELECT, RIGHT_UPDATE};
use kanjo_types::{RelationId, UserId};
use std::sync::Arc;

/// How the privilege `USAGE` on a sequence is stored.
pub(crate) const RIGHT_USAGE: u8 = RIGHT_INSERT;

pub(super) fn functions() -> Vec<Function> {
    let of_sequences = [
        Function::scalar("nextval", &[Type::REGCLASS], Type::INT8, next_value),
        Function::scalar("currval", &[Type::REGCLASS], Type::INT8, current_value),
        Function::scalar("lastval", &[], Type::INT8, last_value),
        Function::scalar("setval", &[Type::REGCLASS, Type::INT8], Type::INT8, set_value),
        Function::scalar(
            "setval",
            &[Type::REGCLASS, Type::INT8, Type::BOOL],
            Type::INT8,
            set_value,
        ),
    ];
    let owned = Function::scalar(
        "pg_get_serial_sequence",
        &[Type::TEXT, Type::TEXT],
        Type::TEXT,
        serial_sequence,
    );
    of_sequences.into_iter().map(Function::volatile).chain([owned.stable()]).collect()
}

/// Returns the sequence of the first argument, on which the user needs one of `rights`. Whoever may
/// insert into the table that owns it has `USAGE`.
fn counter<'a>(call: &Call<'a>, rights: [u8; 2]) -> Result<Counter<'a>> {
    let (store, oid) = (Store::of(call.env)?, u32::try_from(call.int(0)?).unwrap_or(0));
    let (catalog, user) = (&store.scope.catalog, store.context.user());
    let Some(relation) = oid::relation_id(oid).and_then(|number| catalog.get(number)) else {
        return Err(match call.env.object_name(Type::REGCLASS, oid)? {
            Some(name) => SqlError::new("42809", format!("\"{name}\" is not a sequence")),
            None => {
                SqlError::new(code::NO_TABLE, format!("relation with OID {oid} does not exist"))
            }
        });
    };
    let table = relation.sequence()?.owned_by.and_then(|owner| catalog.get(owner.relation));
    let may_insert =
        |table: &Arc<Relation>| check_privilege(&table.record, user, RIGHT_INSERT).is_ok();
    if !(rights.contains(&RIGHT_USAGE) && table.is_some_and(may_insert)) {
        let [first, second] = rights.map(|right| check_privilege(&relation.record, user, right));
        first.or(second)?;
    }
    Ok(Counter { store, relation })
}

fn next_value(call: &Call<'_>) -> Result<Datum> {
    let counter = counter(call, [RIGHT_USAGE, RIGHT_UPDATE])?;
    counter.store.context.check_may_change(counter.relation, "nextval()")?;
    counter.next().map(Datum::Int)
}

fn set_value(call: &Call<'_>) -> Result<Datum> {
    let (counter, value) = (counter(call, [RIGHT_UPDATE; 2])?, call.int(1)?);
    counter.store.context.check_may_change(counter.relation, "setval()")?;
    let (sequence, name) = (counter.relation.sequence()?, &counter.relation.record.name);
    if !(sequence.min..=sequence.max).contains(&value) {
        let message = format!(
            "setval: value {value} is out of bounds for sequence \"{name}\" ({}..{})",
            sequence.min, sequence.max
        );
        return Err(SqlError::new(code::OUT_OF_RANGE, message));
    }
    counter.set(value, call.args.len() < 3 || call.bool(2)?).map(|()| Datum::Int(value))
}

fn drawn(context: &StatementContext, sequence: Option<RelationId>, what: &str) -> Result<Datum> {
    let value = sequence.and_then(|sequence| context.session.sequences.lock().current(sequence));
    value
        .map(Datum::Int)
        .ok_or_else(|| SqlError::new("55000", format!("{what} is not yet defined in this session")))
}

fn current_value(call: &Call<'_>) -> Result<Datum> {
    let Counter { store, relation } = counter(call, [RIGHT_USAGE, RIGHT_SELECT])?;
    drawn(
        store.context,
        Some(relation.record.number),
        &format!("currval of sequence \"{}\"", relation.record.name),
    )
}

fn last_value(call: &Call<'_>) -> Result<Datum> {
    let store = Store::of(call.env)?;
    let last = store.context.session.sequences.lock().last;
    drawn(store.context, last.filter(|last| store.scope.catalog.get(*last).is_some()), "lastval")
}

fn serial_sequence(call: &Call<'_>) -> Result<Datum> {
    let (catalog, name) = (&Store::of(call.env)?.scope.catalog, call.text(1)?);
    let oid = call.env.object_id(Type::REGCLASS, call.text(0)?)?;
    let table = oid::relation_id(oid).and_then(|number| catalog.get(number));
    let Some((record, definition)) = table.and_then(|it| Some((&it.record, it.record.table()?)))
    else {
        return Ok(Datum::Null);
    };
    let (column, _) =
        definition.visible().find(|(_, column)| column.name == name).ok_or_else(|| {
            SqlError::new(
                code::NO_COLUMN,
                format!("column \"{name}\" of relation \"{}\" does not exist", record.name),
            )
        })?;
    let sequence = catalog.sequence_of(record, column).map(|sequence| &sequence.record);
    Ok(sequence
        .map(|it| format!("{}.{}", quote_identifier(&it.schema), quote_identifier(&it.name)))
        .into())
}

/// Returns the table of one row that shows a sequence's state to `user`.
pub(crate) fn sequence_table(relation: &Arc<Relation>, user: Option<UserId>) -> Arc<dyn Table> {
    let column = |(name, ty): (&str, Type)| Column {
        name: name.to_owned(),
        ty,
        modifier: Modifier::None,
        not_null: true,
        default: ColumnDefault::Null,
        suffix: None,
    };
    let schema = TableSchema {
        oid: oid::relation(relation.record.number),
        schema: relation.record.schema.clone(),
        name: relation.record.name.clone(),
        columns: [("last_value", Type::INT8), ("log_cnt", Type::INT8), ("is_called", Type::BOOL)]
            .map(column)
            .into(),
        visible: vec![0, 1, 2],
        ..TableSchema::default()
    };
    Arc::new(SequenceTable { relation: Arc::clone(relation), user, schema })
}

struct SequenceTable {
    relation: Arc<Relation>,
    user: Option<UserId>,
    schema: TableSchema,
}

impl Table for SequenceTable {
    fn schema(&self) -> &TableSchema {
        &self.schema
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        match privilege {
            Privilege::Select => check_privilege(&self.relation.record, self.user, RIGHT_SELECT),
            _ => Err(SqlError::new(
                "42809",
                format!("cannot change sequence \"{}\"", self.schema.name),
            )),
        }
    }

    fn estimate_rows(&self, _: &dyn Environment) -> u64 {
        1
    }

    fn scan(&self, _: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let counter = sequence_state(&self.relation, StatementContext::of(env)?)?;
        Ok(Box::new(OneRow(Some(vec![
            counter.last_value.into(),
            Datum::Int(0),
            counter.is_called.into(),
        ]))))
    }
}

struct OneRow(Option<Row>);

impl Cursor for OneRow {
    fn next_row(&mut self, _: &dyn Environment) -> Result<Option<Row>> {
        Ok(self.0.take())
    }
}
