//! Moving a whole ledger: `kanjo export` writes its history to a directory, and `kanjo import DIR`
//! has a new ledger [carry](kanjo_types::carry) it.
//!
//! ```text
//! blocks ───── source ────┐                    ┌▶ ledger.jsonl ──▶ ids ──▶ steps ──▶ new ledger
//!                         ├▶ Recorded ──▶ filter
//! old JSON ── genesis_1 ──┘                    └▶ left-behind.jsonl
//! ```
//!
//! # Invariants
//! - An export only reads, and its directory appears whole or not at all.
//! - An import writes nothing unless every line of the export can be sent. The last steps have
//!   the old ledger's balances, so the new one opens only if it has arrived at the same.

mod export;
mod files;
mod filter;
mod genesis_1;
mod ids;
mod import;
mod left_behind;
mod source;
mod steps;
mod user_tables;

pub use export::{ExportArgs, export};
pub(crate) use import::import;
