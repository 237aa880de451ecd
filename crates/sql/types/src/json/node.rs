//! Navigation in a document, for `json` and `jsonb` alike.

use super::reader::{Reader, unescape};
use super::{Json, Kind, as_text, invalid, parse_index, resolve_index};
use crate::function::Call;
use crate::{Datum, Environment, Result, Type};

/// A part of a `json` or of a `jsonb`.
#[derive(Clone, Copy)]
pub(super) enum Node<'a> {
    Text(&'a str),
    Tree(&'a Json),
}

impl<'a> Node<'a> {
    /// Returns the first argument.
    pub(super) fn of(call: &Call<'a>) -> Result<Self> {
        match call.arg(0)? {
            Datum::Jsonb(json) => Ok(Self::Tree(json)),
            _ => Ok(Self::Text(call.text(0)?.trim_ascii())),
        }
    }

    /// Returns the first argument, which must be of the given kind.
    pub(super) fn require(call: &Call<'a>, expected: Kind) -> Result<Self> {
        Self::of(call)?.of_kind(expected, call.env)
    }

    pub(super) fn of_kind(self, expected: Kind, env: &dyn Environment) -> Result<Self> {
        match self.kind(env) {
            kind if kind == expected => Ok(self),
            kind => Err(invalid(format!(
                "expected a JSON {}, but found a JSON {}",
                expected.name(),
                kind.name()
            ))),
        }
    }

    pub(super) fn kind(self, env: &dyn Environment) -> Kind {
        match self {
            Self::Text(text) => Reader::new(text, env).kind(),
            Self::Tree(json) => json.kind(),
        }
    }

    /// Returns the elements of an array.
    pub(super) fn elements(self, env: &'a dyn Environment) -> Result<Vec<Self>> {
        let mut elements = Vec::new();
        match self {
            _ if self.kind(env) != Kind::Array => {}
            Self::Tree(json) => elements.extend(json.children().map(Self::Tree)),
            Self::Text(text) => Reader::new(text, env).members(|reader, _| {
                elements.push(Self::Text(reader.raw_value()?));
                env.check_value_size(size_of_val(elements.as_slice()))
            })?,
        }
        Ok(elements)
    }

    /// Returns the members of an object. A `json` may have several with the same key.
    pub(super) fn entries(self, env: &'a dyn Environment) -> Result<Vec<(String, Self)>> {
        let mut entries = Vec::new();
        match self {
            Self::Tree(Json::Object(members)) => {
                entries.extend(members.iter().map(|(key, value)| (key.clone(), Self::Tree(value))))
            }
            Self::Text(text) if self.kind(env) == Kind::Object => {
                Reader::new(text, env).members(|reader, key| {
                    entries.push((
                        unescape(key.unwrap_or_default())?,
                        Self::Text(reader.raw_value()?),
                    ));
                    env.check_value_size(size_of_val(entries.as_slice()))
                })?
            }
            _ => {}
        }
        Ok(entries)
    }

    /// Returns the values of the members with this key, the last one first.
    fn fields(self, key: &str, env: &'a dyn Environment) -> Result<Vec<Self>> {
        Ok(match self {
            Self::Tree(json) => json.field(key).map(Self::Tree).into_iter().collect(),
            Self::Text(_) => self
                .entries(env)?
                .into_iter()
                .rev()
                .filter(|(name, _)| name == key)
                .map(|(_, value)| value)
                .collect(),
        })
    }

    pub(super) fn field(self, key: &str, env: &'a dyn Environment) -> Result<Option<Self>> {
        Ok(self.fields(key, env)?.first().copied())
    }

    pub(super) fn element(self, index: i64, env: &'a dyn Environment) -> Result<Option<Self>> {
        if let Self::Tree(Json::Array(elements)) = self {
            return Ok(resolve_index(index, elements.len())
                .and_then(|offset| elements.get(offset))
                .map(Self::Tree));
        }
        let elements = self.elements(env)?;
        Ok(resolve_index(index, elements.len()).and_then(|offset| elements.get(offset)).copied())
    }

    /// Returns the last part that has this path.
    pub(super) fn at(self, path: &[Datum], env: &'a dyn Environment) -> Result<Option<Self>> {
        let Some((step, rest)) = path.split_first() else { return Ok(Some(self)) };
        let Some(step) = as_text(step) else { return Ok(None) };
        let candidates = match parse_index(step) {
            Some(index) if self.kind(env) == Kind::Array => {
                self.element(index, env)?.into_iter().collect()
            }
            _ => self.fields(step, env)?,
        };
        candidates.into_iter().find_map(|child| child.at(rest, env).transpose()).transpose()
    }

    /// Returns the part as a value of its document's type, or as `text`.
    pub(super) fn to_datum(self, ty: Type, env: &dyn Environment) -> Result<Datum> {
        Ok(match (self, ty == Type::TEXT) {
            (_, true) if self.kind(env) == Kind::Null => Datum::Null,
            (Self::Text(text), true) if self.kind(env) == Kind::String => unescape(text)?.into(),
            (Self::Text(text), _) => text.into(),
            (Self::Tree(Json::String(text)), true) => Datum::text(text),
            (Self::Tree(json), true) => json.to_text(env)?.into(),
            (Self::Tree(json), false) => json.clone().into(),
        })
    }
}
