//! Ledger rules, one module per family of operations.
//!
//! A rule reads and writes rows only through the write set of its transaction, so a failed
//! transaction changes nothing.

pub mod governance;
pub mod money;
pub(crate) mod netting;
pub mod tables;
pub(crate) mod zone;
