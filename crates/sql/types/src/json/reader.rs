//! Reads JSON text, within a statement's limits. It also returns the exact text of each part, which
//! the type `json` preserves.

use super::{Json, Kind, NESTING_MAX, too_deep};
use crate::{Environment, Numeric, Result, SqlError, code};

/// A position in JSON text.
pub(super) struct Reader<'a> {
    rest: &'a str,
    env: &'a dyn Environment,
    depth: usize,
    /// The memory of the tree that has been built so far.
    bytes: usize,
}

/// Checks the syntax of a `json`.
pub(crate) fn validate(text: &str, env: &dyn Environment) -> Result<()> {
    let mut reader = Reader::new(text, env);
    reader.raw_value()?;
    reader.end()
}

impl Json {
    /// Parses JSON text within a statement's limits.
    pub(crate) fn parse_within(text: &str, env: &dyn Environment) -> Result<Self> {
        let mut reader = Reader::new(text, env);
        let json = reader.tree()?;
        reader.end().map(|()| json)
    }
}

impl<'a> Reader<'a> {
    pub(super) fn new(text: &'a str, env: &'a dyn Environment) -> Self {
        Self { rest: text, env, depth: 0, bytes: 0 }
    }

    /// Returns the kind of the next value, judging by its first character.
    pub(super) fn kind(&mut self) -> Kind {
        self.skip_space();
        match self.rest.as_bytes().first() {
            Some(b'{') => Kind::Object,
            Some(b'[') => Kind::Array,
            Some(b'"') => Kind::String,
            Some(b't' | b'f') => Kind::Bool,
            Some(b'n') => Kind::Null,
            _ => Kind::Number,
        }
    }

    /// Reads a value, and returns its text.
    pub(super) fn raw_value(&mut self) -> Result<&'a str> {
        let kind = self.kind();
        let start = self.rest;
        match kind {
            Kind::Object | Kind::Array => self.members(|reader, _| reader.raw_value().map(drop))?,
            Kind::String => self.skip_string()?,
            Kind::Number => self.skip_number()?,
            Kind::Bool | Kind::Null => {
                let rest =
                    ["true", "false", "null"].iter().find_map(|word| start.strip_prefix(word));
                self.rest = rest.ok_or_else(syntax_error)?;
            }
        }
        Ok(start.split_at(start.len() - self.rest.len()).0)
    }

    /// Reads an array or object. `visit` reads each value, and is given the text of its key, if
    /// any.
    pub(super) fn members(
        &mut self,
        mut visit: impl FnMut(&mut Self, Option<&'a str>) -> Result<()>,
    ) -> Result<()> {
        let (open, close) = if self.kind() == Kind::Object { ('{', '}') } else { ('[', ']') };
        self.require(open)?;
        self.depth += 1;
        if self.depth > NESTING_MAX {
            return Err(too_deep());
        }
        let mut is_first = true;
        while !self.accept(close) {
            self.env.check_interrupt()?;
            if !std::mem::take(&mut is_first) {
                self.require(',')?;
            }
            let key = match open {
                '[' => None,
                _ if self.kind() != Kind::String => return Err(syntax_error()),
                _ => Some(self.raw_value().and_then(|key| self.require(':').map(|()| key))?),
            };
            visit(self, key)?;
        }
        self.depth -= 1;
        Ok(())
    }

    fn tree(&mut self) -> Result<Json> {
        let json = match self.kind() {
            Kind::Null => self.raw_value().map(|_| Json::Null)?,
            Kind::Bool => Json::Bool(self.raw_value()? == "true"),
            Kind::Number => Json::Number(Numeric::parse(self.raw_value()?)?),
            Kind::String => Json::String(unescape(self.raw_value()?)?),
            kind @ (Kind::Array | Kind::Object) => {
                let (mut elements, mut members) = (Vec::new(), Vec::new());
                self.members(|reader, key| {
                    reader.bytes +=
                        size_of::<Json>() + key.map_or(0, |key| size_of::<String>() + key.len());
                    match key {
                        Some(key) => members.push((unescape(key)?, reader.tree()?)),
                        None => elements.push(reader.tree()?),
                    }
                    reader.env.check_value_size(reader.bytes)
                })?;
                return Ok(if kind == Kind::Array {
                    Json::Array(elements)
                } else {
                    Json::object(members)
                });
            }
        };
        self.bytes += json.heap_bytes() - size_of::<Json>();
        Ok(json)
    }

    fn end(&mut self) -> Result<()> {
        self.skip_space();
        if self.rest.is_empty() { Ok(()) } else { Err(syntax_error()) }
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
    }

    fn accept(&mut self, punctuation: char) -> bool {
        self.skip_space();
        self.rest.strip_prefix(punctuation).map(|rest| self.rest = rest).is_some()
    }

    fn require(&mut self, punctuation: char) -> Result<()> {
        if self.accept(punctuation) { Ok(()) } else { Err(syntax_error()) }
    }

    fn skip_string(&mut self) -> Result<()> {
        let mut bytes = self.rest.as_bytes().get(1..).unwrap_or_default();
        loop {
            bytes = match bytes {
                [b'"', after @ ..] => {
                    self.rest = self.rest.split_at(self.rest.len() - after.len()).1;
                    return Ok(());
                }
                [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', after @ ..] => {
                    after
                }
                [b'\\', b'u', a, b, c, d, after @ ..]
                    if [a, b, c, d].into_iter().all(u8::is_ascii_hexdigit) =>
                {
                    after
                }
                [] | [b'\\' | ..b' ', ..] => return Err(syntax_error()),
                [_, after @ ..] => after,
            };
        }
    }

    fn skip_number(&mut self) -> Result<()> {
        fn digits(text: &str) -> Result<&str> {
            let rest = text.trim_start_matches(|character: char| character.is_ascii_digit());
            if rest.len() < text.len() { Ok(rest) } else { Err(syntax_error()) }
        }
        let mut rest = self.rest.strip_prefix('-').unwrap_or(self.rest);
        rest = rest.strip_prefix('0').map_or_else(|| digits(rest), Ok)?;
        if let Some(fraction) = rest.strip_prefix('.') {
            rest = digits(fraction)?;
        }
        if let Some(exponent) = rest.strip_prefix(['e', 'E']) {
            rest = digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent))?;
        }
        self.rest = rest;
        Ok(())
    }
}

/// Returns the string that a valid string token, with its quotes, stands for.
pub(super) fn unescape(token: &str) -> Result<String> {
    let mut rest = token.get(1..token.len().saturating_sub(1)).unwrap_or_default();
    let mut text = String::with_capacity(rest.len());
    while let Some((plain, escape)) = rest.split_once('\\') {
        text.push_str(plain);
        let mut characters = escape.chars();
        let letter = characters.next();
        rest = characters.as_str();
        text.push(match letter.ok_or_else(syntax_error)? {
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'u' => unicode_escape(&mut rest).ok_or_else(syntax_error)?,
            literal => literal,
        });
        if text.ends_with('\0') {
            return Err(SqlError::new("22P05", "unsupported Unicode escape sequence")
                .detail("\\u0000 cannot be converted to text."));
        }
    }
    Ok(text + rest)
}

/// Reads the digits of a `\u` escape, and the second escape of a surrogate pair.
fn unicode_escape(rest: &mut &str) -> Option<char> {
    let mut unit = |prefix: &str| {
        let (digits, after) = rest.strip_prefix(prefix)?.split_at_checked(4)?;
        *rest = after;
        u16::from_str_radix(digits, 16).ok()
    };
    let first = unit("")?;
    char::from_u32(first.into()).or_else(|| char::decode_utf16([first, unit("\\u")?]).next()?.ok())
}

fn syntax_error() -> SqlError {
    SqlError::new(code::BAD_TEXT, "invalid input syntax for type json")
}
