//! `kanjo node`: runs a node until shutdown is requested.

mod clustered;
mod first_start;
pub mod wallets;

use crate::archive::RetentionArgs;
use crate::backup::ContinuousArgs;
use crate::broker::BrokerArgs;
use crate::clock::{self, ConfirmClockArgs};
use crate::confinement::ConfinementArgs;
use crate::crypto::CryptoArgs;
use crate::member::{JoinArgs, LeaveArgs};
use crate::sign_up::SignUpArgs;
use crate::split::SplitArgs;
use crate::web::WebArgs;
use clap::{Args, Command, Subcommand};
use clustered::MemberArgs;
use first_start::FirstStartArgs;
use kanjo_auth::Gate;
use kanjo_backup::Target;
use kanjo_cli_kit::context::{Context, Global};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim, parse_duration, parse_time};
use kanjo_cli_kit::parse::{millis, parse_listen};
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::{AccessArgs, LimitArgs, log_to_stderr};
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_cli_kit::sql::{ServeArgs, Sql};
use kanjo_node::persist::data::DataError;
use kanjo_node::{Config, OpenLedgerError, RunningNode, StartError, StopReason};
use kanjo_runtime::settings::ConfigArg;
use kanjo_store::log::OpenError;
use serde_json::json;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use wallets::{Wallets, WalletsArgs};

/// Interval at which a running node is polled for shutdown or failure.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Options of `kanjo node`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "Example:\n  kanjo node --data ./bank\n  \
    kanjo node --config kanjo.toml --init 'My bank'\n\n\
    An option such as --peer-listen is also the key peer-listen in DIR/kanjo.toml and the variable\n\
    KANJO_NODE_PEER_LISTEN. Options override variables, which override the file.\n\n\
    Ctrl-C or SIGTERM stops the node cleanly. A cluster member leaves the quorum first; a second\n\
    Ctrl-C skips that step. KANJO_LOG sets the log level (error, warn, info, debug), and\n\
    KANJO_LOG_FORMAT the format (text, json).")]
pub struct NodeArgs {
    #[command(subcommand)]
    command: Option<NodeCommand>,
    /// Data directory created by 'kanjo init', 'kanjo cluster init' or 'kanjo node join'.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    #[command(flatten)]
    config: ConfigArg,
    #[command(flatten)]
    listen: ListenArgs,
    #[command(flatten)]
    first_start: FirstStartArgs,
    #[command(flatten)]
    wallets: WalletsArgs,
    #[command(flatten)]
    sql: ServeArgs,
    #[command(flatten)]
    keep: RetentionArgs,
    #[command(flatten)]
    backup: ContinuousArgs,
    #[command(flatten)]
    broker: BrokerArgs,
    #[command(flatten)]
    crypto: CryptoArgs,
    #[command(flatten)]
    limits: LimitArgs,
    #[command(flatten)]
    sign_up: SignUpArgs,
    #[command(flatten)]
    split: SplitArgs,
    /// Memory for the state and the other caches, in MiB (default: a quarter of the machine's). The
    /// ledger can be any size: what does not fit is read from disk. Buffers and the default limits
    /// are fitted to it, so that the node stays within four times this, or 512 MiB, besides the
    /// pages of its own binary.
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(1..))]
    cache_mib: Option<u32>,
    /// Close a block at most this many milliseconds after its first transaction.
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(..=60_000))]
    block_interval_ms: Option<u64>,
    /// Close a block when it has this many transactions.
    #[arg(long, value_name = "N")]
    block_transactions: Option<NonZeroUsize>,
    /// Number of signature verification threads (default: one per core). Half as many hash the
    /// Merkle trees of a large block.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(..=1_024))]
    verify_threads: Option<u16>,
    #[command(flatten)]
    member: MemberArgs,
    #[command(flatten)]
    confinement: ConfinementArgs,
    /// Confirm the system clock, after a jump or a long downtime, by giving the current time in UTC
    /// from an independent source. See 'kanjo node confirm-clock --help'.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    confirm_clock: Option<u64>,
    /// Longest downtime across a reboot after which the system clock needs no confirmation
    /// (default: 30m).
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    downtime_max: Option<Duration>,
    /// Free disk space, in MiB, below which only operators and governors can submit transactions
    /// (default: 256).
    #[arg(long, value_name = "MIB")]
    disk_reserve_mib: Option<u32>,
    /// Size of a block log segment, in bytes. For tests.
    #[arg(long, hide = true)]
    segment_bytes: Option<u64>,
    /// Longest time between two flushes of the state, in seconds. For tests.
    #[arg(long, hide = true)]
    flush_interval_s: Option<u64>,
    /// Stop when standard input closes. For programs that run the node as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Subcommands of `kanjo node`.
#[derive(Debug, Subcommand)]
enum NodeCommand {
    /// Prepare a node to join a cluster: create its directory and a certificate for the governors
    /// to admit.
    Join(JoinArgs),
    /// Make a running member leave the quorum before it is stopped.
    Leave(LeaveArgs),
    /// Give a member new vote and transport keys, while the other members keep the cluster running.
    RotateKeys(crate::cluster::replace::RotateKeysArgs),
    /// Confirm that a running node's system clock is right, after a jump or a long downtime.
    ConfirmClock(ConfirmClockArgs),
}

/// A standalone node whose state store fails more often than this within this time stays stopped.
const RESTARTS_MAX: usize = 5;
const RESTART_WINDOW: Duration = Duration::from_secs(600);

/// Default listen address of the HTTP API.
const LISTEN_DEFAULT: &str = "127.0.0.1:8480";

/// Listen options of the HTTP API.
#[derive(Debug, Args)]
pub struct ListenArgs {
    /// Listen address of the HTTP API; port 0 picks a free port. An address that other machines can
    /// reach needs TLS: see 'kanjo tls init'.
    #[arg(long, value_name = "ADDR", default_value = LISTEN_DEFAULT, value_parser = parse_listen)]
    pub listen: SocketAddr,
    #[command(flatten)]
    access: AccessArgs,
    #[command(flatten)]
    web: WebArgs,
}

impl ListenArgs {
    /// Returns the default configuration of a node in `data` that listens on `listen`, if its
    /// certificate and credentials permit that.
    pub fn config(&self, data: &Path, listen: SocketAddr) -> CliResult<Config> {
        let access = self.access.config();
        Gate::check(Some(data), listen, &access)?;
        Ok(Config { listen, access, web: self.web.load()?, ..Config::new(data) })
    }
}

/// Runs `kanjo node`.
pub fn node(ctx: &Context, args: &NodeArgs) -> CliResult {
    match &args.command {
        Some(NodeCommand::Join(join)) => return crate::member::join(ctx, join),
        Some(NodeCommand::Leave(leave)) => return crate::member::leave(ctx, leave),
        Some(NodeCommand::RotateKeys(args)) => {
            return crate::cluster::replace::rotate_keys(ctx, args);
        }
        Some(NodeCommand::ConfirmClock(confirm)) => return clock::confirm(ctx, confirm),
        None => {}
    }
    let data = args
        .data
        .as_ref()
        .ok_or_else(|| CliError::usage("no data directory specified; pass --data DIR"))?;
    let targets = args.keep.archive.iter().chain(&args.backup.backup_to);
    let outputs = targets.filter_map(|target| match target {
        Target::Directory(dir) => Some(dir),
        Target::S3 { .. } => None,
    });
    let outputs: Vec<&PathBuf> = outputs.collect();
    args.confinement.apply(data, &outputs, args.member.provisioned.as_ref())?;
    run(ctx, data, args).map_err(|error| args.confinement.explain(error))
}

fn run(ctx: &Context, data: &Path, args: &NodeArgs) -> CliResult {
    log_to_stderr();
    args.crypto.select()?;
    let is_member = kanjo_node::member::is_member(data);
    args.check_wallets(is_member)?;
    let is_public = |address: SocketAddr| !address.ip().is_loopback();
    let lacks_tls = args.wallets.wallets.is_some_and(is_public)
        || (is_public(args.listen.listen) && args.listen.access.config().tls.is_none());
    args.first_start.create(ctx, data, &args.backup, lacks_tls)?;
    if is_member {
        return clustered::run(ctx, data, args);
    }
    args.member.refuse_for_single_node()?;
    args.close(ctx, data)?;
    let mut sql = args.sql.listen(ctx, data)?.of_single_node();
    let mut config = args.config(ctx, data)?;
    config.sql_planner = sql.planner();
    let backup = args.backup.start(ctx, &args.config, &mut config)?;
    let shutdown = listen_for_shutdown(args.stop_with_stdin)?;
    let web = config.web.clone();
    let node = start(config, &mut sql)?;
    let follow = |node: &RunningNode| backup.iter().for_each(|backup| backup.follow(node));
    follow(&node);
    let start_wallets = |hosts: &[String]| args.wallets.start(ctx, data, hosts, (node.url(), &web));
    let wallets = args.wallets.wallets.map(|_| first_start::with_hosts(data, start_wallets));
    let wallets = match wallets.transpose() {
        Ok(wallets) => wallets,
        Err(error) => return Err(abandon_start(node, sql, error)),
    };
    announce(ctx, &node, data, &sql, wallets.as_ref());
    run_until_shutdown(node, sql, wallets, &shutdown, follow)?;
    backup.into_iter().for_each(kanjo_node::backup::ContinuousBackup::finish);
    if !ctx.json {
        say!("Stopped. Everything acknowledged is on disk.");
    }
    Ok(())
}

/// Listens for a request to shut down. If a signal meets a long start, the process exits. The end
/// of standard input waits for the start, so that its errors are still reported.
fn listen_for_shutdown(with_stdin: bool) -> CliResult<ShutdownSignal> {
    let shutdown = ShutdownSignal::listen(with_stdin)?;
    let requested = shutdown.clone();
    std::thread::spawn(move || {
        while requested.signals() == 0 || !kanjo_node::is_in_long_start() {
            std::thread::sleep(POLL_INTERVAL);
        }
        kanjo_cli_kit::output::text::note(
            "stopped during the start; the next one takes it up again",
        );
        std::process::exit(0);
    });
    Ok(shutdown)
}

impl NodeArgs {
    /// Returns whether this command line runs the node, and no subcommand.
    pub fn is_server(&self) -> bool {
        self.command.is_none()
    }

    /// Refuses the options of a Wallets Manager where this node cannot start one.
    fn check_wallets(&self, is_member: bool) -> CliResult {
        match (self.wallets.wallets, &self.wallets.webhook) {
            (None, Some(_)) => Err(CliError::usage("--webhook needs --wallets ADDR")),
            (Some(_), _) if is_member || self.confinement.confine => {
                Err(CliError::usage("--wallets is only for a standalone node that is not confined")
                    .hint("run the manager on its own: kanjo wallets-manager init --help"))
            }
            _ => Ok(()),
        }
    }

    /// Makes sure that the node admits no anonymous clients, unless it is for development.
    fn close(&self, ctx: &Context, data: &Path) -> CliResult {
        crate::first_key::close(ctx, data, self.listen.access.config().credentials.as_deref())
    }

    /// Returns whether the node should stop when standard input closes.
    pub fn stops_with_stdin(&self) -> bool {
        self.stop_with_stdin
    }

    /// Binds the SQL listener, if SQL is enabled.
    pub fn sql(&self, ctx: &Context, data: &Path) -> CliResult<Sql> {
        self.sql.listen(ctx, data)
    }

    /// Builds the node's configuration.
    pub fn config(&self, ctx: &Context, data: &Path) -> CliResult<Config> {
        // This comes first, because the defaults below depend on it.
        if let Some(mib) = self.cache_mib {
            let available = kanjo_cli_kit::allocator::Memory::of_process().mib;
            if mib as usize > available {
                tracing::warn!(
                    mib,
                    available,
                    "the cache is larger than the memory: lower --cache-mib"
                );
            }
            kanjo_cli_kit::allocator::limit_memory(Config::memory_mib_for_cache(mib as usize));
        }
        let mut config = self.listen.config(data, self.listen.listen)?;
        config.sponsor = self.sign_up.sponsor(ctx)?;
        config.broker = self.broker.config(data)?;
        config.limits = self.limits.limits()?;
        config.archiving = self.keep.archiving()?;
        config.snapshots = self.keep.snapshots();
        self.apply_overrides(&mut config);
        Ok(config)
    }

    fn apply_overrides(&self, config: &mut Config) {
        let args = self;
        args.split.apply(config);
        if let Some(interval) = args.block_interval_ms {
            config.block_interval_ms = interval;
        }
        if let Some(transactions) = args.block_transactions {
            config.block_transactions_max = transactions.get();
        }
        if let Some(threads) = args.verify_threads {
            config.verify_threads = threads.into();
        }
        config.confirmed_time_ms = args.confirm_clock;
        config.downtime_max_ms = args.downtime_max.map_or(config.downtime_max_ms, millis);
        config.disk_reserve_bytes = args.disk_reserve_mib.map(|mib| u64::from(mib) << 20);
        if let Some(bytes) = args.segment_bytes {
            config.segment_bytes = bytes;
        }
        if let Some(interval) = args.flush_interval_s {
            config.flush_interval_s = interval;
        }
        config.cache_bytes = args.cache_mib.map_or(config.cache_bytes, |mib| (mib as usize) << 20);
    }
}

/// Prints the running node's addresses, chain id and height.
pub fn announce(
    ctx: &Context,
    node: &RunningNode,
    data: &Path,
    sql: &Sql,
    wallets: Option<&Wallets>,
) {
    let (address, chain, height) = (node.address(), node.chain(), node.height());
    let api = node.url();
    if ctx.json {
        let json = json!({
            "address": address.to_string(), "api": api, "chain": chain, "height": height,
            "data": data, "sql": sql.url(), "wallets": wallets.map(|it| &it.url),
        });
        kanjo_cli_kit::output::text::line(&json.to_string());
        return;
    }
    say!("Node running on {}.", bold(&data.display().to_string()));
    say!("  API     {api}");
    if let Some(Wallets { url, key_file, .. }) = wallets {
        say!("  wallets {url}/v1; API key in {}", key_file.display());
    }
    if let Some(url) = sql.url() {
        say!("  SQL     {url}");
    }
    say!("  chain   {chain}");
    say!("  height  {height}");
    say!("{}", dim("Ctrl-C stops it cleanly."));
}

/// Starts a node, and its SQL server if enabled. Errors include a hint for the next step.
pub fn start(config: Config, sql: &mut Sql) -> CliResult<RunningNode> {
    let data = config.data.display().to_string();
    if !config.data.join("genesis.json").exists() {
        return Err(CliError::new(
            "no_ledger",
            format!("{data} does not contain a ledger (no genesis.json)"),
        )
        .hint(format!("create one: kanjo init {data}")));
    }
    let node = kanjo_node::start(config).map_err(|error| {
        let next = match error {
            StartError::Access(error) => return error.into(),
            StartError::Open(OpenLedgerError::Data(DataError::Protocol(error))) => {
                return crate::audit::unsupported_protocol(error);
            }
            StartError::UnconfirmedCopy { .. } | StartError::Watermark(_) => format!(
                "stop the original for good, then: kanjo restore confirm --data {data} \
                --original-height HEIGHT"
            ),
            StartError::Listen { .. } => "choose another address: --listen 127.0.0.1:0".to_owned(),
            StartError::Open(OpenLedgerError::Log(OpenError::Locked { .. })) => {
                format!("stop the node that uses {data}, or choose another directory with --data")
            }
            _ => format!("diagnose it: kanjo verify --data {data}"),
        };
        CliError::new("start", error).hint(next)
    })?;
    with_sql(node, sql)
}

/// Starts SQL, if enabled, on a node that has just started. Stops the node if that fails.
pub fn with_sql(node: RunningNode, sql: &mut Sql) -> CliResult<RunningNode> {
    match sql.open(node.chain()) {
        Ok(()) => Ok(node),
        Err(fail) => {
            let _ = node.stop();
            Err(fail)
        }
    }
}

/// Stops a node whose clients could not start, and returns their `error`.
pub fn abandon_start(node: RunningNode, sql: Sql, error: CliError) -> CliError {
    drop(sql);
    let _ = node.stop();
    error
}

/// Runs the node until shutdown is requested, or it or its Wallets Manager fails. Stops the manager
/// and SQL first, so that the node can still answer their requests in flight. A node whose state
/// store or index has failed is started again, and passed to `on_restart`.
pub fn run_until_shutdown(
    mut node: RunningNode,
    sql: Sql,
    mut wallets: Option<Wallets>,
    shutdown: &ShutdownSignal,
    on_restart: impl Fn(&RunningNode),
) -> CliResult {
    let mut restarts: Vec<Instant> = Vec::new();
    let mut health = Ok(());
    let ended = loop {
        let ended = wait_while(&node, shutdown, || {
            health = wallets.as_mut().map_or(Ok(()), Wallets::check_running);
            health.is_ok()
        });
        restarts.retain(|at| at.elapsed() < RESTART_WINDOW);
        let Some(reason @ StopReason::Rollback { .. }) = &ended else { break ended };
        if restarts.len() == RESTARTS_MAX {
            break ended;
        }
        let restarted = node.restart().ok_or_else(|| unexpected_stop(reason))?;
        node = restarted.map_err(|error| CliError::new("start", error).hint("check the disk"))?;
        restarts.push(Instant::now());
        on_restart(&node);
    };
    drop((wallets, sql));
    let stopped = node.stop();
    if let Some(ended) = ended {
        return Err(unexpected_stop(&ended));
    }
    // A service manager signals all processes at once, and then the manager may exit first.
    if !shutdown.is_requested() {
        health?;
    }
    stopped.map_err(|error| CliError::new("stop", error))
}

/// Returns the error for a node that stopped without being asked to.
pub fn unexpected_stop(ended: &StopReason) -> CliError {
    CliError::new("node_stopped", format!("the node stopped unexpectedly: {ended}"))
        .hint("no acknowledged data was lost; remove the cause, then restart the node")
}

/// Blocks until shutdown is requested. Returns the reason if the node stops by itself first.
/// It also returns `None` as soon as `is_healthy` is false.
pub fn wait_while(
    node: &RunningNode,
    shutdown: &ShutdownSignal,
    mut is_healthy: impl FnMut() -> bool,
) -> Option<StopReason> {
    while !shutdown.is_requested() && is_healthy() {
        if let Some(ended) = node.stop_reason() {
            return Some(ended);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    None
}

/// Returns the values that the environment and the file give to `keys`, for the node in `data`.
pub(crate) fn node_settings<const N: usize>(
    data: &Path,
    keys: [&str; N],
) -> CliResult<[Option<String>; N]> {
    let node = NodeArgs::augment_args(Command::new("node"));
    let tree = Global::augment_args(Command::new("kanjo")).subcommand(node);
    let line = vec!["kanjo".into(), "node".into(), "--data".into(), data.into()];
    let args = crate::config::expand(&tree, line, &std::env::vars_os().collect())?;
    Ok(keys.map(|key| {
        let option = format!("--{key}=");
        args.iter().find_map(|arg| arg.to_string_lossy().strip_prefix(&option).map(str::to_owned))
    }))
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_needs_no_certificate_and_no_credentials() {
        let listen = |text: &str| {
            let args = ListenArgs {
                listen: text.parse().expect("an address"),
                access: AccessArgs::default(),
                web: WebArgs::default(),
            };
            args.config(Path::new("no-such-directory"), args.listen)
        };
        assert!(listen("127.0.0.1:1").is_ok() && listen("[::1]:1").is_ok());
        assert_eq!(
            listen("0.0.0.0:1").expect_err("refused").exit,
            kanjo_cli_kit::error::EXIT_USAGE
        );
        assert!(listen("192.168.0.1:1").is_err());
    }
}
