//! SQL over the rows and the block log of a Kanjo ledger, served over the PostgreSQL wire protocol.
//!
//! ```text
//!  client ──▶ wire ──▶ statement ──▶ engine ──▶ tables ──▶ MVCC snapshot at a height
//!         ◀── encode ◀───────────────────────────────┘ └─▶ final blocks up to that height
//! ```
//! A query reads a snapshot at the newest final block and never blocks writers. Writes are planned
//! here into one ledger transaction, which is signed with the role's key and submitted like any
//! client's. It is final when the statement (or COMMIT) returns. Replicas do not execute SQL. See
//! `docs/sql.md`.
//!
//! Invariants:
//! - Transactions are serializable: everything that an SQL transaction reads from user tables
//!   becomes a precondition of its ledger transaction.
//! - Queries have no side effects, and writes are atomic.

mod answer;
mod browse;
mod catalog;
mod change;
mod checked;
mod conversation;
mod copy;
mod custody;
mod define;
mod describe;
mod dialect;
mod encode;
mod engine;
mod error;
mod lengths;
mod limits;
mod opaque;
mod params;
mod past;
mod patience;
mod planner;
mod proofs;
mod roles;
mod server;
mod session;
mod shortcut;
mod statement;
mod tables;
mod transaction;
mod walk;
mod wire;
mod words;

pub use error::SqlError;
pub use limits::Limits;
pub use planner::{Plan, Planner};
pub use proofs::{Range, Recheck, RecheckError, RecheckResult, Rows};
pub use roles::{Role, Roles};
pub use server::{ServeError, Service, SqlServer, serve, serve_with_auth};
pub use words::{MissingRecord, summarize};
