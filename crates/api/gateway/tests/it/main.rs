//! Integration tests of `kanjo-gateway`.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod common;
mod cors;
mod gateway;
mod http2;
mod submission_stream;
