//! Commands that read a ledger and check its proofs.

pub mod block;
mod chain_graph;
mod document;
mod effects;
mod going_live;
mod payees;
pub mod proof;
pub mod statement;
pub mod status;
mod subject;
