//! Reversal proofs: builds them from the log for clients, and supplies the header hashes that they
//! are verified against during execution.

use crate::health::{Health, HealthMonitor};
use crate::persist::blocks::{BlockReader, HistoryError};
use crate::persist::store::BlockStore;
use kanjo_ledger::ops::money::reversal::inclusion;
use kanjo_types::Hash;
use kanjo_types::money::ReversalEvidence;
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::Location;
use kanjo_types::transaction::RefusalError;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time that the sequencer waits for earlier blocks to become final.
const HEADERS_WAIT: Duration = Duration::from_secs(2);
const HEADERS_POLL: Duration = Duration::from_millis(1);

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

/// Builds the proof of the postings of the transaction at `at`, as needed to reverse them.
pub fn reversal_proof(log: &BlockReader, at: Location) -> Result<ReversalEvidence, HistoryError> {
    let block = log.read(at.height)?;
    let evidence = inclusion::build(&block.header, &block.entries, at.position);
    evidence.ok_or(HistoryError::NoSuchVersion { height: at.height })
}
