//! Tokens (section 4.1), with `standard_conforming_strings` on.

use kanjo_sql_types::{Result, SqlError, code};
use std::ops::Range;

/// The length to which names are truncated.
const NAME_BYTES_MAX: usize = 63;
const OPERATOR_CHARACTERS: &str = "+-*/<>=~!@#%^&|`?";

/// A token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Token {
    /// A keyword or an unquoted name, in lower case.
    Word(String),
    /// A quoted name.
    Quoted(String),
    /// The value of a string constant.
    String(String),
    /// The text of a number, without a sign.
    Number(String),
    /// A parameter, by its number.
    Parameter(usize),
    /// An operator or punctuation. `!=` is read as `<>`.
    Symbol(String),
    /// The end of the statement.
    End,
}

impl Token {
    /// Returns whether this is the given keyword or symbol.
    #[must_use]
    pub fn is(&self, text: &str) -> bool {
        matches!(self, Self::Word(own) | Self::Symbol(own) if own == text)
    }

    /// Returns the operator, if this is one.
    pub(super) fn operator(&self) -> Option<&str> {
        match self {
            Self::Symbol(symbol) if symbol.starts_with(is_operator_character) && symbol != "=>" => {
                Some(symbol)
            }
            _ => None,
        }
    }
}

/// A token with its place in the query string.
#[derive(Clone, Debug)]
pub(super) struct Lexeme {
    pub token: Token,
    pub bytes: Range<usize>,
    /// In characters, starting at 1.
    pub position: usize,
}

/// Returns the source text from the first to the last of some tokens.
pub(super) fn text_of<'s>(source: &'s str, lexemes: &[Lexeme]) -> &'s str {
    let ends = lexemes.first().zip(lexemes.last());
    ends.and_then(|(first, last)| source.get(first.bytes.start..last.bytes.end)).unwrap_or_default()
}

/// Reads all tokens of a text.
pub(super) fn tokenize(source: &str) -> Result<Vec<Lexeme>> {
    let mut lexer = Lexer { rest: source, signs: 0 };
    let mut lexemes = Vec::new();
    let (mut counted, mut position) = (0, 1);
    loop {
        let skipped = lexer.skip_blanks();
        let start = source.len() - lexer.rest.len();
        position += source.get(counted..start).unwrap_or_default().chars().count();
        counted = start;
        match skipped.and_then(|()| lexer.token()).map_err(|error| error.at(Some(position)))? {
            Token::End => return Ok(lexemes),
            token => lexemes.push(Lexeme {
                token,
                bytes: start..source.len() - lexer.rest.len(),
                position,
            }),
        }
    }
}

fn is_operator_character(character: char) -> bool {
    OPERATOR_CHARACTERS.contains(character)
}

fn is_name_start(character: char) -> bool {
    character.is_ascii_alphabetic() || character == '_' || !character.is_ascii()
}

fn error(message: &str) -> SqlError {
    SqlError::new(code::SYNTAX, message)
}

fn truncate(mut name: String) -> String {
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    name
}

#[derive(Clone, Copy)]
struct Lexer<'s> {
    rest: &'s str,
    /// The number of signs ahead that were cut off an operator, and are a token each.
    signs: usize,
}

impl<'s> Lexer<'s> {
    fn take(&mut self, bytes: usize) -> &'s str {
        let (taken, rest) = self.rest.split_at_checked(bytes).unwrap_or((self.rest, ""));
        self.rest = rest;
        taken
    }

    fn take_while(&mut self, test: impl Fn(char) -> bool) -> &'s str {
        self.take(self.rest.find(|character| !test(character)).unwrap_or(self.rest.len()))
    }

    fn character(&mut self) -> Option<char> {
        let character = self.rest.chars().next()?;
        self.take(character.len_utf8());
        Some(character)
    }

    /// Consumes a prefix, in either case.
    fn eat(&mut self, prefix: &str) -> bool {
        let follows =
            self.rest.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix));
        follows && !self.take(prefix.len()).is_empty()
    }

    /// Skips white space and line comments, and returns whether they contain a line break.
    fn skip_lines(&mut self) -> bool {
        let mut has_break = false;
        loop {
            has_break |=
                self.take_while(|character| character.is_ascii_whitespace()).contains(['\n', '\r']);
            if !self.eat("--") {
                return has_break;
            }
            self.take_while(|character| !matches!(character, '\n' | '\r'));
        }
    }

    fn skip_blanks(&mut self) -> Result<()> {
        self.skip_lines();
        while self.eat("/*") {
            let mut depth = 1usize;
            while depth > 0 {
                if self.eat("/*") {
                    depth += 1;
                } else if self.eat("*/") {
                    depth -= 1;
                } else if self.character().is_none() {
                    return Err(error("unterminated /* comment"));
                }
            }
            self.skip_lines();
        }
        Ok(())
    }

    fn token(&mut self) -> Result<Token> {
        let mut characters = self.rest.chars();
        let Some(first) = characters.next() else { return Ok(Token::End) };
        let second = characters.next().unwrap_or_default();
        Ok(match first.to_ascii_lowercase() {
            '\'' if self.eat("'") => Token::String(self.string(false)?),
            'e' if self.eat("e'") => Token::String(self.string(true)?),
            'b' | 'x' if second == '\'' => {
                return Err(SqlError::not_supported("bit strings are not supported"));
            }
            // A national character string is a literal of the type `nchar`.
            'n' if second == '\'' && self.eat("n") => Token::Word("nchar".into()),
            'u' if self.eat("u&'") => {
                Token::String(self.string(false).and_then(|text| self.unescape(&text))?)
            }
            'u' if self.eat("u&\"") => {
                Token::Quoted(truncate(self.quoted().and_then(|text| self.unescape(&text))?))
            }
            '"' if self.eat("\"") => Token::Quoted(truncate(self.quoted()?)),
            '$' if second.is_ascii_digit() && self.eat("$") => {
                let number = self.take_while(|character| character.is_ascii_digit()).parse();
                self.check_junk("trailing junk after parameter")?;
                Token::Parameter(number.unwrap_or(usize::MAX))
            }
            '$' => self.dollar_string()?,
            _ if first.is_ascii_digit() || (first == '.' && second.is_ascii_digit()) => {
                self.number()?
            }
            _ if is_name_start(first) => {
                let word = self
                    .take_while(|next| is_name_start(next) || next.is_ascii_digit() || next == '$');
                Token::Word(truncate(word.to_ascii_lowercase()))
            }
            _ if is_operator_character(first) => self.operator(),
            ':' if matches!(second, ':' | '=') => Token::Symbol(self.take(2).into()),
            _ => Token::Symbol(self.take(1).into()),
        })
    }

    fn check_junk(&self, message: &str) -> Result<()> {
        if self.rest.starts_with(is_name_start) { Err(error(message)) } else { Ok(()) }
    }

    fn number(&mut self) -> Result<Token> {
        let mut ahead = *self;
        let digits =
            |lexer: &mut Self| !lexer.take_while(|character| character.is_ascii_digit()).is_empty();
        digits(&mut ahead);
        if !ahead.rest.starts_with("..") && ahead.eat(".") {
            digits(&mut ahead);
        }
        let mut exponent = ahead;
        if ["e+", "e-", "e"].iter().any(|prefix| exponent.eat(prefix)) && digits(&mut exponent) {
            ahead = exponent;
        }
        ahead.check_junk("trailing junk after numeric literal")?;
        Ok(Token::Number(self.take(self.rest.len() - ahead.rest.len()).into()))
    }

    /// Reads an operator, which ends before a comment, and ends in a sign only if it contains a
    /// character that SQL's own operators do not have. So `x>-1` compares with a negative number.
    fn operator(&mut self) -> Token {
        if self.signs > 0 {
            self.signs -= 1;
            return Token::Symbol(self.take(1).into());
        }
        let mut ahead = *self;
        while ahead.rest.starts_with(is_operator_character)
            && !["--", "/*"].iter().any(|start| ahead.rest.starts_with(start))
        {
            ahead.take(1);
        }
        let run = self.rest.get(..self.rest.len() - ahead.rest.len()).unwrap_or_default();
        let is_standard = run.chars().all(|character| "+-*/<>=".contains(character));
        let length =
            if is_standard { run.trim_end_matches(['+', '-']).len().max(1) } else { run.len() };
        self.signs = run.len().saturating_sub(length);
        Token::Symbol(match self.take(length) {
            "!=" => "<>".into(),
            operator => operator.into(),
        })
    }

    fn quoted(&mut self) -> Result<String> {
        let mut name = String::new();
        loop {
            match self.character().ok_or_else(|| error("unterminated quoted identifier"))? {
                '"' if !self.eat("\"") => break,
                character => name.push(character),
            }
        }
        if name.is_empty() { Err(error("zero-length delimited identifier")) } else { Ok(name) }
    }

    /// Reads a string after its opening quote. A string on a later line continues it.
    fn string(&mut self, has_escapes: bool) -> Result<String> {
        let mut bytes = Vec::new();
        loop {
            match self.character().ok_or_else(|| error("unterminated quoted string"))? {
                '\'' if !self.eat("'") => {
                    let mut ahead = *self;
                    if !(ahead.skip_lines() && ahead.eat("'")) {
                        break;
                    }
                    *self = ahead;
                }
                '\\' if has_escapes => self.escape(&mut bytes)?,
                character => bytes.extend(character.encode_utf8(&mut [0; 4]).bytes()),
            }
        }
        let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
        text.ok_or_else(|| SqlError::new("22021", "invalid byte sequence for encoding \"UTF8\""))
    }

    /// Reads what follows a backslash in an `E` string.
    fn escape(&mut self, bytes: &mut Vec<u8>) -> Result<()> {
        let mut ahead = *self;
        let byte = match ahead.character() {
            Some('x') => ahead.digits(16, 1..3),
            _ => {
                ahead = *self;
                ahead.digits(8, 1..4)
            }
        };
        if let Some(byte) = byte {
            *self = ahead;
            bytes.push(byte as u8);
            return Ok(());
        }
        let character = match self.rest.starts_with(['u', 'U']) {
            true => self.code_point('\\', |lexer| {
                let count = if lexer.character() == Some('u') { 4 } else { 8 };
                lexer
                    .digits(16, count..count + 1)
                    .ok_or_else(|| SqlError::new("22025", "invalid Unicode escape"))
            })?,
            false => match self.character().ok_or_else(|| error("unterminated quoted string"))? {
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            },
        };
        bytes.extend(character.encode_utf8(&mut [0; 4]).bytes());
        Ok(())
    }

    /// Reads a number whose count of digits is in the range.
    fn digits(&mut self, radix: u32, count: Range<usize>) -> Option<u32> {
        let length =
            self.rest.chars().take(count.end - 1).take_while(|digit| digit.is_digit(radix)).count();
        count.contains(&length).then(|| u32::from_str_radix(self.take(length), radix).ok())?
    }

    /// Reads a Unicode escape, or two that form a surrogate pair.
    fn code_point(&mut self, escape: char, unit: fn(&mut Self) -> Result<u32>) -> Result<char> {
        let mut value = unit(self)?;
        if (0xD800..0xDC00).contains(&value) && self.character() == Some(escape) {
            let low = unit(self)?;
            if (0xDC00..0xE000).contains(&low) {
                value = 0x10000 + ((value & 0x3FF) << 10) + (low & 0x3FF);
            }
        }
        char::from_u32(value)
            .filter(|character| *character != '\0')
            .ok_or_else(|| error("invalid Unicode escape value"))
    }

    /// Reads an optional `UESCAPE` clause, and replaces the escapes of a `U&` string or name.
    fn unescape(&mut self, text: &str) -> Result<String> {
        let (mut ahead, mut escape) = (*self, '\\');
        if ahead.skip_blanks().is_ok()
            && ahead.eat("uescape")
            && ahead.skip_blanks().is_ok()
            && ahead.eat("'")
        {
            let is_valid = |chosen: &char| {
                chosen.is_ascii_graphic()
                    && !chosen.is_ascii_hexdigit()
                    && !"+'\"".contains(*chosen)
            };
            escape = ahead
                .string(false)?
                .parse()
                .ok()
                .filter(is_valid)
                .ok_or_else(|| error("invalid Unicode escape character"))?;
            *self = ahead;
        }
        let (mut inner, mut value) = (Lexer { rest: text, signs: 0 }, String::new());
        while let Some(character) = inner.character() {
            value.push(match character == escape {
                false => character,
                true if inner.rest.starts_with(escape) => inner.character().unwrap_or(escape),
                true => inner.code_point(escape, |lexer| {
                    let count = if lexer.eat("+") { 6 } else { 4 };
                    lexer
                        .digits(16, count..count + 1)
                        .ok_or_else(|| error("invalid Unicode escape"))
                })?,
            });
        }
        Ok(value)
    }

    fn dollar_string(&mut self) -> Result<Token> {
        let mut ahead = *self;
        ahead.take(1);
        ahead.take_while(|character| is_name_start(character) || character.is_ascii_digit());
        if !ahead.eat("$") {
            return Ok(Token::Symbol(self.take(1).into()));
        }
        let delimiter = self.take(self.rest.len() - ahead.rest.len());
        let (text, rest) = self
            .rest
            .split_once(delimiter)
            .ok_or_else(|| error("unterminated dollar-quoted string"))?;
        self.rest = rest;
        Ok(Token::String(text.into()))
    }
}
