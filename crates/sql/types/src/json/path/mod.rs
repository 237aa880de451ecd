//! The type `jsonpath`, and the functions that apply it to a `jsonb` (section 9.16.2 of the
//! PostgreSQL manual). The supported subset has no arithmetic, patterns, dates or `.**`.
//!
//! # Invariants
//! - A value is the text of the path in PostgreSQL's normal form, which parses to the same path.
//! - The parser limits the size of a path, which bounds all recursion.

mod evaluation;
mod parser;

use super::output::{Writer, written};
use super::{Json, invalid};
use crate::array::Builder;
use crate::builtins::Comparison;
use crate::function::{Body, Call, Function, ScalarFn, single_column};
use crate::{Datum, Environment, Result, SqlError, Type};
use evaluation::{Evaluation, Failure, Item};

/// The comparison operators, each before those that are its prefixes, and after its normal form.
const COMPARISONS: [(&str, Comparison); 7] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<>", Comparison::NotEqual),
    ("<=", Comparison::LessEqual),
    ("<", Comparison::Less),
    (">=", Comparison::GreaterEqual),
    (">", Comparison::Greater),
];

struct Path {
    is_strict: bool,
    body: Expression,
}

enum Expression {
    Chain(Chain),
    Predicate(Predicate),
}

/// A value, its accessors, and a final method.
struct Chain {
    start: Start,
    steps: Vec<Step>,
    method: Option<Method>,
}

enum Start {
    Root,
    Current,
    Variable(String),
    Literal(Json),
}

enum Step {
    Member(String),
    AllMembers,
    /// Subscripts, each with the end of its range if it has one.
    Elements(Vec<(Subscript, Option<Subscript>)>),
    AllElements,
    Filter(Predicate),
}

#[derive(Clone, Copy)]
enum Subscript {
    Index(i32),
    /// `last`, or `last - n`.
    Last(Option<i32>),
}

#[derive(Clone, Copy)]
enum Method {
    Size,
    Type,
}

enum Predicate {
    Or(Box<[Predicate; 2]>),
    And(Box<[Predicate; 2]>),
    Not(Box<Predicate>),
    IsUnknown(Box<Predicate>),
    Exists(Chain),
    Compare(Chain, Comparison, Chain),
    StartsWith(Chain, Chain),
}

/// Parses the text of a `jsonpath`, and returns its normal form.
pub(crate) fn normalize(text: &str, env: &dyn Environment) -> Result<String> {
    let Path { is_strict, body } = parser::parse(text)?;
    written(env, |writer| {
        writer.raw(if is_strict { "strict " } else { "" })?;
        match &body {
            Expression::Chain(chain) => chain.write(writer),
            Expression::Predicate(predicate) => predicate.write_within(u8::MAX, writer),
        }
    })
}

impl Chain {
    fn write(&self, writer: &mut Writer<'_>) -> Result<()> {
        match &self.start {
            Start::Root => writer.raw("$"),
            Start::Current => writer.raw("@"),
            Start::Variable(name) => writer.raw("$").and_then(|()| writer.string(name)),
            Start::Literal(json) => writer.jsonb(json, None),
        }?;
        self.steps.iter().try_for_each(|step| step.write(writer))?;
        writer.raw(match self.method {
            Some(Method::Size) => ".size()",
            Some(Method::Type) => ".type()",
            None => "",
        })
    }
}

impl Step {
    fn write(&self, writer: &mut Writer<'_>) -> Result<()> {
        let text = |subscript: &Subscript| match subscript {
            Subscript::Index(index) => index.to_string(),
            Subscript::Last(None) => "last".to_owned(),
            Subscript::Last(Some(distance)) => format!("last - {distance}"),
        };
        match self {
            Self::Member(key) => writer.raw(".").and_then(|()| writer.string(key)),
            Self::AllMembers => writer.raw(".*"),
            Self::AllElements => writer.raw("[*]"),
            Self::Elements(ranges) => writer.list(["[", ",", "]"], ranges, |writer, (from, to)| {
                writer.list(["", " to ", ""], [from].into_iter().chain(to), |writer, end| {
                    writer.raw(&text(end))
                })
            }),
            Self::Filter(predicate) => predicate.write_between("?(", ")", writer),
        }
    }
}

impl Predicate {
    /// Returns the precedence of an infix operator.
    fn precedence(&self) -> Option<u8> {
        match self {
            Self::Or(_) => Some(0),
            Self::And(_) => Some(1),
            Self::Compare(..) | Self::StartsWith(..) => Some(2),
            Self::Not(_) | Self::IsUnknown(_) | Self::Exists(_) => None,
        }
    }

    /// Writes an operand, in parentheses unless it binds more tightly than `precedence`.
    fn write_within(&self, precedence: u8, writer: &mut Writer<'_>) -> Result<()> {
        match self.precedence().is_some_and(|own| own <= precedence) {
            true => self.write_between("(", ")", writer),
            false => self.write_between("", "", writer),
        }
    }

    fn write_between(&self, open: &str, close: &str, writer: &mut Writer<'_>) -> Result<()> {
        let chain = |writer: &mut Writer<'_>, chain: &Chain| chain.write(writer);
        writer.raw(open)?;
        match self {
            Self::Or(both) => {
                writer.list(["", " || ", ""], both.iter(), |writer, it| it.write_within(0, writer))
            }
            Self::And(both) => {
                writer.list(["", " && ", ""], both.iter(), |writer, it| it.write_within(1, writer))
            }
            Self::Not(operand) => operand.write_between("!(", ")", writer),
            Self::IsUnknown(operand) => operand.write_between("(", ") is unknown", writer),
            Self::Exists(operand) => writer.list(["exists (", "", ")"], [operand], chain),
            Self::Compare(left, comparison, right) => {
                let found = COMPARISONS.iter().find(|(_, known)| known == comparison);
                let symbol = format!(" {} ", found.map_or("", |(symbol, _)| symbol));
                writer.list(["", &symbol, ""], [left, right], chain)
            }
            Self::StartsWith(left, right) => {
                writer.list(["", " starts with ", ""], [left, right], chain)
            }
        }?;
        writer.raw(close)
    }
}

pub(super) fn functions() -> Vec<Function> {
    let (jsonb, bool) = (Type::JSONB, Type::BOOL);
    let first: ScalarFn = |call| apply(call, false, |items, _| datum(items.first(), call.env));
    let array: ScalarFn = |call| {
        apply(call, false, |items, _| {
            Json::Array(items.into_iter().map(Item::into_owned).collect()).into_datum(call.env)
        })
    };
    let all = Body::Set(|call| {
        apply(call, false, |items, _| {
            let mut values = Builder::default();
            items
                .iter()
                .try_for_each(|item| values.push(datum(Some(item), call.env)?, call.env))?;
            Ok(single_column(values.into_elements()))
        })
    });
    let mut functions = vec![
        Function::scalar("@?", &[jsonb, Type::JSONPATH], bool, exists),
        Function::scalar("@@", &[jsonb, Type::JSONPATH], bool, matches),
        // Full-text search.
        Function::new("@@", &[Type::TEXT; 2], bool, Body::Unsupported),
    ];
    for ([plain, zoned], result, body) in [
        (["jsonb_path_exists", "jsonb_path_exists_tz"], bool, Body::Scalar(exists)),
        (["jsonb_path_match", "jsonb_path_match_tz"], bool, Body::Scalar(matches)),
        (["jsonb_path_query", "jsonb_path_query_tz"], jsonb, all),
        (["jsonb_path_query_array", "jsonb_path_query_array_tz"], jsonb, Body::Scalar(array)),
        (["jsonb_path_query_first", "jsonb_path_query_first_tz"], jsonb, Body::Scalar(first)),
    ] {
        let function = |name| {
            Function::new(name, &[jsonb, Type::JSONPATH, jsonb, bool], result, body)
                .named(&["target", "path", "vars", "silent"])
                .with_defaults(&["{}", "false"])
        };
        functions.extend([function(plain), function(zoned).stable()]);
    }
    functions
}

fn datum(item: Option<&Item<'_>>, env: &dyn Environment) -> Result<Datum> {
    item.map_or(Ok(Datum::Null), |item| Json::clone(item).into_datum(env))
}

/// Returns whether a call ignores errors that are due to the document, as the operators do.
fn is_silent(call: &Call<'_>) -> Result<bool> {
    Ok(call.optional(3, Call::bool)?.unwrap_or(true))
}

/// Applies a call's path. `finish` gets the items, and whether an ignored error has cut them short.
fn apply<T>(
    call: &Call<'_>,
    needs_only_one: bool,
    finish: impl FnOnce(Vec<Item<'_>>, bool) -> Result<T>,
) -> Result<T> {
    let (path, variables) = (parser::parse(call.text(1)?)?, call.optional(2, Call::jsonb)?);
    if variables.is_some_and(|variables| !matches!(variables, Json::Object(_))) {
        return Err(invalid("\"vars\" argument is not an object"));
    }
    let (root, is_strict) = (call.jsonb(0)?, path.is_strict);
    let evaluation = Evaluation { root, variables, is_strict, env: call.env };
    match evaluation.items(&path.body, needs_only_one) {
        (_, Err(Failure::Fatal(error))) => Err(error),
        (_, Err(Failure::Structure(code, message))) if !is_silent(call)? => {
            Err(SqlError::new(code, message))
        }
        (items, outcome) => finish(items, outcome.is_err()),
    }
}

fn exists(call: &Call<'_>) -> Result<Datum> {
    apply(call, true, |items, has_failed| Ok((!has_failed).then_some(!items.is_empty()).into()))
}

fn matches(call: &Call<'_>) -> Result<Datum> {
    apply(call, false, |items, _| {
        match items.first().filter(|_| items.len() == 1).map(|it| &**it) {
            Some(Json::Bool(value)) => Ok((*value).into()),
            Some(Json::Null) => Ok(Datum::Null),
            _ if is_silent(call)? => Ok(Datum::Null),
            _ => Err(SqlError::new("22038", "single boolean result is expected")),
        }
    })
}
