//! JSON syntax validation (RFC 8259), and an estimate of the memory that parsing takes.
//!
//! Replicas must always agree on the result, so it is implemented here and cannot change with a
//! library upgrade. Nesting depth is bounded, and numbers are checked only for syntax.

/// Maximum nesting depth of arrays and objects.
pub const JSON_DEPTH_MAX: usize = 64;

/// Returns whether `text` is exactly one JSON value, nested at most [`JSON_DEPTH_MAX`] deep.
#[must_use]
pub fn is_well_formed(text: &str) -> bool {
    let mut reader = Reader { rest: text.as_bytes(), open: Vec::new() };
    reader.document().is_some()
}

/// Estimates the memory that parsing `text` takes, in bytes, without allocating any. Check it
/// before parsing untrusted JSON: serde buffers a tagged enum as a tree, in which two bytes of text
/// can take 128. The text need not be well formed.
#[must_use]
pub fn decoded_bytes(text: &[u8]) -> usize {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let cost = |&byte: &u8| {
        if !is_in_string {
            is_in_string = byte == b'"';
            // A list or a map starts with space for four items.
            return match byte {
                b'{' => 256,
                b'[' => 128,
                b',' | b':' => 32,
                _ => 0,
            };
        }
        is_in_string = is_escaped || byte != b'"';
        is_escaped = !is_escaped && byte == b'\\';
        // An error message quotes a string, with escapes, and is copied on its way up.
        if byte.is_ascii_alphanumeric() || byte == b'"' { 2 } else { 16 }
    };
    text.iter().map(cost).fold(0, usize::saturating_add)
}

struct Reader<'a> {
    rest: &'a [u8],
    /// Stack of the closing brackets of the open arrays and objects.
    open: Vec<u8>,
}

impl Reader<'_> {
    fn peek(&self) -> Option<u8> {
        self.rest.first().copied()
    }

    fn next(&mut self) -> Option<u8> {
        let (first, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(*first)
    }

    fn take(&mut self, byte: u8) -> Option<()> {
        (self.next()? == byte).then_some(())
    }

    fn skip_space(&mut self) {
        while let [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] = self.rest {
            self.rest = rest;
        }
    }

    fn skip_digits(&mut self) -> usize {
        let mut count = 0;
        while let [b'0'..=b'9', rest @ ..] = self.rest {
            self.rest = rest;
            count += 1;
        }
        count
    }

    fn document(&mut self) -> Option<()> {
        loop {
            self.skip_space();
            // `value` returns `true` for a complete value, and `false` after opening a non-empty
            // container.
            if self.value()? && !self.after_value()? {
                self.skip_space();
                return self.rest.is_empty().then_some(());
            }
        }
    }

    fn value(&mut self) -> Option<bool> {
        match self.peek()? {
            b'{' => return self.open(b'}'),
            b'[' => return self.open(b']'),
            b'"' => self.string(),
            b't' => self.word(b"true"),
            b'f' => self.word(b"false"),
            b'n' => self.word(b"null"),
            _ => self.number(),
        }?;
        Some(true)
    }

    fn open(&mut self, close: u8) -> Option<bool> {
        self.next()?;
        if self.open.len() >= JSON_DEPTH_MAX {
            return None;
        }
        self.skip_space();
        if self.peek()? == close {
            self.next()?;
            return Some(true);
        }
        self.open.push(close);
        if close == b'}' {
            self.name()?;
        }
        Some(false)
    }

    /// Consumes closing brackets after a value. Returns `true` if another value follows.
    fn after_value(&mut self) -> Option<bool> {
        while let Some(close) = self.open.last().copied() {
            self.skip_space();
            match self.next()? {
                b',' => {
                    if close == b'}' {
                        self.skip_space();
                        self.name()?;
                    }
                    return Some(true);
                }
                byte if byte == close => {
                    self.open.pop();
                }
                _ => return None,
            }
        }
        Some(false)
    }

    /// Consumes `"name" :`.
    fn name(&mut self) -> Option<()> {
        self.string()?;
        self.skip_space();
        self.take(b':')
    }

    fn word(&mut self, word: &[u8]) -> Option<()> {
        self.rest = self.rest.strip_prefix(word)?;
        Some(())
    }

    fn string(&mut self) -> Option<()> {
        self.take(b'"')?;
        loop {
            match self.next()? {
                b'"' => return Some(()),
                b'\\' => self.escape()?,
                0..=0x1f => return None,
                _ => {}
            }
        }
    }

    fn escape(&mut self) -> Option<()> {
        match self.next()? {
            b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => Some(()),
            b'u' => {
                let (digits, rest) = self.rest.split_at_checked(4)?;
                self.rest = rest;
                digits.iter().all(u8::is_ascii_hexdigit).then_some(())
            }
            _ => None,
        }
    }

    fn number(&mut self) -> Option<()> {
        if self.peek()? == b'-' {
            self.next()?;
        }
        let leading_zero = self.peek()? == b'0';
        let digits = self.skip_digits();
        if digits == 0 || (leading_zero && digits > 1) {
            return None;
        }
        if self.peek() == Some(b'.') {
            self.next()?;
            (self.skip_digits() > 0).then_some(())?;
        }
        if let Some(b'e' | b'E') = self.peek() {
            self.next()?;
            if let Some(b'+' | b'-') = self.peek() {
                self.next()?;
            }
            (self.skip_digits() > 0).then_some(())?;
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn accepts_valid_and_rejects_malformed_json() {
        for good in [
            "null",
            " -0.5e+10 ",
            "\"\\u00e9\\n\"",
            "[]",
            "{}",
            "[1, [true], {\"a\": {\"b\": []}, \"a\": false}]",
        ] {
            assert!(is_well_formed(good), "{good}");
        }
        for bad in [
            "",
            "01",
            "1.",
            ".5",
            "1e",
            "-",
            "+1",
            "[1,]",
            "[,1]",
            "{\"a\"}",
            "{a:1}",
            "{\"a\":1,}",
            "[1 2]",
            "\"\\x\"",
            "\"\\u12g4\"",
            "\"\n\"",
            "tru",
            "1 2",
            "[}",
            "NaN",
        ] {
            assert!(!is_well_formed(bad), "{bad}");
        }
        let nested = |depth| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        assert!(is_well_formed(&nested(JSON_DEPTH_MAX)));
        assert!(!is_well_formed(&nested(JSON_DEPTH_MAX + 1)));
    }

    #[test]
    fn the_estimate_counts_structure_only_outside_strings() {
        assert_eq!(decoded_bytes(b"[[], {}, 0]"), 128 + 128 + 32 + 256 + 32);
        assert_eq!(decoded_bytes(br#""a[\"["["#), 2 + 16 + 16 + 2 + 16 + 2 + 128);
        assert_eq!(decoded_bytes(br#""\\"["#), 16 + 16 + 2 + 128);
    }

    proptest! {
        /// Differential test against `serde_json`, on strings of JSON's significant characters.
        #[test]
        fn agrees_with_serde_json(text in "[\\[\\]{}\",: 0-9eE+.tfn\\\\u-]{0,14}|(\\[|\\{\"a\":|1|,|\\]|\\}| |\"\"|null){0,12}") {
            let library = serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok();
            prop_assert_eq!(is_well_formed(&text), library, "{}", text);
        }
    }
}
