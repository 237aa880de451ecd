//! The size and encoding of a file, and dates.

use crate::{FILE_BYTES_MAX, Fault, Problem, excerpt};
use jiff::civil::Date;
use kanjo_runtime::text::{Encoding, UTF_8};
pub(crate) use kanjo_table::digits as number;
use std::borrow::Cow;

/// Number of bytes in which an XML declaration is looked for.
const DECLARATION_BYTES_MAX: usize = 200;

pub(crate) fn check_size(bytes: &[u8]) -> Result<(), Problem> {
    if bytes.len() > FILE_BYTES_MAX {
        return Err(Fault::Limit(FILE_BYTES_MAX, "bytes").at(1));
    }
    Ok(())
}

/// Decodes a file by its byte order mark. Without one, XML has the encoding that it declares, and
/// other text has `encoding`.
pub(crate) fn decode<'a>(
    bytes: &'a [u8],
    encoding: &'static Encoding,
) -> Result<Cow<'a, str>, Problem> {
    check_size(bytes)?;
    if !bytes.trim_ascii_start().starts_with(b"<") {
        return kanjo_table::decode(bytes, encoding).map_err(Problem::cast);
    }
    kanjo_runtime::text::decode(bytes, declared_encoding(bytes)?)
        .map_err(|error| Fault::Encoding(error.encoding.to_owned()).at(error.line))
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

/// Parses a date with the year first: `2026-03-01` or `2026/3/1`.
pub(crate) fn date(text: &str) -> Option<Date> {
    let mut parts = text.splitn(3, ['-', '/']);
    let year = parts.next().filter(|year| year.len() == 4)?;
    Date::new(number(year)?, number(parts.next()?)?, number(parts.next()?)?).ok()
}
