//! The interface between a chain and the signers and relayers.

use crate::{BridgeError, Result};
use kanjo_evm_abi::bridge::{BATCH_ITEMS_MAX, Batch};
use kanjo_types::bridge::{BridgeCounters, BridgeSigners, ForeignBlock};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// One side of a bridge.
pub trait Adapter: Send + Sync {
    /// Reads how far this side has got.
    ///
    /// # Errors
    /// The chain cannot be read.
    fn state(&self) -> Result<ChainState>;

    /// Builds a batch, from nothing but data that is final. The result depends only on `selection`.
    ///
    /// # Errors
    /// Something that is selected is not final, or the chain cannot be read.
    fn prove(&self, selection: &Selection) -> Result<Batch>;

    /// Submits an attested batch of the other side, and waits until it is in a block. Submitting
    /// it again does no harm.
    ///
    /// # Errors
    /// The chain refuses it, or the outcome is unknown.
    fn submit(&self, batch: Vec<u8>, signatures: Vec<u8>) -> Result<()>;
}

/// The progress of one side.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChainState {
    /// The number of the newest final block.
    pub height: u64,
    /// The counters that are final, which say what can be relayed from this side.
    pub finalized: BridgeCounters,
    /// The newest counters, which say what to relay to it. A reorganisation can lower them.
    pub latest: BridgeCounters,
    /// The signers that it trusts.
    pub signers: BridgeSigners,
    /// The number of halts and resumptions that it knows of.
    pub epoch: u64,
    /// The other side's newest attested block, if it records one.
    pub attested: Option<ForeignBlock>,
}

impl ChainState {
    pub(crate) fn is_halted(&self) -> bool {
        !self.epoch.is_multiple_of(2)
    }
}

/// Returns whether a chain has another final block in the place of `block`.
///
/// # Errors
/// [`BridgeError::NotFinal`] if it has no final block with that number.
pub(crate) fn has_replaced(chain: &dyn Adapter, block: ForeignBlock) -> Result<bool> {
    Ok(ForeignBlock::from(&chain.prove(&Selection::head(block.number))?.head) != block)
}

/// The contents of a batch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Selection {
    /// The number of its head.
    pub height: u64,
    /// The sequences of its packets.
    pub packets: Range<u64>,
    /// The sequences of its acknowledgements.
    pub acknowledgements: Range<u64>,
    /// The ledger's epoch.
    pub epoch: u64,
    /// The number of the block from which the destination requires the head to descend.
    pub ancestor: Option<u64>,
}

impl Selection {
    /// Selects only a head.
    #[must_use]
    pub fn head(height: u64) -> Self {
        Self { height, packets: 1..1, acknowledgements: 1..1, epoch: 0, ancestor: None }
    }

    /// Returns the number of packets and acknowledgements.
    pub(crate) fn items(&self) -> usize {
        self.packets.clone().chain(self.acknowledgements.clone()).count()
    }

    /// Selects what the side `to` needs next from the side `from`.
    pub(crate) fn next(from: &ChainState, to: &ChainState, epoch: u64) -> Self {
        let next = |done: u64, last: u64| {
            let count = last.saturating_sub(done).min(BATCH_ITEMS_MAX as u64);
            done.saturating_add(1)..done.saturating_add(1 + count)
        };
        let acknowledgements = next(to.latest.finished, from.finalized.received);
        // Money can return only once the transfer that took it abroad is acknowledged.
        let is_complete = acknowledgements.end > from.finalized.received;
        let packets = next(to.latest.received, if is_complete { from.finalized.sent } else { 0 });
        let ancestor = to.attested.map(|block| block.number);
        Self { height: from.height, packets, acknowledgements, epoch, ancestor }
    }

    pub(crate) fn check(&self) -> Result<()> {
        let fits = |it: &Range<u64>| {
            it.start > 0
                && it.end.checked_sub(it.start).is_some_and(|n| n <= BATCH_ITEMS_MAX as u64)
        };
        let is_valid = fits(&self.packets) && fits(&self.acknowledgements);
        is_valid.then_some(()).ok_or(BridgeError::InvalidSelection)
    }
}
