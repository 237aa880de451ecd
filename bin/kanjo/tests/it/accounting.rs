//! End-to-end tests of idempotency keys, unknown outcomes, labels, refunds and closing.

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
fn a_payment_is_refunded_in_parts_and_the_emptied_wallet_is_closed() {
    let fixture = Fixture::with(&["alice"]);
    let paid = fixture.json(&format!("{PAY} --external-id order-1"));
    let refund = |rest: &str| format!("refund {} {rest}", id(&paid["sent"], "id"));
    assert_eq!(fixture.json(&refund("2"))["refunded"], "2000000");
    fixture.refused(&refund("3.000001"), "refund_exceeds_payment");
    fixture.refused("wallet close alice", "wallet_not_empty");
    assert!(fixture.run_ok(&refund("3")).contains("5.000000 VSM of 5.000000 VSM"));
    fixture.run_ok("wallet close alice");
    fixture.refused(PAY, "wallet_closed");
}
