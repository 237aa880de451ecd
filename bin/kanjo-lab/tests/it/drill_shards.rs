//! Runs `kanjo drill shards` with a small load.

use crate::drill_regions::{assert_interrupt_cleans_up, assert_nothing_remains};
use crate::kanjo;
use serde_json::Value;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns the drill's command, which keeps its temporary files in `dir`.
fn drill(dir: &Path) -> Command {
    let mut command = kanjo(dir, &["drill", "shards", "--accounts", "200", "--rate", "100"]);
    command.args(["--duration", "2s"]).env("TMPDIR", dir);
    command
}

#[test]
#[ignore = "slow: cargo xtask e2e drills"]
fn nothing_is_lost_while_nodes_are_added_and_killed() {
    let [temporary, reports] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (mut command, report) = (drill(temporary.path()), reports.path().join("shards.md"));
    let output = command.arg("--report").arg(&report).stderr(Stdio::inherit()).output().unwrap();
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(output.status.success() && json["ok"] == true && json["lost"] == 0, "{json}");
    assert!(json["acknowledged"].as_u64() > Some(0));
    assert!(json["sub_chains_by_second"].as_array().unwrap().iter().any(|count| count != 1));
    let holders = |stage: &Value| stage["placement"]["holders"].as_array().unwrap().len();
    assert!(json["stages"].as_array().unwrap().iter().map(holders).eq([3, 5, 4, 3]), "{json}");
    let markdown = std::fs::read_to_string(report).unwrap();
    for picture in (1..=5).map(|number| format!("shards-{number}.svg")) {
        assert!(markdown.contains(&picture) && reports.path().join(picture).exists());
    }
    assert_nothing_remains(temporary.path());
}

#[test]
#[ignore = "slow: cargo xtask e2e drills"]
fn an_interrupted_drill_cleans_up() {
    let temporary = tempfile::tempdir().unwrap();
    assert_interrupt_cleans_up(drill(temporary.path()), temporary.path(), "Killed");
}
