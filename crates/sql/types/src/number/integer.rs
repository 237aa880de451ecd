//! The operators and functions of `smallint`, `integer` and `bigint`.
//!
//! All widths share one implementation, which computes in an `i128` and checks that the result fits
//! the result type of the call.

use super::{INTEGERS, division_by_zero, series};
use crate::function::{Body, Call, Function, RowSet, ScalarFn};
use crate::{BaseType, Datum, Result, SqlError, Type, code};
use num_integer::Integer;

/// Checks that a value fits the integer type `ty`.
pub(super) fn narrow(value: i128, ty: Type) -> Result<i64> {
    let narrowed = match ty.base {
        BaseType::Int2 => i16::try_from(value).map(i64::from),
        BaseType::Int4 => i32::try_from(value).map(i64::from),
        _ => i64::try_from(value),
    };
    narrowed.map_err(|_| SqlError::new(code::OUT_OF_RANGE, format!("{ty} out of range")))
}

fn unary(call: &Call<'_>, operation: impl Fn(i128) -> i128) -> Result<Datum> {
    narrow(operation(call.int(0)?.into()), call.result).map(Datum::Int)
}

fn binary(call: &Call<'_>, operation: impl Fn(i128, i128) -> i128) -> Result<Datum> {
    narrow(operation(call.int(0)?.into(), call.int(1)?.into()), call.result).map(Datum::Int)
}

fn division(call: &Call<'_>, operation: impl Fn(i128, i128) -> i128) -> Result<Datum> {
    if call.int(1)? == 0 { Err(division_by_zero()) } else { binary(call, operation) }
}

/// Shifts as the processor does for PostgreSQL: the count wraps, and bits that do not fit are lost.
fn shift(call: &Call<'_>, operation: fn(i64, i64) -> i64) -> Result<Datum> {
    let (value, count) = (call.int(0)?, call.int(1)?);
    Ok(Datum::Int(match call.result.base {
        BaseType::Int2 => (operation(value, count & 31) as i16).into(),
        BaseType::Int4 => (operation(value, count & 31) as i32).into(),
        _ => operation(value, count & 63),
    }))
}

fn generate_series(call: &Call<'_>) -> Result<RowSet> {
    let step = if call.args.len() > 2 { call.int(2)? } else { 1 };
    series(call.int(0)?, call.int(1)?, step.cmp(&0), move |value| Ok(value.checked_add(step)))
}

pub(super) fn functions() -> Vec<Function> {
    let prefix: [(&str, ScalarFn); 5] = [
        ("+", |call| unary(call, |x| x)),
        ("-", |call| unary(call, |x| -x)),
        ("~", |call| unary(call, |x| !x)),
        ("@", |call| unary(call, i128::abs)),
        ("abs", |call| unary(call, i128::abs)),
    ];
    let mixed_width: [(&str, ScalarFn); 4] = [
        ("+", |call| binary(call, |x, y| x + y)),
        ("-", |call| binary(call, |x, y| x - y)),
        ("*", |call| binary(call, |x, y| x * y)),
        ("/", |call| division(call, |x, y| x / y)),
    ];
    let same_width: [(&str, ScalarFn); 5] = [
        ("%", |call| division(call, |x, y| x % y)),
        ("mod", |call| division(call, |x, y| x % y)),
        ("&", |call| binary(call, |x, y| x & y)),
        ("|", |call| binary(call, |x, y| x | y)),
        ("#", |call| binary(call, |x, y| x ^ y)),
    ];
    let mut all = Vec::new();
    for ty in INTEGERS {
        all.extend(prefix.map(|(name, body)| Function::scalar(name, &[ty], ty, body)));
        all.extend(same_width.map(|(name, body)| Function::scalar(name, &[ty, ty], ty, body)));
        for right in INTEGERS {
            let overload = |(name, body)| Function::scalar(name, &[ty, right], ty.max(right), body);
            all.extend(mixed_width.map(overload));
        }
        all.extend([
            Function::scalar("<<", &[ty, Type::INT4], ty, |call| shift(call, |x, n| x << n)),
            Function::scalar(">>", &[ty, Type::INT4], ty, |call| shift(call, |x, n| x >> n)),
        ]);
    }
    for ty in [Type::INT4, Type::INT8] {
        all.extend([
            Function::scalar("gcd", &[ty, ty], ty, |call| binary(call, |x, y| x.gcd(&y))),
            Function::scalar("lcm", &[ty, ty], ty, |call| binary(call, |x, y| x.lcm(&y))),
            Function::new("generate_series", &[ty; 2], ty, Body::Set(generate_series)),
            Function::new("generate_series", &[ty; 3], ty, Body::Set(generate_series)),
        ]);
    }
    all
}
