//! Format tests: fixed vectors, bounds and property tests.
//!
//! They form one binary, so that the shared code is compiled only once.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod books;
mod codes;
pub mod common;
mod digests;
mod ecdsa;
mod encoding;
mod json;
mod ledger;
mod passkey;
mod rows;
mod stored;
mod validate;
pub mod values;
mod zip215;
