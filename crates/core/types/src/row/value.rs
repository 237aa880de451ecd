//! The values of columns.

use crate::wide_integer;
use borsh::de::EnumExt as _;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::io;

/// The length of a day, in microseconds.
pub const DAY_MICROSECONDS: i64 = 86_400_000_000;

/// A value of a column. `==` compares representations; SQL's equality is that of
/// [`sort_key`](super::sort_key). JSON form of 64-bit numbers: strings.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Value {
    /// SQL `NULL`.
    Null,
    /// A boolean.
    Boolean(bool),
    /// A smallint, integer or bigint.
    Integer(#[serde(with = "wide_integer")] i64),
    /// A numeric as PostgreSQL prints it ([`Decimal`](super::Decimal)), such as `-1.50` or `NaN`.
    Numeric(String),
    /// Unicode text without NUL. Text is compared by its UTF-8 bytes.
    Text(String),
    /// A bytea. JSON form: hexadecimal digits.
    Bytes(#[serde(with = "hexadecimal")] Vec<u8>),
    /// A uuid. JSON form: 32 hexadecimal digits.
    Uuid(#[serde(with = "hexadecimal")] [u8; 16]),
    /// Days since 1970-01-01, proleptic Gregorian. The extremes are −infinity and infinity.
    Date(i32),
    /// Microseconds since 1970-01-01 00:00. The extremes are −infinity and infinity.
    Timestamp(#[serde(with = "wide_integer")] i64),
    /// Well-formed JSON, stored verbatim.
    Json(String),
    /// The bits of an IEEE 754 double-precision number. A `real` is converted exactly.
    Float(#[serde(with = "wide_integer")] u64),
    /// A time of day, in microseconds since midnight, up to and including 24:00.
    Time(#[serde(with = "wide_integer")] i64),
    /// An interval. In comparisons a month has 30 days, and a day 24 hours.
    Interval {
        /// Months.
        months: i32,
        /// Days.
        days: i32,
        /// Microseconds.
        #[serde(with = "wide_integer")]
        micros: i64,
    },
    /// A one-dimensional array whose first index is 1.
    Array(Array),
}

/// The tag of [`Value::Array`] in the canonical encoding.
const ARRAY_TAG: u8 = 13;

/// The elements of an array. None of them is an array, so decoding never recurses deeply.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, Serialize, Deserialize)]
#[serde(try_from = "Vec<Value>")]
pub struct Array(pub Vec<Value>);

const NESTED: &str = "an array contains an array";

impl TryFrom<Vec<Value>> for Array {
    type Error = &'static str;

    fn try_from(elements: Vec<Value>) -> Result<Self, Self::Error> {
        let is_nested = elements.iter().any(|element| matches!(element, Value::Array(_)));
        if is_nested { Err(NESTED) } else { Ok(Self(elements)) }
    }
}

impl BorshDeserialize for Array {
    fn deserialize_reader<R: io::Read>(reader: &mut R) -> io::Result<Self> {
        let count = u32::deserialize_reader(reader)?;
        let element = |_| match u8::deserialize_reader(reader)? {
            ARRAY_TAG => Err(io::Error::new(io::ErrorKind::InvalidData, NESTED)),
            tag => Value::deserialize_variant(reader, tag),
        };
        (0..count).map(element).collect::<io::Result<_>>().map(Self)
    }
}

impl Value {
    /// Returns whether the value is null.
    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Estimates the memory that the value takes outside itself, in bytes.
    #[must_use]
    pub fn variable_bytes(&self) -> usize {
        match self {
            Self::Numeric(text) | Self::Text(text) | Self::Json(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
            Self::Array(array) => array.0.iter().map(Self::memory_bytes).sum(),
            _ => 0,
        }
    }

    /// Estimates the memory that the value takes, in bytes. The result is the same on all
    /// platforms.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        32 + self.variable_bytes()
    }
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
