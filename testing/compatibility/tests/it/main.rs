//! Tests that this build opens, verifies and continues what every release has written.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod coverage;
mod generator;
mod moved;
mod releases;
mod services;
mod storage;
