//! Steps shared by all drills: verifying the ledger, writing the report and printing the result.

use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_client::Limits;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The result of a drill.
pub trait DrillReport {
    /// Returns whether the drill passed.
    fn passed(&self) -> bool;
    /// Returns the result as JSON.
    fn to_json(&self) -> Value;
    /// Prints the result to the terminal.
    fn print(&self);
    /// Writes the report as Markdown. The parent directory must exist.
    fn write(&self, path: &Path) -> CliResult;
}

/// Writes the report to `path` if given and prints the result. Fails with `failure_message` if the
/// drill did not pass.
pub fn finish(
    ctx: &Context,
    report: &impl DrillReport,
    path: Option<&Path>,
    failure_message: &str,
) -> CliResult {
    save(report, path)?;
    if ctx.json {
        print_json(&report.to_json());
    } else {
        report.print();
        if let Some(path) = path {
            kanjo_cli_kit::say!("  report   {}", path.display());
        }
    }
    if report.passed() {
        return Ok(());
    }
    Err(CliError::new(if ctx.json { ALREADY_REPORTED } else { "drill" }, failure_message))
}

/// Runs `kanjo verify` on the data directory of the first stopped node and returns whether it
/// succeeded.
pub fn verify(ctx: &Context, dirs: &[PathBuf]) -> CliResult<bool> {
    let binary = Binary::Kanjo.path()?;
    let mut command = Command::new(binary);
    let dir = dirs.first().map_or(Path::new("."), PathBuf::as_path);
    command.arg("verify").arg("--data").arg(dir).stdin(Stdio::null());
    if ctx.json {
        command.arg("--json").stdout(Stdio::null());
    }
    let status = command.status().map_err(|error| CliError::new("verify", error))?;
    Ok(status.success())
}

/// Writes the report to `path`, if that is given.
pub fn save(report: &impl DrillReport, path: Option<&Path>) -> CliResult {
    let Some(path) = path else { return Ok(()) };
    if let Some(dir) = path.parent().filter(|dir| !dir.as_os_str().is_empty()) {
        std::fs::create_dir_all(dir).map_err(|error| CliError::file(dir, error))?;
    }
    report.write(path)
}

/// Returns client limits that ride out node outages: the same bytes are retried on the next node,
/// with `submit` as the timeout.
pub fn retrying_limits(submit: Duration) -> Limits {
    Limits { submit, attempts: 200, backoff_max: Duration::from_secs(1), ..Limits::default() }
}

/// Returns a duration in whole milliseconds.
pub fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Fails if the drill has been interrupted.
pub fn check_interrupt(shutdown: &ShutdownSignal) -> CliResult {
    if shutdown.is_requested() {
        return Err(CliError::new("interrupted", "the drill was interrupted"));
    }
    Ok(())
}

/// Polls until `probe` returns a value or an error. Fails after `timeout`, or on an interrupt.
pub fn wait<T>(
    shutdown: &ShutdownSignal,
    what: &str,
    timeout: Duration,
    mut probe: impl FnMut() -> CliResult<Option<T>>,
) -> CliResult<T> {
    let start = Instant::now();
    loop {
        check_interrupt(shutdown)?;
        if let Some(value) = probe()? {
            return Ok(value);
        }
        if start.elapsed() > timeout {
            return Err(CliError::new("drill", format!("timed out waiting until {what}")));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
