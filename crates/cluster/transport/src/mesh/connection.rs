//! An established connection: its send queue and its read and write loops.

use super::counters::{Counter, Counters};
use super::window::{REPORT_BYTES, Window};
use super::{Limits, READ_BYTES, TrafficClass, WRITE_BYTES};
use crate::session::{ConnectionError, Decryptor, Encryptor, OutgoingMessage};
use crate::wire::Item;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

/// When a queued request is no longer worth sending.
pub(super) enum Expiry {
    At(Instant),
    /// Once its caller has given up.
    With(Weak<()>),
}

/// A queued item.
pub(super) struct QueuedItem {
    item: Item,
    expiry: Option<Expiry>,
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
    pub(super) fn push(&self, item: Item, expiry: Option<Expiry>) -> Result<(), QueueFull> {
        let length = item.body_len();
        let before = self.bytes.fetch_add(length, Ordering::AcqRel);
        let fits = before == 0 || length == 0 || before.saturating_add(length) <= self.bytes_max;
        if fits && self.sender.try_send(QueuedItem { item, expiry }).is_ok() {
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
        if self.sender.send(QueuedItem { item, expiry: None }).await.is_err() {
            self.bytes.fetch_sub(length, Ordering::AcqRel);
        }
    }

    fn release(&self, queued: &QueuedItem) {
        self.bytes.fetch_sub(queued.item.body_len(), Ordering::AcqRel);
    }
}

/// The progress of a connection.
#[derive(Default)]
pub(super) struct Progress {
    window: watch::Sender<Window>,
    read: AtomicU64,
    /// Since when the message that is being written has been.
    writing_since: Mutex<Option<Instant>>,
}

impl Progress {
    /// Returns a function that tells whether more than pings has moved since this call.
    pub(super) fn watch(&self) -> impl Fn() -> bool {
        let moved = || {
            let window = self.window.borrow();
            window.sent + window.delivered + self.read.load(Ordering::Relaxed)
        };
        let before = moved();
        move || moved() >= before + REPORT_BYTES
    }

    /// Returns for how long the current message has been being written.
    pub(super) fn writing_for(&self) -> Duration {
        self.writing_since.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// State shared by a connection's read and write loops.
pub(super) struct ConnectionIo<'a> {
    pub(super) counters: &'a Counters,
    pub(super) bytes_in: &'a Counter,
    pub(super) bytes_out: &'a Counter,
    pub(super) queue: &'a Queue,
    pub(super) progress: &'a Progress,
    pub(super) class: TrafficClass,
    /// Whether this end keeps to its [`Window`]. Only the end that sends the large messages does:
    /// if both waited in the middle of one, neither could report what it has received.
    pub(super) is_paced: bool,
    /// The connection is considered dead after this long without a read or other progress.
    pub(super) idle_timeout: Duration,
}

impl ConnectionIo<'_> {
    async fn flush(
        &self,
        half: &mut OwnedWriteHalf,
        out: &mut Vec<u8>,
    ) -> Result<(), ConnectionError> {
        let (mut rest, mut window) = (out.as_slice(), self.progress.window.subscribe());
        while !rest.is_empty() {
            let room = match self.is_paced {
                true => window.wait_for(|it| it.room() > 0).await.map_or(0, |it| it.room()),
                false => u64::MAX,
            };
            let piece;
            (piece, rest) = rest.split_at(rest.len().min(room.try_into().unwrap_or(usize::MAX)));
            self.progress.window.send_modify(|it| it.on_sent(piece.len(), Instant::now()));
            half.write_all(piece).await?;
        }
        self.bytes_out.add(out.len());
        out.clear();
        Ok(())
    }

    /// Sends queued items until the connection or the queue closes. Items that are queued together
    /// are coalesced into one write.
    pub(super) async fn write(
        &self,
        mut half: OwnedWriteHalf,
        mut encryptor: Encryptor,
        mut receiver: mpsc::Receiver<QueuedItem>,
    ) -> Result<(), ConnectionError> {
        let mut out = Vec::new();
        while let Some(first) = receiver.recv().await {
            let mut next = Some(first);
            *self.progress.writing_since.lock() = Some(Instant::now());
            while let Some(queued) = next {
                self.queue.release(&queued);
                if let Some(item) = self.apply_expiry(queued) {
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
            *self.progress.writing_since.lock() = None;
        }
        Err(ConnectionError::Closed)
    }

    /// Drops an expired request, or sets its TTL to the remaining time.
    fn apply_expiry(&self, QueuedItem { mut item, expiry }: QueuedItem) -> Option<Item> {
        let is_expired = match (&mut item, expiry) {
            (Item::Request { ttl_ms, .. }, Some(Expiry::At(deadline))) => {
                let left = deadline.saturating_duration_since(Instant::now());
                *ttl_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1);
                left.is_zero()
            }
            (_, Some(Expiry::With(caller))) => caller.strong_count() == 0,
            (_, Some(Expiry::At(_)) | None) => false,
        };
        self.counters.expired.add(usize::from(is_expired));
        (!is_expired).then_some(item)
    }

    /// Passes incoming items to `dispatch` until the connection closes.
    pub(super) async fn read(
        &self,
        mut half: OwnedReadHalf,
        mut decryptor: Decryptor,
        mut dispatch: impl FnMut(Item) -> Result<(), ConnectionError>,
    ) -> Result<(), ConnectionError> {
        let (mut read, mut reported) = (0, 0);
        loop {
            while let Some(message) = decryptor.take()? {
                match Item::parse(message)? {
                    Item::Received(total) => {
                        let now = Instant::now();
                        self.progress.window.send_modify(|it| it.on_delivered(total, now));
                    }
                    item => dispatch(item)?,
                }
            }
            let (buffer, has_moved) = (decryptor.buffer(), self.progress.watch());
            buffer.reserve(READ_BYTES);
            let count = match timeout(self.idle_timeout, half.read_buf(buffer)).await {
                Ok(Ok(0)) => return Err(ConnectionError::Closed),
                Ok(count) => count?,
                // Pings wait behind a large message.
                Err(_) if has_moved() => continue,
                Err(_) => return Err(ConnectionError::Timeout),
            };
            self.bytes_in.add(count);
            read += count as u64;
            self.progress.read.store(read, Ordering::Relaxed);
            if self.class != TrafficClass::Control
                && read >= reported + REPORT_BYTES
                && self.queue.push(Item::Received(read), None).is_ok()
            {
                reported = read;
            }
        }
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
