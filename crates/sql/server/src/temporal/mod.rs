//! Temporal queries: `FOR SYSTEM_TIME AS OF`, `SET kanjo.as_of` and `kanjo_history`.
//!
//! ```text
//!  current rows ──▶ written at or below the height? ── yes ──▶ the row
//!  (snapshot)               │ no
//!                           ▼
//!                  block that wrote it ──▶ location of the previous version ──▶ repeat
//! ```
//! The MVCC store keeps only the versions that open snapshots can see. The block log has all
//! versions, and each points to the location of its predecessor. Rows are followed back together,
//! newest block first, so that each block is read once however many rows it changed ([`walk`]).
//! A deleted row has a tombstone, a version without values. The rows that have left the store come
//! from the node's index ([`retired`]).
//!
//! Historical data is immutable, so reading it adds no precondition to a transaction. Current
//! privileges apply: a user who has lost SELECT on a table cannot read its history either.

mod cache;
mod definitions;
mod height;
mod history;
mod retired;
mod tables;
mod versions;
mod walk;

pub use cache::BlockCache;
pub(crate) use cache::CachedLog;
pub(crate) use height::{resolve_height, resolve_setting};
pub(crate) use history::{HISTORY_SCHEMA, HistoryTable};
pub(crate) use retired::RetiredScan;
pub(crate) use tables::{catalog_at, current_relation};
pub(crate) use walk::{chunk_rows, rows_as_of};
