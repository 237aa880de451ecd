//! The built-in bus: a full mesh of Noise-encrypted TCP connections between all members.
//!
//! ```text
//!   member 0                                             member 1
//!   ┌ lanes to 1 ─┐  control: elect, transfer, votes,    ┌ inbound ───┐
//!   │ queue ▶ task├── notices, final, measures ─────────▶│ dispatcher ├─▶ Handler
//!   │ queue ▶ task├── append ───────────────────────────▶│ dispatcher │
//!   │ queue ▶ task├── bulk: snapshot, fetch ────────────▶│ dispatcher │
//!   └─────────────┘◀── responses and pongs ──────────────└────────────┘
//!                      plus three connections in the other direction, dialled by member 1
//! ```
//!
//! Requests travel on connections that the requester dials. Each traffic class has its own
//! connection to avoid head-of-line blocking: bulk transfers never delay heartbeats, and log
//! entries never delay votes.
//!
//! A call outside the control class is a transfer. It has no deadline, because the speed of the
//! link is unknown: it fails once no bytes have moved on its connection for the idle timeout.
//!
//! # Invariants
//! - The handler is called only for members, with the number that belongs to the authenticated key.
//! - All resources are bounded: in-flight handshakes, inbound connections (one per member and
//!   class), in-flight calls and their bytes in each direction, and queues by items and bytes.
//! - A call to a disconnected member fails immediately.
//! - Any error closes the connection. The dialling side reconnects with exponential backoff.

mod accept;
mod connection;
mod counters;
mod dial;
mod window;

pub use counters::{MetricsSnapshot, TopicSnapshot};

use crate::bus::{BoxFuture, Bus, BusError, Handler, Topic};
use crate::frame::MESSAGE_MAX;
use crate::keys::{TransportKey, TransportPublicKey, is_usable};
use crate::session::{ConnectionError, Identity, PURPOSE_MESH};
use crate::wire::{HEAD_MAX, Item};
use accept::InboundConnections;
use bytes::Bytes;
use connection::Expiry;
use counters::{Counter, Counters};
use dial::{CallStartError, Lane};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{Instant, timeout};

const READ_BYTES: usize = 256 << 10;
const WRITE_BYTES: usize = 256 << 10;
const CONTROL_MAX: usize = 4 << 20;
const LISTEN_BACKLOG: i32 = 4_096;
/// Bounds a transfer from a peer that keeps sending, but never responds. The largest message takes
/// this long at less than 1 Mbit/s.
const TRANSFER_MAX: Duration = Duration::from_secs(600);
/// A longer TTL is cut to this.
const TTL_MAX: Duration = Duration::from_secs(86_400);
/// The time from which a message counts as [slow](Bus::is_transferring_entries) to write.
const SLOW_WRITE: Duration = Duration::from_millis(250);

/// A traffic class, which selects the connection that a topic uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum TrafficClass {
    /// Small, latency-sensitive messages.
    Control = 0,
    /// Raft log entries, in order.
    Append = 1,
    /// Large transfers that tolerate latency.
    Bulk = 2,
}

impl TrafficClass {
    /// All classes, indexed by number.
    pub const ALL: [Self; 3] = [Self::Control, Self::Append, Self::Bulk];

    /// Returns the traffic class of a topic.
    #[must_use]
    pub const fn of(topic: Topic) -> Self {
        match topic {
            Topic::Append => Self::Append,
            Topic::Snapshot
            | Topic::Fetch
            | Topic::Netting
            | Topic::Ring
            | Topic::History
            | Topic::PayeeNames => Self::Bulk,
            Topic::Elect
            | Topic::Transfer
            | Topic::Votes
            | Topic::Notices
            | Topic::Final
            | Topic::Telemetry
            | Topic::Attestation
            | Topic::Ping
            | Topic::Placement
            | Topic::Credentials
            | Topic::SharedSettings
            | Topic::Recovery
            | Topic::Broker => Self::Control,
        }
    }

    /// Returns the maximum body size in bytes.
    #[must_use]
    pub const fn body_max(self) -> usize {
        self.message_max() - HEAD_MAX
    }

    const fn message_max(self) -> usize {
        match self {
            Self::Control => CONTROL_MAX,
            Self::Append | Self::Bulk => MESSAGE_MAX,
        }
    }

    const fn number(self) -> u8 {
        self as u8
    }

    fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}

/// A member's network identity and address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The member number.
    pub number: u16,
    /// The member's public transport key.
    pub key: TransportPublicKey,
    /// The member's `host:port`.
    pub address: String,
}

/// Timeouts and resource limits of a mesh.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Timeout for the TCP connect, and separately for the whole handshake.
    pub handshake_timeout: Duration,
    /// Maximum concurrent inbound handshakes. A further one evicts an older one.
    pub handshakes_max: usize,
    /// Interval between pings.
    pub ping_interval: Duration,
    /// A connection is closed after this long without incoming data. Must exceed two ping
    /// intervals.
    pub idle_timeout: Duration,
    /// Maximum in-flight calls per connection.
    pub calls_max: usize,
    /// Maximum in-flight calls per bulk connection; lower because the responses are large.
    pub bulk_calls_max: usize,
    /// Maximum total request bytes of in-flight inbound calls per connection.
    pub call_bytes: usize,
    /// Maximum queued items per connection.
    pub queue_items: usize,
    /// Maximum queued bytes per connection. A single item may exceed it.
    pub queue_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            handshake_timeout: Duration::from_secs(3),
            handshakes_max: 256,
            ping_interval: Duration::from_secs(1),
            idle_timeout: Duration::from_secs(5),
            calls_max: 256,
            bulk_calls_max: 16,
            call_bytes: 2 * MESSAGE_MAX,
            queue_items: 4_096,
            queue_bytes: MESSAGE_MAX,
        }
    }
}

impl Limits {
    fn calls_max_for(&self, class: TrafficClass) -> usize {
        if class == TrafficClass::Bulk { self.bulk_calls_max } else { self.calls_max }
    }
}

/// Configuration of a mesh.
#[derive(Clone, Debug)]
pub struct MeshConfig {
    /// Chain id of the ledger.
    pub chain: [u8; 32],
    /// This node's member number.
    pub me: u16,
    /// This node's transport key.
    pub key: TransportKey,
    /// The `host:port` to listen on. Port 0 selects a free port.
    pub listen: String,
    /// The members, which may include this node.
    pub peers: Vec<Peer>,
    /// Timeouts and resource limits.
    pub limits: Limits,
}

/// The connection status of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The member's identity and address.
    pub peer: Peer,
    /// Whether each outbound connection is up, in the order of [`TrafficClass::ALL`].
    pub connected: [bool; 3],
    /// The reason why the first disconnected class is down, if any.
    pub why: Option<String>,
    /// Smoothed ping round-trip time; `None` before the first sample.
    pub round_trip_us: Option<u64>,
    /// Encrypted bytes received since the member was added.
    pub bytes_in: u64,
    /// Encrypted bytes sent since the member was added.
    pub bytes_out: u64,
}

/// A member's outbound lanes and statistics.
struct PeerState {
    peer: Peer,
    /// The address that was last dialled, and the one that the member last connected from.
    dialled: Mutex<Option<IpAddr>>,
    connected_from: Mutex<Option<IpAddr>>,
    lanes: [Arc<Lane>; 3],
    bytes_in: Counter,
    bytes_out: Counter,
    /// Smoothed round-trip time; 0 before the first sample.
    round_trip_us: AtomicU64,
    tasks: Mutex<Vec<AbortHandle>>,
}

impl PeerState {
    fn lane(&self, class: TrafficClass) -> &Arc<Lane> {
        let [control, append, bulk] = &self.lanes;
        match class {
            TrafficClass::Control => control,
            TrafficClass::Append => append,
            TrafficClass::Bulk => bulk,
        }
    }

    /// Adds a round-trip sample to the exponential moving average, with weight 1/8.
    fn record_round_trip(&self, round_trip: Duration) {
        let new = u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX).max(1);
        let old = self.round_trip_us.load(Ordering::Relaxed);
        let smooth = if old == 0 { new } else { old - old / 8 + new / 8 };
        self.round_trip_us.store(smooth.max(1), Ordering::Relaxed);
    }

    fn status(&self) -> PeerStatus {
        let connected = TrafficClass::ALL.map(|class| self.lane(class).connection().is_some());
        let down = self.lanes.iter().find(|lane| lane.connection().is_none());
        let round_trip_us = self.round_trip_us.load(Ordering::Relaxed);
        PeerStatus {
            peer: self.peer.clone(),
            connected,
            why: down.map(|lane| lane.down_reason()),
            round_trip_us: (round_trip_us > 0).then_some(round_trip_us),
            bytes_in: self.bytes_in.get(),
            bytes_out: self.bytes_out.get(),
        }
    }

    fn stop(&self) {
        for task in self.tasks.lock().drain(..) {
            task.abort();
        }
    }
}

#[derive(Default)]
struct Peers {
    by_number: BTreeMap<u16, Arc<PeerState>>,
    by_key: HashMap<TransportPublicKey, u16>,
}

/// State shared by all tasks of a mesh.
struct Shared {
    identity: Identity,
    me: u16,
    limits: Limits,
    handler: Arc<dyn Handler>,
    peers: RwLock<Peers>,
    accepted: Mutex<InboundConnections>,
    counters: Counters,
    closed: AtomicBool,
}

/// The built-in bus. Shuts down when dropped or closed.
pub struct Mesh {
    shared: Arc<Shared>,
    runtime: Handle,
    address: SocketAddr,
    /// The listener task; `shut_down` takes it to await it.
    listening: Mutex<Option<JoinHandle<()>>>,
}

impl std::fmt::Debug for Mesh {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Mesh({} on {})", self.shared.me, self.address)
    }
}

impl Mesh {
    /// Starts listening and dials the members. Must be called within a Tokio runtime, on which it
    /// spawns its tasks.
    ///
    /// # Errors
    /// Returns [`ConnectionError::Io`] if the address cannot be bound.
    pub async fn start(
        config: MeshConfig,
        handler: Arc<dyn Handler>,
    ) -> Result<Arc<Self>, ConnectionError> {
        let listener = TcpListener::bind(&config.listen).await?;
        // A flood would overflow the default backlog, and members would wait for retransmissions.
        socket2::SockRef::from(&listener).listen(LISTEN_BACKLOG)?;
        let address = listener.local_addr()?;
        let MeshConfig { chain, me, key, peers, limits, .. } = config;
        let shared = Arc::new(Shared {
            identity: Identity { purpose: PURPOSE_MESH, chain, key },
            me,
            limits,
            handler,
            peers: RwLock::default(),
            accepted: Mutex::default(),
            counters: Counters::default(),
            closed: AtomicBool::new(false),
        });
        let runtime = Handle::current();
        let listening = runtime.spawn(accept::listen(Arc::clone(&shared), listener));
        let listening = Mutex::new(Some(listening));
        let mesh = Arc::new(Self { shared, runtime, address, listening });
        mesh.set_peers(peers);
        Ok(mesh)
    }

    /// Returns the listening address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Replaces the set of members. Connections to unchanged members stay open and all others are
    /// closed.
    ///
    /// If two peers share a key, the lower number wins; if they share a number, the first wins.
    /// This node itself and low-order keys (see [`is_usable`]) are ignored.
    pub fn set_peers(&self, mut wanted: Vec<Peer>) {
        wanted.sort_by_key(|peer| peer.number);
        let own = self.shared.identity.key.public();
        let mut peers = self.shared.peers.write();
        if self.shared.closed.load(Ordering::Acquire) {
            return;
        }
        let mut old = std::mem::take(&mut *peers);
        let mut changed = Vec::new();
        for peer in wanted {
            let known =
                peers.by_key.contains_key(&peer.key) || peers.by_number.contains_key(&peer.number);
            let ourselves = peer.number == self.shared.me || peer.key == own;
            if known || ourselves || !is_usable(&peer.key) {
                continue;
            }
            let number = peer.number;
            peers.by_key.insert(peer.key, number);
            let state = match old.by_number.remove(&number) {
                Some(same) if same.peer == peer => same,
                other => {
                    changed.extend(other);
                    self.start_peer(peer)
                }
            };
            peers.by_number.insert(number, state);
        }
        changed.extend(old.by_number.into_values());
        for removed in &changed {
            removed.stop();
        }
        // An inbound connection holds its member's number and counters, so it must close too.
        let ended =
            |key: &TransportPublicKey| changed.iter().any(|removed| removed.peer.key == *key);
        self.shared.accepted.lock().retain(|key| peers.by_key.contains_key(key) && !ended(key));
    }

    fn start_peer(&self, peer: Peer) -> Arc<PeerState> {
        let state = Arc::new(PeerState {
            peer,
            dialled: Mutex::default(),
            connected_from: Mutex::default(),
            lanes: TrafficClass::ALL.map(|class| Arc::new(Lane::new(class))),
            bytes_in: Counter::default(),
            bytes_out: Counter::default(),
            round_trip_us: AtomicU64::new(0),
            tasks: Mutex::default(),
        });
        let keep = |lane: &Arc<Lane>| {
            let task =
                dial::maintain(Arc::clone(&self.shared), Arc::clone(&state), Arc::clone(lane));
            self.runtime.spawn(task).abort_handle()
        };
        let tasks = state.lanes.iter().map(keep).collect();
        *state.tasks.lock() = tasks;
        state
    }

    /// Returns the numbers of the other members, in ascending order.
    #[must_use]
    pub fn peer_numbers(&self) -> Vec<u16> {
        self.shared.peers.read().by_number.keys().copied().collect()
    }

    /// Returns the connection status of each member, ordered by number.
    #[must_use]
    pub fn peers(&self) -> Vec<PeerStatus> {
        self.shared.peers.read().by_number.values().map(|peer| peer.status()).collect()
    }

    /// Returns a snapshot of the metrics.
    #[must_use]
    pub fn counters(&self) -> MetricsSnapshot {
        self.shared.counters.snapshot()
    }

    /// Closes all connections and stops listening. In-flight calls fail.
    pub fn close(&self) {
        let mut peers = self.shared.peers.write();
        self.shared.closed.store(true, Ordering::Release);
        if let Some(listening) = self.listening.lock().as_ref() {
            listening.abort();
        }
        for peer in peers.by_number.values() {
            peer.stop();
        }
        *peers = Peers::default();
    }

    /// Calls [`Self::close`] and waits until the listening address is released.
    pub async fn shut_down(&self) {
        self.close();
        let listening = self.listening.lock().take();
        if let Some(listening) = listening {
            // The task was aborted, so an error is expected.
            let _ = listening.await;
        }
    }

    fn find(&self, to: u16) -> Result<Arc<PeerState>, BusError> {
        if self.shared.closed.load(Ordering::Acquire) {
            return Err(BusError::Closed);
        }
        let unknown = || BusError::Unreachable { to, why: "not a member of the mesh".to_owned() };
        self.shared.peers.read().by_number.get(&to).cloned().ok_or_else(unknown)
    }

    fn begin_call(
        &self,
        to: u16,
        topic: Topic,
        body: Bytes,
        ttl: Duration,
    ) -> Result<(dial::PendingCall, tokio::sync::oneshot::Receiver<dial::CallResult>), BusError>
    {
        let class = TrafficClass::of(topic);
        if body.len() > class.body_max() {
            return Err(BusError::TooLarge);
        }
        let peer = self.find(to)?;
        let lane = peer.lane(class);
        let unreachable = |why: String| BusError::Unreachable { to, why };
        let live = lane.connection().ok_or_else(|| unreachable(lane.down_reason()))?;
        let (pending, receiver) =
            live.begin(self.shared.limits.calls_max_for(class)).map_err(|error| match error {
                CallStartError::Closed => unreachable("the connection broke".to_owned()),
                CallStartError::TooMany => unreachable("too many calls in flight".to_owned()),
            })?;
        let ttl_ms = u32::try_from(ttl.as_millis()).unwrap_or(u32::MAX);
        let request = Item::Request { id: pending.id, topic: topic.number(), ttl_ms, body };
        let expiry = match class {
            TrafficClass::Control => Expiry::At(Instant::now() + ttl),
            TrafficClass::Append | TrafficClass::Bulk => {
                Expiry::With(Arc::downgrade(&pending.token))
            }
        };
        live.queue
            .push(request, Some(expiry))
            .map_err(|_| unreachable("the queue is full".to_owned()))?;
        Ok((pending, receiver))
    }

    fn send_to(&self, peer: &PeerState, topic: Topic, body: Bytes) {
        let class = TrafficClass::of(topic);
        let counted = self.shared.counters.topic(topic);
        let fits = body.len() <= class.body_max();
        let live = peer.lane(class).connection().filter(|_| fits);
        let item = Item::Message { topic: topic.number(), body };
        match live.map(|live| live.queue.push(item, None)) {
            Some(Ok(())) => counted.sent.increment(),
            Some(Err(_)) | None => counted.dropped.increment(),
        };
    }
}

/// Waits for a response until `ttl` after `began`, or for a transfer until it has not moved for
/// that long.
async fn await_response(
    call: dial::PendingCall,
    mut response: tokio::sync::oneshot::Receiver<dial::CallResult>,
    began: Instant,
    ttl: Duration,
    is_transfer: bool,
) -> Option<dial::CallResult> {
    let mut wait = ttl.saturating_sub(began.elapsed());
    loop {
        let has_moved = call.live.progress.watch();
        match timeout(wait, &mut response).await {
            Ok(response) => return response.ok(),
            Err(_) if is_transfer && has_moved() && began.elapsed() < TRANSFER_MAX => wait = ttl,
            Err(_) => return Some(Err(BusError::Timeout)),
        }
    }
}

impl Bus for Mesh {
    fn call(
        &self,
        to: u16,
        topic: Topic,
        body: Bytes,
        ttl: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        self.shared.counters.topic(topic).called.increment();
        let is_transfer = TrafficClass::of(topic) != TrafficClass::Control;
        let ttl_min = if is_transfer { self.shared.limits.idle_timeout } else { Duration::ZERO };
        let (began, ttl) = (Instant::now(), ttl.max(ttl_min).min(TTL_MAX));
        let begun = self.begin_call(to, topic, body, ttl);
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let answer = match begun {
                Err(error) => Err(error),
                Ok((call, response)) => {
                    let response = await_response(call, response, began, ttl, is_transfer).await;
                    let why = || "the connection broke during the call".to_owned();
                    response.unwrap_or_else(|| Err(BusError::Unreachable { to, why: why() }))
                }
            };
            match &answer {
                Err(BusError::Unreachable { .. }) => shared.counters.unreachable.increment(),
                Err(BusError::Timeout) => shared.counters.timeouts.increment(),
                Err(BusError::Refused(_)) => shared.counters.refused.increment(),
                Err(BusError::TooLarge | BusError::Closed) | Ok(_) => 0,
            };
            answer
        })
    }

    fn send(&self, to: u16, topic: Topic, body: Bytes) {
        match self.find(to) {
            Ok(peer) => self.send_to(&peer, topic, body),
            Err(_) => {
                self.shared.counters.topic(topic).dropped.increment();
            }
        }
    }

    fn publish(&self, topic: Topic, body: Bytes) {
        let peers: Vec<_> = self.shared.peers.read().by_number.values().cloned().collect();
        for peer in peers {
            self.send_to(&peer, topic, body.clone());
        }
    }

    fn is_transferring_entries(&self) -> bool {
        let peers = self.shared.peers.read();
        let lanes = peers.by_number.values().map(|peer| peer.lane(TrafficClass::Append));
        lanes.filter_map(|lane| lane.connection()).any(|it| it.progress.writing_for() > SLOW_WRITE)
    }
}

impl Drop for Mesh {
    fn drop(&mut self) {
        self.close();
    }
}
