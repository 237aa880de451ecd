//! The types `json`, which keeps its text, and `jsonb`, which is a normalised tree (section 8.14 of
//! the PostgreSQL manual).
//!
//! # Invariants
//! - The text of a `json` is valid JSON.
//! - The keys of a [`Json`] object are distinct, and ordered by length and then by bytes.
//! - No `jsonb` is nested more than [`NESTING_MAX`] deep, and no deeper text is read. That bounds
//!   all recursion.

mod access;
mod construction;
mod modification;
mod node;
mod output;
mod path;
mod reader;
mod record;

pub(crate) use access::cast;
pub(crate) use path::normalize as normalize_path;
pub(crate) use reader::validate;
pub use record::column_definitions;

use crate::function::Function;
use crate::{Datum, Environment, FixedEnvironment, Numeric, Result, SqlError, code};
use std::cmp::Ordering;

/// How deeply arrays and objects may be nested.
pub const NESTING_MAX: usize = 200;

/// A `jsonb` value. Its order is that of a btree index, and `Display` prints its normal form.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Json {
    /// `null`.
    Null,
    /// A string.
    String(String),
    /// A finite number.
    Number(Numeric),
    /// `true` or `false`.
    Bool(bool),
    /// An array.
    Array(Vec<Json>),
    /// An object. [`Json::object`] puts its members in order.
    Object(Vec<(String, Json)>),
}

/// The kinds of JSON values, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Null,
    String,
    Number,
    Bool,
    Array,
    Object,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::String => "string",
            Self::Number => "number",
            Self::Bool => "boolean",
            Self::Array => "array",
            Self::Object => "object",
        }
    }

    fn is_scalar(self) -> bool {
        self < Self::Array
    }
}

pub(crate) fn functions() -> Vec<Function> {
    let (read, built) = (access::functions(), construction::functions());
    [read, built, modification::functions(), path::functions(), record::functions()].concat()
}

impl Json {
    /// Parses JSON text outside a statement.
    ///
    /// # Errors
    /// 22P02 if it is not JSON, 22P05 for `\u0000`, class 54 if it is too large or too deep.
    pub fn parse(text: &str) -> Result<Self> {
        Self::parse_within(text, &FixedEnvironment)
    }

    /// Creates an object. Of members with the same key, the last one counts.
    #[must_use]
    pub fn object(mut members: Vec<(String, Self)>) -> Self {
        members.reverse();
        members.sort_by(|(a, _), (b, _)| compare_keys(a, b));
        members.dedup_by(|(a, _), (b, _)| a == b);
        Self::Object(members)
    }

    /// Returns a member of an object.
    #[must_use]
    pub fn field(&self, key: &str) -> Option<&Self> {
        let Self::Object(members) = self else { return None };
        members.get(find_key(members, key).ok()?).map(|(_, value)| value)
    }

    /// Returns the memory that the value holds, including its own.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        let own = match self {
            Self::String(text) => text.len(),
            // `1e-9999` is small only until it is printed.
            Self::Number(number) => number.heap_bytes() + number.scale() as usize,
            Self::Object(members) => {
                members.iter().map(|(key, _)| size_of::<String>() + key.len()).sum()
            }
            _ => 0,
        };
        size_of::<Self>() + own + self.children().map(Self::heap_bytes).sum::<usize>()
    }

    /// Returns whether the values are equal and their numbers have the same scales.
    pub(crate) fn is_identical(&self, other: &Self) -> bool {
        fn same_scales(a: &Json, b: &Json) -> bool {
            match (a, b) {
                (Json::Number(a), Json::Number(b)) => a.scale() == b.scale(),
                _ => a.children().zip(b.children()).all(|(a, b)| same_scales(a, b)),
            }
        }
        self == other && same_scales(self, other)
    }

    fn kind(&self) -> Kind {
        match self {
            Self::Null => Kind::Null,
            Self::String(_) => Kind::String,
            Self::Number(_) => Kind::Number,
            Self::Bool(_) => Kind::Bool,
            Self::Array(_) => Kind::Array,
            Self::Object(_) => Kind::Object,
        }
    }

    /// Returns the elements of an array or the values of an object.
    fn children(&self) -> impl Iterator<Item = &Self> {
        let (elements, members): (&[_], &[_]) = match self {
            Self::Array(elements) => (elements, &[]),
            Self::Object(members) => (&[], members),
            _ => (&[], &[]),
        };
        elements.iter().chain(members.iter().map(|(_, value)| value))
    }

    fn depth(&self) -> usize {
        self.children().map(Self::depth).max().unwrap_or(0) + usize::from(!self.kind().is_scalar())
    }

    /// Checks the depth and size of a value that was assembled from others.
    fn into_datum(self, env: &dyn Environment) -> Result<Datum> {
        if self.depth() > NESTING_MAX {
            Err(too_deep())
        } else {
            Datum::from(self).within_limit(env)
        }
    }

    fn compare_nested(&self, other: &Self) -> Ordering {
        fn by_length<T>(a: &[T], b: &[T], compare: fn(&T, &T) -> Ordering) -> Ordering {
            let first_difference =
                || a.iter().zip(b).map(|(a, b)| compare(a, b)).find(|ordering| ordering.is_ne());
            a.len().cmp(&b.len()).then_with(|| first_difference().unwrap_or(Ordering::Equal))
        }
        match (self, other) {
            (Self::String(a), Self::String(b)) => a.cmp(b),
            (Self::Number(a), Self::Number(b)) => a.cmp(b),
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Array(a), Self::Array(b)) => by_length(a, b, Self::compare_nested),
            (Self::Object(a), Self::Object(b)) => {
                by_length(a, b, |a, b| a.0.cmp(&b.0).then_with(|| a.1.compare_nested(&b.1)))
            }
            _ => self.kind().cmp(&other.kind()),
        }
    }
}

impl Ord for Json {
    fn cmp(&self, other: &Self) -> Ordering {
        // At the top level, PostgreSQL sorts the empty array before everything else.
        let is_empty = |json: &Self| matches!(json, Self::Array(elements) if elements.is_empty());
        is_empty(other).cmp(&is_empty(self)).then_with(|| self.compare_nested(other))
    }
}

impl PartialOrd for Json {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

fn compare_keys(a: &str, b: &str) -> Ordering {
    (a.len(), a).cmp(&(b.len(), b))
}

/// Returns the position of a key, or else the position at which it belongs.
fn find_key(members: &[(String, Json)], key: &str) -> Result<usize, usize> {
    members.binary_search_by(|(other, _)| compare_keys(other, key))
}

/// Resolves an array index, which counts from the end if it is negative.
fn resolve_index(index: i64, length: usize) -> Option<usize> {
    let offset = if index < 0 { index + length as i64 } else { index };
    usize::try_from(offset).ok().filter(|offset| *offset < length)
}

/// Reads an element of a path as an array index.
fn parse_index(step: &str) -> Option<i64> {
    step.trim_start_matches(crate::io::is_space).parse::<i32>().ok().map(i64::from)
}

/// Returns the string in an element of a `text[]`, unless it is NULL.
fn as_text(value: &Datum) -> Option<&str> {
    if let Datum::Text(text) = value { Some(text) } else { None }
}

fn too_deep() -> SqlError {
    SqlError::new(code::TOO_COMPLEX, format!("JSON is nested more than {NESTING_MAX} levels deep"))
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(code::BAD_VALUE, message)
}
