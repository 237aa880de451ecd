//! The text form of arrays (section 8.15.6 of the PostgreSQL manual).

use super::{is_space, parse_text, to_text, write_quoted};
use crate::array::{Builder, multidimensional};
use crate::{Array, Datum, Environment, Result, SqlError, Type, code};

pub(super) fn parse(text: &str, element: Type, env: &dyn Environment) -> Result<Datum> {
    let malformed =
        || SqlError::new(code::BAD_TEXT, format!("malformed array literal: \"{text}\""));
    let mut rest = text.trim_matches(is_space);
    let mut bounds = None;
    if let Some(decorated) = rest.strip_prefix('[') {
        let (range, after) = decorated.split_once(']').ok_or_else(malformed)?;
        let after = after.trim_start_matches(is_space);
        if after.starts_with('[') {
            return Err(multidimensional());
        }
        let (lower, upper) = range.split_once(':').unwrap_or(("1", range));
        let (lower, upper) =
            lower.parse::<i32>().ok().zip(upper.parse::<i32>().ok()).ok_or_else(malformed)?;
        if upper < lower {
            return Err(SqlError::new("2202E", "upper bound cannot be less than lower bound"));
        }
        bounds = Some((lower, i64::from(upper) - i64::from(lower) + 1));
        rest = after.strip_prefix('=').ok_or_else(malformed)?.trim_start_matches(is_space);
    }
    let body =
        rest.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).ok_or_else(malformed)?;
    rest = body.trim_start_matches(is_space);
    if rest.starts_with('{') {
        return Err(multidimensional());
    }
    let mut builder = Builder::default();
    while !rest.is_empty() {
        if builder.len() > 0 {
            rest = rest.strip_prefix(',').ok_or_else(malformed)?;
        }
        let value = match read_element(&mut rest).ok_or_else(malformed)? {
            (text, false) if text.eq_ignore_ascii_case("null") => Datum::Null,
            (text, _) => parse_text(&text, element, env)?,
        };
        builder.push(value, env)?;
    }
    match bounds {
        Some((_, length)) if length != builder.len() as i64 => Err(malformed()),
        _ => builder.finish(bounds.map_or(1, |(lower, _)| lower)),
    }
}

/// Reads up to the next comma. Returns the element's text, and whether it had quotes or escapes.
fn read_element(rest: &mut &str) -> Option<(String, bool)> {
    let start = rest.trim_start_matches(is_space);
    let is_quoted = start.starts_with('"');
    let mut characters = start.get(usize::from(is_quoted)..)?.chars();
    let (mut text, mut escaped_length) = (String::new(), 0);
    loop {
        *rest = characters.as_str();
        match characters.next() {
            Some('\\') => {
                text.push(characters.next()?);
                escaped_length = text.len();
            }
            Some('"') if is_quoted => {
                *rest = characters.as_str().trim_start_matches(is_space);
                return Some((text, true));
            }
            None | Some(',') if !is_quoted => break,
            Some('"' | '{' | '}') if !is_quoted => return None,
            character => text.push(character?),
        }
    }
    text.truncate(text.trim_end_matches(is_space).len().max(escaped_length));
    (!text.is_empty()).then_some((text, escaped_length > 0))
}

pub(super) fn write(
    array: &Array,
    element: Type,
    env: &dyn Environment,
    out: &mut String,
) -> Result<()> {
    let start = out.len();
    if array.lower != 1 && !array.elements.is_empty() {
        out.push_str(&format!("[{}:{}]=", array.lower, array.upper()));
    }
    out.push('{');
    for (index, value) in array.elements.iter().enumerate() {
        env.check_interrupt()?;
        out.extend((index > 0).then_some(','));
        if value.is_null() {
            out.push_str("NULL");
            continue;
        }
        let text = to_text(value, element, env)?;
        let is_special = |character| is_space(character) || "\"\\{},".contains(character);
        if text.is_empty() || text.eq_ignore_ascii_case("null") || text.contains(is_special) {
            write_quoted(&text, |_| '\\', env, out)?;
        } else {
            out.push_str(&text);
        }
        env.check_value_size(out.len() - start)?;
    }
    out.push('}');
    Ok(())
}
