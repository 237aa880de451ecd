//! Prints compiled expressions as SQL, for `\d` and the catalog. Compiling the text again yields
//! the same steps.

use super::literal::{format_value, number};
use super::types::type_text;
use kanjo_ledger::ops::tables::expression::arity;
use kanjo_types::expression::{Expression, Step};
use kanjo_types::relation::{ColumnType, Definition};
use kanjo_types::row::Value;

/// The text of a subexpression.
struct Fragment {
    text: String,
    /// A more idiomatic text for its negation, such as `x NOT IN (…)`.
    negated: Option<String>,
    binding: Binding,
}

/// The parentheses that a fragment needs as an operand.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Binding {
    /// None.
    Atomic,
    /// Only under a sign or a cast, which would otherwise merge with the literal.
    Literal,
    /// Always.
    Compound,
}

/// Formats a DEFAULT or CHECK expression as SQL.
pub(crate) fn expression_text(expression: &Expression, definition: &Definition) -> String {
    let mut stack: Vec<Fragment> = Vec::new();
    for step in &expression.0 {
        let count = arity(step);
        let Some(start) = stack.len().checked_sub(count) else { return malformed() };
        let operands = stack.split_off(start);
        let Some(fragment) = fragment(step, &operands, definition) else { return malformed() };
        stack.push(fragment);
    }
    match (stack.pop(), stack.is_empty()) {
        (Some(fragment), true) => fragment.text,
        _ => malformed(),
    }
}

/// Returns a placeholder for a malformed expression, which the ledger never stores.
fn malformed() -> String {
    "NULL /* not sound */".to_owned()
}

fn atomic(text: String) -> Fragment {
    Fragment { text, negated: None, binding: Binding::Atomic }
}

fn compound(text: String) -> Fragment {
    Fragment { text, negated: None, binding: Binding::Compound }
}

/// Formats a fragment as an operand.
fn operand(fragment: &Fragment) -> String {
    match fragment.binding {
        Binding::Compound => format!("({})", fragment.text),
        _ => fragment.text.clone(),
    }
}

/// Formats a fragment as the operand of a sign or a cast, parenthesising literals too.
fn isolated(fragment: &Fragment) -> String {
    match fragment.binding {
        Binding::Atomic => fragment.text.clone(),
        _ => format!("({})", fragment.text),
    }
}

fn comma_separated(fragments: &[Fragment]) -> String {
    let texts: Vec<&str> = fragments.iter().map(|fragment| &*fragment.text).collect();
    texts.join(", ")
}

fn fragment(step: &Step, operands: &[Fragment], definition: &Definition) -> Option<Fragment> {
    let call = |name: &str| Some(atomic(format!("{name}({})", comma_separated(operands))));
    if let Some(symbol) = symbol(step) {
        let [a, b] = operands else { return None };
        return Some(compound(format!("{} {symbol} {}", operand(a), operand(b))));
    }
    let predicate = |text: &dyn Fn(&str) -> String| {
        Some(Fragment { text: text(""), negated: Some(text("NOT ")), binding: Binding::Compound })
    };
    match (step, operands) {
        (Step::Column(column), []) => {
            let column = definition.columns.get(usize::from(*column))?;
            Some(atomic(quoted_name(&column.name)))
        }
        (Step::Constant { kind, value }, []) => Some(constant(*kind, value)),
        (Step::Now, []) => call("now"),
        (Step::NewUuid, []) => call("gen_random_uuid"),
        (Step::CurrentUser, []) => Some(atomic("CURRENT_USER".to_owned())),
        (Step::Cast(kind), [of]) => {
            // A number keeps its type under a cast, but a string literal would adopt the target
            // type.
            let is_number = of.text.starts_with(|first: char| first.is_ascii_digit());
            let of = if is_number { operand(of) } else { isolated(of) };
            Some(atomic(format!("{of}::{}", type_text(*kind))))
        }
        (Step::Negate, [of]) => Some(compound(format!("-{}", isolated(of)))),
        (Step::Not, [of]) => Some(match &of.negated {
            Some(text) => compound(text.clone()),
            None => compound(format!("NOT {}", operand(of))),
        }),
        (Step::IsNull, [of]) => predicate(&|not| format!("{} IS {not}NULL", operand(of))),
        (Step::Between, [of, low, high]) => predicate(&|not| {
            format!("{} {not}BETWEEN {} AND {}", operand(of), operand(low), operand(high))
        }),
        (Step::In(_), [of, list @ ..]) => {
            predicate(&|not| format!("{} {not}IN ({})", operand(of), comma_separated(list)))
        }
        (Step::Like, [of, pattern]) => {
            predicate(&|not| format!("{} {not}LIKE {}", operand(of), operand(pattern)))
        }
        (Step::CharLength, [_]) => call("char_length"),
        (Step::Lower, [_]) => call("lower"),
        (Step::Upper, [_]) => call("upper"),
        (Step::Coalesce(_), _) => call("COALESCE"),
        _ => None,
    }
}

fn symbol(step: &Step) -> Option<&'static str> {
    Some(match step {
        Step::Add => "+",
        Step::Subtract => "-",
        Step::Multiply => "*",
        Step::Divide => "/",
        Step::Remainder => "%",
        Step::Equal => "=",
        Step::NotEqual => "<>",
        Step::Less => "<",
        Step::LessEqual => "<=",
        Step::Greater => ">",
        Step::GreaterEqual => ">=",
        Step::And => "AND",
        Step::Or => "OR",
        _ => return None,
    })
}

/// Formats a constant, with a cast if its text alone would parse as another type.
fn constant(kind: ColumnType, value: &Value) -> Fragment {
    let typed = |text: String| atomic(format!("{text}::{}", type_text(kind)));
    let literal = |text: String, binding| Fragment { text, negated: None, binding };
    let Some(text) = format_value(value, kind) else { return typed("NULL".to_owned()) };
    match value {
        Value::Boolean(value) => atomic(value.to_string()),
        Value::Text(_) if kind == ColumnType::Text(None) => {
            literal(quoted_text(&text), Binding::Literal)
        }
        Value::Integer(_) | Value::Numeric(_)
            if number(&text).is_ok_and(|(of, read)| of == kind && read == *value) =>
        {
            let binding = if text.starts_with('-') { Binding::Compound } else { Binding::Literal };
            literal(text, binding)
        }
        _ => typed(quoted_text(&text)),
    }
}

/// Quotes a string literal.
pub(crate) fn quoted_text(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Quotes an identifier if necessary.
pub(crate) fn quoted_name(name: &str) -> String {
    let mut characters = name.chars();
    let first = characters.next().is_some_and(|first| first.is_ascii_lowercase() || first == '_');
    let rest = characters.all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if first && rest && !RESERVED.contains(&name) {
        return name.to_owned();
    }
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Keywords that must be quoted as identifiers: those that PostgreSQL's appendix C lists as
/// reserved or as "cannot be function or type", and those that our parser treats specially.
pub(crate) const RESERVED: &[&str] = &[
    "all",
    "analyse",
    "analyze",
    "and",
    "any",
    "array",
    "as",
    "asc",
    "asymmetric",
    "authorization",
    "between",
    "bigint",
    "binary",
    "bit",
    "boolean",
    "both",
    "case",
    "cast",
    "ceil",
    "char",
    "character",
    "check",
    "coalesce",
    "collate",
    "collation",
    "column",
    "concurrently",
    "connect_by_root",
    "constraint",
    "convert",
    "create",
    "cross",
    "current_catalog",
    "current_date",
    "current_role",
    "current_schema",
    "current_time",
    "current_timestamp",
    "current_user",
    "date",
    "dec",
    "decimal",
    "default",
    "deferrable",
    "desc",
    "distinct",
    "do",
    "else",
    "end",
    "except",
    "exists",
    "extract",
    "false",
    "fetch",
    "float",
    "floor",
    "for",
    "foreign",
    "freeze",
    "from",
    "full",
    "grant",
    "greatest",
    "group",
    "grouping",
    "having",
    "ilike",
    "in",
    "initially",
    "inner",
    "inout",
    "int",
    "integer",
    "intersect",
    "interval",
    "into",
    "is",
    "isnull",
    "join",
    "json",
    "lambda",
    "lateral",
    "leading",
    "least",
    "left",
    "like",
    "limit",
    "localtime",
    "localtimestamp",
    "map",
    "match",
    "national",
    "natural",
    "nchar",
    "none",
    "normalize",
    "not",
    "notnull",
    "null",
    "nullif",
    "numeric",
    "offset",
    "on",
    "only",
    "or",
    "order",
    "out",
    "outer",
    "overlaps",
    "overlay",
    "placing",
    "position",
    "precision",
    "primary",
    "prior",
    "real",
    "references",
    "returning",
    "right",
    "row",
    "select",
    "session_user",
    "setof",
    "similar",
    "smallint",
    "some",
    "struct",
    "substr",
    "substring",
    "symmetric",
    "system_user",
    "table",
    "tablesample",
    "then",
    "time",
    "timestamp",
    "timestamptz",
    "to",
    "trailing",
    "treat",
    "trim",
    "true",
    "try_cast",
    "union",
    "unique",
    "user",
    "using",
    "uuid",
    "values",
    "varchar",
    "variadic",
    "verbose",
    "when",
    "where",
    "window",
    "with",
];
