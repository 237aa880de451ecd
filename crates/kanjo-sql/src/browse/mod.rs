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
//! - Object identifiers ([`oid`]) are derived from numbers and names on the ledger, so they are the
//!   same on every node and across restarts.
//! - Every query terminates: its steps and memory are bounded, and it polls for cancellation.

mod answer;
mod arrange;
mod bind;
mod call;
mod definition;
mod empty;
mod expression;
mod function;
mod gather;
mod information;
mod model;
mod oid;
mod own;
mod pg;
mod pg_relations;
mod plan;
mod provider;
mod run;
mod setting;
mod source;
mod table;
#[cfg(test)]
mod tests;
mod types;
mod value;
mod world;

pub(crate) use answer::CatalogQuery;
pub(crate) use bind::{references_catalog, with_plain_operators};
pub(crate) use model::SchemaCache;
pub(crate) use provider::{CatalogContextSource, CatalogSchema};
pub(crate) use setting::{Setting, settings};
pub(crate) use world::CatalogContext;

/// The schemas that this module provides.
pub(crate) const SCHEMAS: [&str; 2] = [table::PG_CATALOG, table::INFORMATION];
