//! Source checks that need no compilation.

use crate::process::{cargo, run};
use crate::{layers, modules, tools};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::{Path, PathBuf};

/// Column limits. rustfmt wraps neither comments nor string literals.
const COMMENT_COLUMNS_MAX: usize = 100;
const CODE_COLUMNS_MAX: usize = 140;

/// Checks formatting, the direction of dependencies between crates and between the node's modules,
/// and the licenses and sources of dependencies.
pub fn without_clippy() -> Result<()> {
    modules::check()?;
    layers::check()?;
    format()?;
    tools::install_cargo_deny()?;
    // `advisories` is left out: it downloads a database, and its verdict changes without a commit.
    run(&mut cargo(&["deny", "check", "bans", "licenses", "sources"]))
}

/// Checks rustfmt's formatting and the line lengths.
pub fn format() -> Result<()> {
    run(&mut cargo(&["fmt", "--all", "--check"]))?;
    let mut long_lines = Vec::new();
    for dir in ["bin", "crates", "testing", "xtask"] {
        for path in rust_files(Path::new(dir))? {
            for (number, line) in (1..).zip(fs::read_to_string(&path)?.lines()) {
                let is_comment = line.trim_start().starts_with("//");
                let max = if is_comment { COMMENT_COLUMNS_MAX } else { CODE_COLUMNS_MAX };
                if line.chars().count() > max {
                    long_lines.push(format!("{}:{number}: over {max} columns", path.display()));
                }
            }
        }
    }
    ensure!(long_lines.is_empty(), "{}", long_lines.join("\n"));
    Ok(())
}

/// Returns the Rust files below `dir`, except build output.
pub fn rust_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("cannot list {}", dir.display()))? {
        let path = entry?.path();
        if path.is_dir() && !path.ends_with("target") && !path.ends_with("node_modules") {
            files.extend(rust_files(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    Ok(files)
}
