//! Ids and cursors that span ledgers. That of another ledger than the home starts with its name, as
//! in `west:12-0-0`, and a cursor joins one part for each ledger with `~`. With one ledger, both
//! are therefore the node's own.

use crate::ledgers::Ledger;
use kanjo_api::events::{EventId, EventIdError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

fn split(part: &str) -> (Option<String>, &str) {
    part.split_once(':').map_or((None, part), |(name, rest)| (Some(name.to_owned()), rest))
}

/// Returns what precedes an id of the ledger with this name.
pub(crate) fn prefix(ledger: Option<&str>) -> String {
    ledger.map_or_else(String::new, |name| format!("{name}:"))
}

/// A place on each of some ledgers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Places<T>(BTreeMap<Option<String>, T>);

impl<T> Default for Places<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Places<T> {
    pub(super) fn on(&self, ledger: &Ledger) -> Option<&T> {
        self.0.get(&ledger.name().map(str::to_owned))
    }

    pub(super) fn set(&mut self, ledger: &Ledger, place: T) {
        self.0.insert(ledger.name().map(str::to_owned), place);
    }

    pub(super) fn has_home(&self) -> bool {
        self.0.contains_key(&None)
    }

    /// Returns whether it has a place on a ledger that is none of these.
    pub(super) fn is_beyond<'a>(&self, ledgers: impl Iterator<Item = &'a Ledger>) -> bool {
        ledgers.filter(|it| self.on(it).is_some()).count() < self.0.len()
    }
}

impl<T: FromStr> FromStr for Places<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        let parts = text.split('~').map(split).map(|(name, place)| Ok((name, place.parse()?)));
        parts.collect::<Result<_, _>>().map(Self)
    }
}

impl<T: fmt::Display> fmt::Display for Places<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part =
            |(name, place): (&Option<String>, &T)| format!("{}{place}", prefix(name.as_deref()));
        f.write_str(&Vec::from_iter(self.0.iter().map(part)).join("~"))
    }
}

/// The id of an event of any ledger.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct LedgerEventId {
    pub ledger: Option<String>,
    pub id: EventId,
}

kanjo_api::text_schema!(
    LedgerEventId,
    "`HEIGHT-POSITION-PART`. After a restore, new ids end in `@TIMELINE`. Those of another ledger \
    than the home start with `NAME:`.",
    "^([a-z][a-z0-9-]*:)?[0-9]+(-[0-9]+-[0-9]+)?(@[0-9]+)?$",
    "1-0-0"
);

impl LedgerEventId {
    pub(super) fn new(ledger: Option<&str>, id: EventId) -> Self {
        Self { ledger: ledger.map(str::to_owned), id }
    }
}

impl fmt::Display for LedgerEventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", prefix(self.ledger.as_deref()), self.id)
    }
}

impl From<LedgerEventId> for String {
    fn from(id: LedgerEventId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for LedgerEventId {
    type Error = EventIdError;

    fn try_from(text: String) -> Result<Self, EventIdError> {
        let (ledger, id) = split(&text);
        Ok(Self { ledger, id: id.parse()? })
    }
}

/// A place in the events of all ledgers.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct EventCursor(pub Places<EventId>);

kanjo_api::text_schema!(
    EventCursor,
    "The `next_after` of a page. With one ledger, also the id of an event or the height of a block.",
    "^[0-9]+(-[0-9]+-[0-9]+)?(@[0-9]+)?(~[a-z][a-z0-9-]*:[0-9]+(-[0-9]+-[0-9]+)?(@[0-9]+)?)*$",
    "1-0-0"
);

impl EventCursor {
    /// Returns its place on a ledger. On one that it lacks, that is before the manager's first
    /// event.
    pub(super) fn on(&self, ledger: &Ledger) -> EventId {
        let start = ledger.entry.as_ref().map_or(EventId::START, |it| it.since);
        self.0.on(ledger).copied().unwrap_or(start)
    }
}

impl From<EventCursor> for String {
    fn from(cursor: EventCursor) -> Self {
        cursor.0.to_string()
    }
}

impl TryFrom<String> for EventCursor {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let places: Places<EventId> = text.parse().map_err(|it: EventIdError| it.to_string())?;
        let partial = || {
            "the id of one event says nothing of the other ledgers; pass the `next_after` of its page".to_owned()
        };
        places.has_home().then_some(Self(places)).ok_or_else(partial)
    }
}
