//! Message framing: reads client messages within size, memory and time limits.
//!
//! Small messages go through a small buffer. A larger message first reserves memory from a budget
//! shared by all clients, and releases it when the next message is requested.

use crate::message::{self, BadMessage, FIRST_BYTES_MAX, StartupRequest};
use bytes::{Buf as _, Bytes, BytesMut};
use pgwire::messages::PgWireFrontendMessage as Message;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Messages up to this size do not reserve from the memory budget.
pub const SMALL_BYTES: usize = 16 << 10;
/// Timeout for receiving the rest of a message after its header, and for reserving memory for it.
const MESSAGE_TIME_MAX: Duration = Duration::from_secs(30);

/// A message could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The connection failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The message is invalid.
    #[error(transparent)]
    Bad(#[from] BadMessage),
}

/// A memory budget, shared by all clients, for their messages and the data retained from them.
#[derive(Debug, Clone)]
pub struct MemoryBudget {
    kibibytes: Arc<Semaphore>,
}

/// A reservation from the [`MemoryBudget`], released on drop.
#[derive(Debug)]
pub struct MemoryPermit(#[allow(dead_code)] OwnedSemaphorePermit); // Held for its `Drop`.

impl MemoryBudget {
    /// Creates a budget of `bytes` bytes.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        Self { kibibytes: Arc::new(Semaphore::new((bytes >> 10).min(Semaphore::MAX_PERMITS))) }
    }

    fn kibibytes(bytes: usize) -> u32 {
        u32::try_from(bytes.div_ceil(1 << 10)).unwrap_or(u32::MAX)
    }

    /// Reserves `bytes` bytes, or returns `None` if the budget has too little left.
    #[must_use]
    pub fn try_reserve(&self, bytes: usize) -> Option<MemoryPermit> {
        let part = Arc::clone(&self.kibibytes).try_acquire_many_owned(Self::kibibytes(bytes));
        part.ok().map(MemoryPermit)
    }

    /// Reserves `bytes` bytes, waiting up to `MESSAGE_TIME_MAX` for other reservations to be
    /// released.
    async fn reserve(&self, bytes: usize) -> Option<MemoryPermit> {
        let part = Arc::clone(&self.kibibytes).acquire_many_owned(Self::kibibytes(bytes));
        timeout(MESSAGE_TIME_MAX, part).await.ok()?.ok().map(MemoryPermit)
    }
}

/// A reader for the messages that follow the startup message.
pub struct Incoming<R> {
    from: R,
    buffer: BytesMut,
    bytes_max: usize,
    budget: MemoryBudget,
    permit: Option<MemoryPermit>,
}

impl<R: AsyncRead + Unpin> Incoming<R> {
    /// Creates a reader that accepts messages of up to `bytes_max` bytes.
    pub fn new(from: R, bytes_max: usize, budget: MemoryBudget) -> Self {
        Self { from, buffer: BytesMut::new(), bytes_max, budget, permit: None }
    }

    /// Sets the size limit for subsequent messages.
    pub fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    /// Reads until the buffer holds `bytes` bytes. Returns `false` at the end of the stream.
    async fn fill(&mut self, bytes: usize) -> io::Result<bool> {
        while self.buffer.len() < bytes {
            self.buffer.reserve(SMALL_BYTES);
            if self.from.read_buf(&mut self.buffer).await? == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether [`Incoming::next`] can return without reading.
    #[must_use]
    pub fn has_message(&self) -> bool {
        let length = self.buffer.get(1..5).map(|mut length| length.get_u32() as usize);
        length.is_some_and(|length| self.buffer.len() > length)
    }

    /// Reads ahead what has arrived, up to [`SMALL_BYTES`], and returns whether the stream ends
    /// there. It does not wait.
    pub fn is_closed(&mut self) -> bool {
        let filled = pin!(self.fill(SMALL_BYTES)).poll(&mut Context::from_waker(Waker::noop()));
        matches!(filled, Poll::Ready(Ok(false) | Err(_)))
    }

    /// Returns the next message, or `None` at the end of the stream.
    ///
    /// # Errors
    /// Returns [`ReadError`] on an I/O error or an invalid message. Reading can continue after a
    /// non-fatal error.
    pub async fn next(&mut self) -> Result<Option<Message>, ReadError> {
        self.permit = None;
        if !self.fill(5).await? {
            return Ok(None);
        }
        let (kind, length) = (self.buffer.get_u8(), self.buffer.get_u32());
        if !message::is_known(kind) {
            let message = format!("invalid frontend message type {kind}");
            return Err(BadMessage::fatal("08P01", message).into());
        }
        let length = (length as usize).checked_sub(4);
        let length = length.ok_or_else(|| BadMessage::fatal("08P01", "invalid message length"))?;
        if length > self.bytes_max {
            let message =
                format!("message of {length} bytes exceeds the limit of {} bytes", self.bytes_max);
            return Err(BadMessage::fatal("54000", message).into());
        }
        let body = if self.buffer.len() >= length {
            self.buffer.split_to(length).freeze()
        } else {
            let arrived = timeout(MESSAGE_TIME_MAX, self.body(length)).await;
            arrived.map_err(|_| {
                BadMessage::fatal("08P01", "timed out waiting for the rest of a message")
            })??
        };
        Ok(Some(message::decode(kind, body)?))
    }

    async fn body(&mut self, length: usize) -> Result<Bytes, ReadError> {
        let cut = || io::Error::from(io::ErrorKind::UnexpectedEof);
        if length <= SMALL_BYTES {
            return match self.fill(length).await? {
                true => Ok(self.buffer.split_to(length).freeze()),
                false => Err(cut().into()),
            };
        }
        let part = self.budget.reserve(length).await;
        let full = "out of memory for client messages; try again";
        self.permit = Some(part.ok_or_else(|| BadMessage::fatal("53200", full))?);
        // A separate allocation, so that the shared buffer does not keep this memory alive.
        let mut body = BytesMut::with_capacity(length);
        body.extend_from_slice(&self.buffer.split());
        while body.len() < length {
            let left = (length - body.len()) as u64;
            if (&mut self.from).take(left).read_buf(&mut body).await? == 0 {
                return Err(cut().into());
            }
        }
        Ok(body.freeze())
    }
}

/// Reads a startup-phase message, or returns `None` if the client sent nothing.
///
/// Never reads past the message, so plaintext sent before the TLS handshake cannot be mistaken for
/// encrypted data.
///
/// # Errors
/// Returns [`ReadError`] on an I/O error or an invalid message.
pub async fn first(
    from: &mut (impl AsyncRead + Unpin),
) -> Result<Option<StartupRequest>, ReadError> {
    let length = match from.read_u32().await {
        Ok(length) => length as usize,
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let body = length.checked_sub(4).filter(|body| (4..=FIRST_BYTES_MAX).contains(body));
    let body =
        body.ok_or_else(|| BadMessage::fatal("08P01", "invalid length of startup packet"))?;
    let mut bytes = vec![0; body];
    from.read_exact(&mut bytes).await?;
    Ok(Some(message::decode_first(bytes.into())?))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // Tests may unwrap.
mod tests {
    use super::*;

    fn framed(kind: u8, body: &[u8]) -> Vec<u8> {
        let length = u32::try_from(body.len() + 4).unwrap();
        [&[kind][..], &length.to_be_bytes(), body].concat()
    }

    #[tokio::test]
    async fn messages_of_all_sizes_are_read_in_order() {
        let long = format!("SELECT '{}'\0", "x".repeat(100_000));
        let sent = [
            framed(b'Q', b"SELECT 1\0"),
            framed(b'Q', long.as_bytes()),
            framed(b'Q', b"broken"),
            framed(b'S', b""),
        ];
        let budget = MemoryBudget::new(1 << 20);
        let bytes = sent.concat();
        let mut incoming = Incoming::new(bytes.as_slice(), 1 << 20, budget.clone());
        assert!(matches!(incoming.next().await, Ok(Some(Message::Query(_)))));
        let Ok(Some(Message::Query(query))) = incoming.next().await else {
            unreachable!("expected a Query message")
        };
        assert_eq!(query.query.len(), long.len() - 1);
        assert!(
            budget.try_reserve((1 << 20) - 50_000).is_none(),
            "memory is reserved for the message"
        );
        assert!(matches!(incoming.next().await, Err(ReadError::Bad(bad)) if !bad.is_fatal));
        assert!(matches!(incoming.next().await, Ok(Some(Message::Sync(_)))));
        assert!(budget.try_reserve(1 << 20).is_some(), "the reservation is released");
        assert!(matches!(incoming.next().await, Ok(None)));
    }

    #[tokio::test]
    async fn oversized_messages_are_refused_from_the_header() {
        let budget = MemoryBudget::new(1 << 20);
        for header in [&b"Q\x3f\xff\xff\xff"[..], b"Q\xff\xff\xff\xff", b"Q\0\0\0\x03", b"GET /"] {
            let mut incoming = Incoming::new(header, 1 << 20, budget.clone());
            let error = incoming.next().await.unwrap_err();
            assert!(matches!(error, ReadError::Bad(bad) if bad.is_fatal));
        }
        for mut start in [&b"\x3f\xff\xff\xff"[..], b"\0\0\0\x04", b"GET / HTTP/1.1\r\n"] {
            assert!(matches!(first(&mut start).await, Err(ReadError::Bad(_))));
        }
    }
}
