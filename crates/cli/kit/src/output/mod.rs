//! Human-readable output: text styles, number formats and descriptions of ledger objects.

pub mod describe;
pub mod format;
pub(crate) mod policy;
pub mod text;
