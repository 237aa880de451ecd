//! The PostgreSQL wire protocol: listener, message loop, parameters, result encoding and COPY.

pub(crate) mod connection;
pub(crate) mod copy;
pub(crate) mod describe;
pub(crate) mod encode;
pub(crate) mod execute;
pub(crate) mod handler;
pub(crate) mod params;
mod plan_relay;
pub(crate) mod server;
