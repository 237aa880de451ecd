//! The write-ahead log of a service, such as the bank link or a netting terminal.
//!
//! A service applies an event to its state, appends it here, and only then acts on it. After a
//! restart it rebuilds the state from the events. Each event is one block of a [`BlockLog`], and
//! takes one write and one fsync.
//!
//! # Invariants
//! - One process at a time has a journal open.
//! - An event is durable once [`Journal::append`] has returned `Ok`. A torn last write is
//!   discarded; damage to an earlier event is an error.
//! - After a failed write, nothing is appended until the journal is reopened. This includes a full
//!   disk, because the service's state is then ahead of its journal.
#![forbid(unsafe_code)]

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_store::BlockRef;
use kanjo_store::disk::{Disk, RealDisk};
use kanjo_store::log::{AppendError, BlockLog, LogOptions, OpenError, ReadError};
use kanjo_types::Hash;
use kanjo_types::codec::{self, DecodeError};
use std::error::Error;
use std::marker::PhantomData;
use std::path::Path;
use std::sync::Arc;

/// Advice for an unreadable journal.
const KEEP: &str = "use the release that wrote it, and never delete it: it records money owed";

/// An error in opening a journal or appending to it.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The log is in use, is damaged, or has another owner.
    #[error("the journal is in use, damaged, or of another {0}: {1}")]
    Open(&'static str, OpenError),
    /// Reading the log failed.
    #[error("the journal cannot be read: {0}")]
    Read(#[from] ReadError),
    /// The event with this number cannot be decoded.
    #[error("event {0} of the journal is damaged: {1}; {KEEP}")]
    Damaged(u64, DecodeError),
    /// The event with this number contradicts those before it.
    #[error("event {0} of the journal is inconsistent: {1}; {KEEP}")]
    Inconsistent(u64, Box<dyn Error + Send + Sync>),
    /// A write has failed. Only reopening the journal shows whether its event is durable.
    #[error("the journal cannot be written: {0}")]
    Broken(Arc<AppendError>),
}

/// What differs between the journals of different services.
#[derive(Debug, Clone, Copy)]
pub struct Format {
    /// What the hash of a journal's owner covers, for error messages, such as `arrangement`.
    pub owner: &'static str,
    /// The size of a file of the log, which is allocated in advance.
    pub segment_bytes: u64,
    /// Returns the hash that is stored beside an encoded event.
    pub digest: fn(&[u8]) -> Hash,
}

/// An open journal of events of type `E`. Dropping it releases its lock.
pub struct Journal<E> {
    log: BlockLog,
    format: Format,
    failure: Option<Arc<AppendError>>,
    events: PhantomData<fn(E)>,
}

impl<E: BorshSerialize + BorshDeserialize> Journal<E> {
    /// Opens or creates the journal of `owner` in `dir`, locks it, and passes its events to
    /// `apply`, oldest first.
    ///
    /// # Errors
    /// Fails if the journal is in use, damaged or of another owner, or if `apply` fails.
    pub fn open<F: Error + Send + Sync + 'static>(
        dir: &Path,
        owner: Hash,
        format: Format,
        apply: impl FnMut(E) -> Result<(), F>,
    ) -> Result<Self, JournalError> {
        Self::open_on(Arc::new(RealDisk), dir, owner, format, apply)
    }

    fn open_on<F: Error + Send + Sync + 'static>(
        disk: Arc<dyn Disk>,
        dir: &Path,
        owner: Hash,
        format: Format,
        mut apply: impl FnMut(E) -> Result<(), F>,
    ) -> Result<Self, JournalError> {
        let options = LogOptions { segment_bytes: format.segment_bytes, first_height: 0 };
        let (log, _) = BlockLog::open(disk, dir, owner.0, options)
            .map_err(|error| JournalError::Open(format.owner, error))?;
        for block in log.iter_from(0) {
            let block = block?;
            let event = codec::from_bytes(&block.bytes)
                .map_err(|error| JournalError::Damaged(block.height, error))?;
            apply(event).map_err(|error| JournalError::Inconsistent(block.height, error.into()))?;
        }
        Ok(Self { log, format, failure: None, events: PhantomData })
    }

    /// Returns whether the journal has no events.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.log.next_height() == 0
    }

    /// Checks that every write has succeeded. A service must not act on its state otherwise.
    ///
    /// # Errors
    /// Returns [`JournalError::Broken`] with the cause of the failed write.
    pub fn check(&self) -> Result<(), JournalError> {
        self.failure.clone().map_or(Ok(()), |cause| Err(JournalError::Broken(cause)))
    }

    /// Appends an event, and waits until it is durable.
    ///
    /// # Errors
    /// Returns [`JournalError::Broken`] if this write or an earlier one has failed.
    pub fn append(&mut self, event: &E) -> Result<(), JournalError> {
        self.check()?;
        let bytes = codec::to_bytes(event);
        let (height, header_hash) = (self.log.next_height(), (self.format.digest)(&bytes).0);
        let appended = self.log.append(&[BlockRef { height, header_hash, bytes: &bytes }]);
        self.failure = appended.err().map(Arc::new);
        self.check()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_store::faults::{Fault, FaultyDisk};
    use std::fmt;

    const FORMAT: Format = Format { owner: "test", segment_bytes: 8_192, digest: |_| Hash::ZERO };

    fn open_with<E: BorshSerialize + BorshDeserialize>(
        disk: &FaultyDisk,
        owner: Hash,
        apply: impl FnMut(E) -> fmt::Result,
    ) -> Result<Journal<E>, JournalError> {
        Journal::open_on(Arc::new(disk.clone()), Path::new("/journal"), owner, FORMAT, apply)
    }

    fn open(disk: &FaultyDisk) -> Result<(Journal<u64>, Vec<u64>), JournalError> {
        let mut events = Vec::new();
        let journal = open_with(disk, Hash::ZERO, |event| {
            events.push(event);
            Ok(())
        })?;
        Ok((journal, events))
    }

    fn filled(seed: u64, events: &[u64]) -> (FaultyDisk, Journal<u64>) {
        let disk = FaultyDisk::new(seed);
        let (mut journal, _) = open(&disk).unwrap();
        events.iter().for_each(|event| journal.append(event).unwrap());
        (disk, journal)
    }

    #[test]
    fn a_failed_write_and_a_power_loss_lose_no_acknowledged_event() {
        for (seed, fault) in (0..32).zip([Fault::FailWrite, Fault::FailSync].into_iter().cycle()) {
            let (disk, mut journal) = filled(seed, &[1, 2]);
            disk.inject(fault, 0);
            assert!(journal.append(&3).is_err() && journal.append(&4).is_err());
            let (mut reopened, events) = open(&disk.crash(seed)).unwrap();
            assert!(events == [1, 2] || events == [1, 2, 3], "{events:?}");
            reopened.append(&5).unwrap();
        }
    }

    #[test]
    fn a_journal_stays_broken_after_a_full_disk_has_space_again() {
        let (disk, mut journal) = filled(0, &[1]);
        disk.set_space(Some(0));
        assert!((0..1_000).any(|event| journal.append(&event).is_err()));
        disk.set_space(None);
        assert!(matches!(journal.append(&2), Err(JournalError::Broken(_))));
        assert!(journal.check().is_err());
    }

    #[test]
    fn a_second_process_and_another_owner_are_refused() {
        let (disk, journal) = filled(0, &[1]);
        assert!(matches!(open(&disk), Err(JournalError::Open(_, OpenError::Locked { .. }))));
        drop(journal);
        let other = open_with::<u64>(&disk, Hash([1; 32]), |_| Ok(()));
        assert!(matches!(other, Err(JournalError::Open(_, OpenError::WrongChain { .. }))));
    }

    #[test]
    fn an_undecodable_or_inconsistent_event_is_reported_with_its_number() {
        let disk = filled(0, &[1, 2]).0;
        let wider = open_with::<u128>(&disk, Hash::ZERO, |_| Ok(()));
        assert!(matches!(wider, Err(JournalError::Damaged(0, _))));
        let apply = |event: u64| if event == 2 { Err(fmt::Error) } else { Ok(()) };
        let refused = open_with(&disk, Hash::ZERO, apply);
        assert!(matches!(refused, Err(JournalError::Inconsistent(1, _))));
    }

    #[test]
    fn a_flipped_bit_in_an_earlier_event_is_an_error() {
        let marker = *b"an event";
        let disk = filled(0, &[u64::from_le_bytes(marker), 2, 3]).0;
        for path in disk.files() {
            if let Some(at) = disk.get(&path).unwrap().windows(8).position(|it| it == marker) {
                disk.flip(&path, at as u64, 1).unwrap();
            }
        }
        assert!(open(&disk).is_err());
    }
}
