//! Generates scalar expressions from the allow-list, with mixed and untyped arguments so that they
//! also exercise type resolution.

use super::samples::{Dice, cast_name, domain, quote};
use kanjo_sql_types::function::{Body, Function, Param};
use kanjo_sql_types::{Category, Type, builtins};

/// The columns of the table `sample`, with their declarations.
pub const COLUMNS: [(&str, Type, &str); 18] = [
    ("b", Type::BOOL, "boolean"),
    ("i2", Type::INT2, "smallint"),
    ("i4", Type::INT4, "integer"),
    ("i8", Type::INT8, "bigint"),
    ("f4", Type::FLOAT4, "real"),
    ("f8", Type::FLOAT8, "double precision"),
    ("n", Type::NUMERIC, "numeric"),
    ("t", Type::TEXT, "text"),
    ("v", Type::VARCHAR, "varchar(20)"),
    ("c", Type::BPCHAR, "char(12)"),
    ("y", Type::BYTEA, "bytea"),
    ("u", Type::UUID, "uuid"),
    ("d", Type::DATE, "date"),
    ("tm", Type::TIME, "time"),
    ("ts", Type::TIMESTAMP, "timestamp"),
    ("tz", Type::TIMESTAMPTZ, "timestamptz"),
    ("iv", Type::INTERVAL, "interval"),
    ("j", Type::JSONB, "jsonb"),
];

/// Functions whose result depends on the clock.
const CLOCK_FUNCTIONS: [&str; 2] = ["now", "transaction_timestamp"];

pub fn any_type(dice: &mut Dice) -> Type {
    match dice.below(4) {
        0 => *dice.pick(&[Type::NUMERIC, Type::INT4, Type::TIMESTAMPTZ, Type::TEXT]),
        _ => dice.pick(&COLUMNS).1,
    }
}

/// Returns whether two servers can be expected to agree on a function's result.
pub fn is_comparable(function: &Function) -> bool {
    let reads_clock = CLOCK_FUNCTIONS.contains(&function.name)
        || (function.name, function.params.len()) == ("age", 1);
    // Enums must be declared first, which `cases/enums.sql` does.
    let takes_enum = function.params.contains(&Param::Enum);
    !reads_clock && !takes_enum && !matches!(function.body, Body::Unsupported)
}

/// Returns a call of a function. `value` supplies the arguments that have no special domain, and
/// `element` stands for polymorphic types.
pub fn call(
    dice: &mut Dice,
    function: &Function,
    element: Type,
    value: &mut dyn FnMut(&mut Dice, Type) -> Option<String>,
) -> Option<String> {
    let mut params = function.params.clone();
    params.truncate(params.len() - dice.below(function.defaults.len() + 1));
    if function.is_variadic {
        params.extend(std::iter::repeat_n(*function.params.last()?, dice.below(4)));
    }
    let mut args = Vec::new();
    for (position, param) in params.into_iter().enumerate() {
        let ty = match param {
            Param::Of(ty) => ty,
            Param::Any if position % 2 == 0 && function.name.contains("object") => Type::TEXT,
            Param::Any => any_type(dice),
            Param::Element | Param::NonArray | Param::Compatible => element,
            Param::Array | Param::CompatibleArray => element.array(),
            Param::Enum => return None,
        };
        args.push(match domain(function.name, position, ty) {
            Some(words) => format!("{}::{}", quote(dice.word(words)), cast_name(ty)),
            None if ty == Type::RECORD => {
                format!("ROW({}, {})::record", value(dice, element)?, value(dice, Type::INT4)?)
            }
            None => value(dice, ty)?,
        });
    }
    let name = function.name;
    Some(match (name.starts_with(char::is_alphabetic), args.as_slice(), function.body) {
        (false, [operand], _) => format!("({name} {operand})"),
        (false, [left, right], _) => format!("({left} {name} {right})"),
        (_, [direct @ .., ordered], Body::OrderedSet(_)) => {
            format!("{name}({}) WITHIN GROUP (ORDER BY {ordered})", direct.join(", "))
        }
        (_, [], Body::Aggregate(_)) => format!("{name}(*)"),
        _ => format!("\"{name}\"({})", args.join(", ")),
    })
}

/// A generator of expressions over one row of `sample`.
pub struct Expressions(Vec<&'static Function>);

impl Expressions {
    pub fn new() -> Self {
        let is_scalar = |it: &&Function| matches!(it.body, Body::Scalar(_)) && is_comparable(it);
        Self(builtins::all().filter(is_scalar).collect())
    }

    /// Returns an expression that usually has the type `ty`.
    pub fn of(&self, dice: &mut Dice, ty: Type, depth: usize) -> Option<String> {
        if depth == 0 {
            return leaf(dice, ty);
        }
        let related = |dice: &mut Dice| {
            let ty = related(dice, ty);
            self.of(dice, ty, depth - 1)
        };
        Some(match dice.below(16) {
            0 => {
                let condition = self.of(dice, Type::BOOL, depth - 1)?;
                format!("CASE WHEN {condition} THEN {} ELSE {} END", related(dice)?, related(dice)?)
            }
            1 => format!(
                "{}({}, {})",
                dice.word("coalesce¦greatest¦least¦nullif"),
                related(dice)?,
                related(dice)?
            ),
            2 => format!("CAST({} AS {})", related(dice)?, declaration(dice, ty)),
            3 if ty == Type::TEXT => {
                let from = any_type(dice);
                format!("({})::text", self.of(dice, from, depth - 1)?)
            }
            3..=8 if ty == Type::BOOL => self.predicate(dice, depth - 1)?,
            // Without parentheses, so that precedence decides.
            3..=6 if ty.category() == Category::Numeric => {
                let operators = "+¦-¦*¦/¦%";
                let (a, b, c) = (related(dice)?, related(dice)?, related(dice)?);
                format!(
                    "({}{a} {} {b} {} {c})",
                    dice.word("¦¦- "),
                    dice.word(operators),
                    dice.word(operators)
                )
            }
            4 if !ty.is_array => {
                format!("(ARRAY[{}, {}])[{}]", related(dice)?, related(dice)?, dice.below(4))
            }
            _ => {
                let returns = |it: &&&Function| match it.result {
                    Param::Of(result) => result == ty,
                    Param::Array | Param::CompatibleArray => ty.is_array,
                    _ => false,
                };
                let candidates: Vec<_> = self.0.iter().filter(returns).collect();
                if candidates.is_empty() {
                    return leaf(dice, ty);
                }
                let (function, element) = (**dice.pick(&candidates), any_type(dice));
                let mut argument = |dice: &mut Dice, ty| {
                    let depth = dice.below(depth);
                    self.of(dice, ty, depth)
                };
                call(dice, function, ty.element().unwrap_or(element), &mut argument)?
            }
        })
    }

    fn predicate(&self, dice: &mut Dice, depth: usize) -> Option<String> {
        let ty = any_type(dice);
        let mut operand = |ty| {
            let ty = related(dice, ty);
            self.of(dice, ty, depth)
        };
        let (a, b, c, p, q) =
            (operand(ty)?, operand(ty)?, operand(ty)?, operand(Type::BOOL)?, operand(Type::BOOL)?);
        let (not, compare) = (dice.word("¦NOT "), dice.word("=¦<¦>=¦<>¦<=¦>"));
        Some(match dice.below(8) {
            0 => format!("({a} {not}BETWEEN {}{b} AND {c})", dice.word("¦SYMMETRIC ")),
            1 => format!("({a} {not}IN ({b}, {c}))"),
            2 => format!("({a} IS {not}DISTINCT FROM {b})"),
            3 => format!("({a} {compare} {} (ARRAY[{b}, {c}]))", dice.word("ANY¦ALL")),
            4 => format!("(({a}, {p}) {compare} ({b}, {q}))"),
            5 => format!(
                "({not}{p} {} {q} IS {})",
                dice.word("AND¦OR"),
                dice.word("NULL¦NOT TRUE¦FALSE¦UNKNOWN")
            ),
            _ => format!("({a} {compare} {b})"),
        })
    }
}

/// Returns the type itself, or another of its category.
fn related(dice: &mut Dice, ty: Type) -> Type {
    let family: &[Type] = match ty.category() {
        Category::Numeric => &[
            Type::INT2,
            Type::INT4,
            Type::INT4,
            Type::INT8,
            Type::NUMERIC,
            Type::NUMERIC,
            Type::FLOAT8,
        ],
        Category::String => &[Type::TEXT, Type::VARCHAR, Type::BPCHAR],
        Category::DateTime if ty != Type::TIME => &[Type::DATE, Type::TIMESTAMP, Type::TIMESTAMPTZ],
        _ => return ty,
    };
    if dice.one_in(2) { *dice.pick(family) } else { ty }
}

fn declaration(dice: &mut Dice, ty: Type) -> String {
    let modified = match ty {
        Type::NUMERIC => "numeric¦numeric(12,2)¦numeric(5)¦decimal(38,9)",
        Type::VARCHAR => "varchar¦varchar(2)",
        Type::BPCHAR => "char¦char(5)",
        Type::TIMESTAMP => "timestamp¦timestamp(0)",
        Type::TIMESTAMPTZ => "timestamp with time zone¦timestamptz(3)",
        _ => return cast_name(ty),
    };
    dice.word(modified).to_owned()
}

fn leaf(dice: &mut Dice, ty: Type) -> Option<String> {
    let column = COLUMNS.iter().find(|column| column.1 == ty);
    match (dice.below(10), column) {
        (0..=4, Some((name, ..))) => Some((*name).to_owned()),
        (5, _) => dice.untyped(ty),
        (6 | 7, _) if ty == Type::INT4 => Some(dice.word("0¦1¦2¦3¦7¦30¦100").to_owned()),
        (6 | 7, _) if ty == Type::NUMERIC => {
            Some(dice.word("1.5¦30.0¦0.08¦1.10¦1e3¦.5¦3000000000").to_owned())
        }
        _ => dice.typed(ty),
    }
}
