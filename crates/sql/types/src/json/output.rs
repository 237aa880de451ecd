//! Writes JSON text: that of a `jsonb`, and that of any SQL value.

use super::{Json, invalid};
use crate::{BaseType, Datum, Environment, FixedEnvironment, Record, Result, Type, datetime, io};
use std::fmt;

/// JSON text that is being written, within the size limit of one value.
pub(super) struct Writer<'a> {
    text: &'a mut String,
    pub(super) env: &'a dyn Environment,
    is_limited: bool,
}

/// Returns what `write` writes.
pub(super) fn written(
    env: &dyn Environment,
    write: impl FnOnce(&mut Writer<'_>) -> Result<()>,
) -> Result<String> {
    let mut text = String::new();
    write(&mut Writer::new(&mut text, env))?;
    Ok(text)
}

impl Json {
    /// Returns the normal form, within a statement's limits.
    pub(crate) fn to_text(&self, env: &dyn Environment) -> Result<String> {
        written(env, |writer| writer.jsonb(self, None))
    }
}

impl fmt::Display for Json {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The text is at most a few times as large as `heap_bytes`, which has been checked.
        let mut text = String::new();
        let mut writer = Writer { text: &mut text, env: &FixedEnvironment, is_limited: false };
        writer.jsonb(self, None).map_err(|_| fmt::Error)?;
        formatter.write_str(&text)
    }
}

impl<'a> Writer<'a> {
    pub(super) fn new(text: &'a mut String, env: &'a dyn Environment) -> Self {
        Self { text, env, is_limited: true }
    }

    pub(super) fn raw(&mut self, text: &str) -> Result<()> {
        if self.is_limited {
            self.env.check_value_size(self.text.len() + text.len())?;
        }
        self.text.push_str(text);
        Ok(())
    }

    pub(super) fn string(&mut self, text: &str) -> Result<()> {
        self.raw("\"")?;
        let mut rest = text;
        while let Some(position) = rest.find(|character| matches!(character, '"' | '\\' | ..' ')) {
            let (plain, special) = rest.split_at(position);
            let (special, after) = special.split_at(1);
            self.raw(plain)?;
            match special {
                "\u{8}" => self.raw("\\b"),
                "\u{c}" => self.raw("\\f"),
                "\n" => self.raw("\\n"),
                "\r" => self.raw("\\r"),
                "\t" => self.raw("\\t"),
                "\"" => self.raw("\\\""),
                "\\" => self.raw("\\\\"),
                _ => self.raw(&format!("\\u00{}", hex::encode(special))),
            }?;
            rest = after;
        }
        self.raw(rest)?;
        self.raw("\"")
    }

    /// Writes items between brackets. `punctuation` is the opening, the separator and the closing.
    pub(super) fn list<T>(
        &mut self,
        [open, separator, close]: [&str; 3],
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Result<()>,
    ) -> Result<()> {
        self.raw(open)?;
        for (index, item) in items.into_iter().enumerate() {
            self.env.check_interrupt()?;
            self.raw(if index > 0 { separator } else { "" })?;
            write(self, item)?;
        }
        self.raw(close)
    }

    /// Writes a `jsonb`, on one line or indented from the given level.
    pub(super) fn jsonb(&mut self, json: &Json, level: Option<usize>) -> Result<()> {
        let inner = level.map(|level| level + 1);
        let separator = if level.is_some() { "," } else { ", " };
        let close = match json {
            Json::Null => return self.raw("null"),
            Json::Bool(value) => return self.raw(if *value { "true" } else { "false" }),
            Json::Number(number) => return self.raw(&number.to_string()),
            Json::String(text) => return self.string(text),
            Json::Array(elements) => {
                self.list(["[", separator, ""], elements, |writer, element| {
                    writer.new_line(inner)?;
                    writer.jsonb(element, inner)
                })?;
                "]"
            }
            Json::Object(members) => {
                self.list(["{", separator, ""], members, |writer, (key, value)| {
                    writer.new_line(inner)?;
                    writer.string(key)?;
                    writer.raw(": ")?;
                    writer.jsonb(value, inner)
                })?;
                "}"
            }
        };
        self.new_line(level)?;
        self.raw(close)
    }

    fn new_line(&mut self, level: Option<usize>) -> Result<()> {
        level.map_or(Ok(()), |level| self.raw(&format!("\n{}", "    ".repeat(level))))
    }

    /// Writes an SQL value as `to_json` does.
    pub(super) fn value(&mut self, value: &Datum, ty: Type) -> Result<()> {
        self.separated_value(value, ty, ",")
    }

    /// Writes an SQL value, with a separator between the outermost elements or fields.
    pub(super) fn separated_value(
        &mut self,
        value: &Datum,
        ty: Type,
        separator: &str,
    ) -> Result<()> {
        match value {
            Datum::Null => self.raw("null"),
            Datum::Text(text) if ty == Type::JSON => self.raw(text),
            Datum::Jsonb(json) => self.jsonb(json, None),
            Datum::Array(array) => {
                self.list(["[", separator, "]"], &array.elements, |writer, element| {
                    writer.value(element, ty.element_or_self())
                })
            }
            Datum::Record(record) => self.record(record, separator),
            _ => {
                use BaseType::{Bool, Float4, Float8, Int2, Int4, Int8, Numeric};
                let text = self.scalar_text(value, ty)?;
                // NaN and the infinities are not JSON numbers.
                let is_bare =
                    matches!(ty.base, Bool | Int2 | Int4 | Int8 | Float4 | Float8 | Numeric)
                        && !text.contains(['N', 'I']);
                if is_bare { self.raw(&text) } else { self.string(&text) }
            }
        }
    }

    fn record(&mut self, record: &Record, separator: &str) -> Result<()> {
        self.list(
            ["{", separator, "}"],
            record.fields.iter().zip(&record.values),
            |writer, (field, value)| {
                writer.string(&field.name)?;
                writer.raw(":")?;
                writer.value(value, field.ty)
            },
        )
    }

    /// Writes a member of an object whose key is an SQL value.
    pub(super) fn member(
        &mut self,
        key: &Datum,
        key_type: Type,
        value: &Datum,
        ty: Type,
    ) -> Result<()> {
        if key.is_null() {
            return Err(invalid("field name must not be null"));
        }
        if matches!(key, Datum::Array(_) | Datum::Record(_) | Datum::Jsonb(_))
            || key_type == Type::JSON
        {
            return Err(invalid("key value must be scalar, not array, composite, or json"));
        }
        self.string(&self.scalar_text(key, key_type)?)?;
        self.raw(" : ")?;
        self.value(value, ty)
    }

    fn scalar_text(&self, value: &Datum, ty: Type) -> Result<String> {
        let mut text = String::new();
        match value {
            Datum::Bool(value) => return Ok(value.to_string()),
            Datum::Date(_) | Datum::Timestamp(_) => {
                datetime::write_json(value, ty, self.env, &mut text)?
            }
            _ => io::write_text(value, ty, self.env, &mut text)?,
        }
        Ok(text)
    }
}
