//! Calendar dates, as value dates and accounting periods use them.
//!
//! # Invariant
//! A [`Date`] is a day of the Gregorian calendar in the years 1900 to 9998, so every date has a
//! start and an end in every time zone.

use crate::codec::deserialize_text;
use crate::invariant::guaranteed;
use borsh::io::{Error, ErrorKind, Read, Result as IoResult, Write};
use borsh::{BorshDeserialize, BorshSerialize};
use jiff::tz::TimeZone;
use jiff::{Timestamp, civil};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

/// A day without a time zone. Its text is `YYYY-MM-DD`, and its binary form the `u32` `YYYYMMDD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Date(civil::Date);

/// A text is not a [`Date`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a date: write YYYY-MM-DD, with a day that exists in the years 1900 to 9998")]
pub struct ParseDateError;

impl Date {
    /// The first date.
    pub const MIN: Self = Self(civil::date(1900, 1, 1));
    /// The last date.
    pub const MAX: Self = Self(civil::date(9998, 12, 31));

    /// Like [`Date::at`], in UTC.
    #[must_use]
    pub fn in_utc(time_ms: u64) -> Self {
        Self::at(time_ms, &TimeZone::UTC)
    }

    /// Returns the last date that has started in `zone` by a time in milliseconds since 1970-01-01
    /// UTC, or [`Date::MAX`]. A day that has ended does not return when the clocks are set back
    /// across midnight, because its period may have been closed meanwhile.
    #[must_use]
    pub fn at(time_ms: u64, zone: &TimeZone) -> Self {
        let time = i64::try_from(time_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
        let Some(time) = time else { return Self::MAX };
        let in_utc = Self(TimeZone::UTC.to_datetime(time).date());
        // An offset is less than 26 hours.
        let mut dates = (-2..=2).rev().filter_map(|days| in_utc.plus_days(days));
        dates.find(|date| date.start_ms(zone) <= time_ms).unwrap_or(Self::MAX)
    }

    /// Returns the first millisecond of the date in `zone`, or 0 if that is before 1970.
    #[must_use]
    pub fn start_ms(self, zone: &TimeZone) -> u64 {
        start_ms(self.0, zone)
    }

    /// Returns the first millisecond after the date in `zone`, or 0 if that is before 1970.
    #[must_use]
    pub fn end_ms(self, zone: &TimeZone) -> u64 {
        start_ms(guaranteed(self.0.tomorrow().ok(), "the year 9999 exists"), zone)
    }

    /// Returns the date that is `days` later, or `None` if that is out of range.
    #[must_use]
    pub fn plus_days(self, days: i32) -> Option<Self> {
        let span = jiff::SignedDuration::from_hours(24 * i64::from(days));
        self.0.checked_add(span).ok()?.try_into().ok()
    }

    /// Returns the number of days from `earlier` to this date.
    #[must_use]
    pub fn days_since(self, earlier: Self) -> i64 {
        self.0.duration_since(earlier.0).as_hours() / 24
    }

    /// Returns the date for calendar arithmetic.
    #[must_use]
    pub fn civil(self) -> civil::Date {
        self.0
    }

    /// Returns `YYYYMMDD`.
    #[must_use]
    pub fn number(self) -> u32 {
        let (month, day) = (self.0.month().unsigned_abs(), self.0.day().unsigned_abs());
        u32::from(self.0.year().unsigned_abs()) * 10_000 + u32::from(month) * 100 + u32::from(day)
    }

    fn from_number(number: u32) -> Option<Self> {
        let year = (number / 10_000).try_into().ok()?;
        let (month, day) = ((number / 100 % 100).try_into().ok()?, (number % 100).try_into().ok()?);
        civil::Date::new(year, month, day).ok()?.try_into().ok()
    }
}

fn start_ms(date: civil::Date, zone: &TimeZone) -> u64 {
    let start = zone.to_timestamp(date.at(0, 0, 0, 0)).ok();
    guaranteed(start, "every date has a start").as_millisecond().try_into().unwrap_or(0)
}

impl TryFrom<civil::Date> for Date {
    type Error = ParseDateError;

    fn try_from(date: civil::Date) -> Result<Self, ParseDateError> {
        Some(Self(date)).filter(|it| (Self::MIN..=Self::MAX).contains(it)).ok_or(ParseDateError)
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0.to_string())
    }
}

impl FromStr for Date {
    type Err = ParseDateError;

    /// Accepts no time of day, which would be dropped without its time zone being looked at.
    fn from_str(text: &str) -> Result<Self, ParseDateError> {
        let date = text.parse::<civil::Date>().ok().filter(|date| date.to_string() == text);
        date.ok_or(ParseDateError)?.try_into()
    }
}

impl Serialize for Date {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Date {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize_text(deserializer)
    }
}

impl BorshSerialize for Date {
    fn serialize<W: Write>(&self, writer: &mut W) -> IoResult<()> {
        BorshSerialize::serialize(&self.number(), writer)
    }
}

impl BorshDeserialize for Date {
    fn deserialize_reader<R: Read>(reader: &mut R) -> IoResult<Self> {
        let date = Self::from_number(u32::deserialize_reader(reader)?);
        date.ok_or_else(|| Error::new(ErrorKind::InvalidData, "not a date of 1900 to 9998"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn only_days_that_exist_are_dates() {
        for text in ["2023-02-29", "1899-12-31", "9999-01-01", "20240229", "2024-02-29T10:00", ""] {
            assert_eq!(text.parse::<Date>(), Err(ParseDateError), "{text}");
        }
        let leap_day: Date = "2024-02-29".parse().unwrap();
        assert_eq!(codec::to_bytes(&leap_day), 20_240_229_u32.to_le_bytes());
        for number in [0, 20_230_229_u32, 20_241_301, u32::MAX] {
            assert!(codec::from_bytes::<Date>(&number.to_le_bytes()).is_err(), "{number}");
        }
        assert_eq!(leap_day.plus_days(1).unwrap().to_string(), "2024-03-01");
        assert_eq!(Date::MAX.plus_days(1), None);
    }

    #[test]
    fn days_follow_the_clock_changes_of_their_zone() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        for (text, hours) in [("2027-03-28", 23), ("2027-10-31", 25), ("2028-02-29", 24)] {
            let date: Date = text.parse().unwrap();
            let (start, end) = (date.start_ms(&berlin), date.end_ms(&berlin));
            assert_eq!(end - start, hours * 3_600_000);
            let days = [start - 1, start, end - 1, end].map(|ms| Date::at(ms, &berlin));
            assert_eq!(days.map(|it| it.days_since(date)), [-1, 0, 0, 1]);
        }
    }

    #[test]
    fn a_day_that_has_ended_does_not_return() {
        // Until 2011, Newfoundland set its clocks back from 00:01 to 23:01.
        let zone = TimeZone::posix("NST3:30NDT,M3.2.0/0:01,M11.1.0/0:01").unwrap();
        let sunday: Date = "2010-11-07".parse().unwrap();
        for minutes in [0, 1, 30, 60] {
            assert_eq!(Date::at(sunday.start_ms(&zone) + minutes * 60_000, &zone), sunday);
        }
    }

    #[test]
    fn every_time_has_a_date_in_the_farthest_zones() {
        let dates = |time_ms| {
            let zones = ["AAA24:59:59", "UTC0", "AAA-24:59:59"].map(TimeZone::posix);
            zones.map(|zone| Date::at(time_ms, &zone.unwrap()).number())
        };
        assert_eq!(dates(0), [19_691_230, 19_700_101, 19_700_102]);
        assert_eq!(dates(10 * 86_400_000), [19_700_109, 19_700_111, 19_700_112]);
        assert_eq!(dates(10 * 86_400_000 - 1), [19_700_109, 19_700_110, 19_700_112]);
        for time_ms in [253_402_000_000_000, u64::MAX] {
            assert_eq!(dates(time_ms), [Date::MAX.number(); 3]);
        }
    }
}
