//! The functions that measure, cut, search and join `text` (section 9.4 of the PostgreSQL manual).

use super::characters::{is_alphanumeric, to_lower, to_upper};
use super::{append, character_count, clamp_count, join, split_at_char};
use crate::function::Param::{NonArray, Of};
use crate::function::{Accumulator, Body, Call, Function, RowSet, ScalarFn};
use crate::{Datum, Result, SqlError, Type, array, cast, code};
use std::collections::{HashMap, HashSet};

const TEXT: Type = Type::TEXT;
const INT4: Type = Type::INT4;

pub(super) fn functions() -> Vec<Function> {
    let mut functions = vec![
        Function::scalar("||", &[TEXT, TEXT], TEXT, concatenate),
        Function::scalar("textcat", &[TEXT, TEXT], TEXT, concatenate),
        Function::new("||", &[Of(TEXT), NonArray], TEXT, Body::Scalar(concatenate)).stable(),
        Function::new("||", &[NonArray, Of(TEXT)], TEXT, Body::Scalar(concatenate)).stable(),
        Function::scalar("upper", &[TEXT], TEXT, |call| {
            Ok(call.text(0)?.chars().map(to_upper).collect::<String>().into())
        }),
        Function::scalar("lower", &[TEXT], TEXT, |call| {
            Ok(call.text(0)?.chars().map(to_lower).collect::<String>().into())
        }),
        Function::scalar("initcap", &[TEXT], TEXT, initcap),
        Function::scalar("reverse", &[TEXT], TEXT, |call| {
            Ok(call.text(0)?.chars().rev().collect::<String>().into())
        }),
        Function::scalar("bit_length", &[TEXT], INT4, |call| {
            Ok((call.text(0)?.len() as i64 * 8).into())
        }),
        Function::scalar("ascii", &[TEXT], INT4, |call| {
            Ok(call.text(0)?.chars().next().map_or(0, u32::from).into())
        }),
        Function::scalar("chr", &[INT4], TEXT, chr),
        Function::scalar("to_hex", &[INT4], TEXT, |call| {
            Ok(format!("{:x}", call.int(0)? as i32).into())
        }),
        Function::scalar("to_hex", &[Type::INT8], TEXT, |call| {
            Ok(format!("{:x}", call.int(0)?).into())
        }),
        Function::scalar("left", &[TEXT, INT4], TEXT, |call| {
            Ok(cut(call.text(0)?, call.int(1)?, call.int(1)? < 0).0.into())
        }),
        Function::scalar("right", &[TEXT, INT4], TEXT, right),
        Function::scalar("repeat", &[TEXT, INT4], TEXT, repeat),
        Function::scalar("replace", &[TEXT; 3], TEXT, replace),
        Function::scalar("translate", &[TEXT; 3], TEXT, translate),
        Function::scalar("split_part", &[TEXT, TEXT, INT4], TEXT, split_part),
        Function::new("string_agg", &[TEXT; 2], TEXT, Body::Aggregate(|| Box::new(Joined(None))))
            .accepts_null(),
        Function::new(
            "string_agg",
            &[Type::BYTEA; 2],
            Type::BYTEA,
            Body::Aggregate(|| Box::new(Joined(None))),
        )
        .accepts_null(),
    ];
    functions.extend(families());
    functions
}

/// Returns the functions that have several names or signatures.
fn families() -> Vec<Function> {
    let mut functions = Vec::new();
    let mut add = |names: &[&'static str], signatures: &[&[Type]], result, body: ScalarFn| {
        functions.extend(names.iter().flat_map(|name| {
            signatures.iter().map(move |params| Function::scalar(name, params, result, body))
        }));
    };
    add(&["length", "char_length", "character_length"], &[&[TEXT], &[Type::BPCHAR]], INT4, length);
    add(&["octet_length"], &[&[TEXT], &[Type::BPCHAR]], INT4, |call| {
        Ok((call.text(0)?.len() as i64).into())
    });
    add(&["substring", "substr"], &[&[TEXT, INT4], &[TEXT, INT4, INT4]], TEXT, substring);
    add(&["overlay"], &[&[TEXT, TEXT, INT4], &[TEXT, TEXT, INT4, INT4]], TEXT, overlay);
    add(&["position", "strpos"], &[&[TEXT; 2]], INT4, position);
    add(&["starts_with", "^@"], &[&[TEXT; 2]], Type::BOOL, |call| {
        Ok(call.text(0)?.starts_with(call.text(1)?).into())
    });
    add(&["ltrim"], &[&[TEXT], &[TEXT; 2]], TEXT, |call| {
        Ok(call.text(0)?.trim_start_matches(trimmed(call)?).into())
    });
    add(&["rtrim"], &[&[TEXT], &[TEXT; 2]], TEXT, |call| {
        Ok(call.text(0)?.trim_end_matches(trimmed(call)?).into())
    });
    add(&["btrim"], &[&[TEXT], &[TEXT; 2]], TEXT, |call| {
        Ok(call.text(0)?.trim_matches(trimmed(call)?).into())
    });
    add(&["lpad"], &[&[TEXT, INT4], &[TEXT, INT4, TEXT]], TEXT, |call| {
        pad(call).map(|(text, fill)| (fill + text).into())
    });
    add(&["rpad"], &[&[TEXT, INT4], &[TEXT, INT4, TEXT]], TEXT, |call| {
        pad(call).map(|(text, fill)| [text, &fill].concat().into())
    });
    for params in [&[TEXT; 2][..], &[TEXT; 3]] {
        functions.push(
            Function::scalar("string_to_array", params, TEXT.array(), to_array).accepts_null(),
        );
        functions.push(
            Function::new("string_to_table", params, TEXT, Body::Set(to_table)).accepts_null(),
        );
    }
    functions
}

fn concatenate(call: &Call<'_>) -> Result<Datum> {
    let as_text = |index| cast::cast(call.arg(index)?.clone(), call.ty(index)?, TEXT, call.env);
    let texts = Call { args: &[as_text(0)?, as_text(1)?], ..*call };
    let (left, right) = (texts.text(0)?, texts.text(1)?);
    call.env.check_value_size(left.len() + right.len())?;
    Ok([left, right].concat().into())
}

fn length(call: &Call<'_>) -> Result<Datum> {
    let text = call.text(0)?;
    Ok(character_count(if call.ty(0)? == Type::BPCHAR { text.trim_end_matches(' ') } else { text })
        .into())
}

fn initcap(call: &Call<'_>) -> Result<Datum> {
    let characters = call.text(0)?.chars().scan(false, |is_in_word, character| {
        let convert = if std::mem::replace(is_in_word, is_alphanumeric(character)) {
            to_lower
        } else {
            to_upper
        };
        Some(convert(character))
    });
    Ok(characters.collect::<String>().into())
}

fn chr(call: &Call<'_>) -> Result<Datum> {
    let number = u32::try_from(call.int(0)?)
        .map_err(|_| SqlError::new(code::BAD_VALUE, "character number must be positive"))?;
    match char::from_u32(number) {
        Some('\0') => Err(SqlError::new(code::LIMIT_EXCEEDED, "null character not permitted")),
        Some(character) => Ok(character.to_string().into()),
        None => Err(SqlError::new(
            code::LIMIT_EXCEEDED,
            format!("requested character not valid for encoding: {number}"),
        )),
    }
}

/// Splits a string at a distance from its start or from its end.
fn cut(text: &str, distance: i64, from_end: bool) -> (&str, &str) {
    split_at_char(
        text,
        clamp_count(if from_end { character_count(text) - distance.abs() } else { distance.abs() }),
    )
}

fn right(call: &Call<'_>) -> Result<Datum> {
    let count = call.int(1)?;
    Ok(cut(call.text(0)?, count, count >= 0).1.into())
}

/// Returns how many units `substring` skips, and how many it then takes at most.
pub(super) fn substring_extent(call: &Call<'_>) -> Result<(usize, usize)> {
    let start = call.int(1)?;
    let taken = match call.optional(2, Call::int)? {
        Some(..0) => return Err(negative_length()),
        Some(length) => clamp_count(start + length - start.max(1)),
        None => usize::MAX,
    };
    Ok((clamp_count(start - 1), taken))
}

/// Returns how many units `overlay` keeps before the new part, and at which offset it resumes.
pub(super) fn overlay_extent(call: &Call<'_>, new_length: i64) -> Result<(usize, usize)> {
    let start = call.int(2)?;
    let end = start + call.optional(3, Call::int)?.unwrap_or(new_length);
    if start < 1 {
        return Err(negative_length());
    }
    if end > i32::MAX.into() {
        return Err(SqlError::new(code::OUT_OF_RANGE, "integer out of range"));
    }
    Ok((clamp_count(start - 1), clamp_count(end - 1)))
}

fn negative_length() -> SqlError {
    SqlError::new("22011", "negative substring length not allowed")
}

fn substring(call: &Call<'_>) -> Result<Datum> {
    let (skipped, taken) = substring_extent(call)?;
    Ok(split_at_char(split_at_char(call.text(0)?, skipped).1, taken).0.into())
}

fn overlay(call: &Call<'_>) -> Result<Datum> {
    let (text, new) = (call.text(0)?, call.text(1)?);
    let (kept, resumed) = overlay_extent(call, character_count(new))?;
    join([split_at_char(text, kept).0, new, split_at_char(text, resumed).1].map(Ok), "", call.env)
        .map(Datum::from)
}

fn position(call: &Call<'_>) -> Result<Datum> {
    Ok(call
        .text(0)?
        .split_once(call.text(1)?)
        .map_or(0, |(before, _)| character_count(before) + 1)
        .into())
}

/// Returns the test for the characters that a trim function removes.
fn trimmed(call: &Call<'_>) -> Result<impl Fn(char) -> bool + use<>> {
    let characters: Option<HashSet<char>> =
        call.optional(1, Call::text)?.map(|text| text.chars().collect());
    Ok(move |character| {
        characters.as_ref().map_or(character == ' ', |set| set.contains(&character))
    })
}

/// Returns the string, cut to the wanted length, and the filling that brings it up to that length.
fn pad<'a>(call: &Call<'a>) -> Result<(&'a str, String)> {
    let (length, fill) = (clamp_count(call.int(1)?), call.optional(2, Call::text)?.unwrap_or(" "));
    let text = split_at_char(call.text(0)?, length).0;
    let (missing, fill_length) = (length - text.chars().count(), fill.chars().count().max(1));
    let rest = split_at_char(fill, missing % fill_length).0;
    call.env.check_value_size(
        text.len() + fill.len().saturating_mul(missing / fill_length) + rest.len(),
    )?;
    Ok((text, fill.repeat(missing / fill_length) + rest))
}

fn repeat(call: &Call<'_>) -> Result<Datum> {
    let (text, count) = (call.text(0)?, clamp_count(call.int(1)?));
    call.env.check_value_size(text.len().saturating_mul(count))?;
    Ok(text.repeat(count).into())
}

fn replace(call: &Call<'_>) -> Result<Datum> {
    join(fields(call.text(0)?, call.text(1)?).map(Ok), call.text(2)?, call.env).map(Datum::from)
}

fn translate(call: &Call<'_>) -> Result<Datum> {
    let (mut replacements, mut targets) = (HashMap::new(), call.text(2)?.chars());
    for source in call.text(1)?.chars() {
        replacements.entry(source).or_insert(targets.next());
    }
    let mut text = String::new();
    for character in
        call.text(0)?.chars().filter_map(|c| replacements.get(&c).copied().unwrap_or(Some(c)))
    {
        append(&mut text, character.encode_utf8(&mut [0; 4]), call.env)?;
    }
    Ok(text.into())
}

/// Splits a string at a delimiter. An empty delimiter occurs nowhere.
fn fields<'a>(text: &'a str, delimiter: &'a str) -> impl Iterator<Item = &'a str> {
    text.splitn(if delimiter.is_empty() { 1 } else { usize::MAX }, delimiter)
}

fn split_part(call: &Call<'_>) -> Result<Datum> {
    let (text, delimiter) = (call.text(0)?, call.text(1)?);
    let offset = match call.int(2)? {
        0 => return Err(SqlError::new(code::BAD_VALUE, "field position must not be zero")),
        position @ 1.. => position - 1,
        position => fields(text, delimiter).count() as i64 + position,
    };
    Ok(usize::try_from(offset)
        .ok()
        .and_then(|offset| fields(text, delimiter).nth(offset))
        .unwrap_or("")
        .into())
}

fn to_array(call: &Call<'_>) -> Result<Datum> {
    let null = call.optional(2, Call::text)?;
    let element = |field| Datum::from(Some(field).filter(|field| Some(*field) != null));
    match (call.optional(0, Call::text)?, call.optional(1, Call::text)?) {
        (None, _) => Ok(Datum::Null),
        (Some(""), _) => array::build(1, [], call.env),
        (Some(text), None) => {
            array::build(1, text.split_inclusive(|_| true).map(element), call.env)
        }
        (Some(text), Some(delimiter)) => {
            array::build(1, fields(text, delimiter).map(element), call.env)
        }
    }
}

fn to_table(call: &Call<'_>) -> Result<RowSet> {
    Ok(array::rows(to_array(call)?))
}

/// The state of `string_agg`, for `text` and `bytea` alike.
struct Joined(Option<Vec<u8>>);

impl Accumulator for Joined {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        let bytes = |index| match call.args.get(index) {
            Some(Datum::Text(text)) => Some(text.as_bytes()),
            Some(Datum::Bytes(bytes)) => Some(&**bytes),
            _ => None,
        };
        let Some(value) = bytes(0) else { return Ok(()) };
        let separator = bytes(1).filter(|_| self.0.is_some()).unwrap_or_default();
        call.env.check_value_size(self.heap_bytes() + separator.len() + value.len())?;
        let joined = self.0.get_or_insert_default();
        joined.extend_from_slice(separator);
        joined.extend_from_slice(value);
        Ok(())
    }

    fn finish(&self, call: &Call<'_>) -> Result<Datum> {
        let convert = |bytes: &[u8]| {
            if call.result == TEXT {
                Datum::text(String::from_utf8_lossy(bytes))
            } else {
                bytes.into()
            }
        };
        Ok(self.0.as_deref().map(convert).into())
    }

    fn heap_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, Vec::len)
    }
}
