//! The status, timeline and inherited label of payments and holds, and their lists.

use crate::access::Bank;
use crate::common::money::{self, EUR, LATER, action, assert_code, pay, reserve, signed};
use crate::common::{
    ManualClock, NOON, TestLedger, VSM, admin, client, get, submit_all, wait_until,
};
use crate::scene::order;
use kanjo_api::TokenRef;
use kanjo_api::journal::PaymentView;
use kanjo_api::payments::{PaymentQuery, PaymentStatus, PaymentStep};
use kanjo_auth::Scope;
use kanjo_client::Client;
use kanjo_types::money::AdminAction;
use kanjo_types::policy::{ClawbackPolicy, Policy, ReversalRule};
use kanjo_types::transaction::{Refund, Schedule};
use kanjo_types::{Amount, Operation, PaymentId, PendingId, ResultCode, TransactionId};
use std::sync::Arc;

fn start(clawback: ClawbackPolicy) -> (Bank, Arc<ManualClock>) {
    let (ledger, clock, node) = money::start(4);
    let bank = Bank { admin: admin(&ledger.data()), ledger, node };
    let reversal = Some(ReversalRule { window_ms: 86_400_000, clawback });
    let policy = Policy { reversal, ..money::policy(&bank.ledger) };
    money::create_token(&bank.ledger, &bank.admin, policy, Vec::new());
    (bank, clock)
}

fn run(bank: &Bank, author: usize, operations: Vec<Operation>) -> TransactionId {
    money::submit_ok(&bank.admin, &signed(&bank.ledger, author, operations))
}

fn refund(bank: &Bank, payee: usize, payment: PaymentId, amount: u128) -> PaymentId {
    let PaymentView { token, from: to, to: from, evidence, .. } =
        bank.admin.payment(payment).unwrap();
    let (amount, evidence) = (Amount(amount), hex::decode(evidence.unwrap()).unwrap());
    let reference = String::new();
    first(run(
        bank,
        payee,
        vec![Operation::Refund(Refund { payment, token, from, to, amount, reference, evidence })],
    ))
}

fn first(transaction: TransactionId) -> PaymentId {
    PaymentId { transaction, posting: 0 }
}

fn act(bank: &Bank, what: AdminAction, transactions: &[TransactionId]) -> TransactionId {
    let key = bank.key(&format!("k{}", bank.admin.status().unwrap().height), &[Scope::ReadAll], 0);
    let evidence = |id| {
        let path = format!("/v1/transactions/{id}/reversal-evidence");
        serde_json::from_value(bank.send(Some(&key), "GET", &path).json()).unwrap()
    };
    run(bank, 0, vec![action(what, transactions.iter().map(evidence).collect())])
}

fn reverse(bank: &Bank, original: TransactionId, trail: &[TransactionId]) -> TransactionId {
    let whole = |id: &TransactionId| -> Vec<_> {
        bank.admin.evidence(*id).unwrap().reversible(EUR).iter().map(|it| it.0.into()).collect()
    };
    let (payments, followed) = (whole(&original), trail.iter().flat_map(whole).collect());
    let (value_date, overdraw) = (None, Vec::new());
    let reverse =
        AdminAction::Reverse { token: EUR, payments, trail: followed, value_date, overdraw };
    act(bank, reverse, &[&[original], trail].concat())
}

fn story(status: PaymentStatus, timeline: &[PaymentStep]) -> String {
    let steps = timeline.iter().map(|it| format!("{} {}", it.kind.name(), it.amount));
    format!("{}: {}", status.name(), Vec::from_iter(steps).join(", "))
}

pub fn of_payment(client: &Client, id: PaymentId) -> String {
    let view = client.payment(id).unwrap();
    story(view.status, &view.timeline)
}

pub fn of_hold(client: &Client, id: PendingId) -> String {
    let view = client.hold(id).unwrap();
    story(view.status, &view.timeline)
}

/// Returns the amounts in all pages of a list.
pub fn amounts(client: &Client, query: &PaymentQuery) -> Vec<u128> {
    let (mut query, mut all) = (query.clone(), Vec::new());
    loop {
        let page = client.payments(&query).unwrap();
        assert!(page.payments.len() <= query.limit.unwrap_or(50));
        all.extend(page.payments.iter().map(|it| it.amount.0));
        let Some(cursor) = page.next_cursor else { return all };
        query.cursor = Some(cursor);
    }
}

pub fn with_status(status: PaymentStatus) -> PaymentQuery {
    PaymentQuery { status: Some(status), limit: Some(1), ..PaymentQuery::default() }
}

#[test]
fn an_order_keeps_its_label_and_shows_every_step_to_those_who_may_read_them() {
    let (bank, _) = start(ClawbackPolicy::Claim);
    let (ledger, all) = (&bank.ledger, &bank.admin);
    let placed = run(&bank, 1, vec![reserve(ledger, EUR, 1, 2, 500, LATER), order(0, "order")]);
    let hold = PendingId::derive(placed, 0, 0);
    assert_eq!(of_hold(all, hold), "held: held 500");
    let captured = run(
        &bank,
        2,
        vec![Operation::Post { pending: hold, amount: Some(Amount(300)), keep_rest: false }],
    );
    let payment = all.payment(captured).unwrap().id;
    assert_eq!(of_payment(all, payment), "captured: held 500, captured 300");
    let refunded = refund(&bank, 2, payment, 100);
    assert_eq!(all.payment(payment).unwrap().status, PaymentStatus::PartlyRefunded);
    act(&bank, money::partial_reversal(EUR, payment, 50), &[captured]);
    assert_eq!(all.payment(payment).unwrap().status, PaymentStatus::PartlyReversed);
    // The payee gets back what it had refunded, so that part of the payment stands again.
    reverse(&bank, refunded.transaction, &[]);
    assert_eq!(of_payment(all, refunded), "reversed: paid 100, reversed 100");
    let steps = "refunded 100, reversed 50, refund_reversed 100";
    assert_eq!(
        of_hold(all, hold),
        format!("partly_reversed: held 500, captured 300, released 200, {steps}")
    );
    let expected = format!("partly_reversed: held 500, captured 300, {steps}");
    let [payer, payee, stranger] = [1, 2, 3]
        .map(|user| bank.client(Some(&bank.key(&format!("user{user}"), &[Scope::ReadOwn], user))));
    for (client, wallet, sees_label) in [(all, 2, true), (&payer, 1, true), (&payee, 2, false)] {
        assert_eq!(of_payment(client, payment), expected);
        let wallet = ledger.wallets[wallet];
        let entries = client.journal(wallet, &TokenRef::Number(EUR), None, 50).unwrap().entries;
        let views = [client.payment(payment).unwrap().label, client.hold(hold).unwrap().label];
        let of_capture = client.transaction(captured).unwrap().entries;
        assert!(entries.len() >= 5 && !of_capture.is_empty());
        for found in entries.into_iter().skip(1).chain(of_capture).map(|it| it.label).chain(views) {
            let found = found.map(|it| (it.external_id.unwrap(), it.metadata.len()));
            assert_eq!(found, sees_label.then(|| ("order".to_owned(), 1)));
        }
        let query =
            PaymentQuery { wallet: Some(wallet), ..with_status(PaymentStatus::PartlyReversed) };
        assert_eq!(amounts(client, &query), [300]);
        assert_eq!(client.holds(&query).unwrap().holds[0].payments, [payment]);
    }
    let of_payer = PaymentQuery { wallet: Some(ledger.wallets[1]), ..PaymentQuery::default() };
    assert!(stranger.hold(hold).unwrap_err().is_not_found());
    for (query, code) in [(of_payer, "unknown_wallet"), (PaymentQuery::default(), "forbidden")] {
        assert_eq!(stranger.payments(&query).unwrap_err().code(), Some(code));
        assert_eq!(stranger.holds(&query).unwrap_err().code(), Some(code));
    }
    reverse(&bank, captured, &[]);
    let expected = format!("reversed: held 500, captured 300, {steps}, reversed 250");
    assert_eq!(of_payment(all, payment), expected);
}

#[test]
fn a_reversal_reaches_each_line_of_a_payroll_and_the_payments_that_it_followed() {
    let (bank, _) = start(ClawbackPolicy::Follow);
    let (ledger, all) = (&bank.ledger, &bank.admin);
    let lines = [pay(ledger, EUR, 1, 2, 5_000), pay(ledger, EUR, 1, 3, 70)];
    let payroll = run(&bank, 1, [lines, [order(0, "two"), order(1, "three")]].concat());
    let second = PaymentId { transaction: payroll, posting: 2 };
    refund(&bank, 3, second, 70);
    // With the fee, this leaves 2,879 of the 5,000.
    let onward = run(&bank, 2, vec![pay(ledger, EUR, 2, 3, 12_000)]);
    let reversal = reverse(&bank, payroll, &[onward]);
    assert_eq!(of_payment(all, first(payroll)), "reversed: paid 5000, reversed 5000");
    assert_eq!(of_payment(all, second), "refunded: paid 70, refunded 70");
    let entries = all.transaction(reversal).unwrap().entries;
    let of = |wallet| entries.iter().find(|it| it.wallet == Some(ledger.wallets[wallet])).unwrap();
    let followed = all.payment(onward).unwrap();
    assert_eq!((followed.status, followed.reversed), (PaymentStatus::PartlyReversed, of(3).amount));
    assert_eq!(followed.refundable.0, 12_000 - followed.reversed.0);
    // The other order was refunded, so what comes from the first payee undoes only this one.
    let lines = entries.iter().filter(|it| it.posting == of(2).posting);
    let ids: Vec<_> = lines.map(|it| it.label.clone().and_then(|it| it.external_id)).collect();
    assert_eq!(ids, [(); 2].map(|()| Some("two".to_owned())));
    assert_eq!(amounts(all, &with_status(PaymentStatus::Reversed)), [5_000]);
    assert_eq!(amounts(all, &with_status(PaymentStatus::PartlyReversed)), [12_000]);
}

#[test]
fn failures_have_their_reason_and_holds_their_end() {
    let (bank, clock) = start(ClawbackPolicy::Claim);
    let (ledger, all) = (&bank.ledger, &bank.admin);
    let fail = |author, operations| money::send(all, &signed(ledger, author, operations)).1;
    let declined = fail(1, vec![pay(ledger, EUR, 1, 2, 20_000), order(0, "order")]);
    fail(1, vec![reserve(ledger, EUR, 1, 2, 30_000, LATER)]);
    let forged = fail(3, vec![pay(ledger, EUR, 1, 2, 5)]);
    let view = all.payment(declined).unwrap();
    assert_eq!((view.failure, view.evidence), (Some(ResultCode::InsufficientFunds), None));
    assert_eq!(of_payment(all, first(declined)), "failed: failed 20000");
    let [released, expired] = [(7, LATER), (8, NOON + 1_000)].map(|(amount, until)| {
        PendingId::derive(run(&bank, 1, vec![reserve(ledger, EUR, 1, 2, amount, until)]), 0, 0)
    });
    run(&bank, 2, vec![Operation::Void { pending: released }]);
    let mut standing_order = money::schedule(ledger, EUR, 1, 2, NOON + 1_000, 2);
    if let Operation::Schedule(Schedule { amount, .. }) = &mut standing_order {
        *amount = Amount(40_000);
    }
    run(&bank, 1, vec![standing_order, reserve(ledger, EUR, 1, 2, 9, LATER)]);
    clock.set(NOON + 2_000);
    let payer = bank.client(Some(&bank.key("payer", &[Scope::ReadOwn], 1)));
    let failed =
        PaymentQuery { wallet: Some(ledger.wallets[1]), ..with_status(PaymentStatus::Failed) };
    wait_until("the timers have run", || {
        amounts(&payer, &failed).len() == 3 && all.hold(expired).unwrap().timeline.len() == 2
    });
    assert_eq!(amounts(&payer, &failed), [40_000, 30_000, 20_000]);
    assert!(payer.payment(forged).unwrap_err().is_not_found());
    assert_eq!(amounts(all, &with_status(PaymentStatus::Failed)), [40_000, 30_000, 20_000]);
    let by_order = PaymentQuery { external_id: Some("order".to_owned()), ..failed };
    assert_eq!(amounts(&payer, &by_order), [20_000]);
    assert_eq!(all.find_payment(ledger.users[1], "order").unwrap().payments, []);
    assert_eq!(amounts(all, &PaymentQuery::default()), [0; 0]);

    assert_eq!(of_hold(all, released), "released: held 7, released 7");
    assert_eq!(of_hold(all, expired), "expired: held 8, expired 8");
    use PaymentStatus::{Expired, Held, Released};
    for (status, amount) in [(Held, 9), (Expired, 8), (Released, 7)] {
        let page = all.holds(&with_status(status)).unwrap();
        assert_eq!((page.holds[0].amount.0, page.next_cursor), (amount, None));
    }
}

#[test]
fn lists_equal_a_filter_over_all_payments_whatever_the_page_size() {
    let (bank, clock) = start(ClawbackPolicy::Claim);
    let (ledger, all) = (&bank.ledger, &bank.admin);
    // Each amount is unique. Wallet 1 gets more than two strides of versions in VSM.
    let terms =
        |amount: u128| (if amount.is_multiple_of(9) { EUR } else { VSM }, 2 + amount as usize % 2);
    for second in 0..3 {
        clock.set(NOON + 1_000 * second as u64);
        let one = |amount| pay(ledger, terms(amount).0, 1, terms(amount).1, amount);
        let pairs = (0..70).map(|number| 140 * second + 2 * number + 1);
        submit_all(
            all,
            &Vec::from_iter(pairs.map(|it| signed(ledger, 1, vec![one(it), one(it + 1)]))),
        );
    }
    let newest_first = amounts(all, &PaymentQuery { limit: Some(256), ..PaymentQuery::default() });
    assert_eq!(newest_first.len(), 420);
    let expected = |test: &dyn Fn(u128) -> bool| {
        Vec::from_iter(newest_first.iter().copied().filter(|it| test(*it)))
    };
    for wallet in [None, Some(1), Some(2)] {
        let is_own = |amount| wallet != Some(2) || terms(amount).1 == 2;
        let wallet = wallet.map(|it| ledger.wallets[it]);
        let query = PaymentQuery { wallet, limit: Some(33), ..PaymentQuery::default() };
        assert_eq!(amounts(all, &query), expected(&is_own));
        let period =
            PaymentQuery { from_ms: Some(NOON + 1), to_ms: Some(NOON + 2_000), ..query.clone() };
        assert_eq!(amounts(all, &period), expected(&|it| is_own(it) && (141..=280).contains(&it)));
        let (min_amount, max_amount) = (Some(Amount(18)), Some(Amount(45)));
        let sums =
            PaymentQuery { token: Some(TokenRef::Number(EUR)), min_amount, max_amount, ..query };
        assert_eq!(
            amounts(all, &sums),
            expected(&|it| is_own(it) && [18, 27, 36, 45].contains(&it))
        );
    }
}

#[test]
fn a_page_examines_a_bounded_number_of_payments() {
    let (ledger, _clock, node) = money::start(2);
    money::submit_ok(&client(&node), &signed(&ledger, 0, vec![pay(&ledger, VSM, 0, 1, 2)]));
    let batch = |_| signed(&ledger, 0, vec![pay(&ledger, VSM, 0, 1, 1); 100]);
    submit_all(&client(&node), &Vec::from_iter((0..45).map(batch)));
    for wallet in [None, Some(ledger.wallets[0])] {
        let (token, min_amount) = (Some(TokenRef::Number(VSM)), Some(Amount(2)));
        let query = PaymentQuery { wallet, token, min_amount, ..PaymentQuery::default() };
        assert_eq!(client(&node).payments(&query).unwrap().payments, []);
        assert_eq!(amounts(&client(&node), &query), [2]);
    }
}

#[test]
fn a_capture_of_a_pruned_hold_says_what_it_lacks() {
    let ledger = TestLedger::new(4);
    let submit = |node: &kanjo_node::RunningNode, author: usize, operations: Vec<Operation>| {
        let draft = ledger.draft(author).operations(operations);
        money::submit_ok(&client(node), &draft.sign(&crate::common::key(author as u64)).unwrap())
    };
    let (node, until) = (ledger.start(), kanjo_client::now_ms() + 86_400_000);
    let placed = submit(&node, 2, vec![reserve(&ledger, VSM, 2, 3, 5, until), order(0, "order")]);
    node.stop().unwrap();
    crate::archive::prune(&ledger);
    let (node, hold) = (ledger.start(), PendingId::derive(placed, 0, 0));
    let all = client(&node);
    assert_eq!(
        (of_hold(&all, hold), all.hold(hold).unwrap().is_complete),
        ("held: ".to_owned(), false)
    );
    let captured =
        submit(&node, 3, vec![Operation::Post { pending: hold, amount: None, keep_rest: false }]);
    let view = all.payment(captured).unwrap();
    assert_eq!(story(view.status, &view.timeline), "captured: captured 5");
    assert_eq!((view.label, view.is_complete), (None, false));
    assert!(all.transaction(captured).unwrap().entries[0].label_unavailable);
    for list in
        ["payments?limit=256", "holds?limit=9", &format!("payments?wallet={}", ledger.wallets[3])]
    {
        let mut page = get(node.address(), &format!("/v1/{list}"));
        assert_eq!(page.status, 200, "{list}");
        while let Some(cursor) = page.json()["next_cursor"].as_str() {
            page = get(node.address(), &format!("/v1/{list}&cursor={cursor}"));
        }
        assert_code(&page, 410, "dropped");
    }
}
