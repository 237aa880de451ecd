//! CSV that a spreadsheet opens without changing or running anything in it.

use kanjo_types::invariant::guaranteed;
use std::borrow::Cow;

/// Starts a file. Without it, Excel reads UTF-8 in the system's code page, such as Shift_JIS.
pub const BYTE_ORDER_MARK: &str = "\u{feff}";
/// Excel shows and saves a longer whole number with an exponent.
const PLAIN_DIGITS_MAX: usize = 11;

/// Puts an apostrophe before text that a spreadsheet would run as a formula. That includes text
/// after a semicolon, where a spreadsheet with a decimal comma starts a cell despite any quotes.
#[must_use]
pub fn escape_formula(text: &str) -> Cow<'_, str> {
    let is_formula = |cell: &str| {
        let start = cell.trim_start_matches(|it: char| it.is_whitespace() || it == '"');
        cell.starts_with(['\t', '\r', '\n', '\''])
            || start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
    };
    let escape = |cell| [if is_formula(cell) { "'" } else { "" }, cell];
    text.split_inclusive(';').flat_map(escape).collect::<String>().into()
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_decimal(text: &str) -> bool {
    is_digits(&text.replacen('.', "", 1))
}

/// Returns whether text is a number with an exponent, such as `1.23457E+11`.
#[must_use]
pub fn has_exponent(text: &str) -> bool {
    text.split_once(['e', 'E']).is_some_and(|(number, exponent)| {
        is_decimal(number) && is_digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent))
    })
}

/// Returns whether a spreadsheet would take text for a number or a date, and spell it differently.
fn is_converted(text: &str) -> bool {
    if is_digits(text) {
        return text.len() > PLAIN_DIGITS_MAX || (text.len() > 1 && text.starts_with('0'));
    }
    let widths: Option<Vec<usize>> =
        text.splitn(4, ['-', '/']).map(|part| is_digits(part).then_some(part.len())).collect();
    let is_date = matches!(
        widths.as_deref(),
        Some([1 | 2 | 4, 1 | 2] | [1 | 2, 4] | [1 | 2 | 4, 1 | 2, 1 | 2] | [1 | 2, 1 | 2, 4])
    );
    is_date || is_decimal(text) || has_exponent(text)
}

/// Returns the cell for a text, such as a name or an id. It starts with an added apostrophe if a
/// spreadsheet would run it, or change it as it does `00123`, `1E5` and `3-12`.
#[must_use]
pub fn escape(text: &str) -> String {
    if is_converted(text) { format!("'{text}") } else { escape_formula(text).into_owned() }
}

/// Reverses [`escape`], and leaves any other apostrophe.
#[must_use]
pub fn unescape(cell: &str) -> String {
    if let Some(text) = cell.strip_prefix('\'').filter(|text| is_converted(text)) {
        return text.to_owned();
    }
    let parts = cell.split_inclusive(';');
    parts
        .map(|it| it.strip_prefix('\'').filter(|rest| escape_formula(rest) == it).unwrap_or(it))
        .collect()
}

/// Returns RFC 4180 CSV after a byte order mark. The caller must [`escape`] the cells of text.
#[must_use]
pub fn to_csv<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let start = Vec::from(BYTE_ORDER_MARK);
    let mut writer = csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).from_writer(start);
    let mut rows = std::iter::once(header.map(str::to_owned)).chain(rows);
    let written = rows.try_for_each(|row| writer.write_record(row)).ok();
    let text = written.and_then(|()| String::from_utf8(writer.into_inner().ok()?).ok());
    guaranteed(text, "rows of equal length can be written to memory")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_that_a_spreadsheet_would_run_or_change_is_escaped_reversibly() {
        let formulas = ["=1+1", " @SUM(A1)", "-2", "+2", "\tx", "＝1", "'x", "'007"];
        let numbers = ["007", "123456789012", "1.50", "1E5", "1.2e+11", "3-12", "2027/1/4"];
        for text in formulas.into_iter().chain(numbers) {
            assert_eq!(escape(text), format!("'{text}"));
            assert_eq!(unescape(&escape(text)), text);
        }
        for text in ["", "a=1", "0", "12345678901", "2027-001", "E5", "INV-007", "請求書"] {
            assert_eq!((escape(text).as_str(), unescape(text).as_str()), (text, text));
        }
    }
}
