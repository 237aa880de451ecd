//! The date and time values, in PostgreSQL's representation, and the proleptic Gregorian calendar.
//!
//! # Invariants
//! - Days and microseconds count from 2000-01-01. The least and greatest integers are the
//!   infinities; all other values that reach SQL are within the range of their type.
//! - Years are astronomical: the year 0 is 1 BC.

use super::out_of_range;
use crate::Result;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

/// Microseconds in a second.
pub(super) const SECOND: i64 = 1_000_000;
/// Microseconds in a minute.
pub(super) const MINUTE: i64 = 60 * SECOND;
/// Microseconds in an hour.
pub(super) const HOUR: i64 = 60 * MINUTE;
/// Microseconds in a day.
pub(super) const DAY: i64 = 24 * HOUR;
/// Days from 1970-01-01 to 2000-01-01.
pub(super) const UNIX_DAYS: i64 = 10_957;
/// The Julian day of 2000-01-01. Julian day 0 is the first valid date.
pub(super) const JULIAN_DAYS: i64 = 2_451_545;
/// Days in 400 years, after which the calendar and its weekdays repeat.
pub(super) const CYCLE_DAYS: i64 = 146_097;

/// A `date`: days since 2000-01-01.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Date(pub i32);

/// A `time`: microseconds since midnight, up to and including 24:00.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub i64);

/// A `timestamp`, or a `timestamptz` in UTC: microseconds since 2000-01-01.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub i64);

/// An `interval`. It compares as if a month had 30 days and a day 24 hours.
#[derive(Clone, Copy, Debug, Default)]
pub struct Interval {
    /// Calendar months.
    pub months: i32,
    /// Calendar days.
    pub days: i32,
    /// Microseconds.
    pub micros: i64,
}

impl Date {
    /// `infinity`.
    pub const INFINITY: Self = Self(i32::MAX);
    /// `-infinity`.
    pub const NEG_INFINITY: Self = Self(i32::MIN);

    /// Converts from days since 1970-01-01. The least and greatest integers stay the infinities.
    #[must_use]
    pub fn from_unix_days(days: i32) -> Self {
        Self(if Self(days).is_finite() { days.saturating_sub(UNIX_DAYS as i32) } else { days })
    }

    /// Returns the days since 1970-01-01, or the least or greatest integer for an infinity.
    #[must_use]
    pub fn unix_days(self) -> i32 {
        if self.is_finite() { self.0.saturating_add(UNIX_DAYS as i32) } else { self.0 }
    }

    /// Returns whether this is not an infinity.
    #[must_use]
    pub fn is_finite(self) -> bool {
        self != Self::INFINITY && self != Self::NEG_INFINITY
    }

    /// Checks that the day is between 4714 BC and 5874897 AD.
    pub(super) fn new(days: i64) -> Result<Self> {
        match (-JULIAN_DAYS..2_145_031_949).contains(&days) {
            true => Ok(Self(days as i32)),
            false => Err(out_of_range("date")),
        }
    }
}

impl Timestamp {
    /// `infinity`.
    pub const INFINITY: Self = Self(i64::MAX);
    /// `-infinity`.
    pub const NEG_INFINITY: Self = Self(i64::MIN);

    /// Converts from microseconds since 1970-01-01. The least and greatest integers stay the
    /// infinities.
    #[must_use]
    pub fn from_unix_micros(micros: i64) -> Self {
        Self(if Self(micros).is_finite() { micros.saturating_sub(UNIX_DAYS * DAY) } else { micros })
    }

    /// Returns the microseconds since 1970-01-01, or the least or greatest integer for an infinity.
    /// It saturates from the year 294247 on.
    #[must_use]
    pub fn unix_micros(self) -> i64 {
        if self.is_finite() { self.0.saturating_add(UNIX_DAYS * DAY) } else { self.0 }
    }

    /// Returns whether this is not an infinity.
    #[must_use]
    pub fn is_finite(self) -> bool {
        self != Self::INFINITY && self != Self::NEG_INFINITY
    }

    /// Checks that the time is between 4714 BC and 294276 AD.
    pub(super) fn new(micros: i128) -> Result<Self> {
        match (i128::from(-JULIAN_DAYS * DAY)..9_223_371_331_200_000_000).contains(&micros) {
            true => Ok(Self(micros as i64)),
            false => Err(out_of_range("timestamp")),
        }
    }

    /// Applies a function to a finite value, and keeps an infinity.
    pub(super) fn map(self, function: impl FnOnce(Moment) -> Result<Moment>) -> Result<Self> {
        if self.is_finite() { Self::new(function(self.into())?.0) } else { Ok(self) }
    }
}

impl Interval {
    /// Checks that each part fits.
    pub(super) fn new(months: i128, days: i128, micros: i128) -> Result<Self> {
        match (months.try_into(), days.try_into(), micros.try_into()) {
            (Ok(months), Ok(days), Ok(micros)) => Ok(Self { months, days, micros }),
            _ => Err(out_of_range("interval")),
        }
    }

    /// Returns the months, days and microseconds, widened so that arithmetic cannot overflow.
    pub(super) fn parts(self) -> (i128, i128, i128) {
        (self.months.into(), self.days.into(), self.micros.into())
    }

    /// Returns the microseconds by which intervals compare.
    #[must_use]
    pub fn span(self) -> i128 {
        let (months, days, micros) = self.parts();
        (months * 30 + days) * i128::from(DAY) + micros
    }
}

impl Ord for Interval {
    fn cmp(&self, other: &Self) -> Ordering {
        self.span().cmp(&other.span())
    }
}

impl PartialOrd for Interval {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Interval {
    fn eq(&self, other: &Self) -> bool {
        self.span() == other.span()
    }
}

impl Eq for Interval {}

impl Hash for Interval {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.span().hash(state);
    }
}

/// Microseconds since 2000-01-01, local or in UTC, without the range limits of the SQL types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment(pub i128);

impl Moment {
    pub fn new(days: i64, micros: i64) -> Self {
        Self(i128::from(days) * i128::from(DAY) + i128::from(micros))
    }

    pub fn days(self) -> i64 {
        self.0.div_euclid(DAY.into()) as i64
    }

    /// Returns the microseconds since midnight.
    pub fn time(self) -> i64 {
        self.0.rem_euclid(DAY.into()) as i64
    }

    pub fn civil(self) -> Civil {
        Civil::from_days(self.days())
    }

    pub fn plus(self, micros: i64) -> Self {
        Self(self.0 + i128::from(micros))
    }
}

impl From<Timestamp> for Moment {
    fn from(timestamp: Timestamp) -> Self {
        Self(timestamp.0.into())
    }
}

/// A day of the calendar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Civil {
    pub year: i64,
    pub month: i64,
    pub day: i64,
}

impl Civil {
    /// Days from 0000-03-01 to 2000-01-01. Years that start in March end with their leap day.
    const MARCH_DAYS: i64 = 730_425;

    pub fn from_days(days: i64) -> Self {
        let quarters = 4 * (days + Self::MARCH_DAYS) + 3;
        let century = quarters.div_euclid(CYCLE_DAYS);
        let quarters = quarters.rem_euclid(CYCLE_DAYS) | 3;
        let (year, day) = (100 * century + quarters / 1461, quarters % 1461 / 4);
        let month = (5 * day + 2) / 153;
        let day = day - (153 * month + 2) / 5 + 1;
        Self { year: year + month / 10, month: (month + 2) % 12 + 1, day }
    }

    /// Returns the days since 2000-01-01. Months and days beyond their range carry over.
    pub fn days(self) -> i64 {
        let months = self.year * 12 + self.month - 3;
        let (year, month) = (months.div_euclid(12), months.rem_euclid(12));
        let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
        year * 365 + leap_days + (153 * month + 2) / 5 + self.day - 1 - Self::MARCH_DAYS
    }

    pub fn new_year(year: i64) -> Self {
        Self { year, month: 1, day: 1 }
    }

    pub fn days_in_month(self) -> i64 {
        Self { month: self.month + 1, ..self }.days() - self.days()
    }

    pub fn is_valid(self) -> bool {
        (1..=12).contains(&self.month) && (1..=self.days_in_month()).contains(&self.day)
    }

    /// Returns the year as it is written, without its era.
    pub fn era_year(self) -> i64 {
        if self.year > 0 { self.year } else { 1 - self.year }
    }

    pub fn day_of_year(self) -> i64 {
        self.days() - Self::new_year(self.year).days() + 1
    }

    /// Returns the year and the week of ISO 8601, which are those of the week's Thursday.
    pub fn iso_week(self) -> (i64, i64) {
        let thursday = Self::from_days(monday(self.days()) + 3);
        (thursday.year, (thursday.day_of_year() - 1) / 7 + 1)
    }
}

/// Returns the day of the week, from 0 for Sunday.
pub(super) fn weekday(days: i64) -> i64 {
    (days + 6).rem_euclid(7)
}

/// Returns the Monday on or before a day.
pub(super) fn monday(days: i64) -> i64 {
    days - weekday(days - 1)
}

/// Returns the first day of a year of ISO 8601.
pub(super) fn iso_year_start(year: i64) -> i64 {
    monday(Civil::new_year(year).days() + 3)
}

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

pub(super) const WEEKDAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
