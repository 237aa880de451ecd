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
use lapin::protocol::{AMQPErrorKind, AMQPSoftError};
use lapin::types::{AMQPValue, FieldTable};
use lapin::uri::{AMQPUri, AMQPUserInfo};
use lapin::{AsyncTcpStream, BasicProperties, Channel, Confirmation, Consumer};
use lapin::{ConnectionProperties, ErrorKind, ExchangeKind};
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

/// The properties, as RabbitMQ quotes them, in which an existing exchange or queue must not differ:
/// messages could be lost or misrouted.
const UNFIT_PROPERTIES: [&str; 4] = ["'durable'", "'auto_delete'", "'type'", "'internal'"];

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
        let mut connection = Connection { channel, connection, socket };
        let declare = async |channel: Channel, passive| {
            let options = ExchangeDeclareOptions { durable: true, passive, ..Default::default() };
            let (kind, none) = (ExchangeKind::Topic, FieldTable::default());
            channel.exchange_declare(exchange.into(), kind, options, none).await
        };
        connection.ensure(declare).await?;
        Ok(connection)
    }
}

/// Returns whether a broker has refused a declaration only because its administrator has set the
/// thing up: the user may not configure it, or it has other arguments, as a quorum queue does.
fn is_administered(error: &lapin::Error) -> bool {
    let ErrorKind::ProtocolError(error) = error.kind() else { return false };
    let is_unfit = UNFIT_PROPERTIES.iter().any(|it| error.get_message().as_str().contains(it));
    match error.kind() {
        AMQPErrorKind::Soft(AMQPSoftError::ACCESSREFUSED) => true,
        AMQPErrorKind::Soft(AMQPSoftError::PRECONDITIONFAILED) => !is_unfit,
        _ => false,
    }
}

impl Connection {
    /// Runs `declare`, or else makes do with what an administrator has declared. It then calls
    /// `declare` with `true`, which must only check that the thing exists.
    async fn ensure<F: Future<Output = lapin::Result<()>>>(
        &mut self,
        declare: impl Fn(Channel, bool) -> F,
    ) -> lapin::Result<()> {
        let refusal = match declare(self.channel.clone(), false).await {
            Err(error) if is_administered(&error) => error,
            declared => return declared,
        };
        // A refusal closes its channel. Some brokers refuse the check too, which tells nothing.
        let checked = declare(self.connection.create_channel().await?, true).await;
        if checked.is_err_and(|error| !is_administered(&error)) {
            return Err(refusal);
        }
        tracing::info!(%refusal, "using what the broker's administrator has declared");
        self.channel = self.connection.create_channel().await?;
        Ok(())
    }

    /// Makes sure that a durable queue exists, and binds it to `key` if the user may do so. A new
    /// one gets `arguments`.
    ///
    /// # Errors
    /// Fails if the queue is missing and cannot be declared, or is not durable.
    pub async fn ensure_queue(
        &mut self,
        queue: &str,
        arguments: &FieldTable,
        (exchange, key): (&str, &str),
    ) -> lapin::Result<()> {
        let declare = async |channel: Channel, passive| {
            let options = QueueDeclareOptions { durable: true, passive, ..Default::default() };
            channel.queue_declare(queue.into(), options, arguments.clone()).await.map(drop)
        };
        self.ensure(declare).await?;
        let bind = async |channel: Channel, is_check: bool| match is_check {
            // AMQP cannot ask whether a binding exists.
            true => Ok(()),
            false => {
                let (options, none) = Default::default();
                channel.queue_bind(queue.into(), exchange.into(), key.into(), options, none).await
            }
        };
        self.ensure(bind).await
    }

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
        let mut connection = connector.connect("kanjo-node", exchange).await?;
        let (is_durable, key) = (subscription.is_durable(), subscription.filter('.', '*'));
        let (mut limits, none) = (FieldTable::default(), FieldTable::default);
        limits.insert("x-max-length-bytes".into(), AMQPValue::LongLongInt(QUEUE_BYTES_MAX));
        limits.insert("x-overflow".into(), AMQPValue::LongString("reject-publish".into()));
        let queue = if is_durable {
            let name = format!("{exchange}.transactions");
            connection.ensure_queue(&name, &limits, (exchange, &key)).await?;
            connection.channel.basic_qos(WINDOW, Default::default()).await?;
            name.into()
        } else {
            // The broker names a member's queue, because that of its last connection may exist.
            let (channel, key) = (&connection.channel, key.into());
            let options = QueueDeclareOptions { exclusive: true, ..Default::default() };
            let name = channel.queue_declare("".into(), options, limits).await?.name().clone();
            channel
                .queue_bind(name.clone(), exchange.into(), key, Default::default(), none())
                .await?;
            name
        };
        let (channel, connection) = (connection.channel.clone(), Arc::new(connection));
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
