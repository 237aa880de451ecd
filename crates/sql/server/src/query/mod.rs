//! What statements share: their commands and plans, their context, the catalog and the engine.

pub(crate) mod catalog;
pub(crate) mod command;
pub(crate) mod context;
pub(crate) mod engine;
pub(crate) mod functions;
pub(crate) mod prepared;

pub(crate) use context::StatementContext;
