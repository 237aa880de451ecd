//! Roots, exponentials, logarithms and powers of `numeric`.
//!
//! The scale of a result follows PostgreSQL 15's estimate of its size. The digits are computed in
//! binary fixed point with guard digits, and rounded once.
//!
//! # Invariants
//! The working precision is bounded by the limits of the type, and each series checks for
//! interrupts.
#![allow(clippy::float_arithmetic, reason = "floats only estimate the size of results")]

use super::arithmetic::{RESULT_SCALE_MAX, result_scale};
use super::invalid_argument;
use super::numeric::{INTEGER_DIGITS_MAX, Numeric, Rounding, overflow, power_of_ten};
use crate::{Environment, Result};
use num_bigint::BigInt;
use num_traits::{ToPrimitive, Zero};
use std::f64::consts::{LN_10, LOG10_E};

/// Decimal digits that absorb the rounding errors of intermediate results.
const GUARD_DIGITS: i32 = 24;
/// `exp` overflows from this argument on, and underflows to zero from its negative on.
const EXP_ARGUMENT_MAX: f64 = 6000.0;

pub(super) fn check_root(is_negative: bool) -> Result<()> {
    match is_negative {
        true => invalid_argument("2201F", "cannot take square root of a negative number"),
        false => Ok(()),
    }
}

pub(super) fn check_logarithm(is_zero: bool, is_negative: bool) -> Result<()> {
    match (is_zero, is_negative) {
        (true, _) => invalid_argument("2201E", "cannot take logarithm of zero"),
        (_, true) => invalid_argument("2201E", "cannot take logarithm of a negative number"),
        _ => Ok(()),
    }
}

pub(super) fn check_power(divides_by_zero: bool, is_complex: bool) -> Result<()> {
    let message = match (divides_by_zero, is_complex) {
        (true, _) => "zero raised to a negative power is undefined",
        (_, true) => "a negative number raised to a non-integer power yields a complex result",
        _ => return Ok(()),
    };
    invalid_argument("2201F", message)
}

/// Arithmetic on integers that stand for multiples of `2^-bits`.
struct FixedPoint<'a> {
    bits: u32,
    env: &'a dyn Environment,
}

impl<'a> FixedPoint<'a> {
    fn new(digits: i32, env: &'a dyn Environment) -> Self {
        Self { bits: (digits.max(0) + GUARD_DIGITS) as u32 * 10 / 3, env }
    }

    fn one(&self) -> BigInt {
        BigInt::from(1) << self.bits
    }

    /// Converts `value / 10^shift`, where `shift` is at least `-value.scale()`.
    fn encode(&self, value: &Numeric, shift: i32) -> BigInt {
        (&*value.coefficient() << self.bits) / power_of_ten((value.scale() as i32 + shift) as u32)
    }

    fn decode(&self, value: BigInt, scale: i32) -> Numeric {
        let scaled = value * power_of_ten(scale as u32);
        Numeric::from_big(Rounding::Nearest.divide(&scaled, &self.one()), scale as u32)
    }

    fn multiply(&self, left: &BigInt, right: &BigInt) -> Result<BigInt> {
        self.env.check_interrupt()?;
        Ok(BigInt::from_biguint(
            left.sign() * right.sign(),
            (left.magnitude() * right.magnitude()) >> self.bits,
        ))
    }

    /// Returns the logarithm of a value between 0.1 and 10, as `2 atanh((x - 1) / (x + 1))` after
    /// square roots have brought it near 1.
    fn ln(&self, mut value: BigInt) -> Result<BigInt> {
        const ROOTS: u32 = 4;
        for _ in 0..ROOTS {
            value = (value << self.bits).sqrt();
        }
        let mut power = ((&value - self.one()) << self.bits) / (value + self.one());
        let square = self.multiply(&power, &power)?;
        let (mut sum, mut divisor) = (BigInt::ZERO, 1_u32);
        while !power.is_zero() {
            sum += &power / divisor;
            (power, divisor) = (self.multiply(&power, &square)?, divisor + 2);
        }
        Ok(sum << (ROOTS + 1))
    }

    /// Sums the Taylor series of a fraction of the value, and squares the sum repeatedly.
    fn exp(&self, value: BigInt) -> Result<BigInt> {
        let halvings = (value.bits() + 8).saturating_sub(self.bits.into());
        let value = value >> halvings;
        let (mut sum, mut term, mut index) = (BigInt::ZERO, self.one(), 1_u32);
        while !term.is_zero() {
            sum += &term;
            (term, index) = (self.multiply(&term, &value)? / index, index + 1);
        }
        (0..halvings).try_fold(sum, |power, _| self.multiply(&power, &power))
    }
}

impl Numeric {
    pub(super) fn sqrt(&self) -> Result<Self> {
        check_root(self.signum() < 0)?;
        Ok(self.sqrt_at(result_scale(2 * self.leading_group().0 + 1, &[self])))
    }

    /// Returns the root of a value that is not negative.
    pub(super) fn sqrt_at(&self, scale: i32) -> Self {
        if !self.is_finite() {
            return self.clone();
        }
        let root = self.big_at(2 * (scale + 1), Rounding::Truncate).sqrt();
        Self::from_big(root, scale as u32 + 1).round(scale, Rounding::Nearest)
    }

    pub(super) fn exp(&self, env: &dyn Environment) -> Result<Self> {
        if !self.is_finite() {
            return Ok(self.max(&Self::ZERO).clone());
        }
        let magnitude = (self.to_f64() * LOG10_E).clamp(-2000.0, 2000.0);
        self.exp_at(result_scale(magnitude as i32, &[self]), env)
    }

    fn exp_at(&self, scale: i32, env: &dyn Environment) -> Result<Self> {
        let estimate = self.to_f64();
        if estimate.abs() >= EXP_ARGUMENT_MAX {
            return out_of_bounds(estimate, scale);
        }
        let fixed = FixedPoint::new(scale + (estimate.max(0.0) * LOG10_E) as i32, env);
        Ok(fixed.decode(fixed.exp(fixed.encode(self, 0))?, scale))
    }

    pub(super) fn ln(&self, env: &dyn Environment) -> Result<Self> {
        check_logarithm(self.signum() == 0, self.signum() < 0)?;
        if !self.is_finite() {
            return Ok(self.clone());
        }
        self.ln_at(result_scale(self.ln_magnitude(), &[self]), env)
    }

    /// Returns the logarithm of a positive, finite value.
    fn ln_at(&self, scale: i32, env: &dyn Environment) -> Result<Self> {
        let fixed = FixedPoint::new(scale, env);
        let tens = self.magnitude().filter(|magnitude| *magnitude != -1).unwrap_or(0);
        let mut logarithm = fixed.ln(fixed.encode(self, tens))?;
        if tens != 0 {
            logarithm += fixed.ln(fixed.one() * 10)? * tens;
        }
        Ok(fixed.decode(logarithm, scale.max(0)))
    }

    /// Estimates the decimal logarithm of the absolute value from its first groups of four digits.
    fn log10_estimate(&self, groups: i32) -> f64 {
        let dropped = 4 * (self.leading_group().0 + 1 - groups);
        let leading = self.big_at(-dropped, Rounding::Truncate).to_f64().unwrap_or(1.0);
        leading.abs().log10() + f64::from(dropped)
    }

    /// Estimates the power of ten of the logarithm of a positive, finite value.
    fn ln_magnitude(&self) -> i32 {
        let distance = self.minus(&Self::ONE);
        match distance.abs() <= Self::from_scaled(1, 1) {
            true => distance.magnitude().unwrap_or(0),
            false => (self.log10_estimate(2) * LN_10).abs().log10() as i32,
        }
    }

    pub(super) fn log(&self, base: &Self, env: &dyn Environment) -> Result<Self> {
        if self.is_nan() || base.is_nan() {
            return Ok(Self::NAN);
        }
        for operand in [base, self] {
            check_logarithm(operand.signum() == 0, operand.signum() < 0)?;
        }
        match (self.is_finite(), base.is_finite()) {
            (true, true) => {}
            (true, false) => return Ok(Self::ZERO),
            (false, true) => return Ok(Self::INFINITY),
            (false, false) => return Ok(Self::NAN),
        }
        let (own, other) = (self.ln_magnitude(), base.ln_magnitude());
        let scale = result_scale(own - other, &[self, base]);
        let digits = scale + own - other + 8;
        let divisor = base.ln_at(digits - other, env)?;
        self.ln_at(digits - own, env)?.quotient(&divisor, scale, Rounding::Nearest)
    }

    pub(super) fn power(&self, exponent: &Self, env: &dyn Environment) -> Result<Self> {
        let is_whole = exponent.round(0, Rounding::Truncate) == *exponent;
        let (sign, exponent_sign) = (self.signum(), exponent.signum());
        check_power(sign == 0 && exponent_sign < 0, sign < 0 && !is_whole)?;
        let is_odd = is_whole && exponent.big_at(0, Rounding::Truncate).bit(0);
        let whole = exponent.to_scaled(0).and_then(|whole| i32::try_from(whole).ok());
        let absolute = match whole {
            _ if !self.is_finite() || !exponent.is_finite() => self.limit_power(exponent),
            Some(whole) => self.abs().whole_power(whole, env)?,
            None if sign == 0 => Self::from_scaled(0, 16),
            None => self.abs().real_power(exponent, env)?,
        };
        if sign < 0 && is_odd { absolute.negate() } else { absolute }.checked()
    }

    /// Returns the absolute value of a power of which an operand is not finite, as C's `pow` does.
    fn limit_power(&self, exponent: &Self) -> Self {
        match () {
            () if *self == Self::ONE || exponent.signum() == 0 => Self::ONE,
            () if self.is_nan() || exponent.is_nan() => Self::NAN,
            () if self.abs() == Self::ONE => Self::ONE,
            () if (self.abs() > Self::ONE) == (exponent.signum() > 0) => Self::INFINITY,
            () => Self::ZERO,
        }
    }

    /// Raises a value that is not negative by repeated squaring, which is exact for short results.
    fn whole_power(&self, exponent: i32, env: &dyn Environment) -> Result<Self> {
        let scale = result_scale(0, &[self]);
        let magnitude = match self.signum() {
            0 => 0.0,
            _ => self.log10_estimate(5) * f64::from(exponent),
        };
        if magnitude > f64::from(INTEGER_DIGITS_MAX + 1) || magnitude < f64::from(-scale - 2) {
            return out_of_bounds(magnitude, scale);
        }
        let digits = scale + magnitude as i32 + 2 * GUARD_DIGITS;
        let shorten = |value: Self| {
            let scale = digits - value.magnitude().unwrap_or(0);
            value.round(scale.clamp(0, value.scale() as i32), Rounding::Nearest)
        };
        let (mut power, count) = (Self::ONE, exponent.unsigned_abs());
        for bit in (0..u32::BITS - count.leading_zeros()).rev() {
            env.check_interrupt()?;
            power = shorten(power.times(&power));
            if count >> bit & 1 == 1 {
                power = shorten(power.times(self));
            }
        }
        match exponent < 0 {
            true => Self::ONE.quotient(&power, scale, Rounding::Nearest),
            false => Ok(power.round(scale, Rounding::Nearest)),
        }
    }

    /// Raises a positive value as `exp(exponent * ln(self))`.
    fn real_power(&self, exponent: &Self, env: &dyn Environment) -> Result<Self> {
        let ln_magnitude = self.ln_magnitude();
        let logarithm = |digits: i32| -> Result<Self> {
            let scale = (digits + 8 - ln_magnitude).max(0);
            Ok(self.ln_at(scale, env)?.times(exponent).round(scale, Rounding::Nearest))
        };
        let estimate = logarithm(0)?.to_f64();
        if estimate.abs() > EXP_ARGUMENT_MAX + 20.0 {
            return out_of_bounds(estimate, RESULT_SCALE_MAX);
        }
        let magnitude = (estimate * LOG10_E) as i32;
        let scale = result_scale(magnitude, &[self, exponent]);
        logarithm((scale + magnitude).max(0))?.exp_at(scale, env)
    }
}

/// Returns the outcome of a result that is too large, or rounds to zero, given its logarithm.
fn out_of_bounds(logarithm: f64, scale: i32) -> Result<Numeric> {
    if logarithm > 0.0 { Err(overflow()) } else { Ok(Numeric::from_scaled(0, scale as u32)) }
}
