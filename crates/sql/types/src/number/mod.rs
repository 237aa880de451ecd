//! Integers, floats and `numeric`: their input and output, casts, operators and functions
//! (sections 8.1 and 9.3 of the PostgreSQL manual).
//!
//! # Invariants
//! - An integer is within the range of its type, and a `real` is exactly representable as one.
//! - A `numeric` result has PostgreSQL's scale as well as its value.

mod aggregate;
mod arithmetic;
mod conversion;
mod float;
mod functions;
mod integer;
mod numeric;
mod template;
#[cfg(test)]
mod tests;
mod transcendental;

pub(crate) use aggregate::percentiles;
pub use conversion::{apply_modifier, cast, parse_binary, parse_text, write_binary, write_text};
pub(crate) use functions::series;
pub use numeric::{Numeric, Rounding};
pub(crate) use template::{check_template, take_literal};

use crate::function::Function;
use crate::{Result, SqlError, Type, code};
use std::num::{IntErrorKind, ParseIntError};

const INTEGERS: [Type; 3] = [Type::INT2, Type::INT4, Type::INT8];
const FLOATS: [Type; 2] = [Type::FLOAT4, Type::FLOAT8];

/// Returns the operators, functions and aggregates on numbers, except comparisons.
#[must_use]
pub fn functions() -> Vec<Function> {
    [
        integer::functions(),
        float::functions(),
        functions::functions(),
        aggregate::functions(),
        template::functions(),
    ]
    .concat()
}

/// Returns whether C's `isspace` holds, which unlike Rust's includes the vertical tab.
pub(crate) fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t'..='\r')
}

fn trim(text: &str) -> &str {
    text.trim_matches(is_space)
}

fn is_overflow(error: &ParseIntError) -> bool {
    matches!(error.kind(), IntErrorKind::PosOverflow | IntErrorKind::NegOverflow)
}

fn invalid_text(ty: Type, text: &str) -> SqlError {
    SqlError::new(code::BAD_TEXT, format!("invalid input syntax for type {ty}: \"{text}\""))
}

fn invalid_argument<T>(code: &'static str, message: &str) -> Result<T> {
    Err(SqlError::new(code, message))
}

pub(crate) fn division_by_zero() -> SqlError {
    SqlError::new(code::DIVISION_BY_ZERO, "division by zero")
}

/// Takes the next field of a value in binary format.
pub(crate) fn take_bytes<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N]> {
    let short = || SqlError::new(code::PROTOCOL, "insufficient data left in message");
    let (field, rest) = bytes.split_first_chunk().ok_or_else(short)?;
    *bytes = rest;
    Ok(*field)
}

/// Checks that nothing follows a value in binary format.
pub(crate) fn check_consumed(rest: &[u8]) -> Result<()> {
    if rest.is_empty() { Ok(()) } else { invalid_argument("22P03", "incorrect binary data format") }
}

/// Creates the error for a value that does not belong to the type that the caller named.
pub(crate) fn mismatch(ty: Type) -> SqlError {
    SqlError::internal(format!("unexpected value for type {ty}"))
}
