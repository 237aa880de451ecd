//! The system catalog: the relations and functions of `pg_catalog` and `information_schema`.
//!
//! ```text
//!  definitions.txt ─▶ table: columns, scans ─▶ rows::*, functions ─▶ Context ─▶ Model
//!                                                                    a session   all relations
//! ```
//! Rows are computed from the [`Model`] while they are scanned, and only the columns that are read.
//! The ledger's tables are members of a built-in extension, so that `pg_dump` and migration tools
//! leave them alone.
//!
//! # Invariants
//! - Only definitions and the counters of sequences are read, never the rows of a table.
//! - OIDs ([`oid`]) are derived from numbers and names on the ledger, so they are the same on every
//!   SQL server and across restarts.
//! - A client that may not read the whole ledger sees only the user-defined relations on which it
//!   has a privilege.

mod builtin;
mod context;
mod definition;
mod functions;
mod model;
mod names;
pub(crate) mod oid;
mod privileges;
mod reader;
mod routines;
mod rows;
mod table;

pub(crate) use functions::functions;
pub(crate) use model::{Model, SchemaCache};
pub(crate) use names::{object_id, object_name};
pub(crate) use privileges::may_see;
pub(crate) use table::table;

const PG_CATALOG: &str = "pg_catalog";
const INFORMATION_SCHEMA: &str = "information_schema";

/// The schemas that this module provides.
pub(crate) const SCHEMAS: [&str; 2] = [PG_CATALOG, INFORMATION_SCHEMA];
