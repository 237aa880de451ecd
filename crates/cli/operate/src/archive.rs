//! `kanjo archive`: moves old blocks out of a node's data directory.

use clap::Args;
use kanjo_backup::Target;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::{bold, green, grouped, note, parse_duration};
use kanjo_cli_kit::parse::millis;
use kanjo_cli_kit::say;
use kanjo_node::persist::archive::ArchiveLedgerError;
use kanjo_node::{RetentionPolicy, SnapshotPolicy};
use serde_json::json;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Options of `kanjo archive`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo archive --data ./bank --older-than 90d --to /archive/bank\n\n\
    Moves old blocks, with their payments, receipts and past balances, out of a stopped node's\n\
    data directory. Only whole segments that the state store covers are moved. Archived blocks\n\
    and their proofs remain readable. Of dropped blocks, the header hashes and the current rows\n\
    are kept. A running node can archive automatically: kanjo node --keep 90d --archive DIR."
)]
pub struct ArchiveArgs {
    /// Data directory of the node.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Minimum age of the blocks, such as 90d.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, required_unless_present = "detach")]
    older_than: Option<Duration>,
    /// Archive directory, which is created if it does not exist, or s3://BUCKET/PREFIX.
    #[arg(long, value_name = "DIR", required_unless_present_any = ["drop", "detach"])]
    to: Option<Target>,
    /// Delete the blocks instead. This node can then no longer serve them, nor compute a trial
    /// balance or interest for their days: close those periods and pay their interest first.
    #[arg(long, conflicts_with = "to")]
    drop: bool,
    /// Treat the archived blocks as deleted, because the archive is lost. --to reverses this.
    #[arg(long, conflicts_with_all = ["to", "drop", "older_than"])]
    detach: bool,
}

/// Block retention options of a running node.
#[derive(Debug, Args)]
pub struct RetentionArgs {
    /// How long to keep blocks in the data directory before archiving or pruning them, such as 90d.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "old_blocks")]
    keep: Option<Duration>,
    /// Archive for older blocks: a directory, or s3://BUCKET/PREFIX. Give each node its own.
    #[arg(long, value_name = "DIR", requires = "keep", group = "old_blocks")]
    pub(crate) archive: Option<Target>,
    /// Delete older blocks, once a snapshot replaces them and no token's books need them.
    #[arg(long, requires = "keep", group = "old_blocks")]
    prune: bool,
    /// Minimum number of transactions between snapshots. A standalone node builds one sooner if it
    /// needs it to remove blocks.
    #[arg(long, value_name = "N",
        default_value_t = SnapshotPolicy::default().interval_transactions)]
    snapshot_interval: NonZeroU64,
    /// As a new member, execute all blocks instead of starting from a snapshot.
    #[arg(long, conflicts_with = "prune")]
    full_history: bool,
}

impl RetentionArgs {
    /// Returns the node's archiving settings, or `None` if archiving is off.
    pub fn archiving(&self) -> CliResult<Option<RetentionPolicy>> {
        let Some(keep) = self.keep.filter(|_| self.prune || self.archive.is_some()) else {
            return Ok(None);
        };
        let to = self.archive.as_ref().map(location).transpose()?;
        Ok(Some(RetentionPolicy { older_than_ms: millis(keep), to }))
    }

    /// Returns the snapshot settings.
    pub fn snapshots(&self) -> SnapshotPolicy {
        let (interval_transactions, full_history) = (self.snapshot_interval, self.full_history);
        SnapshotPolicy { interval_transactions, full_history }
    }
}

fn location(archive: &Target) -> CliResult<PathBuf> {
    match archive {
        Target::Directory(dir) => {
            std::path::absolute(dir).map_err(|error| CliError::file(dir, error))
        }
        Target::S3 { .. } => Ok(archive.to_string().into()),
    }
}

fn to_cli_error(error: ArchiveLedgerError) -> CliError {
    let next = match &error {
        ArchiveLedgerError::Log(_) => {
            "stop the node first, or let it archive automatically: kanjo node --keep"
        }
        ArchiveLedgerError::MemberNeedsAll => {
            "use --to DIR, or run the member with --keep DURATION --prune"
        }
        ArchiveLedgerError::NotStandalone => "replace the member, or restore it from a backup",
        ArchiveLedgerError::ArchiveNeeded => "make the archive available, or restore a backup",
        _ => "no blocks were lost; fix the cause and run the command again",
    };
    CliError::new("archive", error).hint(next)
}

fn detach(ctx: &Context, data: &Path) -> CliResult {
    let segments = kanjo_node::persist::archive::detach(data).map_err(to_cli_error)?;
    match segments {
        _ if ctx.json => print_json(&json!({ "segments": segments })),
        0 => say!("Nothing to do: no segment is archived."),
        _ => say!("{} {segments} archived log segments are now treated as deleted", green("✓")),
    }
    Ok(())
}

/// Runs `kanjo archive`.
pub fn archive(ctx: &Context, args: &ArchiveArgs) -> CliResult {
    // The parser requires exactly one of --older-than and --detach.
    let Some(older_than) = args.older_than else { return detach(ctx, &args.data) };
    let to = args.to.as_ref().map(location).transpose()?;
    let archiving = RetentionPolicy { older_than_ms: millis(older_than), to };
    let now_ms = kanjo_node::clock::offline_time_ms(&args.data);
    let done = kanjo_node::persist::archive::archive(&args.data, &archiving, now_ms)
        .map_err(to_cli_error)?;
    if args.drop && done.segments > 0 {
        note(
            "warning: the days of the deleted blocks can no longer be closed or bear interest; \
             'kanjo node --prune' keeps the blocks that books still need",
        );
    }
    if ctx.json {
        print_json(&json!({
            "segments": done.segments,
            "bytes": done.bytes,
            "archived_below": done.below,
        }));
        return Ok(());
    }
    let bytes = kanjo_cli_kit::output::format::bytes(done.bytes);
    let segments = grouped(done.segments as u64);
    match (done.segments, &archiving.to) {
        (0, _) => {
            say!("Nothing to do: no whole segment is old enough and covered by the state store.")
        }
        (_, Some(to)) => say!(
            "{} {} moved to {}: {segments} log segments",
            green("✓"),
            bold(&bytes),
            to.display()
        ),
        (_, None) => say!("{} {} freed: {segments} log segments", green("✓"), bold(&bytes)),
    }
    if done.below > 0 {
        say!("  blocks below {} are no longer in {}", grouped(done.below), args.data.display());
    }
    Ok(())
}
