//! A state machine over a write-ahead log: one fsync per event, in the log format of the ledger's
//! blocks.
//!
//! # Invariants
//! - The state is a function of the logged events.
//! - Nobody sees a state that is not durable: after a failed write there is no state at all.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_store::BlockRef;
use kanjo_store::disk::RealDisk;
use kanjo_store::log::{BlockLog, LogOptions, OpenError, ReadError};
use kanjo_types::hash::{self, Tag};
use kanjo_types::{Hash, codec};
use std::path::Path;
use std::sync::Arc;

const SEGMENT_BYTES: u64 = 16 << 20;
const TAG_EVENT: Tag = Tag(b"kanjo/bank-ev/1\0");

/// A deterministic state machine.
pub(crate) trait StateMachine {
    type Event: BorshSerialize + BorshDeserialize;

    /// Applies an event, or returns `None` and changes nothing if it is impossible in this state.
    fn apply(&mut self, event: Self::Event) -> Option<()>;
}

/// An error of a journal.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The log is in use, is damaged, or was written with another ledger, token or currency.
    #[error("the journal is in use, damaged, or of another ledger, token or currency: {0}")]
    Open(#[from] OpenError),
    /// Reading the log failed.
    #[error("the journal cannot be read: {0}")]
    Read(#[from] ReadError),
    /// The event with this number cannot be decoded, or contradicts those before it.
    #[error("event {0} of the journal is invalid; use the release that wrote it, and keep it")]
    Invalid(u64),
    /// A write failed, for this reason. Only reopening shows whether its event is durable.
    #[error("the journal cannot be written: {0}")]
    Broken(String),
}

/// A state machine and its log.
pub(crate) struct Journal<M> {
    log: BlockLog,
    /// The state, or the error of the write that failed.
    state: Result<M, String>,
}

impl<M: StateMachine> Journal<M> {
    /// Opens or creates the log of `owner` in `dir`, locks it, and applies its events to `state`.
    pub(crate) fn open(dir: &Path, owner: Hash, mut state: M) -> Result<Self, JournalError> {
        let options = LogOptions { segment_bytes: SEGMENT_BYTES, first_height: 0 };
        let (log, _) = BlockLog::open(Arc::new(RealDisk), dir, owner.0, options)?;
        for block in log.iter_from(0) {
            let block = block?;
            let applied = codec::from_bytes(&block.bytes).ok().and_then(|event| state.apply(event));
            applied.ok_or(JournalError::Invalid(block.height))?;
        }
        Ok(Self { log, state: Ok(state) })
    }

    pub(crate) fn state(&self) -> Result<&M, JournalError> {
        self.state.as_ref().map_err(|why| JournalError::Broken(why.clone()))
    }

    /// Applies an event and makes it durable. Returns false if it is impossible in this state.
    pub(crate) fn record(&mut self, event: M::Event) -> Result<bool, JournalError> {
        let bytes = codec::to_bytes(&event);
        let state = self.state.as_mut().map_err(|why| JournalError::Broken(why.clone()))?;
        if state.apply(event).is_none() {
            return Ok(false);
        }
        let (height, header_hash) = (self.log.next_height(), hash::digest(TAG_EVENT, &[&bytes]).0);
        if let Err(error) = self.log.append(&[BlockRef { height, header_hash, bytes: &bytes }]) {
            self.state = Err(error.to_string());
        }
        self.state().map(|_| true)
    }
}
