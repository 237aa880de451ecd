//! What can be wrong with a table. Each message says what to do.

/// Maximum length of a quotation from a file, in characters.
const EXCERPT_CHARS_MAX: usize = 60;

/// Shortens text from a file and escapes its control characters, so that a message can quote it.
#[must_use]
pub fn excerpt(text: &str) -> String {
    text.chars().take(EXCERPT_CHARS_MAX).collect::<String>().escape_debug().to_string()
}

/// A fault and its place in a file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {fault}")]
pub struct Problem<F = Fault> {
    /// The line, from 1, or the record of a fixed-width file.
    pub line: usize,
    /// What is wrong.
    pub fault: F,
}

impl<F> Problem<F> {
    /// Converts the fault.
    pub fn cast<G: From<F>>(self) -> Problem<G> {
        Problem { line: self.line, fault: self.fault.into() }
    }
}

impl<F> From<Problem<F>> for Vec<Problem<F>> {
    fn from(problem: Problem<F>) -> Self {
        vec![problem]
    }
}

/// The reason that a table or one of its rows cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The file is not text.
    #[error("the file is a workbook or an archive: save it as CSV, or unpack it")]
    Archive,
    /// The bytes are not text in the named encoding.
    #[error(
        "the text is not valid {0}: save the file as UTF-8, or name its encoding, as in \
         --encoding windows-1252 or --encoding shift_jis"
    )]
    Encoding(&'static str),
    /// The user has named this encoding for a file that is UTF-8.
    #[error("the file is UTF-8, not {0}: omit --encoding, or save it with a byte order mark")]
    Utf8(&'static str),
    /// The header has zero bytes.
    #[error("the text has zero bytes: if it is UTF-16, pass --encoding utf-16le or utf-16be")]
    ZeroBytes,
    /// A row is longer than this many bytes.
    #[error("a row has more than {0} bytes: check its quotes and line ends")]
    LongRow(usize),
    /// A cell that starts with a quote does not end with it, or swallows the next rows.
    #[error("a quote is not closed at the end of its cell: double one that is part of the text")]
    OpenQuote,
    /// A space stands between a separator and the quote of a cell.
    #[error("a space before a quote has split a cell: remove the space")]
    SpaceBeforeQuote,
    /// The file has nothing but empty rows.
    #[error("the file is empty: it needs a header and rows")]
    Empty,
    /// No row names all the required columns.
    #[error(
        "there is no column {wanted} among {found}: put the header into one of the first {rows} \
         rows, or map a column with --column {name}=TITLE"
    )]
    MissingColumn {
        /// The name of a column that is missing.
        name: &'static str,
        /// That name and those that would also do.
        wanted: String,
        /// The titles of the row that is most like a header.
        found: String,
        /// The number of rows that were tried.
        rows: usize,
    },
    /// The header has other titles, whose cells could change the meaning of a row.
    #[error(
        "unknown columns: {unknown}. The known ones are {known}. Map one with --column NAME=TITLE, \
         or pass --ignore-other-columns"
    )]
    UnknownColumns {
        /// The first of those titles.
        unknown: String,
        /// The names of the columns that are read.
        known: String,
    },
    /// Two titles stand for this column.
    #[error("the column {0} occurs more than once: remove one, or choose with --column {0}=TITLE")]
    RepeatedColumn(&'static str),
    /// An option names a column that is not read.
    #[error("there is no column '{0}' to map or to fill; the columns are {1}")]
    UnknownName(String, String),
    /// `--column` names this title, which no header has.
    #[error("no column has the title '{0}', which --column names")]
    UnusedTitle(String),
    /// A row above the header on this line could be data.
    #[error("it is above the header on line {0}, but is no title: delete it, or move it down")]
    AboveHeader(usize),
    /// A row has a value beyond the header's columns.
    #[error("its cells do not match the header's columns: put a value with a separator in quotes")]
    Cells,
    /// A row sums up others.
    #[error("it is a row of totals: delete it")]
    Totals,
    /// Two cells could be one amount with a comma.
    #[error("{0},{1} could be one amount or two cells: put the amount in quotes")]
    SplitAmount(String, String),
    /// A cell is not what its column needs.
    #[error("{column} \"{text}\": {fault}")]
    Cell {
        /// The column's name.
        column: &'static str,
        /// The start of the cell.
        text: String,
        /// What is wrong.
        fault: CellFault,
    },
}

impl Fault {
    pub(crate) fn at(self, line: usize) -> Problem {
        Problem { line, fault: self }
    }
}

/// The reason that a cell cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CellFault {
    /// It is empty.
    #[error("it is missing")]
    Missing,
    /// It is a number with an exponent.
    #[error("a spreadsheet has rounded this number; format the column as text, and fill it again")]
    Rounded,
    /// It is an error of a formula, such as `#N/A`.
    #[error("it is the error of a formula; correct that in the spreadsheet")]
    FormulaError,
    /// It has a control character.
    #[error("it has a line break or another control character; remove that")]
    Control,
    /// An earlier program has lost one of its characters.
    #[error("another program has replaced a character by \u{fffd}; export the file again as UTF-8")]
    Replaced,
    /// It is not an amount.
    #[error("not an amount such as 1500.25")]
    NotAmount,
    /// Its only mark could group digits or start the fraction.
    #[error("the amount is ambiguous; pass --decimal-mark point or --decimal-mark comma")]
    AmbiguousAmount,
    /// It is an amount, but not with the mark that the user has named.
    #[error("it is no amount with the mark that --decimal-mark names")]
    OtherMark,
    /// It has more decimal places than this.
    #[error("it has more than the currency's {0} decimal places")]
    TooPrecise(u8),
    /// It does not fit in 128 bits.
    #[error("it is too large")]
    TooLarge,
    /// It is in the first currency instead of the second.
    #[error("it is in {0}, but must be in {1}")]
    Currency(String, String),
    /// It is not a date.
    #[error("not a date: write one as YYYY-MM-DD")]
    NotDate,
    /// The order of day, month and year is unknown.
    #[error("the date is ambiguous; pass --date-order dmy, mdy or ymd")]
    AmbiguousDate,
    /// It is a date, but not in the order that the user has named.
    #[error("it is no date in the order that --date-order names")]
    OtherOrder,
}
