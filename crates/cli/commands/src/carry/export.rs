//! `kanjo export`.

use super::files::{self, Counts, LineWriter, Manifest};
use super::filter::Filter;
use super::genesis_1::{self, OldNode};
use super::left_behind::Thing;
use super::source::{self, Tip, Visitor};
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::interrupt::remove_on_interrupt;
use kanjo_cli_kit::output::text::{Align, Table, bold, green, grouped, note};
use kanjo_cli_kit::say;
use kanjo_client::{Client, Limits, ServiceClient};
use kanjo_runtime::files::{Readers, create, create_dirs, rename};
use kanjo_types::carry::Origin;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The time between two lines of progress.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Number of ids that are shown of each kind of thing that is left behind.
const IDS_SHOWN: usize = 5;

/// Options of `kanjo export`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo export ./moved\n  \
    kanjo export ./moved --old-data ./bank --old-build /opt/kanjo-old/kanjo\n\n\
    It reads a running node that has every block, and changes nothing. A credential needs the\n\
    scope 'replicate'. 'kanjo import DIR' loads the result into a new ledger.")]
pub struct ExportArgs {
    /// The directory to create.
    dir: PathBuf,
    /// Export although some things cannot be carried, such as open holds or contracts. Without it,
    /// they are listed and nothing is written.
    #[arg(long)]
    leave_behind: bool,
    /// Read this directory of a stopped standalone node with genesis version 1, instead of --node.
    #[arg(long, value_name = "DIR", requires = "old_build")]
    old_data: Option<PathBuf>,
    /// The `kanjo` program that wrote --old-data. It is run on a temporary copy.
    #[arg(long, value_name = "FILE", requires = "old_data")]
    old_build: Option<PathBuf>,
}

/// A ledger, and the way to read it.
enum Source {
    Blocks(Client),
    Genesis1(OldNode),
}

impl Source {
    fn open(ctx: &Context, args: &ExportArgs, scratch: &Path) -> CliResult<Self> {
        if let Some((data, program)) = args.old_data.as_deref().zip(args.old_build.as_deref()) {
            return OldNode::start(program, data, &scratch.join("node")).map(Self::Genesis1);
        }
        let client = ctx.client()?;
        match client.status().map_err(CliError::from) {
            Ok(_) => Ok(Self::Blocks(client)),
            Err(error) if error.code == "unsupported_format" => {
                let client = ServiceClient::new(ctx.node_url(), Limits::default(), &ctx.auth()?)?;
                OldNode::connect(client).map(Self::Genesis1)
            }
            Err(error) => Err(error),
        }
    }

    fn tip(&self) -> CliResult<(Tip, u64)> {
        let genesis_1::Status { ledger, chain, height, header_hash, transactions } = match self {
            Self::Genesis1(node) => node.status()?,
            Self::Blocks(client) => client.status()?.into(),
        };
        Ok((Tip { ledger, chain, height, header: header_hash }, transactions))
    }

    fn read(&self, tip: &Tip, visit: Visitor<'_>) -> CliResult {
        let read = match self {
            Self::Blocks(client) => source::read(client, tip, visit),
            Self::Genesis1(node) => node.read(tip, visit),
        };
        read.map_err(|error| match error.code.as_str() {
            "dropped" => error.hint(
                "an export needs every block: name a member that has not pruned, or restore the \
                 backup to a new node and export that",
            ),
            "forbidden" => error.hint(
                "an export reads everything, also private tables. Create a key with 'kanjo api-key \
                 create export --data DIR --scope replicate --out FILE', and name it with \
                 --api-key-file",
            ),
            _ => error,
        })
    }
}

/// Creates the directory in which an export is written before it gets its name.
fn scratch_for(dir: &Path) -> CliResult<tempfile::TempDir> {
    if dir.symlink_metadata().is_ok() {
        let error = CliError::new("already_exists", format!("{} exists", dir.display()));
        return Err(error.hint("name a directory that does not exist yet"));
    }
    let absolute = std::path::absolute(dir).map_err(|error| CliError::file(dir, error))?;
    let parent = absolute.parent().unwrap_or(&absolute);
    let scratch = tempfile::Builder::new().prefix(".kanjo-export-").tempdir_in(parent);
    let scratch = scratch.map_err(|error| CliError::file(parent, error))?;
    remove_on_interrupt(scratch.path().to_owned());
    Ok(scratch)
}

fn write_lines(path: PathBuf, lines: &[Thing]) -> CliResult<kanjo_types::Hash> {
    let mut file = LineWriter::create(path)?;
    lines.iter().try_for_each(|line| file.write(line))?;
    file.finish()
}

/// Runs `kanjo export`.
pub fn export(ctx: &Context, args: &ExportArgs) -> CliResult {
    let scratch = scratch_for(&args.dir)?;
    let source = Source::open(ctx, args, scratch.path())?;
    let (tip, transactions) = source.tip()?;
    let dir = scratch.path().join("export");
    create_dirs(&dir, Readers::Owner).map_err(|error| CliError::file(&dir, error))?;
    let mut filter = Filter::new(LineWriter::create(dir.join(files::LEDGER))?);
    let mut reported_at = Instant::now();
    source.read(&tip, &mut |recorded| {
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            reported_at = Instant::now();
            note(&format!("  block {} of {}", grouped(recorded.height), grouped(tip.height)));
        }
        filter.add(recorded)
    })?;
    let outcome = filter.finish()?;
    let things = outcome.left_behind;
    if !things.is_empty() && !args.leave_behind {
        return refuse(ctx, &things);
    }
    let Tip { ledger, chain, height, header } = tip;
    let manifest = Manifest {
        kanjo_export: files::VERSION,
        ledger,
        origin: Origin { chain, height, header, export: outcome.digest },
        counts: Counts { left_behind: things.len() as u64, ..outcome.counts },
        left_behind: write_lines(dir.join(files::LEFT_BEHIND), &things)?,
    };
    let later = source.tip()?.1.saturating_sub(transactions);
    let text = format!("{:#}\n", json!(manifest));
    create(&dir.join(files::MANIFEST), text.as_bytes(), Readers::Owner)
        .and_then(|()| rename(&dir, &args.dir))
        .map_err(|error| CliError::file(&args.dir, error))?;
    let json = json!({ "directory": args.dir, "manifest": manifest, "later_transactions": later });
    ctx.output(&json, || {
        let (name, dir) = (&manifest.ledger, args.dir.display());
        say!("{} {}", green("✓"), bold(&format!("Exported {name} at block {height} to {dir}.")));
        print_counts(&manifest.counts);
        if !things.is_empty() {
            say!("Left behind, and listed in {}:", args.dir.join(files::LEFT_BEHIND).display());
            print_things(&things);
        }
        if later > 0 {
            let text = "transactions came after that block, and are not in the export.";
            say!("{} Stop the applications for the final one.", bold(&format!("{later} {text}")));
        }
    })
}

pub(super) fn print_counts(counts: &Counts) {
    let mut table = Table::new(&[("", Align::Left), ("carried", Align::Right)]).indented(2);
    for (name, count) in [
        ("users", counts.users),
        ("wallets", counts.wallets),
        ("tokens", counts.tokens),
        ("transactions", counts.transactions),
        ("balances", counts.balances),
        ("user tables", counts.tables),
        ("their rows", counts.table_rows),
    ] {
        table.row([name.to_owned(), grouped(count)]);
    }
    table.print();
}

fn print_things(things: &[Thing]) {
    for same in things.chunk_by(|a, b| a.kind == b.kind) {
        let Some((name, fate)) = same.first().map(|it| it.kind.explain()) else { continue };
        say!("  {}: {}. {fate}", bold(name), grouped(same.len() as u64));
        same.iter().take(IDS_SHOWN).for_each(|it| say!("    {}", it.id));
        if let Some(more) = same.len().checked_sub(IDS_SHOWN).filter(|it| *it > 0) {
            say!("    and {} more, which --json lists", grouped(more as u64));
        }
    }
}

fn refuse(ctx: &Context, things: &[Thing]) -> CliResult {
    ctx.output(&json!({ "ok": false, "left_behind": things }), || {
        say!("These cannot be carried:");
        print_things(things);
    })?;
    let code = if ctx.json { ALREADY_REPORTED } else { "cannot_carry" };
    Err(CliError::new(code, "the ledger has things that cannot be carried. Nothing was written.")
        .hint("end them on this ledger first, or accept what is listed with --leave-behind"))
}
