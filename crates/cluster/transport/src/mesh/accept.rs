//! Inbound connections: accepts and authenticates members, and dispatches their requests and
//! messages to the handler.
//!
//! Strangers cannot keep a member from connecting. When too many handshakes are in flight, the
//! oldest of the address that has most is closed, and the members' addresses come last.

use super::connection::{ConnectionIo, Queue, configure_socket};
use super::dial::drive_handshake;
use super::{PeerState, Shared, TrafficClass};
use crate::bus::Topic;
use crate::keys::TransportPublicKey;
use crate::session::{ConnectionError, Handshake, Session};
use crate::wire::Item;
use bytes::Bytes;
use kanjo_limits::{ClientId, Lease, Pool};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

/// Delay after a failed `accept`, for example when file descriptors are exhausted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Only one in this many rejections of unknown keys is logged.
const LOG_EVERY: u64 = 1_000;

/// The inbound connections: at most one per member and traffic class.
#[derive(Default)]
pub(super) struct InboundConnections {
    by_key_and_class: HashMap<(TransportPublicKey, TrafficClass), AbortHandle>,
}

impl InboundConnections {
    /// Closes the connections whose key `keep` rejects.
    pub(super) fn retain(&mut self, keep: impl Fn(&TransportPublicKey) -> bool) {
        self.by_key_and_class.retain(|(key, _), handle| {
            let kept = keep(key);
            if !kept {
                handle.abort();
            }
            kept
        });
    }
}

/// Accepts connections until the task is aborted, which also closes all of them.
pub(super) async fn listen(shared: Arc<Shared>, listener: TcpListener) {
    let handshakes_max = shared.limits.handshakes_max;
    let handshakes = Pool::new(handshakes_max, handshakes_max, Arc::default());
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        match listener.accept().await {
            Ok((stream, from)) => {
                let (from, evicted) = (from.ip().to_canonical(), Arc::new(Notify::new()));
                let client = client_at(&shared, from);
                let lease = handshakes.admit(client, 1, Arc::clone(&evicted));
                // The task registers its own abort handle so that a newer connection can replace
                // it.
                let (sender, receiver) = tokio::sync::oneshot::channel();
                let task = serve(Arc::clone(&shared), stream, from, lease, evicted, receiver);
                // Cannot fail: the task is waiting for the handle.
                let _ = sender.send(connections.spawn(task));
                // Under a flood, let the handshakes in flight advance before they are evicted.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

/// Returns the client that a handshake from `address` is charged to.
fn client_at(shared: &Shared, address: IpAddr) -> ClientId {
    let peers = shared.peers.read();
    let is_member = |peer: &Arc<PeerState>| {
        [&peer.dialled, &peer.connected_from].iter().any(|known| *known.lock() == Some(address))
    };
    match peers.by_number.values().any(is_member) {
        true => ClientId::Peer(address.to_string().into()),
        false => ClientId::of_address(address),
    }
}

async fn serve(
    shared: Arc<Shared>,
    stream: TcpStream,
    from: IpAddr,
    lease: Lease,
    evicted: Arc<Notify>,
    abort_handle: tokio::sync::oneshot::Receiver<AbortHandle>,
) {
    configure_socket(&stream, &shared.limits);
    let Ok(abort_handle) = abort_handle.await else { return };
    let handshake = timeout(shared.limits.handshake_timeout, accept_handshake(&shared, stream));
    let outcome = tokio::select! {
        biased;
        () = evicted.notified() => {
            shared.counters.shed_connections.increment();
            return;
        }
        outcome = handshake => outcome,
    };
    drop(lease);
    let outcome = outcome.unwrap_or(Err(ConnectionError::Timeout));
    match outcome {
        Ok((stream, session, key, class)) => {
            let Some(peer) = register(&shared, key, class, abort_handle) else { return };
            *peer.connected_from.lock() = Some(from);
            let error = run(&shared, &peer, class, stream, session).await;
            if error.is_protocol_violation() {
                shared.counters.protocol_violations.increment();
                tracing::warn!(member = peer.peer.number, %error, "closed a connection after a protocol violation");
            }
        }
        Err(ConnectionError::UnknownKey(key)) => {
            let before = shared.counters.unknown_keys.increment();
            if before.is_multiple_of(LOG_EVERY) {
                let key = hex::encode(key);
                tracing::warn!(key, before, "rejected a connection with an unknown key");
            }
        }
        Err(ConnectionError::Timeout) => {
            shared.counters.slow_handshakes.increment();
        }
        Err(_) => {
            shared.counters.failed_handshakes.increment();
        }
    }
}

async fn accept_handshake(
    shared: &Shared,
    mut stream: TcpStream,
) -> Result<(TcpStream, Session, TransportPublicKey, TrafficClass), ConnectionError> {
    let known = shared.peers.read().by_key.keys().copied().collect();
    let mut handshake = Handshake::accept(&shared.identity, known)?;
    let end = drive_handshake(&mut stream, &mut handshake).await?;
    let &[class] = end.greeting.as_slice() else { return Err(ConnectionError::Record) };
    let class = TrafficClass::from_number(class).ok_or(ConnectionError::Record)?;
    Ok((stream, end.session, end.peer, class))
}

/// Looks up the member and registers the connection, replacing its previous one of this class.
fn register(
    shared: &Shared,
    key: TransportPublicKey,
    class: TrafficClass,
    abort_handle: AbortHandle,
) -> Option<Arc<PeerState>> {
    // Hold the lock across lookup and insert, so that a concurrently removed member is not
    // registered.
    let peers = shared.peers.read();
    let peer = peers.by_key.get(&key).and_then(|number| peers.by_number.get(number)).cloned()?;
    let older = shared.accepted.lock().by_key_and_class.insert((key, class), abort_handle);
    if let Some(older) = older {
        if !older.is_finished() {
            shared.counters.replaced.increment();
        }
        older.abort();
    }
    shared.counters.accepted.increment();
    // The member is online, so retry the outbound connections now.
    for lane in &peer.lanes {
        lane.wake.notify_one();
    }
    Some(peer)
}

async fn run(
    shared: &Arc<Shared>,
    peer: &Arc<PeerState>,
    class: TrafficClass,
    stream: TcpStream,
    session: Session,
) -> ConnectionError {
    let (queue, receiver) = Queue::new(&shared.limits);
    queue.push_wait(Item::Welcome).await;
    let (from, to) = stream.into_split();
    let wires = ConnectionIo {
        counters: &shared.counters,
        bytes_in: &peer.bytes_in,
        bytes_out: &peer.bytes_out,
        queue: &queue,
        progress: &super::connection::Progress::default(),
        class,
        is_paced: class == TrafficClass::Bulk,
        idle_timeout: shared.limits.idle_timeout * 2,
    };
    let Session { encryptor: sealer, decryptor: mut opener } = session;
    opener.set_message_max(class.message_max());
    let mut dispatcher = Dispatcher {
        shared: Arc::clone(shared),
        from: peer.peer.number,
        class,
        queue: queue.clone(),
        calls: JoinSet::new(),
        bytes: Arc::default(),
    };
    let ended = tokio::select! {
        ended = wires.read(from, opener, |item| dispatcher.dispatch(item)) => ended,
        ended = wires.write(to, sealer, receiver) => ended,
    };
    ended.err().unwrap_or(ConnectionError::Closed)
}

/// Dispatches one connection's items to the handler. Dropping it cancels the in-flight calls.
struct Dispatcher {
    shared: Arc<Shared>,
    from: u16,
    class: TrafficClass,
    queue: Queue,
    calls: JoinSet<()>,
    /// Total request bytes of the in-flight calls.
    bytes: Arc<AtomicUsize>,
}

/// Counts a request's bytes against the limit until dropped.
struct Permit(Arc<AtomicUsize>, usize);

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::AcqRel);
    }
}

impl Dispatcher {
    fn dispatch(&mut self, item: Item) -> Result<(), ConnectionError> {
        match item {
            Item::Request { id, topic, ttl_ms, body } => {
                let ttl = Duration::from_millis(u64::from(ttl_ms));
                self.call(id, topic, ttl, body);
            }
            Item::Message { topic, body } => {
                // Ignore unknown topics, which may come from a newer version.
                if let Some(topic) = self.topic(topic) {
                    self.shared.counters.topic(topic).received.increment();
                    self.shared.handler.message(self.from, topic, body);
                }
            }
            Item::Ping(id) => {
                // If the queue is full, the queued traffic already proves liveness.
                let _ = self.queue.push(Item::Pong(id), None);
            }
            Item::Welcome
            | Item::Response { .. }
            | Item::Refusal { .. }
            | Item::Pong(_)
            | Item::Received(_) => {
                return Err(ConnectionError::Record);
            }
        }
        Ok(())
    }

    /// Accepts only topics of this connection's class, so that bulk traffic cannot delay votes.
    fn topic(&self, number: u8) -> Option<Topic> {
        Topic::from_number(number).filter(|topic| TrafficClass::of(*topic) == self.class)
    }

    fn call(&mut self, id: u64, topic: u8, ttl: Duration, body: Bytes) {
        while self.calls.try_join_next().is_some() {}
        let Some(topic) = self.topic(topic) else {
            return self.refuse(id, "unknown topic");
        };
        let limits = &self.shared.limits;
        let length = body.len();
        let before = self.bytes.fetch_add(length, Ordering::AcqRel);
        let held = Permit(Arc::clone(&self.bytes), length);
        let too_many = self.calls.len() >= limits.calls_max_for(self.class);
        if too_many || (before > 0 && before.saturating_add(length) > limits.call_bytes) {
            self.shared.counters.busy.increment();
            return self.refuse(id, "too many calls in flight");
        }
        self.shared.counters.topic(topic).received.increment();
        let response = self.shared.handler.call(self.from, topic, body);
        let (shared, queue, body_max) =
            (Arc::clone(&self.shared), self.queue.clone(), self.class.body_max());
        let is_transfer = self.class != TrafficClass::Control;
        self.calls.spawn(async move {
            let _held = held;
            let item = match timeout(ttl, response).await {
                Ok(Ok(body)) if body.len() > body_max => {
                    Item::refusal(id, "the response is too large".to_owned())
                }
                Ok(Ok(body)) => Item::Response { id, body },
                Ok(Err(rejection)) => Item::refusal(id, rejection.to_string()),
                Err(_) => {
                    shared.counters.expired.increment();
                    if !is_transfer {
                        return;
                    }
                    // The caller would wait for as long as other transfers move.
                    Item::refusal(id, "the request took too long".to_owned())
                }
            };
            queue.push_wait(item).await;
        });
    }

    fn refuse(&self, id: u64, why: &str) {
        // If the queue is full, the caller times out instead.
        let _ = self.queue.push(Item::refusal(id, why.to_owned()), None);
    }
}
