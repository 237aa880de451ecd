//! The entry point of the read path.

use crate::clock::NodeClock;
use crate::persist::blocks::HistoryError;
use crate::persist::protocol::ActiveProtocol;
use crate::persist::store::{BlockStore, Tip};
use crate::query::history::BlockCursor;
use crate::query::memberships::MembershipProofCache;
use crate::query::payee_names::PayeeNames;
use crate::query::transactions::IndexedBlockCache;
use kanjo_api::health::ClockStatus;
use kanjo_api::timeline::Timelines;
use kanjo_ledger::Ledger;
use kanjo_proof::HistoryTree;
use kanjo_proof::proof::MembershipProof;
use kanjo_replica::clock::ClockProblem;
use kanjo_types::{ChainId, Genesis};
use parking_lot::RwLock;
use std::sync::Arc;

/// The data that queries read. The ledger and the history run ahead of finality, so a caller must
/// wait for the [tip](Self::tip) to reach what it has read before it responds.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Reader {
    pub genesis: Genesis,
    pub ledger: Arc<RwLock<Ledger>>,
    /// The tree over all header hashes, including sealed headers that are not final yet.
    pub history: Arc<RwLock<HistoryTree>>,
    pub store: Arc<BlockStore>,
    pub protocol: Arc<ActiveProtocol>,
    pub clock: Arc<NodeClock>,
    pub memberships: MembershipProofCache,
    pub indexed_blocks: IndexedBlockCache,
    pub payee_names: Arc<PayeeNames>,
    pub timelines: Arc<RwLock<Timelines>>,
}

impl Reader {
    /// Returns the ledger's chain id.
    pub fn chain(&self) -> ChainId {
        self.store.log.chain()
    }

    /// Returns the newest final block.
    pub fn tip(&self) -> Tip {
        self.store.tip()
    }

    /// Returns the ledger's current time.
    pub fn time_ms(&self) -> u64 {
        self.store.time_ms(&self.clock)
    }

    /// Returns the time that a block would get now, or why none can be made.
    pub fn block_time_ms(&self) -> Result<u64, ClockProblem> {
        let last_ms = self.tip().time_ms;
        self.clock.now().block_time_ms(last_ms)
    }

    /// Returns the node's clocks, as the API reports them.
    pub fn clock_status(&self) -> ClockStatus {
        self.clock.status(self.tip().time_ms)
    }

    /// Returns a cursor that reads from the log, and from the snapshot below its start.
    pub fn cursor(&self) -> BlockCursor<'_> {
        BlockCursor::with_snapshot(self)
    }

    /// Returns the proofs of the final memberships from epoch 1 to `up_to`.
    pub fn membership_proofs(&self, up_to: u64) -> Result<Vec<MembershipProof>, HistoryError> {
        self.memberships.proofs(&self.ledger, &self.store, up_to)
    }
}
