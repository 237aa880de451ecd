//! `kanjo verify`: re-executes and verifies a whole ledger from its genesis, offline.

use crate::context::Context;
use crate::error::{CliError, CliResult};
use crate::output::format;
use crate::output::text::{bold, dim, green, grouped, red};
use crate::say;
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use kanjo_node::audit::{self, AuditError, Finding, Report};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Instant;

/// Options of `kanjo verify`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo verify --data ./kanjo-dev\n\n\
    Recomputes every hash, link, signature, execution result, tree and token supply from the\n\
    genesis, and reports the first invalid record. As at node start-up, a torn write at the end\n\
    of the log is truncated; nothing else is modified. Exits with 0 if the ledger is valid, and\n\
    with 1 if it is not.")]
pub struct VerifyArgs {
    /// Data directory of the node.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
}

/// Runs `kanjo verify`.
pub fn verify(ctx: &Context, args: &VerifyArgs) -> CliResult {
    let bar = if ctx.json { ProgressBar::hidden() } else { bar() };
    let start = Instant::now();
    let report = audit::verify(&args.data, &mut |progress| {
        bar.set_length(progress.blocks_total);
        bar.set_position(progress.blocks_done);
        let transactions = grouped(progress.transactions);
        bar.set_message(format!("{}, {transactions} transactions", progress.phase));
    });
    bar.finish_and_clear();
    let report = report.map_err(|error| match error {
        AuditError::Data(error) => CliError::new("verify", error)
            .hint("pass a node's data directory: kanjo verify --data DIR"),
        AuditError::Log(error) => CliError::new("verify", error)
            .hint("stop the node that is using this directory, then verify again"),
    })?;
    if ctx.json {
        crate::context::print_json(&report_json(&report));
    }
    let took = format::seconds(start.elapsed());
    let counts = format!(
        "{} blocks, {} transactions, {took} s",
        grouped(report.blocks),
        grouped(report.transactions)
    );
    match &report.first_error {
        None if report.ok => {
            if !ctx.json {
                show_scope(&report);
                say!("  {}", dim(&counts));
                say!("  chain   {}", report.chain);
                if let Some(header) = report.header_hash {
                    say!("  header  {header}");
                }
                say!(
                    "  {}",
                    dim("Compare both with an independent source, such as 'kanjo status'.")
                );
            }
            Ok(())
        }
        finding => {
            if !ctx.json {
                say!("{} {}", red("✗"), bold("Verification failed."));
                say!("  checked  {counts}");
            }
            Err(verification_error(finding.as_ref(), ctx.json))
        }
    }
}

/// Prints what a successful audit covered.
fn show_scope(report: &Report) {
    let Some(snapshot) = report.snapshot else {
        say!("{} {}", green("✓"), bold("Verified from genesis: no errors."));
        return;
    };
    let (height, rows) = (grouped(snapshot.height), grouped(snapshot.rows));
    let title = format!("Verified from the snapshot of block {height}: no errors.");
    say!("{} {}", green("✓"), bold(&title));
    say!("  Its {rows} rows match a header that is certified from the genesis.");
    say!("  The blocks after it were executed again.");
    say!(
        "  Not checked: blocks 1 to {height}, and whether later blocks repeat their transactions."
    );
    say!("  To check those, verify a node that has the full history.");
}

/// Returns the error for a failed verification. With `silent` (JSON output) the report has already
/// been printed, so the error only sets the exit code.
fn verification_error(finding: Option<&Finding>, silent: bool) -> CliError {
    let text = finding.map_or_else(|| "verification failed".to_owned(), location);
    let fail = CliError::new(
        if silent { crate::error::ALREADY_REPORTED } else { "verification_failed" },
        text,
    );
    fail.hint("do not run a node on this data; restore a backup and verify that")
}

fn location(finding: &Finding) -> String {
    let height = finding.height.map(|height| format!("block {height}"));
    let position = finding.position.map(|position| format!("transaction {position}"));
    let location: Vec<String> = height.into_iter().chain(position).collect();
    let location =
        if location.is_empty() { String::new() } else { format!("{}, ", location.join(", ")) };
    format!("first error: {location}{}: {}", finding.record, finding.problem)
}

fn report_json(report: &Report) -> Value {
    let first_error = report.first_error.as_ref().map(|finding| {
        json!({
            "height": finding.height,
            "position": finding.position,
            "record": finding.record,
            "problem": finding.problem,
        })
    });
    json!({
        "blocks": report.blocks,
        "transactions": report.transactions,
        "ok": report.ok,
        "first_error": first_error,
        "chain": report.chain,
        "header_hash": report.header_hash,
        "snapshot": report.snapshot,
    })
}

fn bar() -> ProgressBar {
    let style = ProgressStyle::with_template("  {bar:32} {pos}/{len} blocks  {msg}")
        .unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(0).with_style(style.progress_chars("█▉▊▋▌▍▎▏ "))
}
