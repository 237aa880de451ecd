//! Integration tests of the sentinel, and of its library `kanjo-integrity`.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod binary;
mod channel;
mod common;
mod guard;
mod tpm;
