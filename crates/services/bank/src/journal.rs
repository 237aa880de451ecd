//! A state machine whose events are written to a [`Journal`].
//!
//! # Invariants
//! - The state is a function of the logged events.
//! - Nobody sees a state that is not durable: after a failed write there is no state at all.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_journal::{Format, Journal};
use kanjo_types::Hash;
use kanjo_types::hash::{self, Tag};
use std::path::Path;

const FORMAT: Format = Format {
    owner: "ledger, token, currency or journal generation",
    segment_bytes: 16 << 20,
    digest: |event| hash::digest(TAG_EVENT, &[event]),
};
const TAG_EVENT: Tag = Tag(b"kanjo/bank-ev/1\0");

/// A deterministic state machine.
pub(crate) trait StateMachine {
    type Event: Clone + BorshSerialize + BorshDeserialize;

    /// Applies an event, or returns `None` and changes nothing if it is impossible in this state.
    fn apply(&mut self, event: Self::Event) -> Option<()>;
}

/// An error of the journal. It is a type of this crate so that `?` can turn it into a response.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct JournalError(#[from] kanjo_journal::JournalError);

#[derive(Debug, thiserror::Error)]
#[error("it is impossible after the events before it")]
struct ImpossibleEvent;

/// A state machine and its journal.
pub(crate) struct DurableState<M: StateMachine> {
    journal: Journal<M::Event>,
    state: M,
}

impl<M: StateMachine> DurableState<M> {
    /// Opens or creates the journal of `owner` in `dir`, and applies its events to `state`.
    pub(crate) fn open(dir: &Path, owner: Hash, mut state: M) -> Result<Self, JournalError> {
        let apply = |event| state.apply(event).ok_or(ImpossibleEvent);
        Ok(Self { journal: Journal::open(dir, owner, FORMAT, apply)?, state })
    }

    pub(crate) fn state(&self) -> Result<&M, JournalError> {
        self.journal.check()?;
        Ok(&self.state)
    }

    /// Applies an event and makes it durable. Returns false if it is impossible in this state.
    pub(crate) fn record(&mut self, event: M::Event) -> Result<bool, JournalError> {
        self.journal.check()?;
        if self.state.apply(event.clone()).is_none() {
            return Ok(false);
        }
        self.journal.append(&event)?;
        Ok(true)
    }
}
