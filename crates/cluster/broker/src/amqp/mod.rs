//! AMQP 0-9-1, with RabbitMQ's publisher confirms and queue limits.

mod frames;
mod socket;

use crate::session::{ReadTask, WINDOW};
use crate::{Address, BrokerError, Delivery, Login, Message, SettingError, Subscription};
use async_rs::traits::Reactor as _;
use futures_rustls::TlsConnector;
use futures_util::StreamExt as _;
use lapin::options::{
    BasicConsumeOptions, BasicPublishOptions, ExchangeDeclareOptions, QueueDeclareOptions,
};
use lapin::protocol::constants::REPLY_SUCCESS;
use lapin::types::{AMQPValue, FieldTable};
use lapin::uri::{AMQPUri, AMQPUserInfo};
use lapin::{AsyncTcpStream, BasicProperties, Channel, Confirmation, Consumer};
use lapin::{ConnectionProperties, ExchangeKind};
use socket::SocketGuard;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The URL scheme, with its default ports without and with TLS.
pub const SCHEME: (&str, u16, u16) = ("amqp", 5672, 5671);
/// The delivery mode with which a broker writes a message to disk before it confirms it.
pub const PERSISTENT: u8 = 2;
/// Timeout for TCP and TLS. The library connects in a thread that outlives a cancelled attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const HEARTBEAT_S: u16 = 10;
/// Capacity of a queue. It also keeps out a message that would exceed the socket's limit, and would
/// be redelivered for ever.
const QUEUE_BYTES_MAX: i64 = 32 << 20;
/// Size of the fixed fields in a delivery's method and header frames, and in its body frame.
const FRAMING_BYTES: (usize, usize) = (46, 8);

/// The settings of a connection.
pub struct Connector {
    uri: AMQPUri,
    tls: Option<TlsConnector>,
}

/// A connection with one channel. Dropping it closes the socket, whatever the broker does.
pub struct Connection {
    /// The channel.
    pub channel: Channel,
    connection: lapin::Connection,
    socket: SocketGuard,
}

impl Connector {
    /// Validates the settings, without connecting.
    ///
    /// # Errors
    /// Fails if the URL is not that of a virtual host.
    pub fn new(address: Address, login: Option<&Login>) -> Result<Self, SettingError> {
        let uri =
            address.url.as_str().parse::<AMQPUri>().ok().filter(|_| address.url.query().is_none());
        let mut uri =
            uri.ok_or(SettingError::Invalid("the URL must look like amqps://host/vhost"))?;
        // By the specification, a trailing slash names the empty virtual host, which nobody means.
        if uri.vhost.is_empty() {
            uri.vhost = "/".to_owned();
        }
        uri.query.heartbeat = Some(HEARTBEAT_S);
        if let Some(login) = login {
            let (username, password) = (login.user.clone(), login.password.to_string());
            uri.authority.userinfo = AMQPUserInfo { username, password };
        }
        Ok(Self { uri, tls: address.is_tls.then(|| Arc::new(address.tls).into()) })
    }

    /// Connects as the application `name`, and declares a durable topic exchange.
    ///
    /// # Errors
    /// Fails if the broker is unreachable or refuses.
    pub async fn connect(&self, name: &str, exchange: &str) -> lapin::Result<Connection> {
        let (tls, socket) = (self.tls.clone(), SocketGuard::default());
        let connection = lapin::Connection::connector(
            self.uri.clone(),
            socket.runtime(),
            async move |uri, runtime| {
                let (host, port) = (uri.authority.host, uri.authority.port);
                let connecting = async {
                    let addresses = runtime.to_socket_addrs((host.clone(), port));
                    let stream = runtime.tcp_connect(addresses).await?;
                    match &tls {
                        Some(tls) => stream.with_tls(tls, &host).await,
                        None => Ok(stream),
                    }
                };
                let stream = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
                Ok(AsyncTcpStream::Plain(stream.map_err(std::io::Error::from)??))
            },
            ConnectionProperties::default().with_connection_name(name.into()),
        )
        .await?;
        let channel = connection.create_channel().await?;
        let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
        let (kind, none) = (ExchangeKind::Topic, FieldTable::default());
        channel.exchange_declare(exchange.into(), kind, durable, none).await?;
        Ok(Connection { channel, connection, socket })
    }
}

impl Connection {
    /// Records that this many received bytes have been processed. The connection fails once 64 MiB
    /// are unaccounted for.
    pub fn release(&self, bytes: usize) {
        self.socket.release(bytes);
    }

    /// Ends the connection with the protocol's handshake.
    pub async fn close(self) {
        // The socket closes in any case.
        let _ = self.connection.close(REPLY_SUCCESS, "OK".into()).await;
    }
}

pub(crate) struct Publisher {
    connection: Arc<Connection>,
    /// Not the consumer's channel, because a broker refuses some messages by closing theirs.
    channel: Option<Channel>,
    exchange: String,
    is_durable: bool,
}

impl Publisher {
    pub(crate) async fn open(
        connector: &Connector,
        exchange: &str,
        subscription: Subscription,
        deliveries: mpsc::Sender<Delivery>,
        task: &mut ReadTask,
    ) -> Result<Self, BrokerError> {
        let connection = Arc::new(connector.connect("kanjo-node", exchange).await?);
        let (channel, is_durable) = (connection.channel.clone(), subscription.is_durable());
        let (mut limits, none) = (FieldTable::default(), FieldTable::default);
        limits.insert("x-max-length-bytes".into(), AMQPValue::LongLongInt(QUEUE_BYTES_MAX));
        limits.insert("x-overflow".into(), AMQPValue::LongString("reject-publish".into()));
        // The broker names a member's queue, because that of its last connection may still exist.
        let name = if is_durable { format!("{exchange}.transactions") } else { String::new() };
        let (durable, exclusive) = (is_durable, !is_durable);
        let options = QueueDeclareOptions { durable, exclusive, ..Default::default() };
        let queue = channel.queue_declare(name.into(), options, limits).await?.name().clone();
        let key = subscription.filter('.', '*').into();
        channel.queue_bind(queue.clone(), exchange.into(), key, Default::default(), none()).await?;
        if is_durable {
            channel.basic_qos(WINDOW, Default::default()).await?;
        }
        let options = BasicConsumeOptions { no_ack: !is_durable, ..Default::default() };
        let consumer = channel.basic_consume(queue, "".into(), options, none()).await?;
        task.spawn(read(connection.clone(), consumer, deliveries));
        Ok(Self { connection, channel: None, exchange: exchange.to_owned(), is_durable })
    }

    pub(crate) async fn publish(&mut self, messages: Vec<Message>) -> Result<u64, BrokerError> {
        let result = self.send(&messages).await;
        if result.is_ok() || !self.is_durable {
            return Ok(result?);
        }
        // Find the message that is too large or forbidden. It must not hold up the others.
        let mut rejected = 0;
        for message in messages.chunks(1) {
            rejected += match self.send(message).await {
                Err(error) if error.is_amqp_soft_error() => 1,
                result => result?,
            };
        }
        Ok(rejected)
    }

    async fn send(&mut self, messages: &[Message]) -> lapin::Result<u64> {
        let channel = match self.channel.take() {
            Some(channel) => channel,
            None => {
                let channel = self.connection.connection.create_channel().await?;
                if self.is_durable {
                    channel.confirm_select(Default::default()).await?;
                }
                channel
            }
        };
        let options = BasicPublishOptions { mandatory: self.is_durable, immediate: false };
        let mut confirms = Vec::with_capacity(messages.len());
        for Message { topic: (kind, name), correlation, body } in messages {
            let mut properties = BasicProperties::default();
            if self.is_durable {
                properties = properties.with_delivery_mode(PERSISTENT);
            }
            if let Some(Ok(id)) = correlation.as_deref().map(str::from_utf8) {
                properties = properties.with_correlation_id(id.into());
            }
            let (exchange, key) = (self.exchange.as_str().into(), format!("{kind}.{name}").into());
            let sent = channel.basic_publish(exchange, key, options, body, properties);
            confirms.push(sent.await?);
        }
        let mut rejected = 0;
        for confirm in confirms {
            match confirm.await? {
                Confirmation::Ack(None) | Confirmation::NotRequested => {}
                Confirmation::Ack(Some(_)) | Confirmation::Nack(_) => rejected += 1,
            }
        }
        self.channel = Some(channel);
        Ok(rejected)
    }

    pub(crate) async fn acknowledge(&self, tag: u64) -> Result<(), BrokerError> {
        Ok(self.connection.channel.basic_ack(tag, Default::default()).await?)
    }
}

async fn read(
    connection: Arc<Connection>,
    mut consumer: Consumer,
    deliveries: mpsc::Sender<Delivery>,
) -> Result<(), BrokerError> {
    let tag = consumer.tag();
    loop {
        let message = consumer.next().await.ok_or(BrokerError::Closed)??;
        // Never more than was received, or the broker could earn room for unsolicited frames.
        let names = [&tag, &message.exchange, &message.routing_key].map(|it| it.as_str().len());
        let body = if message.data.is_empty() { 0 } else { FRAMING_BYTES.1 + message.data.len() };
        connection.release(FRAMING_BYTES.0 + names.iter().sum::<usize>() + body);
        let client = message.routing_key.as_str().rsplit_once('.').map_or("", |(_, last)| last);
        let id = message.properties.correlation_id().as_ref().map(|it| it.as_str().as_bytes());
        let delivery = Delivery::new(message.delivery_tag, client, id, &message.data);
        deliveries.send(delivery).await.map_err(|_| BrokerError::Closed)?;
    }
}
