//! The chain of membership proofs: each membership since the genesis, with proof that the previous
//! voters certified it. Proof files carry this chain, so that the genesis alone is enough to verify
//! them.
//!
//! A membership is proven against the block that created it, so its proof can be built from the log
//! at any later time. A snapshot holds the proofs of the blocks that it replaces.

use crate::persist::blocks::HistoryError;
use crate::persist::store::BlockStore;
use kanjo_ledger::Ledger;
use kanjo_ledger::block::membership_proof;
use kanjo_proof::proof::MembershipProof;
use parking_lot::{Mutex, RwLock};

/// The proofs built so far, by epoch, starting at 1.
#[derive(Default)]
pub struct MembershipProofCache(Mutex<Vec<MembershipProof>>);

impl MembershipProofCache {
    /// Returns the proofs of the final memberships from epoch 1 to `up_to`. Reads the log for those
    /// that are not cached.
    pub(crate) fn proofs(
        &self,
        ledger: &RwLock<Ledger>,
        store: &BlockStore,
        up_to: u64,
    ) -> Result<Vec<MembershipProof>, HistoryError> {
        let tip = store.tip().height;
        let mut cached = self.0.lock();
        if let Some(base) = store.snapshots.newest() {
            let known = cached.len();
            cached.extend(base.manifest.memberships.iter().skip(known).cloned());
        }
        for epoch in cached.len() as u64 + 1..=up_to {
            let height = {
                let ledger = ledger.read();
                ledger.membership_of(epoch).map(|membership| membership.height)
            };
            let Some(height) = height.filter(|height| *height <= tip) else { break };
            let block = store.log.read(height)?;
            cached.push(membership_proof(&block).ok_or(HistoryError::NoSuchVersion { height })?);
        }
        Ok(cached.iter().take(usize::try_from(up_to).unwrap_or(usize::MAX)).cloned().collect())
    }
}
