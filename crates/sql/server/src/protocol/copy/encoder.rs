//! The lines of `COPY TO` in the text and CSV formats.

use super::{ESCAPES, Format, Options};

impl Options {
    /// Appends field number `at` of `count`, and the delimiter unless it is the last.
    pub(super) fn put_field(
        &self,
        out: &mut Vec<u8>,
        text: Option<&str>,
        at: usize,
        count: usize,
        forces_quotes: bool,
    ) {
        match text {
            None => out.extend_from_slice(self.null.as_bytes()),
            Some(text) if self.format == Format::Csv => {
                // A line that consists of "\." would be read as the end of the data.
                let is_ambiguous = text == self.null || count == 1 && text == "\\.";
                self.put_csv(out, text.as_bytes(), forces_quotes || is_ambiguous);
            }
            Some(text) => {
                for byte in text.bytes() {
                    match ESCAPES.iter().find(|(control, _)| *control == byte) {
                        Some((_, letter)) => out.extend([b'\\', *letter]),
                        None if byte == b'\\' || byte == self.delimiter => {
                            out.extend([b'\\', byte])
                        }
                        None => out.push(byte),
                    }
                }
            }
        }
        if at + 1 < count {
            out.push(self.delimiter);
        }
    }

    fn put_csv(&self, out: &mut Vec<u8>, text: &[u8], needs_quotes: bool) {
        let special = [self.delimiter, self.quote, b'\n', b'\r'];
        if !needs_quotes && !text.iter().any(|byte| special.contains(byte)) {
            return out.extend_from_slice(text);
        }
        out.push(self.quote);
        for byte in text {
            if *byte == self.quote || *byte == self.escape {
                out.push(self.escape);
            }
            out.push(*byte);
        }
        out.push(self.quote);
    }
}
