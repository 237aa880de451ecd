//! Integration tests that build, verify and forge proofs.
//!
//! They form one binary, so that the shared code is compiled only once.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod common;
mod display;
mod proofs;
mod ranges;
mod reversals;
mod runs;
mod state;
mod vectors;
