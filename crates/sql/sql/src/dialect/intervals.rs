//! Encodes intervals as PostgreSQL does: `1 mon 3 days 04:05:06`.

use crate::error::{SqlError, code};
use bytes::{BufMut as _, BytesMut};
use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, IntervalMonthDayNanoArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, DurationNanosecondType, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit,
    TimeUnit,
};
use std::fmt::Write as _;
use std::sync::Arc;

const DAY_NS: i64 = 86_400_000_000_000;

/// Converts any interval or duration array to month-day-nanosecond intervals. Durations are split
/// into days of 24 hours.
pub(crate) fn normalize(array: &ArrayRef) -> Result<ArrayRef, SqlError> {
    if matches!(array.data_type(), DataType::Duration(_)) {
        let spans = cast(array, &DataType::Duration(TimeUnit::Nanosecond))?;
        let spans = spans.as_primitive::<DurationNanosecondType>().iter().map(|span| {
            span.map(|span| {
                let days = i32::try_from(span / DAY_NS);
                let days = days.map_err(|_| SqlError::new("22008", "interval out of range"))?;
                Ok(IntervalMonthDayNano::new(0, days, span % DAY_NS))
            })
            .transpose()
        });
        return Ok(Arc::new(spans.collect::<Result<IntervalMonthDayNanoArray, SqlError>>()?));
    }
    Ok(cast(array, &DataType::Interval(IntervalUnit::MonthDayNano))?)
}

fn value(array: &ArrayRef, row: usize) -> Result<IntervalMonthDayNano, SqlError> {
    let spans = array.as_primitive_opt::<IntervalMonthDayNanoType>();
    let spans = spans.filter(|spans| row < spans.len());
    let spans = spans.ok_or_else(|| SqlError::new(code::INTERNAL, "expected an interval array"))?;
    Ok(spans.value(row))
}

pub(crate) fn text(array: &ArrayRef, row: usize, out: &mut String) -> Result<(), SqlError> {
    push(value(array, row)?, out);
    Ok(())
}

pub(crate) fn binary(array: &ArrayRef, row: usize, out: &mut BytesMut) -> Result<(), SqlError> {
    let span = value(array, row)?;
    out.put_i64(span.nanoseconds / 1_000);
    out.put_i32(span.days);
    out.put_i32(span.months);
    Ok(())
}

fn push(span: IntervalMonthDayNano, out: &mut String) {
    // A positive part that follows a negative one gets an explicit sign.
    let (mut is_first, mut is_negative) = (true, false);
    for (count, unit) in [(span.months / 12, "year"), (span.months % 12, "mon"), (span.days, "day")]
    {
        if count != 0 {
            let space = if is_first { "" } else { " " };
            let plus = if is_negative && count > 0 { "+" } else { "" };
            let plural = if count == 1 { "" } else { "s" };
            // Writing to a `String` cannot fail.
            let _ = write!(out, "{space}{plus}{count} {unit}{plural}");
            (is_first, is_negative) = (false, count < 0);
        }
    }
    let time_us = span.nanoseconds / 1_000;
    if time_us == 0 && !is_first {
        return;
    }
    let space = if is_first { "" } else { " " };
    let sign = match (time_us < 0, is_negative) {
        (true, _) => "-",
        (false, true) => "+",
        _ => "",
    };
    let us = time_us.unsigned_abs();
    let (seconds, us) = (us / 1_000_000, us % 1_000_000);
    let (hours, minutes, seconds) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
    let _ = write!(out, "{space}{sign}{hours:02}:{minutes:02}:{seconds:02}");
    if us > 0 {
        let fraction = format!("{us:06}");
        let _ = write!(out, ".{}", fraction.trim_end_matches('0'));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are from PostgreSQL 15.
    #[test]
    fn intervals_are_formatted_as_in_postgresql() {
        let of = |months, days, seconds: i64, us: i64| {
            let mut text = String::new();
            let ns = (seconds * 1_000_000 + us) * 1_000;
            push(IntervalMonthDayNano::new(months, days, ns), &mut text);
            text
        };
        assert_eq!(of(14, 3, 4 * 3_600 + 5 * 60 + 6, 789_000), "1 year 2 mons 3 days 04:05:06.789");
        assert_eq!(of(0, 1, 0, 0), "1 day");
        assert_eq!(of(0, 0, 0, 0), "00:00:00");
        assert_eq!(of(0, -1, 7_200, 0), "-1 days +02:00:00");
        assert_eq!(of(-1, 2, 0, 0), "-1 mons +2 days");
        assert_eq!(of(0, 0, -90, 0), "-00:01:30");
        assert_eq!(of(0, 0, 360_000, 0), "100:00:00");
    }
}
