//! Runs every attack of `kanjo drill attack` at small scale: none succeeds, and all honest payments
//! go through.

use crate::kanjo;
use serde_json::Value;

/// Honest payments during each attack.
const PAYMENTS: u64 = 200;
const ATTACKS: [&str; 29] = [
    "forge",
    "replay",
    "reorder",
    "double-spend",
    "oversized",
    "malformed",
    "expansion",
    "dense-flood",
    "dense-log",
    "slow",
    "idle",
    "streams",
    "abandoned-streams",
    "unread",
    "large-queries",
    "conditions",
    "schedules",
    "dropped-tables",
    "dust",
    "log-growth",
    "suspension",
    "wrong-keys",
    "revoked-key",
    "log-flood",
    "sql-logins",
    "signatures",
    "bad-signatures",
    "cluster-port",
    "equivocate",
];

fn texts<'a>(attack: &'a Value, field: &str) -> Vec<&'a str> {
    let responses = attack["responses"].as_array().expect("a list of responses").iter();
    responses.map(|one| one[field].as_str().expect("text")).collect()
}

#[test]
#[ignore = "slow: cargo xtask e2e drills"]
fn every_attack_is_refused_and_honest_payments_go_through() {
    let temporary = tempfile::tempdir().expect("a directory");
    let report = temporary.path().join("reports/attack.md");
    let rate = PAYMENTS.to_string();
    let mut command = kanjo(temporary.path(), &["drill", "attack", "--seconds", "1"]);
    command.args(["--rate", &rate]);
    command.arg("--report").arg(&report);
    let output = command.output().expect("the program runs");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let json: Value =
        serde_json::from_str(&stdout).unwrap_or_else(|_| panic!("not JSON: {stdout}"));

    let attacks = json["attacks"].as_array().unwrap_or_else(|| panic!("{json:#}"));
    let names: Vec<&str> = attacks.iter().filter_map(|attack| attack["name"].as_str()).collect();
    assert_eq!(names, ATTACKS);
    for attack in attacks {
        assert_eq!(attack["breaches"], serde_json::json!([]), "{attack:#}");
        assert_eq!(attack["ledger_changes"], serde_json::json!([]), "{attack:#}");
        assert_eq!(attack["honest"]["payments"], PAYMENTS, "{attack:#}");
        assert!(attack["p99_ratio"].is_number(), "{attack:#}");
        assert!(attack["sent"].as_u64().is_some_and(|sent| sent > 0), "{attack:#}");
    }
    let responses = |name: &str| {
        let attack = attacks.iter().find(|attack| attack["name"] == name).expect("it is there");
        texts(attack, "response")
    };
    assert!(responses("forge").contains(&"refused: bad_signature"), "{json:#}");
    assert!(responses("forge").contains(&"refused: invalid_keys"), "{json:#}");
    assert!(responses("replay").contains(&"the earlier outcome"), "{json:#}");
    assert!(responses("replay").contains(&"refused: wrong_chain"), "{json:#}");
    assert!(responses("replay").contains(&"refused: expired"), "{json:#}");
    assert!(responses("reorder").contains(&"refused: bad_signature"), "{json:#}");
    assert!(responses("reorder").contains(&"recorded as failed: insufficient_funds"), "{json:#}");
    assert!(responses("reorder").contains(&"the earlier outcome"), "{json:#}");
    assert!(
        responses("double-spend").contains(&"recorded as failed: insufficient_funds"),
        "{json:#}"
    );
    for (name, response) in [
        ("expansion", "HTTP 413 too_large"),
        ("dense-log", "recorded as failed"),
        ("streams", "HTTP/1.1 429 Too Many Requests"),
        ("abandoned-streams", "HTTP 400"),
        ("conditions", "recorded as failed: row_changed"),
        ("schedules", "recorded as failed: quota_exceeded"),
        ("dropped-tables", "recorded as failed: quota_exceeded"),
        ("dust", "recorded as failed: quota_exceeded"),
        ("log-growth", "refused: log_budget_exceeded"),
        ("log-growth", "refused: evidence_too_large"),
        ("suspension", "refused: signer_suspended"),
        ("wrong-keys", "HTTP 429 rate_limited"),
        ("sql-logins", "refused unchecked"),
        ("bad-signatures", "refused: overloaded"),
    ] {
        assert!(
            responses(name).iter().any(|it| it.starts_with(response)),
            "{name}: {:?}",
            responses(name)
        );
    }
    assert!(responses("oversized").contains(&"HTTP 413 too_large"), "{json:#}");
    assert!(
        responses("equivocate").contains(&"refused: already signed another header at this height"),
        "{json:#}"
    );
    assert!(responses("equivocate").contains(&"quarantined: the member lost its vote"), "{json:#}");
    assert_eq!((&json["verified"], &json["ok"]), (&Value::Bool(true), &Value::Bool(true)));
    assert!(output.status.success(), "{json:#}");

    let text = std::fs::read_to_string(&report).expect("the report");
    assert!(text.contains("## Not tested"), "{text}");
}
