//! Conversion between the ledger's types and values and those of the SQL engine.
//!
//! # Invariants
//! - A column has the same position in the engine's row as in the ledger's.
//! - Storing a value and reading it back gives an identical value. What the ledger cannot hold
//!   exactly is refused.
//! - An enum column is `text` here. [`EnumColumns`] converts it, and passes the others on.

use crate::enums::EnumColumns;
use crate::error::{Result, SqlError};
use crate::pg_catalog::oid;
use crate::query::catalog::{Catalog, Relation};
use kanjo_sql_engine::catalog::{self as engine, TableSchema};
use kanjo_sql_engine::suffix::Suffix;
use kanjo_sql_types::{
    Array, Date, Datum, FixedEnvironment, Interval, Json, Modifier, Numeric, Time, Timestamp, Type,
    io,
};
use kanjo_types::RelationId;
use kanjo_types::relation::{
    CHARACTERS_MAX, Column, ColumnDefault, ColumnType, Constraint, Definition, NumericBounds,
    UniqueKey, UniqueKind,
};
use kanjo_types::row::{self, Value};

/// The stored type of `bpchar` without a length, whose values are not padded.
pub(crate) const BPCHAR: ColumnType = ColumnType::Char(CHARACTERS_MAX);

/// Maximum length of a `char(n)` column. Padding is not stored, so the size of a row does not limit
/// it.
const PADDED_MAX: u32 = 2_048;

/// Returns the SQL type of a column.
pub fn sql_type(column: &Column) -> (Type, Modifier) {
    let precision = |digits: Option<u8>| digits.map_or(Modifier::None, Modifier::Precision);
    let (ty, modifier) = match column.kind {
        ColumnType::Boolean => (Type::BOOL, Modifier::None),
        ColumnType::Smallint => (Type::INT2, Modifier::None),
        ColumnType::Integer => (Type::INT4, Modifier::None),
        ColumnType::Bigint => (Type::INT8, Modifier::None),
        ColumnType::Numeric(None) => (Type::NUMERIC, Modifier::None),
        ColumnType::Numeric(Some(NumericBounds { precision, scale })) => {
            (Type::NUMERIC, Modifier::Numeric { precision, scale })
        }
        ColumnType::Real => (Type::FLOAT4, Modifier::None),
        ColumnType::Double => (Type::FLOAT8, Modifier::None),
        ColumnType::Text => (Type::TEXT, Modifier::None),
        ColumnType::Varchar(length) => {
            (Type::VARCHAR, length.map_or(Modifier::None, Modifier::Length))
        }
        BPCHAR => (Type::BPCHAR, Modifier::None),
        ColumnType::Char(length) => (Type::BPCHAR, Modifier::Length(length)),
        ColumnType::Bytea => (Type::BYTEA, Modifier::None),
        ColumnType::Uuid => (Type::UUID, Modifier::None),
        ColumnType::Date => (Type::DATE, Modifier::None),
        ColumnType::Time(digits) => (Type::TIME, precision(digits)),
        ColumnType::Timestamp(digits) => (Type::TIMESTAMP, precision(digits)),
        ColumnType::Timestamptz(digits) => (Type::TIMESTAMPTZ, precision(digits)),
        ColumnType::Interval(digits) => (Type::INTERVAL, precision(digits)),
        ColumnType::Json => (Type::JSON, Modifier::None),
        ColumnType::Jsonb => (Type::JSONB, Modifier::None),
    };
    (if column.is_array { ty.array() } else { ty }, modifier)
}

/// Returns a nullable column of an SQL type. Fails with 0A000 if the ledger has no such type.
pub(crate) fn new_column(name: &str, ty: Type, modifier: Modifier) -> Result<Column> {
    let (length, bounds, digits) = match modifier {
        Modifier::None => (None, None, None),
        Modifier::Length(length) => (Some(length), None, None),
        Modifier::Numeric { precision, scale } => {
            (None, Some(NumericBounds { precision, scale }), None)
        }
        Modifier::Precision(digits) => (None, None, Some(digits)),
    };
    let ty = if ty.enum_oid().is_some() { Type::TEXT } else { ty };
    let kind = match (Type { is_array: false, ..ty }) {
        Type::BOOL => ColumnType::Boolean,
        Type::INT2 => ColumnType::Smallint,
        Type::INT4 => ColumnType::Integer,
        Type::INT8 => ColumnType::Bigint,
        Type::NUMERIC => ColumnType::Numeric(bounds),
        Type::FLOAT4 => ColumnType::Real,
        Type::FLOAT8 => ColumnType::Double,
        Type::TEXT => ColumnType::Text,
        Type::VARCHAR => ColumnType::Varchar(length),
        Type::BPCHAR if length <= Some(PADDED_MAX) => length.map_or(BPCHAR, ColumnType::Char),
        Type::BYTEA => ColumnType::Bytea,
        Type::UUID => ColumnType::Uuid,
        Type::DATE => ColumnType::Date,
        Type::TIME => ColumnType::Time(digits),
        Type::TIMESTAMP => ColumnType::Timestamp(digits),
        Type::TIMESTAMPTZ => ColumnType::Timestamptz(digits),
        Type::INTERVAL => ColumnType::Interval(digits),
        Type::JSON => ColumnType::Json,
        Type::JSONB => ColumnType::Jsonb,
        _ => return Err(refuse(&format!("a column of type {}", ty.format(modifier)))),
    };
    Ok(Column { is_array: ty.is_array, ..Column::new(name, kind) })
}

fn refuse(what: &str) -> SqlError {
    SqlError::not_supported(format!("{what} is not supported"))
}

/// Converts a stored value. One from before the column's type changed is converted through its
/// text.
pub(crate) fn to_datum(value: &Value, column: &Column) -> Result<Datum> {
    match value {
        Value::Null => Ok(Datum::Null),
        Value::Array(array) if column.is_array => {
            let elements = array.0.iter().map(|element| scalar_datum(element, column.kind));
            Ok(Array::new(elements.collect::<Result<_>>()?).into())
        }
        _ if column.is_array => Err(former_type()),
        _ => scalar_datum(value, column.kind),
    }
}

fn former_type() -> SqlError {
    refuse("reading a value of a column's former type")
}

fn scalar_datum(value: &Value, kind: ColumnType) -> Result<Datum> {
    use ColumnType as Kind;
    Ok(match (value, kind) {
        (Value::Null, _) => Datum::Null,
        (Value::Boolean(value), Kind::Boolean) => Datum::Bool(*value),
        (Value::Integer(value), Kind::Smallint | Kind::Integer | Kind::Bigint) => {
            Datum::Int(*value)
        }
        (Value::Numeric(text), Kind::Numeric(_)) => Numeric::parse(text)?.into(),
        (Value::Float(bits), Kind::Real | Kind::Double) => Datum::Float(f64::from_bits(*bits)),
        (Value::Text(text), Kind::Text | Kind::Varchar(_)) | (Value::Json(text), Kind::Json) => {
            Datum::text(text)
        }
        (Value::Text(text), BPCHAR) => Datum::Bpchar(text.as_str().into()),
        (_, Kind::Char(length)) if kind != BPCHAR && length > PADDED_MAX => {
            return Err(refuse(&format!("a column of type character({length})")));
        }
        (Value::Text(text), Kind::Char(length)) => {
            let padding = (length as usize).saturating_sub(text.chars().count());
            Datum::Bpchar((text.clone() + &" ".repeat(padding)).into())
        }
        (Value::Bytes(bytes), Kind::Bytea) => Datum::Bytes(bytes.as_slice().into()),
        (Value::Uuid(bytes), Kind::Uuid) => Datum::Uuid(*bytes),
        (Value::Date(days), Kind::Date) => Date::from_unix_days(*days).into(),
        (Value::Time(micros), Kind::Time(_)) => Time(*micros).into(),
        (Value::Timestamp(micros), Kind::Timestamp(_) | Kind::Timestamptz(_)) => {
            Timestamp::from_unix_micros(*micros).into()
        }
        (&Value::Interval { months, days, micros }, Kind::Interval(_)) => {
            Interval { months, days, micros }.into()
        }
        (Value::Json(text), Kind::Jsonb) => Json::parse(text)?.into(),
        _ => {
            let (ty, _) = sql_type(&Column::new("", kind));
            let text =
                value_text(value, &Column::new("", widest_type(value).ok_or_else(former_type)?));
            io::parse_text(&text, ty, &FixedEnvironment).map_err(|_| former_type())?
        }
    })
}

/// Returns a type that admits all values of the same kind, unless this is an array.
fn widest_type(value: &Value) -> Option<ColumnType> {
    Some(match value {
        Value::Null | Value::Text(_) => ColumnType::Text,
        Value::Boolean(_) => ColumnType::Boolean,
        Value::Integer(_) => ColumnType::Bigint,
        Value::Numeric(_) => ColumnType::Numeric(None),
        Value::Float(_) => ColumnType::Double,
        Value::Bytes(_) => ColumnType::Bytea,
        Value::Uuid(_) => ColumnType::Uuid,
        Value::Date(_) => ColumnType::Date,
        Value::Time(_) => ColumnType::Time(None),
        Value::Timestamp(_) => ColumnType::Timestamp(None),
        Value::Interval { .. } => ColumnType::Interval(None),
        Value::Json(_) => ColumnType::Json,
        Value::Array(_) => return None,
    })
}

/// Converts a value of the column's SQL type for storage.
pub(crate) fn to_value(datum: &Datum, column: &Column) -> Result<Value> {
    match datum {
        Datum::Bpchar(text) if column.kind == BPCHAR && text.ends_with(' ') => {
            Err(refuse("a trailing space in a column of type bpchar"))
        }
        Datum::Array(array) if array.lower != 1 && !array.elements.is_empty() => {
            Err(refuse("storing an array whose lower bound is not 1"))
        }
        Datum::Array(array) => {
            let elements = array.elements.iter().map(|element| to_value(element, column));
            Ok(Value::Array(row::Array(elements.collect::<Result<_>>()?)))
        }
        _ => scalar_value(datum, column.kind == ColumnType::Json),
    }
}

/// Converts a value that is not an array. Text is taken as JSON if `is_json` is set.
pub(crate) fn scalar_value(datum: &Datum, is_json: bool) -> Result<Value> {
    Ok(match datum {
        Datum::Null => Value::Null,
        Datum::Bool(value) => Value::Boolean(*value),
        Datum::Int(value) => Value::Integer(*value),
        Datum::Float(value) => Value::Float(value.to_bits()),
        Datum::Numeric(number) => Value::Numeric(number.to_string()),
        Datum::Text(text) if is_json => Value::Json(String::from(&**text)),
        Datum::Text(text) => Value::Text(String::from(&**text)),
        Datum::Enum(label) => Value::Text(label.text.clone()),
        Datum::Bpchar(text) => Value::Text(text.trim_end_matches(' ').to_owned()),
        Datum::Bytes(bytes) => Value::Bytes(bytes.to_vec()),
        Datum::Uuid(bytes) => Value::Uuid(*bytes),
        Datum::Date(date) => Value::Date(date.unix_days()),
        Datum::Time(time) => Value::Time(time.0),
        Datum::Timestamp(time) if time.is_finite() && time.unix_micros() == i64::MAX => {
            return Err(refuse("storing a timestamp after the year 294246"));
        }
        Datum::Timestamp(time) => Value::Timestamp(time.unix_micros()),
        &Datum::Interval(Interval { months, days, micros }) => {
            Value::Interval { months, days, micros }
        }
        Datum::Jsonb(json) => Value::Json(json.to_string()),
        Datum::Array(_) | Datum::Record(_) => {
            return Err(refuse("an array or a row in this place"));
        }
    })
}

/// Converts a bound of an index scan. The result sorts among the column's values as `datum` does,
/// but need not fit the column. Returns `None` if the ledger has no such value.
pub(crate) fn exact_value(datum: &Datum, column: &Column) -> Option<Value> {
    let unpadded = Column { is_array: column.is_array, ..Column::new("", ColumnType::Text) };
    to_value(datum, if column.kind == BPCHAR { &unpadded } else { column }).ok()
}

/// Formats a stored value for a message, with times in UTC.
pub(crate) fn value_text(value: &Value, column: &Column) -> String {
    let text = match to_datum(value, column) {
        Ok(Datum::Null) => Ok("null".to_owned()),
        datum => datum.and_then(|datum| io::to_text(&datum, sql_type(column).0, &FixedEnvironment)),
    };
    text.unwrap_or_else(|_| format!("{value:?}"))
}

/// Iterates over the unique keys in the order of [`TableSchema::indexes`]: the primary key first.
pub(crate) fn unique_indexes(
    definition: &Definition,
) -> impl Iterator<Item = (&Constraint, &UniqueKey)> {
    let others = definition.unique_keys().filter(|(_, key)| key.kind != UniqueKind::Primary);
    definition.primary_key().into_iter().chain(others)
}

/// Returns the stored text of a default that draws from a sequence. The OID survives renaming.
pub(crate) fn next_value_text(sequence: RelationId) -> String {
    format!("nextval('{}'::regclass)", oid::relation(sequence))
}

/// Describes the columns of a table or sequence. Its indexes are the unique keys, of which a
/// partial or computed one has no columns.
pub(crate) fn table_schema(relation: &Relation, catalog: &Catalog) -> TableSchema {
    let record = &relation.record;
    let empty = Definition::default();
    let definition = record.kind.rows().unwrap_or(&empty);
    let enums = EnumColumns::of(definition, catalog);
    let column = |(position, column): (u16, &Column)| {
        let (ty, modifier) = enums.sql_type(position, column);
        let default = match &column.default {
            ColumnDefault::None => engine::ColumnDefault::Null,
            ColumnDefault::Expression(text) => engine::ColumnDefault::Expression(text.clone()),
            ColumnDefault::Generated(text) => engine::ColumnDefault::Generated(text.clone()),
            ColumnDefault::Identity { always } => {
                let sequence = catalog.sequence_of(record, position);
                let text = sequence
                    .map_or_else(|| "NULL".to_owned(), |it| next_value_text(it.record.number));
                if *always {
                    engine::ColumnDefault::AlwaysIdentity(text)
                } else {
                    engine::ColumnDefault::Expression(text)
                }
            }
        };
        let not_null =
            !column.is_dropped() && (column.not_null || definition.key.contains(&position));
        let default = if column.is_visible() { default } else { engine::ColumnDefault::Null };
        let suffix = Suffix::of_user_column(&column.name);
        engine::Column { name: column.name.clone(), ty, modifier, not_null, default, suffix }
    };
    let index = |(constraint, key): (&Constraint, &UniqueKey)| engine::Index {
        name: constraint.name.clone(),
        columns: if key.is_plain() { positions(&key.columns) } else { Vec::new() },
        is_primary: key.kind == UniqueKind::Primary,
        is_unique: true,
        is_constraint: key.kind != UniqueKind::Index,
        has_ranges: false,
        is_ordered: false,
    };
    let part = |key: &kanjo_types::relation::IndexKey| {
        key.expression.clone().or_else(|| {
            Some(kanjo_sql_types::text::quote_identifier(&definition.column(key.column?)?.name))
        })
    };
    let computed = definition.indexes.iter().filter(|index| !index.is_plain());
    let computed_key = |index: &kanjo_types::relation::Index| engine::ComputedKey {
        name: index.name.clone(),
        parts: index.keys.iter().filter_map(part).collect(),
        predicate: index.predicate.clone(),
    };
    TableSchema {
        computed_keys: computed.map(computed_key).collect(),
        oid: oid::relation(record.number),
        schema: record.schema.clone(),
        name: record.name.clone(),
        columns: (0..).zip(&definition.columns).map(column).collect(),
        visible: definition.visible().map(|(position, _)| position.into()).collect(),
        unnumbered: (0..)
            .zip(&definition.columns)
            .filter(|(_, it)| is_row_id(it))
            .map(|(at, _)| at)
            .collect(),
        row_key: positions(&definition.key),
        indexes: unique_indexes(definition).map(index).collect(),
        ..TableSchema::default()
    }
}

/// Returns whether a column that was `then` stores the same values in the same way `now`.
pub(crate) fn keeps_values(then: &Column, now: &Column) -> bool {
    now.is_array == then.is_array && now.kind != BPCHAR && now.kind.includes(then.kind)
}

/// Returns whether a column is a row id, or was one until the table got a primary key.
pub(crate) fn is_row_id(column: &Column) -> bool {
    !column.is_visible() && column.kind == ColumnType::Uuid && column.name == Column::row_id().name
}

fn positions(columns: &[u16]) -> Vec<usize> {
    columns.iter().copied().map(usize::from).collect()
}
