//! Rows of user-defined tables: values, size limits, row changes and the row key encoding.
//!
//! ```text
//! row key  relation, bits reversed, big-endian   4     keeps a table's rows in one partition
//!          prefix of the ordered key            12     preserves key order up to 12 bytes
//!          prefix of a digest of the key        16     separates keys with equal prefixes
//! ```

use crate::codec;
use crate::hash::{self, Hash, TAG_RANGE, TAG_ROW_KEY};
use crate::id::{RelationId, UserId};
use crate::json;
use crate::outcome::ResultCode;
use crate::record::RowKey;
use crate::record::auxiliary::Links;
use crate::relation::{CheckResult, ColumnType};
use crate::wide_integer;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum size of a row's encoded values, in bytes.
pub const ROW_BYTES_MAX: usize = 65_536;
/// Maximum size of the order-preserving encoding of a primary key, in bytes.
pub const KEY_BYTES_MAX: usize = 1_024;
/// Maximum number of rows that one range condition covers.
pub const RANGE_ROWS_MAX: usize = 65_536;

/// A value of a column.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Value {
    /// SQL `NULL`.
    Null,
    /// A boolean.
    Boolean(bool),
    /// A smallint, integer or bigint. JSON form: a string.
    Integer(#[serde(with = "wide_integer")] i64),
    /// A numeric as an unscaled integer; the column's scale places the decimal point. JSON form: a
    /// string.
    Numeric(#[serde(with = "wide_integer")] i128),
    /// A text value.
    Text(String),
    /// A bytea. JSON form: hexadecimal digits.
    Bytes(#[serde(with = "hexadecimal")] Vec<u8>),
    /// A uuid. JSON form: 32 hexadecimal digits.
    Uuid(#[serde(with = "hexadecimal")] [u8; 16]),
    /// A date, in days since 1970-01-01.
    Date(i32),
    /// A timestamptz, in microseconds since 1970-01-01 UTC. JSON form: a string.
    Timestamp(#[serde(with = "wide_integer")] i64),
    /// A jsonb, stored verbatim.
    Json(String),
}

/// Serializes bytes as hexadecimal digits.
pub(crate) mod hexadecimal {
    use serde::{Deserialize, Deserializer, Serializer};
    use std::borrow::Cow;

    pub fn serialize<T: AsRef<[u8]>, S: Serializer>(
        bytes: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex::encode(bytes))
    }

    pub fn deserialize<'de, T: TryFrom<Vec<u8>>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        let invalid = || serde::de::Error::custom("not the expected number of hexadecimal digits");
        let text = <Cow<'de, str> as Deserialize>::deserialize(deserializer)?;
        let bytes = hex::decode(text.as_ref()).map_err(|_| invalid())?;
        T::try_from(bytes).map_err(|_| invalid())
    }
}

/// A version of a row.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct RowRecord {
    /// The table.
    pub relation: RelationId,
    /// The [`row_key`] of the row's primary key.
    pub key: RowKey,
    /// Version and hash links.
    pub links: Links,
    /// The author of this version, whose storage quota holds its values.
    pub writer: UserId,
    /// Values by column, without the columns that were added later. `None` marks a deleted row.
    pub values: Option<Vec<Value>>,
    /// Hash links: the table's record, then the row that each foreign key references, in constraint
    /// order (zero if none).
    pub references: Vec<Hash>,
}

/// A change to one row. For optimistic concurrency control, `expected` is the hash of the row's
/// record before the transaction, or zero if the row was absent or deleted.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RowChange {
    /// Inserts a row.
    Insert {
        /// One value for each column.
        values: Vec<Value>,
    },
    /// Replaces a row's values. The primary key must not change.
    Update {
        /// Key of the row.
        key: RowKey,
        /// Hash of the row's record before the transaction.
        expected: Hash,
        /// One value for each column.
        values: Vec<Value>,
    },
    /// Deletes a row.
    Delete {
        /// Key of the row.
        key: RowKey,
        /// Hash of the row's record before the transaction.
        expected: Hash,
    },
}

impl Value {
    /// Returns whether the value is null.
    #[must_use]
    pub fn is_null(&self) -> bool {
        *self == Self::Null
    }

    /// Appends the order-preserving (memcomparable), prefix-free encoding of the value. Returns
    /// `None` for null and JSON, which cannot be part of a key.
    fn append_ordered(&self, out: &mut Vec<u8>) -> Option<()> {
        match self {
            Self::Null | Self::Json(_) => return None,
            Self::Boolean(value) => out.push(u8::from(*value)),
            Self::Integer(value) | Self::Timestamp(value) => {
                out.extend_from_slice(&(value ^ i64::MIN).to_be_bytes());
            }
            Self::Numeric(value) => out.extend_from_slice(&(value ^ i128::MIN).to_be_bytes()),
            Self::Date(value) => out.extend_from_slice(&(value ^ i32::MIN).to_be_bytes()),
            Self::Uuid(value) => out.extend_from_slice(value),
            Self::Text(value) => append_terminated(value.as_bytes(), out),
            Self::Bytes(value) => append_terminated(value, out),
        }
        Some(())
    }
}

/// Appends `bytes` with each 00 escaped as 00 ff, then the terminator 00 00.
fn append_terminated(bytes: &[u8], out: &mut Vec<u8>) {
    for byte in bytes {
        out.push(*byte);
        if *byte == 0 {
            out.push(0xff);
        }
    }
    out.extend_from_slice(&[0, 0]);
}

impl ColumnType {
    /// Validates a value against this type. Null is always valid, because `NOT NULL` is a property
    /// of the column.
    ///
    /// # Errors
    /// Returns [`ResultCode::WrongType`], [`ResultCode::OutOfRange`], [`ResultCode::TextTooLong`]
    /// or [`ResultCode::BadText`].
    pub fn check(self, value: &Value) -> CheckResult {
        let within = |fits: bool| if fits { Ok(()) } else { Err(ResultCode::OutOfRange) };
        match (self, value) {
            (_, Value::Null)
            | (Self::Boolean, Value::Boolean(_))
            | (Self::Bigint, Value::Integer(_))
            | (Self::Bytea, Value::Bytes(_))
            | (Self::Uuid, Value::Uuid(_))
            | (Self::Date, Value::Date(_))
            | (Self::Timestamptz, Value::Timestamp(_)) => Ok(()),
            (Self::Smallint, Value::Integer(value)) => within(i16::try_from(*value).is_ok()),
            (Self::Integer, Value::Integer(value)) => within(i32::try_from(*value).is_ok()),
            (Self::Numeric { precision, .. }, Value::Numeric(value)) => {
                let max = 10u128.checked_pow(u32::from(precision));
                within(max.is_some_and(|max| value.unsigned_abs() < max))
            }
            (Self::Text(max), Value::Text(text)) => check_text(text, max),
            (Self::Jsonb, Value::Json(text)) if json::is_well_formed(text) => Ok(()),
            (Self::Jsonb, Value::Json(_)) => Err(ResultCode::BadText),
            _ => Err(ResultCode::WrongType),
        }
    }
}

fn check_text(text: &str, max: Option<u32>) -> CheckResult {
    if text.contains('\0') {
        return Err(ResultCode::BadText);
    }
    // A character takes at least one byte, so the byte length usually avoids counting characters.
    let too_long = |max: u32| text.len() > max as usize && text.chars().count() > max as usize;
    if max.is_some_and(too_long) { Err(ResultCode::TextTooLong) } else { Ok(()) }
}

/// Returns the order-preserving encoding of a key, whose bytes sort as the tuple of values does.
/// Returns `None` if a value is null or JSON.
#[must_use]
pub fn ordered_key<'a>(values: impl IntoIterator<Item = &'a Value>) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(32);
    values.into_iter().try_for_each(|value| value.append_ordered(&mut out))?;
    Some(out)
}

/// Returns the row key for a primary key. Returns `None` if a value is null or JSON, or if the
/// ordered encoding exceeds [`KEY_BYTES_MAX`].
#[must_use]
pub fn row_key<'a, I>(relation: RelationId, values: I) -> Option<RowKey>
where
    I: IntoIterator<Item = &'a Value> + Clone,
{
    let ordered = ordered_key(values.clone())?;
    if ordered.len() > KEY_BYTES_MAX {
        return None;
    }
    let values: Vec<&Value> = values.into_iter().collect();
    let number = relation.0.to_le_bytes();
    let tail = hash::digest(TAG_ROW_KEY, &[&number, &codec::to_bytes(&values)]);
    Some(build_row_key(relation, &ordered, 0, &tail.0))
}

/// Returns the table of a row key, which begins with the bit-reversed table number.
#[must_use]
pub fn relation_of_key(key: RowKey) -> RelationId {
    let number = key.0.0.first_chunk::<4>().copied().unwrap_or_default();
    RelationId(u32::from_be_bytes(number).reverse_bits())
}

/// Returns the smallest and the largest possible row key of a table.
#[must_use]
pub fn relation_bounds(relation: RelationId) -> (RowKey, RowKey) {
    (build_row_key(relation, &[], 0, &[0; 32]), build_row_key(relation, &[], 0xff, &[0xff; 32]))
}

/// Returns a row key range that covers all rows with a primary key from `from` to `to`, inclusive.
/// Each bound may be a prefix of the key. The range can cover other rows too, because only the
/// first 12 bytes of the encoding are ordered. Returns `None` if a value is null or JSON.
#[must_use]
pub fn key_bounds(relation: RelationId, from: &[Value], to: &[Value]) -> Option<(RowKey, RowKey)> {
    let from = build_row_key(relation, &ordered_key(from)?, 0, &[0; 32]);
    Some((from, build_row_key(relation, &ordered_key(to)?, 0xff, &[0xff; 32])))
}

fn build_row_key(relation: RelationId, ordered: &[u8], filler: u8, tail: &[u8; 32]) -> RowKey {
    let number = relation.0.reverse_bits().to_be_bytes();
    let ordered = ordered.iter().chain(std::iter::repeat(&filler)).take(12);
    let bytes = number.iter().chain(ordered).chain(tail);
    let mut key = [0u8; 32];
    key.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
    RowKey(Hash(key))
}

/// Returns the digest of a range, given the key and record hash of each live row in ascending key
/// order.
#[must_use]
pub fn range_digest(rows: impl Iterator<Item = (RowKey, Hash)>) -> Hash {
    let bytes: Vec<[u8; 32]> = rows.flat_map(|(key, hash)| [key.0.0, hash.0]).collect();
    hash::digest(TAG_RANGE, &[bytes.as_flattened()])
}
