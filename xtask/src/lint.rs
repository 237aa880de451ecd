//! Source checks that need no compilation.

use crate::process::{cargo, run};
use crate::report::Results;
use crate::tools::MissingTools;
use crate::tools::table::{ACTIONLINT, CARGO_DENY, NODE, RUSTFMT, SHELLCHECK};
use crate::workspace::Package;
use crate::{compile, layers, modules, typescript, wildcards};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Column limits. rustfmt wraps neither comments nor string literals.
const COMMENT_COLUMNS_MAX: usize = 100;
const CODE_COLUMNS_MAX: usize = 140;

/// Checks formatting, the direction of dependencies between crates and between the node's modules,
/// the features, licenses and sources of dependencies, new TypeScript files, and the workflows.
pub fn without_clippy(missing: &MissingTools, results: &mut Results) -> Result<()> {
    results.count(modules::check())?;
    results.count(layers::check())?;
    results.count(wildcards::check())?;
    results.unless_missing(missing.among(&[&RUSTFMT]), |it| it.count(format(None)))?;
    results.count(compile::check_features())?;
    // `advisories` is left out: it downloads a database, and its verdict changes without a commit.
    results.unless_missing(missing.among(&[&CARGO_DENY]), |it| {
        it.count(dependencies(&["bans", "licenses", "sources"]))
    })?;
    results.unless_missing(missing.among(&[&NODE]), |it| it.count(typescript::lint()))?;
    // actionlint silently skips the scripts if it cannot start ShellCheck.
    results.unless_missing(missing.among(&[&ACTIONLINT, &SHELLCHECK]), |it| it.count(workflows()))
}

/// Runs checks of cargo-deny, which `deny.toml` configures.
pub fn dependencies(checks: &[&str]) -> Result<()> {
    run(Command::new("cargo-deny").args(["--workspace", "check"]).args(checks))
}

fn workflows() -> Result<()> {
    let mut lint = Command::new("actionlint");
    // Without arguments, it works only in a git repository.
    for workflow in fs::read_dir(".github/workflows")? {
        lint.arg(workflow?.path());
    }
    run(&mut lint)
}

/// Checks rustfmt's formatting of one package or of all, and the line lengths.
pub fn format(package: Option<&Package>) -> Result<()> {
    let selection = package.map_or("--all".to_owned(), |it| format!("--package={}", it.name));
    run(&mut cargo(&["fmt", &selection, "--check"]))?;
    line_lengths()
}

/// Reports lines that are too long.
pub fn line_lengths() -> Result<()> {
    let mut long_lines = Vec::new();
    for path in all_rust_files()? {
        for (number, line) in (1..).zip(fs::read_to_string(&path)?.lines()) {
            let is_comment = line.trim_start().starts_with("//");
            let max = if is_comment { COMMENT_COLUMNS_MAX } else { CODE_COLUMNS_MAX };
            if line.chars().count() > max {
                long_lines.push(format!("{}:{number}: over {max} columns", path.display()));
            }
        }
    }
    ensure!(long_lines.is_empty(), "{}", long_lines.join("\n"));
    Ok(())
}

/// Returns the Rust files of the workspace.
pub fn all_rust_files() -> Result<Vec<PathBuf>> {
    let each = ["bin", "crates", "testing", "xtask"].map(|dir| rust_files(Path::new(dir)));
    Ok(each.into_iter().collect::<Result<Vec<_>>>()?.concat())
}

/// Returns the Rust files below `dir`, except build output.
pub fn rust_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = source_files(dir)?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "rs"));
    Ok(files)
}

/// Returns `path` if it is a file, and otherwise the files below it, except build output.
pub fn source_files(path: &Path) -> Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path).with_context(|| format!("cannot list {}", path.display()))? {
        let path = entry?.path();
        if !path.ends_with("target") && !path.ends_with("node_modules") {
            files.extend(source_files(&path)?);
        }
    }
    files.sort();
    Ok(files)
}
