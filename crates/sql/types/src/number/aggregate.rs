//! The aggregates on numbers (section 9.21 of the PostgreSQL manual).
//!
//! Integers and `numeric` are summed exactly. Floats use the algorithm of Youngs and Cramer, as
//! PostgreSQL does, so the same rows in the same order give the same rounding errors.
#![allow(clippy::float_arithmetic, reason = "these are SQL's floating-point types")]

use super::integer::narrow;
use super::{FLOATS, INTEGERS, Numeric, Rounding, float};
use crate::function::{Accumulator, Body, Call, Function};
use crate::{Array, Datum, Result, SqlError, Type, code};

type Constructor = fn() -> Box<dyn Accumulator>;

/// Combines the values from left to right, starting with the first.
struct Fold<T, F> {
    value: Option<T>,
    read: fn(&Call<'_>) -> Result<T>,
    combine: F,
}

impl<T, F> Accumulator for Fold<T, F>
where
    T: Copy + Send + Into<Datum>,
    F: Fn(T, T, Type) -> Result<T> + Send,
{
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        let next = (self.read)(call)?;
        self.value =
            Some(self.value.map_or(Ok(next), |sum| (self.combine)(sum, next, call.result))?);
        Ok(())
    }

    fn finish(&self, _: &Call<'_>) -> Result<Datum> {
        Ok(self.value.map_or(Datum::Null, Into::into))
    }
}

fn fold_integers(combine: impl Fn(i128, i128) -> i128 + Send + 'static) -> Box<dyn Accumulator> {
    let combine = move |x: i64, y: i64, ty| narrow(combine(x.into(), y.into()), ty);
    Box::new(Fold { value: None, read: |call| call.int(0), combine })
}

#[derive(Clone, Copy)]
enum Statistic {
    Sum,
    Average,
    /// The variance or its root. `lost` is 1 for a sample and 0 for a population.
    Spread {
        lost: i64,
        is_root: bool,
    },
}

/// The exact sums of integers or `numeric` values and of their squares.
struct Sums {
    statistic: Statistic,
    count: i64,
    sum: Numeric,
    squares: Numeric,
}

fn sums(statistic: Statistic) -> Box<dyn Accumulator> {
    Box::new(Sums { statistic, count: 0, sum: Numeric::ZERO, squares: Numeric::ZERO })
}

impl Accumulator for Sums {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        let value = match call.arg(0)? {
            Datum::Int(integer) => &Numeric::from(*integer),
            _ => call.numeric(0)?,
        };
        self.count += 1;
        self.sum = self.sum.plus(value);
        if let Statistic::Spread { .. } = self.statistic {
            self.squares = self.squares.plus(&value.times(value));
        }
        Ok(())
    }

    fn finish(&self, _: &Call<'_>) -> Result<Datum> {
        let count = Numeric::from(self.count);
        let result = match self.statistic {
            _ if self.count == 0 => return Ok(Datum::Null),
            Statistic::Sum => self.sum.clone(),
            Statistic::Average => self.sum.divide(&count)?,
            Statistic::Spread { lost, .. } if self.count <= lost => return Ok(Datum::Null),
            Statistic::Spread { lost, is_root } => {
                let dividend = count.times(&self.squares).minus(&self.sum.times(&self.sum));
                if dividend.signum() <= 0 {
                    return Ok(Numeric::ZERO.into());
                }
                let divisor = count.times(&(self.count - lost).into());
                let scale = dividend.quotient_scale(&divisor);
                let variance = dividend.quotient(&divisor, scale, Rounding::Nearest)?;
                if is_root { variance.sqrt_at(scale) } else { variance }
            }
        };
        result.checked().map(Datum::Numeric)
    }

    fn heap_bytes(&self) -> usize {
        self.sum.heap_bytes() + self.squares.heap_bytes()
    }
}

/// The sum of a float variable, and the sum of its squared deviations from the mean.
#[derive(Clone, Copy, Default)]
struct Variable {
    sum: f64,
    squares: f64,
}

impl Variable {
    /// Adds the value of row number `count`, and returns its deviation times `count`.
    fn add(&mut self, value: f64, count: f64, square: impl Fn(f64) -> f64) -> Result<f64> {
        let was_infinite = self.sum.is_infinite() || value.is_infinite();
        self.sum = float::add(self.sum, value, Type::FLOAT8)?;
        let deviation = value * count - self.sum;
        self.squares += if count > 1.0 { square(deviation) } else { deviation };
        float::checked(self.squares, Type::FLOAT8, was_infinite, true)?;
        if !self.sum.is_finite() {
            self.squares = f64::NAN;
        }
        Ok(deviation)
    }
}

/// The moments of one float variable `y`, or of two in the order `(y, x)`.
#[derive(Clone, Copy, Default)]
struct Moments {
    count: f64,
    y: Variable,
    x: Variable,
    products: f64,
}

impl Moments {
    /// Divides by the degrees of freedom, if there are any.
    fn mean(&self, sum: f64, lost: f64) -> Option<f64> {
        (self.count > lost).then(|| sum / (self.count - lost))
    }

    /// Returns a parameter of the regression line, if there is a line.
    fn fitted(&self, value: f64) -> Option<f64> {
        (self.x.squares != 0.0).then_some(value)
    }

    fn correlation(&self) -> Option<f64> {
        let value = self.products / (self.x.squares * self.y.squares).sqrt();
        self.fitted(value).filter(|_| self.y.squares != 0.0)
    }

    fn determination(&self) -> Option<f64> {
        let value = self.products * self.products / (self.x.squares * self.y.squares);
        self.fitted(if self.y.squares == 0.0 { 1.0 } else { value })
    }

    fn intercept(&self) -> Option<f64> {
        self.fitted((self.y.sum - self.x.sum * self.products / self.x.squares) / self.count)
    }
}

struct FloatStatistic(Moments, fn(&Moments) -> Option<f64>);

fn moments(finish: fn(&Moments) -> Option<f64>) -> Box<dyn Accumulator> {
    Box::new(FloatStatistic(Moments::default(), finish))
}

impl Accumulator for FloatStatistic {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        let Moments { count, y, x, products } = &mut self.0;
        *count += 1.0;
        let pairs = *count * (*count - 1.0);
        if call.args.len() == 1 {
            y.add(call.float(0)?, *count, |deviation| deviation * deviation / pairs)?;
            return Ok(());
        }
        let weighted = |left: f64, right: f64| left * right * (1.0 / pairs);
        let dy = y.add(call.float(0)?, *count, |deviation| weighted(deviation, deviation))?;
        let dx = x.add(call.float(1)?, *count, |deviation| weighted(deviation, deviation))?;
        *products += if *count > 1.0 { weighted(dx, dy) } else { dx * dy };
        Ok(())
    }

    fn finish(&self, _: &Call<'_>) -> Result<Datum> {
        Ok((self.1)(&self.0).filter(|_| self.0.count > 0.0).into())
    }
}

/// Computes `percentile_cont` for one fraction or an array of them. `interpolate` receives two
/// adjacent values and the position between them.
pub(crate) fn percentiles(
    call: &Call<'_>,
    sorted: &[Datum],
    interpolate: fn(&Datum, &Datum, f64) -> Result<Datum>,
) -> Result<Datum> {
    let percentile = |fraction: &Datum| {
        let Datum::Float(fraction) = *fraction else { return Ok(Datum::Null) };
        if !(0.0..=1.0).contains(&fraction) {
            let message = format!("percentile value {fraction} is not between 0 and 1");
            return Err(SqlError::new(code::OUT_OF_RANGE, message));
        }
        let position = fraction * sorted.len().saturating_sub(1) as f64;
        match sorted.get(position as usize..=position.ceil() as usize) {
            Some([low, high]) => interpolate(low, high, position.fract()),
            Some([exact]) => Ok(exact.clone()),
            _ => Ok(Datum::Null),
        }
    };
    match call.arg(0)? {
        Datum::Array(_) if sorted.is_empty() => Ok(Datum::Null),
        Datum::Array(fractions) => {
            let elements = fractions.elements.iter().map(percentile).collect::<Result<_>>()?;
            Ok(Array { lower: fractions.lower, elements }.into())
        }
        fraction => percentile(fraction),
    }
}

fn percentile_cont(call: &Call<'_>, sorted: &[Datum]) -> Result<Datum> {
    percentiles(call, sorted, |low, high, position| match (low, high) {
        (Datum::Float(low), Datum::Float(high)) => Ok(Datum::Float(low + position * (high - low))),
        _ => Err(super::mismatch(Type::FLOAT8)),
    })
}

/// The statistics of one variable: their names, and their exact and float implementations.
const STATISTICS: &[(&[&str], Constructor, Constructor)] = &[
    (&["avg"], || sums(Statistic::Average), || moments(|m| m.mean(m.y.sum, 0.0))),
    (
        &["var_pop"],
        || sums(Statistic::Spread { lost: 0, is_root: false }),
        || moments(|m| m.mean(m.y.squares, 0.0)),
    ),
    (
        &["var_samp", "variance"],
        || sums(Statistic::Spread { lost: 1, is_root: false }),
        || moments(|m| m.mean(m.y.squares, 1.0)),
    ),
    (
        &["stddev_pop"],
        || sums(Statistic::Spread { lost: 0, is_root: true }),
        || moments(|m| m.mean(m.y.squares, 0.0).map(f64::sqrt)),
    ),
    (
        &["stddev_samp", "stddev"],
        || sums(Statistic::Spread { lost: 1, is_root: true }),
        || moments(|m| m.mean(m.y.squares, 1.0).map(f64::sqrt)),
    ),
];

/// The statistics of two variables.
const REGRESSIONS: &[(&str, Constructor)] = &[
    ("corr", || moments(Moments::correlation)),
    ("covar_pop", || moments(|m| m.mean(m.products, 0.0))),
    ("covar_samp", || moments(|m| m.mean(m.products, 1.0))),
    ("regr_avgx", || moments(|m| m.mean(m.x.sum, 0.0))),
    ("regr_avgy", || moments(|m| m.mean(m.y.sum, 0.0))),
    ("regr_intercept", || moments(Moments::intercept)),
    ("regr_r2", || moments(Moments::determination)),
    ("regr_slope", || moments(|m| m.fitted(m.products / m.x.squares))),
    ("regr_sxx", || moments(|m| Some(m.x.squares))),
    ("regr_sxy", || moments(|m| Some(m.products))),
    ("regr_syy", || moments(|m| Some(m.y.squares))),
];

pub(super) fn functions() -> Vec<Function> {
    const DOUBLE: Type = Type::FLOAT8;
    let aggregate = |name, params: &[Type], result: Type, new: Constructor| {
        Function::new(name, params, result, Body::Aggregate(new))
    };
    let mut all = vec![aggregate("regr_count", &[DOUBLE; 2], Type::INT8, || {
        Box::new(Fold {
            value: Some(0_i64),
            read: |_| Ok(1),
            combine: |count, one, _| Ok(count + one),
        })
    })];
    all.extend(REGRESSIONS.iter().map(|(name, new)| aggregate(*name, &[DOUBLE; 2], DOUBLE, *new)));
    for ty in [DOUBLE, DOUBLE.array()] {
        let body = Body::OrderedSet(percentile_cont);
        all.push(Function::new("percentile_cont", &[ty, DOUBLE], ty, body));
    }
    for (names, exact, float) in STATISTICS {
        for name in *names {
            let types = INTEGERS.into_iter().chain([Type::NUMERIC]);
            all.extend(types.map(|ty| aggregate(name, &[ty], Type::NUMERIC, *exact)));
            all.extend(FLOATS.map(|ty| aggregate(name, &[ty], DOUBLE, *float)));
        }
    }
    for ty in [Type::INT2, Type::INT4] {
        all.push(aggregate("sum", &[ty], Type::INT8, || fold_integers(|x, y| x + y)));
    }
    for ty in [Type::INT8, Type::NUMERIC] {
        all.push(aggregate("sum", &[ty], Type::NUMERIC, || sums(Statistic::Sum)));
    }
    for ty in FLOATS {
        all.push(aggregate("sum", &[ty], ty, || {
            Box::new(Fold { value: None, read: |call| call.float(0), combine: float::add })
        }));
    }
    for ty in INTEGERS {
        all.extend([
            aggregate("bit_and", &[ty], ty, || fold_integers(|x, y| x & y)),
            aggregate("bit_or", &[ty], ty, || fold_integers(|x, y| x | y)),
            aggregate("bit_xor", &[ty], ty, || fold_integers(|x, y| x ^ y)),
        ]);
    }
    all
}
