//! The state at any final point of the log, for Ethereum's JSON-RPC.
//!
//! A row that has changed since is found by a search among its indexed versions, and then along at
//! most a stride of back-pointers. So no window of states is kept in memory or lost in a restart,
//! and the cost of a read grows only with the logarithm of its age.
//!
//! # Invariants
//! - The ledger's lock is held for one look-up at a time, and never while a contract runs.
//! - A version that cannot be read ends the query. It is never taken for an absent row.

use crate::persist::blocks::HistoryError;
use crate::persist::index_keys::{VERSION_STRIDE, find_version};
use crate::query::reader::Reader;
use crate::query::state_history::Cancellation;
use kanjo_api::RecordView;
use kanjo_api::history::{LinkedVersion, VersionLink, walk_back};
use kanjo_ledger::State;
use kanjo_ledger::state::past::{Archive, Version};
use kanjo_store::index::IndexError;
use kanjo_types::Hash;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::Location;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time after which a query reads no further row.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a look-up that had to wait for the sequencer. Each such look-up interrupts it.
const CONTENTION_PAUSE: Duration = Duration::from_micros(500);
/// Interval at which a query checks whether the block with a row's newest version is final.
const FINALITY_POLL: Duration = Duration::from_millis(1);

/// A row of an earlier state cannot be read.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum PastError {
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Index(#[from] IndexError),
    #[error("reading the state took more than 10 seconds")]
    Timeout,
    /// The client has disconnected, or the block that was read ahead of finality was rolled back.
    #[error("the query was interrupted")]
    Interrupted,
}

/// Runs `query` on the state just before `bound`. All earlier transactions must be final.
pub fn read<T>(
    reader: &Arc<Reader>,
    bound: Location,
    cancellation: Cancellation,
    query: impl FnOnce(&State) -> T,
) -> Result<T, PastError> {
    let archive =
        LogArchive { reader: reader.clone(), deadline: Instant::now() + TIMEOUT, cancellation };
    let state = reader.ledger.read().before(bound, Arc::new(archive));
    let failure = |panic: Box<dyn std::any::Any + Send>| {
        *panic.downcast().unwrap_or_else(|other| resume_unwind(other))
    };
    catch_unwind(AssertUnwindSafe(|| query(&state))).map_err(failure)
}

/// Ends the query. The rules cannot handle a failed read, so it unwinds to [`read`].
fn or_unwind<T>(result: Result<T, PastError>) -> T {
    result.unwrap_or_else(|error| resume_unwind(Box::new(error)))
}

struct LogArchive {
    reader: Arc<Reader>,
    deadline: Instant,
    cancellation: Cancellation,
}

impl Archive for LogArchive {
    fn read_current(&self, read: &mut dyn FnMut(&State)) {
        or_unwind(self.check());
        if let Some(ledger) = self.reader.ledger.try_read() {
            return read(&ledger);
        }
        read(&self.reader.ledger.read());
        std::thread::sleep(CONTENTION_PAUSE);
    }

    fn version_before(
        &self,
        row: (Table, RowKey),
        newest: (Location, Hash),
        bound: Location,
    ) -> Option<Version> {
        let (table, key) = row;
        let (at, hash) = newest;
        let found = or_unwind(self.search(VersionLink::new(table, key, at), hash, bound))?;
        let at = found.at();
        let RecordView { record, hash, time_ms, .. } = found.view;
        Some(Version { record, hash, at, time_ms })
    }
}

impl LogArchive {
    fn check(&self) -> Result<(), PastError> {
        self.cancellation.check().or(Err(PastError::Interrupted))?;
        if Instant::now() < self.deadline { Ok(()) } else { Err(PastError::Timeout) }
    }

    /// Returns the last version before `bound` of a row whose newest version is not before it.
    fn search(
        &self,
        link: VersionLink,
        newest_hash: Hash,
        bound: Location,
    ) -> Result<Option<LinkedVersion>, PastError> {
        while self.reader.tip().height < link.at.height {
            self.check()?;
            std::thread::sleep(FINALITY_POLL);
        }
        let newest = self.version(link)?;
        if newest.view.hash != newest_hash {
            return Err(PastError::Interrupted);
        }
        let Some(mut start) = newest.previous else { return Ok(None) };
        if start.at >= bound
            && let Some(at) = self.first_indexed_from(link, newest.view.record.version(), bound)?
        {
            start = VersionLink { at, ..link };
        }
        walk_back(start, |link| self.version(link), |version| version.at() < bound)
    }

    /// Returns the location of the first indexed version below number `newest` that is not before
    /// `bound`. It gallops back from the newest, which is nearest for most queries.
    fn first_indexed_from(
        &self,
        link: VersionLink,
        newest: u64,
        bound: Location,
    ) -> Result<Option<Location>, IndexError> {
        // Stride `low` is before the bound, and `high` is not.
        let mut low = 0;
        let mut high = newest.div_ceil(VERSION_STRIDE);
        let mut step = 1;
        let mut found = None;
        let index = &self.reader.store.index;
        while low + 1 < high {
            let stride = high.saturating_sub(step).max(low.midpoint(high));
            match find_version(index, link.table, link.key, stride * VERSION_STRIDE)? {
                Some(at) if at >= bound => (high, found) = (stride, Some(at)),
                // The index lacks the newest versions, and those of pruned blocks.
                None if found.is_none() => high = stride,
                _ => low = stride,
            }
            step = step.saturating_mul(2);
        }
        Ok(found)
    }

    /// Returns the version to which a link leads. It decodes only that one's transaction.
    fn version(&self, link: VersionLink) -> Result<LinkedVersion, PastError> {
        self.check()?;
        let Location { height, position } = link.at;
        let reader = &self.reader;
        let block = (height > 0).then(|| reader.indexed_blocks.read(&reader.store.log, height));
        let block = match block {
            Some(Ok(block)) => block,
            Some(Err(error)) if !error.is_not_held() => return Err(error.into()),
            // The genesis has no transactions, and the snapshot stands in for pruned blocks.
            _ => return Ok(reader.cursor().version(link)?),
        };
        let entry =
            block.entry(position).map_err(|source| HistoryError::Decode { height, source })?;
        let row = link.find(&entry.rows).ok_or(HistoryError::NoSuchVersion { height })?;
        Ok(LinkedVersion::new(row, link.at, entry.record.time_ms, entry.record.id))
    }
}
