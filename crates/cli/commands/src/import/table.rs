//! CSV files as a spreadsheet saves them, and the list of what is wrong with their rows.

use encoding_rs::{Encoding, SHIFT_JIS, UTF_8};
use kanjo_api::spreadsheet::{has_exponent, unescape};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_bytes;
use kanjo_cli_kit::output::text::clipped;
use kanjo_types::{Amount, Date, SignedAmount};
use serde::Serialize;
use std::fmt::Display;
use std::path::Path;

/// Maximum size of a file. Its lines can then be counted in 32 bits.
const FILE_BYTES_MAX: u64 = 2 << 30;

/// The place of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    file: u32,
    pub line: u32,
}

/// A reason not to import.
#[derive(Serialize)]
pub(super) struct Problem<'a> {
    pub file: Option<&'a str>,
    pub line: Option<u32>,
    pub reason: &'a str,
}

/// The problems found so far. One without an origin concerns the whole import.
#[derive(Default)]
pub(super) struct Problems {
    files: Vec<String>,
    found: Vec<(Option<Origin>, String)>,
}

impl Problems {
    pub(super) fn add(&mut self, origin: impl Into<Option<Origin>>, reason: impl Display) {
        self.found.push((origin.into(), reason.to_string()));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Returns `file:line`.
    pub(super) fn place(&self, origin: Origin) -> String {
        format!("{}:{}", self.file(origin).unwrap_or_default(), origin.line)
    }

    fn file(&self, origin: Origin) -> Option<&str> {
        self.files.get(origin.file as usize).map(String::as_str)
    }

    /// Returns the problems by file and line, and those of the whole import last.
    pub(super) fn sorted(&mut self) -> Vec<Problem<'_>> {
        self.found.sort_by(|a, b| (a.0.is_none(), a).cmp(&(b.0.is_none(), b)));
        self.found.dedup();
        let problems = self.found.iter().map(|(origin, reason)| Problem {
            file: origin.and_then(|it| self.file(it)),
            line: origin.map(|it| it.line),
            reason,
        });
        problems.collect()
    }
}

/// A row. A method that returns `None` has recorded the reason.
pub(super) struct Row<'a> {
    pub origin: Origin,
    pub problems: &'a mut Problems,
    header: &'a csv::StringRecord,
    cells: &'a csv::StringRecord,
}

impl<'a> Row<'a> {
    /// Returns a cell, which is empty if the file has no such column.
    pub(super) fn cell(&self, column: &str) -> &'a str {
        let position = self.header.iter().position(|name| name.trim() == column);
        position.and_then(|it| self.cells.get(it)).unwrap_or_default().trim()
    }

    pub(super) fn reject<T>(&mut self, column: &str, reason: impl Display) -> Option<T> {
        let cell = clipped(self.cell(column), 40);
        self.problems.add(self.origin, format!("{column} {cell:?}: {reason}"));
        None
    }

    /// Returns a text, which can be empty.
    pub(super) fn text(&mut self, column: &str, bytes_max: usize) -> Option<String> {
        let cell = self.cell(column);
        let text = if cell.contains('\'') { unescape(cell) } else { cell.to_owned() };
        if text.len() > bytes_max {
            self.reject(column, format_args!("it has more than {bytes_max} bytes in UTF-8"))
        } else if text.contains(char::REPLACEMENT_CHARACTER) {
            self.reject(column, "it is neither UTF-8 nor Shift_JIS")
        } else if text.contains(char::is_control) {
            self.reject(column, "it has a control character")
        } else if cell.contains('+') && has_exponent(cell) {
            self.reject(column, "a spreadsheet has rounded this number; export it as text")
        } else {
            Some(text)
        }
    }

    /// Returns a text that must not be empty.
    pub(super) fn name(&mut self, column: &str, bytes_max: usize) -> Option<String> {
        if self.cell(column).is_empty() {
            return self.reject(column, "it is missing");
        }
        self.text(column, bytes_max)
    }

    /// Also accepts `2026/3/1`, as a Japanese spreadsheet writes it.
    pub(super) fn date(&mut self, column: &str) -> Option<Date> {
        let cell = self.cell(column);
        let date = cell.parse().or_else(|_| {
            let parts: Vec<_> = cell.split('/').map(|part| format!("{part:0>2}")).collect();
            parts.join("-").parse::<Date>()
        });
        date.map_or_else(|error| self.reject(column, error), Some)
    }

    pub(super) fn amount(&mut self, column: &str, decimals: u8) -> Option<SignedAmount> {
        let cell = self.cell(column);
        match Amount::parse_decimal(cell.strip_prefix('-').unwrap_or(cell), decimals) {
            // Sums of 2^32 rows then cannot overflow.
            Ok(amount) if amount.0 >> 95 > 0 => self.reject(column, "it is too large"),
            Ok(amount) if cell.starts_with('-') => Some(SignedAmount::from(amount).negated()),
            Ok(amount) => Some(amount.into()),
            Err(error) => self.reject(column, error),
        }
    }
}

/// The columns that a file must have, and the only others that it may have.
#[derive(Clone, Copy)]
pub(super) struct Columns {
    pub required: &'static [&'static str],
    pub optional: &'static [&'static str],
}

/// Calls `visit` for each row of a file that has the expected columns.
pub(super) fn read_rows(
    path: &Path,
    Columns { required, optional }: Columns,
    problems: &mut Problems,
    mut visit: impl FnMut(&mut Row<'_>) -> Option<()>,
) -> CliResult {
    let bytes = read_bytes(path, FILE_BYTES_MAX)?;
    let guess: &Encoding = if str::from_utf8(&bytes).is_ok() { UTF_8 } else { SHIFT_JIS };
    // A byte order mark overrides the guess.
    let (text, ..) = guess.decode(&bytes);
    let text = text.as_bytes();
    let mut origin = Origin { file: problems.files.len() as u32, line: 1 };
    problems.files.push(path.display().to_string());
    let mut reader = csv::ReaderBuilder::new().flexible(true).from_reader(text);
    let header = reader.headers().cloned().unwrap_or_default();
    let names: Vec<&str> = header.iter().map(str::trim).collect();
    let is_known = |name: &&str| required.contains(name) || optional.contains(name);
    let is_single = |name: &&str| names.iter().filter(|it| *it == name).count() == 1;
    if !required.iter().all(|it| names.contains(it))
        || !names.iter().all(|it| is_known(it) && is_single(it))
    {
        let found = clipped(&names.join(","), 80);
        let required = required.join(", ");
        let others =
            if optional.is_empty() { "nothing else".to_owned() } else { optional.join(", ") };
        let expected = format!("it must name {required}, and may name {others}");
        problems.add(origin, format!("the header is {found:?}; {expected}"));
        return Ok(());
    }
    let mut cells = csv::StringRecord::new();
    let mut counted = 0;
    while reader.read_record(&mut cells).map_err(|it| CliError::file(path, it))? {
        // The reader's own line is that of the line end before the row, if that is CRLF or blank.
        let start = cells.position().map_or(counted, |it| it.byte() as usize);
        let ends = text.iter().skip(start).take_while(|it| b"\r\n".contains(it)).count();
        let passed = text.get(counted..start + ends).unwrap_or_default();
        origin.line += passed.iter().filter(|it| **it == b'\n').count() as u32;
        counted = start + ends;
        if cells.iter().all(|cell| cell.trim().is_empty()) {
            continue;
        }
        if cells.len() == header.len() {
            visit(&mut Row { origin, problems, header: &header, cells: &cells });
        } else {
            let found = cells.len();
            let expected = header.len();
            problems.add(origin, format!("it has {found} cells, but the header has {expected}"));
        }
    }
    Ok(())
}
