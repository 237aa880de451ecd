//! Compiles bound expressions to the ledger's programs, for `CHECK` constraints and unique indexes.
//!
//! # Invariants
//! - A program gives the result that the engine gives, or fails. Whatever has no such program is
//!   refused, including everything that depends on a setting or on the time.
//! - A `char(n)` value is on the stack without its padding, and an enum's as its label. A program
//!   must be compiled again when the labels change.

use super::expression::volatility;
use crate::error::{Result, SqlError, code};
use crate::values;
use kanjo_expression::is_supported_pattern;
use kanjo_sql_engine::bound::{ColumnId, Expr, ExprKind};
use kanjo_sql_engine::execute;
use kanjo_sql_types::cast::Context;
use kanjo_sql_types::function::{Function, Volatility};
use kanjo_sql_types::{BaseType, Datum, Environment, Modifier, Type};
use kanjo_types::expression::{DEPTH_MAX, DateField, Expression, STEPS_MAX, Step};
use kanjo_types::relation::ColumnType;
use kanjo_types::row::Value;

/// Compiles an expression over the columns of a table.
pub(super) fn compile(expr: &Expr, env: &dyn Environment) -> Result<Expression> {
    let mut compiler = Compiler { steps: Vec::new(), variables: Vec::new(), env };
    compiler.value(expr)?;
    Some(Expression(compiler.steps)).filter(Expression::is_well_formed).ok_or_else(too_long)
}

fn too_long() -> SqlError {
    let message =
        format!("a constraint can have at most {STEPS_MAX} steps, nested {DEPTH_MAX} deep");
    SqlError::new(code::TOO_COMPLEX, message)
}

fn refuse(what: &str) -> SqlError {
    SqlError::not_supported(format!(
        "{what} is not supported in a CHECK constraint or unique index"
    ))
    .hint("every node evaluates it, without an SQL engine")
}

/// The types whose values the ledger treats alike.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Family {
    Integer,
    Numeric,
    Float,
    Text,
    Padded,
    Date,
    Timestamp,
    Time,
    Interval,
    Json,
    Array,
    /// An enum, whose labels can be compared only for equality.
    Enum,
    /// Another type whose values can be compared.
    Ordered(BaseType),
    Other,
}

fn family(ty: Type) -> Family {
    match ty.base {
        BaseType::Enum(_) if ty.is_array => Family::Other,
        BaseType::Enum(_) => Family::Enum,
        _ if ty.is_array => Family::Array,
        BaseType::Int2 | BaseType::Int4 | BaseType::Int8 => Family::Integer,
        BaseType::Numeric => Family::Numeric,
        BaseType::Float4 | BaseType::Float8 => Family::Float,
        BaseType::Text | BaseType::Varchar => Family::Text,
        BaseType::Bpchar => Family::Padded,
        BaseType::Date => Family::Date,
        BaseType::Timestamp => Family::Timestamp,
        BaseType::Time => Family::Time,
        BaseType::Interval => Family::Interval,
        BaseType::Json | BaseType::Jsonb => Family::Json,
        BaseType::Bool | BaseType::Bytea | BaseType::Uuid | BaseType::Timestamptz => {
            Family::Ordered(ty.base)
        }
        _ => Family::Other,
    }
}

fn comparison(operator: &str) -> Option<Step> {
    Some(match operator {
        "=" => Step::Equal,
        "<>" => Step::NotEqual,
        "<" => Step::Less,
        "<=" => Step::LessEqual,
        ">" => Step::Greater,
        ">=" => Step::GreaterEqual,
        _ => return None,
    })
}

fn text(text: &str) -> Step {
    Step::Constant(Value::Text(text.to_owned()))
}

fn integer(value: i32) -> Step {
    Step::Constant(Value::Integer(value.into()))
}

fn boolean(value: bool) -> Step {
    Step::Constant(Value::Boolean(value))
}

/// Returns the steps that follow the arguments of a function, if there are any that compute it.
fn function_steps(name: &str, arguments: &[Family]) -> Option<Vec<Step>> {
    use Family::{
        Array, Date, Float, Integer, Interval, Json, Numeric, Ordered, Padded, Text, Time,
        Timestamp,
    };
    let step = match (name, arguments) {
        ("+", [Integer, Integer] | [Numeric, Numeric] | [Date, Integer] | [Integer, Date])
        | ("+", [Timestamp, Interval] | [Interval, Timestamp]) => Step::Add,
        ("-", [Integer | Date, Integer] | [Numeric, Numeric] | [Date, Date] | [Time, Time])
        | (
            "-",
            [Timestamp, Timestamp | Interval]
            | [Ordered(BaseType::Timestamptz), Ordered(BaseType::Timestamptz)],
        ) => Step::Subtract,
        ("*", [Integer, Integer] | [Numeric, Numeric]) => Step::Multiply,
        ("/", [Integer, Integer] | [Numeric, Numeric]) => Step::Divide,
        ("%" | "mod", [Integer, Integer] | [Numeric, Numeric]) => Step::Remainder,
        ("+", [Integer | Numeric | Float]) => return Some(Vec::new()),
        ("-", [Integer | Numeric | Float]) => Step::Negate,
        ("abs" | "@", [Integer | Numeric | Float]) => Step::Abs,
        ("round", [Numeric]) => return Some(vec![integer(0), Step::Round]),
        ("trunc", [Numeric]) => return Some(vec![integer(0), Step::Truncate]),
        ("round", [Numeric, Integer]) => Step::Round,
        ("trunc", [Numeric, Integer]) => Step::Truncate,
        ("floor", [Numeric]) => Step::Floor,
        ("ceil" | "ceiling", [Numeric]) => Step::Ceiling,
        ("scale", [Numeric]) => Step::Scale,
        ("length" | "char_length" | "character_length", [Text | Padded]) => Step::CharLength,
        ("octet_length", [Text]) | ("length" | "octet_length", [Ordered(BaseType::Bytea)]) => {
            Step::OctetLength
        }
        ("lower", [Text]) => Step::Lower,
        ("upper", [Text]) => Step::Upper,
        ("btrim", [Text]) => {
            return Some(vec![text(" "), Step::TrimStart, text(" "), Step::TrimEnd]);
        }
        ("ltrim", [Text]) => return Some(vec![text(" "), Step::TrimStart]),
        ("rtrim", [Text]) => return Some(vec![text(" "), Step::TrimEnd]),
        ("ltrim", [Text, Text]) => Step::TrimStart,
        ("rtrim", [Text, Text]) => Step::TrimEnd,
        ("||", [Text, Text]) => Step::Concatenate,
        ("strpos" | "position", [Text, Text]) => Step::Position,
        ("starts_with", [Text, Text]) => {
            return Some(vec![Step::Position, integer(1), Step::Equal]);
        }
        ("substr" | "substring", [Text, Integer, Integer]) => Step::Substring,
        ("substr" | "substring", [Text, Integer]) => {
            return Some(vec![Step::Constant(Value::Integer(1 << 32)), Step::Substring]);
        }
        ("cardinality", [Array]) => Step::Cardinality,
        ("json_typeof" | "jsonb_typeof", [Json]) => Step::JsonType,
        _ => return None,
    };
    Some(vec![step])
}

struct Compiler<'a> {
    steps: Vec<Step>,
    /// The values that enclosing `Let` expressions have named.
    variables: Vec<(ColumnId, &'a Expr)>,
    env: &'a dyn Environment,
}

impl<'a> Compiler<'a> {
    fn push(&mut self, steps: impl IntoIterator<Item = Step>) -> Result<()> {
        self.steps.extend(steps);
        if self.steps.len() > STEPS_MAX { Err(too_long()) } else { Ok(()) }
    }

    /// Evaluates an expression that depends on no column, or refuses it if it can change.
    fn constant(&self, expr: &Expr) -> Result<Option<Datum>> {
        let mut has_columns = false;
        expr.walk(&mut |expr| has_columns |= matches!(expr.kind, ExprKind::Column(_)));
        if !has_columns && volatility(expr) != Volatility::Immutable {
            return Err(refuse("a value that can change, such as the current date or time,"));
        }
        (!has_columns).then(|| execute::evaluate(expr, &[], self.env)).transpose()
    }

    fn value(&mut self, expr: &'a Expr) -> Result<()> {
        self.env.check_interrupt()?;
        if let Some(constant) = self.constant(expr)? {
            let value = values::scalar_value(&constant, expr.ty == Type::JSON)
                .map_err(|_| refuse("this constant"))?;
            return self.push([Step::Constant(value)]);
        }
        match &expr.kind {
            ExprKind::Column(id) => {
                match self.variables.iter().find(|(variable, _)| variable == id) {
                    Some(&(_, value)) => self.value(value),
                    None => self.push(u16::try_from(id.0).map(Step::Column)),
                }
            }
            ExprKind::Let { id, value, body } => {
                self.variables.push((*id, value));
                self.value(body)
            }
            ExprKind::Cast { operand, context, .. } => self.cast(operand, expr, *context),
            ExprKind::Call { function, args, .. } => self.call(function, args, expr.ty),
            ExprKind::And(operands) => self.chain(operands, &Step::And, Self::value),
            ExprKind::Or(operands) => self.chain(operands, &Step::Or, Self::value),
            ExprKind::Coalesce(operands) => self.chain(operands, &Step::Coalesce, Self::value),
            ExprKind::Not(operand) => self.unary(operand, [Step::Not]),
            ExprKind::IsNull { operand, is_negated } => {
                self.unary(operand, [Step::IsNull].into_iter().chain(not(*is_negated)))
            }
            ExprKind::IsBool { operand, value, is_negated } => self.unary(
                operand,
                [boolean(*value), Step::IsDistinct].into_iter().chain(not(!*is_negated)),
            ),
            ExprKind::IsDistinct { left, right, .. } => self.compare(left, right, Step::IsDistinct),
            ExprKind::NullIf { left, right, .. } => {
                self.compare(left, right, Step::Equal)?;
                self.push([Step::Constant(Value::Null)])?;
                self.unary(left, [Step::Case])
            }
            ExprKind::Quantified { operator, left, array, is_all } => {
                self.quantified(operator.name, left, array, *is_all)
            }
            ExprKind::Case { branches, otherwise } => {
                branches
                    .iter()
                    .flat_map(|(condition, result)| [condition, result])
                    .try_for_each(|it| self.value(it))?;
                self.unary(otherwise, branches.iter().map(|_| Step::Case))
            }
            ExprKind::Extreme { args, is_greatest } => self.extreme(args, *is_greatest),
            _ => Err(refuse("an expression with arrays, rows or collations")),
        }
    }

    /// Returns the steps of an expression, for a program that needs its value more than once.
    fn steps_of(&mut self, expr: &'a Expr) -> Result<Vec<Step>> {
        let start = self.steps.len();
        self.value(expr).map(|()| self.steps.split_off(start))
    }

    /// Compiles `left` or `right`. A negative length counts the characters to leave out.
    fn text_end(&mut self, subject: &'a Expr, length: &'a Expr, is_left: bool) -> Result<()> {
        use Step::{Add, Case, CharLength, GreaterEqual, Substring, Subtract};
        let (text, n, one) =
            (&self.steps_of(subject)?[..], &self.steps_of(length)?[..], &[integer(1)][..]);
        let size = &[text, &[CharLength]].concat()[..];
        let (taken, left_out) = match is_left {
            true => ([one, n].concat(), [one, n, &[Add], size].concat()),
            false => (
                [size, n, &[Subtract], one, &[Add], n].concat(),
                [one, n, &[Subtract], size].concat(),
            ),
        };
        self.push([n, &[integer(0), GreaterEqual]].concat())?;
        self.push([text, &taken, &[Substring], text, &left_out, &[Substring, Case]].concat())
    }

    /// Compiles `sign` of a numeric, or of an integer that has been cast to a float.
    fn sign(&mut self, operand: &'a Expr, result: Type) -> Result<()> {
        let number = |text: &str| Step::Constant(Value::Numeric(text.to_owned()));
        let float = |value: f64| Step::Constant(Value::Float(value.to_bits()));
        let (operand, signs) = match &operand.kind {
            _ if result == Type::NUMERIC => (operand, ["-1", "0", "1"].map(number)),
            ExprKind::Cast { operand, .. } if family(operand.ty) == Family::Integer => {
                (&**operand, [-1.0, 0.0, 1.0].map(float))
            }
            _ => return Err(refuse("sign(double precision)")),
        };
        let tests = [(Step::Less, "0"), (Step::Equal, "0"), (Step::NotEqual, "NaN")];
        for ((test, bound), sign) in tests.into_iter().zip(signs) {
            self.unary(operand, [number(bound), test, sign])?;
        }
        // What remains is NULL or NaN, which is its own sign.
        self.unary(operand, [Step::Case, Step::Case, Step::Case])
    }

    /// Compiles `date_trunc` of a `timestamp` to a day or a month.
    fn truncated(&mut self, unit: &str, source: &'a Expr) -> Result<()> {
        self.unary(source, [Step::Cast(ColumnType::Date)])?;
        match unit.to_ascii_lowercase().as_str() {
            "day" => {}
            "month" => self.unary(
                source,
                [Step::Extract(DateField::Day), Step::Subtract, integer(1), Step::Add],
            )?,
            _ => return Err(refuse(&format!("date_trunc('{unit}')"))),
        }
        self.push([Step::Cast(ColumnType::Timestamp(None))])
    }

    fn unary(&mut self, operand: &'a Expr, steps: impl IntoIterator<Item = Step>) -> Result<()> {
        self.value(operand).and_then(|()| self.push(steps))
    }

    /// Compiles one or more items, and combines them from left to right.
    fn chain<T>(
        &mut self,
        items: &'a [T],
        step: &Step,
        mut item: impl FnMut(&mut Self, &'a T) -> Result<()>,
    ) -> Result<()> {
        items.iter().enumerate().try_for_each(|(index, next)| {
            item(self, next).and_then(|()| self.push((index > 0).then(|| step.clone())))
        })
    }

    /// Compiles `GREATEST` or `LEAST` as `CASE WHEN a >= b OR b IS NULL THEN a ELSE b END`.
    fn extreme(&mut self, args: &'a [Expr], is_greatest: bool) -> Result<()> {
        let (start, keeps) =
            (self.steps.len(), if is_greatest { Step::GreaterEqual } else { Step::LessEqual });
        for next in args {
            check_comparable(family(next.ty), family(next.ty), next.ty, next.ty)?;
            if family(next.ty) == Family::Enum {
                return Err(refuse("GREATEST or LEAST of an enum"));
            }
            let best = self.steps.get(start..).unwrap_or_default().to_vec();
            self.value(next)?;
            if !best.is_empty() {
                self.push([keeps.clone()])?;
                self.unary(next, [Step::IsNull, Step::Or].into_iter().chain(best))?;
                self.unary(next, [Step::Case])?;
            }
        }
        Ok(())
    }

    fn cast(&mut self, operand: &'a Expr, cast: &Expr, context: Context) -> Result<()> {
        let unsupported =
            || refuse(&format!("a cast from {} to {}", operand.ty, cast.ty.format(cast.modifier)));
        let kind = values::new_column("", cast.ty, cast.modifier).map_err(|_| unsupported())?.kind;
        let is_plain = cast.modifier == Modifier::None;
        let step = match (family(operand.ty), family(cast.ty)) {
            _ if operand.ty == cast.ty && is_plain => None,
            (Family::Text | Family::Padded | Family::Enum, Family::Text) if is_plain => None,
            (Family::Float, _) if cast.ty == Type::FLOAT8 => None,
            // Other contexts fail on a long text, rather than truncate it.
            (
                Family::Text | Family::Padded | Family::Integer | Family::Numeric,
                Family::Text | Family::Padded,
            ) if is_plain || context == Context::Explicit => Some(kind),
            (Family::Integer | Family::Numeric, Family::Integer | Family::Numeric)
            | (Family::Ordered(BaseType::Bool), Family::Integer)
            | (Family::Date, Family::Timestamp)
            | (Family::Timestamp, Family::Date) => Some(kind),
            _ => return Err(unsupported()),
        };
        self.unary(operand, step.map(Step::Cast))
    }

    /// Compiles a value, and converts a date to a timestamp if it is combined with another type.
    fn widened(&mut self, expr: &'a Expr, other: Type) -> Result<Family> {
        if expr.ty == Type::DATE && matches!(other, Type::TIMESTAMP | Type::INTERVAL) {
            return self
                .unary(expr, [Step::Cast(ColumnType::Timestamp(None))])
                .map(|()| Family::Timestamp);
        }
        self.value(expr).map(|()| family(expr.ty))
    }

    /// Compiles the place of an enum's value in the order of its type.
    fn rank(&mut self, expr: &'a Expr, oid: u32) -> Result<()> {
        let rank = |rank| Step::Constant(Value::Integer(rank));
        if let Some(Datum::Enum(label)) = self.constant(expr)? {
            return self.push([rank(label.rank)]);
        }
        // A chain of `coalesce` keeps the stack shallow, unlike one `CASE`.
        self.push([Step::Constant(Value::Null)])?;
        self.env.enum_labels(oid)?.all().iter().try_for_each(|label| {
            let (is_label, null) = ([text(&label.text), Step::Equal], Step::Constant(Value::Null));
            self.unary(expr, is_label)?;
            self.push([rank(label.rank), null, Step::Case, Step::Coalesce])
        })
    }

    fn compare(&mut self, left: &'a Expr, right: &'a Expr, step: Step) -> Result<()> {
        if let Some(oid) = left.ty.enum_oid().filter(|_| !left.ty.is_array)
            && !matches!(step, Step::Equal | Step::NotEqual | Step::IsDistinct)
        {
            self.rank(left, oid)?;
            return self.rank(right, oid).and_then(|()| self.push([step]));
        }
        let left_family = self.widened(left, right.ty)?;
        let right_family = self.widened(right, left.ty)?;
        check_comparable(left_family, right_family, left.ty, right.ty)
            .and_then(|()| self.push([step]))
    }

    fn quantified(
        &mut self,
        operator: &str,
        left: &'a Expr,
        array: &'a Expr,
        is_all: bool,
    ) -> Result<()> {
        let element = array.ty.element_or_self();
        if let Some(Datum::Array(list)) = self.constant(array)?
            && !list.elements.is_empty()
            && operator == if is_all { "<>" } else { "=" }
        {
            check_comparable(family(left.ty), family(element), left.ty, element)?;
            let list = list.elements.iter().map(|element| values::scalar_value(element, false));
            return self.unary(
                left,
                [Step::In(list.collect::<Result<_>>()?)].into_iter().chain(not(is_all)),
            );
        }
        let (Some(step), ExprKind::Array(list)) = (comparison(operator), &array.kind) else {
            return Err(refuse("ANY or ALL over anything but a list"));
        };
        let join = if is_all { Step::And } else { Step::Or };
        self.push([boolean(is_all)])?;
        list.iter().try_for_each(|right| {
            self.compare(left, right, step.clone()).and_then(|()| self.push([join.clone()]))
        })
    }

    fn call(&mut self, function: &Function, args: &'a [Expr], result: Type) -> Result<()> {
        let name = function.name;
        let unsupported = || {
            let types: Vec<_> = args.iter().map(|argument| argument.ty.to_string()).collect();
            match &types[..] {
                [left, right] if !name.starts_with(char::is_alphabetic) => {
                    refuse(&format!("the operator {left} {name} {right}"))
                }
                _ => refuse(&format!("{name}({})", types.join(", "))),
            }
        };
        match (name, comparison(name), args) {
            _ if function.volatility != Volatility::Immutable => Err(unsupported().hint(
                "its result depends on the session; cast a date to timestamp to avoid TimeZone",
            )),
            (_, Some(step), [left, right]) => self.compare(left, right, step),
            ("~~" | "!~~" | "~~*" | "!~~*" | "~" | "!~" | "~*" | "!~*", _, [subject, pattern]) => {
                self.matching(name, subject, pattern)
            }
            ("extract", _, [field, source])
                if matches!(source.ty, Type::DATE | Type::TIMESTAMP) =>
            {
                let Some(Datum::Text(field)) = self.constant(field)? else {
                    return Err(unsupported());
                };
                let field = match field.to_ascii_lowercase().as_str() {
                    "year" => DateField::Year,
                    "month" => DateField::Month,
                    "day" => DateField::Day,
                    "dow" => DateField::DayOfWeek,
                    _ => return Err(refuse(&format!("EXTRACT({field})"))),
                };
                self.unary(source, [Step::Extract(field), Step::Cast(ColumnType::Numeric(None))])
            }
            ("left" | "right", _, [subject, length]) => {
                self.text_end(subject, length, name == "left")
            }
            ("sign", _, [operand]) => self.sign(operand, result),
            ("date_trunc", _, [unit, source]) if source.ty == Type::TIMESTAMP => {
                let Some(Datum::Text(unit)) = self.constant(unit)? else {
                    return Err(unsupported());
                };
                self.truncated(&unit, source)
            }
            ("num_nulls" | "num_nonnulls", _, [_, ..]) => {
                self.chain(args, &Step::Add, |compiler, argument| {
                    let steps = [Step::IsNull].into_iter().chain(not(name == "num_nonnulls"));
                    compiler.unary(argument, steps.chain([Step::Cast(ColumnType::Integer)]))
                })
            }
            _ => {
                let families = args
                    .iter()
                    .map(|argument| self.widened(argument, result))
                    .collect::<Result<Vec<_>>>()?;
                self.push(function_steps(name, &families).ok_or_else(unsupported)?)?;
                // The ledger's integers have 64 bits.
                let narrower =
                    [(Type::INT2, ColumnType::Smallint), (Type::INT4, ColumnType::Integer)];
                self.push(
                    narrower
                        .into_iter()
                        .filter(|(ty, _)| *ty == result)
                        .map(|(_, kind)| Step::Cast(kind)),
                )
            }
        }
    }

    /// Compiles `LIKE`, `ILIKE` or a regular expression match, given by its operator.
    fn matching(&mut self, operator: &str, subject: &'a Expr, pattern: &'a Expr) -> Result<()> {
        let ignore_case = operator.ends_with('*');
        let padding = match (family(subject.ty), subject.modifier) {
            (Family::Text, _) => None,
            (Family::Padded, Modifier::Length(length)) => {
                Some(Step::Pad(u16::try_from(length).map_err(|_| too_long())?))
            }
            _ => return Err(refuse(&format!("the operator {operator} on {}", subject.ty))),
        };
        self.unary(subject, padding)?;
        if operator.contains("~~") {
            let lower = ignore_case.then_some(Step::Lower);
            self.push(lower.clone())?;
            self.unary(pattern, lower.into_iter().chain([Step::Like]))?;
        } else {
            let Some(Datum::Text(pattern)) = self.constant(pattern)? else {
                return Err(refuse("a regular expression that is not constant"));
            };
            if !is_supported_pattern(&pattern) {
                return Err(refuse(&format!("the regular expression '{pattern}'")));
            }
            self.push([Step::Matches { pattern: pattern.to_string(), ignore_case }])?;
        }
        self.push(not(operator.starts_with('!')))
    }
}

fn not(is_negated: bool) -> Option<Step> {
    is_negated.then_some(Step::Not)
}

fn check_comparable(left: Family, right: Family, left_type: Type, right_type: Type) -> Result<()> {
    match left == right && !matches!(left, Family::Json | Family::Array | Family::Other) {
        true => Ok(()),
        false => Err(refuse(&format!("a comparison of {left_type} with {right_type}"))),
    }
}
