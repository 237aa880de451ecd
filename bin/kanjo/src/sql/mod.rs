//! SQL support: the server that runs alongside a node, and the `kanjo sql` client.
//!
//! ```text
//!  kanjo node, kanjo dev ──▶ serve ──▶ kanjo-sql, on the node's MVCC store and log
//!
//!  kanjo sql:  repl ─┐
//!          -c, stdin ┴▶ console ──▶ statements ──▶ connection ──▶ any PostgreSQL server
//!                          └◀───────── output ◀────────┘
//!                                        └◀── verify: with --verify, checks against proven rows
//! ```
//! Without the `sql` feature, neither the server options nor the command exist.

#[cfg(feature = "sql")]
mod complete;
#[cfg(feature = "sql")]
mod connection;
#[cfg(feature = "sql")]
mod console;
#[cfg(feature = "sql")]
mod describe;
#[cfg(feature = "sql")]
mod output;
#[cfg(feature = "sql")]
pub mod repl;
#[cfg(feature = "sql")]
mod report;
#[cfg(feature = "sql")]
mod serve;
#[cfg(not(feature = "sql"))]
#[path = "unserved.rs"]
mod serve;
#[cfg(feature = "sql")]
pub mod sign;
#[cfg(feature = "sql")]
mod statements;
#[cfg(feature = "sql")]
mod verify;

pub use serve::{ClusterServeArgs, DevServeArgs, ServeArgs, Sql};

#[cfg(feature = "sql")]
pub use {
    connection::{Connection, Target, URL_DEFAULT},
    console::Console,
    output::OutputFormat,
    serve::access_path,
    verify::Verifier,
};
