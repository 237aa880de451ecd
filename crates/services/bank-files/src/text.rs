//! Character encodings, line numbers and dates.

use crate::{FILE_BYTES_MAX, Fault, Problem, excerpt};
use encoding_rs::{Encoding, SHIFT_JIS, UTF_8};
use jiff::civil::Date;
use std::borrow::Cow;

/// Number of bytes in which an XML declaration is looked for.
const DECLARATION_BYTES_MAX: usize = 200;

pub(crate) fn check_size(bytes: &[u8]) -> Result<(), Problem> {
    if bytes.len() > FILE_BYTES_MAX {
        return Err(Fault::Limit(FILE_BYTES_MAX, "bytes").at(1));
    }
    Ok(())
}

/// Decodes a file by its byte order mark or XML declaration, or else as UTF-8. A file that is
/// neither XML nor UTF-8 is Shift_JIS, as Japanese spreadsheets write it.
pub(crate) fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Problem> {
    check_size(bytes)?;
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        let found = "a workbook or an archive: save it as CSV, or unpack it".to_owned();
        return Err(Fault::MessageType { expected: "a text file", found }.at(1));
    }
    let (encoding, start) = match Encoding::for_bom(bytes) {
        Some(found) => found,
        None if bytes.trim_ascii_start().starts_with(b"<") => (declared_encoding(bytes)?, 0),
        None if str::from_utf8(bytes).is_ok() => (UTF_8, 0),
        None => (SHIFT_JIS, 0),
    };
    let (text, is_damaged) =
        encoding.decode_without_bom_handling(bytes.get(start..).unwrap_or_default());
    if is_damaged {
        let line = LineCounter::new(&text).line(text.find('\u{fffd}').unwrap_or(0));
        return Err(Fault::Encoding(encoding.name().to_owned()).at(line));
    }
    Ok(text)
}

fn declared_encoding(bytes: &[u8]) -> Result<&'static Encoding, Problem> {
    let head = String::from_utf8_lossy(bytes.get(..DECLARATION_BYTES_MAX).unwrap_or(bytes));
    let label = || {
        let (declaration, _) = head.trim_start().strip_prefix("<?xml")?.split_once("?>")?;
        declaration.split_once("encoding")?.1.split(['"', '\'']).nth(1)
    };
    let Some(label) = label() else { return Ok(UTF_8) };
    // A declaration that is legible as ASCII is not in UTF-16, whatever it claims.
    let encoding = Encoding::for_label(label.as_bytes()).map(Encoding::output_encoding);
    encoding.ok_or_else(|| Fault::Encoding(excerpt(label)).at(1))
}

/// Converts ascending byte offsets to one-based lines, in one pass over the text.
pub(crate) struct LineCounter<'a> {
    text: &'a [u8],
    offset: usize,
    line: usize,
}

impl<'a> LineCounter<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Self { text: text.as_bytes(), offset: 0, line: 1 }
    }

    pub(crate) fn line(&mut self, offset: usize) -> usize {
        let ends_line = |at: &usize| match self.text.get(*at) {
            Some(b'\r') => self.text.get(at + 1) != Some(&b'\n'),
            byte => byte == Some(&b'\n'),
        };
        self.line += (self.offset..offset.min(self.text.len())).filter(ends_line).count();
        self.offset = self.offset.max(offset);
        self.line
    }
}

/// Parses decimal digits, without a sign.
pub(crate) fn number<T: std::str::FromStr>(text: &str) -> Option<T> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}

/// Parses a date with the year first: `2026-03-01` or `2026/3/1`.
pub(crate) fn date(text: &str) -> Option<Date> {
    let mut parts = text.splitn(3, ['-', '/']);
    let year = parts.next().filter(|year| year.len() == 4)?;
    Date::new(number(year)?, number(parts.next()?)?, number(parts.next()?)?).ok()
}
