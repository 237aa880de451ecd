//! Calendar arithmetic for recurring payments.
//!
//! A time zone is a POSIX TZ rule that the payer signed. No time zone database is read, so replicas
//! agree whatever version of it they have.

use crate::money::{CalendarUnit, Recurrence};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};

/// Maximum length of a POSIX TZ rule, in bytes.
pub const TIME_ZONE_BYTES_MAX: usize = 64;

/// Parses a POSIX TZ rule, such as `JST-9` or `CET-1CEST,M3.5.0,M10.5.0/3`.
pub(crate) fn parse_time_zone(rule: &str) -> Option<TimeZone> {
    (rule.len() <= TIME_ZONE_BYTES_MAX).then(|| TimeZone::posix(rule).ok())?
}

impl Recurrence {
    /// Returns the time that is `periods` periods after `first_ms`, or `None` if that is out of
    /// range.
    ///
    /// Calendar periods keep the local time of day, and the day of the month as far as the month
    /// has it. A time that a clock change skips moves forward by the gap, and a time that occurs
    /// twice is the earlier one.
    #[must_use]
    pub fn time_after_ms(&self, first_ms: u64, periods: u32) -> Option<u64> {
        let (unit, count, zone) = match self {
            Self::Milliseconds(length) => {
                return first_ms.checked_add(length.checked_mul(periods.into())?);
            }
            Self::Months(count) => (CalendarUnit::Months, count, TimeZone::UTC),
            Self::Local { unit, count, time_zone } => (*unit, count, parse_time_zone(time_zone)?),
        };
        let units = i64::from(*count) * i64::from(periods);
        let span = match unit {
            CalendarUnit::Days => Span::new().try_days(units),
            CalendarUnit::Months => Span::new().try_months(units),
        };
        let first =
            Timestamp::from_millisecond(first_ms.try_into().ok()?).ok()?.to_zoned_datetime(zone);
        let later = first.checked_add(span.ok()?).ok()?;
        later.timestamp().as_millisecond().try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use CalendarUnit::{Days, Months};
    use proptest::prelude::*;

    const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";

    fn ms(time: &str) -> u64 {
        time.parse::<Timestamp>().unwrap().as_millisecond().try_into().unwrap()
    }

    fn local(unit: CalendarUnit, time_zone: &str) -> Recurrence {
        Recurrence::Local { unit, count: 1, time_zone: time_zone.to_owned() }
    }

    #[test]
    fn calendar_periods_keep_the_local_day_and_time() {
        let (utc, tokyo) = (Recurrence::Months(1), local(Months, "JST-9"));
        let berlin = local(Days, BERLIN);
        let cases = [
            (&utc, "2023-01-31T09:00Z", 1, "2023-02-28T09:00Z"),
            (&utc, "2024-01-31T09:00Z", 1, "2024-02-29T09:00Z"),
            (&utc, "2023-01-31T09:00Z", 2, "2023-03-31T09:00Z"),
            (&utc, "2024-02-29T00:00Z", 12, "2025-02-28T00:00Z"),
            (&utc, "2024-02-29T00:00Z", 48, "2028-02-29T00:00Z"),
            (&utc, "2023-11-30T23:00:00.007Z", 14, "2025-01-30T23:00:00.007Z"),
            (&utc, "2027-03-01T00:00+09", 1, "2027-03-29T00:00+09"),
            (&tokyo, "2027-03-01T00:00+09", 1, "2027-04-01T00:00+09"),
            (&tokyo, "2027-01-31T00:00+09", 1, "2027-02-28T00:00+09"),
            (&tokyo, "2027-01-31T00:00+09", 2, "2027-03-31T00:00+09"),
            (&berlin, "2027-03-27T09:00+01", 1, "2027-03-28T09:00+02"),
            // The clocks skip 02:30 on 28 March, and show it twice on 31 October.
            (&berlin, "2027-03-27T02:30+01", 1, "2027-03-28T03:30+02"),
            (&berlin, "2027-03-27T02:30+01", 2, "2027-03-29T02:30+02"),
            (&berlin, "2027-10-30T02:30+02", 1, "2027-10-31T02:30+02"),
            (&berlin, "2027-10-30T02:30+02", 2, "2027-11-01T02:30+01"),
        ];
        for (every, first, periods, expected) in cases {
            let found = every.time_after_ms(ms(first), periods);
            assert_eq!(found, Some(ms(expected)), "{first} + {periods} × {every:?}");
        }
    }

    #[test]
    fn dates_end_with_the_year_9999() {
        let monthly = Recurrence::Months(1);
        assert_eq!(monthly.time_after_ms(ms("9999-12-01T09:00Z"), 1), None);
        assert_eq!(monthly.time_after_ms(0, u32::MAX), None);
        assert_eq!(monthly.time_after_ms(u64::MAX, 1), None);
    }

    #[test]
    fn only_complete_posix_rules_are_time_zones() {
        for rule in ["UTC0", "<+0545>-5:45", "<+1245>-12:45<+1345>,M9.5.0/2:45,M4.1.0/3:45"] {
            assert!(parse_time_zone(rule).is_some(), "{rule}");
        }
        for rule in ["", "UTC", "Asia/Tokyo", ":Asia/Tokyo", "EST5EDT", "JST-9 ", "JST-99"] {
            assert!(parse_time_zone(rule).is_none(), "{rule}");
        }
    }

    proptest! {
        /// The ledger evaluates whatever rule a payer signed.
        #[test]
        fn no_rule_causes_a_panic_or_a_date_far_from_its_period(
            rule in "AAA-?(0|9|24|24:59:59)BBB(-?(0|24|24:59:59))?(,(J1|J60|J365|0|365|M(1|2|12)\\.[15]\\.[06])(/-?(0|25|167))?){2}",
            first_ms in prop_oneof![0..4_000_000_000_000u64, 253_370_000_000_000..253_402_300_800_000u64],
            periods in 1..800u32,
        ) {
            const DAY_MS: u64 = 86_400_000;
            if let Some(found) = local(Days, &rule).time_after_ms(first_ms, periods) {
                prop_assert!(found.abs_diff(first_ms + u64::from(periods) * DAY_MS) < 3 * DAY_MS);
            }
        }
    }
}
