//! Exact, overflow-checked integer and decimal arithmetic.

use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::PRECISION_MAX;
use std::cmp::Ordering;

/// A fixed-point decimal with the value `digits` × 10^-`scale`. Integers have scale 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Number {
    pub digits: i128,
    pub scale: u8,
}

type DigitsResult = Result<i128, ResultCode>;

const OVERFLOW: ResultCode = ResultCode::ArithmeticOverflow;

fn power(exponent: u8) -> Result<i128, ResultCode> {
    10i128.checked_pow(u32::from(exponent)).ok_or(OVERFLOW)
}

/// Checks that the value has at most 38 digits.
pub(super) fn bounded(digits: i128) -> DigitsResult {
    let limit = power(PRECISION_MAX)?.unsigned_abs();
    if digits.unsigned_abs() < limit { Ok(digits) } else { Err(OVERFLOW) }
}

impl Number {
    /// Rescales the number to `scale`, rounding half away from zero.
    pub(super) fn at_scale(self, scale: u8) -> DigitsResult {
        if scale >= self.scale {
            return self.digits.checked_mul(power(scale - self.scale)?).ok_or(OVERFLOW);
        }
        let unit = power(self.scale - scale)?;
        let (whole, rest) = (self.digits / unit, self.digits % unit);
        let rounds = rest.unsigned_abs() >= unit.unsigned_abs() - rest.unsigned_abs();
        Ok(if rounds { whole + rest.signum() } else { whole })
    }

    /// Compares two numbers. The result is exact even if rescaling to a common scale overflows 128
    /// bits.
    pub(super) fn compare(self, other: Self) -> Ordering {
        let scale = self.scale.max(other.scale);
        match (self.at_scale(scale), other.at_scale(scale)) {
            (Ok(a), Ok(b)) => a.cmp(&b),
            // Only the operand with the smaller scale is rescaled. If that overflows, it has the
            // larger magnitude, so its sign decides.
            (Err(_), _) => self.digits.cmp(&0),
            (_, Err(_)) => 0.cmp(&other.digits),
        }
    }

    pub(super) fn add(self, other: Self, scale: u8) -> DigitsResult {
        self.at_scale(scale)?.checked_add(other.at_scale(scale)?).ok_or(OVERFLOW)
    }

    pub(super) fn subtract(self, other: Self, scale: u8) -> DigitsResult {
        self.at_scale(scale)?.checked_sub(other.at_scale(scale)?).ok_or(OVERFLOW)
    }

    /// Multiplies two numbers. The scale of the product is the sum of their scales.
    pub(super) fn multiply(self, other: Self) -> DigitsResult {
        self.digits.checked_mul(other.digits).ok_or(OVERFLOW)
    }

    /// Returns the remainder, which has the sign of the dividend.
    pub(super) fn remainder(self, other: Self, scale: u8) -> DigitsResult {
        if other.digits == 0 {
            return Err(ResultCode::DivisionByZero);
        }
        // `i128::MIN % -1` overflows in the division, but its remainder is 0.
        Ok(self.at_scale(scale)?.checked_rem(other.at_scale(scale)?).unwrap_or(0))
    }

    /// Divides two integers, truncating towards zero.
    pub(super) fn divide_integers(self, other: Self) -> DigitsResult {
        if other.digits == 0 {
            return Err(ResultCode::DivisionByZero);
        }
        self.digits.checked_div(other.digits).ok_or(OVERFLOW)
    }

    /// Returns the quotient at `scale`, which must be at least the scale of either operand,
    /// rounding half away from zero. Uses long division, so that it overflows only if the result
    /// itself is too large.
    pub(super) fn divide(self, other: Self, scale: u8) -> DigitsResult {
        let divisor = other.digits.unsigned_abs();
        let whole = self.digits.unsigned_abs();
        let (Some(mut quotient), Some(mut rest)) =
            (whole.checked_div(divisor), whole.checked_rem(divisor))
        else {
            return Err(ResultCode::DivisionByZero);
        };
        let more = scale.saturating_add(other.scale).saturating_sub(self.scale);
        for _ in 0..more {
            let digit;
            (digit, rest) = next_digit(rest, divisor);
            let shifted = quotient.checked_mul(10).and_then(|shifted| shifted.checked_add(digit));
            quotient = shifted.ok_or(OVERFLOW)?;
        }
        if rest >= divisor - rest {
            quotient = quotient.checked_add(1).ok_or(OVERFLOW)?;
        }
        let quotient = i128::try_from(quotient).map_err(|_| OVERFLOW)?;
        let negative = (self.digits < 0) != (other.digits < 0);
        Ok(if negative { -quotient } else { quotient })
    }
}

/// Returns the quotient and remainder of `10 * rest / divisor` without overflowing 128 bits.
/// Requires `rest < divisor`.
fn next_digit(rest: u128, divisor: u128) -> (u128, u128) {
    let mut digit = 0;
    let mut sum = 0;
    for _ in 0..10 {
        let headroom = divisor - sum;
        if rest >= headroom {
            sum = rest - headroom;
            digit += 1;
        } else {
            sum += rest;
        }
    }
    (digit, sum)
}
