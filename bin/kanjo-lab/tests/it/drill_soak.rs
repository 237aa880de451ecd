//! Runs `kanjo drill soak` for the shortest time in which members prune.

use crate::kanjo;
use serde_json::Value;

#[test]
#[ignore = "slow: cargo xtask e2e drills"]
fn all_features_stay_exact_under_kills_partitions_and_bit_flips() {
    let temporary = tempfile::tempdir().expect("a directory");
    let report = temporary.path().join("reports/soak.md");
    let mut command = kanjo(temporary.path(), &["drill", "soak", "--duration", "3m"]);
    let output = command.args(["--rate", "20", "--report"]).arg(&report).output().expect("it runs");
    let progress = String::from_utf8_lossy(&output.stderr);
    let json: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert!(output.status.success() && json["ok"] == true, "{progress}\n{json:#}");

    let text = std::fs::read_to_string(&report).expect("the report");
    for (picture, lines) in [("soak-latency.svg", 3), ("soak-memory.svg", 14), ("soak-disk.svg", 9)]
    {
        let drawn = std::fs::read_to_string(report.with_file_name(picture)).expect("a chart");
        assert!(text.contains(picture), "{text}");
        assert_eq!(drawn.matches("<polyline").count(), lines, "{picture}");
    }
}

#[test]
fn a_run_that_is_too_short_to_prune_is_refused() {
    let temporary = tempfile::tempdir().expect("a directory");
    let output = kanjo(temporary.path(), &["drill", "soak", "--duration", "1m"]).output();
    assert_eq!(output.expect("it runs").status.code(), Some(2));
}
