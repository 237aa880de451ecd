//! Integration tests of `kanjo-consensus`.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod aggregator;
mod cluster;
mod entries;
mod harness;
mod replication;
mod thread;
