//! Interest payments. The amount depends on history, which the ledger does not keep, so a node
//! computes it and the issuer signs it.
//!
//! # Invariants
//! - A wallet's periods on each side follow each other without overlap.
//! - The balances of those days never change afterwards, so the amount can be checked at any time.

use crate::ops::books::check_computed_from;
use crate::ops::money::transfer::Payment;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::books::AccrualRecord;
use kanjo_types::journal::{Item, PostingKind, Side};
use kanjo_types::money::Role;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::transaction::PayInterest;

pub(crate) fn pay_interest(tx: &mut Transaction<'_>, operation: &PayInterest) -> OperationResult {
    let &PayInterest { token, wallet, side, counterparty, terms, amount, height } = operation;
    let (from, to) =
        if side == Side::Credit { (counterparty, wallet) } else { (wallet, counterparty) };
    let payment = Payment::later(tx, token, from, to, amount)?;
    tx.check_role(token, Role::Issuer)?;
    payment.check_signed(tx)?;
    let (period, key) = (terms.period, RowKey::wallet_state(wallet, token));
    let (links, paid_through, charged_through) = (Links::default(), None, None);
    let first = AccrualRecord { wallet, token, links, paid_through, charged_through };
    let mut accrual = tx.get(key).cloned().unwrap_or(first);
    if accrual.through(side) >= Some(period.first) {
        return Err(ResultCode::InterestAccrued);
    }
    check_computed_from(tx, token, period.last, height)?;
    // The amount cannot have included what this transaction has dated into the period.
    if tx.first_backdated_day.is_some_and(|day| day <= period.last) {
        return Err(ResultCode::BooksChanged);
    }
    if tx.value_date.is_some_and(|date| date < period.last) {
        return Err(ResultCode::DateTooEarly);
    }
    // Interest is owed to a holder who has since left the allow list, but it admits nobody.
    let has_allow_list = tx.policy(token, tx.time_ms()).is_some_and(|policy| policy.allow_list);
    let is_new = tx.committed().state_hash(to, token).is_none();
    if has_allow_list && is_new && !tx.terms(to, token).approved {
        return Err(ResultCode::NotApproved);
    }
    let posting = payment.posting(PostingKind::Interest).with_item(Item::Period(period));
    tx.move_money(Movement::new(MoveReason::Interest, posting))?;
    assert!(accrual.through(side) < Some(period.last), "no day earns interest twice");
    match side {
        Side::Credit => accrual.paid_through = Some(period.last),
        Side::Debit => accrual.charged_through = Some(period.last),
    }
    tx.put(accrual);
    Ok(())
}
