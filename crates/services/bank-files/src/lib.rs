//! Bank file formats: ISO 20022, Zengin and spreadsheet CSV, as pure functions of bytes.
//!
//! | Format | Direction | Function |
//! |---|---|---|
//! | `pacs.008`, `pacs.009`, CSV | in | [`interbank::read`] |
//! | `pacs.009` | out | [`iso20022::pacs009::write`] |
//! | `pain.001` | in | [`iso20022::pain::read`] |
//! | `pain.002` | out | [`iso20022::pain::write_status`] |
//! | `camt.052`, `camt.053`, `camt.054` | out | [`iso20022::camt::write`] |
//! | Zengin bulk transfer, payroll and bonus | in | [`zengin::transfer::read`] |
//! | Zengin statement (type 03) | out | [`zengin::statement::write`] |
//!
//! # Invariants
//! - A reader never guesses: an ambiguous or contradictory value is a [`Problem`] with its line.
//! - Amounts are exact. A writer refuses a value that its format cannot hold, and never rounds.
//! - Size, nesting and counts are bounded, and XML entities are never expanded.
#![forbid(unsafe_code)]

mod decimal;
mod error;
pub mod interbank;
pub mod iso20022;
pub mod order;
mod spreadsheet;
pub mod statement;
mod text;
mod xml;
pub mod zengin;

pub use decimal::{Decimal, ParseDecimalError};
pub use error::{Fault, Problem, WriteError};
pub use kanjo_table::excerpt;

/// Maximum size of a file that is read, in bytes.
pub const FILE_BYTES_MAX: usize = 32 << 20;
/// Maximum number of payments in a file that is read.
pub const PAYMENTS_MAX: usize = 100_000;
