//! Kanjo's HTTP [server], and the conventions that the APIs of nodes, gateways and services share.
//!
//! # Invariants
//! - Every error response is an RFC 9457 problem ([`ApiError`]), including the rejections of the
//!   [extractors](extract).
//! - A server's [OpenAPI document](openapi) is also its reference page and its list of
//!   [accepted query parameters](QueryRules), so the three cannot disagree.
#![forbid(unsafe_code)]

mod codes;
pub mod credentials;
mod error;
pub mod extract;
pub mod monitor;
pub mod openapi;
mod page;
mod query;
pub mod server;
pub mod submission_stream;
mod web;

pub use codes::{Code, SQLSTATE};
pub use error::{ApiError, Withheld};
pub use query::{QueryRules, refuse_unknown_parameters};
pub use web::{WebApp, WebError};
