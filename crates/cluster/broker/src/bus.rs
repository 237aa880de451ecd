//! A [`Bus`] that sends votes and finality announcements through a broker, and everything else
//! over the members' direct connections.
//!
//! ```text
//!  sender ── direct: Open, with a fresh key ───────────────▶ receiver
//!         ── broker: encrypted messages and probes ────────▶
//!         ── direct: Confirm, answered once all have come ─▶
//! ```
//! A *route* leads from one member to another. It is used once a probe has passed, and closes when
//! a confirmation is late. The unconfirmed messages are then sent directly.
//!
//! # Invariants
//! - The broker cannot read, forge, repeat or reorder a message.
//! - The broker cannot lose a message, or delay it by more than twice [`CONFIRM_TIMEOUT`] plus
//!   [`CONFIRM_INTERVAL`]. A message may arrive both ways.

use crate::envelope::{self, Cipher};
use crate::{BODY_BYTES_MAX, Broker, BrokerError, Message, Subscription};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use kanjo_transport::{BoxFuture, Bus, BusError, Handler, Mesh, Rejection, Topic};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

/// The topics that go through the broker.
const TOPICS: [Topic; 2] = [Topic::Votes, Topic::Final];
/// Time within which a receiver must have all messages and say so.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(200);
/// Pause between confirmations.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(100);
/// Delay before a route or the connection is opened again.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Maximum number of a route's unconfirmed messages, and of all unpublished ones.
const QUEUE_MAX: usize = 1_024;

/// A request on [`Topic::Broker`]. Its response is empty.
#[derive(BorshSerialize, BorshDeserialize)]
enum Request {
    /// Replaces the sender's route.
    Open { key: [u8; 32] },
    /// Waits until this many of the route's messages have arrived.
    Confirm { count: u64 },
}

/// The receiving end of the routes. It wraps the handler of the direct connections.
pub struct BrokerHandler {
    inner: Arc<dyn Handler>,
    /// Each sender's cipher, and its count for those who wait.
    routes: Mutex<BTreeMap<u16, (Cipher, watch::Sender<u64>)>>,
}

impl BrokerHandler {
    /// Returns a handler that passes all messages, and all requests but its own, to `inner`.
    #[must_use]
    pub fn new(inner: Arc<dyn Handler>) -> Arc<Self> {
        Arc::new(Self { inner, routes: Mutex::default() })
    }

    /// Returns an envelope's sender and plaintext, if it is the next one on a route.
    fn open(&self, envelope: &[u8]) -> Option<(u16, Bytes)> {
        let ((from, ciphertext), mut routes) = (envelope::split(envelope)?, self.routes.lock());
        let (cipher, count) = routes.get_mut(&from)?;
        let plaintext = cipher.open(ciphertext)?;
        count.send_replace(cipher.count);
        Some((from, plaintext))
    }
}

impl Handler for BrokerHandler {
    fn call(
        &self,
        from: u16,
        topic: Topic,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Rejection>> {
        if topic != Topic::Broker {
            return self.inner.call(from, topic, body);
        }
        let mut routes = self.routes.lock();
        let wanted = borsh::from_slice(&body).map(|request| match request {
            Request::Confirm { count } => count,
            Request::Open { key } => {
                routes.insert(from, (Cipher::new(key), watch::Sender::new(0)));
                0
            }
        });
        let arrived = routes.get(&from).map(|(_, count)| count.subscribe());
        Box::pin(async move {
            let wanted = wanted.map_err(Rejection::new)?;
            let mut arrived = arrived.ok_or_else(|| Rejection::new("the route is not open"))?;
            arrived.wait_for(|count| *count >= wanted).await.map_err(Rejection::new)?;
            Ok(Bytes::new())
        })
    }

    fn message(&self, from: u16, topic: Topic, body: Bytes) {
        self.inner.message(from, topic, body);
    }
}

/// The sending end of a route.
struct Route {
    cipher: Cipher,
    outbox: mpsc::Sender<Message>,
    /// Whether a probe has passed.
    is_proven: bool,
    unconfirmed: Vec<(Topic, Bytes)>,
}

impl Route {
    /// Publishes a message. Returns `false` if the connection is down or congested.
    fn push(&mut self, from: u16, to: u16, plaintext: &[u8]) -> bool {
        let Ok(slot) = self.outbox.try_reserve() else { return false };
        slot.send(Message::to_member(to, self.cipher.seal(from, plaintext)));
        true
    }
}

/// The bus of a member that has a broker.
pub struct BrokerBus {
    me: u16,
    mesh: Arc<Mesh>,
    broker: Arc<Broker>,
    handler: Arc<BrokerHandler>,
    routes: Mutex<BTreeMap<u16, Route>>,
}

impl BrokerBus {
    /// Returns the bus of member `me`, whose `mesh` was started with `handler`. It sends everything
    /// directly until [`Self::run`] has opened routes.
    #[must_use]
    pub fn new(me: u16, mesh: Arc<Mesh>, handler: Arc<BrokerHandler>, broker: Arc<Broker>) -> Self {
        broker.metrics.routes.set(0);
        Self { me, mesh, broker, handler, routes: Mutex::default() }
    }

    /// Keeps the connection and the routes open, until the runtime shuts down.
    pub async fn run(self: Arc<Self>) {
        let mut logged = String::new();
        loop {
            let Err(error) = self.serve(&mut logged).await;
            self.broker.metrics.failures.inc();
            if std::mem::replace(&mut logged, error.to_string()) != logged {
                tracing::warn!(broker = ?self.broker, %error, "votes bypass the broker");
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn serve(self: &Arc<Self>, logged: &mut String) -> Result<Infallible, BrokerError> {
        let (mut publisher, mut inbox) = self.broker.open(Subscription::Member(self.me)).await?;
        logged.clear();
        let (outbox, mut queued) = mpsc::channel(QUEUE_MAX);
        let publishing = async {
            loop {
                let mut batch = Vec::new();
                queued.recv_many(&mut batch, QUEUE_MAX).await;
                publisher.publish(batch).await?;
            }
        };
        let receiving = async {
            loop {
                inbox.receive().await?.into_iter().for_each(|it| self.deliver(it.body));
                // A flood must not keep this thread from the direct connections.
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            ended = publishing => ended,
            ended = receiving => ended,
            never = self.open_routes(outbox) => match never {},
        }
    }

    fn deliver(&self, envelope: Option<Bytes>) {
        let opened = envelope.and_then(|envelope| self.handler.open(&envelope));
        // A removed member still has its key.
        let Some((from, plaintext)) = opened.filter(|it| self.mesh.peer_numbers().contains(&it.0))
        else {
            self.broker.metrics.discarded.inc();
            return;
        };
        // A probe is empty.
        if let Some(topic) = TOPICS.into_iter().find(|it| plaintext.first() == Some(&it.number())) {
            self.broker.metrics.received.inc();
            self.handler.message(from, topic, plaintext.slice(1..));
        }
    }

    /// Keeps opening routes to the members that have none. Only a route's own task removes it.
    async fn open_routes(self: &Arc<Self>, outbox: mpsc::Sender<Message>) -> Infallible {
        loop {
            for to in self.mesh.peer_numbers() {
                let (mut routes, mut key) = (self.routes.lock(), [0; 32]);
                if !routes.contains_key(&to) && getrandom::fill(&mut key).is_ok() {
                    let (cipher, outbox) = (Cipher::new(key), outbox.clone());
                    let route = Route { cipher, outbox, is_proven: false, unconfirmed: Vec::new() };
                    routes.insert(to, route);
                    tokio::spawn(self.clone().run_route(to, key));
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn run_route(self: Arc<Self>, to: u16, key: [u8; 32]) {
        let Err(error) = self.confirm_route(to, key).await;
        // The lock keeps newer messages behind those that are resent.
        let mut routes = self.routes.lock();
        if let Some(route) = routes.remove(&to).filter(|route| route.is_proven) {
            route.unconfirmed.into_iter().for_each(|(topic, body)| self.bypass(to, topic, body));
            self.broker.metrics.routes.dec();
            tracing::warn!(to, %error, "a route through the broker has closed");
        }
    }

    async fn confirm_route(&self, to: u16, key: [u8; 32]) -> Result<Infallible, BusError> {
        self.request(to, &Request::Open { key }).await?;
        loop {
            let probe = |route: &mut Route| {
                route
                    .push(self.me, to, &[])
                    .then_some((route.cipher.count, route.unconfirmed.len()))
            };
            let probed = self.routes.lock().get_mut(&to).and_then(probe);
            let (count, messages) = probed.ok_or(BusError::Closed)?;
            self.request(to, &Request::Confirm { count }).await?;
            if let Some(route) = self.routes.lock().get_mut(&to) {
                route.unconfirmed.drain(..messages);
                if !std::mem::replace(&mut route.is_proven, true) {
                    self.broker.metrics.routes.inc();
                }
            }
            sleep(CONFIRM_INTERVAL).await;
        }
    }

    async fn request(&self, to: u16, request: &Request) -> Result<(), BusError> {
        let Ok(body) = borsh::to_vec(request) else { unreachable!("a vector accepts any write") };
        self.mesh.call(to, Topic::Broker, body.into(), CONFIRM_TIMEOUT).await.map(drop)
    }

    fn bypass(&self, to: u16, topic: Topic, body: Bytes) {
        self.broker.metrics.bypassed.inc();
        self.mesh.send(to, topic, body);
    }
}

impl Bus for BrokerBus {
    fn call(
        &self,
        to: u16,
        topic: Topic,
        body: Bytes,
        ttl: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        self.mesh.call(to, topic, body, ttl)
    }

    fn send(&self, to: u16, topic: Topic, body: Bytes) {
        if !TOPICS.contains(&topic) {
            return self.mesh.send(to, topic, body);
        }
        if let Some(route) = self.routes.lock().get_mut(&to)
            && route.is_proven
            && route.unconfirmed.len() < QUEUE_MAX
            && body.len() < BODY_BYTES_MAX / 2
            && route.push(self.me, to, &[&[topic.number()], &*body].concat())
        {
            return route.unconfirmed.push((topic, body));
        }
        self.bypass(to, topic, body);
    }

    fn publish(&self, topic: Topic, body: Bytes) {
        self.mesh.peer_numbers().into_iter().for_each(|to| self.send(to, topic, body.clone()));
    }

    fn is_transferring_entries(&self) -> bool {
        self.mesh.is_transferring_entries()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Endpoint;
    use kanjo_transport::{MeshConfig, Peer, TransportKey};

    struct Recorder(mpsc::UnboundedSender<Bytes>);

    impl Handler for Recorder {
        fn call(&self, _: u16, _: Topic, _: Bytes) -> BoxFuture<'static, Result<Bytes, Rejection>> {
            unreachable!("only routes make requests")
        }

        fn message(&self, _: u16, _: Topic, body: Bytes) {
            self.0.send(body).unwrap();
        }
    }

    async fn member(me: u16, recorder: Arc<Recorder>) -> (Arc<BrokerBus>, Peer) {
        let (key, handler) = (TransportKey::generate().unwrap(), BrokerHandler::new(recorder));
        let (public, listen, (peers, limits)) =
            (key.public(), "127.0.0.1:0".into(), Default::default());
        let config = MeshConfig { chain: [0; 32], me, key, listen, peers, limits };
        let mesh = Mesh::start(config, handler.clone()).await.unwrap();
        let peer = Peer { number: me, key: public, address: mesh.address().to_string() };
        let endpoint = Endpoint { url: "mqtt://localhost".into(), ..Endpoint::default() };
        let broker = Broker::new(&endpoint, None, "test").unwrap().into();
        (Arc::new(BrokerBus::new(me, mesh, handler, broker)), peer)
    }

    /// The test plays a broker that passes every probe on, but no vote.
    #[tokio::test]
    async fn a_vote_that_the_broker_withholds_arrives_directly() {
        const PROBE_BYTES: usize = 18;
        let ((record, mut recorded), (outbox, mut queued)) =
            (mpsc::unbounded_channel(), mpsc::channel::<Message>(QUEUE_MAX));
        let recorder = Arc::new(Recorder(record));
        let ((sender, first), (receiver, second)) =
            (member(0, recorder.clone()).await, member(1, recorder).await);
        sender.mesh.set_peers(vec![second]);
        receiver.mesh.set_peers(vec![first]);
        tokio::spawn(async move {
            while let Some(Message { body, .. }) = queued.recv().await {
                receiver.deliver(Some(body).filter(|it| it.len() == PROBE_BYTES));
            }
        });
        let metrics = &sender.broker.metrics;
        let vote = async {
            while metrics.routes.get() == 0 {
                sleep(Duration::from_millis(10)).await;
            }
            sender.publish(Topic::Votes, "vote".into());
            assert_eq!(metrics.bypassed.get(), 0, "it went to the broker");
            recorded.recv().await.unwrap()
        };
        tokio::select! {
            vote = tokio::time::timeout(Duration::from_secs(90), vote) => assert_eq!(vote.unwrap(), "vote"),
            never = sender.open_routes(outbox) => match never {},
        }
    }
}
