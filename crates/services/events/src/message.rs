//! Filtering and topics: which messages an event becomes.

use crate::{Failure, Restored};
use bytes::Bytes;
use kanjo_api::events::{Event, EventId, EventType, Notification};
use kanjo_types::invariant::guaranteed;
use kanjo_types::{TokenId, WalletId};
use serde::Serialize;
use std::collections::BTreeSet;
use std::str::FromStr;

/// An event type, or one with `*` in place of its object or of what has happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypePattern(String, String);

/// A [`TypePattern`] matches no event type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected a pattern such as 'hold.*' or '*.declined', or one of: {}", .0.join(", "))]
pub struct TypePatternError(Vec<String>);

impl TypePattern {
    /// Parses a pattern for the types with these `names`.
    ///
    /// # Errors
    /// Fails unless it matches one of them.
    pub fn parse(text: &str, names: Vec<String>) -> Result<Self, TypePatternError> {
        let pattern = text.split_once('.').map(|(object, verb)| Self(object.into(), verb.into()));
        let known = pattern.filter(|pattern| names.iter().any(|name| pattern.matches(name)));
        known.ok_or(TypePatternError(names))
    }

    /// Returns whether `patterns` select the type with this name. An empty list selects all.
    #[must_use]
    pub fn any_matches(patterns: &[Self], name: &str) -> bool {
        patterns.is_empty() || patterns.iter().any(|it| it.matches(name))
    }

    fn matches(&self, name: &str) -> bool {
        let fits = |pattern: &str, word: &str| pattern == "*" || pattern == word;
        name.split_once('.')
            .is_some_and(|(object, verb)| fits(&self.0, object) && fits(&self.1, verb))
    }
}

/// Parses a pattern for the types of a node's events.
impl FromStr for TypePattern {
    type Err = TypePatternError;

    fn from_str(text: &str) -> Result<Self, TypePatternError> {
        Self::parse(text, EventType::names())
    }
}

/// Makes the message that tells of a restore.
pub type NoticeMaker = Box<dyn Fn(&Restored) -> Message + Send>;

/// Turns the events of a node into the messages for a destination.
pub trait Translator: Send + Sync {
    /// Returns the wallet whose events the node should select, if any.
    fn wallet(&self) -> Option<WalletId> {
        None
    }

    /// Returns whether events should have their objects in place of their entries.
    fn wants_objects(&self) -> bool {
        false
    }

    /// Returns what makes the message that tells of a restore, if the destination gets one. The
    /// relay then goes on after it. Otherwise it stops if the restore has lost its cursor's block.
    fn restore_notice(&self) -> Option<NoticeMaker> {
        None
    }

    /// Returns the messages for `events`, in their order. It may block.
    ///
    /// # Errors
    /// After a failure, the relay fetches the same events again.
    fn translate(&self, events: Vec<Event>) -> Result<Vec<Message>, Failure>;
}

/// The events that a relay delivers, and their topics.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// Only events that concern this wallet or its owner, with only its entries.
    pub wallet: Option<WalletId>,
    /// Only events about money or a freeze in this token.
    pub token: Option<TokenId>,
    /// Only events of these types; all if it is empty.
    pub types: Vec<TypePattern>,
    /// Sends one message for each wallet of an event, with what that wallet's owner may read,
    /// instead of one for the event.
    pub per_wallet: bool,
}

/// A message for a destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    pub(crate) event: EventId,
    /// The name of the event's type.
    pub(crate) kind: String,
    /// The wallet, if an event becomes one message per wallet.
    pub(crate) wallet: Option<WalletId>,
    /// The ids of the wallets and users whose earlier messages it must follow.
    pub(crate) ordering_keys: BTreeSet<[u8; 16]>,
    /// The notification in JSON.
    pub(crate) body: Bytes,
}

/// Returns a time in milliseconds since 1970-01-01 UTC in the form of RFC 3339.
#[must_use]
pub fn timestamp(time_ms: u64) -> String {
    let time = i64::try_from(time_ms).ok();
    let time = time.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    format!("{:.3}", time.unwrap_or(jiff::Timestamp::MAX))
}

impl Message {
    /// Creates the only message for an event of the type `kind`. A webhook gets it after the
    /// earlier messages with which it has one of the `ordering_keys` in common.
    ///
    /// # Panics
    /// Panics if `body` has no JSON form.
    pub fn new(
        event: EventId,
        kind: String,
        ordering_keys: BTreeSet<[u8; 16]>,
        body: &impl Serialize,
    ) -> Self {
        let body = guaranteed(serde_json::to_vec(body).ok(), "a notification has a JSON form");
        Self { event, kind, wallet: None, ordering_keys, body: body.into() }
    }

    fn of(event: Event, wallet: Option<WalletId>) -> Self {
        // Otherwise the wallet that receives the fees would put all payments in one sequence.
        let fee = event.movement.as_ref().filter(|_| event.kind == EventType::FeeCharged);
        let fee_receiver = fee.and_then(|it| it.to).filter(|_| event.wallets.len() > 1);
        let wallets = event.wallets.iter().filter(|it| Some(**it) != fee_receiver);
        let user = event.user.or(event.wallet.as_ref().map(|it| it.owner));
        let keys = wallets.map(|it| it.0).chain(user.map(|it| it.0)).collect();
        let (id, kind, timestamp) = (event.id, event.kind, timestamp(event.time_ms));
        let notification = Notification { kind, timestamp, data: event };
        Self { wallet, ..Self::new(id, kind.to_string(), keys, &notification) }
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
        match self.wallet {
            Some(wallet) => format!("wallet{separator}{wallet}"),
            None => self.kind.replace('.', &separator.to_string()),
        }
    }
}

/// Returns an event as the owner of one of its wallets may read it.
fn for_wallet(mut event: Event, wallet: WalletId) -> Event {
    // The owner need not be the author, who alone may read the key and labels.
    (event.idempotency_key, event.external_id, event.namespace) = (None, None, None);
    event.entries.retain(|entry| entry.wallet == Some(wallet));
    event.entries.iter_mut().for_each(|entry| entry.label = None);
    event.withhold_reason(|payer| payer == wallet);
    event.justification = None;
    if event.between_banks().is_some_and(|(payee, _)| payee != wallet) {
        event.switch_to_payers_bank();
    }
    Event { wallets: vec![wallet], ..event }
}

impl Translator for Selection {
    fn wallet(&self) -> Option<WalletId> {
        self.wallet
    }

    fn translate(&self, events: Vec<Event>) -> Result<Vec<Message>, Failure> {
        Ok(events.into_iter().flat_map(|event| self.messages(event)).collect())
    }
}

impl Selection {
    /// Returns the messages for an event. The node has already applied the wallet filter.
    fn messages(&self, mut event: Event) -> Vec<Message> {
        let between_banks = event.between_banks();
        if let (Some((payee, payer_token)), Some(token)) = (between_banks, self.token) {
            // Each bank gets the event in its own token, for its own customer.
            if token == payer_token {
                event.switch_to_payers_bank();
            }
            if event.wallets.len() > 1 {
                event.wallets.retain(|it| (*it == payee) != (token == payer_token));
            }
        }
        let has_type = TypePattern::any_matches(&self.types, &event.kind.to_string());
        if !has_type || self.token.is_some_and(|token| event.token() != Some(token)) {
            return Vec::new();
        }
        if !self.per_wallet {
            return vec![Message::of(event, None)];
        }
        let message = |it: &WalletId| Message::of(for_wallet(event.clone(), *it), Some(*it));
        event.wallets.iter().map(message).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::{Hash, ResultCode, UserId};
    use serde_json::json;

    #[test]
    fn a_payees_topic_has_neither_the_reason_of_a_bounce_nor_the_external_id() {
        let ([from, to], user) = ([1, 2].map(|n| WalletId([n; 16])), UserId([3; 16]));
        let bounced = json!({
            "id": "1-0-0", "type": "schedule.bounced", "transaction_id": Hash::ZERO, "height": 1,
            "time_ms": 1, "author": user, "result": "insufficient_funds", "external_id": "rent",
            "namespace": user, "wallets": [from, to], "entries": [], "continued": false,
            "schedule": { "token": 1, "from": from, "to": to, "amount_minor": "5", "reference": "" },
        });
        let selection = Selection { per_wallet: true, ..Selection::default() };
        let read = |message: Message| {
            let event = serde_json::from_slice::<Notification>(&message.body).unwrap().data;
            (message.wallet, event.result, event.external_id)
        };
        let messages = selection.messages(serde_json::from_value(bounced).unwrap());
        assert_eq!(
            messages.into_iter().map(read).collect::<Vec<_>>(),
            [
                (Some(from), ResultCode::InsufficientFunds, None),
                (Some(to), ResultCode::ReasonWithheld, None)
            ]
        );
    }

    #[test]
    fn each_bank_and_each_party_gets_a_payment_between_banks_in_its_own_token() {
        let [from, to] = [1, 2].map(|n| WalletId([n; 16]));
        let paid = json!({
            "id": "1-0-0", "type": "payment.succeeded", "transaction_id": Hash::ZERO, "height": 1,
            "time_ms": 1, "author": UserId([3; 16]), "result": "ok", "wallets": [from, to],
            "entries": [], "continued": false,
            "payment": { "token": 2, "payer_token": 1, "from": from, "to": to, "amount_minor": "5" },
        });
        let selected = |token: Option<u32>, per_wallet| {
            let selection =
                Selection { token: token.map(TokenId), per_wallet, ..Selection::default() };
            let read = |message: Message| {
                let event = serde_json::from_slice::<Notification>(&message.body).unwrap().data;
                (event.token().unwrap().0, event.wallets)
            };
            let messages = selection.messages(serde_json::from_value(paid.clone()).unwrap());
            messages.into_iter().map(read).collect::<Vec<_>>()
        };
        assert_eq!(selected(None, false), [(2, vec![from, to])]);
        assert_eq!(selected(None, true), [(1, vec![from]), (2, vec![to])]);
        for per_wallet in [false, true] {
            assert_eq!(selected(Some(1), per_wallet), [(1, vec![from])]);
            assert_eq!(selected(Some(2), per_wallet), [(2, vec![to])]);
            assert_eq!(selected(Some(3), per_wallet), []);
        }
    }

    #[test]
    fn a_pattern_that_can_match_nothing_is_refused() {
        for text in ["", "*", "hold", "holds.*", "*.decline", "hold.bounced", "hold.*.*"] {
            assert!(text.parse::<TypePattern>().is_err(), "{text}");
        }
    }
}
