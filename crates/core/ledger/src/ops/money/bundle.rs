//! Bundles (atomic multi-party payments whose approvals are collected on the ledger) and
//! conditions.

use crate::ops::money::transfer::Payment;
use crate::ops::tables::condition::require_rows;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{OPERATION, ROW_SCANNED};
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::money::{Condition, Leg, UNCHANGED_ROWS_MAX};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::{BundleParty, BundleRecord, BundleStatus, Links};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{BundleId, Hash, UserId};

/// Checks a condition against the state at this point of the transaction. Writes nothing.
pub(crate) fn require(tx: &mut Transaction<'_>, condition: &Condition) -> OperationResult {
    check_condition_references(tx, condition)?;
    let balance = |wallet, token| tx.current_state(wallet, token).0;
    let (holds, otherwise) = match *condition {
        Condition::BalanceAtLeast { wallet, token, amount } => {
            (balance(wallet, token) >= amount, ResultCode::BalanceTooLow)
        }
        Condition::BalanceAtMost { wallet, token, amount } => {
            (balance(wallet, token) <= amount, ResultCode::BalanceTooHigh)
        }
        Condition::StateIs { wallet, token, state } => {
            let before = tx.committed().state_hash(wallet, token).unwrap_or(Hash::ZERO);
            (before == state, ResultCode::StateChanged)
        }
        Condition::Approved { wallet, token } => {
            (tx.terms(wallet, token).approved, ResultCode::WalletNotApproved)
        }
        Condition::NotBefore { time_ms } => (tx.time_ms() >= time_ms, ResultCode::TooEarly),
        Condition::NotAfter { time_ms } => (tx.time_ms() <= time_ms, ResultCode::TooLate),
        Condition::FeeAtMost { wallet, token, amount, max_fee } => {
            let tariff = tx.policy(token, tx.time_ms()).and_then(|policy| policy.fee);
            let fee = tx.fee_amount(tariff, wallet, amount);
            (fee.is_some_and(|fee| fee <= max_fee), ResultCode::FeeTooHigh)
        }
        Condition::UserIs { user, version } => {
            let before = tx.committed().user(user).map(|row| row.version);
            (before == Some(version), ResultCode::UserChanged)
        }
        Condition::Unchanged { table, from, to, height } => {
            (is_unchanged(tx, table, from, to, height)?, ResultCode::RowChanged)
        }
        Condition::PolicyIs { token, digest } => {
            let rules = tx.committed().token(token).and_then(|row| row.record.rules.as_deref());
            (rules.is_some_and(|it| it.at(tx.time_ms()).digest() == digest), ResultCode::RowChanged)
        }
        Condition::RowIs { .. } | Condition::RelationIs { .. } => {
            return require_rows(tx, condition);
        }
    };
    if holds { Ok(()) } else { Err(otherwise) }
}

/// Returns whether a range has few enough rows to examine, and none of them is above `height`.
fn is_unchanged(
    tx: &Transaction<'_>,
    table: Table,
    from: RowKey,
    to: RowKey,
    height: u64,
) -> Result<bool, ResultCode> {
    // Each further partition and each row may have to be read from disk.
    tx.charge_work(OPERATION * usize::from(to.partition().saturating_sub(from.partition())))?;
    for (count, written) in tx.committed().heights(table, from, to).enumerate() {
        tx.charge_work(OPERATION)?;
        if written > height || count >= UNCHANGED_ROWS_MAX {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Checks that the token, wallet or user that a condition refers to exist.
fn check_condition_references(tx: &Transaction<'_>, condition: &Condition) -> OperationResult {
    match condition {
        Condition::BalanceAtLeast { wallet, token, .. }
        | Condition::BalanceAtMost { wallet, token, .. }
        | Condition::StateIs { wallet, token, .. }
        | Condition::FeeAtMost { wallet, token, .. }
        | Condition::Approved { wallet, token } => {
            tx.token_record(*token).ok_or(ResultCode::UnknownToken)?;
            tx.owner_of(*wallet).ok_or(ResultCode::UnknownWallet)?;
            Ok(())
        }
        Condition::UserIs { user, .. } => tx.check_users_known(&[*user]),
        Condition::PolicyIs { token, .. } => {
            tx.token_record(*token).map(drop).ok_or(ResultCode::UnknownToken)
        }
        Condition::NotBefore { .. }
        | Condition::NotAfter { .. }
        | Condition::RowIs { .. }
        | Condition::RelationIs { .. }
        | Condition::Unchanged { .. } => Ok(()),
    }
}

/// Records a new bundle. The signers count as having agreed. If they include all parties, the
/// bundle is paid immediately.
pub(crate) fn propose_bundle(
    tx: &mut Transaction<'_>,
    parties: &[UserId],
    conditions: &[Condition],
    legs: &[Leg],
    expires_ms: u64,
) -> OperationResult {
    tx.charge_work(ROW_SCANNED * (conditions.len() + legs.len()))?;
    if parties.iter().any(|party| !tx.user_known(party)) {
        return Err(ResultCode::UnknownUser);
    }
    conditions.iter().try_for_each(|condition| check_condition_references(tx, condition))?;
    let is_party = |user: &UserId| *user == tx.author() || parties.contains(user);
    let mut all_payers_in = true;
    for leg in legs {
        let payment = Payment::later(tx, leg.token, leg.from, leg.to, leg.amount)?;
        all_payers_in &= is_party(&payment.from_owner);
    }
    if !all_payers_in {
        return Err(ResultCode::NotParty);
    }
    if expires_ms <= tx.time_ms() {
        return Err(ResultCode::InvalidTime);
    }
    let mut users: Vec<UserId> = parties.iter().copied().chain([tx.author()]).collect();
    users.sort_unstable();
    let party = |user: UserId| BundleParty { user, agreed: tx.signed_by(&user) };
    pay_when_agreed(
        tx,
        BundleRecord {
            id: BundleId::derive(tx.id(), tx.operation(), 0),
            links: Links::default(),
            proposer: tx.author(),
            parties: users.into_iter().map(party).collect(),
            conditions: conditions.to_vec(),
            legs: legs.to_vec(),
            expires_ms,
            status: BundleStatus::Open,
        },
    )
}

pub(crate) fn agree_bundle(tx: &mut Transaction<'_>, bundle: BundleId) -> OperationResult {
    let mut bundle = open_bundle(tx, bundle)?;
    if tx.time_ms() > bundle.expires_ms {
        return Err(ResultCode::BundleExpired);
    }
    let row = (Table::Bundles, RowKey::item(bundle.id.0));
    // A revocation withdraws a party's earlier consent, which a thief may have given.
    bundle.parties.iter_mut().for_each(|party| party.agreed &= !tx.is_revoked(party.user, row));
    let mut changed = false;
    for party in bundle.parties.iter_mut().filter(|party| tx.signed_by(&party.user)) {
        changed |= !party.agreed;
        party.agreed = true;
    }
    if !changed {
        return Err(ResultCode::AlreadyAgreed);
    }
    pay_when_agreed(tx, bundle)
}

/// Ends an open bundle whose deadline has passed. Runs as a system transaction.
pub(crate) fn expire_bundle(tx: &mut Transaction<'_>, bundle: BundleId) -> OperationResult {
    let bundle: &BundleRecord = tx.get(RowKey::item(bundle.0)).ok_or(ResultCode::UnknownBundle)?;
    assert!(bundle.status == BundleStatus::Open && bundle.expires_ms < tx.time_ms(), "it is due");
    tx.put(BundleRecord { status: BundleStatus::Expired, ..bundle.clone() });
    Ok(())
}

/// Declines an open bundle. Any party may do so, whether or not it has agreed.
pub(crate) fn decline_bundle(tx: &mut Transaction<'_>, bundle: BundleId) -> OperationResult {
    let bundle = open_bundle(tx, bundle)?;
    let declined = BundleRecord { status: BundleStatus::Declined, ..bundle };
    tx.put(declined);
    Ok(())
}

/// Returns the bundle `id`, provided that it is open and a signer is one of its parties.
fn open_bundle(tx: &Transaction<'_>, id: BundleId) -> Result<BundleRecord, ResultCode> {
    let bundle: &BundleRecord = tx.get(RowKey::item(id.0)).ok_or(ResultCode::UnknownBundle)?;
    if !bundle.parties.iter().any(|party| tx.signed_by(&party.user)) {
        return Err(ResultCode::NotParty);
    }
    match bundle.status {
        BundleStatus::Open => Ok(BundleRecord::clone(bundle)),
        BundleStatus::Expired => Err(ResultCode::BundleExpired),
        BundleStatus::Done | BundleStatus::Declined => Err(ResultCode::BundleClosed),
    }
}

/// Stages the bundle. If all parties have agreed, first checks its conditions and pays its legs
/// in order.
fn pay_when_agreed(tx: &mut Transaction<'_>, mut bundle: BundleRecord) -> OperationResult {
    assert_eq!(bundle.status, BundleStatus::Open, "a bundle is paid once");
    if bundle.parties.iter().all(|party| party.agreed) {
        tx.depend_on_funds_of(bundle.parties.iter().map(|party| party.user));
        let steps = bundle.conditions.len() + bundle.legs.len();
        tx.charge_work(OPERATION * steps)?;
        for condition in &bundle.conditions {
            require(tx, condition)?;
        }
        for leg in &bundle.legs {
            let payment = Payment::now(tx, leg.token, leg.from, leg.to, leg.amount)?;
            let posting = payment.posting(PostingKind::Bundle).with_reference(&leg.reference);
            let posting = posting.with_item(Item::Bundle(bundle.id));
            tx.move_money(Movement::new(MoveReason::Bundle, posting))?;
        }
        bundle.status = BundleStatus::Done;
    }
    tx.put(bundle);
    Ok(())
}
