//! Contents of the `pg_catalog` and `information_schema` tables.

pub(crate) mod builtin;
pub(crate) mod context;
pub(crate) mod definition;
pub(crate) mod empty;
pub(crate) mod information_schema;
pub(crate) mod model;
pub(crate) mod oid;
pub(crate) mod pg;
pub(crate) mod pg_relations;
pub(crate) mod provider;
pub(crate) mod setting;
pub(crate) mod table;
pub(crate) mod types;
