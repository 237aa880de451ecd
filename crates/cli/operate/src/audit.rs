//! The progress bar and the errors of the commands that re-execute a ledger.

use indicatif::{ProgressBar, ProgressStyle};
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError};
use kanjo_node::audit::{Finding, Report};

/// Returns the error for a failed verification. With `silent` (JSON output) the report has already
/// been printed, so the error only sets the exit code.
pub(crate) fn verification_error(report: &Report, silent: bool) -> CliError {
    let text = report.first_error.as_ref().map_or_else(|| "verification failed".into(), location);
    let (code, hint) = match report.is_incomplete {
        true => (
            "incomplete",
            "do not run a node on this data. A plain copy of a running node can lack data: verify \
            the node's own directory, and copy it with 'kanjo backup'",
        ),
        false => (
            "verification_failed",
            "do not run a node on this data; restore a backup and verify that",
        ),
    };
    CliError::new(if silent { ALREADY_REPORTED } else { code }, text).hint(hint)
}

pub(crate) fn location(finding: &Finding) -> String {
    let height = finding.height.map(|height| format!("block {height}"));
    let position = finding.position.map(|position| format!("transaction {position}"));
    let location: Vec<String> = height.into_iter().chain(position).collect();
    let location =
        if location.is_empty() { String::new() } else { format!("{}, ", location.join(", ")) };
    format!("first error: {location}{}: {}", finding.record, finding.problem)
}

/// Returns a progress bar that counts blocks.
pub(crate) fn bar() -> ProgressBar {
    let style = ProgressStyle::with_template("  {bar:32} {pos}/{len} blocks  {msg}")
        .unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(0).with_style(style.progress_chars("█▉▊▋▌▍▎▏ "))
}

/// Returns the error for a ledger that needs a newer release. It is no finding about the data.
pub(crate) fn unsupported_protocol(error: kanjo_types::protocol::UnsupportedProtocol) -> CliError {
    CliError::new("unsupported_protocol", error)
}
