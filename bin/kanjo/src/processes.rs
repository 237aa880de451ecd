//! Child processes of `kanjo cluster dev`: sentinels, nodes and a gateway. Each child's standard
//! input is a pipe from this process, so the children exit however this process ends.

use crate::error::{CliError, CliResult};
use kanjo_node::member::MemberFile;
use std::fs::OpenOptions;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// A running child process.
pub struct Process {
    /// Name for messages.
    pub name: String,
    child: Child,
    exit_status: Option<ExitStatus>,
}

impl Process {
    fn spawn(name: String, command: &mut Command, log: &Path) -> CliResult<Self> {
        let log = OpenOptions::new().create(true).append(true).open(log);
        let log = log.map_err(|error| CliError::new("log", error))?;
        // Use a separate process group, so that only this process receives Ctrl-C and can stop the
        // children in order.
        let child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::from(log))
            .process_group(0)
            .spawn()
            .map_err(|error| CliError::new("child", format!("can't start {name}: {error}")))?;
        Ok(Self { name, child, exit_status: None })
    }

    /// Starts the sentinel of the member in `dir`.
    pub fn sentinel(program: &Path, dir: &Path, file: &MemberFile) -> CliResult<Self> {
        let mut command = Command::new(program);
        command
            .args(["run", "--stop-with-stdin", "--dir"])
            .arg(dir.join(&file.sentinel.dir))
            .arg("--socket")
            .arg(dir.join(&file.sentinel.socket))
            .args(["--node-key", &hex::encode(file.certificate.transport_key)]);
        let name = format!("the sentinel of {}", file.certificate.name);
        Self::spawn(name, &mut command, &dir.join("sentinel.log"))
    }

    /// Starts the node in `dir` by running `program` as `kanjo node` with `extra_args`.
    pub fn node(
        program: &Path,
        dir: &Path,
        file: &MemberFile,
        extra_args: &[&str],
    ) -> CliResult<Self> {
        let mut command = Command::new(program);
        command.args(["node", "--json", "--stop-with-stdin", "--data"]).arg(dir).args(extra_args);
        Self::spawn(file.certificate.name.clone(), &mut command, &dir.join("node.log"))
    }

    /// Starts a gateway for `nodes` by running this binary as `kanjo gateway`.
    pub fn gateway(nodes: &[String], listen: SocketAddr, dir: &Path) -> CliResult<Self> {
        let program = std::env::current_exe().map_err(|error| CliError::new("binary", error))?;
        let mut command = Command::new(program);
        command.args(["gateway", "--json", "--stop-with-stdin", "--nodes", &nodes.join(",")]);
        command.args(["--listen", &listen.to_string()]);
        Self::spawn("the gateway".to_owned(), &mut command, &dir.join("gateway.log"))
    }

    /// Waits for the child's first line of output, which announces that it is ready.
    pub fn first_line(&mut self) -> CliResult<String> {
        let mut line = String::new();
        if let Some(out) = self.child.stdout.as_mut() {
            let read = BufReader::new(out).read_line(&mut line);
            read.map_err(|error| CliError::new("child", error))?;
        }
        if line.contains("\"api\"") {
            return Ok(line);
        }
        let output = line.trim();
        let output = if output.is_empty() { "no output" } else { output };
        Err(CliError::new("child", format!("{} did not start: {output}", self.name)))
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the exit status on the first call after the child has exited, and `None` otherwise.
    pub fn poll_exit(&mut self) -> Option<ExitStatus> {
        if self.exit_status.is_some() {
            return None;
        }
        self.exit_status = self.child.try_wait().ok().flatten();
        self.exit_status
    }

    /// Asks the child to stop by closing its standard input. Does not wait.
    pub fn request_stop(&mut self) {
        drop(self.child.stdin.take());
    }

    /// Waits for the child to exit, and kills it after `timeout`, which is re-evaluated on every
    /// poll. Returns `false` if it was killed.
    pub fn wait(&mut self, timeout: impl Fn() -> Duration) -> bool {
        let start = Instant::now();
        while start.elapsed() < timeout() {
            if self.exit_status.is_some() || !matches!(self.child.try_wait(), Ok(None)) {
                return true;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
        false
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The child is still running only if something failed before the orderly shutdown.
        if matches!(self.child.try_wait(), Ok(None)) {
            self.request_stop();
            self.wait(|| Duration::from_secs(5));
        }
    }
}

/// Returns the path of the sentinel binary: `given`, or else the one next to this binary.
pub fn sentinel_binary(given: Option<&PathBuf>) -> CliResult<PathBuf> {
    if let Some(given) = given {
        return Ok(given.clone());
    }
    let own = std::env::current_exe().map_err(|error| CliError::new("binary", error))?;
    let sibling = own.with_file_name("kanjo-sentinel");
    if sibling.is_file() {
        return Ok(sibling);
    }
    Err(CliError::new("no_sentinel", format!("{} does not exist", sibling.display()))
        .hint("build it with 'cargo build --release -p kanjo-sentinel', or pass --sentinel FILE"))
}
