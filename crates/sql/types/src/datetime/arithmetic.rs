//! The operators on dates, times and intervals, and the aggregates of intervals (table 9.32 of the
//! PostgreSQL manual).
#![allow(clippy::float_arithmetic, reason = "intervals are scaled by floats")]

use super::conversion::{convert, moment, rules_of, volatility};
use super::value::{Civil, DAY, Date, Interval, Moment, Time, Timestamp};
use super::zone::Rules;
use super::{FIELD_OVERFLOW, out_of_range};
use crate::function::{Accumulator, Body, Call, Function, ScalarFn};
use crate::number::{division_by_zero, mismatch, percentiles};
use crate::{Datum, Environment, Result, SqlError, Type};
use std::cmp::Ordering;

impl Timestamp {
    /// Adds months, then days, both in local time, and then microseconds. A day beyond the end of
    /// the month becomes its last.
    pub(super) fn add(self, interval: Interval, rules: &Rules) -> Result<Self> {
        let shift = |time: Self, count: i32, days: fn(Moment, i64) -> i64| match count {
            0 => Ok(time),
            _ => time.map(|utc| {
                let local = rules.to_local(utc);
                Ok(rules.to_utc(Moment::new(days(local, count.into()), local.time())))
            }),
        };
        let time = shift(self, interval.months, |local, months| {
            let civil = Civil { month: local.civil().month + months, ..local.civil() };
            Civil { day: civil.day.min(civil.days_in_month()), ..civil }.days()
        })?;
        let time = shift(time, interval.days, |local, days| local.days() + days)?;
        time.map(|utc| Ok(utc.plus(interval.micros)))
    }
}

impl Interval {
    /// Adds `sign` times another interval.
    fn add(self, other: Self, sign: i128) -> Result<Self> {
        let (left, right) = (self.parts(), other.parts());
        Self::new(left.0 + sign * right.0, left.1 + sign * right.1, left.2 + sign * right.2)
    }

    fn negate(self) -> Result<Self> {
        Self::default().add(self, -1)
    }

    /// Multiplies or divides each part. Fractions spill from months to days and from days to
    /// seconds, each rounded to six places first, as in PostgreSQL.
    fn scale(self, apply: impl Fn(f64) -> f64) -> Result<Self> {
        let round = |value: f64| (value * 1e6).round_ties_even() / 1e6;
        let (months, days) = (apply(self.months.into()), apply(self.days.into()));
        let spilled_days = round(months.fract() * 30.0);
        let seconds = round((days.fract() + spilled_days - spilled_days.trunc()) * 86_400.0);
        let days = days.trunc() + spilled_days.trunc() + (seconds / 86_400.0).trunc();
        let micros = (apply(self.micros as f64) + seconds % 86_400.0 * 1e6).round_ties_even();
        match micros.is_nan() {
            true => Err(out_of_range("interval")),
            false => Self::new(months as i128, days as i128, micros as i128),
        }
    }

    fn divide(self, divisor: f64) -> Result<Self> {
        if divisor == 0.0 { Err(division_by_zero()) } else { self.scale(|part| part / divisor) }
    }
}

/// Computes `left + right` for operands in the order date, time or timestamp, then interval.
pub(super) fn add(left: &Datum, right: &Datum, ty: Type, call: &Call<'_>) -> Result<Datum> {
    Ok(match (left, right) {
        (Datum::Date(date), Datum::Int(_)) if !date.is_finite() => left.clone(),
        (Datum::Date(date), Datum::Int(days)) => Date::new(i64::from(date.0) + days)?.into(),
        (Datum::Date(_), _) => add(&convert(left, Type::DATE, ty, call.env)?, right, ty, call)?,
        (Datum::Timestamp(start), Datum::Time(time)) => {
            start.map(|start| Ok(start.plus(time.0)))?.into()
        }
        (Datum::Timestamp(time), Datum::Interval(span)) => {
            time.add(*span, &rules_of(ty, call.env))?.into()
        }
        (Datum::Time(time), Datum::Interval(span)) => {
            Time((time.0 + span.micros % DAY).rem_euclid(DAY)).into()
        }
        (Datum::Interval(left), Datum::Interval(right)) => left.add(*right, 1)?.into(),
        _ => return Err(mismatch(ty)),
    })
}

/// Compares a date, timestamp or interval with `base + sign * offset`.
pub(crate) fn compare_shifted(
    value: &Datum,
    base: &Datum,
    offset: Interval,
    sign: i128,
    ty: Type,
    env: &dyn Environment,
) -> Result<Ordering> {
    let edge: Datum = match base {
        Datum::Date(_) => {
            let [value, base] = [value, base].map(|date| convert(date, ty, Type::TIMESTAMP, env));
            return compare_shifted(&value?, &base?, offset, sign, Type::TIMESTAMP, env);
        }
        Datum::Timestamp(base) => {
            base.add(Interval::default().add(offset, sign)?, &rules_of(ty, env))?.into()
        }
        Datum::Interval(base) => base.add(offset, sign)?.into(),
        _ => return Err(mismatch(ty)),
    };
    Ok(value.cmp(&edge))
}

fn subtract(call: &Call<'_>) -> Result<Datum> {
    let infinite = |what| SqlError::new(FIELD_OVERFLOW, format!("cannot subtract infinite {what}"));
    match (call.arg(0)?, call.arg(1)?) {
        (Datum::Date(left), Datum::Date(right)) if left.is_finite() && right.is_finite() => {
            Ok(Datum::Int(i64::from(left.0) - i64::from(right.0)))
        }
        (_, Datum::Date(_)) => Err(infinite("dates")),
        (Datum::Timestamp(left), Datum::Timestamp(right))
            if left.is_finite() && right.is_finite() =>
        {
            let micros = left.0.checked_sub(right.0).ok_or_else(|| out_of_range("interval"))?;
            Ok(Interval { months: 0, days: (micros / DAY) as i32, micros: micros % DAY }.into())
        }
        (_, Datum::Timestamp(_)) => Err(infinite("timestamps")),
        (Datum::Time(left), Datum::Time(right)) => {
            Ok(Interval { micros: left.0 - right.0, ..Interval::default() }.into())
        }
        (Datum::Interval(left), Datum::Interval(right)) => Ok(left.add(*right, -1)?.into()),
        (left, Datum::Int(days)) => add(left, &Datum::Int(-days), call.result, call),
        (left, _) => add(left, &call.interval(1)?.negate()?.into(), call.result, call),
    }
}

fn multiply(interval: Interval, factor: f64) -> Result<Datum> {
    interval.scale(|part| part * factor).map(Datum::Interval)
}

/// Compares two of `date`, `timestamp` and `timestamptz`, even beyond the range of a timestamp.
fn compare(call: &Call<'_>, holds: fn(Ordering) -> bool) -> Result<Datum> {
    let key = |own, other| -> Result<i128> {
        Ok(match moment(call.arg(own)?)? {
            Ok(moment) => rules_of(call.ty(other)?, call.env).to_utc(moment).0,
            Err(true) => i128::MIN,
            Err(false) => i128::MAX,
        })
    };
    Ok(holds(key(0, 1)?.cmp(&key(1, 0)?)).into())
}

#[derive(Default)]
struct IntervalSum {
    is_average: bool,
    count: i64,
    sum: Interval,
}

impl Accumulator for IntervalSum {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        self.sum = self.sum.add(call.interval(0)?, 1)?;
        self.count += 1;
        Ok(())
    }

    fn finish(&self, _: &Call<'_>) -> Result<Datum> {
        Ok(match self.count {
            0 => Datum::Null,
            count if self.is_average => self.sum.divide(count as f64)?.into(),
            _ => self.sum.into(),
        })
    }
}

fn percentile_cont(call: &Call<'_>, sorted: &[Datum]) -> Result<Datum> {
    percentiles(call, sorted, |low, high, position| match (low, high) {
        (Datum::Interval(low), Datum::Interval(high)) => {
            Ok(high.add(*low, -1)?.scale(|part| part * position)?.add(*low, 1)?.into())
        }
        _ => Err(mismatch(Type::INTERVAL)),
    })
}

const COMPARISONS: [(&str, ScalarFn); 6] = [
    ("=", |call| compare(call, Ordering::is_eq)),
    ("<>", |call| compare(call, Ordering::is_ne)),
    ("<", |call| compare(call, Ordering::is_lt)),
    ("<=", |call| compare(call, Ordering::is_le)),
    (">", |call| compare(call, Ordering::is_gt)),
    (">=", |call| compare(call, Ordering::is_ge)),
];

pub(super) fn functions() -> Vec<Function> {
    const SPAN: Type = Type::INTERVAL;
    const POINTS: [Type; 3] = [Type::DATE, Type::TIMESTAMP, Type::TIMESTAMPTZ];
    let operator = |name, params: [Type; 2], result, body: ScalarFn| Function {
        volatility: volatility(&params),
        ..Function::scalar(name, &params, result, body)
    };
    let mut all = vec![
        Function::scalar("-", &[SPAN], SPAN, |call| Ok(call.interval(0)?.negate()?.into())),
        Function::scalar("-", &[Type::DATE; 2], Type::INT4, subtract),
        operator("*", [SPAN, Type::FLOAT8], SPAN, |c| multiply(c.interval(0)?, c.float(1)?)),
        operator("*", [Type::FLOAT8, SPAN], SPAN, |c| multiply(c.interval(1)?, c.float(0)?)),
        operator("/", [SPAN, Type::FLOAT8], SPAN, |c| {
            Ok(c.interval(0)?.divide(c.float(1)?)?.into())
        }),
        Function::new("sum", &[SPAN], SPAN, Body::Aggregate(|| Box::new(IntervalSum::default()))),
        Function::new(
            "avg",
            &[SPAN],
            SPAN,
            Body::Aggregate(|| {
                Box::new(IntervalSum { is_average: true, ..IntervalSum::default() })
            }),
        ),
    ];
    for (fraction, result) in [(Type::FLOAT8, SPAN), (Type::FLOAT8.array(), SPAN.array())] {
        let body = Body::OrderedSet(percentile_cont);
        all.push(Function::new("percentile_cont", &[fraction, SPAN], result, body));
    }
    for ty in [Type::TIME, Type::TIMESTAMP, Type::TIMESTAMPTZ] {
        all.push(Function::scalar("-", &[ty, ty], SPAN, subtract));
    }
    for (left, right, result) in [
        (Type::DATE, Type::INT4, Type::DATE),
        (Type::DATE, Type::TIME, Type::TIMESTAMP),
        (Type::DATE, SPAN, Type::TIMESTAMP),
        (Type::TIME, SPAN, Type::TIME),
        (Type::TIMESTAMP, SPAN, Type::TIMESTAMP),
        (Type::TIMESTAMPTZ, SPAN, Type::TIMESTAMPTZ),
        (SPAN, SPAN, SPAN),
    ] {
        all.push(operator("+", [left, right], result, |c| add(c.arg(0)?, c.arg(1)?, c.result, c)));
        if left != right {
            all.push(operator("+", [right, left], result, |c| {
                add(c.arg(1)?, c.arg(0)?, c.result, c)
            }));
        }
        if right != Type::TIME {
            all.push(operator("-", [left, right], result, subtract));
        }
    }
    for left in POINTS {
        for right in POINTS.into_iter().filter(|right| *right != left) {
            all.extend(
                COMPARISONS.map(|(name, body)| operator(name, [left, right], Type::BOOL, body)),
            );
        }
    }
    all
}
