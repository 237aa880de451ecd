//! Exact decimal amounts, as files state them before their currency is known.

use kanjo_types::Amount;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

const PLACES: u8 = 18;

/// A non-negative amount with at most 18 decimal places. Its JSON form is a string.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Decimal(u128);

/// A text is not a [`Decimal`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected an amount such as 1500 or 1500.25, with at most 20 digits before the point")]
pub struct ParseDecimalError;

impl Decimal {
    /// Parses an unsigned `xs:decimal`, such as `1500`, `1500.00` or `.5`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix('+').unwrap_or(text);
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let mut digits = whole.bytes().chain(fraction.bytes()).peekable();
        if digits.peek().is_none() || !digits.all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let plain = format!("0{whole}.{:0<1}", fraction.trim_end_matches('0'));
        Amount::parse_decimal(&plain, PLACES).ok().map(|amount| Self(amount.0))
    }

    /// Converts a whole number.
    #[must_use]
    pub fn whole(number: u64) -> Self {
        Self(u128::from(number) * 10u128.pow(PLACES.into()))
    }

    /// Returns the amount in the smallest units of a currency, or `None` if that would round.
    #[must_use]
    pub fn units(self, decimals: u8) -> Option<u128> {
        let unit = 10u128.pow(PLACES.checked_sub(decimals)?.into());
        self.0.is_multiple_of(unit).then_some(self.0 / unit)
    }

    /// Adds amounts, or returns `None` on overflow.
    pub(crate) fn sum(mut amounts: impl Iterator<Item = Self>) -> Option<Self> {
        amounts.try_fold(0, |sum: u128, amount| sum.checked_add(amount.0)).map(Self)
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Amount(self.0).to_decimal(PLACES).trim_end_matches('0').trim_end_matches('.'))
    }
}

impl FromStr for Decimal {
    type Err = ParseDecimalError;

    fn from_str(text: &str) -> Result<Self, ParseDecimalError> {
        Self::parse(text).ok_or(ParseDecimalError)
    }
}

impl TryFrom<String> for Decimal {
    type Error = ParseDecimalError;

    fn try_from(text: String) -> Result<Self, ParseDecimalError> {
        text.parse()
    }
}

impl From<Decimal> for String {
    fn from(amount: Decimal) -> Self {
        amount.to_string()
    }
}
