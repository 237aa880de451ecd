//! `kanjo verify`: re-executes and verifies a whole ledger from its genesis.

use crate::audit::{bar, unsupported_protocol, verification_error};
use crate::backup::{self, backup_error, open_backup, read_key};
use clap::Args;
use indicatif::ProgressBar;
use kanjo_backup::Target;
use kanjo_cli_commands::ethereum::{RpcArgs, ethereum_error};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::interrupt::remove_on_interrupt;
use kanjo_cli_kit::output::text::{bold, dim, green, grouped, note, red};
use kanjo_cli_kit::output::{format, print_json};
use kanjo_cli_kit::say;
use kanjo_ethereum::anchor::{self, Anchored};
use kanjo_node::audit::{self, AuditError, Finding, Progress, Report, Workspace};
use kanjo_node::persist::data::DataError;
use kanjo_types::Address;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Interval between the progress lines of `--follow`.
const NOTE_INTERVAL: Duration = Duration::from_secs(60);

/// Options of `kanjo verify`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo verify --data ./kanjo-dev\n  \
    kanjo verify --data ./bank --anchor 0xe7f1… --rpc https://ethereum.example\n  \
    kanjo verify --backup s3://backups/bank --key restore.key\n\n\
    Recomputes every hash, link, signature, execution result, tree and token supply from the\n\
    genesis, and reports the first invalid record. Nothing is modified, and the node may be\n\
    running. Exits with 0 if the ledger is valid and complete, and with 1 if it is not.")]
#[command(mut_arg("rpc", |rpc| rpc.requires("anchor")))]
pub struct VerifyArgs {
    /// Data directory of the node.
    #[arg(long, value_name = "DIR", required_unless_present = "backup")]
    data: Option<PathBuf>,
    /// Go on with the new blocks of a running node, and end once it has stopped.
    #[arg(long, conflicts_with = "backup")]
    follow: bool,
    /// Verify this backup instead: a directory or s3://BUCKET/PREFIX.
    #[arg(long, value_name = "TARGET", conflicts_with = "data", requires = "key")]
    backup: Option<Target>,
    /// The backup key or, to check the nodes' files as well, the restore key.
    #[arg(long, value_name = "FILE", requires = "backup")]
    key: Option<PathBuf>,
    /// Directory with space for the state that does not fit in memory, and for a copy of a backup's
    /// blocks [default: $TMPDIR].
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
    /// Memory for the state, in MiB (default: a quarter of the machine's, and at most 1024).
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(1..))]
    cache_mib: Option<u32>,
    /// Also require the newest header in this anchor contract of a bridge. That catches a history
    /// which was rewritten with the voters' own keys.
    #[arg(long, value_name = "ADDRESS")]
    anchor: Option<Address>,
    #[command(flatten)]
    rpc: RpcArgs,
    /// Give up when standard input closes. For programs that run the audit as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Runs the audit. For a backup, also returns the members that it lacks.
fn audit(
    args: &VerifyArgs,
    scratch: &Path,
    progress: &mut dyn FnMut(Progress),
) -> CliResult<(Report, Option<Vec<String>>)> {
    if args.stop_with_stdin {
        std::thread::spawn(|| {
            // An error ends the input too.
            let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
            std::process::exit(1);
        });
    }
    let cache_bytes = args.cache_mib.map(|mib| (mib as usize) << 20);
    let cache_bytes = cache_bytes.unwrap_or(Workspace::default().cache_bytes);
    let workspace = Workspace { cache_bytes, scratch: scratch.to_owned() };
    if let Some((target, key)) = args.backup.as_ref().zip(args.key.as_ref()) {
        let key = read_key(key)?;
        let backup = open_backup(target, &key.backup_key(), None)?;
        let report = kanjo_node::backup::verify(&backup, &key, &workspace, progress)
            .map_err(backup_error)?;
        return Ok((report.audit, Some(report.missing)));
    }
    let verify = if args.follow { audit::follow } else { audit::verify_in };
    let report = verify(backup::required(args.data.as_ref(), "--data")?, &workspace, progress);
    report.map(|report| (report, None)).map_err(|error| {
        let hint = match error {
            AuditError::Protocol(error) | AuditError::Data(DataError::Protocol(error)) => {
                return unsupported_protocol(error);
            }
            AuditError::Data(_) => "pass a node's data directory: kanjo verify --data DIR",
            AuditError::Archive(_) => "verify again once the archive is available",
            AuditError::Scratch(_) => "choose a directory with more space: --scratch DIR",
            AuditError::Log(_) => "check that the directory is complete and readable",
        };
        CliError::new("verify", error).hint(hint)
    })
}

fn read_anchor(args: &VerifyArgs) -> CliResult<Option<Anchored>> {
    let Some(address) = args.anchor else { return Ok(None) };
    let empty = || CliError::new("not_anchored", format!("{address} holds no header yet"));
    anchor::latest(&args.rpc.client()?, address)
        .map_err(ethereum_error)?
        .ok_or_else(empty)
        .map(Some)
}

/// Fails a successful audit unless its history contains the anchored header.
pub fn compare_with_anchor(report: &mut Report, anchored: &Anchored) {
    let problem = match report.header_hashes.get(anchored.height) {
        _ if !report.ok => return,
        _ if anchored.chain != report.chain => format!("it is for the ledger {}", anchored.chain),
        Ok(Some(own)) if own == anchored.header => return,
        Err(error) => error.to_string(),
        Ok(Some(own)) => {
            format!("the history was rewritten: {} is anchored, not {own}", anchored.header)
        }
        Ok(None) => {
            "this data ends before the anchored block: it is out of date, or was cut".to_owned()
        }
    };
    let (height, record) = (Some(anchored.height), "anchor".to_owned());
    (report.ok, report.first_error) =
        (false, Some(Finding { height, position: None, record, problem }));
}

/// Runs `kanjo verify`.
pub fn verify(ctx: &Context, args: &VerifyArgs) -> CliResult {
    // First, so that a running node has every block that is anchored.
    let anchored = read_anchor(args)?;
    let bar = if ctx.json { ProgressBar::hidden() } else { bar() };
    let (start, mut noted_at) = (Instant::now(), Instant::now());
    let parent = args.scratch.clone().unwrap_or_else(std::env::temp_dir);
    let scratch = match tempfile::tempdir_in(&parent) {
        // A state that fits in memory needs no directory, so a read-only machine can verify it.
        Err(_) if args.scratch.is_none() && args.backup.is_none() => None,
        created => Some(created.map_err(|it| CliError::file(&parent, it))?),
    };
    if let Some(scratch) = &scratch {
        kanjo_auth::files::private_dir(scratch.path())?;
        remove_on_interrupt(scratch.path().to_owned());
    }
    let directory = scratch.as_ref().map_or(parent.as_path(), tempfile::TempDir::path);
    let report = audit(args, directory, &mut |progress| {
        bar.set_length(progress.blocks_total);
        bar.set_position(progress.blocks_done);
        let transactions = grouped(progress.transactions);
        bar.set_message(format!("{}, {transactions} transactions", progress.phase));
        // This may run for days, with its output in a log file.
        if args.follow && bar.is_hidden() && noted_at.elapsed() >= NOTE_INTERVAL {
            noted_at = Instant::now();
            let (done, all) = (grouped(progress.blocks_done), grouped(progress.blocks_total));
            note(&format!("Verified {done} of {all} blocks, with {transactions} transactions."));
        }
    });
    bar.finish_and_clear();
    let (mut report, missing) = report?;
    anchored.iter().for_each(|anchored| compare_with_anchor(&mut report, anchored));
    backup::warn_of_missing(missing.as_deref().unwrap_or_default());
    if ctx.json {
        print_json(&report_json(&report, missing.as_deref(), anchored));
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
                if let Some(Anchored { height, .. }) = anchored {
                    say!("  Blocks 0 to {} match the anchor.", grouped(height));
                }
                for recovery in &report.recoveries {
                    let (height, by) =
                        (grouped(recovery.height), recovery.signers.signed_by.join(", "));
                    say!("  Disaster recovery at block {height}, signed by the governors {by}.");
                }
                say!("  {}", dim(&counts));
                say!("  chain   {}", report.chain);
                if let Some((header, height)) = report.header_hash.zip(report.height) {
                    say!("  height  {}", grouped(height));
                    say!("  header  {header}");
                    let next = format!("Compare them with another node: kanjo block show {height}");
                    say!("  {}", dim(&next));
                }
            }
            Ok(())
        }
        _ => {
            if !ctx.json {
                let title = match report.is_incomplete {
                    true => "Incomplete: data is missing, but no checked block is wrong.",
                    false => "Verification failed.",
                };
                say!("{} {}", red("✗"), bold(title));
                say!("  checked  {counts}");
            }
            Err(verification_error(&report, ctx.json))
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

fn report_json(
    report: &Report,
    missing_members: Option<&[String]>,
    anchor: Option<Anchored>,
) -> Value {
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
        "incomplete": report.is_incomplete,
        "first_error": first_error,
        "chain": report.chain,
        "header_hash": report.header_hash,
        "height": report.height,
        "snapshot": report.snapshot,
        "recoveries": report.recoveries,
        "missing_members": missing_members,
        "anchor": anchor,
    })
}
