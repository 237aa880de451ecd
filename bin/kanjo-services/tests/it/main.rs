//! Integration tests of `kanjo-services`, run through `kanjo` as users do.
#![allow(clippy::expect_used, reason = "a panic fails the test")]

use kanjo_cli_kit::process::Process;
use kanjo_testing::binaries;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Runs a command line in `dir`, and returns its exit code and everything that it printed.
fn run(program: &Path, dir: &Path, line: &str, variable: Option<&str>) -> (Option<i32>, String) {
    let mut command = Command::new(program);
    command.current_dir(dir).env("KANJO_HOME", dir).envs(variable.map(|name| (name, "1")));
    let output = command.args(line.split(' ')).output().expect("it starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code(), text)
}

#[test]
fn help_completions_and_man_pages_cover_the_other_binaries() {
    let dir = tempfile::tempdir().expect("a directory");
    for (line, expected) in [
        ("bank serve --help", "Usage: kanjo bank serve"),
        ("help relay", "--standby"),
        ("zone check --help", "--peer-api-key-file"),
        ("bridge demo --help", "--anvil"),
        ("completions bash", "--cursor-file"),
        ("man-pages man", "Wrote the man pages"),
    ] {
        let (code, text) = run(&binaries::kanjo(), dir.path(), line, None);
        assert!(code == Some(0) && text.contains(expected), "{line}: {text}");
    }
    for page in ["kanjo-pay.1", "kanjo-bank-serve.1", "kanjo-zone-pay.1"] {
        assert!(dir.path().join("man").join(page).is_file(), "{page}");
    }
}

#[test]
fn a_service_that_is_not_built_names_the_command_that_builds_it() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let alone = dir.path().join("kanjo");
    fs::hard_link(binaries::kanjo(), &alone).expect("linked");
    fs::write(dir.path().join(".cargo-lock"), "").expect("written");
    let (code, text) = run(&alone, dir.path(), "bank serve --data .", None);
    assert!(code == Some(1) && text.contains("run 'cargo build"), "{text}");
}

#[test]
fn every_server_reads_its_file_and_its_variables_and_refuses_unknown_settings() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("kanjo.toml"), "colour = 1").expect("written");
    let (kanjo, sentinel) = (binaries::kanjo(), binaries::sentinel());
    for (program, line, prefix) in [
        (&kanjo, "node --data .", "NODE"),
        (&kanjo, "gateway --data .", "GATEWAY"),
        (&kanjo, "sql serve --data .", "SQL_SERVE"),
        (&kanjo, "wallets-manager serve --data .", "WALLETS_MANAGER_SERVE"),
        (&kanjo, "bank serve --data .", "BANK_SERVE"),
        (&kanjo, "bank core serve --data .", "BANK_CORE_SERVE"),
        (&kanjo, "terminal run --data .", "TERMINAL_RUN"),
        (&kanjo, "bridge sign ethereum --data .", "BRIDGE_SIGN"),
        (&kanjo, "bridge relay ethereum --config kanjo.toml", "BRIDGE_RELAY"),
        (&kanjo, "events --config kanjo.toml", "EVENTS"),
        (&kanjo, "relay --config kanjo.toml", "RELAY"),
        (&sentinel, "run --dir .", "SENTINEL_RUN"),
    ] {
        for variable in [None, Some(format!("KANJO_{prefix}_COLOUR").as_str())] {
            let (code, text) = run(program, dir.path(), line, variable);
            let expected = format!("unknown setting '{}'", variable.unwrap_or("colour"));
            assert!(code == Some(2) && text.contains(&expected), "{line}: {text}");
        }
    }
}

#[test]
fn dev_reports_a_wallets_manager_that_cannot_start_or_that_dies() {
    const TIMEOUT: Duration = Duration::from_secs(120);
    let dir = tempfile::tempdir().expect("a directory");
    let dev = "--json dev --data d --no-sql --listen 127.0.0.1:0 --wallets";
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let line = format!("{dev} {}", taken.local_addr().expect("an address"));
    let (code, text) = run(&binaries::kanjo(), dir.path(), &line, None);
    assert!(code == Some(1) && text.contains("\"start\""), "{text}");
    assert!(text.contains("choose another address: --wallets"), "{text}");

    let mut command = Command::new(binaries::kanjo());
    command.current_dir(&dir).env("KANJO_HOME", dir.path()).args(dev.split(' ')).arg("127.0.0.1:0");
    let mut process = Process::spawn("kanjo dev", command, None).expect("it starts");
    process.wait_ready(TIMEOUT).expect("ready");
    let statuses = format!("grep -ls '^PPid:.{}$' /proc/[0-9]*/status", process.id());
    let kill_child = format!("kill -9 $({statuses} | cut -d/ -f3)");
    assert!(Command::new("sh").args(["-c", &kill_child]).status().expect("a shell").success());
    assert_eq!(process.wait(TIMEOUT).and_then(|status| status.code()), Some(1));
    let text: String = std::iter::from_fn(|| process.next_line(TIMEOUT)).collect();
    assert!(text.contains("the Wallets Manager stopped unexpectedly"), "{text}");
}
