//! Integration tests of SQL over the PostgreSQL wire protocol, against real nodes.
//!
//! They form one test binary, because separate ones would each compile the same code again.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod common;
mod dialect;
mod differential;
mod edges;
mod enums;
mod follower;
#[path = "common/histories.rs"]
mod histories;
mod indexes;
mod journal;
mod large_transactions;
mod locks;
mod log_indexes;
mod mirror;
mod money;
mod privileges;
mod proofs;
mod protocol;
mod retirement;
mod serializable;
mod sessions;
mod spilling;
mod temporal;
mod temporary;
mod tpcc;
mod units;
mod wire;
mod writes;
mod zones;
