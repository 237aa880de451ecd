//! The files of an import as rows, and the list of what is wrong with them.

use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_bytes;
use kanjo_table::{CellFault, Column, Content, Fault, Options, Schema, Table, Unit, excerpt};
use kanjo_types::{Date, SignedAmount};
use serde::Serialize;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::Path;

/// Maximum size of a file. Its lines can then be counted in 32 bits.
const FILE_BYTES_MAX: u64 = 2 << 30;
/// Number of rows of each file that a dry run shows.
const SAMPLE_ROWS_MAX: usize = 3;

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
    cells: &'a kanjo_table::Row<'a>,
}

impl<'a> Row<'a> {
    /// Returns a cell, which is empty if the file has no such column.
    pub(super) fn cell(&self, column: &str) -> &'a str {
        self.cells.cell(column)
    }

    pub(super) fn reject<T>(&mut self, column: &str, reason: impl Display) -> Option<T> {
        let cell = excerpt(self.cell(column));
        self.problems.add(self.origin, format!("{column} \"{cell}\": {reason}"));
        None
    }

    fn record<T>(&mut self, read: Result<T, Fault>) -> Option<T> {
        read.map_err(|fault| self.problems.add(self.origin, fault)).ok()
    }

    /// Returns a text, which can be empty.
    pub(super) fn text(&mut self, column: &'static str, bytes_max: usize) -> Option<String> {
        match self.record(self.cells.text(column))?.unwrap_or_default() {
            text if text.len() <= bytes_max => Some(text),
            _ => self.reject(column, format_args!("it has more than {bytes_max} bytes in UTF-8")),
        }
    }

    /// Returns a text that must not be empty.
    pub(super) fn name(&mut self, column: &'static str, bytes_max: usize) -> Option<String> {
        let name = Some(self.text(column, bytes_max)?).filter(|it| !it.is_empty());
        name.or_else(|| self.reject(column, CellFault::Missing))
    }

    pub(super) fn date(&mut self, column: &'static str) -> Option<Date> {
        self.record(self.cells.date(column))?.or_else(|| self.reject(column, CellFault::Missing))
    }

    /// Returns an amount, after a check of the column `currency`.
    pub(super) fn amount(&mut self, column: &'static str) -> Option<SignedAmount> {
        self.record(self.cells.check_currency("currency"))?;
        match self.record(self.cells.amount(column))? {
            // Sums of 2^32 rows then cannot overflow.
            Some(amount) if (amount.gain() | amount.loss()) >> 95 == 0 => Some(amount),
            Some(_) => self.reject(column, CellFault::TooLarge),
            None => self.reject(column, CellFault::Missing),
        }
    }
}

/// The first rows of a file, as they were understood.
#[derive(Serialize)]
pub(super) struct Sample {
    pub file: String,
    pub header_line: usize,
    pub columns: Vec<&'static str>,
    pub rows: Vec<SampleRow>,
}

/// A row, with `?` for each cell that cannot be read.
#[derive(Serialize)]
pub(super) struct SampleRow {
    pub line: usize,
    pub cells: Vec<String>,
}

impl Sample {
    fn of(path: &Path, table: &Table<'_>, decimals: u8) -> Self {
        let understood = |row: kanjo_table::Row<'_>| {
            let cell = |&Column { name, content, .. }: &Column| match content {
                Content::Text => row.text(name),
                Content::Amount => Ok(row.amount(name)?.map(|it| it.to_decimal(decimals))),
                Content::Date => Ok(row.date(name)?.map(|it| it.to_string())),
            };
            let cells = table.columns().map(cell);
            let cells = cells.map(|it| it.map_or("?".to_owned(), Option::unwrap_or_default));
            SampleRow { line: row.line(), cells: cells.collect() }
        };
        Self {
            file: path.display().to_string(),
            header_line: table.header_line(),
            columns: table.columns().map(|it| it.name).collect(),
            rows: table.rows().take(SAMPLE_ROWS_MAX).flatten().map(understood).collect(),
        }
    }
}

/// Reads the files of one import.
pub(super) struct Reader<'a> {
    pub problems: &'a mut Problems,
    unit: &'a Unit,
    options: &'a Options,
    samples: Vec<Sample>,
    /// The titles that `--column` names, and that no file has had so far.
    lacking: BTreeSet<&'a str>,
}

impl<'a> Reader<'a> {
    /// Begins to read files that have some of these schemas.
    pub(super) fn new(
        schemas: &[Schema],
        unit: &'a Unit,
        options: &'a Options,
        problems: &'a mut Problems,
    ) -> CliResult<Self> {
        options.check_names(schemas).map_err(CliError::usage)?;
        let lacking = options.columns.iter().map(|it| it.text.as_str()).collect();
        Ok(Self { problems, unit, options, samples: Vec::new(), lacking })
    }

    /// Calls `visit` for each row of a file.
    pub(super) fn read(
        &mut self,
        path: &Path,
        schema: Schema,
        mut visit: impl FnMut(&mut Row<'_>) -> Option<()>,
    ) -> CliResult {
        let bytes = read_bytes(path, FILE_BYTES_MAX)?;
        let file = self.problems.files.len() as u32;
        self.problems.files.push(path.display().to_string());
        let origin = |line: usize| Origin { file, line: line as u32 };
        let read = kanjo_table::decode(&bytes, self.options.encoding()).and_then(|text| {
            let table = Table::open(&text, schema, self.unit, self.options)?;
            self.lacking.retain(|title| table.lacking_titles().any(|it| it == *title));
            self.samples.push(Sample::of(path, &table, self.unit.decimals));
            for row in table.rows() {
                let problems = &mut *self.problems;
                match row {
                    Ok(cells) => {
                        visit(&mut Row { origin: origin(cells.line()), problems, cells: &cells });
                    }
                    Err(problem) => problems.add(origin(problem.line), problem.fault),
                }
            }
            Ok(())
        });
        if let Err(problem) = read {
            self.problems.add(origin(problem.line), problem.fault);
        }
        Ok(())
    }

    /// Returns the first rows of each file.
    pub(super) fn finish(self) -> Vec<Sample> {
        // A file that could not be opened may have them.
        if self.samples.len() == self.problems.files.len() {
            for title in self.lacking {
                self.problems.add(None, Fault::UnusedTitle(excerpt(title)));
            }
        }
        self.samples
    }
}
