//! Commands that define tokens, move money, and draft and show transactions.

pub mod bundle;
mod calendar;
pub mod hold;
pub mod pay;
pub mod payment;
pub mod refund;
pub mod request;
pub mod schedule;
pub mod split;
pub mod terms;
pub mod token;
mod token_rules;
pub mod tx;
mod value_date;
