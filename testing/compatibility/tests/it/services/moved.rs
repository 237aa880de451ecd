//! The issuer of dollars moves to a new ledger, with its officers, its tables and its manager.

use super::{api, assert_refused, cents, fixtures, start_ledger};
use crate::moved::{Moved, export_from};
use kanjo_client::{ApiKey, ClientAuth, Limits, ServiceClient};
use kanjo_compatibility::Fixture;
use kanjo_harness::{RunningProcess, wait};
use serde_json::{Value, json};

fn manager(fixture: &Fixture, dir: &str, key: &str) -> (RunningProcess, ServiceClient) {
    let options = format!("--data {dir} --api-key-file {dir}/node.key --listen 127.0.0.1:0");
    let server = fixture.serve(&format!("wallets-manager serve {options}"));
    let api_key = Some(ApiKey::read(&fixture.path(key)).unwrap());
    let auth = ClientAuth { api_key, ..ClientAuth::default() };
    let client = ServiceClient::new(api(&server), Limits::default(), &auth).unwrap();
    wait("the manager is ready", || client.get("/health/ready").is_ok());
    (server, client)
}

#[test]
fn the_issuer_of_dollars_moves_and_its_manager_answers_the_same() {
    for mut fixture in fixtures() {
        let node = start_ledger(&mut fixture, "");
        let (server, old) = manager(&fixture, "manager", "manager/api.key");
        let answers = [
            "/v1/customers/C-1/balances",
            "/v1/payments?customer=C-1",
            "/v1/payments?customer=cafe&to_ms=1767225600000",
            "/v1/payments?external_id=order-1",
            "/v1/payments?kind=top_up",
        ]
        .map(|path| (path, old.get_json::<Value>(path).unwrap()));
        export_from(&fixture, &fixture.path("ledgers/dollars/node"));
        server.stop();
        node.stop();

        fixture.set_env("KANJO_API_KEY_FILE", "new/auth/operator.key");
        let moved = Moved::new(&fixture);
        fixture.set_env("KANJO_NODE", &moved.url);
        let is_key = |it: &&std::path::PathBuf| it.to_string_lossy().contains("signing-key");
        let files = kanjo_compatibility::entries(&fixture.path("manager"));
        let key = files.iter().find(is_key).unwrap().display();
        fixture.cli(&format!("wallets-manager init --data again --ledger new --key {key}"));
        let (_server, new) = manager(&fixture, "again", "again/api.key");
        for (path, answer) in answers {
            let expected = moved.with_new_ids(&format!("{:#}", without_places(answer)));
            assert_eq!(
                format!("{:#}", without_places(new.get_json(path).unwrap())),
                expected,
                "{path}"
            );
        }
        let order = json!({ "from": "C-1", "to": "cafe", "token": "USD", "amount": "1", "external_id": "order-1" });
        let again =
            new.post("/v1/payments", Some("key"), "application/json", order.to_string().as_bytes());
        assert_refused(again.map_err(|error| format!("{error:?}")), "external_id_taken");

        assert_refused(fixture.try_cli("token issue USD shop 5 --as bank"), "not_holder");
        let before = cents(&fixture, "shop", "USD");
        fixture.cli("token issue USD shop 5 --as ann --as ben");
        assert_eq!(cents(&fixture, "shop", "USD"), before + 500);
        moved.assert_verifies(&fixture);
    }
}

/// Removes the members that say where in a ledger's blocks something is.
fn without_places(mut value: Value) -> Value {
    match &mut value {
        Value::Array(items) => items.iter_mut().for_each(|it| *it = without_places(it.take())),
        Value::Object(members) => {
            members
                .retain(|name, _| !["height", "position", "next_cursor"].contains(&name.as_str()));
            members.values_mut().for_each(|it| *it = without_places(it.take()));
        }
        _ => {}
    }
    value
}
