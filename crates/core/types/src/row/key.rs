//! Order-preserving encodings of values, and the row key.
//!
//! ```text
//! row key  relation, bits reversed, big-endian   4     keeps a table's rows in one partition
//!          prefix of the ordered key            12     preserves key order up to 12 bytes
//!          prefix of a digest of it             16     separates keys with equal prefixes
//! ```
//! Values that SQL considers equal, such as 1.5 and 1.50, have the same encoding.

use super::{DAY_MICROSECONDS, Decimal, Value};
use crate::hash::{self, Hash, TAG_ROW_KEY};
use crate::id::RelationId;
use crate::row_key::RowKey;

/// Maximum size of the [`ordered_key`] of a row key, in bytes.
pub const KEY_BYTES_MAX: usize = 1_024;

/// In a [`sort_key`] or an array, the byte before a value, the byte for a null, and the byte after
/// the last element.
const PRESENT: u8 = 1;
const NULL: u8 = 2;
const END: u8 = 0;

/// Appends the order-preserving (memcomparable), prefix-free encoding of a value that is not null.
fn append_ordered(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Null => {}
        Value::Boolean(value) => out.push(u8::from(*value)),
        Value::Integer(value) | Value::Timestamp(value) | Value::Time(value) => {
            out.extend_from_slice(&(value ^ i64::MIN).to_be_bytes());
        }
        Value::Numeric(text) => append_decimal(Decimal::parse(text), out),
        Value::Float(bits) => out.extend_from_slice(&ordered_float(*bits).to_be_bytes()),
        Value::Date(value) => out.extend_from_slice(&(value ^ i32::MIN).to_be_bytes()),
        Value::Interval { months, days, micros } => {
            let days = i128::from(*months) * 30 + i128::from(*days);
            let span = days * i128::from(DAY_MICROSECONDS) + i128::from(*micros);
            // The span has fewer than 80 bits.
            out.extend((span + (1 << 79)).to_be_bytes().into_iter().skip(6));
        }
        Value::Uuid(value) => out.extend_from_slice(value),
        Value::Text(value) | Value::Json(value) => append_terminated(value.as_bytes(), out),
        Value::Bytes(value) => append_terminated(value, out),
        Value::Array(array) => {
            array.0.iter().for_each(|element| append_nullable(element, out));
            out.push(END);
        }
    }
}

fn append_nullable(value: &Value, out: &mut Vec<u8>) {
    out.push(if value.is_null() { NULL } else { PRESENT });
    append_ordered(value, out);
}

/// Appends `bytes` with each 00 escaped as 00 ff, then the terminator 00 00.
fn append_terminated(bytes: &[u8], out: &mut Vec<u8>) {
    if bytes.contains(&0) {
        out.extend(
            bytes
                .iter()
                .flat_map(|byte| [*byte, 0xff].into_iter().take(1 + usize::from(*byte == 0))),
        );
    } else {
        out.extend_from_slice(bytes);
    }
    out.extend_from_slice(&[0, 0]);
}

/// Appends a class byte. For a number other than zero there follow the exponent, pairs of digits
/// and a terminator, all inverted if it is negative.
fn append_decimal(number: Option<Decimal<'_>>, out: &mut Vec<u8>) {
    let (is_negative, (exponent, digits)) = match number {
        Some(Decimal::Finite { is_negative, whole, fraction }) => {
            (is_negative, Decimal::significant(whole, fraction))
        }
        Some(Decimal::NegativeInfinity) => return out.push(0),
        Some(Decimal::Infinity) => return out.push(4),
        Some(Decimal::NotANumber) | None => return out.push(5),
    };
    if digits.is_empty() {
        return out.push(2);
    }
    let digit = |digit: Option<&u8>| digit.map_or(0, |digit| digit - b'0');
    let pairs = digits.chunks(2).map(|pair| 1 + 10 * digit(pair.first()) + digit(pair.get(1)));
    let bytes = (exponent ^ i16::MIN).to_be_bytes().into_iter().chain(pairs).chain([0]);
    out.push(if is_negative { 1 } else { 3 });
    out.extend(bytes.map(|byte| if is_negative { !byte } else { byte }));
}

/// Maps the bits of a float to a number in SQL's order, where −0 equals 0 and NaN is greatest.
fn ordered_float(bits: u64) -> u64 {
    const SIGN: u64 = 1 << 63;
    const INFINITY: u64 = 0x7ff << 52;
    match bits & !SIGN {
        magnitude if magnitude > INFINITY => u64::MAX,
        magnitude if bits & SIGN == 0 => SIGN + magnitude,
        magnitude => SIGN - magnitude,
    }
}

/// Returns an encoding whose bytes sort as the tuple of values does. Returns `None` if a value is
/// null or JSON.
#[must_use]
pub fn ordered_key<'a>(values: impl IntoIterator<Item = &'a Value>) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(32);
    for value in values {
        if matches!(value, Value::Null | Value::Json(_)) {
            return None;
        }
        append_ordered(value, &mut out);
    }
    Some(out)
}

/// Returns an encoding whose bytes sort as the tuple of values does, with nulls last. The key of a
/// prefix of the tuple is a prefix of its key, and the byte after that is never `ff`.
#[must_use]
pub fn sort_key<'a>(values: impl IntoIterator<Item = &'a Value>) -> Vec<u8> {
    let mut out = Vec::with_capacity(16);
    values.into_iter().for_each(|value| append_nullable(value, &mut out));
    out
}

/// Returns the row key for the values of a table's key columns. Returns `None` if a value is null
/// or JSON, or if the ordered encoding exceeds [`KEY_BYTES_MAX`].
#[must_use]
pub fn row_key<'a>(
    relation: RelationId,
    values: impl IntoIterator<Item = &'a Value>,
) -> Option<RowKey> {
    let ordered = ordered_key(values).filter(|ordered| ordered.len() <= KEY_BYTES_MAX)?;
    let tail = hash::digest(TAG_ROW_KEY, &[&relation.0.to_le_bytes(), &ordered]);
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

/// Returns a row key range that covers all rows with key values from `from` to `to`, inclusive.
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
