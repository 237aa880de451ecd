//! A read-only client of an Ethereum node, and the interfaces of Kanjo's contracts.
//!
//! The bridge builds on it. `kanjo verify --anchor` and `kanjo contract` use it without the bridge.
//!
//! # Invariants
//! - Errors never show the node's URL, which often contains a provider's secret.
#![forbid(unsafe_code)]

pub mod anchor;
mod client;
pub mod contracts;
mod error;

pub use client::EthereumClient;
pub use error::EthereumError;
