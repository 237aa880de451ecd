//! The functions on `bytea`, hashes and encodings (section 9.5 of the PostgreSQL manual).

use super::strings::{overlay_extent, substring_extent};
use crate::function::{Call, Function, ScalarFn};
use crate::io::{self, bytea};
use crate::{Datum, Result, SqlError, Type, code};
use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use md5::Md5;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use std::collections::BTreeSet;

const BYTEA: Type = Type::BYTEA;
const TEXT: Type = Type::TEXT;
const INT4: Type = Type::INT4;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);
/// The bytes that one line of 76 Base64 characters encodes.
const BASE64_LINE_BYTES: usize = 57;

pub(super) fn functions() -> Vec<Function> {
    let length: ScalarFn = |call| Ok((call.bytes(0)?.len() as i64).into());
    vec![
        Function::scalar("||", &[BYTEA; 2], BYTEA, |call| {
            concatenate(call, &[call.bytes(0)?, call.bytes(1)?])
        }),
        Function::scalar("length", &[BYTEA], INT4, length),
        Function::scalar("octet_length", &[BYTEA], INT4, length),
        Function::scalar("bit_length", &[BYTEA], INT4, |call| {
            Ok((call.bytes(0)?.len() as i64 * 8).into())
        }),
        Function::scalar("bit_count", &[BYTEA], Type::INT8, |call| {
            Ok(call.bytes(0)?.iter().map(|byte| i64::from(byte.count_ones())).sum::<i64>().into())
        }),
        Function::scalar("substring", &[BYTEA, INT4], BYTEA, substring),
        Function::scalar("substring", &[BYTEA, INT4, INT4], BYTEA, substring),
        Function::scalar("substr", &[BYTEA, INT4], BYTEA, substring),
        Function::scalar("substr", &[BYTEA, INT4, INT4], BYTEA, substring),
        Function::scalar("overlay", &[BYTEA, BYTEA, INT4], BYTEA, overlay),
        Function::scalar("overlay", &[BYTEA, BYTEA, INT4, INT4], BYTEA, overlay),
        Function::scalar("position", &[BYTEA; 2], INT4, position),
        Function::scalar("ltrim", &[BYTEA; 2], BYTEA, |call| trim(call, true, false)),
        Function::scalar("rtrim", &[BYTEA; 2], BYTEA, |call| trim(call, false, true)),
        Function::scalar("btrim", &[BYTEA; 2], BYTEA, |call| trim(call, true, true)),
        Function::scalar("get_byte", &[BYTEA, INT4], INT4, byte_at),
        Function::scalar("set_byte", &[BYTEA, INT4, INT4], BYTEA, byte_at),
        Function::scalar("md5", &[TEXT], TEXT, |call| {
            Ok(hex::encode(Md5::digest(call.text(0)?)).into())
        }),
        Function::scalar("md5", &[BYTEA], TEXT, |call| {
            Ok(hex::encode(Md5::digest(call.bytes(0)?)).into())
        }),
        Function::scalar("hashtext", &[TEXT], INT4, |call| {
            Ok(lookup3(call.text(0)?.as_bytes()).cast_signed().into())
        }),
        Function::scalar("sha224", &[BYTEA], BYTEA, digest::<Sha224>),
        Function::scalar("sha256", &[BYTEA], BYTEA, digest::<Sha256>),
        Function::scalar("sha384", &[BYTEA], BYTEA, digest::<Sha384>),
        Function::scalar("sha512", &[BYTEA], BYTEA, digest::<Sha512>),
        Function::scalar("encode", &[BYTEA, TEXT], TEXT, encode),
        Function::scalar("decode", &[TEXT, TEXT], BYTEA, decode),
        Function::scalar("convert_to", &[TEXT, Type::NAME], BYTEA, |call| {
            require_utf8(call).and(Ok(call.text(0)?.as_bytes().into()))
        })
        .stable(),
        Function::scalar("convert_from", &[BYTEA, Type::NAME], TEXT, |call| {
            decode_utf8(call).map(Datum::from)
        })
        .stable(),
        Function::scalar("length", &[BYTEA, Type::NAME], INT4, |call| {
            Ok(super::character_count(decode_utf8(call)?).into())
        })
        .stable(),
    ]
}

fn concatenate(call: &Call<'_>, parts: &[&[u8]]) -> Result<Datum> {
    call.env.check_value_size(parts.iter().map(|part| part.len()).sum())?;
    Ok(parts.concat().into())
}

fn split(bytes: &[u8], count: usize) -> (&[u8], &[u8]) {
    bytes.split_at(count.min(bytes.len()))
}

fn substring(call: &Call<'_>) -> Result<Datum> {
    let (skipped, taken) = substring_extent(call)?;
    Ok(split(split(call.bytes(0)?, skipped).1, taken).0.into())
}

fn overlay(call: &Call<'_>) -> Result<Datum> {
    let (bytes, new) = (call.bytes(0)?, call.bytes(1)?);
    let (kept, resumed) = overlay_extent(call, new.len() as i64)?;
    concatenate(call, &[split(bytes, kept).0, new, split(bytes, resumed).1])
}

fn position(call: &Call<'_>) -> Result<Datum> {
    let (bytes, wanted) = (call.bytes(0)?, call.bytes(1)?);
    for offset in 0..=bytes.len() {
        call.env.check_interrupt()?;
        if split(bytes, offset).1.starts_with(wanted) {
            return Ok((offset as i64 + 1).into());
        }
    }
    Ok(Datum::Int(0))
}

fn trim(call: &Call<'_>, at_start: bool, at_end: bool) -> Result<Datum> {
    let mut bytes = call.bytes(0)?;
    let removed: BTreeSet<_> = call.bytes(1)?.iter().collect();
    if at_start {
        bytes = split(bytes, bytes.iter().take_while(|byte| removed.contains(byte)).count()).1;
    }
    if at_end {
        bytes = split(
            bytes,
            bytes.iter().rposition(|byte| !removed.contains(byte)).map_or(0, |last| last + 1),
        )
        .0;
    }
    Ok(bytes.into())
}

/// Reads a byte, or replaces it if there is a third argument. The first byte has the index 0.
fn byte_at(call: &Call<'_>) -> Result<Datum> {
    let (bytes, index) = (call.bytes(0)?, call.int(1)?);
    let found = usize::try_from(index).ok().and_then(|offset| bytes.split_at_checked(offset));
    let Some((before, [byte, after @ ..])) = found else {
        let last = bytes.len() as i64 - 1;
        return Err(SqlError::new("2202E", format!("index {index} out of valid range, 0..{last}")));
    };
    match call.optional(2, Call::int)? {
        None => Ok(i64::from(*byte).into()),
        Some(new) => concatenate(call, &[before, &[new as u8], after]),
    }
}

fn digest<D: Digest>(call: &Call<'_>) -> Result<Datum> {
    Ok(D::digest(call.bytes(0)?).to_vec().into())
}

/// Bob Jenkins's hash `lookup3` as PostgreSQL has it on little-endian machines. Applications derive
/// the keys of advisory locks from it.
fn lookup3(bytes: &[u8]) -> u32 {
    let add = |state: [u32; 3], block: &[u8; 12]| {
        let mut words = block.as_chunks().0.iter().map(|word| u32::from_le_bytes(*word));
        state.map(|part| part.wrapping_add(words.next().unwrap_or(0)))
    };
    let mut state = [(0x9e37_79b9_u32 + 3_923_095).wrapping_add(bytes.len() as u32); 3];
    let (blocks, tail) = bytes.as_chunks();
    for block in blocks {
        state = [4, 6, 8, 16, 19, 4].into_iter().fold(add(state, block), |[a, b, c], bits| {
            [b, c.wrapping_add(b), a.wrapping_sub(c) ^ c.rotate_left(bits)]
        });
    }
    // The last block leaves the lowest byte of its third word empty.
    let (head, rest) = split(tail, 8);
    let mut padded = head.iter().chain(&[0]).chain(rest).copied();
    let state = add(state, &std::array::from_fn(|_| padded.next().unwrap_or(0)));
    let [_, hash, _] = [14, 11, 25, 16, 4, 14, 24]
        .into_iter()
        .fold(state, |[a, b, c], bits| [b, (c ^ b).wrapping_sub(b.rotate_left(bits)), a]);
    hash
}

fn encode(call: &Call<'_>) -> Result<Datum> {
    let (bytes, format) = (call.bytes(0)?, call.text(1)?);
    let encode_chunk: fn(&[u8]) -> String = match format.to_ascii_lowercase().as_str() {
        "hex" => |chunk| hex::encode(chunk),
        "base64" => {
            |chunk| BASE64.encode(chunk) + if chunk.len() == BASE64_LINE_BYTES { "\n" } else { "" }
        }
        "escape" => |chunk| {
            let escape = |byte: &u8| match byte {
                0 | 0x80.. => format!("\\{byte:03o}"),
                b'\\' => "\\\\".into(),
                _ => char::from(*byte).into(),
            };
            chunk.iter().map(escape).collect()
        },
        _ => return Err(unknown_format(format)),
    };
    super::join(bytes.chunks(BASE64_LINE_BYTES).map(encode_chunk).map(Ok), "", call.env)
        .map(Datum::from)
}

fn decode(call: &Call<'_>) -> Result<Datum> {
    let (text, format) = (call.text(0)?, call.text(1)?);
    let bytes = match format.to_ascii_lowercase().as_str() {
        "hex" => bytea::parse_hex(text),
        "escape" => bytea::parse_escaped(text),
        "base64" => {
            let decoded = BASE64.decode(text.replace([' ', '\t', '\n', '\r'], ""));
            decoded.map_err(|_| SqlError::new(code::BAD_VALUE, "invalid base64 sequence"))
        }
        _ => Err(unknown_format(format)),
    };
    bytes.map(Datum::from)
}

fn unknown_format(name: &str) -> SqlError {
    SqlError::new(code::BAD_VALUE, format!("unrecognized encoding: \"{name}\""))
}

/// Refuses all character encodings but UTF-8 as the second argument.
fn require_utf8(call: &Call<'_>) -> Result<()> {
    let name = call.text(1)?;
    match name.replace(['-', '_'], "").to_ascii_lowercase().as_str() {
        "utf8" | "unicode" => Ok(()),
        _ => Err(SqlError::not_supported(format!("the encoding \"{name}\" is not supported"))),
    }
}

fn decode_utf8<'a>(call: &Call<'a>) -> Result<&'a str> {
    require_utf8(call)?;
    io::utf8(call.bytes(0)?)
}
