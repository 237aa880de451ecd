//! Operators, by precedence climbing (section 4.1.6).

use super::Parser;
use super::ast::{Call, Expr, ExprKind, Position};
use crate::catalog::QualifiedName;
use kanjo_sql_types::Result;

/// The levels of precedence, lowest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Lowest,
    Or,
    And,
    Not,
    Is,
    Comparison,
    Like,
    Other,
    Sum,
    Product,
    Power,
    TimeZone,
    Collate,
    Sign,
    Cast,
}

/// The operators that are written as keywords, and are not allowed in a restricted expression.
const KEYWORD_OPERATORS: &[(&str, Level)] = &[
    ("and", Level::And),
    ("or", Level::Or),
    ("is", Level::Is),
    ("isnull", Level::Is),
    ("notnull", Level::Is),
    ("in", Level::Like),
    ("like", Level::Like),
    ("ilike", Level::Like),
    ("between", Level::Like),
    ("similar to", Level::Like),
    ("not in", Level::Like),
    ("not like", Level::Like),
    ("not ilike", Level::Like),
    ("not between", Level::Like),
    ("not similar to", Level::Like),
    ("at time zone", Level::TimeZone),
    ("collate", Level::Collate),
];

/// Returns a call of a function of `pg_catalog`, for which SQL has its own syntax.
pub(super) fn builtin_call(name: &str, args: Vec<Expr>) -> ExprKind {
    let name = QualifiedName { schema: Some("pg_catalog".into()), name: name.into() };
    ExprKind::Call(Box::new(Call::plain(name, args)))
}

impl Parser {
    /// Reads an expression.
    pub fn expression(&mut self) -> Result<Expr> {
        self.operand(Level::Lowest, false)
    }

    /// Reads an expression that ends before `AND`, `NOT`, `IN`, `COLLATE` and the like, as in a
    /// column's `DEFAULT`.
    pub fn restricted_expression(&mut self) -> Result<Expr> {
        self.operand(Level::Lowest, true)
    }

    /// Reads an expression whose operators have a higher precedence than `floor`.
    fn operand(&mut self, floor: Level, is_restricted: bool) -> Result<Expr> {
        self.nested(|parser| {
            let mut left = parser.prefix(is_restricted)?;
            while let Some(level) = parser.level(is_restricted).filter(|level| *level > floor) {
                let position = parser.position();
                left = Expr { kind: parser.infix(left, level, is_restricted)?, position };
                parser.grow()?;
            }
            Ok(left)
        })
    }

    /// Reads the right operand of an operator. Comparisons do not associate.
    fn right(&mut self, level: Level, is_restricted: bool) -> Result<Expr> {
        let right = self.operand(level, is_restricted)?;
        match matches!(level, Level::Is | Level::Comparison | Level::Like)
            && self.level(is_restricted) == Some(level)
        {
            true => Err(self.unexpected()),
            false => Ok(right),
        }
    }

    /// Returns the precedence of the infix or postfix operator that follows.
    fn level(&self, is_restricted: bool) -> Option<Level> {
        Some(match self.peek().operator() {
            Some("=" | "<" | ">" | "<=" | ">=" | "<>") => Level::Comparison,
            Some("+" | "-") => Level::Sum,
            Some("*" | "/" | "%") => Level::Product,
            Some("^") => Level::Power,
            Some(_) => Level::Other,
            None if self.peek().is(",") || self.peek().is(")") => return None,
            None if self.at("::") => Level::Cast,
            None if self.at("operator (") => Level::Other,
            None if is_restricted => {
                (self.at("is distinct") || self.at("is not distinct")).then_some(Level::Is)?
            }
            None => KEYWORD_OPERATORS.iter().find(|(pattern, _)| self.at(pattern))?.1,
        })
    }

    fn prefix(&mut self, is_restricted: bool) -> Result<Expr> {
        let position = self.position();
        let kind = if !is_restricted && self.eat("not") {
            ExprKind::Not(self.operand(Level::Not, false)?.into())
        } else if let Some(sign) = self.eat_any(&["-", "+"]) {
            // A sign is part of a number, so that -2147483648 is an integer.
            match self.operand(Level::Sign, is_restricted)? {
                Expr { kind: ExprKind::Number(digits), .. } if sign == "-" => ExprKind::Number(
                    digits.strip_prefix('-').map_or_else(|| format!("-{digits}"), str::to_owned),
                ),
                operand => ExprKind::Prefix(sign.into(), operand.into()),
            }
        } else if self.level(true) == Some(Level::Other) {
            ExprKind::Prefix(self.operator()?, self.operand(Level::Other, is_restricted)?.into())
        } else {
            return self.primary();
        };
        Ok(Expr { kind, position })
    }

    /// Reads a symbol or `OPERATOR(pg_catalog.symbol)`.
    fn operator(&mut self) -> Result<String> {
        let is_wrapped = self.eat("operator (");
        if is_wrapped && self.peek_at(1).is(".") {
            if self.identifier()? != "pg_catalog" {
                return Err(self.refuse("an operator outside pg_catalog"));
            }
            self.advance();
        }
        let symbol = self.peek().operator().ok_or_else(|| self.unexpected())?.to_owned();
        self.advance();
        if is_wrapped {
            self.expect(")")?;
        }
        Ok(symbol)
    }

    fn infix(&mut self, left: Expr, level: Level, is_restricted: bool) -> Result<ExprKind> {
        match level {
            Level::Or | Level::And => {
                let mut operands = vec![left];
                while self.eat(if level == Level::Or { "or" } else { "and" }) {
                    operands.push(self.operand(level, false)?);
                }
                Ok(if level == Level::Or {
                    ExprKind::Or(operands)
                } else {
                    ExprKind::And(operands)
                })
            }
            Level::Is => self.is_test(left, is_restricted),
            Level::Like => self.membership(left),
            Level::TimeZone => {
                self.expect("at time zone")?;
                Ok(builtin_call("timezone", vec![self.operand(level, false)?, left]))
            }
            Level::Collate => {
                self.advance();
                Ok(ExprKind::Collate(left.into(), self.qualified_name()?))
            }
            Level::Cast => {
                self.advance();
                Ok(ExprKind::Cast(left.into(), self.type_name()?.into()))
            }
            _ => {
                let operator = self.operator()?;
                self.right_side(operator, left, level, is_restricted)
            }
        }
    }

    /// Reads what follows a binary operator: an operand, `ANY (…)` or `ALL (…)`.
    fn right_side(
        &mut self,
        operator: String,
        left: Expr,
        level: Level,
        is_restricted: bool,
    ) -> Result<ExprKind> {
        let Some(is_all) = self.choose(&[("any", false), ("some", false), ("all", true)]) else {
            return Ok(ExprKind::Infix(
                operator,
                left.into(),
                self.right(level, is_restricted)?.into(),
            ));
        };
        let right = self.parenthesized(Self::expression_or_query)?.into();
        Ok(ExprKind::Quantified { operator, left: left.into(), right, is_all })
    }

    fn is_test(&mut self, left: Expr, is_restricted: bool) -> Result<ExprKind> {
        let (position, operand) = (self.position(), Box::new(left));
        if let Some(is_negated) = self.choose(&[("isnull", false), ("notnull", true)]) {
            return Ok(ExprKind::IsNull { operand, is_negated });
        }
        self.expect("is")?;
        let is_negated = self.eat("not");
        if self.eat("null") {
            return Ok(ExprKind::IsNull { operand, is_negated });
        }
        if let Some(value) =
            self.choose(&[("true", Some(true)), ("false", Some(false)), ("unknown", None)])
        {
            return Ok(ExprKind::IsBool { operand, value, is_negated });
        }
        self.refuse_any(&["document", "normalized", "nfc", "nfd", "nfkc", "nfkd"])?;
        self.expect("distinct from")?;
        let test = ExprKind::IsDistinct(operand, self.right(Level::Is, is_restricted)?.into());
        Ok(negate_if(is_negated, test, position))
    }

    /// Reads `[NOT]` `IN`, `BETWEEN`, `LIKE`, `ILIKE` or `SIMILAR TO`.
    fn membership(&mut self, left: Expr) -> Result<ExprKind> {
        let position = self.position();
        let is_negated = self.eat("not");
        if self.eat("in") {
            let mut list = self.parenthesized(Self::list_or_query)?;
            let is_query = matches!(list.as_slice(), [Expr { kind: ExprKind::Subquery(_), .. }]);
            let Some(query) = list.pop_if(|_| is_query) else {
                return Ok(ExprKind::In { operand: left.into(), list, is_negated });
            };
            let test = ExprKind::Quantified {
                operator: "=".into(),
                left: left.into(),
                right: query.into(),
                is_all: false,
            };
            return Ok(negate_if(is_negated, test, position));
        }
        if self.eat("between") {
            let is_symmetric = self.eat_any(&["symmetric", "asymmetric"]) == Some("symmetric");
            let low = self.restricted_expression()?;
            self.expect("and")?;
            let operands = Box::new([left, low, self.right(Level::Like, false)?]);
            return Ok(ExprKind::Between { operands, is_symmetric, is_negated });
        }
        let symbol = self
            .choose(&[("like", "~~"), ("ilike", "~~*"), ("similar to", "~")])
            .ok_or_else(|| self.unexpected())?;
        let operator = format!("{}{symbol}", if is_negated { "!" } else { "" });
        match self.right_side(operator, left, Level::Like, false)? {
            ExprKind::Infix(operator, left, pattern) if symbol == "~" || self.at("escape") => {
                let escape = self.after("escape", |parser| parser.right(Level::Like, false))?;
                let function = if symbol == "~" { "similar_to_escape" } else { "like_escape" };
                let kind = builtin_call(function, [*pattern].into_iter().chain(escape).collect());
                Ok(ExprKind::Infix(operator, left, Expr { kind, position }.into()))
            }
            _ if symbol == "~" => Err(self.error("SIMILAR TO does not take ANY or ALL")),
            test => Ok(test),
        }
    }
}

fn negate_if(is_negated: bool, kind: ExprKind, position: Position) -> ExprKind {
    if is_negated { ExprKind::Not(Expr { kind, position }.into()) } else { kind }
}
