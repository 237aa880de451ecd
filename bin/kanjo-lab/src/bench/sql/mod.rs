//! `kanjo bench sql`: benchmarks SQL over the PostgreSQL wire protocol against a PostgreSQL server.
//!
//! ```text
//!  this process                              node (child process)       temporary PostgreSQL
//!  1 N wallets with 1 … N, some tables ────▶ ledger transactions ─────▶ the same rows
//!  2 each case, in interleaved rounds ─────▶ the same statements ─────▶ through the same client
//!  3 total balance = 1 + 2 + … + N ? ──────▶ wallet_states ───────────▶ wallet_states
//! ```

pub mod client;
mod report;
mod rounds;
mod target;
mod workload;

use super::accounts::{self, Workload, WorkloadConfig};
use super::node;
use super::{bar, finish, prepare, scratch_dir, to};
use clap::Args;
use client::{Session, to_cli_error};
use futures_util::SinkExt as _;
use indicatif::{ProgressBar, ProgressStyle};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::process::Process;
use kanjo_cli_operate::init::GenesisPlan;
use kanjo_client::keys::{KeyFile, KeyStore, Protection};
use kanjo_testing::postgres::{self, Postgres};
use kanjo_types::invariant::narrow;
use kanjo_types::signature::KeyKind;
use report::{CaseResult, Report};
use rounds::Rounds;
use std::fs::Permissions;
use std::io::Cursor;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;
use target::Target;
use workload::{CASES, WorkKind};

/// The SQL role of the operator, who owns all wallets.
const ROLE: &str = "bench";
/// Operations per account-creation transaction.
const BATCH_SIZE: u64 = 8_190;
/// Wallets per `COPY` when loading PostgreSQL.
const WALLETS_PER_COPY: u64 = 50_000;

/// Options of `kanjo bench sql`.
#[derive(Debug, Args)]
pub struct SqlArgs {
    /// Number of funded wallets, which is the input size of the GROUP BY case.
    #[arg(long, value_name = "N", default_value_t = 1_000_000,
        value_parser = clap::value_parser!(u64).range(1_000..=20_000_000))]
    rows: u64,
    /// Duration of each round, in seconds.
    #[arg(long, value_name = "S", default_value_t = 2, value_parser = to(600))]
    seconds: u64,
    /// Rounds per case; medians are reported.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = to(99))]
    rounds: u64,
    /// Benchmark only Kanjo, even if PostgreSQL is installed.
    #[arg(long)]
    no_postgres: bool,
}

/// Runs `kanjo bench sql`.
pub fn run(ctx: &Context, args: &SqlArgs) -> CliResult {
    let temporary = scratch_dir()?;
    let dir = temporary.path();
    // PostgreSQL may run as another user, who must be able to traverse to its directory.
    std::fs::set_permissions(dir, Permissions::from_mode(0o711))
        .map_err(|error| CliError::file(dir, error))?;
    let shape = WorkloadConfig { batch_size: Some(BATCH_SIZE), ..WorkloadConfig::new(args.rows) };
    let operator = accounts::operator()?;
    let plan = accounts::plan(&operator)?;
    let genesis = GenesisPlan::create(&plan, &dir.join("node"))?;
    let bench = Workload::new(&genesis, operator, &shape)?;
    let mut node = start_node(dir)?;

    let start = bar(ctx, "Accounts", args.rows);
    let created = prepare::accounts(&bench, &node::client(&node)?, &start);
    start.finish_and_clear();
    created?;

    let wallet = |number: u64| bench.account(number).to_string();
    let mut kanjo = Target::new("Kanjo", config(&node)?, args.rows, &wallet);
    let session = Session::open(&kanjo.config)?;
    kanjo.fill(&session)?;
    kanjo.update_items(&session)?;
    let binaries = if args.no_postgres { None } else { postgres::find() };
    let server = binaries.map(|binaries| Postgres::start_in(&binaries, dir));
    let server = server.transpose().map_err(|error| {
        CliError::new("postgresql", error).hint("to measure only Kanjo, add --no-postgres")
    })?;
    let other = match &server {
        None => None,
        Some(server) => {
            let config =
                server.url().parse().map_err(|error| CliError::new("postgresql", error))?;
            let side = Target::new(&server.name, config, args.rows, &wallet);
            load_postgres(ctx, &side)?;
            Some(side)
        }
    };

    let cases = measure(ctx, args, &kanjo, other.as_ref())?;
    let sides = std::iter::once(&kanjo).chain(other.as_ref());
    let sums =
        sides.map(|side| is_total_conserved(side, &shape)).collect::<CliResult<Vec<bool>>>()?;
    let repeated = |side: &Target<'_>| side.retries.load(std::sync::atomic::Ordering::Relaxed);
    let report = Report {
        cases,
        postgresql: server.as_ref().map(|server| server.name.clone()),
        wallets: args.rows,
        rounds: args.rounds,
        seconds: args.seconds,
        retries: (repeated(&kanjo), other.as_ref().map_or(0, repeated)),
        sum_ok: sums.iter().all(|ok| *ok),
    };
    drop(session);
    node.stop(node::TIMEOUT)?;
    finish(ctx, &report.to_json(), &report.summary())
}

/// Starts a node whose SQL server holds the operator's key as a custodial key.
fn start_node(dir: &Path) -> CliResult<Process> {
    let seed = accounts::operator_seed();
    let key = KeyFile::from_seed(ROLE, KeyKind::Ed25519, &seed, Protection::Plain)?;
    let key = KeyStore::new(dir.join("keys")).save(&key)?;
    let role = format!("{ROLE}={}", key.display());
    node::start(&dir.join("node"), &["--sql", "127.0.0.1:0", "--sql-role", &role])
}

fn config(node: &Process) -> CliResult<tokio_postgres::Config> {
    let url = node.sql().ok_or_else(|| CliError::new("sql", "the node does not serve SQL"))?;
    let config = url.parse::<tokio_postgres::Config>();
    let mut config = config.map_err(|error| CliError::new("sql", error))?;
    config.user(ROLE);
    Ok(config)
}

/// Loads PostgreSQL with equivalents of the ledger's built-in tables and with the application
/// tables.
fn load_postgres(ctx: &Context, side: &Target<'_>) -> CliResult {
    let session = Session::open(&side.config)?;
    session.run(target::LEDGER_SCHEMA)?;
    let bar = bar(ctx, "Wallets", side.wallets);
    let each: usize = narrow(WALLETS_PER_COPY, "a small constant");
    for from in (1..=side.wallets).step_by(each) {
        let to = (from + WALLETS_PER_COPY - 1).min(side.wallets);
        let rows = (from..=to).map(|number| format!("{}\t1\t{number}\n", (side.wallet)(number)));
        let rows = Cursor::new(rows.collect::<String>().into_bytes());
        let copied = session.wait(async {
            let sink = session.client.copy_in("COPY wallet_states FROM STDIN").await?;
            let mut sink = std::pin::pin!(sink);
            sink.send(rows).await?;
            sink.finish().await
        });
        bar.inc(copied.map_err(|error| to_cli_error(&error))?);
    }
    bar.finish_and_clear();
    side.fill(&session)?;
    // Autovacuum would do this eventually.
    session.run("VACUUM ANALYZE")
}

/// Runs all cases, interleaving the two servers round by round.
fn measure(
    ctx: &Context,
    args: &SqlArgs,
    kanjo: &Target<'_>,
    other: Option<&Target<'_>>,
) -> CliResult<Vec<CaseResult>> {
    let time = Duration::from_secs(args.seconds);
    let progress = progress(ctx, args.rounds * CASES.len() as u64);
    let mut cases = Vec::new();
    for case in CASES {
        let mut ours = Rounds::default();
        let mut theirs = Rounds::default();
        for _ in 0..args.rounds {
            progress.set_message(case.work.title("all"));
            if case.work != WorkKind::SelectAsOf || kanjo.as_of_height.is_some() {
                ours.add(kanjo, case, time)?;
            }
            if let Some(other) = other.filter(|_| case.work != WorkKind::SelectAsOf) {
                theirs.add(other, case, time)?;
            }
            progress.inc(1);
        }
        cases.push(CaseResult { case, kanjo: ours, postgresql: theirs });
    }
    progress.finish_and_clear();
    Ok(cases)
}

fn progress(ctx: &Context, length: u64) -> ProgressBar {
    if ctx.json {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("  Rounds    {bar:40} {pos} of {len}  {msg}");
    let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(length).with_style(style.progress_chars("━╸─"))
}

/// Returns whether the total balance still equals the amount issued.
fn is_total_conserved(side: &Target<'_>, shape: &WorkloadConfig) -> CliResult<bool> {
    let session = Session::open(&side.config)?;
    let sum =
        session.value("SELECT sum(balance_minor) AS total FROM wallet_states WHERE token = 1")?;
    Ok(sum == shape.sum().to_string())
}
