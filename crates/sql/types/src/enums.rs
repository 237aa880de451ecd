//! Enum types (sections 8.7 and 9.10 of the PostgreSQL manual).
//!
//! A [`Type`] holds only the OID of an enum. Its labels and its name come from the [`Environment`].
//! Stored SQL text must keep its meaning when either is renamed, so it has *pinned* forms: the
//! schema of a type's name is `enum#` and the OID, and a label is followed by its rank.
//!
//! # Invariants
//! - The rank of a label never changes. It orders the values and identifies them, also between
//!   versions of the type.
//! - The array type has the OID after that of the enum.

use crate::function::{Body, Call, Function, Param};
use crate::{BaseType, Datum, Environment, Result, SqlError, Type, code, io};
use std::sync::Arc;

/// Maximum number of labels of a type.
pub const LABELS_MAX: usize = 1_024;
/// The distance between the ranks of the labels with which a type is created.
pub const RANK_STEP: i64 = 1 << 50;
/// What precedes the OID in the pinned name of a type.
const PIN_PREFIX: &str = "enum#";
/// What precedes the rank in a pinned label.
const RANK_SEPARATOR: char = '\u{1f}';

const _: () = assert!((LABELS_MAX as i64) < i64::MAX / RANK_STEP / 2);

/// A value of an enum.
#[derive(Debug, PartialEq, Eq)]
pub struct Label {
    /// The text.
    pub text: String,
    /// The place in the order of the type.
    pub rank: i64,
}

/// The labels of an enum type.
#[derive(Debug)]
pub struct Labels(Vec<Arc<Label>>);

impl Labels {
    /// Takes texts with their ranks, in order.
    ///
    /// # Errors
    /// PostgreSQL's error for a text that is too long or repeated; 54000 for too many labels, or
    /// for ranks that do not ascend.
    pub fn new(labels: Vec<(String, i64)>) -> Result<Self> {
        let limit = |message: String| Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        if labels.len() > LABELS_MAX {
            return limit(format!("an enum can have at most {LABELS_MAX} labels"));
        }
        let mut seen = std::collections::BTreeSet::new();
        for (text, _) in &labels {
            Self::check_text(text)?;
            if !seen.insert(text) {
                return Err(SqlError::new("23505", format!("enum label \"{text}\" is repeated")));
            }
        }
        let is_bounded = |(_, rank): &(_, i64)| rank.unsigned_abs() < 1 << 62;
        if !labels.is_sorted_by(|a, b| a.1 < b.1) || !labels.iter().all(is_bounded) {
            return limit("too many labels were added at one place; create a new type".to_owned());
        }
        Ok(Self(labels.into_iter().map(|(text, rank)| Arc::new(Label { text, rank })).collect()))
    }

    /// Checks that a text can be a label.
    ///
    /// # Errors
    /// 42602.
    pub fn check_text(text: &str) -> Result<()> {
        match text.len() <= io::NAME_BYTES_MAX && !text.contains('\0') {
            true => Ok(()),
            false => Err(SqlError::new("42602", format!("invalid enum label \"{text}\""))
                .detail("Labels must be 63 bytes or less.")),
        }
    }

    /// Returns the labels, in order.
    #[must_use]
    pub fn all(&self) -> &[Arc<Label>] {
        &self.0
    }

    /// Returns the argument of [`Labels::new`].
    #[must_use]
    pub fn to_pairs(&self) -> Vec<(String, i64)> {
        self.0.iter().map(|label| (label.text.clone(), label.rank)).collect()
    }

    /// Returns the label with this text.
    #[must_use]
    pub fn named(&self, text: &str) -> Option<&Arc<Label>> {
        self.0.iter().find(|label| label.text == text)
    }

    /// Returns the label with this rank.
    #[must_use]
    pub fn ranked(&self, rank: i64) -> Option<&Arc<Label>> {
        self.0.get(self.0.binary_search_by_key(&rank, |label| label.rank).ok()?)
    }
}

impl Type {
    /// Returns the enum with this OID.
    #[must_use]
    pub const fn enumeration(oid: u32) -> Self {
        Self { base: BaseType::Enum(oid), is_array: false }
    }

    /// Returns the OID of the enum that this is, or that its elements are.
    #[must_use]
    pub fn enum_oid(self) -> Option<u32> {
        if let BaseType::Enum(oid) = self.base { Some(oid) } else { None }
    }
}

/// Returns the schema in the pinned name of an enum, with its quotes. The name itself is ignored.
#[must_use]
pub fn pinned_schema(oid: u32) -> String {
    format!("\"{PIN_PREFIX}{oid}\"")
}

/// Returns the OID in the schema of a pinned name.
#[must_use]
pub fn pinned_oid(schema: &str) -> Option<u32> {
    schema.strip_prefix(PIN_PREFIX)?.parse().ok()
}

/// Returns the name of an enum or of its array, or `None` for another type or an unknown enum.
///
/// # Errors
/// Fails if the catalog cannot be read.
pub fn type_name(ty: Type, env: &dyn Environment) -> Result<Option<String>> {
    ty.enum_oid().map_or(Ok(None), |_| env.object_name(Type::REGTYPE, ty.oid()))
}

/// Returns the text of a literal. Its labels are pinned if `env` does not know their type.
///
/// # Errors
/// As [`io::to_text`].
pub fn literal_text(value: &Datum, ty: Type, env: &dyn Environment) -> Result<String> {
    let pin = |value: &Datum| match value {
        Datum::Enum(label) => format!("{}{RANK_SEPARATOR}{}", label.text, label.rank).into(),
        _ => value.clone(),
    };
    match value {
        _ if ty.enum_oid().is_none() || type_name(ty, env)?.is_some() => {
            io::to_text(value, ty, env)
        }
        Datum::Array(array) => io::to_text(&array.try_map(env, |it| Ok(pin(it)))?, ty, env),
        _ => io::to_text(&pin(value), ty, env),
    }
}

/// Replaces the pinned names in an error, which is how a [`Type`] displays an enum.
#[must_use]
pub fn with_type_names(mut error: SqlError, env: &dyn Environment) -> SqlError {
    let named = |text: &str| {
        let marker = format!("\"{PIN_PREFIX}");
        let mut parts = text.split(&marker);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.enumerate().fold(first, |named, (count, part)| {
            // A message names few types, unless it quotes a client's text.
            let found =
                part.split_once("\".enum").filter(|_| count < 100).and_then(|(oid, rest)| {
                    Some(type_name(Type::enumeration(oid.parse().ok()?), env).ok()?? + rest)
                });
            named + &found.unwrap_or_else(|| format!("{marker}{part}"))
        })
    };
    (error.message, error.detail) = (named(&error.message), error.detail.as_deref().map(named));
    error
}

/// Parses a label, which may be pinned.
pub(crate) fn parse(text: &str, oid: u32, env: &dyn Environment) -> Result<Datum> {
    let labels = env.enum_labels(oid)?;
    let pinned = || labels.ranked(text.rsplit_once(RANK_SEPARATOR)?.1.parse().ok()?);
    labels.named(text).or_else(pinned).map(|label| Datum::Enum(Arc::clone(label))).ok_or_else(
        || {
            let message =
                format!("invalid input value for enum {}: \"{text}\"", Type::enumeration(oid));
            with_type_names(SqlError::new(code::BAD_TEXT, message), env)
        },
    )
}

pub(crate) fn functions() -> Vec<Function> {
    let function = |name, count, result, body| {
        let params = vec![Param::Enum; count];
        Function::new(name, &params, result, Body::Scalar(body)).accepts_null().stable()
    };
    vec![
        function("enum_first", 1, Param::Enum, |call| extreme(values(call)?.first(), call)),
        function("enum_last", 1, Param::Enum, |call| extreme(values(call)?.last(), call)),
        function("enum_range", 1, Param::Array, |call| Datum::array(values(call)?, call.env)),
        function("enum_range", 2, Param::Array, |call| {
            let (from, to, mut values) = (call.arg(0)?, call.arg(1)?, values(call)?);
            // NULL sorts last.
            values.retain(|value| (from.is_null() || from <= value) && value <= to);
            Datum::array(values, call.env)
        }),
    ]
}

/// Returns all values of the first argument's type.
fn values(call: &Call<'_>) -> Result<Vec<Datum>> {
    let labels = call.env.enum_labels(call.ty(0)?.oid())?;
    Ok(labels.all().iter().cloned().map(Datum::Enum).collect())
}

fn extreme(value: Option<&Datum>, call: &Call<'_>) -> Result<Datum> {
    value.cloned().ok_or_else(|| {
        let message = format!("enum {} contains no values", call.result);
        with_type_names(SqlError::new("55000", message), call.env)
    })
}
