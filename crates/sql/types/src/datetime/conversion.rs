//! The input and binary formats of dates, times and intervals, the casts among them, and their
//! precision.

use super::out_of_range;
use super::value::{DAY, Date, Interval, Moment, Time, Timestamp};
use super::zone::Rules;
use crate::cast::{Cast, Context};
use crate::function::{Call, Volatility};
use crate::number::{Rounding, check_consumed, mismatch, take_bytes};
use crate::{BaseType, Datum, Environment, Modifier, Result, Type};

/// Reads the text of a date, time or interval.
///
/// # Errors
/// 22007 for invalid text; 22008, 22009 or 22015 if a field is out of range; 22023 for an unknown
/// zone.
pub fn parse_text(text: &str, ty: Type, env: &dyn Environment) -> Result<Datum> {
    match ty {
        Type::INTERVAL => Interval::parse(text).map(Datum::Interval),
        _ => super::input::parse(text, ty, env).map_err(|invalid| invalid.into_error(ty, text)),
    }
}

/// Reads a date, time or interval in the binary format of the wire protocol.
///
/// # Errors
/// 08P01 or 22P03 for a wrong length, 22008 beyond the range of the type.
pub fn parse_binary(mut bytes: &[u8], ty: Type, _: &dyn Environment) -> Result<Datum> {
    let rest = &mut bytes;
    let value = if ty == Type::DATE {
        let date = Date(i32::from_be_bytes(take_bytes(rest)?));
        if date.is_finite() { Date::new(date.0.into())? } else { date }.into()
    } else {
        let micros = i64::from_be_bytes(take_bytes(rest)?);
        match ty {
            Type::TIME if (0..=DAY).contains(&micros) => Time(micros).into(),
            Type::TIME => return Err(out_of_range("time")),
            Type::INTERVAL => {
                let days = i32::from_be_bytes(take_bytes(rest)?);
                Interval { micros, days, months: i32::from_be_bytes(take_bytes(rest)?) }.into()
            }
            _ => Timestamp(micros).map(Ok)?.into(),
        }
    };
    check_consumed(rest).map(|()| value)
}

/// Appends a date, time or interval in the binary format of the wire protocol.
///
/// # Errors
/// XX000 for any other value.
pub fn write_binary(value: &Datum, ty: Type, _: &dyn Environment, out: &mut Vec<u8>) -> Result<()> {
    match value {
        Datum::Date(Date(days)) => out.extend(days.to_be_bytes()),
        Datum::Time(Time(micros)) | Datum::Timestamp(Timestamp(micros)) => {
            out.extend(micros.to_be_bytes())
        }
        Datum::Interval(Interval { months, days, micros }) => {
            out.extend(micros.to_be_bytes());
            out.extend([days, months].into_iter().flat_map(|part| part.to_be_bytes()));
        }
        _ => return Err(mismatch(ty)),
    }
    Ok(())
}

/// Rounds the seconds of a time, timestamp or interval to the precision of its type.
///
/// # Errors
/// 22008 if the rounded value is out of range.
pub fn apply_modifier(value: Datum, _: Type, modifier: Modifier) -> Result<Datum> {
    let Modifier::Precision(digits @ 0..6) = modifier else { return Ok(value) };
    let step = 10_i128.pow(6 - u32::from(digits));
    let round = |micros: i128| Rounding::Nearest.divide(&micros, &step) * step;
    Ok(match value {
        Datum::Time(time) => Time(round(time.0.into()) as i64).into(),
        Datum::Timestamp(time) => time.map(|moment| Ok(Moment(round(moment.0))))?.into(),
        Datum::Interval(interval) => {
            let (months, days, micros) = interval.parts();
            Interval::new(months, days, round(micros))?.into()
        }
        other => other,
    })
}

/// Returns the cast between two different date or time types.
#[must_use]
pub fn cast(from: Type, to: Type) -> Option<Cast> {
    use BaseType::{Date, Interval, Time, Timestamp, Timestamptz};
    let context = match (from.base, to.base) {
        _ if from.is_array || to.is_array => return None,
        (Date, Timestamp | Timestamptz) | (Timestamp, Timestamptz) | (Time, Interval) => {
            Context::Implicit
        }
        (Timestamp | Timestamptz, Date | Time) | (Timestamptz, Timestamp) | (Interval, Time) => {
            Context::Assignment
        }
        _ => return None,
    };
    let convert = |call: &Call<'_>| convert(call.arg(0)?, call.ty(0)?, call.result, call.env);
    Some(Cast { context, volatility: volatility(&[from, to]), convert: Some(convert) })
}

/// Returns the volatility of a function that reads the session's zone for a `timestamptz`.
pub(super) fn volatility(types: &[Type]) -> Volatility {
    if types.contains(&Type::TIMESTAMPTZ) { Volatility::Stable } else { Volatility::Immutable }
}

/// Returns the rules by which a value of the type is shown.
pub(super) fn rules_of(ty: Type, env: &dyn Environment) -> Rules {
    if ty == Type::TIMESTAMPTZ { env.time_zone().rules } else { Rules::NONE }
}

/// Returns a date or timestamp as a moment, or else whether it is the negative infinity.
pub(super) fn moment(value: &Datum) -> Result<Result<Moment, bool>> {
    Ok(match *value {
        Datum::Date(date) if date.is_finite() => Ok(Moment::new(date.0.into(), 0)),
        Datum::Timestamp(time) if time.is_finite() => Ok(time.into()),
        Datum::Date(date) => Err(date.0 < 0),
        Datum::Timestamp(time) => Err(time.0 < 0),
        _ => return Err(mismatch(Type::TIMESTAMP)),
    })
}

pub(super) fn convert(value: &Datum, from: Type, to: Type, env: &dyn Environment) -> Result<Datum> {
    match *value {
        _ if from == to => return Ok(value.clone()),
        Datum::Time(time) => return Ok(Interval { micros: time.0, ..Interval::default() }.into()),
        Datum::Interval(interval) => return Ok(Time(interval.micros.rem_euclid(DAY)).into()),
        _ => {}
    }
    Ok(match (moment(value)?.map(|moment| rules_of(from, env).to_local(moment)), to) {
        (Ok(local), Type::DATE) => Date(local.days() as i32).into(),
        (Ok(local), Type::TIME) => Time(local.time()).into(),
        (Ok(local), _) => Timestamp::new(rules_of(to, env).to_utc(local).0)?.into(),
        (Err(_), Type::TIME) => Datum::Null,
        (Err(true), Type::DATE) => Date::NEG_INFINITY.into(),
        (Err(false), Type::DATE) => Date::INFINITY.into(),
        (Err(true), _) => Timestamp::NEG_INFINITY.into(),
        (Err(false), _) => Timestamp::INFINITY.into(),
    })
}
