//! Requests and answers that are lost between a manager and its node.

use crate::rig::{App, Fate, Ledger, proxy, start, wait, yen};
use kanjo_client::Client;
use kanjo_types::quota::{QUOTA_MAX, Resource};
use serde_json::json;
use std::thread;

/// Returns a client of a proxy for the node that never answers a request that starts with `prefix`,
/// and passes it on only if `is_delivered`.
fn lossy_proxy(ledger: &Ledger, prefix: &'static str, is_delivered: bool) -> Client {
    proxy(ledger, move |request| match (request.starts_with(prefix.as_bytes()), is_delivered) {
        (false, _) => Fate::Answered,
        (true, true) => Fate::AnswerLost,
        (true, false) => Fate::Lost,
    })
}

#[test]
fn a_lost_answer_is_an_unknown_outcome_with_the_transaction_id() {
    let (ledger, manager, direct) = start();
    let second = manager.copy(&lossy_proxy(&ledger, "POST", true)).unwrap();
    let cut_off = second.admin();
    let lost = cut_off.post("payments", "lost", yen("7"));
    lost.is(503, "outcome_unknown");
    let id = lost.json()["transaction_id"].as_str().unwrap().to_owned();
    let outcome = || direct.get(&format!("transactions/{id}"));
    wait("the transaction is final", || outcome().status == 200);
    assert_eq!(outcome().ok()["result"], "ok");
    assert_eq!(direct.post("payments", "lost", yen("7")).ok()["transaction_id"], id);
    assert_eq!(direct.balance("shop"), "7");
}

#[test]
fn payments_are_confirmed_although_the_node_never_says_whether_their_bank_has_terms() {
    let (ledger, manager, _) = start();
    let second = manager.copy(&lossy_proxy(&ledger, "GET /v1/interbank", false)).unwrap();
    let app = second.admin();
    let pay = |key| assert_eq!(app.post("payments", key, yen("7")).ok()["amount"], "7");
    thread::scope(|scope| {
        for key in ["first", "second", "third"] {
            scope.spawn(move || pay(key));
        }
    });
    assert_eq!(app.balance("shop"), "21");
}

#[test]
fn a_repeat_at_another_manager_publishes_a_name_whose_salt_was_lost() {
    let (ledger, manager, direct) = start();
    let cafe = json!({ "external_id": "cafe", "payee_name": "Cafe Sakura" });
    let second = manager.copy(&lossy_proxy(&ledger, "POST /v1/payee-names", false)).unwrap();
    let cut_off = second.admin();
    ledger.set_quota(manager.user, Resource::Users, None);
    direct.post("customers", "cafe", cafe.clone()).is(422, "name_not_attested");
    ledger.set_quota(manager.user, Resource::Users, Some(QUOTA_MAX));
    let shown = || direct.get("customers/cafe/payee-name").ok();
    // The first repeat loses its new salt too.
    for _ in 0..2 {
        cut_off.post("customers", "cafe", cafe.clone()).is(503, "outcome_unknown");
        assert_eq!(shown()["status"], "unavailable");
    }
    let replies = thread::scope(|scope| {
        let repeat = |()| scope.spawn(|| direct.post("customers", "cafe", cafe.clone()));
        [(); 4].map(repeat).map(|it| it.join().unwrap().id())
    });
    assert_eq!(replies, [(); 4].map(|()| direct.get("customers/cafe").id()));
    assert_eq!(shown()["name"], "Cafe Sakura");

    // The repeat of an older request leaves the commitment of a newer one alone.
    let rename = |app: &App| app.post("customers/cafe/payee-name", "ume", json!({ "name": "Ume" }));
    rename(&cut_off).is(503, "outcome_unknown");
    direct.post("customers", "cafe", cafe.clone()).ok();
    assert_eq!(shown()["status"], "unavailable");
    rename(&direct).ok();
    assert_eq!(shown()["name"], "Ume");
}
