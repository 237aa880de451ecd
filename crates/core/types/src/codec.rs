//! The canonical binary encoding (Borsh 1.x) and the variable-length integers of the block store.
//!
//! # Decoded size
//! A byte of input can become dozens in memory: a null is one byte encoded and 32 decoded. Every
//! decoding therefore has a limit on its *decoded size*, in which each field counts as its length
//! but at least [`FIELD_BYTES`]. A field is an integer, a tag, a count, or a non-empty array or
//! string of bytes. The size depends only on the value, so it is the same on every platform, and it
//! is metered at the reader, so it covers every type and stops before the memory is allocated.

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
    /// The value's [decoded size](self) exceeds this limit, in bytes.
    #[error("the value takes more than {0} bytes once decoded; split it")]
    TooLarge(usize),
}

/// The least that a field adds to the [decoded size](self) of a value, in bytes.
pub const FIELD_BYTES: usize = 32;
/// The decoded size that [`from_bytes`] allows any input, in bytes.
pub const DECODED_BYTES_ALLOWED: usize = 128 << 20;
/// The decoded size that [`from_bytes`] allows a large input for each of its bytes.
const DECODED_PER_BYTE: usize = 4;
/// The decoded size for each encoded byte above which a value is *dense*: it consists mostly of
/// nulls, booleans and empty lists.
pub const DENSE_RATIO: usize = 8;

/// The sizes of a value, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sizes {
    /// The length of the canonical encoding.
    pub encoded: usize,
    /// The [decoded size](self).
    pub decoded: usize,
}

impl Sizes {
    /// Measures `value`.
    #[must_use]
    pub fn of<T: BorshSerialize>(value: &T) -> Self {
        let mut sizes = Self::default();
        let measured = value.serialize(&mut sizes).ok().map(|()| sizes);
        guaranteed(measured, "collections are far below 2^32")
    }

    /// Returns the encoded size or, for a [dense](DENSE_RATIO) value, its share of the decoded one.
    #[must_use]
    pub fn effective(self) -> usize {
        self.encoded.max(self.decoded / DENSE_RATIO)
    }
}

impl Write for Sizes {
    #[inline]
    fn write(&mut self, field: &[u8]) -> IoResult<usize> {
        self.write_all(field).map(|()| field.len())
    }

    #[inline]
    fn write_all(&mut self, field: &[u8]) -> IoResult<()> {
        self.encoded += field.len();
        self.decoded += if field.is_empty() { 0 } else { field.len().max(FIELD_BYTES) };
        Ok(())
    }

    fn flush(&mut self) -> IoResult<()> {
        Ok(())
    }
}

/// A reader that fails once the decoded size of what it has yielded exceeds a limit. Borsh reads a
/// field of fixed size with one `read_exact`, and a string of bytes with one or more `read`s.
struct Meter<'a> {
    rest: &'a [u8],
    /// The decoded size that may still be read; negative once the limit is exceeded.
    left: isize,
    /// Whether the input's own length has been charged in advance.
    is_prepaid: bool,
    is_within_string: bool,
}

impl Meter<'_> {
    #[inline]
    fn charge(&mut self, length: usize, least: usize) -> IoResult<()> {
        let bytes = length.max(least) - if self.is_prepaid { length } else { 0 };
        self.left = self.left.wrapping_sub_unsigned(bytes);
        if self.left < 0 { Err(ErrorKind::OutOfMemory.into()) } else { Ok(()) }
    }
}

impl Read for Meter<'_> {
    #[inline]
    fn read(&mut self, part: &mut [u8]) -> IoResult<usize> {
        let length = self.rest.read(part)?;
        let is_first = !std::mem::replace(&mut self.is_within_string, true);
        self.charge(length, if is_first { FIELD_BYTES } else { 0 }).map(|()| length)
    }

    #[inline]
    fn read_exact(&mut self, field: &mut [u8]) -> IoResult<()> {
        self.is_within_string = false;
        self.rest.read_exact(field)?;
        self.charge(field.len(), FIELD_BYTES)
    }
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

/// Decodes one value that spans all of `bytes`. Its [decoded size](self) may be
/// [`DECODED_BYTES_ALLOWED`], or four times that of the input if that is more.
///
/// # Errors
/// Returns [`DecodeError`] if the bytes are not the canonical encoding of exactly one such `T`.
pub fn from_bytes<T: BorshDeserialize>(bytes: &[u8]) -> Result<T, DecodeError> {
    let limit = bytes.len().saturating_mul(DECODED_PER_BYTE).max(DECODED_BYTES_ALLOWED);
    from_bytes_within(bytes, limit).map(|(value, _)| value)
}

/// Decodes one value that spans all of `bytes`, and returns it with its [decoded size](self).
///
/// # Errors
/// Returns [`DecodeError::TooLarge`] as soon as that size must exceed `limit`, and another
/// [`DecodeError`] if the bytes are not the canonical encoding of exactly one `T`.
#[inline]
pub fn from_bytes_within<T: BorshDeserialize>(
    mut bytes: &[u8],
    limit: usize,
) -> Result<(T, usize), DecodeError> {
    // Each byte counts at least once, so charging them first refuses a large input earlier.
    let taken = take_metered(&mut bytes, limit, true)?;
    if bytes.is_empty() { Ok(taken) } else { Err(DecodeError::TrailingBytes(bytes.len())) }
}

/// Works like [`from_bytes_within`] on the first value of `input`, and advances past it.
///
/// # Errors
/// See [`from_bytes_within`].
#[inline]
pub fn take_within<T: BorshDeserialize>(
    input: &mut &[u8],
    limit: usize,
) -> Result<(T, usize), DecodeError> {
    take_metered(input, limit, false)
}

#[inline]
fn take_metered<T: BorshDeserialize>(
    input: &mut &[u8],
    limit: usize,
    is_prepaid: bool,
) -> Result<(T, usize), DecodeError> {
    let allowed = isize::try_from(limit).unwrap_or(isize::MAX);
    let left = allowed.wrapping_sub_unsigned(if is_prepaid { input.len() } else { 0 });
    let mut meter = Meter { rest: input, left, is_prepaid, is_within_string: false };
    match T::deserialize_reader(&mut meter) {
        Ok(value) => {
            *input = meter.rest;
            Ok((value, allowed.abs_diff(meter.left)))
        }
        Err(_) if meter.left < 0 => Err(DecodeError::TooLarge(limit)),
        Err(error) => Err(DecodeError::Malformed(error.to_string())),
    }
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
    fn each_field_counts_as_its_length_but_at_least_32_bytes() {
        type Sample = (u8, Option<u64>, [u8; 64], Vec<String>, Vec<u8>);
        // Borsh reads the last field in two parts, of which the second is short.
        let long = (1 << 20) + 1;
        let value: Sample = (1, Some(2), [3; 64], vec![String::new(), "a".into()], vec![4; long]);
        let (bytes, decoded) = (to_bytes(&value), 32 + 2 * 32 + 64 + 4 * 32 + 32 + long);
        assert_eq!(Sizes::of(&value), Sizes { encoded: bytes.len(), decoded });
        assert_eq!(from_bytes_within(&bytes, decoded), Ok((value, decoded)));
        let refused = from_bytes_within::<Sample>(&bytes, decoded - 1);
        assert_eq!(refused, Err(DecodeError::TooLarge(decoded - 1)));
    }

    #[test]
    fn trailing_bytes_are_refused() {
        assert_eq!(from_bytes::<u8>(&[1, 2]), Err(DecodeError::TrailingBytes(1)));
    }
}
