//! The text, operators and functions of `real` and `double precision`.
//!
//! Unlike IEEE 754, PostgreSQL raises an error if finite operands give an infinite result, or
//! operands that are not zero give a zero product or quotient.
#![allow(clippy::float_arithmetic, reason = "these are SQL's floating-point types")]

use super::arithmetic::check_buckets;
use super::integer::narrow;
use super::transcendental::{check_logarithm, check_power, check_root};
use super::{FLOATS, Numeric, division_by_zero, invalid_argument, invalid_text, trim};
use crate::function::{Call, Function, ScalarFn};
use crate::{Datum, Result, SqlError, Type, code};
use std::f64::consts::PI;

/// Rounds to the float type `ty`, and fails if the result is infinite or zero but may not be.
pub(super) fn checked(value: f64, ty: Type, may_be_inf: bool, may_be_zero: bool) -> Result<f64> {
    let value = if ty == Type::FLOAT4 { f64::from(value as f32) } else { value };
    if value.is_infinite() && !may_be_inf {
        invalid_argument(code::OUT_OF_RANGE, "value out of range: overflow")
    } else if value == 0.0 && !may_be_zero {
        invalid_argument(code::OUT_OF_RANGE, "value out of range: underflow")
    } else {
        Ok(value)
    }
}

pub(super) fn add(x: f64, y: f64, ty: Type) -> Result<f64> {
    checked(x + y, ty, x.is_infinite() || y.is_infinite(), true)
}

fn multiply(x: f64, y: f64, ty: Type) -> Result<f64> {
    checked(x * y, ty, x.is_infinite() || y.is_infinite(), x == 0.0 || y == 0.0)
}

fn divide(x: f64, y: f64, ty: Type) -> Result<f64> {
    if y == 0.0 && !x.is_nan() {
        return Err(division_by_zero());
    }
    checked(x / y, ty, x.is_infinite(), x == 0.0 || y.is_infinite())
}

fn power(x: f64, y: f64, ty: Type) -> Result<f64> {
    if !x.is_nan() && !y.is_nan() {
        check_power(x == 0.0 && y < 0.0, x < 0.0 && y.floor() != y)?;
    }
    let is_infinite = x.is_infinite() || y.is_infinite();
    checked(x.powf(y), ty, is_infinite, is_infinite || x == 0.0)
}

/// Returns the number of decimal digits that the float type `ty` always preserves.
pub(super) fn exact_digits(ty: Type) -> i32 {
    if ty == Type::FLOAT4 { 6 } else { 15 }
}

fn read(text: &str, ty: Type) -> Option<f64> {
    if ty == Type::FLOAT4 { text.parse::<f32>().ok().map(f64::from) } else { text.parse().ok() }
}

pub(super) fn parse(text: &str, ty: Type) -> Result<f64> {
    let value = read(trim(text), ty).ok_or_else(|| invalid_text(ty, text))?;
    let mut mantissa = text.bytes().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
    if (value.is_infinite() || value == 0.0) && mantissa.any(|byte| matches!(byte, b'1'..=b'9')) {
        let message = format!("\"{text}\" is out of range for type {ty}");
        return Err(SqlError::new(code::OUT_OF_RANGE, message));
    }
    Ok(value)
}

/// Returns a finite value that is not negative in scientific notation, with the fewest digits that
/// identify it. Rust's own choice differs from PostgreSQL's in two cases: it may be exactly halfway
/// to the next float, and of two equally near candidates it does not take the even one.
fn shortest(value: f64, ty: Type) -> String {
    let (text, neighbours) = match (ty == Type::FLOAT4, value as f32) {
        (true, real) => (format!("{real:e}"), [real.next_down(), real.next_up()].map(f64::from)),
        (false, _) => (format!("{value:e}"), [value.next_down(), value.next_up()]),
    };
    let is_halfway = |text: &str| {
        let exact = |value: f64| Numeric::parse(&format!("{value:.0}")).unwrap_or(Numeric::NAN);
        let Ok(decimal) = Numeric::parse(text) else { return false };
        neighbours.iter().any(|next| exact(value).plus(&exact(*next)) == decimal.plus(&decimal))
    };
    // Only a midpoint that is an integer can have as few digits as the value.
    let has_gaps = neighbours.iter().any(|next| next - value > 1.0);
    let places = text.find('e').unwrap_or(0).saturating_sub(2);
    let nearest = (places..17).map(|places| format!("{value:.places$e}"));
    let mut candidates = nearest.clone().take(1).chain([text.clone()]).chain(nearest.skip(1));
    let identifies =
        |text: &String| read(text, ty) == Some(value) && !(has_gaps && is_halfway(text));
    candidates.find(identifies).unwrap_or(text)
}

/// Returns the text of a float under the given setting of `extra_float_digits`.
pub(super) fn to_text(value: f64, ty: Type, extra_digits: i32) -> String {
    let sign = if value.is_sign_negative() { "-" } else { "" };
    if !value.is_finite() {
        return if value.is_nan() { "NaN".into() } else { format!("{sign}Infinity") };
    }
    let precision = (exact_digits(ty) + extra_digits.min(0)).max(1);
    let scientific = match extra_digits > 0 {
        true => shortest(value.abs(), ty),
        false => format!("{:.*e}", precision as usize - 1, value.abs()),
    };
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let plain = |text| Numeric::parse(text).map_or(Numeric::NAN, |number| number.trim_scale());
    match (-4..precision).contains(&exponent) {
        true => format!("{sign}{}", plain(&scientific)),
        false => format!("{sign}{}e{exponent:+03}", plain(mantissa)),
    }
}

/// Converts to `numeric`, keeping only the digits that the type always preserves.
pub(super) fn to_numeric(value: f64, ty: Type) -> Result<Numeric> {
    Numeric::parse(&to_text(value, ty, 0))
}

/// Rounds to the integer type `ty`, with ties to even.
pub(super) fn to_integer(value: f64, ty: Type) -> Result<i64> {
    narrow(if value.is_nan() { i128::MAX } else { value.round_ties_even() as i128 }, ty)
}

fn binary(call: &Call<'_>, operation: impl Fn(f64, f64, Type) -> Result<f64>) -> Result<Datum> {
    operation(call.float(0)?, call.float(1)?, call.result).map(Datum::Float)
}

/// Applies a function that is defined for all floats.
fn total(call: &Call<'_>, function: fn(f64) -> f64) -> Result<Datum> {
    Ok(Datum::Float(function(call.float(0)?)))
}

/// Applies a function that is NaN outside its domain.
fn partial(call: &Call<'_>, function: fn(f64) -> f64) -> Result<Datum> {
    let argument = call.float(0)?;
    match function(argument) {
        result if !result.is_nan() || argument.is_nan() => Ok(Datum::Float(result)),
        _ => invalid_argument(code::OUT_OF_RANGE, "input is out of range"),
    }
}

fn logarithm(call: &Call<'_>, function: fn(f64) -> f64) -> Result<Datum> {
    check_logarithm(call.float(0)? == 0.0, call.float(0)? < 0.0)?;
    total(call, function)
}

fn square_root(call: &Call<'_>) -> Result<Datum> {
    check_root(call.float(0)? < 0.0)?;
    total(call, f64::sqrt)
}

fn exponential(call: &Call<'_>) -> Result<Datum> {
    let x = call.float(0)?;
    checked(x.exp(), call.result, x.is_infinite(), x.is_infinite()).map(Datum::Float)
}

fn width_bucket(call: &Call<'_>) -> Result<Datum> {
    let (x, from, to, count) = (call.float(0)?, call.float(1)?, call.float(2)?, call.int(3)?);
    let has_nan = x.is_nan() || from.is_nan() || to.is_nan();
    check_buckets(count, has_nan, from.is_finite() && to.is_finite(), from == to)?;
    let (x, from, to) = if from < to { (x, from, to) } else { (-x, -from, -to) };
    let bucket = match () {
        () if x < from => 0.0,
        () if x >= to => count as f64 + 1.0,
        () => (count as f64 * (x - from) / (to - from) + 1.0).trunc(),
    };
    to_integer(bucket, call.result).map(Datum::Int)
}

/// The functions from one `double precision` to another.
const UNARY: &[(&str, ScalarFn)] = &[
    ("round", |call| total(call, f64::round_ties_even)),
    ("trunc", |call| total(call, f64::trunc)),
    ("floor", |call| total(call, f64::floor)),
    ("ceil", |call| total(call, f64::ceil)),
    ("ceiling", |call| total(call, f64::ceil)),
    ("sign", |call| total(call, |x| f64::from(i8::from(x > 0.0) - i8::from(x < 0.0)))),
    ("sqrt", square_root),
    ("|/", square_root),
    ("exp", exponential),
    ("ln", |call| logarithm(call, f64::ln)),
    ("log", |call| logarithm(call, f64::log10)),
    ("log10", |call| logarithm(call, f64::log10)),
    ("degrees", |call| divide(call.float(0)?, PI / 180.0, call.result).map(Datum::Float)),
    ("radians", |call| multiply(call.float(0)?, PI / 180.0, call.result).map(Datum::Float)),
    ("sin", |call| partial(call, f64::sin)),
    ("cos", |call| partial(call, f64::cos)),
    ("tan", |call| partial(call, f64::tan)),
    ("cot", |call| partial(call, |x| 1.0 / x.tan())),
    ("asin", |call| partial(call, f64::asin)),
    ("acos", |call| partial(call, f64::acos)),
    ("atan", |call| total(call, f64::atan)),
    ("sinh", |call| total(call, f64::sinh)),
    ("cosh", |call| total(call, f64::cosh)),
    ("tanh", |call| total(call, f64::tanh)),
];

pub(super) fn functions() -> Vec<Function> {
    const DOUBLE: Type = Type::FLOAT8;
    let prefix: [(&str, ScalarFn); 4] = [
        ("+", |call| total(call, |x| x)),
        ("-", |call| total(call, |x| -x)),
        ("@", |call| total(call, f64::abs)),
        ("abs", |call| total(call, f64::abs)),
    ];
    let infix: [(&str, ScalarFn); 4] = [
        ("+", |call| binary(call, add)),
        ("-", |call| binary(call, |x, y, ty| add(x, -y, ty))),
        ("*", |call| binary(call, multiply)),
        ("/", |call| binary(call, divide)),
    ];
    let mut all = vec![
        Function::scalar("pi", &[], DOUBLE, |_| Ok(Datum::Float(PI))),
        Function::scalar("atan2", &[DOUBLE; 2], DOUBLE, |c| binary(c, |y, x, _| Ok(y.atan2(x)))),
        Function::scalar(
            "width_bucket",
            &[DOUBLE, DOUBLE, DOUBLE, Type::INT4],
            Type::INT4,
            width_bucket,
        ),
    ];
    for name in ["^", "pow", "power"] {
        all.push(Function::scalar(name, &[DOUBLE; 2], DOUBLE, |call| binary(call, power)));
    }
    all.extend(UNARY.iter().map(|(name, body)| Function::scalar(name, &[DOUBLE], DOUBLE, *body)));
    for ty in FLOATS {
        all.extend(prefix.map(|(name, body)| Function::scalar(name, &[ty], ty, body)));
        for right in FLOATS {
            let overload = |(name, body)| Function::scalar(name, &[ty, right], ty.max(right), body);
            all.extend(infix.map(overload));
        }
    }
    all
}
