//! Operations that move money: payments and fees, supply, pending payments, bundles, schedules,
//! interest, reversals and claims.

pub(crate) mod bundle;
pub(crate) mod claim;
pub(crate) mod interest;
pub(crate) mod payment;
pub(crate) mod pending;
pub(crate) mod queue;
pub mod reversal;
pub(crate) mod schedule;
pub(crate) mod supply;
