//! Operations that move money: transfers, splits, payment requests, supply, holds, bundles,
//! schedules, interest, refunds, reversals, claims and closures.

pub(crate) mod booking;
pub(crate) mod bundle;
pub(crate) mod claim;
pub(crate) mod closure;
pub(crate) mod hold;
pub(crate) mod queue;
pub(crate) mod refund;
pub(crate) mod request;
pub(crate) mod returns;
pub mod reversal;
pub(crate) mod schedule;
pub(crate) mod split;
pub(crate) mod supply;
pub(crate) mod transfer;
