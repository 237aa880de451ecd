//! The node under test, run as a child process (`kanjo node`).

use kanjo::error::{CliError, CliResult};
use kanjo::external::Binary;
use serde::Deserialize;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{self, Command, Stdio};
use std::time::{Duration, Instant};

/// Timeout for a clean shutdown, which checkpoints the whole state.
const STOP_TIMEOUT: Duration = Duration::from_secs(900);

/// A running node process. The node exits when this process does, even after a crash.
pub struct NodeProcess {
    process: process::Child,
    api: String,
    sql: Option<String>,
}

#[derive(Deserialize)]
struct StartupInfo {
    api: String,
    sql: Option<String>,
}

impl NodeProcess {
    /// Starts a node on the data directory `data`, listening on a free loopback port.
    pub fn start(data: &Path) -> CliResult<Self> {
        Self::start_with(data, &[])
    }

    /// Starts a node with additional command-line options.
    pub fn start_with(data: &Path, extra_args: &[&str]) -> CliResult<Self> {
        let fail =
            |error: std::io::Error| CliError::new("child", format!("cannot start a node: {error}"));
        let program = Binary::Kanjo.path()?;
        let mut process = Command::new(program)
            .args(["node", "--json", "--stop-with-stdin", "--listen", "127.0.0.1:0", "--data"])
            .arg(data)
            .args(extra_args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(fail)?;
        let mut line = String::new();
        if let Some(out) = process.stdout.as_mut() {
            BufReader::new(out).read_line(&mut line).map_err(fail)?;
        }
        match serde_json::from_str::<StartupInfo>(&line) {
            Ok(StartupInfo { api, sql }) => Ok(Self { process, api, sql }),
            Err(_) => {
                // The process may have exited already.
                let _ = process.kill();
                let _ = process.wait();
                Err(CliError::new("child", format!("the node did not start: {}", line.trim())))
            }
        }
    }

    /// Returns the address of the node's HTTP API.
    pub fn api(&self) -> &str {
        &self.api
    }

    /// Returns the node's SQL URL, if it serves SQL.
    pub fn sql(&self) -> Option<&str> {
        self.sql.as_deref()
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Shuts the node down cleanly.
    pub fn stop(mut self) -> CliResult {
        self.finish()
    }

    /// Shuts the node down like [`Self::stop`], but by reference, so that the caller can replace
    /// it.
    pub fn finish(&mut self) -> CliResult {
        drop(self.process.stdin.take());
        let start = Instant::now();
        while start.elapsed() < STOP_TIMEOUT {
            match self.process.try_wait() {
                Ok(Some(status)) if status.success() => return Ok(()),
                Ok(Some(status)) => {
                    return Err(CliError::new("child", format!("the node exited with {status}")));
                }
                Ok(None) => std::thread::sleep(Duration::from_millis(20)),
                Err(error) => return Err(CliError::new("child", error)),
            }
        }
        Err(CliError::new("child", "the node did not stop within 15 minutes"))
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        if matches!(self.process.try_wait(), Ok(None)) {
            // Still running, so something failed. The data is temporary, so killing the node is
            // harmless.
            let _ = self.process.kill();
            let _ = self.process.wait();
        }
    }
}
