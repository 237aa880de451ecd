//! The canonical binary encoding (Borsh 1.x) and the variable-length integers of the block store.

use crate::invariant::guaranteed;
use borsh::io::{Error, ErrorKind, Read, Result as IoResult, Write};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// The bytes are not the canonical encoding of the expected type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A field is truncated, out of range or an unknown variant.
    #[error("not a canonical encoding: {0}")]
    Malformed(String),
    /// Extra bytes follow the value.
    #[error("{0} bytes left over after the value; send exactly one value")]
    TrailingBytes(usize),
}

/// Returns the canonical encoding of `value`.
///
/// # Panics
/// Does not panic for the types of this crate: writing to memory cannot fail, and no collection has
/// more than `u32::MAX` items.
#[must_use]
pub fn to_bytes<T: BorshSerialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(256);
    append(value, &mut bytes);
    bytes
}

/// Returns the length of the canonical encoding of `value`, in bytes.
#[must_use]
pub fn length<T: BorshSerialize>(value: &T) -> usize {
    guaranteed(borsh::object_length(value).ok(), "collections are far below 2^32")
}

/// Appends the canonical bytes of `value` to `out`.
pub fn append<T: BorshSerialize>(value: &T, out: &mut Vec<u8>) {
    let result = value.serialize(out);
    assert!(result.is_ok(), "encoding into memory can't fail: collections are far below 2^32");
}

/// Decodes one value that spans all of `bytes`.
///
/// # Errors
/// Returns [`DecodeError`] if the bytes are not the canonical encoding of exactly one `T`.
pub fn from_bytes<T: BorshDeserialize>(bytes: &[u8]) -> Result<T, DecodeError> {
    let mut rest = bytes;
    let value =
        T::deserialize(&mut rest).map_err(|error| DecodeError::Malformed(error.to_string()))?;
    if rest.is_empty() { Ok(value) } else { Err(DecodeError::TrailingBytes(rest.len())) }
}

/// Reads a map in canonical (strictly ascending) order. Borsh alone accepts unordered and duplicate
/// keys.
pub(crate) fn read_ascending<R: Read, V: BorshDeserialize>(
    reader: &mut R,
) -> IoResult<BTreeMap<String, V>> {
    let pairs = Vec::<(String, V)>::deserialize_reader(reader)?;
    if !pairs.is_sorted_by(|(a, _), (b, _)| a < b) {
        let text = "the keys of a map must be distinct and in ascending order";
        return Err(Error::new(ErrorKind::InvalidData, text));
    }
    Ok(pairs.into_iter().collect())
}

/// An unsigned LEB128 varint. Only the shortest encoding is accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compact(pub u128);

impl BorshSerialize for Compact {
    fn serialize<W: Write>(&self, writer: &mut W) -> IoResult<()> {
        // Fast path: most values are small counts.
        if self.0 < 0x80 {
            return writer.write_all(&[self.0 as u8]);
        }
        let mut buffer = [0u8; 19];
        let mut rest = self.0;
        let mut used = 0usize;
        for byte in &mut buffer {
            used += 1;
            let low = (rest & 0x7f) as u8;
            rest >>= 7;
            if rest == 0 {
                *byte = low;
                break;
            }
            *byte = low | 0x80;
        }
        writer.write_all(buffer.get(..used).unwrap_or(&buffer))
    }
}

impl BorshDeserialize for Compact {
    fn deserialize_reader<R: Read>(reader: &mut R) -> IoResult<Self> {
        let mut value = 0u128;
        for position in 0..19u32 {
            let byte = u8::deserialize_reader(reader)?;
            let group = u128::from(byte & 0x7f);
            if position == 18 && byte > 0x03 {
                return Err(Error::new(ErrorKind::InvalidData, "compact integer above 128 bits"));
            }
            value |= group << (7 * position);
            if byte & 0x80 == 0 {
                if byte == 0 && position > 0 {
                    return Err(Error::new(
                        ErrorKind::InvalidData,
                        "compact integer not in its shortest form",
                    ));
                }
                return Ok(Self(value));
            }
        }
        Err(Error::new(ErrorKind::InvalidData, "compact integer longer than 19 bytes"))
    }
}

impl Compact {
    /// Reads a varint that must fit in 64 bits.
    ///
    /// # Errors
    /// Returns an `InvalidData` error if the value is larger.
    pub fn read_u64<R: Read>(reader: &mut R) -> IoResult<u64> {
        let Self(value) = Self::deserialize_reader(reader)?;
        u64::try_from(value)
            .map_err(|_| Error::new(ErrorKind::InvalidData, "integer above 64 bits"))
    }

    /// Reads a varint that must fit in 32 bits.
    ///
    /// # Errors
    /// Returns an `InvalidData` error if the value is larger.
    pub fn read_u32<R: Read>(reader: &mut R) -> IoResult<u32> {
        let Self(value) = Self::deserialize_reader(reader)?;
        u32::try_from(value)
            .map_err(|_| Error::new(ErrorKind::InvalidData, "integer above 32 bits"))
    }
}

/// Deserializes a value from its text form.
pub(crate) fn deserialize_text<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr,
    T::Err: fmt::Display,
{
    let text = <std::borrow::Cow<'de, str> as Deserialize>::deserialize(deserializer)?;
    text.parse().map_err(serde::de::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn compact_round_trips(value: u128, shift in 0u32..128) {
            let value = Compact(value >> shift);
            prop_assert_eq!(from_bytes::<Compact>(&to_bytes(&value)), Ok(value));
        }

        #[test]
        fn compact_never_panics_and_is_canonical(bytes: Vec<u8>) {
            if let Ok(value) = from_bytes::<Compact>(&bytes) {
                prop_assert_eq!(to_bytes(&value), bytes);
            }
        }
    }

    #[test]
    fn trailing_bytes_are_refused() {
        assert_eq!(from_bytes::<u8>(&[1, 2]), Err(DecodeError::TrailingBytes(1)));
    }
}
