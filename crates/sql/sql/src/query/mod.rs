//! Query execution on DataFusion: statement dispatch, checked arithmetic, output limits and point
//! lookups.

pub(crate) mod catalog;
pub(crate) mod checked;
pub(crate) mod engine;
pub(crate) mod output_limits;
pub(crate) mod point_lookup;
pub(crate) mod statement;
