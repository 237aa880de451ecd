//! Tests of the types and functions that need no server.
#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

mod values;
