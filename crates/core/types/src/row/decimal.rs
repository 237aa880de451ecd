//! The text form in which numerics are stored.

use crate::relation::NumericBounds;

/// Maximum number of digits of a numeric on either side of the decimal point.
pub const DIGITS_MAX: usize = 16_383;

/// A parsed numeric: `NaN`, `Infinity`, `-Infinity` or `-?(0|[1-9][0-9]*)(\.[0-9]+)?`, where zero
/// has no sign. The number of decimal places is part of the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decimal<'a> {
    /// Less than all others.
    NegativeInfinity,
    /// A number.
    Finite {
        /// Whether it is less than zero.
        is_negative: bool,
        /// The digits before the decimal point; none if the magnitude is less than 1.
        whole: &'a str,
        /// The digits after the decimal point.
        fraction: &'a str,
    },
    /// Greater than all numbers.
    Infinity,
    /// Equal to itself, and greater than all others.
    NotANumber,
}

impl<'a> Decimal<'a> {
    /// Parses the canonical form, and no other.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let magnitude = match text {
            "NaN" => return Some(Self::NotANumber),
            "Infinity" => return Some(Self::Infinity),
            "-Infinity" => return Some(Self::NegativeInfinity),
            _ => text.strip_prefix('-').unwrap_or(text),
        };
        let is_negative = magnitude.len() < text.len();
        let (whole, fraction) = magnitude.split_once('.').unwrap_or((magnitude, ""));
        let is_digits =
            |part: &str| part.len() <= DIGITS_MAX && part.bytes().all(|byte| byte.is_ascii_digit());
        if whole.is_empty() || magnitude.ends_with('.') || !is_digits(whole) || !is_digits(fraction)
        {
            return None;
        }
        let whole = if whole == "0" { "" } else { whole };
        let is_zero = whole.is_empty() && fraction.bytes().all(|digit| digit == b'0');
        let is_canonical = !(whole.starts_with('0') || is_negative && is_zero);
        is_canonical.then_some(Self::Finite { is_negative, whole, fraction })
    }

    /// Returns the number of digits before the decimal point, or minus the number of zeros after
    /// it, and the digits without leading and trailing zeros. Zero has no digits.
    pub(super) fn significant(whole: &str, fraction: &str) -> (i16, Vec<u8>) {
        let all = whole.bytes().chain(fraction.bytes());
        let mut digits: Vec<u8> = all.skip_while(|digit| *digit == b'0').collect();
        let length = |length: usize| i16::try_from(length).unwrap_or(i16::MAX);
        let exponent = length(digits.len()) - length(fraction.len());
        while digits.pop_if(|digit| *digit == b'0').is_some() {}
        (exponent, digits)
    }

    /// Returns whether this is a value of `numeric(precision, scale)`.
    #[must_use]
    pub fn fits(self, NumericBounds { precision, scale }: NumericBounds) -> bool {
        let Self::Finite { whole, fraction, .. } = self else { return self == Self::NotANumber };
        let mut digits = whole.bytes().chain(fraction.bytes()).skip_while(|digit| *digit == b'0');
        let (places, zeros) = (scale.max(0).unsigned_abs(), scale.min(0).unsigned_abs());
        fraction.len() == usize::from(places)
            && whole.bytes().rev().take(usize::from(zeros)).all(|digit| digit == b'0')
            && digits.nth(usize::from(precision) + usize::from(zeros)).is_none()
    }
}
