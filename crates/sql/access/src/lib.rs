//! Authentication and audit logging for Kanjo's SQL server.
//!
//! ```text
//!  client ──▶ handshake ──▶ incoming ──▶ SQL ──▶ outgoing ──▶ client
//!               │ tls, roles, throttle    │
//!               └──────▶ audit log ◀──────┴── kanjo-custody: signatures
//! ```
//! This crate knows the PostgreSQL wire protocol but nothing about SQL. [`message`] and
//! [`incoming`] decode client messages within size limits and without panicking, and `handshake`
//! authenticates clients and holds the custodian through which the server's keys sign.
//! Logins and signatures are written to a hash-chained audit log.
#![forbid(unsafe_code)]

pub mod client;
pub mod handshake;
pub mod incoming;
pub mod message;
pub mod outgoing;
pub mod removal;
pub mod roles;
mod throttle;
pub mod tls;
mod verifier;

pub use kanjo_auth::audit;
