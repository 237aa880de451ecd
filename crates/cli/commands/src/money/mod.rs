//! Commands that define tokens and move money.

pub(crate) mod bundle;
mod calendar;
pub(crate) mod interest;
pub(crate) mod pay;
pub(crate) mod pending;
pub(crate) mod refund;
pub(crate) mod schedule;
pub(crate) mod terms;
pub(crate) mod token;
pub(crate) mod token_rules;
