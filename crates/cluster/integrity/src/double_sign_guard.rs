//! Double-sign protection with rollback detection. The guard applies [`crate::rules`], persists its
//! state before anything is signed, and ties that record to the attestor's monotonic counter so
//! that a restored old copy is detected.
//!
//! ```text
//!             guard's record                      attestor's counter
//! start       count = c (or c + 1, see below)     c
//!             write c + 1                         advance to c + 1
//! each batch  write c + 2 with the heights        advance to c + 2; only then sign
//! clean stop  write c + 3                         advance to c + 3
//! ```
//!
//! # Invariants
//! - No signature is released until the record that covers it is durable and the counter has
//!   reached the record's count.
//! - The record is written before the counter advances, so after a crash the record is equal or one
//!   ahead (more if a power failure lost unsynced increments). A record that is behind was restored
//!   from an old copy and is rejected permanently.
//! - With `counter_sync_heights` = 1, a run writes only one record per count, and every start
//!   advances the count. So a record that was written but never signed for (a crash between the two
//!   writes) cannot be restored after another one was signed for.
//! - With `counter_sync_heights` = n > 1, the counter is durable only every n signed heights, so a
//!   rollback can get up to n − 1 heights signed twice. The `software` attestor increments without
//!   syncing in between, so the attack needs a power failure and a copy taken since the last
//!   durable increment. The `tpm2` attestor does not increment in between, so killing the sentinel
//!   is enough. A start or a clean stop closes this window.
//! - After a failed write or increment, nothing is signed until the guard is reopened.

use crate::attestor::{Attestor, AttestorError};
use crate::rules::{
    GuardState, PROPOSALS_REMEMBERED, ProposalRequest, RecordError, Refusal, VOTES_REMEMBERED,
    VoteRequest,
};
use kanjo_store::slots::SlotFile;
use kanjo_types::id::ChainId;
use std::io;
use std::num::NonZeroU64;

/// Durable storage for a single small record, replaced atomically.
pub trait RecordStore: Send {
    /// Durably replaces the record.
    ///
    /// # Errors
    /// After an I/O error it is unknown whether the old or the new record is stored.
    fn write(&mut self, record: &[u8]) -> io::Result<()>;
}

impl RecordStore for SlotFile {
    fn write(&mut self, record: &[u8]) -> io::Result<()> {
        Self::write(self, record).map_err(io::Error::other)
    }
}

/// The reason the guard failed or refused to operate.
#[derive(Debug, thiserror::Error)]
pub enum GuardError {
    /// The signing rules forbid the request.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The vote key exists, but the record of what it signed does not.
    #[error("the guard's record is missing, so this vote key cannot sign safely: create a new key")]
    Missing,
    /// The record is malformed.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The record belongs to a different vote key.
    #[error("the guard's record belongs to another vote key")]
    OtherKey,
    /// The record is behind the counter, so it was restored from an old copy.
    #[error(
        "the guard was restored from an old copy: its record has count {record}, but the \
            attestor has {attestor}; it could double-sign, so create a new key"
    )]
    RestoredFromOldCopy {
        /// The record's count.
        record: u64,
        /// The attestor's counter value.
        attestor: u64,
    },
    /// The counter is too far behind the record, so the attestor was rolled back or replaced.
    #[error(
        "the attestor was rolled back or replaced: the guard's record has count {record}, \
            but the attestor has {attestor}"
    )]
    AttestorRolledBack {
        /// The record's count.
        record: u64,
        /// The attestor's counter value.
        attestor: u64,
    },
    /// Another process increments the same counter.
    #[error("the attestor's counter is {found}, expected {expected}: another sentinel is using it")]
    CounterConflict {
        /// The expected counter value.
        expected: u64,
        /// The actual counter value.
        found: u64,
    },
    /// The attestor failed.
    #[error(transparent)]
    Attestor(#[from] AttestorError),
    /// Writing the record failed.
    #[error("cannot write the guard's record: {0}")]
    Disk(#[from] io::Error),
    /// The guard stopped after an earlier failure.
    #[error("the guard stopped after a failure ({0}); restart the sentinel")]
    Stopped(String),
}

/// A number of signed heights that makes the next increment durable at once.
const FORCED: u64 = u64::MAX;

/// The double-sign guard; see the module documentation.
pub struct Guard {
    state: GuardState,
    store: Box<dyn RecordStore>,
    attestor: Box<dyn Attestor>,
    counter_sync_heights: NonZeroU64,
    /// Increments since the last durable one, which a power failure could lose.
    unsynced: u64,
    stopped: Option<String>,
}

/// How the counter advances when a record is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Increment {
    /// No increment.
    Skip,
    /// An increment that a power failure could lose.
    Unsynced,
    Durable,
}

impl Guard {
    /// Writes and returns the first record of a new vote key. Call this once per key, before the
    /// key can be used.
    ///
    /// # Errors
    /// Fails on an attestor or I/O error.
    pub fn create(
        key: [u8; 32],
        store: &mut dyn RecordStore,
        attestor: &mut dyn Attestor,
    ) -> Result<Vec<u8>, GuardError> {
        let record = GuardState::new(key, attestor.count()?).to_record();
        store.write(&record)?;
        Ok(record)
    }

    /// Opens the guard of `key` from its latest record and durably increments the counter.
    ///
    /// # Errors
    /// Fails if the record is missing, malformed, for another key or inconsistent with the counter,
    /// or on an attestor or I/O error.
    pub fn open(
        key: [u8; 32],
        store: Box<dyn RecordStore>,
        record: Option<&[u8]>,
        mut attestor: Box<dyn Attestor>,
        counter_sync_heights: NonZeroU64,
    ) -> Result<Self, GuardError> {
        let state = GuardState::from_record(record.ok_or(GuardError::Missing)?)?;
        if state.key != key {
            return Err(GuardError::OtherKey);
        }
        let count = attestor.count()?;
        let (record, attestor_count) = (state.count, count);
        if record < count {
            return Err(GuardError::RestoredFromOldCopy { record, attestor: attestor_count });
        }
        if record - count > attestor.unsynced_max().saturating_add(1) {
            return Err(GuardError::AttestorRolledBack { record, attestor: attestor_count });
        }
        let mut guard =
            Self { state, store, attestor, counter_sync_heights, unsynced: 0, stopped: None };
        // Redo the increments that a power failure lost or a crash skipped.
        for missing in count + 1..=record {
            guard.advance_to(missing, Increment::Unsynced)?;
        }
        guard.advance_durably()?;
        Ok(guard)
    }

    /// Returns the guard's state.
    #[must_use]
    pub fn state(&self) -> &GuardState {
        &self.state
    }

    /// Returns the attestor.
    pub fn attestor(&mut self) -> &mut dyn Attestor {
        self.attestor.as_mut()
    }

    /// Returns the failure that stopped the guard, if any.
    #[must_use]
    pub fn stopped(&self) -> Option<&str> {
        self.stopped.as_deref()
    }

    /// Permanently binds the guard to a ledger.
    ///
    /// # Errors
    /// Fails with [`Refusal::OtherChain`] if it is bound to another one, or on an I/O error.
    pub fn bind(&mut self, chain: ChainId) -> Result<(), GuardError> {
        self.update(|state| state.bind(chain).map(|_| 0))
    }

    /// Durably records that `epoch` has begun.
    ///
    /// # Errors
    /// Fails on an attestor or I/O error.
    pub fn enter_epoch(&mut self, epoch: u64) -> Result<(), GuardError> {
        // Advance the counter durably, so that no earlier copy of the record can undo this.
        self.update(|state| {
            state.enter_epoch(epoch);
            Ok(FORCED)
        })
    }

    /// Authorises and durably records these votes, all or none.
    ///
    /// # Errors
    /// Returns the first refusal, or an attestor or I/O error.
    pub fn votes(&mut self, requests: &[VoteRequest]) -> Result<(), GuardError> {
        check_size(requests.len(), VOTES_REMEMBERED)?;
        self.update(|state| {
            requests.iter().try_fold(0, |new, request| Ok(new + u64::from(state.vote(request)?)))
        })
    }

    /// Authorises and durably records these proposals, all or none.
    ///
    /// # Errors
    /// Returns the first refusal, or an attestor or I/O error.
    pub fn proposals(&mut self, requests: &[ProposalRequest]) -> Result<(), GuardError> {
        check_size(requests.len(), PROPOSALS_REMEMBERED)?;
        self.update(|state| {
            requests.iter().try_fold(0, |new, request| Ok(new + u64::from(state.propose(request)?)))
        })
    }

    /// Shuts down cleanly. Increments the counter once more, which invalidates all earlier copies
    /// of the record.
    ///
    /// # Errors
    /// Fails on an attestor or I/O error.
    pub fn close(mut self) -> Result<(), GuardError> {
        if let Some(why) = self.stopped {
            return Err(GuardError::Stopped(why));
        }
        self.advance_durably()
    }

    /// Applies `rule` to a copy of the state and, if the copy changed, persists and installs it.
    /// `rule` returns the number of newly signed heights.
    fn update(
        &mut self,
        rule: impl FnOnce(&mut GuardState) -> Result<u64, Refusal>,
    ) -> Result<(), GuardError> {
        if let Some(why) = &self.stopped {
            return Err(GuardError::Stopped(why.clone()));
        }
        let mut next = self.state.clone();
        let new = rule(&mut next)?;
        if next == self.state {
            return Ok(());
        }
        next.signed_since = next.signed_since.saturating_add(new);
        let result = self.persist(next);
        self.stop_on_error(result)
    }

    fn persist(&mut self, mut next: GuardState) -> Result<(), GuardError> {
        let unsynced_max = self.attestor.unsynced_max();
        // Whoever has chosen to count every batch has accepted the wear.
        let may_wait = self.counter_sync_heights > NonZeroU64::MIN && next.signed_since < FORCED;
        let is_due = next.signed_since >= self.counter_sync_heights.get()
            && !(may_wait && self.attestor.needs_rest());
        let count = match unsynced_max {
            _ if is_due => Increment::Durable,
            0 => Increment::Skip,
            _ if self.unsynced >= unsynced_max => Increment::Durable,
            _ => Increment::Unsynced,
        };
        if count == Increment::Durable {
            next.signed_since = 0;
        }
        if count != Increment::Skip {
            next.count += 1;
        }
        self.store.write(&next.to_record())?;
        self.state = next;
        self.advance_to(self.state.count, count)
    }

    fn advance_durably(&mut self) -> Result<(), GuardError> {
        let mut next = self.state.clone();
        next.signed_since = FORCED;
        let result = self.persist(next);
        self.stop_on_error(result)
    }

    fn advance_to(&mut self, expected: u64, count: Increment) -> Result<(), GuardError> {
        let found = match count {
            Increment::Skip => return Ok(()),
            Increment::Unsynced => {
                self.unsynced += 1;
                self.attestor.advance_unsynced()?
            }
            Increment::Durable => {
                self.unsynced = 0;
                self.attestor.advance()?
            }
        };
        if found == expected {
            Ok(())
        } else {
            Err(GuardError::CounterConflict { expected, found })
        }
    }

    /// Stops the guard on an error, because the state on disk is then unknown.
    fn stop_on_error(&mut self, result: Result<(), GuardError>) -> Result<(), GuardError> {
        if let Err(error) = &result {
            self.stopped = Some(error.to_string());
        }
        result
    }
}

fn check_size(found: usize, max: usize) -> Result<(), Refusal> {
    if found <= max {
        return Ok(());
    }
    let bounded = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    Err(Refusal::BatchTooLarge { max: bounded(max), found: bounded(found) })
}
