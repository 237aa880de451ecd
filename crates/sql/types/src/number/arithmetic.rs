//! The arithmetic of `numeric`, with the result scales of PostgreSQL 15.
//!
//! Addition, subtraction, multiplication and remainder are exact. A quotient has at least 16
//! significant digits and at least the scale of each operand.

use super::numeric::{Numeric, Rounding, SCALE_MAX, power_of_ten, shift_small};
use super::{division_by_zero, invalid_argument};
use crate::{Environment, Result, SqlError, code};

/// The number of significant digits that an inexact result has at least.
pub(super) const SIGNIFICANT_DIGITS: i32 = 16;
/// The largest scale of an inexact result.
pub(super) const RESULT_SCALE_MAX: i32 = 1000;

/// Chooses the scale of an inexact result whose leading digit has about the given power of ten.
pub(super) fn result_scale(magnitude: i32, operands: &[&Numeric]) -> i32 {
    let scales = operands.iter().map(|operand| operand.scale() as i32);
    scales.fold(SIGNIFICANT_DIGITS - magnitude, i32::max).clamp(0, RESULT_SCALE_MAX)
}

impl Numeric {
    /// Adds exactly.
    ///
    /// # Errors
    /// 22003 beyond the limits of the type.
    pub fn add(&self, other: &Self) -> Result<Self> {
        self.plus(other).checked()
    }

    /// Subtracts exactly.
    ///
    /// # Errors
    /// 22003 beyond the limits of the type.
    pub fn subtract(&self, other: &Self) -> Result<Self> {
        self.minus(other).checked()
    }

    /// Multiplies, exactly unless the result has more than 16,383 decimal places.
    ///
    /// # Errors
    /// 22003 beyond the limits of the type.
    pub fn multiply(&self, other: &Self) -> Result<Self> {
        let product = self.times(other);
        match product.scale() as i32 > SCALE_MAX {
            true => product.round(SCALE_MAX, Rounding::Nearest).checked(),
            false => product.checked(),
        }
    }

    /// Divides, as the operator `/` does.
    ///
    /// # Errors
    /// 22012 for a divisor of zero, 22003 beyond the limits of the type.
    pub fn divide(&self, divisor: &Self) -> Result<Self> {
        self.quotient(divisor, self.quotient_scale(divisor), Rounding::Nearest)?.checked()
    }

    /// Adds without checking the limits.
    pub(crate) fn plus(&self, other: &Self) -> Self {
        let scale = self.scale().max(other.scale());
        if let (Some(left), Some(right)) = (self.small_at(scale), other.small_at(scale))
            && let Some(sum) = left.checked_add(right)
        {
            return Self::from_scaled(sum, scale);
        }
        let aligned = |value: &Self| value.big_at(scale as i32, Rounding::Truncate);
        match (self.is_finite(), other.is_finite()) {
            (true, true) => Self::from_big(aligned(self) + aligned(other), scale),
            (true, false) => other.clone(),
            (false, false) if self != other => Self::NAN,
            (false, _) => self.clone(),
        }
    }

    /// Subtracts without checking the limits.
    pub(crate) fn minus(&self, other: &Self) -> Self {
        self.plus(&other.negate())
    }

    /// Multiplies exactly, without checking the limits.
    pub(super) fn times(&self, other: &Self) -> Self {
        let scale = self.scale() + other.scale();
        if let (Some(left), Some(right)) = (self.small(), other.small())
            && let Some(product) = left.checked_mul(right)
        {
            Self::from_scaled(product, scale)
        } else if self.is_finite() && other.is_finite() {
            Self::from_big(&*self.coefficient() * &*other.coefficient(), scale)
        } else {
            self.infinite_product(other)
        }
    }

    /// Returns the product of two values of which one is not finite.
    fn infinite_product(&self, other: &Self) -> Self {
        match self.signum() * other.signum() {
            _ if self.is_nan() || other.is_nan() => Self::NAN,
            0 => Self::NAN,
            1 => Self::INFINITY,
            _ => Self::NEG_INFINITY,
        }
    }

    /// Returns the position and value of the leading digit in base 10,000, which is how PostgreSQL
    /// stores the number and estimates the size of results.
    pub(super) fn leading_group(&self) -> (i32, i128) {
        let Some(magnitude) = self.magnitude() else { return (0, 0) };
        let weight = magnitude.div_euclid(4);
        let dropped = self.scale() as i32 + 4 * weight;
        let group = match self.small() {
            Some(small) if dropped >= 0 => small / 10_i128.pow(dropped as u32),
            Some(small) => small * 10_i128.pow(dropped.unsigned_abs()),
            None => self.big_at(-4 * weight, Rounding::Truncate).try_into().unwrap_or(0),
        };
        (weight, group.abs())
    }

    pub(super) fn quotient_scale(&self, divisor: &Self) -> i32 {
        let (left, right) = (self.leading_group(), divisor.leading_group());
        result_scale(4 * (left.0 - right.0 - i32::from(left.1 <= right.1)), &[self, divisor])
    }

    /// Divides to a scale that is not negative, without checking the limits.
    pub(super) fn quotient(&self, divisor: &Self, scale: i32, rounding: Rounding) -> Result<Self> {
        match (self.is_finite(), divisor.is_finite()) {
            _ if self.is_nan() || divisor.is_nan() => return Ok(Self::NAN),
            _ if divisor.signum() == 0 => return Err(division_by_zero()),
            (true, true) => {}
            (true, false) => return Ok(Self::ZERO),
            (false, true) => return Ok(self.infinite_product(divisor)),
            (false, false) => return Ok(Self::NAN),
        }
        let shift = scale + divisor.scale() as i32 - self.scale() as i32;
        let (up, down) = (shift.max(0) as u32, (-shift).max(0) as u32);
        let shifted = |value: &Self, digits| shift_small(value.small()?, digits);
        if let (Some(left), Some(right)) = (shifted(self, up), shifted(divisor, down)) {
            return Ok(Self::from_scaled(rounding.divide(&left, &right), scale as u32));
        }
        let left = power_of_ten(up) * &*self.coefficient();
        let right = power_of_ten(down) * &*divisor.coefficient();
        Ok(Self::from_big(rounding.divide(&left, &right), scale as u32))
    }

    /// Returns the remainder, which has the sign of the dividend.
    pub(super) fn remainder(&self, divisor: &Self) -> Result<Self> {
        let quotient = self.quotient(divisor, 0, Rounding::Truncate)?;
        Ok(match (quotient.is_finite(), divisor.is_finite()) {
            (false, _) => Self::NAN,
            (true, false) => self.clone(),
            (true, true) => self.minus(&quotient.times(divisor)),
        })
    }

    pub(super) fn gcd(&self, other: &Self, env: &dyn Environment) -> Result<Self> {
        if !self.is_finite() || !other.is_finite() {
            return Ok(Self::NAN);
        }
        let scale = self.scale().max(other.scale());
        let aligned = |value: &Self| value.abs().big_at(scale as i32, Rounding::Truncate);
        let (mut left, mut right) = (aligned(self), aligned(other));
        while right.bits() > 0 {
            env.check_interrupt()?;
            left %= &right;
            std::mem::swap(&mut left, &mut right);
        }
        Ok(Self::from_big(left, scale))
    }

    pub(super) fn lcm(&self, other: &Self, env: &dyn Environment) -> Result<Self> {
        let gcd = self.gcd(other, env)?;
        if gcd.signum() == 0 {
            return Ok(gcd);
        }
        self.times(other).abs().quotient(&gcd, gcd.scale() as i32, Rounding::Truncate)?.checked()
    }

    pub(super) fn factorial(number: i64, env: &dyn Environment) -> Result<Self> {
        if number < 0 {
            let message = "factorial of a negative number is undefined";
            return Err(SqlError::new(code::OUT_OF_RANGE, message));
        } else if number > 32_177 {
            return Err(super::numeric::overflow());
        }
        let mut product = num_bigint::BigInt::from(1);
        for factor in 2..=number {
            env.check_interrupt()?;
            product *= factor;
        }
        Ok(Self::from_big(product, 0))
    }

    /// Returns the bucket of `self` among `count` equal ones between two bounds.
    pub(super) fn width_bucket(&self, from: &Self, to: &Self, count: i64) -> Result<i64> {
        let has_nan = self.is_nan() || from.is_nan() || to.is_nan();
        check_buckets(count, has_nan, from.is_finite() && to.is_finite(), from == to)?;
        let ordered =
            |left: &Self, right: &Self| if from < to { left < right } else { left > right };
        if ordered(self, from) {
            return Ok(0);
        } else if !ordered(self, to) {
            return Ok(count + 1);
        }
        let position = self.minus(from).times(&count.into());
        Ok(position.divide(&to.minus(from))?.round(0, Rounding::Floor).to_i64()? + 1)
    }
}

/// Checks the arguments of `width_bucket`.
pub(super) fn check_buckets(count: i64, has_nan: bool, finite: bool, equal: bool) -> Result<()> {
    let message = match () {
        () if count <= 0 => "count must be greater than zero",
        () if has_nan => "operand, lower bound, and upper bound cannot be NaN",
        () if !finite => "lower and upper bounds must be finite",
        () if equal => "lower bound cannot equal upper bound",
        () => return Ok(()),
    };
    invalid_argument("2201G", message)
}
