//! End-to-end tests of idempotency keys, unknown outcomes, labels, refunds, closing, and what
//! statements, balances and proofs say about payments.

use crate::lying_node::proxy;
use crate::money::{Fixture, id};
use kanjo_harness::signal;
use serde_json::{Value, json};
use std::process::{Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;

const PAY: &str = "pay operator alice 5 --token VSM";

/// Asserts that the command named a transaction that did succeed, and returns its error code.
fn code_with_transaction(fixture: &Fixture, output: &Output) -> Value {
    let error = serde_json::from_slice::<Value>(&output.stdout).unwrap()["error"].take();
    let shown = fixture.json(&format!("tx show {}", id(&error, "transaction")));
    assert_eq!(shown["result"], "ok");
    error["code"].clone()
}

#[test]
fn a_rebuilt_payment_or_hold_with_the_same_key_is_executed_once() {
    let fixture = Fixture::with(&["alice"]);
    let [first, again] = [0, 1].map(|_| fixture.json(&format!("{PAY} --idempotency-key k")));
    assert_eq!(first["sent"]["id"], again["sent"]["id"]);
    assert_eq!([&first["sent"]["replayed"], &again["sent"]["replayed"]], [false, true]);
    fixture.refused("pay operator alice 6 --token VSM --idempotency-key k", "idempotency_conflict");
    let hold = "hold create alice operator 2 --token VSM --idempotency-key k";
    let [first, again] = [0, 1].map(|_| fixture.json(hold));
    assert_eq!(
        [&first["pending"], &first["expires_ms"]],
        [&again["pending"], &again["expires_ms"]]
    );
    assert_eq!(fixture.balance("alice", "VSM"), "3000000");
}

#[test]
fn a_lost_response_is_an_unknown_outcome_that_names_the_transaction() {
    let fixture = Fixture::with(&["alice"]);
    let is_cut = AtomicBool::new(false);
    let url = proxy(&fixture.api, str::to_owned, move |request| {
        !(is_cut.fetch_or(request.starts_with("POST"), Ordering::Relaxed)
            || request.starts_with("POST"))
    });
    let output = fixture.command_at(&url, PAY, true).output().unwrap();
    assert_eq!(output.status.code(), Some(3));
    assert_eq!(code_with_transaction(&fixture, &output), "outcome_unknown");
    assert_eq!(fixture.balance("alice", "VSM"), "5000000");
}

#[test]
fn an_error_after_the_transaction_says_that_it_succeeded() {
    let fixture = Fixture::with(&["alice"]);
    let hold = fixture.json("hold create operator alice 2 --token VSM");
    let is_cut = AtomicBool::new(false);
    let url = proxy(&fixture.api, str::to_owned, move |request| {
        !is_cut.fetch_or(request.starts_with("POST"), Ordering::Relaxed)
    });
    let post = format!("hold capture {}", id(&hold, "pending"));
    let output = fixture.command_at(&url, &post, true).output().unwrap();
    assert_eq!(output.status.code(), Some(3));
    assert_eq!(code_with_transaction(&fixture, &output), "unreachable");
}

#[test]
fn an_interrupted_payment_names_its_transaction() {
    let fixture = Fixture::with(&["alice"]);
    let ((recorded, is_recorded), (_release, released)) = (mpsc::channel(), mpsc::channel::<()>());
    let url = proxy(&fixture.api, str::to_owned, move |request| {
        !request.starts_with("POST") || recorded.send(()).is_ok() && released.recv().is_ok()
    });
    let paying = fixture.command_at(&url, PAY, true).stdout(Stdio::piped()).spawn().unwrap();
    is_recorded.recv().unwrap();
    signal("-INT", paying.id().into());
    let output = paying.wait_with_output().unwrap();
    assert_eq!(code_with_transaction(&fixture, &output), "outcome_unknown");
}

#[test]
fn customers_are_found_by_their_unique_external_id() {
    let fixture = Fixture::with(&["alice"]);
    fixture.run_ok("key new bob --no-passphrase");
    let bob =
        fixture.json("user create bob --key bob --with-wallet --external-id C-1 --metadata a=b=c");
    let again = "user create bob2 --key bob --number 1 --external-id C-1";
    fixture.refused(again, "external_id_taken");
    let found = fixture.json("user list --external-id C-1");
    assert_eq!(found["users"].as_array().unwrap().len(), 1);
    assert_eq!(found["users"][0]["id"], bob["user"]);
    assert_eq!(found["users"][0]["label"]["metadata"], json!({ "a": "b=c" }));
    fixture.run_ok("wallet label bob --category retail");
    assert_eq!(fixture.json("wallet list --category retail")["wallets"][0]["id"], bob["wallet"]);
    let page = fixture.json("wallet list --limit 2");
    let rest = fixture.json(&format!("wallet list --cursor {}", id(&page, "next_cursor")));
    assert_eq!([&page, &rest].map(|it| it["wallets"].as_array().unwrap().len()), [2, 1]);
}

#[test]
fn an_order_number_is_proven_present_or_absent_by_its_text() {
    let fixture = Fixture::with(&["alice"]);
    fixture.run_ok(&format!("{PAY} --external-id 2027/a..b@shop"));
    let check = |key: &str| {
        format!("proof check id.proof --genesis ledger/genesis.json --expect external_ids:{key}")
    };
    for (key, fact) in [
        ("operator/payment/2027/a..b@shop", "external id \"2027/a..b@shop\""),
        ("operator/payment/2027", "there is no row"),
        ("operator/user/2027/a..b@shop", "there is no row"),
        ("alice/payment/2027/a..b@shop", "there is no row"),
    ] {
        fixture.run_ok(&format!("proof record external_ids {key} --out id.proof"));
        assert!(fixture.run_ok(&check(key)).contains(fact), "{key}");
        fixture.refused(&check("operator/payment/other"), "wrong_subject");
    }
    fixture.usage("proof record external_ids 2027");
}

#[test]
fn a_payment_is_refunded_in_parts_and_the_emptied_wallet_is_closed() {
    let fixture = Fixture::with(&["alice"]);
    let paid = fixture.json(&format!("{PAY} --external-id order-1"));
    let refund = |rest: &str| format!("refund {} {rest}", id(&paid["sent"], "id"));
    assert_eq!(fixture.json(&refund("2"))["refunded_minor"], "2000000");
    fixture.refused(&refund("3.000001"), "refund_exceeds_payment");
    fixture.refused("wallet close alice", "wallet_not_empty");
    assert!(fixture.run_ok(&refund("3")).contains("5.000000 VSM of 5.000000 VSM"));
    fixture.run_ok("wallet close alice");
    fixture.refused(PAY, "wallet_closed");
}

/// Starts a ledger on which alice has 500 EUR, a token that can be frozen and reversed.
fn with_euros() -> Fixture {
    let fixture = Fixture::with(&["alice", "shop"]);
    fixture.run_ok(
        "token create EUR --name Euro --decimals 2 --issuer operator --freezable --reversible 7d \
         --clawback claim",
    );
    fixture.run_ok("token issue EUR alice 500");
    fixture
}

/// Asserts that a command prints each of `parts`, apart from spacing, and returns its output.
#[track_caller]
pub fn assert_prints(fixture: &Fixture, command: &str, parts: &[&str]) -> String {
    let text = fixture.run_ok(command).split_whitespace().collect::<Vec<_>>().join(" ");
    parts.iter().for_each(|part| assert!(text.contains(part), "{part}\n{text}"));
    text
}

#[test]
fn a_hold_is_pending_until_its_capture_and_a_balance_names_its_freezes() {
    let fixture = with_euros();
    let hold = fixture.json("hold create alice shop 120 --token EUR");
    fixture.run_ok(&format!("hold capture {} --amount 30", id(&hold, "pending")));
    fixture.run_ok("hold create alice shop 200 --token EUR");
    let statement = [
        "capture shop 30.00 470.00 0.00 470.00",
        "closing 30.00 500.00 470.00 200.00 270.00",
        "Pending, not booked: 200.00 held",
    ];
    let text = assert_prints(&fixture, "statement alice --token EUR --proof s.proof", &statement);
    let reported = fixture.json("statement alice --token EUR --unverified");
    assert_eq!(reported, fixture.json("statement alice --token EUR"));
    assert!(!text.contains("120.00"), "{text}");
    let proven = [
        "not booked: hold of 120.00 EUR",
        "470.00 EUR booked, 200.00 EUR held, 270.00 EUR available",
    ];
    assert_prints(&fixture, "proof check s.proof --genesis ledger/genesis.json", &proven);
    assert_prints(&fixture, "wallet history alice", &["0.00 470.00 200.00 270.00", "-30.00"]);

    let freeze = "freeze alice --token EUR --reason FRAUD";
    fixture.run_ok(&format!("{freeze} --incoming"));
    fixture.run_ok(&format!("{freeze} --user --outgoing --until 30d"));
    let balance = [
        "EUR 470.00 200.00 270.00",
        "EUR: incoming payments are frozen EUR:",
        "outgoing payments are frozen in all wallets of its owner until 2",
    ];
    assert_prints(&fixture, "balance alice", &balance);
    assert_eq!(fixture.json("balance alice --token EUR")["balances"][0]["frozen"], "both");
    assert_prints(&fixture, "balance alice --token JPY", &["No balance"]);
}

#[test]
fn a_checked_proof_shows_a_payment_and_nothing_that_it_does_not_prove() {
    let fixture = with_euros();
    let check = |transaction: &str, parts: &[&str]| {
        fixture.run_ok(&format!("proof tx {transaction} --out tx.proof"));
        assert_prints(&fixture, "proof check tx.proof --genesis ledger/genesis.json", parts)
    };
    let sent = |command: &str| id(&fixture.json(command)["sent"], "id").to_owned();
    let later = sent("schedule new alice shop 5 --token EUR --first 30d");
    assert!(!check(&later, &["scheduled, not paid: pay 5.00 EUR"]).contains("paid 5"));
    let mut refused = fixture.command_at(&fixture.api, "pay alice shop 900 --token EUR", true);
    let refused: Value = serde_json::from_slice(&refused.output().unwrap().stdout).unwrap();
    let failed = ["FAILED with insufficient_funds", "not done: pay 900.00 EUR"];
    assert!(!check(id(&refused["error"], "transaction"), &failed).contains("paid"));
    let json = fixture.json("proof check tx.proof --genesis ledger/genesis.json");
    assert_eq!(json["movements"], json!([]));
    let paid = sent("pay alice shop 12.50 --token EUR");
    check(&paid, &["paid 12.50 EUR from alice (kjw1", "to shop (kjw1", "1 operation,"]);

    // A stranger has no pinned tokens.
    fixture.run_ok("proof token EUR --out eur.proof");
    let offline = |more: &[&str]| {
        let mut command = std::process::Command::new(kanjo_testing::binaries::kanjo());
        command.args("--home none proof check tx.proof --genesis ledger/genesis.json".split(' '));
        let output = command.args(more).current_dir(fixture.dir()).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    assert!(offline(&[]).contains("paid 12.50 EUR from kjw1"));
    let path = fixture.dir().join("tx.proof");
    let text = std::fs::read_to_string(&path).unwrap();
    let mut file: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(file["related"][0]["proof"]["record"]["issued_minor"], "0");
    std::fs::write(&path, text.replace("EUR", "USD")).unwrap();
    assert_eq!(offline(&[]), "");
    file["related"] = json!([]);
    std::fs::write(&path, file.to_string()).unwrap();
    assert!(offline(&[]).contains("paid 1,250 smallest units of token 3 from kjw1"));
    assert!(offline(&["--with", "eur.proof"]).contains("paid 12.50 EUR from kjw1"));
    let token = std::fs::read_to_string(fixture.dir().join("eur.proof")).unwrap();
    std::fs::write(fixture.dir().join("usd.proof"), token.replace("EUR", "USD")).unwrap();
    assert_eq!(offline(&["--with", "usd.proof"]), "");
}

#[test]
fn a_refund_without_an_amount_returns_the_rest_once() {
    let fixture = with_euros();
    let pay = || id(&fixture.json("pay alice shop 100 --token EUR")["sent"], "id").to_owned();
    let (paid, reversed) = (pay(), pay());
    fixture.run_ok(&format!("refund {paid} 30"));
    fixture.run_ok(&format!("reverse {paid} --token EUR --amount 25 --reason FRAUD"));
    for replayed in [false, true] {
        let rest = fixture.json(&format!("refund {paid} --idempotency-key rest"));
        assert_eq!(
            (&rest["amount_minor"], &rest["sent"]["replayed"]),
            (&json!("4500"), &json!(replayed))
        );
    }
    fixture.run_ok(&format!("reverse {reversed} --token EUR --reason FRAUD"));
    fixture.refused(&format!("refund {reversed}"), "already_reversed");
    assert_eq!(fixture.balance("alice", "EUR"), "50000");
}

#[test]
fn every_form_of_a_statement_has_the_order_number_and_the_other_party() {
    let fixture = Fixture::with(&["alice"]);
    fixture.run_ok("key new shop --no-passphrase");
    fixture.run_ok("user create shop --key shop --with-wallet --payee-name 桜商店");
    fixture.run_ok("token issue JPY alice 900");
    fixture.run_ok("pay alice shop 500 --token JPY --external-id 0042 --reference RF712348231");
    let file = |options: &str| {
        let line = format!("statement alice --token JPY {options}");
        let output = fixture.command_at(&fixture.api, &line, false).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    for (options, parts) in [
        ("--csv", ["\u{feff}value_date,", ",'0042,", ",桜商店\r\n"]),
        ("--format camt.053", ["<EndToEndId>0042<", "<Ref>RF712348231<", "<Nm>桜商店<"]),
        ("--format zengin", ["ALICE ", " SHOP ", " 0042                RF712348231 "]),
    ] {
        let text = file(options);
        assert!(parts.iter().all(|part| text.contains(part)) && !text.contains("KJW1"), "{text}");
    }
    let statement = fixture.json("statement alice --token JPY");
    let paid = statement["entries"].as_array().unwrap().last().unwrap();
    assert_eq!([&paid["label"]["external_id"], &paid["counterparty_name"]], ["0042", "桜商店"]);
}

#[test]
fn commands_that_sign_nothing_find_a_customer_by_its_external_id() {
    let fixture = Fixture::with(&["alice", "mallory"]);
    fixture.run_ok("user label alice --external-id carol");
    let wallet = &fixture.json("wallet show alice")["id"];
    assert_eq!(&fixture.json("balance carol")["wallet"], wallet);
    assert_eq!(&fixture.json("wallet list --external-id carol")["wallets"][0]["id"], wallet);
    for command in ["payment list", "hold list", "request list", "wallet payee-name"] {
        assert_eq!(
            fixture.json(&format!("{command} carol")),
            fixture.json(&format!("{command} alice"))
        );
    }
    assert_eq!(&fixture.json("statement carol --token JPY")["wallet"], wallet);
    fixture.refused("pay operator carol 1 --token JPY", "unknown_wallet_name");
    fixture.refused("balance nobody", "unknown_wallet_name");
    fixture.run_ok("wallet label mallory --external-id carol");
    fixture.refused("balance carol", "ambiguous_name");
}

#[test]
fn a_command_with_a_time_from_now_can_be_repeated_with_its_idempotency_key() {
    let fixture = with_euros();
    let rent = |rest: &str| format!("schedule new alice {rest} --token EUR --idempotency-key rent");
    let [first, again] = [0, 1].map(|_| fixture.json(&rent("shop 9 --first 24h")));
    assert_eq!([&first["schedule"], &first["first_ms"]], [&again["schedule"], &again["first_ms"]]);
    for changed in ["shop 8 --first 24h", "operator 9 --first 24h"] {
        fixture.refused(&rent(changed), "idempotency_conflict");
    }
    for command in [
        "pay alice shop 1 --token EUR --not-after 1h --idempotency-key pay",
        "freeze shop --token EUR --reason FRAUD --until 1d --idempotency-key freeze",
    ] {
        let [first, again] = [0, 1].map(|_| fixture.json(command));
        assert!(first["sent"]["id"].is_string() && first["sent"]["id"] == again["sent"]["id"]);
    }
}

#[test]
fn a_reversal_takes_the_payment_that_it_names_and_reports_only_money_that_moved() {
    let fixture = with_euros();
    let split = fixture.json("split alice 100 --token EUR --to shop=40 --to shop=remainder");
    let [first, second] = [0, 1].map(|part| id(&split["parts"][part], "payment"));
    let reverse = |what: &str| format!("reverse {what} --token EUR --reason FRAUD");
    let transaction = id(&split["sent"], "id");
    fixture.refused(&reverse(&format!("{transaction} --amount 10")), "ambiguous_payment");
    fixture.refused(&reverse(&format!("{transaction}-9")), "unknown_payment");
    fixture.run_ok(&format!("refund {second} 5"));
    let rest = reverse(&format!("{second} --idempotency-key rest"));
    assert_prints(&fixture, &rest, &["55.00 EUR recovered from shop"]);
    assert_prints(&fixture, &rest, &["Reversed: 1 payment in EUR"]);
    let status = |payment| fixture.json(&format!("payment show {payment}"))["status"].clone();
    assert_eq!([first, second].map(status), ["paid", "reversed"]);

    fixture.run_ok("pay shop operator 30 --token EUR");
    let moved = ["10.00 EUR recovered from shop", "10.00 EUR returned to alice"];
    let text = assert_prints(&fixture, &reverse(first), &moved);
    assert!(text.contains("not recovered: shop owes alice 30.00 EUR"), "{text}");
}

#[test]
fn a_won_dispute_is_paid_back_once_and_a_claim_is_seized_or_cancelled() {
    let fixture = Fixture::with(&["alice", "shop", "mule"]);
    fixture.run_ok(
        "token create EUR --name Euro --decimals 0 --issuer operator --seizable --reversible 7d \
         --clawback claim",
    );
    fixture.run_ok("token issue EUR alice 100");
    let paid = id(&fixture.json("pay alice shop 100 --token EUR")["sent"], "id").to_owned();
    fixture.run_ok("pay shop mule 70 --token EUR");
    let reverse = format!("reverse {paid} --token EUR --reason DISPUTE");
    fixture.run_ok(&reverse);
    assert_prints(&fixture, &format!("payment show {paid}"), &["70 EUR became a claim"]);
    assert_prints(&fixture, &format!("{reverse} --reinstate"), &["30 EUR returned to shop"]);
    fixture.refused(&format!("{reverse} --reinstate"), "reversal_exceeds_payment");

    let claim = id(&fixture.json(&reverse)["claims"][0], "id").to_owned();
    let seize = |what: &str| format!("seize mule alice 30 --token EUR --reason FRAUD {what}");
    fixture.run_ok(&seize(&format!("--payment {paid}-0")));
    fixture.run_ok(&seize(&format!("--claim {claim}")));
    fixture.refused(&seize(&format!("--payment {paid}-0")), "reversal_exceeds_payment");
    fixture.run_ok(&format!("claim cancel {claim} --reason WRITTEN_OFF"));
    fixture.refused(&format!("claim settle {claim}"), "claim_settled");
    fixture.refused(&reverse, "already_reversed");
    assert_eq!(fixture.balance("alice", "EUR"), "90");
}
