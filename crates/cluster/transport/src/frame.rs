//! Framing: splits a byte stream into records and reassembles records into messages. Performs no
//! I/O and no cryptography.
//!
//! ```text
//! stream   ┌ length u16 LE ┬ record ───────────────┐┌ length ┬ record …
//!          └───────────────┴ 16 to 65,535 bytes ───┘└────────┴
//! record   a handshake message, or AES-256-GCM of up to 65,519 bytes of plaintext
//! message  ┌ length u32 LE ┬ bytes ────────────────────────────────┐  split into records;
//!          └───────────────┴ at most 64 MiB, or a configured limit ┘  all but the last are full
//! ```
//!
//! # Invariants
//! - Every length is checked before memory is allocated for it, and at most [`RESERVED_MAX`] bytes
//!   are reserved before the data arrives.
//! - A record belongs to exactly one message, so the framing of an accepted stream is canonical.

use crate::session::ConnectionError;
use bytes::{Buf, Bytes, BytesMut};

/// Maximum size of a record, set by the Noise protocol.
pub const RECORD_MAX: usize = 65_535;
/// Size of a record's authentication tag.
pub const TAG_LEN: usize = 16;
/// Maximum plaintext per record, in bytes.
pub const PLAINTEXT_MAX: usize = RECORD_MAX - TAG_LEN;
/// Maximum size of a message.
pub const MESSAGE_MAX: usize = 64 << 20;
/// Maximum size of a handshake frame: the third message with the longest greeting.
pub const HANDSHAKE_MAX: usize = 32 + TAG_LEN + GREETING_MAX + TAG_LEN;
/// Maximum size of a greeting (the initiator's handshake payload).
pub const GREETING_MAX: usize = 255;
/// Size of a record's length prefix.
pub const FRAME_HEAD: usize = 2;
/// Size of a message's length prefix.
pub const MESSAGE_HEAD: usize = 4;
/// Maximum bytes preallocated for a message that has not arrived yet. Fits a full block of
/// payments.
pub const RESERVED_MAX: usize = 4 << 20;

const _: () = assert!(RECORD_MAX == u16::MAX as usize && HANDSHAKE_MAX < RECORD_MAX);
const _: () = assert!(MESSAGE_MAX < u32::MAX as usize);

/// Splits a byte stream into frames.
#[derive(Debug)]
pub struct FrameDecoder {
    buffer: BytesMut,
    max: usize,
}

impl FrameDecoder {
    /// Creates a decoder that rejects frames longer than `max` bytes.
    #[must_use]
    pub fn new(max: usize) -> Self {
        Self { buffer: BytesMut::new(), max: max.min(RECORD_MAX) }
    }

    /// Changes the maximum frame size.
    pub fn set_max(&mut self, max: usize) {
        self.max = max.min(RECORD_MAX);
    }

    /// Returns the input buffer. Append a bounded chunk, then call `take` until it returns `None`.
    pub fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    /// Returns the record of the next complete frame, if any.
    ///
    /// # Errors
    /// Returns [`ConnectionError::Frame`] if the length is out of bounds. This is fatal for the
    /// stream.
    pub fn take(&mut self) -> Result<Option<BytesMut>, ConnectionError> {
        let Some(head) = self.buffer.first_chunk::<FRAME_HEAD>() else { return Ok(None) };
        let length = usize::from(u16::from_le_bytes(*head));
        if length < TAG_LEN || length > self.max {
            return Err(ConnectionError::Frame(length));
        }
        if self.buffer.len() < FRAME_HEAD + length {
            return Ok(None);
        }
        self.buffer.advance(FRAME_HEAD);
        Ok(Some(self.buffer.split_to(length)))
    }
}

/// Encodes a record's length prefix.
///
/// # Errors
/// Returns [`ConnectionError::Frame`] if the length is out of bounds.
pub fn frame_head(record: usize) -> Result<[u8; FRAME_HEAD], ConnectionError> {
    match u16::try_from(record) {
        Ok(length) if record >= TAG_LEN => Ok(length.to_le_bytes()),
        _ => Err(ConnectionError::Frame(record)),
    }
}

/// Reassembles decrypted records into messages.
#[derive(Debug)]
pub struct Assembler {
    /// The length prefix and body received so far.
    joined: Vec<u8>,
    /// The total size including the prefix, once the prefix has arrived.
    total_len: Option<usize>,
    max: usize,
}

impl Assembler {
    /// Creates an assembler that rejects messages longer than `max` bytes.
    #[must_use]
    pub fn new(max: usize) -> Self {
        Self { joined: Vec::new(), total_len: None, max: max.min(MESSAGE_MAX) }
    }

    /// Appends a record of `length` plaintext bytes, which `fill` writes. Returns the message once
    /// it is complete.
    ///
    /// # Errors
    /// Returns the error of `fill`, [`ConnectionError::TooLarge`], or [`ConnectionError::Record`]
    /// if the message is not split canonically. All are fatal for the stream.
    pub fn add(
        &mut self,
        length: usize,
        fill: impl FnOnce(&mut [u8]) -> Result<(), ConnectionError>,
    ) -> Result<Option<Bytes>, ConnectionError> {
        if length > PLAINTEXT_MAX {
            return Err(ConnectionError::Record);
        }
        let start = self.joined.len();
        self.joined.resize(start + length, 0);
        fill(self.joined.get_mut(start..).unwrap_or_default())?;
        let total_len = match self.total_len {
            Some(total_len) => total_len,
            None => self.head()?,
        };
        let have = self.joined.len();
        if have > total_len || (have < total_len && length != PLAINTEXT_MAX) {
            return Err(ConnectionError::Record);
        }
        if have < total_len {
            return Ok(None);
        }
        self.total_len = None;
        let mut message = Bytes::from(std::mem::take(&mut self.joined));
        message.advance(MESSAGE_HEAD);
        Ok(Some(message))
    }

    fn head(&mut self) -> Result<usize, ConnectionError> {
        let head = self.joined.first_chunk::<MESSAGE_HEAD>().ok_or(ConnectionError::Record)?;
        let length = u32::from_le_bytes(*head) as usize;
        if length > self.max {
            return Err(ConnectionError::TooLarge { length, max: self.max });
        }
        let total_len = MESSAGE_HEAD + length;
        let missing = total_len.saturating_sub(self.joined.len());
        self.joined.reserve_exact(missing.min(RESERVED_MAX));
        self.total_len = Some(total_len);
        Ok(total_len)
    }
}
