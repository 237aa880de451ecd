//! The SDKs, the examples and the services for applications, against real nodes.
//!
//! A slow test is marked for the suite `apps` and can be in any module.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic
)]

mod contracts;
mod faces;
mod java;
mod openapi;
mod python;
mod retirement;
mod typescript;
mod wallets;
mod zones;
