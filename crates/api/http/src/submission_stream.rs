//! The messages of a submission stream, on which a gateway or a follower sends the small
//! submissions of all its clients to the leader. `spec/format-submission-stream.md` specifies it.
//!
//! A stream is one `POST` to [`PATH`], whose request body and response body both stay open. Each is
//! a sequence of `length: u32 little-endian, Borsh message`. HTTP/2 would multiplex the requests
//! too, but at more than the cost of executing a payment for each.
//!
//! # Invariants
//! - Each [`Submit`] stands for one `POST /v1/transactions`, and is admitted, limited, logged and
//!   answered as that request would be. Answers come in any order.

use crate::extract::number_in;
use axum::http::{HeaderMap, StatusCode};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::{Buf as _, Bytes, BytesMut};
use kanjo_types::codec;
use kanjo_types::invariant::narrow;
use std::time::Duration;

/// The path of the request.
pub const PATH: &str = "/v1/cluster/submissions";
/// Maximum size of a message to a node, in bytes. A larger submission gets a request of its own,
/// so that payments do not queue behind it.
pub const SUBMIT_BYTES_MAX: usize = 16 << 10;
/// Maximum size of a message from a node, in bytes. The outcomes of the largest submission fit.
pub const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Maximum number of submissions on one stream that have no answer yet.
pub const WINDOW: usize = 16_384;
/// Interval at which each side sends a heartbeat.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Number of intervals without any message after which a side gives the stream up.
pub const SILENT_INTERVALS_MAX: u32 = 5;

/// A message to the node.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum ToNode {
    /// The sender is alive.
    Heartbeat,
    /// A client's submission.
    Submit(Submit),
    /// The client of the submission with this id has gone. The node still answers it.
    Cancel(u64),
}

/// One client's request.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Submit {
    /// A number of the sender's choice, which the answer repeats.
    pub id: u64,
    /// The value of [`kanjo_api::CONNECTION_HEADER`].
    pub connection: u64,
    /// The value of [`kanjo_auth::ON_BEHALF_OF_HEADER`].
    pub client: Vec<u8>,
    /// The request's body: transactions as [`kanjo_api::frames`].
    pub frames: Vec<u8>,
}

/// A message from the node.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum FromNode {
    /// The node is alive.
    Heartbeat,
    /// The response to the submission with this id.
    Answer(u64, Answer),
    /// The sender must end its request, for this reason. The node still answers what it has read.
    Closing(String),
}

/// A node's response to a submission.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Answer {
    /// The HTTP status.
    pub status: u16,
    /// The value of `Retry-After`, in seconds.
    pub retry_after_s: Option<u64>,
    /// The value of [`kanjo_api::timeline::TIMELINE_HEADER`].
    pub timeline: Option<u64>,
    /// The outcomes in Borsh with status 200, and otherwise a problem as JSON.
    pub body: Vec<u8>,
}

impl Answer {
    /// Returns the answer that stands for an HTTP response.
    #[must_use]
    pub fn of(status: StatusCode, headers: &HeaderMap, body: Bytes) -> Self {
        let retry_after_s = number_in(headers, "retry-after");
        let timeline = number_in(headers, kanjo_api::timeline::TIMELINE_HEADER);
        Self { status: status.as_u16(), retry_after_s, timeline, body: body.into() }
    }
}

/// A message that cannot be read. Nothing after it can be read either.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// It exceeds the limit.
    #[error("a message has {0} bytes, which is too long")]
    TooLong(usize),
    /// It is not Borsh of the expected type.
    #[error("a message is malformed")]
    Malformed,
}

/// Appends a message with its length.
pub fn append(message: &impl BorshSerialize, out: &mut Vec<u8>) {
    let length: u32 = narrow(codec::length(message), "requests and responses are bounded");
    out.extend_from_slice(&length.to_le_bytes());
    codec::append(message, out);
}

/// Removes the first message from `received`. Returns `None` if it has not arrived completely.
///
/// # Errors
/// Returns [`MessageError`] if it is malformed, or as soon as its length exceeds `bytes_max`.
pub fn take<T: BorshDeserialize>(
    received: &mut BytesMut,
    bytes_max: usize,
) -> Result<Option<T>, MessageError> {
    let Some((length, rest)) = received.split_first_chunk() else { return Ok(None) };
    let length = u32::from_le_bytes(*length) as usize;
    if length > bytes_max {
        return Err(MessageError::TooLong(length));
    }
    let Some(message) = rest.get(..length) else { return Ok(None) };
    let message = codec::from_bytes(message).map_err(|_| MessageError::Malformed)?;
    received.advance(size_of::<u32>() + length);
    Ok(Some(message))
}

/// The heartbeat timer of one side, which also notices when the other has fallen silent. It counts
/// intervals and not time, so a process that was itself suspended does not blame its peer.
#[derive(Debug)]
pub struct Heartbeat {
    interval: tokio::time::Interval,
    silent_intervals: u32,
}

impl Default for Heartbeat {
    fn default() -> Self {
        let first = tokio::time::Instant::now() + HEARTBEAT_INTERVAL;
        let mut interval = tokio::time::interval_at(first, HEARTBEAT_INTERVAL);
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        Self { interval, silent_intervals: 0 }
    }
}

impl Heartbeat {
    /// Notes that something has arrived.
    pub fn note_message(&mut self) {
        self.silent_intervals = 0;
    }

    /// Waits until a heartbeat is due. Returns `false` if the other side has been silent too long.
    pub async fn tick(&mut self) -> bool {
        self.interval.tick().await;
        self.silent_intervals = self.silent_intervals.saturating_add(1);
        self.silent_intervals <= SILENT_INTERVALS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_the_specified_bytes_and_may_arrive_in_any_pieces() {
        let submit = Submit { id: 1, connection: 2, client: b"{}".to_vec(), frames: vec![9] };
        let sent = [ToNode::Submit(submit), ToNode::Heartbeat];
        let mut bytes = Vec::new();
        sent.iter().for_each(|message| append(message, &mut bytes));
        let expected: &[u8] =
            b"\x1c\0\0\0\x01\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x02\0\0\0{}\x01\0\0\0\x09\x01\0\0\0\0";
        assert_eq!(bytes, expected);
        for size in 1..=bytes.len() {
            let mut received = BytesMut::new();
            let mut read = Vec::<ToNode>::new();
            for piece in bytes.chunks(size) {
                received.extend_from_slice(piece);
                read.extend(std::iter::from_fn(|| take(&mut received, 28).unwrap()));
            }
            assert!(read == sent && received.is_empty(), "{size}");
        }
        let error = |bytes: &[u8]| take::<ToNode>(&mut bytes.into(), 27).unwrap_err();
        assert_eq!(error(&bytes[..4]), MessageError::TooLong(28));
        assert_eq!(error(&[1, 0, 0, 0, 7]), MessageError::Malformed);
    }
}
