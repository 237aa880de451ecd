//! Interest on end-of-day balances.
//!
//! Each day of a period contributes its closing balance times the day's fraction of a year. The sum
//! is exact, and is rounded once. The day counts are those of the 2006 ISDA Definitions, section
//! 4.16.

use crate::amount::{Amount, SignedAmount};
use crate::date::Date;
use crate::outcome::Refusal;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

/// Maximum length of an interest period, in days.
pub const PERIOD_DAYS_MAX: i64 = 3_660;

/// The fraction of a year that a day counts for.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub enum DayCount {
    /// Actual/365 (Fixed): every day is 1/365, also in a leap year.
    #[serde(rename = "act_365")]
    Act365,
    /// Actual/360: every day is 1/360.
    #[serde(rename = "act_360")]
    Act360,
    /// Actual/Actual (ISDA): a day of a leap year is 1/366, and any other 1/365.
    #[serde(rename = "act_act")]
    ActAct,
    /// 30E/360: every month is 30/360. The 30th of a longer month counts for nothing, and the last
    /// day of February for 2 or 3 days.
    #[serde(rename = "thirty_e_360")]
    ThirtyE360,
}

impl DayCount {
    /// Returns the numerator of a day's fraction.
    fn weight(self, day: Date) -> u128 {
        let day = day.civil();
        match self {
            Self::Act365 | Self::Act360 => 1,
            Self::ActAct if day.in_leap_year() => 365,
            Self::ActAct => 366,
            Self::ThirtyE360 => match (day.day(), day.days_in_month()) {
                (30, 31) => 0,
                (29, 29) => 2,
                (28, 28) => 3,
                _ => 1,
            },
        }
    }

    fn denominator(self) -> u128 {
        match self {
            Self::Act365 => 365,
            Self::Act360 | Self::ThirtyE360 => 360,
            Self::ActAct => 365 * 366,
        }
    }
}

/// Displays the usual name, such as `ACT/365`.
impl fmt::Display for DayCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Act365 => "ACT/365",
            Self::Act360 => "ACT/360",
            Self::ActAct => "ACT/ACT",
            Self::ThirtyE360 => "30E/360",
        })
    }
}

/// How interest is rounded to the token's smallest unit.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Rounding {
    /// Towards zero.
    Down,
    /// To the nearest unit, and a half away from zero.
    HalfUp,
    /// To the nearest unit, and a half to the even one.
    HalfEven,
    /// Away from zero.
    Up,
}

/// Displays the name, such as `half even`.
impl fmt::Display for Rounding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Down => "down",
            Self::HalfUp => "half up",
            Self::HalfEven => "half even",
            Self::Up => "up",
        })
    }
}

/// The days for which interest accrues. Both are included.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct InterestPeriod {
    /// The first day.
    pub first: Date,
    /// The last day.
    pub last: Date,
}

/// Displays an ISO 8601 interval, such as `2026-03-01/2026-03-31`.
impl fmt::Display for InterestPeriod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.last)
    }
}

/// What determines the interest on a series of balances.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct InterestTerms {
    /// The period, of 1 … [`PERIOD_DAYS_MAX`] days.
    pub period: InterestPeriod,
    /// Annual rate, in parts per million.
    pub rate_ppm: u32,
    /// The day count.
    pub day_count: DayCount,
    /// The rounding rule.
    pub rounding: Rounding,
}

impl InterestTerms {
    /// Validates the period and the rate.
    ///
    /// # Errors
    /// Returns the refusal and the offending field.
    pub fn check(&self) -> Result<(), (Refusal, &'static str)> {
        if !(0..PERIOD_DAYS_MAX).contains(&self.period.last.days_since(self.period.first)) {
            return Err((Refusal::InvalidInterest, "period"));
        }
        if self.rate_ppm == 0 { Err((Refusal::InvalidInterest, "rate_ppm")) } else { Ok(()) }
    }

    /// Returns the interest on the days on which the balance is positive, or `None` on overflow.
    /// A day's balance is `opening` plus the `changes` up to and including that day. For interest
    /// on debit balances, negate both.
    #[must_use]
    pub fn interest(
        &self,
        opening: SignedAmount,
        changes: &BTreeMap<Date, SignedAmount>,
    ) -> Option<Amount> {
        let InterestPeriod { first, last } = self.period;
        let denominator = 1_000_000 * self.day_count.denominator();
        let (mut balance, mut changes) = (opening, changes.iter().peekable());
        let (mut whole, mut rest) = (0u128, 0u128);
        let days = std::iter::successors(Some(first), |day| day.plus_days(1));
        for day in days.take_while(|day| *day <= last) {
            while let Some((_, change)) = changes.next_if(|(date, _)| **date <= day) {
                balance = balance.checked_add(*change)?;
            }
            let factor = u128::from(self.rate_ppm) * self.day_count.weight(day);
            whole = whole.checked_add((balance.gain() / denominator).checked_mul(factor)?)?;
            // The terms are below 2^78, and there are fewer than 2^22 days.
            rest += balance.gain() % denominator * factor;
        }
        let (whole, rest) = (whole.checked_add(rest / denominator)?, rest % denominator);
        let rounds_up = match (self.rounding, (2 * rest).cmp(&denominator)) {
            (Rounding::Up, _) => rest > 0,
            (Rounding::Down, _) | (_, Ordering::Less) => false,
            (Rounding::HalfEven, Ordering::Equal) => whole % 2 == 1,
            (Rounding::HalfUp | Rounding::HalfEven, _) => true,
        };
        whole.checked_add(rounds_up.into()).map(Amount)
    }
}
