//! Builds the programs of release 0.1.0 from the Git history, for the test of an upgrade from it.

use crate::process::{cargo, run, target_dir};
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

/// The commit that counts as release 0.1.0.
const COMMIT: &str = "cc6cec4f";
/// Names a directory with that release's `kanjo` and `kanjo-sentinel`.
pub const VARIABLE: &str = "KANJO_RELEASED_BUILD";

/// Returns the directory of the release's programs, and builds them unless [`VARIABLE`] is set.
pub fn build() -> Result<PathBuf> {
    if let Some(dir) = env::var_os(VARIABLE) {
        return Ok(std::path::absolute(dir)?);
    }
    let source = target_dir()?.join(COMMIT);
    fs::create_dir_all(&source)?;
    let archive = source.join("source.tar");
    run(Command::new("git").args(["archive", COMMIT, "--output"]).arg(&archive))
        .context("this needs the whole history: git fetch --unshallow")?;
    // The files get the time of the commit, so a second run compiles nothing.
    run(Command::new("tar").args(["--extract", "--file"]).arg(&archive).current_dir(&source))?;
    let mut build = cargo(&["build", "--locked", "--bin=kanjo", "--bin=kanjo-sentinel"]);
    run(build.args(["--target-dir", "target"]).current_dir(&source))?;
    Ok(source.join("target/debug"))
}
