//! SQL values.
//!
//! # Invariants
//! Equality, order and hash agree with each other and, for two values of one type, with
//! PostgreSQL's btree operators: `1.5` equals `1.50`, NaN equals NaN and is greatest, and `char(n)`
//! ignores trailing blanks. NULL equals NULL and sorts last, as grouping and sorting need.

use crate::enums::Label;
use crate::{
    Array, Date, Environment, Interval, Json, Numeric, Result, SqlError, Time, Timestamp, Type,
    code,
};
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// How deeply rows and arrays may be nested, which bounds the recursion over a value.
const NESTING_MAX: usize = 32;

/// A value. Its SQL type is known from the expression that produced it. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub enum Datum {
    /// NULL, of any type.
    #[default]
    Null,
    /// A `boolean`.
    Bool(bool),
    /// An integer of any width, an `oid` or one of its aliases, or an `xid`.
    Int(i64),
    /// A `double precision`, or a `real` converted exactly.
    Float(f64),
    /// A `numeric`.
    Numeric(Numeric),
    /// A `text`, `varchar`, `name`, `"char"`, `json`, `jsonpath`, `aclitem`, `pg_node_tree`,
    /// `unknown`, or the empty string for `void`.
    Text(Arc<str>),
    /// A `char(n)`, with its padding.
    Bpchar(Arc<str>),
    /// A `bytea`.
    Bytes(Arc<[u8]>),
    /// A `uuid`.
    Uuid([u8; 16]),
    /// A `date`.
    Date(Date),
    /// A `time`.
    Time(Time),
    /// A `timestamp` or a `timestamptz`.
    Timestamp(Timestamp),
    /// An `interval`.
    Interval(Interval),
    /// A `jsonb`.
    Jsonb(Arc<Json>),
    /// A value of an enum.
    Enum(Arc<Label>),
    /// An array, `int2vector` or `oidvector`.
    Array(Arc<Array>),
    /// A row value.
    Record(Arc<Record>),
}

/// A row value, which carries its own field names and types.
#[derive(Clone, Debug)]
pub struct Record {
    /// The fields, shared by all rows of one expression.
    pub fields: Arc<[RecordField]>,
    /// One value for each field.
    pub values: Vec<Datum>,
}

/// A field of a [`Record`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordField {
    /// The column name, or `f1`, `f2` and so on.
    pub name: String,
    /// The type.
    pub ty: Type,
}

impl Datum {
    /// Creates a `text`.
    pub fn text(text: impl AsRef<str>) -> Self {
        Self::Text(text.as_ref().into())
    }

    /// Creates a row value.
    ///
    /// # Errors
    /// Fails if it is too large or nested too deeply.
    pub fn record(
        fields: Arc<[RecordField]>,
        values: Vec<Self>,
        env: &dyn Environment,
    ) -> Result<Self> {
        let record = Self::Record(Arc::new(Record { fields, values })).within_limit(env)?;
        if record.depth() > NESTING_MAX {
            return Err(SqlError::new(code::TOO_COMPLEX, "row values are nested too deeply"));
        }
        Ok(record)
    }

    /// Creates an array whose first index is 1.
    ///
    /// # Errors
    /// Fails if it is too large.
    pub fn array(elements: Vec<Self>, env: &dyn Environment) -> Result<Self> {
        Self::from(Array::new(elements)).within_limit(env)
    }

    /// Checks the size of a value that was assembled from others. Shared parts count each time they
    /// occur, because comparison and output visit them each time.
    pub(crate) fn within_limit(self, env: &dyn Environment) -> Result<Self> {
        let mut bytes = if self.parts().is_empty() { self.heap_bytes() } else { 0 };
        env.check_value_size(bytes)?;
        for part in self.parts() {
            bytes += part.total_bytes();
            env.check_value_size(bytes)?;
        }
        Ok(self)
    }

    /// Returns whether this is NULL.
    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns the memory that the value holds outside the `Datum` itself.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Numeric(number) => number.heap_bytes(),
            Self::Text(text) | Self::Bpchar(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
            Self::Jsonb(json) => json.heap_bytes(),
            _ => self.parts().iter().map(Self::total_bytes).sum(),
        }
    }

    /// Returns the memory that the value takes as a part of another.
    pub(crate) fn total_bytes(&self) -> usize {
        size_of::<Self>() + self.heap_bytes()
    }

    /// Returns whether the values are equal and also print alike: `1.5` is not identical to `1.50`.
    #[must_use]
    pub fn is_identical(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Float(a), Self::Float(b)) => {
                a.to_bits() == b.to_bits() || a.is_nan() && b.is_nan()
            }
            (Self::Numeric(a), Self::Numeric(b)) => a == b && a.scale() == b.scale(),
            (Self::Bpchar(a), Self::Bpchar(b)) => a == b,
            (Self::Interval(a), Self::Interval(b)) => {
                (a.months, a.days, a.micros) == (b.months, b.days, b.micros)
            }
            (Self::Jsonb(a), Self::Jsonb(b)) => a.is_identical(b),
            _ => {
                self == other
                    && self.parts().iter().zip(other.parts()).all(|(a, b)| a.is_identical(b))
            }
        }
    }

    /// Returns the elements of an array or the fields of a row.
    fn parts(&self) -> &[Self] {
        match self {
            Self::Array(array) => &array.elements,
            Self::Record(record) => &record.values,
            _ => &[],
        }
    }

    fn depth(&self) -> usize {
        self.parts().iter().map(|part| part.depth() + 1).max().unwrap_or(0)
    }

    /// Orders the variants, so that the order is total even across types.
    fn rank(&self) -> u8 {
        match self {
            Self::Bool(_) => 0,
            Self::Int(_) => 1,
            Self::Float(_) => 2,
            Self::Numeric(_) => 3,
            Self::Text(_) => 4,
            Self::Bpchar(_) => 5,
            Self::Bytes(_) => 6,
            Self::Uuid(_) => 7,
            Self::Date(_) => 8,
            Self::Time(_) => 9,
            Self::Timestamp(_) => 10,
            Self::Interval(_) => 11,
            Self::Jsonb(_) => 12,
            Self::Array(_) => 13,
            Self::Record(_) => 14,
            Self::Enum(_) => 15,
            Self::Null => 16,
        }
    }
}

impl Ord for Datum {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Int(a), Self::Int(b)) => a.cmp(b),
            (Self::Float(a), Self::Float(b)) => {
                a.partial_cmp(b).unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
            }
            (Self::Numeric(a), Self::Numeric(b)) => a.cmp(b),
            (Self::Text(a), Self::Text(b)) => a.cmp(b),
            (Self::Bpchar(a), Self::Bpchar(b)) => {
                a.trim_end_matches(' ').cmp(b.trim_end_matches(' '))
            }
            (Self::Bytes(a), Self::Bytes(b)) => a.cmp(b),
            (Self::Uuid(a), Self::Uuid(b)) => a.cmp(b),
            (Self::Date(a), Self::Date(b)) => a.cmp(b),
            (Self::Time(a), Self::Time(b)) => a.cmp(b),
            (Self::Timestamp(a), Self::Timestamp(b)) => a.cmp(b),
            (Self::Interval(a), Self::Interval(b)) => a.cmp(b),
            (Self::Jsonb(a), Self::Jsonb(b)) => a.cmp(b),
            (Self::Enum(a), Self::Enum(b)) => a.rank.cmp(&b.rank),
            (Self::Array(a), Self::Array(b)) => {
                a.elements.cmp(&b.elements).then(a.lower.cmp(&b.lower))
            }
            (Self::Record(a), Self::Record(b)) => a.values.cmp(&b.values),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Datum {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Datum {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Datum {}

impl Hash for Datum {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Null => state.write_u8(2),
            Self::Bool(value) => value.hash(state),
            Self::Int(value) => value.hash(state),
            // Both zeros are equal, and so are all NaNs.
            Self::Float(value) if *value == 0.0 || value.is_nan() => value.is_nan().hash(state),
            Self::Float(value) => value.to_bits().hash(state),
            Self::Numeric(value) => value.hash(state),
            Self::Text(value) => value.hash(state),
            Self::Bpchar(value) => value.trim_end_matches(' ').hash(state),
            Self::Bytes(value) => value.hash(state),
            Self::Uuid(value) => value.hash(state),
            Self::Date(value) => value.hash(state),
            Self::Time(value) => value.hash(state),
            Self::Timestamp(value) => value.hash(state),
            Self::Interval(value) => value.hash(state),
            Self::Jsonb(value) => value.hash(state),
            Self::Enum(label) => label.rank.hash(state),
            Self::Array(_) | Self::Record(_) => self.parts().hash(state),
        }
    }
}

macro_rules! conversions {
    ($($source:ty => $variant:ident),* $(,)?) => {
        $(impl From<$source> for Datum {
            fn from(value: $source) -> Self {
                Self::$variant(value.into())
            }
        })*
    };
}

conversions! {
    bool => Bool, i16 => Int, i32 => Int, i64 => Int, u32 => Int, f64 => Float, Numeric => Numeric,
    &str => Text, String => Text, &[u8] => Bytes, Vec<u8> => Bytes, Date => Date, Time => Time,
    Timestamp => Timestamp, Interval => Interval, Json => Jsonb, Array => Array,
}

impl<T: Into<Self>> From<Option<T>> for Datum {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}
