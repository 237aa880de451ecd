//! Runs `kanjo drill regions` with a small load, and interrupts it.

use crate::kanjo;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns the drill's command, which keeps its temporary files in `dir`.
fn drill(dir: &Path) -> Command {
    let mut command = kanjo(dir, &["drill", "regions", "--duration", "3s", "--rate", "10"]);
    command.args(["--bandwidth", "5", "--delay", "50ms"]).env("TMPDIR", dir);
    command
}

pub(crate) fn assert_nothing_remains(dir: &Path) {
    assert_eq!(std::fs::read_dir(dir).unwrap().count(), 0, "files remain");
    let found = Command::new("pgrep").arg("-af").arg(dir).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&found.stdout), "", "processes remain");
}

#[test]
#[ignore = "slow: cargo xtask e2e drills"]
fn nothing_is_lost_while_each_site_is_cut_off() {
    let temporary = tempfile::tempdir().unwrap();
    let output = drill(temporary.path()).stderr(Stdio::inherit()).output().unwrap();
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    println!("{json:#}");
    assert!(output.status.success() && json["ok"] == true && json["lost"] == 0);
    assert!(json["acknowledged"].as_u64() > Some(0));
    // No payment can be final before another site has answered.
    for load in ["alone", "under_load"] {
        assert!(json["one_way_delays"][load].as_f64() >= Some(2.0));
    }
    let cuts = json["cuts"].as_array().unwrap();
    let mut sites: Vec<_> = cuts.iter().map(|cut| cut["site"].as_str().unwrap()).collect();
    sites.sort_unstable();
    assert_eq!(sites, ["Hokkaido", "Tokyo", "the witness"]);
    assert!(cuts.iter().any(|cut| cut["had_leader"] == true));
    assert_nothing_remains(temporary.path());
}

#[test]
#[ignore = "slow: cargo xtask e2e drills"]
fn an_interrupted_drill_cleans_up() {
    let temporary = tempfile::tempdir().unwrap();
    assert_interrupt_cleans_up(drill(temporary.path()), temporary.path(), "Cutting off");
}

/// Interrupts a drill whose temporary files are in `dir`, once it has printed `step`.
pub(crate) fn assert_interrupt_cleans_up(mut command: Command, dir: &Path, step: &str) {
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(progress.any(|line| line.unwrap().contains(step)));
    assert!(
        Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap().success()
    );
    let output = child.wait_with_output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("interrupted"), "{output:?}");
    assert!(!output.status.success());
    assert_nothing_remains(dir);
}
