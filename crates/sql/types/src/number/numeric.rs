//! The `numeric` value: its representation, order, text and rounding.
//!
//! # Invariants
//! - A finite value is `coefficient / 10^scale`. The scale is part of the value as it is displayed,
//!   but not of its order, equality or hash.
//! - A coefficient that fits an `i128` is stored inline.
//! - Values that reach SQL are within PostgreSQL's limits; see [`Numeric::checked`].

use crate::{Result, SqlError, Type, code};
use num_bigint::BigInt;
use num_traits::{Signed, ToPrimitive, Zero};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The largest number of digits before the decimal point.
pub(super) const INTEGER_DIGITS_MAX: i32 = 131_072;
/// The largest number of digits after the decimal point.
pub(super) const SCALE_MAX: i32 = 16_383;

/// An exact decimal number, an infinity or NaN (section 8.1.2 of the PostgreSQL manual).
#[derive(Clone)]
pub struct Numeric(Repr);

#[derive(Clone)]
enum Repr {
    Small(Coefficient, u32),
    Big(Arc<BigInt>, u32),
    NegativeInfinity,
    Infinity,
    NaN,
}

/// An `i128` with the alignment of a pointer, which keeps a `Datum` at three words.
#[derive(Clone, Copy)]
#[repr(Rust, packed(8))]
struct Coefficient(i128);

/// How digits are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rounding {
    /// To the nearest value, with ties away from zero.
    Nearest,
    /// Towards zero.
    Truncate,
    /// Towards negative infinity.
    Floor,
    /// Towards positive infinity.
    Ceiling,
}

impl Rounding {
    /// Divides by a divisor that is not zero. With `i128`, neither may be the minimum.
    pub(crate) fn divide<T: num_integer::Integer + Signed>(self, dividend: &T, divisor: &T) -> T {
        let (quotient, remainder) = dividend.div_rem(divisor);
        let direction = remainder.signum() * divisor.signum();
        let moves = match self {
            Self::Nearest => remainder.abs() >= divisor.abs() - remainder.abs(),
            Self::Truncate => false,
            Self::Floor => direction.is_negative(),
            Self::Ceiling => direction.is_positive(),
        };
        if moves { quotient + direction } else { quotient }
    }
}

pub(super) fn power_of_ten(exponent: u32) -> BigInt {
    BigInt::from(10).pow(exponent)
}

/// Returns `coefficient * 10^digits`, if it fits.
pub(super) fn shift_small(coefficient: i128, digits: u32) -> Option<i128> {
    match digits {
        0 => Some(coefficient),
        _ => coefficient.checked_mul(10_i128.checked_pow(digits)?),
    }
}

pub(super) fn overflow() -> SqlError {
    SqlError::new(code::OUT_OF_RANGE, "value overflows numeric format")
}

impl Numeric {
    /// Zero, with scale 0.
    pub const ZERO: Self = Self(Repr::Small(Coefficient(0), 0));
    /// One, with scale 0.
    pub const ONE: Self = Self(Repr::Small(Coefficient(1), 0));
    /// Not a number, which equals itself and is greater than all other values.
    pub const NAN: Self = Self(Repr::NaN);
    /// Positive infinity.
    pub const INFINITY: Self = Self(Repr::Infinity);
    /// Negative infinity.
    pub const NEG_INFINITY: Self = Self(Repr::NegativeInfinity);

    /// Returns `coefficient / 10^scale`.
    #[must_use]
    pub fn from_scaled(coefficient: i128, scale: u32) -> Self {
        match coefficient {
            // Not inline, so that inline coefficients can be negated.
            i128::MIN => Self(Repr::Big(Arc::new(coefficient.into()), scale)),
            _ => Self(Repr::Small(Coefficient(coefficient), scale)),
        }
    }

    /// Returns `coefficient / 10^scale`, without checking the limits of the type.
    #[must_use]
    pub fn from_big(coefficient: BigInt, scale: u32) -> Self {
        match coefficient.to_i128() {
            Some(small) => Self::from_scaled(small, scale),
            None => Self(Repr::Big(Arc::new(coefficient), scale)),
        }
    }

    /// Returns `coefficient * 10^exponent`, with the scale `max(0, -exponent)`.
    pub(super) fn from_exponent(coefficient: BigInt, exponent: i32) -> Self {
        match u32::try_from(exponent) {
            Ok(zeros) => Self::from_big(coefficient * power_of_ten(zeros), 0),
            Err(_) => Self::from_big(coefficient, exponent.unsigned_abs()),
        }
    }

    /// Reads the text form, such as `-1.50`, `1e3` or `NaN`.
    ///
    /// # Errors
    /// 22P02 for other text, 22003 beyond the limits of the type.
    pub fn parse(text: &str) -> Result<Self> {
        let invalid = || super::invalid_text(Type::NUMERIC, text);
        let trimmed = super::trim(text);
        let unsigned = trimmed.strip_prefix(['+', '-']).unwrap_or(trimmed);
        let signed = |value: Self| if trimmed.starts_with('-') { value.negate() } else { value };
        if trimmed.eq_ignore_ascii_case("nan") {
            return Ok(Self::NAN);
        } else if ["inf", "infinity"].iter().any(|word| unsigned.eq_ignore_ascii_case(word)) {
            return Ok(signed(Self::INFINITY));
        }
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = || whole.bytes().chain(fraction.bytes()).map(|byte| byte.wrapping_sub(b'0'));
        if digits().next().is_none() || digits().any(|digit| digit > 9) {
            return Err(invalid());
        }
        let exponent =
            exponent.parse::<i32>().map_err(|error| match super::is_overflow(&error) {
                true => overflow(),
                false => invalid(),
            })?;
        let exponent = i64::from(exponent) - fraction.len() as i64;
        let length = digits().skip_while(|digit| *digit == 0).count() as i64;
        let exponent = if length == 0 { exponent.min(0) } else { exponent };
        if exponent < -i64::from(SCALE_MAX) || length + exponent > i64::from(INTEGER_DIGITS_MAX) {
            return Err(overflow());
        }
        if length <= 38 && exponent <= 0 {
            let coefficient = digits().fold(0, |sum, digit| sum * 10 + i128::from(digit));
            return Ok(signed(Self::from_scaled(coefficient, -exponent as u32)));
        }
        let digits: Vec<u8> = digits().skip_while(|digit| *digit == 0).collect();
        let coefficient = BigInt::from_radix_be(num_bigint::Sign::Plus, &digits, 10);
        Ok(signed(Self::from_exponent(coefficient.ok_or_else(invalid)?, exponent as i32)))
    }

    /// Returns the number of digits after the decimal point; 0 unless the value is finite.
    #[must_use]
    pub fn scale(&self) -> u32 {
        match self.0 {
            Repr::Small(_, scale) | Repr::Big(_, scale) => scale,
            _ => 0,
        }
    }

    /// Returns whether the value is neither an infinity nor NaN.
    #[must_use]
    pub fn is_finite(&self) -> bool {
        matches!(self.0, Repr::Small(..) | Repr::Big(..))
    }

    /// Returns whether the value is NaN.
    #[must_use]
    pub fn is_nan(&self) -> bool {
        matches!(self.0, Repr::NaN)
    }

    /// Returns -1, 0 or 1. NaN counts as positive, as in the order of values.
    #[must_use]
    pub fn signum(&self) -> i32 {
        match &self.0 {
            Repr::Small(small, _) => { small.0 }.signum() as i32,
            Repr::Big(big, _) if big.is_negative() => -1,
            Repr::NegativeInfinity => -1,
            _ => 1,
        }
    }

    /// Returns the memory that the value holds outside itself.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        match &self.0 {
            Repr::Big(big, _) => 56 + big.bits() as usize / 8,
            _ => 0,
        }
    }

    /// Returns the coefficient if it is inline.
    pub(super) fn small(&self) -> Option<i128> {
        match self.0 {
            Repr::Small(coefficient, _) => Some(coefficient.0),
            _ => None,
        }
    }

    /// Returns `self * 10^self.scale()`; 0 unless the value is finite.
    #[must_use]
    pub fn coefficient(&self) -> Cow<'_, BigInt> {
        match &self.0 {
            Repr::Big(big, _) => Cow::Borrowed(big),
            _ => Cow::Owned(self.small().unwrap_or(0).into()),
        }
    }

    /// Returns the inline coefficient at a scale that is at least the value's, if it fits.
    pub(super) fn small_at(&self, scale: u32) -> Option<i128> {
        shift_small(self.small()?, scale.checked_sub(self.scale())?)
    }

    /// Returns `self * 10^scale`, rounded to an integer.
    pub(super) fn big_at(&self, scale: i32, rounding: Rounding) -> BigInt {
        let shift = scale - self.scale() as i32;
        let factor = power_of_ten(shift.unsigned_abs());
        match shift >= 0 {
            true => factor * &*self.coefficient(),
            false => rounding.divide(&self.coefficient(), &factor),
        }
    }

    /// Returns `self * 10^scale`, if that is an integer and fits.
    #[must_use]
    pub fn to_scaled(&self, scale: u32) -> Option<i128> {
        self.small_at(scale).or_else(|| {
            let rounded = self.round(i32::try_from(scale).ok()?, Rounding::Truncate);
            (self.is_finite() && rounded == *self).then(|| rounded.coefficient().to_i128())?
        })
    }

    /// Rounds to a `bigint`.
    ///
    /// # Errors
    /// 22003 if it does not fit; 0A000, as in PostgreSQL, if the value is not finite.
    pub fn to_i64(&self) -> Result<i64> {
        self.to_integer(Type::INT8)
    }

    /// Rounds to a value of the integer type `ty`.
    pub(super) fn to_integer(&self, ty: Type) -> Result<i64> {
        if !self.is_finite() {
            let name = if self.is_nan() { "NaN" } else { "infinity" };
            return Err(SqlError::not_supported(format!("cannot convert {name} to {ty}")));
        }
        super::integer::narrow(self.round(0, Rounding::Nearest).small().unwrap_or(i128::MAX), ty)
    }

    /// Returns the nearest float, which is infinite or zero beyond the range of floats.
    #[must_use]
    pub fn to_f64(&self) -> f64 {
        self.to_string().parse().unwrap_or(f64::NAN)
    }

    /// Rounds or pads to `scale` digits after the decimal point; if that is negative, to a multiple
    /// of a power of ten. The caller bounds `scale`.
    #[must_use]
    pub fn round(&self, scale: i32, rounding: Rounding) -> Self {
        if !self.is_finite() {
            return self.clone();
        }
        let inline = u32::try_from(scale).ok().and_then(|scale| {
            let coefficient = match self.scale().checked_sub(scale) {
                None | Some(0) => self.small_at(scale)?,
                Some(dropped) => rounding.divide(&self.small()?, &shift_small(1, dropped)?),
            };
            Some(Self::from_scaled(coefficient, scale))
        });
        inline.unwrap_or_else(|| Self::from_exponent(self.big_at(scale, rounding), -scale))
    }

    /// Returns the same value without trailing zeros after the decimal point.
    #[must_use]
    pub fn trim_scale(&self) -> Self {
        if let Some(mut coefficient) = self.small() {
            let mut scale = self.scale();
            while scale > 0 && coefficient % 10 == 0 {
                (coefficient, scale) = (coefficient / 10, scale - 1);
            }
            return Self::from_scaled(coefficient, scale);
        }
        let Some(steps) = self.scale().checked_ilog2() else { return self.clone() };
        let (mut coefficient, mut scale) = (self.coefficient().into_owned(), self.scale());
        for zeros in (0..=steps).rev().map(|step| 1 << step) {
            let factor = power_of_ten(zeros);
            if zeros <= scale && (&coefficient % &factor).is_zero() {
                (coefficient, scale) = (coefficient / factor, scale - zeros);
            }
        }
        Self::from_big(coefficient, scale)
    }

    /// Returns the value with the opposite sign.
    #[must_use]
    pub fn negate(&self) -> Self {
        match &self.0 {
            Repr::Small(small, scale) => Self::from_scaled(-small.0, *scale),
            Repr::Big(big, scale) => Self::from_big(-&**big, *scale),
            Repr::NegativeInfinity => Self::INFINITY,
            Repr::Infinity => Self::NEG_INFINITY,
            Repr::NaN => Self::NAN,
        }
    }

    /// Returns the absolute value.
    #[must_use]
    pub fn abs(&self) -> Self {
        if self.signum() < 0 { self.negate() } else { self.clone() }
    }

    /// Returns the power of ten of the leading digit, or `None` for zero and non-finite values.
    pub(super) fn magnitude(&self) -> Option<i32> {
        let leading = match &self.0 {
            Repr::Big(big, _) => {
                // A lower bound, because 0.30102999 < log10(2).
                let mut leading = ((big.bits() - 1) * 30_102_999 / 100_000_000) as u32;
                while big.magnitude() >= power_of_ten(leading + 1).magnitude() {
                    leading += 1;
                }
                leading
            }
            _ => self.small()?.unsigned_abs().checked_ilog10()?,
        };
        Some(leading as i32 - self.scale() as i32)
    }

    /// Fails with 22003 if the value has more digits than the type allows.
    pub(super) fn checked(self) -> Result<Self> {
        let is_long =
            matches!(&self.0, Repr::Big(big, _) if big.bits() > 3 * INTEGER_DIGITS_MAX as u64);
        match is_long && self.magnitude() >= Some(INTEGER_DIGITS_MAX) {
            true => Err(overflow()),
            false => Ok(self),
        }
    }

    /// Orders the classes of values: negative infinity, finite values, infinity, NaN.
    fn class(&self) -> u8 {
        match self.0 {
            Repr::NegativeInfinity => 0,
            Repr::Small(..) | Repr::Big(..) => 1,
            Repr::Infinity => 2,
            Repr::NaN => 3,
        }
    }
}

impl From<i64> for Numeric {
    fn from(value: i64) -> Self {
        Self::from_scaled(value.into(), 0)
    }
}

impl From<i128> for Numeric {
    fn from(value: i128) -> Self {
        Self::from_scaled(value, 0)
    }
}

impl Ord for Numeric {
    fn cmp(&self, other: &Self) -> Ordering {
        let scale = self.scale().max(other.scale());
        if let (Some(left), Some(right)) = (self.small_at(scale), other.small_at(scale)) {
            return left.cmp(&right);
        }
        let aligned = |value: &Self| value.big_at(scale as i32, Rounding::Truncate);
        self.class().cmp(&other.class()).then_with(|| aligned(self).cmp(&aligned(other)))
    }
}

impl PartialOrd for Numeric {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Numeric {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Numeric {}

impl Hash for Numeric {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self.trim_scale().0 {
            Repr::Small(small, scale) => (small.0, scale).hash(state),
            Repr::Big(big, scale) => (big, scale).hash(state),
            _ => self.class().hash(state),
        }
    }
}

impl fmt::Display for Numeric {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = match &self.0 {
            Repr::Small(small, _) => { small.0 }.unsigned_abs().to_string(),
            Repr::Big(big, _) => big.magnitude().to_string(),
            Repr::NegativeInfinity => return out.write_str("-Infinity"),
            Repr::Infinity => return out.write_str("Infinity"),
            Repr::NaN => return out.write_str("NaN"),
        };
        let scale = self.scale() as usize;
        let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
        let sign = if self.signum() < 0 { "-" } else { "" };
        write!(out, "{sign}{whole:0>1}")?;
        if scale > 0 { write!(out, ".{fraction:0>scale$}") } else { Ok(()) }
    }
}

impl fmt::Debug for Numeric {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}
