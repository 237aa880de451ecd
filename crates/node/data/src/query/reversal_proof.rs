//! Reversal proofs: builds them from the log for clients, and supplies the header hashes that they
//! are verified against during execution.

use crate::health::{Health, HealthMonitor};
use crate::persist::blocks::{BlockReader, HistoryError};
use crate::persist::store::BlockStore;
use crate::query::history::BlockCursor;
use kanjo_api::history::rows_at;
use kanjo_ledger::block::{receipt_hash, rows_root};
use kanjo_ledger::ops::money::reversal::inclusion::needs_before;
use kanjo_proof::merkle;
use kanjo_types::money::ReversalEvidence;
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::{Block, Entry, Location, Row};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Hash, Record};
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time that the sequencer waits for earlier blocks to become final.
const HEADERS_WAIT: Duration = Duration::from_secs(2);
const HEADERS_POLL: Duration = Duration::from_millis(1);
/// Maximum number of blocks read for one reversal proof.
pub const PROOF_BLOCKS_MAX: usize = 8_192;

/// Hashes of headers that are committed but not final, by height; empty on a single-node ledger.
pub type PendingHeaders = Arc<RwLock<BTreeMap<u64, Hash>>>;

/// The sequencer's source of the header hashes that reversal proofs refer to.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct HeaderSource {
    pub pending: PendingHeaders,
    pub store: Arc<BlockStore>,
    pub health: HealthMonitor,
}

impl HeaderSource {
    /// Returns the hash of a committed header, or `None` if it cannot be read.
    pub fn hash(&self, height: u64) -> Option<Hash> {
        if let Some(hash) = self.pending.read().get(&height) {
            return Some(*hash);
        }
        let hashes = self.store.log.header_hashes(height..height + 1);
        let hashes = hashes.inspect_err(|error| {
            tracing::error!(%error, height, "cannot read a header hash");
        });
        hashes.ok()?.first().copied().map(Hash)
    }

    /// Waits until a height is final.
    ///
    /// # Errors
    /// Returns a temporary refusal if that does not happen in time, so that nothing is recorded
    /// that others would execute differently.
    pub fn wait_final(&self, height: u64) -> Result<(), RefusalError> {
        let deadline = Instant::now() + HEADERS_WAIT;
        while self.store.tip().height < height {
            let refusal = match self.health.current() {
                Health::StorageFull => Some(Refusal::StorageFull),
                Health::Stopped(_) | Health::RollingBack { .. } => Some(Refusal::Stopping),
                Health::Running | Health::Stopping => {
                    (Instant::now() >= deadline).then_some(Refusal::Overloaded)
                }
            };
            if let Some(refusal) = refusal {
                return Err(RefusalError::new(refusal, "node"));
            }
            std::thread::sleep(HEADERS_POLL);
        }
        Ok(())
    }
}

/// The reason why a reversal proof cannot be built.
pub enum ReversalProofError {
    /// The log cannot be read.
    History(HistoryError),
    /// The previous versions of the changed wallet states are spread over too many blocks.
    TooManyBlocks,
}

impl From<HistoryError> for ReversalProofError {
    fn from(error: HistoryError) -> Self {
        Self::History(error)
    }
}

/// Builds the proof of what the transaction at `at` did, as needed to reverse it.
pub fn reversal_proof(
    log: &BlockReader,
    at: Location,
) -> Result<ReversalEvidence, ReversalProofError> {
    let block = log.read(at.height)?;
    let missing = || HistoryError::NoSuchVersion { height: at.height };
    let entry = block.entries.get(at.position as usize).ok_or_else(missing)?;
    let path = receipt_path(&block, at).ok_or_else(missing)?;
    Ok(ReversalEvidence {
        header: block.header.clone(),
        record: entry.record.clone(),
        receipt: entry.receipt(rows_root(&entry.rows)),
        path,
        rows: entry.rows.iter().map(|row| row.record.clone()).collect(),
        before: previous_versions(log, entry)?,
        postings: entry.postings().map_err(|_| missing())?.into_vec(),
    })
}

fn receipt_path(block: &Block, at: Location) -> Option<Vec<Hash>> {
    let hashes: Vec<Hash> = block.entries.iter().map(receipt_hash).collect();
    merkle::inclusion(&hashes, at.position as usize)
}

/// Returns the previous versions of the wallet states and claims that a transaction wrote, in row
/// order. They are read in block order, so that each block is read once.
fn previous_versions(log: &BlockReader, entry: &Entry) -> Result<Vec<Record>, ReversalProofError> {
    let has_previous = |row: &&Row| needs_before(&row.record);
    let mut wanted: Vec<(Location, usize, &Row)> = Vec::new();
    for (number, row) in entry.rows.iter().filter(has_previous).enumerate() {
        wanted.push((row.previous_at, number, row));
    }
    wanted.sort_unstable_by_key(|(at, number, _)| (*at, *number));
    let blocks: BTreeSet<u64> = wanted.iter().map(|(at, _, _)| at.height).collect();
    if blocks.len() > PROOF_BLOCKS_MAX {
        return Err(ReversalProofError::TooManyBlocks);
    }
    let mut cursor = BlockCursor::new(log);
    let mut found = BTreeMap::new();
    for (at, number, row) in wanted {
        let rows = rows_at(cursor.block(at.height)?, at.position);
        let previous = rows.iter().find(|previous| previous.hash == row.record.previous());
        let previous = previous.ok_or(HistoryError::NoSuchVersion { height: at.height })?;
        found.insert(number, previous.record.clone());
    }
    Ok(found.into_values().collect())
}
