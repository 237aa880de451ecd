//! Settlement of orders in the financial zone.
//!
//! An order is a payment between the two *home* wallets as far as the token's rules go: their
//! freezes, claims, approval and limits apply, and it counts towards the payer's daily total. The
//! money itself moves between the zone wallets, whose own freezes and claims apply too.
//!
//! # Invariants
//! - An order debits only a wallet that is bound to the client that brought it, and never below
//!   zero. A corrupt business zone can therefore spend at most what was put into its wallets.
//! - An order creates no row, apart from the first state of an existing wallet in an allowed token.

use crate::ops::zone::binding::{check_freezes_and_claims, check_zone_allowed, find_binding};
use crate::transaction::Transaction;
use crate::transaction::money::{Payment, PaymentRules};
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::zone::order::Payee;
use kanjo_types::zone::payload::{OrderPayload, OrderSettlement, keys_digest};
use kanjo_types::{Amount, ClientId};

/// Pays an order that `client` sent.
pub(super) fn settle_order(
    tx: &mut Transaction<'_>,
    client: ClientId,
    order: &OrderPayload,
) -> Result<OrderSettlement, ResultCode> {
    let OrderPayload { token, payer, amount, .. } = *order;
    if !order.is_valid() {
        return Err(ResultCode::InvalidPacket);
    }
    check_zone_allowed(tx, client, token)?;
    let (payment, between_homes) = payments_of(tx, client, order)?;
    let keys = tx.committed().user(payer).map(|row| keys_digest(&row.access));
    if keys != Some(order.payer_keys) {
        return Err(ResultCode::KeysChanged);
    }
    if tx.is_suspended(payer) {
        return Err(ResultCode::UserSuspended);
    }
    tx.check_open(token, &[between_homes.from, between_homes.to])?;
    check_freezes_and_claims(tx, &payment)?;
    let rules = tx.rules(token, tx.time_ms());
    if let Some(rules) = rules {
        tx.check_can_pay(rules, &between_homes)?;
        if rules.limited {
            tx.count_payment(&between_homes)?;
        }
    }
    let fee = tx.fee_of(rules.and_then(|rules| rules.fee), between_homes.from, amount);
    let fee = fee.filter(|fee| *fee <= order.max_fee).ok_or(ResultCode::FeeTooHigh)?;
    let total = amount.checked_add(fee).ok_or(ResultCode::InsufficientFunds)?;
    tx.debit(payment.from, token, total)?;
    tx.credit(payment.to, token, amount)?;
    tx.check_room((payment.to, between_homes.to), token, tx.time_ms(), Amount::ZERO)?;
    let posting = payment.posting(PostingKind::Order).with_reference(&order.reference);
    tx.add_posting(posting.with_item(Item::Order(order.id)));
    tx.collect_fee(token, rules.and_then(PaymentRules::fee_receiver), fee)?;
    Ok(OrderSettlement { fee })
}

/// Returns the payment that an order makes, and the same payment between the home wallets.
fn payments_of(
    tx: &Transaction<'_>,
    client: ClientId,
    order: &OrderPayload,
) -> Result<(Payment, Payment), ResultCode> {
    let OrderPayload { token, payer, amount, .. } = *order;
    let from = find_binding(tx, client, payer, token).ok_or(ResultCode::NotBound)?;
    let (to, to_home) = match order.payee {
        Payee::User(payee) => {
            let to = find_binding(tx, client, payee, token).ok_or(ResultCode::PayeeNotBound)?;
            (to.wallet, to.home)
        }
        Payee::Wallet(wallet) => (wallet, wallet),
    };
    let payment = tx.future_payment(token, from.wallet, to, amount)?;
    Ok((payment, Payment { from: from.home, to: to_home, ..payment }))
}
