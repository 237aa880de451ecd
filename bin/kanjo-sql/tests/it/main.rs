//! Integration tests of `kanjo-sql`, run through `kanjo` as users do.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic
)]

mod client_tools;
mod clients;
mod cluster_sql;
mod docs;
#[path = "../../../../crates/sql/server/tests/it/common/histories.rs"]
mod histories;
mod mirror;
mod process;
mod sql;
mod sql_access;
mod sql_clients;
mod stability;
mod verify;

use kanjo_harness as common;
