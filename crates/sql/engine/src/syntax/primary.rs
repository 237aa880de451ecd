//! The operands of expressions: literals, names, calls and SQL's special forms (section 4.2).

use super::ast::{Call, Expr, ExprKind, Over, Special, TypeName};
use super::expression::builtin_call;
use super::keywords::{self, Reservation};
use super::{Parser, Token};
use crate::catalog::QualifiedName;
use kanjo_sql_types::Result;

/// The values that are written as keywords. Those of the first three can have a precision.
const VALUE_KEYWORDS: &[&str] = &[
    "current_timestamp",
    "localtimestamp",
    "localtime",
    "current_date",
    "current_user",
    "current_role",
    "session_user",
    "user",
    "current_catalog",
    "current_schema",
];

impl Parser {
    pub(super) fn primary(&mut self) -> Result<Expr> {
        let position = self.position();
        let kind = match self.peek() {
            Token::Number(_) | Token::String(_) | Token::Parameter(_) => match self.advance() {
                Token::Number(digits) => ExprKind::Number(digits),
                Token::String(text) => ExprKind::String(text),
                Token::Parameter(number) => {
                    return self.selectors(Expr { kind: ExprKind::Parameter(number), position });
                }
                _ => return Err(self.unexpected()),
            },
            Token::Word(word)
                if word == "double" || keywords::reservation(word) != Reservation::None =>
            {
                match self.keyword_form()? {
                    Some(kind) => kind,
                    None => return self.named(),
                }
            }
            Token::Word(_) | Token::Quoted(_) => return self.named(),
            Token::Symbol(_) | Token::End => {
                match <[Expr; 1]>::try_from(self.parenthesized(Self::list_or_query)?) {
                    Ok([inner]) => return self.selectors(inner),
                    Err(fields) => self.row(fields)?,
                }
            }
        };
        Ok(Expr { kind, position })
    }

    /// Reads the content of parentheses that can hold a query.
    pub(super) fn expression_or_query(&mut self) -> Result<Expr> {
        let position = self.position();
        let query = match self.at_query_keyword() {
            true => self.query()?,
            // Only what follows `(SELECT …)` tells whether it is an operand or begins a query.
            false => match self.expression()? {
                Expr { kind: ExprKind::Subquery(first), .. } => self.query_from(*first)?,
                other => return Ok(other),
            },
        };
        Ok(Expr { kind: ExprKind::Subquery(query.into()), position })
    }

    pub(super) fn list_or_query(&mut self) -> Result<Vec<Expr>> {
        let mut list = vec![self.expression_or_query()?];
        list.extend(self.after(",", Self::expressions)?.into_iter().flatten());
        Ok(list)
    }

    pub(super) fn expressions(&mut self) -> Result<Vec<Expr>> {
        self.list(Self::expression)
    }

    /// Completes a row, which may be the left side of `OVERLAPS`.
    fn row(&mut self, mut fields: Vec<Expr>) -> Result<ExprKind> {
        if !self.eat("overlaps") {
            return Ok(ExprKind::Row(fields));
        }
        self.eat("row");
        let right = self.parenthesized(Self::expressions)?;
        if fields.len() != 2 || right.len() != 2 {
            return Err(self.error("wrong number of parameters in OVERLAPS expression"));
        }
        fields.extend(right);
        Ok(builtin_call("overlaps", fields))
    }

    /// Reads the subscripts and field selections after an operand.
    fn selectors(&mut self, mut operand: Expr) -> Result<Expr> {
        loop {
            let position = operand.position;
            let kind = if self.eat(". *") {
                ExprKind::Field(operand.into(), None)
            } else if self.eat(".") {
                ExprKind::Field(operand.into(), Some(self.label()?))
            } else if self.eat("[") {
                let bound = |parser: &mut Self, end| {
                    (!parser.at(end)).then(|| parser.expression().map(Box::new)).transpose()
                };
                let kind = match (bound(self, ":")?, self.eat(":")) {
                    (Some(index), false) => ExprKind::Element(operand.into(), index),
                    (lower, _) => {
                        ExprKind::Slice { array: operand.into(), lower, upper: bound(self, "]")? }
                    }
                };
                self.expect("]")?;
                if self.at("[") && matches!(kind, ExprKind::Slice { .. }) {
                    return Err(self.refuse("a multidimensional subscript"));
                }
                kind
            } else {
                return Ok(operand);
            };
            operand = Expr { kind, position };
            self.grow()?;
        }
    }

    /// Reads a column reference, a call, or a literal after the name of its type.
    fn named(&mut self) -> Result<Expr> {
        let position = self.position();
        let is_function = self.peek_at(1).is("(") || matches!(self.peek_at(1), Token::String(_));
        let mut parts = vec![if is_function { self.function_name()? } else { self.identifier()? }];
        while self.eat(".") {
            if self.eat("*") {
                return Ok(Expr { kind: ExprKind::Star(parts), position });
            }
            parts.push(self.label()?);
        }
        let kind = match self.peek() {
            Token::String(_) => self.literal(TypeName {
                position,
                ..TypeName::new(self.qualify(parts)?, Vec::new())
            })?,
            token if token.is("(") => self.call(self.qualify(parts)?)?,
            _ => return self.selectors(Expr { kind: ExprKind::Name(parts), position }),
        };
        Ok(Expr { kind, position })
    }

    fn literal(&mut self, mut name: TypeName) -> Result<ExprKind> {
        let position = self.position();
        let text = Expr { kind: ExprKind::String(self.string()?), position };
        self.interval_fields(&mut name)?;
        Ok(ExprKind::Cast(text.into(), name.into()))
    }

    /// Reads a construct that begins with a keyword, unless the keyword is used as a name.
    fn keyword_form(&mut self) -> Result<Option<ExprKind>> {
        let start = self.mark();
        if let Ok(Some(name)) = self.standard_type(true)
            && matches!(self.peek(), Token::String(_))
        {
            return self.literal(name).map(Some);
        }
        self.reset(start);
        self.refuse_any(&["current_time", "collation for"])?;
        Ok(Some(if self.eat("null") {
            ExprKind::Null
        } else if let Some(value) = self.choose(&[("true", true), ("false", false)]) {
            ExprKind::Bool(value)
        } else if self.eat("default") {
            ExprKind::Default
        } else if self.eat("case") {
            self.case()?
        } else if self.eat("array") {
            self.array()?
        } else if let Some(keyword) =
            (!self.at("current_schema (")).then(|| self.eat_any(VALUE_KEYWORDS)).flatten()
        {
            let has_precision =
                self.at("(") && VALUE_KEYWORDS.iter().take(3).any(|timed| *timed == keyword);
            ExprKind::Keyword(
                keyword,
                has_precision.then(|| self.parenthesized(Self::integer)).transpose()?,
            )
        } else if self.peek_at(1).is("(") {
            return self.keyword_call();
        } else {
            return Ok(None);
        }))
    }

    /// Reads a construct that is written as a keyword and parentheses.
    fn keyword_call(&mut self) -> Result<Option<ExprKind>> {
        if let Some(special) = Special::ALL.into_iter().find(|special| self.eat(special.keyword()))
        {
            return Ok(Some(ExprKind::Special(special, self.parenthesized(Self::expressions)?)));
        }
        let Token::Word(word) = self.peek() else { return Ok(None) };
        let rule: fn(&mut Self) -> Result<ExprKind> = match word.as_str() {
            "cast" => Self::cast,
            "exists" => |parser| Ok(ExprKind::Exists(parser.query()?.into())),
            "extract" => Self::extract,
            "overlay" => Self::overlay,
            "position" => Self::position_in,
            "substring" => Self::substring,
            "trim" => Self::trim,
            "row" => {
                self.advance();
                let fields = if self.eat("( )") {
                    Vec::new()
                } else {
                    self.parenthesized(Self::expressions)?
                };
                return self.row(fields).map(Some);
            }
            _ if word.starts_with("xml") || word == "treat" || word == "normalize" => {
                return Err(self.refuse(&word.to_uppercase()));
            }
            _ => return Ok(None),
        };
        self.advance();
        self.parenthesized(rule).map(Some)
    }

    fn case(&mut self) -> Result<ExprKind> {
        let operand = (!self.at("when")).then(|| self.expression()).transpose()?.map(Box::new);
        let mut branches = Vec::new();
        while branches.is_empty() || self.at("when") {
            self.expect("when")?;
            let condition = self.expression()?;
            self.expect("then")?;
            branches.push((condition, self.expression()?));
        }
        let otherwise = self.after("else", Self::expression)?.map(Box::new);
        self.expect("end")?;
        Ok(ExprKind::Case { operand, branches, otherwise })
    }

    fn array(&mut self) -> Result<ExprKind> {
        if self.at("(") {
            return Ok(ExprKind::ArraySubquery(self.parenthesized(Self::query)?.into()));
        }
        self.expect("[")?;
        if self.at("[") {
            return Err(self.refuse("a multidimensional array"));
        }
        let elements = if self.at("]") { Vec::new() } else { self.expressions()? };
        self.expect("]").map(|()| ExprKind::Array(elements))
    }

    fn cast(&mut self) -> Result<ExprKind> {
        let operand = self.expression()?;
        self.expect("as")?;
        Ok(ExprKind::Cast(operand.into(), self.type_name()?.into()))
    }

    fn extract(&mut self) -> Result<ExprKind> {
        let position = self.position();
        let field = self.string().or_else(|_| self.identifier())?;
        self.expect("from")?;
        Ok(builtin_call(
            "extract",
            vec![Expr { kind: ExprKind::String(field), position }, self.expression()?],
        ))
    }

    fn overlay(&mut self) -> Result<ExprKind> {
        let mut args = self.expressions()?;
        if args.len() == 1 && self.eat("placing") {
            args.push(self.expression()?);
            self.expect("from")?;
            args.push(self.expression()?);
            args.extend(self.after("for", Self::expression)?);
        }
        Ok(builtin_call("overlay", args))
    }

    fn position_in(&mut self) -> Result<ExprKind> {
        let sought = self.restricted_expression()?;
        self.expect("in")?;
        Ok(builtin_call("position", vec![self.restricted_expression()?, sought]))
    }

    fn substring(&mut self) -> Result<ExprKind> {
        let mut args = self.expressions()?;
        let position = self.position();
        match (args.len() == 1).then(|| self.eat_any(&["from", "for", "similar"])).flatten() {
            Some("from") => args.extend(
                [Some(self.expression()?), self.after("for", Self::expression)?]
                    .into_iter()
                    .flatten(),
            ),
            Some("for") => {
                let count = self.expression()?;
                args.extend(match self.after("from", Self::expression)? {
                    Some(start) => [start, count],
                    None => {
                        let count = ExprKind::Cast(
                            count.into(),
                            TypeName::builtin("int4", Vec::new()).into(),
                        );
                        [ExprKind::Number("1".into()), count].map(|kind| Expr { kind, position })
                    }
                });
            }
            Some(_) => {
                args.push(self.expression()?);
                self.expect("escape")?;
                args.push(self.expression()?);
            }
            None => {}
        }
        Ok(builtin_call("substring", args))
    }

    fn trim(&mut self) -> Result<ExprKind> {
        let name = self
            .choose(&[("both", "btrim"), ("leading", "ltrim"), ("trailing", "rtrim")])
            .unwrap_or("btrim");
        let first = if self.at("from") { Vec::new() } else { self.expressions()? };
        let mut args = self.after("from", Self::expressions)?.unwrap_or_default();
        args.extend(first);
        Ok(builtin_call(name, args))
    }

    /// Reads the arguments and clauses of a call.
    fn call(&mut self, name: QualifiedName) -> Result<ExprKind> {
        let start = self.mark();
        if let Ok(modifiers) = self.parenthesized_list(Self::integer)
            && matches!(self.peek(), Token::String(_))
        {
            return self.literal(TypeName::new(name, modifiers));
        }
        self.reset(start);
        let mut call = Box::new(Call::plain(name, Vec::new()));
        self.expect("(")?;
        call.is_star = self.eat("*");
        if !call.is_star && !self.at(")") {
            call.is_distinct = self.eat_any(&["distinct", "all"]) == Some("distinct");
            call.args = self.list(|parser| parser.argument(&mut call.arg_names))?;
            call.order = self.order_by()?;
        }
        self.expect(")")?;
        if self.eat("within group (") {
            call.within_group = self.order_by()?;
            self.expect(if call.within_group.is_empty() { "order" } else { ")" })?;
        }
        if self.eat("filter (") {
            self.expect("where")?;
            call.filter = Some(self.expression()?);
            self.expect(")")?;
        }
        call.over = self.after("over", |parser| match parser.at("(") {
            true => parser.window().map(Over::Window),
            false => parser.identifier().map(Over::Name),
        })?;
        Ok(ExprKind::Call(call))
    }

    fn argument(&mut self, names: &mut Vec<String>) -> Result<Expr> {
        self.refuse_any(&["variadic"])?;
        if self.peek_at(1).is("=>") || self.peek_at(1).is(":=") {
            let name = self.function_name()?;
            if names.contains(&name) {
                return Err(self.error(format!("argument name \"{name}\" used more than once")));
            }
            names.push(name);
            self.advance();
            self.grow()?;
        } else if !names.is_empty() {
            return Err(self.error("positional argument cannot follow named argument"));
        }
        self.expression()
    }
}
