//! Amounts of a token, in its smallest unit.

use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

/// An amount in a token's smallest unit (0 … 2¹²⁸ − 1). The JSON form is a string of decimal
/// digits, because JSON numbers lose precision above 2⁵³.
///
/// In JSON, the name of every member of this type ends in `_minor`, after the minor units of
/// ISO 4217. Members without that suffix, as in the Wallets Manager, have decimals such as `12.50`.
#[derive(
    Debug,
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    BorshSerialize,
    BorshDeserialize,
)]
pub struct Amount(pub u128);

/// An error in parsing an amount.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseAmountError {
    /// The text is not a decimal number.
    #[error("'{0}' is not an amount: write digits, with at most one '.', such as 1250 or 12.50")]
    NotANumber(String),
    /// The text has more decimal places than the token.
    #[error("'{text}' has {found} decimal places; this token has {allowed}")]
    TooPrecise {
        /// The input.
        text: String,
        /// Decimal places in the input.
        found: usize,
        /// Decimal places of the token.
        allowed: u8,
    },
    /// The amount exceeds 2¹²⁸ − 1 smallest units.
    #[error("'{0}' exceeds the maximum amount (2^128 - 1 smallest units)")]
    TooLarge(String),
}

impl Amount {
    /// The zero amount.
    pub const ZERO: Self = Self(0);

    /// Returns the sum, or `None` on overflow.
    #[must_use]
    pub fn checked_add(self, other: Self) -> Option<Self> {
        self.0.checked_add(other.0).map(Self)
    }

    /// Returns the difference, or `None` if it would be negative.
    #[must_use]
    pub fn checked_sub(self, other: Self) -> Option<Self> {
        self.0.checked_sub(other.0).map(Self)
    }

    /// Parses an amount in whole tokens, such as `12.50` for a token with two decimals.
    ///
    /// # Errors
    /// Returns [`ParseAmountError`] if the text is malformed, too precise or too large.
    pub fn parse_decimal(text: &str, decimals: u8) -> Result<Self, ParseAmountError> {
        let text = text.trim();
        let excerpt = || text.chars().take(60).collect::<String>();
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let digits_only = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
        let no_fraction_after_point = text.contains('.') && fraction.is_empty();
        if whole.is_empty()
            || no_fraction_after_point
            || !digits_only(whole)
            || !digits_only(fraction)
        {
            return Err(ParseAmountError::NotANumber(excerpt()));
        }
        if fraction.len() > usize::from(decimals) {
            return Err(ParseAmountError::TooPrecise {
                text: excerpt(),
                found: fraction.len(),
                allowed: decimals,
            });
        }
        let missing = usize::from(decimals) - fraction.len();
        let digits =
            whole.bytes().chain(fraction.bytes()).chain(std::iter::repeat_n(b'0', missing));
        let mut value = 0u128;
        for digit in digits {
            value = value
                .checked_mul(10)
                .and_then(|value| value.checked_add(u128::from(digit - b'0')))
                .ok_or_else(|| ParseAmountError::TooLarge(excerpt()))?;
        }
        Ok(Self(value))
    }

    /// Formats the amount in whole tokens: `1250` with two decimals is `12.50`.
    #[must_use]
    pub fn to_decimal(self, decimals: u8) -> String {
        let places = usize::from(decimals);
        let digits = format!("{:0>width$}", self.0, width = places + 1);
        let (whole, fraction) = digits.split_at(digits.len() - places);
        if fraction.is_empty() { whole.to_owned() } else { format!("{whole}.{fraction}") }
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Amount {
    type Err = ParseAmountError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse_decimal(text, 0)
    }
}

impl Serialize for Amount {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Amount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        crate::codec::deserialize_text(deserializer)
    }
}

/// An amount with a sign, from −(2¹²⁸ − 1) to 2¹²⁸ − 1: a balance less an overdraft, or a change.
/// The JSON form is a string of decimal digits, after a `-` if it is negative.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SignedAmount {
    /// Never true for zero.
    negative: bool,
    magnitude: u128,
}

impl SignedAmount {
    fn new(negative: bool, magnitude: u128) -> Self {
        Self { negative: negative && magnitude > 0, magnitude }
    }

    /// Returns `after - before`.
    #[must_use]
    pub fn between(before: u128, after: u128) -> Self {
        Self::new(after < before, after.abs_diff(before))
    }

    /// Returns the amount with the opposite sign.
    #[must_use]
    pub fn negated(self) -> Self {
        Self::new(!self.negative, self.magnitude)
    }

    /// Returns the sum, or `None` if it is out of range.
    #[must_use]
    pub fn checked_add(self, other: Self) -> Option<Self> {
        if self.negative == other.negative {
            let magnitude = self.magnitude.checked_add(other.magnitude)?;
            return Some(Self::new(self.negative, magnitude));
        }
        let (plus, minus) = if self.negative { (other, self) } else { (self, other) };
        Some(Self::between(minus.magnitude, plus.magnitude))
    }

    /// Returns the difference, or `None` if it is out of range.
    #[must_use]
    pub fn checked_sub(self, other: Self) -> Option<Self> {
        self.checked_add(other.negated())
    }

    /// Returns the magnitude if the amount is positive, otherwise zero.
    #[must_use]
    pub fn gain(self) -> u128 {
        if self.negative { 0 } else { self.magnitude }
    }

    /// Returns the magnitude if the amount is negative, otherwise zero.
    #[must_use]
    pub fn loss(self) -> u128 {
        if self.negative { self.magnitude } else { 0 }
    }

    /// Returns whether the amount is zero.
    #[must_use]
    pub fn is_zero(self) -> bool {
        self.magnitude == 0
    }

    /// Formats the amount in whole tokens: `-1250` with two decimals is `-12.50`.
    #[must_use]
    pub fn to_decimal(self, decimals: u8) -> String {
        let sign = if self.negative { "-" } else { "" };
        format!("{sign}{}", Amount(self.magnitude).to_decimal(decimals))
    }
}

impl From<Amount> for SignedAmount {
    fn from(amount: Amount) -> Self {
        Self::new(false, amount.0)
    }
}

impl fmt::Display for SignedAmount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.to_decimal(0))
    }
}

impl FromStr for SignedAmount {
    type Err = ParseAmountError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let digits = text.strip_prefix('-');
        Ok(Self::new(digits.is_some(), digits.unwrap_or(text).parse::<Amount>()?.0))
    }
}

impl Serialize for SignedAmount {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for SignedAmount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        crate::codec::deserialize_text(deserializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn decimals_are_shifted_exactly() {
        assert_eq!(Amount::parse_decimal("12.5", 2), Ok(Amount(1250)));
        assert_eq!(Amount(5).to_decimal(2), "0.05");
        assert_eq!(Amount(5).to_decimal(0), "5");
        for bad in ["", ".", "1.", ".5", "-1", "1e3", "1,000", "1.2.3", " "] {
            assert!(Amount::parse_decimal(bad, 2).is_err(), "{bad}");
        }
        assert!(matches!(
            Amount::parse_decimal("1.234", 2),
            Err(ParseAmountError::TooPrecise { found: 3, allowed: 2, .. })
        ));
        let above = "340282366920938463463374607431768211456";
        assert!(matches!(above.parse::<Amount>(), Err(ParseAmountError::TooLarge(_))));
    }

    #[test]
    fn signed_sums_are_exact_to_the_bounds() {
        const MAX: u128 = u128::MAX;
        let plus = |amount| SignedAmount::between(0, amount);
        let minus = |amount| SignedAmount::between(amount, 0);
        assert_eq!(minus(0), SignedAmount::default(), "there is no negative zero");
        assert_eq!(plus(5).checked_add(minus(7)), Some(minus(2)));
        assert_eq!(minus(5).checked_add(plus(7)), Some(plus(2)));
        assert_eq!(minus(MAX).checked_add(plus(MAX)), Some(SignedAmount::default()));
        assert_eq!(plus(MAX).checked_add(plus(1)), None);
        assert_eq!(minus(MAX).checked_sub(plus(1)), None);
        assert_eq!((minus(3).gain(), minus(3).loss()), (0, 3));
        assert_eq!((plus(3).gain(), plus(3).loss()), (3, 0));
        assert_eq!(minus(5).to_decimal(2), "-0.05");
        assert_eq!(minus(MAX).to_string().parse(), Ok(minus(MAX)));
    }

    proptest! {
        #[test]
        fn decimal_text_round_trips(value: u128, decimals in 0u8..=30) {
            let amount = Amount(value);
            prop_assert_eq!(Amount::parse_decimal(&amount.to_decimal(decimals), decimals), Ok(amount));
        }
    }
}
