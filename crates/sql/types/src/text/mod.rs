//! The functions and operators on strings (sections 9.4, 9.5 and 9.7 of the PostgreSQL manual).
//!
//! Strings are ordered by code point, and their case and character classes are those of the locale
//! `C.utf8`. Positions count from 1, in characters for `text` and in bytes for `bytea`.

mod binary;
mod characters;
mod format;
mod keywords;
mod like;
mod regex;
mod regexp;
mod strings;

pub use format::quote_literal;
pub use keywords::{Reservation, quote_identifier, reservation};

use crate::function::{Call, Function};
use crate::{Environment, Result, SqlError, Type};

pub(crate) fn functions() -> Vec<Function> {
    [
        strings::functions(),
        binary::functions(),
        format::functions(),
        like::functions(),
        regexp::functions(),
    ]
    .concat()
}

/// Splits a string after `count` characters, or at its end if it has fewer.
pub(crate) fn split_at_char(text: &str, count: usize) -> (&str, &str) {
    if count >= text.len() {
        return (text, "");
    }
    text.split_at(text.char_indices().nth(count).map_or(text.len(), |(offset, _)| offset))
}

/// Joins strings, and stops as soon as the result is too large.
pub(crate) fn join<S: AsRef<str>>(
    parts: impl IntoIterator<Item = Result<S>>,
    separator: &str,
    env: &dyn Environment,
) -> Result<String> {
    let mut text = String::new();
    for (index, part) in parts.into_iter().enumerate() {
        append(&mut text, if index > 0 { separator } else { "" }, env)?;
        append(&mut text, part?.as_ref(), env)?;
    }
    Ok(text)
}

/// Appends to a string, unless the result would be too large or the statement is cancelled.
fn append(text: &mut String, part: &str, env: &dyn Environment) -> Result<()> {
    env.check_interrupt()?;
    env.check_value_size(text.len() + part.len())?;
    text.push_str(part);
    Ok(())
}

/// Refuses a match of a `name` if it depends on the case or class of characters outside ASCII,
/// because a `name` has the collation "C" unless a `COLLATE` clause says otherwise.
fn check_name_collation(call: &Call<'_>, ignores_case: bool) -> Result<()> {
    if call.ty(0)? != Type::NAME || call.text(0)?.is_ascii() {
        return Ok(());
    }
    let pattern = call.text(1)?;
    let has_class = ["[:", "(?i", r"\w", r"\s", r"\m", r"\y"]
        .iter()
        .any(|token| pattern.to_ascii_lowercase().contains(token));
    let has_case = |c: char| !c.is_ascii() && (c.is_lowercase() || c.is_uppercase());
    match has_class || ignores_case && pattern.contains(has_case) {
        true => Err(SqlError::not_supported(
            "character classes and case folding in a name outside ASCII are not supported",
        )),
        false => Ok(()),
    }
}

/// Converts a count of characters or bytes, of which a negative one stands for none.
fn clamp_count(count: i64) -> usize {
    usize::try_from(count).unwrap_or(0)
}

fn character_count(text: &str) -> i64 {
    text.chars().count() as i64
}
