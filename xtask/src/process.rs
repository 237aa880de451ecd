//! Child processes, and the paths of the workspace and its binaries.

use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Returns the variables that [`run`] and [`output`] give every child. Changing this process's own
/// environment would be unsafe, because it has threads.
pub fn exports() -> MutexGuard<'static, BTreeMap<&'static str, OsString>> {
    static EXPORTS: Mutex<BTreeMap<&str, OsString>> = Mutex::new(BTreeMap::new());
    EXPORTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sets a variable for every later child.
pub fn export(name: &'static str, value: OsString) {
    exports().insert(name, value);
}

/// Puts a directory first on the `PATH` of every later child.
pub fn prepend_to_path(dir: &Path) -> Result<()> {
    let mut exports = exports();
    let path = exports.entry("PATH").or_insert_with(|| env::var_os("PATH").unwrap_or_default());
    let others = env::split_paths(path).filter(|other| other != dir);
    *path = env::join_paths(std::iter::once(dir.to_owned()).chain(others))?;
    Ok(())
}

/// Returns a cargo command with the environment that a call from the shell would have.
pub fn cargo(args: &[&str]) -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(args);
    without_package_variables(command)
}

/// Removes the variables that cargo sets for xtask itself. Some build scripts watch them, so
/// passing them on would rebuild those crates whenever xtask and plain cargo calls alternate.
pub fn without_package_variables(mut command: Command) -> Command {
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

fn describe(command: &Command) -> String {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default();
    let words = std::iter::once(program).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

/// Prints a command, runs it and prints how long it took. Fails unless it exits with status 0.
pub fn run(command: &mut Command) -> Result<()> {
    let shown = describe(command.envs(exports().iter()));
    eprintln!("\n▸ {shown}");
    let started = Instant::now();
    let status = command.status().with_context(|| format!("cannot start `{shown}`"))?;
    ensure!(status.success(), "`{shown}` failed: {status}");
    eprintln!("  done in {} s", started.elapsed().as_secs());
    Ok(())
}

/// Runs a command and returns its standard output. On failure the error holds all of its output.
pub fn output(command: &mut Command) -> Result<String> {
    let shown = describe(command.envs(exports().iter()));
    let output = command.output().with_context(|| format!("cannot start `{shown}`"))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    let status = output.status;
    ensure!(status.success(), "`{shown}` failed: {status}\n{stdout}{}", stderr.trim_end());
    Ok(stdout.trim().to_owned())
}

/// Returns the root directory of the workspace.
pub fn workspace_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns cargo's target directory.
pub fn target_dir() -> Result<PathBuf> {
    let xtask = env::current_exe()?;
    Ok(xtask.ancestors().nth(2).context("xtask is not in a target directory")?.to_owned())
}
