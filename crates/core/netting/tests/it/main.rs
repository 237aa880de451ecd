//! Integration tests of the netting protocol's public API, with simulated banks.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod byzantine;
mod harness;
mod limits;
mod network;
mod privacy;
mod recovery;
mod rounds;
mod vectors;
