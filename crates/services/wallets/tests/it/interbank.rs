//! Payments between banks: the manager shows each once, in the token of its own wallet.

use crate::rig::{App, Ledger, Manager, Recorder, User, assert_includes, each, funding, parse};
use crate::rig::{reversible, start, with};
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::money::{AdminAction, PaymentPart, Role};
use kanjo_types::transaction::Refund;
use kanjo_types::{Amount, Operation, PaymentId, Policy, ResultCode, WalletId};
use serde_json::{Value, json};

/// Makes the tokens those of two banks, which may owe each other up to `limit`.
fn agree(ledger: &Ledger, banks: [&str; 2], settlement_token: &str, limit: Amount) {
    let ([a, b], owner) = (banks.map(|it| ledger.token(it).id), ledger.operator.id);
    let (settlement_token, mode) = (ledger.token(settlement_token).id, SettlementMode::Netting);
    for (number, token, other) in [(1, a, b), (2, b, a)] {
        let wallet = WalletId::derive(ledger.genesis.chain_id(), owner, number);
        let terms = InterbankTerms { enabled: true, limit, settlement_token, wallet, mode };
        ledger.operate(Operation::CreateWallet { owner, number });
        ledger.operate(Operation::SetInterbankTerms { token, other, terms });
    }
}

/// Creates a stranger at the bank of a token.
fn customer_of(ledger: &Ledger, symbol: &str) -> User {
    ledger.stranger_at(Some(ledger.token(symbol).id))
}

fn transfer(ledger: &Ledger, from: &User, to: WalletId, symbol: &str, amount: Amount) -> Operation {
    let (token, from) = (ledger.token(symbol).id, from.wallet);
    Operation::Transfer { token, from, to, amount, reference: String::new() }
}

/// Has a stranger pay, and returns the id of the payee's leg.
fn pay(ledger: &Ledger, from: &User, to: WalletId, symbol: &str, amount: Amount) -> PaymentId {
    let transaction = ledger.submit(from, [transfer(ledger, from, to, symbol, amount)]);
    PaymentId { transaction, posting: 0 }
}

#[test]
fn a_payment_to_another_bank_is_one_payment_in_the_customers_token_and_can_be_refunded() {
    let (ledger, manager, app) = start();
    for symbol in ["BJPY", "RJPY"] {
        ledger.create_token(symbol, 0, Policy::default());
    }
    agree(&ledger, ["JPY", "BJPY"], "RJPY", Amount(500));
    let bob = json!(customer_of(&ledger, "BJPY").wallet);
    let to = |payee: Value, amount: &str| json!({ "from": "alice", "to": payee, "token": "JPY", "amount": amount });
    let name = || app.post("bank", "", json!({ "wallet": "shop", "tokens": ["BJPY"] }));
    name().is(422, "bank_consent_needed");
    ledger.set_role("BJPY", Role::Approver, &[manager.user]);
    let named = name().ok();
    assert_eq!(
        (&named["tokens"], &app.get("customers/shop").ok()["banks"]),
        (&json!(["BJPY"]), &json!(["BJPY"]))
    );
    let tried = app.post("dry-runs/payments", "", to(json!("shop"), "600")).ok();
    assert_includes(&tried, &json!({ "result": "ok", "is_complete": false }));
    assert_eq!(each(&tried["movements"], "payee_token"), json!(["BJPY"]));
    app.post("payments", "", to(bob.clone(), "600")).is(422, "interbank_limit");

    let mut recorder = Recorder::new(&app);
    let outgoing = recorder.post("payments", to(bob.clone(), "300")).ok();
    assert_includes(&outgoing, &json!({ "token": "JPY", "payee_token": "BJPY", "amount": "300" }));
    assert_eq!((&outgoing["to"]["wallet"], app.balance("alice")), (&bob, json!("700")));
    for query in ["", "?customer=alice"] {
        let listed = app.get(&format!("payments{query}")).ok()["payments"].take();
        let has_other_bank =
            |it: &&Value| !it["payee_token"].is_null() || !it["payer_token"].is_null();
        let [listed] = Vec::from_iter(listed.as_array().unwrap().iter().filter(has_other_bank))[..]
        else {
            panic!("{listed}")
        };
        assert_includes(listed, &outgoing);
    }
    app.post("refunds", "", json!({ "payment": outgoing["id"] })).is(422, "not_wallet_owner");

    let incoming = recorder.post("payments", to(json!("shop"), "100")).ok();
    assert_includes(&incoming, &json!({ "token": "BJPY", "payer_token": "JPY" }));
    let of_alice = app.get("payments?customer=alice").ok()["payments"][0]["id"].take();
    for payment in [&incoming["id"], &of_alice] {
        let refund = recorder.post("refunds", json!({ "payment": payment, "amount": "40" })).ok();
        assert_includes(
            &refund,
            &json!({ "kind": "refund", "token": "JPY", "payer_token": "BJPY" }),
        );
    }
    let now = app.get(&format!("payments/{}", of_alice.as_str().unwrap())).ok();
    assert_includes(&now, &json!({ "status": "partly_refunded", "refunded": "80" }));
    assert_eq!(app.balance("alice"), "680");
    recorder.assert_repeats_get_the_first_responses();

    // Anyone can issue a token to the treasury, so only its first one counts.
    ledger.issue("BJPY", manager.treasury, "1");
    app.post("customers", "", json!({ "external_id": "early" })).ok();
    assert_eq!(app.get("customers/early").ok()["banks"], json!(["JPY"]));
    app.post("bank", "", json!({ "wallet": "treasury", "tokens": ["BJPY"] })).ok();
    app.post("customers", "", json!({ "external_id": "newcomer" })).ok();
    let asked = json!({ "to": "newcomer", "token": "BJPY", "amount": "7" });
    let invoice = app.post("payment-requests", "", asked).ok();
    let path = format!("payment-requests/{}/pay", invoice["id"].as_str().unwrap());
    let paid = app.post(&path, "", json!({ "from": "alice" })).ok();
    assert_includes(&paid, &json!({ "token": "BJPY", "payer_token": "JPY", "amount": "7" }));
    app.post("customers", "", json!({ "external_id": "saver" })).ok();
    let first = app.post("payments", "", to(json!("saver"), "3")).ok();
    assert_includes(&first, &json!({ "token": "BJPY", "payer_token": "JPY" }));

    // A list of one token has only what the manager's wallets paid or received in that token.
    pay(&ledger, &ledger.stranger(), parse(&incoming["to"]["wallet"]), "JPY", Amount(11));
    let listed = |token: &str, amount: &str| {
        let query = format!("payments?token={token}&min_amount={amount}&max_amount={amount}");
        each(&app.get(&query).ok()["payments"], "token")
    };
    assert_eq!([listed("JPY", "300"), listed("BJPY", "300")], [json!(["JPY"]), json!([])]);
    assert_eq!([listed("JPY", "11"), listed("BJPY", "11")], [json!([]), json!(["BJPY"])]);
    assert_eq!([listed("JPY", "3"), listed("BJPY", "3")], [json!(["JPY"]), json!(["BJPY"])]);
}

/// Two banks whose dollars have fees of 1 % and 2 %. The manager holds alice at bank A and the shop
/// at bank B. It does not hold carol at A or bob at B.
struct Dollars {
    app: App,
    shop: WalletId,
    bob: User,
    carol: User,
    _manager: Manager,
    ledger: Ledger,
}

impl Dollars {
    fn start() -> Self {
        let (ledger, manager, app) = start();
        for (symbol, basis_points) in [("AUSD", 100), ("BUSD", 200)] {
            let fee = manager.fee(basis_points, ledger.operator.wallet);
            ledger.create_token(symbol, 2, Policy { fee, ..reversible() });
        }
        ledger.create_token("RUSD", 2, Policy::default());
        agree(&ledger, ["AUSD", "BUSD"], "RUSD", Amount(50_000));
        let [carol, bob] = ["AUSD", "BUSD"].map(|symbol| customer_of(&ledger, symbol));
        for wallet in [manager.treasury, carol.wallet] {
            ledger.issue("AUSD", wallet, "1000");
        }
        app.post("top-ups", "", with(funding("1000"), "token", "AUSD")).ok();
        ledger.set_role("BUSD", Role::Approver, &[manager.user]);
        app.post("bank", "", json!({ "wallet": "shop", "tokens": ["BUSD"] })).ok();
        let shop = parse(&app.get("customers/shop").ok()["wallet"]);
        Self { app, shop, bob, carol, _manager: manager, ledger }
    }

    /// Pays 30 from alice to bob, 11 from carol to the shop, and 20 from alice to the shop. Returns
    /// the ids of the payees' legs.
    fn pay_each_way(&self) -> [PaymentId; 3] {
        let from_alice = |to, amount| {
            let paid = self.app.post("payments", "", of_alice(to, amount)).ok();
            PaymentId { transaction: parse(&paid["transaction_id"]), posting: 0 }
        };
        [
            from_alice(self.bob.wallet, "30"),
            pay(&self.ledger, &self.carol, self.shop, "AUSD", Amount(1_100)),
            from_alice(self.shop, "20"),
        ]
    }

    /// Returns a list, which must be the same whether it is read at once or one movement a page.
    #[track_caller]
    fn list(&self, query: &str) -> Vec<String> {
        let whole = self.app.get(&format!("payments?{query}")).ok();
        let (mut paged, mut cursor) = (Vec::new(), String::new());
        loop {
            let page = self.app.get(&format!("payments?{query}&limit=1{cursor}")).ok();
            let payments = page["payments"].as_array().unwrap();
            assert!(payments.len() <= 1, "{page}");
            paged.extend(payments.clone());
            let Some(next) = page["next_cursor"].as_str() else { break };
            cursor = format!("&cursor={next}");
        }
        assert_eq!(whole, json!({ "payments": paged, "next_cursor": null }), "{query}");
        for payment in &paged {
            let by_id = self.app.get(&format!("payments/{}", payment["id"].as_str().unwrap()));
            assert_eq!(&by_id.ok(), payment);
        }
        paged.iter().map(describe).collect()
    }

    /// Returns a customer's booked balance in one of the dollars.
    fn booked(&self, customer: &str, token: &str) -> Value {
        let path = format!("customers/{customer}/statement?token={token}");
        self.app.get(&path).ok()["closing_booked"].take()
    }
}

fn of_alice(to: WalletId, amount: &str) -> Value {
    json!({ "from": "alice", "to": to, "token": "AUSD", "amount": amount })
}

/// Describes a movement in one line, with the other bank's token after `from` or `to`.
fn describe(payment: &Value) -> String {
    let text = |name: &str| payment[name].as_str().map(str::to_owned);
    let words = [
        text("kind"),
        text("amount"),
        text("token"),
        text("payer_token").map(|it| format!("from {it}")),
        text("payee_token").map(|it| format!("to {it}")),
        text("fee").filter(|it| it != "0.00").map(|it| format!("fee {it}")),
        text("failure"),
    ];
    words.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_payment_between_banks_is_listed_with_its_fee_in_each_token_that_moved_here() {
    let banks = Dollars::start();
    let [outgoing, incoming, _] = banks.pay_each_way();
    let to_bob = "payment 30.00 AUSD to BUSD fee 0.30";
    let from_carol = "payment 11.00 BUSD from AUSD fee 0.11";
    let as_payee = "payment 20.00 BUSD from AUSD fee 0.20";
    let as_payer = "payment 20.00 AUSD to BUSD fee 0.20";
    for (filter, expected) in [
        ("", &[as_payee, from_carol, to_bob][..]),
        ("&token=AUSD", &[as_payer, to_bob]),
        ("&token=BUSD", &[as_payee, from_carol]),
        ("&customer=alice", &[as_payer, to_bob]),
        ("&customer=shop", &[as_payee, from_carol]),
        ("&customer=alice&token=BUSD", &[]),
        ("&customer=shop&token=AUSD", &[]),
    ] {
        assert_eq!(banks.list(&format!("kind=payment{filter}")), expected, "{filter}");
    }
    assert_eq!([banks.booked("alice", "AUSD"), banks.booked("shop", "BUSD")], ["949.50", "31.00"]);

    // The id of a stranger's leg leads to the manager's.
    for (payment, expected) in [(outgoing, to_bob), (incoming, from_carol)] {
        let [first, second] = [0, 1]
            .map(|posting| banks.app.get(&format!("payments/{}-{posting}", payment.transaction)));
        assert_eq!(describe(&first.ok()), expected);
        assert_eq!(first, second);
    }
}

#[test]
fn refunds_and_reversals_between_banks_are_listed_in_each_token_that_moved_here() {
    let banks = Dollars::start();
    let Dollars { ledger, app, bob, .. } = &banks;
    let payments @ [outgoing, incoming, internal] = banks.pay_each_way();
    let paid = ledger.client.payment(outgoing).unwrap();
    let refund = Operation::Refund(Refund {
        payment: outgoing,
        token: paid.token,
        from: paid.to,
        to: paid.from,
        amount: Amount(100),
        reference: String::new(),
        evidence: hex::decode(paid.evidence.unwrap()).unwrap(),
    });
    ledger.submit(bob, [refund]);
    for (payment, amount, expected) in
        [(incoming, "2", "refund 2.00 BUSD to AUSD"), (internal, "3", "refund 3.00 AUSD from BUSD")]
    {
        let refund = app.post("refunds", "", json!({ "payment": payment, "amount": amount }));
        assert_eq!(describe(&refund.ok()), expected);
    }
    for (payment, cents) in payments.into_iter().zip([400, 500, 600]) {
        let part = PaymentPart { payment, amount: Some(Amount(cents)) };
        ledger.order(AdminAction::reversal(ledger.token("BUSD").id, vec![part]));
    }

    let at_a = [
        "reversal 6.00 AUSD from BUSD",
        "reversal 4.00 AUSD from BUSD",
        "refund 3.00 AUSD from BUSD",
        "refund 1.00 AUSD from BUSD",
        "payment 20.00 AUSD to BUSD fee 0.20",
        "payment 30.00 AUSD to BUSD fee 0.30",
        "top_up 1000.00 AUSD",
        "issue 1000.00 AUSD",
    ];
    let at_b = [
        "reversal 6.00 BUSD to AUSD",
        "reversal 5.00 BUSD to AUSD",
        "refund 3.00 BUSD to AUSD",
        "refund 2.00 BUSD to AUSD",
        "payment 20.00 BUSD from AUSD fee 0.20",
        "payment 11.00 BUSD from AUSD fee 0.11",
    ];
    assert_eq!(banks.list("token=AUSD"), at_a);
    assert_eq!(banks.list("token=BUSD"), at_b);
    assert_eq!(banks.list("kind=reversal"), [at_a[0], at_b[1], at_a[1]]);
    assert_eq!(banks.list("kind=refund"), [at_a[2], at_b[3], at_a[3]]);
    // These are the sums of the two lists.
    assert_eq!([banks.booked("alice", "AUSD"), banks.booked("shop", "BUSD")], ["963.50", "15.00"]);
    for (token, refunded, reversed) in [("AUSD", "1.00", "4.00"), ("BUSD", "2.00", "5.00")] {
        let listed = app.get(&format!("payments?kind=payment&token={token}")).ok();
        assert_eq!(each(&listed["payments"], "refunded"), json!(["3.00", refunded]));
        assert_eq!(each(&listed["payments"], "reversed"), json!(["6.00", reversed]));
    }
}

#[test]
fn a_failed_payment_to_another_bank_is_listed_only_in_the_payers_token() {
    let banks = Dollars::start();
    let Dollars { ledger, app, bob, carol, shop, .. } = &banks;
    app.post("payments", "", of_alice(bob.wallet, "600")).is(422, "interbank_limit");
    let of_carol = transfer(ledger, carol, *shop, "AUSD", Amount(70_000));
    assert_eq!(ledger.attempt(carol, [of_carol]).1, ResultCode::InterbankLimit);
    app.post("payments", "", of_alice(*shop, "1000")).is(422, "insufficient_funds");
    let failed = ["payment 1000.00 AUSD insufficient_funds", "payment 600.00 AUSD interbank_limit"];
    for filter in ["", "&token=AUSD", "&customer=alice"] {
        assert_eq!(banks.list(&format!("status=failed{filter}")), failed, "{filter}");
    }
    for query in ["status=failed&token=BUSD", "status=failed&customer=shop", "kind=payment"] {
        assert_eq!(banks.list(query), [""; 0], "{query}");
    }
    assert_eq!(banks.booked("alice", "AUSD"), "1000.00");
}
