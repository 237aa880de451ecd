//! A small interpreter for the catalog queries that PostgreSQL clients send. Closed to new
//! features.

pub(crate) mod aggregate;
pub(crate) mod bind;
pub(crate) mod call;
pub(crate) mod executor;
pub(crate) mod expression;
pub(crate) mod function;
pub(crate) mod join_order;
pub(crate) mod plan;
pub(crate) mod query;
pub(crate) mod source;
pub(crate) mod value;
