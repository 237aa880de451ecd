//! Freezes of wallets, users and tokens. [`crate::transaction::money`] enforces them.
//!
//! # Invariants
//! - A freeze ends only when an action that names it lifts it, or when it expires. Neither another
//!   freeze nor a change of policy weakens it.
//! - A target has one row, so a payment reads no more rows if it has several freezes.
//! - A target with [`FREEZES_MAX`] freezes is frozen indefinitely in both directions.

use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_types::money::{Direction, FREEZES_MAX, FreezeTarget, Reason};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{ActionRecord, Freeze, FreezeRecord, Links};
use kanjo_types::{ActionId, TokenId};

fn in_force(tx: &Transaction<'_>, token: TokenId, target: FreezeTarget) -> Vec<Freeze> {
    let record = tx.get::<FreezeRecord>(RowKey::freeze(token, target));
    record.into_iter().flat_map(|record| record.at(tx.time_ms())).collect()
}

/// Adds a freeze to those of its target, and drops the expired ones.
pub(super) fn impose_freeze(
    tx: &mut Transaction<'_>,
    token: TokenId,
    target: FreezeTarget,
    freeze: Freeze,
    reason: &Reason,
) -> OperationResult {
    let mut freezes = in_force(tx, token, target);
    tx.charge_work(ROW_SCANNED * freezes.len())?;
    // Two cases that block the same payments are two freezes, because each is lifted on its own.
    let is_repeat = |other: &Freeze| {
        let action = || tx.get::<ActionRecord>(RowKey::item(other.action.0));
        (other.direction, other.until_ms) == (freeze.direction, freeze.until_ms)
            && action().is_some_and(|action| action.reason == *reason)
    };
    if freezes.iter().any(is_repeat) {
        return Err(ResultCode::AlreadyFrozen);
    }
    let is_complete = freeze.direction == Direction::Both && freeze.until_ms.is_none();
    if freezes.len() >= FREEZES_MAX - usize::from(!is_complete) {
        return Err(ResultCode::TooManyFreezes);
    }
    freezes.push(freeze);
    tx.put(FreezeRecord { token, target, links: Links::default(), freezes, action: freeze.action });
    Ok(())
}

/// Lifts the freeze that the action `freeze` has imposed. `action` is the one that lifts it.
pub(super) fn lift_freeze(
    tx: &mut Transaction<'_>,
    token: TokenId,
    target: FreezeTarget,
    freeze: ActionId,
    action: ActionId,
) -> OperationResult {
    let mut freezes = in_force(tx, token, target);
    let position = freezes.iter().position(|it| it.action == freeze);
    freezes.remove(position.ok_or(ResultCode::NotFrozen)?);
    tx.put(FreezeRecord { token, target, links: Links::default(), freezes, action });
    Ok(())
}
