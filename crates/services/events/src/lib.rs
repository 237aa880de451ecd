//! The event relay: delivers a ledger's events to one webhook, AMQP exchange or MQTT broker. It
//! runs as `kanjo events`, and in a Wallets Manager.
//!
//! ```text
//!  GET /v1/events ─▶ Translator ─▶ Outbox ─▶ Destination ─▶ acknowledgement ─▶ cursor file
//!        ▲                          │ ▲── backoff ──┘                             │
//!        │                          └─▶ parked events, until they are replayed    │
//!        └──────────────────────────── after a restart ───────────────────────────┘
//! ```
//! The ledger is the queue: the relay stores only how far it has come, and what it has parked.
//!
//! # Invariants
//! - At least once: the cursor never passes a message that is neither acknowledged nor parked on
//!   disk, and no error makes the relay skip one.
//! - In order: a message is sent only after all earlier ones have been acknowledged or parked. For
//!   a webhook, that applies only to those with which it has a wallet in common.
//! - No secret is logged, or sent to another machine without TLS unless that is allowed explicitly.
#![forbid(unsafe_code)]

mod cursor;
mod destination;
mod error;
mod message;
mod monitor;
mod outbox;
mod parked;
mod relay;
mod restore;
pub mod secrets;

pub use cursor::{Ahead, Cursor};
pub use destination::{AmqpOptions, BrokerOptions, Destination, WEBHOOK_SCHEME, WebhookOptions};
pub use error::{Failure, RelayError};
pub use kanjo_broker::Endpoint;
pub use message::{
    Message, NoticeMaker, Selection, Translator, TypePattern, TypePatternError, timestamp,
};
pub use monitor::{AttemptRecord, Monitor, Progress};
pub use parked::{ParkedEvent, ParkedEvents, ParkedFile};
pub use relay::{BACKOFF_MAX_DEFAULT_S, Config, Relay, TIMEOUT_DEFAULT_S};
pub use restore::Restored;
