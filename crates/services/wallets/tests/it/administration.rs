//! API keys and webhooks, managed through REST.

use crate::rig::{each, funding, receiver, start, wait, with, yen};
use kanjo_wallets::webhooks::Webhook;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

#[test]
fn a_new_key_can_do_nothing_that_its_creator_could_not() {
    let (_ledger, manager, app) = start();
    let lead = app.create_key("lead", &["submit", "administer"]);
    let new = |name: &str, scope: &str| json!({ "name": name, "scopes": [scope] });
    lead.post("admin/credentials", "", new("rich", "fund")).is(403, "forbidden");
    lead.post("admin/credentials", "", new("admin", "submit")).is(400, "bad_request");
    lead.post("admin/credentials", "", new("a b", "submit")).is(400, "bad_request");
    lead.post("admin/credentials", "", new("odd", "pay")).is(400, "bad_request");
    lead.post("admin/credentials/nobody/revoke", "", json!({})).is(404, "unknown_credential");

    manager.limit("lead", "", "JPY=10");
    lead.post("admin/credentials", "", new("free", "submit")).is(403, "signing_limit");
    let successor = lead.create_key("lead@2", &["submit"]);
    lead.post("payments", "", yen("6")).ok();
    successor.post("payments", "", yen("5")).is(403, "signing_limit");
    successor.get("admin/credentials").is(403, "forbidden");

    let page = app.get("admin/credentials?limit=2").ok();
    assert_eq!(each(&page["credentials"], "name"), json!(["admin", "lead"]));
    let rest =
        app.get(&format!("admin/credentials?cursor={}", page["next_cursor"].as_str().unwrap()));
    assert_eq!(each(&rest.ok()["credentials"], "name"), json!(["lead@2"]));
    assert!(!rest.text.contains(&successor.key));
}

#[test]
fn a_webhook_is_added_changed_given_a_new_secret_and_removed() {
    let (_ledger, manager, app) = start();
    let listen = || {
        let types = Arc::<Mutex<Vec<Value>>>::default();
        let inbox = types.clone();
        let url = receiver(move |mut event| {
            inbox.lock().unwrap().push(event["type"].take());
            204
        });
        (url, types)
    };
    let ((url, first), (new_url, second)) = (listen(), listen());
    let new = json!({ "name": "shop", "url": url, "types": ["payment.*"] });
    let secret = app.post("webhooks", "", new.clone()).ok()["secret"].take();
    app.post("webhooks", "", new).is(409, "webhook_exists");
    app.post("top-ups", "", funding("1")).ok();
    app.post("payments", "", yen("1")).ok();
    wait("it is delivered", || app.get("webhooks/shop").ok()["delivered"] == 1);
    assert_eq!(*first.lock().unwrap(), ["payment.succeeded"]);

    let change = json!({ "url": new_url, "types": ["withdrawal.*"] });
    let changed = app.post("webhooks/shop", "", change).ok();
    assert_eq!(changed["receiver"].as_str(), new_url.strip_suffix("/hook"));
    app.post("withdrawals", "", funding("1")).ok();
    wait("the new receiver gets it", || *second.lock().unwrap() == ["withdrawal.succeeded"]);

    let file = Webhook::named(&manager.directory, "shop").unwrap().secret_file();
    let secrets = || json!(Vec::from_iter(std::fs::read_to_string(&file).unwrap().lines()));
    let newer = app.post("webhooks/shop/rotate-secret", "", json!({})).ok()["secret"].take();
    assert_eq!(secrets(), json!([newer, secret]));
    let shown = app.post("webhooks/shop/retire-secrets", "", json!({}));
    assert_eq!((secrets(), shown.text.contains("whsec_")), (json!([newer]), false));

    assert_eq!(app.post("webhooks/shop/remove", "", json!({})).ok()["webhooks"], json!([]));
    app.get("webhooks/shop").is(404, "unknown_webhook");
}

#[test]
fn a_bad_webhook_is_refused_by_its_field_and_leaves_nothing() {
    let (_ledger, _manager, app) = start();
    let new = json!({ "name": "shop", "url": "https://shop.example/hook" });
    for (field, value) in [
        ("name", json!("../auth")),
        ("name", json!("")),
        ("url", json!("http://shop.example/hook")),
        ("url", json!("https://user:secret@shop.example/hook")),
        ("url", json!("amqp://127.0.0.1:1")),
        ("url", json!("shop.example")),
        ("types", json!(["paymnet.*"])),
        ("after", json!("999999-0-0")),
    ] {
        let refused = app.post("webhooks", "", with(new.clone(), field, value));
        refused.is(400, "bad_request");
        assert_eq!(refused.json()["field"], field, "{}", refused.text);
    }
    app.post("webhooks", "", with(new.clone(), "ca_file", "/etc/hosts")).is(400, "bad_request");
    // Whoever chooses the receiver reads all events.
    app.create_key("ops", &["administer"]).post("webhooks", "", new.clone()).is(403, "forbidden");
    app.create_key("erp", &["read-all"]).post("webhooks", "", new).is(403, "forbidden");
    assert_eq!(app.get("webhooks").ok()["webhooks"], json!([]));
}
