//! The endpoints of the operator console: identity, API keys, the audit log and open proposals.

use crate::access::Bank;
use crate::common::money::{
    EUR, LATER, action, assert_code, create_token, policy, read, signed, start, submit_ok,
};
use crate::common::{HttpResponse, client, request};
use kanjo_api::RecordPage;
use kanjo_api::access::{AuditPage, CreatedKey};
use kanjo_auth::{ApiKey, AuthDir, Scope, now_ms};
use kanjo_types::money::{AdminAction, Direction, FreezeTarget, Grant, Role};
use kanjo_types::{ActionId, Operation, Record};
use serde_json::{Value, json};

const CREDENTIALS: &str = "/v1/admin/credentials";

fn post(bank: &Bank, key: &ApiKey, path: &str, body: &Value) -> HttpResponse {
    let bearer = format!("Bearer {}", key.expose());
    let headers = [("authorization", bearer.as_str()), ("content-type", "application/json")];
    request(bank.node.address(), "POST", path, &headers, body.to_string().as_bytes())
}

fn create(bank: &Bank, key: &ApiKey, body: &Value) -> ApiKey {
    let created: CreatedKey =
        serde_json::from_value(post(bank, key, CREDENTIALS, body).json()).unwrap();
    created.key.parse().unwrap()
}

fn local_admin(bank: &Bank) -> ApiKey {
    ApiKey::read(&AuthDir::of(&bank.ledger.data()).admin_key()).unwrap()
}

#[test]
fn a_key_is_created_used_and_revoked_and_the_audit_log_has_all_but_its_secret() {
    let bank = Bank::start();
    let admin = local_admin(&bank);
    assert_eq!(bank.send(None, "GET", "/v1/identity").json()["name"], Value::Null);
    assert_eq!(bank.send(Some(&admin), "GET", CREDENTIALS).json()["admits_anonymous"], true);
    let key = create(&bank, &admin, &json!({ "name": "shop", "scopes": ["read-all"] }));
    create(&bank, &admin, &json!({ "name": "till", "scopes": ["submit"] }));
    let identity = json!({ "name": "shop", "scopes": ["read-own", "read-all"], "users": [], "gateway": false });
    assert_eq!(bank.send(Some(&key), "GET", "/v1/identity").json(), identity);
    assert_code(&bank.send(None, "GET", "/v1/identity"), 401, "unauthenticated");
    let revoke =
        |name: &str| bank.send(Some(&admin), "POST", &format!("{CREDENTIALS}/{name}/revoke"));
    assert_eq!(revoke("shop").json()["credential"]["status"], "revoked");
    assert_code(&revoke("nobody"), 404, "unknown_credential");
    assert_code(&bank.send(Some(&key), "GET", "/v1/identity"), 401, "unauthenticated");
    for (query, name, next) in
        [("limit=1&cursor=o", "shop", json!("shop")), ("cursor=shop", "till", Value::Null)]
    {
        let page = bank.send(Some(&admin), "GET", &format!("{CREDENTIALS}?{query}")).json();
        assert_eq!((&page["credentials"][0]["name"], &page["next_cursor"]), (&json!(name), &next));
    }

    let (mut lines, mut cursor) = (Vec::new(), Some(String::new()));
    while let Some(query) = cursor {
        let page =
            bank.send(Some(&admin), "GET", &format!("/v1/admin/audit?limit=3{query}")).json();
        let page: AuditPage = serde_json::from_value(page).unwrap();
        lines.extend(page.lines);
        cursor = page.next_cursor.map(|next| format!("&cursor={next}"));
    }
    let text: String = lines.iter().rev().flat_map(|line| [line, "\n"]).collect();
    let file = AuthDir::of(&bank.ledger.data()).audit().join("000001.jsonl");
    assert!(std::fs::read_to_string(file).unwrap().starts_with(&text));
    assert!(text.contains("created shop: read-all") && text.contains("revoked shop"), "{text}");
    assert!(!text.contains(key.expose()));
}

#[test]
fn revoking_the_nodes_own_key_ends_what_it_created_and_an_old_file_does_not_undo_that() {
    let mut bank = Bank::start();
    let stolen = local_admin(&bank);
    let key = create(&bank, &stolen, &json!({ "name": "shop", "scopes": ["read-all"] }));
    let list = bank.send(Some(&stolen), "GET", CREDENTIALS).json();
    let creator = list["credentials"][1]["created_by"].as_str().unwrap();
    let revoked = bank.send(Some(&stolen), "POST", &format!("{CREDENTIALS}/{creator}/revoke"));
    assert_eq!(revoked.json()["also_revoked"], json!(["shop"]));
    assert_code(&bank.send(Some(&stolen), "GET", CREDENTIALS), 401, "unauthenticated");

    // `admin.key` still holds the stolen key, as it would after a restore.
    bank.node.stop().unwrap();
    bank.node = bank.ledger.start();
    for key in [&stolen, &key] {
        assert_code(&bank.send(Some(key), "GET", "/v1/identity"), 401, "unauthenticated");
    }
    assert_eq!(bank.send(Some(&local_admin(&bank)), "GET", CREDENTIALS).status, 200);
}

#[test]
fn a_new_key_has_no_right_that_its_creator_lacks() {
    let bank = Bank::start();
    let (users, end_ms) = (&bank.ledger.users, now_ms() + 3_600_000);
    let valid = json!({ "name": "deputy", "scopes": ["administer", "read-all"], "users": [users[0]], "expires_ms": end_ms });
    let deputy = create(&bank, &local_admin(&bank), &valid);
    let member = bank.key("member", &[Scope::Proxy, Scope::Administer], 0);
    for (field, value, status) in [
        ("scopes", json!(["replicate"]), 403),
        ("scopes", json!(["submit"]), 403),
        ("users", json!([users[1]]), 403),
        ("expires_ms", json!(end_ms + 1), 403),
        ("expires_ms", Value::Null, 403),
        ("expires_ms", json!(1), 400),
        ("scopes", json!(["root"]), 400),
        ("name", json!("deputy"), 400),
        ("name", json!("local-admin"), 400),
        ("name", json!("passkey@2"), 400),
    ] {
        let mut body = valid.clone();
        body["name"] = json!("other");
        body[field] = value;
        assert_eq!(post(&bank, &deputy, CREDENTIALS, &body).status, status, "{body}");
    }
    assert_eq!(
        post(&bank, &member, CREDENTIALS, &json!({ "name": "other", "scopes": ["proxy"] })).status,
        403
    );
    assert_eq!(
        bank.send(Some(&deputy), "POST", &format!("{CREDENTIALS}/member/revoke")).status,
        403
    );
    let relayer =
        json!({ "name": "relayer", "scopes": ["administer", "read-own"], "zones": ["retail"] });
    let relayer = create(&bank, &local_admin(&bank), &relayer);
    let other_zone = json!({ "name": "other", "scopes": ["read-own"], "zones": ["wholesale"] });
    assert_eq!(post(&bank, &relayer, CREDENTIALS, &other_zone).json()["field"], "zones");
    create(
        &bank,
        &deputy,
        &json!({ "name": "other", "scopes": ["read-own"], "users": [users[0]], "expires_ms": end_ms }),
    );
}

#[test]
fn proposals_are_listed_until_they_are_decided_or_expire() {
    let (ledger, clock, node) = start(4);
    let client = client(&node);
    let grant = Grant {
        role: Role::Freezer,
        holders: crate::common::money::sorted(&ledger, &[1, 2]),
        threshold: 2,
    };
    create_token(&ledger, &client, policy(&ledger), vec![grant]);
    let run = |author, operation| submit_ok(&client, &signed(&ledger, author, vec![operation]));
    let ids = [0, 1, 2, 3].map(|wallet| {
        let target = FreezeTarget::Wallet(ledger.wallets[wallet]);
        let freeze =
            AdminAction::Freeze { token: EUR, target, direction: Direction::Both, until_ms: None };
        ActionId::derive(run(1, action(freeze, Vec::new())), 0, 0)
    });
    run(2, Operation::ApproveAction { action: ids[1], evidence: Vec::new() });
    run(2, Operation::RejectAction { action: ids[3] });
    let list = |query: &str| {
        let page: RecordPage = read(node.address(), &format!("/v1/proposals?{query}"));
        let id = |record| {
            if let Record::Action(action) = record { action.id } else { panic!("{record:?}") }
        };
        (page.records.into_iter().map(|view| id(view.record)).collect::<Vec<_>>(), page.next_cursor)
    };
    assert_eq!(list("token=EUR"), (vec![ids[2], ids[0]], None));
    assert_eq!(list("token=1"), (vec![], None));
    let (first, cursor) = list("limit=1");
    assert_eq!(
        (first, list(&format!("cursor={}", cursor.unwrap())).0),
        (vec![ids[2]], vec![ids[0]])
    );
    clock.set(LATER + 1);
    assert_eq!(list("limit=9"), (vec![], None));
}
