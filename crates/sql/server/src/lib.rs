//! SQL over the rows and the block log of a Kanjo ledger, served over the PostgreSQL wire protocol.
//!
//! ```text
//!  client ◀─▶ protocol ◀─▶ session ─▶ kanjo-sql-engine ─▶ providers ─▶ snapshot and final blocks
//!                             └─────▶ ddl, dml ─▶ write set ─▶ signed ledger transaction
//! ```
//! A [`Follower`] fills the MVCC store from a node's HTTP API, so no statement runs in a node.
//! A query reads a snapshot at the newest final block and never blocks writers. Writes are planned
//! here into one ledger transaction, which is signed with the role's key and submitted like any
//! client's. It is final when the statement (or COMMIT) returns. Replicas do not execute SQL. See
//! `docs/reference/sql.md`.
//!
//! The public modules are for `kanjo-sql-mirror`, which writes the same tables to PostgreSQL.
//!
//! # Invariants
//! - A transaction that pays or asks for it is serializable: everything that it reads becomes a
//!   precondition of its ledger transaction, or its commit is refused.
//! - Writes are atomic.
//! - Each session has its own thread, so no statement delays a login or another session.

mod ddl;
mod dml;
pub mod enums;
mod error;
pub mod follower;
mod limits;
mod pg_catalog;
mod proofs;
mod protocol;
#[expect(missing_docs, reason = "names and types describe the fields of columns and cells")]
pub mod providers;
mod query;
mod session;
pub mod temporal;
pub mod values;

pub use follower::{FollowError, Follower, Progress, StoreConfig};
pub use kanjo_mvcc::Limits as StoreLimits;
pub use kanjo_sql_types::SqlError;
pub use limits::Limits;
pub use proofs::{Range, Recheck, RecheckError, RecheckResult, Rows};
pub use protocol::refusal::RefusalServer;
pub use protocol::server::{ServeError, Service, SqlServer, serve, serve_with_auth};
pub use session::planner::{Plan, Planner};
pub use session::roles::{Role, Roles};
pub use session::summary::{MissingRecord, summarize};
