//! The text output of dates, times and intervals.

use super::value::{Civil, HOUR, Interval, MINUTE, Moment, SECOND};
use super::zone::offset_text;
use crate::number::mismatch;
use crate::{Datum, Environment, Result, Type};
use std::fmt::{self, Write};

/// Appends the text of a value, in the styles `ISO` and `postgres`.
///
/// # Errors
/// XX000 if the value is not a date, time or interval.
pub fn write_text(value: &Datum, ty: Type, env: &dyn Environment, out: &mut String) -> Result<()> {
    write(value, ty, false, env, out).map_err(|_| mismatch(ty))
}

/// Appends the text that `to_json` gives a value, without quotes: a timestamp has a `T`, and its
/// offset has minutes.
///
/// # Errors
/// As [`write_text`].
pub fn write_json(value: &Datum, ty: Type, env: &dyn Environment, out: &mut String) -> Result<()> {
    write(value, ty, true, env, out).map_err(|_| mismatch(ty))
}

fn write(
    value: &Datum,
    ty: Type,
    is_json: bool,
    env: &dyn Environment,
    out: &mut String,
) -> fmt::Result {
    let infinity = |is_negative| if is_negative { "-infinity" } else { "infinity" };
    let civil = match *value {
        Datum::Time(time) => return write_clock(time.0, out),
        Datum::Interval(interval) => return write_interval(interval, out),
        Datum::Date(date) if !date.is_finite() => return out.write_str(infinity(date.0 < 0)),
        Datum::Timestamp(time) if !time.is_finite() => return out.write_str(infinity(time.0 < 0)),
        Datum::Date(date) => write_date(Civil::from_days(date.0.into()), out)?,
        Datum::Timestamp(time) => {
            let offset =
                (ty == Type::TIMESTAMPTZ).then(|| env.time_zone().rules.offset(time.into()));
            let local = Moment::from(time).plus(offset.unwrap_or(0) * SECOND);
            let civil = write_date(local.civil(), out)?;
            out.push(if is_json { 'T' } else { ' ' });
            write_clock(local.time(), out)?;
            out.extend(offset.map(|offset| offset_text(offset, is_json)));
            civil
        }
        _ => return Err(fmt::Error),
    };
    out.write_str(if civil.year > 0 { "" } else { " BC" })
}

fn write_date(civil: Civil, out: &mut String) -> Result<Civil, fmt::Error> {
    write!(out, "{:04}-{:02}-{:02}", civil.era_year(), civil.month, civil.day).map(|()| civil)
}

/// Writes a duration without its sign.
fn write_clock(micros: i64, out: &mut String) -> fmt::Result {
    let [hours, minutes, seconds, fraction] =
        [micros / HOUR, micros / MINUTE % 60, micros / SECOND % 60, micros % SECOND].map(i64::abs);
    write!(out, "{hours:02}:{minutes:02}:{seconds:02}")?;
    match fraction {
        0 => Ok(()),
        _ => out.write_str(format!(".{fraction:06}").trim_end_matches('0')),
    }
}

fn write_interval(Interval { months, days, micros }: Interval, out: &mut String) -> fmt::Result {
    // A positive part has a plus sign after a negative one.
    let (mut separator, mut plus) = ("", "");
    for (count, unit) in [(months / 12, "year"), (months % 12, "mon"), (days, "day")] {
        if count != 0 {
            let (sign, plural) =
                (if count > 0 { plus } else { "" }, if count == 1 { "" } else { "s" });
            write!(out, "{separator}{sign}{count} {unit}{plural}")?;
            (separator, plus) = (" ", if count < 0 { "+" } else { "" });
        }
    }
    if micros != 0 || separator.is_empty() {
        write!(out, "{separator}{}", if micros < 0 { "-" } else { plus })?;
        write_clock(micros, out)?;
    }
    Ok(())
}
