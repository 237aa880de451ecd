//! Result printers: aligned, expanded, CSV and JSON. Rows are streamed, and values are never
//! truncated.

use serde_json::{Number, Value, json};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{self, Write};
use tokio_postgres::types::Type;
use unicode_width::UnicodeWidthStr as _;

/// Maximum number of rows buffered to compute column widths. Wider values in later rows widen their
/// column from then on.
const BUFFERED_ROWS_MAX: usize = 5_000;
/// Maximum number of bytes buffered to compute column widths.
const BUFFERED_BYTES_MAX: usize = 8 << 20;
/// The largest integer that every JSON parser represents exactly: 2⁵³ − 1.
const JSON_SAFE_INTEGER_MAX: u64 = 9_007_199_254_740_991;
/// Text shown for SQL NULL.
const NULL: &str = "NULL";

/// The output format of results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutputFormat {
    /// Human-readable, aligned columns.
    Aligned,
    /// Human-readable, one value per line.
    Expanded,
    /// CSV with a header.
    Csv,
    /// CSV for a spreadsheet: text is escaped, and lines end with CRLF.
    Excel,
    /// One JSON object per statement.
    Json,
}

impl OutputFormat {
    /// Returns whether the format is human-readable.
    pub fn is_human_readable(self) -> bool {
        matches!(self, Self::Aligned | Self::Expanded)
    }
}

/// A column of a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// Column name, not necessarily unique.
    pub name: String,
    /// PostgreSQL type of the column.
    pub pg_type: Type,
}

impl Column {
    /// Returns a column of type `text`.
    pub fn text(name: &str) -> Self {
        Self { name: name.to_owned(), pg_type: Type::TEXT }
    }

    fn is_number(&self) -> bool {
        let numbers =
            [Type::INT2, Type::INT4, Type::INT8, Type::NUMERIC, Type::FLOAT4, Type::FLOAT8];
        numbers.contains(&self.pg_type)
    }
}

/// Returns the SQL name of a type.
pub fn type_name(pg_type: &Type) -> &str {
    match *pg_type {
        Type::BOOL => "boolean",
        Type::INT2 => "smallint",
        Type::INT4 => "integer",
        Type::INT8 => "bigint",
        Type::FLOAT4 => "real",
        Type::FLOAT8 => "double precision",
        _ => pg_type.name(),
    }
}

/// The values of a row in text format, with `None` for NULL.
pub type Row<'a> = [Option<&'a str>];

/// A streaming printer for one result.
pub trait Printer {
    /// Prints the next row.
    fn row(&mut self, row: &Row<'_>) -> io::Result<()>;

    /// Attaches the result's verification verdict. Must be called before `end`.
    fn set_verdict(&mut self, _verdict: &Value) {}

    /// Finishes the result. `count` is the number of rows selected or changed.
    fn end(&mut self, count: u64) -> io::Result<()>;

    /// Finishes a result that was cut short by `error`.
    fn abort(&mut self, error: &Value) -> io::Result<()>;
}

/// Starts printing a result. `columns` is empty for a statement that returns no rows.
pub fn printer<'a>(
    form: OutputFormat,
    columns: Vec<Column>,
    out: &'a mut dyn Write,
) -> io::Result<Box<dyn Printer + 'a>> {
    Ok(match form {
        OutputFormat::Aligned => Box::new(Aligned::new(columns, out)),
        OutputFormat::Expanded => Box::new(Expanded::new(columns, out)),
        OutputFormat::Csv => Box::new(Csv::new(&columns, false, out)?),
        OutputFormat::Excel => Box::new(Csv::new(&columns, true, out)?),
        OutputFormat::Json => Box::new(Json::new(columns, out)?),
    })
}

/// Makes text safe for a terminal: replaces control characters and bidirectional overrides, with
/// which a value could rewrite the screen, by visible symbols.
pub fn sanitize(text: &str) -> Cow<'_, str> {
    let is_unsafe = |letter: char| {
        letter.is_control() || matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    if !text.chars().any(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '\u{7f}' => out.push('\u{2421}'),
            '\0'..='\u{1f}' => out.extend(char::from_u32(0x2400 + u32::from(letter))),
            letter if is_unsafe(letter) => {
                let _ = write!(out, "<U+{:04X}>", u32::from(letter));
            }
            letter => out.push(letter),
        }
    }
    Cow::Owned(out)
}

fn rows_line(count: u64) -> String {
    if count == 1 { "(1 row)".to_owned() } else { format!("({count} rows)") }
}

fn done_line(count: u64) -> String {
    match count {
        0 => "OK".to_owned(),
        1 => "OK, 1 row".to_owned(),
        count => format!("OK, {count} rows"),
    }
}

struct Aligned<'a> {
    columns: Vec<Column>,
    out: &'a mut dyn Write,
    widths: Vec<usize>,
    /// Rows buffered to compute column widths.
    buffered: Vec<Vec<String>>,
    buffered_bytes: usize,
    has_header: bool,
}

impl<'a> Aligned<'a> {
    fn new(columns: Vec<Column>, out: &'a mut dyn Write) -> Self {
        let widths = columns.iter().map(|column| sanitize(&column.name).width()).collect();
        Self { columns, out, widths, buffered: Vec::new(), buffered_bytes: 0, has_header: false }
    }

    fn write_header(&mut self) -> io::Result<()> {
        let names = self.columns.iter().zip(&self.widths);
        let names: Vec<String> = names
            .map(|(column, width)| {
                let name = sanitize(&column.name);
                let space = width.saturating_sub(name.width());
                let left = space / 2;
                format!(" {}{name}{} ", " ".repeat(left), " ".repeat(space - left))
            })
            .collect();
        writeln!(self.out, "{}", names.join("|").trim_end())?;
        let lines: Vec<String> = self.widths.iter().map(|width| "-".repeat(width + 2)).collect();
        writeln!(self.out, "{}", lines.join("+"))
    }

    fn flush(&mut self) -> io::Result<()> {
        for row in &self.buffered {
            for (width, value) in self.widths.iter_mut().zip(row) {
                *width = (*width).max(value.width());
            }
        }
        if !self.has_header {
            self.has_header = true;
            self.write_header()?;
        }
        self.buffered_bytes = 0;
        for row in std::mem::take(&mut self.buffered) {
            let mut line = String::new();
            let cells = row.iter().zip(&self.widths).zip(&self.columns);
            for (number, ((value, width), column)) in cells.enumerate() {
                let space = " ".repeat(width.saturating_sub(value.width()));
                let (before, after) =
                    if column.is_number() { (space.as_str(), "") } else { ("", space.as_str()) };
                let bar = if number == 0 { "" } else { "|" };
                let _ = write!(line, "{bar} {before}{value}{after} ");
            }
            writeln!(self.out, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

impl Printer for Aligned<'_> {
    fn row(&mut self, row: &Row<'_>) -> io::Result<()> {
        let row: Vec<String> =
            row.iter().map(|value| sanitize(value.unwrap_or(NULL)).into_owned()).collect();
        self.buffered_bytes += row.iter().map(String::len).sum::<usize>();
        self.buffered.push(row);
        if self.buffered.len() >= BUFFERED_ROWS_MAX || self.buffered_bytes >= BUFFERED_BYTES_MAX {
            return self.flush();
        }
        Ok(())
    }

    fn end(&mut self, count: u64) -> io::Result<()> {
        if self.columns.is_empty() {
            return writeln!(self.out, "{}", done_line(count));
        }
        self.flush()?;
        writeln!(self.out, "{}", rows_line(count))
    }

    fn abort(&mut self, _: &Value) -> io::Result<()> {
        if self.buffered.is_empty() { Ok(()) } else { self.flush() }
    }
}

struct Expanded<'a> {
    columns: Vec<Column>,
    out: &'a mut dyn Write,
    width: usize,
    rows: u64,
}

impl<'a> Expanded<'a> {
    fn new(columns: Vec<Column>, out: &'a mut dyn Write) -> Self {
        let width = columns.iter().map(|column| sanitize(&column.name).width()).max().unwrap_or(0);
        Self { columns, out, width, rows: 0 }
    }
}

impl Printer for Expanded<'_> {
    fn row(&mut self, row: &Row<'_>) -> io::Result<()> {
        self.rows += 1;
        writeln!(self.out, "-[ RECORD {} ]-", self.rows)?;
        for (column, value) in self.columns.iter().zip(row) {
            let name = sanitize(&column.name);
            let space = " ".repeat(self.width.saturating_sub(name.width()));
            writeln!(self.out, "{name}{space} | {}", sanitize(value.unwrap_or(NULL)))?;
        }
        Ok(())
    }

    fn end(&mut self, count: u64) -> io::Result<()> {
        let line = if self.columns.is_empty() { done_line(count) } else { rows_line(count) };
        writeln!(self.out, "{line}")
    }

    fn abort(&mut self, _: &Value) -> io::Result<()> {
        Ok(())
    }
}

struct Csv<'a> {
    writer: csv::Writer<&'a mut dyn Write>,
    /// Whether each column is escaped.
    is_escaped: Vec<bool>,
}

impl<'a> Csv<'a> {
    fn new(columns: &[Column], is_excel: bool, out: &'a mut dyn Write) -> io::Result<Self> {
        let end = if is_excel { csv::Terminator::CRLF } else { csv::Terminator::Any(b'\n') };
        let writer = csv::WriterBuilder::new().terminator(end).from_writer(out);
        let mut csv = Self { writer, is_escaped: vec![is_excel; columns.len()] };
        if !columns.is_empty() {
            csv.row(&Vec::from_iter(columns.iter().map(|column| Some(column.name.as_str()))))?;
        }
        let is_text = |column: &Column| !column.is_number() && column.pg_type != Type::DATE;
        csv.is_escaped = columns.iter().map(|column| is_excel && is_text(column)).collect();
        Ok(csv)
    }
}

impl Printer for Csv<'_> {
    fn row(&mut self, row: &Row<'_>) -> io::Result<()> {
        for (column, value) in row.iter().map(|value| value.unwrap_or_default()).enumerate() {
            match self.is_escaped.get(column) {
                Some(true) => self.writer.write_field(kanjo_api::spreadsheet::escape(value))?,
                _ => self.writer.write_field(value)?,
            }
        }
        Ok(self.writer.write_record(None::<&[u8]>)?)
    }

    fn end(&mut self, _: u64) -> io::Result<()> {
        self.writer.flush()
    }

    fn abort(&mut self, _: &Value) -> io::Result<()> {
        self.writer.flush()
    }
}

struct Json<'a> {
    columns: Vec<Column>,
    /// Unique names of the columns.
    names: Vec<String>,
    out: &'a mut dyn Write,
    rows: u64,
    verdict: Option<Value>,
}

/// Returns unique column names, adding a numeric suffix to duplicates.
fn unique_names(columns: &[Column]) -> Vec<String> {
    let mut taken = BTreeSet::new();
    let mut names = Vec::new();
    for column in columns {
        let mut name = column.name.clone();
        let mut number = 1u32;
        while !taken.insert(name.clone()) {
            number += 1;
            name = format!("{}_{number}", column.name);
        }
        names.push(name);
    }
    names
}

/// Converts a value to JSON. Uses a JSON number only if every parser represents it exactly.
fn json_value(pg_type: &Type, text: &str) -> Value {
    let whole = || {
        let number = text.parse::<i64>().ok();
        number.filter(|number| number.unsigned_abs() <= JSON_SAFE_INTEGER_MAX).map(Value::from)
    };
    let float = || text.parse().ok().and_then(Number::from_f64).map(Value::Number);
    let value = match *pg_type {
        Type::BOOL => Some(Value::Bool(text == "t")),
        Type::INT2 | Type::INT4 | Type::INT8 => whole(),
        Type::FLOAT4 | Type::FLOAT8 => float(),
        _ => None,
    };
    value.unwrap_or_else(|| Value::String(text.to_owned()))
}

impl<'a> Json<'a> {
    fn new(columns: Vec<Column>, out: &'a mut dyn Write) -> io::Result<Self> {
        let names = unique_names(&columns);
        let listed: Vec<Value> = names
            .iter()
            .zip(&columns)
            .map(|(name, column)| json!({ "name": name, "type": type_name(&column.pg_type) }))
            .collect();
        write!(out, "{{\"columns\":{},\"rows\":[", Value::Array(listed))?;
        Ok(Self { columns, names, out, rows: 0, verdict: None })
    }
}

impl Printer for Json<'_> {
    fn row(&mut self, row: &Row<'_>) -> io::Result<()> {
        self.out.write_all(if self.rows == 0 { b"\n{" } else { b",\n{" })?;
        self.rows += 1;
        for (number, ((name, column), value)) in
            self.names.iter().zip(&self.columns).zip(row).enumerate()
        {
            let comma = if number == 0 { "" } else { "," };
            let value = value.map_or(Value::Null, |text| json_value(&column.pg_type, text));
            write!(self.out, "{comma}{}:{value}", Value::from(name.as_str()))?;
        }
        self.out.write_all(b"}")
    }

    fn set_verdict(&mut self, verdict: &Value) {
        self.verdict = Some(verdict.clone());
    }

    fn end(&mut self, count: u64) -> io::Result<()> {
        write!(self.out, "],\"count\":{count}")?;
        if let Some(verdict) = &self.verdict {
            write!(self.out, ",\"verified\":{verdict}")?;
        }
        writeln!(self.out, "}}")
    }

    fn abort(&mut self, error: &Value) -> io::Result<()> {
        let error = error.get("error").unwrap_or(&Value::Null);
        writeln!(self.out, "],\"error\":{error}}}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn columns() -> Vec<Column> {
        let column = |name: &str, pg_type| Column { name: name.to_owned(), pg_type };
        vec![
            column("symbol", Type::TEXT),
            column("n", Type::INT8),
            column("amount", Type::NUMERIC),
            column("n", Type::BOOL),
        ]
    }

    const ROWS: [[Option<&str>; 4]; 3] = [
        [Some("円,"), Some("9007199254740992"), Some("0.10"), Some("t")],
        [Some("a\"b\n\u{1b}[2J"), Some("-7"), Some("12"), Some("f")],
        [None, Some("9007199254740991"), None, None],
    ];

    fn printed(form: OutputFormat) -> String {
        let mut out = Vec::new();
        let mut printer = printer(form, columns(), &mut out).expect("begun");
        for row in &ROWS {
            printer.row(row).expect("printed");
        }
        printer.end(3).expect("printed");
        drop(printer);
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn columns_are_aligned_and_control_characters_shown() {
        let expected = "  symbol  |        n         | amount |  n
----------+------------------+--------+------
 円,      | 9007199254740992 |   0.10 | t
 a\"b␊␛[2J |               -7 |     12 | f
 NULL     | 9007199254740991 |   NULL | NULL
(3 rows)
";
        assert_eq!(printed(OutputFormat::Aligned), expected);
    }

    #[test]
    fn wide_values_in_later_rows_are_not_truncated() {
        let mut out = Vec::new();
        let mut printer =
            printer(OutputFormat::Aligned, vec![Column::text("a")], &mut out).expect("begun");
        let wide = "x".repeat(300);
        for _ in 0..BUFFERED_ROWS_MAX {
            printer.row(&[Some("y")]).expect("printed");
        }
        printer.row(&[Some(&wide)]).expect("printed");
        printer.end(5_001).expect("printed");
        drop(printer);
        let text = String::from_utf8(out).expect("text");
        assert!(text.contains(&wide));
        assert_eq!(text.lines().count(), 2 + 5_001 + 1);
    }

    #[test]
    fn csv_is_quoted_and_keeps_every_byte() {
        let expected = "symbol,n,amount,n\n\"円,\",9007199254740992,0.10,t\n\
                        \"a\"\"b\n\u{1b}[2J\",-7,12,f\n,9007199254740991,,\n";
        assert_eq!(printed(OutputFormat::Csv), expected);
    }

    #[test]
    fn csv_for_excel_escapes_text_but_not_numbers() {
        let mut out = Vec::new();
        let mut printer = printer(OutputFormat::Excel, columns(), &mut out).expect("begun");
        for text in ["=1+1", "007"] {
            printer.row(&[Some(text), Some("-7"), Some("0.10"), None]).expect("printed");
        }
        printer.end(2).expect("printed");
        drop(printer);
        assert_eq!(out, b"symbol,n,amount,n\r\n'=1+1,-7,0.10,\r\n'007,-7,0.10,\r\n");
    }

    #[test]
    fn json_has_numbers_only_where_they_are_exact() {
        let json: Value = serde_json::from_str(&printed(OutputFormat::Json)).expect("JSON");
        assert_eq!(json["count"], 3);
        assert_eq!(json["columns"][2], json!({ "name": "amount", "type": "numeric" }));
        assert_eq!(
            json["rows"],
            json!([
                { "symbol": "円,", "n": "9007199254740992", "amount": "0.10", "n_2": true },
                { "symbol": "a\"b\n\u{1b}[2J", "n": -7, "amount": "12", "n_2": false },
                { "symbol": null, "n": 9_007_199_254_740_991_u64, "amount": null, "n_2": null },
            ])
        );
        assert_eq!(json_value(&Type::FLOAT8, "1.5"), json!(1.5));
        assert_eq!(json_value(&Type::FLOAT8, "NaN"), json!("NaN"));
    }

    #[test]
    fn expanded_format_prints_one_value_per_line() {
        let text = printed(OutputFormat::Expanded);
        assert!(text.starts_with("-[ RECORD 1 ]-\nsymbol | 円,\nn      | 9007"), "{text}");
        assert!(text.ends_with("n      | NULL\n(3 rows)\n"), "{text}");
    }
}
