//! Tests of companies' files and of statements. The terminal's tests cover interbank files.
#![allow(missing_docs, reason = "tests")]
#![allow(clippy::expect_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]

mod orders;
mod schema;
mod statements;
