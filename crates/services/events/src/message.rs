//! Filtering and topics: which messages an event becomes.

use bytes::Bytes;
use kanjo_api::events::{Event, EventId, EventType, Notification};
use kanjo_types::{TokenId, WalletId};
use std::str::FromStr;

/// An event type, or one with `*` in place of its object or of what has happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypePattern(String, String);

/// A [`TypePattern`] matches no event type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected a pattern such as 'hold.*' or '*.declined', or one of: {}",
    EventType::names().join(", ")
)]
pub struct TypePatternError;

impl TypePattern {
    fn matches(&self, name: &str) -> bool {
        let fits = |pattern: &str, word: &str| pattern == "*" || pattern == word;
        name.split_once('.')
            .is_some_and(|(object, verb)| fits(&self.0, object) && fits(&self.1, verb))
    }
}

impl FromStr for TypePattern {
    type Err = TypePatternError;

    fn from_str(text: &str) -> Result<Self, TypePatternError> {
        let (object, verb) = text.split_once('.').ok_or(TypePatternError)?;
        let pattern = Self(object.to_owned(), verb.to_owned());
        let is_known = EventType::names().iter().any(|name| pattern.matches(name));
        is_known.then_some(pattern).ok_or(TypePatternError)
    }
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
        match self.wallet {
            Some(wallet) => format!("wallet{separator}{wallet}"),
            None => self.kind.to_string().replace('.', &separator.to_string()),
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

impl Selection {
    /// Returns the messages for an event. The node has already applied the wallet filter.
    pub(crate) fn messages(&self, mut event: Event) -> Vec<Message> {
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
        let name = event.kind.to_string();
        let has_type = self.types.is_empty() || self.types.iter().any(|it| it.matches(&name));
        if !has_type || self.token.is_some_and(|token| event.token() != Some(token)) {
            return Vec::new();
        }
        if !self.per_wallet {
            return vec![Message::new(event, None)];
        }
        let message = |it: &WalletId| Message::new(for_wallet(event.clone(), *it), Some(*it));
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
            "schedule": { "token": 1, "from": from, "to": to, "amount": "5", "reference": "" },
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
            "payment": { "token": 2, "payer_token": 1, "from": from, "to": to, "amount": "5" },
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
            assert_eq!(text.parse::<TypePattern>(), Err(TypePatternError), "{text}");
        }
    }
}
