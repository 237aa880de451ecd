//! CSV that a spreadsheet opens without changing or running anything in it.
//!
//! The console has the same rules in `web/src/console/csv.ts`. Both pass the cases in
//! `testing/spreadsheet-cells.json`.

use kanjo_types::invariant::guaranteed;
use regex_lite::Regex;
use std::borrow::Cow;
use std::sync::LazyLock;

/// Starts a file. Without it, Excel reads UTF-8 in the system's code page, such as Shift_JIS.
pub const BYTE_ORDER_MARK: &str = "\u{feff}";
/// Excel shows and saves a longer whole number with an exponent.
const PLAIN_DIGITS_MAX: usize = 11;
/// No longer text is taken for a number or a date, unless it is all digits.
const CONVERTED_BYTES_MAX: usize = 255;

/// What a spreadsheet takes for a number, a date, a time, a truth value or an error.
static CONVERTED: LazyLock<Regex> = LazyLock::new(|| {
    let month = "(jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|sep(t|tember)?\
        |oct(ober)?|nov(ember)?|dec(ember)?)";
    let time = r"(D+:D{1,2}(:D{1,2}(\.D+)?)?( ?[ap]m?)?|D{1,2} [ap]m?)";
    let dates = [
        "(D{1,2}|D{4})[-/]D{1,2}([-/]D{1,2})?|D{1,2}[-/](D{1,2}[-/])?D{4}|(D+年)?D+月(D+日)?",
        &format!("D{{1,2}}[-/. ]*{month}([-/., ]*D{{2,4}})?|{month}([-/., ]*D{{1,4}}){{1,2}}"),
    ];
    let forms = [
        r"\(?[$€£¥]? ?[.,]?D(D|[.,' ])*([%$€£¥]|e[+-]?D+)?\)?|D+ D+/D+",
        &format!("({})( {time})?|{time}", dates.join("|")),
        r"true|false|#N/A|#[a-z/0]+[!?]",
    ];
    let pattern = format!("(?i)^ *({}) *$", forms.join("|")).replace('D', "[0-9０-９]");
    guaranteed(Regex::new(&pattern).ok(), "the pattern is valid")
});

/// Returns text without the white space and invisible marks at its ends. An id is the same with
/// and without them, because nobody sees them in a cell.
#[must_use]
pub fn trimmed(text: &str) -> &str {
    text.trim_matches(|it: char| {
        it.is_whitespace() || matches!(it, '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
    })
}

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

/// Returns whether a spreadsheet would spell text differently once it has read it.
fn is_converted(text: &str) -> bool {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.len() > PLAIN_DIGITS_MAX || (text.len() > 1 && text.starts_with('0'));
    }
    text.len() <= CONVERTED_BYTES_MAX && CONVERTED.is_match(text)
}

/// Returns the cell for a text, such as a name or an id. It starts with an added apostrophe if a
/// spreadsheet would run it, or change it as it does `00123`, `15%` and `3-12`.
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
        let cases = include_str!("../../../../testing/spreadsheet-cells.json");
        let cases: serde_json::Value = serde_json::from_str(cases).unwrap();
        let texts =
            |name: &str| serde_json::from_value::<Vec<String>>(cases[name].clone()).unwrap();
        let mut pairs: Vec<(String, String)> =
            serde_json::from_value(cases["others"].clone()).unwrap();
        pairs.extend(texts("marked").into_iter().map(|it| (it.clone(), format!("'{it}"))));
        pairs.extend(texts("unchanged").into_iter().map(|it| (it.clone(), it)));
        for (text, cell) in pairs {
            assert_eq!(escape(&text), cell);
            assert_eq!(unescape(&cell), text);
        }
    }
}
