//! Exact integer and decimal arithmetic, with PostgreSQL's result scales.

use super::{ILL_TYPED, ValueResult, WorkBudget, text};
use crate::budget::DECIMAL_STEP;
use kanjo_types::expression::Step;
use kanjo_types::invariant::narrow;
use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::{ColumnType, PRECISION_MAX};
use kanjo_types::row::{Decimal, Value};
use num_bigint::{BigInt, Sign};

/// The number of significant digits that a quotient has at least.
const QUOTIENT_DIGITS: i32 = 16;
const SCALE_MAX: i32 = PRECISION_MAX as i32;

/// The finite number `digits` × 10^-`scale`, where the scale is not negative.
#[derive(Debug, Clone)]
struct Number {
    digits: BigInt,
    scale: i32,
}

#[derive(Clone, Copy)]
enum Rounding {
    /// To the nearest, and half away from zero.
    Nearest,
    TowardZero,
    Down,
    Up,
}

fn power(exponent: i32) -> BigInt {
    BigInt::from(10).pow(exponent.max(0).unsigned_abs())
}

/// Divides by a divisor that is not zero.
fn divide(dividend: &BigInt, divisor: &BigInt, rounding: Rounding) -> BigInt {
    let (quotient, rest) = (dividend / divisor, dividend % divisor);
    let sign = rest.sign() * divisor.sign();
    let is_away = match rounding {
        Rounding::Nearest => rest.magnitude() * 2u8 >= *divisor.magnitude(),
        Rounding::TowardZero => false,
        Rounding::Down => sign == Sign::Minus,
        Rounding::Up => sign == Sign::Plus,
    };
    if is_away { quotient + BigInt::from_biguint(sign, 1u8.into()) } else { quotient }
}

impl Number {
    fn of(value: &Value) -> Result<Self, ResultCode> {
        let text = match value {
            Value::Integer(integer) => {
                return Ok(Self { digits: BigInt::from(*integer), scale: 0 });
            }
            Value::Numeric(text) => text,
            _ => return Err(ILL_TYPED),
        };
        let Decimal::Finite { fraction, .. } = Decimal::parse(text).ok_or(ILL_TYPED)? else {
            return Err(ResultCode::NotComputable);
        };
        let digits = text.replace('.', "").parse().map_err(|_| ILL_TYPED)?;
        Ok(Self { digits, scale: narrow(fraction.len(), "the number of digits is bounded") })
    }

    fn into_value(self) -> ValueResult {
        let scale: usize = narrow(self.scale, "a scale is not negative");
        let mut text = format!("{:0>1$}", self.digits.magnitude().to_string(), scale + 1);
        if scale > 0 {
            text.insert(text.len() - scale, '.');
        }
        if self.digits.sign() == Sign::Minus {
            text.insert(0, '-');
        }
        Decimal::parse(&text).ok_or(ResultCode::NotComputable)?;
        Ok(Value::Numeric(text))
    }

    /// Rounds or extends to `scale` decimal places. A negative scale rounds to a power of ten.
    fn rescaled(&self, scale: i32, rounding: Rounding) -> Self {
        let digits = divide(
            &(&self.digits * power(scale - self.scale)),
            &power(self.scale - scale),
            rounding,
        );
        Self { digits: digits * power(-scale), scale: scale.max(0) }
    }

    /// Returns the position and value of the leading digit in base 10,000, in which PostgreSQL
    /// stores numerics.
    fn leading_group(&self) -> (i32, u32) {
        if self.digits.sign() == Sign::NoSign {
            return (0, 0);
        }
        let digits = self.digits.magnitude().to_string();
        let exponent =
            narrow::<i32, _>(digits.len(), "the number of digits is bounded") - self.scale - 1;
        let group = digits.bytes().chain([b'0'; 3]).zip(0..=exponent.rem_euclid(4));
        (
            exponent.div_euclid(4),
            group.fold(0, |group, (digit, _)| 10 * group + u32::from(digit - b'0')),
        )
    }

    fn quotient(&self, divisor: &Self) -> Self {
        let ((position, group), (of_divisor, divisor_group)) =
            (self.leading_group(), divisor.leading_group());
        let position = position - of_divisor - i32::from(group <= divisor_group);
        let scale =
            (QUOTIENT_DIGITS - 4 * position).max(self.scale).max(divisor.scale).min(SCALE_MAX);
        let dividend = &self.digits * power(scale + divisor.scale);
        Self {
            digits: divide(&dividend, &(&divisor.digits * power(self.scale)), Rounding::Nearest),
            scale,
        }
    }

    fn combine(&self, step: &Step, other: &Self) -> Result<Self, ResultCode> {
        let scale = self.scale.max(other.scale);
        let aligned = |number: &Self| &number.digits * power(scale - number.scale);
        Ok(match step {
            Step::Add => Self { digits: aligned(self) + aligned(other), scale },
            Step::Subtract => Self { digits: aligned(self) - aligned(other), scale },
            Step::Multiply => {
                Self { digits: &self.digits * &other.digits, scale: self.scale + other.scale }
            }
            Step::Divide | Step::Remainder if other.digits.sign() == Sign::NoSign => {
                return Err(ResultCode::DivisionByZero);
            }
            Step::Divide => self.quotient(other),
            Step::Remainder => Self { digits: aligned(self) % aligned(other), scale },
            _ => return Err(ILL_TYPED),
        })
    }
}

/// Applies a step to numbers, none of which is null.
pub(super) fn apply(step: &Step, operands: &[&Value], work: &WorkBudget) -> ValueResult {
    if let Some(result) = apply_to_integers(step, operands) {
        return result;
    }
    let places = match (step, operands) {
        (Step::Round | Step::Truncate, [_, Value::Integer(places)]) => {
            i32::try_from(*places).ok().filter(|places| (-SCALE_MAX..=SCALE_MAX).contains(places))
        }
        (Step::Round | Step::Truncate, _) => return Err(ILL_TYPED),
        (Step::Cast(ColumnType::Numeric(Some(bounds))), _) => Some(i32::from(bounds.scale)),
        _ => Some(0),
    };
    let places = places.ok_or(ResultCode::NotComputable)?;
    // Long multiplication, division and conversion take quadratic time.
    let digits = operands.iter().map(|operand| operand.variable_bytes()).sum::<usize>()
        + places.unsigned_abs() as usize;
    work.charge(DECIMAL_STEP + digits + digits.saturating_mul(digits) / 256)?;
    if operands.iter().any(|operand| matches!(operand, Value::Numeric(text) if text == "NaN")) {
        return match step {
            Step::Scale => Ok(Value::Null),
            Step::Cast(kind) if !matches!(kind, ColumnType::Numeric(_)) => {
                Err(ResultCode::NotComputable)
            }
            _ => Ok(Value::Numeric("NaN".to_owned())),
        };
    }
    let a = Number::of(operands.first().ok_or(ILL_TYPED)?)?;
    let result = match (step, operands) {
        (Step::Cast(kind), _) => return cast(a, *kind),
        (Step::Scale, _) => return Ok(Value::Integer(i64::from(a.scale))),
        (Step::Negate, _) => Number { digits: -a.digits, ..a },
        (Step::Abs, _) => Number { digits: a.digits.into_parts().1.into(), ..a },
        (Step::Round, _) => a.rescaled(places, Rounding::Nearest),
        (Step::Truncate, _) => a.rescaled(places, Rounding::TowardZero),
        (Step::Floor, _) => a.rescaled(0, Rounding::Down),
        (Step::Ceiling, _) => a.rescaled(0, Rounding::Up),
        (_, [_, b]) => a.combine(step, &Number::of(b)?)?,
        _ => return Err(ILL_TYPED),
    };
    result.into_value()
}

/// Applies a step whose operands and result are integers, or returns `None` for any other.
fn apply_to_integers(step: &Step, operands: &[&Value]) -> Option<ValueResult> {
    let result = match (step, operands) {
        (Step::Cast(kind), [value @ Value::Integer(_)]) if kind.is_integer() => {
            return Some(kind.check(value).map(|()| (*value).clone()));
        }
        (Step::Negate, [Value::Integer(a)]) => a.checked_neg(),
        (Step::Abs, [Value::Integer(a)]) => a.checked_abs(),
        (Step::Add, [Value::Integer(a), Value::Integer(b)]) => a.checked_add(*b),
        (Step::Subtract, [Value::Integer(a), Value::Integer(b)]) => a.checked_sub(*b),
        (Step::Multiply, [Value::Integer(a), Value::Integer(b)]) => a.checked_mul(*b),
        (Step::Divide | Step::Remainder, [Value::Integer(_), Value::Integer(0)]) => {
            return Some(Err(ResultCode::DivisionByZero));
        }
        (Step::Divide, [Value::Integer(a), Value::Integer(b)]) => a.checked_div(*b),
        // `i64::MIN % -1` overflows in the division, but its remainder is 0.
        (Step::Remainder, [Value::Integer(a), Value::Integer(b)]) => a.checked_rem(*b).or(Some(0)),
        _ => return None,
    };
    Some(result.map(Value::Integer).ok_or(ResultCode::ArithmeticOverflow))
}

fn cast(number: Number, kind: ColumnType) -> ValueResult {
    let value = match kind {
        ColumnType::Numeric(Some(bounds)) => {
            number.rescaled(bounds.scale.into(), Rounding::Nearest).into_value()?
        }
        _ if kind.is_integer() => {
            let integer = i64::try_from(number.rescaled(0, Rounding::Nearest).digits);
            Value::Integer(integer.map_err(|_| ResultCode::OutOfRange)?)
        }
        _ => match number.into_value()? {
            Value::Numeric(digits) if kind.is_text() => return text::cast(&digits, kind),
            value if kind == ColumnType::Numeric(None) => value,
            _ => return Err(ILL_TYPED),
        },
    };
    kind.check(&value).map(|()| value)
}
