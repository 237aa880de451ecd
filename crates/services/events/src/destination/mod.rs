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
use kanjo_broker::{Endpoint, Login};
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::timeout;

/// Time that a broker gets to confirm the end of a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum length of the name of an exchange or queue, or of a topic prefix, in bytes.
const NAME_BYTES_MAX: usize = 200;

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
    Amqp(amqp::Amqp),
    Mqtt(mqtt::Mqtt),
}

/// The receiver of a relay's messages. It connects when the first one is due.
pub struct Destination {
    protocol: Protocol,
    origin: String,
    in_flight: usize,
}

impl Destination {
    /// Returns a webhook whose requests are signed with the [secrets](crate::secrets) in a file.
    ///
    /// # Errors
    /// Returns [`RelayError`] if the endpoint or the secret file is invalid.
    pub fn webhook(endpoint: &Endpoint, secret_file: PathBuf) -> Result<Self, RelayError> {
        let address = endpoint.resolve(("http", 80, 443))?;
        let protocol = Protocol::Webhook(webhook::Webhook::new(&address, secret_file)?);
        Ok(Self { protocol, origin: address.origin(), in_flight: 1 })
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
        let (origin, in_flight) = (address.origin(), broker.in_flight.get().into());
        let protocol = Protocol::Amqp(amqp::Amqp::new(address, broker, options)?);
        Ok(Self { protocol, origin, in_flight })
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
        let (origin, in_flight) = (address.origin(), broker.in_flight.get().into());
        let protocol = Protocol::Mqtt(mqtt::Mqtt::new(address, broker, prefix)?);
        Ok(Self { protocol, origin, in_flight })
    }

    /// Returns the scheme, host and port. The rest of a URL may be secret.
    #[must_use]
    pub fn origin(&self) -> &str {
        &self.origin
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Sends messages in order and waits for their acknowledgements. Returns how many of them were
    /// discarded as unroutable.
    pub(crate) async fn send(
        &mut self,
        messages: &[Message],
        limit: Duration,
    ) -> Result<u64, Failure> {
        let sending = async {
            match &mut self.protocol {
                Protocol::Webhook(webhook) => webhook.send(messages).await.map(|()| 0),
                Protocol::Amqp(amqp) => amqp.send(messages).await,
                Protocol::Mqtt(mqtt) => mqtt.send(messages).await,
            }
        };
        let late = |_| Err(Failure::new(format!("no acknowledgement within {limit:?}")));
        timeout(limit, sending).await.unwrap_or_else(late)
    }

    pub(crate) async fn close(self) {
        // Every acknowledged message is safe, however the connection ends.
        let _ = match self.protocol {
            Protocol::Webhook(_) => Ok(()),
            Protocol::Amqp(amqp) => timeout(CLOSE_TIMEOUT, amqp.close()).await,
            Protocol::Mqtt(mqtt) => timeout(CLOSE_TIMEOUT, mqtt.close()).await,
        };
    }
}
