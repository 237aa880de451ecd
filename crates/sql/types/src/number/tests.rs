//! Properties of `numeric` across its inline and heap representations.

use super::{Numeric, Rounding, parse_binary, write_binary};
use crate::{Datum, Environment, FixedEnvironment, Result, SqlError, TimeZone, Timestamp, Type};
use proptest::prelude::*;
use std::hash::{BuildHasher, RandomState};

fn numeric() -> impl Strategy<Value = Numeric> {
    "-?[0-9]{1,45}(\\.[0-9]{1,25})?".prop_map(|text| Numeric::parse(&text).unwrap())
}

proptest! {
    #[test]
    fn padding_changes_neither_order_nor_hash(x in numeric(), y in numeric(), zeros in 0..60) {
        let padded = x.round(x.scale() as i32 + zeros, Rounding::Nearest);
        let hasher = RandomState::new();
        prop_assert_eq!(hasher.hash_one(&padded), hasher.hash_one(&x));
        prop_assert_eq!(padded.cmp(&y), x.minus(&y).signum().cmp(&0));
    }

    #[test]
    fn a_quotient_is_within_half_a_unit(x in numeric(), y in numeric()) {
        prop_assume!(y.signum() != 0);
        let quotient = x.divide(&y).unwrap();
        let half_unit = Numeric::from_scaled(5, quotient.scale() + 1);
        prop_assert!(quotient.times(&y).minus(&x).abs() <= half_unit.times(&y).abs());
    }

    #[test]
    fn the_binary_format_keeps_value_and_scale(x in numeric()) {
        let (value, mut bytes) = (Datum::Numeric(x), Vec::new());
        write_binary(&value, Type::NUMERIC, &FixedEnvironment, &mut bytes).unwrap();
        let read = parse_binary(&bytes, Type::NUMERIC, &FixedEnvironment).unwrap();
        prop_assert!(read.is_identical(&value));
    }
}

struct Cancelled;

impl Environment for Cancelled {
    fn time_zone(&self) -> TimeZone {
        TimeZone::utc()
    }

    fn transaction_time(&self) -> Timestamp {
        Timestamp(0)
    }

    fn check_interrupt(&self) -> Result<()> {
        Err(SqlError::canceled("user request"))
    }

    fn check_value_size(&self, _: usize) -> Result<()> {
        Ok(())
    }

    fn reserve_memory(&self, _: usize) -> Result<()> {
        Ok(())
    }

    fn release_memory(&self, _: usize) {}
}

#[test]
fn long_computations_can_be_cancelled() {
    let (x, y) = (Numeric::from_scaled(15, 1), Numeric::from(7_i64));
    let env = &Cancelled;
    let results =
        [x.exp(env), x.ln(env), x.power(&y, env), x.gcd(&y, env), Numeric::factorial(9, env)];
    for result in results {
        assert_eq!(result.unwrap_err().code, crate::code::CANCELED);
    }
}
