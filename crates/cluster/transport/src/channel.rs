//! A Noise session over a blocking stream, such as the Unix socket between a node and its sentinel.

use crate::frame::MESSAGE_MAX;
use crate::keys::TransportPublicKey;
use crate::session::{ConnectionError, Handshake, Identity, OutgoingMessage, Progress, Session};
use bytes::Bytes;
use std::io::{ErrorKind, Read, Write};
use std::time::{Duration, Instant};

const READ_BYTES: usize = 64 << 10;
const WRITE_BYTES: usize = 256 << 10;

/// An encrypted message channel over a blocking stream. Set read and write timeouts on the stream.
#[derive(Debug)]
pub struct BlockingChannel<S> {
    stream: S,
    session: Session,
    peer: TransportPublicKey,
    greeting: Vec<u8>,
    read: Box<[u8]>,
    out: Vec<u8>,
    broken: bool,
}

impl<S: Read + Write> BlockingChannel<S> {
    /// Performs the handshake as initiator with a peer that must hold the key `expected`.
    ///
    /// `limit` bounds the whole handshake, but is only checked between reads: the stream needs a
    /// read timeout to detect a silent peer. If the peer rejects our key, the first
    /// [`Self::receive`] fails.
    ///
    /// # Errors
    /// Returns the errors of [`Handshake::feed`], [`ConnectionError::Timeout`],
    /// [`ConnectionError::Closed`] or [`ConnectionError::Io`].
    pub fn dial(
        mut stream: S,
        identity: &Identity,
        expected: TransportPublicKey,
        greeting: &[u8],
        limit: Duration,
    ) -> Result<Self, ConnectionError> {
        let (handshake, first) = Handshake::dial(identity, expected, greeting)?;
        stream.write_all(&first)?;
        stream.flush()?;
        Self::run_handshake(stream, handshake, limit)
    }

    /// Performs the handshake as responder with a peer that must hold one of the `known` keys.
    /// `limit` works as in [`Self::dial`].
    ///
    /// # Errors
    /// See [`Self::dial`].
    pub fn accept(
        stream: S,
        identity: &Identity,
        known: Vec<TransportPublicKey>,
        limit: Duration,
    ) -> Result<Self, ConnectionError> {
        Self::run_handshake(stream, Handshake::accept(identity, known)?, limit)
    }

    fn run_handshake(
        mut stream: S,
        mut handshake: Handshake,
        limit: Duration,
    ) -> Result<Self, ConnectionError> {
        let started = Instant::now();
        let mut read = vec![0u8; READ_BYTES].into_boxed_slice();
        loop {
            let count = read_some(&mut stream, &mut read)?;
            if started.elapsed() > limit {
                return Err(ConnectionError::Timeout);
            }
            match handshake.feed(read.get(..count).unwrap_or_default())? {
                Progress::Wait => {}
                Progress::Send(bytes) => {
                    stream.write_all(&bytes)?;
                    stream.flush()?;
                }
                Progress::Done(end) => {
                    stream.write_all(&end.send)?;
                    stream.flush()?;
                    let (peer, greeting, session) = (end.peer, end.greeting, end.session);
                    let out = Vec::new();
                    return Ok(Self { stream, session, peer, greeting, read, out, broken: false });
                }
            }
        }
    }

    /// Returns the peer's authenticated public key.
    #[must_use]
    pub fn peer(&self) -> TransportPublicKey {
        self.peer
    }

    /// Returns the initiator's handshake payload. Empty on the initiator's side.
    #[must_use]
    pub fn greeting(&self) -> &[u8] {
        &self.greeting
    }

    /// Returns the stream, for setting timeouts. Reading from or writing to it corrupts the
    /// session.
    pub fn stream(&self) -> &S {
        &self.stream
    }

    /// Lowers the size limit for incoming messages. Call this before receiving any.
    pub fn set_message_max(&mut self, max: usize) {
        self.session.decryptor.set_message_max(max.min(MESSAGE_MAX));
    }

    /// Sends a message.
    ///
    /// # Errors
    /// After [`ConnectionError::TooLarge`] nothing was sent and the channel is still usable. After
    /// any other error, further sends fail with [`ConnectionError::Closed`].
    pub fn send(&mut self, message: Bytes) -> Result<(), ConnectionError> {
        if self.broken {
            return Err(ConnectionError::Closed);
        }
        let mut message = OutgoingMessage::new(&[], message)?;
        self.broken = true;
        loop {
            self.out.clear();
            let done = self.session.encryptor.encrypt(&mut message, &mut self.out, WRITE_BYTES)?;
            self.stream.write_all(&self.out)?;
            if done {
                break;
            }
        }
        self.stream.flush()?;
        self.broken = false;
        Ok(())
    }

    /// Blocks until the next message arrives. The stream's read timeout applies to each read.
    ///
    /// # Errors
    /// After [`ConnectionError::Io`] of kind `WouldBlock` or `TimedOut` no data is lost and the
    /// call can be retried. Any other error is fatal for the channel.
    pub fn receive(&mut self) -> Result<Bytes, ConnectionError> {
        loop {
            if let Some(message) = self.session.decryptor.take()? {
                return Ok(message);
            }
            let count = read_some(&mut self.stream, &mut self.read)?;
            let chunk = self.read.get(..count).unwrap_or_default();
            self.session.decryptor.buffer().extend_from_slice(chunk);
        }
    }
}

fn read_some(stream: &mut impl Read, buffer: &mut [u8]) -> Result<usize, ConnectionError> {
    loop {
        match stream.read(buffer) {
            Ok(0) => return Err(ConnectionError::Closed),
            Ok(count) => return Ok(count),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error.into()),
        }
    }
}
