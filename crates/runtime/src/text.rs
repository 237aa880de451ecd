//! Text in the files that users hand in. Nothing guesses an encoding: a file is UTF-8, unless its
//! byte order mark, its format or its user says otherwise.

pub use encoding_rs::{Encoding, UTF_8};
use std::borrow::Cow;

/// Bytes are not text in the expected encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}: save the file as UTF-8")]
pub struct NotText {
    /// The line of the first invalid byte, from 1.
    pub line: usize,
    /// The name of the encoding.
    pub encoding: &'static str,
}

/// Decodes bytes in the encoding that their byte order mark names, or else in `encoding`. The text
/// is without the mark.
///
/// # Errors
/// Returns [`NotText`] if a byte is invalid.
pub fn decode<'a>(bytes: &'a [u8], encoding: &'static Encoding) -> Result<Cow<'a, str>, NotText> {
    let (text, used, is_damaged) = encoding.decode(bytes);
    if is_damaged {
        let offset = text.find(char::REPLACEMENT_CHARACTER).unwrap_or(0);
        return Err(NotText { line: LineCounter::new(&text).line(offset), encoding: used.name() });
    }
    Ok(text)
}

/// Converts ascending byte offsets to lines, in one pass over a text. A line ends with LF, CRLF or
/// CR.
pub struct LineCounter<'a> {
    text: &'a [u8],
    offset: usize,
    line: usize,
}

impl<'a> LineCounter<'a> {
    /// Starts at line 1.
    #[must_use]
    pub fn new(text: &'a str) -> Self {
        Self { text: text.as_bytes(), offset: 0, line: 1 }
    }

    /// Returns the line of an offset that is not below those before.
    pub fn line(&mut self, offset: usize) -> usize {
        let ends_line = |at: &usize| match self.text.get(*at) {
            Some(b'\r') => self.text.get(at + 1) != Some(&b'\n'),
            byte => byte == Some(&b'\n'),
        };
        self.line += (self.offset..offset.min(self.text.len())).filter(ends_line).count();
        self.offset = self.offset.max(offset);
        self.line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mark_or_the_caller_chooses_another_encoding() {
        let western = b"id\r\nSch\xe4fer-17";
        assert_eq!(decode(western, UTF_8), Err(NotText { line: 2, encoding: "UTF-8" }));
        assert_eq!(decode(western, encoding_rs::WINDOWS_1252).unwrap(), "id\r\nSchäfer-17");
        for marked in [&b"\xef\xbb\xbf\xc3\xa4"[..], b"\xff\xfe\xe4\0", b"\xfe\xff\0\xe4"] {
            assert_eq!(decode(marked, encoding_rs::SHIFT_JIS).unwrap(), "ä");
        }
    }
}
