//! Commands that read and verify a ledger.

pub(crate) mod block;
mod chain_graph;
pub(crate) mod proof;
pub(crate) mod statement;
pub(crate) mod status;
mod subject;
pub(crate) mod tx;
pub(crate) mod verify;
