//! `kanjo zone dev`: runs a [network of zones](crate::zone_network::ZoneNetwork) on this
//! machine.

use crate::zone_network::{ACCOUNTS, Zone, ZoneNetwork, ZonePlan};
use clap::Args;
use kanjo_cli_devnet::launch::Binaries;
use kanjo_cli_kit::context::{Context, shell_quote};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::output::text::{bold, dim, line, note};
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::log_to_stderr;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_cli_kit::sql::ClusterServeArgs;
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Timeout for a process to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// Interval at which child processes are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Options of `kanjo zone dev`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo zone dev\n  kanjo zone dev --nodes 3 --business-nodes 1\n\n\
    The first run creates the zones financial, retail and energy, and the bank's customers alice,\n\
    bob and shop, with unencrypted keys in DIR/home. Later runs resume them. Aim any command at a\n\
    zone with --node NAME. Logs are in DIR/logs. Ctrl-C stops all processes cleanly."
)]
pub struct DevArgs {
    /// Directory for all files.
    #[arg(long, value_name = "DIR", default_value = "./kanjo-zones")]
    dir: PathBuf,
    /// Number of nodes per zone; more than one form a cluster. Default: 1.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: Option<u8>,
    /// Number of nodes per business zone, if it differs.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    business_nodes: Option<u8>,
    /// Shard the history of the zones that are clusters, with this many copies of each old block.
    #[arg(long, value_name = "N")]
    copies: Option<u16>,
    /// Number of relayers per business zone.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=9))]
    relayers: u8,
    /// Start with deposits only: no tokens, bindings or goods.
    #[arg(long)]
    empty: bool,
    #[command(flatten)]
    sql: ClusterServeArgs,
    /// Stop when standard input closes. For programs that run the zones as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Returns `kanjo`, and the sentinel beside it, which only a cluster needs.
pub(super) fn own_binaries() -> CliResult<Binaries> {
    Binary::Services.path()?;
    let kanjo = Binary::Kanjo.path()?;
    let sentinel =
        Binary::Sentinel.path().unwrap_or_else(|_| kanjo.with_file_name("kanjo-sentinel"));
    Ok(Binaries { kanjo, sentinel })
}

/// Runs `kanjo zone dev`.
pub fn run(ctx: &Context, args: &DevArgs) -> CliResult {
    log_to_stderr();
    let business_nodes = args.business_nodes.or(args.nodes);
    if args.nodes.max(business_nodes) > Some(1) {
        Binary::Sentinel.path()?;
    } else if args.copies.is_some() {
        return Err(CliError::usage("only a cluster can be sharded").hint("add --nodes 3"));
    }
    let mut plan = ZonePlan {
        financial_nodes: args.nodes.unwrap_or(1).into(),
        business_nodes: business_nodes.unwrap_or(1).into(),
        copies: args.copies,
        relayers: args.relayers.into(),
        sample: !args.empty,
        sql: args.sql,
        ..ZonePlan::new(&args.dir, &own_binaries()?)
    };
    if ctx.home_given {
        plan.home = ctx.home.clone();
    }
    if !ctx.json {
        note(&format!("Starting the zones in {} …", args.dir.display()));
    }
    // Until they run, Ctrl-C ends this process at once, and the children follow it.
    let mut network = ZoneNetwork::start(&plan)?;
    let shutdown = ShutdownSignal::listen(args.stop_with_stdin)?;
    let differs = |zone: &Zone, nodes: Option<u8>| {
        nodes.is_some_and(|it| zone.nodes.len() != usize::from(it))
            || zone.nodes.len() > 1
                && args.copies.is_some_and(|it| zone.genesis.cluster.copies != Some(it))
    };
    if differs(&network.financial, args.nodes)
        || network.business.iter().any(|zone| differs(zone, business_nodes))
        || args.empty && !network.is_new
    {
        let message =
            format!("{} holds zones already, whose nodes and contents stay", args.dir.display());
        return Err(CliError::usage(message).hint("omit the option, or choose another --dir"));
    }
    if ctx.json {
        line(&announcement(&mut network, &args.dir).to_string());
    } else {
        print_overview(&mut network, &args.dir);
        print_suggestions(ctx, &network, args);
    }
    while !shutdown.is_requested() {
        report_exits(&mut network);
        std::thread::sleep(POLL_INTERVAL);
    }
    let errors = network.stop_unless(|waited| waited >= STOP_TIMEOUT || shutdown.signals() > 1);
    errors.iter().for_each(|error| note(&error.message));
    if !ctx.json {
        say!();
        say!("Stopped. Run 'kanjo zone dev' again to resume.");
    }
    Ok(())
}

/// Reports each process that has exited, once. It stays down, so that failures can be tried out.
fn report_exits(network: &mut ZoneNetwork) {
    let exited = network.processes().into_iter().filter_map(|(name, slot)| {
        let status = slot.as_mut()?.exit_status()?;
        *slot = None;
        Some((name, status))
    });
    for (name, status) in exited.collect::<Vec<_>>() {
        note(&format!("{name} exited ({status}). The next 'kanjo zone dev' starts it again."));
        network.command_of(&name).iter().for_each(|it| note(&format!("To run it now: {it}")));
    }
}

/// Returns the JSON object that announces a running network.
fn announcement(network: &mut ZoneNetwork, dir: &Path) -> Value {
    let mut processes = Map::new();
    for (name, process) in network.processes() {
        let Some(it) = process else { continue };
        processes.insert(name, json!({ "pid": it.id(), "api": it.api().ok(), "sql": it.sql() }));
    }
    for (name, process) in &mut processes {
        let command = json!(network.command_of(name));
        process.as_object_mut().map(|fields| fields.insert("command".to_owned(), command));
    }
    let zone = |zone: &Zone| {
        let (api, chain) =
            (zone.nodes.first().map(|it| format!("http://{it}")), zone.genesis.chain_id());
        let json = json!({ "api": api, "nodes": zone.url(), "chain": chain, "genesis": zone.genesis_file() });
        (zone.name.clone(), json)
    };
    let zones: Map<_, _> = network.zones().map(zone).collect();
    let bank = network.bank.map(|bank| {
        let [api, core] = [bank.link, bank.core].map(|address| format!("http://{address}"));
        json!({ "api": api, "core": core, "api_key_file": network.api_key_file("clerk") })
    });
    json!({
        "api": network.financial.nodes.first().map(|address| format!("http://{address}")),
        "dir": dir, "home": network.home.directory(), "new": network.is_new,
        "zones": zones, "bank": bank, "processes": processes,
    })
}

fn print_overview(network: &mut ZoneNetwork, dir: &Path) {
    say!();
    say!(
        "  {}  {}",
        bold("kanjo zone dev"),
        dim("three zones, relayers and a bank on this machine")
    );
    say!();
    for (name, process) in network.processes() {
        let Some(process) = process.as_ref() else { continue };
        let Ok(api) = process.api() else { continue };
        let sql = process.sql().map(|url| format!("  SQL {url}")).unwrap_or_default();
        say!("  {name:<18} {api}{sql}  {}", dim(&format!("process {}", process.id())));
    }
    say!();
    let customers = ACCOUNTS.map(|(name, _)| name).join(", ");
    say!("  directory  {} ({})", dir.display(), if network.is_new { "new" } else { "resumed" });
    say!("  users      {customers}: customers; bank: issues JPY; operator: governs the zones");
    say!("  keys       unencrypted, in {}/keys", network.home.directory().display());
}

fn print_suggestions(ctx: &Context, network: &ZoneNetwork, args: &DevArgs) {
    let quoted = |path: &Path| shell_quote(&path.display().to_string());
    let genesis = |zone: &str| quoted(&args.dir.join(zone).join("genesis.json"));
    let (financial, retail) = (genesis("financial"), genesis("retail"));
    let check = format!("zone check --genesis {financial} --peer retail --peer-genesis {retail}");
    let fund: &[_] =
        &["bank issue 50000 --company alice", "zone charge alice retail 5000 --token JPY"];
    let bind: &[_] = &["zone bind alice retail --token JPY", "zone bind shop retail --token JPY"];
    let stock: &[_] = &["--node retail token issue TICKET shop 100"];
    let steps = [
        (
            "bind two customers to the retail zone, and give the shop goods",
            args.empty,
            &[bind, stock].concat()[..],
        ),
        ("turn a deposit into tokens, and charge some into the retail zone", true, fund),
        (
            "buy two tickets there: they move if and only if the bank pays",
            true,
            &["zone pay alice shop 3000 --token JPY --zone retail --goods \"2 TICKET\""],
        ),
        (
            "look at both sides; --node NAME aims any command at a zone",
            true,
            &["zone show retail", "--node retail wallet show alice"],
        ),
        (
            "see the bank refuse a payment, which is returned in full",
            true,
            &[
                "freeze alice --token JPY --reason FRAUD",
                "zone pay alice shop 100 --token JPY --zone retail",
                "unfreeze alice --token JPY --reason CLEARED",
            ],
        ),
        ("prove from the two genesis files that both zones agree", true, &[check.as_str()]),
    ];
    say!();
    say!("  {}", bold("Try next, from this directory in another terminal"));
    say!();
    say!("  export KANJO_HOME={} KANJO_NODE=financial", quoted(network.home.directory()));
    for (caption, _, commands) in steps.iter().filter(|(_, applies, _)| *applies) {
        say!("  {}", dim(&format!("# {caption}")));
        commands.iter().for_each(|command| say!("  {} {command}", ctx.program()));
    }
    say!();
    say!("  {}", dim("Ctrl-C stops everything; the next 'kanjo zone dev' resumes it."));
}
