//! The text output of dates, times and intervals.

use super::value::{Civil, HOUR, Interval, MINUTE, Moment, SECOND};
use super::zone::offset_text;
use crate::number::mismatch;
use crate::{Datum, Environment, Result, SqlError, Type};
use std::fmt::{self, Write};

/// The output format of intervals (section 8.5.5 of the PostgreSQL manual).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntervalStyle {
    /// `1 day 02:00:00`.
    Postgres,
    /// `@ 1 day 2 hours`.
    PostgresVerbose,
    /// `P1DT2H`.
    Iso8601,
}

impl IntervalStyle {
    /// Reads a value of the setting, in lower case.
    ///
    /// # Errors
    /// 0A000 for any other style. `sql_standard` would also change how intervals are read.
    pub fn from_setting(name: &str) -> Result<Self> {
        match name {
            "postgres" => Ok(Self::Postgres),
            "postgres_verbose" => Ok(Self::PostgresVerbose),
            "iso_8601" => Ok(Self::Iso8601),
            _ => Err(SqlError::not_supported(format!("IntervalStyle \"{name}\" is not supported"))
                .hint("use postgres, postgres_verbose or iso_8601")),
        }
    }
}

/// Appends the text of a value, in the date style `ISO`.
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
        Datum::Interval(interval) => {
            return match env.interval_style() {
                IntervalStyle::Postgres => write_interval(interval, out),
                IntervalStyle::PostgresVerbose => write_verbose_interval(interval, out),
                IntervalStyle::Iso8601 => write_iso_interval(interval, out),
            };
        }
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
    write_fraction(fraction, out)
}

/// Writes the microseconds of a second after a decimal point, unless they are zero.
fn write_fraction(fraction: i64, out: &mut String) -> fmt::Result {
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

/// Returns the years, months, days, hours and minutes of an interval, and the rest in microseconds.
fn fields(Interval { months, days, micros }: Interval) -> ([i64; 5], i64) {
    let months = i64::from(months);
    ([months / 12, months % 12, days.into(), micros / HOUR, micros / MINUTE % 60], micros % MINUTE)
}

fn write_seconds(micros: i64, out: &mut String) -> fmt::Result {
    write!(out, "{}{}", if micros < 0 { "-" } else { "" }, micros.abs() / SECOND)?;
    write_fraction(micros.abs() % SECOND, out)
}

fn write_iso_interval(interval: Interval, out: &mut String) -> fmt::Result {
    let (counts, rest) = fields(interval);
    if counts == [0; 5] && rest == 0 {
        return out.write_str("PT0S");
    }
    out.push('P');
    for (count, unit) in counts.into_iter().zip(['Y', 'M', 'D', 'H', 'M']) {
        out.extend((unit == 'H' && interval.micros != 0).then_some('T'));
        if count != 0 {
            write!(out, "{count}{unit}")?;
        }
    }
    if rest != 0 {
        write_seconds(rest, out)?;
        out.push('S');
    }
    Ok(())
}

fn write_verbose_interval(interval: Interval, out: &mut String) -> fmt::Result {
    let (counts, rest) = fields(interval);
    // If the first field is negative, all are negated and `ago` follows.
    let Some(sign) = counts.into_iter().chain([rest]).map(i64::signum).find(|it| *it != 0) else {
        return out.write_str("@ 0");
    };
    out.push('@');
    for (count, unit) in counts.into_iter().zip(["year", "mon", "day", "hour", "min"]) {
        if count != 0 {
            write!(out, " {} {unit}{}", sign * count, if sign * count == 1 { "" } else { "s" })?;
        }
    }
    if rest != 0 {
        out.push(' ');
        write_seconds(sign * rest, out)?;
        out.push_str(if rest.abs() == SECOND { " sec" } else { " secs" });
    }
    out.write_str(if sign < 0 { " ago" } else { "" })
}
