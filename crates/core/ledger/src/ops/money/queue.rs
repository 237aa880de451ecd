//! Gridlock resolution: queued payments that their payers cannot fund individually are netted and
//! settled simultaneously.
//!
//! A transaction lists payments. Every node computes which of them settle from the payers' funds
//! and netting limits, using the algorithm in `kanjo-netting` (Bech and Soramäki 2001). Payments
//! are ordered by due date, then by id. If a payer cannot cover all of its payments, its newest one
//! of the lowest priority is dropped.
//!
//! A payment to another bank funds nothing in this token, and can fail at that bank. Such payments
//! are therefore made afterwards, one by one, from what the netting leaves.
//!
//! # Invariants
//! - Each wallet pays or receives the net of the settled payments, so money is conserved.
//! - No wallet pays more than it could spend in a single payment, or more than remains of its
//!   netting limits.
//! - Each settled payment has its own posting, so a running balance can be negative between them.

use crate::ops::money::schedule::{is_revoked, scheduled_payment};
use crate::transaction::cost::WEIGHT_MAX;
use crate::transaction::money::Movement;
use crate::transaction::{OperationResult, Transaction};
use kanjo_netting::gridlock::{AMOUNT_MAX, Limits, QueuedPayment, resolve};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::journal::PostingKind;
use kanjo_types::money::{OnInsufficientFunds, WAITING_MAX};
use kanjo_types::netting::{NETTED_MAX, NettingLimit};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::{Links, ScheduleAttempt, ScheduleRecord, ScheduleStatus};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Amount, ScheduleId, TokenId, WalletId};
use std::collections::BTreeMap;

const _: () = assert!(WAITING_MAX.0 <= AMOUNT_MAX);
// Each payment adds at most 6 to the weight: one read, its schedule, and two limits on each side.
const _: () = assert!(NETTED_MAX * 6 <= WEIGHT_MAX);

/// Net flows from one wallet to another, or to all others (`None`).
type Flows = BTreeMap<(WalletId, Option<WalletId>), i128>;

pub(crate) fn limit_netting(
    tx: &mut Transaction<'_>,
    token: TokenId,
    from: WalletId,
    to: Option<WalletId>,
    max_amount: Option<Amount>,
) -> OperationResult {
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    let owner = tx.owner_of(from).ok_or(ResultCode::UnknownSourceWallet)?;
    if to.is_some_and(|to| tx.owner_of(to).is_none()) {
        return Err(ResultCode::UnknownTargetWallet);
    }
    if !tx.signed_by(&owner) {
        return Err(ResultCode::NotWalletOwner);
    }
    let remaining = max_amount.unwrap_or_default();
    let limit = NettingLimit { token, from, to, links: Links::default(), max_amount, remaining };
    tx.put(limit);
    Ok(())
}

/// Returns the netting limit from `from` to `to`, if one is in force.
fn netting_limit<'t>(
    tx: &'t Transaction<'_>,
    token: TokenId,
    from: WalletId,
    to: Option<WalletId>,
) -> Option<&'t NettingLimit> {
    tx.get::<NettingLimit>(RowKey::netting_limit(token, from, to))
        .filter(|it| it.max_amount.is_some())
}

/// Returns whether a token's charter permits reversals, whatever its present policy.
pub(crate) fn can_be_reversed(tx: &Transaction<'_>, token: TokenId) -> bool {
    let rules = tx.token_record(token).and_then(|record| record.rules.as_deref());
    rules.is_some_and(|rules| rules.charter.reversal.is_some())
}

/// Checks that a token has no reversals, limits or fees. They apply to individual payments, which
/// netting merges.
pub(crate) fn check_nettable(tx: &Transaction<'_>, token: TokenId) -> OperationResult {
    let is_nettable = tx.can_be_netted(token) && !can_be_reversed(tx, token);
    if is_nettable { Ok(()) } else { Err(ResultCode::PolicyForbids) }
}

pub(crate) fn net_payments(
    tx: &mut Transaction<'_>,
    token: TokenId,
    schedules: &[ScheduleId],
) -> OperationResult {
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    tx.writes.weight = tx.writes.weight.saturating_add(schedules.len());
    check_nettable(tx, token)?;
    let mut waiting = waiting_payments(tx, token, schedules)?;
    tx.depend_on_funds_of(waiting.iter().map(|one| one.payer));
    waiting.sort_unstable_by_key(|one| (one.first_ms, one.id));
    let (to_other_banks, local): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|it| {
        tx.route(&scheduled_payment(it, PostingKind::Netting)).is_ok_and(|it| it.is_some())
    });
    let mut has_settled = settle(tx, token, local, |tx, payments| tx.move_netted(payments))?;
    for record in to_other_banks {
        let pay = |tx: &mut Transaction<'_>, payments: Vec<Movement>| {
            payments.into_iter().try_for_each(|it| tx.move_money(it).map(drop))
        };
        has_settled |= tx.atomically(|tx| settle(tx, token, vec![record], pay)) == Ok(true);
        tx.check_limits()?;
    }
    if has_settled { Ok(()) } else { Err(ResultCode::NothingSettles) }
}

/// Makes those of the `waiting` payments with `pay` that the funds and netting limits allow, and
/// returns whether there were any.
fn settle(
    tx: &mut Transaction<'_>,
    token: TokenId,
    waiting: Vec<ScheduleRecord>,
    pay: impl FnOnce(&mut Transaction<'_>, Vec<Movement>) -> OperationResult,
) -> Result<bool, ResultCode> {
    let queued = |one: &ScheduleRecord| {
        let (payer, payee, amount) = (one.from, one.to, one.amount.0);
        let OnInsufficientFunds::Wait { priority } = one.on_insufficient_funds else {
            return None;
        };
        Some(QueuedPayment { payer, payee, amount, priority })
    };
    let queue: Vec<QueuedPayment<WalletId>> = waiting.iter().filter_map(queued).collect();
    assert_eq!(queue.len(), waiting.len(), "only payments that are allowed to wait are waiting");
    let resolved = resolve(&queue, &netting_limits(tx, token, &queue));
    assert_eq!(resolved.settles.len(), queue.len(), "every queued payment is decided");
    if !resolved.settles.contains(&true) {
        return Ok(false);
    }
    let settled = || resolved.settles.iter().copied();
    let paid = || queue.iter().zip(settled()).filter_map(|(one, settles)| settles.then_some(one));
    let records = waiting.iter().zip(settled()).filter(|(_, settles)| *settles);
    pay(tx, records.map(|(it, _)| scheduled_payment(it, PostingKind::Netting)).collect())?;
    update_netting_limits(tx, token, &flows(paid()));
    for (mut record, _) in waiting.into_iter().zip(settled()).filter(|(_, settles)| *settles) {
        let (due_ms, at_ms) = (record.first_ms, tx.time_ms());
        record.last_attempt = Some(ScheduleAttempt { due_ms, at_ms, result: ResultCode::Ok });
        record.paid = record.paid.saturating_add(1);
        record.status = ScheduleStatus::Ended;
        record.failures = 0;
        tx.put(record);
        tx.work().check()?;
    }
    Ok(true)
}

/// Returns those of `schedules` that are waiting and are blocked only by a lack of funds.
fn waiting_payments(
    tx: &Transaction<'_>,
    token: TokenId,
    schedules: &[ScheduleId],
) -> Result<Vec<ScheduleRecord>, ResultCode> {
    let mut waiting = Vec::new();
    for id in schedules {
        let record = match tx.auxiliary_record(Table::Schedules, RowKey::item(id.0)) {
            Some(Record::Schedule(record)) if record.token == token => record,
            _ => return Err(ResultCode::UnknownSchedule),
        };
        let payment = scheduled_payment(record, PostingKind::Netting);
        let is_waiting = record.status == ScheduleStatus::Waiting && !is_revoked(tx, record);
        if is_waiting && tx.check_movement(&payment).is_ok() {
            waiting.push(ScheduleRecord::clone(record));
        }
    }
    Ok(waiting)
}

/// Collects the funds and netting limits of the payers in `queue`.
fn netting_limits(
    tx: &Transaction<'_>,
    token: TokenId,
    queue: &[QueuedPayment<WalletId>],
) -> Limits<WalletId> {
    let mut limits = Limits::default();
    for QueuedPayment { payer, payee, .. } in queue {
        if !limits.funds.contains_key(payer) {
            limits.funds.insert(*payer, tx.spendable(*payer, token).0);
            if let Some(limit) = netting_limit(tx, token, *payer, None) {
                limits.multilateral.insert(*payer, limit.remaining.0);
            }
        }
        if let Some(limit) = netting_limit(tx, token, *payer, Some(*payee)) {
            limits.bilateral.entry(*payer).or_default().insert(*payee, limit.remaining.0);
        }
    }
    limits
}

/// Subtracts net outflows from the netting limits in force, and adds net inflows back.
fn update_netting_limits(tx: &mut Transaction<'_>, token: TokenId, flows: &Flows) {
    for (&(from, to), flow) in flows {
        let Some(limit) = netting_limit(tx, token, from, to) else { continue };
        let mut limit = limit.clone();
        let size = Amount(flow.unsigned_abs());
        limit.remaining = if *flow > 0 {
            guaranteed(limit.remaining.checked_sub(size), "netting keeps within every limit")
        } else {
            Amount(limit.remaining.0.saturating_add(size.0))
        };
        tx.put(limit);
    }
}

fn flows<'a>(paid: impl Iterator<Item = &'a QueuedPayment<WalletId>>) -> Flows {
    let mut flows = Flows::new();
    for QueuedPayment { payer, payee, amount, .. } in paid {
        let amount: i128 = narrow(*amount, "`resolve` accepts only amounts that fit in i128");
        for (from, to, amount) in [(*payer, *payee, amount), (*payee, *payer, -amount)] {
            *flows.entry((from, Some(to))).or_default() += amount;
            *flows.entry((from, None)).or_default() += amount;
        }
    }
    flows
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TOKEN, TestLedger};
    use kanjo_types::Operation;
    use kanjo_types::money::{AdminAction, Direction, FreezeTarget};
    use kanjo_types::policy::{ClawbackPolicy, Fee, Policy, ReversalRule};
    use kanjo_types::transaction::Schedule;

    const BANKS: [&str; 3] = ["ann", "bob", "cat"];

    fn bench(policy: Policy) -> TestLedger {
        TestLedger::new(&["bank", "ann", "bob", "cat"], policy)
    }

    fn order(bench: &TestLedger, from: &str, to: &str, amount: u128, priority: u8) -> Operation {
        Operation::Schedule(Schedule {
            token: TOKEN,
            from: bench.wallet(from),
            to: bench.wallet(to),
            amount: Amount(amount),
            first_ms: bench.time_ms + 10,
            every: None,
            times: None,
            on_insufficient_funds: OnInsufficientFunds::Wait { priority },
            reference: String::new(),
        })
    }

    fn record(bench: &TestLedger, id: ScheduleId) -> ScheduleRecord {
        let found = bench.ledger.committed().record(Table::Schedules, RowKey::item(id.0));
        let Some(Record::Schedule(record)) = found else { panic!("the schedule exists") };
        ScheduleRecord::clone(record)
    }

    /// Schedules payments one millisecond apart and advances past their due time, so that unfunded
    /// ones wait.
    fn wait(bench: &mut TestLedger, payments: &[(&str, &str, u128, u8)]) -> Vec<ScheduleId> {
        let mut ids = Vec::new();
        for (from, to, amount, priority) in payments {
            let operation = order(bench, from, to, *amount, *priority);
            let id = bench.run_ok(&[from], vec![operation]);
            ids.push(ScheduleId::derive(id, 0, 0));
        }
        bench.time_ms += 100;
        bench.run_timers();
        ids
    }

    fn net(bench: &mut TestLedger, ids: &[ScheduleId]) -> ResultCode {
        let mut schedules = ids.to_vec();
        schedules.sort_unstable();
        bench.run(&["cat"], vec![Operation::NetPayments { token: TOKEN, schedules }]).result
    }

    fn balances(bench: &TestLedger) -> [u128; 3] {
        BANKS.map(|name| bench.balance(name))
    }

    fn limit(
        bench: &mut TestLedger,
        from: &str,
        to: Option<&str>,
        max_amount: Option<u128>,
    ) -> ResultCode {
        let (token, to) = (TOKEN, to.map(|to| bench.wallet(to)));
        let (from_wallet, max_amount) = (bench.wallet(from), max_amount.map(Amount));
        let operation = Operation::LimitNetting { token, from: from_wallet, to, max_amount };
        bench.run(&[from], vec![operation]).result
    }

    #[test]
    fn gridlocked_cycle_settles_without_funds() {
        let mut bench = bench(Policy::default());
        let ids =
            wait(&mut bench, &[("ann", "bob", 9, 0), ("bob", "cat", 9, 0), ("cat", "ann", 9, 0)]);
        assert!(ids.iter().all(|id| record(&bench, *id).status == ScheduleStatus::Waiting));
        assert_eq!(net(&mut bench, &ids[..2]), ResultCode::NothingSettles);
        assert_eq!(net(&mut bench, &ids), ResultCode::Ok);
        for id in &ids {
            let ScheduleRecord { status, paid, last_attempt, .. } = record(&bench, *id);
            assert_eq!((status, paid), (ScheduleStatus::Ended, 1));
            assert_eq!(last_attempt.map(|last_attempt| last_attempt.result), Some(ResultCode::Ok));
        }
        assert_eq!(balances(&bench), [0; 3]);
        assert_eq!(net(&mut bench, &ids), ResultCode::NothingSettles, "not twice");
    }

    #[test]
    fn each_pays_its_net_and_the_newest_low_priority_payment_stays_queued() {
        let mut bench = bench(Policy::default());
        let owed = [
            ("ann", "bob", 50, 0),
            ("ann", "cat", 30, 1),
            ("ann", "bob", 40, 0),
            ("bob", "ann", 60, 0),
        ];
        let ids = wait(&mut bench, &owed);
        bench.issue("ann", 25);
        bench.issue("bob", 10);
        assert_eq!(net(&mut bench, &ids), ResultCode::Ok);
        let waits = |id: &ScheduleId| record(&bench, *id).status == ScheduleStatus::Waiting;
        assert_eq!(ids.iter().map(waits).collect::<Vec<_>>(), [false, false, true, false]);
        // Ann paid 80 and received 60; Bob paid 60 and received 50.
        assert_eq!(balances(&bench), [5, 0, 30]);
    }

    #[test]
    fn floors_and_credit_lines_apply_to_the_net_and_not_to_each_payment() {
        let mut bench = bench(Policy { credit: true, floors: true, ..Policy::default() });
        let ids = wait(&mut bench, &[("ann", "bob", 100, 0), ("bob", "ann", 90, 0)]);
        for (name, credit, floor) in [("ann", 0, 5), ("bob", u128::MAX, 0)] {
            let (wallet, credit, floor) = (bench.wallet(name), Amount(credit), Amount(floor));
            let terms = AdminAction::SetTerms {
                token: TOKEN,
                wallet,
                approved: false,
                class: 0,
                credit,
                floor,
            };
            assert_eq!(bench.order(&["bank"], terms).result, ResultCode::Ok);
        }
        bench.issue("ann", 15);
        assert_eq!(net(&mut bench, &ids), ResultCode::Ok);
        assert_eq!(balances(&bench), [5, 10, 0]);
    }

    #[test]
    fn funded_payments_never_wait_and_waiting_ones_can_be_cancelled() {
        let mut bench = bench(Policy::default());
        bench.issue("ann", 10);
        let ids = wait(&mut bench, &[("ann", "bob", 10, 0), ("ann", "bob", 1, 0)]);
        assert_eq!(record(&bench, ids[0]).status, ScheduleStatus::Ended);
        assert_eq!(balances(&bench), [0, 10, 0]);
        bench.run_ok(&["ann"], vec![Operation::CancelSchedule { schedule: ids[1] }]);
        bench.issue("ann", 10);
        assert_eq!(net(&mut bench, &ids), ResultCode::NothingSettles);
        assert_eq!(net(&mut bench, &[ScheduleId([9; 16])]), ResultCode::UnknownSchedule);
    }

    #[test]
    fn limits_apply_across_nettings_until_they_are_reset() {
        let mut bench = bench(Policy::default());
        let other = bench.wallet("ann");
        let foreign =
            Operation::LimitNetting { token: TOKEN, from: other, to: None, max_amount: None };
        assert_eq!(bench.run(&["bob"], vec![foreign]).result, ResultCode::NotWalletOwner);
        let ids = wait(
            &mut bench,
            &[("ann", "bob", 30, 0), ("ann", "bob", 30, 0), ("bob", "ann", 20, 0)],
        );
        bench.issue("ann", 100);
        assert_eq!(limit(&mut bench, "ann", Some("bob"), Some(30)), ResultCode::Ok);
        assert_eq!(net(&mut bench, &ids[..2]), ResultCode::Ok);
        assert_eq!(balances(&bench), [70, 30, 0]);
        assert_eq!(net(&mut bench, &ids[1..2]), ResultCode::NothingSettles, "the limit is used up");
        assert_eq!(net(&mut bench, &ids[1..]), ResultCode::Ok);
        assert_eq!(
            balances(&bench),
            [90, 10, 0],
            "20 came back, so 20 of the limit remain, which is less than 30"
        );
        assert_eq!(limit(&mut bench, "ann", Some("bob"), None), ResultCode::Ok);
        assert_eq!(limit(&mut bench, "ann", None, Some(29)), ResultCode::Ok);
        assert_eq!(net(&mut bench, &ids[1..2]), ResultCode::NothingSettles);
        assert_eq!(limit(&mut bench, "ann", None, None), ResultCode::Ok);
        assert_eq!(net(&mut bench, &ids[1..2]), ResultCode::Ok);
        assert_eq!(balances(&bench), [60, 40, 0]);
    }

    #[test]
    fn frozen_payments_stay_queued_and_tokens_with_fees_or_reversals_are_not_netted() {
        let mut bench = bench(Policy { freezable: true, ..Policy::default() });
        let ids = wait(&mut bench, &[("ann", "bob", 5, 0), ("ann", "cat", 5, 0)]);
        bench.issue("ann", 100);
        let (target, direction) = (FreezeTarget::Wallet(bench.wallet("bob")), Direction::Both);
        let freeze = AdminAction::Freeze { token: TOKEN, target, direction, until_ms: None };
        assert_eq!(bench.order(&["bank"], freeze).result, ResultCode::Ok);
        assert_eq!(net(&mut bench, &ids), ResultCode::Ok);
        assert_eq!(balances(&bench), [95, 0, 5]);

        let receiver = bench.wallet("bank");
        let fee = Some(Fee::new(Amount(1), 0, receiver));
        let reversal = Some(ReversalRule { window_ms: 1_000, clawback: ClawbackPolicy::Claim });
        for policy in
            [Policy { fee, ..Policy::default() }, Policy { reversal, ..Policy::default() }]
        {
            let mut bench = self::bench(policy);
            let ids = wait(&mut bench, &[("ann", "bob", 5, 0)]);
            assert_eq!(net(&mut bench, &ids), ResultCode::PolicyForbids);
        }
    }
}
