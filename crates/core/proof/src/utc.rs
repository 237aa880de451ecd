//! Human-readable formatting of times and durations.

use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use std::fmt;

/// Returns the UTC time that is `seconds` after 1970, if its year is within ±9999.
fn civil(seconds: i64) -> Option<DateTime> {
    // `jiff::Timestamp` would end a day before the year 9999 does.
    date(1970, 1, 1).at(0, 0, 0, 0).checked_add(SignedDuration::from_secs(seconds)).ok()
}

/// Displays milliseconds since 1970 as `2026-01-31 23:59:59.999 UTC`, or as a number if the
/// time is beyond the calendar.
pub(crate) struct Utc(pub u64);

/// Displays days since 1970-01-01 as `2026-01-31`, or as a number if the day is beyond the
/// calendar.
pub(crate) struct UtcDate(pub i64);

impl fmt::Display for UtcDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.checked_mul(86_400).and_then(civil) {
            Some(time) => {
                let (sign, year) = (if time.year() < 0 { "-" } else { "" }, time.year().abs());
                write!(f, "{sign}{year:04}-{:02}-{:02}", time.month(), time.day())
            }
            None => write!(f, "{} days from 1970-01-01", self.0),
        }
    }
}

impl fmt::Display for Utc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(time) = civil((self.0 / 1_000).cast_signed()) else {
            return write!(f, "{} ms after 1970-01-01 UTC", self.0);
        };
        write!(f, "{} {}.{:03} UTC", time.date(), time.time(), self.0 % 1_000)
    }
}

/// Displays a range of milliseconds since 1970, without its end if that is beyond the calendar.
pub(crate) struct TimeRange(pub u64, pub u64);

impl fmt::Display for TimeRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match civil((self.1 / 1_000).cast_signed()) {
            Some(_) => write!(f, "from {} until {}", Utc(self.0), Utc(self.1)),
            None => write!(f, "from {} on", Utc(self.0)),
        }
    }
}

/// Displays a duration in milliseconds, using the largest unit that divides it evenly.
pub(crate) struct Span(pub u64);

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units =
            [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1_000, "second")];
        let whole = units.into_iter().find(|(unit, _)| self.0.is_multiple_of(*unit));
        let (unit, name) = whole.unwrap_or((1, "millisecond"));
        let count = self.0 / unit;
        write!(f, "{count} {name}{}", if count == 1 { "" } else { "s" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_civil_dates() {
        let cases = [
            (0, "1970-01-01 00:00:00.000 UTC"),
            (951_782_400_000, "2000-02-29 00:00:00.000 UTC"),
            (1_709_251_199_999, "2024-02-29 23:59:59.999 UTC"),
            (1_767_225_600_001, "2026-01-01 00:00:00.001 UTC"),
            (4_107_542_400_000, "2100-03-01 00:00:00.000 UTC"),
            (253_402_300_799_999, "9999-12-31 23:59:59.999 UTC"),
        ];
        for (time_ms, text) in cases {
            assert_eq!(Utc(time_ms).to_string(), text);
        }
        assert_eq!(UtcDate(-1).to_string(), "1969-12-31");
        assert_eq!(UtcDate(-2_440_588).to_string(), "-4713-11-24");
    }

    #[test]
    fn times_beyond_the_calendar_are_shown_as_numbers() {
        assert_eq!(Utc(u64::MAX).to_string(), "18446744073709551615 ms after 1970-01-01 UTC");
        for days in [i64::MIN, i32::MIN.into(), i32::MAX.into(), i64::MAX] {
            assert_eq!(UtcDate(days).to_string(), format!("{days} days from 1970-01-01"));
        }
    }

    #[test]
    fn durations_are_in_the_largest_whole_unit() {
        let cases = [
            (0, "0 days"),
            (1, "1 millisecond"),
            (1_000, "1 second"),
            (90_000, "90 seconds"),
            (120_000, "2 minutes"),
            (7_200_000, "2 hours"),
            (259_200_000, "3 days"),
        ];
        for (ms, text) in cases {
            assert_eq!(Span(ms).to_string(), text);
        }
    }
}
