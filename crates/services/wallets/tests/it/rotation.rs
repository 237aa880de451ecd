//! The rotation of a manager's key.

use crate::rig::{Ledger, User, action, parse, reason, start, with, yen};
use kanjo_auth::Scope;
use kanjo_types::money::{AdminAction, Grant, Role};
use kanjo_types::{Access, Operation, ResultCode};
use kanjo_wallets::rotation::Options;
use serde_json::{Value, json};

/// Describes the customers that a rotation has left behind.
fn failures(report: &Value) -> String {
    let failures = report["failures"].as_array().unwrap().iter();
    let mut all: Vec<_> =
        failures.map(|it| format!("{} {}", it["external_id"], it["reason"])).collect();
    all.sort();
    all.join(", ").replace('"', "")
}

fn appoint_guardian(ledger: &Ledger, user: &User, guardian: &User) {
    let grant = Grant { role: Role::Guardian, holders: vec![guardian.id], threshold: 1 };
    ledger.submit(user, [Operation::SetGuardians { grant, delay_ms: 1_000 }]);
}

fn replace_keys(ledger: &Ledger, user: &User, access: &Access) {
    ledger.submit(user, [Operation::RotateKeys { user: user.id, access: access.clone() }]);
}

#[test]
fn a_stolen_key_loses_its_authority_and_customers_that_cannot_be_rotated_are_listed() {
    let (ledger, manager, app) = start();
    for name in ["taken", "disguised", "suspended", "closed"] {
        app.post("customers", "", json!({ "external_id": name })).ok();
    }
    app.post("customers/closed/close", "", json!({})).ok();
    let [alice, taken, disguised, suspended] =
        ["alice", "taken", "disguised", "suspended"].map(|name| {
            let customer = app.get(&format!("customers/{name}")).ok();
            let (id, wallet) = (parse(&customer["id"]), parse(&customer["wallet"]));
            User { id, wallet, key: manager.steal_key() }
        });
    let (eve, new_key) = (ledger.stranger(), manager.new_key());
    let [new, own] = [&new_key, &eve.key].map(|it| Access::Single(it.public()));
    let inside = app.post("holds", "", yen("5")).id();
    let outside = app.post("holds", "", with(yen("6"), "to", json!(eve.wallet))).id();
    for victim in [&alice, &disguised] {
        appoint_guardian(&ledger, victim, &eve);
    }
    replace_keys(&ledger, &taken, &own);
    replace_keys(&ledger, &disguised, &new);
    ledger.operate(Operation::SuspendUser { user: suspended.id, reason: reason() });

    let abandoning = Options { abandon_max: 1, ..Options::default() };
    let report = manager.rotate(&new_key, Options { is_compromised: true, ..abandoning });
    assert_eq!(failures(&report), "suspended signer_suspended, taken keys_changed", "{report}");
    assert_eq!((&report["finished"], &report["rotated"]), (&json!(false), &json!(4)), "{report}");
    ledger.operate(Operation::ResumeUser { user: suspended.id, reason: reason() });
    appoint_guardian(&ledger, &suspended, &eve);
    replace_keys(&ledger, &suspended, &new);
    let report = manager.rotate(&new_key, abandoning);
    assert_eq!((&*failures(&report), &report["finished"]), ("taken keys_changed", &json!(true)));
    assert_eq!((&report["compromised"], &report["rotated"]), (&json!(true), &json!(1)), "{report}");
    let users = ledger.get("users?limit=256")["users"].take();
    let has_key =
        |key: &Value| users.as_array().unwrap().iter().any(|it| it["access"]["single"] == *key);
    assert!(has_key(&report["key"]) && !has_key(&report["old_keys"][0]), "{users}");
    for victim in [&alice, &disguised, &suspended] {
        let request = action(AdminAction::Recover { user: victim.id, access: own.clone().into() });
        let recovery = Operation::Action { request, evidence: Vec::new() };
        assert_eq!(ledger.attempt(&eve, [recovery]).1, ResultCode::NotHolder);
    }

    // The holds are disputed now. Only a client with the scope `fund` can pay one out.
    let till = manager.client("till", &[Scope::Submit]);
    till.post(&format!("holds/{inside}/capture"), "", json!({})).ok();
    till.post(&format!("holds/{outside}/capture"), "", json!({})).is(422, "authority_revoked");
    app.post(&format!("holds/{outside}/capture"), "", json!({})).ok();
    // The thief cannot bring an abandoned customer back, with guardians of its own.
    replace_keys(&ledger, &User { key: eve.key, ..taken }, &new);
    app.get("customers/taken").is(404, "unknown_customer");
    std::fs::remove_file(manager.directory.path().join("signing-key.json")).unwrap();
    let report = manager.rotate(&new_key, Options::default());
    assert_eq!((&report["finished"], &report["customers"]), (&json!(true), &json!(5)), "{report}");
}
