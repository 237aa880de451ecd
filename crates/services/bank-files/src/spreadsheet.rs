//! CSV payment lists as spreadsheets write them: any common delimiter, blank rows and columns, and
//! formatted amounts.

use crate::interbank::{Payment, Route};
use crate::text::{self, LineCounter};
use crate::{Decimal, Fault, PAYMENTS_MAX, Problem, excerpt};
use csv::StringRecord;
use kanjo_api::spreadsheet::{has_exponent, unescape};
use unicode_normalization::UnicodeNormalization;

/// Maximum length of a row, in bytes: a spreadsheet's 16,384 columns, most of them empty.
const ROW_BYTES_MAX: usize = 64 << 10;
/// Currency signs. Shift_JIS has the yen sign in the place of the backslash.
const SIGNS: [(char, &str); 6] =
    [('¥', "JPY"), ('\\', "JPY"), ('円', "JPY"), ('€', "EUR"), ('£', "GBP"), ('$', "USD")];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Column {
    From,
    To,
    Amount,
    Currency,
    Reference,
    Date,
    Settled,
    /// Text that does not affect the payment.
    Note,
    /// A column without a title, which must be empty.
    Blank,
}

impl Column {
    fn parse(title: &str) -> Result<Self, Fault> {
        Ok(match title.to_lowercase().replace([' ', '-'], "_").as_str() {
            "from" => Self::From,
            "to" => Self::To,
            "amount" => Self::Amount,
            "currency" | "ccy" => Self::Currency,
            "reference" => Self::Reference,
            "date" | "settlement_date" | "value_date" | "held_until" => Self::Date,
            "settled" => Self::Settled,
            "note" | "notes" | "memo" | "comment" | "description" | "signed" | "round" => {
                Self::Note
            }
            "" => Self::Blank,
            _ => return Err(Fault::UnknownColumn(excerpt(title))),
        })
    }
}

fn columns(header: &StringRecord) -> Result<Vec<Column>, Fault> {
    let mut columns = Vec::new();
    for title in header {
        let column = Column::parse(title)?;
        if !matches!(column, Column::Note | Column::Blank) && columns.contains(&column) {
            return Err(Fault::Repeated(format!("the column {}", excerpt(title))));
        }
        columns.push(column);
    }
    let required =
        [(Column::To, "to"), (Column::Amount, "amount"), (Column::Reference, "reference")];
    match required.into_iter().find(|(column, _)| !columns.contains(column)) {
        Some((_, title)) => Err(Fault::Missing(format!("column {title}"))),
        None => Ok(columns),
    }
}

/// Reads the rows after the header.
pub(crate) fn read(text: &str, decimals: u8) -> Result<Vec<Result<Payment, Problem>>, Problem> {
    // The first delimiter is in the header, in a blank row above it, or in Excel's `sep=` line.
    let delimiter = text.bytes().find(|byte| b",;\t".contains(byte)).unwrap_or(b',');
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true)
        .from_reader(std::io::Read::take(text.as_bytes(), 0));
    let (mut lines, mut row) = (LineCounter::new(text), StringRecord::new());
    let (mut header, mut entries) = (None, Vec::new());
    let offset = |position: &csv::Position| usize::try_from(position.byte()).unwrap_or(usize::MAX);
    loop {
        let rest = text.get(offset(reader.position())..).unwrap_or_default();
        let start = text.len() - rest.trim_start_matches(['\r', '\n']).len();
        let line = lines.line(start);
        // Each delimiter takes eight bytes in memory, so an overlong row is not read to its end.
        let blank_bytes = start - (text.len() - rest.len());
        reader.get_mut().set_limit((blank_bytes + 2 * ROW_BYTES_MAX) as u64);
        let malformed = |why: String| Fault::Syntax("CSV", why).at(line);
        if !reader.read_record(&mut row).map_err(|error| malformed(error.to_string()))? {
            return Ok(entries);
        }
        let source = text.get(start..offset(reader.position())).unwrap_or_default();
        // An open quote would swallow the following rows.
        if source.matches('"').count() % 2 == 1 && source.trim_end().contains(['\r', '\n']) {
            return Err(malformed("a quote is not closed".to_owned()));
        }
        if source.len() > ROW_BYTES_MAX {
            return Err(malformed(format!("a row has more than {ROW_BYTES_MAX} bytes")));
        }
        if row.iter().all(|cell| cell.trim().is_empty()) {
            continue;
        }
        row.trim();
        match &header {
            None if row.get(0) == Some("sep=") => {}
            None => header = Some(columns(&row).map_err(|fault| fault.at(line))?),
            Some(_) if entries.len() == PAYMENTS_MAX => {
                return Err(Fault::Limit(PAYMENTS_MAX, "payments").at(line));
            }
            Some(columns) => {
                let payment = payment(columns, &row, line, Locale { delimiter, decimals });
                entries.push(payment.map_err(|fault| fault.at(line)));
            }
        }
    }
}

fn payment(
    columns: &[Column],
    row: &StringRecord,
    line: usize,
    locale: Locale,
) -> Result<Payment, Fault> {
    // An unquoted 1,500 shifts the cells after it.
    let is_stray = |(column, cell): (&Column, &str)| *column == Column::Blank && !cell.is_empty();
    if row.len() > columns.len() || columns.iter().zip(row).any(is_stray) {
        return Err(Fault::Cells);
    }
    // A row may omit its last cells, so the shift can also end in a note.
    let cells = || columns.iter().zip(row);
    let is_split = |((first, head), (second, tail)): ((&Column, &str), (&Column, &str))| {
        let group = tail.split_once('.').map_or(tail, |(whole, _)| whole);
        let is_group = group.len() == 3 && text::number::<u16>(group).is_some();
        (*first, *second) == (Column::Amount, Column::Note) && is_first_group(head) && is_group
    };
    if locale.delimiter == b','
        && let Some(((_, head), (_, tail))) = cells().zip(cells().skip(1)).find(|it| is_split(*it))
    {
        let expected = "in quotes, or followed by a note that is not three digits";
        return Err(Fault::value("the amount", &format!("{head},{tail}"), expected));
    }
    let cell = |wanted: Column| {
        let found = columns.iter().zip(row).find(|(column, _)| **column == wanted);
        found.map(|(_, cell)| cell).filter(|cell| !cell.is_empty())
    };
    let required = |column, name: &str| cell(column).ok_or_else(|| Fault::Missing(name.to_owned()));
    if cell(Column::Settled).is_some_and(|settled| !settled.eq_ignore_ascii_case("false")) {
        return Err(Fault::Settled);
    }
    let (amount, sign) = locale.amount(required(Column::Amount, "amount")?)?;
    let currency = match (cell(Column::Currency).map(str::to_uppercase), sign) {
        (Some(code), Some(sign)) if code != sign => {
            return Err(Fault::Contradiction("currency", excerpt(&code), sign.to_owned()));
        }
        (code, sign) => code.or(sign.map(str::to_owned)),
    };
    let date = |cell| text::date(cell).ok_or_else(|| Fault::value("the date", cell, "YYYY-MM-DD"));
    let reference = required(Column::Reference, "reference")?;
    if has_exponent(reference) && reference.contains("E+") {
        let expected = "text, not a number that a spreadsheet has rounded: start it with '";
        return Err(Fault::value("the reference", reference, expected));
    }
    let from = cell(Column::From).map(unescape);
    Ok(Payment {
        line,
        route: Route::Names { from, to: unescape(required(Column::To, "payee")?) },
        amount,
        currency,
        reference: unescape(reference),
        date: cell(Column::Date).map(date).transpose()?,
    })
}

/// What is known about the way in which a file writes numbers.
#[derive(Clone, Copy)]
struct Locale {
    /// Spreadsheets delimit with `;` where the decimal mark is a comma.
    delimiter: u8,
    decimals: u8,
}

impl Locale {
    /// Parses a formatted amount, and returns it with the currency of its sign.
    fn amount(self, cell: &str) -> Result<(Decimal, Option<&'static str>), Fault> {
        // Folds full-width digits and no-break spaces, but not superscripts or fractions.
        let is_folded = |it: char| it.is_whitespace() || it >= '\u{ff00}';
        let fold = |it: char| if is_folded(it) { it.nfkc().next().unwrap_or(it) } else { it };
        let text: String = cell.chars().map(fold).collect();
        let signed = SIGNS.iter().find_map(|(sign, code)| {
            Some((text.strip_prefix(*sign).or(text.strip_suffix(*sign))?.trim(), Some(*code)))
        });
        let (number, currency) = signed.unwrap_or((&text, None));
        if self.is_ambiguous(number) {
            return Err(Fault::AmbiguousAmount(excerpt(cell)));
        }
        let amount = ungroup(number, '.', &[',', ' ', '\'', '’'])
            .or_else(|| ungroup(number, ',', &['.', ' ']).filter(|_| self.delimiter == b';'));
        let invalid = || Fault::value("the amount", cell, "a positive number such as 1,500.25");
        Ok((amount.ok_or_else(invalid)?, currency))
    }

    /// Returns whether a number such as 1.500 could mean both 1.5 and 1500.
    fn is_ambiguous(self, number: &str) -> bool {
        let has_three_places = self.decimals >= 3;
        let is_group = |mark| {
            number.split_once(mark).is_some_and(|(head, tail)| {
                is_first_group(head) && tail.len() == 3 && text::number::<u16>(tail).is_some()
            })
        };
        match self.delimiter {
            b';' => is_group('.') || is_group(','),
            b'\t' if has_three_places => is_group(','),
            _ => is_group('.') && !has_three_places,
        }
    }
}

fn is_first_group(digits: &str) -> bool {
    !digits.starts_with('0') && digits.len() <= 3 && text::number::<u16>(digits).is_some()
}

/// Parses a number whose whole part may be in groups of three, with one of the separators.
fn ungroup(number: &str, decimal_mark: char, separators: &[char]) -> Option<Decimal> {
    let (whole, fraction) = number.split_once(decimal_mark).unwrap_or((number, ""));
    let Some(separator) = whole.chars().find(|it| separators.contains(it)) else {
        return Decimal::parse(&format!("{whole}.{fraction}"));
    };
    let mut groups = whole.split(separator);
    let is_grouped = groups.next().is_some_and(is_first_group) && groups.all(|it| it.len() == 3);
    Decimal::parse(&format!("{}.{fraction}", whole.replace(separator, ""))).filter(|_| is_grouped)
}
