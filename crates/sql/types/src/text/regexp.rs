//! The operators and functions on POSIX regular expressions (section 9.7.3 of the PostgreSQL
//! manual).

use super::like::similar_to_regex;
use super::regex::{Options, Regex, Search, Span};
use super::{append, character_count, check_name_collation, clamp_count, split_at_char};
use crate::array::{self, Builder};
use crate::function::{Body, Call, Function, RowSet, ScalarFn, single_column};
use crate::{Datum, Result, SqlError, Type, code};
use std::sync::Arc;

const TEXT: Type = Type::TEXT;
const INT4: Type = Type::INT4;

pub(super) fn functions() -> Vec<Function> {
    let mut functions = Vec::new();
    let operators: [(_, ScalarFn); 4] = [
        ("~", |call| Ok(is_match(call, "")?.into())),
        ("!~", |call| Ok((!is_match(call, "")?).into())),
        ("~*", |call| Ok(is_match(call, "i")?.into())),
        ("!~*", |call| Ok((!is_match(call, "i")?).into())),
    ];
    for (name, body) in operators {
        functions.extend(
            [TEXT, Type::NAME, Type::BPCHAR]
                .map(|ty| Function::scalar(name, &[ty, TEXT], Type::BOOL, body)),
        );
    }
    functions.push(Function::scalar("substring", &[TEXT; 3], TEXT, substring).accepts_null());
    // Each has an overload for every prefix of its parameters that has the required ones.
    let mut add = |name, params: &[Type], required: usize, result: Type, body| {
        let prefixes = (required..=params.len()).filter_map(|length| params.get(..length));
        functions.extend(prefixes.map(|params| Function::new(name, params, result, body)));
    };
    add("substring", &[TEXT; 2], 2, TEXT, Body::Scalar(substring));
    add(
        "regexp_like",
        &[TEXT; 3],
        2,
        Type::BOOL,
        Body::Scalar(|call| Ok(is_match(call, flags(call, 2)?)?.into())),
    );
    add("regexp_match", &[TEXT; 3], 2, TEXT.array(), Body::Scalar(first_match));
    add("regexp_matches", &[TEXT; 3], 2, TEXT.array(), Body::Set(all_matches));
    add("regexp_split_to_array", &[TEXT; 3], 2, TEXT.array(), Body::Scalar(split));
    add(
        "regexp_split_to_table",
        &[TEXT; 3],
        2,
        TEXT,
        Body::Set(|call| split(call).map(array::rows)),
    );
    add("regexp_count", &[TEXT, TEXT, INT4, TEXT], 2, INT4, Body::Scalar(count));
    add("regexp_substr", &[TEXT, TEXT, INT4, INT4, TEXT, INT4], 2, TEXT, Body::Scalar(substr));
    add("regexp_instr", &[TEXT, TEXT, INT4, INT4, INT4, TEXT, INT4], 2, INT4, Body::Scalar(instr));
    add(
        "regexp_replace",
        &[TEXT; 4],
        3,
        TEXT,
        Body::Scalar(|call| replace(call, 1, None, flags(call, 3)?)),
    );
    let replace_from: ScalarFn = |call| {
        let occurrence = (!call.is_null(4)).then(|| parameter(call, 4, "n", 0)).transpose()?;
        replace(call, parameter(call, 3, "start", 1)?, occurrence, flags(call, 5)?)
    };
    add(
        "regexp_replace",
        &[TEXT, TEXT, TEXT, INT4, INT4, TEXT],
        4,
        TEXT,
        Body::Scalar(replace_from),
    );
    functions
}

fn flags<'a>(call: &Call<'a>, index: usize) -> Result<&'a str> {
    Ok(call.optional(index, Call::text)?.unwrap_or(""))
}

/// Returns an optional integer argument, whose least value is also its default.
fn parameter(call: &Call<'_>, index: usize, name: &str, least: i64) -> Result<usize> {
    match call.optional(index, Call::int)?.unwrap_or(least) {
        value if value < least => Err(invalid_parameter(name, value)),
        value => Ok(clamp_count(value)),
    }
}

fn invalid_parameter(name: &str, value: i64) -> SqlError {
    SqlError::new(code::BAD_VALUE, format!("invalid value for parameter \"{name}\": {value}"))
}

/// Compiles the second argument. `flags` may include `g` only if the function `takes_global`.
fn compile(call: &Call<'_>, flags: &str, takes_global: bool) -> Result<Arc<Regex>> {
    let mut options = Options::default();
    for flag in flags.chars() {
        if !(flag == 'g' && takes_global || options.set(flag)?) {
            return Err(SqlError::new(
                code::BAD_VALUE,
                format!("invalid regular expression option: \"{flag}\""),
            ));
        }
    }
    Regex::compile(call.text(1)?, options)
}

/// Starts a search of the first argument at a character position.
fn search<'a>(call: &Call<'a>, regex: &'a Regex, position: usize) -> Result<Search<'a>> {
    let text = call.text(0)?;
    let before = split_at_char(text, position - 1).0;
    let start = (before.chars().count() == position - 1).then_some(before.len());
    Ok(Search::new(regex, text, start, call.env))
}

fn slice(text: &str, span: Span) -> &str {
    text.get(span).unwrap_or_default()
}

fn is_match(call: &Call<'_>, flags: &str) -> Result<bool> {
    check_name_collation(call, flags == "i")?;
    search(call, &*compile(call, flags, false)?, 1)?.is_match()
}

/// Returns the groups of a match, or the match itself if the expression has no group.
fn groups_or_match(search: &mut Search<'_>, span: Span) -> Result<Vec<Option<Span>>> {
    let groups = search.groups(span.clone())?;
    Ok(if groups.is_empty() { vec![Some(span)] } else { groups })
}

/// Returns the groups of the next match as an array.
fn next_groups(call: &Call<'_>, search: &mut Search<'_>) -> Result<Option<Datum>> {
    let (text, Some(span)) = (call.text(0)?, search.next_match()?) else { return Ok(None) };
    let groups = groups_or_match(search, span)?
        .into_iter()
        .map(|group| group.map(|span| slice(text, span)).into());
    array::build(1, groups, call.env).map(Some)
}

/// `substring(text FROM regex)`, or `substring(text SIMILAR pattern ESCAPE escape)`.
fn substring(call: &Call<'_>) -> Result<Datum> {
    if call.args.iter().skip(1).any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    let regex = match call.optional(2, Call::text)? {
        Some(escape) => {
            // PostgreSQL translates the pattern, and so checks it, also for a NULL string.
            let pattern = similar_to_regex(call.text(1)?, escape, call.env)?;
            if call.is_null(0) {
                return Ok(Datum::Null);
            }
            Regex::compile(&pattern, Options::default())?
        }
        None => compile(call, "", false)?,
    };
    let mut search = search(call, &regex, 1)?;
    let (text, Some(span)) = (call.text(0)?, search.next_match()?) else { return Ok(Datum::Null) };
    Ok(groups_or_match(&mut search, span)?
        .into_iter()
        .next()
        .flatten()
        .map(|span| slice(text, span))
        .into())
}

fn first_match(call: &Call<'_>) -> Result<Datum> {
    let regex = compile(call, flags(call, 2)?, false)?;
    Ok(next_groups(call, &mut search(call, &regex, 1)?)?.into())
}

fn all_matches(call: &Call<'_>) -> Result<RowSet> {
    let flags = flags(call, 2)?;
    let regex = compile(call, flags, true)?;
    let (mut search, mut rows) = (search(call, &regex, 1)?, Builder::default());
    while (rows.len() == 0 || flags.contains('g'))
        && let Some(groups) = next_groups(call, &mut search)?
    {
        rows.push(groups, call.env)?;
    }
    Ok(single_column(rows.into_elements()))
}

fn split(call: &Call<'_>) -> Result<Datum> {
    let (text, regex) = (call.text(0)?, compile(call, flags(call, 2)?, false)?);
    let (mut search, mut fields, mut start) = (search(call, &regex, 1)?, Builder::default(), 0);
    while let Some(span) = search.next_match()? {
        // An empty match does not split at either end, or directly after another match.
        if span.start < text.len() && span.end > start {
            fields.push(slice(text, start..span.start).into(), call.env)?;
            start = span.end;
        }
    }
    fields.push(slice(text, start..text.len()).into(), call.env)?;
    fields.finish(1)
}

fn count(call: &Call<'_>) -> Result<Datum> {
    let (start, regex) = (parameter(call, 2, "start", 1)?, compile(call, flags(call, 3)?, false)?);
    let (mut search, mut count) = (search(call, &regex, start)?, 0);
    while search.next_match()?.is_some() {
        count += 1;
    }
    Ok(Datum::Int(count))
}

/// Finds what `regexp_substr` and `regexp_instr` ask for. The group number follows the flags.
fn locate(call: &Call<'_>, flags_index: usize) -> Result<Option<Span>> {
    let (start, occurrence) = (parameter(call, 2, "start", 1)?, parameter(call, 3, "n", 1)?);
    let group = parameter(call, flags_index + 1, "subexpr", 0)?;
    let regex = compile(call, flags(call, flags_index)?, false)?;
    let mut search = search(call, &regex, start)?;
    let found = std::iter::from_fn(|| search.next_match().transpose())
        .zip(1..)
        .find(|(span, n)| span.is_err() || *n == occurrence);
    match (found.map(|(span, _)| span).transpose()?, group.checked_sub(1)) {
        (Some(span), Some(index)) => {
            Ok(groups_or_match(&mut search, span)?.into_iter().nth(index).flatten())
        }
        (span, _) => Ok(span),
    }
}

fn substr(call: &Call<'_>) -> Result<Datum> {
    let text = call.text(0)?;
    Ok(locate(call, 4)?.map(|span| slice(text, span)).into())
}

fn instr(call: &Call<'_>) -> Result<Datum> {
    let (text, end_option) = (call.text(0)?, call.optional(4, Call::int)?.unwrap_or(0));
    if !matches!(end_option, 0 | 1) {
        return Err(invalid_parameter("endoption", end_option));
    }
    let offset = locate(call, 5)?.map(|span| if end_option == 1 { span.end } else { span.start });
    Ok(offset.map_or(0, |offset| character_count(slice(text, 0..offset)) + 1).into())
}

/// Replaces one occurrence, or all if that is 0. If it is not given, the flag `g` decides.
fn replace(call: &Call<'_>, start: usize, occurrence: Option<usize>, flags: &str) -> Result<Datum> {
    let (text, regex) = (call.text(0)?, compile(call, flags, true)?);
    let occurrence = occurrence.unwrap_or(usize::from(!flags.contains('g')));
    let (mut search, mut out, mut copied, mut found) =
        (search(call, &regex, start)?, String::new(), 0, 0);
    while (occurrence == 0 || found < occurrence)
        && let Some(span) = search.next_match()?
    {
        found += 1;
        if found >= occurrence {
            append(&mut out, slice(text, copied..span.start), call.env)?;
            copied = span.end;
            append_replacement(call, &mut search, &span, &mut out)?;
        }
    }
    append(&mut out, slice(text, copied..text.len()), call.env)?;
    Ok(out.into())
}

/// Appends the third argument, in which `\&` stands for the match and `\1` to `\9` for its groups.
fn append_replacement(
    call: &Call<'_>,
    search: &mut Search<'_>,
    span: &Span,
    out: &mut String,
) -> Result<()> {
    let (text, mut rest) = (call.text(0)?, call.text(2)?);
    let groups = if rest.contains('\\') { search.groups(span.clone())? } else { Vec::new() };
    while let Some((literal, escape)) = rest.split_once('\\') {
        let (part, length) = match escape.as_bytes().first() {
            Some(digit @ b'1'..=b'9') => {
                let group = groups.get(usize::from(digit - b'1')).cloned().flatten();
                (slice(text, group.unwrap_or_default()), 1)
            }
            Some(b'&') => (slice(text, span.clone()), 1),
            next => ("\\", usize::from(next == Some(&b'\\'))),
        };
        append(out, literal, call.env)?;
        append(out, part, call.env)?;
        rest = escape.split_at(length).1;
    }
    append(out, rest, call.env)
}
