//! The rows of `COPY FROM`, decoded from chunks that may end anywhere.
//!
//! # Invariants
//! - The rows do not depend on where the chunks end.
//! - Only the incomplete row is kept, and each byte of a line is scanned for its end once.

use super::{ESCAPES, Format, Options, SIGNATURE};
use crate::error::{Result, SqlError};
use bytes::{Buf as _, BytesMut};

/// A field of a row.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Field {
    pub bytes: Vec<u8>,
    /// Whether it was written as NULL. A text field then holds the null string.
    pub is_null: bool,
}

pub(super) struct Decoder<'a> {
    options: &'a Options,
    buffer: BytesMut,
    /// The length of the buffer's part in which the line does not end.
    scanned: usize,
    /// Whether the scan is between quotes, and whether it is just after an escape character.
    is_quoted: bool,
    is_escaped: bool,
    has_binary_header: bool,
    /// Whether the end-of-data marker has been read.
    is_done: bool,
}

pub(super) fn malformed(message: impl Into<String>) -> SqlError {
    SqlError::new("22P04", message)
}

impl<'a> Decoder<'a> {
    pub(super) fn new(options: &'a Options) -> Self {
        Self {
            options,
            buffer: BytesMut::new(),
            scanned: 0,
            is_quoted: false,
            is_escaped: false,
            has_binary_header: false,
            is_done: false,
        }
    }

    /// Adds a chunk, and returns the number of bytes that are not decoded yet.
    pub(super) fn push(&mut self, chunk: &[u8]) -> usize {
        self.buffer.extend_from_slice(chunk);
        self.buffer.len()
    }

    /// Returns the next row, if it is complete. `is_last` says that no chunk follows.
    pub(super) fn next_row(&mut self, is_last: bool) -> Result<Option<Vec<Field>>> {
        if self.options.format == Format::Binary {
            let row = self.binary_row()?;
            if self.is_done && !self.buffer.is_empty() {
                return Err(malformed("received copy data after EOF marker"));
            } else if row.is_none()
                && is_last
                && !(self.buffer.is_empty() && self.has_binary_header)
            {
                return Err(malformed("unexpected EOF in COPY data"));
            }
            return Ok(row);
        }
        let line = if self.is_done { None } else { self.next_line(is_last) };
        self.is_done |= line.as_deref() == Some(b"\\.");
        match line {
            _ if self.is_done => {
                self.buffer.clear();
                Ok(None)
            }
            Some(line) if self.options.format == Format::Csv => self.csv_fields(&line).map(Some),
            Some(line) => self.text_fields(&line).map(Some),
            None => Ok(None),
        }
    }

    /// Removes the next line from the buffer, and returns it without its line break.
    fn next_line(&mut self, is_last: bool) -> Option<BytesMut> {
        let Options { format, quote, escape, .. } = *self.options;
        let end = self.buffer.iter().skip(self.scanned).position(|byte| {
            if std::mem::take(&mut self.is_escaped) {
                return false;
            }
            if format == Format::Csv {
                self.is_escaped = self.is_quoted && *byte == escape && escape != quote;
                self.is_quoted ^= *byte == quote;
            } else {
                self.is_escaped = *byte == b'\\';
            }
            *byte == b'\n' && !self.is_quoted
        });
        let length = match end {
            Some(end) => self.scanned + end + 1,
            None if is_last && !self.buffer.is_empty() => self.buffer.len(),
            None => {
                self.scanned = self.buffer.len();
                return None;
            }
        };
        self.scanned = 0;
        let mut line = self.buffer.split_to(length);
        if end.is_some() {
            line.truncate(length - if line.ends_with(b"\r\n") { 2 } else { 1 });
        }
        Some(line)
    }

    fn text_fields(&self, mut rest: &[u8]) -> Result<Vec<Field>> {
        let (mut fields, mut bytes, mut start) = (Vec::new(), Vec::new(), rest);
        loop {
            let raw = start.get(..start.len() - rest.len());
            match rest.split_off_first().copied() {
                Some(b'\\') => bytes.extend(unescape(&mut rest)?),
                Some(b'\r') => return Err(malformed("literal carriage return found in data")),
                Some(byte) if byte != self.options.delimiter => bytes.push(byte),
                end => {
                    let is_null = raw == Some(self.options.null.as_bytes());
                    fields.push(Field { bytes: std::mem::take(&mut bytes), is_null });
                    if end.is_none() {
                        return Ok(fields);
                    }
                    start = rest;
                }
            }
        }
    }

    fn csv_fields(&self, mut rest: &[u8]) -> Result<Vec<Field>> {
        let Options { delimiter, quote, escape, .. } = *self.options;
        let (mut fields, mut bytes) = (Vec::new(), Vec::new());
        let (mut is_quoted, mut had_quotes) = (false, false);
        loop {
            let byte = rest.split_off_first().copied();
            let precedes_special = rest.first().is_some_and(|next| [quote, escape].contains(next));
            match byte {
                None if is_quoted => return Err(malformed("unterminated CSV quoted field")),
                Some(byte) if is_quoted && byte == escape && precedes_special => {
                    bytes.extend(rest.split_off_first());
                }
                Some(byte) if byte == quote => (is_quoted, had_quotes) = (!is_quoted, true),
                Some(b'\r') if !is_quoted => {
                    return Err(malformed("unquoted carriage return found in data"));
                }
                Some(byte) if is_quoted || byte != delimiter => bytes.push(byte),
                end => {
                    let is_null =
                        !std::mem::take(&mut had_quotes) && bytes == self.options.null.as_bytes();
                    fields.push(Field { bytes: std::mem::take(&mut bytes), is_null });
                    if end.is_none() {
                        return Ok(fields);
                    }
                }
            }
        }
    }

    fn binary_row(&mut self) -> Result<Option<Vec<Field>>> {
        if self.is_done || !self.has_binary_header && !self.binary_header()? {
            return Ok(None);
        }
        let mut rest = &*self.buffer;
        let Ok(count) = rest.try_get_i16() else { return Ok(None) };
        let mut values = Vec::new();
        for _ in 0..count {
            let Ok(length) = rest.try_get_i32() else { return Ok(None) };
            values.push(match usize::try_from(length).map(|length| rest.split_off(..length)) {
                Ok(None) => return Ok(None),
                Ok(value) => value,
                Err(_) if length == -1 => None,
                Err(_) => return Err(malformed("invalid field size")),
            });
        }
        let field = |value: Option<&[u8]>| Field {
            bytes: value.unwrap_or_default().to_vec(),
            is_null: value.is_none(),
        };
        let fields = values.into_iter().map(field).collect();
        self.buffer.advance(self.buffer.len() - rest.len());
        self.is_done = count == -1;
        Ok((!self.is_done).then_some(fields))
    }

    /// Reads the header, and returns whether it is complete.
    fn binary_header(&mut self) -> Result<bool> {
        let mut rest = &*self.buffer;
        let (Some(signature), Ok(flags), Ok(extension)) =
            (rest.split_off(..SIGNATURE.len()), rest.try_get_u32(), rest.try_get_u32())
        else {
            return Ok(false);
        };
        if signature != SIGNATURE || flags >> 16 != 0 {
            return Err(malformed("COPY file signature not recognized"));
        }
        self.has_binary_header = rest.split_off(..extension as usize).is_some();
        if self.has_binary_header {
            self.buffer.advance(self.buffer.len() - rest.len());
        }
        Ok(self.has_binary_header)
    }
}

/// Reads what follows a backslash in the text format, and returns the byte that it stands for.
fn unescape(rest: &mut &[u8]) -> Result<Option<u8>> {
    /// Reads up to `digits_max` digits.
    fn number(rest: &mut &[u8], radix: u32, digits_max: usize) -> Option<u8> {
        let digits =
            || rest.iter().take(digits_max).map_while(|byte| char::from(*byte).to_digit(radix));
        let (count, value) =
            (digits().count(), digits().reduce(|value, digit| value * radix + digit)?);
        rest.advance(count);
        value.to_le_bytes().first().copied()
    }
    if let Some(octal) = number(rest, 8, 3) {
        return Ok(Some(octal));
    }
    Ok(match rest.split_off_first().copied() {
        Some(b'x') => number(rest, 16, 2).or(Some(b'x')),
        Some(b'.') => return Err(malformed("end-of-copy marker is not alone on its line")),
        byte => ESCAPES.iter().find(|(_, letter)| Some(*letter) == byte).map(|it| it.0).or(byte),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    type Rows = Vec<Vec<Option<String>>>;

    fn decode(options: &Options, data: &[u8], chunk_bytes: usize) -> Result<Rows> {
        let (mut decoder, mut rows) = (Decoder::new(options), Vec::new());
        for chunk in data.chunks(chunk_bytes).chain([&[][..]]) {
            decoder.push(chunk);
            while let Some(row) = decoder.next_row(chunk.is_empty())? {
                let text = |it: Field| {
                    (!it.is_null).then(|| String::from_utf8_lossy(&it.bytes).into_owned())
                };
                rows.push(row.into_iter().map(text).collect());
            }
        }
        Ok(rows)
    }

    fn row<const COUNT: usize>(fields: [Option<&str>; COUNT]) -> Vec<Option<String>> {
        fields.map(|field| field.map(str::to_owned)).to_vec()
    }

    #[test]
    fn csv_is_read_as_postgresql_reads_it() {
        let csv = Options::new(Format::Csv);
        let data = b"1,tea,\r\n2,\"a,\"\"b\"\"\nc\",\"\"\n3,,x\n\\.\n4,no,more\n";
        let expected = [
            row([Some("1"), Some("tea"), None]),
            row([Some("2"), Some("a,\"b\"\nc"), Some("")]),
            row([Some("3"), None, Some("x")]),
        ];
        assert_eq!(decode(&csv, data, 5).unwrap(), expected);
        assert_eq!(decode(&csv, b"1,\"open", 5).unwrap_err().code, "22P04");
    }

    #[test]
    fn text_is_read_as_postgresql_reads_it() {
        let data = b"1\t\\N\ta\\tb\\\\\n2\t\t\\x\n\\101\\x42\\303\\251\t\\\\N\ta\\\nb\n\\.\n";
        let expected = [
            row([Some("1"), None, Some("a\tb\\")]),
            row([Some("2"), Some(""), Some("x")]),
            row([Some("ABé"), Some("\\N"), Some("a\nb")]),
        ];
        assert_eq!(decode(&Options::new(Format::Text), data, 3).unwrap(), expected);
    }

    proptest! {
        #[test]
        fn rows_round_trip_in_chunks_of_any_size(
            (format, escape) in prop::sample::select(&[(Format::Text, b'"'), (Format::Csv, b'"'), (Format::Csv, b'\\')]),
            rows in prop::collection::vec(
                prop::collection::vec(prop::option::of("[a-c,\"\\\\\t\n\r.N é]{0,6}"), 1..5), 0..6),
            chunk_bytes in 1..20usize,
        ) {
            let (options, mut data) = (Options { escape, ..Options::new(format) }, Vec::new());
            for row in &rows {
                for (at, field) in row.iter().enumerate() {
                    options.put_field(&mut data, field.as_deref(), at, row.len(), false);
                }
                data.push(b'\n');
            }
            prop_assert_eq!(decode(&options, &data, chunk_bytes).unwrap(), rows);
        }

        #[test]
        fn any_data_decodes_alike_in_chunks_of_any_size(
            format in prop::sample::select(&[Format::Text, Format::Csv, Format::Binary]),
            body in prop::collection::vec(prop::sample::select(b"\0\0\0\0\x01\x02\xff\\\".,\r\nx7"), 0..40),
        ) {
            let header = if format == Format::Binary { [SIGNATURE, &[0; 8]].concat() } else { Vec::new() };
            let (options, data) = (Options::new(format), [header, body].concat());
            prop_assert_eq!(decode(&options, &data, 1), decode(&options, &data, 100));
        }
    }
}
