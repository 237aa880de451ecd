//! The journal over HTTP: entries, statements and their proofs, payments, and the trial balance.

use crate::access::Bank;
use crate::common::money::{
    self, EUR, FUNDS, LATER, assert_code, pay, proven, read, reserve, signed, submit_ok,
};
use crate::common::{GENESIS_BALANCE, NOON, TestLedger, VSM, client, get, submit_all};
use kanjo_api::TokenRef;
use kanjo_api::books::{TrialBalance, TrialBalanceQuery};
use kanjo_api::journal::{AccountKind, JournalEntry, JournalPage, Statement};
use kanjo_auth::Scope;
use kanjo_node::RunningNode;
use kanjo_proof::{Fact, VerifiedStatement};
use kanjo_types::label::LabelTarget;
use kanjo_types::transaction::Refund;
use kanjo_types::{Amount, Operation, PaymentId, PendingId, TransactionId};

/// Midnight in Tokyo between 15 and 16 January 2027.
const MIDNIGHT: u64 = NOON + 7 * 3_600_000;

fn label(target: LabelTarget, external_id: Option<&str>, category: &str) -> Operation {
    let (external_id, category) = (external_id.map(str::to_owned), Some(category.to_owned()));
    Operation::Label { target, external_id, category, metadata: [("a".into(), "b".into())].into() }
}

fn describe(entry: &JournalEntry) -> String {
    let (kind, account, side) = (entry.kind.name(), entry.account.name(), entry.direction.name());
    let (balance, reserved) = (entry.balance.unwrap(), entry.reserved.unwrap());
    format!("{kind} {account} {side} {} = {balance} + {reserved}", entry.amount)
}

/// Reads all pages of the statement at `path`, and checks that they join up.
fn pages(node: &RunningNode, path: &str) -> Vec<Statement> {
    let mut pages = vec![read::<Statement>(node.address(), path)];
    while let Some(cursor) = pages.last().unwrap().next_cursor.clone() {
        let (page, last) = (
            read::<Statement>(node.address(), &format!("{path}&cursor={cursor}")),
            pages.last().unwrap(),
        );
        assert_eq!(
            (page.opening_booked, page.opening_reserved, page.opening_available),
            (last.closing_booked, last.closing_reserved, last.closing_available)
        );
        assert_eq!(
            page.opening_booked.gain() + page.total_credits.0 - page.total_debits.0,
            page.closing_booked.gain()
        );
        assert!(!last.is_final);
        pages.push(page);
    }
    pages
}

fn proven_pages(ledger: &TestLedger, node: &RunningNode, path: &str) -> Vec<VerifiedStatement> {
    let page = |after: String| match proven(
        ledger,
        node.address(),
        &format!("/v1/proofs{}{after}", &path[3..]),
    ) {
        Fact::Statement(statement) => *statement,
        other => panic!("{other:?}"),
    };
    let next = |last: &VerifiedStatement| last.next.map(|next| page(format!("&after={next}")));
    std::iter::successors(Some(page(String::new())), next).collect()
}

#[test]
fn a_hold_its_capture_and_a_refund_are_entries_with_running_balances() {
    let (ledger, _clock, node) = money::start(3);
    let client = client(&node);
    money::create_token(&ledger, &client, money::policy(&ledger), Vec::new());
    let hold = vec![
        reserve(&ledger, EUR, 1, 2, 500, LATER),
        label(LabelTarget::Operation(0), Some("order 1"), "food"),
    ];
    let held = submit_ok(&client, &signed(&ledger, 1, hold));
    let search = || client.find_payment(ledger.users[1], "order 1").unwrap();
    assert_eq!((search().transaction_id, search().payments), (Some(held), Vec::new()));
    let post = Operation::Post {
        pending: PendingId::derive(held, 0, 0),
        amount: Some(Amount(300)),
        keep_rest: false,
    };
    let payment = client.payment(submit_ok(&client, &signed(&ledger, 2, vec![post]))).unwrap();
    let refund = Operation::Refund(Refund {
        payment: payment.id,
        token: EUR,
        from: payment.to,
        to: payment.from,
        amount: Amount(100),
        reference: "=1+1".to_owned(),
        evidence: hex::decode(payment.evidence.as_ref().unwrap()).unwrap(),
    });
    let refunded = submit_ok(&client, &signed(&ledger, 2, vec![refund]));

    let [found] = &search().payments[..] else { panic!("one payment") };
    assert_eq!(
        (found.id, found.amount.0, found.fee.0, found.refunded.0),
        (payment.id, 300, 4, 100)
    );
    assert_eq!(
        (&found.evidence, found.label.as_ref().unwrap().category.as_deref()),
        (&payment.evidence, Some("food"))
    );
    assert_eq!(client.payment(refunded).unwrap().kind.name(), "refund");

    let path = format!("/v1/wallets/{}/statement?token=EUR", ledger.wallets[1]);
    let entries =
        client.journal(ledger.wallets[1], &TokenRef::Number(EUR), None, 50).unwrap().entries;
    let expected = [
        "issue balance credit 10000 = 10000 + 0",
        "hold balance debit 506 = 9494 + 0",
        "hold reserved credit 506 = 9494 + 506",
        "release reserved debit 202 = 9494 + 304",
        "release balance credit 202 = 9696 + 304",
        "capture reserved debit 300 = 9696 + 4",
        "fee reserved debit 4 = 9696 + 0",
        "refund balance credit 100 = 9796 + 0",
    ];
    assert_eq!(entries.iter().map(describe).collect::<Vec<_>>(), expected);
    assert_eq!(
        (entries[5].payment_id, entries[7].refunded_payment),
        (Some(payment.id), Some(payment.id))
    );
    let booked: Vec<u128> = entries.iter().map(|it| it.booked.unwrap().gain()).collect();
    assert_eq!(booked, [10_000, 10_000, 10_000, 10_000, 10_000, 9_700, 9_696, 9_796]);
    let pick = |indexes: &[usize]| indexes.iter().map(|at| &entries[*at]).collect::<Vec<_>>();
    for limit in 1..=4 {
        let pages = pages(&node, &format!("{path}&limit={limit}"));
        let booked: Vec<_> = pages.iter().flat_map(|page| &page.entries).collect();
        let holds: Vec<_> = pages.iter().flat_map(|page| &page.hold_entries).collect();
        assert_eq!((booked, holds), (pick(&[0, 5, 6, 7]), pick(&[2, 4])));
    }
    assert_eq!(entries[2].label.as_ref().unwrap().external_id.as_deref(), Some("order 1"));
    submit_ok(&client, &signed(&ledger, 1, vec![reserve(&ledger, EUR, 1, 2, 100, LATER)]));
    let csv = get(node.address(), &format!("{path}&format=csv&time_zone=Asia/Tokyo")).text();
    let rows: Vec<&str> = csv.lines().collect();
    assert!(rows[3].contains(",capture,reserved,3.00,,97.00,0.04,EUR,"), "{csv}");
    assert!(
        rows[5].starts_with(
            "2027-01-15,2027-01-15T17:00:00.000+09:00,refund,balance,,1.00,97.96,0.00,EUR,"
        ),
        "{csv}"
    );
    assert!(rows[5].contains(",'=1+1,"), "{csv}");
    assert_eq!(rows[6], ",,closing,,,,97.96,1.02,EUR,,,,,,,,,96.94,");
    assert!(csv.starts_with("\u{feff}value_date,") && csv.ends_with("\r\n"), "{csv}");
    money::stop_and_audit(&ledger, node);
}

#[test]
fn long_statements_are_cut_at_local_midnight_and_equal_their_proofs() {
    let (ledger, clock, node) = money::start(2);
    let pay_often = |node: &RunningNode, transactions: u128, each: usize| {
        let one = |amount| signed(&ledger, 0, vec![pay(&ledger, VSM, 0, 1, amount % 7 + 1); each]);
        submit_all(&client(node), &(0..transactions).map(one).collect::<Vec<_>>());
    };
    // With the genesis, the first day ends with version 128, which is indexed.
    clock.set(MIDNIGHT - 1);
    pay_often(&node, 127, 1);
    clock.set(MIDNIGHT);
    pay_often(&node, 150, 8);
    let path = |dates: &str| {
        format!("/v1/wallets/{}/statement?time_zone=Asia/Tokyo&{dates}", ledger.wallets[1])
    };
    let check = |node: &RunningNode, dates: &str, (count, is_final): (usize, bool)| {
        let (plain, proofs) =
            (pages(node, &path(dates)), proven_pages(&ledger, node, &path(dates)));
        let (first, last) = (plain.first().unwrap(), plain.last().unwrap());
        let proven = (
            proofs[0].opening.balance,
            proofs.last().unwrap().closing.balance,
            proofs.last().unwrap().is_final,
        );
        assert_eq!((first.opening_booked, last.closing_booked, last.is_final), proven, "{dates}");
        let entries: Vec<_> = plain
            .iter()
            .flat_map(|page| &page.entries)
            .map(|it| (it.transaction_id, it.posting, it.balance))
            .collect();
        let lines = proofs.iter().flat_map(|page| &page.lines);
        assert!(
            lines
                .map(|it| (it.transaction, it.number, it.after.map(|it| it.balance)))
                .eq(entries.clone()),
            "{dates}"
        );
        assert_eq!(
            (entries.len(), last.is_final, proofs.len()),
            (count, is_final, 1 + count / 1_000),
            "{dates}"
        );
        last.closing_booked.gain()
    };
    let closing = check(&node, "from=2027-01-16", (1_200, false));
    assert_eq!(closing, ledger.balances(&client(&node))[1]);
    check(&node, "from=2027-01-15&to=2027-01-15", (127, true));
    assert_eq!(check(&node, "from=2027-01-14&to=2027-01-14", (0, true)), GENESIS_BALANCE);
    assert_eq!(check(&node, "to=1999-12-31", (0, true)), 0);
    assert_eq!(check(&node, "from=2027-01-17", (0, false)), closing);
    money::create_token(&ledger, &client(&node), money::policy(&ledger), Vec::new());
    let unused = format!("/v1/wallets/{}/statement?token=EUR", ledger.wallets[0]);
    assert_eq!(pages(&node, &unused)[0].entries, []);
    assert_eq!(proven_pages(&ledger, &node, &unused)[0].lines, []);
    money::stop_and_audit(&ledger, node);
    let node = ledger.start_with_clock(clock);
    check(&node, "token=1", (1_328, false));
    for (dates, field) in [
        ("from=2027-01-16&to=2027-01-15", "to"),
        ("from=16.1.2027", "from"),
        ("cursor=999.0", "cursor"),
        ("from=2027-01-16&cursor=5.0", "cursor"),
        ("to=2027-01-15&cursor=200.0", "cursor"),
    ] {
        let refused = get(node.address(), &path(dates));
        assert_eq!((refused.status, refused.field().as_str()), (400, field), "{dates}");
    }
}

#[test]
fn a_customer_reads_its_own_line_of_a_payroll_and_no_other() {
    let bank = Bank::start();
    let (ledger, wallets) = (&bank.ledger, &bank.ledger.wallets);
    let payroll = vec![
        ledger.transfer(0, 1, 5),
        ledger.transfer(0, 2, 7),
        label(LabelTarget::Operation(0), Some("x"), "pay"),
    ];
    let transaction: TransactionId = bank.run(0, payroll);
    let [payer, payee] =
        [0, 1].map(|user| bank.key(&format!("user{user}"), &[Scope::ReadOwn], user));
    let search = || bank.admin.find_payment(ledger.users[0], "x").unwrap().transaction_id;
    let anywhere = |key| bank.send(Some(key), "GET", "/v1/payments?external_id=x");
    let auditor = bank.key("auditor", &[Scope::ReadAll], 3);
    assert_eq!(anywhere(&auditor).json()["transaction_id"], transaction.to_string());
    let later = bank
        .run(3, vec![ledger.transfer(3, 2, 1), label(LabelTarget::Operation(0), Some("x"), "pay")]);
    assert_eq!((anywhere(&auditor).field().as_str(), search()), ("namespace", Some(transaction)));
    let (own, other) =
        (PaymentId { transaction, posting: 0 }, PaymentId { transaction, posting: 1 });
    let send = |key, path: String| bank.send(Some(key), "GET", &path);

    let entries = bank.client(Some(&payee)).transaction(transaction).unwrap().entries;
    assert_eq!(
        entries.iter().map(|it| (it.wallet, it.label.is_some())).collect::<Vec<_>>(),
        [(Some(wallets[1]), false)]
    );
    assert_eq!(bank.admin.transaction(transaction).unwrap().entries.len(), 4);
    let page: JournalPage =
        serde_json::from_slice(&send(&payee, format!("/v1/wallets/{}/journal", wallets[1])).body)
            .unwrap();
    assert_eq!(page.entries[1..], entries);
    let proof = send(&payee, format!("/v1/proofs/wallets/{}/statement", wallets[1]));
    assert_eq!(proof.status, 200);
    assert!(!proof.text().contains(&wallets[2].to_string()) && !proof.text().contains("spent"));
    for path in ["wallets/{}/journal", "wallets/{}/statement", "proofs/wallets/{}/statement"] {
        assert_code(
            &send(&payee, format!("/v1/{}", path.replace("{}", &wallets[0].to_string()))),
            404,
            "unknown_wallet",
        );
    }
    assert_code(&send(&payee, format!("/v1/payments/{other}")), 404, "unknown_payment");
    assert!(bank.client(Some(&payee)).payment(own).unwrap().evidence.is_some());
    let later_payer = bank.key("later", &[Scope::ReadOwn], 3);
    assert_eq!(
        bank.client(Some(&later_payer)).payment(later).unwrap().evidence,
        None,
        "it shows the payee's balance"
    );
    assert_eq!(send(&payer, format!("/v1/payments/{transaction}")).status, 400, "which payment?");
    assert_eq!(
        send(&payer, "/v1/payments?external_id=x".to_owned()).json()["payments"][0]["id"],
        own.to_string()
    );
    assert_eq!(
        bank.client(Some(&payee)).find_payment(ledger.users[0], "x").unwrap().transaction_id,
        None
    );
}

#[test]
fn the_trial_balance_sums_accounts_by_category() {
    let (ledger, _clock, node) = money::start(4);
    let client = client(&node);
    money::create_token(&ledger, &client, money::policy(&ledger), Vec::new());
    for (user, wallet_category) in [(1, None), (2, Some("merchant"))] {
        let of_wallet =
            wallet_category.map(|it| label(LabelTarget::Wallet(ledger.wallets[user]), None, it));
        let labels = of_wallet.into_iter().chain([label(
            LabelTarget::User(ledger.users[user]),
            None,
            "customer",
        )]);
        submit_ok(&client, &signed(&ledger, user, labels.collect()));
    }
    submit_ok(
        &client,
        &signed(
            &ledger,
            1,
            vec![reserve(&ledger, EUR, 1, 2, 100, LATER), pay(&ledger, EUR, 1, 2, 200)],
        ),
    );
    let trial = client
        .trial_balance(&TrialBalanceQuery { token: "EUR".parse().unwrap(), ..Default::default() })
        .unwrap();
    let lines: Vec<_> = trial
        .lines
        .iter()
        .map(|it| (it.account, it.category.as_deref(), it.accounts, it.debit.0, it.credit.0))
        .collect();
    let expected = [
        (AccountKind::Balance, None, 2, 0, FUNDS + 3),
        (AccountKind::Balance, Some("customer"), 1, 0, FUNDS - 305),
        (AccountKind::Balance, Some("merchant"), 1, 0, FUNDS + 200),
        (AccountKind::Reserved, Some("customer"), 1, 0, 102),
        (AccountKind::Issuance, None, 1, 3 * FUNDS, 0),
    ];
    assert_eq!(
        (lines.as_slice(), trial.total_debit.0, trial.total_credit.0),
        (&expected[..], 3 * FUNDS, 3 * FUNDS)
    );
}

#[test]
fn the_trial_balance_is_that_of_one_height_while_money_moves() {
    let ledger = TestLedger::new(16);
    let node = ledger.start();
    let trials: Vec<TrialBalance> = std::thread::scope(|scope| {
        let issuer = scope.spawn(|| {
            for round in 0..60 {
                let issue = Operation::Issue {
                    token: VSM,
                    to: ledger.wallets[round % 16],
                    amount: Amount(1),
                };
                let operations = vec![issue, ledger.transfer(0, 1 + round % 15, 3)];
                submit_ok(&client(&node), &ledger.sign(0, operations));
            }
        });
        let client = client(&node);
        std::iter::from_fn(|| {
            (!issuer.is_finished()).then(|| client.trial_balance(&Default::default()).unwrap())
        })
        .collect()
    });
    for trial in trials {
        // Every block issued one unit.
        let supply = 16 * GENESIS_BALANCE + u128::from(trial.height);
        assert_eq!((trial.total_debit.0, trial.total_credit.0), (supply, supply));
    }
}
