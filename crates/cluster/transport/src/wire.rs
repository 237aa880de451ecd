//! The mesh's application protocol: each session message carries one [`Item`]. Performs no I/O.
//!
//! ```text
//! kind u8       fields                                     sent by
//! 0 welcome                                                responder, once, first
//! 1 request     id u64 | topic u8 | ttl_ms u32 | body      initiator
//! 2 response    id u64 | body                              responder
//! 3 refusal     id u64 | UTF-8 text, at most 1,024 bytes   responder
//! 4 message     topic u8 | body                            initiator
//! 5 ping        id u64                                     initiator
//! 6 pong        id u64                                     responder
//! 7 received    bytes u64                                  either, except for the control class
//! ```
//!
//! Integers are little-endian.

use crate::session::ConnectionError;
use bytes::{Buf, Bytes};

/// Maximum size of a refusal's text, in bytes.
pub const TEXT_MAX: usize = 1_024;
/// Size of the longest item header, which is a request's.
pub const HEAD_MAX: usize = 14;

/// One protocol message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// Confirms that the initiator's key was accepted.
    Welcome,
    /// A request that expects a response.
    Request {
        /// Chosen by the initiator; unique within the connection.
        id: u64,
        /// The topic number.
        topic: u8,
        /// Time for which the caller still waits for the response.
        ttl_ms: u32,
        /// The request payload.
        body: Bytes,
    },
    /// A successful response.
    Response {
        /// The request's id.
        id: u64,
        /// The response payload.
        body: Bytes,
    },
    /// An error response.
    Refusal {
        /// The request's id.
        id: u64,
        /// A human-readable reason.
        text: String,
    },
    /// A one-way message.
    Message {
        /// The topic number.
        topic: u8,
        /// The message payload.
        body: Bytes,
    },
    /// A liveness probe.
    Ping(u64),
    /// The reply to the ping with the same id.
    Pong(u64),
    /// The number of bytes that have arrived on the connection since its handshake.
    Received(u64),
}

impl Item {
    /// Creates a refusal, truncating the text to the size limit.
    #[must_use]
    pub fn refusal(id: u64, mut text: String) -> Self {
        let mut end = TEXT_MAX.min(text.len());
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text.truncate(end);
        Self::Refusal { id, text }
    }

    /// Returns the body size in bytes, for queue accounting.
    #[must_use]
    pub fn body_len(&self) -> usize {
        match self {
            Self::Request { body, .. }
            | Self::Response { body, .. }
            | Self::Message { body, .. } => body.len(),
            Self::Refusal { text, .. } => text.len(),
            Self::Welcome | Self::Ping(_) | Self::Pong(_) | Self::Received(_) => 0,
        }
    }

    /// Encodes the item as a header and a body.
    #[must_use]
    pub fn into_parts(self) -> (Vec<u8>, Bytes) {
        let mut head = Vec::with_capacity(HEAD_MAX);
        let mut begin = |kind: u8, id: Option<u64>| {
            head.push(kind);
            head.extend(id.into_iter().flat_map(u64::to_le_bytes));
        };
        let body = match self {
            Self::Welcome => {
                begin(0, None);
                Bytes::new()
            }
            Self::Request { id, topic, ttl_ms, body } => {
                begin(1, Some(id));
                head.push(topic);
                head.extend_from_slice(&ttl_ms.to_le_bytes());
                body
            }
            Self::Response { id, body } => {
                begin(2, Some(id));
                body
            }
            Self::Refusal { id, text } => {
                begin(3, Some(id));
                Bytes::from(text)
            }
            Self::Message { topic, body } => {
                begin(4, None);
                head.push(topic);
                body
            }
            Self::Ping(id) => {
                begin(5, Some(id));
                Bytes::new()
            }
            Self::Pong(id) => {
                begin(6, Some(id));
                Bytes::new()
            }
            Self::Received(bytes) => {
                begin(7, Some(bytes));
                Bytes::new()
            }
        };
        (head, body)
    }

    /// Decodes an item.
    ///
    /// # Errors
    /// Returns [`ConnectionError::Record`] if the bytes are not a valid item.
    pub fn parse(mut from: Bytes) -> Result<Self, ConnectionError> {
        let wrong = |_| ConnectionError::Record;
        let item = match from.try_get_u8().map_err(wrong)? {
            0 => Self::Welcome,
            1 => Self::Request {
                id: from.try_get_u64_le().map_err(wrong)?,
                topic: from.try_get_u8().map_err(wrong)?,
                ttl_ms: from.try_get_u32_le().map_err(wrong)?,
                body: std::mem::take(&mut from),
            },
            2 => Self::Response {
                id: from.try_get_u64_le().map_err(wrong)?,
                body: std::mem::take(&mut from),
            },
            3 => {
                let id = from.try_get_u64_le().map_err(wrong)?;
                let text = std::mem::take(&mut from);
                if text.len() > TEXT_MAX {
                    return Err(ConnectionError::Record);
                }
                let text = std::str::from_utf8(&text).map_err(|_| ConnectionError::Record)?;
                Self::Refusal { id, text: text.to_owned() }
            }
            4 => Self::Message {
                topic: from.try_get_u8().map_err(wrong)?,
                body: std::mem::take(&mut from),
            },
            5 => Self::Ping(from.try_get_u64_le().map_err(wrong)?),
            6 => Self::Pong(from.try_get_u64_le().map_err(wrong)?),
            7 => Self::Received(from.try_get_u64_le().map_err(wrong)?),
            _ => return Err(ConnectionError::Record),
        };
        if from.is_empty() { Ok(item) } else { Err(ConnectionError::Record) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn bytes_of(item: &Item) -> Bytes {
        let (head, body) = item.clone().into_parts();
        assert!(head.len() <= HEAD_MAX);
        [&head[..], &body].concat().into()
    }

    #[test]
    fn items_are_pinned_to_the_byte() {
        let body = Bytes::from_static(&[0xaa, 0xbb]);
        let request = Item::Request { id: 0x0102, topic: 4, ttl_ms: 500, body: body.clone() };
        let pinned = [
            (Item::Welcome, "00"),
            (request, "01020100000000000004f4010000aabb"),
            (Item::Response { id: 3, body: body.clone() }, "020300000000000000aabb"),
            (Item::refusal(3, "no".into()), "0303000000000000006e6f"),
            (Item::Message { topic: 5, body }, "0405aabb"),
            (Item::Ping(9), "050900000000000000"),
            (Item::Pong(9), "060900000000000000"),
            (Item::Received(9), "070900000000000000"),
        ];
        for (item, hex) in pinned {
            assert_eq!(hex::encode(bytes_of(&item)), hex);
            assert_eq!(Item::parse(bytes_of(&item)).unwrap(), item);
        }
    }

    #[test]
    fn a_long_refusal_is_cut_between_characters() {
        let Item::Refusal { text, .. } = Item::refusal(1, "é".repeat(600)) else { panic!() };
        assert_eq!(text.len(), 1_024);
        let Item::Refusal { text, .. } = Item::refusal(1, format!("a{}", "é".repeat(600))) else {
            panic!()
        };
        assert_eq!(text.len(), 1_023);
    }

    proptest! {
        #[test]
        fn parsed_items_encode_to_the_same_bytes(input in prop::collection::vec(any::<u8>(), 0..40)) {
            let mut input = input;
            if let Some(kind) = input.first_mut() {
                *kind %= 9;
            }
            if let Ok(item) = Item::parse(Bytes::from(input.clone())) {
                prop_assert_eq!(bytes_of(&item), input);
            }
        }
    }
}
