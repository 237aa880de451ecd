//! Conversions between types, as `pg_cast` lists them, and the application of type modifiers.

use crate::function::{Call, ScalarFn, Volatility};
use crate::{
    BaseType, Category, Datum, Environment, FixedEnvironment, Modifier, Result, SqlError, Type,
};
use crate::{code, datetime, io, json, number, text};

/// Where a cast may be applied. Each context also admits the casts of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Context {
    /// In any expression.
    Implicit,
    /// When a value is stored in a column.
    Assignment,
    /// In `CAST` and `::`.
    Explicit,
}

/// A conversion from one type to another.
#[derive(Clone, Copy, Debug)]
pub struct Cast {
    /// The first context that admits it.
    pub context: Context,
    /// On what the result depends.
    pub volatility: Volatility,
    /// Converts its one argument, which is not NULL, to the call's result type. `None` if the
    /// [`Datum`] stays as it is.
    pub convert: Option<ScalarFn>,
}

impl Cast {
    /// Describes an immutable conversion.
    #[must_use]
    pub fn new(context: Context, convert: ScalarFn) -> Self {
        Self { context, volatility: Volatility::Immutable, convert: Some(convert) }
    }

    /// Describes a cast that changes only the type.
    #[must_use]
    pub fn relabel(context: Context) -> Self {
        Self { context, volatility: Volatility::Immutable, convert: None }
    }

    /// Marks the cast as [stable](Volatility::Stable).
    #[must_use]
    pub fn stable(self) -> Self {
        Self { volatility: Volatility::Stable, ..self }
    }

    /// Converts a value, which may be NULL, between the types for which the cast was found.
    ///
    /// # Errors
    /// Fails if the target type cannot represent the value.
    pub fn apply(self, value: Datum, from: Type, to: Type, env: &dyn Environment) -> Result<Datum> {
        match self.convert {
            Some(convert) if !value.is_null() => {
                convert(&Call { env, args: &[value], types: &[from], result: to })
            }
            _ => Ok(value),
        }
    }
}

/// Returns the cast between two types, if there is one.
#[must_use]
pub fn find(from: Type, to: Type) -> Option<Cast> {
    if from == to {
        return Some(Cast::relabel(Context::Implicit));
    }
    number::cast(from, to)
        .or_else(|| datetime::cast(from, to))
        .or_else(|| json::cast(from, to))
        .or_else(|| string_cast(from, to))
        .or_else(|| integer_cast(from, to))
        .or_else(|| array_cast(from, to))
        .or_else(|| text_form_cast(from, to))
}

/// Casts a value explicitly.
///
/// # Errors
/// 42846 if there is no such cast, or the error of the conversion.
pub fn cast(value: Datum, from: Type, to: Type, env: &dyn Environment) -> Result<Datum> {
    require(from, to)?.apply(value, from, to, env)
}

fn require(from: Type, to: Type) -> Result<Cast> {
    find(from, to).ok_or_else(|| SqlError::new("42846", format!("cannot cast type {from} to {to}")))
}

fn string_cast(from: Type, to: Type) -> Option<Cast> {
    use Context::{Assignment, Implicit};
    let unpadded: ScalarFn =
        |call| io::parse_text(call.text(0)?.trim_end_matches(' '), call.result, call.env);
    Some(match (from, to) {
        (Type::TEXT, Type::VARCHAR)
        | (Type::VARCHAR | Type::NAME | Type::CHAR | Type::PG_NODE_TREE, Type::TEXT) => {
            Cast::relabel(Implicit)
        }
        (Type::NAME | Type::CHAR, Type::VARCHAR) => Cast::relabel(Assignment),
        (Type::TEXT | Type::VARCHAR, Type::BPCHAR | Type::NAME) => {
            Cast::new(Implicit, through_text)
        }
        (Type::BPCHAR, Type::TEXT | Type::VARCHAR | Type::NAME) => Cast::new(Implicit, unpadded),
        (Type::TEXT | Type::VARCHAR | Type::BPCHAR, Type::CHAR) => {
            Cast::new(Assignment, through_text)
        }
        (Type::TEXT | Type::VARCHAR, Type::REGCLASS) => Cast::new(Implicit, through_text).stable(),
        (Type::BOOL, Type::TEXT | Type::VARCHAR | Type::BPCHAR) => Cast::new(Assignment, |call| {
            io::parse_text(if call.bool(0)? { "true" } else { "false" }, call.result, call.env)
        }),
        _ => return None,
    })
}

/// The casts between integers and `boolean`, `"char"`, `oid` and its aliases.
fn integer_cast(from: Type, to: Type) -> Option<Cast> {
    use Context::{Assignment, Explicit, Implicit};
    let is_oid = |ty: Type| ty == Type::OID || ty.is_oid_alias();
    Some(match (from, to) {
        (Type::INT4, Type::BOOL) => Cast::new(Explicit, |call| Ok((call.int(0)? != 0).into())),
        (Type::BOOL, Type::INT4) => Cast::new(Explicit, |call| Ok(i64::from(call.bool(0)?).into())),
        (Type::CHAR, Type::INT4) => {
            Cast::new(Explicit, |call| Ok(call.text(0)?.bytes().next().map_or(0, i64::from).into()))
        }
        (Type::INT4, Type::CHAR) => Cast::new(Explicit, |call| match i8::try_from(call.int(0)?) {
            Ok(byte) => io::one_byte_char(byte.cast_unsigned()),
            Err(_) => Err(SqlError::new(code::OUT_OF_RANGE, "\"char\" out of range")),
        }),
        // An `integer` and an `oid` share their 32 bits.
        (Type::INT2 | Type::INT4, _) if is_oid(to) => {
            Cast::new(Implicit, |call| Ok((call.int(0)? as u32).into()))
        }
        (_, Type::INT4) if is_oid(from) => {
            Cast::new(Assignment, |call| Ok((call.int(0)? as i32).into()))
        }
        (Type::INT8, _) if is_oid(to) => Cast::new(Implicit, |call| {
            let oid = u32::try_from(call.int(0)?);
            oid.map(Datum::from).map_err(|_| SqlError::new(code::OUT_OF_RANGE, "OID out of range"))
        }),
        (_, Type::INT8) if is_oid(from) => Cast::relabel(Assignment),
        (Type::OID, alias) | (alias, Type::OID) if alias.is_oid_alias() => Cast::relabel(Implicit),
        (Type::REGPROC, Type::REGPROCEDURE) | (Type::REGPROCEDURE, Type::REGPROC) => {
            Cast::relabel(Implicit)
        }
        _ => return None,
    })
}

fn array_cast(from: Type, to: Type) -> Option<Cast> {
    let element = find(from.element()?, to.element().filter(|_| to.is_array)?)?;
    let convert: ScalarFn = |call| {
        let (from, to) = (call.ty(0)?.element_or_self(), call.result.element_or_self());
        let cast = require(from, to)?;
        call.array(0)?.try_map(call.env, |value| cast.apply(value.clone(), from, to, call.env))
    };
    Some(Cast { convert: element.convert.and(Some(convert)), ..element })
}

/// The casts that print a value and parse the text.
fn text_form_cast(from: Type, to: Type) -> Option<Cast> {
    let context = match (from, to) {
        (Type::UNKNOWN, _) => Context::Implicit,
        (Type::JSON, Type::JSONB) | (Type::JSONB, Type::JSON) => Context::Assignment,
        _ if to.category() == Category::String => Context::Assignment,
        _ if from.category() == Category::String => Context::Explicit,
        _ => return None,
    };
    let is_stable = |ty: Type| {
        ty.is_array
            || ty.is_oid_alias()
            || ty == Type::RECORD
            || matches!(ty.category(), Category::DateTime | Category::Timespan | Category::Enum)
    };
    let cast = Cast::new(context, through_text);
    Some(if is_stable(from) && from != Type::TIME || is_stable(to) { cast.stable() } else { cast })
}

fn through_text(call: &Call<'_>) -> Result<Datum> {
    match call.arg(0)? {
        Datum::Text(text) | Datum::Bpchar(text) => io::parse_text(text, call.result, call.env),
        value => {
            let text = io::to_text(value, call.ty(0)?, call.env)?;
            call.env.check_value_size(text.len())?;
            io::parse_text(&text, call.result, call.env)
        }
    }
}

/// Fits a value, which may be NULL or an array, to a modifier: rounds it, pads it, or truncates it.
///
/// # Errors
/// 22001 if a string is too long and the context is not explicit, 22003 if a number is too large.
pub fn apply_modifier(
    value: Datum,
    ty: Type,
    modifier: Modifier,
    context: Context,
) -> Result<Datum> {
    match (&value, modifier) {
        (Datum::Null, _) | (_, Modifier::None) => Ok(value),
        (Datum::Array(array), _) => array.try_map(&FixedEnvironment, |element| {
            apply_modifier(element.clone(), ty.element_or_self(), modifier, context)
        }),
        (Datum::Text(string) | Datum::Bpchar(string), Modifier::Length(length)) => {
            let (kept, excess) = text::split_at_char(string, length as usize);
            if context != Context::Explicit && excess.bytes().any(|byte| byte != b' ') {
                return Err(SqlError::new(
                    "22001",
                    format!("value too long for type {}", ty.format(modifier)),
                ));
            }
            Ok(match ty.base {
                BaseType::Bpchar => {
                    let padding = " ".repeat(length as usize - kept.chars().count());
                    Datum::Bpchar([kept, &padding].concat().into())
                }
                _ if excess.is_empty() => value,
                _ => kept.into(),
            })
        }
        (_, Modifier::Numeric { .. }) => number::apply_modifier(value, ty, modifier),
        _ => datetime::apply_modifier(value, ty, modifier),
    }
}
