//! Tests of `kanjo events` as a process, between a real node and a real HTTP server, RabbitMQ and
//! Mosquitto. Each side is killed while messages are in flight.
#![allow(missing_docs, reason = "tests")]
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic
)]

mod amqp;
mod ledger;
mod mqtt;
mod webhook;
