//! The functions on dates, times and intervals (table 9.33 of the PostgreSQL manual).
#![allow(clippy::float_arithmetic, reason = "seconds are passed as floats")]

use super::arithmetic::add;
use super::conversion::{moment, rules_of, volatility};
use super::token::to_micros;
use super::value::{
    Civil, DAY, Date, HOUR, Interval, MINUTE, Moment, SECOND, Time, Timestamp, UNIX_DAYS,
};
use super::zone::{self, Rules};
use super::{FIELD_OVERFLOW, out_of_range};
use crate::function::{Body, Call, Function, RowSet, ScalarFn};
use crate::number::series;
use crate::{Datum, Result, SqlError, Type, code};

/// Subtracts field by field in local time. A borrowed month has the length of the earlier month.
fn age(call: &Call<'_>) -> Result<Datum> {
    let rules = rules_of(call.ty(0)?, call.env);
    let finite = |index| {
        moment(call.arg(index)?)?.map_err(|_| {
            SqlError::not_supported("the age of an infinite timestamp is not supported")
        })
    };
    let (end, start) = if call.args.len() == 2 {
        (finite(0)?, finite(1)?)
    } else {
        let now = call.env.time_zone().rules.to_local(call.env.transaction_time().into());
        (rules.to_utc(Moment::new(now.days(), 0)), finite(0)?)
    };
    let (later, earlier) = (rules.to_local(end.max(start)), rules.to_local(end.min(start)));
    let (to, from) = (later.civil(), earlier.civil());
    let micros = later.time() - earlier.time();
    let days = to.day - from.day - i64::from(micros < 0);
    let months = (to.year - from.year) * 12 + to.month - from.month - i64::from(days < 0);
    let days = if days < 0 { days + from.days_in_month() } else { days };
    let signed = |part: i64| i128::from(if end < start { -part } else { part });
    Interval::new(signed(months), signed(days), signed(micros.rem_euclid(DAY))).map(Datum::Interval)
}

/// Moves whole multiples of `length` from `small` to `large`, and gives both the same sign.
fn carry(large: i128, small: i128, length: i128) -> (i128, i128) {
    let total = large * length + small;
    (total / length, total % length)
}

fn justify(call: &Call<'_>, hours: bool, whole_months: bool) -> Result<Datum> {
    let (mut months, mut days, mut micros) = call.interval(0)?.parts();
    if hours {
        if whole_months {
            days += 30 * std::mem::take(&mut months);
        }
        (days, micros) = carry(days, micros, DAY.into());
    }
    if whole_months {
        (months, days) = carry(months, days, 30);
    }
    Interval::new(months, days, micros).map(Datum::Interval)
}

fn date_bin(call: &Call<'_>) -> Result<Datum> {
    let (stride, origin) = (call.interval(0)?, call.timestamp(2)?);
    let binned = call.timestamp(1)?.map(|time| match stride.span() {
        _ if !origin.is_finite() => Err(out_of_range("origin")),
        _ if stride.months != 0 => Err(SqlError::not_supported(
            "timestamps cannot be binned into intervals containing months or years",
        )),
        ..=0 => Err(SqlError::new(FIELD_OVERFLOW, "stride must be greater than zero")),
        length => {
            let distance = Interval::new(0, 0, time.0 - i128::from(origin.0))?.span();
            Ok(Moment(time.0 - distance.rem_euclid(Interval::new(0, 0, length)?.span())))
        }
    });
    binned.map(Datum::Timestamp)
}

/// Implements `AT TIME ZONE`.
fn timezone(call: &Call<'_>) -> Result<Datum> {
    let converted = call.timestamp(1)?.map(|time| {
        let rules = match call.arg(0)? {
            Datum::Interval(Interval { months: 0, days: 0, micros }) => {
                // PostgreSQL truncates a larger offset to 32 bits.
                let too_large =
                    |_| SqlError::not_supported("an offset of more than 68 years is not supported");
                Rules::Fixed(i32::try_from(micros / SECOND).map_err(too_large)?.into())
            }
            Datum::Interval(_) => {
                let message = "an interval time zone must not include months or days";
                return Err(SqlError::new(code::BAD_VALUE, message));
            }
            _ => Rules::from_argument(call.text(0)?)?,
        };
        Ok(if call.result == Type::TIMESTAMP { rules.to_local(time) } else { rules.to_utc(time) })
    });
    converted.map(Datum::Timestamp)
}

/// Reads a year, which is negative for BC, a month and a day.
fn days_argument(call: &Call<'_>) -> Result<i64> {
    let (year, month, day) = (call.int(0)?, call.int(1)?, call.int(2)?);
    let civil = Civil { year: year + i64::from(year < 0), month, day };
    if year != 0 && civil.is_valid() {
        Ok(civil.days())
    } else {
        Err(out_of_range("date field value"))
    }
}

/// Reads an hour, a minute and seconds.
fn time_argument(call: &Call<'_>, first: usize) -> Result<i64> {
    let (hour, minute, seconds) = (call.int(first)?, call.int(first + 1)?, call.float(first + 2)?);
    let micros = to_micros(seconds);
    let is_valid =
        (0..=24).contains(&hour) && (0..60).contains(&minute) && (0..=MINUTE).contains(&micros);
    let time = (is_valid && !seconds.is_nan()).then(|| hour * HOUR + minute * MINUTE + micros);
    time.filter(|time| *time <= DAY).ok_or_else(|| out_of_range("time field value"))
}

fn make_timestamp(call: &Call<'_>) -> Result<Datum> {
    let local = Moment::new(days_argument(call)?, time_argument(call, 3)?);
    let rules = if call.args.len() == 6 {
        rules_of(call.result, call.env)
    } else {
        // Unlike elsewhere, a bare offset counts eastwards here.
        let name = call.text(6)?;
        match name.starts_with(|first: char| first.is_ascii_digit() || "+-".contains(first)) {
            true => (name.strip_prefix(['+', '-']))
                .and_then(|size| super::input::offset(size, name.starts_with('-')).ok())
                .ok_or_else(|| zone::unknown(name))?,
            false => Rules::from_argument(name)?,
        }
    };
    Timestamp::new(rules.to_utc(local).0).map(Datum::Timestamp)
}

fn make_interval(call: &Call<'_>) -> Result<Datum> {
    let part =
        |index, length: i64| call.int(index).map(|count| i128::from(count) * i128::from(length));
    let seconds = call.float(6)?;
    if seconds.is_nan() || seconds.abs() > 9.2e12 {
        return Err(out_of_range("interval"));
    }
    let micros = part(4, HOUR)? + part(5, MINUTE)? + i128::from(to_micros(seconds));
    Interval::new(part(0, 12)? + part(1, 1)?, part(2, 7)? + part(3, 1)?, micros)
        .map(Datum::Interval)
}

fn from_epoch(call: &Call<'_>) -> Result<Datum> {
    Ok(Datum::Timestamp(match call.float(0)? {
        f64::INFINITY => Timestamp::INFINITY,
        f64::NEG_INFINITY => Timestamp::NEG_INFINITY,
        seconds if seconds.is_nan() => return Err(out_of_range("timestamp")),
        seconds => Timestamp::new(to_micros(seconds - (UNIX_DAYS * 86_400) as f64).into())?,
    }))
}

/// Implements `OVERLAPS`. A period includes its start but not its end, and a NULL end is unknown.
fn overlaps(call: &Call<'_>) -> Result<Datum> {
    let period = |index| -> Result<[Datum; 2]> {
        let mut ends = match (call.arg(index)?, call.arg(index + 1)?) {
            (Datum::Null, Datum::Interval(_)) => [Datum::Null, Datum::Null],
            (start, length @ Datum::Interval(_)) => {
                [start.clone(), add(start, length, call.ty(index)?, call)?]
            }
            (start, end) => [start.clone(), end.clone()],
        };
        // NULL sorts last.
        ends.sort();
        Ok(ends)
    };
    let mut periods = [period(0)?, period(2)?];
    periods.sort();
    let [[first_start, first_end], [second_start, second_end]] = periods;
    Ok(match () {
        () if first_end.is_null() || second_start.is_null() => Datum::Null,
        () if first_start < second_start && second_start < first_end => true.into(),
        () if second_end.is_null() => Datum::Null,
        () => (first_start == second_start).into(),
    })
}

fn generate_series(call: &Call<'_>) -> Result<RowSet> {
    let (step, rules) = (call.interval(2)?, rules_of(call.result, call.env));
    let next = move |time: &Timestamp| time.add(step, &rules).map(Some);
    series(call.timestamp(0)?, call.timestamp(1)?, step.span().cmp(&0), next)
}

fn constructors() -> Vec<Function> {
    const INT: Type = Type::INT4;
    const NAMES: &[&str] = &["year", "month", "mday", "hour", "min", "sec", "timezone"];
    let fields = [INT, INT, INT, INT, INT, Type::FLOAT8];
    let with_zone = [INT, INT, INT, INT, INT, Type::FLOAT8, Type::TEXT];
    let lengths = [INT, INT, INT, INT, INT, INT, Type::FLOAT8];
    let (names, _) = NAMES.split_at(6);
    vec![
        Function::scalar("make_date", &[INT; 3], Type::DATE, |c| {
            Ok(Date::new(days_argument(c)?)?.into())
        })
        .named(&["year", "month", "day"]),
        Function::scalar("make_time", &[INT, INT, Type::FLOAT8], Type::TIME, |call| {
            Ok(Time(time_argument(call, 0)?).into())
        })
        .named(&["hour", "min", "sec"]),
        Function::scalar("make_timestamp", &fields, Type::TIMESTAMP, make_timestamp).named(names),
        Function::scalar("make_timestamptz", &fields, Type::TIMESTAMPTZ, make_timestamp)
            .named(names)
            .stable(),
        Function::scalar("make_timestamptz", &with_zone, Type::TIMESTAMPTZ, make_timestamp)
            .named(NAMES)
            .stable(),
        Function::scalar("make_interval", &lengths, Type::INTERVAL, make_interval)
            .named(&["years", "months", "weeks", "days", "hours", "mins", "secs"])
            .with_defaults(&["0"; 7]),
        Function::scalar("to_timestamp", &[Type::FLOAT8], Type::TIMESTAMPTZ, from_epoch),
    ]
}

pub(super) fn functions() -> Vec<Function> {
    const SPAN: Type = Type::INTERVAL;
    let now: ScalarFn = |call| Ok(call.env.transaction_time().into());
    let is_finite: ScalarFn = |call| Ok(moment(call.arg(0)?)?.is_ok().into());
    let mut all = constructors();
    all.extend([
        Function::scalar("now", &[], Type::TIMESTAMPTZ, now).stable(),
        Function::scalar("transaction_timestamp", &[], Type::TIMESTAMPTZ, now).stable(),
        Function::scalar("justify_hours", &[SPAN], SPAN, |call| justify(call, true, false)),
        Function::scalar("justify_days", &[SPAN], SPAN, |call| justify(call, false, true)),
        Function::scalar("justify_interval", &[SPAN], SPAN, |call| justify(call, true, true)),
        Function::scalar("isfinite", &[SPAN], Type::BOOL, |_| Ok(true.into())),
        Function::scalar("isfinite", &[Type::DATE], Type::BOOL, is_finite),
        // PostgreSQL returns a `time with time zone` for these two.
        Function::new("timezone", &[Type::TEXT, Type::TIME], Type::TIME, Body::Unsupported),
        Function::new("timezone", &[SPAN, Type::TIME], Type::TIME, Body::Unsupported),
        Function::new("age", &[Type::XID], Type::INT4, Body::Unsupported).stable(),
    ]);
    for (ty, other) in [(Type::TIMESTAMP, Type::TIMESTAMPTZ), (Type::TIMESTAMPTZ, Type::TIMESTAMP)]
    {
        let series =
            Function::new("generate_series", &[ty, ty, SPAN], ty, Body::Set(generate_series));
        all.extend([
            Function::scalar("isfinite", &[ty], Type::BOOL, is_finite),
            Function::scalar("age", &[ty], SPAN, age).stable(),
            // PostgreSQL calls this immutable, although it reads the zone.
            Function {
                volatility: volatility(&[ty]),
                ..Function::scalar("age", &[ty, ty], SPAN, age)
            },
            Function::scalar("date_bin", &[SPAN, ty, ty], ty, date_bin),
            Function::scalar("timezone", &[Type::TEXT, ty], other, timezone),
            Function::scalar("timezone", &[SPAN, ty], other, timezone),
            Function { volatility: volatility(&[ty]), ..series },
        ]);
    }
    for ty in [Type::TIME, Type::TIMESTAMP, Type::TIMESTAMPTZ] {
        all.push(Function::scalar("overlaps", &[ty; 4], Type::BOOL, overlaps).accepts_null());
        for params in [[ty, SPAN, ty, ty], [ty, ty, ty, SPAN], [ty, SPAN, ty, SPAN]] {
            let function =
                Function::scalar("overlaps", &params, Type::BOOL, overlaps).accepts_null();
            all.push(Function { volatility: volatility(&[ty]), ..function });
        }
    }
    all
}
