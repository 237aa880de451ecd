//! The advice of a program that lacks a part: an installed one must not point to a checkout.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use kanjo_harness::{RunningProcess, program};
use kanjo_testing::binaries;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the advice of `kanjo` in a directory that has only the given files.
fn advice(files: &[PathBuf]) -> Advice {
    // On the programs' file system, so that hard links are possible.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let at = directory.path();
    let link = |file: &Path| fs::hard_link(file, at.join(file.file_name().unwrap())).unwrap();
    files.iter().for_each(|file| link(file));
    let kanjo = |line: &str| {
        let mut command = Command::new(at.join("kanjo"));
        command.args(line.split(' ')).current_dir(at).env_clear().env("HOME", at);
        command
    };
    let error = |line| String::from_utf8(kanjo(line).output().unwrap().stderr).unwrap();

    let dev = RunningProcess::spawn(kanjo("dev --no-wallets --listen 127.0.0.1:0"));
    let screen = dev.lines_until("Ctrl-C stops the node");
    let line = |label| screen.iter().find_map(|it| it.strip_prefix(label)).unwrap().trim();
    let (api, _) = line("API").split_once("v1").unwrap();
    let page = ureq::get(api).call().unwrap().body_mut().read_to_string().unwrap();
    dev.terminate();

    let programs = vec![line("SQL").to_owned(), error("bank serve --data .")];
    let web = vec![line("browser").to_owned(), page, error("dev --web nowhere")];
    link(&binaries::lab());
    let release = Vec::from_iter(cfg!(debug_assertions).then(|| error("bench netting")));
    Advice { programs, web, release }
}

/// The messages about each missing part.
struct Advice {
    programs: Vec<String>,
    web: Vec<String>,
    release: Vec<String>,
}

fn assert_all_contain(messages: &[String], advice: &str) {
    for message in messages {
        assert!(message.contains(advice), "{message}");
    }
}

#[test]
fn an_installed_program_needs_no_checkout() {
    let Advice { programs, web, release } = advice(&[program()]);
    assert_all_contain(&programs, "install all five programs");
    assert_all_contain(&web, "--web DIR");
    assert_all_contain(&release, "install the release archive");
    for message in [programs, web, release].concat() {
        assert!(!message.contains("cargo "), "{message}");
    }
}

#[test]
fn a_program_in_a_checkout_names_the_cargo_command() {
    // Cargo's own file, so that this fails if cargo stops writing it.
    let lock = program().with_file_name(".cargo-lock");
    let Advice { programs, web, release } = advice(&[program(), lock]);
    assert_all_contain(&programs, "run 'cargo build");
    assert_all_contain(&web, "run 'cargo xtask web'");
    assert_all_contain(&release, "run 'cargo build --release'");
}
