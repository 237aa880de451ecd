//! Mapping between PostgreSQL type names and the ledger's column types.

use super::{fold, state};
use crate::error::{SqlError, code};
use datafusion::sql::sqlparser::ast::{
    CharacterLength, DataType, ExactNumberInfo, ObjectNamePart, TimezoneInfo,
};
use kanjo_types::relation::{CHARACTERS_MAX, ColumnType, PRECISION_MAX};

/// The type of a `numeric` without a precision. PostgreSQL's is unbounded; ours has 38 digits, 29
/// before the decimal point and 9 after it.
pub(crate) const NUMERIC: ColumnType = ColumnType::Numeric { precision: PRECISION_MAX, scale: 9 };

/// Returns PostgreSQL's name for a type.
pub(crate) fn type_text(kind: ColumnType) -> String {
    match kind {
        ColumnType::Boolean => "boolean".to_owned(),
        ColumnType::Smallint => "smallint".to_owned(),
        ColumnType::Integer => "integer".to_owned(),
        ColumnType::Bigint => "bigint".to_owned(),
        ColumnType::Numeric { precision, scale } => format!("numeric({precision},{scale})"),
        ColumnType::Text(None) => "text".to_owned(),
        ColumnType::Text(Some(most)) => format!("character varying({most})"),
        ColumnType::Bytea => "bytea".to_owned(),
        ColumnType::Uuid => "uuid".to_owned(),
        ColumnType::Date => "date".to_owned(),
        ColumnType::Timestamptz => "timestamp with time zone".to_owned(),
        ColumnType::Jsonb => "jsonb".to_owned(),
    }
}

/// Resolves an SQL type. `json` is `jsonb`, which is stored as written; `varchar` without a length
/// is `text`; a bare `numeric` is [`NUMERIC`].
///
/// # Errors
/// 0A000 for unsupported PostgreSQL types, 42704 for unknown types, and 22023 for a precision,
/// scale or length out of range.
pub(crate) fn column_type(of: &DataType) -> Result<ColumnType, SqlError> {
    Ok(match of {
        DataType::Bool | DataType::Boolean => ColumnType::Boolean,
        DataType::SmallInt(None) | DataType::Int2(None) => ColumnType::Smallint,
        DataType::Int(None) | DataType::Integer(None) | DataType::Int4(None) => ColumnType::Integer,
        DataType::BigInt(None) | DataType::Int8(None) => ColumnType::Bigint,
        DataType::Numeric(info) | DataType::Decimal(info) | DataType::Dec(info) => numeric(info)?,
        DataType::Text => ColumnType::Text(None),
        DataType::Varchar(length)
        | DataType::CharacterVarying(length)
        | DataType::CharVarying(length) => ColumnType::Text(varchar_length(length.as_ref())?),
        DataType::Bytea => ColumnType::Bytea,
        DataType::Uuid => ColumnType::Uuid,
        DataType::Date => ColumnType::Date,
        DataType::Timestamp(digits, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => {
            if digits.is_some_and(|digits| digits != 6) {
                let message =
                    format!("{of} is not supported: timestamps always have six fractional digits");
                return Err(SqlError::not_supported(message).hint("use timestamptz"));
            }
            ColumnType::Timestamptz
        }
        DataType::JSON | DataType::JSONB => ColumnType::Jsonb,
        other => return Err(unsupported(other)),
    })
}

/// Returns the integer type behind a `serial` type, which declares an identity column.
pub(super) fn serial(of: &DataType) -> Option<ColumnType> {
    let DataType::Custom(name, arguments) = of else { return None };
    let [ObjectNamePart::Identifier(name)] = &name.0[..] else { return None };
    match &*fold(name) {
        _ if !arguments.is_empty() => None,
        "smallserial" | "serial2" => Some(ColumnType::Smallint),
        "serial" | "serial4" => Some(ColumnType::Integer),
        "bigserial" | "serial8" => Some(ColumnType::Bigint),
        _ => None,
    }
}

/// Returns whether the type is `numeric` without a precision.
pub(super) fn is_plain_numeric(of: &DataType) -> bool {
    matches!(
        of,
        DataType::Numeric(ExactNumberInfo::None)
            | DataType::Decimal(ExactNumberInfo::None)
            | DataType::Dec(ExactNumberInfo::None)
    )
}

fn numeric(info: &ExactNumberInfo) -> Result<ColumnType, SqlError> {
    let (precision, scale) = match info {
        ExactNumberInfo::None => return Ok(NUMERIC),
        ExactNumberInfo::Precision(precision) => (*precision, 0),
        ExactNumberInfo::PrecisionAndScale(precision, scale) => (*precision, *scale),
    };
    let kind = match (u8::try_from(precision), u8::try_from(scale)) {
        (Ok(precision), Ok(scale)) => Some(ColumnType::Numeric { precision, scale }),
        _ => None,
    };
    kind.filter(|kind| kind.is_valid()).ok_or_else(|| {
        let message = format!("numeric({precision},{scale}) is out of range");
        SqlError::new(code::BAD_VALUE, message).hint(format!(
            "the precision must be between 1 and {PRECISION_MAX}, and the scale between 0 \
                and the precision"
        ))
    })
}

fn varchar_length(length: Option<&CharacterLength>) -> Result<Option<u32>, SqlError> {
    let most = match length {
        None | Some(CharacterLength::Max) => return Ok(None),
        Some(CharacterLength::IntegerLength { length, .. }) => *length,
    };
    let most = u32::try_from(most).ok().filter(|most| (1..=CHARACTERS_MAX).contains(most));
    most.map(Some).ok_or_else(|| {
        let message = format!("length for type varchar must be between 1 and {CHARACTERS_MAX}");
        SqlError::new(code::BAD_VALUE, message).hint("use text, which needs no length")
    })
}

/// Builds the error for an unsupported type, with the reason and an alternative.
fn unsupported(of: &DataType) -> SqlError {
    let (why, hint) = match of {
        DataType::Real
        | DataType::Float(_)
        | DataType::Float4
        | DataType::Float8
        | DataType::Double(_)
        | DataType::DoublePrecision => {
            ("floating-point results may differ between replicas", "numeric")
        }
        DataType::Char(_) | DataType::Character(_) => {
            ("blank padding would let equal values have different bytes", "varchar(n) or text")
        }
        DataType::Timestamp(..) | DataType::Datetime(_) => {
            ("a timestamp without a time zone is ambiguous", "timestamptz, which is in UTC")
        }
        DataType::Time(..) => {
            ("only dates and timestamps are available", "timestamptz, text or integer")
        }
        DataType::Interval { .. } => {
            ("months have no fixed length", "an integer number of days or seconds")
        }
        DataType::Array(_) => ("a column holds a single value", "a separate table, or jsonb"),
        DataType::Bit(_) | DataType::BitVarying(_) | DataType::VarBit(_) => {
            ("there are no bit strings", "bytea or boolean")
        }
        DataType::TsVector | DataType::TsQuery => ("there is no text search", "text"),
        DataType::GeometricType(_) => ("there is no geometry", "numeric columns, or jsonb"),
        DataType::Regclass => ("catalog OIDs are not part of the ledger", "text"),
        DataType::Custom(name, _) => return unsupported_custom(&name.to_string().to_lowercase()),
        other => return unknown(&other.to_string().to_lowercase()),
    };
    let name = of.to_string().to_lowercase();
    SqlError::not_supported(format!("type {name} is not supported: {why}"))
        .hint(format!("use {hint}"))
}

fn unsupported_custom(name: &str) -> SqlError {
    let (why, hint) = match name.trim_start_matches("pg_catalog.") {
        "money" => ("its format depends on the locale", "numeric(19,2)"),
        "inet" | "cidr" | "macaddr" | "macaddr8" => ("there are no network addresses", "text"),
        "xml" => ("there is no XML", "text"),
        "bpchar" | "\"char\"" | "name" => ("it is a fixed-length text type", "text"),
        "citext" => ("text is compared bytewise", "text, and CHECK (x = lower(x))"),
        "hstore" => ("it is an extension", "jsonb"),
        "oid" | "xid" | "regtype" => ("catalog OIDs are not part of the ledger", "bigint"),
        _ => return unknown(name),
    };
    SqlError::not_supported(format!("type {name} is not supported: {why}"))
        .hint(format!("use {hint}"))
}

fn unknown(name: &str) -> SqlError {
    SqlError::new(state::UNDEFINED, format!("type \"{name}\" does not exist"))
}
