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
use crate::query::history::version_at;
use crate::query::reader::Reader;
use crate::query::state_history::Cancellation;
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
        or_unwind(self.search(row, newest, bound))
    }
}

impl LogArchive {
    fn check(&self) -> Result<(), PastError> {
        self.cancellation.check().or(Err(PastError::Interrupted))?;
        if Instant::now() < self.deadline { Ok(()) } else { Err(PastError::Timeout) }
    }

    fn search(
        &self,
        row: (Table, RowKey),
        (newest_at, newest_hash): (Location, Hash),
        bound: Location,
    ) -> Result<Option<Version>, PastError> {
        while self.reader.tip().height < newest_at.height {
            self.check()?;
            std::thread::sleep(FINALITY_POLL);
        }
        let (mut version, mut previous_at) = self.version(row, newest_at)?;
        if version.hash != newest_hash {
            return Err(PastError::Interrupted);
        }
        if previous_at >= bound
            && let Some(at) = self.first_indexed_from(row, version.record.version(), bound)?
        {
            (version, previous_at) = self.version(row, at)?;
        }
        while version.at >= bound {
            if version.record.version() <= 1 {
                return Ok(None);
            }
            (version, previous_at) = self.version(row, previous_at)?;
        }
        Ok(Some(version))
    }

    /// Returns the location of the first indexed version below number `newest` that is not before
    /// `bound`. It gallops back from the newest, which is nearest for most queries.
    fn first_indexed_from(
        &self,
        row: (Table, RowKey),
        newest: u64,
        bound: Location,
    ) -> Result<Option<Location>, IndexError> {
        // Stride `low` is before the bound, and `high` is not.
        let (mut low, mut high, mut step, mut found) =
            (0, newest.div_ceil(VERSION_STRIDE), 1, None);
        while low + 1 < high {
            let stride = high.saturating_sub(step).max(low.midpoint(high));
            match find_version(&self.reader.store.index, row, stride * VERSION_STRIDE)? {
                Some(at) if at >= bound => (high, found) = (stride, Some(at)),
                // The index lacks the newest versions, and those of pruned blocks.
                None if found.is_none() => high = stride,
                _ => low = stride,
            }
            step = step.saturating_mul(2);
        }
        Ok(found)
    }

    /// Returns the version that was written at `at`, and the location of the previous one.
    fn version(
        &self,
        (table, key): (Table, RowKey),
        at: Location,
    ) -> Result<(Version, Location), PastError> {
        self.check()?;
        let (reader, height) = (&self.reader, at.height);
        let block = match (height > 0)
            .then(|| reader.indexed_blocks.read(&reader.store.log, height))
        {
            Some(Ok(block)) => block,
            Some(Err(error)) if !error.is_not_held() => return Err(error.into()),
            // The genesis has no transactions, and the snapshot stands in for pruned blocks.
            _ => {
                let (it, previous_at) = version_at(&mut reader.cursor(), table, key, at)?;
                let version = Version { record: it.record, hash: it.hash, at, time_ms: it.time_ms };
                return Ok((version, previous_at));
            }
        };
        let entry =
            block.entry(at.position).map_err(|source| HistoryError::Decode { height, source })?;
        let row = entry.rows.into_iter().find(|it| it.record.table_and_key() == Some((table, key)));
        let row = row.ok_or(HistoryError::NoSuchVersion { height })?;
        let version =
            Version { record: row.record, hash: row.hash, at, time_ms: block.header.time_ms };
        Ok((version, row.previous_at))
    }
}
