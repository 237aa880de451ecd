//! Connections to an AMQP 0-9-1 or MQTT 5 broker, and a route for votes through it.
//!
//! ```text
//!   BrokerBus (votes)     the node's transaction queue        the event relay
//!          └── Broker: one interface for both protocols             │
//!                 └── amqp, mqtt: URL, TLS and login ───────────────┘
//! ```
//!
//! # Invariants
//! - The broker is not trusted. Whatever it sends, a connection uses bounded memory.
//! - A connection ends at its first error. The libraries never reconnect or retransmit.
//! - No password is logged, or sent to another machine without TLS unless that is allowed.
#![forbid(unsafe_code)]

pub mod amqp;
mod bus;
mod endpoint;
mod envelope;
mod error;
mod metrics;
pub mod mqtt;
mod session;

pub use bus::{BrokerBus, BrokerHandler};
pub use endpoint::{Address, Endpoint, Login};
pub use error::{BrokerError, SettingError};
pub use metrics::BrokerMetrics;
pub use session::{BODY_BYTES_MAX, Broker, Delivery, Inbox, Message, Publisher, Subscription};
