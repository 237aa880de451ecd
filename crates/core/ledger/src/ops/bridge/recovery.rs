//! Recovery from a fork of the foreign chain: halt, rewind, resume, and cover the loss.
//!
//! ```text
//!            fork, wrong packet or governors
//!  running ──────────────────────────────────▶ halted ──┐ rewind
//!     ▲                                          │  ▲───┘
//!     └───────────────── resume ─────────────────┘
//! ```
//!
//! # Invariants
//! - Each halt and each resumption starts an epoch, which voids all earlier attestations.
//! - A rewind takes nothing from a holder. What has lost its backing is the token's shortfall,
//!   which falls only when the backing returns.

use crate::ops::bridge::{
    bridge_posting, bridged_token, find_bridge, find_transfer, running_bridge, token_of_paid,
};
use crate::ops::governance::membership::check_governors_or_operator;
use crate::ops::money::transfer::Payment;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::bridge::BridgeDirection::{Inbound, Outbound};
use kanjo_types::bridge::{
    BridgeHalt, BridgeHaltReason, BridgeRecord, ERASED_MAX, ForeignBlock, REWIND_MAX,
};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::Account::{Balance, Issuance, Reserved};
use kanjo_types::journal::{AccountPair, Item, Posting, PostingKind};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{Amount, BridgeId, ResultCode, TokenId, WalletId};
use std::collections::BTreeMap;

pub(super) fn stage_halt(tx: &mut Transaction<'_>, bridge: BridgeRecord, reason: BridgeHaltReason) {
    let halt = Some(BridgeHalt { reason, since_ms: tx.time_ms() });
    tx.put(BridgeRecord { halt, epoch: bridge.epoch + 1, ..bridge });
}

pub(super) fn halt_by_governors(tx: &mut Transaction<'_>, id: BridgeId) -> OperationResult {
    let bridge = running_bridge(tx, id)?;
    check_governors_or_operator(tx)?;
    stage_halt(tx, bridge, BridgeHaltReason::Governors);
    Ok(())
}

/// Returns a halted bridge, if the governors have signed.
fn halted_bridge(tx: &Transaction<'_>, id: BridgeId) -> Result<BridgeRecord, ResultCode> {
    let bridge = find_bridge(tx, id)?;
    check_governors_or_operator(tx)?;
    if bridge.halt.is_some() { Ok(bridge) } else { Err(ResultCode::BridgeNotHalted) }
}

pub(super) fn resume(
    tx: &mut Transaction<'_>,
    id: BridgeId,
    head: ForeignBlock,
) -> OperationResult {
    let bridge = halted_bridge(tx, id)?;
    tx.put(BridgeRecord { head: Some(head), halt: None, epoch: bridge.epoch + 1, ..bridge });
    Ok(())
}

pub(super) fn rewind(
    tx: &mut Transaction<'_>,
    id: BridgeId,
    received: u64,
    finished: u64,
) -> OperationResult {
    let mut bridge = halted_bridge(tx, id)?;
    let is_near = |from: u64, to| from.checked_sub(to).is_some_and(|count| count <= REWIND_MAX);
    if !is_near(bridge.counters.received, received) || !is_near(bridge.counters.finished, finished)
    {
        return Err(ResultCode::BridgeSequence);
    }
    tx.on_behalf_of(LEDGER, |tx| undo_transfers(tx, &bridge, received, finished))?;
    (bridge.counters.received, bridge.counters.finished) = (received, finished);
    tx.put(bridge);
    Ok(())
}

/// Marks the paid deposits after `received` as erased, and puts the deliveries after `finished`
/// back in flight. A refusal has left its money with the sender, and stays as it is.
fn undo_transfers(
    tx: &mut Transaction<'_>,
    bridge: &BridgeRecord,
    received: u64,
    finished: u64,
) -> OperationResult {
    let inbound = (received + 1..=bridge.counters.received).map(|it| (Inbound, it));
    let outbound = (finished + 1..=bridge.counters.finished).map(|it| (Outbound, it));
    // A token's row can be large, so it is written once.
    let mut tokens = BTreeMap::new();
    for (direction, sequence) in inbound.chain(outbound) {
        let transfer = find_transfer(tx, bridge.id, direction, sequence);
        let mut transfer = guaranteed(transfer, "a counted transfer has a row");
        if transfer.result != Some(ResultCode::Ok) {
            continue;
        }
        let bridged = tokens.entry(transfer.token).or_insert_with(|| token_of_paid(tx, &transfer));
        if direction == Inbound {
            bridged.shortfall.0 = bridged.shortfall.0.saturating_add(transfer.amount.0);
            if bridged.erased.len() == ERASED_MAX {
                bridged.erased.remove(0);
            }
            bridged.erased.push(transfer.as_erased());
            transfer.result = Some(ResultCode::ForeignFork);
        } else {
            let in_flight = bridged.in_flight.checked_add(transfer.amount);
            bridged.in_flight = in_flight.ok_or(ResultCode::BalanceOverflow)?;
            if bridged.guest.is_some() {
                let accounts = AccountPair { from: Issuance, to: Reserved(bridge.escrow) };
                let posting = bridge_posting(&transfer, bridged.token, accounts);
                tx.move_money(Movement::new(MoveReason::BridgeOutcome, posting))?;
            }
            (transfer.result, transfer.head) = (None, None);
        }
        tx.put(transfer);
    }
    tokens.into_values().for_each(|bridged| tx.put(bridged));
    Ok(())
}

pub(super) fn cover_shortfall(
    tx: &mut Transaction<'_>,
    id: BridgeId,
    token: TokenId,
    from: WalletId,
    amount: Amount,
) -> OperationResult {
    let bridge = find_bridge(tx, id)?;
    Payment::now(tx, token, from, bridge.escrow, amount)?.check_signed(tx)?;
    let mut bridged = bridged_token(tx, id, token).ok_or(ResultCode::NotBridged)?;
    bridged.shortfall = bridged.shortfall.checked_sub(amount).ok_or(ResultCode::NothingOwed)?;
    let to = if bridged.guest.is_some() { Issuance } else { Reserved(bridge.escrow) };
    let posting =
        Posting::new(PostingKind::Bridge, token, AccountPair { from: Balance(from), to }, amount);
    let posting = posting.with_reference("shortfall").with_item(Item::Bridge(id));
    tx.move_money(Movement::new(MoveReason::BridgeOutbound, posting))?;
    tx.put(bridged);
    Ok(())
}
