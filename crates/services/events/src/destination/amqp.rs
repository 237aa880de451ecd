//! AMQP 0-9-1: persistent messages to a durable topic exchange, with publisher confirms.
//!
//! A broker also confirms a message that reaches no queue. Messages are therefore mandatory, which
//! makes the broker return such a message before it confirms it.

use super::{BrokerOptions, NAME_BYTES_MAX};
use crate::RelayError;
use crate::error::Failure;
use crate::message::Message;
use kanjo_broker::Address;
use kanjo_broker::amqp::{Connection, Connector, PERSISTENT};
use lapin::options::BasicPublishOptions;
use lapin::types::FieldTable;
use lapin::{BasicProperties, Confirmation};

/// The names that an AMQP destination declares.
#[derive(Debug, Clone)]
pub struct AmqpOptions {
    /// The topic exchange.
    pub exchange: String,
    /// A durable queue that receives every message.
    pub queue: Option<String>,
}

pub(super) struct Amqp {
    connector: Connector,
    broker: BrokerOptions,
    options: AmqpOptions,
    session: Option<Connection>,
}

impl Amqp {
    pub(super) fn new(
        address: Address,
        broker: BrokerOptions,
        options: AmqpOptions,
    ) -> Result<Self, RelayError> {
        let is_name = |name: &String| (1..=NAME_BYTES_MAX).contains(&name.len());
        if !is_name(&options.exchange) || !options.queue.iter().all(is_name) {
            return Err(RelayError::Setting("the name of an exchange or queue has 1 to 200 bytes"));
        }
        let connector = Connector::new(address, broker.login.as_ref())?;
        Ok(Self { connector, broker, options, session: None })
    }

    async fn open(&self) -> lapin::Result<Connection> {
        let AmqpOptions { exchange, queue } = &self.options;
        let mut connection = self.connector.connect("kanjo-events", exchange).await?;
        if let Some(queue) = queue {
            connection.ensure_queue(queue, &FieldTable::default(), (exchange, "#")).await?;
        }
        connection.channel.confirm_select(Default::default()).await?;
        Ok(connection)
    }

    pub(super) async fn send(&mut self, messages: &[Message]) -> Result<u64, Failure> {
        let connection = match self.session.take() {
            Some(session) if session.channel.status().connected() => session,
            _ => self.open().await?,
        };
        let (channel, mut confirms) = (&connection.channel, Vec::with_capacity(messages.len()));
        for message in messages {
            let properties = BasicProperties::default()
                .with_delivery_mode(PERSISTENT)
                .with_content_type("application/json".into())
                .with_message_id(message.id().into());
            let (exchange, key) =
                (self.options.exchange.as_str().into(), message.topic('.').into());
            let mandatory = BasicPublishOptions { mandatory: true, immediate: false };
            confirms.push(
                channel.basic_publish(exchange, key, mandatory, &message.body, properties).await?,
            );
        }
        let mut discarded = 0;
        for confirm in confirms {
            match confirm.await? {
                Confirmation::Ack(None) => {}
                Confirmation::Ack(Some(returned)) => {
                    self.broker.unroutable("queue", returned.routing_key.as_str())?;
                    discarded += 1;
                }
                _ => {
                    return Err(Failure::new("the broker rejected a message; a queue may be full"));
                }
            }
        }
        // The relay receives only confirmations, and has now read them all.
        connection.release(usize::MAX);
        self.session = Some(connection);
        Ok(discarded)
    }

    pub(super) async fn close(&mut self) {
        if let Some(connection) = self.session.take() {
            connection.close().await;
        }
    }
}
