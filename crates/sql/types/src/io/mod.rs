//! The text and binary forms of values, as the wire protocol and `COPY` carry them.
//!
//! # Invariants
//! NULL has no form: callers handle it. A string is valid UTF-8 and contains no NUL.

mod array;
mod binary;
pub(crate) mod bytea;

pub use binary::{parse_binary, write_binary};

use crate::{Array, BaseType, Datum, Environment, Json, Record, Result, SqlError, Type};
use crate::{code, datetime, enums, json, number};

/// The greatest length of a `name`, in bytes.
pub(crate) const NAME_BYTES_MAX: usize = 63;

/// Parses the text form of a value.
///
/// # Errors
/// 22P02 or another data exception if the text is not a value of the type.
pub fn parse_text(text: &str, ty: Type, env: &dyn Environment) -> Result<Datum> {
    use BaseType as B;
    match ty.base {
        _ if ty.is_array => array::parse(text, ty.element_or_self(), env),
        B::Unknown | B::Text | B::Varchar => Ok(text.into()),
        B::AclItem if text.contains('=') && text.contains('/') => Ok(text.into()),
        B::AclItem | B::PgNodeTree => Err(unsupported_input(ty, text)),
        B::Void => Ok("".into()),
        B::Bpchar => Ok(Datum::Bpchar(text.into())),
        B::Name => Ok(text.split_at(text.floor_char_boundary(NAME_BYTES_MAX)).0.into()),
        B::Char => match text.as_bytes() {
            [b'\\', digits @ ..] if let Some(byte) = bytea::octal(digits) => one_byte_char(byte),
            bytes => one_byte_char(bytes.first().copied().unwrap_or(0)),
        },
        B::Bool => parse_bool(text).map(Datum::Bool).ok_or_else(|| invalid_input(ty, text)),
        B::Int2 | B::Int4 | B::Int8 | B::Float4 | B::Float8 | B::Numeric => {
            number::parse_text(text, ty, env)
        }
        B::Date | B::Time | B::Timestamp | B::Timestamptz | B::Interval => {
            datetime::parse_text(text, ty, env)
        }
        B::Bytea => bytea::parse(text).map(Datum::from),
        B::Uuid => parse_uuid(text).map(Datum::Uuid).ok_or_else(|| invalid_input(ty, text)),
        B::Json => json::validate(text, env).map(|()| text.into()),
        B::Jsonb => Json::parse_within(text, env).map(Datum::from),
        B::Jsonpath => json::normalize_path(text, env).map(Datum::from),
        B::Enum(oid) => enums::parse(text, oid, env),
        B::Record => Err(anonymous_record()),
        B::Oid => parse_oid(text),
        B::Xid => parse_oid(text).map_err(|_| unsupported_input(ty, text)),
        B::Regclass | B::Regtype | B::Regproc | B::Regprocedure | B::Regnamespace | B::Regrole => {
            match text {
                "-" => Ok(Datum::Int(0)),
                _ if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) => {
                    parse_oid(text)
                }
                _ => env.object_id(ty, text).map(Datum::from),
            }
        }
        B::Int2Vector | B::OidVector => {
            env.check_value_size(text.split_ascii_whitespace().count() * size_of::<Datum>())?;
            let elements = text
                .split_ascii_whitespace()
                .map(|word| parse_text(word, ty.element_or_self(), env));
            let elements =
                elements.collect::<Result<_>>().map_err(|_| unsupported_input(ty, text))?;
            Ok(Array { lower: 0, elements }.into())
        }
    }
}

/// Appends the text form of a value.
///
/// # Errors
/// Fails if the text is too large, or the name of an object cannot be read.
pub fn write_text(value: &Datum, ty: Type, env: &dyn Environment, out: &mut String) -> Result<()> {
    match value {
        Datum::Null => return Err(SqlError::internal("NULL has no text form")),
        Datum::Bool(value) => out.push(if *value { 't' } else { 'f' }),
        Datum::Int(oid) if ty.is_oid_alias() => out.push_str(&object_name(*oid as u32, ty, env)?),
        Datum::Int(oid) if matches!(ty, Type::OID | Type::XID) => out.push_str(&oid.to_string()),
        Datum::Int(_) | Datum::Float(_) | Datum::Numeric(_) => {
            number::write_text(value, ty, env, out)?
        }
        Datum::Text(text) | Datum::Bpchar(text) => out.push_str(text),
        Datum::Enum(label) => out.push_str(&label.text),
        Datum::Bytes(bytes) => out.extend(["\\x", &hex::encode(bytes)]),
        Datum::Uuid(bytes) => {
            for (index, digit) in hex::encode(bytes).chars().enumerate() {
                out.extend(matches!(index, 8 | 12 | 16 | 20).then_some('-'));
                out.push(digit);
            }
        }
        Datum::Date(_) | Datum::Time(_) | Datum::Timestamp(_) | Datum::Interval(_) => {
            datetime::write_text(value, ty, env, out)?;
        }
        Datum::Jsonb(json) => out.push_str(&json.to_text(env)?),
        Datum::Array(array) if ty.is_array => array::write(array, ty.element_or_self(), env, out)?,
        Datum::Array(vector) => out.push_str(&vector.join(ty.element_or_self(), " ", None, env)?),
        Datum::Record(record) => write_record(record, env, out)?,
    }
    Ok(())
}

/// Returns the text form of a value.
///
/// # Errors
/// As [`write_text`].
pub fn to_text(value: &Datum, ty: Type, env: &dyn Environment) -> Result<String> {
    let mut text = String::new();
    write_text(value, ty, env, &mut text)?;
    Ok(text)
}

/// Checks that bytes from a client are a valid string.
///
/// # Errors
/// 22021 if they are not UTF-8 or contain a NUL.
pub fn utf8(bytes: &[u8]) -> Result<&str> {
    let invalid = match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => return Ok(text),
        Ok(_) => 0,
        Err(error) => bytes.get(error.valid_up_to()).copied().unwrap_or(0),
    };
    Err(SqlError::new(
        "22021",
        format!("invalid byte sequence for encoding \"UTF8\": 0x{invalid:02x}"),
    ))
}

/// Parses a `boolean`: any unambiguous prefix of its spellings, in either case.
#[must_use]
pub fn parse_bool(text: &str) -> Option<bool> {
    let text = text.trim_matches(is_space).to_ascii_lowercase();
    let is_any_of = |words: [&str; 4]| words.iter().any(|word| word.starts_with(&text));
    let is_true = is_any_of(["true", "yes", "on", "1"]);
    (is_true != is_any_of(["false", "no", "off", "0"])).then_some(is_true)
}

/// Returns whether input functions treat a character as white space.
pub(crate) fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t'..='\r')
}

/// Creates a `"char"`.
pub(crate) fn one_byte_char(byte: u8) -> Result<Datum> {
    match byte {
        0 => Ok("".into()),
        1..0x80 => Ok(char::from(byte).to_string().into()),
        _ => Err(SqlError::not_supported("a \"char\" outside ASCII is not supported")),
    }
}

/// Creates the error for text that is not a value of a type (22P02).
pub(crate) fn invalid_input(ty: Type, text: &str) -> SqlError {
    SqlError::new(code::BAD_TEXT, format!("invalid input syntax for type {ty}: \"{text}\""))
}

/// The catalog's own types accept only the form in which they are printed.
fn unsupported_input(ty: Type, text: &str) -> SqlError {
    SqlError::not_supported(format!("the input \"{text}\" for type {ty} is not supported"))
}

fn anonymous_record() -> SqlError {
    SqlError::not_supported("input of anonymous composite types is not implemented")
}

fn parse_oid(text: &str) -> Result<Datum> {
    let number = text.trim_matches(is_space);
    let digits = number.strip_prefix(['+', '-']).unwrap_or(number);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(invalid_input(Type::OID, text));
    }
    let oid = number.parse().or_else(|_| number.parse().map(i32::cast_unsigned));
    let message = || format!("value \"{text}\" is out of range for type oid");
    oid.map(Datum::from).map_err(|_| SqlError::new(code::OUT_OF_RANGE, message()))
}

/// Parses 32 hexadecimal digits, optionally in braces and with a hyphen after any group of four.
fn parse_uuid(text: &str) -> Option<[u8; 16]> {
    let text = text.strip_prefix('{').map_or(Some(text), |rest| rest.strip_suffix('}'))?;
    let mut bytes = [0; 16];
    hex::decode_to_slice(text.replace('-', ""), &mut bytes).ok()?;
    text.split('-').all(|group| !group.is_empty() && group.len() % 4 == 0).then_some(bytes)
}

fn object_name(oid: u32, ty: Type, env: &dyn Environment) -> Result<String> {
    Ok(match Type::from_oid(oid) {
        _ if oid == 0 => "-".into(),
        Some(named) if ty == Type::REGTYPE => named.to_string(),
        _ => env.object_name(ty, oid)?.unwrap_or_else(|| oid.to_string()),
    })
}

fn write_record(record: &Record, env: &dyn Environment, out: &mut String) -> Result<()> {
    let start = out.len();
    out.push('(');
    for (index, (value, field)) in record.values.iter().zip(record.fields.iter()).enumerate() {
        out.extend((index > 0).then_some(','));
        if value.is_null() {
            continue;
        }
        let text = to_text(value, field.ty, env)?;
        if text.is_empty() || text.contains(|c| is_space(c) || "\"\\(),".contains(c)) {
            write_quoted(&text, |special| special, env, out)?;
        } else {
            out.push_str(&text);
        }
        env.check_value_size(out.len() - start)?;
    }
    out.push(')');
    Ok(())
}

/// Appends text in double quotes, with an escape character before each quote and backslash.
fn write_quoted(
    text: &str,
    escape: fn(char) -> char,
    env: &dyn Environment,
    out: &mut String,
) -> Result<()> {
    out.push('"');
    for character in text.chars() {
        // Each level of nesting doubles the quotes, so a short statement can get here with
        // megabytes.
        env.check_interrupt()?;
        out.extend(matches!(character, '"' | '\\').then(|| escape(character)));
        out.push(character);
    }
    out.push('"');
    Ok(())
}
