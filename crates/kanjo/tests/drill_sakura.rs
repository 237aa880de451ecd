//! `kanjo drill sakura`, small: nodes stop, are killed and come back, and nothing is lost.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod common;

use common::World;
use serde_json::{Value, json};

/// 1 + 2 + … + 108,000.
const SUM: &str = "5832054000";

#[test]
fn nothing_is_lost_while_two_of_three_nodes_go_and_come_back() {
    let temporary = tempfile::tempdir().expect("a directory");
    let report = temporary.path().join("reports/sakura.md");
    let mut command = World::new(temporary.path()).command(&["drill", "sakura"]);
    command.args(["--accounts", "108000", "--duration", "36s", "--report"]).arg(&report);
    let output = command.arg("--sentinel").arg(common::sentinel()).output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stdout);
    let json: Value = serde_json::from_str(&said).unwrap_or_else(|_| panic!("not JSON: {said}"));
    assert!(output.status.success() && json["ok"] == true, "{json:#}");
    assert_eq!((&json["rate"], &json["outage_seconds"]), (&json!(3_000), &json!(12)));

    let passes = json["passes"].as_array().expect("passes");
    assert_eq!(passes.len(), 2);
    for (pass, how) in passes.iter().zip(["stopped as planned", "killed"]) {
        assert_eq!(pass["received"], json!([SUM, SUM, SUM]), "{pass:#}");
        assert_eq!(pass["verified"], true, "{pass:#}");
        assert_eq!(pass["events"].to_string().matches(how).count(), 2, "{pass:#}");
        let degraded = pass["per_second_before_degraded_after"][1].as_u64();
        assert!(degraded > Some(0), "the node that is left takes payments: {pass:#}");
        let seconds = pass["payments_by_second"].as_array().expect("seconds");
        assert_eq!(seconds.iter().filter_map(Value::as_u64).sum::<u64>(), 108_000);
    }

    let text = std::fs::read_to_string(&report).expect("the report");
    assert!(text.contains("| 5,832,054,000 | 5,832,054,000 |"), "{text}");
    assert_eq!(text.matches("Z | node-").count(), 20, "ten blocks of each pass: {text}");
    for picture in ["sakura-1.svg", "sakura-2.svg"] {
        assert!(text.contains(picture) && report.with_file_name(picture).is_file(), "{picture}");
    }
}

#[test]
fn what_would_spoil_the_second_pass_is_refused_before_the_first() {
    let temporary = tempfile::tempdir().expect("a directory");
    let data = temporary.path().join("data");
    std::fs::create_dir_all(data.join("one")).expect("made");
    let mut command = World::new(temporary.path()).command(&["drill", "sakura"]);
    let output = command.args(["--accounts", "10000", "--data"]).arg(&data).output().expect("runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains("already_there"), "{output:?}");
    assert!(!output.status.success() && !data.join("spread").exists());
}

#[test]
fn a_duration_and_a_rate_are_not_taken_together() {
    let temporary = tempfile::tempdir().expect("a directory");
    let both = ["drill", "sakura", "--accounts", "10000", "--duration", "1s", "--rate", "9000"];
    let output = World::new(temporary.path()).command(&both).output().expect("it runs");
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}
