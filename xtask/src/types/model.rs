//! The data model of `spec/types.json`, and its layout as text.

use anyhow::Result;
use serde::Serialize;
use serde_json::Value;
use std::ops::Not;

/// A type expression.
#[derive(Clone, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Type {
    Bytes(u64),
    Option(Box<Type>),
    List(Box<Type>),
    Map(Box<Type>),
    Tuple(Vec<Type>),
    #[serde(untagged)]
    Named(String),
}

/// The end of the name of every field that holds an amount in smallest units.
pub const MINOR_SUFFIX: &str = "_minor";

impl Type {
    /// Returns whether values of this type are amounts, or collections of them.
    pub fn is_amount(&self) -> bool {
        match self {
            Self::Named(name) => matches!(name.as_str(), "Amount" | "SignedAmount"),
            Self::Option(inner) | Self::List(inner) | Self::Map(inner) => inner.is_amount(),
            Self::Bytes(_) | Self::Tuple(_) => false,
        }
    }
}

/// A named type. Its kind determines which members are present.
#[derive(Clone, Default, Serialize)]
pub struct Definition {
    pub kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub binary: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub json: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    #[serde(skip_serializing_if = "Not::not")]
    pub deny_unknown: bool,
    #[serde(skip_serializing_if = "Not::not")]
    pub json_only: bool,
    pub doc: String,
    #[serde(flatten)]
    pub content: Content,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub variants: Vec<Variant>,
    /// The JSON form of the type's `Default`, if that is known.
    #[serde(skip)]
    pub default: Option<Value>,
}

/// What a struct, an alias or a variant holds: fields, one type, or nothing.
#[derive(Clone, Default, Serialize)]
pub struct Content {
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub inner: Option<Type>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fields: Option<Vec<Field>>,
}

/// A variant of an enum.
#[derive(Clone, Serialize)]
pub struct Variant {
    pub name: String,
    pub number: u64,
    pub doc: String,
    #[serde(flatten)]
    pub content: Content,
}

/// A field of a struct or a variant.
#[derive(Clone, Serialize)]
pub struct Field {
    pub name: String,
    #[serde(rename = "type")]
    pub shape: Type,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default: Option<Value>,
    #[serde(skip_serializing_if = "Not::not")]
    pub omit: bool,
    pub doc: String,
}

/// Returns the definition of a name.
pub fn find<'a>(types: &'a [(String, Definition)], name: &str) -> Option<&'a Definition> {
    types.iter().find(|(other, _)| other == name).map(|(_, definition)| definition)
}

/// Renders definitions as the members of an object, with a line per field and per variant, so that
/// a change to a type is a small diff.
pub fn render(definitions: &[(String, impl Serialize)]) -> Result<String> {
    let mut members = Vec::new();
    for (name, definition) in definitions {
        // Inside a JSON string the quotes are escaped, so these patterns match only structure.
        let text = serde_json::to_string(definition)?
            .replace("[{\"name\":", "[\n {\"name\":")
            .replace(",{\"name\":", ",\n {\"name\":");
        members.push(format!("\"{name}\":{text}"));
    }
    Ok(members.join(",\n"))
}
