//! One interface for both protocols: a session has one subscription, and can publish.
//!
//! A topic has two levels within the ledger's namespace. For AMQP, the namespace is a topic
//! exchange, with routing keys such as `receipts.shop`; for MQTT, it is the first level, as in
//! `bank/receipts/shop`.

use crate::{BrokerError, BrokerMetrics, Endpoint, Login, SettingError, amqp, mqtt};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use rumqttc::v5::MqttOptions;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Maximum size of a received message's body.
pub const BODY_BYTES_MAX: usize = 256 << 10;
/// Maximum number of unacknowledged messages in each direction.
pub(crate) const WINDOW: u16 = 256;
/// Timeout of every operation but waiting for a message.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The messages that a session receives.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Subscription {
    /// Those for one member, at most once. Nothing is stored or confirmed.
    Member(u16),
    /// Submitted transactions, at least once. The broker stores each until it is acknowledged, and
    /// confirms what the session publishes.
    Transactions,
}

impl Subscription {
    pub(crate) fn is_durable(self) -> bool {
        self == Self::Transactions
    }

    pub(crate) fn filter(self, separator: char, wildcard: char) -> String {
        match self {
            Self::Member(number) => format!("members{separator}{number}"),
            Self::Transactions => format!("transactions{separator}{wildcard}"),
        }
    }
}

/// A message to publish.
pub struct Message {
    pub(crate) topic: (&'static str, String),
    pub(crate) correlation: Option<Bytes>,
    pub(crate) body: Bytes,
}

impl Message {
    pub(crate) fn to_member(number: u16, body: Bytes) -> Self {
        Self { topic: ("members", number.to_string()), correlation: None, body }
    }
}

/// A received message.
pub struct Delivery {
    /// The body, or `None` if it exceeds [`BODY_BYTES_MAX`].
    pub body: Option<Bytes>,
    /// The topic's last level, unless it cannot be part of a reply's topic.
    client: Option<String>,
    correlation: Option<Bytes>,
    /// The delivery tag or packet identifier.
    tag: u64,
}

impl Delivery {
    /// Copies what it keeps, so that the delivery does not hold on to a larger buffer.
    pub(crate) fn new(tag: u64, client: &str, correlation: Option<&[u8]>, body: &[u8]) -> Self {
        Self {
            body: (body.len() <= BODY_BYTES_MAX).then(|| Bytes::copy_from_slice(body)),
            client: is_name(client).then(|| client.to_owned()),
            correlation: correlation.map(Bytes::copy_from_slice),
            tag,
        }
    }

    /// Returns whether the topic names a client to reply to.
    #[must_use]
    pub fn has_client(&self) -> bool {
        self.client.is_some()
    }

    /// Returns the message that carries `receipt` to the client, if there is one.
    #[must_use]
    pub fn reply(&self, receipt: Bytes) -> Option<Message> {
        let (topic, correlation) = (("receipts", self.client.clone()?), self.correlation.clone());
        Some(Message { topic, correlation, body: receipt })
    }
}

fn is_name(text: &str) -> bool {
    (1..=64).contains(&text.len())
        && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
}

enum Protocol {
    Amqp(amqp::Connector),
    Mqtt(MqttOptions),
}

/// The settings with which a node reaches its broker.
pub struct Broker {
    protocol: Protocol,
    namespace: String,
    origin: String,
    /// The metrics, which outlive every session.
    pub metrics: BrokerMetrics,
}

impl std::fmt::Debug for Broker {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.origin)
    }
}

impl Broker {
    /// Validates the settings, without connecting. The URL's scheme selects the protocol.
    ///
    /// # Errors
    /// Returns [`SettingError`] if the endpoint or the namespace is invalid.
    pub fn new(
        endpoint: &Endpoint,
        login: Option<&Login>,
        namespace: &str,
    ) -> Result<Self, SettingError> {
        if !is_name(namespace) {
            let rule = "a namespace has 1 to 64 letters, digits, hyphens and underscores";
            return Err(SettingError::Invalid(rule));
        }
        let is_mqtt = endpoint.url.starts_with("mqtt");
        let address = endpoint.resolve(if is_mqtt { mqtt::SCHEME } else { amqp::SCHEME })?;
        let origin = address.origin();
        let protocol = match is_mqtt {
            true => Protocol::Mqtt(mqtt::options(address, login)?),
            false => Protocol::Amqp(amqp::Connector::new(address, login)?),
        };
        Ok(Self { protocol, namespace: namespace.to_owned(), origin, metrics: Default::default() })
    }

    /// Connects and subscribes. Dropping both halves ends the connection.
    ///
    /// # Errors
    /// Returns [`BrokerError`] if the broker is unreachable or refuses.
    pub fn open(&self, to: Subscription) -> BoxFuture<'_, Result<(Publisher, Inbox), BrokerError>> {
        // Boxed, because the caller's crate would compile the body of an `async fn`.
        Box::pin(self.connect(to))
    }

    async fn connect(&self, to: Subscription) -> Result<(Publisher, Inbox), BrokerError> {
        // One window for messages with flow control, and one for those without.
        let (sender, deliveries) = mpsc::channel(2 * usize::from(WINDOW));
        let (name, mut task) = (&self.namespace, JoinSet::new());
        let publisher = match &self.protocol {
            Protocol::Amqp(connector) => {
                let opening = amqp::Publisher::open(connector, name, to, sender, &mut task);
                Sink::Amqp(timeout(TIMEOUT, opening).await??)
            }
            Protocol::Mqtt(options) => {
                let opening = mqtt::Publisher::open(options.clone(), name, to, sender, &mut task);
                Sink::Mqtt(timeout(TIMEOUT, opening).await??)
            }
        };
        Ok((Publisher(publisher), Inbox { deliveries, task }))
    }
}

/// The task that reads from a connection until that fails.
pub(crate) type ReadTask = JoinSet<Result<(), BrokerError>>;

/// The receiving half of a session.
pub struct Inbox {
    deliveries: mpsc::Receiver<Delivery>,
    task: ReadTask,
}

impl Inbox {
    /// Waits for a message, and returns it with all others that have arrived.
    ///
    /// # Errors
    /// Returns the reason why the connection has ended.
    pub async fn receive(&mut self) -> Result<Vec<Delivery>, BrokerError> {
        let mut batch = Vec::new();
        if self.deliveries.recv_many(&mut batch, WINDOW.into()).await > 0 {
            return Ok(batch);
        }
        match self.task.join_next().await {
            Some(Ok(Err(error))) => Err(error),
            _ => Err(BrokerError::Closed),
        }
    }
}

enum Sink {
    Amqp(amqp::Publisher),
    Mqtt(mqtt::Publisher),
}

/// The sending half of a session.
pub struct Publisher(Sink);

impl Publisher {
    /// Publishes messages in order. A durable session waits for the broker, and returns the number
    /// of messages that it rejected or could not route.
    ///
    /// # Errors
    /// Returns [`BrokerError`] if the connection fails.
    pub async fn publish(&mut self, messages: Vec<Message>) -> Result<u64, BrokerError> {
        match &mut self.0 {
            Sink::Amqp(amqp) => timeout(TIMEOUT, amqp.publish(messages)).await?,
            Sink::Mqtt(mqtt) => timeout(TIMEOUT, mqtt.publish(messages)).await?,
        }
    }

    /// Lets the broker delete a message. Acknowledge messages in the order of their arrival.
    ///
    /// # Errors
    /// Returns [`BrokerError`] if the connection fails.
    pub async fn acknowledge(&self, delivery: &Delivery) -> Result<(), BrokerError> {
        match &self.0 {
            Sink::Amqp(amqp) => timeout(TIMEOUT, amqp.acknowledge(delivery.tag)).await?,
            Sink::Mqtt(mqtt) => timeout(TIMEOUT, mqtt.acknowledge(delivery.tag)).await?,
        }
    }
}
