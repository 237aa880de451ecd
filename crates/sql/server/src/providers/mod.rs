//! The tables that SQL reads: name resolution, and scans of user tables, of the ledger's state and
//! of its log.
//!
//! A table object holds only a definition, because plans are cached. Its rows come from the
//! [`Scope`] of the statement that scans it.

mod access;
pub(crate) mod cursor;
mod decimal;
mod evm_logs;
pub mod journal;
pub(crate) mod keys;
mod log_index;
pub(crate) mod log_scan;
pub mod logs;
mod movements;
pub(crate) mod names;
mod orders;
mod own_payments;
pub mod payments;
pub(crate) mod read_log;
pub mod read_rows;
pub(crate) mod relation;
pub(crate) mod row_scan;
pub mod rows;
pub(crate) mod scope;
mod tracked;
mod trial_balance;
pub mod values;

pub(crate) use names::{Named, Resolver, builtin_tables};
pub(crate) use row_scan::{LiveRow, all_rows, find_rows, find_rows_in, read_row};
pub(crate) use scope::Scope;

/// Returns the functions that read the ledger's tables.
pub(crate) fn functions() -> Vec<kanjo_sql_types::function::Function> {
    trial_balance::functions().into_iter().chain([decimal::function()]).collect()
}
