//! The column types and values of the built-in tables.

use crate::error::{Result, SqlError, code};
use crate::pg_catalog::oid;
use kanjo_sql_engine::catalog::{Column, ColumnDefault, Index, Privilege, TableSchema};
use kanjo_sql_types::{Date, Datum, Json, Modifier, Numeric, Timestamp, Type};
use kanjo_types::{Amount, Hash, SignedAmount, TokenId};
use serde::Serialize;
use std::collections::BTreeMap;

pub use kanjo_sql_engine::suffix::Suffix;

/// The number of days from [`kanjo_types::Date::MIN`] to 1970-01-01.
const UNIX_EPOCH_DAYS: i32 = 25_567;

/// Converts an SQL date, unless it is outside the ledger's calendar.
pub(crate) fn ledger_date(date: Date) -> Result<kanjo_types::Date> {
    let days = date.is_finite().then(|| date.unix_days().checked_add(UNIX_EPOCH_DAYS)).flatten();
    days.and_then(|days| kanjo_types::Date::MIN.plus_days(days))
        .ok_or_else(|| SqlError::new("22008", "the date must be in the years 1900 to 9998"))
}

/// The type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// `text`.
    Text,
    /// `boolean`.
    Boolean,
    /// `bigint`.
    Bigint,
    /// `numeric`: an amount in smallest units. Exactly these columns have the suffix `_minor`.
    Units,
    /// `numeric`: an amount in display units, exact for every token.
    Display,
    /// `timestamptz`, in UTC.
    Time,
    /// `date`.
    Date,
    /// `jsonb`.
    Jsonb,
}

impl Kind {
    /// Returns the SQL type.
    #[must_use]
    pub fn ty(self) -> Type {
        match self {
            Self::Text => Type::TEXT,
            Self::Boolean => Type::BOOL,
            Self::Bigint => Type::INT8,
            Self::Units | Self::Display => Type::NUMERIC,
            Self::Time => Type::TIMESTAMPTZ,
            Self::Date => Type::DATE,
            Self::Jsonb => Type::JSONB,
        }
    }

    /// Describes a column of this type.
    pub(crate) fn column(self, name: &str, nullable: bool) -> Column {
        let suffix = Suffix::of(name);
        assert_eq!(self == Self::Units, suffix == Some(Suffix::Minor), "the unit of {name}");
        Column {
            name: name.to_owned(),
            ty: self.ty(),
            suffix,
            modifier: Modifier::None,
            not_null: !nullable,
            default: ColumnDefault::Null,
        }
    }
}

/// Describes a built-in table without indexes.
pub(crate) fn table_schema(schema: &str, name: &str, columns: Vec<Column>) -> TableSchema {
    let (oid, visible) = (oid::builtin(name), (0..columns.len()).collect());
    TableSchema {
        oid,
        schema: schema.to_owned(),
        name: name.to_owned(),
        columns,
        visible,
        ..TableSchema::default()
    }
}

/// Describes an index of a read-only table that serves ranges, and is neither unique nor ordered.
pub(crate) fn index(table: &TableSchema, suffix: &str, columns: &[&str]) -> Index {
    let position = |name: &&str| table.columns.iter().position(|column| column.name == *name);
    let (name, columns) =
        (format!("{}_{suffix}", table.name), columns.iter().filter_map(position).collect());
    Index {
        name,
        columns,
        is_primary: false,
        is_unique: false,
        is_constraint: false,
        has_ranges: true,
        is_ordered: false,
    }
}

/// Checks a privilege on a table that everyone who can name it may read, and nobody may change.
pub(crate) fn check_read_only(table: &TableSchema, privilege: Privilege) -> Result<()> {
    if privilege == Privilege::Select {
        return Ok(());
    }
    let message = format!("permission denied for table {}: it is read-only", table.name);
    Err(SqlError::new(code::NOT_PERMITTED, message)
        .hint("the ledger's own tables change only through its operations"))
}

/// The value of one column in one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Null,
    Text(String),
    Boolean(bool),
    Bigint(u64),
    Number(u128),
    /// An amount in smallest units, and the token's number of decimal places.
    Display(u128, u8),
    /// The same, with a sign.
    Signed(SignedAmount, u8),
    /// Milliseconds since the Unix epoch.
    Time(u64),
    Date(kanjo_types::Date),
    Jsonb(Json),
}

impl Value {
    /// Creates a text value from a `Display` implementation.
    pub(crate) fn text(value: impl std::fmt::Display) -> Self {
        Self::Text(value.to_string())
    }

    /// Creates a text value that holds JSON.
    pub(crate) fn json(value: &impl Serialize) -> Self {
        serde_json::to_string(value).map_or(Self::Null, Self::Text)
    }

    /// Creates a text value from the name of an enum variant, without its data.
    pub(crate) fn name(value: &impl Serialize) -> Self {
        match serde_json::to_value(value) {
            Ok(serde_json::Value::String(name)) => Self::Text(name),
            Ok(serde_json::Value::Object(map)) => {
                map.into_iter().next().map_or(Self::Null, |(name, _)| Self::Text(name))
            }
            _ => Self::Null,
        }
    }

    /// Creates a text value from a hash, or NULL if the hash is zero.
    pub(crate) fn hash(hash: Hash) -> Self {
        if hash == Hash::ZERO { Self::Null } else { Self::text(hash) }
    }

    pub(crate) fn metadata(pairs: &BTreeMap<String, String>) -> Self {
        let members = pairs.iter().map(|(key, value)| (key.clone(), Json::String(value.clone())));
        Self::Jsonb(Json::object(members.collect()))
    }

    pub(crate) fn token(token: TokenId) -> Self {
        Self::Bigint(token.0.into())
    }

    pub(crate) fn units(amount: Amount) -> Self {
        Self::Number(amount.0)
    }

    pub(crate) fn option<T>(value: Option<T>, make: impl FnOnce(T) -> Self) -> Self {
        value.map_or(Self::Null, make)
    }

    /// Converts the value to the engine's representation.
    pub fn into_datum(self) -> Result<Datum> {
        Ok(match self {
            Self::Null => Datum::Null,
            Self::Text(text) => text.into(),
            Self::Boolean(value) => value.into(),
            Self::Bigint(number) => i64::try_from(number)
                .map_err(|_| SqlError::new(code::OUT_OF_RANGE, "bigint out of range"))?
                .into(),
            Self::Number(units) => Numeric::from_big(units.into(), 0).into(),
            Self::Display(units, decimals) => {
                Numeric::from_big(units.into(), decimals.into()).into()
            }
            Self::Signed(amount, decimals) => {
                let magnitude =
                    Numeric::from_big((amount.gain() + amount.loss()).into(), decimals.into());
                if amount.loss() > 0 { magnitude.negate() } else { magnitude }.into()
            }
            Self::Date(date) => {
                let days = i32::try_from(date.days_since(kanjo_types::Date::MIN)).ok();
                days.map(|days| Date::from_unix_days(days - UNIX_EPOCH_DAYS)).into()
            }
            Self::Jsonb(json) => json.into(),
            Self::Time(time_ms) => {
                // A user-supplied time can be outside PostgreSQL's range; it becomes NULL.
                let time_us = i64::try_from(time_ms).ok().and_then(|ms| ms.checked_mul(1_000));
                time_us.map(Timestamp::from_unix_micros).into()
            }
        })
    }
}

/// Computes the columns of a row that are read. The others are NULL.
pub(crate) fn read_columns<C>(
    columns: &[C],
    is_read: &[bool],
    mut get: impl FnMut(&C) -> Result<Value>,
) -> Result<Vec<Datum>> {
    let value = |(column, is_read): (&C, &bool)| {
        if *is_read { get(column)?.into_datum() } else { Ok(Datum::Null) }
    };
    columns.iter().zip(is_read).map(value).collect()
}
