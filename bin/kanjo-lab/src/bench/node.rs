//! The single node under test, run as a child process.

use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::process::{Process, node_command};
use kanjo_client::{Client, Limits};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Timeout for a start, which may rebuild the state, and for a stop, which flushes it.
pub const TIMEOUT: Duration = Duration::from_secs(900);

/// Starts a node on the data directory `data` and a free loopback port, and waits until it listens.
pub fn start(data: &Path, extra_args: &[&str]) -> CliResult<Process> {
    start_binary(&Binary::Kanjo.path()?, data, extra_args)
}

/// Works like [`start`], but runs the binary `kanjo`.
pub fn start_binary(kanjo: &Path, data: &Path, extra_args: &[&str]) -> CliResult<Process> {
    let mut command = node_command(Command::new(kanjo), data);
    command.args(["--listen", "127.0.0.1:0"]).args(extra_args);
    let mut node = Process::spawn("the node", command, None)?;
    node.wait_ready(TIMEOUT)?;
    Ok(node)
}

/// Returns the path of `binary`, in `dir` or else next to this program.
pub fn find_binary(binary: Binary, dir: Option<&Path>) -> CliResult<PathBuf> {
    let Some(path) = dir.map(|dir| dir.join(binary.name())) else { return binary.path() };
    path.canonicalize().map_err(|error| CliError::file(&path, error))
}

/// Returns the limits of a load generator, whose requests may queue behind many others.
pub fn load_limits() -> Limits {
    Limits { submit: Duration::from_secs(600), ..Limits::default() }
}

/// Returns a client of `node` with [`load_limits`].
pub fn client(node: &Process) -> CliResult<Client> {
    Ok(Client::with_limits(node.api()?, load_limits())?)
}
