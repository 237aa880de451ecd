//! Runs `kanjo drill sakura` at small scale: nodes are stopped, killed and restarted, and no
//! payment is lost.

use crate::kanjo;
use serde_json::{Value, json};
use std::process::Stdio;
use std::time::Duration;

/// 1 + 2 + … + 108,000.
const SUM: &str = "5832054000";

#[test]
#[ignore = "slow: cargo xtask e2e drills"]
fn nothing_is_lost_while_two_of_three_nodes_stop_and_recover() {
    let temporary = tempfile::tempdir().expect("a directory");
    let report = temporary.path().join("reports/sakura.md");
    let mut command = kanjo(temporary.path(), &["drill", "sakura"]);
    command.args(["--accounts", "108000", "--duration", "36s", "--report"]).arg(&report);
    // Small segments, so that some are sealed and the nodes share them.
    let output = command.env("KANJO_NODE_SEGMENT_BYTES", "8388608").output().expect("it runs");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let json: Value =
        serde_json::from_str(&stdout).unwrap_or_else(|_| panic!("not JSON: {stdout}"));
    assert!(output.status.success() && json["ok"] == true, "{json:#}");
    assert_eq!((&json["rate"], &json["outage_seconds"]), (&json!(3_000), &json!(12)));

    let passes = json["passes"].as_array().expect("passes");
    assert_eq!(passes.len(), 2);
    for (pass, how) in passes.iter().zip(["stopped as planned", "killed"]) {
        assert_eq!(pass["received"], json!([SUM, SUM, SUM]), "{pass:#}");
        assert_eq!(pass["verified"], true, "{pass:#}");
        assert_eq!(pass["events"].to_string().matches(how).count(), 2, "{pass:#}");
        let degraded = pass["per_second_before_degraded_after"][1].as_u64();
        assert!(degraded > Some(0), "the remaining node must accept payments: {pass:#}");
        let seconds = pass["payments_by_second"].as_array().expect("seconds");
        assert_eq!(seconds.iter().filter_map(Value::as_u64).sum::<u64>(), 108_000);
    }

    let text = std::fs::read_to_string(&report).expect("the report");
    assert!(text.contains("| 5,832,054,000 | 5,832,054,000 |"), "{text}");
    assert_eq!(text.matches("Z | node-").count(), 20, "expected ten blocks from each pass: {text}");
    for picture in ["sakura-1.svg", "sakura-2.svg"] {
        assert!(text.contains(picture) && report.with_file_name(picture).is_file(), "{picture}");
    }
}

#[test]
#[ignore = "slow: cargo xtask e2e drills"]
fn a_drill_that_is_killed_at_every_step_resumes_and_pays_each_account_once() {
    let temporary = tempfile::tempdir().expect("a directory");
    let drill = |duration: &str| {
        let mut command = kanjo(temporary.path(), &["drill", "sakura", "--only", "spread"]);
        command.args(["--accounts", "108000", "--duration", duration, "--data", "data"]);
        command
    };
    let checkpoint = || {
        let bytes = std::fs::read(temporary.path().join("data/spread/checkpoint.json"));
        serde_json::from_slice::<Value>(&bytes.unwrap_or_default()).unwrap_or_default()
    };
    type IsReached = fn(&Value) -> bool;
    let steps: [(&str, IsReached); 4] = [
        ("the setup", |it| it["setup"]["nanos"].as_u64() > Some(0)),
        ("the first payments", |it| !it["recording"]["responses"][0].is_null()),
        ("the outage", |it| it["recording"]["events"].to_string().contains("one node left")),
        ("the recovery", |it| !it["outage"].is_null()),
    ];
    // The first run ends before it has a checkpoint.
    let mut early = drill("60s").stdout(Stdio::null()).spawn().expect("it starts");
    while !temporary.path().join("data/spread/node-1").exists() {
        assert!(early.try_wait().expect("a status").is_none(), "it ended at once");
        std::thread::sleep(Duration::from_millis(20));
    }
    early.kill().and_then(|()| early.wait()).expect("it is killed");
    for (step, is_reached) in steps {
        let mut running = drill("60s").stdout(Stdio::null()).spawn().expect("it starts");
        while !is_reached(&checkpoint()) {
            assert!(running.try_wait().expect("a status").is_none(), "it ended before {step}");
            std::thread::sleep(Duration::from_millis(20));
        }
        // Payments are then on the ledger that the checkpoint lacks.
        std::thread::sleep(Duration::from_millis(500));
        running.kill().and_then(|()| running.wait()).expect("it is killed");
    }

    let refused = drill("30s").output().expect("it runs");
    assert!(String::from_utf8_lossy(&refused.stdout).contains("--rate 1800"), "{refused:?}");
    // The second run finds the pass finished, and reports it again.
    for _ in 0..2 {
        let output = drill("60s").output().expect("it runs");
        let json: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert!(output.status.success() && json["ok"] == true, "{json:#}");
        let pass = &json["passes"][0];
        assert_eq!(
            (&pass["received"], &pass["payments"]),
            (&json!([SUM, SUM, SUM]), &json!(108_000))
        );
        assert_eq!(pass["events"].to_string().matches("interrupted").count(), 3, "{pass:#}");
        assert!(pass["offline_seconds"].as_f64() >= Some(20.0), "the outage is repeated: {pass:#}");
    }
}

#[test]
fn an_existing_directory_for_the_second_pass_is_rejected_up_front() {
    let temporary = tempfile::tempdir().expect("a directory");
    let data = temporary.path().join("data");
    std::fs::create_dir_all(data.join("one")).expect("made");
    let mut command = kanjo(temporary.path(), &["drill", "sakura"]);
    let output = command.args(["--accounts", "10000", "--data"]).arg(&data).output().expect("runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains("already_exists"), "{output:?}");
    assert!(!output.status.success() && !data.join("spread").exists());
}

#[test]
fn duration_and_rate_are_mutually_exclusive() {
    let temporary = tempfile::tempdir().expect("a directory");
    let both = ["drill", "sakura", "--accounts", "10000", "--duration", "1s", "--rate", "9000"];
    let output = kanjo(temporary.path(), &both).output().expect("it runs");
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}
