//! The hexadecimal and escape formats of `bytea` (section 8.4 of the PostgreSQL manual).

use crate::{Result, SqlError, code};

pub(super) fn parse(text: &str) -> Result<Vec<u8>> {
    text.strip_prefix("\\x").map_or_else(|| parse_escaped(text), parse_hex)
}

/// Parses pairs of hexadecimal digits, with any white space between the pairs.
pub(crate) fn parse_hex(text: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len() / 2);
    for digits in text.split([' ', '\t', '\n', '\r']) {
        let decoded = hex::decode(digits);
        bytes.extend(
            decoded.map_err(|_| SqlError::new(code::BAD_VALUE, "invalid hexadecimal data"))?,
        );
    }
    Ok(bytes)
}

pub(crate) fn parse_escaped(text: &str) -> Result<Vec<u8>> {
    let (mut bytes, mut rest) = (Vec::with_capacity(text.len()), text.as_bytes());
    loop {
        let (byte, after) = match rest {
            [] => return Ok(bytes),
            [b'\\', b'\\', after @ ..] => (b'\\', after),
            [b'\\', a, b, c, after @ ..] if let Some(byte) = octal(&[*a, *b, *c]) => (byte, after),
            [b'\\', ..] => {
                return Err(SqlError::new(code::BAD_TEXT, "invalid input syntax for type bytea"));
            }
            [byte, after @ ..] => (*byte, after),
        };
        bytes.push(byte);
        rest = after;
    }
}

/// Returns the byte that exactly three octal digits stand for.
pub(super) fn octal(digits: &[u8]) -> Option<u8> {
    let [a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7'] = digits else { return None };
    Some(((a - b'0') << 6) | ((b - b'0') << 3) | (c - b'0'))
}
