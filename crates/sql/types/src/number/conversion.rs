//! The text and binary formats of numbers, the casts among them, and `numeric(p, s)`.

use super::integer::narrow;
use super::numeric::{Numeric, Rounding, SCALE_MAX};
use super::{FLOATS, INTEGERS, check_consumed, float, invalid_argument, mismatch, take_bytes};
use crate::cast::{Cast, Context};
use crate::function::{Call, ScalarFn, Volatility};
use crate::{BaseType, Datum, Environment, Modifier, Result, SqlError, Type, code};
use num_bigint::{BigInt, Sign};
use std::fmt::Write;

/// The sign field of a negative `numeric` in binary format.
const NEGATIVE: u16 = 0x4000;
/// The sign fields of the values that are not finite.
const SPECIALS: [(u16, Numeric); 3] =
    [(0xC000, Numeric::NAN), (0xD000, Numeric::INFINITY), (0xF000, Numeric::NEG_INFINITY)];

/// Reads the text of a number.
///
/// # Errors
/// 22P02 for invalid text, 22003 beyond the range of the type.
pub fn parse_text(text: &str, ty: Type, _: &dyn Environment) -> Result<Datum> {
    match ty.base {
        BaseType::Numeric => Numeric::parse(text).map(Datum::Numeric),
        BaseType::Float4 | BaseType::Float8 => float::parse(text, ty).map(Datum::Float),
        _ => match super::trim(text).parse::<i64>() {
            Ok(value) if narrow(value.into(), ty).is_ok() => Ok(Datum::Int(value)),
            Err(error) if !super::is_overflow(&error) => Err(super::invalid_text(ty, text)),
            _ => {
                let message = format!("value \"{text}\" is out of range for type {ty}");
                Err(SqlError::new(code::OUT_OF_RANGE, message))
            }
        },
    }
}

/// Appends the text of a number.
///
/// # Errors
/// XX000 if the value is not a number.
pub fn write_text(value: &Datum, ty: Type, env: &dyn Environment, out: &mut String) -> Result<()> {
    match value {
        Datum::Int(value) => write!(out, "{value}"),
        Datum::Numeric(value) => write!(out, "{value}"),
        Datum::Float(value) => out.write_str(&float::to_text(*value, ty, env.extra_float_digits())),
        _ => Err(std::fmt::Error),
    }
    .map_err(|_| mismatch(ty))
}

/// Reads a number in the binary format of the wire protocol.
///
/// # Errors
/// 08P01 if it is too short, 22P03 if it is otherwise malformed.
pub fn parse_binary(mut bytes: &[u8], ty: Type, _: &dyn Environment) -> Result<Datum> {
    let rest = &mut bytes;
    let value = match ty.base {
        BaseType::Int2 => Datum::Int(i16::from_be_bytes(take_bytes(rest)?).into()),
        BaseType::Int4 => Datum::Int(i32::from_be_bytes(take_bytes(rest)?).into()),
        BaseType::Int8 => Datum::Int(i64::from_be_bytes(take_bytes(rest)?)),
        BaseType::Float4 => Datum::Float(f32::from_be_bytes(take_bytes(rest)?).into()),
        BaseType::Float8 => Datum::Float(f64::from_be_bytes(take_bytes(rest)?)),
        _ => Datum::Numeric(read_numeric(rest)?),
    };
    check_consumed(rest).map(|()| value)
}

/// Reads the digit count, the weight of the first digit, the sign, the scale and the digits, each
/// of 16 bits. The digits are in base 10,000.
fn read_numeric(rest: &mut &[u8]) -> Result<Numeric> {
    let mut next = || take_bytes(rest).map(u16::from_be_bytes);
    let (count, weight, sign, scale) = (next()?, next()? as i16, next()?, i32::from(next()?));
    let groups = (0..count).map(|_| next()).collect::<Result<Vec<u16>>>()?;
    if let Some((_, special)) = SPECIALS.into_iter().find(|(field, _)| *field == sign) {
        return Ok(special);
    } else if sign & !NEGATIVE != 0 || scale > SCALE_MAX || groups.iter().any(|g| *g > 9999) {
        return invalid_argument("22P03", "invalid external \"numeric\" value");
    }
    let pairs: Vec<u8> = groups.iter().flat_map(|g| [(g / 100) as u8, (g % 100) as u8]).collect();
    let sign = if sign == NEGATIVE { Sign::Minus } else { Sign::Plus };
    let coefficient = BigInt::from_radix_be(sign, &pairs, 100).unwrap_or_default();
    let exponent = 4 * (i32::from(weight) + 1 - i32::from(count));
    Ok(Numeric::from_exponent(coefficient, exponent).round(scale, Rounding::Truncate))
}

fn write_numeric(value: &Numeric, out: &mut Vec<u8>) {
    let fraction_groups = value.scale().div_ceil(4) as i32;
    let pairs = value.big_at(4 * fraction_groups, Rounding::Truncate).to_radix_le(100).1;
    let group = |pairs: &[u8]| pairs.iter().rfold(0, |sum, pair| sum * 100 + u16::from(*pair));
    let groups: Vec<u16> = pairs.chunks(2).map(group).skip_while(|group| *group == 0).collect();
    let special = SPECIALS.into_iter().find(|(_, special)| !value.is_finite() && special == value);
    let sign = special.map_or(if value.signum() < 0 { NEGATIVE } else { 0 }, |(field, _)| field);
    // PostgreSQL sends a meaningless scale with the infinities.
    let scale = if value.is_finite() || value.is_nan() { value.scale() as u16 } else { 32 };
    let header = [groups.len() as u16, value.leading_group().0 as u16, sign, scale];
    out.extend(header.iter().chain(groups.iter().rev()).flat_map(|field| field.to_be_bytes()));
}

/// Appends a number in the binary format of the wire protocol.
///
/// # Errors
/// XX000 if the value is not of the type.
pub fn write_binary(value: &Datum, ty: Type, _: &dyn Environment, out: &mut Vec<u8>) -> Result<()> {
    match (value, ty.base) {
        (Datum::Int(value), BaseType::Int2) => out.extend((*value as i16).to_be_bytes()),
        (Datum::Int(value), BaseType::Int4) => out.extend((*value as i32).to_be_bytes()),
        (Datum::Int(value), BaseType::Int8) => out.extend(value.to_be_bytes()),
        (Datum::Float(value), BaseType::Float4) => out.extend((*value as f32).to_be_bytes()),
        (Datum::Float(value), BaseType::Float8) => out.extend(value.to_be_bytes()),
        (Datum::Numeric(value), BaseType::Numeric) => write_numeric(value, out),
        _ => return Err(mismatch(ty)),
    }
    Ok(())
}

/// Rounds a value to the scale of `numeric(p, s)`. Other values stay as they are.
///
/// # Errors
/// 22003 if the rounded value exceeds the precision.
pub fn apply_modifier(value: Datum, _: Type, modifier: Modifier) -> Result<Datum> {
    let (Datum::Numeric(number), Modifier::Numeric { precision, scale }) = (&value, modifier)
    else {
        return Ok(value);
    };
    let rounded = number.round(scale.into(), Rounding::Nearest);
    let digits = i32::from(precision) - i32::from(scale);
    let problem = match rounded.magnitude() {
        _ if !rounded.is_finite() && !rounded.is_nan() => "cannot hold an infinite value".into(),
        Some(magnitude) if magnitude >= digits => match digits {
            0 => "must round to an absolute value less than 1".into(),
            _ => format!("must round to an absolute value less than 10^{digits}"),
        },
        _ => return Ok(Datum::Numeric(rounded)),
    };
    Err(SqlError::new(code::OUT_OF_RANGE, "numeric field overflow")
        .detail(format!("A field with precision {precision}, scale {scale} {problem}.")))
}

/// Returns the cast between two different number types.
#[must_use]
pub fn cast(from: Type, to: Type) -> Option<Cast> {
    // A cast is implicit in the direction of this list.
    let types = INTEGERS.into_iter().chain([Type::NUMERIC]).chain(FLOATS);
    let rank = |ty: Type| types.clone().position(|listed| listed == ty);
    let widens = rank(from)? < rank(to).filter(|_| from != to)?;
    let keeps_value = widens && (INTEGERS.contains(&to) || from == Type::FLOAT4);
    Some(Cast {
        context: if widens { Context::Implicit } else { Context::Assignment },
        volatility: Volatility::Immutable,
        convert: (!keeps_value).then_some(convert as ScalarFn),
    })
}

fn convert(call: &Call<'_>) -> Result<Datum> {
    let (from, to) = (call.ty(0)?, call.result);
    Ok(match (call.arg(0)?, to.base) {
        (Datum::Int(value), BaseType::Numeric) => Numeric::from(*value).into(),
        (Datum::Int(value), BaseType::Float4) => Datum::Float((*value as f32).into()),
        (Datum::Int(value), BaseType::Float8) => Datum::Float(*value as f64),
        (Datum::Int(value), _) => narrow((*value).into(), to)?.into(),
        (Datum::Float(value), BaseType::Numeric) => float::to_numeric(*value, from)?.into(),
        (Datum::Float(value), BaseType::Float4) => {
            float::checked(*value, to, value.is_infinite(), *value == 0.0)?.into()
        }
        (Datum::Float(value), _) => float::to_integer(*value, to)?.into(),
        (Datum::Numeric(value), BaseType::Float4 | BaseType::Float8) => {
            float::parse(&value.to_string(), to)?.into()
        }
        (Datum::Numeric(value), _) => value.to_integer(to)?.into(),
        _ => return Err(mismatch(from)),
    })
}
