//! MQTT 5 with QoS 1.

use super::{BrokerOptions, NAME_BYTES_MAX};
use crate::RelayError;
use crate::error::{Failure, random};
use crate::message::Message;
use kanjo_broker::Address;
use rumqttc::Outgoing;
use rumqttc::v5::mqttbytes::QoS;
use rumqttc::v5::mqttbytes::v5::{Packet, PubAckReason, PublishProperties};
use rumqttc::v5::{AsyncClient, Event, EventLoop, MqttOptions};
use std::time::{Duration, Instant};

/// The keep-alive interval. An idle relay sends no pings, and reconnects after this time instead.
const KEEP_ALIVE: Duration = Duration::from_secs(60);

struct Session {
    client: AsyncClient,
    events: EventLoop,
    used_at: Instant,
}

pub(super) struct Mqtt {
    options: MqttOptions,
    broker: BrokerOptions,
    prefix: String,
    session: Option<Session>,
}

impl Mqtt {
    pub(super) fn new(
        address: Address,
        broker: BrokerOptions,
        prefix: String,
    ) -> Result<Self, RelayError> {
        let mut options = kanjo_broker::mqtt::options(address, broker.login.as_ref())?;
        let is_reserved = |c: char| c.is_control() || "+#".contains(c);
        if !(1..=NAME_BYTES_MAX).contains(&prefix.len()) || prefix.contains(is_reserved) {
            return Err(RelayError::Setting("a topic prefix has 1 to 200 bytes, without + or #"));
        }
        // With one id for all its connections, the broker ends an old one when the next begins.
        let id = format!("kanjo{:016x}", u64::from_le_bytes(random()?));
        options.set_client_id(id).set_keep_alive(KEEP_ALIVE);
        options.set_outgoing_inflight_upper_limit(broker.in_flight.get());
        Ok(Self { options, broker, prefix, session: None })
    }

    fn topic(&self, message: &Message) -> String {
        format!("{}/{}", self.prefix, message.topic('/'))
    }

    pub(super) async fn send(&mut self, messages: &[Message]) -> Result<u64, Failure> {
        let (client, mut events) = match self.session.take() {
            Some(session) if session.used_at.elapsed() < KEEP_ALIVE => {
                (session.client, session.events)
            }
            _ => AsyncClient::new(self.options.clone(), self.broker.in_flight.get().into()),
        };
        for message in messages {
            let properties = PublishProperties {
                content_type: Some("application/json".to_owned()),
                user_properties: vec![("message-id".to_owned(), message.id())],
                ..PublishProperties::default()
            };
            let (topic, body) = (self.topic(message), message.body.clone());
            client.try_publish_with_properties(topic, QoS::AtLeastOnce, false, body, properties)?;
        }
        let mut discarded = 0;
        // A broker acknowledges messages in the order in which it received them.
        for message in messages {
            match next_acknowledgement(&mut events).await? {
                PubAckReason::Success => {}
                PubAckReason::NoMatchingSubscribers => {
                    self.broker.unroutable("subscriber", &self.topic(message))?;
                    discarded += 1;
                }
                reason => {
                    return Err(Failure::new(format!("the broker rejected a message: {reason:?}")));
                }
            }
        }
        self.session = Some(Session { client, events, used_at: Instant::now() });
        Ok(discarded)
    }

    pub(super) async fn close(&mut self) {
        let Some(Session { client, mut events, .. }) = self.session.take() else { return };
        if client.try_disconnect().is_ok() {
            while events.poll().await.is_ok_and(|it| it != Event::Outgoing(Outgoing::Disconnect)) {}
        }
    }
}

async fn next_acknowledgement(events: &mut EventLoop) -> Result<PubAckReason, Failure> {
    loop {
        if let Event::Incoming(Packet::PubAck(acknowledgement)) = events.poll().await? {
            return Ok(acknowledgement.reason);
        }
    }
}
