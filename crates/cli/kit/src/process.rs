//! One child process: its start-up announcement, its log and its exit.
//!
//! # Invariants
//! - Every child's standard input is a pipe from this process, and every server started here exits
//!   when that pipe closes. So no child outlives this process, even if it is killed.

use crate::error::{CliError, CliResult};
use serde_json::Value;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// Interval at which a stopping process is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Time that a dropped process gets to exit before it is killed.
const DROP_TIMEOUT: Duration = Duration::from_secs(3);

/// Turns `kanjo`, a command for that binary, into one that runs the node in `data`.
pub fn node_command(kanjo: Command, data: &Path) -> Command {
    let mut command = server_command(kanjo, "node");
    command.arg("--json").arg("--data").arg(data);
    command
}

/// Turns `kanjo`, a command for that binary, into one that runs a gateway for the nodes at `apis`.
pub fn gateway_command(kanjo: Command, apis: &[String], listen: SocketAddr) -> Command {
    let mut command = server_command(kanjo, "gateway");
    command.args(["--json", "--nodes", &apis.join(","), "--listen", &listen.to_string()]);
    command
}

/// Adds the subcommand of a server that stops when this process closes its standard input.
pub fn server_command(mut command: Command, subcommand: &str) -> Command {
    // With a process group of its own, the server does not receive Ctrl-C, so the parent can stop
    // its children in order.
    command.args([subcommand, "--stop-with-stdin"]).process_group(0);
    command
}

/// A child process. Dropping it closes its standard input, and kills it if it keeps running.
pub struct Process {
    name: String,
    child: Child,
    log: Option<PathBuf>,
    /// Lines of standard output. A thread reads them, so the child never blocks on a full pipe.
    lines: Receiver<String>,
    announcement: Value,
}

impl Process {
    /// Starts `command`. Its standard error is appended to `log`, or else inherited. `name`
    /// identifies the process in messages.
    ///
    /// # Errors
    /// Fails if the log cannot be opened or the binary cannot be executed.
    pub fn spawn(name: &str, mut command: Command, log: Option<&Path>) -> CliResult<Self> {
        if let Some(log) = log {
            let file = File::options().create(true).append(true).open(log);
            command.stderr(file.map_err(|error| CliError::file(log, error))?);
        }
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child
            .map_err(|error| CliError::new("child", format!("cannot start {name}: {error}")))?;
        let (sender, lines) = channel();
        if let Some(stdout) = child.stdout.take() {
            std::thread::spawn(move || {
                let mut lines = BufReader::new(stdout).lines().map_while(Result::ok);
                lines.try_for_each(|line| sender.send(line))
            });
        }
        let (name, log) = (name.to_owned(), log.map(Path::to_owned));
        Ok(Self { name, child, log, lines, announcement: Value::Null })
    }

    /// Returns the name that identifies the process in messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the next line of standard output, or `None` at its end or after `timeout`.
    pub fn next_line(&self, timeout: Duration) -> Option<String> {
        self.lines.recv_timeout(timeout).ok()
    }

    /// Waits for the JSON object with which a server announces that it is ready.
    ///
    /// # Errors
    /// Fails if the process reports an error, exits, or prints nothing for `timeout`.
    pub fn wait_ready(&mut self, timeout: Duration) -> CliResult {
        let mut output = String::new();
        // An announcement is one line, but an error is printed over several.
        while self.announcement.is_null()
            && let Some(line) = self.next_line(timeout)
        {
            output.push_str(&line);
            self.announcement = serde_json::from_str(&output).unwrap_or_default();
        }
        let reason = match self.announcement.pointer("/error/message").and_then(Value::as_str) {
            Some(message) => message,
            None if self.announcement.is_object() => return Ok(()),
            None if output.is_empty() => "no output",
            None => &output,
        };
        let error = CliError::new("child", format!("{} did not start: {reason}", self.name));
        Err(match &self.log {
            Some(log) => error.hint(format!("see {} and the logs next to it", log.display())),
            None => error,
        })
    }

    /// Returns the JSON that [`Self::wait_ready`] read, or null before that.
    pub fn announcement(&self) -> &Value {
        &self.announcement
    }

    /// Returns the announced URL of the HTTP API.
    ///
    /// # Errors
    /// Fails if the process has not announced one.
    pub fn api(&self) -> CliResult<&str> {
        let api = self.announcement.get("api").and_then(Value::as_str);
        api.ok_or_else(|| CliError::new("child", format!("{} announced no address", self.name)))
    }

    /// Returns the announced URL of the SQL server, if there is one.
    pub fn sql(&self) -> Option<&str> {
        self.announcement.get("sql").and_then(Value::as_str)
    }

    /// Returns the exit status, or `None` while the process runs.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Waits for the process to exit. Returns `None` if it still runs after `timeout`.
    pub fn wait(&mut self, timeout: Duration) -> Option<ExitStatus> {
        let start = Instant::now();
        loop {
            let status = self.exit_status();
            if status.is_some() || start.elapsed() >= timeout {
                return status;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Asks the process to stop by closing its standard input. Does not wait.
    pub fn request_stop(&mut self) {
        drop(self.child.stdin.take());
    }

    /// Asks the process to stop and waits for it.
    ///
    /// # Errors
    /// Fails if it exits with an error, or has to be killed after `timeout`.
    pub fn stop(&mut self, timeout: Duration) -> CliResult {
        self.stop_unless(|waited| waited >= timeout)
    }

    /// Works like [`Self::stop`], but kills the process once `give_up` accepts the time waited.
    ///
    /// # Errors
    /// Fails if it exits with an error or has to be killed.
    pub fn stop_unless(&mut self, give_up: impl Fn(Duration) -> bool) -> CliResult {
        self.request_stop();
        let start = Instant::now();
        let problem = loop {
            match self.wait(POLL_INTERVAL) {
                Some(status) if status.success() => return Ok(()),
                Some(status) => break format!("exited with {status}"),
                None if give_up(start.elapsed()) => {
                    self.kill();
                    break "did not stop in time and was killed".to_owned();
                }
                None => {}
            }
        };
        Err(CliError::new("child", format!("{} {problem}", self.name)))
    }

    /// Kills the process with SIGKILL and reaps it.
    pub fn kill(&mut self) {
        // Both calls fail only if the process is gone already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // A caller that needs the exit status has already stopped the process.
        let _ = self.stop(DROP_TIMEOUT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    fn shell(script: &str) -> Process {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Process::spawn("the child", command, None).expect("sh starts")
    }

    #[test]
    fn a_server_announces_its_address_and_stops_with_its_input() {
        let mut process = shell(r#"echo '{"api": "http://a:1"}'; cat"#);
        process.wait_ready(TIMEOUT).expect("ready");
        assert_eq!(process.api().expect("announced"), "http://a:1");
        assert_eq!(process.exit_status(), None);
        process.stop(TIMEOUT).expect("a clean stop");
        assert!(process.exit_status().is_some_and(|status| status.success()));
    }

    #[test]
    fn a_failed_start_reports_the_reason() {
        for (script, reason) in [
            (r#"printf '{\n"error": {"message": "no disk"}\n}\n'"#, "no disk"),
            ("echo usage", "usage"),
            ("exit 1", "no output"),
        ] {
            let error = shell(script).wait_ready(TIMEOUT).expect_err("it does not start");
            assert_eq!(error.message, format!("the child did not start: {reason}"));
        }
    }

    #[test]
    fn an_unclean_stop_is_an_error() {
        let failed = shell("cat; exit 3").stop(TIMEOUT).expect_err("it fails");
        assert!(failed.message.contains("exited with"), "{}", failed.message);
        let stuck = shell("exec sleep 600").stop(Duration::ZERO).expect_err("it ignores stdin");
        assert!(stuck.message.contains("was killed"), "{}", stuck.message);
    }
}
