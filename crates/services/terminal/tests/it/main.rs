//! Integration tests with the terminals of three banks on loopback.
#![allow(missing_docs, reason = "tests")]
#![allow(clippy::expect_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]

mod banks;
mod config;
mod files;
mod hostile;
mod interbank;
mod journals;
mod recovery;
mod restrictions;
mod rings;
mod rounds;
mod terminals;
