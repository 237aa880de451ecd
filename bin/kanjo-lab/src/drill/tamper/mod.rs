//! `kanjo drill tamper`: tamper-detection test. Flips bits, one at a time, in every kind of field
//! of a stopped node's data and of proofs, and counts which check detects each flip.
//!
//! ```text
//!  world.rs     a temporary ledger with its files and proofs
//!     │
//!     ├─ data.rs      fields.rs, layout.rs select the bits; each is flipped in a copy (image.rs)
//!     │                  ├─ kanjo verify ──┐
//!     │                  └─ node, queried ─┴▶ outcome.rs: refused, found, healed, missed, …
//!     ├─ forger.rs    deliberately modified blocks with valid checksums
//!     ├─ rollback.rs  rollback to older copies, which the files alone cannot reveal
//!     └─ proofs.rs    flips in every byte of a proof, and deliberately forged proofs
//! ```

mod data;
mod details;
mod fields;
mod forger;
mod history;
mod image;
mod layout;
mod operator;
mod outcome;
mod parts;
mod proofs;
mod report;
mod rollback;
mod world;

use super::common::finish;
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use operator::QueryReply;
use report::Report;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tempfile::TempDir;
use world::TestLedger;

/// Trailing help text of `kanjo help drill tamper`.
pub const HELP: &str = "Example:\n  kanjo drill tamper\n  \
    kanjo drill tamper --report tamper.md\n  \
    kanjo drill tamper --flips 1 --payments 200 --json\n\n\
    Creates a small temporary ledger. For each kind of field in each kind of file, flips some\n\
    bits, each in a fresh copy, then verifies the copy and starts a node on it. Also forges\n\
    blocks with valid checksums, restores older copies, and modifies every byte of proofs.\n\
    Exits with 0 if no change went undetected, and 1 otherwise.";

/// Default location for copies. Thousands are created and discarded and none must be durable, so
/// tmpfs avoids waiting for the disk.
const TMPFS_DIR: &str = "/dev/shm";

/// Options of `kanjo drill tamper`.
#[derive(Debug, Args)]
pub struct TamperArgs {
    /// Bits to flip in each kind of field, and in each byte of a proof (at most eight).
    #[arg(long, value_name = "N", default_value_t = 8,
        value_parser = clap::value_parser!(u64).range(1..=10_000))]
    flips: u64,
    /// Number of payments in the ledger.
    #[arg(long, value_name = "N", default_value_t = 1_000,
        value_parser = clap::value_parser!(u64).range(200..=100_000))]
    payments: u64,
    /// Write the report to FILE (Markdown).
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Directory for temporary copies (default: /dev/shm, if available).
    #[arg(long, value_name = "DIR")]
    copies: Option<PathBuf>,
}

/// State shared by all parts of the drill.
struct TamperContext {
    /// The ledger under test.
    ledger: TestLedger,
    /// The responses of a node with unmodified files.
    expected: Vec<QueryReply>,
    /// Directory in which copies are made.
    scratch: PathBuf,
}

/// Runs `kanjo drill tamper`.
pub fn run(ctx: &Context, args: &TamperArgs) -> CliResult {
    let scratch = scratch(args.copies.as_deref())?;
    kanjo_cli_kit::interrupt::remove_on_interrupt(scratch.path().to_path_buf());
    let start = Instant::now();
    let drill = TamperContext::new(scratch.path(), args.payments)?;
    let report = Report {
        flips: args.flips,
        payments: args.payments,
        files: drill.ledger.image.files.len() as u64,
        data: data::run(ctx, &drill, args.flips)?,
        forged: forger::run(ctx, &drill, args.flips)?,
        rollbacks: rollback::run(&drill)?,
        proofs: proofs::run(ctx, &drill, args.flips)?,
        elapsed: start.elapsed(),
    };
    finish(ctx, &report, args.report.as_deref(), "a change went undetected: see above")
}

fn scratch(wanted: Option<&Path>) -> CliResult<TempDir> {
    let made = match wanted {
        Some(dir) => tempfile::tempdir_in(dir),
        None => tempfile::tempdir_in(TMPFS_DIR).or_else(|_| tempfile::tempdir()),
    };
    made.map_err(|error| {
        CliError::new("file", format!("cannot create a directory for copies: {error}"))
    })
}

impl TamperContext {
    /// Creates the ledger and records the baseline by checking an unmodified copy like all later
    /// ones.
    fn new(scratch: &Path, payments: u64) -> CliResult<Self> {
        let ledger = TestLedger::create(scratch, payments)?;
        let dir = scratch.join("unchanged");
        let wrong = |what: String| {
            CliError::new("drill", format!("the unmodified ledger failed its checks: {what}"))
        };
        ledger.image.write(&dir, None)?;
        if let Some(finding) = operator::verify(&dir) {
            return Err(wrong(operator::format_finding(&finding, &dir)));
        }
        let visit = operator::run_node(&dir, &ledger.queries)?;
        if let Some(why) = visit.start_error.or(visit.stop_error) {
            return Err(wrong(why));
        }
        for reply in &visit.replies {
            if let QueryReply::Failed(why) = reply {
                return Err(wrong(why.clone()));
            }
        }
        image::remove(&dir)?;
        Ok(Self { ledger, expected: visit.replies, scratch: scratch.to_path_buf() })
    }
}
