//! One-dimensional arrays in PostgreSQL's text format (`{1,2,NULL,"a b"}`) and binary format.

use crate::error::{SqlError, code};
use crate::protocol::params;
use bytes::{BufMut, BytesMut};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use kanjo_types::invariant::narrow;
use pgwire::api::Type;
use postgres_types::Kind;

/// Maximum number of elements in an array sent by a client.
const ELEMENTS_MAX: usize = 1 << 17;

/// Returns the element type, or `None` if the type is not an array.
pub(crate) fn element_of(of: &Type) -> Option<&Type> {
    match of.kind() {
        Kind::Array(element) => Some(element),
        _ => None,
    }
}

/// Returns the array type for an element type.
pub(crate) fn array_of(element: &Type) -> Type {
    match *element {
        Type::BOOL => Type::BOOL_ARRAY,
        Type::INT2 => Type::INT2_ARRAY,
        Type::INT4 => Type::INT4_ARRAY,
        Type::INT8 => Type::INT8_ARRAY,
        Type::NUMERIC => Type::NUMERIC_ARRAY,
        Type::FLOAT4 => Type::FLOAT4_ARRAY,
        Type::FLOAT8 => Type::FLOAT8_ARRAY,
        Type::BYTEA => Type::BYTEA_ARRAY,
        Type::DATE => Type::DATE_ARRAY,
        Type::TIMESTAMP => Type::TIMESTAMP_ARRAY,
        Type::TIMESTAMPTZ => Type::TIMESTAMPTZ_ARRAY,
        Type::UUID => Type::UUID_ARRAY,
        Type::JSONB => Type::JSONB_ARRAY,
        _ => Type::TEXT_ARRAY,
    }
}

fn malformed(text: &str) -> SqlError {
    let shown: String = text.chars().take(80).collect();
    SqlError::new(code::BAD_TEXT, format!("malformed array literal: \"{shown}\""))
}

fn too_many() -> SqlError {
    let message = format!("an array has more than {ELEMENTS_MAX} elements");
    SqlError::new(code::LIMIT_EXCEEDED, message)
}

/// Parses an array literal into its elements; `None` is NULL.
pub(crate) fn elements(text: &str) -> Result<Vec<Option<String>>, SqlError> {
    let wrong = || malformed(text);
    let inner = text.trim().strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    let inner = inner.ok_or_else(wrong)?.trim();
    let mut found = Vec::new();
    if inner.is_empty() {
        return Ok(found);
    }
    let mut rest = inner.chars().peekable();
    loop {
        while rest.next_if(|ch| ch.is_whitespace()).is_some() {}
        let mut element = String::new();
        let quoted = rest.next_if_eq(&'"').is_some();
        loop {
            match rest.next_if(|ch| quoted || *ch != ',') {
                Some('\\') => element.push(rest.next().ok_or_else(wrong)?),
                Some('"') if quoted => break,
                Some('{' | '}' | '"') if !quoted => {
                    let error = wrong();
                    return Err(error.hint("only one-dimensional arrays are supported"));
                }
                Some(ch) => element.push(ch),
                None if quoted => return Err(wrong()),
                None => break,
            }
        }
        if quoted {
            while rest.next_if(|ch| ch.is_whitespace()).is_some() {}
            found.push(Some(element));
        } else {
            let element = element.trim_end();
            if element.is_empty() {
                return Err(wrong());
            }
            found.push((!element.eq_ignore_ascii_case("null")).then(|| element.to_owned()));
        }
        if found.len() > ELEMENTS_MAX {
            return Err(too_many());
        }
        match rest.next() {
            Some(',') => {}
            None => return Ok(found),
            Some(_) => return Err(wrong()),
        }
    }
}

/// Appends an element, quoted if necessary.
pub(crate) fn push(text: &mut String, element: Option<&str>) {
    let Some(element) = element else { return text.push_str("NULL") };
    let special = |ch: char| matches!(ch, '{' | '}' | ',' | '"' | '\\') || ch.is_whitespace();
    if !element.is_empty() && !element.eq_ignore_ascii_case("null") && !element.contains(special) {
        return text.push_str(element);
    }
    text.push('"');
    for ch in element.chars() {
        if matches!(ch, '"' | '\\') {
            text.push('\\');
        }
        text.push(ch);
    }
    text.push('"');
}

/// Decodes an array parameter.
pub(crate) fn value(element: &Type, bytes: &[u8], binary: bool) -> Result<ScalarValue, SqlError> {
    let values = match binary {
        true => from_binary(element, bytes)?,
        false => {
            let text = std::str::from_utf8(bytes)
                .map_err(|_| SqlError::new("22021", "parameter is not valid UTF-8"))?;
            let texts = elements(text)?.into_iter();
            let value = |text: Option<String>| {
                params::value(element, text.as_deref().map(str::as_bytes), false)
            };
            texts.map(value).collect::<Result<Vec<ScalarValue>, SqlError>>()?
        }
    };
    list(&values, element)
}

/// Returns a NULL array.
pub(crate) fn null(element: &Type) -> ScalarValue {
    ScalarValue::new_null_list(data_type(element), true, 1)
}

/// Returns the Arrow type that `params::value` produces for an element type.
fn data_type(element: &Type) -> DataType {
    match params::value(element, None, false).map(|null| null.data_type()) {
        Ok(DataType::Null) | Err(_) => DataType::Utf8,
        Ok(known) => known,
    }
}

fn list(values: &[ScalarValue], element: &Type) -> Result<ScalarValue, SqlError> {
    // Each decimal arrives with its own scale.
    let found = values.iter().filter(|value| !value.is_null()).map(ScalarValue::data_type);
    let common = found.reduce(|one, other| match (&one, &other) {
        (DataType::Decimal128(_, a), DataType::Decimal128(_, b)) => {
            DataType::Decimal128(38, *a.max(b))
        }
        _ => one,
    });
    let common = common.unwrap_or_else(|| data_type(element));
    let values = values.iter().map(|value| Ok(value.cast_to(&common)?));
    let values = values.collect::<Result<Vec<ScalarValue>, SqlError>>()?;
    Ok(ScalarValue::List(ScalarValue::new_list(&values, &common, true)))
}

/// Decodes the binary format: dimension count, has-null flag, element type, length, lower bound,
/// elements.
fn from_binary(element: &Type, bytes: &[u8]) -> Result<Vec<ScalarValue>, SqlError> {
    let wrong = || SqlError::new("22P03", "malformed array parameter");
    let mut rest = bytes;
    let mut word = || {
        let (word, left) = rest.split_first_chunk::<4>()?;
        rest = left;
        Some(i32::from_be_bytes(*word))
    };
    let dimensions = word().ok_or_else(wrong)?;
    let (_, _) = (word().ok_or_else(wrong)?, word().ok_or_else(wrong)?);
    if dimensions == 0 {
        return Ok(Vec::new());
    }
    if dimensions != 1 {
        return Err(SqlError::not_supported("multidimensional arrays are not supported"));
    }
    let count = usize::try_from(word().ok_or_else(wrong)?).map_err(|_| wrong())?;
    let _lower_bound = word().ok_or_else(wrong)?;
    if count > ELEMENTS_MAX {
        return Err(too_many());
    }
    let mut values = Vec::new();
    for _ in 0..count {
        let (length, left) = rest.split_first_chunk::<4>().ok_or_else(wrong)?;
        rest = left;
        let Ok(length) = usize::try_from(i32::from_be_bytes(*length)) else {
            values.push(params::value(element, None, true)?);
            continue;
        };
        let (value, left) = rest.split_at_checked(length).ok_or_else(wrong)?;
        rest = left;
        values.push(params::value(element, Some(value), true)?);
    }
    if rest.is_empty() { Ok(values) } else { Err(wrong()) }
}

/// Writes the binary header of an array with `count` elements.
pub(crate) fn write_binary_header(out: &mut BytesMut, element: &Type, count: usize, nulls: bool) {
    out.put_i32(i32::from(count > 0));
    out.put_i32(i32::from(nulls));
    out.put_u32(element.oid());
    if count > 0 {
        out.put_i32(narrow(count, "Arrow lists have 32-bit offsets"));
        out.put_i32(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn array_literals_round_trip() {
        let texts = ["{}", "{1,2,NULL}", "{\"a b\",\"NULL\",\"\",\"q\\\"\\\\\"}", "{x,\"{y}\"}"];
        for text in texts {
            let elements = elements(text).unwrap();
            let mut written = "{".to_owned();
            for (at, element) in elements.iter().enumerate() {
                if at > 0 {
                    written.push(',');
                }
                push(&mut written, element.as_deref());
            }
            written.push('}');
            assert_eq!(written, text);
        }
        assert_eq!(elements(" { 1 , null } ").unwrap(), [Some("1".to_owned()), None]);
        for wrong in ["", "1,2", "{1,2", "{1,}", "{{1},{2}}", "{\"a}", "{\"a\"b}", "{,}"] {
            assert_eq!(elements(wrong).unwrap_err().code, code::BAD_TEXT, "{wrong}");
        }
    }

    #[test]
    fn truncated_arrays_are_refused() {
        let mut out = BytesMut::new();
        write_binary_header(&mut out, &Type::INT4, 2, false);
        for number in [7i32, 8] {
            out.put_i32(4);
            out.put_i32(number);
        }
        let read = value(&Type::INT4, &out, true).unwrap();
        assert_eq!(read, value(&Type::INT4, b"{7,8}", false).unwrap());
        for length in 0..out.len() {
            assert_eq!(value(&Type::INT4, &out[..length], true).unwrap_err().code, "22P03");
        }
        let mut huge = BytesMut::new();
        write_binary_header(&mut huge, &Type::INT4, usize::try_from(i32::MAX).unwrap(), false);
        assert_eq!(value(&Type::INT4, &huge, true).unwrap_err().code, code::LIMIT_EXCEEDED);
    }
}
