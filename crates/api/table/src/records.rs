//! Splits text into the records of CSV, each with its line.

use crate::error::{Fault, Problem};
use csv::{Position, Reader, ReaderBuilder, StringRecord};
use kanjo_api::spreadsheet::trimmed;
use kanjo_runtime::text::LineCounter;
use std::io::{Read as _, Take};

/// Maximum length of a row, in bytes: a spreadsheet's 16,384 columns, most of them empty.
const ROW_BYTES_MAX: usize = 64 << 10;

/// A row that is not empty.
pub(crate) struct Record<'a> {
    pub line: usize,
    /// The row as the file spells it.
    pub source: &'a str,
    pub cells: StringRecord,
}

impl Record<'_> {
    /// Returns a cell without its padding, which is empty beyond the end of the row.
    pub(crate) fn cell(&self, position: usize) -> &str {
        let cell = self.cells.get(position).unwrap_or_default();
        // After a space, quotes are part of the cell to the CSV reader: a, "b"
        let quoted = trimmed(cell).strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        match trimmed(
            quoted.filter(|it| cell.starts_with(' ') && !it.contains('"')).unwrap_or(cell),
        ) {
            // Databases write these for no value.
            "NULL" | "\\N" => "",
            value => value,
        }
    }

    /// Returns the cells without their padding.
    pub(crate) fn cells(&self) -> impl Iterator<Item = &str> {
        (0..self.cells.len()).map(|position| self.cell(position))
    }

    /// Returns whether a cell starts with a quote and does not end with it. The CSV reader then
    /// drops quotes of the text, or swallows the rows up to the next quote.
    pub(crate) fn has_stray_quote(&self) -> bool {
        let rest = self.cells.iter().try_fold(self.source, |rest, cell| {
            let Some(inside) = rest.strip_prefix('"') else {
                return Some(rest.get(cell.len() + 1..).unwrap_or_default());
            };
            // Spaces may follow the closing quote, and are then part of the cell.
            let text = cell.trim_end_matches(' ');
            let after = inside.strip_prefix(&text.replace('"', "\"\""))?;
            let after = after.trim_start_matches(' ').strip_prefix('"')?.trim_start_matches(' ');
            Some(after.get(1..).unwrap_or_default())
        });
        rest.is_none()
    }

    /// Returns whether a space before its quote has made a cell end at a separator within it.
    pub(crate) fn has_split_quote(&self) -> bool {
        let is_split = |cell: &str| {
            cell.starts_with(' ') && cell.trim().starts_with('"') && cell.matches('"').count() == 1
        };
        self.cells.iter().any(is_split)
    }
}

/// The records of a text. They end with the first problem.
pub(crate) struct Records<'a> {
    text: &'a str,
    reader: Reader<Take<&'a [u8]>>,
    lines: LineCounter<'a>,
    has_failed: bool,
}

fn offset(position: &Position) -> usize {
    usize::try_from(position.byte()).unwrap_or(usize::MAX)
}

impl<'a> Records<'a> {
    pub(crate) fn new(text: &'a str, separator: u8) -> Self {
        let mut builder = ReaderBuilder::new();
        builder.delimiter(separator).has_headers(false).flexible(true);
        let reader = builder.from_reader(text.as_bytes().take(0));
        Self { text, reader, lines: LineCounter::new(text), has_failed: false }
    }

    /// Reads the next record, which can have only empty cells.
    fn read(&mut self) -> Result<Option<Record<'a>>, Problem> {
        let from = offset(self.reader.position());
        let rest = self.text.get(from..).unwrap_or_default();
        let start = self.text.len() - rest.trim_start_matches(['\r', '\n']).len();
        let line = self.lines.line(start);
        // Each separator takes eight bytes in memory, so an overlong row is not read to its end.
        self.reader.get_mut().set_limit((start - from + 2 * ROW_BYTES_MAX) as u64);
        let mut cells = StringRecord::with_capacity(128, 8);
        // The text is UTF-8, so only a cut at the limit can make the reader fail.
        let is_read = self.reader.read_record(&mut cells).ok();
        let source = self.text.get(start..offset(self.reader.position()));
        let (Some(is_read), Some(source)) =
            (is_read, source.filter(|it| it.len() <= ROW_BYTES_MAX))
        else {
            return Err(Fault::LongRow(ROW_BYTES_MAX).at(line));
        };
        Ok(is_read.then_some(Record { line, source, cells }))
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, Problem>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.has_failed {
            match self.read().transpose()? {
                // Older systems end a file with the character SUB.
                Ok(record) if record.cells().all(|it| matches!(it, "" | "\u{1a}")) => {}
                read => {
                    self.has_failed = read.is_err();
                    return Some(read);
                }
            }
        }
        None
    }
}
