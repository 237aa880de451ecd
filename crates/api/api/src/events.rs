//! Events: one for each recorded transaction, with its journal entries.
//!
//! `GET /v1/events` returns them in pages, `/v1/stream/events` and `/v1/stream/wallets/{id}` as
//! server-sent events, and `kanjo events` delivers them to webhooks and message brokers.
//!
//! # Invariants
//! - An event's id is its place in the ledger. It is the same on every node and for every client
//!   and filter, and ids increase.
//! - A client that resumes after the last id that it received gets every later event once.
//!   If a restore has lost that id's block, it gets an error instead: see [`crate::timeline`].

use crate::journal::JournalEntry;
use crate::schema;
use crate::timeline::{join_cursor, split_cursor};
use crate::zones::OrderUpdate;
use kanjo_types::outcome::ResultCode;
use kanjo_types::{ChainId, TransactionId, UserId};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use utoipa::ToSchema;

/// Request header: the id after which a stream resumes. It overrides the query string.
pub const LAST_EVENT_ID_HEADER: &str = "last-event-id";
/// Name of a server-sent event whose data is an [`Event`].
pub const TRANSACTION_EVENT: &str = "transaction";
/// Name of a server-sent event whose data is a [`BlockSummary`](crate::BlockSummary).
pub const BLOCK_EVENT: &str = "block";
/// Name of a server-sent event that only tells a client, by its id, where to resume. Its data is
/// `{}`, because many parsers discard an event without data, together with its id.
pub const PROGRESS_EVENT: &str = "progress";

/// Number of postings, and of orders, in one part of a transaction, so an event has at most twice
/// as many entries. Even with the largest labels it stays below 512 KiB, which a receiver must
/// accept.
pub const EVENT_POSTINGS_MAX: u32 = 16;

/// A place in the sequence of events: `HEIGHT-POSITION-PART` for an event, or `HEIGHT` for the end
/// of a block. `0` is before the first event. After a restore, new ids end in `@TIMELINE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct EventId {
    /// Height of the block.
    pub height: u64,
    /// Position of the transaction in the block; `u32::MAX` at the end of the block.
    pub position: u32,
    /// Zero-based part of the transaction.
    pub part: u32,
    /// The timeline that `height` refers to.
    pub timeline: u64,
}

schema::text_schema!(
    EventId,
    "`HEIGHT-POSITION-PART` for an event, or `HEIGHT` for the end of a block. After a restore, new \
    ids end in `@TIMELINE`.",
    "^(0|[1-9][0-9]*)((-(0|[1-9][0-9]*)){2})?(@(0|[1-9][0-9]*))?$",
    "1-0-0"
);

impl EventId {
    /// The place before the first event.
    pub const START: Self = Self::end_of_block(0);

    /// Returns the place after all events of the block at `height`, in timeline 0.
    #[must_use]
    pub const fn end_of_block(height: u64) -> Self {
        Self { height, position: u32::MAX, part: 0, timeline: 0 }
    }

    /// Returns the same place in `timeline`.
    #[must_use]
    pub const fn in_timeline(self, timeline: u64) -> Self {
        Self { timeline, ..self }
    }

    /// Returns whether this is the end of a block rather than an event.
    #[must_use]
    pub const fn is_end_of_block(self) -> bool {
        self.position == u32::MAX
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { height, position, part, timeline } = *self;
        f.write_str(&match self.is_end_of_block() {
            true => join_cursor(height, timeline),
            false => join_cursor(format_args!("{height}-{position}-{part}"), timeline),
        })
    }
}

/// The text is not an [`EventId`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected an event id such as 12-0-0, or the height of a block such as 12")]
pub struct EventIdError;

impl FromStr for EventId {
    type Err = EventIdError;

    fn from_str(text: &str) -> Result<Self, EventIdError> {
        let (text, timeline) = split_cursor(text).ok_or(EventIdError)?;
        let parse = || match text.splitn(3, '-').collect::<Vec<_>>()[..] {
            [height] => height.parse().ok().map(Self::end_of_block),
            [height, position, part] => Some(Self {
                height: height.parse().ok()?,
                position: position.parse().ok()?,
                part: part.parse().ok()?,
                timeline: 0,
            }),
            _ => None,
        };
        // Every place has one text form.
        let place = parse().filter(|id| id.to_string() == text).ok_or(EventIdError)?;
        Ok(place.in_timeline(timeline))
    }
}

impl From<EventId> for String {
    fn from(id: EventId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for EventId {
    type Error = EventIdError;

    fn try_from(text: String) -> Result<Self, EventIdError> {
        text.parse()
    }
}

/// The type of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum EventType {
    /// The transaction's result is `ok`.
    #[serde(rename = "transaction.succeeded")]
    Succeeded,
    /// The transaction is recorded, and none of its operations took effect.
    #[serde(rename = "transaction.failed")]
    Failed,
}

/// A recorded transaction, or one part of a transaction with many journal entries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// `HEIGHT-POSITION-PART`. Resume after it, and use it to recognise a repeated delivery.
    pub id: EventId,
    /// Whether the transaction succeeded.
    #[serde(rename = "type")]
    pub kind: EventType,
    /// Id of the transaction.
    #[schema(value_type = schema::TransactionId)]
    pub transaction_id: TransactionId,
    /// Height of the block.
    pub height: u64,
    /// Time of the block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The transaction's author.
    #[schema(value_type = schema::UserId)]
    pub author: UserId,
    /// The transaction's idempotency key, if it has one and the client may read its author.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idempotency_key: Option<String>,
    /// `ok`, or the code of the failure.
    #[schema(value_type = schema::ResultCode, example = "ok")]
    pub result: ResultCode,
    /// Zero-based index of the operation that failed.
    pub failed_operation: Option<u32>,
    /// The journal entries that the client may read; with a wallet filter, those of that wallet.
    pub entries: Vec<JournalEntry>,
    /// The orders whose status the transaction set, as far as the client may read them; with a
    /// wallet filter, those that moved or held that wallet's funds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orders: Vec<OrderUpdate>,
    /// Whether the next event holds further entries or orders of the same transaction.
    pub continued: bool,
}

/// A page of events, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventPage {
    /// Chain id. Event ids mean nothing on another ledger.
    #[schema(value_type = schema::ChainId)]
    pub chain: ChainId,
    /// The events. A page can be empty although later ones are not.
    pub events: Vec<Event>,
    /// Pass as `after` to get the next page, now or later. It also passes filtered events.
    pub next_after: EventId,
    /// Whether the node has further blocks or events to examine.
    pub has_more: bool,
    /// Height of the node's newest final block.
    pub height: u64,
}

/// The body of a webhook request, or of an AMQP or MQTT message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Notification {
    /// The event's type.
    #[serde(rename = "type")]
    pub kind: EventType,
    /// The time of the event's block, in RFC 3339.
    pub timestamp: String,
    /// The event.
    pub data: Event,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_have_one_text_form_and_the_order_of_the_ledger() {
        let texts = ["0", "9-0-0", "9-0-1", "9-2-0", "9-10-0", "9", "10-0-0@7", "10@7"];
        let ids = texts.map(|text| text.parse::<EventId>().unwrap());
        assert!(ids.is_sorted_by(|a, b| a < b));
        assert_eq!(ids.map(String::from), texts);
        for bad in ["", "x", "-1", "+1", "01", "1-2", "1-2-", "1-2-3-4", " 1", "1-4294967295-0"] {
            assert_eq!(bad.parse::<EventId>(), Err(EventIdError), "{bad}");
        }
        assert!(["1@", "@1", "1@07", "1@2@3"].iter().all(|it| it.parse::<EventId>().is_err()));
        assert_eq!("0@0".parse(), Ok(EventId::START));
    }
}
