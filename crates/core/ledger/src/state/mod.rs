//! In-memory ledger state: tables, their indexes, deduplication of transaction ids, idempotency
//! keys, retirement of finished rows, and optional spilling of rows to disk.

pub mod dedup;
pub mod idempotency;
pub(crate) mod key_index;
pub(crate) mod retirement;
pub mod rows;
pub mod spill;
pub mod table;
