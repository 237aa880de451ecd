//! Integration tests of the ledger's rules: scenario tables, property tests and a reference model.
//!
//! They form one binary, because separate ones would each compile the shared code again.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod authentication;
mod batch;
mod block_validation;
mod carry;
pub mod common;
mod contracts;
mod language;
mod leases;
mod log_budget;
mod membership;
mod model;
mod orders;
mod properties;
mod random;
mod retirement;
mod rules;
mod scenarios;
mod side_channels;
mod sub_chains;
mod tables;
mod windows;
mod work;
