//! `kanjo cluster dev`: runs a complete cluster on this machine.
//!
//! ```text
//!  this process ── stdin pipes ──▶ gateway                      closed first
//!                ├─ stdin pipes ──▶ node 1 … node n             closed second
//!                └─ stdin pipes ──▶ sentinel 1 … sentinel n     closed last
//! ```
//! Each child exits when its stdin closes, so no child outlives this process, even if it is killed.

use super::init::{ClusterPlan, NodePlan, assign_attestors, free_endpoints, own_measurement};
use super::status::{print_short, wait_ready};
use crate::attestor::{AttestorArgs, AttestorChoice};
use crate::commands::operate::init::{development_plan, save_genesis_names};
use crate::commands::operate::node::ShutdownSignal;
use crate::context::{Context, NODE_DEFAULT};
use crate::error::{CliError, CliResult};
use crate::home::Home;
use crate::output::text::{bold, dim, note};
use crate::processes::Process;
use crate::say;
use crate::sql::ClusterServeArgs;
use clap::Args;
use kanjo_node::member::{self, MemberFile};
use kanjo_types::Genesis;
use kanjo_types::membership::MemberKind;
use serde_json::json;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Timeout for a node or sentinel to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// Interval at which child processes are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Options of `kanjo cluster dev`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster dev --nodes 3\n\n\
    The first run creates a cluster with open registration and an unencrypted operator key.\n\
    Later runs resume it. Keys and names are stored in DIR/home, node logs in\n\
    DIR/NODE/node.log. Ctrl-C stops all processes cleanly.")]
pub struct DevArgs {
    /// Number of executor nodes.
    #[arg(long, value_name = "N", default_value_t = 3)]
    nodes: usize,
    /// Number of witnesses, which vote and store the log but hold no balances.
    #[arg(long, value_name = "N", default_value_t = 0)]
    witnesses: usize,
    /// Directory for all of the cluster's files.
    #[arg(long, value_name = "DIR", default_value = "./kanjo-cluster")]
    dir: PathBuf,
    /// Listen address of the gateway; port 0 picks a free port. Default: 127.0.0.1:8480, which
    /// clients use by default, or a free port if that one is in use.
    #[arg(long, value_name = "ADDR")]
    gateway: Option<SocketAddr>,
    /// Do not start a gateway.
    #[arg(long, conflicts_with = "gateway")]
    no_gateway: bool,
    /// Path of the sentinel binary. Default: the one next to this binary.
    #[arg(long, value_name = "FILE")]
    sentinel: Option<PathBuf>,
    #[command(flatten)]
    sql: ClusterServeArgs,
    #[command(flatten)]
    attestors: AttestorArgs,
    /// Stop when standard input closes. For programs that run the cluster as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// A node of the running cluster.
struct RunningNode {
    dir: PathBuf,
    file: MemberFile,
    node: Process,
    /// URL of the node's SQL server, if it runs one.
    sql: Option<String>,
}

impl RunningNode {
    fn start(dir: PathBuf, file: MemberFile, sql: &[&str]) -> CliResult<Self> {
        let executes = file.certificate.kind == MemberKind::Executor;
        let own = std::env::current_exe().map_err(|error| CliError::new("binary", error))?;
        let node = Process::node(&own, &dir, &file, if executes { sql } else { &[] })?;
        Ok(Self { dir, file, node, sql: None })
    }

    /// Waits until the node reports that it has started.
    fn wait(&mut self) -> CliResult {
        let line = self.node.first_line().map_err(|fail| {
            let log = self.dir.join("node.log");
            fail.hint(format!("see {} and sentinel.log in the same directory", log.display()))
        })?;
        let told: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
        self.sql = told.get("sql").and_then(|url| url.as_str()).map(str::to_owned);
        Ok(())
    }
}

/// Runs `kanjo cluster dev`.
pub fn run(ctx: &Context, args: &DevArgs) -> CliResult {
    let sentinel_binary = crate::processes::sentinel_binary(args.sentinel.as_ref())?;
    let home = if ctx.home_given { ctx.home.clone() } else { Home::new(args.dir.join("home")) };
    let ctx = &ctx.with_home(home);
    let told = ShutdownSignal::listen(args.stop_with_stdin)?;
    let mut members = members(&args.dir)?;
    let is_new = members.is_empty();
    if is_new {
        create(ctx, args)?;
        members = self::members(&args.dir)?;
    } else {
        check_binary(&args.dir, &members)?;
    }
    let mut sentinels = Vec::new();
    for (dir, file) in &members {
        sentinels.push(Process::sentinel(&sentinel_binary, dir, file)?);
    }
    let sql = sql_options(ctx, args, &members)?;
    let sql: Vec<&str> = sql.iter().map(String::as_str).collect();
    let mut running = Vec::new();
    for (dir, file) in members {
        running.push(RunningNode::start(dir, file, &sql)?);
    }
    running.iter_mut().try_for_each(RunningNode::wait)?;
    let apis: Vec<String> = running.iter().map(|one| one.file.certificate.api.clone()).collect();
    wait_ready(&apis)?;
    let mut gateway = Gateway::start(args, &apis)?;
    let url = gateway.as_ref().map(|gateway| gateway.url.as_str());
    announce(ctx, args, &running, url, is_new)?;
    supervise(&mut running, &mut sentinels, gateway.as_mut(), &told);
    stop(ctx, running, sentinels, gateway, &told);
    Ok(())
}

/// Returns the SQL command-line options for the nodes.
fn sql_options(
    ctx: &Context,
    args: &DevArgs,
    members: &[(PathBuf, MemberFile)],
) -> CliResult<Vec<String>> {
    let Some((first, _)) = members.first() else { return Ok(Vec::new()) };
    let genesis = kanjo_node::persist::data::load_genesis(first)
        .map_err(|error| CliError::new("data", error))?;
    args.sql.options(&ctx.home, genesis.chain_id())
}

/// The gateway process and its URL.
struct Gateway {
    url: String,
    process: Process,
}

impl Gateway {
    /// Starts the gateway on the requested address. Without one, tries the clients' default address
    /// and then any free port.
    fn start(args: &DevArgs, apis: &[String]) -> CliResult<Option<Self>> {
        if args.no_gateway {
            return Ok(None);
        }
        let start = |listen| Self::start_at(listen, apis, &args.dir).map(Some);
        if let Some(listen) = args.gateway {
            return start(listen);
        }
        let anywhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let usual = NODE_DEFAULT.trim_start_matches("http://").parse().unwrap_or(anywhere);
        let is_free = TcpListener::bind(usual).is_ok();
        // Another process may take the port between the check and the start.
        if is_free && let Ok(started) = start(usual) {
            return Ok(started);
        }
        start(anywhere)
    }

    fn start_at(listen: SocketAddr, apis: &[String], dir: &Path) -> CliResult<Self> {
        let mut process = Process::gateway(apis, listen, dir)?;
        let line = process.first_line()?;
        let told: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
        let url = told.get("api").and_then(|api| api.as_str()).unwrap_or_default().to_owned();
        Ok(Self { url, process })
    }
}

/// Returns the members whose directories are in `dir`, sorted by directory name.
fn members(dir: &Path) -> CliResult<Vec<(PathBuf, MemberFile)>> {
    let Ok(entries) = std::fs::read_dir(dir) else { return Ok(Vec::new()) };
    let mut dirs: Vec<PathBuf> = entries
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| member::is_member(path) && path.join("genesis.json").exists())
        .collect();
    dirs.sort();
    dirs.into_iter().map(|dir| Ok((dir.clone(), member::read(&dir)?))).collect()
}

fn create(ctx: &Context, args: &DevArgs) -> CliResult {
    if args.nodes == 0 {
        return Err(CliError::usage("a cluster needs at least one executor node: --nodes 1"));
    }
    let ledger = development_plan(ctx, "Kanjo development cluster")?;
    let executors = (1..=args.nodes).map(|n| (format!("node-{n}"), MemberKind::Executor));
    let witnesses = (1..=args.witnesses).map(|n| (format!("witness-{n}"), MemberKind::Witness));
    let endpoints = free_endpoints(args.nodes + args.witnesses)?;
    let nodes = executors.chain(witnesses).zip(endpoints);
    let attestor = AttestorChoice::SOFTWARE;
    let plan =
        |((name, kind), endpoints)| NodePlan { name, kind, endpoints, attestor: attestor.clone() };
    let mut nodes: Vec<NodePlan> = nodes.map(plan).collect();
    assign_attestors(&mut nodes, &args.attestors)?;
    let plan = ClusterPlan { ledger, nodes, measurements: vec![own_measurement()?], threshold: 1 };
    let genesis = plan.create(&args.dir)?;
    save_genesis_names(ctx, &genesis)
}

/// Warns if the genesis does not list this binary's hash, as happens when another build created the
/// cluster. Votes from a binary that is not allowed do not count.
fn check_binary(dir: &Path, members: &[(PathBuf, MemberFile)]) -> CliResult {
    let Some((first, _)) = members.first() else { return Ok(()) };
    let genesis: Genesis = kanjo_node::persist::data::load_genesis(first)
        .map_err(|error| CliError::new("data", error))?;
    let allowed = &genesis.cluster.measurements;
    let own = own_measurement()?.binary_hash;
    if allowed.is_empty() || allowed.iter().any(|allowed| allowed.binary_hash == own) {
        return Ok(());
    }
    note(&format!(
        "warning: the genesis in {} allows a different build of kanjo. Unless this build \
            has been allowed since, its nodes' votes will not count. Start a new cluster with \
            --dir, or run the original build and allow this one ({own}) with 'kanjo cluster \
            allow'.",
        dir.display()
    ));
    Ok(())
}

fn announce(
    ctx: &Context,
    args: &DevArgs,
    running: &[RunningNode],
    gateway: Option<&str>,
    is_new: bool,
) -> CliResult {
    let first =
        running.first().ok_or_else(|| CliError::usage("a cluster needs at least one node"))?;
    let api = &first.file.certificate.api;
    let client = kanjo_client::Client::new(api)?;
    let status = client.cluster()?;
    if ctx.json {
        let node = |one: &RunningNode| {
            json!({
                "name": one.file.certificate.name, "api": one.file.certificate.api,
                "data": one.dir, "pid": one.node.id(), "sql": one.sql,
            })
        };
        let nodes: Vec<_> = running.iter().map(node).collect();
        let json = json!({
            "chain": status.chain, "home": ctx.home.directory(), "dir": args.dir, "new": is_new,
            "gateway": gateway, "api": gateway.unwrap_or(api), "nodes": nodes,
        });
        crate::output::text::line(&json.to_string());
        return Ok(());
    }
    let state = if is_new { "new" } else { "continued" };
    say!();
    say!("  {}  {}", bold("kanjo cluster dev"), dim("nodes, sentinels, gateway on this machine"));
    say!();
    if let Some(gateway) = gateway {
        say!("  gateway    {}  {}", bold(gateway), dim("serves the same API as a node"));
    }
    for one in running {
        if let Some(url) = &one.sql {
            say!("  SQL        {url}  {}", dim(&format!("of {}", one.file.certificate.name)));
        }
    }
    say!("  directory  {} ({state})", args.dir.display());
    say!("  chain      {}", status.chain);
    say!(
        "  operator   an unencrypted key in {}/keys; it governs the cluster",
        ctx.home.directory().display()
    );
    say!();
    print_short(&status);
    say!();
    say!("  {}", bold("Try next, from this directory in another terminal"));
    say!();
    for (what, command) in suggestions(ctx, args, running, gateway) {
        if !what.is_empty() {
            say!("  {}", dim(&format!("# {what}")));
        }
        say!("  {command}");
    }
    say!();
    say!("  {}", dim("Ctrl-C stops the cluster; the next 'kanjo cluster dev' resumes it."));
    Ok(())
}

/// Returns example commands that can be pasted unchanged, each with a caption.
fn suggestions(
    ctx: &Context,
    args: &DevArgs,
    running: &[RunningNode],
    gateway: Option<&str>,
) -> Vec<(String, String)> {
    let executors: Vec<&RunningNode> =
        running.iter().filter(|one| one.file.certificate.kind == MemberKind::Executor).collect();
    let first = executors.first().map_or("", |one| one.file.certificate.api.as_str());
    let prefix = ctx.program_with_home();
    let via = |api: &str| match api {
        NODE_DEFAULT => prefix.clone(),
        api => format!("{prefix}--node {api} "),
    };
    let (any, first) = (via(gateway.unwrap_or(first)), via(first));
    let mut list = vec![
        (
            "show the members, the leader, and each node's role with the reason for it",
            format!("{any}cluster status --explain"),
        ),
        ("create a user with a wallet", format!("{any}key new alice --no-passphrase")),
        ("", format!("{any}user create alice --key alice --with-wallet")),
        (
            "pay through the gateway, then directly through a node",
            format!("{any}pay operator alice 12.50 --token VSM"),
        ),
        ("", format!("{first}pay operator alice 1 --token VSM")),
        ("check that all nodes have the same state", format!("{any}cluster compare")),
    ];
    if let Some(last) = executors.last().filter(|_| executors.len() > 2) {
        let dir = last.dir.display();
        list.push(("kill a node; payments continue", format!("kill -9 {}", last.node.id())));
        list.push((
            "restart it; it catches up automatically",
            format!("{} node --data {dir}", ctx.program()),
        ));
    }
    list.push((
        "fetch a proof and verify it offline against the genesis",
        format!("{any}proof state alice VSM --out alice.proof"),
    ));
    let genesis = args.dir.join("node-1/genesis.json");
    list.push((
        "",
        format!("{} proof check alice.proof --genesis {}", ctx.program(), genesis.display()),
    ));
    list.into_iter().map(|(what, command)| (what.to_owned(), command)).collect()
}

/// Blocks until shutdown is requested, reporting any child process that exits in the meantime.
fn supervise(
    running: &mut [RunningNode],
    sentinels: &mut [Process],
    mut gateway: Option<&mut Gateway>,
    told: &ShutdownSignal,
) {
    while !told.is_requested() {
        for one in running.iter_mut() {
            if let Some(status) = one.node.poll_exit() {
                let name = &one.node.name;
                note(&format!(
                    "{name} exited ({status}); restart it: kanjo node --data {}",
                    one.dir.display()
                ));
            }
        }
        let gateway = gateway.as_deref_mut().map(|gateway| &mut gateway.process);
        for other in sentinels.iter_mut().chain(gateway) {
            if let Some(status) = other.poll_exit() {
                note(&format!("{} exited ({status})", other.name));
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Stops the gateway first, so that no new requests arrive, then all nodes at once, so that none
/// has to leave the others' quorum, and finally the sentinels. A second Ctrl-C skips the waiting.
fn stop(
    ctx: &Context,
    running: Vec<RunningNode>,
    sentinels: Vec<Process>,
    gateway: Option<Gateway>,
    told: &ShutdownSignal,
) {
    let timeout = || if told.signals() > 1 { Duration::ZERO } else { STOP_TIMEOUT };
    let stop_all = |mut processes: Vec<Process>| {
        processes.iter_mut().for_each(Process::request_stop);
        for process in &mut processes {
            if !process.wait(timeout) {
                note(&format!("{} did not stop in time and was killed", process.name));
            }
        }
    };
    stop_all(gateway.into_iter().map(|gateway| gateway.process).collect());
    stop_all(running.into_iter().map(|one| one.node).collect());
    stop_all(sentinels);
    if !ctx.json {
        say!();
        say!("Stopped. Run 'kanjo cluster dev' again to resume.");
    }
}
