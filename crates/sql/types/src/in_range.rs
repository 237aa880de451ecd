//! The test by which a `RANGE` frame with an offset finds its edges (section 67.3 of the PostgreSQL
//! manual). It is not the arithmetic of the operators: a sum of numbers never overflows, an
//! infinite offset reaches from one infinity to the other, and a time does not wrap around.

use crate::{Datum, Environment, Numeric, Result, SqlError, Type, datetime};
use std::cmp::Ordering;

/// Returns the type of the offset for a sort key, if it can have one.
#[must_use]
pub fn offset_type(key: Type) -> Option<Type> {
    match key {
        Type::INT2 | Type::INT4 | Type::INT8 => Some(Type::INT8),
        Type::NUMERIC => Some(key),
        Type::FLOAT4 | Type::FLOAT8 => Some(Type::FLOAT8),
        Type::DATE | Type::TIME | Type::TIMESTAMP | Type::TIMESTAMPTZ | Type::INTERVAL => {
            Some(Type::INTERVAL)
        }
        _ => None,
    }
}

/// The distance from the sort key of the current row to an edge of its frame.
#[derive(Clone, Copy)]
pub struct RangeOffset<'a> {
    /// The type of the sort key.
    pub ty: Type,
    /// The distance, of the [`offset_type`].
    pub offset: &'a Datum,
    /// Whether the edge is at `base - offset`, rather than at `base + offset`.
    pub is_subtracted: bool,
}

impl RangeOffset<'_> {
    /// Compares a value with the edge for the key `base`. Neither is NULL.
    ///
    /// # Errors
    /// 22013 for a negative or NaN offset, 22008 if a timestamp or interval overflows.
    #[allow(clippy::float_arithmetic, reason = "the keys are floats")]
    pub fn compare(self, value: &Datum, base: &Datum, env: &dyn Environment) -> Result<Ordering> {
        let sign: i8 = if self.is_subtracted { -1 } else { 1 };
        let integers = |value: i64, base: i64, offset: i64| {
            i128::from(value).cmp(&(i128::from(base) + i128::from(sign) * i128::from(offset)))
        };
        Ok(match (value, base, self.offset) {
            (Datum::Int(value), Datum::Int(base), Datum::Int(offset @ 0..)) => {
                integers(*value, *base, *offset)
            }
            // The days and months of the offset are ignored.
            (Datum::Time(value), Datum::Time(base), Datum::Interval(offset)) => match offset.micros
            {
                0.. => integers(value.0, base.0, offset.micros),
                _ => return Err(invalid_offset()),
            },
            (Datum::Float(number), Datum::Float(base), Datum::Float(offset)) if *offset >= 0.0 => {
                match base + f64::from(sign) * offset {
                    edge if edge.is_nan() && !base.is_nan() => unbounded(number.is_nan()),
                    edge => value.cmp(&Datum::Float(edge)),
                }
            }
            (Datum::Numeric(value), Datum::Numeric(base), Datum::Numeric(offset))
                if *offset >= Numeric::ZERO && !offset.is_nan() =>
            {
                match if self.is_subtracted { base.minus(offset) } else { base.plus(offset) } {
                    edge if edge.is_nan() && !base.is_nan() => unbounded(value.is_nan()),
                    edge => value.cmp(&edge),
                }
            }
            (.., Datum::Interval(offset)) if offset.span() >= 0 => {
                datetime::compare_shifted(value, base, *offset, sign.into(), self.ty, env)?
            }
            _ => return Err(invalid_offset()),
        })
    }
}

/// Compares a value with ∞ − ∞, which every number reaches from both sides. NaN is beyond it.
fn unbounded(is_nan: bool) -> Ordering {
    if is_nan { Ordering::Greater } else { Ordering::Equal }
}

fn invalid_offset() -> SqlError {
    SqlError::new("22013", "invalid preceding or following size in window function")
}
