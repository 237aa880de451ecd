//! Reads a CSV file as a person, a spreadsheet or a database has saved it. Every command that takes
//! a table uses this reader, and `docs/reference/csv.md` lists what it accepts.
//!
//! ```text
//! bytes ──decode──▶ text ──Table::open──▶ header ──Table::rows──▶ Row::text, amount, date
//! ```
//!
//! # Invariants
//! - A cell has one meaning, or is a [`Fault`] that names the option which decides it.
//! - No row below the header is dropped unless it is empty or repeats the header, and none above it
//!   if it could be data.
//! - Memory beyond the text is that of one row. There is no I/O.
#![forbid(unsafe_code)]

mod amount;
mod date;
mod error;
mod header;
mod options;
mod records;
mod schema;
mod table;

pub use error::{CellFault, Fault, Problem, excerpt};
pub use options::{Assignment, DateOrder, DecimalMark, Options};
pub use schema::{Column, Content, Schema, Unit};
pub use table::{Row, Table};

use kanjo_runtime::text::{self, Encoding, UTF_8};
use std::borrow::Cow;

/// The first bytes of a ZIP archive such as an `.xlsx` file, of an `.xls` file, and of gzip.
const ARCHIVE_STARTS: [&[u8]; 3] = [b"PK\x03\x04", b"\xd0\xcf\x11\xe0", b"\x1f\x8b"];

/// Decodes a file in the encoding of its byte order mark, or else in `encoding`.
///
/// # Errors
/// Returns a [`Problem`] if it is not text in that encoding.
pub fn decode<'a>(bytes: &'a [u8], encoding: &'static Encoding) -> Result<Cow<'a, str>, Problem> {
    if ARCHIVE_STARTS.iter().any(|start| bytes.starts_with(start)) {
        return Err(Fault::Archive.at(1));
    }
    // One option serves all files of a command, and would turn an é in UTF-8 into two letters.
    let is_unicode = encoding.output_encoding() == UTF_8 || Encoding::for_bom(bytes).is_some();
    if !is_unicode && !bytes.is_ascii() && str::from_utf8(bytes).is_ok() {
        return Err(Fault::Utf8(encoding.name()).at(1));
    }
    text::decode(bytes, encoding).map_err(|error| Fault::Encoding(error.encoding).at(error.line))
}

/// Parses decimal digits, without a sign.
#[must_use]
pub fn digits<T: std::str::FromStr>(text: &str) -> Option<T> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}

/// Replaces full-width characters and no-break spaces by the plain ones. Superscripts and fractions
/// stay, because `1²` is not 12.
fn narrowed(text: &str) -> Cow<'_, str> {
    use unicode_normalization::UnicodeNormalization as _;
    let is_wide = |it: char| it.is_whitespace() || it >= '\u{ff00}';
    let narrow = |it: char| if is_wide(it) { it.nfkc().next().unwrap_or(it) } else { it };
    if text.is_ascii() { text.into() } else { text.chars().map(narrow).collect() }
}
