//! Runs the tests of the quick tier, each in a process of its own.
//!
//! nextest does that for the other tiers. It is a download, or minutes of compilation, and the
//! quick tier must need nothing but Rust and a C compiler.

use crate::process::without_package_variables;
use crate::report::Results;
use crate::selection::Test;
use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process_group};
use std::io::{Read as _, Seek as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// Ends a test that hangs. The slowest one takes a quarter of it on a busy machine.
const TIME_MAX: Duration = Duration::from_secs(300);

/// Returns the number of tests that keep all cores busy. Those that drive servers spend about a
/// third of their time waiting.
pub fn tests_at_once() -> Result<usize> {
    Ok((thread::available_parallelism()?.get() * 3).div_ceil(2))
}

/// Runs the tests in this order, prints the output of those that fail, and records them.
pub fn run(tests: &[&Test<'_>], results: &mut Results) -> Result<()> {
    let queue = Mutex::new(tests.iter());
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    let workers = tests_at_once()?;
    let (sender, ended) = mpsc::channel();
    thread::scope(|scope| {
        for sender in vec![sender; workers] {
            scope.spawn(move || {
                while let Some(test) = next() {
                    let started = Instant::now();
                    let outcome = run_one(command(test), TIME_MAX);
                    // The receiver outlives the workers.
                    drop(sender.send((test, started.elapsed(), outcome)));
                }
            });
        }
        for (number, (test, time, outcome)) in (1..).zip(ended) {
            let name = format!("{} {}", test.program.name, test.name);
            let verdict = if outcome.is_ok() { "PASS" } else { "FAIL" };
            eprintln!("{verdict} [{time:>8.1?}] ({number}/{}) {name}", tests.len());
            let outcome = outcome.inspect_err(|error| eprintln!("{error:#}\n"));
            results.record(name, time, outcome.is_ok());
        }
    });
    Ok(())
}

/// Returns the command of one test, with the directory and the variables that cargo would set.
fn command(test: &Test<'_>) -> Command {
    let mut command = without_package_variables(Command::new(&test.program.executable));
    command.args(["--exact", "--nocapture", &test.name]).current_dir(&test.program.dir);
    command.env("CARGO_MANIFEST_DIR", &test.program.dir).env("KANJO_PREBUILT", "1");
    command
}

/// Runs a command. On failure the error holds its output.
fn run_one(mut command: Command, time_max: Duration) -> Result<()> {
    // A pipe would stay open for as long as a server that the test has left behind.
    let mut log = tempfile::tempfile()?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log.try_clone()?);
    let mut child = command.process_group(0).spawn().context("cannot start the test")?;
    let group = Pid::from_child(&child);
    let (sender, exited) = mpsc::channel();
    thread::spawn(move || sender.send(child.wait()));
    let problem = match exited.recv_timeout(time_max) {
        Ok(status) if status.as_ref().is_ok_and(|it| it.success()) => return Ok(()),
        Ok(status) => status?.to_string(),
        Err(_) => {
            // It may have ended by itself just now.
            let _ = kill_process_group(group, Signal::KILL);
            format!("still running after {time_max:?}")
        }
    };
    let mut text = Vec::new();
    log.rewind()?;
    log.read_to_end(&mut text)?;
    bail!("{}{problem}", String::from_utf8_lossy(&text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(script: &str, time_max: Duration) -> Result<()> {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]);
        run_one(shell, time_max)
    }

    #[test]
    fn a_failure_is_reported_with_its_output() {
        outcome("echo fine", TIME_MAX).unwrap();
        let error = outcome("echo left; echo right >&2; exit 101", TIME_MAX).unwrap_err();
        assert_eq!(error.to_string(), "left\nright\nexit status: 101");
    }

    #[test]
    fn a_test_that_hangs_is_ended() {
        let error = outcome("sleep 1000", Duration::from_millis(50)).unwrap_err();
        assert_eq!(error.to_string(), "still running after 50ms");
    }
}
