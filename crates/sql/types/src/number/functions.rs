//! The operators and functions of `numeric`, and the iteration of all `generate_series`.

use super::integer::narrow;
use super::invalid_argument;
use super::numeric::{INTEGER_DIGITS_MAX, Numeric, Rounding, SCALE_MAX};
use crate::function::{Body, Call, Function, Param, RowSet, ScalarFn};
use crate::{Datum, Environment, Result, Type, code};
use std::cmp::Ordering;

/// Returns the values from `start` to `stop`. `direction` compares the step with zero, and `next`
/// adds the step, or returns `None` at the end of the type.
pub(crate) fn series<T: Ord + Into<Datum> + Send + 'static>(
    start: T,
    stop: T,
    direction: Ordering,
    next: impl Fn(&T) -> Result<Option<T>> + Send + 'static,
) -> Result<RowSet> {
    if direction.is_eq() {
        return invalid_argument(code::BAD_VALUE, "step size cannot equal zero");
    }
    let mut upcoming = Some(start);
    Ok(Box::new(std::iter::from_fn(move || {
        let value = upcoming.take().filter(|value| value.cmp(&stop) != direction)?;
        Some(next(&value).map(|following| {
            upcoming = following;
            vec![value.into()]
        }))
    })))
}

fn generate_series(call: &Call<'_>) -> Result<RowSet> {
    let (start, stop) = (call.numeric(0)?.clone(), call.numeric(1)?.clone());
    let step = if call.args.len() > 2 { call.numeric(2)?.clone() } else { Numeric::ONE };
    if ![&start, &stop, &step].iter().all(|value| value.is_finite()) {
        return invalid_argument(code::BAD_VALUE, "start, stop and step cannot be NaN or infinity");
    }
    series(start, stop, step.signum().cmp(&0), move |value| Ok(Some(value.plus(&step))))
}

fn unary(
    call: &Call<'_>,
    function: impl Fn(&Numeric, &dyn Environment) -> Result<Numeric>,
) -> Result<Datum> {
    function(call.numeric(0)?, call.env).map(Datum::Numeric)
}

fn binary(
    call: &Call<'_>,
    function: impl Fn(&Numeric, &Numeric) -> Result<Numeric>,
) -> Result<Datum> {
    function(call.numeric(0)?, call.numeric(1)?).map(Datum::Numeric)
}

fn round(call: &Call<'_>, rounding: Rounding) -> Result<Datum> {
    let scale = if call.args.len() > 1 { call.int(1)? as i32 } else { 0 };
    let scale = scale.clamp(-INTEGER_DIGITS_MAX - 1, SCALE_MAX);
    call.numeric(0)?.round(scale, rounding).checked().map(Datum::Numeric)
}

fn scale(value: &Numeric) -> Result<Datum> {
    Ok(value.is_finite().then(|| i64::from(value.scale())).into())
}

fn sign(value: &Numeric) -> Numeric {
    if value.is_nan() { Numeric::NAN } else { i64::from(value.signum()).into() }
}

fn width_bucket(call: &Call<'_>) -> Result<Datum> {
    let bucket = call.numeric(0)?.width_bucket(call.numeric(1)?, call.numeric(2)?, call.int(3)?)?;
    narrow(bucket.into(), call.result).map(Datum::Int)
}

/// Finds the bucket among sorted lower bounds. The probes are PostgreSQL's, which shows if the
/// bounds are not sorted.
fn width_bucket_by_bounds(call: &Call<'_>) -> Result<Datum> {
    let (value, bounds) = (call.arg(0)?, &call.array(1)?.elements);
    if bounds.iter().any(Datum::is_null) {
        return invalid_argument("22004", "thresholds array must not contain NULLs");
    } else if call.types.first().is_some_and(|ty| !ty.has_ordering()) {
        return invalid_argument(code::NO_FUNCTION, "could not identify a comparison function");
    }
    let (mut low, mut high) = (0, bounds.len());
    while low < high {
        let middle = low.midpoint(high);
        (low, high) =
            if Some(value) < bounds.get(middle) { (low, middle) } else { (middle + 1, high) };
    }
    Ok(Datum::Int(low as i64))
}

const UNARY: &[(&str, ScalarFn)] = &[
    ("+", |call| call.arg(0).cloned()),
    ("-", |call| Ok(call.numeric(0)?.negate().into())),
    ("@", |call| Ok(call.numeric(0)?.abs().into())),
    ("abs", |call| Ok(call.numeric(0)?.abs().into())),
    ("sign", |call| Ok(sign(call.numeric(0)?).into())),
    ("trim_scale", |call| Ok(call.numeric(0)?.trim_scale().into())),
    ("round", |call| round(call, Rounding::Nearest)),
    ("trunc", |call| round(call, Rounding::Truncate)),
    ("floor", |call| round(call, Rounding::Floor)),
    ("ceil", |call| round(call, Rounding::Ceiling)),
    ("ceiling", |call| round(call, Rounding::Ceiling)),
    ("sqrt", |call| Ok(call.numeric(0)?.sqrt()?.into())),
    ("exp", |call| unary(call, Numeric::exp)),
    ("ln", |call| unary(call, Numeric::ln)),
    ("log", |call| unary(call, |x, env| x.log(&10_i64.into(), env))),
    ("log10", |call| unary(call, |x, env| x.log(&10_i64.into(), env))),
];

const BINARY: &[(&str, ScalarFn)] = &[
    ("+", |call| binary(call, Numeric::add)),
    ("-", |call| binary(call, Numeric::subtract)),
    ("*", |call| binary(call, Numeric::multiply)),
    ("/", |call| binary(call, Numeric::divide)),
    ("%", |call| binary(call, Numeric::remainder)),
    ("mod", |call| binary(call, Numeric::remainder)),
    ("div", |call| binary(call, |x, y| x.quotient(y, 0, Rounding::Truncate)?.checked())),
    ("^", |call| binary(call, |x, y| x.power(y, call.env))),
    ("pow", |call| binary(call, |x, y| x.power(y, call.env))),
    ("power", |call| binary(call, |x, y| x.power(y, call.env))),
    ("log", |call| binary(call, |base, x| x.log(base, call.env))),
    ("gcd", |call| binary(call, |x, y| x.gcd(y, call.env))),
    ("lcm", |call| binary(call, |x, y| x.lcm(y, call.env))),
];

pub(super) fn functions() -> Vec<Function> {
    const NUMERIC: Type = Type::NUMERIC;
    const INT: Type = Type::INT4;
    let by_bounds = [Param::Compatible, Param::CompatibleArray];
    let mut all = vec![
        Function::scalar("round", &[NUMERIC, INT], NUMERIC, |call| round(call, Rounding::Nearest)),
        Function::scalar("trunc", &[NUMERIC, INT], NUMERIC, |call| round(call, Rounding::Truncate)),
        Function::scalar("scale", &[NUMERIC], INT, |call| scale(call.numeric(0)?)),
        Function::scalar("min_scale", &[NUMERIC], INT, |c| scale(&c.numeric(0)?.trim_scale())),
        Function::scalar("factorial", &[Type::INT8], NUMERIC, |call| {
            Numeric::factorial(call.int(0)?, call.env).map(Datum::Numeric)
        }),
        Function::scalar("width_bucket", &[NUMERIC, NUMERIC, NUMERIC, INT], INT, width_bucket),
        Function::new("width_bucket", &by_bounds, INT, Body::Scalar(width_bucket_by_bounds)),
        Function::new("generate_series", &[NUMERIC; 2], NUMERIC, Body::Set(generate_series)),
        Function::new("generate_series", &[NUMERIC; 3], NUMERIC, Body::Set(generate_series)),
    ];
    for (table, params) in [(UNARY, &[NUMERIC][..]), (BINARY, &[NUMERIC; 2])] {
        all.extend(table.iter().map(|(name, body)| Function::scalar(name, params, NUMERIC, *body)));
    }
    all
}
