//! Runs the workspace's tests in two concurrent lanes.
//!
//! Cargo runs one test program at a time, and those that drive servers leave the CPUs idle for
//! about a third of their time. The CPU-bound programs use that time, at the lowest priority so
//! that they cause no timeouts.
//!
//! # Invariants
//! - The lanes together run exactly the tests of `cargo test --workspace`.

use crate::cargo_with_clippy;
use crate::process::{cargo, output, run};
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::io::{self, Seek as _};
use std::process::Command;

/// The test programs that are CPU-bound and do not depend on the clock.
const BACKGROUND: [&str; 8] =
    ["ledger", "memory", "netting", "proof", "sim", "store", "types", "zones"];
const LOWEST_PRIORITY: &str = "--config=target.'cfg(unix)'.runner='nice -n 19'";

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
    test: bool,
}

/// Returns cargo's options that select each test program, apart from the documentation tests.
fn selectors() -> Result<BTreeSet<String>> {
    let metadata = output(&mut cargo(&["metadata", "--no-deps", "--format-version=1"]))?;
    let metadata: Metadata = serde_json::from_str(&metadata).context("cargo's metadata")?;
    let targets = metadata.packages.into_iter().flat_map(|package| package.targets);
    let selector = |Target { name, kind, .. }| match kind.first().map(String::as_str) {
        Some(kind @ ("bin" | "test" | "example" | "bench")) => format!("--{kind}={name}"),
        _ => "--lib".to_owned(),
    };
    Ok(targets.filter(|target| target.test).map(selector).collect())
}

/// Always selects the whole workspace, so that features resolve alike and nothing is rebuilt.
fn cargo_test() -> Command {
    let mut command = cargo_with_clippy(&["test", "--workspace", "--no-fail-fast"]);
    command.env("KANJO_PREBUILT", "1");
    command
}

/// Builds and runs the tests whose name contains `filter`, or all.
pub fn run_tests(filter: Option<&str>) -> Result<()> {
    // Also builds every binary, since each package with a binary has integration tests.
    run(cargo_test().arg("--no-run"))?;
    let background = BTreeSet::from(BACKGROUND.map(|name| format!("--test={name}")));
    let foreground = &selectors()? - &background;

    let (mut log, mut lane) = (tempfile::tempfile()?, cargo_test());
    lane.arg(LOWEST_PRIORITY).args(background).args(filter);
    let mut lane = lane.stdout(log.try_clone()?).stderr(log.try_clone()?).spawn()?;
    let programs = run(cargo_test().args(foreground).args(filter));
    let documentation = run(cargo_test().arg("--doc").args(filter));

    eprintln!("\n▸ the background tests: {}", BACKGROUND.join(", "));
    let status = lane.wait()?;
    log.rewind()?;
    io::copy(&mut log, &mut io::stdout())?;
    programs.and(documentation)?;
    ensure!(status.success(), "the background tests failed: {status}");
    Ok(())
}
