//! The grammar of the supported subset of `jsonpath`. Any other text is refused, valid or not.

use super::{COMPARISONS, Chain, Expression, Method, Path, Predicate, Start, Step, Subscript};
use crate::json::Json;
use crate::{Result, SqlError, Type, code, io};

/// Maximum number of accessors, subscripts and operators in a path.
const PARTS_MAX: usize = 256;

struct Parser<'a> {
    /// The unread text, without leading white space.
    rest: &'a str,
    parts: usize,
    /// The number of enclosing filters.
    filters: usize,
}

pub(super) fn parse(text: &str) -> Result<Path> {
    let mut parser = Parser { rest: text.trim_ascii_start(), parts: 0, filters: 0 };
    let is_strict = !parser.keyword("lax") && parser.keyword("strict");
    if parser.rest.is_empty() {
        return Err(io::invalid_input(Type::JSONPATH, text));
    }
    let start = parser.rest;
    let body = match parser.chain() {
        Ok(chain) if parser.rest.is_empty() => Expression::Chain(chain),
        _ => {
            parser = Parser { rest: start, parts: 0, filters: 0 };
            Expression::Predicate(parser.disjunction()?)
        }
    };
    if parser.rest.is_empty() { Ok(Path { is_strict, body }) } else { Err(parser.refusal()) }
}

fn is_letter(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_' || !character.is_ascii()
}

impl<'a> Parser<'a> {
    fn refusal(&self) -> SqlError {
        let shown: String = self.rest.chars().take(20).collect();
        let place = if shown.is_empty() { "its end".to_owned() } else { format!("\"{shown}\"") };
        SqlError::not_supported(format!("the jsonpath is invalid or not supported at {place}")).hint(
            "A path can have keys, subscripts, wildcards, filters and comparisons, and end with \
             size() or type().",
        )
    }

    fn count_part(&mut self) -> Result<()> {
        self.parts += 1;
        let message = || format!("a jsonpath can have at most {PARTS_MAX} parts");
        if self.parts > PARTS_MAX {
            Err(SqlError::new(code::TOO_COMPLEX, message()))
        } else {
            Ok(())
        }
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(bytes).unwrap_or((self.rest, ""));
        self.rest = rest.trim_ascii_start();
        taken
    }

    fn eat(&mut self, symbol: &str) -> bool {
        self.rest.starts_with(symbol) && !self.take(symbol.len()).is_empty()
    }

    fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.eat(symbol) { Ok(()) } else { Err(self.refusal()) }
    }

    /// Returns the letters and digits that follow.
    fn word(&self) -> &'a str {
        self.rest.split(|next| !is_letter(next)).next().unwrap_or_default()
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        self.word().eq_ignore_ascii_case(keyword) && !self.take(keyword.len()).is_empty()
    }

    /// Reads a string, if it is also one in JSON.
    fn string(&mut self) -> Result<String> {
        let mut is_escaped = true;
        let end = self.rest.find(|next| {
            let is_end = next == '"' && !is_escaped;
            is_escaped = next == '\\' && !is_escaped;
            is_end
        });
        let token = end.and_then(|end| self.rest.get(..=end)).unwrap_or_default();
        let Ok(Json::String(text)) = Json::parse(token) else { return Err(self.refusal()) };
        self.take(token.len());
        Ok(text)
    }

    /// Reads a number, if it is also one in JSON, or `true`, `false` or `null`.
    fn literal(&mut self) -> Result<Json> {
        let is_part = |next| is_letter(next) || matches!(next, '.' | '+' | '-');
        let token = self.rest.split(|next| !is_part(next)).next().unwrap_or_default();
        let json = Json::parse(token).map_err(|_| self.refusal())?;
        self.take(token.len());
        Ok(json)
    }

    fn start(&mut self) -> Result<Start> {
        let mut characters = self.rest.chars();
        Ok(match (characters.next(), characters.next()) {
            (Some('$'), next) => {
                self.take(1);
                match next {
                    Some('"') => Start::Variable(self.string()?),
                    Some(next) if is_letter(next) => {
                        Start::Variable(self.take(self.word().len()).to_owned())
                    }
                    _ => Start::Root,
                }
            }
            (Some('@'), _) if self.filters > 0 => self.expect("@").map(|()| Start::Current)?,
            (Some('"'), _) => Start::Literal(Json::String(self.string()?)),
            _ => Start::Literal(self.literal()?),
        })
    }

    fn chain(&mut self) -> Result<Chain> {
        let mut chain = Chain { start: self.start()?, steps: Vec::new(), method: None };
        while !matches!(chain.start, Start::Literal(_)) && self.rest.starts_with(['.', '[', '?']) {
            self.count_part()?;
            chain.steps.push(if self.eat("[") {
                let step = if self.eat("*") { Step::AllElements } else { self.subscripts()? };
                self.expect("]").map(|()| step)?
            } else if self.eat("?") {
                self.filters += 1;
                let predicate = self.parenthesized(Self::disjunction)?;
                self.filters -= 1;
                Step::Filter(predicate)
            } else {
                let before = self.rest;
                self.expect(".")?;
                let method = match self.word().to_ascii_lowercase().as_str() {
                    "size" => Some(Method::Size),
                    "type" => Some(Method::Type),
                    _ => None,
                };
                let step = self.member()?;
                if !self.eat("(") {
                    step
                } else if method.is_some() && self.eat(")") {
                    return Ok(Chain { method, ..chain });
                } else {
                    self.rest = before;
                    return Err(self.refusal());
                }
            });
        }
        Ok(chain)
    }

    fn member(&mut self) -> Result<Step> {
        match self.rest.chars().next() {
            Some('"') => self.string().map(Step::Member),
            Some('*') if !self.rest.starts_with("**") => {
                self.expect("*").map(|()| Step::AllMembers)
            }
            Some(first) if is_letter(first) && !first.is_ascii_digit() => {
                Ok(Step::Member(self.take(self.word().len()).to_owned()))
            }
            _ => Err(self.refusal()),
        }
    }

    fn subscripts(&mut self) -> Result<Step> {
        let mut ranges = Vec::new();
        while ranges.is_empty() || self.eat(",") {
            self.count_part()?;
            let from = self.subscript()?;
            ranges.push((from, self.keyword("to").then(|| self.subscript()).transpose()?));
        }
        Ok(Step::Elements(ranges))
    }

    fn subscript(&mut self) -> Result<Subscript> {
        if self.keyword("last") {
            return self.eat("-").then(|| self.integer()).transpose().map(Subscript::Last);
        }
        let sign = if self.eat("-") { -1 } else { 1 };
        Ok(Subscript::Index(sign * self.integer()?))
    }

    fn integer(&mut self) -> Result<i32> {
        let word = self.word();
        let value = word.parse::<i32>().ok().filter(|value| value.to_string() == word);
        let value = value.ok_or_else(|| self.refusal())?;
        self.take(word.len());
        Ok(value)
    }

    fn parenthesized<T>(&mut self, rule: fn(&mut Self) -> Result<T>) -> Result<T> {
        self.expect("(")?;
        let parsed = rule(self)?;
        self.expect(")").map(|()| parsed)
    }

    fn disjunction(&mut self) -> Result<Predicate> {
        let mut left = self.conjunction()?;
        while self.eat("||") {
            left = Predicate::Or(Box::new([left, self.conjunction()?]));
        }
        Ok(left)
    }

    fn conjunction(&mut self) -> Result<Predicate> {
        let mut left = self.condition()?;
        while self.eat("&&") {
            left = Predicate::And(Box::new([left, self.condition()?]));
        }
        Ok(left)
    }

    fn condition(&mut self) -> Result<Predicate> {
        self.count_part()?;
        let is_negated = self.eat("!");
        let operand = if self.keyword("exists") {
            Predicate::Exists(self.parenthesized(Self::chain)?)
        } else if is_negated || self.rest.starts_with('(') {
            let inner = self.parenthesized(Self::disjunction)?;
            match !is_negated && self.keyword("is") {
                true if self.keyword("unknown") => Predicate::IsUnknown(inner.into()),
                true => return Err(self.refusal()),
                false => inner,
            }
        } else {
            self.comparison()?
        };
        Ok(if is_negated { Predicate::Not(operand.into()) } else { operand })
    }

    fn comparison(&mut self) -> Result<Predicate> {
        let left = self.chain()?;
        if let Some((_, comparison)) = COMPARISONS.iter().find(|(symbol, _)| self.eat(symbol)) {
            return Ok(Predicate::Compare(left, *comparison, self.chain()?));
        }
        match (self.keyword("starts") && self.keyword("with")).then(|| self.start()).transpose()? {
            Some(start @ (Start::Variable(_) | Start::Literal(Json::String(_)))) => {
                Ok(Predicate::StartsWith(left, Chain { start, steps: Vec::new(), method: None }))
            }
            _ => Err(self.refusal()),
        }
    }
}
