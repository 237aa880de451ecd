//! The money invariants that every state must satisfy, checked directly from the rows.

use kanjo_ledger::Ledger;
use kanjo_types::interbank::{InterbankFlow, InterbankRecord};
use kanjo_types::quota::{Quotas, Resource};
use kanjo_types::record::auxiliary::{
    ActionStatus, BundleStatus, ClaimRecord, PaymentRequestStatus, PendingRecord, PendingStatus,
    ScheduleStatus,
};
use kanjo_types::record::{AuxiliaryRecord as _, RowKey};
use kanjo_types::{Record, Table, TokenId, UserId, WalletId};
use std::collections::BTreeMap;

type Sums = BTreeMap<(WalletId, TokenId), u128>;

/// Returns the latest records of an auxiliary table.
pub fn records(ledger: &Ledger, table: Table) -> impl Iterator<Item = &Record> {
    let rows = (0..64).flat_map(move |partition| ledger.auxiliary(table).rows(partition));
    rows.map(|row| &row.record)
}

pub fn pending_payments(ledger: &Ledger) -> impl Iterator<Item = &PendingRecord> {
    records(ledger, Table::PendingPayments).map(|record| match record {
        Record::Pending(pending) => &**pending,
        other => panic!("{other:?} among the pending payments"),
    })
}

pub fn claims(ledger: &Ledger) -> impl Iterator<Item = &ClaimRecord> {
    records(ledger, Table::Claims).map(|record| match record {
        Record::Claim(claim) => &**claim,
        other => panic!("{other:?} among the claims"),
    })
}

fn reserved(ledger: &Ledger) -> Sums {
    let mut sums = Sums::new();
    for pending in pending_payments(ledger).filter(|pending| pending.status == PendingStatus::Open)
    {
        let sum = sums.entry((pending.from, pending.token)).or_default();
        let is_emptied = pending.is_linked() && pending.taken.0 > 0;
        assert!(pending.captured < pending.amount || is_emptied, "something is left to capture");
        *sum += pending.amount.0 - pending.captured.0 + (pending.fee.0 - pending.fee_paid.0);
    }
    for side in records(ledger, Table::InterbankAgreements).filter_map(InterbankRecord::from_record)
    {
        if side.prefunded.0 > 0 {
            *sums.entry((side.terms.wallet, side.terms.settlement_token)).or_default() +=
                side.prefunded.0;
        }
    }
    // An escrow holds what is in flight, and the ledger's own tokens that are abroad.
    for record in records(ledger, Table::BridgeTransfers) {
        let Record::BridgeTransfer(it) = record else { panic!("{record:?} among the transfers") };
        let bridge = ledger.auxiliary(Table::Bridges).get(&RowKey::item(it.bridge.0)).unwrap();
        let (Record::Bridge(bridge), Some(token)) = (&bridge.record, it.token) else { continue };
        let is_own = !bridge.guests.contains(&token);
        if is_own && bridge.epoch > 0 {
            // The rows no longer tell what was erased or covered. The tests of forks assert this.
            let state = ledger.states().get(&(bridge.escrow, token));
            sums.extend(state.map(|row| ((bridge.escrow, token), row.extra().reserved.0)));
        } else if it.unclaimed || it.result.is_none_or(|result| result.is_ok() && is_own) {
            let sum = sums.entry((bridge.escrow, token)).or_default();
            let is_outbound = it.direction == kanjo_types::bridge::BridgeDirection::Outbound;
            *sum = sum.wrapping_add(if is_outbound {
                it.amount.0
            } else {
                it.amount.0.wrapping_neg()
            });
        }
    }
    sums
}

fn owed(ledger: &Ledger) -> Sums {
    let mut sums = Sums::new();
    for claim in claims(ledger) {
        let open = claim.amount.0.checked_sub(claim.paid.0 + claim.cancelled.0);
        let open = open.expect("no more is paid or cancelled than was owed");
        *sums.entry((claim.debtor, claim.token)).or_default() += open;
    }
    sums
}

/// Asserts that each record of returns is within its payment, and knows its open claims.
fn check_returns(ledger: &Ledger) {
    for record in records(ledger, Table::Refunds) {
        let Record::Refund(it) = record else { panic!("{record:?} among the refunds") };
        assert!(it.refunded.0 + it.reversed.0 + it.seized.0 <= it.paid.0, "{it:?}");
        let open =
            claims(ledger).filter(|one| one.payment == Some(it.payment) && one.outstanding().0 > 0);
        let open: BTreeMap<_, _> = open.map(|claim| (claim.id, claim.outstanding().0)).collect();
        assert!(open.len() == it.claims.len() && it.claims.iter().all(|id| open.contains_key(id)));
        assert!(open.values().sum::<u128>() <= it.unrecovered.0, "{it:?}");
    }
}

/// Asserts that all payments of a linked chain have the same status and expiry.
fn check_chains(ledger: &Ledger) {
    for head in pending_payments(ledger).filter(|pending| pending.chain == pending.id) {
        for member in &head.members {
            let row = ledger.auxiliary(Table::PendingPayments).get(&RowKey::item(member.0));
            let Some(row) = row else {
                assert_ne!(head.status, PendingStatus::Open, "only a settled one is retired");
                continue;
            };
            let Record::Pending(member) = &row.record else { panic!("no pending payment") };
            assert_eq!(member.chain, head.id);
            let same = match (member.status, head.status) {
                (PendingStatus::Posted { .. }, PendingStatus::Posted { .. }) => true,
                // A capture releases a hold that a seizure or reversal has emptied.
                (PendingStatus::Voided, PendingStatus::Posted { .. }) => member.amount.0 == 0,
                (PendingStatus::Posted { .. }, PendingStatus::Voided) => head.amount.0 == 0,
                (member, head) => member == head,
            };
            assert!(same, "a chain is settled as a whole");
            assert_eq!(member.expires_ms, head.expires_ms);
        }
    }
}

/// Asserts that two banks agree on what they have sent each other.
fn check_agreements(ledger: &Ledger) {
    for record in records(ledger, Table::InterbankAgreements) {
        let Record::Interbank(own) = record else { panic!("{record:?} among the agreements") };
        let key = RowKey::interbank(own.other, own.token);
        let received = match ledger.auxiliary(Table::InterbankAgreements).get(&key) {
            Some(row) => InterbankRecord::from_record(&row.record).unwrap().received,
            None => InterbankFlow::default(),
        };
        assert_eq!(own.sent, received);
        assert!(received.settled <= received.total, "no more is settled than was owed");
    }
}

/// Returns a user's recorded usage.
pub fn used(ledger: &Ledger, user: UserId) -> Quotas {
    match ledger.auxiliary(Table::Quotas).get(&RowKey::user(user)).map(|row| &row.record) {
        Some(Record::Quota(quota)) => quota.used,
        _ => Quotas::ZERO,
    }
}

/// Asserts that each user's usage of a releasable resource equals the number of its open rows.
fn check_quotas(ledger: &Ledger) {
    let holder = |record: &Record| match record {
        Record::Pending(one) if one.status == PendingStatus::Open => {
            Some(ledger.wallets().get(&one.from).unwrap().owner)
        }
        Record::PaymentRequest(one) if one.status == PaymentRequestStatus::Open => {
            Some(ledger.wallets().get(&one.to).unwrap().owner)
        }
        Record::Schedule(one) if one.status == ScheduleStatus::Active => Some(one.payer),
        Record::Bundle(one) if one.status == BundleStatus::Open => Some(one.proposer),
        Record::Action(one) => {
            matches!(one.status, ActionStatus::Proposed | ActionStatus::Waiting(_))
                .then_some(one.maker)
        }
        Record::Attribute(one) if one.erased_ms.is_none() => Some(one.custodian),
        Record::Relation(one) if !one.dropped || one.open_lease().is_some() => Some(one.creator),
        _ => None,
    };
    for (table, resource) in [
        (Table::PendingPayments, Resource::PendingPayments),
        (Table::Schedules, Resource::Schedules),
        (Table::Bundles, Resource::Bundles),
        (Table::Actions, Resource::Proposals),
        (Table::Relations, Resource::Relations),
        (Table::Attributes, Resource::Attributes),
    ] {
        let mut open: BTreeMap<UserId, u64> = BTreeMap::new();
        let requests = (table == Table::PendingPayments).then_some(Table::PaymentRequests);
        let tables = requests.into_iter().chain([table]);
        let holders = tables.flat_map(|table| records(ledger, table)).filter_map(holder);
        holders
            .filter(|user| !ledger.is_operator(user))
            .for_each(|user| *open.entry(user).or_default() += 1);
        let recorded = records(ledger, Table::Quotas).map(|record| match record {
            Record::Quota(quota) => (quota.user, quota.used.get(resource)),
            other => panic!("{other:?} among the quotas"),
        });
        assert_eq!(
            recorded.filter(|(_, used)| *used > 0).collect::<BTreeMap<_, _>>(),
            open,
            "{resource:?}"
        );
    }
}

/// Asserts that reserved amounts and claims match their tables, and that overdrafts and extra
/// fields are canonical.
pub fn check(ledger: &Ledger) {
    let (mut reserved, mut owed) = (reserved(ledger), owed(ledger));
    for row in (0..64).flat_map(|partition| ledger.states().rows(partition)) {
        let extra = row.extra();
        let key = (row.wallet, row.token);
        assert_eq!(row.extra, extra.canonical(), "the extra fields are canonical");
        assert!(row.balance.0 == 0 || extra.overdraft.0 == 0, "no balance while overdrawn");
        let holds = [row.balance, extra.reserved, extra.overdraft].iter().any(|it| it.0 > 0);
        let is_escrow = |it: &Record| matches!(it, Record::Bridge(it) if it.escrow == row.wallet);
        let is_escrowed = || row.balance.0 == 0 && records(ledger, Table::Bridges).any(is_escrow);
        assert!(
            !(holds && ledger.is_closed(row.wallet)) || is_escrowed(),
            "a closed wallet holds nothing"
        );
        assert_eq!(extra.reserved.0, reserved.remove(&key).unwrap_or(0), "open pendings");
        assert_eq!(extra.claims.0, owed.remove(&key).unwrap_or(0), "open claims");
    }
    assert!(
        reserved.values().chain(owed.values()).all(|sum| *sum == 0),
        "every reservation and claim has a wallet state"
    );
    check_returns(ledger);
    check_agreements(ledger);
    check_chains(ledger);
    check_quotas(ledger);
    super::cluster::check(ledger);
}
