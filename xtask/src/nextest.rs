//! Runs Rust tests with cargo-nextest, which `.config/nextest.toml` configures.
//!
//! # Invariants
//! - A run that selects no test fails.

use crate::compile::Profile;
use crate::process::without_package_variables;
use crate::report::Results;
use crate::tools::{self, table};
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
