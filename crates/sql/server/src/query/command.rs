//! The commands of a session, and the grammar of those that are neither queries nor DDL (the "SQL
//! Commands" of the PostgreSQL manual).

use crate::ddl::{self, Ddl};
use crate::error::{Result, code};
use crate::protocol::copy::Copy;
use crate::query::prepared::Query;
use crate::session::idiom::{self, Idiom};
use crate::session::locks::Mode;
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_engine::syntax::{Parser, RawStatement, Token, ast, quote_identifier};
use kanjo_sql_types::io::parse_bool;
use std::rc::Rc;

/// A parsed statement. Where a name is optional, `None` stands for `ALL`.
pub(crate) enum Command {
    Empty,
    Query(Rc<Query>),
    Explain {
        query: Rc<Query>,
        analyzes: bool,
    },
    Ddl(Box<Ddl>),
    Copy(Rc<Copy>),
    Idiom(Idiom),
    Begin {
        modes: Modes,
        tag: &'static str,
    },
    /// `COMMIT` or `ROLLBACK`.
    End {
        commits: bool,
        chains: bool,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    /// `SET` or `RESET`; without a value, the parameter gets its default.
    Set {
        name: String,
        value: Option<String>,
        is_local: bool,
        tag: &'static str,
    },
    /// `SET TRANSACTION`, or `SET SESSION CHARACTERISTICS` if `is_default`.
    SetModes {
        modes: Modes,
        is_default: bool,
    },
    ResetAll,
    Show(Option<String>),
    Prepare {
        name: String,
        types: Vec<ast::TypeName>,
        query: Rc<Query>,
    },
    Execute {
        name: String,
        arguments: Vec<ast::Expr>,
    },
    Deallocate(Option<String>),
    Declare {
        name: String,
        query: Rc<Query>,
        scroll: Scroll,
        is_held: bool,
    },
    Fetch {
        name: String,
        direction: Direction,
        is_move: bool,
    },
    Close(Option<String>),
    /// `DISCARD`, by its command tag.
    Discard(&'static str),
    Lock {
        tables: Vec<QualifiedName>,
        mode: Mode,
        waits: bool,
    },
    /// A command that has nothing to do but check these names, such as `VACUUM`.
    Maintain {
        tables: Vec<QualifiedName>,
        tag: &'static str,
    },
}

/// The modes of a transaction, as the parameters `transaction_*` and their values.
pub(crate) type Modes = Vec<(&'static str, &'static str)>;

/// Whether a cursor was declared with `SCROLL` or `NO SCROLL`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scroll {
    Unspecified,
    No,
    Yes,
}

/// The rows of a `FETCH`. Negative numbers count backwards, or from the end.
#[derive(Clone, Copy)]
pub(crate) enum Direction {
    Count(i64),
    Absolute(i64),
    Relative(i64),
}

type Rule = fn(&mut Parser) -> Result<Command>;

/// The rule that follows each leading keyword.
const RULES: &[(&str, Rule)] = &[
    ("begin", |parser| begin(skip_transaction(parser), "BEGIN")),
    ("start transaction", |parser| begin(parser, "START TRANSACTION")),
    ("commit", |parser| end(parser, true)),
    ("end", |parser| end(parser, true)),
    ("rollback", |parser| end(parser, false)),
    ("abort", |parser| end(parser, false)),
    ("savepoint", |parser| Ok(Command::Savepoint(parser.identifier()?))),
    ("release", |parser| Ok(Command::Release(savepoint_name(parser)?))),
    ("set", set),
    ("reset", reset),
    ("show", |parser| Ok(Command::Show(all_or(parser, parameter_name)?))),
    ("prepare", prepare),
    ("execute", execute),
    ("deallocate", |parser| {
        parser.eat("prepare");
        Ok(Command::Deallocate(all_or(parser, Parser::identifier)?))
    }),
    ("declare", declare),
    ("fetch", |parser| fetch(parser, false)),
    ("move", |parser| fetch(parser, true)),
    ("close", |parser| Ok(Command::Close(all_or(parser, Parser::identifier)?))),
    ("discard", discard),
    ("lock", lock),
    ("vacuum", |parser| maintain(parser, "VACUUM")),
    ("analyze", |parser| maintain(parser, "ANALYZE")),
    ("analyse", |parser| maintain(parser, "ANALYZE")),
    ("unlisten", |parser| {
        // No session listens.
        if !parser.eat("*") {
            parser.identifier()?;
        }
        Ok(Command::Maintain { tables: Vec::new(), tag: "UNLISTEN" })
    }),
    ("explain", explain),
    ("do", |parser| idiom::parse_block(parser).map(Command::Idiom)),
    ("copy", |parser| Ok(Command::Copy(Rc::new(Copy::parse(parser)?)))),
];

/// PostgreSQL's other commands, apart from DDL.
const REFUSED: &[&str] = &[
    "call",
    "checkpoint",
    "cluster",
    "import foreign schema",
    "listen",
    "load",
    "notify",
    "reassign owned",
    "refresh materialized view",
    "reindex",
    "security label",
    "prepare transaction",
    "commit prepared",
    "rollback prepared",
    "set transaction snapshot",
];

impl Command {
    pub(crate) fn parse(statement: &RawStatement) -> Result<Self> {
        let mut parser = statement.parser();
        let command = if parser.at_statement() {
            match Query::parse(&mut parser) {
                Err(error) if error.code == code::NOT_SUPPORTED && parser.at("into") => {
                    return Ok(Self::Ddl(Box::new(ddl::parse_select_into(statement)?)));
                }
                query => Self::Query(query?),
            }
        } else if let Some(ddl) = ddl::parse(statement) {
            return Ok(Self::Ddl(Box::new(ddl?)));
        } else {
            parser.refuse_any(REFUSED).map_err(|error| error.frozen_if(parser.at("call")))?;
            parser.choose(RULES).ok_or_else(|| parser.unexpected())?(&mut parser)?
        };
        parser.finish().map(|()| command)
    }

    /// Returns the query whose parameters are the command's.
    pub(crate) fn query(&self) -> Option<&Rc<Query>> {
        match self {
            Self::Query(query) | Self::Explain { query, .. } | Self::Declare { query, .. } => {
                Some(query)
            }
            _ => None,
        }
    }

    /// Returns whether the command may run in a failed transaction.
    pub(crate) fn ends_failure(&self) -> bool {
        matches!(self, Self::Empty | Self::End { .. } | Self::RollbackTo(_))
    }
}

fn all_or(parser: &mut Parser, name: fn(&mut Parser) -> Result<String>) -> Result<Option<String>> {
    (!parser.eat("all")).then(|| name(parser)).transpose()
}

fn skip_transaction(parser: &mut Parser) -> &mut Parser {
    parser.eat_any(&["work", "transaction"]);
    parser
}

fn begin(parser: &mut Parser, tag: &'static str) -> Result<Command> {
    let modes = if parser.is_at_end() { Modes::new() } else { modes(parser)? };
    Ok(Command::Begin { modes, tag })
}

fn modes(parser: &mut Parser) -> Result<Modes> {
    const ISOLATION: &str = "transaction_isolation";
    const MODES: &[(&str, (&str, &str))] = &[
        ("isolation level serializable", (ISOLATION, "serializable")),
        ("isolation level repeatable read", (ISOLATION, "repeatable read")),
        ("isolation level read committed", (ISOLATION, "read committed")),
        ("isolation level read uncommitted", (ISOLATION, "read uncommitted")),
        ("read only", ("transaction_read_only", "on")),
        ("read write", ("transaction_read_only", "off")),
        ("deferrable", ("transaction_deferrable", "on")),
        ("not deferrable", ("transaction_deferrable", "off")),
    ];
    let mut modes = Modes::new();
    while modes.is_empty() || parser.eat(",") || !parser.is_at_end() {
        modes.push(parser.choose(MODES).ok_or_else(|| parser.unexpected())?);
    }
    Ok(modes)
}

fn end(parser: &mut Parser, commits: bool) -> Result<Command> {
    if skip_transaction(parser).at("to") && !commits {
        parser.advance();
        return Ok(Command::RollbackTo(savepoint_name(parser)?));
    }
    let chains = parser.eat_any(&["and chain", "and no chain"]) == Some("and chain");
    Ok(Command::End { commits, chains })
}

fn savepoint_name(parser: &mut Parser) -> Result<String> {
    if *parser.peek_at(1) != Token::End {
        parser.eat("savepoint");
    }
    parser.identifier()
}

fn parameter_name(parser: &mut Parser) -> Result<String> {
    const SPELLED_OUT: &[(&str, &str)] = &[
        ("time zone", "timezone"),
        ("transaction isolation level", "transaction_isolation"),
        ("session authorization", "session_authorization"),
    ];
    if let Some(name) = parser.choose(SPELLED_OUT) {
        return Ok(name.to_owned());
    }
    let mut name = parser.identifier()?;
    while parser.eat(".") {
        name.push('.');
        name.push_str(&parser.label()?);
    }
    Ok(name)
}

fn reset(parser: &mut Parser) -> Result<Command> {
    let reset = |name| Command::Set { name, value: None, is_local: false, tag: "RESET" };
    Ok(all_or(parser, parameter_name)?.map_or(Command::ResetAll, reset))
}

fn set(parser: &mut Parser) -> Result<Command> {
    /// The forms without `TO` or `=`.
    const FORMS: &[(&str, &str)] = &[
        ("time zone", "timezone"),
        ("session authorization", "session_authorization"),
        ("role", "role"),
        ("names", "client_encoding"),
        ("schema", "search_path"),
        ("xml option", "xmloption"),
    ];
    let is_named = |parser: &Parser| ["=", "to", "."].iter().any(|it| parser.peek_at(1).is(it));
    let has_scope = !is_named(parser)
        && !parser.at("session authorization")
        && !parser.at("session characteristics");
    let is_local = has_scope && parser.eat_any(&["local", "session"]) == Some("local");
    let forms = [("transaction", false), ("session characteristics as transaction", true)];
    if !is_named(parser)
        && let Some(is_default) = parser.choose(&forms)
    {
        return Ok(Command::SetModes { modes: modes(parser)?, is_default });
    }
    let form = if is_named(parser) { None } else { parser.choose(FORMS) };
    let name = form.map_or_else(|| parameter_name(parser), |name| Ok(name.to_owned()))?;
    if form.is_none() && !parser.eat("=") {
        parser.expect("to")?;
    }
    let value = match form {
        _ if parser.eat("default") => None,
        Some("timezone") if parser.eat("local") => None,
        Some("timezone") if parser.eat("interval") => {
            let value = format!("INTERVAL '{}'", parser.string()?);
            parser.eat("hour to minute");
            Some(value)
        }
        _ => Some(set_value(parser, &name.to_ascii_lowercase())?),
    };
    Ok(Command::Set { name, value, is_local, tag: "SET" })
}

/// Reads the value of a `SET` as the text that `set_config` would take.
fn set_value(parser: &mut Parser, name: &str) -> Result<String> {
    let values = parser.list(option_value)?;
    if name == "search_path" {
        return Ok(values.iter().map(|name| quote_identifier(name)).collect::<Vec<_>>().join(", "));
    }
    if values.len() > 1 && name != "datestyle" {
        let message = format!("SET {name} takes only one argument");
        return Err(crate::SqlError::new(code::BAD_VALUE, message));
    }
    Ok(values.join(", "))
}

/// Reads a word, a string or a signed number.
pub(crate) fn option_value(parser: &mut Parser) -> Result<String> {
    let sign = parser.choose(&[("-", "-"), ("+", "")]);
    let value = match (parser.peek(), sign) {
        (Token::Number(digits), sign) => format!("{}{digits}", sign.unwrap_or_default()),
        (Token::Word(text) | Token::Quoted(text) | Token::String(text), None) => text.clone(),
        _ => return Err(parser.unexpected()),
    };
    parser.advance();
    Ok(value)
}

/// Reads the value of a Boolean option in a list, which is true if it has none.
pub(crate) fn option_bool(parser: &mut Parser) -> Result<bool> {
    if parser.at(",") || parser.at(")") {
        return Ok(true);
    }
    parse_bool(&option_value(parser)?)
        .ok_or_else(|| parser.error("the option requires a Boolean value"))
}

fn prepare(parser: &mut Parser) -> Result<Command> {
    let name = parser.identifier()?;
    let types = parser.at("(").then(|| parser.parenthesized_list(Parser::type_name));
    let types = types.transpose()?.unwrap_or_default();
    parser.expect("as")?;
    Ok(Command::Prepare { name, types, query: Query::parse(parser)? })
}

fn execute(parser: &mut Parser) -> Result<Command> {
    let name = parser.identifier()?;
    let arguments = parser.at("(").then(|| parser.parenthesized_list(Parser::expression));
    Ok(Command::Execute { name, arguments: arguments.transpose()?.unwrap_or_default() })
}

fn declare(parser: &mut Parser) -> Result<Command> {
    let (name, mut scroll) = (parser.identifier()?, Scroll::Unspecified);
    while !parser.eat("cursor") {
        if parser.at("binary") {
            return Err(parser.refuse("a BINARY cursor"));
        }
        // Every cursor is insensitive.
        let options = [
            ("no scroll", Scroll::No),
            ("scroll", Scroll::Yes),
            ("insensitive", scroll),
            ("asensitive", scroll),
        ];
        scroll = parser.choose(&options).ok_or_else(|| parser.unexpected())?;
    }
    let is_held = parser.eat_any(&["with hold", "without hold"]) == Some("with hold");
    parser.expect("for")?;
    Ok(Command::Declare { name, query: Query::parse(parser)?, scroll, is_held })
}

fn fetch(parser: &mut Parser, is_move: bool) -> Result<Command> {
    let count = |parser: &mut Parser| match parser.peek() {
        Token::Number(_) | Token::Symbol(_) => parser.integer(),
        _ => Ok(if parser.eat("all") { i64::MAX } else { 1 }),
    };
    let words = ["next", "prior", "first", "last", "absolute", "relative", "forward", "backward"];
    let is_name_only = *parser.peek_at(1) == Token::End;
    let direction = match if is_name_only { None } else { parser.eat_any(&words) } {
        Some("next") => Direction::Count(1),
        Some("prior") => Direction::Count(-1),
        Some("first") => Direction::Absolute(1),
        Some("last") => Direction::Absolute(-1),
        Some("absolute") => Direction::Absolute(parser.integer()?),
        Some("relative") => Direction::Relative(parser.integer()?),
        Some("backward") => Direction::Count(count(parser)?.saturating_neg()),
        _ => Direction::Count(count(parser)?),
    };
    parser.eat_any(&["from", "in"]);
    Ok(Command::Fetch { name: parser.identifier()?, direction, is_move })
}

fn discard(parser: &mut Parser) -> Result<Command> {
    let tags = [
        ("all", "DISCARD ALL"),
        ("plans", "DISCARD PLANS"),
        ("sequences", "DISCARD SEQUENCES"),
        ("temp", "DISCARD TEMP"),
        ("temporary", "DISCARD TEMP"),
    ];
    parser.choose(&tags).map(Command::Discard).ok_or_else(|| parser.unexpected())
}

fn lock(parser: &mut Parser) -> Result<Command> {
    const MODES: &[(&str, Mode)] = &[
        ("in access share mode", Mode::AccessShare),
        ("in row share mode", Mode::RowShare),
        ("in row exclusive mode", Mode::RowExclusive),
        ("in share update exclusive mode", Mode::ShareUpdateExclusive),
        ("in share mode", Mode::Share),
        ("in share row exclusive mode", Mode::ShareRowExclusive),
        ("in exclusive mode", Mode::Exclusive),
        ("in access exclusive mode", Mode::AccessExclusive),
    ];
    parser.eat("table");
    let tables = parser.list(Parser::relation_name)?;
    let mode = parser.choose(MODES).unwrap_or(Mode::AccessExclusive);
    Ok(Command::Lock { tables, mode, waits: !parser.eat("nowait") })
}

fn maintain(parser: &mut Parser, tag: &'static str) -> Result<Command> {
    if parser.at("(") {
        parser.parenthesized_list(|parser| {
            parser.label()?;
            (!parser.at(",") && !parser.at(")")).then(|| option_value(parser)).transpose()
        })?;
    }
    while parser.eat_any(&["full", "freeze", "verbose", "analyze", "analyse"]).is_some() {}
    let table = |parser: &mut Parser| {
        let name = parser.qualified_name()?;
        parser.optional_names().map(|_| name)
    };
    let tables = if parser.is_at_end() { Vec::new() } else { parser.list(table)? };
    Ok(Command::Maintain { tables, tag })
}

fn explain(parser: &mut Parser) -> Result<Command> {
    let mut analyzes = parser.eat_any(&["analyze", "analyse"]).is_some();
    parser.eat("verbose");
    let is_query =
        ["select", "with", "values", "table", "("].iter().any(|it| parser.peek_at(1).is(it));
    if parser.at("(") && !is_query {
        parser.parenthesized_list(|parser| {
            match parser.label()?.as_str() {
                "analyze" | "analyse" => analyzes = option_bool(parser)?,
                "verbose" | "costs" | "timing" | "summary" | "buffers" | "settings" | "wal" => {
                    option_bool(parser)?;
                }
                "format" if option_value(parser)?.eq_ignore_ascii_case("text") => {}
                "format" => return Err(parser.refuse("an EXPLAIN format other than TEXT")),
                other => {
                    return Err(parser.error(format!("unrecognized EXPLAIN option \"{other}\"")));
                }
            }
            Ok(())
        })?;
    }
    if ["execute", "declare", "create"].iter().any(|keyword| parser.at(keyword)) {
        return Err(parser.refuse("EXPLAIN of anything but a query or data change"));
    }
    Ok(Command::Explain { query: Query::parse(parser)?, analyzes })
}
