//! The values of catalog queries, and their conversion to and from text.

use crate::error::{SqlError, code};
use crate::pg_catalog::tables::context::CatalogContext;
use crate::pg_catalog::tables::definition;
use crate::pg_catalog::tables::types;
use kanjo_types::invariant::narrow;
use pgwire::api::Type;
use postgres_types::Kind;
use std::sync::Arc;

/// A value. Its SQL type is tracked by the expression that produces it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Datum {
    Null,
    Bool(bool),
    /// Any number, including object identifiers (`oid`, `regclass`).
    Int(i64),
    Text(Arc<str>),
    /// An array, or the fields of a row.
    List(Arc<[Datum]>),
}

impl Datum {
    pub(crate) fn text(text: impl AsRef<str>) -> Self {
        Self::Text(text.as_ref().into())
    }

    pub(crate) fn option(text: Option<impl AsRef<str>>) -> Self {
        text.map_or(Self::Null, Self::text)
    }

    pub(crate) fn int(number: impl Into<i64>) -> Self {
        Self::Int(number.into())
    }

    pub(crate) fn count(count: usize) -> Self {
        Self::Int(narrow(count, "a length fits i64"))
    }

    pub(crate) fn list(items: impl IntoIterator<Item = Self>) -> Self {
        Self::List(items.into_iter().collect())
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns whether the value is true, rather than false or null.
    pub(crate) fn is_true(&self) -> bool {
        matches!(self, Self::Bool(true))
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the value as an integer, parsing text if necessary.
    pub(crate) fn as_int(&self) -> Option<i64> {
        match self {
            Self::Int(number) => Some(*number),
            Self::Text(text) => text.trim().parse().ok(),
            _ => None,
        }
    }

    pub(crate) fn items(&self) -> &[Self] {
        match self {
            Self::List(items) => items,
            _ => &[],
        }
    }
}

/// A category of mutually comparable types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TypeCategory {
    Bool,
    Number,
    Text,
    List,
    /// A string literal, parameter or `NULL`, whose type is inferred from its context.
    Unknown,
}

/// Returns the element type of an array type.
pub(crate) fn item_type(ty: &Type) -> Option<&Type> {
    match ty.kind() {
        Kind::Array(item) => Some(item),
        _ => None,
    }
}

pub(crate) fn category(ty: &Type) -> TypeCategory {
    match *ty {
        Type::UNKNOWN => TypeCategory::Unknown,
        Type::BOOL => TypeCategory::Bool,
        Type::INT2
        | Type::INT4
        | Type::INT8
        | Type::OID
        | Type::XID
        | Type::FLOAT4
        | Type::FLOAT8
        | Type::NUMERIC
        | Type::REGCLASS
        | Type::REGTYPE
        | Type::REGNAMESPACE => TypeCategory::Number,
        Type::RECORD => TypeCategory::List,
        _ if item_type(ty).is_some() => TypeCategory::List,
        _ => TypeCategory::Text,
    }
}

fn is_vector(ty: &Type) -> bool {
    matches!(*ty, Type::INT2_VECTOR | Type::OID_VECTOR)
}

/// Returns the lower bound of an array type: 0 for vectors, otherwise 1.
pub(crate) fn lower_bound(ty: &Type) -> i64 {
    i64::from(!is_vector(ty))
}

/// Formats a value in PostgreSQL's text format. Returns `None` for null.
pub(crate) fn text(value: &Datum, ty: &Type, context: &CatalogContext) -> Option<String> {
    Some(match value {
        Datum::Null => return None,
        Datum::Bool(value) => if *value { "t" } else { "f" }.to_owned(),
        Datum::Text(text) => text.as_ref().to_owned(),
        Datum::Int(number) => match *ty {
            Type::REGCLASS => context.class_name(*number),
            Type::REGTYPE => types::format_type(*number, None),
            Type::REGNAMESPACE => {
                context.schema_name(*number).map_or_else(|| number.to_string(), str::to_owned)
            }
            _ => number.to_string(),
        },
        Datum::List(items) => {
            let item = item_type(ty).unwrap_or(&Type::TEXT);
            let texts = items.iter().map(|value| text(value, item, context));
            match is_vector(ty) {
                true => texts.flatten().collect::<Vec<String>>().join(" "),
                false => {
                    let texts = texts.map(|text| text.map_or("NULL".to_owned(), quoted_item));
                    format!("{{{}}}", texts.collect::<Vec<String>>().join(","))
                }
            }
        }
    })
}

/// Quotes an array element if necessary.
fn quoted_item(text: String) -> String {
    let special = |c: char| c.is_whitespace() || matches!(c, '{' | '}' | ',' | '"' | '\\');
    if !text.is_empty() && !text.contains(special) && !text.eq_ignore_ascii_case("null") {
        return text;
    }
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Parses the text form of a one-dimensional array.
fn parse_array(text: &str) -> Option<Vec<Option<String>>> {
    let inner = text.trim().strip_prefix('{')?.strip_suffix('}')?;
    let mut items = Vec::new();
    if inner.trim().is_empty() {
        return Some(items);
    }
    let (mut item, mut is_quoted, mut inside) = (String::new(), false, false);
    let mut characters = inner.chars();
    loop {
        match characters.next() {
            Some('\\') => item.push(characters.next()?),
            Some('"') => {
                inside = !inside;
                is_quoted = true;
            }
            Some(c) if inside => item.push(c),
            Some('{' | '}') => return None,
            end @ (Some(',') | None) => {
                let text = std::mem::take(&mut item);
                let is_null = !is_quoted && text.trim().eq_ignore_ascii_case("null");
                let text = if is_quoted { text } else { text.trim().to_owned() };
                items.push((!is_null).then_some(text));
                is_quoted = false;
                if end.is_none() {
                    return (!inside).then_some(items);
                }
            }
            Some(c) => item.push(c),
        }
    }
}

fn invalid_input(text: &str, ty: &Type) -> SqlError {
    let message = format!("invalid input syntax for type {}: \"{text}\"", ty.name());
    SqlError::new(code::BAD_TEXT, message)
}

/// Parses `text` as a value of the given type.
pub(crate) fn parse(text: &str, ty: &Type, context: &CatalogContext) -> Result<Datum, SqlError> {
    if let Some(item) = item_type(ty) {
        let items = match is_vector(ty) {
            true => text.split_whitespace().map(|item| Some(item.to_owned())).collect(),
            false => parse_array(text).ok_or_else(|| invalid_input(text, ty))?,
        };
        let items = items.iter().map(|text| match text {
            Some(text) => parse(text, item, context),
            None => Ok(Datum::Null),
        });
        return Ok(Datum::List(items.collect::<Result<_, SqlError>>()?));
    }
    let number = || text.trim().parse::<i64>().ok().map(Datum::Int);
    match *ty {
        Type::REGCLASS => number().map_or_else(|| context.class_named(text), Ok),
        Type::REGTYPE => number()
            .or_else(|| types::oid_by_name(text))
            .ok_or_else(|| SqlError::new("42704", format!("type \"{text}\" does not exist"))),
        Type::REGNAMESPACE => number()
            .or_else(|| context.schema_named(text))
            .ok_or_else(|| SqlError::new("3F000", format!("schema \"{text}\" does not exist"))),
        // A `regproc` is represented by the function's name.
        Type::REGPROC => Ok(Datum::text(text.strip_prefix("pg_catalog.").unwrap_or(text))),
        _ => match category(ty) {
            TypeCategory::Bool => {
                let yes = ["t", "true", "y", "yes", "on", "1"];
                let no = ["f", "false", "n", "no", "off", "0"];
                let word = text.trim().to_lowercase();
                match (yes.contains(&&*word), no.contains(&&*word)) {
                    (true, _) => Ok(Datum::Bool(true)),
                    (_, true) => Ok(Datum::Bool(false)),
                    _ => Err(invalid_input(text, ty)),
                }
            }
            TypeCategory::Number => number().ok_or_else(|| invalid_input(text, ty)),
            _ => Ok(Datum::text(text)),
        },
    }
}

/// Casts a value to another type.
pub(crate) fn cast(
    value: Datum,
    from: &Type,
    to: &Type,
    context: &CatalogContext,
) -> Result<Datum, SqlError> {
    if value.is_null() || from == to {
        return Ok(value);
    }
    match (value, category(to)) {
        (Datum::Text(name), TypeCategory::Number) if *from == Type::REGPROC => {
            let number = definition::function_named(&name).map(Datum::Int);
            number.ok_or_else(|| {
                SqlError::new(code::NO_FUNCTION, format!("function \"{name}\" does not exist"))
            })
        }
        (Datum::Text(text), _) => parse(&text, to, context),
        (Datum::Bool(value), TypeCategory::Text) => Ok(Datum::text(value.to_string())),
        (Datum::Bool(value), TypeCategory::Number) => Ok(Datum::Int(value.into())),
        (value @ (Datum::Int(_) | Datum::List(_)), TypeCategory::Text) => {
            Ok(Datum::option(text(&value, from, context)))
        }
        (Datum::Int(number), TypeCategory::Bool) => Ok(Datum::Bool(number != 0)),
        (value @ Datum::Int(_), TypeCategory::Number)
        | (value @ Datum::List(_), TypeCategory::List) => Ok(value),
        (value, TypeCategory::Unknown) => Ok(value),
        _ => {
            let message = format!("cannot cast type {} to {}", from.name(), to.name());
            Err(SqlError::new("42846", message))
        }
    }
}

/// Translates a `LIKE` pattern into a regular expression.
pub(crate) fn like_to_regex(pattern: &str) -> String {
    let mut expression = "(?s)^".to_owned();
    let mut characters = pattern.chars();
    while let Some(c) = characters.next() {
        match c {
            '%' => expression.push_str(".*"),
            '_' => expression.push('.'),
            '\\' => {
                expression.push_str(&regex::escape(&characters.next().unwrap_or('\\').to_string()))
            }
            c => expression.push_str(&regex::escape(&c.to_string())),
        }
    }
    expression.push('$');
    expression
}
