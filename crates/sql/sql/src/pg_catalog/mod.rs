//! The system catalog: `pg_catalog` and `information_schema`.
//!
//! ```text
//!  statement ──bind──▶ CatalogQuery ──run──▶ rows    if it reads only catalog tables
//!      │                   ▲
//!      │               CatalogContext: relations at one height, roles, settings
//!      └──▶ DataFusion ──▶ provider                  if it also reads other tables
//! ```
//! psql, drivers and tools query the catalog with SQL that DataFusion cannot plan: correlated
//! subqueries, arrays, `regclass`, `OPERATOR(pg_catalog.~)` and set-returning functions. This
//! module therefore has a small interpreter for these PostgreSQL features. Queries that it does not
//! support fall back to DataFusion, which sees the same tables.
//!
//! # Invariants
//! - Only definitions are read, as of one height, and never the rows of a table.
//! - Object identifiers ([`tables::oid`]) are derived from numbers and names on the ledger, so they
//!   are the same on every SQL server and across restarts.
//! - Every query terminates: its steps and memory are bounded, and it polls for cancellation.

pub(crate) mod interpreter;
pub(crate) mod tables;
#[cfg(test)]
mod tests;

pub(crate) use interpreter::bind::{references_catalog, with_plain_operators};
pub(crate) use interpreter::query::CatalogQuery;
pub(crate) use tables::context::CatalogContext;
pub(crate) use tables::model::SchemaCache;
pub(crate) use tables::provider::{CatalogContextSource, CatalogSchema};
pub(crate) use tables::setting::{Setting, settings};

/// The schemas that this module provides.
pub(crate) const SCHEMAS: [&str; 2] = [tables::table::PG_CATALOG, tables::table::INFORMATION];
