//! `COPY` from and to the client: its syntax and options.

mod decoder;
mod encoder;
mod transfer;

use crate::error::{Result, SqlError, code};
use crate::query::command::{option_bool, option_value};
use crate::query::prepared::Query;
use crate::session::settings::encoding_name;
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_engine::syntax::Parser;
use kanjo_sql_types::io::parse_bool;
use std::collections::BTreeSet;
use std::rc::Rc;

/// The first bytes of the binary format.
const SIGNATURE: &[u8] = b"PGCOPY\n\xff\r\n\0";
/// The control characters that the text format writes as a backslash and a letter.
const ESCAPES: &[(u8, u8)] =
    &[(8, b'b'), (12, b'f'), (b'\n', b'n'), (b'\r', b'r'), (b'\t', b't'), (11, b'v')];

/// A `COPY` statement.
pub(crate) struct Copy {
    pub subject: Subject,
    pub is_to_client: bool,
    options: Options,
}

/// What is copied.
pub(crate) enum Subject {
    /// A table and a column list, which is empty for all columns.
    Table(QualifiedName, Vec<String>),
    Query(Rc<Query>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Text,
    Csv,
    Binary,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Header {
    None,
    Present,
    /// It must name the columns.
    Match,
}

struct Options {
    format: Format,
    header: Header,
    delimiter: u8,
    quote: u8,
    escape: u8,
    null: String,
    /// The columns of the `FORCE_*` options. Only `FORCE_QUOTE` has `*`, which is `None`.
    force_quote: Option<Vec<String>>,
    force_not_null: Vec<String>,
    force_null: Vec<String>,
}

impl Copy {
    /// Reads what follows the keyword `COPY`.
    pub(crate) fn parse(parser: &mut Parser) -> Result<Self> {
        let subject = match parser.at("(") {
            true => Subject::Query(parser.parenthesized(Query::parse)?),
            false => Subject::Table(parser.qualified_name()?, parser.optional_names()?),
        };
        let is_to_client = matches!(subject, Subject::Query(_)) || !parser.eat("from");
        if is_to_client {
            parser.expect("to")?;
        }
        if parser.eat_any(&["stdin", "stdout"]).is_none() {
            let error = parser.refuse("COPY from or to a file or program on the server");
            return Err(error.hint("use STDIN and STDOUT, or psql's \\copy"));
        }
        let options = Options::parse(parser, is_to_client)?;
        if parser.at("where") {
            return Err(parser.refuse("WHERE in COPY"));
        }
        Ok(Self { subject, is_to_client, options })
    }
}

impl Options {
    fn new(format: Format) -> Self {
        Self {
            format,
            header: Header::None,
            delimiter: if format == Format::Csv { b',' } else { b'\t' },
            quote: b'"',
            escape: b'"',
            null: if format == Format::Csv { "" } else { "\\N" }.to_owned(),
            force_quote: Some(Vec::new()),
            force_not_null: Vec::new(),
            force_null: Vec::new(),
        }
    }

    /// Reads the options, in a list or in the syntax of PostgreSQL 8.
    fn parse(parser: &mut Parser, is_to_client: bool) -> Result<Self> {
        let (mut options, mut given) = (Self::new(Format::Text), BTreeSet::new());
        let mut option = |parser: &mut Parser, is_listed| {
            let is_new = given.insert(options.read(parser, is_listed)?);
            is_new.then_some(()).ok_or_else(|| parser.error("conflicting or redundant options"))
        };
        parser.eat("with");
        if parser.at("(") {
            parser.parenthesized_list(|parser| option(parser, true))?;
        } else {
            while !parser.is_at_end() && !parser.at("where") {
                option(parser, false)?;
            }
        }
        let defaults = Self::new(options.format);
        if !given.contains("delimiter") {
            options.delimiter = defaults.delimiter;
        }
        if !given.contains("null") {
            options.null = defaults.null;
        }
        if !given.contains("escape") {
            options.escape = options.quote;
        }
        options.check(&given, is_to_client).map(|()| options)
    }

    /// Reads one option, and returns its name.
    fn read(&mut self, parser: &mut Parser, is_listed: bool) -> Result<String> {
        const OLD_NAMES: &[(&str, &str)] = &[
            ("force quote", "force_quote"),
            ("force not null", "force_not_null"),
            ("force null", "force_null"),
        ];
        if !is_listed
            && let Some(format) = parser.choose(&[("csv", Format::Csv), ("binary", Format::Binary)])
        {
            self.format = format;
            return Ok("format".to_owned());
        }
        let name =
            parser.choose(OLD_NAMES).map_or_else(|| parser.label(), |name| Ok(name.to_owned()))?;
        parser.eat("as");
        let columns = |parser: &mut Parser| match is_listed {
            true => parser.parenthesized_list(option_value),
            false => parser.list(Parser::identifier),
        };
        let byte = |parser: &mut Parser| match option_value(parser)?.as_bytes() {
            [byte] => Ok(*byte),
            _ => Err(SqlError::not_supported(format!(
                "COPY {name} must be a single one-byte character"
            ))),
        };
        match name.as_str() {
            "format" => {
                self.format = match option_value(parser)?.as_str() {
                    "text" => Format::Text,
                    "csv" => Format::Csv,
                    "binary" => Format::Binary,
                    other => {
                        return Err(invalid(&format!("COPY format \"{other}\" not recognized")));
                    }
                };
            }
            "header" if !is_listed || parser.at(",") || parser.at(")") => {
                self.header = Header::Present
            }
            "header" => {
                let value = option_value(parser)?;
                self.header = match parse_bool(&value) {
                    Some(is_on) => {
                        if is_on {
                            Header::Present
                        } else {
                            Header::None
                        }
                    }
                    None if value.eq_ignore_ascii_case("match") => Header::Match,
                    None => {
                        return Err(parser.error("header requires a Boolean value or \"match\""));
                    }
                };
            }
            // Rows need no later freezing.
            "freeze" => _ = !is_listed || option_bool(parser)?,
            "delimiter" => self.delimiter = byte(parser)?,
            "quote" => self.quote = byte(parser)?,
            "escape" => self.escape = byte(parser)?,
            "null" => self.null = option_value(parser)?,
            "force_quote" => {
                self.force_quote = (!parser.eat("*")).then(|| columns(parser)).transpose()?
            }
            "force_not_null" => self.force_not_null = columns(parser)?,
            "force_null" => self.force_null = columns(parser)?,
            "encoding" if encoding_name(&option_value(parser)?).is_some() => {}
            "encoding" => return Err(parser.refuse("an encoding other than UTF8")),
            _ => return Err(parser.error(format!("option \"{name}\" not recognized"))),
        }
        Ok(name)
    }

    /// Rejects the combinations that PostgreSQL rejects.
    fn check(&self, given: &BTreeSet<String>, is_to_client: bool) -> Result<()> {
        let is_csv = self.format == Format::Csv;
        let applies = |name: &&String| match name.as_str() {
            "delimiter" | "null" => self.format != Format::Binary,
            "header" if self.header == Header::None => true,
            "header" => {
                self.format != Format::Binary && !(is_to_client && self.header == Header::Match)
            }
            "quote" | "escape" => is_csv,
            "force_quote" => is_csv && is_to_client,
            "force_not_null" | "force_null" => is_csv && !is_to_client,
            _ => true,
        };
        if let Some(name) = given.iter().find(|name| !applies(name)) {
            let message =
                format!("the COPY option {name} is not available in this format or direction");
            return Err(SqlError::not_supported(message));
        }
        let is_reserved = match self.delimiter {
            b'\r' | b'\n' => true,
            b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9' if !is_csv => true,
            delimiter => is_csv && delimiter == self.quote,
        };
        if is_reserved {
            return Err(invalid(&format!(
                "COPY delimiter cannot be {:?}",
                char::from(self.delimiter)
            )));
        }
        let is_special =
            |byte| [b'\r', b'\n', self.delimiter].contains(&byte) || is_csv && byte == self.quote;
        if self.null.bytes().any(is_special) {
            return Err(invalid(
                "COPY null must not contain a line break, the delimiter or the quote",
            ));
        }
        Ok(())
    }
}

fn invalid(message: &str) -> SqlError {
    SqlError::new(code::BAD_VALUE, message)
}

/// Returns for each column whether a `FORCE_*` option lists it.
fn listed(option: &[String], columns: &[&str]) -> Result<Vec<bool>> {
    if let Some(name) = option.iter().find(|name| !columns.contains(&name.as_str())) {
        return Err(SqlError::new("42P10", format!("column \"{name}\" not referenced by COPY")));
    }
    Ok(columns.iter().map(|column| option.iter().any(|name| name == column)).collect())
}
