//! `kanjo mirror`: copies a ledger into PostgreSQL, and shows and checks such a copy.

use clap::{Args, Subcommand};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult, EXIT_USAGE};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{self, bold, dim, green, grouped, parse_duration, red};
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::init_logging;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_cli_kit::trust::{TrustArgs, link_to, proof_error};
use kanjo_client::now_ms;
use kanjo_http::monitor::{self, Monitored};
use kanjo_runtime::settings::ConfigArg;
use kanjo_sql_mirror::{
    CheckReport, DatabaseAddress, Difference, DifferenceKind, Endpoints, Mirror, MirrorError,
    Options, Partitioning, Progress, Schemas, Status,
};
use kanjo_sql_server::FollowError;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use serde_json::json;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

/// Interval at which a shutdown request is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Interval at which `status --wait` connects.
const WAIT_INTERVAL: Duration = Duration::from_millis(250);
/// Number of differences that are shown as text.
const SHOWN_DIFFERENCES_MAX: usize = 20;

/// Options of `kanjo mirror`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "Examples:\n  \
    kanjo mirror --api-key-file mirror.key --database postgresql://mirror@127.0.0.1/reports\n  \
    kanjo mirror --node https://10.0.0.1:8480 --tls-ca ca.crt --api-key-file mirror.key \\\n    \
    --database 'postgresql://mirror@db.example/reports?sslrootcert=db.crt' \\\n    \
    --password-file db.password --reader analysts --metrics 127.0.0.1:8540\n\n\
    Copies payments, the journal, balances, labels and user-defined tables, exactly once. The key\n\
    needs the scope 'replicate', and the role the privilege CREATE on the database. All state is in\n\
    the database, so the mirror can be killed at any time. A second one waits as a standby.")]
pub struct MirrorArgs {
    #[command(subcommand)]
    command: Option<MirrorCommand>,
    #[command(flatten)]
    database: DatabaseArgs,
    /// Let this database role read what the scope read-all may: the ledger's own tables, and the
    /// user-defined ones that are granted to PUBLIC.
    #[arg(long, value_name = "ROLE")]
    reader: Option<String>,
    /// The period of a partition of the history, month or day. It cannot be changed later
    /// [default: month].
    #[arg(long, value_name = "PERIOD")]
    partition_by: Option<Partitioning>,
    /// Copy older blocks only down to this height.
    #[arg(long, value_name = "HEIGHT", default_value_t = 0)]
    history_from: u64,
    /// Serve /metrics and /health/ready at this address, without authentication.
    #[arg(long, value_name = "ADDR", value_parser = parse_listen)]
    metrics: Option<SocketAddr>,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For programs that run the mirror as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

#[derive(Debug, Args)]
struct DatabaseArgs {
    /// URL of a PostgreSQL database, without a password. Another machine needs the parameter
    /// sslrootcert=FILE, or else an sslmode [env: KANJO_MIRROR_DATABASE].
    #[arg(long, value_name = "URL")]
    database: Option<String>,
    /// File containing the role's password [env: KANJO_MIRROR_PASSWORD_FILE; PGPASSWORD holds the
    /// password itself].
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Start the names of the mirror's schemas with this, as in west_kanjo, so that the database
    /// can hold several ledgers.
    #[arg(long, value_name = "NAME")]
    prefix: Option<Schemas>,
}

#[derive(Debug, Subcommand)]
enum MirrorCommand {
    /// Show how far a mirror is behind its ledger. Exits with 1 if it has a problem.
    #[command(after_help = "Example:\n  \
        kanjo mirror status --database postgresql://mirror@127.0.0.1/reports --wait 10m && dbt build")]
    Status {
        #[command(flatten)]
        database: DatabaseArgs,
        /// Wait for at most this long, such as 10m, until the mirror has every block that is final
        /// now, and its history.
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        wait: Option<Duration>,
    },
    /// Compare a mirror with the ledger's proofs. Exits with 1 if a row is changed, missing or
    /// extra.
    #[command(after_help = "Example:\n  \
        kanjo mirror check --api-key-file mirror.key --genesis genesis.json \\\n    \
        --database postgresql://mirror@127.0.0.1/reports\n\n\
        Trusts neither the node nor the database, writes nothing, and can run beside the mirror.")]
    Check {
        #[command(flatten)]
        database: DatabaseArgs,
        /// The ledger's genesis file, from a source you trust.
        #[arg(long, value_name = "FILE")]
        genesis: PathBuf,
        /// Check the history only from this height on. The mirror must have all of that, unless it
        /// is pruned.
        #[arg(long, value_name = "HEIGHT", default_value_t = 0)]
        history_from: u64,
        #[command(flatten)]
        trust: TrustArgs,
    },
}

impl DatabaseArgs {
    fn address(&self) -> CliResult<DatabaseAddress> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let url = self.database.clone().or_else(|| variable("KANJO_MIRROR_DATABASE"));
        let url = url.ok_or_else(|| CliError::usage("--database is required"))?;
        let file = self.password_file.clone();
        let password =
            match file.or_else(|| variable("KANJO_MIRROR_PASSWORD_FILE").map(PathBuf::from)) {
                Some(file) => Some(kanjo_auth::files::read_private_text(&file)?),
                None => variable("PGPASSWORD").map(Zeroizing::new),
            };
        let password = password.as_ref().map(|it| it.as_bytes());
        let address = DatabaseAddress::parse(&url, password).map_err(cli_error)?;
        Ok(address.with_schemas(self.prefix.clone().unwrap_or_default()))
    }

    fn endpoints(&self, ctx: &Context) -> CliResult<Endpoints> {
        Ok(Endpoints {
            database: self.address()?,
            node: ctx.node_url().to_owned(),
            auth: ctx.auth()?,
        })
    }
}

fn cli_error(error: MirrorError) -> CliError {
    let plain = CliError::new(error.code(), &error);
    match error {
        MirrorError::Feed(FollowError::Node(error)) => error.into(),
        MirrorError::Proof(error) => proof_error(&error),
        MirrorError::Url(_) => CliError { exit: EXIT_USAGE, ..plain },
        MirrorError::Feed(FollowError::OtherChain { .. }) => {
            plain.hint("check --node and --database")
        }
        MirrorError::Restored { .. } | MirrorError::Feed(FollowError::Diverged(_)) => plain.hint(
            "keep this database, which has the payments that were lost, and mirror into a new one",
        ),
        MirrorError::Dropped(_) => {
            plain.hint("use a node that has it, or mirror into a new database")
        }
        MirrorError::Damaged(_) => plain.hint("mirror into a new database"),
        MirrorError::NotLoaded | MirrorError::TooFarBehind => {
            plain.hint("run the mirror, and wait for it: kanjo mirror status --wait 1h")
        }
        MirrorError::Feed(_)
        | MirrorError::Database(_)
        | MirrorError::Tls(_)
        | MirrorError::Unsuitable(_)
        | MirrorError::Busy
        | MirrorError::Untrusted(_)
        | MirrorError::Row(_)
        | MirrorError::Thread(_) => plain,
    }
}

/// Runs `kanjo mirror`.
pub fn mirror(ctx: &Context, args: &MirrorArgs) -> CliResult {
    match &args.command {
        None => run(ctx, args),
        Some(MirrorCommand::Status { database, wait }) => status(ctx, &database.address()?, *wait),
        Some(MirrorCommand::Check { database, genesis, history_from, trust }) => {
            let (endpoints, genesis) = (database.endpoints(ctx)?, read_genesis(genesis)?);
            let client = ctx.client()?;
            let verify = |mut file: kanjo_proof::ProofFile| {
                if let Some(trusted) = trust.trusted_header() {
                    let linked = link_to(&client, &mut file, trusted);
                    linked.map_err(|error| MirrorError::Untrusted(error.message))?;
                }
                Ok(file.check_with_policy(&genesis, &trust.policy())?)
            };
            show_check(
                ctx,
                &kanjo_sql_mirror::check(&endpoints, &verify, *history_from).map_err(cli_error)?,
            )
        }
    }
}

/// A running mirror, as its monitoring server sees it.
#[derive(Clone)]
struct Monitor<F>(F);

impl<F: Fn() -> Progress + Clone + Send + Sync + 'static> Monitored for Monitor<F> {
    fn metrics(&self) -> Registry {
        let Progress { status, failure, failures } = (self.0)();
        let of = |value: fn(&Status) -> Option<u64>| status.as_ref().and_then(value);
        let lag = of(|it| Some(now_ms().saturating_sub(it.as_of_ms?) / 1_000));
        let rejected = of(|it| Some(it.rejected_tables + it.rejected_rows));
        let mut registry = Registry::with_prefix("kanjo_mirror");
        for (name, help, value) in [
            ("failing", "1 if the latest attempt failed", Some(failure.is_some().into())),
            ("height", "The block that the tables reflect", of(|it| it.height)),
            (
                "withheld_tables",
                "User tables that readers cannot read at present",
                of(|it| Some(it.withheld_tables)),
            ),
            (
                "ledger_height",
                "The ledger's height when last asked",
                of(|it| Some(it.ledger_height)),
            ),
            (
                "history_from",
                "The height from which the history is complete",
                of(|it| it.history_from),
            ),
            ("lag_seconds", "The time since the mirror last lacked nothing", lag),
            ("rejected", "Tables and rows that PostgreSQL cannot hold", rejected),
        ] {
            if let Some(value) = value {
                registry.register(name, help, ConstGauge::new(value.cast_signed()));
            }
        }
        registry.register("failures", "Attempts that failed", ConstCounter::new(failures));
        registry
    }

    fn not_ready(&self) -> Option<String> {
        let Progress { status, failure, .. } = (self.0)();
        let is_loading = status.is_none_or(|status| status.height.is_none());
        failure.or(is_loading.then_some("snapshot")).map(str::to_owned)
    }
}

fn run(ctx: &Context, args: &MirrorArgs) -> CliResult {
    let endpoints = args.database.endpoints(ctx)?;
    let (node, database) = (endpoints.node.clone(), endpoints.database.to_string());
    let listen = |address| {
        TcpListener::bind(address).map_err(|it| CliError::new("listen", format!("{address}: {it}")))
    };
    let listener = args.metrics.map(listen).transpose()?;
    let shutdown = ShutdownSignal::listen(args.stop_with_stdin)?;
    init_logging(ctx);
    let (partitioning, reader) = (args.partition_by, args.reader.clone());
    let options = Options { partitioning, history_from: args.history_from, reader };
    let mirror = Mirror::start(endpoints, options).map_err(cli_error)?;
    let monitor = listener.map(|listener| monitor::start(listener, Monitor(mirror.progress())));
    let monitor = monitor.transpose().map_err(|error| CliError::new("start", error))?;
    let metrics = monitor.as_ref().map(|it| format!("http://{}/metrics", it.address()));
    if ctx.json {
        text::line(&json!({ "node": node, "database": database, "metrics": metrics }).to_string());
    } else {
        say!("Mirroring {node} into {}.", bold(&database));
        metrics.iter().for_each(|metrics| say!("  Metrics  {metrics}"));
        say!("{}", dim("Ctrl-C stops it."));
    }
    while !mirror.has_ended() {
        if shutdown.is_requested() {
            // The database rolls back what is not committed, so there is nothing to wait for.
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    mirror.stop().map_err(cli_error)
}

/// Returns what keeps a mirror from being a complete and current copy.
fn problems(status: &Status) -> Vec<String> {
    let Status { rejected_tables: tables, rejected_rows: rows, .. } = status;
    let problems = [
        (!status.is_running).then(|| "No mirror is running.".to_owned()),
        status.problem.clone(),
        (*tables > 0)
            .then(|| format!("{tables} tables are left out: see kanjo_mirror.user_tables.")),
        (*rows > 0).then(|| format!("{rows} rows are left out: see kanjo_mirror.rejected_rows.")),
    ];
    problems.into_iter().flatten().collect()
}

fn status(ctx: &Context, address: &DatabaseAddress, wait: Option<Duration>) -> CliResult {
    let (node, started) = (ctx.client().and_then(|client| Ok(client.status()?)), Instant::now());
    let wanted = wait.and(node.as_ref().ok()).map(|node| node.height);
    let mut status = loop {
        let status = Status::fetch(address);
        // A mirror that has just started clears an old problem with its first block.
        let is_done = |it: &Status| {
            wanted.is_none_or(|height| it.has_reached(height))
                && !(it.is_running && it.problem.is_some())
        };
        if status.as_ref().is_ok_and(is_done) || started.elapsed() >= wait.unwrap_or_default() {
            break status.map_err(cli_error)?;
        }
        std::thread::sleep(WAIT_INTERVAL);
    };
    let mut problems = problems(&status);
    match node {
        Ok(node) if node.chain != status.chain => {
            problems.push("--node serves another ledger.".to_owned())
        }
        Ok(node) => status.ledger_height = status.ledger_height.max(node.height),
        Err(error) => problems.push(format!("The node cannot be asked: {}", error.message)),
    }
    let unreached = wanted.filter(|height| !status.has_reached(*height));
    problems.extend(
        unreached.map(|height| format!("It has not caught up with block {height} in time.")),
    );
    let mut json = json!(status);
    json.as_object_mut()
        .into_iter()
        .for_each(|it| drop(it.insert("problems".to_owned(), json!(problems))));
    ctx.output(&json, || {
        say!("phase    {}", status.phase);
        if let Some((height, from)) = status.height.zip(status.history_from) {
            say!("height   {} of {}", grouped(height), grouped(status.ledger_height));
            say!("history  complete from block {}", grouped(from));
        }
        status.lag_ms.iter().for_each(|lag_ms| say!("lag      {}", text::duration(*lag_ms)));
        problems.iter().for_each(|problem| say!("{} {problem}", red("✗")));
        if problems.is_empty() {
            say!("{} No problems.", green("✓"));
        }
    })?;
    if problems.is_empty() { Ok(()) } else { Err(CliError::new(ALREADY_REPORTED, "")) }
}

fn show_check(ctx: &Context, report: &CheckReport) -> CliResult {
    let CheckReport { height, history_from, checked_from, skipped_rows, differences, .. } = report;
    ctx.output(report, || {
        for Difference { table, kind, key, columns, row } in differences.iter().take(SHOWN_DIFFERENCES_MAX) {
            let what = match kind {
                DifferenceKind::Missing if key.is_empty() => "missing".to_owned(),
                DifferenceKind::Extra if key.is_empty() => "extra".to_owned(),
                DifferenceKind::Missing => format!("missing row {key}"),
                DifferenceKind::Extra => format!("extra row {key}"),
                DifferenceKind::Changed => format!("changed {} of {key}", columns.join(", ")),
            };
            say!("{} {table}: {what}\n    {}", red("✗"), dim(row));
        }
        match differences.len() {
            0 => say!("{} The mirror matches the ledger's proofs at height {height}.", green("✓")),
            count => say!("{} The mirror differs from the ledger. Differences found: {count}.", red("✗")),
        }
        if differences.is_empty() && *checked_from > 0 {
            say!("  It has the history from block {history_from}; that from {checked_from} was checked.");
        }
        if *skipped_rows > 0 {
            say!("  {skipped_rows} rows were left out, because the ledger is ahead and has changed them.");
        }
    })?;
    if differences.is_empty() { Ok(()) } else { Err(CliError::new(ALREADY_REPORTED, "")) }
}
