//! Forward scans over the versions of a wallet state, for journals and statements.
//!
//! Versions point only backwards, and indexing each would slow down payments. The index therefore
//! holds every [`VERSION_STRIDE`]th version with its time. A scan finds the first indexed version
//! at or after its start, walks back from there, and repeats that for each following stride.
//!
//! # Invariants
//! - A page holds consecutive versions, and at least one after its base if there is any.
//! - A page reads at most one stride beyond [`READ_BYTES_MAX`].

use crate::persist::blocks::HistoryError;
use crate::persist::index_keys::{VERSION_STRIDE, find_state_version};
use crate::query::reader::Reader;
use crate::query::transactions::TransactionReader;
use kanjo_api::payments::{PostingLabels, posting_labels};
use kanjo_auth::policy::Viewer;
use kanjo_proof::account_statement::StatementVersion;
use kanjo_store::index::IndexError;
use kanjo_types::journal::{PostingIndex, StateJournal, all_postings};
use kanjo_types::stored::{Entry, IndexedBlock, Location, Row, decode_signed};
use kanjo_types::{TokenId, WalletId};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Bytes of blocks after which a page starts no further stride.
const READ_BYTES_MAX: usize = 256 << 20;
/// Number of postings that a walk keeps. It drops its newest versions beyond that.
const HELD_POSTINGS_MAX: usize = 32_768;

/// A scan failed.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum ScanError {
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Index(#[from] IndexError),
    /// The index was rebuilt after the block of this version had been dropped.
    #[error("The block with version {0} of the wallet's state was dropped from this node.")]
    NotIndexed(u64),
    #[error("old blocks are still being indexed")]
    NotIndexedYet,
    #[error("the client has disconnected")]
    Cancelled,
}

/// The signal with which a long scan is ended early, because nobody waits for its result.
#[derive(Clone, Default)]
pub struct Cancellation(Arc<AtomicBool>);

impl Cancellation {
    /// Makes the scan end at its next check.
    pub fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Fails if the scan was cancelled.
    pub fn check(&self) -> Result<(), ScanError> {
        if self.0.load(Ordering::Relaxed) { Err(ScanError::Cancelled) } else { Ok(()) }
    }
}

/// Where a page starts. Its *base* is the last version before that, if there is one.
#[derive(Clone, Copy)]
pub enum Start {
    /// At the first version with at least this time, in milliseconds.
    Time(u64),
    /// After this version.
    After(u64),
}

impl Start {
    /// Returns whether a version is before the start.
    pub fn is_after(self, version: &StatementVersion) -> bool {
        match self {
            Self::Time(time_ms) => version.journal.time_ms < time_ms,
            Self::After(after) => version.state.version <= after,
        }
    }
}

/// A version of a wallet state, with its journal and the labels of its postings.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct StoredVersion {
    pub version: StatementVersion,
    pub labels: PostingLabels,
}

impl StoredVersion {
    fn number(&self) -> u64 {
        self.version.state.version
    }

    /// Returns the number of postings, counting a version without any as one.
    fn size(&self) -> usize {
        self.version.journal.postings.len().max(1)
    }
}

/// A reader of the versions of one wallet state. The index must cover all but the newest.
pub struct StateHistory<'a> {
    reader: &'a Reader,
    key: (WalletId, TokenId),
    /// The number and location of the newest version, which must be final.
    newest: u64,
    newest_at: Location,
    /// The versions below this height are known to be before the start. A page leaves such a base
    /// out, so that it needs no block from before its period.
    pub first_height: u64,
    /// The reader of labels, if they are wanted.
    labels: Option<TransactionReader<'a>>,
    versions: VersionReader<'a>,
}

impl<'a> StateHistory<'a> {
    /// Begins at the newest version of a state, which is given by its number and location.
    pub fn new(
        reader: &'a Reader,
        key: (WalletId, TokenId),
        newest: u64,
        newest_at: Location,
        labels_for: Option<Viewer<'a>>,
    ) -> Self {
        let labels = labels_for.map(|viewer| TransactionReader::new(reader, viewer));
        Self {
            reader,
            key,
            newest,
            newest_at,
            first_height: 0,
            labels,
            versions: VersionReader::new(reader),
        }
    }

    /// Returns the base and the versions from `start` on, oldest first. The page ends with the
    /// newest version, with the first one at or after `to_ms`, or once it has `postings_max`
    /// postings. It ends earlier if its blocks are large.
    pub fn page(
        &mut self,
        start: Start,
        to_ms: u64,
        postings_max: usize,
    ) -> Result<Vec<StoredVersion>, ScanError> {
        let mut stride = match start {
            Start::Time(time_ms) => self.first_stride_from(time_ms)?,
            Start::After(version) => version / VERSION_STRIDE + 1,
        };
        let (mut page, mut postings) = (Vec::new(), 0);
        let mut versions = self.walk_back(stride, &|version| start.is_after(version))?;
        loop {
            let mut last = 0;
            for stored in versions {
                let is_bound = stored.version.journal.time_ms >= to_ms;
                postings += if start.is_after(&stored.version) { 0 } else { stored.size() };
                last = stored.number();
                page.push(stored);
                if is_bound || postings >= postings_max || last == self.newest {
                    return Ok(page);
                }
            }
            let read_bytes =
                self.versions.read_bytes + self.labels.as_ref().map_or(0, |it| it.read_bytes);
            if last != stride * VERSION_STRIDE || read_bytes > READ_BYTES_MAX {
                return Ok(page);
            }
            stride += 1;
            versions = self.walk_back(stride, &|version| version.state.version == last + 1)?;
        }
    }

    /// Returns the first stride whose last version has at least this time, or else the last stride.
    fn first_stride_from(&self, time_ms: u64) -> Result<u64, ScanError> {
        let (mut low, mut high) = (1, self.newest.div_ceil(VERSION_STRIDE));
        while low < high {
            let middle = low.midpoint(high);
            let found =
                find_state_version(&self.reader.store.index, self.key, middle * VERSION_STRIDE)?;
            // Only the oldest blocks can be missing from the index.
            if found.is_some_and(|(_, found_ms)| found_ms >= time_ms) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Ok(low)
    }

    /// Returns the versions from the newest one that satisfies `is_first`, or else from version 1,
    /// up to the last one of a stride.
    fn walk_back(
        &mut self,
        stride: u64,
        is_first: &dyn Fn(&StatementVersion) -> bool,
    ) -> Result<VecDeque<StoredVersion>, ScanError> {
        let mut number = self.newest;
        let mut at = self.newest_at;
        if let top = stride.saturating_mul(VERSION_STRIDE)
            && top < number
        {
            let found = find_state_version(&self.reader.store.index, self.key, top)?;
            if found.is_none() && self.reader.store.index_lacks_available_blocks() {
                return Err(ScanError::NotIndexedYet);
            }
            (number, (at, _)) = (top, found.ok_or(ScanError::NotIndexed(top))?);
        }
        let (mut versions, mut postings) = (VecDeque::new(), 0);
        while at.height >= self.first_height {
            let found = self.read(at)?.filter(|(stored, _)| stored.number() == number);
            let (stored, previous_at) =
                found.ok_or(HistoryError::NoSuchVersion { height: at.height })?;
            let is_done = number == 1 || is_first(&stored.version);
            postings += stored.size();
            versions.push_front(stored);
            while postings > HELD_POSTINGS_MAX && versions.len() > 2 {
                postings -= versions.pop_back().as_ref().map_or(0, StoredVersion::size);
            }
            if is_done {
                break;
            }
            (number, at) = (number - 1, previous_at);
        }
        Ok(versions)
    }

    /// Returns the version that was written at `at`, and the location of the previous one.
    fn read(&mut self, at: Location) -> Result<Option<(StoredVersion, Location)>, HistoryError> {
        let mut versions = self.versions.read(at, &[self.key], self.labels.as_mut())?;
        Ok(versions.pop())
    }
}

/// A reader of the versions that one transaction wrote.
pub(crate) struct VersionReader<'a> {
    reader: &'a Reader,
    /// The block that was read last.
    block: Option<IndexedBlock>,
    read_bytes: usize,
}

impl<'a> VersionReader<'a> {
    pub(crate) fn new(reader: &'a Reader) -> Self {
        Self { reader, block: None, read_bytes: 0 }
    }

    /// Returns the versions of `keys` that were written at `at`, each with the location of its
    /// previous one. `keys` must be in ascending order.
    pub(crate) fn read(
        &mut self,
        at: Location,
        keys: &[(WalletId, TokenId)],
        mut labels: Option<&mut TransactionReader<'_>>,
    ) -> Result<Vec<(StoredVersion, Location)>, HistoryError> {
        let wanted = |row: &Row| {
            let state = row.state().filter(|state| keys.binary_search(&state.key()).is_ok())?;
            Some((state.clone(), row.previous_at))
        };
        let mut versions = Vec::new();
        let mut push = |(state, previous_at), journal, labels| {
            let version = StatementVersion { state, journal };
            versions.push((StoredVersion { version, labels }, previous_at));
        };
        if at.height == 0 {
            let block = self.reader.store.log.read(0)?;
            let header = &block.header;
            for (index, row) in block.genesis_rows.iter().enumerate() {
                let Some(found) = wanted(row) else { continue };
                let journal = StateJournal::of_genesis(
                    header.chain,
                    header.time_ms,
                    index,
                    found.0.key(),
                    found.0.balance,
                );
                push(found, journal, PostingLabels::new());
            }
            return Ok(versions);
        }
        let entry = self.entry(at)?;
        let Ok((signed, _)) = decode_signed(&entry.raw) else { return Ok(Vec::new()) };
        let postings = all_postings(&signed.body.operations, &entry.stored_postings);
        let index = PostingIndex::new(&postings);
        for found in entry.rows.iter().filter_map(wanted) {
            let journal = StateJournal::new(&entry.record, &index, found.0.key());
            let numbers: Vec<u32> = journal.postings.iter().map(|it| it.number).collect();
            let labels = match labels.as_deref_mut() {
                Some(history) => {
                    posting_labels(history, &entry, &signed.body, &postings, &numbers)?
                }
                None => PostingLabels::new(),
            };
            push(found, journal, labels);
        }
        Ok(versions)
    }

    fn entry(&mut self, Location { height, position }: Location) -> Result<Entry, HistoryError> {
        let damaged = |source| HistoryError::Decode { height, source };
        let block = match self.block.take() {
            Some(block) if block.header.height == height => block,
            _ => {
                let bytes = self.reader.store.log.read_encoded(height)?;
                self.read_bytes += bytes.len();
                IndexedBlock::new(bytes).map_err(damaged)?
            }
        };
        self.block.insert(block).entry(position).map_err(damaged)
    }
}
