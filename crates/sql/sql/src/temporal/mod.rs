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
//! Keys are never removed: a deleted row has a tombstone, a version without values.
//!
//! Historical data is immutable, so reading it adds no precondition to a transaction. Current
//! privileges apply: a user who has lost SELECT on a table cannot read its history either.

mod cache;
mod height;
mod history;
mod relation;
mod setting;
mod syntax;
mod tables;
mod versions;
mod walk;

pub(crate) use cache::CachedLog;
use height::{PointInTime, resolve_height};
pub(crate) use history::{HISTORY, HistorySchema};
pub(crate) use relation::AsOfRelation;
pub(crate) use setting::{refuse_changes, set, setting};
pub(crate) use syntax::{AsOfUsage, may_have_as_of, parse, refuse_targets, times};
pub(crate) use tables::{at, current_relation, provider_as_of, resolve};
pub(crate) use walk::{Cancellation, chunk_rows, rows_at};
