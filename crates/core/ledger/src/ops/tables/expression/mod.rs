//! Type checking and evaluation of CHECK and DEFAULT expressions.
//!
//! Evaluation is deterministic across replicas: integer and decimal arithmetic is exact and
//! overflow-checked, text is compared bytewise, and case mapping is ASCII-only. Nulls follow SQL: a
//! step with a null operand yields null unless it is defined otherwise.
//!
//! # Result types
//! | steps | operands | result |
//! |---|---|---|
//! | `add` … `remainder` | integers | the wider of the two |
//! | `add`, `subtract`, `remainder` | at least one numeric | numeric with the larger scale |
//! | `multiply` | at least one numeric | numeric with the sum of the scales |
//! | `divide` | at least one numeric | numeric with the larger scale, at least 6 |
//! | comparisons, `between`, `in` | compatible types | boolean |
//!
//! Numeric division rounds half away from zero. A numeric result of more than 38 digits is
//! [`ResultCode::ArithmeticOverflow`].

mod evaluate;
mod number;
mod pattern;
mod typing;

pub use evaluate::{DefaultInputs, evaluate, holds};
pub use typing::{arity, check_condition, check_default};

use kanjo_types::outcome::ResultCode;

/// Work budget for all expressions of one transaction. Each step costs one unit, and so does each
/// byte of text that it reads.
pub const WORK_MAX: u64 = 1 << 22;

/// The remaining work budget of a transaction.
#[derive(Debug, Clone, Copy)]
pub struct WorkBudget(u64);

impl Default for WorkBudget {
    fn default() -> Self {
        Self(WORK_MAX)
    }
}

impl WorkBudget {
    pub(crate) fn charge(&mut self, units: usize) -> Result<(), ResultCode> {
        let left = self.0.checked_sub(units as u64);
        self.0 = left.unwrap_or(0);
        if left.is_some() { Ok(()) } else { Err(ResultCode::WorkLimit) }
    }
}

#[cfg(test)]
mod tests;
