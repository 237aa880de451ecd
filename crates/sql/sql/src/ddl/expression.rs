//! Compiles CHECK and DEFAULT expressions from the parser's syntax tree to the ledger's stack
//! machine steps.
//!
//! As in PostgreSQL, a string literal takes its type from its context: `status = 'a'` compares
//! text, and `day = '2026-01-31'` compares dates. Implicit casts are inserted where needed: for a
//! date next to a timestamp, and for mixed numeric types in `coalesce`.

use super::literal;
use super::steps::{
    TypedSteps, arithmetic, can_compare, check_comparable, coalesce, constant, is_text, negated,
    no_operator, or_else, scale_of, step, too_long,
};
use super::types::{column_type, type_text};
use super::{fold, state, truncated};
use crate::error::{SqlError, code};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr,
    FunctionArguments, Ident, UnaryOperator, Value as Token,
};
use kanjo_ledger::ops::tables::expression::{
    DefaultInputs, WorkBudget, check_condition, check_default, evaluate,
};
use kanjo_types::expression::{Expression, Step};
use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::{Column, ColumnType, Definition, PRECISION_MAX};
use kanjo_types::row::Value;

/// Maximum nesting depth. Any deeper expression would also exceed the limit on steps.
const LEVELS_MAX: usize = 160;
/// Longer IN lists are split and joined by OR, because all values of one list are on the stack at
/// once.
const IN_LIST_MAX: usize = 24;

type Result<T> = std::result::Result<T, SqlError>;

/// An expression whose type may still depend on its context.
enum Term {
    Typed(TypedSteps),
    /// A string literal, and whether it was in parentheses.
    StringLiteral(String, bool),
    Null,
}

/// The compiler for one CHECK or DEFAULT expression.
#[derive(Clone, Copy)]
struct Compiler<'a> {
    /// The table's definition and name; `None` in a DEFAULT, which cannot reference columns.
    table: Option<(&'a Definition, &'a str)>,
}

/// Compiles the expression of a CHECK constraint.
pub(super) fn compile_check(
    expr: &Expr,
    definition: &Definition,
    table: &str,
) -> Result<Expression> {
    let compiler = Compiler { table: Some((definition, table)) };
    let typed_steps = compiler.resolved(expr, 0, ColumnType::Boolean)?;
    if typed_steps.kind != ColumnType::Boolean {
        let kind = type_text(typed_steps.kind);
        let message = format!("argument of CHECK must be type boolean, not type {kind}");
        return Err(SqlError::new(code::TYPE_MISMATCH, message));
    }
    let expression = Expression(typed_steps.steps);
    check_condition(&expression, definition).map_err(|_| invalid_check(expr))?;
    Ok(expression)
}

/// Compiles a column's default. Returns `None` for `NULL`, which means no default.
pub(super) fn compile_default(
    expr: &Expr,
    column: &str,
    kind: ColumnType,
) -> Result<Option<Expression>> {
    let compiler = Compiler { table: None };
    let typed_steps = match compiler.term(expr, 0)? {
        Term::Null => return Ok(None),
        // Validate the length and syntax now rather than at the first insert.
        Term::StringLiteral(text, _) => match literal::parse_value(kind, &text)? {
            Value::Text(text) => constant(ColumnType::Text(None), Value::Text(text)),
            value => constant(kind, value),
        },
        Term::Typed(typed_steps) => typed_steps,
    };
    let found = typed_steps.kind;
    let expression = Expression(typed_steps.steps);
    let fits = check_default(&expression, kind);
    fits.map_err(|_| {
        let (kind, found) = (type_text(kind), type_text(found));
        let message = format!(
            "column \"{column}\" is of type {kind} but default expression is of type {found}"
        );
        SqlError::new(code::TYPE_MISMATCH, message)
    })?;
    if is_constant(&expression) {
        value_as(&expression, kind, &DefaultInputs::default())?;
    }
    Ok(Some(expression))
}

/// Evaluates a column's default and casts it to the column's type. Returns null if there is no
/// default.
///
/// # Errors
/// 22003, 22012 or 22001 if the arithmetic or the cast fails.
pub(crate) fn default_value(column: &Column, given: &DefaultInputs) -> Result<Value> {
    match &column.default {
        Some(expression) => value_as(expression, column.kind, given),
        None => Ok(Value::Null),
    }
}

/// Returns whether an expression always has the same value.
pub(super) fn is_constant(expression: &Expression) -> bool {
    let given = |step: &Step| matches!(step, Step::Now | Step::NewUuid | Step::CurrentUser);
    !expression.0.iter().any(given)
}

fn value_as(expression: &Expression, kind: ColumnType, given: &DefaultInputs) -> Result<Value> {
    let mut steps = expression.0.clone();
    steps.push(Step::Cast(kind));
    let value = evaluate(&Expression(steps), None, given, &WorkBudget::default());
    value.map_err(|result| literal::evaluation_error(result, kind))
}

fn invalid_check(expr: &Expr) -> SqlError {
    let text = truncated(&expr.to_string());
    SqlError::new(state::INVALID_TABLE_DEFINITION, format!("the ledger cannot evaluate ({text})"))
}

fn unsupported(what: &str) -> SqlError {
    SqlError::not_supported(format!("{what} is not supported in CHECK and DEFAULT")).hint(
        "supported: + - * / %, comparisons, AND, OR, NOT, IS NULL, BETWEEN, IN, LIKE, \
            CAST, coalesce, lower, upper, length; in DEFAULT also now(), gen_random_uuid(), \
            CURRENT_USER",
    )
}

/// Parses a string literal that is used with a value of type `kind`.
fn typed_literal(text: &str, kind: ColumnType) -> Result<TypedSteps> {
    match kind {
        // The other operand's length and precision do not constrain the literal.
        ColumnType::Text(_) => {
            let kind = ColumnType::Text(None);
            Ok(constant(kind, literal::parse_value(kind, text)?))
        }
        ColumnType::Numeric { .. } => {
            let wide = ColumnType::Numeric { precision: PRECISION_MAX, scale: 0 };
            literal::parse_value(wide, text)?;
            let (kind, value) = literal::number(text.trim())?;
            Ok(constant(kind, value))
        }
        _ => Ok(constant(kind, literal::parse_value(kind, text)?)),
    }
}

fn resolve_type(term: Term, kind: ColumnType) -> Result<TypedSteps> {
    match term {
        Term::Typed(typed_steps) => Ok(typed_steps),
        Term::StringLiteral(text, _) => typed_literal(&text, kind),
        Term::Null => Ok(constant(kind, Value::Null)),
    }
}

/// Gives untyped literals the type of the first typed term, and casts dates to timestamps if any
/// term is a timestamp.
fn unify(terms: Vec<Term>) -> Result<Vec<TypedSteps>> {
    let kinds = terms.iter().filter_map(|term| match term {
        Term::Typed(typed_steps) => Some(typed_steps.kind),
        _ => None,
    });
    let first = kinds.clone().next().unwrap_or(ColumnType::Text(None));
    let has_timestamp = kinds.clone().any(|kind| kind == ColumnType::Timestamptz);
    let first =
        if has_timestamp && first == ColumnType::Date { ColumnType::Timestamptz } else { first };
    let resolved = terms.into_iter().map(|term| {
        let typed_steps = resolve_type(term, first)?;
        if has_timestamp && typed_steps.kind == ColumnType::Date {
            let kind = ColumnType::Timestamptz;
            return step(vec![typed_steps], Step::Cast(kind), kind);
        }
        Ok(typed_steps)
    });
    resolved.collect()
}

impl Compiler<'_> {
    fn resolved(self, expr: &Expr, level: usize, kind: ColumnType) -> Result<TypedSteps> {
        resolve_type(self.term(expr, level)?, kind)
    }

    fn resolved_all<'e>(
        self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        level: usize,
    ) -> Result<Vec<TypedSteps>> {
        let terms: Result<Vec<Term>> =
            exprs.into_iter().map(|expr| self.term(expr, level)).collect();
        unify(terms?)
    }

    fn term(self, expr: &Expr, level: usize) -> Result<Term> {
        if level > LEVELS_MAX {
            return Err(too_long());
        }
        let level = level + 1;
        let typed_steps = match expr {
            Expr::Nested(inner) => {
                return Ok(match self.term(inner, level)? {
                    Term::StringLiteral(text, _) => Term::StringLiteral(text, true),
                    term => term,
                });
            }
            Expr::Value(value) => return token(&value.value),
            Expr::Identifier(name) => self.column(name)?,
            Expr::CompoundIdentifier(names) => self.qualified(names)?,
            Expr::BinaryOp { left, op, right } => self.binary(left, op, right, level)?,
            Expr::UnaryOp { op, expr } => self.unary(*op, expr, level)?,
            Expr::Cast {
                kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, ..
            } => self.cast(expr, data_type, level)?,
            Expr::TypedString(typed) => {
                let kind = column_type(&typed.data_type)?;
                match token(&typed.value.value)? {
                    Term::StringLiteral(text, _) => {
                        constant(kind, literal::parse_value(kind, &text)?)
                    }
                    _ => return Err(unsupported(&truncated(&expr.to_string()))),
                }
            }
            Expr::Function(function) => self.function(function, level)?,
            _ => self.predicate(expr, level)?,
        };
        Ok(Term::Typed(typed_steps))
    }

    /// Compiles a predicate.
    fn predicate(self, expr: &Expr, level: usize) -> Result<TypedSteps> {
        let boolean = ColumnType::Boolean;
        let condition_operand = |inner: &Expr| self.condition_operand(inner, level);
        match expr {
            Expr::IsNull(inner) | Expr::IsNotNull(inner) => {
                let inner = self.resolved(inner, level, ColumnType::Text(None))?;
                negated(
                    step(vec![inner], Step::IsNull, boolean)?,
                    matches!(expr, Expr::IsNotNull(_)),
                )
            }
            Expr::IsUnknown(inner) => step(vec![condition_operand(inner)?], Step::IsNull, boolean),
            Expr::IsNotUnknown(inner) => {
                negated(step(vec![condition_operand(inner)?], Step::IsNull, boolean)?, true)
            }
            Expr::IsTrue(inner) => or_else(condition_operand(inner)?, false),
            Expr::IsNotTrue(inner) => negated(or_else(condition_operand(inner)?, false)?, true),
            Expr::IsFalse(inner) => negated(or_else(condition_operand(inner)?, true)?, true),
            Expr::IsNotFalse(inner) => or_else(condition_operand(inner)?, true),
            Expr::Between { expr, negated: not, low, high } => {
                let all = self.resolved_all([&**expr, low, high], level)?;
                check_comparable(&all, "BETWEEN")?;
                negated(step(all, Step::Between, boolean)?, *not)
            }
            Expr::InList { expr, list, negated: not } => {
                negated(self.in_list(expr, list, level)?, *not)
            }
            Expr::Like { negated: not, any: false, expr, pattern, escape_char } => {
                let escape = escape_char.as_ref().map(|escape| &escape.value);
                match escape {
                    None => {}
                    Some(Token::SingleQuotedString(escape)) if escape == "\\" => {}
                    Some(_) => return Err(unsupported("LIKE with an ESCAPE other than '\\'")),
                }
                negated(self.like(expr, pattern, level)?, *not)
            }
            other => Err(unsupported(name_of(other))),
        }
    }

    fn condition_operand(self, expr: &Expr, level: usize) -> Result<TypedSteps> {
        let typed_steps = self.resolved(expr, level, ColumnType::Boolean)?;
        if typed_steps.kind == ColumnType::Boolean {
            return Ok(typed_steps);
        }
        let (text, kind) = (truncated(&expr.to_string()), type_text(typed_steps.kind));
        let message = format!("argument {text} must be type boolean, not type {kind}");
        Err(SqlError::new(code::TYPE_MISMATCH, message))
    }

    fn column(self, name: &Ident) -> Result<TypedSteps> {
        let name = fold(name);
        let Some((definition, _)) = self.table else {
            let message = "cannot use column reference in DEFAULT expression";
            return Err(SqlError::not_supported(message));
        };
        let at = definition.columns.iter().position(|column| column.name == name);
        let found = at.and_then(|at| {
            let at = u16::try_from(at).ok()?;
            Some((at, definition.type_of(at)?))
        });
        let (at, kind) = found.ok_or_else(|| {
            SqlError::new(code::NO_COLUMN, format!("column \"{name}\" does not exist"))
        })?;
        Ok(TypedSteps { steps: vec![Step::Column(at)], kind, depth: 1 })
    }

    fn qualified(self, names: &[Ident]) -> Result<TypedSteps> {
        match (names, self.table) {
            ([table, column], Some((_, of))) if fold(table) == of => self.column(column),
            ([table, ..], Some(_)) => {
                let message = format!("missing FROM-clause entry for table \"{}\"", fold(table));
                Err(SqlError::new(code::NO_TABLE, message))
            }
            _ => Err(SqlError::not_supported("cannot use column reference in DEFAULT expression")),
        }
    }

    fn binary(
        self,
        left: &Expr,
        operator: &BinaryOperator,
        right: &Expr,
        level: usize,
    ) -> Result<TypedSteps> {
        let op = match operator {
            BinaryOperator::Plus => Step::Add,
            BinaryOperator::Minus => Step::Subtract,
            BinaryOperator::Multiply => Step::Multiply,
            BinaryOperator::Divide => Step::Divide,
            BinaryOperator::Modulo => Step::Remainder,
            BinaryOperator::Eq => Step::Equal,
            BinaryOperator::NotEq => Step::NotEqual,
            BinaryOperator::Lt => Step::Less,
            BinaryOperator::LtEq => Step::LessEqual,
            BinaryOperator::Gt => Step::Greater,
            BinaryOperator::GtEq => Step::GreaterEqual,
            BinaryOperator::And | BinaryOperator::Or => {
                let both = vec![
                    self.condition_operand(left, level)?,
                    self.condition_operand(right, level)?,
                ];
                let is_and = *operator == BinaryOperator::And;
                let op = if is_and { Step::And } else { Step::Or };
                return step(both, op, ColumnType::Boolean);
            }
            BinaryOperator::PGLikeMatch => return self.like(left, right, level),
            BinaryOperator::PGNotLikeMatch => {
                return negated(self.like(left, right, level)?, true);
            }
            other => return Err(unsupported(&format!("operator {other}"))),
        };
        let both = self.resolved_all([left, right], level)?;
        let [a, b] = &both[..] else { return Err(too_long()) };
        let kind = match op {
            Step::Add | Step::Subtract | Step::Multiply | Step::Divide | Step::Remainder => {
                arithmetic(&op, a.kind, b.kind)
            }
            _ => can_compare(a.kind, b.kind).then_some(ColumnType::Boolean),
        };
        let kind = kind.ok_or_else(|| no_operator(a.kind, &operator.to_string(), b.kind))?;
        step(both, op, kind)
    }

    fn unary(self, operator: UnaryOperator, expr: &Expr, level: usize) -> Result<TypedSteps> {
        match operator {
            UnaryOperator::Not => negated(self.condition_operand(expr, level)?, true),
            UnaryOperator::Plus | UnaryOperator::Minus => {
                if let Expr::Value(value) = expr
                    && let Token::Number(digits, _) = &value.value
                {
                    let sign = if operator == UnaryOperator::Minus { "-" } else { "" };
                    let (kind, value) = literal::number(&format!("{sign}{digits}"))?;
                    return Ok(constant(kind, value));
                }
                let typed_steps = self.resolved(expr, level, ColumnType::Text(None))?;
                let kind = match typed_steps.kind {
                    ColumnType::Numeric { scale, .. } => {
                        ColumnType::Numeric { precision: PRECISION_MAX, scale }
                    }
                    kind if kind.is_integer() => kind,
                    kind => {
                        let kind = type_text(kind);
                        let message = format!("operator does not exist: {operator} {kind}");
                        return Err(SqlError::new(code::NO_FUNCTION, message));
                    }
                };
                if operator == UnaryOperator::Plus {
                    return Ok(typed_steps);
                }
                step(vec![typed_steps], Step::Negate, kind)
            }
            other => Err(unsupported(&format!("operator {other}"))),
        }
    }

    fn cast(self, expr: &Expr, data_type: &DataType, level: usize) -> Result<TypedSteps> {
        let kind = column_type(data_type)?;
        let typed_steps = match self.term(expr, level)? {
            Term::Null => return Ok(constant(kind, Value::Null)),
            // A parenthesised literal that is cast to a text type keeps its cast step. This lets
            // `expression_text` distinguish a constant from a cast of one.
            Term::StringLiteral(text, nested) if !(nested && is_text(kind)) => {
                return Ok(constant(kind, literal::parse_value(kind, &text)?));
            }
            term => resolve_type(term, ColumnType::Text(None))?,
        };
        let from = typed_steps.kind;
        let numbers = scale_of(from).is_some() && scale_of(kind).is_some();
        let texts = is_text(from) && is_text(kind);
        let times = matches!(
            (from, kind),
            (ColumnType::Date, ColumnType::Timestamptz)
                | (ColumnType::Timestamptz, ColumnType::Date)
        );
        if !(numbers || texts || times || from == kind) {
            let (from, kind) = (type_text(from), type_text(kind));
            let message = format!("cannot cast type {from} to {kind} in CHECK and DEFAULT");
            return Err(SqlError::new(state::CANNOT_CAST, message));
        }
        step(vec![typed_steps], Step::Cast(kind), kind)
    }

    fn like(self, text: &Expr, pattern: &Expr, level: usize) -> Result<TypedSteps> {
        let plain = ColumnType::Text(None);
        let (a, b) = (self.resolved(text, level, plain)?, self.resolved(pattern, level, plain)?);
        if !is_text(a.kind) || !is_text(b.kind) {
            return Err(no_operator(a.kind, "~~", b.kind));
        }
        step(vec![a, b], Step::Like, ColumnType::Boolean)
    }

    fn in_list(self, expr: &Expr, list: &[Expr], level: usize) -> Result<TypedSteps> {
        let all = self.resolved_all(std::iter::once(expr).chain(list), level)?;
        check_comparable(&all, "=")?;
        let Some((first, others)) = all.split_first() else { return Err(too_long()) };
        let mut whole: Option<TypedSteps> = None;
        for part in others.chunks(IN_LIST_MAX) {
            let count = u8::try_from(part.len()).map_err(|_| too_long())?;
            let operands = std::iter::once(first).chain(part).cloned().collect();
            let part = step(operands, Step::In(count), ColumnType::Boolean)?;
            whole = Some(match whole {
                None => part,
                Some(before) => step(vec![before, part], Step::Or, ColumnType::Boolean)?,
            });
        }
        whole.ok_or_else(|| SqlError::new(code::SYNTAX, "IN requires at least one value"))
    }

    fn function(self, function: &Function, level: usize) -> Result<TypedSteps> {
        let name = function.name.0.last().and_then(|part| part.as_ident()).map(fold);
        let name = name.unwrap_or_default();
        let is_plain = function.over.is_none()
            && function.filter.is_none()
            && function.within_group.is_empty()
            && function.null_treatment.is_none()
            && function.parameters == FunctionArguments::None;
        let arguments = arguments(function).filter(|_| is_plain);
        let arguments = arguments.ok_or_else(|| unsupported(&format!("this form of {name}()")))?;
        match (&*name, &arguments[..]) {
            ("now" | "transaction_timestamp" | "current_timestamp", []) => {
                self.volatile(&name, Step::Now, ColumnType::Timestamptz)
            }
            ("current_date", []) => {
                let now = self.volatile(&name, Step::Now, ColumnType::Timestamptz)?;
                step(vec![now], Step::Cast(ColumnType::Date), ColumnType::Date)
            }
            ("gen_random_uuid", []) => self.volatile(&name, Step::NewUuid, ColumnType::Uuid),
            // The user never changes during a session, so these are equivalent.
            ("current_user" | "session_user" | "user", []) => {
                self.volatile(&name, Step::CurrentUser, ColumnType::Text(None))
            }
            ("length" | "char_length" | "character_length", [text]) => {
                self.text_function(&name, text, Step::CharLength, ColumnType::Integer, level)
            }
            ("lower", [text]) => {
                self.text_function(&name, text, Step::Lower, ColumnType::Text(None), level)
            }
            ("upper", [text]) => {
                self.text_function(&name, text, Step::Upper, ColumnType::Text(None), level)
            }
            ("coalesce", [_, ..]) => coalesce(self.resolved_all(arguments, level)?),
            ("nextval", _) => {
                Err(unsupported("nextval()").hint("use a column GENERATED BY DEFAULT AS IDENTITY"))
            }
            _ => Err(unsupported(&format!("function {name}() with {} arguments", arguments.len()))),
        }
    }

    fn volatile(self, name: &str, step: Step, kind: ColumnType) -> Result<TypedSteps> {
        if self.table.is_some() {
            let message = format!("{name} is not supported in CHECK, which must be deterministic");
            return Err(SqlError::not_supported(message).hint("it can be used in a DEFAULT"));
        }
        Ok(TypedSteps { steps: vec![step], kind, depth: 1 })
    }

    fn text_function(
        self,
        name: &str,
        text: &Expr,
        op: Step,
        kind: ColumnType,
        level: usize,
    ) -> Result<TypedSteps> {
        let text = self.resolved(text, level, ColumnType::Text(None))?;
        if !is_text(text.kind) {
            let message = format!("function {name}({}) does not exist", type_text(text.kind));
            return Err(SqlError::new(code::NO_FUNCTION, message));
        }
        step(vec![text], op, kind)
    }
}

fn token(value: &Token) -> Result<Term> {
    Ok(match value {
        Token::Null => Term::Null,
        Token::Boolean(value) => Term::Typed(constant(ColumnType::Boolean, Value::Boolean(*value))),
        Token::Number(digits, _) => {
            let (kind, value) = literal::number(digits)?;
            Term::Typed(constant(kind, value))
        }
        Token::SingleQuotedString(text)
        | Token::EscapedStringLiteral(text)
        | Token::UnicodeStringLiteral(text)
        | Token::NationalStringLiteral(text) => Term::StringLiteral(text.clone(), false),
        Token::DollarQuotedString(text) => Term::StringLiteral(text.value.clone(), false),
        other => return Err(unsupported(&truncated(&other.to_string()))),
    })
}

/// Returns a function's arguments if they are all plain positional expressions.
fn arguments(function: &Function) -> Option<Vec<&Expr>> {
    let list = match &function.args {
        FunctionArguments::None => return Some(Vec::new()),
        FunctionArguments::Subquery(_) => return None,
        FunctionArguments::List(list) => list,
    };
    if list.duplicate_treatment.is_some() || !list.clauses.is_empty() {
        return None;
    }
    let plain = list.args.iter().map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    plain.collect()
}

/// Returns the name of an unsupported construct, for error messages.
fn name_of(expr: &Expr) -> &'static str {
    match expr {
        Expr::Case { .. } => "CASE",
        Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => "a sub-query",
        Expr::ILike { .. } => "ILIKE",
        Expr::SimilarTo { .. } => "SIMILAR TO",
        Expr::RLike { .. } => "a regular expression",
        Expr::AnyOp { .. } | Expr::AllOp { .. } => "ANY and ALL",
        Expr::IsDistinctFrom(..) | Expr::IsNotDistinctFrom(..) => "IS DISTINCT FROM",
        Expr::Extract { .. } => "EXTRACT",
        Expr::Substring { .. } => "SUBSTRING",
        Expr::Trim { .. } => "TRIM",
        Expr::Position { .. } => "POSITION",
        Expr::Overlay { .. } => "OVERLAY",
        Expr::Ceil { .. } => "CEIL",
        Expr::Floor { .. } => "FLOOR",
        Expr::Interval(_) => "INTERVAL",
        Expr::Array(_) => "ARRAY",
        Expr::Tuple(_) => "a row of values",
        Expr::Collate { .. } => "COLLATE",
        Expr::AtTimeZone { .. } => "AT TIME ZONE",
        Expr::Cast { .. } | Expr::Convert { .. } => "this kind of cast",
        Expr::JsonAccess { .. } | Expr::CompoundFieldAccess { .. } => "access to parts of a value",
        Expr::Wildcard(_) | Expr::QualifiedWildcard(..) => "*",
        _ => "this expression",
    }
}

/// Returns the columns that an expression references, in order of first use.
pub(super) fn referenced_columns(expression: &Expression) -> Vec<u16> {
    let mut found = Vec::new();
    for step in &expression.0 {
        if let Step::Column(column) = step
            && !found.contains(column)
        {
            found.push(*column);
        }
    }
    found
}

/// Builds a generic error for a definition that the ledger would reject.
pub(super) fn definition_error(result: ResultCode) -> SqlError {
    let (state, message) = match result {
        ResultCode::LimitExceeded => (code::LIMIT_EXCEEDED, "the definition is too large"),
        _ => (state::INVALID_TABLE_DEFINITION, "the definition is invalid"),
    };
    SqlError::new(state, message)
}
