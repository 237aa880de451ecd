//! Arithmetic on dates, times and timestamps without a time zone.

use super::{ILL_TYPED, ValueResult};
use jiff::civil::Date;
use jiff::{SignedDuration, Span};
use kanjo_types::expression::{DateField, Step};
use kanjo_types::outcome::ResultCode::{self, NotComputable};
use kanjo_types::relation::ColumnType;
use kanjo_types::row::{DAY_MICROSECONDS, Value};
use std::ops::RangeInclusive;

const EPOCH: Date = jiff::civil::date(1970, 1, 1);
/// The days from Julian day 0 to 9999-12-31, counted from [`EPOCH`].
const DAYS: RangeInclusive<i64> = -2_440_588..=2_932_896;

/// Returns the date that is `days` after 1970-01-01. Only years from 4713 BC to AD 9999 are
/// computable.
fn civil(days: i64) -> Result<Date, ResultCode> {
    if !DAYS.contains(&days) {
        return Err(NotComputable);
    }
    EPOCH.checked_add(SignedDuration::from_hours(days * 24)).map_err(|_| NotComputable)
}

fn date(days: i64) -> ValueResult {
    civil(days)?;
    i32::try_from(days).map(Value::Date).map_err(|_| NotComputable)
}

fn timestamp(micros: Option<i64>) -> ValueResult {
    let micros = micros.ok_or(NotComputable)?;
    civil(micros.div_euclid(DAY_MICROSECONDS)).map(|_| Value::Timestamp(micros))
}

/// Adds months to a day, keeping the day of the month where that exists.
fn add_months(days: i64, months: i64) -> Result<i64, ResultCode> {
    let from = civil(days)?;
    let to = Span::new().try_months(months).and_then(|months| from.checked_add(months));
    Ok(to.map_err(|_| NotComputable)?.duration_since(EPOCH).as_hours() / 24)
}

fn extract(field: DateField, days: i64) -> ValueResult {
    let date = civil(days)?;
    Ok(Value::Integer(match field {
        DateField::Year => i64::from(date.year()) - i64::from(date.year() <= 0),
        DateField::Month => date.month().into(),
        DateField::Day => date.day().into(),
        DateField::DayOfWeek => date.weekday().to_sunday_zero_offset().into(),
    }))
}

/// Applies a step whose first operand is a date, a time or a timestamp. No operand is null.
pub(super) fn apply(step: &Step, operands: &[&Value]) -> ValueResult {
    let sign: i64 = if *step == Step::Subtract { -1 } else { 1 };
    match (step, operands) {
        (
            Step::Add | Step::Subtract,
            [infinite @ Value::Date(i32::MIN | i32::MAX), Value::Integer(_)],
        )
        | (
            Step::Add | Step::Subtract,
            [infinite @ Value::Timestamp(i64::MIN | i64::MAX), Value::Interval { .. }],
        ) => Ok((*infinite).clone()),
        (Step::Add | Step::Subtract, [Value::Date(days), Value::Integer(more)]) => {
            date(i64::from(*days).saturating_add(more.saturating_mul(sign)))
        }
        (
            Step::Add | Step::Subtract,
            [Value::Timestamp(from), Value::Interval { months, days, micros }],
        ) => {
            let day = add_months(from.div_euclid(DAY_MICROSECONDS), sign * i64::from(*months))?;
            let midnight = (day + sign * i64::from(*days)).checked_mul(DAY_MICROSECONDS);
            let time = micros
                .checked_mul(sign)
                .and_then(|more| more.checked_add(from.rem_euclid(DAY_MICROSECONDS)));
            timestamp(midnight.zip(time).and_then(|(midnight, time)| midnight.checked_add(time)))
        }
        (Step::Subtract, [Value::Date(a), Value::Date(b)]) => {
            let (a, b) = (i64::from(*a), i64::from(*b));
            civil(a).and(civil(b)).map(|_| Value::Integer(a - b))
        }
        (Step::Subtract, [Value::Timestamp(a), Value::Timestamp(b)]) => {
            let span = timestamp(Some(*a)).and(timestamp(Some(*b))).map(|_| a - b)?;
            let days = i32::try_from(span / DAY_MICROSECONDS).map_err(|_| NotComputable)?;
            Ok(Value::Interval { months: 0, days, micros: span % DAY_MICROSECONDS })
        }
        (Step::Subtract, [Value::Time(a), Value::Time(b)]) => Ok(Value::Interval {
            months: 0,
            days: 0,
            micros: a.checked_sub(*b).ok_or(NotComputable)?,
        }),
        (Step::Cast(ColumnType::Timestamp(_)), [Value::Date(days)]) => match *days {
            i32::MIN => Ok(Value::Timestamp(i64::MIN)),
            i32::MAX => Ok(Value::Timestamp(i64::MAX)),
            days => timestamp(i64::from(days).checked_mul(DAY_MICROSECONDS)),
        },
        (Step::Cast(ColumnType::Date), [Value::Timestamp(micros)]) => match *micros {
            i64::MIN => Ok(Value::Date(i32::MIN)),
            i64::MAX => Ok(Value::Date(i32::MAX)),
            micros => date(micros.div_euclid(DAY_MICROSECONDS)),
        },
        (Step::Extract(field), [Value::Date(days)]) => extract(*field, i64::from(*days)),
        (Step::Extract(field), [Value::Timestamp(micros)]) => {
            extract(*field, micros.div_euclid(DAY_MICROSECONDS))
        }
        _ => Err(ILL_TYPED),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::civil::date;

    #[test]
    fn the_calendar_runs_from_julian_day_zero_to_the_year_9999() {
        let (first, last) = DAYS.into_inner();
        assert_eq!([first, last].map(civil), [Ok(date(-4713, 11, 24)), Ok(date(9999, 12, 31))]);
        assert_eq!([first - 1, last + 1, i64::MAX].map(civil), [Err(NotComputable); 3]);
        assert_eq!(add_months(first, -1), Ok(first - 31));
        assert_eq!(add_months(last, -1), Ok(last - 31), "November has no 31st");
        for months in [1, i32::MIN, i32::MAX] {
            assert_eq!(add_months(last, months.into()), Err(NotComputable));
        }
    }
}
