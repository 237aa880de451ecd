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
//! [`kanjo_types::ResultCode::ArithmeticOverflow`].

mod evaluate;
mod number;
mod pattern;
mod typing;

pub use crate::execute::work::WorkBudget;
pub use evaluate::{DefaultInputs, evaluate, holds};
pub use typing::{arity, check_condition, check_default};

#[cfg(test)]
mod tests;
