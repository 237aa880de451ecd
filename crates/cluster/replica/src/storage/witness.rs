//! Checkpointing and recovery on a witness, whose state is only the membership and a transaction
//! count.

use crate::storage::blocks::FinalBlocks;
use crate::storage::checkpoint::{CheckpointContent, InFlightToken, PartitionCheckpoint};
use crate::storage::restore::RestoreError;
use crate::witness::membership_created_by;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_proof::light_client::SignedHeader;
use kanjo_store::checkpoint::CheckpointStore;
use kanjo_types::membership::Membership;
use kanjo_types::{Genesis, codec};
use std::sync::Arc;

/// A witness stores its checkpoint as partition 0.
const PARTITION: u16 = 0;

/// The payload of a witness's checkpoint.
#[derive(BorshSerialize, BorshDeserialize)]
pub struct WitnessCheckpoint {
    /// Transactions in all blocks up to the checkpoint's height.
    pub transactions: u64,
    /// The membership whose votes count above the checkpoint's height.
    pub membership: Membership,
}

/// Returns the checkpoint to write once `height` is final.
#[must_use]
pub fn new_checkpoint(
    height: u64,
    transactions: u64,
    membership: Arc<Membership>,
) -> PartitionCheckpoint {
    let content = CheckpointContent::Witness(membership);
    let in_flight = InFlightToken::default();
    let (partition, base_levels) = (PARTITION, Vec::new());
    PartitionCheckpoint { partition, height, transactions, content, base_levels, in_flight }
}

/// A witness's state at its last certified height.
pub(crate) struct WitnessState {
    pub membership: Arc<Membership>,
    pub transactions: u64,
    pub last: SignedHeader,
}

/// Restores the state from the newest checkpoint and the blocks above it. Returns `None` if not
/// even the genesis is certified.
pub(crate) fn restore<B: FinalBlocks>(
    genesis: &Genesis,
    blocks: &B,
    checkpoints: &CheckpointStore,
) -> Result<Option<WitnessState>, RestoreError<B::Error>> {
    let Some(tip) = blocks.next_height().checked_sub(1) else { return Ok(None) };
    let loaded = checkpoints.load_at_most(PARTITION, tip)?;
    let decoded = loaded.checkpoint.and_then(|checkpoint| {
        let saved = codec::from_bytes::<WitnessCheckpoint>(&checkpoint.payload);
        let saved = saved.inspect_err(|error| tracing::warn!(%error, "bad checkpoint"));
        Some((checkpoint.height, saved.ok()?))
    });
    let (from, mut state) = match decoded {
        Some((height, saved)) => (height + 1, saved),
        None => (
            1,
            WitnessCheckpoint { transactions: 0, membership: Membership::from_genesis(genesis) },
        ),
    };
    let mut newest = Arc::new(state.membership);
    for height in from..=tip {
        let block = blocks.read(height).map_err(RestoreError::Block)?;
        state.transactions += u64::from(block.header.transactions);
        let created = membership_created_by(&block)?;
        if let Some(created) = created {
            newest = created;
        }
    }
    let last = blocks.signed_header(tip).map_err(RestoreError::Block)?;
    Ok(Some(WitnessState { membership: newest, transactions: state.transactions, last }))
}
