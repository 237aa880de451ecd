//! `kanjo cluster dev`: runs a complete cluster on this machine.
//!
//! ```text
//!  this process ── stdin pipes ──▶ gateway                      closed first
//!                ├─ stdin pipes ──▶ node 1 … node n             closed second
//!                └─ stdin pipes ──▶ sentinel 1 … sentinel n     closed last
//! ```
//! Each child exits when its stdin closes, so no child outlives this process, even if it is killed.

use crate::home::with_development_home;
use crate::launch::{Binaries, Cluster, Member};
use clap::Args;
use kanjo_cli_kit::context::{Context, NODE_DEFAULT};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim, note};
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::process::{Process, gateway_command};
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::log_to_stderr;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_cli_kit::sql::ClusterServeArgs;
use kanjo_cli_operate::attestor::AttestorArgs;
use kanjo_cli_operate::cluster::init::{ClusterPlan, assign_attestors};
use kanjo_cli_operate::cluster::quorum::{QuorumArgs, rules_text, warn_about};
use kanjo_cli_operate::cluster::status::print_short;
use kanjo_cli_operate::init::{development_plan, save_genesis_names};
use kanjo_cli_operate::measurement::own_measurement;
use kanjo_cli_operate::split::SplitArgs;
use kanjo_node::member;
use kanjo_types::{Genesis, Membership};
use serde_json::json;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Timeout for the gateway to start.
const GATEWAY_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for a process to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// Interval at which child processes are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Options of `kanjo cluster dev`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo cluster dev --nodes 3\n  kanjo cluster dev --nodes 3 --copies 2\n\n\
    The first run creates a cluster with open registration and an unencrypted operator key.\n\
    Later runs resume it. Keys and names are stored in DIR/home, unless --home or KANJO_HOME is\n\
    set. Node logs are in DIR/NODE/node.log. Ctrl-C stops all processes cleanly."
)]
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
    #[arg(long, value_name = "ADDR", value_parser = parse_listen)]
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
    quorum: QuorumArgs,
    #[command(flatten)]
    split: SplitArgs,
    #[command(flatten)]
    attestors: AttestorArgs,
    /// Stop when standard input closes. For programs that run the cluster as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Runs `kanjo cluster dev`.
pub fn run(ctx: &Context, args: &DevArgs) -> CliResult {
    log_to_stderr();
    let own = std::env::current_exe().map_err(|error| CliError::new("binary", error))?;
    let binaries = Binaries::find(Some(own), args.sentinel.clone())?;
    let ctx = &with_development_home(ctx, &args.dir);
    let shutdown = ShutdownSignal::listen(args.stop_with_stdin)?;
    let mut cluster = Cluster::open(&member_dirs(&args.dir), &binaries)?;
    let is_new = cluster.members.is_empty();
    if is_new {
        cluster = create(ctx, args, &binaries)?;
    } else {
        check_genesis(args, &cluster.members)?;
    }
    let sql = sql_options(ctx, args, &cluster.members)?;
    for member in cluster.members.iter_mut().filter(|member| member.is_executor()) {
        member.node_args.clone_from(&sql);
        member.node_args.extend(args.split.for_development().options());
    }
    cluster.start()?;
    let mut gateway = start_gateway(args, &binaries.kanjo, &cluster.apis())?;
    announce(ctx, args, &cluster.members, gateway.as_ref().map(Process::api).transpose()?, is_new)?;
    while !shutdown.is_requested() {
        report_exits(&mut cluster, &mut gateway);
        std::thread::sleep(POLL_INTERVAL);
    }
    stop(ctx, cluster, gateway, &shutdown);
    Ok(())
}

/// Returns the SQL command-line options for the nodes.
fn sql_options(ctx: &Context, args: &DevArgs, members: &[Member]) -> CliResult<Vec<String>> {
    let Some(first) = members.first() else { return Ok(Vec::new()) };
    let genesis = kanjo_node::persist::data::load_genesis(&first.dir)
        .map_err(|error| CliError::new("data", error))?;
    args.sql.options(&ctx.home, genesis.chain_id())
}

/// Starts the gateway on the requested address. Without one, tries the clients' default address and
/// then any free port.
fn start_gateway(args: &DevArgs, kanjo: &Path, apis: &[String]) -> CliResult<Option<Process>> {
    if args.no_gateway {
        return Ok(None);
    }
    let data = args.dir.join("gateway");
    if !data.exists() {
        kanjo_cli_operate::cluster::enroll::enroll(&args.dir, "gateway", &[])?;
    }
    let start = |listen| {
        let mut command = gateway_command(Command::new(kanjo), apis, listen);
        command.arg("--data").arg(&data);
        let log = args.dir.join("gateway.log");
        let mut gateway = Process::spawn("the gateway", command, Some(&log))?;
        gateway.wait_ready(GATEWAY_TIMEOUT).map(|()| Some(gateway))
    };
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

/// Returns the members' directories in `dir`, sorted by name.
fn member_dirs(dir: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(dir) else { return Vec::new() };
    let mut dirs: Vec<PathBuf> = entries
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| member::is_member(path) && path.join("genesis.json").exists())
        .collect();
    dirs.sort();
    dirs
}

fn create(ctx: &Context, args: &DevArgs, binaries: &Binaries) -> CliResult<Cluster> {
    if args.nodes == 0 {
        return Err(CliError::usage("a cluster needs at least one executor node: --nodes 1"));
    }
    let ledger = development_plan(ctx, "Kanjo development cluster")?;
    let mut plan = ClusterPlan::local(ledger, args.nodes, args.witnesses, &binaries.kanjo)?;
    assign_attestors(&mut plan.nodes, &args.attestors)?;
    (plan.finality, plan.floor) = (args.quorum.finality(), args.quorum.floor());
    plan.copies = args.quorum.copies;
    let (cluster, genesis) = Cluster::create(&plan, &args.dir, binaries)?;
    warn_about(&Membership::from_genesis(&genesis));
    save_genesis_names(ctx, &genesis)?;
    Ok(cluster)
}

/// Checks the options against an existing genesis. Warns if it does not list this binary's hash, as
/// happens when another build created the cluster, because such a binary's votes do not count.
fn check_genesis(args: &DevArgs, members: &[Member]) -> CliResult {
    let Some(first) = members.first() else { return Ok(()) };
    let genesis: Genesis = kanjo_node::persist::data::load_genesis(&first.dir)
        .map_err(|error| CliError::new("data", error))?;
    args.quorum.check_unchanged(Membership::from_genesis(&genesis).rules)?;
    if args.quorum.copies.is_some_and(|copies| Some(copies) != genesis.cluster.copies) {
        let error = CliError::usage("this cluster was created with another number of copies");
        return Err(error.hint("omit --copies, or create a new cluster with --dir"));
    }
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
        args.dir.display()
    ));
    Ok(())
}

fn announce(
    ctx: &Context,
    args: &DevArgs,
    running: &[Member],
    gateway: Option<&str>,
    is_new: bool,
) -> CliResult {
    let first =
        running.first().ok_or_else(|| CliError::usage("a cluster needs at least one node"))?;
    let api = first.api();
    let client = first.client()?;
    let status = client.cluster()?;
    if ctx.json {
        let node = |one: &Member| {
            json!({
                "name": one.name(), "api": one.api(),
                "data": one.dir, "pid": one.node.as_ref().map(Process::id),
                "sql": one.node.as_ref().and_then(Process::sql),
            })
        };
        let nodes: Vec<_> = running.iter().map(node).collect();
        let json = json!({
            "chain": status.chain, "home": ctx.home.directory(), "dir": args.dir, "new": is_new,
            "gateway": gateway, "api": gateway.unwrap_or(api), "nodes": nodes,
        });
        kanjo_cli_kit::output::text::line(&json.to_string());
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
        if let Some(url) = one.node.as_ref().and_then(Process::sql) {
            say!("  SQL        {url}  {}", dim(&format!("of {}", one.name())));
        }
    }
    say!("  directory  {} ({state})", args.dir.display());
    say!("  chain      {}", status.chain);
    say!("  rules      {}", rules_text(status.quorum_rules));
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
    running: &[Member],
    gateway: Option<&str>,
) -> Vec<(String, String)> {
    let executors: Vec<&Member> = running.iter().filter(|one| one.is_executor()).collect();
    let first = executors.first().map_or("", |one| one.api());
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
    if let Some(last) = executors.last().filter(|_| executors.len() > 2)
        && let Some(node) = &last.node
    {
        list.push(("kill a node; the others take over", format!("kill -9 {}", node.id())));
        list.push((
            "restart it; it catches up automatically",
            restart_command(&ctx.program(), last),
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

/// Returns the command that starts a member's node with the options that it has in this cluster.
fn restart_command(binary: &str, member: &Member) -> String {
    let command = format!("{binary} node --data {}", member.dir.display());
    member.node_args.iter().fold(command, |command, arg| format!("{command} {arg}"))
}

/// Reports each child process that has exited since the last call.
fn report_exits(cluster: &mut Cluster, gateway: &mut Option<Process>) {
    let report = |slot: &mut Option<Process>, advice: &str| {
        if let Some(status) = slot.as_mut().and_then(Process::exit_status)
            && let Some(process) = slot.take()
        {
            note(&format!("{} exited ({status}){advice}", process.name()));
        }
    };
    for member in &mut cluster.members {
        let advice = format!("; restart it: {}", restart_command("kanjo", member));
        report(&mut member.node, &advice);
        report(&mut member.sentinel, "");
    }
    report(gateway, "");
}

/// Stops the gateway first, so that no new requests arrive, and then the cluster. A second Ctrl-C
/// skips the waiting.
fn stop(ctx: &Context, mut cluster: Cluster, gateway: Option<Process>, shutdown: &ShutdownSignal) {
    let give_up = |waited| waited >= STOP_TIMEOUT || shutdown.signals() > 1;
    let gateway_error = gateway.and_then(|mut gateway| gateway.stop_unless(give_up).err());
    for error in gateway_error.into_iter().chain(cluster.stop(give_up)) {
        note(&error.message);
    }
    if !ctx.json {
        say!();
        say!("Stopped. Run 'kanjo cluster dev' again to resume.");
    }
}
