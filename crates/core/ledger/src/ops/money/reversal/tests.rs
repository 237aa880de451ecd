//! Unit tests of reversals, claims and reversal proofs.

use super::*;
use crate::testing::{TOKEN, TestLedger, action_of, order};
use kanjo_types::Record;
use kanjo_types::money::{REVERSED_PAYMENTS_MAX, Role};
use kanjo_types::policy::{Fee, Policy, ReversalRule};
use kanjo_types::record::auxiliary::{ActionStatus, ClaimRecord};
use kanjo_types::stored::Entry;
use kanjo_types::{ClaimId, Operation, TransactionId};

const NAMES: [&str; 6] = ["bank", "ann", "bob", "cid", "dee", "eve"];
const WINDOW_MS: u64 = 1_000;

fn bench(clawback: ClawbackPolicy) -> TestLedger {
    let reversal = Some(ReversalRule { window_ms: WINDOW_MS, clawback });
    let mut bench = TestLedger::new(&NAMES, Policy { reversal, ..Policy::default() });
    bench.issue("ann", 100);
    bench
}

fn first(transaction: TransactionId) -> Vec<PaymentPart> {
    vec![PaymentId { transaction, posting: 0 }.into()]
}

/// Returns the reversal of whole transactions. One that has nothing reversible is named anyway.
fn reverse(bench: &TestLedger, originals: &[TransactionId], trail: &[TransactionId]) -> Operation {
    let whole = |id: &TransactionId| {
        let parts: Vec<_> =
            bench.evidence(*id).reversible(TOKEN).iter().map(|it| it.0.into()).collect();
        if parts.is_empty() { first(*id) } else { parts }
    };
    let [payments, trail] = [originals, trail].map(|it| it.iter().flat_map(whole).collect());
    let (value_date, overdraw) = (None, Vec::new());
    execute(bench, AdminAction::Reverse { token: TOKEN, payments, trail, value_date, overdraw })
}

fn execute(bench: &TestLedger, action: AdminAction) -> Operation {
    let evidence = bench.evidence_of(&action.reversed_transactions());
    let evidence = evidence.into_iter().map(|it| it.trimmed(&action.payments())).collect();
    Operation::Action { request: order(action, 0), evidence }
}

fn reversed(bench: &mut TestLedger, originals: &[TransactionId], trail: &[TransactionId]) -> Entry {
    let operation = reverse(bench, originals, trail);
    bench.run(&["bank"], vec![operation])
}

fn balances(bench: &TestLedger) -> [u128; 6] {
    NAMES.map(|name| bench.balance(name))
}

fn reversals(entry: &Entry) -> Vec<&ReversalRecord> {
    let of_reversal = entry.rows.iter().filter_map(|row| match &row.record {
        Record::Reversal(reversal) => Some(&**reversal),
        _ => None,
    });
    of_reversal.collect()
}

fn claims(entry: &Entry) -> Vec<&ClaimRecord> {
    let of_claim = entry.rows.iter().filter_map(|row| match &row.record {
        Record::Claim(claim) => Some(&**claim),
        _ => None,
    });
    of_claim.collect()
}

#[test]
fn payment_is_reversed_once_and_the_reversal_is_recorded() {
    let mut bench = bench(ClawbackPolicy::Refuse);
    let paid = bench.pay("ann", "bob", 30);
    let entry = reversed(&mut bench, &[paid], &[]);
    assert_eq!(entry.result, ResultCode::Ok);
    assert_eq!(balances(&bench), [0, 100, 0, 0, 0, 0]);
    let [record] = reversals(&entry)[..] else { panic!("one record") };
    assert_eq!(record.original, paid);
    let moves: Vec<(WalletId, u128, u128)> =
        record.moves.iter().map(|part| (part.wallet, part.taken.0, part.given.0)).collect();
    let mut expected = [(bench.wallet("ann"), 0, 30), (bench.wallet("bob"), 30, 0)];
    expected.sort_unstable();
    assert_eq!(moves, expected);
    let evidence = bench.evidence(paid);
    assert_eq!(record.original_record, Record::Transaction(evidence.record.clone().into()).hash());
    let again = reversed(&mut bench, &[paid], &[]);
    assert_eq!(again.result, ResultCode::AlreadyReversed);
    let of_reversal = reversed(&mut bench, &[entry.record.id], &[]);
    assert_eq!(of_reversal.result, ResultCode::NotReversible);
}

#[test]
fn reversing_a_series_moves_money_from_its_end_to_its_start() {
    let mut bench = bench(ClawbackPolicy::Refuse);
    let first = bench.pay("ann", "bob", 30);
    let second = bench.pay("bob", "cid", 30);
    assert_eq!(reversed(&mut bench, &[first], &[]).result, ResultCode::FundsMoved);
    let entry = reversed(&mut bench, &[second, first], &[]);
    assert_eq!(entry.result, ResultCode::Ok);
    assert_eq!(balances(&bench), [0, 100, 0, 0, 0, 0]);
    let touched = |name| {
        let wallet = bench.wallet(name);
        entry.rows.iter().any(|row| match &row.record {
            Record::WalletState(state) => state.wallet == wallet,
            _ => false,
        })
    };
    assert!(touched("ann") && touched("cid") && !touched("bob"), "the intermediary is not touched");
}

#[test]
fn irreversible_transactions_are_rejected() {
    let mut bench = bench(ClawbackPolicy::Refuse);
    let issued = bench.issue("bob", 5);
    assert_eq!(reversed(&mut bench, &[issued], &[]).result, ResultCode::NotReversible);
    let too_much = bench.transfer("bob", "cid", 6);
    let failed = bench.run(&["bob"], vec![too_much]);
    assert_eq!(failed.result, ResultCode::InsufficientFunds);
    let failed = reversed(&mut bench, &[failed.record.id], &[]);
    assert_eq!(failed.result, ResultCode::NotReversible);
    let there_and_back = vec![bench.transfer("bob", "cid", 5), bench.transfer("cid", "bob", 5)];
    let nothing = bench.run_ok(&["bob", "cid"], there_and_back);
    assert_eq!(reversed(&mut bench, &[nothing], &[]).result, ResultCode::Ok);
    assert_eq!(balances(&bench), [0, 100, 5, 0, 0, 0], "a circle moves nothing back");
    let paid = bench.pay("ann", "bob", 1);
    let with_trail = reversed(&mut bench, &[paid], &[nothing]);
    assert_eq!(with_trail.result, ResultCode::PolicyForbids);
    let operation = reverse(&bench, &[paid], &[]);
    let by_ann = bench.run(&["ann"], vec![operation]);
    assert_eq!(by_ann.result, ResultCode::NotHolder);
    let later = bench.pay("ann", "bob", 1);
    // Each transaction runs one millisecond after the previous one.
    bench.time_ms += WINDOW_MS;
    assert_eq!(reversed(&mut bench, &[later], &[]).result, ResultCode::ReversalTooLate);
    let last = bench.pay("ann", "bob", 1);
    bench.time_ms += WINDOW_MS - 1;
    assert_eq!(reversed(&mut bench, &[last], &[]).result, ResultCode::Ok);
}

#[test]
fn fees_come_back_with_the_payment() {
    let reversal = Some(ReversalRule { window_ms: WINDOW_MS, clawback: ClawbackPolicy::Refuse });
    // Wallet ids derive from the genesis, which does not include the token.
    let receiver = TestLedger::new(&NAMES, Policy::default()).wallet("eve");
    let fee = Some(Fee::new(Amount(2), 1_000, receiver));
    let mut bench = TestLedger::new(&NAMES, Policy { reversal, fee, ..Policy::default() });
    bench.issue("ann", 100);
    let paid = bench.pay("ann", "bob", 40);
    assert_eq!(balances(&bench), [0, 54, 40, 0, 0, 6]);
    assert_eq!(reversed(&mut bench, &[paid], &[]).result, ResultCode::Ok);
    assert_eq!(balances(&bench), [0, 100, 0, 0, 0, 0]);
}

#[test]
fn claims_are_created_and_settled() {
    let mut bench = bench(ClawbackPolicy::Claim);
    let paid = bench.pay("ann", "bob", 30);
    bench.pay("bob", "cid", 20);
    let entry = reversed(&mut bench, &[paid], &[]);
    assert_eq!(entry.result, ResultCode::Ok);
    assert_eq!(balances(&bench), [0, 80, 0, 20, 0, 0]);
    let [claim] = claims(&entry)[..] else { panic!("one claim") };
    assert_eq!((claim.debtor, claim.creditor), (bench.wallet("bob"), bench.wallet("ann")));
    assert_eq!((claim.amount, claim.paid), (Amount(20), Amount(0)));
    let settle = |claim| vec![Operation::SettleClaim { claim }];
    let id = claim.id;
    assert_eq!(bench.run(&["eve"], settle(id)).result, ResultCode::NothingToPay);
    let unknown = ClaimId([9; 16]);
    assert_eq!(bench.run(&["eve"], settle(unknown)).result, ResultCode::UnknownClaim);
    bench.pay("cid", "bob", 15);
    let transfer = bench.transfer("bob", "cid", 1);
    assert_eq!(bench.run(&["bob"], vec![transfer]).result, ResultCode::ClaimOpen);
    let first = bench.run_ok(&["eve"], settle(id));
    assert_eq!(balances(&bench), [0, 95, 0, 5, 0, 0]);
    bench.pay("ann", "bob", 7);
    bench.run_ok(&["eve"], settle(id));
    assert_eq!(balances(&bench), [0, 93, 2, 5, 0, 0]);
    assert_eq!(bench.run(&["eve"], settle(id)).result, ResultCode::ClaimSettled);
    bench.pay("bob", "cid", 2);
    assert_eq!(reversed(&mut bench, &[first], &[]).result, ResultCode::NotReversible);
}

#[test]
fn the_money_is_followed() {
    let mut bench = bench(ClawbackPolicy::Follow);
    let unrelated = bench.pay("ann", "cid", 1);
    bench.pay("cid", "ann", 1);
    bench.issue("bob", 5);
    let early = bench.pay("bob", "dee", 5);
    let paid = bench.pay("ann", "bob", 30);
    let on = bench.pay("bob", "cid", 20);
    let further = bench.pay("cid", "dee", 15);
    assert_eq!(reversed(&mut bench, &[paid], &[]).result, ResultCode::FundsMoved);
    assert_eq!(reversed(&mut bench, &[paid], &[on]).result, ResultCode::FundsMoved);
    for trail in [&[unrelated, on][..], &[early, on], &[further]] {
        let entry = reversed(&mut bench, &[paid], trail);
        assert_eq!(entry.result, ResultCode::FundsMoved, "{trail:?}");
    }
    let entry = reversed(&mut bench, &[paid], &[further, early, on]);
    assert_eq!(entry.result, ResultCode::Ok);
    assert_eq!(balances(&bench), [0, 100, 0, 0, 5, 0]);
    let taken = |it: &&ReversalRecord| (it.original, it.moves.iter().map(|it| it.taken.0).sum());
    let taken: Vec<(_, u128)> = reversals(&entry).iter().map(taken).collect();
    assert_eq!(taken, [(paid, 30), (on, 20), (further, 15)]);
    assert_eq!(reversed(&mut bench, &[on], &[]).result, ResultCode::AlreadyReversed);
}

#[test]
fn only_money_received_before_a_payment_is_followed() {
    let mut bench = bench(ClawbackPolicy::Follow);
    bench.issue("bob", 50);
    let first = bench.pay("ann", "bob", 10);
    let on = bench.pay("bob", "cid", 60);
    let second = bench.pay("ann", "bob", 40);
    bench.pay("bob", "dee", 40);
    // Only 10 of the 60 came from Ann; the 40 arrived later and went to Dee.
    let entry = reversed(&mut bench, &[second, first], &[on]);
    assert_eq!(entry.result, ResultCode::FundsMoved);
    let entry = reversed(&mut bench, &[first], &[on]);
    assert_eq!(entry.result, ResultCode::Ok);
    assert_eq!(balances(&bench), [0, 60, 0, 50, 40, 0]);
}

#[test]
fn followed_money_may_have_returned_to_its_payer() {
    let mut bench = bench(ClawbackPolicy::Follow);
    let paid = bench.pay("ann", "bob", 30);
    let back = bench.pay("bob", "ann", 30);
    assert_eq!(reversed(&mut bench, &[paid], &[back]).result, ResultCode::Ok);
    assert_eq!(balances(&bench), [0, 100, 0, 0, 0, 0]);
}

#[test]
fn tampered_proof_is_rejected() {
    let mut bench = bench(ClawbackPolicy::Refuse);
    let other = bench.pay("ann", "bob", 7);
    let paid = bench.pay("ann", "bob", 30);
    let good = bench.evidence(paid);
    let other = bench.evidence(other);
    let action = || AdminAction::reversal(TOKEN, first(paid));
    type Change<'a> = &'a dyn Fn(&mut ReversalEvidence);
    let changes: [(&str, Change<'_>); 14] = [
        ("another block", &|evidence| evidence.header = other.header.clone()),
        ("a changed header", &|evidence| evidence.header.time_ms += 1),
        ("a future block", &|evidence| evidence.header.height = 1_000),
        ("another transaction", &|evidence| *evidence = other.clone()),
        ("a changed record", &|evidence| evidence.record.time_ms += 1),
        ("another position", &|evidence| evidence.record.position = 1),
        ("a changed result", &|evidence| evidence.receipt.result = ResultCode::PolicyForbids),
        ("a longer path", &|evidence| evidence.path.push(Hash::ZERO)),
        ("other states", &|evidence| evidence.states.clone_from(&other.states)),
        ("no states", &|evidence| evidence.states.clear()),
        ("another index", &|evidence| evidence.states[0].index += 1),
        ("a changed state", &|evidence| evidence.states[0].state.balance.0 += 1),
        ("a changed amount", &|evidence| evidence.states[0].postings[0].posting.amount.0 += 1),
        ("a surplus posting", &|evidence| {
            evidence.states[1].postings.extend(other.states[1].postings.clone())
        }),
    ];
    for (name, change) in changes {
        let mut evidence = good.clone();
        change(&mut evidence);
        let operation = Operation::Action { request: order(action(), 0), evidence: vec![evidence] };
        let entry = bench.run(&["bank"], vec![operation]);
        assert_eq!(entry.result, ResultCode::BadEvidence, "{name}");
    }
    for evidence in [vec![], vec![good.clone(), other]] {
        let operation = Operation::Action { request: order(action(), 0), evidence };
        assert_eq!(bench.run(&["bank"], vec![operation]).result, ResultCode::BadEvidence);
    }
    let operation = Operation::Action { request: order(action(), 0), evidence: vec![good] };
    assert_eq!(bench.run(&["bank"], vec![operation]).result, ResultCode::Ok);
}

#[test]
fn reversal_proof_is_supplied_with_the_final_approval() {
    let mut bench = bench(ClawbackPolicy::Refuse);
    let set_role = AdminAction::SetRole {
        token: TOKEN,
        grant: bench.grant(Role::Reverser, &["bank", "dee", "eve"], 2),
    };
    let operation = Operation::Action { request: order(set_role, 0), evidence: vec![] };
    bench.run_ok(&["bank"], vec![operation]);
    let paid = bench.pay("ann", "bob", 30);
    let action = AdminAction::reversal(TOKEN, first(paid));
    let expires_ms = bench.time_ms + 100;
    let proposed =
        |evidence| Operation::Action { request: order(action.clone(), expires_ms), evidence };
    let early = bench.evidence_of(&[paid]);
    let entry = bench.run(&["dee"], vec![proposed(early)]);
    assert_eq!(entry.result, ResultCode::BadEvidence);
    let entry = bench.run(&["ann", "dee"], vec![proposed(vec![])]);
    assert_eq!(entry.result, ResultCode::Ok);
    let record = action_of(&entry);
    assert_eq!(record.status, ActionStatus::Proposed);
    assert_eq!((record.maker, &record.approved_by), (bench.user("ann"), &vec![bench.user("dee")]));
    let approve = |evidence| vec![Operation::ApproveAction { action: record.id, evidence }];
    assert_eq!(bench.run(&["ann"], approve(vec![])).result, ResultCode::NotHolder);
    assert_eq!(bench.run(&["dee"], approve(vec![])).result, ResultCode::AlreadyAgreed);
    assert_eq!(bench.run(&["eve"], approve(vec![])).result, ResultCode::BadEvidence);
    let evidence = bench.evidence_of(&[paid]);
    let entry = bench.run(&["eve"], approve(evidence));
    assert_eq!(entry.result, ResultCode::Ok);
    assert_eq!(action_of(&entry).status, ActionStatus::Done);
    assert_eq!(action_of(&entry).links.version, 2);
    assert_eq!(balances(&bench), [0, 100, 0, 0, 0, 0]);
    assert_eq!(bench.run(&["bank"], approve(vec![])).result, ResultCode::ActionClosed);
}

#[test]
fn the_size_of_a_transaction_does_not_protect_its_payments() {
    use kanjo_types::transaction::OPERATIONS_MAX;
    let mut bench = bench(ClawbackPolicy::Refuse);
    bench.issue("ann", 20_000);
    let owner = bench.user("bob");
    let numbers = || 1..=OPERATIONS_MAX as u64;
    let opened = numbers().map(|number| Operation::CreateWallet { owner, number }).collect();
    bench.run_ok(&["bob"], opened);
    let chain = bench.ledger.chain();
    let pay = |number| Operation::Transfer {
        token: TOKEN,
        from: WalletId::derive(chain, bench.user("ann"), 0),
        to: WalletId::derive(chain, owner, number),
        amount: Amount(1),
        reference: String::new(),
    };
    let batch: Vec<Operation> = numbers().map(pay).collect();
    let transaction = bench.run_ok(&["ann"], batch);
    let one = execute(&bench, AdminAction::reversal(TOKEN, first(transaction)));
    assert!(kanjo_types::codec::to_bytes(&one).len() < 2_048, "one state proves one payment");
    bench.run_ok(&["bank"], vec![one]);
    let all = (0..).take(OPERATIONS_MAX).map(|posting| PaymentId { transaction, posting }.into());
    for section in all.collect::<Vec<_>>().chunks(REVERSED_PAYMENTS_MAX) {
        let undo = execute(&bench, AdminAction::reversal(TOKEN, section.to_vec()));
        bench.run_ok(&["bank"], vec![undo]);
    }
    assert_eq!(bench.balance("ann"), 20_100);
}
