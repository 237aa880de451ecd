//! Integration tests of `kanjo`.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod attestor;
mod clients;
mod cluster;
mod cluster_catch_up;
mod cluster_growth;
mod cluster_sql;
mod cluster_upgrade;
mod crash;
mod first_steps;
#[path = "../../../../crates/sql/sql/tests/it/common/histories.rs"]
mod histories;
mod money;
mod sql;
mod sql_access;
mod verify;

use kanjo_harness as common;
