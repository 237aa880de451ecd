//! Outbound connections: one task per member and traffic class keeps a connection open and
//! reconnects with exponential backoff.

use super::connection::{self, ConnectionIo, Queue, configure_socket};
use super::{PeerState, Shared, TrafficClass};
use crate::bus::BusError;
use crate::session::{CompletedHandshake, ConnectionError, Handshake, Progress, Session};
use crate::wire::Item;
use bytes::Bytes;
use kanjo_runtime::backoff::{Backoff, jitter};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The backoff is reset after a connection has lasted this long.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(5);
/// Maximum number of resolved addresses tried per host name.
const ADDRESSES_MAX: usize = 4;

pub(super) type CallResult = Result<Bytes, BusError>;

/// The outbound connection for one traffic class, or the reason why it is down.
pub(super) struct Lane {
    pub(super) class: TrafficClass,
    connection: Mutex<Option<Arc<Connection>>>,
    down_reason: Mutex<String>,
    /// Notified when the member connects to us, to cut the backoff short.
    pub(super) wake: Notify,
}

impl Lane {
    pub(super) fn new(class: TrafficClass) -> Self {
        let why = Mutex::new("not connected yet".to_owned());
        Self { class, connection: Mutex::new(None), down_reason: why, wake: Notify::new() }
    }

    pub(super) fn connection(&self) -> Option<Arc<Connection>> {
        self.connection.lock().clone()
    }

    pub(super) fn down_reason(&self) -> String {
        self.down_reason.lock().clone()
    }
}

/// An established outbound connection.
pub(super) struct Connection {
    pub(super) queue: Queue,
    pub(super) progress: connection::Progress,
    /// In-flight calls by id; `None` once the connection is closed.
    pending: Mutex<Option<HashMap<u64, oneshot::Sender<CallResult>>>>,
    next_id: AtomicU64,
    /// The id and send time of the ping being timed.
    ping: Mutex<Option<(u64, Instant)>>,
}

/// The reason a call cannot be started.
pub(super) enum CallStartError {
    Closed,
    TooMany,
}

/// An in-flight call, which is deregistered on drop.
pub(super) struct PendingCall {
    pub(super) live: Arc<Connection>,
    pub(super) id: u64,
    /// Lets the queue tell whether the call still exists.
    pub(super) token: Arc<()>,
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        if let Some(pending) = self.live.pending.lock().as_mut() {
            pending.remove(&self.id);
        }
    }
}

impl Connection {
    fn new(queue: Queue) -> Self {
        let pending = Mutex::new(Some(HashMap::new()));
        let progress = connection::Progress::default();
        Self { queue, progress, pending, next_id: AtomicU64::new(0), ping: Mutex::new(None) }
    }

    pub(super) fn begin(
        self: &Arc<Self>,
        calls_max: usize,
    ) -> Result<(PendingCall, oneshot::Receiver<CallResult>), CallStartError> {
        let mut pending = self.pending.lock();
        let open = pending.as_mut().ok_or(CallStartError::Closed)?;
        if open.len() >= calls_max {
            return Err(CallStartError::TooMany);
        }
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = oneshot::channel();
        open.insert(id, sender);
        Ok((PendingCall { live: Arc::clone(self), id, token: Arc::default() }, receiver))
    }

    fn finish(&self, id: u64, answer: CallResult) {
        let sender = self.pending.lock().as_mut().and_then(|pending| pending.remove(&id));
        if let Some(sender) = sender {
            // The caller may have just timed out.
            let _ = sender.send(answer);
        }
    }

    fn dispatch(
        &self,
        item: Item,
        round_trip: impl FnOnce(Duration),
    ) -> Result<(), ConnectionError> {
        match item {
            Item::Response { id, body } => self.finish(id, Ok(body)),
            Item::Refusal { id, text } => self.finish(id, Err(BusError::Refused(text))),
            Item::Pong(id) => {
                let mut ping = self.ping.lock();
                if let Some((_, at)) = ping.take_if(|(waiting, _)| *waiting == id) {
                    round_trip(at.elapsed());
                }
            }
            Item::Welcome
            | Item::Request { .. }
            | Item::Message { .. }
            | Item::Ping(_)
            | Item::Received(_) => {
                return Err(ConnectionError::Record);
            }
        }
        Ok(())
    }

    async fn ping_loop(&self, every: Duration, expiry: Duration) {
        let mut ticks = interval(every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for id in 0..=u64::MAX {
            ticks.tick().await;
            if self.queue.push(Item::Ping(id), None).is_err() {
                continue;
            }
            let mut waiting = self.ping.lock();
            // Keep timing the earlier ping: a round trip can exceed the ping interval.
            if waiting.is_none_or(|(_, since)| since.elapsed() > expiry) {
                *waiting = Some((id, Instant::now()));
            }
        }
    }
}

/// A guard that installs a connection in its lane and removes it however the task ends.
struct LaneGuard<'a> {
    lane: &'a Lane,
    live: Arc<Connection>,
}

impl<'a> LaneGuard<'a> {
    fn new(lane: &'a Lane, queue: Queue) -> Self {
        let live = Arc::new(Connection::new(queue));
        *lane.connection.lock() = Some(Arc::clone(&live));
        Self { lane, live }
    }
}

impl Drop for LaneGuard<'_> {
    fn drop(&mut self) {
        *self.lane.connection.lock() = None;
        // Dropping the senders fails all in-flight calls.
        self.live.pending.lock().take();
    }
}

/// Keeps a lane connected until the task is aborted.
pub(super) async fn maintain(shared: Arc<Shared>, peer: Arc<PeerState>, lane: Arc<Lane>) {
    let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
    loop {
        let error = match connect(&shared, &peer, &lane).await {
            Ok((stream, session)) => {
                let began = Instant::now();
                let error = run(&shared, &peer, &lane, stream, session).await;
                if began.elapsed() >= BACKOFF_RESET_AFTER {
                    backoff.reset();
                }
                error
            }
            Err(error) => error,
        };
        if error.is_protocol_violation() {
            shared.counters.protocol_violations.increment();
        }
        tracing::debug!(member = peer.peer.number, class = ?lane.class, %error, "connection down");
        *lane.down_reason.lock() = error.to_string();
        // Always wait a minimum delay, so that two peers that reject each other do not spin.
        tokio::time::sleep(jitter(BACKOFF_MIN)).await;
        let _ = timeout(jitter(backoff.next_delay()), lane.wake.notified()).await;
    }
}

async fn connect(
    shared: &Shared,
    peer: &PeerState,
    lane: &Lane,
) -> Result<(TcpStream, Session), ConnectionError> {
    // No timeout here: DNS lookups cannot be cancelled, so abandoned ones would pile up.
    let addresses: Vec<_> = lookup_host(&peer.peer.address).await?.take(ADDRESSES_MAX).collect();
    let mut last = ConnectionError::Io(std::io::Error::other("the host name has no address"));
    for address in addresses {
        *peer.dialled.lock() = Some(address.ip().to_canonical());
        let connecting = timeout(shared.limits.handshake_timeout, TcpStream::connect(address));
        let stream = match connecting.await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => {
                last = error.into();
                continue;
            }
            Err(_) => {
                last = ConnectionError::Timeout;
                continue;
            }
        };
        configure_socket(&stream, &shared.limits);
        let handshaking =
            timeout(shared.limits.handshake_timeout, dial_handshake(shared, peer, lane, stream));
        match handshaking.await.unwrap_or(Err(ConnectionError::Timeout)) {
            Ok(done) => return Ok(done),
            Err(error) => last = error,
        }
    }
    Err(last)
}

async fn dial_handshake(
    shared: &Shared,
    peer: &PeerState,
    lane: &Lane,
    mut stream: TcpStream,
) -> Result<(TcpStream, Session), ConnectionError> {
    let greeting = [lane.class.number()];
    let (mut handshake, first) = Handshake::dial(&shared.identity, peer.peer.key, &greeting)?;
    stream.write_all(&first).await?;
    let CompletedHandshake { send, mut session, .. } =
        drive_handshake(&mut stream, &mut handshake).await.map(|end| *end)?;
    stream.write_all(&send).await?;
    loop {
        if let Some(message) = session.decryptor.take()? {
            return match Item::parse(message)? {
                Item::Welcome => Ok((stream, session)),
                _ => Err(ConnectionError::Record),
            };
        }
        if stream.read_buf(session.decryptor.buffer()).await? == 0 {
            return Err(ConnectionError::Closed);
        }
    }
}

/// Drives a handshake to completion. The caller must apply a timeout.
pub(super) async fn drive_handshake(
    stream: &mut TcpStream,
    handshake: &mut Handshake,
) -> Result<Box<CompletedHandshake>, ConnectionError> {
    let mut chunk = [0u8; 1_024];
    loop {
        let count = stream.read(&mut chunk).await?;
        if count == 0 {
            return Err(ConnectionError::Closed);
        }
        match handshake.feed(chunk.get(..count).unwrap_or_default())? {
            Progress::Wait => {}
            Progress::Send(bytes) => stream.write_all(&bytes).await?,
            Progress::Done(end) => return Ok(end),
        }
    }
}

async fn run(
    shared: &Shared,
    peer: &PeerState,
    lane: &Lane,
    stream: TcpStream,
    session: Session,
) -> ConnectionError {
    shared.counters.dialled.increment();
    let (queue, receiver) = Queue::new(&shared.limits);
    let guard = LaneGuard::new(lane, queue);
    let live = &guard.live;
    let (from, to) = stream.into_split();
    let wires = ConnectionIo {
        counters: &shared.counters,
        bytes_in: &peer.bytes_in,
        bytes_out: &peer.bytes_out,
        queue: &live.queue,
        progress: &live.progress,
        class: lane.class,
        is_paced: lane.class == TrafficClass::Append,
        idle_timeout: shared.limits.idle_timeout,
    };
    let Session { encryptor: sealer, decryptor: mut opener } = session;
    opener.set_message_max(lane.class.message_max());
    let measured = |round_trip: Duration| {
        if lane.class == TrafficClass::Control {
            peer.record_round_trip(round_trip);
        }
    };
    let ended = tokio::select! {
        ended = wires.read(from, opener, |item| live.dispatch(item, measured)) => ended,
        ended = wires.write(to, sealer, receiver) => ended,
        () = live.ping_loop(shared.limits.ping_interval, shared.limits.idle_timeout) => Ok(()),
    };
    ended.err().unwrap_or(ConnectionError::Closed)
}
