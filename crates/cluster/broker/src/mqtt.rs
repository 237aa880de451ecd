//! MQTT 5. Earlier versions have no reason codes, so their brokers acknowledge even a message that
//! they refuse.
//!
//! The transaction queue is a persistent session, which members take over from each other by
//! connecting with its client identifier (MQTT 5.0, section 3.1.4).

use crate::session::{ReadTask, WINDOW};
use crate::{Address, BrokerError, Delivery, Login, Message, SettingError, Subscription};
use rumqttc::v5::mqttbytes::QoS;
use rumqttc::v5::mqttbytes::v5::{
    Filter, Packet, PubAckReason, Publish, PublishProperties, RetainForwardRule,
    SubscribeReasonCode,
};
use rumqttc::v5::{AsyncClient, Event, EventLoop, MqttOptions};
use rumqttc::{NetworkOptions, TlsConfiguration, Transport};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The URL scheme, with its default ports without and with TLS.
pub const SCHEME: (&str, u16, u16) = ("mqtt", 1883, 8883);
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// The broker drops a larger packet, so that its sender gets no receipt.
const PACKET_BYTES_MAX: u32 = 4 << 20;
/// Upper bound of a published packet's size without its body and correlation data.
const OVERHEAD_BYTES: usize = 256;

/// Returns the options of a connection, still without a client identifier.
///
/// # Errors
/// Fails if the URL has a path or a query.
pub fn options(address: Address, login: Option<&Login>) -> Result<MqttOptions, SettingError> {
    if !matches!(address.url.path(), "" | "/") || address.url.query().is_some() {
        return Err(SettingError::Invalid("an MQTT URL has no path; topics are set separately"));
    }
    let mut options = MqttOptions::new("", address.host, address.port);
    let mut network = NetworkOptions::new();
    network.set_tcp_nodelay(true);
    options.set_network_options(network);
    if let Some(login) = login {
        options.set_credentials(&login.user, login.password.as_str());
    }
    if address.is_tls {
        options.set_transport(Transport::Tls(TlsConfiguration::Rustls(Arc::new(address.tls))));
    }
    Ok(options)
}

pub(crate) struct Publisher {
    client: AsyncClient,
    namespace: String,
    qos: QoS,
    /// The size of the largest packet that the broker accepts.
    limit: usize,
    /// Whether the broker accepted each request: first the subscription, then every message.
    confirms: mpsc::Receiver<bool>,
}

impl Publisher {
    pub(crate) async fn open(
        mut options: MqttOptions,
        namespace: &str,
        subscription: Subscription,
        deliveries: mpsc::Sender<Delivery>,
        task: &mut ReadTask,
    ) -> Result<Self, BrokerError> {
        let (id, qos) = match subscription {
            Subscription::Member(n) => (format!("{namespace}.member-{n}"), QoS::AtMostOnce),
            Subscription::Transactions => (format!("{namespace}.transactions"), QoS::AtLeastOnce),
        };
        options.set_client_id(id).set_keep_alive(KEEP_ALIVE).set_manual_acks(true);
        options.set_receive_maximum(Some(WINDOW)).set_max_packet_size(Some(PACKET_BYTES_MAX));
        options.set_outgoing_inflight_upper_limit(WINDOW);
        if subscription.is_durable() {
            options.set_clean_start(false).set_session_expiry_interval(Some(u32::MAX));
        }
        let (client, mut events) = AsyncClient::new(options, WINDOW.into());
        // The first poll connects.
        let Event::Incoming(Packet::ConnAck(accepted)) = events.poll().await.map_err(Box::new)?
        else {
            return Err(BrokerError::Protocol("the first packet is not CONNACK"));
        };
        let limit =
            accepted.properties.and_then(|it| it.max_packet_size).unwrap_or(u32::MAX) as usize;
        let (confirm, mut confirms) = mpsc::channel(WINDOW.into());
        task.spawn(read(events, deliveries, confirm));
        let mut filter = Filter::new(format!("{namespace}/{}", subscription.filter('/', '+')), qos);
        filter.retain_forward_rule = RetainForwardRule::Never;
        client.subscribe_many([filter]).await.map_err(|_| BrokerError::Closed)?;
        match confirms.recv().await.ok_or(BrokerError::Closed)? {
            true => Ok(Self { client, namespace: namespace.to_owned(), qos, limit, confirms }),
            false => Err(BrokerError::Subscription),
        }
    }

    pub(crate) async fn publish(&mut self, mut messages: Vec<Message>) -> Result<u64, BrokerError> {
        // Sending a larger packet would end the connection, again after every redelivery.
        let size = |it: &Message| it.body.len() + it.correlation.as_ref().map_or(0, |id| id.len());
        let oversized = messages.extract_if(.., |it| size(it) + OVERHEAD_BYTES > self.limit);
        let mut rejected = oversized.count() as u64;
        let expected = if self.qos == QoS::AtMostOnce { 0 } else { messages.len() };
        for Message { topic: (kind, name), correlation: correlation_data, body } in messages {
            let properties = PublishProperties { correlation_data, ..Default::default() };
            let topic = format!("{}/{kind}/{name}", self.namespace);
            let sent =
                self.client.publish_with_properties(topic, self.qos, false, body, properties);
            sent.await.map_err(|_| BrokerError::Closed)?;
        }
        for _ in 0..expected {
            rejected += u64::from(!self.confirms.recv().await.ok_or(BrokerError::Closed)?);
        }
        Ok(rejected)
    }

    pub(crate) async fn acknowledge(&self, tag: u64) -> Result<(), BrokerError> {
        // A message with QoS 0 has no packet identifier.
        let Ok(pkid @ 1..) = u16::try_from(tag) else { return Ok(()) };
        let packet = Publish { qos: QoS::AtLeastOnce, pkid, ..Publish::default() };
        self.client.ack(&packet).await.map_err(|_| BrokerError::Closed)
    }
}

/// Drives the connection. It never waits for the consumer, which may be waiting for a confirmation.
async fn read(
    mut events: EventLoop,
    deliveries: mpsc::Sender<Delivery>,
    confirms: mpsc::Sender<bool>,
) -> Result<(), BrokerError> {
    let overflow = || BrokerError::Protocol("too many unacknowledged packets");
    loop {
        let Event::Incoming(packet) = events.poll().await.map_err(Box::new)? else { continue };
        let is_accepted = match packet {
            Packet::SubAck(it) => matches!(*it.return_codes, [SubscribeReasonCode::Success(_)]),
            Packet::PubAck(it) => it.reason == PubAckReason::Success,
            // QoS 0 has no flow control, so it must leave the window to QoS 1.
            Packet::Publish(it) => {
                let (delivery, has_room) = (delivery(&it)?, deliveries.capacity() > WINDOW.into());
                if has_room || it.qos != QoS::AtMostOnce {
                    deliveries.try_send(delivery).map_err(|_| overflow())?;
                }
                continue;
            }
            _ => continue,
        };
        confirms.try_send(is_accepted).map_err(|_| overflow())?;
    }
}

fn delivery(packet: &Publish) -> Result<Delivery, BrokerError> {
    let properties = packet.properties.as_ref();
    // The library would store the topic of every alias.
    if properties.is_some_and(|it| it.topic_alias.is_some()) {
        return Err(BrokerError::Protocol("a topic alias that was not negotiated"));
    }
    let topic = String::from_utf8_lossy(&packet.topic);
    let client = topic.rsplit_once('/').map_or("", |(_, last)| last);
    let correlation = properties.and_then(|it| it.correlation_data.as_deref());
    Ok(Delivery::new(packet.pkid.into(), client, correlation, &packet.payload))
}
