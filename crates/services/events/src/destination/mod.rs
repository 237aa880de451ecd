//! Destinations: a webhook, an AMQP exchange or an MQTT broker.
//!
//! # Invariants
//! - [`Destination::send`] succeeds only if the other side has acknowledged every message.
//! - A broker connection is used again only after a success. The libraries' own retransmission is
//!   never used, so only the outbox decides what is sent.

mod amqp;
mod mqtt;
mod webhook;

pub use amqp::AmqpOptions;

use crate::RelayError;
use crate::error::Failure;
use crate::message::Message;
use crate::outbox::Discipline;
use kanjo_broker::{Endpoint, Login};
use serde::{Deserialize, Serialize};
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// The scheme of a webhook, with its ports without and with TLS.
pub const WEBHOOK_SCHEME: (&str, u16, u16) = ("http", 80, 443);
/// Time that a broker gets to confirm the end of a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum length of the name of an exchange or queue, or of a topic prefix, in bytes.
const NAME_BYTES_MAX: usize = 200;

/// How a webhook gets its events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebhookOptions {
    /// Maximum number of concurrent requests.
    pub in_flight: NonZeroU16,
    /// Whether an event waits for the earlier ones of its wallets.
    pub ordered: bool,
    /// The time for which an event must have failed before it is parked, in seconds.
    pub park_after_s: u32,
}

impl Default for WebhookOptions {
    fn default() -> Self {
        Self { in_flight: NonZeroU16::MIN.saturating_add(63), ordered: true, park_after_s: 60 }
    }
}

/// The settings that both kinds of broker have.
pub struct BrokerOptions {
    /// The user name and password.
    pub login: Option<Login>,
    /// Whether a message without a queue or subscriber counts as delivered, instead of being
    /// retried.
    pub discard_unroutable: bool,
    /// Maximum number of unacknowledged messages. Above one, a broker that rejects a message may
    /// accept a later one before it.
    pub in_flight: NonZeroU16,
}

impl BrokerOptions {
    /// Accepts or fails an unroutable message. `missing` names what it needs.
    fn unroutable(&self, missing: &str, topic: &str) -> Result<(), Failure> {
        let advice = "add one, or pass --discard-unroutable";
        match self.discard_unroutable {
            true => Ok(()),
            false => Err(Failure::new(format!("'{topic}' has no {missing}; {advice}"))),
        }
    }
}

enum Protocol {
    Webhook(webhook::Webhook),
    Amqp(Mutex<amqp::Amqp>),
    Mqtt(Mutex<mqtt::Mqtt>),
}

/// The receiver of a relay's messages. It connects when the first one is due.
pub struct Destination {
    protocol: Protocol,
    origin: String,
    discipline: Discipline,
}

impl Destination {
    /// Returns a webhook whose requests are signed with the [secrets](crate::secrets) in a file.
    ///
    /// # Errors
    /// Returns [`RelayError`] if the endpoint or the secret file is invalid.
    pub fn webhook(
        endpoint: &Endpoint,
        secret_file: PathBuf,
        options: WebhookOptions,
    ) -> Result<Self, RelayError> {
        let address = endpoint.resolve(WEBHOOK_SCHEME)?;
        let protocol = Protocol::Webhook(webhook::Webhook::new(&address, secret_file)?);
        let discipline = Discipline::Requests {
            in_flight_max: options.in_flight.get().into(),
            is_ordered: options.ordered,
            park_after: Duration::from_secs(options.park_after_s.into()),
        };
        Ok(Self { protocol, origin: address.origin(), discipline })
    }

    /// Returns a topic exchange of an AMQP 0-9-1 broker.
    ///
    /// # Errors
    /// Returns [`RelayError`] if the endpoint or a name is invalid.
    pub fn amqp(
        endpoint: &Endpoint,
        broker: BrokerOptions,
        options: AmqpOptions,
    ) -> Result<Self, RelayError> {
        let address = endpoint.resolve(kanjo_broker::amqp::SCHEME)?;
        let (origin, batch_max) = (address.origin(), broker.in_flight.get().into());
        let protocol = Protocol::Amqp(amqp::Amqp::new(address, broker, options)?.into());
        Ok(Self { protocol, origin, discipline: Discipline::Sequence { batch_max } })
    }

    /// Returns an MQTT 5 broker, whose topics start with `prefix`.
    ///
    /// # Errors
    /// Returns [`RelayError`] if the endpoint or the prefix is invalid.
    pub fn mqtt(
        endpoint: &Endpoint,
        broker: BrokerOptions,
        prefix: String,
    ) -> Result<Self, RelayError> {
        let address = endpoint.resolve(kanjo_broker::mqtt::SCHEME)?;
        let (origin, batch_max) = (address.origin(), broker.in_flight.get().into());
        let protocol = Protocol::Mqtt(mqtt::Mqtt::new(address, broker, prefix)?.into());
        Ok(Self { protocol, origin, discipline: Discipline::Sequence { batch_max } })
    }

    /// Returns the scheme, host and port. The rest of a URL may be secret.
    #[must_use]
    pub fn origin(&self) -> &str {
        &self.origin
    }

    /// Makes a webhook's message ids start with `prefix`, which tells them from another ledger's.
    #[must_use]
    pub fn with_id_prefix(mut self, prefix: String) -> Self {
        if let Protocol::Webhook(webhook) = &mut self.protocol {
            webhook.id_prefix = prefix;
        }
        self
    }

    pub(crate) fn discipline(&self) -> Discipline {
        self.discipline
    }

    /// Sends messages in order and waits for their acknowledgements. Returns how many of them were
    /// discarded as unroutable.
    pub(crate) async fn send(&self, messages: &[Message], limit: Duration) -> Result<u64, Failure> {
        let sending = async {
            match &self.protocol {
                Protocol::Webhook(webhook) => webhook.send(messages).await.map(|()| 0),
                Protocol::Amqp(amqp) => amqp.lock().await.send(messages).await,
                Protocol::Mqtt(mqtt) => mqtt.lock().await.send(messages).await,
            }
        };
        let late = |_| Err(Failure::new(format!("no acknowledgement within {limit:?}")));
        timeout(limit, sending).await.unwrap_or_else(late)
    }

    pub(crate) async fn close(&self) {
        // Every acknowledged message is safe, however the connection ends.
        let _ = match &self.protocol {
            Protocol::Webhook(_) => Ok(()),
            Protocol::Amqp(amqp) => timeout(CLOSE_TIMEOUT, amqp.lock().await.close()).await,
            Protocol::Mqtt(mqtt) => timeout(CLOSE_TIMEOUT, mqtt.lock().await.close()).await,
        };
    }
}
