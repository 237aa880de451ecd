//! Integration tests of `kanjo-mvcc`.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod common;
mod index;
mod model;
