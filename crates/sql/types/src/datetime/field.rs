//! `extract`, `date_part` and `date_trunc` (sections 9.9.1 and 9.9.2 of the PostgreSQL manual).
#![allow(clippy::float_arithmetic, reason = "date_part returns a float")]

use super::conversion::{moment, rules_of, volatility};
use super::token::Unit;
use super::value::{
    Civil, DAY, HOUR, Interval, JULIAN_DAYS, MINUTE, Moment, SECOND, Timestamp, UNIX_DAYS, monday,
    weekday,
};
use super::zone::Rules;
use crate::function::{Call, Function};
use crate::number::Rounding;
use crate::{Datum, Numeric, Result, SqlError, Type, code};

/// The value of a field. The float of `date_part` is not always the nearest to the exact value.
enum Field {
    Whole(i64),
    Real(Numeric, f64),
}

/// Reads the unit in the first argument. Units after `last` are not recognized.
fn unit(call: &Call<'_>, last: Unit) -> Result<Unit> {
    let (name, ty) = (call.text(0)?.to_ascii_lowercase(), call.ty(1)?);
    Unit::from_name(&name).filter(|unit| *unit <= last).ok_or_else(|| {
        SqlError::new(code::BAD_VALUE, format!("unit \"{name}\" not recognized for type {ty}"))
    })
}

fn unsupported<T>(call: &Call<'_>) -> Result<T> {
    let (name, ty) = (call.text(0)?, call.ty(1)?);
    Err(SqlError::not_supported(format!("unit \"{name}\" not supported for type {ty}")))
}

fn clock_field(micros: i64, unit: Unit) -> Option<Field> {
    let within_minute = micros % MINUTE;
    let (seconds, fraction) = ((within_minute / SECOND) as f64, (micros % SECOND) as f64);
    let exact = |scale| Numeric::from_scaled(within_minute.into(), scale);
    Some(match unit {
        Unit::Microsecond => Field::Whole(within_minute),
        Unit::Millisecond => Field::Real(exact(3), seconds * 1e3 + fraction / 1e3),
        Unit::Second => Field::Real(exact(6), seconds + fraction / 1e6),
        Unit::Minute => Field::Whole(micros / MINUTE % 60),
        Unit::Hour => Field::Whole(micros / HOUR),
        _ => return None,
    })
}

fn epoch(micros: i128) -> Field {
    let exact = Numeric::from_scaled(micros, 6);
    if micros < i64::MAX.into() {
        return Field::Real(exact, micros as f64 / 1e6);
    }
    // Beyond 64 bits, PostgreSQL keeps only four places, and moves the epoch in floats.
    let shift = i128::from(UNIX_DAYS * DAY);
    let float = ((micros - shift) as f64 + shift as f64) / 1e6;
    Field::Real(exact.round(4, Rounding::Nearest).round(6, Rounding::Nearest), float)
}

fn date_field(days: i64, unit: Unit) -> Option<Field> {
    let civil = Civil::from_days(days);
    // There is no year, century or millennium 0.
    let ordinal = |year: i64, length: i64| (year - 1).div_euclid(length) + i64::from(year > 0);
    Some(Field::Whole(match unit {
        Unit::Day => civil.day,
        Unit::Week => civil.iso_week().1,
        Unit::Month => civil.month,
        Unit::Quarter => (civil.month + 2) / 3,
        Unit::Year => ordinal(civil.year, 1),
        Unit::Decade => civil.year.div_euclid(10),
        Unit::Century => ordinal(civil.year, 100),
        Unit::Millennium => ordinal(civil.year, 1000),
        Unit::DayOfWeek => weekday(days),
        Unit::IsoDayOfWeek => weekday(days - 1) + 1,
        Unit::DayOfYear => civil.day_of_year(),
        Unit::IsoYear => ordinal(civil.iso_week().0, 1),
        Unit::Julian => days + JULIAN_DAYS,
        Unit::Epoch => (days + UNIX_DAYS) * 86_400,
        _ => return None,
    }))
}

fn timestamp_field(utc: Moment, offset: Option<i64>, unit: Unit) -> Option<Field> {
    let local = utc.plus(offset.unwrap_or(0) * SECOND);
    match unit {
        Unit::Zone => offset.map(Field::Whole),
        Unit::ZoneHour => Some(Field::Whole(offset? / 3600)),
        Unit::ZoneMinute => Some(Field::Whole(offset? / 60 % 60)),
        Unit::Epoch => Some(epoch(utc.plus(UNIX_DAYS * DAY).0)),
        Unit::Julian => {
            let (day, time) = (local.days() + JULIAN_DAYS, local.time());
            let exact =
                Numeric::from(time).divide(&DAY.into()).and_then(|part| part.add(&day.into()));
            let seconds = (time / SECOND) as f64 + (time % SECOND) as f64 / 1e6;
            Some(Field::Real(exact.ok()?, day as f64 + seconds / 86_400.0))
        }
        _ => clock_field(local.time(), unit).or_else(|| date_field(local.days(), unit)),
    }
}

fn interval_field(interval: Interval, unit: Unit) -> Option<Field> {
    let (months, days) = (i64::from(interval.months), i64::from(interval.days));
    Some(match (unit, unit.months()) {
        (Unit::Day, _) => Field::Whole(days),
        (Unit::Month, _) => Field::Whole(months % 12),
        (Unit::Quarter, _) => Field::Whole(months % 12 / 3 + 1),
        (_, Some(length)) => Field::Whole(months / length),
        (Unit::Epoch, _) => {
            // A year has 365.25 days, and a month 30.
            let parts = [months / 12 * 31_557_600, months % 12 * 2_592_000, days * 86_400];
            let seconds = i128::from(parts.iter().sum::<i64>());
            let exact = Numeric::from_scaled(seconds * 1_000_000 + i128::from(interval.micros), 6);
            let start = interval.micros as f64 / 1e6;
            Field::Real(exact, parts.iter().fold(start, |sum, part| sum + *part as f64))
        }
        _ => return clock_field(interval.micros, unit),
    })
}

fn extract(call: &Call<'_>) -> Result<Datum> {
    let (unit, ty, is_exact) =
        (unit(call, Unit::Epoch)?, call.ty(1)?, call.result == Type::NUMERIC);
    // `date_part` treats a date as a timestamp.
    let is_date = ty == Type::DATE && is_exact;
    let field = match call.arg(1)? {
        Datum::Time(time) if unit == Unit::Epoch => Some(epoch(time.0.into())),
        Datum::Time(time) => clock_field(time.0, unit),
        Datum::Interval(interval) => interval_field(*interval, unit),
        value => match (moment(value)?, unit) {
            (Ok(day), _) if ty == Type::DATE && !is_exact => {
                timestamp_field(Timestamp::new(day.0)?.into(), None, unit)
            }
            (Ok(moment), _) if is_date => date_field(moment.days(), unit),
            (Ok(utc), _) => {
                let offset =
                    (ty == Type::TIMESTAMPTZ).then(|| call.env.time_zone().rules.offset(utc));
                timestamp_field(utc, offset, unit)
            }
            (Err(_), _) if is_date && date_field(0, unit).is_none() => None,
            // Fields that grow with time are infinite; those that repeat are NULL.
            (Err(is_negative), _)
                if (Unit::Year..Unit::Zone).contains(&unit) || unit >= Unit::IsoYear =>
            {
                let exact = if is_negative { Numeric::NEG_INFINITY } else { Numeric::INFINITY };
                let float = exact.to_f64();
                Some(Field::Real(exact, float))
            }
            (Err(_), _) => return Ok(Datum::Null),
        },
    };
    Ok(match field {
        None => return unsupported(call),
        Some(Field::Whole(value)) if is_exact => Numeric::from(value).into(),
        Some(Field::Whole(value)) => Datum::Float(value as f64),
        Some(Field::Real(exact, _)) if is_exact => exact.into(),
        Some(Field::Real(_, float)) => float.into(),
    })
}

impl Interval {
    /// Drops the parts that are smaller than a unit, if the unit applies to intervals.
    pub(super) fn truncate(self, unit: Unit) -> Option<Self> {
        match (unit.micros(), unit.months()) {
            (Some(length), _) => Some(Self { micros: self.micros / length * length, ..self }),
            (_, Some(length)) => {
                Some(Self { months: self.months - self.months % length as i32, days: 0, micros: 0 })
            }
            _ => (unit == Unit::Day).then_some(Self { micros: 0, ..self }),
        }
    }
}

/// Truncates in local time. Units below a day keep the offset, and others start at local midnight.
fn truncate(utc: Moment, unit: Unit, rules: &Rules) -> Option<Moment> {
    let local = rules.to_local(utc);
    let days = match (unit, unit.micros()) {
        (_, Some(length)) => return Some(utc.plus(-(local.time() % length))),
        (Unit::Day, _) => local.days(),
        (Unit::Week, _) => monday(local.days()),
        _ => {
            let Civil { year, month, .. } = local.civil();
            // Centuries and millennia start with their year 1, and decades with their year 0.
            let months = (year - i64::from(unit > Unit::Decade)) * 12 + month - 1;
            Civil { year, month: month - months.rem_euclid(unit.months()?), day: 1 }.days()
        }
    };
    Some(rules.to_utc(Moment::new(days, 0)))
}

fn date_trunc(call: &Call<'_>) -> Result<Datum> {
    if let Datum::Interval(interval) = call.arg(1)? {
        let truncated = interval.truncate(unit(call, Unit::ZoneMinute)?);
        return truncated.map_or_else(|| unsupported(call), |interval| Ok(interval.into()));
    }
    let truncated = call.timestamp(1)?.map(|utc| {
        let rules = match call.args.len() {
            2 => rules_of(call.result, call.env),
            _ => Rules::from_argument(call.text(2)?)?,
        };
        truncate(utc, unit(call, Unit::ZoneMinute)?, &rules).map_or_else(|| unsupported(call), Ok)
    });
    truncated.map(Datum::Timestamp)
}

pub(super) fn functions() -> Vec<Function> {
    let in_zone = [Type::TEXT, Type::TIMESTAMPTZ, Type::TEXT];
    let mut all =
        vec![Function::scalar("date_trunc", &in_zone, Type::TIMESTAMPTZ, date_trunc).stable()];
    for ty in [Type::DATE, Type::TIME, Type::TIMESTAMP, Type::TIMESTAMPTZ, Type::INTERVAL] {
        let overload = |name, result, body| Function {
            volatility: volatility(&[ty]),
            ..Function::scalar(name, &[Type::TEXT, ty], result, body)
        };
        all.push(overload("extract", Type::NUMERIC, extract));
        all.push(overload("date_part", Type::FLOAT8, extract));
        if ty != Type::DATE && ty != Type::TIME {
            all.push(overload("date_trunc", ty, date_trunc));
        }
    }
    all
}
