//! The text format of `COPY`, in which the mirror both writes and compares rows.
//!
//! # Invariant
//! A line is the one that PostgreSQL prints for the row that it reads from that line.

use super::database::quote;
use kanjo_sql_server::providers::values::Value;
use kanjo_sql_types::Result;
use kanjo_sql_types::{Datum, FixedEnvironment, Type, io};
use std::fmt::{Display, Write as _};

/// The table and the columns to which lines belong.
pub(super) struct Layout {
    /// The qualified and quoted name.
    pub table: String,
    pub columns: Vec<String>,
    /// The number of leading columns that identify a row.
    pub key_columns: usize,
}

impl Layout {
    pub(super) fn new<'a>(
        table: impl Display,
        key_columns: usize,
        columns: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let columns = columns.into_iter().map(str::to_owned).collect();
        Self { table: table.to_string(), columns, key_columns }
    }

    /// Returns the list of columns, for a statement.
    pub(super) fn names(&self) -> String {
        self.columns.iter().map(|name| quote(name)).collect::<Vec<_>>().join(", ")
    }
}

/// A receiver of lines.
pub(super) type Sink<'a> = &'a mut dyn FnMut(&str) -> super::error::Result<()>;

/// A reusable buffer for one line.
#[derive(Default)]
pub(super) struct Line {
    /// The fields so far, each followed by a tab.
    text: String,
    field: String,
}

fn push_escaped(text: &str, out: &mut String) {
    if !text.bytes().any(|byte| byte < b' ' || byte == b'\\') {
        return out.push_str(text);
    }
    for character in text.chars() {
        match character {
            '\\' => out.push_str("\\\\"),
            '\u{8}' => out.push_str("\\b"),
            '\t' => out.push_str("\\t"),
            '\n' => out.push_str("\\n"),
            '\u{b}' => out.push_str("\\v"),
            '\u{c}' => out.push_str("\\f"),
            '\r' => out.push_str("\\r"),
            // PostgreSQL's text cannot hold it, and one payment must not stop the mirror.
            '\0' => out.push(char::REPLACEMENT_CHARACTER),
            _ => out.push(character),
        }
    }
}

impl Line {
    /// Starts a new line.
    pub(super) fn start(&mut self) -> &mut Self {
        self.text.clear();
        self
    }

    /// Returns the line, without a line feed.
    pub(super) fn as_str(&self) -> &str {
        self.text.strip_suffix('\t').unwrap_or_default()
    }

    /// Appends a field that needs no escaping.
    pub(super) fn plain(&mut self, value: impl Display) -> &mut Self {
        // Writing to a `String` cannot fail.
        let _ = write!(self.text, "{value}\t");
        self
    }

    pub(super) fn null(&mut self) -> &mut Self {
        self.text.push_str("\\N\t");
        self
    }

    pub(super) fn boolean(&mut self, value: bool) -> &mut Self {
        self.text.push_str(if value { "t\t" } else { "f\t" });
        self
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.text.extend(["\\\\x", &hex::encode(bytes), "\t"]);
        self
    }

    pub(super) fn datum(&mut self, datum: &Datum, ty: Type) -> Result<&mut Self> {
        if datum.is_null() {
            return Ok(self.null());
        }
        self.field.clear();
        io::write_text(datum, ty, &FixedEnvironment, &mut self.field)?;
        push_escaped(&self.field, &mut self.text);
        self.text.push('\t');
        Ok(self)
    }

    /// Appends the value of a built-in table's column.
    pub(super) fn value(&mut self, value: Value) -> Result<&mut Self> {
        let ty = match &value {
            Value::Null => return Ok(self.null()),
            Value::Text(text) => {
                push_escaped(text, &mut self.text);
                self.text.push('\t');
                return Ok(self);
            }
            Value::Boolean(value) => return Ok(self.boolean(*value)),
            Value::Bigint(number) => return Ok(self.plain(number)),
            Value::Number(units) | Value::Display(units, 0) => return Ok(self.plain(units)),
            Value::Display(..) | Value::Signed(..) => Type::NUMERIC,
            Value::Time(_) => Type::TIMESTAMPTZ,
            Value::Date(_) => Type::DATE,
            Value::Jsonb(_) => Type::JSONB,
        };
        self.datum(&value.into_datum()?, ty)
    }
}
