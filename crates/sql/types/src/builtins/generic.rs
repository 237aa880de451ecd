//! The aggregates, window functions and functions that apply to many types (sections 9.21 and 9.22
//! of the PostgreSQL manual).

use crate::function::Param::{Any, Array, Compatible, Element, Enum, Of};
use crate::function::{Accumulator, Body, Call, Function, WindowFunction};
use crate::{Datum, Result, SqlError, Type, code, io};
use std::cmp::Ordering;

/// The types that have `min` and `max`, besides arrays and enums.
const EXTREME_TYPES: &[Type] = &[
    Type::INT2,
    Type::INT4,
    Type::INT8,
    Type::OID,
    Type::FLOAT4,
    Type::FLOAT8,
    Type::NUMERIC,
    Type::TEXT,
    Type::BPCHAR,
    Type::DATE,
    Type::TIME,
    Type::TIMESTAMP,
    Type::TIMESTAMPTZ,
    Type::INTERVAL,
];

pub(super) fn functions() -> Vec<Function> {
    let count = Body::Aggregate(|| Box::new(Count(0)));
    let min = Body::Aggregate(|| Box::new(Extreme::new(Ordering::Less)));
    let max = Body::Aggregate(|| Box::new(Extreme::new(Ordering::Greater)));
    let of_any =
        |name, result, body| Function::new(name, &[Any], result, Body::Scalar(body)).accepts_null();
    let ordered = |name, params: &[_], result, body| {
        Function::new(name, params, result, Body::OrderedSet(body)).accepts_null()
    };
    let mut functions = vec![
        Function::new::<Type>("count", &[], Type::INT8, count),
        Function::new("count", &[Any], Type::INT8, count),
        Function::new("bool_and", &[Type::BOOL], Type::BOOL, min),
        Function::new("every", &[Type::BOOL], Type::BOOL, min),
        Function::new("bool_or", &[Type::BOOL], Type::BOOL, max),
        ordered("mode", &[Element], Element, mode),
        ordered("percentile_disc", &[Of(Type::FLOAT8), Element], Element, percentile_disc),
        ordered("percentile_disc", &[Of(Type::FLOAT8.array()), Element], Array, percentile_disc),
        of_any("num_nulls", Type::INT4, |call| Ok(count_nulls(call, true))).variadic(),
        of_any("num_nonnulls", Type::INT4, |call| Ok(count_nulls(call, false))).variadic(),
        of_any("pg_typeof", Type::REGTYPE, |call| Ok(call.ty(0)?.oid().into())).stable(),
    ];
    for param in EXTREME_TYPES.iter().copied().map(Of).chain([Array, Enum]) {
        functions.push(Function::new("min", &[param], param, min));
        functions.push(Function::new("max", &[param], param, max));
    }
    functions.extend(window_functions());
    functions
}

fn window_functions() -> Vec<Function> {
    use WindowFunction::{
        CumeDist, DenseRank, FirstValue, Lag, LastValue, Lead, NthValue, Ntile, PercentRank, Rank,
        RowNumber,
    };
    let window =
        |name, params: &[_], result, kind| Function::new(name, params, result, Body::Window(kind));
    let (int4, int8, float8) = (Of(Type::INT4), Of(Type::INT8), Of(Type::FLOAT8));
    let mut functions = vec![
        window("row_number", &[], int8, RowNumber),
        window("ntile", &[int4], int4, Ntile),
        window("first_value", &[Element], Element, FirstValue),
        window("last_value", &[Element], Element, LastValue),
        window("nth_value", &[Element, int4], Element, NthValue),
    ];
    for (name, result, kind) in [
        ("rank", int8, Rank),
        ("dense_rank", int8, DenseRank),
        ("percent_rank", float8, PercentRank),
        ("cume_dist", float8, CumeDist),
    ] {
        functions.push(window(name, &[], result, kind));
        // The hypothetical-set aggregate of the same name.
        functions.push(Function::new(name, &[Any], result, Body::Unsupported).variadic());
    }
    for (name, kind) in [("lag", Lag), ("lead", Lead)] {
        functions.push(window(name, &[Element], Element, kind));
        functions.push(window(name, &[Element, int4], Element, kind));
        functions.push(window(name, &[Compatible, int4, Compatible], Compatible, kind));
    }
    functions
}

fn count_nulls(call: &Call<'_>, is_null: bool) -> Datum {
    Datum::Int(call.args.iter().filter(|arg| arg.is_null() == is_null).count() as i64)
}

struct Count(i64);

impl Accumulator for Count {
    fn add(&mut self, _call: &Call<'_>) -> Result<()> {
        self.0 += 1;
        Ok(())
    }

    fn finish(&self, _call: &Call<'_>) -> Result<Datum> {
        Ok(self.0.into())
    }
}

/// The least or greatest value so far.
struct Extreme {
    wanted: Ordering,
    value: Datum,
    heap_bytes: usize,
}

impl Extreme {
    fn new(wanted: Ordering) -> Self {
        Self { wanted, value: Datum::Null, heap_bytes: 0 }
    }
}

impl Accumulator for Extreme {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        let value = call.arg(0)?;
        // Of equal values, such as 1.5 and 1.50, PostgreSQL keeps the last, but the first
        // `char(n)`.
        let replaces = match value.cmp(&self.value) {
            Ordering::Equal => !matches!(value, Datum::Bpchar(_)),
            ordering => ordering == self.wanted || self.value.is_null(),
        };
        if replaces {
            (self.value, self.heap_bytes) = (value.clone(), value.heap_bytes());
        }
        Ok(())
    }

    fn finish(&self, _call: &Call<'_>) -> Result<Datum> {
        Ok(self.value.clone())
    }

    fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }
}

/// Returns the first of the most frequent values.
fn mode(_call: &Call<'_>, sorted: &[Datum]) -> Result<Datum> {
    let longest = sorted.chunk_by(|a, b| a == b).rev().max_by_key(|run| run.len());
    Ok(longest.and_then(<[_]>::first).cloned().into())
}

#[allow(clippy::float_arithmetic, reason = "the fraction is a double precision")]
fn percentile_disc(call: &Call<'_>, sorted: &[Datum]) -> Result<Datum> {
    let pick = |fraction: &Datum| match fraction {
        Datum::Float(fraction) if (0.0..=1.0).contains(fraction) => {
            let position = (fraction * sorted.len() as f64).ceil() as usize;
            Ok(sorted.get(position.saturating_sub(1)).cloned().into())
        }
        Datum::Null => Ok(Datum::Null),
        _ => {
            let fraction = io::to_text(fraction, Type::FLOAT8, call.env)?;
            let message = format!("percentile value {fraction} is not between 0 and 1");
            Err(SqlError::new(code::OUT_OF_RANGE, message))
        }
    };
    match call.arg(0)? {
        Datum::Array(_) if sorted.is_empty() => Ok(Datum::Null),
        Datum::Array(fractions) => fractions.try_map(call.env, pick),
        fraction => pick(fraction),
    }
}
