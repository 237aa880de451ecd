//! A table whose header has been found, and its rows.

use crate::amount::{self, Marks};
use crate::error::{CellFault, Fault, Problem, excerpt};
use crate::header::{Header, has_title, is_about};
use crate::records::{Record, Records};
use crate::schema::{Column, Content, Schema, Unit};
use crate::{DateOrder, DecimalMark, Options, date};
use kanjo_api::spreadsheet::{trimmed, unescape};
use kanjo_types::{Date, SignedAmount};
use std::cell::OnceCell;

/// The values that a formula has if it fails.
const FORMULA_ERRORS: [&str; 7] =
    ["#N/A", "#REF!", "#VALUE!", "#NAME?", "#DIV/0!", "#NUM!", "#NULL!"];

/// The words with which a row of totals starts.
const TOTALS: [&str; 6] = ["total", "totals", "grand total", "subtotal", "sum", "合計"];

/// Where the cells of a column come from.
#[derive(Clone, Copy)]
enum Place<'a> {
    At(usize),
    Filled(&'a str),
}

/// A table whose header fits its [`Schema`].
pub struct Table<'a> {
    text: &'a str,
    schema: Schema,
    unit: &'a Unit,
    options: &'a Options,
    header: Header<'a>,
    columns: Vec<(&'static Column, Place<'a>)>,
    /// The positions of the columns without which no row is valid.
    needed: Vec<usize>,
    /// The positions of the amounts that a comma could split without any cell being missed.
    splittable: Vec<usize>,
    /// What the other cells show. It takes a pass over the file, so only an ambiguous one asks.
    marks: OnceCell<Vec<DecimalMark>>,
    orders: OnceCell<Vec<(char, DateOrder)>>,
}

impl Options {
    /// Checks that each column which an option names belongs to one of a command's tables.
    ///
    /// # Errors
    /// Returns [`Fault::UnknownName`].
    pub fn check_names(&self, schemas: &[Schema]) -> Result<(), Fault> {
        let columns = || schemas.iter().flat_map(|it| it.columns);
        let mut all = self.columns.iter().chain(&self.fills);
        let Some(unknown) = all.find(|it| !columns().any(|column| is_about(it, column))) else {
            return Ok(());
        };
        let names = std::collections::BTreeSet::from_iter(columns().map(|it| it.name));
        Err(Fault::UnknownName(excerpt(&unknown.name), Vec::from_iter(names).join(", ")))
    }
}

impl<'a> Table<'a> {
    /// Finds the header of a [decoded](crate::decode) file.
    ///
    /// # Errors
    /// Returns a [`Problem`] if there is none that fits, or if data may be above it.
    pub fn open(
        text: &'a str,
        schema: Schema,
        unit: &'a Unit,
        options: &'a Options,
    ) -> Result<Self, Problem> {
        let header = Header::find(text, schema, unit, options)?;
        let place = |column: &'static Column| {
            let fill = options.fills.iter().rfind(|it| is_about(it, column));
            let filled = fill.map(|it| Place::Filled(trimmed(&it.text)));
            Some((column, header.position(column.name).map(Place::At).or(filled)?))
        };
        let columns: Vec<_> = schema.columns.iter().filter_map(place).collect();
        let needed: Vec<_> = header.needed(schema).collect();
        // A row may omit its last cells, so the shift after a split need not make it too long.
        let may_be_short = needed.iter().all(|at| at + 1 < header.width());
        let amounts = schema.columns.iter().filter(|it| it.content == Content::Amount);
        let amounts = amounts.filter_map(|it| header.position(it.name));
        let splittable = amounts.filter(|_| header.separator == b',' && may_be_short).collect();
        let (marks, orders) = Default::default();
        Ok(Self { text, schema, unit, options, header, columns, needed, splittable, marks, orders })
    }

    /// Returns the line of the header.
    #[must_use]
    pub fn header_line(&self) -> usize {
        self.header.record.line
    }

    /// Returns the columns that the file has or an option fills, in the order of the schema.
    pub fn columns(&self) -> impl Iterator<Item = &'static Column> {
        self.columns.iter().map(|it| it.0)
    }

    /// Returns the titles that `--column` names, and that this file lacks. The caller refuses one
    /// that all its files lack: the column with the usual title would be read in its place.
    pub fn lacking_titles(&self) -> impl Iterator<Item = &'a str> {
        let lacking = self.options.columns.iter().filter(|it| !has_title(&self.header.record, it));
        lacking.map(|it| it.text.as_str())
    }

    /// Returns the rows below the header. They end early only after a problem.
    pub fn rows(&self) -> impl Iterator<Item = Result<Row<'_>, Problem>> {
        let records = Records::new(self.text, self.header.separator);
        // Files that were joined repeat the header.
        let is_header = |it: &Record<'_>| it.cells().eq(self.header.record.cells());
        let records = records.skip(self.header.rows_above + 1);
        records.filter(move |it| !it.as_ref().is_ok_and(is_header)).map(|record| {
            let row = Row { table: self, record: record? };
            row.check_cells().map_err(|fault| fault.at(row.line()))?;
            Ok(row)
        })
    }

    /// Returns the distinct results of `show` for the cells with some content.
    fn shown<T: PartialEq>(&self, content: Content, show: fn(&str) -> Option<T>) -> Vec<T> {
        let mut all = Vec::new();
        for row in self.rows().flatten() {
            let columns = self.columns().filter(|it| it.content == content);
            for found in columns.filter_map(|it| show(row.cell(it.name))) {
                if !all.contains(&found) {
                    all.push(found);
                }
            }
        }
        all
    }
}

/// A row below the header. Each reader of a cell returns `None` if the cell is empty, or if the
/// table has no such column.
pub struct Row<'a> {
    table: &'a Table<'a>,
    record: Record<'a>,
}

/// Returns whether text is a number as a spreadsheet shows it with too many digits: `4,00638E+12`.
fn is_rounded(text: &str) -> bool {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    text.split_once('+').is_some_and(|(number, exponent)| {
        let number = number.strip_suffix(['e', 'E']).map(|it| it.replacen(['.', ','], "", 1));
        is_digits(exponent) && number.is_some_and(|it| is_digits(&it))
    })
}

impl Row<'_> {
    /// Returns the line on which it starts.
    #[must_use]
    pub fn line(&self) -> usize {
        self.record.line
    }

    /// Returns a cell as it is written, without its padding.
    #[must_use]
    pub fn cell(&self, column: &str) -> &str {
        match self.table.columns.iter().find(|it| it.0.name == column) {
            Some((_, Place::At(position))) => self.record.cell(*position),
            Some((_, Place::Filled(text))) => text,
            None => "",
        }
    }

    /// Describes what is wrong with a cell.
    #[must_use]
    pub fn fault(&self, column: &'static str, fault: CellFault) -> Fault {
        Fault::Cell { column, text: excerpt(self.cell(column)), fault }
    }

    fn read<T>(
        &self,
        column: &'static str,
        parse: impl FnOnce(&str) -> Result<T, CellFault>,
    ) -> Result<Option<T>, Fault> {
        let cell = Some(self.cell(column)).filter(|it| !it.is_empty());
        cell.map(parse).transpose().map_err(|fault| self.fault(column, fault))
    }

    /// Reads text, without what was added to keep a spreadsheet from changing it.
    ///
    /// # Errors
    /// Returns a [`Fault`] if a program has damaged it, or if it has a control character.
    pub fn text(&self, column: &'static str) -> Result<Option<String>, Fault> {
        self.read(column, |cell| match cell {
            _ if is_rounded(cell) => Err(CellFault::Rounded),
            _ if FORMULA_ERRORS.contains(&cell) => Err(CellFault::FormulaError),
            _ if cell.contains(char::REPLACEMENT_CHARACTER) => Err(CellFault::Replaced),
            _ if cell.contains(char::is_control) => Err(CellFault::Control),
            _ if cell.contains('\'') => Ok(unescape(cell)),
            // Other programs protect text by a formula that gives it: ="007"
            _ => {
                let quoted = cell.strip_prefix("=\"").and_then(|it| it.strip_suffix('"'));
                Ok(quoted.filter(|it| !it.contains('"')).unwrap_or(cell).to_owned())
            }
        })
    }

    /// Reads an amount, in the smallest units of the currency.
    ///
    /// # Errors
    /// Returns a [`Fault`] if it is none, is ambiguous, would be rounded or has another currency.
    pub fn amount(&self, column: &'static str) -> Result<Option<SignedAmount>, Fault> {
        let table @ Table { unit, options, header, marks, .. } = self.table;
        let shown =
            || marks.get_or_init(|| table.shown(Content::Amount, amount::shown_mark)).clone();
        let marks = Marks { given: options.decimal_mark, separator: header.separator, shown };
        self.read(column, |cell| match is_rounded(cell) {
            true => Err(CellFault::Rounded),
            false => amount::parse(cell, unit, marks),
        })
    }

    /// Reads a date, which may have a time of day.
    ///
    /// # Errors
    /// Returns a [`Fault`] if it is none, or is ambiguous.
    pub fn date(&self, column: &'static str) -> Result<Option<Date>, Fault> {
        let table @ Table { unit, options, orders, .. } = self.table;
        let shown = || orders.get_or_init(|| table.shown(Content::Date, date::shown_order)).clone();
        self.read(column, |cell| date::parse(cell, &unit.time_zone, options.date_order, shown))
    }

    /// Checks that a cell is empty, or has the code or sign of the table's currency.
    ///
    /// # Errors
    /// Returns a [`Fault`] if it has another.
    pub fn check_currency(&self, column: &'static str) -> Result<(), Fault> {
        self.read(column, |cell| amount::check_currency(cell, self.table.unit)).map(drop)
    }

    /// Refuses a row whose cells a separator within a value may have shifted.
    fn check_cells(&self) -> Result<(), Fault> {
        let (Table { header, unit, needed, splittable, .. }, record) = (self.table, &self.record);
        if record.source.contains('"')
            && (record.has_stray_quote()
                || header.has_swallowed_row(record, self.table.schema, unit))
        {
            return Err(Fault::OpenQuote);
        }
        if record.has_split_quote() {
            return Err(Fault::SpaceBeforeQuote);
        }
        if header.has_stray_cell(record, self.table.options) {
            return Err(Fault::Cells);
        }
        let is_label =
            |cell: &str| TOTALS.contains(&cell.trim_end_matches(':').to_lowercase().as_str());
        if needed.iter().any(|at| record.cell(*at).is_empty()) && record.cells().any(is_label) {
            return Err(Fault::Totals);
        }
        // Whoever writes an empty last cell has omitted none, so a split would show as one more.
        let count = record.cells.len();
        let is_padded = count == header.record.cells.len() && record.cell(count - 1).is_empty();
        for at in splittable.iter().filter(|_| !is_padded) {
            let (head, tail) = (record.cell(*at), record.cell(at + 1));
            let written = |at| record.cells.get(at).unwrap_or_default();
            if amount::could_be_one(head, tail, unit.decimals)
                && record.source.contains(&format!("{},{}", written(*at), written(at + 1)))
            {
                return Err(Fault::SplitAmount(excerpt(head), excerpt(tail)));
            }
        }
        Ok(())
    }
}
