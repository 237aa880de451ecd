//! Binds, plans and executes SQL statements by PostgreSQL's rules, over any tables.
//!
//! ```text
//!  text ─▶ syntax ─▶ bind ─▶ bound statement ─▶ plan ─▶ execute ─▶ rows
//!                     │                                   │
//!                  Catalog                        Table, TableWriter
//! ```
//! The engine knows nothing of the ledger: the server implements the traits of [`catalog`].
//!
//! # Invariants
//! - [`bind`] is the only place that resolves names and types. It refuses all syntax that it does
//!   not implement, and ignores none.
//! - Every loop of binding, planning and execution checks for interrupts, and all memory that grows
//!   with the data is charged to the statement.
//! - A plan holds no rows and no snapshot, so it can be executed many times.

pub mod bind;
pub mod bound;
pub mod catalog;
pub mod execute;
pub mod plan;
pub mod suffix;
pub mod syntax;
