//! The binary forms of values. All integers are big-endian.

use super::{anonymous_record, one_byte_char, parse_text, utf8, write_text};
use crate::array::{Builder, multidimensional};
use crate::{Array, BaseType, Datum, Environment, Result, SqlError, Type, code, datetime, number};

/// The byte that precedes the text of a `jsonb` or `jsonpath`.
const JSONB_VERSION: u8 = 1;

/// Parses the binary form of a value.
///
/// # Errors
/// 22P03 or another data exception if the bytes are not a value of the type.
pub fn parse_binary(bytes: &[u8], ty: Type, env: &dyn Environment) -> Result<Datum> {
    use BaseType as B;
    match ty.base {
        _ if ty.is_array => parse_array(bytes, ty.element_or_self(), env),
        B::Int2Vector | B::OidVector => parse_array(bytes, ty.element_or_self(), env),
        B::Unknown
        | B::Void
        | B::Text
        | B::Varchar
        | B::Bpchar
        | B::Name
        | B::Json
        | B::Enum(_)
        | B::AclItem
        | B::PgNodeTree => parse_text(utf8(bytes)?, ty, env),
        B::Bool => Ok((exactly(bytes)? != [0]).into()),
        B::Char => one_byte_char(u8::from_be_bytes(exactly(bytes)?)),
        B::Int2 | B::Int4 | B::Int8 | B::Float4 | B::Float8 | B::Numeric => {
            number::parse_binary(bytes, ty, env)
        }
        B::Date | B::Time | B::Timestamp | B::Timestamptz | B::Interval => {
            datetime::parse_binary(bytes, ty, env)
        }
        B::Bytea => Ok(bytes.into()),
        B::Uuid => exactly(bytes).map(Datum::Uuid),
        B::Jsonb | B::Jsonpath => {
            parse_text(utf8(bytes.strip_prefix(&[JSONB_VERSION]).ok_or_else(malformed)?)?, ty, env)
        }
        B::Record => Err(anonymous_record()),
        B::Oid
        | B::Xid
        | B::Regclass
        | B::Regtype
        | B::Regproc
        | B::Regprocedure
        | B::Regnamespace
        | B::Regrole => Ok(u32::from_be_bytes(exactly(bytes)?).into()),
    }
}

/// Appends the binary form of a value.
///
/// # Errors
/// Fails if it is too large.
pub fn write_binary(
    value: &Datum,
    ty: Type,
    env: &dyn Environment,
    out: &mut Vec<u8>,
) -> Result<()> {
    match value {
        Datum::Null => return Err(SqlError::internal("NULL has no binary form")),
        Datum::Bool(value) => out.push(u8::from(*value)),
        Datum::Int(oid) if ty.is_oid_alias() || matches!(ty, Type::OID | Type::XID) => {
            out.extend((*oid as u32).to_be_bytes())
        }
        Datum::Int(_) | Datum::Float(_) | Datum::Numeric(_) => {
            number::write_binary(value, ty, env, out)?
        }
        Datum::Text(text) if ty == Type::JSONPATH => {
            out.extend([JSONB_VERSION].into_iter().chain(text.bytes()))
        }
        Datum::Text(text) if ty == Type::CHAR => out.push(text.bytes().next().unwrap_or(0)),
        Datum::Text(text) | Datum::Bpchar(text) => out.extend_from_slice(text.as_bytes()),
        Datum::Enum(label) => out.extend_from_slice(label.text.as_bytes()),
        Datum::Bytes(bytes) => out.extend_from_slice(bytes),
        Datum::Uuid(bytes) => out.extend_from_slice(bytes),
        Datum::Date(_) | Datum::Time(_) | Datum::Timestamp(_) | Datum::Interval(_) => {
            datetime::write_binary(value, ty, env, out)?;
        }
        Datum::Jsonb(_) => {
            let mut text = String::from(char::from(JSONB_VERSION));
            write_text(value, ty, env, &mut text)?;
            out.extend_from_slice(text.as_bytes());
        }
        Datum::Array(array) => write_array(array, ty, env, out)?,
        Datum::Record(record) => {
            out.extend((record.values.len() as u32).to_be_bytes());
            for (value, field) in record.values.iter().zip(record.fields.iter()) {
                out.extend(field.ty.oid().to_be_bytes());
                write_with_length(value, field.ty, env, out)?;
            }
        }
    }
    Ok(())
}

fn malformed() -> SqlError {
    SqlError::new("22P03", "incorrect binary data format")
}

fn exactly<const N: usize>(bytes: &[u8]) -> Result<[u8; N]> {
    bytes.try_into().map_err(|_| malformed())
}

fn read_i32(rest: &mut &[u8]) -> Result<i32> {
    Ok(i32::from_be_bytes(exactly(rest.split_off(..4).ok_or_else(malformed)?)?))
}

fn parse_array(mut rest: &[u8], element: Type, env: &dyn Environment) -> Result<Datum> {
    let (dimensions, _has_nulls, oid) =
        (read_i32(&mut rest)?, read_i32(&mut rest)?, read_i32(&mut rest)?);
    if oid.cast_unsigned() != element.oid() {
        let message =
            format!("binary data has array element type {oid} instead of expected {element}");
        return Err(SqlError::new(code::TYPE_MISMATCH, message));
    }
    let (length, lower) = match dimensions {
        ..0 => return Err(malformed()),
        0 => (0, 1),
        1 => (read_i32(&mut rest)?, read_i32(&mut rest)?),
        2.. => return Err(multidimensional()),
    };
    let mut builder = Builder::default();
    for _ in 0..length {
        let value = match read_i32(&mut rest)? {
            -1 => Datum::Null,
            size => parse_binary(
                rest.split_off(..size.cast_unsigned() as usize).ok_or_else(malformed)?,
                element,
                env,
            )?,
        };
        builder.push(value, env)?;
    }
    if length < 0 || !rest.is_empty() { Err(malformed()) } else { builder.finish(lower) }
}

fn write_array(array: &Array, ty: Type, env: &dyn Environment, out: &mut Vec<u8>) -> Result<()> {
    let element = ty.element_or_self();
    let has_dimension = !array.elements.is_empty() || !ty.is_array;
    let has_nulls = array.elements.iter().any(Datum::is_null);
    out.extend(
        [has_dimension.into(), has_nulls.into(), element.oid()]
            .map(u32::to_be_bytes)
            .as_flattened(),
    );
    if has_dimension {
        out.extend([array.elements.len() as i32, array.lower].map(i32::to_be_bytes).as_flattened());
    }
    array.elements.iter().try_for_each(|value| write_with_length(value, element, env, out))
}

/// Appends a part of an array or row: its length, or -1 for NULL, and its bytes.
fn write_with_length(
    value: &Datum,
    ty: Type,
    env: &dyn Environment,
    out: &mut Vec<u8>,
) -> Result<()> {
    env.check_interrupt()?;
    if value.is_null() {
        out.extend((-1_i32).to_be_bytes());
        return Ok(());
    }
    let mut bytes = Vec::new();
    write_binary(value, ty, env, &mut bytes)?;
    out.extend((bytes.len() as u32).to_be_bytes());
    out.extend(bytes);
    Ok(())
}
