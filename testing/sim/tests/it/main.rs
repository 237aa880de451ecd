//! Integration tests of `kanjo-sim`.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod collusion;
mod failover;
mod history;
mod latency;
mod seeds;
mod stress;
