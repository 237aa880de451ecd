//! Runs Rust tests with cargo-nextest, which `.config/nextest.toml` configures.
//!
//! # Invariants
//! - A run that selects no test fails.

use crate::compile::Profile;
use crate::process::{output, without_package_variables};
use crate::report::Results;
use crate::tools::{self, MissingTools, table};
use anyhow::Result;
use std::path::Path;
use std::process::Command;

/// Returns `cargo nextest SUBCOMMAND`, after installing nextest if necessary.
pub fn command(profile: Profile, subcommand: &str) -> Result<Command> {
    tools::require(&[&table::NEXTEST])?;
    let mut command = without_package_variables(Command::new("cargo-nextest"));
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
    // Otherwise every Python test would compile its libraries again.
    command.env_remove("PYTHONDONTWRITEBYTECODE");
    results.run(command, Path::new("target/nextest/default/junit.xml"))
}

/// Runs the selected tests, except those that are marked `#[ignore]` or need a missing tool, which
/// it reports as skipped.
pub fn run_regular(
    selection: &[String],
    options: &[String],
    missing: &MissingTools,
    results: &mut Results,
) -> Result<()> {
    let count = |option: &str| {
        let mut list = command(Profile::Dev, "list")?;
        list.args(selection).args([option, "--message-format=oneline"]);
        output(&mut list).map(|tests| tests.lines().count())
    };
    let mut tests = command(Profile::Dev, "run")?;
    if let Some(filter) = missing.tests() {
        results.skip(count(&format!("--filterset={filter}"))?, "they need an unavailable tool");
        tests.arg(format!("--filterset=not ({filter})"));
    }
    let reason = "slow tests (cargo xtask e2e), generators, and tests that need outside files";
    results.skip(count("--run-ignored=only")?, reason);
    run(tests.args(selection).args(options), results)
}
