//! The comparison of a halted bridge's two histories, from which its governors rewind it.

use crate::adapter::has_replaced;
use crate::{BridgeError, EthereumAdapter, LedgerAdapter, Result};
use kanjo_ethereum::contracts::IBridge;
use kanjo_types::ResultCode;
use kanjo_types::bridge::BridgeDirection::{self, Inbound, Outbound};
use kanjo_types::bridge::{BridgeCounters, ForeignBlock};

/// The part of the ledger's history that the foreign chain still has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SharedHistory {
    /// The final block of the foreign chain that was compared.
    pub head: ForeignBlock,
    /// The ledger's counters.
    pub ledger: BridgeCounters,
    /// Its counters before the first difference in each direction.
    pub shared: BridgeCounters,
}

/// Returns the newest transfer up to `last` that was attested with a block of the present branch,
/// or 0. The fork has spared it and all before it.
fn last_spared(
    ledger: &LedgerAdapter,
    foreign: &EthereumAdapter,
    direction: BridgeDirection,
    last: u64,
) -> Result<u64> {
    for sequence in (1..=last).rev() {
        let Some(block) = ledger.transfer(direction, sequence)?.head else { continue };
        match has_replaced(foreign, block) {
            Ok(false) => return Ok(sequence),
            Ok(true) | Err(BridgeError::NotFinal) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(0)
}

/// Compares the transfers of a halted bridge with the foreign chain's final block.
///
/// # Errors
/// The bridge is not halted on both sides, or a side cannot be read.
pub fn shared_history(ledger: &LedgerAdapter, foreign: &EthereumAdapter) -> Result<SharedHistory> {
    let (bridge, head) = (ledger.bridge()?, foreign.head("finalized")?);
    bridge.halt.ok_or(BridgeError::NotHalted)?;
    if foreign.client.call_at(bridge.contract, &IBridge::epochCall, Some(&head))? != bridge.epoch {
        return Err(BridgeError::HaltNotFinal);
    }
    let (here, there) = (bridge.counters, foreign.counters(Some(&head))?);

    let last = here.received.min(there.sent);
    // Stolen keys can attest a false packet with a true block, but the contract never finishes it.
    let mut received = last_spared(ledger, foreign, Inbound, last)?.min(there.finished);
    for packet in foreign.packets(received + 1..last + 1, &head)? {
        if ledger.transfer(Inbound, packet.sequence)?.packet_hash != packet.hash() {
            break;
        }
        received += 1;
    }

    let last = here.finished.min(there.received);
    let mut finished = last_spared(ledger, foreign, Outbound, last)?;
    for acknowledgement in foreign.acknowledgements(finished + 1..last + 1, &head)? {
        let sent = ledger.transfer(Outbound, acknowledgement.sequence)?;
        let is_delivered =
            acknowledgement.answers(&sent) && acknowledgement.result() == Some(ResultCode::Ok);
        if is_delivered != (sent.result == Some(ResultCode::Ok)) {
            break;
        }
        finished += 1;
    }
    let shared = BridgeCounters { received, finished, ..here };
    Ok(SharedHistory { head: (&head).into(), ledger: here, shared })
}
