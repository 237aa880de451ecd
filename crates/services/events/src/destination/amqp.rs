//! AMQP 0-9-1: persistent messages to a durable topic exchange, with publisher confirms.
//!
//! A broker also confirms a message that reaches no queue. Messages are therefore mandatory, which
//! makes the broker return such a message before it confirms it.

use super::endpoint::Address;
use super::{BrokerOptions, NAME_BYTES_MAX};
use crate::RelayError;
use crate::error::Failure;
use crate::message::Message;
use lapin::options::{BasicPublishOptions, ExchangeDeclareOptions, QueueDeclareOptions};
use lapin::protocol::constants::REPLY_SUCCESS;
use lapin::tcp::RustlsConnector;
use lapin::types::FieldTable;
use lapin::uri::{AMQPUri, AMQPUserInfo};
use lapin::{AsyncTcpStream, BasicProperties, Channel, Confirmation, Connection};
use lapin::{ConnectionProperties, ExchangeKind};
use std::time::Duration;

/// The delivery mode with which a broker writes a message to disk before it confirms it.
const PERSISTENT: u8 = 2;
/// Timeout for TCP and TLS. The library connects in a thread that outlives a cancelled attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The names that an AMQP destination declares.
#[derive(Debug, Clone)]
pub struct AmqpOptions {
    /// The topic exchange.
    pub exchange: String,
    /// A durable queue that receives every message.
    pub queue: Option<String>,
}

pub(super) struct Amqp {
    uri: AMQPUri,
    tls: Option<RustlsConnector>,
    broker: BrokerOptions,
    options: AmqpOptions,
    session: Option<(Connection, Channel)>,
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
        let uri =
            address.url.as_str().parse::<AMQPUri>().ok().filter(|_| address.url.query().is_none());
        let mut uri =
            uri.ok_or(RelayError::Setting("the URL must look like amqps://host/vhost"))?;
        // By the specification, a trailing slash names the empty virtual host, which nobody means.
        if uri.vhost.is_empty() {
            uri.vhost = "/".to_owned();
        }
        if let Some(login) = &broker.login {
            let (username, password) = (login.user.clone(), login.password.to_string());
            uri.authority.userinfo = AMQPUserInfo { username, password };
        }
        let tls = address.is_tls.then(|| address.tls.into());
        Ok(Self { uri, tls, broker, options, session: None })
    }

    async fn connect(&self) -> lapin::Result<Connection> {
        let (tls, runtime) = (self.tls.clone(), lapin::runtime::default_runtime()?);
        let properties =
            ConnectionProperties::default().with_connection_name("kanjo-events".into());
        Connection::connector(
            self.uri.clone(),
            runtime,
            async move |uri, runtime| {
                let (host, port) = (uri.authority.host, uri.authority.port);
                let connecting = async {
                    let addresses = runtime.to_socket_addrs((host.clone(), port));
                    let stream = AsyncTcpStream::connect(&runtime, addresses).await?;
                    match &tls {
                        Some(tls) => stream.into_rustls(tls, &host).await,
                        None => Ok(stream),
                    }
                };
                let stream = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
                Ok(stream.map_err(std::io::Error::from)??)
            },
            properties,
        )
        .await
    }

    async fn open(&self) -> lapin::Result<(Connection, Channel)> {
        let connection = self.connect().await?;
        let channel = connection.create_channel().await?;
        channel.confirm_select(Default::default()).await?;
        let (exchange, none) = (|| self.options.exchange.as_str().into(), FieldTable::default);
        let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
        channel.exchange_declare(exchange(), ExchangeKind::Topic, durable, none()).await?;
        if let Some(queue) = self.options.queue.as_deref() {
            let durable = QueueDeclareOptions { durable: true, ..Default::default() };
            channel.queue_declare(queue.into(), durable, none()).await?;
            channel
                .queue_bind(queue.into(), exchange(), "#".into(), Default::default(), none())
                .await?;
        }
        Ok((connection, channel))
    }

    pub(super) async fn send(&mut self, messages: &[Message]) -> Result<u64, Failure> {
        let (connection, channel) = match self.session.take() {
            Some(session) if session.1.status().connected() => session,
            _ => self.open().await?,
        };
        let mut confirms = Vec::with_capacity(messages.len());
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
        self.session = Some((connection, channel));
        Ok(discarded)
    }

    pub(super) async fn close(self) {
        if let Some((connection, _channel)) = self.session {
            let _ = connection.close(REPLY_SUCCESS, "OK".into()).await;
        }
    }
}
