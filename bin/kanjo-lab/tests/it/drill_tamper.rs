//! Runs `kanjo drill tamper` at small scale: no change goes undetected, and every kind of file and
//! outcome is covered.

use crate::kanjo;
use serde_json::Value;
use std::collections::BTreeSet;

fn items(json: &Value) -> &[Value] {
    json.as_array().expect("a list")
}

fn sum(items: &[Value], field: &str) -> u64 {
    items.iter().map(|item| item[field].as_u64().expect(field)).sum()
}

#[test]
#[ignore = "slow: cargo xtask e2e drills"]
fn no_change_of_files_blocks_or_proofs_goes_unnoticed() {
    let dir = tempfile::tempdir().expect("temp dir");
    let report = dir.path().join("reports/tamper.md");
    let output = kanjo(dir.path(), &["drill", "tamper"])
        .args(["--flips", "1", "--payments", "200", "--report"])
        .arg(&report)
        .output()
        .expect("it runs");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let json: Value = serde_json::from_str(&stdout).unwrap_or_else(|error| {
        panic!("{error}: {stdout}{}", String::from_utf8_lossy(&output.stderr))
    });
    assert_eq!(
        (&json["ok"], &json["missed"]),
        (&true.into(), &Value::Array(Vec::new())),
        "{stdout}"
    );
    assert!(output.status.success(), "{stdout}");

    let data = items(&json["data"]);
    let files: BTreeSet<&str> = data.iter().filter_map(|field| field["file"].as_str()).collect();
    for file in [
        "genesis.json",
        "vote.key",
        "log, sealed segment",
        "log, active segment",
        "log, segment sidecar",
        "state store",
        "index",
    ] {
        assert!(files.contains(file), "{file} is not among {files:?}");
    }
    for outcome in ["refused_at_start", "found_by_verify", "healed", "no_effect"] {
        assert!(sum(data, outcome) > 0, "{outcome}: {data:?}");
    }
    assert_eq!(sum(data, "flips"), data.len() as u64);

    let changes = items(&json["forger"]["changes"]);
    assert!(changes.len() > 10);
    for change in changes {
        for forger in ["checksums", "hashes", "vote_key"] {
            assert!(change["forger"][forger]["message"].is_string(), "{change}");
        }
    }
    let parts = items(&json["forger"]["parts"]);
    assert!(sum(parts, "flips") > 0);
    assert_eq!(sum(parts, "found"), sum(parts, "flips"));

    // The files alone cannot reveal a rollback to an older copy, but a retained proof can.
    let older = items(&json["rollbacks"]);
    assert!(older.iter().any(|older| older["verify"].is_null() && older["start"].is_null()));
    assert!(older.iter().all(|older| older["retained_proof"].is_string()), "{older:?}");

    let proofs = items(&json["proofs"]["bytes"]);
    assert_eq!(sum(proofs, "flips"), sum(proofs, "bytes"));
    assert!(sum(proofs, "hashes") > 0 && sum(proofs, "votes") > 0, "{proofs:?}");
    let forged = items(&json["proofs"]["forged"]);
    assert!(!forged.is_empty());
    assert!(forged.iter().all(|forged| forged["refused"].is_string()), "{forged:?}");

    let written = std::fs::read_to_string(&report).expect("a report");
    assert!(written.contains("None went undetected"), "{written}");
    assert!(!written.contains("copy-"), "the report must not name a temporary directory");
}
