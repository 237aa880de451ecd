//! Requests and answers that are lost between a manager and its node.

use crate::rig::{App, Ledger, start, wait, yen};
use kanjo_client::{Client, Limits};
use kanjo_types::quota::{QUOTA_MAX, Resource};
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

/// Returns a client of a proxy for the node that never answers a request that starts with `prefix`,
/// and passes it on only if `is_delivered`.
fn lossy_proxy(ledger: &Ledger, prefix: &'static str, is_delivered: bool) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (own, node) = (
        listener.local_addr().unwrap(),
        ledger.client.url().trim_start_matches("http://").to_owned(),
    );
    let relay = move |mut client: TcpStream, mut node: TcpStream| {
        let (mut from_node, mut to_client) = (node.try_clone()?, client.try_clone()?);
        thread::spawn(move || std::io::copy(&mut from_node, &mut to_client));
        let mut buffer = [0; 65_536];
        loop {
            let length = client.read(&mut buffer)?;
            let is_lost = buffer.starts_with(prefix.as_bytes());
            if is_lost {
                client.shutdown(Shutdown::Write)?;
            }
            if length == 0 || (is_lost && !is_delivered) {
                return std::io::Result::Ok(());
            }
            node.write_all(&buffer[..length])?;
        }
    };
    thread::spawn(move || {
        for client in listener.incoming() {
            let (client, node) = (client.unwrap(), TcpStream::connect(&node).unwrap());
            thread::spawn(move || relay(client, node));
        }
    });
    // Every retry is lost too, so waiting between them would only slow the test down.
    let limits = Limits { backoff_max: Duration::from_millis(50), ..Limits::default() };
    Client::with_limits(&format!("http://{own}"), limits).unwrap()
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
