//! Ledger rules, one module per family of operations.
//!
//! A rule reads and writes rows only through the write set of its transaction, so a failed
//! transaction changes nothing.

pub(crate) mod bridge;
pub(crate) mod contract;
pub mod governance;
pub mod money;
pub(crate) mod netting;
pub mod tables;
pub(crate) mod zone;
