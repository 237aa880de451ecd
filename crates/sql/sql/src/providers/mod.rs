//! Table providers: the tables that SQL exposes, their columns and their scans.

pub(crate) mod access;
pub(crate) mod cells;
pub(crate) mod keys;
pub(crate) mod logs;
pub(crate) mod names;
pub(crate) mod read_log;
pub(crate) mod read_rows;
pub(crate) mod relation;
pub(crate) mod relation_keys;
pub(crate) mod rows;
pub(crate) mod scan;
pub(crate) mod values;

pub(crate) use read_log::LogProvider;
pub(crate) use read_rows::RowProvider;

use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use std::sync::Arc;
use values::Kind;

/// Builds a schema from each column's name, kind and nullability.
fn schema(columns: impl Iterator<Item = (&'static str, Kind, bool)>) -> SchemaRef {
    let fields: Vec<Field> = columns
        .map(|(name, kind, nullable)| Field::new(name, kind.data_type(), nullable))
        .collect();
    Arc::new(Schema::new(fields))
}
