//! Events: what has happened to a payment, hold, schedule, wallet or user. Every recorded
//! transaction has at least one, and each of its journal entries is in exactly one.
//!
//! `GET /v1/events` returns them in pages, `/v1/stream/events` and `/v1/stream/wallets/{id}` as
//! server-sent events, and `kanjo events` delivers them to webhooks and message brokers.
//!
//! # Invariants
//! - An event's id is its place in the ledger. It is the same on every node and for every client
//!   and filter, and ids increase.
//! - A client that resumes after the last id that it received gets every later event once.
//!   If a restore has lost that id's block, it gets an error instead: see [`crate::timeline`].

mod details;

pub use details::{
    EventClose, EventFreeze, EventHold, EventHoldChange, EventMovement, EventPayment,
    EventPaymentRequest, EventSchedule, EventType, EventWallet,
};

use crate::accounts::WalletOwner;
use crate::journal::JournalEntry;
use crate::payments::{HoldView, MovementView, PaymentRequestView, ScheduleView};
use crate::schema;
use crate::timeline::{join_cursor, split_cursor};
use crate::zones::OrderUpdate;
use kanjo_types::money::Reason;
use kanjo_types::outcome::ResultCode;
use kanjo_types::{ChainId, TokenId, TransactionId, UserId, WalletId};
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

/// A place in the sequence of events: `HEIGHT-POSITION-PART` for an event, or `HEIGHT` for the end
/// of a block. `0` is before the first event. After a restore, new ids end in `@TIMELINE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct EventId {
    /// Height of the block.
    pub height: u64,
    /// Position of the transaction in the block; `u32::MAX` at the end of the block.
    pub position: u32,
    /// Zero-based number of the event among those of the transaction.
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

/// One fact that a transaction established. Its type says which of the optional members it has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// `HEIGHT-POSITION-PART`. Resume after it, and use it to recognise a repeated delivery.
    pub id: EventId,
    /// What has happened.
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
    /// `ok`, or why the transaction failed or the scheduled payment bounced.
    #[schema(value_type = schema::ResultCode, example = "ok")]
    pub result: ResultCode,
    /// Zero-based index of the operation that failed.
    pub failed_operation: Option<u32>,
    /// The object's external id, if it has one that the client may read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(examples("order-1042"))]
    pub external_id: Option<String>,
    /// The user who assigned `external_id`. Other users can assign the same text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<schema::UserId>)]
    pub namespace: Option<UserId>,
    /// The wallets concerned that the client may read; with a wallet filter, that wallet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<schema::WalletId>)]
    pub wallets: Vec<WalletId>,
    /// The payment, in `payment.*`, `hold.captured`, `payment_request.paid` and `schedule.paid`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payment: Option<Box<EventPayment>>,
    /// Money that is not a payment, such as a refund, a fee or an issuance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub movement: Option<Box<EventMovement>>,
    /// The hold, in `hold.*` unless there is a `hold_change`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Box<EventHold>>,
    /// What was asked for, in `hold.capture_declined` and `hold.increase_declined`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_change: Option<Box<EventHoldChange>>,
    /// The request, in `payment_request.*`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payment_request: Option<Box<EventPaymentRequest>>,
    /// The schedule, in `schedule.*`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Box<EventSchedule>>,
    /// The wallet, in `wallet.*`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wallet: Option<Box<EventWallet>>,
    /// The user, in `user.*`; the author, with a `hold_change`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<schema::UserId>)]
    pub user: Option<UserId>,
    /// What a veto names, in `user.recovery_*` and `user.guardians_change_*`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<schema::ActionId>)]
    pub action: Option<kanjo_types::ActionId>,
    /// The freeze, in `*.frozen` and `*.unfrozen`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freeze: Option<Box<EventFreeze>>,
    /// The reason that was given for a freeze or a suspension, or for ending one. Only officers
    /// get it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<schema::Reason>)]
    pub justification: Option<Box<Reason>>,
    /// The close, in `period.closed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub close: Option<Box<EventClose>>,
    /// The order, in `order.updated`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<Box<OrderUpdate>>,
    /// The journal entries that the client may read; with a wallet filter, those of that wallet.
    pub entries: Vec<JournalEntry>,
    /// Whether the next event is of the same transaction.
    pub continued: bool,
    /// What the event is about, if the client has asked for that in place of `entries`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub objects: Option<Box<EventObjects>>,
}

/// The objects of an event as its transaction left them, so that a consumer asks nothing further.
/// One whose block is pruned is missing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventObjects {
    /// The movement that was made or declined. In the events of refunds and reversals, it is the
    /// original payment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payment: Option<MovementView>,
    /// The refund, in `payment.refunded` and `refund.declined`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refund: Option<MovementView>,
    /// The hold. With a `hold_change`, it is as it is now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Box<HoldView>>,
    /// The request, without its payment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payment_request: Option<Box<PaymentRequestView>>,
    /// The schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Box<ScheduleView>>,
    /// In `wallet.*` that wallet, and in `user.*` the user's first wallet, as they are now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<Box<WalletOwner>>,
}

impl Event {
    /// Returns the token of the payment, movement, hold, request, schedule, freeze or close.
    #[must_use]
    pub fn token(&self) -> Option<TokenId> {
        (self.payment.as_ref().map(|it| it.token))
            .or(self.movement.as_ref().map(|it| it.token))
            .or(self.hold.as_ref().map(|it| it.token))
            .or(self.payment_request.as_ref().map(|it| it.token))
            .or(self.schedule.as_ref().map(|it| it.token))
            .or(self.freeze.as_ref().map(|it| it.token))
            .or(self.close.as_ref().map(|it| it.token))
    }

    /// For money that moved between two banks, returns the wallet that received the payment, and
    /// the token of the payer's bank. The event then describes it in the token of the former.
    #[must_use]
    pub fn between_banks(&self) -> Option<(WalletId, TokenId)> {
        let paid = self.payment.as_ref().and_then(|it| Some((it.to, it.payer_token?)));
        paid.or_else(|| self.movement.as_ref().and_then(|it| it.from.zip(it.payee_token)))
    }

    /// Describes such money in the token of the payer's bank instead.
    pub fn switch_to_payers_bank(&mut self) {
        if let Some(it) = &mut self.payment
            && let Some(token) = it.payer_token.take()
        {
            it.payee_token = Some(std::mem::replace(&mut it.token, token));
            it.id.iter_mut().for_each(|id| id.posting = id.posting.saturating_add(1));
        }
        if let Some(it) = &mut self.movement
            && let Some(token) = it.payee_token.take()
        {
            it.payer_token = Some(std::mem::replace(&mut it.token, token));
        }
    }

    /// Hides why a scheduled payment bounced, unless the reader of the event reads its payer.
    pub fn withhold_reason(&mut self, reads: impl FnOnce(WalletId) -> bool) {
        let is_bounce = !self.result.is_ok() && self.failed_operation.is_none();
        if is_bounce && self.schedule.as_ref().is_some_and(|it| !reads(it.from)) {
            self.result = ResultCode::ReasonWithheld;
        }
    }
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
