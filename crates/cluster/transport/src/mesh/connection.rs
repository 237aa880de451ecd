//! An established connection: its send queue and its read and write loops.

use super::counters::{Counter, Counters};
use super::{Limits, READ_BYTES, WRITE_BYTES};
use crate::session::{ConnectionError, Decryptor, Encryptor, OutgoingMessage};
use crate::wire::Item;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

/// A queued item with an optional deadline.
pub(super) struct QueuedItem {
    item: Item,
    deadline: Option<Instant>,
}

/// The sending end of a connection's queue, bounded by item count and by bytes.
#[derive(Clone)]
pub(super) struct Queue {
    sender: mpsc::Sender<QueuedItem>,
    bytes: Arc<AtomicUsize>,
    bytes_max: usize,
}

/// The queue is full or the connection is closed.
pub(super) struct QueueFull;

impl Queue {
    pub(super) fn new(limits: &Limits) -> (Self, mpsc::Receiver<QueuedItem>) {
        let (sender, receiver) = mpsc::channel(limits.queue_items.max(1));
        let bytes_max = limits.queue_bytes;
        (Self { sender, bytes: Arc::default(), bytes_max }, receiver)
    }

    /// Enqueues without waiting. An empty queue accepts an item of any size.
    pub(super) fn push(&self, item: Item, deadline: Option<Instant>) -> Result<(), QueueFull> {
        let length = item.body_len();
        let before = self.bytes.fetch_add(length, Ordering::AcqRel);
        let fits = before == 0 || before.saturating_add(length) <= self.bytes_max;
        if fits && self.sender.try_send(QueuedItem { item, deadline }).is_ok() {
            return Ok(());
        }
        self.bytes.fetch_sub(length, Ordering::AcqRel);
        Err(QueueFull)
    }

    /// Enqueues, waiting for a free slot and ignoring the byte limit. Used for responses, whose
    /// number is bounded elsewhere.
    pub(super) async fn push_wait(&self, item: Item) {
        let length = item.body_len();
        self.bytes.fetch_add(length, Ordering::AcqRel);
        if self.sender.send(QueuedItem { item, deadline: None }).await.is_err() {
            self.bytes.fetch_sub(length, Ordering::AcqRel);
        }
    }

    fn release(&self, queued: &QueuedItem) {
        self.bytes.fetch_sub(queued.item.body_len(), Ordering::AcqRel);
    }
}

/// State shared by a connection's read and write loops.
pub(super) struct ConnectionIo<'a> {
    pub(super) counters: &'a Counters,
    pub(super) bytes_in: &'a Counter,
    pub(super) bytes_out: &'a Counter,
    /// The connection is considered dead after this long without a read or a large write.
    pub(super) idle_timeout: Duration,
    began: Instant,
    /// Time of the last large write, in milliseconds since the connection was established.
    wrote_ms: AtomicU64,
}

impl<'a> ConnectionIo<'a> {
    pub(super) fn new(
        counters: &'a Counters,
        bytes: (&'a Counter, &'a Counter),
        idle_timeout: Duration,
    ) -> Self {
        let (bytes_in, bytes_out) = bytes;
        let (began, wrote_ms) = (Instant::now(), AtomicU64::new(0));
        Self { counters, bytes_in, bytes_out, idle_timeout, began, wrote_ms }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    async fn flush(
        &self,
        half: &mut OwnedWriteHalf,
        out: &mut Vec<u8>,
    ) -> Result<(), ConnectionError> {
        half.write_all(out).await?;
        self.bytes_out.add(out.len());
        if out.len() >= WRITE_BYTES {
            self.wrote_ms.store(self.now_ms(), Ordering::Relaxed);
        }
        out.clear();
        Ok(())
    }

    /// Sends queued items until the connection or the queue closes. Items that are queued together
    /// are coalesced into one write.
    pub(super) async fn write(
        &self,
        mut half: OwnedWriteHalf,
        mut encryptor: Encryptor,
        queue: &Queue,
        mut receiver: mpsc::Receiver<QueuedItem>,
    ) -> Result<(), ConnectionError> {
        let mut out = Vec::new();
        while let Some(first) = receiver.recv().await {
            let mut next = Some(first);
            while let Some(queued) = next {
                queue.release(&queued);
                if let Some(item) = self.apply_deadline(queued) {
                    let (head, body) = item.into_parts();
                    let mut message = OutgoingMessage::new(&head, body)?;
                    while !encryptor.encrypt(&mut message, &mut out, WRITE_BYTES)? {
                        self.flush(&mut half, &mut out).await?;
                    }
                }
                next = if out.len() < WRITE_BYTES { receiver.try_recv().ok() } else { None };
            }
            if !out.is_empty() {
                self.flush(&mut half, &mut out).await?;
            }
        }
        Err(ConnectionError::Closed)
    }

    /// Drops an expired request, or sets its TTL to the remaining time.
    fn apply_deadline(&self, queued: QueuedItem) -> Option<Item> {
        let QueuedItem { mut item, deadline } = queued;
        if let (Item::Request { ttl_ms, .. }, Some(deadline)) = (&mut item, deadline) {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                self.counters.expired.increment();
                return None;
            }
            let left_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
            *ttl_ms = left_ms.max(1);
        }
        Some(item)
    }

    /// Passes incoming items to `dispatch` until the connection closes.
    pub(super) async fn read(
        &self,
        mut half: OwnedReadHalf,
        mut decryptor: Decryptor,
        mut dispatch: impl FnMut(Item) -> Result<(), ConnectionError>,
    ) -> Result<(), ConnectionError> {
        loop {
            while let Some(message) = decryptor.take()? {
                dispatch(Item::parse(message)?)?;
            }
            let buffer = decryptor.buffer();
            buffer.reserve(READ_BYTES);
            match timeout(self.idle_timeout, half.read_buf(buffer)).await {
                Ok(Ok(0)) => return Err(ConnectionError::Closed),
                Ok(Ok(count)) => self.bytes_in.add(count),
                Ok(Err(error)) => return Err(error.into()),
                Err(_) if self.is_sending_bulk() => {}
                Err(_) => return Err(ConnectionError::Timeout),
            }
        }
    }

    /// Returns whether a large message is being sent, which may keep the peer too busy to reply.
    fn is_sending_bulk(&self) -> bool {
        let silence_ms = u64::try_from(self.idle_timeout.as_millis()).unwrap_or(u64::MAX);
        let wrote_ms = self.wrote_ms.load(Ordering::Relaxed);
        wrote_ms > 0 && self.now_ms().saturating_sub(wrote_ms) < silence_ms
    }
}

/// Enables `TCP_NODELAY`, and TCP keepalive so that the kernel also detects a dead peer.
pub(super) fn configure_socket(stream: &TcpStream, limits: &Limits) {
    // These options are not needed for correctness, so failures are ignored.
    let _ = stream.set_nodelay(true);
    let socket = socket2::SockRef::from(stream);
    let alive = socket2::TcpKeepalive::new().with_time(limits.idle_timeout);
    let _ = socket.set_tcp_keepalive(&alive);
    #[cfg(target_os = "linux")]
    let _ = socket.set_tcp_user_timeout(Some(limits.idle_timeout));
}
