//! All attacks of `kanjo drill attack`, small: nothing is gained, and honest payments go through.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod common;

use common::World;
use serde_json::Value;

/// Honest payments beside each attack.
const PAYMENTS: u64 = 200;
const ATTACKS: [&str; 12] = [
    "forge",
    "replay",
    "reorder",
    "double-spend",
    "oversized",
    "malformed",
    "slow",
    "silent",
    "signatures",
    "look-ups",
    "links",
    "equivocate",
];

fn texts<'a>(attack: &'a Value, field: &str) -> Vec<&'a str> {
    let met = attack["met"].as_array().expect("what it met").iter();
    met.map(|one| one[field].as_str().expect("text")).collect()
}

#[test]
fn every_attack_is_refused_and_honest_payments_go_through() {
    let temporary = tempfile::tempdir().expect("a directory");
    let report = temporary.path().join("reports/attack.md");
    let rate = PAYMENTS.to_string();
    let mut command = World::new(temporary.path()).command(&["drill", "attack", "--seconds", "1"]);
    command.args(["--rate", &rate, "--sentinel"]).arg(common::sentinel());
    command.arg("--report").arg(&report);
    let output = command.output().expect("the program runs");
    let said = String::from_utf8_lossy(&output.stdout);
    let json: Value = serde_json::from_str(&said).unwrap_or_else(|_| panic!("not JSON: {said}"));

    let attacks = json["attacks"].as_array().unwrap_or_else(|| panic!("{json:#}"));
    let names: Vec<&str> = attacks.iter().filter_map(|attack| attack["name"].as_str()).collect();
    assert_eq!(names, ATTACKS);
    for attack in attacks {
        assert_eq!(attack["breaches"], serde_json::json!([]), "{attack:#}");
        assert_eq!(attack["ledger_changes"], serde_json::json!([]), "{attack:#}");
        assert_eq!(attack["honest"]["payments"], PAYMENTS, "{attack:#}");
        assert!(attack["sent"].as_u64().is_some_and(|sent| sent > 0), "{attack:#}");
    }
    let met = |name: &str| {
        let attack = attacks.iter().find(|attack| attack["name"] == name).expect("it is there");
        texts(attack, "met")
    };
    assert!(met("forge").contains(&"refused: bad_signature"), "{json:#}");
    assert!(met("forge").contains(&"refused: invalid_keys"), "{json:#}");
    assert!(met("replay").contains(&"refused: already_used"), "{json:#}");
    assert!(met("replay").contains(&"refused: wrong_chain"), "{json:#}");
    assert!(met("replay").contains(&"refused: expired"), "{json:#}");
    assert!(met("reorder").contains(&"refused: bad_signature"), "{json:#}");
    assert!(met("reorder").contains(&"recorded as failed: insufficient_funds"), "{json:#}");
    assert!(met("reorder").contains(&"refused: already_used"), "{json:#}");
    assert!(met("double-spend").contains(&"recorded as failed: insufficient_funds"), "{json:#}");
    assert!(met("oversized").contains(&"HTTP 413 too_large"), "{json:#}");
    assert!(met("equivocate").contains(&"refused: it signed another header there"), "{json:#}");
    assert!(met("equivocate").contains(&"doubted: it has no vote any more"), "{json:#}");
    assert_eq!((&json["verified"], &json["ok"]), (&Value::Bool(true), &Value::Bool(true)));
    assert!(output.status.success(), "{json:#}");

    let text = std::fs::read_to_string(&report).expect("the report");
    assert!(text.contains("What was not tried"), "{text}");
}
