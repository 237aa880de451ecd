//! In-memory ledger state: tables, their indexes, deduplication of transaction ids, idempotency
//! keys, and retirement of finished rows.

pub mod dedup;
pub mod idempotency;
pub(crate) mod key_index;
pub(crate) mod retirement;
pub mod rows;
pub mod table;
