//! The functions that print values into strings, and that quote and parse SQL tokens.

use super::{append, character_count, clamp_count, join, quote_identifier};
use crate::array::Builder;
use crate::function::Param::{Any, Element, Of};
use crate::function::{Body, Call, Function, ScalarFn};
use crate::{Datum, Result, SqlError, Type, cast, code, io};

pub(super) fn functions() -> Vec<Function> {
    let text = Of(Type::TEXT);
    let scalar =
        |name, params: &[_], body: ScalarFn| Function::new(name, params, text, Body::Scalar(body));
    let printing =
        |name, params: &[_], body: ScalarFn| scalar(name, params, body).stable().accepts_null();
    vec![
        printing("concat", &[Any], |call| concat(call, 0, "")).variadic(),
        printing("concat_ws", &[text, Any], |call| {
            call.optional(0, Call::text)?.map_or(Ok(Datum::Null), |by| concat(call, 1, by))
        })
        .variadic(),
        printing("format", &[text], format),
        printing("format", &[text, Any], format).variadic(),
        scalar("quote_ident", &[text], |call| {
            Datum::from(quote_identifier(call.text(0)?)).within_limit(call.env)
        }),
        scalar("quote_literal", &[text], quote_value),
        scalar("quote_literal", &[Element], quote_value).stable(),
        scalar("quote_nullable", &[text], quote_value).accepts_null(),
        printing("quote_nullable", &[Element], quote_value),
        Function::scalar(
            "parse_ident",
            &[Type::TEXT, Type::BOOL],
            Type::TEXT.array(),
            parse_identifier,
        )
        .named(&["str", "strict"])
        .with_defaults(&["true"]),
    ]
}

/// Returns a string as an SQL literal.
#[must_use]
pub fn quote_literal(text: &str) -> String {
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

fn quote_value(call: &Call<'_>) -> Result<Datum> {
    match cast::cast(call.arg(0)?.clone(), call.ty(0)?, Type::TEXT, call.env)? {
        Datum::Text(text) => Datum::from(quote_literal(&text)).within_limit(call.env),
        _ => Ok("NULL".into()),
    }
}

fn concat(call: &Call<'_>, first: usize, separator: &str) -> Result<Datum> {
    let values = call.typed_args().skip(first).filter(|(value, _)| !value.is_null());
    join(values.map(|(value, ty)| io::to_text(value, ty, call.env)), separator, call.env)
        .map(Datum::from)
}

fn format(call: &Call<'_>) -> Result<Datum> {
    let Some(template) = call.optional(0, Call::text)? else { return Ok(Datum::Null) };
    let (mut template, mut text) =
        (Template { call, rest: template, last_argument: 0 }, String::new());
    while let Some((literal, specifier)) = template.rest.split_once('%') {
        append(&mut text, literal, call.env)?;
        template.rest = specifier;
        append(&mut text, &template.expand()?, call.env)?;
    }
    append(&mut text, template.rest, call.env)?;
    Ok(text.into())
}

/// The rest of the first argument of `format`.
struct Template<'a> {
    call: &'a Call<'a>,
    rest: &'a str,
    last_argument: usize,
}

impl Template<'_> {
    /// Expands what follows a percent sign: `[position$][-][width | *[position$]]type`.
    fn expand(&mut self) -> Result<String> {
        if self.accept('%') {
            return Ok("%".into());
        }
        let position = self.position()?;
        let mut is_left_aligned = false;
        while self.accept('-') {
            is_left_aligned = true;
        }
        let width =
            if self.accept('*') { self.width_argument()? } else { self.number()?.unwrap_or(0) };
        let mut characters = self.rest.chars();
        let kind =
            characters.next().ok_or_else(|| invalid("unterminated format() type specifier"))?;
        self.rest = characters.as_str();
        let text = match (kind, self.argument(position)?) {
            ('s', text) => text.unwrap_or_default(),
            ('L', text) => text.map_or("NULL".into(), |text| quote_literal(&text)),
            ('I', Some(text)) => quote_identifier(&text),
            ('I', None) => {
                return Err(SqlError::new(
                    "22004",
                    "null values cannot be formatted as an SQL identifier",
                ));
            }
            _ => return Err(invalid(format!("unrecognized format() type specifier \"{kind}\""))),
        };
        let missing = clamp_count(i64::from(width).abs() - character_count(&text));
        self.call.env.check_value_size(missing)?;
        Ok(if is_left_aligned || width < 0 {
            text + &" ".repeat(missing)
        } else {
            " ".repeat(missing) + &text
        })
    }

    fn accept(&mut self, character: char) -> bool {
        self.rest.strip_prefix(character).map(|rest| self.rest = rest).is_some()
    }

    fn number(&mut self) -> Result<Option<i32>> {
        let digits;
        (digits, self.rest) =
            self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_digit).count());
        let number = (!digits.is_empty()).then(|| digits.parse()).transpose();
        number.map_err(|_| SqlError::new(code::OUT_OF_RANGE, "number is out of range"))
    }

    /// Reads `position$`, if that comes next.
    fn position(&mut self) -> Result<Option<usize>> {
        let start = self.rest;
        match self.number()?.filter(|_| self.accept('$')) {
            Some(0) => {
                Err(invalid("format specifies argument 0, but arguments are numbered from 1"))
            }
            Some(position) => Ok(Some(position as usize)),
            None => {
                self.rest = start;
                Ok(None)
            }
        }
    }

    fn width_argument(&mut self) -> Result<i32> {
        let position = self.position()?;
        match self
            .argument(position)?
            .map(|text| io::parse_text(&text, Type::INT4, self.call.env))
            .transpose()?
        {
            Some(Datum::Int(width)) => Ok(width as i32),
            _ => Ok(0),
        }
    }

    /// Returns the text of the given argument, or else of the one after the last that was used.
    fn argument(&mut self, position: Option<usize>) -> Result<Option<String>> {
        self.last_argument = position.unwrap_or(self.last_argument + 1);
        let (value, ty) = self
            .call
            .typed_args()
            .nth(self.last_argument)
            .ok_or_else(|| invalid("too few arguments for format()"))?;
        (!value.is_null()).then(|| io::to_text(value, ty, self.call.env)).transpose()
    }
}

fn parse_identifier(call: &Call<'_>) -> Result<Datum> {
    let (text, mut names) = (call.text(0)?, Builder::default());
    let malformed = || invalid(format!("string is not a valid identifier: \"{text}\""));
    let mut rest = text;
    loop {
        let (name, after) = split_identifier(rest.trim_ascii_start()).ok_or_else(malformed)?;
        names.push(name.into(), call.env)?;
        match after.trim_ascii_start().strip_prefix('.') {
            Some(next) => rest = next,
            None if call.bool(1)? && !after.trim_ascii().is_empty() => return Err(malformed()),
            None => return names.finish(1),
        }
    }
}

/// Returns the name that the identifier at the start of a string stands for, and the rest.
fn split_identifier(text: &str) -> Option<(String, &str)> {
    let Some(mut rest) = text.strip_prefix('"') else {
        let is_letter = |c: char| c.is_ascii_alphabetic() || c == '_' || !c.is_ascii();
        let (name, rest) = text.split_at(
            text.find(|c| !is_letter(c) && !matches!(c, '0'..='9' | '$')).unwrap_or(text.len()),
        );
        return name.starts_with(is_letter).then(|| (name.to_ascii_lowercase(), rest));
    };
    let mut name = String::new();
    loop {
        let (part, after) = rest.split_once('"')?;
        name.push_str(part);
        let Some(continued) = after.strip_prefix('"') else {
            return (!name.is_empty()).then_some((name, after));
        };
        name.push('"');
        rest = continued;
    }
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(code::BAD_VALUE, message)
}
