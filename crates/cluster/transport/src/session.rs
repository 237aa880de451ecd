//! Encrypted sessions between two processes with pinned keys: Noise XX, sans-I/O.
//!
//! ```text
//!  initiator                                                   responder
//!    │── e ───────────────────────────────────────────────────────▶│
//!    │◀───────────────────────────────────────────── e, ee, s, es ─│
//!    │ abort, still anonymous, unless s is the expected key        │
//!    │── s, se, greeting ─────────────────────────────────────────▶│
//!    │                               abort unless s is a known key │
//!    │◀══════════════════ encrypted messages ═════════════════════▶│
//! ```
//!
//! The protocol is `Noise_XX_25519_AESGCM_BLAKE2s`. The prologue binds the purpose and the chain
//! id, so the handshake fails between processes that differ in either.
//!
//! # Invariants
//! - A [`Session`] exists only after mutual authentication: each side has proved that it holds the
//!   key the other expects.
//! - The initiator reveals its identity only after authenticating the responder. The responder
//!   reveals its identity only after a well-formed first message.
//! - Each direction uses a counter as nonce, so altering, replaying, dropping or reordering a
//!   record ends the session.
//! - Any error is fatal for the session: its owner must drop the connection.

use crate::frame::{
    Assembler, FRAME_HEAD, FrameDecoder, GREETING_MAX, HANDSHAKE_MAX, MESSAGE_MAX, PLAINTEXT_MAX,
    RECORD_MAX, TAG_LEN, frame_head,
};
use crate::keys::{TransportKey, TransportPublicKey};
use bytes::{Bytes, BytesMut};
use snow::{Builder, HandshakeState, StatelessTransportState};
use std::sync::Arc;

/// The Noise protocol in use.
pub const PROTOCOL: &str = "Noise_XX_25519_AESGCM_BLAKE2s";
/// The prefix of every prologue. Its last byte is the protocol version.
pub const PROLOGUE_START: &[u8] = b"kanjo-link\x01";
/// Maximum records per session key (281 TB if all are full). Beyond that, AES-GCM's distinguishing
/// advantage exceeds 2⁻⁴⁰. The initiator reconnects to get a new key.
const RECORDS_MAX: u64 = 1 << 32;
/// Purpose string of connections between nodes.
pub const PURPOSE_MESH: &str = "mesh";
/// Purpose string of the connection between a node and its sentinel.
pub const PURPOSE_SENTINEL: &str = "sentinel";

/// An error in setting up or using a connection.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    /// A frame's length is out of bounds.
    #[error("a frame of {0} bytes is out of bounds")]
    Frame(usize),
    /// A record is not split canonically, or holds an invalid item.
    #[error("received a malformed record")]
    Record,
    /// A message exceeds the size limit.
    #[error("a message of {length} bytes exceeds the limit of {max}")]
    TooLarge {
        /// The message's size in bytes.
        length: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// A handshake message is invalid: different ledger, different purpose, or altered in transit.
    #[error("handshake failed: different ledger, different purpose, or altered in transit")]
    Handshake,
    /// The peer authenticated with an unexpected key.
    #[error("the peer's key {} is not expected", hex::encode(.0))]
    UnknownKey(TransportPublicKey),
    /// A record's authentication tag is invalid.
    #[error("a record was altered, replayed or dropped in transit")]
    BadTag,
    /// The session key has encrypted the maximum number of records.
    #[error("the session key is exhausted; reconnect to get a new one")]
    KeyExhausted,
    /// The operating system's random number generator failed.
    #[error("the operating system's random number generator failed")]
    Random,
    /// The cryptographic library lacks a required primitive.
    #[error("the cryptographic library lacks a required primitive")]
    Setup,
    /// A key file cannot be read or written, or is invalid.
    #[error("key file {path}: {why}")]
    KeyFile {
        /// The file's path.
        path: String,
        /// The reason.
        why: String,
    },
    /// The handshake timed out, or an established connection was idle for too long.
    #[error("the connection timed out")]
    Timeout,
    /// The peer closed the connection.
    #[error("the peer closed the connection")]
    Closed,
    /// Reading or writing failed.
    #[error("I/O error: {0}")]
    Io(#[from] std::io::Error),
}

impl ConnectionError {
    /// Returns whether the peer or a man in the middle violated the protocol.
    #[must_use]
    pub fn is_protocol_violation(&self) -> bool {
        matches!(self, Self::BadTag | Self::Frame(_) | Self::Record | Self::TooLarge { .. })
    }
}

/// The local side's key, and the context that a session is bound to.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The connection's purpose, at most 255 bytes. Must match on both sides.
    pub purpose: &'static str,
    /// The ledger's chain id. Must match on both sides.
    pub chain: [u8; 32],
    /// The local static key.
    pub key: TransportKey,
}

impl Identity {
    /// Returns the Noise prologue: `"kanjo-link" ‖ version u8 ‖ purpose length u8 ‖ purpose ‖ chain
    /// id`.
    #[must_use]
    pub fn prologue(&self) -> Vec<u8> {
        #[expect(clippy::expect_used, reason = "purposes are constants of this program")]
        let length = u8::try_from(self.purpose.len()).expect("a purpose is a short word");
        [PROLOGUE_START, &[length], self.purpose.as_bytes(), &self.chain].concat()
    }

    fn state(&self, initiator: bool) -> Result<HandshakeState, ConnectionError> {
        let parameters = PROTOCOL.parse().map_err(|_| ConnectionError::Setup)?;
        let prologue = self.prologue();
        let builder = Builder::new(parameters)
            .local_private_key(self.key.private())
            .and_then(|builder| builder.prologue(&prologue))
            .map_err(|_| ConnectionError::Setup)?;
        let built = if initiator { builder.build_initiator() } else { builder.build_responder() };
        built.map_err(|_| ConnectionError::Setup)
    }
}

/// The next step after feeding input to a handshake.
#[derive(Debug)]
pub enum Progress {
    /// Read more input.
    Wait,
    /// Send these bytes, then read more input.
    Send(Vec<u8>),
    /// The handshake is complete. Send its remaining bytes, if any.
    Done(Box<CompletedHandshake>),
}

/// The result of a completed handshake.
#[derive(Debug)]
pub struct CompletedHandshake {
    /// Bytes to send before any message; empty for the responder.
    pub send: Vec<u8>,
    /// The peer's authenticated key.
    pub peer: TransportPublicKey,
    /// The authenticated payload of the initiator's last message. Empty for the initiator.
    pub greeting: Vec<u8>,
    /// The established session.
    pub session: Session,
}

enum Side {
    Initiator { expected: TransportPublicKey, greeting: Vec<u8> },
    Responder { known: Vec<TransportPublicKey>, answered: bool },
}

/// A handshake in progress.
pub struct Handshake {
    noise: Option<HandshakeState>,
    frames: FrameDecoder,
    side: Side,
}

impl std::fmt::Debug for Handshake {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Handshake")
    }
}

impl Handshake {
    /// Starts a handshake as initiator with a peer that must hold `expected`. Also returns the
    /// first bytes to send.
    ///
    /// # Errors
    /// Returns [`ConnectionError::TooLarge`] if the greeting exceeds [`GREETING_MAX`], or
    /// [`ConnectionError::Setup`].
    pub fn dial(
        identity: &Identity,
        expected: TransportPublicKey,
        greeting: &[u8],
    ) -> Result<(Self, Vec<u8>), ConnectionError> {
        Self::dial_from(identity.state(true)?, expected, greeting)
    }

    fn dial_from(
        mut noise: HandshakeState,
        expected: TransportPublicKey,
        greeting: &[u8],
    ) -> Result<(Self, Vec<u8>), ConnectionError> {
        if greeting.len() > GREETING_MAX {
            return Err(ConnectionError::TooLarge { length: greeting.len(), max: GREETING_MAX });
        }
        let first = write_handshake(&mut noise, &[])?;
        let side = Side::Initiator { expected, greeting: greeting.to_vec() };
        Ok((Self { noise: Some(noise), frames: FrameDecoder::new(HANDSHAKE_MAX), side }, first))
    }

    /// Starts a handshake as responder with a peer that must hold one of the `known` keys.
    ///
    /// # Errors
    /// Returns [`ConnectionError::Setup`] if the Noise state cannot be built.
    pub fn accept(
        identity: &Identity,
        known: Vec<TransportPublicKey>,
    ) -> Result<Self, ConnectionError> {
        Ok(Self {
            noise: Some(identity.state(false)?),
            frames: FrameDecoder::new(HANDSHAKE_MAX),
            side: Side::Responder { known, answered: false },
        })
    }

    /// Processes received bytes. Any chunking works; keep chunks to a few kilobytes.
    ///
    /// # Errors
    /// Returns [`ConnectionError::Frame`], [`ConnectionError::Handshake`] or
    /// [`ConnectionError::UnknownKey`]. Drop the connection without replying.
    pub fn feed(&mut self, input: &[u8]) -> Result<Progress, ConnectionError> {
        self.frames.buffer().extend_from_slice(input);
        let Some(frame) = self.frames.take()? else { return Ok(Progress::Wait) };
        let mut noise = self.noise.take().ok_or(ConnectionError::Handshake)?;
        let mut payload = vec![0u8; HANDSHAKE_MAX + TAG_LEN];
        let length =
            noise.read_message(&frame, &mut payload).map_err(|_| ConnectionError::Handshake)?;
        payload.truncate(length);
        match &mut self.side {
            Side::Initiator { expected, greeting } => {
                if length != 0 {
                    return Err(ConnectionError::Handshake);
                }
                let peer = authenticate_peer(&noise, |key| key == expected)?;
                let send = write_handshake(&mut noise, greeting)?;
                self.done(noise, peer, send, Vec::new())
            }
            Side::Responder { answered, .. } if !*answered => {
                if length != 0 {
                    return Err(ConnectionError::Handshake);
                }
                *answered = true;
                let second = write_handshake(&mut noise, &[])?;
                self.noise = Some(noise);
                Ok(Progress::Send(second))
            }
            Side::Responder { known, .. } => {
                let peer = authenticate_peer(&noise, |key| known.contains(key))?;
                self.done(noise, peer, Vec::new(), payload)
            }
        }
    }

    fn done(
        &mut self,
        noise: HandshakeState,
        peer: TransportPublicKey,
        send: Vec<u8>,
        greeting: Vec<u8>,
    ) -> Result<Progress, ConnectionError> {
        let state =
            noise.into_stateless_transport_mode().map_err(|_| ConnectionError::Handshake)?;
        let state = Arc::new(state);
        let mut frames = std::mem::replace(&mut self.frames, FrameDecoder::new(HANDSHAKE_MAX));
        frames.set_max(RECORD_MAX);
        let session = Session {
            encryptor: Encryptor { state: Arc::clone(&state), counter: 0, plain: Vec::new() },
            decryptor: Decryptor {
                state,
                counter: 0,
                frames,
                messages: Assembler::new(MESSAGE_MAX),
                dead: false,
            },
        };
        Ok(Progress::Done(Box::new(CompletedHandshake { send, peer, greeting, session })))
    }
}

fn write_handshake(noise: &mut HandshakeState, payload: &[u8]) -> Result<Vec<u8>, ConnectionError> {
    let mut frame = vec![0u8; FRAME_HEAD + HANDSHAKE_MAX + TAG_LEN];
    let (head, record) = frame.split_at_mut(FRAME_HEAD);
    let length = noise.write_message(payload, record).map_err(|error| match error {
        snow::Error::Rng => ConnectionError::Random,
        _ => ConnectionError::Handshake,
    })?;
    head.copy_from_slice(&frame_head(length)?);
    frame.truncate(FRAME_HEAD + length);
    Ok(frame)
}

fn authenticate_peer(
    noise: &HandshakeState,
    expected: impl Fn(&TransportPublicKey) -> bool,
) -> Result<TransportPublicKey, ConnectionError> {
    let key = noise.get_remote_static().and_then(|key| TransportPublicKey::try_from(key).ok());
    let key = key.ok_or(ConnectionError::Handshake)?;
    if expected(&key) { Ok(key) } else { Err(ConnectionError::UnknownKey(key)) }
}

/// Both directions of an established session.
#[derive(Debug)]
pub struct Session {
    /// The sending half.
    pub encryptor: Encryptor,
    /// The receiving half.
    pub decryptor: Decryptor,
}

/// A message being sent: an owned header followed by a shared body that is not copied.
#[derive(Debug)]
pub struct OutgoingMessage {
    head: Vec<u8>,
    body: Bytes,
    offset: usize,
    begun: bool,
}

impl OutgoingMessage {
    /// Creates the message `head ‖ body`.
    ///
    /// # Errors
    /// Returns [`ConnectionError::TooLarge`] if the head exceeds [`GREETING_MAX`] bytes or the
    /// message exceeds its size limit.
    pub fn new(head: &[u8], body: Bytes) -> Result<Self, ConnectionError> {
        if head.len() > GREETING_MAX {
            return Err(ConnectionError::TooLarge { length: head.len(), max: GREETING_MAX });
        }
        let length = head.len() + body.len();
        let too_large = ConnectionError::TooLarge { length, max: MESSAGE_MAX };
        match u32::try_from(length) {
            Ok(number) if length <= MESSAGE_MAX => {
                let head = [&number.to_le_bytes()[..], head].concat();
                Ok(Self { head, body, offset: 0, begun: false })
            }
            _ => Err(too_large),
        }
    }

    /// Returns the next record's plaintext: the head (first record only) and a chunk of the body.
    fn next(&mut self) -> (&[u8], &[u8]) {
        let head: &[u8] = if self.begun { &[] } else { &self.head };
        self.begun = true;
        let rest = self.body.get(self.offset..).unwrap_or_default();
        let chunk = rest.get(..PLAINTEXT_MAX - head.len()).unwrap_or(rest);
        self.offset += chunk.len();
        (head, chunk)
    }

    fn done(&self) -> bool {
        self.begun && self.offset == self.body.len()
    }
}

/// Encrypts outgoing messages.
pub struct Encryptor {
    state: Arc<StatelessTransportState>,
    counter: u64,
    plain: Vec<u8>,
}

impl std::fmt::Debug for Encryptor {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Sealer({})", self.counter)
    }
}

impl Encryptor {
    /// Appends encrypted frames of `message` to `out`. Returns `true` when the message is complete,
    /// or `false` once `out` holds `flush_at` bytes; send `out` and call again.
    ///
    /// # Errors
    /// Returns [`ConnectionError::KeyExhausted`] after 2³² records. Drop the connection and
    /// reconnect.
    pub fn encrypt(
        &mut self,
        message: &mut OutgoingMessage,
        out: &mut Vec<u8>,
        flush_at: usize,
    ) -> Result<bool, ConnectionError> {
        while !message.done() {
            if out.len() >= flush_at {
                return Ok(false);
            }
            let (head, chunk) = message.next();
            if head.is_empty() {
                write_record(&self.state, &mut self.counter, chunk, out)?;
            } else {
                self.plain.clear();
                self.plain.extend_from_slice(head);
                self.plain.extend_from_slice(chunk);
                write_record(&self.state, &mut self.counter, &self.plain, out)?;
            }
        }
        Ok(true)
    }

    /// Appends all encrypted frames of a message to `out`.
    ///
    /// # Errors
    /// Returns [`ConnectionError::TooLarge`] or [`ConnectionError::KeyExhausted`].
    pub fn encrypt_all(
        &mut self,
        message: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), ConnectionError> {
        let mut message = OutgoingMessage::new(&[], Bytes::copy_from_slice(message))?;
        self.encrypt(&mut message, out, usize::MAX).map(|_| ())
    }
}

fn write_record(
    state: &StatelessTransportState,
    counter: &mut u64,
    plain: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), ConnectionError> {
    if *counter >= RECORDS_MAX {
        return Err(ConnectionError::KeyExhausted);
    }
    let record = plain.len() + TAG_LEN;
    let start = out.len();
    out.extend_from_slice(&frame_head(record)?);
    out.resize(start + FRAME_HEAD + record, 0);
    let buffer = out.get_mut(start + FRAME_HEAD..).unwrap_or_default();
    state.write_message(*counter, plain, buffer).map_err(|_| ConnectionError::BadTag)?;
    *counter += 1;
    Ok(())
}

/// Decrypts and authenticates incoming messages.
pub struct Decryptor {
    state: Arc<StatelessTransportState>,
    counter: u64,
    frames: FrameDecoder,
    messages: Assembler,
    dead: bool,
}

impl std::fmt::Debug for Decryptor {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Opener({})", self.counter)
    }
}

impl Decryptor {
    /// Lowers the size limit for incoming messages. Call this before receiving any.
    pub fn set_message_max(&mut self, max: usize) {
        self.messages = Assembler::new(max);
    }

    /// Returns the input buffer. Append a bounded chunk, then call `take` until it returns `None`.
    pub fn buffer(&mut self) -> &mut BytesMut {
        self.frames.buffer()
    }

    /// Returns the next complete message, if any.
    ///
    /// # Errors
    /// Returns [`ConnectionError::Frame`], [`ConnectionError::BadTag`], [`ConnectionError::Record`]
    /// or [`ConnectionError::TooLarge`]. Drop the connection: all further calls fail.
    pub fn take(&mut self) -> Result<Option<Bytes>, ConnectionError> {
        if self.dead {
            return Err(ConnectionError::Closed);
        }
        let taken = self.try_take();
        self.dead = taken.is_err();
        taken
    }

    fn try_take(&mut self) -> Result<Option<Bytes>, ConnectionError> {
        while let Some(record) = self.frames.take()? {
            let length = record.len().checked_sub(TAG_LEN).ok_or(ConnectionError::Record)?;
            let (state, counter) = (&self.state, self.counter);
            let message = self.messages.add(length, |buffer| {
                state
                    .read_message(counter, &record, buffer)
                    .map(|_| ())
                    .map_err(|_| ConnectionError::BadTag)
            })?;
            self.counter = self.counter.checked_add(1).ok_or(ConnectionError::BadTag)?;
            if message.is_some() {
                return Ok(message);
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests;
