//! Settlement of orders in the financial zone.
//!
//! An order is a payment between the two *home* wallets as far as the token's rules go: their
//! freezes, claims, approval and limits apply, and it counts towards the payer's daily total. The
//! money itself moves between the zone wallets, whose own freezes and claims apply too.
//!
//! # Invariants
//! - An order debits only a wallet that is bound to the client that brought it, and never below
//!   zero. A corrupt business zone can therefore spend at most what was put into its wallets.
//! - An order creates no row, apart from a wallet's first state in an allowed token, and the rows
//!   of a contract within the issuer's limit.

use crate::ops::money::transfer::Payment;
use crate::ops::zone::binding::{add_to_totals, check_zone_allowed, find_binding};
use crate::ops::zone::custody::{bind_contract, follow_custodian};
use crate::transaction::Transaction;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::money::{Delegate, Movement};
use kanjo_types::ClientId;
use kanjo_types::journal::{Item, PostingKind, Side};
use kanjo_types::outcome::ResultCode;
use kanjo_types::zone::binding::{BindingRecord, zone_wallet};
use kanjo_types::zone::order::Payee;
use kanjo_types::zone::payload::{OrderPayload, OrderSettlement, keys_digest};

/// Pays an order that `client` sent.
pub(super) fn settle_order(
    tx: &mut Transaction<'_>,
    client: ClientId,
    order: &OrderPayload,
) -> Result<OrderSettlement, ResultCode> {
    let OrderPayload { token, payer, .. } = *order;
    if !order.is_valid() {
        return Err(ResultCode::InvalidPacket);
    }
    check_zone_allowed(tx, client, token)?;
    follow_custodian(tx, client, payer, token);
    if let Payee::User(payee) = order.payee {
        if let Some(contract) = order.payee_contract {
            bind_contract(tx, client, payee, token, contract)?;
        }
        follow_custodian(tx, client, payee, order.payee_token.unwrap_or(token));
    }
    let (movement, payee) = movement_of(tx, client, order)?;
    let keys = tx.committed().user(payer).map(|row| keys_digest(&row.access));
    if keys != Some(order.payer_keys) {
        return Err(ResultCode::KeysChanged);
    }
    if let Some(user) = order.spender_contract {
        let wallet = Some(zone_wallet(tx.chain(), client, user));
        tx.check_allowance(token, None, Some(Delegate { user, wallet }))?;
    }
    let fee = tx.move_money(movement)?.amount;
    // The business zone has set no more aside, and must not fail when it delivers the order.
    assert!(fee <= order.max_fee, "an order pays at most its maximum fee");
    if let Some(payee) = payee.filter(|_| order.mirrored_payee().is_none()) {
        add_to_totals(tx, payee, Side::Credit, order.received(fee));
    }
    Ok(OrderSettlement { fee })
}

/// Returns the payment that an order makes, and the binding of a payee in the zone.
fn movement_of(
    tx: &Transaction<'_>,
    client: ClientId,
    order: &OrderPayload,
) -> Result<(Movement, Option<BindingRecord>), ResultCode> {
    let OrderPayload { token, payer, amount, payee_token, .. } = *order;
    let bound = |user, token| find_binding(tx, client, user, token).filter(|it| it.is_bound);
    let from = bound(payer, token).ok_or(ResultCode::NotBound)?;
    if from.contract.is_some() != order.is_from_contract {
        return Err(ResultCode::InvalidPacket);
    }
    let (to, to_home, payee) = match order.payee {
        Payee::User(payee) => {
            let to = bound(payee, payee_token.unwrap_or(token)).ok_or(ResultCode::PayeeNotBound)?;
            check_zone_allowed(tx, client, to.token)?;
            (to.wallet, to.home, Some(to.clone()))
        }
        Payee::Wallet(wallet) => (wallet, wallet, None),
    };
    let payment = Payment::later(tx, token, from.wallet, to, amount)?;
    let posting = payment.posting(PostingKind::Order).with_reference(&order.reference);
    let home_of = |user| Some(find_binding(tx, client, user, token)?.home);
    let movement = Movement {
        payee_token: payee.as_ref().map(|binding| binding.token),
        delegate: order.spender.map(|user| Delegate { user, wallet: home_of(user) }),
        homes: Some((from.home, to_home)),
        fee_max: Some(order.max_fee),
        to_contract: payee.as_ref().is_some_and(|it| it.contract.is_some()),
        ..Movement::new(MoveReason::OrderSettlement, posting.with_item(Item::Order(order.id)))
    };
    Ok((if order.is_from_contract { tx.paid_by_contract(movement) } else { movement }, payee))
}
