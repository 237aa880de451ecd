//! Encodes result rows in the text and binary formats of the PostgreSQL wire protocol.

use crate::dialect::{arrays, intervals, shown};
use crate::error::{SqlError, code};
use crate::providers::cells::WIRE_TYPE;
use crate::providers::values::DISPLAY_SCALE;
use bytes::{BufMut, BytesMut};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Field, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, Schema,
    TimeUnit, TimestampMicrosecondType,
};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use kanjo_types::relation::ColumnType;
use pgwire::api::Type;
use pgwire::api::portal::Format;
use pgwire::api::results::{FieldFormat, FieldInfo};
use pgwire::messages::data::DataRow;
use std::fmt::Write as _;
use std::sync::Arc;

/// Microseconds from the Unix epoch to PostgreSQL's epoch (2000-01-01).
const EPOCH_US: i64 = 946_684_800_000_000;
/// Days from the Unix epoch to PostgreSQL's epoch.
const EPOCH_DAYS: i32 = 10_957;

/// Returns the PostgreSQL type for an Arrow type.
pub(crate) fn wire_type(of: &DataType) -> Type {
    match of {
        DataType::Boolean => Type::BOOL,
        DataType::Int8 | DataType::Int16 | DataType::UInt8 => Type::INT2,
        DataType::Int32 | DataType::UInt16 => Type::INT4,
        DataType::Int64 | DataType::UInt32 => Type::INT8,
        DataType::UInt64
        | DataType::Decimal32(..)
        | DataType::Decimal64(..)
        | DataType::Decimal128(..)
        | DataType::Decimal256(..) => Type::NUMERIC,
        DataType::Float16 | DataType::Float32 => Type::FLOAT4,
        DataType::Float64 => Type::FLOAT8,
        DataType::Binary
        | DataType::LargeBinary
        | DataType::BinaryView
        | DataType::FixedSizeBinary(_) => Type::BYTEA,
        DataType::Date32 | DataType::Date64 => Type::DATE,
        DataType::Timestamp(_, None) => Type::TIMESTAMP,
        DataType::Timestamp(_, Some(_)) => Type::TIMESTAMPTZ,
        DataType::Interval(_) | DataType::Duration(_) => Type::INTERVAL,
        DataType::Dictionary(_, inner) => wire_type(inner),
        DataType::List(element) if !element.data_type().is_nested() => {
            arrays::array_of(&field_type(element))
        }
        _ => Type::TEXT,
    }
}

/// Returns the PostgreSQL type for a column of a user table.
pub(crate) fn type_of_column(kind: ColumnType) -> Type {
    match kind {
        ColumnType::Boolean => Type::BOOL,
        ColumnType::Smallint => Type::INT2,
        ColumnType::Integer => Type::INT4,
        ColumnType::Bigint => Type::INT8,
        ColumnType::Numeric { .. } => Type::NUMERIC,
        ColumnType::Text(_) => Type::TEXT,
        ColumnType::Bytea => Type::BYTEA,
        ColumnType::Uuid => Type::UUID,
        ColumnType::Date => Type::DATE,
        ColumnType::Timestamptz => Type::TIMESTAMPTZ,
        ColumnType::Jsonb => Type::JSONB,
    }
}

/// Returns the PostgreSQL type for a field, honouring the wire type in its metadata.
pub(crate) fn field_type(field: &Field) -> Type {
    match field.metadata().get(WIRE_TYPE).map(String::as_str) {
        Some("uuid") if field.data_type().is_string() => Type::UUID,
        Some("jsonb") if field.data_type().is_string() => Type::JSONB,
        _ => wire_type(field.data_type()),
    }
}

/// Returns the Arrow type that values are cast to before they are encoded as a wire type.
fn arrow_type(of: &Type) -> DataType {
    match *of {
        Type::BOOL => DataType::Boolean,
        Type::INT2 => DataType::Int16,
        Type::INT4 => DataType::Int32,
        Type::INT8 => DataType::Int64,
        Type::FLOAT4 => DataType::Float32,
        Type::FLOAT8 => DataType::Float64,
        Type::BYTEA => DataType::Binary,
        Type::DATE => DataType::Date32,
        // Always UTC; the zone is appended when encoding.
        Type::TIMESTAMP | Type::TIMESTAMPTZ => DataType::Timestamp(TimeUnit::Microsecond, None),
        _ => DataType::Utf8,
    }
}

/// Describes the columns of a result.
pub(crate) fn fields(schema: &Schema, format: Option<&Format>) -> Result<Vec<FieldInfo>, SqlError> {
    if let Some(Format::Individual(codes)) = format
        && codes.len() != schema.fields().len()
    {
        let message = format!(
            "{} result formats were given for {} columns",
            codes.len(),
            schema.fields().len()
        );
        return Err(SqlError::new(code::PROTOCOL, message));
    }
    let fields = schema.fields().iter().enumerate().map(|(at, field)| {
        let format = format.map_or(FieldFormat::Text, |format| format.format_for(at));
        // DataFusion appends `:n` to duplicate column names in a subquery, except for the first.
        let name = shown(field.name());
        let name = match name.rsplit_once(':') {
            Some((plain, number))
                if number.bytes().all(|digit| digit.is_ascii_digit())
                    && preceding_names(schema, at).any(|name| name == plain) =>
            {
                plain
            }
            _ => name,
        };
        FieldInfo::new(name.to_owned(), None, None, field_type(field), format)
    });
    Ok(fields.collect())
}

/// Returns the names of the columns before index `at`.
fn preceding_names(schema: &Schema, at: usize) -> impl Iterator<Item = &str> {
    schema.fields().iter().take(at).map(|field| shown(field.name()))
}

/// Returns the text encoding of each value; `None` is NULL.
pub(crate) fn texts(array: &ArrayRef, field: &Field) -> Result<Vec<Option<String>>, SqlError> {
    let of = &field_type(field);
    let column = WireColumn { array: cast_for_wire(array, of)?, of, binary: false };
    let text = |row| {
        let mut text = String::new();
        let is_present = column.array.is_valid(row);
        if is_present {
            write_text(&column, row, &mut text)?;
        }
        Ok(is_present.then_some(text))
    };
    (0..array.len()).map(text).collect()
}

/// A column of a batch, cast for encoding.
struct WireColumn<'a> {
    array: ArrayRef,
    of: &'a Type,
    binary: bool,
}

/// Encodes the rows of a batch.
pub(crate) fn rows(batch: &RecordBatch, fields: &[FieldInfo]) -> Result<Vec<DataRow>, SqlError> {
    if batch.num_columns() != fields.len() {
        let message = "the result columns differ from the described columns";
        return Err(SqlError::new(code::INTERNAL, message));
    }
    let columns: Vec<WireColumn<'_>> = batch
        .columns()
        .iter()
        .zip(fields)
        .map(|(array, field)| {
            let of = field.datatype();
            let binary = field.format() == FieldFormat::Binary;
            Ok(WireColumn { array: cast_for_wire(array, of)?, of, binary })
        })
        .collect::<Result<_, SqlError>>()?;
    let count = i16::try_from(columns.len());
    let count = count.map_err(|_| SqlError::new(code::LIMIT_EXCEEDED, "too many columns"))?;
    let mut rows = Vec::with_capacity(batch.num_rows());
    let mut text = String::new();
    for row in 0..batch.num_rows() {
        let mut out = BytesMut::with_capacity(32 * columns.len());
        columns.iter().try_for_each(|column| value(column, row, &mut text, &mut out))?;
        rows.push(DataRow::new(out, count));
    }
    Ok(rows)
}

/// Writes a length-prefixed value, or the NULL marker.
fn value(
    column: &WireColumn<'_>,
    row: usize,
    text: &mut String,
    out: &mut BytesMut,
) -> Result<(), SqlError> {
    if column.array.is_null(row) {
        out.put_i32(-1);
        return Ok(());
    }
    let start = out.len();
    out.put_i32(0);
    match column.binary {
        true => binary(column, row, text, out)?,
        false => {
            write_text(column, row, text)?;
            out.put_slice(text.as_bytes());
        }
    }
    let length = i32::try_from(out.len() - start - 4);
    let length = length.map_err(|_| SqlError::new(code::LIMIT_EXCEEDED, "a value is too long"))?;
    if let Some(place) = out.get_mut(start..start + 4) {
        place.copy_from_slice(&length.to_be_bytes());
    }
    Ok(())
}

fn cast_for_wire(array: &ArrayRef, of: &Type) -> Result<ArrayRef, SqlError> {
    let decimal = matches!(array.data_type(), DataType::Decimal128(..) | DataType::Decimal256(..));
    if *of == Type::NUMERIC && decimal || arrays::element_of(of).is_some() {
        return Ok(Arc::clone(array));
    }
    if *of == Type::INTERVAL {
        return intervals::normalize(array);
    }
    let plain = arrow_type(of);
    if *array.data_type() == plain {
        return Ok(Arc::clone(array));
    }
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    if let DataType::Timestamp(unit, Some(_)) = array.data_type() {
        let naive = DataType::Timestamp(*unit, None);
        // Drop the time zone without changing the value.
        let data = array.to_data().into_builder().data_type(naive).build()?;
        let naive = datafusion::arrow::array::make_array(data);
        return Ok(cast_with_options(&naive, &plain, &strict)?);
    }
    if plain != DataType::Utf8 {
        return Ok(cast_with_options(array, &plain, &strict)?);
    }
    // Lists, intervals and similar types are sent as text.
    match cast_with_options(array, &plain, &strict) {
        Ok(text) => Ok(text),
        Err(_) => {
            let options = FormatOptions::default();
            let formatter = ArrayFormatter::try_new(array.as_ref(), &options)?;
            let texts = (0..array.len())
                .map(|row| (!array.is_null(row)).then(|| formatter.value(row).to_string()));
            let texts: datafusion::arrow::array::StringArray = texts.collect();
            Ok(Arc::new(texts))
        }
    }
}

fn numeric_text(array: &ArrayRef, row: usize, text: &mut String) {
    text.clear();
    match array.data_type() {
        DataType::Decimal128(..) => {
            let array = array.as_primitive::<datafusion::arrow::datatypes::Decimal128Type>();
            text.push_str(&array.value_as_string(row));
        }
        DataType::Decimal256(_, places) => {
            let array = array.as_primitive::<datafusion::arrow::datatypes::Decimal256Type>();
            text.push_str(&array.value_as_string(row));
            // Display amounts have the largest scale that any token can have, so trim the trailing
            // zeros.
            if *places == DISPLAY_SCALE && text.contains('.') {
                let kept = text.trim_end_matches('0').trim_end_matches('.').len();
                text.truncate(kept);
            }
        }
        _ => text.push_str(array.as_string::<i32>().value(row)),
    }
}

fn write_text(column: &WireColumn<'_>, row: usize, text: &mut String) -> Result<(), SqlError> {
    let array = &column.array;
    if let Some(element) = arrays::element_of(column.of) {
        return array_text(array, row, element, text);
    }
    text.clear();
    match *column.of {
        Type::NUMERIC => numeric_text(array, row, text),
        Type::BOOL => text.push(if array.as_boolean().value(row) { 't' } else { 'f' }),
        Type::BYTEA => {
            text.push_str("\\x");
            text.push_str(&hex::encode(array.as_binary::<i32>().value(row)));
        }
        Type::TIMESTAMP | Type::TIMESTAMPTZ => {
            let options =
                FormatOptions::default().with_timestamp_format(Some("%Y-%m-%d %H:%M:%S%.f"));
            let formatter = ArrayFormatter::try_new(array.as_ref(), &options)?;
            write_value(text, &formatter, row)?;
            if *column.of == Type::TIMESTAMPTZ {
                text.push_str("+00");
            }
        }
        Type::INTERVAL => intervals::text(array, row, text)?,
        Type::INT2 => push(text, array.as_primitive::<Int16Type>().value(row)),
        Type::INT4 => push(text, array.as_primitive::<Int32Type>().value(row)),
        Type::INT8 => push(text, array.as_primitive::<Int64Type>().value(row)),
        Type::FLOAT4 => push_float(text, array.as_primitive::<Float32Type>().value(row).into()),
        Type::FLOAT8 => push_float(text, array.as_primitive::<Float64Type>().value(row)),
        Type::DATE => {
            let options = FormatOptions::default();
            let formatter = ArrayFormatter::try_new(array.as_ref(), &options)?;
            write_value(text, &formatter, row)?;
        }
        _ => text.push_str(array.as_string::<i32>().value(row)),
    }
    Ok(())
}

/// Returns the elements of an array value, cast for encoding.
fn elements<'a>(
    array: &ArrayRef,
    row: usize,
    of: &'a Type,
    binary: bool,
) -> Result<WireColumn<'a>, SqlError> {
    let list = array.as_list_opt::<i32>();
    let list = list.ok_or_else(|| SqlError::new(code::INTERNAL, "expected a list array"))?;
    Ok(WireColumn { array: cast_for_wire(&list.value(row), of)?, of, binary })
}

fn array_text(array: &ArrayRef, row: usize, of: &Type, text: &mut String) -> Result<(), SqlError> {
    let elements = elements(array, row, of, false)?;
    let (mut whole, mut element) = ("{".to_owned(), String::new());
    for at in 0..elements.array.len() {
        if at > 0 {
            whole.push(',');
        }
        let is_present = elements.array.is_valid(at);
        if is_present {
            write_text(&elements, at, &mut element)?;
        }
        arrays::push(&mut whole, is_present.then_some(&element));
    }
    whole.push('}');
    *text = whole;
    Ok(())
}

fn array_binary(
    array: &ArrayRef,
    row: usize,
    of: &Type,
    text: &mut String,
    out: &mut BytesMut,
) -> Result<(), SqlError> {
    let elements = elements(array, row, of, true)?;
    let count = elements.array.len();
    arrays::write_binary_header(out, of, count, elements.array.null_count() > 0);
    (0..count).try_for_each(|at| value(&elements, at, text, out))
}

fn push(text: &mut String, number: impl std::fmt::Display) {
    // Writing to a `String` cannot fail.
    let _ = write!(text, "{number}");
}

fn push_float(text: &mut String, number: f64) {
    match number {
        number if number.is_nan() => text.push_str("NaN"),
        f64::INFINITY => text.push_str("Infinity"),
        f64::NEG_INFINITY => text.push_str("-Infinity"),
        number => push(text, number),
    }
}

fn write_value(
    text: &mut String,
    formatter: &ArrayFormatter<'_>,
    row: usize,
) -> Result<(), SqlError> {
    let written = write!(text, "{}", formatter.value(row).try_to_string()?);
    written.map_err(|error| SqlError::new(code::INTERNAL, error.to_string()))
}

fn binary(
    column: &WireColumn<'_>,
    row: usize,
    text: &mut String,
    out: &mut BytesMut,
) -> Result<(), SqlError> {
    let array = &column.array;
    if let Some(element) = arrays::element_of(column.of) {
        return array_binary(array, row, element, text, out);
    }
    match *column.of {
        Type::BOOL => out.put_u8(u8::from(array.as_boolean().value(row))),
        Type::INTERVAL => intervals::binary(array, row, out)?,
        Type::INT2 => out.put_i16(array.as_primitive::<Int16Type>().value(row)),
        Type::INT4 => out.put_i32(array.as_primitive::<Int32Type>().value(row)),
        Type::INT8 => out.put_i64(array.as_primitive::<Int64Type>().value(row)),
        Type::FLOAT4 => out.put_f32(array.as_primitive::<Float32Type>().value(row)),
        Type::FLOAT8 => out.put_f64(array.as_primitive::<Float64Type>().value(row)),
        Type::BYTEA => out.put_slice(array.as_binary::<i32>().value(row)),
        Type::DATE => {
            let days = array.as_primitive::<Date32Type>().value(row);
            out.put_i32(days.saturating_sub(EPOCH_DAYS));
        }
        Type::TIMESTAMP | Type::TIMESTAMPTZ => {
            let time_us = array.as_primitive::<TimestampMicrosecondType>().value(row);
            out.put_i64(time_us.saturating_sub(EPOCH_US));
        }
        Type::NUMERIC => {
            numeric_text(array, row, text);
            numeric(text, out)?;
        }
        Type::UUID => {
            let text = array.as_string::<i32>().value(row).replace('-', "");
            let bytes = hex::decode(text);
            let bytes = bytes.map_err(|_| SqlError::new(code::INTERNAL, "invalid uuid"))?;
            out.put_slice(&bytes);
        }
        Type::JSONB => {
            // The jsonb format version.
            out.put_u8(1);
            out.put_slice(array.as_string::<i32>().value(row).as_bytes());
        }
        _ => out.put_slice(array.as_string::<i32>().value(row).as_bytes()),
    }
    Ok(())
}

/// Writes a decimal number in PostgreSQL's binary format: base-10,000 digits aligned at the decimal
/// point.
pub(crate) fn numeric(text: &str, out: &mut BytesMut) -> Result<(), SqlError> {
    let wrong = || SqlError::new(code::INTERNAL, format!("'{text}' is not a decimal number"));
    let (negative, digits) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let padded_whole = format!("{}{whole}", "0".repeat((4 - whole.len() % 4) % 4));
    let padded_fraction = format!("{fraction}{}", "0".repeat((4 - fraction.len() % 4) % 4));
    let joined = format!("{padded_whole}{padded_fraction}");
    let groups: Vec<i16> = joined
        .as_bytes()
        .chunks(4)
        .map(|group| std::str::from_utf8(group).ok().and_then(|group| group.parse().ok()))
        .collect::<Option<_>>()
        .ok_or_else(wrong)?;
    let leading = groups.iter().take_while(|group| **group == 0).count();
    let trailing = groups.iter().rev().take_while(|group| **group == 0).count();
    let end = groups.len().saturating_sub(trailing);
    let kept = groups.get(leading..end).unwrap_or_default();
    let weight = (padded_whole.len() / 4) as i64 - 1 - leading as i64;
    let weight = if kept.is_empty() { 0 } else { i16::try_from(weight).map_err(|_| wrong())? };
    out.put_i16(i16::try_from(kept.len()).map_err(|_| wrong())?);
    out.put_i16(weight);
    out.put_u16(if negative && !kept.is_empty() { 0x4000 } else { 0 });
    out.put_i16(i16::try_from(fraction.len()).map_err(|_| wrong())?);
    kept.iter().for_each(|group| out.put_i16(*group));
    Ok(())
}
