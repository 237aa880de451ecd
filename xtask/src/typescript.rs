//! ESLint for TypeScript, which `testing/eslint` configures.

use crate::libraries;
use crate::process::run;
use anyhow::Result;
use std::process::Command;

const PROJECT: &str = "testing/eslint";

/// Tests the linter's setup, and lints every TypeScript file that is not exempt. It needs Node.js.
pub fn lint() -> Result<()> {
    libraries::install_npm_packages(PROJECT)?;
    run(Command::new("node").args(["--test", "lint.test.js"]).current_dir(PROJECT))?;
    run(Command::new("node").arg("lint.js").current_dir(PROJECT))
}
