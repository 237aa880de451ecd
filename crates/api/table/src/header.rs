//! Finds the header of a table, and with it the separator and the place of each column.

use crate::error::{Fault, Problem, excerpt};
use crate::records::{Record, Records};
use crate::schema::{Column, Content, Schema, Unit};
use crate::{Assignment, Options, amount, date, narrowed};

/// The separators, of which an earlier one is preferred.
const SEPARATORS: [u8; 4] = *b",;\t|";
/// Number of rows, not counting empty ones, among which the header must be.
const HEADER_ROWS_MAX: usize = 30;
/// Number of titles that a message lists.
const TITLES_SHOWN_MAX: usize = 12;

/// What a column of the file is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Use {
    /// The name of the column that it is.
    Read(&'static str),
    Ignored,
    Unknown,
    Untitled,
}

/// The header of a table.
pub(crate) struct Header<'a> {
    pub separator: u8,
    pub record: Record<'a>,
    /// The number of rows above it, not counting empty ones.
    pub rows_above: usize,
    uses: Vec<Use>,
}

/// Returns the form in which titles are compared: `External ID` is `external_id`.
fn folded(title: &str) -> String {
    narrowed(title).to_lowercase().replace([' ', '_', '-'], "")
}

/// Returns whether an option is about a column.
pub(crate) fn is_about(assignment: &Assignment, column: &Column) -> bool {
    folded(&assignment.name) == folded(column.name)
}

/// Returns whether a row has the title that `--column` names.
pub(crate) fn has_title(record: &Record<'_>, mapping: &Assignment) -> bool {
    let title = folded(&mapping.text);
    record.cells().any(|it| folded(it) == title)
}

fn listed<'a>(titles: impl Iterator<Item = &'a str>) -> String {
    let mut titles = titles.filter(|it| !it.is_empty()).map(|it| format!("'{}'", excerpt(it)));
    let shown = titles.by_ref().take(TITLES_SHOWN_MAX).collect::<Vec<_>>().join(", ");
    match titles.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Returns what each cell of a row would be as a title.
fn uses_of(record: &Record<'_>, schema: Schema, options: &Options) -> Vec<Use> {
    let mapped_title = |column: &Column| {
        let mut mappings = options.columns.iter().filter(|it| is_about(it, column));
        mappings.rfind(|it| has_title(record, it)).map(|it| folded(&it.text))
    };
    let mapped: Vec<_> = schema.columns.iter().map(|it| (it, mapped_title(it))).collect();
    let use_of = |title: &str| {
        if title.is_empty() {
            return Use::Untitled;
        }
        let folded_title = folded(title);
        let is_title = |name: &&str| folded(name) == folded_title;
        let is_own =
            |column: &Column| is_title(&column.name) || column.aliases.iter().any(is_title);
        let by_option = mapped.iter().find(|(_, it)| it.as_ref() == Some(&folded_title));
        match (by_option, mapped.iter().find(|(column, _)| is_own(column))) {
            (Some((column, _)), _) | (None, Some((column, None))) => Use::Read(column.name),
            // The user has chosen another column in its place.
            (None, Some(_)) => Use::Ignored,
            (None, None) if schema.ignored.iter().any(is_title) => Use::Ignored,
            (None, None) => Use::Unknown,
        }
    };
    record.cells().map(use_of).collect()
}

impl<'a> Header<'a> {
    /// Finds the first row that has all required columns, with any separator.
    pub(crate) fn find(
        text: &'a str,
        schema: Schema,
        unit: &Unit,
        options: &Options,
    ) -> Result<Self, Problem> {
        if SEPARATORS.iter().any(|separator| Records::new(text, *separator).next().is_none()) {
            return Err(Fault::Empty.at(1));
        }
        let candidates = SEPARATORS.into_iter().flat_map(|separator| {
            let records = Records::new(text, separator).take(HEADER_ROWS_MAX).flatten();
            records.enumerate().map(move |(rows_above, record)| Self {
                separator,
                uses: uses_of(&record, schema, options),
                record,
                rows_above,
            })
        });
        // Without a complete row, the one with the most known titles explains the failure best.
        let best = candidates.min_by_key(|it| {
            let is_complete = it.missing(schema, options).is_none();
            let known = it.uses.iter().filter(|it| matches!(it, Use::Read(_))).count();
            let rank = (std::cmp::Reverse(known), it.record.line, std::cmp::Reverse(it.width()));
            (!is_complete, rank)
        });
        let Some(header) = best else {
            let unreadable = Records::new(text, b',').find_map(Result::err);
            return Err(unreadable.unwrap_or(Fault::Empty.at(1)));
        };
        header.check(schema, options).map_err(|fault| fault.at(header.record.line))?;
        header.check_rows_above(text, schema, unit)?;
        Ok(header)
    }

    /// Returns the position of a column in the file.
    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.uses.iter().position(|it| matches!(it, Use::Read(it) if *it == name))
    }

    /// Returns the number of columns up to the last that has a title.
    pub(crate) fn width(&self) -> usize {
        self.uses.iter().rposition(|it| *it != Use::Untitled).map_or(0, |last| last + 1)
    }

    /// Returns whether a row has a value where a shift of its cells may have put it. The untitled
    /// columns before the first title, such as one with row numbers, are out of its reach.
    pub(crate) fn has_stray_cell(&self, record: &Record<'_>, options: &Options) -> bool {
        let first = self.uses.iter().position(|it| *it != Use::Untitled).unwrap_or(0);
        let from = if options.ignore_other_columns { self.width() } else { first };
        let is_untitled = |at| self.uses.get(at).is_none_or(|it| *it == Use::Untitled);
        (from..record.cells.len()).any(|at| is_untitled(at) && !record.cell(at).is_empty())
    }

    /// Returns the positions of the columns without which no row is valid.
    pub(crate) fn needed(&self, schema: Schema) -> impl Iterator<Item = usize> {
        schema.required.iter().filter_map(|names| {
            let mut present = names.iter().filter_map(|name| self.position(name));
            present.next().filter(|_| present.next().is_none())
        })
    }

    /// Returns a list of required names of which the row has none.
    fn missing(&self, schema: Schema, options: &Options) -> Option<&'static [&'static str]> {
        let is_filled = |name| options.fills.iter().any(|it| folded(&it.name) == folded(name));
        let is_present = |name: &&'static str| self.position(name).is_some() || is_filled(name);
        schema.required.iter().copied().find(|names| !names.iter().any(is_present))
    }

    fn check(&self, schema: Schema, options: &Options) -> Result<(), Fault> {
        if self.record.source.contains('\0') {
            return Err(Fault::ZeroBytes);
        }
        if let Some(names @ [name, ..]) = self.missing(schema, options) {
            let (wanted, found) = (names.join(" or "), listed(self.record.cells()));
            return Err(Fault::MissingColumn { name, wanted, found, rows: HEADER_ROWS_MAX });
        }
        let count = |name| self.uses.iter().filter(|it| **it == Use::Read(name)).count();
        if let Some(column) = schema.columns.iter().find(|it| count(it.name) > 1) {
            return Err(Fault::RepeatedColumn(column.name));
        }
        if options.ignore_other_columns || !self.uses.contains(&Use::Unknown) {
            return Ok(());
        }
        let titles = self.record.cells().zip(&self.uses);
        let unknown = listed(titles.filter(|it| *it.1 == Use::Unknown).map(|it| it.0));
        let known = schema.columns.iter().map(|it| it.name).collect::<Vec<_>>().join(", ");
        Err(Fault::UnknownColumns { unknown, known })
    }

    /// Refuses a row above the header that could be data, as after a sort of all rows.
    fn check_rows_above(&self, text: &str, schema: Schema, unit: &Unit) -> Result<(), Problem> {
        let mut above = Records::new(text, self.separator).take(self.rows_above).flatten();
        match above.find(|record| self.could_be_data(record, schema, unit)) {
            Some(record) => Err(Fault::AboveHeader(self.record.line).at(record.line)),
            None => Ok(()),
        }
    }

    /// Returns whether a further line of a row could be a row itself, as after two ditto marks.
    pub(crate) fn has_swallowed_row(
        &self,
        record: &Record<'_>,
        schema: Schema,
        unit: &Unit,
    ) -> bool {
        let lines = record.source.split(['\r', '\n']).skip(1);
        lines.filter(|line| line.as_bytes().contains(&self.separator)).any(|line| {
            let line = line.replace('"', "");
            let row = Records::new(&line, self.separator).flatten().next();
            row.is_some_and(|row| {
                self.could_be_data(&Record { line: self.record.line, ..row }, schema, unit)
            })
        })
    }

    fn could_be_data(&self, record: &Record<'_>, schema: Schema, unit: &Unit) -> bool {
        let cells = |content| {
            let columns = schema.columns.iter().filter(move |it| it.content == content);
            columns.filter_map(|it| self.position(it.name)).map(|at| record.cell(at))
        };
        let is_complete = self.needed(schema).all(|at| !record.cell(at).is_empty());
        if cells(Content::Amount).next().is_some() {
            return is_complete
                && cells(Content::Amount).any(|it| amount::is_amount(it, unit))
                && cells(Content::Date).all(|it| it.is_empty() || date::is_date(it));
        }
        // Where ids are all there is, a title has several words, or an empty row below it.
        let is_id = |at| !record.cell(at).contains(char::is_whitespace);
        let is_adjacent = self.record.line - record.line <= self.rows_above;
        is_complete
            && is_adjacent
            && self.needed(schema).all(is_id)
            && !record.source.starts_with("sep=")
    }
}
