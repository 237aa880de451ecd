//! Integration tests of the node over HTTP: with faulty disks and clocks, as a single node and in
//! clusters.
//!
//! They form one test binary, so that shared code is compiled and linked only once.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod api;
mod archive;
mod audit;
mod cluster;
mod cluster_api;
mod cluster_doubt;
mod cluster_faults;
mod common;
mod due;
mod faults;
mod forward;
mod integrity;
mod late;
mod money;
mod records;
