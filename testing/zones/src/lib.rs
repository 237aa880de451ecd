//! Zones in one process: ledgers that certify their blocks and prove their rows to each other.
//!
//! Admission, execution, state trees and certificates are the production code. There is no
//! consensus, disk or clock, so a test decides every block and its time.
#![forbid(unsafe_code)]
#![allow(clippy::expect_used, clippy::panic, clippy::missing_panics_doc, reason = "test support")]

pub mod chain;
mod channels;
mod evidence;
pub mod fixtures;

pub use chain::Chain;
