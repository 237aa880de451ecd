//! Runs Rust tests with cargo-nextest, which `.config/nextest.toml` configures.
//!
//! # Invariants
//! - A run that selects no test fails.

use crate::compile::Profile;
use crate::process::{output, without_package_variables};
use crate::report::Results;
use crate::tools;
use anyhow::Result;
use std::path::Path;
use std::process::Command;

/// Returns `cargo nextest SUBCOMMAND`, after installing nextest if necessary.
pub fn command(profile: Profile, subcommand: &str) -> Result<Command> {
    let mut command = without_package_variables(Command::new(tools::cargo_nextest()?));
    profile.apply(command.args(["nextest", subcommand]));
    Ok(command)
}

/// Runs a [`command`], and records its tests. The binaries that they start must have been built.
pub fn run(command: &mut Command, results: &mut Results) -> Result<()> {
    command.envs([
        ("NEXTEST_NO_TESTS", "fail"),
        ("NEXTEST_PROFILE", "default"),
        ("KANJO_PREBUILT", "1"),
    ]);
    results.run(command, Path::new("target/nextest/default/junit.xml"))
}

/// Runs the selected tests that are not marked `#[ignore]`, and reports the others as skipped.
pub fn run_regular(selection: &[String], options: &[String], results: &mut Results) -> Result<()> {
    let status = run(command(Profile::Dev, "run")?.args(selection).args(options), results);
    let mut list = command(Profile::Dev, "list")?;
    list.args(selection).args(["--run-ignored=only", "--message-format=oneline"]);
    let reason = "slow tests (cargo xtask e2e), generators, and tests that need outside files";
    status.and(output(&mut list).map(|ignored| results.skip(ignored.lines().count(), reason)))
}
