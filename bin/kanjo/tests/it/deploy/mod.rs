//! The files under `deploy/` and `.github/`, checked with the programs that read them.

mod prometheus;
mod release;

use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the absolute path of a file of the repository.
fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path).canonicalize().expect(path)
}

fn read(path: &str) -> String {
    std::fs::read_to_string(source(path)).unwrap()
}

/// Returns the path of a tool that `cargo xtask e2e deploy` installs from conda-forge.
fn tool(name: &str) -> PathBuf {
    let installed = source(".").join(format!("target/tools/{name}/bin/{name}"));
    if installed.is_file() { installed } else { name.into() }
}

/// Runs a command, asserts that it succeeds and returns its standard output.
pub fn run(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(output.status.success(), "{command:?}: {}\n{stdout}{stderr}", output.status);
    stdout.into_owned()
}

#[test]
#[ignore = "slow: cargo xtask e2e deploy"]
fn the_workflows_pass_actionlint() {
    // actionlint silently skips the scripts if it cannot start ShellCheck.
    run(Command::new(tool("shellcheck")).arg("--version"));
    let mut lint = Command::new(tool("actionlint"));
    run(lint.arg("-shellcheck").arg(tool("shellcheck")).current_dir(source(".")));
}
