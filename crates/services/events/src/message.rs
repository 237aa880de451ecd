//! Filtering and topics: which messages an event becomes.

use bytes::Bytes;
use kanjo_api::events::{Event, EventId, EventType, Notification};
use kanjo_api::journal::JournalEntry;
use kanjo_types::{TokenId, WalletId};
use std::collections::BTreeMap;

/// The events that a relay delivers, and their topics.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// Only transactions that change this wallet, with only its entries.
    pub wallet: Option<WalletId>,
    /// Only events with entries in this token, with only those entries.
    pub token: Option<TokenId>,
    /// Only events of this type.
    pub kind: Option<EventType>,
    /// Sends one message for each wallet of an event, with that wallet's entries, instead of one
    /// for the event.
    pub per_wallet: bool,
}

/// A message for a destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Message {
    pub event: EventId,
    pub kind: EventType,
    /// The wallet, if an event becomes one message per wallet.
    pub wallet: Option<WalletId>,
    /// A [`Notification`] in JSON.
    pub body: Bytes,
}

impl Message {
    fn new(event: Event, wallet: Option<WalletId>) -> Self {
        let time = i64::try_from(event.time_ms).ok();
        let time = time.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
        let timestamp = format!("{:.3}", time.unwrap_or(jiff::Timestamp::MAX));
        let (id, kind) = (event.id, event.kind);
        match serde_json::to_vec(&Notification { kind, timestamp, data: event }) {
            Ok(body) => Self { event: id, kind, wallet, body: body.into() },
            Err(error) => unreachable!("an event that was read from JSON has a JSON form: {error}"),
        }
    }

    /// Returns the id by which a receiver recognises a repeated message.
    pub(crate) fn id(&self) -> String {
        match self.wallet {
            Some(wallet) => format!("{}-{wallet}", self.event),
            None => self.event.to_string(),
        }
    }

    /// Returns the topic, with `separator` between its two levels.
    pub(crate) fn topic(&self, separator: char) -> String {
        match (self.wallet, self.kind) {
            (Some(wallet), _) => format!("wallet{separator}{wallet}"),
            (None, EventType::Succeeded) => format!("transaction{separator}succeeded"),
            (None, EventType::Failed) => format!("transaction{separator}failed"),
        }
    }
}

impl Selection {
    /// Returns the messages for an event. The node has already applied the wallet filter.
    pub(crate) fn messages(&self, mut event: Event) -> Vec<Message> {
        event.entries.retain(|entry| self.token.is_none_or(|token| entry.token == token));
        let lacks_token = self.token.is_some() && event.entries.is_empty();
        if lacks_token || self.kind.is_some_and(|kind| kind != event.kind) {
            return Vec::new();
        }
        if !self.per_wallet {
            return vec![Message::new(event, None)];
        }
        // The subscriber of a wallet need not be the author, who alone may read the key and labels.
        event.idempotency_key = None;
        let mut wallets = BTreeMap::<WalletId, Vec<_>>::new();
        for entry in std::mem::take(&mut event.entries) {
            if let Some(wallet) = entry.wallet {
                wallets.entry(wallet).or_default().push(JournalEntry { label: None, ..entry });
            }
        }
        let message =
            |(wallet, entries)| Message::new(Event { entries, ..event.clone() }, Some(wallet));
        wallets.into_iter().map(message).collect()
    }
}
