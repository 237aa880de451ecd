//! The event relay behind `kanjo events`: delivers a ledger's events to one webhook, AMQP exchange
//! or MQTT broker.
//!
//! ```text
//!  GET /v1/events ─▶ Selection ─▶ Outbox ─▶ Destination ─▶ acknowledgement ─▶ cursor file
//!        ▲            filter, topics   ▲── backoff ──┘                            │
//!        └──────────────────────────── after a restart ──────────────────────────┘
//! ```
//! The ledger is the queue: the relay stores only the id up to which everything is acknowledged.
//!
//! # Invariants
//! - At least once: the cursor never passes a message that the destination has not acknowledged,
//!   and no error makes the relay skip one.
//! - In order: a message is sent only after all earlier ones have been.
//! - No secret is logged, or sent to another machine without TLS unless that is allowed explicitly.
#![forbid(unsafe_code)]

mod cursor;
mod destination;
mod error;
mod message;
mod metrics;
mod outbox;
mod relay;
pub mod secrets;

pub use cursor::Cursor;
pub use destination::{AmqpOptions, BrokerOptions, Destination};
pub use error::RelayError;
pub use message::{Selection, TypePattern, TypePatternError};
pub use relay::{Config, Relay};
