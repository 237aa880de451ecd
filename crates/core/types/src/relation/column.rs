//! Columns, their types, and the values that each type admits.

use super::{CheckResult, check_relation_name, ensure};
use crate::json;
use crate::outcome::ResultCode;
use crate::row::{DAY_MICROSECONDS, Decimal, Value};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum declared precision of a `numeric`, and maximum magnitude of its scale, in digits.
pub const PRECISION_MAX: u16 = 1_000;
/// Maximum declared length of a text type, in characters.
pub const CHARACTERS_MAX: u32 = 10_485_760;
/// Number of fractional digits of a second that times have, unless their type declares fewer.
const SECOND_DIGITS_MAX: u8 = 6;

/// The declared precision and scale of a `numeric`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct NumericBounds {
    /// Total number of digits: 1 … [`PRECISION_MAX`].
    pub precision: u16,
    /// Number of digits after the decimal point. If negative, values are multiples of a power of
    /// ten.
    pub scale: i16,
}

/// The type of a column, or of the elements of an array column. The time types have an optional
/// number of fractional digits of a second, 0 … 6.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum ColumnType {
    /// [`Value::Boolean`].
    Boolean,
    /// [`Value::Integer`], −2¹⁵ … 2¹⁵ − 1.
    Smallint,
    /// [`Value::Integer`], −2³¹ … 2³¹ − 1.
    Integer,
    /// [`Value::Integer`].
    Bigint,
    /// [`Value::Numeric`]. With bounds, it is NaN or has exactly the declared decimal places.
    Numeric(Option<NumericBounds>),
    /// A [`Value::Float`] that single precision holds exactly.
    Real,
    /// [`Value::Float`].
    Double,
    /// [`Value::Text`].
    Text,
    /// [`Value::Text`], with an optional maximum length in code points.
    Varchar(Option<u32>),
    /// [`Value::Text`] of at most this many code points, stored **without** trailing spaces.
    Char(u32),
    /// [`Value::Bytes`].
    Bytea,
    /// [`Value::Uuid`].
    Uuid,
    /// [`Value::Date`].
    Date,
    /// [`Value::Time`].
    Time(Option<u8>),
    /// [`Value::Timestamp`], without a time zone.
    Timestamp(Option<u8>),
    /// [`Value::Timestamp`], in UTC.
    Timestamptz(Option<u8>),
    /// [`Value::Interval`].
    Interval(Option<u8>),
    /// [`Value::Json`].
    Json,
    /// [`Value::Json`], which planners normalize.
    Jsonb,
}

impl ColumnType {
    /// Returns whether values of the two types can be compared for equality, as a foreign key and
    /// its target require.
    #[must_use]
    pub fn compares_with(self, other: Self) -> bool {
        self.is_keyable() && self.widest() == other.widest()
    }

    /// Returns whether values of this type can be part of a key.
    #[must_use]
    pub fn is_keyable(self) -> bool {
        !matches!(self, Self::Json | Self::Jsonb)
    }

    /// Returns whether this is one of the three integer types.
    #[must_use]
    pub fn is_integer(self) -> bool {
        self.widest() == Self::Bigint
    }

    /// Returns whether this is `text`, `varchar` or `char`.
    #[must_use]
    pub fn is_text(self) -> bool {
        self.widest() == Self::Text
    }

    /// Returns the type that admits all values of this one and of those comparable with it.
    fn widest(self) -> Self {
        match self {
            Self::Smallint | Self::Integer => Self::Bigint,
            Self::Numeric(_) => Self::Numeric(None),
            Self::Real => Self::Double,
            Self::Varchar(_) | Self::Char(_) => Self::Text,
            Self::Time(_) => Self::Time(None),
            Self::Timestamp(_) => Self::Timestamp(None),
            Self::Timestamptz(_) => Self::Timestamptz(None),
            Self::Interval(_) => Self::Interval(None),
            _ => self,
        }
    }

    /// Returns whether every value of type `old` is, as it is stored, the same value of this type.
    #[must_use]
    pub fn includes(self, old: Self) -> bool {
        match (self, old) {
            (Self::Integer, Self::Smallint) => true,
            (Self::Varchar(None), _) => old.is_text(),
            (Self::Varchar(Some(new)), Self::Varchar(Some(old)) | Self::Char(old))
            | (Self::Char(new), Self::Char(old)) => new >= old,
            (Self::Numeric(Some(new)), Self::Numeric(Some(old))) => {
                new.scale == old.scale && new.precision >= old.precision
            }
            _ => self == old || self == old.widest(),
        }
    }

    /// Returns whether the precision, scale and length are within their bounds.
    #[must_use]
    pub fn is_valid(self) -> bool {
        match self {
            Self::Numeric(Some(NumericBounds { precision, scale })) => {
                (1..=PRECISION_MAX).contains(&precision) && scale.unsigned_abs() <= PRECISION_MAX
            }
            Self::Varchar(Some(length)) | Self::Char(length) => {
                (1..=CHARACTERS_MAX).contains(&length)
            }
            Self::Time(Some(digits))
            | Self::Timestamp(Some(digits))
            | Self::Timestamptz(Some(digits))
            | Self::Interval(Some(digits)) => digits <= SECOND_DIGITS_MAX,
            _ => true,
        }
    }

    /// Validates a value against this type. Null is always valid, because `NOT NULL` is a property
    /// of the column.
    ///
    /// # Errors
    /// Returns [`ResultCode::WrongType`], [`ResultCode::OutOfRange`], [`ResultCode::TextTooLong`]
    /// or [`ResultCode::BadText`].
    pub fn check(self, value: &Value) -> CheckResult {
        let within = |fits: bool| if fits { Ok(()) } else { Err(ResultCode::OutOfRange) };
        match (self, value) {
            (_, Value::Null)
            | (Self::Boolean, Value::Boolean(_))
            | (Self::Bigint, Value::Integer(_))
            | (Self::Double, Value::Float(_))
            | (Self::Bytea, Value::Bytes(_))
            | (Self::Uuid, Value::Uuid(_))
            | (Self::Date, Value::Date(_))
            | (Self::Timestamp(_) | Self::Timestamptz(_), Value::Timestamp(i64::MIN | i64::MAX)) => {
                Ok(())
            }
            (Self::Smallint, Value::Integer(value)) => within(i16::try_from(*value).is_ok()),
            (Self::Integer, Value::Integer(value)) => within(i32::try_from(*value).is_ok()),
            (Self::Numeric(bounds), Value::Numeric(text)) => {
                let number = Decimal::parse(text).ok_or(ResultCode::BadText)?;
                within(bounds.is_none_or(|bounds| number.fits(bounds)))
            }
            (Self::Real, Value::Float(bits)) => within(is_single_precision(*bits)),
            (Self::Text, Value::Text(text)) => check_text(text, None),
            (Self::Varchar(max), Value::Text(text)) => check_text(text, max),
            (Self::Char(_), Value::Text(text)) if text.ends_with(' ') => Err(ResultCode::BadText),
            (Self::Char(max), Value::Text(text)) => check_text(text, Some(max)),
            (Self::Time(digits), Value::Time(micros)) => {
                within((0..=DAY_MICROSECONDS).contains(micros) && is_rounded(*micros, digits))
            }
            (Self::Timestamp(digits) | Self::Timestamptz(digits), Value::Timestamp(micros))
            | (Self::Interval(digits), Value::Interval { micros, .. }) => {
                within(is_rounded(*micros, digits))
            }
            (Self::Json | Self::Jsonb, Value::Json(text)) if json::is_well_formed(text) => Ok(()),
            (Self::Json | Self::Jsonb, Value::Json(_)) => Err(ResultCode::BadText),
            _ => Err(ResultCode::WrongType),
        }
    }
}

fn check_text(text: &str, max: Option<u32>) -> CheckResult {
    if text.contains('\0') {
        return Err(ResultCode::BadText);
    }
    // A character takes at least one byte, so the byte length usually avoids counting characters.
    let too_long = |max: u32| text.len() > max as usize && text.chars().count() > max as usize;
    if max.is_some_and(too_long) { Err(ResultCode::TextTooLong) } else { Ok(()) }
}

fn is_rounded(micros: i64, digits: Option<u8>) -> bool {
    let dropped = SECOND_DIGITS_MAX.saturating_sub(digits.unwrap_or(SECOND_DIGITS_MAX));
    micros % 10i64.pow(u32::from(dropped)) == 0
}

/// Returns whether the bits of a double-precision number denote a single-precision one.
fn is_single_precision(bits: u64) -> bool {
    let exponent = (bits >> 52 & 0x7ff).cast_signed() - 1_023;
    // Single precision has 29 bits fewer, and loses another for each power of two below 2⁻¹²⁶.
    let zero_bits = 29 + (-126 - exponent).max(0);
    let is_exact =
        (-149..=127).contains(&exponent) && i64::from(bits.trailing_zeros()) >= zero_bits;
    is_exact || exponent == 1_024 || bits << 1 == 0
}

/// How a planner produces a column's value. The ledger generates none.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ColumnDefault {
    /// Null, if a statement gives no value.
    #[default]
    None,
    /// This SQL text, if a statement gives no value.
    Expression(String),
    /// The next value of the sequence that the column owns.
    Identity {
        /// `GENERATED ALWAYS`, rather than `BY DEFAULT`.
        always: bool,
    },
    /// Always this SQL text, over the other columns.
    Generated(String),
}

/// Whether a column is shown.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum ColumnState {
    /// An ordinary column.
    #[default]
    Visible,
    /// A column that the planner fills and does not show, such as a row id.
    Hidden,
    /// A dropped column. Older rows keep their values; new ones have null.
    Dropped,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Column {
    /// The column name, unique among the visible columns.
    pub name: String,
    /// The type of the column, or of its elements.
    #[serde(rename = "type")]
    pub kind: ColumnType,
    /// Whether values are one-dimensional arrays.
    #[serde(default)]
    pub is_array: bool,
    /// Whether the column is `NOT NULL`. The columns of the row key always are.
    #[serde(default)]
    pub not_null: bool,
    /// The default.
    #[serde(default)]
    pub default: ColumnDefault,
    /// For a column added later, its value in rows written before that; null if absent.
    #[serde(default)]
    pub added: Option<Value>,
    /// Visible, hidden or dropped.
    #[serde(default)]
    pub state: ColumnState,
    /// The comment.
    #[serde(default)]
    pub comment: Option<String>,
}

impl Column {
    /// Returns a visible, nullable column without a default.
    #[must_use]
    pub fn new(name: impl Into<String>, kind: ColumnType) -> Self {
        Self {
            name: name.into(),
            kind,
            is_array: false,
            not_null: false,
            default: ColumnDefault::None,
            added: None,
            state: ColumnState::Visible,
            comment: None,
        }
    }

    /// Returns the hidden column that is the row key of a table created without a primary key.
    #[must_use]
    pub fn row_id() -> Self {
        Self { not_null: true, state: ColumnState::Hidden, ..Self::new("row_id", ColumnType::Uuid) }
    }

    /// Returns whether the column is neither hidden nor dropped.
    #[must_use]
    pub fn is_visible(&self) -> bool {
        self.state == ColumnState::Visible
    }

    /// Returns whether the column was dropped.
    #[must_use]
    pub fn is_dropped(&self) -> bool {
        self.state == ColumnState::Dropped
    }

    /// Validates a value against the column's type and `NOT NULL`.
    ///
    /// # Errors
    /// Returns [`ResultCode::NullValue`], or an error of [`ColumnType::check`].
    pub fn check_value(&self, value: &Value) -> CheckResult {
        match value {
            Value::Null if self.not_null => Err(ResultCode::NullValue),
            Value::Null => Ok(()),
            Value::Array(array) if self.is_array => {
                array.0.iter().try_for_each(|element| self.kind.check(element))
            }
            _ if self.is_array => Err(ResultCode::WrongType),
            _ => self.kind.check(value),
        }
    }

    pub(super) fn check(&self) -> CheckResult {
        check_relation_name(&self.name)?;
        ensure(self.kind.is_valid())
    }
}
