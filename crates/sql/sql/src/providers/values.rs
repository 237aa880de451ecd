//! Column types and values of the built-in tables, and builders for their Arrow arrays.

use crate::error::{SqlError, code};
use datafusion::arrow::array::{
    ArrayRef, BooleanBuilder, Decimal256Builder, Int64Builder, StringBuilder,
    TimestampMicrosecondBuilder,
};
use datafusion::arrow::datatypes::{DataType, TimeUnit, i256};
use kanjo_types::{Amount, Hash};
use serde::Serialize;
use std::sync::Arc;

/// Precision of an amount in smallest units: 2¹²⁸ − 1 has 39 digits.
pub(crate) const UNITS_DIGITS: u8 = 39;
/// Scale of an amount in display units: the most decimal places that a token can have.
pub(crate) const DISPLAY_SCALE: i8 = 30;

/// Precision of an amount in display units. It fits any amount of any token and leaves spare digits
/// for sums.
pub(crate) const DISPLAY_DIGITS: u8 = UNITS_DIGITS + DISPLAY_SCALE.unsigned_abs();

/// The type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// `text`.
    Text,
    /// `boolean`.
    Boolean,
    /// `bigint`.
    Bigint,
    /// `numeric`: an amount in smallest units.
    Units,
    /// `numeric`: an amount in display units, exact for every token.
    Display,
    /// `timestamptz`, in UTC.
    Time,
}

impl Kind {
    pub(crate) fn data_type(self) -> DataType {
        match self {
            Self::Text => DataType::Utf8,
            Self::Boolean => DataType::Boolean,
            Self::Bigint => DataType::Int64,
            Self::Units => DataType::Decimal256(UNITS_DIGITS, 0),
            Self::Display => DataType::Decimal256(DISPLAY_DIGITS, DISPLAY_SCALE),
            Self::Time => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        }
    }
}

/// The value of one column in one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    Null,
    Text(String),
    Boolean(bool),
    Bigint(u64),
    Number(u128),
    /// An amount in smallest units, and the token's number of decimal places.
    Display(u128, u8),
    /// Milliseconds since the Unix epoch.
    Time(u64),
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

    pub(crate) fn units(amount: Amount) -> Self {
        Self::Number(amount.0)
    }

    pub(crate) fn option<T>(value: Option<T>, make: impl FnOnce(T) -> Self) -> Self {
        value.map_or(Self::Null, make)
    }
}

/// A builder for the Arrow array of one column of a built-in table.
pub(crate) enum LedgerColumnBuilder {
    Text(StringBuilder),
    Boolean(BooleanBuilder),
    Bigint(Int64Builder),
    Number(Decimal256Builder),
    Time(TimestampMicrosecondBuilder),
}

impl LedgerColumnBuilder {
    pub(crate) fn new(kind: Kind) -> Self {
        match kind {
            Kind::Text => Self::Text(StringBuilder::new()),
            Kind::Boolean => Self::Boolean(BooleanBuilder::new()),
            Kind::Bigint => Self::Bigint(Int64Builder::new()),
            Kind::Units | Kind::Display => {
                Self::Number(Decimal256Builder::new().with_data_type(kind.data_type()))
            }
            Kind::Time => Self::Time(TimestampMicrosecondBuilder::new().with_timezone("UTC")),
        }
    }

    pub(crate) fn push(&mut self, value: Value) -> Result<(), SqlError> {
        let out_of_range = || SqlError::new(code::OUT_OF_RANGE, "value out of range");
        match (self, value) {
            (Self::Text(texts), Value::Text(text)) => texts.append_value(text),
            (Self::Text(texts), Value::Null) => texts.append_null(),
            (Self::Boolean(booleans), Value::Boolean(boolean)) => booleans.append_value(boolean),
            (Self::Boolean(booleans), Value::Null) => booleans.append_null(),
            (Self::Bigint(numbers), Value::Bigint(number)) => {
                numbers.append_value(i64::try_from(number).map_err(|_| out_of_range())?);
            }
            (Self::Bigint(numbers), Value::Null) => numbers.append_null(),
            (Self::Number(numbers), Value::Number(number)) => {
                numbers.append_value(i256::from_parts(number, 0));
            }
            (Self::Number(numbers), Value::Display(units, decimals)) => {
                let places = u32::from(DISPLAY_SCALE.unsigned_abs().saturating_sub(decimals));
                let factor = i256::from_i128(10i128.pow(places));
                let value = i256::from_parts(units, 0).checked_mul(factor);
                numbers.append_value(value.ok_or_else(out_of_range)?);
            }
            (Self::Number(numbers), Value::Null) => numbers.append_null(),
            (Self::Time(times), Value::Time(time_ms)) => {
                let time_us = i64::try_from(time_ms).ok().and_then(|ms| ms.checked_mul(1_000));
                // A user-supplied time can be outside PostgreSQL's range; it becomes NULL.
                times.append_option(time_us);
            }
            (Self::Time(times), Value::Null) => times.append_null(),
            (_, value) => {
                let message = format!("value {value:?} does not match the column's type");
                return Err(SqlError::new(code::INTERNAL, message));
            }
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> ArrayRef {
        match &mut self {
            Self::Text(texts) => Arc::new(texts.finish()),
            Self::Boolean(booleans) => Arc::new(booleans.finish()),
            Self::Bigint(numbers) => Arc::new(numbers.finish()),
            Self::Number(numbers) => Arc::new(numbers.finish()),
            Self::Time(times) => Arc::new(times.finish()),
        }
    }
}
