//! Fixtures for tests that use Kanjo as an application does: through an SDK, an example or a
//! service, against the binaries that ship.
//!
//! `cargo xtask tools` installs and builds what these tests run; they download nothing.
#![forbid(unsafe_code)]
#![allow(
    clippy::disallowed_methods,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a panic fails the test"
)]

pub mod conformance;

use kanjo_harness::{RunningProcess, program};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// Returns the absolute path of a file of the checkout.
pub fn checkout(path: &str) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
    root.expect("the crate is two levels below the root").join(path)
}

/// Runs a command, asserts that it succeeds and returns its standard output.
pub fn output(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output();
    let output =
        output.unwrap_or_else(|error| panic!("{command:?}: {error}; run `cargo xtask tools`"));
    let (stdout, stderr) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{command:?}: {}\n{stdout}{stderr}", output.status);
    stdout.into_owned()
}

/// Returns the contents of a page's code blocks in one language, joined.
#[must_use]
pub fn code_blocks(page: &str, language: &str) -> String {
    let blocks = page.split("```").skip(1).step_by(2);
    let code: String =
        blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')).collect();
    assert!(!code.is_empty(), "the page has no {language} block");
    code
}

/// Returns the JSON at `url`, or `None` unless the status is 200.
pub fn get(url: &str) -> Option<Value> {
    ureq::get(url).call().ok()?.body_mut().read_json().ok()
}

/// A new ledger that `kanjo dev` serves on a free port, without SQL, until it is dropped.
pub struct DevLedger {
    /// The process. Its announcement has the addresses of its services.
    pub process: RunningProcess,
    /// URL of the node.
    pub api: String,
    /// The working directory, which contains `kanjo-dev`.
    pub dir: TempDir,
}

impl DevLedger {
    /// Starts `kanjo dev` with further arguments, and waits until it listens.
    pub fn start(extra_args: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let mut command = Command::new(program());
        command.args(["--json", "dev", "--no-sql", "--listen", "127.0.0.1:0"]).args(extra_args);
        command.current_dir(dir.path());
        let process = RunningProcess::start(command);
        let api = process.process.api().expect("an address").to_owned();
        Self { process, api, dir }
    }

    /// Returns the data directory, with `genesis.json` and `home/keys/operator.json`.
    pub fn data(&self) -> PathBuf {
        self.dir.path().join("kanjo-dev")
    }

    /// Returns a command that runs in the working directory, with `KANJO_NODE` set and `kanjo` on
    /// its `PATH`.
    pub fn command(&self, executable: impl AsRef<std::ffi::OsStr>) -> Command {
        let (kanjo, path) = (program(), std::env::var_os("PATH").unwrap_or_default());
        let dirs =
            kanjo.parent().map(Path::to_owned).into_iter().chain(std::env::split_paths(&path));
        let mut command = Command::new(executable);
        command.current_dir(self.dir.path()).env("KANJO_NODE", &self.api);
        command.env("PATH", std::env::join_paths(dirs).expect("a valid PATH"));
        command
    }
}
