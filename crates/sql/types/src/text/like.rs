//! `LIKE`, `ILIKE`, and the translation of `SIMILAR TO` (section 9.7 of the PostgreSQL manual).

use super::characters::to_lower;
use super::check_name_collation;
use crate::function::{Body, Call, Function, ScalarFn};
use crate::{Datum, Environment, Result, SqlError, Type};

const TEXT: Type = Type::TEXT;
const BAD_ESCAPE: &str = "22025";

pub(super) fn functions() -> Vec<Function> {
    let mut functions = vec![
        Function::scalar("like_escape", &[TEXT; 2], TEXT, like_escape),
        Function::new("like_escape", &[Type::BYTEA; 2], Type::BYTEA, Body::Unsupported),
        Function::scalar("similar_to_escape", &[TEXT], TEXT, similar_to_escape),
        Function::scalar("similar_to_escape", &[TEXT; 2], TEXT, similar_to_escape),
    ];
    let operators: [(_, ScalarFn); 4] = [
        ("~~", |call| Ok(like(call)?.into())),
        ("!~~", |call| Ok((!like(call)?).into())),
        ("~~*", |call| Ok(ilike(call)?.into())),
        ("!~~*", |call| Ok((!ilike(call)?).into())),
    ];
    for (name, body) in operators {
        functions.extend(
            [TEXT, Type::NAME, Type::BPCHAR]
                .map(|ty| Function::scalar(name, &[ty, TEXT], Type::BOOL, body)),
        );
        functions.extend(
            (!name.ends_with('*'))
                .then(|| Function::scalar(name, &[Type::BYTEA; 2], Type::BOOL, body)),
        );
    }
    functions
}

fn like(call: &Call<'_>) -> Result<bool> {
    match call.arg(0)? {
        Datum::Bytes(bytes) => matches(bytes, call.bytes(1)?, |_| 1, call.env),
        _ => matches(call.text(0)?.as_bytes(), call.text(1)?.as_bytes(), utf8_width, call.env),
    }
}

fn ilike(call: &Call<'_>) -> Result<bool> {
    check_name_collation(call, true)?;
    let lower = |index| call.text(index).map(|text| text.chars().map(to_lower).collect::<String>());
    matches(lower(0)?.as_bytes(), lower(1)?.as_bytes(), utf8_width, call.env)
}

/// Returns the length of the character that begins with this byte.
fn utf8_width(first: u8) -> usize {
    first.leading_ones().max(1) as usize
}

/// Matches a pattern. After a mismatch only the last `%` needs to take one more character.
fn matches(
    mut text: &[u8],
    mut pattern: &[u8],
    width: fn(u8) -> usize,
    env: &dyn Environment,
) -> Result<bool> {
    fn after_character(text: &[u8], width: fn(u8) -> usize) -> &[u8] {
        text.first().and_then(|first| text.get(width(*first)..)).unwrap_or_default()
    }
    let mut retry = None;
    while let [byte, text_rest @ ..] = text {
        (text, pattern) = match pattern {
            [b'%'] => return Ok(true),
            [b'%', rest @ ..] => *retry.insert((text, rest)),
            [b'_', rest @ ..] => (after_character(text, width), rest),
            [b'\\'] => return Err(trailing_escape()),
            [b'\\', literal, rest @ ..] if literal == byte => (text_rest, rest),
            [literal, rest @ ..] if literal == byte && *literal != b'\\' => (text_rest, rest),
            _ => {
                let Some((text, pattern)) = retry else { return Ok(false) };
                env.check_interrupt()?;
                *retry.insert((after_character(text, width), pattern))
            }
        };
    }
    let rest = || pattern.iter().skip_while(|byte| **byte == b'%');
    // PostgreSQL looks past the wildcards that follow a `%` even when they have used up the text.
    let is_only_wildcards =
        |(_, after): (_, &[u8])| after.iter().rev().skip(1).all(|byte| b"%_".contains(byte));
    if rest().eq(b"\\") && retry.is_some_and(is_only_wildcards) {
        return Err(trailing_escape());
    }
    Ok(rest().next().is_none())
}

fn trailing_escape() -> SqlError {
    SqlError::new(BAD_ESCAPE, "LIKE pattern must not end with escape character")
}

/// Returns the escape character of an `ESCAPE` clause, whose string may be empty.
fn escape_character(text: &str) -> Result<Option<char>> {
    let mut characters = text.chars();
    match (characters.next(), characters.next()) {
        (escape, None) => Ok(escape),
        _ => Err(SqlError::new(BAD_ESCAPE, "invalid escape string")
            .hint("Escape string must be empty or one character.")),
    }
}

/// Rewrites a pattern so that its escape character is the backslash.
fn like_escape(call: &Call<'_>) -> Result<Datum> {
    let escape = escape_character(call.text(1)?)?;
    let (mut pattern, mut is_escaped) = (String::new(), false);
    for character in call.text(0)?.chars() {
        let is_escape = Some(character) == escape && !is_escaped;
        match character {
            _ if is_escape => pattern.push('\\'),
            '\\' if !is_escaped => pattern.push_str("\\\\"),
            _ => pattern.push(character),
        }
        is_escaped = is_escape;
    }
    Datum::from(pattern).within_limit(call.env)
}

fn similar_to_escape(call: &Call<'_>) -> Result<Datum> {
    similar_to_regex(call.text(0)?, call.optional(1, Call::text)?.unwrap_or("\\"), call.env)
        .map(Datum::from)
}

/// Translates an SQL regular expression to a POSIX one. The part between two escaped double quotes
/// becomes the only capturing group.
pub(super) fn similar_to_regex(
    pattern: &str,
    escape: &str,
    env: &dyn Environment,
) -> Result<String> {
    let escape = escape_character(escape)?;
    let mut separators = ["){1,1}?(", "){1,1}(?:"].into_iter();
    let (mut regex, mut characters) = (String::from("^(?:"), pattern.chars());
    // The depth of brackets, and the offset at which the content of the outermost begins.
    let (mut depth, mut content_start) = (0_usize, 0);
    while let Some(character) = characters.next() {
        env.check_value_size(regex.len())?;
        match character {
            _ if Some(character) == escape => match characters.next() {
                Some('"') if depth == 0 => regex.push_str(separators.next().ok_or_else(|| {
                    SqlError::new("2200C", "SQL regular expression may not contain more than two escape-double-quote separators")
                })?),
                Some(escaped) => regex.extend(['\\', escaped]),
                None => {}
            },
            '\\' => regex.push_str("\\\\"),
            '[' => {
                regex.push('[');
                content_start = if depth == 0 { regex.len() } else { content_start };
                depth += 1;
            }
            _ if depth > 0 => {
                // A closing bracket that comes first is a member of the set.
                depth -= usize::from(character == ']' && !matches!(regex.get(content_start..), Some("" | "^")));
                regex.push(character);
            }
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            '(' => regex.push_str("(?:"),
            '.' | '^' | '$' => regex.extend(['\\', character]),
            _ => regex.push(character),
        }
    }
    Ok(regex + ")$")
}
