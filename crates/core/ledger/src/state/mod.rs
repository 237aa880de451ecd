//! In-memory ledger state: tables, their indexes, deduplication of transaction ids, and optional
//! spilling of rows to disk.

pub mod dedup;
pub(crate) mod key_index;
pub mod rows;
pub mod spill;
pub mod table;
