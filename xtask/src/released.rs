//! Builds the programs of earlier commits from the Git history, for the tests of upgrades.

use crate::process::{cargo, run, target_dir};
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

/// An earlier build.
pub struct Earlier {
    commit: &'static str,
    /// The environment variable that names a directory with its `kanjo` and `kanjo-sentinel`.
    pub variable: &'static str,
}

/// Release 0.1.0, and the last build with genesis version 1.
pub const BUILDS: [Earlier; 2] = [
    Earlier { commit: "cc6cec4f", variable: "KANJO_RELEASED_BUILD" },
    Earlier { commit: "40747dcc", variable: "KANJO_EARLIER_BUILD" },
];

/// Returns the directory of a build's programs, and compiles them unless its variable is set.
pub fn build(&Earlier { commit, variable }: &Earlier) -> Result<PathBuf> {
    if let Some(dir) = env::var_os(variable) {
        return Ok(std::path::absolute(dir)?);
    }
    let source = target_dir()?.join(commit);
    fs::create_dir_all(&source)?;
    let archive = source.join("source.tar");
    run(Command::new("git").args(["archive", commit, "--output"]).arg(&archive))
        .context("this needs the whole history: git fetch --unshallow")?;
    // The files get the time of the commit, so a second run compiles nothing.
    run(Command::new("tar").args(["--extract", "--file"]).arg(&archive).current_dir(&source))?;
    let mut build = cargo(&["build", "--locked", "--bin=kanjo", "--bin=kanjo-sentinel"]);
    run(build.args(["--target-dir", "target"]).current_dir(&source))?;
    Ok(source.join("target/debug"))
}
