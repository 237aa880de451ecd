//! A server of the `kanjo` binary that can be started again with the same arguments.

use kanjo_cli_kit::context::shell_quote;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::process::Process;
use std::ffi::{OsStr, OsString};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Timeout for a server to start, which includes a node's recovery.
const START_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The variables that would give a child the address and credential of another ledger.
const CLIENT_VARIABLES: [&str; 6] = [
    "KANJO_NODE",
    "KANJO_API_KEY",
    "KANJO_API_KEY_FILE",
    "KANJO_TLS_CA",
    "KANJO_TLS_CLIENT_CERT",
    "KANJO_TLS_CLIENT_KEY",
];

/// A server's command line and its process.
pub struct Service {
    /// The name of the server and of its log.
    pub name: String,
    /// The process, once started.
    pub process: Option<Process>,
    kanjo: PathBuf,
    args: Vec<OsString>,
    log: PathBuf,
}

impl Service {
    /// Describes the server that `kanjo SUBCOMMAND` runs. It logs to `logs/NAME.log`.
    pub fn new(name: &str, kanjo: &Path, subcommand: &[&str], logs: &Path) -> Self {
        let args = subcommand.iter().map(OsString::from);
        let (kanjo, log) = (kanjo.to_owned(), logs.join(format!("{name}.log")));
        Self { name: name.to_owned(), process: None, kanjo, args: args.collect(), log }
    }

    /// Adds an option with a value.
    #[must_use]
    pub fn option(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.args.extend([name.into(), value.as_ref().to_owned()]);
        self
    }

    pub(super) fn args(mut self, args: &[String]) -> Self {
        self.args.extend(args.iter().map(OsString::from));
        self
    }

    /// Returns the shell command with which a person can run the server.
    pub(super) fn command_line(&self) -> String {
        let words = std::iter::once(self.kanjo.as_os_str()).chain(self.args.iter().map(|it| &**it));
        words.map(|word| shell_quote(&word.to_string_lossy())).collect::<Vec<_>>().join(" ")
    }

    /// Starts the process without waiting until it is ready.
    ///
    /// # Errors
    /// Fails if the binary cannot be executed.
    pub fn spawn(&mut self) -> CliResult {
        let mut command = Command::new(&self.kanjo);
        // Ctrl-C must reach only the parent, which stops its children in order.
        command.args(&self.args).args(["--json", "--stop-with-stdin"]).process_group(0);
        for variable in CLIENT_VARIABLES {
            command.env_remove(variable);
        }
        self.process = Some(Process::spawn(&self.name, command, Some(&self.log))?);
        Ok(())
    }

    /// Waits until the process, if it was started, announces that it is ready.
    ///
    /// # Errors
    /// Fails if it reports an error or exits.
    pub fn wait_ready(&mut self) -> CliResult {
        self.process.iter_mut().try_for_each(|process| process.wait_ready(START_TIMEOUT))
    }
}
