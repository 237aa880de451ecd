//! Child processes and signals.

use crate::WAIT_TIMEOUT;
use kanjo_cli_kit::process::Process;
use serde_json::Value;
use std::process::Command;

/// A child process that does not outlive this value.
pub struct RunningProcess {
    /// The process itself.
    pub process: Process,
    /// The JSON object that the process printed when it was ready, or null.
    pub announcement: Value,
}

impl From<Process> for RunningProcess {
    fn from(process: Process) -> Self {
        Self { announcement: process.announcement().clone(), process }
    }
}

impl RunningProcess {
    /// Starts a process and waits for its JSON announcement.
    pub fn start(command: Command) -> Self {
        let Self { mut process, .. } = Self::spawn(command);
        process.wait_ready(WAIT_TIMEOUT).expect("the process starts");
        process.into()
    }

    /// Starts a process without waiting for output.
    pub fn spawn(command: Command) -> Self {
        let name = format!("{command:?}");
        Process::spawn(&name, command, None).expect("the binary can be executed").into()
    }

    /// Returns the trimmed lines of output up to and including the first that contains `last`.
    pub fn lines_until(&self, last: &str) -> Vec<String> {
        let mut lines = Vec::new();
        while let Some(line) = self.process.next_line(WAIT_TIMEOUT) {
            lines.push(line.trim().to_owned());
            if line.contains(last) {
                return lines;
            }
        }
        panic!("the output ended before '{last}': {lines:?}")
    }

    /// Returns the process id.
    pub fn pid(&self) -> u64 {
        u64::from(self.process.id())
    }

    /// Stops the process by closing its standard input. A member does not leave the quorum first.
    pub fn stop(mut self) {
        self.process.stop(WAIT_TIMEOUT).expect("it stops cleanly");
    }

    /// Stops the process gracefully with SIGTERM.
    pub fn terminate(mut self) {
        signal("-TERM", self.pid());
        assert!(self.wait_for_exit(), "it stops cleanly");
    }

    /// Kills the process with SIGKILL.
    pub fn kill(mut self) {
        self.process.kill();
    }

    /// Waits for the process to exit and returns whether it succeeded.
    pub fn wait_for_exit(&mut self) -> bool {
        self.process.wait(WAIT_TIMEOUT).expect("it exits in time").success()
    }
}

/// Sends a signal, written as an option of `kill` such as `-STOP`.
pub fn signal(signal: &str, pid: u64) {
    let sent = Command::new("kill").args([signal, &pid.to_string()]).status();
    assert!(sent.expect("kill runs").success());
}

/// Returns whether the process `pid` is running.
pub fn is_alive(pid: u64) -> bool {
    // Unlike `/proc/PID`, the `exe` link is unreadable for a zombie process.
    std::fs::read_link(format!("/proc/{pid}/exe")).is_ok()
}
