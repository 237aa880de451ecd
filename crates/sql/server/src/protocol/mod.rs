//! The PostgreSQL wire protocol, version 3.0 (chapter 55 of the PostgreSQL manual).

mod connection;
pub(crate) mod copy;
mod extended;
mod output;
mod plan_relay;
pub(crate) mod refusal;
pub(crate) mod server;
mod startup;
